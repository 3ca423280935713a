//! Tests the metadata changes and errors that DDL statements produce.

use std::collections::BTreeMap;

use ring::Strategy;
use schema::{
    Alteration, ColumnKind, Conflict, MetadataChange, SpeculativeRetry, TableOptions, TableSpec,
};
use types::{CqlType, Order};
use wire::{ErrorCode, Schema, SchemaChange};

use crate::fixture::{Fixture, assert_refused};
use crate::{Plan, PlanError, SchemaPlan};

fn change(fixture: &Fixture, text: &str) -> SchemaPlan {
    match fixture.plan(text) {
        Ok(Plan::Schema(plan)) => *plan,
        other => panic!("{text}: {other:?}"),
    }
}

fn spec(text: &str) -> TableSpec {
    match change(&Fixture::new(), text).change {
        MetadataChange::CreateTable { spec, .. } => spec,
        other => panic!("{other:?}"),
    }
}

fn strategy(replication: &str) -> Strategy {
    let text = format!("CREATE KEYSPACE x WITH replication = {{{replication}}}");
    match change(&Fixture::new(), &text).change {
        MetadataChange::CreateKeyspace { keyspace, .. } => keyspace.strategy,
        other => panic!("{other:?}"),
    }
}

#[test]
fn columns_are_ordered_by_key_position_and_then_by_name() {
    let found = spec(
        "CREATE TABLE x (z text, b int, a uuid, c timestamp, d boolean, y blob, \
         PRIMARY KEY ((b, a), d, c)) WITH CLUSTERING ORDER BY (d DESC, c ASC) AND comment = 'hi'",
    );
    let wanted = [
        ("b", ColumnKind::Partition(0), CqlType::Int),
        ("a", ColumnKind::Partition(1), CqlType::Uuid),
        ("d", ColumnKind::Clustering(0, Order::Descending), CqlType::Boolean),
        ("c", ColumnKind::Clustering(1, Order::Ascending), CqlType::Timestamp),
        ("y", ColumnKind::Regular, CqlType::Blob),
        ("z", ColumnKind::Regular, CqlType::Text),
    ];
    let wanted: Vec<_> =
        wanted.into_iter().map(|(name, kind, ty)| (name.to_owned(), kind, ty)).collect();
    assert_eq!(found.columns, wanted);
    assert_eq!((found.keyspace.as_str(), found.name.as_str()), ("app", "x"));
    assert_eq!((found.comment.as_str(), found.conflict), ("hi", None));
}

#[test]
fn a_size_warns_wherever_it_is_declared() {
    for text in [
        "CREATE TABLE x (a varchar(50) PRIMARY KEY, b varchar(50)) WITH conflict = 'lww'",
        "ALTER TABLE t ADD COLUMN a varchar(50)",
        "CREATE TYPE u (a varchar(50))",
        "ALTER TYPE u ADD a varchar(50)",
    ] {
        let wanted = "sizes are not enforced, so no value is refused, cut or rounded: varchar(50) \
                      is text";
        assert_eq!(change(&Fixture::new(), text).warnings, [wanted], "{text}");
    }
}

#[test]
fn options_of_storage_are_kept_and_change_nothing_else() {
    let tuned = spec(
        "CREATE TABLE x (k int PRIMARY KEY) WITH compression = {} AND compaction = \
         {'class': 'LeveledCompactionStrategy', 'sstable_size_in_mb': 160} AND caching = \
         {'keys': 'ALL'} AND gc_grace_seconds = 5 AND bloom_filter_fp_chance = 0.1 AND \
         speculative_retry = '99p' AND default_time_to_live = 0 AND cdc = false AND \
         crc_check_chance = 1 AND read_repair = 'NONE' AND sloppy_quorum = false AND \
         conflict = 'siblings' AND extensions = {} AND memtable = 'default'",
    );
    let plain = spec("CREATE TABLE x (k int PRIMARY KEY)");
    assert_eq!(plain.speculative_retry, SpeculativeRetry::DEFAULT);
    assert_eq!(tuned.options.len(), 10);
    let (conflict, options) = (Some(Conflict::Siblings), tuned.options.clone());
    assert_eq!(tuned, TableSpec { conflict, sloppy_quorum: Some(false), options, ..plain });
}

#[test]
fn a_replication_factor_above_the_node_count_warns() {
    let warnings = |verb: &str, copies: u8| {
        let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {copies}}}");
        change(&Fixture::new(), &format!("{verb} WITH replication = {replication}")).warnings
    };
    assert_eq!(warnings("CREATE KEYSPACE other", 4), [""; 0]);
    let warning = "Your replication factor 5 for keyspace app is higher than the number of nodes 4";
    assert_eq!(warnings("ALTER KEYSPACE app", 5), [warning]);
}

#[test]
fn statements_become_changes_and_events() {
    let fixture = Fixture::new();
    let keyspace = |keyspace: &str| Schema::Keyspace { keyspace: keyspace.to_owned() };
    let table = |table: &str| Schema::Table { keyspace: "app".to_owned(), table: table.to_owned() };
    let name = || "x".to_owned();
    let dropped = change(&fixture, "DROP KEYSPACE IF EXISTS x");
    assert_eq!(dropped.change, MetadataChange::DropKeyspace { name: name(), if_exists: true });
    assert_eq!(dropped.event, SchemaChange::Dropped(keyspace("x")));
    let dropped = change(&fixture, "DROP TABLE x");
    let wanted =
        MetadataChange::DropTable { keyspace: "app".to_owned(), name: name(), if_exists: false };
    assert_eq!((dropped.change, dropped.event), (wanted, SchemaChange::Dropped(table("x"))));
    let created = change(&fixture, "CREATE TABLE IF NOT EXISTS t (k int PRIMARY KEY)");
    assert_eq!(created.event, SchemaChange::Created(table("t")), "existence is not checked");
    assert!(matches!(created.change, MetadataChange::CreateTable { if_not_exists: true, .. }));
    let altered = change(&fixture, "ALTER KEYSPACE app WITH durable_writes = false");
    let wanted = MetadataChange::AlterKeyspace {
        name: "app".to_owned(),
        strategy: None,
        durable_writes: Some(false),
        conflict: None,
        sloppy_quorum: None,
    };
    assert_eq!((altered.change, altered.event), (wanted, SchemaChange::Updated(keyspace("app"))));
    let missing = fixture.plan("ALTER KEYSPACE IF EXISTS nosuch WITH durable_writes = false");
    assert!(matches!(missing, Ok(Plan::Nothing)));
    assert!(matches!(fixture.plan("USE system"), Ok(Plan::Use(keyspace)) if keyspace == "system"));
}

#[test]
fn replication_is_read_as_cassandra_reads_it() {
    let simple = Strategy::Simple { replication_factor: 3 };
    for text in [
        "'class': 'SimpleStrategy', 'replication_factor': 3",
        "'class': 'SimpleStrategy', 'replication_factor': '3'",
        "'class': 'org.apache.cassandra.locator.SimpleStrategy', 'replication_factor': '3'",
    ] {
        assert_eq!(strategy(text), simple, "{text}");
    }
    let network = |factors: &[(&str, u8)]| {
        let factors = factors.iter().map(|(name, factor)| ((*name).to_owned(), *factor));
        Strategy::NetworkTopology(factors.collect::<BTreeMap<_, _>>())
    };
    for (text, wanted) in [
        ("'class': 'NetworkTopologyStrategy', 'dc1': 2", network(&[("dc1", 2)])),
        (
            "'class': 'org.apache.cassandra.locator.NetworkTopologyStrategy', 'replication_factor': 2",
            network(&[("dc1", 2), ("dc2", 2)]),
        ),
        (
            "'class': 'NetworkTopologyStrategy', 'replication_factor': 2, 'dc2': '1'",
            network(&[("dc1", 2), ("dc2", 1)]),
        ),
        (
            "'class': 'NetworkTopologyStrategy', 'dc1': 1, 'dc2': 0",
            network(&[("dc1", 1), ("dc2", 0)]),
        ),
    ] {
        assert_eq!(strategy(text), wanted, "{text}");
    }
}

/// Invalid definitions, with the error code and a fragment of the message. `tests/sql` has more.
const CASES: &[(&str, ErrorCode, &str)] = &[
    (
        "CREATE TABLE x (k int, c int, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c ASC, c DESC)",
        ErrorCode::Invalid,
        "Duplicate column 'c' in CLUSTERING ORDER BY clause",
    ),
    (
        "CREATE TABLE x (k int PRIMARY KEY) WITH comment = {}",
        ErrorCode::Syntax,
        "'comment'. It should be a string",
    ),
    (
        "CREATE TABLE x (k int PRIMARY KEY) WITH bloom_filter_fp_chance = 'x'",
        ErrorCode::Syntax,
        "Invalid double value x for 'bloom_filter_fp_chance'",
    ),
    (
        "CREATE TABLE x (k int PRIMARY KEY) WITH cdc = 'x'",
        ErrorCode::Syntax,
        "Invalid boolean value x for 'cdc'",
    ),
    (
        "CREATE TABLE x (k int PRIMARY KEY) WITH conflict = 'sometimes'",
        ErrorCode::Config,
        "not 'sometimes'",
    ),
    (
        "CREATE TABLE x (k int PRIMARY KEY) WITH speculative_retry = 'MIN(99p,95p)'",
        ErrorCode::Config,
        "a percentile like '99p', a time like '50ms', 'ALWAYS' or 'NEVER', not 'MIN(99p,95p)'",
    ),
    (
        "CREATE TABLE x (k int PRIMARY KEY) WITH sloppy_quorum = 'often'",
        ErrorCode::Syntax,
        "Invalid boolean value often for 'sloppy_quorum'",
    ),
    (
        "CREATE KEYSPACE a23456789012345678901234567890123456789012345678x WITH replication = {'class': 'SimpleStrategy'}",
        ErrorCode::Invalid,
        "must not be more than 48 characters long (got 49 characters",
    ),
    (
        "CREATE KEYSPACE x WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 256}",
        ErrorCode::Config,
        "found 256",
    ),
    (
        "CREATE KEYSPACE x WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 0}",
        ErrorCode::Config,
        "must be positive",
    ),
    (
        "CREATE KEYSPACE x WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 0}",
        ErrorCode::Config,
        "must be positive",
    ),
    (
        "CREATE KEYSPACE x WITH replication = 'SimpleStrategy'",
        ErrorCode::Syntax,
        "'replication'. It should be a map",
    ),
    ("ALTER KEYSPACE app WITH sloppy_quorum = 'x'", ErrorCode::Syntax, "Invalid boolean value x"),
    ("ALTER KEYSPACE app WITH durable_writes = 5", ErrorCode::Syntax, "Invalid boolean value 5"),
];

#[test]
fn each_error_has_its_code_and_message() {
    assert_refused(CASES);
}

#[test]
fn a_table_names_its_conflict_mode_or_inherits_the_keyspace_s_or_the_server_s() {
    for (of_server, of_keyspace, option, wanted) in [
        (Conflict::Siblings, None, "", Conflict::Siblings),
        (Conflict::Siblings, None, "WITH conflict = 'lww'", Conflict::Lww),
        (Conflict::Lww, None, "", Conflict::Lww),
        (Conflict::Lww, None, "WITH conflict = 'siblings'", Conflict::Siblings),
        (Conflict::Lww, Some("siblings"), "", Conflict::Siblings),
        (Conflict::Siblings, Some("lww"), "", Conflict::Lww),
    ] {
        let mut fixture = Fixture::new();
        fixture.limits.default_conflict = Some(of_server);
        if let Some(mode) = of_keyspace {
            fixture.define(&format!("ALTER KEYSPACE app WITH conflict = '{mode}'"));
        }
        fixture.define(&format!("CREATE TABLE x (k int PRIMARY KEY) {option}"));
        assert_eq!(fixture.snapshot.table("app", "x").unwrap().conflict, wanted, "{option}");
    }
}

#[test]
fn the_column_count_of_a_table_is_limited() {
    let fixture = Fixture::new();
    let columns: Vec<_> = (0..5_000).map(|n| format!("c{n} int")).collect();
    let wide = format!("CREATE TABLE x ({}, PRIMARY KEY (c0))", columns.join(", "));
    let keys = format!("CREATE TABLE x (a int, PRIMARY KEY ({}))", vec!["a"; 70_000].join(", "));
    for text in [wide, keys] {
        let refusal = fixture.plan(&text).unwrap_err();
        let is_bounded =
            matches!(refusal, PlanError::Definition(crate::DefinitionError::TooManyColumns { .. }));
        assert!(is_bounded, "{refusal:?}");
    }
}

#[test]
fn alterations_become_changes_and_events() {
    let altered =
        change(&Fixture::new(), "ALTER TABLE IF EXISTS t ADD IF NOT EXISTS (a int, B set<text>)");
    let columns = vec![
        ("a".to_owned(), ColumnKind::Regular, CqlType::Int),
        ("b".to_owned(), ColumnKind::Regular, CqlType::Set(Box::new(CqlType::Text))),
    ];
    let wanted = MetadataChange::AlterTable {
        keyspace: "app".to_owned(),
        name: "t".to_owned(),
        alteration: Alteration::Add { columns, if_not_exists: true },
        if_exists: true,
    };
    let table = Schema::Table { keyspace: "app".to_owned(), table: "t".to_owned() };
    assert_eq!((altered.change, altered.event), (wanted, SchemaChange::Updated(table)));

    let strict = change(&Fixture::new(), "ALTER TABLE t WITH sloppy_quorum = false").change;
    let options = TableOptions { sloppy_quorum: Some(false), ..TableOptions::default() };
    assert_eq!(strict, schema::testing::alter_table("t", Alteration::Options(options)));
}

#[test]
fn alterations_that_would_change_stored_rows_are_refused_by_name() {
    assert_refused(&[
        ("ALTER TABLE t ADD a int STATIC", ErrorCode::Invalid, "Static columns are only useful"),
        ("ALTER TABLE t ADD \"\"\"\" int, a empty", ErrorCode::Invalid, "type empty"),
        ("ALTER TABLE t WITH conflict = 'siblings'", ErrorCode::Config, "fixed when a table is"),
        (
            "ALTER TABLE t WITH id = 5a1c395e-b41f-11e5-9f22-ba0be0483c18",
            ErrorCode::Config,
            "Cannot alter table id",
        ),
        (
            "ALTER TABLE t WITH max_index_interval = 5",
            ErrorCode::Config,
            "max_index_interval must be greater than or equal to min_index_interval (128) (got 5)",
        ),
        ("ALTER TABLE system.local ADD a int", ErrorCode::Unauthorized, "system"),
        ("TRUNCATE system.local", ErrorCode::Unauthorized, "system"),
    ]);
}

#[test]
fn a_table_warns_if_nobody_has_chosen_its_conflict_mode() {
    let warnings = |fixture: &Fixture, rest: &str| {
        change(fixture, &format!("CREATE TABLE x (k int PRIMARY KEY{rest}")).warnings
    };
    let mut fixture = Fixture::new();
    assert_eq!(warnings(&fixture, ")"), [""; 0], "the configuration has chosen");
    fixture.limits.default_conflict = None;
    let wanted = "app.x keeps concurrent writes as siblings; an application written for Cassandra \
                  needs WITH conflict = 'merge', or 'lww' if it writes USING TIMESTAMP";
    assert_eq!(warnings(&fixture, ")"), [wanted]);
    assert_eq!(warnings(&fixture, ") WITH conflict = 'siblings'"), [""; 0]);
    assert_eq!(warnings(&fixture, ", n counter)"), [""; 0]);
    fixture.define("ALTER KEYSPACE app WITH conflict = 'siblings'");
    assert_eq!(warnings(&fixture, ")"), [""; 0]);
}
