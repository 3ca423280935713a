//! Keeps the state of each Paxos group in memory, so that a vote or a read needs no disk read.
//!
//! Invariant: a cached state is the record as the commit loop sees it, including the pending batch.
//! A higher ballot is therefore noted before its batch is visible. A term is noted as established
//! only after its fsync.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use ring::serial::Ballot;

use super::{GroupId, GroupState};

/// The groups that have voted since the start. An entry is removed with its record.
#[derive(Debug, Clone, Default)]
pub(in crate::replica) struct GroupCache(Arc<Mutex<BTreeMap<GroupId, CachedGroup>>>);

#[derive(Debug)]
struct CachedGroup {
    state: Arc<GroupState>,
    /// The last term that is established on disk.
    established: Option<Ballot>,
}

impl GroupCache {
    pub(super) fn state(&self, group: GroupId) -> Option<Arc<GroupState>> {
        self.0.lock().get(&group).map(|cached| Arc::clone(&cached.state))
    }

    /// Returns the ballot of the established term, unless a higher one was promised.
    pub(super) fn current_term(&self, group: GroupId) -> Option<Ballot> {
        self.0
            .lock()
            .get(&group)
            .filter(|cached| cached.established == cached.state.promised())?
            .established
    }

    /// Notes a state that the pending batch has.
    pub(super) fn note_pending(&self, group: GroupId, state: &Arc<GroupState>) {
        self.0
            .lock()
            .entry(group)
            .and_modify(|cached| cached.state = Arc::clone(state))
            .or_insert_with(|| CachedGroup { state: Arc::clone(state), established: None });
    }

    /// Notes a state that is on disk.
    pub(super) fn note_synced(&self, group: GroupId, state: &GroupState) {
        if let Some(cached) = self.0.lock().get_mut(&group) {
            cached.established = state.established();
        }
    }

    /// Makes the group's next vote read the record.
    pub(super) fn forget(&self, group: GroupId) {
        self.0.lock().remove(&group);
    }
}
