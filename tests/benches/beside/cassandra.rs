//! A running Cassandra cluster, and its warm-up.
//!
//! The JVM compiles code while it runs, and a cold node uses several times the CPU of a warm one.
//! The workloads of the mix are therefore repeated until their cost stops falling.

use std::env;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use harness::wait;

use super::cpu;
use super::lockstep::{self, Side};
use super::median;
use super::mix::{self, TURN_MAX, WORKLOADS};

/// The default of `WARM_UP_S`. No further pass starts after this time.
const WARM_UP_MAX: Duration = Duration::from_mins(20);

/// The number of passes whose median is compared with that of the passes before them.
const WINDOW: usize = 3;

/// A cost that falls by less than this share is steady.
const GAIN_MIN: f64 = 0.03;

/// A running Cassandra cluster.
#[derive(Clone)]
pub(super) struct Cassandra {
    pub(super) nodes: Vec<IpAddr>,
    pids: String,
}

impl Cassandra {
    /// Returns the cluster that `CASSANDRA` and `CASSANDRA_PIDS` name, if any.
    pub(super) fn from_environment() -> Result<Option<Self>> {
        let Ok(nodes) = env::var("CASSANDRA") else { return Ok(None) };
        let nodes = nodes.split(',').map(str::parse).collect::<Result<_, _>>();
        let nodes = nodes.context("CASSANDRA must list IP addresses, separated by commas")?;
        let pids = env::var("CASSANDRA_PIDS").context("set CASSANDRA_PIDS to the process ids")?;
        Ok(Some(Self { nodes, pids }))
    }

    /// Repeats the workloads until all their costs are steady, or until the time limit.
    pub(super) fn warm_up(&self) -> Result<()> {
        let mut sides = [Side::cassandra(self)?];
        mix::set_up(&mut sides, "lww")?;
        let limit = wait::duration_of("WARM_UP_S", WARM_UP_MAX)?;
        let begun = wait::now();
        let mut histories = WORKLOADS.map(|_| Vec::new());
        while !histories.iter().all(|history| is_steady(history)) {
            if begun.elapsed() >= limit {
                println!("\nCassandra was still warming up after {limit:?}.");
                break;
            }
            for (workload, history) in WORKLOADS.iter().zip(&mut histories) {
                let cpu_us = lockstep::measure(&mut sides, workload, 2 * TURN_MAX)?.cpu_us(0);
                eprintln!("warming Cassandra: {}, {cpu_us:.0} µs", workload.name);
                history.push(cpu_us);
            }
        }
        Ok(())
    }

    /// Returns the CPU time of all nodes. Unlike Starling's, they have no metric for it.
    pub(super) fn cpu_seconds(&self) -> Result<f64> {
        let seconds: Result<f64> = self.pids.split(',').map(cpu::process_seconds).sum();
        seconds.context("CASSANDRA_PIDS")
    }
}

/// Returns whether the costs of successive passes have stopped falling.
fn is_steady(history: &[f64]) -> bool {
    let mut medians = history.rchunks_exact(WINDOW).filter_map(|window| median(window.to_vec()));
    match (medians.next(), medians.next()) {
        (Some(latest), Some(before)) => latest > before * (1.0 - GAIN_MIN),
        _ => false,
    }
}
