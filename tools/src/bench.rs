//! `starling bench`: measures a cluster's performance under named workloads.
//!
//! ```text
//! create tables -> [fill] -> for each workload: run load between CPU samples, [verify] -> report
//! ```
//!
//! The benchmark uses a dedicated keyspace and does not drop it. Each operation is a prepared
//! statement routed to a replica of its row, as an application's driver would send it.

mod compare_and_set;
mod load;
mod points;
mod report;
mod times;
mod transfer;
mod workload;

use std::fs;
use std::num::{NonZeroU16, NonZeroU32};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use driver::ExecuteError;
use driver::types::Consistency;
use shell::Exit;
use shell::common::access::{AccessArgs, AccessError};
use shell::common::host::{CQL_PORT, Host};
use shell::common::screen::{data, note};
use tokio::runtime::Runtime;

use self::load::{Load, Pace};
use self::report::{Outcome, Report};
use self::workload::{Tables, Workload};
use crate::admin::{cpu_seconds, unreachable_nodes};

/// `starling bench`.
#[derive(Debug, Clone, clap::Args)]
pub struct BenchArgs {
    /// Contact points. The other nodes are discovered automatically.
    #[arg(value_name = "HOST[:PORT]", default_value = "127.0.0.1")]
    hosts: Vec<Host>,
    /// A contact point, instead of the arguments; may be repeated.
    #[arg(long, value_name = "HOST[:PORT]", conflicts_with = "hosts")]
    host: Vec<Host>,
    /// Workload to run; may be repeated.
    #[arg(long, value_enum, default_values = ["write", "read", "siblings"])]
    workload: Vec<Workload>,
    /// How long each workload runs.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    seconds: u32,
    /// Maximum number of concurrent operations.
    #[arg(long, value_name = "N", default_value = "64")]
    in_flight: NonZeroU16,
    /// Start N operations per second, whether or not earlier ones have finished. Queueing time
    /// counts as latency.
    #[arg(long, value_name = "N")]
    rate: Option<NonZeroU32>,
    /// Number of rows, or of accounts for `transfer`.
    #[arg(long, value_name = "N", default_value = "100000")]
    keys: NonZeroU32,
    /// Size of each row's value in bytes. Half of it is random.
    #[arg(long, value_name = "N", default_value = "200",
          value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    value_bytes: u32,
    /// Consistency level.
    #[arg(long = "consistency", visible_alias = "level", default_value = "QUORUM")]
    level: Consistency,
    /// Benchmark any CQL server: disallow sibling, merge and transfer workloads and do not use the
    /// admin port.
    #[arg(long)]
    plain: bool,
    /// Measure the CPU time of this local process instead of using node metrics; may be repeated.
    #[arg(long, value_name = "PID")]
    pid: Vec<u32>,
    /// Replication factor, used if the keyspace has to be created.
    #[arg(long, default_value = "3", value_parser = clap::value_parser!(u8).range(1..=16))]
    copies: u8,
    /// Write the results to this file as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Compare the results with those in this file.
    #[arg(long, value_name = "FILE")]
    compare: Option<PathBuf>,
    #[command(flatten)]
    access: AccessArgs,
}

/// Why the benchmark failed.
#[derive(Debug, thiserror::Error)]
enum BenchError {
    /// The cluster is unreachable, or the login failed.
    #[error(transparent)]
    Connect(AccessError),
    #[error(transparent)]
    Options(#[from] AccessError),
    #[error("cannot create the tables: {0}")]
    Prepare(#[from] ExecuteError),
    #[error("cannot fill the tables: {why}")]
    Fill { why: String },
    /// A sibling, merge or transfer workload was combined with `--plain`.
    #[error(
        "{workload}: needs {feature}, which --plain disables; choose other workloads with \
         --workload"
    )]
    NotPlain { workload: Workload, feature: &'static str },
    #[error("transfer: needs two accounts; set --keys to 2 or more")]
    OneAccount,
    /// The total of the balances has changed, or cannot be read.
    #[error("transfer: {why}")]
    Total { why: String },
    #[error("{workload}: no operation succeeded: {why}")]
    AllFailed { workload: Workload, why: String },
    #[error("{file}: {why}", file = file.display())]
    File { file: PathBuf, why: String },
    #[error("cannot start the load: {0}")]
    Runtime(#[from] std::io::Error),
}

/// Runs `starling bench`.
pub fn bench(args: &BenchArgs) -> Exit {
    match run(args) {
        Ok(text) if data(&text).is_ok() => Exit::Done,
        Ok(_) => Exit::Failed,
        Err(error) => {
            note(&error.to_string());
            match error {
                BenchError::Connect(_) => Exit::Unreachable,
                BenchError::Options(error) => error.exit(),
                _ => Exit::Failed,
            }
        }
    }
}

fn run(args: &BenchArgs) -> Result<String, BenchError> {
    let earlier = args.compare.as_deref().map(read).transpose()?;
    let runtime = Runtime::new()?;
    let builder = driver::Session::builder().consistency(args.level);
    let hosts = if args.host.is_empty() { &args.hosts } else { &args.host };
    let hosts: Vec<_> = hosts.iter().map(|host| host.at(CQL_PORT)).collect();
    let connected = runtime.block_on(args.access.resolve()?.connect(builder, &hosts));
    let (session, access) = connected.map_err(BenchError::Connect)?;
    access.warn_if_anonymous(&session);
    let special = args.workload.iter().find_map(|it| Some((*it, it.special_feature()?)));
    if let Some((workload, feature)) = special.filter(|_| args.plain) {
        return Err(BenchError::NotPlain { workload, feature });
    }
    if args.workload.contains(&Workload::Transfer) && args.keys.get() < 2 {
        return Err(BenchError::OneAccount);
    }
    let tables = Tables::prepare(session, &args.workload, args.copies, args.plain);
    let tables = runtime.block_on(tables)?;
    let nodes = match args.pid.as_slice() {
        [] if args.plain => Vec::new(),
        [] => runtime.block_on(tables.nodes())?,
        pids => pids.iter().map(|pid| format!("process {pid}")).collect(),
    };
    let unreachable =
        if args.pid.is_empty() { runtime.block_on(unreachable_nodes(&nodes)) } else { Vec::new() };
    if !unreachable.is_empty() {
        let list = unreachable.join(", ");
        note(&format!("warning: CPU time is not measured: cannot reach the admin port of {list}"));
    }
    let spent = |node: &str| match node.strip_prefix("process ") {
        Some(pid) => process_cpu_seconds(pid),
        None if unreachable.iter().any(|it| it == node) => None,
        None => cpu_seconds(node, &access),
    };
    let load = Arc::new(Load {
        tables,
        keys: args.keys.get(),
        value_bytes: args.value_bytes as usize,
        in_flight: args.in_flight.get(),
        next_seed: 0.into(),
    });
    note(&format!("filling {} rows", args.keys));
    let filled = runtime.block_on(load.fill(&args.workload));
    filled.map_err(|why| BenchError::Fill { why })?;
    let pace = args.rate.map_or(Pace::Closed, Pace::Open);
    let mut outcomes = Vec::new();
    for workload in &args.workload {
        note(&format!("{workload}: {} s", args.seconds));
        let before: Vec<_> = nodes.iter().map(|node| spent(node)).collect();
        let done =
            runtime.block_on(load.run(*workload, pace, Duration::from_secs(args.seconds.into())));
        if done.times.count() == 0 {
            let why = done.failure.unwrap_or_else(|| "no response arrived in time".to_owned());
            return Err(BenchError::AllFailed { workload: *workload, why });
        }
        let after = nodes.iter().map(|node| spent(node));
        let taken = before.into_iter().zip(after).map(|(before, after)| Some(after? - before?));
        let cpu = nodes.iter().cloned().zip(taken).collect();
        if *workload == Workload::Transfer {
            note(&format!("verifying the total of {} accounts", args.keys));
            let verified = runtime.block_on(load.tables.verify_total(load.keys));
            verified.map_err(|why| BenchError::Total { why })?;
        }
        let how = (args.level, args.in_flight, args.rate);
        outcomes.push(Outcome::new(*workload, how, &done, cpu));
    }
    let report = Report { outcomes };
    if let Some(file) = &args.json {
        let failed =
            |why: std::io::Error| BenchError::File { file: file.clone(), why: why.to_string() };
        shell::common::output_file::write(file, report.json().as_ref()).map_err(failed)?;
    }
    Ok(report.text(earlier.as_ref()))
}

fn read(file: &Path) -> Result<Report, BenchError> {
    let failed = |why: String| BenchError::File { file: file.to_owned(), why };
    let text = shell::common::json_file::read(file).map_err(|error| failed(error.to_string()))?;
    serde_json::from_slice(&text).map_err(|error| failed(error.to_string()))
}

/// Returns the CPU time of a local process, or `None` if the process does not exist.
fn process_cpu_seconds(pid: &str) -> Option<f64> {
    /// The unit of CPU times in `/proc` (`USER_HZ`), which does not depend on the machine.
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The command name may contain any character, and ends at the last parenthesis.
    let (_, fields) = stat.rsplit_once(')')?;
    let ticks = fields.split_ascii_whitespace().skip(11).take(2).map(str::parse::<f64>);
    Some(ticks.sum::<Result<f64, _>>().ok()? / TICKS_PER_SECOND)
}
