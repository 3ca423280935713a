//! The individual faults: how each is injected and healed.

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use schema::WEIGHT;
use server::clock::Random;
use server::store::engine::Family;
use server::store::simulated::{MemoryDisk, Room};
use turmoil::Sim;

use crate::copies;
use crate::fabric::Fabric;
use crate::host::{Host, NODES, address};
use crate::ledger::Ledger;
use crate::record::Tracer;
use crate::{scenarios, writer};

/// Maximum latency of a slow link.
const SLOW_LINK: Duration = Duration::from_millis(700);

/// Maximum latency of a normal link.
pub(crate) const LATENCY_MAX: Duration = Duration::from_millis(16);

/// Extra latency of a slow disk, and of one so slow that most writes time out.
pub(crate) const SLOW_DISK: Duration = Duration::from_millis(300);
pub(crate) const SLOWEST_DISK: Duration = Duration::from_millis(600);

/// How far a wall clock jumps.
const JUMP_US: i64 = 3_600_000_000;

/// An active fault.
pub(crate) enum Disruption {
    /// These directions are blocked.
    Cut(Vec<(IpAddr, IpAddr)>),
    /// A node is down.
    Down(u8),
    /// A node's disk is slow, and its power is about to be cut.
    Dying(u8),
    /// The link between two nodes is slow.
    SlowLink(u8, u8),
    /// A node's disk is slow.
    SlowDisk(u8),
    /// Messages between two nodes are duplicated and reordered.
    Meddled(u8, u8),
    /// The wall clock of a node is wrong by this many microseconds.
    ClockAhead(u8, i64),
    /// A node's disk is full.
    FullDisk(u8),
}

impl Disruption {
    /// Whether the node is down, or about to be.
    pub(crate) fn is_down(&self, node: u8) -> bool {
        matches!(self, Self::Down(it) | Self::Dying(it) if *it == node)
    }
}

/// The hosts and the network that faults act on.
pub(crate) struct World {
    pub(crate) hosts: Vec<Rc<Host>>,
    pub(crate) fabric: Fabric,
    pub(crate) ledger: Rc<Ledger>,
    pub(crate) record: Tracer,
    pub(crate) random: Random,
}

impl World {
    /// Splits the network into two random groups of nodes.
    pub(crate) fn split(&self, now: Duration) -> Option<Disruption> {
        let sides = self.random.next_u64();
        let left: Vec<u8> = (0..NODES).filter(|node| sides >> node & 1 == 0).collect();
        self.part(&left, now)
    }

    /// Isolates some nodes from the rest. Clients still reach both sides.
    pub(crate) fn part(&self, some: &[u8], now: Duration) -> Option<Disruption> {
        let rest = (0..NODES).filter(|node| !some.contains(node));
        let pairs = rest.flat_map(|other| some.iter().map(move |one| (*one, other)));
        let both = |(one, other)| [(address(one), address(other)), (address(other), address(one))];
        self.cut(pairs.flat_map(both).collect(), now)
    }

    pub(crate) fn cut_one_way(&self, from: u8, to: u8, now: Duration) -> Option<Disruption> {
        self.cut(vec![(address(from), address(to))], now)
    }

    /// Cuts a node off from two others, and leaves all other links intact.
    pub(crate) fn cut_off(&self, node: u8, others: [u8; 2], now: Duration) -> Option<Disruption> {
        let others = others.into_iter().filter(|other| *other != node);
        let both = |other| [(address(node), address(other)), (address(other), address(node))];
        self.cut(others.flat_map(both).collect(), now)
    }

    fn cut(&self, ways: Vec<(IpAddr, IpAddr)>, now: Duration) -> Option<Disruption> {
        for (from, to) in &ways {
            self.fabric.cut(*from, *to, now);
        }
        (!ways.is_empty()).then_some(Disruption::Cut(ways))
    }

    /// Kills a node as SIGKILL does: its connections close, and unsynced writes survive.
    pub(crate) fn kill(&self, sim: &mut Sim<'_>, node: u8) -> Disruption {
        self.record.note_at(sim.elapsed(), format_args!("kill {node}"));
        sim.crash(address(node));
        Disruption::Down(node)
    }

    /// Cuts a node's power: its peers are not notified, and unsynced writes may be lost.
    pub(crate) fn cut_power(&self, sim: &mut Sim<'_>, node: u8) -> Disruption {
        let now = sim.elapsed();
        self.record.note_at(now, format_args!("cut the power of {node}"));
        for other in others(node) {
            self.fabric.cut(address(node), other, now);
            self.fabric.cut(other, address(node), now);
        }
        sim.crash(address(node));
        self.host(node).lose_power(&self.random);
        Disruption::Down(node)
    }

    /// Shuts a node down gracefully.
    pub(crate) fn stop(&self, node: u8, now: Duration) -> Disruption {
        self.record.note_at(now, format_args!("stop {node}"));
        self.host(node).stop();
        Disruption::Down(node)
    }

    /// Kills a node and wipes its disk. A new node starts on the host later.
    pub(crate) fn lose_disk(&self, sim: &mut Sim<'_>, node: u8) -> Disruption {
        self.record.note_at(sim.elapsed(), format_args!("the disk of {node} is lost"));
        if let Some(metadata) = copies::metadata(&self.hosts) {
            let keys = copies::rows(self.host(node)).into_keys();
            for row in keys.filter_map(|key| copies::row_of(&metadata, &key)) {
                self.ledger.damage(row);
            }
        }
        sim.crash(address(node));
        self.empty(node);
        Disruption::Down(node)
    }

    /// Starts a new node on the host of one that has left.
    pub(crate) fn replace(&self, sim: &mut Sim<'_>, node: u8) {
        if sim.is_host_running(address(node)) {
            sim.crash(address(node));
        }
        self.empty(node);
        self.start(sim, node);
    }

    fn empty(&self, node: u8) {
        self.host(node).empty();
        self.host(node).set_weight(WEIGHT);
    }

    /// Picks a random node.
    pub(crate) fn node(&self) -> u8 {
        u8::try_from(self.random.below(NODES.into())).expect("a node index fits in u8")
    }

    /// Picks a replica of the contended ring partition, most often the first, which is usually the
    /// proposer. Returns `None` if the run has no such partition.
    pub(crate) fn contended_replica(&self) -> Option<u8> {
        let replicas = scenarios::replicas(&self.hosts, &self.ledger);
        let count = (!replicas.is_empty()).then_some(replicas.len())?;
        Some(replicas[self.random.below(count).min(self.random.below(count))])
    }

    /// Blocks all traffic from other nodes to a node, or else all traffic in the other direction.
    pub(crate) fn cut_half(&self, node: u8, is_inbound: bool, now: Duration) -> Option<Disruption> {
        let others = (0..NODES).filter(|other| *other != node).map(address);
        let way = |other| if is_inbound { (other, address(node)) } else { (address(node), other) };
        self.cut(others.map(way).collect(), now)
    }

    pub(crate) fn slow_link(&self, sim: &mut Sim<'_>, one: u8, other: u8) -> Disruption {
        self.record.note_at(sim.elapsed(), format_args!("slow link {one} {other}"));
        sim.set_link_max_message_latency(address(one), address(other), SLOW_LINK);
        Disruption::SlowLink(one, other)
    }

    pub(crate) fn slow_disk(&self, node: u8, by: Duration, now: Duration) -> Disruption {
        self.record.note_at(now, format_args!("slow disk {node}: {by:?}"));
        self.host(node).slow_down(by);
        Disruption::SlowDisk(node)
    }

    /// Slows a node's disk, so that the following crash most likely interrupts a commit.
    pub(crate) fn let_die(&self, node: u8, now: Duration) -> Disruption {
        self.slow_disk(node, SLOW_DISK, now);
        Disruption::Dying(node)
    }

    /// Duplicates and reorders messages between two nodes.
    pub(crate) fn meddle(&self, one: u8, other: u8, now: Duration) -> Disruption {
        self.record.note_at(now, format_args!("meddle {one} {other}"));
        self.fabric.meddle(address(one), address(other), true);
        Disruption::Meddled(one, other)
    }

    /// Sets the wall clock of a node an hour ahead or back.
    pub(crate) fn jump_clock(&self, node: u8, now: Duration) -> Disruption {
        let by_us = if self.random.below(2) == 0 { JUMP_US } else { -JUMP_US };
        self.record.note_at(now, format_args!("clock of {node} jumps by {by_us}"));
        self.host(node).jump(by_us);
        Disruption::ClockAhead(node, by_us)
    }

    /// Fills a node's disk, either up to the reserve or completely.
    pub(crate) fn fill_disk(&self, node: u8, now: Duration) -> Disruption {
        let room = if self.random.below(3) == 0 { Room::None } else { Room::ReserveOnly };
        self.record.note_at(now, format_args!("full disk {node}: {room:?}"));
        self.host(node).set_room(room);
        Disruption::FullDisk(node)
    }

    /// Silently drops a row from a node's disk. Returns whether an eligible row existed.
    ///
    /// No row loses more than one copy in a run. The only copy of a write is never dropped, because
    /// a write acknowledged by a single node may exist nowhere else.
    pub(crate) fn lose_row(&self, node: usize, now: Duration) -> bool {
        let Some(metadata) = copies::metadata(&self.hosts) else { return false };
        let rows = copies::rows(&self.hosts[node]).into_keys();
        let may_go: Vec<_> = rows
            .filter_map(|key| Some((copies::row_of(&metadata, &key)?, key)))
            .filter(|(row, _)| !self.ledger.is_damaged(*row))
            .filter(|(_, key)| copies::is_held_elsewhere(&metadata, &self.hosts, node, key))
            .collect();
        let Some((row, key)) = may_go.get(self.random.below(may_go.len())) else { return false };
        self.record.note_at(now, format_args!("{node} loses {} {}", row.0.name(), row.1));
        self.hosts[node].disk().lose(Family::Rows, key);
        self.ledger.weaken(*row);
        true
    }

    /// Whether a disk can be rolled back to `earlier` without dropping a second copy of any row in
    /// this run, or the only copy of any write.
    pub(crate) fn may_lose_since(&self, node: u8, earlier: &MemoryDisk) -> bool {
        let Some(metadata) = copies::metadata(&self.hosts) else { return false };
        let node = usize::from(node);
        copies::changed(&self.hosts[node], earlier).iter().all(|key| {
            // The other tables are written only at QUORUM, so they must survive the loss of a disk.
            copies::row_of(&metadata, key).is_none_or(|row| {
                !self.ledger.is_damaged(row)
                    && copies::is_held_elsewhere(&metadata, &self.hosts, node, key)
            })
        })
    }

    /// Whether, since the snapshot `earlier`, a node has stored rows that another replica also has.
    pub(crate) fn has_shared_since(&self, node: u8, earlier: &MemoryDisk) -> bool {
        let Some(metadata) = copies::metadata(&self.hosts) else { return false };
        let node = usize::from(node);
        let is_shared = |key| copies::is_held_elsewhere(&metadata, &self.hosts, node, key);
        copies::changed(&self.hosts[node], earlier).iter().any(is_shared)
    }

    /// Kills a node and truncates its WAL to the snapshot `earlier`, losing synced writes.
    pub(crate) fn cut_log(&self, sim: &mut Sim<'_>, node: u8, earlier: &MemoryDisk) -> Disruption {
        self.record.note_at(sim.elapsed(), format_args!("cut the log of {node}"));
        sim.crash(address(node));
        let metadata = copies::metadata(&self.hosts);
        for key in copies::changed(self.host(node), earlier) {
            let row = metadata.as_ref().and_then(|metadata| copies::row_of(metadata, &key));
            if let Some(row) = row {
                self.ledger.damage(row);
            }
        }
        self.host(node).disk().lose_since(earlier);
        self.host(node).note_damage();
        Disruption::Down(node)
    }

    pub(crate) fn heal(&self, sim: &mut Sim<'_>, disruption: Disruption) {
        let now = sim.elapsed();
        match disruption {
            Disruption::Cut(ways) => {
                for (from, to) in &ways {
                    self.fabric.heal(*from, *to, now);
                }
            }
            Disruption::Down(node) => self.start(sim, node),
            Disruption::SlowLink(one, other) => {
                sim.set_link_max_message_latency(address(one), address(other), LATENCY_MAX);
            }
            Disruption::SlowDisk(node) | Disruption::Dying(node) => {
                self.host(node).slow_down(Duration::ZERO);
            }
            Disruption::Meddled(one, other) => {
                self.fabric.meddle(address(one), address(other), false);
            }
            Disruption::ClockAhead(node, by_us) => self.host(node).jump(-by_us),
            Disruption::FullDisk(node) => self.host(node).set_room(Room::Ample),
        }
    }

    fn start(&self, sim: &mut Sim<'_>, node: u8) {
        let now = sim.elapsed();
        self.record.note_at(now, format_args!("start {node}"));
        if sim.is_host_running(address(node)) {
            // The node is still draining after a shutdown request, so the supervisor kills it.
            sim.crash(address(node));
        }
        for other in others(node) {
            // Reset the peers' connections to the previous process.
            self.fabric.break_between(address(node), other);
            self.fabric.heal(address(node), other, now);
            self.fabric.heal(other, address(node), now);
        }
        // A node cannot start on a completely full disk, so its supervisor waits for space.
        self.host(node).set_room(Room::Ample);
        sim.bounce(address(node));
    }

    pub(crate) fn host(&self, node: u8) -> &Host {
        &self.hosts[usize::from(node)]
    }
}

/// Returns the addresses of the other nodes and of the clients.
fn others(node: u8) -> impl Iterator<Item = IpAddr> {
    let nodes = (0..NODES).filter(move |other| *other != node).map(address);
    nodes.chain([writer::ADDRESS])
}
