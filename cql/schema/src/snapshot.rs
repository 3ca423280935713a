//! The metadata of one epoch in the form that requests read: ring, replica lists, tables by name.

use std::collections::BTreeMap;
use std::sync::Arc;

use ring::register::{RegisterValue as _, Version};
use ring::{HostId, PartitionId, Placement, Ring, RingError};
use uuid::Uuid;

use super::layout::Placing;
use super::stored_third::ThirdSchema;
use super::tables::{Keyspace, Table, TableId};
use super::value::{ClusterMetadata, Member};

/// A keyspace with what requests need of it.
#[derive(Debug)]
pub struct KeyspaceEntry {
    /// The keyspace as the register stores it.
    pub keyspace: Keyspace,
    /// The replicas of every partition.
    pub placement: Arc<Placement>,
    /// The tables by name.
    pub tables: BTreeMap<String, Arc<Table>>,
}

/// One epoch, immutable. Built once per change; a request holds one from start to end.
#[derive(Debug)]
pub struct Snapshot {
    /// The value as the register chose it.
    pub value: ClusterMetadata,
    /// The ring of the owners, as drivers see it: that of the oldest plan of which some partition is held.
    pub ring: Arc<Ring>,
    /// The ring as it is to be; it is the same while nothing moves.
    pub goal: Arc<Ring>,
    /// The keyspaces by name.
    pub keyspaces: BTreeMap<String, KeyspaceEntry>,
    /// The version that drivers compare: equal on all nodes that have the same schema.
    pub schema_version: Uuid,
    tables: BTreeMap<TableId, Arc<Table>>,
}

/// How many copies of partitions a member has, one for each keyspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Copies {
    /// Those that it holds.
    pub held: usize,
    /// Those that it is to hold.
    pub planned: usize,
    /// Those of them that it does not hold yet.
    pub to_copy: usize,
}

/// What a node tells of its metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerMetadata {
    /// Which of the chosen values it serves from.
    pub version: Version,
    /// The version of its schema, as drivers compare it.
    pub schema_version: Uuid,
}

impl PeerMetadata {
    /// What a node that serves from these metadata tells.
    pub fn of(snapshot: &Snapshot) -> Self {
        Self { version: snapshot.value.version(), schema_version: snapshot.schema_version }
    }
}

/// What the metadata say of one epoch of a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EpochState {
    /// Its rows are those of the table.
    Current,
    /// TRUNCATE or DROP ended it: its rows are gone.
    Ended,
    /// It begins in metadata that are newer than these.
    Future,
}

impl Snapshot {
    /// Builds ring, placements and look-up tables from a chosen value.
    ///
    /// Cost: one replica list per keyspace and partition.
    ///
    /// # Errors
    /// [`RingError`] where members and owners contradict each other.
    pub fn new(value: ClusterMetadata) -> Result<Self, RingError> {
        let Placing { rings, placements, .. } = Placing::of(&value)?;
        // Both are in the order of the names.
        let keyspaces = value.schema.keyspaces.values().zip(placements);
        let keyspaces: BTreeMap<_, _> = keyspaces
            .map(|(keyspace, (name, placement))| (name, entry(keyspace, placement)))
            .collect();
        let tables = keyspaces
            .values()
            .flat_map(|entry| entry.tables.values())
            .map(|table| (table.id, Arc::clone(table)))
            .collect();
        let schema_version = schema_version(&value);
        let [ring, goal] = [rings.first(), rings.last()].map(|ring| ring.map(Arc::clone));
        let (ring, goal) = ring.zip(goal).expect("there is a layout always");
        Ok(Self { value, ring, goal, keyspaces, schema_version, tables })
    }

    /// The epoch of the metadata.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.value.epoch
    }

    /// Whether the lists of replicas of a partition are those that they were in an earlier epoch.
    #[inline]
    pub fn is_placed_since(&self, partition: PartitionId, epoch: u64) -> bool {
        self.value.places[partition.index()].since <= epoch
    }

    /// The table with this number, if it exists in this epoch.
    #[inline]
    pub fn table_by_id(&self, id: TableId) -> Option<&Arc<Table>> {
        self.tables.get(&id)
    }

    /// What became of the epoch of the table with this number that is `table_epoch`.
    pub fn epoch_state(&self, id: TableId, table_epoch: u32) -> EpochState {
        match self.tables.get(&id) {
            Some(table) if table.epoch == table_epoch => EpochState::Current,
            Some(table) if table.epoch > table_epoch => EpochState::Ended,
            None if id.0 < self.value.schema.next_table => EpochState::Ended,
            _ => EpochState::Future,
        }
    }

    /// The table of this name.
    pub fn table(&self, keyspace: &str, name: &str) -> Option<&Arc<Table>> {
        self.keyspaces.get(keyspace)?.tables.get(name)
    }

    /// How many copies of partitions each member holds and is to hold, over all keyspaces.
    pub fn copies(&self) -> BTreeMap<HostId, Copies> {
        let mut copies: BTreeMap<HostId, Copies> = BTreeMap::new();
        for placement in self.keyspaces.values().map(|entry| &entry.placement) {
            for partition in self.ring.partitions().iter() {
                let (old, goal) = (placement.old(partition), placement.goal(partition));
                for host in old {
                    copies.entry(*host).or_default().held += 1;
                }
                for host in goal {
                    let copies = copies.entry(*host).or_default();
                    copies.planned += 1;
                    copies.to_copy += usize::from(!old.contains(host));
                }
            }
        }
        copies
    }

    /// The member with this host id.
    pub fn member(&self, host: HostId) -> Option<&Member> {
        self.value.member(host)
    }
}

fn entry(keyspace: &Keyspace, placement: Arc<Placement>) -> KeyspaceEntry {
    let tables = keyspace
        .tables
        .iter()
        .map(|(name, table)| (name.clone(), Arc::new(table.clone())))
        .collect();
    KeyspaceEntry { keyspace: keyspace.clone(), placement, tables }
}

/// A digest of what drivers see of the schema; a TRUNCATE is nothing that they see.
fn schema_version(value: &ClusterMetadata) -> Uuid {
    let mut schema = value.schema.clone();
    for keyspace in schema.keyspaces.values_mut() {
        keyspace.tables.values_mut().for_each(|table| table.epoch = 0);
    }
    // Nodes of the first releases and newer ones tell the same version while they serve together.
    let bytes = match ThirdSchema::of(&schema) {
        Some(third) => postcard::to_stdvec(&third),
        None => postcard::to_stdvec(&schema),
    };
    let bytes = bytes.expect("a schema in memory can be written");
    let digest: [u8; 32] = blake3::hash(&bytes).into();
    let mut half = [0; 16];
    half.copy_from_slice(&digest[..16]);
    uuid::Builder::from_md5_bytes(half).into_uuid()
}
