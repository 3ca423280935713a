//! The clock of unit tests.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Clock, SystemClock};

/// A clock on which time passes only when the test says so. Its wall clock begins at 0.
#[derive(Debug)]
pub(crate) struct ManualClock {
    started: Instant,
    follows_tokio: bool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    advanced: Duration,
    cpu_time: Duration,
    wall_offset_us: i64,
}

impl Default for ManualClock {
    fn default() -> Self {
        Self { started: SystemClock.now(), follows_tokio: false, state: Mutex::default() }
    }
}

impl ManualClock {
    /// Creates a clock that also advances with the paused clock of the test's runtime.
    pub(crate) fn following_tokio() -> Self {
        Self { follows_tokio: true, ..Self::default() }
    }

    /// Advances the monotonic clock and the wall clock.
    pub(crate) fn advance(&self, by: Duration) {
        self.state.lock().advanced += by;
    }

    /// Advances only the CPU time.
    pub(crate) fn use_cpu(&self, time: Duration) {
        self.state.lock().cpu_time += time;
    }

    /// Makes only the wall clock jump.
    pub(crate) fn set_wall_us(&self, wall_us: i64) {
        let offset_us = wall_us - self.elapsed_us();
        self.state.lock().wall_offset_us = offset_us;
    }

    fn elapsed_us(&self) -> i64 {
        (self.now() - self.started).as_micros().try_into().unwrap()
    }
}

impl Clock for ManualClock {
    fn wall_us(&self) -> i64 {
        self.elapsed_us() + self.state.lock().wall_offset_us
    }

    fn now(&self) -> Instant {
        let base = if self.follows_tokio { SystemClock.now() } else { self.started };
        base + self.state.lock().advanced
    }

    fn thread_cpu_time(&self) -> Duration {
        self.state.lock().cpu_time
    }
}
