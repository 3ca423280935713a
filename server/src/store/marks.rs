//! Dirty marks: the sequence number of the last write to each slice of a table.
//!
//! Marks show which Merkle tree digests are stale. The commit loop raises them from each committed
//! batch before it acknowledges any write, so no write can omit its mark.
//!
//! Invariant: a digest records the store's sequence number from *before* its scan began, and is
//! stale while the mark of its slice is greater. A write before the scan is in the digest. A write
//! during or after the scan makes the mark greater. Marks are never cleared, because clearing a
//! mark after a scan would lose the writes that arrived during the scan.
//!
//! ```text
//! sequence   100        103          107
//! write            W(103)      X(107)
//! digest      reads 100, scans, may or may not see W        mark 107 > 100: stale
//! ```
//!
//! The sequence number is read after the commit and not predicted, because deleting the rows of
//! dropped tables also raises it, outside the commit loop. Marks are kept only in memory, because
//! every digest is recomputed from disk after a restart. They use 512 bytes for each 1/256 of the
//! ring in which an existing table was written. `replica::repair::digests` reads them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use parking_lot::Mutex;
use repair::bucket::{Slice, slices_of};
use ring::Token;
use schema::{RowKey, TableEpoch};

use super::engine::{Batch, Family};

/// The number of slices whose marks are allocated together.
const BLOCK: usize = 64;

/// The marks of all tables.
#[derive(Debug, Default)]
pub struct Marks {
    tables: Mutex<Tables>,
}

/// The marks of each table epoch, by block number.
type Tables = BTreeMap<TableEpoch, BTreeMap<u16, Box<[u64; BLOCK]>>>;

impl Marks {
    /// Raises the marks of all rows that `batch` changes, and of the slices that it has `emptied`,
    /// to `sequence`, which is the store's sequence number after the commit. A reader sees all of
    /// these marks raised or none.
    pub(super) fn raise(
        &self,
        batch: &Batch,
        emptied: impl IntoIterator<Item = (TableEpoch, Slice)>,
        sequence: u64,
    ) {
        let written = batch.keys(Family::Rows).filter_map(|key| RowKey::slice_of(key));
        let mut last = None;
        let mut changed =
            written.chain(emptied).filter(|slice| last.replace(*slice) != Some(*slice));
        let Some(first) = changed.next() else { return };
        let mut tables = self.tables.lock();
        for (table_epoch, slice) in std::iter::once(first).chain(changed) {
            let (block, at) = place_of(slice);
            let table = tables.entry(table_epoch).or_default();
            let block = table.entry(block).or_insert_with(|| Box::new([0; BLOCK]));
            block[at] = block[at].max(sequence);
        }
    }

    /// Returns the mark of each of the table's slices that overlaps `tokens`, in token order. The
    /// mark is 0 if the slice has not been written since startup.
    pub fn of(&self, table_epoch: TableEpoch, tokens: &RangeInclusive<Token>) -> Vec<u64> {
        let mut marks = vec![0; slices_of(tokens).len()];
        for (at, part) in mark_ranges(&self.tables.lock(), table_epoch, tokens) {
            marks[at..at + part.len()].copy_from_slice(part);
        }
        marks
    }

    /// Returns the sum of the marks of the slices that overlap `tokens`. It changes whenever one of
    /// them is written. Their maximum would not: two commit lanes can raise marks to the same number,
    /// one after the other.
    pub fn total(&self, table_epoch: TableEpoch, tokens: &RangeInclusive<Token>) -> u64 {
        let tables = self.tables.lock();
        let marks = mark_ranges(&tables, table_epoch, tokens).flat_map(|(_, part)| part);
        marks.copied().fold(0, u64::wrapping_add)
    }

    /// Drops the marks of tables for which `is_kept` returns false.
    pub fn retain(&self, is_kept: impl Fn(TableEpoch) -> bool) {
        self.tables.lock().retain(|table_epoch, _| is_kept(*table_epoch));
    }
}

/// Returns the runs of marks for the slices that overlap `tokens`, each with the offset of its
/// first slice. Slices outside these runs have the mark 0.
fn mark_ranges<'a>(
    tables: &'a Tables,
    table_epoch: TableEpoch,
    tokens: &RangeInclusive<Token>,
) -> impl Iterator<Item = (usize, &'a [u64])> {
    let [start, end] = [*tokens.start(), *tokens.end()].map(Slice::of);
    let [first, last] = [start, end].map(|slice| usize::from(slice.number()));
    let blocks =
        tables.get(&table_epoch).map(|blocks| blocks.range(place_of(start).0..=place_of(end).0));
    blocks.into_iter().flatten().map(move |(number, block)| {
        let start = usize::from(*number) * BLOCK;
        let from = start.max(first);
        let to = (start + BLOCK).min(last + 1);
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
