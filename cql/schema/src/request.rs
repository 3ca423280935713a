//! What the coordinator is asked to do, with rows of one keyspace.
//!
//! Callers: the planner, which says it, and the coordinator. Pure.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use repair::version::{VersionVector, Write};
use ring::Token;
use types::Consistency;

use super::copy_change::CopyChange;
use super::key_range::{KeyRange, Order};
use super::keys::RowKey;
use super::tables::Table;

/// A write of rows that have one partition key, in tables of one keyspace: atomic on each replica.
#[derive(Debug, Clone)]
pub struct PartitionWrite {
    /// Where the partition lies on the ring.
    pub token: Token,
    /// What it does to which rows, in this order; at least one.
    pub changes: Vec<RowChange>,
    /// How many replicas the client waits for.
    pub level: Consistency,
}

/// What a write does to one row, or to a range of its partition.
#[derive(Debug, Clone)]
pub struct RowChange {
    /// The table.
    pub table: Arc<Table>,
    /// Whether the statement is a DELETE without context, which reads the row first.
    pub reads_first: bool,
    /// What each copy does.
    pub change: CopyChange,
}

/// A read of one row.
#[derive(Debug, Clone)]
pub struct RowRead {
    /// The table.
    pub table: Arc<Table>,
    /// The row.
    pub key: RowKey,
    /// How many replicas the client waits for.
    pub level: Consistency,
    /// What the answer must have seen.
    pub at_least: Option<VersionVector>,
}

/// A read of a range of keys: within one partition, or over a part of the ring.
#[derive(Debug, Clone)]
pub struct RangeRead {
    /// The table.
    pub table: Arc<Table>,
    /// The tokens of the range: one where it lies within one partition, more for a scan.
    pub tokens: RangeInclusive<Token>,
    /// The keys to read.
    pub range: KeyRange,
    /// How many rows are wanted: each replica is asked for this many.
    pub rows_max: u32,
    /// Whether to read from the last row to the first; a scan reads forwards.
    pub order: Order,
    /// How many replicas the client waits for.
    pub level: Consistency,
}

impl PartitionWrite {
    /// The tables that it writes to, one for each change.
    pub fn tables(&self) -> impl Iterator<Item = &Table> {
        self.changes.iter().map(|change| change.table.as_ref())
    }

    /// Whether it is of cells only, so that nothing is to be stamped.
    pub fn is_blind(&self) -> bool {
        self.changes.iter().all(|it| matches!(it.change, CopyChange::Cells { .. }))
    }
}

impl RowChange {
    /// A change of a row of a siblings table, which a replica stamps.
    pub fn versioned(table: Arc<Table>, key: RowKey, write: Write, reads_first: bool) -> Self {
        Self { table, reads_first, change: CopyChange::Versioned { key, write } }
    }

    /// Cells and tombstones of a last-write-wins table, which replicas merge as they are.
    pub fn cells(table: Arc<Table>, key: impl Into<Bytes>, operand: Bytes) -> Self {
        Self { table, reads_first: false, change: CopyChange::Cells { key: key.into(), operand } }
    }
}
