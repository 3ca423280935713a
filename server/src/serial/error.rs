//! The errors of conditional statements. A proposer returns them to the coordinator, so variants
//! may only be appended.

use ring::Unavailable;
use serde::{Deserialize, Serialize};
use types::Consistency;

use super::message::Failure;
use crate::coord::RowError;

/// Why a conditional statement has no result. Nothing was written, unless the variant says
/// otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum SerialError {
    #[error("{alive} of {required} replicas are alive for consistency {level}")]
    Unavailable { level: Consistency, required: u32, alive: u32 },
    /// Unused. It keeps the positions of the later variants.
    #[error("{0}")]
    Unsupported(String),
    /// The replica cannot act as the proposer. Another one may.
    #[error("no replica of the key can propose the statement: {0}")]
    Declined(Failure),
    /// The deadline passed before the statement was evaluated.
    #[error("no quorum of the key's replicas responded in time")]
    Timeout,
    #[error("too many conditional statements are waiting for this partition key")]
    QueueFull,
    /// A forwarded statement reached the proposer too late, by the two wall clocks.
    #[error("the statement took {0} s to reach the key's proposer: check the nodes' clocks")]
    Late(i64),
    /// The table was truncated or dropped, so the statement must be planned again.
    #[error("the table has changed since the statement was planned")]
    TableEnded,
    /// The statement is invalid, or exceeds a limit.
    #[error("{0}")]
    Invalid(String),
    /// The statement cannot be applied to the row's current state.
    #[error(transparent)]
    Row(RowError),
    /// The proposer got no quorum in time. The next term may still apply the statement.
    #[error(
        "the outcome of the conditional statement is unknown, because too few replicas confirmed \
         it: read the row at SERIAL"
    )]
    Unknown { required: u32 },
    /// The proposer did not respond. It may have applied the statement, or may still receive it.
    #[error(
        "the outcome of the conditional statement is unknown, because the key's proposer did not \
         respond: read the row at SERIAL"
    )]
    NoResponse { required: u32 },
    #[error(
        "the statement was applied, but only {received} of {required} replicas acknowledged in \
         time for consistency {level}"
    )]
    LevelNotMet { level: Consistency, received: u32, required: u32 },
    /// The memory for the statement's rows was not free in time.
    #[error("too many statements on large rows are waiting for memory")]
    Overloaded,
    /// A transaction did not get all its locks before its deadline.
    #[error("the transaction could not lock all its partitions in time")]
    Conflict,
    #[error(
        "the transaction is committed, but not all of its rows were written in time: they will \
         follow"
    )]
    Unfinished { required: u32 },
    #[error("too many transactions are running on a replica")]
    TooManyHolds,
}

impl From<Unavailable> for SerialError {
    fn from(Unavailable { level, required, alive }: Unavailable) -> Self {
        Self::Unavailable { level, required, alive }
    }
}
