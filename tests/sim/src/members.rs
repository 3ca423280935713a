//! Membership and replication changes during faults: nodes change weight, are decommissioned and
//! replaced, or lose their disks, and the keyspace's replication factor changes.
//!
//! The simulated operator retries a removal until it completes, also after all faults are healed.

use std::time::Duration;

use ring::{HostId, Strategy};
use schema::testing::alter_replication;
use schema::{Leaving, MetadataChange, Snapshot, WEIGHT};
use server::store::simulated::MemoryDisk;
use turmoil::Sim;

use crate::copies;
use crate::faults::{Disruption, World};
use crate::host::{NODES, Removal, address};
use crate::plan::{MoveCause, Plan};
use crate::tables::KEYSPACE;

/// The operator's retry interval.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// The planned and pending membership changes.
pub(crate) struct Members {
    plan: Plan,
    seed: u64,
    /// Maximum number of remaining changes.
    left: u32,
    going: Option<PendingRemoval>,
    /// The members whose removal has ended.
    removed: Vec<HostId>,
    /// Whether some disk was lost.
    pub(crate) has_lost_disk: bool,
}

/// A member that is being removed.
#[derive(Clone, Copy)]
struct PendingRemoval {
    node: u8,
    host: HostId,
    leaving: Leaving,
    /// The newest metadata epoch that listed the member. A lost disk may have held the only copy of
    /// that metadata.
    epoch: u64,
    next_at: Duration,
}

impl Members {
    pub(crate) fn new(seed: u64) -> Self {
        let plan = Plan::of(seed);
        Self {
            plan,
            seed,
            left: plan.moves(seed),
            going: None,
            removed: Vec::new(),
            has_lost_disk: false,
        }
    }

    /// Whether more changes are allowed.
    pub(crate) fn may_change(&self) -> bool {
        self.left > 0
    }

    /// Whether all requested removals are complete.
    pub(crate) fn is_settled(&self) -> bool {
        self.going.is_none()
    }

    /// Makes a random change. Returns whether anything changed, and the fault that it caused.
    pub(crate) fn change(
        &mut self,
        world: &World,
        sim: &mut Sim<'_>,
        may_lose_disk: bool,
    ) -> (bool, Option<Disruption>) {
        self.left -= 1;
        let now = sim.elapsed();
        let Some(metadata) = copies::metadata(&world.hosts) else { return (false, None) };
        let [node, asked] = [0, 1].map(|_| world.node());
        let node = world.contended_replica().unwrap_or(node);
        match self.plan.mover(self.seed, &world.random) {
            MoveCause::Weight => (self.weigh(world, &metadata, [node, asked], now), None),
            MoveCause::Factor => (self.replicate(world, &metadata, asked, now), None),
            MoveCause::Leave => (self.leave(&metadata, node, now), None),
            // The only replica in a data center cannot be removed without accepting a loss.
            MoveCause::Disk if may_lose_disk && !Plan::has_two_datacenters(self.seed) => {
                let lost = self.lose_disk(world, &metadata, sim, node, false);
                (lost.is_some(), lost)
            }
            MoveCause::Disk => (false, None),
        }
    }

    /// Toggles a node's weight between zero and the default. The node `asked` proposes the change.
    fn weigh(
        &self,
        world: &World,
        metadata: &Snapshot,
        [node, asked]: [u8; 2],
        now: Duration,
    ) -> bool {
        let Some(host) = self.host_of(metadata, node) else { return false };
        let weight = if metadata.value.stays(host) { 0 } else { WEIGHT };
        world.record.note_at(now, format_args!("{node} gets weight {weight} through {asked}"));
        world.host(node).set_weight(weight);
        world.host(asked).order(MetadataChange::SetWeight { host, weight });
        true
    }

    /// Changes the replication factor.
    fn replicate(&self, world: &World, metadata: &Snapshot, asked: u8, now: Duration) -> bool {
        let Some(keyspace) = metadata.keyspaces.get(KEYSPACE) else { return false };
        let before = keyspace.placement.strategy().replication_factor();
        let others =
            self.plan.factors(self.seed).iter().copied().filter(|it| u32::from(*it) != before);
        let others: Vec<u8> = others.collect();
        let Some(factor) = others.get(world.random.below(others.len())) else { return false };
        world.record.note_at(now, format_args!("replication factor {factor} through {asked}"));
        let strategy = Strategy::Simple { replication_factor: *factor };
        world.host(asked).order(alter_replication(strategy));
        true
    }

    /// Decommissions a node. A new node then starts at its address.
    fn leave(&mut self, metadata: &Snapshot, node: u8, now: Duration) -> bool {
        let Some(host) = self.removable_host(metadata, node) else {
            return false;
        };
        self.going = Some(PendingRemoval {
            node,
            host,
            leaving: Leaving::Decommissioning,
            epoch: metadata.epoch(),
            next_at: now,
        });
        true
    }

    /// Wipes a node's disk. A new node then starts at its address.
    fn lose_disk(
        &mut self,
        world: &World,
        metadata: &Snapshot,
        sim: &mut Sim<'_>,
        node: u8,
        accepts_loss: bool,
    ) -> Option<Disruption> {
        let now = sim.elapsed();
        let host = self.removable_host(metadata, node)?;
        if self.has_lost_disk || !world.may_lose_since(node, &MemoryDisk::new()) {
            return None;
        }
        self.has_lost_disk = true;
        let leaving = Leaving::Lost { accepts_loss };
        self.going =
            Some(PendingRemoval { node, host, leaving, epoch: metadata.epoch(), next_at: now });
        Some(world.lose_disk(sim, node))
    }

    /// Returns a node's host id if its removal may begin now. The surviving disks can still list a
    /// predecessor at the same address. Removing that one again would wipe the new member's disk.
    fn removable_host(&self, metadata: &Snapshot, node: u8) -> Option<HostId> {
        let host = self.host_of(metadata, node)?;
        (self.going.is_none() && !self.removed.contains(&host)).then_some(host)
    }

    /// Returns a node's host id, or `None` if the node is being replaced.
    fn host_of(&self, metadata: &Snapshot, node: u8) -> Option<HostId> {
        let is_going = |host| self.going.as_ref().is_some_and(|going| going.host == host);
        let mut members = metadata.value.members.iter();
        let found = members.find(|it| it.internode.ip() == address(node) && !is_going(it.host));
        found.map(|member| member.host)
    }

    /// Retries the pending removal.
    pub(crate) fn pass_time(&mut self, world: &World, sim: &mut Sim<'_>) {
        let now = sim.elapsed();
        let requested = |node| Some((node, world.host(node).take_removal()?));
        if let Some((node, removal)) = (0..NODES).find_map(requested)
            && let Some(metadata) = copies::metadata(&world.hosts)
        {
            match removal {
                Removal::Decommission => _ = self.leave(&metadata, node, now),
                Removal::LostDisk | Removal::AcceptedLoss => {
                    let accepts_loss = matches!(removal, Removal::AcceptedLoss);
                    if let Some(down) = self.lose_disk(world, &metadata, sim, node, accepts_loss) {
                        world.heal(sim, down);
                    }
                }
            }
        }
        let Some(going) = self.going.as_mut().filter(|going| going.next_at <= now) else { return };
        going.next_at = now + ASK_EVERY;
        let Some(metadata) = copies::metadata(&world.hosts) else { return };
        let PendingRemoval { node, host, leaving, epoch, .. } = *going;
        if metadata.epoch() < epoch {
            return;
        }
        // A node that leaves before a down node has taken over is listed as lost until then.
        let is_first = leaving == Leaving::Decommissioning && metadata.value.is_lost(host);
        if metadata.member(host).is_some() && !(is_first && world.host(node).has_ended()) {
            if metadata.value.leaving.get(&host) != Some(&leaving) && !is_first {
                self.ask(world, &metadata, now);
            }
            return;
        }
        if leaving == Leaving::Decommissioning {
            // The node's process has exited or is about to.
            world.replace(sim, node);
        }
        self.removed.push(host);
        self.going = None;
    }

    /// Proposes the removal of a member. If another node has zero weight, may restore that first,
    /// so that enough owners remain.
    fn ask(&self, world: &World, metadata: &Snapshot, now: Duration) {
        let Some(PendingRemoval { node, host, leaving, .. }) = self.going else { return };
        let mut others = (0..NODES).filter(|other| *other != node);
        let idle = others.find_map(|other| {
            let host = self.host_of(metadata, other)?;
            (!metadata.value.stays(host)).then_some((other, host))
        });
        let asked = world.node();
        let change = match idle.filter(|_| world.random.below(2) == 0) {
            Some((other, host)) => {
                world.host(other).set_weight(WEIGHT);
                MetadataChange::SetWeight { host, weight: WEIGHT }
            }
            // This is the change that a leaving node proposes when it sees another node down.
            None if leaving == Leaving::Decommissioning
                && (node % 2 == 0 || self.plan.is_scenario()) =>
            {
                MetadataChange::LeaveWithoutRebalance { host }
            }
            None => MetadataChange::SetLeaving { host, leaving: Some(leaving) },
        };
        world.record.note_at(now, format_args!("removing {node}, {asked} proposes {change:?}"));
        world.host(asked).order(change);
    }
}
