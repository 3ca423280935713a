//! Writing: the steps of [`WriteOp`], carried out at a replica that stamps.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use repair::version::VersionVector;
use ring::HostId;
use schema::{CopyChange, PartitionWrite, RowChange, RowKey, RowRead, Table};
use tokio::time::{Instant, timeout_at};
use types::Consistency;

use super::in_flight::{Progress, Sending, Sent, WriteInFlight, outcome};
use super::replica_plan::{NewerEpoch, ReplicaPlan, no_live_replica};
use super::{CoordCounters, Coordinator};
use crate::coord::ack_count::AckCount;
use crate::coord::error::WriteError;
use crate::coord::write::{WriteOp, WriteResult, WriteStep, WriteSteps, WrittenRow};
use crate::peer::RowList;
use crate::replica::{StampedRows, WriteFailure};
use crate::trace::Component;

impl Coordinator {
    /// Carries out a write of one partition, atomically on each replica, and answers what became of
    /// each versioned change, in order.
    ///
    /// Cells alone go to all replicas at once. Where versions are among the changes one replica
    /// stamps them first: this node if it is one whose store may mint dots, else another live one.
    ///
    /// # Errors
    /// [`WriteError`]; [`WriteError::may_have_applied`] tells whether the write may live on.
    pub async fn write(&self, write: PartitionWrite) -> Result<WriteResult, WriteError> {
        counted(&self.counters, self.write_anywhere(write).await)
    }

    async fn write_anywhere(&self, write: PartitionWrite) -> Result<WriteResult, WriteError> {
        let deadline = self.clock.now() + self.timeouts.write;
        if write.is_blind() {
            let ack_count = self.write_cells(&write, None, deadline).await?;
            return Ok(WriteResult { written: Vec::new(), ack_count });
        }
        Box::pin(self.write_versions(write, deadline)).await
    }

    pub(super) async fn write_versions(
        &self,
        write: PartitionWrite,
        deadline: Instant,
    ) -> Result<WriteResult, WriteError> {
        let mut required = 1;
        while self.clock.now() < deadline {
            let plan = self.replica_plan(write.tables(), write.token, write.level)?;
            required = plan.tally().required();
            let mut refusal = no_live_replica(write.level, required).into();
            if plan.may_stamp(self.cluster.me()) {
                match self.write_here(&plan, &write, deadline).await {
                    Err(WriteError::NotReady) => refusal = WriteError::NotReady,
                    outcome => return outcome,
                }
            }
            let forwarded = Box::pin(self.forward(&plan, &write, refusal, deadline));
            if let Some(outcome) = forwarded.await {
                return outcome;
            }
        }
        Err(no_live_replica(write.level, required).into())
    }

    pub(super) async fn write_here(
        &self,
        plan: &Arc<ReplicaPlan>,
        write: &PartitionWrite,
        deadline: Instant,
    ) -> Result<WriteResult, WriteError> {
        let planted = self.as_planted(write);
        let write = &*planted;
        let reads_first = write.changes.iter().any(|it| it.reads_first);
        let targets = self.write_targets(plan);
        let (mut op, mut steps) = WriteOp::start(self.cluster.me(), &targets, reads_first);
        let mut changes: Vec<CopyChange> =
            write.changes.iter().map(|it| it.change.clone()).collect();
        loop {
            // Until it is stamped there is one step at a time.
            steps = match steps.into_iter().next() {
                Some(WriteStep::Read) => {
                    let are_read = Box::pin(self.read_contexts(write, &mut changes, deadline));
                    op.on_read(are_read.await)
                }
                Some(WriteStep::Learn) => {
                    match Box::pin(self.learn(plan, write, &changes, deadline)).await {
                        Ok(are_learnt) => op.on_learnt(are_learnt),
                        Err(failure) => op.on_stamp_failed(&failure),
                    }
                }
                Some(WriteStep::Stamp { missed }) => {
                    match self.stamp(plan, &changes, &missed, deadline).await {
                        Ok(made) => {
                            let (then, told) = outcome();
                            let in_flight = self.send_stamped(plan, op, &made, deadline, then);
                            in_flight.on_synced_here();
                            let (outcome, newer) = told.of(&in_flight).await;
                            let sent = self.send_again(write, &made, outcome, newer, deadline);
                            return sent.await.map(|ack_count| carried(&made, ack_count));
                        }
                        Err(Some(failure)) => op.on_stamp_failed(&failure),
                        Err(None) => op.on_deadline(),
                    }
                }
                Some(WriteStep::Answer(outcome)) => {
                    self.note_answered(outcome.as_ref());
                    return outcome.map(|ack_count| WriteResult { written: Vec::new(), ack_count });
                }
                Some(WriteStep::Send(_) | WriteStep::StoreHints(_)) | None => {
                    unreachable!("nothing is sent before the stamp")
                }
            }
        }
    }

    /// Sends rows that this node has stamped to all others who are to hold them; `then` hears what the
    /// client is to be told. Whether they are on disk here is for the caller to say.
    pub(super) fn send_stamped(
        &self,
        plan: &Arc<ReplicaPlan>,
        mut op: WriteOp,
        made: &StampedRows,
        deadline: Instant,
        then: impl FnOnce(Result<AckCount, WriteError>, NewerEpoch) + Send + 'static,
    ) -> Arc<WriteInFlight<WriteOp>> {
        let steps = op.on_stamped();
        let keys = made.rows.iter().map(|(key, _)| key.clone()).collect();
        let in_flight = WriteInFlight::new(self, plan, op, keys, deadline, then);
        let mut body: Option<Bytes> = None;
        for step in &steps {
            if let WriteStep::Send(send) = step {
                in_flight.send(send, body.get_or_insert_with(|| row_list(&made.rows)));
            }
        }
        in_flight
    }

    /// Sends rows that were stamped to those who are to hold them now, if an answer has told that these are
    /// others; `outcome` is that of the sends before.
    pub(super) async fn send_again(
        &self,
        write: &PartitionWrite,
        made: &StampedRows,
        mut outcome: Result<AckCount, WriteError>,
        mut newer: NewerEpoch,
        deadline: Instant,
    ) -> Result<AckCount, WriteError> {
        while outcome.is_err() && self.catch_up(newer, deadline).await {
            let Ok(plan) = self.replica_plan(write.tables(), write.token, write.level) else {
                break;
            };
            let (then, told) = self::outcome();
            let in_flight = self.begin_rows(&plan, made.rows.clone(), deadline, then);
            let (sent, told) = told.of(&in_flight).await;
            // Whatever becomes of it now, the write may live on.
            outcome = sent.map_err(|_| WriteError::timeout(plan.tally()));
            newer = told;
        }
        outcome
    }

    /// Stamps the changes here; no failure where they were not stamped in time. A stamp that has
    /// begun is not taken back then: its rows go to the other replicas when they are there.
    async fn stamp(
        &self,
        plan: &Arc<ReplicaPlan>,
        changes: &[CopyChange],
        missed: &[HostId],
        deadline: Instant,
    ) -> Result<Arc<StampedRows>, Option<WriteFailure>> {
        if self.clock.now() >= deadline {
            return Err(None);
        }
        if !self.admits(plan, changes.iter().map(CopyChange::size)) {
            return Err(Some(WriteFailure::Overloaded));
        }
        let (replica, stamping) = (Arc::clone(&self.replica), changes.to_vec());
        let missed = self.hinted_beside(plan, missed);
        let count = changes.len();
        self.trace.note(Component::Replica, || format!("Stamping here: {count} changes"));
        let mut stamping = Box::pin(async move { replica.write(stamping, &missed).await });
        match timeout_at(deadline, &mut stamping).await {
            Ok(Ok(stamped)) => {
                self.trace.note(Component::Replica, || "Stamped, and on disk here".to_owned());
                Ok(stamped)
            }
            Ok(Err(failure)) => Err(Some(failure)),
            Err(_) => {
                let (coordinator, plan) = (self.clone(), Arc::clone(plan));
                self.spawn(async move {
                    if let Ok(made) = stamping.await {
                        coordinator.send_late(&plan, &made);
                    }
                });
                Err(None)
            }
        }
    }

    /// Sends rows whose client was answered before they were stamped; replicas that miss them get
    /// hints.
    fn send_late(&self, plan: &Arc<ReplicaPlan>, made: &StampedRows) {
        let deadline = self.clock.now() + self.timeouts.write;
        let (op, _) = WriteOp::start(self.cluster.me(), &plan.targets, false);
        let in_flight = self.send_stamped(plan, op, made, deadline, |_, _| {});
        in_flight.on_synced_here();
    }

    /// Reads what each DELETE without context removes: all that a read at the write's level finds.
    /// Answers whether each was read.
    async fn read_contexts(
        &self,
        write: &PartitionWrite,
        changes: &mut [CopyChange],
        deadline: Instant,
    ) -> bool {
        let reads = write.changes.iter().map(async |asked| match asked {
            RowChange { table, reads_first: true, change: CopyChange::Versioned { key, .. } } => {
                let read = row_read(table, key, write.level, None);
                let row = self.read_row_by(&read, deadline).await.ok()?;
                Some(row.row.as_siblings().map(|row| row.vector().clone()))
            }
            _ => Some(None),
        });
        for (change, seen) in changes.iter_mut().zip(join_all(reads).await) {
            match (change, seen) {
                (_, None) => return false,
                (CopyChange::Versioned { write, .. }, Some(Some(seen))) => write.context = seen,
                _ => {}
            }
        }
        true
    }

    /// Fetches what the contexts name from the other replicas and merges it here; answers whether
    /// it did. Where the merge needs an epoch that is not to be had, the write fails for that. What a
    /// stand-in has learnt it gives back, also where the write fails then.
    async fn learn(
        &self,
        plan: &ReplicaPlan,
        write: &PartitionWrite,
        changes: &[CopyChange],
        deadline: Instant,
    ) -> Result<bool, WriteFailure> {
        let reads = write.changes.iter().zip(changes).map(async |(asked, change)| match change {
            CopyChange::Versioned { key, write } if write.context != VersionVector::default() => {
                let context = Some(write.context.clone());
                let read = row_read(&asked.table, key, Consistency::One, context);
                let row = self.read_row_by(&read, deadline).await.ok()?;
                Some(Some((key.as_bytes().clone(), Bytes::from(row.row.encode()))))
            }
            _ => Some(None),
        });
        let learnt: Option<Vec<_>> = join_all(reads).await.into_iter().collect();
        let Some(learnt) = learnt else { return Ok(false) };
        let learnt: Vec<_> = learnt.into_iter().flatten().collect();
        if !self.admits(plan, learnt.iter().map(|(key, row)| key.len() + row.len())) {
            return Err(WriteFailure::Overloaded);
        }
        let missed = plan.absent_of(self.cluster.me());
        match self.replica.apply(learnt, &missed).await {
            Err(WriteFailure::Epoch(error)) => Err(WriteFailure::Epoch(error)),
            applied => Ok(applied.is_ok()),
        }
    }
}

impl Sending for WriteOp {
    fn on_sent(&mut self, host: HostId, sent: &Sent) -> Progress {
        progress(match sent {
            Sent::Acknowledged => self.on_acknowledged(host),
            Sent::Outdated(_) => self.on_outdated(host),
            Sent::Lost | Sent::Refused(..) => self.on_failed(host),
        })
    }

    fn on_deadline(&mut self) -> Progress {
        progress(WriteOp::on_deadline(self))
    }
}

/// Counts a write that stand-ins helped.
pub(super) fn counted(
    counters: &CoordCounters,
    outcome: Result<WriteResult, WriteError>,
) -> Result<WriteResult, WriteError> {
    if outcome.as_ref().is_ok_and(|carried| carried.ack_count.stand_ins > 0) {
        CoordCounters::count(&counters.sloppy_writes);
    }
    outcome
}

fn progress(steps: WriteSteps) -> Progress {
    let mut progress = Progress::default();
    for step in steps {
        match step {
            WriteStep::Answer(outcome) => progress.answer = Some(outcome),
            WriteStep::StoreHints(hints) => progress.hints = Some(hints),
            WriteStep::Read | WriteStep::Stamp { .. } | WriteStep::Learn | WriteStep::Send(_) => {}
        }
    }
    progress
}

fn row_read(
    table: &Arc<Table>,
    key: &RowKey,
    level: Consistency,
    at_least: Option<VersionVector>,
) -> RowRead {
    RowRead { table: Arc::clone(table), key: key.clone(), level, at_least }
}

/// What the client is told of a write that has met its level.
pub(super) fn carried(made: &StampedRows, ack_count: AckCount) -> WriteResult {
    WriteResult { written: made.stamped.iter().cloned().map(WrittenRow::from).collect(), ack_count }
}

/// Keys and what is merged into them, as they are sent.
pub(super) fn row_list(rows: &[(Bytes, Bytes)]) -> Bytes {
    let mut list = RowList::default();
    for (key, row) in rows {
        list.push(key, row);
    }
    list.into_body()
}
