//! The index entry of one CQL partition, and how commits change it.

use std::sync::Arc;

use repair::cells::{Ranges, Row};
use schema::KeyRange;

use super::spans::{DEAD_SPAN_ROWS_MAX, SPAN_ROWS_MAX, Spans};
use crate::faults::{Faults, plant};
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
    pub(super) spans: Spans<SPAN_ROWS_MAX>,
    pub(super) dead_spans: Spans<DEAD_SPAN_ROWS_MAX>,
    /// The engine's sequence number after the stored tombstones were read, or `None` until then.
    pub(super) loaded_at: Option<u64>,
    /// The index's count of lookups when this partition was last looked up.
    pub(super) used: u64,
    /// Each reader holds a clone. It also tells this entry from a later one of the same partition.
    pub(super) readers: Arc<()>,
    /// The number of changes of rows.
    pub(super) writes: u64,
    /// The keys of the latest changes, and whether each may have ended a shadowed span. They are
    /// logged only while there are readers.
    log: Vec<(Box<[u8]>, bool)>,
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

    /// Whether nothing was merged since `earlier` was cloned from these tombstones.
    pub(super) fn is_unchanged_since(&self, earlier: &Self) -> bool {
        Arc::ptr_eq(&self.recent, &earlier.recent)
    }

    fn is_empty(&self) -> bool {
        self.older.is_empty() && self.recent.is_empty()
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
        // A dead span has no shadowed rows.
        self.dead_spans = Spans::default();
        true
    }

    /// Applies a change of a row. It removes the row's dead span, and its shadowed span unless the
    /// change is shadowed. Returns `false` if that leaves the entry without content.
    pub(super) fn change_row(
        &mut self,
        key: &[u8],
        prefix_len: usize,
        change: &StoreOp,
        faults: Faults,
    ) -> bool {
        let is_shadowed = |value| {
            self.ranges.at(&key[prefix_len..]).is_some_and(|timestamp| {
                Row::decode(value).is_ok_and(|mut row| row.apply_range_tombstone(timestamp))
            })
        };
        let is_newer =
            matches!(change, StoreOp::Merge(value) | StoreOp::Put(value) if !is_shadowed(value));
        let had_dead_spans = !self.dead_spans.is_empty();
        self.dead_spans.remove_at(key);
        let mut ends_span = is_newer;
        plant!(faults, KeepShadowedSpan, ends_span = false);
        if ends_span {
            self.spans.remove_at(key);
        }
        self.writes += 1;
        self.log_bytes += key.len() + size_of::<(Box<[u8]>, bool)>();
        if Arc::strong_count(&self.readers) > 1 && self.log_bytes <= LOG_BYTES_MAX {
            self.log.push((key.into(), is_newer));
        } else {
            (self.log, self.log_bytes) = (Vec::new(), 0);
        }
        !(had_dead_spans && self.dead_spans.is_empty() && self.ranges.is_empty())
    }

    /// Whether a row in `keys` may have changed since the count was `writes`. With `only_newer`,
    /// purges and shadowed writes do not count.
    pub(super) fn was_written(&self, keys: &KeyRange, writes: u64, only_newer: bool) -> bool {
        let since = usize::try_from(self.writes - writes).unwrap_or(usize::MAX);
        let Some(first) = self.log.len().checked_sub(since) else { return true };
        self.log[first..].iter().any(|(key, newer)| (*newer || !only_newer) && keys.contains(key))
    }

    /// The approximate size in memory, in bytes.
    pub(super) fn bytes(&self, prefix: &[u8]) -> usize {
        let ranges = self.ranges.older.bytes() + self.ranges.recent.bytes();
        let spans = self.spans.bytes() + self.dead_spans.bytes();
        ENTRY_BYTES + prefix.len() + ranges + spans + self.log_bytes
    }
}
