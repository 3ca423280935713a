//! The messages between proposers and acceptors.
//!
//! These are plain data types. The code that stores or sends them adds a version byte. A response
//! carries its store id and ballot, so it is harmless if it is late, duplicated or delivered to the
//! wrong proposer. Source: arXiv:1802.07000 §2.2, the table of steps.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Ballot, Generation, Stores, Version};
use crate::StoreId;

/// A request from a proposer to one acceptor.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum RegisterRequest<V> {
    /// Phase 1: promise a ballot and return the last accepted value.
    Prepare(Prepare),
    /// Phase 2: accept a value.
    Accept(Accept<V>),
}

/// Asks an acceptor to refuse lower ballots from now on and to return its last accepted value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Prepare {
    /// The ballot to promise.
    pub ballot: Ballot,
    /// The purpose of the request.
    pub call: Call,
}

/// The purpose of a prepare request. The receiving store must be in the request's `stores`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Call {
    /// Create the first value, together with every configured seed.
    Form {
        /// The seeds as the proposing node's config lists them.
        seeds: SeedList,
        /// The stores that answered at those addresses.
        stores: Stores,
    },
    /// Change or read the value.
    Change {
        /// The version of the proposer's newest chosen value. `None` during formation.
        known: Option<Version>,
        /// The acceptor set that contains the receiver, from that value or from one accepted since.
        stores: Stores,
    },
    /// Force a new generation with these acceptors.
    Reform {
        /// The newest chosen value that the proposer knows.
        known: Version,
        /// The new acceptors, all of which must respond.
        stores: Stores,
    },
}

impl Call {
    /// The set that must contain the receiving store.
    pub(super) fn stores(&self) -> &Stores {
        let (Self::Form { stores, .. } | Self::Change { stores, .. } | Self::Reform { stores, .. }) =
            self;
        stores
    }
}

/// Asks an acceptor to accept a value at a ballot.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Accept<V> {
    /// The ballot, which a quorum has already promised.
    pub ballot: Ballot,
    /// The value, which names the stores that may accept it.
    pub value: V,
}

/// An acceptor's response.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct RegisterAnswer<V> {
    /// The responding store.
    pub from: StoreId,
    /// The ballot of the request.
    pub ballot: Ballot,
    /// The acceptor's decision.
    pub verdict: Verdict<V>,
}

/// An acceptor's decision on a request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Verdict<V> {
    /// The ballot is promised.
    Promise {
        /// The last value that this store accepted.
        accepted: Option<Vote<V>>,
    },
    /// The value is accepted.
    Accepted,
    /// The request is refused.
    Refused(Refusal<V>),
}

/// A value and the ballot under which one store accepted it. It need not be chosen.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Vote<V> {
    /// The ballot.
    pub ballot: Ballot,
    /// The value.
    pub value: V,
}

/// Why a store neither promises nor accepts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Refusal<V> {
    /// It promised a higher ballot.
    Promised {
        /// That ballot.
        ballot: Ballot,
    },
    /// It knows a newer chosen value, which the proposer must learn first.
    Behind {
        /// That value.
        value: V,
    },
    /// The request does not name this store: its directory is new, or the message was misrouted.
    NotNamed,
    /// It is configured with a different seed list.
    OtherSeeds {
        /// Its seed list.
        seeds: SeedList,
    },
    /// It promised to form a cluster with a store set that shares no majority with this one.
    OtherStores {
        /// The set that it promised.
        stores: Stores,
    },
    /// It accepted a value from another reform.
    Reformed {
        /// The generation of that value.
        generation: Generation,
    },
}

/// The maximum length of a seed address in bytes: a DNS name, a colon and a port.
pub const SEED_BYTES_MAX: usize = 259;

/// The sorted addresses of the 1, 3 or 5 configured seeds. The list must be the same on every node.
///
/// Addresses are compared as text. They only locate the first acceptors. Voting always uses store
/// ids.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub struct SeedList(Arc<[String]>);

/// Why a list of seeds cannot form a cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum SeedListError {
    #[error("a cluster has 1, 3 or 5 seeds, not {count}")]
    Count { count: usize },
    #[error("seed {seed} is listed twice")]
    Duplicate { seed: String },
    #[error("a seed address has at most {SEED_BYTES_MAX} bytes, not {bytes}")]
    Length { bytes: usize },
}

impl SeedList {
    /// Creates a list from addresses in any order.
    pub fn new(seeds: impl IntoIterator<Item = String>) -> Result<Self, SeedListError> {
        let mut seeds: Vec<String> = seeds.into_iter().collect();
        if !matches!(seeds.len(), 1 | 3 | 5) {
            return Err(SeedListError::Count { count: seeds.len() });
        }
        if let Some(long) = seeds.iter().find(|seed| seed.len() > SEED_BYTES_MAX) {
            return Err(SeedListError::Length { bytes: long.len() });
        }
        seeds.sort_unstable();
        match seeds.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(SeedListError::Duplicate { seed: pair[0].clone() }),
            None => Ok(Self(seeds.into())),
        }
    }

    /// The addresses, ascending.
    pub fn as_slice(&self) -> &[String] {
        &self.0
    }
}

impl TryFrom<Vec<String>> for SeedList {
    type Error = SeedListError;

    fn try_from(seeds: Vec<String>) -> Result<Self, SeedListError> {
        Self::new(seeds)
    }
}

impl From<SeedList> for Vec<String> {
    fn from(seeds: SeedList) -> Self {
        seeds.0.to_vec()
    }
}

impl<V> RegisterRequest<V> {
    /// The request's ballot.
    pub fn ballot(&self) -> Ballot {
        match self {
            Self::Prepare(prepare) => prepare.ballot,
            Self::Accept(accept) => accept.ballot,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(seeds: &[&str]) -> Result<SeedList, SeedListError> {
        SeedList::new(seeds.iter().map(ToString::to_string))
    }

    #[test]
    fn the_order_of_seeds_does_not_matter() {
        assert_eq!(list(&["b:7000", "c:7000", "a:7000"]), list(&["a:7000", "b:7000", "c:7000"]));
    }

    #[test]
    fn seeds_are_1_3_or_5_distinct_addresses() {
        assert_eq!(list(&[]), Err(SeedListError::Count { count: 0 }));
        assert_eq!(list(&["a", "b"]), Err(SeedListError::Count { count: 2 }));
        assert_eq!(list(&["a", "b", "a"]), Err(SeedListError::Duplicate { seed: "a".into() }));
        let long = "a".repeat(SEED_BYTES_MAX + 1);
        assert_eq!(list(&[&long]), Err(SeedListError::Length { bytes: SEED_BYTES_MAX + 1 }));
        assert!(list(&[&long[1..]]).is_ok());
    }
}
