//! The `system` keyspace: the local node and its peers.
//!
//! A member that owns no ring partition is omitted from the peer tables, as it is from client
//! events. Drivers identify nodes by address, so the peer tables have one row for each address.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ring::HostId;
use schema::Member;
use types::Value;
use uuid::Uuid;

use super::describe::id_of;
use super::table::{
    NodeTable, Record, Rows, SystemTable, View, clustering, partition, regular, text,
};
use crate::context::ClientDriver;

/// The Cassandra release whose system tables these imitate. Drivers use it to choose their schema
/// parser.
pub const RELEASE_VERSION: &str = "5.0.0";
/// The CQL version.
pub const CQL_VERSION: &str = "3.4.7";

const PARTITIONER: &str = "org.apache.cassandra.dht.Murmur3Partitioner";

pub(super) const TABLES: &[SystemTable] = &[
    SystemTable {
        keyspace: "system",
        name: "local",
        comment: "information about the local node",
        columns: &[
            partition("key", "text"),
            regular("bootstrapped", "text"),
            regular("broadcast_address", "inet"),
            regular("broadcast_port", "int"),
            regular("cluster_name", "text"),
            regular("cql_version", "text"),
            regular("data_center", "text"),
            regular("gossip_generation", "int"),
            regular("host_id", "uuid"),
            regular("listen_address", "inet"),
            regular("listen_port", "int"),
            regular("native_protocol_version", "text"),
            regular("partitioner", "text"),
            regular("rack", "text"),
            regular("release_version", "text"),
            regular("rpc_address", "inet"),
            regular("rpc_port", "int"),
            regular("schema_version", "uuid"),
            regular("starling_version", "text"),
            regular("tokens", "set<text>"),
            regular("truncated_at", "map<uuid, blob>"),
        ],
        rows: Rows::Of(local),
    },
    SystemTable {
        keyspace: "system",
        name: "peers",
        comment: "information about known peers in the cluster",
        columns: &[
            partition("peer", "inet"),
            regular("data_center", "text"),
            regular("host_id", "uuid"),
            regular("preferred_ip", "inet"),
            regular("rack", "text"),
            regular("release_version", "text"),
            regular("rpc_address", "inet"),
            regular("schema_version", "uuid"),
            regular("tokens", "set<text>"),
        ],
        rows: Rows::Of(peers),
    },
    SystemTable {
        keyspace: "system",
        name: "peers_v2",
        comment: "information about known peers in the cluster",
        columns: &[
            partition("peer", "inet"),
            clustering("peer_port", "int"),
            regular("data_center", "text"),
            regular("host_id", "uuid"),
            regular("native_address", "inet"),
            regular("native_port", "int"),
            regular("preferred_ip", "inet"),
            regular("preferred_port", "int"),
            regular("rack", "text"),
            regular("release_version", "text"),
            regular("schema_version", "uuid"),
            regular("tokens", "set<text>"),
        ],
        rows: Rows::Of(peers_v2),
    },
    SystemTable {
        keyspace: "system",
        name: "size_estimates",
        comment: "per-table primary range size estimates",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("table_name", "text"),
            clustering("range_start", "text"),
            clustering("range_end", "text"),
            regular("mean_partition_size", "bigint"),
            regular("partitions_count", "bigint"),
        ],
        rows: Rows::Node(NodeTable::SizeEstimates),
    },
    SystemTable {
        keyspace: "system",
        name: "table_estimates",
        comment: "per-table range size estimates",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("table_name", "text"),
            clustering("range_type", "text"),
            clustering("range_start", "text"),
            clustering("range_end", "text"),
            regular("mean_partition_size", "bigint"),
            regular("partitions_count", "bigint"),
        ],
        rows: Rows::Node(NodeTable::TableEstimates),
    },
];

fn local(view: &View<'_>) -> Vec<Record> {
    let local = view.local;
    let mut record = vec![
        ("key", text("local")),
        ("bootstrapped", text("COMPLETED")),
        ("broadcast_address", Value::Inet(local.internode.ip())),
        ("broadcast_port", port(local.internode)),
        ("cluster_name", text(&view.snapshot.value.name)),
        ("cql_version", text(CQL_VERSION)),
        ("data_center", text(&local.datacenter)),
        ("gossip_generation", Value::Int(local.generation)),
        ("host_id", Value::Uuid(local.host.0)),
        ("listen_address", Value::Inet(local.listen)),
        ("listen_port", port(local.internode)),
        ("native_protocol_version", text("5")),
        ("partitioner", text(PARTITIONER)),
        ("rack", text(&local.rack)),
        ("release_version", text(RELEASE_VERSION)),
        ("rpc_address", Value::Inet(local.cql.ip())),
        ("rpc_port", port(local.cql)),
        ("schema_version", Value::Uuid(view.snapshot.schema_version)),
        ("starling_version", text(&local.version)),
        ("tokens", tokens(view, local.host)),
    ];
    record.extend(truncations(view).map(|it| ("truncated_at", it)));
    vec![record]
}

/// Returns the table epoch of each truncated table. As in Cassandra, each TRUNCATE changes the blob.
fn truncations(view: &View<'_>) -> Option<Value> {
    let tables = view.snapshot.keyspaces.values().flat_map(|entry| entry.tables.values());
    let truncated = tables.filter(|table| table.epoch > 0);
    let epochs: BTreeMap<_, _> = truncated.map(|it| (id_of(view.snapshot, it), it.epoch)).collect();
    let pair = |(id, epoch): (Uuid, u32)| {
        (Value::Uuid(id), Value::Blob(epoch.to_be_bytes().to_vec().into()))
    };
    (!epochs.is_empty()).then(|| Value::Map(epochs.into_iter().map(pair).collect()))
}

fn peers(view: &View<'_>) -> Vec<Record> {
    let address = |peer: &Member| ("rpc_address", Value::Inet(peer.cql.ip()));
    // This table has no ports, so the Node.js driver would mix up the nodes of one IP address.
    let is_mistaken = |peer: &Member| {
        let mut addresses = view.snapshot.value.members.iter().map(|member| member.cql);
        view.driver == ClientDriver::NodeJs
            && addresses.any(|other| other.ip() == peer.cql.ip() && other != peer.cql)
    };
    let peers = others(view, |internode| internode.ip()).filter(|peer| !is_mistaken(peer));
    peers.map(|peer| [common(view, peer), vec![address(peer)]].concat()).collect()
}

fn peers_v2(view: &View<'_>) -> Vec<Record> {
    let addresses = |peer: &Member| {
        vec![
            ("peer_port", port(peer.internode)),
            ("native_address", Value::Inet(peer.cql.ip())),
            ("native_port", port(peer.cql)),
        ]
    };
    let peers = others(view, |internode| internode);
    peers.map(|peer| [common(view, peer), addresses(peer)].concat()).collect()
}

/// Returns the columns that `peers` and `peers_v2` share.
fn common(view: &View<'_>, peer: &Member) -> Record {
    vec![
        ("peer", Value::Inet(peer.internode.ip())),
        ("data_center", text(&peer.datacenter)),
        ("host_id", Value::Uuid(peer.host.0)),
        ("rack", text(&peer.rack)),
        ("release_version", text(RELEASE_VERSION)),
        ("schema_version", Value::Uuid(schema_version(view, peer.host))),
        ("tokens", tokens(view, peer.host)),
    ]
}

/// Returns one peer for each primary key, which `key` derives from the internode address.
///
/// A member that is down keeps its address in the metadata, even if another member now has it. The
/// other member has registered that address since, so it has reported newer metadata and wins.
fn others<'a, Key: Ord>(
    view: &View<'a>,
    key: fn(SocketAddr) -> Key,
) -> impl Iterator<Item = &'a Member> + use<'a, Key> {
    let peers = view.snapshot.value.peers_of(view.local.host);
    let mut peers: Vec<_> = peers.filter(|peer| peer.internode != view.local.internode).collect();
    peers.sort_by_key(|peer| view.peer_metadata.get(&peer.host).map(|known| known.version));
    let mut newest = BTreeMap::new();
    newest.extend(peers.into_iter().map(|peer| (key(peer.internode), peer)));
    newest.into_values()
}

/// Returns the schema version that a peer last reported. Drivers use it to wait for schema
/// agreement. A peer that is down or has not reported one gets this node's version, so that no
/// driver waits for it.
fn schema_version(view: &View<'_>, peer: HostId) -> Uuid {
    view.peer_metadata.get(&peer).map_or(view.snapshot.schema_version, |known| known.schema_version)
}

fn tokens(view: &View<'_>, host: HostId) -> Value {
    let tokens = view.snapshot.ring.tokens_of(host);
    Value::Set(tokens.into_iter().map(|token| text(token.to_string())).collect())
}

fn port(address: SocketAddr) -> Value {
    Value::Int(address.port().into())
}
