//! Small histories that the checker must accept or reject.

use super::*;
use crate::checkers::WriteOutcome::{Acknowledged, Open, Refused};

fn set(cell: &str, value: &str) -> Change {
    (cell.to_owned(), Effect::Value(value.to_owned()))
}

fn remove(path: &str) -> Change {
    (path.to_owned(), Effect::Removal)
}

fn write(row: &mut MergedRow, changes: &[Change], outcome: WriteOutcome) {
    let id = row.begin("w", changes.to_vec());
    row.end(id, outcome);
}

/// Acknowledges writes that all began before the first one ended.
fn write_concurrently(row: &mut MergedRow, writes: &[&[Change]]) {
    let ids: Vec<_> = writes.iter().map(|changes| row.begin("w", changes.to_vec())).collect();
    for id in ids {
        row.end(id, Acknowledged);
    }
}

/// Parses words such as `a=1`, or `a~1` for a hidden value.
fn found(text: &str) -> Vec<Found> {
    let parse = |word: &str| {
        let (cell, value) = word.split_once(['=', '~']).unwrap();
        Found { cell: cell.to_owned(), value: value.to_owned(), is_hidden: word.contains('~') }
    };
    text.split_whitespace().map(parse).collect()
}

fn read(row: &mut MergedRow, text: &str) -> Vec<Violation> {
    let began = row.tick();
    row.check_quorum_read(began, &found(text))
}

#[test]
fn a_replaced_value_is_not_even_hidden() {
    let mut row = MergedRow::default();
    write(&mut row, &[set("a", "1"), set("b", "1")], Acknowledged);
    write(&mut row, &[set("a", "2")], Acknowledged);
    assert_eq!(read(&mut row.clone(), "a=2 b=1"), []);
    assert!(matches!(read(&mut row.clone(), "a=2 a~1 b=1")[..], [Violation::Risen { .. }]));
    assert!(matches!(read(&mut row.clone(), "a=2")[..], [Violation::Stale(_)]));
    assert_eq!(row.check_settled(&found("a=2 a~1 b=1")), []);
    assert!(matches!(row.check_settled(&found("a=1 b=1"))[..], [Violation::Lost(_)]));
}

#[test]
fn only_a_later_or_concurrent_write_of_its_cell_explains_a_missing_value() {
    let mut row = MergedRow::default();
    write(&mut row, &[remove("")], Acknowledged);
    write(&mut row, &[set("s.1", "1")], Acknowledged);
    write(&mut row, &[remove("s.10")], Acknowledged);
    write(&mut row, &[remove("s")], Refused);
    write(&mut row, &[set("s.1", "2")], Open);
    assert!(matches!(read(&mut row.clone(), "")[..], [Violation::Stale(_)]));
    assert_eq!(read(&mut row.clone(), "s.1=2"), []);
    write(&mut row, &[remove("s")], Open);
    assert_eq!(read(&mut row, "s.1=1"), []);
    assert_eq!(read(&mut row, ""), []);
    assert!(matches!(read(&mut row, "s.1=1")[..], [Violation::Flickering(_)]));
}

#[test]
fn a_value_that_a_read_has_returned_counts_as_acknowledged() {
    let mut row = MergedRow::default();
    write(&mut row, &[set("a", "1")], Open);
    assert_eq!(read(&mut row, ""), []);
    assert_eq!(read(&mut row, "a=1"), []);
    assert!(matches!(read(&mut row, "")[..], [Violation::Stale(_)]));
}

#[test]
fn rejected_values_and_those_that_their_own_batch_replaced_are_phantoms() {
    let mut row = MergedRow::default();
    write(&mut row, &[set("a", "1")], Refused);
    write(&mut row, &[set("b", "2"), remove("")], Acknowledged);
    assert_eq!(read(&mut row, ""), []);
    let wrong = row.check_values(&found("a=1 b=2"));
    assert!(matches!(wrong[..], [Violation::Phantom(_), Violation::Phantom(_)]));
}

#[test]
fn only_a_concurrent_removal_uncovers_a_value_that_a_null_hides() {
    let null = ("a".to_owned(), Effect::Null);
    for (other, violations) in [(remove("b"), 1), (remove(""), 0)] {
        let mut row = MergedRow::default();
        row.begin("other", vec![other]);
        write_concurrently(&mut row, &[&[set("a", "1")], std::slice::from_ref(&null)]);
        assert_eq!(read(&mut row.clone(), "a~1"), []);
        assert_eq!(read(&mut row, ""), [], "the row shows no value");
        assert_eq!(read(&mut row, "a~1"), []);
        assert_eq!(read(&mut row, "a=1"), vec![Violation::Uncovered("a = 1".into()); violations]);
    }
}

#[test]
fn an_expired_winner_keeps_hiding_a_value_that_all_replicas_have() {
    let mut row = MergedRow::default();
    let winner = ("a".to_owned(), Effect::Expiring("2".to_owned()));
    write_concurrently(&mut row, &[&[set("a", "1")], &[winner]]);
    assert_eq!(read(&mut row, "a=2 a~1"), []);
    assert_eq!(read(&mut row.clone(), "a=1"), []);
    row.note_replicated();
    assert_eq!(read(&mut row, "a=1"), [Violation::Uncovered("a = 1".into())]);
}

#[test]
fn two_concurrent_saves_do_not_mix() {
    let mut row = MergedRow::default();
    let saves = ["1", "2"].map(|value| [set("a", value), set("b", value)]);
    write_concurrently(&mut row, &[&saves[0], &saves[1]]);
    assert_eq!(read(&mut row.clone(), "a=1 b=1 a~2 b~2"), []);
    assert!(matches!(read(&mut row, "a=1 b=2 a~2 b~1")[..], [Violation::Torn(_)]));
}

#[test]
fn a_total_shows_which_increments_were_counted_and_how_often() {
    let (mut row, mut total) = (MergedRow::default(), 0);
    while let Some((delta, change)) = row.next_increment("n") {
        write(&mut row, &[change], Acknowledged);
        total += delta;
    }
    let mut check = |total| row.check_settled(&increments_of("n", total));
    assert_eq!(check(total), []);
    assert_eq!(check(total + 9), [Violation::Twin("n.2 = 3^2".into())]);
    assert_eq!(check(total - 3), [Violation::Lost("n.1 = 3^1 of w".into())]);
    assert_eq!(check(total * 2).len(), INCREMENTS_MAX as usize);
    assert!(matches!(check(0)[0], Violation::Phantom(_)));
}
