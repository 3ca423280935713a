//! The consistent hashing ring: the owner of each ring partition at one metadata epoch.
//!
//! A [`Ring`] is immutable. A change of members or owners creates a new ring with a higher epoch,
//! so a reader that holds the old ring keeps a consistent view.
//!
//! ```text
//! partitions    0    1    2    3    4    5
//! owners        a    b    c    a    b    d
//! clockwise from partition 3:  a b d c          each owner once
//! ```
//!
//! Each data center has its own owners, so the nodes of one never displace those of another. A
//! token belongs to only one node, so the k-th data center (counted from 0) uses each partition's
//! end token minus k.
//!
//! The `consistent_hash` crate implements the clockwise walk. Its virtual nodes are placed at the
//! ends of their owners' partitions instead of at hashed positions. [`Placement`](crate::Placement)
//! and [stand-ins](crate::StandIn) walk the ring, and the system tables expose it to drivers.

use std::hash::{Hash, Hasher};

use consistent_hash::{Node as Walker, RingHash, StaticHashRing};

use crate::{HostId, Node, PartitionId, Partitions, Token};

/// Why the given members and owners do not form a valid ring.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum RingError {
    /// The number of partitions is out of range.
    #[error("a ring has 1 to 65535 partitions, not {count}")]
    PartitionCount { count: usize },
    #[error("data centers have different partition counts: {count} and {other}")]
    UnequalPartitions { count: usize, other: usize },
    /// Two members have the same host id.
    #[error("node {host} is listed twice")]
    DuplicateNode { host: HostId },
    #[error("partition {partition} is owned by {host}, which is not a member")]
    UnknownOwner { partition: usize, host: HostId },
}

/// Members, partitions and their owners. Immutable; share it behind an `Arc`.
#[derive(Debug)]
pub struct Ring {
    partitions: Partitions,
    /// Sorted by host id.
    nodes: Vec<Node>,
    /// Indexed by data center, then by partition. Never empty.
    owners: Vec<Vec<HostId>>,
    /// Both its keys and its values are indexes into `nodes`.
    walk: StaticHashRing<'static, u64, usize, EndTokens>,
}

impl Ring {
    /// Creates the ring of `nodes`. `owners[i]` owns partition `i`, regardless of its data center.
    ///
    /// A member may own no partitions. It then holds no replicas and has no tokens.
    ///
    /// # Errors
    /// [`RingError`] if the arguments are inconsistent.
    pub fn new(nodes: Vec<Node>, owners: Vec<HostId>) -> Result<Self, RingError> {
        Self::of_datacenters(nodes, vec![owners])
    }

    /// Like [`Self::new`], but `owners[k][i]` owns partition `i` in the `k`-th data center.
    ///
    /// # Errors
    /// [`RingError`] if the arguments are inconsistent.
    pub fn of_datacenters(
        mut nodes: Vec<Node>,
        owners: Vec<Vec<HostId>>,
    ) -> Result<Self, RingError> {
        let count = owners.first().map_or(0, Vec::len);
        let partitions = Partitions::new(count).ok_or(RingError::PartitionCount { count })?;
        if let Some(other) = owners.iter().map(Vec::len).find(|other| *other != count) {
            return Err(RingError::UnequalPartitions { count, other });
        }
        nodes.sort_unstable_by_key(|node| node.host);
        if let Some(pair) = nodes.windows(2).find(|pair| pair[0].host == pair[1].host) {
            return Err(RingError::DuplicateNode { host: pair[0].host });
        }
        let mut ends = vec![Vec::new(); nodes.len()];
        for (datacenter, owners) in (0..).zip(&owners) {
            for (partition, &host) in partitions.iter().zip(owners) {
                let owner = find(&nodes, host)
                    .ok_or(RingError::UnknownOwner { partition: partition.index(), host })?;
                ends[owner].push(position(partitions.end_of(partition)) - datacenter);
            }
        }
        let walkers: Vec<_> = ends
            .iter()
            .enumerate()
            .filter(|(_, ends)| !ends.is_empty())
            .map(|(node, ends)| Walker { key: node as u64, value: node, quantity: ends.len() })
            .collect();
        let walk = StaticHashRing::new(EndTokens(ends), walkers.into_iter());
        Ok(Self { partitions, nodes, owners, walk })
    }

    /// All members, sorted by host id, including those that own no partitions.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the member with that host id.
    pub fn node(&self, host: HostId) -> Option<&Node> {
        find(&self.nodes, host).map(|node| &self.nodes[node])
    }

    /// The partitioning of the ring.
    pub fn partitions(&self) -> Partitions {
        self.partitions
    }

    /// The partition that holds `token`. Cost: one multiplication.
    pub fn partition_of(&self, token: Token) -> PartitionId {
        self.partitions.partition_of(token)
    }

    /// The last token of `partition`, which drivers see as a token of its owner.
    pub fn end_of(&self, partition: PartitionId) -> Token {
        self.partitions.end_of(partition)
    }

    /// Returns every token with its partition and owner, ordered by partition and data center.
    pub fn tokens(&self) -> impl Iterator<Item = (PartitionId, Token, HostId)> {
        self.partitions.iter().flat_map(|partition| {
            let end = self.end_of(partition);
            let owners = self.owners.iter().map(move |owners| owners[partition.index()]);
            (0..).zip(owners).map(move |(datacenter, owner)| {
                (partition, Token::new(end.value() - datacenter), owner)
            })
        })
    }

    /// The node's tokens as drivers see them, ascending.
    pub fn tokens_of(&self, host: HostId) -> Vec<Token> {
        self.tokens().filter(|(_, _, owner)| *owner == host).map(|(_, token, _)| token).collect()
    }

    /// Returns each owner once, in clockwise order, starting with the owners of `partition`.
    pub fn walk_from(&self, partition: PartitionId) -> impl Iterator<Item = &Node> {
        let last_datacenter = self.owners.len() as u64 - 1;
        self.walk
            .calc_candidates(&(position(self.end_of(partition)) - last_datacenter))
            .map(|walker| &self.nodes[walker.value])
    }
}

/// Returns the index of `host` in `nodes`, which must be sorted by host id.
fn find(nodes: &[Node], host: HostId) -> Option<usize> {
    nodes.binary_search_by_key(&host, |node| node.host).ok()
}

/// The token's distance from [`Token::MIN`].
fn position(token: Token) -> u64 {
    Token::MIN.distance_to(token)
}

/// A [`RingHash`] that does not hash. It places each virtual node at the end of a partition, and
/// uses an item's value as its position.
///
/// Holds the end positions, indexed by node and then by virtual node.
#[derive(Debug)]
struct EndTokens(Vec<Vec<u64>>);

impl RingHash for EndTokens {
    fn hash_item<T: Hash>(&self, item: &T) -> u64 {
        let mut hasher = Verbatim::default();
        item.hash(&mut hasher);
        hasher.finish()
    }

    fn hash_vnode<K: Hash>(&self, node: &K, sequence: usize) -> u64 {
        let node = usize::try_from(self.hash_item(node)).expect("nodes are numbered by usize");
        self.0[node][sequence]
    }
}

/// An identity hasher for `u64`, which is the type of all node keys and positions.
#[derive(Default)]
struct Verbatim(u64);

impl Hasher for Verbatim {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("keys and items of the ring are u64");
    }

    fn write_u64(&mut self, value: u64) {
        self.0 = value;
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn host(number: usize) -> HostId {
        HostId(Uuid::from_u128(number as u128))
    }

    fn node(number: usize) -> Node {
        Node { host: host(number), datacenter: "dc".to_owned(), rack: "r".to_owned() }
    }

    fn ring(nodes: usize, owners: &[usize]) -> Ring {
        let nodes = (0..nodes).map(node).rev().collect();
        Ring::new(nodes, owners.iter().map(|&owner| host(owner)).collect()).unwrap()
    }

    fn is_shared<T: Send + Sync>(_: &T) {}

    #[test]
    fn a_ring_reports_owners_and_tokens() {
        let ring = ring(4, &[2, 0, 2, 1]);
        is_shared(&ring);
        assert_eq!(ring.nodes(), (0..4).map(node).collect::<Vec<_>>());
        assert_eq!(ring.node(host(3)), Some(&node(3)));
        assert_eq!(ring.node(host(4)), None);
        assert_eq!(ring.tokens_of(host(2)), [-(1 << 62) - 1, (1 << 62) - 1].map(Token::new));
        assert_eq!(ring.tokens_of(host(1)), [Token::MAX]);
        assert_eq!(ring.tokens_of(host(3)), []);
        let owners: Vec<_> = ring.tokens().map(|(_, _, owner)| owner).collect();
        assert_eq!(owners, [2, 0, 2, 1].map(host));
    }

    #[test]
    fn each_data_center_has_owners_and_tokens_of_its_own() {
        let owners = [[0, 1], [2, 3]].map(|owners| owners.map(host).to_vec()).to_vec();
        let ring = Ring::of_datacenters((0..4).map(node).collect(), owners).unwrap();
        assert_eq!(ring.tokens_of(host(0)), [Token::new(-1)]);
        assert_eq!(ring.tokens_of(host(2)), [Token::new(-2)]);
        assert_eq!(ring.tokens_of(host(3)), [Token::new(i64::MAX - 1)]);
        let first = ring.partition_of(Token::MIN);
        let walked: Vec<_> = ring.walk_from(first).map(|node| node.host).collect();
        assert_eq!(walked, [2, 0, 3, 1].map(host));
    }

    #[test]
    fn contradictions_are_refused() {
        let error = |nodes: Vec<Node>, owners| Ring::new(nodes, owners).unwrap_err();
        assert_eq!(error(vec![node(1)], vec![]), RingError::PartitionCount { count: 0 });
        let unequal = vec![vec![host(1)], vec![host(1); 2]];
        assert_eq!(
            Ring::of_datacenters(vec![node(1)], unequal).unwrap_err(),
            RingError::UnequalPartitions { count: 1, other: 2 }
        );
        let many = vec![host(1); 65_536];
        assert_eq!(error(vec![node(1)], many), RingError::PartitionCount { count: 65_536 });
        let twice = vec![node(1), node(2), node(1)];
        assert_eq!(error(twice, vec![host(1)]), RingError::DuplicateNode { host: host(1) });
        assert_eq!(
            error(vec![node(1)], vec![host(1), host(2)]),
            RingError::UnknownOwner { partition: 1, host: host(2) }
        );
    }

    proptest! {
        #[test]
        fn a_walk_meets_each_owner_once_in_ring_order(
            owners in vec(0..12_usize, 1..40), token: i64,
        ) {
            let ring = ring(12, &owners);
            let partition = ring.partition_of(Token::new(token));

            let start = owners
                .iter()
                .enumerate()
                .position(|(number, _)| {
                    let number = u16::try_from(number).unwrap();
                    ring.end_of(ring.partitions().numbered(number).unwrap()).value() >= token
                })
                .unwrap();
            let mut clockwise = Vec::new();
            for step in 0..owners.len() {
                let owner = host(owners[(start + step) % owners.len()]);
                if !clockwise.contains(&owner) {
                    clockwise.push(owner);
                }
            }

            let walked: Vec<_> = ring.walk_from(partition).map(|node| node.host).collect();
            prop_assert_eq!(walked, clockwise);
        }
    }
}
