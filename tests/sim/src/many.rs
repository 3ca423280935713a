//! Runs many seeds, each in its own process, one process per core.
//!
//! Prints one line for each failing seed and each incomplete scenario, then a summary.

use std::ops::RangeInclusive;
use std::process::{Command, ExitCode};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use crate::figures::RunStats;
use crate::plan::Plan;
use crate::scenarios::NotReached;
use crate::{Options, say};

/// How many seeds after the range are tried for a scenario that the range has not completed.
const LATER_SEEDS_MAX: usize = 4;

/// The results of all seeds so far.
#[derive(Debug, Default)]
struct Outcomes {
    runs: u32,
    found: u32,
    /// The scenarios that have run to their end.
    completed: Vec<Plan>,
    sum: RunStats,
    /// The maximum CPU time, convergence time and memory of any seed.
    most: Duration,
    most_settled: Duration,
    most_mib: u64,
}

/// Runs the seeds and prints the results.
pub(crate) fn run(seeds: RangeInclusive<u64>, options: &Options) -> ExitCode {
    let outcomes = Mutex::new(Outcomes::default());
    let planted: Vec<_> = options.planted.iter().flat_map(|(_, bug)| ["--planted", *bug]).collect();
    let run_seed = |seed: &u64| {
        let line = run_in_process(*seed, &planted);
        outcomes.lock().note(Plan::of(*seed), &line);
    };
    let scenarios =
        if options.needs_each_scenario { Plan::scenarios_after(*seeds.end()) } else { Vec::new() };
    on_all_cores(seeds.filter(|seed| !options.is_merging || Plan::merges(*seed)), run_seed);
    on_all_cores(scenarios.iter(), |(plan, later_seeds)| {
        let is_missing = |_: &&u64| !outcomes.lock().completed.contains(plan);
        later_seeds.iter().take(LATER_SEEDS_MAX).take_while(is_missing).for_each(run_seed);
    });

    let outcomes = outcomes.into_inner();
    let mut has_failed = outcomes.found > 0;
    for (plan, _) in scenarios.iter().filter(|(plan, _)| !outcomes.completed.contains(plan)) {
        say(&format!("no seed completes {plan:?}"), ());
        has_failed = true;
    }
    say(&outcomes.summary(), ExitCode::from(u8::from(has_failed)))
}

/// Calls `work` for each item.
pub(crate) fn on_all_cores<T: Send>(
    items: impl Iterator<Item = T> + Send,
    work: impl Fn(&T) + Sync,
) {
    find_on_all_cores(items, |item| {
        work(item);
        false
    });
}

/// Returns the first item that matches. The result does not depend on the number of cores.
pub(crate) fn find_on_all_cores<T: Send>(
    items: impl Iterator<Item = T> + Send,
    matches: impl Fn(&T) -> bool + Sync,
) -> Option<T> {
    let items = Mutex::new(items.enumerate());
    let found = Mutex::new(Vec::new());
    let work = || {
        while found.lock().is_empty() {
            let Some((index, item)) = items.lock().next() else { return };
            if matches(&item) {
                found.lock().push((index, item));
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    found.into_inner().into_iter().min_by_key(|(index, _)| *index).map(|(_, item)| item)
}

/// Runs one seed in a child process. Returns its last line of output, or why there is none.
pub(crate) fn run_in_process(seed: u64, options: &[&str]) -> String {
    let run =
        |program| Command::new(program).args(["--seed", &seed.to_string()]).args(options).output();
    match std::env::current_exe().and_then(run) {
        Ok(output) => match String::from_utf8_lossy(&output.stdout).lines().last() {
            Some(line) => line.to_owned(),
            None => format!("seed {seed} printed nothing: {}", output.status),
        },
        Err(error) => format!("cannot start seed {seed}: {error}"),
    }
}

impl Outcomes {
    /// Adds a run, and prints its line if it has failed or is incomplete.
    fn note(&mut self, plan: Plan, line: &str) {
        self.runs += 1;
        let Some(run) = RunStats::read(line) else {
            self.found += 1;
            return say(line, ());
        };
        if line.contains(NotReached::PREFIX) {
            say(&format!("{plan:?}, {line}"), ());
        } else if plan.is_scenario() && !self.completed.contains(&plan) {
            self.completed.push(plan);
        }
        self.most = self.most.max(run.cost);
        self.most_settled = self.most_settled.max(run.settled);
        self.most_mib = self.most_mib.max(run.memory_mib);
        self.sum.acknowledged += run.acknowledged;
        self.sum.statements += run.statements;
        self.sum.faults += run.faults;
        self.sum.stream = self.sum.stream + run.stream;
        self.sum.simulated += run.simulated;
        self.sum.cost += run.cost;
    }

    fn summary(&self) -> String {
        let Self { runs, found, sum, most, most_mib, most_settled, .. } = self;
        let mean = sum.cost.checked_div(runs - found).unwrap_or_default();
        format!(
            "{runs} seeds, {found} found something: {} writes acknowledged, {} statements, \
             {} faults{}, {} s simulated, all equal within {} ms; a seed costs {} ms of CPU, \
             {} at most, and {most_mib} MiB at most; {} scenarios completed",
            sum.acknowledged,
            sum.statements,
            sum.faults,
            sum.stream,
            sum.simulated.as_secs(),
            most_settled.as_millis(),
            mean.as_millis(),
            most.as_millis(),
            self.completed.len(),
        )
    }
}
