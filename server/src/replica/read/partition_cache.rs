//! A cache of small pages of single CQL partitions, such as the newest rows of a time series.
//!
//! Reading such a page from the engine takes an iterator and a seek in the memtable and in every
//! level. A hit is one lookup. Commits update the cached pages (`update`), so the cache also serves
//! partitions that are being written.
//!
//! Invariant: a page that is served equals the page that the engine would return. It is added only
//! if no commit has touched its token during its read, and it is not served while one does; see
//! [`WriteTracker`].

mod update;

use std::hash::RandomState;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use quick_cache::Weighter;
use quick_cache::unsync::{Cache, DefaultLifecycle};
use schema::{Conflict, KeyRange, Order};

use self::update::{PageUpdate, RowChange, update};
use super::seek::can_seek;
use crate::memory::MemoryUse;
use crate::replica::{EncodedPage, FetchFailure, Reader};
use crate::store::cache::write_tracker::{CommitObserver, KeyHead, ReadPoint, WriteTracker};
use crate::store::engine::{Batch, Family};

/// Larger pages are not cached, so that paging through a long partition evicts nothing.
const CACHED_BYTES_MAX: usize = 32 << 10;

/// The number of pages that are cached for one token. Each write of that token checks all of them.
const PAGES_MAX: usize = 4;

/// A page is evicted once the commits since its last read have cost more than this. A read from the
/// engine is then cheaper. Checking a page costs 1, and changing it costs [`UPDATE_COST`].
const UNREAD_COST_MAX: u8 = 64;
const UPDATE_COST: u8 = 8;

/// The approximate overhead of a page, in addition to its bounds and its rows.
const ENTRY_BYTES: usize = 512;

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

/// The pages of each token, least recently used first.
type Shard = Cache<KeyHead, Vec<CachedPage>, PageWeight, RandomState>;

struct CachedPage {
    query: PageQuery,
    page: Arc<EncodedPage>,
    /// The point before the page was read from the engine.
    point: ReadPoint,
    /// See [`UNREAD_COST_MAX`].
    unread_cost: u8,
}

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
        let (Some(cache), Some(tracker)) = (&replica.partitions, replica.write_tracker()) else {
            return read().map(Arc::new);
        };
        let point = tracker.point(range).filter(|_| !replica.is_fenced());
        let Some((point, head)) = point.zip(range.start().first_chunk()) else {
            return read().map(Arc::new);
        };
        if let Some(page) = cache.get(head, query, tracker) {
            replica.counters.partition_cache_hits.increment();
            return Ok(page);
        }
        let mut page = read()?;
        // Range tombstones share the buffer of a stored value, whose size is unknown here.
        if !page.heads().is_empty() || page.rows().len() > CACHED_BYTES_MAX {
            return Ok(Arc::new(page));
        }
        page.shrink();
        let page = Arc::new(page);
        cache.insert(head, CachedPage::new(query, &page, point), tracker);
        Ok(page)
    }
}

impl PageQuery {
    /// Whether the page is one that only [`Reader::seek_range`] returns.
    fn seeks(&self) -> bool {
        self.omits_shadowed && can_seek(&self.range, self.order)
    }
}

impl PartitionCache {
    /// Creates a cache that uses about `bytes_max` bytes at most.
    pub(in crate::replica) fn new(bytes_max: usize) -> Self {
        let shard = |_| {
            let bytes = (bytes_max / SHARDS) as u64;
            let lifecycle = DefaultLifecycle::default();
            Mutex::new(Cache::with(bytes, PageWeight, RandomState::new(), lifecycle))
        };
        Self { shards: std::array::from_fn(shard) }
    }

    /// Returns the memory that the cache uses.
    pub(in crate::replica) fn part(&self) -> MemoryUse {
        let sum = |of: fn(&Shard) -> u64| {
            usize::try_from(self.shards.iter().map(|shard| of(&shard.lock())).sum::<u64>())
                .unwrap_or(0)
        };
        MemoryUse::of_cache("partition_cache", sum(Shard::weight), sum(Shard::capacity))
    }

    fn get(
        &self,
        head: &KeyHead,
        query: &PageQuery,
        tracker: &WriteTracker,
    ) -> Option<Arc<EncodedPage>> {
        let mut shard = self.shard_of(head);
        let mut pages = shard.get_mut(head)?;
        let at = pages.iter().position(|page| page.query == *query)?;
        pages[at..].rotate_left(1);
        let cached = pages.last_mut()?;
        cached.unread_cost = 0;
        tracker.is_observed_since(cached.point).then(|| Arc::clone(&cached.page))
    }

    fn insert(&self, head: &KeyHead, cached: CachedPage, tracker: &WriteTracker) {
        let mut shard = self.shard_of(head);
        // A commit that starts after this check needs the lock, so it will find the page.
        if !tracker.is_unwritten_since(cached.point) {
            return;
        }
        let mut pages = take_pages(&mut shard, head).unwrap_or_default();
        pages.retain(|page| page.query != cached.query);
        pages.drain(..pages.len().saturating_sub(PAGES_MAX - 1));
        pages.reserve_exact(1);
        pages.push(cached);
        shard.insert(*head, pages);
    }

    /// Applies all changes that one commit has made to a token.
    fn apply(&self, head: &KeyHead, changes: &[RowChange<'_>], is_committed: bool) {
        let mut shard = self.shard_of(head);
        let Some(mut pages) = take_pages(&mut shard, head) else { return };
        pages.retain_mut(|cached| is_committed && cached.apply(changes));
        // Unlike a change in place, this evicts other entries if the pages have grown.
        if pages.is_empty() || shard.replace(*head, pages, true).is_err() {
            shard.remove(head);
        }
    }

    fn shard_of(&self, head: &KeyHead) -> MutexGuard<'_, Shard> {
        let [.., low_token_byte] = *head;
        self.shards[usize::from(low_token_byte) % SHARDS].lock()
    }
}

impl CommitObserver for PartitionCache {
    fn on_commit(&self, batch: &Batch, is_committed: bool) {
        fn head_of<'a>((key, _): &RowChange<'a>) -> Option<&'a KeyHead> {
            key.first_chunk()
        }
        let changes: Vec<_> = batch.changes(Family::Rows).collect();
        for changes in changes.chunk_by(|one, next| head_of(one) == head_of(next)) {
            if let Some(head) = head_of(&changes[0]) {
                self.apply(head, changes, is_committed);
            }
        }
    }
}

impl CachedPage {
    fn new(query: &PageQuery, page: &Arc<EncodedPage>, point: ReadPoint) -> Self {
        // The bounds may share the buffer of a request.
        let copy = |bound: &Bytes| Bytes::copy_from_slice(bound);
        let range = KeyRange::new(copy(query.range.start()), query.range.end().map(copy));
        let query = PageQuery { range, ..*query };
        Self { query, page: Arc::clone(page), point, unread_cost: 0 }
    }

    /// Returns whether the page stays in the cache.
    fn apply(&mut self, changes: &[RowChange<'_>]) -> bool {
        self.unread_cost += match update(&self.query, &self.page, changes) {
            PageUpdate::Unchanged => 1,
            PageUpdate::Changed(page) => {
                self.page = Arc::new(page);
                UPDATE_COST
            }
            PageUpdate::Evict => return false,
        };
        self.unread_cost <= UNREAD_COST_MAX
    }

    fn bytes(&self) -> usize {
        let range = &self.query.range;
        ENTRY_BYTES
            + range.start().len()
            + range.end().map_or(0, Bytes::len)
            + self.page.rows().len()
    }
}

impl Weighter<KeyHead, Vec<CachedPage>> for PageWeight {
    fn weight(&self, _: &KeyHead, pages: &Vec<CachedPage>) -> u64 {
        pages.iter().map(CachedPage::bytes).sum::<usize>().max(1) as u64
    }
}

/// Takes the pages out of their entry, which keeps its place in the eviction order.
fn take_pages(shard: &mut Shard, head: &KeyHead) -> Option<Vec<CachedPage>> {
    shard.peek_mut(head).map(|mut pages| std::mem::take(&mut *pages))
}

#[cfg(test)]
mod tests;
