//! Reads a row of a merge table: folds its cells into one row, and finds the values that this hides.
//!
//! Of the concurrent cells in one place, that with the latest write time is shown, and the greater
//! actor wins a tie. All cells of a statement share both, so they win or lose together. The shards
//! of a counter add up.
//!
//! Invariant: the result depends only on the stored row, so equal replicas show equal rows. A winner
//! that has expired reads as null, and still hides the other cells.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::cell::{CELL_MARKER, CellPath, decode};
use super::codec::StoredVersion;
use super::counter::Counters;
use super::encoded::VersionCursor;
use super::{CellContent, Expiry, MergeCell, Siblings, Version, VersionColumn};
use crate::cells::{LIST_PATH_LEN, Row, WriteStamp};
use crate::codec::{Reader, unseal};
use crate::plain::{ABSENT, PlainRow};

/// The concurrent writes that hide each other's values in one row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RowConflicts<'a> {
    /// The columns that have hidden values.
    pub columns: BTreeSet<u32>,
    /// One cell of each write involved, newest first.
    pub writes: Vec<&'a Version>,
}

impl Siblings {
    /// Returns the row that a reader of a merge table sees.
    ///
    /// A counter is a `bigint`. If it is out of that range, it has 16 bytes instead.
    pub fn fold(&self) -> Row {
        let mut row = Row::default();
        let mut counters = Counters::default();
        for version in self.versions() {
            let stamp = self.stamp_of(version);
            match (version.cell(), version.marker) {
                (Some(cell), _) => {
                    counters.add(version, cell.column, cell.content);
                    put(&mut row, version, &cell, stamp);
                }
                (None, Some(marker)) if !version.is_cell() => row.mark(stamp, marker),
                (None, _) => {}
            }
        }
        for (column, count) in counters.counts() {
            let value = match i64::try_from(count.value) {
                Ok(value) => value.to_be_bytes().to_vec(),
                Err(_) => count.value.to_be_bytes().to_vec(),
            };
            let stamp = WriteStamp { timestamp: count.write_time, operation: 0 };
            row.set(column, stamp, Expiry::Never, Some(value.into()));
        }
        row
    }

    /// Returns the live values of a column that differ from those in `shown`, which is the folded
    /// row. The result has one row per write, newest first.
    pub fn hidden_values(&self, shown: &Row, column: u32, now: i64) -> Vec<Row> {
        let hidden = self.hidden(shown, now, |id| id == column);
        hidden.into_values().map(|(_, row)| row).collect()
    }

    /// Returns the conflicts in the columns that `is_wanted` accepts.
    pub fn conflicts(&self, is_wanted: &dyn Fn(u32) -> bool, now: i64) -> RowConflicts<'_> {
        let hidden = self.hidden(&self.fold(), now, is_wanted);
        if hidden.is_empty() {
            return RowConflicts::default();
        }
        let columns: BTreeSet<u32> = hidden.keys().map(|(column, _)| *column).collect();
        let mut writes: BTreeMap<_, _> =
            hidden.iter().map(|((_, stamp), (version, _))| (*stamp, *version)).collect();
        let is_hidden = |column, stamp| hidden.contains_key(&(column, Reverse(stamp)));
        let contested: BTreeSet<CellPath<'_>> = (self.cells())
            .filter(|(version, cell)| is_hidden(cell.column, self.stamp_of(version)))
            .filter_map(|(_, cell)| cell.place())
            .flat_map(|place| [place, (place.0, None)])
            .collect();
        let mut winners = BTreeMap::new();
        for (version, cell) in self.cells() {
            if let Some(place) = cell.place().filter(|place| contested.contains(place)) {
                let winner = winners.entry(place).or_insert((self.stamp_of(version), version));
                *winner = (*winner).max((self.stamp_of(version), version));
            }
        }
        writes.extend(winners.into_values().map(|(stamp, version)| (Reverse(stamp), version)));
        RowConflicts { columns, writes: writes.into_values().collect() }
    }

    /// Returns the cells and markers that can be dropped once they have expired, each with that
    /// time. It is the time at which all values in its place have expired, so dropping a winner
    /// never reveals another value.
    pub(crate) fn expiring_cells(&self) -> Vec<(i64, &Version)> {
        let expiring = |version: &'_ Version| match version.cell() {
            Some(cell) => cell.value().map(|_| cell.expiry),
            None if version.is_cell() => None,
            None => version.marker,
        };
        if !self.versions().iter().any(|version| matches!(expiring(version), Some(Expiry::At(_)))) {
            return Vec::new();
        }
        // The row markers share the place `None`.
        let mut places = BTreeMap::<Option<CellPath<'_>>, (Expiry, Vec<&Version>)>::new();
        for version in self.versions() {
            let Some(expiry) = expiring(version) else { continue };
            let place = version.cell().and_then(|cell| cell.place());
            let (last, versions) = places.entry(place).or_insert((expiry, Vec::new()));
            *last = expiry.max(*last);
            versions.push(version);
        }
        let mut all = Vec::new();
        for (last, versions) in places.into_values() {
            if let Expiry::At(at) = last {
                all.extend(versions.into_iter().map(|version| (at, version)));
            }
        }
        all
    }

    /// Returns the cells with their versions.
    pub fn cells(&self) -> impl Iterator<Item = (&Version, MergeCell<'_>)> {
        self.versions().iter().filter_map(|version| Some((version, version.cell()?)))
    }

    /// Returns the hidden values by column and write, newest first, each with one of its cells.
    fn hidden(
        &self,
        shown: &Row,
        now: i64,
        is_wanted: impl Fn(u32) -> bool,
    ) -> BTreeMap<(u32, Reverse<WriteStamp>), (&Version, Row)> {
        let mut hidden = BTreeMap::<_, (_, Row)>::new();
        for (version, cell) in self.cells().filter(|(_, cell)| is_wanted(cell.column)) {
            let (Some(value), Some((column, path))) = (cell.value(), cell.place()) else {
                continue;
            };
            let winner = match path {
                Some(path) => shown.element(column, path, now).map(|(_, winner)| winner),
                None => shown.cell(column, now),
            };
            if !cell.expiry.is_over(now)
                && winner.and_then(|winner| winner.value.as_deref()) != Some(value)
            {
                let stamp = self.stamp_of(version);
                let write = hidden.entry((column, Reverse(stamp)));
                put(&mut write.or_insert((version, Row::default())).1, version, &cell, stamp);
            }
        }
        hidden.retain(|(column, _), (_, row)| !is_same_list(row, shown, *column, now));
        hidden
    }

    fn stamp_of(&self, version: &Version) -> WriteStamp {
        let actor = self.vector().place(version.dot.actor).unwrap_or_default();
        WriteStamp { timestamp: version.write_time, operation: actor as u64 }
    }
}

impl<'a> PlainRow<'a> {
    /// Reads a row of a merge table. Returns `None` if it is not plain or not valid.
    pub fn read_merge(&mut self, bytes: &'a [u8]) -> Option<()> {
        self.clear();
        let mut versions = VersionCursor::new(unseal(bytes).ok()?)?;
        for StoredVersion { marker, columns, .. } in &mut versions {
            self.bytes += columns.len();
            let mut columns = Reader::new(columns);
            if marker == Some(CELL_MARKER) {
                let column = columns.column().ok()?;
                match decode(column.value) {
                    Some(CellContent::Value(value)) => {
                        self.columns.push(VersionColumn { value, ..column });
                    }
                    Some(CellContent::Null) => {
                        self.columns.push(VersionColumn { expiry: ABSENT, ..column });
                    }
                    Some(_) => return None,
                    // Readers do not see the records that order a client's writes.
                    None => {}
                }
            } else if self.marker.replace(marker?).is_some() {
                return None;
            }
            columns.finish().ok()?;
        }
        self.columns.sort_unstable_by_key(|column| column.id);
        let are_distinct = self.columns.is_sorted_by(|one, next| one.id < next.id);
        (are_distinct && versions.is_complete()).then_some(())
    }
}

/// Adds a cell to a row, unless it is a part of a counter.
fn put(row: &mut Row, version: &Version, cell: &MergeCell<'_>, stamp: WriteStamp) {
    let shared = |bytes| Some(version.columns.as_bytes().slice_ref(bytes));
    let MergeCell { column, expiry, content } = *cell;
    match content {
        CellContent::Value(value) => row.set(column, stamp, expiry, shared(value)),
        CellContent::Null => {
            row.set(column, stamp, Expiry::Never, None);
            row.reset(column, stamp);
        }
        CellContent::Element { path, value } => {
            let path = version.columns.as_bytes().slice_ref(path);
            row.set_element(column, path, stamp, expiry, shared(value));
        }
        CellContent::Shard { .. } | CellContent::Reset { .. } => {}
    }
}

/// Whether both rows have the same list in `column`. Each assignment of a list has its own paths,
/// so an INSERT and its retry differ in nothing else.
fn is_same_list(hidden: &Row, shown: &Row, column: u32, now: i64) -> bool {
    let values = |row| Row::elements(row, column, now).map(|(_, cell)| &cell.value);
    let is_of_list =
        |path: &[u8]| path.len() == LIST_PATH_LEN && shown.element(column, path, now).is_none();
    hidden.elements(column, now).next().is_some_and(|(path, _)| is_of_list(path))
        && values(hidden).eq(values(shown))
}
