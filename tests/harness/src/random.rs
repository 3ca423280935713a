//! Reproducible randomness for tests, from a seed that is printed.

use anyhow::{Context as _, Result};

use crate::wait;

/// A seeded random number generator.
#[derive(Debug, Clone)]
pub struct TestRng(u64);

impl TestRng {
    /// Creates a generator with a fresh seed, and prints the seed with the label `what`.
    pub fn new(what: &str) -> Self {
        let seed = wait::wall_us().cast_unsigned();
        eprintln!("SEED={seed} of {what}");
        Self::of(seed)
    }

    /// Like [`Self::new`], but uses the seed in the environment variable `name` if it is set.
    pub fn asked_for(name: &str, what: &str) -> Result<Self> {
        #[expect(clippy::disallowed_methods, reason = "a user can replay a seed")]
        let Ok(asked) = std::env::var(name) else { return Ok(Self::new(what)) };
        let seed = asked.parse().with_context(|| format!("invalid seed: {name}={asked}"))?;
        eprintln!("SEED={seed} of {what}, as asked for");
        Ok(Self::of(seed))
    }

    /// Derives another generator from this one.
    #[must_use]
    pub fn split(&mut self) -> Self {
        Self::of(self.next())
    }

    /// Creates a generator from a seed.
    pub fn of(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a random number below `bound`, which must not be 0.
    pub fn below(&mut self, bound: usize) -> usize {
        let bound = u64::try_from(bound).expect("the bound is small");
        usize::try_from(self.next() % bound).expect("it is below a usize")
    }

    /// Returns a random element of `choices`, which must not be empty.
    pub fn of_these<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.below(choices.len())]
    }

    /// One step of `SplitMix64`.
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_makes_the_same_choices_and_all_of_them() {
        let choices = |seed| {
            let mut chance = TestRng::of(seed);
            (0..100).map(|_| chance.below(5)).collect::<Vec<_>>()
        };
        assert_eq!(choices(7), choices(7));
        assert_ne!(choices(7), choices(8));
        assert!((0..5).all(|choice| choices(7).contains(&choice)));
    }
}
