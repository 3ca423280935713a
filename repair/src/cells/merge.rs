//! Merges encoded values. This is the store's merge operator, so a write needs no prior read.
//!
//! Invariant: the merge is a join that is defined for all inputs. Any order, grouping or repetition
//! of the operands gives the same bytes.
//!
//! An unreadable operand poisons the value. A poisoned value keeps all unreadable operands next to
//! the readable data, and every decoder rejects it. It stays poisoned until it is repaired with
//! [`salvage`] and the row from another replica.
//!
//! ```text
//! poisoned = F1  holds:u8  [row if 1]  [ranges if 2]  (length:number operand)*  crc32:u32
//! row, ranges = length:number and the encoded value; operands strictly ascending
//! ```
//!
//! Merging a row with range tombstones also poisons the value, because the intended kind is
//! unknown. No input causes a panic.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::codec::{POISONED, RANGES, content};
use super::{DecodeError, Ranges, Row};
use crate::codec::{put_bytes, seal};

const HOLDS_ROW: u8 = 1;
const HOLDS_RANGES: u8 = 2;
const BOTH: u8 = HOLDS_ROW | HOLDS_RANGES;

/// The kind of a stored value, according to its first byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A row of a siblings table.
    Siblings,
    /// A row of a last-write-wins table.
    Row,
    /// The range tombstones of a partition of a last-write-wins table.
    Ranges,
    /// Unreadable operands, together with any readable data.
    Poisoned,
}

/// Returns the kind of a stored value from its first byte. Does not verify the checksum.
pub fn kind_of(value: &[u8]) -> Option<Kind> {
    match value.first()? >> 4 {
        0x0 => Some(Kind::Siblings),
        0x1 => Some(Kind::Row),
        0x2 => Some(Kind::Ranges),
        0xF => Some(Kind::Poisoned),
        _ => None,
    }
}

/// The result of a merge.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Merged {
    /// The value to store.
    pub value: Vec<u8>,
    /// The number of inputs that could not be decoded.
    pub unreadable: usize,
}

/// Merges `operands` into `base`. With no input at all, the result is an empty row.
pub fn merge_encoded<'a>(
    base: Option<&'a [u8]>,
    operands: impl IntoIterator<Item = &'a [u8]>,
) -> Vec<u8> {
    merge_counted(base, operands).value
}

/// Like [`merge_encoded`], but also counts the unreadable inputs.
pub fn merge_counted<'a>(
    base: Option<&'a [u8]>,
    operands: impl IntoIterator<Item = &'a [u8]>,
) -> Merged {
    let mut salvaged = SalvagedValue::default();
    let mut unreadable = 0;
    for bytes in base.into_iter().chain(operands) {
        unreadable += usize::from(!salvaged.take_in(bytes));
    }
    Merged { value: salvaged.encode(), unreadable }
}

/// Wraps `values` in a poisoned value without decoding them. This is the last resort if decoding
/// failed in a way that should be impossible.
pub fn poison<'a>(values: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let unreadable = values.into_iter().map(Bytes::copy_from_slice).collect();
    SalvagedValue { unreadable, ..SalvagedValue::default() }.encode()
}

/// Extracts the readable parts of a value, which may be poisoned.
///
/// To repair the row, merge the row from another replica into the result and store that.
pub fn salvage(value: &[u8]) -> SalvagedValue {
    let mut salvaged = SalvagedValue::default();
    salvaged.take_in(value);
    salvaged
}

/// The readable and the unreadable parts of one or more values.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SalvagedValue {
    /// The readable rows, merged.
    pub row: Option<Row>,
    /// The readable range tombstones, merged.
    pub ranges: Option<Ranges>,
    /// The unreadable operands, unchanged.
    pub unreadable: BTreeSet<Bytes>,
}

impl SalvagedValue {
    /// Joins one value; returns whether it could be read.
    fn take_in(&mut self, bytes: &[u8]) -> bool {
        let bytes = Bytes::copy_from_slice(bytes);
        let decoded = match bytes.first() {
            Some(&RANGES) => Ranges::decode(&bytes).map(|ranges| self.join_ranges(ranges)),
            Some(&POISONED) => Self::decode(&bytes).map(|other| self.join(other)),
            _ => Row::decode(&bytes).map(|row| self.join_row(row)),
        };
        if decoded.is_err() {
            self.unreadable.insert(bytes);
        }
        decoded.is_ok()
    }

    fn join(&mut self, other: Self) {
        other.row.into_iter().for_each(|row| self.join_row(row));
        other.ranges.into_iter().for_each(|ranges| self.join_ranges(ranges));
        self.unreadable.extend(other.unreadable);
    }

    fn join_row(&mut self, row: Row) {
        match &mut self.row {
            Some(mine) => mine.merge(&row),
            None => self.row = Some(row),
        }
    }

    fn join_ranges(&mut self, ranges: Ranges) {
        match &mut self.ranges {
            Some(mine) => mine.merge(&ranges),
            None => self.ranges = Some(ranges),
        }
    }

    /// Encodes the value to store. It is poisoned unless all inputs were readable and of one kind.
    fn encode(&self) -> Vec<u8> {
        if self.unreadable.is_empty() {
            match (&self.row, &self.ranges) {
                (Some(row), None) => return row.encode(),
                (None, Some(ranges)) => return ranges.encode(),
                (None, None) => return Row::default().encode(),
                (Some(_), Some(_)) => {}
            }
        }
        let mut bytes = vec![POISONED, self.holds()];
        if let Some(row) = &self.row {
            put_bytes(&mut bytes, &row.encode());
        }
        if let Some(ranges) = &self.ranges {
            put_bytes(&mut bytes, &ranges.encode());
        }
        for operand in &self.unreadable {
            put_bytes(&mut bytes, operand);
        }
        seal(&mut bytes);
        bytes
    }

    fn holds(&self) -> u8 {
        u8::from(self.row.is_some()) * HOLDS_ROW + u8::from(self.ranges.is_some()) * HOLDS_RANGES
    }

    /// Decodes a poisoned value. Rejects anything that is not an output of [`Self::encode`].
    fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = content(bytes, POISONED)?;
        let holds = reader.byte()?;
        if holds & !BOTH != 0 {
            return Err(DecodeError::UnknownContent { holds });
        }
        let mut salvaged = Self::default();
        if holds & HOLDS_ROW != 0 {
            salvaged.row = Some(Row::decode(&reader.bytes(bytes)?)?);
        }
        if holds & HOLDS_RANGES != 0 {
            salvaged.ranges = Some(Ranges::decode(&reader.bytes(bytes)?)?);
        }
        while !reader.is_empty() {
            let operand = reader.bytes(bytes)?;
            if salvaged.unreadable.last().is_some_and(|last| *last >= operand) {
                return Err(DecodeError::OutOfOrder);
            }
            salvaged.unreadable.insert(operand);
        }
        let is_poisoned = !salvaged.unreadable.is_empty() || salvaged.holds() == BOTH;
        if is_poisoned { Ok(salvaged) } else { Err(DecodeError::Redundant) }
    }
}

#[cfg(test)]
mod tests;
