//! Generations, ballots and versions: the three total orders of the register.
//!
//! Ballots and versions compare by generation first. A store that has seen a newer generation
//! therefore refuses everything from an older one.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::ChangeId;
use crate::StoreId;

/// An incarnation of the register. It is 0 after formation and increases with each forced reform.
///
/// Two reforms that start from the same generation are ordered by their change ids, so all nodes
/// that see both results agree on which one is newer.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Generation {
    /// The number of reforms so far, including those that were preempted.
    pub number: u64,
    /// The id of the reform that started this generation. Zero in the first generation.
    pub reform: ChangeId,
}

impl Generation {
    /// The generation that formation starts.
    pub const FIRST: Self = Self { number: 0, reform: ChangeId(0) };

    /// Returns the generation that `reform` starts after this one.
    pub(super) fn next(self, reform: ChangeId) -> Self {
        Self { number: self.number.saturating_add(1), reform }
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.number, self.reform)
    }
}

/// The ballot number of one attempt at a change (§2.1: a counter, with the proposer as
/// tie-breaker).
///
/// A ballot must never be reused. In the paper, proposers persist their counter to ensure that.
/// This implementation uses a random nonce per proposal, so proposers need no durable state.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Ballot {
    /// The generation that this attempt belongs to.
    pub generation: Generation,
    /// Higher than any counter that the proposer has seen.
    pub counter: u64,
    /// The store of the proposing node.
    pub proposer: StoreId,
    /// A random number, generated once per proposal.
    pub nonce: u64,
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} in generation {}", self.counter, self.proposer, self.generation)
    }
}

/// The position of a value in the sequence of chosen values. A greater version is newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Version {
    /// The generation it was chosen in.
    pub generation: Generation,
    /// The metadata epoch. Epochs keep increasing across a reform, which skips some.
    pub epoch: u64,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {} of generation {}", self.epoch, self.generation.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ballot(number: u64, counter: u64, proposer: u128, nonce: u64) -> Ballot {
        let generation = Generation { number, reform: ChangeId(0) };
        Ballot { generation, counter, proposer: StoreId(proposer), nonce }
    }

    #[test]
    fn generation_then_counter_then_proposer_then_nonce_order_ballots() {
        let rising =
            [ballot(0, 9, 9, 9), ballot(1, 1, 9, 9), ballot(1, 2, 1, 9), ballot(1, 2, 2, 1)];
        assert!(rising.is_sorted());
        assert!(ballot(1, 2, 2, 1) < ballot(1, 2, 2, 2));
    }

    #[test]
    fn two_reforms_of_one_generation_are_ordered_and_both_above_it() {
        let a = Generation::FIRST.next(ChangeId(1));
        let b = Generation::FIRST.next(ChangeId(2));
        assert!(Generation::FIRST < a && a < b && b < a.next(ChangeId(0)));
    }
}
