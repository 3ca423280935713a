//! SIGKILL under the load of sixty-four writers.

use anyhow::Result;
use harness::{Cluster, TestRng, wait};

use super::load::{define, verify, write_while};

/// How often a node is killed.
fn kills() -> Result<usize> {
    wait::count_of("DURABILITY_KILLS", 6)
}

/// The hardest case for the store, because no other replica exists.
#[test]
fn a_single_node_killed_repeatedly_keeps_every_acknowledged_write() -> Result<()> {
    let mut cluster = Cluster::builder("kill-one").shipped_timeouts().nodes(1).seeds(0).start()?;
    define(&cluster, 1)?;
    let promises = write_while(&mut cluster, |cluster, writers| {
        for _ in 0..kills()? {
            writers.wait_progress()?;
            cluster.node(0).kill()?;
            cluster.bring_up(0)?;
        }
        writers.wait_progress()
    })?;
    verify(&cluster, &promises)?;
    cluster.finish()
}

#[test]
fn random_nodes_killed_repeatedly_under_a_mixed_load_lose_nothing() -> Result<()> {
    let mut chance = TestRng::new("the nodes that are killed");
    let mut cluster = Cluster::builder("kill-random").shipped_timeouts().with_lanes().start()?;
    define(&cluster, 3)?;
    let promises = write_while(&mut cluster, |cluster, writers| {
        for _ in 0..kills()? {
            let victim = chance.below(3);
            writers.wait_progress()?;
            cluster.node(victim).kill()?;
            if chance.below(2) == 0 {
                // Otherwise the node is back before its peers notice.
                writers.wait_progress()?;
            }
            cluster.bring_up(victim)?;
        }
        writers.wait_progress()
    })?;
    verify(&cluster, &promises)?;
    cluster.finish()
}

#[test]
fn three_nodes_killed_at_once_keep_every_acknowledged_write() -> Result<()> {
    let mut cluster = Cluster::builder("kill-all").shipped_timeouts().start()?;
    define(&cluster, 3)?;
    let promises = write_while(&mut cluster, |cluster, writers| {
        for _ in 0..kills()?.div_ceil(4) {
            writers.wait_progress()?;
            cluster.kill_all()?;
            cluster.bring_up_all()?;
        }
        writers.wait_progress()
    })?;
    verify(&cluster, &promises)?;
    cluster.finish()
}
