//! The metadata of one epoch, indexed for requests: the ring, replica sets and tables by name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ring::register::{RegisterValue as _, Version};
use ring::{HostId, PartitionId, Placement, Ring, RingError};
use uuid::Uuid;

use super::access::RightsByRole;
use super::decision_groups::DecisionGroups;
use super::layout::KeyspacePlacements;
use super::legacy;
use super::stored::to_bytes;
use super::tables::{Keyspace, Table, TableId};
use super::value::{ClusterMetadata, Member};

/// A keyspace with its replica placement and its tables.
#[derive(Debug)]
pub struct KeyspaceEntry {
    /// The keyspace as the register stores it.
    pub keyspace: Keyspace,
    /// The replica set of every ring partition.
    pub placement: Arc<Placement>,
    /// The tables by name.
    pub tables: BTreeMap<String, Arc<Table>>,
    /// The read-only tables of the materialized views, by name.
    pub views: BTreeMap<String, Arc<Table>>,
    /// The table without rows that stands for the [`DecisionGroups`], after the first transaction.
    pub decisions: Option<Arc<Table>>,
}

/// An immutable view of one metadata epoch. It is built once per change, and a request uses the
/// same snapshot from start to finish.
#[derive(Debug)]
pub struct Snapshot {
    /// The table epochs that this node treats as unknown instead of ended. The value lacks them
    /// because of a reform, and not because of a DROP or TRUNCATE.
    pub kept: BTreeSet<crate::TableEpoch>,
    /// The register's chosen value.
    pub value: ClusterMetadata,
    /// The ring that drivers see, which is that of the oldest layout still in use.
    pub ring: Arc<Ring>,
    /// The ring of the goal layout. It equals `ring` when no data is moving.
    pub goal: Arc<Ring>,
    /// The keyspaces by name.
    pub keyspaces: BTreeMap<String, KeyspaceEntry>,
    /// The version that drivers compare: equal on all nodes that have the same schema.
    pub schema_version: Uuid,
    /// What each client may do.
    pub rights: RightsByRole,
    tables: BTreeMap<TableId, Arc<Table>>,
}

/// How many ring partitions a member replicates, summed over all keyspaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Copies {
    /// The number that the member replicates now.
    pub held: usize,
    /// The number that it replicates in the goal layout.
    pub planned: usize,
    /// How many of the planned ones it does not replicate yet.
    pub to_copy: usize,
}

/// The metadata versions that a node advertises to its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerMetadata {
    /// The version of the register value that the node uses.
    pub version: Version,
    /// The node's schema version, which drivers compare.
    pub schema_version: Uuid,
}

impl PeerMetadata {
    /// Returns what a node that uses `snapshot` advertises.
    pub fn of(snapshot: &Snapshot) -> Self {
        Self { version: snapshot.value.version(), schema_version: snapshot.schema_version }
    }
}

/// The state of a table epoch according to a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EpochState {
    /// It is the table's current epoch.
    Current,
    /// TRUNCATE or DROP ended the epoch, so its rows are deleted.
    Ended,
    /// The epoch begins in metadata newer than the snapshot.
    Future,
}

impl Snapshot {
    /// Builds the rings, placements and lookup tables from a chosen register value.
    ///
    /// Cost: one replica set per keyspace and ring partition.
    ///
    /// # Errors
    /// [`RingError`] if the members and the owners are inconsistent.
    pub fn new(value: ClusterMetadata) -> Result<Self, RingError> {
        let KeyspacePlacements { rings, placements, .. } = KeyspacePlacements::of(&value)?;
        // Both maps are sorted by keyspace name.
        let keyspaces = value.schema.keyspaces.values().zip(placements);
        let keyspaces: BTreeMap<_, _> = keyspaces
            .map(|(keyspace, (name, placement))| (name, entry(&value, keyspace, placement)))
            .collect();
        let tables = keyspaces
            .values()
            .flat_map(|entry| entry.tables.values())
            .map(|table| (table.id, Arc::clone(table)))
            .collect();
        let schema_version = schema_version(&value);
        let [ring, goal] = [rings.first(), rings.last()].map(|ring| ring.map(Arc::clone));
        let (ring, goal) = ring.zip(goal).expect("there is always a layout");
        let rights = RightsByRole::new(Arc::clone(&value.access));
        Ok(Self {
            kept: BTreeSet::new(),
            value,
            ring,
            goal,
            keyspaces,
            schema_version,
            rights,
            tables,
        })
    }

    /// The epoch of the metadata.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.value.epoch
    }

    /// Returns whether a ring partition's replica sets are unchanged since the metadata epoch
    /// `epoch`.
    #[inline]
    pub fn is_placed_since(&self, partition: PartitionId, epoch: u64) -> bool {
        self.value.partition_states[partition.index()].since <= epoch
    }

    /// Returns the table with this id, if it exists in this snapshot.
    #[inline]
    pub fn table_by_id(&self, id: TableId) -> Option<&Arc<Table>> {
        self.tables.get(&id)
    }

    /// Returns the table of a Paxos group, if its table epoch is current. Unlike
    /// [`Self::table_by_id`], this also finds the [`KeyspaceEntry::decisions`].
    pub fn table_of_group(&self, table_epoch: crate::TableEpoch) -> Option<&Arc<Table>> {
        let is_current = |table: &&Arc<Table>| table.epoch == table_epoch.epoch;
        match TableId(table_epoch.table) {
            DecisionGroups::TABLE => {
                self.keyspaces.values().flat_map(|entry| &entry.decisions).find(is_current)
            }
            id => self.tables.get(&id).filter(is_current),
        }
    }

    /// Returns whether `table_epoch` is a past, the current or a future epoch of table `id`.
    pub fn epoch_state(&self, id: TableId, table_epoch: u32) -> EpochState {
        match self.tables.get(&id) {
            Some(table) if table.epoch == table_epoch => EpochState::Current,
            _ if self.kept.contains(&crate::TableEpoch { table: id.0, epoch: table_epoch }) => {
                EpochState::Future
            }
            Some(table) if table.epoch > table_epoch => EpochState::Ended,
            None if id.0 < self.value.schema.next_table => EpochState::Ended,
            _ => EpochState::Future,
        }
    }

    /// Looks up a table by name.
    pub fn table(&self, keyspace: &str, name: &str) -> Option<&Arc<Table>> {
        self.keyspaces.get(keyspace)?.tables.get(name)
    }

    /// Looks up the read-only table of a materialized view by name.
    pub fn view(&self, keyspace: &str, name: &str) -> Option<&Arc<Table>> {
        self.keyspaces.get(keyspace)?.views.get(name)
    }

    /// Counts each member's current and planned ring partitions over all keyspaces.
    pub fn copies(&self) -> BTreeMap<HostId, Copies> {
        let mut copies: BTreeMap<HostId, Copies> = BTreeMap::new();
        // Keyspaces with equal strategies share a placement, which is walked only once.
        let mut placements: Vec<_> = self.keyspaces.values().map(|it| &it.placement).collect();
        placements.sort_unstable_by_key(|placement| Arc::as_ptr(placement));
        for shared in placements.chunk_by(|one, other| Arc::ptr_eq(one, other)) {
            let placement = shared[0];
            for partition in self.ring.partitions().iter() {
                let (old, goal) = (placement.old(partition), placement.goal(partition));
                for host in old {
                    copies.entry(*host).or_default().held += shared.len();
                }
                for host in goal {
                    let copies = copies.entry(*host).or_default();
                    copies.planned += shared.len();
                    copies.to_copy += shared.len() * usize::from(!old.contains(host));
                }
            }
        }
        copies
    }

    /// The member with this host id.
    pub fn member(&self, host: HostId) -> Option<&Member> {
        self.value.member(host)
    }

    /// Returns a node's name for messages: its IP address, with the internode port if another
    /// member has the same address. A node that is not a member is named by its host id.
    pub fn node_name(&self, host: HostId) -> String {
        let Some(address) = self.member(host).map(|member| member.internode) else {
            return host.to_string();
        };
        let shares_ip = |other: &Member| other.host != host && other.internode.ip() == address.ip();
        if self.value.members.iter().any(shares_ip) {
            address.to_string()
        } else {
            address.ip().to_string()
        }
    }

    /// Returns the [names](Self::node_name) of nodes as a sorted list of bounded length.
    pub fn node_names(&self, hosts: impl IntoIterator<Item = HostId>) -> String {
        const NAMES_MAX: usize = 10;
        let mut hosts: Vec<HostId> = hosts.into_iter().collect();
        hosts.sort_by_key(|host| self.member(*host).map(|member| member.internode));
        let names: Vec<_> = hosts.iter().take(NAMES_MAX).map(|it| self.node_name(*it)).collect();
        match hosts.len() - names.len() {
            0 => names.join(", "),
            more => format!("{} and {more} more", names.join(", ")),
        }
    }
}

fn entry(value: &ClusterMetadata, keyspace: &Keyspace, placement: Arc<Placement>) -> KeyspaceEntry {
    let tables: BTreeMap<_, _> = keyspace
        .tables
        .iter()
        .map(|(name, table)| (name.clone(), Arc::new(table.clone())))
        .collect();
    let views = tables.values().flat_map(|base| base.views.iter().map(move |it| it.table(base)));
    let views = views.map(|view| (view.name.clone(), Arc::new(view))).collect();
    let decisions = value.decision_groups.table(&keyspace.name);
    KeyspaceEntry { keyspace: keyspace.clone(), placement, tables, views, decisions }
}

/// Hashes the schema as drivers see it. Table epochs are excluded, because TRUNCATE is not a schema
/// change.
fn schema_version(value: &ClusterMetadata) -> Uuid {
    let mut schema = value.schema.as_ref().clone();
    for keyspace in schema.keyspaces.values_mut() {
        keyspace.tables.values_mut().for_each(|table| table.epoch = 0);
    }
    let bytes = if value.is_upgraded { to_bytes(&schema) } else { legacy::encode_schema(&schema) };
    let digest: [u8; 32] = blake3::hash(&bytes).into();
    let mut half = [0; 16];
    half.copy_from_slice(&digest[..16]);
    uuid::Builder::from_md5_bytes(half).into_uuid()
}
