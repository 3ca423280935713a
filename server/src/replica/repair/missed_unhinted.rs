//! Tracks replicas that have missed writes without a hint, so that anti-entropy repairs them first.
//!
//! The coordinator adds a replica that has been down for longer than the hint window. Anti-entropy
//! removes it as soon as it is live again. The set is not persisted, because it only makes a round
//! start sooner.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use ring::HostId;

/// The replicas that have missed writes without a hint. Bounded by the members ever seen down.
#[derive(Debug, Default)]
pub struct MissedUnhinted(Mutex<BTreeSet<HostId>>);

impl MissedUnhinted {
    /// Records that `host` has missed a write for which no hint is stored.
    pub fn note(&self, host: HostId) {
        self.0.lock().insert(host);
    }

    /// Removes `host`, and returns whether it has missed writes.
    pub fn take(&self, host: HostId) -> bool {
        self.0.lock().remove(&host)
    }
}
