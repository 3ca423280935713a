//! The mutations that add sorted files to the store. A file is durable before its group's fsync.
//!
//! Invariant: a file never replaces a row. It is refused if its range has any row, stored or pending,
//! and the caller then merges the rows one by one.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use repair::bucket::slices_of;
use repair::journal::Changes;
use ring::{StoreId, Token};
use schema::{Order, TableEpoch};

use super::{Mutation, View};
use crate::store::engine::{Batch, Durability, EngineError, Family, SortedFile};
use crate::store::index::LocalIndex;

/// Adds rows of one table to a key range that has none.
#[derive(Debug)]
pub struct IngestRows {
    /// The rows.
    pub file: SortedFile,
    /// Their table.
    pub table_epoch: TableEpoch,
    /// Their tokens.
    pub tokens: RangeInclusive<Token>,
    /// The writer ids in their version vectors.
    pub writers: BTreeSet<StoreId>,
    /// What the journal learns about them.
    pub changes: Changes,
}

/// Adds entries to an index.
#[derive(Debug)]
pub struct IngestEntries(pub Arc<LocalIndex>, pub SortedFile);

impl Mutation for IngestRows {
    /// Whether the rows were added.
    type Answer = Result<bool, EngineError>;

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn run(self, view: &mut View<'_>) -> Self::Answer {
        let Self { file, table_epoch, tokens, writers, changes } = self;
        let has_rows = view.batch.has_key_in(Family::Rows, &file.range)
            || !view.engine.rows(Family::Rows, &file.range, Order::Forward, 1)?.is_empty();
        // Only a merge gives the rows their index entries, or a fresh actor epoch of this store.
        let needs_merge =
            view.shared.indexes.has_table(table_epoch) || writers.contains(&view.writer_id());
        let is_removing = view
            .batch
            .removed()
            .chain(view.batch.emptied())
            .any(|(family, _)| family == Family::Rows);
        if has_rows || needs_merge || is_removing || !view.is_open() {
            return Ok(false);
        }
        // The file is not part of any batch, so its record must be durable first.
        let mut record = Batch::default();
        let number = view.shared.journal.open(&changes, &mut record);
        let recorded = view.engine.commit(&record, Durability::Synced);
        let ingested = recorded.and_then(|()| view.engine.ingest(&file));
        view.shared.journal.close(number, ingested.is_ok().then_some(&changes));
        ingested?;
        view.sequence = view.engine.sequence() + 1;
        let slices = slices_of(&tokens).map(|slice| (table_epoch, slice));
        view.shared.marks.raise(&Batch::default(), slices, view.sequence);
        Ok(true)
    }
}

impl Mutation for IngestEntries {
    type Answer = Result<(), EngineError>;

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn run(self, view: &mut View<'_>) -> Self::Answer {
        let Self(index, file) = self;
        if index.is_retired() { Ok(()) } else { view.engine.ingest(&file) }
    }
}
