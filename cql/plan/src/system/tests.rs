//! Tests the system tables with the queries that drivers send.

use std::collections::BTreeSet;

use ring::HostId;
use schema::traced::{Component, Event, TraceRecord, TraceRequest};
use schema::{Member, MetadataChange, PeerMetadata};
use types::CqlType;
use uuid::Uuid;

use super::table::{NodeTable, Part, Rows, View};
use super::{tables, traces, views};
use crate::fixture::{DecodedResult, Fixture, Sent, member, shown, specs, values};
use crate::{
    BindContext, ClientDriver, HintStats, Plan, PlanError, Record, RepairStats, RequestStats,
    records,
};

fn ask(fixture: &Fixture, text: &str) -> Result<DecodedResult, PlanError> {
    ask_with(fixture, text, &[])
}

fn ask_with(fixture: &Fixture, text: &str, sent: &[Sent<'_>]) -> Result<DecodedResult, PlanError> {
    let rows = match fixture.plan_with(text, sent)? {
        // Simulates a node without traces or other runtime state.
        Plan::Node(query) => query.answer(Vec::new()).unwrap(),
        Plan::Conflicts(op) => op.finish().unwrap(),
        Plan::Rows(rows) => rows,
        other => panic!("{text}: {other:?}"),
    };
    Ok(shown(&rows.columns, |out| rows.write(out)))
}

fn texts(fixture: &Fixture, text: &str) -> Vec<String> {
    ask(fixture, text).unwrap_or_else(|error| panic!("{text}: {error}")).texts()
}

/// Verbatim driver queries, which must all succeed.
const LITERAL: &[&str] = &[
    // cassandra-driver and cqlsh.
    "SELECT * FROM system.peers_v2",
    "SELECT * FROM system.peers",
    "SELECT * FROM system.local WHERE key='local'",
    "select * from system.local where key = 'local'",
    "SELECT * FROM system_schema.keyspaces",
    "SELECT * FROM system_schema.tables",
    "SELECT * FROM system_schema.columns",
    "SELECT * FROM system_schema.types",
    "SELECT * FROM system_schema.functions",
    "SELECT * FROM system_schema.aggregates",
    "SELECT * FROM system_schema.triggers",
    "SELECT * FROM system_schema.indexes",
    "SELECT * FROM system_schema.views",
    "SELECT * from system_virtual_schema.keyspaces",
    "SELECT * from system_virtual_schema.tables",
    "SELECT * from system_virtual_schema.columns",
    "SELECT host_id, peer, peer_port, native_address, native_port, schema_version FROM system.peers_v2",
    "SELECT schema_version FROM system.local WHERE key='local'",
    "SELECT * FROM system_schema.tables WHERE keyspace_name = 'app' AND table_name = 't'",
    "SELECT * FROM system_schema.columns WHERE keyspace_name = 'app' AND table_name = 't'",
    "SELECT * FROM system_schema.indexes WHERE keyspace_name = 'app' AND table_name = 't'",
    "SELECT * FROM system_schema.triggers WHERE keyspace_name = 'app' AND table_name = 't'",
    "SELECT * FROM system_schema.views WHERE keyspace_name = 'app' AND view_name = 't'",
    "SELECT * FROM system_schema.keyspaces WHERE keyspace_name = 'app'",
    "SELECT * FROM system_schema.types WHERE keyspace_name = 'app' AND type_name = 'x'",
    "SELECT host_id, cluster_name, data_center, rack, partitioner, release_version, schema_version FROM system.local WHERE key='local'",
    "SELECT rpc_address FROM system.local WHERE key='local'",
    "SELECT host_id, peer, data_center, rack, rpc_address, rpc_address, release_version, schema_version FROM system.peers",
    "SELECT * FROM system_traces.sessions WHERE session_id = 550e8400-e29b-41d4-a716-446655440000",
    "SELECT * FROM system_traces.events WHERE session_id = 550e8400-e29b-41d4-a716-446655440000",
    // scylla-driver.
    "SELECT broadcast_address, cluster_name, data_center, host_id, listen_address, partitioner, rack, release_version, rpc_address, schema_version, tokens FROM system.local WHERE key='local'",
    "SELECT peer, data_center, host_id, rack, release_version, rpc_address, schema_version, tokens FROM system.peers",
    // The Node driver.
    "SELECT schema_version FROM system.local",
    "SELECT schema_version FROM system.peers",
    // The scylla crate.
    "SELECT host_id, rpc_address, data_center, rack, tokens FROM system.peers",
    "SELECT host_id, rpc_address, data_center, rack, tokens, cluster_name FROM system.local WHERE key='local'",
    "SELECT keyspace_name, type_name, field_names, field_types FROM system_schema.types",
    "SELECT keyspace_name, table_name, column_name, kind, position, type FROM system_schema.columns",
    "SELECT keyspace_name, table_name FROM system_schema.tables",
    "SELECT keyspace_name, view_name, base_table_name FROM system_schema.views",
    "SELECT keyspace_name, replication, durable_writes FROM system_schema.keyspaces",
    "select keyspace_name, replication from system_schema.keyspaces",
    "SELECT cluster_name, release_version FROM system.local",
    // The Starling shell.
    "SELECT keyspace_name, table_name, conflict FROM system_views.tables",
];

#[test]
fn driver_metadata_queries_succeed() {
    let fixture = Fixture::new();
    for text in LITERAL {
        let statement = sql::parse(text).unwrap();
        assert_eq!(sql::parse(&statement.to_string()), Ok(statement), "{text}");
        ask(&fixture, text).unwrap_or_else(|error| panic!("{text}: {error}"));
    }
    for text in [
        "SELECT client, command, coordinator, duration, parameters, request, started_at FROM system_traces.sessions WHERE session_id = ?",
        "SELECT event_id, activity, source, source_elapsed, thread FROM system_traces.events WHERE session_id = ?",
    ] {
        assert_eq!(ask_with(&fixture, text, &[Sent::Bytes(&[0; 16])]).unwrap().rows.len(), 0);
    }
}

#[test]
fn every_table_has_valid_types_and_matching_rows() {
    let fixture = Fixture::new();
    for table in tables() {
        let all =
            ask(&fixture, &format!("SELECT * FROM {}.\"{}\"", table.keyspace, table.name)).unwrap();
        let (mut names, mut regular) = (Vec::new(), Vec::new());
        for column in table.columns.iter().filter(|it| !it.is_appended) {
            let is_key = column.part != Part::Regular;
            if is_key { names.push(column.name) } else { regular.push(column.name) }
        }
        regular.sort_unstable();
        names.append(&mut regular);
        names.extend(table.columns.iter().filter(|it| it.is_appended).map(|it| it.name));
        assert_eq!(all.names(), names, "the key, then the others by name");
        all.texts(); // Checks that every cell is valid for its column's type.
        let Fixture { snapshot, local, peer_metadata, .. } = &fixture;
        let Rows::Of(records) = table.rows else { continue };
        let records = records(&View {
            snapshot,
            driver: ClientDriver::Other,
            local,
            peer_metadata,
            own: tables().collect(),
            shows_hashes: false,
        });
        for (name, _) in records.iter().flatten() {
            assert!(names.contains(name), "{}.{} has no {name}", table.keyspace, table.name);
        }
    }
}

#[test]
fn names_of_types_have_no_quotes_for_clients_that_cannot_read_them() {
    let mut fixture = Fixture::new();
    fixture.define("CREATE TYPE app.\"Phone\" (n text)");
    fixture.define("CREATE TYPE app.phones (all list<frozen<\"Phone\">>)");
    fixture.define("CREATE TABLE app.called (k int PRIMARY KEY, p frozen<\"Phone\">)");
    for (text, quoted) in [
        (
            "SELECT type FROM system_schema.columns WHERE column_name = 'p' AND table_name = 'called'",
            "frozen<\"Phone\">",
        ),
        (
            "SELECT field_types FROM system_schema.types WHERE type_name = 'phones'",
            "['list<frozen<\"Phone\">>']",
        ),
    ] {
        let prepared = fixture.prepare(text).unwrap();
        for (driver, wanted) in [
            (ClientDriver::Other, quoted.to_owned()),
            (ClientDriver::Rust, quoted.replace('"', "")),
        ] {
            let request = BindContext { driver, ..fixture.request() };
            let plan = prepared.bind(&values(&[]), &request).unwrap();
            let Plan::Rows(rows) = plan else { panic!("{text}: {plan:?}") };
            assert_eq!(shown(&rows.columns, |out| rows.write(out)).texts(), [wanted]);
        }
    }
}

#[test]
fn a_peer_shows_its_last_reported_schema_version() {
    let mut fixture = Fixture::new();
    let ours = fixture.snapshot.schema_version.to_string();
    let all = "SELECT schema_version FROM system.peers";
    assert_eq!(texts(&fixture, all), [ours.as_str(); 2]);
    let behind =
        PeerMetadata { schema_version: Uuid::nil(), ..PeerMetadata::of(&fixture.snapshot) };
    let peer = fixture.snapshot.value.peers_of(fixture.local.host).next().unwrap().host;
    fixture.peer_metadata.insert(peer, behind);
    let mut versions = texts(&fixture, all);
    versions.sort();
    let mut wanted = [Uuid::nil().to_string(), ours];
    wanted.sort();
    assert_eq!(versions, wanted);
}

#[test]
fn a_reused_address_shows_only_the_member_that_has_it_now() {
    let rows = |fixture: &Fixture| {
        let of = |table| texts(fixture, &format!("SELECT peer, host_id FROM system.{table}"));
        assert_eq!(of("peers"), of("peers_v2"));
        of("peers")
    };
    for (down, moved) in [(1, 2), (2, 1)] {
        let mut fixture = Fixture::new();
        let members = fixture.snapshot.value.members.clone();
        fixture.peer_metadata.insert(members[down].host, PeerMetadata::of(&fixture.snapshot));
        let Member { internode, cql, .. } = members[down];
        let moved = Member { internode, cql, ..members[moved].clone() };
        fixture.change(&MetadataChange::Join(moved.clone()));
        fixture.peer_metadata.insert(moved.host, PeerMetadata::of(&fixture.snapshot));
        assert_eq!(rows(&fixture), [format!("{} | {}", internode.ip(), moved.host.0)]);
        (fixture.local.host, fixture.local.internode) = (moved.host, internode);
        assert_eq!(rows(&fixture), [format!("127.0.0.1 | {}", members[0].host.0)]);
    }
}

#[test]
fn only_the_node_js_driver_lacks_the_peers_that_share_an_ip_address() {
    let mut fixture = Fixture::new();
    let members = fixture.snapshot.value.members.clone();
    let cql = (members[0].cql.ip(), 9242).into();
    fixture.change(&MetadataChange::Join(Member { cql, ..members[1].clone() }));
    let prepared = fixture.prepare("SELECT rpc_address FROM system.peers").unwrap();
    for (name, wanted) in [
        ("Apache Cassandra Node.js Driver", &["127.0.0.3"][..]),
        ("DataStax Node.js Driver for Apache Cassandra", &["127.0.0.3"]),
        ("ScyllaDB Rust Driver", &["127.0.0.1", "127.0.0.3"]),
        ("", &["127.0.0.1", "127.0.0.3"]),
    ] {
        let request = BindContext { driver: ClientDriver::from_name(name), ..fixture.request() };
        let Ok(Plan::Rows(rows)) = prepared.bind(&values(&[]), &request) else { panic!("{name}") };
        assert_eq!(shown(&rows.columns, |out| rows.write(out)).texts(), wanted, "{name}");
    }
}

#[test]
fn the_local_table_describes_this_node() {
    let fixture = Fixture::new();
    let local = texts(
        &fixture,
        "SELECT key, bootstrapped, cluster_name, data_center, rack, host_id, partitioner, \
         release_version, cql_version, native_protocol_version, rpc_address, rpc_port, \
         broadcast_address, broadcast_port, listen_address, gossip_generation, starling_version, \
         truncated_at FROM system.local",
    );
    let wanted = "local | COMPLETED | flock | dc1 | r1 | 00000000-0000-0000-0000-000000000001 | \
        org.apache.cassandra.dht.Murmur3Partitioner | 5.0.0 | 3.4.7 | 5 | 127.0.0.1 | 9042 | \
        127.0.0.1 | 7000 | 127.0.0.1 | 5 | 0.1.0 (abc) | null";
    assert_eq!(local, [wanted]);
    let version = texts(&fixture, "SELECT schema_version FROM system.local");
    assert_eq!(version, [fixture.snapshot.schema_version.to_string()]);
}

#[test]
fn peers_are_the_others_that_own_partitions() {
    let fixture = Fixture::new();
    let peers = texts(&fixture, "SELECT peer, rpc_address, data_center, rack FROM system.peers");
    assert_eq!(peers, ["127.0.0.2 | 127.0.0.2 | dc1 | r2", "127.0.0.3 | 127.0.0.3 | dc2 | r3"]);
    let text = "SELECT peer, peer_port, native_address, native_port FROM system.peers_v2";
    let peers = texts(&fixture, text);
    assert_eq!(peers[0], "127.0.0.2 | 7000 | 127.0.0.2 | 9042");
    assert_eq!(peers.len(), 2, "the fourth node owns nothing");
}

#[test]
fn tokens_of_all_nodes_together_are_the_ring() {
    let fixture = Fixture::new();
    let mut shown = Vec::new();
    for table in ["local", "peers"] {
        let text = format!("SELECT tokens FROM system.{table}");
        for row in ask(&fixture, &text).unwrap().rows {
            let kind = "set<text>".parse::<CqlType>().unwrap();
            let Ok(types::Value::Set(tokens)) =
                types::Value::decode(&kind, row[0].as_ref().unwrap())
            else {
                panic!("a set")
            };
            shown.extend(
                tokens.iter().map(|token| token.plain().to_string().parse::<i64>().unwrap()),
            );
        }
    }
    shown.sort_unstable();
    let ring = &fixture.snapshot.ring;
    let mut ends: Vec<_> = ring
        .nodes()
        .iter()
        .flat_map(|node| ring.tokens_of(node.host))
        .map(ring::Token::value)
        .collect();
    ends.sort_unstable();
    assert_eq!((shown.len(), shown), (16, ends), "of eight partitions in two data centers");
}

#[test]
fn the_ring_view_shows_where_a_partition_is_moving() {
    let fixture = Fixture::new();
    let records = views::ring(&fixture.snapshot, &BTreeSet::new());
    let cells = records.into_iter().flatten().filter(|(column, _)| *column == "moves_to");
    let moving: Vec<_> = cells.map(|(_, nodes)| nodes).collect();
    let newest = types::Value::Set(vec![types::Value::Text("127.0.0.4:7000".into())]);
    assert_eq!(moving, vec![newest; 8], "the last member has not copied any yet");
}

#[test]
fn a_node_without_partitions_has_no_tokens() {
    let mut fixture = Fixture::new();
    let Member { host, internode, .. } = member(4);
    (fixture.local.host, fixture.local.internode) = (host, internode);
    assert_eq!(texts(&fixture, "SELECT tokens FROM system.local"), ["null"]);
    assert_eq!(texts(&fixture, "SELECT peer FROM system.peers").len(), 3);
}

#[test]
fn keyspaces_and_tables_show_what_was_defined() {
    let mut fixture = Fixture::new();
    fixture.define(
        "CREATE KEYSPACE net WITH replication = \
         {'class': 'NetworkTopologyStrategy', 'dc1': 2, 'dc2': 0} AND durable_writes = false",
    );
    let text = "SELECT replication, durable_writes FROM system_schema.keyspaces \
        WHERE keyspace_name IN ('app', 'net')";
    assert_eq!(
        texts(&fixture, text),
        [
            "{'class': 'org.apache.cassandra.locator.SimpleStrategy', 'replication_factor': '3'} | true",
            "{'class': 'org.apache.cassandra.locator.NetworkTopologyStrategy', 'dc1': '2'} | false",
        ]
    );
    let text = "SELECT table_name, flags, comment FROM system_schema.tables \
        WHERE keyspace_name = 'app' AND table_name = 't'";
    assert_eq!(texts(&fixture, text), ["t | {'compound'} | x"]);
    let text = "SELECT column_name, clustering_order, column_name_bytes, kind, position, type \
        FROM system_schema.columns WHERE keyspace_name = 'app' AND table_name = 'lines'";
    assert_eq!(
        texts(&fixture, text),
        [
            "c | desc | 0x63 | clustering | 0 | int",
            "d | asc | 0x64 | clustering | 1 | text",
            "p | none | 0x70 | partition_key | 0 | int",
            "v | none | 0x76 | regular | -1 | text",
        ]
    );
    let text =
        "SELECT conflict FROM system_views.tables WHERE keyspace_name = 'app' AND table_name = 't'";
    assert_eq!(texts(&fixture, text), ["siblings"]);
    fixture.define("ALTER TABLE app.t WITH speculative_retry = '99.5PERCENTILE'");
    let text = "SELECT speculative_retry FROM system_schema.tables \
                WHERE keyspace_name = 'app' AND table_name = 't'";
    assert_eq!(texts(&fixture, text), ["99.5p"]);
}

#[test]
fn the_servers_own_keyspaces_list_themselves() {
    let fixture = Fixture::new();
    let keyspaces = texts(&fixture, "SELECT keyspace_name FROM system_schema.keyspaces");
    assert_eq!(
        keyspaces,
        ["system", "system_distributed", "system_schema", "system_traces", "app"]
    );
    let virtuals = texts(&fixture, "SELECT keyspace_name FROM system_virtual_schema.keyspaces");
    assert_eq!(virtuals, ["system_views", "system_virtual_schema"]);
    for table in tables() {
        let schema = if table.is_virtual() { "system_virtual_schema" } else { "system_schema" };
        let of = format!("keyspace_name = '{}' AND table_name = '{}'", table.keyspace, table.name);
        let listed = texts(&fixture, &format!("SELECT table_name FROM {schema}.tables WHERE {of}"));
        assert_eq!(listed, [table.name]);
        let text = format!("SELECT column_name, kind, type FROM {schema}.columns WHERE {of}");
        assert_eq!(texts(&fixture, &text).len(), table.columns.len(), "{}", table.name);
    }
    let text = "SELECT kind, position FROM system_schema.columns WHERE keyspace_name = 'system' \
        AND table_name = 'peers_v2' AND column_name IN ('peer', 'peer_port', 'rack')";
    let wanted = ["partition_key | 0", "clustering | 0", "regular | -1"];
    assert_eq!(texts(&fixture, text), wanted);
    let names = texts(&fixture, "SELECT table_name FROM system_schema.tables");
    assert!(names.iter().all(|name| !name.contains("scylla")));
}

#[test]
fn ids_of_tables_are_alike_on_all_nodes_and_differ_between_tables() {
    let (one, other) = (Fixture::new(), Fixture::new());
    let text = "SELECT id FROM system_schema.tables";
    let mut ids = texts(&one, text);
    assert_eq!(ids, texts(&other, text));
    let count = ids.len();
    ids.sort();
    ids.dedup();
    assert_eq!(ids.len(), count);
}

#[test]
fn any_column_is_tested_with_equality_and_in() {
    let fixture = Fixture::new();
    let peers = |test: &str| texts(&fixture, &format!("SELECT peer FROM system.peers {test}"));
    assert_eq!(peers("WHERE peer = '127.0.0.2'"), ["127.0.0.2"]);
    assert_eq!(peers("WHERE rack = 'r3' AND data_center = 'dc2'"), ["127.0.0.3"]);
    assert_eq!(peers("WHERE rack = 'r3' AND data_center = 'dc1' ALLOW FILTERING"), [""; 0]);
    assert_eq!(peers("WHERE rack IN ('r3', 'r9', 'r2')"), ["127.0.0.2", "127.0.0.3"]);
    assert_eq!(peers("WHERE rack IN ()"), [""; 0]);
    assert_eq!(peers("WHERE preferred_ip = '127.0.0.2'"), [""; 0], "null is equal to nothing");
    assert_eq!(peers("LIMIT 1"), ["127.0.0.2"]);
    assert_eq!(texts(&fixture, "SELECT count(*) FROM system.peers WHERE rack = 'r2'"), ["1"]);
    let shown = ask(&fixture, "SELECT rack AS r, rack, * FROM system.peers").unwrap();
    assert_eq!(shown.names()[..3], ["r", "rack", "peer"]);
}

#[test]
fn a_list_may_come_with_the_request() {
    let fixture = Fixture::new();
    let text = "SELECT keyspace_name FROM system_schema.keyspaces where keyspace_name in ?";
    let list = CqlType::List(Box::new(CqlType::Text));
    let prepared = fixture.prepare(text).unwrap();
    assert_eq!(specs(prepared.markers()), [("in(keyspace_name)".to_owned(), list)]);
    assert_eq!(prepared.table(), Some(("system_schema", "keyspaces")));
    let sent = Sent::Bytes(b"\0\0\0\x02\0\0\0\x03app\0\0\0\x06nosuch");
    assert_eq!(ask_with(&fixture, text, &[sent]).unwrap().texts(), ["app"]);
    assert!(matches!(ask_with(&fixture, text, &[Sent::Null]), Err(PlanError::Null { .. })));
    let broken = Sent::Bytes(b"\0\0\0\x02\0\0");
    assert!(matches!(ask_with(&fixture, text, &[broken]), Err(PlanError::Value { .. })));
}

/// Returns the result of a node query over these records.
fn answered(fixture: &Fixture, text: &str, records: &[Record]) -> Vec<String> {
    match fixture.plan(text) {
        Ok(Plan::Node(query)) => {
            let rows = query.answer(records.to_vec()).unwrap();
            shown(&rows.columns, |out| rows.write(out)).texts()
        }
        other => panic!("{text}: {other:?}"),
    }
}

fn kept(id: u128, steps: &[(u64, &str)]) -> TraceRecord {
    let source = ([127, 0, 0, 2], 7000).into();
    let event = |(at_us, activity): &(u64, &str)| Event {
        at_us: *at_us,
        source,
        source_elapsed_us: at_us / 2,
        component: Component::Coord,
        activity: (*activity).to_owned(),
    };
    TraceRecord {
        id: Uuid::from_u128(id),
        coordinator: ([127, 0, 0, 1], 7000).into(),
        started_us: 1_700_000_000_000_000,
        duration_us: Some(1_234),
        asked: Some(TraceRequest {
            client: [10, 0, 0, 1].into(),
            request: "Execute CQL3 query".to_owned(),
            parameters: vec![
                ("query".to_owned(), "SELECT".to_owned()),
                ("page_size".to_owned(), "5".to_owned()),
            ],
        }),
        events: steps.iter().map(event).collect(),
    }
}

#[test]
fn a_trace_is_read_as_cassandras_drivers_read_it() {
    let fixture = Fixture::new();
    let all = [kept(1, &[(10, "place"), (10, "ask"), (20, "merge")])];
    let (sessions, events) = (records::sessions(&all), records::events(&all));
    let text = "SELECT client, command, coordinator, duration, parameters, request, started_at \
                FROM system_traces.sessions WHERE session_id = 00000000-0000-0000-0000-000000000001";
    assert_eq!(
        answered(&fixture, text, &sessions),
        ["10.0.0.1 | QUERY | 127.0.0.1 | 1234 | {'page_size': '5', 'query': 'SELECT'} | \
              Execute CQL3 query | 2023-11-14 22:13:20.000+0000"]
    );
    let text = "SELECT activity, source, source_elapsed, thread FROM system_traces.events";
    assert_eq!(
        answered(&fixture, text, &events),
        [
            "place | 127.0.0.2 | 5 | coord",
            "ask | 127.0.0.2 | 5 | coord",
            "merge | 127.0.0.2 | 10 | coord"
        ]
    );
    let ids = answered(&fixture, "SELECT event_id FROM system_traces.events", &events);
    let ids: Vec<Uuid> = ids.iter().map(|id| id.parse().unwrap()).collect();
    let times: Vec<_> = ids.iter().map(|id| id.get_timestamp().unwrap().to_unix()).collect();
    assert_eq!(times[0], (1_700_000_000, 10_000), "a timeuuid of the step's time");
    assert!(times.is_sorted() && ids[0] != ids[1]);
    let other = "SELECT activity FROM system_traces.events \
                 WHERE session_id = 00000000-0000-0000-0000-000000000002";
    assert_eq!(answered(&fixture, other, &events), [""; 0]);
}

#[test]
fn a_trace_query_extracts_its_session_ids() {
    let fixture = Fixture::new();
    let named = |text: &str| match fixture.plan(text) {
        Ok(Plan::Node(query)) => query.sessions(),
        other => panic!("{other:?}"),
    };
    let all = "SELECT * FROM system_traces.sessions";
    assert_eq!(named(all), None);
    let one = format!("{all} WHERE session_id = 00000000-0000-0000-0000-000000000007");
    assert_eq!(named(&one), Some(vec![Uuid::from_u128(7)]));
}

#[test]
fn the_ring_shows_every_partition_and_the_nodes_every_member() {
    let fixture = Fixture::new();
    let alive = BTreeSet::from([HostId(Uuid::from_u128(1)), HostId(Uuid::from_u128(2))]);
    let owners = records::ring(&fixture.snapshot, &alive);
    let ring = answered(&fixture, "SELECT partition, start_token FROM system_views.ring", &owners);
    assert_eq!(ring.len(), 16, "eight partitions have an owner in each of two data centers");
    assert_eq!(ring[0], format!("0 | {}", i64::MIN));
    let text = "SELECT address, state, rack FROM system_views.nodes";
    assert_eq!(
        answered(
            &fixture,
            text,
            &records::nodes(&fixture.snapshot, &alive, |_| (None, None, None))
        ),
        [
            "127.0.0.1 | up | r1",
            "127.0.0.2 | up | r2",
            "127.0.0.3 | down | r3",
            "127.0.0.4 | down | r4"
        ]
    );
    let down = "SELECT count(*) FROM system_views.ring WHERE state = 'down'";
    let owned = answered(&fixture, down, &owners)[0].parse::<usize>().unwrap();
    assert_eq!(owned, 8, "the only node of a data center owns all of it");
}

fn hints() -> HintStats {
    HintStats {
        host: HostId(Uuid::from_u128(3)),
        address: Some(([127, 0, 0, 3], 7000).into()),
        is_up: false,
        pending: 5,
        delivered: 2,
        is_stuck: true,
        seconds_left: Some(1.5),
    }
}

fn exchanges() -> RepairStats {
    RepairStats {
        keyspace: "app".to_owned(),
        table: "t".to_owned(),
        host: Uuid::from_u128(3),
        address: Some(([127, 0, 0, 3], 7000).into()),
        partitions: 8,
        complete: 8,
        oldest_seconds: Some(4),
        differences: 1,
        failure: None,
    }
}

#[test]
fn node_records_match_the_columns_of_their_tables() {
    let Fixture { snapshot, .. } = Fixture::new();
    // Only a rack that is too small has a warning.
    let mut uneven = Fixture::new();
    for host in [5, 6] {
        uneven.change(&MetadataChange::Join(Member { rack: "r4".to_owned(), ..member(host) }));
    }
    uneven.define(
        "CREATE KEYSPACE zones WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}",
    );
    let (alive, kept) = (BTreeSet::new(), [kept(1, &[(0, "x")])]);
    let failed = RepairStats { failure: Some("silent".to_owned()), ..exchanges() };
    let history = |_| (Some("n".to_owned()), Some("v".to_owned()), Some(1));
    let reported = [
        (NodeTable::TraceSessions, traces::sessions(&kept)),
        (NodeTable::TraceEvents, traces::events(&kept)),
        (NodeTable::Ring, views::ring(&snapshot, &alive)),
        (NodeTable::Nodes, views::nodes(&uneven.snapshot, &alive, history)),
        (NodeTable::Hints, views::hints(&[hints()])),
        (NodeTable::Repair, views::repair(&[failed])),
    ];
    for (node_table, records) in reported {
        let is_it = |rows: &Rows| matches!(rows, Rows::Node(it) if *it == node_table);
        let table = tables().find(|table| is_it(&table.rows)).unwrap();
        for column in table.columns {
            let has_value = records.iter().flatten().any(|(name, _)| *name == column.name);
            assert!(has_value, "no value for {node_table:?}.{}", column.name);
        }
        for (name, _) in records.iter().flatten() {
            let is_column = table.columns.iter().any(|column| column.name == *name);
            assert!(is_column, "{node_table:?} has no {name}");
        }
    }
}

#[test]
fn hints_and_anti_entropy_are_shown_by_host() {
    let fixture = Fixture::new();
    let hints = [hints()];
    let text = "SELECT address, port, state, pending, delivered, is_stuck, seconds_left \
                FROM system_views.hints";
    let shown = answered(&fixture, text, &records::hints(&hints));
    assert_eq!(shown, ["127.0.0.3 | 7000 | down | 5 | 2 | true | 1.5"]);
    let exchanges = [exchanges()];
    let text = "SELECT keyspace_name, table_name, address, complete, partitions, oldest_seconds, \
                differences, failure FROM system_views.repair";
    let shown = answered(&fixture, text, &records::repair(&exchanges));
    assert_eq!(shown, ["app | t | 127.0.0.3 | 8 | 8 | 4 | 1 | null"]);
}

#[test]
fn requests_are_shown_by_kind_and_outcome() {
    let requests = [RequestStats {
        operation: "write",
        level: types::Consistency::Quorum,
        outcome: "timeout",
        total: 3,
        per_second: 0.333,
        p50: Some(std::time::Duration::from_micros(1_234)),
        p99: None,
    }];
    let text = "SELECT total, per_second, p50_ms, p99_ms FROM system_views.requests \
                WHERE operation = 'write' AND level = 'QUORUM' AND outcome = 'timeout'";
    let shown = answered(&Fixture::new(), text, &records::requests(&requests));
    assert_eq!(shown, ["3 | 0.33 | 1.23 | null"]);
}

#[test]
fn functions_casts_and_aliases_work_on_system_tables() {
    let fixture = Fixture::new();
    let one = |text: &str| ask(&fixture, text).unwrap();
    let times = one("SELECT now(), toTimestamp(now()) AS at FROM system.local");
    assert_eq!(times.names(), ["system.now()", "at"]);
    assert_eq!(times.texts().len(), 1);
    let text = "SELECT CAST(release_version AS text) AS v, token(key) FROM system.local";
    assert_eq!(one(text).texts(), [format!("{} | {}", "5.0.0", token_of(b"local"))]);
    let mut names = texts(&fixture, "SELECT keyspace_name FROM system_schema.keyspaces");
    names.sort();
    let counted =
        texts(&fixture, "SELECT count(*), max(keyspace_name) FROM system_schema.keyspaces");
    assert_eq!(counted, [format!("{} | {}", names.len(), names.last().unwrap())]);
    assert!(one("SELECT now() FROM system.local WHERE key = 'other'").texts().is_empty());
}

fn token_of(key: &[u8]) -> i64 {
    ring::Token::of_key(key).value()
}
