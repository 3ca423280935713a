//! Compares a cluster with its building blocks in one run: `make bench`.
//!
//! ```text
//! before:      [the warm-up of Cassandra, in `beside/cassandra.rs`]
//! each round:  raw echo · raw RocksDB · starling bench · [starling bench --plain on Cassandra]
//! afterwards:  the rounds on a data set larger than the cache, in `beside/uncached.rs`
//!              the rounds of an open and a secured cluster, in `beside/secured.rs`
//! ```
//!
//! A machine's speed varies from minute to minute, so every round runs every workload, and the
//! medians are printed. The setup is three nodes, replication factor 3, QUORUM, 200-byte values,
//! and an fsync before each acknowledgement.
//!
//! Environment variables: `STARLING` is the path of the binary. `CASSANDRA` is the address of a
//! node of a running Cassandra cluster, and `CASSANDRA_PIDS` lists the process ids of all its
//! nodes, separated by commas. With `BASELINE`, the path of another build, only the comparison in
//! `beside/baseline.rs` runs.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]
#![allow(
    clippy::disallowed_methods,
    reason = "a standalone benchmark uses the real clock and network"
)]

#[path = "beside/baseline.rs"]
mod baseline;
#[path = "beside/cassandra.rs"]
mod cassandra;
#[path = "beside/secured.rs"]
mod secured;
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
    let home = place::scratch("bench-raw")?;
    if let Ok(other) = env::var("BASELINE") {
        return baseline::compare(&starling, &other);
    }
    let mut costs = Costs::default();
    let database = Database::open(&home.path().join("raw"))?;
    let cassandra = Cassandra::from_environment();
    if let Some(cassandra) = &cassandra {
        cassandra.warm_up(&starling)?;
    }
    let cluster = builder(&starling).start()?;
    for round in 1..=ROUNDS {
        eprintln!("round {round} of {ROUNDS}");
        costs.note("echo", echo()?);
        costs.note("put", database.write()?);
        costs.note("get", database.read()?);
        for workload in WORKLOADS {
            costs.note(workload, bench(&starling, &host(&cluster), workload, &[])?);
        }
        if let Some(cassandra) = &cassandra {
            cassandra.measure(&starling, &mut costs)?;
        }
    }
    cluster.finish()?;
    uncached::measure(&starling, &mut costs)?;
    secured::measure(&starling, &mut costs)?;
    show(&costs);
    Ok(())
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
    println!("| | CPU for one | a second | beside |\n| --- | --- | --- | --- |");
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
        ("uncached write", "a write, data larger than the cache", Some(("write", "cached"))),
        ("uncached read", "a read, data larger than the cache", Some(("read", "cached"))),
        ("uncached partition", "ten rows, larger than the cache", Some(("partition", "cached"))),
        ("merge-write", "a write to a merge table", Some(("write", "LWW writes"))),
        ("merge-read", "a read of a merge table", Some(("read", "LWW reads"))),
        ("merge-batch", "a batch of 50 rows of a merge table", Some(("batch", "LWW batches"))),
        ("increment", "an increment", Some(("write", "LWW writes"))),
        ("hot-increment", "an increment of one hot counter", Some(("write", "LWW writes"))),
        ("cas", "a conditional write", Some(("write", "LWW writes"))),
        ("cassandra write", "a write, Cassandra", Some(("write", "Starling's"))),
        ("cassandra read", "a read, Cassandra", Some(("read", "Starling's"))),
        ("cassandra partition", "ten rows, Cassandra", Some(("partition", "Starling's"))),
        ("cassandra mixed", "the mix, Cassandra", Some(("partition-mixed", "Starling's"))),
        ("cassandra scan", "a scanned page, Cassandra", Some(("scan", "Starling's"))),
        ("cassandra cas", "a conditional write, Cassandra", Some(("cas", "Starling's"))),
        ("cassandra read-in", "20 keys with IN, Cassandra", Some(("read-in", "Starling's"))),
        ("cassandra slice", "a slice of 500 rows, Cassandra", Some(("slice", "Starling's"))),
        ("cassandra batch", "a batch of 50 rows, Cassandra", Some(("batch", "Starling's"))),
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
    let ran = command.output()?;
    ensure!(ran.status.success(), "{workloads:?}: {}", String::from_utf8_lossy(&ran.stderr));
    let report: Value = serde_json::from_slice(&std::fs::read(json.path())?)?;
    let cost = |outcome: &Value| {
        let per_second = outcome["per_second"].as_f64().context("an outcome has no per_second")?;
        Ok(Cost { cpu_us: outcome["cpu_us"].as_f64().unwrap_or(f64::NAN), per_second })
    };
    report["outcomes"].as_array().context("the report has no outcomes")?.iter().map(cost).collect()
}

/// Measures `count` operations in this process.
fn timed(count: u32, operations: impl FnOnce() -> Result<()>) -> Result<Cost> {
    let cpu_time =
        || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
    let (begun, cpu) = (wait::now(), cpu_time());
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
