//! Batch log replay: a log holder finishes the logged batches that their coordinators did not.
//!
//! ```text
//! logged ── 5 s ──> the first holder writes all partitions ──> deletes the log on all holders
//!        ── 10 s ─> the second holder does, if the first has not
//!                   if a partition fails: retry, at most 16 s apart, until all are written
//! ```
//!
//! A replay first makes sure that a second node has the log (`log_copies`).
//!
//! Batches are replayed one at a time, and each is followed by a pause as long as its replay took.
//! Writing the rows again is idempotent, so it does not matter how far the coordinator got.
//!
//! Invariant: a batch from an older data directory is replayed only if no tombstone that covers its
//! rows can have been purged since.

use std::time::Duration;

use repair::logged::{BatchId, LoggedBatch, LoggedWrite};
use repair::version::{Actor, Dot, Siblings, Version};
use ring::HostId;
use tokio::time::sleep;
use types::Consistency;

use super::LoggedBatches;
use crate::coord::error::WriteError;
use crate::coord::write::WriteResult;
use crate::faults::plant;

/// The length of a replay round. [`BatchLog`](crate::replica::BatchLog) measures delays in rounds.
const ROUND: Duration = Duration::from_secs(1);

impl LoggedBatches<'_> {
    /// Replays this node's batch log until the task is dropped. A batch is discarded if it was
    /// logged under another store id and is older than `age_max`, or too old for one of its tables.
    pub async fn run_replay(&self, age_max: Duration) {
        let log = self.coordinator.replica.batch_log();
        loop {
            log.has_some().await;
            sleep(ROUND).await;
            let due = log.next_round();
            // Until a peer confirms the store, it may be an old data directory that still has its
            // id.
            if self.coordinator.cluster.snapshot().is_none()
                || !self.coordinator.replica.store_identity().is_confirmed
                || self.coordinator.replica.may_predate_purge()
            {
                continue;
            }
            for id in due {
                let begun = self.coordinator.clock.now();
                if !self.replay(id, age_max).await {
                    log.put_off(id);
                }
                sleep(self.coordinator.clock.now().saturating_duration_since(begun)).await;
            }
        }
    }

    /// Replays one batch. Returns whether it has left the log.
    pub(in crate::coord) async fn replay(&self, id: BatchId, age_max: Duration) -> bool {
        let log = self.coordinator.replica.batch_log();
        if !log.begin_replay(id) {
            return log.forget(id, true).await.is_ok();
        }
        let (store, body) = match log.read(id) {
            Ok(Some(kept)) => kept,
            Ok(None) => return true,
            Err(error) => {
                tracing::warn!(%error, "could not read a logged batch, will retry");
                return false;
            }
        };
        let batch = match LoggedBatch::decode(&body) {
            Ok(batch) => batch,
            Err(error) => {
                tracing::warn!(%error, "could not read a logged batch, will retry");
                return false;
            }
        };
        let wait = self.coordinator.cluster.wait_of_keys(batch.keys());
        let is_old_at = |now_us: i64| wait.is_stale(id.created_us(), now_us, age_max);
        let wall_us = self.coordinator.clock.wall_us();
        if store != self.coordinator.replica.store_identity().store && is_old_at(wall_us) {
            // This node's clock may be ahead, so the batch stays until another clock agrees.
            if !self.coordinator.cluster.witnessed_us(wall_us).is_some_and(is_old_at) {
                return false;
            }
            tracing::warn!(
                "discarded a logged batch of an older store: its rows may have been deleted since"
            );
            return log.forget(id, false).await.is_ok();
        }
        let Some(mut others) = self.share_log(id, body, &batch.holders).await else {
            return false;
        };
        if !self.write_again(&batch, id).await {
            return false;
        }
        self.coordinator.counters.batches_replayed.increment();
        let me = self.coordinator.cluster.me();
        let alive = self.coordinator.cluster.alive();
        let is_notified = |host: &HostId| *host != me && alive.contains(host);
        others.extend(batch.holders.iter().copied().filter(is_notified));
        others.sort_unstable();
        others.dedup();
        let forgotten = log.forget(id, false).await.is_ok();
        self.forget_log(id, &others).await;
        forgotten
    }

    /// Writes every CQL partition of a batch again. Returns whether all writes succeeded.
    async fn write_again(&self, batch: &LoggedBatch, id: BatchId) -> bool {
        let mut is_whole = true;
        for write in &batch.writes {
            let mut write = write.clone();
            plant!(self.coordinator.faults, StampReplay, write = stamped_again(&write, id));
            if let Err(error) = self.replay_partition(write).await {
                tracing::debug!(%error, "a logged batch is not finished yet, will retry");
                is_whole = false;
            }
        }
        is_whole
    }

    /// Writes one CQL partition at a level that this node can meet. It may be in a data center
    /// without replicas, and the replication factor may have been lowered since the batch began.
    async fn replay_partition(&self, mut write: LoggedWrite) -> Result<WriteResult, WriteError> {
        write.level = match write.level {
            Consistency::LocalOne => Consistency::One,
            Consistency::LocalQuorum => Consistency::Quorum,
            level => level,
        };
        match self.write_rows(&write).await {
            Err(WriteError::Unavailable {
                level: Consistency::Two | Consistency::Three, ..
            }) => self.write_rows(&LoggedWrite { level: Consistency::All, ..write }).await,
            written => written,
        }
    }
}

/// For `StampReplay`: duplicates the newest version of each row under a fresh dot.
fn stamped_again(write: &LoggedWrite, id: BatchId) -> LoggedWrite {
    let rows = write.rows.iter().map(|(key, stored)| {
        let again = Siblings::decode(stored).ok().and_then(|row| {
            let newest = row.versions().iter().max_by_key(|version| version.write_time)?;
            let actor = Actor { epoch: id.0.as_u64_pair().1, ..newest.dot.actor };
            let dot = Dot::first_of(actor);
            let mut versions = row.versions().to_vec();
            versions.push(Version { dot, ..newest.clone() });
            versions.sort_unstable();
            let vector = row.vector().dots().chain([dot]).collect();
            Siblings::from_parts(vector, versions, row.removed_at()).ok()
        });
        (key.clone(), again.map_or_else(|| stored.clone(), |row| row.encode().into()))
    });
    LoggedWrite { level: write.level, rows: rows.collect() }
}
