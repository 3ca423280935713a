//! Compares a cluster with its building blocks, with another build and with Cassandra:
//! `make bench`.
//!
//! ```text
//! saturated     raw echo, raw RocksDB and `starling bench` by turns, in rounds
//! secured       an open and a secured cluster                     `beside/secured.rs`
//! mix           the statements of everyday applications           `beside/mix.rs`
//! uncached      data sets that are larger than the cache          `beside/uncached.rs`
//! footprint     the bytes of a point on disk                      `beside/footprint.rs`
//! transactions  their cost in single `IF`s, and contention        `beside/transactions.rs`
//! ```
//!
//! A machine's speed varies from minute to minute. The first two parts therefore print the medians
//! of their rounds, and the others load their clusters at once (`beside/lockstep.rs`). The setup is
//! three nodes, replication factor 3, QUORUM, and an fsync before each acknowledgement.
//!
//! `STARLING` is the path of the binary, and `docs/performance.md` lists the other environment
//! variables. With `BASELINE`, `beside/baseline.rs` replaces the first two parts. With `CASSANDRA`,
//! the parts `mix`, `uncached` and `footprint` load that cluster too (`beside/cassandra.rs`).

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]
#![allow(
    clippy::disallowed_methods,
    reason = "a standalone benchmark uses the real clock and network"
)]

#[path = "beside/baseline.rs"]
mod baseline;
#[path = "beside/cassandra.rs"]
mod cassandra;
#[path = "beside/cpu.rs"]
mod cpu;
#[path = "beside/footprint.rs"]
mod footprint;
#[path = "beside/lockstep.rs"]
mod lockstep;
#[path = "beside/mix.rs"]
mod mix;
#[path = "beside/points.rs"]
mod points;
#[path = "beside/secured.rs"]
mod secured;
#[path = "beside/sstables.rs"]
mod sstables;
#[path = "beside/transactions.rs"]
mod transactions;
#[path = "beside/uncached.rs"]
mod uncached;

use std::collections::BTreeMap;
use std::env;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::Builder;
use harness::{Cluster, place, wait};
use rocksdb::{DB, Options, WriteBatch, WriteOptions};
use rustix::time::{ClockId, clock_gettime};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use self::cassandra::Cassandra;

const PARTS: [&str; 6] = ["saturated", "secured", "mix", "uncached", "footprint", "transactions"];

/// A workload fails if it takes more than this share of the baseline's CPU time.
const RATIO_MAX: f64 = 1.05;

/// No `starling bench` command is meant to take more than a minute.
const COMMAND_LIMIT: Duration = Duration::from_mins(5);

const ROUNDS: usize = 3;
const SECONDS: u32 = 10;
const KEYS: u32 = 30_000;
const IN_FLIGHT: u32 = 256;

/// A scan reads 1 000 rows, so fewer concurrent ones saturate the nodes.
const SCANS_IN_FLIGHT: u32 = 8;

/// The same holds for the other statements with many rows.
const MANY_ROWS_IN_FLIGHT: u32 = 24;

const WORKLOADS: &[&str] = &[
    "write",
    "read",
    "siblings",
    "partition",
    "partition-mixed",
    "scan",
    "merge-write",
    "merge-read",
    "increment",
    "hot-increment",
    "cas",
    "read-in",
    "slice",
    "batch",
    "merge-batch",
];

/// How many rows are written with one fsync.
const GROUP: u32 = 64;

/// The paths of the builds.
struct Programs {
    starling: String,
    baseline: Option<String>,
}

/// The CPU time per operation in microseconds, and the throughput.
#[derive(Debug, Clone, Copy)]
struct Cost {
    cpu_us: f64,
    per_second: f64,
}

/// The cost of each workload in each round.
#[derive(Debug, Default)]
struct Costs(BTreeMap<&'static str, Vec<Cost>>);

impl Costs {
    fn note(&mut self, name: &'static str, cost: Cost) {
        self.0.entry(name).or_default().push(cost);
    }

    fn median(&self, name: &str, of: impl Fn(&Cost) -> f64) -> Option<f64> {
        median(self.0.get(name)?.iter().map(of).collect())
    }

    /// The CPU cost of one workload relative to another, as the median of the per-round ratios.
    fn ratio(&self, name: &str, other: &str) -> Option<f64> {
        let pairs = self.0.get(name)?.iter().zip(self.0.get(other)?);
        median(pairs.map(|(one, other)| one.cpu_us / other.cpu_us).collect())
    }
}

fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

fn main() -> Result<()> {
    let starling =
        env::var("STARLING").context("set STARLING to the path of the starling binary")?;
    let programs = Programs { starling, baseline: env::var("BASELINE").ok() };
    let chosen = env::var("PARTS").unwrap_or_else(|_| PARTS.join(","));
    let is_known = chosen.split(',').all(|part| PARTS.contains(&part));
    ensure!(is_known, "PARTS={chosen}: choose among {}", PARTS.join(","));
    let cassandra = Cassandra::from_environment()?;
    let cassandra = cassandra.as_ref();
    let mut cold = cassandra;
    let mut slower = Vec::new();
    let mut missed = Vec::new();
    for part in chosen.split(',') {
        // Only these parts measure Cassandra's CPU time.
        if matches!(part, "mix" | "uncached") {
            cold.take().map(Cassandra::warm_up).transpose()?;
        }
        let begun = wait::now();
        match (part, &programs.baseline) {
            ("saturated", None) => show(&saturate(&programs.starling)?),
            ("saturated", Some(other)) => {
                slower.extend(baseline::compare(&programs.starling, other)?);
            }
            ("secured", None) => show(&secured::measure(&programs.starling)?),
            ("mix", _) => slower.extend(mix::compare(&programs, cassandra)?),
            ("uncached", _) => slower.extend(uncached::compare(&programs, cassandra)?),
            ("footprint", _) => footprint::measure(&programs, cassandra)?,
            ("transactions", _) => {
                slower.extend(transactions::compare(&programs)?);
                missed.extend(transactions::measure(&programs.starling)?);
            }
            _ => continue,
        }
        eprintln!("{part} took {} s", begun.elapsed().as_secs());
    }
    if !slower.is_empty() {
        let names = slower.join(", ");
        missed.push(format!("over {RATIO_MAX} times the baseline's CPU time: {names}"));
    }
    ensure!(missed.is_empty(), "{}", missed.join("; "));
    Ok(())
}

/// Runs one workload after the other, each as fast as the cluster can.
fn saturate(starling: &str) -> Result<Costs> {
    let home = place::scratch("bench-raw")?;
    let mut costs = Costs::default();
    let database = Database::open(&home.path().join("raw"))?;
    let cluster = builder(starling).start()?;
    for round in 1..=ROUNDS {
        eprintln!("round {round} of {ROUNDS}");
        costs.note("echo", echo()?);
        costs.note("put", database.write()?);
        costs.note("get", database.read()?);
        for workload in WORKLOADS {
            costs.note(workload, bench(starling, &host(&cluster), workload, &[])?);
        }
    }
    cluster.finish()?;
    Ok(costs)
}

/// Three nodes with the sizes of a playground on two cores. They may log any warning under load.
fn builder(program: &str) -> Builder {
    let sizes = ["store.cache_bytes=256MiB", "store.memtable_bytes=64MiB", "node.threads=1"];
    let builder = Cluster::builder("bench").program(Path::new(program)).listed(&[""]);
    sizes.into_iter().fold(builder, Builder::set)
}

fn host(cluster: &Cluster) -> String {
    cluster.addresses()[0].to_string()
}

fn show(costs: &Costs) {
    println!("\n| | CPU for one | a second | beside |\n| --- | --- | --- | --- |");
    let rows = [
        ("echo", "a message there and back, many at a time", None),
        ("put", "a row into RocksDB, 64 with one fsync", None),
        ("get", "a row out of RocksDB", None),
        ("write", "a write, three copies", Some(("put", "raw writes"))),
        ("read", "a read at QUORUM", Some(("get", "raw reads"))),
        ("siblings", "a read and a write with its context", Some(("put", "raw writes"))),
        ("partition", "the newest ten rows of a partition", Some(("read", "point reads"))),
        ("partition-mixed", "half writes, half such reads", Some(("read", "point reads"))),
        ("scan", "a scanned page of up to 1 000 rows", Some(("read", "point reads"))),
        ("read-in", "20 keys with IN", Some(("read", "point reads"))),
        ("slice", "a slice of 500 narrow rows", Some(("read", "point reads"))),
        ("batch", "a batch of 50 narrow rows of one partition", Some(("write", "writes"))),
        ("merge-write", "a write to a merge table", Some(("write", "LWW writes"))),
        ("merge-read", "a read of a merge table", Some(("read", "LWW reads"))),
        ("merge-batch", "a batch of 50 rows of a merge table", Some(("batch", "LWW batches"))),
        ("increment", "an increment", Some(("write", "LWW writes"))),
        ("hot-increment", "an increment of one hot counter", Some(("write", "LWW writes"))),
        ("cas", "a conditional write", Some(("write", "LWW writes"))),
        ("secured write", "a write with TLS and grants", Some(("open write", "open writes"))),
        ("secured read", "a read with TLS and grants", Some(("open read", "open reads"))),
        ("check", "the permission check of a statement", Some(("open read", "open reads"))),
        ("calm read", "a secured read, alone on the machine", None),
        ("flood read", "the same during a flood", Some(("calm read", "calm reads"))),
    ];
    for (name, text, beside) in rows {
        let Some(cpu_us) = costs.median(name, |cost| cost.cpu_us) else { continue };
        let per_second = costs.median(name, |cost| cost.per_second).unwrap_or_default();
        let beside = beside.and_then(|(other, text)| Some((costs.ratio(name, other)?, text)));
        let beside = beside.map_or_else(String::new, |(ratio, text)| format!("{ratio:.3} {text}"));
        println!("| {text} | {cpu_us:.2} µs | {per_second:.0} | {beside} |");
    }
}

/// Runs one workload of `starling bench`.
fn bench(starling: &str, host: &str, workload: &str, more: &[&str]) -> Result<Cost> {
    bench_each(starling, host, &[workload], more)?.pop().context("the report has no outcome")
}

/// Runs workloads in one `starling bench` command, and returns their costs in the same order.
fn bench_each(starling: &str, host: &str, workloads: &[&str], more: &[&str]) -> Result<Vec<Cost>> {
    let cost = |outcome: &Value| {
        let per_second = outcome["per_second"].as_f64().context("an outcome has no per_second")?;
        Ok(Cost { cpu_us: outcome["cpu_us"].as_f64().unwrap_or(f64::NAN), per_second })
    };
    bench_outcomes(starling, host, workloads, more)?.iter().map(cost).collect()
}

/// Like [`bench_each`], but returns the JSON of each workload.
fn bench_outcomes(
    starling: &str,
    host: &str,
    workloads: &[&str],
    more: &[&str],
) -> Result<Vec<Value>> {
    let in_flight = match workloads {
        _ if workloads.contains(&"scan") => SCANS_IN_FLIGHT,
        ["read-in" | "slice" | "batch" | "merge-batch", ..] => MANY_ROWS_IN_FLIGHT,
        _ => IN_FLIGHT,
    };
    let json = tempfile::NamedTempFile::new()?;
    let numbers = [("--seconds", SECONDS), ("--keys", KEYS), ("--in-flight", in_flight)];
    let mut command = Command::new(starling);
    command.args(["bench", host, "--json"]).arg(json.path()).args(more);
    command.args(workloads.iter().flat_map(|workload| ["--workload", workload]));
    for (flag, number) in numbers.iter().filter(|(flag, _)| !more.contains(flag)) {
        command.arg(flag).arg(number.to_string());
    }
    wait::output(&mut command, COMMAND_LIMIT)?;
    let report: Value = serde_json::from_slice(&std::fs::read(json.path())?)?;
    report["outcomes"].as_array().cloned().context("the report has no outcomes")
}

/// Measures `count` operations in this process.
fn timed(count: u32, operations: impl FnOnce() -> Result<()>) -> Result<Cost> {
    let cpu_time =
        || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
    let begun = wait::now();
    let cpu = cpu_time();
    operations()?;
    let cpu_us = cpu_time().saturating_sub(cpu).as_secs_f64() * 1e6 / f64::from(count);
    Ok(Cost { cpu_us, per_second: f64::from(count) / begun.elapsed().as_secs_f64() })
}

/// Echoes 200-byte messages over loopback, 64 at a time. The CPU time covers both ends.
fn echo() -> Result<Cost> {
    const BATCHES: u32 = 5_000;
    const BATCH: usize = 64 * 200;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    timed(BATCHES * 64, || {
        runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let address = listener.local_addr()?;
            let far = tokio::spawn(async move {
                let (mut stream, _) = listener.accept().await?;
                let mut bytes = vec![0; BATCH];
                while let Ok(count @ 1..) = stream.read(&mut bytes).await {
                    stream.write_all(&bytes[..count]).await?;
                }
                anyhow::Ok(())
            });
            let mut stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let mut bytes = vec![7; BATCH];
            for _ in 0..BATCHES {
                stream.write_all(&bytes).await?;
                stream.read_exact(&mut bytes).await?;
            }
            drop(stream);
            far.await?
        })
    })
}

/// A plain RocksDB database.
struct Database(DB);

impl Database {
    fn open(path: &Path) -> Result<Self> {
        let mut options = Options::default();
        options.create_if_missing(true);
        Ok(Self(DB::open(&options, path)?))
    }

    fn write(&self) -> Result<Cost> {
        let mut how = WriteOptions::default();
        how.set_sync(true);
        timed(KEYS / GROUP * GROUP, || {
            for group in 0..KEYS / GROUP {
                let mut batch = WriteBatch::default();
                (0..GROUP).for_each(|row| batch.put(key(group * GROUP + row), [7; 200]));
                self.0.write_opt(batch, &how)?;
            }
            Ok(())
        })
    }

    fn read(&self) -> Result<Cost> {
        timed(KEYS, || {
            for row in 0..KEYS {
                std::hint::black_box(self.0.get_pinned(key(row))?);
            }
            Ok(())
        })
    }
}

/// Returns a key for the row number, scattered over the key space.
fn key(row: u32) -> [u8; 16] {
    let number = u128::from(row).wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835);
    number.to_be_bytes()
}
