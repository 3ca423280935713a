//! Session guarantees at ONE while nodes are isolated from each other.
//!
//! The same workload runs on two tables in turn. Causal sessions must have no violations. Plain
//! sessions must have some, which shows that the checker can fail.
//!
//! `GUARANTEES_S` overrides the duration of 15 seconds per table. `GUARANTEES_SEED` replays an
//! earlier seed.

mod sessions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use driver::Session;
use harness::guarantees::{Guarantee, GuaranteeViolation};
use harness::{Cluster, Consistency, TestRng, wait};
use tokio::runtime::Runtime;

use sessions::{Mode, Sessions};

const NODES: usize = 3;
const TIME: Duration = Duration::from_secs(15);
/// Duration of an isolation, and of the pause after it.
const APART: Duration = Duration::from_millis(2_500);
const TOGETHER: Duration = Duration::from_secs(1);

const TABLES: &[&str] = &[
    "CREATE TABLE app.causal (k int PRIMARY KEY, name text)",
    "CREATE TABLE app.plain (k int PRIMARY KEY, name text)",
];

#[test]
fn a_causal_session_never_reads_stale_data_at_one_and_a_plain_one_does() -> Result<()> {
    let mut chance = TestRng::asked_for("GUARANTEES_SEED", "the sessions")?;
    let builder = Cluster::builder("guarantees").shipped_timeouts().nodes(NODES).behind_proxies();
    let cluster = builder.start_app(TABLES)?;
    let runtime = Runtime::new()?;
    let session = runtime.block_on(connect(&cluster))?;

    let causal = run(&runtime, &cluster, &Sessions::new(&session, Mode::Causal, &mut chance))?;
    ensure!(causal.is_empty(), "with guarantees: {causal:#?}");
    let plain = run(&runtime, &cluster, &Sessions::new(&session, Mode::Plain, &mut chance))?;
    ensure!(!plain.is_empty(), "plain sessions had no violations: the test is too weak");
    let kinds = count(&plain);
    eprintln!("without guarantees: {kinds:?}");
    ensure!(kinds.contains_key(&Guarantee::ReadYourWrites), "{kinds:?}");
    ensure!(kinds.contains_key(&Guarantee::MonotonicReads), "{kinds:?}");
    drop((session, runtime));
    cluster.finish()
}

async fn connect(cluster: &Cluster) -> Result<Arc<Session>> {
    let builder = cluster.through_proxies().consistency(Consistency::One);
    Ok(Arc::new(builder.request_limit(Duration::from_secs(12)).connect().await?))
}

/// Runs the sessions while nodes are isolated, and returns the violations.
fn run(
    runtime: &Runtime,
    cluster: &Cluster,
    sessions: &Sessions,
) -> Result<Vec<GuaranteeViolation>> {
    let time = wait::duration_of("GUARANTEES_S", TIME)?;
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            disturb(cluster, time);
            is_over.store(true, Ordering::Relaxed);
        });
        runtime.block_on(sessions.run(&is_over));
    });
    eprintln!("{}", sessions.summary());
    ensure!(sessions.read_count() > 300, "too few reads for a meaningful test");
    Ok(sessions.check())
}

/// Isolates each node in turn.
fn disturb(cluster: &Cluster, time: Duration) {
    let begun_at = wait::now();
    let mut node = 0;
    while begun_at.elapsed() < time {
        let others: Vec<_> = (0..NODES).filter(|other| *other != node).collect();
        cluster.links().part(&[&[node], &others]);
        thread::sleep(APART);
        cluster.links().heal();
        thread::sleep(TOGETHER);
        node = (node + 1) % NODES;
    }
}

fn count(broken: &[GuaranteeViolation]) -> BTreeMap<Guarantee, usize> {
    let mut counts = BTreeMap::new();
    for it in broken {
        *counts.entry(it.guarantee).or_default() += 1;
    }
    counts
}
