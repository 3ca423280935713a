//! Memory for which operations wait in turn.
//!
//! ```text
//! the share of its connection or table ──> the memory of the node ──> work
//! ```
//!
//! Both queues are first come, first served. A share is half of the memory, so a client with a
//! thousand large requests has only a few of them ahead of another client's next one.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use super::MemoryUse;

/// A row is in memory about this many times while it is worked on: as it is stored, decoded, and in
/// a message or a result.
const COPIES: usize = 3;

/// The semaphores count in units of this many bytes.
const UNIT: usize = 1 << 10;

/// Memory for large rows and pages.
#[derive(Debug)]
pub struct RowMemory {
    all: Share,
    waiting: AtomicUsize,
    refused: AtomicU64,
}

/// The most that one connection or table may have of a [`RowMemory`].
#[derive(Debug)]
pub struct Share {
    free: Arc<Semaphore>,
    units: u32,
}

/// A reserved part of a [`Share`].
#[derive(Debug)]
pub struct SharePermit {
    _units: OwnedSemaphorePermit,
    bytes: usize,
}

/// The right to work on rows of some size. Dropping it releases the memory.
#[derive(Debug)]
pub struct Permit {
    of_node: SharePermit,
    /// The caller may keep this for its next operation.
    pub of_share: Option<SharePermit>,
}

/// Counts a waiting operation until it is dropped.
struct Waiter<'a>(&'a AtomicUsize);

impl RowMemory {
    pub(super) fn new(bytes: usize) -> Self {
        Self { all: Share::new(bytes), waiting: AtomicUsize::new(0), refused: AtomicU64::new(0) }
    }

    /// Returns a new share.
    pub fn share(&self) -> Share {
        Share::new(self.all.units as usize * UNIT / 2)
    }

    /// Waits for `of_share` and then for the memory for rows of `bytes`. Returns `None` at `until`.
    /// Rows that need more than the whole memory get it when nothing else uses it.
    pub async fn reserve(
        &self,
        of_share: impl Future<Output = Option<SharePermit>>,
        bytes: usize,
        until: Instant,
    ) -> Option<Permit> {
        self.waiting.fetch_add(1, Relaxed);
        let _waiter = Waiter(&self.waiting);
        let both =
            async { Permit { of_share: of_share.await, of_node: self.all.take(bytes).await } };
        let permit = timeout_at(until, both).await.ok();
        self.refused.fetch_add(permit.is_none().into(), Relaxed);
        permit
    }

    pub(super) fn part(&self, name: &'static str) -> MemoryUse {
        let max = self.all.units as usize * UNIT;
        let used = max - self.all.free.available_permits() * UNIT;
        let (waiting, refused) = (self.waiting.load(Relaxed), self.refused.load(Relaxed));
        MemoryUse { name, used, max, waiting, refused }
    }
}

impl Share {
    fn new(bytes: usize) -> Self {
        let units = u32::try_from(bytes / UNIT).unwrap_or(u32::MAX).max(1);
        Self { free: Arc::new(Semaphore::new(units as usize)), units }
    }

    /// Waits for the part that rows of `bytes` need.
    pub async fn take(&self, bytes: usize) -> SharePermit {
        let units = u32::try_from(bytes.saturating_mul(COPIES).div_ceil(UNIT)).unwrap_or(u32::MAX);
        let units = Arc::clone(&self.free).acquire_many_owned(units.min(self.units)).await;
        SharePermit { _units: units.expect("the semaphore is never closed"), bytes }
    }
}

impl SharePermit {
    /// The size of the rows that it covers.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Permit {
    /// The size of the rows that it covers.
    pub fn bytes(&self) -> usize {
        self.of_node.bytes
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::time::Duration;

    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;
    use crate::clock::{Clock, SystemClock};

    const MIB: usize = 1 << 20;

    #[tokio::test(start_paused = true)]
    async fn a_second_client_does_not_wait_behind_all_requests_of_the_first() {
        let (memory, order) = (RowMemory::new(12 * MIB), RefCell::new(String::new()));
        let until = SystemClock.now() + Duration::from_millis(5_500);
        let work = async |share: &Share, name, bytes| {
            let permit = memory.reserve(share.take(bytes).map(Some), bytes, until).await;
            order.borrow_mut().push(if permit.is_some() { name } else { '-' });
            tokio::time::sleep(Duration::from_secs(1)).await;
        };
        let (busy, other) = (memory.share(), memory.share());
        let many = (0..7).map(|_| work(&busy, 'a', 99 * MIB));
        join_all(many.chain([work(&other, 'b', MIB)])).await;
        assert_eq!(*order.borrow(), "abaaaa--");
        let expected = MemoryUse { name: "", used: 0, max: 12 * MIB, waiting: 0, refused: 2 };
        assert_eq!(memory.part(""), expected);
    }
}
