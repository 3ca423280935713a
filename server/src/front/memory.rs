//! Limits the total memory of all clients' large requests and replies (`cql.memory_max`).
//!
//! ```text
//! partly received requests ┐
//! expanded plans           │
//! rows being collected     ├─ counted if at least LONG ─> over the limit: reply with Overloaded,
//! unsent replies           ┘                              and close the longest-stalled connection
//! ```
//!
//! Most requests and replies are small and are not counted. Their total is bounded by the limits on
//! connections and on requests per connection.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use wire::{ErrorKind, ErrorReply};

use crate::clock::Clock;

/// Sizes below this many bytes are not counted.
pub(super) const LONG: usize = 64 << 10;

/// A plan is counted only as far as it exceeds this many bytes plus [`PLAN_FACTOR`] times its
/// request. Ordinary plans stay below that, and their requests are counted already.
const PLAN_FREE_BYTES: usize = 1 << 20;
const PLAN_FACTOR: usize = 4;

/// A client that has read something within this time does not count as stalled.
const SLOW: Duration = Duration::from_secs(1);

/// The memory budget that all clients share.
#[derive(Debug)]
pub(super) struct Memory {
    used: AtomicUsize,
    max: usize,
    clock: Arc<dyn Clock>,
    /// The last id issued, and the connections with large unsent replies, by id.
    readers: Mutex<(u64, BTreeMap<u64, Arc<Reader>>)>,
}

/// A connection with large unsent replies.
#[derive(Debug)]
struct Reader {
    taken_at: Mutex<Instant>,
    is_gone: Notify,
}

/// A reservation from the budget. Dropping it releases the bytes.
#[derive(Debug)]
pub(super) struct MemoryPermit {
    all: Arc<Memory>,
    bytes: usize,
}

/// One connection's reservation, and its registration as a possibly stalled reader.
#[derive(Debug)]
pub(super) struct ConnectionMemory {
    share: MemoryPermit,
    reader: Option<(u64, Arc<Reader>)>,
}

impl Memory {
    pub(super) fn up_to(max: usize, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), max, clock, readers: Mutex::default() })
    }

    /// Reserves `bytes`. Returns `None` if the size is too small to be counted.
    ///
    /// # Errors
    /// [`ErrorKind::Overloaded`] if the budget would be exceeded.
    pub(super) fn share(
        self: &Arc<Self>,
        bytes: usize,
    ) -> Result<Option<MemoryPermit>, ErrorReply> {
        if bytes < LONG {
            return Ok(None);
        }
        let mut share = MemoryPermit { all: Arc::clone(self), bytes: 0 };
        if share.resize(bytes) { Ok(Some(share)) } else { Err(overloaded()) }
    }

    /// Reserves memory for a plan of `bytes`. `request` is the reservation of its request.
    ///
    /// # Errors
    /// [`ErrorKind::Overloaded`] if the budget would be exceeded.
    pub(super) fn share_for_plan(
        self: &Arc<Self>,
        bytes: usize,
        request: Option<&MemoryPermit>,
    ) -> Result<Option<MemoryPermit>, ErrorReply> {
        let free = PLAN_FREE_BYTES + PLAN_FACTOR * request.map_or(0, |it| it.bytes);
        self.share(bytes.saturating_sub(free))
    }

    fn readers(&self) -> MutexGuard<'_, (u64, BTreeMap<u64, Arc<Reader>>)> {
        self.readers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the connection whose client has not read for the longest time, if that is at least
    /// [`SLOW`].
    fn drop_slowest(&self) {
        let (now, readers) = (self.clock.now(), self.readers());
        let taken_at =
            |reader: &Reader| *reader.taken_at.lock().unwrap_or_else(PoisonError::into_inner);
        let slowest = readers.1.values().min_by_key(|reader| taken_at(reader));
        if let Some(reader) =
            slowest.filter(|it| now.saturating_duration_since(taken_at(it)) >= SLOW)
        {
            reader.is_gone.notify_one();
        }
    }
}

impl MemoryPermit {
    /// Resizes the reservation. Returns `false` if the budget would be exceeded. Shrinking always
    /// succeeds.
    fn resize(&mut self, bytes: usize) -> bool {
        let bytes = if bytes < LONG { 0 } else { bytes };
        if bytes <= self.bytes {
            self.all.used.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
            self.bytes = bytes;
            return true;
        }
        let more =
            |used: usize| used.checked_add(bytes - self.bytes).filter(|sum| *sum <= self.all.max);
        let has_room =
            self.all.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, more).is_ok();
        if has_room {
            self.bytes = bytes;
        } else {
            self.all.drop_slowest();
        }
        has_room
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.all.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl ConnectionMemory {
    /// Creates the empty reservation of a new connection.
    pub(super) fn new(all: &Arc<Memory>) -> Self {
        Self { share: MemoryPermit { all: Arc::clone(all), bytes: 0 }, reader: None }
    }

    /// Resizes the connection's reservation. Returns `false` if the budget would be exceeded.
    pub(super) fn resize(&mut self, bytes: usize) -> bool {
        (bytes < LONG && self.share.bytes == 0) || self.share.resize(bytes)
    }

    /// Records that `bytes` are unsent. `taken_at` is when the client last read, or last had
    /// nothing to read.
    pub(super) fn note_waiting(&mut self, bytes: usize, taken_at: Instant) {
        if bytes < LONG {
            return self.leave();
        }
        if let Some((_, reader)) = &self.reader {
            *reader.taken_at.lock().unwrap_or_else(PoisonError::into_inner) = taken_at;
            return;
        }
        let reader = Arc::new(Reader { taken_at: Mutex::new(taken_at), is_gone: Notify::new() });
        let mut readers = self.share.all.readers();
        readers.0 += 1;
        let number = readers.0;
        readers.1.insert(number, Arc::clone(&reader));
        drop(readers);
        self.reader = Some((number, reader));
    }

    /// Waits until the connection must close because its client has stalled.
    pub(super) async fn is_given_up(&self) {
        match &self.reader {
            Some((_, reader)) => reader.is_gone.notified().await,
            None => std::future::pending().await,
        }
    }

    fn leave(&mut self) {
        if let Some((number, _)) = self.reader.take() {
            self.share.all.readers().1.remove(&number);
        }
    }
}

impl Drop for ConnectionMemory {
    fn drop(&mut self) {
        self.leave();
    }
}

/// Returns the error for a request or reply that exceeds the budget.
pub(super) fn overloaded() -> ErrorReply {
    let text = "too many large requests and responses are in progress: see cql.memory_max";
    ErrorReply::new(ErrorKind::Overloaded, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;

    fn memory(max: usize) -> Arc<Memory> {
        Memory::up_to(max, Arc::new(SystemClock))
    }

    #[test]
    fn large_reservations_share_one_budget_and_small_ones_are_free() {
        let all = memory(4 * LONG);
        assert!(all.share(LONG - 1).unwrap().is_none());
        let first = all.share(3 * LONG).unwrap();
        assert!(all.share(2 * LONG).is_err());
        drop(first);
        let mut connection = ConnectionMemory::new(&all);
        assert!(connection.resize(4 * LONG) && !connection.resize(5 * LONG));
        assert!(connection.resize(1) && connection.resize(4 * LONG));
        drop(connection);
        assert_eq!(all.used.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn only_a_plan_that_is_much_larger_than_its_request_is_counted() {
        let all = memory(8 << 20);
        let request = all.share(1 << 20).unwrap();
        assert!(all.share_for_plan(5 << 20, request.as_ref()).unwrap().is_none());
        let expanded = all.share_for_plan(5 << 20, None).unwrap();
        assert_eq!(expanded.as_ref().map(|it| it.bytes), Some(4 << 20));
        assert!(all.share_for_plan(5 << 20, None).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn the_longest_stalled_connection_is_closed_and_active_ones_are_not() {
        let all = memory(LONG);
        let (mut slow, mut slowest) = (ConnectionMemory::new(&all), ConnectionMemory::new(&all));
        let wait = async |holding: &mut ConnectionMemory| {
            holding.note_waiting(LONG, all.clock.now());
            tokio::time::advance(SLOW / 2).await;
        };
        let is_given_up = async |holding: &ConnectionMemory| {
            tokio::time::timeout(SLOW / 8, holding.is_given_up()).await.is_ok()
        };
        wait(&mut slowest).await;
        wait(&mut slow).await;
        assert!(all.share(2 * LONG).is_err());
        assert!(!is_given_up(&slow).await && is_given_up(&slowest).await);
        slowest.note_waiting(0, all.clock.now());
        assert!(all.share(2 * LONG).is_err());
        assert!(!is_given_up(&slow).await, "it may only be busy");
        tokio::time::advance(SLOW).await;
        assert!(all.share(2 * LONG).is_err());
        assert!(is_given_up(&slow).await);
    }
}
