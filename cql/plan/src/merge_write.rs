//! Plans the writes to a merge table.
//!
//! A statement becomes a list of cell edits. The stamping replica applies them to the row, so list
//! edits by index or by value need no read here.

use repair::version::{CellEdit, CellWrite, Change, RowEdit, VersionVector, Write};
use schema::RowKey;

use super::assign::ColumnEdits;
use super::bind::BoundValues;
use super::cell_edits::split;
use super::changes::ChangesOp;
use super::context::BindContext;
use super::error::PlanError;
use super::using::Verb;
use super::write::WriteTarget;

impl WriteTarget {
    /// Adds a statement's edits to each of its rows.
    pub(super) fn merge_rows(
        &self,
        (row, edited): (RowEdit, Vec<ColumnEdits<'_>>),
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        let Some(cells) = self.cell_write((row, edited), values, request, changes)? else {
            return Ok(());
        };
        let keys = self.rows(values, request, changes)?;
        for (cells, key) in std::iter::repeat_n(cells, keys.len()).zip(keys) {
            let context = self.using.context(values, &key, request)?;
            self.merge_row((key, cells, context), values, request, changes)?;
        }
        Ok(())
    }

    /// Builds the write of some columns. Returns `None` if it would do nothing.
    pub(super) fn cell_write(
        &self,
        (row, edited): (RowEdit, Vec<ColumnEdits<'_>>),
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<Option<CellWrite>, PlanError> {
        let mut cells = CellWrite::new(row, self.table.conflict.has_counters());
        cells.expiry = self.using.expiry(values, request.now_us)?;
        let mut bytes = 0;
        for edited in edited {
            self.check_edited(&edited, request, changes)?;
            let column = edited.column.id.0;
            split(edited, (&mut bytes, changes.budget()), |edit| cells.edits.push((column, edit)))?;
        }
        if cells.edits.is_empty() && row == RowEdit::Update {
            return Ok(None);
        }
        cells.edits.extend(self.dropped.iter().map(|column| (*column, CellEdit::Forget)));
        cells.edits.sort_by_key(|(column, _)| *column);
        Ok(Some(cells))
    }

    /// Adds the write of one row, with the client's causal context for that row, if any.
    pub(super) fn merge_row(
        &self,
        (key, mut cells, context): (RowKey, CellWrite, Option<VersionVector>),
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        cells.has_context = context.is_some();
        cells.idempotency_key = self.using.idempotency_key(values, &key, request)?;
        let reads_first = cells.reads_first();
        // Increments commute, and a context names what it replaces.
        cells.origin = request.origin().filter(|_| reads_first);
        let write = Write {
            is_strict: self.verb == Verb::Delete && context.is_none(),
            context: context.unwrap_or_default(),
            now: request.now_us,
            limits: request.limits.siblings,
            ..Write::blind(Change::from(cells), request.write_time_us)
        };
        changes.write(&self.table, key, write, reads_first)
    }
}
