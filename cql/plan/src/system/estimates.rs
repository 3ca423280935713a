//! The rows of `system.size_estimates` and `system.table_estimates`.
//!
//! Spark's connector divides a table into splits of equal size by these estimates.

use std::ops::RangeInclusive;

use ring::Token;
use types::Value;

use super::table::{Record, text};

/// The estimated contents of one table in one ring partition that this node owns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SizeEstimate {
    /// The keyspace.
    pub keyspace: String,
    /// The table.
    pub table: String,
    /// The tokens of the ring partition.
    pub tokens: RangeInclusive<Token>,
    /// Whether this node is its owner in the first data center. Every data center has an owner.
    pub is_primary: bool,
    /// The number of CQL partitions.
    pub partitions: u64,
    /// Their mean size.
    pub mean_bytes: u64,
}

/// A row for each estimate.
pub fn size_estimates(estimates: &[SizeEstimate]) -> Vec<Record> {
    estimates.iter().map(record).collect()
}

/// A row for each estimate and each type of range that applies to it.
pub fn table_estimates(estimates: &[SizeEstimate]) -> Vec<Record> {
    let typed = |estimate, kind| [record(estimate), vec![("range_type", text(kind))]].concat();
    let tables = estimates.chunk_by(|a, b| (&a.keyspace, &a.table) == (&b.keyspace, &b.table));
    let rows = tables.flat_map(|of_table| {
        let local = of_table.iter().map(|it| typed(it, "local_primary"));
        local.chain(of_table.iter().filter(|it| it.is_primary).map(|it| typed(it, "primary")))
    });
    rows.collect()
}

fn record(estimate: &SizeEstimate) -> Record {
    let count = |count: u64| Value::Bigint(count.try_into().unwrap_or(i64::MAX));
    // Cassandra's ranges exclude their start. No key has the lowest token.
    let start = estimate.tokens.start().value().saturating_sub(1);
    vec![
        ("keyspace_name", text(&estimate.keyspace)),
        ("table_name", text(&estimate.table)),
        ("range_start", text(start.to_string())),
        ("range_end", text(estimate.tokens.end().to_string())),
        ("mean_partition_size", count(estimate.mean_bytes)),
        ("partitions_count", count(estimate.partitions)),
    ]
}
