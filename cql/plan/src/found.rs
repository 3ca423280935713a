//! The rows of one CQL partition that a proposer has read, and the writes that it has added.
//!
//! Several conditional statements can share one read and one proposal. Each is evaluated on the
//! result of the earlier ones.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use repair::cells::{Kind, Ranges, kind_of};
use schema::{Conflict, KeyRange, RowCopy, RowKey, Table};

use super::column::is_list;
use super::error::{ConditionError, PlanError};

/// What a proposer knows of one CQL partition. A missing key is a row that was never written.
#[derive(Debug, Clone, Default)]
pub struct FoundRows {
    rows: BTreeMap<Bytes, RowCopy>,
    /// The join of the rows that were applied.
    written: BTreeMap<Bytes, RowCopy>,
    /// The join of the range tombstones that were applied, by partition prefix.
    written_ranges: BTreeMap<Bytes, Ranges>,
}

impl FoundRows {
    /// Joins a replica's copy into the row. The copy must not be folded. A copy from an LWW table
    /// must include the range tombstones that cover it.
    pub fn merge(&mut self, key: Bytes, row: &RowCopy) {
        let deletion = self.range_deletion(&key);
        if let (RowCopy::Cells(row), Some(timestamp)) = (join(&mut self.rows, key, row), deletion) {
            row.delete(timestamp);
        }
    }

    /// Returns the row with this storage key.
    pub fn get(&self, key: &[u8]) -> Option<&RowCopy> {
        self.rows.get(key)
    }

    /// Merges the rows of a [`Decision::Applied`](crate::Decision::Applied).
    ///
    /// # Errors
    /// Returns [`ConditionError::Unreadable`] if a value cannot be decoded. Nothing is then merged.
    pub fn apply(&mut self, conflict: Conflict, rows: &[(Bytes, Bytes)]) -> Result<(), PlanError> {
        let (mut copies, mut tombstones) = (Vec::with_capacity(rows.len()), Vec::new());
        let unreadable = || PlanError::from(ConditionError::Unreadable);
        for (key, value) in rows {
            if kind_of(value) == Some(Kind::Ranges) {
                tombstones.push((key, Ranges::decode(value).map_err(|_| unreadable())?));
            } else {
                copies.push((key, RowCopy::decode(conflict, value).map_err(|_| unreadable())?));
            }
        }
        for (prefix, ranges) in tombstones {
            self.written_ranges.entry(prefix.clone()).or_default().merge(&ranges);
            for (key, row) in &mut self.rows {
                if let (RowCopy::Cells(row), Some(at)) = (row, deletion(prefix, &ranges, key)) {
                    row.delete(at);
                }
            }
        }
        for (key, row) in copies {
            join(&mut self.written, key.clone(), &row);
            self.merge(key.clone(), &row);
        }
        Ok(())
    }

    /// Whether [`Self::apply`] has merged one of these rows, or any range tombstone.
    pub fn has_written_any(&self, rows: &[RowKey]) -> bool {
        !self.written_ranges.is_empty()
            || rows.iter().any(|row| self.written.contains_key(row.as_bytes()))
    }

    /// Returns one encoded value per key for everything that [`Self::apply`] has merged.
    pub fn written(&self) -> Vec<(Bytes, Bytes)> {
        let ranges = self.written_ranges.iter().map(|(key, ranges)| (key, ranges.encode()));
        let rows = self.written.iter().map(|(key, row)| (key, row.encode()));
        ranges.chain(rows).map(|(key, value)| (key.clone(), value.into())).collect()
    }

    /// Returns the row as a SELECT sees it.
    pub(super) fn shown(&self, key: &RowKey, conflict: Conflict) -> Cow<'_, RowCopy> {
        let row = self.get(key.as_bytes());
        let mut row = row.map_or_else(|| Cow::Owned(RowCopy::new(conflict)), Cow::Borrowed);
        if conflict.is_merge() {
            row.to_mut().fold(conflict);
        }
        row
    }

    /// Returns the rows in a range, in key order.
    pub(super) fn within<'a>(
        &'a self,
        range: &'a KeyRange,
    ) -> impl Iterator<Item = (&'a Bytes, &'a RowCopy)> {
        self.rows.range::<Bytes, _>(range.start()..).take_while(|(key, _)| range.contains(key))
    }

    /// Returns the latest timestamp, tombstone or write time in these rows and ranges.
    pub(super) fn latest_time(
        &self,
        table: &Table,
        keys: &[RowKey],
        ranges: &[KeyRange],
    ) -> Option<i64> {
        let named = keys.iter().filter_map(|key| self.get(key.as_bytes()));
        let inside = ranges.iter().flat_map(|range| self.within(range)).map(|(_, row)| row);
        let of_rows = named.chain(inside).filter_map(|row| match row {
            RowCopy::Cells(row) => row.latest_time(|id| is_list(table, id)),
            row => Some(row.as_siblings()?.latest_time()),
        });
        of_rows.chain(keys.iter().filter_map(|key| self.range_deletion(key.as_bytes()))).max()
    }

    /// Returns the timestamp of the applied range tombstone that covers a key, if any.
    fn range_deletion(&self, key: &[u8]) -> Option<i64> {
        self.written_ranges.iter().find_map(|(prefix, ranges)| deletion(prefix, ranges, key))
    }
}

fn join<'a>(rows: &'a mut BTreeMap<Bytes, RowCopy>, key: Bytes, row: &RowCopy) -> &'a mut RowCopy {
    rows.entry(key).and_modify(|known| known.merge(row)).or_insert_with(|| row.clone())
}

/// Looks up a storage key in the range tombstones of a partition. They never cover the static row,
/// whose key does not start with the prefix.
fn deletion(prefix: &[u8], ranges: &Ranges, key: &[u8]) -> Option<i64> {
    ranges.at(key.strip_prefix(prefix)?)
}
