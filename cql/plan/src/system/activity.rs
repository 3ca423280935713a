//! The keyspace `system_views`, as far as it shows what this node has to do: requests, slow ones, the
//! disk, and the settings it runs with. Names are Cassandra's where it has such a table.

use std::net::IpAddr;
use std::time::Duration;

use types::{Consistency, Value};

use super::table::{NodeTable, Record, Rows, SystemTable, clustering, partition, regular, text};

pub(super) const TABLES: &[SystemTable] = &[
    SystemTable {
        keyspace: "system_views",
        name: "disk_usage",
        comment: "what the rows of each table take of this node's disk, about",
        columns: &[
            partition("keyspace_name", "text"),
            partition("table_name", "text"),
            regular("mebibytes", "bigint"),
        ],
        rows: Rows::Node(NodeTable::DiskUsage),
    },
    SystemTable {
        keyspace: "system_views",
        name: "requests",
        comment: "requests of this node's clients: all since its start, and the last minute",
        columns: &[
            partition("operation", "text"),
            clustering("level", "text"),
            clustering("outcome", "text"),
            regular("p50_ms", "double"),
            regular("p99_ms", "double"),
            regular("per_second", "double"),
            regular("total", "bigint"),
        ],
        rows: Rows::Node(NodeTable::Requests),
    },
    SystemTable {
        keyspace: "system_views",
        name: "settings",
        comment: "the configuration that this node runs with",
        columns: &[partition("name", "text"), regular("value", "text")],
        rows: Rows::Node(NodeTable::Settings),
    },
    SystemTable {
        keyspace: "system_views",
        name: "slow_queries",
        comment: "the last requests of this node's clients that took longer than traces.slow",
        columns: &[
            partition("number", "bigint"),
            regular("client", "inet"),
            regular("duration_ms", "double"),
            regular("level", "text"),
            regular("started_at", "timestamp"),
            regular("statement", "text"),
        ],
        rows: Rows::Node(NodeTable::SlowQueries),
    },
];

/// Requests of one kind, at one level, that ended alike.
#[derive(Debug, Clone, PartialEq)]
pub struct RequestsShown {
    /// What was asked for.
    pub operation: &'static str,
    /// How many replicas the clients waited for.
    pub level: Consistency,
    /// How they ended.
    pub outcome: &'static str,
    /// How many there were since the start.
    pub total: u64,
    /// How many came in a second, over the last minute.
    pub per_second: f64,
    /// What half of them took at most, over the last minute; none where there were none.
    pub p50: Option<Duration>,
    /// What 99 of 100 took at most.
    pub p99: Option<Duration>,
}

/// A request that took long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlowQuery {
    /// Rises with each slow request since the node's start.
    pub number: u64,
    /// Where the client sits.
    pub client: IpAddr,
    /// How long it took.
    pub took: Duration,
    /// How many replicas the client waited for.
    pub level: Consistency,
    /// Microseconds since the Unix epoch.
    pub started_us: i64,
    /// The begin of its text.
    pub statement: String,
}

/// What a table takes of the disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableSize {
    /// The keyspace.
    pub keyspace: String,
    /// The table.
    pub table: String,
    /// About how much.
    pub bytes: u64,
}

/// A row for each kind, level and outcome that there was.
pub fn requests(shown: &[RequestsShown]) -> Vec<Record> {
    let record = |shown: &RequestsShown| {
        let mut record = vec![
            ("operation", text(shown.operation)),
            ("level", text(shown.level.to_string())),
            ("outcome", text(shown.outcome)),
            ("per_second", Value::Double(round(shown.per_second))),
            ("total", count(shown.total)),
        ];
        record.extend(shown.p50.map(|took| ("p50_ms", milliseconds(took))));
        record.extend(shown.p99.map(|took| ("p99_ms", milliseconds(took))));
        record
    };
    shown.iter().map(record).collect()
}

/// A row for each slow request that is remembered.
pub fn slow_queries(slow: &[SlowQuery]) -> Vec<Record> {
    let record = |slow: &SlowQuery| {
        vec![
            ("number", count(slow.number)),
            ("client", Value::Inet(slow.client)),
            ("duration_ms", milliseconds(slow.took)),
            ("level", text(slow.level.to_string())),
            ("started_at", Value::Timestamp(slow.started_us / 1_000)),
            ("statement", text(&slow.statement)),
        ]
    };
    slow.iter().map(record).collect()
}

/// A row for each table.
pub fn disk_usage(sizes: &[TableSize]) -> Vec<Record> {
    let record = |size: &TableSize| {
        vec![
            ("keyspace_name", text(&size.keyspace)),
            ("table_name", text(&size.table)),
            ("mebibytes", count(size.bytes.div_ceil(1 << 20))),
        ]
    };
    sizes.iter().map(record).collect()
}

/// A row for each setting.
pub fn settings(settings: &[(String, String)]) -> Vec<Record> {
    settings
        .iter()
        .map(|(name, value)| vec![("name", text(name)), ("value", text(value))])
        .collect()
}

fn milliseconds(took: Duration) -> Value {
    Value::Double(round(took.as_secs_f64() * 1e3))
}

/// To two digits behind the point: more would only look exact.
fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

fn count(count: u64) -> Value {
    Value::Bigint(count.try_into().unwrap_or(i64::MAX))
}
