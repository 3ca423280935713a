//! Deletes objects in bulk, and interprets the failures of single keys.
//!
//! S3, Azure and Google accept a bulk request as a whole, and report each key inside the response.
//! `object_store` does not retry a key that has failed. It reports most of these failures as
//! `Generic`, and only the text has the store's code. Tests with the real clients pin that text.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt as _;
use object_store::Error;
use object_store::path::Path;
use tokio::time::sleep;

use crate::error::RepositoryError;
use crate::location::BACKOFF_MAX;
use crate::objects::Repository;

/// The pause before the second attempt. It doubles after each attempt.
const BACKOFF_MIN: Duration = Duration::from_millis(100);

impl Repository {
    /// Deletes objects, and removes each deleted one from `left`. Missing objects are ignored. A
    /// key with a transient failure is retried as long as a failed request is.
    ///
    /// # Errors
    /// [`RepositoryError::Refused`] if the store keeps some objects, and all others are deleted.
    pub(crate) async fn delete(&self, left: &mut BTreeSet<Path>) -> Result<(), RepositoryError> {
        let mut deadline = pin!(sleep(self.patience));
        let mut backoff = BACKOFF_MIN;
        let error = loop {
            let Err(error) = self.delete_once(left).await else { return Ok(()) };
            if !is_transient(&error) {
                break error;
            }
            tokio::select! {
                biased;
                () = &mut deadline => break error,
                () = sleep(backoff) => backoff = BACKOFF_MAX.min(backoff * 2),
            }
        };
        let first = left.first().cloned().unwrap_or_default();
        Err(self.failed("delete", &first)(error))
    }

    /// Returns a transient failure in preference to a refusal, so that the caller retries.
    async fn delete_once(&self, left: &mut BTreeSet<Path>) -> object_store::Result<()> {
        let paths = futures::stream::iter(left.clone()).map(Ok).boxed();
        let mut outcomes = self.store.delete_stream(paths);
        let mut result = Ok(());
        while let Some(outcome) = outcomes.next().await {
            match outcome {
                Ok(path) => {
                    left.remove(&path);
                }
                Err(error) if is_missing(&error) => {}
                Err(error) if is_transient(&error) => result = Err(error),
                Err(error) if is_refusal(&error) => result = result.and(Err(error)),
                Err(error) => return Err(error),
            }
        }
        result
    }
}

/// Whether the store does not permit a request, or the deletion of one key. Under a retention
/// policy, Google responds with the status 403, and Azure with 409.
pub(crate) fn is_refusal(error: &Error) -> bool {
    matches!(error, Error::PermissionDenied { .. } | Error::AlreadyExists { .. })
        || key_has_code(error, &["403", "409", "AccessDenied"])
}

fn is_missing(error: &Error) -> bool {
    matches!(error, Error::NotFound { .. }) || key_has_code(error, &["NoSuchKey"])
}

fn is_transient(error: &Error) -> bool {
    let statuses = ["408", "429", "500", "502", "503", "504"];
    let names =
        ["InternalError", "OperationAborted", "RequestTimeout", "ServiceUnavailable", "SlowDown"];
    key_has_code(error, &statuses) || key_has_code(error, &names)
}

/// Whether the error is that of one key, and has one of these HTTP statuses or S3 error codes.
fn key_has_code(error: &Error, codes: &[&str]) -> bool {
    let Error::Generic { source, .. } = error else { return false };
    code_of_key(&source.to_string()).is_some_and(|code| codes.contains(&code))
}

fn code_of_key(text: &str) -> Option<&str> {
    if let Some(google) = text.strip_prefix("Bulk delete failed for ") {
        let (_key, status) = google.split_once(": ")?;
        return status.split(' ').next();
    }
    let (_request, s3_or_azure) = text.split_once(" request failed for key ")?;
    let (_reason, code) = s3_or_azure.rsplit_once(" (code: ")?;
    code.strip_suffix(')')
}
