//! Deletes stale index entries: those of values that were overwritten, deleted or dropped.
//!
//! Checking an entry takes a read of its row. A sweep of a large index therefore first checks a
//! sample, and ends there if few entries are stale. That is so in a table that only grows.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use schema::{KeyRange, Order};

use super::IndexError;
use crate::replica::bulk::REMOVE_COST;
use crate::replica::{Replica, yield_between_rows};
use crate::store::commit::{BuildIndex, CleanIndex};
use crate::store::engine::Family;
use crate::store::index::entry::{self, Entry};
use crate::store::index::{LocalIndex, Progress, RowCheck};

/// A sample has one entry in this many. The number is prime, because terms often alternate.
const SAMPLE_STRIDE: u64 = 31;

/// A smaller index is not sampled.
const SAMPLED_MIN: u64 = 10_000;

/// All entries are checked if more than one in this many of the sample is stale.
const STALE_PART: u64 = 10;

/// The number of entries that one piece checks.
const PIECE_ENTRIES: usize = 256;

/// The same if the sweep is behind the writes. One commit then deletes all stale ones among them.
const HURRIED_PIECE_ENTRIES: usize = 2_048;

/// One commit deletes no further entries once their rows have this size.
const PIECE_BYTES_MAX: usize = 256 << 10;

/// The state of one sweep.
#[derive(Debug)]
pub struct Sweep {
    index: Arc<LocalIndex>,
    rest: KeyRange,
    stride: u64,
    /// The index's estimate of its entries when the pass began.
    estimated: u64,
    seen: u64,
    stale: u64,
}

impl Sweep {
    /// Starts a sweep. If `is_thorough`, it checks all entries in any case.
    pub fn new(index: Arc<LocalIndex>, is_thorough: bool) -> Self {
        index.changes.store(0, Ordering::Relaxed);
        let is_thorough = index.has_deferred_entries.swap(false, Ordering::Relaxed) || is_thorough;
        let estimated = index.entries.load(Ordering::Relaxed);
        let stride = if is_thorough || estimated < SAMPLED_MIN { 1 } else { SAMPLE_STRIDE };
        Self { rest: entry::range(index.id()), index, stride, estimated, seen: 0, stale: 0 }
    }

    /// Whether a third of the entries may be stale. The entries include those of the changes, so
    /// that is half of the entries that the last sweep has left.
    pub fn is_due(index: &LocalIndex) -> bool {
        3 * index.changes.load(Ordering::Relaxed) > index.entries.load(Ordering::Relaxed)
    }

    /// Whether the next sweep is already due. This one then runs without pauses. Writes that
    /// saturate the CPUs can still outpace it.
    pub fn is_behind(&self) -> bool {
        Self::is_due(&self.index)
    }
}

impl Replica {
    /// Checks the next entries of a sweep. Returns `false` when the sweep has ended. After an error,
    /// the next call checks the same entries again.
    pub async fn sweep_piece(&self, sweep: &mut Sweep) -> Result<bool, IndexError> {
        let count = if sweep.is_behind() { HURRIED_PIECE_ENTRIES } else { PIECE_ENTRIES };
        let (mut entries, mut seen) = (Vec::new(), sweep.seen);
        self.engine.scan_once(Family::Marks, &sweep.rest, Order::Forward, &mut |key, _| {
            seen += 1;
            if seen.is_multiple_of(sweep.stride) {
                entries.push(Bytes::copy_from_slice(key));
            }
            yield_between_rows();
            if entries.len() < count { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let last = entries.get(count - 1).cloned();
        sweep.stale += self.clean_entries(&sweep.index, entries).await?;
        sweep.seen = seen;
        let index = Arc::clone(&sweep.index);
        if index.is_retired() {
            return Ok(false);
        }
        if let Some(last) = last {
            sweep.rest = sweep.rest.after(&last);
            return Ok(true);
        }
        let written = index.entries.load(Ordering::Relaxed).saturating_sub(sweep.estimated);
        let count = sweep.seen - sweep.stale + written;
        index.entries.store(count, Ordering::Relaxed);
        if sweep.stride > 1 && sweep.stale * sweep.stride * STALE_PART > sweep.seen {
            *sweep = Sweep::new(index, true);
            return Ok(true);
        }
        let progress = Progress { cursor: None, entries: count };
        // The count is only an estimate for the next start, so a failure needs no retry.
        _ = self.commits.commit(BuildIndex { index, entries: Vec::new(), progress }).await;
        Ok(false)
    }

    /// Deletes those of `entries` that are stale, and returns their number.
    pub async fn clean_entries(
        &self,
        index: &Arc<LocalIndex>,
        mut entries: Vec<Bytes>,
    ) -> Result<u64, IndexError> {
        let tail = |key: &Bytes| Entry::read(key).map(|entry| key.slice_ref(entry.tail));
        entries.sort_by_cached_key(tail);
        // This also loads the rows, so that the commit loop does not wait for the disk.
        let mut check = RowCheck::new(index, |key| self.engine.get_stored(Family::Rows, key));
        let (mut pieces, mut piece, mut piece_bytes) = (Vec::new(), Vec::new(), 0);
        let entries_max =
            if Sweep::is_due(index) { HURRIED_PIECE_ENTRIES } else { self.piece_rows(REMOVE_COST) };
        for entry in entries {
            yield_between_rows();
            let before = check.read_bytes();
            if check.replacements(&entry).is_none() {
                continue;
            }
            // The entries of one row stay together, because the commit loop reads it once for them.
            let row_bytes = check.read_bytes() - before;
            let is_full = piece.len() >= entries_max || piece_bytes >= PIECE_BYTES_MAX;
            if is_full && piece.last().map(tail) != Some(tail(&entry)) {
                pieces.push(std::mem::take(&mut piece));
                piece_bytes = 0;
            }
            piece.push(entry);
            piece_bytes += row_bytes;
        }
        pieces.push(piece);
        let mut count = 0;
        for entries in pieces.into_iter().filter(|piece| !piece.is_empty()) {
            let clean = CleanIndex { index: Arc::clone(index), entries };
            let removed = self.commits.commit(clean).await?;
            index.removed.fetch_add(removed, Ordering::Relaxed);
            count += removed;
        }
        Ok(count)
    }
}
