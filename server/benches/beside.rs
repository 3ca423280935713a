//! Compares a cluster with its building blocks in one run: `make bench`.
//!
//! ```text
//! each round:  raw echo · raw RocksDB · starling bench · [starling bench --plain on Cassandra]
//! afterwards:  the rounds of an open and a secured cluster, in `beside/secured.rs`
//! ```
//!
//! A machine's speed varies from minute to minute, so every round runs every workload, and the
//! medians are printed. The setup is three nodes, replication factor 3, QUORUM, 200-byte values,
//! and an fsync before each acknowledgement.
//!
//! Environment variables: `STARLING` is the path of the binary. `CASSANDRA` is the address of a
//! node of a running Cassandra cluster, and `CASSANDRA_PIDS` lists the process ids of all its
//! nodes, separated by commas.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]
#![allow(
    clippy::disallowed_methods,
    reason = "a standalone benchmark uses the real clock and network"
)]

#[path = "beside/secured.rs"]
mod secured;

use std::collections::BTreeMap;
use std::env;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rocksdb::{DB, Options, WriteBatch, WriteOptions};
use serde_json::Value;
use starling_server::clock::{Stopwatch, cpu_time};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const ROUNDS: usize = 5;
const SECONDS: u32 = 4;
const KEYS: u32 = 30_000;
const IN_FLIGHT: u32 = 256;

const WORKLOADS: &[&str] =
    &["write", "read", "siblings", "merge-write", "merge-read", "increment", "hot-increment"];
/// The names under which the first workloads are recorded for the program in `BASELINE`. It skips
/// the others, because it may not have merge tables.
const BASELINE_WORKLOADS: &[&str] = &["baseline write", "baseline read", "baseline siblings"];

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
        let mut all: Vec<f64> = self.0.get(name)?.iter().map(of).collect();
        all.sort_by(f64::total_cmp);
        all.get(all.len() / 2).copied()
    }

    /// The CPU cost of one workload relative to another, as the median of the per-round ratios.
    fn ratio(&self, name: &str, other: &str) -> Option<f64> {
        let pairs = self.0.get(name)?.iter().zip(self.0.get(other)?);
        let mut ratios: Vec<f64> = pairs.map(|(one, other)| one.cpu_us / other.cpu_us).collect();
        ratios.sort_by(f64::total_cmp);
        ratios.get(ratios.len() / 2).copied()
    }
}

fn main() -> Result<()> {
    let starling =
        env::var("STARLING").context("set STARLING to the path of the starling binary")?;
    let home = tempfile::tempdir()?;
    let mut costs = Costs::default();
    let database = Database::open(&home.path().join("raw"))?;
    let baseline = env::var("BASELINE").ok();
    let mut programs = vec![(starling.as_str(), WORKLOADS)];
    programs.extend(baseline.as_deref().map(|program| (program, BASELINE_WORKLOADS)));
    let mut running = None;
    for round in 1..=ROUNDS {
        eprintln!("round {round} of {ROUNDS}");
        costs.note("echo", echo()?);
        costs.note("put", database.write()?);
        costs.note("get", database.read()?);
        for (program, names) in &programs {
            // Two programs need the same addresses, so each is started for its turn.
            if running.is_none() || baseline.is_some() {
                drop(running.take());
                running = Some(Playground::start(program, &home.path().join(names[0]))?);
            }
            for (name, workload) in names.iter().zip(WORKLOADS) {
                costs.note(name, bench(&starling, "127.0.0.1", workload, &[])?);
            }
        }
        programs.reverse();
        let Ok(cassandra) = env::var("CASSANDRA") else { continue };
        let pids = env::var("CASSANDRA_PIDS").unwrap_or_default();
        let pids = pids.split(',').filter(|pid| !pid.is_empty());
        let more: Vec<&str> =
            ["--plain"].into_iter().chain(pids.flat_map(|pid| ["--pid", pid])).collect();
        costs.note("cassandra write", bench(&starling, &cassandra, "write", &more)?);
        costs.note("cassandra read", bench(&starling, &cassandra, "read", &more)?);
    }
    drop(running);
    secured::measure(&starling, &home.path().join("secured"), &mut costs)?;
    show(&costs);
    Ok(())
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
        ("merge-write", "a write to a merge table", Some(("write", "LWW writes"))),
        ("merge-read", "a read of a merge table", Some(("read", "LWW reads"))),
        ("increment", "an increment", Some(("write", "LWW writes"))),
        ("hot-increment", "an increment of one hot counter", Some(("write", "LWW writes"))),
        ("baseline write", "a write, baseline", Some(("write", "this build's"))),
        ("baseline read", "a read, baseline", Some(("read", "this build's"))),
        ("baseline siblings", "a read and a write, baseline", Some(("siblings", "this build's"))),
        ("cassandra write", "a write, Cassandra", Some(("write", "Starling's"))),
        ("cassandra read", "a read, Cassandra", Some(("read", "Starling's"))),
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

/// Starts three nodes, which run until their standard input is closed.
struct Playground(Child);

impl Playground {
    fn start(starling: &str, dir: &Path) -> Result<Self> {
        let mut command = Command::new(starling);
        command.args(["playground", "--dir"]).arg(dir).stdin(Stdio::piped()).stdout(Stdio::null());
        let nodes = Self(command.stderr(Stdio::null()).spawn().context("the playground")?);
        for _ in 0..120 {
            let status = Command::new(starling)
                .arg("status")
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status()?;
            if status.success() {
                return Ok(nodes);
            }
            std::thread::sleep(Duration::from_millis(250));
        }
        bail!("the playground is not ready after 30 s")
    }
}

impl Drop for Playground {
    fn drop(&mut self) {
        // `wait` closes the standard input, which stops the nodes.
        let _ = self.0.wait();
    }
}

/// Runs one workload of `starling bench`.
fn bench(starling: &str, host: &str, workload: &str, more: &[&str]) -> Result<Cost> {
    let json = tempfile::NamedTempFile::new()?;
    let numbers = [("--seconds", SECONDS), ("--keys", KEYS), ("--in-flight", IN_FLIGHT)];
    let mut command = Command::new(starling);
    command.args(["bench", host, "--workload", workload, "--json"]).arg(json.path()).args(more);
    for (flag, number) in numbers.iter().filter(|(flag, _)| !more.contains(flag)) {
        command.arg(flag).arg(number.to_string());
    }
    let ran = command.output()?;
    ensure!(ran.status.success(), "{workload}: {}", String::from_utf8_lossy(&ran.stderr));
    let report: Value = serde_json::from_slice(&std::fs::read(json.path())?)?;
    let figure = |name: &str| report["outcomes"][0][name].as_f64();
    let per_second = figure("per_second").context("the report has no per_second field")?;
    Ok(Cost { cpu_us: figure("cpu_us").unwrap_or(f64::NAN), per_second })
}

/// Measures `count` operations in this process.
fn timed(count: u32, operations: impl FnOnce() -> Result<()>) -> Result<Cost> {
    let (stopwatch, cpu) = (Stopwatch::start(), cpu_time());
    operations()?;
    let cpu_us = cpu_time().saturating_sub(cpu).as_secs_f64() * 1e6 / f64::from(count);
    Ok(Cost { cpu_us, per_second: f64::from(count) / stopwatch.elapsed().as_secs_f64() })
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
