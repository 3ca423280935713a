//! Writes the rows of a block as columns.

use std::ops::Range;

use super::block::{SEQUENCE_LEN, shared_len};
use super::integers::ColumnWriter;
use super::shapes::{FIXED_LEN_MAX, Layout, Shapes};
use super::split::{Field, Kind};
use super::{BLOCK_LEN_MAX, FORMAT, SLACK, STEPS_MAX, block_hash, low_byte, step};
use crate::codec::{Reader, put_number};

const SEQUENCE_MASK: u64 = (1 << (8 * SEQUENCE_LEN)) - 1;

/// Packs blocks, and keeps its buffers between them.
#[derive(Debug, Default)]
pub struct Packer {
    shapes: Shapes,
    members: Members,
    steps: Steps,
}

impl Packer {
    /// Packs an uncompressed data block. The result is not verified.
    ///
    /// Returns `None` if the block is malformed or too large, has at most 16 rows, or would gain
    /// too little. Rows with text are declined after a few of them have been read.
    pub fn pack(&mut self, block: &[u8]) -> Option<&[u8]> {
        if block.len() > BLOCK_LEN_MAX {
            return None;
        }
        self.shapes.read(block)?;
        self.put_header(block)?;
        for shape in 0..self.shapes.first_layouts.len() {
            self.members.select(&self.shapes, shape);
            Shape { shapes: &self.shapes, members: &self.members }.put(&mut self.steps)?;
        }
        // A general compressor reaches about this size.
        let packed = &self.steps.out;
        (packed.len() <= block.len() * 5 / 8).then_some(packed)
    }

    fn put_header(&mut self, block: &[u8]) -> Option<()> {
        let Shapes { rows, layouts, first_layouts, .. } = &self.shapes;
        let Steps { out, columns, .. } = &mut self.steps;
        out.clear();
        out.push(FORMAT);
        put_number(out, block.len() as u64);
        out.extend_from_slice(&block_hash(block).to_be_bytes());
        put_number(out, rows.len() as u64);
        put_number(out, layouts.iter().map(|layout| layout.outline.len).max()? as u64);
        put_number(out, first_layouts.len() as u64);
        columns.begin_shape();
        columns.put(out, rows.iter().map(|row| layouts[row.layout].shape as u64));
        Some(())
    }
}

/// The rows and the layouts of one shape.
#[derive(Debug, Default)]
struct Members {
    /// Each row's offset in [`Shapes::bytes`], and the index of its first field.
    rows: Vec<(usize, usize)>,
    layouts: Vec<usize>,
}

impl Members {
    fn select(&mut self, shapes: &Shapes, shape: usize) {
        let Shapes { rows, layouts, .. } = shapes;
        self.layouts.clear();
        self.layouts.extend((0..layouts.len()).filter(|layout| layouts[*layout].shape == shape));
        self.rows.clear();
        for row in rows {
            let layout = &layouts[row.layout];
            if layout.shape == shape {
                self.rows.push((row.start, layout.fields.start));
            }
        }
    }
}

/// One shape of a block. Its fields are named by their index.
#[derive(Clone, Copy)]
struct Shape<'a> {
    shapes: &'a Shapes,
    members: &'a Members,
}

impl<'a> Shape<'a> {
    fn put(self, steps: &mut Steps) -> Option<()> {
        steps.begin_shape();
        let model = &self.shapes.fields[self.layouts().next()?.fields.clone()];
        let mut end = step::END;
        for (index, field) in model.iter().enumerate() {
            match field.kind {
                Kind::KeyEnd => steps.put(step::KEY_END),
                Kind::Checksum => end = step::CHECKSUM,
                Kind::Bytes | Kind::Number | Kind::Sequence => self.put_field(steps, index, *field),
            }
        }
        steps.put(end);
        (steps.count <= STEPS_MAX).then_some(())
    }

    fn put_field(self, steps: &mut Steps, index: usize, model: Field) {
        let is_fixed = self.layouts().all(|layout| self.field(layout, index).len == model.len);
        if is_fixed && let Some(bytes) = self.constant(index, 0..model.len) {
            steps.literal.extend_from_slice(bytes);
        } else if model.kind == Kind::Number {
            let number = |bytes| Reader::new(bytes).number().unwrap_or_default();
            steps.put_column(step::NUMBER, self.values(index).map(number));
        } else if model.kind == Kind::Sequence {
            let sequences = self.words(index, 0).map(|word| word.swap_bytes() & SEQUENCE_MASK);
            steps.put_column(step::SEQUENCE, sequences);
        } else if is_fixed && model.len <= FIXED_LEN_MAX {
            self.put_integers(steps, index, model.len);
        } else {
            self.put_strings(steps, index);
        }
    }

    /// Cuts a field into integers of eight bytes. Only the first may be shorter.
    fn put_integers(self, steps: &mut Steps, index: usize, len: usize) {
        let mut start = 0;
        while start < len {
            let width = (len - start - 1) % 8 + 1;
            if let Some(bytes) = self.constant(index, start..start + width) {
                steps.literal.extend_from_slice(bytes);
            } else {
                let shift = 64 - 8 * width;
                let integers = self.words(index, start).map(|word| word >> shift);
                steps.put_column(step::INTEGER_1 + low_byte(width - 1), integers);
            }
            start += width;
        }
    }

    fn put_strings(self, steps: &mut Steps, index: usize) {
        steps.put_column(step::STRING, self.values(index).map(|string| string.len() as u64));
        let Steps { out, columns, strings, .. } = steps;
        let mut previous: &[u8] = &[];
        let shared = self.values(index).map(|string| {
            let shared = shared_len(previous, string);
            strings.extend_from_slice(&string[shared..]);
            previous = string;
            shared as u64
        });
        columns.put(out, shared);
        out.append(strings);
    }

    /// Returns a part of a field if it is the same in all rows.
    fn constant(self, index: usize, part: Range<usize>) -> Option<&'a [u8]> {
        let mut constants = self.layouts().map(|layout| {
            let start = self.field(layout, index).start;
            self.shapes.constant(layout, start + part.start..start + part.end)
        });
        let first = constants.next()??;
        constants.all(|other| other.is_some_and(|other| other.iter().eq(first))).then_some(first)
    }

    /// Returns a field of each row.
    fn values(self, index: usize) -> impl Iterator<Item = &'a [u8]> {
        let Shapes { bytes, fields, .. } = self.shapes;
        let rows = self.members.rows.iter();
        rows.map(move |(start, first)| &bytes[*start..][fields[first + index].range()])
    }

    /// Returns the eight bytes at `offset` in a field of each row, as a big-endian integer.
    fn words(self, index: usize, offset: usize) -> impl Iterator<Item = u64> {
        let Shapes { bytes, fields, .. } = self.shapes;
        self.members.rows.iter().map(move |(start, first)| {
            let word = bytes[start + fields[first + index].start + offset..].first_chunk();
            u64::from_be_bytes(*word.expect("spare bytes follow the last row"))
        })
    }

    fn layouts(self) -> impl Iterator<Item = &'a Layout> {
        self.members.layouts.iter().map(move |layout| &self.shapes.layouts[*layout])
    }

    fn field(self, layout: &Layout, index: usize) -> Field {
        self.shapes.fields[layout.fields.start + index]
    }
}

/// The packed block so far.
#[derive(Debug, Default)]
struct Steps {
    out: Vec<u8>,
    /// Adjacent constant fields, which are written before the next step.
    literal: Vec<u8>,
    /// The bytes of a column of strings, which follow its lengths.
    strings: Vec<u8>,
    /// The number of steps in the current shape.
    count: usize,
    columns: ColumnWriter,
}

impl Steps {
    fn begin_shape(&mut self) {
        self.count = 0;
        self.columns.begin_shape();
    }

    fn put(&mut self, step: u8) {
        for literal in self.literal.chunks(SLACK) {
            self.out.push(step::LITERAL_1 + low_byte(literal.len() - 1));
            self.out.extend_from_slice(literal);
            self.count += 1;
        }
        self.literal.clear();
        self.out.push(step);
        self.count += 1;
    }

    fn put_column(&mut self, step: u8, values: impl Iterator<Item = u64>) {
        self.put(step);
        self.columns.put(&mut self.out, values);
    }
}
