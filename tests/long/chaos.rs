//! Five real nodes, four writers, and a fault every five seconds. After healing, no acknowledged
//! write is lost and all replicas of every row are equal.
//!
//! `CHAOS_S` overrides the duration of 20 seconds. `CHAOS_SEED` replays an earlier seed, with the
//! same faults and statements but different timing.

mod faults;
pub(crate) mod load;
pub(crate) mod settle;

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, TestRng, log, wait};

use faults::Nemesis;
use load::Load;

/// How long the writers write.
const TIME: Duration = Duration::from_secs(20);

/// Interval between the starts of two faults.
const FAULT_EVERY: Duration = Duration::from_secs(5);

/// Duration of a fault.
const FAULT_LASTS: Duration = Duration::from_secs(4);

const NODES: usize = 5;

#[test]
fn nothing_acknowledged_is_lost_and_all_replicas_are_equal_after_chaos() -> Result<()> {
    let time = wait::duration_of("CHAOS_S", TIME)?;
    let mut chance = TestRng::asked_for("CHAOS_SEED", "the chaos")?;
    let builder = Cluster::builder("chaos")
        .shipped_timeouts()
        .nodes(NODES)
        .behind_proxies()
        .listed(log::PEER_LOSS);
    let mut cluster = builder.start()?;
    cluster.define(load::DEFINITIONS)?;
    let load = Load::new(cluster.addresses(), &mut chance);
    let mut nemesis = Nemesis::new(chance);
    let wrong = load.run_while(|| {
        let begun_at = wait::now();
        let mut rounds = 0;
        while begun_at.elapsed() < time {
            let fault_at = wait::now();
            nemesis.strike(&mut cluster)?;
            thread::sleep(FAULT_LASTS.saturating_sub(fault_at.elapsed()));
            nemesis.relent(&mut cluster)?;
            rounds += 1;
            thread::sleep(FAULT_EVERY.saturating_sub(fault_at.elapsed()));
        }
        ensure!(rounds > 0, "there were no faults");
        Ok(())
    })?;
    ensure!(wrong.is_empty(), "while there were faults: {wrong:#?}");
    nemesis.heal(&mut cluster)?;
    let healed_at = wait::now();
    cluster.wait_equal()?;
    eprintln!("all replicas are equal {:?} after the network has healed", healed_at.elapsed());
    settle::check(&cluster, &load)?;
    cluster.finish()
}
