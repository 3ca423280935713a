//! Background work follows the changes, not the size of the data. `make prove-size` runs these
//! tests.
//!
//! `SIZE_ROWS` sets the rows per node, and `SIZE_MISSED` those that a node misses. Counts of rows
//! are asserted. CPU times and rates are only printed.

pub(crate) mod clients;
mod outage;

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::commands::command_on;
use harness::trend::{Tolerance, ensure_flat};
use harness::{Cluster, Consistency, Node, admin, place, wait};

use self::clients::{Clients, TABLE};
use crate::soak::report::directory_bytes;

/// Makes flushes and compactions frequent, so that five minutes show the trend of the disk usage.
const SMALL_MEMTABLES: &str = "store.memtable_bytes=16MiB";

/// Anti-entropy keeps a hash for at most a quarter of the wait. With longer rounds it reads every
/// written row and falls behind, so that its journal grows up to `repair.journal_bytes`.
const SHORT_ROUNDS: &str = "repair.interval=2s";

/// How long a replica may lack a write.
const COMPLETE_WITHIN: Duration = Duration::from_mins(1);

/// The limit of anything that reads all rows.
const ALL_ROWS_WITHIN: Duration = Duration::from_mins(30);

/// Polling uses some of the CPU that is being measured.
const LOOK_EVERY: Duration = Duration::from_millis(500);

const WRITES_PER_SECOND: u32 = 2_000;

/// More writes a second than any cluster accepts, so the clients never pause.
const FULL_SPEED: u32 = 10_000_000;

#[test]
#[ignore = "loads millions of rows: make prove-size"]
fn repair_streaming_and_index_builds_keep_up() -> Result<()> {
    let rows = u32::try_from(wait::count_of("SIZE_ROWS", 500_000)?)?;
    let missed = u32::try_from(wait::count_of("SIZE_MISSED", 1_000_000)?)?;
    let builder = Cluster::builder("size").shipped_timeouts().nodes(4);
    let builder = builder.set_on(0, "testing.forget_hints=true");
    let mut cluster = builder.listed(&["testing.forget_hints"]).start_first(3)?;
    cluster.define_app(3, &[TABLE])?;
    let clients = Clients::connect(cluster.addresses()[0])?;
    let begun = wait::now();
    clients.fill(rows)?;
    eprintln!("{rows} rows a node were written in {:.0?}", begun.elapsed());
    catches_up(&cluster, "the load")?;
    clients.overwriting(rows, WRITES_PER_SECOND, || {
        stays_complete(&cluster)?;
        a_lone_write_spreads(&mut cluster)?;
        cluster.node(0).set("testing.forget_hints=false");
        outage::crashes(&mut cluster, &clients)
    })?;
    // Up to half of the missed writes change a row, and the others add one.
    let first = rows.saturating_sub(missed / 2);
    let rows = first + missed;
    outage::misses(&mut cluster, &clients, first..rows, FULL_SPEED)?;
    builds_an_index(&cluster, rows)?;
    restores(&cluster, rows)?;
    grows(&mut cluster, rows)?;
    cluster.finish()
}

#[test]
#[ignore = "runs for five minutes: make prove-size"]
fn the_disk_usage_of_expiring_rows_levels_off() -> Result<()> {
    // On a small machine, the nodes fall behind until they have slowed the client down.
    let builder = Cluster::builder("expiring")
        .shipped_timeouts()
        .listed(&["purging is behind", "anti-entropy is behind"]);
    let cluster = builder
        .set("gc.age=30s")
        .set(SMALL_MEMTABLES)
        .set(SHORT_ROUNDS)
        .start_app(&[&format!("{TABLE} AND default_time_to_live = 10")])?;
    levels_off(&cluster, |clients, watch| clients.inserting(10_000, watch))?;
    cluster.finish()
}

#[test]
#[ignore = "runs for five minutes: make prove-size"]
fn the_disk_usage_of_a_time_series_levels_off_without_throttling() -> Result<()> {
    let builder = Cluster::builder("series").shipped_timeouts().set(SMALL_MEMTABLES);
    let cluster = builder.set("gc.age_min=30s").set(SHORT_ROUNDS).start()?;
    let options = "default_time_to_live = 10 AND gc_grace_seconds = 30";
    cluster.define_app(3, &[&format!("{TABLE} AND {options}")])?;
    levels_off(&cluster, |clients, watch| clients.appending(4_000, watch))?;
    ensure!(cluster.total("starling_purge_throttled_writes_total")? == 0, "writes were throttled");
    ensure!(cluster.total("starling_expired_bytes_total")? == 0, "dead rows were rewritten");
    cluster.finish()
}

/// Watches the disk of a node for five minutes of a `load`, which returns the rows it has written.
fn levels_off(
    cluster: &Cluster,
    load: impl FnOnce(&Clients, &mut dyn FnMut() -> Result<()>) -> Result<u32>,
) -> Result<()> {
    let (clients, node) = (Clients::connect(cluster.addresses()[0])?, cluster.addresses()[0]);
    let (mut stored, begun) = (Vec::new(), wait::now());
    let written = load(&clients, &mut || {
        for _ in 0..30 {
            sleep(Duration::from_secs(10));
            // One tooth of the WAL's sawtooth can look like a slope, so the WAL has a fixed limit.
            let (wal_bytes, other_bytes) = directory_bytes(&cluster.nodes()[0].data_dir())?;
            ensure!(wal_bytes <= 96 << 20, "the WAL has {wal_bytes} bytes");
            stored.push(Some(other_bytes >> 20));
        }
        Ok(())
    })?;
    let rate = f64::from(written) / begun.elapsed().as_secs_f64();
    let purged = admin::counter(node, "starling_purged_rows_total")?;
    eprintln!("{rate:.0} inserts a second, {written} in all, {purged} purged");
    eprintln!("MiB without the WAL, every 10 s: {:?}", stored.iter().flatten().collect::<Vec<_>>());
    ensure!(purged > u64::from(written) * 2 / 3, "purging has fallen behind");
    ensure_flat(&stored, Tolerance { percent: 20, slack: 8 })
}

/// The largest value of a metric on any running node.
fn most(cluster: &Cluster, metric: &str) -> Result<f64> {
    let values = cluster.running().map(|node| admin::values(node.address(), metric));
    Ok(values.collect::<Result<Vec<_>>>()?.concat().into_iter().fold(0.0, f64::max))
}

/// The age of the oldest "complete as of" of any pair.
fn unverified(cluster: &Cluster) -> Result<Duration> {
    most(cluster, "starling_replica_unverified_seconds").map(Duration::from_secs_f64)
}

/// The CPU time of all running nodes, in seconds.
fn cpu(cluster: &Cluster) -> Result<f64> {
    cluster.running().map(Node::address).map(admin::cpu_seconds).sum()
}

fn until(what: &str, limit: Duration, mut is_so: impl FnMut() -> Result<bool>) -> Result<Duration> {
    let begun = wait::now();
    wait::until_true(what, limit, || {
        sleep(LOOK_EVERY);
        is_so()
    })?;
    Ok(begun.elapsed())
}

/// Waits until compactions and comparisons have ended.
fn rests(cluster: &Cluster) -> Result<()> {
    let idle = until("idle nodes", ALL_ROWS_WITHIN, || {
        let before = cpu(cluster)?;
        sleep(Duration::from_secs(3));
        Ok(cpu(cluster)? - before < 1.0)
    });
    idle.map(drop)
}

fn stays_complete(cluster: &Cluster) -> Result<()> {
    let counters = ["store_reads", "store_rows_read"].map(|it| format!("starling_{it}_total"));
    let read = || counters.iter().map(|name| cluster.total(name)).sum::<Result<u64>>();
    let (before, mut oldest, seconds) = (read()?, Duration::ZERO, 30);
    for _ in 0..seconds {
        oldest = oldest.max(unverified(cluster)?);
        sleep(Duration::from_secs(1));
    }
    let (read, writes) = (read()? - before, u64::from(seconds * WRITES_PER_SECOND));
    eprintln!("complete as of at most {oldest:.0?} ago; {read} rows read for {writes} writes");
    ensure!(oldest <= COMPLETE_WITHIN && read < writes, "anti-entropy does not follow the writes");
    ensure!(cluster.total("starling_repair_failures_total")? == 0, "a repair session has failed");
    Ok(())
}

fn a_lone_write_spreads(cluster: &mut Cluster) -> Result<()> {
    (1..3).try_for_each(|node| cluster.node(node).stop())?;
    let insert = "INSERT INTO app.t (p, n, v) VALUES (-1, 0, 0x01)";
    cluster.node(0).client()?.run_at(insert, Consistency::One)?;
    (1..3).try_for_each(|node| cluster.node(node).start())?;
    cluster.wait_ready()?;
    ensure!(admin::gauge(cluster.addresses()[0], "starling_hints_pending")? == 0, "it has a hint");
    let took = until("the write on all replicas", COMPLETE_WITHIN, || {
        let has = |node: &Node| {
            let select = "SELECT v FROM app.t WHERE p = -1";
            Ok(node.client()?.rows_at(select, Consistency::One)?.count() == 1)
        };
        Ok(!cluster.running().map(has).collect::<Result<Vec<_>>>()?.contains(&false))
    })?;
    eprintln!("a write without a hint was on all replicas {took:.0?} after they had restarted");
    catches_up(cluster, "two clean restarts")
}

fn catches_up(cluster: &Cluster, event: &str) -> Result<()> {
    let (begun, mut problem) = (wait::now(), None);
    let took = until("complete pairs", ALL_ROWS_WITHIN, || {
        for node in cluster.running() {
            let problems = admin::api(node.address(), "status")?["problems"].to_string();
            problem = problems.contains("anti-entropy").then_some(problems).or(problem.take());
        }
        let since = begun.elapsed();
        Ok(unverified(cluster)? < since)
    })?;
    eprintln!("complete {took:.0?} after {event}");
    eprintln!("the last problem in a status: {}", problem.as_deref().unwrap_or("none"));
    ensure!(took < COMPLETE_WITHIN || problem.is_some(), "the status has not shown the delay");
    Ok(())
}

fn builds_an_index(cluster: &Cluster, rows: u32) -> Result<()> {
    rests(cluster)?;
    let (before, begun) = (cpu(cluster)?, wait::now());
    cluster.define(&["CREATE INDEX by_c ON app.t (c) USING 'sai'"])?;
    until("the index", ALL_ROWS_WITHIN, || {
        let logs = cluster.running().map(Node::log).collect::<Result<Vec<_>>>()?;
        Ok(logs.iter().all(|log| log.contains("the index is built")))
    })?;
    let rate = f64::from(rows) / begun.elapsed().as_secs_f64();
    let cost = (cpu(cluster)? - before) * 1e6 / f64::from(3 * rows);
    eprintln!("index build: {rate:.0} rows a second on each node at once, {cost:.1} CPU-µs a row");
    cluster.define(&["DROP INDEX app.by_c"])
}

fn restores(cluster: &Cluster, rows: u32) -> Result<()> {
    let (_home, folder) = place::scratch_path("backup")?;
    let run = |words: &[&str]| {
        wait::output(&mut command_on(cluster.addresses()[0], words)?, ALL_ROWS_WITHIN)
    };
    run(&["backup", &folder])?;
    rests(cluster)?;
    let (before, begun) = (cpu(cluster)?, wait::now());
    run(&["restore", &folder, "--table", "app.t", "--into", "app.copy"])?;
    let (took, cost) = (begun.elapsed(), cpu(cluster)? - before);
    catches_up(cluster, "the restore")?;
    rests(cluster)?;
    let [cost, all] = [cost, cpu(cluster)? - before].map(|it| it * 1e6 / f64::from(rows));
    eprintln!("restore: {took:.0?}, {cost:.1} CPU-µs a row, and {all:.1} until the nodes rest");
    cluster.define(&["DROP TABLE app.copy"])
}

fn grows(cluster: &mut Cluster, rows: u32) -> Result<()> {
    rests(cluster)?;
    let (before, moved) = (cpu(cluster)?, f64::from(rows) * 0.75);
    cluster.node(3).start()?;
    let took = until("the fourth node", ALL_ROWS_WITHIN, || {
        Ok(admin::api(cluster.addresses()[0], "status")?["members"][3]["role"] == "replica")
    })?;
    let cost = cpu(cluster)? - before;
    until("cleanup", ALL_ROWS_WITHIN, || {
        Ok(cluster.total("starling_moved_rows_given_total")? >= u64::from(rows) * 73 / 100)
    })?;
    catches_up(cluster, "the join")?;
    rests(cluster)?;
    let [cost, all] = [cost, cpu(cluster)? - before].map(|it| it * 1e6 / moved);
    eprintln!("join: {took:.0?}, {cost:.1} CPU-µs a moved row, and {all:.1} until the nodes rest");
    Ok(())
}
