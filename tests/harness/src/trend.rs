//! Decides whether a measurement of a long run is flat, given one value per interval.
//!
//! The first half of the run is warm-up. In the second half, each value of the first third gives a
//! slope with each value of the last third. The lower quartile of these slopes is bounded. A
//! compaction's sawtooth and a busy machine raise only some slopes, but a leak raises all of them.

use anyhow::{Result, ensure};

/// The steepest slope of a flat measurement, as its rise over the length of the whole run:
/// `percent` of its level after the warm-up, plus `slack`.
///
/// A measurement that grows linearly from zero rises by about 160 %, so `percent` must be lower.
#[derive(Debug, Clone, Copy)]
pub struct Tolerance {
    /// The relative part.
    pub percent: u64,
    /// The absolute part, in the unit of the measurement.
    pub slack: u64,
}

/// Checks that `values` are flat in their second half. `None` is an interval without a sample.
///
/// # Errors
/// If the slope is steeper than `tolerance`, or if there are too few samples to tell.
pub fn ensure_flat(values: &[Option<u64>], tolerance: Tolerance) -> Result<()> {
    let intervals = values.len();
    let middle = intervals / 2;
    let third = (intervals - middle) / 3;
    let samples = |first| (first..first + third).filter_map(|at: usize| Some((at, values[at]?)));
    let mut levels: Vec<_> = samples(middle).map(|(_, value)| value).collect();
    levels.sort_unstable();
    let level = levels.get(levels.len() / 2).copied().unwrap_or(0);

    let mut rises = Vec::new();
    for (early_at, early) in samples(middle) {
        // One early spike would otherwise flatten a quarter of the slopes, and hide any leak.
        let early = early.min(level);
        for (late_at, late) in samples(intervals - third) {
            rises.push(late.saturating_sub(early) * intervals as u64 / (late_at - early_at) as u64);
        }
    }
    ensure!(!rises.is_empty(), "has too few samples in the second half");
    rises.sort_unstable();
    let rise = rises[(rises.len() - 1) / 4];
    let allowed = level * tolerance.percent / 100 + tolerance.slack;
    ensure!(
        rise <= allowed,
        "grows from {level} by {rise} per {intervals} intervals; the limit is {allowed}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_flat(value: impl Fn(u64) -> Option<u64>) -> bool {
        let values: Vec<_> = (1..=24).map(value).collect();
        ensure_flat(&values, Tolerance { percent: 25, slack: 5 }).is_ok()
    }

    #[test]
    fn warm_up_a_sawtooth_and_spikes_are_flat() {
        assert!(is_flat(|interval| Some(interval.min(12) * 100)));
        for period in 2..=5 {
            assert!(is_flat(|interval| Some(300 + interval % period * 100)), "{period}");
        }
        assert!(is_flat(|interval| Some(if interval > 21 { 9_000 } else { 100 })));
    }

    #[test]
    fn linear_growth_is_found_under_a_sawtooth() {
        assert!(!is_flat(|interval| Some(interval * 100)));
        assert!(!is_flat(|interval| Some(interval * 100 + interval % 3 * 100)));
    }

    #[test]
    fn slow_growth_from_a_high_level_is_found() {
        let is_flat_up_to = |last: u64| {
            let values: Vec<_> = (0..30).map(|at| Some(50 + (last - 50) * at / 29)).collect();
            ensure_flat(&values, Tolerance { percent: 20, slack: 8 }).is_ok()
        };
        assert_eq!([55, 88, 163].map(is_flat_up_to), [true, false, false]);
    }

    #[test]
    fn an_early_spike_hides_no_growth() {
        assert!(!is_flat(|interval| Some(if interval == 14 { 9_000 } else { interval * 100 })));
    }

    #[test]
    fn growth_in_steps_is_found() {
        assert!(!is_flat(|interval| Some(100 + interval / 9 * 30)));
    }

    #[test]
    fn missing_samples_are_not_flat() {
        assert!(is_flat(|interval| (interval != 24).then_some(100)));
        assert!(!is_flat(|interval| (interval <= 20).then_some(100)));
        assert!(ensure_flat(&[], Tolerance { percent: 25, slack: 5 }).is_err());
    }
}
