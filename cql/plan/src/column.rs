//! The columns of a table, as statements name them.
//!
//! Callers: every part of a statement that names columns. Pure.

use schema::{Column, ColumnKind, Table};
use sql::Name;
use types::Order;

use super::error::PlanError;

/// The column of this name.
pub(super) fn named<'t>(table: &'t Table, name: &Name) -> Result<&'t Column, PlanError> {
    table.column(&name.text).ok_or_else(|| PlanError::UnknownColumn {
        column: name.to_string(),
        table: table.full_name(),
    })
}

/// Whether some columns are shared by all rows of a partition.
pub(super) fn has_static(table: &Table) -> bool {
    table.statics().next().is_some()
}

/// Which way a clustering column sorts.
pub(super) fn order_of(column: &Column) -> Order {
    match column.kind {
        ColumnKind::Clustering(_, order) => order,
        ColumnKind::Partition(_) | ColumnKind::Static | ColumnKind::Regular => Order::Ascending,
    }
}
