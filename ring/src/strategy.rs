//! Cassandra's two replication strategies, which pick replicas from a clockwise walk of the ring.
//!
//! Token-aware drivers compute the same lists from the system tables, so membership and order must
//! match Cassandra's exactly:
//!
//! - `SimpleStrategy` takes the first nodes of the walk.
//! - `NetworkTopologyStrategy` picks replicas for each data center separately. It skips a node
//!   whose rack already has a replica. If the replication factor exceeds the number of racks, the
//!   first such nodes are taken to make up the difference.
//!
//! ```text
//! walk            a/r1 b/r1 x c/r2 d/r1 y e/r2      x, y in another data center
//! RF 3, 2 racks   a    b      c                     one repeat is allowed: 3 − 2
//! RF 2, 2 racks   a           c
//! ```
//!
//! Source: Apache Cassandra, `SimpleStrategy` and `NetworkTopologyStrategy`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Node;

/// A keyspace's replication strategy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Strategy {
    /// One replication factor that ignores data centers and racks.
    Simple {
        /// The number of replicas.
        replication_factor: u8,
    },
    /// A replication factor per data center. A factor of 0 is the same as omitting the data center.
    NetworkTopology(BTreeMap<String, u8>),
}

impl Strategy {
    /// The total number of replicas of a row in all data centers, if there are enough nodes.
    pub fn replication_factor(&self) -> u32 {
        match self {
            Self::Simple { replication_factor } => u32::from(*replication_factor),
            Self::NetworkTopology(factors) => factors.values().copied().map(u32::from).sum(),
        }
    }

    /// Picks the replicas from `walk`, in walk order.
    ///
    /// `walk` must yield each node of `sites` once. If a data center has fewer nodes than its
    /// replication factor, all of them are picked. The number of replicas therefore does not depend
    /// on the start of the walk.
    pub(crate) fn choose<'a>(
        &self,
        sites: &Sites<'a>,
        walk: impl Iterator<Item = &'a Node>,
    ) -> Vec<&'a Node> {
        match self {
            Self::Simple { replication_factor } => {
                walk.take(usize::from(*replication_factor)).collect()
            }
            Self::NetworkTopology(factors) => choose_by_rack(factors, sites, walk),
        }
    }
}

fn choose_by_rack<'a>(
    factors: &BTreeMap<String, u8>,
    sites: &Sites<'a>,
    walk: impl Iterator<Item = &'a Node>,
) -> Vec<&'a Node> {
    let mut shares: BTreeMap<&str, Share> = factors
        .iter()
        .filter_map(|(datacenter, &factor)| {
            let site = sites.0.get(datacenter.as_str())?;
            Some((datacenter.as_str(), Share::new(usize::from(factor), site)))
        })
        .collect();
    let mut left: usize = shares.values().map(|share| share.left).sum();
    let mut replicas = Vec::with_capacity(left);
    for node in walk {
        if left == 0 {
            break;
        }
        if shares.get_mut(node.datacenter.as_str()).is_some_and(|share| share.takes(&node.rack)) {
            replicas.push(node);
            left -= 1;
        }
    }
    replicas
}

/// The nodes and racks of each data center, counting only nodes that own partitions.
pub(crate) struct Sites<'a>(BTreeMap<&'a str, Site<'a>>);

#[derive(Default)]
struct Site<'a> {
    nodes: usize,
    racks: BTreeSet<&'a str>,
}

impl<'a> Sites<'a> {
    pub(crate) fn of(owners: impl Iterator<Item = &'a Node>) -> Self {
        let mut sites: BTreeMap<&str, Site> = BTreeMap::new();
        for node in owners {
            let site = sites.entry(&node.datacenter).or_default();
            site.nodes += 1;
            site.racks.insert(&node.rack);
        }
        Self(sites)
    }

    /// The names of the data centers, in order.
    pub(crate) fn names(&self) -> impl Iterator<Item = &'a str> {
        self.0.keys().copied()
    }
}

/// The replicas that one data center still has to supply during a walk.
struct Share<'a> {
    left: usize,
    /// How many more nodes may come from a rack that already has a replica.
    repeats_left: usize,
    racks: Vec<&'a str>,
}

impl<'a> Share<'a> {
    fn new(factor: usize, site: &Site) -> Self {
        Self {
            left: factor.min(site.nodes),
            repeats_left: factor.saturating_sub(site.racks.len()),
            racks: Vec::new(),
        }
    }

    /// Whether the next node of the walk, which is in `rack`, becomes a replica.
    fn takes(&mut self, rack: &'a str) -> bool {
        if self.left == 0 {
            return false;
        }
        if !self.racks.contains(&rack) {
            self.racks.push(rack);
        } else if self.repeats_left > 0 {
            self.repeats_left -= 1;
        } else {
            return false;
        }
        self.left -= 1;
        true
    }
}
