//! Executes the steps of the coordinator's state machines. All sending and waiting happens here.
//!
//! | files | purpose |
//! | --- | --- |
//! | `replica_plan`, `plan_cache` | the replicas of a row, and which of them are live |
//! | `write`, `in_flight`, `stamp`, `forward` | the write path |
//! | `deadlines`, `background` | write timeouts, and hints after a write |
//! | `local_read`, `read` | point reads: the first round, and the rest |
//! | `range`, `range_repair` | range reads and scans |
//! | `speculation` | speculative retry |
//! | `logged`, `stamp_ahead`, `replay` | logged batches |
//! | `client` | one interface to the local replica and to remote ones |
//! | `tracing`, `counters` | trace events and metrics |

mod background;
mod client;
mod counters;
mod deadlines;
mod faults;
mod forward;
mod future_set;
mod in_flight;
mod local_read;
mod logged;
mod plan_cache;
mod range;
mod range_repair;
mod read;
mod replay;
mod replica_plan;
mod speculation;
mod stamp;
mod stamp_ahead;
mod tracing;
mod write;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::Either;
use ring::HostId;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

pub use self::background::BACKGROUND_MAX;
pub use self::client::page_answer;
pub use self::counters::CoordCounters;
use self::deadlines::Deadlines;
pub use self::local_read::{DigestListener, DigestRequest, LocalRead};
pub use self::plan_cache::ReplicaPlanCache;
use self::replica_plan::ReplicaPlan;

use self::speculation::kind_of;
use super::batch_dots::BatchDots;
use super::latency::Latencies;
use super::timeouts::Timeouts;
use crate::clock::{Clock, Random};
use crate::cluster::Cluster;
use crate::faults::{Fault, Faults};
use crate::peer::{
    Body, CallError, OnReply, PeerAnswer, PeerReply, PeerRequest, Pool, Refusal, Target,
};
use crate::register::MetadataCache;
use crate::replica::{Missed, Replica};
use crate::trace::{Component, Trace};

/// Carries out clients' operations on rows. Clones share all parts.
#[derive(Debug, Clone)]
pub struct Coordinator {
    parts: Arc<CoordinatorParts>,
    deadlines: Arc<Deadlines>,
    batch_dots: Arc<BatchDots>,
    runtime: Handle,
    /// Where the operations of one request are noted; see [`Coordinator::tracing`].
    trace: Trace,
}

impl Deref for Coordinator {
    type Target = CoordinatorParts;

    fn deref(&self) -> &CoordinatorParts {
        &self.parts
    }
}

/// The parts of a node that coordinated operations need.
#[derive(Debug)]
pub struct CoordinatorParts {
    /// Who is alive and who owns what.
    pub cluster: Arc<Cluster>,
    /// The other nodes.
    pub pool: Arc<Pool>,
    /// This node's copies.
    pub replica: Arc<Replica>,
    /// Newer metadata, where an answer shows that there is some.
    pub metadata_cache: Arc<MetadataCache>,
    /// Deadlines.
    pub clock: Arc<dyn Clock>,
    /// Choices between equal replicas.
    pub random: Random,
    /// How long operations may take.
    pub timeouts: Timeouts,
    /// A replica that is down for longer than this is not hinted to by others.
    pub hint_window: Duration,
    /// What operations have needed.
    pub counters: Arc<CoordCounters>,
    /// One permit for each write that is waited for after its answer.
    pub background: Arc<Semaphore>,
    /// How fast other nodes answer.
    pub latencies: Arc<Latencies>,
    /// Where rows were found to lie.
    pub plans: ReplicaPlanCache,
    /// Injected faults.
    pub faults: Faults,
}

impl Coordinator {
    /// A coordinator of these parts, which notes nothing, and whose background work runs where it is made.
    pub fn new(parts: CoordinatorParts) -> Self {
        Self {
            parts: Arc::new(parts),
            deadlines: Arc::default(),
            batch_dots: Arc::default(),
            runtime: Handle::current(),
            trace: Trace::default(),
        }
    }

    /// Runs what continues after its answer, or was begun by a thread that may not wait.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(work);
    }

    /// The parts, before anybody shares them.
    #[cfg(test)]
    fn parts_mut(&mut self) -> &mut CoordinatorParts {
        Arc::get_mut(&mut self.parts).expect("nobody shares them yet")
    }

    /// The same coordinator for one request that is traced.
    #[must_use]
    pub fn tracing(&self, trace: Trace) -> Self {
        Self { trace, ..self.clone() }
    }

    /// Notes a step of the request, where it is traced.
    fn note(&self, activity: impl FnOnce() -> String) {
        self.trace.note(Component::Coord, activity);
    }

    /// Those of the replicas of which this node keeps hints: not of one that is down for longer than
    /// the window, whose partitions anti-entropy takes first when it is back.
    pub(crate) fn hinted(&self, missed: &[HostId]) -> Missed {
        if self.faults.on(Fault::ForgetHints) {
            return Missed::new();
        }
        let now = self.clock.now();
        let is_hinted = |host: &HostId| {
            let is_within = self.cluster.silent_for(*host, now) < self.hint_window;
            if !is_within {
                self.replica.missed_unhinted().note(*host);
                CoordCounters::count(&self.counters.hints_past_window);
            }
            is_within
        };
        missed.iter().copied().filter(is_hinted).collect()
    }

    /// Those of the replicas of which this node keeps hints beside a row of its own: of all where it
    /// only stands in, for such a hint is part of its copy, and without one nobody gives it back.
    fn hinted_beside(&self, plan: &ReplicaPlan, missed: &[HostId]) -> Missed {
        if self.is_replica(plan) { self.hinted(missed) } else { missed.into() }
    }

    fn is_replica(&self, plan: &ReplicaPlan) -> bool {
        plan.targets.replicas.contains(&self.cluster.me())
    }

    /// Takes in rows of this size, unless this node only stands in and holds too much already.
    fn admits(&self, plan: &ReplicaPlan, bytes: impl IntoIterator<Item = usize>) -> bool {
        self.is_replica(plan) || self.replica.stand_in_quota().admit(bytes.into_iter().sum())
    }

    /// Asks another node; the future waits for its answer as long as the caller does.
    fn ask(
        &self,
        plan: &ReplicaPlan,
        to: HostId,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
    ) -> impl Future<Output = Result<PeerReply, CallError>> + Send + use<> {
        let member = plan.snapshot.member(to).expect("replicas are members of their epoch");
        let target = Target { address: member.internode, host: Some(to) };
        let epoch = plan.snapshot.epoch();
        let kind = kind_of(&request);
        let call = if self.trace.is_on() {
            // Boxed as whatever is seldom: every request has the size of the largest future in it.
            Either::Left(Box::pin(self.call_traced(target, epoch, request, body, deadline)))
        } else {
            Either::Right(self.pool.ask(target, epoch, request, body, deadline))
        };
        let call = match kind {
            Some(kind) => Either::Left(self.timed(to, kind, Box::pin(call), deadline)),
            None => Either::Right(call),
        };
        let metadata_cache = Arc::clone(&self.metadata_cache);
        async move {
            let reply = call.await?;
            // The statement is carried out again, on the rows that the table has now.
            if let PeerAnswer::Refused(Refusal::TableEnded { epoch }) = reply.answer {
                metadata_cache.catch_up(reply.from.internode, epoch, deadline).await;
            }
            Ok(reply)
        }
    }

    /// The same, but the answer is waited for until the deadline only.
    fn call(
        &self,
        plan: &ReplicaPlan,
        to: HostId,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
    ) -> impl Future<Output = Result<PeerReply, CallError>> + Send + use<> {
        let asked = self.ask(plan, to, request, body, deadline);
        async move { timeout_at(deadline, asked).await.unwrap_or(Err(CallError::Lost)) }
    }

    /// Sends a request whose response goes to `callback`. If no response arrives, the callback may
    /// never be called, so the caller enforces the deadline.
    fn call_with_callback(
        &self,
        plan: &ReplicaPlan,
        to: HostId,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
        callback: Arc<dyn OnReply>,
    ) {
        let member = plan.snapshot.member(to).expect("replicas are members of their epoch");
        let (address, epoch) = (member.internode, plan.snapshot.epoch());
        if self.trace.is_on() {
            let target = Target { address, host: Some(to) };
            let call = self.call_traced(target, epoch, request, body, deadline);
            self.spawn(async move { callback.on_reply(to, call.await) });
        } else {
            self.pool.ask_for(callback, (to, address), epoch, request, body, deadline);
        }
    }
}

fn len(bytes: &Bytes) -> u32 {
    u32::try_from(bytes.len()).expect("keys are far below 4 GiB")
}

#[cfg(test)]
mod tests;
