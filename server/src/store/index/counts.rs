//! Estimates how many entries an index has, and how many of them are stale.
//!
//! A write does not read the row that it replaces. It therefore cannot tell whether its entry is
//! new, or whether it makes another one stale. The estimates assume both, and a sweep corrects them.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// The estimates of one index.
#[derive(Debug, Default)]
pub struct EntryCounts {
    /// The number at the last sweep, plus the entries written and minus those deleted since.
    entries: AtomicU64,
    /// The entries that were written since the node started.
    written: AtomicU64,
    /// The entries that changes of rows may have made stale since then.
    outdated: AtomicU64,
    /// The part of `outdated` that was deleted or found to be current.
    resolved: AtomicU64,
    /// The stale entries that were deleted since the node started.
    removed: AtomicU64,
    is_sweep_requested: AtomicBool,
}

/// The counts at the start of a sweep.
#[derive(Debug, Clone, Copy)]
pub struct SweepStart {
    written: u64,
    outdated: u64,
}

impl EntryCounts {
    /// Starts with the stored number of entries.
    pub fn new(entries: u64) -> Self {
        Self { entries: entries.into(), ..Self::default() }
    }

    /// The estimated number of entries.
    pub fn entries(&self) -> u64 {
        self.entries.load(Relaxed)
    }

    /// The number of stale entries that were deleted since the node started.
    pub fn removed(&self) -> u64 {
        self.removed.load(Relaxed)
    }

    /// Counts written entries.
    pub fn add_written(&self, count: u64) {
        self.entries.fetch_add(count, Relaxed);
        self.written.fetch_add(count, Relaxed);
    }

    /// Counts entries that may have become stale.
    pub fn add_outdated(&self, count: u64) {
        self.outdated.fetch_add(count, Relaxed);
    }

    /// Counts deleted entries. After a restart, there can be more of them than were estimated.
    pub fn add_removed(&self, count: u64) {
        self.removed.fetch_add(count, Relaxed);
        self.resolved.fetch_add(count.min(self.stale()), Relaxed);
        self.entries.update(Relaxed, Relaxed, |entries| entries.saturating_sub(count));
    }

    /// Makes a sweep due, because an unknown number of entries may be stale.
    pub fn request_sweep(&self) {
        self.is_sweep_requested.store(true, Relaxed);
    }

    /// Whether a sweep was requested, or a third of the entries may be stale.
    pub fn is_sweep_due(&self) -> bool {
        self.is_sweep_requested.load(Relaxed) || 3 * self.stale() > self.entries()
    }

    /// Whether at least `stale_min` entries may be stale, and more than half of all.
    pub fn is_mostly_stale(&self, stale_min: u64) -> bool {
        self.stale() >= stale_min && 2 * self.stale() > self.entries()
    }

    /// Records the start of a sweep.
    pub fn start_sweep(&self) -> SweepStart {
        self.is_sweep_requested.store(false, Relaxed);
        SweepStart { written: self.written.load(Relaxed), outdated: self.outdated.load(Relaxed) }
    }

    /// Corrects the number of entries after a pass that has seen and kept `kept` of them. The pass
    /// has seen an unknown part of the entries that were written meanwhile.
    pub fn recount(&self, start: SweepStart, kept: u64) {
        let most = kept + self.written.load(Relaxed) - start.written;
        self.entries.update(Relaxed, Relaxed, |entries| entries.clamp(kept, most));
    }

    /// Records the end of a sweep. Only the changes since its start may have left stale entries.
    pub fn end_sweep(&self, start: SweepStart) {
        self.resolved.store(start.outdated, Relaxed);
    }

    fn stale(&self) -> u64 {
        self.outdated.load(Relaxed).saturating_sub(self.resolved.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overwrite(counts: &EntryCounts, rows: u64) -> (bool, bool) {
        counts.add_written(rows);
        counts.add_outdated(rows);
        (counts.is_sweep_due(), counts.is_mostly_stale(4_096))
    }

    #[test]
    fn a_sweep_is_urgent_while_half_of_the_entries_may_be_stale() {
        let counts = EntryCounts::new(100_000);
        assert_eq!(overwrite(&counts, 50_000), (false, false));
        assert_eq!(overwrite(&counts, 50_000), (true, false));
        let start = counts.start_sweep();
        assert_eq!(overwrite(&counts, 70_000), (true, true));
        counts.add_removed(120_000);
        assert!(!counts.is_mostly_stale(4_096));
        counts.recount(start, 120_000);
        counts.end_sweep(start);
        assert_eq!((counts.entries(), counts.stale()), (150_000, 70_000));
    }

    #[test]
    fn a_requested_sweep_is_not_urgent_and_corrects_the_estimate_both_ways() {
        for stored in [0, 900_000] {
            let counts = EntryCounts::new(stored);
            counts.request_sweep();
            assert_eq!(overwrite(&counts, 0), (true, false));
            let start = counts.start_sweep();
            counts.add_removed(7);
            counts.recount(start, 50_000);
            counts.end_sweep(start);
            assert_eq!((counts.entries(), counts.is_sweep_due()), (50_000, false));
        }
    }
}
