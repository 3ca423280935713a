use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use uuid::Uuid;

use super::*;

fn node(number: usize, datacenter: usize, rack: usize) -> Node {
    Node {
        host: HostId(Uuid::from_u128(number as u128)),
        datacenter: format!("dc{datacenter}"),
        rack: format!("r{rack}"),
    }
}

/// Nodes `0..count`, distributed round-robin over `racks` racks of one data center.
fn cluster(count: usize, racks: usize) -> Vec<Node> {
    (0..count).map(|number| node(number, 1, number % racks)).collect()
}

fn claim(
    nodes: &[Node],
    current: &[Option<HostId>],
    spread: usize,
) -> Result<Vec<HostId>, ClaimError> {
    claim_by_weight(nodes, |_| 1, current, spread)
}

fn fresh(nodes: &[Node], partitions: usize, spread: usize) -> Vec<HostId> {
    claim(nodes, &vec![None; partitions], spread).unwrap()
}

fn change(nodes: &[Node], current: &[HostId], spread: usize) -> Vec<HostId> {
    let current: Vec<_> = current.iter().copied().map(Some).collect();
    claim(nodes, &current, spread).unwrap()
}

fn moved(before: &[HostId], after: &[HostId]) -> usize {
    before.iter().zip(after).filter(|(before, after)| before != after).count()
}

/// Owners as letters, for small clusters.
fn letters(owners: &[HostId]) -> String {
    owners.iter().map(|host| char::from(b'a' + host.0.as_bytes()[15])).collect()
}

/// Counts the windows of `spread` partitions in which an owner repeats.
fn repeats(owners: &[HostId], spread: usize, is_closed: bool) -> usize {
    let size = owners.len();
    let starts = if is_closed { size } else { (size + 1).saturating_sub(spread) };
    let has_repeat = |start: &usize| {
        let mut window: Vec<_> = (0..spread).map(|step| owners[(start + step) % size]).collect();
        window.sort();
        window.windows(2).any(|pair| pair[0] == pair[1])
    };
    (0..starts).filter(has_repeat).count()
}

/// Asserts the invariants in the module documentation.
fn assert_lawful(nodes: &[Node], owners: &[HostId], spread: usize) {
    let partitions = owners.len();
    let count = nodes.len();
    for node in nodes {
        let owned = owners.iter().filter(|owner| **owner == node.host).count();
        assert!(owned == partitions / count || owned == partitions.div_ceil(count));
    }

    if count > spread {
        let each = partitions.div_ceil(count);
        let apart = (1..=spread).rev().find(|apart| apart * each <= partitions).unwrap_or(1);
        assert!(apart == spread || partitions < spread * (spread + 1));
        assert_eq!(repeats(owners, apart, true), 0, "owners repeat");
    } else {
        let is_closed = partitions.is_multiple_of(count);
        assert_eq!(repeats(owners, count, is_closed), 0, "owners repeat");
    }
}

/// Up to three data centers of unequal size, each with up to four racks of unequal size.
fn clusters() -> impl Strategy<Value = Vec<Node>> {
    vec(vec(0..5_usize, 1..=4), 1..=3).prop_map(|datacenters| {
        let mut nodes = Vec::new();
        for (datacenter, racks) in datacenters.into_iter().enumerate() {
            for (rack, size) in racks.into_iter().enumerate() {
                for _ in 0..size {
                    // Make the order of host ids independent of the racks.
                    nodes.push(node(nodes.len() * 37 % 101, datacenter, rack));
                }
            }
        }
        if nodes.is_empty() {
            nodes.push(node(0, 0, 0));
        }
        nodes
    })
}

/// Up to five racks of equal size in one data center, as in a typical deployment.
fn even_clusters() -> impl Strategy<Value = Vec<Node>> {
    (1..=5_usize, 1..=4_usize).prop_map(|(racks, each)| cluster(racks * each, racks))
}

/// A node joins in one of the racks, or one of the nodes leaves.
#[derive(Debug, Clone)]
enum Change {
    Join { like: Index },
    Leave { which: Index },
}

fn changes() -> impl Strategy<Value = Vec<Change>> {
    let join = any::<Index>().prop_map(|like| Change::Join { like });
    let leave = any::<Index>().prop_map(|which| Change::Leave { which });
    vec(prop_oneof![join, leave], 0..6)
}

fn apply(change: &Change, nodes: &mut Vec<Node>) {
    match change {
        Change::Join { like } => {
            let like = &nodes[like.index(nodes.len())];
            let number = 1_000 + nodes.iter().map(|node| node.host.0.as_u128()).max().unwrap();
            nodes.push(Node { host: HostId(Uuid::from_u128(number)), ..like.clone() });
        }
        Change::Leave { which } => {
            if nodes.len() > 1 {
                nodes.remove(which.index(nodes.len()));
            }
        }
    }
}

#[test]
fn small_claims_match_the_expected_layouts() {
    assert_eq!(letters(&fresh(&cluster(3, 1), 12, 3)), "abcabcabcabc");
    // 3 does not divide 13, so the windows across the wraparound are exempt.
    assert_eq!(letters(&fresh(&cluster(3, 3), 13, 3)), "abcabcabcabca");
    assert_eq!(letters(&fresh(&cluster(2, 1), 5, 3)), "ababa");
    assert_eq!(letters(&fresh(&cluster(1, 1), 4, 3)), "aaaa");
    assert_eq!(letters(&fresh(&cluster(5, 1), 3, 3)), "abc");
    // Racks {a, c, e} and {b, d, f} alternate.
    assert_eq!(letters(&fresh(&cluster(6, 2), 12, 3)), "abcdefabcdef");
}

#[test]
fn the_example_in_the_module_comment_is_correct() {
    let four = fresh(&cluster(4, 1), 20, 3);
    assert_eq!(letters(&four), "abcdabcdabcdabcdabcd");
    let five = change(&cluster(5, 1), &four, 3);
    assert_eq!(letters(&five), "ebcdaecdabedabceabcd");
    assert_eq!(change(&cluster(4, 1), &five, 3), four);
}

#[test]
fn empty_and_duplicate_node_lists_are_refused() {
    assert_eq!(claim(&[], &[None], 3), Err(ClaimError::NoNodes));
    let twice = [node(1, 1, 1), node(2, 1, 1), node(1, 2, 2)];
    assert_eq!(claim(&twice, &[None], 3), Err(ClaimError::DuplicateNode { host: twice[0].host }));
    assert_eq!(claim(&cluster(3, 1), &[], 3), Ok(vec![]));
    assert_eq!(fresh(&cluster(3, 1), 6, 0), fresh(&cluster(3, 1), 6, 1));
}

#[test]
fn a_join_moves_only_what_the_new_node_takes() {
    for spread in 2..=6 {
        for count in spread + 1..=40 {
            let before = fresh(&cluster(count, 1), 256, spread);
            let after = change(&cluster(count + 1, 1), &before, spread);
            assert_eq!(moved(&before, &after), 256 / (count + 1), "{spread} {count}");
            // When the node leaves again, only its partitions move.
            let back = change(&cluster(count, 1), &after, spread);
            assert_eq!(moved(&after, &back), 256 / (count + 1), "{spread} {count}");
        }
    }
}

#[test]
fn a_fourth_node_takes_little_more_than_its_share_from_three() {
    for partitions in [64, 100, 128, 256, 512, 1024] {
        let before = fresh(&cluster(3, 1), partitions, 3);
        let after = change(&cluster(4, 1), &before, 3);
        assert_lawful(&cluster(4, 1), &after, 3);
        let share = partitions / 4;
        assert!(moved(&before, &after) <= share + share / 8 + 1, "{partitions}");
    }
}

#[test]
fn large_clusters_are_claimed_at_once() {
    let hundred = cluster(100, 4);
    let before = fresh(&hundred, 1024, 3);
    assert_lawful(&hundred, &before, 3);
    let after = change(&hundred[..99], &before, 3);
    assert_lawful(&hundred[..99], &after, 3);
    assert!(moved(&before, &after) <= 2 * 11);
}

#[test]
fn heavier_nodes_own_more_as_far_as_replica_spread_allows() {
    let nodes = cluster(4, 1);
    let owned = |weights: [u16; 4], spread| {
        let weight =
            |host: HostId| weights[nodes.iter().position(|node| node.host == host).unwrap()];
        let owners = claim_by_weight(&nodes, weight, &[None; 256], spread).unwrap();
        for row in owners.windows(spread) {
            assert_eq!(row.iter().collect::<std::collections::BTreeSet<_>>().len(), spread);
        }
        nodes
            .iter()
            .map(|member| owners.iter().filter(|owner| **owner == member.host).count())
            .collect::<Vec<_>>()
    };
    assert_eq!(owned([100; 4], 3), [64, 64, 64, 64]);
    assert_eq!(owned([100, 100, 200, 200], 2), [43, 43, 85, 85]);
    // With a spread of 3, a node can own at most a third of the partitions.
    assert_eq!(owned([100, 100, 100, 900], 3), [57, 57, 57, 85]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(192))]

    #[test]
    fn claims_keep_the_invariants_through_all_changes(
        mut nodes in prop_oneof![clusters(), even_clusters()],
        changes in changes(),
        partitions in prop_oneof![1..300_usize, select(vec![64_usize, 128, 256])],
        spread in 1..=4_usize,
    ) {
        let mut owners = fresh(&nodes, partitions, spread);
        assert_lawful(&nodes, &owners, spread);
        for step in &changes {
            apply(step, &mut nodes);
            owners = change(&nodes, &owners, spread);
            assert_lawful(&nodes, &owners, spread);
        }
        prop_assert_eq!(change(&nodes, &owners, spread), owners, "nothing has changed");
    }

    #[test]
    fn any_initial_ownership_yields_a_valid_claim(
        nodes in prop_oneof![clusters(), even_clusters()],
        owners in vec(0..80_usize, 1..200),
        spread in 1..=4_usize,
    ) {
        // Numbers without a node represent former members, or partitions without an owner.
        let current: Vec<_> = owners
            .iter()
            .map(|&number| (number < 70).then(|| node(number, 0, 0).host))
            .collect();
        assert_lawful(&nodes, &claim(&nodes, &current, spread).unwrap(), spread);
    }

    #[test]
    fn the_order_of_the_nodes_does_not_matter(
        (nodes, shuffled) in clusters()
            .prop_flat_map(|nodes| (Just(nodes.clone()), Just(nodes).prop_shuffle())),
        current in vec(proptest::option::of(0..40_usize), 1..100),
    ) {
        let current: Vec<_> =
            current.iter().map(|owner| owner.map(|number| node(number, 0, 0).host)).collect();
        prop_assert_eq!(claim(&nodes, &current, 3), claim(&shuffled, &current, 3));
    }

    #[test]
    fn changes_move_at_most_three_times_what_balance_asks_for(
        count in 1..12_usize,
        changes in changes(),
        partitions in 48..300_usize,
        spread in 1..=4_usize,
    ) {
        let mut nodes = cluster(count + 2 * spread, 1);
        let mut owners = fresh(&nodes, partitions, spread);
        for step in &changes {
            apply(step, &mut nodes);
            let after = change(&nodes, &owners, spread);
            if nodes.len() >= 2 * spread - 1 {
                // The minimum: a node's surplus, and all partitions of a node that left, must move.
                let has = |owners: &[HostId], host| owners.iter().filter(|o| **o == host).count();
                let least: usize = nodes
                    .iter()
                    .map(|node| has(&after, node.host).saturating_sub(has(&owners, node.host)))
                    .sum();
                prop_assert!(moved(&owners, &after) <= 3 * least);
            }
            owners = after;
        }
    }
}
