//! Tests of the write state machine.

use ring::Unavailable;
use schema::testing::host;
use types::Consistency;

use super::ack_tracker::tests::{kept, send, targets};
use super::*;
use crate::store::commit::CommitError;
use crate::store::engine::EngineError;
use crate::store::identity::EpochError;

mod merge;

const BASE: StampNeeds = StampNeeds { reads_base: true, ..StampNeeds::NONE };
const READ: StampNeeds = StampNeeds { reads_first: true, ..StampNeeds::NONE };

fn started(level: Consistency, needs: StampNeeds) -> (WriteOp, WriteSteps) {
    WriteOp::start(host(1), &targets(level, &[], &[]), needs)
}

fn refused(error: WriteError) -> WriteStep {
    WriteStep::Answer(Err(error))
}

fn stamp() -> WriteStep {
    WriteStep::Stamp { missed: Hosts::new() }
}

fn answered(replicas: u32) -> WriteStep {
    WriteStep::Answer(Ok(AckCount { replicas, stand_ins: 0 }))
}

fn hinted_to_self(missed: &[u128]) -> WriteStep {
    WriteStep::StoreHints(missed.iter().map(|missed| kept(*missed, 1)).collect())
}

fn op(level: Consistency) -> WriteOp {
    started(level, StampNeeds::NONE).0
}

/// A write that is stamped and synced locally.
fn stamped(level: Consistency) -> WriteOp {
    let mut op = op(level);
    op.on_stamped();
    assert!(op.on_acknowledged(host(1)).is_empty());
    op
}

fn sends() -> Vec<WriteStep> {
    [2, 3].map(|number| WriteStep::Send(send(number))).to_vec()
}

fn timeout(level: Consistency, received: u32, required: u32) -> WriteStep {
    WriteStep::Answer(Err(WriteError::Timeout { level, received, required }))
}

#[test]
fn the_row_is_stamped_locally_before_it_is_sent() {
    let (mut op, steps) = started(Consistency::Quorum, StampNeeds::NONE);
    assert_eq!(steps[..], [stamp()]);
    assert_eq!(op.on_stamped()[..], sends());
}

#[test]
fn a_disk_that_fills_up_after_sending_is_a_timeout_and_not_a_disk_failure() {
    let source = EngineError::NoSpace { free_bytes: 0, kept_bytes: 1 };
    let steps = op(Consistency::Quorum).on_stamp_failed(&CommitError::Failed { source }.into());
    assert_eq!(steps[..], [timeout(Consistency::Quorum, 0, 2)]);
}

#[test]
fn the_client_is_answered_when_its_level_is_met_and_only_once() {
    let mut op = stamped(Consistency::Quorum);
    assert_eq!(op.on_acknowledged(host(3))[..], [answered(2)]);
    assert_eq!(op.on_acknowledged(host(2))[..], [hinted_to_self(&[])]);
}

#[test]
fn the_answer_waits_for_the_local_fsync() {
    let mut op = op(Consistency::Quorum);
    op.on_stamped();
    assert!(op.on_acknowledged(host(3)).is_empty());
    assert!(op.on_acknowledged(host(2)).is_empty(), "the next local read would miss the row");
    let mut full = op.clone();
    assert_eq!(op.on_acknowledged(host(1))[..], [answered(3), hinted_to_self(&[])]);
    // The local disk is full, so a node that has the write stores a hint for this node.
    let hinted = WriteStep::StoreHints([kept(1, 2)].into_iter().collect());
    assert_eq!(full.on_failed(host(1))[..], [answered(2), hinted]);
}

#[test]
fn at_all_every_replica_counts_once() {
    let mut op = stamped(Consistency::All);
    assert!(op.on_acknowledged(host(2)).is_empty());
    assert!(op.on_acknowledged(host(2)).is_empty(), "a duplicate");
    assert_eq!(op.on_acknowledged(host(3))[..], [answered(3), hinted_to_self(&[])]);
}

#[test]
fn a_write_fails_early_when_no_response_is_outstanding() {
    let mut op = stamped(Consistency::Quorum);
    assert!(op.on_failed(host(2)).is_empty());
    let ended = [timeout(Consistency::Quorum, 1, 2), hinted_to_self(&[2, 3])];
    assert_eq!(op.on_failed(host(3))[..], ended);
}

#[test]
fn at_the_deadline_the_client_gets_the_counts() {
    let mut op = stamped(Consistency::Quorum);
    let ended = [timeout(Consistency::Quorum, 1, 2), hinted_to_self(&[2, 3])];
    assert_eq!(op.on_deadline()[..], ended);
    assert!(op.is_finished());
    assert!(op.on_acknowledged(host(2)).is_empty(), "hints are stored once");
}

#[test]
fn a_delete_without_context_reads_first_and_removes_nothing_when_it_cannot() {
    let (op, steps) = started(Consistency::Quorum, READ);
    assert_eq!(steps[..], [WriteStep::Read]);
    for (outcome, next) in [
        (Ok(()), stamp()),
        (Err(ReadError::Unreadable), timeout(Consistency::Quorum, 0, 2)),
        (Err(ReadError::Overloaded), refused(WriteError::Overloaded)),
        (Err(ReadError::OverLimit { bytes: 9 }), refused(WriteError::TooLarge)),
    ] {
        assert_eq!(op.clone().on_read(&outcome, None)[..], [next]);
    }
}

#[test]
fn an_update_without_context_reads_its_base_and_continues_with_a_warning_when_it_cannot() {
    let (mut op, steps) = started(Consistency::Quorum, BASE);
    assert_eq!(steps[..], [WriteStep::ReadBase]);
    assert_eq!(op.clone().on_base_read(&Ok(()), None)[..], [stamp()]);
    let warned = [WriteStep::RemoveGuards, stamp()];
    assert_eq!(op.clone().on_base_read(&Err(ReadError::Overloaded), None)[..], warned);
    let too_large = Err(ReadError::OverLimit { bytes: 9 });
    assert_eq!(op.on_base_read(&too_large, None)[..], [refused(WriteError::TooLarge)]);
}

#[test]
fn a_write_waits_for_memory_after_its_last_read_of_large_rows() {
    let (mut op, _) = started(Consistency::Quorum, StampNeeds { reads_first: true, ..BASE });
    assert_eq!(op.on_base_read(&Ok(()), Some(7))[..], [WriteStep::Read]);
    assert_eq!(op.on_read(&Ok(()), Some(9))[..], [WriteStep::WaitForMemory { bytes: 9 }]);
    assert_eq!(op.clone().on_memory(true)[..], [stamp()]);
    assert_eq!(op.on_memory(false)[..], [refused(WriteError::Overloaded)]);
}

#[test]
fn a_stamp_of_large_rows_gets_more_memory_up_to_the_limit_of_the_write() {
    let (mut op, _) = started(Consistency::Quorum, StampNeeds { size_max: 10, ..StampNeeds::NONE });
    assert_eq!(op.on_stamp_over_limit(5, None)[..], [WriteStep::WaitForMemory { bytes: 5 }]);
    assert_eq!(op.on_stamp_over_limit(20, Some(5))[..], [WriteStep::WaitForMemory { bytes: 10 }]);
    assert_eq!(op.on_stamp_over_limit(20, Some(10))[..], [refused(WriteError::TooLarge)]);
}

#[test]
fn contested_cells_are_read_once_before_the_stamp_is_retried() {
    let contested = WriteFailure::Row(StampError::Contested);
    let mut op = op(Consistency::Quorum);
    assert_eq!(op.on_stamp_failed(&contested)[..], [WriteStep::ReadContested]);
    assert_eq!(op.on_read(&Ok(()), None)[..], [stamp()]);
    assert_eq!(op.on_stamp_failed(&contested)[..], [timeout(Consistency::Quorum, 0, 2)]);
}

#[test]
fn missing_history_is_fetched_once_before_the_stamp_is_retried() {
    let missing = WriteFailure::Row(StampError::MissingHistory);
    let mut op = op(Consistency::Quorum);
    assert_eq!(op.on_stamp_failed(&missing)[..], [WriteStep::Learn]);
    assert_eq!(op.on_learnt(true)[..], [stamp()]);
    assert_eq!(op.on_stamp_failed(&missing)[..], [timeout(Consistency::Quorum, 0, 2)]);
}

#[test]
fn nothing_is_written_if_missing_history_cannot_be_fetched() {
    let mut op = op(Consistency::Quorum);
    op.on_stamp_failed(&WriteFailure::Row(StampError::MissingHistory));
    assert_eq!(op.on_learnt(false)[..], [timeout(Consistency::Quorum, 0, 2)]);
}

#[test]
fn nothing_is_written_or_sent_if_the_store_may_not_mint() {
    for error in [EpochError::Unconfirmed, EpochError::Fenced] {
        let mut op = op(Consistency::Quorum);
        let refused = [WriteStep::Answer(Err(WriteError::NotReady))];
        assert_eq!(op.on_stamp_failed(&WriteFailure::Epoch(error))[..], refused);
        assert!(op.on_deadline().is_empty());
    }
    assert!(!WriteError::NotReady.may_have_applied());
}

#[test]
fn a_row_error_is_returned_to_the_client() {
    let full = WriteFailure::Row(StampError::TooManySiblings { siblings: 100 });
    let refused = WriteError::Invalid(RowError::TooManySiblings { siblings: 100 });
    let steps = op(Consistency::Quorum).on_stamp_failed(&full);
    assert_eq!(steps[..], [WriteStep::Answer(Err(refused))]);
}

#[test]
fn only_errors_after_the_stamp_may_have_applied() {
    let unavailable = Unavailable { level: Consistency::All, required: 3, alive: 2 };
    assert!(!WriteError::from(unavailable).may_have_applied());
    assert!(!WriteError::NoSpace.may_have_applied());
    let level = Consistency::All;
    assert!(WriteError::Timeout { level, received: 1, required: 3 }.may_have_applied());
    assert!(WriteError::Store.may_have_applied());
}

#[test]
fn at_one_the_answer_follows_the_stamp_and_a_replica_that_never_responds_gets_a_hint() {
    let mut op = op(Consistency::One);
    assert_eq!(op.on_stamped()[..], sends());
    assert_eq!(op.on_acknowledged(host(1))[..], [answered(1)]);
    assert!(op.on_acknowledged(host(3)).is_empty());
    assert_eq!(op.on_deadline()[..], [hinted_to_self(&[2])]);
}

#[test]
fn the_hint_for_a_down_replica_is_committed_with_the_row() {
    let targets = targets(Consistency::Quorum, &[2], &[]);
    let (mut op, steps) = WriteOp::start(host(1), &targets, StampNeeds::NONE);
    assert_eq!(steps[..], [WriteStep::Stamp { missed: [host(2)].into_iter().collect() }]);
    assert_eq!(op.on_stamped()[..], [WriteStep::Send(send(3))]);
    assert!(op.on_acknowledged(host(1)).is_empty());
    assert_eq!(op.on_acknowledged(host(3))[..], [answered(2), hinted_to_self(&[])]);
}

#[test]
fn a_stamped_write_that_all_others_refuse_is_a_timeout() {
    let mut op = op(Consistency::Quorum);
    op.on_stamped();
    op.on_failed(host(1));
    op.on_refused(host(2), &WriteError::NoSpace);
    let ended = [timeout(Consistency::Quorum, 0, 2), hinted_to_self(&[])];
    assert_eq!(op.on_refused(host(3), &WriteError::NoSpace)[..], ended);
}
