//! Limits on the size of the schema and of each definition in it.
//!
//! Every metadata change stores the whole schema, and every node keeps it in memory. A user-defined
//! type is inlined wherever it is used, so nested types grow exponentially. Sizes are therefore
//! measured after expansion. Text counts with its length. Keyspaces, tables, indexes and types
//! count with fixed amounts, because they take far more memory than their encodings.
//!
//! Invariant: a change is refused only if it makes something larger. Metadata that an earlier
//! release let grow past a limit can still shrink, and its members can still change.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{CqlType, UserType};

use super::tables::{Keyspace, Schema, Table};
use super::view::MaterializedView;

/// The fixed size of a keyspace, which has a replica set for every ring partition.
const KEYSPACE_BYTES: usize = 1_024;

/// The fixed size of a table, of an index, and of each use of a user-defined type.
const DEFINITION_BYTES: usize = 64;

/// The fixed size of each level of a type, and of a table or index option.
const PART_BYTES: usize = 16;

/// How large a change may make the schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SchemaLimits {
    /// The maximum size of one table with its indexes, or of one user-defined type.
    pub definition_bytes: usize,
    /// The maximum size of all keyspaces, tables and user-defined types together.
    pub schema_bytes: usize,
    /// The maximum nesting depth of a type, including the user-defined types in it.
    pub depth: usize,
}

/// Why a schema change is too large.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum SizeError {
    #[error(
        "{name} would take {bytes} bytes with its user-defined types expanded, and the limit is \
         {max}: shorten its comment, or use fewer columns, fields or nested types"
    )]
    Definition { name: String, bytes: usize, max: usize },
    #[error(
        "the schema would exceed its limit of {max} bytes with user-defined types expanded: drop \
         unused tables, types or comments first"
    )]
    Schema { max: usize },
    #[error(
        "{name} would have more than {max} levels of nesting with its user-defined types \
         expanded: use fewer nested types"
    )]
    Depth { name: String, max: usize },
}

impl SchemaLimits {
    /// The limits for CQL statements.
    pub const STATEMENT: Self =
        Self { definition_bytes: 1 << 20, schema_bytes: 8 << 20, depth: CqlType::DEPTH_MAX };

    /// The limits for restoring a backup, which may come from a release without limits. The
    /// metadata must still fit into an internode frame.
    pub const RESTORE: Self =
        Self { definition_bytes: usize::MAX, schema_bytes: 48 << 20, depth: usize::MAX };

    /// Checks everything that is larger in `after` than in `before`.
    pub(super) fn check(self, before: &Schema, after: &Schema) -> Result<(), SizeError> {
        for keyspace in after.keyspaces.values() {
            let old = before.keyspaces.get(&keyspace.name);
            for (name, user) in &keyspace.types {
                let old = || old?.types.get(name).map(Extent::of_user_type);
                let name = || format!("type {}.{name}", keyspace.name);
                self.check_definition(Extent::of_user_type(user), old, name)?;
            }
            for (name, table) in &keyspace.tables {
                let old = || old?.tables.get(name).map(Extent::of_table);
                let name = || format!("table {}", table.full_name());
                self.check_definition(Extent::of_table(table), old, name)?;
            }
        }
        let bytes = after.size();
        if bytes > self.schema_bytes && bytes > before.size() {
            return Err(SizeError::Schema { max: self.schema_bytes });
        }
        Ok(())
    }

    fn check_definition(
        self,
        Extent { bytes, depth }: Extent,
        old: impl Fn() -> Option<Extent>,
        name: impl Fn() -> String,
    ) -> Result<(), SizeError> {
        if bytes > self.definition_bytes && old().is_none_or(|old| bytes > old.bytes) {
            return Err(SizeError::Definition { name: name(), bytes, max: self.definition_bytes });
        }
        if depth > self.depth && old().is_none_or(|old| depth > old.depth) {
            return Err(SizeError::Depth { name: name(), max: self.depth });
        }
        Ok(())
    }
}

impl Schema {
    /// Returns the size that [`SchemaLimits::schema_bytes`] limits.
    pub fn size(&self) -> usize {
        self.keyspaces.values().map(keyspace_size).sum()
    }
}

/// Returns the size that one use of a user-defined type adds to a definition.
pub fn user_type_size(user: &UserType) -> usize {
    Extent::of_user_type(user).bytes
}

/// The growth that one change causes by updating inlined copies of user-defined types. One new
/// field is copied to every use of its type, so the growth is checked before each allocation.
#[derive(Debug, Default)]
pub(super) struct Expansion {
    bytes: usize,
}

impl Expansion {
    /// Replaces the inlined `copy` with `current`.
    pub(super) fn update(
        &mut self,
        copy: &mut UserType,
        current: &UserType,
    ) -> Result<(), SizeError> {
        self.bytes += user_type_size(current).saturating_sub(user_type_size(copy));
        let max = SchemaLimits::STATEMENT.schema_bytes;
        if self.bytes > max {
            return Err(SizeError::Schema { max });
        }
        current.clone_into(copy);
        Ok(())
    }
}

fn keyspace_size(keyspace: &Keyspace) -> usize {
    let tables = keyspace.tables.values().map(|table| Extent::of_table(table).bytes);
    KEYSPACE_BYTES + tables.chain(keyspace.types.values().map(user_type_size)).sum::<usize>()
}

fn view_size(view: &MaterializedView) -> usize {
    let relations = view.relations.iter().map(|it| it.columns.len() * PART_BYTES + it.test.len());
    let columns = view.key.len() + view.selected.iter().flatten().count();
    let text = view.name.len() + view.comment.len() + options_size(&view.options);
    DEFINITION_BYTES + text + columns * PART_BYTES + relations.sum::<usize>()
}

fn options_size(options: &BTreeMap<String, String>) -> usize {
    options.iter().map(|(key, value)| PART_BYTES + key.len() + value.len()).sum()
}

/// The size and the nesting depth of a definition or a type.
#[derive(Clone, Copy)]
struct Extent {
    bytes: usize,
    depth: usize,
}

impl Extent {
    fn of_table(table: &Table) -> Self {
        let names = table.columns.iter().map(|column| column.name.len());
        let indexes = table.indexes.iter();
        let indexes =
            indexes.map(|it| DEFINITION_BYTES + it.name.len() + options_size(&it.options));
        let views = table.views.iter().map(view_size);
        let text = table.keyspace.len() + table.name.len() + table.comment.len();
        let parts = options_size(&table.options) + names.chain(indexes).chain(views).sum::<usize>();
        let kinds = table.columns.iter().map(|column| &column.ty);
        let kinds = kinds.chain(table.indexes.iter().map(|index| &index.ty));
        Self::containing(DEFINITION_BYTES + text + parts, kinds)
    }

    fn of_user_type(user: &UserType) -> Self {
        let names: usize = user.names.iter().map(String::len).sum();
        let own = DEFINITION_BYTES + user.keyspace.len() + user.name.len() + names;
        Self::containing(own, &user.kinds)
    }

    fn of_type(kind: &CqlType) -> Self {
        let Self { bytes, depth } = match kind {
            CqlType::List(of) | CqlType::Set(of) | CqlType::Frozen(of) | CqlType::Vector(of, _) => {
                Self::of_type(of)
            }
            CqlType::Map(key, value) => Self::containing(0, [&**key, &**value]),
            CqlType::Tuple(of) => Self::containing(0, of),
            CqlType::User(user) => Self::of_user_type(user),
            _ => return Self { bytes: PART_BYTES, depth: 0 },
        };
        Self { bytes: bytes + PART_BYTES, depth: depth + 1 }
    }

    fn containing<'a>(bytes: usize, kinds: impl IntoIterator<Item = &'a CqlType>) -> Self {
        kinds.into_iter().map(Self::of_type).fold(Self { bytes, depth: 0 }, |all, part| Self {
            bytes: all.bytes + part.bytes,
            depth: all.depth.max(part.depth),
        })
    }
}

#[cfg(test)]
mod tests;
