//! The replicas that run the protocol for one ring partition of one table, or of the decisions
//! of one keyspace.

use std::sync::Arc;

use ring::serial::Voters;
use ring::{HostId, PartitionId, Placement, Tally};
use schema::{RowKey, Snapshot, Table};
use serde::{Deserialize, Serialize};
use types::Consistency;

use crate::cluster::Cluster;
use crate::replica::GroupId;

/// Identifies the replica lists of a group and the stores of their nodes. A change ends the term:
/// a quorum of the earlier replicas need not overlap a quorum of the later ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct GroupVersion {
    /// The metadata epoch in which the lists last changed.
    pub(super) since: u64,
    /// The exclusive or of the replicas' store ids, which are random.
    stores: u128,
}

/// A group under one version of the metadata.
#[derive(Debug, Clone)]
pub(super) struct Group {
    pub(super) id: GroupId,
    pub(super) table: Arc<Table>,
    pub(super) membership: GroupVersion,
    pub(super) snapshot: Arc<Snapshot>,
    placement: Arc<Placement>,
    partition: PartitionId,
}

impl Group {
    /// Returns `None` unless the group's table epoch is current in `snapshot`.
    pub(super) fn of(snapshot: Arc<Snapshot>, id: GroupId) -> Option<Self> {
        let table = Arc::clone(snapshot.table_of_group(id.table_epoch())?);
        let placement = Arc::clone(&snapshot.keyspaces.get(&table.keyspace)?.placement);
        let partition = snapshot.ring.partitions().numbered(id.partition)?;
        let replicas = placement.replicas(partition).iter();
        let members = replicas.filter_map(|host| snapshot.member(*host));
        let membership = GroupVersion {
            since: snapshot.value.partition_states[partition.index()].since,
            stores: members.fold(0, |stores, member| stores ^ member.store.0),
        };
        Some(Self { id, table, membership, snapshot, placement, partition })
    }

    /// Returns the group under this node's latest metadata.
    pub(super) fn current(cluster: &Cluster, id: GroupId) -> Option<Self> {
        Self::of(cluster.snapshot()?, id)
    }

    /// Returns the group of a row under this node's latest metadata.
    pub(super) fn of_row(cluster: &Cluster, key: &RowKey) -> Option<Self> {
        let snapshot = cluster.snapshot()?;
        let partition = snapshot.ring.partition_of(key.token()).number();
        Self::of(snapshot, GroupId::new(key.table_epoch(), partition))
    }

    /// The nodes of all lists in effect.
    pub(super) fn replicas(&self) -> &[HostId] {
        self.placement.replicas(self.partition)
    }

    /// The replicas that may propose statements, in order of preference. During a move these are
    /// the old list, because a new replica may lack rows.
    pub(super) fn proposers(&self) -> &[HostId] {
        self.placement.old(self.partition)
    }

    /// The lists in effect, the old one first.
    pub(super) fn lists(&self) -> impl Iterator<Item = &[HostId]> {
        self.placement.counted(self.partition).map(|lists| lists.replicas(self.partition))
    }

    pub(super) fn voters(&self) -> Voters {
        Voters::of(self.lists())
    }

    /// Returns an empty tally of `level` for a client of the node `origin`.
    pub(super) fn tally(&self, level: Consistency, origin: HostId) -> Tally {
        let datacenter = self.snapshot.member(origin).map_or("", |member| &member.datacenter);
        self.placement.tally(self.partition, level, datacenter, &[])
    }

    /// The size of a quorum, for error messages.
    pub(super) fn quorum(&self) -> u32 {
        u32::try_from(self.proposers().len() / 2 + 1).unwrap_or(u32::MAX)
    }
}
