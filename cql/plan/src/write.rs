//! The parts that INSERT, UPDATE and DELETE share: target rows, USING attributes, IF and RETURNING.

mod guard;

use std::sync::Arc;

use repair::cells::WriteStamp;
use repair::version::{CausalContext, Change, Guard, Write};
use schema::{Conflict, RowKey, Table};
use smallvec::{SmallVec, smallvec};
use sql::{Name, Selection};

use self::guard::ValueGuard;
use super::answer::ResultFormat;
use super::assign::ColumnEdits;
use super::bind::{BoundValues, Markers};
use super::cells::{CellStamp, CellWrites};
use super::changes::ChangesOp;
use super::condition::ConditionPlan;
use super::context::BindContext;
use super::error::{ConditionError, PlanError};
use super::key::KeyPlan;
use super::plan::{Plan, ReadRowPlan};
use super::project::Projection;
use super::using::{UsingPlan, Verb};

const SPARED_WARNING: &str = "the write does not replace the siblings that its read did not \
    return: to resolve them, read all versions of the row or of its static columns";

/// The parts of a write statement other than its column operations.
#[derive(Debug, Clone)]
pub(super) struct WriteTarget {
    pub(super) verb: Verb,
    pub(super) table: Arc<Table>,
    pub(super) key: KeyPlan,
    pub(super) using: UsingPlan,
    pub(super) condition: Option<ConditionPlan>,
    /// In a merge table, the ids of the dropped columns. Each write removes what is left of them.
    pub(super) dropped: Vec<u32>,
    returning: Option<Arc<Projection>>,
}

impl WriteTarget {
    pub(super) fn new(
        verb: Verb,
        table: Arc<Table>,
        key: KeyPlan,
        using: UsingPlan,
        returning: &[Selection],
        markers: &Markers,
    ) -> Result<Self, PlanError> {
        let returning = if returning.is_empty() {
            None
        } else if table.conflict == Conflict::Lww {
            return Err(PlanError::no_siblings("RETURNING", &table));
        } else {
            Some(Arc::new(Projection::new(&table, returning, markers)?))
        };
        if returning.as_ref().is_some_and(|shown| shown.is_total()) {
            return Err(PlanError::unsupported("an aggregate after RETURNING"));
        }
        // A context belongs to one row, but null is the empty context of every row.
        let has_row_context = using.has_context() && !(using.has_null_context() && key.is_rows());
        let clauses = [("USING CONTEXT", has_row_context), ("RETURNING", returning.is_some())];
        if let Some((clause, _)) = clauses.into_iter().find(|(_, is_there)| *is_there)
            && !key.is_row()
        {
            return Err(PlanError::NeedsRow { clause });
        }
        let dropped = table.conflict.is_merge().then(|| table.dropped().map(|id| id.0).collect());
        let dropped = dropped.unwrap_or_default();
        Ok(Self { verb, table, key, using, condition: None, dropped, returning })
    }

    /// Sets the IF clause.
    pub(super) fn with_condition(
        self,
        condition: Option<ConditionPlan>,
    ) -> Result<Self, PlanError> {
        if condition.is_some() {
            self.key.refuse_in(self.verb)?;
        }
        Ok(Self { condition, ..self })
    }

    /// Whether the statement has an IF clause.
    pub(super) fn is_conditional(&self) -> bool {
        self.condition.is_some()
    }

    /// Fails if the table takes only conditional writes. This is checked when the statement is
    /// bound, because a prepared statement without IF can be a part of a conditional batch.
    pub(super) fn allow_plain_write(&self) -> Result<(), ConditionError> {
        if !self.table.is_conditional_only() {
            return Ok(());
        }
        let table = format!("{}.{}", Name::new(&self.table.keyspace), Name::new(&self.table.name));
        Err(ConditionError::PlainWrite { table })
    }

    /// The result columns. Empty without RETURNING.
    pub(super) fn columns(&self) -> wire::Columns {
        self.returning.as_ref().map(|shown| shown.columns.clone()).unwrap_or_default()
    }

    /// Whether the statement has a RETURNING clause.
    pub(super) fn returns(&self) -> bool {
        self.returning.is_some()
    }

    /// Whether the table is an LWW table.
    pub(super) fn is_lww(&self) -> bool {
        self.table.conflict == Conflict::Lww
    }

    /// Whether the table is a merge table.
    pub(super) fn is_merge(&self) -> bool {
        self.table.conflict.is_merge()
    }

    /// Returns the stamp and expiry of the statement's cells.
    pub(super) fn cell_stamp(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
    ) -> Result<CellStamp, PlanError> {
        let timestamp = self.using.timestamp_us(values, request)?;
        // Only the value of the timestamp counts, not its source. All statements of a batch that
        // tie then have the same kind of id, so the later one wins.
        let short = request.short_stamp.filter(|short| short.timestamp == timestamp);
        let stamp = short.unwrap_or(WriteStamp { timestamp, operation: request.operation });
        let place = WriteStamp { timestamp: request.write_time_us, operation: request.operation };
        Ok(CellStamp { stamp, place, expiry: self.using.expiry(values, request.now_us)? })
    }

    /// Adds `change` for each target row of a siblings table.
    pub(super) fn change(
        &self,
        change: &Change,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        for key in self.rows(values, request, changes)? {
            let context = self.using.causal_context(values, &key, request)?;
            let reads_first = *change == Change::Remove && context.is_none();
            self.change_row((key, change.clone(), context), reads_first, request, changes)?;
        }
        Ok(())
    }

    /// Adds the change of one row of a siblings table, with the client's causal context, if any.
    pub(super) fn change_row(
        &self,
        (key, change, context): (RowKey, Change, Option<CausalContext>),
        reads_first: bool,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        let is_guarded = self.verb != Verb::Insert && change != Change::Remove && context.is_none();
        let is_strict = (is_guarded || reads_first) && change.only_removes();
        let guard = if is_guarded { self.guard(changes)? } else { Guard::Off };
        let CausalContext { vector, spared } = context.unwrap_or_default();
        if !spared.is_empty() {
            changes.budget().spend(size_of_val(spared.as_slice()))?;
            changes.warnings().add(SPARED_WARNING.to_owned());
        }
        let write = Write {
            context: vector,
            spared,
            change,
            now: request.now_us,
            write_time: request.write_time_us,
            limits: request.limits.siblings,
            guard,
            is_strict,
        };
        changes.write(&self.table, key, write, reads_first)
    }

    /// Returns the guard of an UPDATE or a DELETE of columns that has no context.
    fn guard(&self, changes: &ChangesOp) -> Result<Guard, PlanError> {
        let dropped: Vec<u32> = self.table.dropped().map(|id| id.0).collect();
        changes.budget().spend(size_of_val(dropped.as_slice()))?;
        Ok(Guard::Changes { dropped })
    }

    /// Adds the cells for each target row of an LWW table.
    pub(super) fn cells(
        &self,
        written: CellWrites,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        let timestamp = self.using.timestamp_us(values, request)?;
        let mut rows = self.rows(values, request, changes)?;
        let Some(last) = rows.pop() else { return Ok(()) };
        for key in rows {
            changes.cells(&self.table, key, written.clone(), timestamp)?;
        }
        changes.cells(&self.table, last, written, timestamp)
    }

    /// Returns the keys of the target rows, which are static rows if only static columns are
    /// written.
    pub(super) fn rows(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<SmallVec<[RowKey; 1]>, PlanError> {
        let rows = if self.key.is_row() {
            smallvec![self.key.bind_row(values)?]
        } else {
            SmallVec::from_vec(self.key.bind_rows(values, request.limits.in_max)?)
        };
        request.limits.guardrails.check_keys(&rows, &self.table, changes.warnings())?;
        Ok(rows)
    }

    /// Checks a column's edits against the size guardrails.
    pub(super) fn check_edited(
        &self,
        edited: &ColumnEdits<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        let (guardrails, warnings) = (&request.limits.guardrails, changes.warnings());
        ValueGuard { guardrails, table: &self.table, warnings }.check(edited)
    }

    /// Plans a statement that changes nothing. With RETURNING, it reads the row instead.
    pub(super) fn bind_nothing(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
    ) -> Result<Plan, PlanError> {
        let level = self.using.write_level(request.consistency)?;
        let Some(answer) = self.answer(request) else { return Ok(Plan::Nothing) };
        let key = self.key.bind_row(values)?;
        let at_least = self.using.context(values, &key, request)?;
        let table = Arc::clone(&self.table);
        Ok(Plan::ReadRow(Box::new(ReadRowPlan { table, key, level, at_least, answer })))
    }

    /// Returns the result format of RETURNING, if any.
    pub(super) fn answer(&self, request: &BindContext<'_>) -> Option<ResultFormat> {
        Some(ResultFormat::returning(self.returning.as_ref()?, request))
    }
}
