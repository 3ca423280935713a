//! Quorums over one or more sets of stores. Enough stores of every set must agree (joint quorum).
//!
//! The paper's proof (appendices A and B) requires only that the stores that answered a prepare
//! intersect the stores that accepted any earlier ballot. [`Goal`](super::goal::Goal) chooses the
//! sets.

use std::collections::BTreeSet;

use super::Stores;
use crate::StoreId;

/// The sets that must agree, each with its quorum size.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct JointQuorum(Vec<(Stores, usize)>);

impl JointQuorum {
    /// Every one of `stores` must agree.
    pub(super) fn every(stores: &Stores) -> Self {
        Self(vec![(stores.clone(), stores.as_slice().len())])
    }

    /// A majority of `stores` must agree.
    pub(super) fn majority(stores: &Stores) -> Self {
        Self(Vec::new()).and_majority(stores)
    }

    /// A majority of `stores` must agree as well.
    pub(super) fn and_majority(mut self, stores: &Stores) -> Self {
        self.0.push((stores.clone(), stores.majority()));
        self
    }

    /// The union of all sets.
    pub(super) fn members(&self) -> BTreeSet<StoreId> {
        self.0.iter().flat_map(|(stores, _)| stores.as_slice()).copied().collect()
    }

    /// Returns a set that contains `store`.
    pub(super) fn set_of(&self, store: StoreId) -> Option<&Stores> {
        self.0.iter().map(|(stores, _)| stores).find(|stores| stores.contains(store))
    }

    /// Whether the stores in `said_yes` form a quorum.
    pub(super) fn is_met(&self, said_yes: &BTreeSet<StoreId>) -> bool {
        self.all_have(|store| said_yes.contains(&store))
    }

    /// Whether so many stores refused that a quorum is impossible.
    pub(super) fn is_lost(&self, said_no: &BTreeSet<StoreId>) -> bool {
        !self.all_have(|store| !said_no.contains(&store))
    }

    fn all_have(&self, counts: impl Fn(StoreId) -> bool) -> bool {
        self.0.iter().all(|(stores, needed)| {
            stores.as_slice().iter().filter(|store| counts(**store)).count() >= *needed
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[u128]) -> BTreeSet<StoreId> {
        ids.iter().copied().map(StoreId).collect()
    }

    fn stores(ids: &[u128]) -> Stores {
        Stores::new(set(ids)).unwrap()
    }

    #[test]
    fn joint_majorities_need_both_sets() {
        let both = JointQuorum::majority(&stores(&[1, 2, 3])).and_majority(&stores(&[1, 2, 4]));
        assert!(both.is_met(&set(&[1, 2])));
        assert!(both.is_met(&set(&[1, 3, 4])));
        assert!(!both.is_met(&set(&[1, 4])));
        assert!(both.is_lost(&set(&[1, 2])));
        assert!(!both.is_lost(&set(&[3, 4])));
        assert_eq!(both.members(), set(&[1, 2, 3, 4]));
    }

    #[test]
    fn one_unresponsive_store_blocks_a_unanimous_quorum() {
        let every = JointQuorum::every(&stores(&[1, 2, 3]));
        assert!(!every.is_met(&set(&[1, 2])) && !every.is_lost(&set(&[])));
        assert!(every.is_met(&set(&[1, 2, 3])) && every.is_lost(&set(&[2])));
    }
}
