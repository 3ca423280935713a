//! The deadlines of writes in flight: one sorted queue and one task, instead of a timer per write.
//!
//! Nearly all writes have the same timeout, so nearly all are appended at the back. Forwarded,
//! retried and restored writes have other deadlines and are inserted in order.
//!
//! The queue holds at most [`WRITES_MAX`] writes. A write beyond that still times out for its
//! caller, but stores no hints for replicas that never respond. Anti-entropy repairs those.

use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::in_flight::WriteInFlight;
use crate::coord::Coordinator;
use crate::coord::write::WriteOp;

/// How many writes the queue holds.
pub(in crate::coord) const WRITES_MAX: usize = 16_384;

/// The deadline queue of a coordinator.
#[derive(Default)]
pub(in crate::coord) struct Deadlines {
    queue: Mutex<DeadlineQueue>,
    /// Wakes the task when a write is due before [`DeadlineQueue::wakes_at`].
    earlier_deadline: Notify,
}

#[derive(Default)]
struct DeadlineQueue {
    /// Sorted by deadline.
    writes: VecDeque<Arc<WriteInFlight>>,
    /// When the task wakes next. `None` if no task is running.
    wakes_at: Option<Instant>,
}

impl fmt::Debug for Deadlines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deadlines").finish_non_exhaustive()
    }
}

impl Deadlines {
    /// Locks the queue and drops the finished writes at its front.
    fn queue(&self) -> MutexGuard<'_, DeadlineQueue> {
        let mut queue = self.queue.lock();
        while queue.writes.pop_front_if(|write| write.is_finished()).is_some() {}
        queue
    }

    fn next_wake(&self) -> Option<Instant> {
        let mut queue = self.queue();
        queue.wakes_at = queue.writes.front().map(|write| write.deadline);
        queue.wakes_at
    }

    fn pop_due(&self, now: Instant) -> Option<Arc<WriteInFlight>> {
        self.queue().writes.pop_front_if(|write| write.deadline <= now)
    }
}

impl Coordinator {
    /// Arranges for a write to end at its deadline. Returns `false` if the queue is full.
    pub(super) fn watch(&self, write: &Arc<WriteInFlight>) -> bool {
        let mut queue = self.writes.deadlines.queue();
        let deadline = write.deadline;
        if queue.writes.len() == WRITES_MAX {
            return false;
        }
        let at = match queue.writes.back() {
            Some(last) if last.deadline > deadline => {
                queue.writes.partition_point(|other| other.deadline <= deadline)
            }
            _ => queue.writes.len(),
        };
        queue.writes.insert(at, Arc::clone(write));
        match queue.wakes_at {
            Some(wakes_at) if wakes_at <= deadline => return true,
            Some(_) => self.writes.deadlines.earlier_deadline.notify_one(),
            None => self.spawn(self.clone().expire_writes()),
        }
        queue.wakes_at = Some(deadline);
        true
    }

    /// Ends writes at their deadlines, until the queue is empty.
    async fn expire_writes(self) {
        while let Some(next) = self.writes.deadlines.next_wake() {
            // After a timeout or a notification alike, the queue is checked again.
            let _ = timeout_at(next, self.writes.deadlines.earlier_deadline.notified()).await;
            let now = self.clock.now();
            while let Some(write) = self.writes.deadlines.pop_due(now) {
                // If a panic ended this task, no later write would ever time out.
                if catch_unwind(AssertUnwindSafe(|| write.event(WriteOp::on_deadline))).is_err() {
                    tracing::error!("a write panicked at its deadline");
                }
            }
        }
    }
}
