//! Validates the static columns of a table definition. The error messages are Cassandra's.

use std::sync::Arc;

use schema::{ColumnKind, Table};
use sql::{AlterTable, Alteration, ColumnDefinition, CreateTable};
use types::CqlType;

use crate::error::StaticError;

/// A column of a new table.
type Defined = (String, ColumnKind, CqlType);

/// Returns the kind of a column that ALTER TABLE adds.
pub(super) fn kind_of(column: &ColumnDefinition) -> ColumnKind {
    if column.is_static { ColumnKind::Static } else { ColumnKind::Regular }
}

/// Rejects new static columns in a table without clustering columns. The metadata register checks
/// whether the table exists.
pub(super) fn check_added(
    alter: &AlterTable,
    table: Option<&Arc<Table>>,
) -> Result<(), StaticError> {
    let Alteration::Add { columns, .. } = &alter.alteration else { return Ok(()) };
    let is_single = table.is_some_and(|table| table.clustering_key().next().is_none());
    let is_wrong = is_single && columns.iter().any(|column| column.is_static);
    if is_wrong { Err(StaticError::NoClustering) } else { Ok(()) }
}

/// Marks the static columns of a new table and moves them between the key and the regular columns.
pub(super) fn placed(
    create: &CreateTable,
    mut columns: Vec<Defined>,
) -> Result<Vec<Defined>, StaticError> {
    let names = create.columns.iter().filter(|it| it.is_static).map(|it| it.name.text.as_str());
    let has_clustering = columns.iter().any(|it| matches!(it.1, ColumnKind::Clustering(..)));
    for static_name in names {
        for (name, kind, _) in columns.iter_mut().filter(|(name, ..)| name == static_name) {
            if kind.is_key() {
                return Err(StaticError::Key { column: name.clone() });
            }
            if !has_clustering {
                return Err(StaticError::NoClustering);
            }
            *kind = ColumnKind::Static;
        }
    }
    // The sort is stable, so columns of the same kind keep their order.
    columns.sort_by_key(|(_, kind, _)| match kind {
        ColumnKind::Partition(_) => 0,
        ColumnKind::Clustering(..) => 1,
        ColumnKind::Static => 2,
        ColumnKind::Regular => 3,
    });
    Ok(columns)
}
