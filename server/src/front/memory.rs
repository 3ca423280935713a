//! Counts the large requests and replies of all clients (`cql.memory_max`).
//!
//! ```text
//! partly received requests ┐
//! requests and their plans │
//! rows being collected     ├─ counted if large ─> over the limit: refuse the request,
//! unsent replies           ┘                      and close the longest-stalled connection
//! ```
//!
//! A small request counts a fixed amount in another part of the budget. A connection that has its
//! share of either part is not read until some of its requests have ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use wire::{ErrorKind, ErrorReply};

use crate::clock::Clock;
use crate::memory::{Account, LARGE_BYTES, Memory, Reservation};

/// A connection starts no request while its large ones have one part in this many of the limit.
const CONNECTION_DIVISOR: usize = 4;

/// A client that has read something within this time does not count as stalled.
const SLOW: Duration = Duration::from_secs(1);

/// The memory that all clients share.
#[derive(Debug)]
pub(super) struct ClientMemory {
    requests: Arc<Account>,
    clock: Arc<dyn Clock>,
    /// The last id issued, and the connections with unsent replies, by id.
    readers: Mutex<(u64, BTreeMap<u64, Arc<Reader>>)>,
}

/// A connection with unsent replies.
#[derive(Debug)]
struct Reader {
    taken_at: Mutex<Instant>,
    unsent_bytes: AtomicUsize,
    is_gone: Notify,
}

/// The memory of a large request or plan, which also counts for its connection.
#[derive(Debug)]
pub(super) struct RequestPermit {
    reservation: Reservation,
    of_connection: Arc<AtomicUsize>,
}

/// One connection's reservations, and its registration as a possibly stalled reader.
#[derive(Debug)]
pub(super) struct ConnectionMemory {
    all: Arc<ClientMemory>,
    buffers: Reservation,
    /// The sum of its [`RequestPermit`]s.
    requests: Arc<AtomicUsize>,
    reader: Option<(u64, Arc<Reader>)>,
}

impl ClientMemory {
    pub(super) fn new(memory: &Memory, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { requests: Arc::clone(&memory.requests), clock, readers: Mutex::default() })
    }

    /// Reserves `bytes`. Returns `None` if the size is too small to be counted.
    ///
    /// # Errors
    /// [`ErrorKind::Overloaded`] if the limit would be exceeded.
    pub(super) fn share(&self, bytes: usize) -> Result<Option<Reservation>, ErrorReply> {
        if bytes <= LARGE_BYTES {
            return Ok(None);
        }
        let mut share = self.requests.empty();
        if self.resize(&mut share, bytes) { Ok(Some(share)) } else { Err(overloaded()) }
    }

    fn resize(&self, reservation: &mut Reservation, bytes: usize) -> bool {
        let has_room = reservation.resize(bytes);
        if !has_room {
            self.drop_slowest(LARGE_BYTES);
        }
        has_room
    }

    /// Closes the connection whose client has not read for the longest time, if that is at least
    /// [`SLOW`]. Connections with at most `spared_bytes` unsent are left out.
    pub(super) fn drop_slowest(&self, spared_bytes: usize) {
        let (now, readers) = (self.clock.now(), self.readers.lock());
        let taken_at = |reader: &Reader| *reader.taken_at.lock();
        let has_more = |it: &&Arc<Reader>| it.unsent_bytes.load(Ordering::Relaxed) > spared_bytes;
        let slowest = readers.1.values().filter(has_more).min_by_key(|reader| taken_at(reader));
        if let Some(reader) =
            slowest.filter(|it| now.saturating_duration_since(taken_at(it)) >= SLOW)
        {
            reader.is_gone.notify_one();
        }
    }
}

impl RequestPermit {
    pub(super) fn bytes(&self) -> usize {
        self.reservation.bytes()
    }
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        self.of_connection.fetch_sub(self.reservation.bytes(), Ordering::Relaxed);
    }
}

impl ConnectionMemory {
    /// Creates the empty reservations of a new connection.
    pub(super) fn new(all: &Arc<ClientMemory>) -> Self {
        let buffers = all.requests.empty();
        Self { all: Arc::clone(all), buffers, requests: Arc::default(), reader: None }
    }

    /// Resizes the reservation for the buffers. Returns `false` if the limit would be exceeded.
    pub(super) fn resize(&mut self, bytes: usize) -> bool {
        self.all.resize(&mut self.buffers, bytes)
    }

    /// Like [`ClientMemory::share`], for a request of this connection or its plan.
    pub(super) fn admit(&self, bytes: usize) -> Result<Option<RequestPermit>, ErrorReply> {
        Ok(self.all.share(bytes)?.map(|reservation| {
            self.requests.fetch_add(reservation.bytes(), Ordering::Relaxed);
            RequestPermit { reservation, of_connection: Arc::clone(&self.requests) }
        }))
    }

    /// Whether a request may start beside those that are `in_flight`.
    pub(super) fn has_room(&self, in_flight: usize) -> bool {
        let share = self.all.requests.max() / CONNECTION_DIVISOR;
        in_flight == 0 || self.requests.load(Ordering::Relaxed) <= share
    }

    /// The size of the reservation for the buffers.
    pub(super) fn buffer_bytes(&self) -> usize {
        self.buffers.bytes()
    }

    /// Records that `bytes` are unsent. `taken_at` is when the client last read, or last had
    /// nothing to read.
    pub(super) fn note_waiting(&mut self, bytes: usize, taken_at: Instant) {
        if bytes == 0 {
            return self.leave();
        }
        if let Some((_, reader)) = &self.reader {
            *reader.taken_at.lock() = taken_at;
            reader.unsent_bytes.store(bytes, Ordering::Relaxed);
            return;
        }
        let reader = Arc::new(Reader {
            taken_at: Mutex::new(taken_at),
            unsent_bytes: bytes.into(),
            is_gone: Notify::new(),
        });
        let mut readers = self.all.readers.lock();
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
            self.all.readers.lock().1.remove(&number);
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

/// Returns the error for a request that has waited too long for a slot.
pub(super) fn out_of_slots() -> ErrorReply {
    let text = "too many connections have requests in progress: see node.memory_bytes";
    ErrorReply::new(ErrorKind::Overloaded, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;
    use crate::config::{Config, Machine, MemorySizes};

    const LONG: usize = 2 * LARGE_BYTES;

    fn memory(requests: usize) -> Arc<ClientMemory> {
        let standard = Config::default().memory_sizes(Machine::STANDARD);
        let sizes = MemorySizes { requests, ..standard };
        ClientMemory::new(&Memory::new(&sizes, LARGE_BYTES), Arc::new(SystemClock))
    }

    #[test]
    fn a_connection_with_its_share_of_large_requests_starts_no_more() {
        let all = memory(8 * LONG);
        let (busy, other) = (ConnectionMemory::new(&all), ConnectionMemory::new(&all));
        assert!(busy.admit(LARGE_BYTES).unwrap().is_none());
        let request = busy.admit(3 * LONG).unwrap();
        assert!(!busy.has_room(1) && other.has_room(0) && other.admit(6 * LONG).is_err());
        drop(request);
        assert!(busy.has_room(0) && other.admit(6 * LONG).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn the_longest_stalled_connection_is_closed_and_active_ones_are_not() {
        let all = memory(LONG);
        let _full = all.share(LONG);
        let (mut slow, mut slowest) = (ConnectionMemory::new(&all), ConnectionMemory::new(&all));
        let wait = async |holding: &mut ConnectionMemory| {
            holding.note_waiting(LONG, all.clock.now());
            tokio::time::advance(SLOW / 2).await;
        };
        let is_given_up = async |holding: &ConnectionMemory| {
            tokio::time::timeout(SLOW / 8, holding.is_given_up()).await.is_ok()
        };
        let mut unreserved = ConnectionMemory::new(&all);
        unreserved.note_waiting(1, all.clock.now());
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
