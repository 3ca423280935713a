//! `starling restore --dropped`, and the shell's advice to run it.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::cql::blob_literal;
use harness::place::ADMIN_PORT;
use harness::tunnel::Tunnel;
use harness::{Client, Cluster, Consistency, Process, TestRng};
use serde_json::Value;

use super::{Operator, PASSWORD, create_role};

const MODES: [&str; 3] = ["siblings", "merge", "lww"];
const RESTORE: &str = "starling restore --dropped --table app.t --host 10.0.0.1";
const LWW_TABLE: &str = "CREATE TABLE app.t (k int PRIMARY KEY) WITH conflict = 'lww'";

fn insert(key: usize) -> String {
    format!("INSERT INTO app.t (k) VALUES ({key})")
}

/// Returns the statements that create and fill a table, and the queries that read all of it.
fn table_of(mode: &str) -> (Vec<String>, Vec<String>) {
    let table = format!("app.{mode}_t");
    let mut statements = vec![
        format!(
            "CREATE TABLE {table} (k int, c int, s int STATIC, v text, at frozen<place>, \
             PRIMARY KEY (k, c)) WITH conflict = '{mode}'"
        ),
        format!("CREATE INDEX ON {table} (v)"),
        format!(
            "CREATE MATERIALIZED VIEW {table}_by_v AS SELECT k, c, v FROM {table} \
             WHERE v IS NOT NULL PRIMARY KEY (v, k, c)"
        ),
        format!("INSERT INTO {table} (k, s) VALUES (1, 7)"),
        format!("INSERT INTO {table} (k, c, v) VALUES (9, 0, 'brief') USING TTL 3600"),
    ];
    statements.extend((0..12).map(|c| {
        let values = format!("{}, {c}, 'v{}', {{city: 'Oslo'}}", c % 4, c % 3);
        format!("INSERT INTO {table} (k, c, v, at) VALUES ({values})")
    }));
    statements.push(format!("DELETE FROM {table} WHERE k = 0 AND c = 4"));
    statements.push(format!("DELETE FROM {table} WHERE k = 2"));
    statements.push(format!("GRANT SELECT ON TABLE {table} TO till"));
    let queries = vec![
        format!("SELECT k, c, s, v, at.city, writetime(v) FROM {table}"),
        format!("SELECT k, c FROM {table} WHERE v = 'v1'"),
        format!("SELECT k, c FROM {table}_by_v WHERE v = 'v0'"),
    ];
    (statements, queries)
}

#[test]
fn each_statement_is_undone_as_the_shell_advises() -> Result<()> {
    let builder = Cluster::builder("undo-dropped").secured().with_test_clock();
    let cluster = builder.without_anti_entropy().start_app(&[
        &create_role(),
        "CREATE TYPE app.place (city text)",
        "CREATE TABLE app.hits (k int PRIMARY KEY, n counter) WITH conflict = 'merge'",
        "GRANT SELECT ON TABLE app.hits TO till",
    ])?;
    let operator = Operator::of(&cluster)?;
    let mut queries = vec!["SELECT k, n FROM app.hits".to_owned()];
    for mode in MODES {
        let (statements, of_table) = table_of(mode);
        cluster.define(&statements.iter().map(String::as_str).collect::<Vec<_>>())?;
        queries.extend(of_table);
    }
    for node in cluster.nodes() {
        node.client()?.run("UPDATE app.hits SET n = n + 5 WHERE k = 1")?;
    }
    let mut till = Client::log_in(cluster.addresses()[1], "till", PASSWORD)?;
    let mut read_all = || {
        cluster.wait_schema()?;
        let mut read = |query: &String| settle(query, || till.rows(query)?.sorted());
        queries.iter().map(&mut read).collect::<Result<Vec<_>>>()
    };
    let before = read_all()?;
    assert_eq!(before[0], ["1 | 15"]);
    assert_eq!(before[1..].iter().map(Vec::len).collect::<Vec<_>>(), [9, 2, 3].repeat(3));

    for table in ["siblings_t", "merge_t", "lww_t", "hits"] {
        operator.run(&operator.mistake(&format!("TRUNCATE app.{table}"))?)?;
    }
    assert_eq!(read_all()?, before);
    // The other tables have views, and can be dropped only with their keyspace.
    operator.run(&operator.mistake("DROP TABLE app.hits")?)?;
    assert_eq!(read_all()?, before);
    let undo = operator.mistake("DROP KEYSPACE app")?;
    operator.refusal(&format!("STARLING_PASSWORD='{PASSWORD}' {undo} -u till"), "403")?;
    let said = operator.run(&undo)?;
    assert_eq!(said.matches("GRANT SELECT").count(), 4, "{said}");
    assert_eq!(read_all()?, before);

    cluster.advance_clocks(Duration::from_hours(1))?;
    for mode in MODES {
        let rows = till.rows(&format!("SELECT v FROM app.{mode}_t WHERE k = 9"))?;
        assert_eq!(rows.count(), 0, "{mode}: the row has lost its TTL");
    }
    cluster.finish()
}

#[test]
fn a_table_that_was_written_since_needs_into_or_merge() -> Result<()> {
    let create = "CREATE TABLE app.t (k int PRIMARY KEY, n counter) WITH conflict = 'merge'";
    let add = |amount: u32| format!("UPDATE app.t SET n = n + {amount} WHERE k = 1");
    let cluster = Cluster::builder("undo-written").nodes(1).start_app(&[create, &add(500)])?;
    let operator = Operator::of(&cluster)?;
    let undo = operator.mistake("TRUNCATE app.t")?;
    cluster.define(&[&add(20)])?;
    operator.refusal(&undo, "--merge")?;
    cluster.expect_rows("SELECT n FROM app.t", [20])?;
    operator.run(&format!("{undo} --into app.before"))?;
    cluster.expect_rows("SELECT n FROM app.before", [500])?;
    for _ in 0..2 {
        let said = operator.run(&format!("{undo} --merge"))?;
        ensure!(!said.contains("TRUNCATE the table"), "that can discard the rows: {said}");
        cluster.expect_rows("SELECT n FROM app.t", [520])?;
    }

    // An application has created the dropped table again.
    let undo = operator.mistake("DROP TABLE app.t")?;
    cluster.define(&[create, &add(3)])?;
    operator.refusal(&undo, "--merge")?;
    operator.run(&format!("{undo} --merge"))?;
    cluster.expect_rows("SELECT n FROM app.t", [523])?;
    cluster.finish()
}

#[test]
fn one_statement_is_chosen_or_all_are_listed() -> Result<()> {
    let cluster = Cluster::builder("undo-listed").nodes(1).start_app(&[
        LWW_TABLE,
        &insert(1),
        &insert(2),
        "CREATE TABLE app.scratch (k int PRIMARY KEY) WITH allow_auto_snapshot = false",
        "INSERT INTO app.scratch (k) VALUES (1)",
    ])?;
    let operator = Operator::of(&cluster)?;
    operator.refusal(RESTORE, "no node keeps")?;
    assert_eq!(operator.execute("TRUNCATE app.scratch")?, "");
    operator.refusal(&RESTORE.replace("app.t", "app.scratch"), "no node keeps")?;

    // The second statement has changed nothing.
    operator.execute("TRUNCATE app.t; TRUNCATE app.t")?;
    operator.run(&format!("{RESTORE} --dry-run"))?;
    assert_eq!(cluster.nodes()[0].client()?.rows("SELECT k FROM app.t")?.count(), 0);
    operator.run(&RESTORE.replace("--table app.t", "--keyspace app --into copied"))?;
    cluster.expect_rows("SELECT k FROM copied.t", [1, 2])?;

    cluster.define(&[&insert(3)])?;
    let undo = operator.mistake("USE app; DROP TABLE t")?;
    assert_eq!(operator.execute("DROP TABLE IF EXISTS app.t")?, "");
    let listed = operator.refusal(RESTORE, "--dropped=NUMBER")?;
    ensure!(listed.contains("TRUNCATE") && listed.contains("DROP"), "{listed}");
    let listed = operator.refusal(&format!("{RESTORE} --json"), "--dropped=NUMBER")?;
    let first = &serde_json::from_str::<Value>(&listed)?["statements"][0]["number"];
    operator.refusal(&RESTORE.replace("--dropped", "--dropped=9999"), "not among")?;
    operator.run(&undo)?;
    cluster.expect_rows("SELECT k FROM app.t", [3])?;
    operator.run(&RESTORE.replace("--dropped", &format!("--dropped={first} --merge")))?;
    cluster.expect_rows("SELECT k FROM app.t", [1, 2, 3])?;
    cluster.finish()
}

#[test]
fn an_earlier_statement_is_not_taken_for_one_without_kept_rows() -> Result<()> {
    for mistake in ["TRUNCATE app.t", "DROP TABLE app.t"] {
        let cluster = Cluster::builder("undo-earlier").nodes(1).start_app(&[
            LWW_TABLE,
            &insert(1),
            "TRUNCATE app.t",
            "ALTER TABLE app.t WITH allow_auto_snapshot = false",
            &insert(2),
            mistake,
        ])?;
        Operator::of(&cluster)?.refusal(RESTORE, "only earlier ones")?;
        cluster.finish()?;
    }
    Ok(())
}

#[test]
fn a_node_that_is_down_is_missing_until_it_returns_with_its_writes() -> Result<()> {
    let builder = Cluster::builder("undo-down").keeping_replicas_stale();
    let mut cluster = builder.start_app(&[LWW_TABLE])?;
    let operator = Operator::of(&cluster)?;
    for key in [1, 2] {
        cluster.nodes()[0].client()?.run_at(&insert(key), Consistency::All)?;
    }
    // Only the last node gets row 3, and only the others the deletion of row 2.
    cluster.take_down(0)?;
    cluster.take_down(1)?;
    cluster.nodes()[2].client()?.run_at(&insert(3), Consistency::One)?;
    cluster.rejoin_all()?;
    cluster.take_down(2)?;
    cluster.define(&["DELETE FROM app.t WHERE k = 2"])?;

    let undo = operator.mistake("DROP TABLE app.t")?;
    let down = cluster.addresses()[2].to_string();
    operator.refusal(&undo, &format!("are missing: {down}"))?;
    let said = operator.run(&format!("{undo} --accept-missing --into app.partial"))?;
    ensure!(said.contains("warning") && said.contains(&down), "{said}");
    assert_eq!(cluster.nodes()[0].client()?.rows("SELECT k FROM app.partial")?.sorted()?, ["1"]);

    cluster.rejoin(2)?;
    cluster.wait_schema()?;
    operator.run(&undo)?;
    let rows = cluster.nodes()[0].client()?.rows_at("SELECT k FROM app.t", Consistency::All)?;
    assert_eq!(rows.sorted()?, ["1", "3"]);
    cluster.finish()
}

#[test]
fn a_killed_restore_continues_after_a_crash_of_the_node() -> Result<()> {
    const ROWS: usize = 96;
    let mut cluster = Cluster::builder("undo-killed").nodes(1).start_app(&[
        "CREATE TABLE app.hits (k int PRIMARY KEY, n counter) WITH conflict = 'merge'",
        "CREATE TABLE app.t (k int PRIMARY KEY, v blob) WITH conflict = 'merge'",
        "UPDATE app.hits SET n = n + 5 WHERE k = 1",
    ])?;
    let operator = Operator::of(&cluster)?;
    let mut client = cluster.nodes()[0].client()?;
    // These rows fill several pages.
    let value = TestRng::new("a value").bytes(256 << 10);
    let literal = blob_literal(&value);
    for key in 0..ROWS {
        client.run(&format!("INSERT INTO app.t (k, v) VALUES ({key}, {literal})"))?;
    }
    let undo = operator.mistake("DROP KEYSPACE app")?;

    let node = cluster.addresses()[0];
    let tunnel = Tunnel::between((node, 0).into(), vec![(node, ADMIN_PORT).into()])?;
    let port = tunnel.host.rsplit(':').next().context("the tunnel has no port")?;
    let mut command = operator.command(&format!("exec {undo}:{port}"))?;
    let start = || Ok(Process(command.stderr(Stdio::null()).spawn()?));
    // Only the request for a table's second page has a position.
    drop(tunnel.hold_at("\"from\":[", start)?);
    cluster.kill_all()?;
    cluster.bring_up_all()?;
    let mut client = cluster.nodes()[0].client()?;
    let count = client.rows("SELECT k FROM app.t")?.count();
    ensure!(count < ROWS, "the restore was not interrupted");

    let said = operator.run(&undo)?;
    ensure!(said.contains(&format!("resuming after {} rows", count + 1)), "{said}");
    cluster.expect_rows("SELECT n FROM app.hits", [5])?;
    for key in 0..ROWS {
        let rows = client.rows(&format!("SELECT v FROM app.t WHERE k = {key}"))?;
        ensure!(rows.count() == 1 && rows.bytes(0, "v")? == value, "row {key} differs");
    }
    operator.refusal(&undo, "--merge")?;
    cluster.finish()
}
