//! A list of changes to rows: the key of each, and a hash of what was written.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use crate::compare::Span;

/// The length of a row key's table id, table epoch and first byte of the token.
const REGION_LEN: usize = 9;

/// The length of those keys' table id, table epoch and token.
const HEAD_LEN: usize = 16;

/// Changes in the order in which they were made.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    /// For each changed row: `hash u64, key length u32, key`, big endian.
    rows: Vec<u8>,
    count: usize,
    /// Spans that were filled at once, each with a hash of the content.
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
        self.rows.put_u64(hash);
        self.rows.put_u32(u32::try_from(key.len()).expect("a key is far below 4 GiB"));
        self.rows.put_slice(key);
        self.count += 1;
    }

    /// Adds a span that was filled with content of this hash.
    pub fn push_load(&mut self, span: Span, hash: u64) {
        self.loads.push((hash, span));
    }

    /// Moves all changes of `other` to the end of this list. `other` keeps its buffer.
    pub fn append(&mut self, other: &mut Self) {
        self.rows.append(&mut other.rows);
        self.loads.append(&mut other.loads);
        self.count += std::mem::take(&mut other.count);
    }

    /// Frees the unused memory of a finished list.
    pub fn shrink(&mut self) {
        self.rows.shrink_to_fit();
    }

    /// The number of changes.
    pub fn len(&self) -> usize {
        self.count + self.loads.len()
    }

    /// Whether there are no changes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The approximate memory, in bytes.
    pub fn bytes(&self) -> usize {
        let load = |(_, span): &(u64, Span)| size_of::<Span>() + span.start.len() + span.end.len();
        size_of::<Self>() + self.rows.len() + self.loads.iter().map(load).sum::<usize>()
    }

    /// Returns the hash and the key of each changed row.
    pub fn rows(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let mut rest = self.rows.as_slice();
        std::iter::from_fn(move || {
            let (hash, len) = (rest.try_get_u64().ok()?, rest.try_get_u32().ok()?);
            Some((hash, rest.split_off(..len as usize)?))
        })
    }

    /// Returns the hash and the span of each load.
    pub fn loads(&self) -> &[(u64, Span)] {
        &self.loads
    }

    pub(super) fn hashes(&self) -> impl Iterator<Item = u64> {
        self.rows().map(|(hash, _)| hash).chain(self.loads.iter().map(|(hash, _)| *hash))
    }

    /// Returns spans that contain all changes. A row stands for a 256th of its table, which bounds
    /// the number of spans.
    pub(super) fn regions(&self) -> Vec<Span> {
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
