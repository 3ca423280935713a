//! `SHOW REPLICAS`, `system_views.replicas` and `/api/replicas`, and the messages that name nodes.

use std::fs;
use std::net::IpAddr;

use anyhow::{Context as _, Result, bail, ensure};
use harness::cluster::settle_at;
use harness::cql::code::INVALID;
use harness::cql::simple_keyspace;
use harness::{Client, Cluster, Consistency, admin, place};
use serde_json::json;

use super::stand_ins::replicas;
use super::{cluster, values};

const TABLES: [&str; 3] = [
    "CREATE TABLE app.flock (k int PRIMARY KEY, v text)",
    "CREATE TABLE app.latest (k int PRIMARY KEY, v text, s set<int>) WITH conflict = 'lww'",
    "CREATE TABLE app.parts (p text, c int, v text, PRIMARY KEY (p, c))",
];

fn select(columns: &str, table: &str, key: &str) -> String {
    format!(
        "SELECT {columns} FROM system_views.replicas \
         WHERE keyspace_name = 'app' AND table_name = '{table}' AND key = $${key}$$"
    )
}

/// Returns some columns of one node's row in the view.
fn of_node(client: &mut Client, node: IpAddr, columns: &str, table: &str) -> Result<String> {
    let select = format!("{} AND node = '{node}'", select(columns, table, "1"));
    client.rows(&select)?.shown()?.pop().with_context(|| format!("{node} is not listed"))
}

fn shell(cluster: &Cluster, node: usize, command: &str) -> Result<String> {
    cluster.command(node, &["shell", "-e", command])
}

#[test]
fn a_stand_in_is_shown_with_its_hint_and_named_in_messages() -> Result<()> {
    let mut cluster = cluster("inspect", 4, &[], &TABLES)?;
    let (owners, addresses) = (replicas(&cluster, 1)?, cluster.addresses());
    let spare = (0..4).find(|node| !owners.contains(node)).context("all are replicas")?;
    let [first, second, down, stand_in] =
        [owners[0], owners[1], owners[2], spare].map(|it| addresses[it]);
    let mut client = cluster.node(owners[0]).client()?;
    let listed = client.rows(&select("node, role, state, copy", "flock", "1"))?.shown()?;
    let roles =
        [(first, "replica"), (second, "replica"), (down, "replica"), (stand_in, "fallback")];
    assert_eq!(listed, roles.map(|(node, role)| format!("{node} | {role} | up | none")));

    cluster.take_down(owners[2])?;
    let insert = "INSERT INTO app.flock (k, v) VALUES (1, 'sloppy')";
    let warning = format!("2 replicas, 1 stand-in: {stand_in} stands in for {down}");
    // The stand-in is not a replica, so it forwards its write.
    let mut forwarder = cluster.node(spare).client()?;
    let batch = format!("BEGIN BATCH {insert}; INSERT INTO app.flock (k) VALUES (2) APPLY BATCH");
    for statement in [insert, &batch, "SELECT v FROM app.flock WHERE k = 1"] {
        for client in [&mut client, &mut forwarder] {
            client.query_at(statement, Consistency::Three)?;
            // The batch's other row may have another stand-in.
            let is_named = |it: &String| {
                let has_pair = it.contains(&format!(": {stand_in} stands in for {down}"))
                    || it.contains(&format!(", {stand_in} for {down}"));
                *it == warning || (statement == batch && has_pair)
            };
            ensure!(client.warnings().iter().any(is_named), "{:?}", client.warnings());
        }
    }
    for statement in [insert, "SELECT v FROM app.flock WHERE k = 1", "SELECT v FROM app.latest"] {
        let refusal = client.refusal_at(statement, Consistency::All)?;
        ensure!(refusal.message.ends_with(&format!("2 alive; down: {down}")), "{refusal:?}");
    }

    let held = of_node(&mut client, stand_in, "stands_in_for, copy", "flock")?;
    assert_eq!(held, format!("{down} | current"));
    assert_eq!(of_node(&mut client, down, "state, copy", "flock")?, "down | unknown");
    let read = client.rows("SELECT writedot(), version_vector() FROM app.flock WHERE k = 1")?;
    let (dots, vector) = (read.texts("writedot()")?, read.text(0, "version_vector()")?);
    let shown = shell(&cluster, spare, "SHOW REPLICAS app.flock 1")?;
    let line = shown.lines().find(|line| line.contains(&format!("stand-in for {down}")));
    ensure!(line.is_some_and(|line| line.ends_with(&format!("| current | {down}"))), "{shown}");
    ensure!(shown.contains(&format!("stored on {first}, {second}, {stand_in} (")), "{shown}");
    ensure!(
        dots.len() == 4 && dots.iter().all(|it| shown.contains(&format!("dot {it},"))),
        "{shown}"
    );
    ensure!(shown.contains("v = 'sloppy'") && shown.lines().all(|it| it.len() <= 100), "{shown}");

    let answer = admin::api(first, "replicas?table=app.flock&key=1")?;
    let node = &answer["nodes"][3];
    assert_eq!((&node["node"], &node["hints_for"]), (&json!(stand_in), &json!([down])));
    assert_eq!(node["version_vector"], json!(vector.split(' ').collect::<Vec<_>>()));
    ensure!(!answer.to_string().contains("sloppy"), "the API shows a value: {answer}");

    cluster.rejoin(owners[2])?;
    settle_at(
        "the stand-in to hand the row off",
        ["current", "current", "current", "none"],
        || client.rows(&select("copy", "flock", "1"))?.texts("copy"),
    )?;
    check_partition_keys_and_large_rows(&mut client)?;
    check_errors(&mut client, first)?;
    check_the_manual(&cluster)?;
    cluster.finish()
}

/// Runs the statements of the how-to page.
fn check_the_manual(cluster: &Cluster) -> Result<()> {
    cluster.define(&[
        &simple_keyspace("shop", 3),
        "CREATE TABLE shop.carts (who text PRIMARY KEY, items set<text>)",
    ])?;
    let insert = "INSERT INTO shop.carts (who, items) VALUES ('alice', {'tea'})";
    cluster.nodes()[0].client()?.run_at(insert, Consistency::All)?;
    let page = fs::read_to_string(place::repository().join("docs/how-to/inspect.md"))?;
    let statements = page.split("```").filter_map(|block| block.strip_prefix("sql\n"));
    let shown = statements.map(|it| shell(cluster, 0, it.trim())).collect::<Result<Vec<_>>>()?;
    let [replicas, row, view] = &shown[..] else { bail!("the page has other examples: {shown:?}") };
    let placement = replicas.lines().next().unwrap_or_default();
    ensure!(page.contains(placement) && replicas.contains("items = {'tea'}"), "{replicas}");
    ensure!(row.contains("{'tea'}") && view.matches("current").count() == 3, "{row}{view}");
    Ok(())
}

fn check_partition_keys_and_large_rows(client: &mut Client) -> Result<()> {
    for (c, bytes) in [(1, 10_000), (2, 1_100_000)] {
        let value = "x".repeat(bytes);
        let insert = format!("INSERT INTO app.parts (p, c, v) VALUES ('a''s', {c}, '{value}')");
        client.run_at(&insert, Consistency::All)?;
    }
    let token = client.rows("SELECT token(p) FROM app.parts WHERE p = 'a''s'")?.shown()?.remove(0);
    let mut first_replica = |key| {
        let shown = client.rows(&select("\"token\", copy, versions", "parts", key))?.shown()?;
        anyhow::Ok((shown[0].clone(), client.warnings().concat()))
    };
    let (shown, warning) = first_replica("'a''s'")?;
    ensure!(
        shown.starts_with(&format!("{token} | null")) && warning.contains("add (c)"),
        "{shown}"
    );
    let (shown, _) = first_replica("'a''s', 1")?;
    ensure!(shown.contains("current") && shown.contains("v = (10000 bytes)"), "{shown}");
    let (shown, warning) = first_replica("'a''s', 2")?;
    ensure!(shown.ends_with("current | []") && warning.contains("only its size"), "{shown}");
    Ok(())
}

fn check_errors(client: &mut Client, node: IpAddr) -> Result<()> {
    for (table, key, message) in [
        ("gone", "1", "table app.gone does not exist"),
        ("flock", "1, 2", "the primary key of app.flock is (k), but the number of values is 2"),
        ("flock", "'one'", "Invalid STRING constant (one)"),
        ("flock", "null", "null"),
        ("flock", "", "invalid key"),
        ("flock", "?", "invalid key"),
        ("flock", "1 AND v = 'x'", "invalid key"),
        ("parts", "''", "empty"),
        ("parts", &format!("'{}'", "x".repeat(300_000)), "longer than"),
    ] {
        let refusal = client.refusal(&select("*", table, key))?;
        ensure!(refusal.code == INVALID && refusal.message.contains(message), "{refusal:?}");
    }
    let refusal = client.refusal("SELECT * FROM system_views.replicas WHERE key = '1'")?;
    ensure!(refusal.message.contains("one value each"), "{refusal:?}");
    for (query, message) in [
        ("table=flock&key=1", "expected keyspace.table"),
        ("table=system.local&key=1", "has no replicas"),
        ("table=app.flock&key=1,", "invalid key"),
        ("table=app.flock", "missing field `key`"),
    ] {
        let error =
            admin::api(node, &format!("replicas?{query}")).err().context(query)?.to_string();
        ensure!(error.contains("with 400") && error.contains(message), "{error}");
    }
    Ok(())
}

#[test]
fn a_stale_replica_is_shown_and_stays_stale_until_a_read_repairs_it() -> Result<()> {
    let mut cluster = cluster("inspect-stale", 3, &["testing.forget_hints=true"], &TABLES[..2])?;
    let (mut client, stale) = (cluster.node(0).client()?, cluster.addresses()[2]);
    let update = |value: &str, at: i64| {
        format!("UPDATE app.latest USING TIMESTAMP {at} SET v = '{value}', s = {{7}} WHERE k = 1")
    };
    client.run_at(&update("old", 1_000), Consistency::All)?;
    cluster.take_down(2)?;
    client.run_at(&update("new", 2_000), Consistency::Quorum)?;
    client.run_at("INSERT INTO app.flock (k, v) VALUES (1, 'new')", Consistency::Quorum)?;
    cluster.rejoin(2)?;

    settle_at("the restarted node to report", "up", || {
        of_node(&mut client, stale, "state", "latest")
    })?;
    for node in 0..3 {
        let shown = shell(&cluster, node, "SHOW REPLICAS app.latest 1")?;
        let old = shown.split(&format!("stored on {stale} (")).nth(1).context(shown.clone())?;
        let old = old.split("stored on").next().unwrap_or_default();
        let parts = ["cell v, timestamp 1000 ", "'old'", "{7}"];
        ensure!(parts.iter().all(|part| old.contains(part)) && shown.contains("'new'"), "{shown}");
        shell(&cluster, node, "SHOW REPLICAS app.flock 1")?;
    }
    for (table, before) in [("latest", "stale"), ("flock", "missing")] {
        assert_eq!(of_node(&mut client, stale, "copy", table)?, before);
        assert_eq!(values(&mut client, table, 1, Consistency::All)?, ["new"]);
        settle_at("read repair", "current", || of_node(&mut client, stale, "copy", table))?;
    }
    cluster.finish()
}
