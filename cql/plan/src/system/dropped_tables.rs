//! `system_views.dropped_tables`: the truncated and dropped tables whose rows this node keeps.

use types::Value;

use super::table::{NodeTable, Record, Rows, SystemTable, clustering, partition, regular, text};
use super::views::many;

pub(super) const TABLES: &[SystemTable] = &[SystemTable {
    keyspace: "system_views",
    name: "dropped_tables",
    comment: "the truncated and dropped tables whose rows this node keeps",
    columns: &[
        partition("keyspace_name", "text"),
        clustering("table_name", "text"),
        clustering("number", "bigint"),
        regular("dropped_at", "timestamp"),
        regular("expires_at", "timestamp"),
        regular("size_bytes", "bigint"),
        regular("statement", "text"),
    ],
    rows: Rows::Node(NodeTable::DroppedTables),
}];

/// The rows that this node keeps of one table after one statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DroppedTableStats {
    /// The keyspace.
    pub keyspace: String,
    /// The table.
    pub table: String,
    /// The number of the statement.
    pub number: u64,
    /// Whether the statement was a TRUNCATE.
    pub is_truncated: bool,
    /// When this node learned of it, in microseconds since the Unix epoch.
    pub dropped_us: i64,
    /// When this node will give up the rows at the latest.
    pub expires_us: i64,
    /// Their estimated size.
    pub bytes: u64,
}

/// A row of `system_views.dropped_tables` for each table and statement.
pub fn dropped_tables(stats: &[DroppedTableStats]) -> Vec<Record> {
    let record = |dropped: &DroppedTableStats| {
        vec![
            ("keyspace_name", text(&dropped.keyspace)),
            ("table_name", text(&dropped.table)),
            ("number", many(dropped.number)),
            ("dropped_at", Value::Timestamp(dropped.dropped_us / 1_000)),
            ("expires_at", Value::Timestamp(dropped.expires_us / 1_000)),
            ("size_bytes", many(dropped.bytes)),
            ("statement", text(if dropped.is_truncated { "TRUNCATE" } else { "DROP" })),
        ]
    };
    stats.iter().map(record).collect()
}
