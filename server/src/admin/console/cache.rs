//! A value that concurrent requests compute once and share until it expires.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::clock::Clock;

/// The latest value and its expiry time.
pub(super) struct Cached<T>(Mutex<Option<(Arc<T>, Instant)>>);

impl<T> Default for Cached<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> Cached<T> {
    /// Returns the cached value, or else that of `compute`, which also says how long it is valid.
    pub(super) async fn get(
        &self,
        clock: &dyn Clock,
        compute: impl Future<Output = (T, Duration)>,
    ) -> Arc<T> {
        let mut cached = self.0.lock().await;
        if let Some((value, expiry)) = &*cached
            && clock.now() < *expiry
        {
            return Arc::clone(value);
        }
        let (value, lifetime) = compute.await;
        let value = Arc::new(value);
        *cached = Some((Arc::clone(&value), clock.now() + lifetime));
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;

    #[tokio::test(start_paused = true)]
    async fn concurrent_requests_share_one_value_until_it_expires() {
        let cached = Cached::default();
        let get = |value: u8| {
            cached.get(&SystemClock, async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                (value, Duration::from_secs(5))
            })
        };
        let (first, second) = tokio::join!(get(1), get(2));
        assert_eq!((*first, *second, *get(3).await), (1, 1, 1));
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(*get(4).await, 4);
    }
}
