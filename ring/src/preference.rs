//! Preference lists: the replicas of each ring partition, and the stand-ins (fallback nodes) for
//! replicas that are down.
//!
//! [`ReplicaLists`] holds the lists of all partitions for one ring and one strategy. A
//! [`Placement`] records which lists a keyspace uses for each partition, so a request costs one
//! table lookup. While a partition moves, both its old and its new list are in effect. Both types
//! are immutable, like the [`Ring`] that they are built from.
//!
//! ```text
//! partition   old list   new list   replicas     if a is down, its stand-in is the next live
//!     0       a  c  b               a  c  b      node clockwise in a's data center that is not
//!     1       c  b  d    c  b  e    c  b  d  e   already a replica or a stand-in
//! ```
//!
//! Source: Dynamo §4.3 (preference lists) and §4.6 (sloppy quorums).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use types::Consistency;

use crate::strategy::Sites;
use crate::{HostId, Node, PartitionId, Ring, Strategy, Tally, Token};

/// The replica list of every partition of one ring under one strategy. Immutable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaLists {
    strategy: Strategy,
    /// The number of replicas, which is the same for every partition.
    replicas_each: usize,
    /// The lists of all partitions, concatenated.
    replicas: Vec<HostId>,
    /// For each entry of `replicas`, the index of its data center in `datacenters`.
    located: Vec<u16>,
    datacenters: Vec<String>,
}

impl ReplicaLists {
    /// Places every partition of `ring` by `strategy`.
    ///
    /// Cost: one short walk per partition.
    pub fn new(ring: &Ring, strategy: Strategy) -> Self {
        Self::skipping(ring, strategy, &[])
    }

    /// Like [`Self::new`], but each walk passes over the nodes in `skipped`.
    pub fn skipping(ring: &Ring, strategy: Strategy, skipped: &[HostId]) -> Self {
        let walk_from = |partition: PartitionId| {
            ring.walk_from(partition).filter(move |node| !skipped.contains(&node.host))
        };
        let sites = Sites::of(walk_from(ring.partition_of(Token::MIN)));
        let datacenters: Vec<&str> = sites.names().collect();
        let chosen: Vec<&Node> = ring
            .partitions()
            .iter()
            .flat_map(|partition| strategy.choose(&sites, walk_from(partition)))
            .collect();
        let place = |node: &&Node| {
            let found = datacenters.binary_search(&node.datacenter.as_str());
            let found = found.expect("every replica's data center is in the ring");
            u16::try_from(found).expect("there are no more data centers than partitions")
        };
        Self {
            replicas_each: chosen.len() / ring.partitions().count(),
            replicas: chosen.iter().map(|node| node.host).collect(),
            located: chosen.iter().map(place).collect(),
            datacenters: datacenters.into_iter().map(str::to_owned).collect(),
            strategy,
        }
    }

    /// The strategy that the lists were built with.
    pub fn strategy(&self) -> &Strategy {
        &self.strategy
    }

    /// Returns the replicas of a ring partition, in preference order.
    ///
    /// The list is empty if the strategy's data centers have no nodes. Cost: one lookup.
    pub fn replicas(&self, partition: PartitionId) -> &[HostId] {
        &self.replicas[self.list_of(partition)]
    }

    /// [`replicas`](Self::replicas), each with its data center.
    pub fn located(&self, partition: PartitionId) -> impl Iterator<Item = (HostId, &str)> + Clone {
        let list = self.list_of(partition);
        let datacenters = self.located[list.clone()]
            .iter()
            .map(|&place| self.datacenters[usize::from(place)].as_str());
        self.replicas[list].iter().copied().zip(datacenters)
    }

    fn list_of(&self, partition: PartitionId) -> Range<usize> {
        let start = partition.index() * self.replicas_each;
        start..start + self.replicas_each
    }
}

/// The lists in effect for one partition, as indexes into the lists of a [`Placement`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActiveLists {
    /// The current lists.
    pub old: u8,
    /// The lists that are also in effect while the partition moves.
    pub new: Option<u8>,
}

/// The replicas of every partition of a keyspace. Immutable; share it behind an `Arc`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    /// Oldest first. The last element is the target for all partitions. Never empty.
    lists: Vec<Arc<ReplicaLists>>,
    /// Indexed by partition. Empty if `lists` has only one element.
    held_by: Vec<ActiveLists>,
    /// The replicas of each moving partition: the old list, then the nodes only in the new list.
    moving: BTreeMap<PartitionId, Vec<HostId>>,
}

impl Placement {
    /// Places every partition of `ring` by `strategy`. No partition is moving.
    pub fn new(ring: &Ring, strategy: Strategy) -> Self {
        let lists = vec![Arc::new(ReplicaLists::new(ring, strategy))];
        Self { lists, held_by: Vec::new(), moving: BTreeMap::new() }
    }

    /// Creates a placement for a topology change. `lists` is ordered oldest first, and its last
    /// element is the target. `partitions` must yield every partition once, in order.
    pub fn of_moving(
        lists: Vec<Arc<ReplicaLists>>,
        partitions: impl Iterator<Item = (PartitionId, ActiveLists)>,
    ) -> Self {
        let mut placement = Self { lists, held_by: Vec::new(), moving: BTreeMap::new() };
        for (partition, held_by) in partitions {
            placement.held_by.push(held_by);
            if held_by.new.is_some() {
                let mut replicas = placement.old(partition).to_vec();
                let new = placement.next(partition).iter();
                replicas.extend(new.filter(|host| !placement.old(partition).contains(host)));
                placement.moving.insert(partition, replicas);
            }
        }
        placement
    }

    /// The strategy of the target lists.
    pub fn strategy(&self) -> &Strategy {
        self.goal_lists().strategy()
    }

    /// Returns all nodes that must receive writes to `partition`, in preference order. While the
    /// partition moves, this is the union of both lists.
    ///
    /// The list is empty if the strategy's data centers have no nodes. Cost: one lookup.
    pub fn replicas(&self, partition: PartitionId) -> &[HostId] {
        let moving = || self.moving.get(&partition).map(Vec::as_slice);
        let is_moving = !self.moving.is_empty();
        is_moving.then(moving).flatten().unwrap_or_else(|| self.old(partition))
    }

    /// Returns the current list, or the old list if the partition is moving.
    pub fn old(&self, partition: PartitionId) -> &[HostId] {
        self.lists[usize::from(self.held_by(partition).old)].replicas(partition)
    }

    /// Returns the target list, which applies once all moves are complete.
    pub fn goal(&self, partition: PartitionId) -> &[HostId] {
        self.goal_lists().replicas(partition)
    }

    /// Returns the new list if the partition is moving, and the target list otherwise.
    pub fn next(&self, partition: PartitionId) -> &[HostId] {
        let new = self.held_by(partition).new;
        let lists = new.map_or(self.goal_lists(), |at| &self.lists[usize::from(at)]);
        lists.replicas(partition)
    }

    /// Whether a node keeps the rows of `partition`, because it is a replica or is to become one.
    pub fn is_kept_by(&self, partition: PartitionId, host: HostId) -> bool {
        self.replicas(partition).contains(&host) || self.goal(partition).contains(&host)
    }

    /// Whether both an old and a new list are in effect for the partition.
    pub fn is_moving(&self, partition: PartitionId) -> bool {
        self.held_by(partition).new.is_some()
    }

    /// Whether enough replicas of the next list satisfy `counts` for the old list to be retired.
    ///
    /// If the number of replicas shrinks, overall or in a data center, a majority is required
    /// there. A write that a majority of the old list acknowledged must reach a majority of the new
    /// list.
    pub fn is_covered(&self, partition: PartitionId, counts: impl Fn(HostId) -> bool) -> bool {
        let ActiveLists { old, new } = self.held_by(partition);
        let old = &self.lists[usize::from(old)];
        let new = new.map_or(self.goal_lists(), |at| &self.lists[usize::from(at)]);
        let is_covered_in = |datacenter: Option<&str>| {
            let is_near = |(_, own): &(HostId, &str)| datacenter.is_none_or(|name| name == *own);
            let before = old.located(partition).filter(is_near).count();
            let after = new.located(partition).filter(is_near);
            let counted = after.clone().filter(|(host, _)| counts(*host)).count();
            after.clone().count() >= before || 2 * counted > after.count()
        };
        is_covered_in(None) && new.located(partition).all(|(_, name)| is_covered_in(Some(name)))
    }

    /// Returns the lists in effect for `partition`: one, or two while it moves. Each provides the
    /// data centers of its nodes and its strategy.
    pub fn counted(&self, partition: PartitionId) -> impl Iterator<Item = &ReplicaLists> {
        let ActiveLists { old, new } = self.held_by(partition);
        [Some(old), new].into_iter().flatten().map(|at| self.lists[usize::from(at)].as_ref())
    }

    /// Returns the tally for an operation on `partition`. While the partition moves, the
    /// consistency level must be met in each list separately. A stand-in counts in the same lists
    /// as the replica that it substitutes for, but a remote one never counts at a local level.
    pub fn tally(
        &self,
        partition: PartitionId,
        level: Consistency,
        local_datacenter: &str,
        stand_ins: &[StandIn],
    ) -> Tally {
        let counted = stand_ins.iter().filter(|stand_in| !(stand_in.is_remote && level.is_local()));
        let mut lists = self.counted(partition).map(|lists| {
            let helping = counted.clone().filter_map(|stand_in| {
                let mut located = lists.located(partition);
                let (_, datacenter) = located.find(|(host, _)| *host == stand_in.absent)?;
                Some((stand_in.host, datacenter))
            });
            (lists.strategy(), lists.located(partition).chain(helping))
        });
        let (strategy, hosts) = lists.next().expect("a partition has at least one replica list");
        let tally = Tally::new(level, strategy, local_datacenter, hosts);
        match lists.next() {
            Some((strategy, hosts)) => tally.and(strategy, local_datacenter, hosts),
            None => tally,
        }
    }

    /// Chooses stand-ins for the replicas of `partition` that are down.
    ///
    /// In list order, each gets the first live node clockwise from the partition that is in the same
    /// data center and is not already a replica or a stand-in. `SimpleStrategy` ignores data
    /// centers, so its remaining replicas then get such a node of any data center. A replica gets no
    /// stand-in if no node is left, or if it is not in `ring`. Nodes with the same view of liveness
    /// choose the same stand-ins.
    pub fn stand_ins(
        &self,
        ring: &Ring,
        partition: PartitionId,
        is_alive: impl Fn(HostId) -> bool,
    ) -> Vec<StandIn> {
        let replicas = self.replicas(partition);
        let down = replicas.iter().filter(|host| !is_alive(**host));
        let down = down.filter_map(|host| ring.node(*host));
        let is_simple = |lists: &ReplicaLists| matches!(lists.strategy, Strategy::Simple { .. });
        let may_cross = self.counted(partition).all(is_simple);
        let near = down.clone().map(|absent| (absent, false));
        let remote = down.filter(|_| may_cross).map(|absent| (absent, true));
        let mut chosen: Vec<StandIn> = Vec::new();
        for (absent, is_remote) in near.chain(remote) {
            if chosen.iter().any(|stand_in| stand_in.absent == absent.host) {
                continue;
            }
            let is_free = |host| {
                !replicas.contains(&host) && chosen.iter().all(|stand_in| stand_in.host != host)
            };
            let next = ring.walk_from(partition).find(|node| {
                let is_eligible = is_remote || node.datacenter == absent.datacenter;
                is_eligible && is_free(node.host) && is_alive(node.host)
            });
            chosen.extend(next.map(|node| StandIn {
                absent: absent.host,
                host: node.host,
                is_remote,
            }));
        }
        chosen
    }

    fn goal_lists(&self) -> &ReplicaLists {
        self.lists.last().expect("a placement has at least one set of lists")
    }

    fn held_by(&self, partition: PartitionId) -> ActiveLists {
        self.held_by.get(partition.index()).copied().unwrap_or(ActiveLists { old: 0, new: None })
    }
}

/// A fallback node that accepts a write for a replica that is down (sloppy quorum).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StandIn {
    /// The replica that is down.
    pub absent: HostId,
    /// The fallback node.
    pub host: HostId,
    /// Whether the two are in different data centers.
    pub is_remote: bool,
}

#[cfg(test)]
mod tests;
