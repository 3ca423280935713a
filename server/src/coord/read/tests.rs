//! Tests of the read state machine.

use repair::version::{Actor, Dot};
use ring::{StoreId, Strategy};
use schema::testing::host;
use std::num::NonZeroU64;

use super::*;
use crate::coord::write::ack_tracker::tests::targets;

/// A version vector that covers the first `counter` writes of one actor.
fn seen(counter: u64) -> VersionVector {
    let actor = Actor { store: StoreId(7), epoch: 1 };
    [Dot { actor, counter: NonZeroU64::new(counter).unwrap() }].into_iter().collect()
}

/// A tombstone whose version vector covers `counter` writes.
fn row(counter: u64) -> RowCopy {
    RowCopy::Siblings(Siblings::from_parts(seen(counter), Vec::new(), 1).unwrap())
}

/// A read from replicas 1, 2 and 3. `stand_ins` pairs a down replica with its stand-in.
fn op_with(
    level: Consistency,
    down: &[u128],
    stand_ins: &[(u128, u128)],
    at_least: Option<VersionVector>,
) -> (ReadOp, ReadSteps) {
    let placed = targets(level, down, stand_ins);
    let is_alive = |replica: &HostId| !placed.down.contains(replica);
    ReadOp::ask(ReadTargets {
        is_sloppy: false,
        replicas: placed.replicas.iter().copied().filter(is_alive).collect(),
        stand_ins: placed.stand_ins.iter().map(|stand_in| stand_in.host).collect(),
        others: [host(7)].into_iter().collect(),
        tally: placed.tally,
        write_quorum: (level == Consistency::All)
            .then(|| targets(Consistency::Quorum, &[], &[]).tally),
        conflict: Conflict::Siblings,
        at_least,
    })
}

fn op(level: Consistency) -> (ReadOp, ReadSteps) {
    op_with(level, &[], &[], None)
}

fn ask_row(number: u128) -> ReadStep {
    ReadStep::AskRow { of: host(number), as_stand_in: number > 3 }
}

fn ask_digest(number: u128) -> ReadStep {
    ReadStep::AskDigest { of: host(number) }
}

fn repair(number: u128, row: RowCopy) -> ReadStep {
    ReadStep::Repair { to: host(number), row }
}

fn repair_later(number: u128, row: RowCopy) -> ReadStep {
    ReadStep::RepairLater { to: host(number), row }
}

fn found(row: RowCopy, replicas: u32, stand_ins: u32) -> ReadStep {
    ReadStep::Answer(Ok(FoundRow {
        row,
        ack_count: AckCount { replicas, stand_ins },
        stand_ins: StandInNames::default(),
    }))
}

fn timeout(level: Consistency, received: u32, required: u32) -> ReadStep {
    ReadStep::Answer(Err(ReadError::Timeout { level, received, required }))
}

fn nothing() -> RowCopy {
    RowCopy::new(Conflict::Siblings)
}

#[test]
fn a_read_requests_one_row_and_as_many_digests_as_the_level_needs() {
    assert_eq!(op(Consistency::One).1[..], [ask_row(1)]);
    assert_eq!(op(Consistency::Quorum).1[..], [ask_row(1), ask_digest(2)]);
    assert_eq!(op(Consistency::All).1[..], [ask_row(1), ask_digest(2), ask_digest(3)]);
}

#[test]
fn a_matching_digest_is_enough() {
    for row_comes_first in [true, false] {
        let (mut op, _) = op(Consistency::Quorum);
        let digest = row(2).digest();
        let steps = if row_comes_first {
            assert!(op.on_row(host(1), Some(row(2))).is_empty());
            op.on_digest(host(2), digest)
        } else {
            assert!(op.on_digest(host(2), digest).is_empty());
            op.on_row(host(1), Some(row(2)))
        };
        assert_eq!(steps[..], [found(row(2), 2, 0)]);
    }
}

#[test]
fn a_row_that_no_replica_has_is_empty() {
    let (mut one, _) = op(Consistency::One);
    assert_eq!(one.on_row(host(1), None)[..], [found(nothing(), 1, 0)]);
    let (mut quorum, _) = op(Consistency::Quorum);
    quorum.on_row(host(1), None);
    let steps = quorum.on_digest(host(2), nothing().digest());
    assert_eq!(steps[..], [found(nothing(), 2, 0)]);
}

#[test]
fn a_digest_mismatch_fetches_the_row_and_repairs_before_the_answer() {
    let mut op = repairing(&[], &[]);
    assert_eq!(op.on_repaired(host(1), true)[..], [found(row(5), 2, 0)]);
    assert!(op.on_deadline().is_empty());
}

#[test]
fn a_digest_mismatch_is_ignored_if_other_responses_meet_the_level() {
    let factors = ["near", "far"].map(|name| (name.to_owned(), 3));
    let strategy = Strategy::NetworkTopology(factors.into_iter().collect());
    let located = (1..=6).map(|number| (host(number), if number <= 3 { "near" } else { "far" }));
    let (mut op, steps) = ReadOp::ask(ReadTargets {
        is_sloppy: false,
        replicas: (1..=6).map(host).collect(),
        stand_ins: Hosts::new(),
        others: Hosts::new(),
        tally: Tally::new(Consistency::EachQuorum, &strategy, "near", located),
        write_quorum: None,
        conflict: Conflict::Siblings,
        at_least: None,
    });
    assert_eq!(steps[..], [ask_row(1), ask_digest(2), ask_digest(4), ask_digest(5)]);
    assert!(op.on_row(host(1), Some(row(2))).is_empty());
    assert!(op.on_digest(host(4), row(2).digest()).is_empty());
    assert_eq!(op.on_slow()[..], [ask_row(3)]);
    assert!(op.on_digest(host(2), row(1).digest()).is_empty());
    assert!(op.on_row(host(3), Some(row(2))).is_empty());
    let steps = op.on_digest(host(5), row(2).digest());
    assert_eq!(steps[..], [found(row(2), 4, 0)]);
}

#[test]
fn a_stale_digest_replica_is_repaired_too() {
    let (mut op, _) = op(Consistency::Quorum);
    op.on_row(host(1), Some(row(5)));
    op.on_digest(host(2), nothing().digest());
    assert_eq!(op.on_row(host(2), None)[..], [repair(2, row(5))]);
}

#[test]
fn read_repair_does_not_block_once_a_write_quorum_has_the_row() {
    let (mut op, _) = op(Consistency::All);
    op.on_row(host(1), Some(row(5)));
    op.on_digest(host(2), row(5).digest());
    assert_eq!(op.on_digest(host(3), row(2).digest())[..], [ask_row(3)]);
    let steps = op.on_row(host(3), Some(row(2)));
    assert_eq!(steps[..], [found(row(5), 3, 0), repair_later(3, row(5))]);
}

/// A read at QUORUM that waits for the repair of replica 1.
fn repairing(down: &[u128], stand_ins: &[(u128, u128)]) -> ReadOp {
    let (mut op, _) = op_with(Consistency::Quorum, down, stand_ins, None);
    op.on_row(host(1), Some(row(2)));
    assert_eq!(op.on_digest(host(2), row(5).digest())[..], [ask_row(2)]);
    assert_eq!(op.on_row(host(2), Some(row(5)))[..], [repair(1, row(5))]);
    op
}

#[test]
fn a_failed_or_slow_repair_goes_to_another_replica() {
    for is_slow in [true, false] {
        let mut op = repairing(&[], &[]);
        let steps = if is_slow { op.on_slow() } else { op.on_repaired(host(1), false) };
        assert_eq!(steps[..], [repair(3, row(5))]);
        assert_eq!(op.on_repaired(host(3), true)[..], [found(row(5), 2, 0)]);
    }
}

#[test]
fn a_failed_repair_may_go_to_a_replica_whose_read_was_slow() {
    let (mut op, _) = op(Consistency::Quorum);
    op.on_row(host(1), Some(row(2)));
    assert_eq!(op.on_slow()[..], [ask_row(3)]);
    assert_eq!(op.on_row(host(3), Some(row(5)))[..], [repair(1, row(5))]);
    assert_eq!(op.on_repaired(host(1), false)[..], [repair(2, row(5))]);
}

#[test]
fn too_few_repairs_are_a_timeout_that_counts_the_up_to_date_replicas() {
    for is_late in [true, false] {
        let mut op = repairing(&[], &[]);
        op.on_repaired(host(1), false);
        let steps = if is_late { op.on_deadline() } else { op.on_repaired(host(3), false) };
        assert_eq!(steps[..], [timeout(Consistency::Quorum, 1, 2)]);
    }
}

#[test]
fn a_failed_repair_never_goes_to_a_stand_in() {
    let mut op = repairing(&[3], &[(3, 9)]);
    assert_eq!(op.on_repaired(host(1), false)[..], [timeout(Consistency::Quorum, 1, 2)]);
}

#[test]
fn at_one_read_repair_runs_in_the_background() {
    let (mut op, _) = op_with(Consistency::One, &[], &[], Some(seen(5)));
    assert_eq!(op.on_row(host(1), Some(row(4)))[..], [ask_row(2), ask_row(3), ask_row(7)]);
    let steps = op.on_row(host(3), Some(row(5)));
    assert_eq!(steps[..], [found(row(5), 2, 0), repair_later(1, row(5))]);
}

#[test]
fn a_failed_row_request_goes_to_another_replica() {
    let (mut op, _) = op(Consistency::Quorum);
    assert_eq!(op.on_failed(host(1))[..], [ask_row(3)]);
    op.on_digest(host(2), row(1).digest());
    assert_eq!(op.on_row(host(3), Some(row(1)))[..], [found(row(1), 2, 0)]);
}

#[test]
fn a_replica_that_gives_a_digest_and_no_row_is_replaced() {
    let (mut op, _) = op(Consistency::Quorum);
    op.on_row(host(1), Some(row(2)));
    op.on_digest(host(2), row(5).digest());
    assert_eq!(op.on_failed(host(2))[..], [ask_row(3)]);
    assert_eq!(op.on_row(host(3), Some(row(2)))[..], [found(row(2), 2, 0)]);
}

#[test]
fn too_few_answers_are_a_timeout_with_the_counts() {
    let (mut op, _) = op(Consistency::All);
    op.on_row(host(1), None);
    op.on_failed(host(2));
    assert_eq!(op.on_failed(host(3))[..], [timeout(Consistency::All, 1, 3)]);
}

#[test]
fn a_slow_replica_triggers_a_speculative_retry() {
    let (mut op, _) = op(Consistency::One);
    assert_eq!(op.on_slow()[..], [ask_row(2)]);
    assert_eq!(op.on_row(host(2), None)[..], [found(nothing(), 1, 0)]);
    assert!(op.on_row(host(1), None).is_empty());
}

#[test]
fn a_stand_in_that_has_the_row_counts_and_is_reported_but_gets_no_read_repair() {
    for counter in [2, 5] {
        let (mut op, steps) = op_with(Consistency::Quorum, &[2, 3], &[(2, 8), (3, 9)], None);
        assert_eq!(steps[..], [ask_row(1), ask_row(8)]);
        op.on_row(host(1), Some(row(counter)));
        assert_eq!(op.on_row(host(8), Some(row(2)))[..], [found(row(counter), 1, 1)]);
    }
}

#[test]
fn a_stand_in_that_lacks_the_row_does_not_count() {
    let (mut op, _) = op_with(Consistency::Quorum, &[2, 3], &[(2, 8), (3, 9)], None);
    op.on_row(host(1), None);
    assert_eq!(op.on_row(host(8), None)[..], [ask_row(9)]);
    let unavailable = ReadError::Unavailable { level: Consistency::Quorum, required: 2, alive: 1 };
    assert_eq!(op.on_row(host(9), None)[..], [ReadStep::Answer(Err(unavailable))]);
}

#[test]
fn a_replica_is_repaired_with_the_row_of_a_stand_in() {
    let (mut op, _) = op_with(Consistency::Quorum, &[2, 3], &[(2, 8), (3, 9)], None);
    op.on_row(host(1), Some(row(2)));
    assert_eq!(op.on_row(host(8), Some(row(5)))[..], [repair(1, row(5))]);
    assert_eq!(op.on_repaired(host(1), true)[..], [found(row(5), 1, 1)]);
}

#[test]
fn a_former_stand_in_can_cover_a_context() {
    let (mut op, _) = op_with(Consistency::One, &[], &[], Some(seen(5)));
    op.on_row(host(1), Some(row(4)));
    op.on_row(host(2), None);
    op.on_row(host(3), None);
    let repairs = [1, 2, 3].map(|number| repair_later(number, row(5)));
    let steps = op.on_row(host(7), Some(row(5)));
    assert_eq!(steps[..], [&[found(row(5), 3, 0)][..], &repairs].concat());
}

#[test]
fn a_read_fails_if_no_node_covers_its_context() {
    for last_fails in [true, false] {
        let (mut op, _) = op_with(Consistency::One, &[], &[], Some(seen(5)));
        op.on_row(host(1), Some(row(4)));
        op.on_row(host(2), None);
        op.on_row(host(7), None);
        let behind = ReadError::Behind { level: Consistency::One, received: 1, required: 1 };
        let steps =
            if last_fails { op.on_failed(host(3)) } else { op.on_row(host(3), Some(row(3))) };
        assert_eq!(steps[..], [ReadStep::Answer(Err(behind))]);
    }
}

#[test]
fn events_after_the_answer_produce_no_steps() {
    let (mut op, _) = op(Consistency::One);
    op.on_row(host(1), None);
    assert!(op.on_failed(host(2)).is_empty());
    assert!(op.on_slow().is_empty());
    assert!(op.on_row(host(3), Some(row(1))).is_empty());
    assert!(op.on_repaired(host(3), true).is_empty());
    assert!(op.on_deadline().is_empty());
}
