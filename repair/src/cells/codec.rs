//! The binary format of an LWW row and of the range tombstones of a CQL partition.
//!
//! Invariant: the encoding is canonical, so equal rows have equal bytes and equal digests. The
//! decoder rejects every other encoding, never panics, and bounds its allocations by the input
//! length.
//!
//! The high nibble of the first byte is the kind of value, and the low nibble is the format
//! version. The kind of a siblings row is 0.
//!
//! ```text
//! row     = 11  holds:u8  [deletion:i64 if 1]  stamps  [cell if 2]  column*  crc32:u32
//! stamps  = count:number  (timestamp:i64 operation:u64)*       strictly ascending, each in use
//! column  = id:number  holds:u8  [cell if 1]  [stamp:number if 2]  [elements if 4]    ascending
//! elements = count:number  (length:number path cell)*                                 ascending
//! cell    = (stamp * 4 + kind):number  [instant:i64 if 2]  [length:number value if 1 or 2]
//! kind    = 0 null | 1 value without expiry | 2 value with expiry       a marker has no value
//!
//! ranges  = 21  (length:number start  covers:u8  [timestamp:i64 if 1])*               crc32:u32
//! ```
//!
//! `stamp` is an index into `stamps`. Fixed-width integers are big-endian, and a `number` is
//! LEB128.

use std::collections::BTreeMap;

use bytes::Bytes;
use litemap::LiteMap;
use smallvec::SmallVec;

use super::ranges::Step;
use super::row::{CELL_BYTES, COLUMN_BYTES, Column, Marker};
use super::{Cell, Expiry, Ranges, Row, WriteStamp};
use crate::codec::{Malformed, Reader, put_bytes, put_number, seal, unseal};
use crate::plain::{ABSENT, PlainRow};
use crate::version::VersionColumn;

/// The first byte of a row.
pub(super) const ROW: u8 = 0x11;
/// The first byte of range tombstones.
pub(super) const RANGES: u8 = 0x21;
/// The first byte of a poisoned value, which contains unreadable operands.
pub(super) const POISONED: u8 = 0xF1;

/// Flags for the optional parts of a row (the first two) and of a column (the other three).
const DELETION: u8 = 1;
const MARKER: u8 = 2;
const CELL: u8 = 1;
const RESET: u8 = 2;
const ELEMENTS: u8 = 4;

/// The kinds of cell, which determine the fields after the stamp.
const NULL: u64 = 0;
const FOR_EVER: u64 = 1;
const ENDS: u64 = 2;

/// The part of a row that a reader uses.
///
/// Of an unused collection, only the newest live element is decoded. That element keeps the row live
/// whenever the whole collection would, even after a later [`Row::delete`]. Such a row must never be
/// stored or merged.
#[derive(Debug, Clone, Default)]
pub struct RowPart {
    /// The ids of the unused collections, in ascending order.
    pub unused: Vec<u32>,
    /// The time of the read.
    pub now: i64,
}

/// Why a value cannot be decoded. No partial result is returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum DecodeError {
    /// The input ends too early.
    #[error("truncated")]
    Truncated,
    #[error("checksum mismatch: stored {stored:08x}, computed {computed:08x}")]
    Damaged {
        /// The checksum in the last four bytes.
        stored: u32,
        /// The checksum of the preceding bytes.
        computed: u32,
    },
    /// The checksum is valid, but the kind or the format version is not the expected one.
    #[error("unknown format {format:#04x}")]
    UnknownFormat { format: u8 },
    /// An unreadable operand was merged into the value. The readable parts can be salvaged.
    #[error("poisoned by an unreadable merge operand")]
    Poisoned,
    /// The input continues after the end of the value.
    #[error("{len} trailing bytes")]
    TrailingBytes {
        /// The number of extra bytes.
        len: usize,
    },
    /// A number is not in its shortest form, or too large.
    #[error("malformed number")]
    Number,
    /// Stamps, columns, elements or steps are not in ascending order.
    #[error("out of order")]
    OutOfOrder,
    /// A stamp index is out of range, or a stamp in the row's list is unused.
    #[error("the stamp list does not match the cells")]
    Stamps,
    /// A flags byte has unknown bits set, or a part that needs content is empty.
    #[error("unknown content {holds:#04x}")]
    UnknownContent { holds: u8 },
    /// The value contains data that one of its own tombstones covers.
    #[error("a cell is covered by the row's own tombstone")]
    Covered,
    /// A range tombstone step has the same deletion time as the previous step.
    #[error("redundant range tombstone step")]
    Redundant,
}

impl From<Malformed> for DecodeError {
    fn from(malformed: Malformed) -> Self {
        match malformed {
            Malformed::Truncated => Self::Truncated,
            Malformed::Damaged { stored, computed } => Self::Damaged { stored, computed },
            Malformed::TrailingBytes { len } => Self::TrailingBytes { len },
            Malformed::Number => Self::Number,
        }
    }
}

/// Verifies the checksum and that the first byte is `format`. Returns a reader for the rest.
pub(super) fn content(bytes: &[u8], format: u8) -> Result<Reader<'_>, DecodeError> {
    let mut reader = Reader::new(unseal(bytes)?);
    match reader.byte()? {
        found if found == format => Ok(reader),
        POISONED => Err(DecodeError::Poisoned),
        format => Err(DecodeError::UnknownFormat { format }),
    }
}

impl Row {
    /// Encodes the row for storage and for the network. Equal rows have equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut stamps: Stamps = self.stamps().collect();
        stamps.sort_unstable();
        stamps.dedup();
        let mut bytes = Vec::with_capacity(self.bytes());
        bytes.push(ROW);
        let mut out = Encoder { bytes, stamps };
        out.put_holds(&[(DELETION, self.deletion.is_some()), (MARKER, self.marker.is_some())]);
        out.bytes.extend(self.deletion.iter().flat_map(|deletion| deletion.to_be_bytes()));
        out.put_stamps();
        if let Some(Marker { stamp, expiry }) = self.marker {
            out.put_life(stamp, Some(expiry));
        }
        for (id, column) in &self.columns {
            out.put_column(*id, column);
        }
        seal(&mut out.bytes);
        out.bytes
    }

    /// Decodes a row. Its values share the input buffer.
    ///
    /// # Errors
    /// [`DecodeError`] if `bytes` is not an output of [`Self::encode`].
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        Ok(Self::decode_part(bytes, &RowPart::default())?.0)
    }

    /// Like [`Self::decode`], but only checks what lies outside `part`. Also returns by how much
    /// that reduces [`Self::bytes`].
    ///
    /// # Errors
    /// The same as [`Self::decode`].
    pub fn decode_part(bytes: &Bytes, part: &RowPart) -> Result<(Self, usize), DecodeError> {
        let mut decoder = Decoder::new(content(bytes, ROW)?);
        let (deletion, marker) = decoder.header()?;
        let columns = decoder.columns(bytes, part)?;
        decoder.finish()?;
        Ok((Self { deletion, marker, columns }, decoder.skipped_bytes))
    }

    /// Returns the stamps of the marker and of all cells and resets.
    pub(super) fn stamps(&self) -> impl Iterator<Item = WriteStamp> {
        let of_columns = self.columns.values().flat_map(|column| {
            let cells = column.cell.iter().chain(column.elements.values());
            column.reset.into_iter().chain(cells.map(|cell| cell.stamp))
        });
        self.marker.iter().map(|marker| marker.stamp).chain(of_columns)
    }
}

impl<'a> PlainRow<'a> {
    /// Reads a row of an LWW table. Returns `None` if it is not plain or not valid.
    pub fn read_lww(&mut self, bytes: &'a [u8]) -> Option<()> {
        self.clear();
        let mut decoder = Decoder::new(content(bytes, ROW).ok()?);
        self.marker = decoder.header().ok()?.1.map(|marker| marker.expiry);
        self.bytes = CELL_BYTES;
        while !decoder.reader.is_empty() {
            let id = decoder.column_id(self.columns.last().map(|last| last.id)).ok()?;
            if decoder.reader.byte() != Ok(CELL) {
                return None;
            }
            let RawCell { expiry, value, .. } = decoder.cell().ok()?;
            let (value, expiry) = value.map_or((&[][..], ABSENT), |value| (value, expiry));
            self.bytes += COLUMN_BYTES + CELL_BYTES + value.len();
            self.columns.push(VersionColumn { id, value, expiry });
        }
        decoder.finish().ok()
    }
}

impl Ranges {
    /// Encodes the tombstones for storage and for the network. Equal tombstones have equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![RANGES];
        for (start, deletion) in self.steps() {
            put_bytes(&mut bytes, start);
            bytes.push(deletion.is_some().into());
            bytes.extend(deletion.iter().flat_map(|deletion| deletion.to_be_bytes()));
        }
        seal(&mut bytes);
        bytes
    }

    /// Decodes range tombstones. Their bounds share the input buffer.
    ///
    /// # Errors
    /// [`DecodeError`] if `bytes` is not an output of [`Self::encode`].
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = content(bytes, RANGES)?;
        let mut steps: Vec<Step> = Vec::new();
        while !reader.is_empty() {
            let start = reader.bytes(bytes)?;
            let covers = reader.holds(1)? == 1;
            let deletion = covers.then(|| reader.instant()).transpose()?;
            if steps.last().is_some_and(|last| last.0 >= start) {
                return Err(DecodeError::OutOfOrder);
            }
            if steps.last().and_then(|last| last.1) == deletion {
                return Err(DecodeError::Redundant);
            }
            steps.push((start, deletion));
        }
        Ok(Self::from_steps(steps))
    }
}

/// The distinct stamps of a row. A row written by a single statement has one.
type Stamps = SmallVec<[WriteStamp; 4]>;

struct Encoder {
    bytes: Vec<u8>,
    /// Ascending.
    stamps: Stamps,
}

impl Encoder {
    fn put_holds(&mut self, parts: &[(u8, bool)]) {
        let there = parts.iter().filter(|(_, is_there)| *is_there);
        self.bytes.push(there.fold(0, |holds, (bit, _)| holds | bit));
    }

    fn put_stamps(&mut self) {
        put_number(&mut self.bytes, self.stamps.len() as u64);
        for WriteStamp { timestamp, operation } in &self.stamps {
            self.bytes.extend_from_slice(&timestamp.to_be_bytes());
            self.bytes.extend_from_slice(&operation.to_be_bytes());
        }
    }

    fn put_column(&mut self, id: u32, Column { cell, reset, elements }: &Column) {
        put_number(&mut self.bytes, id.into());
        let parts =
            [(CELL, cell.is_some()), (RESET, reset.is_some()), (ELEMENTS, !elements.is_empty())];
        self.put_holds(&parts);
        if let Some(cell) = cell {
            self.put_cell(cell);
        }
        if let Some(reset) = reset {
            let place = self.place(*reset);
            put_number(&mut self.bytes, place);
        }
        if !elements.is_empty() {
            put_number(&mut self.bytes, elements.len() as u64);
        }
        for (path, cell) in elements {
            put_bytes(&mut self.bytes, path);
            self.put_cell(cell);
        }
    }

    fn put_cell(&mut self, cell: &Cell) {
        self.put_life(cell.stamp, cell.value.as_ref().map(|_| cell.expiry));
        if let Some(value) = &cell.value {
            put_bytes(&mut self.bytes, value);
        }
    }

    /// Writes a stamp and an expiry. `None` denotes a null cell.
    fn put_life(&mut self, stamp: WriteStamp, expiry: Option<Expiry>) {
        let place = self.place(stamp) << 2;
        match expiry {
            None => put_number(&mut self.bytes, place | NULL),
            Some(Expiry::Never) => put_number(&mut self.bytes, place | FOR_EVER),
            Some(Expiry::At(instant)) => {
                put_number(&mut self.bytes, place | ENDS);
                self.bytes.extend_from_slice(&instant.to_be_bytes());
            }
        }
    }

    fn place(&self, stamp: WriteStamp) -> u64 {
        self.stamps.binary_search(&stamp).expect("the list holds all stamps of the row") as u64
    }
}

impl Reader<'_> {
    /// Reads a flags byte in which only the bits of `known` may be set.
    fn holds(&mut self, known: u8) -> Result<u8, DecodeError> {
        let holds = self.byte()?;
        if holds & !known == 0 { Ok(holds) } else { Err(DecodeError::UnknownContent { holds }) }
    }
}

/// A [`Cell`] that borrows its value.
#[derive(Clone, Copy)]
struct RawCell<'a> {
    stamp: WriteStamp,
    expiry: Expiry,
    value: Option<&'a [u8]>,
}

impl RawCell<'_> {
    fn within(self, whole: &Bytes) -> Cell {
        let Self { stamp, expiry, value } = self;
        Cell { stamp, expiry, value: value.map(|value| whole.slice_ref(value)) }
    }
}

struct Decoder<'a> {
    reader: Reader<'a>,
    stamps: Stamps,
    is_used: SmallVec<[bool; 4]>,
    skipped_bytes: usize,
}

impl<'a> Decoder<'a> {
    fn new(reader: Reader<'a>) -> Self {
        Self { reader, stamps: Stamps::new(), is_used: SmallVec::new(), skipped_bytes: 0 }
    }

    /// Reads the stamps, and returns the row's deletion and its marker.
    fn header(&mut self) -> Result<(Option<i64>, Option<Marker>), DecodeError> {
        let Self { reader, stamps, is_used, .. } = self;
        let holds = reader.holds(DELETION | MARKER)?;
        let deletion = (holds & DELETION != 0).then(|| reader.instant()).transpose()?;
        for _ in 0..reader.number()? {
            let timestamp = reader.instant()?;
            let operation = reader.array()?;
            let stamp = WriteStamp { timestamp, operation: u64::from_be_bytes(operation) };
            if deletion >= Some(timestamp) {
                return Err(DecodeError::Covered);
            }
            if stamps.last().is_some_and(|last| *last >= stamp) {
                return Err(DecodeError::OutOfOrder);
            }
            stamps.push(stamp);
            is_used.push(false);
        }
        Ok((deletion, (holds & MARKER != 0).then(|| self.marker()).transpose()?))
    }

    fn finish(&self) -> Result<(), DecodeError> {
        if self.is_used.contains(&false) { Err(DecodeError::Stamps) } else { Ok(()) }
    }

    fn column_id(&mut self, previous: Option<u32>) -> Result<u32, DecodeError> {
        let id = u32::try_from(self.reader.number()?).map_err(|_| DecodeError::Number)?;
        if previous < Some(id) { Ok(id) } else { Err(DecodeError::OutOfOrder) }
    }

    fn columns(
        &mut self,
        whole: &Bytes,
        part: &RowPart,
    ) -> Result<LiteMap<u32, Column>, DecodeError> {
        let mut columns: Vec<(u32, Column)> = Vec::new();
        while !self.reader.is_empty() {
            let id = self.column_id(columns.last().map(|(last, _)| *last))?;
            let unused_at = part.unused.binary_search(&id).is_ok().then_some(part.now);
            columns.push((id, self.column(whole, unused_at)?));
        }
        Ok(LiteMap::from_sorted_store_unchecked(columns))
    }

    /// `unused_at` is the time of the read, if the column is an unused collection.
    fn column(&mut self, whole: &Bytes, unused_at: Option<i64>) -> Result<Column, DecodeError> {
        let holds = self.reader.holds(CELL | RESET | ELEMENTS)?;
        if holds == 0 {
            return Err(DecodeError::UnknownContent { holds });
        }
        let cell = (holds & CELL != 0).then(|| self.cell()).transpose()?;
        let cell = cell.map(|cell| cell.within(whole));
        let reset = (holds & RESET != 0).then(|| self.reset()).transpose()?;
        let elements = (holds & ELEMENTS != 0).then(|| self.elements(whole, reset, unused_at));
        Ok(Column { cell, reset, elements: elements.transpose()?.unwrap_or_default() })
    }

    fn elements(
        &mut self,
        whole: &Bytes,
        reset: Option<WriteStamp>,
        unused_at: Option<i64>,
    ) -> Result<BTreeMap<Bytes, Cell>, DecodeError> {
        let count = self.reader.number()?;
        if count == 0 {
            return Err(DecodeError::UnknownContent { holds: ELEMENTS });
        }
        let element = |path, cell: RawCell<'_>| (whole.slice_ref(path), cell.within(whole));
        let mut elements = Vec::new();
        let mut previous = None;
        let mut kept: Option<(&[u8], RawCell<'_>)> = None;
        for _ in 0..count {
            let path = self.reader.slice()?;
            if previous.replace(path).is_some_and(|previous| previous >= path) {
                return Err(DecodeError::OutOfOrder);
            }
            let cell = self.cell()?;
            if reset.is_some_and(|reset| cell.stamp < reset) {
                return Err(DecodeError::Covered);
            }
            // A column is never empty, so it keeps a dead element if it has no live one.
            let rank = |cell: RawCell<'_>, now| {
                (cell.value.is_some() && !cell.expiry.is_over(now), cell.stamp)
            };
            let Some(now) = unused_at else {
                elements.push(element(path, cell));
                continue;
            };
            let is_worse = kept.is_some_and(|(_, kept)| rank(kept, now) >= rank(cell, now));
            let skipped = if is_worse { Some((path, cell)) } else { kept.replace((path, cell)) };
            if let Some((path, cell)) = skipped {
                self.skipped_bytes += CELL_BYTES + path.len() + cell.value.map_or(0, <[u8]>::len);
            }
        }
        elements.extend(kept.map(|(path, cell)| element(path, cell)));
        Ok(elements.into_iter().collect())
    }

    fn reset(&mut self) -> Result<WriteStamp, DecodeError> {
        let place = self.reader.number()?;
        self.stamp(place)
    }

    fn marker(&mut self) -> Result<Marker, DecodeError> {
        match self.life()? {
            (stamp, Some(expiry)) => Ok(Marker { stamp, expiry }),
            (_, None) => Err(DecodeError::UnknownContent { holds: MARKER }),
        }
    }

    fn cell(&mut self) -> Result<RawCell<'a>, DecodeError> {
        let (stamp, expiry) = self.life()?;
        let value = expiry.map(|_| self.reader.slice()).transpose()?;
        Ok(RawCell { stamp, expiry: expiry.unwrap_or(Expiry::Never), value })
    }

    fn life(&mut self) -> Result<(WriteStamp, Option<Expiry>), DecodeError> {
        let number = self.reader.number()?;
        let stamp = self.stamp(number >> 2)?;
        let expiry = match number & 3 {
            NULL => None,
            FOR_EVER => Some(Expiry::Never),
            ENDS => Some(Expiry::At(self.reader.instant()?)),
            _ => return Err(DecodeError::UnknownContent { holds: 3 }),
        };
        Ok((stamp, expiry))
    }

    fn stamp(&mut self, place: u64) -> Result<WriteStamp, DecodeError> {
        let place = usize::try_from(place).map_err(|_| DecodeError::Stamps)?;
        let stamp = *self.stamps.get(place).ok_or(DecodeError::Stamps)?;
        self.is_used[place] = true;
        Ok(stamp)
    }
}

#[cfg(test)]
mod tests;
