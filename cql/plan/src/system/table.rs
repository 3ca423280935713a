//! The definition of a system table: its columns and the source of its rows.

use std::collections::BTreeMap;

use ring::HostId;
use schema::{PeerMetadata, Snapshot};
use types::{CqlType, Value};

use crate::context::{ClientDriver, LocalNode};

/// A table that this node serves locally.
#[derive(Debug)]
pub(crate) struct SystemTable {
    pub(crate) keyspace: &'static str,
    pub(crate) name: &'static str,
    pub(super) comment: &'static str,
    pub(super) columns: &'static [SystemColumn],
    pub(super) rows: Rows,
}

/// Where the rows of a system table come from.
#[derive(Debug, Clone, Copy)]
pub(super) enum Rows {
    /// A function of the cluster metadata.
    Of(fn(&View<'_>) -> Vec<Record>),
    /// This node's runtime state.
    Node(NodeTable),
}

/// A column of a system table.
#[derive(Debug, Clone, Copy)]
pub(super) struct SystemColumn {
    pub(super) name: &'static str,
    pub(super) part: Part,
    /// The type in CQL syntax.
    pub(super) ty: &'static str,
    /// Whether it was added to a released table, and so comes last in `SELECT *`.
    pub(super) is_appended: bool,
}

/// A column's role in the primary key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Partition,
    Clustering,
    Regular,
}

/// The inputs from which system table rows are built.
pub(super) struct View<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) driver: ClientDriver,
    pub(super) local: &'a LocalNode,
    pub(super) peer_metadata: &'a BTreeMap<HostId, PeerMetadata>,
    /// Every system table of the cluster.
    pub(super) own: Vec<&'static SystemTable>,
    /// Whether the client may see password hashes.
    pub(super) shows_hashes: bool,
}

impl View<'_> {
    /// Formats a type name as the requesting client expects it.
    pub(super) fn type_name(&self, kind: &str) -> String {
        match self.driver {
            ClientDriver::Rust => kind.replace('"', ""),
            ClientDriver::NodeJs | ClientDriver::Other => kind.to_owned(),
        }
    }

    /// Every system table, by keyspace and name.
    pub(super) fn own_tables(&self) -> impl Iterator<Item = &'static SystemTable> {
        self.own.iter().copied()
    }
}

/// The non-null cells of a row, by column name.
pub type Record = Vec<(&'static str, Value)>;

/// One row with a cell for each column of its table.
pub(super) type Cells = Vec<Option<Vec<u8>>>;

/// A system table whose rows come from the node's runtime state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeTable {
    /// `system.size_estimates`.
    SizeEstimates,
    /// `system.table_estimates`.
    TableEstimates,
    /// `system."IndexInfo"`.
    BuiltIndexes,
    /// `system.built_views`.
    BuiltViews,
    /// `system_distributed.view_build_status`.
    ViewBuildStatus,
    /// `system_traces.sessions`.
    TraceSessions,
    /// `system_traces.events`.
    TraceEvents,
    /// `system_views.ring`.
    Ring,
    /// `system_views.nodes`.
    Nodes,
    /// `system_views.change_logs`.
    ChangeLogs,
    /// `system_views.dropped_tables`.
    DroppedTables,
    /// `system_views.events`.
    Events,
    /// `system_views.hints`.
    Hints,
    /// `system_views.indexes`.
    Indexes,
    /// `system_views.locks`.
    Locks,
    /// `system_views.repair`.
    Repair,
    /// `system_views.repair_pairs`.
    RepairPairs,
    /// `system_views.cluster_NAME`: the rows of the view with this name from all members.
    Cluster(&'static str),
    /// `system_views.staleness`.
    Staleness,
    /// `system_views.cluster_staleness`.
    ClusterStaleness,
    /// A view of request statistics.
    Statistics {
        /// What its rows are about.
        of: Measured,
        /// Whether it adds up all members.
        is_cluster: bool,
    },
    /// `system_views.conflicts`.
    Conflicts,
    /// `system_views.replicas`.
    Replicas,
    /// `system_views.requests`.
    Requests,
    /// `system_views.clients`.
    Clients,
    /// `system_views.slow_queries`.
    SlowQueries,
    /// `system_views.statements`.
    Statements,
    /// `system_views.memory`.
    Memory,
    /// `system_views.disk_usage`.
    DiskUsage,
    /// `system_views.settings`.
    Settings,
}

/// What the rows of a view of request statistics are about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Measured {
    /// `system_views.statement_stats`.
    Statements,
    /// `system_views.table_stats`.
    Tables,
    /// `system_views.hot_keys`.
    Keys,
}

impl SystemColumn {
    pub(super) fn kind(&self) -> CqlType {
        self.ty.parse().expect("the types of the system tables are well-formed")
    }
}

impl SystemTable {
    /// Whether the table is in a virtual keyspace.
    pub(super) fn is_virtual(&self) -> bool {
        is_virtual(self.keyspace)
    }
}

/// Whether drivers treat a system keyspace as virtual.
pub(crate) fn is_virtual(keyspace: &str) -> bool {
    matches!(keyspace, "system_views" | "system_virtual_schema")
}

pub(super) const fn partition(name: &'static str, ty: &'static str) -> SystemColumn {
    SystemColumn { part: Part::Partition, ..regular(name, ty) }
}

pub(super) const fn clustering(name: &'static str, ty: &'static str) -> SystemColumn {
    SystemColumn { part: Part::Clustering, ..regular(name, ty) }
}

pub(super) const fn regular(name: &'static str, ty: &'static str) -> SystemColumn {
    SystemColumn { name, part: Part::Regular, ty, is_appended: false }
}

pub(super) const fn appended(name: &'static str, ty: &'static str) -> SystemColumn {
    SystemColumn { is_appended: true, ..regular(name, ty) }
}

pub(super) fn text(text: impl Into<String>) -> Value {
    Value::Text(text.into())
}

/// Builds a `map<text, text>` value.
pub(super) fn text_map<'a>(pairs: impl IntoIterator<Item = (&'a str, String)>) -> Value {
    Value::Map(pairs.into_iter().map(|(key, value)| (text(key), text(value))).collect())
}

/// The row source of an empty table.
pub(super) fn none(_: &View<'_>) -> Vec<Record> {
    Vec::new()
}
