//! `/api/console/tables`: each table's size and rows with siblings, over all nodes.
//!
//! A node measures its tables only on request. It reuses the result for a time that grows with the
//! work done and with the number of members, which bounds the cost for the whole cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::MissingNode;
use async_trait::async_trait;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use schema::{Conflict, KeyRange, Snapshot, Table, TableId};
use serde::{Deserialize, Serialize};

use super::cache::Cached;
use super::table_scan::{SEEK_WORK, SiblingCounts, count_siblings};
use crate::admin::status::AdminState;
use crate::admin::views::measure_table;
use crate::reports::{Report, Reporter};

/// A measurement is reused this long per unit of work and per member. A unit takes about 2 µs, so
/// all members together measure for about 0.5 % of the time.
const LIFETIME_PER_WORK: Duration = Duration::from_micros(400);
const LIFETIME_MIN: Duration = Duration::from_secs(4);
const LIFETIME_MAX: Duration = Duration::from_mins(5);

/// Reading this many rows of a memtable is one unit of work.
const MEMTABLE_ROWS_PER_WORK: usize = 8;

/// One node's measurement of its tables.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct TablesReport {
    /// The time of the measurement, in microseconds since the Unix epoch.
    measured_us: i64,
    /// The tables that have anything to report.
    tables: BTreeMap<TableId, Usage>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Usage {
    bytes: u64,
    siblings: SiblingCounts,
}

impl Report for TablesReport {
    const NAME: &'static str = "console-tables/1";
    type Query = ();
}

/// Measures this node's tables, and adds up the measurements of all nodes.
pub(super) struct TableUsage {
    state: AdminState,
    local: Cached<Result<TablesReport, String>>,
    cluster: Cached<Body>,
}

#[derive(Serialize)]
struct Body {
    /// The time of the oldest measurement, in milliseconds since the Unix epoch.
    measured_ms: Option<i64>,
    tables: Vec<TableRow>,
    missing: Vec<MissingNode>,
}

#[derive(Serialize)]
struct TableRow {
    keyspace: String,
    table: String,
    conflict: &'static str,
    partition_key: Vec<String>,
    clustering_key: Vec<String>,
    /// The size in the SSTables and memtables of all replicas.
    bytes: u64,
    rows_with_siblings: u64,
    most_siblings: usize,
    /// Whether the count of siblings covers only a part of the table.
    is_partial: bool,
}

pub(super) async fn serve(State(usage): State<Arc<TableUsage>>) -> Response {
    let gather = async { (usage.gather().await, LIFETIME_MIN) };
    Json(usage.cluster.get(usage.state.clock.as_ref(), gather).await).into_response()
}

#[async_trait]
impl Reporter<TablesReport> for TableUsage {
    async fn report(&self, (): ()) -> Result<TablesReport, String> {
        let measure = async {
            match self.measure().await {
                Ok((report, lifetime)) => (Ok(report), lifetime),
                Err(error) => (Err(error), LIFETIME_MIN),
            }
        };
        Result::clone(&*self.local.get(self.state.clock.as_ref(), measure).await)
    }
}

impl TableUsage {
    pub(super) fn new(state: AdminState) -> Self {
        Self { state, local: Cached::default(), cluster: Cached::default() }
    }

    /// Measures the local tables, and returns how long the result is to be reused.
    async fn measure(&self) -> Result<(TablesReport, Duration), String> {
        let snapshot = self.state.cluster.snapshot().ok_or("no cluster metadata yet")?;
        let (engine, measured_us) = (self.state.engine.as_ref(), self.state.clock.wall_us());
        let with_siblings = tables(&snapshot).filter(|it| it.conflict != Conflict::Lww);
        let ranges = with_siblings.map(|table| (Arc::clone(table), range_of(table))).collect();
        let partitions = snapshot.ring.partitions();
        let counted = self.state.replica.read_in_pool(move |replica| {
            count_siblings(replica.engine().as_ref(), ranges, partitions, measured_us)
        });
        let (mut siblings, mut work) = counted.await.map_err(|error| error.to_string())?;
        let mut report = TablesReport { measured_us, tables: BTreeMap::new() };
        for table in tables(&snapshot).collect::<Vec<_>>() {
            let (bytes, rows_read) = measure_table(engine, table).await;
            work += SEEK_WORK + rows_read / MEMTABLE_ROWS_PER_WORK;
            let usage = Usage { bytes, siblings: siblings.remove(&table.id).unwrap_or_default() };
            if usage != Usage::default() {
                report.tables.insert(table.id, usage);
            }
        }
        let work = u32::try_from(work * snapshot.value.members.len()).unwrap_or(u32::MAX);
        Ok((report, (LIFETIME_PER_WORK * work).clamp(LIFETIME_MIN, LIFETIME_MAX)))
    }

    async fn gather(&self) -> Body {
        let gathered = self.state.reports.gather::<TablesReport>(&()).await;
        let mut sums: BTreeMap<TableId, Usage> = BTreeMap::new();
        for (table, usage) in gathered.reports.iter().flat_map(|(_, report)| &report.tables) {
            let sum = sums.entry(*table).or_default();
            sum.bytes = sum.bytes.saturating_add(usage.bytes);
            sum.siblings.merge(&usage.siblings);
        }
        let snapshot = self.state.cluster.snapshot();
        let rows = snapshot.iter().flat_map(|snapshot| tables(snapshot));
        let rows = rows.map(|table| row(table, &sums.remove(&table.id).unwrap_or_default()));
        Body {
            measured_ms: gathered.reports.iter().map(|(_, it)| it.measured_us / 1_000).min(),
            tables: rows.collect(),
            missing: gathered.missing.iter().map(MissingNode::from).collect(),
        }
    }
}

fn tables(snapshot: &Snapshot) -> impl Iterator<Item = &Arc<Table>> {
    snapshot.keyspaces.values().flat_map(|entry| entry.tables.values())
}

fn range_of(table: &Table) -> KeyRange {
    table.table_epoch().range()
}

fn row(table: &Table, usage: &Usage) -> TableRow {
    TableRow {
        keyspace: table.keyspace.clone(),
        table: table.name.clone(),
        conflict: table.conflict.name(),
        partition_key: table.partition_key().map(|column| column.name.clone()).collect(),
        clustering_key: table.clustering_key().map(|column| column.name.clone()).collect(),
        bytes: usage.bytes,
        rows_with_siblings: usage.siblings.rows.values().sum(),
        most_siblings: usage.siblings.most,
        is_partial: usage.siblings.is_partial,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_never_changes() {
        let siblings = SiblingCounts { rows: [(4, 5)].into(), most: 6, is_partial: true };
        let tables = [(TableId(2), Usage { bytes: 3, siblings })].into();
        let encoded = postcard::to_stdvec(&TablesReport { measured_us: 1, tables }).unwrap();
        assert_eq!(encoded, [2, 1, 2, 3, 1, 4, 5, 6, 1]);
    }
}
