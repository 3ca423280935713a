//! Logged batches whose coordinators have not finished them: carried out by the nodes that keep
//! them.
//!
//! ```text
//! kept ── 5 s ──> the first holder writes all partitions ──> forgets it, and tells the others
//!      ── 10 s ─> the second, if the first has not
//!                 one partition fails: later again, at most 16 s apart, until all have their part
//! ```
//!
//! One batch at a time, with a rest as long as the work was. Writing the rows again changes
//! nothing, so nobody has to know how far the coordinator had come. Law: a batch that came with an
//! older directory is replayed only where nothing of it can have been purged since.

use std::time::Duration;

use repair::logged::{BatchId, LoggedBatch, LoggedWrite};
use repair::version::{Actor, Dot, Siblings, Version};
use ring::HostId;
use tokio::time::sleep;

use super::{CoordCounters, Coordinator};
use crate::faults::Fault;

/// How long a round is; [`BatchLog`](crate::replica::BatchLog) counts them.
const ROUND: Duration = Duration::from_secs(1);

impl Coordinator {
    /// Replays what this node keeps, until the task is dropped. Batches that this store has not
    /// taken itself and that are older than `age_max` are given up.
    pub async fn replay_batches(&self, age_max: Duration) {
        let log = self.replica.batch_log();
        loop {
            log.has_some().await;
            sleep(ROUND).await;
            let due = log.next_round();
            // Until a peer has confirmed it, this may be an older directory that does not know it.
            if self.cluster.snapshot().is_none() || !self.replica.store_identity().is_confirmed {
                continue;
            }
            for id in due {
                let begun = self.clock.now();
                if !self.replay(id, age_max).await {
                    log.put_off(id);
                }
                sleep(self.clock.now().saturating_duration_since(begun)).await;
            }
        }
    }

    /// Replays one batch; whether it is gone now.
    pub(super) async fn replay(&self, id: BatchId, age_max: Duration) -> bool {
        let log = self.replica.batch_log();
        let (store, batch) = match log.read(id) {
            Ok(Some(kept)) => kept,
            Ok(None) => return true,
            Err(error) => {
                tracing::warn!(%error, "could not read a logged batch, will retry");
                return false;
            }
        };
        let batch = match LoggedBatch::decode(&batch) {
            Ok(batch) => batch,
            Err(error) => {
                tracing::warn!(%error, "could not read a logged batch, will retry");
                return false;
            }
        };
        let age_us = i128::from(self.clock.wall_us()) - i128::from(id.made_us());
        let is_foreign = store != self.replica.store_identity().store;
        if is_foreign && age_us > age_max.as_micros().cast_signed() {
            tracing::warn!(
                "gave up a logged batch of an older store: its rows may have been deleted since"
            );
            return log.forget(id, false).await.is_ok();
        }
        if !self.write_again(&batch, id).await {
            return false;
        }
        CoordCounters::count(&self.counters.batches_replayed);
        let (me, alive) = (self.cluster.me(), self.cluster.alive());
        let is_told = |host: &HostId| *host != me && alive.contains(host);
        let others: Vec<_> = batch.holders.iter().copied().filter(is_told).collect();
        let forgotten = log.forget(id, false).await.is_ok();
        self.forget_logged(id, &others).await;
        forgotten
    }

    /// Writes every partition once more; whether all have their part now.
    async fn write_again(&self, batch: &LoggedBatch, id: BatchId) -> bool {
        let mut is_whole = true;
        for write in &batch.writes {
            let written = if self.faults.on(Fault::StampReplay) {
                self.write_rows_logged(&stamped_again(write, id)).await
            } else {
                self.write_rows_logged(write).await
            };
            if let Err(error) = written {
                tracing::debug!(%error, "a logged batch is not finished yet, will retry");
                is_whole = false;
            }
        }
        is_whole
    }
}

/// The planted bug: the newest version of each row once more, under a dot that nobody has seen.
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
