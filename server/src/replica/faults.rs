//! The planted bugs of a replica that need code of their own. See [`crate::faults`].

use bytes::Bytes;
use repair::cells;
use repair::version::{
    Actor, ActorRule, CellContent, CounterOverflow, Dot, EpochSource, MintContext, SafeRule,
    Siblings, Stamped, Version, Write,
};
use schema::RowKey;

use crate::faults::{Faults, plant};

/// With `AcknowledgeUnmade`, one in this many messages is dropped.
const DROP_EVERY: u32 = 1_000;

/// How a replica stamps and merges: [`SafeRule`], unless a fault is on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rule(pub(super) Faults);

impl ActorRule for Rule {
    fn mint(
        &self,
        seen: MintContext<'_>,
        epochs: &mut dyn EpochSource,
    ) -> Result<Dot, CounterOverflow> {
        plant!(self.0, ReuseDot, return seen.next_dot(Actor { store: seen.store, epoch: 1 }));
        SafeRule.mint(seen, epochs)
    }

    fn needs_fresh_epoch(&self, seen: MintContext<'_>) -> bool {
        plant!(self.0, ReuseDot, return false);
        SafeRule.needs_fresh_epoch(seen)
    }

    fn kept(&self, merged: Siblings) -> Siblings {
        plant!(self.0, CollapseEqual, return collapse(&merged));
        merged
    }
}

/// Selects the messages that `AcknowledgeUnmade` drops.
pub(super) fn is_unlucky(rows: &[(Bytes, Bytes)]) -> bool {
    rows.first().is_some_and(|(_, row)| crc32fast::hash(row).is_multiple_of(DROP_EVERY))
}

/// For `RangeTakesStatic`: a tombstone of the static row for each range tombstone that
/// covers the start of its CQL partition.
pub(super) fn static_row_tombstones(rows: &[(Bytes, Bytes)]) -> Vec<(Bytes, Bytes)> {
    let static_row = |(key, value): &(Bytes, Bytes)| {
        let mut row = cells::Row::default();
        row.delete(cells::Ranges::decode(value).ok()?.at(&[])?);
        let key = RowKey::read(key.clone()).ok()?.partition().static_row();
        Some((key.into(), row.encode().into()))
    };
    rows.iter().filter_map(static_row).collect()
}

/// For `VectorWithoutCells`: removes the cells that `local` lacks from the row that was
/// read.
pub(super) fn without_found_cells(write: &mut Write, local: Option<&Siblings>) {
    let Some(cells) = write.change.as_cells_mut() else { return };
    let is_local = |version: &&Version| local.is_some_and(|row| row.versions().contains(version));
    cells.found = (cells.found.as_ref())
        .map(|found| with_versions(found, found.versions().iter().filter(is_local).cloned()));
}

/// Spoils the cells of a statement, if `OneDotPerStatement` or
/// `DeleteDropsShards` is on.
#[inline]
pub(super) fn with_stamp_bugs(faults: Faults, mut stamped: Stamped) -> Stamped {
    let (Some(first), row) = (stamped.dot, &stamped.row) else { return stamped };
    plant!(faults, OneDotPerStatement, {
        let dot = |dot: Dot| if dot.actor == first.actor { dot.min(first) } else { dot };
        let versions = row
            .versions()
            .iter()
            .map(|version| Version { dot: dot(version.dot), ..version.clone() });
        stamped.row = with_versions(row, versions);
        return stamped;
    });
    plant!(faults, DeleteDropsShards, {
        let is_reset = |version: &Version| {
            version.cell().is_some_and(|cell| matches!(cell.content, CellContent::Reset { .. }))
        };
        stamped.row =
            with_versions(row, row.versions().iter().filter(|version| !is_reset(version)).cloned());
    });
    stamped
}

/// For `DropExpiredWinner`: returns a row without the versions that are not live.
pub(super) fn only_living(row: &Siblings, now: i64) -> Siblings {
    with_versions(row, row.living(now).cloned())
}

fn with_versions(row: &Siblings, versions: impl Iterator<Item = Version>) -> Siblings {
    let mut versions: Vec<_> = versions.collect();
    versions.sort();
    versions.dedup();
    let parts = Siblings::from_parts(row.vector().clone(), versions, row.removed_at());
    parts.expect("the row's vector covers the versions")
}

/// Keeps only one of each set of versions with equal columns. The version vector is unchanged.
fn collapse(row: &Siblings) -> Siblings {
    let mut kept: Vec<_> = Vec::new();
    for version in row.versions() {
        if !kept.iter().any(|other: &Version| other.columns == version.columns) {
            kept.push(version.clone());
        }
    }
    with_versions(row, kept.into_iter())
}
