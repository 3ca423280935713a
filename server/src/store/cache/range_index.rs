//! An in-memory index of the CQL partitions whose range tombstones or dead rows make reads slow.
//!
//! The range tombstones of a CQL partition are one stored value, and the rows that they cover stay
//! on disk until they are purged. For each indexed partition, the index holds:
//!
//! - The decoded tombstones. Commits update them, so a lookup and an update cost O(log n).
//! - The *shadowed spans*: key ranges in which no stored row has anything newer than its range
//!   tombstone. A read that scans such a span records it, and later reads seek past it.
//! - The *dead spans*: key ranges of only deleted and expired rows, with their count and hash.
//!
//! The index is derived data. Nothing in it is stored or sent, and any entry may be evicted.
//!
//! Invariant: a reader gets tombstones and spans that are true for its engine snapshot. It
//! therefore sees each batch completely or not at all, and no span hides a newer row.

mod partition;
mod spans;

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};
use repair::cells::Ranges;
use schema::{KeyRange, Order};

use crate::faults::Faults;
use crate::store::engine::{Batch, Engine, EngineError, Family, RowSnapshot, Tier};
use partition::IndexedPartition;
pub use partition::RangeTombstones;
pub use spans::{DEAD_SPAN_ROWS_MAX, SPAN_ROWS_MAX, SpanRows};

/// Stored range tombstones of fewer bytes are cheap enough to decode for each read.
const VALUE_BYTES_MIN: usize = 1 << 10;

/// Decoded range tombstones take at most about this many times their stored size.
const EXPANSION: usize = 12;

/// One snapshot uses the index for at most this many partitions.
const VIEWS_MAX: usize = 64;

/// How often a reader tries to get a snapshot that matches the index, before it reads without it.
const ATTEMPTS_MAX: usize = 4;

/// The index of one engine. All commits to that engine must go through [`RangeIndex::commit`].
pub struct RangeIndex {
    state: Mutex<State>,
    /// Notified when a commit has been applied to `state`.
    applied: Condvar,
    /// A commit that changes an indexed partition holds this exclusively. The engine's sequence
    /// number then tells whether a snapshot has that commit. All other commits share the lock.
    writer: RwLock<()>,
    /// Whether any partition is indexed. If none is, reads take no lock.
    is_used: AtomicBool,
    bytes_max: usize,
    faults: Faults,
}

#[derive(Default)]
struct State {
    /// The indexed partitions, by prefix.
    partitions: BTreeMap<Bytes, IndexedPartition>,
    /// The total size of `partitions`.
    bytes: usize,
    /// The engine's sequence number after the last commit that was applied to the index.
    applied_sequence: u64,
    /// The engine's sequence number before the running commit, if there is one.
    committing_after: Option<u64>,
    /// The number of entries that were ever created.
    created: u64,
    /// The value of `created` at the start of each running commit that shares the lock, in
    /// ascending order. A later entry may lack that commit, and is not used before it has ended.
    sharing: Vec<u64>,
    /// Counts lookups. Eviction removes the partitions that were looked up least recently.
    uses: u64,
}

/// The result of looking up a row in an indexed partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RangeDeletion {
    /// The timestamp of the range tombstone that covers the row, if any.
    pub timestamp: Option<i64>,
}

/// An engine snapshot, with the indexed partitions that a read of it may use.
pub struct IndexedSnapshot<'a> {
    /// The rows.
    pub rows: Box<dyn RowSnapshot + 'a>,
    /// The indexed partitions, in key order.
    pub partitions: Vec<PartitionRanges<'a>>,
}

/// An indexed partition at the time of a snapshot.
pub struct PartitionRanges<'a> {
    /// The partition's prefix.
    pub prefix: Bytes,
    /// Its range tombstones.
    pub ranges: RangeTombstones,
    index: &'a RangeIndex,
    /// The sequence number of the snapshot.
    sequence: u64,
    /// The partition's count of writes at that time.
    writes: u64,
    /// See [`IndexedPartition::readers`].
    reader: Arc<()>,
}

impl RangeIndex {
    /// Creates an empty index that uses about `bytes_max` bytes at most.
    pub fn new(bytes_max: usize, faults: Faults) -> Self {
        Self {
            state: Mutex::default(),
            applied: Condvar::new(),
            writer: RwLock::default(),
            is_used: AtomicBool::new(false),
            bytes_max,
            faults,
        }
    }

    /// The memory of the indexed partitions.
    pub fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Runs `commit`, which applies `batch` to `engine`, and applies the batch to the index.
    ///
    /// # Errors
    /// Those of `commit`.
    pub fn commit(
        &self,
        engine: &dyn Engine,
        batch: &Batch,
        commit: impl FnOnce() -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let shared = self.writer.read();
        let created = self.state.lock().start_sharing(batch);
        if let Some(created) = created {
            let committed = commit();
            let after = engine.sequence();
            let mut state = self.state.lock();
            if state.created > created {
                self.apply(&mut state, batch, &committed, after);
            }
            let at = state.sharing.partition_point(|other| *other < created);
            state.sharing.remove(at);
            self.is_used.store(!state.partitions.is_empty(), Ordering::Relaxed);
            return committed;
        }
        drop(shared);
        let _writer = self.writer.write();
        let before = engine.sequence();
        self.state.lock().committing_after = Some(before);
        let committed = commit();
        let after = engine.sequence();
        let mut state = self.state.lock();
        self.apply(&mut state, batch, &committed, after);
        state.committing_after = None;
        drop(state);
        self.applied.notify_all();
        committed
    }

    /// Whether stored range tombstones of this size should be indexed.
    pub fn wants(&self, value_len: usize) -> bool {
        value_len >= VALUE_BYTES_MIN && self.can_hold(value_len)
    }

    /// Whether the partition with this prefix is indexed.
    pub fn contains(&self, prefix: &[u8]) -> bool {
        self.is_used.load(Ordering::Relaxed) && self.state.lock().partitions.contains_key(prefix)
    }

    /// Adds a partition to the index. Does nothing if its range tombstones are unreadable or too
    /// large.
    pub fn load(&self, engine: &dyn Engine, prefix: &[u8]) {
        // The entry is created first, so that it collects the commits that run during the read.
        let mut entry = IndexedPartition::default();
        let identity = Arc::clone(&entry.readers);
        {
            let mut state = self.state.lock();
            if state.partitions.contains_key(prefix) {
                return;
            }
            state.created += 1;
            entry.number = state.created;
            state.bytes += entry.bytes(prefix);
            state.partitions.insert(Bytes::copy_from_slice(prefix), entry);
            self.is_used.store(true, Ordering::Relaxed);
        }
        let ranges = match engine.get_stored(Family::Rows, prefix) {
            Ok(None) => Some(Ranges::default()),
            Ok(Some(value)) if self.can_hold(value.len()) => {
                Ranges::decode(&value).ok().map(|ranges| ranges.detached())
            }
            _ => None,
        };
        let sequence = engine.sequence();
        let mut state = self.state.lock();
        let used = state.next_use();
        self.update(&mut state, prefix, |partition| {
            !Arc::ptr_eq(&partition.readers, &identity)
                || ranges.map(|ranges| partition.finish_loading(ranges, sequence, used)).is_some()
        });
    }

    /// Returns the deletion timestamp for a row, or `None` if its partition is not indexed. The
    /// result reflects every commit that `engine` had made visible before the call.
    pub fn deletion_at(
        &self,
        engine: &dyn Engine,
        prefix: &[u8],
        clustering: &[u8],
    ) -> Option<RangeDeletion> {
        if !self.contains(prefix) {
            return None;
        }
        let mut state = self.state_at(engine.sequence());
        let used = state.next_use();
        let complete = state.complete_up_to();
        let partition = state.partitions.get_mut(prefix);
        let partition = partition
            .filter(|partition| partition.loaded_at.is_some() && partition.number <= complete)?;
        partition.used = used;
        Some(RangeDeletion { timestamp: partition.ranges.at(clustering) })
    }

    /// Takes a snapshot of `engine`, with the partitions of its `index` that overlap `range`.
    ///
    /// # Errors
    /// See [`Engine::snapshot`].
    pub fn snapshot<'a>(
        index: Option<&'a Self>,
        engine: &'a dyn Engine,
        tier: Tier,
        range: &KeyRange,
    ) -> Result<IndexedSnapshot<'a>, EngineError> {
        if let Some(index) = index.filter(|index| index.is_used.load(Ordering::Relaxed)) {
            for _ in 0..ATTEMPTS_MAX {
                let rows = engine.snapshot(tier)?;
                let sequence = rows.sequence();
                if let Some(partitions) = index.views(range, sequence) {
                    return Ok(IndexedSnapshot { rows, partitions });
                }
                drop(rows);
                drop(index.state_at(sequence));
            }
        }
        Ok(IndexedSnapshot { rows: engine.snapshot(tier)?, partitions: Vec::new() })
    }

    /// Returns the partitions that overlap `range`, or `None` if the index is ahead of or behind
    /// the snapshot with this sequence number.
    fn views(&self, range: &KeyRange, sequence: u64) -> Option<Vec<PartitionRanges<'_>>> {
        let mut state = self.state.lock();
        let is_current = sequence >= state.applied_sequence && !state.is_behind(sequence);
        let first = state.prefix_of(range.start()).unwrap_or_else(|| range.start().clone());
        let used = state.next_use();
        let complete = state.complete_up_to();
        let overlapping = state.partitions.range_mut(first..).take(VIEWS_MAX);
        let overlapping =
            overlapping.take_while(|(prefix, _)| range.end().is_none_or(|end| *prefix < end));
        let mut views = Vec::new();
        for (prefix, partition) in overlapping.filter(|(_, partition)| partition.number <= complete)
        {
            let Some(loaded_at) = partition.loaded_at else { continue };
            if !is_current || sequence < loaded_at {
                return None;
            }
            partition.used = used;
            views.push(PartitionRanges {
                prefix: prefix.clone(),
                ranges: partition.ranges.clone(),
                index: self,
                sequence,
                writes: partition.writes,
                reader: Arc::clone(&partition.readers),
            });
        }
        Some(views)
    }

    /// Applies a batch whose commit has ended, with the engine at `sequence`.
    fn apply(
        &self,
        state: &mut State,
        batch: &Batch,
        committed: &Result<(), EngineError>,
        sequence: u64,
    ) {
        state.applied_sequence = state.applied_sequence.max(sequence);
        match committed {
            Ok(()) => {}
            Err(EngineError::NoSpace { .. }) => return,
            // The batch may or may not have been applied.
            Err(_) => return state.retain(|_, _| false),
        }
        for (_, range) in batch.removed().filter(|(family, _)| *family == Family::Rows) {
            // An ingested file may start inside a partition, and add rows to its spans.
            state.retain(|prefix, _| !range.contains(prefix) && !range.start().starts_with(prefix));
        }
        // A partition's range tombstones sort before its rows, so they are applied first.
        for (key, change) in batch.changes(Family::Rows) {
            let Some(prefix) = state.prefix_of(key) else { continue };
            self.update(state, &prefix, |partition| {
                if *key == prefix {
                    return partition.change_ranges(change);
                }
                partition.change_row(key, prefix.len(), change, self.faults)
            });
        }
    }

    /// Changes a partition, and removes it if `change` returns `false`. Keeps the index within its
    /// size limit.
    fn update(
        &self,
        state: &mut State,
        prefix: &[u8],
        change: impl FnOnce(&mut IndexedPartition) -> bool,
    ) {
        let Some(partition) = state.partitions.get_mut(prefix) else { return };
        state.bytes -= partition.bytes(prefix);
        if change(partition) && partition.bytes(prefix) <= self.kept_bytes() {
            state.bytes += partition.bytes(prefix);
        } else {
            state.partitions.remove(prefix);
        }
        if state.bytes > self.bytes_max {
            state.evict_down_to(self.kept_bytes());
        }
    }

    /// The size to which an eviction shrinks the index, and the size limit of one partition.
    fn kept_bytes(&self) -> usize {
        self.bytes_max / 4 * 3
    }

    fn can_hold(&self, value_len: usize) -> bool {
        value_len <= self.kept_bytes() / EXPANSION
    }

    /// Locks the state once it includes the commits up to `sequence`. Those are already visible in
    /// the engine, so this does not wait for their fsync.
    fn state_at(&self, sequence: u64) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        self.applied.wait_while(&mut state, |state| state.is_behind(sequence));
        state
    }
}

impl<'a> IndexedSnapshot<'a> {
    /// Returns the partition with this prefix, if it is indexed.
    pub fn partition(&self, prefix: &[u8]) -> Option<&PartitionRanges<'a>> {
        self.partitions.iter().find(|partition| partition.prefix == prefix)
    }
}

impl PartitionRanges<'_> {
    /// Returns the shadowed span that contains `key`, or else the next one in `order`.
    pub fn next_span(&self, key: &[u8], order: Order) -> Option<KeyRange> {
        self.index.state.lock().partitions.get(&self.prefix)?.spans.next(key, order, self.sequence)
    }

    /// Records that the snapshot has `count` rows from `start` (inclusive) to `end` (exclusive),
    /// and that all of them are shadowed. Does nothing if a row was written there since.
    pub fn record_span(&self, start: Bytes, end: Bytes, count: usize) {
        let keys = KeyRange::between(start.clone(), end.clone());
        let rows = SpanRows { count, ..SpanRows::default() };
        self.index.update(&mut self.index.state.lock(), &self.prefix, |partition| {
            let is_same = Arc::ptr_eq(&partition.readers, &self.reader);
            if is_same && !partition.was_written(&keys, self.writes, true) {
                partition.spans.insert(start, end, rows, self.sequence);
            }
            true
        });
    }

    /// Returns the first recorded span within `range` whose rows are all dead at `now_us`.
    pub fn first_dead_span(
        &self,
        range: &KeyRange,
        order: Order,
        now_us: i64,
    ) -> Option<(KeyRange, SpanRows)> {
        let state = self.index.state.lock();
        let partition = state.partitions.get(&self.prefix)?;
        partition.dead_spans.first_dead(range, order, self.sequence, now_us)
    }

    /// Records that the snapshot has only these dead rows in `keys`, and that none is shadowed.
    /// Does nothing if that may have changed since.
    pub fn record_dead_span(&self, keys: &KeyRange, rows: SpanRows) {
        let Some(end) = keys.end().filter(|_| !keys.is_empty()) else { return };
        self.index.update(&mut self.index.state.lock(), &self.prefix, |partition| {
            if Arc::ptr_eq(&partition.readers, &self.reader)
                && partition.ranges.is_unchanged_since(&self.ranges)
                && !partition.was_written(keys, self.writes, false)
            {
                // The bounds may share the buffer of a request.
                let [start, end] = [keys.start(), end].map(|bound| Bytes::copy_from_slice(bound));
                partition.dead_spans.insert(start, end, rows, self.sequence);
            }
            true
        });
    }
}

impl State {
    /// Registers the commit of a batch that changes no indexed partition, and returns `created`.
    /// Returns `None` for any other batch.
    fn start_sharing(&mut self, batch: &Batch) -> Option<u64> {
        let is_related = !self.partitions.is_empty()
            && (batch.removed().any(|(family, _)| family == Family::Rows)
                || batch.keys(Family::Rows).any(|key| self.prefix_of(key).is_some()));
        (!is_related).then(|| {
            self.sharing.push(self.created);
            self.created
        })
    }

    /// The entries up to this number lack no commit that shares the lock.
    fn complete_up_to(&self) -> u64 {
        self.sharing.first().copied().unwrap_or(u64::MAX)
    }

    /// Whether the engine at `sequence` includes a commit that the index does not.
    fn is_behind(&self, sequence: u64) -> bool {
        self.committing_after.is_some_and(|before| before < sequence)
    }

    /// Returns the prefix of the indexed partition that contains `key`.
    fn prefix_of(&self, key: &[u8]) -> Option<Bytes> {
        let (prefix, _) =
            self.partitions.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        key.starts_with(prefix).then(|| prefix.clone())
    }

    fn next_use(&mut self) -> u64 {
        self.uses += 1;
        self.uses
    }

    fn retain(&mut self, is_kept: impl Fn(&Bytes, &IndexedPartition) -> bool) {
        self.partitions.retain(|prefix, partition| is_kept(prefix, partition));
        self.bytes =
            self.partitions.iter().map(|(prefix, partition)| partition.bytes(prefix)).sum();
    }

    /// Keeps the most recently used partitions that fit into `bytes_max`.
    fn evict_down_to(&mut self, bytes_max: usize) {
        let sizes = self
            .partitions
            .iter()
            .map(|(prefix, partition)| (partition.used, partition.bytes(prefix)));
        let mut sizes: Vec<_> = sizes.collect();
        sizes.sort_unstable();
        let mut bytes = 0;
        let newest_evicted = sizes.into_iter().rfind(|(_, size)| {
            bytes += size;
            bytes > bytes_max
        });
        self.retain(|_, partition| newest_evicted.is_none_or(|(used, _)| partition.used > used));
    }
}

#[cfg(test)]
mod tests;
