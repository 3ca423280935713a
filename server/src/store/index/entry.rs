//! The keys of index entries. An entry has no value.
//!
//! ```text
//! marks: FF 01 | index id u32 | bucket u8 | 01, escaped term | row key from its token on
//!                                         | 00               |
//! ```
//!
//! The second form stands for any term. It replaces the entries of a row that has too many.
//!
//! A bucket is a sixteenth of the token ring. Results are in token order, so a search for a range
//! of terms must sort all its entries, but only one bucket at a time. A search for one term seeks
//! once in each bucket. A materialized view is read in the order of its terms, so it uses only
//! bucket 0.

use bytes::{BufMut, Bytes};
use schema::{IndexId, KeyRange, TableEpoch, TermRange};
use types::key::{decode_bytes, encode_bytes, skip_bytes};

/// No row key begins with these bytes, and neither do the purge confirmations in the same family.
const PREFIX: [u8; 2] = [0xFF, 0x01];
const HEAD_LEN: usize = PREFIX.len() + 4;

/// The length of the table id and the table epoch, which entries leave out of the row key.
pub const TABLE_EPOCH_LEN: usize = 8;

const ANY_TERM: u8 = 0;
const ONE_TERM: u8 = 1;

/// The parts of an entry's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The bucket of the row's token.
    pub bucket: u8,
    /// The term in its stored form.
    pub term: &'a [u8],
    /// The row key from its token on.
    pub tail: &'a [u8],
}

impl<'a> Entry<'a> {
    /// Returns `None` if `key` is malformed.
    pub fn read(key: &'a [u8]) -> Option<Self> {
        let (&bucket, rest) = key.get(HEAD_LEN..)?.split_first()?;
        let (&form, mut tail) = rest.split_first()?;
        if form != ANY_TERM {
            skip_bytes(&mut tail).ok()?;
        }
        Some(Self { bucket, term: &rest[..rest.len() - tail.len()], tail })
    }

    /// Whether the entry stands for any term.
    pub fn is_for_any_term(&self) -> bool {
        self.term == [ANY_TERM]
    }

    /// Returns the key of the entry, or a position between entries if the parts are incomplete.
    pub fn to_key(self, index: IndexId) -> Vec<u8> {
        [&PREFIX[..], &index.0.to_be_bytes(), &[self.bucket], self.term, self.tail].concat()
    }
}

/// Returns the key of a row's entry for a term, or for any term.
pub fn key(index: IndexId, term: Option<&[u8]>, row: &[u8]) -> Bytes {
    key_in(bucket_of(row.get(TABLE_EPOCH_LEN..).unwrap_or_default()), index, term, row)
}

/// Like [`key`], for a materialized view.
pub fn key_of_view(view: IndexId, term: Option<&[u8]>, row: &[u8]) -> Bytes {
    key_in(0, view, term, row)
}

/// Returns the keys of a view's entries for any term, and of those for `terms`.
pub fn view_ranges(view: IndexId, terms: &TermRange) -> [KeyRange; 2] {
    let position = |term: &Bytes| key_of_view(view, Some(term), &[]);
    let of_terms = KeyRange::new(position(&terms.start), terms.end.as_ref().map(position));
    [KeyRange::prefix(key_of_view(view, None, &[])), of_terms.within(&range(view))]
}

/// Returns the row keys in the view and in the base table that an entry of a view stands for.
pub fn view_and_row_key(table_epoch: TableEpoch, key: &[u8]) -> Option<(Bytes, Bytes)> {
    let mut rest = key.get(HEAD_LEN..)?.strip_prefix(&[0, ONE_TERM])?;
    let term = decode_bytes(&mut rest).ok()?;
    Some((row_key(table_epoch, &term), row_key(table_epoch, rest)))
}

fn key_in(bucket: u8, index: IndexId, term: Option<&[u8]>, row: &[u8]) -> Bytes {
    let tail = row.get(TABLE_EPOCH_LEN..).unwrap_or_default();
    let mut key =
        Vec::with_capacity(HEAD_LEN + 8 + term.map_or(0, |term| 2 * term.len()) + tail.len());
    key.put_slice(&PREFIX);
    key.put_u32(index.0);
    key.put_u8(bucket);
    put_term(term, &mut key);
    key.put_slice(tail);
    key.into()
}

/// Whether a key of the family belongs to an entry.
pub fn is_entry(key: &[u8]) -> bool {
    key.starts_with(&PREFIX)
}

/// Returns the keys of the entries of all indexes.
pub fn all() -> KeyRange {
    KeyRange::prefix(&PREFIX[..])
}

/// Returns the index of an entry.
pub fn index_of(key: &[u8]) -> Option<IndexId> {
    Some(IndexId(u32::from_be_bytes(*key.strip_prefix(&PREFIX)?.first_chunk()?)))
}

/// Returns the keys of all entries of an index.
pub fn range(index: IndexId) -> KeyRange {
    KeyRange::prefix([&PREFIX[..], &index.0.to_be_bytes()].concat())
}

/// Returns the key of the row with this tail.
pub fn row_key(table_epoch: TableEpoch, tail: &[u8]) -> Bytes {
    [&table_epoch.table.to_be_bytes()[..], &table_epoch.epoch.to_be_bytes(), tail].concat().into()
}

/// Returns the bucket of a row key's tail.
pub fn bucket_of(tail: &[u8]) -> u8 {
    tail.first().map_or(0, |first| first >> 4)
}

/// Returns a tail that is greater than those of all earlier buckets, and less than those of this one.
pub fn start_of(bucket: u8) -> [u8; 8] {
    [bucket << 4, 0, 0, 0, 0, 0, 0, 0]
}

/// Returns the ranges of stored terms that a search for `terms` must read, in order.
pub fn stored_ranges(terms: &[TermRange]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let stored = |term: &[u8]| {
        let mut stored = Vec::new();
        put_term(Some(term), &mut stored);
        stored
    };
    let of_terms = terms.iter().map(|range| {
        (stored(&range.start), range.end.as_deref().map_or_else(|| vec![ONE_TERM + 1], stored))
    });
    [(vec![ANY_TERM], vec![ONE_TERM])].into_iter().chain(of_terms).collect()
}

fn put_term(term: Option<&[u8]>, out: &mut Vec<u8>) {
    out.push(if term.is_some() { ONE_TERM } else { ANY_TERM });
    if let Some(term) = term {
        encode_bytes(term, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_stable() {
        let table_epoch = TableEpoch { table: 7, epoch: 2 };
        let row = row_key(table_epoch, b"\xA5tail");
        let cases: [(Option<&[u8]>, &[u8]); 2] = [
            (Some(b"a\0"), b"\xFF\x01\0\0\0\x09\x0A\x01a\0\xFF\0\x01\xA5tail"),
            (None, b"\xFF\x01\0\0\0\x09\x0A\0\xA5tail"),
        ];
        for (term, golden) in cases {
            assert_eq!(key(IndexId(9), term, &row), golden);
            let entry = Entry::read(golden).unwrap();
            assert_eq!((entry.is_for_any_term(), entry.tail), (term.is_none(), &b"\xA5tail"[..]));
            assert_eq!(entry.to_key(IndexId(9)), golden);
        }
    }
}
