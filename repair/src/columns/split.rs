//! The splitter, which cuts a key and its value into fields.
//!
//! It follows the formats of `schema::keys`, [`crate::cells`] and [`crate::version`], but checks
//! none of their rules. A wrong cut costs only space, and an unknown value is one string.
//!
//! Invariant: the fields cover the row in order and without gaps.

use std::ops::Range;

use super::at_most;
use super::block::{SEQUENCE_LEN, TRAILER_LEN};
use crate::codec::Reader;

/// The first byte of a value.
const VERSIONED_ROW: u8 = 0x01;
const LWW_ROW: u8 = 0x11;

/// How a field is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Big-endian integers if it is short and equally long in all rows, and otherwise a string.
    Bytes,
    /// A number in LEB128, whose length varies with its value.
    Number,
    /// RocksDB's sequence number.
    Sequence,
    /// The empty field between the key and the value.
    KeyEnd,
    /// The correct checksum of the value, which ends the row and is not stored.
    Checksum,
}

/// A part of a row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Field {
    pub(super) kind: Kind,
    /// The offset from the start of the key.
    pub(super) start: usize,
    pub(super) len: usize,
}

impl Field {
    pub(super) fn range(self) -> Range<usize> {
        self.start..self.start + self.len
    }
}

/// Appends the fields of `row`, whose key has a trailer. A sealed value has a correct checksum.
pub(super) fn split(row: &[u8], key_len: usize, is_sealed: bool, fields: &mut Vec<Field>) {
    let mut splitter = Splitter { row, at: 0, end: key_len - TRAILER_LEN, fields };
    splitter.try_format(Splitter::user_key);
    splitter.add(Kind::Bytes, TRAILER_LEN - SEQUENCE_LEN);
    splitter.add(Kind::Sequence, SEQUENCE_LEN);
    splitter.add(Kind::KeyEnd, 0);
    if is_sealed {
        splitter.end = row.len() - 4;
        splitter.try_format(Splitter::value);
        splitter.add(Kind::Checksum, 4);
    } else {
        splitter.add(Kind::Bytes, row.len() - key_len);
    }
}

struct Splitter<'a> {
    row: &'a [u8],
    at: usize,
    /// The end of the part that is being cut.
    end: usize,
    fields: &'a mut Vec<Field>,
}

impl<'a> Splitter<'a> {
    fn user_key(&mut self) -> Option<()> {
        // The table with its epoch, and the token.
        self.bytes(8)?;
        self.bytes(8)?;
        let partition_key = self.rest().windows(2).position(|pair| matches!(pair, [0, 0 | 1]))?;
        self.add(Kind::Bytes, partition_key);
        self.bytes(2)?;
        // The last clustering column changes most often, and is usually a time.
        let clustering = self.rest().len();
        self.add(Kind::Bytes, clustering.saturating_sub(8));
        self.add_rest();
        Some(())
    }

    fn value(&mut self) -> Option<()> {
        match self.byte()? {
            LWW_ROW => self.lww_row(),
            VERSIONED_ROW => self.versioned_row(),
            _ => None,
        }
    }

    fn lww_row(&mut self) -> Option<()> {
        let holds = self.byte()?;
        self.instant_if(holds & 1 != 0)?;
        for _ in 0..self.small_number()? {
            // The timestamp, and the operation id's random part, count and position in a batch.
            for len in [8, 5, 1, 2] {
                self.bytes(len)?;
            }
        }
        if holds & 2 != 0 {
            self.lww_life()?;
        }
        while self.at < self.end {
            self.lww_column()?;
        }
        Some(())
    }

    fn lww_column(&mut self) -> Option<()> {
        self.small_number()?;
        let holds = self.byte()?;
        if holds & 1 != 0 {
            self.lww_cell()?;
        }
        if holds & 2 != 0 {
            self.small_number()?;
        }
        if holds & 4 != 0 {
            for _ in 0..self.small_number()? {
                self.sized_bytes()?;
                self.lww_cell()?;
            }
        }
        Some(())
    }

    fn lww_cell(&mut self) -> Option<()> {
        if self.lww_life()? { self.sized_bytes() } else { Some(()) }
    }

    /// Cuts the index of a stamp and an expiry. Returns whether the cell has a value.
    fn lww_life(&mut self) -> Option<bool> {
        let kind = self.small_number()? & 3;
        self.instant_if(kind == 2)?;
        Some(kind != 0)
    }

    fn versioned_row(&mut self) -> Option<()> {
        for _ in 0..self.small_number()? {
            // The store id, the actor epoch and the counter.
            self.bytes(16)?;
            self.number()?;
            self.number()?;
        }
        // The time of the removal.
        self.bytes(8)?;
        for _ in 0..self.small_number()? {
            self.version()?;
        }
        Some(())
    }

    fn version(&mut self) -> Option<()> {
        // The dot and the write time.
        self.small_number()?;
        self.number()?;
        self.bytes(8)?;
        let marker = self.byte()?;
        self.instant_if(marker == 2)?;
        let len = self.small_number()?;
        self.within(len, |columns| {
            while columns.at < columns.end {
                columns.version_column(marker == 3)?;
            }
            Some(())
        })
    }

    fn version_column(&mut self, is_merge_cell: bool) -> Option<()> {
        self.small_number()?;
        let sized = self.small_number()?;
        self.instant_if(sized & 1 != 0)?;
        if is_merge_cell { self.within(sized / 2, Self::merge_cell) } else { self.bytes(sized / 2) }
    }

    fn merge_cell(&mut self) -> Option<()> {
        match self.byte()? {
            // An element begins with its path.
            2 => self.sized_bytes()?,
            // A reset begins with the dot of a shard.
            4 => {
                self.bytes(16)?;
                self.number()?;
                self.number()?;
            }
            // An order record begins with the client and two times. A clock adds two more.
            kind @ (5 | 6) => {
                self.bytes(8)?;
                for _ in 0..if kind == 5 { 2 } else { 4 } {
                    self.number()?;
                }
            }
            _ => {}
        }
        self.add_rest();
        Some(())
    }

    /// Cuts all bytes up to the end with `format`, or else makes them one field.
    fn try_format(&mut self, format: fn(&mut Self) -> Option<()>) {
        let Self { at, end, .. } = *self;
        let count = self.fields.len();
        if format(self).is_none() || self.at != end {
            self.fields.truncate(count);
            self.at = at;
            self.end = end;
            self.add_rest();
        }
    }

    /// Cuts the next `len` bytes with `format`, which must take them all.
    fn within(&mut self, len: u64, format: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        let end = self.end;
        self.end = self.at + at_most(len, self.rest().len())?;
        format(self)?;
        self.end = end;
        Some(())
    }

    fn instant_if(&mut self, is_there: bool) -> Option<()> {
        if is_there { self.bytes(8) } else { Some(()) }
    }

    fn sized_bytes(&mut self) -> Option<()> {
        let len = self.small_number()?;
        self.bytes(len)
    }

    fn bytes(&mut self, len: u64) -> Option<()> {
        self.add(Kind::Bytes, at_most(len, self.rest().len())?);
        Some(())
    }

    fn byte(&mut self) -> Option<u8> {
        let byte = *self.rest().first()?;
        self.add(Kind::Bytes, 1);
        Some(byte)
    }

    fn number(&mut self) -> Option<u64> {
        self.number_as(Kind::Number)
    }

    /// Cuts a count, an id or a length. Its own length rarely varies, so it is stored as bytes.
    fn small_number(&mut self) -> Option<u64> {
        self.number_as(Kind::Bytes)
    }

    fn number_as(&mut self, kind: Kind) -> Option<u64> {
        let mut reader = Reader::new(self.rest());
        let number = reader.number().ok()?;
        self.add(kind, self.rest().len() - reader.rest().len());
        Some(number)
    }

    fn rest(&self) -> &'a [u8] {
        &self.row[self.at..self.end]
    }

    fn add_rest(&mut self) {
        self.add(Kind::Bytes, self.end - self.at);
    }

    fn add(&mut self, kind: Kind, len: usize) {
        self.fields.push(Field { kind, start: self.at, len });
        self.at += len;
    }
}
