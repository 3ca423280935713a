//! Cleanup drops a large ring partition as one range, and the node can stream it in again.

use anyhow::{Result, ensure};
use harness::{Cluster, Consistency, Node};

use super::application::DEFINITIONS;

/// Each of the eight ring partitions gets well over the 1 000 rows that trigger a range delete.
const ROWS: u64 = 16_000;

const ROWS_A_BATCH: u64 = 50;

fn replicate(cluster: &Cluster, factor: u8) -> Result<()> {
    cluster.define(&[&format!(
        "ALTER KEYSPACE app WITH replication = \
         {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
    )])
}

fn fill(node: &Node) -> Result<()> {
    let mut client = node.client()?;
    for batch in 0..ROWS / ROWS_A_BATCH {
        let keys = batch * ROWS_A_BATCH..(batch + 1) * ROWS_A_BATCH;
        let inserts = keys.map(|key| format!("INSERT INTO app.last (k, v) VALUES ({key}, 'v');"));
        let inserts = inserts.collect::<Vec<_>>().concat();
        client.run(&format!("BEGIN UNLOGGED BATCH {inserts} APPLY BATCH"))?;
    }
    Ok(())
}

#[test]
fn large_partitions_are_dropped_at_once_and_fetched_again() -> Result<()> {
    // A session from before the move could fetch dropped rows, which would then count twice.
    let builder = Cluster::builder("dropping").without_anti_entropy().set("cluster.partitions=8");
    let mut cluster = builder.set("moves.settle=200ms").start()?;
    cluster.define(DEFINITIONS)?;
    fill(&cluster.nodes()[0])?;
    for is_killed in [false, true] {
        cluster.wait_equal()?;
        let given = cluster.total("starling_moved_rows_given_total")?;
        let committed = cluster.total("starling_commit_bytes_total")?;
        replicate(&cluster, 1)?;
        let given = given + 2 * ROWS;
        cluster.wait_total("starling_moved_rows_given_total", given..=given)?;
        // Every key has at least 16 bytes, for its table and its token.
        let committed = cluster.total("starling_commit_bytes_total")? - committed;
        ensure!(committed < 16 * ROWS, "{committed} bytes were committed: rows went one by one");
        for node in (0..3).filter(|_| is_killed) {
            cluster.node(node).kill()?;
            cluster.node(node).start()?;
        }
        cluster.wait_ready()?;
        replicate(&cluster, 3)?;
        cluster.wait_settled(3)?;
        for node in cluster.running() {
            // At ONE, a node reads its local copy and performs no read repair.
            let found =
                node.client()?.rows_at("SELECT count(*) FROM app.last", Consistency::One)?;
            let count = found.cells[0][0].as_deref();
            ensure!(count == Some(&ROWS.to_be_bytes()), "{count:?} rows at {}", node.address());
        }
    }
    cluster.finish()
}
