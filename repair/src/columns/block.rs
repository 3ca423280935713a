//! The layout of an uncompressed data block of RocksDB.
//!
//! ```text
//! block = entry*  restart:u32*  count of restarts:u32             little-endian
//! entry = shared:number  unshared:number  value length:number  unshared bytes of the key  value
//! key   = user key  type:u8  sequence:u56                         little-endian
//! ```
//!
//! A restart is the offset of every 16th entry, which shares nothing. Any other entry shares all
//! it can with the previous key. The high four bits of the count are flags for other layouts.
//!
//! Invariant: [`BlockReader`] accepts only what [`write_block`] makes of the same rows.

use super::{ROW_LEN_MAX, at_most, low_byte};
use crate::codec::Reader;

/// The number of entries from one restart to the next.
pub(super) const RESTART_INTERVAL: usize = 16;
/// The length of the sequence number, which ends a key.
pub(super) const SEQUENCE_LEN: usize = 7;
/// The length of the type and the sequence number.
pub(super) const TRAILER_LEN: usize = 1 + SEQUENCE_LEN;

/// What [`BlockReader::read_into`] has found.
pub(super) struct Entry<'a> {
    pub(super) key_len: usize,
    /// The bytes of the key that differ from the previous key. A restart counts none.
    pub(super) new_key_len: usize,
    pub(super) value: &'a [u8],
}

/// Reads the entries of a block in order.
pub(super) struct BlockReader<'a> {
    entries: Reader<'a>,
    entries_len: usize,
    restarts: &'a [[u8; 4]],
    count: usize,
    /// Where the previous key starts in the caller's buffer, and its length.
    key_start: usize,
    key_len: usize,
}

impl<'a> BlockReader<'a> {
    /// Reads the footer. A flag makes the count too large for the block, which is thus refused.
    pub(super) fn new(block: &'a [u8]) -> Option<Self> {
        let (rest, count) = block.split_last_chunk()?;
        let count = at_most(u32::from_le_bytes(*count).into(), rest.len() / 4)?;
        let (entries, restarts) = rest.split_at(rest.len() - 4 * count);
        Some(Self {
            entries: Reader::new(entries),
            entries_len: entries.len(),
            restarts: restarts.as_chunks().0,
            count: 0,
            key_start: 0,
            key_len: 0,
        })
    }

    /// Returns the number of entries, rounded up to whole intervals.
    pub(super) fn capacity(&self) -> usize {
        self.restarts.len() * RESTART_INTERVAL
    }

    /// Returns the number of bytes that have been read.
    pub(super) fn offset(&self) -> usize {
        self.entries_len - self.entries.rest().len()
    }

    /// Whether all entries and all restarts have been read.
    pub(super) fn is_finished(&self) -> bool {
        self.entries.is_empty() && self.count + RESTART_INTERVAL > self.capacity()
    }

    /// Appends the next key and value to `rows`, which must still have the previous ones.
    #[inline]
    pub(super) fn read_into(&mut self, rows: &mut Vec<u8>) -> Option<Entry<'a>> {
        let offset = self.offset();
        let [shared, unshared, value_len] = self.read_lengths()?;
        if shared > self.key_len {
            return None;
        }
        let bytes = self.entries.take((unshared + value_len) as u64).ok()?;
        let key_len = shared + unshared;

        let is_restart = self.count.is_multiple_of(RESTART_INTERVAL);
        let is_canonical = if is_restart {
            let restart = self.restarts.get(self.count / RESTART_INTERVAL)?;
            shared == 0 && u64::from(u32::from_le_bytes(*restart)) == offset as u64
        } else {
            shared == self.key_len.min(key_len) || rows[self.key_start + shared] != bytes[0]
        };
        if !is_canonical || key_len < TRAILER_LEN || key_len + value_len > ROW_LEN_MAX {
            return None;
        }

        let start = rows.len();
        rows.extend_from_within(self.key_start..self.key_start + shared);
        rows.extend_from_slice(bytes);
        self.key_start = start;
        self.key_len = key_len;
        self.count += 1;
        let new_key_len = if is_restart { 0 } else { unshared };
        Some(Entry { key_len, new_key_len, value: &bytes[unshared..] })
    }

    #[inline]
    fn read_lengths(&mut self) -> Option<[usize; 3]> {
        let (bytes, rest) = self.entries.rest().split_first_chunk::<3>()?;
        if bytes[0] | bytes[1] | bytes[2] < 0x80 {
            self.entries = Reader::new(rest);
            return Some(bytes.map(usize::from));
        }
        let mut length = || at_most(self.entries.number().ok()?, ROW_LEN_MAX);
        Some([length()?, length()?, length()?])
    }
}

/// Fills `block`, which must have the exact size. Each row is a key that is followed by its value,
/// together of less than 16 KiB, and the length of that key.
#[inline]
pub(super) fn write_block<'a>(
    block: &mut [u8],
    rows: impl ExactSizeIterator<Item = Option<(&'a [u8], usize)>>,
) -> Option<()> {
    let count = rows.len().div_ceil(RESTART_INTERVAL);
    let (rest, footer) = block.split_last_chunk_mut()?;
    *footer = u32::try_from(count).ok()?.to_le_bytes();
    let entries_len = rest.len().checked_sub(4 * count)?;
    let (mut free, restarts) = rest.split_at_mut(entries_len);
    let mut restarts = restarts.as_chunks_mut().0.iter_mut();
    let mut previous: &[u8] = &[];
    for (index, row) in rows.enumerate() {
        let (row, key_len) = row?;
        let (key, value) = row.split_at_checked(key_len)?;
        if index.is_multiple_of(RESTART_INTERVAL) {
            *restarts.next()? = u32::try_from(entries_len - free.len()).ok()?.to_le_bytes();
            previous = &[];
        }
        let shared = shared_len(previous, key);
        let rest = row.get(shared..)?;
        free = put_lengths(free, [shared, key_len - shared, value.len()])?;
        free.split_off_mut(..rest.len())?.copy_from_slice(rest);
        previous = key;
    }
    free.is_empty().then_some(())
}

/// Writes the three numbers of an entry, and returns the space after them.
#[inline]
fn put_lengths(mut free: &mut [u8], lengths: [usize; 3]) -> Option<&mut [u8]> {
    if lengths[0] | lengths[1] | lengths[2] < 0x80 {
        let (bytes, rest) = free.split_first_chunk_mut()?;
        *bytes = lengths.map(low_byte);
        return Some(rest);
    }
    for mut length in lengths {
        if length >= 0x80 {
            *free.split_off_first_mut()? = low_byte(length) | 0x80;
            length >>= 7;
        }
        *free.split_off_first_mut()? = low_byte(length);
    }
    Some(free)
}

/// Returns the length of the common prefix.
#[inline]
pub(super) fn shared_len(one: &[u8], other: &[u8]) -> usize {
    let len = one.len().min(other.len());
    let Some(last) = len.checked_sub(16) else {
        return one.iter().zip(other).take_while(|(one, other)| one == other).count();
    };
    // The last word overlaps the one before it.
    let mut start = 0;
    loop {
        let word = |bytes: &[u8]| bytes[start..].first_chunk().copied().map(u128::from_le_bytes);
        let difference = word(one).unwrap_or(0) ^ word(other).unwrap_or(0);
        if difference != 0 || start == last {
            return start + difference.trailing_zeros() as usize / 8;
        }
        start = last.min(start + 16);
    }
}
