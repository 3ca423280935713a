//! `starling erase`: its manual, interruptions, refusals, and what it cannot remove.
//!
//! `tests/long/erasure.rs` searches the files for every kind of removed value.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::changes::Consumer;
use harness::cluster::{settle, settle_true};
use harness::commands::{LIMIT, command_on, run_on, succeed, succeed_on};
use harness::cql::{Ask, simple_keyspace};
use harness::manual::Manual;
use harness::{Advice, Cluster, Consistency, Node, Process, Reply, admin, place, remains};

const CUSTOMERS: &str =
    "CREATE TABLE app.customers (id int PRIMARY KEY, name text) WITH conflict = 'merge'";

#[test]
fn the_manual_erases_a_customer() -> Result<()> {
    let cluster = Cluster::builder("erase-manual").set("traces.slow=1ns").start()?;
    cluster.define(&[
        &simple_keyspace("shop", 3),
        &CUSTOMERS.replace("app.", "shop."),
        "CREATE TABLE shop.notes (id int PRIMARY KEY, name text)",
    ])?;
    let mut client = cluster.nodes()[0].client()?;
    for (table, id, name) in [("customers", 7, "ada"), ("customers", 8, "bo"), ("notes", 1, "cy")] {
        let insert = format!("INSERT INTO shop.{table} (id, name) VALUES ({id}, '{}')", long(name));
        client.run_at(&insert, Consistency::All)?;
    }
    cluster.define(&["TRUNCATE shop.notes"])?;
    let manual = Manual::read("docs/how-to/erase.md")?;
    let host = cluster.addresses()[0].to_string();
    let run_line = |line: &str| {
        manual.note(line);
        succeed(&line.replace("10.0.0.1", &host).split(' ').skip(1).collect::<Vec<_>>())
    };
    let run = |start: &str| run_line(&manual.command(start)?);
    assert_eq!(run("starling erase --status")?, "no erasure has begun\n");
    client.run(manual.block("sql")?.trim())?;
    remains::expect_all(&directories(&cluster), &[long("ada"), long("cy")])?;
    let slow = "SELECT statement FROM system_views.slow_queries";
    ensure!(client.rows(slow)?.shown()?.concat().contains(&long("ada")));

    let erase = manual.command("starling erase --force")?;
    let said = run_line(&format!("{erase} --table shop.customers"))?;
    ensure!(said.starts_with("erased: no node has a value of shop.customers"), "{said}");
    ensure!(said.contains("including dropped copies of this one, were not erased"), "{said}");
    remains::expect_none(&directories(&cluster), &[long("ada")])?;
    remains::expect_all(&directories(&cluster), &[long("bo"), long("cy")])?;
    ensure!(!client.rows(slow)?.shown()?.concat().contains(&long("ada")));
    assert_eq!(run("starling erase --wait")?, said);
    assert_eq!(run("starling erase --status")?.matches("| done").count(), 3);

    // The erasure of one table has left the undo of another.
    assert_eq!(run("starling erase --dropped")?, "gave up the dropped rows of shop.notes\n");
    assert_eq!(run("starling erase --dropped")?, "no dropped rows were found\n");
    let mut service = manual.block("ini")?.lines();
    let timed = service.find_map(|line| line.trim().strip_prefix("ExecStart=/usr/bin/"));
    assert_eq!(timed, Some(erase.as_str()));
    let said = run_line(&erase)?;
    for line in manual.block("text")?.trim().lines() {
        ensure!(said.contains(line.trim().trim_end_matches('…')), "{said}");
    }
    ensure!(!said.contains("were not erased"), "{said}");
    remains::expect_none(&directories(&cluster), &[long("cy")])?;
    assert_eq!(client.rows("SELECT name FROM shop.customers")?.texts("name")?, [long("bo")]);
    ensure!(manual.commands().count() == 4, "the page has a command that this test does not run");
    cluster.finish()
}

#[test]
fn an_erasure_outlasts_its_command_and_a_crash_and_a_repeat_covers_later_deletes() -> Result<()> {
    let mut cluster = Cluster::builder("erase-interrupted").start_app(&[CUSTOMERS])?;
    insert(&cluster, &["ada", "bo"])?;
    delete(&cluster, 0)?;
    let (process, said) = begin(&cluster)?;
    drop(process);
    cluster.take_down(2)?;
    let status = cluster.command(0, &["erase", "--status"])?;
    ensure!(status.contains("is unfinished") && status.contains("unknown"), "{status}");
    let refused = run_on(cluster.addresses()[0], &["erase", "--force"])?;
    let reason = format!("no answer from {} (down)", cluster.addresses()[2]);
    ensure!(refused.status.code() == Some(1) && refused.stderr.contains(&reason), "{refused:?}");
    cluster.rejoin(2)?;
    ensure!(Advice::find(&said, "erase --wait")?.follow()?.starts_with("erased: "));
    remains::expect_none(&directories(&cluster), &[long("ada")])?;
    remains::expect_all(&directories(&cluster), &[long("bo")])?;

    // The change log keeps the second erasure in its fourth step for ten seconds.
    cluster.define(&["ALTER TABLE app.customers WITH cdc = true"])?;
    let mut client = cluster.nodes()[0].client()?;
    let consumer = Consumer::new("customers", "id");
    let stopped = settle("a position", || consumer.clone().start(&mut client))?;
    let mut live = stopped.clone();
    client.run("INSERT INTO app.customers (id, name) VALUES (5, 'other')")?;
    let (process, _) = begin(&cluster)?;
    settle_true("the fourth step", || {
        Ok(cluster.command(0, &["erase", "--status"])?.matches("4/5").count() == 3)
    })?;
    drop(process);
    live.expect(&mut client, &["upsert | 5"])?;
    cluster.define(&["CREATE TABLE app.late (id int PRIMARY KEY, name text)"])?;
    client.run(&format!("INSERT INTO app.late (id, name) VALUES (1, '{}')", long("cy")))?;
    cluster.define(&["DROP TABLE app.late"])?;
    let repeated = succeed_on(cluster.addresses()[1], &["erase", "--force"])?.stderr;
    ensure!(
        repeated.contains("is unfinished") && repeated.contains("erasure 3 began"),
        "{repeated}"
    );
    remains::expect_none(&directories(&cluster), &[long("cy")])?;
    live.expect(&mut client, &[""; 0])?;
    stopped.expect_refusal(&mut client, "")?;
    cluster.finish()
}

#[test]
fn an_erasure_starts_over_when_a_node_loses_its_disk() -> Result<()> {
    let mut cluster = Cluster::builder("erase-wiped").seeds(1).start_app(&[CUSTOMERS])?;
    insert(&cluster, &["ada", "bo"])?;
    delete(&cluster, 0)?;
    let (mut process, _) = begin(&cluster)?;
    cluster.replace_disk(2)?;
    ensure!(process.wait_end(LIMIT)?.success());
    cluster.nodes()[0].wait_logged("erasing from the start")?;
    remains::expect_none(&directories(&cluster), &[long("ada")])?;
    remains::expect_all(&[cluster.nodes()[2].data_dir()], &[long("bo")])?;
    cluster.finish()
}

#[test]
fn what_cannot_be_removed_is_named_until_the_operator_has_removed_it() -> Result<()> {
    let cluster = Cluster::builder("erase-leftovers").nodes(1).with_test_clock().start_app(&[
        "CREATE TABLE app.t (id int PRIMARY KEY, name text, n int) WITH conflict = 'siblings'",
        "CREATE TABLE app.m (id int PRIMARY KEY, name text, n int) WITH conflict = 'merge'",
        "CREATE TABLE app.c (id int PRIMARY KEY, n counter)",
    ])?;
    let node = &cluster.nodes()[0];
    let mut client = node.client()?;
    client.run(&format!("INSERT INTO app.t (id, name, n) VALUES (1, '{}', 1)", long("ada")))?;
    cluster.define(&["ALTER TABLE app.t DROP name"])?;
    // Neither a deleted counter, nor the record of a driver's timestamp, nor a null is reported.
    client.run("UPDATE app.c SET n = n + 1 WHERE id = 1")?;
    client.run("DELETE FROM app.c WHERE id = 1")?;
    let timed = Ask { timestamp_us: Some(1), ..Ask::at(Consistency::One) };
    ensure!(client.ask("INSERT INTO app.m (id, n) VALUES (2, 1)", &timed)? == Reply::Void);
    client.run("INSERT INTO app.m (id, n) VALUES (1, 1)")?;
    client.run("UPDATE app.m USING TTL 5 SET name = null WHERE id = 1")?;
    cluster.advance_clocks(Duration::from_secs(10))?;
    let damaged = node.data_dir().join("rows.damaged-1");
    fs::create_dir(&damaged)?;
    fs::write(damaged.join("000001.log"), "the last copy")?;

    let outcome = run_on(node.address(), &["erase", "--force"])?;
    let lines: Vec<_> = outcome.stdout.lines().collect();
    ensure!(outcome.status.code() == Some(1) && lines.len() == 2, "{outcome:?}");
    ensure!(lines[0].starts_with("not erased on") && lines[0].contains("in 1 row of app.t"));
    ensure!(lines[1].contains("rows.damaged-1") && damaged.join("000001.log").exists());
    remains::expect_all(&[node.data_dir()], &[long("ada")])?;
    assert_eq!(run_on(node.address(), &["erase", "--wait", "--json"])?.status.code(), Some(1));

    let context = client.context_of("app.t WHERE id = 1")?;
    client.run(&format!("UPDATE app.t USING CONTEXT {context} SET n = 1 WHERE id = 1"))?;
    fs::remove_dir_all(&damaged)?;
    cluster.command(0, &["erase", "--force"])?;
    remains::expect_none(&[node.data_dir()], &[long("ada")])?;
    cluster.finish()
}

#[test]
fn a_refused_command_begins_nothing() -> Result<()> {
    let builder = Cluster::builder("erase-refused").nodes(1).set("testing.upgrade_after_s=3600");
    let mut cluster = builder.start_app(&[CUSTOMERS])?;
    let node = cluster.addresses()[0];
    let expect = |words: &str, code: i32, reason: &str| {
        let outcome = run_on(node, &words.split(' ').collect::<Vec<_>>())?;
        let is_refused = outcome.status.code() == Some(code) && outcome.stderr.contains(reason);
        ensure!(is_refused, "{words}: {outcome:?}");
        Ok(())
    };
    expect("erase --force", 1, "the upgrade is unfinished")?;
    cluster.node(0).stop()?;
    expect("erase --wait", 3, "cannot reach")?;
    cluster.node(0).unset("testing.upgrade_after_s");
    cluster.bring_up(0)?;
    settle("the end of the upgrade", || {
        expect("erase --force --table app.missing", 1, "there is no table app.missing")
    })?;
    expect("erase --force --table app.\"Quoted\"", 1, "there is no table app.Quoted;")?;
    expect("erase", 2, "--force")?;
    expect("erase --dropped", 2, "--force")?;
    expect("erase --force --table customers", 2, "KEYSPACE.TABLE")?;
    expect("erase --wait", 1, "no erasure has begun")?;
    ensure!(admin::api(node, "erase")?["erasure"].is_null());
    cluster.finish()
}

/// Returns a value that occurs nowhere by chance.
fn long(name: &str) -> String {
    format!("{name}-lovelace-1815")
}

fn directories(cluster: &Cluster) -> Vec<PathBuf> {
    cluster.nodes().iter().map(Node::data_dir).collect()
}

/// Inserts customers with the ids from 0.
fn insert(cluster: &Cluster, names: &[&str]) -> Result<()> {
    let mut client = cluster.nodes()[0].client()?;
    for (id, name) in names.iter().enumerate() {
        let values = format!("({id}, '{}')", long(name));
        let insert = format!("INSERT INTO app.customers (id, name) VALUES {values}");
        client.run_at(&insert, Consistency::All)?;
    }
    Ok(())
}

fn delete(cluster: &Cluster, id: usize) -> Result<()> {
    cluster.nodes()[0].client()?.run(&format!("DELETE FROM app.customers WHERE id = {id}"))
}

/// Starts `starling erase --force`. Returns it and its messages when it has begun the second step.
fn begin(cluster: &Cluster) -> Result<(Process, String)> {
    let home = place::scratch("erase")?;
    let path = home.path().join("output");
    let file = File::create(&path)?;
    let mut command = command_on(cluster.addresses()[0], &["erase", "--force"])?;
    let process = Process(command.stdout(file.try_clone()?).stderr(file).spawn()?);
    let said = settle("the second step", || {
        let said = fs::read_to_string(&path)?;
        ensure!(said.contains("step 2/5") || said.contains("step 3/5"), "{said}");
        Ok(said)
    })?;
    Ok((process, said))
}
