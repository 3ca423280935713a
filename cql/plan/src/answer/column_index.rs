//! Finds the columns of one version by id, without a scan for each of them.
//!
//! [`Columns`] can only be read from its start. Scans are cheapest for a narrow row, so the index
//! is built only after they have passed many columns.

use std::cell::{Cell, OnceCell};

use repair::version::{Columns, VersionColumn};

/// The number of columns that scans may pass. It lets them read all of a row with 15 columns.
const SCANNED_MAX: usize = 128;

/// A lazy index. All lookups must be in the same [`Columns`].
#[derive(Default)]
pub(super) struct ColumnIndex<'a> {
    scanned: Cell<usize>,
    by_id: OnceCell<Vec<VersionColumn<'a>>>,
}

impl<'a> ColumnIndex<'a> {
    /// Returns the same as [`Columns::get`].
    pub(super) fn get(&self, columns: &'a Columns, id: u32, now: i64) -> Option<VersionColumn<'a>> {
        let mut scanned = self.scanned.get();
        let next = if scanned < SCANNED_MAX {
            let next = columns.iter().inspect(|_| scanned += 1).find(|column| column.id >= id);
            self.scanned.set(scanned);
            next
        } else {
            let by_id = self.by_id.get_or_init(|| columns.iter().collect());
            by_id.get(by_id.partition_point(|column| column.id < id)).copied()
        };
        next.filter(|column| column.id == id && !column.expiry.is_over(now))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use repair::version::Expiry;

    use super::*;

    proptest! {
        #[test]
        fn lookups_equal_scans_and_pass_a_bounded_number_of_columns(
            expiries in prop::collection::btree_map(0..400_u32, 0..3_i64, 0..300),
            ids in prop::collection::vec(0..400_u32, 0..300),
        ) {
            let column = |(id, at): (&u32, &i64)| {
                VersionColumn { id: *id, value: b"v", expiry: Expiry::At(*at) }
            };
            let columns: Columns = expiries.iter().map(column).collect();
            let index = ColumnIndex::default();
            for id in ids {
                prop_assert_eq!(index.get(&columns, id, 0), columns.get(id, 0));
            }
            prop_assert!(index.scanned.get() < SCANNED_MAX + expiries.len());
        }
    }
}
