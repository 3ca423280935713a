//! The web console: its files, and the cluster-wide data that it shows.
//!
//! ```text
//! sampler (every node, an hour in memory) -> activity report -> timeline -> /api/console/overview
//! keeper (copies of a few other nodes) -> kept samples ------^
//! table_usage (measured on demand) -------------------------------------> /api/console/tables
//! table_definition ---------------------------------> /api/console/tables/KEYSPACE/TABLE
//! slow_queries ---------------------------------------------------------> /api/console/slow_queries
//! statistics (views of front) ---------------------> /api/console/statements and table_stats
//! ```
//!
//! The page itself is in `console/web`. The simulation has no admin port, so none of this runs there.
//!
//! Invariant: every response names the members that it does not include.
//!
//! Invariant: all pages on a node share one cached result per route, so the work for the cluster does
//! not grow with their number.

mod activity;
mod assets;
mod backups;
mod cache;
mod keeper;
mod overview;
mod sampler;
mod slow_queries;
mod statistics;
mod table_definition;
mod table_scan;
mod table_usage;
mod timeline;

use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::routing::get;

use super::status::AdminState;
use activity::ActivityReporter;
pub(super) use activity::version_of;
use keeper::Keeper;
use overview::Overviews;
use sampler::Sampler;
use slow_queries::SlowQueries;
use statistics::SharedView;
use table_usage::TableUsage;

/// A node's part of the web console.
#[derive(Clone)]
pub struct Console {
    activity: Arc<ActivityReporter>,
    events: Arc<SharedView>,
    keeper: Arc<Keeper>,
    overviews: Arc<Overviews>,
    tables: Arc<TableUsage>,
    slow_queries: Arc<SlowQueries>,
    statements: Arc<SharedView>,
    table_stats: Arc<SharedView>,
}

impl Console {
    /// Creates the console and registers its reports. [`Self::keep_samples`] must run for the charts.
    pub fn new(state: &AdminState, admin_port: u16) -> Self {
        let sampler = Sampler::new(state.clone());
        let console = Self {
            activity: Arc::new(ActivityReporter { state: state.clone(), sampler, admin_port }),
            events: SharedView::new(state, "events"),
            keeper: Arc::new(Keeper::new(state.clone())),
            overviews: Arc::new(Overviews::new(state.clone())),
            tables: Arc::new(TableUsage::new(state.clone())),
            slow_queries: Arc::new(SlowQueries::new(state.clone())),
            statements: SharedView::new(state, "cluster_statement_stats"),
            table_stats: SharedView::new(state, "cluster_table_stats"),
        };
        state.reports.register::<activity::Activity>(&console.activity);
        state.reports.register::<backups::BackupOverview>(&console.activity);
        state.reports.register::<keeper::KeptSamples>(&console.keeper);
        state.reports.register::<table_usage::TablesReport>(&console.tables);
        state.reports.register::<slow_queries::SlowReport>(&console.slow_queries);
        console
    }

    /// Records the history of this node and of a few others. Never returns.
    pub async fn keep_samples(self) {
        tokio::join!(self.activity.sampler.run(), self.keeper.run());
    }

    /// Returns the routes of the page and of its data.
    pub(super) fn routes(self) -> Router<AdminState> {
        Router::new()
            .route("/", get(assets::page))
            .route("/console/{*path}", get(assets::file))
            .route("/api/console/events", get(statistics::serve).with_state(self.events))
            .route("/api/console/overview", get(overview::serve).with_state(self.overviews))
            .route("/api/console/statements", get(statistics::serve).with_state(self.statements))
            .route("/api/console/table_stats", get(statistics::serve).with_state(self.table_stats))
            .route("/api/console/tables", get(table_usage::serve).with_state(self.tables))
            .route("/api/console/tables/{keyspace}/{table}", get(table_definition::serve))
            .route(
                "/api/console/slow_queries",
                get(slow_queries::serve).with_state(self.slow_queries),
            )
    }
}

impl fmt::Debug for Console {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Console")
    }
}
