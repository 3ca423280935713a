//! Stores the records of the anti-entropy [journal](repair::journal), and numbers them for all
//! lanes.
//!
//! ```text
//! journal:  number u64, offset u64  ->  the changes of one commit      (big endian)
//! local:    "trust/1"               ->  TrustRecord                    (postcard)
//! ```
//!
//! The number counts the earlier changes, and the offset their bytes. A failed commit leaves a
//! hole.
//!
//! Invariant: no changed row is on disk without its record. A number is *open* until its commit has
//! ended, and readers stay below the lowest open one. A hash is published after its fsync, and
//! before its acknowledgement.

use std::ops::{ControlFlow, Range};

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use repair::journal::{Changes, StoredTrust};
use ring::StoreId;
use schema::{KeyRange, Order};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::engine::{Batch, Engine, EngineError, Family};
use crate::faults::{Faults, plant};

/// The key of the [`TrustRecord`]. Deleting it ends all trust.
pub const TRUST: &[u8] = b"trust/1";

/// The size of a record's key.
const KEY_BYTES: usize = 16;

/// The consumer is woken after this many bytes of records.
const WAKE_BYTES: u64 = 512 << 10;

/// Waiting hashes beyond this number are dropped, which only costs comparisons of their rows.
const HASHES_MAX: usize = 1 << 20;

/// The numbers of a store's records, and the hashes that anti-entropy has not taken yet.
#[derive(Debug)]
pub struct JournalRecords {
    /// The numbers of the records that the store had when it was opened.
    pub at_start: Range<u64>,
    state: Mutex<State>,
    filled: Notify,
    closed: Notify,
    faults: Faults,
}

/// What a store knows about the rows of its peers.
#[derive(Debug, Serialize, Deserialize)]
pub struct TrustRecord {
    /// The store that has written it.
    pub store: StoreId,
    /// The epoch of the metadata that the trust fits.
    pub epoch: u64,
    /// The numbers of the journal at that time.
    pub numbers: Range<u64>,
    /// The trusted spans and the verified numbers of each peer.
    pub trust: StoredTrust,
}

#[derive(Debug, Default)]
struct State {
    /// The number and the offset of the next record.
    next: u64,
    offset: u64,
    /// The offsets at the start of this run, and at the consumer's last visit.
    first_offset: u64,
    taken_offset: u64,
    /// The open numbers, ascending.
    open: Vec<u64>,
    hashes: Vec<u64>,
}

impl JournalRecords {
    /// Continues above all records, and above all numbers that the stored trust calls verified.
    pub(super) fn load(engine: &dyn Engine, faults: Faults) -> Result<Self, EngineError> {
        let mut stored = TrustRecord::load(engine)?;
        plant!(faults, NumbersRestart, stored = None);
        let numbers = stored.map_or(0..0, |record| record.numbers);
        let mut state = State::default();
        let kept = range_of(&(numbers.start..u64::MAX));
        if let Some((key, value)) = engine.rows(Family::Journal, &kept, Order::Reverse, 1)?.pop() {
            let mut changes = Changes::default();
            changes.extend_from_record(&value);
            (state.next, state.offset) = split_key(&key);
            state.advance(changes.len().max(1), &value);
        }
        state.next = state.next.max(numbers.end);
        state.first_offset = state.offset;
        let at_start = numbers.start..state.next;
        let state = Mutex::new(state);
        Ok(Self { at_start, state, filled: Notify::new(), closed: Notify::new(), faults })
    }

    /// Adds the record of `changes` to a batch, unless there are none. The caller must
    /// [close](Self::close) the returned number.
    pub fn open(&self, changes: &Changes, batch: &mut Batch) -> Option<u64> {
        let record = (!changes.is_empty()).then(|| changes.to_record())?;
        let mut state = self.state.lock();
        let number = state.next;
        let offset = state.offset;
        state.advance(changes.len(), &record);
        state.open.push(number);
        drop(state);
        batch.put(Family::Journal, key_of(number, offset), record);
        Some(number)
    }

    /// Records that a commit has ended, and publishes the hashes of the changes that it has
    /// `stored`.
    pub fn close(&self, number: Option<u64>, stored: Option<&Changes>) {
        let Some(number) = number else { return };
        let mut state = self.state.lock();
        state.open.retain(|open| *open != number);
        if let Some(changes) = stored
            && state.hashes.len() < HASHES_MAX
        {
            state.hashes.extend(changes.hashes());
        }
        let is_filled = state.offset >= state.taken_offset + WAKE_BYTES;
        drop(state);
        if is_filled {
            self.filled.notify_one();
        }
        self.closed.notify_waiters();
    }

    /// Returns the number below which none is open, and removes the published hashes.
    pub fn take(&self) -> (u64, Vec<u64>) {
        let mut state = self.state.lock();
        state.taken_offset = state.offset;
        (self.readable_end(&state), std::mem::take(&mut state.hashes))
    }

    /// The mean size of a change in this run's records.
    pub fn bytes_per_change(&self) -> u64 {
        let state = self.state.lock();
        (state.offset - state.first_offset) / (state.next - self.at_start.end).max(1)
    }

    /// Waits until many changes are committed.
    pub async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Waits until the numbers that are open now are closed.
    pub async fn wait_for_open(&self) {
        let next = self.state.lock().next;
        loop {
            let closed = self.closed.notified();
            if self.readable_end(&self.state.lock()) >= next {
                return;
            }
            closed.await;
        }
    }

    /// Returns the size of the records from the number `first` on.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn bytes_from(&self, engine: &dyn Engine, first: u64) -> Result<u64, EngineError> {
        let range = range_of(&(first..u64::MAX));
        let mut offset = u64::MAX;
        engine.scan_once(Family::Journal, &range, Order::Forward, &mut |key, _| {
            offset = split_key(key).1;
            ControlFlow::Break(())
        })?;
        Ok(self.state.lock().offset.saturating_sub(offset))
    }

    fn readable_end(&self, state: &State) -> u64 {
        plant!(self.faults, ReadPastOpenBatch, return state.next);
        state.open.first().copied().unwrap_or(state.next)
    }
}

impl State {
    fn advance(&mut self, changes: usize, record: &[u8]) {
        self.next += changes as u64;
        self.offset += (KEY_BYTES + record.len()) as u64;
    }
}

impl TrustRecord {
    /// Returns the stored record, if there is a valid one.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn load(engine: &dyn Engine) -> Result<Option<Self>, EngineError> {
        Ok(engine.get(Family::Local, TRUST)?.and_then(|bytes| postcard::from_bytes(&bytes).ok()))
    }
}

/// Reads the first records among `numbers`, until they have `bytes_max` bytes. Returns their
/// changes, and the number below which all were read.
///
/// # Errors
/// The disk cannot be read, or a record is damaged.
pub fn read(
    engine: &dyn Engine,
    numbers: &Range<u64>,
    bytes_max: u64,
) -> Result<(Changes, u64), EngineError> {
    let mut changes = Changes::default();
    let mut bytes = 0;
    let mut end = Ok(numbers.end);
    engine.scan_once(Family::Journal, &range_of(numbers), Order::Forward, &mut |key, value| {
        if bytes >= bytes_max {
            end = Ok(split_key(key).0);
        } else if changes.extend_from_record(value).is_none() {
            let reason = format!("record {} of the journal is unreadable", split_key(key).0);
            end = Err(EngineError::Corrupt { reason });
        } else {
            bytes += (key.len() + value.len()) as u64;
            return ControlFlow::Continue(());
        }
        ControlFlow::Break(())
    })?;
    Ok((changes, end?))
}

/// Returns the keys of the records with these numbers.
pub fn range_of(numbers: &Range<u64>) -> KeyRange {
    KeyRange::between(key_of(numbers.start, 0), key_of(numbers.end, 0))
}

fn key_of(number: u64, offset: u64) -> Bytes {
    Bytes::copy_from_slice([number, offset].map(u64::to_be_bytes).as_flattened())
}

fn split_key(mut key: &[u8]) -> (u64, u64) {
    (key.try_get_u64().unwrap_or(0), key.try_get_u64().unwrap_or(0))
}

#[cfg(test)]
mod tests;
