//! When a node that is to leave goes before the dead have taken its place.

use ring::Strategy;
use ring::register::ChangeId;
use schema::testing::{after, founded, keyspace, member};
use schema::{ClusterMetadata, Leaving, MetadataChange};

use super::*;

/// The members that are alive say that they have everything, until nothing moves any more.
fn moved(mut value: ClusterMetadata, alive: &[u8]) -> ClusterMetadata {
    for _ in 0..10 {
        for store in alive.iter().map(|number| member(*number).store) {
            let ready = MetadataChange::Ready { store, partitions: (0..8).collect() };
            value = ready.apply(&value, ChangeId(0)).unwrap_or(value);
            let since = value.places.iter().map(|place| place.since);
            let complete =
                MetadataChange::Complete { store, partitions: (0..8).zip(since).collect() };
            value = complete.apply(&value, ChangeId(0)).unwrap_or(value);
        }
    }
    value
}

/// Whether the fourth of four nodes, which is to leave, waits for the dead alone, and whether the others can do
/// without it.
fn leaver(replication_factor: u8, alive: &[u8], has_moved: bool) -> (bool, bool) {
    let joins = (2..=4).map(|number| MetadataChange::Join(member(number)));
    let keyspace = keyspace("app", Strategy::Simple { replication_factor });
    let create = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
    let Member { host: me, store, .. } = member(4);
    let leaves = MetadataChange::SetLeaving { host: me, leaving: Some(Leaving::Decommissioning) };
    let changes: Vec<_> = joins.chain([create, leaves]).collect();
    let value = after(founded(1), &changes);
    let value = if has_moved { moved(value, alive) } else { value };
    let snapshot = Snapshot::new(value).unwrap();
    let alive = alive.iter().map(|number| member(*number).host).collect();
    let (snapshot, alive, lacking) = (&snapshot, &alive, &BTreeSet::new());
    let view = View { snapshot, alive, me, store, lacking, faults: Faults::NONE };
    (view.waits_for_dead(|host| !alive.contains(&host)), view.is_spare())
}

#[test]
fn a_leaver_waits_for_nobody_but_those_who_are_to_take_its_place_and_are_dead() {
    assert!(!leaver(3, &[1, 2, 3, 4], false).0, "everything can move");
    assert!(!leaver(3, &[1, 2, 4], false).0, "something can");
    assert!(leaver(3, &[1, 2, 4], true).0);
}

#[test]
fn a_leaver_goes_first_where_a_majority_is_left_without_it() {
    assert!(leaver(3, &[1, 2, 4], true).1);
    assert!(!leaver(3, &[1, 4], true).1, "one of three is no majority");
    assert!(!leaver(2, &[1, 2, 4], true).1, "one of two is none either");
}
