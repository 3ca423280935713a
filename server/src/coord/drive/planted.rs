//! The bugs that tests plant into operations; without one all of this does what is right.

use ring::Tally;
use schema::{CopyChange, PartitionWrite};

use super::Coordinator;
use super::replica_plan::ReplicaPlan;
use crate::config::Planted;
use crate::coord::read::{ReadOp, ReadStep, ReadSteps};

impl Coordinator {
    /// The tally of a place; where `bug` is planted the new list of a partition that moves counts as met.
    pub(super) fn tally_unless(&self, bug: Planted, plan: &ReplicaPlan) -> Tally {
        let mut tally = plan.tally().clone();
        if self.planted.is(bug) {
            plan.newcomers().for_each(|host| _ = tally.acknowledge(host));
        }
        tally
    }

    /// Who must have what a read shows, where a planted bug says so.
    pub(super) fn repaired_by_bug(&self, plan: &ReplicaPlan) -> Option<Tally> {
        let bug = Planted::RepairOldList;
        self.planted.is(bug).then(|| self.tally_unless(bug, plan))
    }

    /// With [`Planted::CoverStatic`], a change of static columns beside a row replaces all siblings.
    pub(super) fn inject_into_write(&self, write: &mut PartitionWrite) {
        if self.planted.is(Planted::CoverStatic) && write.changes.len() >= 2 {
            for change in &mut write.changes {
                if let CopyChange::Versioned { key, .. } = &change.change {
                    change.reads_first |= key.is_static();
                }
            }
        }
    }
}

/// The steps of a read whose repairs count without being sent.
pub(super) fn as_if_repaired(op: &mut ReadOp, steps: ReadSteps) -> ReadSteps {
    let after = |step| match step {
        ReadStep::Repair { to, .. } => op.on_repaired(to, true),
        step => ReadSteps::from_iter([step]),
    };
    steps.into_iter().flat_map(after).collect()
}
