//! The queue of ring partitions to repair ahead of regular anti-entropy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use ring::{HostId, PartitionId};
use tokio::sync::Notify;

/// Pending urgent repairs. Holds at most one entry per host and ring partition.
#[derive(Debug, Default)]
pub struct UrgentRepairs {
    wanted: Mutex<BTreeMap<HostId, BTreeSet<u16>>>,
    is_wanted: Notify,
}

impl UrgentRepairs {
    /// Schedules a repair of `partitions` with `host` as soon as it is live, regardless of which
    /// node normally starts sessions. Use it when the host may have missed writes that have no
    /// hints.
    pub fn want(&self, host: HostId, partitions: impl IntoIterator<Item = PartitionId>) {
        let numbers = partitions.into_iter().map(PartitionId::number);
        self.wanted().entry(host).or_default().extend(numbers);
        self.is_wanted.notify_one();
    }

    /// Returns the number of queued ring partitions, summed over all hosts.
    pub fn waiting(&self) -> usize {
        self.wanted().values().map(BTreeSet::len).sum()
    }

    /// Removes and returns the entries of live hosts.
    pub(super) fn take(&self, alive: &BTreeSet<HostId>) -> BTreeMap<HostId, BTreeSet<u16>> {
        let mut wanted = self.wanted();
        let (taken, left) =
            std::mem::take(&mut *wanted).into_iter().partition(|(host, _)| alive.contains(host));
        *wanted = left;
        taken
    }

    /// Requeues ring partitions whose repair failed, for the next round.
    pub(super) fn put_back(&self, host: HostId, partitions: &[u16]) {
        self.wanted().entry(host).or_default().extend(partitions);
    }

    /// Waits until a repair is scheduled.
    pub(super) async fn is_wanted(&self) {
        self.is_wanted.notified().await;
    }

    fn wanted(&self) -> MutexGuard<'_, BTreeMap<HostId, BTreeSet<u16>>> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
