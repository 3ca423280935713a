//! The one road by which rows change: waiting mutations become one batch, one fsync, many answers.
//!
//! A mutation runs inside the loop. It reads rows through the batch being built, so there is no
//! lock per row: `n` writers of one row in one group see one another, get `n` different dots and
//! pay for one fsync. No answer leaves before that fsync, not even one that wrote nothing, for it
//! may have read what the group is about to write.
//!
//! ```text
//! submit ─> queue ─> group ─> run each: read through the batch, put into it ─> commit ─> answers
//!           bounded  bounded            View        └─> what was made may be sent    one fsync
//! ```
//!
//! What a mutation has made may be sent to other replicas before the fsync ([`Listener::on_made`]), which answer
//! for their own disks; `identity` says what a crash means then.
//!
//! After a failed sync nobody can say what is on disk: the loop answers nothing more and ends with
//! a [`CommitFailure`], and the process must stop. [`Committer`] is the loop's synchronous heart
//! and runs without queue or thread in tests. No clock. Callers: `replica` submits, `node` starts
//! the loop.

mod job;
mod queue;
mod removal;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use repair::bucket::Slice;
use ring::StoreId;
use schema::TableEpoch;

pub use job::{Job, Listener};
pub use queue::{CommitHandle, CommitLoop, Pending, QueueLimits, queue};
pub use removal::Removal;

use super::Opened;
use super::engine::{Batch, Durability, Engine, EngineError, Family, StoreOp};
use super::identity::{EpochError, Identity, Renewal, StoreIdentity};
use super::marks::Marks;
use super::peer_epochs::PeerEpochs;
use crate::faults::{Fault, Faults};

/// A change of rows that is made as a whole.
pub trait Mutation: Send + 'static {
    /// What the submitter learns once the change is durable.
    type Answer: Send + 'static;

    /// About how many bytes the change takes in the queue and in the log; always the same.
    fn size(&self) -> usize;

    /// Whether it may continue when only the disk's reserve is left: deletions and the register.
    fn may_use_reserve(&self) -> bool {
        false
    }

    /// Makes the change. It may not block.
    ///
    /// What was put stays put, whatever the answer: decide first, put last.
    fn run(self, view: &mut View<'_>) -> Self::Answer;
}

/// The rows as a mutation sees them: those on disk under the batch being built.
pub struct View<'a> {
    /// Injected faults.
    pub faults: Faults,
    engine: &'a dyn Engine,
    batch: &'a mut Batch,
    identity: &'a mut Identity,
    peers: &'a mut PeerEpochs,
    counters: &'a CommitCounters,
    marks: &'a Marks,
    emptied: &'a mut Vec<(TableEpoch, Slice)>,
    sequence: u64,
}

impl View<'_> {
    /// The value of `key`, with what this group has already put or deleted.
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

    /// The same, but of rows that this group has not changed what is stored, whatever a cache remembers: a
    /// remembered row is no reason not to write it.
    pub fn get_stored(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        match self.batch.get(family, key) {
            None => self.engine.get_stored(family, key),
            Some(_) => self.get(family, key),
        }
    }

    /// Sets the value of `key`.
    pub fn put(&mut self, family: Family, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.batch.put(family, key, value);
    }

    /// Joins `operand` into the value of `key`, without reading it.
    pub fn merge(&mut self, family: Family, key: impl Into<Bytes>, operand: impl Into<Bytes>) {
        let key = key.into();
        if self.batch.get(family, &key).is_none() {
            match self.engine.known(family, &key) {
                Some(Some(value)) => self.batch.put(family, key.clone(), value),
                Some(None) => self.batch.delete(family, key.clone()),
                None => {}
            }
        }
        self.batch.merge(family, key, operand);
    }

    /// Takes `key` away, whatever it holds; see [`View::delete_if`] for what others may change.
    pub fn delete(&mut self, family: Family, key: impl Into<Bytes>) {
        self.batch.delete(family, key);
    }

    /// Takes `key` away if it still holds what was `seen`; returns whether it did.
    pub fn delete_if(
        &mut self,
        family: Family,
        key: impl Into<Bytes>,
        seen: &[u8],
    ) -> Result<bool, EngineError> {
        let key = key.into();
        let is_as_seen = self.get(family, &key)?.is_some_and(|value| value == seen);
        if is_as_seen {
            self.batch.delete(family, key);
        }
        Ok(is_as_seen)
    }

    /// The store under which dots are minted.
    pub fn store(&self) -> StoreId {
        self.identity.store_identity().store
    }

    /// Whether the store may mint dots: not after a start until a peer has confirmed it.
    pub fn is_confirmed(&self) -> bool {
        self.identity.store_identity().is_confirmed
    }

    /// Whether rows are taken: not while the node is about to leave its cluster.
    pub fn is_open(&self) -> bool {
        !self.identity.is_closed
    }

    /// Says whether rows are taken by whatever comes after this.
    pub fn set_open(&mut self, is_open: bool) {
        self.identity.is_closed = !is_open;
    }

    /// An epoch of [`View::store`] that was never dealt out.
    pub fn next_epoch(&mut self) -> Result<u64, EpochError> {
        let epoch = self.identity.next_epoch();
        count(&self.counters.lease_waits, u64::from(epoch == Err(EpochError::LeaseUsedUp)));
        epoch
    }

    /// Remembers on disk that a dot of this store and epoch was seen.
    pub fn note_epoch(&mut self, store: StoreId, epoch: u64) {
        if store != self.store() {
            self.peers.note(store, epoch);
        }
    }

    /// The first epoch in which rows of this store may count on.
    pub fn first_safe_epoch(&self) -> u64 {
        self.identity.first_safe_epoch()
    }

    /// The sequence number of this group's writes: greater than that of every group before it,
    /// and than what [`Engine::sequence`] said before the group was on disk.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }
}

/// Why a mutation has no answer.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum CommitError {
    /// Too much is waiting already; nothing was done.
    #[error("{queued} writes of {queued_bytes} bytes are already waiting")]
    Overloaded {
        /// How many mutations wait.
        queued: usize,
        /// How many bytes they have.
        queued_bytes: usize,
    },
    /// The disk is nearly full; nothing was done.
    #[error("the disk is full: {free_bytes} bytes are free, {kept_bytes} are kept back")]
    NoSpace {
        /// What the disk has left.
        free_bytes: u64,
        /// What is kept back from such writes.
        kept_bytes: u64,
    },
    /// The loop has ended; nothing was done.
    #[error("the store no longer accepts writes")]
    Stopped,
    /// The log failed under this mutation.
    #[error("the write may be lost: {source}")]
    Failed {
        /// How the log failed.
        source: EngineError,
    },
    /// The loop ended without a message.
    #[error("the write may be lost: the store has stopped")]
    Lost,
}

impl CommitError {
    /// Whether the change may be on disk all the same.
    pub fn may_have_applied(&self) -> bool {
        match self {
            Self::Overloaded { .. } | Self::NoSpace { .. } | Self::Stopped => false,
            Self::Failed { .. } | Self::Lost => true,
        }
    }

    /// Whether all that was wrong is a disk without room: the store goes on, and a later try may succeed.
    pub fn is_for_want_of_room(&self) -> bool {
        matches!(self, Self::NoSpace { .. } | Self::Failed { source: EngineError::NoSpace { .. } })
    }
}

/// Why the loop ended, although nobody asked it to: the process must stop.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum CommitFailure {
    /// The log cannot be trusted any more.
    #[error(transparent)]
    Log(#[from] EngineError),
    /// A mutation broke an invariant.
    #[error("a write panicked")]
    Panicked,
}

/// With [`Fault::AcknowledgeBeforeSync`], the loop syncs once in this many groups.
const PLANTED_SYNC_EVERY: u64 = 8;

/// What the loop has done, for metrics.
#[derive(Debug, Default)]
pub struct CommitCounters {
    /// Groups that were run.
    pub groups: AtomicU64,
    /// Groups by size: the `i`-th counts those of 2ⁱ up to, but without, 2ⁱ⁺¹ mutations.
    pub group_sizes: [AtomicU64; 16],
    /// Mutations that were run.
    pub mutations: AtomicU64,
    /// Mutations that were refused because too many were waiting.
    pub overloads: AtomicU64,
    /// Mutations that were refused because the disk is nearly full.
    pub refusals_for_space: AtomicU64,
    /// Fsyncs of the log that were asked for; groups that wrote nothing need none.
    pub log_syncs: AtomicU64,
    /// Bytes of keys and values that were put into the log.
    pub bytes: AtomicU64,
    /// Leases of epochs that were renewed.
    pub lease_renewals: AtomicU64,
    /// Times that a mutation found the lease used up.
    pub lease_waits: AtomicU64,
}

fn count(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Ordering::Relaxed);
}

/// Jobs that have run, and what they want committed.
struct Group {
    batch: Batch,
    done: Vec<Job>,
    /// Whether others have heard of some of it.
    is_told: bool,
}

/// The loop without queue and thread: commits one group at a time.
pub struct Committer {
    engine: Arc<dyn Engine>,
    identity: Identity,
    peers: PeerEpochs,
    counters: Arc<CommitCounters>,
    marks: Arc<Marks>,
    /// The slices of the ranges that the group being made removes.
    emptied: Vec<(TableEpoch, Slice)>,
    faults: Faults,
    failure: Option<EngineError>,
}

impl Committer {
    /// A committer on a store that was just opened.
    pub fn new(opened: Opened, faults: Faults) -> Result<Self, EngineError> {
        let Opened { engine, identity } = opened;
        let peers = PeerEpochs::load(engine.as_ref())?;
        let (counters, marks, emptied) = (Arc::default(), Arc::default(), Vec::new());
        Ok(Self { engine, identity, peers, counters, marks, emptied, faults, failure: None })
    }

    /// Whose store it is.
    pub fn store_identity(&self) -> StoreIdentity {
        self.identity.store_identity()
    }

    /// What was done so far.
    pub fn counters(&self) -> &Arc<CommitCounters> {
        &self.counters
    }

    /// When which slices were last written.
    pub fn marks(&self) -> &Arc<Marks> {
        &self.marks
    }

    /// Runs one mutation as a group of its own.
    pub fn run<M: Mutation>(&mut self, mutation: M) -> Result<M::Answer, CommitError> {
        let (job, answer) = Job::new(mutation);
        // The answer tells of a failure too.
        let _ = self.run_group([job]);
        answer.into_ready()
    }

    /// Runs every job, commits what they put as one batch, and only then answers them all.
    ///
    /// # Errors
    /// The log failed: every job was told that it may be lost, and every later one is refused.
    pub fn run_group(&mut self, jobs: impl IntoIterator<Item = Job>) -> Result<(), EngineError> {
        let group = self.make_group(jobs)?;
        self.commit_group(group)
    }

    /// Runs every job.
    ///
    /// # Errors
    /// The log has failed: every job was refused.
    fn make_group(&mut self, jobs: impl IntoIterator<Item = Job>) -> Result<Group, EngineError> {
        if let Some(failure) = &self.failure {
            jobs.into_iter().for_each(|job| job.refuse(CommitError::Stopped));
            return Err(failure.clone());
        }
        let shortage = self.engine.room().err();
        let mut batch = Batch::default();
        let (mut done, mut is_told) = (Vec::new(), false);
        for mut job in jobs {
            match &shortage {
                Some(shortage) if !job.0.may_use_reserve() => {
                    count(&self.counters.refusals_for_space, 1);
                    job.refuse(refusal(shortage));
                }
                _ => {
                    is_told |= job.0.run(&mut self.view(&mut batch));
                    done.push(job);
                }
            }
        }
        Ok(Group { batch, done, is_told })
    }

    /// Commits what the jobs of a group have put, and answers them.
    ///
    /// # Errors
    /// As [`Committer::run_group`].
    fn commit_group(&mut self, group: Group) -> Result<(), EngineError> {
        let Group { mut batch, done, is_told } = group;
        let made = self.make_durable(&mut batch);
        self.count_group(done.len(), &batch);
        for mut job in done {
            job.0.end(made.as_ref().copied().map_err(|error| match error {
                // Nothing of it is here, but a row that was sent may hold what another job has made.
                lost if is_told => CommitError::Failed { source: lost.clone() },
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

    /// Takes in what a peer has seen of `store`; see [`Identity::confirm`].
    pub fn confirm(
        &mut self,
        store: StoreId,
        seen: Option<u64>,
        fresh: StoreId,
    ) -> Result<StoreIdentity, EngineError> {
        self.identity.confirm(self.engine.as_ref(), store, seen, fresh)?;
        Ok(self.store_identity())
    }

    /// Gives up the store id for `fresh`; see [`Identity::renew`].
    pub fn renew(&mut self, fresh: StoreId) -> Result<StoreIdentity, EngineError> {
        self.identity.renew(self.engine.as_ref(), Renewal::Asked, fresh)?;
        Ok(self.store_identity())
    }

    /// The last thing a loop does.
    fn finish(&self) -> Result<(), EngineError> {
        if self.failure.is_some() {
            return Ok(());
        }
        match self.identity.stop(self.engine.as_ref()) {
            // The next start takes it for a crash, which costs some epochs.
            Err(EngineError::NoSpace { .. }) => self.engine.sync(),
            stopped => stopped,
        }
    }

    fn view<'a>(&'a mut self, batch: &'a mut Batch) -> View<'a> {
        View {
            faults: self.faults,
            sequence: self.engine.sequence().saturating_add(1),
            engine: self.engine.as_ref(),
            identity: &mut self.identity,
            peers: &mut self.peers,
            counters: &self.counters,
            marks: &self.marks,
            emptied: &mut self.emptied,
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
        self.peers.stage(batch);
        self.identity.stage(batch);
        if batch.is_empty() {
            return Ok(());
        }
        let committed = self.engine.commit(batch, durability);
        // Also where it failed: nobody knows then what of it is there.
        let sequence = self.engine.sequence();
        self.marks.raise(batch, sequence);
        self.marks.raise_slices(self.emptied.drain(..), sequence);
        committed?;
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

/// What an error of the engine means to a mutation.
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
