//! The threads for expensive requests, and the rule that moves a connection to them.
//!
//! A task cannot be interrupted, so a cheap request would wait for an expensive one on the same
//! thread. A connection whose requests take milliseconds therefore continues on other threads, which
//! the kernel can interrupt. It returns when it has had no such request for a while.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::clock::Clock;

/// A task should yield after this time.
const SLICE: Duration = Duration::from_millis(1);

/// A task that has run for a whole slice is heavy if its requests took this long on average. A read of
/// a few rows of a CQL partition can take a third of it.
const REQUEST_COST: Duration = Duration::from_micros(300);

/// Cheap requests save up what they leave of [`REQUEST_COST`], up to this time. A busy connection
/// then stays where it is after one slow poll, such as one in which the hypervisor took the CPU.
const CREDIT_MAX: Duration = Duration::from_millis(20);

/// How long a task counts as heavy, and how long its CPU time is measured after a long poll.
const REMEMBERED: Duration = Duration::from_secs(3);

/// The niceness of the threads. Each gets a third of the time of a busy ordinary thread.
#[cfg(target_os = "linux")]
const NICENESS: i32 = 5;

/// Tells a loop when it has run for a slice.
#[derive(Debug)]
pub struct TimeSlice {
    ends: Instant,
}

/// What a task says about its own work.
#[derive(Debug, Default)]
pub struct Workload {
    requests: AtomicU32,
    is_announced: AtomicBool,
}

/// A task, and what is known of its cost.
struct Metered {
    work: BoxFuture<'static, ()>,
    load: Arc<Workload>,
    clock: Arc<dyn Clock>,
    /// Reading the CPU time is a system call, so it is done only after a long poll.
    measured_until: Instant,
    heavy_until: Instant,
    /// See [`CREDIT_MAX`].
    credit: Duration,
}

/// Lowers the priority of the calling thread. Each thread for expensive requests begins with this.
pub fn lower_priority() {
    // Elsewhere this would affect the whole process. Without it, the threads are only less polite.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::nice(NICENESS);
}

/// Runs `work` here, and on `heavy` while it is expensive. It describes itself in `load`.
pub async fn run_by_cost(
    work: BoxFuture<'static, ()>,
    load: Arc<Workload>,
    heavy: Handle,
    clock: Arc<dyn Clock>,
) {
    let now = clock.now();
    let credit = Duration::ZERO;
    let mut task = Metered { work, load, clock, measured_until: now, heavy_until: now, credit };
    while let Some(cheap) = task.run_while(false).await {
        // Dropping the set ends the task.
        let mut moved = JoinSet::new();
        moved.spawn_on(cheap.run_while(true), &heavy);
        let Some(Ok(Some(back))) = moved.join_next().await else { return };
        task = back;
    }
}

impl Workload {
    /// Counts a request, or a step of one.
    pub fn count(&self) {
        self.requests.fetch_add(1, Ordering::Relaxed);
    }

    /// Moves the task at its next yield, because expensive work follows.
    pub fn announce_heavy(&self) {
        self.is_announced.store(true, Ordering::Relaxed);
    }
}

impl TimeSlice {
    /// Begins a slice.
    pub fn new(now: Instant) -> Self {
        Self { ends: now + SLICE }
    }

    /// Whether the loop should yield.
    pub fn is_over(&self, now: Instant) -> bool {
        now >= self.ends
    }

    /// Yields if the slice is over, and then begins another.
    ///
    /// Unlike Tokio's yield, this wakes itself at once. A `FuturesUnordered` then yields too, instead
    /// of giving a slice to each of a thousand futures in one poll.
    pub async fn pause(&mut self, clock: &dyn Clock) {
        if self.is_over(clock.now()) {
            let mut has_yielded = false;
            poll_fn(|cx| {
                if std::mem::replace(&mut has_yielded, true) {
                    return Poll::Ready(());
                }
                cx.waker().wake_by_ref();
                Poll::Pending
            })
            .await;
            *self = Self::new(clock.now());
        }
    }
}

impl Metered {
    /// Runs the task while its cost is as stated. Returns `None` if it has ended.
    async fn run_while(mut self, is_heavy: bool) -> Option<Self> {
        let goes_on = poll_fn(|cx| {
            let (begun, before) = (self.clock.now(), self.load.requests.load(Ordering::Relaxed));
            if (begun < self.heavy_until) != is_heavy {
                return Poll::Ready(true);
            }
            let cpu = (begun < self.measured_until).then(|| self.clock.thread_cpu_time());
            if self.work.as_mut().poll(cx).is_ready() {
                return Poll::Ready(false);
            }
            let now = self.clock.now();
            let requests = self.load.requests.load(Ordering::Relaxed).wrapping_sub(before);
            let (allowed, mut took) = (self.credit + REQUEST_COST * requests, now - begun);
            if self.load.is_announced.load(Ordering::Relaxed) {
                self.load.is_announced.store(false, Ordering::Relaxed);
                (self.heavy_until, self.measured_until) = (now + REMEMBERED, now + REMEMBERED);
            } else if took >= SLICE {
                self.measured_until = now + REMEMBERED;
                let used = cpu.map(|cpu| self.clock.thread_cpu_time().saturating_sub(cpu));
                took = used.unwrap_or_default();
                if took >= SLICE.max(allowed) {
                    self.heavy_until = now + REMEMBERED;
                }
            }
            self.credit = allowed.saturating_sub(took).min(CREDIT_MAX);
            Poll::Pending
        });
        goes_on.await.then_some(self)
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;
    use crate::clock::ManualClock;

    #[test]
    fn only_a_task_with_expensive_requests_moves_and_it_returns_afterwards() {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let heavy = builder.worker_threads(1).thread_name("heavy").build().unwrap();
        let clock = Arc::new(ManualClock::default());
        let (requests, places) = (Arc::<Workload>::default(), Arc::new(Mutex::new(Vec::new())));
        let (time, counted, seen) = (clock.clone(), requests.clone(), places.clone());
        let work = async move {
            // The elapsed time, the CPU time and the requests: busy, interrupted, slow within the
            // credit, heavy and idle.
            let phases = [(5, 5, 500), (5, 0, 1), (5, 5, 1), (5, 5, 1), (2_000, 0, 1)];
            for (ms, cpu_ms, count) in phases {
                for _ in 0..3 {
                    time.advance(Duration::from_millis(ms));
                    time.use_cpu(Duration::from_millis(cpu_ms));
                    counted.requests.fetch_add(count, Ordering::Relaxed);
                    tokio::task::yield_now().await;
                }
                seen.lock().push(std::thread::current().name() == Some("heavy"));
            }
        };
        let here = tokio::runtime::Builder::new_current_thread().build().unwrap();
        here.block_on(run_by_cost(Box::pin(work), requests, heavy.handle().clone(), clock));
        assert_eq!(*places.lock(), [false, false, false, true, false]);
    }
}
