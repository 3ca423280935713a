//! Logged batches: a write to several CQL partitions completes even if its coordinator crashes.
//!
//! ```text
//! plan all ─> stamp ahead ─> log on two other nodes ─> write all partitions ─> delete the log
//!   └ too few live replicas:   └ not logged:             └ one fails, or the coordinator crashes:
//!     nothing was written        nothing was written       the log holders replay the batch
//! ```
//!
//! The design follows Cassandra's batch log. The log contains rows, not statements. Timestamps,
//! ids, expiry times and dots are fixed once (`stamp_ahead`), so a replay is idempotent. Once a
//! node has stored the log, the batch will be applied, and a timeout tells the client so.
//!
//! Invariants: no partition is written before the log is on disk. The log is deleted only when
//! every partition has met the level; replicas that missed a write get hints.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, FuturesUnordered};
use repair::logged::{BatchId, LoggedBatch, LoggedWrite};
use ring::HostId;
use schema::{EpochState, PartitionWrite, RowChange, RowKey, Snapshot, Table, TableId};
use tokio::time::Instant;
use types::Consistency;

use super::Coordinator;
use crate::cluster::Feature;
use crate::coord::ack_count::AckCount;
use crate::coord::error::{BatchError, WriteError};
use crate::coord::log_holders::{HOLDERS, Location, in_order};
use crate::coord::write::WriteResult;
use crate::faults::Fault;
use crate::peer::{Body, CallError, Class, PeerAnswer, PeerRequest, Target};
use crate::replica::WriteFailure;

/// How many CQL partitions of one batch are written at once.
const WRITES_AT_ONCE: usize = 32;

/// The maximum number of attempts for a CQL partition whose tables keep being truncated.
const ATTEMPTS_MAX: usize = 3;

/// How often a withdrawal is sent to a log holder, and at which interval. All attempts must end
/// before the holder starts to replay the batch.
const WITHDRAWALS_MAX: usize = 8;
const WITHDRAWAL_PAUSE: Duration = Duration::from_millis(500);

/// The result of asking a node to store a batch log.
enum LogWriteOutcome {
    Yes,
    No,
    /// The node may have the log on disk.
    Unknown,
}

impl Coordinator {
    /// Executes a logged batch. Once logged, it is applied in full even if this node crashes.
    ///
    /// # Errors
    /// [`BatchError`] says whether nothing was written or the whole batch will be.
    pub async fn write_logged(
        &self,
        writes: Vec<PartitionWrite>,
    ) -> Result<WriteResult, BatchError> {
        let id = BatchId::new(self.clock.wall_us(), self.random.next_u64());
        let deadline = self.clock.now() + self.timeouts.write;
        let needs = writes.iter().map(|write| {
            let plan = self.replica_plan(write.tables(), write.token, write.level);
            let refused = |error| BatchError::refused(write, WriteError::from(error));
            plan.map(|plan| plan.tally().required()).map_err(refused)
        });
        let needs = needs.collect::<Result<Vec<_>, _>>()?;
        let holders = self.log_holders()?;
        let (writes, written) = Box::pin(self.stamp_ahead(writes, deadline)).await?;
        let wanted = holders.iter().copied().take(HOLDERS).collect();
        let batch = LoggedBatch { holders: wanted, writes };
        let keepers = self.log_batch(id, &batch, &holders).await?;
        if self.faults.on(Fault::ForgetLogEarly) {
            self.forget_logged(id, &keepers).await;
        }
        let ack_count = self.write_all_logged(batch.writes, &needs).await?;
        let coordinator = self.clone();
        self.spawn(async move { coordinator.forget_logged(id, &keepers).await });
        Ok(WriteResult { written, ack_count })
    }

    /// Returns the nodes that may store the log, best first. If no other node is live, that is this
    /// node alone.
    fn log_holders(&self) -> Result<Vec<HostId>, BatchError> {
        let (snapshot, alive, me) = (self.metadata(), self.cluster.alive(), self.cluster.me());
        let members = snapshot.value.members.iter().filter(|it| it.host != me);
        let others: Vec<_> = members.filter(|it| alive.contains(&it.host)).collect();
        let (mut able, old): (Vec<_>, Vec<_>) = others
            .into_iter()
            .partition(|it| self.cluster.supports(it.host, Feature::BatchLog) == Some(true));
        let Some(own) = snapshot.member(me).filter(|_| !able.is_empty()) else {
            self.cluster.require(Feature::BatchLog, old)?;
            return Ok(vec![me]);
        };
        let turn = self.random.below(able.len());
        able.rotate_left(turn);
        let able: Vec<_> = able
            .into_iter()
            .map(|it| (it.host, Location { datacenter: &it.datacenter, rack: &it.rack }))
            .collect();
        Ok(in_order(Location { datacenter: &own.datacenter, rack: &own.rack }, &able))
    }

    /// Stores the log on up to [`HOLDERS`] nodes, and returns the nodes that may have it now. A
    /// node that fails is replaced by the next candidate. In the end, one stored copy is enough.
    async fn log_batch(
        &self,
        id: BatchId,
        batch: &LoggedBatch,
        holders: &[HostId],
    ) -> Result<Vec<HostId>, BatchError> {
        let body = Bytes::from(batch.encode());
        let (bytes, max) = (body.len(), self.pool.row_bytes_max());
        if bytes > max {
            return Err(BatchError::TooLong { bytes, max });
        }
        let needed = HOLDERS.min(holders.len());
        // Each node gets half of the timeout, which leaves time to try another one.
        let (begun, patience) = (self.clock.now(), self.timeouts.write / 2);
        let (soon, deadline) = (begun + patience, begun + self.timeouts.write);
        let ask = |host: HostId| {
            let (body, until) = (body.clone(), deadline.min(self.clock.now() + patience));
            async move { (host, self.store_log_on(host, id, body, until).await) }
        };
        let mut others = holders.iter().copied();
        let mut keepers: Vec<HostId> = others.by_ref().take(needed).collect();
        let mut asked: FuturesUnordered<_> = keepers.iter().copied().map(&ask).collect();
        let mut count = 0;
        while count < needed
            && let Some((host, kept)) = asked.next().await
        {
            match kept {
                LogWriteOutcome::Yes => count += 1,
                LogWriteOutcome::Unknown => {}
                LogWriteOutcome::No => keepers.retain(|it| *it != host),
            }
            let until = if count == 0 { deadline } else { soon };
            if count + asked.len() < needed
                && self.clock.now() < until
                && let Some(next) = others.next()
            {
                keepers.push(next);
                asked.push(ask(next));
            }
        }
        drop(asked);
        self.note(|| format!("{count} of {needed} nodes have logged the batch"));
        if count == 0 {
            self.withdraw(id, keepers);
            return Err(BatchError::NotLogged { needed });
        }
        Ok(keepers)
    }

    async fn store_log_on(
        &self,
        host: HostId,
        id: BatchId,
        batch: Bytes,
        until: Instant,
    ) -> LogWriteOutcome {
        if host == self.cluster.me() {
            return match self.replica.batch_log().keep(host, id, batch).await {
                Ok(()) => LogWriteOutcome::Yes,
                Err(WriteFailure::Store | WriteFailure::NoSpaceAfterSending) => {
                    LogWriteOutcome::Unknown
                }
                Err(_) => LogWriteOutcome::No,
            };
        }
        let request = PeerRequest::KeepBatch { id: id.0 };
        match self.ask_holder(host, request, batch, until).await {
            Some(Ok(PeerAnswer::Applied)) => LogWriteOutcome::Yes,
            Some(Err(CallError::Lost)) => LogWriteOutcome::Unknown,
            Some(Ok(_) | Err(CallError::NotSent { .. })) | None => LogWriteOutcome::No,
        }
    }

    async fn ask_holder(
        &self,
        host: HostId,
        request: PeerRequest,
        body: Bytes,
        until: Instant,
    ) -> Option<Result<PeerAnswer, CallError>> {
        let snapshot = self.metadata();
        let target = Target { address: snapshot.member(host)?.internode, host: Some(host) };
        let (epoch, body) = (snapshot.epoch(), Body::from_iter([body]));
        let reply = self.pool.call(target, Class::Rows, epoch, request, body, until).await;
        Some(reply.map(|reply| reply.answer))
    }

    /// Withdraws a batch from the nodes that may have logged it, because the client was told that
    /// nothing was written.
    fn withdraw(&self, id: BatchId, unsure: Vec<HostId>) {
        let coordinator = self.clone();
        self.spawn(async move {
            let told = unsure.into_iter().map(|host| coordinator.withdraw_from(id, host));
            futures::future::join_all(told).await;
        });
    }

    async fn withdraw_from(&self, id: BatchId, host: HostId) {
        for _ in 0..WITHDRAWALS_MAX {
            let until = self.clock.now() + WITHDRAWAL_PAUSE;
            if self.delete_log_on(id, host, true, until).await {
                return;
            }
            tokio::time::sleep_until(until).await;
        }
        tracing::info!(%host, "could not withdraw a failed batch: the node may replay it");
    }

    /// Deletes the log of a finished batch from `keepers`. A log that survives is replayed, which
    /// is harmless.
    pub(super) async fn forget_logged(&self, id: BatchId, keepers: &[HostId]) {
        let until = self.clock.now() + self.timeouts.write;
        let told = keepers.iter().map(|host| self.delete_log_on(id, *host, false, until));
        futures::future::join_all(told).await;
    }

    async fn delete_log_on(
        &self,
        id: BatchId,
        host: HostId,
        is_withdrawn: bool,
        until: Instant,
    ) -> bool {
        if host == self.cluster.me() {
            return self.replica.batch_log().forget(id, is_withdrawn).await.is_ok();
        }
        let request = PeerRequest::ForgetBatch { id: id.0, is_withdrawn };
        let told = self.ask_holder(host, request, Bytes::new(), until).await;
        matches!(told, None | Some(Ok(PeerAnswer::Applied)))
    }

    /// Writes every CQL partition. A failure does not stop the others, because the batch is logged
    /// and will be applied anyway.
    async fn write_all_logged(
        &self,
        writes: Vec<LoggedWrite>,
        needs: &[u32],
    ) -> Result<AckCount, BatchError> {
        let partitions = writes.len();
        let each = writes.into_iter().zip(needs.iter().copied());
        let each: Vec<_> = each.map(|(write, needs)| self.write_one_logged(write, needs)).collect();
        let mut running = stream::iter(each).buffer_unordered(WRITES_AT_ONCE);
        let (mut all, mut done, mut failed) = (AckCount::default(), 0, None);
        while let Some(outcome) = running.next().await {
            match outcome {
                Ok(ack_count) => {
                    done += 1;
                    all = all.and(ack_count);
                }
                Err(failure) => failed = failed.or(Some(failure)),
            }
        }
        match failed {
            None => Ok(all),
            Some((level, received, required)) => {
                Err(BatchError::Unfinished { level, received, required, done, partitions })
            }
        }
    }

    /// Writes one CQL partition. The error is the level with the received and required
    /// acknowledgements.
    async fn write_one_logged(
        &self,
        write: LoggedWrite,
        required: u32,
    ) -> Result<AckCount, (Consistency, u32, u32)> {
        self.write_rows_logged(&write).await.map_err(|error| match error {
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
    pub(super) async fn write_rows_logged(
        &self,
        write: &LoggedWrite,
    ) -> Result<AckCount, WriteError> {
        for _ in 0..ATTEMPTS_MAX {
            let Some(living) = living(&self.metadata(), write)? else {
                return Ok(AckCount::default());
            };
            match self.write(living).await {
                Err(WriteError::Outdated) => {}
                outcome => return outcome.map(|carried| carried.ack_count),
            }
        }
        Err(WriteError::Outdated)
    }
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
    let level: Consistency = write.level;
    Ok(token.map(|token| PartitionWrite { token, changes, level }))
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
