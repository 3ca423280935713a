//! The only module that reads the time or a source of randomness.
//!
//! The rest of the server receives a [`Clock`] and a [`Random`]. This lets the simulation run whole
//! nodes with one virtual clock and one seed, and lets a test make a clock jump.
//!
//! Invariant: the timestamps of a [`HybridClock`] strictly increase, even if the wall clock goes
//! back or the node restarts (`store/records/clock_bound` describes one exception). It is the
//! hybrid logical clock of Kulkarni et al., *Logical Physical Clocks* (2014), with the logical part
//! folded into the microseconds.

#[cfg(test)]
mod manual;
#[cfg(feature = "faults")]
mod skipping;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::Notify;
use tokio::time::Instant;

#[cfg(test)]
pub(crate) use manual::ManualClock;
#[cfg(feature = "faults")]
pub(crate) use skipping::SkippingClock;

/// A node's source of time.
pub trait Clock: Send + Sync + fmt::Debug + 'static {
    /// The wall clock, in microseconds since the Unix epoch. It may go backwards.
    fn wall_us(&self) -> i64;

    /// The monotonic clock, for deadlines.
    fn now(&self) -> Instant;

    /// The CPU time of the calling thread, which paces background work. Simulated work takes none.
    fn thread_cpu_time(&self) -> Duration {
        Duration::ZERO
    }

    /// The part of the wall clock that a test has skipped. It counts as time that has passed, so
    /// the guards against a jumping clock leave it out.
    fn skipped_us(&self) -> i64 {
        0
    }
}

/// The operating system's clocks.
#[derive(Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "this is the one reader of the wall clock")]
    fn wall_us(&self) -> i64 {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        i64::try_from(since_epoch.as_micros()).unwrap_or(i64::MAX)
    }

    #[expect(clippy::disallowed_methods, reason = "this is the one reader of the monotonic clock")]
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn thread_cpu_time(&self) -> Duration {
        let taken = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        Duration::try_from(taken).unwrap_or_default()
    }
}

/// Measures real elapsed time for metrics and logs. It is for code that runs only on a real disk
/// and so needs no simulated clock. No behavior may depend on it.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch(std::time::Instant);

impl Stopwatch {
    /// Starts the stopwatch.
    #[expect(clippy::disallowed_methods, reason = "this is a reader of the monotonic clock")]
    pub fn start() -> Self {
        Self(std::time::Instant::now())
    }

    /// Returns the time since the start.
    pub fn elapsed(self) -> Duration {
        self.0.elapsed()
    }
}

/// Returns the total CPU time that this process has used, for its metrics.
pub fn cpu_time() -> Duration {
    let taken = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::try_from(taken).unwrap_or_default()
}

/// How far ahead of the current time a new clock bound is set, in microseconds.
pub const LEASE_US: i64 = 4_000_000;

/// The last part of the lease, in which the clock counts up instead of following the wall clock.
/// This many timestamps remain available when a renewal is late.
const RESERVE_US: i64 = LEASE_US / 8;

/// Issues write timestamps in microseconds since the Unix epoch. They increase strictly, also
/// across restarts.
///
/// Timestamps stay below a persisted bound, which lets a restarting node detect that the wall clock
/// was set back (`store/records/clock_bound`). The bound is renewed in the background when half of
/// its lease is left. Writes never wait for a renewal. The wall clock can get too far ahead,
/// because it jumped or the disk is slow. The hybrid clock then counts up below the bound until the
/// renewal is on disk.
///
/// ```text
/// last issued ── follows the wall clock ──> bound - reserve ── counts up ──> bound
/// ```
///
/// The clock passes the bound only if `RESERVE_US` timestamps are issued while the disk completes
/// no sync. Timestamps beyond the bound could be issued again after a crash.
#[derive(Debug)]
pub struct HybridClock {
    clock: Arc<dyn Clock>,
    last_us: AtomicI64,
    bound_us: AtomicI64,
    held_back: Notify,
}

impl HybridClock {
    /// Creates a hybrid clock whose timestamps are all above `floor_us`. `bound_us` must be on
    /// disk.
    pub fn new(clock: Arc<dyn Clock>, floor_us: i64, bound_us: i64) -> Self {
        let (last_us, bound_us) = (AtomicI64::new(floor_us), AtomicI64::new(bound_us));
        Self { clock, last_us, bound_us, held_back: Notify::new() }
    }

    /// Returns the next write timestamp.
    pub fn tick_us(&self) -> i64 {
        let wall = self.clock.wall_us();
        let mut reach = self.bound_us.load(Ordering::Acquire).saturating_sub(RESERVE_US);
        if wall > reach {
            self.held_back.notify_one();
            reach = reach.saturating_add(self.clock.skipped_us());
        }
        let next = |last: i64| Some(wall.min(reach).max(last.saturating_add(1)));
        match self.last_us.fetch_update(Ordering::AcqRel, Ordering::Acquire, next) {
            Ok(last) | Err(last) => wall.min(reach).max(last.saturating_add(1)),
        }
    }

    /// Returns the next bound to persist, or `None` while at least half of the lease is left.
    pub fn wanted_bound_us(&self) -> Option<i64> {
        let now = self.clock.wall_us().max(self.last_us.load(Ordering::Acquire));
        let left = self.bound_us.load(Ordering::Acquire).saturating_sub(now);
        (left < LEASE_US / 2).then_some(now.saturating_add(LEASE_US))
    }

    /// Raises the bound. The new bound must already be on disk.
    pub fn raise_bound(&self, bound_us: i64) {
        self.bound_us.fetch_max(bound_us, Ordering::AcqRel);
    }

    /// Waits until the bound keeps a timestamp behind the wall clock.
    pub async fn wait_held_back(&self) {
        self.held_back.notified().await;
    }
}

/// A node's source of randomness, for ids, jitter and choices between equivalent peers.
#[derive(Clone)]
pub struct Random(Arc<Mutex<StdRng>>);

impl fmt::Debug for Random {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Random")
    }
}

impl Random {
    /// Creates a generator seeded by the operating system.
    pub fn system() -> Self {
        Self::from_rng(StdRng::from_rng(&mut rand::rng()))
    }

    /// Creates a deterministic generator from a seed.
    pub fn seeded(seed: u64) -> Self {
        Self::from_rng(StdRng::seed_from_u64(seed))
    }

    fn from_rng(rng: StdRng) -> Self {
        Self(Arc::new(Mutex::new(rng)))
    }

    /// Sixteen random bytes.
    pub fn next_u128(&self) -> u128 {
        let mut rng = self.0.lock();
        u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64())
    }

    /// A random key of 32 bytes.
    pub fn next_key(&self) -> [u8; 32] {
        let mut key = [0; 32];
        key[..16].copy_from_slice(&self.next_u128().to_be_bytes());
        key[16..].copy_from_slice(&self.next_u128().to_be_bytes());
        key
    }

    /// Eight random bytes.
    pub fn next_u64(&self) -> u64 {
        self.0.lock().next_u64()
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    pub fn below(&self, bound: usize) -> usize {
        let drawn = self.next_u64().checked_rem(bound as u64).unwrap_or(0);
        usize::try_from(drawn).expect("a number below a usize fits in a usize")
    }

    /// Returns a uniformly distributed duration between zero and `most`.
    pub fn up_to(&self, most: Duration) -> Duration {
        let nanos = u64::try_from(most.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(if nanos == 0 { 0 } else { self.next_u64() % nanos })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock(wall_us: i64, floor_us: i64, bound_us: i64) -> (Arc<ManualClock>, HybridClock) {
        let wall = Arc::new(ManualClock::default());
        wall.set_wall_us(wall_us);
        (Arc::clone(&wall), HybridClock::new(wall, floor_us, bound_us))
    }

    #[test]
    fn timestamps_increase_while_the_wall_clock_is_stopped_or_behind() {
        let (_, hybrid) = clock(100, 500, LEASE_US);
        assert_eq!([hybrid.tick_us(), hybrid.tick_us(), hybrid.tick_us()], [501, 502, 503]);
        let (wall, hybrid) = clock(100, 0, LEASE_US);
        assert_eq!([hybrid.tick_us(), hybrid.tick_us()], [100, 101]);
        wall.set_wall_us(50);
        assert_eq!(hybrid.tick_us(), 102);
    }

    #[test]
    fn a_wall_clock_that_jumped_ahead_is_followed_only_when_the_bound_is_on_disk() {
        let (wall, hybrid) = clock(100, 0, LEASE_US);
        assert_eq!(hybrid.wanted_bound_us(), None);
        wall.set_wall_us(3_600_000_000);
        let reach = LEASE_US - RESERVE_US;
        assert_eq!([hybrid.tick_us(), hybrid.tick_us()], [reach, reach + 1]);
        let bound = hybrid.wanted_bound_us().unwrap();
        assert_eq!(bound, 3_600_000_000 + LEASE_US);
        assert_eq!(hybrid.tick_us(), reach + 2, "a tick does not wait for the renewal");
        hybrid.raise_bound(bound);
        assert_eq!((hybrid.tick_us(), hybrid.wanted_bound_us()), (3_600_000_000, None));
        hybrid.raise_bound(bound - 1);
        assert_eq!(hybrid.bound_us.load(Ordering::Relaxed), bound, "a bound never goes back");
    }

    #[test]
    fn a_lease_is_renewed_when_half_of_it_is_left() {
        let (wall, hybrid) = clock(0, 0, LEASE_US);
        wall.set_wall_us(LEASE_US / 2);
        assert_eq!(hybrid.wanted_bound_us(), None);
        wall.set_wall_us(LEASE_US / 2 + 1);
        assert_eq!(hybrid.wanted_bound_us(), Some(LEASE_US / 2 + 1 + LEASE_US));
    }

    #[test]
    fn a_hundred_thousand_writes_during_a_stall_of_the_disk_stay_below_the_bound() {
        let (wall, hybrid) = clock(LEASE_US - 1, 0, LEASE_US);
        let mut last = 0;
        for step in 0..100_000 {
            wall.set_wall_us(LEASE_US + step * 50);
            let next = hybrid.tick_us();
            assert!(last < next && next < LEASE_US, "{next} after {last}");
            last = next;
        }
    }

    #[test]
    fn timestamps_are_unique_across_threads() {
        let (_, hybrid) = clock(100, 0, LEASE_US);
        let times: Vec<i64> = std::thread::scope(|scope| {
            let ticks = || (0..1_000).map(|_| hybrid.tick_us()).collect::<Vec<_>>();
            let threads: Vec<_> = (0..4).map(|_| scope.spawn(ticks)).collect();
            threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        });
        let different: std::collections::BTreeSet<_> = times.iter().collect();
        assert_eq!(different.len(), times.len());
    }
}
