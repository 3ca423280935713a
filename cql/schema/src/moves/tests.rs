mod new_keyspace;
mod racks;

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::Strategy as Generator;
use ring::register::ChangeId;
use ring::{HostId, StoreId, Strategy};

use crate::testing::{
    after, alter_replication, before_upgrade, create_keyspace, create_rich_table, create_type,
    founded, golden, keyspace, member,
};
use crate::tests::refusal;
use crate::{
    ChangeDeclined, ChangeError, ClusterMetadata, Leaving, Member, MetadataChange, Snapshot,
};

/// A cluster of `nodes` members with three acceptors and a keyspace with replication factor 3.
fn cluster(nodes: u8) -> ClusterMetadata {
    let joins = (2..=nodes).map(|number| MetadataChange::Join(member(number)));
    after(founded(1), &joins.chain([create_keyspace("app", 3)]).collect::<Vec<_>>())
}

/// Like [`cluster`], which gives each member its own rack.
fn cluster_in_one_rack(nodes: u8) -> ClusterMetadata {
    let joins = (2..=nodes).map(|number| MetadataChange::Join(in_first_rack(number)));
    after(founded(1), &joins.chain([create_keyspace("app", 3)]).collect::<Vec<_>>())
}

fn in_first_rack(number: u8) -> Member {
    Member { rack: member(1).rack, ..member(number) }
}

fn stand(number: u8, leaving: Option<Leaving>) -> MetadataChange {
    MetadataChange::SetLeaving { host: member(number).host, leaving }
}

fn try_change(value: &ClusterMetadata, change: &MetadataChange) -> ClusterMetadata {
    match change.apply(value, ChangeId(u128::from(value.epoch))) {
        Ok(next) => next,
        Err(ChangeDeclined::Nothing) => value.clone(),
        Err(ChangeDeclined::Refused(error)) => panic!("{error}"),
    }
}

/// Reports `Ready` and `Complete` for every member until all moves have finished.
fn carried_out(mut value: ClusterMetadata) -> ClusterMetadata {
    for _ in 0..20 {
        let stores: Vec<StoreId> = value.members.iter().map(|member| member.store).collect();
        let all: Vec<u16> = (0..u16::try_from(value.partitions).unwrap()).collect();
        for store in &stores {
            let partitions = all.clone();
            value = try_change(&value, &MetadataChange::Ready { store: *store, partitions });
        }
        for store in stores {
            let since = value.partition_states.iter().map(|state| state.since);
            let partitions = all.iter().copied().zip(since).collect();
            value = try_change(&value, &MetadataChange::Complete { store, partitions });
        }
        if value.is_settled() {
            return value;
        }
    }
    panic!("the moves did not finish: {:?}", value.partition_states)
}

fn copies(value: &ClusterMetadata) -> BTreeMap<HostId, (usize, usize)> {
    let copies = Snapshot::new(value.clone()).unwrap().copies();
    copies.into_iter().map(|(host, copies)| (host, (copies.held, copies.planned))).collect()
}

#[test]
fn a_joining_node_owns_its_share_after_streaming_it() {
    let before = cluster(3);
    let value = after(before.clone(), &[MetadataChange::Join(member(4))]);
    let new = member(4);
    assert!(!value.is_settled() && !value.owns_partitions(new.host));
    assert_eq!(copies(&value)[&new.host], (0, 6), "a quarter of 24 copies");
    // Two of the eight ring partitions keep their replica sets.
    let moving = value.partition_states.iter().filter(|state| state.layout == 0).count();
    assert_eq!(moving, 6);

    let ready = MetadataChange::Ready { store: new.store, partitions: vec![0, 1, 2] };
    let joint = after(value.clone(), &[ready]);
    let both = joint.partition_states.iter().filter(|state| state.joint.is_some()).count();
    assert!((1..=3).contains(&both), "{:?}", joint.partition_states);
    let since: Vec<(u16, u64)> =
        (0..).zip(&joint.partition_states).map(|(number, state)| (number, state.since)).collect();
    let stranger = MetadataChange::Complete { store: StoreId(9), partitions: since.clone() };
    assert_eq!(try_change(&joint, &stranger), joint);
    let late = since.iter().map(|(number, since)| (*number, since + 1)).collect();
    let late = MetadataChange::Complete { store: new.store, partitions: late };
    assert_eq!(try_change(&joint, &late), joint, "a report for a different move");
    let complete = MetadataChange::Complete { store: new.store, partitions: since };
    assert!(after(joint, &[complete]).partition_states.iter().all(|state| state.joint.is_none()));

    let done = carried_out(value);
    assert_eq!(copies(&done)[&new.host], (6, 6));
    assert!(done.owns_partitions(new.host) && before_upgrade(done).encode()[0] == 4);
    assert_eq!(before_upgrade(before).encode()[0], 3);
}

#[test]
fn a_withdrawn_move_restarts_and_ignores_earlier_reports() {
    let value = after(cluster(3), &[MetadataChange::Join(member(4))]);
    let store = member(4).store;
    let all: Vec<u16> = (0..8).collect();
    let joint = after(value, &[MetadataChange::Ready { store, partitions: all.clone() }]);
    let since = |value: &ClusterMetadata| -> Vec<(u16, u64)> {
        (0..).zip(&value.partition_states).map(|(number, state)| (number, state.since)).collect()
    };
    let before = since(&joint);
    let withdrawn = after(joint, &[MetadataChange::Withdraw { partitions: before.clone() }]);
    assert!(withdrawn.partition_states.iter().all(|state| state.joint.is_none()));
    let again = after(withdrawn, &[MetadataChange::Ready { store, partitions: all }]);
    let void = MetadataChange::Complete { store, partitions: before };
    assert_eq!(try_change(&again, &void), again);
    assert!(carried_out(again).is_settled());
}

#[test]
fn a_leaving_node_is_a_member_until_it_owns_nothing() {
    let left = MetadataChange::Left { host: member(4).host };
    let value = after(cluster(4), &[stand(4, Some(Leaving::Decommissioning))]);
    let done = carried_out(value);
    assert!(done.member(member(4).host).is_some());
    let gone = after(done, &[left]);
    assert!(gone.member(member(4).host).is_none() && gone.leaving.is_empty());
}

/// Suppose that node 1 is down and should replace node 4. The other replicas have all the data.
#[test]
fn a_node_leaves_before_its_down_successor_is_ready_if_the_others_are_a_majority() {
    let left = MetadataChange::Left { host: member(4).host };
    assert_eq!(try_change(&cluster(4), &left), cluster(4), "the node is not leaving");
    let going = after(cluster(4), &[stand(4, Some(Leaving::Decommissioning))]);
    let gone = after(going.clone(), std::slice::from_ref(&left));
    assert!(gone.is_lost(member(4).host) && gone.partition_states == going.partition_states);
    for late in [
        stand(4, Some(Leaving::Decommissioning)),
        MetadataChange::LeaveWithoutRebalance { host: member(4).host },
    ] {
        assert_eq!(try_change(&gone, &late), gone);
    }
    let done = carried_out(gone);
    assert!(done.member(member(4).host).is_none(), "no layout refers to it");
    // With replication factor 2, the one remaining replica is not a majority.
    let mut two = cluster(4);
    two.schema_mut().keyspaces.get_mut("app").unwrap().strategy =
        Strategy::Simple { replication_factor: 2 };
    let two = after(two, &[stand(4, Some(Leaving::Decommissioning))]);
    assert_eq!(try_change(&two, &left), two);
}

/// A node that is down cannot hand off data, so a move from it would block the decommission.
#[test]
fn leaving_without_rebalance_moves_data_only_from_the_leaving_node() {
    for nodes in 4..=7 {
        let leaver = member(nodes).host;
        let going =
            after(cluster(nodes), &[MetadataChange::LeaveWithoutRebalance { host: leaver }]);
        let snapshot = Snapshot::new(going.clone()).unwrap();
        let placement = &snapshot.keyspaces["app"].placement;
        for partition in snapshot.ring.partitions().iter() {
            let (old, goal) = (placement.old(partition), placement.goal(partition));
            assert!(old.iter().all(|host| *host == leaver || goal.contains(host)), "{nodes} nodes");
            assert!(!goal.contains(&leaver) && goal.len() == 3);
        }
        let gone = after(carried_out(going), &[MetadataChange::Left { host: leaver }]);
        let held: Vec<usize> = copies(&carried_out(gone)).into_values().map(|it| it.0).collect();
        let (most, least) = (held.iter().max().unwrap(), held.iter().min().unwrap());
        assert!(most - least <= 3, "{nodes} nodes: {held:?}");
    }
    let host = member(3).host;
    let too_few = refusal(&cluster(3), &MetadataChange::LeaveWithoutRebalance { host });
    assert!(matches!(too_few, ChangeError::TooFewNodes { copies: 3, nodes: 2, .. }), "{too_few}");
}

#[test]
fn a_cancelled_decommission_moves_nothing() {
    let before = cluster_in_one_rack(4);
    let going = after(before.clone(), &[stand(4, Some(Leaving::Decommissioning))]);
    let stays = after(going, &[stand(4, None)]);
    assert!(stays.is_settled());
    assert_eq!(copies(&stays), copies(&before));
}

#[test]
fn a_lost_node_passes_its_partitions_to_its_replacement() {
    let lost = Some(Leaving::Lost { accepts_loss: false });
    let joined = after(cluster(3), &[MetadataChange::Join(member(4))]);
    let planned = after(joined, &[stand(3, lost)]);
    let old_seat = MetadataChange::ReplaceAcceptor { old: member(3).store, new: member(4).store };
    let done = after(carried_out(planned), &[old_seat]);
    assert!(done.member(member(3).host).is_none(), "no layout refers to it");
    assert_eq!(copies(&done)[&member(4).host], (8, 8));
}

#[test]
fn a_node_cannot_leave_if_its_replicas_or_vote_cannot_be_replaced() {
    let lost = |accepts_loss| Some(Leaving::Lost { accepts_loss });
    let too_few = refusal(&cluster(3), &stand(3, Some(Leaving::Decommissioning)));
    assert!(matches!(too_few, ChangeError::TooFewNodes { copies: 3, nodes: 2, .. }), "{too_few}");
    let one_copy = |value: &ClusterMetadata| {
        let mut value = value.clone();
        let keyspace = value.schema_mut().keyspaces.get_mut("app").unwrap();
        keyspace.strategy = Strategy::Simple { replication_factor: 1 };
        value
    };
    let voters = refusal(&one_copy(&cluster(3)), &stand(3, Some(Leaving::Decommissioning)));
    assert_eq!(voters, ChangeError::TooFewVoters { voters: 3, nodes: 2 });
    let copies = refusal(&one_copy(&cluster(4)), &stand(4, lost(false)));
    assert!(matches!(copies, ChangeError::CopiesLost { .. }), "{copies}");
    assert!(!after(one_copy(&cluster(4)), &[stand(4, lost(true))]).is_settled());
    let stranger = refusal(&cluster(4), &stand(9, None));
    assert_eq!(stranger, ChangeError::NoHost { host: member(9).host });
}

#[test]
fn the_last_half_of_a_data_center_is_removed_only_if_its_loss_is_accepted() {
    let lost = |number, accepts_loss| stand(number, Some(Leaving::Lost { accepts_loss }));
    let replication = |south| {
        let factors = [(member(1).datacenter, 3), ("south".to_owned(), south)];
        Strategy::NetworkTopology(factors.into_iter().filter(|(_, it)| *it > 0).collect())
    };
    let alter = |south| alter_replication(replication(south));
    let join = |it| MetadataChange::Join(Member { datacenter: "south".to_owned(), ..member(it) });
    let both = carried_out(after(cluster(3), &[alter(0), join(4), join(5), alter(2)]));
    let half = after(both, &[alter(0), lost(4, false)]);
    assert!(!half.is_given_up(member(4).host));
    let refused = refusal(&half, &lost(5, false));
    assert_eq!(refused, ChangeError::CopiesLost { keyspace: "app".to_owned(), partitions: 8 });
    let accepted = after(half, &[lost(5, true)]);
    assert!([4, 5].into_iter().all(|number| accepted.is_given_up(member(number).host)));
}

#[test]
fn an_accepted_loss_gives_up_no_member_whose_rows_can_be_rebuilt() {
    let lost = |number, accepts_loss| stand(number, Some(Leaving::Lost { accepts_loss }));
    let value = after(cluster(6), &[lost(5, false), lost(6, true)]);
    assert!(value.is_lost(member(5).host) && !value.is_given_up(member(5).host));
}

#[test]
fn a_strategy_change_moves_partitions() {
    let alter = |replication_factor| alter_replication(Strategy::Simple { replication_factor });
    let fewer = after(cluster(4), &[alter(2)]);
    let held = |value: &ClusterMetadata| -> usize { copies(value).values().map(|it| it.0).sum() };
    assert_eq!((held(&fewer), held(&carried_out(fewer.clone()))), (24, 16));
    // There is no new replica, but the remaining replicas must have all the data.
    let ready = MetadataChange::Ready { store: member(1).store, partitions: (0..8).collect() };
    let joint = after(fewer.clone(), &[ready]);
    let state =
        joint.partition_states.iter().enumerate().find(|(_, state)| state.joint.is_some()).unwrap();
    let number = u16::try_from(state.0).unwrap();
    let partitions = vec![(number, state.1.since)];
    let one = after(joint, &[MetadataChange::Complete { store: member(1).store, partitions }]);
    assert!(
        one.partition_states[usize::from(number)].joint.is_some(),
        "one of two is not a majority"
    );

    let more = carried_out(after(fewer, &[alter(4)]));
    assert_eq!(held(&more), 32);
}

#[test]
fn each_data_center_has_owners_of_its_own() {
    let far = |number| Member { datacenter: "dc2".to_owned(), ..member(number) };
    let before = cluster(3);
    let value = after(before.clone(), &[4, 5].map(|number| MetadataChange::Join(far(number))));
    assert_eq!(value.layouts.last().unwrap().owners[0], before.layouts[0].owners[0]);
    assert_eq!(value.owned_by(far(4).host) + value.owned_by(far(5).host), 0);
    let value = carried_out(value);
    assert_eq!(value.owned_by(far(4).host) + value.owned_by(far(5).host), 8);
    let bytes = value.encode();
    assert_eq!(ClusterMetadata::decode(&bytes), Ok(value));
}

#[test]
fn the_encoding_of_moves_is_stable() {
    let value = after(cluster_in_one_rack(3), &[MetadataChange::Join(in_first_rack(4))]);
    let ready = MetadataChange::Ready { store: member(4).store, partitions: vec![0, 1] };
    let weigh = MetadataChange::SetWeight { host: member(4).host, weight: 50 };
    let going = stand(4, Some(Leaving::Lost { accepts_loss: true }));
    let mut value = after(value, &[ready, weigh, going, create_type(), create_rich_table()]);
    // The golden ring balances ring partitions, although its members are in different racks.
    value.members = (1..=4).map(member).collect();
    let value = before_upgrade(value);
    let golden = golden(include_str!("../../golden/metadata-4.hex"));
    assert_eq!(value.encode(), golden, "a format change needs a new version byte");
    assert_eq!(ClusterMetadata::decode(&golden), Ok(value));
}

#[test]
fn plans_that_contradict_themselves_are_refused() {
    let value = after(cluster(3), &[MetadataChange::Join(member(4))]);
    let spoilt = |spoil: fn(&mut ClusterMetadata)| {
        let mut value = value.clone();
        spoil(&mut value);
        ClusterMetadata::decode(&value.encode())
    };
    assert_eq!(spoilt(|_| {}).as_ref(), Ok(&value));
    assert!(spoilt(|value| value.layouts.truncate(1)).is_err(), "a layout in use is missing");
    assert!(spoilt(|value| value.layouts[1].owners[0].hosts.truncate(1)).is_err());
    assert!(spoilt(|value| value.partition_states.truncate(1)).is_err());
    let nothing = spoilt(|value| {
        (value.partitions, value.layouts, value.partition_states) = (0, Vec::new(), Vec::new());
    });
    assert!(nothing.is_err());
}

#[derive(Debug, Clone)]
enum Step {
    Join(u8),
    Go(u8, bool),
    LeaveWithoutRebalance(u8),
    Stay(u8),
    Left(u8),
    Replicate(u8),
    Ready(u8, u16),
    Complete(u8, u16),
    Withdraw(u16),
    Renew(u8),
}

fn steps() -> impl Generator<Value = Step> {
    let node = || 1..8_u8;
    let partition = || 0..8_u16;
    prop_oneof![
        1 => node().prop_map(Step::Join),
        1 => (node(), any::<bool>()).prop_map(|(node, is_lost)| Step::Go(node, is_lost)),
        1 => node().prop_map(Step::LeaveWithoutRebalance),
        1 => node().prop_map(Step::Stay),
        1 => node().prop_map(Step::Left),
        1 => (1..4_u8).prop_map(Step::Replicate),
        6 => (node(), partition()).prop_map(|(node, partition)| Step::Ready(node, partition)),
        8 => (node(), partition()).prop_map(|(node, partition)| Step::Complete(node, partition)),
        1 => partition().prop_map(Step::Withdraw),
        1 => node().prop_map(Step::Renew),
    ]
}

fn change(value: &ClusterMetadata, step: &Step) -> MetadataChange {
    let store = |number: u8| {
        value.member(member(number).host).map_or(StoreId(u128::from(number)), |it| it.store)
    };
    let since = |partition: u16| value.partition_states[usize::from(partition)].since;
    match *step {
        Step::Join(number) => MetadataChange::Join(member(number)),
        Step::Go(number, true) => stand(number, Some(Leaving::Lost { accepts_loss: true })),
        Step::Go(number, false) => stand(number, Some(Leaving::Decommissioning)),
        Step::LeaveWithoutRebalance(number) => {
            MetadataChange::LeaveWithoutRebalance { host: member(number).host }
        }
        Step::Stay(number) => stand(number, None),
        Step::Left(number) => MetadataChange::Left { host: member(number).host },
        Step::Replicate(replication_factor) => {
            alter_replication(Strategy::Simple { replication_factor })
        }
        Step::Ready(number, partition) => {
            MetadataChange::Ready { store: store(number), partitions: vec![partition] }
        }
        Step::Complete(number, partition) => MetadataChange::Complete {
            store: store(number),
            partitions: vec![(partition, since(partition))],
        },
        Step::Withdraw(partition) => {
            MetadataChange::Withdraw { partitions: vec![(partition, since(partition))] }
        }
        Step::Renew(number) => MetadataChange::Join(Member {
            store: StoreId(u128::from(value.epoch) << 32 | u128::from(number)),
            ..value.member(member(number).host).cloned().unwrap_or_else(|| member(number))
        }),
    }
}

proptest! {
    #[test]
    fn partitions_always_have_replicas_and_moves_eventually_settle(
        steps in vec(steps(), 1..60),
    ) {
        let mut value = cluster(4);
        for step in &steps {
            let change = change(&value, step);
            if let Ok(next) = change.apply(&value, ChangeId(u128::from(value.epoch))) {
                value = next;
            }
            let snapshot = Snapshot::new(value.clone()).unwrap();
            let placement = &snapshot.keyspaces["app"].placement;
            for partition in snapshot.ring.partitions().iter() {
                prop_assert!(!placement.old(partition).is_empty(), "{step:?}: {partition}");
            }
            prop_assert!(value.layouts.len() <= super::LAYOUTS_MAX);
            let read = ClusterMetadata::decode(&value.encode());
            prop_assert_eq!(read.as_ref(), Ok(&value));
        }
        prop_assert!(carried_out(value).is_settled());
    }
}

#[test]
fn an_ordered_ring_depends_only_on_the_addresses() {
    // Each pair is a host id and the last byte of its address, in the order of arrival.
    for arrivals in [[(2, 2), (3, 3), (4, 4)], [(4, 2), (2, 4), (3, 3)], [(2, 4), (3, 2), (4, 3)]] {
        let joins = arrivals.map(|(host, at)| {
            MetadataChange::JoinInOrder(Member { host: member(host).host, ..in_first_rack(at) })
        });
        let value = after(founded(4), &joins);
        assert!(value.is_formed() && value.is_settled());
        let owners = value.layouts[0].owners[0].hosts.iter();
        let owners: Vec<_> = owners.map(|host| value.member(*host).unwrap().internode).collect();
        assert_eq!(owners, [1, 2, 3, 4, 1, 2, 3, 4].map(|number| member(number).internode));
    }
}

#[test]
fn the_ring_of_a_formed_cluster_is_not_reordered() {
    let layouts = |join| after(cluster(4), &[join]).layouts;
    assert_eq!(
        layouts(MetadataChange::JoinInOrder(member(5))),
        layouts(MetadataChange::Join(member(5)))
    );
}
