//! Clusters of older releases are stopped and upgraded at once, and keep what they have stored.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use harness::changes::Consumer;
use harness::cluster::{READY_LIMIT, settle};
use harness::{Cluster, Consistency, Node, Reply, place, wait};

use super::{
    FIFTH, FIRST, FOURTH, SECOND, SIXTH, THIRD, cluster_of, released, restart_with, start_and_wait,
};

/// The length of a comment that exceeds the limit of the schema.
const OVERSIZED_BYTES: usize = 9 << 20;

#[test]
fn a_cluster_of_the_first_release_is_upgraded() -> Result<()> {
    upgrade_with_a_late_node(FIRST)
}

#[test]
fn a_cluster_of_the_second_release_is_upgraded() -> Result<()> {
    upgrade_with_a_late_node(SECOND)
}

#[test]
fn a_cluster_of_the_third_release_is_upgraded() -> Result<()> {
    upgrade_with_a_late_node(THIRD)
}

#[test]
fn a_cluster_of_the_fourth_release_is_upgraded() -> Result<()> {
    upgrade_with_a_late_node(FOURTH)
}

#[test]
fn a_cluster_of_the_fifth_release_is_upgraded() -> Result<()> {
    upgrade_with_a_late_node(FIFTH)
}

#[test]
fn a_cluster_of_the_sixth_release_is_upgraded() -> Result<()> {
    upgrade_with_a_late_node(SIXTH)
}

#[test]
fn a_schema_that_the_second_release_let_grow_too_large_can_shrink() -> Result<()> {
    let (released, _directory) = released(SECOND)?;
    // Only that release has this text. Its store is still busy with the votes when it stops.
    let builder = cluster_of(&released).listed(&["did not stop in time: ending without it"]);
    let mut cluster = builder.start_app(&[])?;
    // That release may never learn that the value is chosen, because its rounds time out.
    wait::until("the seeds to accept the large value", READY_LIMIT, || {
        let reply = cluster.node(0).client()?.query(&commented("large", OVERSIZED_BYTES))?;
        let sizes = cluster.running().map(stored_bytes).collect::<Result<Vec<_>>>()?;
        let is_accepted = sizes.iter().all(|bytes| *bytes > OVERSIZED_BYTES as u64);
        Ok((is_accepted || !matches!(reply, Reply::Refused(_))).then_some(()))
    })?;
    stop_and_install(&mut cluster)?;
    cluster.bring_up_all()?;
    wait::until_ok("the large value to be chosen", READY_LIMIT, || {
        let refusal = cluster.node(0).client()?.refusal(&commented("small", 0))?;
        ensure!(refusal.message.contains("the schema would exceed its limit"), "{refusal:?}");
        Ok(())
    })?;
    ensure!(cluster.problems()?.contains("cannot grow"), "{}", cluster.problems()?);
    cluster.define(&["DROP TABLE app.large", &commented("small", 0)])?;
    ensure!(!cluster.problems()?.contains("cannot grow"), "{}", cluster.problems()?);
    cluster.finish()
}

/// That release gives the conditional writes of all tables and table epochs the same actor.
#[test]
fn a_restore_keeps_the_conditional_writes_of_the_third_release() -> Result<()> {
    let (released, directory) = released(THIRD)?;
    let mut cluster = cluster_of(&released).nodes(1).start()?;
    let tables = ["siblings", "merge"];
    let create = tables.map(|it| {
        format!("CREATE TABLE app.{it} (k int PRIMARY KEY, a int, b int) WITH conflict = '{it}'")
    });
    cluster.define_app(1, &[&create[0], &create[1]])?;
    let mut client = cluster.node(0).client()?;
    let backup = directory.path().join("backup");
    let backup = backup.to_str().context("the path is not UTF-8")?;
    for table in tables {
        client.rows(&format!("INSERT INTO app.{table} (k, a) VALUES (1, 1) IF NOT EXISTS"))?;
    }
    cluster.command(0, &["backup", backup])?;
    let copy = "CREATE TABLE app.copy (k int PRIMARY KEY, a int, b int) WITH conflict = 'merge'";
    cluster.define(&["TRUNCATE app.siblings", copy])?;
    for table in ["siblings", "copy"] {
        client.rows(&format!("INSERT INTO app.{table} (k, b) VALUES (1, 1) IF NOT EXISTS"))?;
    }
    client.rows("DELETE FROM app.merge WHERE k = 1 IF EXISTS")?;
    drop(client);

    restart_with(&mut cluster, 0, &place::binary()?)?;
    cluster.command(0, &["restore", backup, "--merge"])?;
    cluster.command(
        0,
        &["restore", backup, "--table", "app.merge", "--into", "app.copy", "--merge"],
    )?;
    let mut client = cluster.node(0).client()?;
    let mut read = |table| client.rows(&format!("SELECT a, b FROM app.{table}"))?.shown();
    assert_eq!(read("siblings")?, ["null | 1", "1 | null"]);
    assert_eq!(read("copy")?, ["1 | 1"]);
    assert_eq!(read("merge")?, [""; 0], "a deleted row stays deleted in its original table");
    cluster.finish()
}

#[test]
fn a_table_with_cdc_from_the_third_release_gets_a_log_when_the_option_is_set_again() -> Result<()> {
    let (released, _directory) = released(THIRD)?;
    let builder = cluster_of(&released).nodes(1);
    let mut cluster =
        builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY) WITH cdc = true"])?;
    restart_with(&mut cluster, 0, &place::binary()?)?;
    let mut client = cluster.node(0).client()?;
    let consumer = Consumer::new("t", "k");
    consumer.expect_refusal(&mut client, "app.t has no change log")?;
    client.run("ALTER TABLE app.t WITH cdc = true")?;
    let mut consumer = consumer.start(&mut client)?;
    client.run("INSERT INTO app.t (k) VALUES (0)")?;
    consumer.expect(&mut client, &["upsert | 0"])?;
    cluster.finish()
}

/// The last node misses writes before the upgrade, and the cluster's first index after it.
fn upgrade_with_a_late_node(release: &str) -> Result<()> {
    let (released, _directory) = released(release)?;
    let builder = cluster_of(&released);
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v int)"])?;
    cluster.wait_alive()?;
    cluster.node(0).client()?.run_at("INSERT INTO app.t (k, v) VALUES (1, 7)", Consistency::All)?;
    cluster.node(2).stop()?;
    cluster.wait_alive()?;
    cluster.node(0).client()?.run("DELETE FROM app.t WHERE k = 1")?;
    cluster.node(0).client()?.run("INSERT INTO app.t (k, v) VALUES (2, 7)")?;

    stop_and_install(&mut cluster)?;
    cluster.node(0).start()?;
    start_and_wait(&mut cluster, 1)?;
    // No running node has heard which release the last one has.
    cluster.define(&["CREATE INDEX ON app.t (v)"])?;
    start_and_wait(&mut cluster, 2)?;
    cluster.wait_equal()?;
    let mut client = cluster.node(2).client()?;
    let search = || client.rows_at("SELECT k FROM app.t WHERE v = 7", Consistency::All);
    assert_eq!(settle("the index to be built", search)?.shown()?, ["2"]);
    cluster.finish()
}

fn stop_and_install(cluster: &mut Cluster) -> Result<()> {
    for node in 0..3 {
        if cluster.node(node).is_running() {
            cluster.node(node).stop()?;
        }
        cluster.node(node).replace_program(place::binary()?);
        cluster.node(node).set("timeouts.metadata=20s");
    }
    Ok(())
}

fn stored_bytes(node: &Node) -> Result<u64> {
    let files = fs::read_dir(node.data_dir().join("rows"))?;
    Ok(files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum())
}

/// Returns a CREATE TABLE statement with a comment of this length.
fn commented(table: &str, bytes: usize) -> String {
    let comment = "x".repeat(bytes);
    format!("CREATE TABLE IF NOT EXISTS app.{table} (k int PRIMARY KEY) WITH comment = '{comment}'")
}
