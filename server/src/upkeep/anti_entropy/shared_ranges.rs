//! Pure functions that compute which ring partitions of each table this node shares with each peer.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use ring::{HostId, PartitionId, Token};
use schema::{RowKey, Snapshot, Table, TableEpoch};

/// The ring partitions of one table epoch that both this node and a peer are replicas of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SharedRanges {
    pub(super) table_epoch: TableEpoch,
    /// The table name, as `keyspace.table`.
    pub(super) table: String,
    pub(super) peer: HostId,
    /// The ring partition numbers, ascending.
    pub(super) partitions: Vec<u16>,
}

impl SharedRanges {
    /// Returns `partitions` of the current epoch of `table`.
    pub(super) fn new(table: &Table, peer: HostId, partitions: &[u16]) -> Self {
        let table_epoch = table.table_epoch();
        let partitions = partitions.to_vec();
        Self { table_epoch, table: table.full_name(), peer, partitions }
    }

    /// Splits the ranges into chunks of at most `partitions_max` ring partitions.
    pub(super) fn parts(&self, partitions_max: usize) -> impl Iterator<Item = Self> {
        self.partitions.chunks(partitions_max).map(|part| self.of(part.to_vec()))
    }

    /// Returns ranges for the same table and peer, but with `partitions`.
    pub(super) fn of(&self, partitions: Vec<u16>) -> Self {
        Self { partitions, ..self.clone() }
    }
}

/// Returns the ranges that `me` shares with other nodes, one entry per table and peer.
pub(super) fn shares(snapshot: &Snapshot, me: HostId) -> Vec<SharedRanges> {
    shares_where(snapshot, me, |_| true)
}

/// Returns the ranges that `me` shares with `peer`, one entry per table.
pub(super) fn shares_with(snapshot: &Snapshot, me: HostId, peer: HostId) -> Vec<SharedRanges> {
    shares_where(snapshot, me, |host| host == peer)
}

/// Returns the ranges of one table that `me` shares with other nodes, one entry per peer.
pub(super) fn shares_of_table(snapshot: &Snapshot, me: HostId, table: &Table) -> Vec<SharedRanges> {
    let by_peer = partitions_by_peer(snapshot, &table.keyspace, me, |_| true);
    by_peer.iter().map(|(peer, partitions)| SharedRanges::new(table, *peer, partitions)).collect()
}

/// Returns `partitions` of each table of a keyspace, whichever nodes are their replicas.
pub(super) fn keyspace_shares(
    snapshot: &Snapshot,
    keyspace: &str,
    peer: HostId,
    partitions: &[u16],
) -> Vec<SharedRanges> {
    let tables = snapshot.keyspaces.get(keyspace).into_iter().flat_map(|it| it.tables.values());
    tables.map(|table| SharedRanges::new(table, peer, partitions)).collect()
}

fn shares_where(
    snapshot: &Snapshot,
    me: HostId,
    is_wanted: impl Fn(HostId) -> bool,
) -> Vec<SharedRanges> {
    let mut shares = Vec::new();
    for (keyspace, entry) in &snapshot.keyspaces {
        let by_peer = partitions_by_peer(snapshot, keyspace, me, &is_wanted);
        for table in entry.tables.values() {
            shares.extend(by_peer.iter().map(|(peer, it)| SharedRanges::new(table, *peer, it)));
        }
    }
    shares
}

/// Returns the ring partitions of a keyspace that `me` shares with each wanted peer.
fn partitions_by_peer(
    snapshot: &Snapshot,
    keyspace: &str,
    me: HostId,
    is_wanted: impl Fn(HostId) -> bool,
) -> BTreeMap<HostId, Vec<u16>> {
    let mut by_peer: BTreeMap<HostId, Vec<u16>> = BTreeMap::new();
    let Some(entry) = snapshot.keyspaces.get(keyspace) else { return by_peer };
    for partition in snapshot.ring.partitions().iter() {
        let replicas = entry.placement.replicas(partition);
        if replicas.contains(&me) {
            for peer in replicas.iter().filter(|host| **host != me && is_wanted(**host)) {
                by_peer.entry(*peer).or_default().push(partition.number());
            }
        }
    }
    by_peer
}

/// Returns the ring partitions that `me` is a replica of, for each table.
pub(super) fn held(snapshot: &Snapshot, me: HostId) -> Vec<(TableEpoch, String, Vec<PartitionId>)> {
    let mut held = Vec::new();
    for entry in snapshot.keyspaces.values() {
        let partitions = snapshot.ring.partitions().iter();
        let mine = partitions.filter(|it| entry.placement.replicas(*it).contains(&me));
        let mine: Vec<_> = mine.collect();
        let tables = entry.tables.values();
        held.extend(tables.map(|table| (table.table_epoch(), table.full_name(), mine.clone())));
    }
    held
}

/// Returns the token range of a ring partition if `holder` is its replica and `table_epoch` is
/// current.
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

/// Returns the active replica sets of a ring partition. There are two while it moves.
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

/// Returns the replicas of a row, or an empty slice if its table no longer exists.
pub(super) fn owners_of<'a>(snapshot: &'a Snapshot, row: &Bytes) -> &'a [HostId] {
    let owners = || {
        let key = RowKey::read(row.clone()).ok()?;
        let table = snapshot.table_by_id(schema::TableId(key.table_epoch().table))?;
        let placement = &snapshot.keyspaces.get(&table.keyspace)?.placement;
        Some(placement.replicas(snapshot.ring.partition_of(key.token())))
    };
    owners().unwrap_or_default()
}
