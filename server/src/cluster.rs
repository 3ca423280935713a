//! This node's current view of the cluster: the latest chosen metadata and the set of live nodes.
//!
//! Readers of either get an `Arc` and never block.
//!
//! Invariant: the metadata version only increases (the metadata epoch increases within a
//! generation), and installed metadata is already on disk. Liveness orders and excludes replicas,
//! but never changes ownership.

mod history;
mod outsiders;
mod phase;
mod refusals;
mod shared_time;
mod skews;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use ring::register::{RegisterValue, Version};
use ring::{HostId, StoreId};
use schema::{Member, PeerMetadata, Snapshot, Wait};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use self::history::History;
pub use self::history::{BY_ROLE, EVENTS_MAX, Event, EventKind, NodeHistory};
use self::outsiders::Outsiders;
pub use self::outsiders::{Objection, RefusedMetadata, SEEDS_PAGE};
pub use self::phase::Phase;
pub use self::refusals::{RefusalKind, Refusals};
pub use self::shared_time::SharedTime;
pub use self::skews::Skews;
use crate::clock::Clock;

/// The shared view of the cluster.
#[derive(Debug)]
pub struct Cluster {
    me: HostId,
    snapshot: ArcSwapOption<Snapshot>,
    alive: ArcSwap<BTreeSet<HostId>>,
    serving: ArcSwap<BTreeSet<HostId>>,
    sick_disks: ArcSwap<BTreeSet<HostId>>,
    is_initializing: AtomicBool,
    epoch: watch::Sender<u64>,
    liveness: watch::Sender<u64>,
    met: Mutex<BTreeMap<StoreId, SocketAddr>>,
    /// The last resolved address of each seed, keyed by its name in the configuration.
    seeds: Mutex<BTreeMap<String, Seed>>,
    peer_metadata: ArcSwap<BTreeMap<HostId, PeerMetadata>>,
    clock_bounds: Mutex<BTreeMap<StoreId, i64>>,
    /// Each node's setting of `tables.default_conflict`.
    default_conflicts: Mutex<BTreeMap<HostId, String>>,
    /// What each node reports about acknowledged writes that may be lost.
    losses: Mutex<BTreeMap<HostId, String>>,
    /// When each down node was first seen to be down.
    silent: Mutex<BTreeMap<HostId, Instant>>,
    /// The nodes that were live at some earlier time since this node started.
    heard: Mutex<BTreeSet<HostId>>,
    /// For each peer that has responded only to an indirect probe, the node that sent that probe.
    relays: Mutex<BTreeMap<HostId, HostId>>,
    deaths: AtomicU64,
    replacement_wait: Mutex<Option<String>>,
    refusals: Refusals,
    outsiders: Outsiders,
    history: Mutex<History>,
}

/// The maximum number of entries in each collection that is keyed by store id or host id.
const TRACKED_MAX: usize = 4_096;

/// How long the first heartbeat of a live member may take to arrive.
const FIRST_HEARTBEAT_MAX: Duration = Duration::from_secs(3);

/// The last known location of a configured seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seed {
    /// The address that the seed's name resolved to.
    pub address: SocketAddr,
    /// The node that responded at that address. `None` if none has since this node started.
    pub host: Option<HostId>,
}

impl Cluster {
    /// Creates a view without metadata, in which only this node is live.
    pub fn new(me: HostId) -> Self {
        Self {
            me,
            snapshot: ArcSwapOption::empty(),
            alive: ArcSwap::from_pointee(BTreeSet::from([me])),
            serving: ArcSwap::default(),
            sick_disks: ArcSwap::default(),
            is_initializing: AtomicBool::new(false),
            epoch: watch::Sender::new(0),
            liveness: watch::Sender::new(0),
            met: Mutex::default(),
            seeds: Mutex::default(),
            peer_metadata: ArcSwap::default(),
            clock_bounds: Mutex::default(),
            default_conflicts: Mutex::default(),
            losses: Mutex::default(),
            silent: Mutex::default(),
            heard: Mutex::default(),
            relays: Mutex::default(),
            deaths: AtomicU64::new(0),
            replacement_wait: Mutex::default(),
            refusals: Refusals::default(),
            outsiders: Outsiders::default(),
            history: Mutex::default(),
        }
    }

    /// Returns this node's host id.
    pub fn me(&self) -> HostId {
        self.me
    }

    /// Whether this node's CQL port stays closed until the files of `node.init_dir` have run.
    pub fn is_initializing(&self) -> bool {
        self.is_initializing.load(Ordering::Relaxed)
    }

    /// Sets [`Self::is_initializing`].
    pub fn set_initializing(&self, is_initializing: bool) {
        self.is_initializing.store(is_initializing, Ordering::Relaxed);
    }

    /// Returns the record of running nodes that cannot take part in the cluster.
    pub fn refusals(&self) -> &Refusals {
        &self.refusals
    }

    /// Returns why this node is not ready, if it has yet to replace a member.
    pub fn replacement_wait(&self) -> Option<String> {
        self.replacement_wait.lock().clone()
    }

    /// Sets [`Self::replacement_wait`].
    pub fn set_replacement_wait(&self, reason: Option<String>) {
        *self.replacement_wait.lock() = reason;
    }

    /// Whether a node has reported a full or stalled disk. That orders replicas, but excludes none.
    pub fn has_sick_disk(&self, host: HostId) -> bool {
        self.sick_disks.load().contains(&host)
    }

    /// Records the state of a node's disk.
    pub fn note_disk(&self, host: HostId, is_sick: bool) {
        if self.has_sick_disk(host) != is_sick {
            self.sick_disks.rcu(|sick| {
                let others = sick.iter().copied().filter(|other| *other != host);
                others.take(TRACKED_MAX).chain(is_sick.then_some(host)).collect::<BTreeSet<_>>()
            });
        }
    }

    /// Returns the latest metadata, or `None` before this node has formed or joined a cluster.
    pub fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.snapshot.load_full()
    }

    /// Returns the metadata epoch, or 0 if there is no metadata yet.
    pub fn epoch(&self) -> u64 {
        *self.epoch.borrow()
    }

    /// Whether the upgrade to this release is finished, so that no node runs the previous one.
    ///
    /// A node closes the connection on a message that it does not know, and cannot start with data
    /// that it cannot read. So code that sends or stores something new checks this first.
    pub fn is_upgraded(&self) -> bool {
        self.snapshot.load().as_ref().is_some_and(|snapshot| snapshot.value.is_upgraded)
    }

    /// Returns the version of the latest metadata, or `None` if there is no metadata yet.
    pub fn version(&self) -> Option<Version> {
        self.snapshot.load().as_ref().map(|snapshot| snapshot.value.version())
    }

    /// The strictest wait of the tables of some row keys, by the newest metadata.
    pub fn wait_of_keys(&self, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Wait {
        self.snapshot().map_or(Wait::FULL, |snapshot| snapshot.value.waits.of_keys(keys))
    }

    /// Publishes a chosen metadata value to requests. The value must already be on disk.
    ///
    /// Returns `false` and changes nothing if it is not newer than the installed value.
    pub fn install(&self, snapshot: Snapshot) -> bool {
        let snapshot = Arc::new(snapshot);
        self.epoch.send_if_modified(|epoch| {
            let known = self.snapshot.load();
            let is_newer = known.as_ref().is_none_or(|known| {
                let order = known.value.version().cmp(&snapshot.value.version());
                // The same value is installed again after kept tables were discarded.
                order.then(snapshot.kept.len().cmp(&known.kept.len())).is_lt()
            });
            if is_newer {
                *epoch = snapshot.epoch();
                self.snapshot.store(Some(Arc::clone(&snapshot)));
            }
            is_newer
        })
    }

    /// Returns a receiver that is notified whenever newer metadata is installed.
    pub fn watch_epoch(&self) -> watch::Receiver<u64> {
        self.epoch.subscribe()
    }

    /// Records the address that a store reported in a handshake. Cluster formation needs this,
    /// because the acceptors are not members yet.
    pub fn note_store_address(&self, store: StoreId, address: SocketAddr) {
        let mut met = self.met.lock();
        if met.len() < TRACKED_MAX || met.contains_key(&store) {
            met.insert(store, address);
        }
    }

    /// Returns the address from a store's last handshake.
    pub fn store_address(&self, store: StoreId) -> Option<SocketAddr> {
        self.met.lock().get(&store).copied()
    }

    /// Returns the addresses to try for a member: first the registered one, then the one from its
    /// last handshake. A member that has moved may be unable to register its new address until
    /// others reach it.
    pub fn addresses_of(&self, member: &Member) -> impl Iterator<Item = SocketAddr> + use<> {
        let met = self.store_address(member.store).filter(|met| *met != member.internode);
        let met = met.filter(|met| !self.is_barred(member.host, *met));
        [member.internode].into_iter().chain(met)
    }

    /// Records the address of a configured seed. Its name may resolve differently after each
    /// restart.
    pub fn note_seed(&self, name: &str, address: SocketAddr) {
        let mut seeds = self.seeds.lock();
        seeds.entry(name.to_owned()).or_insert(Seed { address, host: None }).address = address;
    }

    /// Records which node responded at a seed's address.
    pub fn note_seed_host(&self, name: &str, host: HostId) {
        let mut seeds = self.seeds.lock();
        if let Some(seed) = seeds.get_mut(name) {
            seed.host = Some(host);
        }
    }

    /// Returns the configured seeds whose names have been resolved.
    pub fn seeds(&self) -> BTreeMap<String, Seed> {
        self.seeds.lock().clone()
    }

    /// Returns the internode addresses of all seeds and members.
    pub fn contacts(&self) -> BTreeSet<SocketAddr> {
        let seeds = self.seeds.lock();
        let snapshot = self.snapshot.load();
        let members = snapshot.iter().flat_map(|snapshot| &snapshot.value.members);
        seeds
            .values()
            .map(|seed| seed.address)
            .chain(members.map(|member| member.internode))
            .collect()
    }

    /// Returns the metadata version that each peer last reported.
    pub fn peer_metadata(&self) -> Arc<BTreeMap<HostId, PeerMetadata>> {
        self.peer_metadata.load_full()
    }

    /// Records the metadata versions that peers report. An entry is replaced only by a newer
    /// version. Peers that are missing from `news` keep their entries.
    pub fn note_peer_metadata(&self, news: &BTreeMap<HostId, PeerMetadata>) {
        self.peer_metadata.rcu(|known| {
            let is_new = |(host, announced): &(&HostId, &PeerMetadata)| {
                known.get(host).is_none_or(|known| known.version < announced.version)
            };
            let mut news = news.iter().filter(is_new).peekable();
            if news.peek().is_none() {
                return Arc::clone(known);
            }
            let mut announced = BTreeMap::clone(known);
            announced.extend(news);
            Arc::new(announced)
        });
    }

    /// Records a clock bound that a store has persisted. The store may belong to this node or to a
    /// peer.
    pub fn note_clock_bound(&self, store: StoreId, bound_us: i64) {
        let mut bounds = self.clock_bounds.lock();
        if bounds.len() < TRACKED_MAX || bounds.contains_key(&store) {
            let known = bounds.entry(store).or_insert(bound_us);
            *known = bound_us.max(*known);
        }
    }

    /// Records a node's `tables.default_conflict`.
    pub fn note_default_conflict(&self, host: HostId, conflict: &str) {
        let mut known = self.default_conflicts.lock();
        if known.get(&host).is_none_or(|before| before != conflict)
            && (known.len() < TRACKED_MAX || known.contains_key(&host))
        {
            known.insert(host, conflict.to_owned());
        }
    }

    /// Returns a node's `tables.default_conflict`, if it is known.
    pub fn default_conflict_of(&self, host: HostId) -> Option<String> {
        let known = self.default_conflicts.lock();
        known.get(&host).cloned()
    }

    /// Records a node's report of a possible loss. An empty text withdraws it.
    pub fn note_loss(&self, host: HostId, text: &str) {
        let mut known = self.losses.lock();
        known.remove(&host);
        if !text.is_empty() && known.len() < TRACKED_MAX {
            known.insert(host, text.to_owned());
        }
    }

    /// Returns a node's report of a possible loss, as a sentence without its subject.
    pub fn loss_of(&self, host: HostId) -> Option<String> {
        self.losses.lock().get(&host).cloned()
    }

    /// Returns the highest known persisted clock bound of each store.
    pub fn clock_bounds(&self) -> Vec<(StoreId, i64)> {
        let bounds = self.clock_bounds.lock();
        bounds.iter().map(|(store, bound_us)| (*store, *bound_us)).collect()
    }

    /// Returns the highest known persisted clock bound of one store.
    pub fn clock_bound_of(&self, store: StoreId) -> Option<i64> {
        let bounds = self.clock_bounds.lock();
        bounds.get(&store).copied()
    }

    /// Limits a time of this node's clock to the highest clock bound of another member. Jobs that
    /// delete by age use the result, so that one clock that is ahead deletes nothing early.
    ///
    /// Returns `None` until gossip has brought such a bound. A lone node gets `wall_us`.
    pub fn witnessed_us(&self, wall_us: i64) -> Option<i64> {
        let members = &self.snapshot()?.value.members;
        if members.len() == 1 {
            return Some(wall_us);
        }
        let others = members.iter().filter(|member| member.host != self.me);
        Some(others.filter_map(|member| self.clock_bound_of(member.store)).max()?.min(wall_us))
    }

    /// Returns the live nodes, including this one.
    pub fn alive(&self) -> Arc<BTreeSet<HostId>> {
        self.alive.load_full()
    }

    /// Like [`Self::snapshot`], but first waits until the liveness of all members is known.
    ///
    /// A member that has just joined is not marked live yet, and no member is when this node has
    /// just started. The wait for such a member happens once and lasts at most
    /// `FIRST_HEARTBEAT_MAX`.
    pub async fn snapshot_with_liveness(&self, clock: &dyn Clock) -> Option<Arc<Snapshot>> {
        let mut changes = self.watch_liveness();
        let snapshot = self.snapshot()?;
        let members = snapshot.value.members.iter().map(|member| member.host);
        let members: Vec<_> = members.filter(|host| !snapshot.value.is_lost(*host)).collect();
        while let Some(wait) = self.wait_for_unheard(&members, clock.now()) {
            // Check again after either a liveness change or the timeout.
            let _ = timeout(wait, changes.changed()).await;
        }
        Some(snapshot)
    }

    /// Returns how much longer to wait for the first heartbeats of `hosts`, or `None` if there is
    /// nothing to wait for.
    fn wait_for_unheard(&self, hosts: &[HostId], now: Instant) -> Option<Duration> {
        let heard = self.heard.lock().clone();
        let alive = self.alive();
        let unheard = hosts.iter().filter(|host| !heard.contains(host) && !alive.contains(host));
        let waits = unheard.map(|it| FIRST_HEARTBEAT_MAX.saturating_sub(self.down_for(*it, now)));
        waits.max().filter(|wait| !wait.is_zero())
    }

    /// Returns how long a node has been down, or zero if it is live. The time counts from the first
    /// call that finds the node down.
    pub fn down_for(&self, host: HostId, now: Instant) -> Duration {
        let mut silent = self.silent.lock();
        if self.alive.load().contains(&host) {
            silent.remove(&host);
            return Duration::ZERO;
        }
        now.saturating_duration_since(*silent.entry(host).or_insert(now))
    }

    /// Replaces the set of live nodes. This node is always included, and estranged ones never.
    pub fn set_alive(&self, mut alive: BTreeSet<HostId>) {
        alive.retain(|host| !self.is_estranged(*host));
        alive.insert(self.me);
        let mut silent = self.silent.lock();
        silent.retain(|host, _| !alive.contains(host));
        drop(silent);
        if *self.alive.load_full() != alive {
            let before = self.alive.swap(Arc::new(alive));
            let mut heard = self.heard.lock();
            if heard.len() < TRACKED_MAX {
                heard.extend(before.iter());
            }
            drop(heard);
            self.liveness.send_modify(|changes| *changes += 1);
        }
    }

    /// Records the result of a probe: the node through which `host` has responded, if it has not
    /// responded directly.
    pub fn note_relay(&self, host: HostId, relay: Option<HostId>) {
        let mut relays = self.relays.lock();
        relays.remove(&host);
        if relays.len() < TRACKED_MAX {
            relays.extend(relay.map(|relay| (host, relay)));
        }
    }

    /// Returns a node that can reach `host`, if the last probe has found that this one cannot.
    pub fn relay_to(&self, host: HostId) -> Option<HostId> {
        self.relays.lock().get(&host).copied()
    }

    /// Returns how many times this node has marked a peer down.
    pub fn deaths(&self) -> u64 {
        self.deaths.load(Ordering::Relaxed)
    }

    /// Counts that a peer was marked down.
    pub fn note_marked_down(&self) {
        self.deaths.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the live peers that have announced, since they started, that they serve clients.
    pub fn serving(&self) -> BTreeSet<HostId> {
        self.serving.load().intersection(&self.alive.load()).copied().collect()
    }

    /// Replaces the set of peers that announce that they serve clients.
    pub fn set_serving(&self, serving: BTreeSet<HostId>) {
        if **self.serving.load() != serving {
            self.serving.store(Arc::new(serving));
            self.liveness.send_modify(|changes| *changes += 1);
        }
    }

    /// Returns a receiver that is notified whenever a node goes up or down, or starts or stops
    /// serving clients.
    pub fn watch_liveness(&self) -> watch::Receiver<u64> {
        self.liveness.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use schema::testing::host;
    use uuid::Uuid;

    use super::*;

    fn announced(epoch: u64) -> PeerMetadata {
        let generation = ring::register::Generation::FIRST;
        PeerMetadata { version: Version { generation, epoch }, schema_version: Uuid::nil() }
    }

    #[test]
    fn the_registered_address_is_tried_before_the_handshake_address() {
        let cluster = Cluster::new(host(1));
        let [old, new]: [SocketAddr; 2] =
            ["10.0.0.1:7000", "10.0.0.2:7000"].map(|it| it.parse().unwrap());
        let member = Member { store: StoreId(2), internode: old, ..schema::testing::member(2) };
        assert_eq!(cluster.addresses_of(&member).collect::<Vec<_>>(), [old]);
        cluster.note_store_address(StoreId(2), old);
        assert_eq!(cluster.addresses_of(&member).collect::<Vec<_>>(), [old]);
        cluster.note_store_address(StoreId(2), new);
        assert_eq!(cluster.addresses_of(&member).collect::<Vec<_>>(), [old, new]);
    }

    #[test]
    fn peer_metadata_is_replaced_only_by_a_newer_version() {
        let cluster = Cluster::new(host(1));
        cluster.note_peer_metadata(&BTreeMap::from([
            (host(2), announced(1)),
            (host(3), announced(1)),
        ]));
        cluster.note_peer_metadata(&BTreeMap::from([(host(3), announced(2))]));
        let expected = BTreeMap::from([(host(2), announced(1)), (host(3), announced(2))]);
        assert_eq!(*cluster.peer_metadata(), expected);
        cluster.note_peer_metadata(&BTreeMap::from([(host(3), announced(1))]));
        assert_eq!(*cluster.peer_metadata(), expected, "a stale report is ignored");
    }

    #[test]
    fn only_the_first_heartbeat_of_a_member_is_waited_for() {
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
    fn a_down_node_does_not_count_as_serving() {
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
    fn liveness_notifies_only_on_change_and_always_includes_this_node() {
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
