//! How much of the data each member stores, and which racks are too small for an even share.
//!
//! The figures follow from the replica sets. Every keyspace counts the same, whatever its size.

use std::collections::BTreeMap;

use ring::{HostId, Strategy};

use crate::{ClusterMetadata, Copies, Member, Snapshot};

/// A smaller rack is reported if its nodes store this many times as much as those of the largest.
/// Two nodes beside three exceed it, and three beside four do not.
const OVERLOAD: f64 = 1.4;

/// The distribution of the data at one metadata epoch.
#[derive(Debug)]
pub struct DataShares<'a> {
    copies: BTreeMap<HostId, Copies>,
    metadata: &'a ClusterMetadata,
    /// By data center and rack, counting the members that stay.
    racks: BTreeMap<&'a str, BTreeMap<&'a str, RackLoad>>,
}

#[derive(Debug, Default)]
struct RackLoad {
    weight: usize,
    /// The rack's copies after all moves.
    copies: usize,
}

impl<'a> DataShares<'a> {
    /// Counts the copies of all members.
    pub fn of(snapshot: &'a Snapshot) -> Self {
        let value = &snapshot.value;
        let copies = snapshot.copies();
        let mut racks: BTreeMap<&str, BTreeMap<&str, RackLoad>> = BTreeMap::new();
        for member in value.members.iter().filter(|member| value.stays(member.host)) {
            let near = racks.entry(&member.datacenter).or_default();
            let rack = near.entry(&member.rack).or_default();
            rack.weight += usize::from(value.weight_of(member.host));
            rack.copies += copies.get(&member.host).map_or(0, |it| it.planned);
        }
        Self { copies, metadata: value, racks }
    }

    /// Returns a member's current and planned copies.
    pub fn copies_of(&self, host: HostId) -> Copies {
        self.copies.get(&host).copied().unwrap_or_default()
    }

    /// Returns the part of all rows that a member stores, in the keyspaces of its data center.
    /// Returns `None` if the cluster has no keyspace.
    pub fn share_of(&self, host: HostId) -> Option<f64> {
        let datacenter = &self.metadata.member(host)?.datacenter;
        let keyspaces = &self.metadata.schema.keyspaces;
        let near = keyspaces.values().filter(|keyspace| match &keyspace.strategy {
            Strategy::Simple { .. } => true,
            Strategy::NetworkTopology(factors) => factors.get(datacenter).is_some_and(|it| *it > 0),
        });
        let held = self.copies_of(host).held;
        // A keyspace that is leaving the data center still has copies there.
        let whole = held.max(near.count() * self.metadata.partition_states.len());
        ratio(held, whole.max(1)).filter(|_| !keyspaces.is_empty())
    }

    /// Returns a warning if the member's rack is too small. It is the same for the whole rack.
    pub fn rack_warning(&self, member: &Member) -> Option<String> {
        let Member { datacenter, rack, .. } = member;
        let near = self.racks.get(datacenter.as_str())?;
        let own = near.get(rack.as_str())?;
        let (name, largest) = near.iter().max_by_key(|(_, load)| load.weight)?;
        let times = ratio(own.copies * largest.weight, largest.copies * own.weight)?;
        (own.weight < largest.weight && times > OVERLOAD).then(|| {
            format!(
                "rack {rack} of {datacenter} is too small: for their weight, its nodes store \
                 {times:.1} times as much as those of {name}; add nodes to {rack}"
            )
        })
    }
}

#[expect(clippy::cast_precision_loss, reason = "the result is only shown")]
fn ratio(part: usize, whole: usize) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}
