//! Tests of when a node may leave although its replacements are down.

use ring::Strategy;
use ring::register::ChangeId;
use schema::testing::{after, create_keyspace, founded, keyspace, member};
use schema::{ClusterMetadata, Leaving, MetadataChange};

use super::*;

/// Lets the live members report ready and complete until nothing more can move.
fn moved(mut value: ClusterMetadata, alive: &[u8]) -> ClusterMetadata {
    for _ in 0..10 {
        for store in alive.iter().map(|number| member(*number).store) {
            let ready = MetadataChange::Ready { store, partitions: (0..8).collect() };
            value = ready.apply(&value, ChangeId(0)).unwrap_or(value);
            let since = value.partition_states.iter().map(|state| state.since);
            let complete =
                MetadataChange::Complete { store, partitions: (0..8).zip(since).collect() };
            value = complete.apply(&value, ChangeId(0)).unwrap_or(value);
        }
    }
    value
}

/// Decommissions the last of four nodes. Returns whether it waits only for down nodes, and whether
/// the others are a majority without it.
fn leaver(replication_factor: u8, alive: &[u8], has_moved: bool) -> (bool, bool) {
    let in_first_rack = |number| Member { rack: member(1).rack, ..member(number) };
    let joins = (2..=4).map(in_first_rack).map(MetadataChange::Join);
    let create = create_keyspace("app", replication_factor);
    let Member { host: me, store, .. } = member(4);
    let leaves = MetadataChange::SetLeaving { host: me, leaving: Some(Leaving::Decommissioning) };
    let changes: Vec<_> = joins.chain([create, leaves]).collect();
    let value = after(founded(1), &changes);
    let value = if has_moved { moved(value, alive) } else { value };
    let snapshot = Snapshot::new(value).unwrap();
    let alive = alive.iter().map(|number| member(*number).host).collect();
    let (snapshot, alive, lacking) = (&snapshot, &alive, &BTreeSet::new());
    let inputs = MoveInputs { snapshot, alive, me, store, lacking, faults: Faults::NONE };
    (inputs.waits_for_dead(|host| !alive.contains(&host)), inputs.is_spare())
}

#[test]
fn a_leaving_node_is_blocked_only_when_all_remaining_moves_need_down_nodes() {
    assert!(!leaver(3, &[1, 2, 3, 4], false).0, "everything can move");
    assert!(!leaver(3, &[1, 2, 4], false).0, "some partitions can move");
    assert!(leaver(3, &[1, 2, 4], true).0);
}

#[test]
fn a_leaving_node_may_go_early_if_a_majority_remains() {
    assert!(leaver(3, &[1, 2, 4], true).1);
    assert!(!leaver(3, &[1, 4], true).1, "one of three is not a majority");
    assert!(!leaver(2, &[1, 2, 4], true).1, "one of two is not a majority");
}

#[test]
fn a_replica_that_was_given_up_does_not_lower_the_sources_while_half_remain() {
    let create = create_keyspace("app", 3);
    let [second, third, fourth] = [2, 3, 4].map(|number| MetadataChange::Join(member(number)));
    let leaving = Some(Leaving::Lost { accepts_loss: true });
    let lose = MetadataChange::SetLeaving { host: member(3).host, leaving };
    let value = after(founded(1), &[second, third, create, fourth, lose]);
    let (snapshot, lacking) = (&Snapshot::new(value).unwrap(), &BTreeSet::new());
    let Member { host: me, store, .. } = member(4);
    let sources = |alive: &[u8]| {
        let alive = &alive.iter().map(|number| member(*number).host).collect();
        let inputs = MoveInputs { snapshot, alive, me, store, lacking, faults: Faults::NONE };
        let sources = inputs.sources(snapshot.ring.partitions().numbered(0).unwrap(), true)?;
        Some(sources.iter().map(|source| source.peer).collect::<BTreeSet<_>>())
    };
    assert_eq!(sources(&[1, 2, 4]), Some([member(1).host, member(2).host].into()));
    assert_eq!(sources(&[1, 4]), None, "a write at QUORUM may be only on the second node");
}

#[test]
fn a_replacement_copies_from_its_own_data_center_and_catches_up_with_both() {
    let join = |number| {
        let datacenter = if number <= 3 { "dc1" } else { "dc2" }.to_owned();
        MetadataChange::Join(Member { datacenter, ..member(number) })
    };
    let factors = ["dc1", "dc2"].map(|name| (name.to_owned(), 3));
    let keyspace = keyspace("app", Strategy::NetworkTopology(factors.into()));
    let create = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
    let leaving = Some(Leaving::Lost { accepts_loss: false });
    let lose = MetadataChange::SetLeaving { host: member(6).host, leaving };
    let changes: Vec<_> = (2..=6).map(join).chain([create, join(7), lose]).collect();
    let snapshot = &Snapshot::new(after(founded(1), &changes)).unwrap();
    let hosts = |numbers: &[u8]| numbers.iter().map(|it| member(*it).host).collect::<BTreeSet<_>>();
    let (Member { host: me, store, .. }, alive) = (member(7), &hosts(&[1, 2, 3, 4, 5, 7]));
    let inputs =
        MoveInputs { snapshot, alive, me, store, lacking: &hosts(&[]), faults: Faults::NONE };
    let mut copied = BTreeSet::new();
    for partition in snapshot.ring.partitions().iter() {
        copied.extend(inputs.copy_sources(partition).unwrap().iter().map(|it| it.peer));
        assert_eq!(inputs.sources(partition, true).unwrap().len(), 4, "two in each data center");
    }
    assert_eq!(copied, hosts(&[4, 5]));
}
