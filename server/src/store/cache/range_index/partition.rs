//! The index entry of one CQL partition, and how commits change it.

use std::sync::Arc;

use bytes::Bytes;
use repair::cells::{Ranges, Row};
use schema::KeyRange;

use super::spans::Spans;
use crate::faults::{Fault, Faults};
use crate::store::engine::StoreOp;

/// The approximate size of an entry without content.
const ENTRY_BYTES: usize = 512;

/// The size at which the recent tombstones are merged into the older ones.
const RECENT_BYTES_MAX: usize = 32 << 10;

/// The size limit of the log of written keys. Readers that began before an overflow record no span.
const LOG_BYTES_MAX: usize = 256 << 10;

/// Range tombstones that are cheap to clone.
///
/// A change must copy the part that it affects if a reader shares it. While there are readers,
/// changes therefore go to a small part, which is merged into the large one only occasionally.
#[derive(Debug, Clone, Default)]
pub struct RangeTombstones {
    older: Arc<Ranges>,
    recent: Arc<Ranges>,
}

/// What the index knows about a CQL partition.
#[derive(Default)]
pub(super) struct IndexedPartition {
    /// Its place in the order in which the entries were created.
    pub(super) number: u64,
    pub(super) ranges: RangeTombstones,
    pub(super) spans: Spans,
    /// The engine's sequence number after the stored tombstones were read, or `None` until then.
    pub(super) loaded_at: Option<u64>,
    /// The index's count of lookups when this partition was last looked up.
    pub(super) used: u64,
    /// Each reader holds a clone. It also tells this entry from a later one of the same partition.
    pub(super) readers: Arc<()>,
    /// The number of row writes that were not shadowed.
    pub(super) writes: u64,
    /// The keys of the latest such writes. They are logged only while there are readers.
    log: Vec<Box<[u8]>>,
    log_bytes: usize,
}

impl RangeTombstones {
    /// Returns the deletion timestamp for the row with this clustering key, if any.
    pub fn at(&self, clustering: &[u8]) -> Option<i64> {
        self.older.at(clustering).max(self.recent.at(clustering))
    }

    /// Returns the tombstones in a range of clustering keys, cut at its bounds.
    pub fn within(&self, range: &KeyRange) -> Ranges {
        let mut ranges = self.older.within(range.start(), range.end());
        ranges.merge(&self.recent.within(range.start(), range.end()));
        ranges
    }

    fn merge(&mut self, other: &Ranges) {
        Arc::make_mut(&mut self.recent).merge(other);
        if Arc::strong_count(&self.older) == 1 || self.recent.bytes() > RECENT_BYTES_MAX {
            let recent = std::mem::take(&mut self.recent);
            Arc::make_mut(&mut self.older).merge(&recent);
        }
    }
}

impl From<Ranges> for RangeTombstones {
    fn from(ranges: Ranges) -> Self {
        Self { older: Arc::new(ranges), recent: Arc::default() }
    }
}

impl IndexedPartition {
    /// Adds the stored tombstones to those that were committed while they were read.
    pub(super) fn finish_loading(&mut self, mut stored: Ranges, sequence: u64, used: u64) {
        stored.merge(&self.ranges.older);
        self.ranges.older = Arc::new(stored);
        (self.loaded_at, self.used) = (Some(sequence), used);
    }

    /// Applies a change of the stored tombstones. Returns `false` if the entry must be removed,
    /// because the change is unreadable or may have removed a tombstone.
    pub(super) fn change_ranges(&mut self, change: &StoreOp) -> bool {
        let (StoreOp::Merge(value) | StoreOp::Put(value)) = change else { return false };
        let Ok(ranges) = Ranges::decode(value) else { return false };
        if matches!(change, StoreOp::Put(_)) {
            let known = self.ranges.within(&KeyRange::all());
            if self.loaded_at.is_none() || !known.newer_than(&ranges).is_empty() {
                return false;
            }
        }
        self.ranges.merge(&ranges.detached());
        true
    }

    /// Applies a change of a row. Unless the change is shadowed, it removes the row's span.
    pub(super) fn change_row(
        &mut self,
        key: &[u8],
        prefix_len: usize,
        change: &StoreOp,
        faults: Faults,
    ) {
        let (StoreOp::Merge(value) | StoreOp::Put(value)) = change else { return };
        let is_shadowed = self.ranges.at(&key[prefix_len..]).is_some_and(|timestamp| {
            Row::decode(value).is_ok_and(|mut row| row.apply_range_tombstone(timestamp))
        });
        if is_shadowed {
            return;
        }
        if !faults.on(Fault::KeepShadowedSpan) {
            self.spans.remove_at(key);
        }
        self.writes += 1;
        self.log_bytes += key.len() + size_of::<Box<[u8]>>();
        if Arc::strong_count(&self.readers) > 1 && self.log_bytes <= LOG_BYTES_MAX {
            self.log.push(key.into());
        } else {
            (self.log, self.log_bytes) = (Vec::new(), 0);
        }
    }

    /// Whether a row from `start` to `end` may have been written since the count was `writes`.
    pub(super) fn was_written(&self, start: &Bytes, end: &Bytes, writes: u64) -> bool {
        let since = usize::try_from(self.writes - writes).unwrap_or(usize::MAX);
        let Some(first) = self.log.len().checked_sub(since) else { return true };
        self.log[first..].iter().any(|key| start[..] <= key[..] && key[..] < end[..])
    }

    /// The approximate size in memory, in bytes.
    pub(super) fn bytes(&self, prefix: &[u8]) -> usize {
        let ranges = self.ranges.older.bytes() + self.ranges.recent.bytes();
        ENTRY_BYTES + prefix.len() + ranges + self.spans.bytes() + self.log_bytes
    }
}
