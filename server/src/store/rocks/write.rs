//! The commits of the RocksDB engine.
//!
//! Several threads may commit at once. RocksDB writes the batches that are waiting as one WAL record
//! with one fsync. Their threads then fill the memtable concurrently; see [`super::visibility`].
//!
//! Invariant: while a synced commit runs, every batch that becomes visible is durable. The commit can
//! therefore raise the watermark to the latest sequence number.

use std::sync::atomic::Ordering;

use parking_lot::{MutexGuard, RwLockWriteGuard};
use rocksdb::{ColumnFamily, ErrorKind, WaitForCompactOptions, WriteBatch, WriteOptions};
use schema::{KeyRange, Order};

use super::RocksEngine;
use super::log_padding::LogPadding;
use super::read::options_for;
use super::room::{free_bytes, is_out_of_room};
use crate::clock::Stopwatch;
use crate::faults::plant;
use crate::store::engine::{Batch, Durability, Engine as _, EngineError, Family, StoreOp, Tier};
use crate::store::watermark::Watermark;

/// A batch of only range deletions frees space, so the floor is divided by this for such a batch.
const REMOVAL_DIVISOR: u64 = 8;

/// What the engine knows about its WAL.
pub(super) struct Log {
    pub(super) watermark: Watermark,
    padding: LogPadding,
    /// Why the WAL can no longer be trusted.
    failure: Option<EngineError>,
    /// How often RocksDB has refused a write because the disk was full.
    refusals: u64,
    /// How many of these refusals came before a write that has succeeded.
    refusals_overcome: u64,
}

impl RocksEngine {
    /// See [`Engine::commit`](crate::store::engine::Engine::commit).
    pub(super) fn write(&self, batch: &Batch, durability: Durability) -> Result<(), EngineError> {
        let is_synced = durability == Durability::Synced;
        let _shared = is_synced.then(|| self.commits.read());
        let _paused = (!is_synced).then(|| self.pause_commits());
        let refusals = self.check_log()?;
        let removed = batch.removed().count();
        let part = if removed == batch.len() { REMOVAL_DIVISOR } else { 1 };
        if let Err(shortage) = self.room_for(batch.bytes(), self.options.floor_bytes / part)
            && !self.start_records.as_ref().is_some_and(|records| records.admit(batch))
        {
            return Err(shortage);
        }
        let mut how = WriteOptions::default();
        how.set_sync(is_synced);
        plant!(self.options.faults, InsertHint, {
            how.set_memtable_insert_hint_per_batch(batch.len() >= 16);
        });
        let stopwatch = Stopwatch::start();
        let record = self.write_batch(batch)?;
        self.pacing.wait(&self.db, record.size_in_bytes());
        self.log().padding.before_write(&self.path, record.size_in_bytes());
        if !is_synced {
            self.expect_unsynced();
        }
        // A failure is recorded before any snapshot can include its sequence numbers.
        self.visibility.write(record.len(), || {
            self.db.write_opt(record, &how).map_err(|error| self.refused(&mut self.log(), &error))
        })?;
        let mut log = self.log();
        // Another commit may have failed meanwhile.
        log.check()?;
        if !batch.is_empty() {
            log.refusals_overcome = log.refusals_overcome.max(refusals);
        }
        if removed > 0 {
            self.reclaimed.note_removed();
        }
        let mut stats = self.written.lock();
        stats.commits += 1;
        stats.log_bytes += batch.bytes() as u64;
        stats.log_syncs += u64::from(is_synced);
        drop(stats);
        self.merges.note_unreadable(batch.unreadable());
        if is_synced {
            self.sync_times.note(stopwatch.elapsed());
            self.note_synced(&log);
            log.synced_up_to(self.sequence())?;
        }
        Ok(())
    }

    /// See [`Engine::sync`](crate::store::engine::Engine::sync).
    pub(super) fn sync_log(&self) -> Result<(), EngineError> {
        let _paused = self.pause_commits();
        let mut log = self.log();
        log.check()?;
        self.db.flush_wal(true).map_err(|error| self.noted(log.fail(&error)))?;
        self.written.lock().log_syncs += 1;
        self.note_synced(&log);
        log.synced_up_to(self.sequence())
    }

    /// Call this before a sequence number that may not be durable becomes visible.
    pub(super) fn expect_unsynced(&self) {
        self.unsynced_after.fetch_min(self.sequence(), Ordering::SeqCst);
    }

    /// Call this after a sync, while no unsynced write can run.
    pub(super) fn note_synced(&self, log: &Log) {
        if !log.is_refusing() && log.failure.is_none() {
            self.unsynced_after.store(u64::MAX, Ordering::SeqCst);
        }
    }

    /// Waits for the running commits, and holds up all others. Take this before [`Self::log`].
    pub(super) fn pause_commits(&self) -> RwLockWriteGuard<'_, ()> {
        self.commits.write()
    }

    pub(super) fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock()
    }

    /// Checks that RocksDB accepts writes, and returns the number of its refusals so far.
    ///
    /// RocksDB recovers from a full disk by itself, but each unordered write that it refuses
    /// meanwhile aborts that recovery. So after a refusal its state is queried without a write.
    pub(super) fn check_log(&self) -> Result<u64, EngineError> {
        let mut log = self.log();
        log.check()?;
        if log.is_refusing() {
            let mut at_once = WaitForCompactOptions::default();
            at_once.set_timeout(1);
            match self.db.wait_for_compact(&at_once) {
                Err(error) if error.kind() != ErrorKind::TimedOut => {
                    return Err(self.refused(&mut log, &error));
                }
                _ => {}
            }
        }
        Ok(log.refusals)
    }

    fn write_batch(&self, batch: &Batch) -> Result<WriteBatch, EngineError> {
        let mut out = WriteBatch::with_capacity_bytes(batch.bytes() + 16 * batch.len());
        for (family, range) in batch.removed().chain(batch.emptied()) {
            let end =
                range.end().map_or_else(|| self.behind_all(family), |end| Ok(end.to_vec()))?;
            if *range.start() < end {
                out.delete_range_cf(self.family(family), range.start().as_ref(), end.as_slice());
            }
        }
        let chains = &self.chains;
        let merged = batch.iter().filter(|(_, _, change)| matches!(change, StoreOp::Merge(_)));
        let mut are_full = chains.count(merged.map(|(_, key, _)| key.as_ref())).into_iter();
        for of in Family::ALL {
            let family = self.family(of);
            for (key, change) in batch.changes(of) {
                match change {
                    StoreOp::Put(value) => out.put_cf(family, key, value),
                    StoreOp::Merge(operand) if are_full.next() == Some(true) => {
                        match self.joined(family, key, operand) {
                            Some(value) => {
                                chains.note_joined(key, value.len());
                                out.put_cf(family, key, value);
                            }
                            None => out.merge_cf(family, key, operand),
                        }
                    }
                    StoreOp::Merge(operand) => out.merge_cf(family, key, operand),
                    StoreOp::Delete
                        if batch
                            .emptied()
                            .any(|(emptied, range)| emptied == of && range.contains(key)) => {}
                    StoreOp::Delete => out.delete_cf(family, key),
                }
            }
        }
        Ok(out)
    }

    /// Returns the value of `key` with `operand` merged in. Returns `None` if the value is
    /// unreadable, and leaves it to a later read to report that. The whole lane waits for this read,
    /// so a slow disk is used only for rows that are written often.
    fn joined(&self, family: &ColumnFamily, key: &[u8], operand: &[u8]) -> Option<Vec<u8>> {
        let read = |tier| self.db.get_pinned_cf_opt(family, key, &options_for(tier));
        let value = match self.is_disk_slow().then(|| read(Tier::Cache)) {
            Some(Ok(value)) => value,
            Some(Err(_)) if self.chains.put_off(key) => return None,
            _ => read(Tier::Disk).ok()?,
        };
        Some(self.merges.merge(value.as_deref(), [operand]))
    }

    /// Returns a key that is greater than every key in the family.
    fn behind_all(&self, family: Family) -> Result<Vec<u8>, EngineError> {
        let last = self.rows(family, &KeyRange::all(), Order::Reverse, 1)?;
        Ok(last.first().map_or_else(Vec::new, |(key, _)| [key.as_ref(), &[0]].concat()))
    }

    /// Handles a failed write. Any cause other than a full disk makes all later writes fail too.
    pub(super) fn refused(&self, log: &mut Log, error: &rocksdb::Error) -> EngineError {
        self.expect_unsynced();
        if is_out_of_room(error.as_ref()) {
            log.refusals += 1;
            let free_bytes = free_bytes(&self.path).unwrap_or(0);
            return EngineError::NoSpace { free_bytes, kept_bytes: self.options.floor_bytes };
        }
        self.noted(log.fail(error))
    }
}

impl Log {
    pub(super) fn new(watermark: Watermark) -> Self {
        Self {
            watermark,
            padding: LogPadding::default(),
            failure: None,
            refusals: 0,
            refusals_overcome: 0,
        }
    }

    /// Fails after any earlier failure, because the next sync could succeed without the lost pages.
    pub(super) fn check(&self) -> Result<(), EngineError> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn is_refusing(&self) -> bool {
        self.refusals > self.refusals_overcome
    }

    /// Makes all later writes fail. RocksDB also refuses writes after a compaction has hit
    /// corruption. In that case nothing of the current batch was written.
    fn fail(&mut self, error: &rocksdb::Error) -> EngineError {
        let reason = error.to_string();
        let failure = match error.kind() {
            ErrorKind::Corruption => EngineError::Corrupt { reason },
            _ => EngineError::SyncFailed { reason },
        };
        self.failure.insert(failure).clone()
    }

    fn synced_up_to(&mut self, sequence: u64) -> Result<(), EngineError> {
        // The last sequence numbers may be those of a refused batch, which a restart does not find.
        let sequence = if self.is_refusing() { 0 } else { sequence };
        self.watermark.raise(sequence).inspect_err(|error| {
            self.failure = Some(EngineError::SyncFailed { reason: error.to_string() });
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{batch_of, open_rocks};

    #[test]
    fn the_watermark_does_not_rise_between_a_refused_batch_and_the_next_stored_one() {
        let (_folder, engine) = open_rocks();
        let batch = batch_of(|batch| batch.put(Family::Rows, "key", "row"));
        let covers_all = || engine.log().watermark.is_above(engine.sequence() - 1);
        // This batch stands for a refused one, which also takes a sequence number.
        engine.commit(&batch, Durability::Unsynced).unwrap();
        engine.log().refusals += 1;
        engine.sync().unwrap();
        engine.commit(&Batch::default(), Durability::Synced).unwrap();
        assert!(!covers_all());
        assert!(engine.maintenance().synced_sequence() < engine.sequence());
        engine.commit(&batch, Durability::Synced).unwrap();
        assert!(covers_all());
        assert_eq!(engine.maintenance().synced_sequence(), engine.sequence());
    }
}
