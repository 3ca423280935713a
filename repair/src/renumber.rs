//! Changes the column ids of a stored row, so that another table can take it.
//!
//! Invariant: only the ids change. Dots, timestamps, expiry times and tombstones stay, so
//! renumbered rows merge with each other as the original rows do.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::cells::{Kind, Row, kind_of};
use crate::version::{Siblings, Version, VersionColumn};

/// Gives each column the id that `new_ids` maps its id to, and drops the columns that it lacks.
/// Returns `None` if the value is unreadable.
pub fn renumber(value: &Bytes, new_ids: &BTreeMap<u32, u32>) -> Option<Bytes> {
    match kind_of(value)? {
        Kind::Siblings => {
            let row = Siblings::decode(value).ok()?;
            Some(renumber_siblings(&row, new_ids).encode().into())
        }
        Kind::Row => Some(Row::decode(value).ok()?.renumbered(new_ids).encode().into()),
        Kind::Ranges => Some(value.clone()),
        Kind::Poisoned => None,
    }
}

fn renumber_siblings(row: &Siblings, new_ids: &BTreeMap<u32, u32>) -> Siblings {
    let version = |version: &Version| {
        let columns = version.columns.iter();
        let columns = columns
            .filter_map(|column| Some(VersionColumn { id: *new_ids.get(&column.id)?, ..column }));
        Version { columns: columns.collect(), ..version.clone() }
    };
    // An order record names columns by their old ids. Its writes have ended long ago.
    let data = row.versions().iter().filter(|version| !version.is_order_record());
    let mut versions: Vec<_> = data.map(version).collect();
    // Versions with the same dot are ordered by their content, which has changed.
    versions.sort_unstable();
    versions.dedup();
    Siblings::from_parts(row.vector().clone(), versions, row.removed_at())
        .expect("the versions are sorted, and have the dots of a valid row")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cells::{Expiry, WriteStamp};
    use crate::version::samples::siblings;

    #[test]
    fn cells_and_elements_move_to_their_new_ids_and_unlisted_columns_are_dropped() {
        let row = |cell: u32, set: u32, dropped: Option<u32>| {
            let stamp = WriteStamp { timestamp: 5, operation: 1 };
            let mut row = Row::default();
            row.delete(2);
            row.set(cell, stamp, Expiry::At(9), Some("a".into()));
            row.reset(set, stamp);
            row.set_element(set, "path".into(), stamp, Expiry::Never, Some("b".into()));
            if let Some(id) = dropped {
                row.set(id, WriteStamp { timestamp: 6, ..stamp }, Expiry::Never, Some("c".into()));
            }
            Bytes::from(row.encode())
        };
        let stored = row(2, 3, Some(4));
        let swap = BTreeMap::from([(2, 3), (3, 2)]);
        assert_eq!(renumber(&stored, &swap), Some(row(3, 2, None)));
        assert_eq!(renumber(&stored.slice(..stored.len() - 1), &swap), None);
    }

    proptest! {
        #[test]
        fn siblings_are_unchanged_when_their_ids_are_reversed_twice(row in siblings()) {
            let ids =
                row.versions().iter().flat_map(|version| &version.columns).map(|column| column.id);
            let reverse: BTreeMap<_, _> = ids.flat_map(|id| [(id, !id), (!id, id)]).collect();
            let stored = Bytes::from(row.encode());
            let once = renumber(&stored, &reverse).unwrap();
            prop_assert_eq!(once == stored, reverse.is_empty());
            prop_assert_eq!(renumber(&once, &reverse), Some(stored));
        }
    }
}
