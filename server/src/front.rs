//! The CQL port: connections, requests and replies.
//!
//! ```text
//! listen -> session   decodes frames, runs many requests at once, coalesces replies
//!             -> dispatch   bind -> start (point_read, write, execute) -> finish -> reply
//!             <- events     schema, topology and status events for registered clients
//! ```
//!
//! Invariants: each request gets one reply, on its stream. No input makes the node panic or
//! allocate memory that a header merely claims.

mod bind;
mod collectors;
mod counters;
mod dispatch;
mod errors;
mod events;
mod execute;
mod framing;
mod listen;
mod memory;
mod point_read;
mod reply;
mod request;
mod requests;
mod session;
mod slow;
mod statement;
mod static_row;
mod traced;
mod truncate;
mod views;
mod write;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use plan::{Limits, LocalNode};
use schema::Snapshot;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use wire::{ErrorKind, ErrorReply};

pub use counters::FrontCounters;
pub use requests::{Ending, Operation, Requests, Series};
pub use views::{NodeViews, View, ViewFailure};

use crate::clock::{Clock, HybridClock, Random};
use crate::cluster::Cluster;
use crate::config::Config;
use crate::coord::Coordinator;
use crate::register::Proposals;
use crate::trace::Traces;
use crate::upkeep::membership::Phase;
use collectors::Collectors;
use memory::Memory;
use slow::SlowQueries;
use statement::StatementCache;

/// The parts of a node that clients' requests need.
#[derive(Debug)]
pub struct FrontParts {
    /// The configuration.
    pub config: Config,
    /// The newest metadata.
    pub cluster: Arc<Cluster>,
    /// Reads and writes of rows.
    pub coordinator: Arc<Coordinator>,
    /// Changes of the schema.
    pub proposals: Arc<Proposals>,
    /// Deadlines and the time of day.
    pub clock: Arc<dyn Clock>,
    /// Write times.
    pub write_clock: Arc<HybridClock>,
    /// Which of two writes of one microsecond wins.
    pub random: Random,
    /// Whether this node is a member yet.
    pub phase: Arc<ArcSwap<Phase>>,
    /// What the system tables say of this node.
    pub local: LocalNode,
    /// The requests that clients have traced.
    pub traces: Arc<Traces>,
    /// What the node knows of its hints and exchanges.
    pub views: Arc<dyn NodeViews>,
}

/// Serves clients.
#[derive(Debug)]
pub struct Front {
    parts: FrontParts,
    limits: Limits,
    statements: StatementCache,
    memory: Arc<Memory>,
    counters: Arc<FrontCounters>,
    collectors: Collectors,
    slow: SlowQueries,
    /// One permit a connection.
    places: Arc<Semaphore>,
    draining: CancellationToken,
    /// Ends the connections: when the node drains, and before it leaves. A child of `draining`.
    dismissed: ArcSwap<CancellationToken>,
}

impl Front {
    /// A front without connections.
    pub fn new(parts: FrontParts) -> Self {
        let places = Arc::new(Semaphore::new(parts.config.cql.connections_max as usize));
        let draining = CancellationToken::new();
        Self {
            limits: parts.config.limits(),
            statements: StatementCache::new(parts.config.cql.prepared_max),
            memory: Memory::up_to(parts.config.cql.memory_max.as_len(), Arc::clone(&parts.clock)),
            counters: Arc::default(),
            collectors: Collectors::default(),
            slow: SlowQueries::default(),
            places,
            dismissed: ArcSwap::from_pointee(draining.child_token()),
            draining,
            parts,
        }
    }

    /// What was asked and answered.
    pub fn counters(&self) -> &Arc<FrontCounters> {
        &self.counters
    }

    /// What this node knows of itself.
    pub fn views(&self) -> &Arc<dyn NodeViews> {
        &self.parts.views
    }

    /// How many clients are connected.
    pub fn connected(&self) -> u64 {
        let places = self.parts.config.cql.connections_max as usize;
        places.saturating_sub(self.places.available_permits()) as u64
    }

    /// How many requests were slow since the start.
    pub fn slow_count(&self) -> u64 {
        self.slow.count()
    }

    /// Takes no more requests, and waits for those in flight, but not longer than `most`.
    pub async fn drain(&self, most: Duration) {
        self.draining.cancel();
        self.dismiss(most).await;
    }

    /// The same, until clients are [admitted](Self::admit) again.
    pub async fn dismiss(&self, most: Duration) {
        self.dismissed.load().cancel();
        let all = self.parts.config.cql.connections_max;
        let empty = self.places.acquire_many(all);
        if tokio::time::timeout(most, empty).await.is_err() {
            tracing::warn!("clients were still waiting for answers when the node stopped");
        }
    }

    /// Takes connections again, unless the node drains.
    pub fn admit(&self) {
        if self.dismissed.load().is_cancelled() {
            self.dismissed.store(Arc::new(self.draining.child_token()));
        }
    }

    fn snapshot(&self) -> Result<Arc<Snapshot>, ErrorReply> {
        self.serving().ok_or_else(|| ErrorKind::IsBootstrapping.into())
    }

    /// The metadata to serve by; none while this node does not serve.
    fn serving(&self) -> Option<Arc<Snapshot>> {
        self.parts.phase.load().serving(&self.parts.cluster)
    }
}
