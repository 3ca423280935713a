//! The write clock: the hybrid logical clock of Kulkarni et al., *Logical Physical Clocks* (2014),
//! with the logical part folded into the microseconds.
//!
//! Invariants:
//! - A timestamp is never behind the wall clock, whatever the state of the disk.
//! - Timestamps strictly increase, unless they are far ahead of the wall clock and most members.
//!   The wall clock was then wrong and has been corrected, so they return to it.
//!
//! `store/records/clock_bound` keeps timestamps rising across restarts.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Clock;
use crate::durations::micros;
use crate::faults::{Faults, plant};

/// How far ahead of the current time a new clock bound is set, in microseconds.
pub const LEASE_US: i64 = 4_000_000;

/// A write clock that is at most this far ahead waits for the wall clock to catch up.
const AHEAD_MAX_US: i64 = 5_000_000;

/// Another node's wall clock. A step of this node's wall clock does not outdate the reading.
#[derive(Debug, Clone, Copy)]
pub struct ClockReading {
    /// The time of that wall clock.
    pub wall_us: i64,
    /// The same instant on this node's monotonic clock.
    pub at: Instant,
}

impl ClockReading {
    /// Extrapolates the wall clock to `now`.
    pub fn wall_us_at(self, now: Instant) -> i64 {
        self.wall_us.saturating_add_unsigned(micros(now.saturating_duration_since(self.at)))
    }
}

/// Issues write timestamps in microseconds since the Unix epoch.
#[derive(Debug)]
pub struct HybridClock {
    clock: Arc<dyn Clock>,
    last_us: AtomicI64,
    bound_us: AtomicI64,
    majority: Mutex<Option<ClockReading>>,
    faults: Faults,
}

impl HybridClock {
    /// Creates a clock that continues after `floor_us`. `bound_us` is the bound on disk.
    pub fn new(clock: Arc<dyn Clock>, floor_us: i64, bound_us: i64) -> Self {
        Self {
            clock,
            last_us: floor_us.into(),
            bound_us: bound_us.into(),
            majority: Mutex::default(),
            faults: Faults::NONE,
        }
    }

    /// Sets the planted bugs.
    #[must_use]
    pub fn with_faults(self, faults: Faults) -> Self {
        Self { faults, ..self }
    }

    /// Returns the next write timestamp.
    pub fn tick_us(&self) -> i64 {
        let mut wall_us = self.follow_wall_clock();
        plant!(self.faults, FreezeTimestamps, {
            wall_us = wall_us.min(self.bound_us.load(Ordering::Acquire));
        });
        let next = |last_us: i64| wall_us.max(last_us.saturating_add(1));
        match self.last_us.fetch_update(Ordering::AcqRel, Ordering::Acquire, |it| Some(next(it))) {
            Ok(last_us) | Err(last_us) => next(last_us),
        }
    }

    /// Returns the next bound to persist, or `None` while the bound is between half a lease and one
    /// lease ahead. A bound that is further ahead would undo a correction at the next start.
    pub fn wanted_bound_us(&self) -> Option<i64> {
        let now_us = self.follow_wall_clock().max(self.last_us.load(Ordering::Acquire));
        let left_us = self.bound_us.load(Ordering::Acquire).saturating_sub(now_us);
        (!(LEASE_US / 2..=LEASE_US).contains(&left_us)).then_some(now_us.saturating_add(LEASE_US))
    }

    /// Records the bound that is now on disk.
    pub fn note_bound(&self, bound_us: i64) {
        self.bound_us.store(bound_us, Ordering::Release);
    }

    /// Records a clock that enough peers do not exceed to form a majority with this node.
    pub fn note_majority(&self, majority: Option<ClockReading>) {
        *self.majority.lock() = majority;
    }

    /// Reads the wall clock, and sets the write clock back to it if it has been corrected.
    fn follow_wall_clock(&self) -> i64 {
        // In this order, a delay of the thread does not look like a step back.
        let last_us = self.last_us.load(Ordering::Acquire);
        let wall_us = self.clock.wall_us();
        if is_far_ahead(last_us, wall_us) { self.return_if_corrected() } else { wall_us }
    }

    /// Returns the wall time.
    #[cold]
    fn return_if_corrected(&self) -> i64 {
        // The lock lets only one thread set the clock back.
        let majority = self.majority.lock();
        let last_us = self.last_us.load(Ordering::Acquire);
        let wall_us = self.clock.wall_us();
        let mut majority_us = majority.map_or(i64::MAX, |it| it.wall_us_at(self.clock.now()));
        plant!(self.faults, StayAhead, majority_us = i64::MAX);
        plant!(self.faults, ReturnWithoutMajority, majority_us = wall_us);
        if is_far_ahead(last_us, wall_us.max(majority_us)) {
            self.last_us.store(wall_us, Ordering::Release);
            tracing::warn!(
                ahead_s = last_us.saturating_sub(wall_us) / 1_000_000,
                "the write clock was ahead and has returned to the wall clock: in lww tables, \
                 writes with its earlier timestamps win until that time has passed"
            );
        }
        wall_us
    }
}

fn is_far_ahead(time_us: i64, other_us: i64) -> bool {
    time_us.saturating_sub(other_us) > AHEAD_MAX_US
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::ManualClock;

    const HOUR_US: i64 = 3_600_000_000;

    fn clock(floor_us: i64) -> (Arc<ManualClock>, HybridClock) {
        let wall = Arc::new(ManualClock::default());
        (Arc::clone(&wall), HybridClock::new(wall, floor_us, LEASE_US))
    }

    #[test]
    fn timestamps_follow_the_wall_clock_past_the_bound_and_rise_while_it_is_behind() {
        let (wall, hybrid) = clock(500);
        assert_eq!([hybrid.tick_us(), hybrid.tick_us()], [501, 502]);
        wall.set_wall_us(HOUR_US);
        assert_eq!([hybrid.tick_us(), hybrid.tick_us()], [HOUR_US, HOUR_US + 1]);
        wall.set_wall_us(50);
        assert_eq!(hybrid.tick_us(), HOUR_US + 2);
    }

    #[test]
    fn timestamps_return_only_if_they_are_far_ahead_of_the_wall_clock_and_the_majority() {
        let near_us = HOUR_US - AHEAD_MAX_US;
        for (wall_us, majority_us, next_us) in [
            (near_us - 1, near_us - 1, near_us),
            (near_us, 0, HOUR_US + 1),
            (0, near_us, HOUR_US + 1),
        ] {
            let (wall, hybrid) = clock(HOUR_US);
            wall.set_wall_us(wall_us);
            hybrid.note_majority(Some(ClockReading { wall_us: majority_us, at: wall.now() }));
            assert_eq!(hybrid.tick_us(), next_us);
        }
    }

    #[test]
    fn a_lease_is_renewed_when_half_of_it_is_left() {
        let (wall, hybrid) = clock(0);
        wall.set_wall_us(LEASE_US / 2);
        assert_eq!(hybrid.wanted_bound_us(), None);
        wall.set_wall_us(LEASE_US / 2 + 1);
        assert_eq!(hybrid.wanted_bound_us(), Some(LEASE_US / 2 + 1 + LEASE_US));
    }

    #[test]
    fn timestamps_are_unique_across_threads_also_during_a_return() {
        let (wall, hybrid) = clock(HOUR_US);
        hybrid.note_majority(Some(ClockReading { wall_us: 0, at: wall.now() }));
        let mut times: Vec<i64> = std::thread::scope(|scope| {
            let ticks = || (0..1_000).map(|_| hybrid.tick_us()).collect::<Vec<_>>();
            let threads: Vec<_> = (0..4).map(|_| scope.spawn(ticks)).collect();
            threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        });
        times.sort_unstable();
        assert!(times.into_iter().eq(1..=4_000));
    }
}
