//! `system_views.change_logs`: the size and the oldest entry of this node's change logs.

use types::Value;

use super::table::{NodeTable, Record, Rows, SystemTable, clustering, partition, regular, text};
use super::views::many;

pub(super) const TABLES: &[SystemTable] = &[SystemTable {
    keyspace: "system_views",
    name: "change_logs",
    comment: "the size and the oldest entry of each table's change log on this node",
    columns: &[
        partition("keyspace_name", "text"),
        clustering("table_name", "text"),
        regular("is_active", "boolean"),
        regular("oldest_entry_at", "timestamp"),
        regular("size_bytes", "bigint"),
    ],
    rows: Rows::Node(NodeTable::ChangeLogs),
}];

/// The change log of one table with `cdc = true` on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeLogStats {
    /// The keyspace.
    pub keyspace: String,
    /// The table.
    pub table: String,
    /// Whether all members write the log.
    pub is_active: bool,
    /// The uncompressed size of the entries.
    pub bytes: u64,
    /// When the oldest entry was logged, in microseconds since the Unix epoch.
    pub oldest_us: Option<i64>,
}

/// A row of `system_views.change_logs` for each table.
pub fn change_logs(stats: &[ChangeLogStats]) -> Vec<Record> {
    let record = |log: &ChangeLogStats| {
        let mut record = vec![
            ("keyspace_name", text(&log.keyspace)),
            ("table_name", text(&log.table)),
            ("is_active", Value::Boolean(log.is_active)),
            ("size_bytes", many(log.bytes)),
        ];
        record.extend(log.oldest_us.map(|us| ("oldest_entry_at", Value::Timestamp(us / 1_000))));
        record
    };
    stats.iter().map(record).collect()
}
