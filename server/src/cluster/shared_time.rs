//! A time on which the nodes of a data center agree, even if their wall clocks do not.
//!
//! Two coordinators need it to compare their estimates of a client's clock. It is a node's monotonic
//! clock plus an offset, which `upkeep/shared_time` corrects. Only differences of it have a meaning.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use tokio::time::Instant;

use crate::clock::Clock;
use crate::durations::signed_micros;

/// This node's view of the shared time.
#[derive(Debug)]
pub struct SharedTime {
    started: Instant,
    offset_us: AtomicI64,
    is_set: AtomicBool,
}

impl SharedTime {
    /// Begins with the wall clock.
    pub fn new(clock: &dyn Clock) -> Self {
        Self { started: clock.now(), offset_us: clock.wall_us().into(), is_set: false.into() }
    }

    /// Converts a reading of the monotonic clock to microseconds.
    pub fn local_us(&self, at: Instant) -> i64 {
        signed_micros(at.saturating_duration_since(self.started))
    }

    /// Converts such microseconds to the shared time.
    pub fn shared_us(&self, local_us: i64) -> i64 {
        local_us.saturating_add(self.offset_us.load(Ordering::Relaxed))
    }

    /// Whether the time was compared with that of the other nodes.
    pub fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    /// Declares that the other nodes may follow this one.
    pub fn set(&self) {
        self.is_set.store(true, Ordering::Release);
    }

    /// Makes the least change after which `shared_us` lies between a probe and its response. A slow
    /// probe therefore does no harm.
    pub fn correct(&self, shared_us: i64, sent: Instant, received: Instant) {
        let [least, most] = [received, sent].map(|at| shared_us.saturating_sub(self.local_us(at)));
        self.offset_us.fetch_max(least, Ordering::Relaxed);
        self.offset_us.fetch_min(most, Ordering::Relaxed);
        self.set();
    }
}
