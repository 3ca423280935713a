//! A latency histogram that is accurate to one percent.

use std::time::Duration;

/// A histogram of durations.
#[derive(Debug)]
pub(super) struct Histogram {
    micros: hdrhistogram::Histogram<u64>,
    /// The exact maximum, which a bucket would round up.
    longest: Duration,
}

impl Default for Histogram {
    fn default() -> Self {
        let micros = hdrhistogram::Histogram::new(2).expect("two significant digits are valid");
        Self { micros, longest: Duration::ZERO }
    }
}

impl Histogram {
    /// Records one duration.
    pub(super) fn note(&mut self, took: Duration) {
        self.micros += u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.longest = self.longest.max(took);
    }

    /// Merges another histogram into this one.
    pub(super) fn add(&mut self, other: &Self) {
        self.micros += &other.micros;
        self.longest = self.longest.max(other.longest);
    }

    /// Returns the number of recorded durations.
    pub(super) fn count(&self) -> u64 {
        self.micros.len()
    }

    /// Returns a quantile in milliseconds. For example, `permille` 990 gives p99.
    #[expect(clippy::cast_precision_loss, reason = "a time in microseconds needs no 53 bits")]
    pub(super) fn permille_ms(&self, permille: u16) -> f64 {
        let us = self.micros.value_at_quantile(f64::from(permille) / 1_000.0);
        self.longest.as_micros().min(us.into()) as f64 / 1_000.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_those_of_all_times_together() {
        let mut one = Histogram::default();
        let mut other = Histogram::default();
        (1..=90).for_each(|_| one.note(Duration::from_millis(1)));
        (1..=10).for_each(|_| other.note(Duration::from_millis(100)));
        one.add(&other);
        assert_eq!(one.count(), 100);
        let near = |shown: f64, ms: f64| (ms..ms * 1.01).contains(&shown);
        assert!(near(one.permille_ms(500), 1.0) && near(one.permille_ms(900), 1.0));
        assert!(near(one.permille_ms(901), 100.0) && near(one.permille_ms(1_000), 100.0));
    }
}
