//! What the unfinished moves wait for, for operators. The conditions mirror those of `duties`.
//!
//! Invariant: every ring partition that has not reached the goal layout counts for one [`Wait`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ring::{HostId, PartitionId, Placement};
use schema::{PartitionState, Snapshot};

/// Why a ring partition has not finished its move. The first one that applies counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// Nodes that must take part are down.
    Down,
    /// Too many replicas are lost, and the operator has not accepted that.
    Loss,
    /// The new replicas have not reported their pre-copy.
    Copy,
    /// The ring partition is joint, and its next replicas have not caught up.
    CatchUp,
}

/// The ring partitions that wait for the same reason.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Waiting {
    /// How many there are.
    pub partitions: usize,
    /// The nodes that they wait for.
    pub hosts: BTreeSet<HostId>,
}

/// Returns what the unfinished moves wait for, given the live nodes.
pub fn waits(snapshot: &Snapshot, alive: &BTreeSet<HostId>) -> BTreeMap<Wait, Waiting> {
    let mut all: BTreeMap<Wait, Waiting> = BTreeMap::new();
    if snapshot.value.is_settled() {
        return all;
    }
    let mut placements: Vec<_> = snapshot.keyspaces.values().map(|it| &it.placement).collect();
    placements.sort_by_key(|placement| Arc::as_ptr(placement));
    placements.dedup_by_key(|placement| Arc::as_ptr(placement));
    let states = snapshot.ring.partitions().iter().zip(&snapshot.value.partition_states);
    for (partition, state) in states.filter(|(_, it)| it.layout != snapshot.value.goal()) {
        let of_all = |hosts: &dyn Fn(&Placement) -> Vec<HostId>| -> BTreeSet<HostId> {
            placements.iter().flat_map(|placement| hosts(placement)).collect()
        };
        let down = of_all(&|it| down_participants(snapshot, alive, it, partition));
        let lost = of_all(&|it| snapshot.value.blocking_losses(it, partition));
        let (wait, hosts) = if !down.is_empty() {
            (Wait::Down, down)
        } else if !lost.is_empty() {
            (Wait::Loss, lost)
        } else {
            let mut hosts = of_all(&|it| reporters(it, partition, state));
            if hosts.is_empty() {
                hosts = of_all(&|it| Vec::from_iter(it.next(partition).first().copied()));
            }
            let has_reported = |it: &schema::Member| state.reported_by.contains(&it.store);
            hosts.retain(|host| !snapshot.member(*host).is_some_and(has_reported));
            (if state.joint.is_some() { Wait::CatchUp } else { Wait::Copy }, hosts)
        };
        let waiting = all.entry(wait).or_default();
        waiting.partitions += 1;
        waiting.hosts.extend(hosts);
    }
    all
}

/// Returns the nodes that are down, are not lost, and without which a ring partition cannot move.
fn down_participants(
    snapshot: &Snapshot,
    alive: &BTreeSet<HostId>,
    placement: &Placement,
    partition: PartitionId,
) -> Vec<HostId> {
    let (old, next) = (placement.old(partition), placement.next(partition));
    let mut needed: Vec<HostId> = old.iter().chain(next).copied().collect();
    needed.retain(|host| old.contains(host) != next.contains(host));
    if !placement.is_covered(partition, |host| alive.contains(&host)) {
        needed.extend(next);
    }
    let mut datacenters: BTreeMap<&str, Vec<HostId>> = BTreeMap::new();
    let located = placement.counted(partition).take(1).flat_map(|it| it.located(partition));
    for (host, datacenter) in located {
        datacenters.entry(datacenter).or_default().push(host);
    }
    for near in datacenters.into_values() {
        let live = near.iter().filter(|host| alive.contains(host)).count();
        if live < snapshot.value.sources_needed(&near) {
            needed.extend(near);
        }
    }
    needed.retain(|host| !alive.contains(host) && !snapshot.value.is_lost(*host));
    needed
}

/// Returns the nodes whose reports let a ring partition take its next step.
fn reporters(placement: &Placement, partition: PartitionId, state: &PartitionState) -> Vec<HostId> {
    let needs_all = state.joint.is_some() && !placement.is_covered(partition, |_| false);
    let next = placement.next(partition).iter().copied();
    next.filter(|host| needs_all || !placement.old(partition).contains(host)).collect()
}

#[cfg(test)]
mod tests {
    use schema::testing::{after, create_keyspace, formed, member};
    use schema::{ClusterMetadata, Leaving, MetadataChange};

    use super::*;

    /// Three nodes with all rows, and a fourth one that joins.
    fn joining() -> ClusterMetadata {
        after(formed(), &[create_keyspace("app", 3), MetadataChange::Join(member(4))])
    }

    fn hosts(numbers: &[u8]) -> BTreeSet<HostId> {
        numbers.iter().map(|number| member(*number).host).collect()
    }

    fn awaited(value: ClusterMetadata, alive: &[u8]) -> BTreeMap<Wait, BTreeSet<HostId>> {
        let snapshot = Snapshot::new(value).unwrap();
        let waits = waits(&snapshot, &hosts(alive));
        let states = snapshot.value.partition_states.iter();
        let unfinished = states.filter(|state| state.layout != snapshot.value.goal()).count();
        assert_eq!(waits.values().map(|it| it.partitions).sum::<usize>(), unfinished);
        waits.into_iter().map(|(wait, waiting)| (wait, waiting.hosts)).collect()
    }

    #[test]
    fn a_move_waits_for_the_copy_and_then_for_the_catching_up_of_its_new_replica() {
        assert_eq!(awaited(formed(), &[1]), BTreeMap::new());
        assert_eq!(awaited(joining(), &[1, 2, 3, 4]), [(Wait::Copy, hosts(&[4]))].into());
        let ready = MetadataChange::Ready { store: member(4).store, partitions: (0..8).collect() };
        let joint = awaited(after(joining(), &[ready]), &[1, 2, 3, 4]);
        assert_eq!(joint[&Wait::CatchUp], hosts(&[4]));
    }

    #[test]
    fn a_move_waits_for_nodes_that_are_down_or_lost() {
        assert_eq!(awaited(joining(), &[1, 2, 3])[&Wait::Down], hosts(&[4]));
        assert_eq!(awaited(joining(), &[1, 4])[&Wait::Down], hosts(&[2, 3]));
        // An earlier release has accepted removals that cannot finish.
        let mut stuck = joining();
        let lost = Leaving::Lost { accepts_loss: false };
        stuck.leaving.extend(hosts(&[2, 3]).into_iter().map(|host| (host, lost)));
        assert_eq!(awaited(stuck, &[1, 4])[&Wait::Loss], hosts(&[2, 3]));
    }
}
