//! The system tables, from which drivers learn about the cluster and its schema.
//!
//! Their rows are not stored. Most tables are a column list and a function that builds the rows
//! from the request's metadata snapshot and the local node's details. So every node answers
//! immediately and in the same way, at any consistency level. The remaining tables show this node's
//! runtime state (`node`).
//!
//! Drivers read columns by name, so names and types match Cassandra 5.0. As in Cassandra, the
//! schema tables also list the system keyspaces.

mod activity;
mod auth;
mod bound;
mod change_logs;
mod cluster;
mod computed;
mod conflicts;
mod describe;
mod dropped_tables;
mod estimates;
mod events;
mod gathered;
mod indexes;
mod locks;
mod node;
mod repair_pairs;
mod replicas;
mod select;
mod staleness;
mod statistics;
mod system_schema;
mod table;
mod traces;
mod view_builds;
mod views;
mod virtuals;

use schema::Snapshot;
use schema::access::Stage;
use types::CqlType;

pub(super) use describe::{
    Described as DescribedTable, DescribedIndex, INDEX_CLASS_OPTION, of_table as described_table,
};
pub(super) use select::{SystemAnswer, SystemSelect};
pub(super) use table::{SystemTable, is_virtual};

pub use activity::{
    ConnectedClient, MemoryUse, RequestStats, RunningStatement, SlowQuery, TableSize,
};
pub use change_logs::ChangeLogStats;
pub use cluster::{CQL_VERSION, RELEASE_VERSION};
pub use conflicts::{ConflictsOp, ConflictsRound};
pub use dropped_tables::DroppedTableStats;
pub use estimates::SizeEstimate;
pub use events::ClusterEvent;
pub use gathered::{NodeRows, is_gathered};
pub use indexes::IndexStats;
pub use locks::TransactionHold;
pub use node::NodeQuery;
pub use repair_pairs::RepairPair;
pub use replicas::{CopyContent, CopyEntry, LocalCopy, NodeCopy, RowLookup};
pub use schema::access::is_system_keyspace as is_system;
pub use staleness::StalenessStats;
pub use statistics::{CallStats, UsageStats, partition_key_text};
pub use table::{Measured, NodeTable, Record};
pub use views::{HintStats, RepairStats};

/// Converts the node's runtime state into system table rows.
pub mod records {
    pub use crate::system::activity::{
        clients, disk_usage, memory, requests, settings, slow_queries, statements,
    };
    pub use crate::system::change_logs::change_logs;
    pub use crate::system::dropped_tables::dropped_tables;
    pub use crate::system::estimates::{size_estimates, table_estimates};
    pub use crate::system::events::cluster_events;
    pub use crate::system::indexes::{built_indexes, indexes};
    pub use crate::system::locks::locks;
    pub use crate::system::repair_pairs::repair_pairs;
    pub use crate::system::staleness::staleness;
    pub use crate::system::statistics::{hot_key, statement_stats, table_stats};
    pub use crate::system::traces::{events, sessions};
    pub use crate::system::view_builds::{built_views, view_build_status};
    pub use crate::system::views::{hints, nodes, repair, ring};
}

/// The system tables of every cluster, by keyspace and name.
const TABLES: &[&[SystemTable]] = &[
    indexes::SYSTEM,
    view_builds::SYSTEM,
    cluster::TABLES,
    view_builds::DISTRIBUTED,
    system_schema::TABLES,
    traces::TABLES,
    virtuals::VIEWS,
    views::TABLES,
    activity::TABLES,
    change_logs::TABLES,
    dropped_tables::TABLES,
    gathered::TABLES,
    events::TABLES,
    indexes::VIEWS,
    locks::TABLES,
    repair_pairs::TABLES,
    replicas::TABLES,
    staleness::TABLES,
    statistics::TABLES,
    virtuals::SCHEMA,
];

fn tables() -> impl Iterator<Item = &'static SystemTable> {
    TABLES.iter().copied().flatten()
}

/// Returns the system tables of a cluster. A secured one also has `system_auth`.
fn tables_of(snapshot: &Snapshot) -> impl Iterator<Item = &'static SystemTable> + use<> {
    tables().chain(if snapshot.value.access.stage == Stage::Open { &[] } else { auth::TABLES })
}

/// Returns the system keyspaces that exist.
pub(super) fn keyspaces(snapshot: &Snapshot) -> Vec<&'static str> {
    let mut names: Vec<_> = tables_of(snapshot).map(|table| table.keyspace).collect();
    names.dedup();
    names
}

/// Returns the name, description and columns of each `system_views` table, for access without CQL.
pub fn views() -> impl Iterator<Item = (&'static str, &'static str, Vec<(&'static str, CqlType)>)> {
    let views = tables().filter(|table| table.keyspace == "system_views");
    views.map(|table| {
        let columns = table.columns.iter().map(|column| (column.name, column.kind()));
        (table.name, table.comment, columns.collect())
    })
}

/// Returns the tables of a keyspace, including virtual tables, sorted by name.
pub(super) fn described<'a>(snapshot: &'a Snapshot, keyspace: &str) -> Vec<DescribedTable<'a>> {
    describe::of_keyspace(tables_of(snapshot), snapshot, keyspace)
}

/// Looks up a system table.
pub(super) fn table(
    snapshot: &Snapshot,
    keyspace: &str,
    name: &str,
) -> Option<&'static SystemTable> {
    tables_of(snapshot).find(|table| table.keyspace == keyspace && table.name == name)
}

#[cfg(test)]
mod tests;
