//! The claim for a data center with several racks, which balances replicas.
//!
//! `NetworkTopologyStrategy` skips an owner whose rack already has a replica. Equal numbers of ring
//! partitions then do not mean equal data. With three racks and three replicas, each rack stores
//! every row, so a new node should take data only from its own rack:
//!
//! ```text
//! racks {a}, {b}, {c}     a b c a b c a b c a b c
//! d joins a's rack        d b c a b c d b c a b c
//! ```
//!
//! With one rack, no more nodes than replicas, or no more partitions than nodes, it balances
//! partitions instead. Otherwise its invariants are:
//!
//! 1. Every node with a weight owns a partition, and no other node does.
//! 2. A partition changes its owner only if it goes to a node that joins or has changed, or if it
//!    is *open*. It is open if its owner leaves or has changed, if it is already moving, or if its
//!    owner also has the next partition.
//!
//! Within these limits, [`descent`](super::descent) evens out the replicas per weight. An uneven
//! ring is not rearranged: it improves with each node that joins or leaves.

use std::collections::BTreeMap;

use super::descent::{Descent, Freedom};
use super::replica_sets::{RackRule, ReplicaSet};
use super::{ClaimError, claim_by_weight, members, racks_of};
use crate::{HostId, Node};

/// A change to the members of one data center.
#[derive(Debug, Clone, Copy)]
pub struct RingChange<'a> {
    /// The members, in any order. Those that leave are included, with a weight of 0.
    pub nodes: &'a [Node],
    /// The member that has joined, has a new weight, or no longer leaves.
    pub changed: HostId,
    /// The owner of each ring partition.
    pub current: &'a [Option<HostId>],
    /// The owners after the moves that are under way. It is as long as `current`.
    pub planned: &'a [Option<HostId>],
    /// Whether a move has any rows to copy. If not, the ring is laid out anew.
    pub has_data: bool,
    /// The replication factor to balance for.
    pub factor: usize,
}

/// Returns the owner of each ring partition after a change. Each node's replicas are proportional
/// to its weight as far as the racks allow, and few replicas are copied.
///
/// # Errors
/// [`ClaimError`] if no node has a weight, or a node is listed twice.
pub fn claim_replicas(
    change: &RingChange,
    weight: impl Fn(HostId) -> u16,
) -> Result<Vec<HostId>, ClaimError> {
    let members = members(change.nodes)?;
    let racks = racks_of(&members);
    let weights: Vec<usize> = members.iter().map(|node| weight(node.host).into()).collect();
    let staying: Vec<usize> = (0..members.len()).filter(|&node| weights[node] > 0).collect();
    let factor = change.factor.max(1);
    // In one rack, even partitions are even replicas. In the other cases there is nothing to
    // balance: each node has every row, or at most one partition.
    let is_one_rack = staying.iter().all(|&node| racks[node] == racks[staying[0]]);
    if is_one_rack || staying.len() <= factor || staying.len() >= change.current.len() {
        let nodes: Vec<Node> = staying.iter().map(|&node| members[node].clone()).collect();
        return claim_by_weight(&nodes, weight, change.current, factor);
    }
    let indexes: BTreeMap<HostId, usize> =
        members.iter().map(|member| member.host).zip(0..).collect();
    let indexed = |owners: &[Option<HostId>]| -> Vec<Option<usize>> {
        owners.iter().map(|host| indexes.get(host.as_ref()?).copied()).collect()
    };
    let current = indexed(change.current);
    let rule = RackRule::new(&racks, staying.iter().copied(), factor);
    let mut owners: Vec<_> =
        current.iter().map(|owner| owner.filter(|&node| weights[node] > 0)).collect();
    let is_new = !change.has_data || owners.iter().all(Option::is_none);
    if is_new {
        owners = deal(&rule, &weights, &staying, owners.len());
    }
    give_first_partitions(&racks, &staying, &mut owners);
    if !is_new {
        let changed = indexes.get(&change.changed).copied();
        let freedom = freedom(&weights, changed, &current, &indexed(change.planned));
        owners = Descent::new(&rule, &weights, &freedom, &current, owners).run();
    }
    let host = |owner: Option<usize>| members[owner.expect("every partition was assigned")].host;
    Ok(owners.into_iter().map(host).collect())
}

/// Counts the partitions of each of `nodes` nodes.
pub(super) fn count_owned(owners: &[Option<usize>], nodes: usize) -> Vec<usize> {
    let mut owned = vec![0; nodes];
    for owner in owners.iter().flatten() {
        owned[*owner] += 1;
    }
    owned
}

/// Lays out a new ring in weighted round-robin order. A node waits while a walk would skip it.
fn deal(
    rule: &RackRule,
    weights: &[usize],
    staying: &[usize],
    partitions: usize,
) -> Vec<Option<usize>> {
    let mut owners = vec![None; partitions];
    let mut owned = vec![0; weights.len()];
    let mut queue = staying.to_vec();
    let mut set = ReplicaSet::new();
    for (partition, owner) in owners.iter_mut().enumerate().rev() {
        set.truncate(rule.factor - 1);
        let fits = |node: &usize| rule.set_before(Some(*node), &set).len() > set.len();
        let turn = queue.iter().position(fits).expect("there are more nodes than replicas");
        let node = queue.remove(turn);
        *owner = Some(node);
        owned[node] += 1;
        set = rule.set_before(*owner, &set);
        let order =
            |other: &usize| (owned[*other] * weights[node]).cmp(&(owned[node] * weights[*other]));
        let first = queue.partition_point(|other| order(other).is_lt());
        let ties = queue.partition_point(|other| order(other).is_le()) - first;
        // Each round has another order. If a node always had the same neighbours, their racks could
        // never take its partitions.
        let hash = (partition.wrapping_mul(partition).wrapping_mul(0x9e37_79b9) >> 16) & 0xffff;
        queue.insert(first + hash % (ties + 1), node);
    }
    owners
}

/// Gives one partition to each node that has none. It prefers a partition without an owner, and
/// then one of the largest owner in the node's rack.
fn give_first_partitions(racks: &[usize], staying: &[usize], owners: &mut [Option<usize>]) {
    let mut owned = count_owned(owners, racks.len());
    for &node in staying {
        if owned[node] > 0 {
            continue;
        }
        let spare = owners.iter_mut().filter(|owner| owner.is_none_or(|owner| owned[owner] > 1));
        let best = spare.max_by_key(|owner| {
            owner.map_or((true, usize::MAX), |owner| (racks[owner] == racks[node], owned[owner]))
        });
        if let Some(giver) = best.expect("there are more partitions than nodes").replace(node) {
            owned[giver] -= 1;
        }
        owned[node] = 1;
    }
}

/// Decides what may move.
fn freedom(
    weights: &[usize],
    changed: Option<usize>,
    current: &[Option<usize>],
    planned: &[Option<usize>],
) -> Freedom {
    let owned = count_owned(current, weights.len());
    let promised = count_owned(planned, weights.len());
    let is_changed: Vec<bool> = (0..weights.len())
        .map(|node| changed == Some(node) || owned[node] == 0 || weights[node] == 0)
        .collect();
    let may_grow = (0..weights.len()).map(|node| is_changed[node] || promised[node] > owned[node]);
    // A decommission without rebalancing passes each partition to the next owner.
    let is_vacant: Vec<bool> = (0..current.len())
        .map(|at| current[at].is_none() || current[at] == current[(at + 1) % current.len()])
        .collect();
    let is_open = current.iter().enumerate().map(|(at, owner)| {
        is_vacant[at] || *owner != planned[at] || owner.is_some_and(|node| is_changed[node])
    });
    Freedom { may_grow: may_grow.collect(), is_open: is_open.collect(), is_changed, is_vacant }
}

#[cfg(test)]
mod tests;
