//! Builds a valid claim from scratch, and keeps current owners if the constraints allow it.
//!
//! The kinds of the strictest rule (racks if there is a rack constraint, otherwise nodes) fill a
//! table column by column, the most frequent kind first. Reading the table row by row gives the
//! ring:
//!
//! ```text
//! row 0   a b c           a has 4 partitions, b 3, c 3, d 1
//! row 1   a b c           ring: a b c  a b c  a b d  a c
//! row 2   a b d
//! row 3   a c
//! ```
//!
//! This keeps the partitions of one kind at least a row length apart, around the whole ring. The
//! table has as many rows as the most frequent kind has partitions. A kind that fills a whole
//! column has the same position in each row. Any other kind has fewer partitions than there are
//! rows. If it wraps from the bottom of one column to the top of the next, it therefore ends at
//! least two rows above the row in which it started, and it shifts right between the last row and
//! the first. The rows are at least `spread` long if and only if the most frequent kind fits on the
//! ring at that distance.
//!
//! If the rule exempts the wraparound, there are exactly `spread` kinds and their frequencies
//! differ by at most one. Every row except the last then has length `spread`, and each kind has its
//! own column.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{Constraints, Rule, sums};

/// Returns a claim that satisfies `constraints`. `current` holds the previous owners.
pub(super) fn lay_out(constraints: &Constraints, current: &[Option<usize>]) -> Vec<usize> {
    let rule = constraints.rules.last().expect("the owner constraint always exists");
    let before: Vec<Option<usize>> =
        current.iter().map(|owner| owner.map(|node| rule.kinds[node])).collect();
    let amounts = sums(&constraints.quotas, &rule.kinds);
    let order = down_the_columns(rule, &amounts);
    let mut owners = vec![None; order.len()];
    for (kind, places) in fill(&order, amounts, &before) {
        share_out(&nodes_of(constraints, rule, kind), &places, current, &mut owners);
    }
    owners.into_iter().map(|owner| owner.expect("the kinds fill the ring")).collect()
}

/// The partitions in the order in which the table is filled.
fn down_the_columns(rule: &Rule, amounts: &[usize]) -> Vec<usize> {
    let partitions: usize = amounts.iter().sum();
    let starts: Vec<usize> = if rule.is_closed {
        let rows = amounts.iter().copied().max().unwrap_or(0).max(1);
        let (length, longer) = (partitions / rows, partitions % rows);
        (0..=rows).map(|row| row * length + row.min(longer)).collect()
    } else {
        let rows = partitions.div_ceil(rule.spread);
        (0..=rows).map(|row| (row * rule.spread).min(partitions)).collect()
    };
    let mut order: Vec<(usize, usize)> =
        starts.windows(2).flat_map(|row| (row[0]..row[1]).enumerate()).collect();
    order.sort_unstable();
    order.into_iter().map(|(_column, partition)| partition).collect()
}

/// Fills `order` with `amounts` partitions per kind, and returns each kind's partitions in ring
/// order. The largest amount goes first. Ties go to the kind that keeps the most partitions.
fn fill(
    order: &[usize],
    mut amounts: Vec<usize>,
    before: &[Option<usize>],
) -> BTreeMap<usize, Vec<usize>> {
    let mut places = BTreeMap::new();
    let mut rest = order;
    while !rest.is_empty() {
        let in_place = |kind: usize, amount: usize| {
            rest[..amount].iter().filter(|&&place| before[place] == Some(kind)).count()
        };
        let (kind, &amount) = amounts
            .iter()
            .enumerate()
            .max_by_key(|&(kind, &amount)| (amount, in_place(kind, amount), Reverse(kind)))
            .expect("the amounts add up to the length of the order");
        let (filled, left) = rest.split_at(amount);
        let mut filled = filled.to_vec();
        filled.sort_unstable();
        places.insert(kind, filled);
        amounts[kind] = 0;
        rest = left;
    }
    places
}

/// The nodes of a kind, with their quotas.
fn nodes_of(constraints: &Constraints, rule: &Rule, kind: usize) -> BTreeMap<usize, usize> {
    let of_kind = constraints.quotas.iter().copied().enumerate();
    of_kind.filter(|&(node, _)| rule.kinds[node] == kind).collect()
}

/// Distributes `places`, the partitions of one kind, among the nodes of that kind. A current owner
/// keeps its partition if its quota allows it. The remaining partitions are assigned in turn.
fn share_out(
    quotas: &BTreeMap<usize, usize>,
    places: &[usize],
    current: &[Option<usize>],
    owners: &mut [Option<usize>],
) {
    let mut left = quotas.clone();
    for &place in places {
        if let Some(owner) = current[place]
            && let Some(quota) = left.get_mut(&owner).filter(|quota| **quota > 0)
        {
            *quota -= 1;
            owners[place] = Some(owner);
        }
    }
    for &place in places {
        if owners[place].is_none()
            && let Some((&node, quota)) =
                left.iter_mut().max_by_key(|(node, quota)| (**quota, Reverse(**node)))
        {
            *quota -= 1;
            owners[place] = Some(node);
        }
    }
    // A rack's first and last partitions may be close across the wraparound, so their owners must
    // differ.
    if let [first, .., last] = places
        && owners[*first] == owners[*last]
        && let Some(other) = places.iter().rfind(|place| owners[**place] != owners[*first])
    {
        owners.swap(*last, *other);
    }
}
