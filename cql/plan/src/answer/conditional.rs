//! Reads rows for a conditional statement: for its conditions, and for its result.
//!
//! Both use the evaluation of a SELECT, so a condition tests exactly what a SELECT shows.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use schema::{Column, RowCopy, RowKey, Secret, Table};
use sql::{Selection, Selector};

use super::ResultFormat;
use super::evaluate::{RowCells, View};
use crate::bind::Markers;
use crate::budget::Budget;
use crate::condition::ColumnTest;
use crate::context::BindContext;
use crate::error::{ConditionError, PlanError, Resource};
use crate::functions::Calls;
use crate::project::{Projection, ValueSource};
use crate::rows::CellBuffer;
use crate::writers::Writers;

/// What a [`ResultFormat`] takes from a request, in a form that threads can share.
#[derive(Debug, Clone)]
pub(crate) struct FormatInputs {
    /// The key that seals causal contexts.
    pub(super) secret: Secret,
    pub(super) wall_us: i64,
    pub(super) operation: u64,
    pub(super) statement_bytes_max: usize,
}

impl FormatInputs {
    pub(crate) fn of(request: &BindContext<'_>) -> Self {
        Self {
            secret: request.snapshot.value.secrets.current.clone(),
            wall_us: request.wall_us,
            operation: request.operation,
            statement_bytes_max: request.limits.statement_bytes_max,
        }
    }

    /// Returns the format that shows these columns as they are at `now_us`.
    pub(crate) fn of_columns(
        &self,
        table: &Arc<Table>,
        columns: &[&Column],
        terms: Vec<Option<Vec<u8>>>,
        now_us: i64,
    ) -> Result<ResultFormat, PlanError> {
        let select = |it: &&Column| Selection::from(Selector::Column(it.name.as_str().into()));
        let selections: Vec<_> = columns.iter().map(select).collect();
        let projection = Arc::new(Projection::new(table, &selections, &Markers::none())?);
        Ok(ResultFormat::of_inputs(&projection, terms, self.clone(), (now_us, Writers::default())))
    }

    /// Returns the budget for all rows of a result.
    pub(crate) fn result_budget(&self) -> Budget {
        Budget::new(Resource::Row, self.statement_bytes_max)
    }

    pub(super) fn calls(&self) -> Calls {
        Calls::new(self.wall_us, self.operation, self.statement_bytes_max)
    }
}

impl ResultFormat {
    /// Returns the number of live versions of a regular or static row.
    pub(crate) fn live_versions(&self, key: &RowKey, row: &RowCopy) -> usize {
        if key.is_static() { self.living_static(row) } else { self.living(row) }
    }

    /// Returns the positions of the tests that fail for some live version of a row. A row without
    /// one is all null.
    pub(crate) fn failed_tests(
        &self,
        key: &RowKey,
        row: &RowCopy,
        tests: &[ColumnTest],
    ) -> Result<BTreeSet<usize>, PlanError> {
        let mut failed = BTreeSet::new();
        self.refill(key.as_bytes(), row);
        let cells = RowCells { is_static: key.is_static(), ..RowCells::default() };
        let mut versions = self.versions(key.is_static(), row);
        let first = versions.next().unwrap_or(View::Nothing);
        for version in std::iter::once(first).chain(versions) {
            let line = self.line(&cells, version);
            for (at, test) in tests.iter().enumerate() {
                if !failed.contains(&at) && !test.holds(line.counted(test.source())?.as_deref())? {
                    failed.insert(at);
                }
            }
        }
        Ok(failed)
    }

    /// Returns the value that all live versions of a row have in a column, or `None` for null.
    pub(crate) fn common_value(
        &self,
        key: &RowKey,
        row: &RowCopy,
        column: &Column,
    ) -> Result<Option<Vec<u8>>, PlanError> {
        self.refill(key.as_bytes(), row);
        let cells = RowCells { is_static: key.is_static(), ..RowCells::default() };
        let mut common = None;
        for version in self.versions(key.is_static(), row) {
            let line = self.line(&cells, version);
            let value = line.counted(&ValueSource::Regular(column.id.0))?.map(Cow::into_owned);
            if common.as_ref().is_some_and(|common| *common != value) {
                return Err(ConditionError::Ambiguous { column: column.name.clone() }.into());
            }
            common = Some(value);
        }
        Ok(common.flatten())
    }

    /// Returns the cells of the newest live version of a row, and counts them against `size`.
    pub(crate) fn newest_version(
        &self,
        key: &RowKey,
        row: &RowCopy,
        size: &Budget,
    ) -> Result<Option<Vec<Option<Bytes>>>, PlanError> {
        let mut buffer = CellBuffer::default();
        self.write_versions(&mut buffer, key, row, 1)?;
        buffer.count(size)?;
        Ok(Some(buffer.cells).filter(|cells| !cells.is_empty()))
    }
}
