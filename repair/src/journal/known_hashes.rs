//! The hashes of the changes that a replica has recently made, or whose content it has sent.
//!
//! They are never stored or reloaded, because their rows may be purged or moved later. A forgotten
//! hash only costs a comparison of its row.

use std::time::Duration;

use hashbrown::HashTable;

/// Hashes in a current and a previous generation. Times are monotonic.
#[derive(Debug)]
pub struct KnownHashes {
    generations: [HashTable<u64>; 2],
    since: Duration,
    lifetime: Duration,
    count_max: usize,
}

impl KnownHashes {
    /// Creates a set that keeps a hash for at least `lifetime`, or until `count_max` others follow.
    pub fn new(count_max: usize, lifetime: Duration) -> Self {
        Self { generations: Default::default(), since: Duration::ZERO, lifetime, count_max }
    }

    /// Changes the lifetime, also of the hashes that the set has.
    pub fn set_lifetime(&mut self, lifetime: Duration) {
        self.lifetime = lifetime;
    }

    /// Adds hashes, and forgets old ones.
    pub fn extend(&mut self, hashes: &[u64], now: Duration) {
        if now.saturating_sub(self.since) >= self.lifetime {
            self.rotate(now);
        }
        for &hash in hashes {
            if self.generations[0].len() >= self.count_max {
                self.rotate(now);
            }
            self.generations[0].entry(hash, |known| *known == hash, |known| *known).or_insert(hash);
        }
    }

    /// Whether a hash is known.
    pub fn contains(&self, hash: u64) -> bool {
        self.generations
            .iter()
            .any(|generation| generation.find(hash, |known| *known == hash).is_some())
    }

    /// Forgets all hashes.
    pub fn clear(&mut self) {
        self.generations = Default::default();
    }

    fn rotate(&mut self, now: Duration) {
        let next = HashTable::with_capacity(self.generations[0].len());
        self.generations[1] = std::mem::replace(&mut self.generations[0], next);
        self.since = now;
    }
}
