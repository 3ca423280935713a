//! Plans a DELETE of columns, rows or row ranges.
//!
//! `DELETE c FROM t` is equivalent to an UPDATE to null. In a siblings table, a row delete without
//! a causal context removes the versions that a read at the same consistency level finds. A range
//! delete removes each row with that row's own context, so it accepts no context from the client.
//! A merge table behaves alike. In an LWW table, both write tombstones without reading.
//!
//! Stand-ins lack the rows that these reads must find, so they do not count for a DELETE without a
//! context.

use repair::version::{Change, RowEdit};
use sql::Delete;

use super::assign;
use super::bind::{BoundValues, Markers};
use super::catalog::PrepareContext;
use super::cells::CellWrites;
use super::changes::{ChangesOp, RemovedRange};
use super::condition::ConditionPlan;
use super::context::BindContext;
use super::error::{ConditionError, PlanError};
use super::key::{KeyPlan, RowRange};
use super::static_write::SplitColumns;
use super::update::change_columns;
use super::using::{UsingPlan, Verb};
use super::write::WriteTarget;

/// A DELETE.
#[derive(Debug, Clone)]
pub(super) struct DeletePlan {
    pub(super) target: WriteTarget,
    /// The columns, elements or fields to clear, or `None` to delete whole rows.
    pub(super) columns: Option<SplitColumns>,
}

impl DeletePlan {
    pub(super) fn new(
        delete: &Delete,
        session: PrepareContext<'_>,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let table = session.stored(&delete.table)?;
        markers.set_table(&table);
        let clauses = (&delete.using, delete.returning.as_slice());
        let condition = ConditionPlan::new(delete.condition.as_ref(), clauses, &table, markers)?;
        let columns = assign::removals(&table, &delete.targets, markers)?;
        let using = UsingPlan::new(&delete.using, &table, Verb::Delete, markers)?;
        let columns = (!columns.is_empty()).then(|| SplitColumns::new(columns));
        let mut key = KeyPlan::of_relations(&table, &delete.relations, Verb::Delete, markers)?;
        if let Some(condition) = condition.as_ref().filter(|_| !key.is_rows()) {
            if !columns.as_ref().is_some_and(SplitColumns::is_static) {
                return Err(ConditionError::DeleteRange { purpose: "delete" }.into());
            }
            if condition.tests_regular() {
                return Err(ConditionError::DeleteRange { purpose: "use IF condition on" }.into());
            }
        }
        if let Some(columns) = &columns {
            key = columns.key(key, condition.as_ref(), Verb::Delete)?;
        }
        let target = WriteTarget::new(Verb::Delete, table, key, using, &delete.returning, markers)?;
        Ok(Self { target: target.with_condition(condition)?, columns })
    }

    pub(super) fn change(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        let Self { target, columns } = self;
        if let Some(columns) = columns {
            change_columns(target, &columns.regular, values, request, changes)?;
            return columns.change_shared(target, values, request, changes);
        }
        match (target.is_lww(), target.key.is_rows()) {
            (false, true) if target.is_merge() => {
                target.merge_rows((RowEdit::Delete, Vec::new()), values, request, changes)
            }
            (false, true) => target.change(&Change::Remove, values, request, changes),
            (false, false) => {
                let row_ranges = target.key.bind_ranges(values, request.limits.in_max)?;
                changes.removal(&target.table, &row_ranges, request)
            }
            (true, true) => {
                let mut written = CellWrites::default();
                written.row.delete(target.using.timestamp_us(values, request)?);
                target.cells(written, values, request, changes)
            }
            (true, false) => {
                let timestamp = target.using.timestamp_us(values, request)?;
                for row_range in target.key.bind_ranges(values, request.limits.in_max)? {
                    if let RowRange::Partition { partition, clustering, has_static, .. } = row_range
                    {
                        if has_static {
                            let mut written = CellWrites::default();
                            written.row.delete(timestamp);
                            let key = partition.static_row();
                            changes.cells(&target.table, key, written, timestamp)?;
                        }
                        let removed = RemovedRange { clustering, timestamp };
                        changes.ranges(&target.table, partition, removed)?;
                    }
                }
                Ok(())
            }
        }
    }
}
