//! A lock-free log-linear histogram of durations, for `/metrics` and for quantiles.
//!
//! Recording a duration costs two atomic additions. The upper bounds of the octaves double from 64
//! µs to over 30 s. Each octave has four buckets, so a quantile is accurate to about 20 %.
//!
//! `front` records request latencies and `store` records fsync times. Callers measure the time,
//! with the node's clock or a [`Stopwatch`](crate::clock::Stopwatch).

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The upper bound of the first octave is `1 << FIRST` µs.
const FIRST: u32 = 6;

/// The number of octaves. The last one also counts all longer durations.
const OCTAVES: usize = 20;

/// Each octave has `1 << PART_BITS` buckets of equal width.
const PART_BITS: u32 = 2;
const PARTS: usize = 1 << PART_BITS;

pub(crate) const BUCKETS: usize = OCTAVES * PARTS;

/// A histogram of the durations recorded since the node started.
#[derive(Debug)]
pub struct Durations {
    counts: [AtomicU64; BUCKETS],
    sum_us: AtomicU64,
}

/// A snapshot of a [`Durations`], or the difference between two snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurationsSnapshot {
    counts: [u64; BUCKETS],
    sum_us: u64,
}

/// The non-empty buckets of a histogram with their counts. Nodes send these to each other, so the
/// bounds of the buckets must not change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SparseDurations(Vec<(u8, u64)>);

impl Default for Durations {
    fn default() -> Self {
        Self { counts: [const { AtomicU64::new(0) }; BUCKETS], sum_us: AtomicU64::new(0) }
    }
}

impl Default for DurationsSnapshot {
    fn default() -> Self {
        Self { counts: [0; BUCKETS], sum_us: 0 }
    }
}

impl Durations {
    /// Records one duration.
    pub fn note(&self, took: Duration) {
        let us = micros(took);
        self.counts[bucket_of(us)].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
    }

    /// Returns a snapshot of the histogram.
    pub fn counted(&self) -> DurationsSnapshot {
        DurationsSnapshot {
            counts: std::array::from_fn(|bucket| self.counts[bucket].load(Ordering::Relaxed)),
            sum_us: self.sum_us.load(Ordering::Relaxed),
        }
    }
}

impl DurationsSnapshot {
    /// Returns the number of durations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Returns the sum of all durations, in seconds.
    pub fn sum_s(&self) -> f64 {
        Duration::from_micros(self.sum_us).as_secs_f64()
    }

    /// Returns the upper bound in seconds and the count of each octave. The last bound is infinite.
    pub fn octaves(&self) -> Vec<(f64, u64)> {
        let octaves = self.counts.chunks(PARTS).map(|parts| parts.iter().sum()).enumerate();
        let end = |octave: usize| match octave {
            last if last == OCTAVES - 1 => f64::INFINITY,
            octave => Duration::from_micros(1 << (FIRST as usize + octave)).as_secs_f64(),
        };
        octaves.map(|(octave, count)| (end(octave), count)).collect()
    }

    /// Returns the upper bound in microseconds and the count of each bucket that is not empty.
    pub fn occupied_buckets_us(&self) -> impl Iterator<Item = (u64, u64)> {
        let occupied = self.counts.iter().enumerate().filter(|(_, count)| **count > 0);
        occupied.map(|(bucket, count)| (begin_us(bucket + 1), *count))
    }

    /// Returns the sum of both histograms.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        Self {
            counts: std::array::from_fn(|bucket| self.counts[bucket] + other.counts[bucket]),
            sum_us: self.sum_us.wrapping_add(other.sum_us),
        }
    }

    /// Returns the durations recorded after the snapshot `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let since = |bucket: usize| self.counts[bucket].saturating_sub(earlier.counts[bucket]);
        Self {
            counts: std::array::from_fn(since),
            sum_us: self.sum_us.wrapping_sub(earlier.sum_us),
        }
    }

    /// Returns the non-empty buckets.
    pub fn sparse(&self) -> SparseDurations {
        let used = (0..=u8::MAX).zip(self.counts).filter(|(_, count)| *count > 0);
        SparseDurations(used.collect())
    }

    /// Adds the counts of `other`. [`Self::sum_s`] does not include them.
    pub fn add_sparse(&mut self, other: &SparseDurations) {
        for (bucket, count) in &other.0 {
            self.counts[usize::from(*bucket).min(BUCKETS - 1)] += *count;
        }
    }

    /// Estimates the quantile `part`, which is between 0 and 1. Returns `None` if the histogram is
    /// empty.
    #[expect(clippy::cast_precision_loss, reason = "a quantile needs no more digits")]
    pub fn quantile(&self, part: f64) -> Option<Duration> {
        let mut rest = part * self.count() as f64;
        let last = self.counts.iter().rposition(|count| *count > 0)?;
        for (bucket, count) in self.counts.iter().enumerate().filter(|(_, count)| **count > 0) {
            let count = *count as f64;
            if rest <= count || bucket == last {
                let (from, to) = (begin_us(bucket) as f64, begin_us(bucket + 1) as f64);
                let us = from + (to - from) * (rest / count).clamp(0.0, 1.0);
                return Some(Duration::from_secs_f64(us / 1e6));
            }
            rest -= count;
        }
        None
    }
}

impl SparseDurations {
    /// Records one duration, given in microseconds.
    pub fn note_us(&mut self, us: u64) {
        self.add_to(u8::try_from(bucket_of(us)).unwrap_or(u8::MAX), 1);
    }

    /// Adds the counts of `other`.
    pub fn add(&mut self, other: &Self) {
        for (bucket, count) in &other.0 {
            self.add_to(*bucket, *count);
        }
    }

    /// Removes all counts, and keeps the allocation.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// See [`DurationsSnapshot::quantile`].
    pub fn quantile(&self, part: f64) -> Option<Duration> {
        let mut all = DurationsSnapshot::default();
        all.add_sparse(self);
        all.quantile(part)
    }

    fn add_to(&mut self, bucket: u8, more: u64) {
        match self.0.binary_search_by_key(&bucket, |(bucket, _)| *bucket) {
            Ok(at) => self.0[at].1 = self.0[at].1.saturating_add(more),
            Err(at) => self.0.insert(at, (bucket, more)),
        }
    }
}

/// Returns a duration in microseconds, saturating.
pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Like [`micros`], for arithmetic with timestamps.
pub(crate) fn signed_micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

/// Returns the exclusive upper bound of a bucket.
pub(crate) fn end_of(bucket: usize) -> Duration {
    Duration::from_micros(begin_us(bucket + 1))
}

/// Returns the index of the bucket for a duration.
pub(crate) fn bucket_of(us: u64) -> usize {
    let bits = u64::BITS - us.leading_zeros();
    let octave = bits.saturating_sub(FIRST);
    // The first octave starts at zero. Every other one starts at half of its upper bound.
    let width_bits = if octave == 0 { FIRST - PART_BITS } else { bits - 1 - PART_BITS };
    let part = (us >> width_bits) % PARTS as u64;
    let bucket = u64::from(octave) * PARTS as u64 + part;
    usize::try_from(bucket).map_or(BUCKETS - 1, |bucket| bucket.min(BUCKETS - 1))
}

/// Returns the lower bound of a bucket.
fn begin_us(bucket: usize) -> u64 {
    let (octave, part) = (bucket / PARTS, (bucket % PARTS) as u64);
    match octave {
        0 => part << (FIRST - PART_BITS),
        octave => {
            let begin = 1 << (FIRST as usize + octave - 1);
            begin + part * (begin >> PART_BITS)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(us: impl IntoIterator<Item = u64>) -> DurationsSnapshot {
        let durations = Durations::default();
        us.into_iter().for_each(|us| durations.note(Duration::from_micros(us)));
        durations.counted()
    }

    #[test]
    fn each_duration_is_within_its_bucket_and_its_octave() {
        for us in [0, 1, 15, 16, 63, 64, 65, 127, 128, 1_000, 999_999, 30_000_000] {
            let bucket = bucket_of(us);
            assert!((begin_us(bucket)..begin_us(bucket + 1)).contains(&us), "{us} in {bucket}");
            let octaves = counted([us]).octaves();
            let at = octaves.iter().position(|(_, count)| *count == 1).unwrap();
            let took = Duration::from_micros(us).as_secs_f64();
            assert!(took < octaves[at].0, "{us} in {at}");
            assert!(at == 0 || took >= octaves[at - 1].0, "{us} in {at}");
        }
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn count_and_sum_cover_all_durations() {
        let counted = counted([1_000_000, 2_000_000, 3_000_000]);
        assert_eq!(counted.count(), 3);
        assert!((counted.sum_s() - 6.0).abs() < 1e-9);
    }

    #[test]
    fn quantiles_are_accurate_to_20_percent() {
        let all = counted((1..=10_000).map(|step| step * 10));
        for (part, us) in [(0.5, 50_000.0), (0.99, 99_000.0), (1.0, 100_000.0)] {
            let found = all.quantile(part).unwrap().as_secs_f64() * 1e6;
            assert!((found / us - 1.0).abs() < 0.2, "{part}: {found}, not {us}");
        }
        assert_eq!(counted([]).quantile(0.5), None);
        let slowest = counted([10, u64::MAX / 2]).quantile(1.0).unwrap();
        assert!(slowest > Duration::from_secs(30), "{slowest:?}");
    }

    #[test]
    fn snapshots_can_be_subtracted_and_added() {
        let durations = Durations::default();
        durations.note(Duration::from_secs(1));
        let before = durations.counted();
        durations.note(Duration::from_millis(1));
        let since = durations.counted().since(&before);
        assert_eq!(since, counted([1_000]));
        assert_eq!(since.and(&before), durations.counted());
    }
}
