//! The key of the row that holds a CQL partition's static columns.
//!
//! The key is the partition's prefix with a different last byte:
//!
//! ```text
//! … partition key | 00 00                 the static row
//! … partition key | 00 01                 range tombstones, or the only row of a table
//!                                         without clustering columns
//! … partition key | 00 01 | clustering    regular rows
//! ```
//!
//! Invariant: the static row sorts after the previous partition and before every other key of its
//! own partition. It never equals a regular row's key, whatever the clustering types are, and no
//! clustering range contains it, not even the unbounded one. Operations on rows therefore affect
//! static columns only if they address them explicitly.

use bytes::Bytes;
use types::key::decode_bytes;

use super::{HEAD, KeyRange, PartitionPrefix, RowKey};

/// The last byte of the partition key's terminator in a regular row's key.
const ROWS: u8 = 0x01;
/// The last byte of the terminator in the static row's key.
const STATIC: u8 = 0x00;

impl PartitionPrefix {
    /// The key of the row that holds the partition's static columns.
    pub fn static_row(&self) -> RowKey {
        let bytes = ended(&self.0, STATIC);
        RowKey { clustering_at: bytes.len(), bytes }
    }

    /// Returns the key range that contains only the static row.
    pub fn static_range(&self) -> KeyRange {
        KeyRange::between(self.static_row(), self.0.clone())
    }

    /// Returns the key range of the static row and all regular rows.
    pub fn range_with_static(&self) -> KeyRange {
        let end = self.range().end().cloned();
        let end = end.expect("the partition key's terminator has a byte below 0xFF");
        KeyRange::between(self.static_row(), end)
    }
}

impl RowKey {
    /// Whether the row holds the static columns of its partition.
    #[inline]
    pub fn is_static(&self) -> bool {
        self.clustering_at == self.bytes.len() && self.bytes.last() == Some(&STATIC)
    }

    /// Returns whether a stored key belongs to a static row. Most keys are ruled out by their last
    /// two bytes.
    #[inline]
    pub fn is_of_static_row(key: &[u8]) -> bool {
        key.ends_with(&[0, STATIC]) && key.len() > HEAD && is_whole(key)
    }
}

/// Returns whether the key ends in the static terminator, directly after its partition key.
pub(super) fn is_whole(key: &[u8]) -> bool {
    let ended = ended(key, ROWS);
    let mut rest = ended.get(HEAD..).unwrap_or_default();
    key.ends_with(&[0, STATIC]) && decode_bytes(&mut rest).is_ok() && rest.is_empty()
}

/// Returns the partition prefix for a static row's key.
pub(super) fn prefix(key: &[u8]) -> Bytes {
    ended(key, ROWS)
}

fn ended(key: &[u8], last: u8) -> Bytes {
    let mut key = key.to_vec();
    if let Some(byte) = key.last_mut() {
        *byte = last;
    }
    key.into()
}

#[cfg(test)]
mod tests {
    use std::ops::Bound;

    use proptest::prelude::*;
    use ring::Token;

    use super::super::TableEpoch;
    use super::*;

    const TABLE_EPOCH: TableEpoch = TableEpoch { table: 7, epoch: 2 };

    fn partition(token: i64, key: &[u8]) -> PartitionPrefix {
        PartitionPrefix::new(TABLE_EPOCH, Token::new(token), key)
    }

    #[test]
    fn the_key_encoding_is_stable() {
        let golden = [
            0, 0, 0, 7, 0, 0, 0, 2, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xfe, //
            b'a', 0, 0xff, b'b', 0, 0,
        ];
        assert_eq!(partition(-2, b"a\0b").static_row().as_bytes().as_ref(), golden);
    }

    #[test]
    fn no_range_of_clustering_keys_holds_the_static_row() {
        let partition = partition(1, b"p");
        let key = partition.static_row();
        let all = partition.range_of_clustering(Bound::Unbounded, Bound::Unbounded);
        assert!(!all.contains(key.as_bytes()) && !partition.range().contains(key.as_bytes()));
        assert!(partition.range_with_static().contains(key.as_bytes()));
        assert!(partition.range_with_static().contains(partition.row(b"\xff").as_bytes()));
        let alone = partition.static_range();
        assert!(alone.contains(key.as_bytes()) && !alone.contains(partition.as_bytes()));
    }

    proptest! {
        #[test]
        fn static_row_comes_first_in_its_partition_and_behind_all_others(
            token in -2..2_i64, key in prop::collection::vec(0..3_u8, 0..4),
            other in prop::collection::vec(0..3_u8, 0..4), clustering in prop::collection::vec(0..3_u8, 0..4),
        ) {
            let own = partition(token, &key);
            let static_row = own.static_row();
            prop_assert!(static_row < own.row(&clustering));
            let read = RowKey::read(static_row.as_bytes().clone()).unwrap();
            prop_assert_eq!(&read, &static_row);
            prop_assert!(read.is_static() && RowKey::is_of_static_row(static_row.as_bytes()));
            prop_assert_eq!((read.partition_key(), read.partition()), (key.clone(), own.clone()));
            prop_assert!(read.clustering().is_empty());
            let row = own.row(&clustering);
            prop_assert!(!row.is_static() && !RowKey::is_of_static_row(row.as_bytes()));
            let neighbour = partition(token, &other).row(&clustering);
            if other != key {
                prop_assert_eq!(neighbour < static_row, other < key);
            }
        }
    }
}
