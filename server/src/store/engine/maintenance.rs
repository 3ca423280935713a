//! The statistics, compactions, checkpoints and integrity checks of a storage engine.
//!
//! Invariant: none of these operations changes the rows that a reader sees. The caches above the
//! engine therefore need not know about them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use schema::{KeyRange, TableEpoch};
use tokio::sync::watch;

use super::{EngineError, EngineStats, Family, Recovery, Space};
use crate::durations::Durations;
use crate::memory::MemoryUse;
use crate::store::loss::LossReport;

/// The operations on an engine's files. The defaults suit an engine in memory.
pub trait Maintenance: Send + Sync {
    /// The engine's metrics since it was opened.
    fn stats(&self) -> EngineStats;

    /// The highest [`Engine::sequence`](super::Engine::sequence) that no power cut can undo.
    fn synced_sequence(&self) -> u64;

    /// The latencies of synced commits, or `None` if the engine has no real disk.
    fn sync_times(&self) -> Option<&Durations> {
        None
    }

    /// Returns the state of the engine's caches.
    fn memory(&self) -> Vec<MemoryUse> {
        Vec::new()
    }

    /// Returns the used and the free disk space.
    fn space(&self) -> Result<Space, EngineError>;

    /// The approximate size of a range on disk, or 0 if the engine has no disk.
    fn bytes_of(&self, _family: Family, _range: &KeyRange) -> u64 {
        0
    }

    /// Estimates the size of a table's rows in the memtables, which [`Self::bytes_of`] leaves out.
    /// Also returns the number of rows that were read for it.
    fn memtable_bytes_of(&self, _table: TableEpoch) -> (u64, usize) {
        (0, 0)
    }

    /// Whether flushes or compactions are so far behind that much more data would stall all writes.
    fn is_congested(&self) -> bool {
        false
    }

    /// Whether one range deletion is cheaper than deleting so many adjacent `rows` by key. If
    /// so, the engine expects that deletion.
    fn admits_range_deletion(&self, _rows: usize) -> bool {
        true
    }

    /// Frees as much of the disk space of a deleted range as can be freed quickly. Also makes the
    /// deletion durable.
    ///
    /// Call this right after the deletion of the whole range. It removes files whatever they hold:
    /// later writes, rows that older snapshots see, and deletions that have left level 0.
    ///
    /// # Errors
    /// See [`super::Engine::commit`].
    fn reclaim_range(&self, _family: Family, _range: &KeyRange) -> Result<(), EngineError> {
        Ok(())
    }

    /// If the disk is too full for ordinary writes, compacts overwritten and deleted rows until
    /// there is space again. This is slow.
    ///
    /// # Errors
    /// A disk error.
    fn make_room(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Starts to write a family's memtable to an `SSTable`. Damage to the WAL then cannot lose it.
    ///
    /// # Errors
    /// The disk is nearly full, writes are stalled, or a disk error.
    fn start_flush(&self, _family: Family) -> Result<(), EngineError> {
        Ok(())
    }

    /// Compacts the rows of a range, which frees the space of overwritten and deleted values and
    /// removes their keys from scans. This is slow.
    fn compact(&self, _range: &KeyRange) {}

    /// Like [`Self::compact`], for index entries.
    fn compact_entries(&self, _range: &KeyRange) {}

    /// Returns the ranges whose rows are in many small ingested files, which [`Self::compact`] joins.
    ///
    /// # Errors
    /// A disk error.
    fn fragmented_ranges(&self) -> Result<Vec<KeyRange>, EngineError> {
        Ok(Vec::new())
    }

    /// Frees the rest of the space of a range whose keys were all or mostly deleted, including that
    /// in the WAL. Does nothing if that gains too little, or if keys are left and the range is too
    /// large for the free space. Returns `false`, and does nothing, while a reader has a snapshot
    /// from before `sequence`. This is slow.
    ///
    /// # Errors
    /// A disk error, a lack of space, or the compaction did not finish.
    fn compact_emptied(
        &self,
        _family: Family,
        _range: &KeyRange,
        _sequence: u64,
    ) -> Result<bool, EngineError> {
        Ok(true)
    }

    /// Prepares a [rewrite](crate::upkeep::rewrite) of what was written up to `sequence`. Returns
    /// `false`, and does nothing, while a reader has an older snapshot. This is slow.
    ///
    /// # Errors
    /// A disk error.
    fn begin_rewrite(&self, sequence: u64) -> Result<bool, EngineError>;

    /// Rewrites about the first `bytes` of a range without its deleted and replaced values, and
    /// returns that part of the range. This is slow.
    ///
    /// # Errors
    /// The part may still have such values.
    fn rewrite_part(
        &self,
        _family: Family,
        range: &KeyRange,
        _bytes: u64,
    ) -> Result<KeyRange, EngineError> {
        Ok(range.clone())
    }

    /// Returns the files that can have old values although all parts are rewritten.
    ///
    /// # Errors
    /// A disk error.
    fn old_files(&self) -> Result<Vec<PathBuf>, EngineError> {
        Ok(Vec::new())
    }

    /// Takes a step towards the deletion of [`Self::old_files`], and returns those that are left.
    ///
    /// # Errors
    /// A disk error.
    fn retire_files(&self, _files: &[PathBuf]) -> Result<Vec<PathBuf>, EngineError> {
        Ok(Vec::new())
    }

    /// Empties the damaged stores whose rows other replicas had. Returns the other damaged files.
    ///
    /// # Errors
    /// A disk error.
    fn erase_damaged(&self) -> Result<Vec<PathBuf>, EngineError> {
        Ok(Vec::new())
    }

    /// Writes a point-in-time copy of all committed data into a new directory on the store's file
    /// system; see [`crate::store::rocks::CheckpointReader`]. Commits continue meanwhile.
    ///
    /// # Errors
    /// [`EngineError::NoSpace`] if only the reserve is left, or a disk error. The directory may
    /// then hold a partial copy.
    fn copy_to(&self, _folder: &Path) -> Result<(), EngineError> {
        let reason = "a store in memory has no files".to_owned();
        Err(EngineError::Io { kind: io::ErrorKind::Unsupported, reason })
    }

    /// Packs the blocks of narrow rows in all later `SSTables`. The data directory must have
    /// [`PACKED_FORMAT`](crate::store::identity::PACKED_FORMAT).
    ///
    /// # Errors
    /// A disk error.
    fn start_packing(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Makes the levels of the rows smaller while most new rows are packed, and larger otherwise.
    ///
    /// # Errors
    /// A disk error.
    fn fit_levels(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Cancels all compactions for good, and fails the calls that wait for one. A process that exits
    /// without this waits for them. Returns `false` if the engine had been stopped before.
    fn stop(&self) -> bool {
        true
    }

    /// The state in which the store was found when it was opened.
    fn recovery(&self) -> Recovery;

    /// Clears the damage that was found at startup. Call this once the new store id is on disk.
    fn settle(&self) -> Result<(), EngineError>;

    /// Scrubs the store: reads all rows from disk, bypassing every cache, and reports corruption
    /// like any other read. This is slow, so it calls `rest` periodically with its position. It
    /// starts at the position `from`, which is empty for the beginning.
    ///
    /// # Errors
    /// A disk error or corruption.
    fn reread(&self, _from: &[u8], _rest: &mut dyn FnMut(&[u8])) -> Result<(), EngineError> {
        Ok(())
    }

    /// Lets the next salvage delete the last damaged store, because other replicas had its rows.
    fn release_damaged(&self) {}

    /// Durably records that acknowledged writes may be lost; see [`crate::store::loss`].
    ///
    /// # Errors
    /// A disk error.
    fn report_loss(&self, _report: &LossReport) -> Result<(), EngineError> {
        Ok(())
    }

    /// Returns the reports of losses, each with the directory whose deletion ends it.
    ///
    /// # Errors
    /// A disk error.
    fn loss_reports(&self) -> Result<BTreeMap<PathBuf, LossReport>, EngineError> {
        Ok(BTreeMap::new())
    }

    /// Subscribes to the first corruption or lasting read error, after which the node must restart.
    /// Even then, a read returns correct data or an error.
    fn watch_damage(&self) -> watch::Receiver<Option<String>> {
        watch::channel(None).1 // This engine cannot be corrupted.
    }
}
