//! Steepest descent: changes one owner at a time while that lowers the cost of the ring.
//!
//! The cost is the sum of each node's squared replica count, divided by its weight. That sum is
//! lowest when the counts are as proportional to the weights as the racks allow. The prices below
//! are added to it. Their unit is the gain from moving one replica between two nodes whose counts
//! differ by a thousandth of the mean.

use super::by_replicas::count_owned;
use super::replica_sets::{Pick, RackRule, ReplicaSet};

/// The price of a replica that is copied between two nodes that have not changed.
const WASTE_PRICE: i64 = 250;

/// How many required copies allow one wasted copy. On a very uneven ring, the price is no limit.
const COPIES_PER_WASTE: i64 = 5;

/// The price of an owner that a walk skips. Without skips, `SimpleStrategy` has the same replicas,
/// and lower factors have the same balance.
const SKIP_PRICE: i64 = 30;

/// The price of two partitions of one node within twice the factor. It serves higher factors.
const CROWDING_PRICE: i64 = 2;

/// The price of a new owner, so that nothing moves for a negligible gain.
const MOVE_PRICE: i64 = 5;

/// The cost of one squared replica on a node of average weight.
const SCALE: i64 = 500;

/// About how many sets a search computes. On large rings, each step compares only a sample of the
/// moves, which bounds the planning time.
const WORK: usize = 1_000_000;

/// The minimum number of sets that one step may compute.
const STEP_WORK_MIN: usize = 128;

/// Which moves the search may make, and which copies the change requires.
pub(super) struct Freedom {
    /// By node: whether it joins, leaves or has changed. If it stays, it may take any partition.
    pub(super) is_changed: Vec<bool>,
    /// By node: whether it is expected to receive replicas.
    pub(super) may_grow: Vec<bool>,
    /// By partition: whether any node may take it.
    pub(super) is_open: Vec<bool>,
    /// By partition: whether its owner adds no replica to any set.
    pub(super) is_vacant: Vec<bool>,
}

/// The state of the search.
///
/// Invariant: every node with a weight has a partition. The racks in use therefore stay the same,
/// and no set depends on the owner of the partition before it.
pub(super) struct Descent<'a> {
    rule: &'a RackRule<'a>,
    freedom: &'a Freedom,
    staying: Vec<usize>,
    /// The cost of one squared replica on each node.
    scales: Vec<i64>,
    mean_load: i64,
    old_owners: &'a [Option<usize>],
    old_sets: Vec<ReplicaSet>,
    owners: Vec<Option<usize>>,
    sets: Vec<ReplicaSet>,
    /// The number of partitions of each node.
    owned: Vec<usize>,
    /// The number of replicas of each node.
    loads: Vec<i64>,
    /// The sets that the last move has replaced, with their partitions.
    replaced: Vec<(usize, ReplicaSet)>,
    /// How many sets the moves have computed.
    work: usize,
    /// The required copies that no wasted copy has used up; see [`COPIES_PER_WASTE`].
    credit: i64,
}

impl<'a> Descent<'a> {
    pub(super) fn new(
        rule: &'a RackRule<'a>,
        weights: &[usize],
        freedom: &'a Freedom,
        old_owners: &'a [Option<usize>],
        owners: Vec<Option<usize>>,
    ) -> Self {
        let staying: Vec<usize> = (0..weights.len()).filter(|&node| weights[node] > 0).collect();
        let scale = SCALE * signed(weights.iter().sum()) / signed(staying.len());
        let old_rule = RackRule::new(rule.racks, old_owners.iter().flatten().copied(), rule.factor);
        let sets = rule.sets(&owners);
        let mut loads = vec![0; weights.len()];
        for pick in sets.iter().flatten() {
            loads[pick.node] += 1;
        }
        Self {
            rule,
            freedom,
            scales: weights.iter().map(|&weight| scale / signed(weight.max(1))).collect(),
            mean_load: signed(owners.len() * rule.factor / staying.len()),
            staying,
            old_owners,
            old_sets: old_rule.sets(old_owners),
            owned: count_owned(&owners, weights.len()),
            owners,
            sets,
            loads,
            replaced: Vec::new(),
            work: 0,
            credit: 0,
        }
    }

    /// Returns the new owners. Every partition has one.
    pub(super) fn run(mut self) -> Vec<Option<usize>> {
        let staying = self.staying.clone();
        for partition in scattered(self.owners.len()).take(self.owners.len()) {
            if self.owners[partition].is_none() {
                let best = staying.iter().min_by_key(|&&node| self.try_move(partition, node));
                self.make_move(partition, *best.expect("a node stays"));
            }
        }
        self.work = 0;
        self.credit = self.sets.iter().enumerate().map(|(at, set)| self.rate(at, set).1).sum();
        let moves = self.allowed_moves();
        // There is about one step for each partition of a changed node.
        let steps = moves.len() / staying.len() + 1;
        let step_work = (WORK / steps).max(STEP_WORK_MIN);
        let mut order = scattered(moves.len()).map(|index| moves[index]);
        let mut untried = moves.len();
        while untried > 0 && self.work < 3 * steps * step_work {
            let step_end = self.work + step_work;
            let mut best = None;
            let mut lowest = 0;
            while untried > 0 && self.work < step_end {
                let (partition, node) = order.next().expect("the order is endless");
                let cost = self.try_move(partition, node);
                if cost < lowest {
                    lowest = cost;
                    best = Some((partition, node));
                }
                untried -= 1;
            }
            if let Some((partition, node)) = best {
                self.make_move(partition, node);
                untried = moves.len();
            }
        }
        self.owners
    }

    /// Returns each partition with each node that may own it.
    fn allowed_moves(&self) -> Vec<(usize, usize)> {
        let Freedom { is_changed, is_open, .. } = self.freedom;
        let takers: Vec<usize> =
            self.staying.iter().copied().filter(|&node| is_changed[node]).collect();
        let mut moves = Vec::new();
        for (partition, old_owner) in self.old_owners.iter().enumerate() {
            if is_open[partition] {
                moves.extend(self.staying.iter().map(|&node| (partition, node)));
            } else if !takers.is_empty() {
                moves.extend(takers.iter().chain(old_owner).map(|&node| (partition, node)));
            }
        }
        moves
    }

    /// Returns by how much a move would change the cost, or 0 if it is not possible.
    fn try_move(&mut self, partition: usize, node: usize) -> i64 {
        let giver = self.owners[partition];
        if giver.is_some_and(|giver| giver == node || self.owned[giver] == 1) {
            return 0;
        }
        let credit = self.credit;
        let cost = self.make_move(partition, node);
        let is_affordable = giver.is_none() || self.credit >= credit.min(0);
        self.credit = credit;
        self.set_owner(partition, giver);
        while let Some((at, mut set)) = self.replaced.pop() {
            self.swap_set(at, &mut set);
        }
        if is_affordable { cost } else { 0 }
    }

    /// Gives a partition to `node`, and returns by how much that has changed the cost.
    fn make_move(&mut self, partition: usize, node: usize) -> i64 {
        let mut price = -self.owner_price(partition);
        self.set_owner(partition, Some(node));
        price += self.owner_price(partition);
        let mut imbalance = 0;
        self.replaced.clear();
        let mut next = (partition + 1) % self.owners.len();
        for at in self.backward_from(partition) {
            let mut set = self.rule.set_before(self.owners[at], &self.sets[next]);
            self.work += 1;
            if set == self.sets[at] {
                break;
            }
            let (new_price, new_credit) = self.rate(at, &set);
            let (old_price, old_credit) = self.rate(at, &self.sets[at]);
            price += new_price - old_price;
            self.credit += new_credit - old_credit;
            imbalance += self.swap_set(at, &mut set);
            self.replaced.push((at, set));
            next = at;
        }
        imbalance + price * self.mean_load
    }

    fn set_owner(&mut self, partition: usize, owner: Option<usize>) {
        if let Some(giver) = std::mem::replace(&mut self.owners[partition], owner) {
            self.owned[giver] -= 1;
        }
        if let Some(taker) = owner {
            self.owned[taker] += 1;
        }
    }

    /// Exchanges a partition's set with `set`, and returns the change in the sum of squares.
    fn swap_set(&mut self, partition: usize, set: &mut ReplicaSet) -> i64 {
        let mut change = 0;
        for (picks, step) in [(&self.sets[partition], -1), (&*set, 1)] {
            for &Pick { node, .. } in picks {
                change += (2 * step * self.loads[node] + 1) * self.scales[node];
                self.loads[node] += step;
            }
        }
        std::mem::swap(&mut self.sets[partition], set);
        change
    }

    fn owner_price(&self, partition: usize) -> i64 {
        let owner = self.owners[partition];
        let reach = 2 * self.rule.factor;
        let near = self.forward_from(partition).take(reach).skip(1);
        let near = near.chain(self.backward_from(partition).take(reach).skip(1));
        let crowding = near.filter(|&at| self.owners[at] == owner).count();
        let has_moved = owner != self.old_owners[partition];
        CROWDING_PRICE * signed(crowding) + MOVE_PRICE * i64::from(has_moved)
    }

    /// Returns the price and the credit of `set` as the replicas of a partition.
    fn rate(&self, partition: usize, set: &[Pick]) -> (i64, i64) {
        let Freedom { is_changed, may_grow, is_vacant, .. } = self.freedom;
        let old = &self.old_sets[partition];
        let mut waste = difference(set, old).filter(|&node| !may_grow[node]).count();
        if waste > 0 {
            let released = difference(old, set).filter(|&node| is_changed[node]).count();
            let window = self.forward_from(partition).take(self.rule.factor);
            waste = waste.saturating_sub(released + window.filter(|&at| is_vacant[at]).count());
        }
        let price = WASTE_PRICE * signed(waste) + SKIP_PRICE * signed(self.rule.skips(set));
        let required = difference(set, old).count() - waste;
        (price, signed(required) - COPIES_PER_WASTE * signed(waste))
    }

    fn forward_from(&self, partition: usize) -> impl Iterator<Item = usize> + use<> {
        (partition..self.owners.len()).chain(0..partition)
    }

    fn backward_from(&self, partition: usize) -> impl Iterator<Item = usize> + use<> {
        let next = partition + 1;
        (next..self.owners.len()).chain(0..next).rev()
    }
}

/// Returns the nodes of `set` that are not in `other`.
fn difference(set: &[Pick], other: &[Pick]) -> impl Iterator<Item = usize> {
    set.iter().map(|pick| pick.node).filter(|node| other.iter().all(|pick| pick.node != *node))
}

/// Repeats a permutation of `0..count` endlessly, so that each sample covers the whole ring.
fn scattered(count: usize) -> impl Iterator<Item = usize> {
    // A stride near the golden section leaves the most even gaps.
    let shares_divisor = |stride: usize| {
        let mut pair = (count, stride);
        while pair.1 > 0 {
            pair = (pair.1, pair.0 % pair.1);
        }
        pair.0 > 1
    };
    let stride = (count * 618 / 1_000..count).find(|stride| !shares_divisor(*stride)).unwrap_or(1);
    std::iter::successors(Some(0), move |index| (index + stride).checked_rem(count))
}

fn signed(count: usize) -> i64 {
    i64::try_from(count).expect("counts of replicas and sums of weights are small")
}
