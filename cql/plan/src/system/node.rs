//! Queries on the system tables that show this node's runtime state, such as traces, hints and
//! requests.
//!
//! ```text
//! SELECT --bind--> NodeQuery --(front collects records from the node)--> answer --> rows
//! ```

use std::sync::Arc;

use schema::{Snapshot, Table};
use uuid::Uuid;

use super::bound::BoundSelect;
use super::table::{NodeTable, Record};
use crate::error::PlanError;
use crate::rows::LocalRows;

/// A SELECT whose rows come from the node's runtime state.
#[derive(Debug, Clone)]
pub struct NodeQuery {
    table: NodeTable,
    select: BoundSelect,
}

impl NodeQuery {
    pub(super) fn new(table: NodeTable, select: BoundSelect) -> Self {
        Self { table, select }
    }

    /// The table that is queried.
    pub fn table(&self) -> NodeTable {
        self.table
    }

    /// Returns the trace session ids that the query selects, or `None` if it selects all.
    pub fn sessions(&self) -> Option<Vec<Uuid>> {
        let named = self.select.allowed("session_id")?.iter();
        Some(named.filter_map(|bytes| Uuid::from_slice(bytes).ok()).collect())
    }

    /// Returns the user tables about which the query may select rows.
    pub fn selected_tables(&self, snapshot: &Snapshot) -> Vec<Arc<Table>> {
        let allows = |column, name: &str| {
            self.select.allowed(column).is_none_or(|allowed| allowed.contains(name.as_bytes()))
        };
        let tables = snapshot.keyspaces.values().flat_map(|keyspace| keyspace.tables.values());
        let selected = tables
            .filter(|it| allows("keyspace_name", &it.keyspace) && allows("table_name", &it.name));
        selected.cloned().collect()
    }

    /// Computes the result from the table's [records](super::records).
    ///
    /// # Errors
    /// Returns the error of a failed function call.
    pub fn answer(&self, records: Vec<Record>) -> Result<LocalRows, PlanError> {
        self.select.rows(records)
    }
}
