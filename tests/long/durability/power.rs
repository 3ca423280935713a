//! Power cuts under the load of sixty-four writers on several commit lanes. Unsynced data is lost
//! or torn.
//!
//! The single-node test checks one disk's durability, because no other replica exists.
//! `POWER_CUTS` raises the number of cuts in both tests, as `make prove-power` does.

use anyhow::{Result, bail};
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
    in_clusters("power-cuts-of-one", wait::count_of("POWER_CUTS", CUTS)?, |cuts| {
        let mut chance = TestRng::new("the moments of the cuts");
        let builder =
            Cluster::builder("power-one").shipped_timeouts().nodes(1).seeds(0).with_lanes();
        let mut cluster = builder.on_power_disks().start()?;
        define(&cluster, 1)?;
        let promises = write_while(&mut cluster, |cluster, writers| {
            for _ in 0..cuts {
                wait_some(writers, &mut chance)?;
                cut(cluster, &[0], || tear(&mut chance))?;
            }
            writers.wait_progress()
        })?;
        verify(&cluster, &promises)?;
        cluster.finish()?;
        Ok(promises.acknowledged)
    })
}

/// Each cut hits one node or all three at once.
#[test]
fn three_nodes_keep_every_acknowledged_write_over_power_cuts() -> Result<()> {
    in_clusters("power-cuts-of-three", wait::count_of("POWER_CUTS", CUTS)?, |cuts| {
        let mut chance = TestRng::new("the moments and the victims of the cuts");
        let builder = Cluster::builder("power-three").shipped_timeouts().with_lanes();
        let mut cluster = builder.on_power_disks().start()?;
        define(&cluster, 3)?;
        let promises = write_while(&mut cluster, |cluster, writers| {
            for _ in 0..cuts {
                wait_some(writers, &mut chance)?;
                let victims = match chance.below(6) {
                    victim @ 0..3 => vec![victim],
                    _ => vec![0, 1, 2],
                };
                cut(cluster, &victims, || tear(&mut chance))?;
            }
            writers.wait_progress()
        })?;
        verify(&cluster, &promises)?;
        cluster.finish()?;
        Ok(promises.acknowledged)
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
    let builder = Cluster::builder("power-bug")
        .shipped_timeouts()
        .nodes(1)
        .seeds(0)
        .with_lanes()
        .set(PLANTED_BUG);
    let mut cluster = builder.on_power_disks().listed(&["testing.planted"]).start()?;
    define(&cluster, 1)?;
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

/// Spreads `cuts` over successive clusters. `run` returns its number of acknowledged writes.
fn in_clusters(name: &str, cuts: usize, mut run: impl FnMut(usize) -> Result<usize>) -> Result<()> {
    let mut ledger = Ledger::open(name)?;
    while ledger.done() < cuts {
        let more = CUTS_A_CLUSTER.min(cuts - ledger.done());
        let acknowledged = run(more)?;
        let figures = format!("cuts, {acknowledged} writes acknowledged, 0 lost");
        eprintln!("{name}: {more} {figures}");
        ledger.note(more, &figures)?;
    }
    Ok(())
}

fn wait_some(writers: &Writers, chance: &mut TestRng) -> Result<()> {
    writers.wait_acknowledged(1 + chance.below(WRITES_MAX))
}

fn tear(chance: &mut TestRng) -> Tear {
    *chance.of_these(&[Tear::Clean, Tear::Torn])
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
