//! Virtual tables that describe this node: traces, the ring, hints, requests and settings.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use plan::{
    self, ConflictsOp, HintStats, LocalRows, NodeQuery, NodeTable, Plan, RepairStats, TableSize,
    TypeNames, records,
};
use schema::Order;
use schema::access::Rights;
use serde::Serialize;
use serde_json::{Map, Value as Json};
use types::{Consistency, Value};
use wire::{ErrorKind, ErrorReply, QueryParams, Values};

use super::Front;
use super::request::{Done, Outcome};
use super::statement::parse;

/// The time limit and the row limit of [`Front::view`].
const VIEW_TIME: Duration = Duration::from_secs(2);
const VIEW_ROWS: usize = 10_000;

/// A view could not be read from the local store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the node's store cannot be read")]
pub struct ViewFailure;

/// Statistics from the parts of the node that `front` does not depend on.
#[async_trait]
pub trait NodeViews: fmt::Debug + Send + Sync {
    /// Returns statistics on the stored hints.
    ///
    /// # Errors
    /// [`ViewFailure`].
    async fn hints(&self) -> Result<Vec<HintStats>, ViewFailure>;

    /// Returns the progress of anti-entropy.
    fn exchanges(&self) -> Vec<RepairStats>;

    /// Returns the disk usage of each table.
    fn table_sizes(&self) -> Vec<TableSize>;
}

/// The contents of a `system_views` table, for the admin API.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct View {
    /// The column names, in order.
    pub columns: Vec<&'static str>,
    /// The rows, each with all columns.
    pub rows: Vec<Map<String, Json>>,
    /// Whether `rows` is the whole table.
    pub is_complete: bool,
}

impl Front {
    /// Executes a query of a virtual table.
    pub(super) async fn node_rows(&self, query: NodeQuery) -> Result<Done, ErrorReply> {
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
            NodeTable::Hints => records::hints(&views.hints().await.map_err(ErrorReply::from)?),
            NodeTable::Repair => records::repair(&views.exchanges()),
            NodeTable::Replicas => return self.replica_rows(query).await,
            NodeTable::Ring => records::ring(&*self.snapshot()?, &cluster.alive()),
            NodeTable::Nodes => records::nodes(&*self.snapshot()?, &cluster.alive()),
            NodeTable::Requests => {
                let now = self.parts.clock.now();
                records::requests(&self.counters.requests_for_rows.shown(now))
            }
            NodeTable::Clients => records::clients(&self.parts.clients.all()),
            NodeTable::SlowQueries => records::slow_queries(&self.slow.all()),
            NodeTable::DiskUsage => records::disk_usage(&views.table_sizes()),
            NodeTable::Settings => records::settings(&self.parts.config.settings()),
            // This table is scanned in rounds; see `conflicts`.
            NodeTable::Conflicts => Vec::new(),
        };
        Ok(Outcome::Rows(query.answer(records)?).into())
    }

    /// Scans the local replica for rows with siblings, up to the limit of one page.
    pub(super) async fn conflicts(&self, mut op: ConflictsOp) -> Result<Done, ErrorReply> {
        let replica = Arc::clone(&self.parts.coordinator.replica);
        while let Some(round) = op.next_round() {
            let conflict = schema::Conflict::Siblings;
            let page = replica.fetch_range(conflict, &round.range, Order::Forward, round.rows_max);
            let page = page.map_err(|_| ErrorReply::from(ViewFailure))?;
            op.on_rows(&page.rows, page.has_more)?;
            // Let other requests on this connection and thread run.
            tokio::task::yield_now().await;
        }
        Ok(Outcome::Rows(op.finish()?).into())
    }

    /// Returns the result of `SELECT * FROM system_views.name`, or `None` if there is no such
    /// table.
    ///
    /// # Errors
    /// The error that a CQL client would get.
    pub async fn view(&self, name: &str) -> Result<Option<View>, ErrorReply> {
        let Some((name, _, columns)) = plan::views().find(|(known, ..)| *known == name) else {
            return Ok(None);
        };
        let names: Vec<&str> = columns.iter().map(|(name, _)| *name).collect();
        // Quote the names, because some are CQL keywords.
        let quoted = format!("\"{}\"", names.join("\", \""));
        let select = parse(&format!("SELECT {quoted} FROM system_views.{name}"))?;
        let until = self.parts.clock.now() + VIEW_TIME;
        let mut view = View { columns: names, rows: Vec::new(), is_complete: false };
        let mut page = None;
        loop {
            let LocalRows { rows, paging_state, .. } = self.page_of_view(&select, page).await?;
            for row in rows {
                let cells = columns.iter().zip(row).map(|((name, ty), cell)| {
                    let value = cell.and_then(|bytes| Value::decode(ty, &bytes).ok());
                    ((*name).to_owned(), value.as_ref().map_or(Json::Null, Value::to_json))
                });
                view.rows.push(cells.collect());
            }
            page = paging_state;
            view.is_complete = page.is_none();
            if page.is_none() || view.rows.len() >= VIEW_ROWS || self.parts.clock.now() >= until {
                return Ok(Some(view));
            }
        }
    }

    async fn page_of_view(
        &self,
        select: &sql::Statement,
        paging_state: Option<bytes::Bytes>,
    ) -> Result<LocalRows, ErrorReply> {
        let params = QueryParams {
            consistency: Consistency::One,
            values: Values::default(),
            skip_metadata: false,
            page_size: None,
            paging_state,
            serial_consistency: None,
            timestamp_us: None,
            overrides: None,
        };
        let snapshot = self.snapshot()?;
        let prepared = plan::prepare(select, None, &snapshot)?;
        let peer_metadata = self.parts.cluster.peer_metadata();
        // The admin port has checked its client, so these rights allow every view.
        let (names, rights) = (TypeNames::Quoted, Rights::anonymous());
        let request = self.bind_context(&params, names, &snapshot, &rights, &peer_metadata);
        let outcome = match prepared.bind(&params.values, &request)? {
            Plan::Rows(rows) => Outcome::Rows(rows),
            Plan::Node(query) => self.node_rows(*query).await?.outcome,
            Plan::Conflicts(op) => self.conflicts(*op).await?.outcome,
            _ => Outcome::Void,
        };
        match outcome {
            Outcome::Rows(rows) => Ok(rows),
            _ => Err(ErrorKind::Server.into()),
        }
    }
}

impl From<ViewFailure> for ErrorReply {
    fn from(failure: ViewFailure) -> Self {
        Self::new(ErrorKind::Server, failure.to_string())
    }
}
