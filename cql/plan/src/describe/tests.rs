//! Tests the output of DESCRIBE, and that it recreates the same schema.

mod replay;

use proptest::prelude::*;
use proptest::sample::select;
use schema::{Keyspace, Table, TableId};
use sql::{Literal, Name};

use crate::fixture::{DecodedResult, Fixture, shown};
use crate::{Plan, PlanError, prepare};

fn ask_in(
    fixture: &Fixture,
    keyspace: Option<&str>,
    text: &str,
) -> Result<DecodedResult, PlanError> {
    let statement = sql::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let prepared = prepare(&statement, keyspace, &fixture.snapshot)?;
    match prepared.bind(&wire::Values::default(), &fixture.request())? {
        Plan::Rows(rows) => Ok(shown(&rows.columns, |out| rows.write(out))),
        other => panic!("{text}: {other:?}"),
    }
}

fn rows_in(fixture: &Fixture, keyspace: Option<&str>, text: &str) -> Vec<String> {
    ask_in(fixture, keyspace, text).unwrap_or_else(|error| panic!("{text}: {error}")).texts()
}

/// Returns the CREATE statement of the only described object.
fn create_of(fixture: &Fixture, text: &str) -> String {
    let shown = ask_in(fixture, None, text).unwrap_or_else(|error| panic!("{text}: {error}"));
    assert_eq!(shown.names(), ["keyspace_name", "type", "name", "create_statement"]);
    assert_eq!(shown.rows.len(), 1, "{text}");
    String::from_utf8(shown.rows[0][3].clone().unwrap()).unwrap()
}

#[test]
fn lists_are_of_the_current_keyspace_or_of_all() {
    let fixture = Fixture::new();
    let tables = rows_in(&fixture, Some("app"), "DESCRIBE TABLES");
    let names = ["bags", "lines", "pairs", "t", "things"];
    assert_eq!(tables, names.map(|name| format!("app | table | {name}")));
    let everywhere = rows_in(&fixture, None, "DESCRIBE TABLES");
    assert!(everywhere.contains(&"system_schema | table | keyspaces".to_owned()));
    assert!(everywhere.contains(&"app | table | t".to_owned()));
    let keyspaces = rows_in(&fixture, Some("app"), "DESCRIBE KEYSPACES");
    let named = |name: &str| format!("{name} | keyspace | {name}");
    assert!(keyspaces.contains(&named("app")) && keyspaces.contains(&named("system_views")));
    assert!(keyspaces.is_sorted());
    for none in ["TYPES", "FUNCTIONS", "AGGREGATES"] {
        let shown = ask_in(&fixture, None, &format!("DESCRIBE {none}")).unwrap();
        assert_eq!(shown.names(), ["keyspace_name", "type", "name"]);
        assert!(shown.rows.is_empty());
    }
}

#[test]
fn the_cluster_is_shown_with_its_ranges_where_a_keyspace_is_used() {
    let fixture = Fixture::new();
    let cluster = "flock | Murmur3Partitioner | GossipingPropertyFileSnitch";
    assert_eq!(rows_in(&fixture, None, "DESCRIBE CLUSTER"), [cluster]);
    let shown = ask_in(&fixture, Some("app"), "DESCRIBE CLUSTER").unwrap();
    assert_eq!(shown.names(), ["cluster", "partitioner", "snitch", "range_ownership"]);
    let text = shown.texts().remove(0);
    assert_eq!(text.matches("127.0.0.1:7000").count(), 8, "a replica of all 8 partitions: {text}");
}

#[test]
fn missing_objects_are_reported_with_cassandras_messages() {
    let fixture = Fixture::new();
    let refusal = |keyspace, text: &str| ask_in(&fixture, keyspace, text).unwrap_err().to_string();
    for (keyspace, text, wanted) in [
        (None, "DESC KEYSPACE", "No keyspace specified and no current keyspace"),
        (None, "DESC TABLE t", "No keyspace specified and no current keyspace"),
        (None, "DESC KEYSPACE nope", "'nope' not found in keyspaces"),
        (None, "DESC TABLE nope.t", "'nope' not found in keyspaces"),
        (None, "DESC nope", "'nope' not found in keyspaces"),
        (Some("app"), "DESC nope", "'nope' not found in keyspace 'app'"),
        (None, "DESC TABLE app.nope", "Table 'nope' not found in keyspace 'app'"),
        (None, "DESC TYPE app.t", "User defined type 't' not found in 'app'"),
        (None, "DESC FUNCTION app.t", "User defined function 't' not found in 'app'"),
        (None, "DESC AGGREGATE app.t", "User defined aggregate 't' not found in 'app'"),
        (None, "DESC INDEX app.t", "Table for existing index 't' not found in 'app'"),
        (Some("app"), "DESC MATERIALIZED VIEW t", "Materialized view 't' not found in 'app'"),
    ] {
        assert_eq!(refusal(keyspace, text), wanted, "{text}");
    }
}

#[test]
fn a_name_alone_is_a_keyspace_first_and_then_a_table() {
    let mut fixture = Fixture::new();
    fixture.define("CREATE TABLE app.app (k int PRIMARY KEY)");
    assert_eq!(rows_in(&fixture, Some("app"), "DESC app").len(), 7);
    assert_eq!(rows_in(&fixture, Some("app"), "DESC ONLY KEYSPACE app").len(), 1);
    assert_eq!(rows_in(&fixture, Some("app"), "DESC KEYSPACE").len(), 7);
    assert_eq!(rows_in(&fixture, Some("app"), "DESC t").len(), 1);
    assert_eq!(rows_in(&fixture, None, "DESC app.app").len(), 1);
}

#[test]
fn describe_schema_recreates_the_schema() {
    let mut fixture = Fixture::new();
    fixture.define(
        "CREATE KEYSPACE \"Net\" WITH replication = \
         {'class': 'NetworkTopologyStrategy', 'dc1': 2, 'dc2': 1} \
         AND durable_writes = false AND conflict = 'lww' AND sloppy_quorum = true",
    );
    fixture.define("CREATE TABLE \"Net\".\"T\" (\"K y\" int PRIMARY KEY)");
    let shown = ask_in(&fixture, None, "DESCRIBE FULL SCHEMA").unwrap();
    let script: Vec<_> =
        shown.rows.iter().map(|row| String::from_utf8(row[3].clone().unwrap()).unwrap()).collect();
    let script = script.join("\n");
    let before = fixture.snapshot.value.schema.keyspaces.clone();
    fixture.define("DROP KEYSPACE app");
    fixture.define("DROP KEYSPACE \"Net\"");
    let split = sql::split(&script);
    for statement in &split.statements {
        fixture.define(statement.text);
    }
    let after = &fixture.snapshot.value.schema.keyspaces;
    assert_eq!(after.keys().collect::<Vec<_>>(), before.keys().collect::<Vec<_>>());
    for (name, keyspace) in &before {
        assert_eq!(nameless(&after[name]), nameless(keyspace), "{name}");
    }
    assert_eq!(rows_in(&fixture, None, "DESCRIBE SCHEMA").len(), 1 + 5 + 1 + 1);
}

/// Returns a keyspace without the ids that the metadata register assigned.
fn nameless(keyspace: &Keyspace) -> Keyspace {
    let mut keyspace = keyspace.clone();
    keyspace.tables.values_mut().for_each(|table| *table = numberless(table));
    keyspace
}

fn numberless(table: &Table) -> Table {
    Table { id: TableId(0), ..table.clone() }
}

#[test]
fn the_servers_own_tables_are_shown_within_a_comment() {
    let fixture = Fixture::new();
    for table in crate::system::keyspaces(&fixture.snapshot).into_iter().flat_map(|keyspace| {
        crate::system::described(&fixture.snapshot, keyspace)
            .into_iter()
            .map(|table| format!("{}.{}", table.keyspace, Name::new(table.name)))
            .collect::<Vec<_>>()
    }) {
        let create = create_of(&fixture, &format!("DESCRIBE TABLE {table}"));
        assert!(create.starts_with("/*") && create.ends_with("*/"), "{create}");
        let inner = create.split_once("CREATE").unwrap().1.trim_end_matches("*/");
        assert!(sql::parse(&format!("CREATE{inner}")).is_ok(), "{create}");
    }
}

/// Generates a CREATE TABLE with arbitrary columns and options.
fn table() -> impl Strategy<Value = String> {
    let name = prop_oneof![
        Just("select".to_owned()),
        Just("Key".to_owned()),
        "[a-zA-Z0-9_é\"' ]{1,6}",
        "[a-z]{1,4}"
    ];
    let kind = select(vec![
        "int",
        "text",
        "frozen<map<text, frozen<list<int>>>>",
        "tuple<int, text>",
        "timeuuid",
        "decimal",
    ]);
    let other = select(vec!["set<text>", "map<int, duration>", "list<frozen<set<int>>>", "blob"]);
    let names = prop::collection::btree_set(name, 6);
    let order = select(vec!["ASC", "DESC"]);
    let retry = select(vec!["99p", "50ms", "ALWAYS", "NEVER", "99.9PERCENTILE"]);
    let options = (any::<bool>(), any::<bool>(), retry, "[ -~é]{0,8}");
    let parts = (1..4_usize, prop::collection::vec(kind, 4), prop::collection::vec(other, 2));
    (names, parts, prop::collection::vec(order, 3), options).prop_map(
        |(names, (partition, keys, others), orders, (is_lww, is_sloppy, retry, comment))| {
            let names: Vec<String> = names.iter().map(|name| Name::new(name).to_string()).collect();
            let kinds = keys.iter().chain(&others);
            let columns: Vec<_> =
                names.iter().zip(kinds).map(|(name, kind)| format!("{name} {kind}")).collect();
            let clustering = &names[partition..4];
            let orders: Vec<_> =
                clustering.iter().zip(orders).map(|(name, order)| format!("{name} {order}")).collect();
            format!(
                "CREATE TABLE app.\"New\" ({}, PRIMARY KEY (({}), {})) WITH CLUSTERING ORDER BY ({}) \
                 AND conflict = '{}' AND sloppy_quorum = {is_sloppy} AND speculative_retry = '{retry}' \
                 AND comment = {}",
                columns.join(", "),
                names[..partition].join(", "),
                clustering.join(", "),
                orders.join(", "),
                if is_lww { "lww" } else { "siblings" },
                Literal::Text(comment),
            )
        },
    )
}

proptest! {
    #[test]
    fn describe_table_recreates_the_table(text in table()) {
        let mut fixture = Fixture::new();
        fixture.define(&text);
        let made = numberless(fixture.snapshot.table("app", "New").unwrap());
        let create = create_of(&fixture, "DESCRIBE TABLE app.\"New\"");
        fixture.define("DROP TABLE app.\"New\"");
        fixture.define(&create);
        let again = numberless(fixture.snapshot.table("app", "New").unwrap());
        prop_assert_eq!(again, made, "{}", create);
    }
}
