use std::ops::Range;

use super::Anomaly::{Cycle, Misled, Phantom, RealTime, StaleRead};
use super::Outcome::{Applied, Committed, Refused, Unknown};
use super::ReadKind::{Quorum, Serial, Sloppy};
use super::*;

/// The id 0 stands for a key without a row.
fn value(id: WriteId) -> Option<WriteId> {
    (id != 0).then_some(id)
}

fn put(key: char, expected: WriteId) -> Step<char> {
    Step { key, expected: value(expected), effect: Effect::Put }
}

fn check(key: char, expected: WriteId) -> Step<char> {
    Step { effect: Effect::Check, ..put(key, expected) }
}

fn delete(key: char, expected: WriteId) -> Step<char> {
    Step { effect: Effect::Delete, ..put(key, expected) }
}

fn failed(positions: &[usize]) -> Outcome {
    Outcome::Failed(positions.iter().copied().collect())
}

fn during(time: Range<u64>, event: Event<char>) -> Operation<char> {
    let [start, end] = [time.start, time.end].map(Duration::from_millis);
    Operation { start, end, event }
}

fn write(time: Range<u64>, id: WriteId, steps: &[Step<char>], outcome: Outcome) -> Operation<char> {
    during(time, Event::Write(id, steps.to_vec(), outcome))
}

fn read(start: u64, kind: ReadKind, key: char, found: WriteId) -> Operation<char> {
    during(start..start + 1, Event::Read(kind, key, value(found)))
}

/// Write 2 replaces both rows of write 1.
fn both(time: Range<u64>, outcome: Outcome) -> Operation<char> {
    write(time, 2, &[put('a', 1), put('b', 1)], outcome)
}

/// The history begins with write 1, which inserts `a` and `b`.
fn history(operations: &[Operation<char>]) -> History<char> {
    let first = write(0..1, 1, &[put('a', 0), put('b', 0)], Applied);
    History { operations: [[first].as_slice(), operations].concat(), ..History::default() }
}

fn verdict(history: &History<char>) -> Option<Anomaly> {
    history.check().err().map(|violation| violation.anomaly)
}

fn anomaly(operations: &[Operation<char>]) -> Option<Anomaly> {
    verdict(&history(operations))
}

#[test]
fn lost_updates_and_write_skew_are_cycles() {
    let race = |one: &[Step<char>], other: &[Step<char>]| {
        anomaly(&[write(10..20, 2, one, Applied), write(10..20, 3, other, Committed)])
    };
    assert_eq!(race(&[put('a', 1)], &[put('a', 1)]), Some(Cycle));
    assert_eq!(race(&[put('a', 1)], &[delete('a', 1)]), Some(Cycle));
    assert_eq!(race(&[put('c', 0)], &[put('c', 0)]), Some(Cycle));
    assert_eq!(race(&[check('a', 1), put('b', 1)], &[check('b', 1), put('a', 1)]), Some(Cycle));
    assert_eq!(race(&[check('c', 0), put('d', 0)], &[check('d', 0), put('c', 0)]), Some(Cycle));
    assert_eq!(race(&[check('a', 1), put('b', 1)], &[put('a', 1)]), None);
}

#[test]
fn only_plain_reads_may_see_half_of_a_transaction() {
    let halves =
        |kind| anomaly(&[both(10..90, Applied), read(20, kind, 'a', 2), read(30, kind, 'b', 1)]);
    assert_eq!([Serial, Quorum].map(halves), [Some(RealTime), None]);
    let checked = write(20..30, 3, &[check('a', 2), check('b', 1)], Applied);
    assert_eq!(anomaly(&[both(10..90, Applied), checked]), Some(Cycle));
}

#[test]
fn writes_that_were_not_applied_are_never_seen() {
    for outcome in [Refused, failed(&[0])] {
        assert_eq!(anomaly(&[both(10..20, outcome), read(15, Sloppy, 'a', 2)]), Some(Phantom));
    }
    let checked = write(10..20, 2, &[check('a', 1), put('b', 1)], Applied);
    assert_eq!(anomaly(&[checked, read(30, Serial, 'a', 2)]), Some(Phantom));
    assert_eq!(anomaly(&[read(5, Quorum, 'a', 2), both(10..20, Applied)]), Some(RealTime));
}

#[test]
fn an_unknown_outcome_is_whole_or_absent_at_any_later_time() {
    let seen = |[early, late, other]: [WriteId; 3]| {
        anomaly(&[
            both(10..20, Unknown),
            read(30, Serial, 'a', early),
            read(40, Serial, 'a', late),
            read(50, Serial, 'b', other),
        ])
    };
    assert_eq!([[1, 1, 1], [1, 2, 2], [2, 2, 2]].map(seen), [None; 3]);
    assert_eq!([[2, 2, 1], [2, 1, 2]].map(seen), [Some(RealTime); 2]);
}

#[test]
fn serial_reads_see_committed_writes_and_quorum_reads_see_applied_ones() {
    let missed = |outcome, kind| anomaly(&[both(10..20, outcome), read(30, kind, 'b', 1)]);
    assert_eq!(missed(Committed, Serial), Some(RealTime));
    assert_eq!(missed(Committed, Quorum), None);
    assert_eq!(missed(Applied, Quorum), Some(StaleRead));
    assert_eq!(missed(Applied, Sloppy), None);
    let later = write(22..25, 3, &[put('b', 2)], Applied);
    assert_eq!(
        anomaly(&[both(10..20, Committed), later, read(30, Quorum, 'b', 1)]),
        Some(StaleRead)
    );
}

#[test]
fn a_row_is_absent_only_if_a_delete_may_have_happened() {
    for (kind, wrong) in [(Serial, RealTime), (Quorum, StaleRead)] {
        let absent = |time, outcome| {
            anomaly(&[write(time, 2, &[delete('a', 1)], outcome), read(30, kind, 'a', 0)])
        };
        assert_eq!(absent(10..20, Unknown), None);
        assert_eq!(absent(10..20, Applied), None);
        assert_eq!(absent(10..20, Refused), Some(wrong));
        assert_eq!(absent(40..50, Applied), Some(wrong));
    }
}

#[test]
fn a_deleted_row_can_be_inserted_again_and_its_delete_is_atomic() {
    let deleted = || write(10..90, 2, &[delete('a', 1), put('b', 1)], Applied);
    let inserted = write(20..30, 3, &[put('a', 0)], Applied);
    assert_eq!(anomaly(&[deleted(), inserted, read(40, Serial, 'a', 3)]), None);
    let half = [deleted(), read(20, Serial, 'a', 0), read(30, Serial, 'b', 1)];
    assert_eq!(anomaly(&half), Some(RealTime));
}

#[test]
fn a_failed_transaction_names_exactly_its_false_conditions() {
    let after = |outcome, positions: &[usize]| {
        let steps = [put('a', 1), put('b', 1)];
        anomaly(&[both(10..20, outcome), write(30..40, 3, &steps, failed(positions))])
    };
    assert_eq!(after(Applied, &[0, 1]), None);
    assert_eq!(after(Applied, &[0]), Some(RealTime));
    assert_eq!(after(Unknown, &[0]), None);
    assert_eq!(after(Refused, &[0]), Some(RealTime));
}

#[test]
fn the_conditions_of_a_failed_transaction_need_not_be_evaluated_together() {
    let torn = write(10..40, 3, &[put('a', 1), put('b', 1)], failed(&[0]));
    assert_eq!(anomaly(&[both(20..30, Applied), torn]), None);
}

#[test]
fn a_failed_attempt_does_not_hide_an_id_that_exists() {
    let repeated = |positions: &[usize]| {
        let steps = [put('a', 1), put('i', 0)];
        anomaly(&[write(10..20, 2, &steps, Applied), write(30..40, 3, &steps, failed(positions))])
    };
    assert_eq!(repeated(&[0, 1]), None);
    assert_eq!(repeated(&[0]), Some(RealTime));
}

#[test]
fn a_late_attempt_misleads_a_client_that_has_not_recorded_its_refusal() {
    let steps = [put('a', 0), put('i', 0)];
    let mut late = history(&[
        write(10..20, 2, &steps, Unknown),
        write(30..40, 3, &steps, failed(&[0])),
        write(50..60, 4, &[delete('a', 1)], Applied),
        read(70, Serial, 'a', 2),
    ]);
    late.conclusions.push(Conclusion { key: 'i', attempts: vec![2, 3], is_applied: false });
    assert_eq!(verdict(&late), Some(Misled));
    late.conclusions[0].is_applied = true;
    assert_eq!(verdict(&late), None);
    // After a recorded refusal, the late attempt must not apply.
    late.operations.push(write(42..45, 5, &[put('i', 0)], Applied));
    assert_eq!(verdict(&late), Some(Cycle));
}

#[test]
fn an_unreliable_key_may_lose_its_value_but_shows_no_phantom() {
    let truncated = |operation| {
        let unreliable = [('a', Duration::from_millis(20))].into();
        verdict(&History { unreliable, ..history(&[operation]) })
    };
    assert_eq!(truncated(read(30, Serial, 'a', 0)), None);
    assert_eq!(truncated(read(30, Quorum, 'a', 0)), None);
    assert_eq!(truncated(write(10..30, 2, &[put('a', 1)], failed(&[0]))), None);
    assert_eq!(truncated(read(10, Serial, 'a', 0)), Some(RealTime));
    assert_eq!(truncated(read(30, Serial, 'b', 0)), Some(RealTime));
    assert_eq!(truncated(read(30, Serial, 'a', 9)), Some(Phantom));
}
