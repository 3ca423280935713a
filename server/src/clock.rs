//! The only module that reads the time or a source of randomness.
//!
//! The rest of the server receives a [`Clock`] and a [`Random`]. This lets the simulation run whole
//! nodes with one virtual clock and one seed, and lets a test make a clock jump.

mod hybrid;
#[cfg(test)]
mod manual;
#[cfg(feature = "faults")]
mod skipping;

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::Instant;

use crate::durations::signed_micros;

pub use hybrid::{ClockReading, HybridClock, LEASE_US};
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
        signed_micros(since_epoch)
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
