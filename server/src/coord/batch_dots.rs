//! Mints the dots for the rows that a logged batch writes to siblings tables.
//!
//! A replay must not stamp. Its dot would look like that of a new write, and a version that was
//! replaced in the meantime would reappear. The coordinator therefore mints the dots before it logs
//! the batch, and the log contains the stamped rows. The dots belong to dedicated actors, whose
//! counters no replica advances.
//!
//! ```text
//! (b,1):1   minted for row K, still in flight          a concurrent batch for K gets (b,2):1
//! (b,1):1   present in the row that was read for K     the next batch for K gets (b,1):2
//! ```
//!
//! Invariant: a dot implies all earlier dots of its actor, so an actor is reused only if the row
//! that was read covers the actor's last dot. The last dots are kept only in memory; if they are
//! lost, a new actor starts. A row thus gets one actor per concurrent batch of a coordinator, and
//! one more per restart.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, PoisonError};

use repair::version::{
    Actor, ActorRule, CounterOverflow, Dot, EpochSource, MintContext, VersionVector,
};
use ring::StoreId;
use schema::RowKey;
use smallvec::SmallVec;

/// The maximum number of rows whose last dots are remembered.
const ROWS_MAX: usize = 16_384;

/// The maximum number of reusable actors per row.
const ACTORS_MAX: usize = 8;

/// The dots that this node has minted for rows of logged batches.
#[derive(Debug, Default)]
pub(super) struct BatchDots(Mutex<BatchDotsState>);

#[derive(Debug, Default)]
struct BatchDotsState {
    /// The store id in the actors of this process. `None` before the first batch.
    store: Option<StoreId>,
    epoch: u64,
    /// The last dots, by hash of the row key. Rows whose hashes collide still share no actor,
    /// because each row covers only its own dots.
    last: BTreeMap<u64, SmallVec<[Dot; 2]>>,
}

impl BatchDots {
    /// Returns the minting rule for one row. `name` creates this process's store id on first use.
    pub(super) fn of(&self, key: &RowKey, name: impl FnOnce() -> StoreId) -> RowDots<'_> {
        let mut given = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let store = *given.store.get_or_insert_with(name);
        let mut hasher = DefaultHasher::new();
        key.as_bytes().hash(&mut hasher);
        RowDots { dots: self, store, row: hasher.finish() }
    }

    fn next(&self, store: StoreId, row: u64, seen: &VersionVector) -> Result<Dot, CounterOverflow> {
        let mut given = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if given.last.len() >= ROWS_MAX && !given.last.contains_key(&row) {
            given.last.clear();
        }
        given.epoch += 1;
        let fresh = Actor { store, epoch: given.epoch };
        let last = given.last.entry(row).or_default();
        if let Some(dot) = last.iter_mut().find(|dot| seen.covers(**dot)) {
            *dot = Dot::after(dot.actor, dot.counter.get())?;
            return Ok(*dot);
        }
        if last.len() == ACTORS_MAX {
            last.remove(0);
        }
        last.push(Dot::first_of(fresh));
        Ok(Dot::first_of(fresh))
    }
}

/// The [`ActorRule`] that mints the batch dots of one row.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowDots<'a> {
    dots: &'a BatchDots,
    /// The store id of the actors.
    pub(super) store: StoreId,
    row: u64,
}

impl ActorRule for RowDots<'_> {
    fn mint(&self, seen: MintContext<'_>, _: &mut dyn EpochSource) -> Result<Dot, CounterOverflow> {
        let nothing = VersionVector::default();
        self.dots.next(self.store, self.row, seen.local.unwrap_or(&nothing))
    }

    fn needs_fresh_epoch(&self, _: MintContext<'_>) -> bool {
        false
    }
}

/// A placeholder [`EpochSource`]. [`RowDots`] numbers its actor epochs itself.
#[derive(Debug)]
pub(super) struct NoEpochs;

impl EpochSource for NoEpochs {
    fn next_epoch(&mut self) -> u64 {
        0
    }
}

#[cfg(test)]
mod tests {
    use ring::Token;
    use schema::TableEpoch;

    use super::*;

    fn next(dots: &BatchDots, row: &[u8], seen: &[Dot]) -> Dot {
        let key = RowKey::new(TableEpoch { table: 1, epoch: 1 }, Token::new(0), b"k", row);
        let (rule, seen) = (dots.of(&key, || StoreId(7)), VersionVector::from_iter(seen.to_vec()));
        let nothing = VersionVector::default();
        let seen = MintContext { store: rule.store, local: Some(&seen), incoming: &nothing };
        rule.mint(seen, &mut NoEpochs).unwrap()
    }

    fn dot(epoch: u64, counter: u64) -> Dot {
        Dot::after(Actor { store: StoreId(7), epoch }, counter - 1).unwrap()
    }

    #[test]
    fn sequential_batches_share_an_actor_and_concurrent_ones_do_not() {
        let dots = BatchDots::default();
        let first = next(&dots, b"a", &[]);
        assert_eq!(first, dot(1, 1));
        let meanwhile = next(&dots, b"a", &[]);
        assert_eq!(meanwhile, dot(2, 1));
        assert_eq!(next(&dots, b"a", &[first]), dot(1, 2));
        assert_eq!(next(&dots, b"a", &[first, meanwhile]), dot(2, 2), "actor 1 has an unseen dot");
        assert_eq!(
            next(&dots, b"a", &[first, meanwhile]),
            dot(5, 1),
            "both actors have unseen dots"
        );
    }

    #[test]
    fn no_dot_is_minted_twice() {
        let dots = BatchDots::default();
        let mut given = std::collections::BTreeSet::new();
        for round in 0..1_000_u64 {
            // A reader sees either no earlier dot or all of them.
            let seen: Vec<Dot> = given.iter().copied().filter(|_| round % 3 > 0).collect();
            assert!(given.insert(next(&dots, b"a", &seen)));
        }
    }

    #[test]
    fn rows_share_no_actor() {
        let dots = BatchDots::default();
        let first = next(&dots, b"a", &[]);
        assert_ne!(next(&dots, b"b", &[]).actor, first.actor);
        assert_ne!(
            next(&dots, b"b", &[first]).actor,
            first.actor,
            "the dot belongs to another row"
        );
    }
}
