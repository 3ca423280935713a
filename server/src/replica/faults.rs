//! The planted bugs of a replica that need code of their own. See [`crate::faults`].

use bytes::Bytes;
use repair::cells;
use repair::version::{
    Actor, ActorRule, CounterOverflow, Dot, EpochSource, MintContext, SafeRule, Siblings, Version,
};
use schema::RowKey;

use crate::faults::{Fault, Faults};

/// With [`Fault::AcknowledgeUnmade`], one in this many messages is dropped.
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
        if self.0.on(Fault::ReuseDot) {
            // Take an epoch and leave it unused. Otherwise the next start would notice that a peer
            // has seen an epoch that was never issued, and hide the bug behind a new store id.
            epochs.next_epoch();
            seen.next_dot(Actor { store: seen.store, epoch: 1 })
        } else if self.0.on(Fault::CountOnAfterCrash) {
            SafeRule.mint(seen, &mut IgnoringCrashes(epochs))
        } else {
            SafeRule.mint(seen, epochs)
        }
    }

    fn needs_fresh_epoch(&self, seen: MintContext<'_>) -> bool {
        !self.0.on(Fault::ReuseDot) && SafeRule.needs_fresh_epoch(seen)
    }

    fn kept(&self, merged: Siblings) -> Siblings {
        if self.0.on(Fault::CollapseEqual) { collapse(&merged) } else { merged }
    }
}

/// Selects the messages that [`Fault::AcknowledgeUnmade`] drops.
pub(super) fn is_unlucky(rows: &[(Bytes, Bytes)]) -> bool {
    rows.first().is_some_and(|(_, row)| crc32fast::hash(row).is_multiple_of(DROP_EVERY))
}

/// For [`Fault::RangeTakesStatic`]: a tombstone of the static row for each range tombstone that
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

/// An epoch source that treats all epochs as safe to count in, even after a crash.
struct IgnoringCrashes<'a>(&'a mut dyn EpochSource);

impl EpochSource for IgnoringCrashes<'_> {
    fn next_epoch(&mut self) -> u64 {
        self.0.next_epoch()
    }
}

/// Keeps only one of each set of versions with equal columns. The version vector is unchanged.
fn collapse(row: &Siblings) -> Siblings {
    let mut kept: Vec<_> = Vec::new();
    for version in row.versions() {
        if !kept.iter().any(|it: &Version| it.columns == version.columns) {
            kept.push(version.clone());
        }
    }
    let parts = Siblings::from_parts(row.vector().clone(), kept, row.removed_at());
    parts.expect("an ordered subset of the versions of a row is a valid row")
}
