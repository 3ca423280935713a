//! Limits merge operand chains by counting the operands written to a row since it was collapsed.
//!
//! A read merges all operands on top of a row's value, so a frequently written row must be
//! collapsed into one value periodically. RocksDB can do this itself, but it then looks up the
//! chain before each merge, which costs as much as the merge. This module instead counts operands
//! in slots indexed by the hash of the key. A row is collapsed early if it shares its slot with
//! other rows, and late only if all counts are reset.
//!
//! Collapsing a large row costs more than reading its operands, and writes the whole row to the
//! WAL. So larger rows are collapsed less often, and adding an element costs the same in a map of
//! any size.
//!
//! The counts use 384 KiB. Commit lanes update them without a lock, and may lose an update.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU16, AtomicUsize};

use smallvec::SmallVec;

/// The chain length at which a small row is collapsed.
pub(super) const CHAIN_MAX: u8 = 32;

/// A row's chain may be one operand longer for each multiple of this size.
const BYTES_PER_OPERAND: usize = 128;

const PLACES: usize = 1 << 16;

/// All counts are reset after this many merges. Otherwise the other rows in a slot would eventually
/// cause every row to be collapsed. By then a memtable flush has collapsed the chains anyway.
const MERGES_KEPT: usize = PLACES * 4;

/// A value for each key of a batch. Most batches need no allocation for it.
type PerKey<T> = SmallVec<[T; 64]>;

/// Counts operands by row.
pub(super) struct Chains {
    chains: Box<[Chain]>,
    merges: AtomicUsize,
}

/// The operand count and the limit of one slot.
#[derive(Default)]
struct Chain {
    length: AtomicU16,
    /// The operands that the chain may have beyond [`CHAIN_MAX`].
    extra: AtomicU16,
    /// A fingerprint of the row whose collapse was last put off, or 0.
    put_off: AtomicU16,
}

impl Default for Chains {
    fn default() -> Self {
        Self { chains: (0..PLACES).map(|_| Chain::default()).collect(), merges: 0.into() }
    }
}

impl Chain {
    /// Returns whether the chain is full, and then starts a new one.
    fn add_operand(&self) -> bool {
        let length = self.length.load(Relaxed) + 1;
        let is_full = length >= self.extra.load(Relaxed).saturating_add(CHAIN_MAX.into());
        self.length.store(if is_full { 0 } else { length }, Relaxed);
        is_full
    }
}

impl Chains {
    /// Counts an operand for each key. Returns for each whether its row should be collapsed now.
    pub(super) fn count<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) -> PerKey<bool> {
        // Most slots are not in the CPU's cache. In a loop of their own, those misses overlap.
        let chains: PerKey<&Chain> = keys.map(|key| self.chain(key)).collect();
        let are_full = chains.iter().map(|chain| chain.add_operand()).collect();
        self.note_batch(chains.len());
        are_full
    }

    /// Records the number of operands in a batch, and resets all counts if that is due.
    fn note_batch(&self, merges: usize) {
        if self.merges.fetch_add(merges, Relaxed) + merges > MERGES_KEPT {
            self.merges.store(0, Relaxed);
            let counts =
                self.chains.iter().flat_map(|chain| [&chain.length, &chain.extra, &chain.put_off]);
            counts.for_each(|count| count.store(0, Relaxed));
        }
    }

    /// Records that the row under `key` was collapsed into a value of this size.
    pub(super) fn note_joined(&self, key: &[u8], bytes: usize) {
        let extra = u16::try_from(bytes / BYTES_PER_OPERAND).unwrap_or(u16::MAX);
        self.chain(key).extra.store(extra, Relaxed);
    }

    /// Puts off the collapse of a row that is not cached. Returns `false` if that row was also the
    /// last to be put off: it is then written often enough to be worth a read from the disk.
    pub(super) fn put_off(&self, key: &[u8]) -> bool {
        let fingerprint = (crc32fast::hash(key) >> 16) as u16 | 1;
        self.chain(key).put_off.swap(fingerprint, Relaxed) != fingerprint
    }

    fn chain(&self, key: &[u8]) -> &Chain {
        &self.chains[crc32fast::hash(key) as usize % PLACES]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn larger_rows_are_collapsed_less_often() {
        let chains = Chains::default();
        let joined = |bytes: usize| {
            let mut count = 0;
            for _ in 0..10_000 {
                if chains.count([&b"k"[..]].into_iter())[0] {
                    chains.note_joined(b"k", bytes);
                    count += 1;
                }
            }
            count
        };
        assert_eq!(joined(10), 10_000 / usize::from(CHAIN_MAX));
        assert!(joined(1 << 20) <= 2);
        assert_eq!(joined(1 << 20), 1);
    }
}
