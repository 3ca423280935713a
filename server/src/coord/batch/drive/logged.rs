//! Logged batches: a write to several CQL partitions completes even if its coordinator crashes.
//!
//! ```text
//! plan all ─> stamp ahead ─> log on two nodes ─> write all partitions ─> delete the log
//!   └ too few live replicas:   └ not confirmed:     └ one fails, or the coordinator crashes:
//!     nothing was written        all or nothing       the log holders replay the batch
//! ```
//!
//! The design follows Cassandra's batch log. The log contains rows, not statements. Timestamps,
//! ids, expiry times and dots are fixed once (`stamp_ahead`), so a replay is idempotent.
//!
//! Invariants: no partition is written before the log is on two nodes (`log_copies`). The log is
//! deleted only when every partition has met the level; replicas that missed a write get hints.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream;
use repair::logged::{BatchId, LoggedBatch, LoggedWrite};
use schema::{EpochState, PartitionWrite, RowChange, RowKey, Snapshot, Table, TableId};
use types::Consistency;

use super::LoggedBatches;
use crate::coord::error::{BatchError, WriteError};
use crate::coord::write::WriteResult;
use crate::faults::plant;
use crate::network::PauseWatch;

/// How many CQL partitions of one batch are written at once.
const WRITES_AT_ONCE: usize = 32;

/// The maximum number of attempts for a CQL partition whose tables keep being truncated.
const ATTEMPTS_MAX: usize = 3;

impl LoggedBatches<'_> {
    /// Executes a logged batch. Once logged, it is applied in full even if this node crashes.
    ///
    /// # Errors
    /// [`BatchError`] says whether nothing was written, the whole batch will be, or that is
    /// unknown.
    pub async fn write(
        &self,
        writes: Vec<PartitionWrite>,
        pauses: &PauseWatch,
    ) -> Result<WriteResult, BatchError> {
        let id = BatchId::new(self.coordinator.clock.wall_us(), self.coordinator.random.next_u64());
        let deadline = self.coordinator.clock.now() + self.coordinator.timeouts.write;
        let needs = writes.iter().map(|write| {
            let plan = self.coordinator.plan_write(write);
            let refused = |error| BatchError::refused(write, WriteError::from(error));
            plan.map(|plan| plan.tally().required()).map_err(refused)
        });
        let needs = needs.collect::<Result<Vec<_>, _>>()?;
        let holders = self.log_holders()?;
        let _turn = self.actors.turns.wait(&writes, deadline).await?;
        let dots = self.actors.dots.begin();
        let mut memory = self.coordinator.memory().requests.empty();
        let logged = async {
            let stamped = self.stamp_ahead(writes, &dots, &mut memory);
            let (writes, result) = Box::pin(stamped).await?;
            // Each step has its own deadline, so the stamps may replace much later writes.
            if pauses.was_paused() {
                return Err(BatchError::Paused);
            }
            let batch = LoggedBatch { holders: holders.first(), writes };
            let keepers = self.log_batch(id, &batch, &holders).await?;
            Ok::<_, BatchError>((batch.writes, result, keepers))
        };
        let (writes, stamped, keepers) = match logged.await {
            Ok(logged) => logged,
            Err(error @ BatchError::InDoubt { .. }) => return Err(error),
            Err(error) => {
                dots.cancel();
                return Err(error);
            }
        };
        plant!(self.coordinator.faults, ForgetLogEarly, self.forget_log(id, &keepers).await);
        let has_quorums = writes.iter().all(|write| is_quorum(write.level));
        let result = self.write_all(writes, &needs).await?;
        if result.ack_count.stand_ins == 0 {
            dots.settle(has_quorums);
        }
        let coordinator = self.coordinator.clone();
        self.coordinator
            .spawn(async move { coordinator.logged_batches().forget_log(id, &keepers).await });
        Ok(WriteResult { written: stamped.written, warnings: stamped.warnings, ..result })
    }

    /// Writes every CQL partition. A failure does not stop the others, because the batch is logged
    /// and will be applied anyway. If failures continue for a timeout, the replay gets the rest.
    async fn write_all(
        &self,
        writes: Vec<LoggedWrite>,
        needs: &[u32],
    ) -> Result<WriteResult, BatchError> {
        let partitions = writes.len();
        let each = writes.into_iter().zip(needs.iter().copied());
        let each: Vec<_> = each.map(|(write, needs)| self.write_one(write, needs)).collect();
        let mut running = stream::iter(each).buffer_unordered(WRITES_AT_ONCE);
        let mut all = WriteResult::default();
        let mut done = 0;
        let mut failed = None;
        while let Some(outcome) = running.next().await {
            match outcome {
                Ok(result) => {
                    done += 1;
                    all.include(result);
                }
                Err(failure) => {
                    let now = self.coordinator.clock.now();
                    let (_, since) = *failed.get_or_insert((failure, now));
                    if now >= since + self.coordinator.timeouts.write {
                        break;
                    }
                }
            }
        }
        match failed {
            None => Ok(all),
            Some(((level, received, required), _)) => {
                Err(BatchError::Unfinished { level, received, required, done, partitions })
            }
        }
    }

    /// Writes one CQL partition. The error is the level with the received and required
    /// acknowledgements.
    async fn write_one(
        &self,
        write: LoggedWrite,
        required: u32,
    ) -> Result<WriteResult, (Consistency, u32, u32)> {
        self.write_rows(&write).await.map_err(|error| match error {
            WriteError::Timeout { level, received, required } => (level, received, required),
            // Every failure is reported as a timeout, because the replay will finish the write.
            WriteError::Unavailable { alive, required, .. } => (write.level, alive, required),
            _ => (write.level, 0, required),
        })
    }

    /// Writes the logged rows of one CQL partition to their current replicas.
    ///
    /// Rows of a table that has since been truncated or dropped are skipped, as if the batch had
    /// run first.
    ///
    /// # Errors
    /// [`WriteError`]. Some replicas may have merged the rows.
    pub(in crate::coord) async fn write_rows(
        &self,
        write: &LoggedWrite,
    ) -> Result<WriteResult, WriteError> {
        for _ in 0..ATTEMPTS_MAX {
            let Some(living) = living(&self.coordinator.metadata(), write)? else {
                return Ok(WriteResult::default());
            };
            match self.coordinator.write(living).await {
                Err(WriteError::Outdated) => {}
                outcome => return outcome,
            }
        }
        Err(WriteError::Outdated)
    }
}

/// Whether a write at this level reaches a majority of all its replicas.
fn is_quorum(level: Consistency) -> bool {
    matches!(level, Consistency::Quorum | Consistency::EachQuorum | Consistency::All)
}

/// Builds a write of the rows whose table epochs are still current. Returns `None` if there are
/// none.
fn living(snapshot: &Snapshot, write: &LoggedWrite) -> Result<Option<PartitionWrite>, WriteError> {
    let mut changes = Vec::new();
    let mut token = None;
    for (key, row) in &write.rows {
        let read = RowKey::read(key.clone()).map_err(|_| WriteError::Damaged)?;
        let Some(table) = living_table(snapshot, &read)? else { continue };
        token = Some(read.token());
        changes.push(RowChange::cells(Arc::clone(table), key.clone(), row.clone()));
    }
    Ok(token.map(|token| PartitionWrite::new(token, changes, write.level)))
}

fn living_table<'a>(
    snapshot: &'a Snapshot,
    key: &RowKey,
) -> Result<Option<&'a Arc<Table>>, WriteError> {
    let table_epoch = key.table_epoch();
    let id = TableId(table_epoch.table);
    match snapshot.epoch_state(id, table_epoch.epoch) {
        EpochState::Ended => Ok(None),
        EpochState::Current => Ok(snapshot.table_by_id(id)),
        // This node's metadata does not have this table epoch yet.
        EpochState::Future => Err(WriteError::Outdated),
    }
}
