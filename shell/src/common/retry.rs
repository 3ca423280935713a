//! Retries transient errors a limited number of times, with exponential backoff.

use std::num::NonZeroU32;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder, Retryable as _};
use driver::ExecuteError;

/// The first delay. Each later one is twice as long.
const PAUSE: Duration = Duration::from_millis(200);
/// The maximum delay.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The retry policy.
#[derive(Debug, Clone, Copy)]
pub struct Retries(ExponentialBuilder);

/// The retry state of one request.
#[derive(Debug)]
pub struct Attempts(ExponentialBackoff);

impl Retries {
    /// The first attempt counts too.
    pub const fn new(attempts_max: NonZeroU32) -> Self {
        let pauses = ExponentialBuilder::new().with_min_delay(PAUSE).with_max_delay(PAUSE_MAX);
        Self(pauses.with_max_times(attempts_max.get() as usize - 1))
    }

    /// Starts counting the attempts of a request.
    pub fn begin(self) -> Attempts {
        Attempts(self.0.build())
    }

    /// Runs an idempotent request, retrying transient errors.
    pub async fn of<T, F: Future<Output = Result<T, ExecuteError>>>(
        self,
        ask: impl FnMut() -> F,
    ) -> Result<T, ExecuteError> {
        ask.retry(self.0).when(ExecuteError::is_passing).await
    }
}

impl Attempts {
    /// Returns whether to retry after this error. If so, it sleeps first.
    pub async fn again(&mut self, error: &ExecuteError) -> bool {
        let Some(pause) = error.is_passing().then(|| self.0.next()).flatten() else { return false };
        tokio::time::sleep(pause).await;
        true
    }
}

/// Whether the error comes from the state of the cluster, and not from the request.
pub fn is_transient(error: &ExecuteError) -> bool {
    error.is_passing() || matches!(error, ExecuteError::Server(it) if it.kind.is_passing())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_transient_errors_are_retried_up_to_the_limit() {
        for (error, attempts) in [
            (ExecuteError::NotConnected { why: "gone".to_owned() }, 3),
            (ExecuteError::Unsent { why: "too large".to_owned() }, 1),
        ] {
            let mut asked = 0;
            let request = || {
                asked += 1;
                std::future::ready(Err::<(), _>(error.clone()))
            };
            let outcome = Retries::new(NonZeroU32::new(3).unwrap()).of(request).await;
            assert!(outcome.is_err());
            assert_eq!(asked, attempts, "{error}");
        }
    }
}
