//! Acceptor sets, which are stored in the register's own value.
//!
//! ```text
//! formed            now {1,2,3}
//! replaced(3 -> 4)  now {1,2,4}   before {1,2,3}   this value needs a majority of both sets
//! replaced(1 -> 5)  now {2,4,5}   before {1,2,4}
//! changed_to({5})   now {5}       before {2,4,5}
//! ```
//!
//! `before` stays in the value until the next replacement. A proposer that knows a *chosen* value
//! with exactly these acceptors contacts only `now`. Any other proposer must also contact `before`,
//! because it cannot tell whether the replacement was chosen. Source: arXiv:1802.07000 §2.3 (joint
//! majorities).

use serde::{Deserialize, Serialize};

use super::{Generation, Version};
use crate::StoreId;

/// A sorted set of 1, 3 or 5 stores. An even size would not tolerate more failures.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "Vec<StoreId>", into = "Vec<StoreId>")]
pub struct Stores(Vec<StoreId>);

/// Why a set of stores is not a valid acceptor set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum StoresError {
    #[error("a cluster has 1, 3 or 5 seeds, not {count}")]
    Count { count: usize },
    /// A store is listed twice, for example because two seed addresses resolve to one node.
    #[error("store {store} is named twice among the seeds")]
    Duplicate { store: StoreId },
}

impl Stores {
    /// Creates a set from stores in any order.
    pub fn new(stores: impl IntoIterator<Item = StoreId>) -> Result<Self, StoresError> {
        let mut stores: Vec<StoreId> = stores.into_iter().collect();
        if !matches!(stores.len(), 1 | 3 | 5) {
            return Err(StoresError::Count { count: stores.len() });
        }
        stores.sort_unstable();
        match stores.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(StoresError::Duplicate { store: pair[0] }),
            None => Ok(Self(stores)),
        }
    }

    /// The stores, ascending.
    pub fn as_slice(&self) -> &[StoreId] {
        &self.0
    }

    /// Whether the set contains `store`.
    pub fn contains(&self, store: StoreId) -> bool {
        self.0.binary_search(&store).is_ok()
    }

    /// The size of a majority of the set.
    pub fn majority(&self) -> usize {
        self.0.len() / 2 + 1
    }

    /// Whether the stores common to both sets are a majority of each set.
    pub(super) fn share_majority_with(&self, others: &Self) -> bool {
        let common = self.0.iter().filter(|store| others.contains(**store)).count();
        common >= self.majority() && common >= others.majority()
    }
}

impl TryFrom<Vec<StoreId>> for Stores {
    type Error = StoresError;

    fn try_from(stores: Vec<StoreId>) -> Result<Self, StoresError> {
        Self::new(stores)
    }
}

impl From<Stores> for Vec<StoreId> {
    fn from(stores: Stores) -> Self {
        stores.0
    }
}

/// The acceptors of one value, and the set that they replaced.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "Unchecked")]
pub struct Acceptors {
    since: Version,
    now: Stores,
    before: Option<Stores>,
}

impl Acceptors {
    /// The acceptors of the first value: its seeds.
    pub fn formed(stores: Stores) -> Self {
        Self {
            since: Version { generation: Generation::FIRST, epoch: 1 },
            now: stores,
            before: None,
        }
    }

    /// The acceptors that a forced reform installs, replacing all earlier ones.
    pub(super) fn reformed(stores: Stores, since: Version) -> Self {
        Self { since, now: stores, before: None }
    }

    /// Returns these acceptors with `old` replaced by `new`, for the value at metadata `epoch`.
    ///
    /// # Errors
    /// [`ReplaceError`] if `old` is not an acceptor, or `new` already is one.
    pub fn replaced(&self, old: StoreId, new: StoreId, epoch: u64) -> Result<Self, ReplaceError> {
        if !self.now.contains(old) {
            return Err(ReplaceError::NoAcceptor { store: old });
        }
        if self.now.contains(new) {
            return Err(ReplaceError::AlreadyAcceptor { store: new });
        }
        let kept = self.now.0.iter().copied().filter(|store| *store != old);
        let now = Stores::new(kept.chain([new])).expect("a replacement keeps the set valid");
        Ok(self.changed_to(now, epoch))
    }

    /// Returns the acceptors `now` as the successors of these, for the value at metadata `epoch`.
    /// Joint majorities make that safe for any two sets.
    #[must_use]
    pub fn changed_to(&self, now: Stores, epoch: u64) -> Self {
        if now == self.now {
            return self.clone();
        }
        let since = Version { generation: self.since.generation, epoch };
        Self { since, now, before: Some(self.now.clone()) }
    }

    /// Whether the last change did more than replace one store.
    pub fn is_wide_change(&self) -> bool {
        self.before.as_ref().is_some_and(|before| {
            let added = self.now.0.iter().filter(|store| !before.contains(**store)).count();
            added != 1 || before.0.len() != self.now.0.len()
        })
    }

    /// The version of the value that installed these acceptors.
    pub fn since(&self) -> Version {
        self.since
    }

    /// The current acceptors.
    pub fn now(&self) -> &Stores {
        &self.now
    }

    /// The acceptors before the last replacement. `None` after formation or reform.
    pub fn before(&self) -> Option<&Stores> {
        self.before.as_ref()
    }

    /// Whether `store` is in the current or the previous set, and so may vote on this value.
    pub fn name(&self, store: StoreId) -> bool {
        self.now.contains(store) || self.before.as_ref().is_some_and(|them| them.contains(store))
    }

    /// Whether this set has replaced `base` in the value at `version`.
    pub(super) fn follows(&self, base: &Self, version: Version) -> bool {
        self.since == version
            && self.since > base.since
            && self.since.generation == base.since.generation
            && self.before.as_ref() == Some(&base.now)
    }
}

/// Why an acceptor cannot be replaced.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ReplaceError {
    #[error("store {store} is not a seed of the cluster")]
    NoAcceptor { store: StoreId },
    #[error("store {store} is already a seed of the cluster")]
    AlreadyAcceptor { store: StoreId },
}

/// A deserialized acceptor set that no valid change can produce.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the acceptors equal the set that they have replaced")]
pub struct AcceptorsError;

/// Deserialized [`Acceptors`] before validation.
#[derive(Deserialize)]
struct Unchecked {
    since: Version,
    now: Stores,
    before: Option<Stores>,
}

impl TryFrom<Unchecked> for Acceptors {
    type Error = AcceptorsError;

    fn try_from(read: Unchecked) -> Result<Self, AcceptorsError> {
        let Unchecked { since, now, before } = read;
        if before.as_ref() == Some(&now) {
            return Err(AcceptorsError);
        }
        Ok(Self { since, now, before })
    }
}

#[cfg(test)]
mod tests {
    use serde::de::value::{Error, SeqDeserializer};

    use super::*;

    fn stores(ids: &[u128]) -> Stores {
        Stores::new(ids.iter().copied().map(StoreId)).unwrap()
    }

    #[test]
    fn a_register_has_1_3_or_5_distinct_acceptors() {
        for count in [0, 2, 4, 6] {
            let error = Stores::new((0..count).map(StoreId)).unwrap_err();
            assert_eq!(error, StoresError::Count { count: usize::try_from(count).unwrap() });
        }
        let error = Stores::new([1, 2, 1].map(StoreId)).unwrap_err();
        assert_eq!(error, StoresError::Duplicate { store: StoreId(1) });
        assert_eq!([1, 3, 5].map(|n| stores(&[1, 2, 3, 4, 5][..n]).majority()), [1, 2, 3]);
    }

    #[test]
    fn stores_are_checked_when_they_are_read() {
        let read = |ids: &[u128]| {
            let texts = ids.iter().map(|id| StoreId(*id).to_string());
            Stores::deserialize(SeqDeserializer::<_, Error>::new(texts))
        };
        assert_eq!(read(&[2, 3, 1]), Ok(stores(&[1, 2, 3])));
        for ids in [&[][..], &[1, 2], &[1, 2, 2]] {
            read(ids).unwrap_err();
        }
    }

    #[test]
    fn a_replacement_remembers_the_previous_acceptors() {
        let formed = Acceptors::formed(stores(&[3, 1, 2]));
        let replaced = formed.replaced(StoreId(3), StoreId(4), 7).unwrap();
        assert_eq!(replaced.now(), &stores(&[1, 2, 4]));
        assert_eq!(replaced.before(), Some(formed.now()));
        assert!(replaced.name(StoreId(3)) && replaced.name(StoreId(4)));
        assert!(!formed.name(StoreId(4)));
        assert!(replaced.follows(&formed, replaced.since()));
        assert!(!replaced.follows(&formed, formed.since()));
        assert!(!replaced.follows(&replaced, replaced.since()));
    }

    #[test]
    fn only_an_acceptor_is_replaced_and_only_by_a_newcomer() {
        let formed = Acceptors::formed(stores(&[1, 2, 3]));
        let no = StoreId(9);
        let yes = StoreId(2);
        assert_eq!(formed.replaced(no, no, 2), Err(ReplaceError::NoAcceptor { store: no }));
        assert_eq!(formed.replaced(yes, yes, 2), Err(ReplaceError::AlreadyAcceptor { store: yes }));
    }

    #[test]
    fn impossible_acceptor_sets_are_refused_when_decoded() {
        let since = Version { generation: Generation::FIRST, epoch: 4 };
        let read = |now: &[u128], before: &[u128]| {
            let before = Some(stores(before));
            Acceptors::try_from(Unchecked { since, now: stores(now), before })
        };
        assert_eq!(read(&[1, 2, 3], &[1, 2, 3]), Err(AcceptorsError));
        assert!(read(&[1, 4, 5], &[1, 2, 3]).unwrap().is_wide_change());
        assert!(read(&[4], &[1, 2, 3]).unwrap().is_wide_change());
        assert!(!read(&[1, 2, 4], &[1, 2, 3]).unwrap().is_wide_change());
    }

    #[test]
    fn lists_share_a_majority_while_a_minority_was_lost() {
        assert!(stores(&[1, 2, 3]).share_majority_with(&stores(&[1, 2, 9])));
        assert!(!stores(&[1, 2, 3]).share_majority_with(&stores(&[1, 8, 9])));
        assert!(!stores(&[1]).share_majority_with(&stores(&[1, 2, 3])));
    }
}
