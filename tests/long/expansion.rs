//! Small requests that expand to much data inside the node, after they were planned.

use anyhow::{Result, ensure};
use harness::cluster::Builder;
use harness::cql::code::UNPREPARED;
use harness::cql::{Ask, frame_bytes, opcode, query_body, read_reply};
use harness::{Client, Cluster, Consistency, Reply};

const MIB: usize = 1 << 20;

/// Starts one node under a memory cap.
fn capped(builder: Builder) -> Result<(Cluster, Client)> {
    let table = "CREATE TABLE app.notes (note_id int PRIMARY KEY, body text, tags set<text>)";
    let builder = builder.nodes(1).seeds(0).memory_capped();
    let cluster = builder.start_app(&[table])?;
    let [client] = cluster.clients()?;
    Ok((cluster, client))
}

#[test]
fn a_batch_cannot_rewrite_a_large_row_without_bound() -> Result<()> {
    let (cluster, mut client) = capped(Cluster::builder("rewrites"))?;
    let body = "x".repeat(MIB);
    client.run(&format!(
        "BEGIN BATCH INSERT INTO app.notes (note_id, body) VALUES (1, '{body}'); {} APPLY BATCH",
        "UPDATE app.notes SET tags = tags + {'a'} WHERE note_id = 1;".repeat(100)
    ))?;
    let updates = "UPDATE app.notes SET tags = {'b'} WHERE note_id = 2;".repeat(9_000);
    // With a second partition, the batch is logged and its coordinator stamps the rows.
    for other in ["", "DELETE FROM app.notes WHERE note_id = 3;"] {
        let refusal = client.refusal(&format!(
            "BEGIN BATCH INSERT INTO app.notes (note_id, body) VALUES (2, '{body}'); {updates} \
             {other} APPLY BATCH"
        ))?;
        ensure!(refusal.message.contains("the request rewrites"), "{refusal:?}");
    }
    let rows = client.rows("SELECT note_id, tags FROM app.notes")?;
    assert_eq!(rows.shown()?, ["1 | {a}"]);
    cluster.finish()
}

#[test]
fn expanded_writes_of_one_connection_wait_for_each_other() -> Result<()> {
    const REQUESTS: i16 = 20;
    let (cluster, mut client) = capped(Cluster::builder("expanded").set("cql.memory_max=8MiB"))?;
    let keys: Vec<_> = (0..300).map(|key| key.to_string()).collect();
    let (body, keys) = ("x".repeat(20_000), keys.join(", "));
    let update = format!("UPDATE app.notes SET body = '{body}' WHERE note_id IN ({keys})");
    let body = query_body(&update, &Ask::at(Consistency::One));
    let frames = (0..REQUESTS).flat_map(|stream| frame_bytes(4, stream, opcode::QUERY, &body));
    client.send(&frames.collect::<Vec<_>>())?;
    for stream in 0..REQUESTS {
        // Each plan takes its connection's whole share, so they run one after the other.
        let frame = client.receive()?;
        assert_eq!((frame.stream, read_reply(&frame)?.0), (stream, Reply::Void));
    }
    cluster.finish()
}

#[test]
fn large_prepared_statements_are_evicted_by_their_size() -> Result<()> {
    let (cluster, mut client) = capped(Cluster::builder("large-prepared"))?;
    let comment = "x".repeat(12 * MIB);
    let mut executions = Vec::new();
    for key in 0..10 {
        let text = format!("SELECT body FROM app.notes WHERE note_id = {key} /* {comment} */");
        let id = client.prepared_id(&text)?;
        // The id, consistency level ONE, and no flags.
        executions.push([&[0, 16], &id[..], &[0, 1, 0]].concat());
    }
    let first = client.exchange(opcode::EXECUTE, &executions[0])?;
    ensure!(matches!(&first, Reply::Refused(it) if it.code == UNPREPARED), "{first:?}");
    let last = client.exchange(opcode::EXECUTE, &executions[9])?;
    ensure!(matches!(last, Reply::Rows(_)), "{last:?}");
    cluster.finish()
}
