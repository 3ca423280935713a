//! The dots that rows of siblings tables get from a logged batch.
//!
//! A replay must not stamp: nobody could tell its dot from that of another write, and a version
//! that was replaced meanwhile would rise again. So the coordinator gives the dots before the batch
//! is logged, and the log has the rows under them. They are of an actor of its own, which no
//! replica counts on.
//!
//! ```text
//! (b,1):1   given for row K, logged, on its way        a second batch for K gets (b,2):1
//! (b,1):1   seen in the row that was read for K        the next one gets (b,1):2
//! ```
//!
//! Law: a dot claims all earlier ones of its actor, so an actor counts on only in a row whose
//! reader has seen its last dot. What is remembered is of this process alone; where it is forgotten
//! the next actor begins. So a row has as many actors of a node as it had batches at the same time,
//! and one more for each restart.
//!
//! Pure.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, PoisonError};

use repair::version::{
    Actor, ActorRule, CounterOverflow, Dot, EpochSource, MintContext, VersionVector,
};
use ring::StoreId;
use schema::RowKey;
use smallvec::SmallVec;

/// Of this many rows the last dots are remembered.
const ROWS_MAX: usize = 16_384;

/// How many actors of one row may count on.
const ACTORS_MAX: usize = 8;

/// The dots that a node has given to rows of logged batches.
#[derive(Debug, Default)]
pub(super) struct BatchDots(Mutex<Given>);

#[derive(Debug, Default)]
struct Given {
    /// The name of this process among the actors; none before the first batch.
    store: Option<StoreId>,
    epoch: u64,
    /// The last dots by row. Rows that share a number share no actors: each has seen its own alone.
    last: BTreeMap<u64, SmallVec<[Dot; 2]>>,
}

impl BatchDots {
    /// The dots for one row; `name` makes the name of this process when it has none yet.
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

/// The dots for one row: a rule to stamp by.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowDots<'a> {
    dots: &'a BatchDots,
    /// The actors' store.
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

/// Epochs for who takes none: [`RowDots`] counts its own.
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
    fn batches_one_after_the_other_share_an_actor_and_those_at_the_same_time_do_not() {
        let dots = BatchDots::default();
        let first = next(&dots, b"a", &[]);
        assert_eq!(first, dot(1, 1));
        let meanwhile = next(&dots, b"a", &[]);
        assert_eq!(meanwhile, dot(2, 1));
        assert_eq!(next(&dots, b"a", &[first]), dot(1, 2));
        assert_eq!(next(&dots, b"a", &[first, meanwhile]), dot(2, 2), "the last of 1 is unseen");
        assert_eq!(next(&dots, b"a", &[first, meanwhile]), dot(5, 1), "so are both now");
    }

    #[test]
    fn no_dot_is_given_twice() {
        let dots = BatchDots::default();
        let mut given = std::collections::BTreeSet::new();
        for round in 0..1_000_u64 {
            // Readers see anything between nothing and all.
            let seen: Vec<Dot> = given.iter().copied().filter(|_| round % 3 > 0).collect();
            assert!(given.insert(next(&dots, b"a", &seen)));
        }
    }

    #[test]
    fn rows_share_no_actor() {
        let dots = BatchDots::default();
        let first = next(&dots, b"a", &[]);
        assert_ne!(next(&dots, b"b", &[]).actor, first.actor);
        assert_ne!(next(&dots, b"b", &[first]).actor, first.actor, "one that b cannot have seen");
    }
}
