//! A node detects that its data directory was restored from a copy, and serves no stale data.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Client, Cluster, Consistency, admin, log, wait};

/// The node whose directory is rolled back.
const VICTIM: usize = 2;
const ROWS: i32 = 20;

/// Duration of the writes after the backup.
const WRITTEN_FOR: Duration = Duration::from_secs(1);

#[test]
fn a_rolled_back_directory_is_detected_through_peers_and_serves_no_stale_data() -> Result<()> {
    let mut cluster = Cluster::builder("restored")
        .shipped_timeouts()
        .nodes(3)
        .listed(&[log::ROLLED_BACK])
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'lww'"])?;
    write(&mut cluster.nodes()[0].client()?, 0)?;
    cluster.node(VICTIM).stop()?;
    cluster.node(VICTIM).back_up()?;
    cluster.rejoin(VICTIM)?;
    let before = admin::status(cluster.nodes()[VICTIM].address())?.store;
    let (begun, mut last) = (wait::now(), 0);
    while begun.elapsed() < WRITTEN_FOR {
        last += 1;
        write(&mut cluster.nodes()[0].client()?, last)?;
        thread::sleep(Duration::from_millis(100));
    }
    cluster.node(VICTIM).kill()?;
    cluster.node(VICTIM).go_back()?;
    cluster.bring_up(VICTIM)?;
    let node = &cluster.nodes()[VICTIM];
    let rows = node.client()?.rows_at("SELECT v FROM app.t", Consistency::One)?;
    ensure!(rows.count() == usize::try_from(ROWS)?, "{} rows", rows.count());
    for row in 0..rows.count() {
        let value = rows.int(row, "v")?;
        ensure!(value == last, "{value} is older than {last}");
    }
    let after = admin::status(node.address())?.store;
    ensure!(after != before && node.log()?.contains(log::ROLLED_BACK), "the node detected nothing");
    cluster.finish()
}

fn write(client: &mut Client, value: i32) -> Result<()> {
    for key in 0..ROWS {
        let insert = format!("INSERT INTO app.t (k, v) VALUES ({key}, {value})");
        client.run_at(&insert, Consistency::All)?;
    }
    Ok(())
}
