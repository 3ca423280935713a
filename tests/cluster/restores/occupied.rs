//! Restores into tables that have other rows, and into those that an interrupted restore has begun.

use std::fs;
use std::process::Stdio;

use anyhow::{Result, ensure};
use harness::commands::LIMIT;
use harness::{Cluster, wait};
use serde_json::Value;

use super::{Operator, sorted};

const ARCHIVE: &str = "starling backup - --host 10.0.0.1 > monday.tar";

#[test]
fn a_table_with_other_rows_needs_into_or_merge() -> Result<()> {
    let cluster = Cluster::builder("restore-occupied").nodes(1).start_app(&[
        "CREATE TABLE app.wallets (who text PRIMARY KEY, cents int) WITH conflict = 'merge'",
        "INSERT INTO app.wallets (who, cents) VALUES ('ann', 500)",
        "CREATE TABLE app.gone (k int PRIMARY KEY)",
    ])?;
    let operator = Operator::new()?;
    let wallets = |table: &str| {
        sorted(&cluster, &format!("SELECT who, cents, conflicts(cents) FROM app.{table}"))
    };
    let refused = |options: &str, table: &str| -> Result<()> {
        let said = operator.run(&cluster, &format!("restore monday.tar{options}"), 1)?;
        let phrases = [&format!(": {table}. "), "hidden", "--into", "--merge"];
        ensure!(phrases.iter().all(|phrase| said.contains(phrase)), "{said}");
        Ok(())
    };
    operator.script(&cluster, ARCHIVE)?;
    // The table that was backed up has the same history, so nothing can conflict.
    operator.run(&cluster, "restore monday.tar", 0)?;

    cluster.define(&[
        "DROP TABLE app.gone",
        "TRUNCATE app.wallets",
        "INSERT INTO app.wallets (who, cents) VALUES ('ann', 0)",
    ])?;
    refused("", "app.wallets")?;
    assert_eq!(wallets("wallets")?, ["ann | 0 | []"]);
    ensure!(sorted(&cluster, "SELECT k FROM app.gone").is_err(), "a refusal created a table");

    let into = " --table app.wallets --into app.before";
    operator.run(&cluster, &format!("restore monday.tar{into}"), 0)?;
    assert_eq!(wallets("before")?, ["ann | 500 | []"]);
    cluster.define(&["DELETE FROM app.before WHERE who = 'ann'"])?;
    refused(into, "app.before")?;

    let said = operator.run(&cluster, "restore monday.tar --merge", 0)?;
    ensure!(said.contains("one of them can be hidden"), "{said}");
    assert_eq!(wallets("wallets")?, ["ann | 0 | [500]"]);

    // Two tables of the backup would get one name.
    operator.run(&cluster, "restore monday.tar --table app.wallets --into other", 0)?;
    operator.script(&cluster, ARCHIVE)?;
    refused(" --into both", "both.wallets")?;
    assert_eq!(sorted(&cluster, "SELECT who FROM both.wallets")?, [""; 0]);
    operator.run(&cluster, "restore monday.tar --into both --merge", 0)?;
    cluster.finish()
}

#[test]
fn a_killed_restore_from_each_source_continues_without_merge() -> Result<()> {
    let replicate = |verb, factor| {
        let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {factor}}}");
        format!("{verb} KEYSPACE later WITH replication = {replication}")
    };
    let cluster = Cluster::builder("restore-killed").nodes(1).start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY)",
        "INSERT INTO app.t (k) VALUES (1)",
        &replicate("CREATE", 1),
        "CREATE TABLE later.t (k int PRIMARY KEY)",
        "INSERT INTO later.t (k) VALUES (2)",
    ])?;
    let operator = Operator::new()?;
    operator.script(&cluster, ARCHIVE)?;
    operator.script(&cluster, "starling backup - --host 10.0.0.1 > other.tar")?;
    operator.run(&cluster, "backup HOME/monday", 0)?;
    operator.run(&cluster, "backup --to URL", 0)?;
    for (source, folder) in [("monday.tar", "."), ("monday", "monday"), ("URL", ".")] {
        // The restore stalls at the second table, which has no quorum.
        cluster.define(&["TRUNCATE app.t", "DROP KEYSPACE later", &replicate("CREATE", 3)])?;
        let line = format!("restore {source}");
        let mut stalled = operator.command(&cluster, &line)?.stderr(Stdio::null()).spawn()?;
        let path = operator.0.path().join(folder).join("restored-all.json");
        let named = wait::until_ok("the second table to be named before its rows", LIMIT, || {
            let progress: Value = serde_json::from_slice(&fs::read(&path)?)?;
            ensure!(progress["begun"][1].is_array(), "{progress}");
            Ok(())
        });
        stalled.kill()?;
        stalled.wait()?;
        named?;

        cluster.define(&[&replicate("ALTER", 1)])?;
        let said = operator.run(&cluster, "restore other.tar", 1)?;
        ensure!(said.contains(": app.t. "), "{said}");
        let said = operator.run(&cluster, &line, 0)?;
        ensure!(said.contains("resuming after 1 rows") && !said.contains("merged"), "{said}");
        assert_eq!(sorted(&cluster, "SELECT k FROM later.t")?, ["2"]);
        ensure!(operator.run(&cluster, &line, 1)?.contains(": app.t, later.t. "));
    }
    cluster.finish()
}
