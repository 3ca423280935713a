//! Benchmarks a running Cassandra cluster, after warming it up.
//!
//! The JVM compiles code while it runs, and a cold node uses several times the CPU of a warm one.
//! The workloads are therefore repeated until their cost stops falling.

use std::env;
use std::time::Duration;

use anyhow::Result;
use harness::wait;

use super::{Cost, Costs, bench, median};

/// The workloads that need no feature of Starling, and the names under which they are recorded.
const WORKLOADS: [(&str, &str); 9] = [
    ("write", "cassandra write"),
    ("read", "cassandra read"),
    ("partition", "cassandra partition"),
    ("partition-mixed", "cassandra mixed"),
    ("scan", "cassandra scan"),
    ("cas", "cassandra cas"),
    ("read-in", "cassandra read-in"),
    ("slice", "cassandra slice"),
    ("batch", "cassandra batch"),
];

/// How long each workload runs in one pass of the warm-up.
const PASS: [&str; 2] = ["--seconds", "10"];

/// No further pass starts after this time.
const WARM_UP_MAX: Duration = Duration::from_mins(20);

/// The number of passes whose median is compared with that of the passes before them.
const WINDOW: usize = 3;

/// A cost that falls by less than this share is steady.
const GAIN_MIN: f64 = 0.03;

/// A running Cassandra cluster.
pub(super) struct Cassandra {
    host: String,
    pids: Vec<String>,
}

impl Cassandra {
    /// Returns the cluster that `CASSANDRA` and `CASSANDRA_PIDS` name, if any.
    pub(super) fn from_environment() -> Option<Self> {
        let pids = env::var("CASSANDRA_PIDS").unwrap_or_default();
        let pids = pids.split(',').filter(|pid| !pid.is_empty()).map(str::to_owned).collect();
        Some(Self { host: env::var("CASSANDRA").ok()?, pids })
    }

    /// Repeats the workloads until all their costs are steady, or until the time limit.
    pub(super) fn warm_up(&self, starling: &str) -> Result<()> {
        let begun = wait::now();
        let mut histories = WORKLOADS.map(|_| Vec::new());
        while !histories.iter().all(|history| is_steady(history)) {
            if begun.elapsed() >= WARM_UP_MAX {
                println!("Cassandra was still warming up after {WARM_UP_MAX:?}.\n");
                break;
            }
            for ((workload, _), history) in WORKLOADS.iter().zip(&mut histories) {
                let Cost { cpu_us, per_second } = self.bench(starling, workload, &PASS)?;
                eprintln!("warming Cassandra: {workload}, {cpu_us:.0} µs, {per_second:.0}/s");
                // Without process ids the CPU time is unknown, so the elapsed time replaces it.
                history.push(if cpu_us.is_nan() { 1e6 / per_second } else { cpu_us });
            }
        }
        Ok(())
    }

    /// Runs one round, and adds its costs.
    pub(super) fn measure(&self, starling: &str, costs: &mut Costs) -> Result<()> {
        for (workload, name) in WORKLOADS {
            costs.note(name, self.bench(starling, workload, &[])?);
        }
        Ok(())
    }

    fn bench(&self, starling: &str, workload: &str, more: &[&str]) -> Result<Cost> {
        let mut options = [&["--plain"], more].concat();
        options.extend(self.pids.iter().flat_map(|pid| ["--pid", pid]));
        bench(starling, &self.host, workload, &options)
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
