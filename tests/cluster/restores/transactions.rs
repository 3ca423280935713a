//! The refusals, warnings and notes of backups, restores and clones in keyspaces with transactions.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use harness::Cluster;
use harness::commands::starling;
use harness::cql::simple_keyspace;

use super::until::now;
use super::{Operator, sorted};

const SPLIT: &str = "a part of a transaction";
const ACCEPT: &str = "--accept-split-transactions";

/// Starts a cluster whose keyspace `app` has run a transaction, unlike the keyspace `plain`.
fn start(name: &str, nodes: usize) -> Result<Cluster> {
    let cluster = Cluster::builder(name).nodes(nodes).start_app(&[
        "CREATE TABLE app.accounts (k int PRIMARY KEY, cents int) WITH conditional_only = true",
        "CREATE TABLE app.transfers (k int PRIMARY KEY) WITH cdc = true",
        &simple_keyspace("plain", nodes),
        "CREATE TABLE plain.t (k int PRIMARY KEY)",
        "CREATE TABLE plain.other (k int PRIMARY KEY)",
    ])?;
    let transaction = "BEGIN BATCH \
        INSERT INTO app.accounts (k, cents) VALUES (1, 30) IF NOT EXISTS; \
        INSERT INTO app.transfers (k) VALUES (2) IF NOT EXISTS; \
        APPLY BATCH";
    assert_eq!(sorted(&cluster, transaction)?, ["true | []"]);
    Ok(cluster)
}

#[test]
fn snapshots_that_were_not_taken_together_need_consent() -> Result<()> {
    let cluster = start("restore-transactions-cut", 3)?;
    let operator = Operator::new()?;
    let said = operator.run(&cluster, "backup HOME/monday", 0)?;
    ensure!(!said.contains(SPLIT), "{said}");
    let said = operator.run(&cluster, "restore monday --keyspace app --into whole", 0)?;
    ensure!(!said.contains(SPLIT), "{said}");
    assert_eq!(sorted(&cluster, "SELECT cents FROM whole.accounts")?, ["30"]);

    let mut parts = fs::read_dir(operator.0.path().join("monday"))?;
    fs::remove_dir_all(parts.next().context("the backup has no part")??.path())?;
    for backup in ["backup HOME/monday --resume", "backup HOME/alone --this-node"] {
        let said = operator.run(&cluster, backup, 0)?;
        ensure!(said.contains(SPLIT) && said.contains(&format!("{ACCEPT}: app")), "{said}");
    }
    let restore = "restore monday --keyspace app --into resumed";
    for refused in [restore, "restore monday --dry-run", "restore monday --accept-missing"] {
        let said = operator.run(&cluster, refused, 1)?;
        ensure!(said.contains(SPLIT) && said.contains(ACCEPT), "{said}");
    }
    ensure!(sorted(&cluster, "SELECT k FROM resumed.accounts").is_err(), "a table was created");
    operator.run(&cluster, "restore monday --keyspace plain --into unaffected", 0)?;
    for accepted in [restore, "restore alone --keyspace app --into single --accept-missing"] {
        operator.run(&cluster, &format!("{accepted} {ACCEPT}"), 0)?;
    }
    assert_eq!(sorted(&cluster, "SELECT cents FROM resumed.accounts")?, ["30"]);
    cluster.finish()
}

#[test]
fn a_failed_node_leaves_no_snapshot_on_the_others() -> Result<()> {
    let cluster = start("restore-transactions-abandon", 3)?;
    let operator = Operator::new()?;
    let folder = operator.0.path().join("monday");
    // The first node cannot write its part, because it has one.
    operator.run(&cluster, "backup HOME/monday --this-node", 0)?;
    let said = operator.run(&cluster, "backup HOME/monday", 1)?;
    ensure!(said.contains("already exists"), "{said}");
    assert_eq!(fs::read_dir(folder)?.count(), 1);
    cluster.finish()
}

#[test]
fn a_restore_that_can_split_a_transaction_is_refused_or_says_so() -> Result<()> {
    let cluster = start("restore-transactions-notes", 1)?;
    let operator = Operator::new()?;
    operator.run(&cluster, "backup HOME/monday", 0)?;
    let time = now()?;
    operator.run(&cluster, "backup HOME/tuesday", 0)?;
    cluster.define(&["TRUNCATE app.transfers"])?;
    let until = format!("monday --changes tuesday --until {time} --into app.earlier");
    let transfers = |table: &str| sorted(&cluster, &format!("SELECT k FROM app.{table}"));
    for (source, table) in [(until.as_str(), "earlier"), ("--dropped --into app.undone", "undone")]
    {
        let restore = format!("restore {source} --table app.transfers");
        let said = operator.run(&cluster, &restore, 1)?;
        ensure!(said.contains(SPLIT) && said.contains(ACCEPT), "{said}");
        ensure!(transfers(table).is_err(), "app.{table} was created");
        let said = operator.run(&cluster, &format!("{restore} {ACCEPT}"), 0)?;
        ensure!(!said.contains(SPLIT), "{said}");
        assert_eq!(transfers(table)?, ["2"]);
    }
    let said = operator.run(&cluster, "restore monday --table app.transfers --into app.copy", 0)?;
    ensure!(said.contains(&format!("only some tables can return {SPLIT}")), "{said}");
    cluster.define(&["INSERT INTO plain.other (k) VALUES (1)", "TRUNCATE plain.other"])?;
    operator.run(&cluster, "restore --dropped --table plain.other", 0)?;
    let said = operator.run(&cluster, "restore monday --table plain.t --into plain.copy", 0)?;
    ensure!(!said.contains(SPLIT), "{said}");
    cluster.finish()
}

#[test]
fn a_conditional_only_table_is_restored_only_while_it_is_empty() -> Result<()> {
    let cluster = start("restore-conditional-only", 1)?;
    let operator = Operator::new()?;
    let accounts = || sorted(&cluster, "SELECT k FROM app.accounts");
    let restore = "restore monday --table app.accounts";
    let merge = format!("{restore} --merge");
    operator.run(&cluster, "backup HOME/monday", 0)?;
    for ending in ["TRUNCATE app.accounts", "DROP TABLE app.accounts"] {
        cluster.define(&[ending])?;
        operator.run(&cluster, restore, 0)?;
        assert_eq!(accounts()?, ["1"]);
    }
    cluster.define(&[
        "TRUNCATE app.accounts",
        "INSERT INTO app.accounts (k, cents) VALUES (5, 0) IF NOT EXISTS",
    ])?;
    let alter = "ALTER TABLE app.accounts WITH conditional_only = false";
    let said = operator.run(&cluster, &merge, 1)?;
    ensure!(said.contains(&format!("stop the table's writers, run {alter}")), "{said}");
    ensure!(said.contains("Set the option to true again"), "{said}");
    let said = operator.run(&cluster, &format!("{merge} --dry-run"), 0)?;
    ensure!(said.contains("the target tables were not checked"), "{said}");
    assert_eq!(accounts()?, ["5"]);
    cluster.define(&[alter])?;
    operator.run(&cluster, &merge, 0)?;
    cluster.define(&[&alter.replace("false", "true")])?;
    assert_eq!(accounts()?, ["1", "5"]);
    cluster.finish()
}

#[test]
fn a_clone_of_a_cluster_with_transactions_needs_writes_stopped() -> Result<()> {
    let mut cluster = start("clone-transactions", 1)?;
    let home = Operator::new()?;
    cluster.node(0).stop()?;
    let directory = cluster.node(0).data_dir().display().to_string();
    let plan = home.0.path().join("plan").display().to_string();
    let clone = Cluster::builder("clone-transactions-target").nodes(1).build()?;
    let new = clone.addresses()[0].to_string();
    let pair = format!("{}={new}", cluster.addresses()[0]);
    let mut words = vec!["clone", "plan", &directory, "--output", &plan, "--node", &pair];
    words.extend(["--seed", new.as_str()]);
    let refused = starling(&words)?;
    ensure!(refused.status.code() == Some(1) && refused.stderr.contains(SPLIT), "{refused:?}");
    words.push("--writes-stopped");
    let planned = starling(&words)?;
    ensure!(planned.status.success(), "{planned:?}");
    cluster.bring_up_all()?;
    cluster.finish()
}
