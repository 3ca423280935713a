//! Plans a BATCH: several statements that are executed together.
//!
//! All changes to one CQL partition are one commit on each replica. An UNLOGGED batch is not atomic
//! across partitions. A LOGGED batch is, by means of a batch log on other nodes. A COUNTER batch is
//! an UNLOGGED batch on tables with counters. Among statements with the same timestamp, the later
//! one wins because it has the greater operation id. A batch with conditions is applied entirely or
//! not at all. If it addresses several CQL partitions, it is a transaction.

use std::collections::BTreeMap;

use repair::cells::WriteStamp;
use sql::{BatchKind, BatchStatement};

use super::bind::{BoundValues, Markers};
use super::catalog::PrepareContext;
use super::changes::ChangesOp;
use super::check;
use super::conditional_bind::ConditionalBinder;
use super::context::BindContext;
use super::delete::DeletePlan;
use super::error::{ConditionError, CounterError, PlanError};
use super::functions::Calls;
use super::insert::InsertPlan;
use super::modification::Modification;
use super::plan::{Plan, WritePlan};
use super::update::UpdatePlan;
use super::using::UsingPlan;
use super::write::WriteTarget;

/// The bits of the operation id that hold a statement's position in its batch.
const STATEMENT_BITS: u64 = 0xFFFF;

/// The limit that lets each statement have a distinct operation id.
const STATEMENTS_MAX: usize = 0xFFFF;

/// The statement `BEGIN BATCH … APPLY BATCH`.
#[derive(Debug, Clone)]
pub(super) struct BatchPlan {
    kind: BatchKind,
    using: UsingPlan,
    statements: Vec<Modification>,
    /// Whether the statements are the rows of one INSERT.
    pub(super) is_one_insert: bool,
}

impl BatchPlan {
    pub(super) fn new(
        batch: &sql::Batch,
        session: PrepareContext<'_>,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let using = UsingPlan::of_batch(&batch.using, markers)?;
        let each = batch.statements.iter().map(|statement| {
            Ok(match statement {
                BatchStatement::Insert(insert) => {
                    Modification::Insert(InsertPlan::new(insert, session, markers)?)
                }
                BatchStatement::Update(update) => {
                    Modification::Update(UpdatePlan::new(update, session, markers)?)
                }
                BatchStatement::Delete(delete) => {
                    Modification::Delete(DeletePlan::new(delete, session, markers)?)
                }
                BatchStatement::Check(check) => {
                    Modification::Check(check::target(check, session, markers)?)
                }
            })
        });
        let statements = each.collect::<Result<Vec<_>, PlanError>>()?;
        if using.has_timestamp() && statements.iter().any(|it| it.target().is_conditional()) {
            return Err(ConditionError::BatchTimestamp.into());
        }
        let has_constant = batch.using.timestamp().is_some_and(|term| term.marker().is_none());
        for target in statements.iter().map(Modification::target) {
            if using.has_timestamp() && target.using.has_timestamp() {
                return Err(PlanError::BatchTimestamp);
            }
            if has_constant && !target.is_lww() {
                return Err(PlanError::Timestamp { table: target.table.full_name() });
            }
        }
        Ok(Self { kind: batch.kind, using, statements, is_one_insert: batch.is_one_insert })
    }

    /// The first statement.
    pub(super) fn first(&self) -> Option<&Modification> {
        self.statements.first()
    }

    /// Whether a statement adds to a counter.
    pub(super) fn increments(&self) -> bool {
        self.statements.iter().any(Modification::increments)
    }

    /// The target of each statement.
    pub(super) fn targets(&self) -> impl Iterator<Item = &WriteTarget> {
        self.statements.iter().map(Modification::target)
    }

    pub(super) fn bind(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
    ) -> Result<Plan, PlanError> {
        self.targets().try_for_each(|it| self.using.refuse_timestamp(&it.table, values))?;
        let timestamp = self.using.own_timestamp_us(values)?;
        let request = BindContext {
            consistency: self.using.write_level(request.consistency)?,
            client_timestamp_us: timestamp.or(request.client_timestamp_us),
            ..*request
        };
        let each = self.statements.iter().map(|statement| (statement, values));
        let plan = together(self.kind, each, &request)?;
        if self.is_one_insert {
            self.refuse_repeated_key(values)?;
        }
        Ok(plan)
    }

    /// In a batch, a later row would silently replace an earlier one with the same key.
    fn refuse_repeated_key(&self, values: &BoundValues<'_>) -> Result<(), PlanError> {
        let mut rows = BTreeMap::new();
        for (second, target) in (1..).zip(self.targets()) {
            if let Some(first) = rows.insert(target.key.bind_row(values)?, second) {
                return Err(PlanError::KeyTwice { first, second });
            }
        }
        Ok(())
    }
}

/// Plans a batch from its statements and their bound values.
pub(super) fn together<'a>(
    kind: BatchKind,
    statements: impl ExactSizeIterator<Item = (&'a Modification, &'a BoundValues<'a>)> + Clone,
    request: &BindContext<'_>,
) -> Result<Plan, PlanError> {
    let (count, max) = (statements.len(), request.limits.batch_statements_max);
    if count > (max as usize).min(STATEMENTS_MAX) {
        return Err(PlanError::BatchTooLong { count, max });
    }
    let is_conditional = statements.clone().any(|(it, _)| it.target().is_conditional());
    let may_read = statements.clone().all(|(it, _)| it.may_read(request));
    let request = &if is_conditional { ConditionalBinder::context(request) } else { *request };
    let mut changes = ChangesOp::new(request.consistency, request).of_batch(count, request);
    changes = changes.logged(kind == BatchKind::Logged);
    let mut binder = is_conditional.then(|| ConditionalBinder::new(changes.clone()));
    let mut earlier: Option<&Calls> = None;
    for (number, (statement, values)) in (0..).zip(statements) {
        let target = statement.target();
        if target.returns() {
            return Err(PlanError::InBatch { what: "RETURNING" });
        }
        if target.using.has_level() {
            return Err(PlanError::InBatch { what: "USING CONSISTENCY of a statement" });
        }
        if target.using.has_idempotency_key() {
            return Err(PlanError::InBatch { what: "USING IDEMPOTENCY KEY" });
        }
        match kind {
            BatchKind::Logged if statement.increments() => return Err(CounterError::Logged.into()),
            BatchKind::Counter if !target.table.conflict.has_counters() => {
                return Err(CounterError::OtherTable.into());
            }
            _ => {}
        }
        if let Some((calls, earlier)) = values.calls().zip(earlier) {
            calls.advance_past(earlier);
        }
        let request = statement_of(request, number);
        if let Some(binder) = &mut binder {
            binder.add(statement, values, &request)?;
        } else {
            target.allow_plain_write()?;
            statement.change(values, &request, &mut changes)?;
        }
        earlier = values.calls().or(earlier);
    }
    if let Some(binder) = binder {
        return binder.finish(request);
    }
    if changes.is_empty() {
        return Ok(Plan::Nothing);
    }
    Ok(Plan::Write(Box::new(WritePlan { changes, returning: None, may_read })))
}

/// Returns the bind context for the statement at position `number`. Later statements get greater
/// operation ids.
pub(super) fn statement_of<'a>(request: &BindContext<'a>, number: u64) -> BindContext<'a> {
    let numbered = |operation: u64| (operation & !STATEMENT_BITS) | (number & STATEMENT_BITS);
    let short_stamp = request
        .short_stamp
        .map(|short| WriteStamp { operation: numbered(short.operation), ..short });
    BindContext { operation: numbered(request.operation), short_stamp, ..*request }
}
