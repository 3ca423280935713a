use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, proptest};
use uuid::Uuid;

use super::*;
use crate::{ReplicaLists, Ring, Strategy};

/// One data center. A node's number is its index, and a node that has left has the weight 0.
#[derive(Clone)]
struct Cluster {
    nodes: Vec<Node>,
    weights: BTreeMap<HostId, u16>,
    owners: Vec<Option<HostId>>,
    factor: u8,
}

fn network(factor: u8) -> Strategy {
    Strategy::NetworkTopology([("dc".to_owned(), factor)].into())
}

impl Cluster {
    fn new(racks: impl Iterator<Item = usize>, partitions: usize, factor: u8) -> Self {
        let owners = vec![None; partitions];
        let mut cluster = Self { nodes: Vec::new(), weights: BTreeMap::new(), owners, factor };
        racks.for_each(|rack| cluster.register(rack));
        cluster.weighed(0, 100)
    }

    fn register(&mut self, rack: usize) {
        let host = HostId(Uuid::from_u128(self.nodes.len() as u128));
        self.nodes.push(Node { host, datacenter: "dc".to_owned(), rack: format!("r{rack}") });
        self.weights.insert(host, 100);
    }

    fn joined(&self, rack: usize, weight: u16) -> Self {
        let mut next = self.clone();
        next.register(rack);
        next.weighed(self.nodes.len(), weight)
    }

    fn weighed(&self, node: usize, weight: u16) -> Self {
        let mut next = self.clone();
        let change = RingChange {
            nodes: &self.nodes,
            changed: self.nodes[node].host,
            current: &self.owners,
            planned: &self.owners,
            has_data: true,
            factor: self.factor.into(),
        };
        next.weights.insert(change.changed, weight);
        let owners = claim_replicas(&change, |host| next.weights[&host]).unwrap();
        next.owners = owners.into_iter().map(Some).collect();
        next
    }

    /// Returns the replica sets that requests and drivers use.
    fn sets(&self, strategy: &Strategy) -> Vec<Vec<HostId>> {
        let owners = self.owners.iter().flatten().copied().collect();
        let ring = Ring::new(self.nodes.clone(), owners).unwrap();
        let lists = ReplicaLists::new(&ring, strategy.clone());
        ring.partitions().iter().map(|partition| lists.replicas(partition).to_vec()).collect()
    }

    /// Returns the replicas that a change of `node` copies, in percent of the minimum.
    fn copied(&self, next: &Self, node: usize, strategy: &Strategy) -> usize {
        let before = self.sets(strategy);
        let after = next.sets(strategy);
        let host = next.nodes[node].host;
        let held = |sets: &[Vec<HostId>]| sets.iter().filter(|set| set.contains(&host)).count();
        let pairs = before.iter().zip(&after);
        let copies = pairs.flat_map(|(old, new)| new.iter().filter(|host| !old.contains(host)));
        100 * copies.count() / held(&before).abs_diff(held(&after))
    }

    /// Returns the highest load per weight, in percent of the lowest of the same rack.
    fn unevenness(&self, strategy: &Strategy) -> usize {
        let replicas = self.sets(strategy).concat();
        let mut racks: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for node in &self.nodes {
            let held = replicas.iter().filter(|host| **host == node.host).count();
            let load = (held * 10_000).checked_div(self.weights[&node.host].into());
            racks.entry(&node.rack).or_default().extend(load);
        }
        let percent = |loads: &Vec<usize>| Some(100 * loads.iter().max()? / loads.iter().min()?);
        racks.values().filter_map(percent).max().unwrap()
    }

    /// Returns this cluster with the ring that balances ring partitions.
    fn of_earlier_release(mut self) -> Self {
        let owners =
            claim_by_weight(&self.nodes, |_| 1, &vec![None; self.owners.len()], 3).unwrap();
        self.owners = owners.into_iter().map(Some).collect();
        self
    }
}

/// Grows a cluster to ten nodes, and then lets the fifth leave. Returns the worst
/// [`Cluster::copied`] and [`Cluster::unevenness`] of all steps.
fn worst_step(racks: usize, factor: u8, strategy: &Strategy) -> (usize, usize) {
    let mut cluster = Cluster::new((0..factor.into()).map(|node: usize| node % racks), 256, factor);
    let mut copied = 0;
    let mut uneven = 0;
    for node in (cluster.nodes.len()..10).chain([4]) {
        let joins = node == cluster.nodes.len();
        let next = if joins { cluster.joined(node % racks, 100) } else { cluster.weighed(node, 0) };
        copied = copied.max(cluster.copied(&next, node, strategy));
        uneven = uneven.max(next.unevenness(strategy));
        cluster = next;
    }
    println!("{racks} racks, claimed for {factor}, {strategy:?}: {copied} %, {uneven} %");
    (copied, uneven)
}

#[test]
fn joins_and_decommissions_copy_little_and_keep_each_rack_even() {
    for racks in 1..=5 {
        for factor in [2, 3, 5] {
            let (copied, uneven) = worst_step(racks, factor, &network(factor));
            assert!(copied <= 125 && uneven <= 115);
        }
    }
}

#[test]
fn other_strategies_cost_more_except_in_three_racks() {
    let simple = Strategy::Simple { replication_factor: 3 };
    for racks in 2..=5 {
        for strategy in [simple.clone(), network(1), network(2), network(5)] {
            let (copied, uneven) = worst_step(racks, 3, &strategy);
            let limit = if racks == 3 { 115 } else { 175 };
            assert!(copied <= limit && uneven <= limit);
        }
    }
}

#[test]
fn replicas_are_proportional_to_weights() {
    for racks in 2..=5 {
        let even = Cluster::new((0..10).map(|node| node % racks), 256, 3);
        let changes = [
            (10, even.joined(1, 200)),
            (10, even.joined(1, 50)),
            (2, even.weighed(2, 200)),
            (2, even.weighed(2, 50)),
        ];
        for (node, next) in changes {
            let copied = even.copied(&next, node, &network(3));
            let uneven = next.unevenness(&network(3));
            assert!(copied <= 125 && uneven <= 120, "{racks} racks: {copied} %, {uneven} %");
        }
    }
}

#[test]
fn the_ring_of_an_earlier_release_becomes_even_as_it_grows() {
    let mut cluster = Cluster::new((0..7).map(|node| node % 3), 256, 3).of_earlier_release();
    assert!(cluster.unevenness(&network(3)) > 140);
    for node in 7..15 {
        let next = cluster.joined(node % 3, 100);
        assert!(cluster.copied(&next, node, &network(3)) <= 125);
        cluster = next;
    }
    assert!(cluster.unevenness(&network(3)) <= 140, "{}", cluster.unevenness(&network(3)));
}

#[test]
fn a_join_among_500_nodes_copies_little() {
    let new = Cluster::new((0..500).map(|node| node % 3), 8_192, 3);
    for cluster in [new.clone().of_earlier_release(), new] {
        let next = cluster.joined(2, 100);
        let copied = cluster.copied(&next, 500, &network(3));
        println!("copied {copied} % of the minimum");
        assert!(copied <= 125);
        assert!(next.unevenness(&network(3)) <= cluster.unevenness(&network(3)).max(115));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn the_sets_of_the_search_are_those_of_the_strategy(
        racks in vec(0..5_usize, 8), owners in vec(0..8_usize, 1..40), factor in 1..7_u8,
    ) {
        let mut cluster = Cluster::new(racks.iter().copied(), 8, factor);
        cluster.owners = owners.iter().map(|&node| Some(cluster.nodes[node].host)).collect();
        let rule = RackRule::new(&racks, owners.iter().copied(), factor.into());
        let sets = rule.sets(&owners.into_iter().map(Some).collect::<Vec<_>>());
        let hosts =
            |set: &ReplicaSet| set.iter().map(|replica| cluster.nodes[replica.node].host).collect();
        let sets: Vec<Vec<HostId>> = sets.iter().map(hosts).collect();
        assert_eq!(sets, cluster.sets(&network(factor)));
    }

    #[test]
    fn every_change_keeps_the_invariants(
        changes in vec((any::<bool>(), 0..6_usize, 0..4_usize), 1..8),
        partitions in 14..70_usize,
        factor in 1..5_u8,
    ) {
        // The first five nodes stay, so there are always several racks and enough nodes.
        let mut cluster = Cluster::new((0..6).map(|node| node % 2), partitions, factor);
        for (joins, number, weight) in changes {
            let weight = [0, 1, 100, u16::MAX][weight];
            let count = cluster.nodes.len();
            let node = if joins { count } else { 5 + number % (count - 5) };
            let next =
                if joins { cluster.joined(number, weight) } else { cluster.weighed(node, weight) };
            for (host, weight) in &next.weights {
                assert_eq!(next.owners.contains(&Some(*host)), *weight > 0);
            }
            let changed = Some(next.nodes[node].host);
            for (at, (old, new)) in cluster.owners.iter().zip(&next.owners).enumerate() {
                let is_open = *old == changed || *old == cluster.owners[(at + 1) % partitions];
                assert!(old == new || *new == changed || is_open);
            }
            cluster = next;
        }
    }
}
