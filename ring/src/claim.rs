//! The claim algorithm, which assigns an owner to each ring partition.
//!
//! [`claim_replicas`] balances replicas, and has its own module. This module balances ring
//! partitions, which is the same in one rack. It keeps racks apart only if that costs nothing.
//!
//! [`claim_by_weight`] is a pure function of the members and the current owners. Its invariants, in
//! order of priority:
//!
//! 1. **Balance.** The partition counts of any two nodes differ by at most one. With unequal
//!    weights the counts are proportional to the weights, up to the maximum that the spread allows.
//! 2. **Spread.** Any `spread` consecutive partitions have distinct owners.
//! 3. **Minimal movement**, as far as the heuristic search achieves it.
//!
//! ```text
//! 4 nodes, 20 partitions, spread 3    a b c d a b c d a b c d a b c d a b c d
//! e joins: 4 partitions move          e b c d a e c d a b e d a b c e a b c d
//! ```
//!
//! The guarantees depend on the number of nodes N and the number of partitions Q:
//!
//! - N > spread: the spread holds around the whole ring if Q ≥ spread · (spread + 1).
//!   With fewer partitions, `spread` is reduced to the greatest distance at which the ⌈Q/N⌉
//!   partitions of one node fit on the ring.
//! - N ≤ spread: any N consecutive partitions have distinct owners. If N does not divide Q, no
//!   order achieves that at the wraparound from the last partition to the first (three nodes cannot
//!   alternate over 256 partitions), so windows that cross the wraparound are exempt.
//!
//! Preference lists always skip repeated owners and racks, so an exemption makes the load less even
//! but never costs a replica.
//!
//! No partition moves if nothing changed. When nodes join or leave a valid ring, at most three
//! times as many partitions move as balance alone requires, and a join usually moves exactly the
//! minimum. This bound needs at least `2 · spread − 1` remaining nodes. Smaller rings leave little
//! choice: `spread` nodes allow only one order, so a change may have to move almost every partition.
//!
//! Source: Dynamo §6.2. The invariants are those of Riak's claim algorithm.

mod by_replicas;
mod descent;
mod lay_out;
mod local_search;
mod replica_sets;

use std::cmp::Reverse;
use std::collections::BTreeMap;

pub use self::by_replicas::{RingChange, claim_replicas};
use self::lay_out::lay_out;
use self::local_search::local_search;
use crate::{HostId, Node};

/// Why a claim cannot be computed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ClaimError {
    #[error("a ring needs at least one node")]
    NoNodes,
    /// Two members have the same host id.
    #[error("node {host} is listed twice")]
    DuplicateNode { host: HostId },
}

/// Returns the owner of each ring partition when `nodes` are the members. The result is balanced
/// and spread, and moves few partitions. Each node's share is proportional to its weight, which is
/// at least 1.
///
/// `current` is the current owner of each partition. `None` or a former member means that the
/// partition has no owner. A `spread` of 0 is treated as 1. The order of `nodes` does not matter.
///
/// Cost: milliseconds to add or remove one of 100 nodes, with 1 024 partitions.
///
/// # Errors
/// [`ClaimError`] if `nodes` is empty or contains a duplicate.
fn claim_by_weight(
    nodes: &[Node],
    weight: impl Fn(HostId) -> u16,
    current: &[Option<HostId>],
    spread: usize,
) -> Result<Vec<HostId>, ClaimError> {
    let members = members(nodes)?;
    let weights: Vec<usize> = members.iter().map(|node| weight(node.host).max(1).into()).collect();
    let places: BTreeMap<HostId, usize> =
        members.iter().enumerate().map(|(place, node)| (node.host, place)).collect();
    let current: Vec<Option<usize>> =
        current.iter().map(|host| host.and_then(|host| places.get(&host).copied())).collect();
    let constraints = Constraints::of(&members, &weights, &current, spread.max(1));
    let owners = if current.iter().all(Option::is_none) {
        let dealt = (0..current.len()).map(|partition| Some(partition % members.len())).collect();
        local_search(&constraints, &current, dealt, 0)
            .unwrap_or_else(|| lay_out(&constraints, &current))
    } else {
        let laid_out = lay_out(&constraints, &current);
        let patience = 2 * current.len();
        local_search(&constraints, &current, current.clone(), patience)
            .filter(|mended| moves(&current, mended) <= moves(&current, &laid_out))
            .unwrap_or(laid_out)
    };
    Ok(owners.into_iter().map(|owner| members[owner].host).collect())
}

/// Counts the partitions that change owner.
fn moves(current: &[Option<usize>], owners: &[usize]) -> usize {
    current.iter().zip(owners).filter(|(before, after)| **before != Some(**after)).count()
}

/// Sorts the members into the order of round-robin assignment. Racks are interleaved in proportion
/// to their size, and the nodes of a rack are ordered by host id.
fn members(nodes: &[Node]) -> Result<Vec<&Node>, ClaimError> {
    let mut members: Vec<&Node> = nodes.iter().collect();
    members.sort_unstable_by_key(|node| node.host);
    if let Some(pair) = members.windows(2).find(|pair| pair[0].host == pair[1].host) {
        return Err(ClaimError::DuplicateNode { host: pair[0].host });
    }
    let mut racks: BTreeMap<_, Vec<&Node>> = BTreeMap::new();
    for node in members {
        racks.entry((&node.datacenter, &node.rack)).or_default().push(node);
    }
    let mut turns = Vec::new();
    for rack in racks.into_values() {
        let size = rack.len() as u64;
        // The k-th of n nodes is placed at (2k + 1) / 2n of the round, in units of 2⁻³².
        turns.extend((0..).zip(rack).map(|(k, node)| (((2 * k + 1) << 31) / size, node)));
    }
    if turns.is_empty() {
        return Err(ClaimError::NoNodes);
    }
    turns.sort_by_key(|(turn, node)| (*turn, &node.datacenter, &node.rack));
    Ok(turns.into_iter().map(|(_, node)| node).collect())
}

/// The constraints that a claim must satisfy. Nodes are indexes into the result of [`members`].
struct Constraints {
    /// How many partitions each node gets.
    quotas: Vec<usize>,
    /// The rack of each node.
    racks: Vec<usize>,
    /// The preferred distance between partitions of one rack.
    spread: usize,
    /// The required distance between partitions of one node.
    rule: Rule,
}

/// A spread constraint: any `spread` consecutive partitions have distinct owners.
struct Rule {
    spread: usize,
    /// Whether the constraint also applies across the wraparound.
    is_closed: bool,
}

impl Constraints {
    fn of(members: &[&Node], weights: &[usize], current: &[Option<usize>], spread: usize) -> Self {
        let racks = racks_of(members);
        let mut held = vec![0_usize; members.len()];
        for owner in current.iter().flatten() {
            held[*owner] += 1;
        }
        let partitions = current.len();
        let shares = shares(partitions, weights, spread);
        let quotas = quotas(partitions, shares, &held);
        let rule = Rule::of_owners(&quotas, partitions, spread);
        Self { quotas, racks, spread, rule }
    }
}

/// Returns the rack index of each member.
fn racks_of(members: &[&Node]) -> Vec<usize> {
    let mut numbers = BTreeMap::new();
    members
        .iter()
        .map(|node| {
            let next = numbers.len();
            *numbers.entry((&node.datacenter, &node.rack)).or_insert(next)
        })
        .collect()
}

/// Returns each node's share of the partitions as an integer part and a remainder.
///
/// A share is capped at what one node can own if `spread` consecutive owners are distinct. The
/// excess of heavy nodes is distributed among the other nodes.
fn shares(partitions: usize, weights: &[usize], spread: usize) -> Vec<(usize, usize)> {
    let most = if weights.len() > spread { partitions / spread } else { partitions };
    let mut capped = vec![false; weights.len()];
    loop {
        let left = partitions - capped.iter().filter(|is_capped| **is_capped).count() * most;
        let open = weights.iter().zip(&capped).filter(|(_, is_capped)| !**is_capped);
        let total: usize = open.map(|(weight, _)| weight).sum();
        let heavy =
            (0..weights.len()).find(|&node| !capped[node] && left * weights[node] > most * total);
        if let Some(heavy) = heavy {
            capped[heavy] = true;
            continue;
        }
        let share = |(weight, is_capped): (&usize, &bool)| {
            let parts = left * weight;
            if *is_capped { (most, 0) } else { (parts / total, parts % total) }
        };
        return weights.iter().zip(&capped).map(share).collect();
    }
}

/// Returns each node's quota: its share rounded down or up (largest remainder method).
///
/// Each leftover partition goes to the node with the largest remainder. Ties go to the node that
/// currently owns the most.
fn quotas(partitions: usize, shares: Vec<(usize, usize)>, held: &[usize]) -> Vec<usize> {
    let (mut quotas, mut rests): (Vec<usize>, Vec<usize>) = shares.into_iter().unzip();
    let mut more = vec![0; quotas.len()];
    for _ in quotas.iter().sum()..partitions {
        let rank = |&node: &usize| (more[node], Reverse(rests[node]), Reverse(held[node]), node);
        let next = (0..quotas.len()).min_by_key(rank);
        let next = next.expect("there are nodes");
        (quotas[next], more[next], rests[next]) = (quotas[next] + 1, more[next] + 1, 0);
    }
    quotas
}

impl Rule {
    fn of_owners(quotas: &[usize], partitions: usize, spread: usize) -> Self {
        let nodes = quotas.len();
        if nodes <= spread {
            return Self { spread: nodes, is_closed: false };
        }
        let widest = partitions / quotas.iter().copied().max().unwrap_or(1).max(1);
        Self { spread: spread.min(widest).max(1), is_closed: true }
    }
}

#[cfg(test)]
mod tests;
