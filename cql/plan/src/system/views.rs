//! The `system_views` tables about the cluster: ring, nodes, hints, anti-entropy repair, and rows
//! with siblings.
//!
//! Except for `ring` and `nodes`, they show only local state: the hints that this node stores, the
//! repairs that it started, and its local data. `gathered` combines them for all nodes.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use ring::{HostId, PartitionId, Token};
use schema::{DataShares, Member, Snapshot};
use types::Value;
use uuid::Uuid;

use super::table::{
    NodeTable, Record, Rows, SystemTable, appended, clustering, partition, regular, text,
};

pub(super) const TABLES: &[SystemTable] = &[
    SystemTable {
        keyspace: "system_views",
        name: "conflicts",
        comment: "rows that have siblings or hidden values on this node",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("table_name", "text"),
            clustering("token", "bigint"),
            clustering("key", "text"),
            regular("newest", "timestamp"),
            regular("oldest", "timestamp"),
            regular("siblings", "int"),
            regular("written_at", "set<text>"),
            regular("columns", "frozen<set<text>>"),
        ],
        rows: Rows::Node(NodeTable::Conflicts),
    },
    SystemTable {
        keyspace: "system_views",
        name: "hints",
        comment: "hints that this node stores, by target node",
        columns: &[
            partition("host_id", "uuid"),
            regular("address", "inet"),
            regular("delivered", "bigint"),
            regular("is_stuck", "boolean"),
            regular("pending", "bigint"),
            regular("port", "int"),
            regular("seconds_left", "double"),
            regular("state", "text"),
        ],
        rows: Rows::Node(NodeTable::Hints),
    },
    SystemTable {
        keyspace: "system_views",
        name: "nodes",
        comment: "the members of the cluster, and which of them this node can reach",
        columns: &[
            partition("host_id", "uuid"),
            regular("address", "inet"),
            regular("copies", "int"),
            regular("copies_planned", "int"),
            regular("copies_to_fetch", "int"),
            regular("data_center", "text"),
            regular("native_address", "inet"),
            regular("native_port", "int"),
            regular("partitions", "int"),
            regular("port", "int"),
            regular("rack", "text"),
            regular("role", "text"),
            regular("state", "text"),
            regular("store_id", "text"),
            regular("version", "text"),
            regular("went_down_at", "timestamp"),
            appended("name", "text"),
            appended("data_share", "double"),
            appended("rack_warning", "text"),
        ],
        rows: Rows::Node(NodeTable::Nodes),
    },
    SystemTable {
        keyspace: "system_views",
        name: "repair",
        comment: "when this node last repaired its rows with each other replica",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("table_name", "text"),
            clustering("host_id", "uuid"),
            regular("address", "inet"),
            regular("complete", "int"),
            regular("differences", "bigint"),
            regular("failure", "text"),
            regular("oldest_seconds", "bigint"),
            regular("partitions", "int"),
            regular("port", "int"),
        ],
        rows: Rows::Node(NodeTable::Repair),
    },
    SystemTable {
        keyspace: "system_views",
        name: "ring",
        comment: "the partitions of the ring in the order of their tokens, and their owners",
        columns: &[
            partition("partition", "int"),
            regular("address", "inet"),
            regular("data_center", "text"),
            regular("end_token", "bigint"),
            regular("moves_to", "set<text>"),
            regular("owner", "uuid"),
            regular("port", "int"),
            regular("rack", "text"),
            regular("start_token", "bigint"),
            regular("state", "text"),
        ],
        rows: Rows::Node(NodeTable::Ring),
    },
];

/// The hints that this node stores for one target node.
#[derive(Debug, Clone, PartialEq)]
pub struct HintStats {
    /// The target node.
    pub host: HostId,
    /// Its internode address, or `None` if it is no longer a member.
    pub address: Option<SocketAddr>,
    /// Whether it is live.
    pub is_up: bool,
    /// The number of pending hints.
    pub pending: u64,
    /// The number of hints delivered in the current handoff.
    pub delivered: u64,
    /// Whether the last delivery attempt failed.
    pub is_stuck: bool,
    /// The estimated time to deliver the remaining hints at the current rate, in seconds.
    pub seconds_left: Option<f64>,
}

/// The anti-entropy status of one table with one peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairStats {
    /// The keyspace.
    pub keyspace: String,
    /// The table.
    pub table: String,
    /// The peer.
    pub host: Uuid,
    /// Its internode address, or `None` if it is no longer a member.
    pub address: Option<SocketAddr>,
    /// The number of ring partitions that both nodes replicate.
    pub partitions: usize,
    /// How many of those were fully repaired since this node started.
    pub complete: usize,
    /// The time since the least recently repaired of those was repaired, or `None` until all have
    /// been.
    pub oldest_seconds: Option<u64>,
    /// The number of differing rows found since this node started.
    pub differences: u64,
    /// The reason why the last repair was incomplete, or `None` if it succeeded.
    pub failure: Option<String>,
}

/// A row for each ring partition, in token order.
pub fn ring(snapshot: &Snapshot, alive: &BTreeSet<HostId>) -> Vec<Record> {
    let partitions = snapshot.ring.partitions();
    let record = |(partition, token, owner): (PartitionId, Token, HostId)| {
        let tokens = partitions.tokens_of(partition);
        let number = i32::try_from(partition.index()).unwrap_or(i32::MAX);
        let mut record = vec![
            ("partition", Value::Int(number)),
            ("start_token", Value::Bigint(tokens.start().value())),
            ("end_token", Value::Bigint(token.value())),
            ("owner", Value::Uuid(owner.0)),
            ("state", state(alive.contains(&owner))),
        ];
        if let Some(member) = snapshot.member(owner) {
            record.extend(address(Some(member.internode)));
            record.extend(location(member));
        }
        record.extend(moves_to(snapshot, partition).map(|nodes| ("moves_to", nodes)));
        record
    };
    snapshot.ring.tokens().map(record).collect()
}

/// Returns the addresses of the nodes that a ring partition is moving to, or `None` if it is not
/// moving.
fn moves_to(snapshot: &Snapshot, partition: PartitionId) -> Option<Value> {
    let mut nodes = BTreeSet::new();
    for placement in snapshot.keyspaces.values().map(|keyspace| &keyspace.placement) {
        let old = placement.old(partition);
        let coming = placement.next(partition).iter().filter(|host| !old.contains(host));
        nodes.extend(coming.filter_map(|host| snapshot.member(*host)).map(|it| it.internode));
    }
    let nodes: Vec<Value> = nodes.iter().map(|node| text(node.to_string())).collect();
    (!nodes.is_empty()).then_some(Value::Set(nodes))
}

/// A row for each member. `history` returns a member's name, its release, and when it went down in
/// milliseconds since the Unix epoch.
pub fn nodes(
    snapshot: &Snapshot,
    alive: &BTreeSet<HostId>,
    history: impl Fn(HostId) -> (Option<String>, Option<String>, Option<i64>),
) -> Vec<Record> {
    let shares = DataShares::of(snapshot);
    let record = |member: &Member| {
        let owned = snapshot.value.owned_by(member.host);
        let copies = shares.copies_of(member.host);
        let mut record = vec![
            ("host_id", Value::Uuid(member.host.0)),
            ("native_address", Value::Inet(member.cql.ip())),
            ("native_port", Value::Int(member.cql.port().into())),
            ("partitions", count(owned)),
            ("role", text(snapshot.value.role_of(member.host))),
            ("copies", count(copies.held)),
            ("copies_planned", count(copies.planned)),
            ("copies_to_fetch", count(copies.to_copy)),
            ("state", state(alive.contains(&member.host))),
            ("store_id", text(member.store.to_string())),
        ];
        record.extend(address(Some(member.internode)));
        record.extend(location(member));
        record.extend(shares.share_of(member.host).map(|it| ("data_share", Value::Double(it))));
        record.extend(shares.rack_warning(member).map(|it| ("rack_warning", text(it))));
        let (name, version, down_ms) = history(member.host);
        record.extend(name.map(|name| ("name", text(name))));
        record.extend(version.map(|version| ("version", text(version))));
        record.extend(down_ms.map(|ms| ("went_down_at", Value::Timestamp(ms))));
        record
    };
    snapshot.value.members.iter().map(record).collect()
}

/// A row for each node with pending hints.
pub fn hints(hints: &[HintStats]) -> Vec<Record> {
    let record = |hints: &HintStats| {
        let mut record = vec![
            ("host_id", Value::Uuid(hints.host.0)),
            ("delivered", many(hints.delivered)),
            ("is_stuck", Value::Boolean(hints.is_stuck)),
            ("pending", many(hints.pending)),
            ("state", state(hints.is_up)),
        ];
        record.extend(address(hints.address));
        record.extend(hints.seconds_left.map(|left| ("seconds_left", Value::Double(left))));
        record
    };
    hints.iter().map(record).collect()
}

/// A row for each table and peer.
pub fn repair(exchanges: &[RepairStats]) -> Vec<Record> {
    let record = |shown: &RepairStats| {
        let mut record = vec![
            ("keyspace_name", text(&shown.keyspace)),
            ("table_name", text(&shown.table)),
            ("host_id", Value::Uuid(shown.host)),
            ("complete", count(shown.complete)),
            ("differences", many(shown.differences)),
            ("partitions", count(shown.partitions)),
        ];
        record.extend(address(shown.address));
        record.extend(shown.failure.as_ref().map(|why| ("failure", text(why))));
        record.extend(shown.oldest_seconds.map(|oldest| ("oldest_seconds", many(oldest))));
        record
    };
    exchanges.iter().map(record).collect()
}

fn address(address: Option<SocketAddr>) -> Record {
    let Some(address) = address else { return Vec::new() };
    vec![("address", Value::Inet(address.ip())), ("port", Value::Int(address.port().into()))]
}

fn location(member: &Member) -> Record {
    vec![("data_center", text(&member.datacenter)), ("rack", text(&member.rack))]
}

fn state(is_up: bool) -> Value {
    text(if is_up { "up" } else { "down" })
}

pub(super) fn count(count: usize) -> Value {
    Value::Int(count.try_into().unwrap_or(i32::MAX))
}

pub(super) fn many(count: u64) -> Value {
    Value::Bigint(count.try_into().unwrap_or(i64::MAX))
}
