//! The read and write requests that the planner passes to the coordinator.
//!
//! Each request addresses a single keyspace.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use repair::changes::ChangePosition;
use repair::version::{Guard, IdempotencyKey, VersionVector, Write};
use ring::Token;
use types::Consistency;

use super::change_log::LogId;
use super::copy_change::ReplicaMutation;
use super::key_range::{KeyRange, Order};
use super::keys::RowKey;
use super::tables::Table;

/// A write to rows with the same partition key, in tables of one keyspace. It is atomic on each
/// replica.
#[derive(Debug, Clone)]
pub struct PartitionWrite {
    /// The token of the partition key.
    pub token: Token,
    /// The row changes, applied in order. There is at least one.
    pub changes: Vec<RowChange>,
    /// The consistency level.
    pub level: Consistency,
    /// Whether [`Self::into_parts`] may replace it. Nodes then refuse it at a lower size.
    pub is_divisible: bool,
}

/// A change to one row, or to a range of rows in one CQL partition.
#[derive(Debug, Clone)]
pub struct RowChange {
    /// The table.
    pub table: Arc<Table>,
    /// Whether the row is read before the stamp. That is so for a DELETE without a causal context,
    /// and for most writes to a merge table.
    pub reads_first: bool,
    /// The mutation that each replica applies.
    pub change: ReplicaMutation,
}

/// A read of one row.
#[derive(Debug, Clone)]
pub struct RowRead {
    /// The table.
    pub table: Arc<Table>,
    /// The row key.
    pub key: RowKey,
    /// The consistency level.
    pub level: Consistency,
    /// The writes that the result must include, as a version vector.
    pub at_least: Option<VersionVector>,
    /// Whether stand-ins do not count, even if the table has a sloppy quorum.
    pub is_strict: bool,
}

/// A read of a key range, either within one CQL partition or across a token range.
#[derive(Debug, Clone)]
pub struct RangeRead {
    /// The table.
    pub table: Arc<Table>,
    /// The token range: a single token for a partition read, more for a scan.
    pub tokens: RangeInclusive<Token>,
    /// The keys to read.
    pub range: KeyRange,
    /// The number of rows to request from each replica.
    pub rows_max: u32,
    /// The direction of the read. Token range scans always read forwards.
    pub order: Order,
    /// The consistency level.
    pub level: Consistency,
}

impl RowRead {
    /// Creates a read without a causal context, and with the table's kind of quorum.
    pub fn new(table: Arc<Table>, key: RowKey, level: Consistency) -> Self {
        Self { table, key, level, at_least: None, is_strict: false }
    }
}

impl PartitionWrite {
    /// The number of changes in each part of a divided write.
    pub const PART_ROWS: usize = 100;

    /// Creates a write that is never divided.
    pub fn new(token: Token, changes: Vec<RowChange>, level: Consistency) -> Self {
        Self { token, changes, level, is_divisible: false }
    }

    /// Divides the write. Only each part is atomic.
    pub fn into_parts(self) -> Vec<Self> {
        let parts = self.changes.chunks(Self::PART_ROWS);
        parts.map(|part| Self::new(self.token, part.to_vec(), self.level)).collect()
    }

    /// Returns the changes of rows of siblings tables and merge tables.
    pub fn versioned(&self) -> impl Iterator<Item = &Write> {
        self.changes.iter().filter_map(|row| match &row.change {
            ReplicaMutation::Versioned { write, .. } => Some(write),
            ReplicaMutation::Cells { .. } => None,
        })
    }

    /// Like [`Self::versioned`], for changing them.
    pub fn versioned_mut(&mut self) -> impl Iterator<Item = &mut Write> {
        self.changes.iter_mut().filter_map(|row| match &mut row.change {
            ReplicaMutation::Versioned { write, .. } => Some(write),
            ReplicaMutation::Cells { .. } => None,
        })
    }

    /// Whether stand-ins do not count for the write.
    pub fn is_strict(&self) -> bool {
        self.versioned().any(|write| write.is_strict)
    }

    /// Whether the write is refused if one of its rows exists.
    pub fn is_guarded(&self) -> bool {
        self.versioned().any(|write| write.guard != Guard::Off)
    }

    /// Returns the table of each change.
    pub fn tables(&self) -> impl Iterator<Item = &Table> {
        self.changes.iter().map(|change| change.table.as_ref())
    }

    /// Whether a table has counters, so that executing the write again may count twice.
    pub fn has_counters(&self) -> bool {
        self.tables().any(|table| table.conflict.has_counters())
    }

    /// Returns the idempotency key of an increment. Such a write is a single statement.
    pub fn idempotency_key(&self) -> Option<IdempotencyKey> {
        self.changes.first()?.change.cell_write()?.idempotency_key
    }

    /// Returns whether the write contains only last-write-wins cells, and so needs no stamp.
    pub fn is_blind(&self) -> bool {
        self.changes.iter().all(|it| matches!(it.change, ReplicaMutation::Cells { .. }))
    }
}

impl RowChange {
    /// A change of a row of a siblings table or a merge table, which a replica stamps.
    pub fn versioned(table: Arc<Table>, key: RowKey, write: Write, reads_first: bool) -> Self {
        Self { table, reads_first, change: ReplicaMutation::Versioned { key, write } }
    }

    /// Whether the row is read only to find the base of an UPDATE, which replaces nothing.
    pub fn reads_base(&self) -> bool {
        let ReplicaMutation::Versioned { write, .. } = &self.change else { return false };
        !self.reads_first && write.builds_on_newest()
    }

    /// Cells and tombstones of a last-write-wins table, which replicas merge without a read.
    pub fn cells(table: Arc<Table>, key: impl Into<Bytes>, operand: Bytes) -> Self {
        Self {
            table,
            reads_first: false,
            change: ReplicaMutation::Cells { key: key.into(), operand },
        }
    }
}

/// A read of one page of a table's change stream.
#[derive(Debug, Clone)]
pub struct LogRead {
    /// The table.
    pub table: Arc<Table>,
    /// Its log, which `position` belongs to.
    pub log: LogId,
    /// Only rows with these tokens are events.
    pub tokens: RangeInclusive<Token>,
    /// Where to continue. `None` asks for the current position, without events.
    pub position: Option<ChangePosition>,
    /// The maximum number of events.
    pub limit: usize,
}
