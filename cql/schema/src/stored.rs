//! The encoding of the cluster metadata, on disk and between nodes.
//!
//! The format is one version byte followed by postcard. Decoding a newer version fails with an
//! error that names the version. When the metadata is embedded in another structure, such as a
//! register vote, it is embedded as these bytes, including the version byte.
//!
//! ```text
//! 1  tables have no next column id; it is the highest id plus one
//! 2  adds the next column id; sloppy quorums are always off
//! 3  adds sloppy_quorum to keyspaces and tables, and speculative_retry to tables
//! 4  adds layouts, member weights, leaving members, user-defined types, static columns,
//!    default TTLs and Cassandra's table options
//! 5  adds roles, grants and the security stage, after the fields of version 4
//! 6  adds merge tables and counters; the fields are those of version 5
//! 7  adds secondary indexes and the next index id, after the fields of version 6
//! 8  adds identities, after the fields of version 7; the indexes become optional
//! 9  adds the change logs, after the fields of version 8
//! 10 adds the permission BACKUP; the fields are those of version 9
//! 11 adds materialized views and the tables' waits, after the fields of version 10, and
//!    compact tables
//! 12 adds the members' names and replacements, after the fields of version 11, and any change
//!    of the acceptors
//! 13 adds the owners that each layout skips for a keyspace, after the fields of version 12
//! ```
//!
//! Metadata is written in the oldest version, from 3 on, that can represent it. Nodes of earlier
//! releases can therefore run alongside newer ones until a newer feature is used.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ring::register::{Acceptors, Changes};
use ring::{HostId, Strategy};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use uuid::Uuid;

use super::access::{Access, Stage};
use super::change_log::ChangeLogs;
use super::layout::{DatacenterOwners, Layout, Leaving, PartitionState};
use super::replacement::Replacements;
use super::speculative::SpeculativeRetry;
use super::stored_indexes::StoredIndexes;
use super::stored_third::SchemaV3;
use super::stored_views::StoredViews;
use super::tables::{Column, Conflict, Keyspace, Schema, Table, TableId};
use super::value::{ClusterMetadata, Member, Secrets};
use super::wait::Waits;

/// The newest format version.
pub const FORMAT: u8 = 13;

/// The newest format version without skipped owners.
const WITHOUT_SKIPPED: u8 = 12;

/// The newest format version without names and replacements.
const WITHOUT_REPLACEMENTS: u8 = 11;

/// The newest format version without materialized views, waits and compact tables.
const WITHOUT_VIEWS: u8 = 10;

/// The newest format version without the permission BACKUP.
const WITHOUT_BACKUP: u8 = 9;

/// The newest format version without change logs.
const WITHOUT_LOGS: u8 = 8;

/// The newest format version without identities.
const WITHOUT_IDENTITIES: u8 = 7;

/// The newest format version without secondary indexes.
const WITHOUT_INDEXES: u8 = 6;

/// The newest format version without merge tables.
const WITHOUT_MERGE: u8 = 5;

/// The newest format version without roles.
const WITHOUT_ROLES: u8 = 4;

/// The format version in which each ring partition has a single owner.
const ONE_LAYOUT: u8 = 3;

/// Why cluster metadata could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum DecodeError {
    #[error("malformed cluster metadata of {len} bytes")]
    Malformed {
        /// The length of the input in bytes.
        len: usize,
    },
    #[error("cluster metadata of format {found}, this release reads up to {FORMAT}")]
    Newer { found: u8 },
}

impl ClusterMetadata {
    /// Encodes the metadata as a version byte followed by postcard.
    pub fn encode(&self) -> Bytes {
        let third =
            self.only_owners().and_then(|owners| Some((owners, SchemaV3::of(&self.schema)?)));
        let fourth = || self.stored(self.schema.as_ref(), Plans::of(self));
        let (indexes, identities) = (StoredIndexes::of(&self.schema), &self.access.identities);
        let eighth = || (fourth(), self.access.as_ref(), &indexes, identities);
        let eleventh = || (eighth(), &self.change_logs, StoredViews::of(&self.schema), &self.waits);
        let bytes = if self.skips_owners() {
            let skipped: Vec<_> = self.layouts.iter().map(|layout| &layout.skipped).collect();
            postcard::to_stdvec(&(FORMAT, eleventh(), &self.replacements, skipped))
        } else if self.needs_replacements_format() {
            postcard::to_stdvec(&(WITHOUT_SKIPPED, eleventh(), &self.replacements))
        } else if self.needs_views_format() {
            postcard::to_stdvec(&(WITHOUT_REPLACEMENTS, eleventh()))
        } else if self.access.has_backup_grants() {
            postcard::to_stdvec(&(WITHOUT_VIEWS, eighth(), &self.change_logs))
        } else if !self.change_logs.is_empty() {
            postcard::to_stdvec(&(WITHOUT_BACKUP, eighth(), &self.change_logs))
        } else if !identities.is_empty() {
            postcard::to_stdvec(&(WITHOUT_LOGS, eighth()))
        } else if let Some(indexes) = &indexes {
            postcard::to_stdvec(&(WITHOUT_IDENTITIES, fourth(), self.access.as_ref(), indexes))
        } else if self.schema.uses_merge() {
            postcard::to_stdvec(&(WITHOUT_INDEXES, fourth(), self.access.as_ref()))
        } else if self.access.stage != Stage::Open {
            postcard::to_stdvec(&(WITHOUT_MERGE, fourth(), self.access.as_ref()))
        } else if let Some((owners, schema)) = third {
            postcard::to_stdvec(&(ONE_LAYOUT, self.stored(schema, owners)))
        } else {
            postcard::to_stdvec(&(WITHOUT_ROLES, fourth()))
        };
        bytes.expect("serializing to a Vec cannot fail").into()
    }

    /// Whether a layout skips owners. That needs format 13, which release 0.1.7 cannot read.
    pub fn skips_owners(&self) -> bool {
        self.layouts.iter().any(|layout| !layout.skipped.is_empty())
    }

    /// Whether the metadata needs format 12, which releases before 0.1.6 cannot read.
    pub fn needs_replacements_format(&self) -> bool {
        self.replacements != Replacements::default() || self.acceptors.is_wide_change()
    }

    /// Whether the metadata needs format 11, which release 0.1.4 cannot read.
    pub fn needs_views_format(&self) -> bool {
        self.schema.needs_views_format() || !self.waits.is_empty()
    }

    /// Returns the owner of each ring partition, if that list fully describes ownership.
    fn only_owners(&self) -> Option<Vec<HostId>> {
        let ([Layout { owners, .. }], true, true) =
            (&self.layouts[..], self.weights.is_empty(), self.leaving.is_empty())
        else {
            return None;
        };
        let [owners] = &owners[..] else { return None };
        let has_moved =
            self.partition_states.iter().any(|state| *state != PartitionState::default());
        (!has_moved).then(|| owners.hosts.clone())
    }

    fn stored<S, O>(&self, schema: S, owners: O) -> Stored<S, O> {
        let value = self.clone();
        Stored {
            cluster_id: value.cluster_id,
            name: value.name,
            epoch: value.epoch,
            acceptors: value.acceptors,
            partitions: value.partitions,
            claim_spread: value.claim_spread,
            nodes_min: value.nodes_min,
            members: value.members,
            owners,
            schema,
            secrets: value.secrets,
            changes: value.changes,
        }
    }

    /// Decodes metadata in the current format or any earlier one.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let malformed = || DecodeError::Malformed { len: bytes.len() };
        let (&format, rest) = bytes.split_first().ok_or_else(malformed)?;
        let value = match format {
            FORMAT => whole(rest).and_then(|(eleventh, replacements, skipped)| {
                with_skipped(Self { replacements, ..with_views(eleventh)? }, skipped)
            }),
            WITHOUT_SKIPPED => whole(rest).and_then(|(eleventh, replacements)| {
                Some(Self { replacements, ..with_views(eleventh)? })
            }),
            WITHOUT_REPLACEMENTS => whole(rest).and_then(with_views),
            WITHOUT_BACKUP | WITHOUT_VIEWS => whole(rest).and_then(|(eighth, change_logs)| {
                Some(Self { change_logs, ..with_identities(eighth)? })
            }),
            WITHOUT_LOGS => whole(rest).and_then(with_identities),
            WITHOUT_IDENTITIES => whole(rest)
                .and_then(|(stored, access, indexes)| with_indexes(stored, access, Some(indexes))),
            WITHOUT_MERGE | WITHOUT_INDEXES => whole(rest).and_then(with_access),
            WITHOUT_ROLES => {
                whole::<Stored<Schema, Plans>>(rest).map(Self::from).filter(Self::is_sound)
            }
            ONE_LAYOUT => whole::<Stored<SchemaV3>>(rest).map(Self::from),
            2 => whole::<Stored<EarlierSchema<TableV2>>>(rest).map(Self::from),
            1 => whole::<MetadataV1>(rest).map(Self::from),
            0 => None,
            found => return Err(DecodeError::Newer { found }),
        };
        value.ok_or_else(malformed)
    }
}

/// Adds the field of format 13, which has an entry for each layout. Returns `None` if it does not.
fn with_skipped(
    mut value: ClusterMetadata,
    skipped: Vec<BTreeMap<String, Vec<HostId>>>,
) -> Option<ClusterMetadata> {
    if skipped.len() != value.layouts.len() {
        return None;
    }
    for (layout, skipped) in value.layouts.iter_mut().zip(skipped) {
        layout.skipped = skipped;
    }
    Some(value)
}

/// Builds the metadata from the fields of format 11. Returns `None` if they are inconsistent.
fn with_views(
    (eighth, change_logs, views, waits): (Eighth, ChangeLogs, StoredViews, Waits),
) -> Option<ClusterMetadata> {
    let mut value = ClusterMetadata { change_logs, waits, ..with_identities(eighth)? };
    views.add_to(value.schema_mut()).map(|()| value)
}

/// The fields of format 8.
type Eighth = (Stored<Schema, Plans>, Access, Option<StoredIndexes>, BTreeMap<String, String>);

/// Builds the metadata from the fields of format 8. Returns `None` if they are inconsistent.
fn with_identities((stored, mut access, indexes, identities): Eighth) -> Option<ClusterMetadata> {
    access.identities = identities;
    let has_roles = access.identities.values().all(|it| access.roles.contains_key(it));
    with_indexes(stored, access, indexes).filter(|_| has_roles)
}

/// Builds the metadata from the fields of format 7. Returns `None` if they are inconsistent.
fn with_indexes(
    stored: Stored<Schema, Plans>,
    access: Access,
    indexes: Option<StoredIndexes>,
) -> Option<ClusterMetadata> {
    let mut value = with_access((stored, access))?;
    if let Some(indexes) = indexes {
        indexes.add_to(value.schema_mut())?;
    }
    Some(value)
}

/// Builds the metadata from the fields of format 5. Returns `None` if they are inconsistent.
fn with_access((stored, access): (Stored<Schema, Plans>, Access)) -> Option<ClusterMetadata> {
    let value = ClusterMetadata { access: Arc::new(access), ..stored.into() };
    value.is_sound().then_some(value)
}

/// Deserializes a value. Returns `None` if the bytes are invalid or some are left over.
fn whole<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    rest.is_empty().then_some(value)
}

impl Serialize for ClusterMetadata {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.encode())
    }
}

impl<'de> Deserialize<'de> for ClusterMetadata {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = Bytes::deserialize(deserializer)?;
        Self::decode(&bytes).map_err(serde::de::Error::custom)
    }
}

/// The serialized metadata, generic over the format version's schema and ownership types.
#[derive(Serialize, Deserialize)]
struct Stored<S, O = Vec<HostId>> {
    cluster_id: Uuid,
    name: String,
    epoch: u64,
    acceptors: Acceptors,
    partitions: u32,
    claim_spread: u32,
    nodes_min: u32,
    members: Vec<Member>,
    owners: O,
    schema: S,
    secrets: Secrets,
    changes: Changes,
}

/// Ring ownership in format 4: layouts, the state of each move, weights and leaving members.
#[derive(Serialize, Deserialize)]
struct Plans {
    layouts: Vec<Layout>,
    partition_states: Vec<PartitionState>,
    weights: BTreeMap<HostId, u16>,
    leaving: BTreeMap<HostId, Leaving>,
}

impl Plans {
    fn of(value: &ClusterMetadata) -> Self {
        let ClusterMetadata { layouts, partition_states, weights, leaving, .. } = value.clone();
        Self { layouts, partition_states, weights, leaving }
    }
}

impl ClusterMetadata {
    /// Returns whether every layout covers all ring partitions, and every partition refers only to
    /// layouts that exist.
    fn is_sound(&self) -> bool {
        let partitions = self.partitions as usize;
        let mut owners = self.layouts.iter().flat_map(|layout| &layout.owners);
        let are_owned = owners.all(|owners| owners.hosts.len() == partitions);
        let is_there = |layout: u8| usize::from(layout) < self.layouts.len();
        let is_held =
            |state: &PartitionState| is_there(state.layout) && state.joint.is_none_or(is_there);
        let are_held =
            self.partition_states.len() == partitions && self.partition_states.iter().all(is_held);
        !self.layouts.is_empty() && are_owned && are_held
    }
}

/// Converts a format version's ownership data to the in-memory form.
trait Owners {
    fn plans(self, members: &[Member]) -> Plans;
}

impl Owners for Plans {
    fn plans(self, _: &[Member]) -> Plans {
        self
    }
}

impl Owners for Vec<HostId> {
    fn plans(self, members: &[Member]) -> Plans {
        let owners = members.iter().filter(|member| self.contains(&member.host));
        let datacenters: BTreeSet<_> = owners.map(|member| &member.datacenter).collect();
        let only = datacenters.first().filter(|_| datacenters.len() == 1);
        let partition_states = vec![PartitionState::default(); self.len()];
        let owners = DatacenterOwners { datacenter: only.map(ToString::to_string), hosts: self };
        let layout = Layout::new(vec![owners]);
        Plans {
            layouts: vec![layout],
            partition_states,
            weights: BTreeMap::default(),
            leaving: BTreeMap::default(),
        }
    }
}

impl<S: Into<Schema>, O: Owners> From<Stored<S, O>> for ClusterMetadata {
    fn from(stored: Stored<S, O>) -> Self {
        let Plans { layouts, partition_states, weights, leaving } =
            stored.owners.plans(&stored.members);
        Self {
            cluster_id: stored.cluster_id,
            name: stored.name,
            epoch: stored.epoch,
            acceptors: stored.acceptors,
            partitions: stored.partitions,
            claim_spread: stored.claim_spread,
            nodes_min: stored.nodes_min,
            members: stored.members,
            layouts,
            partition_states,
            weights,
            leaving,
            schema: Arc::new(stored.schema.into()),
            secrets: stored.secrets,
            access: Arc::default(),
            change_logs: ChangeLogs::default(),
            waits: Waits::default(),
            replacements: Replacements::default(),
            changes: stored.changes,
        }
    }
}

/// Format version 1. Other structures embedded it without a version byte.
#[derive(Deserialize)]
#[serde(transparent)]
pub struct MetadataV1(Stored<EarlierSchema<TableV1>>);

impl From<MetadataV1> for ClusterMetadata {
    fn from(MetadataV1(stored): MetadataV1) -> Self {
        stored.into()
    }
}

/// The schema of format versions 1 and 2, which differ only in their table type.
#[derive(Deserialize)]
struct EarlierSchema<T> {
    keyspaces: BTreeMap<String, EarlierKeyspace<T>>,
    next_table: u32,
}

#[derive(Deserialize)]
struct EarlierKeyspace<T> {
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
    columns: Vec<Column>,
    comment: String,
}

#[derive(Deserialize)]
struct TableV2 {
    first: TableV1,
    next_column: u32,
}

impl<T: Into<Table>> From<EarlierSchema<T>> for Schema {
    fn from(schema: EarlierSchema<T>) -> Self {
        let keyspaces = schema.keyspaces.into_iter();
        Self {
            keyspaces: keyspaces.map(|(name, keyspace)| (name, keyspace.into())).collect(),
            next_table: schema.next_table,
            next_index: 0,
        }
    }
}

impl<T: Into<Table>> From<EarlierKeyspace<T>> for Keyspace {
    fn from(keyspace: EarlierKeyspace<T>) -> Self {
        let EarlierKeyspace { name, strategy, durable_writes, conflict, tables } = keyspace;
        let tables = tables.into_iter().map(|(name, table)| (name, table.into())).collect();
        let (sloppy_quorum, types) = (None, BTreeMap::new());
        Self { name, strategy, durable_writes, conflict, sloppy_quorum, tables, types }
    }
}

impl From<TableV1> for Table {
    fn from(first: TableV1) -> Self {
        // Releases that wrote this format could not drop columns.
        let next_column = first.columns.iter().map(|column| column.id.0.saturating_add(1)).max();
        TableV2 { next_column: next_column.unwrap_or(0), first }.into()
    }
}

impl From<TableV2> for Table {
    fn from(TableV2 { first, next_column }: TableV2) -> Self {
        let TableV1 { id, epoch, keyspace, name, conflict, columns, comment } = first;
        // Releases that wrote this format had only strict quorums. Their tables keep that
        // guarantee.
        let sloppy_quorum = false;
        let speculative_retry = SpeculativeRetry::DEFAULT;
        Self {
            id,
            epoch,
            keyspace,
            name,
            conflict,
            sloppy_quorum,
            speculative_retry,
            columns,
            comment,
            next_column,
            indexes: Vec::new(),
            views: Vec::new(),
            view_of: None,
            default_ttl: 0,
            options: BTreeMap::new(),
        }
    }
}
