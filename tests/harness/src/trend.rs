//! Decides whether a measurement of a long run is flat, given one value per interval.
//!
//! The first half of the run is warm-up. In the second half, the median of the first third is
//! compared with the lowest value of the last third. A compaction's sawtooth and a busy machine
//! raise only some values, but a leak raises the lowest one too.

use anyhow::{Result, bail, ensure};

/// How much a flat measurement may rise: `percent` of its earlier value, plus `slack`.
///
/// A measurement that grows linearly from zero rises by about 45 %, so `percent` must be lower.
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
/// If the values rise by more than `tolerance`, or if there are too few samples to tell.
pub fn ensure_flat(values: &[Option<u64>], tolerance: Tolerance) -> Result<()> {
    let second_half = &values[values.len() / 2..];
    let third = second_half.len() / 3;
    let mut early: Vec<_> = second_half[..third].iter().flatten().collect();
    early.sort_unstable();
    let late = second_half[second_half.len() - third..].iter().flatten().min();
    let (Some(&&early), Some(&late)) = (early.get(early.len() / 2), late) else {
        bail!("has too few samples in the second half");
    };
    let allowed = early + early * tolerance.percent / 100 + tolerance.slack;
    ensure!(late <= allowed, "grew from {early} to at least {late}; the limit is {allowed}");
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
    fn missing_samples_are_not_flat() {
        assert!(is_flat(|interval| (interval != 24).then_some(100)));
        assert!(!is_flat(|interval| (interval <= 20).then_some(100)));
        assert!(ensure_flat(&[], Tolerance { percent: 25, slack: 5 }).is_err());
    }
}
