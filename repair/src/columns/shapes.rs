//! Groups the rows of a block into shapes, and declines a block that would gain little.
//!
//! A *layout* is a shape with the offsets of its fields. Most rows have the lengths of an earlier
//! row, and take its layout without being split. A layout notes which bytes differ between its
//! rows, so that constant fields are never read.
//!
//! Invariant: a layout's numbers and checksum are valid in each of its rows. Any bytes are valid
//! in the other fields.

use std::ops::Range;

use super::block::{BlockReader, Entry, RESTART_INTERVAL};
use super::split::{Field, Kind, split};
use super::{Checksums, ROWS_MAX, SHAPES_MAX, SLACK};

/// A field that has the same length in all rows, and at most this one, is no string.
pub(super) const FIXED_LEN_MAX: usize = 16;

/// Strings may take an eighth of the bytes read so far, but only this many per row on average.
const STRINGS_PER_ROW_MAX: usize = 8;
/// Strings may exceed that limit by this many bytes, because the first rows can mislead.
const STRINGS_ALLOWANCE: usize = 24;
/// The bytes of a key count as a string only beyond a token, two UUIDs and the trailer.
const NEW_KEY_LEN_MAX: usize = 50;
/// Each shape repeats the constant bytes, so it needs about this many rows to pay off.
const ROWS_PER_SHAPE: usize = 8;
/// Bounds the search for a row's layout.
const LAYOUTS_MAX: usize = 64;
/// The length of the words in which rows are compared.
const WORD_LEN: usize = 16;

/// The rows of one block.
#[derive(Debug, Default)]
pub(super) struct Shapes {
    /// The whole keys and the values, followed by [`SLACK`].
    pub(super) bytes: Vec<u8>,
    pub(super) rows: Vec<Row>,
    pub(super) layouts: Vec<Layout>,
    /// The fields of all layouts.
    pub(super) fields: Vec<Field>,
    /// The first layout of each shape.
    pub(super) first_layouts: Vec<usize>,
    /// The numbers among `fields`.
    numbers: Vec<Field>,
    /// For each layout, the bits in which any of its rows differs from the first.
    changes: Vec<[u8; WORD_LEN]>,
    checksums: Checksums,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Row {
    /// The offset in [`Shapes::bytes`].
    pub(super) start: usize,
    pub(super) layout: usize,
}

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) outline: Outline,
    pub(super) shape: usize,
    pub(super) fields: Range<usize>,
    /// The offset of its first row in [`Shapes::bytes`].
    pub(super) first_row: usize,
    numbers: Range<usize>,
    changes: Range<usize>,
    /// The bytes of the value that are strings.
    strings_len: usize,
}

/// What is known of a row before it is split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Outline {
    pub(super) len: usize,
    key_len: usize,
    /// Whether the value ends with its correct checksum.
    is_sealed: bool,
}

impl Shapes {
    /// Replaces the rows by those of `block`. Stops at the first row that makes it unsuitable.
    pub(super) fn read(&mut self, block: &[u8]) -> Option<()> {
        let mut reader = BlockReader::new(block)?;
        if reader.capacity() <= RESTART_INTERVAL || reader.capacity() > ROWS_MAX {
            return None;
        }
        let shapes_max = SHAPES_MAX.min(reader.capacity() / ROWS_PER_SHAPE);
        self.clear();
        let mut strings_len = 0;
        while !reader.is_finished() {
            let start = self.bytes.len();
            let entry = reader.read_into(&mut self.bytes)?;
            let outline = self.outline(&entry);
            let known = self.find_layout(start, outline);
            let layout = known.unwrap_or_else(|| self.add_layout(start, outline));
            self.rows.push(Row { start, layout });

            strings_len += self.layouts[layout].strings_len;
            strings_len += entry.new_key_len.saturating_sub(NEW_KEY_LEN_MAX);
            let strings_max = (reader.offset() / 8).min(self.rows.len() * STRINGS_PER_ROW_MAX);
            if strings_len > strings_max + STRINGS_ALLOWANCE
                || self.first_layouts.len() > shapes_max
                || self.layouts.len() > LAYOUTS_MAX
            {
                return None;
            }
        }
        self.bytes.extend_from_slice(&[0; SLACK]);
        self.note_changes();
        Some(())
    }

    /// Returns the bytes in `range` if all rows of `layout` have the same ones.
    pub(super) fn constant(&self, layout: &Layout, range: Range<usize>) -> Option<&[u8]> {
        let changes = self.changes[layout.changes.clone()].as_flattened();
        let is_constant = changes[range.clone()].iter().all(|bits| *bits == 0);
        is_constant.then(|| &self.bytes[layout.first_row..][range])
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.rows.clear();
        self.layouts.clear();
        self.fields.clear();
        self.first_layouts.clear();
        self.numbers.clear();
        self.changes.clear();
    }

    fn outline(&self, entry: &Entry<'_>) -> Outline {
        let parts = entry.value.split_last_chunk();
        let is_sealed = parts.is_some_and(|(content, sum)| self.checksums.of(content) == *sum);
        Outline { len: entry.key_len + entry.value.len(), key_len: entry.key_len, is_sealed }
    }

    fn find_layout(&self, start: usize, outline: Outline) -> Option<usize> {
        let row = &self.bytes[start..];
        let is_number = |field: &Field| is_number(&row[field.range()]);
        self.layouts.iter().rposition(|layout| {
            layout.outline == outline && self.numbers[layout.numbers.clone()].iter().all(is_number)
        })
    }

    /// Splits the last row, and returns the index of its new layout.
    fn add_layout(&mut self, start: usize, outline: Outline) -> usize {
        let index = self.layouts.len();
        let first_field = self.fields.len();
        split(&self.bytes[start..], outline.key_len, outline.is_sealed, &mut self.fields);
        let fields = &self.fields[first_field..];

        let fields_of = |layout: &usize| &self.fields[self.layouts[*layout].fields.clone()];
        let mut shapes = self.first_layouts.iter().map(fields_of).enumerate();
        let known = shapes.find(|(_, model)| have_same_kinds(fields, model));
        let (shape, model) = known.unwrap_or((self.first_layouts.len(), fields));
        if known.is_none() {
            self.first_layouts.push(index);
        }

        let first_number = self.numbers.len();
        self.numbers.extend(fields.iter().filter(|field| field.kind == Kind::Number));
        let first_change = self.changes.len();
        self.changes.resize(first_change + outline.len.div_ceil(WORD_LEN), [0; WORD_LEN]);
        self.layouts.push(Layout {
            outline,
            shape,
            fields: first_field..self.fields.len(),
            first_row: start,
            numbers: first_number..self.numbers.len(),
            changes: first_change..self.changes.len(),
            strings_len: strings_len(fields, model, outline.key_len),
        });
        index
    }

    fn note_changes(&mut self) {
        let words = |start: usize| self.bytes[start..].as_chunks::<WORD_LEN>().0;
        for row in &self.rows {
            let layout = &self.layouts[row.layout];
            let pairs = words(row.start).iter().zip(words(layout.first_row));
            for (changes, (own, first)) in
                self.changes[layout.changes.clone()].iter_mut().zip(pairs)
            {
                let difference = u128::from_le_bytes(*own) ^ u128::from_le_bytes(*first);
                *changes = (u128::from_le_bytes(*changes) | difference).to_le_bytes();
            }
        }
    }
}

/// Whether `bytes` are one number of 64 bits in its shortest form.
fn is_number(bytes: &[u8]) -> bool {
    match bytes {
        [only] => *only < 0x80,
        [others @ .., last @ 1..0x80] => {
            others.iter().all(|byte| *byte >= 0x80) && (others.len() < 9 || *last == 1)
        }
        _ => false,
    }
}

fn have_same_kinds(one: &[Field], other: &[Field]) -> bool {
    one.len() == other.len() && one.iter().zip(other).all(|(one, other)| one.kind == other.kind)
}

/// Adds up the fields of the value that are long, or not as long as in the shape's first layout.
fn strings_len(fields: &[Field], model: &[Field], key_len: usize) -> usize {
    let strings = fields.iter().zip(model).filter(|(field, model)| {
        let is_fixed = field.len == model.len && field.len <= FIXED_LEN_MAX;
        field.kind == Kind::Bytes && field.start >= key_len && !is_fixed
    });
    strings.map(|(field, _)| field.len).sum()
}
