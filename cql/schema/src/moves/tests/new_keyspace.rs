//! Tests of keyspaces that are created while a member is being removed.

use super::*;

const LOST: Option<Leaving> = Some(Leaving::Lost { accepts_loss: false });

/// Five members, of which the last one is being removed.
fn removing() -> ClusterMetadata {
    after(cluster_in_one_rack(5), &[stand(5, LOST)])
}

/// Returns the current replica sets of the keyspace `new`. Fails if a loss blocks any move.
fn replica_sets(value: &ClusterMetadata) -> Vec<Vec<HostId>> {
    let snapshot = Snapshot::new(value.clone()).unwrap();
    for partition in snapshot.ring.partitions().iter() {
        for entry in snapshot.keyspaces.values() {
            assert!(value.blocking_losses(&entry.placement, partition).is_empty(), "{partition}");
        }
    }
    let placement = &snapshot.keyspaces["new"].placement;
    snapshot.ring.partitions().iter().map(|partition| placement.old(partition).to_vec()).collect()
}

#[test]
fn a_new_keyspace_has_its_only_replica_on_no_lost_member() {
    let lost = member(5).host;
    let decommissioning = stand(5, Some(Leaving::Decommissioning));
    let left_early =
        after(cluster_in_one_rack(5), &[decommissioning, MetadataChange::Left { host: lost }]);
    let replaced =
        after(cluster_in_one_rack(5), &[MetadataChange::Join(member(6)), stand(5, LOST)]);
    let altered =
        after(removing(), &[alter_replication(Strategy::Simple { replication_factor: 1 })]);
    let given_up =
        after(cluster_in_one_rack(5), &[stand(5, Some(Leaving::Lost { accepts_loss: true }))]);
    let local = Strategy::NetworkTopology([(member(1).datacenter, 1)].into());
    for before in [removing(), left_early, replaced, altered, given_up] {
        for strategy in [Strategy::Simple { replication_factor: 1 }, local.clone()] {
            let keyspace = keyspace("new", strategy);
            let create = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
            let value = after(before.clone(), &[create]);
            assert!(replica_sets(&value).iter().all(|set| set.len() == 1 && set[0] != lost));
            assert_eq!(ClusterMetadata::decode(&value.encode()).as_ref(), Ok(&value));
            let done = carried_out(value);
            assert!(done.member(lost).is_none() && !done.skips_owners());
        }
    }
}

#[test]
fn a_cancelled_removal_gives_the_member_its_rows_by_a_move() {
    let created = after(removing(), &[create_keyspace("new", 1)]);
    let cancelled = after(created.clone(), &[stand(5, None)]);
    assert_eq!(replica_sets(&cancelled), replica_sets(&created));
    assert!(replica_sets(&carried_out(cancelled)).contains(&vec![member(5).host]));
}

#[test]
fn only_a_keyspace_that_would_block_skips_owners() {
    for replication_factor in [2, 3] {
        assert!(!after(removing(), &[create_keyspace("new", replication_factor)]).skips_owners());
    }
    let created = after(removing(), &[create_keyspace("new", 1)]);
    let drop = MetadataChange::DropKeyspace { name: "new".to_owned(), if_exists: false };
    assert!(created.skips_owners() && !after(created, &[drop]).skips_owners());
}

#[test]
fn such_a_keyspace_is_refused_until_the_upgrade_is_finished() {
    let value = before_upgrade(removing());
    let refused = refusal(&value, &create_keyspace("new", 1));
    assert!(matches!(refused, ChangeError::Unsupported { .. }), "{refused}");
    assert!(!after(value, &[create_keyspace("new", 3)]).skips_owners());
}
