//! The cells of a merge table's row.
//!
//! Such a row is a [`Siblings`](super::Siblings) whose versions each hold one cell: the value of a
//! column, an element of a collection, or a part of a counter. The row marker of an INSERT is a
//! version without columns.
//!
//! ```text
//! cell     a version with the marker CELL_MARKER and one column, whose value is one of:
//! value    0  bytes
//! null     1
//! element  2  length:number  path  bytes
//! shard    3  total:i128                                         one actor's running total
//! reset    4  store:u128  epoch:number  counter:number  total:i128   a shard that a DELETE removed
//! ```
//!
//! Nulls and resets are stored as already expired. A row that has nothing else is therefore purged
//! like any deleted row.

use std::num::NonZeroU64;

use ring::StoreId;

use super::{Actor, Columns, Dot, Expiry, Version, VersionColumn};
use crate::codec::{Reader, put_number};

/// The marker of every cell. It has always been expired, so it keeps no row live.
pub(super) const CELL_MARKER: Expiry = Expiry::At(i64::MIN);

const VALUE: u8 = 0;
const NULL: u8 = 1;
const ELEMENT: u8 = 2;
const SHARD: u8 = 3;
const RESET: u8 = 4;

/// One decoded cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MergeCell<'a> {
    /// The id of its column.
    pub column: u32,
    /// When its value expires.
    pub expiry: Expiry,
    /// What it holds.
    pub content: CellContent<'a>,
}

/// What a cell holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CellContent<'a> {
    /// The value of a column.
    Value(&'a [u8]),
    /// Null. In a list or a user-defined type, it hides the elements of older concurrent writes.
    Null,
    /// An element of a collection, or a field of a user-defined type.
    Element {
        /// The set element, the map key, the position in the list, or the field's index.
        path: &'a [u8],
        /// The value. It is empty in a set.
        value: &'a [u8],
    },
    /// The sum of all increments that the cell's actor has stamped.
    Shard {
        /// That sum.
        total: i128,
    },
    /// The part of a shard that a DELETE has removed.
    Reset {
        /// The dot that the shard had.
        shard: Dot,
        /// The total that it had.
        total: i128,
    },
}

/// A column, or an element of it. Concurrent cells in one place compete, and one of them is shown.
pub(super) type CellPath<'a> = (u32, Option<&'a [u8]>);

impl<'a> MergeCell<'a> {
    /// Returns the place of the cell. The parts of a counter have none, because they add up.
    pub(super) fn place(&self) -> Option<CellPath<'a>> {
        match self.content {
            CellContent::Value(_) | CellContent::Null => Some((self.column, None)),
            CellContent::Element { path, .. } => Some((self.column, Some(path))),
            CellContent::Shard { .. } | CellContent::Reset { .. } => None,
        }
    }

    /// Returns the value of a column or an element, even if it has expired.
    pub(super) fn value(&self) -> Option<&'a [u8]> {
        match self.content {
            CellContent::Value(value) | CellContent::Element { value, .. } => Some(value),
            CellContent::Null | CellContent::Shard { .. } | CellContent::Reset { .. } => None,
        }
    }

    /// Encodes the cell as the columns of a version.
    pub(super) fn encode(&self) -> Columns {
        let encode = |expiry, parts: &[&[u8]]| Columns::single(self.column, expiry, parts);
        match self.content {
            CellContent::Value(value) => encode(self.expiry, &[&[VALUE], value]),
            CellContent::Null => encode(CELL_MARKER, &[&[NULL]]),
            CellContent::Element { path, value } => {
                let mut length = Vec::new();
                put_number(&mut length, path.len() as u64);
                encode(self.expiry, &[&[ELEMENT], &length, path, value])
            }
            CellContent::Shard { total } => {
                encode(Expiry::Never, &[&[SHARD], &total.to_be_bytes()])
            }
            CellContent::Reset { shard, total } => {
                let mut dot = shard.actor.store.0.to_be_bytes().to_vec();
                put_number(&mut dot, shard.actor.epoch);
                put_number(&mut dot, shard.counter.get());
                encode(CELL_MARKER, &[&[RESET], &dot, &total.to_be_bytes()])
            }
        }
    }
}

impl Version {
    /// Whether this version is a cell of a merge table.
    pub fn is_cell(&self) -> bool {
        self.marker == Some(CELL_MARKER)
    }

    /// Decodes the cell. Returns `None` for any other version, and for a cell whose column was left
    /// out by a restore.
    pub fn cell(&self) -> Option<MergeCell<'_>> {
        if !self.is_cell() {
            return None;
        }
        let VersionColumn { id, value, expiry } = self.columns.iter().next()?;
        Some(MergeCell { column: id, expiry, content: decode(value)? })
    }

    /// Whether this version is the reset of a counter.
    pub(super) fn is_reset(&self) -> bool {
        self.cell().is_some_and(|cell| matches!(cell.content, CellContent::Reset { .. }))
    }
}

pub(super) fn decode(bytes: &[u8]) -> Option<CellContent<'_>> {
    let (kind, rest) = bytes.split_first()?;
    let mut reader = Reader::new(rest);
    Some(match *kind {
        VALUE => CellContent::Value(rest),
        NULL => CellContent::Null,
        ELEMENT => {
            let length = reader.number().ok()?;
            CellContent::Element { path: reader.take(length).ok()?, value: reader.rest() }
        }
        SHARD => CellContent::Shard { total: i128::from_be_bytes(rest.try_into().ok()?) },
        RESET => {
            let store = StoreId(u128::from_be_bytes(reader.array().ok()?));
            let actor = Actor { store, epoch: reader.number().ok()? };
            let shard = Dot { actor, counter: NonZeroU64::new(reader.number().ok()?)? };
            CellContent::Reset { shard, total: i128::from_be_bytes(reader.array().ok()?) }
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::Siblings;
    use super::super::samples::{dot, row};
    use super::*;

    fn version(content: CellContent<'_>) -> Version {
        let columns = MergeCell { column: 3, expiry: Expiry::Never, content }.encode();
        Version { dot: dot(1, 2, 1), write_time: 9, marker: Some(CELL_MARKER), columns }
    }

    #[test]
    fn the_encoding_of_each_kind_is_stable() {
        let over = [0x80, 0, 0, 0, 0, 0, 0, 0];
        let minus_two = [&[0xff; 15][..], &[0xfe]].concat();
        let reset = [&[3, 71][..], &over, &[4], &[0; 15], &[5, 6, 7], &minus_two].concat();
        for (content, golden) in [
            (CellContent::Value(b"ab"), b"\x03\x06\x00ab".to_vec()),
            (CellContent::Null, [&[3, 3][..], &over, &[1]].concat()),
            (CellContent::Element { path: b"k", value: b"v" }, b"\x03\x08\x02\x01kv".to_vec()),
            (CellContent::Shard { total: -2 }, [&[3, 34, 3][..], &minus_two].concat()),
            (CellContent::Reset { shard: dot(5, 6, 7), total: -2 }, reset),
        ] {
            let version = version(content);
            assert_eq!(version.columns.as_bytes()[..], golden, "{content:?}");
            assert_eq!(version.cell().map(|cell| cell.content), Some(content));
        }
    }

    #[test]
    fn the_marker_of_a_cell_takes_one_byte() {
        let cell = version(CellContent::Value(b""));
        let stored = row([cell.dot], [cell.clone()]);
        let plain = row([cell.dot], [Version { marker: None, ..cell }]);
        assert_eq!(stored.encode().len(), plain.encode().len());
        assert_eq!(Siblings::decode(&stored.encode().into()), Ok(stored));
    }

    #[test]
    fn only_values_and_shards_keep_a_row_live() {
        let is_living = |content| version(content).is_living(0);
        assert!(is_living(CellContent::Value(b"")) && is_living(CellContent::Shard { total: 0 }));
        assert!(!is_living(CellContent::Null));
        assert!(!is_living(CellContent::Reset { shard: dot(1, 1, 1), total: 1 }));
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_cell_that_encodes_again_or_none(kind in 0..6_u8, rest: Vec<u8>) {
            if let Some(content) = decode(&[&[kind][..], &rest].concat()) {
                let version = version(content);
                prop_assert_eq!(version.cell().map(|cell| cell.content), Some(content));
            }
        }
    }
}
