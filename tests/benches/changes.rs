//! Measures the change stream: `make bench-changes`.
//!
//! It starts two clusters of three nodes, and uses replication factor 3 and QUORUM. Only one has
//! change logs. `STARLING` names the program, and `CHANGES_WRITES` the writes of each step.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::{try_join, try_join_all};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use harness::cluster::Builder;
use harness::{Cluster, admin, place, wait};
use scylla::client::session::Session;
use scylla::statement::Consistency;
use scylla::statement::prepared::PreparedStatement;
use tokio::time::{sleep, sleep_until};

/// The number of concurrent writes.
const IN_FLIGHT: usize = 256;

/// The steady load: the time between two writes, and their number.
const STEADY_INTERVAL: Duration = Duration::from_millis(1);
const STEADY_WRITES: u32 = 20_000;

/// How long a consumer sleeps after a page without events.
const IDLE_POLL: Duration = Duration::from_millis(100);

/// How long a consumer waits for a missing event.
const PATIENCE: Duration = Duration::from_secs(30);

/// A table, and a session that writes to it.
struct Writer {
    session: Session,
    insert: PreparedStatement,
}

/// A position, and a session that reads from it.
struct Consumer {
    session: Session,
    select: PreparedStatement,
    position: Option<Vec<u8>>,
    /// When the first event of each key arrived.
    arrivals: BTreeMap<i64, Instant>,
    events: u32,
}

#[tokio::main]
async fn main() -> Result<()> {
    let writes = u32::try_from(wait::count_of("CHANGES_WRITES", 300_000)?)?;
    let (plain, logged) = (start("bench-plain")?, start("bench-changes")?);
    for mode in ["lww", "siblings"] {
        let without = Writer::create(&plain, mode, &format!("conflict = '{mode}'")).await?;
        let options = format!("conflict = '{mode}' AND cdc = true");
        let with = Writer::create(&logged, mode, &options).await?;
        let mut consumer = Consumer::start(&logged, mode).await?;

        // Each write goes to both clusters at once, so the machine's speed affects both alike.
        let before = [cpu_seconds(&plain)?, cpu_seconds(&logged)?];
        write(&[&without, &with], writes, Duration::ZERO).await?;
        let [without_us, with_us] =
            [cpu_seconds(&plain)? - before[0], cpu_seconds(&logged)? - before[1]]
                .map(|seconds| seconds * 1e6 / f64::from(writes));
        let ratio = with_us / without_us;
        println!("{mode}: {without_us:.1} µs of CPU a write, {with_us:.1} µs with cdc: {ratio:.2}");

        let begun = wait::now();
        consumer.read(writes).await?;
        let (rate, duplicates) =
            (f64::from(writes) / begun.elapsed().as_secs_f64(), consumer.duplicates());
        println!("{mode}: a backlog is read at {rate:.0} writes a second; {duplicates}");
    }
    plain.finish()?;
    measure_tail(&logged, "steady", STEADY_WRITES.min(writes), STEADY_INTERVAL).await?;
    measure_tail(&logged, "saturated", writes, Duration::ZERO).await?;
    logged.finish()
}

fn start(name: &str) -> Result<Cluster> {
    let sizes = place::STORE_SIZES.split(' ').filter(|word| *word != "--set");
    let mut builder = sizes.fold(Cluster::builder(name), Builder::set).set("store.commit_lanes=1");
    if let Some(program) = std::env::var_os("STARLING") {
        builder = builder.program(Path::new(&program));
    }
    builder.start_app(&[])
}

fn cpu_seconds(cluster: &Cluster) -> Result<f64> {
    cluster.addresses().into_iter().map(admin::cpu_seconds).sum()
}

/// Follows a new table while it is written, and prints the delay from acknowledgement to event.
async fn measure_tail(
    cluster: &Cluster,
    table: &str,
    writes: u32,
    interval: Duration,
) -> Result<()> {
    let writer = Writer::create(cluster, table, "conflict = 'lww' AND cdc = true").await?;
    let (mut consumer, begun) = (Consumer::start(cluster, table).await?, wait::now());
    let (acknowledged, ()) =
        try_join(write(&[&writer], writes, interval), consumer.read(writes)).await?;
    let rate = f64::from(writes) / begun.elapsed().as_secs_f64();
    let delay = |(key, at): &(i64, Instant)| consumer.arrivals[key].saturating_duration_since(*at);
    let mut delays: Vec<_> = acknowledged.iter().map(delay).collect();
    delays.sort();
    let [p50, p99] = [50, 99].map(|percent| delays[delays.len() * percent / 100]);
    println!(
        "{table}: at {rate:.0} writes a second, events take {p50:.0?} at p50, {p99:.0?} at p99; {}",
        consumer.duplicates()
    );
    Ok(())
}

/// Inserts `count` rows of about 200 bytes with each writer, one per `interval`. Returns when each
/// key was acknowledged.
async fn write(writers: &[&Writer], count: u32, interval: Duration) -> Result<Vec<(i64, Instant)>> {
    let begun = wait::now();
    let insert = async |number: u32| {
        if !interval.is_zero() {
            sleep_until((begun + interval * number).into()).await;
        }
        let key = i64::from(number);
        let row = (key, key.wrapping_mul(0x2545_F491_4F6C_DD1D).to_be_bytes().repeat(25));
        try_join_all(writers.iter().map(|it| it.session.execute_unpaged(&it.insert, &row))).await?;
        anyhow::Ok((key, wait::now()))
    };
    stream::iter(0..count).map(insert).buffer_unordered(IN_FLIGHT).try_collect().await
}

async fn prepare(cluster: &Cluster, text: &str) -> Result<(Session, PreparedStatement)> {
    let session = cluster.scylla_session().await?;
    let mut statement = session.prepare(text).await?;
    statement.set_consistency(Consistency::Quorum);
    Ok((session, statement))
}

impl Writer {
    async fn create(cluster: &Cluster, table: &str, options: &str) -> Result<Self> {
        let create =
            format!("CREATE TABLE app.{table} (k bigint PRIMARY KEY, v blob) WITH {options}");
        cluster.define(&[&create])?;
        let insert = format!("INSERT INTO app.{table} (k, v) VALUES (?, ?)");
        let (session, insert) = prepare(cluster, &insert).await?;
        Ok(Self { session, insert })
    }
}

impl Consumer {
    async fn start(cluster: &Cluster, table: &str) -> Result<Self> {
        let select = format!(
            "SELECT change_position(), k, v FROM app.{table} USING CHANGES AFTER ? LIMIT 500"
        );
        let (session, select) = prepare(cluster, &select).await?;
        let mut consumer =
            Self { session, select, position: None, arrivals: BTreeMap::new(), events: 0 };
        consumer.read_page().await?;
        Ok(consumer)
    }

    /// Reads until it has had `count` keys, and a page has no events.
    async fn read(&mut self, count: u32) -> Result<()> {
        let mut last_event = wait::now();
        loop {
            if self.read_page().await? {
                last_event = wait::now();
            } else if self.arrivals.len() == usize::try_from(count)? {
                return Ok(());
            } else {
                ensure!(last_event.elapsed() < PATIENCE, "{} of {count} keys", self.arrivals.len());
                sleep(IDLE_POLL).await;
            }
        }
    }

    /// Returns whether the page had events.
    async fn read_page(&mut self) -> Result<bool> {
        let page = self.session.execute_unpaged(&self.select, (&self.position,)).await?;
        let (page, now) = (page.into_rows_result()?, wait::now());
        for row in page.rows::<(Option<Vec<u8>>, Option<i64>, Option<&[u8]>)>()? {
            match row? {
                (position @ Some(_), ..) => self.position = position,
                (None, key, _) => {
                    self.arrivals.entry(key.context("an event has no key")?).or_insert(now);
                    self.events += 1;
                }
            }
        }
        Ok(page.rows_num() > 1)
    }

    /// Describes the share of the events that repeat a key. It includes repairs.
    fn duplicates(&self) -> String {
        let keys = u32::try_from(self.arrivals.len()).unwrap_or(self.events);
        let percent = 100.0 * f64::from(self.events - keys) / f64::from(self.events);
        format!("{percent:.2} % of the events are duplicates")
    }
}
