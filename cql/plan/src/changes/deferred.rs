//! The changes of a conditional statement, which are stamped only after its rows have been read.
//!
//! They pass through [`ChangesOp`] like those of a plain write. The rows that the proposer has
//! found serve its reads, and the proposer takes the place of the stamping replica.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use repair::version::{
    Actor, CellEdit, Change, ColumnChange, RewrittenBytes, Siblings, stamp_serial,
};
use schema::{Column, KeyRange, PartitionPrefix, ReplicaMutation, RowCopy, RowKey};
use types::Consistency;

use super::{ChangesOp, ChangesRead, Item};
use crate::budget::Budget;
use crate::column::is_list;
use crate::computed::ComputedColumn;
use crate::decision::{DecideError, Decision};
use crate::error::{ConditionError, PlanError, Resource};
use crate::found::FoundRows;
use crate::functions::Calls;
use crate::guard::Warnings;
use crate::key::RowRange;

/// The bound changes of a [`ChangesOp`], in a form that threads can share.
#[derive(Debug, Clone)]
pub(crate) struct DeferredChanges {
    level: Consistency,
    is_batch: bool,
    /// The estimated memory of the changes, and its limit.
    bytes: usize,
    bytes_max: usize,
    warnings: Warnings,
    items: Vec<Item>,
    computed: Vec<(usize, ComputedColumn)>,
}

/// Returns the value of a column of a row before the statement or batch, or `None` for null.
type CurrentValue<'a> = &'a dyn Fn(&RowKey, &Column) -> Result<Option<Vec<u8>>, PlanError>;

impl ChangesOp {
    /// Makes the proposer compute the value that the last change assigns to a column.
    pub(crate) fn compute_in_last(&mut self, column: ComputedColumn) {
        self.computed.extend(self.items.len().checked_sub(1).map(|last| (last, column)));
    }

    /// Returns a column whose value two statements compute in the same row, if there is one.
    pub(crate) fn column_computed_twice(&self) -> Option<&Column> {
        let mut seen = BTreeSet::new();
        let repeated = self.computed.iter().find(|(at, computed)| match &self.items[*at] {
            Item::Versioned { key, .. } | Item::Cells { key, .. } => {
                !seen.insert((key, computed.column.id))
            }
            Item::Ranges { .. } | Item::Removal { .. } => false,
        });
        repeated.map(|(_, computed)| &computed.column)
    }

    /// Checks the partitions of a transaction together against `bytes_max`, and against the limits
    /// that each has alone.
    pub(crate) fn check_together<'a>(
        all: impl Iterator<Item = &'a Self>,
        bytes_max: usize,
    ) -> Result<(), PlanError> {
        let mut bytes = 0;
        let mut memory = None;
        for changes in all {
            bytes += changes.bytes;
            if bytes > changes.bytes_max {
                return Err(PlanError::BatchTooLarge { bytes, max: changes.bytes_max });
            }
            let unspent = || Budget::new(Resource::Write, changes.budget.max());
            memory.get_or_insert_with(unspent).spend(changes.budget.spent())?;
        }
        if bytes > bytes_max {
            return Err(ConditionError::TooLarge { bytes, max: bytes_max }.into());
        }
        Ok(())
    }

    /// Keeps the changes until the conditions have been evaluated.
    pub(crate) fn defer(self) -> DeferredChanges {
        let Self { level, is_batch, budget, warnings, items, computed, .. } = self;
        let (bytes, bytes_max) = (budget.spent(), budget.max());
        DeferredChanges { level, is_batch, bytes, bytes_max, warnings, items, computed }
    }
}

impl DeferredChanges {
    pub(crate) fn level(&self) -> Consistency {
        self.level
    }

    /// The estimated memory of the changes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the rows that are written, and the ranges of regular rows that are deleted.
    pub(crate) fn footprint(
        &self,
        partition: &PartitionPrefix,
    ) -> (BTreeSet<RowKey>, Vec<KeyRange>) {
        let (mut rows, mut ranges) = (BTreeSet::new(), Vec::new());
        for item in &self.items {
            match item {
                Item::Versioned { key, .. } | Item::Cells { key, .. } => {
                    rows.insert(key.clone());
                }
                Item::Ranges { removed, .. } => {
                    ranges.push(RowRange::keys_of(partition, &removed.clustering));
                }
                Item::Removal { rows, .. } => ranges.extend_from_slice(rows.ranges()),
            }
        }
        for range in &mut ranges {
            let static_row = partition.static_row();
            rows.extend(range.contains(static_row.as_bytes()).then_some(static_row));
            *range = range.within(&partition.range());
        }
        (rows, disjoint(ranges))
    }

    /// Executes the changes on `found`, with the write time `stamp_us` and the dots of `actor`.
    pub(crate) fn resolve(
        &self,
        (found, current): (&FoundRows, CurrentValue<'_>),
        now_us: i64,
        stamp_us: i64,
        actor: Actor,
    ) -> Result<Decision, DecideError> {
        let mut changes = self.restamped(now_us, stamp_us)?;
        self.compute(&mut changes, current)?;
        while let Some(read) = changes.next_read() {
            match read {
                ChangesRead::Row { table, key } => {
                    changes.on_row(&found.shown(&key, table.conflict))?;
                }
                ChangesRead::Rows { round, .. } => {
                    let rows = found.within(&round.range);
                    let rows = rows.map(|(key, row)| (key.clone(), row.clone())).collect();
                    changes.on_rows(rows, None)?;
                }
            }
        }
        let changes = changes.finish();
        let (mut rows, mut stamped) = (Vec::new(), BTreeMap::<Bytes, Siblings>::new());
        let (unwritten, rewritten) = (Siblings::default(), RewrittenBytes::default());
        for change in changes.writes.into_iter().flat_map(|write| write.changes) {
            let (key, mut write) = match change.change {
                ReplicaMutation::Versioned { key, write } => (Bytes::from(key), write),
                ReplicaMutation::Cells { key, operand } => {
                    rows.push((key, operand));
                    continue;
                }
            };
            (write.now, write.write_time) = (now_us, stamp_us);
            let read = || found.get(&key).and_then(RowCopy::as_siblings);
            let before = stamped.get(&key).or_else(read).unwrap_or(&unwritten);
            let after = stamp_serial(before, &mut write, actor)?;
            rewritten.count(&write, &after)?;
            if after.changed {
                stamped.insert(key, after.row);
            }
        }
        rows.extend(stamped.into_iter().map(|(key, row)| (key, row.encode().into())));
        Ok(Decision::Applied { rows, stamp_us, warnings: changes.warnings })
    }

    /// Puts the result of each arithmetic assignment in the place of its operand.
    fn compute(&self, changes: &mut ChangesOp, current: CurrentValue<'_>) -> Result<(), PlanError> {
        // Operators use neither the time nor the operation id.
        let calls = Calls::new(0, 0, self.bytes_max);
        for (at, computed) in &self.computed {
            let item = &mut changes.items[*at];
            let (Item::Versioned { table, key, .. } | Item::Cells { table, key, .. }) = &*item
            else {
                unreachable!("an UPDATE writes single rows");
            };
            let current = current(key, &computed.column)?;
            let value = computed.result((table, current), &calls, &mut changes.warnings)?;
            changes.budget.spend(value.as_ref().map_or(0, Bytes::len))?;
            replace_value(item, computed.column.id.0, value);
        }
        Ok(())
    }

    /// Returns the changes with all cells and tombstones of an LWW table moved to `stamp_us`.
    fn restamped(&self, now_us: i64, stamp_us: i64) -> Result<ChangesOp, PlanError> {
        let mut items = self.items.clone();
        for item in &mut items {
            match item {
                Item::Cells { table, written, timestamp, .. } => {
                    written.restamp(stamp_us, |id| is_list(table, id));
                    *timestamp = stamp_us;
                }
                Item::Ranges { removed, .. } => removed.timestamp = stamp_us,
                Item::Versioned { .. } | Item::Removal { .. } => {}
            }
        }
        let budget = Budget::new(Resource::Write, self.bytes_max);
        budget.spend(self.bytes)?;
        Ok(ChangesOp {
            level: self.level,
            now_us,
            is_batch: self.is_batch,
            is_logged: false,
            // The size of a batch was checked when it was bound.
            bytes: 0,
            bytes_max: usize::MAX,
            budget,
            warnings: self.warnings.clone(),
            items,
            computed: Vec::new(),
            at: 0,
        })
    }
}

/// Replaces the value that the change of an UPDATE assigns to a column.
fn replace_value(item: &mut Item, column: u32, value: Option<Bytes>) {
    let change = match item {
        Item::Cells { written, .. } => return written.row.replace_value(column, value),
        Item::Versioned { write, .. } => &mut write.change,
        Item::Ranges { .. } | Item::Removal { .. } => return,
    };
    if let Some(cells) = change.as_cells_mut()
        && let Some((_, edit)) = cells.edits.iter_mut().find(|(id, _)| *id == column)
    {
        *edit = CellEdit::Value(value);
    } else if let Change::Update(columns) = change
        && let Some(&ColumnChange::Set { expiry, .. }) = columns.get(&column)
    {
        let set = value.map(|value| ColumnChange::Set { value, expiry });
        columns.insert(column, set.unwrap_or(ColumnChange::Clear));
    }
}

/// Joins overlapping ranges that all have an end, so that no row is read twice.
fn disjoint(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.retain(|range| !range.is_empty());
    ranges.sort_by(|one, other| one.start().cmp(other.start()));
    ranges.dedup_by(|next, kept| {
        let overlaps = kept.contains(next.start());
        if let Some(end) = next.end().filter(|end| overlaps && !kept.contains(end)) {
            *kept = KeyRange::between(kept.start().clone(), end.clone());
        }
        overlaps
    });
    ranges
}
