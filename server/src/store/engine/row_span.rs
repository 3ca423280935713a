//! The key range that the rows of one write occupy in their CQL partition.
//!
//! A write to a siblings or merge table reads each of its rows. Batches usually append rows, so one
//! seek that finds their span empty replaces all these reads.

use bytes::Bytes;
use schema::{KeyRange, PartitionPrefix};

use crate::faults::{Faults, plant};

/// The lowest and the highest of several keys of one CQL partition.
#[derive(Debug, Clone, Copy)]
pub struct RowSpan<'a> {
    first: &'a [u8],
    last: &'a [u8],
    /// The number of keys.
    pub rows: usize,
    faults: Faults,
}

impl<'a> RowSpan<'a> {
    /// Returns `None` for a single key, and for keys of several CQL partitions.
    pub fn of(mut keys: impl Iterator<Item = &'a [u8]>, faults: Faults) -> Option<Self> {
        let first = keys.next()?;
        let mut span = Self { first, last: first, rows: 1, faults };
        for key in keys {
            (span.first, span.last) = (span.first.min(key), span.last.max(key));
            span.rows += 1;
        }
        (span.first != span.last && span.last.starts_with(PartitionPrefix::of_key(span.first)?))
            .then_some(span)
    }

    /// The smallest range that contains all keys.
    pub fn range(&self) -> KeyRange {
        let mut end = [self.last, &[0]].concat();
        plant!(self.faults, SpanWithoutLast, end = self.last.to_vec());
        KeyRange::between(Bytes::copy_from_slice(self.first), end)
    }
}
