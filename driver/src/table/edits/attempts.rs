//! The retry rule for the requests of an edit.
//!
//! Invariant: once an attempt may have been applied, the final error says so.

use std::time::{Duration, Instant};

use crate::pace::{Backoff, now};
use crate::{ExecuteError, ServerErrorKind};

/// For how long transient errors are retried. The nodes detect a failure well within this time.
const RETRY_LIMIT: Duration = Duration::from_secs(30);
/// How often a write of unknown outcome is repeated. Each repetition may store another copy.
const REPEATS_MAX: u32 = 3;

/// How a write is repeated after an unknown outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Repetition {
    Never,
    Unchanged,
    /// With a null context after two unknown outcomes. A write times out while the nodes that have
    /// its context's history are unreachable, and a null context has no history.
    DroppingContext,
}

/// The failed attempts of one request.
pub(super) struct Attempts {
    deadline: Instant,
    pace: Backoff,
    unknown_count: u32,
    last_unknown: Option<ExecuteError>,
}

impl Attempts {
    pub(super) fn new() -> Self {
        let deadline = now() + RETRY_LIMIT;
        Self { deadline, pace: Backoff::default(), unknown_count: 0, last_unknown: None }
    }

    pub(super) fn drops_context(&self, repetition: Repetition) -> bool {
        repetition == Repetition::DroppingContext && self.unknown_count >= 2
    }

    /// Waits for the next attempt of a request without effects, or returns the final error.
    pub(super) async fn read_failed(&mut self, error: ExecuteError) -> Result<(), ExecuteError> {
        // The nodes already know of this outage, so it is unlikely to end soon.
        let is_unavailable = matches!(&error, ExecuteError::Server(error)
            if matches!(error.kind, ServerErrorKind::Unavailable { .. }));
        if error.is_passing() && now() < self.deadline {
            if !is_unavailable {
                self.pace.pause().await;
                return Ok(());
            }
            if self.pace.wait().await {
                return Ok(());
            }
        }
        Err(self.last_unknown.take().unwrap_or(error))
    }

    /// Waits for the next attempt of a write, or returns the final error.
    pub(super) async fn write_failed(
        &mut self,
        error: ExecuteError,
        repetition: Repetition,
    ) -> Result<(), ExecuteError> {
        if error.may_have_applied() {
            self.unknown_count += 1;
            if repetition == Repetition::Never || self.unknown_count > REPEATS_MAX {
                return Err(error);
            }
            self.last_unknown = Some(error.clone());
            // A timeout alone can use up the time limit.
            self.deadline = now() + RETRY_LIMIT;
        }
        self.read_failed(error).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost() -> ExecuteError {
        ExecuteError::Lost { node: None, why: "reset".to_owned() }
    }

    #[tokio::test]
    async fn repetitions_are_bounded_and_the_second_may_drop_the_context() {
        assert_eq!(Attempts::new().write_failed(lost(), Repetition::Never).await, Err(lost()));
        let mut attempts = Attempts::new();
        for drops in [false, true, true] {
            attempts.write_failed(lost(), Repetition::DroppingContext).await.unwrap();
            assert_eq!(attempts.drops_context(Repetition::DroppingContext), drops);
            assert!(!attempts.drops_context(Repetition::Unchanged));
        }
        assert_eq!(attempts.write_failed(lost(), Repetition::DroppingContext).await, Err(lost()));
    }

    #[tokio::test]
    async fn a_refusal_does_not_hide_an_earlier_unknown_outcome() {
        let mut attempts = Attempts::new();
        attempts.write_failed(lost(), Repetition::Unchanged).await.unwrap();
        let refusal = ExecuteError::Unsent { why: "too large".to_owned() };
        assert_eq!(attempts.write_failed(refusal, Repetition::Unchanged).await, Err(lost()));
    }
}
