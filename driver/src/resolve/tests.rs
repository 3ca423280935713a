use std::collections::BTreeSet;

use super::*;

/// All permutations of three values.
fn orders<T: Clone>(of: &[T; 3]) -> Vec<Vec<T>> {
    let order = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
    order.iter().map(|order| order.iter().map(|at| of[*at].clone()).collect()).collect()
}

/// Builds a set from a sequence of insertions (`true`) and removals (`false`).
fn set(acts: &[(char, bool)]) -> CausalSet<char> {
    let mut set = CausalSet::new();
    for (element, is_added) in acts {
        if *is_added {
            set.insert(*element);
        } else {
            set.remove(element);
        }
    }
    set
}

#[test]
fn newest_and_maximum_choose_a_whole_version() {
    assert_eq!(newest().resolve(2, vec![9, 1]), 2);
    assert_eq!(maximum().resolve(2, vec![9, 1]), 9);
    assert_eq!(maximum().resolve(2, vec![1]), 2);
}

#[test]
fn a_closure_resolves() {
    let sum = |newest: i32, others: Vec<i32>| newest + others.iter().sum::<i32>();
    assert_eq!(sum.resolve(1, vec![2, 3]), 6);
}

#[test]
fn rules_merge_only_their_columns() {
    type Row = (&'static str, BTreeSet<i32>, i32);
    let rules = columns()
        .column(|row: &mut Row| &mut row.1, union)
        .column(|row: &mut Row| &mut row.2, greatest);
    let mut merged: Row = ("a", [1].into(), 5);
    let mut other: Row = ("b", [2].into(), 9);
    rules.merge(&mut merged, &mut other);
    assert_eq!(rules.with_swapped(&mut merged, &mut other, Clone::clone), ("a", [].into(), 0));
    assert_eq!(merged, ("a", [1, 2].into(), 9));
    assert_eq!(other, ("b", [].into(), 0));
}

#[test]
fn a_null_set_unites_with_any() {
    let mut mine: Option<BTreeSet<i32>> = None;
    mine.unite(Some([1].into()));
    mine.unite(None);
    mine.unite(Some([2].into()));
    assert_eq!(mine, Some([1, 2].into()));
}

#[test]
fn a_causal_set_is_joined_in_any_order_and_any_number_of_times() {
    let sets = [
        set(&[('a', true), ('b', true)]),
        set(&[('a', true), ('a', false)]),
        set(&[('b', true), ('b', false), ('b', true), ('c', true)]),
    ];
    let joined: Vec<_> = orders(&sets)
        .into_iter()
        .map(|order| {
            let twice = order.iter().chain(&order).cloned();
            twice.fold(CausalSet::new(), |mut all, one| {
                all.unite(one);
                all
            })
        })
        .collect();
    assert!(joined.iter().all(|set| *set == joined[0]));
    assert_eq!(joined[0].iter().collect::<String>(), "bc");
}

#[test]
fn a_concurrent_writer_does_not_restore_a_removed_element() {
    let seen = set(&[('a', true), ('b', true)]);
    let mut one = seen.clone();
    let mut other = seen;
    assert!(one.remove(&'a') && !one.remove(&'a'));
    assert!(other.insert('c') && !other.insert('c'));
    other.unite(one.clone());
    assert_eq!(other.iter().collect::<String>(), "bc");
    assert!(!other.contains(&'a') && other.len() == 2);
    // A writer that has seen the removal can add the element again.
    assert!(one.insert('a'));
    other.unite(one);
    assert!(other.contains(&'a') && !other.is_empty());
}
