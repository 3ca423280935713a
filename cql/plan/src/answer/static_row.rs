//! Static columns in result rows.
//!
//! ```text
//! beside a row            the newest version of the static row, whatever siblings that has
//! of a partition that has nothing else, and of SELECT DISTINCT
//!                         the static row itself: each of its living versions is a result row
//! ```
//!
//! Law: a context covers of the static row what was shown of it, and no more. That of the static row
//! itself covers all its siblings. That of another row has the static row's beside it where static columns
//! are shown and have no siblings; else a write under it leaves those alone.

use repair::version::VersionVector;
use schema::{RowCopy, RowKey};

use super::ResultFormat;
use super::evaluate::{Line, RowCells, View};
use crate::error::PlanError;
use crate::project::{Of, Projection};
use crate::seal::pair;

impl Projection {
    /// Whether something of static columns is shown.
    pub(crate) fn shows_static(&self) -> bool {
        !self.statics.is_empty() && self.shows(&|of| self.is_of_static(of))
    }

    /// Whether this is of a static column.
    pub(crate) fn is_of_static(&self, of: &Of) -> bool {
        match of {
            Of::Regular(id)
            | Of::WriteTime(id)
            | Of::Ttl(id)
            | Of::ElementTimes(id, _)
            | Of::ElementTtls(id, _)
            | Of::ElementTime(id, _)
            | Of::ElementTtl(id, _) => self.statics.contains(id),
            Of::Field(shown, _) => self.is_of_static(&shown.of),
            _ => false,
        }
    }
}

impl<'a> View<'a> {
    /// The versions of a static row that are to be seen, newest first: those with a value. No marker keeps
    /// it alive, nor does what it still holds of `dropped` columns.
    fn living_static(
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
    /// The static row that is to be read with a row; none where nothing of it is shown or tested.
    pub fn static_row_of(&self, row: &RowKey) -> Option<RowKey> {
        let is_read = self.tests_static || self.execution.projection.shows_static();
        (is_read && !row.is_static()).then(|| row.partition().static_row())
    }

    /// What the static row must have seen.
    pub fn static_seen(&self) -> Option<&VersionVector> {
        self.static_at_least.as_ref()
    }

    /// The static row must have seen this to be shown.
    pub(crate) fn static_at_least(self, seen: Option<VersionVector>) -> Self {
        Self { static_at_least: seen, ..self }
    }

    /// Whether the filter is about static columns too.
    pub(crate) fn testing_static(self, tests_static: bool) -> Self {
        Self { tests_static, ..self }
    }

    /// Shows this static row beside the rows that come; none where there is none.
    pub fn set_static_row(&mut self, row: Option<RowCopy>) {
        self.static_row = row;
    }

    /// The static row that is shown beside rows.
    pub(crate) fn static_row(&self) -> RowCopy {
        let conflict = self.execution.projection.table.conflict;
        self.static_row.clone().unwrap_or_else(|| RowCopy::new(conflict))
    }

    /// How many result rows a static row is by itself.
    pub(crate) fn living_static(&self, row: &RowCopy) -> usize {
        self.static_versions(row).count()
    }

    /// Appends the result row of a partition whose static row has nothing to show.
    pub(crate) fn write_absent_static(
        &self,
        out: &mut impl wire::CellWriter,
        static_row: &RowKey,
    ) -> Result<(), PlanError> {
        let row = self.static_row();
        let cells = self.row_cells(static_row, &row)?;
        self.write_line(out, &self.line(&cells, View::Nothing))
    }

    /// The result rows of a stored row.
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

    /// A result row of a stored row.
    pub(super) fn line<'a>(&'a self, cells: &'a RowCells, version: View<'a>) -> Line<'a> {
        let statics = if cells.is_static { version } else { self.newest_static() };
        Line { execution: &self.execution, cells, version, statics }
    }

    /// What is shown of the static row beside others.
    fn newest_static(&self) -> View<'_> {
        let row = self.static_row.as_ref();
        row.and_then(|row| self.static_versions(row).next()).unwrap_or(View::Nothing)
    }

    /// The context of a row, with that of the static row beside it where all of that is shown.
    pub(super) fn with_static(&self, own: Vec<u8>, key: &RowKey) -> Vec<u8> {
        let row = self.static_row();
        let is_shown = self.execution.projection.shows_static() && !key.is_static();
        if !is_shown || self.living_static(&row) > 1 {
            return own;
        }
        let unwritten = VersionVector::default();
        let seen = row.as_siblings().map_or(&unwritten, |row| row.vector());
        pair::joined(&own, &self.sealed(&key.partition().static_row(), seen))
    }
}
