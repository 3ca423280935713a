//! The errors of coordinated reads, writes and logged batches.

use std::sync::Arc;

use repair::version::StampError;
use ring::{Tally, Unavailable};
use schema::{PartitionWrite, Table};
use serde::{Deserialize, Serialize};
use types::Consistency;

use crate::replica::ReceiptError;

/// Why a write was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum WriteError {
    /// Too few replicas are live. Nothing was written.
    #[error("{alive} of {required} replicas are alive for consistency {level}")]
    Unavailable { level: Consistency, required: u32, alive: u32 },
    /// Too few replicas acknowledged in time. The write may have been applied.
    #[error("{received} of {required} replicas acknowledged in time for consistency {level}")]
    Timeout { level: Consistency, received: u32, required: u32 },
    /// The statement cannot be applied to the row's current state. Nothing was written.
    #[error(transparent)]
    Invalid(#[from] RowError),
    /// The stamping node, or every replica, is overloaded. Nothing was written.
    #[error("overloaded: too many writes are waiting")]
    Overloaded,
    /// The disks of the replicas that could take the write are nearly full. Nothing was written.
    #[error("disk nearly full on a replica that the write needs")]
    NoSpace,
    /// The stamping node's store cannot issue an actor epoch: no peer has confirmed the store yet.
    /// Nothing was written, and another replica may stamp the write.
    #[error("no replica can accept writes yet: all are still starting")]
    NotReady,
    /// The stamping node cannot read its copy of the row. Nothing was written.
    #[error("a replica that the write needs has a damaged copy of the row")]
    Damaged,
    /// The stamping node's store failed. The write may have been applied.
    #[error("the disk of a replica that the write needs failed")]
    Store,
    /// The table was truncated, dropped or replaced since the statement was planned. Anything that
    /// was written is gone with the old table, so the statement must be planned again.
    #[error("the table has changed since the statement was planned")]
    Outdated,
    /// The table gets dead rows faster than purging removes them. Nothing was written. This error is
    /// never sent to another node.
    #[error("overloaded: rows of this table expire or are deleted faster than they can be purged")]
    Throttled,
    /// The only replica that may stamp an increment is down, or has refused it. Nothing was
    /// written. This error is never sent to another node.
    #[error(
        "the idempotency key names the replica {node}, which is unavailable: repeat the increment \
         with this key when that node is back, or take a new key if no earlier attempt may have \
         counted"
    )]
    KeyReplicaDown { level: Consistency, node: String },
    /// The request was received before a pause of this node. Nothing was written. This error is
    /// never sent to another node.
    #[error("the node was paused for longer than timeouts.write")]
    Paused,
    /// A divisible write has too many bytes. Nothing was written, so its parts may follow.
    #[error("the rows of a CQL partition are too large for one write")]
    TooLarge,
}

/// Why a statement cannot be applied to a row. This is [`StampError`] without the case that only
/// concerns one replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum RowError {
    #[error("the versions of the row differ in columns that the statement does not set")]
    BasesDiffer { columns: Vec<u32> },
    #[error("{}", StampError::TooManySiblings { siblings: *siblings })]
    TooManySiblings { siblings: usize },
    #[error("cannot add the elements to the collection in column {column}")]
    Set { column: u32 },
    #[error("List index {index} out of bound, list has size {len}")]
    ListIndex {
        column: u32,
        /// The zero-based index.
        index: i32,
        len: usize,
    },
    /// A counter in the context is so large that the next dot would overflow.
    #[error("write counter of this row is exhausted")]
    Counter,
    /// The row, or all rows that the write produces, would exceed the size limit.
    #[error("{}", StampError::TooLong { bytes: *bytes })]
    TooLong {
        /// The size that its columns would have, in bytes.
        bytes: usize,
    },
    /// A cell of a merge table has the maximum number of concurrent values.
    #[error("{}", StampError::TooManyValues { values: *values })]
    TooManyValues { values: usize },
    #[error("the counter in column {column} would be out of the range of bigint")]
    CounterRange { column: u32 },
    /// The idempotency key of an increment cannot be used.
    #[error(transparent)]
    Receipt(ReceiptError),
    /// A row of a merge table would have too many cells.
    #[error("{}", StampError::TooManyCells { cells: *cells })]
    TooManyCells { cells: usize },
    /// An UPDATE without a context would change a live row of a siblings table.
    #[error("{}", StampError::RowExists)]
    RowExists,
}

impl RowError {
    /// Converts a stamp error for the client. Returns `None` if the replica only has to fetch
    /// missing history.
    pub fn of(error: &StampError) -> Option<Self> {
        Some(match error {
            StampError::MissingHistory | StampError::Contested => return None,
            StampError::RowExists => Self::RowExists,
            StampError::BasesDiffer { columns } => Self::BasesDiffer { columns: columns.clone() },
            StampError::TooManySiblings { siblings } => {
                Self::TooManySiblings { siblings: *siblings }
            }
            StampError::TooLong { bytes } => Self::TooLong { bytes: *bytes },
            StampError::Set { column, .. } => Self::Set { column: *column },
            StampError::ListIndex { column, index, len } => {
                Self::ListIndex { column: *column, index: *index, len: *len }
            }
            StampError::TooManyValues { values } => Self::TooManyValues { values: *values },
            StampError::TooManyCells { cells } => Self::TooManyCells { cells: *cells },
            StampError::CounterRange { column } => Self::CounterRange { column: *column },
            _ => Self::Counter,
        })
    }
}

impl From<Unavailable> for WriteError {
    fn from(error: Unavailable) -> Self {
        let Unavailable { level, required, alive } = error;
        Self::Unavailable { level, required, alive }
    }
}

impl From<Unavailable> for ReadError {
    fn from(error: Unavailable) -> Self {
        let Unavailable { level, required, alive } = error;
        Self::Unavailable { level, required, alive }
    }
}

impl ReadError {
    /// Returns a timeout with the counts of `tally`.
    pub(super) fn timeout(tally: &Tally) -> Self {
        let level = tally.level();
        let received = tally.received();
        let required = tally.required();
        Self::Timeout { level, received, required }
    }

    /// Returns the timeout of a read that got enough responses (`answered`) but too few read
    /// repairs (`repaired`). A later read might miss the merged row.
    pub(super) fn unrepaired(answered: &Tally, repaired: &Tally) -> Self {
        // While a ring partition moves, the two tallies may refer to replica sets of different
        // sizes.
        let required = answered.required().max(repaired.required());
        Self::Timeout { level: answered.level(), received: repaired.received(), required }
    }

    /// Returns the error of a read that got enough responses, but not all versions in the context.
    pub(super) fn behind(tally: &Tally) -> Self {
        let level = tally.level();
        let received = tally.received();
        let required = tally.required();
        Self::Behind { level, received, required }
    }
}

impl WriteError {
    /// Returns a timeout with the counts of `tally`. A tally of an outdated replica set can be met,
    /// but a timeout never reports enough acknowledgements.
    pub(super) fn timeout(tally: &Tally) -> Self {
        let level = tally.level();
        let required = tally.required();
        let received = tally.received().min(required.saturating_sub(1));
        Self::Timeout { level, received, required }
    }

    /// Whether some replica may have applied the write despite the error.
    pub fn may_have_applied(&self) -> bool {
        matches!(self, Self::Timeout { .. } | Self::Store)
    }
}

/// Why a logged batch did not complete.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum BatchError {
    /// A CQL partition cannot be written. Nothing was written.
    #[error("{error}")]
    Refused { error: WriteError, table: Arc<Table> },
    /// The log exceeds the internode message limit. Nothing was written.
    #[error(
        "the batch would be logged with {bytes} bytes, and at most {max} can be: write fewer rows \
         at a time"
    )]
    TooLong {
        /// The size of the log, in bytes.
        bytes: usize,
        /// The limit, in bytes.
        max: usize,
    },
    /// No other node is live to store the batch log. Nothing was written.
    #[error(
        "the batch log needs two live nodes, and only one is: nothing was written; retry later, or \
         use an UNLOGGED batch"
    )]
    NoLogHolder,
    /// Too many other batches are writing the same rows. Nothing was written.
    #[error("overloaded: too many logged batches are waiting for the same row")]
    Contended,
    /// The request was received before a pause of this node. Nothing was written.
    #[error("{}", WriteError::Paused)]
    Paused,
    /// No node has the log. Nothing was written.
    #[error("too few nodes could store the batch log: nothing was written")]
    NotLogged { needed: usize },
    #[error(
        "too few nodes confirmed the batch log in time: the batch may still be applied, entirely \
         or not at all"
    )]
    InDoubt { needed: usize },
    /// The batch was logged but did not finish in time. A replay will apply all of it.
    #[error(
        "{received} of {required} replicas of a partition acknowledged in time for consistency \
         {level}: the batch is logged and will be finished ({done} of {partitions} partitions are \
         written)"
    )]
    Unfinished {
        level: Consistency,
        /// The number of acknowledgements received for the first CQL partition that failed.
        received: u32,
        required: u32,
        done: usize,
        partitions: usize,
    },
}

impl BatchError {
    /// Wraps the error of one CQL partition's write.
    pub(super) fn refused(write: &PartitionWrite, error: WriteError) -> Self {
        Self::Refused { error, table: Arc::clone(&write.changes[0].table) }
    }
}

/// Why an operation has no replica plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PlacementError {
    /// Too few replicas are live.
    Unavailable(Unavailable),
    /// The table was truncated, dropped or replaced since the statement was planned.
    Outdated,
}

impl From<PlacementError> for WriteError {
    fn from(error: PlacementError) -> Self {
        match error {
            PlacementError::Unavailable(unavailable) => unavailable.into(),
            PlacementError::Outdated => Self::Outdated,
        }
    }
}

impl From<PlacementError> for ReadError {
    fn from(error: PlacementError) -> Self {
        match error {
            PlacementError::Unavailable(unavailable) => unavailable.into(),
            PlacementError::Outdated => Self::Outdated,
        }
    }
}

/// Why a read failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ReadError {
    #[error("{alive} of {required} replicas are alive for consistency {level}")]
    Unavailable { level: Consistency, required: u32, alive: u32 },
    #[error("{received} of {required} replicas answered in time for consistency {level}")]
    Timeout { level: Consistency, received: u32, required: u32 },
    /// The reachable nodes lack some of the writes that the client's context covers.
    #[error("no live replica has all writes that the context has seen")]
    Behind { level: Consistency, received: u32, required: u32 },
    /// The table was truncated, dropped or replaced since the statement was planned. The statement
    /// must be planned again.
    #[error("the table has changed since the statement was planned")]
    Outdated,
    /// A replica cannot send a row, because it exceeds the internode message limit.
    #[error(
        "a row of about {bytes} bytes is too large to send between nodes: delete the row or some \
         of its collection elements, or raise internode.frame_bytes_max on all nodes"
    )]
    TooLarge { bytes: u32 },
    #[error("overloaded: too many reads of large rows or pages are waiting for memory")]
    Overloaded,
    /// The read needs more memory than was reserved. The coordinator then reads again.
    #[error("the read needs at least {bytes} bytes of memory")]
    OverLimit { bytes: usize },
    #[error(
        "the materialized view is not built yet on enough replicas for consistency {level} \
         ({percent}% on this node): retry later"
    )]
    Building { level: Consistency, percent: u8 },
    /// A page of the view could not resume between the two rows.
    #[error(
        "two rows have the same key in the materialized view, because their partition keys in the \
         base table are different encodings of one value: delete one of them"
    )]
    SameViewKey,
    /// The row has passed the replica's checksum test.
    #[error("a replica returned a row that cannot be decoded")]
    Unreadable,
}

impl From<schema::CopyError> for ReadError {
    fn from(_: schema::CopyError) -> Self {
        Self::Unreadable
    }
}
