//! Tests of the events that a client receives when the cluster state changes.

use std::net::SocketAddr;

use proptest::prelude::*;
use ring::register::ChangeId;
use schema::testing::{after, create_keyspace, founded, host, member};
use schema::{ClusterMetadata, ColumnKind, Member, MetadataChange};
use types::CqlType;
use wire::{Schema, SchemaChange, StatusChange, TopologyChange};

use super::*;
use crate::fixture::{cluster_of, create_table_with};

const ALL: [EventKind; 3] =
    [EventKind::TopologyChange, EventKind::StatusChange, EventKind::SchemaChange];

fn cql(number: u8) -> SocketAddr {
    ([127, 0, 0, number], 9042).into()
}

fn create_table(keyspace: &str, name: &str) -> MetadataChange {
    create_table_with(|spec| (spec.keyspace, spec.name) = (keyspace.to_owned(), name.to_owned()))
}

fn drop_table(keyspace: &str, name: &str) -> MetadataChange {
    MetadataChange::DropTable {
        keyspace: keyspace.to_owned(),
        name: name.to_owned(),
        if_exists: false,
    }
}

pub(in crate::front) fn drop_keyspace(name: &str) -> MetadataChange {
    MetadataChange::DropKeyspace { name: name.to_owned(), if_exists: false }
}

/// A node and one registered client.
struct World {
    cluster: Arc<Cluster>,
    value: ClusterMetadata,
    client: Subscription,
}

impl World {
    /// The client subscribes to all events, and knows only node 1.
    fn new() -> Self {
        let value = founded(1);
        let cluster = cluster_of(host(1), value.clone());
        let mut client = Subscription::new(&cluster).unwrap();
        client.add(&ALL.into());
        Self { cluster, value, client }
    }

    /// Installs the metadata after all `changes`, skipping the epochs in between.
    fn skip_to(&mut self, changes: &[MetadataChange]) -> &mut Self {
        self.value = after(self.value.clone(), changes);
        assert!(self.cluster.install(Snapshot::new(self.value.clone()).unwrap()));
        self
    }

    /// Installs directly edited metadata as the next epoch.
    fn see(&mut self, edit: impl FnOnce(&mut ClusterMetadata)) -> &mut Self {
        edit(&mut self.value);
        self.value.epoch += 1;
        assert!(self.cluster.install(Snapshot::new(self.value.clone()).unwrap()));
        self
    }

    fn up(&mut self, nodes: &[u128]) -> &mut Self {
        let nodes: BTreeSet<_> = nodes.iter().map(|number| host(*number)).collect();
        self.cluster.set_alive(nodes.clone());
        self.cluster.set_serving(nodes);
        self
    }

    fn take_events(&mut self) -> Vec<Event> {
        self.client.take()
    }
}

fn table(keyspace: &str, table: &str) -> Schema {
    Schema::Table { keyspace: keyspace.to_owned(), table: table.to_owned() }
}

fn keyspace(keyspace: &str) -> Schema {
    Schema::Keyspace { keyspace: keyspace.to_owned() }
}

fn created(schema: Schema) -> Event {
    Event::Schema(SchemaChange::Created(schema))
}

fn updated(schema: Schema) -> Event {
    Event::Schema(SchemaChange::Updated(schema))
}

fn dropped(schema: Schema) -> Event {
    Event::Schema(SchemaChange::Dropped(schema))
}

fn topology(change: TopologyChange, number: u8) -> Event {
    Event::Topology { change, node: cql(number) }
}

fn status(change: StatusChange, number: u8) -> Event {
    Event::Status { change, node: cql(number) }
}

#[test]
fn the_net_effect_of_changes_is_reported_and_tables_are_dropped_first() {
    let recreate = vec![drop_table("a", "t"), create_table("a", "t")];
    for (changes, events) in [
        (vec![drop_keyspace("a")], vec![dropped(table("a", "t")), dropped(keyspace("a"))]),
        (recreate, vec![dropped(table("a", "t")), created(table("a", "t"))]),
        (vec![create_keyspace("b", 1), drop_keyspace("b")], vec![]),
    ] {
        let mut world = World::new();
        world.skip_to(&[create_keyspace("a", 1), create_table("a", "t")]).take_events();
        assert_eq!(world.skip_to(&changes).take_events(), events);
    }
}

#[test]
fn changed_options_are_updates_and_truncate_is_not() {
    let mut world = World::new();
    world.skip_to(&[create_keyspace("a", 1), create_table("a", "t")]);
    world.take_events();
    world.see(|value| {
        let changed = value.schema_mut().keyspaces.get_mut("a").unwrap();
        changed.tables.get_mut("t").unwrap().epoch += 1;
    });
    assert_eq!(world.take_events(), []);
    world.see(|value| {
        let changed = value.schema_mut().keyspaces.get_mut("a").unwrap();
        changed.durable_writes = false;
        changed.tables.get_mut("t").unwrap().comment = "altered".to_owned();
    });
    assert_eq!(world.take_events(), [keyspace("a"), table("a", "t")].map(updated));
}

#[test]
fn a_node_comes_up_when_it_serves_clients_and_not_before() {
    let mut world = World::new();
    world.skip_to(&[MetadataChange::Join(member(2))]);
    assert_eq!(world.take_events(), [topology(TopologyChange::NewNode, 2)]);
    world.cluster.set_alive(BTreeSet::from([host(2)]));
    assert_eq!(world.take_events(), []);
    world.cluster.set_serving(BTreeSet::from([host(2)]));
    assert_eq!(world.take_events(), [status(StatusChange::Up, 2)]);
    world.up(&[]);
    assert_eq!(world.take_events(), [status(StatusChange::Down, 2)]);
    world.up(&[2]);
    world.cluster.set_serving(BTreeSet::new());
    assert_eq!(world.take_events(), [], "it was up too briefly to be reported");
}

#[test]
fn only_nodes_that_own_ring_partitions_are_reported() {
    let mut world = World::new();
    world.skip_to(&[create_keyspace("a", 1), MetadataChange::Join(member(2))]).up(&[2]);
    assert_eq!(world.take_events(), [created(keyspace("a"))]);
}

#[test]
fn a_node_with_a_new_address_is_removed_and_added_again() {
    let mut world = World::new();
    world.skip_to(&[MetadataChange::Join(member(2))]).up(&[2]);
    world.take_events();
    let moved = Member { cql: cql(3), internode: ([127, 0, 0, 3], 7000).into(), ..member(2) };
    world.skip_to(&[MetadataChange::Join(moved)]);
    let expected = [
        topology(TopologyChange::RemovedNode, 2),
        topology(TopologyChange::NewNode, 3),
        status(StatusChange::Up, 3),
    ];
    assert_eq!(world.take_events(), expected);
}

#[test]
fn an_address_that_another_node_has_taken_over_is_not_removed() {
    let mut world = World::new();
    let successor = Member { cql: cql(2), internode: member(2).internode, ..member(3) };
    world.skip_to(&[MetadataChange::Join(member(2)), MetadataChange::Join(successor)]);
    world.take_events();
    let moved = Member { cql: cql(4), internode: member(4).internode, ..member(2) };
    world.skip_to(&[MetadataChange::Join(moved)]);
    assert_eq!(world.take_events(), [topology(TopologyChange::NewNode, 4)]);
}

#[test]
fn a_client_gets_an_event_kind_only_after_registering_for_it() {
    let mut world = World::new();
    world.client = Subscription::new(&world.cluster).unwrap();
    world.client.add(&BTreeSet::from([EventKind::StatusChange]));
    world.skip_to(&[MetadataChange::Join(member(2)), create_keyspace("a", 1)]).up(&[2]);
    assert_eq!(world.take_events(), [status(StatusChange::Up, 2)]);
    world.client.add(&BTreeSet::from([EventKind::SchemaChange]));
    world.skip_to(&[create_keyspace("b", 1)]).up(&[]);
    assert_eq!(world.take_events(), [status(StatusChange::Down, 2), created(keyspace("b"))]);
}

/// The keyspace and table names that a client derives from its events.
type Known = BTreeSet<(String, Option<String>)>;

fn believe(known: &mut Known, events: &[Event]) {
    let name = |schema: &Schema| match schema {
        Schema::Keyspace { keyspace } => (keyspace.clone(), None),
        Schema::Table { keyspace, table } => (keyspace.clone(), Some(table.clone())),
        Schema::Type { .. } => panic!("there are no types"),
    };
    for event in events {
        match event {
            Event::Schema(SchemaChange::Created(it)) => assert!(known.insert(name(it)), "{it:?}"),
            Event::Schema(SchemaChange::Dropped(it)) => assert!(known.remove(&name(it)), "{it:?}"),
            Event::Schema(SchemaChange::Updated(it)) => {
                assert!(known.contains(&name(it)), "{it:?}");
            }
            other => panic!("{other:?}"),
        }
        let has_space = |(keyspace, _): &(String, _)| known.contains(&(keyspace.clone(), None));
        assert!(known.iter().all(has_space), "a table without its keyspace: {known:?}");
    }
}

fn truth(value: &ClusterMetadata) -> Known {
    let keyspaces = value.schema.keyspaces.values();
    let names = keyspaces.flat_map(|keyspace| {
        let tables =
            keyspace.tables.keys().map(|table| (keyspace.name.clone(), Some(table.clone())));
        tables.chain([(keyspace.name.clone(), None)])
    });
    names.collect()
}

fn change() -> impl Strategy<Value = MetadataChange> {
    let names = || prop::sample::select(vec!["a", "b", "c"]);
    prop_oneof![
        names().prop_map(|name| create_keyspace(name, 1)),
        names().prop_map(drop_keyspace),
        (names(), names()).prop_map(|(keyspace, table)| create_table(keyspace, table)),
        (names(), names()).prop_map(|(keyspace, table)| drop_table(keyspace, table)),
    ]
}

proptest! {
    #[test]
    fn a_client_that_applies_all_events_knows_the_schema(
        batches in prop::collection::vec(prop::collection::vec(change(), 0..8), 1..8),
    ) {
        let mut world = World::new();
        let mut known = Known::new();
        for changes in batches {
            for change in changes {
                let id = ChangeId(u128::from(world.value.epoch));
                if let Ok(value) = change.apply(&world.value, id) {
                    world.value = value;
                }
            }
            world.cluster.install(Snapshot::new(world.value.clone()).unwrap());
            believe(&mut known, &world.take_events());
            prop_assert_eq!(&known, &truth(&world.value));
        }
    }
}

#[test]
fn a_view_is_reported_as_a_table_that_depends_on_its_base() {
    use schema::{Alteration, testing};
    let (base, view) = (|| table("app", "t"), || table("app", "t_by_v"));
    let mut world = World::new();
    world.skip_to(&[create_keyspace("app", 1), testing::create_table(false)]).take_events();
    assert_eq!(world.skip_to(&[testing::create_view()]).take_events(), [created(view())]);
    let columns = vec![("w".to_owned(), ColumnKind::Regular, CqlType::Int)];
    let add = testing::alter_table("t", Alteration::Add { columns, if_not_exists: false });
    assert_eq!(world.skip_to(&[add]).take_events(), [base(), view()].map(updated));
    let events = world.skip_to(&[drop_keyspace("app")]).take_events();
    assert_eq!(events, [view(), base(), keyspace("app")].map(dropped));
}
