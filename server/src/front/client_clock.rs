//! Estimates the clock of a connection's client, to tell apart the clients behind one address.
//!
//! The estimate is the least arrival minus timestamp of the connection's requests. A delayed request
//! looks like a clock that is behind, so the estimate falls at once, but rises only when requests do
//! not queue.

use repair::version::ClientClock;

/// The estimate can rise after this long, and after this many requests.
const WINDOW_US: i64 = 2_000_000;
const WINDOW_REQUESTS: u64 = 4;

/// A window in which most requests queue raises the estimate only as far as a clock can drift.
const DRIFT_US: i64 = 400;

/// The estimate of one connection.
#[derive(Debug, Default)]
pub(super) struct ClockEstimate {
    behind_us: Option<i64>,
    is_measured: bool,
    window: Option<Window>,
}

#[derive(Debug)]
struct Window {
    begun_us: i64,
    least_us: i64,
    requests: u64,
    alone: u64,
}

impl ClockEstimate {
    /// Adds a request that has arrived at `now_us` of a monotonic clock.
    pub(super) fn note(&mut self, timestamp_us: i64, now_us: i64, is_alone: bool) -> ClientClock {
        let sample_us = now_us.saturating_sub(timestamp_us);
        let mut behind_us = self.behind_us.map_or(sample_us, |it| it.min(sample_us));
        let first = Window { begun_us: now_us, least_us: sample_us, requests: 0, alone: 0 };
        let window = self.window.get_or_insert(first);
        window.least_us = window.least_us.min(sample_us);
        window.requests += 1;
        window.alone += u64::from(is_alone);
        if now_us - window.begun_us >= WINDOW_US && window.requests >= WINDOW_REQUESTS {
            if 2 * window.alone > window.requests {
                behind_us = window.least_us;
            } else if window.alone > 0 {
                behind_us = window.least_us.min(behind_us.saturating_add(DRIFT_US));
            }
            self.window = None;
        }
        self.behind_us = Some(behind_us);
        self.is_measured |= is_alone;
        let delay_us = sample_us.saturating_sub(behind_us);
        ClientClock { behind_us, delay_us, is_measured: self.is_measured }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One request arrives promptly. The others arrive a second late, ten of them each second.
    fn behind_after(seconds: i64, is_alone: bool) -> i64 {
        let mut estimate = ClockEstimate::default();
        estimate.note(0, 300, true);
        let late = |tick: i64| estimate.note(tick * 100_000, (tick + 10) * 100_000, is_alone);
        (0..seconds * 10).map(late).map(|clock| clock.behind_us).max().unwrap()
    }

    #[test]
    fn a_clock_that_is_set_back_changes_the_estimate_and_a_backlog_does_not() {
        assert_eq!(behind_after(2, true), 300);
        assert_eq!(behind_after(4, true), 1_000_000);
        assert_eq!(behind_after(3_600, false), 300);
    }

    #[test]
    fn queued_requests_on_a_new_connection_are_no_measurement() {
        let mut estimate = ClockEstimate::default();
        assert!(!estimate.note(i64::MIN, 900, false).is_measured);
        assert!(estimate.note(i64::MAX, 1_000, true).is_measured);
    }
}
