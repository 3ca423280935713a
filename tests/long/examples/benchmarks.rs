//! Runs the benchmark commands of the manual. They take minutes, so only `make prove-examples` runs
//! them.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::manual::{command_lines, examples};

use super::Reader;

/// The only command that is left out. It would compile RocksDB again, with other CPU flags.
const REBUILD: &str = "RUSTFLAGS= cargo build --release";

#[test]
#[ignore = "takes minutes; run by `make prove-examples`"]
fn the_benchmark_commands_report_their_workloads() -> Result<()> {
    let cluster = Cluster::builder("examples-benchmarks").start()?;
    let reader = Reader::new(&cluster)?;
    for example in examples::all()?.iter().filter(|it| it.runner() == Some(examples::BENCHMARKS)) {
        for line in command_lines(&example.text).iter().filter(|line| *line != REBUILD) {
            ensure!(line.starts_with("starling bench"), "{}: cannot run {line}", example.place());
            // 127.0.0.1 is the default, so every line needs the address of this cluster.
            let output =
                reader.sh(&format!("{} {}", line.replace(" 127.0.0.1", ""), reader.host))?;
            let workload = if line.contains("transfer") { "transfer" } else { "write" };
            ensure!(output.contains(workload), "{line}: {output}");
        }
    }
    cluster.finish()
}
