//! The steps of a write up to its stamp: read first, fetch missing history, and stamp.
//!
//! Invariants:
//! - No stamp begins after the deadline, because it could replace the client's next write. If a
//!   stamp only ends after the deadline, its rows are still sent to the other replicas.
//! - The read before a write to a merge table leaves the local row to the stamp. That stamp runs
//!   only if the replica set is unchanged, because a cleanup could otherwise have removed the row.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use repair::changes::Cause;
use repair::version::{Guard, Replaceable, WriteWarning, WriteWarnings};
use ring::HostId;
use schema::{PartitionWrite, ReplicaMutation, RowChange, RowKey, RowRead};
use tokio::time::Instant;
use types::Consistency;

use super::WriteRequest;
use super::in_flight::WriteInFlight;
use super::read_first::{FirstRead, ReadPurpose};
use crate::coord::error::ReadError;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::write::WriteOp;
use crate::coord::{Coordinator, ROWS_AT_ONCE, RequestCoordinator};
use crate::faults::plant;
use crate::memory::{Permit, Reservation};
use crate::replica::{StampCheck, StampListener, StampedRows, WriteFailure};
use crate::trace::Component;

/// How many groups of rows, or single rows, a write reads at once.
const GROUPS_AT_ONCE: usize = 16;
const READS_AT_ONCE: usize = ROWS_AT_ONCE;

/// A group has at most this many rows, and this many bytes of keys.
const ROWS_PER_GROUP: usize = 256;
const KEY_BYTES_PER_GROUP: usize = 32 << 10;

/// A write that reads more rows counts as expensive.
const READS_ON_ORDINARY_THREADS: usize = 64;

impl WriteInFlight {
    fn size_max(&self) -> usize {
        self.with_request(|request| self.coordinator.size_max(&self.plan, &request.write))
            .unwrap_or(usize::MAX)
    }

    /// Reads the rows that the write needs for `purpose`.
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
            let base = &this.coordinator;
            let first = reads.first();
            let is_large = first.is_some_and(|read| base.replica.expects_large_row(read.table.id));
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
        let count = reads.len();
        let table = reads.first().map(|read| read.table.id);
        if count == 1 {
            // Otherwise, under overload, most writes would read their row and then be refused.
            coordinator.keep_share_of_row();
        }
        if let Some(table) = table.filter(|_| coordinator.expected_bytes() > 0) {
            coordinator.replica.note_large_row(table);
        }
        let outcome = match self.read_rows(&coordinator, &reads, purpose).await {
            Ok(found) if purpose == ReadPurpose::Base => match self.merge_bases(found).await {
                Ok(()) => Ok(()),
                Err(failure) => return self.event(|op| op.on_stamp_failed(&failure)),
            },
            Ok(found) => {
                self.with_request(|request| found.hand_over(request));
                Ok(())
            }
            Err(error)
                if purpose == ReadPurpose::Base
                    && coordinator.has_reached_half(&reads[0], &error) =>
            {
                self.with_request(|request| request.warnings.insert(WriteWarning::IncompleteRead));
                Ok(())
            }
            Err(error) => Err(error),
        };
        let row_bytes = coordinator.expected_bytes();
        let large_bytes = (row_bytes > 0).then_some(row_bytes * count);
        self.event_after_read(coordinator, |op| match purpose {
            ReadPurpose::Base => op.on_base_read(&outcome, large_bytes),
            ReadPurpose::Stamp | ReadPurpose::StampAhead => op.on_read(&outcome, large_bytes),
        });
    }

    /// Merges the rows in which other replicas have more writes. A failed merge is an error,
    /// because the local row is then known to be stale.
    async fn merge_bases(&self, found: FoundRows<'_>) -> Result<(), WriteFailure> {
        plant!(self.coordinator.faults, UpdateStaleBase, return Ok(()));
        let mut warnings = WriteWarnings::default();
        let mut newer = Vec::new();
        let mut has_failed = false;
        for (read, first) in found.reads.iter().zip(&found.rows) {
            let Some(first) = first else { continue };
            warnings.insert(first.warnings);
            has_failed |= first.has_failed;
            if !first.row.is_unwritten() {
                newer.push((read.key.as_bytes().clone(), first.row.encode().into()));
            }
        }
        if !newer.is_empty() && !self.coordinator.merge_fetched(&self.plan, newer).await? {
            return Err(WriteFailure::Overloaded);
        }
        self.with_request(|request| request.warnings.insert(warnings));
        if has_failed {
            self.with_request(WriteRequest::remove_guards);
        }
        Ok(())
    }

    /// Reads all rows, and then the contested ones again.
    async fn read_rows<'a>(
        &self,
        coordinator: &Coordinator,
        reads: &'a [RowRead],
        purpose: ReadPurpose,
    ) -> Result<FoundRows<'a>, ReadError> {
        // An UPDATE continues after a failed read, and needs time for that.
        let is_optional = purpose == ReadPurpose::Base;
        let deadline =
            if is_optional { coordinator.halfway_to(self.deadline) } else { self.deadline };
        let memory = coordinator.memory().requests.empty();
        let rows = reads.iter().map(|_| None).collect();
        let mut found = FoundRows { reads, rows, bytes: 0, bytes_max: self.size_max(), memory };
        let read = |group| coordinator.read_before_stamp(reads, group, purpose, deadline);
        found.add(groups_of(reads), GROUPS_AT_ONCE, read).await?;
        // A group returns no rows if each needs a read of its own.
        let missing = (0..reads.len()).filter(|at| found.rows[*at].is_none());
        let missing = missing.map(|at| at..at + 1).collect();
        found.add(missing, READS_AT_ONCE, read).await?;
        let contested = self.with_request(|request| found.take_contested(&request.write));
        if let Some(contested) = contested.filter(|contested| !contested.is_empty()) {
            let read = |(at, first): (usize, FirstRead)| async move {
                let read = (reads[at].clone(), purpose);
                Ok((at, vec![coordinator.read_contested(read, first, deadline).await?]))
            };
            found.add(contested, READS_AT_ONCE, read).await?;
        }
        Ok(found)
    }

    /// Waits for the memory for rows of `bytes`. It takes over the share that `reader` has kept.
    pub(super) fn start_wait(self: &Arc<Self>, reader: Option<RequestCoordinator>, bytes: usize) {
        let table = self.with_request(|request| {
            // Writes that hold a permit while they wait for a larger one could block each other.
            request.permit = None;
            request.write.changes[0].table.id
        });
        let Some(table) = table else { return };
        let coordinator = reader.unwrap_or_else(|| self.coordinator.for_request(None, 0));
        let this = Arc::clone(self);
        self.coordinator.spawn_heavy(async move {
            let permit = coordinator.reserve_for_write(table, bytes, this.deadline).await;
            let is_reserved = permit.is_some();
            this.with_request(|request| request.permit = permit.map(Arc::new));
            this.event(|op| op.on_memory(is_reserved));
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

    fn is_overdue(&self) -> bool {
        plant!(self.coordinator.faults, StampAfterDeadline, return false);
        self.coordinator.clock.now() >= self.deadline
    }

    /// Queues the stamp for the commit loop. Hints for `missed` go into the same batch.
    pub(super) fn start_stamp(self: &Arc<Self>, missed: &[HostId]) {
        let coordinator = &self.coordinator;
        let changes = self.with_request(|request| {
            let changes = request.write.changes.iter().map(|row| row.change.clone());
            (changes.collect::<Vec<_>>(), request.permit.clone())
        });
        let Some((mut changes, permit)) = changes.filter(|_| !self.is_overdue()) else {
            return self.event(WriteOp::on_deadline);
        };
        plant!(coordinator.faults, WholeVector, changes.iter_mut().for_each(spare_nothing));
        plant!(coordinator.faults, RefuseAfterWrite, changes.iter_mut().for_each(guard_nothing));
        if !coordinator.admits(&self.plan, changes.iter().map(ReplicaMutation::size)) {
            return self.event(|op| op.on_stamp_failed(&WriteFailure::Overloaded));
        }
        let missed = coordinator.hints_to_store_with_row(&self.plan, missed);
        let count = changes.len();
        coordinator.trace.note(Component::Replica, || format!("Stamping here: {count} changes"));
        let bytes_max = permit.as_deref().map_or(coordinator.memory().large_bytes, Permit::bytes);
        let bytes_max = bytes_max.min(self.size_max());
        let has_read = |change: &ReplicaMutation| {
            change.cell_write().is_some_and(|cells| cells.found.is_some())
        };
        let mut ends_read = changes.iter().any(has_read);
        plant!(coordinator.faults, StampAfterCleanup, ends_read = false);
        let write = Arc::clone(self);
        let listener = PendingStamp { write, ends_read, is_sent: false, permit };
        coordinator.replica.write_with_callback(changes, &missed, bytes_max, listener);
    }
}

/// Fault injection: makes a write replace all siblings that its version vector covers.
fn spare_nothing(change: &mut ReplicaMutation) {
    if let ReplicaMutation::Versioned { write, .. } = change {
        write.spared.clear();
    }
}

/// Fault injection: makes a write add a sibling instead of being refused.
fn guard_nothing(change: &mut ReplicaMutation) {
    if let ReplicaMutation::Versioned { write, .. } = change {
        write.guard = Guard::Off;
    }
}

/// Passes the commit loop's progress on to a write.
struct PendingStamp {
    write: Arc<WriteInFlight>,
    /// Whether the stamp's row counts as this node's response to the read before the write.
    ends_read: bool,
    is_sent: bool,
    permit: Option<Arc<Permit>>,
}

impl StampListener for PendingStamp {
    fn stamp_check(&self) -> StampCheck {
        let write = Arc::clone(&self.write);
        let ends_read = self.ends_read;
        Box::new(move || !write.is_overdue() && (!ends_read || write.check_local_epoch().is_ok()))
    }

    fn before_sync(&mut self, stamped: &Arc<StampedRows>) {
        self.is_sent = true;
        self.write = self.write.send_stamped(stamped);
    }

    fn on_complete(mut self, outcome: Result<Arc<StampedRows>, WriteFailure>) {
        match outcome {
            Ok(stamped) => {
                // Rows with counters are sent only now, after the fsync.
                if !self.is_sent {
                    self.before_sync(&stamped);
                }
                let trace = &self.write.coordinator.trace;
                trace.note(Component::Replica, || "Stamped, and on disk here".to_owned());
                self.write.on_local_sync();
            }
            // The other replicas may have the rows, and can still meet the level.
            Err(_) if self.is_sent => {
                self.write.event(|op| op.on_failed(self.write.coordinator.cluster.me()));
            }
            Err(WriteFailure::OverLimit { bytes }) => {
                let reserved = self.permit.as_deref().map(Permit::bytes);
                self.write.event(|op| op.on_stamp_over_limit(bytes, reserved));
            }
            Err(WriteFailure::Withdrawn) if self.write.is_overdue() => {
                self.write.event(WriteOp::on_deadline);
            }
            Err(WriteFailure::Withdrawn) => self.write.on_moved(),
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
    bytes_max: usize,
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
        // Most writes read one row, which needs no set of futures.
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
        for (slot, found) in self.rows[first..].iter_mut().zip(rows) {
            self.bytes += found.memory();
            *slot = Some(found);
        }
        if self.bytes > self.bytes_max {
            return Err(ReadError::OverLimit { bytes: self.bytes });
        }
        if self.memory.resize(self.bytes) { Ok(()) } else { Err(ReadError::Overloaded) }
    }

    /// Takes out the rows in which the write would replace a contested cell.
    fn take_contested(&mut self, all: &PartitionWrite) -> Vec<(usize, FirstRead)> {
        let take = |(nth, RowChange { change, .. }): (usize, &RowChange)| {
            let ReplicaMutation::Versioned { key, write } = change else { return None };
            let at = position(self.reads, key, nth)?;
            Some((at, self.rows[at].take_if(|row| row.find_contested(write))?))
        };
        let contested = all.changes.iter().enumerate().filter_map(take).collect();
        self.bytes = self.rows.iter().flatten().map(FirstRead::memory).sum();
        contested
    }

    /// Gives the rows to the changes. In a siblings table, the version vector becomes the context.
    /// In a merge table, the row's first change gets the whole row: with the vector alone, it would
    /// delete the cells that this node has not received.
    fn hand_over(mut self, request: &mut WriteRequest) {
        request.found_memory = Some(self.memory);
        for (nth, row) in request.write.changes.iter_mut().enumerate() {
            let RowChange { reads_first, change, .. } = row;
            let ReplicaMutation::Versioned { key, write } = change else { continue };
            let Some(at) = position(self.reads, key, nth) else { continue };
            let Some(found) = &mut self.rows[at] else { continue };
            request.warnings.insert(found.warnings);
            if let Some(cells) = write.change.as_cells_mut() {
                cells.found = Some(std::mem::take(&mut found.row));
                cells.replaceable = found.replaceable.clone();
            } else if *reads_first {
                write.context = found.row.vector().clone();
            }
        }
    }
}

impl Coordinator {
    /// Reads a group of rows. A DELETE in a siblings table gets only their version vectors.
    async fn read_before_stamp(
        &self,
        reads: &[RowRead],
        group: Range<usize>,
        purpose: ReadPurpose,
        deadline: Instant,
    ) -> Result<(usize, Vec<FirstRead>), ReadError> {
        let first = group.start;
        let mut rows = self.read_first_together(&reads[group], purpose, deadline).await?;
        if purpose == ReadPurpose::Base {
            return Ok((first, rows));
        }
        for found in &mut rows {
            if !reads[first].table.conflict.is_merge() {
                found.row = std::mem::take(&mut found.row).without_versions();
                continue;
            }
            if purpose == ReadPurpose::StampAhead {
                found.replaceable = Replaceable::Covered(found.row.vector().clone());
            }
            plant!(self.faults, ReplaceUnconfirmed, found.replaceable = Replaceable::All);
        }
        Ok((first, rows))
    }

    /// Fetches the rows that the contexts cover from other replicas and merges them locally.
    /// Returns whether that succeeded.
    ///
    /// # Errors
    /// The merge needs an actor epoch that the store cannot issue, the disk is full, the
    /// stand-in quota is used up, or the write is too large.
    async fn fetch_history(
        &self,
        plan: &ReplicaPlan,
        write: &PartitionWrite,
        deadline: Instant,
    ) -> Result<bool, WriteFailure> {
        let to_read = |RowChange { table, change, .. }: &RowChange| match change {
            ReplicaMutation::Versioned { key, write } if !write.context.is_empty() => {
                let read = RowRead::new(Arc::clone(table), key.clone(), Consistency::One);
                Some(RowRead { at_least: Some(write.context.clone()), ..read })
            }
            _ => None,
        };
        let reads: Vec<_> = write.changes.iter().filter_map(to_read).collect();
        let fetch = |read: RowRead| async move {
            let found = self.read_row_by(&read, deadline).await.ok()?;
            Some((read.key.as_bytes().clone(), Bytes::from(found.row.encode())))
        };
        let mut fetched = stream::iter(reads).map(fetch).buffered(READS_AT_ONCE);
        let mut rows = Vec::new();
        let mut bytes = 0;
        while let Some(found) = fetched.next().await {
            let Some((key, row)) = found else { return Ok(false) };
            bytes += row.len();
            if bytes > self.size_max(plan, write) {
                return Err(WriteFailure::OverLimit { bytes });
            }
            rows.push((key, row));
        }
        self.merge_fetched(plan, rows).await
    }

    /// Merges rows locally, with the result of [`Self::fetch_history`]. A stand-in stores hints
    /// with the rows, so it hands them back even if the write then fails.
    async fn merge_fetched(
        &self,
        plan: &ReplicaPlan,
        rows: Vec<(Bytes, Bytes)>,
    ) -> Result<bool, WriteFailure> {
        if !self.admits(plan, rows.iter().map(|(key, row)| key.len() + row.len())) {
            return Err(WriteFailure::Overloaded);
        }
        let missed = plan.absent_of(self.cluster.me());
        match self.replica.apply(rows, Cause::Repair, &missed).await {
            Err(failure @ (WriteFailure::Epoch(_) | WriteFailure::NoSpace)) => Err(failure),
            applied => Ok(applied.is_ok()),
        }
    }
}

/// Returns the reads that precede the stamp. A batch may change one row many times, and the row is
/// read once.
fn first_reads(write: &PartitionWrite, purpose: ReadPurpose) -> Vec<RowRead> {
    // The rows of a range delete have an origin, and are read only if one of them is contested.
    let has_origin =
        |row: &RowChange| row.change.cell_write().is_some_and(|cells| cells.origin.is_some());
    let is_read = |row: &RowChange| match purpose {
        ReadPurpose::Stamp => row.reads_first,
        ReadPurpose::StampAhead => row.reads_first || has_origin(row),
        ReadPurpose::Base => row.reads_base(),
    };
    let is_strict = write.is_strict();
    let read = |row: &RowChange| match &row.change {
        ReplicaMutation::Versioned { key, .. } if is_read(row) => {
            let read = RowRead::new(Arc::clone(&row.table), key.clone(), write.level);
            Some(RowRead { is_strict, ..read })
        }
        _ => None,
    };
    let mut reads = Vec::with_capacity(write.changes.len());
    reads.extend(write.changes.iter().filter_map(read));
    reads.sort_by(|one, other| one.key.cmp(&other.key));
    reads.dedup_by(|one, other| one.key == other.key);
    reads
}

/// Finds the key of a write's `nth` change among its reads. Most batches name their rows in order.
fn position(reads: &[RowRead], key: &RowKey, nth: usize) -> Option<usize> {
    if reads.get(nth).is_some_and(|read| read.key == *key) {
        return Some(nth);
    }
    reads.binary_search_by(|read| read.key.cmp(key)).ok()
}

/// Divides sorted reads into the groups that share a request.
fn groups_of(reads: &[RowRead]) -> Vec<Range<usize>> {
    let mut groups = Vec::<Range<usize>>::new();
    let mut bytes = 0;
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
