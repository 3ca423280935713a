//! Unsafe actor rules, each of which loses writes.
//!
//! They validate the simulation. If it did not catch these rules, a pass for the safe rule would
//! prove nothing.

use super::network::{CALM, Loss, Setting, Verdict};
use super::version::{
    Actor, ActorRule, CounterOverflow, Dot, EpochSource, MintContext, SafeRule, VersionVector,
};

/// An actor rule that any node can use.
pub(crate) type Rule = &'static (dyn ActorRule + Sync);

/// A rule, and seeds at which it loses a write, or overlooks one.
pub(crate) struct Caught {
    pub(crate) rule: Rule,
    /// The seed for a run in which a node loses its row undetected.
    pub(crate) where_a_row_is_lost: u64,
    /// The seed for a run without faults, in which stand-ins keep their store ids after handoff.
    pub(crate) where_ids_are_kept: u64,
    /// The seed for a run with an undetected row loss and with deletions.
    pub(crate) where_rows_are_removed: u64,
    /// The seed for a run with those same faults, in which a node covers a write but still shows
    /// what it superseded.
    pub(crate) where_writes_are_overlooked: u64,
}

/// Every rule but the safe one.
pub(crate) static CAUGHT: [Caught; 4] = [
    Caught {
        rule: &CounterPerRow,
        where_a_row_is_lost: 1,
        where_ids_are_kept: 1_095,
        where_rows_are_removed: 29,
        where_writes_are_overlooked: 424,
    },
    Caught {
        rule: &CounterPerStore,
        where_a_row_is_lost: 17,
        where_ids_are_kept: 13_394,
        where_rows_are_removed: 29,
        where_writes_are_overlooked: 424,
    },
    Caught {
        rule: &FreshWhereNotFound,
        where_a_row_is_lost: 108,
        where_ids_are_kept: 3_162,
        where_rows_are_removed: 104,
        where_writes_are_overlooked: 514,
    },
    Caught {
        rule: &FreshWhereForgotten,
        where_a_row_is_lost: 849,
        where_ids_are_kept: 3_162,
        where_rows_are_removed: 104,
        where_writes_are_overlooked: 514,
    },
];

/// Checks that each unsafe rule fails at its seeds, and that the safe rule passes at them.
pub(crate) fn assert_unsafe_rules_are_caught(verdict: impl Fn(u64, Rule, Setting) -> Verdict) {
    let row_loss = Setting { loss: Loss::Row, ..CALM };
    // There is no fault here: a stand-in correctly drops its row after hinted handoff.
    let kept_ids = Setting { keeps_ids: true, ..CALM };
    let removals = Setting { removes: true, ..row_loss };
    for caught in &CAUGHT {
        let run = |seed, setting| {
            assert_eq!(verdict(seed, &SafeRule, setting), Verdict::default(), "seed {seed}");
            verdict(seed, caught.rule, setting)
        };
        assert_ne!(run(caught.where_a_row_is_lost, row_loss).lost, 0);
        assert_ne!(run(caught.where_ids_are_kept, kept_ids).lost, 0);
        assert_ne!(run(caught.where_rows_are_removed, removals).lost, 0);
        assert_ne!(run(caught.where_writes_are_overlooked, removals).overlooked, 0);
    }
}

/// One permanent actor per store, with a counter per row.
struct CounterPerRow;

impl ActorRule for CounterPerRow {
    fn mint(&self, seen: MintContext<'_>, _: &mut dyn EpochSource) -> Result<Dot, CounterOverflow> {
        seen.next_dot(first_actor(seen))
    }

    fn needs_fresh_epoch(&self, _: MintContext<'_>) -> bool {
        false
    }
}

/// One permanent actor per store, with one counter for all rows, so that no dot is minted twice.
struct CounterPerStore;

impl ActorRule for CounterPerStore {
    fn mint(
        &self,
        seen: MintContext<'_>,
        epochs: &mut dyn EpochSource,
    ) -> Result<Dot, CounterOverflow> {
        let actor = first_actor(seen);
        Ok(seen.next_dot(actor)?.max(Dot::after(actor, epochs.next_epoch())?))
    }

    fn needs_fresh_epoch(&self, _: MintContext<'_>) -> bool {
        false
    }
}

/// Starts a fresh epoch if the row is missing, or if the context has a later epoch or counter.
struct FreshWhereNotFound;

impl ActorRule for FreshWhereNotFound {
    fn mint(
        &self,
        seen: MintContext<'_>,
        epochs: &mut dyn EpochSource,
    ) -> Result<Dot, CounterOverflow> {
        let is_fresh =
            seen.local.is_none_or(|local| newest(seen, seen.incoming) > newest(seen, local));
        let own = seen.newest_own().map_or(first_actor(seen), |own| own.actor);
        seen.next_dot(if is_fresh { seen.fresh_actor(epochs) } else { own })
    }

    fn needs_fresh_epoch(&self, _: MintContext<'_>) -> bool {
        false
    }
}

/// Like [`FreshWhereNotFound`], but also if another replica has a later epoch or counter.
struct FreshWhereForgotten;

impl ActorRule for FreshWhereForgotten {
    fn mint(
        &self,
        seen: MintContext<'_>,
        epochs: &mut dyn EpochSource,
    ) -> Result<Dot, CounterOverflow> {
        FreshWhereNotFound.mint(seen, epochs)
    }

    fn needs_fresh_epoch(&self, seen: MintContext<'_>) -> bool {
        newest(seen, seen.incoming) > seen.local.and_then(|local| newest(seen, local))
    }
}

/// The actor of a store that never starts an epoch.
fn first_actor(seen: MintContext<'_>) -> Actor {
    Actor { store: seen.store, epoch: 0 }
}

/// The store's entry of the highest epoch in `vector`.
fn newest(seen: MintContext<'_>, vector: &VersionVector) -> Option<Dot> {
    vector.dots_of(seen.store).next_back()
}
