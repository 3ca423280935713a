//! The staleness experiment (`--staleness ROWS`): compares the staleness views with what clients
//! and disks show. It replaces the ordinary workload and faults of a seed.
//!
//! The cluster has fast links, one slow link and one slow disk. Clients write each row once, and
//! read it at ONE from a random replica after a pause. For the last quarter of the rows, one node
//! is cut off from the others. No node stores hints, so only anti-entropy repairs that node.

mod completeness;
mod prediction;
mod view;
mod workload;

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::try_join;
use harness::{Consistency, Reply};
use ring::Token;
use schema::Snapshot;
use server::clock::Random;
use server::network::PEER_SILENCE_MAX;
use tokio::time::sleep;

use self::completeness::DiskWatcher;
use self::view::ViewRow;
use self::workload::Workload;
use crate::client::Client;
use crate::fabric::{Fabric, HostNetwork};
use crate::figures::RunStats;
use crate::host::{Host, NODES, SKEW_MAX, address};
use crate::record::Tracer;
use crate::tables::{KEYSPACE, Table};
use crate::{Options, copies, writer};

/// The time slice of each host. It is short, because the delays are a few milliseconds.
const TICK: Duration = Duration::from_millis(1);

/// The maximum latency of a fast link, and the latency of the link between the first two nodes.
const FAST_LINK: Duration = Duration::from_millis(3);
const SLOW_LINK: Duration = Duration::from_millis(15);

/// The extra time of each commit on the node with the slow disk.
const SLOW_DISK: Duration = Duration::from_millis(50);
const SLOW_NODE: usize = 2;

/// The node that is cut off.
const CUT_NODE: u8 = NODES - 1;

const REPLICATION_FACTOR: u64 = 3;

/// A siblings table and a last-write-wins table.
const TABLES: [Table; 2] = [Table::Flock, Table::Latest];

/// The polling interval, and the number of polls before the experiment fails.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const POLLS_MAX: usize = 60;

/// The simulated cluster, as the clients' host sees it.
struct Experiment {
    hosts: Vec<Rc<Host>>,
    fabric: Fabric,
    network: HostNetwork,
    metadata: Snapshot,
}

/// Runs the experiment with `rows` rows.
pub(crate) fn simulate(options: &Options, rows: u32, record: &Tracer) -> Result<RunStats> {
    let (seed, planted) = (options.seed, options.planted.map(|(fault, _)| fault));
    let mut sim = turmoil::Builder::new()
        .rng_seed(seed)
        .epoch(UNIX_EPOCH)
        .simulation_duration(Duration::from_mins(3))
        .tick_duration(TICK)
        .min_message_latency(TICK)
        .max_message_latency(FAST_LINK)
        .tcp_capacity(16_384)
        .enable_random_order()
        .build();
    let fabric = Fabric::new(seed, record.clone());
    // A host takes its configuration from its seed. These seeds have `Plan::Unhinted`.
    let host_seed = (seed % 4_096) << 7 | 6;
    let hosts: Vec<_> =
        (0..NODES).map(|node| Host::new(node, host_seed, planted, fabric.clone())).collect();
    for (node, host) in (0..).zip(&hosts) {
        let host = Rc::clone(host);
        sim.host(address(node), move || Rc::clone(&host).run());
    }
    sim.set_link_latency(address(0), address(1), SLOW_LINK);
    let clients_fabric = fabric.clone();
    sim.client(writer::ADDRESS, async move {
        let run = async { Experiment::set_up(hosts, clients_fabric).await?.run(seed, rows).await };
        Ok(run.await.map_err(|error| format!("{error:#}"))?)
    });
    while !sim.step().map_err(|error| anyhow!("{error}"))? {
        fabric.pass_time(sim.elapsed());
    }
    let (statements, simulated) = (rows.saturating_mul(2), sim.elapsed());
    Ok(RunStats { acknowledged: rows, statements, faults: 3, simulated, ..RunStats::default() })
}

impl Experiment {
    /// Creates the tables, and waits until every node can reach all their replicas.
    async fn set_up(hosts: Vec<Rc<Host>>, fabric: Fabric) -> Result<Self> {
        let network = fabric.of(writer::ADDRESS);
        let keyspace = format!(
            "CREATE KEYSPACE IF NOT EXISTS {KEYSPACE} WITH replication = \
             {{'class': 'SimpleStrategy', 'replication_factor': {REPLICATION_FACTOR}}}"
        );
        retry_until_ok(&network, 0, &keyspace).await?;
        for table in TABLES {
            retry_until_ok(&network, 0, &table.definition("k int PRIMARY KEY, v int")).await?;
        }
        for node in 0..NODES {
            for table in TABLES {
                retry_until_ok(
                    &network,
                    node,
                    &format!("SELECT k FROM {KEYSPACE}.{}", table.name()),
                )
                .await?;
            }
        }
        hosts[SLOW_NODE].slow_down(SLOW_DISK);
        let metadata = copies::metadata(&hosts).context("the cluster has not formed")?;
        Ok(Self { hosts, fabric, network, metadata })
    }

    async fn run(&self, seed: u64, rows: u32) -> Result<()> {
        let mut workload = Workload::connect(self, Random::seeded(seed), rows).await?;
        let (mut watcher, is_done) = (DiskWatcher::new(self), Cell::new(false));
        let work = async {
            let cut_row = rows - rows / 4;
            workload.run(0..cut_row, None).await?;
            sleep(POLL_INTERVAL).await;
            self.set_cut(true);
            workload.run(cut_row..rows, Some(CUT_NODE)).await?;
            // The connections must break, or the writes in flight would still arrive.
            sleep(PEER_SILENCE_MAX + POLL_INTERVAL).await;
            self.set_cut(false);
            let view = self.wait_until_complete().await;
            is_done.set(true);
            view
        };
        let (view, ()) = try_join(work, watcher.watch(&is_done)).await?;
        watcher.check_cluster_view(&view);
        let reads = workload.into_reads();
        let mut wrong = prediction::check(&view, &reads);
        wrong.extend(watcher.finish()?);
        ensure!(wrong.is_empty(), "{} promises broken: {}", wrong.len(), wrong.join("; "));
        // This comes last, so that a planted bug counts as found only if the reads expose it.
        let measured: u64 = view.iter().map(|row| row.writes).sum();
        let sent = u64::from(rows) * REPLICATION_FACTOR;
        ensure!(measured == sent, "{measured} delays were measured, instead of {sent}");
        Ok(())
    }

    /// Returns the cluster-wide view, once it shows every replica as complete up to now.
    async fn wait_until_complete(&self) -> Result<Vec<ViewRow>> {
        let now_us = self.hosts[0].wall_us() + skew_between_nodes_us();
        let mut client = self.connect(0).await?;
        for _ in 0..POLLS_MAX {
            let view = view::read(&mut client, "cluster_staleness").await?;
            if view.iter().all(|row| row.complete_as_of_us > Some(now_us)) {
                return Ok(view);
            }
            sleep(POLL_INTERVAL).await;
        }
        bail!("complete_as_of has not advanced after the links were healed")
    }

    fn set_cut(&self, is_cut: bool) {
        let now = turmoil::sim_elapsed().unwrap_or_default();
        let set = if is_cut { Fabric::cut } else { Fabric::heal };
        for other in (0..NODES).filter(|node| *node != CUT_NODE) {
            set(&self.fabric, address(other), address(CUT_NODE), now);
            set(&self.fabric, address(CUT_NODE), address(other), now);
        }
    }

    async fn connect(&self, node: u8) -> Result<Client> {
        Client::connect(&self.network, address(node)).await
    }

    /// Returns one connection to each node.
    async fn connect_to_all(&self) -> Result<Vec<Client>> {
        let mut clients = Vec::new();
        for node in 0..NODES {
            clients.push(self.connect(node).await?);
        }
        Ok(clients)
    }

    /// Returns the nodes that are replicas of a token.
    fn replicas(&self, token: Token) -> Vec<u8> {
        let placement = &self.metadata.keyspaces[KEYSPACE].placement;
        let hosts = placement.replicas(self.metadata.ring.partition_of(token)).iter();
        hosts.filter_map(|host| node_at(self.metadata.member(*host)?.internode.ip())).collect()
    }
}

fn node_at(ip: std::net::IpAddr) -> Option<u8> {
    (0..NODES).find(|node| address(*node) == ip)
}

/// Returns the maximum difference between the wall clocks of two nodes.
fn skew_between_nodes_us() -> i64 {
    i64::try_from(2 * SKEW_MAX.as_micros()).expect("the skew is short")
}

/// Repeats a statement at ALL until it succeeds.
async fn retry_until_ok(network: &HostNetwork, node: u8, statement: &str) -> Result<()> {
    for _ in 0..POLLS_MAX {
        if let Ok(mut client) = Client::connect(network, address(node)).await
            && let Ok(reply) = client.query(statement, Consistency::All).await
            && !matches!(reply, Reply::Refused(_))
        {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
    bail!("node {node} keeps refusing {statement}")
}
