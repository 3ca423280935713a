//! A histogram of replication delays that nodes send to each other and add up.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The delays of one replica at one write level.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DelayHistogram {
    /// The number of writes that the replica acknowledged before their answer.
    pub fresh: u64,
    /// The number of writes that it acknowledged later, by the upper bound of their bucket in
    /// microseconds. The bounds are explicit, so that releases may differ in their buckets.
    pub late_us: BTreeMap<u64, u64>,
    /// The number of writes that it did not acknowledge.
    pub missed: u64,
}

impl DelayHistogram {
    /// Returns the number of writes.
    pub fn writes(&self) -> u64 {
        self.late_us
            .values()
            .chain([&self.missed])
            .fold(self.fresh, |sum, count| sum.saturating_add(*count))
    }

    /// Adds the writes of another histogram.
    pub fn add(&mut self, other: &Self) {
        self.fresh = self.fresh.saturating_add(other.fresh);
        self.missed = self.missed.saturating_add(other.missed);
        for (bound_us, count) in &other.late_us {
            let sum = self.late_us.entry(*bound_us).or_default();
            *sum = sum.saturating_add(*count);
        }
    }

    /// Returns the delay within which the replica had `per_mille` of 1 000 writes, rounded up to
    /// the end of a bucket. Returns `None` if there are no writes, or if the replica missed too
    /// many.
    pub fn quantile(&self, per_mille: u64) -> Option<Duration> {
        let needed = self.writes().saturating_mul(per_mille).div_ceil(1_000).max(1);
        let mut seen: u64 = 0;
        for (bound_us, count) in [(&0, &self.fresh)].into_iter().chain(&self.late_us) {
            seen = seen.saturating_add(*count);
            if seen >= needed {
                return Some(Duration::from_micros(*bound_us));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_of_a_sum_count_missed_writes_as_infinitely_late() {
        let quantiles = |histogram: &DelayHistogram| {
            [500, 990, 999]
                .map(|per_mille| histogram.quantile(per_mille).map(|delay| delay.as_micros()))
        };
        let mut sum = DelayHistogram::default();
        assert_eq!(quantiles(&sum), [None; 3]);
        sum.add(&DelayHistogram { fresh: 500, late_us: [(64, 400)].into(), missed: 0 });
        sum.add(&DelayHistogram { fresh: 0, late_us: [(64, 90), (128, 9)].into(), missed: 1 });
        assert_eq!((sum.writes(), quantiles(&sum)), (1_000, [Some(0), Some(64), Some(128)]));
        sum.add(&DelayHistogram { missed: 1, ..DelayHistogram::default() });
        assert_eq!(quantiles(&sum), [Some(64), Some(128), None]);
    }
}
