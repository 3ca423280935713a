//! `/api/repair`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The parameters of a requested round.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RoundRequest {
    /// The table to repair, as `keyspace.table`. `None` means all tables.
    pub table: Option<String>,
    /// Whether to count differences without repairing them.
    pub preview: bool,
}

/// The response to a [`RoundRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub struct RoundStarted {
    /// The id of the new round.
    pub round: u64,
}

/// The response of `GET /api/repair?exchanges=false`.
#[derive(Debug, Serialize, Deserialize)]
pub struct RepairStatus {
    /// The requested round, or else the last one.
    pub round: Option<Round>,
}

/// The progress of a requested round.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Round {
    /// The sequence number of the round since the node started.
    pub id: u64,
    /// The parameters of the round.
    #[serde(flatten)]
    pub request: RoundRequest,
    /// Whether the round has finished.
    pub is_done: bool,
    /// The number of ring partitions to compare, counted once per table and peer.
    pub partitions: u64,
    /// How many of them have been compared.
    pub partitions_done: u64,
    /// Local rows compared, counted once per peer.
    pub rows_compared: u64,
    /// Rows that were found to differ.
    pub differences: u64,
    /// Rows received from peers.
    pub mended_here: u64,
    /// Rows sent to peers.
    pub mended_there: u64,
    /// Bytes sent, including rows.
    pub bytes_sent: u64,
    /// Bytes received, including rows.
    pub bytes_received: u64,
    /// Statistics per peer, by host id.
    pub peers: BTreeMap<String, PeerRound>,
    /// The first few failures: what could not be compared, and why.
    pub failures: Vec<String>,
    /// The duration of the round in milliseconds, set when it finishes.
    pub took_ms: u64,
}

/// The statistics of one peer in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PeerRound {
    /// Rows that were found to differ.
    pub differences: u64,
    /// Bytes sent, including rows.
    pub bytes_sent: u64,
    /// Bytes received, including rows.
    pub bytes_received: u64,
}
