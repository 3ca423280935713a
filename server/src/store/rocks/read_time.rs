//! Detects a slow disk from the time that reads of rows wait for it.
//!
//! A block that RocksDB has not cached is often in the operating system's page cache. Reading it
//! from there is cheaper than handing the read to another thread, so only the time tells whether
//! that is worthwhile.
//!
//! A read counts only if its thread has slept. On a saturated machine reads are also slow because
//! their thread is preempted, and more threads would make that worse.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};

use crate::clock::Stopwatch;
use crate::store::engine::{Family, Tier, Visitor};

/// The disk is slow if the mean read waits longer.
const SLOW: Duration = Duration::from_micros(75);

/// Longer reads count as this long, so that one stall does not make the disk slow.
const SAMPLE_MAX: Duration = Duration::from_millis(4);

/// A scan counts as one read for each block of this size.
const BLOCK_BYTES: usize = 4 << 10;

/// One read in this many is measured, because that takes two system calls.
const SAMPLED_ONE_IN: u64 = 4;

/// The mean covers about this many measured reads.
const WINDOW: u64 = 128;

/// An exponential moving average of the reads that were allowed to use the disk.
#[derive(Debug, Default)]
pub(super) struct ReadTime {
    /// [`WINDOW`] times the mean. Concurrent reads may overwrite each other's samples.
    sum_ns: AtomicU64,
    reads: AtomicU64,
}

/// A read that is being measured.
struct Sample {
    stopwatch: Stopwatch,
    sleeps: i64,
}

impl ReadTime {
    pub(super) fn measure_get<T>(&self, tier: Tier, family: Family, read: impl FnOnce() -> T) -> T {
        let Some(sample) = self.sample(tier, family) else { return read() };
        let found = read();
        self.note(sample.waited());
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
        let Some(sample) = self.sample(tier, family) else { return scan(visit) };
        let mut bytes = 0;
        let scanned = scan(&mut |key, value| {
            bytes += key.len() + value.len();
            visit(key, value)
        });
        let blocks = u32::try_from(bytes / BLOCK_BYTES + 1).unwrap_or(u32::MAX);
        self.note(sample.waited() / blocks);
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

    fn sample(&self, tier: Tier, family: Family) -> Option<Sample> {
        let is_sampled = tier == Tier::Disk
            && family == Family::Rows
            && self.reads.fetch_add(1, Ordering::Relaxed).is_multiple_of(SAMPLED_ONE_IN);
        is_sampled.then(|| Sample { sleeps: sleeps(), stopwatch: Stopwatch::start() })
    }
}

impl Sample {
    /// Returns the duration of the read if its thread has slept, and otherwise zero.
    fn waited(self) -> Duration {
        let took = self.stopwatch.elapsed();
        if took > SLOW && sleeps() > self.sleeps { took } else { Duration::ZERO }
    }
}

/// The number of times that this thread has blocked.
fn sleeps() -> i64 {
    getrusage(UsageWho::RUSAGE_THREAD).map_or(0, |usage| usage.voluntary_context_switches())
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

    #[test]
    fn reads_that_sleep_make_the_disk_slow_and_reads_that_compute_do_not() {
        let time = ReadTime::default();
        let long = Duration::from_millis(1);
        let read = |read: &dyn Fn()| {
            (0..100).for_each(|_| time.measure_get(Tier::Disk, Family::Rows, read));
        };
        read(&|| {
            let stopwatch = Stopwatch::start();
            while stopwatch.elapsed() < long {}
        });
        assert!(!time.is_slow());
        read(&|| std::thread::sleep(long));
        assert!(time.is_slow());
    }
}
