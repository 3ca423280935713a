//! CREATE, ALTER and DROP for user-defined types.
//!
//! A type's definition is inlined in every column and type that uses it, so one change updates all
//! of them atomically. New tables and types take their user-defined types from the keyspace,
//! because they may have been planned or backed up before those types changed.
//!
//! Invariant: fields are never dropped or reordered, so stored values keep their meaning.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{CqlType, UserType};

use super::change::ChangeError;
use super::size::{Expansion, SizeError};
use super::tables::{Column, ColumnKind, Keyspace};
use super::view_change::refuse_key_type;

/// The maximum number of user-defined types in a keyspace.
pub const TYPES_MAX: usize = 1_024;

/// The change that an ALTER TYPE statement makes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TypeAlteration {
    /// Appends a field.
    Add {
        /// The field name.
        name: String,
        /// The field type.
        kind: CqlType,
        /// Whether to do nothing instead of failing if the field already exists.
        if_not_exists: bool,
    },
    /// Renames fields.
    Rename {
        /// Pairs of old and new name, applied in order.
        fields: Vec<(String, String)>,
        /// Whether to skip missing fields instead of failing.
        if_exists: bool,
    },
}

/// CREATE TYPE.
pub(super) fn create(
    keyspace: &mut Keyspace,
    user: &UserType,
    if_not_exists: bool,
) -> Result<(), ChangeError> {
    if keyspace.types.contains_key(&user.name) {
        let exists = ChangeError::TypeExists { name: user.name.clone() };
        return if if_not_exists { Ok(()) } else { Err(exists) };
    }
    if keyspace.types.len() >= TYPES_MAX {
        return Err(ChangeError::TooManyTypes { max: TYPES_MAX });
    }
    let mut user = user.clone();
    let mut expansion = Expansion::default();
    for kind in &mut user.kinds {
        resolve(&keyspace.name, &keyspace.types, kind, &mut expansion)?;
    }
    keyspace.types.insert(user.name.clone(), user);
    Ok(())
}

/// Updates a table's column types to the keyspace's current user-defined types. Does nothing if the
/// table does not exist.
pub(super) fn resolve_table(keyspace: &mut Keyspace, table: &str) -> Result<(), ChangeError> {
    let Keyspace { name, types, tables, .. } = keyspace;
    let mut columns = tables.get_mut(table).into_iter().flat_map(|table| &mut table.columns);
    let mut expansion = Expansion::default();
    columns.try_for_each(|column| resolve(name, types, &mut column.ty, &mut expansion))
}

/// Replaces each user-defined type in `kind` with the keyspace's type of the same name, which must
/// accept its values.
fn resolve(
    keyspace: &str,
    types: &BTreeMap<String, UserType>,
    kind: &mut CqlType,
    expansion: &mut Expansion,
) -> Result<(), ChangeError> {
    let CqlType::User(given) = kind else {
        let mut parts = kind.parts_mut().into_iter();
        return parts.try_for_each(|of| resolve(keyspace, types, of, expansion));
    };
    let kind = format!("{keyspace}.{}", given.name);
    match types.get(&given.name) {
        Some(own) if own.takes_values_of(given) => expansion.update(given, own)?,
        Some(_) => return Err(ChangeError::OtherFields { kind }),
        None => return Err(ChangeError::NoType { kind }),
    }
    Ok(())
}

/// ALTER TYPE.
pub(super) fn alter(
    keyspace: &mut Keyspace,
    name: &str,
    alteration: &TypeAlteration,
    if_exists: bool,
) -> Result<(), ChangeError> {
    let Some(mut user) = keyspace.types.get(name).cloned() else {
        return if if_exists { Ok(()) } else { Err(no_type(keyspace, name)) };
    };
    match alteration {
        TypeAlteration::Add { name, kind, if_not_exists } => {
            if user.place_of(name).is_some() {
                let (kind, field) = (full_name(&user), name.clone());
                let exists = ChangeError::FieldExists { kind, field };
                return if *if_not_exists { Ok(()) } else { Err(exists) };
            }
            if user.kinds.len() >= CqlType::FIELDS_MAX {
                return Err(ChangeError::TooManyFields { max: CqlType::FIELDS_MAX });
            }
            if let Some(column) = keyed_by(keyspace, &user) {
                return Err(ChangeError::TypeOfKey { kind: full_name(&user), column });
            }
            user.names.push(name.clone());
            let mut kind = kind.clone();
            resolve(&keyspace.name, &keyspace.types, &mut kind, &mut Expansion::default())?;
            if kind.has(&user) {
                return Err(ChangeError::OtherFields { kind: full_name(&user) });
            }
            user.kinds.push(kind);
        }
        TypeAlteration::Rename { fields, if_exists } => {
            fields.iter().try_for_each(|(from, to)| rename(&mut user, from, to, *if_exists))?;
        }
    }
    if keyspace.types.get(name) != Some(&user) {
        refuse_key_type(keyspace, &user)?;
    }
    Ok(replace_everywhere(keyspace, &user)?)
}

fn rename(user: &mut UserType, from: &str, to: &str, if_exists: bool) -> Result<(), ChangeError> {
    let Some(place) = user.place_of(from) else {
        let missing = ChangeError::NoField { kind: full_name(user), field: from.to_owned() };
        return if if_exists { Ok(()) } else { Err(missing) };
    };
    if user.place_of(to).is_some() {
        return Err(ChangeError::FieldExists { kind: full_name(user), field: to.to_owned() });
    }
    to.clone_into(&mut user.names[place]);
    Ok(())
}

/// DROP TYPE.
pub(super) fn drop(
    keyspace: &mut Keyspace,
    name: &str,
    if_exists: bool,
) -> Result<(), ChangeError> {
    let Some(user) = keyspace.types.get(name) else {
        return if if_exists { Ok(()) } else { Err(no_type(keyspace, name)) };
    };
    let used = |by: String| ChangeError::TypeUsed { kind: full_name(user), by };
    let is_in = |kind: &CqlType| kind.has(user);
    let other = keyspace.types.values().find(|other| other.kinds.iter().any(is_in));
    if let Some(other) = other {
        return Err(used(format!("user types {}", other.name)));
    }
    let uses = |table: &&super::Table| table.columns.iter().any(|column| is_in(&column.ty));
    if let Some(table) = keyspace.tables.values().find(uses) {
        return Err(used(format!("tables {}", table.name)));
    }
    keyspace.types.remove(name);
    Ok(())
}

/// Finds a partition key column that uses the type. Drivers hash such a key with the fields that
/// they know, so after a new field they would route requests to the wrong nodes.
fn keyed_by(keyspace: &Keyspace, user: &UserType) -> Option<String> {
    let is_keyed =
        |column: &&Column| matches!(column.kind, ColumnKind::Partition(_)) && column.ty.has(user);
    keyspace.tables.values().find_map(|table| {
        let found = table.columns.iter().find(is_keyed)?;
        Some(format!("{}.{}", table.name, found.name))
    })
}

/// Replaces the old definition of `user` in the keyspace, in other types and in all columns.
fn replace_everywhere(keyspace: &mut Keyspace, user: &UserType) -> Result<(), SizeError> {
    keyspace.types.insert(user.name.clone(), user.clone());
    let of_types = keyspace.types.values_mut().flat_map(|other| &mut other.kinds);
    let columns = keyspace.tables.values_mut().flat_map(|table| &mut table.columns);
    let mut kinds = of_types.chain(columns.map(|column| &mut column.ty));
    let mut expansion = Expansion::default();
    kinds.try_for_each(|kind| replace(kind, user, &mut expansion))
}

fn replace(
    kind: &mut CqlType,
    user: &UserType,
    expansion: &mut Expansion,
) -> Result<(), SizeError> {
    match kind {
        CqlType::User(other) if (&other.keyspace, &other.name) == (&user.keyspace, &user.name) => {
            expansion.update(other, user)
        }
        kind => kind.parts_mut().into_iter().try_for_each(|kind| replace(kind, user, expansion)),
    }
}

fn full_name(user: &UserType) -> String {
    format!("{}.{}", user.keyspace, user.name)
}

fn no_type(keyspace: &Keyspace, name: &str) -> ChangeError {
    ChangeError::NoType { kind: format!("{}.{name}", keyspace.name) }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::{after, create_keyspace, create_rich_table, create_type, formed};
    use crate::{ClusterMetadata, MetadataChange};

    fn with_type() -> ClusterMetadata {
        after(formed(), &[create_keyspace("app", 3), create_type(), create_rich_table()])
    }

    fn altered(alteration: TypeAlteration) -> MetadataChange {
        let (keyspace, name) = ("app".to_owned(), "address".to_owned());
        MetadataChange::AlterType { keyspace, name, alteration, if_exists: false }
    }

    fn add(name: &str) -> MetadataChange {
        let (name, kind) = (name.to_owned(), CqlType::Int);
        altered(TypeAlteration::Add { name, kind, if_not_exists: false })
    }

    fn refusal(value: &ClusterMetadata, change: &MetadataChange) -> String {
        crate::tests::refusal(value, change).to_string()
    }

    #[test]
    fn a_table_planned_before_a_type_change_gets_the_current_type() {
        let (keyspace, name) = ("app".to_owned(), "rich".to_owned());
        let without =
            after(with_type(), &[MetadataChange::DropTable { keyspace, name, if_exists: false }]);
        let value = after(without.clone(), &[add("number"), create_rich_table()]);
        let app = &value.schema.keyspaces["app"];
        let of_column = &app.tables["rich"].column("v").unwrap().ty;
        assert_eq!(*of_column, CqlType::User(Box::new(app.types["address"].clone())));
        let (keyspace, name) = ("app".to_owned(), "address".to_owned());
        let dropped =
            after(without, &[MetadataChange::DropType { keyspace, name, if_exists: false }]);
        assert_eq!(refusal(&dropped, &create_rich_table()), "Type app.address doesn't exist");
        let user = UserType { kinds: vec![CqlType::Int; 2], ..app.types["address"].clone() };
        let other = after(dropped, &[MetadataChange::CreateType { user, if_not_exists: false }]);
        assert_eq!(
            refusal(&other, &create_rich_table()),
            "Type app.address does not have the expected fields"
        );
    }
}
