//! Arranges the statements that recreate the user-defined types of a keyspace.
//!
//! A type in a clustering key, a set, a map key or an indexed column must have an order. ALTER TYPE
//! can later add a field without one, such as a `duration`. Such a type is created without that
//! field and those after it. They are added once everything that uses the type exists.

use schema::Keyspace;
use types::{CqlType, UserType};

/// A type, and how many of its fields its CREATE TYPE statement declares.
pub(super) struct Creation<'a> {
    pub(super) user: &'a UserType,
    pub(super) fields: usize,
}

/// Returns the types in dependency order: each type follows the types that it uses. The remaining
/// fields must be added in the reverse order.
pub(super) fn creations(keyspace: &Keyspace) -> Vec<Creation<'_>> {
    let mut sorted = Vec::new();
    for table in keyspace.tables.values() {
        for column in &table.columns {
            let is_indexed = table.indexes.iter().any(|index| index.column == column.id);
            collect_sorted(&column.ty, column.kind.is_key() || is_indexed, &mut sorted);
        }
    }
    for kind in keyspace.types.values().flat_map(|user| &user.kinds) {
        collect_sorted(kind, false, &mut sorted);
    }
    sorted.sort_unstable();
    let mut types: Vec<_> = keyspace.types.values().collect();
    types.sort_by_cached_key(|user| height(&user.kinds));
    let creation = |user: &'_ UserType| {
        let is_sorted = sorted.binary_search(&user.name.as_str()).is_ok();
        let late = user.kinds.iter().position(|kind| !can_be_ordered(kind));
        late.filter(|late| is_sorted && *late > 0).unwrap_or(user.kinds.len())
    };
    types.into_iter().map(|user| Creation { user, fields: creation(user) }).collect()
}

/// Collects the names of the user-defined types whose values are sorted within `kind`.
fn collect_sorted<'a>(kind: &'a CqlType, is_sorted: bool, names: &mut Vec<&'a str>) {
    if let (CqlType::User(user), true) = (kind, is_sorted) {
        names.push(&user.name);
    }
    let has_keys = matches!(kind, CqlType::Set(_) | CqlType::Map(..));
    for (place, part) in kind.parts().into_iter().enumerate() {
        collect_sorted(part, is_sorted || (has_keys && place == 0), names);
    }
}

/// Whether the type has an order if its user-defined types have only their first fields.
fn can_be_ordered(kind: &CqlType) -> bool {
    match kind {
        CqlType::Duration => false,
        CqlType::User(user) => user.kinds.first().is_none_or(can_be_ordered),
        other => other.parts().into_iter().all(can_be_ordered),
    }
}

/// Returns how deeply user-defined types are nested in these types.
fn height<'a>(kinds: impl IntoIterator<Item = &'a CqlType>) -> usize {
    let of = |kind: &CqlType| height(kind.parts()) + usize::from(matches!(kind, CqlType::User(_)));
    kinds.into_iter().map(of).max().unwrap_or(0)
}
