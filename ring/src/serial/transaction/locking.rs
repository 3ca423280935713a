//! The order in which a leader locks the CQL partitions of a transaction.
//!
//! The first attempt tries all locks at once, and waits for none. If some are busy, it releases the
//! others. The next attempt waits for the busy ones, one after the other in key order, and then
//! tries the rest.
//!
//! Invariant: a transaction waits for a lock only while all its locks have lower keys, so there is
//! no deadlock. Each conflict adds a partition to those that it waits for, so n partitions cause at
//! most n restarts.

use serde::{Deserialize, Serialize};

/// What a leader asks of a partition's proposer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Claim {
    /// Lock the partition if its conditions hold, unless it is locked already.
    Try,
    /// Like [`Self::Try`], but wait in turn for an earlier lock to end.
    Wait,
    /// Wait in turn, and only evaluate the conditions.
    Test,
}

/// The answer to [`Claim::Try`] or [`Claim::Wait`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockAnswer {
    /// The conditions hold, and the lock is chosen.
    Locked,
    /// A condition is false.
    False,
    /// Another transaction has the lock.
    Busy,
    /// The lock may or may not be chosen.
    InDoubt,
    /// An error has prevented the lock.
    Refused,
}

/// What the leader does next. Partitions are named by their position in key order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Ask these partitions at once.
    Ask(Vec<usize>, Claim),
    /// All partitions are locked.
    Decide,
    /// Unlock, and begin again under a new transaction id.
    Restart,
    /// Unlock, and test these partitions, because the answer must name every false condition.
    Refuse(Vec<usize>),
}

/// The locks of one transaction, through all its attempts.
#[derive(Debug)]
pub struct Locking {
    /// The answer of each partition in this attempt.
    answers: Vec<Option<LockAnswer>>,
    /// Whether each partition was busy in an earlier attempt.
    is_contended: Vec<bool>,
}

impl Locking {
    /// Begins the first attempt on this many partitions.
    pub fn new(partitions: usize) -> Self {
        Self { answers: vec![None; partitions], is_contended: vec![false; partitions] }
    }

    /// The next step, once all partitions of the last one have answered.
    pub fn step(&self) -> Step {
        use LockAnswer::{Busy, False, InDoubt, Locked, Refused};
        let has = |answer| self.answers.contains(&Some(answer));
        if has(False) || has(Refused) {
            return Step::Refuse(self.select(|answer| !matches!(answer, Some(Locked | False))));
        }
        if has(Busy) || has(InDoubt) {
            return Step::Restart;
        }
        let unasked = self.select(|answer| answer.is_none());
        match unasked.iter().find(|partition| self.is_contended[**partition]) {
            Some(first) => Step::Ask(vec![*first], Claim::Wait),
            None if unasked.is_empty() => Step::Decide,
            None => Step::Ask(unasked, Claim::Try),
        }
    }

    /// Records the answer of a partition.
    pub fn note(&mut self, partition: usize, answer: LockAnswer) {
        self.answers[partition] = Some(answer);
    }

    /// Ends the attempt, and returns the partitions that it may have locked.
    pub fn give_up(&mut self) -> Vec<usize> {
        let locked =
            self.select(|answer| matches!(answer, Some(LockAnswer::Locked | LockAnswer::InDoubt)));
        for (answer, is_contended) in self.answers.iter_mut().zip(&mut self.is_contended) {
            *is_contended |= answer.take() == Some(LockAnswer::Busy);
        }
        locked
    }

    fn select(&self, is_wanted: impl Fn(Option<LockAnswer>) -> bool) -> Vec<usize> {
        (0..self.answers.len()).filter(|partition| is_wanted(self.answers[*partition])).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    struct Transaction {
        keys: Vec<u8>,
        locking: Locking,
        /// The requests of the current step that have no answer yet.
        asked: Vec<(usize, Claim)>,
        restarts: usize,
    }

    impl Transaction {
        fn is_blocked(&self, locks: &BTreeMap<u8, usize>) -> bool {
            matches!(self.asked[..], [(at, Claim::Wait)] if locks.contains_key(&self.keys[at]))
        }

        /// Takes one step or one answer. Returns whether the transaction has committed.
        fn advance(&mut self, id: usize, locks: &mut BTreeMap<u8, usize>) -> bool {
            if let Some((at, _)) = self.asked.pop() {
                let is_own = *locks.entry(self.keys[at]).or_insert(id) == id;
                self.locking.note(at, if is_own { LockAnswer::Locked } else { LockAnswer::Busy });
                return false;
            }
            let step = self.locking.step();
            if let Step::Ask(partitions, claim) = step {
                self.asked = partitions.into_iter().map(|at| (at, claim)).collect();
                return false;
            }
            let locked = self.locking.give_up();
            assert!(step == Step::Restart || locked.len() == self.keys.len());
            for at in locked {
                assert_eq!(locks.remove(&self.keys[at]), Some(id));
            }
            self.restarts += usize::from(step == Step::Restart);
            assert!(self.restarts <= self.keys.len());
            step == Step::Decide
        }
    }

    proptest! {
        #[test]
        fn all_transactions_commit_in_any_schedule(
            sets in prop::collection::vec(prop::collection::btree_set(0..5_u8, 1..5), 2..8),
            schedule in prop::collection::vec(any::<prop::sample::Index>(), 1..200),
        ) {
            let begin = |keys: BTreeSet<u8>| Transaction {
                locking: Locking::new(keys.len()),
                keys: keys.into_iter().collect(),
                asked: Vec::new(),
                restarts: 0,
            };
            let mut open: BTreeMap<_, _> = sets.into_iter().map(begin).enumerate().collect();
            let mut locks = BTreeMap::new();
            for choice in schedule.iter().cycle() {
                if open.is_empty() {
                    break;
                }
                let ready = open.iter().filter(|(_, transaction)| !transaction.is_blocked(&locks));
                let ready: Vec<usize> = ready.map(|(id, _)| *id).collect();
                prop_assert!(!ready.is_empty(), "deadlock");
                let id = *choice.get(&ready);
                if open.get_mut(&id).unwrap().advance(id, &mut locks) {
                    open.remove(&id);
                }
            }
            prop_assert!(locks.is_empty());
        }
    }

    #[test]
    fn a_refusal_tests_every_partition_whose_conditions_are_unknown() {
        use LockAnswer::{Busy, False, InDoubt, Locked, Refused};
        let mut locking = Locking::new(6);
        for (partition, answer) in [Locked, False, Busy, InDoubt, Refused].into_iter().enumerate() {
            locking.note(partition, answer);
        }
        assert_eq!(locking.step(), Step::Refuse(vec![2, 3, 4, 5]));
        assert_eq!(locking.give_up(), [0, 3]);
    }
}
