//! Reclaims space by manual compaction: of a given range, or wherever a nearly full disk needs it.
//!
//! Overwritten and deleted rows use space until a compaction drops them. RocksDB starts a
//! compaction when enough new `SSTables` exist, but none are created while writes are refused for
//! lack of space. So this module compacts `SSTables` into lower levels, a few at a time, until
//! there is space again.
//!
//! Invariant: a compaction needs space for all its output before it deletes its input, and ordinary
//! writes cannot use that space ([`RocksEngine::compaction_bytes`]).
//!
//! Used by the jobs in `upkeep/reclaim`.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile, properties};
use schema::{KeyRange, Order};

use super::open::{level_bytes, rows_in_memory};
use super::room::free_bytes;
use super::{RocksEngine, read_error};
use crate::store::engine::{Engine, EngineError, Family, Maintenance};

/// The state at the last manual compaction, so that it is not repeated when nothing has changed.
#[derive(Debug, Default)]
pub(super) struct ReclaimState {
    /// The bytes written to the WAL by the time of that compaction, or 0 before the first.
    log_bytes: AtomicU64,
    /// Whether a range was deleted since then.
    has_removed: AtomicBool,
    /// The bytes written to the WAL by the time of the last flush for an emptied range.
    flushed_log_bytes: AtomicU64,
    /// One more than the number of sorted files written when no run of small ones was left.
    pub(super) unfragmented_at: AtomicU64,
    /// The range deletions that were admitted to the memtable of the rows, and its entries then.
    admitted: Mutex<(u8, u64)>,
}

impl ReclaimState {
    /// Records a range deletion, which is small in the WAL but may free much space.
    pub(super) fn note_removed(&self) {
        self.has_removed.store(true, Ordering::Relaxed);
    }
}

/// The first and the last key of an `SSTable`.
type Ends = (Vec<u8>, Vec<u8>);

/// The number of bytes that must be written before another manual compaction is worthwhile.
const WORTH_BYTES: u64 = 1 << 20;

/// An emptied range with less than this in `SSTables` is left to RocksDB's own compactions.
const EMPTIED_BYTES_MIN: u64 = 32 << 10;

/// A memtable is flushed at its 256th range deletion. Each must therefore cover this many rows more
/// than the one before, so that purges force at most one flush for 130 000 rows.
const RANGE_ROWS_STEP: usize = 4;

impl RocksEngine {
    /// See [`Maintenance::admits_range_deletion`].
    pub(super) fn admit_range_deletion(&self, rows: usize) -> bool {
        let entries = self.property_of(Family::Rows, properties::NUM_ENTRIES_ACTIVE_MEM_TABLE);
        let mut admitted = self.reclaimed.admitted.lock();
        // Fewer entries than before mean a new memtable.
        let count = if entries < admitted.1 { 0 } else { admitted.0 };
        let is_admitted = rows >= usize::from(count) * RANGE_ROWS_STEP;
        *admitted = (count.wrapping_add(is_admitted.into()), entries);
        is_admitted
    }

    /// The most that the next compactions of rows, index entries and logs may write before they delete
    /// their input: all of level 0 and level 1. Compactions of lower levels involve fewer `SSTables`.
    pub(super) fn compaction_bytes(&self) -> u64 {
        let families = [Family::Rows, Family::Derived, Family::Changes].into_iter();
        families.map(|family| self.compaction_bytes_of(family)).fold(0, u64::saturating_add)
    }

    fn compaction_bytes_of(&self, family: Family) -> u64 {
        let rows = self.family(family);
        let tables = self.db.property_int_value_cf(rows, properties::TOTAL_SST_FILES_SIZE);
        let new = self.db.property_value_cf(rows, properties::num_files_at_level(0));
        let new = new.ok().flatten().and_then(|count| count.parse::<u64>().ok()).unwrap_or(0);
        let new_bytes = new.saturating_mul(rows_in_memory(&self.options) as u64);
        let level = level_bytes(&self.options);
        tables.ok().flatten().unwrap_or(u64::MAX).min(level + new_bytes.max(level))
    }

    /// See [`Maintenance::make_room`].
    pub(super) fn reclaim(&self) -> Result<(), EngineError> {
        let written = self.stats().log_bytes;
        let is_news = written - self.reclaimed.log_bytes.load(Ordering::Relaxed) >= WORTH_BYTES;
        if self.room().is_ok()
            || !(self.reclaimed.has_removed.swap(false, Ordering::Relaxed) || is_news)
        {
            return Ok(());
        }
        let before = free_bytes(&self.path)?;
        // The flush also frees the WAL files.
        self.flush().inspect_err(|_| self.reclaimed.note_removed())?;
        let mut how = CompactOptions::default();
        how.set_exclusive_manual_compaction(true);
        let mut behind = None;
        while !self.has_ample_room()
            && let Some((start, end)) = self.next_to_compact(behind.as_deref())?
        {
            let rows = self.family(Family::Rows);
            self.db.compact_range_cf_opt(rows, Some(&start), Some(&end), &how);
            behind = Some(end);
        }
        self.reclaimed.log_bytes.store(written, Ordering::Relaxed);
        let free = free_bytes(&self.path)?;
        tracing::info!(before, free, "disk nearly full: compacted overwritten rows");
        Ok(())
    }

    /// See [`Maintenance::compact`].
    pub(super) fn compact_range(&self, family: Family, range: &KeyRange) {
        if range.is_empty() {
            return;
        }
        let mut how = CompactOptions::default();
        how.set_exclusive_manual_compaction(false);
        // A file that is merely moved to the lowest level would keep its deletion markers.
        how.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.db.compact_range_cf_opt(self.family(family), Some(range.start()), range.end(), &how);
    }

    /// See [`Maintenance::compact_emptied`].
    pub(super) fn flush_and_compact(
        &self,
        family: Family,
        range: &KeyRange,
        sequence: u64,
    ) -> Result<bool, EngineError> {
        // A compaction would copy the deleted keys for an older snapshot.
        if self.has_snapshot_before(sequence)? {
            return Ok(false);
        }
        let written = self.stats().log_bytes;
        let unflushed = match family {
            // The other families keep WAL files with rows that have long left their memtable.
            Family::Rows => written - self.reclaimed.flushed_log_bytes.load(Ordering::Relaxed),
            _ => self.property_of(family, properties::CUR_SIZE_ALL_MEM_TABLES),
        };
        if unflushed >= WORTH_BYTES {
            // A WAL file is deleted only when no family needs it.
            self.flush()?;
            self.reclaimed.flushed_log_bytes.fetch_max(written, Ordering::Relaxed);
        }
        let bytes = self.bytes_of(family, range);
        if bytes < EMPTIED_BYTES_MIN {
            return Ok(true);
        }
        let is_large = free_bytes(&self.path)? / 2 <= bytes;
        if is_large && !self.rows(family, range, Order::Forward, 1)?.is_empty() {
            return Ok(true);
        }
        // The compaction also writes the other keys of the range's files.
        let stored = self.property_of(family, properties::LIVE_SST_FILES_SIZE);
        let others = stored.saturating_sub(bytes).min(self.compaction_bytes_of(family));
        self.room_for(0, others.saturating_add(self.options.floor_bytes))?;
        let end = range.end().map(|end| &end[..]);
        let compacted = self.compact_checked(family, range.start(), end, false);
        if compacted.is_err() {
            // Once a compaction has filled the disk, RocksDB refuses large ones until the free
            // space exceeds the input of the last one that it has begun. So it gets a small one.
            self.compact_range(Family::Register, &KeyRange::all());
        }
        compacted.map(|()| true)
    }

    /// Deletes the `SSTables` that are entirely inside a deleted range.
    pub(super) fn drop_tables(&self, family: Family, range: &KeyRange) -> Result<(), EngineError> {
        // For an open range, use a bound above every real key.
        let end = range.end().map_or_else(|| vec![u8::MAX; 64], |end| just_before(end));
        if *range.start() < end {
            let dropped =
                self.db.delete_file_in_range_cf(self.family(family), range.start().to_vec(), end);
            dropped.map_err(|error| self.noted(read_error(error)))?;
        }
        // The freed space may allow a compaction that did not fit before.
        self.reclaimed.note_removed();
        Ok(())
    }

    /// Whether there is enough free space for ordinary writes to continue for a while.
    fn has_ample_room(&self) -> bool {
        let needed = self.options.reserve_bytes.saturating_add(self.compaction_bytes());
        free_bytes(&self.path).is_ok_and(|free| free / 5 * 4 >= needed)
    }

    /// Returns the key range of the next `SSTable` above the lowest level. Level 0 `SSTables`
    /// overlap each other, so compacting the first one includes all of them.
    fn next_to_compact(&self, behind: Option<&[u8]>) -> Result<Option<Ends>, EngineError> {
        let mut tables = self.db.live_files().map_err(read_error)?;
        tables.retain(|table| table.column_family_name == Family::Rows.name());
        let lowest = tables.iter().map(|table| table.level).max().unwrap_or(0);
        let keys = |table: LiveFile| Some((table.start_key?, table.end_key?));
        if behind.is_none()
            && let Some(first) = tables.iter().position(|table| table.level == 0)
        {
            let start = keys(tables.swap_remove(first)).map(|(start, _)| start);
            return Ok(start.map(|start| (start.clone(), start)));
        }
        let upper = tables.into_iter().filter(|table| table.level > 0 && table.level < lowest);
        let next = upper
            .filter_map(keys)
            .filter(|(start, _)| behind.is_none_or(|behind| **start > *behind));
        Ok(next.min())
    }
}

/// Returns a key just below `end`, because RocksDB treats both ends of this range as inclusive.
fn just_before(end: &[u8]) -> Vec<u8> {
    let mut before = end.to_vec();
    match before.pop() {
        None | Some(0) => {}
        Some(last) => {
            before.push(last - 1);
            before.extend([u8::MAX; 16]);
        }
    }
    before
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Random;
    use crate::fixture::{commit_unsynced, open_rocks};
    use crate::store::engine::{Batch, Durability, Tier};

    #[test]
    fn a_deleted_range_leaves_level_0_and_the_wal_once_no_snapshot_sees_it() {
        let (folder, engine) = open_rocks();
        let random = Random::seeded(1);
        let range = KeyRange::prefix("a");
        let value: Vec<u8> = (0..1 << 18).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        // This record keeps the WAL file after the flush of the rows.
        commit_unsynced(&engine, |batch| batch.put(Family::Local, "key", "record"));
        commit_unsynced(&engine, |batch| batch.put(Family::Rows, "ab", value));
        engine.db.flush_cf(engine.family(Family::Rows)).unwrap();
        let reader = engine.snapshot(Tier::Disk).unwrap();
        engine.remove_range(Family::Rows, &range).unwrap();
        engine.reclaim_range(Family::Rows, &range).unwrap();
        let sequence = engine.sequence();
        assert_eq!(engine.compact_emptied(Family::Rows, &range, sequence), Ok(false));
        drop(reader);
        assert_eq!(engine.compact_emptied(Family::Rows, &range, sequence), Ok(true));
        // This waits for the deletion of the files.
        drop(engine);
        let files = std::fs::read_dir(folder.path()).unwrap();
        let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
        assert!(bytes < 1 << 20, "{bytes}");
    }

    #[test]
    fn a_memtable_admits_only_a_few_short_range_deletions() {
        let (_folder, engine) = open_rocks();
        let admitted = |rows| (0..1_000).filter(|_| engine.admit_range_deletion(rows)).count();
        commit_unsynced(&engine, |batch| batch.put(Family::Rows, "key", "row"));
        assert_eq!([16, 400, 16].map(admitted), [5, 96, 0]);
        engine.flush().unwrap();
        assert_eq!([16, 1_024].map(admitted), [5, 1_000]);
    }

    #[test]
    fn an_emptied_range_takes_one_entry_and_spares_the_later_writes_of_its_batch() {
        let (_folder, engine) = open_rocks();
        let mut written = Batch::default();
        let mut purged = Batch::default();
        (0..=99_u8).for_each(|key| written.put(Family::Rows, vec![key], "old"));
        (1..99_u8).for_each(|key| purged.delete(Family::Rows, vec![key]));
        purged.note_emptied(KeyRange::between(vec![1_u8], vec![99_u8]));
        purged.put(Family::Rows, vec![7_u8], "new");
        engine.commit(&written, Durability::Unsynced).unwrap();
        let before = engine.sequence();
        engine.commit(&purged, Durability::Unsynced).unwrap();
        let rows = engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, 99).unwrap();
        let keys: Vec<_> = rows.iter().map(|(key, _)| key[0]).collect();
        assert_eq!((keys, engine.sequence() - before), (vec![0, 7, 99], 2));
    }

    #[test]
    fn a_key_just_before_another_one_is_less() {
        for end in [&b"a"[..], b"a\0", b"a\x01", b"\0", b"ab\xff"] {
            assert!(just_before(end).as_slice() < end, "{end:?}");
        }
        assert_eq!(just_before(b"a\0"), b"a");
        assert!(just_before(b"b").as_slice() > &b"a\xff\xff"[..]);
    }
}
