//! Tells whether a CQL partition may have been written since some point in time.
//!
//! Commits are numbered. A fixed table of slots holds the number of the last commit that wrote a
//! key of each slot, and the table epoch and the token of a key select its slot. Partitions that
//! share a slot look written more often than they are, which is safe.
//!
//! Invariant: a commit marks its slots before the engine can show its rows, and counts as finished
//! only after the engine shows them. So data that was read after a [`ReadPoint`] is current for as
//! long as its slot has no later commit. A [`CommitObserver`] sees the commit before it counts as
//! finished.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, fence};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use schema::KeyRange;

use crate::faults::{Faults, plant};
use crate::store::engine::{Batch, Family};

/// The table id, the table epoch and the token at the start of a row key.
pub type KeyHead = [u8; 16];

/// Keeps data that is derived from rows up to date.
pub trait CommitObserver: Send + Sync {
    /// Called after each commit. A batch that has failed may have been applied too.
    fn on_commit(&self, batch: &Batch, is_committed: bool);
}

/// The write history of one engine. All commits to it must go through [`WriteTracker::commit`].
pub struct WriteTracker {
    slots: Box<[AtomicU64]>,
    /// The number of the last commit with a range deletion, which may affect any slot.
    removed: AtomicU64,
    /// All commits up to this number have finished.
    finished: AtomicU64,
    commits: Mutex<Commits>,
    observer: OnceLock<Arc<dyn CommitObserver>>,
    faults: Faults,
}

#[derive(Debug, Default)]
struct Commits {
    /// The number of the last commit that has started.
    last: u64,
    /// The numbers of those that have not finished, in ascending order.
    running: Vec<u64>,
}

/// The state of one token of one table, noted before its rows are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadPoint {
    slot: usize,
    finished: u64,
}

impl WriteTracker {
    /// Creates a tracker with this many slots, or with one if `slots` is 0.
    pub fn new(slots: usize, faults: Faults) -> Self {
        let slots = (0..slots.max(1)).map(|_| AtomicU64::new(0)).collect();
        Self {
            slots,
            removed: AtomicU64::new(0),
            finished: AtomicU64::new(0),
            commits: Mutex::default(),
            observer: OnceLock::new(),
            faults,
        }
    }

    /// Shows all later commits to `observer`. Returns `false` if there already is one.
    #[must_use]
    pub fn observe(&self, observer: Arc<dyn CommitObserver>) -> bool {
        self.observer.set(observer).is_ok()
    }

    /// Records the writes of `batch`, which `commit` applies to the engine.
    pub fn commit<T, E>(
        &self,
        batch: &Batch,
        commit: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let number = {
            let Commits { last, running } = &mut *self.commits.lock();
            *last += 1;
            running.push(*last);
            *last
        };
        if batch.removed().any(|(family, _)| family == Family::Rows) {
            self.removed.fetch_max(number, SeqCst);
        }
        let heads = batch.keys(Family::Rows).filter_map(|key| key.first_chunk());
        let mut last = None;
        for head in heads.filter(|head| last.replace(*head) != Some(*head)) {
            self.slots[self.slot_of(head)].fetch_max(number, Relaxed);
        }
        fence(SeqCst);
        let outcome = commit();
        let mut observer = self.observer.get();
        plant!(self.faults, KeepStalePage, observer = None);
        if let Some(observer) = observer {
            observer.on_commit(batch, outcome.is_ok());
        }
        let Commits { last, running } = &mut *self.commits.lock();
        running.retain(|other| *other != number);
        self.finished.store(running.first().map_or(*last, |oldest| oldest - 1), SeqCst);
        outcome
    }

    /// Returns the current point for a range, or `None` if the range spans several tokens.
    pub fn point(&self, range: &KeyRange) -> Option<ReadPoint> {
        let head: &KeyHead = range.start().first_chunk()?;
        let is_one_token = range.end()?.starts_with(head);
        is_one_token
            .then(|| ReadPoint { slot: self.slot_of(head), finished: self.finished.load(SeqCst) })
    }

    /// Whether every commit that may affect the point's token had finished before that point.
    pub fn is_unwritten_since(&self, point: ReadPoint) -> bool {
        self.slots[point.slot].load(SeqCst).max(self.removed.load(SeqCst)) <= point.finished
    }

    /// Whether the observer has seen each changed key of the point's token since that point. That
    /// does not hold after a range deletion, or while a commit writes the token.
    pub fn is_observed_since(&self, point: ReadPoint) -> bool {
        self.slots[point.slot].load(SeqCst) <= self.finished()
            && self.removed.load(SeqCst) <= point.finished
    }

    /// Returns the number up to which all commits have finished, for [`Self::is_key_unwritten`].
    pub fn finished(&self) -> u64 {
        self.finished.load(SeqCst)
    }

    /// Whether no commit after the one numbered `finished` may have changed a key.
    pub fn is_key_unwritten(&self, key: &[u8], finished: u64) -> bool {
        let point = key.first_chunk().map(|head| ReadPoint { slot: self.slot_of(head), finished });
        point.is_some_and(|point| self.is_unwritten_since(point))
    }

    fn slot_of(&self, head: &KeyHead) -> usize {
        crc32fast::hash(head) as usize % self.slots.len()
    }
}

#[cfg(test)]
mod tests {
    use ring::Token;
    use schema::{PartitionPrefix, TableEpoch};

    use super::*;
    use crate::fixture::batch_of;

    const TABLE: TableEpoch = TableEpoch { table: 1, epoch: 1 };

    fn partition(token: i64) -> PartitionPrefix {
        PartitionPrefix::new(TABLE, Token::new(token), b"k")
    }

    fn write_to(token: i64) -> Batch {
        batch_of(|batch| batch.put(Family::Rows, partition(token).row(b"c"), "row"))
    }

    fn commit<T>(tracker: &WriteTracker, batch: &Batch, during: impl FnOnce() -> T) -> T {
        tracker.commit(batch, || Ok::<_, ()>(during())).unwrap()
    }

    #[test]
    fn a_commit_outdates_the_points_of_its_token_from_before_its_end() {
        let tracker = WriteTracker::new(1_024, Faults::NONE);
        let point = |token| tracker.point(&partition(token).range()).unwrap();
        let before = point(1);
        let other = point(2);
        let during = commit(&tracker, &write_to(1), || {
            assert!(!tracker.is_unwritten_since(before) && !tracker.is_observed_since(before));
            point(1)
        });
        let are_current =
            [before, during, point(1), other].map(|point| tracker.is_unwritten_since(point));
        assert_eq!(are_current, [false, false, true, true]);
        assert!(tracker.is_observed_since(before));
    }

    #[test]
    fn a_commit_that_overtakes_another_does_not_count_for_it() {
        let tracker = WriteTracker::new(1_024, Faults::NONE);
        let during = commit(&tracker, &write_to(1), || {
            commit(&tracker, &write_to(2), || ());
            tracker.point(&partition(1).range()).unwrap()
        });
        assert_eq!((tracker.is_unwritten_since(during), tracker.finished()), (false, 2));
    }

    #[test]
    fn a_range_deletion_outdates_all_points() {
        let tracker = WriteTracker::new(1_024, Faults::NONE);
        let before = tracker.point(&partition(1).range()).unwrap();
        let batch = batch_of(|batch| batch.remove_range(Family::Rows, TABLE.range()));
        commit(&tracker, &batch, || ());
        assert!(!tracker.is_unwritten_since(before) && !tracker.is_observed_since(before));
    }

    #[test]
    fn only_a_range_within_one_token_has_a_point() {
        let tracker = WriteTracker::new(1_024, Faults::NONE);
        assert!(tracker.point(&partition(1).range_with_static()).is_some());
        let two_tokens = TABLE.range_of_tokens(&(Token::new(1)..=Token::new(2)));
        for range in [two_tokens, TABLE.range(), KeyRange::all()] {
            assert_eq!(tracker.point(&range), None);
        }
    }
}
