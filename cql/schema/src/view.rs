//! Materialized views: their definitions, and the read-only tables that queries are planned on.
//!
//! A view stores no rows. It is a local index of its base table, in the order of its primary key.
//! A definition refers to columns by id, so it follows `ALTER TABLE` without being changed.
//!
//! Invariant: a view's key has all key columns of its base table, and at most one other column.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::index::IndexId;
use super::speculative::SpeculativeRetry;
use super::tables::{Column, ColumnId, ColumnKind, Keyspace, Table};

/// The definition of a materialized view.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MaterializedView {
    /// The id of the view's index entries. Views and indexes take their ids from one counter.
    pub id: IndexId,
    /// The view name, unique among the tables and views of the keyspace.
    pub name: String,
    /// The partition key in order, then the clustering key in order. Neither the key nor the types
    /// of its columns ever change.
    pub key: Vec<(ColumnId, ColumnKind)>,
    /// The selected columns, or `None` for `SELECT *`.
    pub selected: Option<BTreeSet<ColumnId>>,
    /// The relations of the WHERE clause, which the planner adds to the filter of each query.
    pub relations: Vec<ViewRelation>,
    /// The view comment.
    pub comment: String,
    /// Stored and displayed only. Reads follow the policy of the base table.
    pub speculative_retry: SpeculativeRetry,
    /// Cassandra's other table options, with each value as CQL text. They have no effect.
    pub options: BTreeMap<String, String>,
}

/// A relation in the WHERE clause of a view.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ViewRelation {
    /// The restricted columns.
    pub columns: Vec<ColumnId>,
    /// Whether the columns are written as a tuple.
    pub is_tuple: bool,
    /// The CQL text that follows the columns, such as `IS NOT NULL`.
    pub test: String,
}

/// What the read-only table of a view is derived from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ViewSource {
    /// The base table.
    pub base: Arc<Table>,
    /// The definition.
    pub view: MaterializedView,
}

impl MaterializedView {
    /// Returns the columns of the view's primary key in order, with their kinds in the view.
    pub fn key_columns(&self, base: &Table) -> impl Iterator<Item = Column> {
        let column = |&(id, kind): &(ColumnId, ColumnKind)| {
            Some(Column { kind, ..base.column_by_id(id)?.clone() })
        };
        self.key.iter().filter_map(column)
    }

    /// Whether the column is a part of the view's primary key.
    pub fn has_in_key(&self, column: ColumnId) -> bool {
        self.key.iter().any(|(id, _)| *id == column)
    }

    /// Whether the view shows a column of its base table.
    pub fn selects(&self, column: &Column) -> bool {
        let is_listed = self.selected.as_ref().is_none_or(|ids| ids.contains(&column.id));
        self.has_in_key(column.id) || (is_listed && column.kind == ColumnKind::Regular)
    }

    /// Derives the read-only table. It has the id, the epoch and the column ids of `base`.
    pub fn table(&self, base: &Arc<Table>) -> Table {
        let others = base.regular().filter(|it| self.selects(it) && !self.has_in_key(it.id));
        Table {
            name: self.name.clone(),
            columns: self.key_columns(base).chain(others.cloned()).collect(),
            comment: self.comment.clone(),
            speculative_retry: self.speculative_retry,
            default_ttl: 0,
            options: self.options.clone(),
            keyspace: base.keyspace.clone(),
            indexes: Vec::new(),
            views: Vec::new(),
            view_of: Some(Box::new(ViewSource { base: Arc::clone(base), view: self.clone() })),
            ..**base
        }
    }
}

impl Table {
    /// Returns the table that stores the rows: the base table of a view, or else this table.
    pub fn base(&self) -> &Self {
        self.view_of.as_ref().map_or(self, |source| &source.base)
    }

    /// Looks up a view of this table by id.
    pub fn view(&self, id: IndexId) -> Option<&MaterializedView> {
        self.views.iter().find(|view| view.id == id)
    }
}

impl Keyspace {
    /// Looks up a view by name, and returns it with its base table.
    pub fn view(&self, name: &str) -> Option<(&Table, &MaterializedView)> {
        self.tables.values().find_map(|table| {
            table.views.iter().find(|view| view.name == name).map(|view| (table, view))
        })
    }
}
