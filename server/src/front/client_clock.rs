//! Estimates the clock of a connection's client, to tell apart the clients behind one address.
//!
//! The *offset* of a request is its arrival minus its timestamp. The estimate is the least offset
//! of the connection. A delay looks like a slow clock, so the estimate rises only by drift.
//!
//! If the usual offset is higher, the client is busy, has set its clock back, or has once sent an
//! unusual timestamp. The connection then reports that offset as unmeasured. Its writes both
//! overtake and are overtaken by their timestamps, as in an LWW table.

use repair::version::ClientClock;

/// Offsets agree if they differ by at most this. It is below the 50 ms that separate two clients.
const JITTER_US: i64 = 40_000;

/// A clock drifts by at most one microsecond in this many.
const DRIFT_PERIOD_US: i64 = 5_000;

/// The usual offset rises after this many late requests in a row.
const LATE_MAX: u64 = 8;

/// The estimate of one connection.
#[derive(Debug)]
pub(super) struct ClockEstimate {
    least_us: i64,
    /// The possible drift in the longest idle time since `least_us` was set.
    drift_us: i64,
    /// It falls only as far as two successive requests do.
    usual_us: i64,
    previous_us: i64,
    arrived_us: i64,
    late: u64,
    was_alone: bool,
}

impl Default for ClockEstimate {
    fn default() -> Self {
        Self {
            least_us: i64::MAX,
            drift_us: 0,
            usual_us: i64::MAX,
            previous_us: i64::MAX,
            arrived_us: 0,
            late: 0,
            was_alone: false,
        }
    }
}

impl ClockEstimate {
    /// Adds a request that has arrived at `now_us` of a monotonic clock.
    pub(super) fn note(&mut self, timestamp_us: i64, now_us: i64, is_alone: bool) -> ClientClock {
        let offset_us = now_us.saturating_sub(timestamp_us);
        let drift_us = now_us / DRIFT_PERIOD_US - self.arrived_us / DRIFT_PERIOD_US;
        self.drift_us = self.drift_us.max(drift_us);
        let drifted_us = self.least_us.saturating_add(self.drift_us);
        if !is_late(offset_us, drifted_us) {
            self.least_us = offset_us.min(drifted_us);
            self.drift_us = 0;
        }
        self.usual_us = self.usual_us.min(offset_us.max(self.previous_us));
        self.late = if is_late(offset_us, self.usual_us) { self.late + 1 } else { 0 };
        // A backlog explains late requests, unless one arrives alone.
        if self.late >= LATE_MAX && is_alone {
            self.usual_us = offset_us;
            self.late = 0;
        }
        self.previous_us = offset_us;
        self.arrived_us = now_us;
        self.was_alone |= is_alone;

        let usual_us = self.usual_us.min(offset_us);
        let is_doubtful = is_late(usual_us, self.least_us);
        let behind_us = if is_doubtful { usual_us } else { self.least_us };
        let delay_us = offset_us.saturating_sub(behind_us);
        ClientClock { behind_us, delay_us, is_measured: self.was_alone && !is_doubtful }
    }
}

fn is_late(offset_us: i64, expected_us: i64) -> bool {
    offset_us.saturating_sub(expected_us) > JITTER_US
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_n;

    use super::*;

    /// Sends a request each second. Returns the last estimate in ms, and whether it is measured.
    fn after(offsets_ms: impl IntoIterator<Item = i64>, is_alone: bool) -> (i64, bool) {
        let mut estimate = ClockEstimate::default();
        let clocks = (0..).zip(offsets_ms).map(|(second, offset_ms): (i64, i64)| {
            let now_us = second * 1_000_000;
            estimate.note(now_us - offset_ms * 1_000, now_us, is_alone || second == 0)
        });
        let clock = clocks.last().unwrap();
        (clock.behind_us / 1_000, clock.is_measured)
    }

    #[test]
    fn delays_never_count_as_a_clock_that_is_behind() {
        let delayed = |requests| repeat_n(1, 2).chain(repeat_n(300, requests));
        assert_eq!(after(delayed(7), true), (1, true));
        assert_eq!(after(delayed(9_000), false), (1, true));
        assert_eq!(after(delayed(9_000), true), (300, false));
        assert_eq!(after(delayed(9_000).chain([1]), true), (1, true));
        assert_eq!(after([300, 1], true), (1, true));
    }

    #[test]
    fn requests_after_unusual_timestamps_are_ordered_by_their_timestamps() {
        assert_eq!(after([-10_000, 1], true), (1, false));
        assert_eq!(after([1, 1, -10_000, 1], false), (1, false));
        assert_eq!(after([1, 1, 10_000, 1], true), (1, true));
        assert_eq!(after(repeat_n(-10_000, 50).chain([1; 8]), true), (1, false));
    }

    #[test]
    fn the_estimate_follows_a_clock_that_is_behind_and_drifts() {
        assert_eq!(after([200], true), (200, true));
        assert_eq!(after((2_000..9_010).map(|second| second / 10), true), (900, true));
    }

    #[test]
    fn the_estimate_follows_the_drift_of_an_idle_connection() {
        for first_us in [45_000, 500_000] {
            let mut estimate = ClockEstimate::default();
            estimate.note(0, 0, true);
            let now_us = 900_000_000;
            estimate.note(now_us - first_us, now_us, true);
            for _ in 0..2 * LATE_MAX {
                let clock = estimate.note(now_us - 45_000, now_us, true);
                assert_eq!((clock.behind_us, clock.is_measured), (45_000, true));
            }
        }
    }

    #[test]
    fn queued_requests_on_a_new_connection_are_no_measurement() {
        let mut estimate = ClockEstimate::default();
        assert!(!estimate.note(i64::MIN, 900, false).is_measured);
        assert!(estimate.note(i64::MAX, 1_000, true).is_measured);
    }
}
