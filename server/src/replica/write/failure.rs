//! The error type of a replica's writes.

use repair::version::StampError;

use crate::replica::{FetchFailure, ReceiptError};
use crate::store::commit::CommitError;
use crate::store::identity::EpochError;

/// Why the replica did not accept a write. Nothing was written, unless the variant says otherwise.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriteFailure {
    /// The write is invalid for this row, or the replica must fetch more of its history first.
    #[error(transparent)]
    Row(StampError),
    /// The store may not mint a dot now, or may not issue the actor epoch that a merged row needs.
    #[error(transparent)]
    Epoch(EpochError),
    /// The deadline has passed, or the replica set has changed since the read before the write.
    #[error("the write is late, or its replicas have changed")]
    Withdrawn,
    /// The write's idempotency key cannot be used.
    #[error(transparent)]
    Receipt(ReceiptError),
    /// Too many writes are waiting.
    #[error("too many writes are waiting")]
    Overloaded,
    /// The disk is nearly full.
    #[error("the disk is full")]
    NoSpace,
    /// The disk filled up during the commit. The write is not stored here, but it may be in rows
    /// that were already sent to other replicas.
    #[error("the disk is full, but other replicas may have the write")]
    NoSpaceAfterSending,
    /// A stored row or an incoming value cannot be read.
    #[error("a row is damaged")]
    Damaged,
    /// The store failed. The write may or may not be in the WAL.
    #[error("the write may be lost: the store has failed")]
    Store,
    /// The stamp would handle more bytes of rows than the coordinator has reserved memory for.
    #[error("the write needs about {bytes} bytes, more than were reserved")]
    OverLimit {
        /// An estimate of that size.
        bytes: usize,
    },
}

impl From<FetchFailure> for WriteFailure {
    fn from(FetchFailure: FetchFailure) -> Self {
        Self::Damaged
    }
}

impl From<CommitError> for WriteFailure {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Overloaded { .. } | CommitError::Stopped => Self::Overloaded,
            CommitError::NoSpace { .. } => Self::NoSpace,
            CommitError::Failed { .. } if error.is_disk_full() => Self::NoSpaceAfterSending,
            CommitError::Failed { .. } | CommitError::Lost => Self::Store,
        }
    }
}
