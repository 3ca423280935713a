//! What a proposer or a leader answers if a request has not failed.

use std::collections::BTreeSet;

use bytes::Bytes;
use ring::serial::transaction::Fate;
use serde::{Deserialize, Serialize};

use super::SerialError;

/// The result of a conditional statement, a SERIAL read, a transaction or one of its steps.
/// Variants may only be appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SerialOutcome {
    /// The conditions held, and a quorum has the new rows.
    Applied {
        /// Warnings for the client.
        warnings: Vec<String>,
    },
    /// A condition was false.
    NotApplied {
        /// The keys and the encoded rows that the statement has read.
        rows: Vec<(Bytes, Bytes)>,
        /// The proposer's wall clock at the evaluation, in microseconds. It decides what has
        /// expired.
        now_us: i64,
    },
    /// The result of a SERIAL read.
    Read {
        /// The keys and the encoded rows.
        rows: Vec<(Bytes, Bytes)>,
        /// The key after which the next page starts, if a range has more rows.
        resume_after: Option<Bytes>,
    },
    /// The conditions of a transaction, or of one of its partitions, were evaluated. Nothing was
    /// written.
    Tested {
        /// The positions of the statements whose conditions were false.
        failed: BTreeSet<u16>,
    },
    /// One partition has failed a transaction. Nothing was written, and no other leader could help.
    Aborted {
        /// Its position in [`plan::TransactionPlan::partitions`].
        partition: usize,
        /// The error.
        cause: SerialError,
    },
    /// The conditions of a transaction hold in this partition, which is now locked.
    Locked {
        /// What the transaction writes there if it commits, as a [`RowList`](schema::RowList).
        rows: Bytes,
        /// Warnings for the client.
        warnings: Vec<String>,
    },
    /// Another transaction has the lock.
    Busy,
    /// The fate of a transaction, with its rows in the partition that has asked.
    Fate(Fate<Bytes>),
}
