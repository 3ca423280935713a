//! Stores hints after a write has finished, on a node that has the write (hinted handoff).
//!
//! Invariant: no client waits for this work, and its concurrency is bounded. If a hint is dropped
//! here or lost in a crash, anti-entropy repairs the replica.

use std::sync::Arc;

use bytes::Bytes;
use ring::HostId;
use smallvec::SmallVec;

use crate::coord::Coordinator;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::write::ack_tracker::KeepHint;

/// The maximum number of writes whose hints are being stored at once.
pub const BACKGROUND_MAX: usize = 16_384;

impl Coordinator {
    /// Stores the hints of a finished write in a background task, or drops them if too many such
    /// tasks are running.
    pub(super) fn finish_in_background(
        &self,
        plan: &Arc<ReplicaPlan>,
        hints: SmallVec<[KeepHint; 2]>,
        keys: Vec<Bytes>,
    ) {
        let Ok(permit) = Arc::clone(&self.background).try_acquire_owned() else {
            return self.counters.hints_forgone.increment();
        };
        let coordinator = self.clone();
        let plan = Arc::clone(plan);
        self.spawn(async move {
            let _permit = permit;
            coordinator.keep_hints(&plan, &hints, &keys).await;
        });
    }

    async fn keep_hints(&self, plan: &ReplicaPlan, hints: &[KeepHint], keys: &[Bytes]) {
        let Some(KeepHint { keeper, .. }) = hints.first() else { return };
        // All hints of a write go to the same node.
        let missed: Vec<HostId> = hints.iter().map(|hint| hint.missed).collect();
        let deadline = self.clock.now() + self.timeouts.write;
        let is_kept = self.client(plan, *keeper, deadline).keep_hints(keys, missed).await;
        if !is_kept {
            self.counters.hints_forgone.increment();
        }
    }
}
