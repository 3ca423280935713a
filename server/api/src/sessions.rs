//! `/api/sessions/end` and `/api/cancel`.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The response of `/api/sessions/end`.
#[derive(Debug, Serialize, Deserialize)]
pub struct EndedSessions {
    /// The role whose sessions were ended.
    pub role: String,
    /// How many sessions were listed just before they were ended.
    pub sessions: usize,
    /// Names the nodes that have not confirmed the change.
    pub warnings: Vec<String>,
}

/// The response of `/api/cancel`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Cancelled {
    /// The id of the statement.
    pub id: String,
    /// The internode address of its coordinator.
    pub node: SocketAddr,
}
