//! A list of changes to rows: the key of each, and a hash of what was written.
//!
//! ```text
//! record  version u8 = 1, rows u32, length of their entries u32, an entry per row, two per load
//! entry   hash u64, key length u32, key                                            (big endian)
//! ```

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};
use twox_hash::XxHash3_64;

use crate::compare::Span;

/// The length of a row key's table id, table epoch and first byte of the token.
const REGION_LEN: usize = 9;

/// The length of those keys' table id, table epoch and token.
pub(super) const HEAD_LEN: usize = 16;

const VERSION: u8 = 1;
const HEADER_LEN: usize = 9;

/// Changes in the order in which they were made.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Changes {
    /// An entry for each changed row.
    rows: Vec<u8>,
    count: usize,
    /// Spans that were filled or purged at once, each with a hash of the content.
    loads: Vec<(u64, Span)>,
}

/// Returns the hash of a value or a merge operand under a key. A deletion has an empty value.
///
/// The hash has 64 bits and is not cryptographic. A collision hides a lost write until the next
/// comparison of stored rows.
pub fn hash_of(key: &[u8], value: &[u8]) -> u64 {
    let halves = [key, value].map(|part| XxHash3_64::oneshot(part).to_be_bytes());
    XxHash3_64::oneshot(halves.as_flattened())
}

impl Changes {
    /// Adds the change of one row.
    pub fn push(&mut self, key: &[u8], hash: u64) {
        put_entry(&mut self.rows, hash, key);
        self.count += 1;
    }

    /// Adds a span that was filled or purged, with a hash of the content.
    pub fn push_load(&mut self, span: Span, hash: u64) {
        self.loads.push((hash, span));
    }

    /// Removes all changes, and keeps the buffer.
    pub fn clear(&mut self) {
        self.rows.clear();
        self.loads.clear();
        self.count = 0;
    }

    /// Encodes the changes as a record.
    pub fn to_record(&self) -> Vec<u8> {
        let mut record = Vec::with_capacity(HEADER_LEN + self.rows.len());
        record.put_u8(VERSION);
        put_len(&mut record, self.count);
        put_len(&mut record, self.rows.len());
        record.put_slice(&self.rows);
        for (hash, span) in &self.loads {
            put_entry(&mut record, *hash, &span.start);
            put_entry(&mut record, *hash, &span.end);
        }
        record
    }

    /// Adds the changes of a record. Returns `None` if it is malformed.
    pub fn extend_from_record(&mut self, mut record: &[u8]) -> Option<()> {
        record.try_get_u8().ok().filter(|version| *version == VERSION)?;
        let count = record.try_get_u32().ok()?;
        let len = record.try_get_u32().ok()?;
        self.rows.put_slice(record.split_off(..len as usize)?);
        self.count += count as usize;
        while !record.is_empty() {
            let (hash, start) = take_entry(&mut record)?;
            let (_, end) = take_entry(&mut record)?;
            self.push_load(Bytes::copy_from_slice(start)..Bytes::copy_from_slice(end), hash);
        }
        Some(())
    }

    /// The number of changes.
    pub fn len(&self) -> usize {
        self.count + self.loads.len()
    }

    /// Whether there are no changes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the hash and the key of each changed row.
    pub fn rows(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let mut rest = self.rows.as_slice();
        std::iter::from_fn(move || take_entry(&mut rest))
    }

    /// Returns the hash and the span of each load.
    pub fn loads(&self) -> &[(u64, Span)] {
        &self.loads
    }

    /// Returns the hashes of all changes.
    pub fn hashes(&self) -> impl Iterator<Item = u64> {
        self.rows().map(|(hash, _)| hash).chain(self.loads.iter().map(|(hash, _)| *hash))
    }

    /// Returns spans that contain all changes. A row stands for a 256th of its table, which bounds
    /// the number of spans.
    pub fn regions(&self) -> Vec<Span> {
        let numbers = self.rows().filter_map(|(_, key)| {
            let mut number = [0; HEAD_LEN];
            number[..REGION_LEN].copy_from_slice(key.get(..REGION_LEN)?);
            Some(u128::from_be_bytes(number))
        });
        let key = |number: u128| Bytes::copy_from_slice(&number.to_be_bytes());
        let width = 1 << (8 * (HEAD_LEN - REGION_LEN));
        let regions = numbers.collect::<BTreeSet<_>>().into_iter();
        let regions = regions.map(|start| key(start)..key(start.saturating_add(width)));
        regions.chain(self.loads.iter().map(|(_, span)| span.clone())).collect()
    }
}

fn put_len(out: &mut Vec<u8>, len: usize) {
    out.put_u32(u32::try_from(len).expect("a commit is far below 4 GiB"));
}

fn put_entry(out: &mut Vec<u8>, hash: u64, key: &[u8]) {
    out.put_u64(hash);
    put_len(out, key.len());
    out.put_slice(key);
}

fn take_entry<'a>(rest: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    let hash = rest.try_get_u64().ok()?;
    let len = rest.try_get_u32().ok()?;
    Some((hash, rest.split_off(..len as usize)?))
}
