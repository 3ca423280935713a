//! Determines which columns of a table a Rust type maps.
//!
//! The type's own type check is run against all columns of the table. Columns that it rejects as
//! unknown are removed until the check passes. This module is pure.

use std::any::type_name;

use scylla::cluster::metadata::{self, ColumnType};
use scylla::deserialize::TypeCheckError;
use scylla::deserialize::row::{BuiltinTypeCheckError, BuiltinTypeCheckErrorKind, DeserializeRow};
use scylla::frame::response::result::{ColumnSpec, TableSpec};

use super::TypedRow;
use crate::kind::{counters_as_bigints, is_counter};

/// A table's columns, its key columns, and the columns that a type maps.
#[derive(Debug)]
pub(super) struct Shape {
    /// The primary key.
    pub(super) key: Vec<ColumnSpec<'static>>,
    /// How many columns of the primary key are the partition key.
    pub(super) partition_len: usize,
    /// The columns that the type maps, sorted by name.
    pub(super) named: Vec<ColumnSpec<'static>>,
    /// All columns that the table had when the type was compared with it.
    all: Vec<(String, ColumnType<'static>)>,
}

impl Shape {
    /// The shape of a type.
    pub(super) fn of<T: TypedRow>(
        keyspace: &str,
        name: &str,
        table: &metadata::Table,
    ) -> Result<Self, TypeCheckError> {
        Ok(Self {
            named: named::<T>(all_columns(keyspace, name, table))?,
            ..Self::of_key(keyspace, name, table)
        })
    }

    /// Returns a shape with only the key, for untyped access.
    pub(super) fn of_key(keyspace: &str, name: &str, table: &metadata::Table) -> Self {
        let columns = all_columns(keyspace, name, table);
        let find = |wanted: &String| columns.iter().find(|column| column.name() == wanted).cloned();
        let key = table.partition_key.iter().chain(&table.clustering_key).filter_map(find);
        let all = columns.iter().map(|column| (column.name().to_owned(), column.typ().clone()));
        Self {
            key: key.collect(),
            partition_len: table.partition_key.len(),
            named: Vec::new(),
            all: all.collect(),
        }
    }

    /// Whether the table still has the same columns.
    pub(super) fn is_of(&self, table: &metadata::Table) -> bool {
        let has = |(name, kind): &(String, ColumnType<'static>)| {
            table.columns.get(name).is_some_and(|column| column.typ == *kind)
        };
        table.columns.len() == self.all.len() && self.all.iter().all(has)
    }

    /// Returns the mapped columns that are not part of the key.
    pub(super) fn regular(&self) -> impl Iterator<Item = &ColumnSpec<'static>> {
        self.named.iter().filter(|column| self.place_in_key(column.name()).is_none())
    }

    /// Returns all columns of the table that are not part of the key, whether mapped or not.
    pub(super) fn other_columns(&self) -> impl Iterator<Item = &(String, ColumnType<'static>)> {
        self.all.iter().filter(|(name, _)| self.place_in_key(name).is_none())
    }

    /// Returns the index of a column in the primary key.
    pub(super) fn place_in_key(&self, name: &str) -> Option<usize> {
        self.key.iter().position(|column| column.name() == name)
    }

    /// Whether the table has a counter with this name.
    pub(super) fn has_counter(&self, name: &str) -> bool {
        self.all.iter().any(|(column, kind)| column == name && is_counter(kind))
    }

    /// Whether the table has any counter.
    pub(super) fn has_counters(&self) -> bool {
        self.all.iter().any(|(_, kind)| is_counter(kind))
    }

    /// Whether the type maps all non-key columns.
    pub(super) fn is_whole(&self) -> bool {
        self.regular().count() + self.key.len() == self.all.len()
    }
}

/// Returns all columns of a table, sorted by name.
fn all_columns(keyspace: &str, name: &str, table: &metadata::Table) -> Vec<ColumnSpec<'static>> {
    let of_table = TableSpec::owned(keyspace.to_owned(), name.to_owned());
    let spec = |(name, column): (&String, &metadata::Column)| {
        ColumnSpec::owned(name.clone(), column.typ.clone(), of_table.clone())
    };
    let mut columns: Vec<_> = table.columns.iter().map(spec).collect();
    columns.sort_by(|a, b| a.name().cmp(b.name()));
    columns
}

/// Returns the columns for which the type has a field.
fn named<T: TypedRow>(
    mut columns: Vec<ColumnSpec<'static>>,
) -> Result<Vec<ColumnSpec<'static>>, TypeCheckError> {
    let Some(as_bigints) = counters_as_bigints(&columns) else { return matching::<T>(columns) };
    let found = matching::<T>(columns.clone()).or_else(|_| matching::<T>(as_bigints))?;
    columns.retain(|column| found.iter().any(|matched| matched.name() == column.name()));
    Ok(columns)
}

/// Removes columns until the type's check passes.
fn matching<T: TypedRow>(
    mut columns: Vec<ColumnSpec<'static>>,
) -> Result<Vec<ColumnSpec<'static>>, TypeCheckError> {
    loop {
        let Err(error) = <T as DeserializeRow<'_, '_>>::type_check(&columns) else {
            return Ok(columns);
        };
        let Some(strange) = strange_column(&error) else { return Err(error) };
        // Each iteration removes one column, so the loop terminates.
        let before = columns.len();
        columns.retain(|column| column.name() != strange);
        if columns.len() == before {
            return Err(error);
        }
    }
}

/// Returns the column for which the type has no field, if that caused the error.
fn strange_column(error: &TypeCheckError) -> Option<String> {
    match &error.downcast_ref::<BuiltinTypeCheckError>()?.kind {
        BuiltinTypeCheckErrorKind::ColumnWithUnknownName { column_name, .. } => {
            Some(column_name.clone())
        }
        _ => None,
    }
}

/// Returns a type's name without its module path.
pub(crate) fn short_name<T>() -> &'static str {
    let name = type_name::<T>();
    if name.contains('<') { name } else { name.rsplit("::").next().unwrap_or(name) }
}
