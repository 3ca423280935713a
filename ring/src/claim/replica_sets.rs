//! The replica sets of one data center under `NetworkTopologyStrategy`, in a form that is cheap to
//! update when one owner changes.
//!
//! The walk from a partition meets its owner, and then equals the walk from the next partition. A
//! node that the next walk skips is skipped by this one too. Each set therefore follows from one
//! owner and the next set, and a change spreads backward only until a set stays the same.

use std::collections::BTreeSet;

use smallvec::SmallVec;

/// A node that a walk has picked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Pick {
    pub(super) node: usize,
    /// How many partitions the walk passed before the node, up to the replication factor.
    pub(super) distance: usize,
}

/// The replicas of one partition, in preference order.
pub(super) type ReplicaSet = SmallVec<[Pick; 5]>;

/// The strategy's rule for picking replicas. Nodes and racks are indexes.
pub(super) struct RackRule<'a> {
    /// The rack of each node.
    pub(super) racks: &'a [usize],
    pub(super) factor: usize,
    /// How many replicas may be in a rack that already has one.
    repeats: usize,
}

impl<'a> RackRule<'a> {
    /// Returns the rule for a ring in which `owners` have partitions.
    pub(super) fn new(
        racks: &'a [usize],
        owners: impl Iterator<Item = usize>,
        factor: usize,
    ) -> Self {
        let used: BTreeSet<usize> = owners.map(|node| racks[node]).collect();
        Self { racks, factor, repeats: factor.saturating_sub(used.len()) }
    }

    /// Returns the set of every partition. Walks skip the partitions without an owner.
    pub(super) fn sets(&self, owners: &[Option<usize>]) -> Vec<ReplicaSet> {
        let mut sets = vec![ReplicaSet::new(); owners.len()];
        // The second round completes the walks that cross the wraparound.
        for _ in 0..2 {
            for (partition, owner) in owners.iter().enumerate().rev() {
                sets[partition] = self.set_before(*owner, &sets[(partition + 1) % owners.len()]);
            }
        }
        sets
    }

    /// Returns the set of a partition of `owner`, if `next` is the set of the next partition.
    pub(super) fn set_before(&self, owner: Option<usize>, next: &[Pick]) -> ReplicaSet {
        let mut set = ReplicaSet::new();
        if let Some(node) = owner {
            set.push(Pick { node, distance: 0 });
        }
        let mut repeats = 0;
        for &Pick { node, distance } in next.iter().filter(|pick| Some(pick.node) != owner) {
            let is_repeat = set.iter().any(|pick| self.racks[pick.node] == self.racks[node]);
            if set.len() < self.factor && (!is_repeat || repeats < self.repeats) {
                repeats += usize::from(is_repeat);
                set.push(Pick { node, distance: self.factor.min(distance + 1) });
            }
        }
        set
    }

    /// Counts the replicas that the walk reached only because it skipped other owners.
    pub(super) fn skips(&self, set: &[Pick]) -> usize {
        set.iter().filter(|pick| pick.distance == self.factor).count()
    }
}
