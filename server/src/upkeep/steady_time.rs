//! A wall time that follows a jump of the clock only slowly, for jobs that delete by age.

use tokio::time::Instant;

use crate::clock::Clock;

/// The wall time, limited to twice the speed of the monotonic clock.
pub(super) struct SteadyTime {
    skipped_us: i64,
    wall_us: i64,
    at: Instant,
}

impl SteadyTime {
    pub(super) fn new(clock: &dyn Clock) -> Self {
        // In this order, the wall time includes every skip that is counted.
        Self { skipped_us: clock.skipped_us(), wall_us: clock.wall_us(), at: clock.now() }
    }

    /// Reads the clock, and returns the time.
    pub(super) fn advance(&mut self, clock: &dyn Clock) -> i64 {
        let Self { skipped_us, wall_us, at } = Self::new(clock);
        let elapsed_us = (at.saturating_duration_since(self.at) * 2).as_micros();
        let limit = self.wall_us.saturating_add(elapsed_us.try_into().unwrap_or(i64::MAX));
        let limit = limit.saturating_add(skipped_us - self.skipped_us);
        // A clock that is set back must not hold the time back once it has been corrected.
        *self = Self { skipped_us, wall_us: wall_us.clamp(self.wall_us, limit), at };
        self.wall_us.min(wall_us)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::clock::ManualClock;

    #[test]
    fn a_brief_jump_of_the_wall_clock_moves_the_time_only_by_its_duration() {
        let clock = ManualClock::default();
        let mut time = SteadyTime::new(&clock);
        let times = [10, i64::MAX, 30, -999, 50].map(|wall_us| {
            clock.advance(Duration::from_micros(10));
            clock.set_wall_us(wall_us);
            time.advance(&clock)
        });
        assert_eq!(times, [10, 30, 30, -999, 50]);
    }
}
