//! The inputs of a statement execution: clocks, request options, metadata, local node and limits.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;

use repair::cells::WriteStamp;
use repair::version::{ClientClock, ClientId, Origin, SiblingLimits};
use ring::HostId;
use schema::access::Rights;
use schema::{Conflict, PeerMetadata, Snapshot};
use types::Consistency;

use super::guard::Guardrails;

/// The source of what a node knows about its peers.
pub trait LivePeers: std::fmt::Debug + Sync {
    /// Returns the metadata state that each live peer last reported.
    fn live_peers(&self) -> BTreeMap<HostId, PeerMetadata>;
}

impl LivePeers for BTreeMap<HostId, PeerMetadata> {
    fn live_peers(&self) -> Self {
        self.clone()
    }
}

/// The inputs of one statement execution.
#[derive(Debug, Clone, Copy)]
pub struct BindContext<'a> {
    /// The time used for expiry, in microseconds since the Unix epoch. Data that has expired by
    /// then is not returned, and new TTLs start then. It is the
    /// [expiry clock](crate::expiry_clock_us) unless the client supplies a time.
    pub now_us: i64,
    /// The wall clock, in microseconds since the Unix epoch. Used for everything except expiry.
    pub wall_us: i64,
    /// The wall clock of the node that binds. It differs from `wall_us` only on the proposer of a
    /// forwarded conditional statement, which gets `wall_us` from the coordinator.
    pub own_wall_us: i64,
    /// The hybrid logical clock, in microseconds since the Unix epoch: the time of a write.
    pub write_time_us: i64,
    /// The client's write timestamp, if any. Drivers send one with every request. LWW tables order
    /// all writes by it, and merge tables those of one client. Siblings tables ignore it.
    pub client_timestamp_us: Option<i64>,
    /// The client and its clock, if merge tables keep the order of its writes.
    pub client: Option<(ClientId, Option<ClientClock>)>,
    /// The operation id, which is chosen at random for each execution. UUIDs, list paths and
    /// idempotency keys derive from it, and it breaks ties between LWW cells with equal timestamps.
    pub operation: u64,
    /// The stamp of the LWW cells that have its timestamp. Its operation id compresses well, but
    /// is unique only together with that timestamp.
    pub short_stamp: Option<WriteStamp>,
    /// The request's consistency level. `USING CONSISTENCY` overrides it.
    pub consistency: Consistency,
    /// The maximum number of rows per page, or `None` to disable paging.
    pub page_size: Option<NonZeroU32>,
    /// The paging state returned with the previous page.
    pub paging_state: Option<&'a [u8]>,
    /// The metadata that the statement was prepared under.
    pub snapshot: &'a Snapshot,
    /// What the client may do under that metadata.
    pub rights: &'a Rights,
    /// The client's driver.
    pub driver: ClientDriver,
    /// This node.
    pub local: &'a LocalNode,
    /// The other nodes, which only the system tables look at.
    pub peer_metadata: &'a dyn LivePeers,
    /// The configured limits.
    pub limits: &'a Limits,
}

impl BindContext<'_> {
    /// Returns the origin of the request's writes to merge tables, if the client sent a timestamp.
    pub(crate) fn origin(&self) -> Option<Origin> {
        let ((client, clock), timestamp_us) = (self.client?, self.client_timestamp_us?);
        Some(Origin { client, timestamp_us, arrived_us: self.wall_us, clock })
    }
}

/// The client's driver, if the system tables must work around its limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ClientDriver {
    /// The `scylla` crate. One quoted type name makes it fail to load the whole schema.
    Rust,
    /// The Node.js driver. It takes all peers with one IP address for the same node.
    NodeJs,
    /// Any other driver.
    #[default]
    Other,
}

impl ClientDriver {
    /// Recognizes the `DRIVER_NAME` of a `STARTUP` request.
    pub fn from_name(name: &str) -> Self {
        match name {
            "ScyllaDB Rust Driver" => Self::Rust,
            "Apache Cassandra Node.js Driver" | "DataStax Node.js Driver for Apache Cassandra" => {
                Self::NodeJs
            }
            _ => Self::Other,
        }
    }
}

/// This node, as `system.local` shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalNode {
    /// The permanent host id.
    pub host: HostId,
    /// The address that clients connect to.
    pub cql: SocketAddr,
    /// The address that other nodes connect to.
    pub internode: SocketAddr,
    /// The listen address, which may not be reachable from other hosts.
    pub listen: IpAddr,
    /// Its data center.
    pub datacenter: String,
    /// Its rack.
    pub rack: String,
    /// Increases with each start.
    pub generation: i32,
    /// This release and the commit that it was built from.
    pub version: String,
}

/// The configured limits for statements.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// The maximum age of a causal context or paging state, in microseconds: half of `gc.age`.
    pub sealed_age_max_us: i64,
    /// The limits on the siblings that a write may leave.
    pub siblings: SiblingLimits,
    /// The maximum number of rows that one partition or range DELETE may remove.
    pub delete_rows_max: u32,
    /// The maximum number of rows per page.
    pub page_rows_max: u32,
    /// The maximum size of an unpaged result, in bytes.
    pub result_bytes_max: usize,
    /// The maximum size of what one statement writes, and of one row of its result, in bytes.
    pub statement_bytes_max: usize,
    /// The maximum number of statements in a BATCH.
    pub batch_statements_max: u32,
    /// The maximum number of bytes that a BATCH may write.
    pub batch_bytes_max: usize,
    /// How far a client's timestamp may be ahead of the wall clock, in microseconds.
    pub future_max_us: i64,
    /// The maximum number of rows or row ranges that one statement's IN relations may select.
    pub in_max: u32,
    /// The guardrails' warning and rejection thresholds.
    pub guardrails: Guardrails,
    /// The configured conflict mode for a table if neither it nor its keyspace specifies one.
    pub default_conflict: Option<Conflict>,
}
