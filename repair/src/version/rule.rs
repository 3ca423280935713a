//! Chooses the actor under which a store mints dots (per-row actor epochs).
//!
//! Invariant: a store never mints the same dot twice for a row. A store that lost all or part of a
//! row must not continue from its remaining counter. Other replicas have already seen those dots
//! and would discard the new writes. A store cannot distinguish a lost row from one that it never
//! had, so [`SafeRule`] starts a fresh actor epoch in these cases:
//!
//! * The local row has no vector entry for this store.
//! * A client context or another replica has an entry for this store that the local row lacks, or
//!   has with a lower counter.
//!
//! Here a store is named by its *writer id*. It takes a new one whenever its rows may have gone back
//! to an earlier state, for example after a crash.
//!
//! [`ActorRule`] is a trait so that tests can show that weaker rules lose writes.
//! [`stamp`](super::stamp()) and [`apply`](super::apply()) use the rule.

use ring::StoreId;

use super::{Actor, CounterOverflow, Dot, Siblings, VersionVector};

/// Allocates the actor epochs of one store.
pub trait EpochSource {
    /// Returns an epoch that this store has never used. [`stamp`](super::stamp()) and
    /// [`apply`](super::apply()) take at most one per call.
    fn next_epoch(&mut self) -> u64;
}

impl<F: FnMut() -> u64> EpochSource for F {
    fn next_epoch(&mut self) -> u64 {
        self()
    }
}

/// The version vectors that a store has when it stamps or merges a row.
#[derive(Debug, Clone, Copy)]
pub struct MintContext<'a> {
    /// The store's writer id.
    pub store: StoreId,
    /// The vector of the local row, or `None` if the store has no such row.
    pub local: Option<&'a VersionVector>,
    /// The client's causal context, or the vector of the other replica's row.
    pub incoming: &'a VersionVector,
}

impl MintContext<'_> {
    /// Returns this store's entry with the highest epoch in the local vector.
    pub fn newest_own(&self) -> Option<Dot> {
        self.local.and_then(|local| local.dots_of(self.store).next_back())
    }

    /// Whether the incoming vector has an entry for this store that the local vector does not
    /// cover.
    pub fn is_local_behind(&self) -> bool {
        let is_known = |dot| self.local.is_some_and(|local| local.covers(dot));
        self.incoming.dots_of(self.store).any(|dot| !is_known(dot))
    }

    /// Returns an actor for this store with a new epoch.
    pub fn fresh_actor(&self, epochs: &mut dyn EpochSource) -> Actor {
        Actor { store: self.store, epoch: epochs.next_epoch() }
    }

    /// Returns the next dot of `actor` that neither vector covers.
    ///
    /// # Errors
    /// [`CounterOverflow`] if the actor's counter is exhausted.
    pub fn next_dot(&self, actor: Actor) -> Result<Dot, CounterOverflow> {
        let local = self.local.map_or(0, |local| local.counter(actor));
        Dot::after(actor, local.max(self.incoming.counter(actor)))
    }
}

/// The policy by which a store assigns dots to the writes that it stamps.
pub trait ActorRule {
    /// Returns the dot for the next write to a row.
    ///
    /// # Errors
    /// [`CounterOverflow`] if the actor's counter is exhausted.
    fn mint(
        &self,
        seen: MintContext<'_>,
        epochs: &mut dyn EpochSource,
    ) -> Result<Dot, CounterOverflow>;

    /// Whether the row needs an entry with a fresh epoch after the incoming row is merged.
    fn needs_fresh_epoch(&self, seen: MintContext<'_>) -> bool;

    /// Returns the part of a merged row to keep. This is the whole row, except in tests that show
    /// what is lost otherwise.
    fn kept(&self, merged: Siblings) -> Siblings {
        merged
    }
}

/// The rule by which a store stamps plain writes. It never loses a write.
#[derive(Debug, Clone, Copy, Default)]
pub struct SafeRule;

impl ActorRule for SafeRule {
    fn mint(
        &self,
        seen: MintContext<'_>,
        epochs: &mut dyn EpochSource,
    ) -> Result<Dot, CounterOverflow> {
        let actor = match seen.newest_own() {
            Some(own) if !seen.is_local_behind() => own.actor,
            _ => seen.fresh_actor(epochs),
        };
        seen.next_dot(actor)
    }

    fn needs_fresh_epoch(&self, seen: MintContext<'_>) -> bool {
        seen.is_local_behind()
    }
}

impl<R: ActorRule + ?Sized> ActorRule for &R {
    fn mint(
        &self,
        seen: MintContext<'_>,
        epochs: &mut dyn EpochSource,
    ) -> Result<Dot, CounterOverflow> {
        (**self).mint(seen, epochs)
    }

    fn needs_fresh_epoch(&self, seen: MintContext<'_>) -> bool {
        (**self).needs_fresh_epoch(seen)
    }

    fn kept(&self, merged: Siblings) -> Siblings {
        (**self).kept(merged)
    }
}

/// Mints dots for one store.
#[derive(Debug)]
pub struct Minter<E, R = SafeRule> {
    /// The store's writer id.
    pub store: StoreId,
    /// The source of fresh actor epochs.
    pub epochs: E,
    /// The rule that chooses the actor.
    pub rule: R,
}

impl<E: EpochSource, R: ActorRule> Minter<E, R> {
    /// The dot of the next write.
    pub(super) fn mint(
        &mut self,
        local: Option<&VersionVector>,
        context: &VersionVector,
    ) -> Result<Dot, CounterOverflow> {
        let seen = MintContext { store: self.store, local, incoming: context };
        self.rule.mint(seen, &mut self.epochs)
    }

    /// Returns the vector entry with a fresh epoch that must be written with the merge, if any.
    pub(super) fn renewal(
        &mut self,
        local: Option<&VersionVector>,
        incoming: &VersionVector,
        is_salvaged: bool,
    ) -> Option<Dot> {
        let seen = MintContext { store: self.store, local, incoming };
        let is_needed = is_salvaged || self.rule.needs_fresh_epoch(seen);
        is_needed.then(|| Dot::first_of(seen.fresh_actor(&mut self.epochs)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{Epochs, dot, store};
    use super::*;

    fn mint(local: Option<&[Dot]>, context: &[Dot]) -> Dot {
        let vector = |dots: &[Dot]| dots.iter().copied().collect::<VersionVector>();
        let mut minter = Minter { store: store(1), epochs: Epochs(100), rule: SafeRule };
        minter.mint(local.map(vector).as_ref(), &vector(context)).unwrap()
    }

    #[test]
    fn a_store_increments_the_counter_of_its_highest_epoch() {
        assert_eq!(mint(Some(&[dot(1, 3, 9), dot(1, 7, 2)]), &[]), dot(1, 7, 3));
        assert_eq!(mint(Some(&[dot(1, 7, 2)]), &[dot(1, 7, 2), dot(2, 1, 1)]), dot(1, 7, 3));
    }

    #[test]
    fn a_missing_row_or_a_row_without_own_entry_takes_a_fresh_epoch() {
        assert_eq!(mint(None, &[]), dot(1, 101, 1));
        assert_eq!(mint(Some(&[dot(2, 5, 5)]), &[dot(2, 5, 5)]), dot(1, 101, 1));
    }

    #[test]
    fn a_context_ahead_of_the_local_row_forces_a_fresh_epoch() {
        assert_eq!(mint(None, &[dot(1, 7, 1)]), dot(1, 101, 1));
        assert_eq!(mint(Some(&[dot(1, 7, 2)]), &[dot(1, 7, 3)]), dot(1, 101, 1));
        assert_eq!(mint(Some(&[dot(1, 7, 2)]), &[dot(1, 8, 1)]), dot(1, 101, 1));
        assert_eq!(mint(Some(&[dot(1, 7, 2)]), &[dot(1, 3, 1)]), dot(1, 101, 1));
    }

    #[test]
    fn counter_overflow_is_an_error() {
        let full = Dot { counter: std::num::NonZeroU64::MAX, ..dot(1, 7, 1) };
        let seen = VersionVector::from_iter([full]);
        let mut minter = Minter { store: store(1), epochs: Epochs(100), rule: SafeRule };
        let overflow = Err(CounterOverflow { actor: full.actor });
        assert_eq!(minter.mint(Some(&seen), &VersionVector::default()), overflow);
    }
}
