//! Collects the conditions and the changes of a statement or batch, by CQL partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schema::access::{Permission, Resource};
use schema::{ColumnId, PartitionPrefix, RowKey, Table};

use super::answer::FormatInputs;
use super::bind::BoundValues;
use super::changes::ChangesOp;
use super::condition::ConditionPlan;
use super::conditional::{BindInputs, ConditionalPlan, RowConditions};
use super::context::BindContext;
use super::error::{ConditionError, PlanError};
use super::expiry::expiry_clock_us;
use super::modification::Modification;
use super::plan::Plan;
use super::transaction::{TRANSACTION_BYTES_MAX, TRANSACTION_PARTITIONS_MAX, TransactionPlan};

/// Builds the plan of a request with conditions from its statements.
#[derive(Debug)]
pub(super) struct ConditionalBinder {
    /// The changes that each partition begins with.
    no_changes: ChangesOp,
    /// In the order of their first statements.
    partitions: Vec<PartitionBinder>,
    /// The position of the next statement.
    position: u16,
}

/// Builds the [`ConditionalPlan`] of one CQL partition.
#[derive(Debug)]
struct PartitionBinder {
    table: Arc<Table>,
    partition: PartitionPrefix,
    changes: ChangesOp,
    conditions: BTreeMap<RowKey, RowConditions>,
    terms: Vec<Option<Vec<u8>>>,
    /// The columns that the conditions name, in order and with repetitions.
    tested: Vec<ColumnId>,
    /// Whether a statement with a condition names a static column to write.
    names_static: bool,
    bound_bytes: usize,
}

impl ConditionalBinder {
    /// Returns the context in which the statements are bound. It ignores the client's timestamp and
    /// the client's time, with which one client could end the lease of another. A TTL starts by the
    /// proposer's clock, by which it also ends. The cells keep the random operation id, because
    /// the proposer may give them another timestamp.
    pub(super) fn context<'a>(request: &BindContext<'a>) -> BindContext<'a> {
        let now_us = expiry_clock_us(request.own_wall_us);
        BindContext { now_us, client_timestamp_us: None, short_stamp: None, ..*request }
    }

    pub(super) fn new(no_changes: ChangesOp) -> Self {
        Self { no_changes, partitions: Vec::with_capacity(1), position: 0 }
    }

    /// Adds a statement, which need not have a condition. `request` is from [`Self::context`].
    pub(super) fn add(
        &mut self,
        statement: &Modification,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
    ) -> Result<(), PlanError> {
        let binder = self.add_conditions(statement, values)?;
        statement.change(values, request, &mut binder.changes)?;
        if self.partitions.len() > 1 {
            let all = self.partitions.iter().map(|binder| &binder.changes);
            ChangesOp::check_together(all, TRANSACTION_BYTES_MAX)?;
        }
        Ok(())
    }

    /// Plans a statement outside a batch. Its changes are bound before its key and its condition.
    /// That order decides the result of each `uuid()`, on which all nodes must agree.
    pub(super) fn bind_alone(
        statement: &Modification,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
    ) -> Result<Plan, PlanError> {
        let level = statement.target().using.write_level(request.consistency)?;
        let mut changes = ChangesOp::new(level, request);
        statement.change(values, &Self::context(request), &mut changes)?;
        let mut binder = Self::new(ChangesOp::new(level, request));
        binder.add_conditions(statement, values)?.changes = changes;
        binder.finish(request)
    }

    /// Adds the conditions of a statement, and returns its partition.
    fn add_conditions(
        &mut self,
        statement: &Modification,
        values: &BoundValues<'_>,
    ) -> Result<&mut PartitionBinder, PlanError> {
        let target = statement.target();
        if target.using.has_timestamp() {
            return Err(ConditionError::BatchTimestamp.into());
        }
        if target.using.has_context() {
            return Err(ConditionError::Context.into());
        }
        if target.table.conflict.has_counters() {
            return Err(ConditionError::Counters.into());
        }
        target.key.refuse_in(statement.verb())?;
        let position = self.position;
        self.position = position.saturating_add(1);
        let binder = self.partition(&target.table, target.key.bind_partition(values)?)?;
        if let Some(condition) = &target.condition {
            binder.names_static |= statement.names_static();
            for key in target.key.bind_rows(values, 1)? {
                binder.add_condition((condition, position), &key, values)?;
            }
        }
        binder.bound_bytes = binder.bound_bytes.max(values.spent());
        Ok(binder)
    }

    /// Returns the plan that makes the changes if the conditions hold.
    pub(super) fn finish(mut self, request: &BindContext<'_>) -> Result<Plan, PlanError> {
        // Each statement computes with the value from before the batch. A transfer from an account
        // to itself would therefore only add the amount.
        for binder in &self.partitions {
            if let Some(column) = binder.changes.column_computed_twice() {
                return Err(ConditionError::ComputedTwice { column: column.name.clone() }.into());
            }
        }
        if self.partitions.len() <= 1 {
            let only = self.partitions.pop().map(|binder| Box::new(binder.finish(request)));
            return Ok(only.map_or(Plan::Nothing, Plan::Conditional));
        }
        // The errors of a write describe the rows that it has found, even if it has no condition.
        for PartitionBinder { table, .. } in &self.partitions {
            let resource = Resource::table(&table.keyspace, &table.name);
            request.rights.require(Permission::Select, &resource)?;
        }
        let partitions = self.partitions.into_iter().map(|binder| binder.finish(request));
        Ok(Plan::Transaction(Box::new(TransactionPlan::new(partitions.collect()))))
    }

    fn partition(
        &mut self,
        table: &Arc<Table>,
        partition: PartitionPrefix,
    ) -> Result<&mut PartitionBinder, PlanError> {
        if let Some(at) = self.partitions.iter().position(|known| known.partition == partition) {
            return Ok(&mut self.partitions[at]);
        }
        if self.partitions.first().is_some_and(|first| first.table.keyspace != table.keyspace) {
            return Err(ConditionError::Keyspaces.into());
        }
        if self.partitions.len() == TRANSACTION_PARTITIONS_MAX {
            return Err(ConditionError::Partitions { max: TRANSACTION_PARTITIONS_MAX }.into());
        }
        Ok(self.partitions.push_mut(PartitionBinder {
            table: Arc::clone(table),
            partition,
            changes: self.no_changes.clone(),
            conditions: BTreeMap::new(),
            terms: Vec::new(),
            tested: Vec::new(),
            names_static: false,
            bound_bytes: 0,
        }))
    }
}

impl PartitionBinder {
    fn finish(self, request: &BindContext<'_>) -> ConditionalPlan {
        let shown = self.shown();
        let Self { table, partition, changes, conditions, terms, names_static, .. } = self;
        let changes = changes.defer();
        let (mut rows, ranges) = changes.footprint(&partition);
        rows.extend(conditions.keys().cloned());
        let shows_static = names_static || conditions.keys().any(RowKey::is_static);
        rows.extend(shows_static.then(|| partition.static_row()));
        let BindContext { wall_us, write_time_us, operation, .. } = *request;
        ConditionalPlan {
            table,
            partition,
            inputs: BindInputs { wall_us, write_time_us, operation },
            conditions,
            terms,
            shown,
            shows_static,
            format: FormatInputs::of(request),
            changes,
            rows: rows.into_iter().collect(),
            ranges,
            bound_bytes: self.bound_bytes,
        }
    }

    fn add_condition(
        &mut self,
        (condition, position): (&ConditionPlan, u16),
        key: &RowKey,
        values: &BoundValues<'_>,
    ) -> Result<(), PlanError> {
        let ConditionPlan::Columns(columns) = condition else {
            let row = self.conditions.entry(key.clone()).or_default();
            let is_required = matches!(condition, ConditionPlan::Exists);
            if is_required { &mut row.exists } else { &mut row.not_exists }.push(position);
            return refuse_mixed(row);
        };
        for column in columns {
            let test = column.bind(values, &mut self.terms)?;
            let key = if column.is_static { key.partition().static_row() } else { key.clone() };
            let row = self.conditions.entry(key).or_default();
            row.tests.push(test);
            row.tested_by.push(position);
            refuse_mixed(row)?;
            self.tested.push(column.column);
        }
        Ok(())
    }

    /// Returns the columns of a result that was not applied: all of them after IF EXISTS or IF NOT
    /// EXISTS, and otherwise the tested ones. A batch shows the primary key first.
    fn shown(&self) -> Vec<ColumnId> {
        let is_batch = self.changes.is_batch();
        let columns = self.table.columns.iter();
        if self.conditions.values().any(RowConditions::tests_existence) {
            return columns.map(|column| column.id).collect();
        }
        let key = columns.filter(|column| is_batch && column.kind.is_key()).map(|column| column.id);
        let mut seen = BTreeSet::new();
        key.chain(self.tested.iter().copied().filter(|id| seen.insert(id.0))).collect()
    }
}

/// Refuses IF NOT EXISTS beside another kind of condition on the same row.
fn refuse_mixed(row: &RowConditions) -> Result<(), PlanError> {
    let kinds = match (row.not_exists.is_empty(), row.exists.is_empty(), row.tests.is_empty()) {
        (false, false, _) => "IF EXISTS and IF NOT EXISTS conditions",
        (false, _, false) => "IF conditions and IF NOT EXISTS",
        _ => return Ok(()),
    };
    Err(ConditionError::Mixed { kinds }.into())
}
