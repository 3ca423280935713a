//! Collects the row changes of one request and groups them by CQL partition.
//!
//! ```text
//! statements -> items -> [read before write, if needed] -> one PartitionWrite per partition
//! ```
//!
//! A range delete in a siblings table must first read the rows in the range. A list edit by index
//! or value must first read the list. [`ChangesOp`] tells its caller which reads to run. The
//! `replaced` module orders the deletes and writes within a batch.
//!
//! Invariant: nothing is written until all reads are complete and all limits are checked. All
//! changes to one partition key in one keyspace are one commit on each replica, in statement order.
//! Outside a batch, the caller may divide a write that is refused for its size, and a large range
//! delete alternates between reading and writing ([`ChangesOp::take_step`]).

mod deferred;
mod grouper;
mod replaced;
mod size;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use repair::cells::Ranges;
use repair::version::Write;
use ring::Token;
use schema::{KeyRange, PartitionPrefix, PartitionWrite, RowChange, RowCopy, RowKey, Table};
use types::Consistency;

pub(super) use self::deferred::DeferredChanges;
use self::grouper::PartitionGrouper;
use self::size::{change_bytes, change_memory};
use super::budget::Budget;
use super::cells::CellWrites;
use super::computed::ComputedColumn;
use super::context::BindContext;
use super::error::{PlanError, Resource};
use super::guard::Warnings;
use super::key::{RowRange, span_bytes};
use super::page::Round;
use super::remove::{RemoveOp, has_data};

/// The estimated memory of a change to one row or range, in addition to its key and values.
const CHANGE_BYTES: usize = 256;

/// A multi-partition batch of more bytes than this triggers a warning.
const BATCH_BYTES_WARN: usize = 5 << 10;

/// An UNLOGGED batch over more CQL partitions than this triggers a warning.
const BATCH_PARTITIONS_WARN: usize = 10;

/// A read that must complete before the changes are known.
#[derive(Debug, Clone)]
pub enum ChangesRead {
    /// One row.
    Row {
        /// The table.
        table: Arc<Table>,
        /// The row's key.
        key: RowKey,
    },
    /// A range of rows.
    Rows {
        /// The table.
        table: Arc<Table>,
        /// The rows to read.
        round: Round,
        /// The write that removes from a row only the earlier writes of the DELETE's client.
        sweep: Option<Box<Write>>,
    },
}

/// Everything that one request writes.
#[derive(Debug, Clone, Default)]
pub struct Changes {
    /// The writes, grouped by CQL partition.
    pub writes: Vec<PartitionWrite>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
    /// Whether the writes must be atomic across partitions, using the batch log.
    pub is_logged: bool,
}

/// A range tombstone in an LWW table.
#[derive(Debug, Clone)]
pub(super) struct RemovedRange {
    /// The clustering part of the keys.
    pub(super) clustering: KeyRange,
    /// Data written at or before this time is deleted.
    pub(super) timestamp: i64,
}

impl RemovedRange {
    fn ranges(&self) -> Ranges {
        let mut ranges = Ranges::default();
        let (start, end) = (self.clustering.start().clone(), self.clustering.end().cloned());
        ranges.cover(start, end, self.timestamp);
        ranges
    }
}

/// A statement's change to one row or range.
#[derive(Debug, Clone)]
enum Item {
    Versioned { table: Arc<Table>, key: RowKey, write: Write, reads_first: bool },
    Cells { table: Arc<Table>, key: RowKey, written: CellWrites, timestamp: i64 },
    Ranges { table: Arc<Table>, partition: PartitionPrefix, removed: RemovedRange },
    Removal { table: Arc<Table>, rows: RemoveOp },
}

/// A state machine that collects the changes of one request and names the reads that they need. It
/// performs no I/O.
#[derive(Debug, Clone)]
pub struct ChangesOp {
    level: Consistency,
    now_us: i64,
    is_batch: bool,
    is_logged: bool,
    /// The size of a batch's keys and values, and its limit.
    bytes: usize,
    bytes_max: usize,
    /// The estimated memory of all changes.
    budget: Budget,
    warnings: Warnings,
    items: Vec<Item>,
    /// The columns whose values a proposer computes, with the index of the item that writes each.
    computed: Vec<(usize, ComputedColumn)>,
    /// The index of the first item that may still need a read.
    at: usize,
}

impl ChangesOp {
    pub(super) fn new(level: Consistency, request: &BindContext<'_>) -> Self {
        Self {
            level,
            now_us: request.now_us,
            is_batch: false,
            is_logged: false,
            bytes: 0,
            bytes_max: usize::MAX,
            budget: Budget::new(Resource::Write, request.limits.statement_bytes_max),
            warnings: Warnings::default(),
            items: Vec::new(),
            computed: Vec::new(),
            at: 0,
        }
    }

    /// Marks the request as a BATCH, which enables the batch size limit and warnings.
    pub(super) fn of_batch(mut self, statements: usize, request: &BindContext<'_>) -> Self {
        self.items.reserve(statements);
        Self { is_batch: true, bytes_max: request.limits.batch_bytes_max, ..self }
    }

    /// Sets whether the batch is LOGGED.
    pub(super) fn logged(self, is_logged: bool) -> Self {
        Self { is_logged, ..self }
    }

    /// The consistency level of all reads and writes.
    pub fn level(&self) -> Consistency {
        self.level
    }

    /// Returns the CQL partitions that the request changes.
    pub(super) fn partitions(&self) -> BTreeSet<PartitionPrefix> {
        let mut partitions = BTreeSet::new();
        for item in &self.items {
            match item {
                Item::Versioned { key, .. } | Item::Cells { key, .. } => {
                    partitions.insert(key.partition());
                }
                Item::Ranges { partition, .. } => {
                    partitions.insert(partition.clone());
                }
                Item::Removal { rows, .. } => {
                    let starts = rows.ranges().iter().map(|it| RowKey::read(it.start().clone()));
                    partitions.extend(starts.flatten().map(|key| key.partition()));
                }
            }
        }
        partitions
    }

    /// Whether the request is a BATCH.
    pub(super) fn is_batch(&self) -> bool {
        self.is_batch
    }

    /// The warnings collected so far.
    pub(super) fn warnings(&mut self) -> &mut Warnings {
        &mut self.warnings
    }

    /// The budget for the memory of all changes.
    pub(super) fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Whether the request changes nothing.
    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Adds a write to a row of a siblings table or a merge table.
    pub(super) fn write(
        &mut self,
        table: &Arc<Table>,
        key: RowKey,
        write: Write,
        reads_first: bool,
    ) -> Result<(), PlanError> {
        self.count(|| key.as_bytes().len() + change_bytes(&write.change))?;
        self.budget.spend(CHANGE_BYTES + key.as_bytes().len() + change_memory(&write.change))?;
        let table = Arc::clone(table);
        self.items.push(Item::Versioned { table, key, write, reads_first });
        Ok(())
    }

    /// Adds cells with one timestamp to a row of an LWW table.
    pub(super) fn cells(
        &mut self,
        table: &Arc<Table>,
        key: RowKey,
        written: CellWrites,
        timestamp: i64,
    ) -> Result<(), PlanError> {
        self.count(|| key.as_bytes().len() + written.row.encode().len())?;
        self.budget.spend(CHANGE_BYTES + key.as_bytes().len() + written.bytes)?;
        self.items.push(Item::Cells { table: Arc::clone(table), key, written, timestamp });
        Ok(())
    }

    /// Adds a range tombstone.
    pub(super) fn ranges(
        &mut self,
        table: &Arc<Table>,
        partition: PartitionPrefix,
        removed: RemovedRange,
    ) -> Result<(), PlanError> {
        self.count(|| partition.as_bytes().len() + removed.ranges().encode().len())?;
        self.budget
            .spend(CHANGE_BYTES + partition.as_bytes().len() + span_bytes(&removed.clustering))?;
        self.items.push(Item::Ranges { table: Arc::clone(table), partition, removed });
        Ok(())
    }

    /// Adds a delete of all rows in these ranges of a siblings table or a merge table.
    pub(super) fn removal(
        &mut self,
        table: &Arc<Table>,
        row_ranges: &[RowRange],
        request: &BindContext<'_>,
    ) -> Result<(), PlanError> {
        // `RemoveOp` holds each range twice.
        let bytes = row_ranges.iter().map(|it| 2 * (CHANGE_BYTES + span_bytes(&it.range())));
        self.budget.spend(bytes.sum())?;
        let rows = RemoveOp::new(row_ranges, request, self.is_batch);
        let rows = rows.of_table(table.conflict, request.origin());
        self.items.push(Item::Removal { table: Arc::clone(table), rows });
        Ok(())
    }

    /// Enforces the batch size limit. It does not apply to a single statement.
    fn count(&mut self, bytes: impl FnOnce() -> usize) -> Result<(), PlanError> {
        if !self.is_batch {
            return Ok(());
        }
        self.bytes = self.bytes.saturating_add(bytes());
        if self.bytes > self.bytes_max {
            return Err(PlanError::BatchTooLarge { bytes: self.bytes, max: self.bytes_max });
        }
        Ok(())
    }

    /// Returns the next read to run, or `None` once all changes are known.
    pub fn next_read(&mut self) -> Option<ChangesRead> {
        while let Some(item) = self.items.get(self.at) {
            match item {
                Item::Cells { table, key, written, .. } if !written.lists.is_empty() => {
                    let (table, key) = (Arc::clone(table), key.clone());
                    return Some(ChangesRead::Row { table, key });
                }
                Item::Removal { table, rows, .. } => {
                    if let Some(round) = rows.next_round() {
                        let (table, sweep) = (Arc::clone(table), rows.sweep().map(Box::new));
                        return Some(ChangesRead::Rows { table, round, sweep });
                    }
                }
                Item::Cells { .. } | Item::Versioned { .. } | Item::Ranges { .. } => {}
            }
            self.at += 1;
        }
        None
    }

    /// Returns the ranges of the next [`ChangesRead::Rows`] reads, up to `count` of them and up to
    /// the first one in another table.
    pub fn unread_ranges(&self, of: &Table, count: usize) -> Vec<KeyRange> {
        let removals = self.items.iter().skip(self.at).filter_map(|item| match item {
            Item::Removal { table, rows } => Some((table.id, rows)),
            _ => None,
        });
        let ranges = removals.take_while(|(id, _)| *id == of.id).flat_map(|(_, it)| it.unread());
        ranges.take(count).cloned().collect()
    }

    /// Accepts the result of a [`ChangesRead::Row`].
    ///
    /// # Errors
    /// Returns [`PlanError::ListIndex`] if a list index is out of bounds.
    pub fn on_row(&mut self, row: &RowCopy) -> Result<(), PlanError> {
        if let (Some(Item::Cells { written, .. }), RowCopy::Cells(row)) =
            (self.items.get_mut(self.at), row)
        {
            let lists = std::mem::take(&mut written.lists);
            lists.write(row, self.now_us, &mut written.row, &self.budget)?;
        }
        self.at += 1;
        Ok(())
    }

    /// Accepts the result of a [`ChangesRead::Rows`], and the key after which the next read
    /// resumes.
    ///
    /// # Errors
    /// Returns [`PlanError::TooManyRows`] if a batch deletes too many rows, in which case nothing
    /// is written. Returns [`PlanError::Damaged`] for a corrupt key.
    pub fn on_rows(
        &mut self,
        rows: Vec<(Bytes, RowCopy)>,
        resume_after: Option<Bytes>,
    ) -> Result<(), PlanError> {
        let siblings = |(key, row): (Bytes, RowCopy)| Some((key, row.into_siblings()?));
        match self.items.get_mut(self.at) {
            Some(Item::Removal { rows: removal, .. }) => {
                let rows: Vec<_> = rows.into_iter().filter_map(siblings).collect();
                // Outside a batch, the size of a step bounds the memory.
                if self.is_batch {
                    let removed = rows.iter().filter(|(_, row)| has_data(row));
                    self.budget.spend(removed.map(|(key, _)| CHANGE_BYTES + key.len()).sum())?;
                }
                removal.on_rows(rows, resume_after)
            }
            _ => Ok(()),
        }
    }

    /// Returns the writes that a large range delete must execute before it reads more rows.
    pub fn take_step(&mut self) -> Option<Vec<PartitionWrite>> {
        let Some(Item::Removal { table, rows }) = self.items.get_mut(self.at) else { return None };
        let mut gathered = PartitionGrouper::default();
        gathered.add_removals(table, rows.take_step()?);
        // The statement is not atomic anyway, and small commits delay other writes less.
        let writes = gathered.finish(self.level, false);
        Some(writes.into_iter().flat_map(PartitionWrite::into_parts).collect())
    }

    /// Returns all changes, grouped by CQL partition. All reads must have completed.
    pub fn finish(mut self) -> Changes {
        let (is_batch, is_logged, bytes) = (self.is_batch, self.is_logged, self.bytes);
        // Fast path: a single-row write needs no grouping.
        if !is_batch
            && self.items.len() == 1
            && let Some(write) = self.items.pop_if(|it| it.is_of_one_row()).map(Item::change)
        {
            let (token, change) = write;
            let write = PartitionWrite::new(token, vec![change], self.level);
            let warnings = self.warnings.into_vec();
            return Changes { writes: vec![write], warnings, is_logged: false };
        }
        let tables = if is_batch { self.tables() } else { Vec::new() };
        if is_batch {
            replaced::settle(&mut self.items);
        }
        let mut gathered = PartitionGrouper::with_capacity(self.items.len());
        let mut warnings = self.warnings.into_vec();
        for item in self.items {
            if let Item::Removal { rows, .. } = &item {
                warnings.extend(rows.warning());
            }
            gathered.add(item);
        }
        let writes = gathered.finish(self.level, is_batch);
        let is_logged = is_logged && writes.len() > 1;
        if is_batch {
            warnings.extend(of_batch(writes.len(), bytes, &tables, is_logged));
        }
        Changes { writes, warnings, is_logged }
    }

    /// The full names of the tables that are written.
    fn tables(&self) -> Vec<String> {
        let mut tables: Vec<&Table> = Vec::new();
        for item in &self.items {
            let (Item::Versioned { table, .. }
            | Item::Cells { table, .. }
            | Item::Ranges { table, .. }
            | Item::Removal { table, .. }) = item;
            if tables.iter().all(|known| known.id != table.id) {
                tables.push(table);
            }
        }
        tables.into_iter().map(Table::full_name).collect()
    }
}

/// Returns the warnings for a batch that is large or spans many partitions.
fn of_batch(partitions: usize, bytes: usize, tables: &[String], is_logged: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    let tables = tables.join(", ");
    if partitions > 1 && bytes > BATCH_BYTES_WARN {
        let over = bytes - BATCH_BYTES_WARN;
        warnings.push(format!(
            "Batch for [{tables}] is of size {bytes}, exceeding specified threshold of \
             {BATCH_BYTES_WARN} by {over}."
        ));
    }
    if partitions > BATCH_PARTITIONS_WARN && !is_logged {
        warnings.push(format!(
            "Unlogged batch covering {partitions} partitions detected against [{tables}]. You \
             should use asynchronous writes for performance."
        ));
    }
    warnings
}

impl Item {
    fn is_of_one_row(&self) -> bool {
        matches!(self, Self::Versioned { .. } | Self::Cells { .. })
    }

    /// Converts a single-row item into its token and row change.
    fn change(self) -> (Token, RowChange) {
        match self {
            Self::Versioned { table, key, write, reads_first } => {
                (key.token(), RowChange::versioned(table, key, write, reads_first))
            }
            Self::Cells { table, key, written, .. } => {
                let (token, operand) = (key.token(), written.row.encode().into());
                (token, RowChange::cells(table, key, operand))
            }
            Self::Ranges { .. } | Self::Removal { .. } => unreachable!("not a single-row item"),
        }
    }
}
