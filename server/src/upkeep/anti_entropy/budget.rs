//! The rate limiter for the rows that this node's repair sessions transfer.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::clock::Clock;

/// After an idle period, this much transfer time may be used in one burst.
const BURST: Duration = Duration::from_secs(1);

/// A byte rate limit shared by all sessions.
#[derive(Debug)]
pub(super) struct Budget {
    clock: Arc<dyn Clock>,
    bytes_per_second: u64,
    /// The time at which the bytes transferred so far are within the rate.
    paid_at: Mutex<Option<Instant>>,
}

impl Budget {
    pub(super) fn new(clock: Arc<dyn Clock>, bytes_per_second: u64) -> Self {
        Self { clock, bytes_per_second: bytes_per_second.max(1), paid_at: Mutex::default() }
    }

    /// Accounts for `bytes` already transferred and sleeps until they are within the rate.
    pub(super) async fn spend(&self, bytes: u64) {
        let wait = self.debt(bytes).saturating_sub(BURST);
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
    }

    /// Adds `bytes` and returns how long it takes until all bytes are within the rate.
    fn debt(&self, bytes: u64) -> Duration {
        let now = self.clock.now();
        let price = u128::from(bytes) * 1_000_000 / u128::from(self.bytes_per_second);
        let price = Duration::from_micros(u64::try_from(price).unwrap_or(u64::MAX));
        let mut paid_at = self.paid_at.lock();
        let paid = paid_at.map_or(now, |paid| paid.max(now)) + price;
        *paid_at = Some(paid);
        paid.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;

    /// A clock that never advances.
    #[derive(Debug)]
    struct Still(Instant);

    impl Clock for Still {
        fn wall_us(&self) -> i64 {
            0
        }

        fn now(&self) -> Instant {
            self.0
        }
    }

    #[test]
    fn transferred_bytes_add_delay_at_the_configured_rate() {
        let budget = Budget::new(Arc::new(Still(SystemClock.now())), 1_000);
        assert_eq!(budget.debt(500), Duration::from_millis(500));
        assert_eq!(budget.debt(2_500), Duration::from_secs(3));
        assert_eq!(budget.debt(0), Duration::from_secs(3));
    }
}
