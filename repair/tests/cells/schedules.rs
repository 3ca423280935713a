//! Replicas receive statements in any order, repeatedly, and from each other. They must converge to
//! identical bytes and match the oracle.

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use super::oracle::{self, Statement};
use super::statements::{Copy, operand, shown, statements, take_in};

const COPIES: usize = 3;

/// One event of a schedule.
#[derive(Clone, Debug)]
enum Event {
    /// The replica receives a statement, possibly a duplicate.
    Hears { copy: usize, statement: usize },
    /// One replica sends all its data to another.
    Sends { from: usize, to: usize },
}

/// Generates a random order of events in which every replica receives every statement.
fn events(statements: usize) -> impl Strategy<Value = Vec<Event>> {
    let all = (0..COPIES).flat_map(move |copy| {
        (0..statements).map(move |statement| Event::Hears { copy, statement })
    });
    let again =
        (0..COPIES, 0..statements).prop_map(|(copy, statement)| Event::Hears { copy, statement });
    let sends = (0..COPIES, 0..COPIES).prop_map(|(from, to)| Event::Sends { from, to });
    let more = prop::collection::vec(prop_oneof![1 => again, 2 => sends], 0..8);
    more.prop_flat_map(move |more| Just(all.clone().chain(more).collect::<Vec<_>>()).prop_shuffle())
}

fn schedule(rows: u8, timestamps: std::ops::Range<i64>) -> impl Strategy<Value = Schedule> {
    statements(rows, timestamps).prop_flat_map(|statements| {
        let events = events(statements.len());
        (Just(statements), events)
    })
}

type Schedule = (Vec<Statement>, Vec<Event>);

fn run((statements, events): &Schedule) -> [Copy; COPIES] {
    let operands: Vec<_> = statements.iter().map(operand).collect();
    let mut copies: [Copy; COPIES] = std::array::from_fn(|_| Copy::new());
    for event in events {
        match event {
            Event::Hears { copy, statement } => take_in(&mut copies[*copy], &operands[*statement]),
            Event::Sends { from, to } => {
                for state in copies[*from].clone() {
                    take_in(&mut copies[*to], &state);
                }
            }
        }
    }
    copies
}

fn check(schedule: &Schedule) -> Result<(), TestCaseError> {
    let copies = run(schedule);
    for now in [-1, 0, 3, 6] {
        prop_assert_eq!(shown(&copies[0], now), oracle::shown(&schedule.0, now), "at {}", now);
    }
    prop_assert!(copies.iter().all(|copy| *copy == copies[0]), "the replicas' bytes differ");
    Ok(())
}

fn hold(cases: u32, schedules: impl Strategy<Value = Schedule>) {
    let config = Config { cases, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new(config);
    if let Err(failure) = runner.run(&schedules, |schedule| check(&schedule)) {
        panic!("{failure}");
    }
}

#[test]
fn cells_of_one_statement_win_or_lose_together_under_equal_timestamps() {
    hold(10_000, schedule(2, 5..6));
}

#[test]
fn copies_agree_and_show_what_all_statements_give_in_any_order_of_arrival() {
    hold(3_000, schedule(2, -2..5));
}

#[test]
fn range_tombstones_cover_what_came_before_and_comes_after_in_any_order_of_arrival() {
    hold(3_000, schedule(6, 0..4));
}

/// Checks that the tests above would detect a merge that resolves each cell independently.
#[test]
fn a_merge_that_splits_a_statement_is_caught() {
    use super::oracle::{Set, What};
    let write = |operation, sets: [(u32, &str); 2]| {
        let value = |(column, text): (u32, &str)| Set::Value { column, value: Some(text.into()) };
        let what = What::Write { row: 0, inserts: false, sets: sets.map(value).into() };
        Statement { timestamp: 5, operation, ends: None, what }
    };
    // If ties were broken by value instead of by operation id, each statement would win one column.
    let statements = [write(1, [(1, "z"), (2, "a")]), write(2, [(1, "a"), (2, "z")])];
    let whole = oracle::shown(&statements, 0);
    assert_eq!(whole[&0].values.values().collect::<Vec<_>>(), ["a", "z"]);
    let without_operation: Vec<_> =
        statements.iter().map(|one| Statement { operation: 7, ..one.clone() }).collect();
    let mut copy = Copy::new();
    for statement in &without_operation {
        take_in(&mut copy, &operand(statement));
    }
    assert_ne!(shown(&copy, 0), whole);
}
