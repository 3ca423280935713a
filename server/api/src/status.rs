//! `/api/status` and `/api/ring`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The response of `/api/status`: this node's view of the cluster.
#[derive(Debug, Serialize, Deserialize)]
pub struct Status {
    /// The cluster name.
    pub cluster: String,
    /// The cluster id. `None` before the cluster is formed.
    pub cluster_id: Option<String>,
    /// The metadata epoch.
    pub epoch: u64,
    /// Whether enough nodes own ring partitions.
    pub formed: bool,
    /// Whether this node serves clients.
    pub ready: bool,
    /// Why the node is not ready. For a ready node, any warnings about it.
    pub reason: String,
    /// Problems that need an operator, one sentence each. Examples are down nodes and the requests
    /// that fail without them, mismatched settings, and a seed that lost its vote.
    #[serde(default)]
    pub problems: Vec<String>,
    /// The problems about running nodes that cannot take part in this cluster.
    #[serde(default)]
    pub refused: Vec<String>,
    /// The number of logged batches stored here until all their CQL partitions are written.
    #[serde(default)]
    pub logged_batches: usize,
    /// The progress of each joining or leaving node and what the moves wait for, one sentence each.
    #[serde(default)]
    pub moves: Vec<String>,
    /// The approximate size of the store. `None` if it cannot be read.
    pub disk_used_bytes: Option<u64>,
    /// The free space on the store's disk.
    pub disk_free_bytes: Option<u64>,
    /// The release and the commit it was built from.
    pub version: String,
    /// This node's host id.
    pub host_id: String,
    /// This node's store id.
    pub store_id: String,
    /// Whether the store may lack acknowledged writes. A fenced store is being repaired from its
    /// peers. It serves no reads and stamps no writes.
    pub fenced: bool,
    /// All registered nodes.
    pub members: Vec<MemberStatus>,
    /// The store ids of the metadata register's acceptors.
    pub acceptors: Vec<String>,
    /// The clock skew of each peer relative to this node, in milliseconds, by host id.
    pub clock_skew_ms: BTreeMap<String, f64>,
    /// Recommended changes to a healthy cluster, such as more replicas, one sentence each.
    #[serde(default)]
    pub advice: Vec<String>,
    /// The problems about acknowledged writes that may be lost, one for each node that reports it.
    #[serde(default)]
    pub losses: Vec<String>,
}

/// A registered node.
#[derive(Debug, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The node's host id.
    pub host_id: String,
    /// Its store id.
    pub store_id: String,
    /// Its internode address.
    pub address: String,
    /// Its CQL address.
    pub cql: String,
    /// Its data center.
    pub datacenter: String,
    /// Its rack.
    pub rack: String,
    /// `up` or `down`, as this node sees it.
    pub state: String,
    /// The number of ring partitions that it owns.
    pub partitions: usize,
    /// `replica`, or `coordinator` if it owns nothing. During a membership change: `joining`,
    /// `leaving` or `lost`.
    pub role: String,
    /// Its release. `None` if no running node has heard from it.
    pub version: Option<String>,
    /// When it was marked down, in milliseconds since the Unix epoch. `None` if it is up, or if no
    /// running node has seen it go down.
    pub down_since_ms: Option<i64>,
    /// Its name. `None` if it has none, or if no running node has learned it.
    pub name: Option<String>,
    /// The part of all rows that it stores, from 0 to 1. `None` if there is no keyspace.
    pub data_share: Option<f64>,
}

impl MemberStatus {
    /// Whether the node that reports this member considers it live.
    pub fn is_up(&self) -> bool {
        self.state == "up"
    }
}

/// The response of `/api/ring`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Ring {
    /// In the order of their tokens.
    pub partitions: Vec<RingPartition>,
}

/// A ring partition in one data center.
#[derive(Debug, Serialize, Deserialize)]
pub struct RingPartition {
    /// Its number.
    pub number: usize,
    /// Its last token.
    pub end: i64,
    /// The host id of its owner.
    pub owner: String,
}
