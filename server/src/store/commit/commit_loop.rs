//! The loops that drain the queue, one for each lane.
//!
//! A lane runs the queued mutations that its `schedule` chooses. So mutations that arrive during
//! one fsync share the next. On a real disk each lane has a thread ([`CommitLoop::spawn`]). On a
//! simulated disk all lanes share a task ([`CommitLoop::run_paced`]).

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures::executor::block_on;
use futures::future::join_all;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::lanes::LaneMode;
use super::queue::{Load, Queue, QueueLimits};
use super::request::{Control, Request};
use super::schedule::Schedule;
use super::{CommitFailure, CommitHandle, Committer, Group, refusal};
use crate::faults::Faults;
use crate::store::OpenStore;
use crate::store::engine::EngineError;
use crate::store::identity::StoreIdentity;

/// The time of an fsync is looked up once in this many groups.
const SYNC_TIME_EVERY: u64 = 256;

/// The consumer of the queue.
pub struct CommitLoop {
    lanes: Vec<LaneLoop>,
}

/// The loop of one lane. When it ends, the other lanes end after their current groups.
struct LaneLoop {
    committer: Committer,
    queue: Arc<Queue>,
    schedule: Schedule,
    /// The requests of the current turn.
    taken: VecDeque<Request>,
    groups: u64,
    store_identity: watch::Sender<StoreIdentity>,
}

/// A group whose mutations have run, and the control request that follows them.
type PendingGroup = (Result<Group, EngineError>, Option<Control>);

/// Creates a commit loop for a store that was just opened, and a handle to it.
pub fn queue(
    opened: OpenStore,
    limits: QueueLimits,
    faults: Faults,
) -> Result<(CommitHandle, CommitLoop), EngineError> {
    let first = Committer { large_bytes: limits.large_bytes, ..Committer::new(opened, faults)? };
    let (identity_sender, store_identity) = watch::channel(first.store_identity());
    let queue = Arc::new(Queue::new(limits, Arc::clone(&first.shared.logs), faults));
    let lanes = (0..queue.limits.lanes.max(1)).map(|lane| LaneLoop {
        committer: first.for_lane(lane),
        queue: Arc::clone(&queue),
        schedule: Schedule::default(),
        taken: VecDeque::new(),
        groups: 0,
        store_identity: identity_sender.clone(),
    });
    let commit_loop = CommitLoop { lanes: lanes.collect() };
    Ok((CommitHandle::new(queue, first.shared, store_identity), commit_loop))
}

impl CommitLoop {
    /// Runs each lane on a thread until the loop is stopped or all handles are dropped. The
    /// returned thread ends last.
    ///
    /// If the loop ends for another reason, `on_failure` is called on that thread. The process must
    /// then exit, because unacknowledged writes may be lost.
    pub fn spawn(
        mut self,
        on_failure: impl FnOnce(CommitFailure) + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let named = || thread::Builder::new().name("commit".to_owned());
        let others = self.lanes.drain(1..).map(|lane| named().spawn(lane.into_thread()));
        let others = others.collect::<io::Result<Vec<_>>>()?;
        let first = self.lanes.remove(0).into_thread();
        named().spawn(move || {
            let joined = |lane: JoinHandle<_>| lane.join().unwrap_or(Err(CommitFailure::Panicked));
            if let Err(failure) = others.into_iter().map(joined).fold(first(), Result::and) {
                on_failure(failure);
            }
        })
    }

    /// Runs the loop as a task until it is stopped or all handles are dropped. Commits block the
    /// task.
    pub async fn run(self) -> Result<(), CommitFailure> {
        self.run_paced(|| Duration::ZERO).await
    }

    /// Like [`CommitLoop::run`], but simulates disk latency: each commit is delayed by `pace()`. A
    /// crash during the delay loses the group, although other nodes may have received its rows.
    pub async fn run_paced(self, pace: impl Fn() -> Duration + Sync) -> Result<(), CommitFailure> {
        let lanes = self.lanes.into_iter().map(|lane| lane.run_paced(&pace));
        join_all(lanes).await.into_iter().collect()
    }

    /// Commits one group if any lane has one. Returns whether it did.
    pub fn step(&mut self) -> Result<bool, CommitFailure> {
        for lane in &mut self.lanes {
            if let Poll::Ready(Some(mode)) = lane.poll_turn(&Context::from_waker(Waker::noop())) {
                let pending = lane.make_group(mode);
                return lane.end_turn(pending).map(|_| true);
            }
        }
        Ok(false)
    }
}

impl LaneLoop {
    /// Returns the function of the lane's thread.
    fn into_thread(mut self) -> impl FnOnce() -> Result<(), CommitFailure> + Send {
        // Enter the runtime so that listeners can spawn tasks.
        let runtime = Handle::try_current().ok();
        move || {
            let _within = runtime.as_ref().map(Handle::enter);
            let run = AssertUnwindSafe(move || {
                while let Some(mode) = block_on(poll_fn(|context| self.poll_turn(context))) {
                    let pending = self.make_group(mode);
                    if !self.queue.limits.delay.is_zero() {
                        thread::sleep(self.queue.limits.delay);
                    }
                    if self.end_turn(pending)?.is_break() {
                        break;
                    }
                }
                Ok(())
            });
            catch_unwind(run).unwrap_or(Err(CommitFailure::Panicked))
        }
    }

    async fn run_paced(mut self, pace: impl Fn() -> Duration) -> Result<(), CommitFailure> {
        while let Some(mode) = poll_fn(|context| self.poll_turn(context)).await {
            let pending = self.make_group(mode);
            let wait = pace();
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            if self.end_turn(pending)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn poll_turn(&mut self, context: &Context<'_>) -> Poll<Option<LaneMode>> {
        self.queue.poll_turn(self.committer.lane.into(), &mut self.taken, context)
    }

    /// Runs the mutations of the next group.
    fn make_group(&mut self, mode: LaneMode) -> PendingGroup {
        let Self { committer, queue, schedule, taken, groups, .. } = self;
        if groups.is_multiple_of(SYNC_TIME_EVERY) {
            // The quickest fsyncs show the disk's fixed cost, without the time for the data.
            let sync_times = committer.engine.maintenance().sync_times();
            let quick = sync_times.and_then(|times| times.counted().quantile(0.1));
            schedule.set_sync_time(quick.unwrap_or_default());
        }
        *groups += 1;
        if mode == LaneMode::Exclusive && queue.limits.lanes > 1 {
            // The requests come from several queues, and the schedule needs their order of arrival.
            taken.make_contiguous().sort_by_key(|request| request.number);
        }
        let mut choice = schedule.choose(taken, &queue.limits);
        let mut run = Load::default();
        let group = committer.make_group(mode, |cost| {
            let job = choice.next_job(cost)?;
            run.count += 1;
            run.bytes += job.0.size();
            Some(job)
        });
        let control = choice.finish();
        // The queue regains its room before the fsync, so the next group can gather meanwhile.
        queue.put_back(committer.lane.into(), run, taken);
        (group, control)
    }

    /// Commits a group, and executes its control request. Returns whether the loop continues.
    fn end_turn(
        &mut self,
        (group, control): PendingGroup,
    ) -> Result<ControlFlow<()>, CommitFailure> {
        let done = group.and_then(|group| self.committer.commit_group(group));
        let next = done.and_then(|()| self.handle_control(control));
        if matches!(next, Ok(ControlFlow::Continue(()))) {
            self.queue.end_turn(self.committer.lane.into());
            return Ok(ControlFlow::Continue(()));
        }
        // The loop ends after a stop or a failure. The waiting requests have not run, so their
        // submitters learn that nothing was applied.
        self.queue.close().into_iter().for_each(|request| request.work.refuse());
        // A stop has an exclusive turn, so no other lane can commit after this record.
        next.and_then(|_| self.committer.finish())?;
        Ok(ControlFlow::Break(()))
    }

    fn handle_control(&self, control: Option<Control>) -> Result<ControlFlow<()>, EngineError> {
        let (done, reply) = match control {
            None => return Ok(ControlFlow::Continue(())),
            Some(Control::Stop) => return Ok(ControlFlow::Break(())),
            Some(Control::Confirm { reply }) => (Ok(self.committer.confirm()), reply),
            Some(Control::Renew { fresh, reply }) => (self.committer.renew(fresh), reply),
            Some(Control::RaiseFormat { reply }) => (self.committer.raise_format(), reply),
        };
        self.store_identity.send_replace(self.committer.store_identity());
        // The caller may have stopped waiting.
        let _ = reply.send(done.as_ref().copied().map_err(refusal));
        match done {
            Ok(_) | Err(EngineError::NoSpace { .. }) => Ok(ControlFlow::Continue(())),
            Err(failure) => Err(failure),
        }
    }
}

impl Drop for LaneLoop {
    fn drop(&mut self) {
        // A panic ends a lane here too. Closing the queue ends the other lanes.
        self.queue.close();
    }
}
