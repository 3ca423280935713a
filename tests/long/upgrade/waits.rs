//! Release 0.1.4 stored `gc_grace_seconds` and ignored it. After an upgrade, a short value takes
//! effect, unless `gc.age_min` postpones that.

use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::{Cluster, Consistency, place};

use super::{FOURTH, cluster_of, released};

/// More than the default of `gc.age_min`.
const WAIT: Duration = Duration::from_mins(61);

/// The time that the nodes get to notice a step of their clocks.
const STEP: Duration = Duration::from_secs(2);

const PURGED: &str = "starling_purged_rows_total";

#[test]
fn a_short_gc_grace_of_the_fourth_release_applies_once_it_is_no_longer_postponed() -> Result<()> {
    let (fourth, directory) = released(FOURTH)?;
    let columns = "(k int PRIMARY KEY) WITH conflict = 'lww'";
    let mut cluster = cluster_of(&fourth).set("cluster.partitions=4").start_app(&[
        &format!("CREATE TABLE app.short {columns} AND gc_grace_seconds = 60"),
        &format!("CREATE TABLE app.long {columns}"),
    ])?;
    let mut client = cluster.node(0).client()?;
    for table in ["app.short", "app.long"] {
        for k in 1..=2 {
            client.run_at(&format!("INSERT INTO {table} (k) VALUES ({k})"), Consistency::All)?;
        }
        client.run_at(&format!("DELETE FROM {table} WHERE k = 1"), Consistency::All)?;
    }
    drop(client);

    // The release has no test clock, so the nodes get one with their new program.
    let clock = directory.path().join("clock");
    let mut skipped = Duration::ZERO;
    let mut skip_wait = || {
        skipped += WAIT;
        fs::write(&clock, skipped.as_millis().to_string())?;
        thread::sleep(STEP);
        anyhow::Ok(())
    };
    stop_all(&mut cluster)?;
    for node in 0..3 {
        cluster.node(node).replace_program(place::binary()?);
        cluster.node(node).set(&format!("testing.clock_file={}", clock.display()));
        cluster.node(node).set("gc.age_min=10days");
    }
    cluster.rejoin_all()?;
    (0..8).try_for_each(|_| skip_wait())?;
    assert_eq!(cluster.total(PURGED)?, 0, "the purge is postponed");

    stop_all(&mut cluster)?;
    (0..3).for_each(|node| cluster.node(node).unset("gc.age_min"));
    cluster.rejoin_all()?;
    settle("the purge", || {
        skip_wait()?;
        ensure!(cluster.total(PURGED)? >= 3, "a replica still has the tombstone");
        Ok(())
    })?;
    (0..3).try_for_each(|_| skip_wait())?;
    assert_eq!(cluster.total(PURGED)?, 3, "the other table keeps its tombstone");
    for table in ["app.short", "app.long"] {
        cluster.expect_rows(&format!("SELECT k FROM {table}"), [2])?;
    }
    cluster.finish()
}

fn stop_all(cluster: &mut Cluster) -> Result<()> {
    (0..3).try_for_each(|node| cluster.node(node).stop())
}
