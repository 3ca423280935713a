//! Limits the rate of progress messages.

use std::time::{Duration, Instant};

use shell::common::clock;
use shell::common::screen::note;

/// How often progress is printed.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Prints a message if the last one is old enough.
pub(super) struct Throttle {
    printed_at: Instant,
}

impl Throttle {
    pub(super) fn new() -> Self {
        Self { printed_at: clock::now() }
    }

    pub(super) fn tell(&mut self, what: impl FnOnce() -> String) {
        if self.printed_at.elapsed() >= PROGRESS_INTERVAL {
            self.printed_at = clock::now();
            note(&what());
        }
    }
}
