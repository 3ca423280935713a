//! The steps of a write up to its stamp: read first, fetch missing history, and stamp.
//!
//! Invariants:
//! - A stamp that is already queued cannot be withdrawn. If it runs after the deadline, its rows
//!   are still sent to the other replicas.
//! - The read before a write to a merge table leaves the local row to the stamp. That stamp runs
//!   only if the replica set is unchanged, because a cleanup could otherwise have removed the row.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, stream};
use repair::changes::Cause;
use repair::version::{Change, Replaceable, VersionVector};
use ring::HostId;
use schema::{PartitionWrite, ReplicaMutation, RowChange, RowKey, RowRead, Table};
use tokio::time::Instant;
use types::Consistency;

use super::WriteRequest;
use super::in_flight::WriteInFlight;
use super::read_first::{FirstRead, ReadPurpose};
use crate::coord::error::ReadError;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::write::WriteOp;
use crate::coord::{Coordinator, RequestCoordinator};
use crate::faults::Fault;
use crate::memory::{Permit, Reservation};
use crate::replica::{PlacementCheck, StampListener, StampedRows, WriteFailure};
use crate::trace::Component;

/// How many groups of rows, or single rows, a write reads at once.
const GROUPS_AT_ONCE: usize = 8;
const READS_AT_ONCE: usize = 128;

/// A group has at most this many rows, and this many bytes of keys.
const ROWS_PER_GROUP: usize = 256;
const KEY_BYTES_PER_GROUP: usize = 32 << 10;

/// A write that reads more rows counts as expensive.
const READS_ON_ORDINARY_THREADS: usize = 64;

impl WriteInFlight {
    /// Reads the rows whose changes replace what a read finds.
    pub(super) fn start_read(self: &Arc<Self>, purpose: ReadPurpose) {
        let reads = self.with_request(|request| {
            // The reads may need a permit themselves.
            request.permit = None;
            first_reads(&request.write, purpose)
        });
        let Some(reads) = reads else { return };
        let this = Arc::clone(self);
        self.coordinator.spawn(async move {
            // This is decided here, because earlier tasks may have found large rows meanwhile.
            let (base, first) = (&this.coordinator, reads.first());
            let is_large = first.is_some_and(|it| base.replica.expects_large_row(it.table.id));
            if !is_large && reads.len() <= READS_ON_ORDINARY_THREADS {
                return this.read(base.for_request(None, 0), reads, purpose).await;
            }
            let moved = Arc::clone(&this);
            base.spawn_heavy(Box::pin(async move {
                let base = &moved.coordinator;
                let coordinator = match reads.as_slice() {
                    [only] => {
                        base.for_request(None, base.replica.large_size_of(&only.key).unwrap_or(0))
                    }
                    _ => base.in_bulk().for_request(None, 0),
                };
                moved.read(coordinator, reads, purpose).await;
            }));
        });
    }

    async fn read(
        self: &Arc<Self>,
        coordinator: RequestCoordinator,
        reads: Vec<RowRead>,
        purpose: ReadPurpose,
    ) {
        let (count, table) = (reads.len(), reads.first().map(|it| it.table.id));
        if count == 1 {
            // Otherwise, under overload, most writes would read their row and then be refused.
            coordinator.keep_share_of_row();
        }
        if let Some(table) = table.filter(|_| coordinator.expected_bytes() > 0) {
            coordinator.replica.note_large_row(table);
        }
        match self.read_rows(&coordinator, &reads, purpose).await {
            Ok(found) => self.with_request(|request| found.hand_over(request)),
            Err(ReadError::Overloaded) => {
                return self.event(|op| op.on_stamp_failed(&WriteFailure::Overloaded));
            }
            Err(_) => return self.event(|op| op.on_read(false)),
        };
        match coordinator.expected_bytes() {
            0 => self.event(|op| op.on_read(true)),
            bytes => self.stamp_with_memory(coordinator, bytes * count),
        }
    }

    /// Reads all rows, and then the contested ones again.
    async fn read_rows<'a>(
        &self,
        coordinator: &Coordinator,
        reads: &'a [RowRead],
        purpose: ReadPurpose,
    ) -> Result<FoundRows<'a>, ReadError> {
        let (deadline, memory) = (self.deadline, coordinator.memory().requests.empty());
        let rows = reads.iter().map(|_| None).collect();
        let mut found = FoundRows { reads, rows, bytes: 0, memory };
        let read = |group| coordinator.read_before_stamp(reads, group, purpose, deadline);
        found.add(groups_of(reads), GROUPS_AT_ONCE, read).await?;
        let missing = (0..reads.len()).filter(|at| found.rows[*at].is_none());
        let missing = missing.map(|at| at..at + 1).collect();
        found.add(missing, READS_AT_ONCE, read).await?;
        let contested = self.with_request(|request| found.take_contested(&request.write));
        if let Some(contested) = contested.filter(|it| !it.is_empty()) {
            let read = |(at, first): (usize, FirstRead)| async move {
                let read = (reads[at].clone(), purpose);
                Ok((at, vec![coordinator.read_contested(read, first, deadline).await?]))
            };
            found.add(contested, READS_AT_ONCE, read).await?;
        }
        Ok(found)
    }

    /// Waits for the memory for rows of `bytes`, and then stamps.
    fn stamp_with_memory(self: &Arc<Self>, coordinator: RequestCoordinator, bytes: usize) {
        let table = self.with_request(|request| {
            request.permit = None;
            request.write.changes[0].table.id
        });
        let (Some(table), this) = (table, Arc::clone(self)) else { return };
        self.coordinator.spawn_heavy(async move {
            let Some(permit) = coordinator.reserve_for_write(table, bytes, this.deadline).await
            else {
                return this.event(|op| op.on_stamp_failed(&WriteFailure::Overloaded));
            };
            this.with_request(|request| request.permit = Some(Arc::new(permit)));
            this.event(|op| op.on_read(true));
        });
    }

    /// Fetches the versions that the contexts cover and this node lacks.
    pub(super) fn start_learn(self: &Arc<Self>) {
        let write = self.with_request(|request| {
            // The reads may need a permit themselves.
            request.permit = None;
            request.write.clone()
        });
        let Some(write) = write else { return };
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
        let changes = self.with_request(|request| {
            let changes = request.write.changes.iter().map(|it| it.change.clone());
            (changes.collect::<Vec<_>>(), request.permit.clone())
        });
        let Some((changes, permit)) = changes.filter(|_| coordinator.clock.now() < self.deadline)
        else {
            return self.event(WriteOp::on_deadline);
        };
        if !coordinator.admits(&self.plan, changes.iter().map(ReplicaMutation::size)) {
            return self.event(|op| op.on_stamp_failed(&WriteFailure::Overloaded));
        }
        let missed = coordinator.hints_to_store_with_row(&self.plan, missed);
        let count = changes.len();
        coordinator.trace.note(Component::Replica, || format!("Stamping here: {count} changes"));
        let bytes_max = permit.as_deref().map_or(coordinator.memory().large_bytes, Permit::bytes);
        let has_read = |it: &ReplicaMutation| it.cell_write().is_some_and(|it| it.found.is_some());
        let ends_read =
            changes.iter().any(has_read) && !coordinator.faults.on(Fault::StampAfterCleanup);
        let listener =
            PendingStamp { write: Arc::clone(self), ends_read, is_sent: false, _permit: permit };
        coordinator.replica.write_with_callback(changes, &missed, bytes_max, listener);
    }
}

/// Passes the commit loop's progress on to a write.
struct PendingStamp {
    write: Arc<WriteInFlight>,
    /// Whether the stamp's row counts as this node's response to the read before the write.
    ends_read: bool,
    is_sent: bool,
    _permit: Option<Arc<Permit>>,
}

impl StampListener for PendingStamp {
    fn placement_check(&self) -> Option<PlacementCheck> {
        let write = self.ends_read.then(|| Arc::clone(&self.write))?;
        Some(Box::new(move || write.check_local_epoch().is_ok()))
    }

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
            Err(WriteFailure::OverLimit { bytes }) => {
                self.write.stamp_with_memory(self.write.coordinator.for_request(None, 0), bytes);
            }
            Err(WriteFailure::Moved) => self.write.on_moved(),
            Err(failure) => self.write.event(|op| op.on_stamp_failed(&failure)),
        }
    }
}

/// The rows that a write has read first, and their memory.
struct FoundRows<'a> {
    /// Sorted by key.
    reads: &'a [RowRead],
    /// The result of each read.
    rows: Vec<Option<FirstRead>>,
    bytes: usize,
    memory: Reservation,
}

impl FoundRows<'_> {
    /// Runs `read` for each item. It returns consecutive rows, and the index of the first.
    async fn add<T, F>(
        &mut self,
        items: Vec<T>,
        at_once: usize,
        read: impl Fn(T) -> F,
    ) -> Result<(), ReadError>
    where
        F: Future<Output = Result<(usize, Vec<FirstRead>), ReadError>>,
    {
        if items.len() <= 1 {
            let Some(only) = items.into_iter().next() else { return Ok(()) };
            return self.insert(Box::pin(read(only)).await?);
        }
        let mut reads = stream::iter(items).map(read).buffer_unordered(at_once);
        while let Some(found) = reads.next().await {
            self.insert(found?)?;
        }
        Ok(())
    }

    fn insert(&mut self, (first, rows): (usize, Vec<FirstRead>)) -> Result<(), ReadError> {
        for (place, found) in self.rows[first..].iter_mut().zip(rows) {
            self.bytes += found.memory();
            *place = Some(found);
        }
        if self.memory.resize(self.bytes) { Ok(()) } else { Err(ReadError::Overloaded) }
    }

    /// Takes out the rows in which the write would replace a contested cell.
    fn take_contested(&mut self, all: &PartitionWrite) -> Vec<(usize, FirstRead)> {
        let take = |RowChange { change, .. }: &RowChange| {
            let ReplicaMutation::Versioned { key, write } = change else { return None };
            let at = self.reads.binary_search_by(|it| it.key.cmp(key)).ok()?;
            Some((at, self.rows[at].take_if(|it| it.find_contested(write))?))
        };
        let contested = all.changes.iter().filter_map(take).collect();
        self.bytes = self.rows.iter().flatten().map(FirstRead::memory).sum();
        contested
    }

    /// Gives the rows to the changes. In a siblings table, the version vector becomes the context. In
    /// a merge table, the row's first change gets the whole row: with the vector alone, it would
    /// delete the cells that this node has not received.
    fn hand_over(mut self, request: &mut WriteRequest) {
        request.found_memory = Some(self.memory);
        for RowChange { reads_first, change, .. } in &mut request.write.changes {
            let ReplicaMutation::Versioned { key, write } = change else { continue };
            let Ok(at) = self.reads.binary_search_by(|it| it.key.cmp(key)) else { continue };
            let Some(found) = &mut self.rows[at] else { continue };
            request.doubts.insert(found.doubts);
            if let Change::Cells(cells) = &mut write.change {
                cells.found = Some(std::mem::take(&mut found.row));
                cells.replaceable = found.replaceable.clone();
            } else if *reads_first {
                write.context = found.row.vector().clone();
            }
        }
    }
}

impl Coordinator {
    /// Reads a group of rows. In a siblings table, only their version vectors are returned.
    async fn read_before_stamp(
        &self,
        reads: &[RowRead],
        group: Range<usize>,
        purpose: ReadPurpose,
        deadline: Instant,
    ) -> Result<(usize, Vec<FirstRead>), ReadError> {
        let first = group.start;
        let mut rows = self.read_first_together(&reads[group], purpose, deadline).await?;
        for found in &mut rows {
            if !reads[first].table.conflict.is_merge() {
                found.row = std::mem::take(&mut found.row).without_versions();
            } else if self.faults.on(Fault::ReplaceUnconfirmed) {
                found.replaceable = Replaceable::All;
            } else if purpose == ReadPurpose::StampAhead {
                found.replaceable = Replaceable::Covered(found.row.vector().clone());
            }
        }
        Ok((first, rows))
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
        match self.replica.apply(learnt, Cause::Repair, &missed).await {
            Err(WriteFailure::Epoch(error)) => Err(WriteFailure::Epoch(error)),
            applied => Ok(applied.is_ok()),
        }
    }
}

/// Returns the reads that precede the stamp. A batch may change one row many times, and the row is
/// read once.
fn first_reads(write: &PartitionWrite, purpose: ReadPurpose) -> Vec<RowRead> {
    // The rows of a range delete have an origin, and are read only if one of them is contested.
    let may_be_contested = |change: &ReplicaMutation| {
        purpose != ReadPurpose::Stamp && change.cell_write().is_some_and(|it| it.origin.is_some())
    };
    let read = |RowChange { table, reads_first, change }: &RowChange| match change {
        ReplicaMutation::Versioned { key, .. } if *reads_first || may_be_contested(change) => {
            Some(row_read(table, key, write.level, None))
        }
        _ => None,
    };
    let mut reads: Vec<_> = write.changes.iter().filter_map(read).collect();
    reads.sort_by(|one, other| one.key.cmp(&other.key));
    reads.dedup_by(|one, other| one.key == other.key);
    reads
}

/// Divides sorted reads into the groups that share a request.
fn groups_of(reads: &[RowRead]) -> Vec<Range<usize>> {
    let (mut groups, mut bytes) = (Vec::<Range<usize>>::new(), 0);
    for (at, RowRead { table, key, .. }) in reads.iter().enumerate() {
        bytes += key.as_bytes().len();
        if let Some(group) = groups.last_mut()
            && reads[group.start].table.id == table.id
            && group.len() < ROWS_PER_GROUP
            && bytes <= KEY_BYTES_PER_GROUP
        {
            group.end += 1;
        } else {
            groups.push(at..at + 1);
            bytes = key.as_bytes().len();
        }
    }
    groups
}

fn row_read(
    table: &Arc<Table>,
    key: &RowKey,
    level: Consistency,
    at_least: Option<VersionVector>,
) -> RowRead {
    RowRead { table: Arc::clone(table), key: key.clone(), level, at_least }
}
