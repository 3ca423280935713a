//! Logged batches complete after their coordinator is killed, and keep contexts small.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cql::blob_literal;
use harness::{Client, Cluster, Consistency, Writer, Writers, admin, threads, wait};
use parking_lot::Mutex;

const TABLES: &[&str] = &[
    "CREATE TABLE app.siblings (p int, part int, PRIMARY KEY (p))",
    "CREATE TABLE app.cells (p int, part int, PRIMARY KEY (p)) WITH conflict = 'lww'",
];

/// Number of concurrent clients, and of CQL partitions that a batch writes in each table.
const CLIENTS: usize = 16;
const PARTS: usize = 6;

/// How often the coordinator is killed at least.
const KILLS: usize = 2;

/// A kill may come at a moment when no batch is logged, so a test tries this often.
const KILLS_MAX: usize = 12;

/// Deadline for all batches to complete. Replay starts after 5 s; the rest is for a busy machine.
const WHOLE: Duration = Duration::from_secs(40);

/// Returns the statement of the batch with this number.
fn statement_of(batch: usize) -> String {
    let insert = |part: usize| {
        let p = batch * PARTS + part;
        ["siblings", "cells"]
            .map(|table| format!("INSERT INTO app.{table} (p, part) VALUES ({p}, {part});"))
            .concat()
    };
    let inserts: String = (0..PARTS).map(insert).collect();
    format!("BEGIN BATCH {inserts} APPLY BATCH")
}

/// How many rows each batch has, over both tables; siblings count as rows.
fn found(client: &mut Client) -> Result<BTreeMap<usize, usize>> {
    let mut found = BTreeMap::new();
    for table in ["siblings", "cells"] {
        for p in client.rows(&format!("SELECT p FROM app.{table}"))?.shown()? {
            *found.entry(p.parse::<usize>()? / PARTS).or_default() += 1;
        }
    }
    Ok(found)
}

/// Kills the first node while clients write batches through it. Returns the acknowledged batches.
fn write_and_kill(cluster: &mut Cluster, kill: usize, level: Consistency) -> Result<Vec<usize>> {
    let writers = Writers::new(CLIENTS, level, vec![cluster.addresses()[0]]);
    let acknowledged = Mutex::new(Vec::new());
    let write = |writer: &mut Writer<'_>| {
        let batch = (kill * CLIENTS + writer.number) * 100_000 + writer.step;
        if writer.run(&statement_of(batch)).is_ok() {
            acknowledged.lock().push(batch);
        }
    };
    let kill_later = || {
        thread::sleep(Duration::from_millis(700));
        cluster.node(0).kill()
    };
    writers.run_while(write, kill_later)?;
    Ok(acknowledged.into_inner())
}

fn check_none_waits(cluster: &Cluster) -> Result<()> {
    for node in cluster.running() {
        let waiting = admin::gauge(node.address(), "starling_logged_batches_waiting")?;
        ensure!(waiting == 0, "{waiting} batches wait at {}", node.address());
    }
    Ok(())
}

/// How many batches the running nodes have replayed since they started.
fn replayed(cluster: &Cluster) -> Result<u64> {
    cluster.total("starling_logged_batches_replayed_total")
}

#[test]
fn a_batch_is_whole_soon_after_its_coordinator_was_killed() -> Result<()> {
    let mut cluster = Cluster::builder("logged").shipped_timeouts().nodes(4).start_app(TABLES)?;
    let mut acknowledged = Vec::new();
    for kill in 0..KILLS_MAX {
        if kill >= KILLS && replayed(&cluster)? > 0 {
            break;
        }
        acknowledged.extend(write_and_kill(&mut cluster, kill, Consistency::Quorum)?);
        let mut client = cluster.node(1).client()?;
        wait::until_ok("all batches to complete", WHOLE, || {
            check_none_waits(&cluster)?;
            let found = found(&mut client)?;
            let torn: Vec<_> = found.iter().filter(|(_, rows)| **rows != 2 * PARTS).collect();
            ensure!(torn.is_empty(), "partial batches among {}: {torn:?}", found.len());
            let lost: Vec<_> = acknowledged.iter().filter(|it| !found.contains_key(it)).collect();
            ensure!(lost.is_empty(), "acknowledged and lost: {lost:?}");
            Ok(())
        })?;
        cluster.bring_up(0)?;
    }
    ensure!(replayed(&cluster)? > 0, "of {} batches none was replayed", acknowledged.len());
    cluster.finish()
}

#[test]
fn a_data_center_without_replicas_replays_batches_of_a_local_level() -> Result<()> {
    let builder = Cluster::builder("logged-far").shipped_timeouts().nodes(3);
    let mut cluster = builder.set_on(0, "node.datacenter=near").start()?;
    cluster.define(&["CREATE KEYSPACE app WITH replication = \
                      {'class': 'NetworkTopologyStrategy', 'near': 1}"])?;
    cluster.define(TABLES)?;
    let mut kills = 0;
    while replayed(&cluster)? == 0 {
        ensure!(kills < KILLS_MAX, "no batch was replayed after {kills} kills");
        write_and_kill(&mut cluster, kills, Consistency::LocalOne)?;
        kills += 1;
        cluster.bring_up(0)?;
        wait::until_ok("all batches to be replayed", WHOLE, || check_none_waits(&cluster))?;
    }
    ensure!(found(&mut cluster.node(0).client()?)?.values().all(|rows| *rows == 2 * PARTS));
    cluster.finish()
}

/// Replaces the siblings of one row in logged batches, and returns the size of its last context.
fn rewrite_hot_row(mut client: Client) -> Result<usize> {
    let mut bytes = 0;
    for _ in 0..20 {
        let rows = client.rows("SELECT context() AS seen FROM app.siblings WHERE p = 0")?;
        let context = rows.bytes(0, "seen")?;
        bytes = context.len();
        client.run(&format!(
            "BEGIN BATCH INSERT INTO app.siblings (p) VALUES (0) USING CONTEXT {}; \
             INSERT INTO app.cells (p) VALUES (1); APPLY BATCH",
            blob_literal(context)
        ))?;
    }
    Ok(bytes)
}

#[test]
fn concurrent_batches_on_one_row_keep_its_context_small() -> Result<()> {
    let mut cluster = Cluster::builder("logged-hot").nodes(3).start_app(TABLES)?;
    let node = &cluster.nodes()[0];
    node.client()?.run("INSERT INTO app.siblings (p) VALUES (0)")?;
    let clients = (0..32).map(|_| node.client()).collect::<Result<Vec<_>>>()?;
    threads::each(clients, rewrite_hot_row)?;
    let before = rewrite_hot_row(node.client()?)?;
    // That is room for 32 actors. One actor per batch would take twenty times as much.
    ensure!(before < 700, "a context of {before} bytes");
    cluster.node(0).stop()?;
    cluster.bring_up(0)?;
    let after = rewrite_hot_row(cluster.node(0).client()?)?;
    // A counter may have grown by a byte.
    ensure!(after <= before + 2, "a restart grew the context from {before} to {after} bytes");
    cluster.finish()
}
