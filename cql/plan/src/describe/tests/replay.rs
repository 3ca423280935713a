//! Tests that DESCRIBE KEYSPACE recreates a keyspace after any history of schema changes.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::select;
use ring::Strategy as Replication;
use schema::{ColumnId, IndexId, Keyspace, Snapshot, TableId};
use sql::{Literal, Name};

use super::ask_in;
use crate::fixture::Fixture;

const CREATE: &str = "CREATE KEYSPACE \"Old\" WITH replication = \
                      {'class': 'NetworkTopologyStrategy', 'dc1': 2, 'dc2': 1}";

/// Names that are also keywords or the names of built-in types.
const TYPES: [&str; 6] = ["list", "frozen", "set", "Zed", "1a", "counter"];
const TABLES: [&str; 3] = ["table", "T", "p1d"];
const COLUMNS: [&str; 8] =
    ["a", "primary", "static", "B", "it's; --", "say \"é\"", "/*\r\n$$", "1h"];

const OPTIONS: [&str; 14] = [
    "default_time_to_live = 9",
    "sloppy_quorum = false",
    "speculative_retry = 'MAX(5ms,99.99PERCENTILE)'",
    "speculative_retry = '0.5ms'",
    "additional_write_policy = 'min(99p, 2ms)'",
    "bloom_filter_fp_chance = 0.00007",
    "min_index_interval = 4096 AND max_index_interval = 8192",
    "max_index_interval = 128",
    "caching = {'rows_per_partition': 5}",
    "compaction = {'class': 'LeveledCompactionStrategy', 'enabled': false}",
    "compression = {'sstable_compression': ''}",
    "compression = {'class': 'LZ4Compressor', 'min_compress_ratio': 2}",
    "extensions = {'it''s': 0x00, 'b': 'c'}",
    "cdc = true AND read_repair = 'none' AND memtable = 'a''b'",
];

const KEYSPACE_OPTIONS: [&str; 6] = [
    "replication = {'class': 'SimpleStrategy'}",
    "replication = {'class': 'NetworkTopologyStrategy'}",
    "replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1, 'dc2': 0}",
    "conflict = 'lww'",
    "sloppy_quorum = false",
    "durable_writes = false",
];

const INDEX_TARGETS: [(&str, &str); 3] = [("", ""), ("values(", ")"), ("full(", ")")];

const INDEX_CLASSES: [&str; 4] = [
    "",
    "USING 'legacy_local_table'",
    "USING 'SAI' WITH OPTIONS = {'source_model': 'it''s'}",
    "USING 'org.apache.cassandra.index.sasi.SASIIndex'",
];

fn name(names: &'static [&'static str]) -> impl Strategy<Value = String> + Clone {
    select(names).prop_map(|name| Name::new(name).to_string())
}

fn qualified(names: &'static [&'static str]) -> impl Strategy<Value = String> + Clone {
    name(names).prop_map(|name| format!("\"Old\".{name}"))
}

/// Generates a type that is written as one value.
fn frozen() -> impl Strategy<Value = String> + Clone {
    let leaf = prop_oneof![
        3 => Just("int".to_owned()),
        1 => Just("duration".to_owned()),
        4 => qualified(&TYPES).prop_map(|name| format!("frozen<{name}>")),
    ];
    leaf.prop_recursive(2, 4, 2, |inner| {
        prop_oneof![
            inner.clone().prop_map(|of| format!("frozen<set<{of}>>")),
            inner.clone().prop_map(|of| format!("vector<{of}, 2>")),
            (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("frozen<map<{a}, {b}>>")),
            (inner.clone(), inner).prop_map(|(a, b)| format!("tuple<{a}, list<{b}>>")),
        ]
    })
}

fn kind() -> impl Strategy<Value = String> {
    let set = frozen().prop_map(|of| format!("set<{of}>"));
    prop_oneof![3 => frozen(), 1 => set, 1 => qualified(&TYPES)]
}

/// Generates a schema change. It may be invalid for the schema that it meets.
fn change() -> impl Strategy<Value = String> {
    let (user, table, column) = (|| qualified(&TYPES), || qualified(&TABLES), || name(&COLUMNS));
    let order = select(&["ASC", "DESC"][..]);
    let comment = "[ -~é\r\n\t\u{feff}]{0,12}".prop_map(Literal::Text);
    prop_oneof![
        3 => (user(), column(), kind())
            .prop_map(|(user, field, kind)| format!("CREATE TYPE {user} ({field} {kind})")),
        5 => (user(), column(), kind())
            .prop_map(|(user, field, kind)| format!("ALTER TYPE {user} ADD {field} {kind}")),
        1 => (user(), column(), column())
            .prop_map(|(user, from, to)| format!("ALTER TYPE {user} RENAME {from} TO {to}")),
        1 => user().prop_map(|user| format!("DROP TYPE {user}")),
        3 => (table(), frozen(), frozen(), order).prop_map(|(table, a, b, order)| {
            format!(
                "CREATE TABLE {table} (a {a}, \"B\" {b}, PRIMARY KEY (a, \"B\")) \
                 WITH CLUSTERING ORDER BY (\"B\" {order})"
            )
        }),
        4 => (table(), column(), kind(), select(&["", " STATIC"][..]))
            .prop_map(|(table, column, kind, rest)| {
                format!("ALTER TABLE {table} ADD {column} {kind}{rest}")
            }),
        2 => (table(), column())
            .prop_map(|(table, column)| format!("ALTER TABLE {table} DROP {column}")),
        1 => (table(), column(), column())
            .prop_map(|(table, from, to)| format!("ALTER TABLE {table} RENAME {from} TO {to}")),
        2 => (table(), select(&OPTIONS[..]), comment).prop_map(|(table, option, comment)| {
            format!("ALTER TABLE {table} WITH {option} AND comment = {comment}")
        }),
        8 => (table(), column(), select(&INDEX_TARGETS[..]), select(&INDEX_CLASSES[..])).prop_map(
            |(table, column, (open, close), class)| {
                format!("CREATE INDEX ON {table} ({open}{column}{close}) {class}")
            }
        ),
        1 => select(&KEYSPACE_OPTIONS[..])
            .prop_map(|it| format!("ALTER KEYSPACE \"Old\" WITH {it}")),
    ]
}

fn script(fixture: &Fixture) -> String {
    let rows = ask_in(fixture, None, "DESCRIBE KEYSPACE \"Old\"").unwrap().rows;
    let text = |row: &Vec<Option<Vec<u8>>>| String::from_utf8(row[3].clone().unwrap()).unwrap();
    rows.iter().map(text).collect::<Vec<_>>().join("\n")
}

/// Returns the keyspace without its history: ids, and data centers that hold no replicas.
fn definition(fixture: &Fixture) -> Keyspace {
    let mut keyspace = fixture.snapshot.value.schema.keyspaces["Old"].clone();
    if let Replication::NetworkTopology(factors) = &mut keyspace.strategy {
        let members = &fixture.snapshot.value.members;
        factors
            .retain(|name, factor| *factor > 0 && members.iter().any(|it| it.datacenter == *name));
    }
    for table in keyspace.tables.values_mut() {
        (table.id, table.next_column) = (TableId(0), 0);
        // An index is identified by the position of its column, and has the column's current type.
        for index in &mut table.indexes {
            let mut columns = (0..).zip(&table.columns);
            let (at, column) = columns.find(|(_, column)| column.id == index.column).unwrap();
            (index.id, index.column, index.ty) = (IndexId(0), ColumnId(at), column.ty.clone());
        }
        table.columns.iter_mut().for_each(|column| column.id = ColumnId(0));
    }
    keyspace
}

/// Drops the keyspace, runs its description as a script, and compares the result.
fn replay(mut fixture: Fixture) -> Result<(), TestCaseError> {
    let (script, before) = (script(&fixture), definition(&fixture));
    fixture.define("DROP KEYSPACE \"Old\"");
    for statement in sql::split(&script).statements {
        prop_assert_eq!(
            fixture.try_define(statement.text),
            Ok(()),
            "{}\nof\n{}",
            statement.text,
            script
        );
    }
    prop_assert_eq!(definition(&fixture), before, "{}", script);
    Ok(())
}

/// Removes the data center `dc2`, whose node is replaced by one in `dc1`.
fn remove_datacenter(fixture: &mut Fixture) {
    let mut value = fixture.snapshot.value.clone();
    value.members.iter_mut().for_each(|member| "dc1".clone_into(&mut member.datacenter));
    fixture.snapshot = Snapshot::new(value).unwrap();
}

fn with_history(statements: &[&str]) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.define(CREATE);
    for statement in statements {
        fixture.define(statement);
    }
    fixture
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn describe_keyspace_recreates_the_keyspace(
        changes in prop::collection::vec(change(), 20..120), loses_datacenter: bool,
    ) {
        let mut fixture = with_history(&["CREATE TYPE \"Old\".list (a int)"]);
        for change in &changes {
            sql::parse(change).unwrap();
            // A refused change is not part of the history.
            let _ = fixture.try_define(change);
        }
        if loses_datacenter {
            remove_datacenter(&mut fixture);
        }
        replay(fixture)?;
    }
}

#[test]
fn a_field_without_an_order_is_added_after_the_keys_that_use_its_type() {
    let fixture = with_history(&[
        "CREATE TYPE \"Old\".u (a int)",
        "CREATE TABLE \"Old\".t (k int, c frozen<u>, PRIMARY KEY (k, c))",
        "ALTER TYPE \"Old\".u ADD d duration",
    ]);
    assert!(script(&fixture).ends_with(";\nALTER TYPE \"Old\".u ADD d duration;"));
    replay(fixture).unwrap();
}

#[test]
fn a_field_without_an_order_is_added_after_the_indexes_that_use_its_type() {
    let fixture = with_history(&[
        "CREATE TYPE \"Old\".u (a int)",
        "CREATE TABLE \"Old\".t (k int PRIMARY KEY, v list<frozen<u>>)",
        "CREATE INDEX ON \"Old\".t (v)",
        "ALTER TYPE \"Old\".u ADD d duration",
    ]);
    assert!(script(&fixture).ends_with("(values(v));\nALTER TYPE \"Old\".u ADD d duration;"));
    replay(fixture).unwrap();
}

#[test]
fn the_deepest_type_is_described_with_frozen_at_every_level() {
    let levels = sql::DEPTH_MAX - 1;
    let kind = format!("{}int{}", "tuple<".repeat(levels), ">".repeat(levels));
    replay(with_history(&[&format!("CREATE TABLE \"Old\".t (k int PRIMARY KEY, v {kind})")]))
        .unwrap();
}

#[test]
fn a_missing_datacenter_may_have_a_factor_of_zero() {
    let fixture = with_history(&["ALTER KEYSPACE \"Old\" WITH replication = \
                                  {'class': 'NetworkTopologyStrategy', 'dc1': 1, 'gone': 0}"]);
    let factors = BTreeMap::from([("dc1".to_owned(), 1)]);
    assert_eq!(definition(&fixture).strategy, Replication::NetworkTopology(factors));
    assert!(!script(&fixture).contains("gone"));
}

#[test]
fn a_view_is_recreated_after_changes_of_its_table() {
    let described = script(&with_history(&[
        "CREATE TABLE \"Old\".t (k int, c text, PRIMARY KEY (k, c))",
        "CREATE MATERIALIZED VIEW \"Old\".w AS SELECT * FROM t WHERE k > -1 AND (c) IN (('c''')) \
         PRIMARY KEY (c, k) WITH CLUSTERING ORDER BY (k DESC) AND crc_check_chance = 0.5",
        "ALTER TABLE \"Old\".t ADD (v int, s int STATIC)",
        "ALTER TABLE \"Old\".t RENAME c TO \"C\"",
    ]));
    let expected = "CREATE MATERIALIZED VIEW \"Old\".w AS
    SELECT \"C\", k, v
    FROM \"Old\".t
    WHERE k > -1 AND (\"C\") IN (('c'''))
    PRIMARY KEY (\"C\", k)
 WITH CLUSTERING ORDER BY (k DESC)
    AND speculative_retry = '99p'
    AND comment = ''
    AND crc_check_chance = 0.5;";
    assert!(described.ends_with(expected), "{described}");
    let statements: Vec<_> = described.split_terminator(';').skip(1).collect();
    assert_eq!(script(&with_history(&statements)), described);
}
