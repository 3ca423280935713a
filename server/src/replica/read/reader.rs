//! Decides on which thread a local read waits for the disk.
//!
//! ```text
//! fast disk   the caller's thread, from any tier
//! slow disk   the caller's thread, from the caches ── miss ──> again, in the disk pool
//! ```
//!
//! Invariant: the result of a read that has missed the caches is discarded.
//!
//! Invariant: all parts of a read show the same commit; see [`Reader::at_one_instant`].

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use repair::cells::{Kind, kind_of};
use schema::{KeyRange, Order, RowKey};

use super::page::PAGE_BYTES_MAX;
use crate::faults::plant;
use crate::replica::{DiskPool, FetchFailure, Replica};
use crate::row_list::RowList;
use crate::store::cache::range_index::{IndexedSnapshot, RangeIndex};
use crate::store::engine::{EngineError, Family, Tier, Visitor};

/// Reads the committed rows of a replica from one tier of its store.
pub struct Reader<'a> {
    pub(in crate::replica) replica: &'a Replica,
    pub(super) tier: Tier,
    has_missed: Cell<bool>,
    /// The limit of [`Reader::within`], and the bytes that were read so far.
    bytes_max: Cell<usize>,
    bytes: Cell<usize>,
}

/// Where one part of a read gets its data.
#[derive(Clone, Copy)]
pub(super) enum ReadSource<'a> {
    /// The latest commit, through the caches.
    Latest,
    Snapshot(&'a IndexedSnapshot<'a>),
}

/// A read has stopped because it needs more memory than was reserved for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverLimit {
    /// The size at which it has stopped.
    pub bytes: usize,
}

/// Rows that a write will read in the commit loop, and that are on a slow disk. They are loaded into
/// the caches first, because all writes wait while the commit loop reads.
pub(in crate::replica) struct Prefetch<'a> {
    replica: &'a Replica,
    pool: &'a Arc<DiskPool>,
    keys: Vec<Bytes>,
}

impl Prefetch<'_> {
    /// Loads the rows, and then calls `submit`, which queues a write of `bytes`.
    pub(in crate::replica) fn then(self, bytes: usize, submit: impl FnOnce() + Send + 'static) {
        let engine = Arc::clone(&self.replica.engine);
        let keys = self.keys;
        self.replica.counters.pooled_reads.increment();
        // After an error the commit loop fails in the same way, and reports it.
        let load =
            move || _ = keys.iter().try_for_each(|key| engine.get(Family::Rows, key).map(drop));
        self.pool.run_before(load, bytes, submit);
    }
}

impl Reader<'_> {
    /// Runs `read`, and stops it once its rows exceed `bytes_max`. Any result is then discarded.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn within<T>(
        &self,
        bytes_max: usize,
        read: impl FnOnce(&Self) -> Result<T, FetchFailure>,
    ) -> Result<Result<T, OverLimit>, FetchFailure> {
        self.bytes_max.set(bytes_max);
        let found = read(self);
        match self.bytes.get() {
            bytes if bytes > bytes_max => Ok(Err(OverLimit { bytes })),
            _ => found.map(Ok),
        }
    }

    /// Runs a further, optional part of a read. Returns `None`, and does not count the part, if it
    /// takes the whole read over `bytes_max` or over its own limit.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn while_within<T>(
        &self,
        bytes_max: usize,
        read: impl FnOnce(&Self) -> Result<T, FetchFailure>,
    ) -> Result<Option<T>, FetchFailure> {
        let limit = self.bytes_max.get();
        let before = self.bytes.take();
        let found = self.within(bytes_max.min(limit).saturating_sub(before), read).map(Result::ok);
        self.bytes_max.set(limit);
        self.bytes.set(before + if matches!(found, Ok(Some(_))) { self.bytes.get() } else { 0 });
        found
    }

    /// Runs a read of several parts of the CQL partition of `key`, so that all show one commit.
    ///
    /// A snapshot bypasses the caches. The read therefore uses the latest data first, and is
    /// repeated on a snapshot only if a write of the partition may have become visible meanwhile.
    pub(super) fn at_one_instant<T>(
        &self,
        key: &RowKey,
        read: impl Fn(ReadSource<'_>) -> Result<T, FetchFailure>,
    ) -> Result<T, FetchFailure> {
        let engine = self.replica.engine.as_ref();
        let bytes = self.bytes.get();
        // Both positions are taken before the read, so that a commit during the read shows.
        let tracker = self.replica.write_tracker().map(|tracker| (tracker, tracker.finished()));
        let sequence = engine.sequence();
        let found = read(ReadSource::Latest)?;
        if engine.sequence() == sequence
            || tracker
                .is_some_and(|(tracker, finished)| tracker.is_key_unwritten(key.as_ref(), finished))
        {
            return Ok(found);
        }
        drop(found);
        // The discarded result must not count towards the limit of the read.
        self.bytes.set(bytes);
        let index = self.replica.range_index();
        let snapshot = RangeIndex::snapshot(index, engine, self.tier, &key.partition().range());
        read(ReadSource::Snapshot(&snapshot.map_err(|error| self.failed(key.as_ref(), &error))?))
    }

    /// The size at which a page ends. A page that the limit ends early always exceeds it.
    pub(super) fn page_bytes_max(&self) -> usize {
        PAGE_BYTES_MAX.min(self.bytes_max.get().saturating_add(1))
    }

    /// Counts bytes that were read. Fails if they exceed the limit.
    pub(super) fn count(&self, bytes: usize) -> Result<(), FetchFailure> {
        self.bytes.set(self.bytes.get().saturating_add(bytes));
        if self.bytes.get() > self.bytes_max.get() { Err(FetchFailure) } else { Ok(()) }
    }

    /// Like [`Self::count`] for the total size of a read, parts of which may have been counted.
    pub(super) fn count_total(&self, bytes: usize) -> Result<(), FetchFailure> {
        self.count(bytes.saturating_sub(self.bytes.get()))
    }

    /// Stops counting bytes that the read has dropped.
    pub(in crate::replica) fn release(&self, bytes: usize) {
        self.bytes.set(self.bytes.get().saturating_sub(bytes));
    }

    /// Records why the engine could not read at `key`.
    pub(super) fn failed(&self, key: &[u8], error: &EngineError) -> FetchFailure {
        if *error == EngineError::NotCached {
            self.has_missed.set(true);
            return FetchFailure;
        }
        self.replica.counters.damaged(key, error)
    }

    /// Scans forward without filling the caches.
    pub(in crate::replica) fn scan_once(
        &self,
        family: Family,
        range: &KeyRange,
        visit: &mut Visitor<'_>,
    ) -> Result<(), FetchFailure> {
        let engine = &self.replica.engine;
        let scanned = match self.tier {
            Tier::Cache => engine.scan_in(Tier::Cache, family, range, Order::Forward, visit),
            Tier::Disk => engine.scan_once(family, range, Order::Forward, visit),
        };
        scanned.map_err(|error| self.failed(range.start(), &error))
    }

    pub(in crate::replica) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, FetchFailure> {
        self.get_from(ReadSource::Latest, key)
    }

    pub(super) fn get_from(
        &self,
        source: ReadSource<'_>,
        key: &[u8],
    ) -> Result<Option<Bytes>, FetchFailure> {
        let found = match source {
            ReadSource::Latest => self.replica.engine.get_in(self.tier, Family::Rows, key),
            ReadSource::Snapshot(snapshot) => snapshot.rows.get(key),
        };
        plant!(self.replica.faults, MissMeansAbsent, {
            if matches!(found, Err(EngineError::NotCached)) {
                return Ok(None);
            }
        });
        plant!(self.replica.faults, LargeMeansAbsent, {
            if matches!(&found, Ok(Some(value)) if value.len() > self.bytes_max.get()) {
                return Ok(None);
            }
        });
        match found {
            Ok(found) => self.count(found.as_ref().map_or(0, Bytes::len)).map(|()| found),
            Err(error) => Err(self.failed(key, &error)),
        }
    }
}

impl Replica {
    /// Returns a reader that blocks its thread on the disk. Requests of clients use [`Self::read`].
    pub fn reader(&self) -> Reader<'_> {
        let has_missed = Cell::new(false);
        let bytes = Cell::new(0);
        let bytes_max = Cell::new(usize::MAX);
        Reader { replica: self, tier: Tier::Disk, has_missed, bytes_max, bytes }
    }

    /// Runs `read` at once. Returns `None` if it would have to wait for a slow disk.
    pub fn read_now<T>(&self, read: impl FnOnce(&Reader<'_>) -> T) -> Option<T> {
        let tier = self.pool_if_slow().map_or(Tier::Disk, |_| Tier::Cache);
        let reader = Reader { tier, ..self.reader() };
        let found = read(&reader);
        (!reader.has_missed.get()).then_some(found)
    }

    /// Runs `read` at once if possible, and otherwise in the disk pool.
    ///
    /// # Errors
    /// Those of `read`, or the node is shutting down.
    pub async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl Fn(&Reader<'_>) -> Result<T, FetchFailure> + Send + 'static,
    ) -> Result<T, FetchFailure> {
        if let Some(found) = self.read_now(&read) {
            return found;
        }
        self.counters.pooled_reads.increment();
        let pool = self.disk_pool.as_ref().ok_or(FetchFailure)?;
        let replica = Arc::clone(self);
        Box::pin(pool.run(move || read(&replica.reader()))).await.ok_or(FetchFailure)?
    }

    /// Whether a local read may currently have to wait in the disk pool.
    pub fn has_slow_disk(&self) -> bool {
        self.pool_if_slow().is_some()
    }

    /// Loads the local rows that merging a [`RowList`] will read from a slow disk. A write's own
    /// prefetch gives up too early for many rows, and the commit loop would then read them.
    pub async fn prefetch_bulk(&self, list: Bytes) {
        let Some(pool) = self.pool_if_slow() else { return };
        let _permit = pool.bulk.acquire().await;
        let engine = Arc::clone(&self.engine);
        let load = move || {
            let rows = RowList::entries(&list).map_while(|row| row);
            let mut read = rows.filter(|(_, row)| matches!(kind_of(row), Some(Kind::Siblings)));
            // After an error the commit loop fails in the same way, and reports it.
            _ = read.try_for_each(|(key, _)| engine.get(Family::Rows, key).map(drop));
        };
        pool.run_long(load).await;
    }

    /// Waits until the writes that wait for a prefetch have been queued.
    pub async fn drain_prefetches(&self) {
        if let Some(pool) = &self.disk_pool {
            pool.drain().await;
        }
    }

    /// Returns the prefetch for a write that reads `keys`, if it needs one.
    pub(in crate::replica) fn prefetch<'k>(
        &self,
        keys: impl Iterator<Item = &'k Bytes>,
    ) -> Option<Prefetch<'_>> {
        let pool = self.pool_if_slow()?;
        let is_missing = |key: &&Bytes| {
            self.engine.get_in(Tier::Cache, Family::Rows, key) == Err(EngineError::NotCached)
        };
        let keys: Vec<Bytes> = keys.filter(is_missing).cloned().collect();
        (!keys.is_empty()).then_some(Prefetch { replica: self, pool, keys })
    }

    fn pool_if_slow(&self) -> Option<&Arc<DiskPool>> {
        self.disk_pool.as_ref().filter(|_| self.engine.is_disk_slow())
    }
}
