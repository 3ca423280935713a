//! A wall time that follows a jump of the clock only slowly, for jobs that delete by age.

use tokio::time::Instant;

/// The wall time, limited to twice the speed of the monotonic clock.
pub(super) struct SteadyTime {
    wall_us: i64,
    at: Instant,
}

impl SteadyTime {
    pub(super) fn new(wall_us: i64, at: Instant) -> Self {
        Self { wall_us, at }
    }

    /// Returns the time, given the readings of both clocks.
    pub(super) fn advance(&mut self, wall_us: i64, now: Instant) -> i64 {
        let elapsed_us = (now.saturating_duration_since(self.at) * 2).as_micros();
        let limit = self.wall_us.saturating_add(elapsed_us.try_into().unwrap_or(i64::MAX));
        // A clock that is set back must not hold the time back once it has been corrected.
        *self = Self { wall_us: wall_us.clamp(self.wall_us, limit), at: now };
        self.wall_us.min(wall_us)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::clock::{Clock, SystemClock};

    #[test]
    fn a_brief_jump_of_the_wall_clock_moves_the_time_only_by_its_duration() {
        let start = SystemClock.now();
        let mut time = SteadyTime { wall_us: 0, at: start };
        let readings = [(10, 10), (20, i64::MAX), (30, 30), (40, -999), (50, 50)];
        let times =
            readings.map(|(at, wall)| time.advance(wall, start + Duration::from_micros(at)));
        assert_eq!(times, [10, 30, 30, -999, 50]);
    }
}
