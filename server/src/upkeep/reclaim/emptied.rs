//! The compaction of a range that has lost most of its keys, and the rule for repeating it.
//!
//! A range waits only for the readers that were running when it was taken from the queue. Later
//! readers and later deletions therefore cannot postpone it.

use schema::KeyRange;

use crate::replica::Garbage;
use crate::store::engine::{Engine, EngineError, Family};

/// A failed compaction is repeated this often.
const RETRIES_MAX: u32 = 10;

/// A range that awaits its compaction.
#[derive(Debug)]
pub(super) struct EmptiedRange {
    family: Family,
    range: KeyRange,
    /// An [`Engine::sequence`] from after the deletion.
    sequence: u64,
    retries: u32,
}

impl EmptiedRange {
    /// Removes all queued ranges from `garbage`.
    pub(super) fn take_all(garbage: &Garbage, engine: &dyn Engine) -> Vec<Self> {
        let ranges = garbage.take_emptied().into_iter();
        let sequence = engine.sequence();
        ranges.map(|(family, range)| Self { family, range, sequence, retries: 0 }).collect()
    }

    /// Returns the range if it needs another attempt. This is slow.
    pub(super) fn compact(self, engine: &dyn Engine) -> Option<Self> {
        let outcome = engine.maintenance().compact_emptied(self.family, &self.range, self.sequence);
        self.next_attempt(outcome)
    }

    fn next_attempt(self, outcome: Result<bool, EngineError>) -> Option<Self> {
        match outcome {
            Ok(true) => None,
            Ok(false) => Some(self),
            Err(_) if self.retries < RETRIES_MAX => {
                Some(Self { retries: self.retries + 1, ..self })
            }
            Err(error) => {
                tracing::info!(
                    %error,
                    family = self.family.name(),
                    "could not compact a deleted range: leaving its space to later compactions"
                );
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{io, iter};

    use super::*;
    use crate::fixture::{commit_unsynced, open_rocks};
    use crate::store::engine::Tier;

    fn empty_range(engine: &dyn Engine, prefix: &'static str) -> EmptiedRange {
        let garbage = Garbage::default();
        let range = KeyRange::prefix(prefix);
        engine.remove_range(Family::Rows, &range).unwrap();
        engine.maintenance().reclaim_range(Family::Rows, &range).unwrap();
        garbage.add_emptied(Family::Rows, range);
        EmptiedRange::take_all(&garbage, engine).remove(0)
    }

    #[test]
    fn a_range_waits_for_earlier_readers_but_not_for_later_ones() {
        let (_folder, engine) = open_rocks();
        commit_unsynced(&engine, |batch| batch.put(Family::Rows, "ab", "value"));
        let earlier_reader = engine.snapshot(Tier::Disk).unwrap();
        let mut first = empty_range(&engine, "a");
        let _later_reader = engine.snapshot(Tier::Disk).unwrap();
        let second = empty_range(&engine, "b");
        for _ in 0..2 * RETRIES_MAX {
            first = first.compact(&engine).unwrap();
        }
        drop(earlier_reader);
        assert!(first.compact(&engine).is_none());
        assert!(second.compact(&engine).is_some());
    }

    #[test]
    fn a_failed_compaction_is_repeated_ten_times() {
        let (_folder, engine) = open_rocks();
        let error = EngineError::Io { kind: io::ErrorKind::Other, reason: "failed".to_owned() };
        let mut left = Some(empty_range(&engine, "a"));
        let retries = iter::from_fn(|| {
            left = left.take()?.next_attempt(Err(error.clone()));
            left.is_some().then_some(())
        });
        assert_eq!(retries.take(100).count(), 10);
    }
}
