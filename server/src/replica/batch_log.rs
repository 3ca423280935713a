//! The batch log: logged batches that this node stores for their coordinators until every CQL
//! partition has been written.
//!
//! ```text
//! local: "batch-log/" id 16 bytes -> version 1 (u8), store 16 bytes, the batch (repair::logged)
//! ```
//!
//! The record holds this node's store id at the time when it accepted the batch. A batch with
//! another store id came from an older data directory, and its rows may have been purged since. An
//! in-memory index of pending batches avoids disk reads when there are none. Time is measured in
//! rounds of the replay loop.
//!
//! Invariant: a withdrawn batch is not accepted afterwards. The request to store it may arrive
//! after the request to withdraw it. A batch cannot be withdrawn once its replay may have begun.
//!
//! Invariant: the index contains every batch on disk. Otherwise purging would not wait for the
//! batch, and the next start would replay rows that have been deleted since.

mod retention;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};

use bytes::{BufMut, Bytes};
use parking_lot::{Mutex, MutexGuard};
use repair::logged::{BatchId, LoggedBatch};
use ring::{HostId, StoreId};
use schema::{KeyRange, Order};
use tokio::sync::Notify;
use uuid::Uuid;

use super::WriteFailure;
use crate::store::commit::{CommitHandle, Mutation, WriteTxn};
use crate::store::engine::{Engine, EngineError, Family};

pub use retention::{BatchRecord, CutRecords, Retention};

const PREFIX: &[u8] = b"batch-log/";
const VERSION: u8 = 1;
/// The length of the header before the batch: version and store id.
const HEAD_BYTES: usize = 1 + 16;

/// The maximum total size of stored batches. Beyond it, coordinators must use another node.
const BYTES_MAX: usize = 64 << 20;

/// How many ids of withdrawn batches are remembered. The oldest are dropped first.
const WITHDRAWN_MAX: usize = 16_384;

/// A batch is late after this many rounds: its coordinator is unlikely to finish it soon.
const LATE_ROUNDS: u64 = 2;

/// The rounds before the first holder replays a batch. The second waits twice as long, and so on.
const REPLAY_ROUNDS: u64 = 5;

/// The maximum backoff, in rounds, before an incomplete replay is retried.
const PAUSE_ROUNDS_MAX: u64 = 16;

/// The logged batches that this node stores.
pub struct BatchLog {
    engine: Arc<dyn Engine>,
    commits: CommitHandle,
    state: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    kept: Mutex<BatchIndex>,
    /// Notified when a batch is added.
    came: Notify,
    /// The number of retentions that take conditional writes.
    conditional_retentions: AtomicUsize,
}

#[derive(Default)]
struct BatchIndex {
    waiting: BTreeMap<BatchId, PendingBatch>,
    withdrawn: BTreeSet<BatchId>,
    bytes: usize,
    round: u64,
    /// Whether loading from disk failed, so that the index may be incomplete.
    is_unread: bool,
    /// Each has a strong reference while its backup is taken.
    retained: Vec<Weak<retention::Retained>>,
}

/// A batch that waits to be completed by its coordinator, or to be replayed.
struct PendingBatch {
    bytes: usize,
    since: u64,
    due: u64,
    pause: u64,
    /// Whether a replay may have written a part of the batch.
    is_begun: bool,
    /// Has a strong reference while the batch's commit may be in progress.
    committing: Weak<()>,
}

/// The numbers of pending batches, for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BatchesWaiting {
    /// All batches that this node stores.
    pub all: usize,
    /// The batches that their coordinators have not finished in time.
    pub late: usize,
}

impl BatchIndex {
    /// Adds a batch to the index. It counts as being committed until the returned guard is dropped.
    fn insert(&mut self, id: BatchId, bytes: usize, turn: u64) -> Arc<()> {
        let on_its_way = Arc::new(());
        let committing = Arc::downgrade(&on_its_way);
        let since = self.round;
        let due = self.round + REPLAY_ROUNDS * (turn + 1);
        // A batch that is stored again keeps its age and its place in the schedule.
        let waiting = self.waiting.entry(id).or_insert_with(|| {
            self.bytes += bytes;
            let pause = REPLAY_ROUNDS;
            let committing = Weak::new();
            PendingBatch { bytes, since, due, pause, is_begun: false, committing }
        });
        waiting.committing = committing;
        on_its_way
    }

    fn remove(&mut self, id: BatchId) {
        if let Some(gone) = self.waiting.remove(&id) {
            self.bytes -= gone.bytes;
        }
    }

    fn late(&self) -> usize {
        let is_late = |waiting: &&PendingBatch| waiting.since + LATE_ROUNDS <= self.round;
        self.waiting.values().filter(is_late).count()
    }
}

/// A mutation that stores a batch.
struct StoreBatch {
    id: BatchId,
    batch: Bytes,
    turn: u64,
    state: Arc<Shared>,
}

impl Mutation for StoreBatch {
    /// `None` if the batch was rejected. The commit loop holds the guard until the commit ends.
    type Answer = Option<Arc<()>>;

    fn size(&self) -> usize {
        PREFIX.len() + 16 + HEAD_BYTES + self.batch.len()
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let Self { id, batch, turn, state } = self;
        let mut kept = state.kept.lock();
        if kept.withdrawn.contains(&id) || !txn.is_open() {
            return None;
        }
        let on_its_way = kept.insert(id, batch.len(), turn);
        txn.put(Family::Local, key(id), stored(txn.store(), &batch));
        state.came.notify_one();
        Some(on_its_way)
    }
}

/// A mutation that deletes a batch.
struct DeleteBatch {
    id: BatchId,
    is_withdrawn: bool,
    state: Arc<Shared>,
}

impl Mutation for DeleteBatch {
    /// Whether the batch was deleted.
    type Answer = bool;

    fn size(&self) -> usize {
        PREFIX.len() + 16
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> bool {
        let Self { id, is_withdrawn, state } = self;
        let mut kept = state.kept.lock();
        if is_withdrawn {
            if kept.waiting.get(&id).is_some_and(|waiting| waiting.is_begun) {
                return false;
            }
            kept.withdrawn.insert(id);
            if kept.withdrawn.len() > WITHDRAWN_MAX {
                kept.withdrawn.pop_first();
            }
        }
        drop(kept);
        txn.delete(Family::Local, key(id));
        true
    }
}

impl BatchLog {
    /// Loads the batches on disk and schedules them for replay.
    pub(super) fn load(engine: Arc<dyn Engine>, commits: CommitHandle, me: HostId) -> Self {
        let mut kept = BatchIndex { round: LATE_ROUNDS, ..BatchIndex::default() };
        let range = KeyRange::prefix(PREFIX);
        let read = engine.scan(Family::Local, &range, Order::Forward, &mut |key, value| {
            if let Some(id) = read_key(key) {
                let value = Bytes::copy_from_slice(value);
                let batch =
                    read_stored(&value).and_then(|(_, encoded)| LoggedBatch::decode(&encoded).ok());
                kept.insert(id, value.len(), batch.map_or(0, |batch| turn_of(me, &batch)));
            }
            ControlFlow::Continue(())
        });
        for waiting in kept.waiting.values_mut() {
            (waiting.since, waiting.is_begun) = (0, true);
        }
        if let Err(error) = read {
            tracing::warn!(%error, "could not read the batch log: deleted rows are not purged");
            kept.is_unread = true;
        }
        let state = Arc::new(Shared { kept: Mutex::new(kept), ..Shared::default() });
        Self { engine, commits, state }
    }

    /// Stores a batch for a local or remote coordinator, and returns after the fsync.
    ///
    /// # Errors
    /// The batch was not stored. After a store failure, it may have been.
    pub async fn keep(&self, me: HostId, id: BatchId, batch: Bytes) -> Result<(), WriteFailure> {
        let read = LoggedBatch::decode(&batch).map_err(|_| WriteFailure::Damaged)?;
        let is_full = |kept: MutexGuard<'_, BatchIndex>| {
            kept.bytes + batch.len() > BYTES_MAX && !kept.waiting.contains_key(&id)
        };
        if is_full(self.state.kept.lock()) {
            return Err(WriteFailure::Overloaded);
        }
        let turn = turn_of(me, &read);
        let state = Arc::clone(&self.state);
        match self.commits.commit(StoreBatch { id, batch, turn, state }).await {
            Ok(Some(_)) => {
                self.wait_for_cut().await;
                Ok(())
            }
            // The coordinator has withdrawn the batch, or this node is about to leave the cluster.
            Ok(None) => Err(WriteFailure::Overloaded),
            Err(error) => Err(error.into()),
        }
    }

    /// Deletes a batch, either because all its CQL partitions were written or, with `is_withdrawn`,
    /// because it was cancelled before any was. Returns `false` if a replay prevents the
    /// withdrawal.
    ///
    /// # Errors
    /// The batch may still be stored.
    pub async fn forget(&self, id: BatchId, is_withdrawn: bool) -> Result<bool, WriteFailure> {
        if !is_withdrawn {
            self.retain_finished(id);
        }
        let forget = DeleteBatch { id, is_withdrawn, state: Arc::clone(&self.state) };
        let is_deleted = self.commits.commit(forget).await?;
        // The read updates the index. If the batch was stored again meanwhile, it stays, and is
        // replayed and deleted later.
        self.read(id).map(|_| is_deleted).map_err(|_| WriteFailure::Store)
    }

    /// Prevents the withdrawal of a batch. Returns `false` if it has been withdrawn already.
    pub fn begin_replay(&self, id: BatchId) -> bool {
        let mut kept = self.state.kept.lock();
        let may_begin = !kept.withdrawn.contains(&id);
        if let Some(waiting) = kept.waiting.get_mut(&id) {
            waiting.is_begun = may_begin;
        }
        may_begin
    }

    /// Returns a batch and the id of the store that accepted it, or `None` if the batch is missing
    /// or its record is malformed. A missing batch is removed from the index.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn read(&self, id: BatchId) -> Result<Option<(StoreId, Bytes)>, EngineError> {
        let mut kept = self.state.kept.lock();
        // Check this before reading the disk, because a commit may end between the two steps.
        let is_coming =
            kept.waiting.get(&id).is_some_and(|waiting| waiting.committing.strong_count() > 0);
        let stored = self.engine.get(Family::Local, &key(id))?;
        if stored.is_none() && !is_coming {
            kept.remove(id);
        }
        Ok(stored.and_then(|stored| read_stored(&stored)))
    }

    /// Waits until there is a batch.
    pub async fn has_some(&self) {
        while self.is_empty() {
            self.state.came.notified().await;
        }
    }

    /// Starts the next round and returns the batches that are due for replay, oldest first.
    pub fn next_round(&self) -> Vec<BatchId> {
        let mut kept = self.state.kept.lock();
        kept.round += 1;
        let round = kept.round;
        let is_due = |(_, waiting): &(&BatchId, &PendingBatch)| waiting.due <= round;
        kept.waiting.iter().filter(is_due).map(|(id, _)| *id).collect()
    }

    /// Reschedules a batch after an incomplete replay, with exponential backoff.
    pub fn put_off(&self, id: BatchId) {
        let mut kept = self.state.kept.lock();
        let round = kept.round;
        if let Some(waiting) = kept.waiting.get_mut(&id) {
            waiting.due = round + waiting.pause;
            waiting.pause = (waiting.pause * 2).min(PAUSE_ROUNDS_MAX);
        }
    }

    /// Whether no batch is pending.
    pub fn is_empty(&self) -> bool {
        self.state.kept.lock().waiting.is_empty()
    }

    /// Returns the ids of the pending batches.
    pub fn pending(&self) -> BTreeSet<BatchId> {
        self.state.kept.lock().waiting.keys().copied().collect()
    }

    /// Counts the pending batches.
    pub fn waiting(&self) -> BatchesWaiting {
        let kept = self.state.kept.lock();
        BatchesWaiting { all: kept.waiting.len(), late: kept.late() }
    }

    /// Whether a replay may write rows that were read long ago. Nothing may be purged meanwhile.
    pub(super) fn has_late(&self) -> bool {
        let kept = self.state.kept.lock();
        kept.is_unread || kept.late() > 0
    }
}

/// The number of holders that replay the batch before this node does.
fn turn_of(me: HostId, batch: &LoggedBatch) -> u64 {
    let before = batch.holders.iter().take_while(|holder| **holder != me);
    before.count() as u64
}

fn key(id: BatchId) -> Bytes {
    [PREFIX, id.0.as_bytes()].concat().into()
}

fn read_key(key: &[u8]) -> Option<BatchId> {
    Some(BatchId(Uuid::from_slice(key.strip_prefix(PREFIX)?).ok()?))
}

fn stored(store: StoreId, batch: &[u8]) -> Bytes {
    let mut value = Vec::with_capacity(HEAD_BYTES + batch.len());
    value.put_u8(VERSION);
    value.put_u128(store.0);
    value.put_slice(batch);
    value.into()
}

fn read_stored(value: &Bytes) -> Option<(StoreId, Bytes)> {
    let (&[VERSION], rest) = value.split_first_chunk()? else { return None };
    let store = StoreId(u128::from_be_bytes(*rest.first_chunk()?));
    Some((store, value.slice(HEAD_BYTES..)))
}

#[cfg(test)]
mod tests;
