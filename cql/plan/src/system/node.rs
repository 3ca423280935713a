//! Tables that show what this node does and keeps: traces, hints, requests, rows with siblings.
//!
//! ```text
//! SELECT --bind--> NodeQuery --(front asks the node, and makes records of it)--> answer --> rows
//! ```
//!
//! Callers: `front`. Pure.

use uuid::Uuid;

use super::bound::BoundSelect;
use super::table::{NodeTable, Record};
use crate::error::PlanError;
use crate::rows::LocalRows;

/// A SELECT that the node has to be asked for.
#[derive(Debug, Clone)]
pub struct NodeQuery {
    table: NodeTable,
    select: BoundSelect,
}

impl NodeQuery {
    pub(super) fn new(table: NodeTable, select: BoundSelect) -> Self {
        Self { table, select }
    }

    /// What it is about.
    pub fn table(&self) -> NodeTable {
        self.table
    }

    /// The traces that it names; none where it wants all.
    pub fn sessions(&self) -> Option<Vec<Uuid>> {
        let named = self.select.allowed("session_id")?.iter();
        Some(named.filter_map(|bytes| Uuid::from_slice(bytes).ok()).collect())
    }

    /// The answer, from the [records](super::records) of the table.
    ///
    /// # Errors
    /// What a function of the statement refuses.
    pub fn answer(&self, records: Vec<Record>) -> Result<LocalRows, PlanError> {
        self.select.rows(records)
    }
}
