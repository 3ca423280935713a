//! Moves a write to a timestamp above everything in a row, as a conditional write requires.
//!
//! The path of a list element contains a time too, which orders the list. Only the schema tells a
//! list from a set or a map, so the caller names the list columns.

use bytes::Bytes;

use super::stamp::list_path_parts;
use super::{Row, WriteStamp, list_path};

impl Row {
    /// Returns the latest time of any cell, marker, tombstone or list position in the row.
    pub fn latest_time(&self, is_list: impl Fn(u32) -> bool) -> Option<i64> {
        let mut latest = self.deletion.max(self.marker.map(|marker| marker.stamp.timestamp));
        for (id, column) in &self.columns {
            latest = latest.max(self.written_at(*id));
            if !column.elements.is_empty() && is_list(*id) {
                let places = column.elements.keys().filter_map(|path| list_path_parts(path));
                latest = latest.max(places.map(|(place, ..)| place.timestamp).max());
            }
        }
        latest
    }

    /// Gives everything in the row this timestamp, including the positions of list elements.
    ///
    /// The row must be the write of one statement, and all its list elements must be new.
    pub fn restamp(&mut self, timestamp: i64, is_list: impl Fn(u32) -> bool) {
        let moved = |path: Bytes| match list_path_parts(&path) {
            Some((place, index, end)) => list_path(WriteStamp { timestamp, ..place }, index, end),
            None => path,
        };
        self.deletion = self.deletion.map(|_| timestamp);
        if let Some(marker) = &mut self.marker {
            marker.stamp.timestamp = timestamp;
        }
        for (id, column) in self.columns.iter_mut() {
            let cells = column.cell.iter_mut().chain(column.elements.values_mut());
            for stamp in cells.map(|cell| &mut cell.stamp).chain(&mut column.reset) {
                stamp.timestamp = timestamp;
            }
            if !column.elements.is_empty() && is_list(*id) {
                let elements = std::mem::take(&mut column.elements).into_iter();
                column.elements = elements.map(|(path, cell)| (moved(path), cell)).collect();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Expiry, ListEnd};
    use super::*;

    const LIST: u32 = 3;

    /// A write with its cells at `timestamp` and its list positions at `place`.
    fn write(timestamp: i64, place: i64) -> Row {
        let stamp = WriteStamp { timestamp, operation: 9 };
        let mut row = Row::default();
        let path = |timestamp, end| list_path(WriteStamp { timestamp, ..stamp }, 2, end);
        let value = || Some(Bytes::from("v"));
        row.mark(stamp, Expiry::At(4));
        row.set(1, stamp, Expiry::Never, value());
        row.reset(2, stamp);
        // A map key that looks like a list position must stay as it is.
        row.set_element(2, path(i64::MAX, ListEnd::Back), stamp, Expiry::Never, value());
        for end in [ListEnd::Front, ListEnd::Back] {
            row.set_element(LIST, path(place, end), stamp, Expiry::Never, value());
        }
        row
    }

    proptest! {
        #[test]
        fn a_restamped_write_equals_one_made_at_that_time(from: i64, place: i64, to: i64) {
            let mut row = write(from, place);
            prop_assert_eq!(row.latest_time(|id| id == LIST), Some(from.max(place)));
            row.restamp(to, |id| id == LIST);
            prop_assert_eq!(row, write(to, to));
        }
    }

    #[test]
    fn a_row_tombstone_is_restamped() {
        let mut row = Row::default();
        assert_eq!(row.latest_time(|_| false), None);
        row.delete(5);
        row.restamp(3, |_| false);
        assert_eq!((row.deletion(), row.latest_time(|_| false)), (Some(3), Some(3)));
    }
}
