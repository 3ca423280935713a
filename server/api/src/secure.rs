//! `/api/secure` and the routes below it.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The response of all these routes.
#[derive(Debug, Serialize, Deserialize)]
pub struct SecurityOverview {
    /// `open`, `nodes` or `clients`.
    pub stage: String,
    /// All members.
    pub members: Vec<MemberSecurity>,
    /// Names the nodes that have not confirmed a change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// What one member reports.
#[derive(Debug, Serialize, Deserialize)]
pub struct MemberSecurity {
    /// Its host id.
    pub host: Uuid,
    /// Its internode address.
    pub address: SocketAddr,
    /// Why the member keeps the cluster from being secured.
    pub problem: Option<String>,
    /// Whether it has a secret, and uses TLS with all members.
    pub tls: bool,
    /// The fingerprints of its secrets, beginning with the one in use.
    pub secrets: Vec<String>,
    /// Whether it runs with `--insecure`.
    pub insecure: bool,
    /// The number of its CQL connections without a login.
    pub anonymous_clients: u64,
    /// The fingerprints of the spare secrets that its file marks as added.
    #[serde(default)]
    pub new_secrets: Vec<String>,
    /// Those that its file marks as replaced.
    #[serde(default)]
    pub old_secrets: Vec<String>,
    /// What is wrong with its keys and certificates. `None` if it has not reported on them.
    pub warnings: Option<Vec<String>>,
}
