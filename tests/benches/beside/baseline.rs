//! Compares the workloads of `starling bench` that the mix lacks with those of another build.
//!
//! Both clusters are loaded at the same time, so that changes of the machine's speed affect both.
//! They also get the same rate. Otherwise one would form larger batches, and its memtables would
//! hold more versions of each row than the other's.

use anyhow::Result;
use harness::Cluster;

use super::{Cost, RATIO_MAX, bench, bench_each, builder, host, median};

const WORKLOADS: [&str; 5] = ["siblings", "partition", "partition-mixed", "scan", "hot-increment"];

const ROUNDS: usize = 5;
const SECONDS: [&str; 2] = ["--seconds", "5"];

/// Each cluster gets this share of the rate that one cluster reaches alone.
const RATE_SHARE: f64 = 0.33;

/// Prints this build's cost as a share of the baseline's. Returns the workloads that exceed
/// [`RATIO_MAX`].
pub(super) fn compare(starling: &str, baseline: &str) -> Result<Vec<String>> {
    let alone = builder(starling).start()?;
    let mut rates = Vec::new();
    for workload in WORKLOADS {
        let saturated = bench(starling, &host(&alone), workload, &SECONDS)?;
        rates.push((saturated.per_second * RATE_SHARE).ceil().to_string());
    }
    alone.finish()?;

    let clusters = [builder(starling).start()?, builder(baseline).start()?];
    let [own_host, other_host] = clusters.each_ref().map(host);
    println!("\n| workload | a second | CPU, relative to the baseline | rounds |");
    println!("| --- | --- | --- | --- |");
    let mut slower = Vec::new();
    for (workload, rate) in WORKLOADS.iter().zip(rates) {
        let options = [SECONDS, ["--rate", &rate]].concat();
        // One command runs all rounds, because each command fills the tables again.
        let run = |host: &str| bench_each(starling, host, &[*workload; ROUNDS], &options);
        let measure = || {
            std::thread::scope(|scope| {
                let other = scope.spawn(|| run(&other_host));
                let own = run(&own_host)?;
                let other = other.join().expect("a benchmark does not panic")?;
                anyhow::Ok(own.into_iter().zip(other))
            })
        };
        let mut rounds: Vec<_> = measure()?.collect();
        if !is_within_limit(&rounds) {
            // More rounds tell noise from a loss.
            rounds.extend(measure()?);
        }
        slower.extend((!is_within_limit(&rounds)).then(|| (*workload).to_owned()));
        let ratios: Vec<_> = rounds.iter().map(|(own, other)| own.cpu_us / other.cpu_us).collect();
        let ratio = total_ratio(&rounds);
        let reached = rounds.iter().map(|(own, other)| own.per_second.min(other.per_second));
        let reached = median(reached.collect()).unwrap_or(f64::NAN);
        println!("| {workload} | {reached:.0} of {rate} | {ratio:.2} | {ratios:.2?} |");
    }
    clusters.into_iter().try_for_each(Cluster::finish)?;
    Ok(slower)
}

/// The clusters flush and compact in different rounds, so only the totals are comparable.
fn total_ratio(rounds: &[(Cost, Cost)]) -> f64 {
    let own_us: f64 = rounds.iter().map(|(own, _)| own.cpu_us).sum();
    let other_us: f64 = rounds.iter().map(|(_, other)| other.cpu_us).sum();
    own_us / other_us
}

fn is_within_limit(rounds: &[(Cost, Cost)]) -> bool {
    total_ratio(rounds) <= RATIO_MAX
}
