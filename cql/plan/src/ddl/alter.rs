//! Plans ALTER TABLE.
//!
//! The metadata register checks whether the columns exist. Changes that would reinterpret stored
//! rows (column types, conflict mode) are rejected here with a specific error.

use std::collections::BTreeMap;

use schema::{Alteration, MetadataChange};
use sql::{AlterTable, Alteration as Asked, ColumnDefinition};

use super::kind::TypeResolver;
use super::options::Options;
use super::table::{at_most_columns_max, declared_column};
use super::{compact, counters, new_column_name, own_keyspace, redefine, static_columns, updated};
use crate::catalog::PrepareContext;
use crate::error::DefinitionError;
use crate::error::PlanError;
use crate::kept;
use crate::plan::SchemaPlan;

pub(super) fn alter(
    alter: &AlterTable,
    session: PrepareContext<'_>,
) -> Result<SchemaPlan, PlanError> {
    let keyspace = own_keyspace(session.keyspace_of(&alter.table)?)?;
    let name = alter.table.name.text.clone();
    static_columns::check_added(alter, session.snapshot.table(&keyspace, &name))?;
    let before = session.snapshot.table(&keyspace, &name).map(|table| table.options.clone());
    let (before, kinds) = (before.unwrap_or_default(), session.kinds(&keyspace));
    if let Some(table) = session.snapshot.table(&keyspace, &name) {
        redefine::refuse(table, &alter.alteration, &kinds)?;
    }
    let alteration = alteration(&alter.alteration, &before, &kinds)?;
    if let Some(table) = session.snapshot.table(&keyspace, &name) {
        compact::check_altered(table, &alteration)?;
        counters::check_altered(table, &alteration)?;
    }
    let schema = wire::Schema::Table { keyspace: keyspace.clone(), table: name.clone() };
    let change =
        MetadataChange::AlterTable { keyspace, name, alteration, if_exists: alter.if_exists };
    Ok(updated(schema, change))
}

/// Validates an alteration of a table whose current options are `before`.
fn alteration(
    asked: &Asked,
    before: &BTreeMap<String, String>,
    kinds: &TypeResolver<'_>,
) -> Result<Alteration, PlanError> {
    Ok(match asked {
        Asked::Add { columns, if_not_exists } => {
            at_most_columns_max(columns.len())?;
            let column = |column: &ColumnDefinition| {
                let (name, kind) = declared_column(column, kinds)?;
                Ok::<_, PlanError>((name, static_columns::kind_of(column), kind))
            };
            let columns = columns.iter().map(column).collect::<Result<_, _>>()?;
            Alteration::Add { columns, if_not_exists: *if_not_exists }
        }
        // Schema dumps include the drop timestamp. It is ignored, because dropped data never
        // reappears, whatever its write time.
        Asked::Drop { columns, if_exists, timestamp: _ } => {
            let columns = columns.iter().map(|column| column.text.clone()).collect();
            Alteration::Drop { columns, if_exists: *if_exists }
        }
        Asked::DropCompactStorage => Alteration::DropCompactStorage,
        Asked::Rename { columns, if_exists } => {
            let names =
                columns.iter().map(|(from, to)| Ok((from.text.clone(), new_column_name(to)?)));
            let columns = names.collect::<Result<_, DefinitionError>>()?;
            Alteration::Rename { columns, if_exists: *if_exists }
        }
        Asked::Retype { .. } => {
            let advice = "ADD a column of the other type, copy the values, then DROP this one";
            return Err(DefinitionError::Retyped { advice: advice.to_owned() }.into());
        }
        Asked::Options(properties) => {
            let options = Options::read(&properties.properties)?;
            if options.conflict.is_some() {
                return Err(DefinitionError::ConflictFixed.into());
            }
            if options.kept.contains_key(kept::ID) {
                return Err(DefinitionError::TableIdFixed.into());
            }
            options.check_together(before)?;
            options.alteration()
        }
    })
}
