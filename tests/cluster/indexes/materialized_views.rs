//! The warnings of view definitions, and the rows that the queries of a view read.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::{settle, settle_at};
use harness::{Client, Cluster, Consistency, admin};

use super::{UNREPLICATED, searches, wait_entries};

const COLUMNS: &str = "(p int, c int, v int, PRIMARY KEY (p, c))";

#[test]
fn parts_of_a_definition_that_have_no_effect_get_a_warning() -> Result<()> {
    let cluster = Cluster::builder("view-warnings").nodes(1).start()?;
    let mut client = cluster.nodes()[0].client()?;
    let mut warns = |statement: &str, phrase: &str| {
        client.run(statement)?;
        anyhow::Ok(client.warnings().iter().any(|warning| warning.contains(phrase)))
    };
    ensure!(warns(&format!("{UNREPLICATED} AND TABLETS = {{'enabled': false}}"), "no effect")?);
    ensure!(warns("ALTER KEYSPACE app WITH tablets = {'initial': 8}", "no effect")?);
    ensure!(!warns(&format!("CREATE TABLE app.t {COLUMNS}"), "no effect")?);
    for (column, misleads) in [("c", false), ("p", true), ("v", true)] {
        let create = format!("{} WITH CLUSTERING ORDER BY ({column} DESC)", view(column, "t", ""));
        assert_eq!(warns(&create, "sorted by its clustering columns (c, p)")?, misleads);
    }
    cluster.finish()
}

#[test]
fn a_filtered_view_neither_indexes_nor_reads_the_rows_that_it_excludes() -> Result<()> {
    let mut cluster = Cluster::builder("view-filter")
        .nodes(1)
        .without_anti_entropy()
        .start_app(&[&format!("CREATE TABLE app.t {COLUMNS} WITH conflict = 'lww'")])?;
    let mut client = cluster.node(0).client()?;
    fill(&mut client, "t", 0..10, 0)?;
    client.run("INSERT INTO app.t (p, c, v) VALUES (0, 9999, 1)")?;
    client.run(&view("few", "t", "AND c = 9999"))?;
    wait_entries(&mut client, "few", 1)?;
    for rows in [10..100, 100..300] {
        cluster.node(0).stop()?;
        cluster.bring_up(0)?;
        let address = cluster.node(0).address();
        let mut client = cluster.node(0).client()?;
        fill(&mut client, "t", rows, 0)?;
        wait_entries(&mut client, "few", 1)?;
        // A sweep may read the row too.
        settle("a query that reads one row", || {
            let before = admin::counter(address, "starling_store_reads_total")?;
            assert_eq!(first(&mut client, "few")?, 9999);
            let reads = admin::counter(address, "starling_store_reads_total")? - before;
            // The search and the read each take the row and its range tombstones.
            ensure!(reads <= 4, "{reads} reads");
            Ok(())
        })?;
    }
    cluster.finish()
}

#[test]
fn queries_remove_the_few_expired_rows_at_the_head_of_a_view() -> Result<()> {
    const MODES: [&str; 3] = ["lww", "merge", "siblings"];
    // With this age, only an eighth of dead rows makes a second visit due.
    let builder = Cluster::builder("view-expiry").nodes(3).set("gc.age=3650d");
    let cluster = builder.with_test_clock().start_app(&[])?;
    let mut client = cluster.nodes()[0].client()?;
    for mode in MODES {
        // With a default TTL, a node also visits the rows from before its first purge tick.
        let options = format!("conflict = '{mode}' AND default_time_to_live = 600");
        let table = format!("CREATE TABLE app.{mode} {COLUMNS} WITH {options}");
        cluster.define(&[&table, &view(&format!("of_{mode}"), mode, "")])?;
        fill(&mut client, mode, 10..100, 0)?;
        fill(&mut client, mode, 100..120, 600)?;
    }
    // A visit counts the rows, and reports the expired ones as tombstones when it ends.
    cluster.advance_clocks(Duration::from_mins(11))?;
    settle_at("the first visits", 3 * 8 * 20, || cluster.total("starling_purge_waiting"))?;
    for mode in MODES {
        fill(&mut client, mode, 1..6, 1)?;
    }
    for mode in MODES {
        settle("a query of one round", || {
            let before = searches(&cluster)?;
            ensure!(first(&mut client, &format!("of_{mode}"))? == 10);
            let count = searches(&cluster)? - before;
            ensure!(count <= 3, "{count} searches in the {mode} table");
            Ok(())
        })?;
    }
    cluster.wait_equal()?;
    cluster.finish()
}

fn view(name: &str, table: &str, filter: &str) -> String {
    format!(
        "CREATE MATERIALIZED VIEW app.{name} AS SELECT * FROM app.{table} \
         WHERE v IS NOT NULL {filter} PRIMARY KEY (v, c, p)"
    )
}

/// Writes `rows` into each of eight CQL partitions.
fn fill(client: &mut Client, table: &str, rows: Range<i32>, ttl_s: u32) -> Result<()> {
    let rows = rows.map(|c| c.to_string()).collect::<Vec<_>>().join(",");
    for p in 0..8 {
        let update = format!(
            "UPDATE app.{table} USING TTL {ttl_s} SET v = 1 WHERE p = {p} AND c IN ({rows})"
        );
        client.run_at(&update, Consistency::All)?;
    }
    Ok(())
}

fn first(client: &mut Client, view: &str) -> Result<i64> {
    let select = format!("SELECT c FROM app.{view} WHERE v = 1 LIMIT 1");
    client.rows_at(&select, Consistency::Quorum)?.integer_at(0, 0)
}
