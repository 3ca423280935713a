//! Computes `context()`: a row's version vector, and the live siblings that are not returned.
//!
//! Invariant: a write with the context replaces exactly the versions that were returned or
//! aggregated.
//!
//! If static columns are selected, a regular row's context is paired with that of its static row.

use repair::version::{CausalContext, Dot, Version, VersionVector};
use schema::{Conflict, RowCopy, RowKey};

use super::ResultFormat;
use super::evaluate::{RowCells, View};
use crate::error::PlanError;
use crate::seal::{Purpose, pair, seal};

impl ResultFormat {
    /// Whether the result depends on which of the row's versions are returned together.
    pub(crate) fn may_spare(&self, row: &RowCopy) -> bool {
        self.has_siblings(row) && self.execution.projection.shows_context()
    }

    /// Whether a row of a siblings table has several versions, which may have expired.
    pub(crate) fn has_siblings(&self, row: &RowCopy) -> bool {
        self.execution.projection.table.conflict == Conflict::Siblings
            && row.as_siblings().is_some_and(|row| row.versions().len() > 1)
    }

    /// Returns the newest `most` live siblings that pass the filter.
    pub(crate) fn passing(
        &self,
        key: &RowKey,
        row: &RowCopy,
        most: usize,
    ) -> Result<Vec<Version>, PlanError> {
        let cells = self.row_cells(key, row)?;
        let lines = self.lines(&cells, row).take(most);
        lines.filter_map(|line| line.map(|it| it.version.sibling().cloned()).transpose()).collect()
    }

    /// Returns a result row for each of the `returned` siblings.
    pub(crate) fn format_siblings(
        &self,
        key: &RowKey,
        row: &RowCopy,
        returned: &[Version],
    ) -> Result<Vec<wire::Cells>, PlanError> {
        let mut cells = self.row_cells(key, row)?;
        cells.context = self.context(key, row, &self.spared(key, row, returned));
        let size = self.row_budget();
        let format = |version| {
            let mut out = wire::Cells::default();
            self.write_line(&mut out, &self.line(&cells, View::Version(version)), &size)?;
            Ok(out)
        };
        returned.iter().map(format).collect()
    }

    /// Like [`Self::row_cells`], with the context of the first `most` result rows.
    #[inline]
    pub(super) fn returned_cells(
        &self,
        key: &RowKey,
        row: &RowCopy,
        most: usize,
    ) -> Result<RowCells, PlanError> {
        let mut cells = self.row_cells(key, row)?;
        if self.execution.projection.shows_context() {
            let mut spared = Vec::new();
            if self.may_spare(row) && (self.is_filtered() || most < self.living(row)) {
                spared = self.spared(key, row, &self.passing(key, row, most)?);
            }
            cells.context = self.context(key, row, &spared);
        }
        Ok(cells)
    }

    fn spared(&self, key: &RowKey, row: &RowCopy, returned: &[Version]) -> Vec<Dot> {
        let living = self.versions(key.is_static(), row).filter_map(View::sibling);
        living.filter(|version| !returned.contains(version)).map(|version| version.dot).collect()
    }

    /// Returns the sealed context of a row, or `None` in an LWW table.
    fn context(&self, key: &RowKey, row: &RowCopy, spared: &[Dot]) -> Option<Vec<u8>> {
        let own = self.sealed(key, row.as_siblings()?.vector(), spared);
        Some(match self.context_beside(key) {
            Some(beside) => pair::joined(&own, &beside),
            None => own,
        })
    }

    /// Returns the context of the static row, whose newest version is shown with a regular row.
    fn context_beside(&self, key: &RowKey) -> Option<Vec<u8>> {
        if !self.execution.projection.shows_static() || key.is_static() {
            return None;
        }
        let (row, unwritten) = (self.static_row(), VersionVector::default());
        let older = self.versions(true, &row).skip(1).filter_map(View::sibling);
        let spared: Vec<_> = older.map(|version| version.dot).collect();
        let vector = row.as_siblings().map_or(&unwritten, |row| row.vector());
        Some(self.sealed(&key.partition().static_row(), vector, &spared))
    }

    fn sealed(&self, key: &RowKey, vector: &VersionVector, spared: &[Dot]) -> Vec<u8> {
        let content = CausalContext::encode(vector, spared);
        seal(&self.secret, Purpose::Context, key.as_bytes(), self.wall_us, &content)
    }
}
