//! Tracks the targets of a write, and decides when to answer the client and where to store hints.
//!
//! ```text
//! replica                  receives the write   stores the hint
//! live                     the replica          -
//! down, with a stand-in    the stand-in         the stand-in, with the row
//! down, no stand-in        no node              the coordinator if it is a target, otherwise the
//!                                               first live replica; with the row
//! no response, or refused  unknown              the first target that has the write, at the end
//! ```
//!
//! "First" refers to the order of the preference list.
//!
//! Invariants:
//! - The client is answered exactly once: when the level is met and the stamping node has synced,
//!   when no response is outstanding, at the deadline, or when a response shows that the replica
//!   set has changed.
//! - For each replica that missed the write, exactly one node that has the write stores a hint. If
//!   no node has the write, or a crash loses the hint, anti-entropy repairs the replicas.

use ring::{HOSTS_INLINE, HostId, StandIn, Tally};
use smallvec::SmallVec;

use crate::coord::ack_count::AckCount;
use crate::coord::error::WriteError;
use crate::coord::read::gather::Hosts;

/// The nodes that should store a row, under one metadata epoch and one set of live nodes.
#[derive(Debug, Clone)]
pub struct WriteTargets {
    /// The row's replicas, in preference order.
    pub replicas: Hosts,
    /// The replicas that are down.
    pub down: Hosts,
    /// Fallback nodes for the replicas that are down (sloppy quorum).
    pub stand_ins: SmallVec<[StandIn; 2]>,
    /// An empty tally in which the replicas and the stand-ins count.
    pub tally: Tally,
}

/// The request that carries a write to one target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SendTo {
    /// The target node.
    pub to: HostId,
    /// Whether the target is a stand-in.
    pub as_stand_in: bool,
    /// The down replicas for which the target stores hints with the row.
    pub missed: Hosts,
}

/// A hint to store after a write has finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeepHint {
    /// The replica that has missed the write.
    pub missed: HostId,
    /// The node that has the write and stores the hint.
    pub keeper: HostId,
}

/// The result for the client.
pub(super) type WriteOutcome = Result<AckCount, WriteError>;

/// The targets of one write and the state of each.
#[derive(Debug, Clone)]
pub(super) struct AckTracker {
    tally: Tally,
    /// The tally before any acknowledgement.
    empty_tally: Tally,
    /// In preference order. A stand-in takes the position of its replica.
    targets: SmallVec<[Target; HOSTS_INLINE]>,
    /// Success is not reported until this node has responded or failed.
    waits_for: Option<HostId>,
    is_answered: bool,
}

#[derive(Debug, Clone)]
struct Target {
    send: SendTo,
    /// The replica that misses the write if this send fails.
    replica: HostId,
    state: SendState,
    /// Whether [`AckTracker::take_response`] has returned this target.
    is_taken: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SendState {
    Open,
    Acknowledged,
    Failed,
}

impl AckTracker {
    /// Plans the sends of a write.
    ///
    /// `keeper` stores the hints for down replicas that have no stand-in. If `keeper` is not a
    /// target, the first live replica does, or failing that the first stand-in.
    pub(in crate::coord) fn new(write_targets: &WriteTargets, keeper: HostId) -> Self {
        let mut targets: SmallVec<[Target; HOSTS_INLINE]> = SmallVec::new();
        let mut unhinted = Hosts::new();
        for &replica in &write_targets.replicas {
            let stand_in =
                write_targets.stand_ins.iter().find(|stand_in| stand_in.absent == replica);
            if let Some(StandIn { host, .. }) = stand_in {
                let missed = Hosts::from_elem(replica, 1);
                let send = SendTo { to: *host, as_stand_in: true, missed };
                targets.push(Target { send, replica, state: SendState::Open, is_taken: false });
            } else if write_targets.down.contains(&replica) {
                unhinted.push(replica);
            } else {
                let send = SendTo { to: replica, as_stand_in: false, missed: Hosts::new() };
                targets.push(Target { send, replica, state: SendState::Open, is_taken: false });
            }
        }
        let at = targets.iter().position(|target| target.send.to == keeper);
        let at = at.or_else(|| targets.iter().position(|target| !target.send.as_stand_in));
        if let Some(target) = targets.get_mut(at.unwrap_or(0)) {
            target.send.missed.extend(unhinted);
        }
        let empty_tally = write_targets.tally.clone();
        Self {
            tally: empty_tally.clone(),
            empty_tally,
            targets,
            waits_for: None,
            is_answered: false,
        }
    }

    /// Delays a successful answer until `host` has responded or failed.
    pub(super) fn waiting_for(self, host: HostId) -> Self {
        Self { waits_for: Some(host), ..self }
    }

    /// Returns all sends, in preference order.
    pub(in crate::coord) fn all(&self) -> impl Iterator<Item = &SendTo> {
        self.targets.iter().map(|target| &target.send)
    }

    /// Records that a node has the write on disk.
    pub(super) fn on_acknowledged(&mut self, from: HostId) -> Option<WriteOutcome> {
        self.end(from, SendState::Acknowledged);
        self.tally.acknowledge(from);
        self.settle()
    }

    /// Records that a node has the write on disk, but its metadata names another replica set. The
    /// attempt ends with a timeout, because the new replicas must get the write too.
    pub(super) fn on_outdated(&mut self, from: HostId) -> Option<WriteOutcome> {
        self.end(from, SendState::Acknowledged);
        let outcome = Err(WriteError::timeout(&self.tally));
        self.answer(outcome)
    }

    /// Records that a node refused the write or is unreachable.
    pub(in crate::coord) fn on_failed(&mut self, from: HostId) -> Option<WriteOutcome> {
        self.end(from, SendState::Failed);
        self.settle()
    }

    /// Stops waiting. Every target that has not responded counts as having missed the write.
    pub(super) fn give_up(&mut self) -> Option<WriteOutcome> {
        for target in self.targets.iter_mut().filter(|target| target.state == SendState::Open) {
            target.state = SendState::Failed;
        }
        let outcome = if self.tally.is_met() {
            Ok(self.ack_count())
        } else {
            Err(WriteError::timeout(&self.tally))
        };
        self.answer(outcome)
    }

    /// Returns `answer`, or `None` if the client has already been answered.
    pub(in crate::coord) fn answer(&mut self, answer: WriteOutcome) -> Option<WriteOutcome> {
        (!std::mem::replace(&mut self.is_answered, true)).then_some(answer)
    }

    /// Whether every target has acknowledged or failed.
    pub(super) fn is_over(&self) -> bool {
        self.targets.iter().all(|target| target.state != SendState::Open)
    }

    /// Returns a replica that has responded or failed, and whether it has the write. Each is
    /// returned once. Stand-ins and replicas that are down are never returned.
    pub(super) fn take_response(&mut self) -> Option<(HostId, bool)> {
        let is_new = |target: &&mut Target| {
            target.state != SendState::Open && !target.is_taken && !target.send.as_stand_in
        };
        let target = self.targets.iter_mut().find(is_new)?;
        target.is_taken = true;
        Some((target.replica, target.state == SendState::Acknowledged))
    }

    /// Returns the hints that remain to be stored once the write has finished.
    pub(in crate::coord) fn hints(&self) -> SmallVec<[KeepHint; 2]> {
        // Handoff sends the keeper's own copy of the row, so the keeper must have the write.
        let has_write = |target: &&Target| target.state == SendState::Acknowledged;
        // A stand-in deletes its rows after the handoff, so a replica is the better keeper.
        let true_replica = |target: &&Target| has_write(target) && !target.send.as_stand_in;
        let keeper = self.targets.iter().find(true_replica);
        let Some(keeper) = keeper.or_else(|| self.targets.iter().find(has_write)) else {
            return SmallVec::new();
        };
        let failed = self.targets.iter().filter(|target| target.state != SendState::Acknowledged);
        let missed = failed.flat_map(|target| {
            // The hints that a failed target should have stored with the row are missing too.
            let carried = target.send.missed.iter().filter(|host| **host != target.replica);
            [&target.replica].into_iter().chain(carried)
        });
        missed.map(|missed| KeepHint { missed: *missed, keeper: keeper.send.to }).collect()
    }

    fn end(&mut self, host: HostId, state: SendState) {
        let open = |target: &&mut Target| target.send.to == host && target.state == SendState::Open;
        if let Some(target) = self.targets.iter_mut().find(open) {
            target.state = state;
        }
    }

    /// Returns the answer if the level is met or no response is outstanding.
    fn settle(&mut self) -> Option<WriteOutcome> {
        let is_open = |target: &Target| {
            target.state == SendState::Open && Some(target.send.to) == self.waits_for
        };
        if self.tally.is_met() && !self.targets.iter().any(is_open) {
            let ack_count = self.ack_count();
            self.answer(Ok(ack_count))
        } else if self.is_over() {
            self.give_up()
        } else {
            None
        }
    }

    fn ack_count(&self) -> AckCount {
        let acknowledged =
            self.targets.iter().filter(|target| target.state == SendState::Acknowledged);
        AckCount::of(
            &self.empty_tally,
            acknowledged.map(|target| (target.send.to, target.send.as_stand_in)),
        )
    }
}

#[cfg(test)]
pub(in crate::coord) mod tests;
