//! Measures gossip in a cluster that is too large to simulate with complete nodes.
//!
//! Each node runs chitchat with the real configuration, digest filter and keys, on simulated time.
//! Messages are encoded, and travel over channels without latency. One node also runs the failure
//! detector, whose probes are counted and succeed at once. `make prove-scale` runs this test.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use chitchat::transport::Socket;
use chitchat::{ChitchatMessage, Deserializable, Serializable};
use schema::testing::{founded, member};
use schema::{ClusterMetadata, Member, Snapshot};
use tokio::time::sleep;

use super::super::dead_nodes::LiveNodes;
use super::super::*;
use crate::clock::{LEASE_US, Random, SystemClock, cpu_time};
use crate::config::GossipConfig;

const NODES: u32 = 500;

/// The number of gossip rounds in two seconds, in which each node renews its write time bound and
/// probes each peer once.
const PERIOD_ROUNDS: u32 = 10;

/// The limit for the first convergence, and for the join.
const ROUNDS_MAX: u32 = 100;

#[tokio::test(start_paused = true)]
#[ignore = "takes minutes; `make prove-scale` runs it"]
async fn gossip_converges_in_a_large_cluster() {
    let mut simulation = Simulation::new();
    for _ in 0..NODES {
        simulation.start_node().await;
    }
    let converged = simulation.converge().await;
    println!("{NODES} nodes that start together see each other as live after {converged:.1?}");

    let bytes_before = simulation.network.sent_bytes();
    let cpu_before = cpu_time();
    let mut probes = 0;
    for _ in 0..PERIOD_ROUNDS {
        probes += simulation.run_round().await;
    }
    let seconds = u32::try_from((simulation.interval * PERIOD_ROUNDS).as_secs()).unwrap();
    let bytes = (simulation.network.sent_bytes() - bytes_before) / u64::from(NODES * seconds);
    let cpu = cpu_time().saturating_sub(cpu_before) / (NODES * seconds);
    let probes = probes / seconds;
    println!("idle, per node and second: {bytes} bytes sent, {probes} probes, {cpu:.1?} of CPU");
    let largest = simulation.network.largest_bytes.load(Ordering::Relaxed);
    println!("the largest message has {largest} bytes");

    simulation.start_node().await;
    let joined = simulation.converge().await;
    println!("one more node and all others see each other as live after {joined:.1?}");
}

struct Node {
    cluster: Arc<Cluster>,
    store: StoreId,
    handle: ChitchatHandle,
    live: LiveNodes,
}

struct Simulation {
    /// The metadata, in which the node that starts last is already a member.
    metadata: ClusterMetadata,
    network: Arc<Channels>,
    nodes: Vec<Node>,
    /// The failure detector of the first node.
    liveness: Liveness,
    interval: Duration,
    round: u32,
}

impl Simulation {
    fn new() -> Self {
        let random = Random::seeded(1);
        let mut metadata = founded(1);
        metadata.members.extend((0..NODES).map(|number| Member {
            host: HostId(uuid::Uuid::from_u128(random.next_u128())),
            store: StoreId(random.next_u128()),
            internode: (Ipv4Addr::from_bits((10 << 24) + number), 7000).into(),
            ..member(1)
        }));
        metadata.members.sort_by_key(|member| member.host);
        Self {
            metadata,
            network: Arc::default(),
            nodes: Vec::new(),
            liveness: Liveness::default(),
            interval: GossipConfig::default().interval,
            round: 0,
        }
    }

    async fn start_node(&mut self) {
        let Member { host, store, internode: address, .. } =
            self.metadata.members[self.nodes.len()];
        let cluster = Arc::new(Cluster::new(host));
        cluster.install(Snapshot::new(self.metadata.clone()).unwrap());
        cluster.note_default_conflict(host, "siblings");
        let options = GossipOptions { host, address, interval: self.interval, ..super::options(1) };
        let contacts = cluster.contacts().into_iter().filter(|it| *it != address).collect();
        let transport = Endpoint { network: Arc::clone(&self.network), contacts };
        let handle = start(&options, transport, &cluster).await.unwrap();
        tell(&handle, &cluster, &Phase::Member).await;
        let live = handle.chitchat().lock().await.live_nodes_watcher();
        self.nodes.push(Node { cluster, store, handle, live });
    }

    /// Runs until every node sees all nodes as live. Returns the time that this took.
    async fn converge(&mut self) -> Duration {
        for rounds in 1..=ROUNDS_MAX {
            self.run_round().await;
            if self.nodes.iter().all(|node| node.live.borrow().len() == self.nodes.len()) {
                return self.interval * rounds;
            }
        }
        panic!("gossip has not converged after {ROUNDS_MAX} rounds");
    }

    /// Lets one gossip interval pass. Returns the number of probes that the first node sent.
    async fn run_round(&mut self) -> u32 {
        self.round += 1;
        let turns = (self.round..).zip(&self.nodes);
        for (_, node) in turns.filter(|(turn, _)| turn.is_multiple_of(PERIOD_ROUNDS)) {
            node.cluster.note_clock_bound(node.store, SystemClock.wall_us() + LEASE_US);
            tell(&node.handle, &node.cluster, &Phase::Member).await;
        }
        sleep(self.interval).await;
        let first = &self.nodes[0];
        let now = SystemClock.now();
        let entry = |id: &ChitchatId| (id.node_id.parse().unwrap(), id.generation_id);
        let mut heard: BTreeMap<HostId, u64> = first.live.borrow().keys().map(entry).collect();
        heard.remove(&first.cluster.me());
        self.liveness.hear(&heard, |_| true, now);
        let probed = self.liveness.ask(now);
        for host in &probed {
            self.liveness.on_asked(*host, Outcome::Answers, Duration::ZERO, now);
        }
        probed.len().try_into().unwrap()
    }
}

/// The inboxes of all nodes, and the sizes of the messages sent to them.
#[derive(Default)]
struct Channels {
    inboxes: parking_lot::Mutex<BTreeMap<SocketAddr, mpsc::Sender<Heartbeat>>>,
    sent_bytes: AtomicU64,
    largest_bytes: AtomicU64,
}

impl Channels {
    fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }
}

/// The transport of one node.
#[derive(Clone)]
struct Endpoint {
    network: Arc<Channels>,
    /// The addresses that [`ANY_CONTACT`] stands for.
    contacts: Vec<SocketAddr>,
}

#[async_trait]
impl Transport for Endpoint {
    async fn open(&self, address: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let (sender, inbox) = mpsc::channel(INBOX_MAX);
        self.network.inboxes.lock().insert(address, sender);
        Ok(Box::new(ChannelSocket { endpoint: self.clone(), address, inbox }))
    }
}

struct ChannelSocket {
    endpoint: Endpoint,
    address: SocketAddr,
    inbox: mpsc::Receiver<Heartbeat>,
}

#[async_trait]
impl Socket for ChannelSocket {
    async fn send(&mut self, mut to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let Endpoint { network, contacts } = &mut self.endpoint;
        if to == ANY_CONTACT {
            contacts.rotate_left(1);
            to = contacts[0];
        }
        let bytes = Bytes::from(message.serialize_to_vec());
        network.sent_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        network.largest_bytes.fetch_max(bytes.len() as u64, Ordering::Relaxed);
        if let Some(inbox) = network.inboxes.lock().get(&to) {
            // A full inbox drops the message, as it does in a node.
            drop(inbox.try_send((self.address, bytes)));
        }
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        let (from, bytes) = self.inbox.recv().await.context("the inbox is closed")?;
        Ok((from, ChitchatMessage::deserialize(&mut &bytes[..])?))
    }
}
