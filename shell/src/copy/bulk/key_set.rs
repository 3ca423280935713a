//! A set of keys in a temporary file, so that a table of any size needs no memory for it.
//!
//! The file is a series of hash tables, each four times as large as the one before. A key is in the
//! first table whose bucket had room for it, so nothing is ever moved. A billion keys fill seven
//! tables of 23 GB in all. The set stores hashes of 127 bits, which do not collide in practice.

use std::fs::File;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::io;
use std::os::unix::fs::FileExt as _;

const BUCKET_BYTES: usize = 4_096;
/// The number of buckets in the first table.
const BUCKETS_MIN: u64 = 1_024;
const GROWTH: u64 = 4;

type Entry = [u8; 16];
const FREE: Entry = [0; 16];

/// A set that only grows.
#[derive(Debug, Default)]
pub(super) struct KeySet {
    /// It is created for the first key, and has no name.
    file: Option<File>,
    hasher: RandomState,
}

impl KeySet {
    /// Whether the set has a key.
    pub(super) fn contains(&self, key: &impl Hash) -> io::Result<bool> {
        let Some(file) = &self.file else { return Ok(false) };
        Ok(find_room(file, self.hash(key))?.is_none())
    }

    /// Adds a key, and returns whether it is new.
    pub(super) fn insert(&mut self, key: &impl Hash) -> io::Result<bool> {
        let hash = self.hash(key);
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile()?),
        };
        let Some(offset) = find_room(file, hash)? else { return Ok(false) };
        file.write_all_at(&entry_of(hash), offset)?;
        Ok(true)
    }

    fn hash(&self, key: &impl Hash) -> [u64; 2] {
        [0_u8, 1].map(|half| self.hasher.hash_one((half, key)))
    }
}

/// The lowest bit is set, so that no entry equals [`FREE`].
fn entry_of([high, low]: [u64; 2]) -> Entry {
    (u128::from(high) << 64 | u128::from(low) | 1).to_be_bytes()
}

/// Returns the offset at which a hash belongs, or `None` if the file has it.
fn find_room(file: &File, hash: [u64; 2]) -> io::Result<Option<u64>> {
    let wanted = entry_of(hash);
    let mut first_bucket = 0;
    let mut buckets = BUCKETS_MIN;
    loop {
        let start = (first_bucket + hash[0] % buckets) * BUCKET_BYTES as u64;
        let mut bucket = [0; BUCKET_BYTES];
        // The file ends with its last entry, and the rest of that bucket is free.
        let mut filled = 0;
        while filled < BUCKET_BYTES
            && let len @ 1.. = file.read_at(&mut bucket[filled..], start + filled as u64)?
        {
            filled += len;
        }
        let (entries, _) = bucket.as_chunks();
        if let Some(at) = entries.iter().position(|entry| [wanted, FREE].contains(entry)) {
            return Ok((entries[at] == FREE).then_some(start + (at * FREE.len()) as u64));
        }
        first_bucket += buckets;
        buckets *= GROWTH;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_new_once() {
        let mut set = KeySet::default();
        assert!(!set.contains(&0).unwrap());
        for is_new in [true, false] {
            for key in 0..3_000 {
                assert_eq!(set.contains(&key).unwrap(), !is_new);
                assert_eq!(set.insert(&key).unwrap(), is_new);
            }
        }
    }

    #[test]
    fn a_full_bucket_overflows_into_the_next_tables() {
        let file = tempfile::tempfile().unwrap();
        let hashes = (0..600).map(|number| [7, 2 * number]);
        for hash in hashes.clone() {
            let offset = find_room(&file, hash).unwrap().unwrap();
            file.write_all_at(&entry_of(hash), offset).unwrap();
        }
        assert!(hashes.into_iter().all(|hash| find_room(&file, hash).unwrap().is_none()));
        let third_table = (1 + GROWTH) * BUCKETS_MIN * BUCKET_BYTES as u64;
        assert!(file.metadata().unwrap().len() > third_table);
    }
}
