//! How much memory the requests and answers of all clients take together.
//!
//! ```text
//! a request that has come in part ┐
//! rows that are being gathered    ├─ counted from LONG on ─> beyond the bound: refused, as Overloaded
//! answers that nobody has taken   ┘                          └─> who has taken nothing for longest is gone
//! ```
//!
//! Most requests and answers are short and cost nothing here: there is a bound on how many a connection has, and
//! on the connections. Callers: the sessions, and the code that gathers rows for them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use wire::{ErrorKind, ErrorReply};

use crate::clock::Clock;

/// What is shorter is not counted.
pub(super) const LONG: usize = 64 << 10;

/// A client that has taken something within this time is not slow.
const SLOW: Duration = Duration::from_secs(1);

/// The memory of all clients.
#[derive(Debug)]
pub(super) struct Memory {
    used: AtomicUsize,
    max: usize,
    clock: Arc<dyn Clock>,
    /// The connections with long answers that wait to be taken, by number.
    readers: Mutex<(u64, BTreeMap<u64, Arc<Reader>>)>,
}

/// A connection that has long answers to take.
#[derive(Debug)]
struct Reader {
    taken_at: Mutex<Instant>,
    is_gone: Notify,
}

/// A part of the memory; given back when it is dropped.
#[derive(Debug)]
pub(super) struct MemoryPermit {
    all: Arc<Memory>,
    bytes: usize,
}

/// What a connection holds, and whether it takes its answers.
#[derive(Debug)]
pub(super) struct Holding {
    share: MemoryPermit,
    reader: Option<(u64, Arc<Reader>)>,
}

impl Memory {
    pub(super) fn up_to(max: usize, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), max, clock, readers: Mutex::default() })
    }

    /// A part of this many bytes.
    ///
    /// # Errors
    /// [`ErrorKind::Overloaded`] where there is no room for it.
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

    fn readers(&self) -> MutexGuard<'_, (u64, BTreeMap<u64, Arc<Reader>>)> {
        self.readers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the connection that has taken nothing for longest, if that is long.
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
    /// Makes it so large; whether there is room for that. What is smaller than before always has.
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

impl Holding {
    /// Of a new connection: nothing.
    pub(super) fn new(all: &Arc<Memory>) -> Self {
        Self { share: MemoryPermit { all: Arc::clone(all), bytes: 0 }, reader: None }
    }

    /// The connection holds this many bytes; whether there is room for them.
    pub(super) fn resize(&mut self, bytes: usize) -> bool {
        (bytes < LONG && self.share.bytes == 0) || self.share.resize(bytes)
    }

    /// So much waits to be taken by the client, which has taken something at `taken_at`, or had nothing to take.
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

    /// Waits until the connection is to end because its client is slow.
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

impl Drop for Holding {
    fn drop(&mut self) {
        self.leave();
    }
}

/// What a client is told whose request or answer has no room.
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
    fn long_ones_share_one_bound_and_short_ones_are_free() {
        let all = memory(4 * LONG);
        assert!(all.share(LONG - 1).unwrap().is_none());
        let first = all.share(3 * LONG).unwrap();
        assert!(all.share(2 * LONG).is_err());
        drop(first);
        let mut connection = Holding::new(&all);
        assert!(connection.resize(4 * LONG) && !connection.resize(5 * LONG));
        assert!(connection.resize(1) && connection.resize(4 * LONG));
        drop(connection);
        assert_eq!(all.used.load(Ordering::Relaxed), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn who_has_taken_nothing_for_longest_is_given_up_but_nobody_who_reads() {
        let all = memory(LONG);
        let (mut slow, mut slowest) = (Holding::new(&all), Holding::new(&all));
        let wait = async |holding: &mut Holding| {
            holding.note_waiting(LONG, all.clock.now());
            tokio::time::advance(SLOW / 2).await;
        };
        let is_given_up = async |holding: &Holding| {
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
