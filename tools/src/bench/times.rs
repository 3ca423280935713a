//! A latency histogram whose buckets are accurate to about three percent.

use std::time::Duration;

/// The log2 of the number of buckets per doubling.
const BITS: u32 = 5;

/// A histogram of durations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Histogram {
    counts: Vec<u64>,
    count: u64,
    longest_us: u64,
}

impl Histogram {
    /// Records one duration.
    pub(super) fn note(&mut self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = bucket_of(us);
        if self.counts.len() <= bucket {
            self.counts.resize(bucket + 1, 0);
        }
        self.counts[bucket] += 1;
        self.count += 1;
        self.longest_us = self.longest_us.max(us);
    }

    /// Merges another histogram into this one.
    pub(super) fn add(&mut self, other: &Self) {
        if self.counts.len() < other.counts.len() {
            self.counts.resize(other.counts.len(), 0);
        }
        for (mine, theirs) in self.counts.iter_mut().zip(&other.counts) {
            *mine += theirs;
        }
        self.count += other.count;
        self.longest_us = self.longest_us.max(other.longest_us);
    }

    /// Returns the number of recorded durations.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Returns a quantile in milliseconds. For example, `permille` 990 gives p99.
    pub(super) fn permille_ms(&self, permille: u64) -> f64 {
        let mut below = (self.count * permille).div_ceil(1_000).max(1);
        for (bucket, count) in self.counts.iter().enumerate() {
            match below.checked_sub(*count) {
                None | Some(0) => return ms(end_of(bucket).min(self.longest_us)),
                Some(rest) => below = rest,
            }
        }
        ms(self.longest_us)
    }
}

/// The first buckets are one microsecond wide. Later buckets grow in proportion to their values.
fn bucket_of(us: u64) -> usize {
    let shift = us.max(1).ilog2().saturating_sub(BITS);
    let bucket = (u64::from(shift) << BITS) + (us >> shift);
    usize::try_from(bucket).expect("there are fewer than 2000 buckets")
}

/// Returns the upper bound of a bucket, in microseconds.
fn end_of(bucket: usize) -> u64 {
    let shift = (bucket >> BITS).saturating_sub(1);
    let first = (bucket - (shift << BITS)) as u64;
    (((u128::from(first) + 1) << shift) - 1).try_into().unwrap_or(u64::MAX)
}

#[expect(clippy::cast_precision_loss, reason = "a time in milliseconds needs no 53 bits")]
fn ms(us: u64) -> f64 {
    us as f64 / 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_time_lies_in_its_bucket_which_ends_three_percent_above_it_at_most() {
        for us in (0..100_000).step_by(7).chain([u64::MAX / 3, u64::MAX]) {
            let (bucket, end) = (bucket_of(us), end_of(bucket_of(us)));
            assert!(end >= us && end - us <= us / 32, "{us} in a bucket up to {end}");
            assert!(bucket == 0 || end_of(bucket - 1) < us, "{us} belongs in an earlier bucket");
        }
    }

    #[test]
    fn percentiles_are_those_of_all_times_together() {
        let (mut one, mut other) = (Histogram::default(), Histogram::default());
        (1..=90).for_each(|_| one.note(Duration::from_millis(1)));
        (1..=10).for_each(|_| other.note(Duration::from_millis(100)));
        one.add(&other);
        assert_eq!(one.count(), 100);
        let near = |shown: f64, ms: f64| (ms..ms * 1.04).contains(&shown);
        assert!(near(one.permille_ms(500), 1.0) && near(one.permille_ms(900), 1.0));
        assert!(near(one.permille_ms(901), 100.0) && near(one.permille_ms(1_000), 100.0));
    }
}
