//! `make prove-soak`: three real nodes under a steady load with a constant amount of live data.
//! Every read is checked, and disk, memory, p99 and the sizes of contexts and rows must be flat in
//! the second half. So must the numbers of actors, of deleted rows and of receipts.
//!
//! The nodes have `gc.age = "20s"` and small caches. In each of 24 intervals, one of two nodes is
//! restarted. The third keeps running, so that a memory leak shows. Nodes are killed only in the
//! first half, because each crash adds an actor to the contexts of the rows that are written next.
//!
//! The first half is warm-up, and [`harness::trend`] bounds the slope in the second.
//! `soak/report.rs` has the tolerances, and slower growth is not detected.
//!
//! `SOAK_S` overrides the duration. A short run ends before the caches are full, so it may report
//! growth.

mod cells;
mod counters;
mod deleted;
mod expiring;
mod queue;
pub(crate) mod report;
mod session;
mod siblings;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::{Cluster, Consistency, Rows, TestRng, wait};

use cells::Cells;
use counters::Counter;
use deleted::DeletedRows;
use expiring::{Expiring, Layout};
use queue::Queue;
use report::{Report, Size, Usage};
use session::{Samples, Session, Transient};
use siblings::HotRows;

const TIME: Duration = Duration::from_mins(30);

/// The number of intervals, and so of lines in the report.
const INTERVALS: u32 = 24;

/// How often disk and memory are sampled.
const SAMPLE_EVERY: Duration = Duration::from_secs(1);

/// One node restarts in each interval, unless that is more often than this.
const RESTART_EVERY_MIN: Duration = Duration::from_secs(20);

/// The share of a client's steps that may fail because of restarts and timeouts.
const FAILED_PERCENT_MAX: u32 = 10;

/// The number of clients that write each hot row.
const WRITERS: usize = 3;

/// Tombstones and receipts are deleted, and memtables and caches fill, early in the first half.
const SETTINGS: &[&str] = &[
    "gc.age=20s",
    "counters.receipt_age=20s",
    "store.memtable_bytes=2MiB",
    "store.cache_bytes=8MiB",
    "node.threads=2",
];

const KEYSPACE: &str =
    "CREATE KEYSPACE soak WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

/// These columns get new values all the time, so disk use grows unless stale entries are deleted.
const INDEXES: &[&str] = &[
    "CREATE INDEX ON soak.series (value)",
    "CREATE INDEX ON soak.users (KEYS(sessions))",
    "CREATE INDEX ON soak.members (sessions)",
    "CREATE INDEX ON soak.jobs (job)",
    "CREATE INDEX ON soak.hot (a)",
    "CREATE INDEX ON soak.cells (items)",
];

/// The kinds of workload, and what each measures besides its latency.
const WORKLOADS: [(&str, &[Size]); 10] = [
    ("series", &[]),
    ("map", &[]),
    ("queue", &[]),
    ("hot", &[Size::ContextBytes]),
    ("batches", &[Size::ContextBytes]),
    ("cells", &[Size::RowBytes, Size::Actors]),
    ("elements", &[Size::RowBytes]),
    ("deletes", &[Size::DeletedRows]),
    ("counters", &[Size::RowBytes, Size::Actors]),
    ("resets", &[Size::DeletedRows]),
];

/// One client, with a model of the data that it has written.
trait Workload: Send {
    /// The time between the starts of two steps.
    fn period(&self) -> Duration;

    /// Sends a few requests and checks the results. After a [`Transient`] error, the model allows
    /// for both outcomes of the failed request.
    fn step(&mut self, session: &mut Session<'_>) -> Result<()>;

    /// Reads all data of this client and compares it with the model.
    fn verify(&mut self, session: &mut Session<'_>) -> Result<()>;
}

/// A client and the samples of its kind of workload.
type SampledClient<'a> = (Box<dyn Workload>, &'a Samples);

#[test]
#[ignore = "takes 30 minutes: run it with `make prove-soak`"]
fn disk_memory_contexts_and_latency_stay_flat() -> Result<()> {
    let time = wait::duration_of("SOAK_S", TIME)?;
    let builder = Cluster::builder("soak").shipped_timeouts().nodes(3);
    let mut cluster = SETTINGS.iter().fold(builder, |builder, it| builder.set(it)).start()?;
    let tables = [KEYSPACE, queue::TABLE, siblings::TABLE, cells::TABLE, counters::TABLE];
    cluster.define(&[&tables, expiring::SETUP, deleted::TABLES, INDEXES].concat())?;
    let samples = WORKLOADS.map(|(name, sizes)| Samples::new(name, sizes));
    let mut clients = clients(&samples);
    let (addresses, stop) = (cluster.addresses(), AtomicBool::new(false));
    let report = thread::scope(|scope| {
        let running = clients.iter_mut().map(|(workload, samples)| {
            let (mut session, stop) =
                (Session::new(&addresses, Consistency::Quorum, samples), &stop);
            scope.spawn(move || {
                let outcome = drive(workload.as_mut(), &mut session, stop);
                stop.store(true, Ordering::Relaxed);
                outcome.context(samples.name)
            })
        });
        let running: Vec<_> = running.collect();
        let report = observe(&mut cluster, time, &samples, &stop);
        stop.store(true, Ordering::Relaxed);
        running.into_iter().try_for_each(|it| it.join().expect("a client does not panic"))?;
        report
    })?;
    for (workload, samples) in &mut clients {
        let mut session = Session::new(&addresses, Consistency::All, samples);
        let verified = settle("all replicas to respond", || match workload.verify(&mut session) {
            Err(error) if error.is::<Transient>() => Err(error),
            outcome => Ok(outcome),
        });
        verified?.context(samples.name)?;
    }
    eprintln!("the data is correct");
    report.ensure_flat()?;
    cluster.finish()
}

fn clients(samples: &[Samples; WORKLOADS.len()]) -> Vec<SampledClient<'_>> {
    let [series, map, queue, hot, batches, cells, elements, deletes, counters, resets] = samples;
    let mut random = TestRng::new("the values");
    let mut clients: Vec<SampledClient<'_>> = vec![
        (Box::new(Expiring::new(Layout::TimeSeries, random.split())), series),
        (Box::new(Expiring::new(Layout::LwwMap, random.split())), map),
        (Box::new(Expiring::new(Layout::MergeMap, random.split())), elements),
        (Box::new(DeletedRows::new("notes", "v = 1")), deletes),
        (Box::new(DeletedRows::new("visits", "v = v + 1")), resets),
        (Box::new(Queue::default()), queue),
    ];
    for writer in 0..WRITERS {
        clients.push((Box::new(HotRows::new(writer, &[0])), hot));
        clients.push((Box::new(HotRows::new(writer, &[1, 2])), batches));
        clients.push((Box::new(Cells::new(writer)), cells));
        clients.push((Box::new(Counter::new(writer)), counters));
    }
    clients
}

/// Runs the steps of one client at its fixed rate. A client that falls behind skips steps.
fn drive(workload: &mut dyn Workload, session: &mut Session<'_>, stop: &AtomicBool) -> Result<()> {
    let (mut due, mut steps, mut failed) = (wait::now(), 0, 0);
    let mut last_error = String::new();
    while !stop.load(Ordering::Relaxed) {
        steps += 1;
        session.next_coordinator();
        match workload.step(session) {
            Err(error) if error.is::<Transient>() => {
                failed += 1;
                last_error = error.to_string();
            }
            outcome => outcome?,
        }
        // The schedule is kept, so that the writers of a hot row stay concurrent.
        while due <= wait::now() {
            due += workload.period();
        }
        sleep_until(due);
    }
    ensure!(
        failed * 100 <= steps * FAILED_PERCENT_MAX,
        "{failed} of {steps} steps failed, the last with: {last_error}"
    );
    Ok(())
}

/// Restarts nodes and prints one line per interval, until the time is over or a client has failed.
fn observe(
    cluster: &mut Cluster,
    time: Duration,
    samples: &[Samples],
    stop: &AtomicBool,
) -> Result<Report> {
    let (begun, interval) = (wait::now(), time / INTERVALS);
    let (mut report, mut restarts) = (Report::default(), 0);
    let mut restart_due = begun + interval / 2;
    for number in 1..=INTERVALS {
        let (end, mut usage) = (begun + interval * number, Vec::new());
        while usage.is_empty() || wait::now() < end {
            ensure!(!stop.load(Ordering::Relaxed), "a client has stopped");
            if wait::now() >= restart_due {
                restart(cluster, restarts, number <= INTERVALS / 2)?;
                restarts += 1;
                restart_due += interval.max(RESTART_EVERY_MIN);
            }
            usage.push(Usage::of(cluster)?);
            sleep_until(end.min(wait::now() + SAMPLE_EVERY));
        }
        report.add_interval(begun.elapsed(), &usage, samples);
    }
    eprintln!("{restarts} restarts");
    Ok(report)
}

/// Restarts node 1 or 2, after SIGKILL or SIGTERM. Node 0 keeps running, because a restart would
/// hide a memory leak.
///
/// Each crash adds version vector entries by design, so the measured half has only clean restarts.
fn restart(cluster: &mut Cluster, number: usize, may_crash: bool) -> Result<()> {
    let node = cluster.node(1 + number % 2);
    if may_crash && number % 4 < 2 {
        node.kill()?;
    } else {
        node.stop()?;
    }
    node.start()?;
    node.wait_ready(READY_LIMIT)
}

fn sleep_until(moment: Instant) {
    thread::sleep(moment.saturating_duration_since(wait::now()));
}

/// Returns the elements of a `set<int>` in the first row.
fn int_set(rows: &Rows, column: &str) -> Result<BTreeSet<i32>> {
    // The encoding is a count, followed by a length and a value for each element.
    let (words, _) = rows.cell(0, column)?.unwrap_or_default().as_chunks::<4>();
    Ok(words.iter().skip(2).step_by(2).map(|id| i32::from_be_bytes(*id)).collect())
}
