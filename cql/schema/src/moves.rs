//! The metadata changes that move a ring partition from one replica set to the next.
//!
//! ```text
//! plan       members or strategies change    ──> a new goal layout; partitions whose replica
//!                                                sets are unchanged switch to it at once
//! ready      new replicas have pre-copied    ──> joint: the old and the new set both count
//! complete   new replicas have caught up     ──> only the new set counts
//! withdraw   a new replica is down           ──> only the old set counts again
//! ```
//!
//! Invariant: the new set takes over only when every new replica has all writes that the old set
//! has acknowledged. If the replica set shrinks, a majority of the new set must have them too. Each
//! replica reports this itself, and a report is valid for one store id and one `since` epoch.
//!
//! A partition that has not started to move skips intermediate layouts and goes straight to the
//! newest goal. Moves have no coordinator whose crash could stop them. This module is pure; the
//! server's `upkeep/moves` streams the data.

mod owners;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ring::{HostId, Node, PartitionId, Placement, ReplicaLists, RingChange, StoreId, Strategy};
use uuid::Uuid;

use self::owners::{claim_ring, owners};
use super::change::{ChangeError, WEIGHT};
use super::layout::{KeyspacePlacements, Layout, Leaving, PartitionState};
use super::replacement;
use super::value::{ClusterMetadata, Member};

/// The maximum number of layouts in use at one time.
pub const LAYOUTS_MAX: usize = 8;

impl ClusterMetadata {
    /// Returns the index of the goal, which is the newest layout.
    pub fn goal(&self) -> u8 {
        u8::try_from(self.layouts.len() - 1).expect("there are no more than a few layouts")
    }

    /// Returns a node's weight: its share of the ring relative to other nodes.
    pub fn weight_of(&self, host: HostId) -> u16 {
        self.weights.get(&host).copied().unwrap_or(WEIGHT)
    }

    /// Returns whether a member should own ring partitions: it is neither leaving nor a standby,
    /// and its weight is not 0.
    pub fn stays(&self, host: HostId) -> bool {
        !self.leaving.contains_key(&host)
            && self.weights.get(&host) != Some(&0)
            && !self.is_standby(host)
    }

    /// Returns whether a member and its data are permanently lost.
    pub fn is_lost(&self, host: HostId) -> bool {
        matches!(self.leaving.get(&host), Some(Leaving::Lost { .. }))
    }

    /// Like [`Self::is_lost`], but the operator must also have accepted the loss of rows that only
    /// this member had.
    pub fn is_given_up(&self, host: HostId) -> bool {
        self.leaving.get(&host) == Some(&Leaving::Lost { accepts_loss: true })
    }

    /// Returns how many of the old replicas in one data center a move must read. That is half of
    /// them, rounded up. Replicas that were given up lower it only if fewer than that remain.
    pub fn sources_needed(&self, near: &[HostId]) -> usize {
        let counted = near.iter().filter(|host| !self.is_given_up(**host)).count();
        let remaining = near.iter().filter(|host| !self.is_lost(**host)).count();
        near.len().div_ceil(2).min(remaining).max(counted.div_ceil(2))
    }

    /// Returns the lost replicas of a ring partition that keep it from moving until the operator
    /// accepts their loss. A move reads half of the old replicas in each data center, because only
    /// they have its writes at `LOCAL_QUORUM`. Replicas that were given up do not count.
    pub fn blocking_losses(&self, placement: &Placement, partition: PartitionId) -> Vec<HostId> {
        let Some(old) = placement.counted(partition).next() else { return Vec::new() };
        let counted = old.located(partition).filter(|(host, _)| !self.is_given_up(*host));
        let blocks = |(host, datacenter): &(HostId, &str)| {
            let near = || counted.clone().filter(|(_, it)| it == datacenter);
            let lost = near().filter(|(other, _)| self.is_lost(*other));
            self.is_lost(*host) && 2 * lost.count() > near().count()
        };
        counted.clone().filter(blocks).map(|(host, _)| host).collect()
    }

    /// Returns the role shown to operators: `replica`, `coordinator` (owns no ring partitions), or,
    /// during a topology change, `joining`, `leaving` or `lost`.
    pub fn role_of(&self, host: HostId) -> &'static str {
        match self.leaving.get(&host) {
            Some(Leaving::Decommissioning) => "leaving",
            Some(Leaving::Lost { .. }) => "lost",
            None if self.owns_partitions(host) => "replica",
            None if self.layouts.iter().any(|layout| layout.names(host)) => "joining",
            None => "coordinator",
        }
    }

    /// Returns whether a member is missing from every layout, although it should own ring
    /// partitions and there are enough for all members of its data center.
    pub fn lacks_share(&self, host: HostId) -> bool {
        let Some(member) = self.member(host) else { return false };
        let near = self.members.iter().filter(|it| it.datacenter == member.datacenter);
        self.stays(host)
            && !self.layouts.iter().any(|layout| layout.names(host))
            && near.count() <= self.partitions as usize
    }

    /// Returns whether all moves have finished, so that every ring partition uses the goal layout.
    pub fn is_settled(&self) -> bool {
        self.layouts.len() == 1
    }

    /// Returns whether a member is neither an owner in any layout nor an acceptor of the register.
    pub fn is_free(&self, host: HostId) -> bool {
        let votes = self.member(host).is_some_and(|it| self.acceptors.now().contains(it.store));
        !votes && !self.layouts.iter().any(|layout| layout.names(host))
    }

    fn placing(&self) -> KeyspacePlacements {
        KeyspacePlacements::of(self)
            .expect("owners are members, and all layouts have the same partitions")
    }

    fn host_of(&self, store: StoreId) -> Option<HostId> {
        self.members.iter().find(|member| member.store == store).map(|member| member.host)
    }

    fn has_reported(&self, state: &PartitionState, host: HostId) -> bool {
        self.member(host).is_some_and(|member| state.reported_by.contains(&member.store))
    }
}

/// Adds a goal layout that distributes the ring partitions of `datacenter` over its staying
/// members, after a change to the member `changed`.
pub(super) fn plan(
    next: &mut ClusterMetadata,
    datacenter: &str,
    changed: HostId,
) -> Result<(), ChangeError> {
    let owners = owners(next, datacenter, changed);
    if owners.is_empty() {
        return Err(ChangeError::NoOwnersLeft);
    }
    if next.layouts.last().is_none_or(|goal| goal.owners != owners) {
        next.layouts.push(Layout::new(owners));
    }
    advance_moves(next);
    is_bounded(next)
}

/// Changes a keyspace's replication strategy. Ring partitions move to it one by one.
pub(super) fn replicate(
    next: &mut ClusterMetadata,
    name: &str,
    strategy: Strategy,
) -> Result<(), ChangeError> {
    let Some(keyspace) = next.schema_mut().keyspaces.get_mut(name) else { return Ok(()) };
    let before = std::mem::replace(&mut keyspace.strategy, strategy);
    for layout in &mut next.layouts {
        layout.strategies.entry(name.to_owned()).or_insert_with(|| before.clone());
    }
    let owners = next.layouts.last().map_or(Vec::new(), |goal| goal.owners.clone());
    next.layouts.push(Layout::new(owners));
    advance_moves(next);
    is_bounded(next)
}

/// Places a new keyspace without the lost members, if they would be most of some replica set in a
/// data center. They then never acknowledge a write of that keyspace, even if they return, so no
/// move needs them. This includes members that were given up, because no move reads them.
pub(super) fn place_without_lost(next: &mut ClusterMetadata, keyspace: &str) {
    let lost: Vec<HostId> =
        next.leaving.keys().copied().filter(|host| next.is_lost(*host)).collect();
    if lost.is_empty() {
        return;
    }
    let placing = next.placing();
    let placement = &placing.placements[keyspace];
    let depends_on_lost = |partition: PartitionId| {
        placement.counted(partition).any(|lists| is_mostly_lost(lists, partition, &lost))
    };
    if placing.rings[0].partitions().iter().any(depends_on_lost) {
        let goal = usize::from(next.goal());
        for layout in &mut next.layouts[..goal] {
            layout.skipped.insert(keyspace.to_owned(), lost.clone());
        }
    }
}

/// Returns whether more than half of a ring partition's replicas in some data center are `lost`.
fn is_mostly_lost(lists: &ReplicaLists, partition: PartitionId, lost: &[HostId]) -> bool {
    lists.located(partition).any(|(_, datacenter)| {
        let near = lists.located(partition).filter(|(_, name)| *name == datacenter);
        let near: Vec<HostId> = near.map(|(host, _)| host).collect();
        2 * near.iter().filter(|host| lost.contains(host)).count() > near.len()
    })
}

fn is_bounded(next: &ClusterMetadata) -> Result<(), ChangeError> {
    let under_way = next.layouts.len() - 1;
    if under_way < LAYOUTS_MAX { Ok(()) } else { Err(ChangeError::TooManyMoves { under_way }) }
}

/// Advances every move that has the reports it needs. Then removes unused layouts, and lost members
/// that are no longer referenced.
pub(super) fn advance_moves(next: &mut ClusterMetadata) {
    // A partition that has finished one move may need no copying for the next one.
    while next.partition_states.iter().any(|state| state.layout != next.goal()) && step(next) {}
    forget_layouts(next);
    let leaving = next.leaving.keys().copied();
    let lost: Vec<HostId> =
        leaving.filter(|host| next.is_lost(*host) && next.is_free(*host)).collect();
    for host in lost {
        forget_member(next, host);
    }
}

/// Advances each ring partition by one step if possible. Returns whether any partition advanced.
fn step(next: &mut ClusterMetadata) -> bool {
    let placing = next.placing();
    let (goal, since) = (next.goal(), next.epoch + 1);
    let mut has_changed = false;
    for partition in placing.rings[0].partitions().iter() {
        let state = &next.partition_states[partition.index()];
        let reported_by = Vec::new();
        let has_reported = |host: HostId| next.has_reported(state, host);
        let stepped = if let Some(joint) = state.joint {
            let is_done = |it: &Arc<Placement>| is_done(it, partition, &has_reported);
            let is_done = placing.distinct.iter().all(is_done);
            is_done.then_some(PartitionState { layout: joint, joint: None, since, reported_by })
        } else if state.layout == goal {
            None
        } else if placing.distinct.iter().all(|it| are_equal(pair(it, partition))) {
            Some(PartitionState { layout: goal, joint: None, since: state.since, reported_by })
        } else {
            let are_ready = newcomers(&placing, partition).into_iter().all(has_reported);
            let are_ready = are_ready && !state.reported_by.is_empty();
            are_ready.then_some(PartitionState {
                layout: state.layout,
                joint: Some(goal),
                since,
                reported_by,
            })
        };
        if let Some(state) = stepped {
            next.partition_states[partition.index()] = state;
            has_changed = true;
        }
    }
    has_changed
}

fn forget_layouts(next: &mut ClusterMetadata) {
    let held = next.partition_states.iter().flat_map(|state| [Some(state.layout), state.joint]);
    let used: BTreeSet<u8> = held.flatten().chain([next.goal()]).collect();
    if used.len() == next.layouts.len() {
        return;
    }
    let renumbered: BTreeMap<u8, u8> = used.iter().copied().zip(0..).collect();
    let layouts = std::mem::take(&mut next.layouts);
    let layouts = (0..).zip(layouts).filter(|(number, _)| used.contains(number));
    next.layouts = layouts.map(|(_, layout)| layout).collect();
    for state in &mut next.partition_states {
        state.layout = renumbered[&state.layout];
        state.joint = state.joint.map(|joint| renumbered[&joint]);
    }
}

pub(super) fn forget_member(next: &mut ClusterMetadata, host: HostId) {
    next.members.retain(|member| member.host != host);
    next.leaving.remove(&host);
    next.weights.remove(&host);
}

/// Marks a member as leaving or lost, or clears the mark if `leaving` is `None`.
pub(super) fn stand(
    next: &mut ClusterMetadata,
    host: HostId,
    leaving: Option<Leaving>,
) -> Result<(), ChangeError> {
    let datacenter = next.member(host).map(|member| member.datacenter.clone());
    let datacenter = datacenter.ok_or(ChangeError::NoHost { host })?;
    if leaving == Some(Leaving::Decommissioning) && next.is_lost(host) {
        // The member is already gone, so ignore this late decommission request.
        return Ok(());
    }
    let was_lost = next.is_lost(host);
    match leaving {
        Some(leaving) => next.leaving.insert(host, leaving),
        None => next.leaving.remove(&host),
    };
    if leaving.is_some() {
        check_enough_nodes(next, &datacenter)?;
    }
    match leaving {
        Some(Leaving::Lost { accepts_loss: false }) => check_enough_replicas(next)?,
        Some(Leaving::Lost { accepts_loss: true }) => give_up_blocking_losses(next),
        Some(Leaving::Decommissioning) | None => {}
    }
    if !was_lost && next.is_lost(host) && replacement::hand_over(next, host) {
        advance_moves(next);
        return is_bounded(next);
    }
    plan_fewer(next, &datacenter, host)
}

/// Starts to decommission a member while another member may be down.
///
/// Each of the member's ring partitions goes to the next owner on the ring. Replica sets therefore
/// lose only this member, and no node that is down has to hand off data. Ownership is rebalanced
/// after the member has left.
pub(super) fn leave_without_rebalance(
    next: &mut ClusterMetadata,
    host: HostId,
) -> Result<(), ChangeError> {
    let leaving = Some(Leaving::Decommissioning);
    let datacenter = next.member(host).map(|member| member.datacenter.clone());
    let datacenter = datacenter.ok_or(ChangeError::NoHost { host })?;
    let goal = next.layouts.last().expect("there is always a goal layout");
    let mut owners = goal.owners.clone();
    let own = owners.iter_mut().find(|owners| owners.datacenter.as_ref() == Some(&datacenter));
    let (Some(own), true) = (own, next.is_settled() && next.stays(host)) else {
        return stand(next, host, leaving);
    };
    next.leaving.extend(leaving.map(|leaving| (host, leaving)));
    check_enough_nodes(next, &datacenter)?;
    let hosts = own.hosts.clone();
    let stays_after = |at: usize| hosts[at..].iter().chain(&hosts[..at]).find(|it| **it != host);
    for (at, owner) in own.hosts.iter_mut().enumerate().filter(|(_, owner)| **owner == host) {
        *owner = *stays_after(at).ok_or(ChangeError::NoOwnersLeft)?;
    }
    next.layouts.push(Layout::new(owners));
    needs_fewer(next);
    advance_moves(next);
    is_bounded(next)
}

/// Like [`plan`], but allows fewer owners than the cluster needed in order to form.
fn plan_fewer(
    next: &mut ClusterMetadata,
    datacenter: &str,
    changed: HostId,
) -> Result<(), ChangeError> {
    needs_fewer(next);
    plan(next, datacenter, changed)
}

/// Lowers `nodes_min` to the number of staying members, so that the cluster still counts as formed.
fn needs_fewer(next: &mut ClusterMetadata) {
    let owners = next.members.iter().filter(|member| next.stays(member.host)).count();
    next.nodes_min = next.nodes_min.min(u32::try_from(owners).unwrap_or(u32::MAX));
}

/// Sets a member's weight and plans the resulting ownership.
pub(super) fn weigh(
    next: &mut ClusterMetadata,
    host: HostId,
    weight: u16,
) -> Result<(), ChangeError> {
    if weight == WEIGHT {
        next.weights.remove(&host);
    } else {
        next.weights.insert(host, weight);
    }
    // For a node that has not registered yet, the weight takes effect when it joins.
    let datacenter = next.member(host).map(|member| member.datacenter.clone());
    let Some(datacenter) = datacenter else { return Ok(()) };
    if weight == 0 {
        check_enough_nodes(next, &datacenter)?;
        return plan_fewer(next, &datacenter, host);
    }
    plan(next, &datacenter, host)
}

/// Checks that enough members stay for every replication factor and for the register's acceptors.
fn check_enough_nodes(next: &ClusterMetadata, datacenter: &str) -> Result<(), ChangeError> {
    let staying = || next.members.iter().filter(|member| next.stays(member.host));
    let near = staying().filter(|member| member.datacenter == datacenter).count();
    for keyspace in next.schema.keyspaces.values() {
        let (copies, nodes) = match &keyspace.strategy {
            Strategy::Simple { replication_factor } => (*replication_factor, staying().count()),
            Strategy::NetworkTopology(factors) => {
                (factors.get(datacenter).copied().unwrap_or(0), near)
            }
        };
        if nodes < usize::from(copies) {
            let (keyspace, datacenter) = (keyspace.name.clone(), datacenter.to_owned());
            return Err(ChangeError::TooFewNodes { keyspace, copies, datacenter, nodes });
        }
    }
    let (voters, nodes) = (next.acceptors.now().as_slice().len(), staying().count());
    if nodes < voters { Err(ChangeError::TooFewVoters { voters, nodes }) } else { Ok(()) }
}

/// Checks that every ring partition still has at least half of its replicas, overall and in each
/// data center, so that no write acknowledged at `QUORUM` or `LOCAL_QUORUM` is lost.
fn check_enough_replicas(next: &ClusterMetadata) -> Result<(), ChangeError> {
    let placing = next.placing();
    let is_lost = |host: &&HostId| next.is_lost(**host);
    for (name, placement) in &placing.placements {
        let lacks = |partition: &PartitionId| {
            let (old, _) = pair(placement, *partition);
            2 * old.iter().filter(is_lost).count() > old.len()
                || !next.blocking_losses(placement, *partition).is_empty()
        };
        let partitions = placing.rings[0].partitions().iter().filter(lacks).count();
        if partitions > 0 {
            return Err(ChangeError::CopiesLost { keyspace: name.clone(), partitions });
        }
    }
    Ok(())
}

/// Extends an accepted loss to the members that were removed earlier and now block a move.
fn give_up_blocking_losses(next: &mut ClusterMetadata) {
    let placing = next.placing();
    // Giving up a member shrinks its other replica sets, in which the next one may then block.
    loop {
        let mut blocking = BTreeSet::new();
        for placement in &placing.distinct {
            let partitions = placing.rings[0].partitions().iter();
            blocking.extend(partitions.flat_map(|it| next.blocking_losses(placement, it)));
        }
        if blocking.is_empty() {
            return;
        }
        let given_up = Leaving::Lost { accepts_loss: true };
        next.leaving.extend(blocking.into_iter().map(|host| (host, given_up)));
    }
}

/// Removes a leaving member that has handed off all of its data.
///
/// A layout can still refer to the member if a node that should replace it is down. The member is
/// then marked as lost, provided that the other replicas are a majority. Those replicas have all of
/// its data.
pub(super) fn left(next: &mut ClusterMetadata, host: HostId) {
    let Some(member) = next.member(host).cloned() else { return };
    if next.leaving.get(&host) != Some(&Leaving::Decommissioning) {
        return;
    }
    if next.is_free(host) {
        forget_member(next, host);
    } else if is_spare(next, host) {
        next.leaving.insert(host, Leaving::Lost { accepts_loss: false });
        advance_moves(next);
    } else {
        return;
    }
    // After `leave_without_rebalance`, some members own more than their share, so rebalance.
    let mut even = next.clone();
    if plan(&mut even, &member.datacenter, host).is_ok() {
        *next = even;
    }
}

/// Returns whether each replica set that contains `host` has a majority without it and without lost
/// members.
fn is_spare(next: &ClusterMetadata, host: HostId) -> bool {
    let placing = next.placing();
    let is_covered = |placement: &Placement, partition| {
        let old = placement.old(partition);
        let staying = old.iter().filter(|it| **it != host && !next.is_lost(**it)).count();
        !old.contains(&host) || 2 * staying > old.len()
    };
    placing.distinct.iter().all(|placement| {
        placing.rings[0].partitions().iter().all(|partition| is_covered(placement, partition))
    })
}

/// Records that a store has pre-copied ring partitions that its node will replicate.
pub(super) fn ready(next: &mut ClusterMetadata, store: StoreId, partitions: &[u16]) {
    let Some(host) = next.host_of(store) else { return };
    let (goal, placing) = (next.goal(), next.placing());
    for partition in partitions.iter().filter_map(|it| placing.rings[0].partitions().numbered(*it))
    {
        let newcomers = newcomers(&placing, partition);
        let has_part = newcomers.contains(&host)
            || (newcomers.is_empty() && is_in_new(&placing, partition, host));
        let state = &mut next.partition_states[partition.index()];
        if state.joint.is_none() && state.layout != goal && has_part {
            note_report(state, store);
        }
    }
    advance_moves(next);
}

/// Records that a store has every write that the old replica sets have acknowledged. A report
/// counts only if its epoch matches the partition's `since`.
pub(super) fn complete(next: &mut ClusterMetadata, store: StoreId, partitions: &[(u16, u64)]) {
    let Some(host) = next.host_of(store) else { return };
    let placing = next.placing();
    for (number, since) in partitions {
        let Some(partition) = placing.rings[0].partitions().numbered(*number) else { continue };
        let state = &mut next.partition_states[partition.index()];
        let is_of_this = state.joint.is_some() && state.since == *since;
        if is_of_this && is_in_new(&placing, partition, host) {
            note_report(state, store);
        }
    }
    advance_moves(next);
}

/// Returns joint ring partitions to their old replica sets, because a node that their moves need is
/// down.
pub(super) fn withdraw(next: &mut ClusterMetadata, partitions: &[(u16, u64)]) {
    let now = next.epoch + 1;
    for (partition, since) in partitions {
        let state = next.partition_states.get_mut(usize::from(*partition));
        if let Some(state) = state.filter(|state| state.joint.is_some() && state.since == *since) {
            *state = PartitionState {
                layout: state.layout,
                joint: None,
                since: now,
                reported_by: Vec::new(),
            };
        }
    }
    advance_moves(next);
}

/// Returns whether a joint partition's new replica set may take over.
fn is_done(
    placement: &Placement,
    partition: PartitionId,
    has_reported: &impl Fn(HostId) -> bool,
) -> bool {
    let (old, new) = pair(placement, partition);
    if new.iter().any(|host| !old.contains(host) && !has_reported(*host)) {
        return false;
    }
    placement.is_covered(partition, has_reported)
}

/// Returns a ring partition's current replica set and its next one.
fn pair(placement: &Placement, partition: PartitionId) -> (&[HostId], &[HostId]) {
    (placement.old(partition), placement.next(partition))
}

fn are_equal((old, new): (&[HostId], &[HostId])) -> bool {
    old.len() == new.len() && old.iter().all(|host| new.contains(host))
}

/// Returns the nodes that become replicas of a ring partition in at least one keyspace.
fn newcomers(placing: &KeyspacePlacements, partition: PartitionId) -> BTreeSet<HostId> {
    let pairs = placing.distinct.iter().map(|placement| pair(placement, partition));
    pairs.flat_map(|(old, new)| new.iter().filter(|host| !old.contains(host))).copied().collect()
}

fn is_in_new(placing: &KeyspacePlacements, partition: PartitionId, host: HostId) -> bool {
    placing.distinct.iter().any(|placement| placement.next(partition).contains(&host))
}

fn note_report(state: &mut PartitionState, store: StoreId) {
    if !state.reported_by.contains(&store) {
        state.reported_by.push(store);
    }
}

/// Registers a node, or updates its store id or addresses. A node that should own ring partitions
/// but has none is assigned its share.
pub(super) fn join(next: &mut ClusterMetadata, member: &Member) -> Result<(), ChangeError> {
    let mut has_moved = false;
    match next.members.binary_search_by_key(&member.host, |known| known.host) {
        Ok(at) => {
            let known = std::mem::replace(&mut next.members[at], member.clone());
            has_moved = known.node() != member.node();
            if known != *member && !has_moved {
                // An address change must not wait for a plan. The node requests its share
                // separately.
                return Ok(());
            }
        }
        Err(at) => next.members.insert(at, member.clone()),
    }
    let owns = next.layouts[usize::from(next.goal())].names(member.host);
    if next.stays(member.host) && (!owns || has_moved) {
        return plan(next, &member.datacenter, member.host);
    }
    Ok(())
}

/// Like [`join`]. While the cluster is forming, the node's data center then gets a new claim that
/// depends on its members' addresses, and not on their host ids or the order of their arrival.
pub(super) fn join_in_order(
    next: &mut ClusterMetadata,
    member: &Member,
) -> Result<(), ChangeError> {
    let is_forming = !next.is_formed() && next.schema.keyspaces.is_empty();
    join(next, member)?;
    if !is_forming || !next.stays(member.host) {
        return Ok(());
    }
    let is_near = |other: &&Member| other.datacenter == member.datacenter && next.stays(other.host);
    let mut near: Vec<&Member> = next.members.iter().filter(is_near).collect();
    near.sort_by_key(|member| member.internode);
    // The claim orders nodes by host id, so each node takes part under an id made from its rank.
    let ranked: BTreeMap<HostId, &Member> =
        (0..).map(|rank| HostId(Uuid::from_u128(rank))).zip(near).collect();
    let nodes: Vec<Node> =
        ranked.iter().map(|(&host, member)| Node { host, ..member.node() }).collect();
    let weight = |rank| next.weight_of(ranked[&rank].host);
    let unowned = vec![None; next.partition_states.len()];
    let change = RingChange {
        nodes: &nodes,
        changed: member.host,
        current: &unowned,
        planned: &unowned,
        has_data: false,
        factor: next.claim_spread as usize,
    };
    let ranks = claim_ring(&change, weight);
    let mut owners = next.layouts[usize::from(next.goal())].owners.clone();
    for known in owners.iter_mut().filter(|it| it.datacenter.as_ref() == Some(&member.datacenter)) {
        known.hosts = ranks.iter().map(|rank| ranked[rank].host).collect();
    }
    next.layouts.push(Layout::new(owners));
    advance_moves(next);
    is_bounded(next)
}

#[cfg(test)]
mod tests;
