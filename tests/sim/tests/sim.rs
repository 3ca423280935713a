//! Runs the simulation: one process per seed, with network splits, crashes, power cuts and lost
//! rows.
//!
//! Every failure is reproducible: `SEED=7 make sim` prints the nodes' logs and saves the trace.
//! `make sim SEEDS=1000` runs more seeds, and `make prove` runs ten thousand.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use server::faults::Fault;
use tests::place::scratch;
use tests::wait::count_of;

/// Default number of seeds. `SIM_SEEDS` overrides it.
const SEEDS: u64 = 300;

/// The first seed of the runs with conditional statements, and the default number of those runs.
const FIRST_CONDITIONAL: u64 = 1_000_001;
const CONDITIONAL_SEEDS: u64 = 72;

/// The same for the runs with secondary indexes.
const FIRST_INDEXED: u64 = 2_000_001;
const INDEXED_SEEDS: u64 = 60;

/// Seeds that are run twice.
const TWICE: [u64; 6] = [3, 11, 29, 42, FIRST_CONDITIONAL, FIRST_INDEXED];

/// A planted bug must be found by one of this many seeds.
const SEARCHED: u64 = 1_000;

/// The seed that last found each planted bug. Code changes alter what a seed does. If a seed no
/// longer finds its bug, the test searches again and prints the seed to record.
const RECORDED: &str = include_str!("../planted.txt");

/// Default number of rows in the staleness experiment. `STALENESS_ROWS` overrides it.
const STALENESS_ROWS: usize = 10_000;

/// The bugs that only the staleness experiment exposes, and the rows that suffice for any seed.
const STALENESS_BUGS: [Fault; 2] = [Fault::IgnoreLateAcks, Fault::IgnoreSilentReplicas];
const STALENESS_BUG_ROWS: &str = "1500";

/// The output of the simulator, and whether it succeeded.
struct Outcome {
    text: String,
    is_good: bool,
}

impl Outcome {
    /// Returns the summary line.
    fn last(&self) -> &str {
        self.text.lines().last().unwrap_or_default()
    }
}

fn sim(arguments: &[&str]) -> Result<Outcome> {
    let output = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    Ok(Outcome { text, is_good: output.status.success() })
}

#[expect(clippy::disallowed_methods, reason = "the user chooses the number of seeds")]
fn seeds_wanted(default: u64) -> Result<u64> {
    match std::env::var("SIM_SEEDS") {
        Ok(count) => count.parse().with_context(|| format!("SIM_SEEDS={count} is not a number")),
        Err(_) => Ok(default),
    }
}

#[test]
fn guarantees_hold_under_all_faults() -> Result<()> {
    check_seeds(1, seeds_wanted(SEEDS)?)
}

#[test]
fn conditional_statements_are_linearizable_under_all_faults() -> Result<()> {
    check_seeds(FIRST_CONDITIONAL, seeds_wanted(CONDITIONAL_SEEDS)?)
}

#[test]
fn indexed_queries_find_every_row_under_all_faults() -> Result<()> {
    check_seeds(FIRST_INDEXED, seeds_wanted(INDEXED_SEEDS)?)
}

fn check_seeds(first: u64, count: u64) -> Result<()> {
    let outcome = sim(&["--seeds", &format!("{first}-{}", first + count - 1)])?;
    ensure!(outcome.is_good, "{}", outcome.text);
    eprintln!("{}", outcome.last());
    Ok(())
}

#[test]
fn two_runs_of_a_seed_leave_one_trace_with_logs_and_without() -> Result<()> {
    let home = scratch("sim")?;
    let trace = |seed: u64, name: &str, more: &[&str]| -> Result<String> {
        let path = home.path().join(name);
        let written = path.to_str().context("the path is not UTF-8")?;
        sim(&[&["--seed", &seed.to_string(), "--trace", written], more].concat())?;
        read(&path)
    };
    for seed in TWICE {
        let (one, other) = (trace(seed, "one", &[])?, trace(seed, "other", &["--log", "info"])?);
        ensure!(one.lines().count() > 1_000, "the trace of seed {seed} is nearly empty");
        let first =
            one.lines().zip(other.lines()).enumerate().find(|(_, (one, other))| one != other);
        ensure!(one == other, "the runs of seed {seed} differ, from line {first:?}");
    }
    ensure!(
        trace(TWICE[0], "one", &[])? != trace(TWICE[1], "other", &[])?,
        "different seeds produced the same trace"
    );
    Ok(())
}

fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("no trace in {}", path.display()))
}

#[test]
fn staleness_views_predict_reads_at_one() -> Result<()> {
    let rows = count_of("STALENESS_ROWS", STALENESS_ROWS)?.to_string();
    let outcome = sim(&["--seed", "1", "--staleness", &rows])?;
    ensure!(outcome.is_good, "{}", outcome.text);
    eprintln!("{}", outcome.text);
    Ok(())
}

#[test]
fn planted_bugs_are_found() -> Result<()> {
    let mut missed = Vec::new();
    for (fault, bug) in Fault::BUGS {
        let found = if STALENESS_BUGS.contains(fault) { find_by_reads(bug) } else { find(bug) };
        match found? {
            Some(line) => eprintln!("{bug}: {line}"),
            None => missed.push(bug),
        }
    }
    ensure!(missed.is_empty(), "none of {SEARCHED} seeds has found {missed:?}");
    Ok(())
}

/// Returns the output line that reports a planted bug. Tries the recorded seed, then searches.
fn find(bug: &str) -> Result<Option<String>> {
    let mut first = 1;
    if let Some(seed) = recorded(bug)? {
        let number: u64 = seed.parse()?;
        first =
            [FIRST_INDEXED, FIRST_CONDITIONAL].into_iter().find(|it| *it <= number).unwrap_or(1);
        let outcome = sim(&["--seed", seed, "--planted", bug])?;
        if !outcome.is_good && outcome.last().contains("promises broken") {
            return Ok(Some(outcome.last().to_owned()));
        }
    }
    let seeds = format!("{first}-{}", first + SEARCHED - 1);
    let outcome = sim(&["--seeds", &seeds, "--search", "--planted", bug])?;
    let first = outcome.text.lines().next().unwrap_or_default();
    Ok(outcome.is_good.then(|| format!("(to be noted in tests/sim/planted.txt) {first}")))
}

/// Like [`find`], but runs the staleness experiment.
fn find_by_reads(bug: &str) -> Result<Option<String>> {
    let seed = recorded(bug)?.with_context(|| format!("no seed is recorded for {bug}"))?;
    let outcome = sim(&["--seed", seed, "--planted", bug, "--staleness", STALENESS_BUG_ROWS])?;
    let is_found = !outcome.is_good && outcome.last().contains("reads were stale");
    Ok(is_found.then(|| outcome.last().to_owned()))
}

fn recorded(bug: &str) -> Result<Option<&'static str>> {
    let mut lines = RECORDED.lines().filter(|line| !line.starts_with('#'));
    let line = lines.find_map(|line| line.strip_prefix(bug)?.strip_prefix(' '));
    let seed = line.map(str::trim);
    ensure!(seed.is_none_or(|seed| seed.parse::<u64>().is_ok()), "invalid seed for {bug:?}");
    Ok(seed)
}

#[test]
fn every_recorded_seed_is_of_a_bug_that_can_be_planted() {
    for line in RECORDED.lines().filter(|line| !line.starts_with('#')) {
        let is_of_line = |(_, bug): &(Fault, &str)| line.split(' ').next() == Some(bug);
        assert!(Fault::BUGS.iter().any(is_of_line), "{line}");
    }
}
