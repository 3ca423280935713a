//! Splits bulk work into small pieces, so that client requests do not wait long behind it.
//!
//! ```text
//! reading   yields the CPU to other threads every few dozen rows
//! writing   goes through the commit loop in pieces that each take about as long as one fsync
//! ```
//!
//! Invariant: bulk work never starves, because nodes are added when a cluster is busiest. Its
//! threads therefore run at normal priority.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use super::Replica;
use crate::clock::Stopwatch;
use crate::store::commit::{CommitError, Mutation, WriteTxn};
use crate::store::engine::EngineError;

/// The approximate time that the commit loop needs to merge one row from another replica.
pub(super) const MERGE_COST: Duration = Duration::from_micros(3);

/// The approximate time to remove one row, including reading it from its SSTable and hashing it.
pub(super) const REMOVE_COST: Duration = Duration::from_micros(12);

/// How long one piece occupies the commit loop, on the fastest and on the slowest disks.
const PIECE_MIN: Duration = Duration::from_micros(400);
const PIECE_MAX: Duration = Duration::from_millis(10);

/// A scan yields after this many rows. That is about 60 µs; a kernel time slice is milliseconds.
const ROWS_PER_TURN: u32 = 32;

/// A thread gives up at most two thirds of its time, and may overdraw that share by this much.
const CREDIT_MAX: Duration = Duration::from_millis(100);

thread_local! {
    /// Kept per thread, like the kernel's scheduling state. One scan is too short to be fair over.
    static TURNS: RefCell<Turns> =
        RefCell::new(Turns { rows: 0, begun: Stopwatch::start(), paid_at: Duration::ZERO });
    static IS_HURRIED: Cell<bool> = const { Cell::new(false) };
}

impl Replica {
    /// Sets a fixed number of rows per commit of bulk work, regardless of the fsync latency.
    #[must_use]
    pub fn in_pieces_of(self, piece_rows: Option<usize>) -> Self {
        Self { piece_rows, ..self }
    }

    /// Whether limits must be small, so that the few rows of a simulation reach them.
    pub fn is_simulated(&self) -> bool {
        self.piece_rows.is_some()
    }

    /// Returns the number of rows per commit, given the `cost` of one row.
    pub(super) fn piece_rows(&self, cost: Duration) -> usize {
        let sync = || self.engine.maintenance().sync_times()?.counted().quantile(0.5);
        self.piece_rows.unwrap_or_else(|| rows_in(sync().unwrap_or(PIECE_MAX), cost))
    }

    /// Runs work that is too long to block its caller. Returns `None` if the node is stopping.
    pub(super) async fn run_long<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        match &self.disk_pool {
            Some(pool) => pool.run_long(work).await,
            None => Some(work()),
        }
    }

    /// Runs a background read on the disk pool, so that it blocks no request thread.
    ///
    /// # Errors
    /// Those of `read`, or the node is stopping.
    pub async fn read_in_pool<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce(&Self) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        let replica = Arc::clone(self);
        let Some(pool) = &self.disk_pool else { return read(self) };
        pool.run_background(move || read(&replica)).await.ok_or(EngineError::Closed)?
    }

    /// Waits until the mutations that are queued now have been committed.
    ///
    /// # Errors
    /// The store has failed, or its queue is full.
    pub async fn wait_for_commits(&self) -> Result<(), CommitError> {
        self.commits.commit(Barrier).await
    }
}

/// A mutation that changes nothing.
struct Barrier;

impl Mutation for Barrier {
    type Answer = ();

    fn size(&self) -> usize {
        0
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, _: &mut WriteTxn<'_>) {}
}

/// Sizes a piece to take as long as one fsync. Shorter pieces would waste disk time on fsyncs, and
/// longer ones would delay clients.
fn rows_in(sync: Duration, cost: Duration) -> usize {
    (sync.clamp(PIECE_MIN, PIECE_MAX).subsec_micros() / cost.subsec_micros()) as usize
}

/// Tracks how much CPU time a thread has yielded.
struct Turns {
    rows: u32,
    begun: Stopwatch,
    /// When the thread will have made up for the yielded time, measured from `begun`.
    paid_at: Duration,
}

/// Periodically yields to other threads. Call it for each row of a scan. It costs almost nothing if
/// no other thread is runnable.
pub(crate) fn yield_between_rows() {
    TURNS.with_borrow_mut(|turns| {
        turns.rows = (turns.rows + 1) % ROWS_PER_TURN;
        if turns.rows > 0 || IS_HURRIED.get() {
            return;
        }
        let now = turns.begun.elapsed();
        if turns.paid_at < now + CREDIT_MAX {
            std::thread::yield_now();
            let away = turns.begun.elapsed().saturating_sub(now);
            turns.paid_at = turns.paid_at.max(now) + away * 3 / 2;
        }
    });
}

/// Runs `work` without yielding. Removing garbage must keep its share of a saturated machine, or
/// clients would create it faster.
pub(super) fn without_yields<T>(work: impl FnOnce() -> T) -> T {
    let before = IS_HURRIED.replace(true);
    let result = work();
    IS_HURRIED.set(before);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_grow_with_the_time_of_an_fsync_within_bounds() {
        let rows = [0, 3_000, 60_000_000].map(|us| rows_in(Duration::from_micros(us), MERGE_COST));
        assert_eq!(rows, [133, 1_000, 3_333]);
    }
}
