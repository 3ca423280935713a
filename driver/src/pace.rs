//! Bounded exponential backoff with jitter.

use std::time::{Duration, Instant};

/// The maximum number of attempts.
const TRIES_MAX: u32 = 8;

/// The upper bound of the first delay.
const FIRST_MAX: Duration = Duration::from_millis(10);
/// The upper bound of any delay.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// The backoff state of one operation.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    failed: u32,
}

impl Backoff {
    /// Sleeps before the next attempt. Returns `false` immediately if no attempts are left.
    pub(crate) async fn wait(&mut self) -> bool {
        let Some(longest) = self.next() else { return false };
        tokio::time::sleep(longest.mul_f64(fastrand::f64())).await;
        true
    }

    /// Sleeps before the next attempt of an operation that is limited by time, not by attempts.
    pub(crate) async fn pause(&mut self) {
        tokio::time::sleep(self.longest().mul_f64(fastrand::f64())).await;
    }

    /// Returns the upper bound of the next delay, or `None` after the last attempt.
    fn next(&mut self) -> Option<Duration> {
        let longest = self.longest();
        (self.failed < TRIES_MAX).then_some(longest)
    }

    /// Counts a failed attempt, and returns the upper bound of the delay after it.
    fn longest(&mut self) -> Duration {
        self.failed = self.failed.saturating_add(1);
        FIRST_MAX.saturating_mul(1 << (self.failed - 1).min(16)).min(WAIT_MAX)
    }
}

#[expect(clippy::disallowed_methods, reason = "leases and retries end in real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_to_a_bound_and_end() {
        let mut pace = Backoff::default();
        let waits: Vec<_> = std::iter::from_fn(|| pace.next()).collect();
        assert_eq!(u32::try_from(waits.len()), Ok(TRIES_MAX - 1));
        assert_eq!(waits[..3], [10, 20, 40].map(Duration::from_millis));
        assert_eq!(waits.last(), Some(&WAIT_MAX));
        assert_eq!(pace.next(), None);
    }
}
