//! A test cluster of real processes, which a test can start, kill, pause and stop.
//!
//! ```text
//! let mut cluster = Cluster::builder("durability").nodes(3).start()?;
//! cluster.node(2).kill()?;                     // SIGKILL
//! let mut client = cluster.node(0).client()?;  // node 0 coordinates
//! cluster.node(2).start()?;
//! cluster.wait_ready()?;
//! cluster.finish()                             // reads the logs
//! ```
//!
//! With `LAG=1`, the last node of each cluster delays every commit by 200 ms. A test that forgets
//! to wait for a replica then fails every time.
//!
//! Invariant: dropping a cluster kills all its processes. A cluster dropped before
//! [`Cluster::finish`] belongs to a failed test, so it prints the tail of each log and keeps its
//! directory.

mod converge;
mod node;
mod replicas;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use scylla::client::session_builder::SessionBuilder;
use tempfile::TempDir;

use crate::address_map::{BEHIND_PROXIES, BehindProxies};
use crate::commands::succeed_on;
use crate::cql::simple_keyspace;
use crate::place::{self, INTERNODE_PORT, Network};
use crate::proxy::{Links, ProxyAddresses};
use crate::transient::{Transient, forbid_retry};
use crate::{Client, TestRng, TestSecret, admin, log};

pub use converge::{
    MOVED_WITHIN, settle, settle_at, settle_true, wait_equal_at, wait_for_request, wait_settled_at,
};
pub use node::Node;

/// Startup timeout, sized for a heavily loaded machine.
pub const READY_LIMIT: Duration = Duration::from_mins(1);

/// How many lines of each log a failing test prints.
const TAIL_LINES: usize = 40;

/// The file with the milliseconds that the nodes add to their wall clocks.
const CLOCK_FILE: &str = "clock";

/// The configuration of a test cluster.
#[must_use]
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct Builder {
    name: String,
    nodes: usize,
    seeds: Option<usize>,
    settings: Vec<String>,
    settings_of: BTreeMap<usize, Vec<String>>,
    prefix: Vec<String>,
    program: Option<PathBuf>,
    is_behind_proxies: bool,
    has_power_disks: bool,
    /// See [`Builder::with_sickness`].
    fillable: Option<usize>,
    is_secured: bool,
    has_long_timeouts: bool,
    has_lag: bool,
    has_test_clock: bool,
    listed: Vec<String>,
}

/// The nodes of a test cluster, with their network and their directory.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    links: Option<Links>,
    listed: Vec<String>,
    secret: TestSecret,
    /// Whether [`Builder::start_first`] is still waiting for the nodes.
    is_forming: bool,
    directory: Option<TempDir>,
    _network: Network,
}

impl Builder {
    /// Sets the number of nodes. The default is 3.
    pub fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Makes the first `seeds` nodes seeds. The default is 3, or 1 with fewer than 3 nodes.
    pub fn seeds(mut self, seeds: usize) -> Self {
        self.seeds = Some(seeds);
        self
    }

    /// A setting of every node, as `section.key=value`.
    pub fn set(mut self, setting: &str) -> Self {
        self.settings.push(setting.to_owned());
        self
    }

    /// A setting of one node.
    pub fn set_on(mut self, node: usize, setting: &str) -> Self {
        self.settings_of.entry(node).or_default().push(setting.to_owned());
        self
    }

    /// Runs each node under a wrapper command, such as a tracer with its options.
    pub fn under(mut self, command: &[&str]) -> Self {
        self.prefix = command.iter().map(|&word| word.to_owned()).collect();
        self
    }

    /// Limits each node to 4 GiB of address space. A node that needs more aborts.
    pub fn memory_capped(self) -> Self {
        self.under(&["prlimit", "--as=4294967296"])
    }

    /// Runs a different binary, such as an earlier release, with its own timeouts and without lag.
    pub fn program(mut self, program: &Path) -> Self {
        self.program = Some(program.to_owned());
        self.shipped_timeouts().without_lag()
    }

    /// Leaves out [`place::LONG_TIMEOUTS`], for a test that waits for a timeout or runs a load
    /// through faults.
    pub fn shipped_timeouts(mut self) -> Self {
        self.has_long_timeouts = false;
        self
    }

    /// Ignores `LAG=1`.
    pub fn without_lag(mut self) -> Self {
        self.has_lag = false;
        self
    }

    /// Allows [`Cluster::advance_clocks`]. The nodes then read a file whenever they read the time.
    pub fn with_test_clock(mut self) -> Self {
        self.has_test_clock = true;
        self
    }

    /// Runs anti-entropy only on request, so that it neither repairs rows nor adds to a count.
    pub fn without_anti_entropy(self) -> Self {
        self.set("repair.interval=1day")
    }

    /// Turns off hints and anti-entropy, so that a replica stays stale after an outage.
    pub fn keeping_replicas_stale(self) -> Self {
        self.set("testing.forget_hints=true")
            .listed(&["testing.forget_hints"])
            .without_anti_entropy()
    }

    /// Puts a proxy in front of each node's internode port.
    pub fn behind_proxies(mut self) -> Self {
        self.is_behind_proxies = true;
        self
    }

    /// Gives each node three commit lanes instead of two, as on a large machine.
    pub fn with_lanes(self) -> Self {
        self.set("store.commit_lanes=3")
    }

    /// Gives each node a disk whose power can be cut.
    pub fn on_power_disks(mut self) -> Self {
        self.has_power_disks = true;
        self
    }

    /// Allows each [`crate::sickness::Sickness`]. Only the disk of the node `fillable` can be full.
    pub fn with_sickness(mut self, fillable: usize) -> Self {
        self.fillable = Some(fillable);
        self.listed(crate::sickness::WARNINGS)
    }

    /// Gives every node the cluster's secret. [`Node::client`] then logs in as `admin`.
    pub fn secured(mut self) -> Self {
        self.is_secured = true;
        self
    }

    /// Allows logged warnings and errors that contain these phrases. Every test allows
    /// [`log::PEER_LOSS`] and [`log::LATE_GREETING`], which a busy machine can cause.
    pub fn listed(mut self, phrases: &[&str]) -> Self {
        self.listed.extend(phrases.iter().map(|&phrase| phrase.to_owned()));
        self
    }

    /// Starts all nodes at the same moment and waits until each is ready and sees the others.
    pub fn start(self) -> Result<Cluster> {
        let count = self.nodes;
        self.start_first(count)
    }

    /// Forms a cluster of the first `count` nodes. The others can join later.
    pub fn start_first(self, count: usize) -> Result<Cluster> {
        let mut cluster = self.set(&format!("cluster.nodes_min={count}")).build()?;
        cluster.is_forming = true;
        cluster.nodes[..count].iter_mut().try_for_each(Node::start)?;
        cluster.wait_ready().map_err(|error| Transient::Start.mark(error))?;
        if count > 1 {
            cluster.wait_alive().map_err(|error| Transient::Start.mark(error))?;
        }
        cluster.is_forming = false;
        Ok(cluster)
    }

    /// Like [`Self::start`], then creates the keyspace `app` with up to three replicas, and
    /// executes further DDL.
    pub fn start_app(self, statements: &[&str]) -> Result<Cluster> {
        let cluster = self.start()?;
        cluster.define_app(cluster.nodes.len().min(3), statements)?;
        Ok(cluster)
    }

    /// Creates the nodes and their directories without starting them.
    pub fn build(mut self) -> Result<Cluster> {
        let network = Network::take()?;
        let directory = place::scratch(&self.name)?;
        let secret = TestSecret::create(&directory.path().join("secret"))?;
        if self.has_test_clock {
            let file = directory.path().join(CLOCK_FILE);
            fs::write(&file, "0")?;
            self = self.set(&format!("testing.clock_file={}", file.display()));
        }
        if self.has_lag && self.nodes > 1 {
            let last = self.nodes - 1;
            self = self.set_on(last, "testing.commit_delay_ms=200");
        }
        let seed_count = self.seeds.unwrap_or(if self.nodes < 3 { 1 } else { 3 });
        let seeds: Vec<String> = (0..seed_count)
            .map(|seed| format!("{}:{INTERNODE_PORT}", network.address(seed)))
            .collect();
        let binary = self.program.clone().map_or_else(place::binary, Ok)?;
        let behind = if self.is_behind_proxies { usize::from(BEHIND_PROXIES) } else { 0 };
        let address = |index: usize| network.address(index + behind);
        let proxy = |index| ProxyAddresses { front: network.address(index), node: address(index) };
        let proxies = || (0..self.nodes).map(proxy).collect();
        let links = self.is_behind_proxies.then(|| Links::start(proxies())).transpose()?;
        let mut host_ids = TestRng::new("the host ids");
        let mut nodes: Vec<Node> = (0..self.nodes)
            .map(|index| {
                let own = self.settings_of.get(&index).into_iter().flatten();
                let mut settings: Vec<_> = self.settings.iter().chain(own).cloned().collect();
                let address = address(index);
                if self.is_behind_proxies {
                    settings.push(format!("listen.advertise={}", network.address(index)));
                }
                Node::new(node::Plan {
                    binary: binary.clone(),
                    prefix: self.prefix.clone(),
                    address,
                    home: directory.path().join(format!("node{index}")),
                    seeds: seeds.clone(),
                    has_long_timeouts: self.has_long_timeouts,
                    settings,
                    host_ids: host_ids.split(),
                })
            })
            .collect::<Result<_>>()?;
        if self.is_secured {
            for node in &mut nodes {
                node.use_secret(&secret);
            }
        }
        if let Some(fillable) = self.fillable {
            for (index, node) in nodes.iter_mut().enumerate() {
                node.allow_sickness(index == fillable)?;
            }
        }
        if self.has_power_disks {
            let take = |node: &mut Node| node.take_disk(TestRng::new("a power disk"));
            nodes.iter_mut().try_for_each(take)?;
        }
        Ok(Cluster {
            nodes,
            links,
            listed: self.listed,
            secret,
            is_forming: false,
            directory: Some(directory),
            _network: network,
        })
    }
}

impl Cluster {
    /// Returns a builder. `name` names the cluster's directory.
    pub fn builder(name: &str) -> Builder {
        Builder {
            name: name.to_owned(),
            nodes: 3,
            seeds: None,
            settings: Vec::new(),
            settings_of: BTreeMap::new(),
            prefix: Vec::new(),
            program: None,
            is_behind_proxies: false,
            has_power_disks: false,
            fillable: None,
            is_secured: false,
            has_long_timeouts: true,
            has_lag: is_lagging(),
            has_test_clock: false,
            listed: Vec::new(),
        }
    }

    /// The node with this index, counted from 0.
    pub fn node(&mut self, index: usize) -> &mut Node {
        &mut self.nodes[index]
    }

    /// The cluster's secret. Its nodes have it only if it was built [`Builder::secured`].
    pub fn secret(&self) -> &TestSecret {
        &self.secret
    }

    /// The file with the cluster's secret.
    pub fn secret_file(&self) -> PathBuf {
        self.secret.file().to_owned()
    }

    /// The file with the CA that clients must trust.
    pub fn ca_file(&self) -> PathBuf {
        self.secret.ca_file()
    }

    /// The first password of `admin`.
    pub fn admin_password(&self) -> String {
        self.secret.admin_password()
    }

    /// All nodes.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the proxied links between the nodes.
    ///
    /// # Panics
    /// If the nodes are not behind proxies.
    pub fn links(&self) -> &Links {
        self.links.as_ref().expect("this cluster is behind proxies")
    }

    /// The addresses of all nodes.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.nodes.iter().map(Node::address).collect()
    }

    /// Returns the running nodes.
    pub fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_running())
    }

    /// Starts all stopped nodes at once.
    pub fn start_all(&mut self) -> Result<()> {
        self.nodes.iter_mut().filter(|node| !node.is_running()).try_for_each(Node::start)
    }

    /// Starts a node, and waits until every running node is ready.
    pub fn bring_up(&mut self, node: usize) -> Result<()> {
        self.nodes[node].start()?;
        self.wait_ready()
    }

    /// Like [`Self::bring_up`], for all stopped nodes at once.
    pub fn bring_up_all(&mut self) -> Result<()> {
        self.start_all()?;
        self.wait_ready()
    }

    /// Like [`Self::bring_up`], and waits until the running nodes see each other as live.
    pub fn rejoin(&mut self, node: usize) -> Result<()> {
        self.bring_up(node)?;
        self.wait_alive()
    }

    /// Like [`Self::rejoin`], for all stopped nodes at once.
    pub fn rejoin_all(&mut self) -> Result<()> {
        self.bring_up_all()?;
        self.wait_alive()
    }

    /// Kills a node, and waits until the others have marked it down.
    pub fn take_down(&mut self, node: usize) -> Result<()> {
        self.nodes[node].kill()?;
        self.wait_alive()
    }

    /// Kills all running nodes at once, with SIGKILL.
    pub fn kill_all(&mut self) -> Result<()> {
        for node in self.nodes.iter_mut().filter(|node| node.is_running()) {
            node.send_kill()?;
        }
        self.nodes.iter_mut().try_for_each(Node::reap)
    }

    /// Kills a node other than the first, empties its disk, and replaces it with a new member.
    pub fn replace_disk(&mut self, node: usize) -> Result<()> {
        let host = admin::status(self.nodes[node].address())?.host.to_string();
        self.nodes[node].kill()?;
        self.nodes[node].empty()?;
        self.bring_up(node)?;
        settle("the old member to be removed", || self.command(0, &["remove", &host]))?;
        self.wait_settled(self.running().count())
    }

    /// Waits until every running node is ready.
    pub fn wait_ready(&mut self) -> Result<()> {
        self.nodes
            .iter_mut()
            .filter(|node| node.is_running())
            .try_for_each(|node| node.wait_ready(READY_LIMIT))
    }

    /// Advances the wall clocks of all nodes at one instant, including nodes that are down. Timers
    /// do not advance. A write that is in flight ages too, so its replicas may refuse it.
    pub fn advance_clocks(&self, by: Duration) -> Result<()> {
        let file =
            self.directory.as_ref().context("the cluster has ended")?.path().join(CLOCK_FILE);
        let skipped_ms = fs::read_to_string(&file).context("the cluster has no test clock")?;
        Ok(fs::write(file, (skipped_ms.parse::<u128>()? + by.as_millis()).to_string())?)
    }

    /// Executes DDL statements and waits for schema agreement.
    pub fn define(&self, statements: &[&str]) -> Result<()> {
        let first = self.running().next().context("no node is running")?;
        let mut client = first.client()?;
        statements.iter().try_for_each(|statement| client.run(statement))?;
        self.wait_schema()
    }

    /// Creates the keyspace `app` with this replication factor, and executes further DDL.
    pub fn define_app(&self, factor: usize, statements: &[&str]) -> Result<()> {
        let keyspace = simple_keyspace("app", factor);
        self.define(&[&[&*keyspace], statements].concat())
    }

    /// Returns a connection to each node.
    pub fn clients<const N: usize>(&self) -> Result<[Client; N]> {
        let clients = self.nodes.iter().map(Node::client).collect::<Result<Vec<_>>>()?;
        clients.try_into().ok().with_context(|| format!("the cluster does not have {N} nodes"))
    }

    /// Returns the sum of a metric over the running nodes.
    pub fn total(&self, metric: &str) -> Result<u64> {
        self.running().map(|node| admin::counter(node.address(), metric)).sum()
    }

    /// Returns the index of the proposer, after conditional statements on only one key.
    pub fn proposer(&self) -> Result<usize> {
        let terms = |node: &IpAddr| admin::counter(*node, "starling_conditional_terms_total");
        let terms = self.addresses().iter().map(terms).collect::<Result<Vec<_>>>()?;
        ensure!(terms.iter().sum::<u64>() == 1, "the nodes have started {terms:?} terms");
        terms.iter().position(|count| *count == 1).context("no node has started a term")
    }

    /// Returns a builder for a session with a cluster that is behind proxies.
    pub fn through_proxies(&self) -> driver::Builder {
        let builder = driver::Session::builder().address_translator(Arc::new(BehindProxies));
        self.addresses().iter().map(IpAddr::to_string).fold(builder, driver::Builder::contact)
    }

    /// Connects the unmodified `scylla` driver, with its default settings, to the first node.
    pub async fn scylla_session(&self) -> Result<scylla::client::session::Session> {
        let contact = (self.nodes[0].address(), place::CQL_PORT).into();
        Ok(SessionBuilder::new().known_node_addr(contact).build().await?)
    }

    /// Returns the problems in the status of the first node.
    pub fn problems(&self) -> Result<String> {
        Ok(admin::api(self.nodes[0].address(), "status")?["problems"].to_string())
    }

    /// Waits until those problems contain `text`.
    pub fn wait_problem(&self, text: &str) -> Result<()> {
        settle(text, || {
            let problems = self.problems()?;
            ensure!(problems.contains(text), problems);
            Ok(())
        })
    }

    /// Runs `starling WORDS --host NODE`, which must succeed, and returns what it printed.
    pub fn command(&self, node: usize, words: &[&str]) -> Result<String> {
        Ok(succeed_on(self.nodes[node].address(), words)?.stdout)
    }

    /// Fails if a node has logged a warning or an error that the test does not allow.
    pub fn check_logs(&self) -> Result<()> {
        let own = self.listed.iter().map(String::as_str);
        let usual = log::PEER_LOSS.iter().copied().chain([log::LATE_GREETING, log::UNOPTIMIZED]);
        self.check_logs_allowing(&own.chain(usual).collect::<Vec<_>>())
    }

    /// Allows the warnings and errors so far that contain these phrases, but no later ones.
    pub fn allow_logged(&mut self, phrases: &[&str]) -> Result<()> {
        for log in self.nodes.iter().map(Node::log) {
            let log = log?;
            let mut lines = log::unlisted(&log, &[]);
            lines.retain(|line| phrases.iter().any(|phrase| line.contains(phrase)));
            self.listed.extend(lines.into_iter().map(str::to_owned));
        }
        Ok(())
    }

    /// Like [`Self::check_logs`], but allows only these phrases.
    pub fn check_logs_allowing(&self, phrases: &[&str]) -> Result<()> {
        let mut alarms = String::new();
        for node in &self.nodes {
            for line in log::unlisted(&node.log()?, phrases) {
                writeln!(alarms, "{}: {line}", node.address())?;
            }
        }
        ensure!(alarms.is_empty(), "unexpected warnings or errors in the logs:\n{alarms}");
        Ok(())
    }

    /// Ends the test: stops all nodes and checks their logs.
    ///
    /// # Errors
    /// If a node does not shut down cleanly, or logged a warning or error that the test does not
    /// allow.
    pub fn finish(mut self) -> Result<()> {
        for node in self.nodes.iter_mut().filter(|node| node.is_running()) {
            node.stop()?;
        }
        self.check_logs()?;
        self.nodes.iter_mut().for_each(Node::drop_disk);
        let directory = self.directory.take().context("the cluster was already finished")?;
        directory.close().context("cannot remove the directory of the cluster")
    }

    /// Prints the tail of each node's log, for a failed test. A crash or an unexpected warning may
    /// be the cause of a failed connection or a timeout, so it makes the failure final.
    fn report(&mut self) {
        for node in &mut self.nodes {
            let log = node.log().unwrap_or_else(|error| format!("no log: {error}"));
            eprintln!("--- {} ({}) ---", node.address(), node.log_path().display());
            eprintln!("{}", log::tail(&log, TAIL_LINES));
            if let Some(panic) = log.lines().find(|line| log::is_panic(line)) {
                forbid_retry(panic);
            } else if !self.is_forming
                && let Some(status) = node.exit_status()
            {
                forbid_retry(format!("{} has ended with {status}", node.address()));
            }
        }
        if !self.is_forming
            && let Err(error) = self.check_logs()
        {
            forbid_retry(error.to_string().replace('\n', " "));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(directory) = self.directory.take() {
            self.report();
            eprintln!("the directory of the cluster is kept: {}", directory.keep().display());
        }
        for node in &mut self.nodes {
            node.drop_process();
            node.drop_disk();
        }
    }
}

/// Returns the length of a loop that waits for the last node in each round: a tenth with `LAG=1`.
pub fn rounds(usual: u16) -> u16 {
    if is_lagging() { usual / 10 } else { usual }
}

fn is_lagging() -> bool {
    std::env::var_os("LAG").is_some_and(|value| value == "1")
}
