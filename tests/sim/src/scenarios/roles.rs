//! Assigns scenario roles: finds nodes and a ring partition with suitable replica sets.

use anyhow::{Context as _, Result};
use ring::PartitionId;
use schema::{MetadataChange, Snapshot};

use super::{NO_ROLES, Testbed, node_of, placement};
use crate::host::{NODES, SEEDS};

/// A move in which one replica of a ring partition is replaced by another node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Roles {
    pub(super) partition: PartitionId,
    /// A remaining replica that the new replica streams from.
    pub(super) stays: u8,
    /// A remaining replica that the new replica does not stream from.
    pub(super) unasked: u8,
    pub(super) leaves: u8,
    pub(super) comes: u8,
    /// A node in neither replica set.
    pub(super) other: u8,
}

impl Roles {
    /// Finds a node whose weight can be set to zero, and a ring partition whose resulting move
    /// suits a scenario. Also returns the weight change.
    pub(super) fn find(testbed: &Testbed) -> Result<(Self, MetadataChange)> {
        Self::find_where(testbed, |_| true)
    }

    /// Like [`Self::find`], but the roles must also satisfy `suits`.
    pub(super) fn find_where(
        testbed: &Testbed,
        suits: impl Fn(&Self) -> bool,
    ) -> Result<(Self, MetadataChange)> {
        let (metadata, first) = (testbed.metadata()?, testbed.random.below(NODES.into()));
        let mut leavers = metadata.value.members.iter().cycle().skip(first).take(NODES.into());
        let found = leavers.find_map(|member| {
            let change = MetadataChange::SetWeight { host: member.host, weight: 0 };
            let after = testbed.after(&[&change]).ok()?;
            let fitting = after.ring.partitions().iter().filter_map(|it| Self::of(&after, it));
            let fitting: Vec<Self> =
                fitting.filter(|roles| suits(roles) && roles.is_fit(&after)).collect();
            Some((testbed.pick(&fitting).ok()?, change))
        });
        found.context(NO_ROLES)
    }

    fn of(metadata: &Snapshot, partition: PartitionId) -> Option<Self> {
        let (old, new) = lists(metadata, partition)?;
        let mut staying = old.iter().copied().filter(|node| new.contains(node));
        let (stays, unasked, None) = (staying.next()?, staying.next()?, staying.next()) else {
            return None;
        };
        let leaves = old.iter().copied().find(|node| !new.contains(node))?;
        let comes = new.iter().copied().find(|node| !old.contains(node))?;
        let other = (0..NODES).find(|node| !old.contains(node) && *node != comes)?;
        Some(Self { partition, stays, unasked, leaves, comes, other })
    }

    /// Whether the cluster can change metadata without `leaves` and `unasked`, and whether the new
    /// replica needs neither for any ring partition once it has streamed from `leaves`.
    fn is_fit(self, metadata: &Snapshot) -> bool {
        let Self { stays, unasked, leaves, comes, other, .. } = self;
        let partitions = metadata.ring.partitions().iter();
        let fitting = partitions.filter_map(|partition| Self::of(metadata, partition));
        let mut same = fitting.filter(|roles| (roles.leaves, roles.comes) == (leaves, comes));
        agree(metadata, &[stays, comes, other]) && same.all(|roles| roles.stays != unasked)
    }
}

/// Returns the current and the target replica set of a ring partition.
pub(super) fn lists(metadata: &Snapshot, partition: PartitionId) -> Option<(Vec<u8>, Vec<u8>)> {
    let placement = placement(metadata)?;
    let [old, new] = [placement.old(partition), placement.goal(partition)]
        .map(|hosts| hosts.iter().map(|host| node_of(metadata, *host)).collect());
    Some((old, new))
}

/// Whether `nodes` can change metadata without delay while isolated from the rest.
pub(super) fn agree(metadata: &Snapshot, nodes: &[u8]) -> bool {
    let seeds = (0..SEEDS).filter(|seed| nodes.contains(seed)).count();
    2 * seeds > usize::from(SEEDS) && proposer(metadata).is_some_and(|node| nodes.contains(&node))
}

/// Returns the node that proposes for all others while it is live.
pub(super) fn proposer(metadata: &Snapshot) -> Option<u8> {
    let store = metadata.value.acceptors.now().as_slice().first()?;
    let member = metadata.value.members.iter().find(|member| member.store == *store)?;
    Some(node_of(metadata, member.host))
}
