//! Locks that make the rows of one key take turns, in file order.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use tokio::sync::{Mutex, MutexGuard};

use super::feed::Line;

/// The number of locks. Keys share them by their hash.
const LOCKS: u64 = 1_024;

/// A fixed set of fair locks, each with a value.
pub(super) struct KeyLocks<T>(Vec<Mutex<T>>);

impl<T: Default> KeyLocks<T> {
    pub(super) fn new() -> Self {
        Self((0..LOCKS).map(|_| Mutex::default()).collect())
    }

    /// Locks the key that a line has at these indexes. Callers get the lock in the order in which
    /// their futures are first polled.
    pub(super) async fn lock(&self, line: &Line, key: &[usize]) -> MutexGuard<'_, T> {
        let mut hasher = DefaultHasher::new();
        for place in key {
            line.values[*place].hash(&mut hasher);
        }
        let lock = &self.0[usize::try_from(hasher.finish() % LOCKS).expect("there are few locks")];
        // `unconstrained` keeps tokio from postponing the entry into the lock's queue.
        tokio::task::coop::unconstrained(lock.lock()).await
    }
}
