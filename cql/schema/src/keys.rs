//! Storage keys of rows, and the key ranges of a table, a token range or a CQL partition.
//!
//! Invariant: keys sort by table id, table epoch, token, partition key and clustering key, in that
//! order. A table, a token range and a CQL partition can therefore each be read with one contiguous
//! scan.
//!
//! ```text
//! table u32 | epoch u32 | token u64, sign flipped | partition key | clustering columns
//! big endian  big endian  big endian                00 -> 00 FF,    in the order of their
//!                                                   ends in 00 01   types (types::key)
//! ```
//!
//! A partition's static row sorts before its other rows (see `static_row`).

mod static_row;

use std::ops::{Bound, RangeInclusive};

use bytes::Bytes;
use repair::bucket::Slice;
use ring::Token;
use types::CqlType;
use types::key::{Order, decode_bytes, decode_component_into, encode_bytes, skip_bytes};

use super::key_range::KeyRange;

/// The length of the table id, table epoch and token that precede the partition key.
const HEAD: usize = 4 + 4 + 8;
const SIGN: u64 = 1 << 63;

/// A table id with a table epoch. TRUNCATE and DROP end an epoch, which deletes all of its rows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TableEpoch {
    /// The table id.
    pub table: u32,
    /// The table's epoch.
    pub epoch: u32,
}

impl TableEpoch {
    /// Returns the table epoch of a row key, or `None` if the key is too short.
    #[inline]
    pub fn of_key(key: &[u8]) -> Option<Self> {
        let (table, rest) = key.split_first_chunk()?;
        let epoch = rest.first_chunk()?;
        Some(Self { table: u32::from_be_bytes(*table), epoch: u32::from_be_bytes(*epoch) })
    }

    /// Returns the key range of all rows in this table epoch.
    pub fn range(self) -> KeyRange {
        KeyRange::prefix(self.prefix(0))
    }

    /// Returns the key range of all rows of `table`, in all of its epochs.
    pub fn range_of_table(table: u32) -> KeyRange {
        KeyRange::prefix(table.to_be_bytes().to_vec())
    }

    /// Returns the key range of the rows whose tokens lie in the inclusive range `tokens`.
    pub fn range_of_tokens(self, tokens: &RangeInclusive<Token>) -> KeyRange {
        let start = self.with_token(*tokens.start(), 0);
        // The exclusive end may carry over into the next token, table epoch or table.
        let last = KeyRange::prefix(self.with_token(*tokens.end(), 0));
        KeyRange::new(start, last.end().cloned())
    }

    fn prefix(self, more: usize) -> Vec<u8> {
        let mut key = Vec::with_capacity(8 + more);
        key.extend_from_slice(&self.table.to_be_bytes());
        key.extend_from_slice(&self.epoch.to_be_bytes());
        key
    }

    fn with_token(self, token: Token, more: usize) -> Vec<u8> {
        let mut key = self.prefix(8 + more);
        key.extend_from_slice(&(token.value().cast_unsigned() ^ SIGN).to_be_bytes());
        key
    }
}

/// The common prefix of all row keys in one CQL partition.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PartitionPrefix(Bytes);

impl PartitionPrefix {
    /// Builds the prefix from a serialized partition key and its token.
    pub fn new(table_epoch: TableEpoch, token: Token, partition_key: &[u8]) -> Self {
        // Reserve space for the terminator and for a typical clustering key.
        let mut key = table_epoch.with_token(token, partition_key.len() + 2 + 16);
        encode_bytes(partition_key, &mut key);
        Self(key.into())
    }

    /// Returns the prefix of a stored key. Returns `None` for a static row and a malformed key.
    #[inline]
    pub fn of_key(key: &[u8]) -> Option<&[u8]> {
        let mut rest = key.get(HEAD..)?;
        skip_bytes(&mut rest).ok()?;
        Some(&key[..key.len() - rest.len()])
    }

    /// Like [`Self::of_key`], but also appends the serialized partition key to `out`.
    pub fn decode_into<'k>(key: &'k [u8], out: &mut Vec<u8>) -> Option<&'k [u8]> {
        let mut rest = key.get(HEAD..)?;
        decode_component_into(&CqlType::Blob, Order::Ascending, &mut rest, out).ok()?;
        Some(&key[..key.len() - rest.len()])
    }

    /// Returns the key of the row with the encoded clustering key `clustering`, which is empty if
    /// the table has no clustering columns.
    pub fn row(&self, clustering: &[u8]) -> RowKey {
        if clustering.is_empty() {
            return RowKey { bytes: self.0.clone(), clustering_at: self.0.len() };
        }
        let mut key = Vec::with_capacity(self.0.len() + clustering.len());
        key.extend_from_slice(&self.0);
        key.extend_from_slice(clustering);
        RowKey { bytes: key.into(), clustering_at: self.0.len() }
    }

    /// Returns the key range of all rows of the partition, excluding the static row.
    pub fn range(&self) -> KeyRange {
        KeyRange::prefix(self.0.clone())
    }

    /// Returns the key range between two bounds, each an encoded prefix of the clustering key. An
    /// inclusive bound includes every row with that prefix, and an exclusive bound excludes them
    /// all.
    pub fn range_of_clustering(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> KeyRange {
        let prefix = |clustering: &[u8]| KeyRange::prefix(self.row(clustering).bytes);
        let whole = self.range();
        let start = match from {
            Bound::Included(clustering) => Some(prefix(clustering).start().clone()),
            Bound::Excluded(clustering) => prefix(clustering).end().cloned(),
            Bound::Unbounded => Some(self.0.clone()),
        };
        let end = match to {
            Bound::Included(clustering) => prefix(clustering).end().cloned(),
            Bound::Excluded(clustering) => Some(prefix(clustering).start().clone()),
            Bound::Unbounded => whole.end().cloned(),
        };
        let start = start.expect("the partition key's terminator has a byte below 0xFF");
        let end = end.expect("the partition key's terminator has a byte below 0xFF");
        KeyRange::between(start, end)
    }

    /// The encoded prefix.
    #[inline]
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }
}

/// Why a row key could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum RowKeyError {
    /// The key ends before its partition key.
    #[error("a row key of {len} bytes is too short")]
    TooShort {
        /// The key's length in bytes.
        len: usize,
    },
    #[error("invalid partition key in a row key: {0}")]
    PartitionKey(#[from] types::key::KeyError),
}

/// The key of one stored row.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RowKey {
    bytes: Bytes,
    clustering_at: usize,
}

impl RowKey {
    /// Builds a row key from a serialized partition key, its token and an encoded clustering key.
    pub fn new(
        table_epoch: TableEpoch,
        token: Token,
        partition_key: &[u8],
        clustering: &[u8],
    ) -> Self {
        PartitionPrefix::new(table_epoch, token, partition_key).row(clustering)
    }

    /// Parses a stored or received key. The clustering key is not validated.
    pub fn read(bytes: impl Into<Bytes>) -> Result<Self, RowKeyError> {
        let bytes = bytes.into();
        let mut rest = bytes.get(HEAD..).ok_or(RowKeyError::TooShort { len: bytes.len() })?;
        let clustering_at = match skip_bytes(&mut rest) {
            Ok(()) => bytes.len() - rest.len(),
            Err(_) if static_row::is_whole(&bytes) => bytes.len(),
            Err(error) => return Err(error.into()),
        };
        Ok(Self { bytes, clustering_at })
    }

    /// Returns the table epoch and ring slice of a stored key, or `None` if the key is too short.
    #[inline]
    pub fn slice_of(key: &[u8]) -> Option<(TableEpoch, Slice)> {
        let token = key.get(8..)?.first_chunk()?;
        Some((TableEpoch::of_key(key)?, Slice::of_place(u64::from_be_bytes(*token))))
    }

    /// Returns the token of a stored key, or `None` if the key is too short.
    pub fn token_of(key: &[u8]) -> Option<Token> {
        let flipped = u64::from_be_bytes(*key.get(8..)?.first_chunk()?);
        Some(Token::new((flipped ^ SIGN).cast_signed()))
    }

    /// The epoch of the table that the row belongs to.
    #[inline]
    pub fn table_epoch(&self) -> TableEpoch {
        TableEpoch { table: self.head(0), epoch: self.head(4) }
    }

    /// The row's token.
    #[inline]
    pub fn token(&self) -> Token {
        let flipped = u64::from(self.head(8)) << 32 | u64::from(self.head(12));
        Token::new((flipped ^ SIGN).cast_signed())
    }

    /// The serialized partition key.
    pub fn partition_key(&self) -> Vec<u8> {
        let of_static = self.is_static().then(|| static_row::prefix(&self.bytes));
        let mut escaped = &of_static.as_ref().unwrap_or(&self.bytes)[HEAD..];
        decode_bytes(&mut escaped).expect("the constructor validated the partition key")
    }

    /// The prefix of the row's CQL partition.
    #[inline]
    pub fn partition(&self) -> PartitionPrefix {
        if self.is_static() {
            return PartitionPrefix(static_row::prefix(&self.bytes));
        }
        PartitionPrefix(self.bytes.slice(..self.clustering_at))
    }

    /// The encoded clustering key. It is empty for a static row.
    #[inline]
    pub fn clustering(&self) -> &[u8] {
        &self.bytes[self.clustering_at..]
    }

    /// The key from its token on.
    pub(crate) fn without_table(&self) -> &[u8] {
        &self.bytes[8..]
    }

    /// The key as it is stored.
    #[inline]
    pub fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }

    #[inline]
    fn head(&self, at: usize) -> u32 {
        u32::from_be_bytes(self.bytes[at..at + 4].try_into().expect("four bytes"))
    }
}

impl From<RowKey> for Bytes {
    #[inline]
    fn from(key: RowKey) -> Self {
        key.bytes
    }
}

impl AsRef<[u8]> for RowKey {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TABLE_EPOCH: TableEpoch = TableEpoch { table: 7, epoch: 2 };

    #[test]
    fn the_key_encoding_is_stable() {
        let key = RowKey::new(TABLE_EPOCH, Token::new(-2), b"a\0b", &[0x80, 0, 0, 5]);
        let golden = [
            0, 0, 0, 7, 0, 0, 0, 2, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xfe, //
            b'a', 0, 0xff, b'b', 0, 1, //
            0x80, 0, 0, 5,
        ];
        assert_eq!(key.as_bytes().as_ref(), golden);
        let key = RowKey::new(TABLE_EPOCH, Token::MAX, b"", b"");
        let golden = [0, 0, 0, 7, 0, 0, 0, 2, 255, 255, 255, 255, 255, 255, 255, 255, 0, 1];
        assert_eq!(key.as_bytes().as_ref(), golden);
    }

    #[test]
    fn invalid_key_bytes_are_refused() {
        assert_eq!(RowKey::read(&[1; 15][..]), Err(RowKeyError::TooShort { len: 15 }));
        assert!(matches!(RowKey::read(&[1; 30][..]), Err(RowKeyError::PartitionKey(_))));
        assert!(matches!(RowKey::read(&[0; 30][..]), Err(RowKeyError::PartitionKey(_))));
    }

    #[test]
    fn clustering_bounds_take_whole_prefixes_in_or_leave_them_out() {
        let partition = PartitionPrefix::new(TABLE_EPOCH, Token::new(1), b"p");
        let inside = |range: &KeyRange, clustering: &[u8]| {
            range.contains(partition.row(clustering).as_bytes())
        };
        let range = partition.range_of_clustering(Bound::Included(b"b"), Bound::Included(b"d"));
        assert!(inside(&range, b"b") && inside(&range, b"b1") && inside(&range, b"d\xff"));
        assert!(!inside(&range, b"a\xff") && !inside(&range, b"e"));
        let range = partition.range_of_clustering(Bound::Excluded(b"b"), Bound::Excluded(b"d"));
        assert!(!inside(&range, b"b\xff") && inside(&range, b"c") && !inside(&range, b"d"));
        let range = partition.range_of_clustering(Bound::Unbounded, Bound::Unbounded);
        assert_eq!(range, partition.range());
        assert!(inside(&range, b"") && inside(&range, b"\xff\xff"));
    }

    #[test]
    fn last_token_of_the_last_table_has_a_range_without_end() {
        let last = TableEpoch { table: u32::MAX, epoch: u32::MAX };
        let range = last.range_of_tokens(&(Token::MAX..=Token::MAX));
        assert!(range.contains(RowKey::new(last, Token::MAX, b"k", b"c").as_bytes()));
        assert!(!range.contains(RowKey::new(last, Token::new(i64::MAX - 1), b"k", b"").as_bytes()));
    }

    fn parts() -> impl Strategy<Value = (u32, u32, i64, Vec<u8>, Vec<u8>)> {
        let number = prop_oneof![Just(0), Just(u32::MAX), 0..3_u32];
        let token = prop_oneof![Just(i64::MIN), Just(i64::MAX), -2..2_i64];
        let byte = || prop_oneof![Just(0_u8), Just(1), Just(255), any::<u8>()];
        let bytes = move || prop::collection::vec(byte(), 0..5);
        (number.clone(), number, token, bytes(), bytes())
    }

    fn key(
        (table, epoch, token, partition, clustering): &(u32, u32, i64, Vec<u8>, Vec<u8>),
    ) -> RowKey {
        let table_epoch = TableEpoch { table: *table, epoch: *epoch };
        RowKey::new(table_epoch, Token::new(*token), partition, clustering)
    }

    proptest! {
        #[test]
        fn key_is_read_back_as_the_parts_it_was_made_of(parts in parts()) {
            let made = key(&parts);
            let read = RowKey::read(made.as_bytes().clone()).unwrap();
            prop_assert_eq!(&read, &made);
            let table_epoch = read.table_epoch();
            let TableEpoch { table, epoch } = table_epoch;
            let split = (table, epoch, read.token().value(), read.partition_key());
            prop_assert_eq!((split.0, split.1, split.2, split.3, read.clustering().to_vec()), parts);
            let slice = Slice::of(read.token());
            prop_assert_eq!(RowKey::slice_of(made.as_bytes()), Some((table_epoch, slice)));
        }

        #[test]
        fn keys_sort_as_their_parts_do(a in parts(), b in parts()) {
            prop_assert_eq!(key(&a).as_bytes().cmp(key(&b).as_bytes()), a.cmp(&b));
        }

        #[test]
        fn ranges_hold_exactly_what_their_names_say(a in parts(), b in parts(), last in parts()) {
            let (own, other) = (key(&a), key(&b));
            let table_epoch = own.table_epoch();
            let tokens = Token::new(a.2)..=Token::new(last.2);
            let cases = [
                (table_epoch.range(), (a.0, a.1) == (b.0, b.1)),
                (TableEpoch::range_of_table(a.0), a.0 == b.0),
                (own.partition().range(), (a.0, a.1, a.2, &a.3) == (b.0, b.1, b.2, &b.3)),
                (
                    table_epoch.range_of_tokens(&tokens),
                    (a.0, a.1) == (b.0, b.1) && tokens.contains(&other.token()),
                ),
            ];
            for (range, is_inside) in cases {
                prop_assert_eq!(range.contains(other.as_bytes()), is_inside);
            }
        }
    }
}
