//! Helpers that look up the columns of a table, and name its keys.

use schema::{Column, ColumnKind, RowKey, Table};
use sql::Name;
use types::key::decode_component;
use types::{CqlType, Order, Value};

use super::error::PlanError;

/// Looks up a column by name.
pub(super) fn named<'t>(table: &'t Table, name: &Name) -> Result<&'t Column, PlanError> {
    table.column(&name.text).ok_or_else(|| PlanError::UnknownColumn {
        column: name.to_string(),
        table: table.full_name(),
    })
}

/// Whether the table has static columns.
pub(super) fn has_static(table: &Table) -> bool {
    table.statics().next().is_some()
}

/// Whether the column with this id is a non-frozen list.
pub(super) fn is_list(table: &Table, id: u32) -> bool {
    table.columns.iter().any(|column| column.id.0 == id && matches!(column.ty, CqlType::List(_)))
}

/// Returns the sort order of a clustering column.
pub(super) fn order_of(column: &Column) -> Order {
    match column.kind {
        ColumnKind::Clustering(_, order) => order,
        ColumnKind::Partition(_) | ColumnKind::Static | ColumnKind::Regular => Order::Ascending,
    }
}

/// Formats the primary key as WHERE relations. Returns `None` if the stored key does not match the
/// table.
pub(super) fn key_relations(table: &Table, key: &RowKey) -> Option<String> {
    let relation = |name: &str, kind: &CqlType, bytes: &[u8]| {
        Some(format!("{} = {}", Name::new(name), Value::decode(kind, bytes).ok()?))
    };
    let partition_key = key.partition_key();
    let parts = ring::partition_key_components(&partition_key, table.partition_key().count());
    let partition = table.partition_key().zip(parts.ok()?);
    let mut relations = partition
        .map(|(column, bytes)| relation(&column.name, &column.ty, bytes))
        .collect::<Option<Vec<_>>>()?;
    let mut rest = key.clustering();
    for column in table.clustering_key().filter(|_| !key.is_static()) {
        let bytes = decode_component(&column.ty, order_of(column), &mut rest).ok()?;
        relations.push(relation(&column.name, &column.ty, &bytes)?);
    }
    rest.is_empty().then(|| relations.join(" AND "))
}
