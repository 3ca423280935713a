//! The faults that end by themselves. The caller waits for the cluster to recover.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use harness::proxy::Condition;
use harness::{Cluster, Tear, TestRng};

const CUT: Duration = Duration::from_secs(3);

pub(super) fn pause(cluster: &Cluster, node: usize, seconds: usize) -> Result<()> {
    eprintln!("pausing node {node} for {seconds} s");
    cluster.nodes()[node].pause()?;
    sleep(Duration::from_secs(seconds.try_into()?));
    cluster.nodes()[node].resume()
}

/// Drops what a node sends to, or receives from, some or all of the others.
pub(super) fn cut_one_way(cluster: &Cluster, rng: &mut TestRng, node: usize) {
    let count = cluster.nodes().len();
    let is_outgoing = rng.below(2) == 0;
    for other in (1..=1 + rng.below(count - 1)).map(|offset| (node + offset) % count) {
        let (from, to) = if is_outgoing { (node, other) } else { (other, node) };
        eprintln!("cutting the link from node {from} to node {to}");
        cluster.links().set(from, to, &Condition::cut());
    }
    sleep(CUT);
    cluster.links().heal();
}

/// The nodes stay down when their power returns.
pub(super) fn cut_power(cluster: &mut Cluster, rng: &mut TestRng, nodes: &[usize]) -> Result<()> {
    eprintln!("cutting the power of the nodes {nodes:?}");
    for node in nodes {
        cluster.node(*node).lose_power(*rng.of_these(&[Tear::Clean, Tear::Torn]))?;
    }
    nodes.iter().try_for_each(|node| cluster.node(*node).restore_power())
}
