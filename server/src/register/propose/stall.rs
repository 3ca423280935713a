//! Tracks whether the register makes progress, for `starling status`.
//!
//! The register is *stalled* on a node when the node's last proposal found no agreement. The node
//! then reads the register in the background. A read needs the same two rounds as a change, so its
//! success shows that changes work again.

use std::collections::BTreeMap;
use std::time::Duration;

use ring::register::Proposer;
use schema::ChangeDeclined;

use super::{Proposals, ProposeFailure, Proposed};

/// The minimum pause before a background read. Jitter adds up to the same time again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The timeout of a background read of a small value.
const READ_WAIT: Duration = Duration::from_secs(30);

impl Proposals {
    /// Describes why the register is stalled, or returns `None` if it is not.
    pub fn stall(&self) -> Option<String> {
        let why = self.stall.lock().clone()?;
        Some(format!(
            "schema and membership changes are failing: {why}; check that a majority of the seeds \
             is up, reachable and not overloaded"
        ))
    }

    /// Records the result of a proposal that this node has run.
    pub(super) fn note_outcome(&self, outcome: &Result<Proposed, ProposeFailure>) {
        match outcome {
            Ok(_) | Err(ProposeFailure::Refused(_)) => *self.stall.lock() = None,
            Err(ProposeFailure::NoAgreement { why, .. }) => {
                *self.stall.lock() = Some(why.clone());
            }
            Err(ProposeFailure::NotFormed | ProposeFailure::Overloaded) => {}
        }
    }

    /// Reads the register until a read succeeds. Returns at once if the register is not stalled.
    pub(super) async fn retry_while_stalled(&self) {
        while self.stall.lock().is_some() {
            tokio::time::sleep(RETRY_PAUSE + self.random.up_to(RETRY_PAUSE)).await;
            // Every ballot costs each live acceptor an fsync, so wait until a read can succeed.
            let Some(snapshot) = self.cluster.snapshot() else { continue };
            if !self.cluster.has_live_majority() {
                continue;
            }
            let (proposer, steps) = Proposer::read(snapshot.value.clone(), self.terms());
            let deadline = self.clock.now() + READ_WAIT + self.proposal_extension();
            let unchanged = |_, _| Err(ChangeDeclined::Nothing);
            let outcome = self.drive(proposer, steps, &BTreeMap::new(), unchanged, deadline).await;
            self.note_outcome(&outcome);
        }
    }
}
