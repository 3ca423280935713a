//! The system tables: what drivers ask about the cluster and its schema.
//!
//! No row of them is stored. Most tables are a list of columns and a function that makes the rows out
//! of the metadata that the request holds and of what this node says about itself, so every node
//! answers alike, and at once, whatever level was asked for. The others show what this node does and
//! keeps (`node`). Drivers read columns by name; names and
//! types are those of Cassandra 5.0. The keyspaces list themselves, as Cassandra's do.
//!
//! Callers: `catalog` finds a table, `prepared` reads it. Pure.

mod activity;
mod bound;
mod cluster;
mod computed;
mod conflicts;
mod describe;
mod node;
mod select;
mod system_schema;
mod table;
mod traces;
mod views;
mod virtuals;

use schema::Snapshot;
use types::CqlType;

pub(super) use describe::Described as DescribedTable;
pub(super) use select::{SystemAnswer, SystemSelect};
pub(super) use table::SystemTable;

pub use activity::{RequestsShown, SlowQuery, TableSize};
pub use cluster::{CQL_VERSION, RELEASE_VERSION};
pub use conflicts::{ConflictsOp, ConflictsRound};
pub use node::NodeQuery;
pub use table::{NodeTable, Record};
pub use views::{ExchangesShown, HintsShown};

/// What the node tells of itself, as rows of the tables that show it.
pub mod records {
    pub use crate::system::activity::{disk_usage, requests, settings, slow_queries};
    pub use crate::system::traces::{events, sessions};
    pub use crate::system::views::{hints, nodes, repair, ring};
}

/// Keyspaces that users can neither make nor change. Not all of them exist.
const RESERVED: &[&str] = &[
    "system",
    "system_auth",
    "system_distributed",
    "system_schema",
    "system_traces",
    "system_views",
    "system_virtual_schema",
];

/// Every system table, by keyspace and name.
const TABLES: &[&[SystemTable]] = &[
    cluster::TABLES,
    system_schema::TABLES,
    traces::TABLES,
    virtuals::VIEWS,
    views::TABLES,
    activity::TABLES,
    virtuals::SCHEMA,
];

fn tables() -> impl Iterator<Item = &'static SystemTable> {
    TABLES.iter().copied().flatten()
}

/// Whether a keyspace is the server's own.
pub(super) fn is_system(keyspace: &str) -> bool {
    RESERVED.contains(&keyspace)
}

/// The keyspaces that the server has itself.
pub(super) fn keyspaces() -> Vec<&'static str> {
    let mut names: Vec<_> = tables().map(|table| table.keyspace).collect();
    names.dedup();
    names
}

/// Name, purpose and columns of each table of `system_views`, for operators who do not ask by SELECT.
pub fn views() -> impl Iterator<Item = (&'static str, &'static str, Vec<(&'static str, CqlType)>)> {
    let views = tables().filter(|table| table.keyspace == "system_views");
    views.map(|table| {
        let columns = table.columns.iter().map(|column| (column.name, column.kind()));
        (table.name, table.comment, columns.collect())
    })
}

/// The tables of one keyspace, virtual or not, by name.
pub(super) fn described<'a>(snapshot: &'a Snapshot, keyspace: &str) -> Vec<DescribedTable<'a>> {
    describe::of_keyspace(tables(), snapshot, keyspace)
}

/// The system table of this name.
pub(super) fn table(keyspace: &str, name: &str) -> Option<&'static SystemTable> {
    tables().find(|table| table.keyspace == keyspace && table.name == name)
}

#[cfg(test)]
mod tests;
