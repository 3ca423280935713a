//! The queue in front of the committer, and the loop that drains it.
//!
//! The loop takes the queued mutations that its `schedule` chooses. So mutations that arrive
//! during one fsync share the next. On a real disk the loop runs on a dedicated thread
//! ([`CommitLoop::spawn`]). On a simulated disk it runs as a task ([`CommitLoop::run_paced`]).

use std::future::Future;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use ring::StoreId;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};

use super::schedule::{Lane, Schedule};
use super::{
    CommitCounters, CommitError, CommitFailure, Committer, Group, Job, Listener, Mutation, count,
    refusal,
};
use crate::faults::Faults;
use crate::memory::LARGE_BYTES;
use crate::store::OpenStore;
use crate::store::backlog::Backlog;
use crate::store::change_log::LocalLogs;
use crate::store::engine::EngineError;
use crate::store::identity::StoreIdentity;
use crate::store::index::Indexes;
use crate::store::marks::Marks;
use crate::store::recent::RecentChanges;

/// The time of an fsync is looked up once in this many groups.
const SYNC_TIME_EVERY: u64 = 256;

/// Limits on the queue and on each group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueLimits {
    /// The maximum number of queued mutations. Further ones are refused.
    pub queue_max: usize,
    /// The maximum size of all queued mutations; see [`Mutation::size`]. It does not apply to the
    /// smallest, whose number bounds them, and one write of large rows may exceed it.
    pub queue_bytes_max: usize,
    /// The maximum number of mutations in a group.
    pub group_max: usize,
    /// The maximum size of a group, not counting its last mutation.
    pub group_bytes_max: usize,
    /// See [`super::View::large_bytes`].
    pub large_bytes: usize,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self {
            queue_max: 8192,
            queue_bytes_max: 64 << 20,
            group_max: 1024,
            group_bytes_max: 4 << 20,
            large_bytes: LARGE_BYTES,
        }
    }
}

/// A future for the result of a mutation. The mutation runs even if this is dropped.
#[derive(Debug)]
pub struct Pending<A>(oneshot::Receiver<Result<A, CommitError>>);

impl<A> Pending<A> {
    pub(super) fn new(answer: oneshot::Receiver<Result<A, CommitError>>) -> Self {
        Self(answer)
    }

    /// Returns the result of a mutation whose group has already run.
    pub(super) fn into_ready(mut self) -> Result<A, CommitError> {
        self.0.try_recv().unwrap_or(Err(CommitError::Lost))
    }

    /// Blocks the current thread until the result is available.
    pub fn wait(self) -> Result<A, CommitError> {
        self.0.blocking_recv().unwrap_or(Err(CommitError::Lost))
    }
}

impl<A> Future for Pending<A> {
    type Output = Result<A, CommitError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = Pin::new(&mut self.0).poll(context);
        answer.map(|answer| answer.unwrap_or(Err(CommitError::Lost)))
    }
}

/// An entry in the queue.
pub(super) enum Request {
    Run(Job, Lane),
    Control(Control),
}

pub(super) enum Control {
    Confirm { store: StoreId, seen: Option<u64>, fresh: StoreId, reply: Reply },
    Renew { fresh: StoreId, reply: Reply },
    Stop,
}

type Reply = oneshot::Sender<Result<StoreIdentity, CommitError>>;

/// The number of queued mutations in the high bits, and their size in the low bits.
#[derive(Default)]
struct Queued(AtomicU64);

impl Queued {
    const SIZE_BITS: u32 = 36;

    fn of(count: usize, bytes: usize) -> u64 {
        ((count as u64) << Self::SIZE_BITS) + bytes as u64
    }

    fn parts(both: u64) -> (usize, usize) {
        let part = |it: u64| usize::try_from(it).unwrap_or(usize::MAX);
        (part(both >> Self::SIZE_BITS), part(both % (1 << Self::SIZE_BITS)))
    }
}

/// Submits mutations to the commit loop. Clones share one queue, and the loop ends when all of them
/// are dropped.
#[derive(Clone)]
pub struct CommitHandle {
    requests: mpsc::UnboundedSender<Request>,
    queued: Arc<Queued>,
    limits: QueueLimits,
    counters: Arc<CommitCounters>,
    marks: Arc<Marks>,
    indexes: Arc<Indexes>,
    recent: Arc<RecentChanges>,
    logs: Arc<LocalLogs>,
    backlog: Arc<Backlog>,
    store_identity: watch::Receiver<StoreIdentity>,
}

impl std::fmt::Debug for CommitHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CommitHandle").field("queued", &self.queued()).finish_non_exhaustive()
    }
}

impl CommitHandle {
    /// Queues a mutation without waiting.
    ///
    /// # Errors
    /// [`CommitError::Overloaded`] or [`CommitError::Stopped`]: the mutation was not queued.
    pub fn submit<M: Mutation>(&self, mutation: M) -> Result<Pending<M::Answer>, CommitError> {
        self.make_room(mutation.size(), Lane::Ordered)?;
        let (job, answer) = Job::new(mutation);
        self.requests.send(Request::Run(job, Lane::Ordered)).map_err(|_| CommitError::Stopped)?;
        Ok(answer)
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
        lane: Lane,
        mutation: M,
        listener: impl Listener<M::Answer>,
    ) {
        if let Err(refused) = self.make_room(mutation.size(), lane) {
            return listener.on_ended(Err(refused));
        }
        let sent = self.requests.send(Request::Run(Job::with_callback(mutation, listener), lane));
        if let Err(mpsc::error::SendError(Request::Run(job, _))) = sent {
            job.refuse(CommitError::Stopped);
        }
    }

    /// Counts a mutation of this size as queued.
    fn make_room(&self, size: usize, lane: Lane) -> Result<(), CommitError> {
        let QueueLimits { queue_max, queue_bytes_max, .. } = self.limits;
        let with_it = |both: u64| {
            let (count, bytes) = Queued::parts(both);
            let has_room = bytes + size <= queue_bytes_max
                || size.saturating_mul(queue_max) <= queue_bytes_max
                || (bytes < queue_bytes_max && (lane == Lane::Large || size > queue_bytes_max));
            (has_room && count < queue_max).then_some(both + Queued::of(1, size))
        };
        if self.requests.is_closed() {
            return Err(CommitError::Stopped);
        }
        let counted = self.queued.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, with_it);
        counted.map(drop).map_err(|both| {
            count(&self.counters.overloads, 1);
            let (queued, queued_bytes) = Queued::parts(both);
            CommitError::Overloaded { queued, queued_bytes }
        })
    }

    /// Checks `store` against `seen`, the highest of its actor epochs that a peer has seen. A store
    /// that kept its id across a restart mints no dots before this. A single-node cluster confirms
    /// itself with `None`.
    ///
    /// If the peer has seen an epoch that this store has not issued, `fresh` becomes the store id.
    pub async fn confirm(
        &self,
        store: StoreId,
        seen: Option<u64>,
        fresh: StoreId,
    ) -> Result<StoreIdentity, CommitError> {
        self.control(|reply| Control::Confirm { store, seen, fresh, reply }).await
    }

    /// Replaces the store id with `fresh`. Used if no peer can confirm the store, or if its rows
    /// are known to be damaged.
    pub async fn renew(&self, fresh: StoreId) -> Result<StoreIdentity, CommitError> {
        self.control(|reply| Control::Renew { fresh, reply }).await
    }

    /// Stops the loop after the mutations that are already queued. Later mutations are refused.
    pub fn stop(&self) {
        // Sending fails only if the loop has already ended.
        let _ = self.requests.send(Request::Control(Control::Stop));
    }

    /// The store's current identity.
    pub fn store_identity(&self) -> StoreIdentity {
        *self.store_identity.borrow()
    }

    /// Subscribes to changes of [`CommitHandle::store_identity`].
    pub fn watch_store_identity(&self) -> watch::Receiver<StoreIdentity> {
        self.store_identity.clone()
    }

    /// The commit metrics.
    pub fn counters(&self) -> &CommitCounters {
        &self.counters
    }

    /// The sequence number of the last write to each slice.
    pub fn marks(&self) -> &Arc<Marks> {
        &self.marks
    }

    /// The secondary indexes that the loop maintains.
    pub fn indexes(&self) -> &Indexes {
        &self.indexes
    }

    /// The committed changes that anti-entropy has not taken yet.
    pub fn recent(&self) -> &RecentChanges {
        &self.recent
    }

    /// The change logs that the loop appends to.
    pub fn logs(&self) -> &LocalLogs {
        &self.logs
    }

    /// The garbage that the commits have left.
    pub fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// The number of queued mutations.
    pub fn queued(&self) -> usize {
        Queued::parts(self.queued.0.load(Ordering::Relaxed)).0
    }

    async fn control(
        &self,
        ask: impl FnOnce(Reply) -> Control,
    ) -> Result<StoreIdentity, CommitError> {
        let (reply, answer) = oneshot::channel();
        let request = Request::Control(ask(reply));
        self.requests.send(request).map_err(|_| CommitError::Stopped)?;
        answer.await.unwrap_or(Err(CommitError::Lost))
    }
}

/// The consumer of the queue.
pub struct CommitLoop {
    committer: Committer,
    requests: mpsc::UnboundedReceiver<Request>,
    schedule: Schedule,
    queued: Arc<Queued>,
    limits: QueueLimits,
    store_identity: watch::Sender<StoreIdentity>,
}

/// Creates a commit loop for a store that was just opened, and a handle to it.
pub fn queue(
    opened: OpenStore,
    limits: QueueLimits,
    faults: Faults,
) -> Result<(CommitHandle, CommitLoop), EngineError> {
    let committer =
        Committer { large_bytes: limits.large_bytes, ..Committer::new(opened, faults)? };
    let (sender, requests) = mpsc::unbounded_channel();
    let (tell, store_identity) = watch::channel(committer.store_identity());
    let (queued, schedule) = (Arc::<Queued>::default(), Schedule::default());
    let handle = CommitHandle {
        requests: sender,
        queued: Arc::clone(&queued),
        limits: limits.clone(),
        counters: Arc::clone(committer.counters()),
        marks: Arc::clone(committer.marks()),
        indexes: Arc::clone(&committer.indexes),
        recent: Arc::clone(&committer.recent),
        logs: Arc::clone(&committer.logs),
        backlog: Arc::clone(&committer.backlog),
        store_identity,
    };
    let commit_loop =
        CommitLoop { committer, requests, schedule, queued, limits, store_identity: tell };
    Ok((handle, commit_loop))
}

/// Whether the loop continues after an iteration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Continue,
    Stop,
}

impl CommitLoop {
    /// Runs the loop on a dedicated thread until it is stopped or all handles are dropped.
    ///
    /// If the loop ends for another reason, `on_failure` is called on that thread. The process must
    /// then exit, because unacknowledged writes may be lost.
    pub fn spawn(
        self,
        on_failure: impl FnOnce(CommitFailure) + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        // Enter the runtime so that listeners can spawn tasks.
        let runtime = Handle::try_current().ok();
        thread::Builder::new().name("commit".to_owned()).spawn(move || {
            let _within = runtime.as_ref().map(Handle::enter);
            match catch_unwind(AssertUnwindSafe(move || self.run_blocking())) {
                Ok(Ok(())) => {}
                Ok(Err(failure)) => on_failure(failure),
                Err(_) => on_failure(CommitFailure::Panicked),
            }
        })
    }

    /// Runs the loop on this thread until it is stopped or all handles are dropped.
    pub fn run_blocking(mut self) -> Result<(), CommitFailure> {
        loop {
            if self.schedule.is_empty() {
                let Some(first) = self.requests.blocking_recv() else { break };
                self.schedule.push(first);
            }
            let (group, control) = self.make_group();
            if self.end_turn(group, control)? == Turn::Stop {
                break;
            }
        }
        self.finish()
    }

    /// Runs the loop as a task until it is stopped or all handles are dropped. Commits block the
    /// task.
    pub async fn run(self) -> Result<(), CommitFailure> {
        self.run_paced(|| Duration::ZERO).await
    }

    /// Like [`CommitLoop::run`], but simulates disk latency: each commit is delayed by `pace()`. A
    /// crash during the delay loses the group, although other nodes may have received its rows.
    pub async fn run_paced(
        mut self,
        mut pace: impl FnMut() -> Duration + Send,
    ) -> Result<(), CommitFailure> {
        loop {
            if self.schedule.is_empty() {
                let Some(first) = self.requests.recv().await else { break };
                self.schedule.push(first);
            }
            let (group, control) = self.make_group();
            let wait = pace();
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            if self.end_turn(group, control)? == Turn::Stop {
                break;
            }
        }
        self.finish()
    }

    /// Commits one group if the queue is not empty. Returns whether it did.
    pub fn step(&mut self) -> Result<bool, CommitFailure> {
        if self.schedule.is_empty() && self.requests.is_empty() {
            return Ok(false);
        }
        let (group, control) = self.make_group();
        self.end_turn(group, control).map(|_| true)
    }

    fn receive(&mut self) {
        while let Ok(request) = self.requests.try_recv() {
            self.schedule.push(request);
        }
    }

    /// Runs the mutations of the next group. Also returns the control request that follows them.
    fn make_group(&mut self) -> (Result<Group, EngineError>, Option<Control>) {
        self.receive();
        if self.committer.counters.groups.load(Ordering::Relaxed).is_multiple_of(SYNC_TIME_EVERY) {
            let quick =
                self.committer.engine.sync_times().and_then(|it| it.counted().quantile(0.1));
            self.schedule.set_sync_time(quick.unwrap_or_default());
        }
        let (mut choice, mut taken) = (self.schedule.choose(&self.limits), 0);
        let group = self.committer.make_group(|cost| {
            choice.next_job(cost).inspect(|job| taken += Queued::of(1, job.0.size()))
        });
        self.queued.0.fetch_sub(taken, Ordering::Relaxed);
        (group, choice.control.take())
    }

    fn end_turn(
        &mut self,
        group: Result<Group, EngineError>,
        control: Option<Control>,
    ) -> Result<Turn, CommitFailure> {
        let done = group.and_then(|group| self.committer.commit_group(group));
        done.and_then(|()| self.handle_control(control)).map_err(|failure| {
            self.refuse_the_rest();
            CommitFailure::Log(failure)
        })
    }

    fn handle_control(&mut self, control: Option<Control>) -> Result<Turn, EngineError> {
        let (done, reply) = match control {
            None => return Ok(Turn::Continue),
            Some(Control::Stop) => return Ok(Turn::Stop),
            Some(Control::Confirm { store, seen, fresh, reply }) => {
                (self.committer.confirm(store, seen, fresh), reply)
            }
            Some(Control::Renew { fresh, reply }) => (self.committer.renew(fresh), reply),
        };
        self.store_identity.send_replace(self.committer.store_identity());
        // The caller may have stopped waiting.
        let _ = reply.send(done.as_ref().copied().map_err(refusal));
        match done {
            Ok(_) | Err(EngineError::NoSpace { .. }) => Ok(Turn::Continue),
            Err(failure) => Err(failure),
        }
    }

    fn finish(mut self) -> Result<(), CommitFailure> {
        self.refuse_the_rest();
        Ok(self.committer.finish()?)
    }

    fn refuse_the_rest(&mut self) {
        self.requests.close();
        self.receive();
        for request in self.schedule.take_all() {
            match request {
                Request::Run(job, _) => job.refuse(CommitError::Stopped),
                Request::Control(Control::Stop) => {}
                Request::Control(Control::Confirm { reply, .. } | Control::Renew { reply, .. }) => {
                    // The caller may have stopped waiting.
                    let _ = reply.send(Err(CommitError::Stopped));
                }
            }
        }
    }
}
