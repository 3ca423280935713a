//! Chooses the owners of a new goal layout, with the claim algorithms of the `ring` crate.

use std::collections::{BTreeMap, BTreeSet};

use ring::{HostId, RingChange};

use crate::layout::{DatacenterOwners, PartitionState};
use crate::value::{ClusterMetadata, Member};

/// Returns the owners after `change`. A member that leaves has a weight of 0.
pub(super) fn claim_ring(change: &RingChange, weight: impl Fn(HostId) -> u16) -> Vec<HostId> {
    ring::claim_replicas(change, weight).expect("the nodes are distinct, and one of them stays")
}

/// Computes the owners after a change to the member `changed` of `datacenter`. Other data centers
/// keep their owners from the current goal, unless they still share one ring or an owner no longer
/// stays in them.
pub(super) fn owners(
    next: &ClusterMetadata,
    datacenter: &str,
    changed: HostId,
) -> Vec<DatacenterOwners> {
    let goal = next.layouts.last().expect("there is always a goal layout");
    let mut staying: BTreeMap<&str, BTreeSet<HostId>> = BTreeMap::new();
    for member in next.members.iter().filter(|member| next.stays(member.host)) {
        staying.entry(&member.datacenter).or_default().insert(member.host);
    }
    let mut owners = Vec::new();
    for known in &goal.owners {
        let Some(name) = known.datacenter.as_deref() else { continue };
        if let Some(hosts) = staying.remove(name) {
            // A node may change its data center before any rows exist.
            let is_changed = name == datacenter || !known.hosts.iter().all(|it| hosts.contains(it));
            owners.push(if is_changed { claim(next, name, changed) } else { known.clone() });
        }
    }
    owners.extend(staying.into_keys().map(|name| claim(next, name, changed)));
    owners
}

/// Assigns a data center's ring partitions to its staying members.
fn claim(next: &ClusterMetadata, datacenter: &str, changed: HostId) -> DatacenterOwners {
    let is_in = |host| next.member(host).is_some_and(|member| member.datacenter == datacenter);
    let owners_in = |layout_of: &dyn Fn(&PartitionState) -> u8| -> Vec<Option<HostId>> {
        let states = next.partition_states.iter();
        let layouts = states.map(|state| &next.layouts[usize::from(layout_of(state))]);
        layouts.enumerate().map(|(at, layout)| layout.owner(datacenter, at, is_in)).collect()
    };
    let current = owners_in(&|state| state.joint.unwrap_or(state.layout));
    let near = next.members.iter().filter(|member| member.datacenter == datacenter);
    let change = RingChange {
        nodes: &near.map(Member::node).collect::<Vec<_>>(),
        changed,
        current: &current,
        planned: &owners_in(&|_| next.goal()),
        has_data: !next.schema.keyspaces.is_empty(),
        factor: next.claim_spread as usize,
    };
    let hosts = claim_ring(&change, |host| if next.stays(host) { next.weight_of(host) } else { 0 });
    DatacenterOwners { datacenter: Some(datacenter.to_owned()), hosts }
}
