//! Compares the CPU time per operation with that of another build.
//!
//! Both clusters are loaded at the same time, so that changes of the machine's speed affect both.

use anyhow::Result;
use harness::Cluster;

use super::{WORKLOADS, bench, builder, host, median};

const ROUNDS: usize = 5;
const SECONDS: [&str; 2] = ["--seconds", "5"];

/// Prints this build's cost as a share of the baseline's, which must have merge tables and
/// conditional statements.
pub(super) fn compare(starling: &str, baseline: &str) -> Result<()> {
    let clusters = [builder(starling).start()?, builder(baseline).start()?];
    let hosts = clusters.each_ref().map(host);
    println!("| workload | CPU, relative to the baseline | rounds |\n| --- | --- | --- |");
    for workload in WORKLOADS {
        let mut ratios = Vec::new();
        for _ in 0..ROUNDS {
            ratios.push(std::thread::scope(|scope| {
                let other = scope.spawn(|| bench(starling, &hosts[1], workload, &SECONDS));
                let own = bench(starling, &hosts[0], workload, &SECONDS)?;
                anyhow::Ok(own.cpu_us / other.join().expect("a benchmark does not panic")?.cpu_us)
            })?);
        }
        let ratio = median(ratios.clone()).unwrap_or(f64::NAN);
        println!("| {workload} | {ratio:.2} | {ratios:.2?} |");
    }
    clusters.into_iter().try_for_each(Cluster::finish)
}
