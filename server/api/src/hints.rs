//! `/api/hints`.

use serde::{Deserialize, Serialize};

use crate::MissingNode;

/// The response.
#[derive(Debug, Serialize, Deserialize)]
pub struct HintsResponse {
    /// The hints on the contacted node.
    #[serde(flatten)]
    pub local: Hints,
    /// With `?cluster=true`, once the node has joined a cluster.
    pub cluster: Option<ClusterHints>,
}

/// The hints stored on all nodes.
#[derive(Debug, Serialize, Deserialize)]
pub struct ClusterHints {
    /// The sums over the nodes that responded.
    #[serde(flatten)]
    pub total: Hints,
    /// The nodes that did not respond.
    pub missing: Vec<MissingNode>,
    /// A warning that names them, if there are any.
    pub warnings: Vec<String>,
}

/// The hints stored on one node, or their sums.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Hints {
    /// One entry for each node that has missed writes.
    pub targets: Vec<HintTarget>,
    /// The approximate bytes of rows that this node stores as a stand-in.
    pub held_bytes: u64,
    /// The number of hints delivered since this node started.
    pub delivered: u64,
    /// The bytes of rows sent for those hints.
    pub delivered_bytes: u64,
}

/// The hints for one node.
#[derive(Debug, Serialize, Deserialize)]
pub struct HintTarget {
    /// The host id of the target node.
    pub host_id: String,
    /// The target's internode address. Empty if it is no longer a member.
    pub address: String,
    /// `up` or `down`, as this node sees it.
    pub state: String,
    /// The number of rows that the target has missed.
    pub pending: u64,
    /// The number of hints delivered in the current handoff.
    pub delivered: u64,
    /// Whether the target failed to accept the last batch.
    pub stuck: bool,
    /// The estimated remaining time, at the delivery rate so far.
    pub seconds_left: Option<f64>,
}
