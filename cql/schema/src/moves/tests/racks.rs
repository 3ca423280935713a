//! Changes of members in three racks.

use super::*;
use crate::{DataShares, PartitionState};

fn changed(value: &ClusterMetadata, changes: &[MetadataChange]) -> ClusterMetadata {
    let apply = |value: ClusterMetadata, change: &MetadataChange| {
        change.apply(&value, ChangeId(value.epoch.into())).unwrap()
    };
    changes.iter().fold(value.clone(), apply)
}

fn join(number: u8) -> MetadataChange {
    MetadataChange::Join(Member { rack: format!("rack{}", number % 3), ..member(number) })
}

/// Returns a cluster with 240 ring partitions that has created a keyspace after `joins`.
fn formed(joins: impl Iterator<Item = MetadataChange>) -> ClusterMetadata {
    let partition_states = vec![PartitionState::default(); 240];
    let mut value = ClusterMetadata { partitions: 240, partition_states, ..founded(1) };
    value.layouts[0].owners[0].hosts = vec![member(1).host; 240];
    let keyspace = keyspace("app", Strategy::NetworkTopology([("dc1".to_owned(), 3)].into()));
    let create = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
    changed(&value, &joins.chain([create]).collect::<Vec<_>>())
}

fn to_copy(value: &ClusterMetadata) -> Vec<usize> {
    Snapshot::new(value.clone()).unwrap().copies().values().map(|it| it.to_copy).collect()
}

fn planned(value: &ClusterMetadata) -> Vec<usize> {
    copies(value).values().map(|it| it.1).collect()
}

#[test]
fn joins_that_overlap_copy_only_to_the_new_nodes() {
    let ready = MetadataChange::Ready { store: member(4).store, partitions: (0..100).collect() };
    let value = changed(&formed((2..=3).map(join)), &[join(4), ready, join(5), join(6)]);
    let counts = to_copy(&value);
    assert_eq!(counts[..3], [0, 0, 0]);
    assert!(counts[3..6].iter().all(|count| count.abs_diff(120) <= 3), "{counts:?}");
}

#[test]
fn a_replacement_takes_exactly_the_replicas_of_the_lost_node() {
    let lost = stand(4, Some(Leaving::Lost { accepts_loss: false }));
    let value = changed(&formed((2..=6).map(join)), &[join(7), lost]);
    assert_eq!(to_copy(&value), [0, 0, 0, 0, 0, 0, 120]);
}

#[test]
fn nothing_moves_after_a_decommission_has_ended_or_was_cancelled() {
    let going = changed(&formed((2..=9).map(join)), &[stand(4, Some(Leaving::Decommissioning))]);
    assert!(changed(&going, &[stand(4, None)]).is_settled());
    let left = MetadataChange::Left { host: member(4).host };
    assert!(changed(&carried_out(going), &[left]).is_settled());
}

#[test]
fn the_ring_is_balanced_after_a_decommission_without_rebalancing() {
    let host = member(4).host;
    let leave = MetadataChange::LeaveWithoutRebalance { host };
    let going = changed(&formed((2..=9).map(join)), &[leave]);
    let gone = changed(&carried_out(going), &[MetadataChange::Left { host }]);
    let counts = planned(&gone);
    let even = [120, 80, 80, 80, 80, 120, 80, 80];
    assert!(counts.iter().zip(even).all(|(count, even)| count.abs_diff(even) <= 3), "{counts:?}");
}

#[test]
fn racks_that_are_named_before_the_first_keyspace_are_balanced() {
    let unnamed = |it| MetadataChange::Join(Member { rack: member(1).rack, ..member(it) });
    assert_eq!(planned(&formed((2..=6).map(unnamed).chain([2, 3, 5, 6].map(join)))), [120; 6]);
}

#[test]
fn only_racks_that_are_much_smaller_are_reported() {
    for (nodes, warned) in [(3, 0), (5, 1), (6, 0), (8, 2), (10, 0)] {
        let snapshot = Snapshot::new(formed((2..=nodes).map(join))).unwrap();
        let shares = DataShares::of(&snapshot);
        let warnings = snapshot.value.members.iter().filter_map(|it| shares.rack_warning(it));
        assert_eq!(warnings.count(), warned, "{nodes} nodes");
    }
}
