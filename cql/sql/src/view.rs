//! Syntax tree nodes for the statements on materialized views.

use types::Order;

use crate::{Name, PrimaryKey, Properties, Qualified, Relation, Selection};

/// `CREATE MATERIALIZED VIEW [IF NOT EXISTS] v AS SELECT … PRIMARY KEY (…) [WITH …]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateView {
    /// Whether IF NOT EXISTS is present.
    pub if_not_exists: bool,
    /// The view.
    pub view: Qualified,
    /// The selection list; not empty.
    pub selections: Vec<Selection>,
    /// The base table.
    pub base: Qualified,
    /// The relations after WHERE.
    pub relations: Vec<Relation>,
    /// The primary key.
    pub primary_key: PrimaryKey,
    /// `CLUSTERING ORDER BY (…)`, empty if absent.
    pub clustering_order: Vec<(Name, Order)>,
    /// The other options.
    pub properties: Properties,
}

/// `ALTER MATERIALIZED VIEW [IF EXISTS] v WITH …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterView {
    /// Whether IF EXISTS is present.
    pub if_exists: bool,
    /// The view.
    pub view: Qualified,
    /// The options; not empty.
    pub properties: Properties,
}

/// `DROP MATERIALIZED VIEW [IF EXISTS] v`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropView {
    /// Whether IF EXISTS is present.
    pub if_exists: bool,
    /// The view.
    pub view: Qualified,
}
