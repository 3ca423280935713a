//! On a graceful shutdown, a node first sends its pending writes to the other replicas.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::cql::{Ask, frame_bytes, opcode, query_body};
use harness::{Cluster, Consistency, log};

use super::load::define;

/// Number of pipelined rows. They are large enough to queue behind each other.
const ROWS: i16 = 400;
const VALUE_BYTES: usize = 30_000;

/// One replica acknowledges the write, and the others must still receive it.
#[test]
fn a_stopping_node_delivers_writes_acknowledged_at_one_to_every_replica() -> Result<()> {
    // Anti-entropy would hide a write that was not delivered.
    let builder = Cluster::builder("stop-one").without_anti_entropy();
    let mut cluster = builder.listed(log::PEER_LOSS).start()?;
    define(&cluster, 3)?;
    cluster.define(&["CREATE TABLE app.long (k int PRIMARY KEY, v text)"])?;
    let mut client = cluster.nodes()[0].client()?;
    let value = "x".repeat(VALUE_BYTES);
    for k in 0..ROWS {
        let insert = format!("INSERT INTO app.long (k, v) VALUES ({k}, '{value}')");
        let body = query_body(&insert, &Ask::at(Consistency::One));
        client.send(&frame_bytes(4, k, opcode::QUERY, &body))?;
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

/// A node without one of its background jobs only looks healthy, so it exits to be restarted.
#[test]
fn a_node_that_loses_a_background_job_logs_it_and_exits() -> Result<()> {
    let builder = Cluster::builder("lost-job").nodes(1).seeds(0).set("cluster.nodes_min=1");
    let builder = builder.set("gc.age=10s").set("testing.lose_job=true");
    let mut cluster = builder.listed(&["background job purge has ended"]).start()?;
    let status = cluster.node(0).wait_end(Duration::from_secs(20))?;
    ensure!(status.code() == Some(1), "the node ended with {status}");
    ensure!(cluster.nodes()[0].log()?.contains("background job purge has ended"));
    cluster.finish()
}
