//! Local search that makes an existing claim valid by moving few partitions.
//!
//! Partitions that violate the spread are released, and free partitions are assigned to nodes that may
//! own them. Surplus partitions then move along shortest chains of nodes (augmenting paths), from
//! nodes above their quota to nodes below it:
//!
//! ```text
//! a has one too many, c one too few, but c may own none of a's:   a gives b one, b gives c one
//! ```
//!
//! If no such move exists, a partition is assigned at the lowest cost and the conflicting
//! partitions are evicted. Evicting a partition again costs more each time, so that the search does
//! not cycle. The number of evictions is bounded.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Constraints, Rule};

/// Adjusts `start` until it satisfies `constraints`. Returns `None` if the search fails, for example
/// because it needs more than `moves_left` evictions.
///
/// `current` holds the owners before the change.
pub(super) fn local_search(
    constraints: &Constraints,
    current: &[Option<usize>],
    start: Vec<Option<usize>>,
    moves_left: usize,
) -> Option<Vec<usize>> {
    let mut search = LocalSearch::new(constraints, current, start, moves_left);
    search.release_violations(|search, owner| search.surplus(owner) > 0);
    search.release_violations(|_, _| true);
    loop {
        // The loop terminates: each iteration evicts a partition or reduces the remaining work.
        if let Some(partition) = search.free.pop_front() {
            search.settle(partition)?;
        } else if let Some(owner) = search.fullest() {
            if !search.pass_on(owner) {
                search.push_out(owner)?;
            }
        } else {
            return search.finish();
        }
    }
}

/// The search state: some partitions are free, and some nodes are above or below their quota.
struct LocalSearch<'a> {
    constraints: &'a Constraints,
    current: &'a [Option<usize>],
    owners: Vec<Option<usize>>,
    /// The partitions without an owner, in the order in which they were released.
    free: VecDeque<usize>,
    /// The partitions of each node.
    holdings: Vec<BTreeSet<usize>>,
    /// How often each partition was evicted.
    evictions: Vec<usize>,
    moves_left: usize,
}

/// The cost of assigning a partition to a node: the criteria of [`LocalSearch::badness`] in order, then
/// the partition as a tie-breaker.
type Badness = (u8, usize, Reverse<usize>, usize);

impl<'a> LocalSearch<'a> {
    fn new(
        constraints: &'a Constraints,
        current: &'a [Option<usize>],
        owners: Vec<Option<usize>>,
        moves_left: usize,
    ) -> Self {
        let mut holdings = vec![BTreeSet::new(); constraints.quotas.len()];
        let mut free = VecDeque::new();
        for (partition, owner) in owners.iter().enumerate() {
            match owner {
                Some(owner) => _ = holdings[*owner].insert(partition),
                None => free.push_back(partition),
            }
        }
        let evictions = vec![0; owners.len()];
        Self { constraints, current, owners, free, holdings, evictions, moves_left }
    }

    /// Returns the claim if it is valid. The transfers of a chain were only checked one at a time.
    fn finish(self) -> Option<Vec<usize>> {
        let owners: Vec<usize> = self.owners.iter().copied().collect::<Option<_>>()?;
        let is_lawful = (0..owners.len())
            .all(|partition| self.conflicts(partition, owners[partition]).next().is_none());
        is_lawful.then_some(owners)
    }

    /// Releases the partitions that violate the spread, if `may_lose` holds for their owner.
    fn release_violations(&mut self, may_lose: impl Fn(&Self, usize) -> bool) {
        for partition in 0..self.owners.len() {
            if let Some(owner) = self.owners[partition]
                && self.conflicts(partition, owner).next().is_some()
                && may_lose(self, owner)
            {
                self.release(partition);
            }
        }
    }

    /// Assigns a free partition to the node with the fewest conflicts. Ties go to a node that is
    /// below its quota.
    fn settle(&mut self, partition: usize) -> Option<()> {
        let node = (0..self.holdings.len()).min_by_key(|&node| {
            let badness = self.badness(partition, node);
            let surplus = self.surplus(node);
            (self.harm(partition, node), surplus >= 0, badness, surplus)
        })?;
        self.assign_evicting(partition, node)
    }

    /// Moves one surplus partition from `owner` along a shortest chain to a node below its quota.
    /// Each node passes one partition to the next. Returns `false` if there is no such chain.
    fn pass_on(&mut self, owner: usize) -> bool {
        // For each visited node: its predecessor, and the partition that it would receive.
        let mut gifts: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
        let mut givers = VecDeque::from([owner]);
        while let Some(giver) = givers.pop_front() {
            let mut reached = self.best_gifts(giver);
            reached.retain(|taker, _| *taker != owner && !gifts.contains_key(taker));
            for (&taker, &(.., partition)) in &reached {
                gifts.insert(taker, (giver, partition));
                givers.push_back(taker);
            }
            reached.retain(|&taker, _| self.surplus(taker) < 0);
            if let Some((&end, _)) = reached.iter().min_by_key(|(_, badness)| **badness) {
                self.hand_on(owner, end, &gifts);
                return true;
            }
        }
        false
    }

    /// Executes the transfers of the chain from `owner` to `end`, in reverse order.
    fn hand_on(&mut self, owner: usize, end: usize, gifts: &BTreeMap<usize, (usize, usize)>) {
        let mut taker = end;
        while taker != owner {
            let (giver, partition) = gifts[&taker];
            self.give(partition, taker);
            taker = giver;
        }
    }

    /// Returns the cheapest transfer for each node that may own a partition of `giver`.
    fn best_gifts(&self, giver: usize) -> BTreeMap<usize, Badness> {
        let mut gifts = BTreeMap::new();
        for &partition in &self.holdings[giver] {
            for taker in (0..self.holdings.len()).filter(|&taker| taker != giver) {
                if self.conflicts(partition, taker).next().is_none() {
                    let badness = self.badness(partition, taker);
                    let best = gifts.entry(taker).or_insert(badness);
                    *best = badness.min(*best);
                }
            }
        }
        gifts
    }

    /// Moves one surplus partition from `owner` to a node below its quota, despite conflicts.
    fn push_out(&mut self, owner: usize) -> Option<()> {
        let takers = (0..self.holdings.len()).filter(|&node| self.surplus(node) < 0);
        let (_, partition, taker) = takers
            .flat_map(|taker| self.holdings[owner].iter().map(move |&partition| (partition, taker)))
            .map(|(partition, taker)| {
                let is_at_rest = self.current[partition] == Some(owner);
                let harm = self.harm(partition, taker);
                let harm = (harm, usize::from(is_at_rest) + self.evictions[partition]);
                (harm, partition, taker)
            })
            .min()?;
        self.assign_evicting(partition, taker)
    }

    /// Assigns `partition` to `node` and evicts the conflicting partitions. Returns `None` if that
    /// exceeds the eviction budget.
    fn assign_evicting(&mut self, partition: usize, node: usize) -> Option<()> {
        let conflicts: BTreeSet<usize> = self.conflicts(partition, node).collect();
        self.moves_left = self.moves_left.checked_sub(conflicts.len())?;
        for other in conflicts {
            self.release(other);
            self.evictions[other] += 1;
        }
        self.give(partition, node);
        Some(())
    }

    /// Returns the partitions that would conflict with `partition` if `node` owned it.
    fn conflicts(&self, partition: usize, node: usize) -> impl Iterator<Item = usize> {
        let neighbours = self.constraints.rule.neighbours(partition, self.owners.len());
        neighbours.filter(move |&neighbour| self.owners[neighbour] == Some(node))
    }

    /// The cost of the evictions that are needed to assign `partition` to `node`.
    fn harm(&self, partition: usize, node: usize) -> usize {
        self.conflicts(partition, node).map(|other| 1 + self.evictions[other]).sum()
    }

    /// Ranks an assignment by three criteria, the most important first: whether it moves a
    /// partition that has not moved yet, how many neighbours are in the same rack, and whether it
    /// is closer to another partition of `node` than round-robin order would be.
    fn badness(&self, partition: usize, node: usize) -> Badness {
        let before = self.current[partition];
        let moves = if before == Some(node) {
            0
        } else if before.is_some() && before == self.owners[partition] {
            2
        } else {
            1
        };
        let row = Rule { spread: self.constraints.spread, is_closed: true };
        let equal_racks = row
            .neighbours(partition, self.owners.len())
            .filter_map(|neighbour| self.owners[neighbour])
            .filter(|&other| self.constraints.racks[other] == self.constraints.racks[node])
            .count();
        let gap = self.gap(partition, node).min(self.holdings.len());
        (moves, equal_racks, Reverse(gap), partition)
    }

    /// How far the nearest other partition of `node` is from `partition`.
    fn gap(&self, partition: usize, node: usize) -> usize {
        let size = self.owners.len();
        let holding = &self.holdings[node];
        let after = holding.range(partition + 1..).next().or(holding.first());
        let before = holding.range(..partition).next_back().or(holding.last());
        let ahead = after.map_or(size, |after| (after + size - partition) % size);
        let behind = before.map_or(size, |before| (partition + size - before) % size);
        ahead.min(behind)
    }

    fn give(&mut self, partition: usize, node: usize) {
        if let Some(giver) = self.owners[partition].replace(node) {
            self.holdings[giver].remove(&partition);
        }
        self.holdings[node].insert(partition);
    }

    fn release(&mut self, partition: usize) {
        if let Some(owner) = self.owners[partition].take() {
            self.holdings[owner].remove(&partition);
            self.free.push_back(partition);
        }
    }

    /// Returns the node that is furthest above its quota, if any.
    fn fullest(&self) -> Option<usize> {
        (0..self.holdings.len())
            .filter(|&node| self.surplus(node) > 0)
            .max_by_key(|&node| (self.surplus(node), Reverse(node)))
    }

    /// How many partitions `node` has above its quota; negative if it has fewer.
    fn surplus(&self, node: usize) -> isize {
        self.holdings[node].len().cast_signed() - self.constraints.quotas[node].cast_signed()
    }
}

impl Rule {
    /// Returns the partitions that are less than `spread` away from `partition`.
    fn neighbours(
        &self,
        partition: usize,
        partitions: usize,
    ) -> impl Iterator<Item = usize> + use<> {
        let is_closed = self.is_closed;
        (1..self.spread.min(partitions)).flat_map(move |distance| {
            let after = partition + distance;
            let before = partition + partitions - distance;
            let after = (is_closed || after < partitions).then_some(after % partitions);
            let before = (is_closed || before >= partitions).then_some(before % partitions);
            after.into_iter().chain(before)
        })
    }
}
