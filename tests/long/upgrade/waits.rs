//! Release 0.1.4 stored `gc_grace_seconds` and ignored it. After an upgrade, a short value takes
//! effect, unless `gc.age_min` postpones that.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use harness::{Cluster, Consistency, place};

use super::{FOURTH, cluster_of, released};

/// The `gc_grace_seconds` of the table `short`.
const WAIT: Duration = Duration::from_secs(6);

const PURGED: &str = "starling_purged_rows_total";

#[test]
fn a_short_gc_grace_of_the_fourth_release_applies_once_it_is_no_longer_postponed() -> Result<()> {
    let (fourth, _directory) = released(FOURTH)?;
    let current = place::binary()?;
    let columns = "(k int PRIMARY KEY) WITH conflict = 'lww'";
    let mut cluster = cluster_of(&fourth).set("cluster.partitions=4").start_app(&[
        &format!("CREATE TABLE app.short {columns} AND gc_grace_seconds = {}", WAIT.as_secs()),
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

    restart_all(&mut cluster, &current, Some("10days"))?;
    thread::sleep(3 * WAIT);
    assert_eq!(cluster.total(PURGED)?, 0);

    restart_all(&mut cluster, &current, Some("1s"))?;
    cluster.wait_total(PURGED, 3..)?;
    for table in ["app.short", "app.long"] {
        cluster.expect_rows(&format!("SELECT k FROM {table}"), [2])?;
    }
    thread::sleep(WAIT);
    assert_eq!(cluster.total(PURGED)?, 3, "each replica purges the tombstone of one table");

    install(&mut cluster, 0, &fourth, None)?;
    cluster.node(0).start()?;
    cluster.node(0).expect_exit("cannot read the metadata on disk", 1)?;
    cluster.finish()
}

/// Stops all nodes, and starts them with another program.
fn restart_all(cluster: &mut Cluster, program: &Path, age_min: Option<&str>) -> Result<()> {
    (0..3).try_for_each(|node| install(cluster, node, program, age_min))?;
    cluster.rejoin_all()
}

/// Stops a node, and gives it another program and `gc.age_min`. Release 0.1.4 lacks that setting.
fn install(
    cluster: &mut Cluster,
    node: usize,
    program: &Path,
    age_min: Option<&str>,
) -> Result<()> {
    let node = cluster.node(node);
    node.stop()?;
    node.replace_program(program.to_owned());
    node.unset("gc.age_min");
    if let Some(age_min) = age_min {
        node.set(&format!("gc.age_min={age_min}"));
    }
    Ok(())
}
