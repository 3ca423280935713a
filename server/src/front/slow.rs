//! The slow query log: the most recent slow requests, with their statements.
//!
//! A request that is not slow costs one comparison.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use plan::SlowQuery;

use super::Front;
use super::request::InFlightRequest;
use super::traced::shown;
use crate::durations::signed_micros;

/// How many slow requests are kept.
const KEPT_MAX: usize = 100;

/// The most recent slow requests, oldest first.
#[derive(Debug, Default)]
pub(super) struct SlowQueries(Mutex<SlowLog>);

#[derive(Debug, Default)]
struct SlowLog {
    queries: VecDeque<SlowQuery>,
    /// The number of slow requests since the node started.
    count: u64,
}

impl SlowQueries {
    fn keep(&self, mut query: SlowQuery) {
        let mut kept = self.0.lock();
        kept.count += 1;
        query.number = kept.count;
        if kept.queries.len() >= KEPT_MAX {
            kept.queries.pop_front();
        }
        kept.queries.push_back(query);
    }

    /// Returns the number of slow requests since the node started.
    pub(super) fn count(&self) -> u64 {
        self.0.lock().count
    }

    /// Returns the requests in the log.
    pub(super) fn all(&self) -> Vec<SlowQuery> {
        let kept = self.0.lock();
        kept.queries.iter().cloned().collect()
    }
}

impl Front {
    /// Empties the slow query log and the traces, whose statements may have values.
    pub fn forget_statements(&self) {
        self.slow.0.lock().queries.clear();
        self.parts.traces.clear();
    }

    /// Adds a request to the log if it was slow.
    pub(super) fn note_slow(&self, took: Duration, request: &InFlightRequest) {
        if took >= self.parts.config.traces.slow {
            self.slow.keep(self.log_entry(took, request));
        }
    }

    /// Describes a request that has taken this long. The entry has no number yet.
    pub(super) fn log_entry(&self, took: Duration, request: &InFlightRequest) -> SlowQuery {
        let ago_us = signed_micros(took);
        SlowQuery {
            number: 0,
            client: request.context.client.address,
            took,
            level: request.level(),
            started_us: self.parts.clock.wall_us().saturating_sub(ago_us),
            statement: shown(&self.describe(request)).into_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use types::Consistency;

    use super::*;

    #[test]
    fn the_latest_slow_queries_are_kept_and_all_are_counted() {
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
