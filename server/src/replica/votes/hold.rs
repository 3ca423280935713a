//! The values of held proposals: the locks and the decisions of transactions.
//!
//! ```text
//! rows of the proposal = a RowList with one entry: an empty key, and the Hold in postcard
//! ```
//!
//! No row has an empty key, so held proposals need no other messages or records than the others.

use bytes::Bytes;
use ring::register::Version;
use ring::serial::Ballot;
use serde::{Deserialize, Serialize};

use super::{GroupId, GroupState, ProposedRows};
use crate::replica::Replica;
use crate::row_list::RowList;
use crate::store::engine::EngineError;

/// A proposal that writes no rows, and stays with its acceptors. Variants may only be appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hold {
    /// The proposal's CQL partition belongs to a transaction.
    Lock(LockOwner),
    /// The transaction with the proposal's key is committed.
    Decision {
        /// See [`LockOwner::known_in`].
        known_in: Version,
        /// What it writes.
        partitions: Vec<DecidedRows>,
    },
}

/// The transaction that has a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockOwner {
    /// The key of its decision: the decision groups' table epoch, a token and a random id.
    pub transaction: Bytes,
    /// A version of the metadata that has those decision groups and the tables of the transaction.
    pub known_in: Version,
}

/// What a committed transaction writes in one CQL partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecidedRows {
    /// The prefix of the CQL partition.
    pub partition: Bytes,
    /// The keys and rows, as a [`RowList`]. It is empty if the partition was only tested.
    pub rows: Bytes,
}

/// A held proposal in this replica's records. It may have ended at the other replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredHold {
    /// The group.
    pub group: GroupId,
    /// The term that has proposed it last.
    pub ballot: Ballot,
    /// The prefix of the locked CQL partition, or the key of the decision.
    pub key: Bytes,
    /// See [`ProposedRows::created_us`].
    pub created_us: i64,
    /// The value.
    pub hold: Hold,
}

impl ProposedRows {
    /// Encodes a held proposal.
    pub fn holding(hold: &Hold, created_us: i64) -> Self {
        let encoded = postcard::to_stdvec(hold).expect("serializing to memory cannot fail");
        Self { created_us, rows: RowList::from_iter([(b"", encoded)]).into_body() }
    }

    /// Whether this is a held proposal.
    pub fn is_held(&self) -> bool {
        RowList::keys(&self.rows).next().is_some_and(<[u8]>::is_empty)
    }

    /// Decodes a held proposal. Returns `None` for any other, and for one that is unreadable.
    pub fn hold(&self) -> Option<Hold> {
        let (key, encoded) = RowList::entries(&self.rows).next()??;
        key.is_empty().then(|| postcard::from_bytes(encoded).ok())?
    }
}

impl Replica {
    /// Lists the held proposals in all readable records. Blocks on the disk.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn stored_holds(&self) -> Result<Vec<StoredHold>, EngineError> {
        let mut holds = Vec::new();
        self.visit_groups(|group, state| {
            for proposal in state.iter().flat_map(GroupState::proposals) {
                holds.extend(proposal.value.hold().map(|hold| StoredHold {
                    group,
                    ballot: proposal.ballot,
                    key: proposal.key.clone(),
                    created_us: proposal.value.created_us,
                    hold,
                }));
            }
        })?;
        Ok(holds)
    }
}

#[cfg(test)]
mod tests {
    use ring::register::Generation;

    use super::*;

    #[test]
    fn held_proposals_keep_their_bytes_and_differ_from_rows() {
        let known_in = Version { generation: Generation::FIRST, epoch: 9 };
        let generation = postcard::to_stdvec(&Generation::FIRST).unwrap();
        let lock = Hold::Lock(LockOwner { transaction: "t".into(), known_in });
        let decided = DecidedRows { partition: "p".into(), rows: "r".into() };
        for (hold, golden) in [
            (lock, [&b"\0\x01t"[..], &generation, &[9]].concat()),
            (
                Hold::Decision { known_in, partitions: vec![decided] },
                [&[1][..], &generation, b"\x09\x01\x01p\x01r"].concat(),
            ),
        ] {
            let value = ProposedRows::holding(&hold, 1);
            let len = u64::try_from(golden.len()).unwrap().to_be_bytes();
            assert_eq!(value.rows, [&len[..], &golden].concat());
            assert_eq!((value.is_held(), value.hold()), (true, Some(hold)));
        }
        for rows in [RowList::default(), RowList::from_iter([("k", "v")])] {
            let value = ProposedRows { created_us: 1, rows: rows.into_body() };
            assert_eq!((value.is_held(), value.hold()), (false, None));
        }
    }
}
