//! Registers this node's store id and addresses in the metadata.
//!
//! Invariant: the checks of a returning node apply to the entry that its change replaces. The
//! metadata in an old copy of a data directory therefore decides nothing.

use std::sync::Arc;

use ring::register::RegisterValue;
use schema::{Member, MetadataChange, Snapshot};

use super::{DirectoryRefused, LISTEN_MAX, Membership, PROPOSE_WAIT};
use crate::cluster::{Objection, Phase, SEEDS_PAGE};
use crate::faults::plant;
use crate::register::ProposeFailure;

/// The phase of a node that is about to check its entry again.
const AGAIN: Phase = Phase::Registering { obstacle: None };

impl Membership {
    /// Updates this node's entry if it is missing or out of date in the checked `snapshot`.
    pub(super) async fn register(&self, snapshot: &Snapshot) -> Phase {
        let member = self.member();
        let mut entry = snapshot.member(member.host);
        if entry == Some(&member) {
            return Phase::Member;
        }
        let location = entry.and_then(|entry| check_location_change(snapshot, entry, &member));
        if let Some(obstacle) = location {
            return Phase::Registering { obstacle: Some(obstacle) };
        }
        if has_lost_only_voter(snapshot, &member) {
            return self.reform_alone(snapshot).await;
        }
        let deadline = self.clock.now() + PROPOSE_WAIT;
        let join = if self.terms.is_ring_ordered && !snapshot.value.is_formed() {
            MetadataChange::JoinInOrder(member.clone())
        } else {
            MetadataChange::Join(member.clone())
        };
        plant!(self.witness.faults, JoinUnconditionally, entry = None);
        let outcome = if let Some(entry) = entry {
            let proposal = self.proposals.propose_replacing(entry.clone(), join, deadline);
            // The seeds refuse a twin until the deadline, and its original may be down by then.
            tokio::select! {
                biased;
                outcome = proposal => outcome,
                () = self.until_twin(snapshot) => return AGAIN,
            }
        } else {
            // Set the weight first, so that the node's initial share of the ring is correct.
            self.ask_for_weight().await;
            let join = Box::pin(self.standby_change(&snapshot.value)).await.unwrap_or(join);
            self.proposals.propose(join, deadline).await
        };
        let is_registered =
            self.cluster.snapshot().is_some_and(|it| it.value.members.contains(&member));
        match outcome {
            _ if is_registered => Phase::Member,
            Ok(_) => AGAIN,
            Err(failure) => blocked(&failure, snapshot, &member),
        }
    }

    /// Fails if this node has reformed a cluster of one, and peers know that the cluster had grown.
    pub(super) async fn check_reform(&self, snapshot: &Snapshot) -> Result<(), DirectoryRefused> {
        if !self.is_only_member() || !self.proposals.has_reformed_alone(&snapshot.value) {
            return Ok(());
        }
        // If the others have reformed too, their generation can be the higher one.
        let grown = self.cluster.refused_metadata().filter(|refused| {
            refused.value.members.len() > 1 && refused.objection != Objection::Unconfirmed
        });
        let peer = self.cluster.refused_by().or(grown.map(|refused| refused.from));
        let Some(peer) = peer else { return Ok(()) };
        let reason = format!(
            "this data directory is a copy from before the cluster grew, and {peer} has newer \
             metadata. Reform the seeds there if its status says so. Then move the \
             subdirectory `rows` away, and start this node with that node as its seed. To go on \
             from the copy instead, stop all other nodes and run `starling rolled-back DIR`"
        );
        Err(self.mark(snapshot, reason).await)
    }

    /// Restores the vote of a cluster's only member.
    async fn reform_alone(&self, snapshot: &Snapshot) -> Phase {
        if let Some(obstacle) = self.lost_metadata() {
            return Phase::Registering { obstacle: Some(obstacle) };
        }
        // If the cluster has grown since this copy was taken, its members will soon connect.
        self.phase.store(Arc::new(AGAIN));
        tokio::time::sleep(LISTEN_MAX).await;
        if self.cluster.version() != Some(snapshot.value.version()) {
            return AGAIN;
        }
        let deadline = self.clock.now() + PROPOSE_WAIT;
        let outcome = self.proposals.reform_alone(snapshot.value.clone(), deadline).await;
        outcome.map_or_else(|failure| blocked(&failure, snapshot, &self.member()), |_| AGAIN)
    }
}

/// Returns the phase after a failed proposal. Gossip shortens the obstacle, so the advice is first.
///
/// A reform can lose changes, so only a seed that knows that its own vote is gone advises one.
fn blocked(failure: &ProposeFailure, snapshot: &Snapshot, member: &Member) -> Phase {
    let old_store =
        snapshot.member(member.host).map(|it| it.store).filter(|it| *it != member.store);
    let has_lost_vote = old_store.is_some_and(|it| snapshot.value.acceptors.now().contains(it));
    let obstacle = match failure {
        ProposeFailure::NoAgreement { why, .. } if has_lost_vote => format!(
            "this seed has lost its vote. Start the other seeds. If most have lost theirs, and \
             this node has the highest epoch, run `starling seed reform --force {}` on it (see \
             {SEEDS_PAGE}): {why}",
            member.store
        ),
        ProposeFailure::NoAgreement { why, .. } => format!(
            "most seeds must vote: check that they run, and that cluster.seeds has their current \
             addresses (see {SEEDS_PAGE}): {why}"
        ),
        // The queue is full or the node is stopping. Neither needs an operator.
        ProposeFailure::Overloaded => return AGAIN,
        other => other.to_string(),
    };
    Phase::Registering { obstacle: Some(obstacle) }
}

/// Returns whether `member` is the only member and its previous store is the only acceptor.
fn has_lost_only_voter(snapshot: &Snapshot, member: &Member) -> bool {
    let [known] = &snapshot.value.members[..] else { return false };
    let is_only_voter = snapshot.value.acceptors.now().as_slice() == [known.store];
    is_only_voter && known.host == member.host && known.store != member.store
}

/// Returns an error message if the node's rack or data center has changed while keyspaces exist.
/// They determine replica placement, so they must not change once there can be rows.
fn check_location_change(snapshot: &Snapshot, known: &Member, member: &Member) -> Option<String> {
    let place = |member: &Member| format!("{} / {}", member.datacenter, member.rack);
    let was = place(known);
    let is = place(member);
    (was != is && !snapshot.keyspaces.is_empty()).then(|| {
        format!(
            "this node is registered in {was} and configured as {is}: its rows would have to move"
        )
    })
}
