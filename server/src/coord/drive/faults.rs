//! The planted bugs of the coordinator that need code of their own. See [`crate::faults`].

use ring::Tally;
use schema::{PartitionWrite, ReplicaMutation};

use super::Coordinator;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::read::{ReadOp, ReadStep, ReadSteps};
use crate::faults::plant;

/// Returns the plan's tally as if the new replicas of a moving ring partition had acknowledged.
pub(in crate::coord) fn tally_of_old_list(plan: &ReplicaPlan) -> Tally {
    let mut tally = plan.tally().clone();
    plan.newcomers().for_each(|host| _ = tally.acknowledge(host));
    tally
}

impl Coordinator {
    /// With `CoverStatic`, a static column change that accompanies a row change replaces
    /// all siblings. With `SkipReadFirst`, a write to a merge table reads nothing. With
    /// `OrderByArrival`, it has no origin.
    pub(in crate::coord) fn inject_into_write(&self, write: &mut PartitionWrite) {
        plant!(self.faults, OrderByArrival, {
            for change in &mut write.changes {
                if let ReplicaMutation::Versioned { write, .. } = &mut change.change
                    && let Some(cells) = write.change.as_cells_mut()
                {
                    cells.origin = None;
                }
            }
        });
        plant!(self.faults, SkipReadFirst, {
            for change in &mut write.changes {
                change.reads_first &= !change.table.conflict.is_merge();
            }
        });
        plant!(self.faults, CoverStatic, {
            let has_other_change = write.changes.len() >= 2;
            for change in &mut write.changes {
                if let ReplicaMutation::Versioned { key, .. } = &change.change {
                    change.reads_first |= has_other_change && key.is_static();
                }
            }
        });
    }
}

/// Reports the read repairs among `steps` as successful without sending them.
pub(in crate::coord) fn as_if_repaired(op: &mut ReadOp, steps: ReadSteps) -> ReadSteps {
    let after = |step| match step {
        ReadStep::Repair { to, .. } => op.on_repaired(to, true),
        step => ReadSteps::from_iter([step]),
    };
    steps.into_iter().flat_map(after).collect()
}
