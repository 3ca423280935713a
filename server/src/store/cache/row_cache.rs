//! A cache of frequently read rows, in front of any engine.
//!
//! An engine read searches the memtable and merges the row's operands, whereas a cache hit is one
//! lookup. A merge into a recently read row is folded into the cached value, so that the next read
//! finds one value and not a chain of operands. If the row is too large for that, its entry joins
//! a few operands into one, and the next read merges that.
//!
//! ```text
//! get     hit ─> return          miss ─> engine ─> cache, unless a commit intervened
//! commit  mark the rows ─> engine ─> update the cached rows
//!         (marked rows are read from the engine)
//!         a range deletion is recorded first, and evicts each of its rows at the next lookup
//!         (no row is added to the cache until that commit has ended)
//! ```
//!
//! Invariant: reads of a row are monotonic. Once a commit may be visible, no reader gets the
//! previous value. Anti-entropy and repair bypass the cache with [`Engine::get_stored`]. The cache
//! is limited to its configured size, and never holds rows larger than [`LARGE_BYTES_MAX`].

use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use foldhash::SharedSeed;
use foldhash::fast::FoldHasher;
use hashbrown::HashTable;
use parking_lot::{Mutex, MutexGuard};
use schema::{KeyRange, Order};

use super::range_index::RangeIndex;
use super::write_tracker::WriteTracker;
use crate::faults::{Faults, plant};
use crate::memory::MemoryUse;
use crate::store::engine::{
    Batch, Durability, Engine, EngineError, Family, Maintenance, RowSnapshot, RowSpan, SortedFile,
    SortedRows, StoreOp, Tier, Visitor,
};
use crate::store::merge::merge;

/// A larger row is *large*: only a read adds it to the cache, and a merge evicts it.
const SMALL_BYTES_MAX: usize = 8 << 10;

/// A large row is cached only up to this size, and only if a shard can hold this many of them.
const LARGE_BYTES_MAX: usize = 256 << 10;
const LARGE_ROWS_MIN: usize = 16;

/// Merges are not folded into larger rows, because each would write the whole row to the WAL.
const JOINED_BYTES_MAX: usize = 1 << 10;

/// A row is evicted at the merge after this many without a read, because each copies its entry.
const UNREAD_MERGES_MAX: u8 = 16;

/// The approximate overhead of an entry, in addition to its key and value.
const ENTRY_BYTES: usize = 128;

const SHARDS: usize = 64;

/// The write tracker gets one slot for this many bytes of the cache, up to [`SLOTS_MAX`].
const BYTES_PER_SLOT: usize = 512;
const SLOTS_MAX: usize = 1 << 20;

/// The cache is cleared after this many range deletions.
const REMOVED_MAX: u16 = 256;

/// An engine with a row cache in front of it.
pub struct RowCache {
    engine: Arc<dyn Engine>,
    shards: [Mutex<Shard>; SHARDS],
    shard_bytes_max: usize,
    /// Larger rows are not cached.
    row_bytes_max: usize,
    hash_seed: u64,
    shared_seed: SharedSeed,
    hits: AtomicU64,
    range_index: RangeIndex,
    write_tracker: WriteTracker,
    faults: Faults,
}

#[derive(Default)]
struct Shard {
    rows: HashTable<Entry>,
    /// The eviction generation. It advances when half of the shard's capacity has been used in it.
    /// Entries that were not used in the ending generation are then evicted.
    round: u32,
    /// The size of the entries used in this generation.
    used_bytes: usize,
    /// The size of those that the last generation has left. Some are in both.
    kept_bytes: usize,
    /// Incremented by every commit that changes a row in this shard.
    changes: u64,
    /// Hashes of the rows that are being committed.
    marked: Vec<u64>,
    /// Deleted ranges, oldest first. Evicting their rows eagerly would stall the commit loop.
    removed: Vec<KeyRange>,
    /// The number of range deletions that are being committed.
    removing: usize,
}

struct Entry {
    hash: u64,
    /// The key, the value and then the operand, so that a hit finds them in adjacent memory.
    data: Bytes,
    key_len: usize,
    /// The length of an operand that is committed but not yet merged into the value, or 0.
    operand_len: usize,
    /// The number of merges that make up this operand.
    merges: u8,
    /// Whether the row exists.
    has_value: bool,
    /// Whether it was read since it was last written.
    is_read: bool,
    /// The generation in which it was last used.
    round: u32,
    /// How many of the shard's deleted ranges are known not to affect it.
    outlived: u16,
}

impl Entry {
    fn is_of(&self, hash: u64, key: &[u8]) -> bool {
        self.hash == hash && self.data[..self.key_len] == *key
    }

    /// Returns the row, after merging the operand into it as the engine would.
    fn value(&mut self) -> Option<Bytes> {
        if self.operand_len > 0 {
            let (key, rest) = self.data.split_at(self.key_len);
            let (value, operand) = rest.split_at(rest.len() - self.operand_len);
            self.data = [key, &merge(Some(value), &[operand]).value].concat().into();
            self.operand_len = 0;
            self.merges = 0;
        }
        self.has_value.then(|| self.data.slice(self.key_len..))
    }

    /// Applies a committed change. Returns `false` if the entry must be evicted instead.
    fn apply(&mut self, key: &[u8], change: &StoreOp, row_bytes_max: usize) -> bool {
        let added = change.bytes().len();
        let fits = match change {
            StoreOp::Put(_) if self.has_value => added <= row_bytes_max,
            // Many writes look for their row first. That does not show that anybody will read it.
            StoreOp::Put(_) => added <= SMALL_BYTES_MAX,
            StoreOp::Merge(_) => {
                let is_small = self.data.len() - self.key_len + added <= SMALL_BYTES_MAX;
                self.has_value && self.merges < UNREAD_MERGES_MAX && added > 0 && is_small
            }
            StoreOp::Delete => true,
        };
        if fits {
            match change {
                StoreOp::Put(value) => self.replace(key, Some(value)),
                StoreOp::Merge(operand) => self.add_operand(operand),
                StoreOp::Delete => self.replace(key, None),
            }
            self.is_read = false;
        }
        fits
    }

    fn replace(&mut self, key: &[u8], value: Option<&Bytes>) {
        self.data = entry_data(key, value);
        self.operand_len = 0;
        self.merges = 0;
        self.has_value = value.is_some();
    }

    fn add_operand(&mut self, operand: &[u8]) {
        let (row, earlier) = self.data.split_at(self.data.len() - self.operand_len);
        let joined = (!earlier.is_empty()).then(|| merge(None, &[earlier, operand]).value);
        let operand = joined.as_deref().unwrap_or(operand);
        self.data = [row, operand].concat().into();
        self.operand_len = operand.len();
        self.merges += 1;
    }

    fn bytes(&self) -> usize {
        self.data.len() + ENTRY_BYTES
    }
}

impl Shard {
    fn find(&mut self, hash: u64, key: &[u8]) -> Option<&mut Entry> {
        let outlived = self.removals();
        let found = self.rows.find_entry(hash, |entry| entry.is_of(hash, key)).ok()?;
        if self.removed[found.get().outlived.into()..].iter().any(|range| range.contains(key)) {
            found.remove();
            return None;
        }
        let entry = found.into_mut();
        entry.outlived = outlived;
        if entry.round != self.round {
            entry.round = self.round;
            self.used_bytes += entry.bytes();
        }
        Some(entry)
    }

    fn removals(&self) -> u16 {
        u16::try_from(self.removed.len()).expect("they are bounded")
    }

    /// Invalidates the rows of a range that is about to be deleted.
    fn forget(&mut self, range: &KeyRange) {
        self.changes += 1;
        self.removing += 1;
        if self.removals() < REMOVED_MAX {
            self.removed.push(range.clone());
        } else {
            self.removed.clear();
            self.rows.clear();
            (self.used_bytes, self.kept_bytes) = (0, 0);
        }
    }

    /// Caches a row, unless it would take more than half of the shard.
    fn insert(&mut self, entry: Entry, bytes_max: usize) {
        self.remove(entry.hash, &entry.data[..entry.key_len]);
        if entry.bytes() > bytes_max / 2 {
            return;
        }
        let bytes = entry.bytes();
        self.rows.insert_unique(entry.hash, entry, |entry| entry.hash);
        self.count_used(bytes, bytes_max);
    }

    /// Counts `bytes` as used, and evicts the unused entries if that ends the generation.
    fn count_used(&mut self, bytes: usize, bytes_max: usize) {
        self.used_bytes += bytes;
        if self.used_bytes > bytes_max / 2 {
            // A hit ends no generation, so more than half of the shard may have been used.
            let kept_bytes_max = bytes_max / 2 + bytes;
            self.kept_bytes = 0;
            self.rows.retain(|entry| {
                let fits = self.kept_bytes + entry.bytes() <= kept_bytes_max;
                let is_kept = fits && entry.round == self.round;
                self.kept_bytes += if is_kept { entry.bytes() } else { 0 };
                is_kept
            });
            self.round = self.round.wrapping_add(1);
            self.used_bytes = 0;
        }
    }

    fn remove(&mut self, hash: u64, key: &[u8]) {
        if let Ok(entry) = self.rows.find_entry(hash, |entry| entry.is_of(hash, key)) {
            entry.remove();
        }
    }
}

impl RowCache {
    /// Wraps `engine` in a cache of at most `bytes_max` bytes, and a [`RangeIndex`] with the same
    /// limit.
    pub fn before(engine: Arc<dyn Engine>, bytes_max: usize, faults: Faults) -> Self {
        // The simulation can replay the standard library's seeds, but not those of foldhash.
        let seeds = RandomState::new();
        let shard_bytes_max = bytes_max / SHARDS;
        Self {
            engine,
            shards: std::array::from_fn(|_| Mutex::default()),
            shard_bytes_max,
            row_bytes_max: (shard_bytes_max / LARGE_ROWS_MIN)
                .clamp(SMALL_BYTES_MAX, LARGE_BYTES_MAX),
            hash_seed: seeds.hash_one(0),
            shared_seed: SharedSeed::from_u64(seeds.hash_one(1)),
            hits: AtomicU64::new(0),
            range_index: RangeIndex::new(bytes_max, faults),
            write_tracker: WriteTracker::new((bytes_max / BYTES_PER_SLOT).min(SLOTS_MAX), faults),
            faults,
        }
    }

    /// The index of range tombstones.
    pub fn range_index(&self) -> &RangeIndex {
        &self.range_index
    }

    /// The tracker of writes to CQL partitions.
    pub fn write_tracker(&self) -> &WriteTracker {
        &self.write_tracker
    }

    /// The number of reads that did not reach the engine.
    pub fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }

    /// Returns the sizes of the cache and of the range index.
    pub fn memory(&self) -> [MemoryUse; 2] {
        let used = self.all_shards().map(|shard| shard.kept_bytes + shard.used_bytes).sum();
        let max = self.shard_bytes_max * SHARDS;
        [
            MemoryUse::of_cache("row_cache", used, max),
            MemoryUse::of_cache("range_index", self.range_index.bytes(), max),
        ]
    }

    /// Returns the cached state of `key` if a merge should be folded into it right away.
    /// `Some(None)` means that the key is known to be absent. Only for the key's commit lane,
    /// between its commits.
    pub fn known(&self, family: Family, key: &[u8]) -> Option<Option<Bytes>> {
        if family != Family::Rows {
            return None;
        }
        let hash = self.hash(key);
        let mut shard = self.shard(hash);
        let entry = shard.find(hash, key)?;
        if !std::mem::take(&mut entry.is_read) {
            return None;
        }
        (entry.data.len() - entry.key_len <= JOINED_BYTES_MAX).then(|| entry.value())
    }

    fn hash(&self, key: &[u8]) -> u64 {
        let mut hasher = FoldHasher::with_seed(self.hash_seed, &self.shared_seed);
        hasher.write(key);
        hasher.finish()
    }

    fn shard(&self, hash: u64) -> MutexGuard<'_, Shard> {
        // The hash table uses the lowest and the highest bits, so the shard uses the middle ones.
        self.shards[(hash >> 32) as usize % SHARDS].lock()
    }

    /// Locks one shard after the other.
    fn all_shards(&self) -> impl Iterator<Item = MutexGuard<'_, Shard>> {
        self.shards.iter().map(|shard| shard.lock())
    }

    /// Runs `commit`, which changes the engine, and updates the caches as `batch` requires.
    fn change(
        &self,
        batch: &Batch,
        commit: impl FnOnce() -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let hashes = self.mark(batch);
        let removed = || batch.removed().filter(|(family, _)| *family == Family::Rows);
        for (_, range) in removed() {
            self.all_shards().for_each(|mut shard| shard.forget(range));
        }
        let commit = || self.range_index.commit(self.engine.as_ref(), batch, commit);
        let committed = self.write_tracker.commit(batch, commit);
        for _ in removed() {
            self.all_shards().for_each(|mut shard| shard.removing -= 1);
        }
        self.unmark(batch, &hashes, committed.is_ok());
        committed
    }

    /// Marks the rows of a batch, so that reads bypass the cache until the commit is done. Returns
    /// their hashes in key order.
    fn mark(&self, batch: &Batch) -> Vec<u64> {
        let mark = |key: &Bytes| {
            let hash = self.hash(key);
            let mut shard = self.shard(hash);
            shard.changes += 1;
            shard.marked.push(hash);
            hash
        };
        batch.keys(Family::Rows).map(mark).collect()
    }

    /// Unmarks the rows of a batch, and updates or evicts their entries. A failed commit may have
    /// been applied too.
    fn unmark(&self, batch: &Batch, hashes: &[u64], is_committed: bool) {
        for ((key, change), &hash) in batch.changes(Family::Rows).zip(hashes) {
            let mut shard = self.shard(hash);
            shard.changes += 1;
            if let Some(at) = shard.marked.iter().position(|marked| *marked == hash) {
                shard.marked.swap_remove(at);
            }
            plant!(self.faults, KeepStaleRow, continue);
            let Some(entry) = shard.find(hash, key) else { continue };
            let before = entry.bytes();
            if is_committed && entry.apply(key, change, self.row_bytes_max) {
                let grown = entry.bytes().saturating_sub(before);
                shard.count_used(grown, self.shard_bytes_max);
            } else {
                shard.remove(hash, key);
            }
        }
    }
}

impl Engine for RowCache {
    fn get_in(&self, tier: Tier, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if family != Family::Rows {
            return self.engine.get_in(tier, family, key);
        }
        let hash = self.hash(key);
        let changes = {
            let mut shard = self.shard(hash);
            let is_marked = shard.marked.contains(&hash);
            if !is_marked && let Some(entry) = shard.find(hash, key) {
                entry.is_read = true;
                self.hits.fetch_add(1, Ordering::Relaxed);
                return Ok(entry.value());
            }
            (!is_marked && shard.removing == 0).then_some(shard.changes)
        };
        let found = self.engine.get_in(tier, family, key)?;
        let is_short = found.as_ref().is_none_or(|value| value.len() <= self.row_bytes_max);
        if is_short && changes.is_some() {
            let data = entry_data(key, found.as_ref());
            let mut shard = self.shard(hash);
            if changes == Some(shard.changes) {
                let entry = Entry {
                    hash,
                    data,
                    key_len: key.len(),
                    operand_len: 0,
                    merges: 0,
                    has_value: found.is_some(),
                    is_read: true,
                    round: shard.round,
                    outlived: shard.removals(),
                };
                shard.insert(entry, self.shard_bytes_max);
            }
        }
        Ok(found)
    }

    fn is_disk_slow(&self) -> bool {
        self.engine.is_disk_slow()
    }

    fn is_vacant(&self, span: &RowSpan<'_>) -> bool {
        self.engine.is_vacant(span)
    }

    fn get_stored(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.engine.get_stored(family, key)
    }

    fn scan_in(
        &self,
        tier: Tier,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        self.engine.scan_in(tier, family, range, order, visit)
    }

    fn snapshot(&self, tier: Tier) -> Result<Box<dyn RowSnapshot + '_>, EngineError> {
        self.engine.snapshot(tier)
    }

    fn scan_once(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        self.engine.scan_once(family, range, order, visit)
    }

    fn commit(&self, batch: &Batch, durability: Durability) -> Result<(), EngineError> {
        self.change(batch, || self.engine.commit(batch, durability))
    }

    fn write_sorted(
        &self,
        family: Family,
        range: KeyRange,
        rows: &mut SortedRows<'_>,
    ) -> Result<SortedFile, EngineError> {
        self.engine.write_sorted(family, range, rows)
    }

    fn ingest(&self, file: &SortedFile) -> Result<bool, EngineError> {
        // The caches forget the range, as they do after its deletion.
        let mut outdated = Batch::default();
        outdated.remove_range(file.family, file.range.clone());
        let mut is_ingested = false;
        self.change(&outdated, || self.engine.ingest(file).map(|outcome| is_ingested = outcome))?;
        Ok(is_ingested)
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.engine.sync()
    }

    fn sequence(&self) -> u64 {
        self.engine.sequence()
    }

    fn room(&self) -> Result<(), EngineError> {
        self.engine.room()
    }

    fn maintenance(&self) -> &dyn Maintenance {
        self.engine.maintenance()
    }
}

fn entry_data(key: &[u8], value: Option<&Bytes>) -> Bytes {
    [key, value.map_or(&[], Bytes::as_ref)].concat().into()
}

#[cfg(test)]
mod tests;
