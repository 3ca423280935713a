//! `system_views.repair_pairs`: whether each pair of replicas has the same Merkle roots right now.

use std::net::SocketAddr;

use types::Value;

use super::table::{NodeTable, Record, Rows, SystemTable, clustering, partition, regular, text};
use super::views::{count, many};

pub(super) const TABLES: &[SystemTable] = &[SystemTable {
    keyspace: "system_views",
    name: "repair_pairs",
    comment: "for each table and pair of replicas, whether their Merkle roots agree now",
    columns: &[
        partition("keyspace_name", "text"),
        clustering("table_name", "text"),
        clustering("node", "text"),
        clustering("peer", "text"),
        regular("compared_seconds", "bigint"),
        regular("differing", "frozen<set<int>>"),
        regular("failure", "text"),
        regular("partitions", "int"),
        regular("partitions_unknown", "int"),
        regular("roots", "text"),
        regular("rows_repaired", "bigint"),
    ],
    rows: Rows::Node(NodeTable::RepairPairs),
}];

/// The comparison of one table on two of its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairPair {
    /// The keyspace.
    pub keyspace: String,
    /// The table.
    pub table: String,
    /// The internode addresses of the two replicas, ascending.
    pub nodes: [SocketAddr; 2],
    /// The number of ring partitions that both nodes replicate.
    pub partitions: usize,
    /// The ring partitions whose Merkle roots differ, ascending.
    pub differing: Vec<u16>,
    /// The number of ring partitions for which a replica has not reported its root.
    pub unknown: usize,
    /// The time since anti-entropy last compared all the ring partitions, if it ever has.
    pub compared_seconds: Option<u64>,
    /// The rows that anti-entropy has sent in either direction since the two nodes started.
    pub rows_repaired: u64,
    /// Why the last repair session failed, or `None` if it succeeded.
    pub failure: Option<String>,
}

/// A row for each table and pair of replicas.
pub fn repair_pairs(pairs: &[RepairPair]) -> Vec<Record> {
    let record = |pair: &RepairPair| {
        let roots = match (pair.differing.len(), pair.unknown) {
            (0, 0) => "agree",
            (0, _) => "unknown",
            _ => "differ",
        };
        let differing = pair.differing.iter().map(|number| Value::Int((*number).into()));
        let mut record = vec![
            ("keyspace_name", text(&pair.keyspace)),
            ("table_name", text(&pair.table)),
            ("node", text(pair.nodes[0].to_string())),
            ("peer", text(pair.nodes[1].to_string())),
            ("differing", Value::Set(differing.collect())),
            ("partitions", count(pair.partitions)),
            ("partitions_unknown", count(pair.unknown)),
            ("roots", text(roots)),
            ("rows_repaired", many(pair.rows_repaired)),
        ];
        record.extend(pair.compared_seconds.map(|age| ("compared_seconds", many(age))));
        record.extend(pair.failure.as_ref().map(|why| ("failure", text(why))));
        record
    };
    pairs.iter().map(record).collect()
}
