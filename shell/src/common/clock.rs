//! Reads the clocks, and formats durations.

use std::fmt;
use std::time::{Duration, Instant};

/// The monotonic clock.
#[expect(clippy::disallowed_methods, reason = "the shell reports how long statements take")]
pub fn now() -> Instant {
    Instant::now()
}

/// Returns the time since the Unix epoch.
#[expect(clippy::disallowed_methods, reason = "the shell reads the time here")]
pub fn wall_time() -> Duration {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default()
}

/// Returns microseconds since the Unix epoch, the unit of write timestamps.
pub fn wall_us() -> i64 {
    i64::try_from(wall_time().as_micros()).unwrap_or(i64::MAX)
}

/// Displays a duration in milliseconds or seconds, with a precision that suits its size.
pub(crate) struct HumanDuration(pub(crate) Duration);

impl fmt::Display for HumanDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.0.as_secs_f64() * 1_000.0;
        match ms {
            ..100.0 => write!(f, "{ms:.1} ms"),
            ..10_000.0 => write!(f, "{ms:.0} ms"),
            _ => write!(f, "{:.1} s", ms / 1_000.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_spelled_in_the_unit_that_fits() {
        for (us, spelled) in
            [(1_234, "1.2 ms"), (123_456, "123 ms"), (12_345_678, "12.3 s"), (0, "0.0 ms")]
        {
            assert_eq!(HumanDuration(Duration::from_micros(us)).to_string(), spelled);
        }
    }
}
