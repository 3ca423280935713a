//! The cost of joins and decommissions: data moved, time and client latency. Times are printed,
//! never asserted.
//!
//! `GROWTH_ROWS` sets the number of rows. `GROWTH_APART` names a directory on another disk and
//! emulates a separate machine: the joining node stores its files there and uses only idle CPU.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use harness::cluster::MOVED_WITHIN;
use harness::{Cluster, Node, admin, threads, wait};
use scylla::client::session::Session;
use scylla::statement::prepared::PreparedStatement;
use tokio::runtime::Runtime;

use super::application::{DEFINITIONS, connect};
use super::leave;

/// Interval between requests in an open loop: 500 per second.
const EVERY: Duration = Duration::from_millis(2);

const IN_FLIGHT_MAX: usize = 512;

/// Polling interval. Polling uses some of the CPU that is being measured.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Reads and writes, half each, of rows of 200 bytes.
struct Mixed {
    session: Session,
    insert: PreparedStatement,
    select: PreparedStatement,
    rows: i64,
    runtime: Runtime,
}

impl Mixed {
    fn filled(node: IpAddr, rows: i64) -> Result<Self> {
        let (runtime, session) = connect(node)?;
        let insert =
            runtime.block_on(session.prepare("INSERT INTO app.last (k, v) VALUES (?, ?)"))?;
        let select = runtime.block_on(session.prepare("SELECT v FROM app.last WHERE k = ?"))?;
        let load = Self { session, insert, select, rows, runtime };
        let keys = stream::iter(0..rows).map(Ok);
        load.runtime
            .block_on(keys.try_for_each_concurrent(IN_FLIGHT_MAX, |key| load.write(key)))?;
        Ok(load)
    }

    async fn write(&self, key: i64) -> Result<()> {
        let words = (0..25).map(|word| format!("{:08x}", scatter(key * 25 + word) >> 31));
        let value = words.collect::<Vec<_>>().concat();
        self.session.execute_unpaged(&self.insert, (key, value)).await?;
        Ok(())
    }

    async fn timed(&self, number: i64) -> Result<Duration> {
        let (begun, key) = (wait::now(), scatter(number) % self.rows);
        if number % 2 == 0 {
            self.write(key).await?;
        } else {
            let found = self.session.execute_unpaged(&self.select, (key,)).await?;
            ensure!(found.into_rows_result()?.rows_num() == 1, "row {key} is missing");
        }
        Ok(begun.elapsed())
    }

    /// Runs `happens` under load, prints its duration and the latencies, and returns the p99.
    fn during(&self, what: &str, happens: impl FnOnce() -> Result<()>) -> Result<Duration> {
        let begun = wait::now();
        let requests = async |stop: &AtomicBool| {
            let first = (tokio::time::interval(EVERY), wait::wall_us());
            let numbers = stream::unfold(first, |(mut ticks, number)| async move {
                ticks.tick().await;
                Some((number, (ticks, number + 1)))
            });
            let numbers = numbers.take_while(|_| std::future::ready(!stop.load(Ordering::Relaxed)));
            numbers.map(|it| self.timed(it)).buffer_unordered(IN_FLIGHT_MAX).try_collect().await
        };
        let (mut times, ()): (Vec<Duration>, ()) =
            threads::beside(|stop| self.runtime.block_on(requests(stop)), happens)?;
        times.sort_unstable();
        let [p50, p99] = [50, 99].map(|at| times.get(times.len() * at / 100).copied());
        let (p50, p99) = p50.zip(p99).context("no request was answered")?;
        eprintln!("{what}: {:.1?}, p50 {p50:.2?}, p99 {p99:.2?}", begun.elapsed());
        Ok(p99)
    }
}

/// 63 bits that look random.
fn scatter(number: i64) -> i64 {
    number.wrapping_mul(0x5851_f42d_4c95_7f2d) & i64::MAX
}

/// Polls slowly. The timeout is long because streaming yields to clients on a busy machine.
fn until(what: &str, mut is_so: impl FnMut() -> Result<bool>) -> Result<()> {
    wait::until_true(what, 10 * MOVED_WITHIN, || {
        thread::sleep(LOOK_EVERY);
        is_so()
    })
}

/// Sets a node's scheduling policy with `chrt`. With `--idle`, it gets only unused CPU.
fn schedule(node: &Node, policy: &str) -> Result<()> {
    until("its threads to run", || Ok(admin::readiness(node.address()).is_ok()))?;
    let id = node.process_id()?.to_string();
    let status = Command::new("chrt").args(["--all-tasks", policy, "--pid", "0", &id]).status()?;
    ensure!(status.success(), "chrt {policy} ended with {status}");
    Ok(())
}

#[test]
#[ignore = "a measurement, which `make prove-growth` runs"]
fn a_fourth_node_takes_its_share_while_clients_are_timed() -> Result<()> {
    let rows = i64::try_from(wait::count_of("GROWTH_ROWS", 50_000)?)?;
    let mut cluster = Cluster::builder("fourth").shipped_timeouts().nodes(4).start_first(3)?;
    cluster.define(DEFINITIONS)?;
    let own_disk = std::env::var_os("GROWTH_APART").map(tempfile::tempdir_in).transpose()?;
    if let Some(folder) = &own_disk {
        std::os::unix::fs::symlink(folder.path(), cluster.node(3).data_dir())?;
    }
    let nodes = cluster.addresses();
    let load = Mixed::filled(nodes[0], rows)?;
    let pause = || {
        thread::sleep(Duration::from_micros(rows.unsigned_abs() * 10));
        Ok(())
    };
    load.during("while the rows are compacted", pause)?;
    let at_rest = load.during("at rest", pause)?;
    let joining = load.during(&format!("{rows} rows go from three nodes to four"), || {
        cluster.node(3).start()?;
        if own_disk.is_some() {
            schedule(cluster.node(3), "--idle")?;
        }
        until("the fourth node to have its share", || {
            Ok(admin::api(nodes[0], "status")?["members"][3]["role"] == "replica")
        })
    })?;
    // Client requests depend on this node from now on.
    if own_disk.is_some() && schedule(cluster.node(3), "--other").is_err() {
        eprintln!("the fourth node keeps idle priority: only root can restore it");
    }
    let dropping = load.during("the three drop what has moved", || {
        until("the rows to be dropped", || {
            let given =
                nodes.iter().map(|it| admin::counter(*it, "starling_moved_rows_given_total"));
            // Three quarters of the ring partitions hold about three quarters of the rows.
            Ok(given.sum::<Result<u64>>()? >= rows.unsigned_abs() * 73 / 100)
        })
    })?;
    let [joining, dropping] = [joining, dropping].map(|p99| p99.div_duration_f64(at_rest));
    eprintln!("p99 over that at rest: {joining:.1} while it joins, {dropping:.1} while they drop");
    cluster.finish()
}

/// Returns the pairs of a node and a ring partition that it replicates.
fn copies(cluster: &Cluster) -> Result<BTreeSet<(IpAddr, String)>> {
    let mut copies = BTreeSet::new();
    for node in cluster.running().map(Node::address) {
        let digests = admin::api(node, "digests")?;
        let held = digests["tables"]["app.last"].as_object().context("partitions")?;
        copies.extend(held.keys().map(|partition| (node, partition.clone())));
    }
    Ok(copies)
}

#[test]
fn a_join_or_leave_moves_little_more_than_the_share_of_the_node() -> Result<()> {
    let builder = Cluster::builder("copies").nodes(6);
    let mut cluster = builder.set("moves.settle=200ms").start_first(3)?;
    cluster.define(DEFINITIONS)?;
    for (from, to) in [(3, 4), (4, 5), (5, 6), (6, 5), (5, 4), (4, 3)] {
        let before = copies(&cluster)?;
        if to > from {
            cluster.node(from).start()?;
        } else {
            leave(&mut cluster, to)?;
        }
        cluster.wait_settled(to)?;
        let moved = copies(&cluster)?.difference(&before).count();
        let ideal = before.len() / from.max(to);
        let percent = moved * 100 / ideal;
        eprintln!("{from} to {to} nodes: {moved} copies moved, {percent} % of the ideal {ideal}");
        ensure!(percent <= if to > from { 105 } else { 130 }, "too many copies moved");
    }
    cluster.finish()
}
