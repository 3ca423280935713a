//! Runs the clients of a test at the same time. No thread outlives the call that has started it.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};

use anyhow::Result;

/// Runs `work` on one thread for each item. Returns the results in order, or the first error.
pub fn each<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let work = &work;
    thread::scope(|scope| {
        let spawn = |item| scope.spawn(move || work(item));
        let threads: Vec<_> = items.into_iter().map(spawn).collect();
        threads.into_iter().map(join).collect()
    })
}

/// Runs `load` on another thread during `events`, and then sets the flag that tells it to stop.
///
/// If both fail, returns the error of the load, which is the more likely cause.
pub fn beside<T: Send, U>(
    load: impl FnOnce(&AtomicBool) -> Result<T> + Send,
    events: impl FnOnce() -> Result<U>,
) -> Result<(T, U)> {
    let stop = &AtomicBool::new(false);
    thread::scope(|scope| {
        let load = scope.spawn(move || load(stop));
        // A failed assertion must stop the load too, or the scope would never end.
        let outcome = catch_unwind(AssertUnwindSafe(events));
        stop.store(true, Ordering::Release);
        let outcome = outcome.unwrap_or_else(|panic| resume_unwind(panic));
        Ok((join(load)?, outcome?))
    })
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}
