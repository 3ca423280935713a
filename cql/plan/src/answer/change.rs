//! Converts the entries of a change log into result rows.
//!
//! | entry | rows |
//! | --- | --- |
//! | a row of a siblings table | one `upsert` for each live sibling, or one `delete` |
//! | a row of a merge table | one `upsert` with the folded row, or one `delete` |
//! | cells of an LWW table | a `delete` for a row tombstone, then an `upsert` for the cells |
//! | range tombstones | one `range_delete` for each range |
//!
//! Values are shown as of their write. Expiry produces no event.
//!
//! Invariant: every entry gives at least one row, because a page without events means that the
//! consumer has caught up.

mod bounds;
mod details;

use std::fmt::Display;
use std::sync::Arc;

use repair::cells::{self, Expiry, Kind, Ranges, kind_of};
use repair::changes::LogEntry;
use repair::version::Siblings;
use schema::{Conflict, RowCopy, RowKey, Table};
use wire::CellWriter;

use self::details::Details;
use super::evaluate::{ChangeCells, RowCells, View};
use super::{FormatInputs, ResultFormat, writers_of};
use crate::budget::Budget;
use crate::context::BindContext;
use crate::error::{ChangeStreamError, PlanError};
use crate::project::{ChangeField, Item, Projection, ValueSource};
use crate::rows::{CellBuffer, LocalRows};
use crate::writers::Writers;

const UPSERT: &str = "upsert";
const DELETE: &str = "delete";
const RANGE_DELETE: &str = "range_delete";
const POSITION: &str = "position";

/// Formats one page of a change stream. Unlike a [`ResultFormat`], threads can share it.
#[derive(Debug, Clone)]
pub(crate) struct ChangeFormat {
    projection: Arc<Projection>,
    terms: Vec<Option<Vec<u8>>>,
    inputs: FormatInputs,
    writers: Writers,
}

/// The rows of a page so far.
struct EventRows<'a> {
    table: &'a Table,
    /// The ids of the table's dropped columns.
    dropped: &'a [u32],
    format: ResultFormat,
    shows_details: bool,
    out: CellBuffer,
    /// The budget for all rows.
    size: Budget,
    /// The number of entries whose rows are complete.
    entries: usize,
}

impl ChangeFormat {
    pub(crate) fn new(
        projection: &Arc<Projection>,
        terms: Vec<Option<Vec<u8>>>,
        request: &BindContext<'_>,
    ) -> Self {
        let (inputs, writers) = (FormatInputs::of(request), writers_of(projection, request));
        Self { projection: Arc::clone(projection), terms, inputs, writers }
    }

    /// Returns the rows of `entries`, and then the row with the sealed `position`.
    pub(crate) fn rows(
        &self,
        entries: &[LogEntry],
        position: Vec<u8>,
        is_pending: bool,
    ) -> Result<LocalRows, PlanError> {
        let Self { projection, terms, inputs, writers } = self.clone();
        let mut rows = EventRows {
            table: &projection.table,
            dropped: &projection.dropped,
            shows_details: projection.shows(&|of| *of == ValueSource::Change(ChangeField::Details)),
            out: CellBuffer::default(),
            size: inputs.result_budget(),
            entries: 0,
            format: ResultFormat::of_inputs(&projection, terms, inputs, (0, writers)),
        };
        for entry in entries {
            rows.entry(entry)?;
            rows.entries += 1;
        }
        rows.position(position, is_pending)?;
        let (width, mut cells) = (projection.items.len(), rows.out.cells.into_iter());
        let rows = (0..cells.len() / width).map(|_| cells.by_ref().take(width).collect()).collect();
        Ok(LocalRows { columns: projection.columns.clone(), rows, paging_state: None })
    }
}

impl EventRows<'_> {
    fn entry(&mut self, entry: &LogEntry) -> Result<(), PlanError> {
        let (table, dropped) = (self.table, self.dropped);
        let damaged = |cause: &dyn Display| ChangeStreamError::Damaged {
            table: table.full_name(),
            cause: cause.to_string(),
        };
        let key = RowKey::read(entry.key.clone()).map_err(|error| damaged(&error))?;
        if key.table_epoch() != table.table_epoch() {
            return Err(damaged(&"its key belongs to another table").into());
        }
        if table.conflict == Conflict::Lww && kind_of(&entry.value) == Some(Kind::Ranges) {
            let ranges = Ranges::decode(&entry.value).map_err(|error| damaged(&error))?;
            return self.ranges(entry, &key, &ranges);
        }
        let mut row = RowCopy::decode(table.conflict, &entry.value).map_err(|it| damaged(&it))?;
        self.format.execution.now_us = written_at(table, entry, &row);
        self.format.fold(&mut row);
        let mut shared = self.format.row_cells(&key, &row)?;
        if let RowCopy::Cells(row) = &row {
            return self.cells(entry, &mut shared, row);
        }
        let now_us = self.format.execution.now_us;
        // A DELETE that has found no row leaves no write time.
        let written = row.as_siblings().map(Siblings::latest_time).filter(|time| *time != 0);
        let timestamp = written.or(entry.number.try_into().ok());
        let details = |view| Details::Row { is_static: key.is_static(), timestamp, view, now_us };
        let mut versions = if key.is_static() {
            View::living_static(&row, dropped, now_us).peekable()
        } else {
            View::living(&row, dropped, now_us).peekable()
        };
        if versions.peek().is_none() {
            return self.event(entry, &mut shared, (DELETE, View::Nothing), details(View::Nothing));
        }
        versions.try_for_each(|it| self.event(entry, &mut shared, (UPSERT, it), details(it)))
    }

    /// Appends the events of a write to a row of an LWW table.
    fn cells(
        &mut self,
        entry: &LogEntry,
        shared: &mut RowCells,
        row: &cells::Row,
    ) -> Result<(), PlanError> {
        let (is_static, now_us) = (shared.is_static, self.format.execution.now_us);
        if let Some(timestamp) = row.deletion() {
            let details = Details::Deletion { is_static, timestamp };
            self.event(entry, shared, (DELETE, View::Nothing), details)?;
            if details::timestamp(self.table, row).is_none() {
                return Ok(());
            }
        }
        let details = Details::Cells { is_static, row, now_us };
        self.event(entry, shared, (UPSERT, View::Cells(row)), details)
    }

    fn ranges(&mut self, entry: &LogEntry, key: &RowKey, ranges: &Ranges) -> Result<(), PlanError> {
        // The key of the static row has the partition key, and no clustering columns.
        let mut shared = self.format.key_cells(&key.partition().static_row())?;
        let event = (RANGE_DELETE, View::Nothing);
        if ranges.is_empty() {
            return self.event(entry, &mut shared, event, Details::UnknownRange);
        }
        ranges.ranges().try_for_each(|(start, end, timestamp)| {
            let end = end.map(|end| &end[..]);
            self.format.execution.refill(|| key.as_bytes().len() + start.len());
            self.event(entry, &mut shared, event, Details::Range { start, end, timestamp })
        })
    }

    fn event(
        &mut self,
        entry: &LogEntry,
        shared: &mut RowCells,
        (kind, version): (&'static str, View<'_>),
        details: Details<'_>,
    ) -> Result<(), PlanError> {
        let size = self.format.row_budget();
        let details = if self.shows_details { details.json(self.table, &size)? } else { None };
        let entry = Some((entry.id.0, entry.is_repair));
        shared.change = Some(Box::new(ChangeCells { kind, entry, position: None, details }));
        self.format.write_line(&mut self.out, &self.format.line(shared, version), &size)?;
        let too_long = ChangeStreamError::TooLong { max: self.size.max(), fitting: self.entries };
        Ok(self.out.count(&self.size).map_err(|_| too_long)?)
    }

    /// Appends the last row. Only the columns that depend on its kind, position or details have
    /// values.
    fn position(&mut self, position: Vec<u8>, is_pending: bool) -> Result<(), PlanError> {
        let details = is_pending.then(|| r#"{"pending": true}"#.into());
        let change = ChangeCells { kind: POSITION, entry: None, position: Some(position), details };
        let shared = RowCells { change: Some(Box::new(change)), ..RowCells::default() };
        let execution = &self.format.execution;
        execution.calls.budget().refund(usize::MAX);
        let (line, size) = (self.format.line(&shared, View::Nothing), self.format.row_budget());
        let is_known = |of: &ValueSource| {
            matches!(
                of,
                ValueSource::Change(
                    ChangeField::Kind | ChangeField::Position | ChangeField::Details
                )
            )
        };
        for item in &execution.projection.items {
            let value = match item {
                Item::Each(shown) if shown.has(&is_known) => line.cell(&shown.of)?,
                _ => None,
            };
            size.spend(value.as_ref().map_or(0, |value| value.len()))?;
            self.out.cell(value.as_deref());
        }
        Ok(())
    }
}

/// Returns the time at which the values of an entry are shown.
///
/// An entry can be logged long after its write, for example when a leaving node hands it over. The
/// timestamps of an LWW table cannot replace that time, because clients choose them.
fn written_at(table: &Table, entry: &LogEntry, row: &RowCopy) -> i64 {
    let logged_us = i64::try_from(entry.number).unwrap_or(i64::MAX);
    match (row.as_siblings(), row.as_cells()) {
        (Some(row), _) => logged_us.min(row.latest_time()),
        (_, Some(row)) if !entry.is_repair => match details::expiries(table, row).min() {
            Some(Expiry::At(first)) => logged_us.min(first.saturating_sub(1)),
            _ => logged_us,
        },
        _ => logged_us,
    }
}
