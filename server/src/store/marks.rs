//! When each slice of a table was last written: what tells that a digest is out of date.
//!
//! The commit loop itself raises the marks, from the batch that it has committed and before anybody
//! is answered, so that no write can forget its mark. Law: a digest holds the sequence number of the
//! store as read *before* its scan began, and is out of date while the mark of its slice is greater.
//! So it does not matter when a write comes: before the scan, and the digest has it; during the scan
//! or later, and the mark is greater. Marks are never taken back, for a mark that is cleared after a
//! scan takes the writes with it that came meanwhile.
//!
//! ```text
//! sequence   100        103          107
//! write            W(103)      X(107)
//! digest      reads 100, scans, misses W or has it by chance        mark 107 > 100: out of date
//! ```
//!
//! The sequence number is read after the commit, and not made up before: rows of ended tables are
//! removed beside the commit loop, and raise it too. Marks live in memory, because every digest is
//! computed from disk after a start. Bound: 512 bytes for each 1/256 of the ring that a living table
//! was written in. Callers: `store::commit` raises, `replica::digests` asks.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard, PoisonError};

use repair::bucket::{Slice, slices_of};
use ring::Token;
use schema::{RowKey, TableEpoch};

use super::engine::{Batch, Family};

/// How many slices are kept together.
const BLOCK: usize = 64;

/// Marks by the epoch of their table and the number of their block.
type Blocks = BTreeMap<(TableEpoch, u16), Box<[u64; BLOCK]>>;

/// The marks of all tables.
#[derive(Debug, Default)]
pub struct Marks {
    blocks: Mutex<Blocks>,
}

impl Marks {
    /// Raises the marks of all rows that `batch` changes to `sequence`, the store's own after the
    /// batch was committed.
    pub(super) fn raise(&self, batch: &Batch, sequence: u64) {
        let changed = batch.keys(Family::Rows).filter_map(|key| RowKey::slice_of(key));
        self.raise_slices(changed, sequence);
    }

    /// The same for these slices.
    pub(super) fn raise_slices(
        &self,
        mut changed: impl Iterator<Item = (TableEpoch, Slice)>,
        sequence: u64,
    ) {
        let Some(first) = changed.next() else { return };
        let mut blocks = self.blocks();
        for (table_epoch, slice) in std::iter::once(first).chain(changed) {
            let (block, at) = place_of(slice);
            let block = blocks.entry((table_epoch, block)).or_insert_with(|| Box::new([0; BLOCK]));
            block[at] = block[at].max(sequence);
        }
    }

    /// The mark of each slice of an epoch of a table that has some of these tokens, in their order;
    /// 0 where it was not written since the start.
    pub fn of(&self, table_epoch: TableEpoch, tokens: &RangeInclusive<Token>) -> Vec<u64> {
        let mut marks = vec![0; slices_of(tokens).len()];
        for (at, part) in mark_ranges(&self.blocks(), table_epoch, tokens) {
            marks[at..at + part.len()].copy_from_slice(part);
        }
        marks
    }

    /// The newest of these marks: it has risen if one of the slices was written.
    pub fn newest(&self, table_epoch: TableEpoch, tokens: &RangeInclusive<Token>) -> u64 {
        let blocks = self.blocks();
        let marks = mark_ranges(&blocks, table_epoch, tokens).flat_map(|(_, part)| part);
        marks.copied().max().unwrap_or(0)
    }

    /// Forgets tables that nobody asks for any more.
    pub fn retain(&self, is_kept: impl Fn(TableEpoch) -> bool) {
        self.blocks().retain(|(table_epoch, _), _| is_kept(*table_epoch));
    }

    /// Takes a mark back, which loses sight of writes. Tests plant this bug to show that they would
    /// find it.
    pub fn clear(&self, table_epoch: TableEpoch, slice: Slice) {
        let (block, at) = place_of(slice);
        if let Some(block) = self.blocks().get_mut(&(table_epoch, block)) {
            block[at] = 0;
        }
    }

    fn blocks(&self) -> MutexGuard<'_, Blocks> {
        self.blocks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The marks of the slices that have some of these tokens, and which of these slices is the first of
/// each range; those that are missing are 0.
fn mark_ranges<'a>(
    blocks: &'a Blocks,
    table_epoch: TableEpoch,
    tokens: &RangeInclusive<Token>,
) -> impl Iterator<Item = (usize, &'a [u64])> {
    let [start, end] = [*tokens.start(), *tokens.end()].map(Slice::of);
    let [first, last] = [start, end].map(|slice| usize::from(slice.number()));
    let blocks = blocks.range((table_epoch, place_of(start).0)..=(table_epoch, place_of(end).0));
    blocks.map(move |((_, number), block)| {
        let start = usize::from(*number) * BLOCK;
        let (from, to) = (start.max(first), (start + BLOCK).min(last + 1));
        (from - first, &block[from - start..to - start])
    })
}

fn place_of(slice: Slice) -> (u16, usize) {
    let number = usize::from(slice.number());
    let block = u16::try_from(number / BLOCK).expect("slices are numbered by u16");
    (block, number % BLOCK)
}

#[cfg(test)]
mod tests;
