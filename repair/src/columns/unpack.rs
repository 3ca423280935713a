//! Rebuilds a block from its columns. It knows no row format.
//!
//! Each row has a slot of the same size, and each step appends to all rows of its shape in one
//! loop. A step may write past the end of its field, where the next step overwrites it.
//!
//! Invariant: every access is checked, and only a block with the original's checksum is accepted.

use super::block::{SEQUENCE_LEN, write_block};
use super::integers::ColumnReader;
use super::{
    BLOCK_LEN_MAX, Checksums, FORMAT, ROW_LEN_MAX, ROWS_MAX, SHAPES_MAX, SLACK, STEPS_MAX, at_most,
    block_hash, step,
};
use crate::codec::Reader;

/// Why a block cannot be unpacked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnpackError {
    /// This build does not know the format.
    #[error("the packed block has the unknown format {format}")]
    UnknownFormat {
        /// The first byte.
        format: u8,
    },
    /// The input breaks the format or its limits, or the buffer has another length than the block.
    #[error("the packed block is malformed")]
    Malformed,
    /// The result is not the block that was packed.
    #[error("the unpacked block has the checksum {computed:08x} instead of {stored:08x}")]
    Mismatch {
        /// The checksum of the original block.
        stored: u32,
        /// The checksum of the result.
        computed: u32,
    },
}

/// Returns the length of the original block, which is at most 64 KiB.
///
/// # Errors
/// [`UnpackError`] if `packed` does not begin like a packed block.
pub fn block_len(packed: &[u8]) -> Result<usize, UnpackError> {
    read_block_len(&mut Reader::new(packed))
}

/// Unpacks blocks, and keeps its buffers between them.
#[derive(Debug, Default)]
pub struct Unpacker {
    /// The packed block, followed by [`SLACK`].
    input: Vec<u8>,
    /// The shape of each row.
    shapes: Vec<u64>,
    columns: ColumnReader,
    slots: Slots,
}

impl Unpacker {
    /// Fills `block`, whose length must be [`block_len`], with the original block.
    ///
    /// # Errors
    /// [`UnpackError`] if that fails. The content of `block` must not be used then.
    pub fn unpack(&mut self, packed: &[u8], block: &mut [u8]) -> Result<(), UnpackError> {
        let mut reader = Reader::new(packed);
        if read_block_len(&mut reader)? != block.len() || packed.len() > BLOCK_LEN_MAX {
            return Err(UnpackError::Malformed);
        }
        let stored = u32::from_be_bytes(reader.array().map_err(|_| UnpackError::Malformed)?);
        self.read_rows(reader.rest()).ok_or(UnpackError::Malformed)?;
        self.slots.write_block(block).ok_or(UnpackError::Malformed)?;
        let computed = block_hash(block);
        if computed == stored { Ok(()) } else { Err(UnpackError::Mismatch { stored, computed }) }
    }

    fn read_rows(&mut self, packed: &[u8]) -> Option<()> {
        self.input.clear();
        self.input.extend_from_slice(packed);
        self.input.extend_from_slice(&[0; SLACK]);
        let mut reader = Reader::new(&self.input);
        let rows = at_most(reader.number().ok()?, ROWS_MAX)?;
        let row_len_max = at_most(reader.number().ok()?, ROW_LEN_MAX)?;
        let shapes = at_most(reader.number().ok()?, SHAPES_MAX)?;
        self.slots.reset(rows, row_len_max);
        self.columns.begin_shape(rows);
        self.shapes.clear();
        self.shapes.extend_from_slice(self.columns.read(&mut reader)?);
        for shape in 0..shapes {
            self.slots.select(&self.shapes, shape as u64);
            self.columns.begin_shape(self.slots.members.len());
            read_steps(&mut reader, &mut self.columns, &mut self.slots)?;
        }
        (reader.rest().len() == SLACK).then_some(())
    }
}

fn read_block_len(reader: &mut Reader<'_>) -> Result<usize, UnpackError> {
    let format = reader.byte().map_err(|_| UnpackError::Malformed)?;
    if format != FORMAT {
        return Err(UnpackError::UnknownFormat { format });
    }
    let len = reader.number().ok().and_then(|len| at_most(len, BLOCK_LEN_MAX));
    len.ok_or(UnpackError::Malformed)
}

/// Executes the steps of one shape.
fn read_steps(
    reader: &mut Reader<'_>,
    columns: &mut ColumnReader,
    slots: &mut Slots,
) -> Option<()> {
    for _ in 0..STEPS_MAX {
        match reader.byte().ok()? {
            step::END => {
                slots.end_rows();
                return Some(());
            }
            step @ step::INTEGER_1..=step::INTEGER_8 => {
                let shift = 8 * (step::INTEGER_8 - step);
                let integers = columns.read(reader)?.iter();
                slots.append(step.into(), integers.map(|value| (value << shift).to_be_bytes()))?;
            }
            step::NUMBER => slots.append_numbers(columns.read(reader)?)?,
            step::SEQUENCE => {
                let sequences = columns.read(reader)?.iter();
                slots.append(SEQUENCE_LEN, sequences.map(|value| value.to_le_bytes()))?;
            }
            step::STRING => {
                let (lens, shared) = columns.read_pair(reader)?;
                slots.append_strings(lens, shared, reader)?;
            }
            step::KEY_END => slots.end_keys(),
            step::CHECKSUM => {
                slots.append_checksums()?;
                slots.end_rows();
                return Some(());
            }
            step @ step::LITERAL_1..=step::LITERAL_32 => {
                let len = step - step::LITERAL_1 + 1;
                let literal: [u8; SLACK] = *reader.rest().first_chunk()?;
                reader.take(len.into()).ok()?;
                slots.append(len.into(), std::iter::repeat(literal))?;
            }
            _ => return None,
        }
    }
    None
}

/// The rows that are being built.
#[derive(Debug, Default)]
struct Slots {
    bytes: Vec<u8>,
    slot_len: usize,
    /// The ends of each row's key and value in `bytes`.
    ends: Vec<Ends>,
    /// The rows of the current shape.
    members: Vec<Member>,
    /// The length of the fixed steps, which is to be added to the cursor of each member.
    advance: usize,
    checksums: Checksums,
}

#[derive(Debug, Clone, Copy, Default)]
struct Ends {
    key: usize,
    value: usize,
}

#[derive(Debug, Clone, Copy)]
struct Member {
    row: usize,
    /// The start of its slot, plus the length of its numbers and strings.
    cursor: usize,
}

impl Slots {
    fn reset(&mut self, rows: usize, row_len_max: usize) {
        self.slot_len = row_len_max + SLACK;
        if self.bytes.len() < rows * self.slot_len {
            self.bytes.resize(rows * self.slot_len, 0);
        }
        self.ends.clear();
        self.ends.resize(rows, Ends::default());
    }

    /// Makes the rows of `shape` the members.
    fn select(&mut self, shapes: &[u64], shape: u64) {
        self.members.clear();
        for (row, _) in shapes.iter().enumerate().filter(|(_, own)| **own == shape) {
            self.members.push(Member { row, cursor: row * self.slot_len });
        }
        self.advance = 0;
    }

    /// Appends the first `len` bytes of a word to each member.
    #[inline(never)]
    fn append<const LEN: usize>(
        &mut self,
        len: usize,
        words: impl Iterator<Item = [u8; LEN]>,
    ) -> Option<()> {
        let bytes = self.bytes.get_mut(self.advance..)?;
        let last = bytes.len().checked_sub(LEN)?;
        for (member, word) in self.members.iter().zip(words) {
            if member.cursor > last {
                return None;
            }
            bytes[member.cursor..][..LEN].copy_from_slice(&word);
        }
        self.advance += len;
        Some(())
    }

    fn append_numbers(&mut self, numbers: &[u64]) -> Option<()> {
        let bytes = self.bytes.get_mut(self.advance..)?;
        for (member, mut number) in self.members.iter_mut().zip(numbers.iter().copied()) {
            let mut end = member.cursor;
            while number >= 0x80 {
                *bytes.get_mut(end)? = (number & 0x7f) as u8 | 0x80;
                number >>= 7;
                end += 1;
            }
            *bytes.get_mut(end)? = (number & 0x7f) as u8;
            member.cursor = end + 1;
        }
        Some(())
    }

    fn append_strings(
        &mut self,
        lens: &[u64],
        shared: &[u64],
        reader: &mut Reader<'_>,
    ) -> Option<()> {
        let bytes = self.bytes.get_mut(self.advance..)?;
        let mut previous = 0..0;
        for (member, (len, shared)) in self.members.iter_mut().zip(lens.iter().zip(shared)) {
            let len = at_most(*len, self.slot_len)?;
            let shared = at_most(*shared, len.min(previous.len()))?;
            let string = member.cursor..member.cursor + len;
            let own = bytes.get_mut(string.start + shared..string.end)?;
            if !own.is_empty() {
                own.copy_from_slice(reader.take(own.len() as u64).ok()?);
            }
            bytes.copy_within(previous.start..previous.start + shared, string.start);
            member.cursor = string.end;
            previous = string;
        }
        Some(())
    }

    fn append_checksums(&mut self) -> Option<()> {
        self.advance += 4;
        for member in &self.members {
            let value = self.ends[member.row].key..member.cursor + self.advance;
            let value = self.bytes.get_mut(value).filter(|value| value.len() <= self.slot_len)?;
            let (content, checksum) = value.split_last_chunk_mut()?;
            *checksum = self.checksums.of(content);
        }
        Some(())
    }

    fn end_keys(&mut self) {
        for member in &self.members {
            self.ends[member.row].key = member.cursor + self.advance;
        }
    }

    fn end_rows(&mut self) {
        for member in &self.members {
            self.ends[member.row].value = member.cursor + self.advance;
        }
    }

    #[inline(never)]
    fn write_block(&self, block: &mut [u8]) -> Option<()> {
        let rows = self.ends.iter().enumerate().map(|(row, ends)| {
            let start = row * self.slot_len;
            Some((self.bytes.get(start..ends.value)?, ends.key.checked_sub(start)?))
        });
        write_block(block, rows)
    }
}
