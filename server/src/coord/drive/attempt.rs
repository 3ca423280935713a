//! The two loops that all kinds of read share: waiting for replicas, and starting over under newer
//! metadata.
//!
//! ```text
//! with_restarts ─> an attempt: the operation's pure rule <─ ReplicaEvent ─ ReplicaWait::next
//!       ^                │
//!       └─ AttemptError ─┘
//! ```
//!
//! Invariant: all attempts of a read have the same deadline.

use futures::{Stream, StreamExt};
use ring::HostId;
use tokio::time::{Instant, timeout_at};

use super::Coordinator;
use super::replica_error::ReplicaError;
use crate::coord::error::{PlacementError, ReadError};
use crate::coord::read::drive::speculation::Speculation;

/// What happened next to the outstanding requests of an attempt. `R` identifies a request.
pub(in crate::coord) enum ReplicaEvent<R, T> {
    Response(R, T),
    /// The read may send the request to another replica.
    Failed(R),
    /// The read may send a speculative request.
    Slow,
    /// The replica set may have changed, or the read needs more memory. The attempt must fail, so that
    /// the read starts over.
    Restart,
    /// The deadline has passed, or no request is outstanding.
    Deadline,
}

/// Identifies a request by its replica, and by further details if a replica can have several.
pub(in crate::coord) trait RequestId {
    fn host(&self) -> HostId;
}

/// Waits for the replicas of one attempt.
pub(in crate::coord) struct ReplicaWait {
    pub(in crate::coord) speculation: Speculation,
    cause: ReplicaError,
}

/// The failure of an attempt, and the most important failure among its requests.
pub(in crate::coord) struct AttemptError {
    pub(in crate::coord) error: ReadError,
    pub(in crate::coord) cause: ReplicaError,
}

impl Coordinator {
    /// Runs `attempt`, and runs it again whenever it fails because a replica has newer metadata.
    pub(in crate::coord) async fn with_restarts<T, F>(
        &self,
        deadline: Instant,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, ReadError>
    where
        F: Future<Output = Result<T, AttemptError>>,
    {
        loop {
            let AttemptError { error, cause } = match attempt().await {
                Ok(found) => return Ok(found),
                Err(failure) => failure,
            };
            match cause {
                ReplicaError::NewerEpoch(newer) if self.catch_up(newer, deadline).await => {}
                ReplicaError::TooLarge { bytes } if matches!(error, ReadError::Timeout { .. }) => {
                    return Err(ReadError::TooLarge { bytes });
                }
                _ => return Err(error),
            }
        }
    }
}

impl ReplicaWait {
    pub(in crate::coord) fn new(speculation: Speculation) -> Self {
        Self { speculation, cause: ReplicaError::Failed }
    }

    /// Waits for the next event of these requests.
    pub(in crate::coord) async fn next<R: RequestId, T>(
        &mut self,
        requests: &mut (impl Stream<Item = (R, Result<T, ReplicaError>)> + Unpin),
    ) -> ReplicaEvent<R, T> {
        loop {
            return match timeout_at(self.speculation.until(), requests.next()).await {
                Ok(Some((request, Ok(response)))) => {
                    self.speculation.note_answered(request.host());
                    ReplicaEvent::Response(request, response)
                }
                Ok(Some((request, Err(error)))) => {
                    self.cause = self.cause.max(error);
                    match error {
                        ReplicaError::NewerEpoch(_) | ReplicaError::OverLimit { .. } => {
                            ReplicaEvent::Restart
                        }
                        _ => ReplicaEvent::Failed(request),
                    }
                }
                Ok(None) => ReplicaEvent::Deadline,
                Err(_) => match self.speculation.on_slow() {
                    Some(true) => ReplicaEvent::Slow,
                    Some(false) => continue,
                    None => ReplicaEvent::Deadline,
                },
            };
        }
    }

    /// Returns the failure of the attempt.
    pub(in crate::coord) fn fail(&self, error: ReadError) -> AttemptError {
        match self.cause {
            ReplicaError::OverLimit { bytes } => ReadError::OverLimit { bytes }.into(),
            cause => AttemptError { error, cause },
        }
    }
}

impl RequestId for HostId {
    fn host(&self) -> HostId {
        *self
    }
}

impl<Details> RequestId for (HostId, Details) {
    fn host(&self) -> HostId {
        self.0
    }
}

impl From<ReadError> for AttemptError {
    fn from(error: ReadError) -> Self {
        Self { error, cause: ReplicaError::Failed }
    }
}

impl From<PlacementError> for AttemptError {
    fn from(error: PlacementError) -> Self {
        ReadError::from(error).into()
    }
}
