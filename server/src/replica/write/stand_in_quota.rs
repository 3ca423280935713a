//! Limits the data that this node holds as a stand-in for replicas that are down.
//!
//! Above the limit, the node rejects stand-in writes and does not count towards their consistency
//! level. The total is an estimate: each accepted write adds its size, even if it rewrites a row,
//! and hinted handoff recomputes the total from disk.

use std::sync::atomic::{AtomicU64, Ordering};

/// The bytes of rows that this node holds for others.
#[derive(Debug)]
pub struct StandInQuota {
    bytes: AtomicU64,
    bytes_max: u64,
}

impl StandInQuota {
    /// Creates an unused quota of `bytes_max`.
    pub fn up_to(bytes_max: u64) -> Self {
        Self { bytes: AtomicU64::new(0), bytes_max }
    }

    /// Reserves `bytes`. Returns `false` if that would exceed the quota.
    pub fn admit(&self, bytes: usize) -> bool {
        let more = |held: u64| held.checked_add(bytes as u64).filter(|sum| *sum <= self.bytes_max);
        self.bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, more).is_ok()
    }

    /// Replaces the estimate with a measured total.
    pub fn set(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    /// The estimated total.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_quota_rejects_rows_until_space_is_freed() {
        let quota = StandInQuota::up_to(10);
        assert!(quota.admit(6));
        assert!(!quota.admit(5));
        assert!(quota.admit(4));
        quota.set(3);
        assert!(quota.admit(7));
        assert_eq!(quota.bytes(), 10);
    }
}
