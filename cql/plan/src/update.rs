//! Plans an UPDATE.
//!
//! In a siblings table it writes a new version from the base version and the assigned columns. In
//! other tables it writes the cells of those columns. An unset value leaves its column unchanged.
//! If no change remains, nothing is written.
//!
//! Without a causal context, an UPDATE of a siblings table gets a [`Guard`](repair::version::Guard),
//! so the stamping replica refuses it if it would change a live row.

use std::collections::BTreeMap;

use repair::version::{Change, ColumnChange, RowEdit};
use sql::Update;

use super::assign::{self, ColumnAssignment};
use super::bind::{BoundValues, Markers};
use super::catalog::PrepareContext;
use super::cells::CellWrites;
use super::changes::ChangesOp;
use super::condition::ConditionPlan;
use super::context::BindContext;
use super::error::{CounterError, PlanError};
use super::key::KeyPlan;
use super::static_write::SplitColumns;
use super::using::{UsingPlan, Verb};
use super::write::WriteTarget;

/// An UPDATE.
#[derive(Debug, Clone)]
pub(super) struct UpdatePlan {
    pub(super) target: WriteTarget,
    /// Whether the statement adds to a counter.
    pub(super) increments: bool,
    pub(super) assignments: SplitColumns,
}

impl UpdatePlan {
    pub(super) fn new(
        update: &Update,
        session: PrepareContext<'_>,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let table = session.stored(&update.table)?;
        markers.set_table(&table);
        let clauses = (&update.using, update.returning.as_slice());
        let condition = ConditionPlan::new(update.condition.as_ref(), clauses, &table, markers)?;
        let using = UsingPlan::new(&update.using, &table, Verb::Update, markers)?;
        let assignments = assign::assignments(&table, update, markers)?;
        let increments = assignments.iter().any(ColumnAssignment::increments);
        if increments && update.using.ttl().is_some() {
            return Err(CounterError::Ttl.into());
        }
        if increments && update.using.expiry().is_some() {
            return Err(CounterError::Expiry.into());
        }
        if using.has_idempotency_key() && !increments {
            return Err(CounterError::KeyWithoutIncrement.into());
        }
        let assignments = SplitColumns::new(assignments);
        let key = KeyPlan::of_relations(&table, &update.relations, Verb::Update, markers)?;
        let key = assignments.key(key, condition.as_ref(), Verb::Update)?;
        let target = WriteTarget::new(Verb::Update, table, key, using, &update.returning, markers)?;
        let target = target.with_condition(condition)?;
        Ok(Self { target, increments, assignments })
    }

    pub(super) fn change(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        change_columns(&self.target, &self.assignments.regular, values, request, changes)?;
        self.compute(&self.assignments.regular, values, request, changes)?;
        self.assignments.change_shared(&self.target, values, request, changes)?;
        self.compute(&self.assignments.shared, values, request, changes)
    }

    /// Adds the arithmetic on these columns to the change of their row, which was added last.
    fn compute(
        &self,
        columns: &[ColumnAssignment],
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        for column in columns.iter().filter(|_| self.target.is_conditional()) {
            let value_bytes = request.limits.guardrails.value_bytes;
            if let Some(computed) = column.bind_computed(values, value_bytes)? {
                changes.compute_in_last(computed);
            }
        }
        Ok(())
    }
}

/// Adds a statement's changes to these columns of its rows.
pub(super) fn change_columns(
    target: &WriteTarget,
    columns: &[ColumnAssignment],
    values: &BoundValues<'_>,
    request: &BindContext<'_>,
    changes: &mut ChangesOp,
) -> Result<(), PlanError> {
    let mut edited = Vec::with_capacity(columns.len());
    for column in columns {
        edited.extend(column.bind(values)?);
    }
    if target.is_merge() {
        return target.merge_rows((RowEdit::Update, edited), values, request, changes);
    }
    for edited in &edited {
        target.check_edited(edited, request, changes)?;
    }
    if target.is_lww() {
        let cell_stamp = target.cell_stamp(values, request)?;
        let mut written = CellWrites::default();
        for column in edited {
            written.edit(column, cell_stamp, changes.budget())?;
        }
        if written.is_empty() {
            return Ok(());
        }
        return target.cells(written, values, request, changes);
    }
    let expiry = target.using.expiry(values, request.now_us)?;
    let mut changed = BTreeMap::new();
    for column in edited {
        changed.insert(column.column.id.0, column.change(expiry)?);
    }
    if changed.is_empty() {
        return Ok(());
    }
    // Clear dropped columns, so that their values in the base version are neither kept nor
    // compared.
    for dropped in target.table.dropped() {
        changed.insert(dropped.0, ColumnChange::Clear);
    }
    target.change(&Change::Update(changed), values, request, changes)
}
