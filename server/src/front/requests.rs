//! Counts and latencies of reads and writes, by operation, consistency level and outcome.
//!
//! ```text
//! note (two atomic additions) -> totals -> /metrics
//!                                   \-> sampled every 5 s -> last minute -> system_views.requests
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use plan::RequestStats;
use tokio::time::Instant;
use types::Consistency;
use wire::{ErrorKind, ErrorReply};

use crate::durations::{Durations, DurationsSnapshot};

/// The interval between two samples of the totals.
pub(super) const SAMPLE_PAUSE: Duration = Duration::from_secs(5);
/// The number of sample intervals in a minute.
const SAMPLES: usize = 12;

/// The kind of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// A write, of one row or of many.
    Write,
    /// A read of one row.
    ReadRow,
    /// A read of a page of rows.
    ReadPage,
}

/// The outcome of a request, as metrics classify it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestOutcome {
    /// The request succeeded.
    Ok,
    /// Too few replicas responded in time.
    Timeout,
    /// Too few replicas were live.
    Unavailable,
    /// A node was overloaded, or its disk was full.
    Overloaded,
    /// The statement was invalid or not permitted.
    Invalid,
    /// Any other error.
    Failed,
}

const OPERATIONS: [Operation; 3] = [Operation::Write, Operation::ReadRow, Operation::ReadPage];
const ENDINGS: [RequestOutcome; 6] = [
    RequestOutcome::Ok,
    RequestOutcome::Timeout,
    RequestOutcome::Unavailable,
    RequestOutcome::Overloaded,
    RequestOutcome::Invalid,
    RequestOutcome::Failed,
];

/// The labels of one time series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Series {
    /// The kind of request.
    pub operation: Operation,
    /// The consistency level.
    pub level: Consistency,
    /// The outcome.
    pub ending: RequestOutcome,
}

/// The statistics of client requests since the node started.
#[derive(Debug)]
pub struct Requests {
    /// One latency histogram per [`Series`].
    times: Vec<Durations>,
    /// The samples of the last minute, oldest first.
    samples: Mutex<VecDeque<(Instant, Vec<DurationsSnapshot>)>>,
}

impl Default for Requests {
    fn default() -> Self {
        let times = Series::all().map(|_| Durations::default()).collect();
        Self { times, samples: Mutex::default() }
    }
}

impl Operation {
    /// Returns the label that metrics and views use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::ReadRow => "read row",
            Self::ReadPage => "read page",
        }
    }
}

impl RequestOutcome {
    /// Classifies the result of a request.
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

    /// Returns the label that metrics and views use.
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
        // This matches `all`, because it lists each enum in declaration order.
        (level as usize * OPERATIONS.len() + operation as usize) * ENDINGS.len() + ending as usize
    }

    /// Returns all series, in index order.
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
    /// Records one request.
    pub(super) fn note(&self, series: Series, took: Duration) {
        self.times[series.place()].note(took);
    }

    /// Returns the totals of an operation over all levels and outcomes.
    pub fn of(&self, operation: Operation) -> DurationsSnapshot {
        let of_operation = self.series().filter(|(series, _)| series.operation == operation);
        of_operation.fold(DurationsSnapshot::default(), |all, (_, counted)| all.and(&counted))
    }

    /// Returns the number of requests for every operation and outcome, including the zeros.
    pub fn counts(&self) -> impl Iterator<Item = (Operation, RequestOutcome, u64)> {
        let pairs = OPERATIONS.into_iter().flat_map(|it| ENDINGS.map(|ending| (it, ending)));
        pairs.map(|(operation, ending)| {
            let series = Consistency::every().map(|level| Series { operation, level, ending });
            (operation, ending, series.map(|it| self.times[it.place()].counted().count()).sum())
        })
    }

    /// Returns the totals of every non-empty series.
    pub fn series(&self) -> impl Iterator<Item = (Series, DurationsSnapshot)> {
        let counted = self.times.iter().map(Durations::counted);
        Series::all().zip(counted).filter(|(_, counted)| counted.count() > 0)
    }

    /// Samples the totals, so that the last minute can be computed as a difference.
    pub(super) fn sample(&self, now: Instant) {
        let totals = self.times.iter().map(Durations::counted).collect();
        let mut samples = self.samples.lock();
        if samples.len() > SAMPLES {
            samples.pop_front();
        }
        samples.push_back((now, totals));
    }

    /// Returns the total of each series, with its rate and latency over the last minute.
    pub(super) fn shown(&self, now: Instant) -> Vec<RequestStats> {
        let samples = self.samples.lock();
        let before = samples.front();
        let over = before.map(|(at, _)| now.saturating_duration_since(*at).as_secs_f64());
        let shown = |(series, total): (Series, DurationsSnapshot)| {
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

    const WRITE: Series = Series {
        operation: Operation::Write,
        level: Consistency::Quorum,
        ending: RequestOutcome::Ok,
    };

    #[test]
    fn every_series_has_its_own_index() {
        assert!(Series::all().map(Series::place).eq(0..Requests::default().times.len()));
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test needs a start time")]
    fn rates_and_latencies_cover_only_the_last_minute() {
        let (requests, begin) = (Requests::default(), Instant::now());
        let at = |seconds| begin + Duration::from_secs(seconds);
        requests.note(WRITE, Duration::from_secs(1));
        for seconds in (0..=120).step_by(5) {
            requests.sample(at(seconds));
        }
        (0..600).for_each(|_| requests.note(WRITE, Duration::from_millis(1)));
        let timeout = Series { ending: RequestOutcome::Timeout, ..WRITE };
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
