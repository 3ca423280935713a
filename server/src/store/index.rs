//! The secondary indexes and materialized views of one store. Each node indexes its own rows, and
//! entries are never replicated.
//!
//! | file | purpose |
//! | --- | --- |
//! | `entry` | the keys of entries |
//! | `record` | the stored definition of an index, and the progress of its build |
//! | `check` | compares entries with the rows that are stored now |
//! | `queue` | the entries that searches have found stale or expired |
//! | `gaps` | compacts the deleted entries that searches step over |
//! | `counts` | estimates the stale entries, and decides when a sweep is due |
//! | `vector_cache`, `changed_rows`, `graph` | the vectors of a vector index in memory |
//!
//! Invariant: every term of a stored row has an entry, once the build has passed that row. The
//! commit loop derives the entries from each batch, so no kind of write can bypass them. Extra
//! entries are allowed, so a write never reads the row that it replaces.
//! A row that a view's filter excludes has no term.

mod changed_rows;
mod check;
mod counts;
pub mod entry;
mod gaps;
mod graph;
mod queue;
mod record;
mod vector_cache;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use parking_lot::Mutex;
use schema::{CopyError, IndexId, Indexer, KeyRange, RowKey, TableEpoch, ViewFilter};

pub use self::changed_rows::ChangedRows;
pub use self::check::{RowCheck, UnreadableRow};
pub use self::counts::{EntryCounts, SweepStart};
pub use self::gaps::{GapMeter, Gaps};
pub use self::graph::{EXACT_VECTORS_MAX, GraphError};
pub use self::queue::EntryQueue;
pub use self::record::{Definition, IndexSubject, Progress, stored_ids};
pub use self::vector_cache::VectorCache;
use super::engine::{Batch, Engine, EngineError, Family, StoreOp};
use crate::faults::{Faults, plant};

/// A row whose entries would exceed either limit gets one entry that every search finds.
const ROW_ENTRIES_MAX: usize = 4_096;
const ROW_ENTRY_BYTES_MAX: usize = 1 << 20;

/// Once the entries of a batch have this size, each further row gets only that entry. The limits of
/// a batch count only the bytes of its rows, and a collection's entries can be many times larger.
const BATCH_ENTRY_BYTES_MAX: usize = 32 << 20;

/// See [`LocalIndex::is_clogged`].
const CLOGGING_ENTRIES: usize = 256;

type ByTable = BTreeMap<(TableEpoch, IndexId), Arc<LocalIndex>>;

/// The indexes that the commit loop maintains. Only mutations change the set.
#[derive(Debug, Default)]
pub struct Indexes(ArcSwap<ByTable>);

/// One index of one table epoch in one store.
#[derive(Debug)]
pub struct LocalIndex {
    /// What is indexed.
    pub definition: Definition,
    /// Derives terms and vectors from rows.
    pub indexer: Indexer,
    /// The estimated numbers of entries.
    pub counts: EntryCounts,
    /// Whether the next sweep must check all entries, as when a batch has left some to it.
    pub needs_full_sweep: AtomicBool,
    /// The vectors of a vector index. Such an index has no entries.
    pub vectors: ArcSwapOption<VectorCache>,
    /// The entries that searches have found stale.
    pub suspects: EntryQueue,
    /// The entries whose values searches have found expired.
    pub expired: EntryQueue,
    /// The time by which searches fill that queue. It has no effect on their results.
    pub expired_us: AtomicI64,
    /// The filter of a view. It is not stored, so excluded rows get extra entries until it is set.
    filter: OnceLock<Box<dyn ViewFilter>>,
    progress: Mutex<Progress>,
    is_retired: AtomicBool,
    /// Whether the log has a warning about rows that a view lacks.
    has_warned: AtomicBool,
}

impl Indexes {
    /// Loads the stored definitions, so that the first write after a start is already indexed.
    pub(super) fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let indexes = Self::default();
        for (definition, progress) in record::load(engine)? {
            if let Some(index) = LocalIndex::new(definition, progress) {
                // The changes before the start are unknown.
                index.counts.request_sweep();
                indexes.add(Arc::new(index));
            }
        }
        Ok(indexes)
    }

    /// Looks up an index of a table epoch.
    pub fn get(&self, table_epoch: TableEpoch, id: IndexId) -> Option<Arc<LocalIndex>> {
        self.0.load().get(&(table_epoch, id)).cloned()
    }

    /// Whether a table epoch has any index.
    pub fn has_table(&self, table: TableEpoch) -> bool {
        self.0.load().range((table, IndexId(0))..=(table, IndexId(u32::MAX))).next().is_some()
    }

    /// Returns all indexes.
    pub fn all(&self) -> Vec<Arc<LocalIndex>> {
        self.0.load().values().cloned().collect()
    }

    /// Adds an index. Its rows get entries from the pending batch on.
    pub(super) fn add(&self, index: Arc<LocalIndex>) {
        let mut all = ByTable::clone(&self.0.load());
        all.insert((index.table_epoch(), index.id()), index);
        self.0.store(Arc::new(all));
    }

    /// Ends the searches of an index that the pending batch drops. Its rows still get entries if that
    /// batch fails, because the record would then claim a complete index after a restart.
    pub(super) fn retire(&self, id: IndexId) {
        for index in self.0.load().values().filter(|index| index.id() == id) {
            index.retire();
        }
    }

    /// Forgets the indexes that a committed batch has dropped.
    pub(super) fn forget_dropped(&self, batch: &Batch) {
        if self.0.load().values().any(|index| index.is_dropped_by(batch)) {
            let mut all = ByTable::clone(&self.0.load());
            all.retain(|_, index| !index.is_dropped_by(batch));
            self.0.store(Arc::new(all));
        }
    }

    /// Adds the entries of a batch's rows to that batch.
    pub(super) fn stage(&self, batch: &mut Batch, faults: Faults) {
        let mut entries = Vec::new();
        let mut bytes = 0;
        self.for_each_change(batch, |index, key, change| {
            let value = match change {
                StoreOp::Put(value) => value,
                StoreOp::Merge(value) => {
                    plant!(faults, OperandsUnindexed, return);
                    value
                }
                StoreOp::Delete => return,
            };
            let before = entries.len();
            // A damaged value gets the entry that every search finds.
            _ = index.add_entries(key, value, &mut entries);
            let needed = entries.len() - before;
            if needed > 1 && bytes > BATCH_ENTRY_BYTES_MAX && !index.is_view() {
                entries.truncate(before);
                entries.push(entry::key(index.id(), None, key));
                index.needs_full_sweep.store(true, Ordering::Relaxed);
            }
            bytes += entries[before..].iter().map(Bytes::len).sum::<usize>();
            index.counts.add_written((entries.len() - before) as u64);
            // A change counts once for each of its entries, and `committed` adds the first.
            index.counts.add_outdated(needed.saturating_sub(1) as u64);
        });
        for entry in entries {
            batch.put(Family::Derived, entry, Bytes::new());
        }
    }

    /// Tells the indexes about a batch that is now visible, and not yet acknowledged.
    pub(super) fn committed(&self, batch: &Batch) {
        self.for_each_change(batch, |index, key, _| {
            // A sweep that began before this point may not have seen the change.
            index.counts.add_outdated(1);
            if let Some(cache) = &*index.vectors.load() {
                cache.changed().note(key);
            }
        });
        for (_, removed) in batch.removed().filter(|(family, _)| *family == Family::Rows) {
            let mut touched = self.all();
            touched.retain(|index| !index.table_epoch().range().within(removed).is_empty());
            for index in touched {
                // The number of removed rows is unknown.
                index.counts.request_sweep();
                if let Some(cache) = &*index.vectors.load() {
                    cache.note_removal(removed);
                }
            }
        }
    }

    fn for_each_change(&self, batch: &Batch, mut visit: impl FnMut(&LocalIndex, &Bytes, &StoreOp)) {
        let all = self.0.load();
        if all.is_empty() {
            return;
        }
        for (key, change) in batch.changes(Family::Rows) {
            let Some(table) = TableEpoch::of_key(key) else { continue };
            for (_, index) in all.range((table, IndexId(0))..=(table, IndexId(u32::MAX))) {
                if !index.is_dropped_by(batch) {
                    visit(index, key, change);
                }
            }
        }
    }
}

impl LocalIndex {
    /// Returns `None` if the definition is inconsistent.
    pub fn new(definition: Definition, progress: Progress) -> Option<Self> {
        Some(Self {
            indexer: match &definition.index {
                IndexSubject::Index(index) => Indexer::new(&definition.table, index)?,
                IndexSubject::View(_, _, key) => Indexer::of_view(&definition.table, key)?,
            },
            definition,
            counts: EntryCounts::new(progress.entries),
            needs_full_sweep: AtomicBool::new(false),
            vectors: ArcSwapOption::empty(),
            filter: OnceLock::new(),
            progress: Mutex::new(progress),
            suspects: EntryQueue::default(),
            expired: EntryQueue::default(),
            expired_us: AtomicI64::new(i64::MIN),
            is_retired: AtomicBool::new(false),
            has_warned: AtomicBool::new(false),
        })
    }

    /// The index id.
    pub fn id(&self) -> IndexId {
        self.definition.index.id()
    }

    /// The table epoch whose rows are indexed.
    pub fn table_epoch(&self) -> TableEpoch {
        self.definition.table.table_epoch()
    }

    /// Makes a sweep due that checks all entries.
    pub fn request_full_sweep(&self) {
        self.needs_full_sweep.store(true, Ordering::Relaxed);
        self.counts.request_sweep();
    }

    /// Ends the searches of the index. The node drops it when it next follows the schema.
    pub fn retire(&self) {
        self.is_retired.store(true, Ordering::Release);
    }

    /// Whether the index is being dropped. Its entries may then be incomplete.
    pub fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    fn is_dropped_by(&self, batch: &Batch) -> bool {
        self.is_retired()
            && batch.get(Family::Derived, &Definition::key(self.id())) == Some(&StoreOp::Delete)
    }

    /// The keys of the rows that the build has not indexed yet, or `None` if it has ended.
    pub fn unbuilt(&self) -> Option<KeyRange> {
        let cursor = self.progress.lock().cursor.clone()?;
        Some(self.table_epoch().range().within(&KeyRange::from(cursor)))
    }

    /// Records progress that is committed.
    pub fn set_progress(&self, progress: Progress) {
        *self.progress.lock() = progress;
    }

    /// Appends the keys of the entries that a stored value or a merge operand needs.
    ///
    /// # Errors
    /// The value is damaged. The entry that every search finds is appended nevertheless.
    pub fn add_entries(
        &self,
        key: &Bytes,
        value: &Bytes,
        entries: &mut Vec<Bytes>,
    ) -> Result<(), CopyError> {
        if self.definition.index.similarity().is_some() {
            return Ok(());
        }
        if self.is_view() {
            return self.add_view_entries(key, value, entries);
        }
        let first = entries.len();
        let mut count = 0;
        let mut bytes = 0;
        let fits = |count, bytes| count <= ROW_ENTRIES_MAX && bytes <= ROW_ENTRY_BYTES_MAX;
        let read = self.indexer.terms(key, value, &mut |term| {
            (count, bytes) = (count + 1, bytes + key.len() + term.len());
            if fits(count, bytes) {
                entries.push(entry::key(self.id(), Some(term), key));
            }
        });
        if read.is_err() || !fits(count, bytes) {
            entries.truncate(first);
            entries.push(entry::key(self.id(), None, key));
        }
        read
    }

    /// Whether the entries are those of a materialized view.
    pub fn is_view(&self) -> bool {
        matches!(self.definition.index, IndexSubject::View(..))
    }

    /// Sets the filter of a view, unless it has one. A sweep deletes the entries that it excludes.
    pub fn set_filter(&self, filter: Box<dyn ViewFilter>) {
        if self.filter.set(filter).is_ok() {
            self.counts.request_sweep();
        }
    }

    /// Whether this is a view whose filter excludes the row.
    pub fn excludes(&self, key: &Bytes) -> bool {
        let Some(filter) = self.filter.get() else { return false };
        RowKey::read(key.clone()).is_ok_and(|key| filter.excludes(&key))
    }

    /// A row has at most one entry per version. These have no limit of their own, because the entry
    /// for any term has no place in a view's order.
    fn add_view_entries(
        &self,
        key: &Bytes,
        value: &Bytes,
        entries: &mut Vec<Bytes>,
    ) -> Result<(), CopyError> {
        if self.excludes(key) {
            return Ok(());
        }
        let read = self.indexer.terms(key, value, &mut |term| {
            if !term.is_empty() {
                entries.push(entry::key_of_view(self.id(), Some(term), key));
            } else if !self.has_warned.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    view = self.definition.index.name(),
                    "the view omits rows whose values are too long for its key, or are empty"
                );
            }
        });
        read.inspect_err(|_| entries.push(entry::key_of_view(self.id(), None, key)))
    }

    /// Whether searches pass so many stale entries that deleting them costs less. That happens if
    /// an index or a view is used as a queue.
    pub fn is_clogged(&self) -> bool {
        self.suspects.count() >= CLOGGING_ENTRIES
    }
}
