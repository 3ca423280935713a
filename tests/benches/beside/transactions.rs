//! The cost of transactions, alone and under contention, and what they add to a single `IF`.

use std::time::Duration;

use anyhow::{Context as _, Result};
use harness::Cluster;

use super::lockstep::{self, Draw, Request, Side, Workload, bigint};
use super::mix::{self, SMALL, TURN_MAX};
use super::{Programs, bench_outcomes, builder, host};

const TABLE: &str = "accounts (k bigint PRIMARY KEY, balance bigint)";
const UPDATE: &str = "UPDATE $.accounts SET balance = balance + 1 WHERE k = ? IF balance >= 0";
const ACCOUNTS: usize = 20_000;

const PASSES: u32 = 5;

/// The limit of a single `IF` is narrow, so its comparison with the baseline takes longer.
const BASELINE_TIME: Duration = Duration::from_secs(20);

const OPEN: Workload = Workload::new("accounts", SMALL, |draw| {
    Request::prepared("INSERT INTO $.accounts (k, balance) VALUES (?, 0)", [bigint(draw.number)])
});

/// Each workload with the number of its partitions. All windows have equally many partitions.
const WORKLOADS: [(u32, Workload); 5] = [
    (1, Workload::new("one IF", SMALL, |draw| Request::prepared(UPDATE, key(draw.number)))),
    (2, Workload::new("2 partitions", SMALL / 2, |draw| transaction(draw, 2))),
    (3, Workload::new("3 partitions", SMALL / 3, |draw| transaction(draw, 3))),
    (8, Workload::new("8 partitions", SMALL / 8, |draw| transaction(draw, 8))),
    (32, Workload::new("32 partitions", SMALL / 32, |draw| transaction(draw, 32))),
];

const CONTENDED: [&str; 6] = ["--in-flight", "50", "--keys", "10", "--seconds", "20"];

/// Compares the mix's `IF` with the baseline's, if there is one. Returns its name if it is slower.
pub(super) fn compare(programs: &Programs) -> Result<Vec<String>> {
    if programs.baseline.is_none() {
        return Ok(Vec::new());
    }
    let mut sides = Side::start(programs, builder)?;
    sides.iter_mut().try_for_each(|side| side.define("lww", &[mix::NAMES]))?;
    lockstep::fill(&mut sides, &mix::CONDITIONAL, 0..ACCOUNTS)?;
    let slower = lockstep::compare("one IF", &mut sides, &[mix::CONDITIONAL], 1, BASELINE_TIME)?;
    sides.into_iter().try_for_each(Side::finish)?;
    Ok(slower)
}

/// Prints two tables for this build. Returns the limits that it has missed.
pub(super) fn measure(starling: &str) -> Result<Vec<String>> {
    let mut sides =
        Side::start(&Programs { starling: starling.to_owned(), baseline: None }, builder)?;
    let mut missed = measure_sizes(&mut sides)?;
    missed.extend(measure_contention(starling, sides[0].cluster()?)?);
    sides.into_iter().try_for_each(Side::finish)?;
    Ok(missed)
}

fn measure_sizes(sides: &mut [Side]) -> Result<Vec<String>> {
    sides[0].define("lww", &[TABLE])?;
    lockstep::fill(sides, &OPEN, 0..ACCOUNTS)?;
    let workloads = WORKLOADS.map(|(_, workload)| workload);
    // The first requests create the decision groups and start the terms of the proposers.
    workloads.iter().try_for_each(|workload| lockstep::fill(sides, workload, 0..500))?;
    let usages = lockstep::take_turns("transactions", sides, &workloads, PASSES, TURN_MAX)?;

    let head = ["without contention", "CPU of all nodes", "relative to one IF", "limit"];
    lockstep::print_head(&head.map(str::to_owned));
    let single_us = usages[0].cpu_us(0);
    println!("| {} | {single_us:.0} µs | | |", workloads[0].name);
    let mut missed = Vec::new();
    for ((partitions, workload), usage) in WORKLOADS.iter().zip(&usages).skip(1) {
        let name = workload.name;
        let cpu_us = usage.cpu_us(0);
        let ratio = cpu_us / single_us;
        let limit = 2 * partitions + 1;
        println!("| {name} | {cpu_us:.0} µs | {ratio:.1} | {limit} |");
        if ratio > f64::from(limit) {
            missed.push(format!("{name} take over {limit} times the CPU time of one IF"));
        }
    }
    Ok(missed)
}

fn measure_contention(starling: &str, cluster: &Cluster) -> Result<Option<String>> {
    let outcomes = bench_outcomes(starling, &host(cluster), &["transfer"], &CONTENDED)?;
    let outcome = outcomes.first().context("the report has no outcome")?;
    let number = |name: &str| outcome[name].as_f64().with_context(|| format!("no {name}"));
    let sent = number("operations")? + number("failures")?;
    let fewest = number("fewest_applied")?;
    lockstep::print_head(&["50 clients on 10 accounts", "result"].map(str::to_owned));
    println!("| applied transfers a second | {:.0} |", number("applied_per_second")?);
    println!("| p50 | {:.0} ms |\n| p99 | {:.0} ms |", number("p50_ms")?, number("p99_ms")?);
    println!("| failed | {:.1} % |", number("failures")? * 100.0 / sent);
    println!("| failed with Overloaded | {:.1} % |", number("overloaded")? * 100.0 / sent);
    println!("| fewest applied transfers of a client | {fewest:.0} |");
    Ok((fewest < 1.0).then(|| "a client has applied no transfer".to_owned()))
}

/// The requests of a window have consecutive numbers, so no two of them share an account.
fn transaction(draw: &Draw, partitions: usize) -> Request {
    let rows = (0..partitions).map(|index| key(draw.number * partitions + index)).collect();
    Request::Batch { is_logged: true, statement: UPDATE, rows }
}

fn key(number: usize) -> Vec<Vec<u8>> {
    vec![bigint(number % ACCOUNTS)]
}
