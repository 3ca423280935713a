//! Runs concurrent operations for a fixed time.
//!
//! In a closed loop, each worker starts its next operation when the previous one completes. In an
//! open loop, each operation has a scheduled start time, and waiting for a free worker counts as
//! latency. This avoids coordinated omission: a one-second stall affects every operation scheduled
//! during it.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fastrand::Rng;
use shell::common::clock::now;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

use super::times::Histogram;
use super::workload::{Tables, Workload};

/// The number of concurrent writes while the tables are filled.
const FILL_IN_FLIGHT: u16 = 128;

/// When operations begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// When a worker is free.
    Closed,
    /// At a fixed rate per second.
    Open(NonZeroU32),
}

/// The settings shared by all workloads.
#[derive(Debug)]
pub(super) struct Load {
    pub(super) tables: Tables,
    pub(super) keys: u32,
    pub(super) value_bytes: usize,
    pub(super) in_flight: u16,
    /// Each worker has a new seed. Otherwise a workload would find the keys of the previous one in
    /// the nodes' caches.
    pub(super) next_seed: AtomicU64,
}

/// The results of a workload's operations.
#[derive(Debug, Default)]
pub(super) struct Done {
    /// The latencies of successful operations.
    pub(super) times: Histogram,
    /// How many of those operations had a condition that was false.
    pub(super) not_applied: u64,
    /// The fewest applied operations of any worker.
    pub(super) fewest_applied: Option<u64>,
    /// How many operations failed.
    pub(super) failures: u64,
    /// How many of those were transfers that failed with `Overloaded`.
    pub(super) overloaded: u64,
    /// The first error.
    pub(super) failure: Option<String>,
    /// The total elapsed time.
    pub(super) took: Duration,
}

/// What all workers of a workload share.
struct Shared {
    workload: Workload,
    load: Arc<Load>,
    begun: Instant,
    until: Until,
    pace: Pace,
    next: AtomicU64,
}

/// When a workload ends.
enum Until {
    Time(Duration),
    /// After this many operations have started, one for each row.
    Rows(u64),
}

impl Load {
    /// Writes every row that one of the workloads reads.
    pub(super) async fn fill(self: &Arc<Self>, workloads: &[Workload]) -> Result<(), String> {
        let fills: BTreeSet<_> = workloads.iter().filter_map(|it| it.filled_by()).collect();
        for workload in fills {
            let until = Until::Rows(self.keys.into());
            let done = self.work(workload, Pace::Closed, until, FILL_IN_FLIGHT).await;
            if let Some(failure) = done.failure {
                return Err(failure);
            }
        }
        Ok(())
    }

    /// Runs a workload for the given time.
    pub(super) async fn run(
        self: &Arc<Self>,
        workload: Workload,
        pace: Pace,
        time: Duration,
    ) -> Done {
        self.work(workload, pace, Until::Time(time), self.in_flight).await
    }

    async fn work(
        self: &Arc<Self>,
        workload: Workload,
        pace: Pace,
        until: Until,
        in_flight: u16,
    ) -> Done {
        let shared = Arc::new(Shared {
            workload,
            load: Arc::clone(self),
            begun: now(),
            until,
            pace,
            next: AtomicU64::new(0),
        });
        let mut workers = JoinSet::new();
        for _ in 0..in_flight {
            let seed = self.next_seed.fetch_add(1, Ordering::Relaxed);
            let shared = Arc::clone(&shared);
            workers.spawn(async move { shared.work(seed).await });
        }
        let mut all = Done::default();
        while let Some(Ok(done)) = workers.join_next().await {
            all.times.add(&done.times);
            all.not_applied += done.not_applied;
            let applied = done.times.count() - done.not_applied;
            all.fewest_applied = Some(all.fewest_applied.unwrap_or(applied).min(applied));
            all.failures += done.failures;
            all.failure = all.failure.or(done.failure);
        }
        all.overloaded = self.tables.take_overloaded();
        all.took = shared.begun.elapsed();
        all
    }
}

impl Shared {
    async fn work(&self, seed: u64) -> Done {
        let mut random = Rng::with_seed(seed);
        let mut done = Done::default();
        loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let due = match self.pace {
                Pace::Closed => now(),
                Pace::Open(rate) => self.begun + due_after(number, rate),
            };
            let key = match self.until {
                Until::Time(time) if due.saturating_duration_since(self.begun) >= time => {
                    return done;
                }
                Until::Rows(rows) if number >= rows => return done,
                Until::Time(_) => random.u32(..self.load.keys).into(),
                Until::Rows(_) => number,
            };
            if self.pace != Pace::Closed {
                sleep_until(due.into()).await;
            }
            let key = u32::try_from(key).expect("keys are below the key count");
            let tables = &self.load.tables;
            let value = value(&mut random, self.load.value_bytes);
            let outcome = match self.until {
                Until::Rows(_) => tables.fill_row(self.workload, key, &value).await,
                Until::Time(_) => {
                    let key = (key, self.load.keys);
                    tables.execute_operation(self.workload, key, &value, random.u64(..)).await
                }
            };
            match outcome {
                Ok(is_applied) => {
                    done.times.note(due.elapsed());
                    done.not_applied += u64::from(!is_applied);
                }
                Err(why) => {
                    done.failures += 1;
                    done.failure.get_or_insert(why);
                }
            }
        }
    }
}

/// Returns the scheduled start of an operation, relative to the start of the workload.
fn due_after(number: u64, rate: NonZeroU32) -> Duration {
    let rate = u64::from(rate.get());
    let part = number % rate * 1_000_000_000 / rate;
    Duration::from_secs(number / rate) + Duration::from_nanos(part)
}

/// Returns a value whose first half is random, so that it compresses to about half its size.
fn value(random: &mut Rng, len: usize) -> Bytes {
    let mut value = vec![7; len];
    random.fill(&mut value[..len / 2]);
    value.into()
}
