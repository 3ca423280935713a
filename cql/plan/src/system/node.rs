//! Queries on the system tables that show this node's runtime state, such as traces, hints and
//! requests.
//!
//! ```text
//! SELECT --bind--> NodeQuery --(front collects records from the node)--> answer --> rows
//! ```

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

    /// Computes the result from the table's [records](super::records).
    ///
    /// # Errors
    /// Returns the error of a failed function call.
    pub fn answer(&self, records: Vec<Record>) -> Result<LocalRows, PlanError> {
        self.select.rows(records)
    }
}
