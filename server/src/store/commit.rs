//! Group commit: queued mutations are written as one batch with one fsync.
//!
//! All row changes go through this loop. A mutation runs inside the loop and reads through the
//! pending batch, so rows need no locks: `n` writers of one row in one group see each other's
//! changes, get `n` different dots and share one fsync.
//!
//! ```text
//! submit ─> queue ─> group ─> run each: read through the batch, write to it ─> commit ─> results
//!           bounded  bounded            View        └─> output may be sent     one fsync
//! ```
//!
//! Invariant: no mutation is acknowledged before its group's fsync. This includes a mutation that
//! wrote nothing, because it may have read what the group is about to write.
//!
//! A mutation's output may be sent to other replicas before the fsync ([`Listener::on_made`]). Each
//! of them acknowledges only its own disk. `identity` describes what this means after a crash.
//!
//! After a failed fsync the state of the disk is unknown. The loop then acknowledges nothing more
//! and ends with a [`CommitFailure`], and the process must exit. [`Committer`] is the synchronous
//! core of the loop, which tests run without a queue or thread.

mod change_log;
mod index;
mod ingest;
mod job;
mod queue;
mod removal;
mod schedule;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use repair::bucket::Slice;
use repair::forecast::Garbage;
use repair::journal::{Changes, hash_of};
use ring::{HostId, StoreId};
use schema::{Snapshot, TableEpoch};

pub use change_log::TrimLog;
pub use index::{BuildIndex, CleanIndex, CreateIndex, DropIndex};
pub use ingest::{IngestEntries, IngestRows};
pub use job::{Job, Listener};
pub use queue::{CommitHandle, CommitLoop, Pending, QueueLimits, queue};
pub use removal::Removal;
pub use schedule::Lane;

use super::OpenStore;
use super::backlog::{Backlog, WrittenGarbage};
use super::change_log::{Heads, LocalLogs};
use super::engine::{Batch, Durability, Engine, EngineError, Family, StoreOp};
use super::identity::{EpochError, Identity, RenewalReason, StoreIdentity};
use super::index::Indexes;
use super::marks::Marks;
use super::peer_epochs::PeerEpochs;
use super::recent::RecentChanges;
use crate::faults::{Fault, Faults};
use crate::memory::LARGE_BYTES;

/// A write of more rows than this is charged for each, as if it had that many bytes.
const BULK_ROWS: usize = 16;
const BULK_ROW_BYTES: usize = 1 << 10;

/// An atomic change to the store.
pub trait Mutation: Send + 'static {
    /// The result that the submitter receives once the change is durable.
    type Answer: Send + 'static;

    /// The approximate size of the change in the queue and the WAL, in bytes. Must not vary between
    /// calls.
    fn size(&self) -> usize;

    /// Whether it may run when only the disk's reserve is left, as deletes and register writes do.
    fn may_use_reserve(&self) -> bool {
        false
    }

    /// Applies the change to the pending batch. Must not block.
    ///
    /// Writes are not rolled back, whatever the result. So do all checks before the first write.
    fn run(self, view: &mut View<'_>) -> Self::Answer;
}

/// The store as a mutation sees it: the pending batch on top of the committed data.
pub struct View<'a> {
    /// Injected faults.
    pub faults: Faults,
    /// A stored row above this size is decoded only as far as a change needs it.
    pub large_bytes: usize,
    engine: &'a dyn Engine,
    batch: &'a mut Batch,
    identity: &'a mut Identity,
    peers: &'a mut PeerEpochs,
    counters: &'a CommitCounters,
    marks: &'a Marks,
    indexes: &'a Indexes,
    recent: &'a RecentChanges,
    logs: &'a LocalLogs,
    /// The metadata, if any table has a change log.
    snapshot: Option<Arc<Snapshot>>,
    effects: &'a mut Effects,
    sequence: u64,
}

/// What background work learns about the pending group once that is committed.
#[derive(Default)]
struct Effects {
    /// The slices that its range deletions cover.
    emptied: Vec<(TableEpoch, Slice)>,
    /// Its changes to single rows. [`View`] records them, so no mutation can omit one.
    changes: Changes,
    garbage: Vec<WrittenGarbage>,
    log_heads: Heads,
    /// The size of the rows that the current mutation has handled.
    cost: usize,
}

impl View<'_> {
    /// Returns the value of `key`, including this group's pending changes.
    pub fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        match self.batch.get(family, key) {
            None => self.engine.get(family, key),
            Some(StoreOp::Put(value)) => Ok(Some(value.clone())),
            Some(StoreOp::Delete) => Ok(None),
            Some(merge @ StoreOp::Merge(_)) => {
                Ok(merge.applied_to(self.engine.get(family, key)?.as_deref()))
            }
        }
    }

    /// Like [`View::get`], but bypasses the row cache for keys that this group has not changed. A
    /// cached row may be missing on disk, so it is not a reason to skip a write.
    pub fn get_stored(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        match self.batch.get(family, key) {
            None => self.engine.get_stored(family, key),
            Some(_) => self.get(family, key),
        }
    }

    /// Whether a row is certain to be as it was after the commit numbered `finished`; see
    /// [`super::write_tracker`].
    pub fn is_unwritten_since(&self, key: &[u8], finished: u64) -> bool {
        self.batch.get(Family::Rows, key).is_none()
            && self.engine.write_tracker().is_some_and(|it| it.is_key_unwritten(key, finished))
    }

    /// Sets the value of `key`.
    pub fn put(&mut self, family: Family, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let (key, value) = (key.into(), value.into());
        self.record(family, &key, &value);
        self.batch.put(family, key, value);
    }

    /// Merges `operand` into the value of `key` without reading the disk.
    pub fn merge(&mut self, family: Family, key: impl Into<Bytes>, operand: impl Into<Bytes>) {
        let (key, operand) = (key.into(), operand.into());
        if !self.faults.on(Fault::OperandsUnjournaled) {
            self.record(family, &key, &operand);
        }
        if let Some(known) = self.engine.known(family, &key)
            && self.batch.get(family, &key).is_none()
        {
            match known {
                Some(value) => self.batch.put(family, key.clone(), value),
                None => self.batch.delete(family, key.clone()),
            }
        }
        self.batch.merge(family, key, operand);
    }

    /// Deletes `key` unconditionally. Use [`View::delete_if`] if other writers may change it.
    pub fn delete(&mut self, family: Family, key: impl Into<Bytes>) {
        let key = key.into();
        self.record(family, &key, &[]);
        self.batch.delete(family, key);
    }

    /// Deletes `key` if its value still equals `seen` (compare-and-delete). Returns whether it did.
    pub fn delete_if(
        &mut self,
        family: Family,
        key: impl Into<Bytes>,
        seen: &[u8],
    ) -> Result<bool, EngineError> {
        let key = key.into();
        let is_as_seen = self.get(family, &key)?.is_some_and(|value| value == seen);
        if is_as_seen {
            self.delete(family, key);
        }
        Ok(is_as_seen)
    }

    /// Counts bytes that were read and not written towards the cost of this mutation.
    pub fn charge(&mut self, bytes: usize) {
        self.effects.cost += bytes;
    }

    /// Counts the rows of a bulk write towards its cost. Small rows take far longer than their bytes
    /// suggest. Ordinary writes are not charged, so that they still fill a group.
    pub fn charge_rows(&mut self, rows: usize) {
        if rows > BULK_ROWS {
            self.charge(rows * BULK_ROW_BYTES);
        }
    }

    /// Reports the garbage in a written row of `len` bytes, so that a scan for it is scheduled.
    pub fn note_garbage(&mut self, key: &[u8], len: usize, garbage: Option<Garbage>) {
        self.effects.garbage.extend(WrittenGarbage::new(key, len, garbage));
    }

    fn record(&mut self, family: Family, key: &[u8], value: &[u8]) {
        if family == Family::Rows {
            self.effects.cost += value.len();
            let value = if self.faults.on(Fault::JournalKeysOnly) { &[] } else { value };
            self.effects.changes.push(key, hash_of(key, value));
        }
    }

    /// This node's host id.
    pub fn host(&self) -> HostId {
        self.identity.store_identity().host
    }

    /// The store id under which dots are minted.
    pub fn store(&self) -> StoreId {
        self.identity.store_identity().store
    }

    /// Whether the store may mint dots. After a restart, a peer must first confirm the store.
    pub fn is_confirmed(&self) -> bool {
        self.identity.store_identity().is_confirmed
    }

    /// Whether the store accepts rows. It does not while the node is about to leave its cluster.
    pub fn is_open(&self) -> bool {
        !self.identity.is_closed
    }

    /// Sets whether later mutations may write rows.
    pub fn set_open(&mut self, is_open: bool) {
        self.identity.is_closed = !is_open;
    }

    /// Issues a new actor epoch of [`View::store`].
    pub fn next_epoch(&mut self) -> Result<u64, EpochError> {
        let epoch = self.identity.next_epoch();
        count(&self.counters.lease_waits, u64::from(epoch == Err(EpochError::LeaseUsedUp)));
        epoch
    }

    /// Records on disk that a dot with this store id and actor epoch was seen.
    pub fn note_epoch(&mut self, store: StoreId, epoch: u64) {
        if store != self.store() {
            self.peers.note(store, epoch);
        }
    }

    /// The first actor epoch of this store under which a row's counter may still be incremented.
    pub fn first_safe_epoch(&self) -> u64 {
        self.identity.first_safe_epoch()
    }

    /// The sequence number of this group's writes. It is greater than that of every earlier group,
    /// and greater than any value that [`Engine::sequence`] returned before this group was
    /// committed.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }
}

/// Why a mutation has no result.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum CommitError {
    /// The queue is full; the mutation was not applied.
    #[error("{queued} writes of {queued_bytes} bytes are already waiting")]
    Overloaded {
        /// The number of queued mutations.
        queued: usize,
        /// Their total size.
        queued_bytes: usize,
    },
    /// The disk is nearly full; the mutation was not applied.
    #[error("the disk is full: {free_bytes} bytes are free, {kept_bytes} are reserved")]
    NoSpace {
        /// The free disk space.
        free_bytes: u64,
        /// The space that such writes must leave free.
        kept_bytes: u64,
    },
    /// The loop has ended; the mutation was not applied.
    #[error("the store no longer accepts writes")]
    Stopped,
    /// The commit of this mutation's group failed.
    #[error("the write may be lost: {source}")]
    Failed {
        /// The engine's error.
        source: EngineError,
    },
    /// The loop ended without reporting a result.
    #[error("the write may be lost: the store has stopped")]
    Lost,
}

impl CommitError {
    /// Whether the change may have been applied despite the error.
    pub fn may_have_applied(&self) -> bool {
        match self {
            Self::Overloaded { .. } | Self::NoSpace { .. } | Self::Stopped => false,
            Self::Failed { .. } | Self::Lost => true,
        }
    }

    /// Whether the only problem is a full disk. The store keeps running, and a retry may succeed.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::NoSpace { .. } | Self::Failed { source: EngineError::NoSpace { .. } })
    }
}

/// Why the loop ended unexpectedly. The process must exit.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum CommitFailure {
    /// The WAL can no longer be trusted.
    #[error(transparent)]
    Log(#[from] EngineError),
    /// A mutation broke an invariant.
    #[error("a write panicked")]
    Panicked,
}

/// With [`Fault::AcknowledgeBeforeSync`], the loop syncs once in this many groups.
const PLANTED_SYNC_EVERY: u64 = 8;

/// Metrics of the commit loop.
#[derive(Debug, Default)]
pub struct CommitCounters {
    /// Groups that were run.
    pub groups: AtomicU64,
    /// A histogram of group sizes: bucket `i` counts groups of 2ⁱ to 2ⁱ⁺¹ - 1 mutations.
    pub group_sizes: [AtomicU64; 16],
    /// Mutations that were run.
    pub mutations: AtomicU64,
    /// Mutations that were refused because the queue was full.
    pub overloads: AtomicU64,
    /// Mutations that were refused because the disk is nearly full.
    pub refusals_for_space: AtomicU64,
    /// WAL fsyncs that were requested. A group that wrote nothing needs none.
    pub log_syncs: AtomicU64,
    /// Bytes of keys and values written to the WAL.
    pub bytes: AtomicU64,
    /// Renewals of the actor epoch lease.
    pub lease_renewals: AtomicU64,
    /// Times that a mutation found the lease exhausted.
    pub lease_waits: AtomicU64,
}

fn count(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Ordering::Relaxed);
}

/// Jobs that have run, and their pending batch.
struct Group {
    batch: Batch,
    done: Vec<Job>,
    /// Whether any of the group's output was sent to other nodes before the fsync.
    was_sent_early: bool,
}

/// The core of the commit loop, without queue or thread. Commits one group at a time.
pub struct Committer {
    engine: Arc<dyn Engine>,
    identity: Identity,
    peers: PeerEpochs,
    counters: Arc<CommitCounters>,
    marks: Arc<Marks>,
    indexes: Arc<Indexes>,
    recent: Arc<RecentChanges>,
    logs: Arc<LocalLogs>,
    backlog: Arc<Backlog>,
    effects: Effects,
    faults: Faults,
    large_bytes: usize,
    failure: Option<EngineError>,
}

impl Committer {
    /// Creates a committer for a store that was just opened.
    pub fn new(opened: OpenStore, faults: Faults) -> Result<Self, EngineError> {
        let OpenStore { engine, identity, .. } = opened;
        let peers = PeerEpochs::load(engine.as_ref())?;
        let (counters, marks, recent, backlog, effects) = Default::default();
        let indexes = Arc::new(Indexes::load(engine.as_ref())?);
        let logs = Arc::new(LocalLogs::load(engine.as_ref())?);
        Ok(Self {
            engine,
            identity,
            peers,
            counters,
            marks,
            indexes,
            recent,
            logs,
            backlog,
            effects,
            faults,
            large_bytes: LARGE_BYTES,
            failure: None,
        })
    }

    /// The store's current identity.
    pub fn store_identity(&self) -> StoreIdentity {
        self.identity.store_identity()
    }

    /// The commit metrics.
    pub fn counters(&self) -> &Arc<CommitCounters> {
        &self.counters
    }

    /// The sequence number of the last write to each slice.
    pub fn marks(&self) -> &Arc<Marks> {
        &self.marks
    }

    /// Runs and commits a single mutation.
    pub fn run<M: Mutation>(&mut self, mutation: M) -> Result<M::Answer, CommitError> {
        let (job, answer) = Job::new(mutation);
        // The job's result also reports a failure.
        let _ = self.run_group([job]);
        answer.into_ready()
    }

    /// Runs every job, commits their writes as one batch, and only then reports their results.
    ///
    /// # Errors
    /// The WAL failed. Every job has received an error that its write may be lost, and all later
    /// jobs are refused.
    pub fn run_group(&mut self, jobs: impl IntoIterator<Item = Job>) -> Result<(), EngineError> {
        let mut jobs = jobs.into_iter();
        let group = self.make_group(|_| jobs.next())?;
        self.commit_group(group)
    }

    /// Runs jobs and collects their writes in a batch. `next` gets the cost of the last one in bytes.
    ///
    /// # Errors
    /// The WAL failed earlier: every job was refused.
    fn make_group(
        &mut self,
        mut next: impl FnMut(usize) -> Option<Job>,
    ) -> Result<Group, EngineError> {
        if let Some(failure) = &self.failure {
            std::iter::from_fn(|| next(0)).for_each(|job| job.refuse(CommitError::Stopped));
            return Err(failure.clone());
        }
        let shortage = self.engine.room().err();
        let mut batch = Batch::default();
        let (mut done, mut was_sent_early) = (Vec::new(), false);
        let mut size = 0;
        while let Some(mut job) = next(size.max(std::mem::take(&mut self.effects.cost))) {
            size = job.0.size();
            match &shortage {
                Some(shortage) if !job.0.may_use_reserve() => {
                    count(&self.counters.refusals_for_space, 1);
                    job.refuse(refusal(shortage));
                }
                _ => {
                    was_sent_early |= job.0.run(&mut self.view(&mut batch));
                    done.push(job);
                }
            }
        }
        Ok(Group { batch, done, was_sent_early })
    }

    /// Commits a group's batch and reports the result to its jobs.
    ///
    /// # Errors
    /// See [`Committer::run_group`].
    fn commit_group(&mut self, group: Group) -> Result<(), EngineError> {
        let Group { mut batch, done, was_sent_early } = group;
        let made = self.make_durable(&mut batch);
        self.count_group(done.len(), &batch);
        for mut job in done {
            job.0.end(made.as_ref().copied().map_err(|error| match error {
                // The batch is not stored here, but a row that was already sent may include another
                // job's write.
                lost if was_sent_early => CommitError::Failed { source: lost.clone() },
                refused => refusal(refused),
            }));
        }
        match made {
            Ok(()) => Ok(()),
            Err(EngineError::NoSpace { .. }) => {
                self.identity.forget_stamped();
                Ok(())
            }
            Err(failure) => {
                self.failure = Some(failure.clone());
                Err(failure)
            }
        }
    }

    /// Checks `store` against the highest actor epoch that a peer has seen; see
    /// [`Identity::confirm`].
    pub fn confirm(
        &mut self,
        store: StoreId,
        seen: Option<u64>,
        fresh: StoreId,
    ) -> Result<StoreIdentity, EngineError> {
        self.identity.confirm(self.engine.as_ref(), store, seen, fresh)?;
        Ok(self.store_identity())
    }

    /// Replaces the store id with `fresh`; see [`Identity::renew`].
    pub fn renew(&mut self, fresh: StoreId) -> Result<StoreIdentity, EngineError> {
        self.identity.renew(self.engine.as_ref(), RenewalReason::Asked, fresh)?;
        Ok(self.store_identity())
    }

    /// Records a clean shutdown. This is the loop's last action.
    fn finish(&self) -> Result<(), EngineError> {
        if self.failure.is_some() {
            return Ok(());
        }
        match self.identity.stop(self.engine.as_ref()) {
            // The next start assumes a crash, which only costs some actor epochs.
            Err(EngineError::NoSpace { .. }) => self.engine.sync(),
            stopped => stopped,
        }
    }

    fn view<'a>(&'a mut self, batch: &'a mut Batch) -> View<'a> {
        View {
            faults: self.faults,
            large_bytes: self.large_bytes,
            sequence: self.engine.sequence().saturating_add(1),
            engine: self.engine.as_ref(),
            identity: &mut self.identity,
            peers: &mut self.peers,
            counters: &self.counters,
            marks: &self.marks,
            indexes: &self.indexes,
            recent: &self.recent,
            logs: &self.logs,
            snapshot: self.logs.snapshot(),
            effects: &mut self.effects,
            batch,
        }
    }

    fn make_durable(&mut self, batch: &mut Batch) -> Result<(), EngineError> {
        let mut durability = Durability::Synced;
        if self.faults.on(Fault::AcknowledgeBeforeSync) {
            // This sync covers earlier groups, which were acknowledged long ago.
            if self.counters.groups.load(Ordering::Relaxed).is_multiple_of(PLANTED_SYNC_EVERY) {
                self.engine.sync()?;
            }
            durability = Durability::Unsynced;
        }
        self.indexes.stage(batch, self.faults);
        self.effects.log_heads.stage(batch);
        self.peers.stage(batch);
        self.identity.stage(batch);
        if batch.is_empty() {
            return Ok(());
        }
        let committed = self.engine.commit(batch, durability);
        // Raise the marks after a failed commit too, because the batch may have been applied.
        let sequence = self.engine.sequence();
        self.marks.raise(batch, self.effects.emptied.drain(..), sequence);
        self.indexes.committed(batch);
        if committed.is_ok() {
            self.recent.publish(&mut self.effects.changes);
            self.logs.committed(&mut self.effects.log_heads);
            self.backlog.add(&self.effects.garbage);
            self.effects.garbage.clear();
        } else {
            self.effects = Effects::default();
        }
        committed?;
        self.indexes.forget_dropped(batch);
        self.peers.committed();
        if self.identity.committed()? {
            count(&self.counters.lease_renewals, 1);
        }
        Ok(())
    }

    fn count_group(&self, size: usize, batch: &Batch) {
        let counters = &self.counters;
        if let Some(bucket) = size.checked_ilog2() {
            let last = counters.group_sizes.len() - 1;
            count(&counters.groups, 1);
            count(&counters.group_sizes[last.min(bucket as usize)], 1);
            count(&counters.mutations, size as u64);
        }
        count(&counters.log_syncs, u64::from(!batch.is_empty()));
        count(&counters.bytes, batch.bytes() as u64);
    }
}

/// Converts an engine error into the error that a mutation receives.
fn refusal(error: &EngineError) -> CommitError {
    match error {
        EngineError::NoSpace { free_bytes, kept_bytes } => {
            CommitError::NoSpace { free_bytes: *free_bytes, kept_bytes: *kept_bytes }
        }
        other => CommitError::Failed { source: other.clone() },
    }
}

#[cfg(test)]
mod tests;
