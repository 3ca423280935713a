//! Writes metadata as 0.1.7 does: in the oldest format, from 3 on, that can represent it.

use ring::HostId;
use types::CqlType;

use super::shapes::{AccessV5, Head, IndexesV7, OwnershipV4, SchemaV3, SchemaV4, Shape, ViewsV11};
use crate::access::{Role, Stage};
use crate::stored::to_bytes;
use crate::{
    ChangeError, ClusterMetadata, Column, ColumnKind, Conflict, PartitionState, Schema, Table,
};

/// Fails if the metadata has something that [`encode`] would lose.
pub(crate) fn check_fits(value: &ClusterMetadata) -> Result<(), ChangeError> {
    if value.skips_owners() {
        let why = "a keyspace with so few replicas would depend on a node that is being removed: \
                   create it after the removal, or when the upgrade to 0.2.0 has finished";
        return Err(ChangeError::Unsupported { why: why.to_owned() });
    }
    if !value.decision_groups.is_empty() {
        let why = "transactions can run only when the upgrade to 0.2.0 has finished";
        return Err(ChangeError::Unsupported { why: why.to_owned() });
    }
    // A node of 0.1.7 would store the option, and accept plain writes.
    if tables(&value.schema).any(Table::is_conditional_only) {
        let why = "conditional_only can be set only when the upgrade to 0.2.0 has finished";
        return Err(ChangeError::Unsupported { why: why.to_owned() });
    }
    Ok(())
}

/// Encodes the metadata, with its version byte.
pub(crate) fn encode(value: &ClusterMetadata) -> Vec<u8> {
    let schema = value.schema.as_ref();
    let identities = &value.access.identities;
    let fourth = || head(value, SchemaV4::of(schema), ownership(value));
    let fifth = || (fourth(), AccessV5::of(&value.access));
    let eighth = || (fifth(), indexes(schema), identities);
    let ninth = || (eighth(), &value.change_logs);
    let eleventh = || (ninth(), views(schema), &value.waits);
    if value.records_replacements() || value.acceptors.is_wide_change() {
        to_bytes(&(12_u8, eleventh(), &value.replacements))
    } else if needs_eleventh(schema) || !value.waits.is_empty() {
        to_bytes(&(11_u8, eleventh()))
    } else if value.access.roles.values().any(Role::has_backup_grant) {
        to_bytes(&(10_u8, ninth()))
    } else if !value.change_logs.is_empty() {
        to_bytes(&(9_u8, ninth()))
    } else if !identities.is_empty() {
        to_bytes(&(8_u8, eighth()))
    } else if let Some(indexes) = indexes(schema) {
        to_bytes(&(7_u8, fifth(), indexes))
    } else if uses_merge(schema) {
        to_bytes(&(6_u8, fifth()))
    } else if value.access.stage != Stage::Open {
        to_bytes(&(5_u8, fifth()))
    } else if let Some(owners) = only_owners(value).filter(|_| fits_third(schema)) {
        to_bytes(&(3_u8, head(value, SchemaV3::of(schema), owners)))
    } else {
        to_bytes(&(4_u8, fourth()))
    }
}

/// Returns the bytes that the schema version hashes.
pub(crate) fn encode_schema(schema: &Schema) -> Vec<u8> {
    if needs_eleventh(schema) {
        to_bytes(&(SchemaV4::of(schema), indexes(schema), views(schema)))
    } else if let Some(indexes) = indexes(schema) {
        to_bytes(&(SchemaV4::of(schema), indexes))
    } else if fits_third(schema) {
        to_bytes(&SchemaV3::of(schema))
    } else {
        to_bytes(&SchemaV4::of(schema))
    }
}

fn head<S, O>(value: &ClusterMetadata, schema: S, ownership: O) -> Head<S, O> {
    Head {
        cluster_id: value.cluster_id,
        name: value.name.clone(),
        epoch: value.epoch,
        acceptors: value.acceptors.clone(),
        partitions: value.partitions,
        claim_spread: value.claim_spread,
        nodes_min: value.nodes_min,
        members: Shape::of(&value.members),
        ownership,
        schema,
        secrets: value.secrets.clone(),
        changes: value.changes.clone(),
    }
}

fn ownership(value: &ClusterMetadata) -> OwnershipV4 {
    OwnershipV4 {
        layouts: Shape::of(&value.layouts),
        partition_states: Shape::of(&value.partition_states),
        weights: value.weights.clone(),
        leaving: value.leaving.clone(),
    }
}

/// Returns the owner of each ring partition, if that list fully describes ownership.
fn only_owners(value: &ClusterMetadata) -> Option<&[HostId]> {
    let [layout] = &value.layouts[..] else { return None };
    let [owners] = &layout.owners[..] else { return None };
    let has_moved = value.partition_states.iter().any(|state| *state != PartitionState::default());
    let is_plain = !has_moved && value.weights.is_empty() && value.leaving.is_empty();
    is_plain.then_some(owners.hosts.as_slice())
}

/// Returns `None` if no index or view was ever created.
fn indexes(schema: &Schema) -> Option<IndexesV7> {
    let indexed = tables(schema).filter(|table| !table.indexes.is_empty());
    let tables = indexed.map(|table| (table.id, Shape::of(&table.indexes))).collect();
    schema.uses_indexes().then_some(IndexesV7 { next_index: schema.next_index, tables })
}

fn views(schema: &Schema) -> ViewsV11 {
    let bases = tables(schema).filter(|table| !table.views.is_empty());
    bases.map(|table| (table.id, Shape::of(&table.views))).collect()
}

fn needs_eleventh(schema: &Schema) -> bool {
    tables(schema).any(|table| !table.views.is_empty() || table.is_compact())
}

/// Whether a table or the default of a keyspace has `conflict = 'merge'`.
fn uses_merge(schema: &Schema) -> bool {
    let defaults = schema.keyspaces.values().filter_map(|keyspace| keyspace.conflict);
    tables(schema).map(|table| table.conflict).chain(defaults).any(Conflict::is_merge)
}

/// Whether format 3 can represent a schema that has no indexes.
fn fits_third(schema: &Schema) -> bool {
    let is_plain_column =
        |column: &Column| column.kind != ColumnKind::Static && is_third_type(&column.ty);
    let is_plain = |table: &Table| {
        table.default_ttl == 0
            && table.options.is_empty()
            && table.columns.iter().all(is_plain_column)
    };
    schema.keyspaces.values().all(|keyspace| keyspace.types.is_empty())
        && tables(schema).all(is_plain)
        && !uses_merge(schema)
}

fn is_third_type(kind: &CqlType) -> bool {
    match kind {
        CqlType::User(_) | CqlType::Vector(..) => false,
        CqlType::List(of) | CqlType::Set(of) | CqlType::Frozen(of) => is_third_type(of),
        CqlType::Map(key, value) => is_third_type(key) && is_third_type(value),
        CqlType::Tuple(of) => of.iter().all(is_third_type),
        _ => true,
    }
}

fn tables(schema: &Schema) -> impl Iterator<Item = &Table> {
    schema.keyspaces.values().flat_map(|keyspace| keyspace.tables.values())
}
