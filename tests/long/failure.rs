//! Failure detection, with real processes and a fault-injecting network.

mod links;
mod pauses;
mod saturation;

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::{Cluster, Node, admin, wait};
use uuid::Uuid;

/// The tables that these tests write to.
pub(crate) const TABLES: &[&str] = &[
    "CREATE TABLE app.t (k int PRIMARY KEY, v text)",
    "CREATE TABLE app.load (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
];

/// Returns the host ids of all nodes, in order.
pub(crate) fn hosts(cluster: &Cluster) -> Result<Vec<Uuid>> {
    cluster.nodes().iter().map(|node| Ok(admin::status(node.address())?.host)).collect()
}

/// Waits until all `watchers` report `other` in `state`.
pub(crate) fn wait_seen<'a>(
    watchers: impl IntoIterator<Item = &'a Node>,
    other: Uuid,
    state: &str,
) -> Result<()> {
    for watcher in watchers {
        let address = watcher.address();
        let what = format!("{address} to see {other} {state}");
        wait::until_true(&what, Duration::from_mins(1), || {
            Ok(admin::states(address)?.get(&other).context("a member")? == state)
        })?;
    }
    Ok(())
}

/// Waits until every running node reports every node as up.
pub(crate) fn wait_all_up(cluster: &Cluster, hosts: &[Uuid]) -> Result<()> {
    hosts.iter().try_for_each(|host| wait_seen(cluster.running(), *host, "up"))
}

/// Returns how often each running node has marked a peer down.
fn deaths(cluster: &Cluster) -> Result<BTreeMap<String, u64>> {
    let count = |node: &Node| {
        Ok((node.address().to_string(), admin::counter(node.address(), admin::DEATHS)?))
    };
    cluster.running().map(count).collect()
}

/// Checks that no node is marked down for the duration `time`.
fn assert_all_live_on(cluster: &Cluster, hosts: &[Uuid], time: Duration) -> Result<()> {
    let before = deaths(cluster)?;
    let begun_at = wait::now();
    while begun_at.elapsed() < time {
        thread::sleep(Duration::from_millis(200));
        for node in cluster.running() {
            let states = admin::states(node.address())?;
            let dead: Vec<_> = hosts.iter().filter(|host| states[*host] != "up").collect();
            ensure!(dead.is_empty(), "{} marked {dead:?} down", node.address());
        }
    }
    let after = deaths(cluster)?;
    ensure!(before == after, "a node was briefly marked down: {before:?}, {after:?}");
    Ok(())
}
