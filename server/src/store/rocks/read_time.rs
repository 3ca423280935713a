//! Detects a slow disk from the time that reads of rows take.
//!
//! A block that RocksDB has not cached is often in the operating system's page cache. Reading it
//! from there is cheaper than handing the read to another thread, so only the time tells whether
//! that is worthwhile.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::clock::Stopwatch;
use crate::store::engine::{Family, Tier, Visitor};

/// The disk is slow if the mean read takes longer. A read from the page cache takes about half.
const SLOW: Duration = Duration::from_micros(75);

/// Longer reads count as this long, so that one preempted thread does not make the disk slow.
const SAMPLE_MAX: Duration = Duration::from_millis(4);

/// A scan counts as one read for each block of this size.
const BLOCK_BYTES: usize = 4 << 10;

/// The mean covers about this many reads.
const WINDOW: u64 = 128;

/// An exponential moving average of the reads that were allowed to use the disk.
#[derive(Debug, Default)]
pub(super) struct ReadTime {
    /// [`WINDOW`] times the mean. Concurrent reads may overwrite each other's samples.
    sum_ns: AtomicU64,
}

impl ReadTime {
    pub(super) fn measure_get<T>(&self, tier: Tier, family: Family, read: impl FnOnce() -> T) -> T {
        if tier == Tier::Cache || family != Family::Rows {
            return read();
        }
        let stopwatch = Stopwatch::start();
        let found = read();
        self.note(stopwatch.elapsed());
        found
    }

    /// Runs `scan` with `visit`, and records its mean time per block.
    pub(super) fn measure_scan<T>(
        &self,
        tier: Tier,
        family: Family,
        visit: &mut Visitor<'_>,
        scan: impl FnOnce(&mut Visitor<'_>) -> T,
    ) -> T {
        if tier == Tier::Cache || family != Family::Rows {
            return scan(visit);
        }
        let (stopwatch, mut bytes) = (Stopwatch::start(), 0);
        let scanned = scan(&mut |key, value| {
            bytes += key.len() + value.len();
            visit(key, value)
        });
        let blocks = u32::try_from(bytes / BLOCK_BYTES + 1).unwrap_or(u32::MAX);
        self.note(stopwatch.elapsed() / blocks);
        scanned
    }

    pub(super) fn is_slow(&self) -> bool {
        Duration::from_nanos(self.sum_ns.load(Ordering::Relaxed) / WINDOW) > SLOW
    }

    pub(super) fn note(&self, took: Duration) {
        let sum_ns = self.sum_ns.load(Ordering::Relaxed);
        let sample_ns = u64::from(took.min(SAMPLE_MAX).subsec_nanos());
        self.sum_ns.store(sum_ns - sum_ns / WINDOW + sample_ns, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_while_its_reads_are_and_not_after_one_stall() {
        let time = ReadTime::default();
        let read = |count, us| (0..count).for_each(|_| time.note(Duration::from_micros(us)));
        read(1_000, 30);
        read(1, 2_000_000);
        assert!(!time.is_slow());
        read(10, 1_000);
        assert!(time.is_slow());
        read(200, 30);
        assert!(!time.is_slow());
    }
}
