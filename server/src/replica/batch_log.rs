//! Logged batches that this node keeps for their coordinators: on disk until every partition has
//! its part.
//!
//! ```text
//! local: "batch-log/" id 16 bytes -> version 1 (u8), store 16 bytes, the batch (repair::logged)
//! ```
//!
//! The store is that of this node when it took the batch: rows of a batch that came with an older
//! directory may have been purged since. Which batches wait is known in memory too, so that nobody
//! reads the disk to find that there are none. Time passes in rounds, which the replay counts. Law:
//! a batch that was withdrawn is not taken any more, for its message may come later than the word
//! that it is not to be carried out. And memory knows every batch that is on disk: else purging would
//! not wait for it, and the next start would replay rows that were deleted since.
//!
//! Callers: `coord/drive`, and `node` on behalf of other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::{BufMut, Bytes};
use repair::logged::{BatchId, LoggedBatch};
use ring::{HostId, StoreId};
use schema::{KeyRange, Order};
use tokio::sync::Notify;
use uuid::Uuid;

use super::WriteFailure;
use crate::store::commit::{CommitHandle, Mutation, View};
use crate::store::engine::{Engine, EngineError, Family};

const PREFIX: &[u8] = b"batch-log/";
const VERSION: u8 = 1;
/// What stands before the batch.
const HEAD_BYTES: usize = 1 + 16;

/// No more bytes of batches are kept: whoever logs more asks another node.
const BYTES_MAX: usize = 64 << 20;

/// This many names of withdrawn batches are remembered, the latest.
const WITHDRAWN_MAX: usize = 16_384;

/// A batch that has been here for this many rounds is late: its coordinator is not about to finish
/// it.
const LATE_ROUNDS: u64 = 2;

/// After how many rounds a batch is replayed; the second holder waits twice as long, and so on.
const REPLAY_ROUNDS: u64 = 5;

/// A replay that did not come to its end is tried again after so many rounds at most.
const PAUSE_ROUNDS_MAX: u64 = 16;

/// The batches that this node keeps.
pub struct BatchLog {
    engine: Arc<dyn Engine>,
    commits: CommitHandle,
    state: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    kept: Mutex<Kept>,
    /// Wakes when there is a batch again.
    came: Notify,
}

#[derive(Default)]
struct Kept {
    waiting: BTreeMap<BatchId, Waiting>,
    withdrawn: BTreeSet<BatchId>,
    bytes: usize,
    round: u64,
    /// The disk could not be read: there may be more than is known.
    is_unread: bool,
}

/// A batch that waits for its end, or for its replay.
struct Waiting {
    bytes: usize,
    since: u64,
    due: u64,
    pause: u64,
    /// Alive while it may be on its way to the disk.
    committing: Weak<()>,
}

/// How much waits, for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BatchesWaiting {
    /// All batches that are kept here.
    pub all: usize,
    /// Those of them that their coordinators have not finished in time.
    pub late: usize,
}

impl Shared {
    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Kept {
    /// The batch counts as on its way to the disk until the answer is dropped.
    fn insert(&mut self, id: BatchId, bytes: usize, turn: u64) -> Arc<()> {
        let on_its_way = Arc::new(());
        let committing = Arc::downgrade(&on_its_way);
        let (since, due) = (self.round, self.round + REPLAY_ROUNDS * (turn + 1));
        let waiting = Waiting { bytes, since, due, pause: REPLAY_ROUNDS, committing };
        self.bytes += bytes;
        if let Some(before) = self.waiting.insert(id, waiting) {
            self.bytes -= before.bytes;
        }
        on_its_way
    }

    fn remove(&mut self, id: BatchId) {
        if let Some(gone) = self.waiting.remove(&id) {
            self.bytes -= gone.bytes;
        }
    }

    fn late(&self) -> usize {
        let is_late = |waiting: &&Waiting| waiting.since + LATE_ROUNDS <= self.round;
        self.waiting.values().filter(is_late).count()
    }
}

/// Puts a batch on disk.
struct Keep {
    id: BatchId,
    batch: Bytes,
    turn: u64,
    state: Arc<Shared>,
}

impl Mutation for Keep {
    /// None where it was not taken. The commit loop holds an answer until the commit has ended.
    type Answer = Option<Arc<()>>;

    fn size(&self) -> usize {
        PREFIX.len() + 16 + HEAD_BYTES + self.batch.len()
    }

    fn run(self, view: &mut View<'_>) -> Self::Answer {
        let Self { id, batch, turn, state } = self;
        let mut kept = state.kept();
        if kept.withdrawn.contains(&id) || !view.is_open() {
            return None;
        }
        let on_its_way = kept.insert(id, batch.len(), turn);
        view.put(Family::Local, key(id), stored(view.store(), &batch));
        state.came.notify_one();
        Some(on_its_way)
    }
}

/// Takes a batch away.
struct Forget {
    id: BatchId,
    is_withdrawn: bool,
    state: Arc<Shared>,
}

impl Mutation for Forget {
    type Answer = ();

    fn size(&self) -> usize {
        PREFIX.len() + 16
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, view: &mut View<'_>) {
        let Self { id, is_withdrawn, state } = self;
        let mut kept = state.kept();
        if is_withdrawn {
            kept.withdrawn.insert(id);
            if kept.withdrawn.len() > WITHDRAWN_MAX {
                kept.withdrawn.pop_first();
            }
        }
        drop(kept);
        view.delete(Family::Local, key(id));
    }
}

impl BatchLog {
    /// Those that are on disk, to be replayed soon.
    pub(super) fn load(engine: Arc<dyn Engine>, commits: CommitHandle, me: HostId) -> Self {
        let mut kept = Kept { round: LATE_ROUNDS, ..Kept::default() };
        let range = KeyRange::prefix(PREFIX);
        let read = engine.scan(Family::Local, &range, Order::Forward, &mut |key, value| {
            if let Some(id) = read_key(key) {
                let value = Bytes::copy_from_slice(value);
                let batch = read_stored(&value).and_then(|(_, it)| LoggedBatch::decode(&it).ok());
                kept.insert(id, value.len(), batch.map_or(0, |batch| turn_of(me, &batch)));
            }
            ControlFlow::Continue(())
        });
        kept.waiting.values_mut().for_each(|waiting| waiting.since = 0);
        if let Err(error) = read {
            tracing::warn!(%error, "could not read the batch log: deleted rows are not purged");
            kept.is_unread = true;
        }
        let state = Arc::new(Shared { kept: Mutex::new(kept), came: Notify::new() });
        Self { engine, commits, state }
    }

    /// Keeps a batch of another node, or of this one; the answer comes after its fsync.
    ///
    /// # Errors
    /// Nothing is kept, unless the store failed.
    pub async fn keep(&self, me: HostId, id: BatchId, batch: Bytes) -> Result<(), WriteFailure> {
        let read = LoggedBatch::decode(&batch).map_err(|_| WriteFailure::Damaged)?;
        if self.state.kept().bytes + batch.len() > BYTES_MAX {
            return Err(WriteFailure::Overloaded);
        }
        let (turn, state) = (turn_of(me, &read), Arc::clone(&self.state));
        match self.commits.commit(Keep { id, batch, turn, state }).await {
            Ok(Some(_)) => Ok(()),
            // Its coordinator has told its client that nothing was done, or this node is about to leave.
            Ok(None) => Err(WriteFailure::Overloaded),
            Err(error) => Err(error.into()),
        }
    }

    /// Forgets a batch: all partitions have their part, or it was `is_withdrawn` before any had.
    ///
    /// # Errors
    /// It may still be here.
    pub async fn forget(&self, id: BatchId, is_withdrawn: bool) -> Result<(), WriteFailure> {
        let forget = Forget { id, is_withdrawn, state: Arc::clone(&self.state) };
        self.commits.commit(forget).await?;
        // It may have come once more meanwhile: then it is replayed and forgotten later.
        self.read(id).map(drop).map_err(|_| WriteFailure::Store)
    }

    /// The batch of this name with the store that took it; none where it is gone or cannot be read.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn read(&self, id: BatchId) -> Result<Option<(StoreId, Bytes)>, EngineError> {
        let mut kept = self.state.kept();
        // Asked before the disk is: a commit may end between the two.
        let is_coming = kept.waiting.get(&id).is_some_and(|it| it.committing.strong_count() > 0);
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

    /// Begins the next round; answers which batches are to be replayed, the oldest first.
    pub fn next_round(&self) -> Vec<BatchId> {
        let mut kept = self.state.kept();
        kept.round += 1;
        let round = kept.round;
        let is_due = |(_, waiting): &(&BatchId, &Waiting)| waiting.due <= round;
        kept.waiting.iter().filter(is_due).map(|(id, _)| *id).collect()
    }

    /// A replay did not come to its end: the next one comes later, and the one after that later
    /// still.
    pub fn put_off(&self, id: BatchId) {
        let mut kept = self.state.kept();
        let round = kept.round;
        if let Some(waiting) = kept.waiting.get_mut(&id) {
            waiting.due = round + waiting.pause;
            waiting.pause = (waiting.pause * 2).min(PAUSE_ROUNDS_MAX);
        }
    }

    /// Whether none is kept.
    pub fn is_empty(&self) -> bool {
        self.state.kept().waiting.is_empty()
    }

    /// How many wait.
    pub fn waiting(&self) -> BatchesWaiting {
        let kept = self.state.kept();
        BatchesWaiting { all: kept.waiting.len(), late: kept.late() }
    }

    /// Whether a replay may bring rows that were read long ago: nothing may be purged meanwhile.
    pub(super) fn has_late(&self) -> bool {
        let kept = self.state.kept();
        kept.is_unread || kept.late() > 0
    }
}

/// How many others replay the batch before this node does.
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
