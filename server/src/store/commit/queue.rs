//! The bounded queue between the submitters of mutations and the commit lanes.
//!
//! Listeners may submit mutations, so no job is ended or dropped while the queue is locked.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use schema::TableId;
use smallvec::SmallVec;

use super::lanes::{LaneMode, Lanes};
use super::request::{Class, Control, Request, Route, Work};
use super::{CommitError, Job};
use crate::faults::Faults;
use crate::memory::LARGE_BYTES;
use crate::store::change_log::LocalLogs;

/// Limits on the queue and on each group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueLimits {
    /// The number of commit lanes.
    pub lanes: u8,
    /// The maximum number of queued mutations. Further ones are refused.
    pub queue_max: usize,
    /// The maximum size of all queued mutations; see [`super::Mutation::size`]. It does not apply
    /// to the smallest, whose number bounds them, and one write of large rows may exceed it.
    pub queue_bytes_max: usize,
    /// The maximum number of mutations in a group.
    pub group_max: usize,
    /// The maximum size of a group, not counting its last mutation.
    pub group_bytes_max: usize,
    /// See [`super::WriteTxn::large_bytes`].
    pub large_bytes: usize,
    /// How long a lane's thread sleeps before each commit, for tests of a lagging replica.
    pub delay: Duration,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self {
            lanes: 1,
            queue_max: 8192,
            queue_bytes_max: 64 << 20,
            group_max: 1024,
            group_bytes_max: 4 << 20,
            large_bytes: LARGE_BYTES,
            delay: Duration::ZERO,
        }
    }
}

/// The number of some mutations, and their total size.
#[derive(Clone, Copy, Default)]
pub(super) struct Load {
    pub(super) count: usize,
    pub(super) bytes: usize,
}

/// The queue of all lanes.
pub(super) struct Queue {
    pub(super) limits: QueueLimits,
    logs: Arc<LocalLogs>,
    state: Mutex<State>,
}

struct State {
    lanes: Lanes,
    /// The mutations that have not run, including those that a lane has taken.
    queued: Load,
    /// The waker of each lane that waits for a turn.
    wakers: Vec<Option<Waker>>,
    is_closed: bool,
}

impl Queue {
    pub(super) fn new(limits: QueueLimits, logs: Arc<LocalLogs>, faults: Faults) -> Self {
        let lanes = Lanes::new(limits.lanes, faults);
        let wakers = vec![None; lanes.count()];
        let state = State { lanes, queued: Load::default(), wakers, is_closed: false };
        Self { limits, logs, state: Mutex::new(state) }
    }

    /// Queues a mutation.
    ///
    /// # Errors
    /// The queue is full or closed. The job is returned.
    pub(super) fn push(&self, job: Job, route: Route) -> Result<(), (Job, CommitError)> {
        let size = job.0.size();
        let mut state = self.state.lock();
        let Load { count, bytes } = state.queued;
        if state.is_closed {
            return Err((job, CommitError::Stopped));
        }
        if !self.has_room(state.queued, size, route.class) {
            return Err((job, CommitError::Overloaded { queued: count, queued_bytes: bytes }));
        }
        state.queued = Load { count: count + 1, bytes: bytes + size };
        // The entries of a change log have one order, so only exclusive groups write them. The
        // metadata is read under the lock. A write that is not logged is therefore queued before
        // any barrier that follows the start of the log.
        let is_parallel =
            |_: &_| state.lanes.count() > 1 && !self.logs.may_log(route.table.map(TableId));
        let token = route.token.filter(is_parallel);
        let lane = state.lanes.push(Work::Run(job, route.class), token);
        wake_for_arrival(state, lane);
        Ok(())
    }

    /// Queues a control request, which no limit applies to.
    pub(super) fn push_control(&self, control: Control) {
        let mut state = self.state.lock();
        if state.is_closed {
            drop(state);
            return Work::Control(control).refuse();
        }
        let lane = state.lanes.push(Work::Control(control), None);
        wake_for_arrival(state, lane);
    }

    /// The number of queued mutations.
    pub(super) fn count(&self) -> usize {
        self.state.lock().queued.count
    }

    /// See [`Lanes::unfinished`].
    pub(super) fn unfinished(&self) -> Range<u64> {
        self.state.lock().lanes.unfinished()
    }

    /// Waits for a lane's next turn, and moves its requests to `taken`. Returns `None` once the
    /// queue is closed.
    pub(super) fn poll_turn(
        &self,
        lane: usize,
        taken: &mut VecDeque<Request>,
        context: &Context<'_>,
    ) -> Poll<Option<LaneMode>> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Poll::Ready(None);
        }
        let Some(mode) = state.lanes.start(lane, taken) else {
            state.wakers[lane] = Some(context.waker().clone());
            return Poll::Pending;
        };
        Poll::Ready(Some(mode))
    }

    /// Records the mutations that a lane has run, and takes back the `rest` of its requests.
    pub(super) fn put_back(&self, lane: usize, run: Load, rest: &mut VecDeque<Request>) {
        let mut state = self.state.lock();
        state.queued.count -= run.count;
        state.queued.bytes -= run.bytes;
        if state.is_closed {
            // Unlock first, because the listener of a refused job may submit another one.
            drop(state);
            return rest.drain(..).for_each(|request| request.work.refuse());
        }
        state.lanes.put_back(lane, rest);
        wake_lanes(state);
    }

    /// Ends a lane's turn. That lane takes the next exclusive turn, if one is due.
    pub(super) fn end_turn(&self, lane: usize) {
        let mut state = self.state.lock();
        state.lanes.end(lane);
        wake_lanes(state);
    }

    /// Refuses all further requests, ends the lanes, and returns the requests that were waiting.
    pub(super) fn close(&self) -> Vec<Request> {
        let mut state = self.state.lock();
        state.is_closed = true;
        let waiting = state.lanes.take_all();
        wake_lanes(state);
        waiting
    }

    fn has_room(&self, queued: Load, size: usize, class: Class) -> bool {
        let QueueLimits { queue_max, queue_bytes_max, .. } = self.limits;
        let fits = queued.bytes + size <= queue_bytes_max;
        // Large writes must not lock out the smallest, whose number bounds their total size.
        let is_tiny = size.saturating_mul(queue_max) <= queue_bytes_max;
        // A large write might never fit, so one may exceed the limit.
        let is_large = class == Class::Large || size > queue_bytes_max;
        let may_exceed = is_large && queued.bytes < queue_bytes_max;
        (fits || is_tiny || may_exceed) && queued.count < queue_max
    }
}

/// Wakes the lane of a new request, if it waits and may run.
fn wake_for_arrival(mut state: MutexGuard<'_, State>, lane: usize) {
    let State { lanes, wakers, .. } = &mut *state;
    let waker = wakers[lane].take_if(|_| lanes.next_mode(lane).is_some());
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// Wakes the lanes that may run their own writes, or all lanes if the queue is closed.
fn wake_lanes(mut state: MutexGuard<'_, State>) {
    let State { lanes, wakers, is_closed, .. } = &mut *state;
    let is_ready = |lane| *is_closed || lanes.next_mode(lane) == Some(LaneMode::Own);
    let ready =
        wakers.iter_mut().enumerate().filter_map(|(lane, waker)| waker.take_if(|_| is_ready(lane)));
    let ready: SmallVec<[Waker; 8]> = ready.collect();
    drop(state);
    ready.into_iter().for_each(Waker::wake);
}
