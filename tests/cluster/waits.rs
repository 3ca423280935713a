//! A short `gc_grace_seconds` limits the tombstones and backups of its table, and of no other.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::commands::{run_on, succeed_on};
use harness::{Cluster, Consistency, place};

const TABLES: [(&str, &str); 3] = [
    ("short", "conflict = 'lww' AND gc_grace_seconds = 0"),
    ("long", "conflict = 'lww'"),
    ("merged", "conflict = 'merge' AND gc_grace_seconds = 0"),
];

/// More than the default of `gc.age_min`.
const WAIT: Duration = Duration::from_mins(61);

#[test]
fn a_table_refuses_a_backup_from_before_its_purge_even_after_its_wait_is_raised() -> Result<()> {
    let builder = Cluster::builder("waits").with_test_clock().set("cluster.partitions=4");
    let cluster = builder.start_app(&[])?;
    let (node, home) = (&cluster.nodes()[0], place::scratch("waits")?);
    let (address, mut client) = (node.address(), node.client()?);
    let folder = |name: &str| Some(home.path().join(name).to_str()?.to_owned());
    let (old, new) = folder("old").zip(folder("new")).context("the path is not UTF-8")?;
    for (name, options) in TABLES {
        let table = format!("app.{name} (k int PRIMARY KEY) WITH default_time_to_live = 600");
        cluster.define(&[&format!("CREATE TABLE {table} AND {options}")])?;
        client.run(&format!("INSERT INTO app.{name} (k) VALUES (1)"))?;
    }
    cluster
        .define(&[&format!("CREATE TABLE app.empty (k int PRIMARY KEY) WITH {}", TABLES[0].1)])?;
    cluster.define(&["CREATE TABLE app.orders (k int PRIMARY KEY)"])?;
    client.run("INSERT INTO app.orders (k) VALUES (1)")?;
    cluster.wait_equal()?;
    succeed_on(address, &["backup", &old])?;
    for metric in ["starling_purge_waiting", "starling_purged_rows_total"] {
        cluster.advance_clocks(WAIT)?;
        // Three tables have a row that waits, and then three replicas purge one of them.
        cluster.wait_total(metric, 3..=3)?;
    }

    cluster.define(&["ALTER TABLE app.short WITH gc_grace_seconds = 86400"])?;
    settle("a new backup to outlast the old wait", || {
        _ = std::fs::remove_dir_all(&new);
        succeed_on(address, &["backup", &new])?;
        cluster.advance_clocks(WAIT)?;
        succeed_on(address, &["restore", &new, "--table", "app.short"]).map(drop)
    })?;
    client.run("TRUNCATE app.orders")?;
    let partial = run_on(address, &["restore", &old])?;
    ensure!(partial.stderr.contains("app.short is older than 30m"), "{partial:?}");
    assert_eq!(partial.status.code(), Some(1));
    assert_eq!(client.rows_at("SELECT k FROM app.orders", Consistency::All)?.shown()?, ["1"]);
    client.run("TRUNCATE app.short")?;
    succeed_on(address, &["restore", &old, "--table", "app.short"])?;
    cluster.finish()
}
