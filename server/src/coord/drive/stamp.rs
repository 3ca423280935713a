//! The steps of a write up to its stamp: read first, fetch missing history, and stamp.
//!
//! Invariant: a stamp that is already queued cannot be withdrawn. If it runs after the deadline,
//! its rows are still sent to the other replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use repair::version::VersionVector;
use ring::HostId;
use schema::{PartitionWrite, ReplicaMutation, RowChange, RowKey, RowRead, Table};
use tokio::time::Instant;
use types::Consistency;

use super::Coordinator;
use super::in_flight::WriteInFlight;
use super::replica_plan::ReplicaPlan;
use crate::coord::write::WriteOp;
use crate::replica::{StampListener, StampedRows, WriteFailure};
use crate::trace::Component;

impl WriteInFlight {
    /// Reads the context of each DELETE that has none.
    pub(super) fn start_read(self: &Arc<Self>) {
        let Some(mut write) = self.with_write(|write| write.clone()) else { return };
        let this = Arc::clone(self);
        self.coordinator.spawn(async move {
            let are_read = this.coordinator.read_contexts(&mut write, this.deadline).await;
            this.with_write(|pending| *pending = write);
            this.event(|op| op.on_read(are_read));
        });
    }

    /// Fetches the versions that the contexts cover and this node lacks.
    pub(super) fn start_learn(self: &Arc<Self>) {
        let Some(write) = self.with_write(|write| write.clone()) else { return };
        let this = Arc::clone(self);
        self.coordinator.spawn(async move {
            match this.coordinator.learn(&this.plan, &write, this.deadline).await {
                Ok(are_learnt) => this.event(|op| op.on_learnt(are_learnt)),
                Err(failure) => this.event(|op| op.on_stamp_failed(&failure)),
            }
        });
    }

    /// Queues the stamp for the commit loop. Hints for `missed` go into the same batch.
    pub(super) fn start_stamp(self: &Arc<Self>, missed: &[HostId]) {
        let coordinator = &self.coordinator;
        let changes = self.with_write(|write| {
            write.changes.iter().map(|it| it.change.clone()).collect::<Vec<_>>()
        });
        let Some(changes) = changes.filter(|_| coordinator.clock.now() < self.deadline) else {
            return self.event(WriteOp::on_deadline);
        };
        if !coordinator.admits(&self.plan, changes.iter().map(ReplicaMutation::size)) {
            return self.event(|op| op.on_stamp_failed(&WriteFailure::Overloaded));
        }
        let missed = coordinator.hints_to_store_with_row(&self.plan, missed);
        let count = changes.len();
        coordinator.trace.note(Component::Replica, || format!("Stamping here: {count} changes"));
        let listener = PendingStamp { write: Arc::clone(self), is_sent: false };
        coordinator.replica.write_with_callback(changes, &missed, listener);
    }
}

/// Passes the commit loop's progress on to a write.
struct PendingStamp {
    write: Arc<WriteInFlight>,
    is_sent: bool,
}

impl StampListener for PendingStamp {
    fn on_made(&mut self, stamped: &Arc<StampedRows>) {
        self.is_sent = true;
        self.write = self.write.send_stamped(stamped);
    }

    fn on_ended(mut self, outcome: Result<Arc<StampedRows>, WriteFailure>) {
        match outcome {
            Ok(stamped) => {
                if !self.is_sent {
                    self.on_made(&stamped);
                }
                let trace = &self.write.coordinator.trace;
                trace.note(Component::Replica, || "Stamped, and on disk here".to_owned());
                self.write.on_local_sync();
            }
            Err(_) if self.is_sent => {
                self.write.event(|op| op.on_failed(self.write.coordinator.cluster.me()));
            }
            Err(failure) => self.write.event(|op| op.on_stamp_failed(&failure)),
        }
    }
}

impl Coordinator {
    /// Reads each row of a DELETE without a context at the write's level, and makes the row's
    /// version vector the context. Returns whether all reads succeeded.
    async fn read_contexts(&self, write: &mut PartitionWrite, deadline: Instant) -> bool {
        let level = write.level;
        // A batch may delete one row many times. The row is read once.
        let mut deletes: BTreeMap<_, (_, Vec<_>)> = BTreeMap::new();
        for RowChange { table, reads_first, change } in &mut write.changes {
            if let (true, ReplicaMutation::Versioned { key, write }) = (*reads_first, change) {
                deletes.entry(&*key).or_insert((&*table, Vec::new())).1.push(write);
            }
        }
        let mut reads = Vec::with_capacity(deletes.len());
        for (key, (table, writes)) in deletes {
            let read = row_read(table, key, level, None);
            reads.push(async move {
                let found = self.read_row_by(&read, deadline).await;
                if let Some(row) = found.ok()?.row.as_siblings() {
                    for write in writes {
                        write.context = row.vector().clone();
                    }
                }
                Some(())
            });
        }
        join_all(reads).await.iter().all(Option::is_some)
    }

    /// Fetches the rows that the contexts cover from other replicas and merges them locally.
    /// Returns whether that succeeded. A stand-in stores hints with the rows, so it hands them back
    /// even if the write then fails.
    ///
    /// # Errors
    /// The merge needs an actor epoch that the store cannot issue, or the stand-in quota is used
    /// up.
    async fn learn(
        &self,
        plan: &ReplicaPlan,
        write: &PartitionWrite,
        deadline: Instant,
    ) -> Result<bool, WriteFailure> {
        let reads =
            write.changes.iter().map(async |RowChange { table, change, .. }| match change {
                ReplicaMutation::Versioned { key, write }
                    if write.context != VersionVector::default() =>
                {
                    let context = Some(write.context.clone());
                    let read = row_read(table, key, Consistency::One, context);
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

fn row_read(
    table: &Arc<Table>,
    key: &RowKey,
    level: Consistency,
    at_least: Option<VersionVector>,
) -> RowRead {
    RowRead { table: Arc::clone(table), key: key.clone(), level, at_least }
}
