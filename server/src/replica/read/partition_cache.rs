//! A cache of small pages of single CQL partitions, such as the newest rows of a time series.
//!
//! Reading such a page from the engine takes an iterator and a seek in the memtable and in every
//! level. A hit is one lookup, and the page's digest is computed only once.
//!
//! Invariant: a page is served only if no commit has touched its CQL partition since before the
//! page was read; see [`WriteTracker`]. Writes do not update or evict pages, so they cost the same
//! whatever is cached. An outdated page stays until it is read again or evicted.

use std::hash::RandomState;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quick_cache::Weighter;
use quick_cache::unsync::{Cache, DefaultLifecycle};
use schema::{Conflict, KeyRange, Order};

use crate::memory::MemoryUse;
use crate::replica::{EncodedPage, FetchFailure, Reader, ReplicaCounters, ReplicaPage};
use crate::store::write_tracker::{ReadPoint, WriteTracker};

/// Larger pages are not cached, so that paging through a long partition evicts nothing.
const CACHED_BYTES_MAX: usize = 32 << 10;

/// The approximate overhead of an entry, in addition to its bounds and its rows.
const ENTRY_BYTES: usize = 384;

const SHARDS: usize = 32;

/// Which page of a replica is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageQuery {
    /// The conflict mode of the table.
    pub conflict: Conflict,
    /// The keys to read.
    pub range: KeyRange,
    /// The read direction.
    pub order: Order,
    /// The maximum number of rows.
    pub rows_max: u32,
    /// Whether to use [`Reader::seek_range`] instead of [`Reader::scan_range`].
    pub omits_shadowed: bool,
}

/// The cached pages of one replica.
pub(in crate::replica) struct PartitionCache {
    shards: [Mutex<Shard>; SHARDS],
}

type Shard = Cache<PageKey, CachedPage, PageWeight, RandomState>;

/// A [`PageQuery`] in one buffer, which is shared with no request.
type PageKey = Vec<u8>;

type CachedPage = (ReadPoint, Arc<EncodedPage>);

#[derive(Clone)]
struct PageWeight;

impl Reader<'_> {
    /// Reads a page, from the cache if possible.
    ///
    /// # Errors
    /// [`FetchFailure`] if a row is unreadable or the replica is fenced.
    pub fn page(&self, query: &PageQuery) -> Result<Arc<EncodedPage>, FetchFailure> {
        let PageQuery { conflict, ref range, order, rows_max, omits_shadowed } = *query;
        let read = || {
            if omits_shadowed {
                self.seek_range(range, order, rows_max)
            } else {
                self.scan_range(conflict, range, order, rows_max)
            }
        };
        let replica = self.replica;
        let (Some(cache), Some(tracker)) = (&replica.partitions, replica.engine.write_tracker())
        else {
            return read().map(Arc::new);
        };
        let Some(point) = tracker.point(range).filter(|_| !replica.is_fenced()) else {
            return read().map(Arc::new);
        };
        let key = query.key();
        if let Some(page) = cache.get(point.slot, &key, tracker) {
            ReplicaCounters::count(&replica.counters.partition_cache_hits, 1);
            return Ok(page);
        }
        let mut page = read()?;
        // Range tombstones share the buffer of a stored value, whose size is unknown here.
        if !page.heads().is_empty() || page.rows().len() > CACHED_BYTES_MAX {
            return Ok(Arc::new(page));
        }
        page.shrink();
        let page = Arc::new(page);
        cache.shard(point.slot).insert(key, (point, Arc::clone(&page)));
        Ok(page)
    }

    /// Decodes the result of [`Reader::page`].
    ///
    /// # Errors
    /// [`FetchFailure`] if a row is unreadable.
    pub fn decode(
        &self,
        query: &PageQuery,
        page: &EncodedPage,
    ) -> Result<ReplicaPage, FetchFailure> {
        let decoded = page.decode(query.conflict);
        decoded.map_err(|error| self.replica.counters.damaged(query.range.start(), &error))
    }
}

impl PageQuery {
    /// The conflict mode is left out, because the range names the table.
    fn key(&self) -> PageKey {
        let (start, end) = (self.range.start(), self.range.end().map_or(&[][..], Bytes::as_ref));
        let flags = [u8::from(self.order == Order::Reverse), u8::from(self.omits_shadowed)];
        [&flags, &self.rows_max.to_be_bytes()[..], &start.len().to_be_bytes(), start, end].concat()
    }
}

impl PartitionCache {
    /// Creates a cache that uses about `bytes_max` bytes at most.
    pub(in crate::replica) fn new(bytes_max: usize) -> Self {
        let shard = |_| {
            let (bytes, lifecycle) = ((bytes_max / SHARDS) as u64, DefaultLifecycle::default());
            Mutex::new(Cache::with(bytes, PageWeight, RandomState::new(), lifecycle))
        };
        Self { shards: std::array::from_fn(shard) }
    }

    /// Returns the memory that the cache uses.
    pub(in crate::replica) fn part(&self) -> MemoryUse {
        let sum = |of: fn(&Shard) -> u64| {
            usize::try_from((0..SHARDS).map(|at| of(&self.shard(at))).sum::<u64>()).unwrap_or(0)
        };
        MemoryUse::of_cache("partition_cache", sum(Shard::weight), sum(Shard::capacity))
    }

    fn get(&self, slot: usize, key: &PageKey, tracker: &WriteTracker) -> Option<Arc<EncodedPage>> {
        let shard = self.shard(slot);
        let (point, page) = shard.get(key)?;
        tracker.is_unwritten_since(*point).then(|| Arc::clone(page))
    }

    fn shard(&self, slot: usize) -> MutexGuard<'_, Shard> {
        self.shards[slot % SHARDS].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Weighter<PageKey, CachedPage> for PageWeight {
    fn weight(&self, key: &PageKey, (_, page): &CachedPage) -> u64 {
        (ENTRY_BYTES + key.len() + page.rows().len()) as u64
    }
}

#[cfg(test)]
mod tests;
