//! The `system_views` tables about staleness: how soon after a write each replica has it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use ring::HostId;
use types::{Consistency, Value};

use super::table::{
    NodeTable, Record, Rows, SystemColumn, SystemTable, clustering, partition, regular, text,
};

pub(super) const TABLES: &[SystemTable] = &[
    SystemTable {
        keyspace: "system_views",
        name: "cluster_staleness",
        comment: "how soon each replica had the writes of the last minute, measured by all nodes",
        columns: COLUMNS,
        rows: Rows::Node(NodeTable::ClusterStaleness),
    },
    SystemTable {
        keyspace: "system_views",
        name: "staleness",
        comment: "how soon each replica had the writes that this node sent in the last minute",
        columns: COLUMNS,
        rows: Rows::Node(NodeTable::Staleness),
    },
];

const COLUMNS: &[SystemColumn] = &[
    partition("host_id", "uuid"),
    clustering("level", "text"),
    regular("address", "inet"),
    regular("complete_as_of", "timestamp"),
    regular("delays_us", "frozen<map<bigint, bigint>>"),
    regular("fresh_at_once", "bigint"),
    regular("hints_pending", "bigint"),
    regular("missed", "bigint"),
    regular("p50_ms", "double"),
    regular("p999_ms", "double"),
    regular("p99_ms", "double"),
    regular("port", "int"),
    regular("writes", "bigint"),
];

/// The staleness of one replica for the writes at one consistency level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StalenessStats {
    /// The replica.
    pub host: HostId,
    /// Its internode address.
    pub address: SocketAddr,
    /// The level of the writes, or `None` in the only row of a replica without recent writes.
    pub level: Option<Consistency>,
    /// The number of writes.
    pub writes: u64,
    /// How many of them the replica acknowledged before their answer.
    pub fresh: u64,
    /// How many it acknowledged later, by the upper bound of the delay in microseconds.
    pub late_us: BTreeMap<u64, u64>,
    /// How many it did not acknowledge.
    pub missed: u64,
    /// The p50, p99 and p99.9 of the delay. Each is `None` if too many writes were missed.
    pub quantiles: [Option<Duration>; 3],
    /// The number of hints that wait for the replica.
    pub hints_pending: u64,
    /// The time up to which the replica is known to have all writes, in microseconds since the Unix
    /// epoch.
    pub complete_as_of_us: Option<i64>,
}

/// A row for each replica and level.
pub fn staleness(stats: &[StalenessStats]) -> Vec<Record> {
    let bigint = |number: u64| Value::Bigint(number.try_into().unwrap_or(i64::MAX));
    let record = |stats: &StalenessStats| {
        let late = stats.late_us.iter().map(|(bound, count)| (bigint(*bound), bigint(*count)));
        let mut record = vec![
            ("host_id", Value::Uuid(stats.host.0)),
            ("level", text(stats.level.map_or("none", Consistency::name))),
            ("address", Value::Inet(stats.address.ip())),
            ("port", Value::Int(stats.address.port().into())),
            ("delays_us", Value::Map(late.collect())),
            ("fresh_at_once", bigint(stats.fresh)),
            ("hints_pending", bigint(stats.hints_pending)),
            ("missed", bigint(stats.missed)),
            ("writes", bigint(stats.writes)),
        ];
        for (column, delay) in ["p50_ms", "p99_ms", "p999_ms"].into_iter().zip(stats.quantiles) {
            let ms = delay.map(|delay| (delay.as_secs_f64() * 1e6).round() / 1e3);
            record.extend(ms.map(|ms| (column, Value::Double(ms))));
        }
        let complete = stats.complete_as_of_us.map(|us| Value::Timestamp(us.div_euclid(1_000)));
        record.extend(complete.map(|time| ("complete_as_of", time)));
        record
    };
    stats.iter().map(record).collect()
}
