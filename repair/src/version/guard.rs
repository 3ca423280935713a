//! Refuses an UPDATE without a causal context if it would change a live row of a siblings table.
//!
//! Such a write replaces nothing, so the old version would stay beside the new one. Replacing what
//! the replica has found would be wrong too: it would drop writes that the client has never seen.
//!
//! Invariant: a guarded write never adds a sibling to a version that is live on the stamping node.

use serde::{Deserialize, Serialize};

use super::update::updated;
use super::{Change, Dot, Siblings, StampError, Version, VersionColumn, Write};

/// What an UPDATE does if the row has live versions that it does not replace.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Guard {
    /// It adds a sibling.
    #[default]
    Off,
    /// It is refused if it would change one of them. Otherwise it succeeds and writes nothing.
    Changes {
        /// The ids of the dropped columns in ascending order. Their values are not compared.
        dropped: Vec<u32>,
    },
    /// It is always refused. A client without SELECT could otherwise test the stored values.
    Rows,
}

/// Returns whether the row already has the result of a guarded write. `own` are the dots of the
/// batch's earlier writes to the row.
///
/// # Errors
/// [`StampError::RowExists`] if the guard refuses the write.
pub(super) fn is_redundant(row: &Siblings, write: &Write, own: &[Dot]) -> Result<bool, StampError> {
    let Change::Update(changes) = &write.change else { return Ok(false) };
    if write.guard == Guard::Off {
        return Ok(false);
    }
    let mut keeps_any = false;
    let mut replaces_any = false;
    for version in row.living(write.now) {
        if write.has_seen(version.dot) || own.contains(&version.dot) {
            replaces_any = true;
            continue;
        }
        let Guard::Changes { dropped } = &write.guard else { return Err(StampError::RowExists) };
        // A change that fails for this version, such as a missing list index, is refused too.
        let columns = updated(version, changes, write.now).map_err(|_| StampError::RowExists)?;
        let after = Version { columns, ..version.clone() };
        if !visible(version, dropped, write.now).eq(visible(&after, dropped, write.now)) {
            return Err(StampError::RowExists);
        }
        keeps_any = true;
    }
    Ok(keeps_any && !replaces_any)
}

/// Returns the values that a read shows, with their expiry times.
fn visible<'a>(
    version: &'a Version,
    dropped: &'a [u32],
    now: i64,
) -> impl Iterator<Item = VersionColumn<'a>> {
    version.columns.living(now).filter(|column| dropped.binary_search(&column.id).is_err())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::samples::{dot, minter, never, row, version};
    use super::super::{ColumnChange, Expiry, Stamped, stamp_after, stamp_serial};
    use super::*;

    const NOW: i64 = 1_000;
    const DROPPED: u32 = 9;

    fn set(value: &'static str, expiry: Expiry) -> ColumnChange {
        ColumnChange::Set { value: Bytes::from_static(value.as_bytes()), expiry }
    }

    fn update(column: u32, change: ColumnChange) -> Write {
        let change = Change::Update([(column, change), (DROPPED, ColumnChange::Clear)].into());
        let guard = Guard::Changes { dropped: vec![DROPPED] };
        Write { guard, now: NOW, ..Write::blind(change, NOW) }
    }

    /// Returns a row with a sibling for each value of column 1.
    fn row_of(values: &[&str]) -> Siblings {
        let sibling = |(store, value): (u128, &&str)| {
            let columns = [never(1, value.as_bytes()), never(DROPPED, b"left")];
            Version { columns: columns.into_iter().collect(), ..version(dot(store, 1, 1), "") }
        };
        let versions: Vec<_> = (2..).zip(values).map(sibling).collect();
        let vector = versions.iter().map(|version| version.dot).collect();
        Siblings::from_parts(vector, versions, 0).unwrap()
    }

    fn stamped(row: &Siblings, write: &Write, own: &[Dot]) -> Result<Stamped, StampError> {
        stamp_after(Some(row), write, own, &mut minter(1))
    }

    #[test]
    fn a_change_of_a_value_or_an_expiry_is_refused() {
        let stored = row_of(&["old"]);
        for write in [
            update(1, set("new", Expiry::Never)),
            update(1, set("old", Expiry::At(NOW + 1))),
            update(1, ColumnChange::Clear),
            update(2, set("more", Expiry::Never)),
        ] {
            assert_eq!(stamped(&stored, &write, &[]), Err(StampError::RowExists), "{write:?}");
            let unguarded = Write { guard: Guard::Off, ..write };
            assert!(stamped(&stored, &unguarded, &[]).unwrap().changed);
        }
    }

    #[test]
    fn an_update_that_changes_no_sibling_writes_nothing() {
        let same = update(1, set("old", Expiry::Never));
        for stored in [row_of(&["old"]), row_of(&["old", "old"])] {
            for write in [&same, &update(2, ColumnChange::Clear)] {
                assert_eq!(stamped(&stored, write, &[]), Ok(Stamped::unchanged(stored.clone())));
            }
        }
        assert_eq!(stamped(&row_of(&["old", "other"]), &same, &[]), Err(StampError::RowExists));
        let without_select = Write { guard: Guard::Rows, ..same };
        assert_eq!(stamped(&row_of(&["old"]), &without_select, &[]), Err(StampError::RowExists));
    }

    #[test]
    fn a_row_that_is_absent_deleted_or_expired_is_written() {
        let old = dot(2, 1, 1);
        let marker = Some(Expiry::At(NOW));
        let expired = Version { marker, columns: [].into_iter().collect(), ..version(old, "") };
        for stored in [Siblings::default(), row([old], []), row([old], [expired])] {
            let write = update(1, set("new", Expiry::Never));
            for write in [Write { guard: Guard::Rows, ..write.clone() }, write] {
                assert_eq!(stamped(&stored, &write, &[]).unwrap().row.living(NOW).len(), 1);
            }
        }
    }

    #[test]
    fn a_batch_changes_its_own_version_but_no_other() {
        let own = [dot(2, 1, 1)];
        let write = update(1, set("new", Expiry::Never));
        assert_eq!(stamped(&row_of(&["own"]), &write, &own).unwrap().replaced, 1);
        assert_eq!(stamped(&row_of(&["own", "new"]), &write, &own).unwrap().replaced, 1);
        assert_eq!(stamped(&row_of(&["own", "old"]), &write, &own), Err(StampError::RowExists));
    }

    #[test]
    fn a_statement_in_a_conditional_batch_replaces_the_row() {
        let mut write = update(1, set("new", Expiry::Never));
        let actor = dot(7, 1, 1).actor;
        assert_eq!(stamp_serial(&row_of(&["old"]), &mut write, actor).unwrap().replaced, 1);
    }
}
