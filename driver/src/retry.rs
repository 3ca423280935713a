//! The default retry policy: retry on another node only if that is safe and may help.
//!
//! Unavailable and timeout errors are final, because another coordinator would report the same. A
//! request that may have been executed is retried only if it is idempotent. A repeated write would
//! create a duplicate sibling, because its context does not cover the first attempt. A repeated
//! increment would count twice. A conditional statement always uses this policy, and is never
//! idempotent. `session::forming` repeats a request whose level needs more members.

use scylla::errors::{DbError, RequestAttemptError};
use scylla::policies::retry::{RequestInfo, RetryDecision, RetryPolicy, RetrySession};

/// The policy. It keeps no per-request state.
#[derive(Debug)]
pub(crate) struct Retry;

impl RetryPolicy for Retry {
    fn new_session(&self) -> Box<dyn RetrySession> {
        Box::new(Self)
    }
}

impl RetrySession for Retry {
    fn decide_should_retry(&mut self, failed: RequestInfo<'_>) -> RetryDecision {
        if is_helped_by_another_node(failed.error, failed.is_idempotent) {
            RetryDecision::RetryNextTarget(None)
        } else {
            RetryDecision::DontRetry
        }
    }

    fn reset(&mut self) {}
}

fn is_helped_by_another_node(error: &RequestAttemptError, is_idempotent: bool) -> bool {
    match error {
        // The request was not executed.
        RequestAttemptError::UnableToAllocStreamId
        | RequestAttemptError::DbError(DbError::IsBootstrapping, _) => true,
        // The request may have been executed.
        RequestAttemptError::BrokenConnectionError(_)
        | RequestAttemptError::DbError(DbError::Overloaded | DbError::ServerError, _) => {
            is_idempotent
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scylla::errors::{BrokenConnectionError, BrokenConnectionErrorKind, WriteType};
    use scylla::statement::Consistency;

    fn server(error: DbError) -> RequestAttemptError {
        RequestAttemptError::DbError(error, String::new())
    }

    #[test]
    fn a_node_that_is_not_ready_is_skipped() {
        assert!(is_helped_by_another_node(&server(DbError::IsBootstrapping), false));
        assert!(is_helped_by_another_node(&RequestAttemptError::UnableToAllocStreamId, false));
    }

    #[test]
    fn a_possibly_applied_request_is_retried_only_if_idempotent() {
        for error in [DbError::ServerError, DbError::Overloaded] {
            assert!(is_helped_by_another_node(&server(error.clone()), true));
            assert!(!is_helped_by_another_node(&server(error), false));
        }
    }

    #[test]
    fn an_increment_is_not_repeated_after_a_timeout_or_a_lost_connection() {
        let consistency = Consistency::Quorum;
        let write_type = WriteType::Counter;
        let timeout = DbError::WriteTimeout { consistency, received: 1, required: 2, write_type };
        assert!(!is_helped_by_another_node(&server(timeout), false));
        let lost = BrokenConnectionError::from(BrokenConnectionErrorKind::ChannelError);
        assert!(!is_helped_by_another_node(&RequestAttemptError::from(lost), false));
        assert!(!crate::Request::from("UPDATE t SET n = n + 1 WHERE k = 1").is_idempotent);
    }

    #[test]
    fn replica_errors_are_not_retried_on_another_node() {
        let consistency = Consistency::Quorum;
        for error in [
            DbError::Unavailable { consistency, required: 2, alive: 1 },
            DbError::ReadTimeout { consistency, received: 2, required: 2, data_present: false },
            DbError::Invalid,
        ] {
            assert!(!is_helped_by_another_node(&server(error), true));
        }
    }
}
