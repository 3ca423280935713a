//! Counts the result rows of each CQL partition for PER PARTITION LIMIT.

use bytes::Bytes;
use schema::{PartitionPrefix, RowKey};

use super::row_key;
use crate::error::PlanError;

/// Tracks PER PARTITION LIMIT.
#[derive(Debug, Clone)]
pub(super) struct PartitionLimit {
    pub(super) limit: usize,
    /// The number of result rows taken from `partition`, which is `None` before the first row.
    pub(super) taken: usize,
    pub(super) partition: Option<PartitionPrefix>,
    /// Whether the limit counts groups. If so, the partition is finished only once an excess group
    /// is seen (`has_refused`), because only that ends the last allowed group.
    pub(super) is_of_groups: bool,
    pub(super) has_refused: bool,
    /// The size of a scan's next round. It shrinks while most rows are skipped.
    pub(super) guess: usize,
}

impl PartitionLimit {
    pub(super) fn new(limit: usize, page_rows: usize, is_of_groups: bool) -> Self {
        let guess = page_rows.saturating_add(1);
        Self { limit, taken: 0, partition: None, is_of_groups, has_refused: false, guess }
    }

    /// Whether the partition has reached its limit.
    pub(super) fn is_over(&self) -> bool {
        self.left() == 0 && (!self.is_of_groups || self.has_refused)
    }

    /// Counts another group of the partition. Returns `false` if it exceeds the limit.
    pub(super) fn admits_group(&mut self) -> bool {
        self.has_refused = self.left() == 0;
        self.taken += usize::from(!self.has_refused);
        !self.has_refused
    }

    pub(super) fn left(&self) -> usize {
        self.limit.saturating_sub(self.taken)
    }

    /// Resets the count if the row starts a new partition.
    pub(super) fn enter(&mut self, key: &Bytes) -> Result<(), PlanError> {
        if self.partition.as_ref().is_some_and(|own| key.starts_with(own.as_bytes())) {
            return Ok(());
        }
        // The key of a static row does not start with the prefix of its partition.
        let partition = Some(row_key(key.clone())?.partition());
        if self.partition != partition {
            (self.partition, self.taken, self.has_refused) = (partition, 0, false);
        }
        Ok(())
    }

    /// Returns the number of result rows taken from the partition of `key`.
    pub(super) fn taken_of(&self, key: &[u8]) -> usize {
        let is_same = |partition: &PartitionPrefix| key.starts_with(partition.as_bytes());
        if self.partition.as_ref().is_some_and(is_same) { self.taken } else { 0 }
    }

    /// Restores the count for the partition of `key`. Between partitions, `key` may not be a valid
    /// row key.
    pub(super) fn resume(&mut self, key: &Bytes, taken: usize) {
        if let Ok(key) = RowKey::read(key.clone()) {
            self.partition = Some(key.partition());
            self.taken = taken;
        }
    }

    /// Adjusts the round size after a round that read `rows` live rows and returned `shown`.
    pub(super) fn learn(&mut self, rows: usize, shown: usize, rows_max: usize) {
        self.guess = if shown.saturating_mul(2) < rows {
            shown.saturating_mul(2).max(self.limit.saturating_add(1)).min(self.guess)
        } else {
            self.guess.saturating_mul(2).min(rows_max)
        };
    }
}
