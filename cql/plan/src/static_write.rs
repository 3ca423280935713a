//! Plans the writes of INSERT, UPDATE and DELETE to static columns.
//!
//! The static columns of a CQL partition are stored in a separate row. A statement that writes both
//! static and regular columns writes two rows of one partition, atomically on each replica. A
//! statement that writes only static columns addresses only the static row.
//!
//! In a siblings table, the static row is always written as an update, even by INSERT: the omitted
//! columns are shared by all rows and must be preserved. Without a causal context for the static
//! row, an UPDATE or a DELETE is refused if it would change that row, and an INSERT adds a sibling.
//! An INSERT that only clears static values reads first, like a row DELETE. See
//! [`ResultFormat`](crate::ResultFormat) for when a row's context covers the static columns.

use std::collections::BTreeMap;

use repair::version::{CausalContext, CellEdit, Change, ColumnChange, RowEdit};
use schema::RowKey;

use super::assign::{ColumnAssignment, ColumnEdits};
use super::bind::BoundValues;
use super::cells::CellWrites;
use super::changes::ChangesOp;
use super::condition::ConditionPlan;
use super::context::BindContext;
use super::error::PlanError;
use super::key::KeyPlan;
use super::using::Verb;
use super::write::WriteTarget;

/// The columns that a statement writes, split into regular and static.
#[derive(Debug, Clone)]
pub(super) struct SplitColumns {
    /// The regular columns.
    pub(super) regular: Vec<ColumnAssignment>,
    /// The static columns.
    pub(super) shared: Vec<ColumnAssignment>,
}

impl SplitColumns {
    pub(super) fn new(columns: Vec<ColumnAssignment>) -> Self {
        let (shared, regular) = columns.into_iter().partition(ColumnAssignment::is_static);
        Self { regular, shared }
    }

    /// Whether only the static row is written.
    pub(super) fn is_static(&self) -> bool {
        self.regular.is_empty() && !self.shared.is_empty()
    }

    /// Validates the key of an UPDATE or column DELETE. A condition on a regular column needs the
    /// key of a regular row, even if only static columns are written.
    pub(super) fn key(
        &self,
        key: KeyPlan,
        condition: Option<&ConditionPlan>,
        verb: Verb,
    ) -> Result<KeyPlan, PlanError> {
        let is_static = self.is_static() && !condition.is_some_and(ConditionPlan::tests_regular);
        let key = if is_static { key.into_static(verb.name())? } else { key };
        key.require_rows_for(verb)?;
        Ok(key)
    }

    /// Adds the statement's changes to the static rows of its partitions.
    pub(super) fn change_shared(
        &self,
        target: &WriteTarget,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        let mut edited = Vec::with_capacity(self.shared.len());
        for column in &self.shared {
            edited.extend(column.bind(values)?);
        }
        match (edited.is_empty(), target.is_lww()) {
            (true, _) => Ok(()),
            (false, true) => write_cells(target, edited, values, request, changes),
            (false, false) if target.is_merge() => merge(target, edited, values, request, changes),
            (false, false) => write_versions(target, edited, values, request, changes),
        }
    }
}

fn write_cells(
    target: &WriteTarget,
    edited: Vec<ColumnEdits<'_>>,
    values: &BoundValues<'_>,
    request: &BindContext<'_>,
    changes: &mut ChangesOp,
) -> Result<(), PlanError> {
    let cell_stamp = target.cell_stamp(values, request)?;
    let mut written = CellWrites::default();
    for column in edited {
        target.check_edited(&column, request, changes)?;
        written.edit(column, cell_stamp, changes.budget())?;
    }
    if written.is_empty() {
        return Ok(());
    }
    for key in static_rows(target, values, request, changes)?.into_keys() {
        changes.cells(&target.table, key, written.clone(), cell_stamp.stamp.timestamp)?;
    }
    Ok(())
}

fn write_versions(
    target: &WriteTarget,
    edited: Vec<ColumnEdits<'_>>,
    values: &BoundValues<'_>,
    request: &BindContext<'_>,
    changes: &mut ChangesOp,
) -> Result<(), PlanError> {
    let expiry = target.using.expiry(values, request.now_us)?;
    let mut changed = BTreeMap::new();
    for column in edited {
        target.check_edited(&column, request, changes)?;
        changed.insert(column.column.id.0, column.change(expiry)?);
    }
    let takes_away = changed.values().all(|change| *change == ColumnChange::Clear);
    for dropped in target.table.dropped() {
        changed.insert(dropped.0, ColumnChange::Clear);
    }
    for key in static_rows(target, values, request, changes)?.into_keys() {
        let context = context_of(target, &key, values, request)?;
        let reads_first = takes_away && context.is_none() && target.verb == Verb::Insert;
        let change = Change::Update(changed.clone());
        target.change_row((key, change, context), reads_first, request, changes)?;
    }
    Ok(())
}

fn merge(
    target: &WriteTarget,
    edited: Vec<ColumnEdits<'_>>,
    values: &BoundValues<'_>,
    request: &BindContext<'_>,
    changes: &mut ChangesOp,
) -> Result<(), PlanError> {
    let Some(cells) = target.cell_write((RowEdit::Update, edited), values, request, changes)?
    else {
        return Ok(());
    };
    for (key, rows) in static_rows(target, values, request, changes)? {
        let context = context_of(target, &key, values, request)?.map(|context| context.vector);
        let mut cells = cells.clone();
        // As in Cassandra, each row that IN names increments a static counter.
        for (_, edit) in &mut cells.edits {
            if let CellEdit::Add(delta) = edit {
                *delta *= i128::from(rows);
            }
        }
        target.merge_row((key, cells, context), values, request, changes)?;
    }
    Ok(())
}

/// Returns the client's causal context for a static row, if any.
fn context_of(
    target: &WriteTarget,
    static_row: &RowKey,
    values: &BoundValues<'_>,
    request: &BindContext<'_>,
) -> Result<Option<CausalContext>, PlanError> {
    if target.key.is_static() {
        target.using.causal_context(values, static_row, request)
    } else {
        target.using.context_beside(values, static_row, request)
    }
}

/// Returns the static row of each partition that the statement writes to, with the number of rows
/// that it names there.
fn static_rows(
    target: &WriteTarget,
    values: &BoundValues<'_>,
    request: &BindContext<'_>,
    changes: &mut ChangesOp,
) -> Result<BTreeMap<RowKey, u64>, PlanError> {
    let mut counts = BTreeMap::new();
    for row in target.rows(values, request, changes)? {
        *counts.entry(row.partition().static_row()).or_default() += 1;
    }
    Ok(counts)
}
