//! The write driver. Every write takes this path: plain, traced, batched, forwarded and restored.
//!
//! ```text
//! start_write -> replica plan -> one attempt (in_flight.rs) -> the callback, once
//!                  ^    └ this node cannot stamp: forward.rs       |
//!                  └──────── a replica has newer metadata ─────────┘
//! ```
//!
//! An attempt is driven by callbacks from the peer links, the commit loop and the deadline queue,
//! so an ordinary write needs no future. A step that has to wait runs as a task and then calls
//! back.
//!
//! Invariants: a write has one deadline, which is set before anything is queued. A later attempt
//! sends the rows that were already stamped; it never stamps again.

pub(in crate::coord) mod deadlines;
mod delays;
pub(in crate::coord) mod forward;
pub(in crate::coord) mod hints;
mod idempotency;
pub(in crate::coord) mod in_flight;
mod load;
pub(in crate::coord) mod range_delete;
pub(in crate::coord) mod read_first;
mod relay;
pub(in crate::coord) mod stamp;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use repair::version::{Guard, RewrittenBytes, WriteWarning, WriteWarnings};
use ring::Token;
use schema::{PartitionWrite, ReplicaMutation, RowChange, Table};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};
use types::Consistency;

use self::deadlines::Deadlines;
use self::in_flight::WriteInFlight;
use self::relay::Relays;
use super::ack_tracker::WriteOutcome;
use crate::coord::Coordinator;
use crate::coord::ack_count::AckCount;
use crate::coord::drive::replica_error::NewerEpoch;
use crate::coord::error::{PlacementError, RowError, WriteError};
use crate::coord::placement::drive::replica_plan::{ReplicaPlan, keyspace_of, no_live_replica};
use crate::coord::write::{WriteResult, WrittenRow};
use crate::faults::plant;
use crate::memory::{Permit, Reservation};
use crate::replica::StampedRows;

/// A write waits for at most one part in this many of its timeout before it begins.
const WAITING_DIVISOR: u32 = 2;

type WriteCallback = Box<dyn FnOnce(Result<WriteResult, WriteError>) + Send>;

/// What all writes of a node share.
#[derive(Debug, Default)]
pub(in crate::coord) struct SharedWriteState {
    deadlines: Deadlines,
    relays: Relays,
}

/// Where a write comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteOrigin {
    /// A client of this node, or the batch log.
    Client,
    /// Another coordinator. The write is not forwarded again.
    Peer,
    /// A backup. Stand-ins do not count.
    Restore,
}

/// A write whose caller has not been answered yet. It outlives its attempts.
pub(super) struct WriteRequest {
    pub(super) write: PartitionWrite,
    pub(super) deadline: Instant,
    /// The result of the stamp step, once that has run.
    pub(super) stamped: Option<Arc<StampedRows>>,
    /// The memory for large rows. A queued stamp holds it too.
    permit: Option<Arc<Permit>>,
    /// The memory for the rows that were read first.
    found_memory: Option<Reservation>,
    /// The warnings of those reads.
    warnings: WriteWarnings,
    origin: WriteOrigin,
    /// The error of an earlier attempt that may have been applied.
    earlier_error: Option<WriteError>,
    callback: WriteCallback,
}

impl Coordinator {
    /// Starts a write to one CQL partition. Each replica applies it atomically.
    ///
    /// `callback` is called exactly once, at the latest after the write's timeout. It may run on
    /// any thread, or before this returns, and must not block.
    pub fn start_write(
        &self,
        write: PartitionWrite,
        callback: impl FnOnce(Result<WriteResult, WriteError>) + Send + 'static,
    ) {
        let now = self.clock.now();
        // The throttle delays only writes that leave garbage faster than it is purged.
        let delay =
            self.replica.throttle().delay(&write, now, self.timeouts.write / WAITING_DIVISOR);
        let deadline = now + self.timeouts.write_of(write.changes.len());
        let request = WriteRequest::new(write, WriteOrigin::Client, deadline, Box::new(callback));
        match delay {
            Some(Duration::ZERO) => self.attempt(request),
            Some(delay) => {
                let coordinator = self.clone();
                self.spawn(async move {
                    sleep_until(now + delay).await;
                    coordinator.attempt(request);
                });
            }
            None => self.respond(request, Err(WriteError::Throttled)),
        }
    }

    /// [`Self::start_write`] as a future.
    ///
    /// # Errors
    /// [`WriteError::may_have_applied`] tells whether a replica may have the write.
    pub async fn write(&self, write: PartitionWrite) -> Result<WriteResult, WriteError> {
        wait_for_write(|callback| self.start_write(write, callback)).await
    }

    /// Merges rows of a backup into all their replicas and waits for a strict quorum. The rows must
    /// belong to the ring partition of `token`. They keep their dots and timestamps.
    ///
    /// # Errors
    /// [`WriteError`]. Some replicas may have merged the rows.
    pub async fn restore_rows(
        &self,
        table: &Arc<Table>,
        token: Token,
        rows: Vec<(Bytes, Bytes)>,
        deadline: Instant,
    ) -> Result<AckCount, WriteError> {
        let change = |(key, row): (Bytes, Bytes)| RowChange::cells(Arc::clone(table), key, row);
        let changes = rows.into_iter().map(change).collect();
        let write = PartitionWrite::new(token, changes, Consistency::Quorum);
        let request = |callback| WriteRequest::new(write, WriteOrigin::Restore, deadline, callback);
        let result = wait_for_write(|callback| self.attempt(request(callback))).await;
        result.map(|result| result.ack_count)
    }

    /// Makes one attempt under the current metadata.
    fn attempt(&self, mut request: WriteRequest) {
        match self.plan_attempt(&request) {
            Ok(plan) => self.attempt_with(plan, request),
            // `Unavailable` says that nothing was written, which an earlier attempt may disprove.
            Err(error @ PlacementError::Unavailable(_)) => {
                let error = request.earlier_error.take().unwrap_or_else(|| error.into());
                self.respond(request, Err(error));
            }
            // Whatever an earlier attempt wrote is gone with its table.
            // That does not hold for increments in the write's other tables.
            Err(error @ PlacementError::Outdated) => {
                let earlier = request.earlier_error.take().filter(|_| request.write.has_counters());
                self.respond(request, Err(earlier.unwrap_or_else(|| error.into())));
            }
        }
    }

    pub(super) fn attempt_with(&self, plan: Arc<ReplicaPlan>, request: WriteRequest) {
        // LWW cells and rows that are already stamped can be sent from any node.
        if let Some(rows) = request.rows_to_merge() {
            let bytes: usize = rows.iter().map(|(key, row)| key.len() + row.len()).sum();
            // Stamped rows skip both checks. This node has applied them, so they must be sent.
            if bytes > self.size_max(&plan, &request.write) && request.stamped.is_none() {
                return self.respond(request, Err(WriteError::TooLarge));
            }
            if bytes > self.memory().large_bytes
                && request.permit.is_none()
                && request.stamped.is_none()
            {
                return self.attempt_with_memory(request, bytes);
            }
            return WriteInFlight::merge(self, plan, request, &rows);
        }
        let me = self.cluster.me();
        // Only the replica that an idempotency key names has the receipt of an earlier attempt.
        let key_replica =
            request.write.idempotency_key().map(|key| self.host_of_key(&plan, key.store));
        let key_replica = match key_replica.transpose() {
            Ok(key_replica) => key_replica,
            Err(refusal) => return self.respond(request, Err(refusal)),
        };
        if self.has_healthier_stamper(&plan)
            && key_replica.is_none()
            && plan.may_stamp(me)
            && request.origin == WriteOrigin::Client
        {
            self.stamp_elsewhere_or_here(plan, request);
        } else if key_replica.map_or_else(|| plan.may_stamp(me), |host| host == me) {
            WriteInFlight::stamp(self, plan, request);
        } else {
            let refusal = match key_replica {
                Some(host) => idempotency::key_replica_down(&plan, host),
                None => no_live_replica(request.write.level, plan.tally().required()).into(),
            };
            self.stamp_elsewhere(plan, request, refusal);
        }
    }

    /// The most bytes of changes and stored rows that a write may handle. The resulting rows must
    /// fit in a message, and a copy for each other replica must fit in the queues.
    fn size_max(&self, plan: &ReplicaPlan, write: &PartitionWrite) -> usize {
        if !write.is_divisible {
            return usize::MAX;
        }
        let me = self.cluster.me();
        let copies = plan.targets.replicas.iter().filter(|host| **host != me).count();
        let queued_max = self.memory().peer_queues.max() / copies.max(2);
        let room = queued_max.min(self.pool.row_bytes_max() / 2);
        // An UPDATE without a context adds a sibling, which doubles the row.
        if write.changes.iter().any(RowChange::reads_base) { room / 2 } else { room }
    }

    /// Waits for the memory of a large write that needs no stamp, and then makes its first attempt.
    fn attempt_with_memory(&self, mut request: WriteRequest, bytes: usize) {
        let coordinator = self.clone();
        let table = request.write.changes[0].table.id;
        self.spawn_heavy(async move {
            let permit = coordinator.reserve_for_write(table, bytes, request.deadline).await;
            request.permit = permit.map(Arc::new);
            match request.permit {
                Some(_) => coordinator.attempt(request),
                None => coordinator.respond(request, Err(WriteError::Overloaded)),
            }
        });
    }

    /// Answers the caller after an attempt, or makes another attempt if that can succeed.
    pub(super) fn finish_attempt(
        &self,
        plan: &Arc<ReplicaPlan>,
        mut request: WriteRequest,
        outcome: WriteOutcome,
        newer: Option<NewerEpoch>,
    ) {
        self.note_answered(outcome.as_ref());
        let error = match outcome {
            Ok(ack_count) => {
                let written =
                    request.stamped.as_deref().map(WrittenRow::all_of).unwrap_or_default();
                plant!(self.faults, RefuseAfterWrite, {
                    if request.write.is_guarded() && written.iter().any(|row| row.is_crowded) {
                        return self.respond(request, Err(RowError::RowExists.into()));
                    }
                });
                let stand_ins = plan.stand_in_names(ack_count);
                let stamped = request.stamped.iter().flat_map(|stamp| &stamp.stamped);
                let warnings =
                    stamped.map(|stamped| stamped.warnings).chain([request.warnings]).collect();
                let result = WriteResult { written, ack_count, stand_ins, warnings };
                return self.respond(request, Ok(result));
            }
            // In these two cases nothing was stamped, so another replica may take the write.
            Err(error @ WriteError::NotReady) if request.needs_stamp() && newer.is_none() => {
                return self.stamp_elsewhere(Arc::clone(plan), request, error);
            }
            Err(error @ WriteError::NoSpace)
                if request.needs_stamp() && request.origin == WriteOrigin::Client =>
            {
                return self.stamp_elsewhere(Arc::clone(plan), request, error);
            }
            Err(error) if error.may_have_applied() => error,
            // A refusal would deny what an earlier attempt may have written.
            Err(refusal) => request.earlier_error.take().unwrap_or(refusal),
        };
        // Under the same metadata, another attempt would have the same targets.
        let Some(newer) = newer else { return self.respond(request, Err(error)) };
        let coordinator = self.clone();
        self.spawn(async move {
            if coordinator.catch_up(newer, request.deadline).await {
                request.earlier_error = Some(error).filter(WriteError::may_have_applied);
                coordinator.attempt(request);
            } else {
                coordinator.respond(request, Err(error));
            }
        });
    }

    fn plan_attempt(&self, request: &WriteRequest) -> Result<Arc<ReplicaPlan>, PlacementError> {
        let write = &request.write;
        match write.tables().next() {
            Some(table) if request.origin == WriteOrigin::Restore => {
                let snapshot = self.metadata();
                let keyspace = keyspace_of(&snapshot, table)?;
                let partition = snapshot.ring.partition_of(write.token);
                self.replica_plan_in(&snapshot, keyspace, partition, write.level, false)
            }
            _ => self.plan_write(write),
        }
    }

    /// Forwards a write that this node cannot stamp. The caller gets `refusal` if no node can.
    fn stamp_elsewhere(
        &self,
        plan: Arc<ReplicaPlan>,
        mut request: WriteRequest,
        refusal: WriteError,
    ) {
        // The node that stamps reserves the memory for the rows.
        request.permit = None;
        if request.origin == WriteOrigin::Peer {
            // The write has made its one hop. Its sender tries the next replica.
            return self.respond(request, Err(WriteError::NotReady));
        }
        let coordinator = self.clone();
        self.spawn(async move {
            match coordinator.forward(&plan, &request.write, refusal, request.deadline).await {
                Some(result) => coordinator.respond(request, result),
                None => coordinator.attempt(request),
            }
        });
    }

    /// Forwards a write because this node's disk is sick. If no replica takes it, the write waits
    /// for that disk after all.
    fn stamp_elsewhere_or_here(&self, plan: Arc<ReplicaPlan>, mut request: WriteRequest) {
        request.permit = None;
        let coordinator = self.clone();
        self.spawn(async move {
            let refusal = WriteError::NotReady;
            match coordinator.forward(&plan, &request.write, refusal, request.deadline).await {
                // After a stamp, a replica reports each of these as a timeout.
                Some(Err(
                    WriteError::NotReady
                    | WriteError::NoSpace
                    | WriteError::Overloaded
                    | WriteError::Unavailable { .. },
                )) => {
                    WriteInFlight::stamp(&coordinator, plan, request);
                }
                Some(result) => coordinator.respond(request, result),
                None => coordinator.attempt(request),
            }
        });
    }

    fn respond(&self, request: WriteRequest, result: Result<WriteResult, WriteError>) {
        let is_sloppy = result.as_ref().is_ok_and(|result| result.ack_count.stand_ins > 0);
        if is_sloppy && request.origin == WriteOrigin::Client {
            self.counters.sloppy_writes.increment();
        }
        let is_too_large = result.as_ref().is_err_and(|error| request.rewrites_too_much(error));
        (request.callback)(if is_too_large { Err(WriteError::TooLarge) } else { result });
    }
}

impl WriteRequest {
    pub(in crate::coord) fn new(
        write: PartitionWrite,
        origin: WriteOrigin,
        deadline: Instant,
        callback: WriteCallback,
    ) -> Self {
        Self {
            write,
            deadline,
            stamped: None,
            permit: None,
            found_memory: None,
            warnings: WriteWarnings::default(),
            origin,
            earlier_error: None,
            callback,
        }
    }

    /// Lets the write add siblings, because the read that its guards need has failed.
    fn remove_guards(&mut self) {
        self.warnings.insert(WriteWarning::IncompleteRead);
        for write in self.write.versioned_mut() {
            write.guard = Guard::Off;
        }
    }

    /// Whether the rows come from a backup instead of a client.
    pub(super) fn is_restore(&self) -> bool {
        self.origin == WriteOrigin::Restore
    }

    /// Whether a divisible write was refused for the total of its rows, and not for one of them.
    fn rewrites_too_much(&self, error: &WriteError) -> bool {
        let WriteError::Invalid(RowError::TooLong { bytes }) = *error else { return false };
        let limit = self.write.versioned().next().map(RewrittenBytes::limit);
        self.write.is_divisible && limit.is_some_and(|limit| bytes > limit)
    }

    fn needs_stamp(&self) -> bool {
        self.stamped.is_none() && !self.write.is_blind()
    }

    /// The keys and values that replicas merge. Returns `None` if a stamp must come first.
    fn rows_to_merge(&self) -> Option<Vec<(Bytes, Bytes)>> {
        if let Some(stamped) = &self.stamped {
            return Some(stamped.rows.clone());
        }
        let cells = |change: &RowChange| match &change.change {
            ReplicaMutation::Cells { key, operand } => Some((key.clone(), operand.clone())),
            ReplicaMutation::Versioned { .. } => None,
        };
        self.write.changes.iter().map(cells).collect()
    }
}

/// Calls `start` with a callback and waits for the result that the callback receives.
pub(super) async fn wait_for_write(
    start: impl FnOnce(WriteCallback),
) -> Result<WriteResult, WriteError> {
    let (sender, receiver) = oneshot::channel();
    start(Box::new(move |result| drop(sender.send(result))));
    // The callback is dropped unused only while the node shuts down.
    receiver.await.unwrap_or(Err(WriteError::Store))
}
