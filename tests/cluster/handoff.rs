//! How replicas catch up after downtime: hinted handoff, stand-ins and read repair.

mod hints;
mod inspect;
mod purge;
mod read_repair;
mod sloppy_reads;
mod stand_ins;

use std::net::IpAddr;

use anyhow::Result;
use harness::{Client, Cluster, Consistency, admin, threads};

/// Starts a cluster with the keyspace `app` at replication factor 3, and without anti-entropy.
fn cluster(name: &str, nodes: usize, settings: &[&str], tables: &[&str]) -> Result<Cluster> {
    let builder = Cluster::builder(name).nodes(nodes).listed(&["testing.forget_hints"]);
    let builder = settings.iter().fold(builder, |builder, it| builder.set(it));
    let cluster = builder.without_anti_entropy().start()?;
    cluster.define_app(3, tables)?;
    Ok(cluster)
}

/// Returns the total number of hints on all running nodes.
fn pending(cluster: &Cluster) -> Result<u64> {
    cluster.running().map(|node| admin::pending_hints(&admin::api(node.address(), "hints")?)).sum()
}

/// Runs `work` on several concurrent clients of one node, passing each its index.
fn side_by_side(
    node: IpAddr,
    clients: usize,
    work: impl Fn(&mut Client, usize) -> Result<()> + Sync,
) -> Result<()> {
    threads::each(0..clients, |number| work(&mut Client::connect(node)?, number)).map(drop)
}

/// The sorted values of a row at this level, through this node.
fn values(client: &mut Client, table: &str, key: i32, level: Consistency) -> Result<Vec<String>> {
    client.rows_at(&format!("SELECT v FROM app.{table} WHERE k = {key}"), level)?.sorted()
}
