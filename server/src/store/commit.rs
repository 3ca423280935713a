//! Group commit: queued mutations are written as one batch with one fsync.
//!
//! All row changes go through this loop. A mutation runs inside the loop and reads through the
//! pending batch, so rows need no locks: `n` writers of one row in one group see each other's
//! changes, get `n` different dots and share one fsync.
//!
//! ```text
//! submit ─> queue ─> group ─> run each: read through the batch, write to it ─> commit ─> results
//!           bounded  bounded            WriteTxn    └─> output may be sent     one fsync
//! ```
//!
//! On a large machine, several such loops run in parallel. Each of these *lanes* has its own
//! tokens, and the engine shares an fsync among their batches. `lanes` decides when they may run.
//!
//! Invariant: no mutation is acknowledged before its group's fsync. This includes a mutation that
//! wrote nothing, because it may have read what the group is about to write.
//!
//! A mutation's output may be sent to other replicas before the fsync ([`Listener::before_sync`]).
//! Each of them acknowledges only its own disk. A crash therefore ends the writer id (`writer`).
//!
//! After a failed fsync the state of the disk is unknown. The loop then acknowledges nothing more
//! and ends with a [`CommitFailure`], and the process must exit. [`Committer`] is the synchronous
//! core of the loop, which tests run without a queue or thread.

mod backlog;
mod change_log;
mod commit_loop;
mod handle;
mod index;
mod ingest;
mod job;
mod journal;
mod lanes;
mod queue;
mod removal;
mod request;
mod schedule;
mod stretch;
mod txn;

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use ring::StoreId;

pub use backlog::SaveBacklog;
pub use change_log::TrimLog;
pub use commit_loop::{CommitLoop, queue};
pub use handle::CommitHandle;
pub use index::{BuildIndex, CleanIndex, CreateIndex, DropIndex};
pub use ingest::{IngestEntries, IngestRows};
pub use job::{Job, Listener, Pending};
pub use journal::SaveTrust;
pub use queue::QueueLimits;
pub use removal::Removal;
pub use request::Route;
pub use stretch::{PurgeStretches, has_stretch};
pub use txn::WriteTxn;

use super::OpenStore;
use super::backlog::Backlog;
use super::cache::row_cache::RowCache;
use super::change_log::LocalLogs;
use super::engine::{Batch, Durability, Engine, EngineError};
use super::hint_targets::HintTargets;
use super::identity::{Identity, StoreIdentity};
use super::index::Indexes;
use super::journal::JournalRecords;
use super::marks::Marks;
use super::records::peer_places::PeerPlaces;
use super::runs::Runs;
use super::writer::Writer;
use crate::counter::Counter;
use crate::faults::{Faults, plant};
use crate::memory::LARGE_BYTES;
use lanes::LaneMode;
use txn::{Effects, StampingState};

/// An atomic change to the store.
pub trait Mutation: Send + 'static {
    /// The result that the submitter receives once the change is durable.
    type Answer: Send + 'static;

    /// The approximate size of the change in the queue and the WAL, in bytes.
    fn size(&self) -> usize;

    /// Whether it may run when only the disk's reserve is left, as deletes and register writes do.
    fn may_use_reserve(&self) -> bool {
        false
    }

    /// Applies the change to the pending batch. Must not block.
    ///
    /// Writes are not rolled back, whatever the result. So do all checks before the first write.
    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer;
}

/// Why a mutation has no result.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum CommitError {
    /// The queue is full; the mutation was not applied.
    #[error("{queued} writes of {queued_bytes} bytes are already waiting")]
    Overloaded { queued: usize, queued_bytes: usize },
    /// The disk is nearly full; the mutation was not applied.
    #[error("the disk is full: {free_bytes} bytes are free, {kept_bytes} are reserved")]
    NoSpace { free_bytes: u64, kept_bytes: u64 },
    /// The loop has ended; the mutation was not applied.
    #[error("the store no longer accepts writes")]
    Stopped,
    /// The commit of this mutation's group failed.
    #[error("the write may be lost: {source}")]
    Failed { source: EngineError },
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

/// With the planted bug `AcknowledgeBeforeSync`, the loop syncs once in this many groups.
const PLANTED_SYNC_EVERY: u64 = 8;

/// Metrics of the commit loop.
#[derive(Debug, Default)]
pub struct CommitCounters {
    /// Groups that were run.
    pub groups: Counter,
    /// A histogram of group sizes: bucket `i` counts groups of 2ⁱ to 2ⁱ⁺¹ - 1 mutations.
    pub group_sizes: [Counter; 16],
    /// Mutations that were run.
    pub mutations: Counter,
    /// Mutations that were refused because the queue was full.
    pub overloads: Counter,
    /// Mutations that were refused because the disk is nearly full.
    pub refusals_for_space: Counter,
    /// WAL fsyncs that were requested. A group that wrote nothing needs none.
    pub log_syncs: Counter,
    /// Bytes of keys and values written to the WAL.
    pub bytes: Counter,
}

/// Jobs that have run, and their pending batch.
struct Group {
    batch: Batch,
    done: Vec<Job>,
    /// The open number of the batch's journal record, if it changes any row.
    record: Option<u64>,
    /// Whether any of the group's output was sent to other nodes before the fsync.
    was_sent_early: bool,
}

/// The state that all lanes of a store share with its handles.
struct Shared {
    cache: Option<Arc<RowCache>>,
    counters: CommitCounters,
    marks: Arc<Marks>,
    indexes: Indexes,
    journal: JournalRecords,
    logs: Arc<LocalLogs>,
    backlog: Backlog,
    hints: HintTargets,
    runs: Arc<Runs>,
    peer_places: Arc<PeerPlaces>,
    writer: Mutex<Writer>,
}

/// The identity holds the lock of the data directory. Only the lanes have it, so that the directory
/// is free once they have ended.
#[derive(Clone)]
struct SharedIdentity(Arc<Mutex<Identity>>);

impl SharedIdentity {
    fn lock(&self) -> MutexGuard<'_, Identity> {
        self.0.lock()
    }
}

/// The core of one lane, without queue or thread. Commits one group at a time.
pub struct Committer {
    engine: Arc<dyn Engine>,
    shared: Arc<Shared>,
    identity: SharedIdentity,
    lane: u8,
    effects: Effects,
    faults: Faults,
    large_bytes: usize,
    failure: Option<EngineError>,
}

impl Committer {
    /// Creates a committer for a store that was just opened.
    pub fn new(opened: OpenStore, faults: Faults) -> Result<Self, EngineError> {
        let OpenStore { engine, identity, writer, cache, .. } = opened;
        let shared = Arc::new(Shared {
            cache,
            counters: CommitCounters::default(),
            marks: Arc::default(),
            indexes: Indexes::load(engine.as_ref())?,
            journal: JournalRecords::load(engine.as_ref(), faults)?,
            logs: Arc::new(LocalLogs::load(engine.as_ref())?),
            backlog: Backlog::load(engine.as_ref())?,
            hints: HintTargets::load(engine.as_ref())?,
            runs: Arc::clone(identity.runs()),
            peer_places: Arc::new(PeerPlaces::load(engine.as_ref())?),
            writer: Mutex::new(writer.with_faults(faults)),
        });
        Ok(Self {
            engine,
            shared,
            identity: SharedIdentity(Arc::new(Mutex::new(identity))),
            lane: 0,
            effects: Effects::default(),
            faults,
            large_bytes: LARGE_BYTES,
            failure: None,
        })
    }

    /// Creates the committer of a lane of the same store.
    fn for_lane(&self, lane: u8) -> Self {
        let engine = Arc::clone(&self.engine);
        let shared = Arc::clone(&self.shared);
        let identity = self.identity.clone();
        let effects = Effects::default();
        Self { engine, shared, identity, lane, effects, failure: None, ..*self }
    }

    /// The store's current identity.
    pub fn store_identity(&self) -> StoreIdentity {
        self.identity.lock().store_identity()
    }

    /// The commit metrics.
    pub fn counters(&self) -> &CommitCounters {
        &self.shared.counters
    }

    /// The sequence number of the last write to each slice.
    pub fn marks(&self) -> &Arc<Marks> {
        &self.shared.marks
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
        let group = self.make_group(LaneMode::Exclusive, |_| jobs.next())?;
        self.commit_group(group)
    }

    /// Runs jobs and collects their writes in a batch. `next` gets the cost of the last one in
    /// bytes.
    ///
    /// # Errors
    /// The WAL failed earlier: every job was refused.
    fn make_group(
        &mut self,
        mode: LaneMode,
        mut next: impl FnMut(usize) -> Option<Job>,
    ) -> Result<Group, EngineError> {
        // After a failed fsync the state of the disk is unknown, so no later write may build on it.
        if let Some(failure) = &self.failure {
            std::iter::from_fn(|| next(0)).for_each(|job| job.refuse(CommitError::Stopped));
            return Err(failure.clone());
        }
        // On a nearly full disk, only the mutations that may use its reserve still run.
        let shortage = self.engine.room().err();
        let mut batch = Batch::default();
        let mut done = Vec::new();
        let mut was_sent_early = false;
        let stamping = StampingState::of(&self.identity.lock(), &mut self.shared.writer.lock());
        let mut txn = WriteTxn {
            faults: self.faults,
            large_bytes: self.large_bytes,
            engine: self.engine.as_ref(),
            batch: &mut batch,
            shared: &self.shared,
            identity: &self.identity,
            stamping,
            snapshot: self.shared.logs.snapshot().filter(|_| mode == LaneMode::Exclusive),
            effects: &mut self.effects,
            sequence: self.engine.sequence().saturating_add(1),
        };
        let mut size = 0;
        // A small mutation can rewrite a large row, so the greater of the two sizes counts.
        while let Some(mut job) = next(size.max(std::mem::take(&mut txn.effects.cost))) {
            size = job.0.size();
            match &shortage {
                Some(shortage) if !job.0.may_use_reserve() => {
                    self.shared.counters.refusals_for_space.increment();
                    job.refuse(refusal(shortage));
                }
                _ => {
                    was_sent_early |= job.0.run(&mut txn);
                    done.push(job);
                }
            }
        }
        plant!(self.faults, RecordAfterRows, {
            return Ok(Group { batch, done, record: None, was_sent_early });
        });
        // The journal's record shares the batch, so anti-entropy misses no row after a crash.
        let record = self.shared.journal.open(&self.effects.changes, &mut batch);
        Ok(Group { batch, done, record, was_sent_early })
    }

    /// Commits a group's batch and reports the result to its jobs.
    ///
    /// # Errors
    /// See [`Committer::run_group`].
    fn commit_group(&mut self, group: Group) -> Result<(), EngineError> {
        let Group { mut batch, done, mut record, was_sent_early } = group;
        let outcome = self.make_durable(&mut batch);
        plant!(self.faults, RecordAfterRows, {
            let mut late = Batch::default();
            record = self.shared.journal.open(&self.effects.changes, &mut late);
            _ = self.engine.commit(&late, Durability::Unsynced);
        });
        self.shared.journal.close(record, outcome.is_ok().then_some(&self.effects.changes));
        self.effects.changes.clear();
        self.count_group(done.len(), &batch);
        // Results are reported only here, so that no write is acknowledged before its fsync.
        for mut job in done {
            job.0.end(outcome.as_ref().copied().map_err(|error| match error {
                // The batch is not stored here, but a row that was already sent may include another
                // job's write.
                lost if was_sent_early => CommitError::Failed { source: lost.clone() },
                refused => refusal(refused),
            }));
        }
        match outcome {
            Ok(()) => Ok(()),
            Err(EngineError::NoSpace { .. }) => {
                // Peers may have dots that this store lacks, and it must not mint them again.
                if was_sent_early {
                    self.shared.writer.lock().renew();
                }
                Ok(())
            }
            Err(failure) => {
                self.failure = Some(failure.clone());
                Err(failure)
            }
        }
    }

    /// See [`Identity::confirm`].
    pub fn confirm(&self) -> StoreIdentity {
        self.identity.lock().confirm();
        self.store_identity()
    }

    /// Replaces the store id with `fresh`; see [`Identity::renew`].
    pub fn renew(&self, fresh: StoreId) -> Result<StoreIdentity, EngineError> {
        self.identity.lock().renew(self.engine.as_ref(), fresh)?;
        Ok(self.store_identity())
    }

    /// See [`Identity::raise_format`].
    fn raise_format(&self) -> Result<StoreIdentity, EngineError> {
        self.identity.lock().raise_format(self.engine.as_ref())?;
        Ok(self.store_identity())
    }

    /// Records a clean shutdown. This is the loop's last action.
    fn finish(&self) -> Result<(), EngineError> {
        let stopped = self.shared.writer.lock().stop(self.engine.as_ref());
        match stopped {
            // The next start assumes a crash, which only costs a new writer id.
            Err(EngineError::NoSpace { .. }) => self.engine.sync(),
            stopped => stopped,
        }
    }

    fn make_durable(&mut self, batch: &mut Batch) -> Result<(), EngineError> {
        let Shared { counters, marks, indexes, logs, backlog, hints, .. } = &*self.shared;
        let mut durability = Durability::Synced;
        plant!(self.faults, AcknowledgeBeforeSync, {
            // This sync covers earlier groups, which were acknowledged long ago.
            if counters.groups.get().is_multiple_of(PLANTED_SYNC_EVERY) {
                self.engine.sync()?;
            }
            durability = Durability::Unsynced;
        });
        // Derived records share the batch, so no crash separates them from their rows.
        indexes.stage(batch, self.faults);
        self.effects.log_heads.stage(batch);
        backlog.stage(&self.effects.garbage, batch);
        if batch.is_empty() {
            return Ok(());
        }
        let hint_changes = hints.stage(self.engine.as_ref(), batch);
        let committed = self.engine.commit(batch, durability);
        // Raise the marks after a failed commit too, because the batch may have been applied.
        let sequence = self.engine.sequence();
        marks.raise(batch, self.effects.emptied.drain(..), sequence);
        indexes.committed(batch);
        if committed.is_ok() {
            hints.committed(batch, hint_changes);
            logs.committed(&mut self.effects.log_heads);
            backlog.add(&self.effects.garbage);
            self.effects.garbage.clear();
        } else {
            // The effects describe the failed batch, and must not be staged with the next one.
            self.effects = Effects::default();
        }
        committed?;
        indexes.forget_dropped(batch);
        Ok(())
    }

    fn count_group(&self, size: usize, batch: &Batch) {
        let counters = self.counters();
        if let Some(bucket) = size.checked_ilog2() {
            let last = counters.group_sizes.len() - 1;
            counters.groups.increment();
            counters.group_sizes[last.min(bucket as usize)].increment();
            counters.mutations.add(size as u64);
        }
        counters.log_syncs.add(u64::from(!batch.is_empty()));
        counters.bytes.add(batch.bytes() as u64);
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
