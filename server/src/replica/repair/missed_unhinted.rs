//! Tracks replicas that have missed writes without a hint, so that anti-entropy repairs them first.
//!
//! The coordinator adds a replica that has been down for longer than the hint window. Anti-entropy
//! removes it as soon as it is live again. The set is not persisted, because it only makes a round
//! start sooner.

use std::collections::BTreeSet;

use parking_lot::{Mutex, MutexGuard};
use ring::HostId;

/// The replicas that have missed writes without a hint. Bounded by the members ever seen down.
#[derive(Debug, Default)]
pub struct MissedUnhinted(Mutex<BTreeSet<HostId>>);

impl MissedUnhinted {
    /// Records that `host` has missed a write for which no hint is stored.
    pub fn note(&self, host: HostId) {
        self.hosts().insert(host);
    }

    /// Whether any of the `alive` hosts has missed writes.
    pub fn is_any_of(&self, alive: &BTreeSet<HostId>) -> bool {
        !self.hosts().is_disjoint(alive)
    }

    /// Removes and returns the hosts that are in `alive`.
    pub fn take(&self, alive: &BTreeSet<HostId>) -> BTreeSet<HostId> {
        let mut hosts = self.hosts();
        let taken = hosts.intersection(alive).copied().collect();
        hosts.retain(|host| !alive.contains(host));
        taken
    }

    fn hosts(&self) -> MutexGuard<'_, BTreeSet<HostId>> {
        self.0.lock()
    }
}
