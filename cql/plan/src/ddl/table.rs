//! Plans CREATE, DROP and TRUNCATE TABLE.

use std::collections::BTreeMap;

use schema::{COLUMNS_MAX, COMPACT_STORAGE, ColumnKind, Conflict, MetadataChange, TableSpec};
use sql::{ColumnDefinition, CreateTable, DropTable, Name, PrimaryKey, Qualified};
use types::{CqlType, Order};

use super::kind::{TypeResolver, check_key};
use super::options::Options;
use super::{
    compact, counters, created, dropped, new_column_name, new_table_name, own_keyspace,
    static_columns,
};
use crate::catalog::PrepareContext;
use crate::error::DefinitionError;
use crate::error::PlanError;
use crate::plan::{SchemaPlan, TruncatePlan};

pub(super) fn create(
    create: &CreateTable,
    session: PrepareContext<'_>,
) -> Result<SchemaPlan, PlanError> {
    let keyspace = own_keyspace(session.keyspace_of(&create.table)?)?;
    let name = new_table_name(&create.table.name.text)?;
    let mut options = Options::read(&create.properties.properties)?;
    options.check_together(&BTreeMap::new())?;
    let columns = columns(create, &name, &session.kinds(&keyspace))?;
    let columns = static_columns::placed(create, columns)?;
    if create.compact_storage {
        compact::check_created(&columns)?;
        options.kept.insert(COMPACT_STORAGE.to_owned(), "true".to_owned());
    }
    let schema = wire::Schema::Table { keyspace: keyspace.clone(), table: name.clone() };
    let spec = TableSpec {
        keyspace,
        name,
        conflict: counters::conflict_of(&columns, &options)?,
        sloppy_quorum: options.sloppy_quorum,
        speculative_retry: options.speculative_retry.unwrap_or_default(),
        columns,
        comment: options.comment.unwrap_or_default(),
        default_ttl: options.default_ttl.unwrap_or(0),
        options: options.kept,
    };
    // A placeholder. `Definition::bind` sets the configured default at execution time.
    let default_conflict = Conflict::Siblings;
    let if_not_exists = create.if_not_exists;
    Ok(created(schema, MetadataChange::CreateTable { spec, default_conflict, if_not_exists }))
}

pub(super) fn drop(drop: &DropTable, session: PrepareContext<'_>) -> Result<SchemaPlan, PlanError> {
    let keyspace = own_keyspace(session.keyspace_of(&drop.table)?)?;
    let name = drop.table.name.text.clone();
    let schema = wire::Schema::Table { keyspace: keyspace.clone(), table: name.clone() };
    Ok(dropped(schema, MetadataChange::DropTable { keyspace, name, if_exists: drop.if_exists }))
}

pub(super) fn truncate(
    table: &Qualified,
    session: PrepareContext<'_>,
) -> Result<TruncatePlan, PlanError> {
    let keyspace = own_keyspace(session.keyspace_of(table)?)?;
    Ok(TruncatePlan { keyspace, table: table.name.text.clone() })
}

/// Returns the columns in order: partition key, clustering key, then the rest by name.
fn columns(
    create: &CreateTable,
    table: &str,
    kinds: &TypeResolver<'_>,
) -> Result<Vec<(String, ColumnKind, CqlType)>, PlanError> {
    let declared = declared(create, table, kinds)?;
    if !create.excess_keys.is_empty() {
        return Err(DefinitionError::SeveralKeys { table: table.to_owned() }.into());
    }
    let missing = || DefinitionError::KeyMissing { table: table.to_owned() };
    let key = create.primary_key.as_ref().ok_or_else(missing)?;
    at_most_columns_max(key.partition.len().saturating_add(key.clustering.len()))?;
    let key = key_columns(key, &create.clustering_order)?;
    let mut columns = Vec::with_capacity(declared.len());
    for (name, kind) in key {
        columns.push(key_column(name, kind, &declared, &columns, table)?);
    }
    let mut regular: Vec<_> = declared
        .into_iter()
        .filter(|(name, _)| !columns.iter().any(|(key, ..)| key == name))
        .map(|(name, ty)| (name, ColumnKind::Regular, ty))
        .collect();
    regular.sort_by(|one, other| one.0.cmp(&other.0));
    columns.append(&mut regular);
    Ok(columns)
}

/// Returns the declared columns, and rejects duplicate names.
fn declared(
    create: &CreateTable,
    table: &str,
    kinds: &TypeResolver<'_>,
) -> Result<Vec<(String, CqlType)>, PlanError> {
    at_most_columns_max(create.columns.len())?;
    let mut declared: Vec<(String, CqlType)> = Vec::with_capacity(create.columns.len());
    for column in &create.columns {
        declared.push(declared_column(column, kinds)?);
    }
    let mut names: Vec<&str> = declared.iter().map(|(name, _)| name.as_str()).collect();
    names.sort_unstable();
    if let Some(twice) = names.windows(2).find(|pair| pair[0] == pair[1]) {
        let (column, table) = (twice[0].to_owned(), table.to_owned());
        return Err(DefinitionError::ColumnTwice { column, table }.into());
    }
    Ok(declared)
}

/// Validates the name and type of a new column.
pub(super) fn declared_column(
    column: &ColumnDefinition,
    kinds: &TypeResolver<'_>,
) -> Result<(String, CqlType), PlanError> {
    let name = new_column_name(&column.name)?;
    Ok((name, kinds.column_or_counter(&column.kind)?))
}

pub(super) fn at_most_columns_max(columns: usize) -> Result<(), DefinitionError> {
    if columns > COLUMNS_MAX {
        return Err(DefinitionError::TooManyColumns { max: COLUMNS_MAX });
    }
    Ok(())
}

/// Returns the primary key columns in order, each with its kind.
fn key_columns<'a>(
    key: &'a PrimaryKey,
    orders: &[(Name, Order)],
) -> Result<Vec<(&'a str, ColumnKind)>, DefinitionError> {
    check_orders(key, orders)?;
    let ascending = || Order::Ascending;
    let order = |at: u16| orders.get(usize::from(at)).map_or_else(ascending, |(_, order)| *order);
    let partition = (0..).zip(&key.partition);
    let partition = partition.map(|(at, name)| (name.text.as_str(), ColumnKind::Partition(at)));
    let clustering = (0..).zip(&key.clustering);
    let clustering =
        clustering.map(|(at, name)| (name.text.as_str(), ColumnKind::Clustering(at, order(at))));
    Ok(partition.chain(clustering).collect())
}

/// Checks that CLUSTERING ORDER lists the columns in key order. Trailing columns may be omitted and
/// default to ascending.
fn check_orders(key: &PrimaryKey, orders: &[(Name, Order)]) -> Result<(), DefinitionError> {
    let is_clustering = |name: &str| key.clustering.iter().any(|column| column.text == name);
    let others = orders.iter().map(|(name, _)| name.text.as_str());
    let others: Vec<_> = others.filter(|name| !is_clustering(name)).collect();
    if !others.is_empty() {
        return Err(DefinitionError::OrderOfOthers { columns: others.join(", ") });
    }
    for (at, (name, _)) in orders.iter().enumerate() {
        if orders[..at].iter().any(|(before, _)| before.text == name.text) {
            return Err(DefinitionError::OrderTwice { column: name.text.clone() });
        }
    }
    let is_ordered = |name: &str| orders.iter().any(|(ordered, _)| ordered.text == name);
    for (column, (ordered, _)) in key.clustering.iter().zip(orders) {
        if column.text == ordered.text {
            continue;
        }
        let (first, second) = (column.text.clone(), ordered.text.clone());
        return Err(if is_ordered(&first) {
            DefinitionError::OrderOfColumns { first, second }
        } else {
            DefinitionError::OrderMissing { column: first }
        });
    }
    Ok(())
}

/// Resolves a primary key column and its type. `before` holds the preceding key columns.
fn key_column(
    name: &str,
    kind: ColumnKind,
    declared: &[(String, CqlType)],
    before: &[(String, ColumnKind, CqlType)],
    table: &str,
) -> Result<(String, ColumnKind, CqlType), DefinitionError> {
    let (column, table) = (name.to_owned(), table.to_owned());
    if before.iter().any(|(other, ..)| other == name) {
        return Err(DefinitionError::KeyColumnTwice { column, table });
    }
    let Some((_, ty)) = declared.iter().find(|(other, _)| other == name) else {
        return Err(DefinitionError::UnknownKeyColumn { column, table });
    };
    check_key(&column, ty)?;
    Ok((column, kind, ty.clone()))
}
