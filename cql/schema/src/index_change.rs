//! CREATE INDEX and DROP INDEX, and the indexes of a restored table.
//!
//! Invariant: index ids are never reused, so a new index never finds the entries of a dropped one.
//! An index name is unique within its keyspace. The column of an index exists and fits the index.

use std::collections::BTreeMap;
use std::mem;

use serde::{Deserialize, Serialize};
use types::CqlType;

use super::change::ChangeError;
use super::index::{Analyzer, Index, IndexClass, IndexId, IndexTarget, Similarity};
use super::tables::{Column, ColumnKind, Keyspace, Schema, Table};

/// The maximum number of indexes that can be created on one table.
pub const INDEXES_MAX: usize = 10;

/// The maximum length of an index name.
pub const INDEX_NAME_BYTES_MAX: usize = 222;

/// How much of the table and column name a default name keeps. The rest is room for its suffixes.
const STEM_BYTES_MAX: usize = INDEX_NAME_BYTES_MAX - "_idx_4294967295".len();

/// The index definition in a CREATE INDEX statement, before an id is assigned.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IndexSpec {
    /// The keyspace of the table.
    pub keyspace: String,
    /// The table name.
    pub table: String,
    /// The index name, if the statement sets one.
    pub name: Option<String>,
    /// The name of the indexed column.
    pub column: String,
    /// The column type for which the statement was validated.
    pub ty: CqlType,
    /// The part of the column's value that is indexed.
    pub target: IndexTarget,
    /// How the index is declared.
    pub class: IndexClass,
    /// How text is turned into terms.
    pub analyzer: Analyzer,
    /// The similarity function of a vector index.
    pub similarity: Option<Similarity>,
    /// See [`Index::options`].
    pub options: BTreeMap<String, String>,
}

impl IndexSpec {
    /// Returns the index of `table` that has this column, target and class. There is at most one.
    pub fn existing_in<'t>(&self, table: &'t Table) -> Option<&'t Index> {
        let wanted = (table.column(&self.column)?.id, self.target, self.class);
        table.indexes.iter().find(|it| (it.column, it.target, it.class) == wanted)
    }
}

impl Keyspace {
    /// Looks up an index by name, and returns it with its table.
    pub fn index(&self, name: &str) -> Option<(&Table, &Index)> {
        self.tables.values().find_map(|table| {
            table.indexes.iter().find(|index| index.name == name).map(|index| (table, index))
        })
    }

    /// Returns `<table>_<column>_idx`, with the lowest numeric suffix that makes the name unique.
    fn default_index_name(&self, table: &str, column: &str) -> String {
        let mut stem = format!("{table}_{column}");
        stem.retain(|char| char.is_ascii_alphanumeric() || char == '_');
        stem.truncate(STEM_BYTES_MAX);
        let (mut name, mut number) = (format!("{stem}_idx"), 0_u32);
        while self.index(&name).is_some() {
            number += 1;
            name = format!("{stem}_idx_{number}");
        }
        name
    }
}

impl Table {
    /// Returns the column that an index covers, or `None` for an index of another table.
    pub fn indexed_column(&self, index: &Index) -> Option<&Column> {
        self.columns.iter().find(|column| column.id == index.column)
    }

    /// Whether `column` alone is the partition key.
    pub fn is_only_partition_key(&self, column: &Column) -> bool {
        column.kind == ColumnKind::Partition(0) && self.partition_key().count() == 1
    }

    /// Returns the indexes of the backed-up table `stored` for which this table has no equivalent.
    pub fn missing_indexes<'a>(&self, stored: &'a Self) -> Vec<&'a Index> {
        let has_equivalent = |index: &Index| {
            let own = stored.indexed_column(index).and_then(|column| self.column(&column.name));
            own.is_some_and(|own| {
                self.indexes.iter().any(|it| it.column == own.id && it.behaves_like(index))
            })
        };
        stored.indexes.iter().filter(|index| !has_equivalent(index)).collect()
    }

    /// Whether the table has the column of `index`, with a type that the index can serve.
    pub(super) fn fits(&self, index: &Index) -> bool {
        let Some(column) = self.indexed_column(index) else { return false };
        let ty = &index.ty;
        let has_target = match index.target {
            IndexTarget::Whole => !ty.is_unfrozen_collection() && !matches!(ty, CqlType::User(_)),
            IndexTarget::Values => ty.is_unfrozen_collection(),
            IndexTarget::Keys | IndexTarget::Entries => matches!(ty, CqlType::Map(..)),
        };
        let has_similarity = match ty.thawed() {
            CqlType::Vector(of, _) => **of == CqlType::Float && index.similarity.is_some(),
            _ => index.similarity.is_none(),
        };
        extends(&column.ty, ty)
            && has_target
            && has_similarity
            && ty.is_ordered()
            && !ty.is_counter()
            && !self.is_only_partition_key(column)
    }
}

impl Index {
    /// Whether two indexes on one column serve the same queries with the same results.
    fn behaves_like(&self, other: &Self) -> bool {
        (self.target, self.class) == (other.target, other.class)
            && (self.analyzer, self.similarity) == (other.analyzer, other.similarity)
    }
}

/// CREATE INDEX.
pub(super) fn create(
    schema: &mut Schema,
    spec: &IndexSpec,
    if_not_exists: bool,
) -> Result<(), ChangeError> {
    let no_table =
        || ChangeError::NoTable { keyspace: spec.keyspace.clone(), table: spec.table.clone() };
    let keyspace = schema.keyspaces.get_mut(&spec.keyspace).ok_or_else(no_table)?;
    let table = keyspace.tables.get(&spec.table).ok_or_else(no_table)?;
    let unless_tolerated = |error| if if_not_exists { Ok(()) } else { Err(error) };
    let name = match &spec.name {
        Some(name) if keyspace.index(name).is_some() => {
            return unless_tolerated(ChangeError::IndexExists { index: name.clone() });
        }
        Some(name) => name.clone(),
        None => keyspace.default_index_name(&spec.table, &spec.column),
    };
    let index = define(table, spec, IndexId(schema.next_index), name)?;
    if let Some(rival) = spec.existing_in(table) {
        let existing = rival.name.clone();
        return if rival.behaves_like(&index) {
            unless_tolerated(ChangeError::DuplicateIndex { index: index.name, existing })
        } else {
            Err(ChangeError::ConflictingIndex { column: spec.column.clone(), existing })
        };
    }
    if table.indexes.len() >= INDEXES_MAX {
        return Err(ChangeError::TooManyIndexes { table: table.full_name(), max: INDEXES_MAX });
    }
    insert(keyspace.tables.get_mut(&spec.table).ok_or_else(no_table)?, index);
    schema.next_index += 1;
    Ok(())
}

/// DROP INDEX. The index must be on `table`, because the client's rights were checked for it.
pub(super) fn drop(
    schema: &mut Schema,
    keyspace: &str,
    table: &str,
    name: &str,
    if_exists: bool,
) -> Result<(), ChangeError> {
    let table = schema.keyspaces.get_mut(keyspace).and_then(|it| it.tables.get_mut(table));
    let dropped = table.and_then(|table| {
        let at = table.indexes.iter().position(|index| index.name == name)?;
        Some(table.indexes.remove(at))
    });
    if dropped.is_none() && !if_exists {
        return Err(ChangeError::NoIndex { index: format!("{keyspace}.{name}") });
    }
    Ok(())
}

/// Adds the indexes of the backed-up table `stored` to its recreated table, with new ids. An index
/// whose name is taken gets the default name.
pub(super) fn restore(schema: &mut Schema, stored: &Table) -> Result<(), ChangeError> {
    let invalid = || ChangeError::InvalidTable {
        keyspace: stored.keyspace.clone(),
        table: stored.name.clone(),
    };
    let keyspace = schema.keyspaces.get_mut(&stored.keyspace).ok_or_else(invalid)?;
    for index in &stored.indexes {
        let column = stored.indexed_column(index).filter(|_| stored.fits(index));
        let column = column.ok_or_else(invalid)?;
        let name = match keyspace.index(&index.name) {
            Some(_) => keyspace.default_index_name(&stored.name, &column.name),
            None => index.name.clone(),
        };
        let index = Index { id: IndexId(schema.next_index), name, ..index.clone() };
        insert(keyspace.tables.get_mut(&stored.name).ok_or_else(invalid)?, index);
        schema.next_index += 1;
    }
    Ok(())
}

/// Fails if an index depends on `column`. `action` is the verb of the refused alteration.
pub(super) fn refuse_indexed(
    table: &Table,
    column: &Column,
    action: &str,
) -> Result<(), ChangeError> {
    let indexes = table.indexes.iter().filter(|index| index.column == column.id);
    let names: Vec<_> = indexes.map(|index| index.name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let (action, column) = (action.to_owned(), column.name.clone());
    Err(ChangeError::ColumnIndexed { action, column, indexes: names.join(", ") })
}

/// Resolves `spec` against the current table, which may have changed since the planner saw it.
fn define(
    table: &Table,
    spec: &IndexSpec,
    id: IndexId,
    name: String,
) -> Result<Index, ChangeError> {
    let IndexSpec { column, ty, target, class, analyzer, similarity, options, .. } = spec.clone();
    let Some(found) = table.column(&column) else {
        return Err(ChangeError::NoColumn { column, table: table.full_name() });
    };
    let index =
        Index { id, name, column: found.id, ty, target, class, analyzer, similarity, options };
    if !table.fits(&index) {
        return Err(ChangeError::ColumnChanged { column, table: table.full_name() });
    }
    Ok(index)
}

/// Inserts an index that fits the table. Its terms cover the fields that user-defined types have
/// gained since it was defined, unless such a field has no order.
fn insert(table: &mut Table, mut index: Index) {
    if let Some(column) = table.indexed_column(&index).filter(|column| column.ty.is_ordered()) {
        index.ty = column.ty.clone();
    }
    let at = table.indexes.partition_point(|other| other.name < index.name);
    table.indexes.insert(at, index);
}

/// Whether ALTER TYPE can have turned `earlier` into `current`. Field names are not compared,
/// because a series of renames can permute them.
fn extends(current: &CqlType, earlier: &CqlType) -> bool {
    let (parts, earlier_parts) = (current.parts(), earlier.parts());
    let has_same_outline = match (current, earlier) {
        (CqlType::User(_), CqlType::User(_)) => parts.len() >= earlier_parts.len(),
        (CqlType::Vector(_, len), CqlType::Vector(_, earlier_len)) => len == earlier_len,
        _ => {
            mem::discriminant(current) == mem::discriminant(earlier)
                && parts.len() == earlier_parts.len()
        }
    };
    has_same_outline && parts.into_iter().zip(earlier_parts).all(|(a, b)| extends(a, b))
}

#[cfg(test)]
mod tests;
