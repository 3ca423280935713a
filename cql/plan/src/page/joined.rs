//! Describes several rounds of a page as one read.
//!
//! A page asks for each static row and each slice of an `IN` in a round of its own. Joining them
//! saves round trips, and keeps a batch from being committed between two parts of a CQL partition.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use schema::{KeyRange, PartitionPrefix, RowKey};

use super::PageOp;
use crate::key::{RowRange, span_bytes};

/// The maximum number of slices of one CQL partition that are read at one instant.
const SLICES_MAX: usize = 256;

/// No further CQL partition is added once the bounds of the slices have this many bytes.
const KEY_BYTES_MAX: usize = 32 << 10;

/// After this many pages in a row have ended in their first range, the next is expected to.
const STREAK_MIN: u8 = 3;

/// Counts the consecutive pages of a statement that have ended in their first range.
///
/// Later CQL partitions would be planned and sent in vain for such a page. A wrong guess costs one
/// round trip and changes no result, so concurrent pages may lose each other's updates.
#[derive(Debug, Clone, Default)]
pub(crate) struct FirstRangeStreak(Arc<AtomicU8>);

impl FirstRangeStreak {
    pub(super) fn record(&self, has_ended_in_first: bool) {
        let before = self.0.load(Ordering::Relaxed);
        let after = if has_ended_in_first { STREAK_MIN.min(before + 1) } else { 0 };
        self.0.store(after, Ordering::Relaxed);
    }

    fn is_long(&self) -> bool {
        self.0.load(Ordering::Relaxed) == STREAK_MIN
    }
}

/// The next rounds of a page.
#[derive(Debug, Default)]
pub struct JoinedRound {
    /// The CQL partitions, in read order.
    pub partitions: Vec<PartitionPrefix>,
    /// The ranges of each in read order, after that of its static row if the page needs it.
    pub slices: Vec<Arc<[KeyRange]>>,
    /// The maximum number of rows of each partition.
    pub rows_max: u32,
    /// The number of rows that are expected to complete the page.
    pub total_rows_max: u32,
}

impl PageOp {
    /// Joins the rounds of the next `partitions_max` CQL partitions. Returns `None` for a scan, or
    /// if [`Self::next_round`] already reads all that the page is expected to need.
    pub fn joined_round(&self, partitions_max: usize) -> Option<JoinedRound> {
        let needs_static = !self.statics.is_ignored();
        let is_whole = !needs_static || RowKey::is_of_static_row(self.rest.start());
        if self.row_ranges.len() == 1 && is_whole {
            return None;
        }
        let current = self.partition()?;
        let is_enough =
            self.is_in_first_range() && self.streak.as_ref().is_some_and(FirstRangeStreak::is_long);
        // The slices of one CQL partition are always read at one instant.
        let has_more_slices = self.row_ranges.get(1).is_some_and(|it| it.is_of(current));
        if is_enough && is_whole && !has_more_slices {
            return None;
        }
        let partitions_max = if is_enough { 1 } else { partitions_max };
        let mut next = self.rest.within(&current.range());
        let (mut round, mut slices, mut bytes) = (JoinedRound::default(), Vec::new(), 0);
        let mut later = self.row_ranges.iter().peekable();
        while let Some(RowRange::Partition { partition, .. }) = later.next()
            && !next.is_empty()
        {
            slices.push(next);
            let is_last = later.peek().is_none_or(|it| !it.is_of(partition));
            if is_last || slices.len() == SLICES_MAX {
                bytes += slices.iter().map(span_bytes).sum::<usize>();
                let of_static = needs_static.then(|| partition.static_range());
                round.slices.push(of_static.into_iter().chain(slices.drain(..)).collect());
                round.partitions.push(partition.clone());
                if !is_last || round.slices.len() >= partitions_max || bytes >= KEY_BYTES_MAX {
                    break;
                }
            }
            let Some(RowRange::Partition { partition, clustering, .. }) = later.peek() else {
                break;
            };
            next = RowRange::keys_of(partition, clustering);
        }
        let total = self.rows_missing();
        let limit = self.of_partition.as_ref().filter(|it| !it.is_of_groups);
        round.rows_max = self.with_deleted(limit.map_or(total, |it| total.min(it.limit)));
        round.total_rows_max = self.with_deleted(total);
        (!round.slices.is_empty()).then_some(round)
    }

    /// Whether the page is still in the range in which it started.
    pub(super) fn is_in_first_range(&self) -> bool {
        self.range_number() == self.start.as_ref().map_or(0, |it| it.row_range)
    }
}
