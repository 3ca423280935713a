//! Runs a large cluster of complete nodes on simulated time. Measures its formation, its traffic
//! while it is idle, and the join of one more node.
//!
//! Computation takes no simulated time, and the keyspace has no rows. The measured times are
//! therefore those of the protocols alone.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::future::join_all;
use harness::cql::Reply;
use server::clock::{Clock, Random, SystemClock, cpu_time};
use server::config::Config;
use server::node::{Environment, Pace, Threads, run_on};
use server::store::open_in_memory;
use server::store::simulated::MemoryDisk;
use tokio::sync::watch;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep};
use types::Consistency;

use super::address;
use super::network::CountingNetwork;
use crate::client::Client;
use crate::host::{EPOCH_US, SEEDS};
use crate::say;

const PARTITIONS: u32 = 4_096;

/// The duration of a group commit.
const SYNC: Duration = Duration::from_millis(2);

/// How long the idle traffic is measured. This is one round of anti-entropy.
const IDLE_S: u32 = 10;

/// The interval between two queries of a node's members.
const POLL: Duration = Duration::from_millis(250);

/// The limit for the formation, and for the join.
const WAIT_MAX: Duration = Duration::from_mins(2);

const SCHEMA: [&str; 2] = [
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE app.t (k int PRIMARY KEY, v text)",
];

/// Runs the experiment and prints its results.
pub(super) fn run(nodes: u16) -> Result<()> {
    ensure!(nodes >= SEEDS.into(), "--cluster needs at least {SEEDS} nodes");
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build()?;
    LocalSet::new().block_on(&runtime, measure(nodes))
}

async fn measure(nodes: u16) -> Result<()> {
    let clock = Arc::new(SharedClock { start: SystemClock.now() });
    let network = CountingNetwork::default();
    let mut cluster = Cluster { founders: nodes, clock, network, running: JoinSet::new() };
    for node in 0..nodes {
        cluster.start(node)?;
    }
    let formed = cluster.wait_for_members(nodes).await?;
    say(&format!("{nodes} nodes form a cluster in {formed:.1?}"), ());
    let mut client = Client::connect(&cluster.network, address(0)).await?;
    for statement in SCHEMA {
        let reply = client.query(statement, Consistency::One).await?;
        ensure!(matches!(reply, Reply::SchemaChange), "{statement}: {reply:?}");
    }
    cluster.measure_idle().await;
    cluster.start(nodes)?;
    let joined = cluster.wait_for_members(nodes + 1).await?;
    say(&format!("one more node joins in {joined:.1?}"), ());
    Ok(())
}

struct Cluster {
    /// The number of nodes that form the cluster.
    founders: u16,
    clock: Arc<SharedClock>,
    network: CountingNetwork,
    running: JoinSet<Result<()>>,
}

impl Cluster {
    fn start(&mut self, node: u16) -> Result<()> {
        let mut config = Config::default();
        let seed = |node| SocketAddr::new(address(node), config.internode.port).to_string();
        config.cluster.seeds = (0..SEEDS.into()).map(seed).collect();
        config.cluster.nodes_min = self.founders.into();
        config.cluster.partitions = PARTITIONS;
        config.listen.address = address(node);
        config.listen.insecure = true;
        let random = Random::seeded(node.into());
        let opened = open_in_memory(&MemoryDisk::new(), &mut || random.next_u128())?;
        let environment = Environment {
            clock: self.clock.clone(),
            random,
            network: Arc::new(self.network.clone()),
            credentials: None,
            threads: Threads::None { pace: Pace::new(|| SYNC), orders: watch::channel(None).1 },
        };
        let stop = std::future::pending();
        self.running.spawn_local(run_on(config, "simulated", opened, environment, stop));
        Ok(())
    }

    /// Waits until each of the first `count` nodes sees all of them as live replicas, with no moves
    /// in progress. Returns the time that this took.
    async fn wait_for_members(&mut self, count: u16) -> Result<Duration> {
        let start = self.clock.now();
        let mut waiting: Vec<u16> = (0..count).collect();
        loop {
            let queries = waiting.iter().map(|node| self.live_replicas(*node));
            let mut seen = join_all(queries).await.into_iter();
            waiting.retain(|_| seen.next().flatten() != Some(count.into()));
            let took = self.clock.now() - start;
            if waiting.is_empty() {
                return Ok(took);
            }
            if let Some(ended) = self.running.try_join_next() {
                bail!("a node has stopped: {ended:?}");
            }
            ensure!(took < WAIT_MAX, "after {took:?}, nodes {waiting:?} do not see all members");
            sleep(POLL).await;
        }
    }

    /// Returns the number of live replicas that a node sees, or `None` if it serves no clients yet.
    async fn live_replicas(&self, node: u16) -> Option<usize> {
        let mut client = Client::connect(&self.network, address(node)).await.ok()?;
        let select = "SELECT host_id FROM system_views.nodes \
                      WHERE state = 'up' AND role = 'replica' AND copies_to_fetch = 0";
        match client.query(select, Consistency::One).await {
            Ok(Reply::Rows(rows)) => Some(rows.count()),
            _ => None,
        }
    }

    async fn measure_idle(&self) {
        self.network.take_traffic();
        let cpu_before = cpu_time();
        sleep(Duration::from_secs(IDLE_S.into())).await;
        let node_seconds = u32::from(self.founders) * IDLE_S;
        let cpu = cpu_time().saturating_sub(cpu_before) / node_seconds;
        say(&format!("idle, per node and second: {cpu:.1?} of CPU"), ());
        for (class, traffic) in self.network.take_traffic() {
            let [bytes, responses] =
                [traffic.bytes, traffic.responses].map(|all| all / u64::from(node_seconds));
            // Heartbeats get no response, so each response on a gossip connection is to a probe.
            say(&format!("  {class} connections: {bytes} bytes sent, {responses} responses"), ());
        }
    }
}

/// The clock of all nodes, which follows tokio's paused time.
#[derive(Debug)]
struct SharedClock {
    start: Instant,
}

impl Clock for SharedClock {
    fn wall_us(&self) -> i64 {
        let elapsed_us = (self.now() - self.start).as_micros();
        EPOCH_US + i64::try_from(elapsed_us).expect("a simulation is short")
    }

    fn now(&self) -> Instant {
        SystemClock.now()
    }
}
