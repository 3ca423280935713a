//! The steps of a write up to its stamp: read first, fetch missing history, and stamp.
//!
//! Invariant: a stamp that is already queued cannot be withdrawn. If it runs after the deadline,
//! its rows are still sent to the other replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use repair::version::{Change, Siblings, VersionVector};
use ring::HostId;
use schema::{PartitionWrite, ReplicaMutation, RowChange, RowKey, RowRead, Table};
use tokio::time::Instant;
use types::Consistency;

use super::in_flight::WriteInFlight;
use crate::coord::Coordinator;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::read::drive::ReadPurpose;
use crate::coord::write::WriteOp;
use crate::replica::{StampListener, StampedRows, WriteFailure};
use crate::trace::Component;

impl WriteInFlight {
    /// Reads the rows whose changes replace what a read finds.
    pub(super) fn start_read(self: &Arc<Self>) {
        let checks_shards = self.coordinator.distrusts_own_shards();
        let Some(reads) = self.with_write(|it| first_reads(it, checks_shards)) else { return };
        let this = Arc::clone(self);
        self.coordinator.spawn(async move {
            let read = |read| this.coordinator.read_before_stamp(read, this.deadline);
            let found: Option<_> =
                join_all(reads.into_iter().map(read)).await.into_iter().collect();
            let are_read = found.is_some();
            this.with_write(|write| hand_over(found.unwrap_or_default(), write));
            this.event(|op| op.on_read(are_read));
        });
    }

    /// Fetches the versions that the contexts cover and this node lacks.
    pub(super) fn start_learn(self: &Arc<Self>) {
        let Some(write) = self.with_write(|write| write.clone()) else { return };
        let this = Arc::clone(self);
        self.coordinator.spawn(async move {
            match this.coordinator.fetch_history(&this.plan, &write, this.deadline).await {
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
    async fn read_before_stamp(
        &self,
        read: RowRead,
        deadline: Instant,
    ) -> Option<(RowKey, Siblings)> {
        let row = if read.table.conflict.is_merge() {
            self.read_first(&read, ReadPurpose::Stamp, deadline).await.ok()?
        } else {
            Box::pin(self.read_row_by(&read, deadline)).await.ok()?.row.into_siblings()?
        };
        Some((read.key, row))
    }

    /// Fetches the rows that the contexts cover from other replicas and merges them locally.
    /// Returns whether that succeeded. A stand-in stores hints with the rows, so it hands them back
    /// even if the write then fails.
    ///
    /// # Errors
    /// The merge needs an actor epoch that the store cannot issue, or the stand-in quota is used
    /// up.
    async fn fetch_history(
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

/// Returns the reads that precede the stamp. A batch may change one row many times, and the row is
/// read once.
fn first_reads(write: &PartitionWrite, checks_shards: bool) -> Vec<RowRead> {
    let read = |RowChange { table, reads_first, change }: &RowChange| match change {
        ReplicaMutation::Versioned { key, .. } if *reads_first => {
            Some(row_read(table, key, write.level, None))
        }
        ReplicaMutation::Versioned { key, .. }
            if checks_shards && table.conflict.has_counters() =>
        {
            Some(row_read(table, key, Consistency::One, None))
        }
        _ => None,
    };
    let mut reads: Vec<_> = write.changes.iter().filter_map(read).collect();
    // A read at the write's level takes precedence.
    reads.sort_by_key(|read| (read.key.clone(), read.level != write.level));
    reads.dedup_by(|one, other| one.key == other.key);
    reads
}

/// Gives the rows that were read to the changes. In a siblings table, the version vector becomes the
/// context. In a merge table, the row's first change gets the whole row: with the vector alone, it
/// would delete the cells that this node has not received.
fn hand_over(mut found: BTreeMap<RowKey, Siblings>, write: &mut PartitionWrite) {
    for RowChange { reads_first, change, .. } in &mut write.changes {
        let ReplicaMutation::Versioned { key, write } = change else { continue };
        if let Change::Cells(cells) = &mut write.change {
            cells.found = found.remove(key);
        } else if let Some(row) = found.get(key).filter(|_| *reads_first) {
            write.context = row.vector().clone();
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
