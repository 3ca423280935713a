//! Reads of the change stream. The pure rules are in [`repair::changes`] and [`schema::ChangeLogs`].

pub(super) mod drive;

use repair::changes::{ChangePosition, LogEntry};
use ring::HostId;

use super::error::ReadError;

/// A page of the change stream.
#[derive(Debug)]
pub struct ChangesPage {
    /// One entry of each write.
    pub events: Vec<LogEntry>,
    /// The position after them.
    pub position: ChangePosition,
    /// Whether there are no events, although acknowledged writes may be left to read.
    pub is_pending: bool,
    /// The members whose logs were not read. They keep their cursors.
    pub unread: Vec<HostId>,
}

/// Why a read of the change stream has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ChangesError {
    #[error(
        "change position is too old: {node} has removed later changes (cdc.retention, \
         cdc.bytes_max); take a new position and read the table again"
    )]
    TooOld { node: String },
    /// All logs that had some write may be gone.
    #[error(
        "change position has lost its logs: too many nodes have lost their disks or were removed \
         before it read their changes, or a disk was rolled back; take a new position and read the \
         table again"
    )]
    LogsLost,
    /// A member may not know that the table has a log.
    #[error(
        "not all nodes have confirmed cdc = true, so a new position needs all of them: start or \
         remove {nodes}"
    )]
    Unconfirmed { nodes: String, required: u32, alive: u32 },
    /// The members that have not responded could have all logs of a later write.
    #[error("too few nodes have responded for a new change position: start {nodes}, or try again")]
    TooFewLogs { nodes: String, required: u32, alive: u32 },
    /// The page needs too much memory, or the table has changed.
    #[error(transparent)]
    Read(#[from] ReadError),
}
