//! `/api/restore/…`. The progress file of a restore stores [`RestoreTarget`] too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The words by which a command recognizes that `/api/restore/rows` has found the backup too old
/// for one table.
pub const MAY_REAPPEAR: &str = "rows deleted from the table since then may reappear";

/// The response of `/api/restore/tables`. That of `/api/restore/tables/check` has only the tables
/// that exist.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RestoreTargets {
    /// The id of the target cluster.
    pub cluster_id: Option<String>,
    /// The selected tables.
    pub tables: Vec<RestoreTarget>,
    /// What the operator should know before the rows are sent.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The ids of the target tables that may already have rows or tombstones.
    pub occupied: Vec<u32>,
    /// The ids of the target tables with `conditional_only = true`.
    #[serde(default)]
    pub conditional_only: Vec<u32>,
    /// The keyspaces of the backup that have run a transaction.
    #[serde(default)]
    pub with_transactions: Vec<String>,
    /// The `GRANT` statements that `/api/restore/roles/grant` would execute.
    #[serde(default)]
    pub grants_due: Vec<String>,
    /// How many roles of the backup the cluster lacks. A node that returns no grants omits it.
    pub roles_missing: Option<usize>,
}

/// A table in the backup, and the target table for its rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreTarget {
    /// The keyspace in the backup.
    pub keyspace: String,
    /// The table in the backup.
    pub name: String,
    /// The qualified name of the target table.
    pub into: String,
    /// The id of the target table.
    pub table: u32,
    /// The table epoch of the target table.
    pub epoch: u32,
    /// Whether the target is the table that was backed up, neither dropped nor truncated since.
    pub lives_on: bool,
    /// The column ids with which the sender must renumber the rows, if the target has other ids.
    pub columns: Option<BTreeMap<u32, u32>>,
}

impl RestoreTarget {
    /// Names the targets of a restore in an event.
    pub fn subject(targets: &[Self]) -> String {
        match targets {
            [only] => only.into.clone(),
            _ => format!("{} tables", targets.len()),
        }
    }
}

/// A command's report on how its restore has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOutcome {
    /// See [`RestoreTarget::subject`].
    pub subject: String,
    /// The number of rows that were merged.
    pub rows: u64,
    /// The message, if it has failed.
    pub error: Option<String>,
}

/// The response of `/api/restore/roles/grant`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnedGrant {
    /// The `GRANT` that the node has executed, or `None` if no more is due.
    pub statement: Option<String>,
}

/// The result of restoring roles.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolesReport {
    /// The roles that were created.
    pub roles: Vec<String>,
    /// What was left out.
    pub warnings: Vec<String>,
}
