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
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::cells::{Kind, Row, kind_of};
use crate::plain::{ABSENT, PlainRow};
use crate::version::{CellContent, Expiry, Siblings, Version};

/// A row needs a visit only if that frees this many bytes. An expired collection element always
/// qualifies, because only null elements can be purged from a live row. Smaller values wait for the
/// daily pass.
const WORTH_BYTES: usize = 64;

/// The fields `expires_at` and `drop_at` of [`RowGarbage`].
type DropTimes = (Option<i64>, Option<i64>);

/// Those of a row with a dropped column.
const AT_ONCE: DropTimes = (Some(i64::MIN), Some(i64::MIN));

/// What the rules need to know about a table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ExpiryRules {
    /// The ids of its dropped columns.
    pub dropped: Vec<u32>,
    /// Whether it has an index. Every expired value is then dropped, because its entry goes with it.
    pub is_indexed: bool,
}

/// The garbage in a stored row. Times are in microseconds since the Unix epoch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RowGarbage {
    /// The time from which [`drop_expired`] removes a value, if it ever does.
    pub expires_at: Option<i64>,
    /// The time from which [`drop_expired`] is worthwhile, if it ever is.
    pub drop_at: Option<i64>,
    /// The time from which the row has no live data, if all its data expires.
    pub removed_from: Option<i64>,
    /// Whether the row has no live data now.
    pub is_removed: bool,
    /// The null cells that can be purged from an LWW row, encoded as a row.
    pub null_cells: Option<Bytes>,
}

impl RowGarbage {
    /// Examines a stored row at `now`. An unreadable one has no garbage.
    pub fn of(value: &Bytes, rules: &ExpiryRules, now: i64) -> Self {
        let found = match kind_of(value) {
            Some(Kind::Row) => Self::of_plain(value, rules, now)
                .or_else(|| Some(Self::of_row(&Row::decode(value).ok()?, rules, now))),
            Some(Kind::Siblings) => {
                Siblings::decode(value).ok().map(|row| Self::of_siblings(&row, rules, now))
            }
            Some(Kind::Ranges | Kind::Poisoned) | None => None,
        };
        found.unwrap_or_default()
    }

    /// A shortcut for [`Self::of_row`] that does not decode the row.
    fn of_plain(value: &[u8], rules: &ExpiryRules, now: i64) -> Option<Self> {
        let mut row = PlainRow::default();
        row.read_lww(value)?;
        let values = || row.columns.iter().filter(|column| column.expiry != ABSENT);
        if values().any(|column| rules.dropped.contains(&column.id)) {
            return None;
        }
        let expiring =
            values().filter_map(|column| Some((last_of([column.expiry])?, column.value.len())));
        let (expires_at, drop_at) = drop_times(expiring.collect(), rules);
        Some(Self {
            expires_at,
            drop_at,
            removed_from: last_of(values().map(|column| column.expiry).chain(row.marker)),
            is_removed: row.expiry(&[]).is_over(now),
            null_cells: None,
        })
    }

    fn of_row(row: &Row, rules: &ExpiryRules, now: i64) -> Self {
        let weigh = |(at, value, is_element): (i64, &Bytes, bool)| {
            (at, if is_element { WORTH_BYTES } else { value.len() })
        };
        let (expires_at, drop_at) = if row.has_value_in(&rules.dropped) {
            AT_ONCE
        } else {
            drop_times(row.expiring().map(weigh).collect(), rules)
        };
        let null_cells = row.has_null_element().then(|| row.null_cells()).flatten();
        Self {
            expires_at,
            drop_at,
            removed_from: last_of(row.expiries()),
            is_removed: !row.is_living(now),
            null_cells: null_cells.map(|cells| cells.encode().into()),
        }
    }

    fn of_siblings(row: &Siblings, rules: &ExpiryRules, now: i64) -> Self {
        let has_dropped = row.cells().any(|(_, cell)| rules.dropped.contains(&cell.column));
        let (expires_at, drop_at) = if has_dropped {
            AT_ONCE
        } else if row.has_cells() {
            let cells = row.expiring_cells().into_iter();
            drop_times(cells.map(|(at, version)| (at, weight_of_cell(version))).collect(), rules)
        } else {
            let weigh = |version: &Version| {
                let expiries =
                    version.columns.iter().map(|column| column.expiry).chain(version.marker);
                Some((last_of(expiries)?, version.columns.as_bytes().len()))
            };
            drop_times(row.versions().iter().filter_map(weigh).collect(), rules)
        };
        let is_removed = !row.is_unwritten() && row.living(now).next().is_none();
        let removed_from = last_of(row.expiries());
        Self { expires_at, drop_at, removed_from, is_removed, null_cells: None }
    }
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

/// Whether a stored value has expired data, or data of the `dropped` columns, that [`drop_expired`]
/// must leave. A siblings version never changes, and an expired cell of a merge table hides the
/// live values that are concurrent with it.
pub fn keeps_dead_values(value: &Bytes, now: i64, dropped: &[u32]) -> bool {
    let is_siblings = kind_of(value) == Some(Kind::Siblings);
    let Some(mut row) = is_siblings.then(|| Siblings::decode(value).ok()).flatten() else {
        return false;
    };
    row.drop_expired(now, dropped);
    // Nulls, resets of counters and order records are stored as expired, but have no value.
    let has_values = |version: &&Version| match version.cell().map(|cell| cell.content) {
        Some(CellContent::Value(_) | CellContent::Element { .. }) => true,
        _ => !version.is_cell(),
    };
    let versions = row.versions().iter().filter(has_values);
    let mut columns = versions.flat_map(|version| version.columns.iter());
    columns.any(|column| column.expiry.is_over(now) || dropped.contains(&column.id))
}

fn weight_of_cell(version: &Version) -> usize {
    match version.cell().map(|cell| cell.content) {
        Some(CellContent::Element { .. }) => WORTH_BYTES,
        _ => version.columns.as_bytes().len(),
    }
}

/// Returns the times at which the first and enough of these values, each with its size, have
/// expired.
fn drop_times(mut expiring: SmallVec<[(i64, usize); 8]>, rules: &ExpiryRules) -> DropTimes {
    expiring.sort_unstable();
    let mut bytes = 0;
    let worth_at = expiring.iter().find_map(|(at, len)| {
        bytes += len;
        (rules.is_indexed || bytes >= WORTH_BYTES).then_some(*at)
    });
    (expiring.first().map(|(at, _)| *at), worth_at)
}

/// Returns the last expiry time, or `None` if something never expires.
fn last_of(expiries: impl IntoIterator<Item = Expiry>) -> Option<i64> {
    match expiries.into_iter().max()? {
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
        RowGarbage::of(value, &ExpiryRules::default(), 0).drop_at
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
        assert_eq!(RowGarbage::of(&small, &rules(vec![2], true), 0).drop_at, Some(100));
        assert_eq!(RowGarbage::of(&small, &rules(vec![1], false), 0).drop_at, Some(i64::MIN));
        let marker = drop_expired(&small, 0, &[1]).unwrap();
        assert_eq!(merge_encoded(Some(&marker), [&small[..]]), marker);
        assert_eq!(RowGarbage::of(&marker.into(), &rules(vec![1], true), 0).drop_at, None);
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
    fn small_values_and_values_without_a_ttl_need_no_visit() {
        let small = cell(5, Expiry::At(100), WORTH_BYTES - 1);
        assert_eq!(worth_dropping_at(&small), None);
        assert_eq!(RowGarbage::of(&small, &ExpiryRules::default(), 0).expires_at, Some(100));
        assert_eq!(worth_dropping_at(&cell(5, Expiry::Never, 100_000)), None);
    }

    proptest! {
        #[test]
        fn a_row_has_the_same_garbage_whether_or_not_it_is_decoded(
            row in cell_samples::row(),
            dropped in prop::collection::vec(0..8_u32, 0..2),
            now in -5..20_i64,
        ) {
            let rules = ExpiryRules { dropped, is_indexed: now % 2 == 0 };
            let found = RowGarbage::of(&row.encode().into(), &rules, now);
            prop_assert_eq!(found, RowGarbage::of_row(&row, &rules, now));
        }

        #[test]
        fn every_dead_value_of_a_siblings_row_is_dropped_or_reported(
            row in version_samples::siblings(),
            now in -5..20_i64,
        ) {
            let mut value = Bytes::from(row.encode());
            let garbage = RowGarbage::of(&value, &ExpiryRules::default(), now);
            let is_reported = keeps_dead_values(&value, now, &[]);
            if garbage.expires_at.is_some_and(|at| at <= now) {
                value = dropped(&value, now);
            }
            let after = Siblings::decode(&value).unwrap();
            let mut columns = after.versions().iter().flat_map(|version| version.columns.iter());
            prop_assert_eq!(columns.any(|column| column.expiry.is_over(now)), is_reported);
        }

        #[test]
        fn lww_replicas_agree_whenever_they_drop(
            row in cell_samples::row(),
            early in -5..20_i64,
            wait in 0..20_i64,
        ) {
            let value = Bytes::from(row.encode());
            let late = early + wait;
            let first = dropped(&value, early);
            let both = dropped(&value, late);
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
            let value = Bytes::from(row.encode());
            let late = early + wait;
            let both = dropped(&value, late);
            prop_assert_eq!(dropped(&dropped(&value, early), late), &both);
            let after = Siblings::decode(&both).unwrap();
            let mut merged = row.clone();
            merged.merge(&after);
            prop_assert!(after.living(late).eq(row.living(late)));
            prop_assert!(merged.living(late).eq(row.living(late)));
            prop_assert_eq!(dropped(&merged.encode().into(), late), both);
        }
    }
}
