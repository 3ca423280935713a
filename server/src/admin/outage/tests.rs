use ring::Strategy;
use schema::testing::{after, keyspace, member};
use schema::{MetadataChange, Snapshot};

use super::*;
use crate::fixture::{create_table_with, metadata_of};

/// Members 1 to `nodes` in one rack. Those after `in_first` are in a second data center.
fn members(nodes: u8, in_first: u8) -> Vec<Member> {
    let located = |number| Member {
        datacenter: if number <= in_first { "dc1" } else { "dc2" }.to_owned(),
        rack: member(1).rack,
        ..member(number)
    };
    (1..=nodes).map(located).collect()
}

fn simple(replication_factor: u8) -> Strategy {
    Strategy::Simple { replication_factor }
}

/// A cluster with one table in each of these keyspaces. It also has the empty keyspace `app`.
fn cluster(members: &[Member], keyspaces: &[(&str, Strategy)], is_sloppy: bool) -> Snapshot {
    let mut changes = Vec::new();
    for (name, strategy) in keyspaces {
        let keyspace = keyspace(name, strategy.clone());
        changes.push(MetadataChange::CreateKeyspace { keyspace, if_not_exists: false });
        changes.push(create_table_with(|spec| {
            spec.keyspace = (*name).to_owned();
            spec.sloppy_quorum = Some(is_sloppy);
        }));
    }
    Snapshot::new(after(metadata_of(members, &[]), &changes)).unwrap()
}

/// The summary on the first member.
fn summary(snapshot: &Snapshot, down: &[u8], recovering: &[u8]) -> Option<String> {
    let hosts = |numbers: &[u8]| -> BTreeSet<HostId> {
        numbers.iter().map(|number| member(*number).host).collect()
    };
    let all: BTreeSet<_> = snapshot.value.members.iter().map(|member| member.host).collect();
    let alive = &all - &hosts(down);
    outage(ClusterView { snapshot, alive: &alive, me: member(1).host }, &hosts(recovering))
}

/// The summary after the list of the nodes that are down.
fn effects_of(snapshot: &Snapshot, down: &[u8]) -> String {
    summary(snapshot, down, &[]).unwrap().split_once("): ").unwrap().1.to_owned()
}

#[test]
fn the_summary_names_the_down_nodes_and_then_what_works() {
    let three = cluster(&members(3, 3), &[("a", simple(3))], true);
    assert_eq!(summary(&three, &[], &[]), None);
    assert_eq!(
        summary(&three, &[2], &[]).unwrap(),
        "1 of 3 nodes is down (127.0.0.2:7000): QUORUM works; consistency level ALL does not"
    );
    assert_eq!(
        summary(&three, &[2, 3], &[]).unwrap(),
        "2 of 3 nodes are down (127.0.0.2:7000, 127.0.0.3:7000): ONE works; consistency levels \
         QUORUM and ALL do not. Without a majority of the seeds, the schema cannot change"
    );
    assert_eq!(effects_of(&cluster(&members(3, 3), &[], true), &[2]), ALL_WORK);
}

#[test]
fn keyspaces_are_named_if_the_outage_affects_them_differently() {
    let keyspaces = [("a", simple(1)), ("b", simple(2)), ("c", simple(3)), ("d", simple(3))];
    assert_eq!(
        effects_of(&cluster(&members(3, 3), &keyspaces, false), &[2]),
        "in keyspaces c, d: QUORUM works; consistency level ALL does not. \
         In keyspace b: ONE works; consistency levels QUORUM and ALL work only for some rows. \
         In keyspace a: consistency levels ONE, QUORUM and ALL work only for some rows"
    );
}

#[test]
fn a_level_that_needs_stand_ins_is_not_said_to_work() {
    let five = |is_sloppy| cluster(&members(5, 5), &[("a", simple(3))], is_sloppy);
    assert_eq!(
        effects_of(&five(true), &[2]),
        "QUORUM works; consistency level ALL works only for some rows"
    );
    let strict = effects_of(&five(false), &[3, 4]);
    assert!(strict.starts_with("ONE works; ") && !strict.contains("stand-ins"), "{strict}");
    assert_eq!(
        effects_of(&five(true), &[3, 4]),
        format!("{strict}; with sloppy_quorum, stand-ins still accept writes at QUORUM")
    );
}

#[test]
fn a_recovering_replica_does_not_count() {
    let three = cluster(&members(3, 3), &[("a", simple(3))], false);
    assert_eq!(
        summary(&three, &[2], &[3]).unwrap(),
        "1 of 3 nodes is down (127.0.0.2:7000): ONE works; consistency levels QUORUM and ALL do \
         not. Recovering nodes (127.0.0.3:7000) count only for writes"
    );
}

#[test]
fn a_local_level_names_its_data_center() {
    let in_each = |datacenters: &[&str]| {
        let factors = datacenters.iter().map(|name| ((*name).to_owned(), 3));
        cluster(&members(6, 3), &[("a", Strategy::NetworkTopology(factors.collect()))], true)
    };
    let both = in_each(&["dc1", "dc2"]);
    assert_eq!(
        effects_of(&both, &[4]),
        "LOCAL_QUORUM in dc1, QUORUM and EACH_QUORUM work; consistency level ALL does not"
    );
    assert_eq!(
        effects_of(&both, &[4, 5, 6]),
        "LOCAL_QUORUM in dc1 works; consistency levels QUORUM, EACH_QUORUM and ALL do not"
    );
    assert_eq!(effects_of(&in_each(&["dc2"]), &[2]), ALL_WORK);
}
