//! Plans CREATE, ALTER and DROP TYPE.
//!
//! The metadata register checks whether the type exists and whether it is in use.

use schema::{MetadataChange, TypeAlteration};
use sql::{AlterType, CreateType, DropType, Qualified, TypeAlteration as Asked};
use types::{CqlType, UserType};

use super::{created, dropped, new_column_name, new_type_name, own_keyspace, updated};
use crate::catalog::PrepareContext;
use crate::error::{DefinitionError, PlanError};
use crate::plan::SchemaPlan;

pub(super) fn create(
    create: &CreateType,
    session: PrepareContext<'_>,
) -> Result<SchemaPlan, PlanError> {
    let (keyspace, name) = names(&create.name, session)?;
    let name = new_type_name(&name)?;
    if name == "counter" || name.parse::<CqlType>().is_ok() {
        return Err(DefinitionError::NativeType { name }.into());
    }
    if create.fields.len() > CqlType::FIELDS_MAX {
        return Err(DefinitionError::TooManyFields { max: CqlType::FIELDS_MAX }.into());
    }
    let kinds = session.kinds(&keyspace);
    let (names, fields) = (Vec::new(), Vec::new());
    let mut user = UserType { keyspace: keyspace.clone(), name, names, kinds: fields };
    for (field, kind) in &create.fields {
        let field = new_column_name(field)?;
        if user.place_of(&field).is_some() {
            return Err(DefinitionError::FieldTwice { field, kind: user.name }.into());
        }
        user.names.push(field);
        user.kinds.push(kinds.column_type(kind)?);
    }
    let change = MetadataChange::CreateType { user, if_not_exists: create.if_not_exists };
    Ok(created(schema_of(&change), change))
}

pub(super) fn alter(
    alter: &AlterType,
    session: PrepareContext<'_>,
) -> Result<SchemaPlan, PlanError> {
    let (keyspace, name) = names(&alter.name, session)?;
    let alteration = match &alter.alteration {
        Asked::Add { if_not_exists, field, kind } => {
            let (field, kinds) = (new_column_name(field)?, session.kinds(&keyspace));
            let kind = kinds.column_type(kind)?;
            let is_circular = |user: &UserType| user.place_of(&field).is_none() && kind.has(user);
            if kinds.find(&name).is_some_and(is_circular) {
                let kind = format!("{keyspace}.{name}");
                return Err(DefinitionError::Circular { field, kind }.into());
            }
            TypeAlteration::Add { name: field, kind, if_not_exists: *if_not_exists }
        }
        Asked::Rename { if_exists, fields } => {
            let names =
                fields.iter().map(|(from, to)| Ok((from.text.clone(), new_column_name(to)?)));
            let fields = names.collect::<Result<_, DefinitionError>>()?;
            TypeAlteration::Rename { fields, if_exists: *if_exists }
        }
        Asked::Retype { .. } => return Err(DefinitionError::FieldRetyped.into()),
    };
    let if_exists = alter.if_exists;
    let change = MetadataChange::AlterType { keyspace, name, alteration, if_exists };
    Ok(updated(schema_of(&change), change))
}

pub(super) fn drop(drop: &DropType, session: PrepareContext<'_>) -> Result<SchemaPlan, PlanError> {
    let (keyspace, name) = names(&drop.name, session)?;
    let change = MetadataChange::DropType { keyspace, name, if_exists: drop.if_exists };
    Ok(dropped(schema_of(&change), change))
}

fn names(name: &Qualified, session: PrepareContext<'_>) -> Result<(String, String), PlanError> {
    Ok((own_keyspace(session.keyspace_of(name)?)?, name.name.text.clone()))
}

/// Returns the target of the schema change event that clients receive.
fn schema_of(change: &MetadataChange) -> wire::Schema {
    let (keyspace, name) = match change {
        MetadataChange::CreateType { user, .. } => (&user.keyspace, &user.name),
        MetadataChange::AlterType { keyspace, name, .. }
        | MetadataChange::DropType { keyspace, name, .. } => (keyspace, name),
        _ => unreachable!("not a type change"),
    };
    wire::Schema::Type { keyspace: keyspace.clone(), name: name.clone() }
}
