use super::RowChange::{Add, Delete, Expiring, Set};
use super::WriteOutcome::{Acknowledged, Open, Refused};
use super::*;

const KEY: RowKey = (1, 2);
const SECOND: i64 = 1_000_000;

/// Write number n lasts from second 10n to second 10n + 1.
fn history(writes: &[(RowChange, WriteOutcome)]) -> TableHistory {
    let mut history = TableHistory::default();
    for (at, (change, outcome)) in (0..).zip(writes) {
        let number = history.begin(&[KEY], *change, 10 * at * SECOND);
        history.end(number, *outcome, (10 * at + 1) * SECOND);
    }
    history
}

/// Returns the results that a read during these seconds may have. 0 stands for no row.
fn allowed(history: &TableHistory, seconds: Range<i64>) -> Vec<i64> {
    let read_us = seconds.start * SECOND..seconds.end * SECOND;
    let is_allowed = |value: &i64| {
        let found = (*value > 0).then_some((KEY, vec![*value])).into_iter().collect();
        history.check((0, 0)..(9, 0), &|_| true, &read_us, &read_us, &found).is_empty()
    };
    (0..10).filter(is_allowed).collect()
}

#[test]
fn a_read_returns_the_last_acknowledged_write_or_a_concurrent_one() {
    let row = history(&[(Set(1), Acknowledged), (Set(2), Acknowledged), (Delete, Acknowledged)]);
    assert_eq!(allowed(&row, 2..3), [1]);
    assert_eq!(allowed(&row, 2..13), [1, 2]);
    assert_eq!(allowed(&row, 12..13), [2]);
    assert_eq!(allowed(&row, 22..23), [0]);
    assert_eq!(allowed(&history(&[]), 2..3), [0]);
}

#[test]
fn an_unknown_outcome_is_possible_until_the_table_settles() {
    let mut row = history(&[(Set(1), Open), (Set(2), Acknowledged), (Set(3), Refused)]);
    assert_eq!(allowed(&row, 30..31), [1, 2]);
    row.settle(&[(KEY, vec![2])].into(), 32 * SECOND);
    assert_eq!(allowed(&row, 33..34), [2]);
}

#[test]
fn a_value_lives_for_its_ttl() {
    let row = history(&[(Expiring(1, 10 * SECOND), Acknowledged)]);
    assert_eq!(allowed(&row, 7..8), [1]);
    assert_eq!(allowed(&row, 10..11), [0, 1]);
    assert_eq!(allowed(&row, 13..14), [0]);
}

#[test]
fn an_increment_counts_at_most_once() {
    let mut row = history(&[(Add(3), Acknowledged), (Add(1), Open), (Add(1), Refused)]);
    assert_eq!(allowed(&row, 30..31), [3, 4]);
    row.settle(&[(KEY, vec![4])].into(), 32 * SECOND);
    assert_eq!(allowed(&row, 33..34), [4]);
}

#[test]
fn a_filtered_read_returns_each_matching_row_once() {
    let row = history(&[(Set(1), Acknowledged)]);
    let read_us = 2 * SECOND..3 * SECOND;
    let is_right = |wanted, found: FoundRows| {
        row.check((0, 0)..(9, 0), &|value| value == wanted, &read_us, &read_us, &found).is_empty()
    };
    assert!(is_right(1, [(KEY, vec![1])].into()) && is_right(2, [].into()));
    assert!(!is_right(2, [(KEY, vec![1])].into()) && !is_right(1, [].into()));
    assert!(!is_right(1, [(KEY, vec![1, 1])].into()));
}

#[test]
fn a_clock_that_was_ahead_excuses_only_the_expiries_that_it_has_reached() {
    const SECOND: i64 = 1_000_000;
    for (ttl_s, is_lost) in [(8, false), (12, true)] {
        let mut history = TableHistory::default();
        let number = history.begin(&[(0, 0)], Expiring(1, ttl_s * SECOND), 0);
        history.end(number, Acknowledged, 1);
        history.note_clock_ahead(SECOND..i64::MAX, 7 * SECOND);
        history.note_clock_ahead(SECOND..2 * SECOND, 7 * SECOND);
        let read = 5 * SECOND..6 * SECOND;
        let violations = history.check((0, 0)..(1, 0), &|_| true, &read, &read, &FoundRows::new());
        assert_eq!(!violations.is_empty(), is_lost);
    }
}
