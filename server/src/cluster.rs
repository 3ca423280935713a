//! What this node knows of its cluster now: the newest chosen metadata, and who is alive.
//!
//! Readers take an `Arc` and never wait. Law: the version only rises (the epoch does so within a
//! generation), and what is installed here is on disk already; liveness orders and excludes
//! replicas, it never changes who owns what.

mod features;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use ring::register::{RegisterValue, Version};
use ring::{HostId, StoreId};
use schema::{Member, PeerMetadata, Snapshot};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

pub use self::features::{Feature, Features, UnsupportedFeature};
use crate::clock::Clock;

/// The shared view of the cluster.
#[derive(Debug)]
pub struct Cluster {
    me: HostId,
    snapshot: ArcSwapOption<Snapshot>,
    alive: ArcSwap<BTreeSet<HostId>>,
    serving: ArcSwap<BTreeSet<HostId>>,
    epoch: watch::Sender<u64>,
    liveness: watch::Sender<u64>,
    met: Mutex<BTreeMap<StoreId, SocketAddr>>,
    /// Where the configured seeds were found last, by the names of the configuration.
    seeds: Mutex<BTreeMap<String, Seed>>,
    peer_metadata: ArcSwap<BTreeMap<HostId, PeerMetadata>>,
    clock_bounds: Mutex<BTreeMap<StoreId, i64>>,
    /// `tables.default_conflict` of each node, as it is configured there.
    default_conflicts: Mutex<BTreeMap<HostId, String>>,
    /// The features that each node has announced.
    features: Mutex<BTreeMap<HostId, Features>>,
    /// Since when nodes that do not answer are known not to.
    silent: Mutex<BTreeMap<HostId, Instant>>,
    /// The nodes that were alive at some earlier time since this one started.
    heard: Mutex<BTreeSet<HostId>>,
    deaths: AtomicU64,
}

/// Of how many stores it is remembered where they were last met, and how far their clocks had come.
const MET_MAX: usize = 4_096;

/// How long the first heartbeat of a live member may take to arrive.
const FIRST_HEARTBEAT_MAX: Duration = Duration::from_secs(3);

/// A seed of this node's configuration, as it was found last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seed {
    /// Where its name has led.
    pub address: SocketAddr,
    /// Who has answered there; none where nobody has since this node started.
    pub host: Option<HostId>,
}

impl Cluster {
    /// A node that knows nothing yet, and nobody but itself.
    pub fn new(me: HostId) -> Self {
        Self {
            me,
            snapshot: ArcSwapOption::empty(),
            alive: ArcSwap::from_pointee(BTreeSet::from([me])),
            serving: ArcSwap::default(),
            epoch: watch::Sender::new(0),
            liveness: watch::Sender::new(0),
            met: Mutex::default(),
            seeds: Mutex::default(),
            peer_metadata: ArcSwap::default(),
            clock_bounds: Mutex::default(),
            default_conflicts: Mutex::default(),
            features: Mutex::default(),
            silent: Mutex::default(),
            heard: Mutex::default(),
            deaths: AtomicU64::new(0),
        }
    }

    /// This node.
    pub fn me(&self) -> HostId {
        self.me
    }

    /// The newest metadata; none before the cluster is formed or joined.
    pub fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.snapshot.load_full()
    }

    /// The epoch of the newest metadata; 0 before there is any.
    pub fn epoch(&self) -> u64 {
        *self.epoch.borrow()
    }

    /// Which chosen value the newest metadata are; none before there is any.
    pub fn version(&self) -> Option<Version> {
        self.snapshot.load().as_ref().map(|snapshot| snapshot.value.version())
    }

    /// Makes a chosen value, which is on disk already, the one that requests read.
    ///
    /// Returns whether it was newer than what was known.
    pub fn install(&self, snapshot: Snapshot) -> bool {
        let snapshot = Arc::new(snapshot);
        self.epoch.send_if_modified(|epoch| {
            let known = self.snapshot.load();
            let is_newer =
                known.as_ref().is_none_or(|known| known.value.version() < snapshot.value.version());
            if is_newer {
                *epoch = snapshot.epoch();
                self.snapshot.store(Some(Arc::clone(&snapshot)));
            }
            is_newer
        })
    }

    /// Wakes whenever newer metadata are installed.
    pub fn watch_epoch(&self) -> watch::Receiver<u64> {
        self.epoch.subscribe()
    }

    /// Remembers where a store was met: while a cluster is formed, its acceptors are not members yet.
    pub fn note_met(&self, store: StoreId, address: SocketAddr) {
        let mut met = self.met.lock().expect("nothing panics while it holds this lock");
        if met.len() < MET_MAX || met.contains_key(&store) {
            met.insert(store, address);
        }
    }

    /// Where a store was met last.
    pub fn met_at(&self, store: StoreId) -> Option<SocketAddr> {
        self.met.lock().expect("nothing panics while it holds this lock").get(&store).copied()
    }

    /// Where a member may be found: where it registered, then where it was met last. It may have
    /// moved, and not be able to register that before it is found.
    pub fn addresses_of(&self, member: &Member) -> impl Iterator<Item = SocketAddr> + use<> {
        let met = self.met_at(member.store).filter(|met| *met != member.internode);
        [member.internode].into_iter().chain(met)
    }

    /// Remembers where a configured seed is: a name may lead to another address after each start.
    pub fn note_seed(&self, name: &str, address: SocketAddr) {
        let mut seeds = self.seeds.lock().expect("nothing panics while it holds this lock");
        seeds.entry(name.to_owned()).or_insert(Seed { address, host: None }).address = address;
    }

    /// Remembers who has answered there.
    pub fn note_seed_host(&self, name: &str, host: HostId) {
        let mut seeds = self.seeds.lock().expect("nothing panics while it holds this lock");
        if let Some(seed) = seeds.get_mut(name) {
            seed.host = Some(host);
        }
    }

    /// The configured seeds whose names have led somewhere.
    pub fn seeds(&self) -> BTreeMap<String, Seed> {
        self.seeds.lock().expect("nothing panics while it holds this lock").clone()
    }

    /// Where somebody of the cluster may be found: its seeds and its members.
    pub fn contacts(&self) -> BTreeSet<SocketAddr> {
        let seeds = self.seeds.lock().expect("nothing panics while it holds this lock");
        let snapshot = self.snapshot.load();
        let members = snapshot.iter().flat_map(|snapshot| &snapshot.value.members);
        seeds
            .values()
            .map(|seed| seed.address)
            .chain(members.map(|member| member.internode))
            .collect()
    }

    /// What other nodes told of their metadata last.
    pub fn peer_metadata(&self) -> Arc<BTreeMap<HostId, PeerMetadata>> {
        self.peer_metadata.load_full()
    }

    /// Takes note of what nodes tell; of those who are not named, and against older news, the last
    /// word stands.
    pub fn note_peer_metadata(&self, news: &BTreeMap<HostId, PeerMetadata>) {
        self.peer_metadata.rcu(|known| {
            let is_new = |(host, told): &(&HostId, &PeerMetadata)| {
                known.get(host).is_none_or(|known| known.version < told.version)
            };
            let mut news = news.iter().filter(is_new).peekable();
            if news.peek().is_none() {
                return Arc::clone(known);
            }
            let mut told = BTreeMap::clone(known);
            told.extend(news);
            Arc::new(told)
        });
    }

    /// Remembers that a store has a bound of write times on disk, its own or that of another node.
    pub fn note_clock_bound(&self, store: StoreId, bound_us: i64) {
        let mut bounds = self.clock_bounds.lock().expect("nothing panics while it holds this lock");
        if bounds.len() < MET_MAX || bounds.contains_key(&store) {
            let known = bounds.entry(store).or_insert(bound_us);
            *known = bound_us.max(*known);
        }
    }

    /// Remembers which conflict mode a node gives to tables that name none.
    pub fn note_default_conflict(&self, host: HostId, conflict: &str) {
        let mut known = self.default_conflicts.lock().expect("nothing panics with this lock");
        if known.get(&host).is_none_or(|before| before != conflict)
            && (known.len() < MET_MAX || known.contains_key(&host))
        {
            known.insert(host, conflict.to_owned());
        }
    }

    /// The conflict mode that a node gives to tables that name none, if it is known.
    pub fn default_conflict_of(&self, host: HostId) -> Option<String> {
        let known = self.default_conflicts.lock().expect("nothing panics with this lock");
        known.get(&host).cloned()
    }

    /// The highest bounds that stores are known to have had on disk.
    pub fn clock_bounds(&self) -> Vec<(StoreId, i64)> {
        let bounds = self.clock_bounds.lock().expect("nothing panics while it holds this lock");
        bounds.iter().map(|(store, bound_us)| (*store, *bound_us)).collect()
    }

    /// The highest bound that a store is known to have had on disk.
    pub fn clock_bound_of(&self, store: StoreId) -> Option<i64> {
        let bounds = self.clock_bounds.lock().expect("nothing panics while it holds this lock");
        bounds.get(&store).copied()
    }

    /// The nodes that answer, this one included.
    pub fn alive(&self) -> Arc<BTreeSet<HostId>> {
        self.alive.load_full()
    }

    /// The newest metadata, once it is known which of their members are down: for commands that depend on that.
    ///
    /// A member that has just joined is not among the living yet, nor is any when this node has just started. Each
    /// of these is waited for once, for `FIRST_HEARTBEAT_MAX` at most.
    pub async fn snapshot_with_liveness(&self, clock: &dyn Clock) -> Option<Arc<Snapshot>> {
        let mut changes = self.watch_liveness();
        let snapshot = self.snapshot()?;
        let members = snapshot.value.members.iter().map(|member| member.host);
        let members: Vec<_> = members.filter(|host| !snapshot.value.is_lost(*host)).collect();
        while let Some(wait) = self.wait_for_unheard(&members, clock.now()) {
            // News and the end of the wait both lead to another look.
            let _ = timeout(wait, changes.changed()).await;
        }
        Some(snapshot)
    }

    /// How much longer a first heartbeat of one of these nodes may take; none if nobody is to be waited for.
    fn wait_for_unheard(&self, hosts: &[HostId], now: Instant) -> Option<Duration> {
        let heard = self.heard.lock().expect("nothing panics while it holds this lock").clone();
        let alive = self.alive();
        let unheard = hosts.iter().filter(|host| !heard.contains(host) && !alive.contains(host));
        let waits = unheard.map(|it| FIRST_HEARTBEAT_MAX.saturating_sub(self.silent_for(*it, now)));
        waits.max().filter(|wait| !wait.is_zero())
    }

    /// For how long a node has not answered, as far as this node has watched: it begins to when it is
    /// first asked this. Nothing for one that answers.
    pub fn silent_for(&self, host: HostId, now: Instant) -> Duration {
        let mut silent = self.silent.lock().expect("nothing panics while it holds this lock");
        if self.alive.load().contains(&host) {
            silent.remove(&host);
            return Duration::ZERO;
        }
        now.saturating_duration_since(*silent.entry(host).or_insert(now))
    }

    /// Says who answers.
    pub fn set_alive(&self, mut alive: BTreeSet<HostId>) {
        alive.insert(self.me);
        let mut silent = self.silent.lock().expect("nothing panics while it holds this lock");
        silent.retain(|host, _| !alive.contains(host));
        drop(silent);
        if *self.alive.load_full() != alive {
            let before = self.alive.swap(Arc::new(alive));
            let mut heard = self.heard.lock().expect("nothing panics while it holds this lock");
            if heard.len() < MET_MAX {
                heard.extend(before.iter());
            }
            drop(heard);
            self.liveness.send_modify(|changes| *changes += 1);
        }
    }

    /// How often a node was taken for dead.
    pub fn deaths(&self) -> u64 {
        self.deaths.load(Ordering::Relaxed)
    }

    /// A node is taken for dead.
    pub fn note_death(&self) {
        self.deaths.fetch_add(1, Ordering::Relaxed);
    }

    /// The other nodes that answer and have said since their start that they serve clients.
    pub fn serving(&self) -> BTreeSet<HostId> {
        self.serving.load().intersection(&self.alive.load()).copied().collect()
    }

    /// Says which other nodes say that they serve clients.
    pub fn set_serving(&self, serving: BTreeSet<HostId>) {
        if **self.serving.load() != serving {
            self.serving.store(Arc::new(serving));
            self.liveness.send_modify(|changes| *changes += 1);
        }
    }

    /// Wakes whenever a node comes or goes, or begins or ceases to serve clients.
    pub fn watch_liveness(&self) -> watch::Receiver<u64> {
        self.liveness.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn host(id: u128) -> HostId {
        HostId(Uuid::from_u128(id))
    }

    fn told(epoch: u64) -> PeerMetadata {
        let generation = ring::register::Generation::FIRST;
        PeerMetadata { version: Version { generation, epoch }, schema_version: Uuid::nil() }
    }

    #[test]
    fn a_member_is_looked_for_where_it_registered_and_then_where_it_was_met() {
        let cluster = Cluster::new(host(1));
        let [old, new]: [SocketAddr; 2] =
            ["10.0.0.1:7000", "10.0.0.2:7000"].map(|it| it.parse().unwrap());
        let member = Member {
            host: host(2),
            store: StoreId(2),
            internode: old,
            cql: old,
            datacenter: "d".to_owned(),
            rack: "r".to_owned(),
        };
        assert_eq!(cluster.addresses_of(&member).collect::<Vec<_>>(), [old]);
        cluster.note_met(StoreId(2), old);
        assert_eq!(cluster.addresses_of(&member).collect::<Vec<_>>(), [old]);
        cluster.note_met(StoreId(2), new);
        assert_eq!(cluster.addresses_of(&member).collect::<Vec<_>>(), [old, new]);
    }

    #[test]
    fn the_last_word_of_a_silent_node_stands() {
        let cluster = Cluster::new(host(1));
        cluster.note_peer_metadata(&BTreeMap::from([(host(2), told(1)), (host(3), told(1))]));
        cluster.note_peer_metadata(&BTreeMap::from([(host(3), told(2))]));
        let expected = BTreeMap::from([(host(2), told(1)), (host(3), told(2))]);
        assert_eq!(*cluster.peer_metadata(), expected);
        cluster.note_peer_metadata(&BTreeMap::from([(host(3), told(1))]));
        assert_eq!(*cluster.peer_metadata(), expected, "old news come late");
    }

    #[test]
    fn a_member_that_was_never_heard_of_is_waited_for_once_and_one_that_died_not_at_all() {
        let (cluster, now) = (Cluster::new(host(1)), crate::clock::SystemClock.now());
        let members = [host(1), host(2)];
        assert_eq!(cluster.wait_for_unheard(&members, now), Some(FIRST_HEARTBEAT_MAX));
        assert_eq!(cluster.wait_for_unheard(&members, now + FIRST_HEARTBEAT_MAX), None);
        cluster.set_alive(BTreeSet::from([host(2)]));
        assert_eq!(cluster.wait_for_unheard(&members, now), None);
        cluster.set_alive(BTreeSet::new());
        assert_eq!(cluster.wait_for_unheard(&members, now), None);
    }

    #[test]
    fn whoever_does_not_answer_serves_nobody() {
        let cluster = Cluster::new(host(1));
        let mut changes = cluster.watch_liveness();
        cluster.set_alive(BTreeSet::from([host(2)]));
        cluster.set_serving(BTreeSet::from([host(2), host(3)]));
        changes.mark_unchanged();
        assert_eq!(cluster.serving(), BTreeSet::from([host(2)]));
        cluster.set_alive(BTreeSet::new());
        assert!(changes.has_changed().unwrap());
        assert_eq!(cluster.serving(), BTreeSet::new());
    }

    #[test]
    fn liveness_wakes_only_when_it_changes_and_always_has_this_node() {
        let cluster = Cluster::new(host(1));
        let mut changes = cluster.watch_liveness();
        cluster.set_alive(BTreeSet::from([host(2)]));
        assert!(changes.has_changed().unwrap());
        changes.mark_unchanged();
        cluster.set_alive(BTreeSet::from([host(1), host(2)]));
        assert!(!changes.has_changed().unwrap());
        assert_eq!(*cluster.alive(), BTreeSet::from([host(1), host(2)]));
    }
}
