//! Requests for rows: how many of each kind, at which level, how they ended, and how long they took.
//!
//! ```text
//! note (two atomic additions) -> totals -> /metrics
//!                                  \-> a sample now and then -> the last minute -> system_views.requests
//! ```

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use plan::RequestStats;
use tokio::time::Instant;
use types::Consistency;
use wire::{ErrorKind, ErrorReply};

use crate::clock::Clock;
use crate::durations::{Counted, Durations};

/// How often the totals are remembered.
const SAMPLE_PAUSE: Duration = Duration::from_secs(5);
/// How many of them make a minute.
const SAMPLES: usize = 12;

/// What is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// A write, of one row or of many.
    Write,
    /// A read of one row.
    ReadRow,
    /// A read of a page of rows.
    ReadPage,
}

/// How a request ended, for who looks after the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// As the client wished.
    Ok,
    /// Too few replicas answered in time.
    Timeout,
    /// Too few replicas were alive.
    Unavailable,
    /// The node had too much to do, or no room on its disk.
    Overloaded,
    /// The client asked for what cannot be.
    Invalid,
    /// Anything else.
    Failed,
}

const OPERATIONS: [Operation; 3] = [Operation::Write, Operation::ReadRow, Operation::ReadPage];
const ENDINGS: [Ending; 6] = [
    Ending::Ok,
    Ending::Timeout,
    Ending::Unavailable,
    Ending::Overloaded,
    Ending::Invalid,
    Ending::Failed,
];

/// Requests of one kind, at one level, with one ending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Series {
    /// What was asked for.
    pub operation: Operation,
    /// How many replicas the client waited for.
    pub level: Consistency,
    /// How it ended.
    pub ending: Ending,
}

/// The requests of a node's clients since its start.
#[derive(Debug)]
pub struct Requests {
    /// One for each [`Series`].
    times: Vec<Durations>,
    /// The totals of the last minute, the oldest first.
    samples: Mutex<VecDeque<(Instant, Vec<Counted>)>>,
}

impl Default for Requests {
    fn default() -> Self {
        let times = Series::all().map(|_| Durations::default()).collect();
        Self { times, samples: Mutex::default() }
    }
}

impl Operation {
    /// As metrics and views call it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::ReadRow => "read row",
            Self::ReadPage => "read page",
        }
    }
}

impl Ending {
    /// How the request of this outcome ended.
    pub(super) fn of<T>(outcome: &Result<T, ErrorReply>) -> Self {
        let Err(error) = outcome else { return Self::Ok };
        match error.kind {
            ErrorKind::ReadTimeout { .. } | ErrorKind::WriteTimeout { .. } => Self::Timeout,
            ErrorKind::Unavailable { .. } => Self::Unavailable,
            ErrorKind::Overloaded => Self::Overloaded,
            ErrorKind::Invalid | ErrorKind::Syntax | ErrorKind::Unauthorized => Self::Invalid,
            _ => Self::Failed,
        }
    }

    /// As metrics and views call it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Timeout => "timeout",
            Self::Unavailable => "unavailable",
            Self::Overloaded => "overloaded",
            Self::Invalid => "invalid",
            Self::Failed => "failed",
        }
    }
}

impl Series {
    fn place(self) -> usize {
        let Self { operation, level, ending } = self;
        // All three are listed in the order in which they are declared.
        (level as usize * OPERATIONS.len() + operation as usize) * ENDINGS.len() + ending as usize
    }

    /// All of them, by place.
    fn all() -> impl Iterator<Item = Self> {
        let of_level = |level| {
            let of_operation = move |operation| {
                ENDINGS.into_iter().map(move |ending| Self { operation, level, ending })
            };
            OPERATIONS.into_iter().flat_map(of_operation)
        };
        Consistency::every().flat_map(of_level)
    }
}

impl Requests {
    /// Counts one.
    pub(super) fn note(&self, series: Series, took: Duration) {
        self.times[series.place()].note(took);
    }

    /// All that were asked for, whatever level and ending.
    pub fn of(&self, operation: Operation) -> Counted {
        let of_operation = self.series().filter(|(series, _)| series.operation == operation);
        of_operation.fold(Counted::default(), |all, (_, counted)| all.and(&counted))
    }

    /// Everything since the start, in which there is anything.
    pub fn series(&self) -> impl Iterator<Item = (Series, Counted)> {
        let counted = self.times.iter().map(Durations::counted);
        Series::all().zip(counted).filter(|(_, counted)| counted.count() > 0)
    }

    /// Remembers the totals, so that the last minute can be told from all that was before.
    pub async fn keep_samples(self: Arc<Self>, clock: Arc<dyn Clock>) {
        loop {
            self.sample(clock.now());
            tokio::time::sleep(SAMPLE_PAUSE).await;
        }
    }

    fn sample(&self, now: Instant) {
        let totals = self.times.iter().map(Durations::counted).collect();
        let mut samples = self.samples.lock().expect("nothing panics while it holds this lock");
        if samples.len() > SAMPLES {
            samples.pop_front();
        }
        samples.push_back((now, totals));
    }

    /// Everything since the start, with the speed of the last minute.
    pub(super) fn shown(&self, now: Instant) -> Vec<RequestStats> {
        let samples = self.samples.lock().expect("nothing panics while it holds this lock");
        let before = samples.front();
        let over = before.map(|(at, _)| now.saturating_duration_since(*at).as_secs_f64());
        let shown = |(series, total): (Series, Counted)| {
            let lately = before.map(|(_, totals)| total.since(&totals[series.place()]));
            let lately = lately.unwrap_or_default();
            RequestStats {
                operation: series.operation.name(),
                level: series.level,
                outcome: series.ending.name(),
                total: total.count(),
                per_second: per_second(lately.count(), over),
                p50: lately.quantile(0.5),
                p99: lately.quantile(0.99),
            }
        };
        self.series().map(shown).collect()
    }
}

#[expect(clippy::cast_precision_loss, reason = "a rate needs no more digits")]
fn per_second(count: u64, over_s: Option<f64>) -> f64 {
    over_s.filter(|over_s| *over_s > 0.0).map_or(0.0, |over_s| count as f64 / over_s)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE: Series =
        Series { operation: Operation::Write, level: Consistency::Quorum, ending: Ending::Ok };

    #[test]
    fn every_series_has_a_place_of_its_own() {
        assert!(Series::all().map(Series::place).eq(0..Requests::default().times.len()));
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "a test has to begin at some moment")]
    fn the_last_minute_is_told_from_all_that_was_before() {
        let (requests, begin) = (Requests::default(), Instant::now());
        let at = |seconds| begin + Duration::from_secs(seconds);
        requests.note(WRITE, Duration::from_secs(1));
        for seconds in (0..=120).step_by(5) {
            requests.sample(at(seconds));
        }
        (0..600).for_each(|_| requests.note(WRITE, Duration::from_millis(1)));
        let timeout = Series { ending: Ending::Timeout, ..WRITE };
        requests.note(timeout, Duration::from_secs(2));
        let shown = requests.shown(at(120));
        let [ok, late] = shown.as_slice() else { panic!("{shown:?}") };
        assert_eq!((ok.outcome, ok.total, late.outcome, late.total), ("ok", 601, "timeout", 1));
        assert!((ok.per_second - 10.0).abs() < 0.01, "{ok:?}");
        assert!(ok.p99.unwrap() < Duration::from_millis(2), "{ok:?}");
        assert_eq!(requests.of(Operation::Write).count(), 602);
        assert_eq!(requests.of(Operation::ReadRow).count(), 0);
    }
}
