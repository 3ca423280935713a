//! Decides how many batches are in flight to one target, like TCP's congestion window.

use std::time::Duration;

use super::batch::BATCH_BYTES;

/// The most batches in flight, to one target and to all together. It is half of the disk pool.
pub(super) const BATCHES_MAX: usize = 32;

/// A slower response shows that the batches only wait in a queue.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);

/// A timely response widens the window by this many batches.
const GROWTH: usize = 7;

/// The first pass begins with this many batches. Later ones begin with one, so a target that refuses
/// its rows costs few reads.
const FIRST_SIZE: usize = 8;

pub(super) struct Window {
    pub(super) size: usize,
    size_max: usize,
}

impl Window {
    /// A full window has at most half a second of `rate`, which is in bytes per second.
    pub(super) fn new(rate: u64, is_first_pass: bool) -> Self {
        let batches = usize::try_from(rate / 2).unwrap_or(usize::MAX) / BATCH_BYTES;
        let size_max = batches.clamp(1, BATCHES_MAX);
        Self { size: if is_first_pass { FIRST_SIZE.min(size_max) } else { 1 }, size_max }
    }

    pub(super) fn adapt(&mut self, round_trip: Duration) {
        let size = if round_trip > ROUND_TRIP_MAX { self.size / 2 } else { self.size + GROWTH };
        self.size = size.clamp(1, self.size_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_round_trips_within_the_rate() {
        let sizes = |rate| {
            let mut window = Window::new(rate, false);
            [0, 0, 0, 0, 0, 3, 3].map(|seconds| {
                window.adapt(Duration::from_secs(seconds));
                window.size
            })
        };
        assert_eq!(sizes(64 << 20), [8, 15, 22, 29, 32, 16, 8]);
        assert_eq!(sizes(1 << 20), [2, 2, 2, 2, 2, 1, 1]);
        assert_eq!(sizes(0), [1; 7]);
        assert_eq!([64 << 20, 1 << 20].map(|rate| Window::new(rate, true).size), [8, 2]);
    }
}
