//! Tests of the targets and hints of a write.

use ring::Strategy;
use schema::testing::host;
use types::Consistency;

use super::*;

/// Replicas 1, 2 and 3. `stand_ins` pairs a down replica with its stand-in.
pub(in crate::coord) fn targets(
    level: Consistency,
    down: &[u128],
    stand_ins: &[(u128, u128)],
) -> WriteTargets {
    let strategy = Strategy::Simple { replication_factor: 3 };
    let voters = [1, 2, 3].into_iter().chain(stand_ins.iter().map(|(_, host)| *host));
    let stand_in = |(absent, helper): &(u128, u128)| StandIn {
        absent: host(*absent),
        host: host(*helper),
        is_remote: false,
    };
    WriteTargets {
        replicas: [1, 2, 3].map(host).into_iter().collect(),
        down: down.iter().copied().map(host).collect(),
        stand_ins: stand_ins.iter().map(stand_in).collect(),
        tally: Tally::new(level, &strategy, "dc", voters.map(|number| (host(number), "dc"))),
    }
}

/// A send to a live replica, without hints.
pub(in crate::coord) fn send(number: u128) -> SendTo {
    SendTo { to: host(number), as_stand_in: false, missed: Hosts::new() }
}

pub(in crate::coord) fn kept(missed: u128, keeper: u128) -> KeepHint {
    KeepHint { missed: host(missed), keeper: host(keeper) }
}

fn all(sends: &AckTracker) -> Vec<SendTo> {
    sends.all().cloned().collect()
}

fn hints(sends: &AckTracker) -> Vec<KeepHint> {
    sends.hints().to_vec()
}

#[test]
fn a_stand_in_replaces_its_replica_and_stores_its_hint() {
    let sends = AckTracker::new(&targets(Consistency::Quorum, &[2], &[(2, 9)]), host(1));
    let stand_in =
        SendTo { to: host(9), as_stand_in: true, missed: [host(2)].into_iter().collect() };
    assert_eq!(all(&sends), [send(1), stand_in, send(3)]);
}

#[test]
fn a_timeout_after_a_replica_set_change_reports_too_few_acknowledgements() {
    let level = Consistency::One;
    let mut sends = AckTracker::new(&targets(level, &[], &[]), host(1)).waiting_for(host(1));
    assert_eq!(sends.on_acknowledged(host(2)), None);
    let timeout = WriteError::Timeout { level, received: 0, required: 1 };
    assert_eq!(sends.on_outdated(host(1)), Some(Err(timeout)));
}

#[test]
fn the_keeper_stores_hints_for_down_replicas_without_a_stand_in() {
    let targets = targets(Consistency::One, &[1, 2], &[]);
    let keeps = SendTo { missed: [1, 2].map(host).into_iter().collect(), ..send(3) };
    for keeper in [3, 7] {
        let sends = all(&AckTracker::new(&targets, host(keeper)));
        assert_eq!(sends, std::slice::from_ref(&keeps), "even if the keeper is not a target");
    }
}

#[test]
fn if_all_replicas_are_down_the_first_stand_in_stores_the_remaining_hints() {
    let targets = targets(Consistency::One, &[1, 2, 3], &[(1, 8), (2, 9)]);
    let sends = AckTracker::new(&targets, host(8));
    let missed = |hosts: &[u128]| hosts.iter().copied().map(host).collect();
    let stand_in = |to, hosts| SendTo { to: host(to), as_stand_in: true, missed: missed(hosts) };
    assert_eq!(all(&sends), [stand_in(8, &[1, 3]), stand_in(9, &[2])]);
}

#[test]
fn a_stand_in_counts_and_is_reported() {
    let mut sends = AckTracker::new(&targets(Consistency::Quorum, &[2, 3], &[(2, 9)]), host(1));
    assert_eq!(sends.on_acknowledged(host(1)), None);
    let ack_count = AckCount { replicas: 1, stand_ins: 1 };
    assert_eq!(sends.on_acknowledged(host(9)), Some(Ok(ack_count)));
    assert!(sends.is_over());
    assert_eq!(hints(&sends), [], "all hints were sent with the write");
}

#[test]
fn the_first_acknowledging_replica_in_preference_order_stores_the_hints() {
    let mut sends = AckTracker::new(&targets(Consistency::One, &[], &[]), host(3));
    sends.on_acknowledged(host(3));
    sends.on_acknowledged(host(2));
    sends.give_up();
    assert_eq!(hints(&sends), [kept(1, 2)]);
}

#[test]
fn the_hints_of_a_keeper_that_fails_or_does_not_respond_go_to_a_node_with_the_write() {
    for (stand_ins, failed, acknowledged, gives_up, expected) in [
        (vec![], vec![1], vec![3], false, vec![kept(1, 3), kept(2, 3)]),
        (vec![(2, 9)], vec![], vec![1, 3], true, vec![kept(2, 1)]),
        (vec![(2, 9)], vec![1, 3], vec![9], false, vec![kept(1, 9), kept(3, 9)]),
    ] {
        let mut sends = AckTracker::new(&targets(Consistency::One, &[2], &stand_ins), host(1));
        for number in failed {
            sends.on_failed(host(number));
        }
        for number in acknowledged {
            sends.on_acknowledged(host(number));
        }
        if gives_up {
            sends.give_up();
        }
        assert_eq!(hints(&sends), expected);
    }
}

#[test]
fn no_hints_are_stored_if_no_node_has_the_write() {
    let mut sends = AckTracker::new(&targets(Consistency::One, &[2], &[]), host(1));
    sends.on_failed(host(1));
    let level = Consistency::One;
    let timeout = WriteError::Timeout { level, received: 0, required: 1 };
    assert_eq!(sends.on_failed(host(3)), Some(Err(timeout)));
    assert_eq!(hints(&sends), []);
}
