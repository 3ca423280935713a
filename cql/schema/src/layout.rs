//! Ring ownership: layouts assign owners to ring partitions, and each partition follows a layout.
//!
//! ```text
//! layouts   oldest first; the last is the goal     partition states: one per ring partition
//!   0       a b c a b c                              uses layout 0
//!   1       a b d a b c                              joint: layouts 0 and 1 both count
//! ```
//!
//! A ring partition's replica set is a function of one layout and of the keyspace's replication
//! strategy in that layout, so adjacent partitions can use different layouts. When no data is
//! moving, there is exactly one layout. [`moves`](super::moves) describes how a partition advances
//! from one layout to the next.

use std::collections::BTreeMap;
use std::sync::Arc;

use ring::{ActiveLists, HostId, Placement, ReplicaLists, Ring, RingError, StoreId, Strategy};
use serde::{Deserialize, Serialize};

use super::value::{ClusterMetadata, Member};

/// One assignment of owners to ring partitions, with the replication strategies that go with it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Layout {
    /// The owners per data center, in the order in which the data centers were added.
    pub owners: Vec<DatacenterOwners>,
    /// The strategies in this layout of keyspaces whose strategy has since been altered.
    pub strategies: BTreeMap<String, Strategy>,
    /// The owners that are no replicas of a keyspace, because they were lost before it was created.
    /// The goal has none.
    pub skipped: BTreeMap<String, Vec<HostId>>,
}

/// The owners of all ring partitions in one data center.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DatacenterOwners {
    /// The data center, or `None` if all data centers share one ring.
    pub datacenter: Option<String>,
    /// The owner of each ring partition.
    pub hosts: Vec<HostId>,
}

/// The layout that a ring partition uses, and the progress of its move.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PartitionState {
    /// The index of the current layout.
    pub layout: u8,
    /// The index of the target layout while the partition is joint. Both replica sets then count.
    pub joint: Option<u8>,
    /// The metadata epoch in which the replica sets last changed, or 0 if they never have.
    pub since: u64,
    /// The stores that have reported `Ready` or `Complete` for the next step.
    pub reported_by: Vec<StoreId>,
}

/// Why a member is leaving the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Leaving {
    /// The member is being decommissioned: it hands off its rows and then leaves.
    Decommissioning,
    /// The member and its data are permanently lost.
    Lost {
        /// Whether the operator accepts losing rows that have too few remaining replicas.
        accepts_loss: bool,
    },
}

impl Layout {
    /// Creates a layout in which every keyspace has its current strategy.
    pub(super) fn new(owners: Vec<DatacenterOwners>) -> Self {
        Self { owners, strategies: BTreeMap::new(), skipped: BTreeMap::new() }
    }

    /// Returns how this layout places a keyspace whose current strategy is `current`.
    fn rule<'a>(&'a self, keyspace: &str, current: &'a Strategy) -> PlacementRule<'a> {
        PlacementRule {
            strategy: self.strategies.get(keyspace).unwrap_or(current),
            skipped: self.skipped.get(keyspace).map_or(&[][..], Vec::as_slice),
        }
    }

    /// Returns the owner of a ring partition in a data center. `is_in` tests whether a host is in
    /// that data center.
    pub(super) fn owner(
        &self,
        datacenter: &str,
        partition: usize,
        is_in: impl Fn(HostId) -> bool,
    ) -> Option<HostId> {
        let owners = self.owners.iter();
        let mut owners = owners
            .filter(|owners| owners.datacenter.as_deref().is_none_or(|name| name == datacenter));
        owners.find_map(|owners| owners.hosts.get(partition).copied().filter(|host| is_in(*host)))
    }

    /// Returns how many ring partitions `host` owns.
    pub fn owned_by(&self, host: HostId) -> usize {
        let hosts = self.owners.iter().flat_map(|owners| &owners.hosts);
        hosts.filter(|owner| **owner == host).count()
    }

    /// Returns whether `host` owns at least one ring partition.
    pub fn names(&self, host: HostId) -> bool {
        self.owners.iter().any(|owners| owners.hosts.contains(&host))
    }
}

/// What determines a keyspace's replica sets on the ring of one layout.
#[derive(PartialEq, Eq)]
struct PlacementRule<'a> {
    strategy: &'a Strategy,
    skipped: &'a [HostId],
}

/// The replica placement of all keyspaces.
#[derive(Debug)]
pub(super) struct KeyspacePlacements {
    /// The ring of each layout.
    pub(super) rings: Vec<Arc<Ring>>,
    /// The placements by keyspace name. Keyspaces with equal rules share one.
    pub(super) placements: BTreeMap<String, Arc<Placement>>,
    /// The same placements without duplicates.
    pub(super) distinct: Vec<Arc<Placement>>,
}

impl KeyspacePlacements {
    /// Computes the replica sets.
    ///
    /// Cost: one short ring walk per layout, ring partition and distinct strategy.
    ///
    /// # Errors
    /// [`RingError`] if the members and the owners are inconsistent.
    pub(super) fn of(value: &ClusterMetadata) -> Result<Self, RingError> {
        let nodes: Vec<_> = value.members.iter().map(Member::node).collect();
        let ring = |layout: &Layout| {
            let owners = layout.owners.iter().map(|owners| owners.hosts.clone()).collect();
            Ring::of_datacenters(nodes.clone(), owners).map(Arc::new)
        };
        let rings = value.layouts.iter().map(ring).collect::<Result<Vec<_>, _>>()?;
        let mut placing = Self { rings, placements: BTreeMap::new(), distinct: Vec::new() };
        let mut known: Vec<(Vec<PlacementRule<'_>>, Arc<Placement>)> = Vec::new();
        for (name, keyspace) in &value.schema.keyspaces {
            let rules: Vec<PlacementRule<'_>> =
                value.layouts.iter().map(|layout| layout.rule(name, &keyspace.strategy)).collect();
            let placement = known.iter().find(|(others, _)| *others == rules);
            let placement = placement.map(|(_, placement)| Arc::clone(placement));
            let placement = placement.unwrap_or_else(|| {
                let placement = Arc::new(placing.state(value, &rules));
                known.push((rules, Arc::clone(&placement)));
                placing.distinct.push(Arc::clone(&placement));
                placement
            });
            placing.placements.insert(name.clone(), placement);
        }
        Ok(placing)
    }

    fn state(&self, value: &ClusterMetadata, rules: &[PlacementRule<'_>]) -> Placement {
        let lists = self.rings.iter().zip(rules);
        let lists = lists
            .map(|(ring, rule)| ReplicaLists::skipping(ring, rule.strategy.clone(), rule.skipped));
        let lists: Vec<_> = lists.map(Arc::new).collect();
        let held_by = value
            .partition_states
            .iter()
            .map(|state| ActiveLists { old: state.layout, new: state.joint });
        Placement::of_moving(lists, self.rings[0].partitions().iter().zip(held_by))
    }
}
