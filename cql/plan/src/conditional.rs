//! The plan of a conditional statement or batch, which a Paxos proposer executes.
//!
//! ```text
//! rows(), ranges() --read from a quorum--> FoundRows --decide--> rows to propose
//!                                                    --answer--> [applied], and the rows shown
//! ```
//!
//! All conditions see the rows as they were before the batch. In a siblings table, a condition on
//! columns must hold for every live version, or two opposite conditions could both be true.
//!
//! Invariant: an applied write is stamped above everything in the rows that it tests or writes, so
//! it wins whatever the proposer's clock shows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use repair::version::Actor;
use schema::{Column, ColumnId, KeyRange, PartitionPrefix, RowKey, Table};
use types::{Consistency, CqlType};

use super::answer::{FormatInputs, ResultFormat};
use super::changes::DeferredChanges;
use super::condition::ColumnTest;
use super::decision::{DecideError, Decision};
use super::error::PlanError;
use super::found::FoundRows;
use super::rows::LocalRows;

/// A statement with IF, or what a batch with at least one does in one CQL partition of one table.
#[derive(Debug, Clone)]
pub struct ConditionalPlan {
    pub(super) table: Arc<Table>,
    pub(super) partition: PartitionPrefix,
    pub(super) inputs: BindInputs,
    pub(super) conditions: BTreeMap<RowKey, RowConditions>,
    /// The keys of the elements that the conditions test.
    pub(super) terms: Vec<Option<Vec<u8>>>,
    /// The columns that are shown if the statement is not applied.
    pub(super) shown: Vec<ColumnId>,
    /// Whether the static row is shown too. It is then the first of `rows`.
    pub(super) shows_static: bool,
    pub(super) format: FormatInputs,
    pub(super) changes: DeferredChanges,
    /// Ascending.
    pub(super) rows: Vec<RowKey>,
    pub(super) ranges: Vec<KeyRange>,
    /// The size of the values and keys that were bound.
    pub(super) bound_bytes: usize,
}

/// The inputs that make a statement bind to the same keys and values on another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BindInputs {
    /// See [`BindContext::wall_us`](crate::BindContext::wall_us).
    pub wall_us: i64,
    /// See [`BindContext::write_time_us`](crate::BindContext::write_time_us).
    pub write_time_us: i64,
    /// See [`BindContext::operation`](crate::BindContext::operation).
    pub operation: u64,
}

/// All conditions on one row, with the positions of their statements in the batch.
#[derive(Debug, Clone, Default)]
pub(super) struct RowConditions {
    pub(super) exists: Vec<u16>,
    pub(super) not_exists: Vec<u16>,
    pub(super) tests: Vec<ColumnTest>,
    /// One for each of `tests`.
    pub(super) tested_by: Vec<u16>,
}

impl RowConditions {
    /// Whether a condition is IF EXISTS or IF NOT EXISTS.
    pub(super) fn tests_existence(&self) -> bool {
        !self.exists.is_empty() || !self.not_exists.is_empty()
    }
}

impl ConditionalPlan {
    /// The table.
    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// The CQL partition.
    pub fn partition(&self) -> &PartitionPrefix {
        &self.partition
    }

    /// The consistency level of the commit. It is never SERIAL.
    pub fn level(&self) -> Consistency {
        self.changes.level()
    }

    /// The distinct rows that the proposer must read: those that are tested, written or shown.
    pub fn rows(&self) -> &[RowKey] {
        &self.rows
    }

    /// The ranges of storage keys that a batch deletes, which the proposer must read too. They are
    /// disjoint and ascending, and never contain the static row.
    pub fn ranges(&self) -> &[KeyRange] {
        &self.ranges
    }

    /// Whether there are conditions. A partition of a transaction may have none.
    pub fn has_conditions(&self) -> bool {
        !self.conditions.is_empty()
    }

    /// The inputs that the statement was bound with.
    pub fn inputs(&self) -> BindInputs {
        self.inputs
    }

    /// Evaluates the conditions against `found` at the wall time `now_us`. If they hold, produces
    /// the rows, with a write time of at least `clock_us`. `actor` is the table's
    /// [`Actor::serial`].
    ///
    /// # Errors
    /// Returns [`DecideError`] if the write is invalid for the rows found.
    pub fn decide(
        &self,
        found: &FoundRows,
        now_us: i64,
        clock_us: i64,
        actor: Actor,
    ) -> Result<Decision, DecideError> {
        let format = self.format.of_columns(&self.table, &[], self.terms.clone(), now_us)?;
        if !self.failed(found, &format)?.is_empty() {
            return Ok(Decision::NotApplied);
        }
        let latest = found.latest_time(&self.table, &self.rows, &self.ranges);
        let stamp_us = latest.map_or(clock_us, |latest| clock_us.max(latest.saturating_add(1)));
        let current = |key: &RowKey, column: &Column| {
            format.common_value(key, &found.shown(key, self.table.conflict), column)
        };
        self.changes.resolve((found, &current), now_us, stamp_us, actor)
    }

    /// Returns the positions in the batch of the statements whose conditions are false.
    ///
    /// # Errors
    /// Returns [`PlanError`] if the evaluation exceeds a limit.
    pub fn failed_statements(
        &self,
        found: &FoundRows,
        now_us: i64,
    ) -> Result<BTreeSet<u16>, PlanError> {
        self.failed(found, &self.format.of_columns(&self.table, &[], self.terms.clone(), now_us)?)
    }

    /// Returns the client's result and its warnings. If the statement was not applied, `found` must
    /// hold [`Self::rows`] as they were when it was evaluated.
    ///
    /// # Errors
    /// Returns [`PlanError`] if the result is too large.
    pub fn answer(
        &self,
        is_applied: bool,
        found: &FoundRows,
        now_us: i64,
    ) -> Result<(LocalRows, Vec<String>), PlanError> {
        let applied = Some(Bytes::from_static(if is_applied { &[1] } else { &[0] }));
        let by_id: BTreeMap<_, _> = self.table.columns.iter().map(|it| (it.id.0, it)).collect();
        let mut columns: Vec<&Column> = Vec::new();
        let (mut rows, mut warnings) = (Vec::new(), Vec::new());
        if !is_applied {
            columns.extend(self.shown.iter().filter_map(|id| by_id.get(&id.0)));
            (rows, warnings) = self.current_rows(&columns, found, now_us)?;
        }
        if rows.is_empty() {
            columns.clear();
            rows.push(Vec::new());
        }
        for row in &mut rows {
            row.insert(0, applied.clone());
        }
        let Table { keyspace, name: table, .. } = &*self.table;
        let named = columns.iter().map(|column| (column.name.as_str(), &column.ty));
        let specs = [("[applied]", &CqlType::Boolean)].into_iter().chain(named);
        let specs = specs.map(|(name, ty)| wire::ColumnSpec { keyspace, table, name, ty });
        let columns = wire::Columns::new(&specs.collect::<Vec<_>>());
        Ok((LocalRows { columns, rows, paging_state: None }, warnings))
    }

    /// Estimates the memory of the values, keys and changes.
    pub(super) fn bytes(&self) -> usize {
        self.bound_bytes.saturating_add(self.changes.bytes())
    }

    fn failed(&self, found: &FoundRows, format: &ResultFormat) -> Result<BTreeSet<u16>, PlanError> {
        let mut failed = BTreeSet::new();
        for (key, conditions) in &self.conditions {
            let row = found.shown(key, self.table.conflict);
            if conditions.tests_existence() {
                let exists = format.live_versions(key, &row) > 0;
                failed.extend(if exists { &conditions.not_exists } else { &conditions.exists });
            }
            if !conditions.tests.is_empty() {
                let tests = format.failed_tests(key, &row, &conditions.tests)?;
                failed.extend(tests.into_iter().map(|at| conditions.tested_by[at]));
            }
        }
        Ok(failed)
    }

    /// Returns the live rows that have conditions, or else the static row alone if it is live. The
    /// static row is shown only if a statement with IF names a static column, as in Cassandra.
    fn current_rows(
        &self,
        columns: &[&Column],
        found: &FoundRows,
        now_us: i64,
    ) -> Result<(Vec<ResultCells>, Vec<String>), PlanError> {
        let mut format = self.format.of_columns(&self.table, columns, Vec::new(), now_us)?;
        let static_key = self.rows.first().filter(|_| self.shows_static);
        let static_row = static_key.map(|key| (key, found.shown(key, self.table.conflict)));
        let mut versions_max = 0;
        if let Some((key, row)) = &static_row {
            versions_max = format.live_versions(key, row);
            format.set_static_row(Some(row.as_ref().clone()));
        }
        let (mut rows, size) = (Vec::new(), self.format.result_budget());
        for key in self.conditions.keys().filter(|key| !key.is_static()) {
            let row = found.shown(key, self.table.conflict);
            versions_max = versions_max.max(format.live_versions(key, &row));
            rows.extend(format.newest_version(key, &row, &size)?);
        }
        if let Some((key, row)) = static_row.filter(|_| rows.is_empty()) {
            rows.extend(format.newest_version(key, &row, &size)?);
        }
        let warning = (versions_max > 1).then(|| {
            format!(
                "a row has {versions_max} siblings and only the newest is shown: a condition must \
                 hold for all of them"
            )
        });
        Ok((rows, warning.into_iter().collect()))
    }
}

/// The cells of one result row.
type ResultCells = Vec<Option<Bytes>>;
