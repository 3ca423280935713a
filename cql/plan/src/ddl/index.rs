//! Plans CREATE INDEX and DROP INDEX.
//!
//! The metadata register chooses the default name, and checks for duplicates and the limit per
//! table.

mod options;
#[cfg(test)]
mod tests;

use schema::{Column, INDEX_NAME_BYTES_MAX, IndexClass, IndexSpec, IndexTarget, MetadataChange};
use sql::{CollectionPart, CreateIndex, DropIndex, IndexedColumn, Name};
use types::CqlType;

use self::options::{IndexOptions, IndexedValues};
use super::{new_name, own_keyspace, updated};
use crate::catalog::PrepareContext;
use crate::column;
use crate::error::{IndexDefinitionError, PlanError};
use crate::plan::SchemaPlan;

pub(super) fn create(
    create: &CreateIndex,
    session: PrepareContext<'_>,
) -> Result<SchemaPlan, PlanError> {
    let table = session.stored(&create.table)?;
    let name = create.name.as_ref().map(|name| new_name("Index", &name.text, INDEX_NAME_BYTES_MAX));
    let name = name.transpose()?;
    let [indexed] = &create.columns[..] else {
        return Err(IndexDefinitionError::SeveralColumns.into());
    };
    let column = column::named(&table, &indexed.name)?;
    super::compact::check_indexed(&table, column)?;
    if table.is_only_partition_key(column) {
        return Err(IndexDefinitionError::OnlyPartitionKey { column: column.name.clone() }.into());
    }
    let class = options::class(create)?;
    check_type(column, class)?;
    let target = target(indexed, &column.ty)?;
    let IndexOptions { analyzer, similarity, stored } =
        IndexOptions::read(create, class, IndexedValues::of(&column.ty, target))?;
    let spec = IndexSpec {
        keyspace: table.keyspace.clone(),
        table: table.name.clone(),
        name,
        column: column.name.clone(),
        ty: column.ty.clone(),
        target,
        class,
        analyzer,
        similarity,
        options: stored,
    };
    let event = wire::Schema::Table { keyspace: spec.keyspace.clone(), table: spec.table.clone() };
    Ok(updated(event, MetadataChange::CreateIndex { spec, if_not_exists: create.if_not_exists }))
}

/// Returns `None` if IF EXISTS makes the statement a no-op. The planner looks up the index, because
/// the permission and the event are those of its table.
pub(super) fn drop(
    drop: &DropIndex,
    session: PrepareContext<'_>,
) -> Result<Option<SchemaPlan>, PlanError> {
    let (name, if_exists) = (drop.name.name.text.clone(), drop.if_exists);
    let keyspace = match session.keyspace_of(&drop.name).and_then(own_keyspace) {
        Ok(keyspace) => keyspace,
        // Released versions accept this without a keyspace, and in a system keyspace.
        Err(_) if if_exists => return Ok(None),
        Err(error) => return Err(error),
    };
    let entry = session.snapshot.keyspaces.get(&keyspace);
    let table = match entry.and_then(|entry| entry.keyspace.index(&name)) {
        Some((table, _)) => table.name.clone(),
        None if if_exists => return Ok(None),
        None => return Err(IndexDefinitionError::UnknownIndex { keyspace, index: name }.into()),
    };
    let event = wire::Schema::Table { keyspace: keyspace.clone(), table: table.clone() };
    Ok(Some(updated(event, MetadataChange::DropIndex { keyspace, table, name, if_exists })))
}

/// Rejects the types that an index of this class cannot serve.
fn check_type(column: &Column, class: IndexClass) -> Result<(), IndexDefinitionError> {
    let ty = &column.ty;
    let why = match ty.thawed() {
        _ if ty.is_counter() => "counters cannot be indexed",
        _ if !ty.is_ordered() => "durations cannot be indexed",
        _ if matches!(ty, CqlType::User(_)) => "non-frozen user-defined types cannot be indexed",
        _ if ty.is_unfrozen_collection() && class == IndexClass::Sasi => {
            "SASI does not index non-frozen collections; use USING 'sai'"
        }
        CqlType::Vector(of, _) if **of != CqlType::Float => {
            "ANN indexes are only allowed on vector columns with float elements"
        }
        CqlType::Vector(..) if class != IndexClass::Sai => "a vector index needs USING 'sai'",
        _ => return Ok(()),
    };
    Err(IndexDefinitionError::Type { column: column.name.clone(), ty: ty.clone(), why })
}

/// Resolves the part of a value that is indexed. A bare non-frozen collection means its values.
fn target(indexed: &IndexedColumn, ty: &CqlType) -> Result<IndexTarget, IndexDefinitionError> {
    use CollectionPart::{Entries, Full, Keys, Values};
    let valid: &[Option<CollectionPart>] = match ty {
        CqlType::Map(..) => &[None, Some(Keys), Some(Values), Some(Entries)],
        CqlType::List(_) | CqlType::Set(_) => &[None, Some(Values)],
        _ if ty.thawed().is_unfrozen_collection() => &[Some(Full)],
        _ => &[None],
    };
    if !valid.contains(&indexed.part) {
        let name = || Name::new(indexed.name.text.as_str());
        let text = |&part| IndexedColumn { name: name(), part }.to_string();
        let expected = valid.iter().map(text).collect::<Vec<_>>().join(" or ");
        let (target, ty) = (indexed.to_string(), ty.clone());
        return Err(IndexDefinitionError::Target { target, ty, expected });
    }
    Ok(match indexed.part {
        Some(Keys) => IndexTarget::Keys,
        Some(Entries) => IndexTarget::Entries,
        _ if ty.is_unfrozen_collection() => IndexTarget::Values,
        _ => IndexTarget::Whole,
    })
}
