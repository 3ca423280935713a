use super::Outcome::{Applied, Chosen, Failed, Refused};
use super::ReadKind::{Quorum, Serial, Sloppy};
use super::*;

/// An unknown outcome of a write that may be proposed at any later time.
const UNKNOWN: Outcome = Outcome::Unknown { proposed_by: Duration::MAX };

fn unknown_until(ms: u64) -> Outcome {
    Outcome::Unknown { proposed_by: Duration::from_millis(ms) }
}

fn insert(id: WriteId, outcome: Outcome) -> Event {
    Event::Write(Write { id, condition: Condition::Absent, change: Change::Replace }, outcome)
}

fn swap(last: WriteId, id: WriteId, outcome: Outcome) -> Event {
    Event::Write(Write { id, condition: Condition::Last(last), change: Change::Replace }, outcome)
}

fn append(id: WriteId, outcome: Outcome) -> Event {
    Event::Write(Write { id, condition: Condition::Present, change: Change::Append }, outcome)
}

fn delete(last: WriteId, id: WriteId, outcome: Outcome) -> Event {
    Event::Write(Write { id, condition: Condition::Last(last), change: Change::Delete }, outcome)
}

fn read(kind: ReadKind, ids: &[WriteId]) -> Event {
    Event::Read(kind, if ids.is_empty() { Observed::Absent } else { Observed::All(ids.to_vec()) })
}

fn during(start_ms: u64, end_ms: u64, event: Event) -> Operation {
    Operation { start: Duration::from_millis(start_ms), end: Duration::from_millis(end_ms), event }
}

/// Returns a history in which operation `n` lasts from `10 n` to `10 n + 5` ms.
fn sequence(events: impl IntoIterator<Item = Event>) -> Vec<Operation> {
    (0..).zip(events).map(|(index, event)| during(10 * index, 10 * index + 5, event)).collect()
}

#[track_caller]
fn assert_valid(history: &[Operation]) {
    assert_eq!(check(history), Ok(()));
}

#[track_caller]
fn assert_no_order(history: &[Operation]) {
    let verdict = check(history);
    assert!(matches!(verdict, Err(Violation::NotLinearizable(..))), "{verdict:?}");
}

#[test]
fn a_chain_of_all_kinds_of_writes_is_valid() {
    assert_valid(&sequence([
        append(1, Failed(Observed::Absent)),
        insert(2, Applied),
        append(3, Applied),
        insert(4, Failed(Observed::All(vec![2, 3]))),
        swap(2, 5, Failed(Observed::Last(3))),
        swap(3, 6, Applied),
        read(Quorum, &[6]),
        delete(6, 7, Applied),
        read(Serial, &[]),
        insert(8, Applied),
    ]));
}

#[test]
fn only_one_of_two_concurrent_writes_can_replace_a_value() {
    let race = |second| {
        let first = during(0, 1, insert(1, Applied));
        [first, during(2, 9, swap(1, 2, Applied)), during(3, 4, swap(1, 3, second))]
    };
    assert_valid(&race(Failed(Observed::Last(2))));
    assert_no_order(&race(Applied));
    assert_no_order(&[during(0, 9, insert(1, Applied)), during(0, 9, insert(2, Applied))]);
}

#[test]
fn a_stale_read_is_reported_with_the_value_that_it_missed() {
    for kind in [Serial, Quorum] {
        let history = sequence([insert(1, Applied), swap(1, 2, Applied), read(kind, &[1])]);
        assert_eq!(check(&history), Err(Violation::NotLinearizable(vec![2], history[2].clone())));
    }
}

#[test]
fn a_sloppy_read_may_be_stale_but_must_be_on_the_chain() {
    assert_valid(&sequence([insert(1, Applied), swap(1, 2, Applied), read(Sloppy, &[1])]));
    assert_no_order(&sequence([read(Sloppy, &[1]), insert(1, Applied)]));
    let fork = [insert(1, Applied), swap(1, 2, UNKNOWN), swap(1, 3, Applied), read(Sloppy, &[2])];
    assert_no_order(&sequence(fork));
}

#[test]
fn reads_during_a_write_are_monotonic() {
    let reads = |first, second| {
        let write = during(0, 9, insert(1, Applied));
        [write, during(1, 2, read(Quorum, first)), during(3, 4, read(Quorum, second))]
    };
    assert_valid(&reads(&[], &[1]));
    assert_no_order(&reads(&[1], &[]));
}

#[test]
fn a_failed_condition_must_be_false_for_the_current_value() {
    let stale = swap(1, 3, Failed(Observed::Absent));
    assert_no_order(&sequence([insert(1, Applied), stale]));
    assert_no_order(&sequence([insert(1, Applied), swap(1, 2, Failed(Observed::Last(1)))]));
}

#[test]
fn a_write_that_was_not_applied_never_appears() {
    for outcome in [Refused, Failed(Observed::Absent)] {
        let history = sequence([append(1, outcome), read(Sloppy, &[1])]);
        assert_eq!(check(&history), Err(Violation::Phantom(1, history[1].clone())));
    }
    assert_no_order(&sequence([insert(1, Applied), delete(1, 2, Refused), read(Serial, &[])]));
}

#[test]
fn an_unknown_write_occurs_at_most_once_and_after_its_start() {
    let ending =
        |last| sequence([insert(1, Applied), append(2, UNKNOWN), append(3, Applied), last]);
    for ids in [&[1, 3][..], &[1, 2, 3], &[1, 3, 2]] {
        assert_valid(&ending(read(Serial, ids)));
    }
    let twice = ending(read(Serial, &[1, 2, 3, 2]));
    assert_eq!(check(&twice), Err(Violation::AppliedTwice(2, twice[3].clone())));
    assert_no_order(&sequence([read(Serial, &[1]), insert(1, UNKNOWN)]));
    let again = [insert(1, UNKNOWN), delete(1, 2, Applied), read(Serial, &[1])];
    assert_no_order(&sequence(again));
}

#[test]
fn unknown_writes_that_no_response_shows_can_create_and_delete_the_row() {
    assert_valid(&sequence([insert(1, UNKNOWN), append(2, Applied)]));
    assert_valid(&sequence([insert(1, Applied), delete(1, 2, UNKNOWN), insert(3, Applied)]));
    assert_valid(&sequence([insert(1, Applied), swap(1, 2, UNKNOWN), swap(2, 3, Applied)]));
}

#[test]
fn a_serial_read_resolves_a_write_that_can_no_longer_be_proposed() {
    let late = |outcome, kind| sequence([insert(1, outcome), read(kind, &[]), read(Quorum, &[1])]);
    assert_no_order(&late(unknown_until(5), Serial));
    assert_valid(&late(unknown_until(11), Serial));
    assert_valid(&late(unknown_until(5), Quorum));
}

#[test]
fn a_serial_read_of_an_absent_row_can_follow_a_concurrent_delete() {
    assert_valid(&[
        during(0, 1, insert(1, unknown_until(1))),
        during(2, 9, read(Serial, &[])),
        during(3, 4, read(Quorum, &[1])),
        during(5, 6, delete(1, 2, Applied)),
    ]);
}

#[test]
fn a_chosen_write_may_be_missed_only_by_plain_reads() {
    assert_valid(&sequence([insert(1, Chosen), read(Quorum, &[]), read(Serial, &[1])]));
    assert_no_order(&sequence([insert(1, Chosen), read(Serial, &[])]));
}

#[test]
fn an_applied_append_stays_in_its_place() {
    let appends = [insert(1, Applied), append(2, Applied), append(3, Applied)];
    for ids in [&[1, 3][..], &[1, 3, 2]] {
        assert_no_order(&sequence(appends.iter().cloned().chain([read(Serial, ids)])));
    }
}

#[test]
fn the_check_of_origins_accepts_a_fork_but_no_phantom() {
    assert_eq!(check_origins(&sequence([insert(1, Applied), insert(2, Applied)])), Ok(()));
    assert!(check_origins(&sequence([insert(1, Refused), read(Quorum, &[1])])).is_err());
}

#[test]
fn many_unknown_writes_do_not_exhaust_the_search() {
    let lost = (2..200).map(|id| append(id, UNKNOWN));
    let events = [insert(1, Applied)].into_iter().chain(lost).chain([read(Serial, &[])]);
    assert_no_order(&sequence(events));
}

#[test]
fn a_search_that_reaches_its_limit_accepts_nothing() {
    let appends = (2..14).map(|id| during(2, 3, append(id, Applied)));
    let ends = [during(0, 1, insert(1, Applied)), during(4, 5, read(Serial, &[]))];
    assert_eq!(check(&appends.chain(ends).collect::<Vec<_>>()), Err(Violation::Undecided));
}
