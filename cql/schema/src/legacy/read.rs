//! Reads formats 1 to 12. Each builds on the one before it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ring::{HostId, Strategy};
use serde::Deserialize;

use super::shapes::{
    AccessV5, ColumnV1, DatacenterOwnersV4, Head, IndexesV7, KeyspaceV3, LayoutV4, MemberV1,
    OwnershipV4, SchemaV3, SchemaV4, Shape, TableV3, ViewsV11,
};
use crate::stored::whole;
use crate::{
    ChangeLogs, ClusterMetadata, Conflict, PartitionState, Replacements, Schema, SpeculativeRetry,
    Table, TableId, Waits,
};

type Fourth = Head<SchemaV4, OwnershipV4>;
type Fifth = (Fourth, AccessV5);
type Eighth = (Fifth, Option<IndexesV7>, BTreeMap<String, String>);
type Ninth = (Eighth, ChangeLogs);
type Eleventh = (Ninth, ViewsV11, Waits);

/// Decodes what follows the version byte. Returns `None` if it is malformed.
pub(crate) fn decode(format: u8, bytes: &[u8]) -> Option<ClusterMetadata> {
    match format {
        1 => whole::<MetadataV1>(bytes).map(ClusterMetadata::from),
        2 => whole(bytes).map(|head| with_owners(head, SchemaV1::<TableV2>::into_current)),
        3 => whole(bytes).map(|head| with_owners(head, SchemaV3::into_current)),
        4 => whole(bytes).map(fourth),
        5 | 6 => whole(bytes).map(fifth),
        7 => {
            let (before, indexes) = whole(bytes)?;
            eighth((before, Some(indexes), BTreeMap::new()))
        }
        8 => eighth(whole(bytes)?),
        9 | 10 => ninth(whole(bytes)?),
        11 => eleventh(whole(bytes)?),
        12 => {
            let (before, replacements) = whole(bytes)?;
            Some(ClusterMetadata { replacements, ..eleventh(before)? })
        }
        _ => None,
    }
}

/// Format version 1. Other structures embedded it without a version byte.
#[derive(Deserialize)]
pub struct MetadataV1(Head<SchemaV1<TableV1>, Vec<HostId>>);

impl From<MetadataV1> for ClusterMetadata {
    fn from(MetadataV1(head): MetadataV1) -> Self {
        with_owners(head, SchemaV1::into_current)
    }
}

fn eleventh((before, mut views, waits): Eleventh) -> Option<ClusterMetadata> {
    let mut value = ClusterMetadata { waits, ..ninth(before)? };
    for table in tables_mut(value.schema_mut()) {
        table.views = views.remove(&table.id).unwrap_or_default().into_current();
    }
    views.is_empty().then_some(value)
}

fn ninth((before, change_logs): Ninth) -> Option<ClusterMetadata> {
    Some(ClusterMetadata { change_logs, ..eighth(before)? })
}

fn eighth((before, indexes, identities): Eighth) -> Option<ClusterMetadata> {
    let mut value = fifth(before);
    Arc::make_mut(&mut value.access).identities = identities;
    let Some(IndexesV7 { next_index, mut tables }) = indexes else { return Some(value) };
    value.schema_mut().next_index = next_index;
    for table in tables_mut(value.schema_mut()) {
        table.indexes = tables.remove(&table.id).unwrap_or_default().into_current();
    }
    (tables.is_empty() && next_index > 0).then_some(value)
}

fn fifth((before, access): Fifth) -> ClusterMetadata {
    ClusterMetadata { access: Arc::new(access.into_current()), ..fourth(before) }
}

fn fourth(head: Fourth) -> ClusterMetadata {
    convert(head, SchemaV4::into_current, |ownership, _| ownership)
}

/// Converts formats 1 to 3, in which the ring is a list of owners.
fn with_owners<S>(head: Head<S, Vec<HostId>>, schema: impl FnOnce(S) -> Schema) -> ClusterMetadata {
    convert(head, schema, |hosts, members| {
        let owners = members.iter().filter(|member| hosts.contains(&member.host));
        let datacenters: BTreeSet<_> = owners.map(|member| member.datacenter.clone()).collect();
        let datacenter = datacenters.first().filter(|_| datacenters.len() == 1).cloned();
        let partition_states = Shape::of(&vec![PartitionState::default(); hosts.len()]);
        let owners = vec![DatacenterOwnersV4 { datacenter, hosts }];
        OwnershipV4 {
            layouts: vec![LayoutV4 { owners, strategies: BTreeMap::new() }],
            partition_states,
            weights: BTreeMap::new(),
            leaving: BTreeMap::new(),
        }
    })
}

fn convert<S, O>(
    head: Head<S, O>,
    schema: impl FnOnce(S) -> Schema,
    ownership: impl FnOnce(O, &[MemberV1]) -> OwnershipV4,
) -> ClusterMetadata {
    let ownership = ownership(head.ownership, &head.members);
    ClusterMetadata {
        cluster_id: head.cluster_id,
        name: head.name,
        epoch: head.epoch,
        acceptors: head.acceptors,
        partitions: head.partitions,
        claim_spread: head.claim_spread,
        nodes_min: head.nodes_min,
        members: head.members.into_current(),
        layouts: ownership.layouts.into_current(),
        partition_states: ownership.partition_states.into_current(),
        weights: ownership.weights,
        leaving: ownership.leaving,
        schema: Arc::new(schema(head.schema)),
        secrets: head.secrets,
        access: Arc::default(),
        change_logs: ChangeLogs::default(),
        waits: Waits::default(),
        replacements: Replacements::default(),
        changes: head.changes,
        decision_groups: crate::DecisionGroups::default(),
        is_upgraded: false,
    }
}

fn tables_mut(schema: &mut Schema) -> impl Iterator<Item = &mut Table> {
    schema.keyspaces.values_mut().flat_map(|keyspace| keyspace.tables.values_mut())
}

/// The schema of formats 1 and 2, which differ only in their table type.
#[derive(Deserialize)]
struct SchemaV1<T> {
    keyspaces: BTreeMap<String, KeyspaceV1<T>>,
    next_table: u32,
}

#[derive(Deserialize)]
struct KeyspaceV1<T> {
    name: String,
    strategy: Strategy,
    durable_writes: bool,
    conflict: Option<Conflict>,
    tables: BTreeMap<String, T>,
}

#[derive(Deserialize)]
struct TableV1 {
    id: TableId,
    epoch: u32,
    keyspace: String,
    name: String,
    conflict: Conflict,
    columns: Vec<ColumnV1>,
    comment: String,
}

#[derive(Deserialize)]
struct TableV2 {
    first: TableV1,
    next_column: u32,
}

impl<T: Into<TableV3>> SchemaV1<T> {
    fn into_current(self) -> Schema {
        let keyspaces = self.keyspaces.into_iter().map(|(name, keyspace)| (name, keyspace.into()));
        SchemaV3 { keyspaces: keyspaces.collect(), next_table: self.next_table }.into_current()
    }
}

impl<T: Into<TableV3>> From<KeyspaceV1<T>> for KeyspaceV3 {
    fn from(keyspace: KeyspaceV1<T>) -> Self {
        let KeyspaceV1 { name, strategy, durable_writes, conflict, tables } = keyspace;
        let tables = tables.into_iter().map(|(name, table)| (name, table.into())).collect();
        Self { name, strategy, durable_writes, conflict, sloppy_quorum: None, tables }
    }
}

impl From<TableV1> for TableV3 {
    fn from(first: TableV1) -> Self {
        // Releases that wrote this format could not drop columns.
        let next_column = first.columns.iter().map(|column| column.id.0.saturating_add(1)).max();
        TableV2 { next_column: next_column.unwrap_or(0), first }.into()
    }
}

impl From<TableV2> for TableV3 {
    fn from(TableV2 { first, next_column }: TableV2) -> Self {
        let TableV1 { id, epoch, keyspace, name, conflict, columns, comment } = first;
        Self {
            id,
            epoch,
            keyspace,
            name,
            conflict,
            // Releases that wrote this format had only strict quorums. Their tables keep that
            // guarantee.
            sloppy_quorum: false,
            speculative_retry: SpeculativeRetry::DEFAULT,
            columns,
            comment,
            next_column,
        }
    }
}
