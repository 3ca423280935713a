//! SIGKILL under the load of sixty-four writers.

use anyhow::Result;
use harness::{Cluster, TestRng, Writers, wait};

use super::load::{define, verify, write_while};

/// How often a node is killed.
fn kills() -> Result<usize> {
    wait::count_of("DURABILITY_KILLS", 6)
}

/// The hardest case for the store, because no other replica exists.
#[test]
fn a_single_node_killed_repeatedly_keeps_every_acknowledged_write() -> Result<()> {
    let cluster = Cluster::builder("kill-one").shipped_timeouts().nodes(1).seeds(0).start()?;
    repeat_and_verify(cluster, kills()?, |cluster, _| cluster.kill_all())
}

#[test]
fn random_nodes_killed_repeatedly_under_a_mixed_load_lose_nothing() -> Result<()> {
    let mut chance = TestRng::new("the nodes that are killed");
    let cluster = Cluster::builder("kill-random").shipped_timeouts().with_lanes().start()?;
    repeat_and_verify(cluster, kills()?, |cluster, writers| {
        cluster.node(chance.below(3)).kill()?;
        if chance.below(2) == 0 {
            // Otherwise the node is back before its peers notice.
            writers.wait_progress()?;
        }
        Ok(())
    })
}

#[test]
fn three_nodes_killed_at_once_keep_every_acknowledged_write() -> Result<()> {
    let cluster = Cluster::builder("kill-all").shipped_timeouts().start()?;
    repeat_and_verify(cluster, kills()?.div_ceil(4), |cluster, _| cluster.kill_all())
}

/// Calls `kill` under load and starts its victims again, `count` times. Then verifies all writes.
fn repeat_and_verify(
    mut cluster: Cluster,
    count: usize,
    mut kill: impl FnMut(&mut Cluster, &Writers) -> Result<()>,
) -> Result<()> {
    define(&cluster, cluster.nodes().len())?;
    let promises = write_while(&mut cluster, |cluster, writers| {
        for _ in 0..count {
            writers.wait_progress()?;
            kill(cluster, writers)?;
            cluster.bring_up_all()?;
        }
        writers.wait_progress()
    })?;
    verify(&cluster, &promises)?;
    cluster.finish()
}
