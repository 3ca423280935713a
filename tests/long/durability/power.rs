//! Power cuts under the load of sixty-four writers on several commit lanes. Unsynced data is lost
//! or torn.
//!
//! The single-node test checks one disk's durability, because no other replica exists.
//! `POWER_CUTS` raises the number of cuts in both tests, as `make prove-power` does.

use anyhow::{Result, bail};
use harness::cluster::Builder;
use harness::ledger::Ledger;
use harness::{Cluster, Tear, TestRng, Writers, wait};

use super::load::{define, verify, write_while, wrong};

/// Number of power cuts in each test.
const CUTS: usize = 5;
/// Cuts per cluster. All data is then read back, and a fresh cluster keeps the data small.
const CUTS_A_CLUSTER: usize = 25;

/// How many clusters may be cut before the planted bug must have lost a write.
const CLUSTERS_WITH_BUG_MAX: usize = 6;
/// Maximum number of acknowledged writes between two cuts.
const WRITES_MAX: usize = 2_000;

/// Makes the node acknowledge before it syncs. Only tests set it.
const PLANTED_BUG: &str = "testing.planted=acknowledge_before_sync";

#[test]
fn a_single_node_keeps_every_acknowledged_write_over_power_cuts() -> Result<()> {
    in_clusters("power-cuts-of-one", 1, |_| vec![0])
}

/// Each cut hits one node or all three at once.
#[test]
fn three_nodes_keep_every_acknowledged_write_over_power_cuts() -> Result<()> {
    in_clusters("power-cuts-of-three", 3, |chance| match chance.below(6) {
        victim @ 0..3 => vec![victim],
        _ => vec![0, 1, 2],
    })
}

/// Shows that the two tests above can detect a durability bug.
#[test]
fn a_node_that_acknowledges_before_it_syncs_is_found_out_by_power_cuts() -> Result<()> {
    // A cut loses a write only between its acknowledgement and its sync, so a few cuts can all miss.
    for _ in 0..CLUSTERS_WITH_BUG_MAX {
        if loses_writes_with_planted_bug()? {
            return Ok(());
        }
    }
    bail!("the planted bug was not seen")
}

fn loses_writes_with_planted_bug() -> Result<bool> {
    let mut chance = TestRng::new("the moments of the cuts");
    let mut cluster =
        start(Cluster::builder("power-bug").set(PLANTED_BUG).listed(&["testing.planted"]), 1)?;
    let promises = write_while(&mut cluster, |cluster, writers| {
        for _ in 0..3 {
            wait_some(writers, &mut chance)?;
            cut(cluster, &[0], || Tear::Clean)?;
        }
        Ok(())
    })?;
    let lost = wrong(&cluster.nodes()[0], &promises)?;
    eprintln!("{} losses, such as {:?}", lost.len(), lost.first());
    cluster.finish()?;
    Ok(!lost.is_empty())
}

fn start(builder: Builder, nodes: usize) -> Result<Cluster> {
    let builder = builder.nodes(nodes).seeds(if nodes == 1 { 0 } else { nodes });
    let cluster = builder.shipped_timeouts().with_lanes().on_power_disks().start()?;
    define(&cluster, nodes)?;
    Ok(cluster)
}

/// Spreads the cuts over successive clusters, and verifies each. `choose` picks a cut's victims.
fn in_clusters(name: &str, nodes: usize, choose: fn(&mut TestRng) -> Vec<usize>) -> Result<()> {
    let cuts = wait::count_of("POWER_CUTS", CUTS)?;
    let mut chance = TestRng::new("the moments and the victims of the cuts");
    let mut ledger = Ledger::open(name)?;
    while ledger.done() < cuts {
        let more = CUTS_A_CLUSTER.min(cuts - ledger.done());
        let mut cluster = start(Cluster::builder("power"), nodes)?;
        let promises = write_while(&mut cluster, |cluster, writers| {
            for _ in 0..more {
                wait_some(writers, &mut chance)?;
                let victims = choose(&mut chance);
                cut(cluster, &victims, || *chance.of_these(&[Tear::Clean, Tear::Torn]))?;
            }
            writers.wait_progress()
        })?;
        verify(&cluster, &promises)?;
        cluster.finish()?;
        let figures = format!("cuts, {} writes acknowledged, 0 lost", promises.acknowledged);
        eprintln!("{name}: {more} {figures}");
        ledger.note(more, &figures)?;
    }
    Ok(())
}

fn wait_some(writers: &Writers, chance: &mut TestRng) -> Result<()> {
    writers.wait_acknowledged(1 + chance.below(WRITES_MAX))
}

/// Cuts the power of all `victims` before restoring it to any, then restarts them.
fn cut(cluster: &mut Cluster, victims: &[usize], mut tear: impl FnMut() -> Tear) -> Result<()> {
    for victim in victims {
        cluster.node(*victim).lose_power(tear())?;
    }
    for victim in victims {
        cluster.node(*victim).restore_power()?;
    }
    cluster.bring_up_all()
}
