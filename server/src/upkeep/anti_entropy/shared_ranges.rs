//! Which partitions of which tables this node holds together with whom.
//!
//! Pure.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use ring::{HostId, PartitionId, Token};
use schema::{RowKey, Snapshot, Table, TableEpoch};

/// Partitions of the current epoch of a table that two nodes are replicas of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SharedRanges {
    pub(super) table_epoch: TableEpoch,
    /// Keyspace and table, as people write them.
    pub(super) table: String,
    pub(super) peer: HostId,
    /// Their numbers, ascending.
    pub(super) partitions: Vec<u16>,
}

impl SharedRanges {
    /// The same share of fewer partitions, each this many.
    pub(super) fn parts(&self, partitions_max: usize) -> impl Iterator<Item = Self> {
        self.partitions.chunks(partitions_max).map(|part| self.of(part.to_vec()))
    }

    /// The same share of these partitions.
    pub(super) fn of(&self, partitions: Vec<u16>) -> Self {
        Self { partitions, ..self.clone() }
    }
}

/// All that `me` shares with others, by table and peer.
pub(super) fn shares(snapshot: &Snapshot, me: HostId) -> Vec<SharedRanges> {
    let mut shares = Vec::new();
    for entry in snapshot.keyspaces.values() {
        let mut by_peer: BTreeMap<HostId, Vec<u16>> = BTreeMap::new();
        for partition in snapshot.ring.partitions().iter() {
            let replicas = entry.placement.replicas(partition);
            if replicas.contains(&me) {
                for peer in replicas.iter().filter(|host| **host != me) {
                    by_peer.entry(*peer).or_default().push(partition.number());
                }
            }
        }
        for table in entry.tables.values() {
            let of = |(peer, partitions): (&HostId, &Vec<u16>)| SharedRanges {
                table_epoch: table_epoch_of(table),
                table: name_of(table),
                peer: *peer,
                partitions: partitions.clone(),
            };
            shares.extend(by_peer.iter().map(of));
        }
    }
    shares
}

/// The partitions that `me` holds of each table.
pub(super) fn held(snapshot: &Snapshot, me: HostId) -> Vec<(TableEpoch, String, Vec<PartitionId>)> {
    let mut held = Vec::new();
    for entry in snapshot.keyspaces.values() {
        let partitions = snapshot.ring.partitions().iter();
        let mine = partitions.filter(|it| entry.placement.replicas(*it).contains(&me));
        let mine: Vec<_> = mine.collect();
        let tables = entry.tables.values();
        held.extend(tables.map(|table| (table_epoch_of(table), name_of(table), mine.clone())));
    }
    held
}

/// The tokens of a partition, if `holder` is a replica of it and this is the current epoch of its table.
///
/// Who asks need not be one: it may be about to become one, or have been one until now.
pub(super) fn tokens_of(
    snapshot: &Snapshot,
    table_epoch: TableEpoch,
    partition: u16,
    holder: HostId,
) -> Option<RangeInclusive<Token>> {
    let table = snapshot.table_by_id(schema::TableId(table_epoch.table))?;
    let placement = &snapshot.keyspaces.get(&table.keyspace)?.placement;
    let partitions = snapshot.ring.partitions();
    let partition = partitions.numbered(partition)?;
    let is_replica = placement.replicas(partition).contains(&holder);
    (is_replica && table.epoch == table_epoch.epoch).then(|| partitions.tokens_of(partition))
}

/// The lists of replicas of a partition that count: two while it moves.
pub(super) fn lists_of(
    snapshot: &Snapshot,
    table_epoch: TableEpoch,
    partition: u16,
) -> Vec<Vec<HostId>> {
    let lists = || {
        let table = snapshot.table_by_id(schema::TableId(table_epoch.table))?;
        let placement = &snapshot.keyspaces.get(&table.keyspace)?.placement;
        let partition = snapshot.ring.partitions().numbered(partition)?;
        Some(placement.counted(partition).map(|it| it.replicas(partition).to_vec()).collect())
    };
    lists().unwrap_or_default()
}

/// The replicas of a row; none where its table is gone.
pub(super) fn owners_of<'a>(snapshot: &'a Snapshot, row: &Bytes) -> &'a [HostId] {
    let owners = || {
        let key = RowKey::read(row.clone()).ok()?;
        let table = snapshot.table_by_id(schema::TableId(key.table_epoch().table))?;
        let placement = &snapshot.keyspaces.get(&table.keyspace)?.placement;
        Some(placement.replicas(snapshot.ring.partition_of(key.token())))
    };
    owners().unwrap_or_default()
}

pub(super) fn table_epoch_of(table: &Table) -> TableEpoch {
    TableEpoch { table: table.id.0, epoch: table.epoch }
}

pub(super) fn name_of(table: &Table) -> String {
    format!("{}.{}", table.keyspace, table.name)
}
