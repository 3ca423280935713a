//! Checks and renews `tests/sim/planted.txt`, which has a seed for each planted bug.
//!
//! Invariant: a seed counts only if it violates a guarantee with its bug, and passes without it.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use server::faults::Fault;

use crate::figures::RunStats;
use crate::many::{find_on_all_cores, on_all_cores, run_in_process};
use crate::plan::Plan;
use crate::say;

const HEADER: &str = "# Each planted bug, and a seed that finds it. `make planted` renews them.";

/// The distance between the first seeds of two workloads.
const WORKLOAD_SEEDS: u64 = 1_000_000;

/// A search tries this many seeds with the plan of the stale seed, and then the others among the
/// first `SEARCHED` seeds of its workload.
const SEARCHED_ALIKE: usize = 64;
const SEARCHED: usize = 1_000;

/// Fails unless the file has a working seed for each planted bug, and nothing else.
pub(crate) fn check(path: &Path) -> Result<()> {
    let seeds = read(path)?;
    let mut stale: Vec<_> = Trials::default().stale(&seeds).iter().map(|(_, name)| *name).collect();
    let is_unknown = |name: &&str| Fault::BUGS.iter().all(|(_, bug)| bug != name);
    stale.extend(seeds.keys().map(String::as_str).filter(is_unknown));
    ensure!(stale.is_empty(), "stale or missing seeds of {stale:?}: run `make planted`");
    say(&format!("all {} planted bugs are found", Fault::BUGS.len()), Ok(()))
}

/// Replaces the stale seeds in the file. A bug that is not found keeps its seed, and is an error.
pub(crate) fn renew(path: &Path) -> Result<()> {
    let mut seeds = read(path)?;
    let trials = Trials::default();
    let stale = trials.stale(&seeds);
    let mut missed = Vec::new();
    write(path, &seeds)?;
    for &bug @ (_, name) in &stale {
        let candidates = candidates(seeds.get(name).copied().unwrap_or(1));
        let Some(seed) = find_on_all_cores(candidates, |seed| trials.finds(bug, *seed)) else {
            missed.push(name);
            continue;
        };
        say(&format!("{name}: found by seed {seed}"), ());
        seeds.insert(name.to_owned(), seed);
        // An interrupted search keeps its results.
        write(path, &seeds)?;
    }
    ensure!(missed.is_empty(), "no seed finds {missed:?}: each needs a scenario");
    let count = Fault::BUGS.len();
    say(&format!("all {count} planted bugs are found, {} by new seeds", stale.len()), Ok(()))
}

/// A planted bug and its name.
pub(crate) type Bug = (Fault, &'static str);

/// The recorded seeds, by the names of their bugs.
type Seeds = BTreeMap<String, u64>;

/// Runs seeds with planted bugs.
#[derive(Default)]
struct Trials {
    /// Whether a seed passes without a bug, by the seed and its options. Many bugs share a seed.
    passed: Mutex<BTreeMap<(u64, &'static [&'static str]), bool>>,
}

impl Trials {
    /// Returns the bugs that have no working seed.
    fn stale(&self, seeds: &Seeds) -> Vec<Bug> {
        let stale = Mutex::new(Vec::new());
        on_all_cores(Fault::BUGS.iter().copied(), |&bug @ (_, name)| {
            if !seeds.get(name).is_some_and(|seed| self.finds(bug, *seed)) {
                say(&format!("{name}: the seed is stale or missing"), ());
                stale.lock().push(bug);
            }
        });
        stale.into_inner()
    }

    fn finds(&self, (fault, name): Bug, seed: u64) -> bool {
        let (options, violation): (&[&str], _) = match fault {
            Fault::IgnoreLateAcks | Fault::IgnoreSilentReplicas => {
                (&["--staleness", "1500"], "reads were stale")
            }
            Fault::ReuseDot => (&[], "same dot with different contents"),
            _ => (&[], "promises broken"),
        };
        run_in_process(seed, &[options, &["--planted", name]].concat()).contains(violation)
            && self.passes(seed, options)
    }

    fn passes(&self, seed: u64, options: &'static [&'static str]) -> bool {
        if let Some(has_passed) = self.passed.lock().get(&(seed, options)) {
            return *has_passed;
        }
        let line = run_in_process(seed, options);
        let has_passed = RunStats::read(&line).is_some();
        if !has_passed {
            say(&format!("without a planted bug: {line}"), ());
        }
        self.passed.lock().insert((seed, options), has_passed);
        has_passed
    }
}

/// Returns the seeds that may replace a stale one, beginning with those of its scenario or focus.
fn candidates(stale: u64) -> impl Iterator<Item = u64> {
    let first = stale - stale % WORKLOAD_SEEDS + 1;
    let kind = |seed| (Plan::of(seed), Plan::merges(seed));
    let alike = (first..first + WORKLOAD_SEEDS).filter(|seed| kind(*seed) == kind(stale));
    let alike: Vec<u64> = alike.take(SEARCHED_ALIKE).collect();
    let others: Vec<u64> = (first..).take(SEARCHED).filter(|seed| !alike.contains(seed)).collect();
    alike.into_iter().chain(others)
}

fn read(path: &Path) -> Result<Seeds> {
    let file = path.display();
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {file}"))?;
    let entry = |line: &str| {
        let (name, seed) = line.split_once(' ')?;
        Some((name.to_owned(), seed.parse().ok()?))
    };
    text.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| entry(line).with_context(|| format!("{file}: expected BUG SEED, not {line:?}")))
        .collect()
}

fn write(path: &Path, seeds: &Seeds) -> Result<()> {
    let line = |(_, name): &Bug| Some(format!("{name} {}\n", seeds.get(*name)?));
    let lines: String = Fault::BUGS.iter().filter_map(line).collect();
    std::fs::write(path, format!("{HEADER}\n{lines}"))
        .with_context(|| format!("cannot write {}", path.display()))
}
