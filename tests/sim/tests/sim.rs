//! Runs the simulation: one process per seed, with network splits, crashes, power cuts and lost
//! rows.
//!
//! Every failure is reproducible: `SEED=7 make sim` prints the nodes' logs and saves the trace.
//! `make test` runs three seeds, and `make test-long` all other tests.
//! `make sim SEEDS=1000` runs more seeds, and `make prove` runs ten thousand.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::place::scratch;
use harness::wait::count_of;

/// A kind of run: its first seed, and the default number of seeds. `SIM_SEEDS` overrides that.
struct Seeds {
    first: usize,
    all: usize,
}

const PLAIN: Seeds = Seeds { first: 1, all: 300 };
const CONDITIONAL: Seeds = Seeds { first: 1_000_001, all: 72 };
const INDEXED: Seeds = Seeds { first: 2_000_001, all: 60 };
const CHANGES: Seeds = Seeds { first: 3_000_001, all: 54 };
const ROLLBACKS: Seeds = Seeds { first: 4_000_001, all: 48 };
const EXPIRY: Seeds = Seeds { first: 5_000_001, all: 45 };
const SICK_DISKS: Seeds = Seeds { first: 9_000_001, all: 8 };
const VIEWS: Seeds = Seeds { first: 6_000_001, all: 42 };
const TWINS: Seeds = Seeds { first: 7_000_001, all: 48 };
const STAMPS: Seeds = Seeds { first: 8_000_001, all: 16 };
const WRITE_CLOCKS: Seeds = Seeds { first: 10_000_001, all: 6 };
const WITHOUT_CONTEXT: Seeds = Seeds { first: 11_000_001, all: 8 };
const DROPPED: Seeds = Seeds { first: 12_000_001, all: 14 };
const UNTIL: Seeds = Seeds { first: 13_000_001, all: 14 };
const ERASURES: Seeds = Seeds { first: 14_000_001, all: 8 };
const TRANSACTIONS: Seeds = Seeds { first: 15_000_001, all: 54 };

/// Default number of rows in the staleness experiment. `STALENESS_ROWS` overrides it.
const STALENESS_ROWS: usize = 10_000;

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

#[test]
fn a_few_seeds_keep_the_guarantees() -> Result<()> {
    [PLAIN, CONDITIONAL, CHANGES].iter().try_for_each(|seeds| seeds.check(1, &[]))
}

#[test]
fn two_runs_of_a_seed_leave_one_trace_with_logs_and_without() -> Result<()> {
    repeated_trace(3).map(drop)
}

#[test]
fn stale_missing_and_unknown_seeds_fail_the_check() -> Result<()> {
    let home = scratch("sim-planted")?;
    let path = home.path().join("planted.txt");
    // Seed 1 has no consumer of the change stream.
    std::fs::write(&path, "trim_silently 1\nno_such_bug 1\n")?;
    let outcome = sim(&["--check", path.to_str().context("the path is not UTF-8")?])?;
    for part in ["trim_silently", "reuse_dot", "no_such_bug", "make planted"] {
        ensure!(!outcome.is_good && outcome.last().contains(part), "{}", outcome.text);
    }
    Ok(())
}

#[test]
fn guarantees_hold_under_all_faults() -> Result<()> {
    PLAIN.check_all()
}

#[test]
fn conditional_statements_are_linearizable_under_all_faults() -> Result<()> {
    CONDITIONAL.check_all()
}

#[test]
fn transactions_are_strictly_serializable_under_all_faults() -> Result<()> {
    TRANSACTIONS.check_all()
}

#[test]
fn indexed_queries_find_every_row_under_all_faults() -> Result<()> {
    INDEXED.check_all()
}

#[test]
fn a_sick_disk_fails_no_write() -> Result<()> {
    SICK_DISKS.check_all()
}

#[test]
fn views_equal_their_tables_under_all_faults() -> Result<()> {
    VIEWS.check_all()
}

#[test]
fn consumers_get_every_change_under_all_faults() -> Result<()> {
    CHANGES.check_all()
}

#[test]
fn copies_do_not_harm_the_live_cluster() -> Result<()> {
    TWINS.check_all()
}

#[test]
fn rolled_back_disks_lose_no_write() -> Result<()> {
    ROLLBACKS.check_all()
}

#[test]
fn paused_and_stale_replicas_undo_no_write() -> Result<()> {
    STAMPS.check_all()
}

#[test]
fn timestamps_neither_freeze_nor_stay_ahead() -> Result<()> {
    WRITE_CLOCKS.check_all()
}

#[test]
fn a_statement_without_a_context_has_its_whole_effect_or_none() -> Result<()> {
    WITHOUT_CONTEXT.check_all()
}

#[test]
fn a_truncate_or_drop_is_undone() -> Result<()> {
    DROPPED.check_all()
}

#[test]
fn a_table_is_restored_as_it_was_at_a_time() -> Result<()> {
    UNTIL.check_all()
}

#[test]
fn an_erasure_leaves_no_removed_value() -> Result<()> {
    ERASURES.check_all()
}

#[test]
fn time_series_are_purged_and_no_row_returns() -> Result<()> {
    EXPIRY.check_all()
}

#[test]
fn each_seed_has_a_trace_of_its_own() -> Result<()> {
    let traces = [11, 29, 42, CONDITIONAL.first, INDEXED.first, CHANGES.first].map(repeated_trace);
    let traces = traces.into_iter().collect::<Result<Vec<_>>>()?;
    ensure!(traces[0] != traces[1], "different seeds produced the same trace");
    Ok(())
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
    let outcome = sim(&["--check", concat!(env!("CARGO_MANIFEST_DIR"), "/planted.txt")])?;
    ensure!(outcome.is_good, "{}", outcome.text);
    eprintln!("{}", outcome.last());
    Ok(())
}

impl Seeds {
    /// The simulator adds later seeds for the scenarios that these do not complete.
    fn check_all(&self) -> Result<()> {
        self.check(count_of("SIM_SEEDS", self.all)?.max(1), &["--each-scenario"])
    }

    fn check(&self, count: usize, options: &[&str]) -> Result<()> {
        let seeds = format!("{}-{}", self.first, self.first + count - 1);
        let outcome = sim(&[&["--seeds", &seeds], options].concat())?;
        ensure!(outcome.is_good, "{}", outcome.text);
        eprint!("{}", outcome.text);
        Ok(())
    }
}

/// Runs a seed with logs and without, and returns its trace if both runs have the same one.
fn repeated_trace(seed: usize) -> Result<String> {
    let home = scratch("sim")?;
    let trace = |name: &str, more: &[&str]| -> Result<String> {
        let path = home.path().join(name);
        let written = path.to_str().context("the path is not UTF-8")?;
        sim(&[&["--seed", &seed.to_string(), "--trace", written], more].concat())?;
        std::fs::read_to_string(&path).with_context(|| format!("no trace in {written}"))
    };
    let (one, other) = (trace("one", &[])?, trace("other", &["--log", "info"])?);
    ensure!(one.lines().count() > 1_000, "the trace of seed {seed} is nearly empty");
    let first = one.lines().zip(other.lines()).enumerate().find(|(_, (one, other))| one != other);
    ensure!(one == other, "the runs of seed {seed} differ, from line {first:?}");
    Ok(one)
}
