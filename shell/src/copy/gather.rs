//! Batches units by replica set, so that one request can write several.
//!
//! An exported file is in token order, so adjacent rows share replicas and batches fill quickly.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::feed::Line;
use super::frontier::FilePosition;

/// Rows of one key that are to be written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rows {
    /// The number of the first row.
    pub(super) first: u64,
    /// Where the last one ends.
    pub(super) end: FilePosition,
    pub(super) lines: Vec<Line>,
    /// Their estimated memory use.
    pub(super) bytes: usize,
}

/// The most rows that may be waiting, as a multiple of the batch size.
const BATCHES_MAX: usize = 64;
/// A batch is sent when it reaches this size. This is well below the nodes'
/// `guardrails.batch_bytes_max`, which also counts per-value storage overhead. A rejected batch is
/// written row by row.
const BATCH_BYTES: usize = 1 << 20;
/// Reading pauses while waiting and in-flight rows use this much memory.
const HELD_BYTES_MAX: usize = 64 << 20;

/// Waiting units, grouped by replica set.
#[derive(Debug)]
pub(super) struct Batcher {
    waiting: BTreeMap<Vec<Uuid>, Batch>,
    /// How many units are waiting.
    units: usize,
    /// The memory used by units that are not yet [done](Self::done).
    held_bytes: usize,
    batch_max: usize,
}

#[derive(Debug, Default)]
struct Batch {
    units: Vec<Rows>,
    bytes: usize,
}

impl Batcher {
    /// Creates a batcher with at most `batch_max` units per batch.
    pub(super) fn new(batch_max: usize) -> Self {
        Self { waiting: BTreeMap::new(), units: 0, held_bytes: 0, batch_max }
    }

    /// Adds a unit. Returns its batch if that is now full.
    pub(super) fn put(&mut self, replicas: &[Uuid], rows: Rows) -> Option<Vec<Rows>> {
        let batch = self.waiting.entry(replicas.to_vec()).or_default();
        self.held_bytes += rows.bytes;
        batch.bytes += rows.bytes;
        batch.units.push(rows);
        self.units += 1;
        let is_whole = batch.units.len() >= self.batch_max || batch.bytes >= BATCH_BYTES;
        if is_whole { self.take(replicas) } else { None }
    }

    /// Releases the memory of a unit that was written or has failed.
    pub(super) fn done(&mut self, rows: &Rows) {
        self.held_bytes -= rows.bytes;
    }

    /// Removes and returns the largest waiting batch.
    pub(super) fn largest(&mut self) -> Option<Vec<Rows>> {
        let largest = self.waiting.iter().max_by_key(|(_, batch)| batch.units.len());
        let replicas = largest?.0.clone();
        self.take(&replicas)
    }

    /// Whether some units must be written before more are added.
    pub(super) fn is_full(&self) -> bool {
        self.units >= BATCHES_MAX * self.batch_max || self.held_bytes >= HELD_BYTES_MAX
    }

    fn take(&mut self, replicas: &[Uuid]) -> Option<Vec<Rows>> {
        let batch = self.waiting.remove(replicas)?;
        self.units -= batch.units.len();
        Some(batch.units)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(first: u64) -> Rows {
        Rows { first, end: FilePosition::default(), lines: Vec::new(), bytes: 1 }
    }

    fn firsts(batch: Option<Vec<Rows>>) -> Option<Vec<u64>> {
        batch.map(|batch| batch.iter().map(|rows| rows.first).collect())
    }

    #[test]
    fn units_of_the_same_replicas_go_together_in_order() {
        let mut gather = Batcher::new(3);
        let [a, b] = [1, 2].map(|node| vec![Uuid::from_u128(node)]);
        for (first, replicas) in [(0, &a), (1, &b), (2, &a), (3, &b)] {
            assert_eq!(gather.put(replicas, rows(first)), None);
        }
        assert_eq!(firsts(gather.put(&a, rows(4))), Some(vec![0, 2, 4]));
        assert_eq!(gather.put(&a, rows(5)), None);
        assert_eq!(firsts(gather.largest()), Some(vec![1, 3]));
        assert_eq!(firsts(gather.largest()), Some(vec![5]));
        assert_eq!(gather.largest(), None);
    }

    #[test]
    fn large_units_go_in_small_batches_and_hold_others_up_until_they_are_done() {
        let mut gather = Batcher::new(1_000);
        let large = |first| Rows { bytes: BATCH_BYTES / 2, ..rows(first) };
        let mut under_way = Vec::new();
        while !gather.is_full() {
            assert_eq!(gather.put(&[], large(0)), None);
            under_way.extend(gather.put(&[], large(1)).unwrap());
        }
        assert_eq!(under_way.len() * BATCH_BYTES / 2, HELD_BYTES_MAX);
        assert_eq!(gather.largest(), None);
        gather.done(&under_way[0]);
        assert!(!gather.is_full());
    }

    #[test]
    fn pending_units_are_bounded() {
        let mut gather = Batcher::new(2);
        for node in 0..2 * BATCHES_MAX as u64 {
            assert!(!gather.is_full());
            gather.put(&[Uuid::from_u128(node.into())], rows(node));
        }
        assert!(gather.is_full());
    }
}
