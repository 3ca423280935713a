//! Who owns which partition, and which of these plans each partition is held by.
//!
//! ```text
//! layouts   oldest first, the last is the goal     places   one for each partition
//!   0       a b c a b c                              held by 0
//!   1       a b d a b c                              held by 0, joint with 1: both lists count
//! ```
//!
//! A partition's replicas are a function of one layout and of the keyspace's strategy in it, so neighbours may
//! be held by different ones. While nothing moves there is one layout. How partitions go from one to the
//! next says [`moves`](super::moves). Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use ring::{HeldBy, HostId, Placement, ReplicaLists, Ring, RingError, StoreId, Strategy};
use serde::{Deserialize, Serialize};

use super::value::{ClusterMetadata, Member};

/// The owners of one plan, and the strategies that keyspaces had then.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Layout {
    /// By data center, in the order in which they came.
    pub owners: Vec<DatacenterOwners>,
    /// Those of keyspaces that have another one now.
    pub strategies: BTreeMap<String, Strategy>,
}

/// The owners of all partitions in one data center.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DatacenterOwners {
    /// Its name; none where all data centers share one ring, as the first release had it.
    pub datacenter: Option<String>,
    /// The owner of each partition.
    pub hosts: Vec<HostId>,
}

/// What holds a partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Place {
    /// By which layout it is held.
    pub held: u8,
    /// Which one counts as well, while the partition moves.
    pub joint: Option<u8>,
    /// The epoch in which its lists changed last; 0 where they never have.
    pub since: u64,
    /// The stores that have said their part of the next step.
    pub told: Vec<StoreId>,
}

/// Why a member is about to go.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Leaving {
    /// It hands its rows over and leaves.
    HandsOver,
    /// It is gone for good, with all that it had.
    Lost {
        /// Whether the rows may be lost of which too few copies are left.
        accepts_loss: bool,
    },
}

impl Layout {
    /// The owner of a partition in a data center, where `is_in` says who stands in it.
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

    /// How many partitions a node owns.
    pub fn owned_by(&self, host: HostId) -> usize {
        let hosts = self.owners.iter().flat_map(|owners| &owners.hosts);
        hosts.filter(|owner| **owner == host).count()
    }

    /// Whether a node owns one.
    pub fn names(&self, host: HostId) -> bool {
        self.owners.iter().any(|owners| owners.hosts.contains(&host))
    }
}

/// Where the rows of all keyspaces lie.
#[derive(Debug)]
pub(super) struct Placing {
    /// The ring of each layout.
    pub(super) rings: Vec<Arc<Ring>>,
    /// By name; keyspaces that are replicated alike share one.
    pub(super) placements: BTreeMap<String, Arc<Placement>>,
    /// Each of them once.
    pub(super) distinct: Vec<Arc<Placement>>,
}

impl Placing {
    /// Computes the lists of replicas.
    ///
    /// Cost: a short walk for each layout, partition and different strategy.
    ///
    /// # Errors
    /// [`RingError`] where members and owners contradict each other.
    pub(super) fn of(value: &ClusterMetadata) -> Result<Self, RingError> {
        let nodes: Vec<_> = value.members.iter().map(Member::node).collect();
        let ring = |layout: &Layout| {
            let owners = layout.owners.iter().map(|owners| owners.hosts.clone()).collect();
            Ring::of_datacenters(value.epoch, nodes.clone(), owners).map(Arc::new)
        };
        let rings = value.layouts.iter().map(ring).collect::<Result<Vec<_>, _>>()?;
        let mut placing = Self { rings, placements: BTreeMap::new(), distinct: Vec::new() };
        let mut known: Vec<(Vec<&Strategy>, Arc<Placement>)> = Vec::new();
        for (name, keyspace) in &value.schema.keyspaces {
            let strategies: Vec<&Strategy> = value
                .layouts
                .iter()
                .map(|layout| layout.strategies.get(name).unwrap_or(&keyspace.strategy))
                .collect();
            let placement = known.iter().find(|(others, _)| *others == strategies);
            let placement = placement.map(|(_, placement)| Arc::clone(placement));
            let placement = placement.unwrap_or_else(|| {
                let placement = Arc::new(placing.place(value, &strategies));
                known.push((strategies, Arc::clone(&placement)));
                placing.distinct.push(Arc::clone(&placement));
                placement
            });
            placing.placements.insert(name.clone(), placement);
        }
        Ok(placing)
    }

    fn place(&self, value: &ClusterMetadata, strategies: &[&Strategy]) -> Placement {
        let lists = self.rings.iter().zip(strategies);
        let lists = lists.map(|(ring, strategy)| ReplicaLists::new(ring, (*strategy).clone()));
        let lists: Vec<_> = lists.map(Arc::new).collect();
        let held_by = value.places.iter().map(|place| HeldBy { old: place.held, new: place.joint });
        Placement::of_moving(lists, self.rings[0].partitions().iter().zip(held_by))
    }
}
