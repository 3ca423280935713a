//! Compares the CPU time per operation with that of another build.
//!
//! Both clusters are loaded at the same time, so that changes of the machine's speed affect both.
//! They also get the same rate. Otherwise one would form larger batches, and its memtables would
//! hold more versions of each row than the other's.

use anyhow::Result;
use harness::Cluster;
use harness::cluster::Builder;

use super::{WORKLOADS, bench, bench_each, builder, host, median, uncached};

const ROUNDS: usize = 5;
const SECONDS: [&str; 2] = ["--seconds", "5"];

/// Each cluster gets this share of the rate that one cluster reaches alone.
const RATE_SHARE: f64 = 0.33;

/// Prints this build's cost as a share of the baseline's, which must have merge tables and
/// conditional statements.
pub(super) fn compare(starling: &str, baseline: &str) -> Result<()> {
    let programs = [starling, baseline];
    compare_on(programs, builder, WORKLOADS, &SECONDS)?;
    println!("\nOn a data set larger than the cache:\n");
    let workloads = uncached::WORKLOADS.map(|(workload, _)| workload);
    compare_on(programs, uncached::small_caches, &workloads, &[SECONDS, uncached::ROWS].concat())
}

fn compare_on(
    [starling, baseline]: [&str; 2],
    builder: fn(&str) -> Builder,
    workloads: &[&str],
    options: &[&str],
) -> Result<()> {
    let alone = builder(starling).start()?;
    let mut rates = Vec::new();
    for workload in workloads {
        let saturated = bench(starling, &host(&alone), workload, options)?;
        rates.push((saturated.per_second * RATE_SHARE).ceil().to_string());
    }
    alone.finish()?;

    let clusters = [builder(starling).start()?, builder(baseline).start()?];
    let [own_host, other_host] = clusters.each_ref().map(host);
    println!("| workload | a second | CPU, relative to the baseline | rounds |");
    println!("| --- | --- | --- | --- |");
    for (workload, rate) in workloads.iter().zip(rates) {
        let options = [options, &["--rate", &rate]].concat();
        // One command runs all rounds, because each command fills the tables again.
        let run = |host: &str| bench_each(starling, host, &[*workload; ROUNDS], &options);
        let rounds: Vec<_> = std::thread::scope(|scope| {
            let other = scope.spawn(|| run(&other_host));
            let own = run(&own_host)?;
            let other = other.join().expect("a benchmark does not panic")?;
            anyhow::Ok(own.into_iter().zip(other).collect())
        })?;
        let ratios: Vec<_> = rounds.iter().map(|(own, other)| own.cpu_us / other.cpu_us).collect();
        let ratio = median(ratios.clone()).unwrap_or(f64::NAN);
        let reached = rounds.iter().map(|(own, other)| own.per_second.min(other.per_second));
        let reached = median(reached.collect()).unwrap_or(f64::NAN);
        println!("| {workload} | {reached:.0} of {rate} | {ratio:.2} | {ratios:.2?} |");
    }
    clusters.into_iter().try_for_each(Cluster::finish)
}
