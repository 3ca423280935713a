//! Deterministic simulation: complete nodes in one thread, on a simulated network, clock and disk.
//!
//! ```text
//! main ─ many ──> one process per seed, on all cores
//!      ├ planted > the seeds that find the planted bugs
//!      ├ run  ──> turmoil   : one runtime per host, one clock
//!      │          fabric    : connections, with tracing, cuts, duplication and reordering
//!      │          host      : server::node::run_on over store::simulated
//!      │          writer    : a client, through the CQL port
//!      │          conditional : the clients of conditional statements and transactions
//!      │          indexed   : the clients of the runs with secondary indexes
//!      │          changes   : the clients of the runs with the change stream
//!      │          session   : the connections of such clients
//!      │          tables    : the tables and their guarantees
//!      │          form      : regular or static columns
//!      │          plan      : the focus of a seed
//!      │          chaos     : the fault schedule
//!      │          faults    : how each fault is injected and healed
//!      │          members   : membership and replication changes
//!      │          scenarios : scripted fault sequences that random faults rarely produce
//!      │          staleness : an experiment that checks the staleness views
//!      │          copies    : inspection of the disks
//!      │          ledger    : the clients' history, checked by harness::checkers
//!      └ scale ─> experiments on large clusters
//! ```
//!
//! Each seed runs in its own process, because the randomness that libraries use (std hash maps,
//! chitchat) must be seeded before its first use; see `entropy`. `tests/sim/tests/sim.rs` runs many
//! seeds.
//!
//! Invariant: two runs of one seed produce the same trace, byte for byte.

mod changes;
mod chaos;
mod client;
mod conditional;
mod copies;
mod entropy;
mod fabric;
mod faults;
mod figures;
mod form;
mod host;
mod indexed;
mod ledger;
mod many;
mod members;
mod plan;
mod planted;
mod record;
mod run;
mod scale;
mod scenarios;
mod session;
mod staleness;
mod tables;
mod tls;
mod writer;

use std::io::Write as _;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use server::faults::Fault;

use crate::planted::Bug;
use crate::scale::Experiment;

/// Command-line options.
#[derive(Debug, Clone, Default)]
struct Options {
    /// The seed, which determines the whole run.
    seed: u64,
    /// A range of seeds to run instead, each in its own process.
    seeds: Option<RangeInclusive<u64>>,
    /// A file with the seeds of the planted bugs, to check or to renew instead.
    check: Option<PathBuf>,
    renew: Option<PathBuf>,
    /// Whether to run only those seeds of the range that have merge tables and counters.
    is_merging: bool,
    /// Whether each scenario of the range's workload must complete, if necessary in a later seed.
    needs_each_scenario: bool,
    /// The bug to plant in the nodes.
    planted: Option<Bug>,
    /// The number of rows of the staleness experiment, which then replaces the ordinary run.
    staleness: Option<u32>,
    /// An experiment on a large cluster, which then replaces the ordinary run.
    scale: Option<Experiment>,
    /// The file to write the trace to.
    trace: Option<PathBuf>,
    /// Filter for the nodes' logs, such as `debug`. Logged errors are always checked.
    log: Option<String>,
}

const USAGE: &str = "--seed N [--trace FILE] [--log FILTER] [--planted BUG] [--staleness ROWS] | \
                     --seeds FIRST-LAST [--merging] [--each-scenario] [--planted BUG] | \
                     --check FILE | --renew FILE | --balance NODES | --cluster NODES";

impl Options {
    fn read(mut words: impl Iterator<Item = String>) -> Result<Self> {
        let mut options = Self { seed: 1, ..Self::default() };
        while let Some(word) = words.next() {
            let mut value = || words.next().with_context(|| format!("{word} needs a value"));
            match word.as_str() {
                "--seed" => options.seed = value()?.parse()?,
                "--seeds" => options.seeds = Some(range(&value()?)?),
                "--check" => options.check = Some(value()?.into()),
                "--renew" => options.renew = Some(value()?.into()),
                "--merging" => options.is_merging = true,
                "--each-scenario" => options.needs_each_scenario = true,
                "--planted" => options.planted = Some(planted_bug(&value()?)?),
                "--staleness" => options.staleness = Some(value()?.parse()?),
                "--balance" => options.scale = Some(Experiment::Balance(value()?.parse()?)),
                "--cluster" => options.scale = Some(Experiment::Cluster(value()?.parse()?)),
                "--trace" => options.trace = Some(value()?.into()),
                "--log" => options.log = Some(value()?),
                _ => bail!("unknown option {word}; usage: {USAGE}"),
            }
        }
        ensure!(
            options.seeds.is_none() || options.staleness.is_none(),
            "--staleness runs one seed: use --seed"
        );
        Ok(options)
    }
}

fn range(words: &str) -> Result<RangeInclusive<u64>> {
    let (first, last) = words.split_once('-').context("seeds are given as FIRST-LAST")?;
    Ok(first.parse()?..=last.parse()?)
}

fn planted_bug(name: &str) -> Result<Bug> {
    let found = Fault::BUGS.iter().copied().find(|(_, bug)| *bug == name);
    found.with_context(|| format!("unknown bug {name}: tests/sim/planted.txt lists them"))
}

fn main() -> ExitCode {
    let options = match Options::read(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(error) => return say(&format!("sim: {error:#}"), ExitCode::from(2)),
    };
    let outcome = match &options {
        Options { check: Some(path), .. } => planted::check(path),
        Options { renew: Some(path), .. } => planted::renew(path),
        Options { scale: Some(experiment), .. } => {
            entropy::follow(options.seed);
            experiment.run()
        }
        Options { seeds: Some(seeds), .. } => return many::run(seeds.clone(), &options),
        _ => return run_one(&options),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => say(&format!("sim: {error:#}"), ExitCode::FAILURE),
    }
}

fn run_one(options: &Options) -> ExitCode {
    let seed = options.seed;
    entropy::follow(seed);
    let shown = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        shown(panic);
        // A panic in a task would otherwise go unnoticed.
        say(&format!("SEED={seed} make sim: a node panicked"), ());
        std::process::exit(1);
    }));
    match run::run(options) {
        Ok(figures) => say(&format!("seed {seed}: {figures}"), ExitCode::SUCCESS),
        Err(error) => say(&format!("SEED={seed} make sim: {error:#}"), ExitCode::FAILURE),
    }
}

/// Prints a line, and ignores a closed stdout.
fn say<T>(line: &str, outcome: T) -> T {
    let _ = writeln!(std::io::stdout(), "{line}");
    outcome
}
