//! A simulated disk and its engine: rows in memory, with a WAL that can lose its tail.
//!
//! A commit appends one record to the WAL, and only a sync makes the WAL durable.
//! [`MemoryDisk::crash`] truncates the WAL at any point after the last sync, even inside a record,
//! and replays the remaining records. So, as on a real disk, it is the checksum that makes a torn
//! batch atomic.
//!
//! ```text
//! synced rows | record | record | rec…     a cut here loses the whole third batch
//! ```
//!
//! Tests and simulated nodes can inject a full disk, unreadable rows, lost values, failing syncs,
//! WAL damage and failing file replacements. The disk is deterministic and uses no I/O or clock.

mod record;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use schema::{KeyRange, Order};

use super::directory::Directory;
use super::engine::{
    Batch, Durability, Engine, EngineError, EngineStats, Family, Maintenance, ReadCounters,
    Recovery, RowSnapshot, RowSpan, Seek, SortedFile, Space, StoreOp, Tier, Visitor,
};
use super::merge::MergeCounters;
use record::{decode, encode};

type Rows = [BTreeMap<Bytes, Bytes>; Family::ALL.len()];

/// How much free space a simulated disk has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Room {
    /// Enough for everything.
    #[default]
    Ample,
    /// Only the reserve: ordinary writes are refused, and writes that may use the reserve succeed.
    ReserveOnly,
    /// None: every commit is refused.
    None,
}

/// A simulated disk. It outlives the engines that are successively opened on it.
#[derive(Clone, Default)]
pub struct MemoryDisk(Arc<RwLock<State>>);

#[derive(Default)]
struct State {
    /// The generation of the current engine. Engines of earlier generations are closed.
    opening: u64,
    visible: Rows,
    synced: Rows,
    log: Log,
    files: BTreeMap<String, Bytes>,
    faults: EngineFaults,
    is_damaged: bool,
    stats: EngineStats,
    reads: ReadCounters,
    merges: MergeCounters,
}

/// The WAL records after the last sync.
#[derive(Default)]
struct Log {
    unsynced: Vec<u8>,
    sequence: u64,
    synced_sequence: u64,
    /// Whether a sync has failed. All writes then fail until the disk is reopened.
    is_broken: bool,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "the faults are independent")]
struct EngineFaults {
    room: Room,
    reads_fail: bool,
    syncs_fail: bool,
    replaces_fail: bool,
    refuses_files: bool,
    is_slow: bool,
    is_congested: bool,
}

impl MemoryDisk {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// Opens the store, as a starting process does. Any engine opened earlier is closed.
    pub fn open(&self) -> MemoryEngine {
        let mut state = self.0.write();
        state.opening += 1;
        state.log.is_broken = false;
        state.stats = EngineStats::default();
        state.reads = ReadCounters::default();
        state.merges = MergeCounters::default();
        MemoryEngine { disk: self.clone(), opening: state.opening }
    }

    /// Cuts the power. Only the first `kept_bytes` of the unsynced WAL survive.
    pub fn crash(&self, kept_bytes: usize) {
        let mut state = self.0.write();
        state.opening += 1;
        let State { visible, synced, log, merges, .. } = &mut *state;
        log.unsynced.truncate(kept_bytes);
        visible.clone_from(synced);
        log.sequence = log.synced_sequence;
        let mut rest = log.unsynced.as_slice();
        while let Some(batch) = decode(&mut rest) {
            log.sequence += batch.len() as u64;
            apply(visible, &batch, merges);
        }
        // Recovery rewrites the replayed records, so they are durable from now on.
        synced.clone_from(visible);
        log.synced_sequence = log.sequence;
        log.unsynced.clear();
    }

    /// The number of WAL bytes that a crash could lose.
    pub fn unsynced_bytes(&self) -> usize {
        self.0.read().log.unsynced.len()
    }

    /// Sets how much free space the disk has.
    pub fn set_room(&self, room: Room) {
        self.0.write().faults.room = room;
    }

    /// Sets whether reads of rows fail.
    pub fn set_reads_fail(&self, fail: bool) {
        self.0.write().faults.reads_fail = fail;
    }

    /// Sets whether the disk is slow. A third of its keys are then missing from [`Tier::Cache`],
    /// and each commit changes which.
    pub fn set_slow(&self, is_slow: bool) {
        self.0.write().faults.is_slow = is_slow;
    }

    /// Sets whether the engine reports that its flushes are behind.
    pub fn set_congested(&self, is_congested: bool) {
        self.0.write().faults.is_congested = is_congested;
    }

    /// Sets whether syncs fail. After a failed sync, its records stay unsynced in the WAL and the
    /// engine accepts no more commits.
    pub fn set_syncs_fail(&self, fail: bool) {
        self.0.write().faults.syncs_fail = fail;
    }

    /// Sets whether replacing a file fails.
    pub fn set_replaces_fail(&self, fail: bool) {
        self.0.write().faults.replaces_fail = fail;
    }

    /// Sets whether ingestions are refused, as they are during a checkpoint.
    pub fn set_refuses_files(&self, refuses: bool) {
        self.0.write().faults.refuses_files = refuses;
    }

    /// Corrupts the synced part of the WAL. The next open reports [`Recovery::Damaged`].
    pub fn damage(&self) {
        self.0.write().is_damaged = true;
    }

    /// Returns an independent copy of the disk, for tests of restored backups.
    #[must_use]
    pub fn copy(&self) -> Self {
        let state = self.0.read();
        Self(Arc::new(RwLock::new(State {
            visible: state.visible.clone(),
            synced: state.visible.clone(),
            log: Log {
                sequence: state.log.sequence,
                synced_sequence: state.log.sequence,
                ..Log::default()
            },
            files: state.files.clone(),
            ..State::default()
        })))
    }

    /// Returns the visible content of a family, for comparing disks.
    pub fn content(&self, family: Family) -> BTreeMap<Bytes, Bytes> {
        self.0.read().visible[family.index()].clone()
    }

    /// Deletes a value without the open engine noticing. Changes to it that are still in the
    /// unsynced WAL reappear if the WAL is replayed.
    pub fn lose(&self, family: Family, key: &[u8]) {
        let mut state = self.0.write();
        state.visible[family.index()].remove(key);
        state.synced[family.index()].remove(key);
    }

    /// Replaces a value without the open engine noticing, like [`Self::lose`].
    pub fn overwrite(&self, family: Family, key: &Bytes, value: &Bytes) {
        let mut state = self.0.write();
        state.visible[family.index()].insert(key.clone(), value.clone());
        state.synced[family.index()].insert(key.clone(), value.clone());
    }

    /// Truncates the WAL to where it ended when `earlier` was copied, although more had been
    /// synced. The next open reports [`Recovery::Damaged`].
    pub fn lose_since(&self, earlier: &Self) {
        let before = earlier.0.read().visible.clone();
        let mut state = self.0.write();
        state.opening += 1;
        state.log.unsynced.clear();
        state.visible.clone_from(&before);
        state.synced = before;
        state.is_damaged = true;
    }

    /// Replaces the disk with an empty one. An open engine is closed.
    pub fn wipe(&self) {
        self.replace_with(&Self::new());
    }

    /// Replaces the disk with a copy of `other`. An open engine is closed.
    pub fn replace_with(&self, other: &Self) {
        let copy = std::mem::take(&mut *other.copy().0.write());
        let mut state = self.0.write();
        *state = State { opening: state.opening + 1, ..copy };
    }

    /// Deletes a file if it exists.
    pub fn remove_file(&self, name: &str) {
        self.0.write().files.remove(name);
    }
}

impl Directory for MemoryDisk {
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, EngineError> {
        Ok(self.0.read().files.get(name).map(|content| content.to_vec()))
    }

    fn replace(&self, name: &str, content: &[u8]) -> Result<(), EngineError> {
        let mut state = self.0.write();
        if state.faults.syncs_fail {
            return Err(sync_failed());
        }
        if state.faults.replaces_fail {
            return Err(injected());
        }
        state.files.insert(name.to_owned(), Bytes::copy_from_slice(content));
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), EngineError> {
        self.remove_file(name);
        Ok(())
    }
}

/// The engine on a [`MemoryDisk`]. It is valid until the next crash or open.
pub struct MemoryEngine {
    disk: MemoryDisk,
    opening: u64,
}

impl MemoryEngine {
    fn for_read(&self) -> Result<RwLockReadGuard<'_, State>, EngineError> {
        let state = self.disk.0.read();
        if state.opening != self.opening {
            return Err(EngineError::Closed);
        }
        if state.faults.reads_fail {
            return Err(injected());
        }
        Ok(state)
    }

    fn for_write(&self) -> Result<RwLockWriteGuard<'_, State>, EngineError> {
        let state = self.disk.0.write();
        if state.opening != self.opening {
            return Err(EngineError::Closed);
        }
        if state.log.is_broken {
            return Err(sync_failed());
        }
        Ok(state)
    }
}

impl Engine for MemoryEngine {
    fn get_in(&self, tier: Tier, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let state = self.for_read()?;
        state.check_cached(tier, key)?;
        state.reads.count_get(family);
        Ok(state.visible[family.index()].get(key).cloned())
    }

    fn is_disk_slow(&self) -> bool {
        self.disk.0.read().faults.is_slow
    }

    fn is_vacant(&self, span: &RowSpan<'_>) -> bool {
        !self.is_disk_slow()
            && self
                .rows(Family::Rows, &span.range(), Order::Forward, 1)
                .is_ok_and(|rows| rows.is_empty())
    }

    fn scan_in(
        &self,
        tier: Tier,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        self.for_read()?.scan_in(tier, family, range, order, visit)
    }

    fn snapshot(&self, tier: Tier) -> Result<Box<dyn RowSnapshot + '_>, EngineError> {
        Ok(Box::new(MemorySnapshot { state: self.for_read()?, tier }))
    }

    fn commit(&self, batch: &Batch, durability: Durability) -> Result<(), EngineError> {
        let mut state = self.for_write()?;
        let state = &mut *state;
        if state.faults.room == Room::None {
            return Err(no_space());
        }
        let by_keys = by_keys(batch, &state.visible);
        encode(&by_keys, &mut state.log.unsynced);
        state.log.sequence += by_keys.len() as u64;
        state.stats.log_bytes += batch.bytes() as u64;
        if durability == Durability::Synced {
            state.sync()?;
        }
        apply(&mut state.visible, &by_keys, &state.merges);
        state.merges.note_unreadable(batch.unreadable());
        state.stats.commits += 1;
        Ok(())
    }

    fn ingest(&self, file: &SortedFile) -> Result<bool, EngineError> {
        if self.disk.0.read().faults.refuses_files {
            return Ok(false);
        }
        self.commit(&file.batch, Durability::Synced).map(|()| true)
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.for_write()?.sync()
    }

    fn sequence(&self) -> u64 {
        self.disk.0.read().log.sequence
    }

    fn room(&self) -> Result<(), EngineError> {
        if self.for_write()?.faults.room == Room::Ample { Ok(()) } else { Err(no_space()) }
    }

    fn maintenance(&self) -> &dyn Maintenance {
        self
    }
}

impl Maintenance for MemoryEngine {
    fn synced_sequence(&self) -> u64 {
        self.disk.0.read().log.synced_sequence
    }

    fn stats(&self) -> EngineStats {
        let state = self.disk.0.read();
        let mut stats = state.stats;
        state.reads.add_to(&mut stats);
        state.merges.add_to(&mut stats);
        stats
    }

    fn space(&self) -> Result<Space, EngineError> {
        let state = self.for_read()?;
        let rows = state.visible.iter().flatten();
        let used_bytes = rows.map(|(key, value)| (key.len() + value.len()) as u64).sum();
        let free_bytes = if state.faults.room == Room::Ample { u64::MAX } else { 0 };
        Ok(Space { used_bytes, free_bytes, disk_bytes: u64::MAX, reserved_bytes: 1 })
    }

    fn is_congested(&self) -> bool {
        self.disk.0.read().faults.is_congested
    }

    fn begin_rewrite(&self, _sequence: u64) -> Result<bool, EngineError> {
        // Only the WAL and the synced rows beneath it can have replaced values.
        self.sync().map(|()| true)
    }

    fn recovery(&self) -> Recovery {
        if self.disk.0.read().is_damaged { Recovery::Damaged } else { Recovery::Whole }
    }

    fn settle(&self) -> Result<(), EngineError> {
        self.for_write()?.is_damaged = false;
        Ok(())
    }
}

struct MemorySnapshot<'a> {
    state: RwLockReadGuard<'a, State>,
    tier: Tier,
}

impl RowSnapshot for MemorySnapshot<'_> {
    fn sequence(&self) -> u64 {
        self.state.log.sequence
    }

    fn scan_derived(
        &self,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        self.state.scan_in(self.tier, Family::Derived, range, order, visit)
    }

    fn seek_keys(
        &self,
        family: Family,
        range: &KeyRange,
        visit: &mut dyn FnMut(&[u8]) -> Seek,
    ) -> Result<(), EngineError> {
        let stored = &self.state.visible[family.index()];
        let mut keys = stored.range(range.start().clone()..);
        while let Some((key, _)) = keys.next().filter(|(key, _)| range.contains(key)) {
            match visit(key) {
                Seek::Next => {}
                Seek::To(key) => keys = stored.range(Bytes::from(key)..),
                Seek::Stop => break,
            }
        }
        Ok(())
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.state.check_cached(self.tier, key)?;
        self.state.reads.count_get(Family::Rows);
        Ok(self.state.visible[Family::Rows.index()].get(key).cloned())
    }

    fn scan(
        &self,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        self.state.scan_in(self.tier, Family::Rows, range, order, visit)
    }
}

impl State {
    fn check_cached(&self, tier: Tier, key: &[u8]) -> Result<(), EngineError> {
        let is_evicted = || (u64::from(crc32fast::hash(key)) + self.log.sequence).is_multiple_of(3);
        let misses = tier == Tier::Cache && self.faults.is_slow && is_evicted();
        if misses { Err(EngineError::NotCached) } else { Ok(()) }
    }

    /// Scans up to the first row that is not in `tier`.
    fn scan_in(
        &self,
        tier: Tier,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        let mut cached = Ok(());
        self.scan(family, range, order, &mut |key, value| {
            cached = self.check_cached(tier, key);
            if cached.is_ok() { visit(key, value) } else { ControlFlow::Break(()) }
        });
        cached
    }

    fn scan(&self, family: Family, range: &KeyRange, order: Order, visit: &mut Visitor<'_>) {
        if range.is_empty() {
            return;
        }
        let start = range.start().clone();
        let rows = &self.visible[family.index()];
        let within = match range.end() {
            Some(end) => rows.range(start..end.clone()),
            None => rows.range(start..),
        };
        let mut show = |(key, value): (&Bytes, &Bytes)| {
            self.reads.count_rows(family, 1);
            visit(key, value).is_break()
        };
        // It does not matter here whether the visitor stopped early.
        match order {
            Order::Forward => within.into_iter().any(&mut show),
            Order::Reverse => within.rev().any(&mut show),
        };
    }

    /// Makes the WAL durable by applying all its records to `synced`.
    fn sync(&mut self) -> Result<(), EngineError> {
        if self.faults.syncs_fail {
            self.log.is_broken = true;
            return Err(sync_failed());
        }
        let records = std::mem::take(&mut self.log.unsynced);
        let mut rest = records.as_slice();
        while let Some(batch) = decode(&mut rest) {
            // These merges were counted when they became visible.
            apply(&mut self.synced, &batch, &MergeCounters::default());
        }
        self.log.synced_sequence = self.log.sequence;
        self.stats.log_syncs += 1;
        Ok(())
    }
}

/// Returns an equivalent batch in which each range deletion is expanded into deletes of the keys in
/// `rows`.
fn by_keys<'a>(batch: &'a Batch, rows: &Rows) -> Cow<'a, Batch> {
    if batch.removed().chain(batch.emptied()).next().is_none() {
        return Cow::Borrowed(batch);
    }
    let mut by_keys = Batch::default();
    for (family, range) in batch.removed().chain(batch.emptied()) {
        for key in rows[family.index()].keys().filter(|key| range.contains(key)) {
            by_keys.delete(family, key.clone());
        }
    }
    for (family, key, change) in batch.iter() {
        match change {
            StoreOp::Put(value) => by_keys.put(family, key.clone(), value.clone()),
            StoreOp::Merge(operand) => by_keys.merge(family, key.clone(), operand.clone()),
            StoreOp::Delete => by_keys.delete(family, key.clone()),
        }
    }
    Cow::Owned(by_keys)
}

fn apply(rows: &mut Rows, batch: &Batch, merges: &MergeCounters) {
    for (family, key, change) in batch.iter() {
        let rows = &mut rows[family.index()];
        match change {
            StoreOp::Put(value) => rows.insert(key.clone(), value.clone()),
            StoreOp::Delete => rows.remove(key),
            StoreOp::Merge(operand) => {
                let merged = merges.merge(rows.get(key).map(Bytes::as_ref), [operand.as_ref()]);
                rows.insert(key.clone(), merged.into())
            }
        };
    }
}

fn no_space() -> EngineError {
    EngineError::NoSpace { free_bytes: 0, kept_bytes: 1 }
}

fn injected() -> EngineError {
    EngineError::Io { kind: std::io::ErrorKind::Other, reason: "injected".to_owned() }
}

fn sync_failed() -> EngineError {
    EngineError::SyncFailed { reason: "injected".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::commit_synced;
    use crate::store::suite::{Lab, conformance};

    struct MemoryLab {
        disk: MemoryDisk,
        engine: Option<MemoryEngine>,
    }

    impl Lab for MemoryLab {
        fn new() -> Self {
            let disk = MemoryDisk::new();
            let engine = Some(disk.open());
            Self { disk, engine }
        }

        fn engine(&self) -> &dyn Engine {
            self.engine.as_ref().expect("open between two steps")
        }

        fn reopen(&mut self) {
            self.engine = None;
            self.engine = Some(self.disk.open());
        }

        fn unsynced_bytes(&self) -> usize {
            self.disk.unsynced_bytes()
        }

        fn crash(&mut self, kept_bytes: usize) {
            self.disk.crash(kept_bytes);
            self.engine = Some(self.disk.open());
        }

        fn leave_only_the_reserve(&mut self) {
            self.disk.set_room(Room::ReserveOnly);
        }

        fn leave_no_room(&mut self) {
            self.disk.set_room(Room::None);
        }

        fn spoil_rows(&mut self) {
            self.disk.set_reads_fail(true);
        }

        fn spoil_the_synced_log(&mut self) {
            self.disk.damage();
            self.reopen();
        }
    }

    conformance!(MemoryLab);

    #[test]
    fn failed_sync_ends_all_commits_and_its_batch_may_be_lost() {
        let disk = MemoryDisk::new();
        let engine = disk.open();
        let mut batch = Batch::default();
        batch.put(Family::Rows, &b"k"[..], &b"v"[..]);
        disk.set_syncs_fail(true);
        let failed = engine.commit(&batch, Durability::Synced).unwrap_err();
        assert!(matches!(failed, EngineError::SyncFailed { .. }));
        disk.set_syncs_fail(false);
        assert_eq!(engine.commit(&batch, Durability::Synced), Err(failed.clone()));
        assert_eq!(engine.sync(), Err(failed));
        assert_eq!(engine.get(Family::Rows, b"k"), Ok(None));
        disk.crash(0);
        assert_eq!(engine.get(Family::Rows, b"k"), Err(EngineError::Closed));
        assert_eq!(disk.open().get(Family::Rows, b"k"), Ok(None));
    }

    #[test]
    fn record_with_a_corrupt_byte_counts_as_torn() {
        let mut batch = Batch::default();
        batch.put(Family::Rows, &b"key"[..], &b"value"[..]);
        batch.delete(Family::Derived, &b"gone"[..]);
        batch.merge(Family::Rows, &b"merged"[..], &b"operand"[..]);
        let mut record = Vec::new();
        encode(&batch, &mut record);
        assert_eq!(decode(&mut record.as_slice()), Some(batch));
        for index in 0..record.len() {
            let mut bad = record.clone();
            bad[index] ^= 1;
            assert_eq!(decode(&mut bad.as_slice()), None);
        }
    }

    #[test]
    fn a_value_that_the_disk_lost_is_gone_for_readers_and_after_a_crash() {
        let disk = MemoryDisk::new();
        let engine = disk.open();
        let mut batch = Batch::default();
        batch.put(Family::Rows, &b"k"[..], &b"1"[..]);
        batch.put(Family::Rows, &b"other"[..], &b"2"[..]);
        engine.commit(&batch, Durability::Synced).unwrap();
        disk.lose(Family::Rows, b"k");
        assert_eq!(engine.get(Family::Rows, b"k"), Ok(None));
        disk.crash(0);
        let left: Vec<_> = disk.content(Family::Rows).into_keys().collect();
        assert_eq!(left, [&b"other"[..]]);
    }

    #[test]
    fn a_log_cut_short_before_its_synced_end_is_noticed() {
        let disk = MemoryDisk::new();
        let engine = disk.open();
        commit_synced(&engine, |batch| batch.put(Family::Rows, "k", "1"));
        let earlier = disk.copy();
        commit_synced(&engine, |batch| batch.put(Family::Rows, "k", "2"));
        disk.lose_since(&earlier);
        assert_eq!(engine.get(Family::Rows, b"k"), Err(EngineError::Closed));
        let engine = disk.open();
        assert_eq!(engine.get(Family::Rows, b"k"), Ok(Some(Bytes::from_static(b"1"))));
        assert_eq!(engine.maintenance().recovery(), Recovery::Damaged);
        let copied = earlier.open().get(Family::Rows, b"k");
        assert_eq!(copied, Ok(Some("1".into())), "a copy of a disk is independent");
    }
}
