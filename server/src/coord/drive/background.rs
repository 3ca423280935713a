//! What is done for a write that is finished: a node that has it keeps hints for those that have
//! missed it.
//!
//! Law: no client waits for this, and there is a bound on how much of it is done at once. What is given up
//! here, and what a crash takes, is made good by anti-entropy.

use std::sync::Arc;

use bytes::Bytes;
use ring::HostId;
use smallvec::SmallVec;

use super::replica_plan::ReplicaPlan;
use super::{CoordCounters, Coordinator};
use crate::coord::ack_tracker::KeepHint;

/// Of how many writes hints are kept at once.
pub const BACKGROUND_MAX: usize = 16_384;

impl Coordinator {
    /// Has hints kept of a write that is finished.
    pub(super) fn finish_in_background(
        &self,
        plan: &Arc<ReplicaPlan>,
        hints: SmallVec<[KeepHint; 2]>,
        keys: Vec<Bytes>,
    ) {
        let Ok(permit) = Arc::clone(&self.background).try_acquire_owned() else {
            return CoordCounters::count(&self.counters.hints_forgone);
        };
        let (coordinator, plan) = (self.clone(), Arc::clone(plan));
        self.spawn(async move {
            let _permit = permit;
            coordinator.keep_hints(&plan, &hints, &keys).await;
        });
    }

    async fn keep_hints(&self, plan: &ReplicaPlan, hints: &[KeepHint], keys: &[Bytes]) {
        let Some(KeepHint { keeper, .. }) = hints.first() else { return };
        // One node keeps all hints of a write.
        let missed: Vec<HostId> = hints.iter().map(|hint| hint.missed).collect();
        let deadline = self.clock.now() + self.timeouts.write;
        let is_kept = self.client(plan, *keeper, deadline).keep_hints(keys, missed).await;
        if !is_kept {
            CoordCounters::count(&self.counters.hints_forgone);
        }
    }
}
