//! The CQL port: connections, requests and replies.
//!
//! ```text
//! listen -> session   decodes frames, runs many requests at once, coalesces replies
//!             -> dispatch   bind -> start (point_read, write, execute) -> finish -> reply
//!             <- events     schema, topology and status events for registered clients
//! ```
//!
//! Start reading at `dispatch.rs`.
//!
//! Invariants: each request gets one reply, on its stream. No input makes the node panic or
//! allocate memory that a header merely claims.

mod audited;
pub(crate) mod authors;
mod bind;
mod change_stream;
mod client_clock;
mod collectors;
mod conditional;
mod counters;
mod dispatch;
mod errors;
mod estimates;
mod events;
mod execute;
mod framing;
mod legacy;
mod listen;
mod memory;
mod nearest;
mod operation_ids;
mod point_read;
mod replicas;
mod reply;
mod request;
mod requests;
mod roles;
mod running;
mod session;
mod slices;
mod slow;
mod staleness;
mod statement;
mod static_row;
mod statistics;
mod traced;
mod transaction;
mod truncate;
mod views;
mod write;
mod write_warnings;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use arc_swap::ArcSwap;
use plan::{Limits, LocalNode};
use schema::Snapshot;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use wire::{ErrorKind, ErrorReply};

pub use counters::FrontCounters;
pub(crate) use events::schema_changes;
pub use replicas::RowReplicas;
pub use requests::{Operation, RequestOutcome, Requests, Series};
pub use roles::{NextPassword, PasswordNoted};
pub use running::Cancellation;
pub use staleness::StalenessReport;
pub use statistics::{StatisticsQuery, StatisticsReport};
pub use views::{Coverage, NodeViews, ViewFailure, ViewQuery, ViewRows};

use crate::auth::{Audit, Clients, Logins, Security};
use crate::clock::{Clock, HybridClock, Random};
use crate::cluster::{Cluster, Phase, SharedTime};
use crate::config::{Config, MemorySizes};
use crate::coord::{Coordinator, StreamHistory};
use crate::register::Proposals;
use crate::reports::Reports;
use crate::serial::{Serial, SerialCounters};
use crate::trace::Traces;
use collectors::SiblingLog;
use memory::ClientMemory;
use operation_ids::OperationIds;
use replicas::RowLookups;
use running::Running;
use slow::SlowQueries;
use statement::StatementCache;
use statistics::Statistics;

/// The node components that are needed to serve clients.
#[derive(Debug)]
pub struct FrontParts {
    /// The configuration.
    pub config: Config,
    /// The limits of the parts of the memory budget.
    pub sizes: MemorySizes,
    /// The latest metadata.
    pub cluster: Arc<Cluster>,
    /// Executes reads and writes of rows.
    pub coordinator: Arc<Coordinator>,
    /// Executes conditional statements.
    pub serial: Arc<Serial>,
    /// Proposes schema changes.
    pub proposals: Arc<Proposals>,
    /// The source of deadlines and wall time.
    pub clock: Arc<dyn Clock>,
    /// The source of write timestamps.
    pub write_clock: Arc<HybridClock>,
    /// The source of trace ids, and of tie-breakers between writes with the same timestamp.
    pub random: Random,
    /// Whether this node has become a cluster member yet.
    pub phase: Arc<ArcSwap<Phase>>,
    /// The description of this node in the system tables.
    pub local: LocalNode,
    /// The traces of client requests.
    pub traces: Arc<Traces>,
    /// Statistics on hints, anti-entropy and disk usage, for `system_views`.
    pub views: Arc<dyn NodeViews>,
    /// Collects reports from all members, for the views of the whole cluster.
    pub reports: Arc<Reports>,
    /// TLS and the rules of admission, if the node has a secret.
    pub security: Option<Arc<Security>>,
    /// Checks and hashes passwords.
    pub logins: Arc<Logins>,
    /// The admitted connections.
    pub clients: Arc<Clients>,
    /// The audit log.
    pub audit: Arc<Audit>,
}

/// The CQL server: the state that all client connections share.
#[derive(Debug)]
pub struct Front {
    /// The time against which the clocks of clients are measured.
    pub time: Arc<SharedTime>,
    parts: FrontParts,
    limits: Limits,
    statements: StatementCache,
    operation_ids: OperationIds,
    memory: Arc<ClientMemory>,
    counters: Arc<FrontCounters>,
    collectors: SiblingLog,
    row_lookups: Arc<RowLookups>,
    slow: SlowQueries,
    statistics: Statistics,
    running: Running,
    streams: StreamHistory,
    /// One permit per connection. On a node with a secret, a connection gets it when it is admitted.
    places: Arc<Semaphore>,
    /// Lets the roles that are no superusers change roles one at a time.
    role_changes: Semaphore,
    draining: CancellationToken,
    /// Closes the connections when the node drains or is about to leave the cluster. It is a child
    /// of `draining`.
    dismissed: ArcSwap<CancellationToken>,
    /// Whether the wait for the first heartbeats is over. Before that, requests are unavailable.
    has_heard_members: AtomicBool,
}

impl Front {
    /// Creates a server that has no connections yet.
    pub fn new(parts: FrontParts) -> Self {
        let places = Arc::new(Semaphore::new(parts.config.cql.connections_max as usize));
        let draining = CancellationToken::new();
        Self {
            time: Arc::new(SharedTime::new(parts.clock.as_ref())),
            limits: parts.config.limits(),
            statements: StatementCache::new(parts.config.cql.prepared_max, parts.sizes.prepared),
            operation_ids: OperationIds::new(&parts.random, parts.config.faults()),
            memory: ClientMemory::new(parts.coordinator.memory(), Arc::clone(&parts.clock)),
            counters: Arc::default(),
            collectors: SiblingLog::default(),
            row_lookups: RowLookups::register(&parts),
            slow: SlowQueries::default(),
            statistics: Statistics::new(&parts.clock),
            running: Running::default(),
            streams: StreamHistory::default(),
            places,
            role_changes: Semaphore::new(1),
            dismissed: ArcSwap::from_pointee(draining.child_token()),
            has_heard_members: AtomicBool::new(false),
            draining,
            parts,
        }
    }

    /// Returns the connection and request counters.
    pub fn counters(&self) -> &Arc<FrontCounters> {
        &self.counters
    }

    /// Returns the counters of conditional statements.
    pub fn serial_counters(&self) -> &SerialCounters {
        self.parts.serial.counters()
    }

    /// Returns the source of this node's statistics.
    pub fn views(&self) -> &Arc<dyn NodeViews> {
        &self.parts.views
    }

    /// Returns the number of connected clients.
    pub fn connected(&self) -> u64 {
        let places = self.parts.config.cql.connections_max as usize;
        places.saturating_sub(self.places.available_permits()) as u64
    }

    /// Returns the number of slow requests since the node started.
    pub fn slow_count(&self) -> u64 {
        self.slow.count()
    }

    /// Returns the slow query log, oldest first.
    pub fn slow_queries(&self) -> Vec<plan::SlowQuery> {
        self.slow.all()
    }

    /// Stops accepting requests for good, and waits up to `most` for those in flight.
    pub async fn drain(&self, most: Duration) {
        self.draining.cancel();
        self.dismiss(most).await;
    }

    /// Like [`Self::drain`], but [`Self::admit`] can undo it.
    pub async fn dismiss(&self, most: Duration) {
        self.dismissed.load().cancel();
        let all = self.parts.config.cql.connections_max;
        let empty = self.places.acquire_many(all);
        if tokio::time::timeout(most, empty).await.is_err() {
            tracing::warn!("clients were still waiting for responses when the node stopped");
        }
    }

    /// Whether the node closes its connections, because it stops or leaves the cluster.
    pub fn is_dismissed(&self) -> bool {
        self.dismissed.load().is_cancelled()
    }

    /// Accepts connections again, unless the node is draining.
    pub fn admit(&self) {
        if self.is_dismissed() {
            self.dismissed.store(Arc::new(self.draining.child_token()));
        }
    }

    fn snapshot(&self) -> Result<Arc<Snapshot>, ErrorReply> {
        self.serving().ok_or_else(|| ErrorKind::IsBootstrapping.into())
    }

    /// Returns the current metadata, or `None` while this node does not serve clients.
    fn serving(&self) -> Option<Arc<Snapshot>> {
        self.parts.phase.load().serving(&self.parts.cluster)
    }
}
