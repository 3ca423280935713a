//! A write crosses the link to another data center once, and does not depend on its relay.

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::proxy::Condition;
use harness::{Cluster, Consistency};

const RELAYED: &str = "starling_relayed_copies_total";
const RESENT: &str = "starling_relay_resends_total";
const WEST: [usize; 3] = [1, 2, 3];
const WRITES: u64 = 20;

#[test]
fn a_write_crosses_the_link_once_and_hints_stay_per_replica() -> Result<()> {
    let mut cluster = two_data_centers("relays")?;
    let mut client = cluster.node(0).client()?;
    let sent = || WEST.iter().map(|to| cluster.links().bytes_from(0, *to)).sum::<u64>();
    let batch = "BEGIN BATCH INSERT INTO app.l (k, v) VALUES (1#, ?); \
                 INSERT INTO app.s (k, v) VALUES (2#, ?) APPLY BATCH";
    for (statement, partitions, value_bytes) in [
        ("INSERT INTO app.l (k, v) VALUES (#, ?)", 1, 10_000),
        ("INSERT INTO app.s (k, v) VALUES (#, ?)", 1, 10_000),
        ("INSERT INTO app.m (k, v) VALUES (#, ?)", 1, 10_000),
        ("INSERT INTO app.l (k, v) VALUES (#, ?)", 1, 100_000),
        (&batch.replace("BEGIN", "BEGIN UNLOGGED"), 2, 10_000),
    ] {
        let (sent_before, relayed_before) = (sent(), cluster.total(RELAYED)?);
        let value = format!("'{}'", "v".repeat(usize::try_from(value_bytes)?));
        for key in 100..100 + WRITES {
            let statement = statement.replace('#', &key.to_string()).replace('?', &value);
            client.run_at(&statement, Consistency::All)?;
        }
        let rows = WRITES * partitions;
        assert_eq!((sent() - sent_before) / (rows * value_bytes), 1, "{statement}");
        assert_eq!(cluster.total(RELAYED)? - relayed_before, 2 * rows, "{statement}");
    }
    let before = cluster.total(RELAYED)?;
    client.run_at(&padded(&batch.replace('#', "0")), Consistency::All)?;
    client.run_at(&padded("UPDATE app.c SET n = n + 1 WHERE k = ?"), Consistency::All)?;
    client.run_at("INSERT INTO app.l (k, v) VALUES (0, 'too small to relay')", Consistency::All)?;
    assert_eq!((cluster.total(RELAYED)? - before, cluster.total(RESENT)?), (6, 0));

    cluster.node(1).kill()?;
    for key in 0..WRITES {
        client.run_at(&insert(key), Consistency::EachQuorum)?;
    }
    cluster.wait_total("starling_hints_pending", WRITES..=WRITES)?;
    cluster.finish()
}

#[test]
fn replicas_that_are_cut_off_from_their_relay_get_the_rows_directly() -> Result<()> {
    let mut cluster = two_data_centers("relays-cut")?;
    let mut client = cluster.node(0).client()?;
    let before = cluster.total(RELAYED)?;
    for neighbour in [2, 3] {
        cluster.links().set_between(1, neighbour, &Condition::cut());
    }
    for key in 0..WRITES {
        client.run_at(&insert(key), Consistency::All)?;
    }
    // Each of the four broken paths is tried once. Only the write that node 1 relays saves nothing.
    assert_eq!((cluster.total(RESENT)?, cluster.total(RELAYED)? - before), (4, WRITES - 1));
    cluster.links().heal();
    cluster.finish()
}

fn insert(key: u64) -> String {
    padded(&format!("INSERT INTO app.l (k, v) VALUES ({key}, ?)"))
}

/// Replaces each `?` with a text that is long enough to be relayed.
fn padded(statement: &str) -> String {
    statement.replace('?', &format!("'{}'", "v".repeat(256)))
}

/// Starts node 0 in one data center and [`WEST`] in another. Every node has every row.
fn two_data_centers(name: &str) -> Result<Cluster> {
    let builder = Cluster::builder(name).nodes(4).seeds(1).behind_proxies();
    let builder = builder.set("cluster.partitions=16");
    // The tests count copies by their bytes.
    let builder = builder.set("internode.compression=none");
    let builder = WEST.iter().fold(builder, |it, node| it.set_on(*node, "node.datacenter=west"));
    let mut cluster = builder.without_anti_entropy().without_lag().start()?;
    cluster.define(&[
        "CREATE KEYSPACE app WITH replication = \
         {'class': 'NetworkTopologyStrategy', 'datacenter1': 1, 'west': 3}",
        "CREATE TABLE app.l (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
        "CREATE TABLE app.s (k int PRIMARY KEY, v text) WITH conflict = 'siblings'",
        "CREATE TABLE app.m (k int PRIMARY KEY, v text) WITH conflict = 'merge'",
        "CREATE TABLE app.c (k text PRIMARY KEY, n counter) WITH conflict = 'merge'",
    ])?;
    let mut client = cluster.node(0).client()?;
    settle("node 0 to stamp writes, and to know that the others can relay", || {
        let before = cluster.total(RELAYED)?;
        client.run_at(&padded("INSERT INTO app.m (k, v) VALUES (0, ?)"), Consistency::All)?;
        ensure!(cluster.total(RELAYED)? == before + 2, "the write was not relayed");
        Ok(())
    })?;
    Ok(cluster)
}
