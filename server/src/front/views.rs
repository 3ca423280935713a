//! Virtual tables that describe this node: traces, the ring, hints, requests and settings.

mod gathered;
mod read;

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use plan::{
    ChangeLogStats, ClusterEvent, ConflictsOp, DroppedTableStats, HintStats, IndexStats, LocalRows,
    NodeQuery, NodeTable, RepairPair, RepairStats, TableSize, records,
};
use repair::completeness::CompletenessByPeer;
use schema::{Order, Table};
use wire::{ErrorKind, ErrorReply};

pub use self::gathered::{Coverage, ViewQuery, ViewRows};
use super::Front;
use super::request::{Done, Outcome};
use crate::config::ByteSize;
use crate::memory::{MemoryUse, resident_bytes};

/// A view could not be read from the local store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the node's store cannot be read")]
pub struct ViewFailure;

/// Statistics from the parts of the node that `front` does not depend on.
#[async_trait]
pub trait NodeViews: fmt::Debug + Send + Sync {
    /// Returns statistics on the stored hints.
    fn hints(&self) -> Vec<HintStats>;

    /// Returns the recent events of all members, newest first.
    async fn events(&self) -> (Vec<ClusterEvent>, Coverage);

    /// Returns the progress of anti-entropy.
    fn exchanges(&self) -> Vec<RepairStats>;

    /// Compares the Merkle roots of these tables on all their replicas. Repairs nothing.
    async fn repair_pairs(&self, tables: Vec<Arc<Table>>) -> (Vec<RepairPair>, Coverage);

    /// Returns the times up to which this node and each peer have each other's writes.
    fn completeness(&self) -> CompletenessByPeer;

    /// Returns the size of each table, in SSTables and memtables.
    async fn table_sizes(&self) -> Vec<TableSize>;

    /// Returns the state of each secondary index and materialized view on this node.
    fn indexes(&self) -> Vec<IndexStats>;

    /// Returns the truncated and dropped tables whose rows this node keeps, ordered by name.
    ///
    /// # Errors
    /// [`ViewFailure`].
    async fn dropped_tables(&self) -> Result<Vec<DroppedTableStats>, ViewFailure>;

    /// Returns this node's change log of each table with `cdc = true`, ordered by name.
    ///
    /// # Errors
    /// [`ViewFailure`].
    async fn change_logs(&self) -> Result<Vec<ChangeLogStats>, ViewFailure>;
}

impl Front {
    /// Executes a query of a virtual table.
    pub(super) async fn node_rows(&self, query: NodeQuery) -> Result<Done, ErrorReply> {
        if query.table() == NodeTable::Replicas {
            return self.replica_rows(query).await;
        }
        let (rows, coverage) = self.query_view(query).await?;
        Ok(Done { warnings: coverage.warnings(), ..Outcome::Rows(rows).into() })
    }

    /// Returns the result of a query, and what it lacks if it is about the whole cluster.
    async fn query_view(&self, query: NodeQuery) -> Result<(LocalRows, Coverage), ErrorReply> {
        let (views, cluster) = (&self.parts.views, &self.parts.cluster);
        let (table, named) = (query.table(), query.sessions());
        let records = match table {
            NodeTable::SizeEstimates | NodeTable::TableEstimates => {
                let snapshot = self.snapshot()?;
                let tables = query.selected_tables(&snapshot);
                let estimates = self.size_estimates(&snapshot, tables).await?;
                match table {
                    NodeTable::SizeEstimates => records::size_estimates(&estimates),
                    _ => records::table_estimates(&estimates),
                }
            }
            NodeTable::TraceSessions | NodeTable::TraceEvents => {
                let mut traces = self.traces(named).await;
                traces.retain(|trace| query.may_read(trace));
                match table {
                    NodeTable::TraceSessions => records::sessions(&traces),
                    _ => records::events(&traces),
                }
            }
            NodeTable::Hints => records::hints(&views.hints()),
            NodeTable::Repair => records::repair(&views.exchanges()),
            NodeTable::RepairPairs => {
                let tables = query.named_tables(&*self.snapshot()?);
                let (pairs, coverage) = views.repair_pairs(tables).await;
                return Ok((query.answer(records::repair_pairs(&pairs))?, coverage));
            }
            NodeTable::Events => {
                let (events, coverage) = views.events().await;
                return Ok((query.answer(records::cluster_events(&events))?, coverage));
            }
            NodeTable::Cluster(view) => {
                let (nodes, coverage) = self.gather_view(view, query.table_filters()).await;
                let nodes = nodes.into_iter().map(|(_, rows)| rows).collect();
                return Ok((query.answer_of_nodes(nodes)?, coverage));
            }
            NodeTable::ViewBuildStatus => {
                let (nodes, coverage) = self.gather_view("indexes", query.table_filters()).await;
                return Ok((query.answer(records::view_build_status(&nodes))?, coverage));
            }
            NodeTable::Staleness | NodeTable::ClusterStaleness => {
                return self.staleness_rows(query).await;
            }
            NodeTable::Statistics { of, is_cluster } => {
                return self.statistics_rows(query, of, is_cluster).await;
            }
            NodeTable::Ring => records::ring(&*self.snapshot()?, &cluster.alive()),
            NodeTable::Nodes => records::nodes(&*self.snapshot()?, &cluster.alive(), |host| {
                let history = cluster.history_of(host);
                (history.name, history.version, history.down_since_ms)
            }),
            NodeTable::Requests => {
                let now = self.parts.clock.now();
                records::requests(&self.counters.requests_for_rows.shown(now))
            }
            NodeTable::Clients => records::clients(&self.parts.clients.all()),
            NodeTable::SlowQueries => records::slow_queries(&self.slow.all()),
            NodeTable::Statements => records::statements(&self.running.all(self.parts.clock.now())),
            NodeTable::Memory => records::memory(&self.memory_use()),
            NodeTable::DiskUsage => records::disk_usage(&views.table_sizes().await),
            NodeTable::Indexes => records::indexes(&views.indexes()),
            NodeTable::BuiltIndexes => records::built_indexes(&views.indexes()),
            NodeTable::BuiltViews => records::built_views(&views.indexes()),
            NodeTable::ChangeLogs => records::change_logs(&views.change_logs().await?),
            NodeTable::DroppedTables => records::dropped_tables(&views.dropped_tables().await?),
            NodeTable::Locks => {
                let holds = self.parts.serial.stored_holds().await.ok_or(ViewFailure)?;
                records::locks(&*self.snapshot()?, &holds, self.parts.clock.wall_us())
            }
            NodeTable::Settings => records::settings(&self.parts.config.settings()),
            // These tables have their own paths; see `conflicts` and `replica_rows`.
            NodeTable::Conflicts | NodeTable::Replicas => Vec::new(),
        };
        Ok((query.answer(records)?, Coverage::default()))
    }

    /// Returns the state of the process's memory, and of each part of the budget.
    pub fn memory_use(&self) -> Vec<MemoryUse> {
        let (replica, config) = (&self.parts.coordinator.replica, &self.parts.config);
        let limit = config.node.memory_bytes.map_or(0, ByteSize::as_len);
        let process = resident_bytes().map(|used| MemoryUse::of_cache("process", used, limit));
        let indexes = replica.indexes().all();
        let vectors =
            indexes.iter().filter_map(|it| Some(it.vectors.load().as_ref()?.bytes())).sum();
        let vectors = MemoryUse::of_cache("vectors", vectors, self.parts.sizes.vectors);
        let caches = replica.caches().into_iter().chain([vectors, self.statements.memory()]);
        process.into_iter().chain(caches).chain(replica.memory().parts()).collect()
    }

    /// Scans the local replica for rows with siblings, up to the limit of one page.
    pub(super) async fn conflicts(&self, op: ConflictsOp) -> Result<Done, ErrorReply> {
        Ok(Outcome::Rows(self.scan_conflicts(op).await?).into())
    }

    async fn scan_conflicts(&self, mut op: ConflictsOp) -> Result<LocalRows, ErrorReply> {
        let replica = Arc::clone(&self.parts.coordinator.replica);
        while let Some(round) = op.next_round() {
            let (range, rows_max) = (round.range.clone(), round.rows_max);
            let conflict = schema::Conflict::Siblings;
            let page =
                replica.read(move |it| it.fetch_range(conflict, &range, Order::Forward, rows_max));
            let page = page.await;
            let page = page.map_err(|_| ErrorReply::from(ViewFailure))?;
            op.on_rows(&page.rows, page.has_more)?;
            // Let other requests on this connection and thread run.
            tokio::task::yield_now().await;
        }
        Ok(op.finish()?)
    }
}

impl From<ViewFailure> for ErrorReply {
    fn from(failure: ViewFailure) -> Self {
        Self::new(ErrorKind::Server, failure.to_string())
    }
}
