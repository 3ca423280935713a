//! A simulated host: the node, and what of it outlives a crash.

use std::cell::Cell;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use schema::{MetadataChange, WEIGHT};

use server::clock::{Clock, Random};
use server::config::{ByteSize, Config};
use server::faults::Fault;
use server::node::{Environment, Pace, Threads, run_on};
use server::store::memory::{MemoryDisk, Room};
use server::store::open_in_memory;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::fabric::Fabric;
use crate::plan::Plan;
use crate::scenarios::Scenario;

/// How many nodes there are.
pub(crate) const NODES: u8 = 5;

/// The nodes that agree on the metadata; the first of them all.
pub(crate) const SEEDS: u8 = 3;

/// Few, for there are few rows.
const PARTITIONS: u32 = 16;

/// The start of the simulation, in microseconds since the Unix epoch.
const EPOCH_US: i64 = 1_790_000_000_000_000;

/// How far the wall clock of a node may be from the true time.
const SKEW_MAX: Duration = Duration::from_millis(200);

/// How long a disk takes for a group of commits, at most.
const SYNC_MAX: Duration = Duration::from_millis(3);

/// How often a node speaks with some others: with the default most of all messages are heartbeats.
const GOSSIP_INTERVAL: Duration = Duration::from_millis(800);

/// How long no member must have changed before partitions are copied.
const MOVES_SETTLE: Duration = Duration::from_millis(200);

/// What a node says that finds its disk full.
const FULL: &str = "the disk is full";

/// How long a supervisor waits before it starts a node again.
const RESTART: Duration = Duration::from_millis(500);

/// The address of a node.
pub(crate) fn address(node: u8) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, node + 1).into()
}

/// What of a node outlives its process.
pub(crate) struct Host {
    node: u8,
    seed: u64,
    planted: Option<Fault>,
    fabric: Fabric,
    disk: MemoryDisk,
    starts: Cell<u64>,
    clock: Arc<HostClock>,
    /// Much more than [`SYNC_MAX`] while the disk is slow, in milliseconds.
    slowness: watch::Sender<Duration>,
    stop: watch::Sender<bool>,
    orders: watch::Sender<Option<MetadataChange>>,
    /// What the configuration says that the node is to own beside others.
    weight: Cell<u16>,
    /// Whether the node is to leave, and nobody has told the others yet.
    is_to_leave: Cell<bool>,
    /// Whether the node has ended by itself since its last start.
    has_ended: Cell<bool>,
    /// How many empty disks it was given after the first one.
    new_disks: Cell<u32>,
}

impl Host {
    pub(crate) fn new(node: u8, seed: u64, planted: Option<Fault>, fabric: Fabric) -> Rc<Self> {
        let skew = i64::try_from(2 * SKEW_MAX.as_micros()).expect("it is short");
        let skew_us = seed.rotate_left(u32::from(node) * 8).cast_signed() % skew / 2;
        Rc::new(Self {
            node,
            seed,
            planted,
            fabric,
            disk: MemoryDisk::new(),
            starts: Cell::new(0),
            clock: Arc::new(HostClock { skew_us: AtomicI64::new(skew_us) }),
            slowness: watch::Sender::new(Duration::ZERO),
            stop: watch::Sender::new(false),
            orders: watch::Sender::new(None),
            weight: Cell::new(WEIGHT),
            is_to_leave: Cell::new(false),
            has_ended: Cell::new(false),
            new_disks: Cell::new(0),
        })
    }

    /// Runs the node until it is told to stop; called for each of its starts. One that finds its disk
    /// full does not start, and is started again as a supervisor would.
    pub(crate) async fn run(self: Rc<Self>) -> turmoil::Result {
        loop {
            match self.start().await {
                Err(error) if error.to_string().contains(FULL) => tokio::time::sleep(RESTART).await,
                ended => {
                    self.has_ended.set(true);
                    return ended;
                }
            }
        }
    }

    async fn start(&self) -> turmoil::Result {
        self.starts.set(self.starts.get() + 1);
        self.has_ended.set(false);
        let mut stop = self.stop.subscribe();
        stop.mark_unchanged();
        let random = self.random();
        let opened = open_in_memory(&self.disk, &mut || random.next_u128())?;
        let environment = self.environment(random);
        let stopped = async move {
            // The sender lives as long as the host.
            let _ = stop.changed().await;
        };
        Ok(run_on(self.config(), "simulated", opened, environment, stopped).await?)
    }

    /// Tells the node to end in good order.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Has operators see to it that the node leaves, and that another one comes to its place.
    pub(crate) fn leave(&self) {
        self.is_to_leave.set(true);
    }

    /// Whether the node is to leave; says so once.
    pub(crate) fn take_leave(&self) -> bool {
        self.is_to_leave.take()
    }

    /// Whether the node has ended by itself since its last start.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.get()
    }

    /// Changes the share that the node asks for at its next start.
    pub(crate) fn set_weight(&self, weight: u16) {
        self.weight.set(weight);
    }

    /// Has the node propose a change of the metadata, if it runs.
    pub(crate) fn order(&self, change: MetadataChange) {
        self.orders.send_replace(Some(change));
    }

    /// Cuts the power of a host whose node runs no more: of what its disk was told and has not
    /// synced, as much survives as `random` says.
    pub(crate) fn lose_power(&self, random: &Random) {
        self.disk.crash(random.below(self.disk.unsynced_bytes() + 1));
    }

    /// What the node has on disk.
    pub(crate) fn disk(&self) -> &MemoryDisk {
        &self.disk
    }

    /// Puts an empty disk in.
    pub(crate) fn empty(&self) {
        self.disk.wipe();
        self.new_disks.set(self.new_disks.get() + 1);
    }

    /// How many empty disks the node was given after the first one.
    pub(crate) fn new_disks(&self) -> u32 {
        self.new_disks.get()
    }

    /// Fills the disk of the node, or makes room.
    pub(crate) fn set_room(&self, room: Room) {
        self.disk.set_room(room);
    }

    /// Sets the wall clock ahead by so much, or back; the monotonic clock continues.
    pub(crate) fn jump(&self, by_us: i64) {
        self.clock.skew_us.fetch_add(by_us, Ordering::Relaxed);
    }

    /// Lets every group of commits take so much longer.
    pub(crate) fn slow_down(&self, by: Duration) {
        self.slowness.send_replace(by);
    }

    /// Another sequence for each host and each of its starts.
    fn random(&self) -> Random {
        let start = self.starts.get() << 8 | u64::from(self.node);
        Random::seeded(self.seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ start)
    }

    fn environment(&self, random: Random) -> Environment {
        let (slowness, disk) = (self.slowness.subscribe(), random.clone());
        let pace = Pace::new(move || *slowness.borrow() + disk.up_to(SYNC_MAX));
        Environment {
            clock: self.clock.clone(),
            random,
            network: Arc::new(self.fabric.of(address(self.node))),
            threads: Threads::None { pace, orders: self.orders.subscribe() },
        }
    }

    fn config(&self) -> Config {
        let mut config = Config::default();
        let seed = |node| SocketAddr::new(address(node), config.internode.port).to_string();
        config.cluster.seeds = (0..SEEDS).map(seed).collect();
        config.cluster.nodes_min = u32::from(NODES);
        config.cluster.partitions = PARTITIONS;
        config.node.weight = self.weight.get();
        config.listen.address = address(self.node);
        config.listen.insecure = true;
        config.timeouts.write = Duration::from_secs(1);
        config.timeouts.read = Duration::from_secs(1);
        config.timeouts.metadata = Duration::from_secs(3);
        let plan = Plan::of(self.seed);
        config.repair.interval = plan.repair_interval();
        config.gossip.interval = GOSSIP_INTERVAL;
        config.moves.settle = MOVES_SETTLE;
        config.repair.scrub_interval = plan.scrub_interval();
        if let Some(age) = plan.purge_age() {
            config.gc.age = age;
        }
        if self.seed.is_multiple_of(2) {
            // A row that vanishes from a disk is missed only where no cache remembers it.
            config.store.cache_bytes = ByteSize::mib(0);
        }
        config.testing.forget_hints = match plan {
            Plan::Scenario(scenario) => scenario != Scenario::LeftFirst,
            _ => matches!(plan, Plan::Unhinted | Plan::Moves),
        };
        config.testing.planted = self.planted;
        config
    }
}

/// A host's clock: the simulated time, and how wrong the wall clock is.
#[derive(Debug)]
struct HostClock {
    skew_us: AtomicI64,
}

impl Clock for HostClock {
    fn wall_us(&self) -> i64 {
        let elapsed = turmoil::sim_elapsed().unwrap_or_default().as_micros();
        let skew_us = self.skew_us.load(Ordering::Relaxed);
        EPOCH_US + skew_us + i64::try_from(elapsed).expect("a simulation is short")
    }

    #[expect(clippy::disallowed_methods, reason = "the simulated clock of the host's runtime")]
    fn now(&self) -> Instant {
        Instant::now()
    }
}
