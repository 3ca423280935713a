//! The life of a cluster: real nodes, the public commands, and all features at once.
//!
//! ```text
//! round        a few operations, one of them a backup, and then a checkpoint
//! operation    what an operator does (`operations`), often during a fault (`faults`);
//!              it also undoes mistakes (`undo`) and erases values (`erasure`)
//! load         bursts, a trickle and silence (`load`), on the tables of `tables`;
//!              two clients transfer money in transactions (`harness::bank`)
//! checkpoint   every replica equals the model, and so does the restored backup (`checks`)
//! ```
//!
//! An exit of a node fails the test, as does a warning in a log that no fault explains. So does a
//! run in which a background job has never worked (`jobs`), or in which no blocks were packed.
//!
//! `LIFE_S` sets the duration. `LIFE_SEED` replays a seed, with the same tables, operations and
//! faults but different timing. `LIFE_SET` gives all nodes one more setting. `LIFE_ONLY` names
//! the only operations beside the backups, such as `Salvage,Erase`.

mod checks;
mod deck;
mod erasure;
mod faults;
mod jobs;
mod load;
mod operations;
mod snapshots;
mod tables;
mod undo;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::{Cluster, TestRng, admin, wait};
use serde_json::json;

use jobs::IdleJobs;
use load::Load;
use operations::Operator;

const DURATION: Duration = Duration::from_mins(5);
const SHORT_DURATION: Duration = Duration::from_mins(2);

/// A slow machine may need this much longer until everything has happened once.
const OVERTIME: Duration = Duration::from_mins(10);

/// The three seeds are always members. The other nodes join and leave.
const SEEDS: usize = 3;
const NODES: usize = 5;

/// The seed whose disk can be full. The others keep a real file system.
const FILLABLE: usize = 1;

/// These make the work of days fit into minutes.
const SETTINGS: [&str; 8] = [
    "cluster.partitions=32",
    "gc.age=60s",
    "gc.age_min=10s",
    "repair.interval=2s",
    "repair.scrub_interval=2min",
    "counters.receipt_age=20s",
    "cdc.bytes_max=3MiB",
    "moves.settle=1s",
];

#[test]
fn every_replica_and_backup_equals_the_model_throughout() -> Result<()> {
    let duration = wait::duration_of("LIFE_S", DURATION)?;
    live(|elapsed, missing| {
        ensure!(missing.is_empty() || elapsed < duration + OVERTIME, "never seen: {missing:?}");
        Ok(missing.is_empty() && elapsed >= duration)
    })
}

/// This life has the same checks, but ends before every operation and job has had its turn.
#[test]
fn a_short_life_equals_the_model() -> Result<()> {
    live(|elapsed, _| Ok(elapsed >= SHORT_DURATION))
}

/// Runs rounds until `is_over` accepts the elapsed time and the list of what has not happened yet.
fn live(is_over: impl Fn(Duration, &[String]) -> Result<bool>) -> Result<()> {
    let mut random = TestRng::asked_for("LIFE_SEED", "the life")?;
    let setting = std::env::var_os("LIFE_SET");
    let mut cluster = start(setting.as_ref().and_then(|it| it.to_str()))?;
    let load = Load::create(&cluster, &mut random)?;
    let mut operator = Operator::new(&load, random)?;
    let mut idle_jobs = IdleJobs::all();
    let began = wait::now();
    loop {
        load.run_while(|| {
            for operation in operator.plan_round() {
                eprintln!("{:>5} s: {operation:?}", began.elapsed().as_secs());
                let outcome = operator
                    .execute(&mut cluster, operation)
                    .and_then(|()| checks::after_operation(&mut cluster, &load));
                // If a node has exited, that is the cause of any other failure.
                cluster.wait_ready().and(outcome).with_context(|| format!("in {operation:?}"))?;
                idle_jobs.update(&cluster)?;
            }
            Ok(())
        })?;
        eprintln!("{:>5} s: checkpoint", began.elapsed().as_secs());
        let outcome = checks::checkpoint(&mut cluster, &load, &operator.take_backup()?);
        cluster.wait_ready().and(outcome).context("at a checkpoint")?;
        idle_jobs.update(&cluster)?;
        let missing = [idle_jobs.names(), operator.unused(), load.never_succeeded()].concat();
        eprintln!("not seen yet: {missing:?}");
        if is_over(began.elapsed(), &missing)? {
            checks::expect_packed(&cluster)?;
            return cluster.finish();
        }
    }
}

/// The planted bug: one replica loses one row, without a write or a log line.
#[test]
fn the_checks_find_a_row_that_only_one_replica_has_lost() -> Result<()> {
    let mut cluster = start(Some("testing.forgets=true"))?;
    let load = Load::create(&cluster, &mut TestRng::of(1))?;
    checks::after_operation(&mut cluster, &load)?;
    let key = 7_i32.to_be_bytes();
    let last_replica = cluster.addresses()[cluster.replicas_of(&key)?[2]];
    let row = json!({
        "keyspace": "app", "table": "archive_merge", "keys": [hex::encode(key)], "rows_each": 1,
    });
    admin::change(last_replica, "testing/forget", &row)?;
    let error = checks::after_operation(&mut cluster, &load).err().context("nothing was found")?;
    ensure!(format!("{error:#}").contains("lost (7, 0)"), error);
    cluster.finish()
}

fn start(setting: Option<&str>) -> Result<Cluster> {
    let mut builder = Cluster::builder("life")
        .shipped_timeouts()
        .without_lag()
        .nodes(NODES)
        .behind_proxies()
        .with_sickness(FILLABLE)
        .under(&["env", jobs::LOG_LEVELS])
        .listed(&snapshots::WARNINGS)
        .listed(&["joined as an additional member"]) // A replaced disk.
        // Outages delay the background jobs.
        .listed(&["purging is behind", "anti-entropy is behind"])
        .listed(&["corrupted message from a peer", "testing.forgets"]);
    for setting in SETTINGS.into_iter().chain(setting) {
        builder = builder.set(setting);
    }
    // The machines differ. The small ones flush and compact often, and their rows exceed the cache.
    for (node, lanes) in [1, 2, 1, 3, 1].into_iter().enumerate() {
        builder = builder.set_on(node, &format!("store.commit_lanes={lanes}"));
    }
    for node in [1, 4] {
        builder = builder.set_on(node, "store.cache_bytes=8MiB");
        builder = builder.set_on(node, "store.memtable_bytes=4MiB");
    }
    builder.start_first(SEEDS + 1)
}
