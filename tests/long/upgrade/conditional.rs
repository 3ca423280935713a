//! Conditional statements and indexes are refused until every node can take part in them, and the
//! conditional writes of an earlier release survive a restore.

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::cql::code::OVERLOADED;
use harness::{Cluster, Consistency, log, place};

use super::{SECOND, THIRD, UPGRADE_FIRST, released, wait_all_up};

const INDEX: &str = "CREATE INDEX ON app.t (v)";
const INSERT: &str = "INSERT INTO app.t (k) VALUES (1) IF NOT EXISTS";

#[test]
fn a_cluster_with_an_outdated_node_refuses_conditions_and_indexes_and_names_the_node() -> Result<()>
{
    let (released, _directory) = released(SECOND)?;
    let builder = Cluster::builder("upgrade-conditional").program(&released);
    let builder = builder.listed(log::PEER_LOSS).listed(&[UPGRADE_FIRST]);
    let mut cluster = builder.set("cluster.nodes_min=3").build()?;
    for node in 0..2 {
        cluster.node(node).replace_program(place::binary()?);
    }
    cluster.start_all()?;
    cluster.wait_ready()?;
    wait_all_up(&cluster)?;
    cluster.define_app(3, &["CREATE TABLE app.t (k int PRIMARY KEY, v int)"])?;

    let named = format!("{UPGRADE_FIRST} {}:{}", cluster.addresses()[2], place::INTERNODE_PORT);
    let read = ("SELECT k FROM app.t WHERE k = 1", Consistency::Serial);
    for node in &cluster.nodes()[..2] {
        let mut client = node.client()?;
        for (statement, level) in [(INSERT, Consistency::Quorum), read] {
            let refusal = client.refusal_at(statement, level)?;
            let is_named = refusal.code == OVERLOADED && refusal.message.contains(&named);
            ensure!(is_named, "{statement}: {refusal:?}");
        }
        let refusal = client.refusal(INDEX)?;
        ensure!(refusal.message.contains(&named), "{refusal:?}");
    }

    cluster.node(2).stop()?;
    cluster.node(2).replace_program(place::binary()?);
    cluster.node(2).start()?;
    cluster.wait_ready()?;
    wait_all_up(&cluster)?;
    let mut client = cluster.node(0).client()?;
    assert_eq!(settle("the first condition", || client.rows(INSERT))?.shown()?, ["true"]);
    settle("the first index", || client.run(INDEX))?;
    cluster.finish()
}

/// That release gives the conditional writes of all tables and table epochs the same actor.
#[test]
fn a_restore_keeps_the_conditional_writes_of_the_third_release() -> Result<()> {
    let (released, directory) = released(THIRD)?;
    let mut cluster = Cluster::builder("upgrade-restore").nodes(1).program(&released).start()?;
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

    cluster.node(0).stop()?;
    cluster.node(0).replace_program(place::binary()?);
    cluster.node(0).start()?;
    cluster.wait_ready()?;
    cluster.command(0, &["restore", backup])?;
    cluster.command(0, &["restore", backup, "--table", "app.merge", "--into", "app.copy"])?;
    let mut client = cluster.node(0).client()?;
    let mut read = |table| client.rows(&format!("SELECT a, b FROM app.{table}"))?.shown();
    assert_eq!(read("siblings")?, ["null | 1", "1 | null"]);
    assert_eq!(read("copy")?, ["1 | 1"]);
    assert_eq!(read("merge")?, [""; 0], "a deleted row stays deleted in its original table");
    cluster.finish()
}
