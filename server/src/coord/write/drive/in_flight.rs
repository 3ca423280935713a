//! One attempt of a write: feeds events to its [`WriteOp`] and executes the steps that come back.
//!
//! ```text
//! peer links, commit loop, deadline ──> WriteInFlight ──> WriteOp ──> the result, once
//!                                                                └──> hints for missed replicas
//! ```
//!
//! Each event is handled on the thread that produces it, and no step runs under the lock. The
//! attempt continues after its result is known, until all targets respond or the deadline passes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use repair::changes::Cause;
use ring::HostId;
use schema::RowChange;
use smallvec::SmallVec;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use super::WriteRequest;
use super::delays::WriteAnswer;
use super::read_first::ReadPurpose;
use super::relay::RelayedWrite;
use crate::coord::drive::replica_error::{NewerEpoch, ReplicaError};
use crate::coord::error::WriteError;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::write::ack_tracker::SendTo;
use crate::coord::write::{StampNeeds, WriteOp, WriteStep, WriteSteps};
use crate::coord::{Coordinator, RequestCoordinator};
use crate::faults::plant;
use crate::peer::{Body, CallError, OnReply, PeerAnswer, PeerReply, PeerRequest, Refusal, RowList};
use crate::replica::{StampedRows, WriteFailure};
use crate::trace::Component;

/// Keys, and the values that are merged into them.
type Rows = [(Bytes, Bytes)];

/// One attempt of a write, under one replica plan.
pub(super) struct WriteInFlight {
    pub(super) coordinator: Coordinator,
    pub(super) plan: Arc<ReplicaPlan>,
    pub(super) deadline: Instant,
    cause: Cause,
    state: Mutex<State>,
    /// A copy of [`WriteOp::is_finished`] that the deadline queue reads without the lock.
    is_finished: AtomicBool,
}

struct State {
    op: WriteOp,
    /// Taken when the attempt has its result.
    request: Option<WriteRequest>,
    /// The keys of the rows that were sent, for hints.
    keys: SmallVec<[Bytes; 1]>,
    newer: Option<NewerEpoch>,
    /// Enforces the deadline if the deadline queue was full.
    timer: Option<AbortHandle>,
    /// Set from a successful answer until the delays of all replicas are recorded.
    answer: Option<WriteAnswer>,
}

/// One target's response to a write.
#[derive(Debug)]
enum TargetResponse {
    /// It has the write on disk.
    Acknowledged,
    /// It has the write on disk, but its metadata names another replica set.
    Outdated(Option<NewerEpoch>),
    /// It may or may not have the write.
    Lost,
    /// It has not merged the write.
    Refused(WriteError, Option<NewerEpoch>),
}

impl WriteInFlight {
    /// Starts an attempt that this node stamps.
    pub(super) fn stamp(
        coordinator: &Coordinator,
        plan: Arc<ReplicaPlan>,
        mut request: WriteRequest,
    ) {
        coordinator.inject_into_write(&mut request.write);
        let mut needs = StampNeeds {
            reads_base: request.write.changes.iter().any(RowChange::reads_base),
            reads_first: request.write.changes.iter().any(|row| row.reads_first),
            size_max: coordinator.size_max(&plan, &request.write),
        };
        plant!(
            coordinator.faults,
            RefuseDeletedRow,
            needs.reads_base &= !request.write.is_guarded()
        );
        let me = coordinator.cluster.me();
        let targets = coordinator.write_targets(&plan);
        let (op, steps) = WriteOp::start(me, &targets, needs);
        Self::new(coordinator, plan, op, request.deadline, Some(request)).event(|_| steps);
    }

    /// Starts an attempt whose `rows` need no stamp.
    pub(in crate::coord) fn merge(
        coordinator: &Coordinator,
        plan: Arc<ReplicaPlan>,
        request: WriteRequest,
        rows: &Rows,
    ) {
        let me = coordinator.cluster.me();
        let targets = coordinator.write_targets(&plan);
        let (op, steps) = WriteOp::start_merge(me, &targets);
        Self::new(coordinator, plan, op, request.deadline, Some(request)).advance(
            rows,
            None,
            |_| steps,
        );
    }

    /// Sends the rows that this node has stamped, and returns the attempt that tracks them.
    ///
    /// If this attempt has already timed out, that is a new one with a new deadline and no caller.
    pub(super) fn send_stamped(self: &Arc<Self>, stamped: &Arc<StampedRows>) -> Arc<Self> {
        let coordinator = &self.coordinator;
        let now = self.coordinator.clock.now();
        let mut is_late = false;
        self.advance(&stamped.rows, None, |state| match &mut state.request {
            Some(request) if now < self.deadline => {
                request.stamped = Some(Arc::clone(stamped));
                state.op.on_stamped()
            }
            _ => {
                is_late = true;
                state.op.on_deadline()
            }
        });
        if !is_late {
            return Arc::clone(self);
        }
        // The client has its timeout, but the rows will be on this disk. The other replicas must
        // get them too.
        let (op, _) =
            WriteOp::start(coordinator.cluster.me(), &self.plan.targets, StampNeeds::NONE);
        let deadline = now + coordinator.timeouts.write;
        let late = Self::new(coordinator, Arc::clone(&self.plan), op, deadline, None);
        late.advance(&stamped.rows, None, |state| state.op.on_stamped());
        late
    }

    /// Records that this node has synced the write to disk.
    pub(super) fn on_local_sync(self: &Arc<Self>) {
        // The replica set may have changed during the sync, so this node is checked like a peer.
        let response = of_acknowledgement(self.check_local_epoch());
        self.on_response(self.coordinator.cluster.me(), &response);
    }

    /// Records that the stamp has not run, because the replica set has changed.
    pub(super) fn on_moved(self: &Arc<Self>) {
        self.state.lock().newer =
            self.check_local_epoch().err().and_then(ReplicaError::newer_epoch);
        self.event(|op| op.on_stamp_failed(&WriteFailure::Withdrawn));
    }

    /// Fails if this node has learned of another replica set than that of the attempt.
    pub(super) fn check_local_epoch(&self) -> Result<(), ReplicaError> {
        self.coordinator.check_local_epoch(self.plan.plan_epoch())
    }

    /// Applies an event to the state machine and executes the resulting steps.
    pub(super) fn event(self: &Arc<Self>, event: impl FnOnce(&mut WriteOp) -> WriteSteps) {
        self.advance(&[], None, |state| event(&mut state.op));
    }

    /// Like [`Self::event`], at the end of the read that `reader` has made.
    pub(super) fn event_after_read(
        self: &Arc<Self>,
        reader: RequestCoordinator,
        event: impl FnOnce(&mut WriteOp) -> WriteSteps,
    ) {
        self.advance(&[], Some(reader), |state| event(&mut state.op));
    }

    /// Gives access to the caller's request. Returns `None` once the attempt has its result.
    pub(super) fn with_request<T>(&self, access: impl FnOnce(&mut WriteRequest) -> T) -> Option<T> {
        self.state.lock().request.as_mut().map(access)
    }

    pub(super) fn is_finished(&self) -> bool {
        self.is_finished.load(Ordering::Relaxed)
    }

    fn new(
        coordinator: &Coordinator,
        plan: Arc<ReplicaPlan>,
        op: WriteOp,
        deadline: Instant,
        request: Option<WriteRequest>,
    ) -> Arc<Self> {
        let is_restore = request.as_ref().is_some_and(WriteRequest::is_restore);
        let write = Arc::new(Self {
            cause: if is_restore { Cause::Repair } else { Cause::Write },
            coordinator: coordinator.clone(),
            plan,
            deadline,
            state: Mutex::new(State {
                op,
                request,
                keys: SmallVec::new(),
                newer: None,
                timer: None,
                answer: None,
            }),
            is_finished: AtomicBool::new(false),
        });
        if !coordinator.watch(&write) {
            coordinator.counters.hints_forgone.increment();
            write.start_timer();
        }
        write
    }

    /// Enforces the deadline with a task that lasts only while the caller waits.
    fn start_timer(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if state.request.is_some() {
            let write = Arc::clone(self);
            let timer = self.coordinator.runtime.spawn(async move {
                sleep_until(write.deadline).await;
                write.event(WriteOp::on_deadline);
            });
            state.timer = Some(timer.abort_handle());
        }
    }

    /// Like [`Self::event`]. `rows` is what the event's send steps send.
    fn advance(
        self: &Arc<Self>,
        rows: &Rows,
        mut reader: Option<RequestCoordinator>,
        event: impl FnOnce(&mut State) -> WriteSteps,
    ) {
        let mut state = self.state.lock();
        let steps = event(&mut state);
        self.measure(&mut state, &steps);
        state.keys.extend(rows.iter().map(|(key, _)| key.clone()));
        self.is_finished.store(state.op.is_finished(), Ordering::Relaxed);
        let mut request = None;
        let newer = state.newer;
        if steps.iter().any(|step| matches!(step, WriteStep::Answer(_))) {
            // Only one event can take the request, so the caller is answered once.
            request = state.request.take();
            state.timer.take().inspect(AbortHandle::abort);
        }
        // A step may call back into this attempt on the same thread.
        drop(state);
        // The rows are encoded once for all targets.
        let mut outgoing = None;
        for step in steps {
            match step {
                WriteStep::ReadBase => self.start_read(ReadPurpose::Base),
                WriteStep::Read => self.start_read(ReadPurpose::Stamp),
                WriteStep::ReadContested => self.start_read(ReadPurpose::StampAhead),
                WriteStep::WaitForMemory { bytes } => self.start_wait(reader.take(), bytes),
                WriteStep::RemoveGuards => {
                    self.with_request(WriteRequest::remove_guards);
                }
                WriteStep::Learn => self.start_learn(),
                WriteStep::Stamp { missed } => self.start_stamp(&missed),
                WriteStep::Send(send) if send.to == self.coordinator.cluster.me() => {
                    self.merge_locally(&send, rows);
                }
                WriteStep::Send(send) => {
                    let (body, relayed) = outgoing.get_or_insert_with(|| self.prepare_sends(rows));
                    match relayed.iter().find(|relayed| relayed.includes(send.to)) {
                        Some(relayed) => relayed.send(send),
                        None => self.send(send, body),
                    }
                }
                WriteStep::Answer(outcome) => {
                    if let Some(request) = request.take() {
                        self.coordinator.finish_attempt(&self.plan, request, outcome, newer);
                    }
                }
                WriteStep::StoreHints(hints) if hints.is_empty() => {}
                WriteStep::StoreHints(hints) => {
                    let keys = self.state.lock().keys.to_vec();
                    self.coordinator.finish_in_background(&self.plan, hints, keys);
                }
            }
        }
    }

    /// Records the replication delays that are known after an event.
    fn measure(&self, state: &mut State, steps: &[WriteStep]) {
        let State { op, request, answer, .. } = state;
        if let Some(answer) = *answer {
            self.coordinator.measure_late_responses(op, answer);
        } else if steps.iter().any(|step| matches!(step, WriteStep::Answer(Ok(_))))
            && let Some(request) = request.as_ref().filter(|request| !request.is_restore())
        {
            *answer = Some(self.coordinator.measure_answer(&self.plan, op, request.write.level));
        }
        if op.is_finished() {
            *answer = None;
        }
    }

    /// Encodes the rows, and chooses the relays of a client's write.
    fn prepare_sends(self: &Arc<Self>, rows: &Rows) -> (Bytes, Vec<Arc<RelayedWrite>>) {
        let body = row_list(rows);
        let is_direct = self.plan.remote_targets.is_empty() || self.cause != Cause::Write;
        let relayed = if is_direct { Vec::new() } else { RelayedWrite::plan(self, &body) };
        (body, relayed)
    }

    /// Sends the rows directly to a target.
    pub(super) fn send(self: &Arc<Self>, SendTo { to, as_stand_in, missed }: SendTo, body: &Bytes) {
        let created_us = self.coordinator.clock.wall_us();
        let request = PeerRequest::Apply { created_us, missed: missed.into_vec(), as_stand_in };
        let request = request.with_cause(self.cause, &self.plan.snapshot);
        let write = Arc::clone(self);
        let body = Body::from_iter([body.clone()]);
        self.coordinator.call_with_callback(&self.plan, to, request, body, self.deadline, write);
    }

    fn merge_locally(self: &Arc<Self>, send: &SendTo, rows: &Rows) {
        let coordinator = &self.coordinator;
        let me = send.to;
        if !coordinator.admits(&self.plan, rows.iter().map(|(key, row)| key.len() + row.len())) {
            return self.on_response(me, &of_local_failure(&WriteFailure::Overloaded));
        }
        let count = rows.len();
        coordinator.trace.note(Component::Replica, || format!("Merging here: {count} rows"));
        let missed = coordinator.hints_to_store_with_row(&self.plan, &send.missed);
        let write = Arc::clone(self);
        coordinator.replica.apply_with_callback(
            rows.to_vec(),
            self.cause,
            &missed,
            move |outcome| {
                write.coordinator.trace.note(Component::Replica, || match &outcome {
                    Ok(()) => "Merged, and on disk here".to_owned(),
                    Err(failure) => format!("Not merged here: {failure}"),
                });
                match outcome {
                    Ok(()) => write.on_local_sync(),
                    Err(failure) => write.on_response(me, &of_local_failure(&failure)),
                }
            },
        );
    }

    fn on_response(self: &Arc<Self>, from: HostId, response: &TargetResponse) {
        self.advance(&[], None, |state| match response {
            TargetResponse::Acknowledged => state.op.on_acknowledged(from),
            TargetResponse::Lost => state.op.on_failed(from),
            TargetResponse::Outdated(newer) => {
                state.newer = state.newer.max(*newer);
                state.op.on_outdated(from)
            }
            TargetResponse::Refused(reason, newer) => {
                state.newer = state.newer.max(*newer);
                state.op.on_refused(from, reason)
            }
        });
    }

    /// Classifies a reply. Returns `None` if that needs metadata which this node must fetch first.
    fn classify(&self, reply: &PeerReply) -> Option<TargetResponse> {
        match reply.answer {
            PeerAnswer::Applied => {
                self.coordinator.check_epoch(self.plan.plan_epoch(), reply).map(of_acknowledgement)
            }
            PeerAnswer::Refused(Refusal::TableEnded { .. }) => None,
            _ => Some(of_failure_reply(reply, self.plan.snapshot.epoch())),
        }
    }

    async fn classify_after_fetch(&self, reply: &PeerReply) -> TargetResponse {
        let coordinator = &self.coordinator;
        let deadline = self.deadline;
        if let PeerAnswer::Refused(Refusal::TableEnded { epoch }) = reply.answer {
            // With the new metadata, `front` sees the TRUNCATE and executes the statement again.
            coordinator.metadata_cache.catch_up(reply.from.internode, epoch, deadline).await;
            return of_failure_reply(reply, self.plan.snapshot.epoch());
        }
        let checked = coordinator.check_epoch_after_fetch(self.plan.plan_epoch(), reply, deadline);
        of_acknowledgement(checked.await)
    }
}

impl Drop for WriteInFlight {
    /// A write that did not fit into the deadline queue has no deadline event after its answer. The
    /// replicas that never responded to it are recorded here.
    fn drop(&mut self) {
        let state = self.state.get_mut();
        if let Some(answer) = state.answer {
            state.op.on_deadline();
            self.coordinator.measure_late_responses(&mut state.op, answer);
        }
    }
}

impl OnReply for WriteInFlight {
    fn on_reply(self: Arc<Self>, from: HostId, outcome: Result<PeerReply, CallError>) {
        let Ok(reply) = outcome else { return self.on_response(from, &TargetResponse::Lost) };
        if let Some(response) = self.classify(&reply) {
            return self.on_response(from, &response);
        }
        // This callback runs on the peer connection, which must not wait for the fetch.
        let write = Arc::clone(&self);
        self.coordinator.spawn(async move {
            let response = write.classify_after_fetch(&reply).await;
            write.on_response(from, &response);
        });
    }
}

/// Encodes keys and values as the body of a request.
pub(in crate::coord) fn row_list(rows: &[(Bytes, Bytes)]) -> Bytes {
    let bytes = rows.iter().map(|(key, row)| RowList::entry_len(key, row)).sum();
    let mut list = RowList::with_capacity(bytes);
    for (key, row) in rows {
        list.push(key, row);
    }
    list.into_body()
}

fn of_acknowledgement(epoch_check: Result<(), impl Into<ReplicaError>>) -> TargetResponse {
    match epoch_check {
        Ok(()) => TargetResponse::Acknowledged,
        Err(error) => TargetResponse::Outdated(error.into().newer_epoch()),
    }
}

fn of_local_failure(failure: &WriteFailure) -> TargetResponse {
    let reason = match failure {
        WriteFailure::Store | WriteFailure::NoSpaceAfterSending => return TargetResponse::Lost,
        WriteFailure::Damaged | WriteFailure::Row(_) | WriteFailure::Receipt(_) => {
            WriteError::Damaged
        }
        WriteFailure::Epoch(_) | WriteFailure::Withdrawn => WriteError::NotReady,
        WriteFailure::Overloaded | WriteFailure::OverLimit { .. } => WriteError::Overloaded,
        WriteFailure::NoSpace => WriteError::NoSpace,
    };
    TargetResponse::Refused(reason, None)
}

/// Classifies a reply other than an acknowledgement, to a request that was made in `epoch`.
fn of_failure_reply(reply: &PeerReply, epoch: u64) -> TargetResponse {
    let PeerAnswer::Refused(refusal) = &reply.answer else { return TargetResponse::Lost };
    let why = match refusal {
        Refusal::NotReplica { .. } | Refusal::TableEnded { .. } => WriteError::Outdated,
        Refusal::Overloaded | Refusal::NoStandIn => WriteError::Overloaded,
        Refusal::NoSpace => WriteError::NoSpace,
        Refusal::NotReady => WriteError::NotReady,
        Refusal::Damaged => WriteError::Damaged,
        Refusal::UnknownTable { .. }
        | Refusal::Stale { .. }
        | Refusal::StoreFailed
        | Refusal::TooLarge { .. }
        | Refusal::OverLimit { .. }
        | Refusal::Fenced => {
            return TargetResponse::Lost;
        }
    };
    TargetResponse::Refused(why, ReplicaError::of(reply, epoch).newer_epoch())
}
