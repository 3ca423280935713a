//! Messages to another data center are compressed also between two releases, unless one node
//! has turned that off.

use anyhow::{Result, ensure};
use harness::{Cluster, Consistency, place};

use super::{PREVIOUS, cluster_of, released, restart_with};

const VALUE_BYTES: u64 = 900_000;

#[test]
fn two_data_centers_compress_during_an_upgrade() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let builder = cluster_of(&previous).nodes(2).seeds(1).behind_proxies();
    let builder = builder.set("cluster.partitions=16");
    let mut cluster = builder.set_on(1, "node.datacenter=west").start()?;
    cluster.wait_alive()?;
    for (keyspace, datacenter) in [("on0", "datacenter1"), ("on1", "west")] {
        cluster.define(&[
            &format!(
                "CREATE KEYSPACE {keyspace} WITH replication = \
                 {{'class': 'NetworkTopologyStrategy', '{datacenter}': 1}}"
            ),
            &format!("CREATE TABLE {keyspace}.t (k int PRIMARY KEY, v text) WITH conflict = 'lww'"),
        ])?;
    }
    restart_with(&mut cluster, 0, &place::binary()?)?;
    assert_eq!(plain_values_sent(&cluster)?, 0);
    cluster.node(1).set("internode.compression=none");
    restart_with(&mut cluster, 1, &place::binary()?)?;
    assert_eq!(plain_values_sent(&cluster)?, 2);
    cluster.finish()
}

/// Each node writes and reads a value in the other data center. Returns how many of these two
/// requests and two responses were not compressed.
fn plain_values_sent(cluster: &Cluster) -> Result<u64> {
    let before = cluster.links().bytes();
    let value = "v".repeat(usize::try_from(VALUE_BYTES)?);
    for (node, table) in cluster.nodes().iter().zip(["on1.t", "on0.t"]) {
        let mut client = node.client()?;
        let insert = format!("INSERT INTO {table} (k, v) VALUES (1, '{value}')");
        client.run_at(&insert, Consistency::All)?;
        let rows =
            client.rows_at(&format!("SELECT v FROM {table} WHERE k = 1"), Consistency::All)?;
        ensure!(rows.shown()?.concat().contains(&value), "the value in {table} has changed");
    }
    Ok((cluster.links().bytes() - before) / VALUE_BYTES)
}
