//! Gossip: detects failed nodes and peers that have newer metadata.
//!
//! `chitchat` spreads heartbeats and a few keys per node over the internode connections. The keys
//! hold the node's metadata version, schema version, default conflict mode, write time bound and
//! place, and whether it serves clients. `chitchat` also runs a phi accrual failure detector. Its
//! verdict is only a suspicion, which `liveness` confirms with probes:
//!
//! ```text
//! suspect --direct probe fails--> indirect probes via two peers --all fail, twice--> down
//! ```
//!
//! A late heartbeat on a busy machine or a single broken link therefore does not mark a node down.
//! If the probing node was itself paused, it repeats the probe. Gossip runs on its own thread, so
//! that row operations do not delay heartbeats.
//!
//! Source: Hayashibara et al., *The phi accrual failure detector* (2004); Das et al., *SWIM* (2002)
//! for indirect probes; van Renesse et al., *Efficient reconciliation and flow control for
//! anti-entropy protocols* (2008).

mod dead_nodes;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use arc_swap::ArcSwap;
use bytes::Bytes;
use chitchat::transport::Transport;
use chitchat::{
    ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, NodeState, spawn_chitchat,
};
use dead_nodes::DigestFilter;
use futures::StreamExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use ring::register::{ChangeId, Generation, Lineage, Version};
use ring::{HostId, PlaceReport, RunId, RunPosition, StoreId};
use schema::PeerMetadata;
use tokio::sync::{mpsc, watch};
use tokio::time::MissedTickBehavior;
use transport::{ANY_CONTACT, Internode};

use super::liveness::{Liveness, LivenessChange, Outcome};
use super::upgrade::DIVISIBLE;
use super::witness::Witness;
use crate::clock::Clock;
use crate::cluster::{Cluster, Phase, RefusalKind};
use crate::peer::{Call, CallError, CallFailure, Class, PeerAnswer, PeerRequest, Peers, Target};

/// The gossip key for a node's metadata version.
const VERSION_KEY: &str = "version";

/// The gossip key for a node's schema version.
const SCHEMA_KEY: &str = "schema";

/// The gossip key for whether a node serves clients.
const CLIENTS_KEY: &str = "clients";

/// The gossip key for the reason why a node cannot register. It is empty if there is none.
const OBSTACLE_KEY: &str = "obstacle";

/// The gossip key for the state of a node's disk. It is absent until the disk is first [`SICK`].
const DISK_KEY: &str = "disk";
const SICK: &str = "sick";

/// The gossip key for a node's report that acknowledged writes may be lost. It is absent until the
/// first report, and empty after its end.
const LOSS_KEY: &str = "loss";

/// The gossip key for the id of a reform that lacks changes which the node has.
const REFUSED_KEY: &str = "refused";

/// The pause before a refused metadata value is fetched and checked again.
const RECHECK_PAUSE: Duration = Duration::from_secs(1);

/// The gossip key for a node's `tables.default_conflict`.
const CONFLICT_KEY: &str = "conflict";

/// The gossip key for the write time bound that a node's store has persisted.
const BOUND_KEY: &str = "bound";

/// The gossip key for the place of a node's store.
const PLACE_KEY: &str = "place";

/// A node publishes its place once per [`PROBE_WAIT`] for each this many members. The rate of
/// updates in the whole cluster therefore does not grow with its size.
const PLACE_MEMBERS: usize = 16;

/// The value of [`CLIENTS_KEY`] while the node serves clients.
const SERVED: &str = "served";

/// The maximum length of the value of [`OBSTACLE_KEY`].
const OBSTACLE_CHARS_MAX: usize = 300;

/// The timeout of a direct probe.
const PROBE_WAIT: Duration = Duration::from_millis(500);

/// The timeout of an indirect probe.
const INDIRECT_WAIT: Duration = Duration::from_millis(700);

/// The number of peers used for indirect probes.
const HELPERS: usize = 2;

/// The capacity of the queue of incoming heartbeats.
pub const INBOX_MAX: usize = 1_024;

/// A heartbeat with the address of the node that sent it.
pub type Heartbeat = (SocketAddr, Bytes);

/// The gossip settings of a node.
#[derive(Debug, Clone)]
pub struct GossipOptions {
    /// Gossip from nodes with another cluster name is ignored.
    pub cluster_name: String,
    /// This node's host id.
    pub host: HostId,
    /// A number that increases with every start of the node.
    pub generation: u64,
    /// This node's internode address.
    pub address: SocketAddr,
    /// The gossip interval.
    pub interval: Duration,
    /// The phi threshold above which a node becomes suspect.
    pub phi: f64,
}

/// A peer that reported newer metadata than this node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerAhead {
    /// The address to fetch the metadata from.
    pub address: SocketAddr,
    /// The version of that metadata.
    pub version: Version,
}

/// Gossips until the task is dropped.
///
/// # Errors
/// Fails if chitchat's task ends. Without it, this node would never see a peer come up again.
pub async fn run(
    options: GossipOptions,
    peers: Peers,
    witness: Arc<Witness>,
    phase: Arc<ArcSwap<Phase>>,
    inbox: mpsc::Receiver<Heartbeat>,
    ahead: watch::Sender<Option<PeerAhead>>,
) -> anyhow::Result<()> {
    let Peers { cluster, pool, clock } = peers.clone();
    let transport = Internode::new(pool, Arc::clone(&cluster), options.address, inbox);
    let handle = start(&options, transport, &cluster).await?;
    let watcher =
        Watcher { peers, witness, clock, cluster, liveness: Liveness::default(), turn: 0, ahead };
    supervise(&handle, follow(&handle, &options, watcher, &phase)).await
}

/// Runs `work` until it ends or chitchat's task does.
async fn supervise(
    handle: &ChitchatHandle,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    tokio::select! {
        biased;
        ended = handle.termination_watcher() => ended.context("gossip has stopped"),
        ended = work => ended,
    }
}

/// Publishes this node's keys, and derives the live nodes from chitchat's state and from probes.
async fn follow(
    handle: &ChitchatHandle,
    options: &GossipOptions,
    mut watcher: Watcher,
    phase: &ArcSwap<Phase>,
) -> anyhow::Result<()> {
    let mut live = handle.chitchat().lock().await.live_nodes_watcher();
    let mut epoch = watcher.cluster.watch_epoch();
    let mut asked = FuturesUnordered::new();
    let mut probe = tokio::time::interval(PROBE_WAIT);
    probe.set_missed_tick_behavior(MissedTickBehavior::Delay);
    epoch.mark_changed();
    let mut ticks = 0;
    loop {
        tokio::select! {
            biased;
            changed = epoch.changed() => {
                changed?;
                tell(handle, &watcher.cluster, &phase.load()).await;
            }
            changed = live.changed() => {
                changed?;
                let nodes = live.borrow_and_update().clone();
                watcher.hear(&nodes);
                asked.extend(watcher.ask());
            }
            Some(answered) = asked.next(), if !asked.is_empty() => watcher.on_asked(answered),
            _ = probe.tick() => {
                // Phase changes send no notification, so poll for them.
                tell(handle, &watcher.cluster, &phase.load()).await;
                ticks += 1;
                if ticks * PLACE_MEMBERS >= watcher.cluster.alive().len() {
                    ticks = 0;
                    let place = write_place(watcher.witness.report());
                    handle.with_chitchat(|it| it.self_node_state().set(PLACE_KEY, &place)).await;
                }
                // Metadata that peers reported earlier may not have been fetched yet.
                let nodes = live.borrow().clone();
                watcher.hear(&nodes);
                asked.extend(watcher.ask());
                if let Some(new) = dead_nodes::forget(handle, options, &watcher.cluster).await {
                    live = new;
                }
            }
        }
    }
}

/// Starts chitchat. The initial state has a key, because a node without one is not live.
async fn start(
    options: &GossipOptions,
    transport: impl Transport,
    cluster: &Arc<Cluster>,
) -> anyhow::Result<ChitchatHandle> {
    let entries = vec![(DIVISIBLE.0.to_owned(), DIVISIBLE.1.to_owned())];
    let filter = DigestFilter::new(transport, Arc::clone(cluster));
    let handle = spawn_chitchat(chitchat_config(options), entries, &filter).await?;
    filter.attach(&handle);
    Ok(handle)
}

fn chitchat_config(options: &GossipOptions) -> ChitchatConfig {
    let host = options.host.to_string();
    ChitchatConfig {
        chitchat_id: ChitchatId::new(host, options.generation, options.address),
        cluster_id: options.cluster_name.clone(),
        gossip_interval: options.interval,
        listen_addr: options.address,
        seed_nodes: vec![ANY_CONTACT.to_string()],
        failure_detector_config: FailureDetectorConfig {
            phi_threshold: options.phi,
            initial_interval: options.interval,
            dead_node_grace_period: Duration::from_hours(1),
            ..FailureDetectorConfig::default()
        },
        marked_for_deletion_grace_period: Duration::from_hours(1),
        catchup_callback: None,
        // Heartbeats can arrive before keys. A node is not live until it has keys.
        extra_liveness_predicate: Some(Box::new(|node| node.num_key_values() > 0)),
    }
}

/// Publishes this node's gossip keys, such as its metadata version and whether it serves clients.
async fn tell(handle: &ChitchatHandle, cluster: &Cluster, phase: &Phase) {
    let Some(snapshot) = cluster.snapshot() else { return };
    let announced = PeerMetadata::of(&snapshot);
    let clients = if phase.serving(cluster).is_some() { SERVED } else { "refused" };
    let store = snapshot.member(cluster.me()).map(|member| member.store);
    let bound = store.and_then(|store| Some((store, cluster.clock_bound_of(store)?)));
    let conflict = cluster.default_conflict_of(cluster.me());
    let loss = cluster.loss_of(cluster.me()).unwrap_or_default();
    let refused = cluster.refused_metadata().filter(|refused| {
        let is_reform = refused.value.acceptors.since().generation != announced.version.generation;
        is_reform && refused.value.changes.lineage(&snapshot.value.changes) == Lineage::Diverged
    });
    let refused = refused.map_or(String::new(), |refused| refused.id());
    handle
        .with_chitchat(|chitchat| {
            if !refused.is_empty() || chitchat.self_node_state().contains_key(REFUSED_KEY) {
                chitchat.self_node_state().set(REFUSED_KEY, &refused);
            }
            for (key, value) in write_metadata(&announced) {
                chitchat.self_node_state().set(key, value);
            }
            chitchat.self_node_state().set(CLIENTS_KEY, clients);
            let is_sick = cluster.has_sick_disk(cluster.me());
            if is_sick || chitchat.self_node_state().contains_key(DISK_KEY) {
                chitchat.self_node_state().set(DISK_KEY, if is_sick { SICK } else { "" });
            }
            if phase.obstacle().is_some() || chitchat.self_node_state().contains_key(OBSTACLE_KEY) {
                let obstacle = phase.obstacle().unwrap_or_default();
                let obstacle: String = obstacle.chars().take(OBSTACLE_CHARS_MAX).collect();
                chitchat.self_node_state().set(OBSTACLE_KEY, obstacle);
            }
            if !loss.is_empty() || chitchat.self_node_state().contains_key(LOSS_KEY) {
                chitchat.self_node_state().set(LOSS_KEY, &loss);
            }
            if let Some(conflict) = &conflict {
                chitchat.self_node_state().set(CONFLICT_KEY, conflict);
            }
            if let Some((store, bound_us)) = bound {
                chitchat.self_node_state().set(BOUND_KEY, write_bound(store, bound_us));
            }
        })
        .await;
}

fn write_metadata(announced: &PeerMetadata) -> [(&'static str, String); 2] {
    let Version { generation: Generation { number, reform }, epoch } = announced.version;
    let version = format!("{number}.{reform}.{epoch}");
    [(VERSION_KEY, version), (SCHEMA_KEY, announced.schema_version.to_string())]
}

fn read_metadata<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Option<PeerMetadata> {
    let mut parts = value_of(VERSION_KEY)?.splitn(3, '.');
    let number = parts.next()?.parse().ok()?;
    let reform = ChangeId(u128::from_str_radix(parts.next()?, 16).ok()?);
    let epoch = parts.next()?.parse().ok()?;
    let version = Version { generation: Generation { number, reform }, epoch };
    Some(PeerMetadata { version, schema_version: value_of(SCHEMA_KEY)?.parse().ok()? })
}

fn write_bound(store: StoreId, bound_us: i64) -> String {
    let number = store.0;
    format!("{number:x}.{bound_us}")
}

fn read_bound(value: &str) -> Option<(StoreId, i64)> {
    let (store, bound_us) = value.split_once('.')?;
    Some((StoreId(u128::from_str_radix(store, 16).ok()?), bound_us.parse().ok()?))
}

fn write_place(PlaceReport { place, generation, time_us }: PlaceReport) -> String {
    format!("{}.{}.{generation}.{time_us}", place.run.0, place.sequence)
}

fn read_place(value: &str) -> Option<PlaceReport> {
    let mut parts = value.split('.');
    let mut next = || parts.next()?.parse::<u64>().ok();
    let place = RunPosition { run: RunId(next()?), sequence: next()? };
    Some(PlaceReport { place, generation: next()?, time_us: next()?.try_into().ok()? })
}

/// The result of probing a node.
struct ProbeResult {
    host: HostId,
    outcome: Outcome,
    /// The peer whose indirect probe succeeded after the direct one had failed.
    relay: Option<HostId>,
    took: Duration,
}

/// Derives the set of live nodes from chitchat's state and from probes.
struct Watcher {
    witness: Arc<Witness>,
    peers: Peers,
    clock: Arc<dyn Clock>,
    cluster: Arc<Cluster>,
    liveness: Liveness,
    /// Rotates the peers used for indirect probes.
    turn: usize,
    ahead: watch::Sender<Option<PeerAhead>>,
}

impl Watcher {
    fn hear(&mut self, nodes: &BTreeMap<ChitchatId, NodeState>) {
        let mut heard = BTreeMap::new();
        let mut news = BTreeMap::new();
        // A suspect node keeps its last reported state until it is marked down.
        let mut serving = self.cluster.serving();
        let generation = self.cluster.version().map(|version| version.generation);
        let reform = generation.unwrap_or_default().reform.to_string();
        let refused = self.cluster.refused_metadata();
        let mut estranged = BTreeSet::new();
        let mut refused_by = None;
        // If a node appears in two generations, the later one is visited last and wins.
        for (node, state) in nodes {
            let Ok(host) = node.node_id.parse::<HostId>() else { continue };
            let address = node.gossip_advertise_addr;
            if self.cluster.is_barred(host, address) {
                continue;
            }
            if state.get(REFUSED_KEY) == Some(&reform) {
                refused_by = Some(address);
            }
            heard.insert(host, node.generation_id);
            if state.get(CLIENTS_KEY) == Some(SERVED) {
                serving.insert(host);
            } else {
                serving.remove(&host);
            }
            if host != self.cluster.me() {
                self.cluster.note_disk(host, state.get(DISK_KEY) == Some(SICK));
                self.cluster.note_loss(host, state.get(LOSS_KEY).unwrap_or_default());
            }
            if let Some(conflict) = state.get(CONFLICT_KEY) {
                self.cluster.note_default_conflict(host, conflict);
            }
            let obstacle = if host == self.cluster.me() { None } else { state.get(OBSTACLE_KEY) };
            self.note_obstacle(address, obstacle.unwrap_or_default());
            self.cluster.note_generation(host, node.generation_id);
            // The bound or the place of a copy would make its original look rolled back.
            let may_be_copy = self.cluster.registered_elsewhere(host, address).is_some();
            if let Some((store, bound_us)) = state.get(BOUND_KEY).and_then(read_bound)
                && !may_be_copy
            {
                self.cluster.note_clock_bound(store, bound_us);
            }
            if let Some(report) = state.get(PLACE_KEY).and_then(read_place)
                && !may_be_copy
            {
                self.witness.hear(host, report);
            }
            if let Some(announced) = read_metadata(|key| state.get(key)) {
                let refused = refused.as_ref().filter(|it| it.covers(announced.version));
                if refused.is_some() && self.address_of(host) == Some(address) {
                    estranged.insert(host);
                }
                // A recorded version never falls, so it must not be that of a copy's reform.
                if generation.is_none_or(|own| announced.version.generation <= own) {
                    news.insert(host, announced);
                }
                if refused.is_none_or(|it| it.at + RECHECK_PAUSE <= self.clock.now()) {
                    self.note_version(address, announced.version);
                }
            }
        }
        self.cluster.set_estranged(estranged);
        self.cluster.set_refused_by(refused_by);
        self.cluster.note_peer_metadata(&news);
        heard.remove(&self.cluster.me());
        let snapshot = self.cluster.snapshot();
        let is_member = |host| snapshot.as_ref().is_some_and(|it| it.member(host).is_some());
        self.liveness.hear(&heard, is_member, self.clock.now());
        serving.remove(&self.cluster.me());
        self.cluster.set_alive(self.liveness.alive());
        self.cluster.set_serving(serving);
    }

    fn note_obstacle(&self, address: SocketAddr, obstacle: &str) {
        let refusals = self.cluster.refusals();
        let kind = RefusalKind::CannotRegister;
        // `starling status` would direct a command in backticks at this node instead of that one.
        let obstacle = &obstacle.replace('`', "'");
        if obstacle.is_empty() {
            refusals.clear(address, kind);
        } else if let Some(news) = refusals.note(address, kind, obstacle, self.clock.now()) {
            tracing::info!("{news}");
        }
    }

    fn note_version(&self, address: SocketAddr, version: Version) {
        if Some(version) > self.cluster.version() {
            self.ahead.send_replace(Some(PeerAhead { address, version }));
        }
    }

    fn address_of(&self, host: HostId) -> Option<SocketAddr> {
        if host == self.cluster.me() {
            return None;
        }
        self.cluster.snapshot()?.member(host).map(|member| member.internode)
    }

    /// Returns a probe for each node that is due for one.
    fn ask(&mut self) -> Vec<BoxFuture<'static, ProbeResult>> {
        let open = self.liveness.ask(self.clock.now());
        let asked = open.into_iter().filter_map(|host| {
            let target = Target { address: self.address_of(host)?, host: Some(host) };
            let helpers = self.helpers(host);
            let peers = self.peers.clone();
            let begun = self.clock.now();
            let asked: BoxFuture<'static, ProbeResult> = Box::pin(async move {
                let (outcome, relay) = ask(&peers, host, target, helpers).await;
                let took = peers.clock.now().saturating_duration_since(begun);
                ProbeResult { host, outcome, relay, took }
            });
            Some(asked)
        });
        asked.collect()
    }

    fn on_asked(&mut self, ProbeResult { host, outcome, relay, took }: ProbeResult) {
        self.cluster.note_relay(host, relay);
        match self.liveness.on_asked(host, outcome, took, self.clock.now()) {
            None => return,
            Some(LivenessChange::Up) => {
                let name = self.name_of(host);
                tracing::info!(%host, "node {name} is up");
            }
            Some(LivenessChange::Down { hold }) => {
                self.cluster.note_marked_down();
                let name = self.name_of(host);
                tracing::info!(%host, "node {name} is down: no node can reach it");
                if !hold.is_zero() {
                    tracing::info!(%host, ?hold, "node is flapping: waiting before marking it up");
                }
            }
        }
        self.cluster.set_alive(self.liveness.alive());
    }

    /// Returns a node's name for logs: its IP address if it is a member, otherwise its host id.
    fn name_of(&self, host: HostId) -> String {
        let address = self.address_of(host).map(|address| address.ip().to_string());
        address.unwrap_or_else(|| host.to_string())
    }

    /// Picks live, non-suspect peers to probe `host` indirectly. The choice rotates on each call.
    fn helpers(&mut self, host: HostId) -> Vec<Target> {
        let alive = self.cluster.alive();
        let able = alive.iter().filter(|it| **it != host && self.liveness.is_heard(**it));
        let able = able.filter_map(|other| {
            Some(Target { address: self.address_of(*other)?, host: Some(*other) })
        });
        let mut able: Vec<_> = able.collect();
        if !able.is_empty() {
            self.turn += 1;
            let turn = self.turn % able.len();
            able.rotate_left(turn);
        }
        able.truncate(HELPERS);
        able
    }
}

/// Probes a node directly and, if that fails, through `helpers`. Also returns the helper that has
/// reached it.
async fn ask(
    peers: &Peers,
    host: HostId,
    target: Target,
    helpers: Vec<Target>,
) -> (Outcome, Option<HostId>) {
    // Use the gossip connection, which this thread serves.
    let [ping, probe] = [PeerRequest::Ping, PeerRequest::Probe { host }]
        .map(|it| Call::<()>::postcard(it, &(), PeerAnswer::Pong).on(Class::Gossip).at_epoch(0));
    let is_gone = match peers.call(target, &ping, PROBE_WAIT).await {
        Ok(()) => return (Outcome::Answers, None),
        Err(CallFailure::NoResponse(CallError::NotSent { nobody_listens, .. })) => nobody_listens,
        _ => false,
    };
    let answers = join_all(helpers.iter().map(|it| peers.call(*it, &probe, INDIRECT_WAIT))).await;
    if let Some(at) = answers.iter().position(Result::is_ok) {
        return (Outcome::Answers, helpers[at].host);
    }
    (if is_gone { Outcome::Gone } else { Outcome::NoResponse }, None)
}

#[cfg(test)]
mod tests {
    mod scale;

    use chitchat::transport::ChannelTransport;

    use super::*;

    pub(super) fn options(number: u8) -> GossipOptions {
        GossipOptions {
            cluster_name: "starling".to_owned(),
            host: HostId(uuid::Uuid::from_u128(number.into())),
            generation: 1,
            address: SocketAddr::from(([127, 0, 0, number], 7000)),
            interval: Duration::from_millis(200),
            phi: 8.0,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_is_not_live_in_gossip_until_its_first_key_is_known() {
        let network = ChannelTransport::default();
        let cluster = Arc::new(Cluster::new(options(1).host));
        let listener = start(&options(1), network.clone(), &cluster).await.unwrap();
        let new = start(&options(2), network.clone(), &cluster).await.unwrap();
        let old = spawn_chitchat(chitchat_config(&options(3)), Vec::new(), &network).await.unwrap();
        let live = listener.chitchat().lock().await.live_nodes_watcher();
        let heard_of = async |node: &ChitchatHandle| {
            node.gossip(options(1).address).unwrap();
            tokio::time::sleep(Duration::from_secs(5)).await;
            let state = live.borrow().get(node.chitchat_id()).cloned();
            state.map(|state| state.get("divisible") == Some("1"))
        };
        assert_eq!(heard_of(&new).await, Some(true), "it has no metadata yet");
        assert_eq!(heard_of(&old).await, None, "heartbeats without keys do not count");
        old.with_chitchat(|it| it.self_node_state().set(CLIENTS_KEY, SERVED)).await;
        assert_eq!(heard_of(&old).await, Some(false));
    }

    #[tokio::test(start_paused = true)]
    async fn gossip_fails_when_the_task_of_chitchat_dies() {
        let cluster = Arc::new(Cluster::new(options(1).host));
        let handle = start(&options(1), ChannelTransport::default(), &cluster).await.unwrap();
        let work = async {
            // An aborted task, like one that panics, never reports its result.
            handle.abort();
            tokio::time::sleep(Duration::from_secs(1)).await;
            Ok(())
        };
        let error = supervise(&handle, work).await.unwrap_err();
        assert_eq!(format!("{error:#}"), "gossip has stopped: Chitchat server panicked");
    }

    #[test]
    fn the_format_of_places_is_stable() {
        let place = RunPosition { run: RunId(7), sequence: 8 };
        let report = PlaceReport { place, generation: 1, time_us: 2 };
        assert_eq!(write_place(report), "7.8.1.2");
        assert_eq!((read_place("7.8.1.2"), read_place("7.8.1")), (Some(report), None));
    }

    #[test]
    fn metadata_keys_round_trip() {
        let generation = Generation { number: 3, reform: ChangeId(0xab) };
        let version = Version { generation, epoch: 42 };
        let announced = PeerMetadata { version, schema_version: uuid::Uuid::from_u128(7) };
        let written = write_metadata(&announced).map(|(_, value)| value);
        let [version, schema] = [written[0].as_str(), written[1].as_str()];
        let read = |version, schema| {
            read_metadata(|key| Some(if key == VERSION_KEY { version } else { schema }))
        };
        assert_eq!(read(version, schema), Some(announced));
        for broken in ["", "3", "3.ab", "3.ab.", "3.xy.42", "-3.ab.42", "3.ab.42.1"] {
            assert_eq!(read(broken, schema), None, "{broken}");
        }
        assert_eq!(read(version, "no uuid"), None);
        assert_eq!(read_metadata(|_| None), None);
    }

    #[test]
    fn a_write_time_bound_round_trips() {
        for (store, bound_us) in [(StoreId(0xab), -5), (StoreId(u128::MAX), i64::MAX)] {
            assert_eq!(read_bound(&write_bound(store, bound_us)), Some((store, bound_us)));
        }
        for broken in ["", "ab", "ab.", ".5", "xy.5", "ab.5.5"] {
            assert_eq!(read_bound(broken), None, "{broken}");
        }
    }
}
