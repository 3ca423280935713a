//! Builds a valid claim from scratch, and keeps current owners if the constraints allow it.
//!
//! The nodes fill a table column by column, the one with the largest quota first. Reading the table
//! row by row gives the ring:
//!
//! ```text
//! row 0   a b c           a has 4 partitions, b 3, c 3, d 1
//! row 1   a b c           ring: a b c  a b c  a b d  a c
//! row 2   a b d
//! row 3   a c
//! ```
//!
//! This keeps the partitions of one node at least a row length apart, around the whole ring. The
//! table has as many rows as the most frequent node has partitions. A node that fills a whole
//! column has the same position in each row. Any other node has fewer partitions than there are
//! rows. If it wraps from the bottom of one column to the top of the next, it therefore ends at
//! least two rows above the row in which it started, and it shifts right between the last row and
//! the first. The rows are at least `spread` long if and only if the most frequent node fits on the
//! ring at that distance.
//!
//! If the rule exempts the wraparound, there are exactly `spread` nodes and their frequencies
//! differ by at most one. Every row except the last then has length `spread`, and each node has its
//! own column.

use std::cmp::Reverse;

use super::{Constraints, Rule};

/// Returns a claim that satisfies `constraints`. `current` holds the previous owners.
pub(super) fn lay_out(constraints: &Constraints, current: &[Option<usize>]) -> Vec<usize> {
    let order = down_the_columns(&constraints.rule, &constraints.quotas);
    fill(&order, constraints.quotas.clone(), current)
}

/// The partitions in the order in which the table is filled.
fn down_the_columns(rule: &Rule, amounts: &[usize]) -> Vec<usize> {
    let partitions: usize = amounts.iter().sum();
    let starts: Vec<usize> = if rule.is_closed {
        let rows = amounts.iter().copied().max().unwrap_or(0).max(1);
        let length = partitions / rows;
        let longer = partitions % rows;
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

/// Fills `order` with `amounts` partitions per node, and returns the owners. The largest amount
/// goes first. Ties go to the node that keeps the most partitions.
fn fill(order: &[usize], mut amounts: Vec<usize>, before: &[Option<usize>]) -> Vec<usize> {
    let mut owners = vec![0; order.len()];
    let mut rest = order;
    while !rest.is_empty() {
        let in_place = |node: usize, amount: usize| {
            rest[..amount].iter().filter(|&&place| before[place] == Some(node)).count()
        };
        let (node, &amount) = amounts
            .iter()
            .enumerate()
            .max_by_key(|&(node, &amount)| (amount, in_place(node, amount), Reverse(node)))
            .expect("the amounts add up to the length of the order");
        let (filled, left) = rest.split_at(amount);
        for &place in filled {
            owners[place] = node;
        }
        amounts[node] = 0;
        rest = left;
    }
    owners
}
