//! An LWW row: the newest cell of every column and collection element, and the tombstones.
//!
//! Invariant: data that a tombstone covers is dropped immediately, so a row has one canonical form.
//! The tombstone is kept, so a later merge cannot resurrect that data.
//!
//! ```text
//! deletion @4          covers the marker, cells and resets up to timestamp 4
//! marker   @5          the row exists even if all its columns are null
//! 7: cell  @6          a single-value column
//! 8: reset @5          an overwritten collection: covers elements with lower stamps
//!    path a: cell @5   its elements, keyed by path
//! ```
//!
//! The module reads no clock: `now` is an argument.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use litemap::LiteMap;

use super::{Expiry, WriteStamp};

/// The maximum size of a cell in bytes, excluding its path and its value.
pub(super) const CELL_BYTES: usize = 48;

/// The maximum size of a column in bytes, excluding its cells.
pub(super) const COLUMN_BYTES: usize = 8;

/// The value that one statement wrote to one column or collection element.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Cell {
    /// The stamp of that statement.
    pub stamp: WriteStamp,
    /// When the value expires. A null cell never expires.
    pub expiry: Expiry,
    /// The serialized value. `None` means null, or a removed element.
    pub value: Option<Bytes>,
}

impl Cell {
    /// Whether the cell has a value that has not expired at `now`.
    pub fn is_living(&self, now: i64) -> bool {
        self.value.is_some() && !self.expiry.is_over(now)
    }

    fn new(stamp: WriteStamp, expiry: Expiry, value: Option<Bytes>) -> Self {
        let expiry = if value.is_some() { expiry } else { Expiry::Never };
        Self { stamp, expiry, value }
    }

    /// The sort key that resolves a conflict between two cells. The greater rank wins.
    fn rank(&self) -> (WriteStamp, bool, &Option<Bytes>, Expiry) {
        (self.stamp, self.value.is_none(), &self.value, self.expiry)
    }
}

/// The row marker that INSERT writes. Until it expires, the row exists even if all columns are
/// null.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Marker {
    pub(super) stamp: WriteStamp,
    pub(super) expiry: Expiry,
}

/// The state of one column: a single cell, or the elements of a collection.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Column {
    pub(super) cell: Option<Cell>,
    pub(super) reset: Option<WriteStamp>,
    pub(super) elements: BTreeMap<Bytes, Cell>,
}

impl Column {
    fn is_empty(&self) -> bool {
        self.cell.is_none() && self.reset.is_none() && self.elements.is_empty()
    }

    fn is_living(&self, now: i64) -> bool {
        self.cell.iter().chain(self.elements.values()).any(|cell| cell.is_living(now))
    }

    /// Splits the column into one column per cell or element.
    fn cells(&self) -> impl Iterator<Item = Self> {
        let value =
            self.cell.iter().map(|cell| Self { cell: Some(cell.clone()), ..Self::default() });
        let element = |(path, cell): (&Bytes, &Cell)| Self {
            elements: BTreeMap::from([(path.clone(), cell.clone())]),
            ..Self::default()
        };
        value.chain(self.elements.iter().map(element))
    }

    /// The approximate encoded size in bytes.
    fn bytes(&self) -> usize {
        let len = |cell: &Cell| CELL_BYTES + cell.value.as_ref().map_or(0, Bytes::len);
        let elements = self.elements.iter().map(|(path, cell)| path.len() + len(cell));
        self.cell.as_ref().map_or(0, len) + elements.sum::<usize>()
    }

    /// Drops what a deletion at `timestamp` covers.
    fn delete(&mut self, timestamp: i64) {
        let stays = |stamp: WriteStamp| stamp.timestamp > timestamp;
        self.cell.take_if(|cell| !stays(cell.stamp));
        self.reset.take_if(|reset| !stays(*reset));
        self.elements.retain(|_, cell| stays(cell.stamp));
    }
}

/// One row of a last-write-wins table. The default is a row that was never written.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Row {
    pub(super) deletion: Option<i64>,
    pub(super) marker: Option<Marker>,
    /// A sorted vector: a B-tree would allocate over a kilobyte for a row with one column.
    pub(super) columns: LiteMap<u32, Column>,
}

impl Row {
    /// Sets the row marker, as INSERT does. The row then exists until `expiry`, even if all its
    /// columns are null.
    pub fn mark(&mut self, stamp: WriteStamp, expiry: Expiry) {
        if !self.covers(stamp) {
            self.marker = self.marker.max(Some(Marker { stamp, expiry }));
        }
    }

    /// Sets a single-value column. `None` means null.
    pub fn set(&mut self, column: u32, stamp: WriteStamp, expiry: Expiry, value: Option<Bytes>) {
        if self.covers(stamp) {
            return;
        }
        let cell = Cell::new(stamp, expiry, value);
        let known = &mut self.columns.entry(column).or_default().cell;
        if known.as_ref().is_none_or(|known| known.rank() < cell.rank()) {
            *known = Some(cell);
        }
    }

    /// Replaces the value of a column in a write that has not been sent. The stamp stays.
    pub fn replace_value(&mut self, column: u32, value: Option<Bytes>) {
        if let Some(cell) = self.columns.entry(column).or_default().cell.as_mut() {
            *cell = Cell::new(cell.stamp, cell.expiry, value);
        }
    }

    /// Sets the collection element at `path`. `None` removes the element.
    pub fn set_element(
        &mut self,
        column: u32,
        path: Bytes,
        stamp: WriteStamp,
        expiry: Expiry,
        value: Option<Bytes>,
    ) {
        let reset = self.columns.get(&column).and_then(|column| column.reset);
        if self.covers(stamp) || reset.is_some_and(|reset| stamp < reset) {
            return;
        }
        let cell = Cell::new(stamp, expiry, value);
        match self.columns.entry(column).or_default().elements.entry(path) {
            Entry::Vacant(place) => {
                place.insert(cell);
            }
            Entry::Occupied(mut known) if known.get().rank() < cell.rank() => {
                known.insert(cell);
            }
            Entry::Occupied(_) => {}
        }
    }

    /// Clears a collection before a statement overwrites it. Covers the elements with lower stamps,
    /// but not those of the same statement.
    pub fn reset(&mut self, column: u32, stamp: WriteStamp) {
        if self.covers(stamp) {
            return;
        }
        let column = self.columns.entry(column).or_default();
        if column.reset < Some(stamp) {
            column.reset = Some(stamp);
            column.elements.retain(|_, cell| cell.stamp >= stamp);
        }
    }

    /// Deletes all data written at or before `timestamp`. Also used to apply a range tombstone.
    pub fn delete(&mut self, timestamp: i64) {
        if self.deletion >= Some(timestamp) {
            return;
        }
        self.deletion = Some(timestamp);
        self.marker.take_if(|marker| marker.stamp.timestamp <= timestamp);
        self.columns.iter_mut().for_each(|(_, column)| column.delete(timestamp));
        self.columns.retain(|_, column| !column.is_empty());
    }

    /// Merges `other` into `self`. This is a join.
    pub fn merge(&mut self, other: &Self) {
        if let Some(timestamp) = other.deletion {
            self.delete(timestamp);
        }
        if let Some(Marker { stamp, expiry }) = other.marker {
            self.mark(stamp, expiry);
        }
        for (id, column) in &other.columns {
            if let Some(Cell { stamp, expiry, value }) = &column.cell {
                self.set(*id, *stamp, *expiry, value.clone());
            }
            if let Some(stamp) = column.reset {
                self.reset(*id, stamp);
            }
            for (path, Cell { stamp, expiry, value }) in &column.elements {
                self.set_element(*id, path.clone(), *stamp, *expiry, value.clone());
            }
        }
    }

    /// Splits the row into parts whose join is the row. The cells come first, with about
    /// `bytes_max` bytes per part but at least one cell. The last part has the deletion, the resets
    /// and the marker.
    pub(crate) fn cut(&self, bytes_max: usize) -> Vec<Self> {
        let mut parts = vec![Self::default()];
        let mut bytes = 0;
        let mut last = Self { columns: LiteMap::new(), ..self.clone() };
        for (id, column) in &self.columns {
            if column.reset.is_some() {
                let reset = Column { reset: column.reset, ..Column::default() };
                last.columns.insert(*id, reset);
            }
            for cell in column.cells() {
                let len = cell.bytes();
                if bytes > 0 && bytes + len > bytes_max {
                    parts.push(Self::default());
                    bytes = 0;
                }
                bytes += len;
                let part = parts.last_mut().expect("`parts` is never empty");
                part.merge(&Self { columns: LiteMap::from_iter([(*id, cell)]), ..Self::default() });
            }
        }
        parts.push(last);
        parts.retain(|part| *part != Self::default());
        parts
    }

    /// See [`crate::renumber`].
    pub(crate) fn renumbered(self, new_ids: &BTreeMap<u32, u32>) -> Self {
        let columns = self.columns.into_iter();
        let columns = columns.filter_map(|(id, column)| Some((*new_ids.get(&id)?, column)));
        Self { columns: columns.collect(), ..self }
    }

    /// The approximate encoded size in bytes.
    pub fn bytes(&self) -> usize {
        CELL_BYTES
            + self.columns.values().map(|column| COLUMN_BYTES + column.bytes()).sum::<usize>()
    }

    /// Whether the row has no data and no tombstones.
    pub fn is_unwritten(&self) -> bool {
        self.deletion.is_none() && self.marker.is_none() && self.columns.is_empty()
    }

    /// Whether the row only removes data: it has only deletions, collection resets and nulls.
    pub fn is_removal(&self) -> bool {
        let sets = |column: &Column| {
            column.cell.iter().chain(column.elements.values()).any(|cell| cell.value.is_some())
        };
        self.marker.is_none() && !self.columns.values().any(sets)
    }

    /// Whether the row is visible at `now`, which requires a live marker or a live cell.
    pub fn is_living(&self, now: i64) -> bool {
        self.is_living_without(&[], now)
    }

    /// Like [`Self::is_living`], but ignores the `dropped` columns.
    pub fn is_living_without(&self, dropped: &[u32], now: i64) -> bool {
        let mut columns = self.columns.iter().filter(|(id, _)| !dropped.contains(id));
        self.marker.is_some_and(|marker| !marker.expiry.is_over(now))
            || columns.any(|(_, column)| column.is_living(now))
    }

    /// Returns the cell of a single-value column, unless it is null or expired at `now`.
    pub fn cell(&self, column: u32, now: i64) -> Option<&Cell> {
        let cell = self.columns.get(&column)?.cell.as_ref();
        cell.filter(|cell| cell.is_living(now))
    }

    /// Returns the elements of a collection that are live at `now`, sorted by path.
    pub fn elements(&self, column: u32, now: i64) -> impl Iterator<Item = (&Bytes, &Cell)> {
        let elements = self.columns.get(&column).into_iter().flat_map(|column| &column.elements);
        elements.filter(move |(_, cell)| cell.is_living(now))
    }

    /// Returns the collection element at `path`, if it is live at `now`.
    pub fn element(&self, column: u32, path: &[u8], now: i64) -> Option<(&Bytes, &Cell)> {
        let element = self.columns.get(&column)?.elements.get_key_value(path);
        element.filter(|(_, cell)| cell.is_living(now))
    }

    /// Returns the newest timestamp in a column, counting nulls and expired cells too.
    pub fn written_at(&self, column: u32) -> Option<i64> {
        let column = self.columns.get(&column)?;
        let stamps = column.cell.iter().chain(column.elements.values()).map(|cell| cell.stamp);
        stamps.chain(column.reset).map(|stamp| stamp.timestamp).max()
    }

    /// Returns all cells of a column, with nulls and expired cells. An element comes with its path.
    pub fn written(&self, column: u32) -> impl Iterator<Item = (Option<&Bytes>, &Cell)> {
        self.columns.get(&column).into_iter().flat_map(|column| {
            let elements = column.elements.iter().map(|(path, cell)| (Some(path), cell));
            column.cell.iter().map(|cell| (None, cell)).chain(elements)
        })
    }

    /// Whether a collection was overwritten or cleared as a whole.
    pub fn is_reset(&self, column: u32) -> bool {
        self.columns.get(&column).is_some_and(|column| column.reset.is_some())
    }

    /// The timestamp and the expiry of the row marker, if any.
    pub fn marked(&self) -> Option<(i64, Expiry)> {
        self.marker.map(|marker| (marker.stamp.timestamp, marker.expiry))
    }

    /// The timestamp of the row tombstone, if any.
    pub fn deletion(&self) -> Option<i64> {
        self.deletion
    }

    /// Whether the deletion of the row covers what was written under `stamp`.
    fn covers(&self, stamp: WriteStamp) -> bool {
        self.deletion >= Some(stamp.timestamp)
    }
}

#[cfg(test)]
mod tests;
