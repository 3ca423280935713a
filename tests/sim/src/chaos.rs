//! The fault schedule: draws faults from the seed, and heals each one after a while.

use std::rc::Rc;
use std::time::Duration;

use server::clock::Random;
use server::store::simulated::MemoryDisk;
use turmoil::Sim;

use crate::fabric::Fabric;
use crate::faults::{Disruption, SLOW_DISK, SLOWEST_DISK, World};
use crate::host::{Host, NODES, SEEDS};
use crate::ledger::Ledger;
use crate::members::Members;
use crate::plan::Plan;
use crate::record::Tracer;

/// Maximum pause between two faults.
const PAUSE_MAX: Duration = Duration::from_millis(900);

/// Maximum number of concurrent faults.
const TROUBLES_MAX: usize = 3;

/// Minimum duration of a fault.
const LASTS_MIN: Duration = Duration::from_millis(200);

/// For a crash during a commit: the maximum time on a slow disk, then the maximum downtime.
const DYING_MAX: Duration = Duration::from_millis(700);
const DEAD_MAX: Duration = Duration::from_millis(100);

/// Maximum duration of a network fault between two nodes while ring partitions move.
const APART_MAX: Duration = Duration::from_millis(2_500);

/// Maximum duration of a fault that aims at a proposer. Other nodes mark it down in half that time.
const DISTURBED_MAX: Duration = Duration::from_secs(6);

/// Maximum number of rows that a run drops from a disk.
const LOSSES_MAX: u32 = 3;

/// Minimum isolation of a node, long enough for it to mark all others down. Its disk stays slow for
/// `SLOW_AFTER` longer, until it has marked them up again.
const ALONE: Duration = Duration::from_secs(4);
const SLOW_AFTER: Duration = Duration::from_secs(2);

/// Minimum and maximum isolation of two seed nodes, and the downtime of one of them afterwards.
const PARTED_MIN: Duration = Duration::from_secs(1);
const PARTED_MAX: Duration = Duration::from_secs(7);
const DOWN_AFTER: Duration = Duration::from_secs(4);

/// Downtime of the node that has the last copies of some rows. It lasts until all clients finish.
const LAST_DOWN: Duration = Duration::from_secs(12);

/// Interval between checks of whether a WAL may be truncated. Each check scans all disks.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The active faults and the time of the next one.
pub(crate) struct Chaos {
    plan: Plan,
    world: World,
    random: Random,
    next_at: Duration,
    disruptions: Vec<(Duration, Disruption)>,
    losses: u32,
    members: Members,
    /// A snapshot of a node's disk, to which the disk will be rolled back.
    earlier: Option<(u8, DiskSnapshot)>,
    may_cut_log: bool,
    /// Whether a disk has been rolled back in this run.
    was_log_cut: bool,
    parting: Option<IsolatedPair>,
    /// Number of faults injected so far.
    pub(crate) count: u32,
}

impl Chaos {
    pub(crate) fn new(
        seed: u64,
        hosts: Vec<Rc<Host>>,
        fabric: Fabric,
        ledger: Rc<Ledger>,
        record: Tracer,
    ) -> Self {
        let random = Random::seeded(!seed);
        let world = World { hosts, fabric, ledger, record, random: random.clone() };
        Self {
            plan: Plan::of(seed),
            world,
            random,
            next_at: Duration::ZERO,
            disruptions: Vec::new(),
            losses: 0,
            members: Members::new(seed),
            earlier: None,
            may_cut_log: Plan::of(seed).may_cut_log(seed),
            was_log_cut: false,
            parting: None,
            count: 0,
        }
    }

    /// Heals expired faults, and injects a new one if it is due.
    pub(crate) fn pass_time(&mut self, sim: &mut Sim<'_>) {
        self.members.pass_time(&self.world, sim);
        if self.plan.is_scenario() {
            for node in (0..NODES).filter(|node| self.world.host(*node).take_power_cut()) {
                let down = self.world.cut_power(sim, node);
                self.world.heal(sim, down);
            }
            for node in 0..NODES {
                if let Some(earlier) = self.world.host(node).take_rollback() {
                    let down = self.world.cut_log(sim, node, &earlier);
                    self.world.heal(sim, down);
                }
            }
            return;
        }
        let now = sim.elapsed();
        let (due, rest): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.disruptions).into_iter().partition(|(until, _)| *until <= now);
        self.disruptions = rest;
        for (_, disruption) in due {
            if let Disruption::Dying(node) = disruption {
                let lasts = self.random.up_to(DEAD_MAX);
                self.disruptions.push((now + lasts, self.world.cut_power(sim, node)));
            }
            self.world.heal(sim, disruption);
        }
        if now < self.next_at {
            return;
        }
        if let Some(parting) = self.parting.take() {
            self.next_at = now + LOOK_EVERY;
            self.go_on_parting(sim, parting);
            return;
        }
        // A purge needs moments in which all members respond.
        let factor = if matches!(self.plan, Plan::Expiry(_)) { 4 } else { 1 };
        self.next_at = now + self.random.up_to(PAUSE_MAX * factor);
        if self.disruptions.len() < TROUBLES_MAX {
            self.begin(sim);
        }
    }

    /// Retries pending membership changes. Returns whether all of them are complete.
    pub(crate) fn is_settled(&mut self, sim: &mut Sim<'_>) -> bool {
        self.members.pass_time(&self.world, sim);
        self.members.is_settled()
    }

    /// Heals all faults.
    pub(crate) fn end(&mut self, sim: &mut Sim<'_>) {
        for (_, disruption) in std::mem::take(&mut self.disruptions) {
            self.world.heal(sim, disruption);
        }
    }

    fn begin(&mut self, sim: &mut Sim<'_>) {
        let now = sim.elapsed();
        if self.members.may_change() && self.random.below(3) == 0 {
            return self.change_members(sim);
        }
        let (one, other) = self.two();
        match self.plan {
            Plan::Definitions if !self.was_log_cut => return self.part_seeds(now),
            Plan::LastCopies if !self.was_log_cut => return self.part_two(one, other, now),
            Plan::LastCopies => return self.slow_down(sim, one, other),
            Plan::StandIns if self.random.below(4) > 0 => return self.isolate(now),
            Plan::Crashes if self.random.below(4) > 0 => return self.let_die(now),
            Plan::Moves if self.random.below(4) > 0 => return self.keep_apart(sim, one, other),
            Plan::Conditional(_) if self.random.below(2) == 0 => {
                return self.disturb_replica(sim, other);
            }
            _ => {}
        }
        let (disruption, most_ms) = match self.random.below(24) {
            0 | 1 => (self.world.split(now), self.plan.cut_ms_max()),
            2 => (self.world.cut_one_way(one, other, now), self.plan.cut_ms_max()),
            3..6 => (self.if_up(one, |world| world.kill(sim, one)), 3_000),
            6..8 => (self.if_up(one, |world| world.cut_power(sim, one)), 4_000),
            8 => (self.if_up(one, |world| world.stop(one, now)), 4_000),
            9 => (Some(self.world.slow_link(sim, one, other)), 3_000),
            10 => return self.cut_all_power(sim),
            11 => (Some(self.world.slow_disk(one, SLOW_DISK, now)), 3_000),
            12 | 13 => (Some(self.world.meddle(one, other, now)), 6_000),
            14 | 15 if self.plan.purge_age().is_some() => return,
            20 | 21 if self.plan == Plan::Unhinted => return,
            14 | 15 => (Some(self.world.jump_clock(one, now)), 5_000),
            16 | 17 => (Some(self.world.fill_disk(one, now)), 3_000),
            18 | 19 => (self.cut_log(sim, one), 3_000),
            20 | 21 => return self.lose_row(usize::from(one), now),
            22.. => return self.let_die(now),
        };
        let Some(disruption) = disruption else { return };
        self.count += 1;
        let lasts = LASTS_MIN + self.random.up_to(Duration::from_millis(most_ms));
        self.disruptions.push((now + lasts, disruption));
    }

    /// Makes a random membership or replication change, which moves ring partitions.
    fn change_members(&mut self, sim: &mut Sim<'_>) {
        let (has_changed, disruption) = self.members.change(&self.world, sim, !self.was_log_cut);
        self.count += u32::from(has_changed);
        if let Some(disruption) = disruption {
            let lasts = LASTS_MIN + self.random.up_to(PAUSE_MAX);
            self.disruptions.push((sim.elapsed() + lasts, disruption));
        }
    }

    /// Picks two different nodes.
    fn two(&self) -> (u8, u8) {
        let one = self.random.below(NODES.into());
        let other = (one + 1 + self.random.below(usize::from(NODES) - 1)) % usize::from(NODES);
        let node = |node| u8::try_from(node).expect("a node index fits in u8");
        (node(one), node(other))
    }

    /// Applies a fault to a node, unless the node is down.
    fn if_up(&self, node: u8, act: impl FnOnce(&World) -> Disruption) -> Option<Disruption> {
        let is_down = |(_, disruption): &(Duration, Disruption)| disruption.is_down(node);
        (!self.disruptions.iter().any(is_down)).then(|| act(&self.world))
    }

    /// Isolates a node if no other fault is active. Its disk stays slow after the network heals, so
    /// the node delivers hints while it is still writing new ones.
    fn isolate(&mut self, now: Duration) {
        if !self.disruptions.is_empty() {
            return;
        }
        let node = self.plan.coordinator(&self.random);
        let until = now + ALONE + self.random.up_to(ALONE);
        if let Some(parted) = self.world.part(&[node], now) {
            self.count += 2;
            self.disruptions.push((until, parted));
            self.disruptions
                .push((until + SLOW_AFTER, self.world.slow_disk(node, SLOWEST_DISK, now)));
        }
    }

    /// Crashes a coordinator during a commit.
    fn let_die(&mut self, now: Duration) {
        self.crash_in_commit(self.plan.coordinator(&self.random), now);
    }

    fn crash_in_commit(&mut self, node: u8, now: Duration) {
        if let Some(dying) = self.if_up(node, |world| world.let_die(node, now)) {
            self.count += 1;
            self.disruptions.push((now + LASTS_MIN + self.random.up_to(DYING_MAX), dying));
        }
    }

    /// Aims a fault at a replica of the contended keys, so that proposals are interrupted and the
    /// proposer changes. `other` is any node.
    fn disturb_replica(&mut self, sim: &mut Sim<'_>, other: u8) {
        let now = sim.elapsed();
        let Some(node) = self.world.contended_replica() else { return };
        let disruption = match self.random.below(10) {
            0..3 => return self.crash_in_commit(node, now),
            3 => self.if_up(node, |world| world.kill(sim, node)),
            4 | 5 => self.world.part(&[node], now),
            6 => self.world.part(&[node, other], now),
            7 => self.world.cut_half(node, self.random.below(2) == 0, now),
            _ => (node != other).then(|| self.world.cut_one_way(node, other, now)).flatten(),
        };
        let Some(disruption) = disruption else { return };
        self.count += 1;
        self.disruptions.push((now + LASTS_MIN + self.random.up_to(DISTURBED_MAX), disruption));
    }

    /// Isolates two seed nodes from the rest, if no other fault is active.
    fn part_seeds(&mut self, now: Duration) {
        if !self.disruptions.is_empty() {
            return;
        }
        let stays = self.random.below(usize::from(SEEDS));
        let mut parted = (0..SEEDS).filter(|seed| usize::from(*seed) != stays);
        let (Some(one), Some(other)) = (parted.next(), parted.next()) else { return };
        let (down, cut) = if self.random.below(2) == 0 { (one, other) } else { (other, one) };
        self.part_two(down, cut, now);
    }

    /// Isolates two nodes from the rest. Later, one loses the end of its WAL while the other is
    /// down.
    fn part_two(&mut self, down: u8, cut: u8, now: Duration) {
        if let Some(disruption) = self.world.part(&[down, cut], now) {
            self.count += 1;
            self.disruptions.push((now + PARTED_MAX, disruption));
            let earlier = DiskSnapshot::of(&self.world, cut);
            let defined = self.world.ledger.defined();
            self.parting = Some(IsolatedPair { down, cut, earlier, since: now, defined });
        }
    }

    /// Once the isolated pair has committed a metadata change or accepted rows, stops one node and
    /// truncates the WAL of the other. The remaining seed nodes must not choose a different value,
    /// and no read may miss the rows.
    fn go_on_parting(&mut self, sim: &mut Sim<'_>, parting: IsolatedPair) {
        let now = sim.elapsed();
        let IsolatedPair { down, cut, earlier, since, defined } = &parting;
        if self.disruptions.is_empty() {
            self.was_log_cut = true;
            return;
        }
        let may_cut = if self.plan == Plan::LastCopies {
            self.world.has_shared_since(*cut, &earlier.disk)
        } else {
            self.world.ledger.defined() > *defined && self.world.may_lose_since(*cut, &earlier.disk)
        };
        let may_cut = may_cut && earlier.is_of(&self.world, *cut);
        if now < *since + PARTED_MIN || !may_cut {
            self.parting = Some(parting);
            return;
        }
        self.end(sim);
        self.count += 2;
        let was_cut = self.world.cut_log(sim, *cut, &earlier.disk);
        self.disruptions.push((now + LASTS_MIN, was_cut));
        let lasts = if self.plan == Plan::LastCopies { LAST_DOWN } else { DOWN_AFTER };
        self.disruptions.push((now + lasts, self.world.cut_power(sim, *down)));
        self.was_log_cut = true;
    }

    /// Delays messages between two nodes.
    fn slow_down(&mut self, sim: &mut Sim<'_>, one: u8, other: u8) {
        self.count += 1;
        let until = sim.elapsed() + LASTS_MIN;
        self.disruptions.push((until, self.world.slow_link(sim, one, other)));
    }

    /// Cuts the power of the whole cluster. Each node restarts after its own random delay.
    fn cut_all_power(&mut self, sim: &mut Sim<'_>) {
        self.count += 1;
        for node in 0..NODES {
            if let Some(disruption) = self.if_up(node, |world| world.cut_power(sim, node)) {
                let lasts = self.random.up_to(Duration::from_secs(2));
                self.disruptions.push((sim.elapsed() + lasts, disruption));
            }
        }
    }

    /// Briefly delays or blocks messages between nodes, or slows a disk.
    fn keep_apart(&mut self, sim: &mut Sim<'_>, one: u8, other: u8) {
        let now = sim.elapsed();
        let disruption = match self.random.below(8) {
            0 => Some(self.world.slow_disk(one, SLOW_DISK, now)),
            1..3 => self.world.cut_one_way(one, other, now),
            3..7 => self.world.cut_off(one, [other, self.two().0], now),
            _ => Some(self.world.slow_link(sim, one, other)),
        };
        let Some(disruption) = disruption else { return };
        self.count += 1;
        let lasts = LASTS_MIN + self.random.up_to(APART_MAX);
        self.disruptions.push((now + lasts, disruption));
    }

    fn lose_row(&mut self, node: usize, now: Duration) {
        if self.losses < LOSSES_MAX && self.world.lose_row(node, now) {
            self.losses += 1;
            self.count += 1;
        }
    }

    /// Crashes a node and truncates its WAL, at most once per run. The first call only takes the
    /// disk snapshot to roll back to.
    fn cut_log(&mut self, sim: &mut Sim<'_>, node: u8) -> Option<Disruption> {
        // If two nodes lose data, each may need the copies that the other lost.
        if !self.may_cut_log || self.was_log_cut || self.members.has_lost_disk {
            return None;
        }
        let Some((node, earlier)) = self.earlier.take() else {
            self.earlier = Some((node, DiskSnapshot::of(&self.world, node)));
            return None;
        };
        let may_cut =
            earlier.is_of(&self.world, node) && self.world.may_lose_since(node, &earlier.disk);
        let disruption =
            may_cut.then(|| self.if_up(node, |world| world.cut_log(sim, node, &earlier.disk)));
        let disruption = disruption.flatten();
        self.was_log_cut = disruption.is_some();
        disruption
    }
}

/// A snapshot of a node's disk.
struct DiskSnapshot {
    disk: MemoryDisk,
    /// Number of disk replacements of the node when the snapshot was taken.
    new_disks: u32,
}

impl DiskSnapshot {
    fn of(world: &World, node: u8) -> Self {
        let host = &world.hosts[usize::from(node)];
        Self { disk: host.disk().copy(), new_disks: host.new_disks() }
    }

    /// Whether the node still has the disk that the snapshot was taken from.
    fn is_of(&self, world: &World, node: u8) -> bool {
        world.hosts[usize::from(node)].new_disks() == self.new_disks
    }
}

/// Two nodes that are isolated from the rest.
struct IsolatedPair {
    /// The node that will be stopped.
    down: u8,
    /// The node whose WAL will be truncated, and the snapshot of its disk.
    cut: u8,
    earlier: DiskSnapshot,
    since: Duration,
    /// Number of tables that clients had created when the isolation began.
    defined: usize,
}
