//! The common interface of INSERT, UPDATE, DELETE and CHECK.

use schema::access::Permission;
use types::Consistency;

use super::bind::BoundValues;
use super::changes::ChangesOp;
use super::context::BindContext;
use super::delete::DeletePlan;
use super::error::{CounterError, PlanError};
use super::insert::InsertPlan;
use super::plan::{Plan, WritePlan};
use super::update::UpdatePlan;
use super::using::Verb;
use super::write::WriteTarget;

/// A statement that can be a part of a batch. All but CHECK change rows.
#[derive(Debug, Clone)]
pub(super) enum Modification {
    Insert(InsertPlan),
    Update(UpdatePlan),
    Delete(DeletePlan),
    Check(WriteTarget),
}

impl Modification {
    /// Returns the statement's table, key, USING attributes and RETURNING clause.
    pub(super) fn target(&self) -> &WriteTarget {
        match self {
            Self::Insert(insert) => &insert.target,
            Self::Update(update) => &update.target,
            Self::Delete(delete) => &delete.target,
            Self::Check(target) => target,
        }
    }

    /// The kind of statement.
    pub(super) fn verb(&self) -> Verb {
        self.target().verb
    }

    /// Whether the statement names a static column to write, even if its value is left unset.
    pub(super) fn names_static(&self) -> bool {
        let columns = match self {
            Self::Insert(insert) => Some(&insert.columns),
            Self::Update(update) => Some(&update.assignments),
            Self::Delete(delete) => delete.columns.as_ref(),
            Self::Check(_) => None,
        };
        columns.is_some_and(|columns| !columns.shared.is_empty())
    }

    /// Whether the statement adds to a counter.
    pub(super) fn increments(&self) -> bool {
        matches!(self, Self::Update(update) if update.increments)
    }

    /// Adds the statement's changes to `changes`.
    pub(super) fn change(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        if self.increments() && changes.level() == Consistency::Any {
            return Err(CounterError::LevelAny.into());
        }
        let target = self.target();
        target.using.refuse_timestamp(&target.table, values)?;
        match self {
            Self::Insert(insert) => insert.change(values, request, changes),
            Self::Update(update) => update.change(values, request, changes),
            Self::Delete(delete) => delete.change(values, request, changes),
            Self::Check(_) => Ok(()),
        }
    }

    /// Plans a statement without a condition for execution outside a batch.
    pub(super) fn bind(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
    ) -> Result<Plan, PlanError> {
        let target = self.target();
        let level = target.using.write_level(request.consistency)?;
        let mut changes = ChangesOp::new(level, request);
        target.allow_plain_write()?;
        self.change(values, request, &mut changes)?;
        if changes.is_empty() {
            return target.bind_nothing(values, request);
        }
        let returning = match target.answer(request) {
            Some(answer) => Some((target.key.bind_row(values)?, answer)),
            None => None,
        };
        Ok(Plan::Write(Box::new(WritePlan {
            changes,
            returning,
            may_read: self.may_read(request),
        })))
    }

    /// Whether the client has SELECT on the table.
    pub(super) fn may_read(&self, request: &BindContext<'_>) -> bool {
        let table = &self.target().table;
        request.rights.has_on_table(Permission::Select, &table.keyspace, &table.name)
    }
}
