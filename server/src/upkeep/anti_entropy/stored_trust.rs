//! Stores the trust in the peers, restores it at a start, and removes old journal records.
//!
//! Invariant: the stored trust is true at all times. It may be outdated, which after a crash only
//! leaves more records unverified. Records are removed in one batch with the trust that allows it.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use repair::compare::span_of_key;
use repair::journal::{Changes, Journal, StoredTrust};
use ring::PartitionId;
use schema::{KeyRange, Snapshot};

use super::AntiEntropy;
use super::trust::withdraw;
use crate::faults::plant;
use crate::store::commit::SaveTrust;
use crate::store::engine::{Batch, Durability, EngineError, Family};
use crate::store::journal::{self, TRUST, TrustRecord};

/// The bounds of the time between two saves, which is otherwise that between two rounds.
const SAVE_PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(5));

/// The bounds of the time between two removals of verified records, which is otherwise that of
/// three rounds. A record stays for at least one such time, so that a comparison can end that began
/// earlier.
const REMOVAL_PAUSE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_mins(1));

/// The automatic limit is one part in this many of the store, and at least so many bytes.
const STORE_DIVISOR: u64 = 20;
pub(super) const LIMIT_BYTES_MIN: u64 = 1 << 30;

/// It is at most one part in this many of the space that the journal could fill. The rest is for the
/// reserve, the WAL, and removed records that await a compaction.
const SPACE_DIVISOR: u64 = 8;

/// One read ends after this many bytes of records. A full disk leaves the journal as much.
const READ_BYTES: u64 = 2 << 20;

/// The files of this many bytes of removed records are deleted without waiting for a compaction.
const FILE_BYTES_MIN: u64 = 16 << 20;

/// Fewer bytes of records are worth neither an early removal nor a compaction.
const GAIN_BYTES_MIN: u64 = 64 << 10;

/// Removed records are compacted if they take this many times the space of the kept ones.
const REMOVED_PER_KEPT: u64 = 4;

/// The state of the journal that is on disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Saved {
    pub(super) revision: u64,
    /// The records below this number are removed.
    pub(super) first: u64,
}

impl AntiEntropy {
    /// Stores the trust, and removes the records that the journal has dropped. Writes nothing if
    /// neither has changed.
    pub async fn save_trust(&self) {
        // An epoch that is too old, or a store id that is replaced meanwhile, only ends more trust.
        let epoch = self.follow().map_or(0, |snapshot| snapshot.epoch());
        let store = self.node.replica.store_identity().store;
        let before = *self.trust.saved.lock();
        let is_recovered = self.fence.is_exchanged();
        let changed = self.journal(|journal| {
            let numbers = journal.numbers();
            let after = Saved { revision: journal.revision(), first: numbers.start };
            (after != before).then(|| {
                let trust = if is_recovered { journal.stored() } else { StoredTrust::default() };
                (after, TrustRecord { store, epoch, numbers, trust })
            })
        });
        let Some((after, record)) = changed else { return };
        if let Err(error) =
            self.node.replica.commits().commit(SaveTrust::new(&record, before.first)).await
        {
            if error.is_disk_full() && before.first < after.first {
                self.remove_without_trust(after.first);
            }
            return tracing::debug!(%error, "could not save the trust in the peers, will retry");
        }
        *self.trust.saved.lock() = after;
        if before.first < after.first {
            self.free_space(after.first);
        }
    }

    /// Runs until the task is dropped.
    pub(super) async fn keep_saving(&self) {
        let interval = self.options.interval;
        let removal_pause = (interval * 3).clamp(REMOVAL_PAUSE.0, REMOVAL_PAUSE.1);
        let mut old_end = self.journal(|it| it.numbers().end);
        let mut removed_at = self.node.clock.now();
        // The first wait needs the limit. The loop reports an error.
        _ = self.limit_bytes(0);
        loop {
            let pause = interval.clamp(SAVE_PAUSE.0, SAVE_PAUSE.1);
            let end_before = self.journal(|journal| journal.numbers().end);
            _ = tokio::time::timeout(pause, self.wait_for_growth()).await;
            self.collect_changes();
            if self.follow().is_some_and(|snapshot| snapshot.value.members.len() == 1) {
                self.drop_if_idle(end_before);
            }
            if self.node.clock.now() >= removed_at + removal_pause {
                self.journal(|journal| journal.drop_verified(old_end));
                (old_end, removed_at) =
                    (self.journal(|it| it.numbers().end), self.node.clock.now());
            }
            if let Err(error) = self.drop_excess().await {
                tracing::warn!(%error, "could not shorten the journal, will retry");
            }
            self.save_trust().await;
            self.compact_removed();
        }
    }

    /// Drops the records of a lone node, which has no comparison to wait for, if they still end at
    /// `end`.
    fn drop_if_idle(&self, end: u64) {
        let kept = self.journal(|journal| journal.numbers());
        let is_idle = kept.end == end && !kept.is_empty();
        if is_idle && self.bytes_from(kept.start).is_ok_and(|bytes| bytes >= GAIN_BYTES_MIN) {
            self.journal(|journal| journal.drop_verified(end));
        }
    }

    /// Frees the space of the removed records, unless enough new ones arrive to cause compactions.
    fn compact_removed(&self) {
        let first = self.trust.saved.lock().first;
        let range = journal::range_of(&(0..first));
        let removed = self.node.replica.engine().maintenance().bytes_of(Family::Journal, &range);
        if removed >= GAIN_BYTES_MIN
            && self.bytes_from(first).is_ok_and(|kept| kept <= removed / REMOVED_PER_KEPT)
        {
            self.node.replica.garbage().add_emptied(Family::Journal, range);
        }
    }

    fn bytes_from(&self, first: u64) -> Result<u64, EngineError> {
        self.node.replica.commits().journal().bytes_from(self.node.replica.engine().as_ref(), first)
    }

    /// Waits until the journal has grown by a quarter of its limit. On a small disk, that can take
    /// far less time than the pause between two saves.
    async fn wait_for_growth(&self) {
        let end = || self.journal(|journal| journal.numbers().end);
        let before = end();
        let mut grown = self.trust.grown.subscribe();
        while grown.changed().await.is_ok() && !self.fills_quarter(end().saturating_sub(before)) {}
    }

    /// Updates and returns the limit of a journal that has `bytes` now.
    fn limit_bytes(&self, bytes: u64) -> Result<u64, EngineError> {
        let engine = self.node.replica.engine();
        if engine.room().is_err() {
            let usual = self.trust.limit_bytes.load(Ordering::Relaxed);
            return Ok(usual.min(READ_BYTES.max(bytes / 2)));
        }
        let space = engine.maintenance().space()?;
        let wanted = LIMIT_BYTES_MIN.max(space.used_bytes / STORE_DIVISOR);
        let affordable = READ_BYTES.max(space.free_bytes.saturating_add(bytes) / SPACE_DIVISOR);
        let limit = self.options.journal_bytes.unwrap_or(wanted.min(affordable));
        self.trust.limit_bytes.store(limit, Ordering::Relaxed);
        Ok(limit)
    }

    /// Drops the oldest records beyond the limit. A full disk halves the journal with each call.
    pub(super) async fn drop_excess(&self) -> Result<(), EngineError> {
        let mut oldest = self.journal(|journal| journal.oldest());
        if oldest.is_empty() {
            return self.limit_bytes(0).map(drop);
        }
        let mut bytes = self.bytes_from(oldest.start)?;
        let limit = self.limit_bytes(bytes)?;
        // New commits must not keep this loop running.
        let last = self.journal(|journal| journal.numbers().end);
        while bytes > limit && oldest.start < last {
            let (changes, end) = self.read_records(&oldest, bytes - limit)?;
            let mut regions = changes.regions();
            plant!(self.node.faults, TrimKeepsTrust, regions.clear());
            self.journal(|journal| journal.drop_oldest(end, &regions));
            tokio::task::yield_now().await;
            oldest = self.journal(|journal| journal.oldest());
            bytes = self.bytes_from(oldest.start)?;
        }
        Ok(())
    }

    /// Like [`journal::read`], but with a bounded size. A damaged record ends all trust.
    pub(super) fn read_records(
        &self,
        numbers: &Range<u64>,
        bytes_max: u64,
    ) -> Result<(Changes, u64), EngineError> {
        let read =
            journal::read(self.node.replica.engine().as_ref(), numbers, bytes_max.min(READ_BYTES));
        if let Err(EngineError::Corrupt { .. }) = read {
            self.journal(Journal::reset);
        }
        read
    }

    /// Restores the stored trust, as far as `snapshot` shows that the peers have kept their rows.
    pub(super) fn restore_trust(&self, snapshot: &Snapshot) {
        let engine = self.node.replica.engine().as_ref();
        let store = self.node.replica.store_identity().store;
        let mut epoch = snapshot.epoch();
        if let Ok(Some(record)) = TrustRecord::load(engine)
            && record.store == store
        {
            epoch = record.epoch;
            self.journal(|journal| journal.restore(record.trust));
        }
        self.journal(|journal| {
            withdraw(journal, snapshot, |_, placement, host| {
                let is_lost = |it: &PartitionId| {
                    if epoch == snapshot.epoch() {
                        return !placement.is_kept_by(*it, host);
                    }
                    let has_changed = snapshot.value.partition_states[it.index()].since > epoch;
                    has_changed || !placement.old(*it).contains(&host)
                };
                snapshot.ring.partitions().iter().filter(is_lost).collect()
            });
        });
    }

    /// Removes the records below `first` from a disk that accepts only range deletions, if that
    /// frees much. The stored trust goes with them, until the next save succeeds.
    fn remove_without_trust(&self, first: u64) {
        let engine = self.node.replica.engine();
        let range = journal::range_of(&(0..first));
        if engine.maintenance().bytes_of(Family::Journal, &range) < FILE_BYTES_MIN {
            return;
        }
        let mut batch = Batch::default();
        let trust = span_of_key(TRUST);
        batch.remove_range(Family::Local, KeyRange::between(trust.start, trust.end));
        batch.remove_range(Family::Journal, range);
        if engine.commit(&batch, Durability::Synced).is_ok() {
            *self.trust.saved.lock() = Saved { revision: u64::MAX, first };
            self.free_space(first);
        }
    }

    /// Deletes the files that hold only records below `first`.
    fn free_space(&self, first: u64) {
        let engine = self.node.replica.engine();
        let range = journal::range_of(&(0..first));
        let is_full = engine.room().is_err();
        if (is_full || engine.maintenance().bytes_of(Family::Journal, &range) >= FILE_BYTES_MIN)
            && let Err(error) = engine.maintenance().reclaim_range(Family::Journal, &range)
        {
            tracing::debug!(%error, "could not delete the files of the journal");
        }
        if is_full {
            self.node.replica.garbage().add_emptied(Family::Journal, range);
        }
    }
}
