//! Replication delays: how long after a write's answer each replica acknowledges the write.
//!
//! The share of delays above *t* is the probability that a read at ONE from that replica, *t* after
//! the answer, misses the write. This is the t-visibility of Bailis et al., *Probabilistically
//! Bounded Staleness for Practical Partial Quorums* (2012), measured instead of modelled.
//!
//! Recording a delay costs one or two atomic additions. It allocates only for the first write of a
//! replica and level, and takes a lock once per [`SAMPLE_INTERVAL`]. The last minute is the
//! difference between the totals and a sample of them. Writes take the samples, so no timer runs.
//!
//! This module reads no clock; callers pass the time.

mod histogram;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use ring::HostId;
use types::Consistency;

use crate::durations::{Durations, DurationsSnapshot};

pub use self::histogram::DelayHistogram;

/// The age of the oldest delay in a recent histogram.
const WINDOW: Duration = Duration::from_mins(1);

/// The minimum time between two samples. Delays leave the window in steps of this length.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// The number of samples that can lie within [`WINDOW`].
const SAMPLES_MAX: usize = 7;

/// The number of consistency levels.
const LEVELS: usize = Consistency::LocalOne as usize + 1;

/// When a replica acknowledged a write, relative to the write's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delay {
    /// Before the answer.
    Fresh,
    /// This long after the answer.
    Late(Duration),
    /// Never: the replica was down, refused the write, or did not respond before the deadline.
    Missed,
}

/// The delays of the writes that this node has coordinated, by replica and write level.
#[derive(Debug, Default)]
pub struct ReplicationDelays {
    replicas: ArcSwap<BTreeMap<HostId, Arc<SeriesByLevel>>>,
}

/// The delays of one replica since this node started.
#[derive(Debug, Clone, Default)]
pub struct DelayTotals {
    /// The number of writes that it acknowledged before their answer.
    pub fresh: u64,
    /// The delays of the writes that it acknowledged later.
    pub late: DurationsSnapshot,
    /// The number of writes that it did not acknowledge.
    pub missed: u64,
}

type SeriesByLevel = [OnceLock<Box<Series>>; LEVELS];

/// The delays of one replica at one write level.
#[derive(Debug)]
struct Series {
    fresh: AtomicU64,
    late: Durations,
    missed: AtomicU64,
    created: Instant,
    /// When the next sample is due, in milliseconds after `created`.
    sample_due_ms: AtomicU64,
    /// Earlier totals, oldest first. Every delay is recorded within [`SAMPLE_INTERVAL`] after one.
    samples: Mutex<VecDeque<(Instant, DelayTotals)>>,
}

impl ReplicationDelays {
    /// Records one delay. The first delay of a replica evicts the replicas that fail `is_member`,
    /// so memory is bounded by the size of the cluster.
    pub(super) fn record(
        &self,
        replica: HostId,
        level: Consistency,
        delay: Delay,
        now: Instant,
        is_member: impl Fn(HostId) -> bool,
    ) {
        let record = |levels: &SeriesByLevel| {
            levels[level as usize].get_or_init(|| Box::new(Series::new(now))).record(delay, now);
        };
        if let Some(levels) = self.replicas.load().get(&replica) {
            return record(levels);
        }
        self.replicas.rcu(|replicas| {
            let mut replicas = BTreeMap::clone(replicas);
            replicas.entry(replica).or_default();
            replicas.retain(|host, _| is_member(*host));
            replicas
        });
        if let Some(levels) = self.replicas.load().get(&replica) {
            record(levels);
        }
    }

    /// Returns the histogram of the last minute for each replica and level that had writes.
    pub fn recent(&self, now: Instant) -> BTreeMap<(HostId, Consistency), DelayHistogram> {
        let mut recent = BTreeMap::new();
        for (replica, levels) in self.replicas.load().iter() {
            for (level, series) in Consistency::every().zip(levels.iter()) {
                let histogram = series.get().and_then(|series| series.recent(now));
                recent.extend(histogram.map(|histogram| ((*replica, level), histogram)));
            }
        }
        recent
    }

    /// Returns the totals of a replica over all levels.
    pub fn totals(&self, replica: HostId) -> DelayTotals {
        let replicas = self.replicas.load();
        let levels = replicas.get(&replica).into_iter().flat_map(|levels| levels.iter());
        let totals = levels.filter_map(OnceLock::get).map(|series| series.totals());
        totals.fold(DelayTotals::default(), |sum, totals| DelayTotals {
            fresh: sum.fresh + totals.fresh,
            late: sum.late.and(&totals.late),
            missed: sum.missed + totals.missed,
        })
    }
}

impl Series {
    fn new(now: Instant) -> Self {
        Self {
            fresh: AtomicU64::new(0),
            late: Durations::default(),
            missed: AtomicU64::new(0),
            created: now,
            sample_due_ms: AtomicU64::new(0),
            samples: Mutex::new(VecDeque::with_capacity(SAMPLES_MAX)),
        }
    }

    fn record(&self, delay: Delay, now: Instant) {
        if self.is_sample_due(now) {
            self.sample(now);
        }
        match delay {
            Delay::Fresh => _ = self.fresh.fetch_add(1, Ordering::Relaxed),
            Delay::Late(delay) => self.late.note(delay),
            Delay::Missed => _ = self.missed.fetch_add(1, Ordering::Relaxed),
        }
    }

    fn is_sample_due(&self, now: Instant) -> bool {
        self.age_ms(now) >= self.sample_due_ms.load(Ordering::Acquire)
    }

    #[cold]
    fn sample(&self, now: Instant) {
        let mut samples = self.samples.lock();
        // Another thread may have taken the sample while this one waited for the lock.
        if self.is_sample_due(now) {
            if samples.len() == SAMPLES_MAX {
                samples.pop_front();
            }
            samples.push_back((now, self.totals()));
            self.sample_due_ms.store(self.age_ms(now + SAMPLE_INTERVAL), Ordering::Release);
        }
    }

    /// Returns the delays within [`WINDOW`], or `None` if there are none.
    fn recent(&self, now: Instant) -> Option<DelayHistogram> {
        let samples = self.samples.lock();
        let (_, before) =
            samples.iter().find(|(at, _)| now.saturating_duration_since(*at) <= WINDOW)?;
        let totals = self.totals();
        Some(DelayHistogram {
            fresh: totals.fresh.saturating_sub(before.fresh),
            late_us: totals.late.since(&before.late).occupied_buckets_us().collect(),
            missed: totals.missed.saturating_sub(before.missed),
        })
    }

    fn totals(&self) -> DelayTotals {
        DelayTotals {
            fresh: self.fresh.load(Ordering::Relaxed),
            late: self.late.counted(),
            missed: self.missed.load(Ordering::Relaxed),
        }
    }

    fn age_ms(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.created).as_millis()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use schema::testing::host;

    use super::*;
    use crate::clock::{Clock as _, SystemClock};

    #[test]
    fn every_level_has_its_own_series() {
        assert!(Consistency::every().map(|level| level as usize).eq(0..LEVELS));
    }

    #[test]
    fn recent_histograms_cover_the_last_minute_and_totals_cover_everything() {
        let delays = ReplicationDelays::default();
        let start = SystemClock.now().into_std();
        let at = |seconds| start + Duration::from_secs(seconds);
        let record =
            |delay, seconds| delays.record(host(1), Consistency::One, delay, at(seconds), |_| true);
        let recent = |seconds| delays.recent(at(seconds)).remove(&(host(1), Consistency::One));
        record(Delay::Missed, 0);
        record(Delay::Late(Duration::from_millis(1)), 1);
        let late_us = BTreeMap::from([(1_024, 1)]);
        assert_eq!(recent(60), Some(DelayHistogram { fresh: 0, late_us, missed: 1 }));
        assert_eq!(recent(61), None);
        for second in 100..300 {
            record(Delay::Fresh, second);
            let DelayHistogram { fresh, late_us, missed } = recent(second).unwrap();
            assert!(((second - 99).min(51)..=61).contains(&fresh), "{fresh} at {second}");
            assert_eq!((late_us.len(), missed), (0, 0));
        }
        let totals = delays.totals(host(1));
        assert_eq!((totals.fresh, totals.late.count(), totals.missed), (200, 1, 1));
    }

    #[test]
    fn replicas_that_have_left_do_not_accumulate() {
        let delays = ReplicationDelays::default();
        let now = SystemClock.now().into_std();
        for number in 2..100 {
            let is_member = |node| node == host(1) || node == host(number);
            for replica in [1, number, 500] {
                delays.record(host(replica), Consistency::Quorum, Delay::Fresh, now, is_member);
            }
        }
        let replicas: Vec<_> = delays.replicas.load().keys().copied().collect();
        assert_eq!(replicas, [host(1), host(99)]);
        assert_eq!(delays.totals(host(1)).fresh, 98);
    }
}
