//! Deletes stale index entries: those of values that were overwritten, deleted or dropped.
//!
//! Checking an entry takes a read of its row. A sweep of a large index therefore first checks a
//! sample, and ends there if few entries are stale. That is so in a table that only grows.
//!
//! A write adds an entry at less cost than a sweep deletes one. An urgent sweep therefore
//! *hurries*: it keeps its share of the CPU, and works in larger pieces and commits.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use schema::{KeyRange, Order};

use super::{IndexError, ReplicaIndexes};
use crate::replica::bulk::REMOVE_COST;
use crate::replica::yield_between_rows;
use crate::store::commit::{BuildIndex, CleanIndex};
use crate::store::engine::{Engine, EngineError, Family};
use crate::store::index::entry::{self, Entry};
use crate::store::index::{LocalIndex, Progress, RowCheck, SweepStart};

/// A sample has one entry in this many. The number is prime, because terms often alternate.
const SAMPLE_STRIDE: u64 = 31;

/// The sample of a large index has about this many entries.
const SAMPLE_MAX: u64 = 100_000;

/// A smaller index is not sampled.
const SAMPLED_MIN: u64 = 10_000;

/// All entries are checked if more than one in this many of the sample is stale.
const STALE_DIVISOR: u64 = 10;

/// No sweep is urgent with fewer stale entries, or a small, busy index would keep the cleanup running.
const URGENT_STALE_MIN: u64 = 4_096;

/// The same in the simulation, whose indexes have only a few dozen entries.
const URGENT_STALE_MIN_SIMULATED: u64 = 24;

/// The number of entries that one piece checks.
const PIECE_ENTRIES: usize = 256;

/// The same for a hurried sweep. A row is read once for all its entries in a piece, so an entry
/// costs less the further the sweep is behind.
const HURRIED_PIECE_ENTRIES: usize = 32_768;

/// A piece ends when its entries have this size.
const PIECE_ENTRY_BYTES_MAX: usize = 4 << 20;

/// One commit deletes no further entries once their rows have this size.
const COMMIT_ROW_BYTES: usize = 256 << 10;

/// The limits of a hurried commit. The sweep waits for each commit, so it must delete more entries
/// than clients can write meanwhile.
const HURRIED_COMMIT_ENTRIES: usize = 4_096;
const HURRIED_COMMIT_ROW_BYTES: usize = 1 << 20;

/// The other tasks of the thread get a turn after this many checks, or this many bytes of rows.
const CHECKS_PER_TURN: usize = 1_024;
const ROW_BYTES_PER_TURN: usize = 1 << 20;

/// The state of one sweep.
#[derive(Debug)]
pub struct Sweep {
    index: Arc<LocalIndex>,
    rest: KeyRange,
    stride: u64,
    start: SweepStart,
    seen: u64,
    stale: u64,
}

impl Sweep {
    /// Starts a sweep. If `is_thorough`, it checks all entries in any case.
    pub fn new(index: Arc<LocalIndex>, is_thorough: bool) -> Self {
        let start = index.counts.start_sweep();
        let is_thorough = index.needs_full_sweep.swap(false, Ordering::Relaxed) || is_thorough;
        let is_small = index.counts.entries() < SAMPLED_MIN;
        let sample_stride = SAMPLE_STRIDE.max((index.counts.entries() / SAMPLE_MAX) | 1);
        let stride = if is_thorough || is_small { 1 } else { sample_stride };
        Self { rest: entry::range(index.id()), index, stride, start, seen: 0, stale: 0 }
    }

    /// Starts a thorough sweep that ends at the entry which is the last one now. Writes of ascending
    /// values therefore cannot keep it running.
    pub fn of_existing(index: Arc<LocalIndex>, engine: &dyn Engine) -> Result<Self, EngineError> {
        let mut sweep = Self::new(index, true);
        if let Some((last, _)) = engine.rows(Family::Derived, &sweep.rest, Order::Reverse, 1)?.pop()
        {
            sweep.rest = sweep.rest.through(&last, Order::Forward);
        }
        Ok(sweep)
    }
}

impl ReplicaIndexes<'_> {
    /// Whether an index has so many stale entries that its sweep must not pause. A retired index is
    /// never swept, so it would stay urgent and keep the cleanup spinning.
    pub fn is_sweep_urgent(&self, index: &LocalIndex) -> bool {
        let stale_min =
            self.replica.piece_rows.map_or(URGENT_STALE_MIN, |_| URGENT_STALE_MIN_SIMULATED);
        !index.is_retired() && index.counts.is_mostly_stale(stale_min)
    }

    /// Checks the next entries of a sweep. Returns `false` when the sweep has ended. After an error,
    /// the next call checks the same entries again.
    pub async fn sweep_piece(&self, sweep: &mut Sweep) -> Result<bool, IndexError> {
        let is_hurried = self.is_sweep_urgent(&sweep.index);
        let count = if is_hurried { HURRIED_PIECE_ENTRIES } else { PIECE_ENTRIES };
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut seen = sweep.seen;
        let mut last = None;
        self.replica.engine.scan_once(
            Family::Derived,
            &sweep.rest,
            Order::Forward,
            &mut |key, _| {
                seen += 1;
                if seen.is_multiple_of(sweep.stride) {
                    bytes += key.len();
                    entries.push(Bytes::copy_from_slice(key));
                }
                if !is_hurried {
                    yield_between_rows();
                }
                let is_at_limit = seen - sweep.seen >= HURRIED_PIECE_ENTRIES as u64;
                if entries.len() < count && bytes < PIECE_ENTRY_BYTES_MAX && !is_at_limit {
                    return ControlFlow::Continue(());
                }
                last = Some(Bytes::copy_from_slice(key));
                ControlFlow::Break(())
            },
        )?;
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
        index.counts.recount(sweep.start, sweep.seen - sweep.stale);
        if sweep.stride > 1 && sweep.stale * sweep.stride * STALE_DIVISOR > sweep.seen {
            *sweep = Sweep::new(index, true);
            return Ok(true);
        }
        index.counts.end_sweep(sweep.start);
        if sweep.stale * STALE_DIVISOR > sweep.seen {
            // Searches would have to step over the deleted entries.
            self.replica.garbage.add_emptied(Family::Derived, entry::range(index.id()));
        }
        let name = index.definition.index.name();
        tracing::debug!(index = name, sweep.seen, sweep.stale, is_hurried, "swept the index");
        let progress = Progress { cursor: None, entries: index.counts.entries() };
        // The count is only an estimate for the next start, so a failure needs no retry.
        _ = self.replica.commits.commit(BuildIndex { index, entries: Vec::new(), progress }).await;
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
        let check = RowCheck::new(index, |key| self.replica.engine.get_stored(Family::Rows, key));
        let mut check = check.with_faults(self.replica.faults);
        // Only the searches of a clogged index find more entries than a piece has.
        let is_hurried = self.is_sweep_urgent(index) || entries.len() > PIECE_ENTRIES;
        let (stale_max, row_bytes_max) = if is_hurried {
            (HURRIED_COMMIT_ENTRIES, HURRIED_COMMIT_ROW_BYTES)
        } else {
            (self.replica.piece_rows(REMOVE_COST), COMMIT_ROW_BYTES)
        };
        let mut stale = Vec::new();
        let mut row_bytes = 0;
        let mut count = 0;
        let mut turn_end = ROW_BYTES_PER_TURN;
        for (number, entry) in (1_usize..).zip(entries) {
            if number.is_multiple_of(CHECKS_PER_TURN) || check.read_bytes() >= turn_end {
                turn_end = check.read_bytes() + ROW_BYTES_PER_TURN;
                tokio::task::yield_now().await;
            }
            if !is_hurried {
                yield_between_rows();
            }
            let before = check.read_bytes();
            if check.replacements(&entry).is_none() {
                continue;
            }
            // The entries of one row stay together, because the commit loop reads it once for them.
            let is_full = stale.len() >= stale_max || row_bytes >= row_bytes_max;
            if is_full && stale.last().map(tail) != Some(tail(&entry)) {
                count += self.delete_stale(index, std::mem::take(&mut stale)).await?;
                row_bytes = 0;
            }
            stale.push(entry);
            row_bytes += check.read_bytes() - before;
        }
        Ok(count + self.delete_stale(index, stale).await?)
    }

    async fn delete_stale(
        &self,
        index: &Arc<LocalIndex>,
        entries: Vec<Bytes>,
    ) -> Result<u64, IndexError> {
        if entries.is_empty() {
            return Ok(0);
        }
        let removed =
            self.replica.commits.commit(CleanIndex { index: Arc::clone(index), entries }).await?;
        index.counts.add_removed(removed);
        Ok(removed)
    }
}
