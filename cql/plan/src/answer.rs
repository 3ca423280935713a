//! Converts stored rows into result rows.
//!
//! In a siblings table, each live version of a row is one result row, newest first. In an LWW
//! table, the live cells of a row form one result row. So do the folded cells of a merge table's
//! row. A row with nothing live yields no result row, with two exceptions: RETURNING, and a SELECT of one full primary key that includes
//! `context()`. These return one row with the key, its causal context, a `sibling_count()` of 0 and
//! null elsewhere. A client can then write with the context of a deleted or never written row.
//!
//! LIMIT counts result rows, so it may cut between the versions of one row. `LIMIT 1` on a row with
//! three versions returns the newest, but its `sibling_count()` is still 3. Aggregates yield one
//! result row in total (see `aggregate`), or one per group (see `group`). A filter is applied to
//! each version separately. `causal` decides which versions `context()` covers.

mod aggregate;
mod causal;
mod change;
mod column_index;
mod conditional;
mod evaluate;
mod group;
mod nearest;
mod plain;
mod pushdown;
mod static_row;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use repair::cells;
use repair::version::VersionVector;
use schema::{RowCopy, RowKey, Secret};
use types::key::decode_component;
use types::{CqlType, with_all_fields};

pub(super) use self::aggregate::AggregateRow;
pub(super) use self::change::ChangeFormat;
pub(super) use self::conditional::FormatInputs;
pub(crate) use self::evaluate::assembled;
use self::evaluate::{Execution, KeyValues, ResultRow, RowCells, View};
pub(super) use self::group::Group;
pub(super) use self::plain::PlainCursor;
pub use self::pushdown::SelectPushdown;
use super::bind::BoundValues;
use super::budget::Budget;
use super::column::order_of;
use super::context::BindContext;
use super::error::{DamagedKey, PlanError, Resource};
use super::filter::Filter;
use super::functions::Calls;
use super::project::{Item, Projection, ValueSource};
use super::writers::Writers;

/// The size of the nulls for all fields of the largest user-defined type.
const PADDING_BYTES_MAX: usize = size_of::<i32>() * CqlType::FIELDS_MAX;

/// Formats the result rows of one statement execution.
#[derive(Debug, Clone)]
pub struct ResultFormat {
    execution: Execution,
    /// The key that seals causal contexts.
    secret: Secret,
    /// The creation time recorded in sealed contexts.
    wall_us: i64,
    /// The maximum number of result rows.
    limit: usize,
    /// Whether a row without live versions is also returned.
    is_always: bool,
    /// The filter that a version must pass to become a result row.
    filter: Option<Arc<Filter>>,
    /// The GROUP BY expressions, if any.
    by: Option<Box<Execution>>,
    /// The static row of the current CQL partition, or `None` if it was never written.
    static_row: Option<RowCopy>,
    /// The causal context that the static row must cover.
    static_at_least: Option<VersionVector>,
    /// Whether the filter reads static columns.
    tests_static: bool,
    /// The siblings of the current row that a materialized view has under other keys.
    other_view_rows: Vec<(RowKey, RowCopy)>,
    /// The maximum size of the result rows of one stored row, or of one aggregate row.
    row_bytes_max: usize,
    /// The size of the statement's bound values and keys.
    bound_bytes: usize,
}

impl ResultFormat {
    pub(super) fn new(
        projection: &Arc<Projection>,
        terms: Vec<Option<Vec<u8>>>,
        request: &BindContext<'_>,
    ) -> Self {
        let writers = writers_of(projection, request);
        Self::of_inputs(projection, terms, FormatInputs::of(request), (request.now_us, writers))
    }

    fn of_inputs(
        projection: &Arc<Projection>,
        terms: Vec<Option<Vec<u8>>>,
        inputs: FormatInputs,
        (now_us, writers): (i64, Writers),
    ) -> Self {
        let has_writers = writers != Writers::default();
        let is_of_key = |of: &ValueSource| {
            matches!(
                of,
                ValueSource::Partition(_) | ValueSource::Clustering(_) | ValueSource::Token
            )
        };
        let execution = Execution {
            shows_key: projection.shows(&is_of_key),
            shows_vector: has_writers && projection.shows(&|of| *of == ValueSource::VersionVector),
            projection: Arc::clone(projection),
            now_us,
            terms,
            calls: inputs.calls(),
            writers,
        };
        Self {
            execution,
            secret: inputs.secret,
            wall_us: inputs.wall_us,
            limit: usize::MAX,
            is_always: false,
            filter: None,
            by: None,
            static_row: None,
            static_at_least: None,
            tests_static: false,
            other_view_rows: Vec::new(),
            row_bytes_max: inputs.statement_bytes_max,
            bound_bytes: 0,
        }
    }

    /// Creates the format for RETURNING, which always yields a row. Its terms are constants, so no
    /// values are bound.
    pub(super) fn returning(projection: &Arc<Projection>, request: &BindContext<'_>) -> Self {
        let values = BoundValues::default().calling(Calls::of(request));
        let terms = projection.bind(&values).unwrap_or_default();
        Self::new(projection, terms, request).always()
    }

    /// Limits the number of result rows.
    pub(super) fn limited(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// Yields a result row even if no version is live.
    pub(super) fn always(self) -> Self {
        Self { is_always: true, ..self }
    }

    /// Yields only the rows that pass `filter`.
    pub(super) fn filtered(self, filter: Option<Filter>) -> Self {
        Self { filter: filter.map(Arc::new), ..self }
    }

    /// Records the size of the values and keys that were bound.
    pub(super) fn holding(self, values: &BoundValues<'_>) -> Self {
        Self { bound_bytes: values.spent(), ..self }
    }

    /// The size of the statement's bound values and keys, in bytes.
    pub(super) fn bound_bytes(&self) -> usize {
        self.bound_bytes
    }

    /// The time that decides which values have expired.
    pub(super) fn now_us(&self) -> i64 {
        self.execution.now_us
    }

    /// Whether there is a filter.
    pub(super) fn is_filtered(&self) -> bool {
        self.filter.is_some()
    }

    /// The columns of the result.
    pub fn columns(&self) -> &wire::Columns {
        &self.execution.projection.columns
    }

    /// The number of columns in a result row.
    pub(super) fn column_count(&self) -> usize {
        self.execution.projection.items.len()
    }

    /// Prepares a stored row to be shown. Only the rows of merge tables need this.
    #[inline]
    pub(super) fn fold(&self, row: &mut RowCopy) {
        row.fold(self.execution.projection.table.conflict);
    }

    /// Appends the result rows of a query that reads a single stored row.
    ///
    /// # Errors
    /// Returns [`PlanError::Damaged`] if the key does not match the table, or the error of a failed
    /// function call.
    pub fn write(
        &self,
        out: &mut impl wire::CellWriter,
        key: &RowKey,
        row: &RowCopy,
    ) -> Result<(), PlanError> {
        let mut folded = None;
        if self.execution.projection.table.conflict.is_merge() {
            self.fold(folded.insert(row.clone()));
        }
        let row = folded.as_ref().unwrap_or(row);
        if !self.is_total() {
            return self.write_versions(out, key, row, self.limit);
        }
        let mut totals = self.totals();
        self.add(&mut totals, key.as_bytes(), row, self.limit)?;
        self.write_totals(out, &totals)
    }

    /// Whether the result is a single row that aggregates all rows.
    pub(super) fn is_total(&self) -> bool {
        self.by.is_none() && self.execution.projection.is_total()
    }

    /// Returns the number of result rows that a stored row yields.
    pub(super) fn count(&self, key: &Bytes, row: &RowCopy) -> Result<usize, PlanError> {
        let is_static = RowKey::is_of_static_row(key);
        let living = if is_static { self.living_static(row) } else { self.living(row) };
        let Some(filter) = self.filter.as_ref().filter(|_| living > 0) else { return Ok(living) };
        self.refill(key, row);
        let cells = if filter.needs_key() {
            self.key_cells(&row_key(key)?)?
        } else {
            RowCells { is_static, ..RowCells::default() }
        };
        self.lines(&cells, row).try_fold(0, |count, line| line.map(|_| count + 1))
    }

    /// Returns the number of live versions of a stored row.
    pub(super) fn living(&self, row: &RowCopy) -> usize {
        View::count(row, &self.execution.projection.dropped, self.execution.now_us)
    }

    /// Returns the result rows of a stored row: its live versions that pass the filter, newest
    /// first.
    fn lines<'a>(
        &'a self,
        cells: &'a RowCells,
        row: &'a RowCopy,
    ) -> impl Iterator<Item = Result<ResultRow<'a>, PlanError>> {
        let line = move |version| self.line(cells, version);
        self.versions(cells.is_static, row).map(line).filter_map(move |line| {
            let Some(filter) = &self.filter else { return Some(Ok(line)) };
            match filter.passes(|of| line.counted(of)) {
                Ok(passes) => passes.then_some(Ok(line)),
                Err(error) => Some(Err(error)),
            }
        })
    }

    /// Appends at most `limit` versions of a row, newest first.
    pub(super) fn write_versions(
        &self,
        out: &mut impl wire::CellWriter,
        key: &RowKey,
        row: &RowCopy,
        limit: usize,
    ) -> Result<(), PlanError> {
        let has_living = self.live_versions(key, row) > 0;
        if !has_living && !self.is_always {
            return Ok(());
        }
        let cells = self.returned_cells(key, row, limit)?;
        let size = self.row_budget();
        if !has_living {
            return self.write_line(out, &self.line(&cells, View::Nothing), &size);
        }
        self.lines(&cells, row).take(limit).try_for_each(|line| self.write_line(out, &line?, &size))
    }

    fn write_line(
        &self,
        out: &mut impl wire::CellWriter,
        line: &ResultRow<'_>,
        size: &Budget,
    ) -> Result<(), PlanError> {
        let Projection { items, user_types, .. } = &*self.execution.projection;
        for (item, kind) in items.iter().zip(user_types) {
            if let Item::Each(shown) = item {
                write_cell(out, line.cell(&shown.of)?.as_deref(), kind.as_ref(), size)?;
            }
        }
        Ok(())
    }

    fn row_budget(&self) -> Budget {
        Budget::new(Resource::Row, self.row_bytes_max)
    }

    /// Refills the budget for computed values before a stored row is evaluated.
    fn refill(&self, key: &[u8], row: &RowCopy) {
        let statics = self.static_row.as_ref();
        self.execution.refill(|| key.len() + row.bytes() + statics.map_or(0, RowCopy::bytes));
    }

    /// Begins to evaluate a stored row: computes the values that all its result rows share, apart
    /// from the context.
    fn row_cells(&self, key: &RowKey, row: &RowCopy) -> Result<RowCells, DamagedKey> {
        self.refill(key.as_bytes(), row);
        let siblings = i32::try_from(self.live_versions(key, row)).unwrap_or(i32::MAX);
        let vector = row.as_siblings().filter(|_| self.execution.shows_vector);
        let vector = vector.map(|row| self.execution.writers.vector(row.vector()).into_bytes());
        let mut cells = if self.execution.shows_key || self.is_filtered() || self.by.is_some() {
            self.key_cells(key)?
        } else {
            RowCells { is_static: key.is_static(), ..RowCells::default() }
        };
        (cells.hidden, cells.vector, cells.siblings) = (self.hidden(key, row), vector, siblings);
        Ok(cells)
    }

    /// Returns the hidden values of the columns whose `conflicts()` are selected.
    fn hidden(&self, key: &RowKey, row: &RowCopy) -> BTreeMap<u32, Vec<cells::Row>> {
        let Projection { conflicts, statics, .. } = &*self.execution.projection;
        let of_column = |id: &u32| {
            let is_beside = statics.contains(id) && !key.is_static();
            let RowCopy::Folded(row) = (if is_beside { self.static_row.as_ref()? } else { row })
            else {
                return None;
            };
            Some((*id, row.stored.hidden_values(&row.shown, *id, self.execution.now_us)))
        };
        let mut hidden = BTreeMap::new();
        hidden.extend(conflicts.iter().filter_map(of_column));
        hidden
    }

    /// Computes the shared values that derive from the key.
    fn key_cells(&self, key: &RowKey) -> Result<RowCells, DamagedKey> {
        let table = &self.execution.projection.table;
        let damaged = || DamagedKey { len: key.as_bytes().len() };
        let columns = table.partition_key().count();
        let partition_key = key.partition_key();
        let partition = if columns == 1 {
            KeyValues::from_buf([partition_key])
        } else {
            let components = ring::partition_key_components(&partition_key, columns);
            components.map_err(|_| damaged())?.into_iter().map(<[u8]>::to_vec).collect()
        };
        let mut rest = key.clustering();
        let clustering = table
            .clustering_key()
            .filter(|_| !key.is_static())
            .map(|column| decode_component(&column.ty, order_of(column), &mut rest))
            .collect::<Result<_, _>>()
            .map_err(|_| damaged())?;
        if !rest.is_empty() {
            return Err(damaged());
        }
        let (token, is_static) = (key.token().value(), key.is_static());
        Ok(RowCells { partition, clustering, token, is_static, ..RowCells::default() })
    }
}

/// Appends a cell, unless it makes its row exceed `size`. `padded_kind` is the cell's type if it
/// contains user-defined types, whose trailing null fields are then restored.
fn write_cell(
    out: &mut impl wire::CellWriter,
    value: Option<&[u8]>,
    padded_kind: Option<&CqlType>,
    size: &Budget,
) -> Result<(), PlanError> {
    // The stored form is valid too. It is sent if the nulls would multiply its size.
    let padded = padded_kind.zip(value).and_then(|(kind, value)| {
        with_all_fields(kind, value, PADDING_BYTES_MAX + 4 * value.len())
            .filter(|padded| size.check(size_of::<i32>() + padded.len()).is_ok())
    });
    let value = padded.as_deref().or(value);
    size.spend(size_of::<i32>() + value.map_or(0, <[u8]>::len))?;
    out.cell(value);
    Ok(())
}

/// Returns the node names, if a selected function shows them.
fn writers_of(projection: &Projection, request: &BindContext<'_>) -> Writers {
    let names_writers = |of: &ValueSource| {
        matches!(of, ValueSource::WriteNode | ValueSource::WriteDot | ValueSource::VersionVector)
    };
    if projection.shows(&names_writers) {
        Writers::of(request.snapshot)
    } else {
        Writers::default()
    }
}

fn row_key(key: &Bytes) -> Result<RowKey, DamagedKey> {
    RowKey::read(key.clone()).map_err(|_| DamagedKey { len: key.len() })
}
