//! The requests that took long: the last ones are remembered with their statements.
//!
//! Law: a request that is not slow pays one comparison. Callers: whatever answers a client.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use plan::SlowQuery;
use types::Consistency;

use super::Front;
use super::request::RequestContext;
use super::traced::shown;

/// How many are remembered.
const KEPT_MAX: usize = 100;

/// The last slow requests, the newest last.
#[derive(Debug, Default)]
pub(super) struct SlowQueries(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    queries: VecDeque<SlowQuery>,
    /// How many there were since the start.
    count: u64,
}

impl SlowQueries {
    fn keep(&self, mut query: SlowQuery) {
        let mut kept = self.0.lock().expect("nothing panics while it holds this lock");
        kept.count += 1;
        query.number = kept.count;
        if kept.queries.len() >= KEPT_MAX {
            kept.queries.pop_front();
        }
        kept.queries.push_back(query);
    }

    /// How many there were since the start.
    pub(super) fn count(&self) -> u64 {
        self.0.lock().expect("nothing panics while it holds this lock").count
    }

    /// Those that are remembered.
    pub(super) fn all(&self) -> Vec<SlowQuery> {
        let kept = self.0.lock().expect("nothing panics while it holds this lock");
        kept.queries.iter().cloned().collect()
    }
}

impl Front {
    /// Remembers a request if it took long.
    pub(super) fn note_slow(
        &self,
        took: Duration,
        context: &RequestContext,
        level: Consistency,
        text: impl FnOnce() -> String,
    ) {
        if took < self.parts.config.traces.slow {
            return;
        }
        let ago_us = i64::try_from(took.as_micros()).unwrap_or(i64::MAX);
        self.slow.keep(SlowQuery {
            number: 0,
            client: context.client,
            took,
            level,
            started_us: self.parts.clock.wall_us().saturating_sub(ago_us),
            statement: shown(&text()).to_owned(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_ones_are_kept_and_all_are_counted() {
        let slow = SlowQueries::default();
        for _ in 0..250 {
            slow.keep(SlowQuery {
                number: 0,
                client: [127, 0, 0, 1].into(),
                took: Duration::from_secs(1),
                level: Consistency::One,
                started_us: 0,
                statement: String::new(),
            });
        }
        let numbers: Vec<u64> = slow.all().iter().map(|query| query.number).collect();
        assert_eq!(numbers, (151..=250).collect::<Vec<_>>());
        assert_eq!(slow.count(), 250);
    }
}
