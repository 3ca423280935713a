//! The retry rule of an increment. This module does no I/O.
//!
//! Invariant: once an attempt may have been applied, all later attempts use its key. Until then
//! each attempt takes a new key, because the replica that the previous key names may be down.

use std::time::Duration;

use bytes::Bytes;

use super::IncrementError;
use crate::{ExecuteError, ServerErrorKind};

/// How the server's message begins if it cannot tell whether a key was used.
const KEY_UNUSABLE: &str = "the outcome is unknown";

/// What the attempts so far may have done.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    /// The key of an attempt that may have been applied.
    uncertain: Option<Bytes>,
    /// The key of the attempt that awaits its response.
    in_flight: Option<Bytes>,
    last_error: Option<ExecuteError>,
}

impl Attempts {
    /// Returns the key that the next attempt must use, or `None` if it takes a new one.
    pub(super) fn key_to_repeat(&self) -> Option<Bytes> {
        self.uncertain.clone()
    }

    /// Records that the UPDATE is sent with this key.
    pub(super) fn send(&mut self, key: Bytes) {
        self.in_flight = Some(key);
    }

    /// Records the error of the UPDATE or of the request for a key. Returns the final error if
    /// another attempt cannot help.
    pub(super) fn fail(&mut self, error: ExecuteError) -> Result<(), IncrementError> {
        self.record(error.clone());
        if error.is_passing() || (is_key_unusable(&error) && self.uncertain.is_none()) {
            Ok(())
        } else {
            Err(self.error(error))
        }
    }

    /// Records an error after which there is another attempt.
    pub(super) fn record(&mut self, error: ExecuteError) {
        if let Some(key) = self.in_flight.take().filter(|_| error.may_have_applied()) {
            self.uncertain = Some(key);
        }
        self.last_error = Some(error);
    }

    /// Returns the final error when the time limit is reached.
    pub(super) fn expire(&mut self, waited: Duration) -> IncrementError {
        let error = self.last_error.take().unwrap_or(ExecuteError::Silent { node: None, waited });
        self.error(error)
    }

    fn error(&self, error: ExecuteError) -> IncrementError {
        if self.uncertain.is_some() || self.in_flight.is_some() {
            IncrementError::Unknown(error)
        } else {
            IncrementError::NotApplied(error)
        }
    }
}

/// Whether the key is too old, its store was lost or its partition has moved. The attempt that
/// gets this error has written nothing.
fn is_key_unusable(error: &ExecuteError) -> bool {
    matches!(error, ExecuteError::Server(error)
        if error.kind == ServerErrorKind::Invalid && error.message.starts_with(KEY_UNUSABLE))
}

#[cfg(test)]
mod tests {
    use types::Consistency;

    use super::*;
    use crate::ServerError;

    const KEY: Bytes = Bytes::from_static(b"key");
    const LIMIT: Duration = Duration::from_secs(1);

    fn server(kind: ServerErrorKind, message: &str) -> ExecuteError {
        Box::new(ServerError { node: None, kind, message: message.to_owned() }).into()
    }

    fn unavailable() -> ExecuteError {
        server(ServerErrorKind::Unavailable { level: Consistency::One, required: 1, alive: 0 }, "")
    }

    fn unusable() -> ExecuteError {
        server(ServerErrorKind::Invalid, "the outcome is unknown: the partition has moved")
    }

    fn lost() -> ExecuteError {
        ExecuteError::Lost { node: None, why: "reset".to_owned() }
    }

    /// Returns the state after UPDATEs that failed with these errors.
    fn after(errors: &[ExecuteError]) -> Result<Attempts, IncrementError> {
        let mut attempts = Attempts::default();
        for error in errors {
            attempts.send(KEY);
            attempts.fail(error.clone())?;
        }
        Ok(attempts)
    }

    #[test]
    fn attempts_that_wrote_nothing_are_followed_by_a_new_key() {
        let mut attempts = after(&[unusable(), unavailable()]).unwrap();
        assert_eq!(attempts.key_to_repeat(), None);
        assert_eq!(attempts.expire(LIMIT), IncrementError::NotApplied(unavailable()));
    }

    #[test]
    fn the_key_of_an_uncertain_attempt_is_kept() {
        let mut attempts = after(&[unavailable(), lost(), unavailable()]).unwrap();
        assert_eq!(attempts.key_to_repeat(), Some(KEY));
        assert_eq!(attempts.expire(LIMIT), IncrementError::Unknown(unavailable()));
        assert_eq!(after(&[lost(), unusable()]).unwrap_err(), IncrementError::Unknown(unusable()));
    }

    #[test]
    fn a_refusal_is_final() {
        let invalid = || server(ServerErrorKind::Invalid, "n is not a counter");
        assert_eq!(after(&[invalid()]).unwrap_err(), IncrementError::NotApplied(invalid()));
        assert_eq!(after(&[lost(), invalid()]).unwrap_err(), IncrementError::Unknown(invalid()));
    }

    #[test]
    fn only_an_unanswered_update_is_uncertain() {
        let mut attempts = Attempts::default();
        attempts.fail(lost()).unwrap(); // The request for a key.
        assert!(!attempts.expire(LIMIT).may_have_applied());
        attempts.send(KEY);
        assert!(attempts.expire(LIMIT).may_have_applied());
    }
}
