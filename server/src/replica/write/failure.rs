//! The error type of a replica's writes.

use repair::version::StampError;

use crate::replica::{FetchFailure, ReceiptError};
use crate::store::commit::CommitError;
use crate::store::identity::EpochError;

/// Why the replica did not accept a write. Nothing was written, unless the variant says otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteFailure {
    /// The write is invalid for this row, or the replica must fetch more of its history first.
    Row(StampError),
    /// The store may not mint a dot now, or may not issue the actor epoch that a merged row needs.
    Epoch(EpochError),
    /// The deadline has passed, or the replica set has changed since the read before the write.
    Withdrawn,
    /// The write's idempotency key cannot be used.
    Receipt(ReceiptError),
    /// Too many writes are waiting.
    Overloaded,
    /// The disk is nearly full.
    NoSpace,
    /// The disk filled up during the commit. The write is not stored here, but it may be in rows
    /// that were already sent to other replicas.
    NoSpaceAfterSending,
    /// A stored row or an incoming value cannot be read.
    Damaged,
    /// The store failed. The write may or may not be in the WAL.
    Store,
    /// The stamp would handle more bytes of rows than the coordinator has reserved memory for.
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
