//! Compares the CPU time per operation with that of another build.
//!
//! Both clusters are loaded at the same time, so that changes of the machine's speed affect both.

use std::path::Path;

use anyhow::Result;

use super::nodes::Nodes;
use super::{bench, median};

const ROUNDS: usize = 5;
const SECONDS: [&str; 2] = ["--seconds", "5"];

/// The workloads that every release supports.
const WORKLOADS: [&str; 6] = ["write", "read", "siblings", "partition", "partition-mixed", "scan"];

/// Prints this build's cost as a share of the baseline's.
pub(super) fn compare(starling: &str, baseline: &str, home: &Path) -> Result<()> {
    let _clusters = [Nodes::start(starling, home, 1, &[])?, Nodes::start(baseline, home, 2, &[])?];
    println!("| workload | CPU, relative to the baseline | rounds |\n| --- | --- | --- |");
    for workload in WORKLOADS {
        let mut ratios = Vec::new();
        for _ in 0..ROUNDS {
            ratios.push(std::thread::scope(|scope| {
                let other = scope.spawn(|| bench(starling, "127.0.2.1", workload, &SECONDS));
                let own = bench(starling, "127.0.1.1", workload, &SECONDS)?;
                anyhow::Ok(own.cpu_us / other.join().expect("a benchmark does not panic")?.cpu_us)
            })?);
        }
        let ratio = median(ratios.clone()).unwrap_or(f64::NAN);
        println!("| {workload} | {ratio:.2} | {ratios:.2?} |");
    }
    Ok(())
}
