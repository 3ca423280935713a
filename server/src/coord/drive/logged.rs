//! Batches over several partitions that happen as a whole, whatever becomes of their coordinator.
//!
//! ```text
//! place all ─> stamp ahead ─> log on two others ─> write all partitions ─> forget the log
//!  too few alive: nothing was done │                 └─ one fails, or the coordinator ends:
//!                                  └─ not logged: nothing was done      the holders replay it
//! ```
//!
//! The log has rows, not statements: timestamps, ids, expiries and dots are drawn once, and merging
//! the rows again changes nothing (`stamp_ahead`). Once a node keeps it, the batch will happen: the
//! client is told so where it does not in time. Law: nothing is written before the log is on disk;
//! the log goes when all partitions have met the level, with hints of those who have missed them.
//!
//! Caller: `front`. Source: Cassandra's batch log.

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

/// How many partitions of one batch are written at once.
const WRITES_AT_ONCE: usize = 32;

/// How often a partition is written while tables of it are truncated, again and again.
const ATTEMPTS_MAX: usize = 3;

/// How often a holder is told that a batch was withdrawn, and how long that takes at most: it is
/// replayed later.
const WITHDRAWALS_MAX: usize = 8;
const WITHDRAWAL_PAUSE: Duration = Duration::from_millis(500);

/// What became of the question to keep a batch.
enum Kept {
    Yes,
    No,
    /// It may be on disk there.
    Unknown,
}

impl Coordinator {
    /// Carries out a batch over several partitions: all of it, also where this node ends before it
    /// is done.
    ///
    /// # Errors
    /// [`BatchError`] says whether nothing was done, or all will be.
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

    /// Who may keep the log, the best first: this node alone where there is nobody else.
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

    /// Has the log kept by as many nodes as it takes; answers who may have it now. Where one does
    /// not take it another one is asked; in the end one is enough.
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
        // So that somebody else can be asked in time.
        let (begun, patience) = (self.clock.now(), self.timeouts.write / 2);
        let (soon, deadline) = (begun + patience, begun + self.timeouts.write);
        let ask = |host: HostId| {
            let (body, until) = (body.clone(), deadline.min(self.clock.now() + patience));
            async move { (host, self.have_kept(host, id, body, until).await) }
        };
        let mut others = holders.iter().copied();
        let mut keepers: Vec<HostId> = others.by_ref().take(needed).collect();
        let mut asked: FuturesUnordered<_> = keepers.iter().copied().map(&ask).collect();
        let mut count = 0;
        while count < needed
            && let Some((host, kept)) = asked.next().await
        {
            match kept {
                Kept::Yes => count += 1,
                Kept::Unknown => {}
                Kept::No => keepers.retain(|it| *it != host),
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

    async fn have_kept(&self, host: HostId, id: BatchId, batch: Bytes, until: Instant) -> Kept {
        if host == self.cluster.me() {
            return match self.replica.batch_log().keep(host, id, batch).await {
                Ok(()) => Kept::Yes,
                Err(WriteFailure::Store | WriteFailure::NoSpaceAfterSending) => Kept::Unknown,
                Err(_) => Kept::No,
            };
        }
        let request = PeerRequest::KeepBatch { id: id.0 };
        match self.ask_holder(host, request, batch, until).await {
            Some(Ok(PeerAnswer::Applied)) => Kept::Yes,
            Some(Err(CallError::Lost)) => Kept::Unknown,
            Some(Ok(_) | Err(CallError::NotSent { .. })) | None => Kept::No,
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

    /// Has those who may have kept a batch forget it: its client was told that nothing was done.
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
            if self.have_forgotten(id, host, true, until).await {
                return;
            }
            tokio::time::sleep_until(until).await;
        }
        tracing::info!(%host, "a withdrawn batch may be carried out: the node does not answer");
    }

    /// Has a batch forgotten that needs no replay any more. One that stays all the same is
    /// replayed, which changes nothing.
    pub(super) async fn forget_logged(&self, id: BatchId, keepers: &[HostId]) {
        let until = self.clock.now() + self.timeouts.write;
        let told = keepers.iter().map(|host| self.have_forgotten(id, *host, false, until));
        futures::future::join_all(told).await;
    }

    async fn have_forgotten(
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

    /// Writes every partition, also after one has failed: the batch is logged, and will happen.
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

    /// Writes one partition; else how many replicas have acknowledged, and how many had to at which
    /// level.
    async fn write_one_logged(
        &self,
        write: LoggedWrite,
        required: u32,
    ) -> Result<AckCount, (Consistency, u32, u32)> {
        self.write_rows_logged(&write).await.map_err(|error| match error {
            WriteError::Timeout { level, received, required } => (level, received, required),
            // Whatever stood in the way, it is not done in time, and will be.
            WriteError::Unavailable { alive, required, .. } => (write.level, alive, required),
            _ => (write.level, 0, required),
        })
    }

    /// Writes what a batch has logged of one partition, wherever that lies now. What belongs to a
    /// table that was truncated or dropped since is gone with its rows, as if the batch had come
    /// first.
    ///
    /// # Errors
    /// [`WriteError`]: some replicas may have it all the same.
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

/// The rows whose tables have not ended, as a write; none where all have.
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
        // This node has not heard of the table yet.
        EpochState::Future => Err(WriteError::Outdated),
    }
}
