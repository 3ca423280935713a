//! A simulated host: a node and the state that survives its crashes.

use std::cell::{Cell, RefCell};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use ring::StoreId;
use schema::{MetadataChange, WEIGHT};

use server::auth::Credentials;
use server::clock::{Clock, Random};
use server::config::{ByteSize, Config, Machine};
use server::faults::Fault;
use server::node::{AdminCall, Environment, Order, Pace, Threads, run_on};
use server::store::identity::{OldRows, declare_rollback};
use server::store::open_in_memory;
use server::store::simulated::{MemoryDisk, Room};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::conditional::Focus;
use crate::copies;
use crate::fabric::Fabric;
use crate::plan::Plan;
use crate::scenarios::{Scenario, TransactionScenario, WAIT_MIN};
use crate::tls::SimulatedTls;

/// Number of nodes.
pub(crate) const NODES: u8 = 5;

/// Number of seed nodes, which vote on the metadata. They are the first nodes.
pub(crate) const SEEDS: u8 = 3;

/// The nodes of the second data center, in the runs that have one.
pub(crate) const WEST: [u8; 3] = [2, 3, 4];

/// Number of ring partitions. It is small because there are few rows.
const PARTITIONS: u32 = 16;

/// The start of the simulation, in microseconds since the Unix epoch.
pub(crate) const EPOCH_US: i64 = 1_790_000_000_000_000;

/// Maximum skew of a node's wall clock.
pub(crate) const SKEW_MAX: Duration = Duration::from_millis(200);

/// The gap between the wall clocks of any two nodes is a multiple of this, if they are far apart.
const SKEW_STEP_US: i64 = 120_000_000;

/// The same for the runs with conditional statements, and the greatest gap between two such clocks.
const CONDITIONAL_SKEW_STEP_US: i64 = 2_000_000;
pub(crate) const CONDITIONAL_SKEW_MAX: Duration = Duration::from_secs(9);

/// The nodes' timeout for writes.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum duration of a group commit.
const SYNC_MAX: Duration = Duration::from_millis(3);

/// The gossip interval. With the default, most messages would be heartbeats.
const GOSSIP_INTERVAL: Duration = Duration::from_millis(800);

/// How long the membership must be stable before streaming starts.
const MOVES_SETTLE: Duration = Duration::from_millis(200);

/// The lifetime of receipts in runs that purge. Clients repeat increments after it has passed.
const RECEIPT_AGE: Duration = Duration::from_secs(1);

/// The error message of a node whose disk is full.
const FULL: &str = "the disk is full";

/// A part of the error message of a node whose disk may predate a purge.
const TOO_OLD: &str = "--keep-old-rows";

/// A part of the error message of a node that starts after its removal.
const FORMER_MEMBER: &str = "a node that has left the cluster";

/// The supervisor's delay before it restarts a node.
const RESTART: Duration = Duration::from_millis(500);

/// The address of a node.
pub(crate) fn address(node: u8) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, node + 1).into()
}

/// How a scenario removes a node.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Removal {
    Decommission,
    LostDisk,
    /// A lost disk, which is removed with `--accept-loss`.
    AcceptedLoss,
}

/// The state of a node that outlives its process.
pub(crate) struct Host {
    node: u8,
    seed: u64,
    planted: Option<Fault>,
    fabric: Fabric,
    disk: MemoryDisk,
    starts: Cell<u64>,
    refusals: Cell<u32>,
    is_restart_due: Cell<bool>,
    clock: Arc<HostClock>,
    /// Extra commit latency, much more than [`SYNC_MAX`] while the disk is slow.
    slowness: watch::Sender<Duration>,
    stop: watch::Sender<bool>,
    orders: watch::Sender<Option<Order>>,
    /// Each new value advances the monotonic clock.
    skips: watch::Sender<Duration>,
    /// The node's configured weight in the ring.
    weight: Cell<u16>,
    /// The removal that a scenario has requested, until the simulated operator begins it.
    removal: Cell<Option<Removal>>,
    /// Whether a scenario has requested a power cut that has not happened yet.
    is_power_cut_due: Cell<bool>,
    /// The snapshot to which a scenario wants the disk rolled back, until that has happened.
    rollback: Cell<Option<MemoryDisk>>,
    /// The copy that replaces the disk at the next start.
    next_disk: Cell<Option<MemoryDisk>>,
    /// The store id of the first start, as long as the disk has lost nothing that was synced.
    intact_store: Cell<Option<StoreId>>,
    /// Whether the node has exited on its own since its last start.
    has_ended: Cell<bool>,
    /// Whether the script has started the node, in the runs without a supervisor.
    is_on: Cell<bool>,
    /// The error with which such a node has last exited.
    exit_error: RefCell<Option<String>>,
    /// Number of disk replacements.
    new_disks: Cell<u32>,
    /// The secret file, in the runs that secure the cluster.
    tls: Option<Arc<SimulatedTls>>,
}

impl Host {
    pub(crate) fn new(node: u8, seed: u64, planted: Option<Fault>, fabric: Fabric) -> Rc<Self> {
        let skew = i64::try_from(2 * SKEW_MAX.as_micros()).expect("it is short");
        let mut skew_us = seed.rotate_left(u32::from(node) * 8).cast_signed() % skew / 2;
        // The number of nodes is prime, so each node gets a different rank.
        let rank = (u64::from(node) * (1 + seed / 64 % 4) + seed) % u64::from(NODES);
        let steps = rank.cast_signed() - i64::from(NODES / 2);
        if Plan::of(seed).has_distant_clocks(seed) {
            skew_us += steps * SKEW_STEP_US;
        } else if Plan::of(seed).has_skewed_clocks(seed) {
            skew_us += steps * CONDITIONAL_SKEW_STEP_US;
        }
        let is_secured = Plan::of(seed) == Plan::Scenario(Scenario::Securing);
        Rc::new(Self {
            node,
            seed,
            planted,
            fabric,
            disk: MemoryDisk::new(),
            starts: Cell::new(0),
            refusals: Cell::new(0),
            is_restart_due: Cell::new(false),
            clock: Arc::new(HostClock { skew_us: AtomicI64::new(skew_us) }),
            slowness: watch::Sender::new(Duration::ZERO),
            stop: watch::Sender::new(false),
            skips: watch::Sender::new(Duration::ZERO),
            orders: watch::Sender::new(None),
            weight: Cell::new(WEIGHT),
            removal: Cell::new(None),
            is_power_cut_due: Cell::new(false),
            rollback: Cell::new(None),
            next_disk: Cell::new(None),
            intact_store: Cell::new(None),
            has_ended: Cell::new(false),
            is_on: Cell::new(false),
            exit_error: RefCell::default(),
            new_disks: Cell::new(0),
            tls: is_secured.then(|| SimulatedTls::new(&[0])),
        })
    }

    /// Runs the node until it is stopped; called for each start. A start that fails on a full disk
    /// is retried, as a supervisor would do. The operator lets a refused copy drop its old rows.
    pub(crate) async fn run(self: Rc<Self>) -> turmoil::Result {
        if matches!(Plan::of(self.seed), Plan::Twins(_)) {
            return self.run_unsupervised().await;
        }
        loop {
            match self.start().await {
                Err(error) if error.to_string().contains(FULL) => tokio::time::sleep(RESTART).await,
                Err(error)
                    if error.to_string().contains(TOO_OLD) && self.intact_store.get().is_none() =>
                {
                    self.refusals.update(|count| count + 1);
                    let disk = self.disk.copy();
                    declare_rollback(&disk, OldRows::Drop)?;
                    self.start_from(disk);
                    self.is_restart_due.set(true);
                    return Ok(());
                }
                // The operator is about to replace a former member.
                Err(error) if error.to_string().contains(FORMER_MEMBER) => {
                    self.has_ended.set(true);
                    return Ok(());
                }
                ended => {
                    self.has_ended.set(true);
                    return ended;
                }
            }
        }
    }

    async fn run_unsupervised(&self) -> turmoil::Result {
        // A pending restart would kill the node at once.
        if !self.is_restart_due.get() && self.is_on.take() {
            let outcome = self.start().await;
            self.exit_error.replace(outcome.err().map(|error| error.to_string()));
            self.has_ended.set(true);
            // This ends the remaining tasks, and closes their sockets.
            self.is_restart_due.set(true);
        }
        std::future::pending().await
    }

    async fn start(&self) -> turmoil::Result {
        self.starts.set(self.starts.get() + 1);
        self.has_ended.set(false);
        let mut stop = self.stop.subscribe();
        stop.mark_unchanged();
        let random = self.random();
        let copy = self.next_disk.take();
        let is_new = self.starts.get() == 1 && copy.is_none();
        if let Some(copy) = copy {
            self.disk.replace_with(&copy);
            self.intact_store.set(None);
        }
        self.disk.set_slow(Plan::of(self.seed).has_slow_reads(self.seed));
        let opened = open_in_memory(&self.disk, &mut || random.next_u128())?;
        if is_new {
            self.intact_store.set(copies::store(&self.disk));
        }
        let environment = self.environment(random);
        let mut skips = self.skips.subscribe();
        let stopped = async move {
            // The senders live as long as the host.
            loop {
                tokio::select! {
                    biased;
                    _ = stop.changed() => return,
                    _ = skips.changed() => {}
                }
                let skipped = *skips.borrow();
                tokio::time::advance(skipped).await;
            }
        };
        Ok(run_on(self.config(), "simulated", opened, environment, stopped).await?)
    }

    /// Returns and clears the request for a start after a refusal.
    pub(crate) fn take_restart(&self) -> bool {
        self.is_restart_due.take()
    }

    /// Returns how often the node has refused to run, because its disk may predate a purge.
    pub(crate) fn refusals(&self) -> u32 {
        self.refusals.get()
    }

    /// Kills a node that has no supervisor, and starts it again if `is_on`.
    pub(crate) fn switch(&self, is_on: bool) {
        self.is_on.set(is_on);
        self.is_restart_due.set(true);
    }

    /// Returns the error with which a node without a supervisor has last exited.
    pub(crate) fn exit_error(&self) -> Option<String> {
        self.exit_error.borrow().clone()
    }

    /// Requests a graceful shutdown.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Requests that the node be removed and replaced by a new one.
    pub(crate) fn request_removal(&self, removal: Removal) {
        self.removal.set(Some(removal));
    }

    /// Returns and clears the requested removal.
    pub(crate) fn take_removal(&self) -> Option<Removal> {
        self.removal.take()
    }

    /// Requests a power cut, after which the node restarts at once.
    pub(crate) fn request_power_cut(&self) {
        self.is_power_cut_due.set(true);
    }

    /// Returns and clears the request for a power cut.
    pub(crate) fn take_power_cut(&self) -> bool {
        self.is_power_cut_due.take()
    }

    /// Requests a crash that truncates the WAL to a snapshot. The node restarts at once.
    pub(crate) fn request_rollback(&self, earlier: MemoryDisk) {
        self.rollback.set(Some(earlier));
    }

    /// Returns and clears the snapshot of the requested rollback.
    pub(crate) fn take_rollback(&self) -> Option<MemoryDisk> {
        self.rollback.take()
    }

    /// Makes the next start use a copy of the disk, which shows no sign of damage.
    pub(crate) fn start_from(&self, copy: MemoryDisk) {
        self.next_disk.set(Some(copy));
    }

    /// Records damage to the disk, which justifies a new store id.
    pub(crate) fn note_damage(&self) {
        self.intact_store.set(None);
    }

    /// Whether the node has taken its intact disk for a rolled-back one.
    pub(crate) fn has_renewed_needlessly(&self) -> bool {
        self.intact_store.get().is_some_and(|store| copies::store(&self.disk) != Some(store))
    }

    /// Returns how often the node has started.
    pub(crate) fn starts(&self) -> u64 {
        self.starts.get()
    }

    /// Whether the node has exited on its own since its last start.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.get()
    }

    /// Sets the weight that the node requests at its next start.
    pub(crate) fn set_weight(&self, weight: u16) {
        self.weight.set(weight);
    }

    /// Makes the node propose a metadata change, if it is running.
    pub(crate) fn order(&self, change: MetadataChange) {
        self.orders.send_replace(Some(Order::Change(Box::new(change))));
    }

    /// Runs a function on the node, if it is running.
    pub(crate) fn call(&self, call: AdminCall) {
        self.orders.send_replace(Some(Order::Call(call)));
    }

    /// Runs `starling seed reform` on the node, if it is running.
    pub(crate) fn reform(&self, stores: Vec<StoreId>) {
        self.orders.send_replace(Some(Order::Reform(stores)));
    }

    /// Replaces the lines of the node's secret file, if it has one.
    pub(crate) fn write_secrets(&self, numbers: &[u8]) {
        if let Some(tls) = &self.tls {
            tls.write(numbers);
        }
    }

    /// Cuts the power of a stopped host. A random prefix of the unsynced writes survives.
    pub(crate) fn lose_power(&self, random: &Random) {
        self.disk.crash(random.below(self.disk.unsynced_bytes() + 1));
    }

    /// Returns the node's disk.
    pub(crate) fn disk(&self) -> &MemoryDisk {
        &self.disk
    }

    /// Replaces the disk with an empty one.
    pub(crate) fn empty(&self) {
        self.disk.wipe();
        self.intact_store.set(None);
        self.new_disks.set(self.new_disks.get() + 1);
    }

    /// Returns the number of disk replacements.
    pub(crate) fn new_disks(&self) -> u32 {
        self.new_disks.get()
    }

    /// Sets the free space of the disk.
    pub(crate) fn set_room(&self, room: Room) {
        self.disk.set_room(room);
    }

    /// Moves the wall clock forward or back by `by_us`. The monotonic clock is not affected.
    pub(crate) fn jump(&self, by_us: i64) {
        self.clock.skew_us.fetch_add(by_us, Ordering::Relaxed);
    }

    /// Advances the monotonic clock without running any task, as a pause does.
    pub(crate) fn skip_time(&self, by: Duration) {
        self.skips.send_replace(by);
    }

    /// Reads the node's wall clock.
    pub(crate) fn wall_us(&self) -> i64 {
        self.clock.wall_us()
    }

    /// Adds `by` to the duration of every group commit.
    pub(crate) fn slow_down(&self, by: Duration) {
        self.slowness.send_replace(by);
    }

    /// Returns a different random sequence for each host and each start.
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
            credentials: self.tls.clone().map(|tls| tls as Arc<dyn Credentials>),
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
        if Plan::has_two_datacenters(self.seed) && WEST.contains(&self.node) {
            "west".clone_into(&mut config.node.datacenter);
        }
        config.listen.address = address(self.node);
        config.listen.insecure = true;
        config.store.set_sizes(config.store.sizes(Machine::STANDARD));
        let is_slow = matches!(
            Plan::of(self.seed),
            Plan::Scenario(Scenario::LateAnswer | Scenario::EmptiedReplica)
        );
        config.timeouts.write = WRITE_TIMEOUT * if is_slow { 4 } else { 1 };
        config.timeouts.read = Duration::from_secs(1);
        config.timeouts.metadata = Duration::from_secs(3);
        let plan = Plan::of(self.seed);
        if matches!(plan, Plan::Conditional(Focus::Transaction(_))) {
            config.timeouts.write = TransactionScenario::WRITE_TIMEOUT;
        }
        config.repair.interval = plan.repair_interval();
        config.gossip.interval = GOSSIP_INTERVAL;
        config.moves.settle = MOVES_SETTLE;
        config.repair.scrub_interval = plan.scrub_interval();
        config.repair.journal_bytes = plan.has_small_journal(self.seed).then_some(ByteSize::kib(4));
        if let Some(age) = plan.purge_age() {
            config.gc.age = age;
        }
        if matches!(plan, Plan::Expiry(_)) {
            config.gc.age_min = WAIT_MIN;
        }
        if plan == Plan::Purges && Plan::merges(self.seed) {
            config.counters.receipt_age = RECEIPT_AGE;
        }
        if let Plan::Twins(focus) = plan {
            focus.configure(&mut config);
        }
        if let Plan::Until(focus) = plan {
            config.cdc = focus.config();
        }
        if let Plan::Changes(focus) = plan {
            config.cdc = focus.config();
            if self.seed % 7 == 2 {
                // A page of changes then ends after about 30 rows.
                config.guardrails.statement_bytes_max = ByteSize::kib(16);
            }
        }
        if self.seed.is_multiple_of(2) && !Plan::deletes_ranges(self.seed) {
            // The row cache would hide a row that vanishes from the disk. This also turns off the
            // range index.
            config.store.cache_bytes = Some(ByteSize::mib(0));
        }
        config.store.commit_lanes = if self.seed % 13 < 6 { 3 } else { 1 };
        config.testing.forget_hints = plan.forgets_hints(self.seed);
        // The rows are tiny, so some seeds make most of them count as large.
        config.testing.large_bytes = (self.seed % 7 == 2).then_some(64);
        if Plan::has_two_datacenters(self.seed) {
            // This also lowers the size from which rows are relayed.
            config.testing.large_bytes.get_or_insert(1 << 10);
        }
        if plan.begins_before_upgrade(self.seed) {
            config.testing.upgrade_after_s = 2 + self.seed % 9;
        }
        config.testing.planted = self.planted;
        config
    }
}

/// A host's clock: the simulated time plus a wall clock skew.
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
