//! Supplies `system_views` with hint counts, repair statistics and table sizes.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use plan::{
    ChangeLogStats, ClusterEvent, DroppedTableStats, HintStats, IndexStats, RepairPair,
    RepairStats, TableSize,
};
use repair::completeness::CompletenessByPeer;
use ring::HostId;
use schema::{IndexId, Table};

use super::events::EventsReport;
use super::hints::HintsReport;
use super::repair_pairs::RootsReport;
use crate::backup::DroppedTables;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::durations::signed_micros;
use crate::front::{Coverage, NodeViews, ViewFailure};
use crate::replica::Replica;
use crate::reports::Reports;
use crate::store::engine::{Engine, Family};
use crate::upkeep::anti_entropy::{AntiEntropy, PeerRepairStatus};
use crate::upkeep::handoff::HandOffProgress;
use crate::upkeep::moves::MoveProgress;

/// The node components that `system_views` reads.
pub struct Views {
    /// The latest metadata and the set of live nodes.
    pub cluster: Arc<Cluster>,
    /// The storage engine.
    pub engine: Arc<dyn Engine>,
    /// The local replica.
    pub replica: Arc<Replica>,
    /// Requests the reports of other members.
    pub reports: Arc<Reports>,
    /// The progress of hinted handoff.
    pub handoff: Arc<HandOffProgress>,
    /// The progress of streaming ring partitions to this node.
    pub moves: Arc<MoveProgress>,
    /// The anti-entropy service.
    pub anti_entropy: Arc<AntiEntropy>,
    /// The rows of truncated and dropped tables.
    pub dropped: Arc<DroppedTables>,
    /// The runtime for scans, which must not block a request thread.
    pub upkeep: tokio::runtime::Handle,
    /// The clock for handoff estimates.
    pub clock: Arc<dyn Clock>,
}

impl Views {
    /// Makes these views the source of this node's reports on its store and its events.
    pub fn register(self) -> Arc<Self> {
        let views = Arc::new(self);
        views.reports.register::<HintsReport>(&views);
        views.reports.register::<RootsReport>(&views);
        views.reports.register::<EventsReport>(&views);
        views.reports.register::<super::restore::OccupiedTables>(&views);
        views.reports.register::<super::moves::Obstacles>(&views);
        views.reports.register::<super::outage::Recovering>(&views);
        views.reports.register::<crate::membership::reports::Downtime>(&views);
        views
    }
}

impl fmt::Debug for Views {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Views")
    }
}

#[async_trait]
impl NodeViews for Views {
    fn hints(&self) -> Vec<HintStats> {
        let pending = self.replica.commits().hints().pending();
        let snapshot = self.cluster.snapshot();
        let (alive, progress) = (self.cluster.alive(), self.handoff.targets());
        let now = self.clock.now();
        let shown = |(host, pending): (HostId, u64)| {
            let progress = progress.get(&host);
            let left = progress.and_then(|progress| progress.time_left(pending, now));
            HintStats {
                host,
                address: snapshot.as_ref().and_then(|it| Some(it.member(host)?.internode)),
                is_up: alive.contains(&host),
                pending,
                delivered: progress.map_or(0, |progress| progress.delivered),
                is_stuck: progress.is_some_and(|progress| progress.is_stuck),
                seconds_left: left.map(|left| left.as_secs_f64()),
            }
        };
        pending.into_iter().map(shown).collect()
    }

    async fn events(&self) -> (Vec<ClusterEvent>, Coverage) {
        self.gather_events().await
    }

    fn exchanges(&self) -> Vec<RepairStats> {
        let snapshot = self.cluster.snapshot();
        let shown = |exchanges: PeerRepairStatus| {
            let (keyspace, table) = exchanges.table.split_once('.')?;
            let host = HostId(exchanges.peer.parse().ok()?);
            Some(RepairStats {
                keyspace: keyspace.to_owned(),
                table: table.to_owned(),
                host: host.0,
                address: snapshot.as_ref().and_then(|it| Some(it.member(host)?.internode)),
                partitions: exchanges.partitions,
                complete: exchanges.complete,
                oldest_seconds: exchanges.oldest_s,
                differences: exchanges.differences,
                failure: exchanges.failure,
            })
        };
        self.anti_entropy.exchanges().into_iter().filter_map(shown).collect()
    }

    async fn repair_pairs(&self, tables: Vec<Arc<Table>>) -> (Vec<RepairPair>, Coverage) {
        self.compare_roots(tables).await
    }

    fn completeness(&self) -> CompletenessByPeer {
        self.anti_entropy.completeness()
    }

    async fn table_sizes(&self) -> Vec<TableSize> {
        let Some(snapshot) = self.cluster.snapshot() else { return Vec::new() };
        let mut sizes = Vec::new();
        for entry in snapshot.keyspaces.values() {
            for table in entry.tables.values() {
                let (bytes, _) = measure_table(self.engine.as_ref(), table).await;
                let (keyspace, table) = (table.keyspace.clone(), table.name.clone());
                sizes.push(TableSize { keyspace, table, bytes });
            }
        }
        sizes
    }

    fn indexes(&self) -> Vec<IndexStats> {
        let Some(snapshot) = self.cluster.snapshot() else { return Vec::new() };
        let tables = snapshot.keyspaces.values().flat_map(|entry| entry.tables.values());
        let stats = |table: &Table, id: IndexId, name: &str, column: Option<String>| {
            let state = self.replica.indexes().state(table.table_epoch(), id);
            IndexStats {
                keyspace: table.keyspace.clone(),
                index: name.to_owned(),
                table: table.name.clone(),
                column,
                is_building: !state.is_built,
                progress: state.progress,
                entries: state.entries,
                size_bytes: state.bytes,
                stale_entries_removed: state.removed,
            }
        };
        let mut all = Vec::new();
        for table in tables {
            for index in &table.indexes {
                let column = table.indexed_column(index).map(|it| it.name.clone());
                all.push(stats(table, index.id, &index.name, column));
            }
            all.extend(table.views.iter().map(|view| stats(table, view.id, &view.name, None)));
        }
        all
    }

    async fn dropped_tables(&self) -> Result<Vec<DroppedTableStats>, ViewFailure> {
        let keep_us = signed_micros(self.dropped.keep);
        let mut tables = Vec::new();
        for (record, sizes) in self.dropped.measured_records().await.map_err(|_| ViewFailure)? {
            for (table, bytes) in record.tables.into_iter().zip(sizes) {
                tables.push(DroppedTableStats {
                    keyspace: table.keyspace,
                    table: table.name,
                    number: record.number,
                    is_truncated: table.is_truncated,
                    dropped_us: record.dropped_us,
                    expires_us: record.dropped_us.saturating_add(keep_us),
                    bytes,
                });
            }
        }
        tables.sort_by_cached_key(|stats| (stats.keyspace.clone(), stats.table.clone()));
        Ok(tables)
    }

    async fn change_logs(&self) -> Result<Vec<ChangeLogStats>, ViewFailure> {
        let Some(snapshot) = self.cluster.snapshot() else { return Ok(Vec::new()) };
        let mut logs = Vec::new();
        for entry in snapshot.keyspaces.values() {
            for table in entry.tables.values() {
                if !table.has_cdc_option() {
                    continue;
                }
                let log = snapshot.value.change_logs.of(table.id);
                let id = log.map(|log| log.id);
                let read = move |it: &Replica| id.map(|id| it.change_log_stats(id)).transpose();
                let stats = self.replica.read_in_pool(read).await.map_err(|_| ViewFailure)?;
                logs.push(ChangeLogStats {
                    keyspace: table.keyspace.clone(),
                    table: table.name.clone(),
                    is_active: log.is_some_and(|log| log.is_confirmed),
                    bytes: stats.as_ref().map_or(0, |stats| stats.bytes),
                    oldest_us: stats.and_then(|stats| stats.oldest_us?.try_into().ok()),
                });
            }
        }
        Ok(logs)
    }
}

/// Returns the size of a table in SSTables and memtables, and the number of rows read for it.
pub(super) async fn measure_table(engine: &dyn Engine, table: &Table) -> (u64, usize) {
    let epoch = table.table_epoch();
    let (in_memtables, rows_read) = engine.maintenance().memtable_bytes_of(epoch);
    let bytes =
        in_memtables.saturating_add(engine.maintenance().bytes_of(Family::Rows, &epoch.range()));
    if rows_read > 0 {
        tokio::task::yield_now().await;
    }
    (bytes, rows_read)
}
