//! Collects the conditions of a statement or batch, and checks that it addresses one CQL partition.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schema::{ColumnId, PartitionPrefix, RowKey, Table};

use super::answer::FormatInputs;
use super::bind::BoundValues;
use super::changes::ChangesOp;
use super::condition::ConditionPlan;
use super::conditional::{BindInputs, ConditionalPlan, RowCondition};
use super::context::BindContext;
use super::error::{ConditionError, PlanError};
use super::expiry::expiry_clock_us;
use super::plan::Plan;
use super::using::Verb;
use super::write::WriteTarget;

/// Builds a [`ConditionalPlan`] from the statements of one request.
#[derive(Debug, Default)]
pub(super) struct ConditionalBinder {
    /// The table and the CQL partition of the first statement.
    target: Option<(Arc<Table>, PartitionPrefix)>,
    conditions: BTreeMap<RowKey, RowCondition>,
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

    /// Adds a statement, which need not have a condition.
    pub(super) fn add(
        &mut self,
        target: &WriteTarget,
        (verb, names_static): (Verb, bool),
        values: &BoundValues<'_>,
    ) -> Result<(), PlanError> {
        if target.using.has_timestamp() {
            return Err(ConditionError::BatchTimestamp.into());
        }
        if target.using.has_context() {
            return Err(ConditionError::Context.into());
        }
        target.key.refuse_in(verb)?;
        let partition = target.key.bind_partition(values)?;
        let first = || (Arc::clone(&target.table), partition.clone());
        let (table, first_partition) = self.target.get_or_insert_with(first);
        if table.id != target.table.id {
            return Err(ConditionError::Tables.into());
        }
        if *first_partition != partition {
            return Err(ConditionError::Partitions.into());
        }
        if let Some(condition) = &target.condition {
            self.names_static |= names_static;
            for key in target.key.bind_rows(values, 1)? {
                self.add_condition(condition, &key, values)?;
            }
        }
        self.bound_bytes = self.bound_bytes.max(values.spent());
        Ok(())
    }

    /// Returns the plan that makes `changes` if the conditions hold.
    pub(super) fn finish(self, changes: ChangesOp, request: &BindContext<'_>) -> Plan {
        let shown = self.shown(changes.is_batch());
        let Self { target, conditions, terms, names_static, bound_bytes, .. } = self;
        let Some((table, partition)) = target else { return Plan::Nothing };
        let changes = changes.defer();
        let (mut rows, ranges) = changes.footprint(&partition);
        rows.extend(conditions.keys().cloned());
        let shows_static = names_static || conditions.keys().any(RowKey::is_static);
        rows.extend(shows_static.then(|| partition.static_row()));
        let BindContext { wall_us, write_time_us, operation, .. } = *request;
        Plan::Conditional(Box::new(ConditionalPlan {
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
            bound_bytes,
        }))
    }

    fn add_condition(
        &mut self,
        condition: &ConditionPlan,
        key: &RowKey,
        values: &BoundValues<'_>,
    ) -> Result<(), PlanError> {
        let columns = match condition {
            ConditionPlan::Exists => return self.require(key.clone(), RowCondition::Exists),
            ConditionPlan::NotExists => return self.require(key.clone(), RowCondition::NotExists),
            ConditionPlan::Columns(columns) => columns,
        };
        for column in columns {
            let test = column.bind(values, &mut self.terms)?;
            let key = if column.is_static { key.partition().static_row() } else { key.clone() };
            self.require(key, RowCondition::Columns(vec![test]))?;
            self.tested.push(column.column);
        }
        Ok(())
    }

    /// Adds a condition on a row. All conditions on one row must be of one kind.
    fn require(&mut self, key: RowKey, condition: RowCondition) -> Result<(), PlanError> {
        use RowCondition::{Columns, Exists, NotExists};
        let known = match self.conditions.entry(key) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                place.insert(condition);
                return Ok(());
            }
        };
        let kinds = match (known, condition) {
            (Columns(tests), Columns(more)) => {
                tests.extend(more);
                return Ok(());
            }
            (Exists, Exists) | (NotExists, NotExists) => return Ok(()),
            (Exists, NotExists) | (NotExists, Exists) => "IF EXISTS and IF NOT EXISTS conditions",
            (Columns(_), Exists) | (Exists, Columns(_)) => "IF conditions and IF EXISTS",
            (Columns(_), NotExists) | (NotExists, Columns(_)) => "IF conditions and IF NOT EXISTS",
        };
        Err(ConditionError::Mixed { kinds }.into())
    }

    /// Returns the columns of a result that was not applied: all of them after IF EXISTS or IF NOT
    /// EXISTS, and otherwise the tested ones. A batch shows the primary key first.
    fn shown(&self, is_batch: bool) -> Vec<ColumnId> {
        let columns = self.target.iter().flat_map(|(table, _)| &table.columns);
        if self.conditions.values().any(|it| !matches!(it, RowCondition::Columns(_))) {
            return columns.map(|column| column.id).collect();
        }
        let key = columns.filter(|column| is_batch && column.kind.is_key()).map(|column| column.id);
        let mut seen = BTreeSet::new();
        key.chain(self.tested.iter().copied().filter(|id| seen.insert(id.0))).collect()
    }
}
