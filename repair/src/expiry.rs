//! Drops expired values long before their rows can be purged.
//!
//! An expired value must keep covering older values until it is purged, but its bytes are not
//! needed for that. An LWW cell becomes a null cell with the same stamp. A version of a siblings
//! row is removed, and its dot stays in the version vector. So is a cell of a merge table, once all
//! concurrent values of its column or element have expired. The cells of a dropped column count as
//! expired.
//!
//! Invariant: the result is above the original row in the order of the merge. Replicas that drop a
//! value at different times end with the same bytes, and a merge with a replica that still has the
//! value does not bring it back. The result is in the ordinary row format, so all releases merge it
//! correctly.
//!
//! In the server, `upkeep/reclaim/visit` applies this rule.

use bytes::Bytes;

use crate::cells::{Kind, Row, kind_of};
use crate::version::{CellContent, Expiry, Siblings, Version};

/// A row is rewritten only if that frees this many bytes. An expired collection element always
/// qualifies, because only null elements can be purged from a live row.
const WORTH_BYTES: usize = 64;

/// What the rules need to know about a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExpiryRules {
    /// The ids of its dropped columns.
    pub dropped: Vec<u32>,
    /// Whether it has an index. Every expired value is then dropped, because its entry goes with it.
    pub is_indexed: bool,
}

/// Returns the time from which [`drop_expired`] is worthwhile for a stored value, in microseconds
/// since the Unix epoch. Returns `None` if it never is, or if the value is unreadable.
pub fn worth_dropping_at(value: &Bytes, rules: &ExpiryRules) -> Option<i64> {
    let mut expiring: Vec<(i64, usize)> = match kind_of(value)? {
        Kind::Row => {
            let weigh = |(at, value, is_element): (i64, &Bytes, bool)| {
                (at, if is_element { WORTH_BYTES } else { value.len() })
            };
            let row = Row::decode(value).ok()?;
            if row.has_value_in(&rules.dropped) {
                return Some(i64::MIN);
            }
            row.expiring().map(weigh).collect()
        }
        Kind::Siblings => {
            let row = Siblings::decode(value).ok()?;
            if row.cells().any(|(_, cell)| rules.dropped.contains(&cell.column)) {
                return Some(i64::MIN);
            }
            if row.has_cells() {
                row.expiring_cells().into_iter().map(|(at, it)| (at, weight_of_cell(it))).collect()
            } else {
                let weigh = |it: &Version| Some((end_of(it)?, it.columns.as_bytes().len()));
                row.versions().iter().filter_map(weigh).collect()
            }
        }
        Kind::Ranges | Kind::Poisoned => return None,
    };
    expiring.sort_unstable();
    let mut bytes = 0;
    expiring.into_iter().find_map(|(at, len)| {
        bytes += len;
        (rules.is_indexed || bytes >= WORTH_BYTES).then_some(at)
    })
}

/// Returns a stored value without the data that has expired at `now`, and without the cells of the
/// `dropped` columns. Returns `None` if there is no such data, or if the value is unreadable.
pub fn drop_expired(value: &Bytes, now: i64, dropped: &[u32]) -> Option<Vec<u8>> {
    match kind_of(value)? {
        Kind::Row => {
            let mut row = Row::decode(value).ok()?;
            row.drop_expired(now, dropped).then(|| row.encode())
        }
        Kind::Siblings => {
            let mut row = Siblings::decode(value).ok()?;
            row.drop_expired(now, dropped).then(|| row.encode())
        }
        Kind::Ranges | Kind::Poisoned => None,
    }
}

fn weight_of_cell(version: &Version) -> usize {
    match version.cell().map(|cell| cell.content) {
        Some(CellContent::Element { .. }) => WORTH_BYTES,
        _ => version.columns.as_bytes().len(),
    }
}

/// Returns when the last part of a version expires, or `None` if some part never does.
fn end_of(version: &Version) -> Option<i64> {
    match version.columns.iter().map(|column| column.expiry).chain(version.marker).max()? {
        Expiry::At(at) => Some(at),
        Expiry::Never => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cells::{WriteStamp, merge_encoded, samples as cell_samples};
    use crate::version::samples as version_samples;

    fn worth_dropping_at(value: &Bytes) -> Option<i64> {
        super::worth_dropping_at(value, &ExpiryRules::default())
    }

    fn dropped(value: &Bytes, now: i64) -> Bytes {
        drop_expired(value, now, &[]).map_or_else(|| value.clone(), Bytes::from)
    }

    fn cell(timestamp: i64, expiry: Expiry, len: usize) -> Bytes {
        let mut row = Row::default();
        row.set(1, WriteStamp { timestamp, operation: 1 }, expiry, Some(vec![7; len].into()));
        row.encode().into()
    }

    #[test]
    fn small_values_are_dropped_if_they_are_indexed_or_their_column_is_gone() {
        let rules = |dropped, is_indexed| ExpiryRules { dropped, is_indexed };
        let small = cell(5, Expiry::At(100), 1);
        assert_eq!(super::worth_dropping_at(&small, &rules(vec![2], true)), Some(100));
        assert_eq!(super::worth_dropping_at(&small, &rules(vec![1], false)), Some(i64::MIN));
        let marker = drop_expired(&small, 0, &[1]).unwrap();
        assert_eq!(merge_encoded(Some(&marker), [&small[..]]), marker);
        assert_eq!(super::worth_dropping_at(&marker.into(), &rules(vec![1], true)), None);
    }

    #[test]
    fn a_dropped_value_leaves_a_small_marker_that_covers_older_values() {
        let value = cell(5, Expiry::At(100), 100_000);
        assert_eq!((worth_dropping_at(&value), drop_expired(&value, 99, &[])), (Some(100), None));
        let marker = dropped(&value, 100);
        assert!(marker.len() < 32, "{}", marker.len());
        assert_eq!(merge_encoded(Some(&marker), [&cell(4, Expiry::Never, 1)[..]]), marker);
        assert_eq!(worth_dropping_at(&marker), None);
    }

    #[test]
    fn small_values_and_values_without_a_ttl_are_left_alone() {
        assert_eq!(worth_dropping_at(&cell(5, Expiry::At(100), WORTH_BYTES - 1)), None);
        assert_eq!(worth_dropping_at(&cell(5, Expiry::Never, 100_000)), None);
    }

    proptest! {
        #[test]
        fn lww_replicas_agree_whenever_they_drop(
            row in cell_samples::row(),
            early in -5..20_i64,
            wait in 0..20_i64,
        ) {
            let (value, late) = (Bytes::from(row.encode()), early + wait);
            let (first, both) = (dropped(&value, early), dropped(&value, late));
            prop_assert_eq!(dropped(&first, late), &both);
            prop_assert_eq!(merge_encoded(Some(&value), [&first[..], &both[..]]), &both[..]);
            let after = Row::decode(&both).unwrap();
            prop_assert_eq!(after.is_living(late), row.is_living(late));
            for column in 0..8 {
                prop_assert_eq!(after.cell(column, late), row.cell(column, late));
                prop_assert!(after.elements(column, late).eq(row.elements(column, late)));
            }
        }

        #[test]
        fn siblings_replicas_agree_whenever_they_drop(
            row in version_samples::siblings(),
            early in -5..20_i64,
            wait in 0..20_i64,
        ) {
            let (value, late) = (Bytes::from(row.encode()), early + wait);
            let both = dropped(&value, late);
            prop_assert_eq!(dropped(&dropped(&value, early), late), &both);
            let (after, mut merged) = (Siblings::decode(&both).unwrap(), row.clone());
            merged.merge(&after);
            prop_assert!(after.living(late).eq(row.living(late)));
            prop_assert!(merged.living(late).eq(row.living(late)));
            prop_assert_eq!(dropped(&merged.encode().into(), late), both);
        }
    }
}
