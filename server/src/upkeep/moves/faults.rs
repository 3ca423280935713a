//! The planted bugs of streaming that need code of their own. See [`crate::faults`].

use std::collections::BTreeSet;

use parking_lot::Mutex;
use ring::PartitionId;

use super::Moves;
use super::duties::{MoveInputs, Source};
use crate::faults::Fault;

/// The ring partitions that this node has ever reported complete. Only [`Fault::KeepReports`] adds
/// to the set.
pub type PastReports = Mutex<BTreeSet<u16>>;

impl Moves {
    /// Whether a fault skips sources. Their rows must then not arrive in another way.
    pub(super) fn has_move_fault(&self) -> bool {
        let faults = [
            Fault::CompleteFromOne,
            Fault::MoveAtOnce,
            Fault::TrustEarlyCopy,
            Fault::KeepReports,
            Fault::AskNewcomersOnly,
            Fault::AskHalfOfFewer,
            Fault::AskOneAfterLoss,
        ];
        faults.into_iter().any(|fault| self.faults.on(fault))
    }

    /// Removes the sources that a fault skips before the node reports a ring partition complete.
    pub(super) fn inject_into_sources(
        &self,
        inputs: MoveInputs<'_>,
        partition: PartitionId,
        mut sources: Vec<Source>,
    ) -> Vec<Source> {
        let faults = self.faults;
        if faults.on(Fault::CompleteFromOne) {
            // Leaving replicas come first in the list, and they stream in any case.
            return sources.pop().into_iter().collect();
        }
        let stays = || !inputs.is_new_to(partition);
        let metadata = &inputs.snapshot.value;
        if faults.on(Fault::AskOneAfterLoss)
            && metadata.members.iter().any(|member| metadata.is_given_up(member.host))
        {
            sources.truncate((!stays()).into());
        }
        let skips_all = faults.on(Fault::MoveAtOnce)
            || faults.on(Fault::TrustEarlyCopy)
            || (faults.on(Fault::KeepReports)
                && self.past_reports.lock().contains(&partition.number()))
            || (faults.on(Fault::AskNewcomersOnly) && stays())
            || (faults.on(Fault::AskHalfOfFewer) && stays() && inputs.has_reports(partition));
        if skips_all { Vec::new() } else { sources }
    }
}
