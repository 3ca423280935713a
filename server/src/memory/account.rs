//! Memory that is reserved at once or not at all.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use super::{LARGE_BYTES, MemoryUse};

/// One reservation may exceed the limit while all others use at most one part in this many of it.
/// Otherwise a legal request that is larger than the limit could never run.
const OTHERS_DIVISOR: usize = 4;

/// A limit, and the sum of its reservations.
#[derive(Debug)]
pub struct Account {
    used: AtomicUsize,
    max: usize,
    refused: AtomicU64,
}

/// Reserved bytes. Dropping it releases them.
#[derive(Debug)]
pub struct Reservation {
    account: Arc<Account>,
    bytes: usize,
}

impl Account {
    pub(super) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), max, refused: AtomicU64::new(0) })
    }

    /// The limit in bytes.
    pub fn max(&self) -> usize {
        self.max
    }

    /// Returns a reservation of no bytes.
    pub fn empty(self: &Arc<Self>) -> Reservation {
        Reservation { account: Arc::clone(self), bytes: 0 }
    }

    /// Reserves exactly `bytes` for something optional, if at most one part in `divisor` of the
    /// limit is then used. A failure does not count as a refusal.
    pub fn spare(self: &Arc<Self>, bytes: usize, divisor: usize) -> Option<Reservation> {
        let grown = |used: usize| Some(used + bytes).filter(|sum| *sum <= self.max / divisor);
        self.used.fetch_update(Relaxed, Relaxed, grown).ok()?;
        Some(Reservation { account: Arc::clone(self), bytes })
    }

    pub(super) fn part(&self, name: &'static str) -> MemoryUse {
        let (used, refused) = (self.used.load(Relaxed), self.refused.load(Relaxed));
        MemoryUse { name, used, max: self.max, waiting: 0, refused }
    }
}

impl Reservation {
    /// The reserved bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the size, and returns whether there was room. Up to [`LARGE_BYTES`] count as nothing.
    pub fn resize(&mut self, bytes: usize) -> bool {
        let (account, bytes) = (&self.account, if bytes > LARGE_BYTES { bytes } else { 0 });
        if bytes == self.bytes {
            return true;
        }
        let resized = |used: usize| {
            let others = used - self.bytes;
            let fits = others + bytes <= account.max || others <= account.max / OTHERS_DIVISOR;
            (fits || bytes < self.bytes).then_some(others + bytes)
        };
        let has_room = account.used.fetch_update(Relaxed, Relaxed, resized).is_ok();
        if has_room {
            self.bytes = bytes;
        } else {
            account.refused.fetch_add(1, Relaxed);
        }
        has_room
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn spare_memory_counts_every_byte_and_stays_within_its_part() {
        let account = Account::new(100);
        let held = [(20, 4), (6, 4), (30, 2)].map(|(bytes, part)| account.spare(bytes, part));
        assert_eq!(held.each_ref().map(Option::is_some), [true, false, true]);
        drop(held);
        assert_eq!((account.part("").used, account.part("").refused), (0, 0));
    }

    #[test]
    fn reservations_share_a_limit_that_only_one_of_them_can_exceed() {
        let account = Account::new(8 * MIB);
        let (mut one, mut other) = (account.empty(), account.empty());
        assert!(one.resize(5 * MIB) && other.resize(3 * MIB) && !other.resize(4 * MIB));
        assert!(one.resize(2 * MIB) && other.resize(99 * MIB) && !one.resize(3 * MIB));
        assert!(account.empty().resize(LARGE_BYTES) && other.resize(98 * MIB));
        drop((one, other));
        assert_eq!((account.part("").used, account.part("").refused), (0, 2));
    }
}
