//! CREATE, ALTER and DROP MATERIALIZED VIEW, and the changes that a view forbids.
//!
//! Invariant: every column that a view refers to exists, and the types of its key never change.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use types::{CqlType, UserType};

use super::alter::TableOptions;
use super::change::ChangeError;
use super::index::IndexId;
use super::tables::{Column, ColumnId, ColumnKind, Keyspace, Schema, Table, TableId};
use super::view::MaterializedView;

/// The maximum number of materialized views of one table.
pub const VIEWS_MAX: usize = 10;

/// A change to the materialized views of one table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ViewChange {
    /// CREATE MATERIALIZED VIEW.
    Create {
        /// The table whose column ids the definition has.
        base: TableId,
        /// The definition. The register assigns its id.
        view: MaterializedView,
        /// Whether the statement has IF NOT EXISTS.
        if_not_exists: bool,
    },
    /// ALTER MATERIALIZED VIEW.
    Alter {
        /// The view name.
        name: String,
        /// The options to set.
        options: TableOptions,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
    /// DROP MATERIALIZED VIEW.
    Drop {
        /// The view name.
        name: String,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
}

/// Why the register refused a change that concerns a view. Add new variants at the end.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ViewChangeError {
    #[error("Materialized view '{keyspace}.{view}' doesn't exist")]
    Missing { keyspace: String, view: String },
    #[error("Cannot create materialized view '{view}' - a table with the same name already exists")]
    NameOfTable { view: String },
    #[error(
        "Cannot create table '{table}' - a materialized view with the same name already exists"
    )]
    NameOfView { table: String },
    #[error("table {table} has changed, and view {view} does not fit it: run the statement again")]
    BaseChanged { table: String, view: String },
    #[error("table {table} has reached the limit of {max} materialized views: drop one first")]
    TooMany { table: String, max: usize },
    #[error("Cannot drop a table when materialized views still depend on it ({views})")]
    TableDropped { views: String },
    #[error("Cannot drop column {column} on base table {table} with materialized views")]
    ColumnDropped { column: String, table: String },
    #[error(
        "Cannot alter type {kind}: it is used in the primary key of materialized view {view}; drop \
         the view first, and create it again afterwards"
    )]
    TypeAltered { kind: String, view: String },
}

impl ViewChange {
    /// Applies the change. The view must be on `table`, for which the client's rights were checked.
    pub(super) fn apply(
        &self,
        schema: &mut Schema,
        keyspace: &str,
        table: &str,
    ) -> Result<(), ChangeError> {
        let (name, if_exists) = match self {
            Self::Create { base, view, if_not_exists } => {
                return create(schema, (keyspace, table, *base), view, *if_not_exists);
            }
            Self::Alter { name, if_exists, .. } | Self::Drop { name, if_exists } => {
                (name, if_exists)
            }
        };
        let table = schema.keyspaces.get_mut(keyspace).and_then(|it| it.tables.get_mut(table));
        let at = table.as_ref().and_then(|it| it.views.iter().position(|view| view.name == *name));
        let Some((table, at)) = table.zip(at) else {
            let missing =
                ViewChangeError::Missing { keyspace: keyspace.into(), view: name.clone() };
            return if *if_exists { Ok(()) } else { Err(missing.into()) };
        };
        if let Self::Alter { options, .. } = self {
            let view = &mut table.views[at];
            if let Some(comment) = &options.comment {
                view.comment.clone_from(comment);
            }
            view.speculative_retry = options.speculative_retry.unwrap_or(view.speculative_retry);
            view.options.extend(options.others.clone());
        } else {
            table.views.remove(at);
        }
        Ok(())
    }
}

impl MaterializedView {
    /// Whether the definition is valid for `base`. It may have been read from a file.
    pub(super) fn fits(&self, base: &Table) -> bool {
        let key: Vec<_> = self.key_columns(base).collect();
        let distinct: BTreeSet<_> = key.iter().map(|column| column.id).collect();
        let width = key.iter().filter(|it| matches!(it.kind, ColumnKind::Partition(_))).count();
        let is_placed = |(place, column): (usize, &Column)| match column.kind {
            ColumnKind::Partition(at) => place == usize::from(at) && place < width,
            ColumnKind::Clustering(at, _) => place == width + usize::from(at),
            ColumnKind::Regular | ColumnKind::Static => false,
        };
        let is_key_type = |ty: &CqlType| {
            ty.is_ordered() && !ty.is_unfrozen_collection() && !matches!(ty, CqlType::User(_))
        };
        let exists = |id: &ColumnId| base.column_by_id(*id).is_some();
        width > 0
            && distinct.len() == self.key.len()
            && key.iter().enumerate().all(is_placed)
            && key.iter().all(|column| is_key_type(&column.ty))
            && base.partition_key().chain(base.clustering_key()).all(|it| distinct.contains(&it.id))
            && base.regular().filter(|it| distinct.contains(&it.id)).count() <= 1
            && base.statics().all(|it| !distinct.contains(&it.id))
            && self.selected.iter().flatten().all(exists)
            && self.relations.iter().flat_map(|it| &it.columns).all(exists)
            && !base.conflict.has_counters()
    }
}

/// Fails if a view has the name of a new table.
pub(super) fn refuse_view_name(keyspace: &Keyspace, table: &str) -> Result<(), ViewChangeError> {
    keyspace
        .view(table)
        .map_or(Ok(()), |_| Err(ViewChangeError::NameOfView { table: table.into() }))
}

/// Fails if a table that is being dropped has views.
pub(super) fn refuse_base(table: &Table) -> Result<(), ViewChangeError> {
    let names: Vec<_> = table.views.iter().map(|view| view.name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(ViewChangeError::TableDropped { views: names.join(", ") })
}

/// Fails if the key of a view uses the type. A node that has missed the change would otherwise
/// derive other terms from the same row.
pub(super) fn refuse_key_type(keyspace: &Keyspace, user: &UserType) -> Result<(), ViewChangeError> {
    for base in keyspace.tables.values() {
        let uses = |view: &&MaterializedView| view.key_columns(base).any(|it| it.ty.has(user));
        if let Some(view) = base.views.iter().find(uses) {
            let kind = format!("{}.{}", user.keyspace, user.name);
            return Err(ViewChangeError::TypeAltered { kind, view: view.name.clone() });
        }
    }
    Ok(())
}

fn create(
    schema: &mut Schema,
    (keyspace, table, base): (&str, &str, TableId),
    view: &MaterializedView,
    if_not_exists: bool,
) -> Result<(), ChangeError> {
    let no_table = || ChangeError::NoTable { keyspace: keyspace.into(), table: table.into() };
    let within = schema.keyspaces.get_mut(keyspace).ok_or_else(no_table)?;
    let name = view.name.clone();
    if within.tables.contains_key(&name) {
        return Err(ViewChangeError::NameOfTable { view: name }.into());
    }
    if within.view(&name).is_some() {
        let exists = ChangeError::TableExists { keyspace: keyspace.into(), table: name };
        return if if_not_exists { Ok(()) } else { Err(exists) };
    }
    let table = within.tables.get_mut(table).ok_or_else(no_table)?;
    if table.id != base || !view.fits(table) {
        return Err(ViewChangeError::BaseChanged { table: table.full_name(), view: name }.into());
    }
    if table.views.len() >= VIEWS_MAX {
        return Err(ViewChangeError::TooMany { table: table.full_name(), max: VIEWS_MAX }.into());
    }
    let at = table.views.partition_point(|other| other.name < name);
    table.views.insert(at, MaterializedView { id: IndexId(schema.next_index), ..view.clone() });
    schema.next_index += 1;
    Ok(())
}

#[cfg(test)]
mod tests;
