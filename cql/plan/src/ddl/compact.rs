//! Cassandra's restrictions on the definition of a table with COMPACT STORAGE.
//!
//! Such a table has the usual row format. Only its INSERT differs, which writes no row marker.

use schema::{Alteration, Column, ColumnKind, Table};
use types::CqlType;

use crate::error::CompactError;

/// Checks the columns of a new table with COMPACT STORAGE.
pub(super) fn check_created(columns: &[(String, ColumnKind, CqlType)]) -> Result<(), CompactError> {
    if columns.iter().any(|(.., ty)| ty.is_unfrozen_collection() || matches!(ty, CqlType::User(_)))
    {
        return Err(CompactError::NotFrozen);
    }
    if columns.iter().any(|(_, kind, _)| *kind == ColumnKind::Static) {
        return Err(CompactError::Static);
    }
    let is_clustered =
        columns.iter().any(|(_, kind, _)| matches!(kind, ColumnKind::Clustering(..)));
    let values = columns.iter().filter(|(_, kind, _)| !kind.is_key());
    let values: Vec<_> = values.map(|(name, ..)| name.as_str()).collect();
    match (is_clustered, values.len()) {
        (false, 0) => Err(CompactError::OnlyPartitionKey),
        (true, 2..) => Err(CompactError::SeveralValues { columns: values.join(", ") }),
        _ => Ok(()),
    }
}

/// Checks an alteration of any table.
pub(super) fn check_altered(table: &Table, alteration: &Alteration) -> Result<(), CompactError> {
    match (alteration, table.is_compact()) {
        (Alteration::DropCompactStorage, false) => Err(CompactError::NotCompact),
        (Alteration::Add { columns, .. }, true)
            if columns.iter().any(|(name, ..)| table.column(name).is_none()) =>
        {
            Err(CompactError::ColumnAdded)
        }
        _ => Ok(()),
    }
}

/// Checks a new index on a column of any table.
pub(super) fn check_indexed(table: &Table, column: &Column) -> Result<(), CompactError> {
    if table.is_compact() && column.kind.is_key() {
        return Err(CompactError::KeyIndexed);
    }
    if table.is_compact() && table.clustering_key().next().is_some() {
        return Err(CompactError::ValueIndexed);
    }
    Ok(())
}
