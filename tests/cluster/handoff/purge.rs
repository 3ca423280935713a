//! Tombstones are purged only when no stale copy can revive their rows.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::{Cluster, Consistency, admin};

const ROWS: i32 = 50;

const TABLES: [&str; 3] = [
    "CREATE TABLE app.flock (k int PRIMARY KEY, v text)",
    "CREATE TABLE app.latest (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
    "CREATE TABLE app.days (k int, day int, v text, PRIMARY KEY (k, day)) WITH conflict = 'lww'",
];

/// A purge round runs every tenth of this age.
const GC_AGE: Duration = Duration::from_secs(10);

fn start(name: &str) -> Result<Cluster> {
    let builder = Cluster::builder(name).with_test_clock();
    let builder = builder.set("cluster.partitions=4");
    builder.set(&format!("gc.age={GC_AGE:?}")).set("repair.interval=1s").start_app(&TABLES)
}

fn fill_and_remove(cluster: &Cluster) -> Result<()> {
    let mut client = cluster.nodes()[0].client()?;
    for key in 0..ROWS {
        for table in ["flock", "latest"] {
            let insert = format!("INSERT INTO app.{table} (k, v) VALUES ({key}, 'v')");
            client.run_at(&insert, Consistency::Quorum)?;
            let delete = format!("DELETE FROM app.{table} WHERE k = {key}");
            client.run_at(&delete, Consistency::Quorum)?;
        }
    }
    for day in 0..ROWS {
        let insert = format!("INSERT INTO app.days (k, day, v) VALUES (1, {day}, 'v')");
        client.run_at(&insert, Consistency::Quorum)?;
    }
    client.run_at("DELETE FROM app.days WHERE k = 1 AND day < 40", Consistency::Quorum)?;
    let expiring = "INSERT INTO app.latest (k, v) VALUES (1000, 'x') USING TTL 1";
    client.run_at(expiring, Consistency::Quorum)
}

/// Returns the number of purged rows on each node.
fn purged(cluster: &Cluster) -> Result<Vec<u64>> {
    let nodes = cluster.running().map(harness::Node::address);
    nodes.map(|node| admin::counter(node, "starling_purged_rows_total")).collect()
}

#[test]
fn a_time_series_is_purged_in_stretches_around_its_live_row() -> Result<()> {
    let cluster = start("purge-series")?;
    let mut client = cluster.nodes()[0].client()?;
    let insert = |day| {
        let ttl = i32::from(day != 40);
        format!("INSERT INTO app.days (k, day, v) VALUES (1, {day}, '{day:080}') USING TTL {ttl};")
    };
    let inserts: String = (0..100).map(insert).collect();
    client.run_at(&format!("BEGIN UNLOGGED BATCH {inserts} APPLY BATCH"), Consistency::All)?;
    cluster.skip_gc_ages(GC_AGE)?;
    settle("every replica to purge both stretches", || {
        let (rows, stretches) =
            (purged(&cluster)?, cluster.total("starling_purged_stretches_total")?);
        ensure!(rows.iter().all(|it| *it >= 99) && stretches >= 6, "{rows:?} in {stretches}");
        Ok(())
    })?;
    cluster.wait_equal()?;
    let left = client.rows_at("SELECT v FROM app.days WHERE k = 1", Consistency::All)?;
    ensure!(left.texts("v")? == [format!("{:080}", 40)], "{left:?}");
    cluster.finish()
}

#[test]
fn deleted_rows_are_purged_only_once_a_down_member_has_returned_and_live_rows_stay() -> Result<()> {
    let mut cluster = start("purge-blocked")?;
    let mut client = cluster.node(0).client()?;
    for key in 0..ROWS {
        for table in ["flock", "latest"] {
            let insert = format!("INSERT INTO app.{table} (k, v) VALUES ({key}, 'old')");
            client.run(&insert)?;
        }
    }
    cluster.wait_equal()?;
    cluster.take_down(2)?;
    fill_and_remove(&cluster)?;
    cluster.skip_gc_ages(GC_AGE)?;
    ensure!(purged(&cluster)? == [0, 0], "{:?}", purged(&cluster)?);
    cluster.rejoin(2)?;
    cluster.skip_gc_ages(GC_AGE)?;
    // The rows of two tables, the expired row, 40 rows under a range tombstone, and that tombstone.
    let expected = 2 * u64::from(ROWS.unsigned_abs()) + 1 + 40 + 1;
    settle("every replica to purge all", || {
        let purged = purged(&cluster)?;
        ensure!(purged.iter().all(|count| *count >= expected), "{purged:?} of {expected}");
        Ok(())
    })?;
    for node in 0..3 {
        let mut client = cluster.node(node).client()?;
        for table in ["flock", "latest"] {
            let select = format!("SELECT v FROM app.{table}");
            let risen = client.rows_at(&select, Consistency::One)?.count();
            ensure!(risen == 0, "{risen} rows of {table} reappeared on node {node}");
        }
    }
    let days = client.rows_at("SELECT v FROM app.days WHERE k = 1", Consistency::All)?;
    ensure!(days.count() == 10, "{} days", days.count());
    // A row that was purged can be written again.
    client.run("INSERT INTO app.flock (k, v) VALUES (1, 'again')")?;
    let again = client.rows_at("SELECT v FROM app.flock WHERE k = 1", Consistency::All)?;
    ensure!(again.texts("v")? == ["again"]);
    cluster.finish()
}

#[test]
fn a_cluster_that_was_off_for_longer_than_any_age_serves_at_once() -> Result<()> {
    let mut cluster = Cluster::builder("off").with_test_clock().start_app(&TABLES)?;
    fill_and_remove(&cluster)?;
    let insert = "INSERT INTO app.flock (k, v) VALUES (2000, 'kept')";
    cluster.node(0).client()?.run_at(insert, Consistency::Quorum)?;
    (0..3).try_for_each(|node| cluster.node(node).stop())?;
    cluster.advance_clocks(Duration::from_hours(365 * 24))?;
    cluster.bring_up_all()?;
    let mut client = cluster.node(1).client()?;
    for table in ["flock", "latest"] {
        let rows = client.rows_at(&format!("SELECT v FROM app.{table}"), Consistency::Quorum)?;
        let expected: &[&str] = if table == "flock" { &["kept"] } else { &[] };
        ensure!(rows.texts("v")? == expected, "{table}: {rows:?}");
    }
    cluster.wait_alive()?;
    client.run_at("INSERT INTO app.flock (k, v) VALUES (1, 'again')", Consistency::All)?;
    for node in cluster.addresses() {
        ensure!(admin::api(node, "status")?["fenced"] == false, "{node} is fenced");
    }
    cluster.finish()
}
