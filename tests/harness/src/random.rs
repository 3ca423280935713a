//! Reproducible randomness for tests, from a seed that is printed.

use std::env;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, Result};

use crate::wait;

/// A seeded random number generator.
#[derive(Debug, Clone)]
pub struct TestRng(fastrand::Rng);

impl TestRng {
    /// Creates a generator, and prints its seed with the label `what`. The seed follows from
    /// `TEST_SEED`, the test's name and the number of earlier calls. Without `TEST_SEED` it is fresh.
    pub fn new(what: &str) -> Self {
        static CALLS: AtomicU64 = AtomicU64::new(0);
        let base = env::var_os("TEST_SEED").unwrap_or_else(|| wait::wall_us().to_string().into());
        let test = env::var_os("NEXTEST_TEST_NAME");
        let calls = CALLS.fetch_add(1, Ordering::Relaxed);
        let seed = BuildHasherDefault::<DefaultHasher>::new().hash_one((base, test, calls));
        eprintln!("SEED={seed} of {what}");
        Self::of(seed)
    }

    /// Like [`Self::new`], but uses the seed in the environment variable `name` if it is set.
    pub fn asked_for(name: &str, what: &str) -> Result<Self> {
        #[expect(clippy::disallowed_methods, reason = "a user can replay a seed")]
        let Ok(asked) = env::var(name) else { return Ok(Self::new(what)) };
        let seed = asked.parse().with_context(|| format!("invalid seed: {name}={asked}"))?;
        eprintln!("SEED={seed} of {what}, as asked for");
        Ok(Self::of(seed))
    }

    /// Derives another generator from this one.
    #[must_use]
    pub fn split(&mut self) -> Self {
        Self(self.0.fork())
    }

    /// Creates a generator from a seed.
    pub fn of(seed: u64) -> Self {
        Self(fastrand::Rng::with_seed(seed))
    }

    /// Returns a random number below `bound`, which must not be 0.
    pub fn below(&mut self, bound: usize) -> usize {
        self.0.usize(..bound)
    }

    /// Returns a random element of `choices`, which must not be empty.
    pub fn of_these<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.below(choices.len())]
    }

    /// Puts the items into a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        self.0.shuffle(items);
    }

    /// Returns random bytes.
    pub fn bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        self.0.fill(&mut bytes);
        bytes
    }
}
