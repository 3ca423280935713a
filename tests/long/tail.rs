//! Measures the latency that applications see while one node of three has a fault.
//!
//! `make bench-tail` prints the table of `docs/performance.md`.

use std::fs;
use std::net::IpAddr;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use harness::python::Python;
use harness::{Cluster, place, threads, wait};
use serde_json::Value;

const LOAD_SECONDS: &str = "20";
const BEFORE_FAULT: Duration = Duration::from_secs(4);
const LIMIT: Duration = Duration::from_mins(2);

#[derive(Debug, Clone, Copy)]
enum Fault {
    None,
    Restart,
    Crash,
    /// As after a power cut, no connection is closed.
    Silence,
    /// As under swapping, the node is never marked down.
    Stutter,
}

#[test]
#[ignore = "a benchmark; run by `make bench-tail`"]
fn latency_beside_a_faulty_node() -> Result<()> {
    let python = Python::with_starling()?;
    let mut cluster = Cluster::builder("tail")
        .nodes(3)
        .shipped_timeouts()
        .start_app(&["CREATE TABLE app.sets (k int PRIMARY KEY, items set<int>)"])?;
    let contact = cluster.addresses()[0];
    let arguments = [contact.to_string(), LOAD_SECONDS.to_owned()];
    println!("| fault | Rust | failed | Python | failed |\n| --- | --- | --- | --- | --- |");
    for fault in [Fault::None, Fault::Restart, Fault::Crash, Fault::Silence, Fault::Stutter] {
        let of_rust = measure(&mut cluster, fault, || run_bench(contact))?;
        let of_python = measure(&mut cluster, fault, || python.run("tail.py", &arguments, LIMIT))?;
        println!("| {fault:?} | {of_rust} | {of_python} |");
    }
    cluster.finish()
}

/// Returns the load's p99 and its number of failures, as two cells of a table.
fn measure(
    cluster: &mut Cluster,
    fault: Fault,
    load: impl FnOnce() -> Result<Value> + Send,
) -> Result<String> {
    let inject_later = || {
        sleep(BEFORE_FAULT);
        inject(cluster, fault)
    };
    let (outcome, ()) = threads::beside(|_| load(), inject_later)?;
    cluster.wait_ready()?;
    cluster.wait_equal()?;
    let p99 = outcome["p99_ms"].as_f64().ok_or_else(|| anyhow!("no p99 in {outcome}"))?;
    Ok(format!("{p99:.0} ms | {}", outcome["failures"]))
}

fn inject(cluster: &mut Cluster, fault: Fault) -> Result<()> {
    let node = cluster.node(2);
    let freeze = |milliseconds| {
        node.pause()?;
        sleep(Duration::from_millis(milliseconds));
        node.resume()?;
        sleep(Duration::from_millis(100));
        anyhow::Ok(())
    };
    match fault {
        Fault::None => return Ok(()),
        Fault::Silence => return freeze(12_000),
        Fault::Stutter => return (0..20).try_for_each(|_| freeze(500)),
        Fault::Restart => node.stop()?,
        Fault::Crash => node.kill()?,
    }
    sleep(Duration::from_secs(6));
    node.start()
}

fn run_bench(contact: IpAddr) -> Result<Value> {
    let report = tempfile::NamedTempFile::new()?;
    let mut bench = Command::new(place::binary()?);
    bench.args(["bench", &contact.to_string(), "--workload", "siblings", "--keys", "1000"]);
    bench.args(["--rate", "300", "--seconds", LOAD_SECONDS, "--json"]).arg(report.path());
    let output = wait::run(&mut bench, LIMIT)?;
    ensure!(report.path().metadata()?.len() > 0, "{output:?}");
    let mut report: Value = serde_json::from_slice(&fs::read(report.path())?)?;
    Ok(report["outcomes"][0].take())
}
