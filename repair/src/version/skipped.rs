//! Changes a row without decoding the cells that the change cannot affect.
//!
//! ```text
//! stored row ──> the affected versions, as a row ──> the ordinary stamp or merge ──> encode
//!           └──> runs of other versions, as bytes ────────────────────────────────────┘
//! ```
//!
//! Invariant: the result has the same bytes as if the whole row had been decoded. A run has one
//! actor, and a new dot is above all known dots of its actor. So no version belongs inside a run.
//!
//! A merge must drop the cells that an order record overtakes. No row holds such a cell together
//! with that record, so the versions that both rows have play no part in this.

use std::ops::Range;

use bytes::Bytes;
use smallvec::SmallVec;

use super::cell::{self, CELL_MARKER};
use super::codec::{StoredVersion, put_header, put_version};
use super::encoded::{EncodedRow, VersionCursor, earliest_expiry, garbage_of};
use super::list_position::may_place;
use super::{
    CELLS_MAX, CellContent, CellEdit, DecodeError, Dot, Expiry, RowEdit, Siblings, Version,
    VersionVector, Write,
};
use crate::codec::{Reader, put_number, seal, unseal};
use crate::forecast::Garbage;

/// A cell counts towards the size limit of its row with less than this, apart from its data.
const CELL_BYTES_MAX: usize = 128;

/// The versions of an encoded row that were not decoded. The default has none.
#[derive(Debug, Default)]
pub struct Skipped<'a> {
    content: &'a [u8],
    /// The encoded row's vector, whose indexes the runs use for their actors.
    vector: VersionVector,
    /// The first dot of each run, and its place in `content`.
    runs: Vec<(Dot, Range<usize>)>,
    count: usize,
    column_bytes: usize,
    latest_time: i64,
    /// The earliest expiry, or `None` if none of the versions is live at any time.
    expiry: Option<Expiry>,
}

/// What an edit may replace or depend on in its column.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Reach<'a> {
    Column,
    ListEnds,
    Element(&'a [u8]),
}

impl<'a> Skipped<'a> {
    /// Decodes the part of a row that `write` may affect. The write must then pass
    /// [`Self::precede`].
    ///
    /// # Errors
    /// As [`Siblings::decode`].
    pub fn for_stamp(stored: &'a Bytes, write: &Write) -> Result<(Siblings, Self), DecodeError> {
        match Self::untouched(stored, write) {
            Some(parts) => Ok(parts),
            None => Ok((Siblings::decode(stored)?, Self::default())),
        }
    }

    /// Skips the cells that both rows have, or all if no row is stored. Returns the rest of the
    /// stored row and the rest of `incoming`.
    ///
    /// # Errors
    /// The stored row is unreadable.
    pub fn for_merge(
        stored: Option<&Bytes>,
        incoming: &'a EncodedRow,
    ) -> Result<(Option<Siblings>, Siblings, Self), DecodeError> {
        if let Some(parts) = Self::common(stored, incoming) {
            return Ok(parts);
        }
        let own = stored.map(Siblings::decode).transpose()?;
        Ok((own, Siblings::decode(incoming.as_bytes())?, Self::default()))
    }

    /// Raises the time of a write above that of the skipped versions.
    pub fn precede(&self, write: &mut Write) {
        if self.count > 0 {
            write.write_time = write.write_time.max(self.latest_time.saturating_add(1));
        }
    }

    /// Encodes the whole row, given what has become of its decoded part.
    pub fn encode(&self, row: &Siblings) -> Vec<u8> {
        let added: usize =
            row.versions().iter().map(|version| 48 + version.columns.as_bytes().len()).sum();
        let mut bytes =
            Vec::with_capacity(24 + self.content.len() + 32 * row.vector().len() + added);
        put_header(&mut bytes, row, row.versions().len() + self.count);
        let mut versions = row.versions().iter().peekable();
        for (first, place) in &self.runs {
            while let Some(version) = versions.next_if(|version| version.dot < *first) {
                put_version(&mut bytes, version, row.vector());
            }
            self.put_run(&mut bytes, *first, &self.content[place.clone()], row.vector());
        }
        versions.for_each(|version| put_version(&mut bytes, version, row.vector()));
        seal(&mut bytes);
        bytes
    }

    /// Returns the garbage of the whole row.
    pub fn garbage(&self, row: &Siblings) -> Option<Garbage> {
        let own = row.expiries().filter(|expiry| !expiry.is_over(i64::MIN));
        garbage_of(row.vector(), own.chain(self.expiry).min())
    }

    /// What the versions would add to [`Siblings::memory`].
    pub(super) fn memory(&self) -> usize {
        self.count * size_of::<Version>() + self.column_bytes
    }

    /// Returns `None` if the write needs the whole row.
    fn untouched(stored: &'a Bytes, write: &Write) -> Option<(Siblings, Self)> {
        let cells = write.change.as_cells().filter(|cells| cells.row != RowEdit::Delete)?;
        let cursor = VersionCursor::new(unseal(stored).ok()?)?;
        // The stamp cannot check the limits, so the row must be certain to stay within them.
        let count = cursor.left().saturating_add(cells.edits.len() + 1);
        if count > CELLS_MAX
            || stored.len() + cells.bytes() + count * CELL_BYTES_MAX > write.limits.bytes_max
            || cells.found.as_ref().is_some_and(|found| !cursor.vector().includes(found.vector()))
        {
            return None;
        }
        let reaches = cells.edits.iter().map(|(column, edit)| match edit {
            CellEdit::Element { path, .. } => (*column, Reach::Element(path)),
            CellEdit::Push(..) => (*column, Reach::ListEnds),
            _ => (*column, Reach::Column),
        });
        let mut reaches: SmallVec<[_; 8]> = reaches.collect();
        reaches.sort_unstable();
        let reaches = reaches.as_slice();
        Self::split(stored, cursor, |version| {
            if version.marker != Some(CELL_MARKER) {
                return false;
            }
            let Ok(column) = Reader::new(version.columns).column() else { return false };
            let rest = &reaches[reaches.partition_point(|&(id, _)| id < column.id)..];
            let widest = rest.first().filter(|(id, _)| *id == column.id).map(|(_, reach)| reach);
            match (cell::decode(column.value), widest) {
                (None | Some(CellContent::Shard { .. } | CellContent::Reset { .. }), _)
                | (_, Some(Reach::Column)) => false,
                (Some(CellContent::Element { path, .. }), Some(widest)) => {
                    rest.binary_search(&(column.id, Reach::Element(path))).is_err()
                        && !(*widest == Reach::ListEnds && may_place(path, write))
                }
                _ => true,
            }
        })
    }

    /// Returns `None` if the merge needs the whole rows.
    fn common(
        stored: Option<&Bytes>,
        incoming: &'a EncodedRow,
    ) -> Option<(Option<Siblings>, Siblings, Self)> {
        let bytes = incoming.as_bytes();
        let cursor = incoming.cursor();
        let Some(stored) = stored else {
            let (theirs, skipped) = Self::split(bytes, cursor, is_cell_or_marker)?;
            return Some((None, theirs, skipped));
        };
        let mut own = VersionCursor::new(unseal(stored).ok()?)?;
        let mut next = own.next();
        let mut others = Vec::new();
        let (theirs, skipped) = Self::split(bytes, cursor, |version| {
            while let Some(earlier) = next.take_if(|own| own.dot < version.dot) {
                others.push(earlier.decode(stored));
                next = own.next();
            }
            let is_common = next.as_ref() == Some(version) && is_cell_or_marker(version);
            if is_common {
                next = own.next();
            }
            is_common
        })?;
        others.extend(next.into_iter().chain(&mut own).map(|version| version.decode(stored)));
        let own = own.into_row(others.into_iter().collect::<Result<_, _>>().ok()?)?;
        Some((Some(own), theirs, skipped))
    }

    /// Returns `None` if the row is unreadable, or has a dot twice.
    fn split(
        whole: &Bytes,
        mut cursor: VersionCursor<'a>,
        mut skips: impl FnMut(&StoredVersion<'_>) -> bool,
    ) -> Option<(Siblings, Self)> {
        let content = cursor.rest();
        let vector = cursor.vector().clone();
        let mut skipped = Self { content, vector, ..Self::default() };
        let mut versions = Vec::new();
        let mut start = 0;
        while let Some(version) = cursor.next() {
            let end = content.len() - cursor.rest().len();
            if skips(&version) {
                skipped.add(&version, start..end)?;
            } else {
                versions.push(version.decode(whole).ok()?);
            }
            start = end;
        }
        if skipped.count == 0 {
            skipped.content = &[];
        }
        Some((cursor.into_row(versions)?, skipped))
    }

    #[inline]
    fn add(&mut self, version: &StoredVersion<'_>, place: Range<usize>) -> Option<()> {
        self.expiry = earliest_expiry(self.expiry, version).ok()?;
        self.column_bytes += version.columns.len();
        self.count += 1;
        self.latest_time = self.latest_time.max(version.write_time);
        match self.runs.last_mut() {
            Some((first, run)) if first.actor == version.dot.actor && run.end == place.start => {
                run.end = place.end;
            }
            _ => self.runs.push((version.dot, place)),
        }
        Some(())
    }

    /// Copies a run. Each version begins with the index of its actor, which a new actor may shift.
    fn put_run(&self, bytes: &mut Vec<u8>, first: Dot, mut run: &[u8], vector: &VersionVector) {
        let index = vector.place(first.actor).expect("a vector loses no actor");
        if self.vector.place(first.actor) == Ok(index) {
            return bytes.extend_from_slice(run);
        }
        while !run.is_empty() {
            let mut behind_index = Reader::new(run);
            let mut behind = Reader::new(run);
            let is_read = behind_index.number().is_ok() && behind.version(&self.vector).is_ok();
            assert!(is_read, "the run has been read before");
            run = behind.rest();
            put_number(bytes, index as u64);
            bytes.extend_from_slice(&behind_index.rest()[..behind_index.rest().len() - run.len()]);
        }
    }
}

/// The versions of a siblings table are few, and are always decoded.
fn is_cell_or_marker(version: &StoredVersion<'_>) -> bool {
    version.marker == Some(CELL_MARKER) || version.columns.is_empty()
}

#[cfg(test)]
mod tests;
