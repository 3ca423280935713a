//! Makes the local indexes follow the schema, and indexes the rows that existed before them.
//!
//! Invariant: the commit loop knows an index before its build reads the first row. Each row is
//! therefore indexed by its write, by the build, or by both.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use schema::{IndexId, KeyRange, Order, Snapshot, Table};

use super::ReplicaIndexes;
use crate::faults::plant;
use crate::replica::{FILE_BYTES_MIN, yield_between_rows};
use crate::store::commit::{BuildIndex, CommitError, CreateIndex, DropIndex, IngestEntries};
use crate::store::engine::{Engine, EngineError, Family, SortedFile};
use crate::store::index::{
    Definition, GraphError, IndexSubject, LocalIndex, Progress, entry, stored_ids,
};

/// A piece of a build ends when its entries, or its rows, have these sizes. It becomes one file, so
/// the entries are sorted once in memory instead of one by one in the memtable.
const PIECE_ENTRY_BYTES: usize = 16 << 20;
const PIECE_ROW_BYTES: usize = 128 << 20;

/// How often a build offers its file while a checkpoint is being taken.
const CHECKPOINT_POLL: Duration = Duration::from_millis(100);

/// Why a step of an index's upkeep failed. It can be tried again.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum IndexError {
    #[error(transparent)]
    Read(#[from] EngineError),
    #[error(transparent)]
    Commit(#[from] CommitError),
    #[error(transparent)]
    Graph(#[from] GraphError),
}

impl ReplicaIndexes<'_> {
    /// Drops the local indexes that `snapshot` does not have, and creates those that are missing. An
    /// index of an ended table epoch or of another store id is created again.
    pub async fn follow(&self, snapshot: &Snapshot) -> Result<(), IndexError> {
        let tables = snapshot.keyspaces.values().flat_map(|keyspace| keyspace.tables.values());
        let mut missing: BTreeMap<IndexId, (&Table, IndexSubject)> = tables
            .flat_map(|table| {
                IndexSubject::all_of(table)
                    .map(move |subject| (subject.id(), (table.as_ref(), subject)))
            })
            .collect();
        let mut obsolete = stored_ids(self.replica.engine.as_ref())?;
        // These references keep the commit loop from freeing the graph of a dropped index.
        let locals = self.all();
        for local in &locals {
            let Definition { table: built, index: known, .. } = &local.definition;
            let is_current = missing.get(&local.id()).is_some_and(|(table, index)| {
                (table.id, table.epoch, index) == (built.id, built.epoch, known)
            });
            if is_current && !local.is_retired() && self.is_of_this_store(local) {
                missing.remove(&local.id());
                obsolete.remove(&local.id());
            } else {
                obsolete.insert(local.id());
            }
        }
        for id in obsolete {
            self.replica.commits.commit(DropIndex(id)).await?;
            self.replica.engine.maintenance().reclaim_range(Family::Derived, &entry::range(id))?;
            self.replica.garbage.add_emptied(Family::Derived, entry::range(id));
        }
        for (table, index) in missing.into_values() {
            self.create_index(table, index).await?;
        }
        Ok(())
    }

    /// Indexes the next rows. Returns `false` if the index was already built.
    pub async fn build_piece(&self, index: &Arc<LocalIndex>) -> Result<bool, IndexError> {
        let Some(rest) = index.unbuilt().filter(|_| !index.is_retired()) else { return Ok(false) };
        self.store_piece(self.index_piece(index, rest).await?).await?;
        Ok(true)
    }

    async fn create_index(&self, table: &Table, index: IndexSubject) -> Result<(), IndexError> {
        let store = self.replica.store_identity().store;
        // A vector index has no entries to build.
        let progress =
            Progress { cursor: index.similarity().is_none().then(Bytes::new), entries: 0 };
        let definition = Definition { store, table: table.clone(), index };
        let Some(index) = LocalIndex::new(definition, progress.clone()).map(Arc::new) else {
            return Ok(());
        };
        let create = CreateIndex(Arc::clone(&index), progress);
        plant!(self.replica.faults, BuildFirst, {
            if let Some(rest) = index.unbuilt() {
                let piece = self.index_piece(&index, rest).await?;
                tokio::time::sleep(Duration::from_millis(200)).await;
                self.replica.commits.commit(create).await.inspect_err(|_| index.retire())?;
                return self.store_piece(piece).await;
            }
        });
        let created = self.replica.commits.commit(create).await;
        plant!(self.replica.faults, KeepFailedIndex, return Ok(created?));
        // After a failure the commit loop may know the index, although its record is not stored.
        Ok(created.inspect_err(|_| index.retire())?)
    }

    async fn index_piece(
        &self,
        index: &Arc<LocalIndex>,
        rest: KeyRange,
    ) -> Result<IndexPiece, EngineError> {
        let engine = Arc::clone(&self.replica.engine);
        let index = Arc::clone(index);
        let rows_max = self.replica.piece_rows;
        let read = move || IndexPiece::read(engine.as_ref(), index, &rest, rows_max);
        self.replica.run_long(read).await.unwrap_or(Err(EngineError::Closed))
    }

    async fn store_piece(&self, piece: IndexPiece) -> Result<(), IndexError> {
        let IndexPiece { build, file, count } = piece;
        let index = Arc::clone(&build.index);
        let progress = build.progress.clone();
        if let Some(file) = file.map(Arc::new) {
            let ingest = || IngestEntries(Arc::clone(&index), Arc::clone(&file));
            while !self.replica.commits.commit(ingest()).await?? {
                tokio::time::sleep(CHECKPOINT_POLL).await;
            }
        }
        self.replica.commits.commit(build).await?;
        index.counts.add_written(count);
        index.set_progress(progress);
        Ok(())
    }
}

/// The entries of some rows. They are in the file, if there is one.
struct IndexPiece {
    build: BuildIndex,
    file: Option<SortedFile>,
    count: u64,
}

impl IndexPiece {
    /// Indexes the first rows of `rest`. The simulation limits their number, and always uses a file.
    fn read(
        engine: &dyn Engine,
        index: Arc<LocalIndex>,
        rest: &KeyRange,
        rows_max: Option<usize>,
    ) -> Result<Self, EngineError> {
        let mut left = rows_max.unwrap_or(usize::MAX);
        let mut entry_bytes = 0;
        let mut row_bytes = 0;
        let mut entries = Vec::new();
        let mut cursor = None;
        engine.scan_once(Family::Rows, rest, Order::Forward, &mut |key, value| {
            let key = Bytes::copy_from_slice(key);
            if left == 0 || entry_bytes >= PIECE_ENTRY_BYTES || row_bytes >= PIECE_ROW_BYTES {
                cursor = Some(key);
                return ControlFlow::Break(());
            }
            let before = entries.len();
            // A damaged row gets the entry that every search finds.
            _ = index.add_entries(&key, &Bytes::copy_from_slice(value), &mut entries);
            entry_bytes += entries[before..].iter().map(Bytes::len).sum::<usize>();
            (left, row_bytes) = (left - 1, row_bytes + key.len() + value.len());
            yield_between_rows();
            ControlFlow::Continue(())
        })?;
        entries.sort_unstable();
        entries.dedup();
        let count = entries.len() as u64;
        let mut file = None;
        if entry_bytes >= rows_max.map_or(FILE_BYTES_MIN, |_| 1) {
            let entries = std::mem::take(&mut entries);
            let mut rows = entries.iter().map(|entry| (entry.as_ref(), &[][..]));
            file =
                Some(engine.write_sorted(Family::Derived, entry::range(index.id()), &mut rows)?);
        }
        let progress = Progress { cursor, entries: index.counts.entries() + count };
        Ok(Self { build: BuildIndex { index, entries, progress }, file, count })
    }
}
