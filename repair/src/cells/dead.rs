//! The dead cells of an LWW row: expired values, and the null cells that replace them.
//!
//! A null cell beats a value with the same stamp. Replacing an expired value by a null cell is
//! therefore an ordinary merge, and the null cell still covers older values. Removing a null cell
//! is not a merge, and needs the confirmations of [`crate::tombstone`].

use bytes::Bytes;

use super::row::Column;
use super::{Cell, Expiry, Row};
use crate::plain::ABSENT;

impl Column {
    fn all_cells(&self) -> impl Iterator<Item = &Cell> {
        self.cell.iter().chain(self.elements.values())
    }
}

impl Row {
    /// Returns the expiry time of each value that has one, with the value and whether it is a
    /// collection element.
    pub(crate) fn expiring(&self) -> impl Iterator<Item = (i64, &Bytes, bool)> {
        let cells = self.columns.values().flat_map(|column| {
            let elements = column.elements.values().map(|cell| (cell, true));
            column.cell.iter().map(|cell| (cell, false)).chain(elements)
        });
        cells.filter_map(|(cell, is_element)| match cell.expiry {
            Expiry::At(at) => Some((at, cell.value.as_ref()?, is_element)),
            Expiry::Never => None,
        })
    }

    /// Returns when the marker and each value expire.
    pub(crate) fn expiries(&self) -> impl Iterator<Item = Expiry> {
        let cells = self.columns.values().flat_map(Column::all_cells);
        let values = cells.filter(|cell| cell.value.is_some()).map(|cell| cell.expiry);
        values.chain(self.marker.map(|marker| marker.expiry))
    }

    /// Returns the time from which the row is dead.
    pub fn expiry(&self) -> Expiry {
        self.expiries().fold(ABSENT, Ord::max)
    }

    /// Whether one of these columns has a value.
    pub(crate) fn has_value_in(&self, columns: &[u32]) -> bool {
        let columns = columns.iter().filter_map(|id| self.columns.get(id));
        columns.flat_map(Column::all_cells).any(|cell| cell.value.is_some())
    }

    /// Replaces the values that have expired at `now`, and those of the `dropped` columns, by null
    /// cells. Returns whether there were any.
    pub(crate) fn drop_expired(&mut self, now: i64, dropped: &[u32]) -> bool {
        let mut has_dropped = false;
        for (id, column) in self.columns.iter_mut() {
            let is_over = |cell: &&mut Cell| {
                cell.value.is_some() && (cell.expiry.is_over(now) || dropped.contains(id))
            };
            for cell in column.cell.iter_mut().chain(column.elements.values_mut()).filter(is_over) {
                (cell.value, cell.expiry, has_dropped) = (None, Expiry::Never, true);
            }
        }
        has_dropped
    }

    /// Whether a collection has a removed element.
    pub(crate) fn has_null_element(&self) -> bool {
        self.columns
            .values()
            .flat_map(|column| column.elements.values())
            .any(|cell| cell.value.is_none())
    }

    /// Returns the lowest timestamp of the marker, the cells and the resets. A deletion from that
    /// timestamp on would remove something.
    pub fn oldest_timestamp(&self) -> Option<i64> {
        self.stamps().map(|stamp| stamp.timestamp).min()
    }

    /// Returns a row of only the null cells, if a collection element is among them. Other null
    /// cells alone are not worth a purge, because the schema bounds their number.
    pub fn null_cells(&self) -> Option<Self> {
        let is_null = |cell: &Cell| cell.value.is_none();
        let columns = self.columns.iter().filter(|(_, column)| column.all_cells().any(is_null));
        let columns = columns.map(|(id, column)| {
            let elements = column.elements.iter().filter(|(_, cell)| is_null(cell));
            let elements = elements.map(|(path, cell)| (path.clone(), cell.clone())).collect();
            (*id, Column { cell: column.cell.clone().filter(is_null), reset: None, elements })
        });
        self.has_null_element().then(|| Self { columns: columns.collect(), ..Self::default() })
    }

    /// Removes the null cells that `confirmed` has too, with the same stamps. Returns their number.
    pub fn purge_cells(&mut self, confirmed: &Self) -> usize {
        let mut purged = 0;
        for (id, theirs) in &confirmed.columns {
            let Some(mine) = self.columns.get_mut(id) else { continue };
            let before = mine.all_cells().count();
            let is_same = |mine: &Cell, theirs| mine.value.is_none() && Some(mine) == theirs;
            mine.cell.take_if(|cell| is_same(cell, theirs.cell.as_ref()));
            mine.elements.retain(|path, cell| !is_same(cell, theirs.elements.get(path)));
            purged += before - mine.all_cells().count();
            if *mine == Column::default() {
                self.columns.remove(id);
            }
        }
        purged
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{WriteStamp, samples};
    use super::*;

    fn element(row: &mut Row, path: &'static str, timestamp: i64, value: Option<&'static str>) {
        let stamp = WriteStamp { timestamp, operation: 1 };
        row.set_element(1, path.into(), stamp, Expiry::Never, value.map(Bytes::from));
    }

    #[test]
    fn a_purge_spares_cells_that_were_written_after_the_confirmation() {
        let mut row = Row::default();
        for path in ["purged", "removed again", "added again"] {
            element(&mut row, path, 1, None);
        }
        let confirmed = row.null_cells().unwrap();
        let mut later = Row::default();
        element(&mut later, "removed again", 2, None);
        element(&mut later, "added again", 2, Some("value"));
        row.merge(&later);
        assert_eq!((row.purge_cells(&confirmed), &row), (1, &later));
    }

    #[test]
    fn null_columns_alone_are_not_purged() {
        let mut row = Row::default();
        row.set(1, WriteStamp { timestamp: 1, operation: 1 }, Expiry::Never, None);
        assert_eq!(row.null_cells(), None);
    }

    proptest! {
        #[test]
        fn a_purge_leaves_a_valid_row_with_the_same_values(row in samples::row()) {
            let mut purged = row.clone();
            if let Some(nulls) = row.null_cells() {
                prop_assert!(nulls.is_removal() && purged.purge_cells(&nulls) > 0);
                prop_assert_eq!(purged.null_cells(), None);
                prop_assert_eq!(&Row::decode(&purged.encode().into()).unwrap(), &purged);
                purged.merge(&nulls);
            }
            prop_assert_eq!(purged, row);
        }
    }
}
