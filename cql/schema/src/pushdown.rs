//! The part of a SELECT that the replica which sends a page evaluates. The planner implements it.
//!
//! One replica may have stale rows. So the coordinator uses the result only if all replicas that it
//! has asked agree on the digest of the whole page, which is then also the merged page.

use std::fmt::Debug;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::row_copy::RowCopy;

/// Leaves out of a page what its statement does not need.
pub trait Pushdown: Debug + Send + Sync {
    /// The encoding for another node.
    fn message(&self) -> &Bytes;

    /// Whether it saves work even if the page need not be sent.
    fn helps_locally(&self) -> bool;

    /// Returns what the statement needs of `rows`, and what was left out. Returns `None` after any
    /// error, which the coordinator finds again in the whole page.
    fn evaluate(
        &self,
        rows: &mut dyn Iterator<Item = StoredRow>,
    ) -> Option<(Vec<(Bytes, RowCopy)>, Omitted)>;
}

/// A row of a page that has not been decoded.
#[derive(Debug)]
pub struct StoredRow {
    /// Its key.
    pub key: Bytes,
    /// Its stored encoding.
    pub value: Bytes,
    /// The timestamp of the range tombstone that covers it.
    pub deletion: Option<i64>,
}

/// What was left out of some pages. The order of the fields is part of the internode protocol.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omitted {
    /// The number of stored rows.
    pub rows: usize,
    /// How many of them are deleted or expired.
    pub deleted: usize,
    /// How many of them have a live version that passes the filter.
    pub counted: usize,
    /// The size of these rows, and of the parts that were left out of others.
    pub bytes: usize,
    /// The key of the last row that was examined, whether or not it was left out.
    pub last: Option<Bytes>,
}

impl Omitted {
    /// Adds what was left out of the next page.
    pub fn add(&mut self, next: Self) {
        self.rows += next.rows;
        self.deleted += next.deleted;
        self.counted += next.counted;
        self.bytes += next.bytes;
        self.last = next.last.or(self.last.take());
    }
}
