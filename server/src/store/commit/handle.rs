//! The handle through which a node submits mutations and reads the state that commits maintain.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::MutexGuard;
use ring::StoreId;
use tokio::sync::{oneshot, watch};

use super::queue::Queue;
use super::request::{Control, Reply, Route};
use super::{CommitCounters, CommitError, Job, Listener, Mutation, Pending, Shared};
use crate::store::backlog::Backlog;
use crate::store::cache::row_cache::RowCache;
use crate::store::change_log::LocalLogs;
use crate::store::hint_targets::HintTargets;
use crate::store::identity::StoreIdentity;
use crate::store::index::Indexes;
use crate::store::journal::JournalRecords;
use crate::store::marks::Marks;
use crate::store::records::peer_places::PeerPlaces;
use crate::store::runs::Runs;
use crate::store::writer::Writer;

/// Submits mutations to the commit loop. Clones share one queue, and the loop ends when all of them
/// are dropped.
#[derive(Clone)]
pub struct CommitHandle {
    queue: Arc<StopOnDrop>,
    shared: Arc<Shared>,
    store_identity: watch::Receiver<StoreIdentity>,
}

struct StopOnDrop(Arc<Queue>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.push_control(Control::Stop);
    }
}

impl std::fmt::Debug for CommitHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CommitHandle").field("queued", &self.queued()).finish_non_exhaustive()
    }
}

impl CommitHandle {
    pub(super) fn new(
        queue: Arc<Queue>,
        shared: Arc<Shared>,
        store_identity: watch::Receiver<StoreIdentity>,
    ) -> Self {
        Self { queue: Arc::new(StopOnDrop(queue)), shared, store_identity }
    }

    /// The cache that the commits keep current, if the store has one.
    pub fn cache(&self) -> Option<&RowCache> {
        self.shared.cache.as_deref()
    }

    /// Queues a mutation with [`Route::ORDERED`], without waiting.
    ///
    /// # Errors
    /// [`CommitError::Overloaded`] or [`CommitError::Stopped`]: the mutation was not queued.
    pub fn submit<M: Mutation>(&self, mutation: M) -> Result<Pending<M::Answer>, CommitError> {
        let (job, answer) = Job::new(mutation);
        self.push(job, Route::ORDERED).map(|()| answer).map_err(|(_, refused)| refused)
    }

    /// Queues a mutation and waits until it is durable. Dropping the future does not cancel it.
    ///
    /// # Errors
    /// [`CommitError::may_have_applied`] returns whether the change may be on disk.
    pub async fn commit<M: Mutation>(&self, mutation: M) -> Result<M::Answer, CommitError> {
        self.submit(mutation)?.await
    }

    /// Queues a mutation that reports to `listener`. If the mutation cannot be queued, the listener
    /// is called on this thread.
    pub fn submit_with_callback<M: Mutation>(
        &self,
        route: Route,
        mutation: M,
        listener: impl Listener<M::Answer>,
    ) {
        if let Err((job, refused)) = self.push(Job::with_callback(mutation, listener), route) {
            job.refuse(refused);
        }
    }

    /// Records that a peer has had the chance to report a rollback, or that there is no peer. A
    /// store that kept its id across a restart does not vote before this.
    pub async fn confirm(&self) -> Result<StoreIdentity, CommitError> {
        self.control(|reply| Control::Confirm { reply }).await
    }

    /// Replaces the store id with `fresh`, because the store was rolled back.
    pub async fn renew(&self, fresh: StoreId) -> Result<StoreIdentity, CommitError> {
        self.control(|reply| Control::Renew { fresh, reply }).await
    }

    /// Raises the format of the data directory, so that the engine may pack blocks.
    pub async fn raise_format(&self) -> Result<(), CommitError> {
        self.control(|reply| Control::RaiseFormat { reply }).await.map(drop)
    }

    /// Stops the loop after the mutations that are already queued. Later mutations are refused.
    pub fn stop(&self) {
        self.queue.0.push_control(Control::Stop);
    }

    /// The store's current identity.
    pub fn store_identity(&self) -> StoreIdentity {
        *self.store_identity.borrow()
    }

    /// Subscribes to changes of [`CommitHandle::store_identity`].
    pub fn watch_store_identity(&self) -> watch::Receiver<StoreIdentity> {
        self.store_identity.clone()
    }

    /// Locks the source of the store's actors. Every commit group needs this lock.
    pub fn writer(&self) -> MutexGuard<'_, Writer> {
        self.shared.writer.lock()
    }

    /// The store's runs.
    pub fn runs(&self) -> &Arc<Runs> {
        &self.shared.runs
    }

    /// The latest places of the other members.
    pub fn peer_places(&self) -> &Arc<PeerPlaces> {
        &self.shared.peer_places
    }

    /// The commit metrics.
    pub fn counters(&self) -> &CommitCounters {
        &self.shared.counters
    }

    /// The sequence number of the last write to each slice.
    pub fn marks(&self) -> &Arc<Marks> {
        &self.shared.marks
    }

    /// The secondary indexes that the loop maintains.
    pub fn indexes(&self) -> &Indexes {
        &self.shared.indexes
    }

    /// The journal that the loop appends to.
    pub fn journal(&self) -> &JournalRecords {
        &self.shared.journal
    }

    /// The change logs that the loop appends to.
    pub fn logs(&self) -> &LocalLogs {
        &self.shared.logs
    }

    /// The garbage that the commits have left.
    pub fn backlog(&self) -> &Backlog {
        &self.shared.backlog
    }

    /// The hosts for which the store has hints.
    pub fn hints(&self) -> &HintTargets {
        &self.shared.hints
    }

    /// The number of queued mutations.
    pub fn queued(&self) -> usize {
        self.queue.0.count()
    }

    /// Requests are numbered as they arrive. Returns the numbers from the oldest unfinished one on.
    pub fn unfinished(&self) -> Range<u64> {
        self.queue.0.unfinished()
    }

    fn push(&self, job: Job, route: Route) -> Result<(), (Job, CommitError)> {
        self.queue.0.push(job, route).inspect_err(|(_, refused)| {
            let is_overload = matches!(refused, CommitError::Overloaded { .. });
            self.shared.counters.overloads.add(is_overload.into());
        })
    }

    async fn control(
        &self,
        ask: impl FnOnce(Reply) -> Control,
    ) -> Result<StoreIdentity, CommitError> {
        let (reply, answer) = oneshot::channel();
        self.queue.0.push_control(ask(reply));
        answer.await.unwrap_or(Err(CommitError::Lost))
    }
}
