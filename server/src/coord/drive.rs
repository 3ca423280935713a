//! The [`Coordinator`], and what the drivers of all operations share. Drivers execute the steps of
//! the state machines. All sending and waiting happens in modules named `drive`.
//!
//! | files | purpose |
//! | --- | --- |
//! | `allowance` | the memory of a read |
//! | `attempt` | the loops of all reads: waiting for replicas, and starting over |
//! | `client`, `replica_error` | one interface to the local replica and to remote ones |
//! | `tracing`, `counters` | trace events and metrics |

pub(super) mod allowance;
pub(super) mod attempt;
pub(super) mod client;
mod counters;
pub(super) mod faults;
pub(super) mod future_set;
pub(super) mod replica_error;
mod tracing;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::Either;
use ring::HostId;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use self::allowance::Demand;
pub use self::allowance::{ClientShare, RequestCoordinator};
pub use self::counters::CoordCounters;
use super::batch::drive::{BatchActors, LoggedBatches};
use super::placement::drive::plan_cache::ReplicaPlanCache;
use super::placement::drive::replica_plan::ReplicaPlan;
use super::placement::latency::Latencies;
use super::read::drive::speculation::kind_of;
use super::timeouts::Timeouts;
use super::write::drive::SharedWriteState;
use crate::clock::{Clock, Random};
use crate::cluster::Cluster;
use crate::faults::{Faults, plant};
use crate::peer::{
    Body, CallError, Class, OnReply, PeerAnswer, PeerReply, PeerRequest, Pool, Refusal, Target,
    encode,
};
use crate::register::MetadataCache;
use crate::replica::{Missed, Replica};
use crate::trace::{Component, Trace};

/// Executes clients' reads and writes. Clones share all state.
#[derive(Debug, Clone)]
pub struct Coordinator {
    parts: Arc<CoordinatorParts>,
    pub(super) writes: Arc<SharedWriteState>,
    batches: Arc<BatchActors>,
    pub(super) runtime: Handle,
    /// The trace of the current request; see [`Coordinator::tracing`].
    pub(super) trace: Trace,
    /// See [`Coordinator::for_request`].
    demand: Option<Arc<Demand>>,
    /// Set if the reads of this clone have a permit.
    limit: Option<usize>,
}

impl Deref for Coordinator {
    type Target = CoordinatorParts;

    fn deref(&self) -> &CoordinatorParts {
        &self.parts
    }
}

/// The node components that a coordinator uses.
#[derive(Debug)]
pub struct CoordinatorParts {
    /// The metadata and the set of live nodes.
    pub cluster: Arc<Cluster>,
    /// Connections to the other nodes.
    pub pool: Arc<Pool>,
    /// The local replica.
    pub replica: Arc<Replica>,
    /// Fetches newer metadata when a response shows that this node is behind.
    pub metadata_cache: Arc<MetadataCache>,
    /// The source of deadlines.
    pub clock: Arc<dyn Clock>,
    /// Chooses between equally good replicas.
    pub random: Random,
    /// The read and write timeouts.
    pub timeouts: Timeouts,
    /// Replicas store no hints for a node that has been down for longer than this.
    pub hint_window: Duration,
    /// Counters for metrics.
    pub counters: Arc<CoordCounters>,
    /// One permit for each finished write whose hints are being stored.
    pub background: Arc<Semaphore>,
    /// The read latencies of the other nodes.
    pub latencies: Arc<Latencies>,
    /// Cached replica plans.
    pub plans: ReplicaPlanCache,
    /// The runtime for expensive requests, if that is not the current one.
    pub heavy: Option<Handle>,
    /// Injected faults.
    pub faults: Faults,
}

impl Coordinator {
    /// Creates a coordinator without a trace. Its background tasks run on the current Tokio
    /// runtime.
    pub fn new(parts: CoordinatorParts) -> Self {
        Self {
            parts: Arc::new(parts),
            writes: Arc::default(),
            batches: Arc::default(),
            runtime: Handle::current(),
            trace: Trace::default(),
            demand: None,
            limit: None,
        }
    }

    /// Sets how many dots of finished batches are remembered.
    #[must_use]
    pub fn remembering_batch_dots(self, count: usize) -> Self {
        Self { batches: Arc::new(BatchActors::remembering(count)), ..self }
    }

    /// Returns the driver of logged batches.
    pub fn logged_batches(&self) -> LoggedBatches<'_> {
        LoggedBatches { coordinator: self, actors: &self.batches }
    }

    /// Spawns work that continues after the client is answered, or whose caller must not block.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(work);
    }

    /// Like [`Self::spawn`], for work on large rows.
    pub(super) fn spawn_heavy(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.heavy.as_ref().unwrap_or(&self.runtime).spawn(work);
    }

    /// Chooses the connection for a request, and adds the limit to a large read. A forwarded write
    /// waits for other nodes, so it must not fill the connection that they need.
    fn route(&self, request: PeerRequest, body: &Body) -> (Class, PeerRequest) {
        if let Some(limit) = self.limit
            && request.is_read()
        {
            let read = encode(&request);
            let bytes_max = limit as u64;
            let known = Bytes::new();
            return (Class::LargeRows, PeerRequest::ReadLarge { bytes_max, known, read });
        }
        let is_large = matches!(
            request,
            PeerRequest::Apply { .. }
                | PeerRequest::ApplyOther { .. }
                | PeerRequest::ApplyRelayed(_)
                | PeerRequest::KeepBatch { .. }
        ) && body.iter().map(Bytes::len).sum::<usize>() > self.memory().large_bytes;
        (Class::of_rows(is_large), request)
    }

    /// Gives tests mutable access to the components, before the coordinator is cloned.
    #[cfg(test)]
    fn parts_mut(&mut self) -> &mut CoordinatorParts {
        Arc::get_mut(&mut self.parts).expect("the coordinator has not been cloned yet")
    }

    /// Returns a clone that records the steps of one request in `trace`.
    #[must_use]
    pub fn tracing(&self, trace: Trace) -> Self {
        Self { trace, ..self.clone() }
    }

    /// Adds an event to the trace, if the request is traced.
    pub(super) fn note(&self, activity: impl FnOnce() -> String) {
        self.trace.note(Component::Coord, activity);
    }

    /// Returns the `missed` replicas for which this node stores hints.
    ///
    /// A replica that has been down for longer than the hint window gets none. Instead,
    /// anti-entropy repairs its ring partitions first when it returns.
    pub(crate) fn hinted(&self, missed: &[HostId]) -> Missed {
        plant!(self.faults, ForgetHints, return Missed::new());
        let now = self.clock.now();
        let is_hinted = |host: &HostId| {
            let is_within = self.cluster.down_for(*host, now) < self.hint_window;
            if !is_within {
                self.replica.missed_unhinted().note(*host);
                self.counters.hints_past_window.increment();
            }
            is_within
        };
        missed.iter().copied().filter(is_hinted).collect()
    }

    /// Like [`Self::hinted`], for hints that are stored together with the row.
    ///
    /// A stand-in ignores the hint window, because without a hint it would never hand the row off.
    pub(super) fn hints_to_store_with_row(&self, plan: &ReplicaPlan, missed: &[HostId]) -> Missed {
        if self.is_replica(plan) { self.hinted(missed) } else { missed.into() }
    }

    pub(super) fn is_replica(&self, plan: &ReplicaPlan) -> bool {
        plan.targets.replicas.contains(&self.cluster.me())
    }

    /// Whether this node accepts rows of these sizes. A replica always does; a stand-in charges
    /// them to its quota.
    pub(super) fn admits(
        &self,
        plan: &ReplicaPlan,
        bytes: impl IntoIterator<Item = usize>,
    ) -> bool {
        self.is_replica(plan) || self.replica.stand_in_quota().admit(bytes.into_iter().sum())
    }

    /// Sends a request to another node. The future has no timeout, so the caller enforces the
    /// deadline.
    pub(super) fn ask(
        &self,
        plan: &ReplicaPlan,
        to: HostId,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
    ) -> impl Future<Output = Result<PeerReply, CallError>> + Send + use<> {
        let member =
            plan.snapshot.member(to).expect("a plan's replicas are members of its snapshot");
        let target = Target { address: member.internode, host: Some(to) };
        let epoch = plan.snapshot.epoch();
        let kind = kind_of(&request);
        let (class, request) = self.route(request, &body);
        let target = (target, class);
        let call = if self.trace.is_on() {
            // The rare case is boxed. Otherwise it would enlarge the future of every request.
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
            // With the new metadata, `front` sees the TRUNCATE and executes the statement again.
            if let PeerAnswer::Refused(Refusal::TableEnded { epoch }) = reply.answer {
                metadata_cache.catch_up(reply.from.internode, epoch, deadline).await;
            }
            Ok(reply)
        }
    }

    /// Like [`Self::ask`], but fails with [`CallError::Lost`] at the deadline.
    pub(super) fn call(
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
    pub(super) fn call_with_callback(
        &self,
        plan: &ReplicaPlan,
        to: HostId,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
        callback: Arc<dyn OnReply>,
    ) {
        let member =
            plan.snapshot.member(to).expect("a plan's replicas are members of its snapshot");
        let address = member.internode;
        let epoch = plan.snapshot.epoch();
        let (class, request) = self.route(request, &body);
        if self.trace.is_on() {
            let target = Target { address, host: Some(to) };
            let call = self.call_traced((target, class), epoch, request, body, deadline);
            self.spawn(async move { callback.on_reply(to, call.await) });
        } else {
            self.pool.ask_for(callback, (to, address, class), epoch, request, body, deadline);
        }
    }
}

pub(super) fn len(bytes: &Bytes) -> u32 {
    u32::try_from(bytes.len()).expect("keys are far below 4 GiB")
}

#[cfg(test)]
mod tests;
