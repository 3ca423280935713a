//! Merges a row from another replica: a replicated write, a repair or a hinted handoff.
//!
//! The commit loop calls this for every siblings row that a replica receives.

use ring::StoreId;

use super::{ActorRule, EpochSource, Merged, MintContext, Minter, Siblings, VersionVector};

/// The result of [`apply`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApplyResult {
    /// The row to store, unless nothing changed.
    pub row: Siblings,
    /// Whether the row changed.
    pub changed: bool,
    /// The number of incoming versions whose dot has different content locally. The caller should
    /// count and log them.
    pub duplicate_dots: usize,
}

/// Merges `incoming` into the local row.
///
/// This never fails, because sibling limits apply only to client writes. `is_salvaged` means that the
/// local row was salvaged from damaged data. Such a row always gets a fresh actor epoch.
///
/// If the actor rule requires a fresh epoch, its vector entry is added to the returned row, so it
/// is committed in the same batch as the merge.
pub fn apply<E: EpochSource, R: ActorRule>(
    local: Option<&Siblings>,
    incoming: &Siblings,
    is_salvaged: bool,
    minter: &mut Minter<E, R>,
) -> ApplyResult {
    let mut row = local.cloned().unwrap_or_default();
    let Merged { mut changed, duplicate_dots } = row.merge(incoming);
    let known = local.map(Siblings::vector);
    if let Some(entry) = minter.renewal(known, incoming.vector(), is_salvaged) {
        row.record(entry);
        changed = true;
    }
    ApplyResult { row, changed, duplicate_dots }
}

/// Whether [`apply`] would store a row with the vector `incoming` as it is, on a store that has no
/// such row. The row then need not be decoded.
pub fn adopts(incoming: &VersionVector, store: StoreId, rule: &impl ActorRule) -> bool {
    !incoming.is_empty() && !rule.needs_fresh_epoch(MintContext { store, local: None, incoming })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::samples::{dot, minter, row, siblings, version};
    use super::*;

    #[test]
    fn a_row_from_another_copy_is_merged() {
        let local = row([dot(1, 1, 1)], [version(dot(1, 1, 1), "old")]);
        let incoming = row([dot(1, 1, 1), dot(2, 1, 1)], [version(dot(2, 1, 1), "new")]);
        let applied = apply(Some(&local), &incoming, false, &mut minter(1));
        assert_eq!(applied, ApplyResult { row: incoming, changed: true, duplicate_dots: 0 });
    }

    #[test]
    fn a_duplicate_row_changes_nothing() {
        let local = row([dot(1, 1, 1), dot(2, 1, 1)], [version(dot(2, 1, 1), "new")]);
        let incoming = row([dot(1, 1, 1)], [version(dot(1, 1, 1), "old")]);
        for again in [&incoming, &local, &Siblings::default()] {
            let applied = apply(Some(&local), again, false, &mut minter(1));
            assert_eq!(
                applied,
                ApplyResult { row: local.clone(), changed: false, duplicate_dots: 0 }
            );
        }
    }

    #[test]
    fn an_unknown_own_entry_starts_a_fresh_epoch() {
        let incoming = row([dot(1, 7, 3)], [version(dot(1, 7, 3), "x")]);
        let renewed = row([dot(1, 7, 3), dot(1, 101, 1)], [version(dot(1, 7, 3), "x")]);
        let older = row([dot(1, 7, 2)], [version(dot(1, 7, 2), "w")]);
        for local in [None, Some(&older)] {
            let applied = apply(local, &incoming, false, &mut minter(1));
            assert_eq!(applied.row, {
                let mut merged = local.cloned().unwrap_or_default();
                merged.merge(&renewed);
                merged
            });
            assert!(applied.changed);
        }
    }

    #[test]
    fn known_own_entries_start_no_epoch() {
        let local = row([dot(1, 7, 3)], [version(dot(1, 7, 3), "x")]);
        let incoming = row([dot(1, 7, 2)], []);
        assert_eq!(apply(Some(&local), &incoming, false, &mut minter(1)).row, local);
    }

    #[test]
    fn a_repaired_row_always_gets_a_fresh_epoch() {
        let readable = row([dot(1, 7, 3)], [version(dot(1, 7, 3), "x")]);
        let applied = apply(Some(&readable), &readable, true, &mut minter(1));
        assert_eq!(applied.row, row([dot(1, 7, 3), dot(1, 101, 1)], [version(dot(1, 7, 3), "x")]));
        assert!(applied.changed);
    }

    #[test]
    fn two_versions_of_one_dot_are_both_kept_and_reported_once() {
        let local = row([dot(2, 1, 1)], [version(dot(2, 1, 1), "x")]);
        let incoming = row([dot(2, 1, 1)], [version(dot(2, 1, 1), "y")]);
        let applied = apply(Some(&local), &incoming, false, &mut minter(1));
        assert_eq!((applied.row.versions().len(), applied.duplicate_dots), (2, 1));
        let again = apply(Some(&applied.row), &incoming, false, &mut minter(1));
        assert_eq!((again.changed, again.duplicate_dots), (false, 0));
    }

    proptest! {
        #[test]
        fn a_row_is_adopted_exactly_if_its_first_merge_returns_it(
            incoming in siblings(), store in 0..8_u128,
        ) {
            let mut minter = minter(store);
            let is_adopted = adopts(incoming.vector(), minter.store, &minter.rule);
            let applied = apply(None, &incoming, false, &mut minter);
            let is_written = !incoming.is_unwritten();
            let same = ApplyResult { row: incoming, changed: true, duplicate_dots: 0 };
            prop_assert_eq!(is_adopted, is_written && applied == same);
        }
    }
}
