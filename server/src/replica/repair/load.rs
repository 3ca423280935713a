//! Adds many sorted rows at once, for streaming, the recovery of a store and restores.
//!
//! The rows are written as a sorted file, outside the commit loop, which then ingests the file. If
//! the loop refuses it, they are merged like any repaired rows. The result is the same either way.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use repair::compare::Span;
use repair::journal::{Changes, hash_of};
use schema::{KeyRange, Order, RowKey, TableEpoch};

use crate::faults::plant;
use crate::replica::bulk::yield_between_rows;
use crate::replica::{IncomingRow, Replica, WriteFailure};
use crate::row_list::RowList;
use crate::store::backlog::WrittenGarbage;
use crate::store::commit::IngestRows;
use crate::store::engine::{Engine, EngineError, Family};

/// Fewer bytes of rows are not worth a file. The simulation has no such limit.
pub const FILE_BYTES_MIN: usize = 256 << 10;

impl Replica {
    /// Whether a span has any row.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn has_rows_in(&self, span: &Span) -> Result<bool, EngineError> {
        let range = KeyRange::between(span.start.clone(), span.end.clone());
        Ok(!self.engine.rows(Family::Rows, &range, Order::Forward, 1)?.is_empty())
    }

    /// Merges the rows of `pages`, and returns whether they became a file. Each page is a [`RowList`] in key
    /// order, and all keys are in `span`, which is within one table epoch. A row that cannot be
    /// decoded is skipped.
    ///
    /// # Errors
    /// [`WriteFailure`]. Some rows may have been merged anyway.
    pub async fn load(&self, span: &Span, pages: Vec<Bytes>) -> Result<bool, WriteFailure> {
        for entry in pages.iter().flat_map(|page| RowList::entries(page)) {
            let is_inside = |(key, _): &(&[u8], _)| span.start <= *key && *key < span.end;
            entry.filter(is_inside).ok_or(WriteFailure::Damaged)?;
        }
        if self.ingest(span, &pages).await? {
            return Ok(true);
        }
        for page in pages {
            self.repair_readable_rows(RowList::read(page).unwrap_or_default()).await?;
        }
        Ok(false)
    }

    /// Tries to add the rows as a file. Returns whether that has succeeded.
    async fn ingest(&self, span: &Span, pages: &[Bytes]) -> Result<bool, WriteFailure> {
        let is_large = pages.iter().map(Bytes::len).sum::<usize>() >= FILE_BYTES_MIN;
        let is_indexed = |table| self.commits.indexes().has_table(table);
        if !(is_large || self.piece_rows.is_some())
            || TableEpoch::of_key(&span.start).is_none_or(is_indexed)
            || self.logs_copies_in(span)
            || self.has_rows_in(span) != Ok(false)
        {
            return Ok(false);
        }
        let engine = Arc::clone(&self.engine);
        let pages = pages.to_vec();
        let mut skipped = 0;
        plant!(self.faults, IngestShortFile, skipped = 1);
        let prepared = self.run_long(move || prepare(engine.as_ref(), &pages, skipped)).await;
        let Some((ingest, garbage)) = prepared.flatten() else { return Ok(false) };
        let is_ingested = self.commits.commit(ingest).await?.unwrap_or_else(|error| {
            tracing::info!(%error, "could not ingest a file: merging its rows instead");
            false
        });
        if is_ingested {
            // The commit loop waits for the lock, so it is taken for a few rows at a time.
            garbage.chunks(1_024).for_each(|some| self.commits.backlog().add(some));
        }
        Ok(is_ingested)
    }
}

/// Checks the rows and writes their file. Returns `None` if they must be merged instead. Only a
/// planted bug has rows `skipped`.
fn prepare(
    engine: &dyn Engine,
    pages: &[Bytes],
    skipped: usize,
) -> Option<(IngestRows, Vec<WrittenGarbage>)> {
    let mut writers = BTreeSet::new();
    let mut garbage = Vec::new();
    let mut changes = Changes::default();
    let mut first = None;
    let mut last = Bytes::new();
    for page in pages.iter().filter(|page| !page.is_empty()) {
        let rows = RowList::read(page.clone())?;
        let start = &rows.first()?.0;
        let end = &rows.last()?.0;
        let span = Bytes::copy_from_slice(start)..Bytes::from([end, &[0][..]].concat());
        changes.push_load(span, hash_of(&[], page));
        first.get_or_insert_with(|| start.clone());
        for (key, value) in rows {
            if key <= last {
                return None;
            }
            let len = value.len();
            let row = IncomingRow::read(key.clone(), value).ok()?;
            garbage.extend(WrittenGarbage::new(&key, len, row.garbage()));
            if let IncomingRow::Siblings { row, .. } = row {
                writers.extend(row.vector().actors().map(|actor| actor.store));
            }
            last = key;
            yield_between_rows();
        }
    }
    let first = Bytes::copy_from_slice(&first?);
    let table_epoch = TableEpoch::of_key(&first)?;
    let tokens = RowKey::token_of(&first)?..=RowKey::token_of(&last)?;
    let range = KeyRange::from(first).through(&last, Order::Forward);
    let rows = pages.iter().flat_map(|page| RowList::entries(page)).flatten().skip(skipped);
    let file =
        engine.write_sorted(Family::Rows, range, &mut rows.inspect(|_| yield_between_rows()));
    let file = file.inspect_err(|error| tracing::debug!(%error, "could not write a file")).ok()?;
    Some((IngestRows { file, table_epoch, tokens, writers, changes }, garbage))
}
