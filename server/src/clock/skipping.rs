//! A wall clock that a test advances from outside the process, instead of sleeping.
//!
//! A file holds the skipped milliseconds as a decimal number. All nodes of a test read that file
//! whenever they read the time. So their clocks advance at the same instant, and stay ahead after a
//! restart. The monotonic clock does not advance, so no deadline expires.

use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::{Clock, SystemClock};

/// The operating system's clocks, plus the time in `testing.clock_file`.
#[derive(Debug)]
pub(crate) struct SkippingClock {
    file: PathBuf,
    /// The highest value so far, because the file may be missing or half written.
    skipped_us: AtomicI64,
}

impl SkippingClock {
    pub(crate) fn new(file: PathBuf) -> Self {
        Self { file, skipped_us: AtomicI64::new(0) }
    }
}

impl Clock for SkippingClock {
    fn wall_us(&self) -> i64 {
        self.skipped_us().saturating_add(SystemClock.wall_us())
    }

    fn now(&self) -> Instant {
        SystemClock.now()
    }

    fn thread_cpu_time(&self) -> Duration {
        SystemClock.thread_cpu_time()
    }

    fn skipped_us(&self) -> i64 {
        let text = std::fs::read_to_string(&self.file).unwrap_or_default();
        let read_us = text.trim().parse().unwrap_or(0_i64).saturating_mul(1_000);
        self.skipped_us.fetch_max(read_us, Ordering::Relaxed).max(read_us)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::clock::{HybridClock, LEASE_US};

    #[test]
    fn write_timestamps_follow_a_skip_at_once_and_the_clock_never_returns() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let clock = Arc::new(SkippingClock::new(file.path().into()));
        let start_us = clock.wall_us();
        let hybrid = HybridClock::new(clock.clone(), 0, start_us + LEASE_US);
        std::fs::write(&file, "3600000").unwrap();
        assert!(hybrid.tick_us() >= start_us + 3_600_000_000);
        drop(file);
        assert_eq!(clock.skipped_us(), 3_600_000_000);
    }
}
