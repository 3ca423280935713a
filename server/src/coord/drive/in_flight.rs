//! A write whose sends are under way: no future waits for them.
//!
//! ```text
//! links, commit loop, deadline ──> WriteInFlight ──> BlindOp | WriteOp ──> the client is told, once
//!                                                                     └──> hints of who has missed it
//! ```
//!
//! An answer is handed in by the thread that has it. The write continues after its client was told,
//! until all have answered or its time is up. Callers: `blind` and `write`.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use ring::HostId;
use smallvec::SmallVec;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::deadlines::Expires;
use super::replica_plan::{NewerEpoch, ReplicaPlan};
use super::{CoordCounters, Coordinator};
use crate::coord::ack_count::AckCount;
use crate::coord::ack_tracker::{KeepHint, SendTo};
use crate::coord::error::WriteError;
use crate::peer::{Body, CallError, OnReply, PeerAnswer, PeerReply, PeerRequest, Refusal, Target};

/// What one node has made of a write.
#[derive(Debug)]
pub(super) enum Sent {
    /// It has the write on disk.
    Acknowledged,
    /// The same, but in an epoch in which others are to hold it.
    Outdated(NewerEpoch),
    /// It may have it.
    Lost,
    /// It has not merged it.
    Refused(WriteError, NewerEpoch),
}

/// What follows from an event.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// What the client is told.
    pub(super) answer: Option<Result<AckCount, WriteError>>,
    /// The write is finished, and these hints are to be kept of it.
    pub(super) hints: Option<SmallVec<[KeepHint; 2]>>,
}

/// An operation whose write was sent.
pub(super) trait Sending: Send + 'static {
    /// A node has answered, or cannot.
    fn on_sent(&mut self, host: HostId, sent: &Sent) -> Progress;

    /// The deadline has come.
    fn on_deadline(&mut self) -> Progress;
}

/// Who hears what the client is to be told, and of newer metadata that a refusal has told of.
type Then = Box<dyn FnOnce(Result<AckCount, WriteError>, NewerEpoch) + Send>;

/// A write under way.
pub(super) struct WriteInFlight<O> {
    coordinator: Coordinator,
    plan: Arc<ReplicaPlan>,
    /// The keys of its rows.
    keys: SmallVec<[Bytes; 1]>,
    deadline: Instant,
    state: Mutex<State<O>>,
    is_over: AtomicBool,
}

struct State<O> {
    operation: O,
    newer: NewerEpoch,
    then: Option<Then>,
}

impl<O> fmt::Debug for WriteInFlight<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriteInFlight").field("deadline", &self.deadline).finish_non_exhaustive()
    }
}

impl<O: Sending> WriteInFlight<O> {
    pub(super) fn new(
        coordinator: &Coordinator,
        plan: &Arc<ReplicaPlan>,
        operation: O,
        keys: SmallVec<[Bytes; 1]>,
        deadline: Instant,
        then: impl FnOnce(Result<AckCount, WriteError>, NewerEpoch) + Send + 'static,
    ) -> Arc<Self> {
        let then: Option<Then> = Some(Box::new(then));
        let write = Arc::new(Self {
            coordinator: coordinator.clone(),
            plan: Arc::clone(plan),
            keys,
            deadline,
            state: Mutex::new(State { operation, newer: NewerEpoch::default(), then }),
            is_over: AtomicBool::new(false),
        });
        let watched: Arc<dyn Expires> = write.clone();
        if !coordinator.watch(deadline, watched) {
            CoordCounters::count(&coordinator.counters.hints_forgone);
        }
        write
    }

    /// Sends the rows to another node: the request is handed in when this returns.
    pub(super) fn send(self: &Arc<Self>, send: &SendTo, body: &Bytes) {
        let (coordinator, SendTo { to, as_stand_in, missed }) = (&self.coordinator, send);
        let snapshot = &self.plan.snapshot;
        let address = snapshot.member(*to).expect("replicas are members of their epoch").internode;
        let made_us = coordinator.clock.wall_us();
        let (missed, as_stand_in) = (missed.to_vec(), *as_stand_in);
        let request = PeerRequest::Apply { made_us, missed, as_stand_in };
        let (epoch, body) = (snapshot.epoch(), Body::from_iter([body.clone()]));
        if coordinator.trace.is_on() {
            let target = Target { address, host: Some(*to) };
            let call = coordinator.call_traced(target, epoch, request, body, self.deadline);
            let (write, to) = (Arc::clone(self), *to);
            return coordinator.spawn(async move { write.on_reply(to, call.await) });
        }
        let operation: Arc<dyn OnReply> = self.clone();
        let pool = &coordinator.pool;
        pool.ask_for(operation, (*to, address), epoch, request, body, self.deadline);
    }

    /// A node has answered, or cannot.
    pub(super) fn on_sent(&self, host: HostId, sent: &Sent) {
        self.event(|state| {
            if let Sent::Refused(_, newer) | Sent::Outdated(newer) = sent {
                state.newer.note(*newer);
            }
            state.operation.on_sent(host, sent)
        });
    }

    /// This node has the write on its own disk.
    pub(super) fn on_synced_here(&self) {
        let checked = self.coordinator.check_local_epoch(self.plan.plan_epoch());
        let sent = checked.map_or_else(Sent::Outdated, |()| Sent::Acknowledged);
        self.on_sent(self.coordinator.cluster.me(), &sent);
    }

    /// Nobody knows whether this node has the write.
    pub(super) fn on_lost_here(&self) {
        self.on_sent(self.coordinator.cluster.me(), &Sent::Lost);
    }

    fn event(&self, event: impl FnOnce(&mut State<O>) -> Progress) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let Progress { answer, hints } = event(&mut state);
        let answer = answer.and_then(|answer| Some((state.then.take()?, answer, state.newer)));
        drop(state);
        if let Some((then, answer, newer)) = answer {
            self.coordinator.note_answered(answer.as_ref());
            then(answer, newer);
        }
        if let Some(hints) = hints
            && !self.is_over.swap(true, Ordering::Relaxed)
            && !hints.is_empty()
        {
            self.coordinator.finish_in_background(&self.plan, hints, self.keys.to_vec());
        }
    }
}

impl<O: Sending> OnReply for WriteInFlight<O> {
    fn on_reply(self: Arc<Self>, of: HostId, outcome: Result<PeerReply, CallError>) {
        if let Ok(reply) = &outcome
            && let PeerAnswer::Refused(Refusal::TableEnded { epoch }) = reply.answer
        {
            // The statement is carried out again, on the rows that the table has now.
            let (write, from, epoch) = (Arc::clone(&self), reply.from.internode, epoch);
            let sent = answered(reply, self.plan.snapshot.epoch());
            return self.coordinator.spawn(async move {
                write.coordinator.metadata_cache.catch_up(from, epoch, write.deadline).await;
                write.on_sent(of, &sent);
            });
        }
        let epoch = self.plan.snapshot.epoch();
        let reply = match outcome {
            Ok(reply) if reply.answer == PeerAnswer::Applied => reply,
            other => {
                let sent = other.map_or(Sent::Lost, |reply| answered(&reply, epoch));
                return self.on_sent(of, &sent);
            }
        };
        let acknowledged = |checked: Result<(), NewerEpoch>| {
            checked.map_or_else(Sent::Outdated, |()| Sent::Acknowledged)
        };
        if let Some(checked) = self.coordinator.check_epoch(self.plan.plan_epoch(), &reply) {
            return self.on_sent(of, &acknowledged(checked));
        }
        let write = Arc::clone(&self);
        self.coordinator.spawn(async move {
            let (plan_epoch, deadline) = (write.plan.plan_epoch(), write.deadline);
            let checked =
                write.coordinator.check_epoch_after_fetch(plan_epoch, &reply, deadline).await;
            write.on_sent(of, &acknowledged(checked));
        });
    }
}

impl<O: Sending> Expires for WriteInFlight<O> {
    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    fn expire(&self) {
        self.event(|state| state.operation.on_deadline());
    }
}

/// What the client of a write is told, for one who waits.
pub(super) struct Outcome(oneshot::Receiver<(Result<AckCount, WriteError>, NewerEpoch)>);

/// Who tells it, and who waits for it.
pub(super) fn outcome()
-> (impl FnOnce(Result<AckCount, WriteError>, NewerEpoch) + Send + 'static, Outcome) {
    let (tell, told) = oneshot::channel();
    // A caller that does not wait for the outcome needs none.
    (move |outcome, newer| drop(tell.send((outcome, newer))), Outcome(told))
}

impl Outcome {
    /// Waits for it, until the deadline at most: then it is what has come by then.
    pub(super) async fn of<O: Sending>(
        mut self,
        write: &WriteInFlight<O>,
    ) -> (Result<AckCount, WriteError>, NewerEpoch) {
        if let Ok(told) = timeout_at(write.deadline, &mut self.0).await {
            return told.expect("a write tells its outcome before it is dropped");
        }
        write.expire();
        self.0.await.expect("a write tells its outcome at its deadline")
    }
}

/// What a reply says to a request of `epoch`, where it is not that the write is on disk.
fn answered(reply: &PeerReply, epoch: u64) -> Sent {
    let PeerAnswer::Refused(refusal) = &reply.answer else { return Sent::Lost };
    let why = match refusal {
        Refusal::NotReplica { .. } | Refusal::TableEnded { .. } => WriteError::Outdated,
        Refusal::Overloaded | Refusal::NoStandIn => WriteError::Overloaded,
        Refusal::NoSpace => WriteError::NoSpace,
        Refusal::NotReady => WriteError::NotReady,
        Refusal::Damaged => WriteError::Damaged,
        Refusal::UnknownTable { .. }
        | Refusal::Stale { .. }
        | Refusal::StoreFailed
        | Refusal::Fenced => {
            return Sent::Lost;
        }
    };
    Sent::Refused(why, NewerEpoch::of(reply, epoch))
}
