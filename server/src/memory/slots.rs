//! The memory of small requests, which is counted in slots of one size.
//!
//! | a connection takes | while more than this part is free | otherwise it waits for |
//! | --- | --- | --- |
//! | its first slot | none | its turn among the connections |
//! | up to 16 slots | a quarter | its own requests |
//! | further slots | half | its own requests |
//!
//! A few busy connections therefore leave slots to the others, and very many get one each in turn.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::{LARGE_BYTES, MemoryUse};

/// What a request in flight counts, whatever its size.
pub const SLOT_BYTES: usize = LARGE_BYTES / 2;

/// A connection with more slots than this is busy. It takes them in steps of this size.
const STEP: usize = 16;

/// The slots of a node.
#[derive(Debug)]
pub struct SlotPool {
    free: Arc<Semaphore>,
    count: usize,
    waiting: AtomicUsize,
    refused: AtomicU64,
}

/// The slots of a connection. Dropping it releases them.
pub struct Slots {
    pool: Arc<SlotPool>,
    count: usize,
    /// The connection's place in the queue.
    turn: Option<BoxFuture<'static, Option<OwnedSemaphorePermit>>>,
}

impl SlotPool {
    pub(super) fn new(bytes: usize) -> Arc<Self> {
        let count = (bytes / SLOT_BYTES).max(1);
        let free = Arc::new(Semaphore::new(count));
        Arc::new(Self { free, count, waiting: 0.into(), refused: 0.into() })
    }

    /// Returns the slots of a new connection, which has none.
    pub fn empty(self: &Arc<Self>) -> Slots {
        Slots { pool: Arc::clone(self), count: 0, turn: None }
    }

    pub(super) fn part(&self, name: &'static str) -> MemoryUse {
        let used = (self.count - self.free.available_permits()) * SLOT_BYTES;
        let (waiting, refused) = (self.waiting.load(Relaxed), self.refused.load(Relaxed));
        MemoryUse { name, used, max: self.count * SLOT_BYTES, waiting, refused }
    }
}

impl Slots {
    /// Whether each connection gets only one slot.
    pub fn are_scarce(&self) -> bool {
        self.pool.free.available_permits() <= self.pool.count / 4
    }

    /// Tries to have at least `wanted` slots, without waiting.
    pub fn take(&mut self, wanted: usize) -> bool {
        if wanted <= self.count {
            return true;
        }
        let (wanted, left) = match wanted {
            1 => (1, 0),
            2..=STEP => (wanted, self.pool.count / 4),
            _ => (wanted.next_multiple_of(STEP), self.pool.count / 2),
        };
        let (free, more) = (&self.pool.free, wanted - self.count);
        if free.available_permits() >= left + more
            && let Ok(permit) = free.try_acquire_many(u32::try_from(more).unwrap_or(u32::MAX))
        {
            permit.forget();
            self.count = wanted;
        }
        self.count == wanted
    }

    /// Releases the slots beyond `used`. While they are plenty, up to as many again are kept.
    pub fn release(&mut self, used: usize) {
        if self.count > 2 * used || (self.count > used && self.are_scarce()) {
            self.pool.free.add_permits(self.count - used);
            self.count = used;
        }
    }

    /// Waits for a slot for at most `limit`, and returns whether it got one. A cancelled call keeps
    /// its place and its deadline for the next, until [`Self::leave_queue`].
    pub async fn wait(&mut self, limit: Duration) -> bool {
        let turn = self.turn.get_or_insert_with(|| {
            self.pool.waiting.fetch_add(1, Relaxed);
            let slot = Arc::clone(&self.pool.free).acquire_owned();
            Box::pin(async move { timeout(limit, slot).await.ok()?.ok() })
        });
        let is_granted = turn.await.map(OwnedSemaphorePermit::forget).is_some();
        self.leave_queue();
        self.count += usize::from(is_granted);
        self.pool.refused.fetch_add((!is_granted).into(), Relaxed);
        is_granted
    }

    /// Stops waiting for a slot.
    pub fn leave_queue(&mut self) {
        if self.turn.take().is_some() {
            self.pool.waiting.fetch_sub(1, Relaxed);
        }
    }
}

impl Drop for Slots {
    fn drop(&mut self) {
        self.leave_queue();
        self.release(0);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn busy_connections_leave_slots_to_the_others() {
        let pool = SlotPool::new(64 * SLOT_BYTES);
        let mut all: Vec<_> = (0..19).map(|_| pool.empty()).collect();
        let taken = all.iter_mut().map(|it| (1..99).take_while(|count| it.take(*count)).count());
        assert_eq!(taken.collect::<Vec<_>>(), [&[32, 16][..], &[1; 16], &[0]].concat());
        drop(all);
        assert_eq!(pool.part("").used, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_released_slot_goes_to_the_connection_that_has_waited_longest() {
        let (pool, limit) = (SlotPool::new(SLOT_BYTES), Duration::from_secs(1));
        let [mut busy, mut first, mut second] = [(); 3].map(|()| pool.empty());
        assert!(busy.take(1));
        assert_eq!([&mut first, &mut second].map(|it| it.wait(limit).now_or_never()), [None; 2]);
        assert_eq!(pool.part("").waiting, 2);
        busy.release(0);
        assert!(!busy.take(1) && !second.wait(limit).await && first.wait(limit).await);
        assert_eq!((pool.part("").waiting, pool.part("").refused), (0, 1));
    }
}
