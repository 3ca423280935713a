//! Runs many seeds, each in its own process, one process per core.
//!
//! Prints one line for each failing seed, then a summary. Without `--search`, it succeeds if no
//! seed fails. With `--search`, it stops and succeeds at the first seed that finds a violation.

use std::ops::RangeInclusive;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use parking_lot::Mutex;

use crate::figures::RunStats;
use crate::plan::Plan;
use crate::{Options, say};

/// The results of all seeds so far.
#[derive(Debug, Default)]
struct Outcomes {
    runs: u32,
    found: u32,
    sum: RunStats,
    /// The maximum CPU time, convergence time and memory of any seed.
    most: Duration,
    most_settled: Duration,
    most_mib: u64,
}

/// Runs the seeds and prints the results.
pub(crate) fn run(seeds: RangeInclusive<u64>, options: &Options) -> ExitCode {
    let (next, last) = (AtomicU64::new(*seeds.start()), *seeds.end());
    let (outcomes, is_over) = (Mutex::new(Outcomes::default()), AtomicBool::new(false));
    let work = || {
        while !is_over.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed > last {
                return;
            }
            if options.is_merging && !Plan::merges(seed) {
                continue;
            }
            let line = run_one(seed, options);
            let mut outcomes = outcomes.lock();
            let has_found = outcomes.note(&line, options.is_search);
            drop(outcomes);
            if has_found && !is_over.fetch_or(options.is_search, Ordering::Relaxed) {
                say(&line.unwrap_or_else(|error| format!("seed {seed}: {error:#}")), ());
            }
        }
    };
    thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        for _ in 0..cores {
            scope.spawn(work);
        }
    });
    let outcomes = outcomes.into_inner();
    let is_good = (outcomes.found > 0) == options.is_search;
    say(&outcomes.summary(), if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs one seed in a child process and returns its last line of output.
fn run_one(seed: u64, options: &Options) -> Result<String> {
    let mut program = Command::new(std::env::current_exe()?);
    program.args(["--seed", &seed.to_string()]);
    if let Some((_, bug)) = options.planted {
        program.args(["--planted", bug]);
    }
    let output = program.output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().last().context("the process printed nothing")?.to_owned())
}

impl Outcomes {
    /// Adds a run. Returns whether it failed; in a search, only a violated guarantee counts.
    fn note(&mut self, line: &Result<String>, is_search: bool) -> bool {
        self.runs += 1;
        let line = line.as_deref().unwrap_or_default();
        let Some(run) = RunStats::read(line) else {
            let has_found = !is_search || line.contains("promises broken");
            self.found += u32::from(has_found);
            return has_found;
        };
        self.most = self.most.max(run.cost);
        self.most_settled = self.most_settled.max(run.settled);
        self.most_mib = self.most_mib.max(run.memory_mib);
        self.sum.acknowledged += run.acknowledged;
        self.sum.statements += run.statements;
        self.sum.faults += run.faults;
        self.sum.stream = self.sum.stream + run.stream;
        self.sum.simulated += run.simulated;
        self.sum.cost += run.cost;
        false
    }

    fn summary(&self) -> String {
        let Self { runs, found, sum, most, most_mib, most_settled, .. } = self;
        let mean = sum.cost.checked_div(runs - found).unwrap_or_default();
        format!(
            "{runs} seeds, {found} found something: {} writes acknowledged, {} statements, \
             {} faults{}, {} s simulated, all equal within {} ms; a seed costs {} ms of CPU, \
             {} at most, and {most_mib} MiB at most",
            sum.acknowledged,
            sum.statements,
            sum.faults,
            sum.stream,
            sum.simulated.as_secs(),
            most_settled.as_millis(),
            mean.as_millis(),
            most.as_millis(),
        )
    }
}
