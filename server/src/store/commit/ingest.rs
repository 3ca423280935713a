//! The mutations that add sorted files to the store. A file is durable before its group's fsync.
//!
//! Invariant: a file never replaces a row. It is refused if its range has any row, stored or
//! pending, and the caller then merges the rows one by one.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use repair::bucket::slices_of;
use repair::journal::Changes;
use ring::{StoreId, Token};
use schema::{Order, TableEpoch};

use super::{Mutation, WriteTxn};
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
pub struct IngestEntries(pub Arc<LocalIndex>, pub Arc<SortedFile>);

impl Mutation for IngestRows {
    /// Whether the rows were added.
    type Answer = Result<bool, EngineError>;

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let Self { file, table_epoch, tokens, writers, changes } = self;
        let has_rows = txn.batch.has_key_in(Family::Rows, &file.range)
            || !txn.engine.rows(Family::Rows, &file.range, Order::Forward, 1)?.is_empty();
        // Only a merge gives the rows their index entries, or a fresh actor epoch of this store.
        let needs_merge =
            txn.shared.indexes.has_table(table_epoch) || writers.contains(&txn.writer_id());
        // A pending range deletion is committed after the file, and could delete its rows.
        let is_removing = txn
            .batch
            .removed()
            .chain(txn.batch.emptied())
            .any(|(family, _)| family == Family::Rows);
        if has_rows || needs_merge || is_removing || !txn.is_open() {
            return Ok(false);
        }
        // The file is not part of any batch, so its record must be durable first.
        let mut record = Batch::default();
        let number = txn.shared.journal.open(&changes, &mut record);
        let recorded = txn.engine.commit(&record, Durability::Synced);
        let ingested = recorded.and_then(|()| txn.engine.ingest(&file));
        txn.shared.journal.close(number, (ingested == Ok(true)).then_some(&changes));
        if !ingested? {
            return Ok(false);
        }
        txn.sequence = txn.engine.sequence() + 1;
        let slices = slices_of(&tokens).map(|slice| (table_epoch, slice));
        txn.shared.marks.raise(&Batch::default(), slices, txn.sequence);
        Ok(true)
    }
}

impl Mutation for IngestEntries {
    /// `false` if a checkpoint is being taken, so that the caller must try again.
    type Answer = Result<bool, EngineError>;

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let Self(index, file) = self;
        if index.is_retired() { Ok(true) } else { txn.engine.ingest(&file) }
    }
}
