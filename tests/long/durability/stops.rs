//! On a graceful shutdown, a node first sends its pending writes to the other replicas. It does not
//! wait for the long work of its store.

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::cql::{Ask, blob_literal, opcode};
use harness::{Cluster, Consistency};

use super::load::define;

/// Number of pipelined rows. They are large enough to queue behind each other.
const ROWS: i16 = 400;
const VALUE_BYTES: usize = 30_000;

/// One replica acknowledges the write, and the others must still receive it.
#[test]
fn a_stopping_node_delivers_writes_acknowledged_at_one_to_every_replica() -> Result<()> {
    // Anti-entropy would hide a write that was not delivered.
    let mut cluster = Cluster::builder("stop-one").without_anti_entropy().start()?;
    define(&cluster, 3)?;
    cluster.define(&["CREATE TABLE app.long (k int PRIMARY KEY, v text)"])?;
    let mut client = cluster.nodes()[0].client()?;
    let value = "x".repeat(VALUE_BYTES);
    for k in 0..ROWS {
        let insert = format!("INSERT INTO app.long (k, v) VALUES ({k}, '{value}')");
        client.send_query(k, &insert, &Ask::at(Consistency::One))?;
    }
    for _ in 0..ROWS {
        let frame = client.receive()?;
        ensure!(frame.opcode == opcode::RESULT, "{frame:?}");
    }
    cluster.node(0).stop()?;
    for node in 1..3 {
        let mut client = cluster.node(node).client()?;
        for k in 0..ROWS {
            let select = format!("SELECT k FROM app.long WHERE k = {k}");
            settle("the delivered row to be committed", || {
                let rows = client.rows_at(&select, Consistency::One)?;
                ensure!(rows.count() == 1, "row {k} is not on node {node}");
                Ok(())
            })?;
        }
    }
    cluster.finish()
}

/// Returns the SSTables of rows, oldest first. Those of the other column families are small.
fn large_tables(data_dir: &Path) -> Result<Vec<PathBuf>> {
    let files = std::fs::read_dir(data_dir.join("rows"))?.flatten().map(|entry| entry.path());
    let mut tables: Vec<_> = files.filter(|it| it.extension() == Some("sst".as_ref())).collect();
    tables.retain(|table| table.metadata().is_ok_and(|it| it.len() > 256 << 10));
    tables.sort();
    Ok(tables)
}

#[test]
fn a_stop_abandons_a_compaction() -> Result<()> {
    let slow_reads = "strace -D -f -qq --seccomp-bpf -o /dev/null -e trace=pread64 \
                      -e inject=pread64:delay_exit=30000";
    let builder = Cluster::builder("stop-compacting").nodes(1).seeds(0);
    let builder = builder.under(&slow_reads.split(' ').collect::<Vec<_>>());
    let mut cluster = builder
        .set("store.memtable_bytes=2MiB")
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v blob) WITH conflict = 'lww'"])?;
    let node = cluster.node(0);
    let (mut client, mut k) = (node.client()?, 0);
    // Four tables start a compaction, which reads them for many seconds.
    while large_tables(&node.data_dir())?.len() < 5 {
        ensure!(k < 2_000, "the compactions are too fast for this test");
        let noise = (0..1_024).flat_map(|_| RandomState::new().hash_one(k).to_be_bytes());
        let value = blob_literal(&noise.collect::<Vec<_>>());
        client.run(&format!("INSERT INTO app.t (k, v) VALUES ({k}, {value})"))?;
        k += 1;
    }
    drop(client);
    let oldest = large_tables(&node.data_dir())?.remove(0);
    node.stop()?;
    ensure!(oldest.exists(), "the compaction was finished");
    cluster.finish()
}

#[test]
fn a_stop_abandons_a_store_that_takes_long_to_open() -> Result<()> {
    let builder = Cluster::builder("stop-opening").nodes(1).seeds(0);
    let mut cluster = builder.listed(&["still being opened"]).start()?;
    let node = cluster.node(0);
    node.stop()?;
    // The node reads this pipe for as long as the test keeps it open.
    let identity = node.data_dir().join("identity");
    std::fs::remove_file(&identity)?;
    ensure!(Command::new("mkfifo").arg(&identity).status()?.success());
    node.start()?;
    let _pipe = std::fs::File::options().write(true).open(identity)?;
    node.stop()?;
    ensure!(node.log()?.contains("still being opened"));
    cluster.finish()
}

/// A node without one of its background jobs only looks healthy, so it exits to be restarted.
#[test]
fn a_node_that_loses_a_background_job_logs_it_and_exits() -> Result<()> {
    let builder = Cluster::builder("lost-job").nodes(1).seeds(0).set("cluster.nodes_min=1");
    let builder = builder.set("gc.age=10s").set("testing.lose_job=true");
    let mut cluster = builder.listed(&["background job purge has ended"]).build()?;
    // The node may exit before it is ready.
    cluster.start_all()?;
    let status = cluster.node(0).wait_end(READY_LIMIT)?;
    ensure!(status.code() == Some(1), "the node ended with {status}");
    ensure!(cluster.nodes()[0].log()?.contains("background job purge has ended"));
    cluster.finish()
}
