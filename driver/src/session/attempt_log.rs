//! Follows the retries and speculative executions of one request, to choose its error.
//!
//! Invariant: once an attempt of a write may have been applied, the error says so. The refusal of a
//! later attempt proves nothing: the row that exists may be the one which the first attempt wrote.

use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use scylla::errors::{ExecutionError, RequestAttemptError, RequestError};
use scylla::observability::history::{AttemptId, HistoryListener, RequestId, SpeculativeId};
use scylla::policies::retry::RetryDecision;

use crate::ExecuteError;
use crate::pace::now;

/// The attempts of the current page, in the order in which they began.
#[derive(Debug)]
pub(super) struct AttemptLog {
    is_write: bool,
    attempts: Mutex<Vec<Attempt>>,
}

#[derive(Debug)]
struct Attempt {
    node: SocketAddr,
    sent_at: Instant,
    /// `None` until the attempt has failed.
    error: Option<RequestAttemptError>,
}

impl AttemptLog {
    pub(super) fn new(is_write: bool) -> Self {
        Self { is_write, attempts: Mutex::default() }
    }

    /// Converts the error. A node's error takes precedence over a later failure to find another
    /// node.
    pub(super) fn explain(&self, error: ExecutionError) -> ExecuteError {
        let attempts = self.attempts();
        let error = match (error, attempts.last()) {
            (ExecutionError::ConnectionPoolError(_), Some(last)) if last.error.is_some() => {
                last.outcome()
            }
            (error, last) => ExecuteError::new(last.map(|attempt| attempt.node), error),
        };
        if !self.is_write || error.may_have_applied() {
            return error;
        }
        attempts.iter().map(Attempt::outcome).find(ExecuteError::may_have_applied).unwrap_or(error)
    }

    fn attempts(&self) -> MutexGuard<'_, Vec<Attempt>> {
        self.attempts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Attempt {
    /// Returns the error of this attempt, given that the request has failed.
    fn outcome(&self) -> ExecuteError {
        let node = Some(self.node);
        match &self.error {
            Some(error) => ExecuteError::new(node, ExecutionError::LastAttemptError(error.clone())),
            None => ExecuteError::Silent { node, waited: now() - self.sent_at },
        }
    }
}

impl HistoryListener for AttemptLog {
    fn log_request_start(&self) -> RequestId {
        self.attempts().clear();
        RequestId(0)
    }

    fn log_request_success(&self, _: RequestId) {}

    fn log_request_error(&self, _: RequestId, _: &RequestError) {}

    fn log_new_speculative_fiber(&self, _: RequestId) -> SpeculativeId {
        SpeculativeId(0)
    }

    fn log_attempt_start(
        &self,
        _: RequestId,
        _: Option<SpeculativeId>,
        node: SocketAddr,
    ) -> AttemptId {
        let mut attempts = self.attempts();
        attempts.push(Attempt { node, sent_at: now(), error: None });
        AttemptId(attempts.len() - 1)
    }

    fn log_attempt_success(&self, _: AttemptId) {}

    fn log_attempt_error(&self, id: AttemptId, error: &RequestAttemptError, _: &RetryDecision) {
        if let Some(attempt) = self.attempts().get_mut(id.0) {
            attempt.error = Some(error.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use scylla::errors::{
        BrokenConnectionError, BrokenConnectionErrorKind, ConnectionPoolError, DbError,
    };

    use super::*;
    use crate::ServerErrorKind;

    fn node(number: u8) -> SocketAddr {
        ([127, 0, 0, number], 9042).into()
    }

    fn server(error: DbError) -> RequestAttemptError {
        RequestAttemptError::DbError(error, String::new())
    }

    fn lost() -> RequestAttemptError {
        BrokenConnectionError::from(BrokenConnectionErrorKind::ChannelError).into()
    }

    /// Returns the error of a request whose second attempt is refused.
    fn refused_after(is_write: bool, first: Option<RequestAttemptError>) -> ExecuteError {
        let log = AttemptLog::new(is_write);
        let refusal = server(DbError::Invalid);
        for (node, error) in [(node(1), first), (node(2), Some(refusal.clone()))] {
            let attempt = log.log_attempt_start(RequestId(0), None, node);
            if let Some(error) = error {
                log.log_attempt_error(attempt, &error, &RetryDecision::DontRetry);
            }
        }
        log.explain(ExecutionError::LastAttemptError(refusal))
    }

    #[test]
    fn a_refusal_does_not_hide_an_earlier_unknown_outcome() {
        for first in [Some(lost()), Some(server(DbError::ServerError)), None] {
            let error = refused_after(true, first);
            assert!(error.may_have_applied() && error.node() == Some(node(1)), "{error}");
        }
    }

    #[test]
    fn a_refusal_is_reported_if_nothing_was_written_before_it() {
        for (is_write, first) in [(true, server(DbError::IsBootstrapping)), (false, lost())] {
            let error = refused_after(is_write, Some(first));
            assert!(!error.may_have_applied() && error.node() == Some(node(2)), "{error}");
        }
    }

    #[test]
    fn the_server_error_is_reported_if_no_other_node_is_available() {
        let log = AttemptLog::new(false);
        let attempt = log.log_attempt_start(RequestId(0), None, node(1));
        let said = server(DbError::IsBootstrapping);
        log.log_attempt_error(attempt, &said, &RetryDecision::RetryNextTarget(None));
        let none = ExecutionError::ConnectionPoolError(ConnectionPoolError::Initializing);
        let ExecuteError::Server(error) = log.explain(none) else { panic!() };
        assert_eq!((error.node, error.kind), (Some(node(1)), ServerErrorKind::Bootstrapping));
    }
}
