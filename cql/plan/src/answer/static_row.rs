//! Static columns in result rows.
//!
//! - A regular row is shown with the newest version of the static row, even if that has siblings.
//! - For SELECT DISTINCT, or a CQL partition without regular rows, each live version of the static
//!   row is a result row.

use repair::version::VersionVector;
use schema::{RowCopy, RowKey};

use super::ResultFormat;
use super::evaluate::{ResultRow, RowCells, View};
use crate::error::PlanError;
use crate::project::{Projection, ValueSource};

impl Projection {
    /// Whether any selection reads a static column.
    pub(crate) fn shows_static(&self) -> bool {
        !self.statics.is_empty() && self.shows(&|of| self.is_of_static(of))
    }

    /// Whether `of` reads a static column.
    pub(crate) fn is_of_static(&self, of: &ValueSource) -> bool {
        match of {
            ValueSource::Field(shown, _) => self.is_of_static(&shown.of),
            _ => of.column().is_some_and(|id| self.statics.contains(&id)),
        }
    }
}

impl<'a> View<'a> {
    /// Returns the versions of a static row that have a live value, newest first. Neither a row
    /// marker nor a leftover value of a `dropped` column keeps a static row live.
    pub(super) fn living_static(
        row: &'a RowCopy,
        dropped: &'a [u32],
        now: i64,
    ) -> Box<dyn Iterator<Item = Self> + 'a> {
        let RowCopy::Siblings(row) = row else { return Self::living(row, dropped, now) };
        Box::new(row.living(now).map(Self::Version).filter(move |version| match version {
            Self::Version(version) => {
                version.columns.living(now).any(|column| !dropped.contains(&column.id))
            }
            Self::Cells(_) | Self::Nothing => false,
        }))
    }
}

impl ResultFormat {
    /// Returns the key of the static row to read along with `row`. Returns `None` if no static
    /// column is selected or filtered on.
    pub fn static_row_of(&self, row: &RowKey) -> Option<RowKey> {
        let is_read = self.tests_static || self.execution.projection.shows_static();
        (is_read && !row.is_static()).then(|| row.partition().static_row())
    }

    /// The causal context that the static row must cover.
    pub fn static_seen(&self) -> Option<&VersionVector> {
        self.static_at_least.as_ref()
    }

    /// Requires the static row to cover the causal context `seen`.
    pub(crate) fn static_at_least(self, seen: Option<VersionVector>) -> Self {
        Self { static_at_least: seen, ..self }
    }

    /// Sets whether the filter reads static columns.
    pub(crate) fn testing_static(self, tests_static: bool) -> Self {
        Self { tests_static, ..self }
    }

    /// Sets the static row to show with the following rows.
    pub fn set_static_row(&mut self, mut row: Option<RowCopy>) {
        if let Some(row) = &mut row {
            self.fold(row);
        }
        self.static_row = row;
    }

    /// Returns the current static row, or an empty row if there is none.
    pub(crate) fn static_row(&self) -> RowCopy {
        let conflict = self.execution.projection.table.conflict;
        self.static_row.clone().unwrap_or_else(|| RowCopy::new(conflict))
    }

    /// Returns the number of result rows that a static row yields by itself.
    pub(crate) fn living_static(&self, row: &RowCopy) -> usize {
        self.static_versions(row).count()
    }

    /// Appends the result row of a CQL partition whose static row has no live data.
    pub(crate) fn write_absent_static(
        &self,
        out: &mut impl wire::CellWriter,
        static_row: &RowKey,
    ) -> Result<(), PlanError> {
        let row = self.static_row();
        let cells = self.returned_cells(static_row, &row, 0)?;
        self.write_line(out, &self.line(&cells, View::Nothing), &self.row_budget())
    }

    /// Returns the live versions of a stored row, newest first.
    pub(super) fn versions<'a>(
        &'a self,
        is_static: bool,
        row: &'a RowCopy,
    ) -> Box<dyn Iterator<Item = View<'a>> + 'a> {
        if is_static {
            return self.static_versions(row);
        }
        View::living(row, &self.execution.projection.dropped, self.execution.now_us)
    }

    fn static_versions<'a>(&'a self, row: &'a RowCopy) -> Box<dyn Iterator<Item = View<'a>> + 'a> {
        View::living_static(row, &self.execution.projection.dropped, self.execution.now_us)
    }

    /// Builds the result row for one version.
    pub(super) fn line<'a>(&'a self, cells: &'a RowCells, version: View<'a>) -> ResultRow<'a> {
        let statics = if cells.is_static { version } else { self.newest_static() };
        ResultRow::new(&self.execution, cells, version, statics)
    }

    /// Returns the version of the static row that is shown with regular rows.
    fn newest_static(&self) -> View<'_> {
        let row = self.static_row.as_ref();
        row.and_then(|row| self.static_versions(row).next()).unwrap_or(View::Nothing)
    }
}
