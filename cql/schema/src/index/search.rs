//! Derives the term ranges of predicates.
//!
//! Operands are folded like stored values and then encoded with `encode_comparable`. The column's
//! current type may be used for that: a value that `Index::ty` can encode has the same bytes in
//! both types.

use std::ops::Bound;

use bytes::Bytes;

use super::term::{SHARED_TERM, Source, TERM_BYTES_MAX, cut, shorten_entry};
use super::{Index, IndexSearch, TermRange};
use crate::key_range::KeyRange;
use crate::tables::{Column, Table};

impl TermRange {
    /// Returns the range for an encoded value, element or map key.
    pub fn of_value(value: &[u8]) -> Self {
        Self::of_term(cut(value))
    }

    /// Returns the range for a map entry with this encoded key and value.
    pub fn of_entry(key: &[u8], value: &[u8]) -> Self {
        let mut term = [key, value].concat();
        shorten_entry(&mut term);
        Self::of_term(&term)
    }

    /// Returns the range for the values whose encodings start with `prefix`.
    pub fn of_prefix(prefix: &[u8]) -> Self {
        let range = KeyRange::prefix(Bytes::copy_from_slice(cut(prefix)));
        Self { start: range.start().clone(), end: range.end().cloned() }
    }

    /// Returns the range for the values between two encoded bounds. It may be empty. A bound that
    /// shares its term with other values is inclusive.
    pub fn between(lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Self {
        let is_whole = |bound: &[u8]| bound.len() < TERM_BYTES_MAX;
        let start = match lower {
            Bound::Excluded(bound) if is_whole(bound) => [bound, &[0]].concat().into(),
            Bound::Excluded(bound) | Bound::Included(bound) => Bytes::copy_from_slice(cut(bound)),
            Bound::Unbounded => Bytes::new(),
        };
        let end = match upper {
            Bound::Excluded(bound) if is_whole(bound) => Some(Bytes::copy_from_slice(bound)),
            Bound::Excluded(bound) | Bound::Included(bound) => Self::of_value(bound).end,
            Bound::Unbounded => None,
        };
        Self { start, end }
    }
}

impl Index {
    /// Builds the search for the ranges of one predicate, which may overlap or be empty.
    pub fn search(&self, table: &Table, mut ranges: Vec<TermRange>) -> IndexSearch {
        ranges.retain(|range| range.contains(&range.start));
        if !ranges.is_empty() && self.needs_shared_term(table) {
            ranges.push(TermRange::of_term(SHARED_TERM));
        }
        ranges.sort_unstable();
        ranges.dedup_by(|next, last| {
            let overlaps = last.contains(&next.start);
            if overlaps {
                last.end = last.end.take().zip(next.end.take()).map(|(one, other)| one.max(other));
            }
            overlaps
        });
        IndexSearch { index: self.id, terms: ranges }
    }

    /// Whether a value with the shared term can pass a predicate. If not, a search saves its seeks.
    fn needs_shared_term(&self, table: &Table) -> bool {
        let is_altered = |column: &Column| column.id == self.column && column.ty != self.ty;
        table.columns.iter().any(is_altered)
            || !self.ty.is_ordered()
            || Source::new(table, self) == Some(Source::AfterUserType)
    }
}
