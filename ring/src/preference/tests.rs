use std::collections::BTreeMap;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::strategy::Strategy as Generator;
use types::Consistency::{All, One, Quorum};
use uuid::Uuid;

use super::*;
use crate::{Partitions, Strategy};

fn host(number: usize) -> HostId {
    HostId(Uuid::from_u128(number as u128))
}

fn hosts(numbers: &[usize]) -> Vec<HostId> {
    numbers.iter().copied().map(host).collect()
}

/// Builds a ring in which node `i` has the data center and rack `places[i]`.
fn ring(places: &[(usize, usize)], owners: &[usize]) -> Ring {
    let nodes = places
        .iter()
        .enumerate()
        .map(|(number, (datacenter, rack))| Node {
            host: host(number),
            datacenter: format!("dc{datacenter}"),
            rack: format!("r{rack}"),
        })
        .collect();
    Ring::new(nodes, hosts(owners)).unwrap()
}

fn simple(replication_factor: u8) -> Strategy {
    Strategy::Simple { replication_factor }
}

fn per_datacenter(factors: &[(usize, u8)]) -> Strategy {
    let name = |(datacenter, factor): &(usize, u8)| (format!("dc{datacenter}"), *factor);
    Strategy::NetworkTopology(factors.iter().map(name).collect())
}

/// Oracle: finds a token's replicas as Cassandra does, by walking the sorted list of all tokens.
fn cassandra(ring: &Ring, strategy: &Strategy, token: Token) -> Vec<HostId> {
    let mut tokens: Vec<(Token, &Node)> = ring
        .nodes()
        .iter()
        .flat_map(|node| ring.tokens_of(node.host).into_iter().map(move |token| (token, node)))
        .collect();
    tokens.sort();
    let start = tokens.iter().position(|(end, _)| *end >= token).unwrap();
    tokens.rotate_left(start);

    let mut chosen: Vec<HostId> = Vec::new();
    match strategy {
        Strategy::Simple { replication_factor } => {
            for (_, node) in tokens {
                if chosen.len() < usize::from(*replication_factor) && !chosen.contains(&node.host) {
                    chosen.push(node.host);
                }
            }
        }
        Strategy::NetworkTopology(factors) => {
            // Per data center: replicas still wanted, repeats of a rack still allowed.
            let mut wanted: BTreeMap<&str, (isize, isize)> = BTreeMap::new();
            for (datacenter, factor) in factors {
                let there = |node: &&Node| &node.datacenter == datacenter;
                let mut nodes: Vec<HostId> =
                    tokens.iter().map(|(_, node)| *node).filter(there).map(|n| n.host).collect();
                nodes.sort();
                nodes.dedup();
                let mut racks: Vec<&str> = tokens
                    .iter()
                    .map(|(_, node)| *node)
                    .filter(there)
                    .map(|node| node.rack.as_str())
                    .collect();
                racks.sort_unstable();
                racks.dedup();
                let factor = isize::from(*factor);
                let nodes = isize::try_from(nodes.len()).unwrap();
                let racks = isize::try_from(racks.len()).unwrap();
                wanted.insert(datacenter, (factor.min(nodes), factor - racks));
            }
            let mut seen: Vec<(&str, &str)> = Vec::new();
            for (_, node) in tokens {
                let Some((left, repeats)) = wanted.get_mut(node.datacenter.as_str()) else {
                    continue;
                };
                if *left == 0 || chosen.contains(&node.host) {
                    continue;
                }
                let rack = (node.datacenter.as_str(), node.rack.as_str());
                if seen.contains(&rack) {
                    if *repeats <= 0 {
                        continue;
                    }
                    *repeats -= 1;
                } else {
                    seen.push(rack);
                }
                *left -= 1;
                chosen.push(node.host);
            }
        }
    }
    chosen
}

/// The replica lists for three owners, and the lists after a fourth owner joins.
fn two_lists() -> [Arc<ReplicaLists>; 2] {
    let places = [(1, 1); 4];
    let lists = |owners: &[usize]| Arc::new(ReplicaLists::new(&ring(&places, owners), simple(3)));
    [lists(&[0, 1, 2, 0, 1, 2]), lists(&[0, 1, 3, 0, 1, 2])]
}

#[test]
fn lowering_the_replication_factor_needs_a_majority_of_the_remaining_replicas() {
    let ring = ring(&[(1, 1); 4], &[0, 1, 2, 0, 1, 2]);
    let lists = |factor| Arc::new(ReplicaLists::new(&ring, simple(factor)));
    let is_covered = |from, to, by: &[usize]| {
        let partitions = ring
            .partitions()
            .iter()
            .map(|partition| (partition, ActiveLists { old: 0, new: Some(1) }));
        let placement = Placement::of_moving(vec![lists(from), lists(to)], partitions);
        let first = ring.partitions().iter().next().unwrap();
        placement.is_covered(first, |replica| by.iter().any(|node| host(*node) == replica))
    };
    assert!(is_covered(2, 3, &[]) && is_covered(3, 3, &[]), "no fewer than before");
    assert!(!is_covered(3, 2, &[0]) && is_covered(3, 2, &[0, 1]));
    assert!(!is_covered(3, 1, &[1, 2]) && is_covered(3, 1, &[0]));
}

#[test]
fn while_a_partition_moves_both_lists_count() {
    let [old, new] = two_lists();
    let partitions = Partitions::new(6).unwrap();
    let held_by = |partition: PartitionId| ActiveLists {
        old: u8::from(partition.index() == 5),
        new: (partition.index() == 0).then_some(1),
    };
    let placement = Placement::of_moving(
        vec![old, new],
        partitions.iter().map(|partition| (partition, held_by(partition))),
    );
    let [first, second, .., last] = partitions.iter().collect::<Vec<_>>()[..] else { panic!() };
    assert_eq!(placement.replicas(first), hosts(&[0, 1, 2, 3]));
    assert_eq!(
        (placement.old(first), placement.goal(first)),
        (&hosts(&[0, 1, 2])[..], &hosts(&[0, 1, 3])[..])
    );
    assert!(placement.is_moving(first) && !placement.is_moving(second));
    assert_eq!(placement.replicas(second), hosts(&[1, 2, 0]));
    assert_eq!(placement.goal(second), hosts(&[1, 3, 0]));
    assert_eq!(placement.replicas(last), placement.goal(last));

    let met_by = |level, nodes: &[usize]| {
        let mut tally = placement.tally(first, level, "dc1", &[]);
        for node in nodes {
            tally.acknowledge(host(*node));
        }
        tally.is_met()
    };
    assert!(met_by(One, &[0]) && !met_by(One, &[2]) && met_by(One, &[2, 3]));
    assert!(met_by(Quorum, &[0, 1]) && !met_by(Quorum, &[0, 2]) && met_by(Quorum, &[0, 2, 3]));
    assert!(!met_by(All, &[0, 1, 2]) && met_by(All, &[0, 1, 2, 3]));

    let stand_in = StandIn { absent: host(2), host: host(9), is_remote: false };
    let mut tally = placement.tally(first, Quorum, "dc1", &[stand_in]);
    assert!(tally.acknowledge(host(0)) && tally.acknowledge(host(9)));
    assert_eq!((tally.received(), tally.required(), tally.is_met()), (1, 2, false));
    let dead = |dead: &'static [usize]| move |node| !hosts(dead).contains(&node);
    assert!(tally.check_alive(dead(&[2])).is_ok() && tally.check_alive(dead(&[1, 3])).is_err());
}

#[test]
fn replicas_spread_over_racks_before_a_rack_gets_a_second_one() {
    // Nodes 0, 1 and 3 are in rack 1, and nodes 2 and 4 are in rack 2.
    let ring = ring(&[(1, 1), (1, 1), (1, 2), (1, 1), (1, 2)], &[0, 1, 2, 3, 4]);
    let replicas = |factor, partition| {
        let partition = ring.partitions().numbered(partition).unwrap();
        Placement::new(&ring, per_datacenter(&[(1, factor)])).replicas(partition).to_vec()
    };
    assert_eq!(replicas(2, 0), hosts(&[0, 2]), "node 1 shares the rack of node 0");
    assert_eq!(replicas(3, 0), hosts(&[0, 1, 2]), "three replicas must repeat a rack");
    assert_eq!(replicas(3, 2), hosts(&[2, 3, 4]));
}

#[test]
fn a_placement_knows_the_data_center_of_each_replica() {
    let ring = ring(&[(1, 1), (2, 1), (1, 1)], &[0, 1, 2]);
    let placement = Placement::new(&ring, simple(2));
    let partition = ring.partitions().numbered(1).unwrap();
    let located: Vec<_> = placement.counted(partition).next().unwrap().located(partition).collect();
    assert_eq!(located, [(host(1), "dc2"), (host(2), "dc1")]);
    assert_eq!(placement.strategy(), &simple(2));
}

#[test]
fn only_simple_strategy_takes_remote_stand_ins_and_local_levels_do_not_count_them() {
    //           0       1       2       3       4       5
    let places = [(1, 1), (1, 1), (2, 1), (1, 1), (2, 1), (1, 1)];
    let ring = ring(&places, &[0, 1, 2, 3, 4, 5]);
    let first = ring.partitions().numbered(0).unwrap();
    let is_alive = |node| hosts(&[0, 4]).contains(&node);
    let by_datacenter = Placement::new(&ring, per_datacenter(&[(1, 2)]));
    assert_eq!(by_datacenter.stand_ins(&ring, first, is_alive), []);
    let placement = Placement::new(&ring, simple(2));
    let stand_ins = placement.stand_ins(&ring, first, is_alive);
    assert_eq!(stand_ins, [StandIn { absent: host(1), host: host(4), is_remote: true }]);
    let is_available = |level, local| {
        placement.tally(first, level, local, &stand_ins).check_alive(is_alive).is_ok()
    };
    assert!(is_available(Quorum, "dc1"));
    assert!(!is_available(Consistency::LocalQuorum, "dc1"));
    assert!(!is_available(Consistency::LocalOne, "dc2"));
}

fn strategies() -> impl Generator<Value = Strategy> {
    prop_oneof![
        (1..6_u8).prop_map(simple),
        btree_map((0..4_usize).prop_map(|number| format!("dc{number}")), 0..6_u8, 1..4)
            .prop_map(Strategy::NetworkTopology),
    ]
}

/// Up to 12 nodes in up to 3 data centers and 4 racks, and up to 60 partitions with any owners.
fn rings() -> impl Generator<Value = Ring> {
    vec((0..3_usize, 0..4_usize), 1..12).prop_flat_map(|places| {
        let owners = vec(0..places.len(), 1..60);
        owners.prop_map(move |owners| ring(&places, &owners))
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1024))]

    #[test]
    fn replica_lists_match_cassandra(ring in rings(), strategy in strategies(), token: i64) {
        let placement = Placement::new(&ring, strategy.clone());
        for partition in ring.partitions().iter() {
            let expected = cassandra(&ring, &strategy, ring.end_of(partition));
            prop_assert_eq!(placement.replicas(partition), expected);
        }
        let token = Token::new(token);
        let expected = cassandra(&ring, &strategy, token);
        prop_assert_eq!(placement.replicas(ring.partition_of(token)), expected);
    }

    #[test]
    fn stand_ins_are_live_non_replicas_and_come_from_the_same_data_center_first(
        ring in rings(), replication_factor in 1..5_u8, dead in vec(0..12_usize, 0..8),
    ) {
        let placement = Placement::new(&ring, simple(replication_factor));
        let is_alive = |node: HostId| !hosts(&dead).contains(&node);
        let datacenter = |node: HostId| &ring.node(node).unwrap().datacenter;
        for partition in ring.partitions().iter() {
            let replicas = placement.replicas(partition);
            let mut spare: Vec<HostId> = cassandra(&ring, &simple(u8::MAX), ring.end_of(partition))
                .into_iter()
                .filter(|node| is_alive(*node) && !replicas.contains(node))
                .collect();
            let mut expected = Vec::new();
            let mut remaining = Vec::new();
            for &absent in replicas.iter().filter(|node| !is_alive(**node)) {
                match spare.iter().position(|node| datacenter(*node) == datacenter(absent)) {
                    Some(at) => {
                        expected.push(StandIn { absent, host: spare.remove(at), is_remote: false });
                    }
                    None => remaining.push(absent),
                }
            }
            let remote = remaining.into_iter().zip(spare);
            expected.extend(remote.map(|(absent, host)| StandIn { absent, host, is_remote: true }));
            prop_assert_eq!(placement.stand_ins(&ring, partition, is_alive), expected);
        }
    }
}
