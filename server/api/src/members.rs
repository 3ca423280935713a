//! `/api/members/…` and `/api/seed/…`.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The body of a membership request.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberRequest {
    /// The member's host id or address. `None` means this node.
    #[serde(default)]
    pub node: Option<String>,
    /// Whether to return the plan without applying it.
    #[serde(default)]
    pub dry_run: bool,
    /// Whether to accept the loss of rows that have too few replicas left.
    #[serde(default)]
    pub accept_loss: bool,
}

/// Whether `named` is a member's host id, a prefix of it, or its address with or without a port.
pub fn names_member(named: &str, host_id: &str, internode: &str, cql: &str) -> bool {
    [internode, cql].contains(&named)
        || internode.parse::<SocketAddr>().is_ok_and(|it| it.ip().to_string() == named)
        || (named.len() >= 4 && host_id.starts_with(named))
}

/// The response to a membership request.
#[derive(Debug, Serialize, Deserialize)]
pub struct MembershipPlan {
    /// The effect on each member.
    pub shares: Vec<MemberPlan>,
    /// The lost nodes whose rows the cluster no longer waits for.
    #[serde(default)]
    pub with_accepted_loss: Vec<String>,
}

/// The effect of a plan on one member. A copy is one ring partition of one keyspace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberPlan {
    /// The member's internode address.
    pub address: String,
    /// Its host id.
    pub host_id: String,
    /// The number of copies that the member holds now.
    pub copies: usize,
    /// The number of copies that it will hold.
    pub planned: usize,
    /// The number of planned copies that it must still stream.
    pub to_copy: usize,
    /// The size of `to_copy`, estimated from this node's average copy. `None` if this node holds no
    /// copies.
    pub bytes_to_copy: Option<u64>,
}

/// The body of `/api/seed/replace`: store `new` replaces store `old` as an acceptor.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplaceSeed {
    /// The id of the lost store.
    pub old: String,
    /// The id of the store that gets its vote.
    pub new: String,
}

/// The body of `/api/seed/adopt`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdoptMetadata {
    /// The id of the refused metadata, as the status shows it.
    pub id: String,
}

/// The body of `/api/seed/reform`: the stores that are forced to be the new acceptors.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReformSeeds {
    /// Their ids.
    pub stores: Vec<String>,
}

/// The body of `/api/seed/set`: the members that are to vote.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetSeeds {
    /// Their host ids or addresses.
    pub nodes: Vec<String>,
}
