//! `/api/view`, and the other routes that serve a table of `system_views`.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

/// The response of `/api/view`.
#[derive(Debug, Serialize, Deserialize)]
pub struct ViewList {
    /// Sorted by name.
    pub views: Vec<ViewSummary>,
}

/// One view in a [`ViewList`].
#[derive(Debug, Serialize, Deserialize)]
pub struct ViewSummary {
    /// The name of its table.
    pub name: String,
    /// What it shows.
    pub about: String,
}

/// The contents of a `system_views` table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct View<Row = Map<String, Json>> {
    /// The column names, in order.
    pub columns: Vec<String>,
    /// The rows, each with all columns.
    pub rows: Vec<Row>,
    /// Whether no limit of time or size has cut `rows` short.
    pub is_complete: bool,
    /// The nodes that a cluster-wide view does not include.
    #[serde(default)]
    pub missing: Vec<MissingNode>,
    /// The warnings that a CQL client would get.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A member that a cluster-wide result does not include.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingNode {
    /// The member's host id.
    pub host_id: String,
    /// The member's internode address.
    pub address: String,
    /// Why it has not reported.
    pub reason: String,
}
