//! The planted bugs of streaming that need code of their own. See [`crate::faults`].

use std::collections::BTreeSet;

use parking_lot::Mutex;
use ring::PartitionId;

use super::Moves;
use super::duties::{MoveInputs, Source};
use crate::faults::{Fault, plant};

/// The ring partitions that this node has ever reported complete. Only [`Fault::KeepReports`] adds
/// to the set.
pub type PastReports = Mutex<BTreeSet<u16>>;

/// The faults that skip sources. The rows of those sources must not arrive in another way.
pub(super) const SKIPPING_SOURCES: [Fault; 7] = [
    Fault::CompleteFromOne,
    Fault::MoveAtOnce,
    Fault::TrustEarlyCopy,
    Fault::KeepReports,
    Fault::AskNewcomersOnly,
    Fault::AskHalfOfFewer,
    Fault::AskOneAfterLoss,
];

impl Moves {
    /// Removes the sources that a fault skips before the node reports a ring partition complete.
    pub(super) fn inject_into_sources(
        &self,
        inputs: MoveInputs<'_>,
        partition: PartitionId,
        mut sources: Vec<Source>,
    ) -> Vec<Source> {
        let faults = self.node.faults;
        let stays = || !inputs.is_new_to(partition);
        let metadata = &inputs.snapshot.value;
        // Leaving replicas come first in the list, and they stream in any case.
        plant!(faults, CompleteFromOne, return sources.pop().into_iter().collect());
        plant!(faults, AskOneAfterLoss, {
            if metadata.members.iter().any(|member| metadata.is_given_up(member.host)) {
                sources.truncate((!stays()).into());
            }
        });
        let mut skips_all = false;
        plant!(faults, MoveAtOnce, skips_all = true);
        plant!(faults, TrustEarlyCopy, skips_all = true);
        plant!(faults, KeepReports, {
            skips_all = self.past_reports.lock().contains(&partition.number());
        });
        plant!(faults, AskNewcomersOnly, skips_all = stays());
        plant!(faults, AskHalfOfFewer, skips_all = stays() && inputs.has_reports(partition));
        if skips_all { Vec::new() } else { sources }
    }
}
