//! Tracks where purges and expiry have removed data, so that `upkeep/reclaim/compaction` can reclaim it.
//!
//! A *region* is a 256th of a table's token range. The record is kept only in memory. Garbage that
//! it misses is reclaimed by RocksDB's own compactions, or together with later garbage.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use repair::tombstone::Stretch;
use schema::KeyRange;
use tokio::sync::Notify;

use crate::store::engine::Family;
use crate::store::index::Gaps;

/// The keys of a region share their table id, their table epoch and the first byte of their token.
const PREFIX_LEN: usize = 9;

/// The maximum number of regions. Beyond it, the region with the lowest key is forgotten. That one
/// belongs to the oldest table, which may have been dropped.
const REGIONS_MAX: usize = 16_384;

/// The regions that have garbage.
#[derive(Default)]
pub struct Garbage {
    /// The deleted index entries that searches step over.
    pub gaps: Gaps,
    regions: Mutex<BTreeMap<[u8; PREFIX_LEN], GarbageRegion>>,
    /// Ranges that have lost most of their keys.
    emptied: Mutex<Vec<(Family, KeyRange)>>,
    added: Notify,
}

/// The garbage in one region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GarbageRegion {
    first: Bytes,
    last: Bytes,
    /// The size of the values that were removed. Older values of their keys are not included.
    pub bytes: u64,
    /// The number of deleted keys. A scan must step over each of them.
    pub deleted_keys: u64,
    /// The estimated gain of a compaction in bytes. New garbage resets it to `None`.
    pub gain: Option<u64>,
    /// The garbage that was known when the region was last scanned, and the gain that was found.
    pub scanned: Option<(u64, u64)>,
}

impl GarbageRegion {
    /// The range from its first to its last removed key.
    pub fn range(&self) -> KeyRange {
        self.up_to(self)
    }

    /// The range from its first removed key to the last one of a later region.
    pub fn up_to(&self, later: &Self) -> KeyRange {
        KeyRange::between(self.first.clone(), [&later.last[..], &[0]].concat())
    }

    fn absorb(&mut self, other: Self) {
        if other.first < self.first {
            self.first = other.first;
        }
        if other.last > self.last {
            self.last = other.last;
        }
        self.bytes += other.bytes;
        self.deleted_keys += other.deleted_keys;
        (self.gain, self.scanned) = (None, self.scanned.or(other.scanned));
    }
}

impl Garbage {
    /// Records that the row at `key` has lost this many bytes.
    pub fn add(&self, key: &[u8], bytes: usize, is_deleted: bool) {
        self.add_between([key; 2], bytes, is_deleted.into());
    }

    /// Records a purged stretch. A range deletion counts as one deleted key.
    pub fn add_stretch(&self, stretch: &Stretch, is_range: bool) {
        let deleted_keys = if is_range { 1 } else { stretch.rows as u64 };
        self.add_between([&stretch.span.start, &stretch.span.end], stretch.bytes, deleted_keys);
    }

    fn add_between(&self, keys: [&[u8]; 2], bytes: usize, deleted_keys: u64) {
        // A key may be a slice of a large message, which the region must not keep alive.
        let [first, last] = keys.map(Bytes::copy_from_slice);
        let bytes = bytes as u64;
        self.put_back(GarbageRegion {
            first,
            last,
            bytes,
            deleted_keys,
            gain: None,
            scanned: None,
        });
        self.added.notify_one();
    }

    /// Adds regions that another record has collected.
    pub fn extend(&self, regions: Vec<GarbageRegion>) {
        for region in regions {
            self.put_back(region);
        }
        self.added.notify_one();
    }

    /// Records that a range has lost most of its keys, so that it is compacted in any case.
    pub fn add_emptied(&self, family: Family, range: KeyRange) {
        let mut emptied = self.emptied.lock();
        let new = (family, range);
        if emptied.len() < REGIONS_MAX && !emptied.contains(&new) {
            emptied.push(new);
        }
        self.added.notify_one();
    }

    /// Removes and returns the emptied ranges.
    pub fn take_emptied(&self) -> Vec<(Family, KeyRange)> {
        std::mem::take(&mut self.emptied.lock())
    }

    /// Waits until garbage has been added since the last call.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    /// Removes all regions, and returns them in key order.
    pub fn take(&self) -> Vec<GarbageRegion> {
        std::mem::take(&mut *self.regions.lock()).into_values().collect()
    }

    /// Returns a region that was taken but not compacted.
    pub fn put_back(&self, region: GarbageRegion) {
        let Some(prefix) = region.first.first_chunk().copied() else { return };
        let mut regions = self.regions.lock();
        if let Some(known) = regions.get_mut(&prefix) {
            return known.absorb(region);
        }
        if regions.len() >= REGIONS_MAX {
            regions.pop_first();
        }
        regions.insert(prefix, region);
    }
}
