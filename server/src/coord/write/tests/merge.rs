//! Writes that need no stamp.

use super::*;

fn started(me: u128, level: Consistency) -> (WriteOp, WriteSteps) {
    WriteOp::start_merge(host(me), &targets(level, &[], &[]))
}

fn sends(hosts: [u128; 3]) -> Vec<WriteStep> {
    hosts.map(|number| WriteStep::Send(send(number))).to_vec()
}

fn hinted(hints: &[(u128, u128)]) -> WriteStep {
    WriteStep::StoreHints(hints.iter().map(|(missed, keeper)| kept(*missed, *keeper)).collect())
}

#[test]
fn every_replica_is_sent_the_write_at_once_this_node_first() {
    assert_eq!(started(2, Consistency::One).1[..], sends([2, 1, 3]));
    assert_eq!(started(9, Consistency::All).1[..], sends([1, 2, 3]), "it is not a replica");
}

#[test]
fn the_client_is_answered_when_its_level_is_met_and_only_once() {
    let (mut op, _) = started(1, Consistency::Quorum);
    assert!(op.on_acknowledged(host(3)).is_empty());
    assert!(op.on_acknowledged(host(3)).is_empty(), "a duplicate counts once");
    assert_eq!(op.on_acknowledged(host(1))[..], [answered(2)]);
    assert_eq!(op.on_acknowledged(host(2))[..], [hinted(&[])]);
}

#[test]
fn a_write_fails_early_when_no_response_is_outstanding() {
    let (mut op, _) = started(1, Consistency::Quorum);
    op.on_acknowledged(host(1));
    assert!(op.on_failed(host(2)).is_empty());
    let ended = [timeout(Consistency::Quorum, 1, 2), hinted(&[(2, 1), (3, 1)])];
    assert_eq!(op.on_refused(host(3), &WriteError::NoSpace)[..], ended);
}

#[test]
fn at_the_deadline_the_client_gets_the_counts() {
    let (mut op, _) = started(1, Consistency::All);
    op.on_acknowledged(host(1));
    op.on_acknowledged(host(2));
    let ended = [timeout(Consistency::All, 2, 3), hinted(&[(3, 1)])];
    assert_eq!(op.on_deadline()[..], ended);
}

#[test]
fn if_every_replica_refuses_the_client_gets_the_reason() {
    let (mut op, _) = started(1, Consistency::One);
    assert!(op.on_refused(host(1), &WriteError::Overloaded).is_empty());
    assert!(op.on_refused(host(2), &WriteError::NoSpace).is_empty());
    let refused = WriteStep::Answer(Err(WriteError::NoSpace));
    assert_eq!(op.on_refused(host(3), &WriteError::NoSpace)[..], [refused, hinted(&[])]);
}

#[test]
fn one_lost_response_makes_a_timeout_even_if_the_others_refuse() {
    let (mut op, _) = started(1, Consistency::One);
    op.on_failed(host(1));
    op.on_refused(host(2), &WriteError::NoSpace);
    let ended = [timeout(Consistency::One, 0, 1), hinted(&[])];
    assert_eq!(op.on_refused(host(3), &WriteError::NoSpace)[..], ended);
}
