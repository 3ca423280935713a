//! The bodies of the internode messages of conditional statements, in the postcard encoding.
//!
//! Enum variants may only be appended. Any other change must wait for
//! [`Cluster::is_upgraded`](crate::cluster::Cluster::is_upgraded).

use bytes::Bytes;
use ring::HostId;
use ring::serial::Ballot;
use ring::serial::transaction::Claim;
use serde::{Deserialize, Serialize};

use super::group::GroupVersion;
use super::select::Selection;
use super::transaction::Unlock;
use crate::replica::{GroupId, GroupState, LockOwner, Vote, VoteFailure, WriteFailure};

/// Most messages fit a buffer of this size, which then never grows.
const USUAL_BYTES: usize = 512;

/// A request from a proposer to an acceptor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Message {
    pub(super) group: GroupId,
    /// The replicas that the proposer counts. An acceptor that knows others refuses the request.
    pub(super) membership: GroupVersion,
    /// The proposer's wall clock, in microseconds.
    pub(super) sent_us: i64,
    pub(super) request: Request,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Request {
    /// Changes the acceptor's state.
    Vote(Vote),
    /// Confirms an established term, and returns the rows whose digest differs from the given one.
    Read { ballot: Ballot, rows: Vec<(Bytes, Option<[u8; 16]>)> },
    /// Merges chosen rows, given as a [`RowList`](crate::row_list::RowList).
    Commit(Bytes),
    /// Like [`Self::Commit`], for rows that a read has found to differ. It is sent only if a change
    /// log exists.
    Repair(Bytes),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reply {
    /// The acceptor's state after its promise.
    Promise(GroupState),
    /// The proposal is stored.
    Accepted,
    /// The rows are merged.
    Committed,
    /// Keys and encoded rows.
    Rows(Vec<(Bytes, Bytes)>),
    /// The request has no result.
    Done,
}

/// Why an acceptor did not confirm a request. Only [`Failure::Uncertain`] may have had an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum Failure {
    #[error("another node is proposing")]
    Rejected(Ballot),
    /// It knows other replicas, stores or table epochs than the proposer.
    #[error("the replicas are changing")]
    Outdated,
    /// It is starting, recovering its data or leaving.
    #[error("the replica is not ready")]
    NotReady,
    /// Too many writes are waiting.
    #[error("the replica is overloaded")]
    Overloaded,
    #[error("the replica's disk is nearly full")]
    NoSpace,
    /// A row, a record or the message is unreadable.
    #[error("the replica's copy is damaged")]
    Damaged,
    #[error("the rows are too large to send")]
    TooLarge,
    /// No response arrived, the store failed, or the replicas changed during the fsync.
    #[error("the replica did not respond")]
    Uncertain,
    /// The proposer's own rows have at least this size, for which it must reserve memory. This is
    /// never sent.
    #[error("the rows are large")]
    OverLimit(usize),
    /// The proposer's term has no room for another held proposal. This is never sent.
    #[error("the group is full")]
    TooManyHolds,
}

/// A statement that a coordinator sends to the proposer of its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Forwarded {
    /// The prefix of the CQL partition.
    pub(super) key: Bytes,
    /// The coordinator's wall clock, in microseconds.
    pub(super) sent_us: i64,
    pub(super) action: ForwardedAction,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ForwardedAction {
    /// A conditional statement, as `front` encodes it.
    Write(Bytes),
    Read(Selection),
    /// One of the others, encoded, from the coordinator `origin`. A node that is not `proposer`
    /// passes the message on.
    Relayed {
        origin: HostId,
        proposer: HostId,
        action: Bytes,
    },
    /// A transaction as `front` encodes it, and the prefixes of its CQL partitions.
    Transaction {
        request: Bytes,
        partitions: Vec<Bytes>,
    },
    /// The part of such a transaction that is in the key's partition.
    Lock {
        request: Bytes,
        owner: LockOwner,
        claim: Claim,
    },
    Unlock(Unlock),
    /// Asks for the fate of the transaction with the key, and for its rows in this CQL partition.
    Ask(Bytes),
}

/// The response to [`PeerRequest::PaxosGroups`](crate::peer::PeerRequest::PaxosGroups).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct GroupList {
    /// Whether the store is recovering from a loss, so that the list may be incomplete.
    pub(super) has_lost_data: bool,
    pub(super) groups: Vec<GroupId>,
}

impl ForwardedAction {
    /// Whether a second execution could differ from the first. A lost request is then in doubt.
    pub(super) fn is_write(&self) -> bool {
        match self {
            Self::Write(_) | Self::Transaction { .. } | Self::Relayed { .. } => true,
            Self::Lock { claim, .. } => *claim != Claim::Test,
            Self::Read(_) | Self::Unlock(_) | Self::Ask(_) => false,
        }
    }
}

pub(super) fn encode(value: &impl Serialize) -> Bytes {
    let encoded = postcard::to_extend(value, Vec::with_capacity(USUAL_BYTES));
    encoded.expect("serializing to memory cannot fail").into()
}

impl From<WriteFailure> for Failure {
    fn from(failure: WriteFailure) -> Self {
        match failure {
            WriteFailure::Damaged | WriteFailure::Row(_) | WriteFailure::Receipt(_) => {
                Self::Damaged
            }
            WriteFailure::Epoch(_) | WriteFailure::Withdrawn => Self::NotReady,
            WriteFailure::Overloaded | WriteFailure::OverLimit { .. } => Self::Overloaded,
            WriteFailure::NoSpace => Self::NoSpace,
            WriteFailure::Store | WriteFailure::NoSpaceAfterSending => Self::Uncertain,
        }
    }
}

impl From<VoteFailure> for Failure {
    fn from(failure: VoteFailure) -> Self {
        match failure {
            VoteFailure::Rejected(promised) => Self::Rejected(promised),
            VoteFailure::Outdated => Self::Outdated,
            VoteFailure::NotReady => Self::NotReady,
            VoteFailure::Write(failure) => failure.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use ring::StoreId;
    use ring::register::{Generation, Version};
    use ring::serial::Progress;
    use ring::serial::transaction::Fate;
    use schema::TableEpoch;
    use serde::de::DeserializeOwned;
    use uuid::Uuid;

    use super::*;
    use crate::serial::{SerialError, SerialOutcome};

    fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T, golden: &[&[u8]]) {
        assert_eq!(encode(value), golden.concat(), "{value:?}");
        assert_eq!(&postcard::from_bytes::<T>(&golden.concat()).unwrap(), value);
    }

    #[test]
    fn the_encodings_are_stable() {
        let ballot = Ballot { since: 1, counter: 2, host: HostId(Uuid::nil()), store: StoreId(3) };
        let encoded = &[&[1, 2, 16][..], &[0; 16], &[3]].concat();
        let group = GroupId::new(TableEpoch { table: 4, epoch: 5 }, 6);
        let membership = postcard::from_bytes(&[7, 8]).unwrap();
        let message =
            Message { group, membership, sent_us: 1, request: Request::Commit("r".into()) };
        check(&message, &[b"\x04\x05\x06\x07\x08\x02\x02\x01r"]);
        check(&Request::Vote(Vote::Prepare(ballot)), &[&[0, 0], encoded]);
        check(&Vote::Release(ballot, Progress::default()), &[&[3], encoded, &[0, 0]]);
        check(
            &Request::Read { ballot, rows: vec![("k".into(), None)] },
            &[&[1], encoded, b"\x01\x01k\0"],
        );
        check(&[Reply::Promise(GroupState::default()), Reply::Done], &[&[0, 0, 0, 0, 4]]);
        check(&[Failure::Outdated, Failure::Uncertain], &[&[1, 7]]);
        let action = ForwardedAction::Read(Selection::Rows(Vec::new()));
        check(&Forwarded { key: "k".into(), sent_us: 1, action }, &[b"\x01k\x02\x01\0\0"]);
        let [origin, proposer] = [0, u128::MAX].map(|id| HostId(Uuid::from_u128(id)));
        let relayed = ForwardedAction::Relayed { origin, proposer, action: "a".into() };
        check(&relayed, &[&[2, 16], &[0; 16], &[16], &[255; 16], b"\x01a"]);
        check(&GroupList { has_lost_data: true, groups: vec![group] }, &[&[1, 1, 4, 5, 6]]);
        check(&SerialOutcome::Read { rows: Vec::new(), resume_after: None }, &[&[2, 0, 0]]);
        check(&[SerialError::Timeout, SerialError::NoResponse { required: 2 }], &[&[3, 10, 2]]);
    }

    #[test]
    fn the_encodings_of_transactions_are_stable() {
        let partitions = vec!["p".into()];
        let transaction = ForwardedAction::Transaction { request: "q".into(), partitions };
        check(&transaction, &[b"\x03\x01q\x01\x01p"]);
        let known_in = Version { generation: Generation::FIRST, epoch: 9 };
        let owner = LockOwner { transaction: "t".into(), known_in };
        let encoded = encode(&owner);
        let lock = ForwardedAction::Lock { request: "q".into(), owner, claim: Claim::Test };
        check(&lock, &[b"\x04\x01q", &encoded, &[2]]);
        let unlock = Unlock { transaction: "t".into(), rows: "r".into(), level: None };
        check(&ForwardedAction::Unlock(unlock), &[b"\x05\x01t\x01r\0"]);
        check(&ForwardedAction::Ask("p".into()), &[b"\x06\x01p"]);
        let outcomes = [
            SerialOutcome::Tested { failed: [4].into() },
            SerialOutcome::Aborted { partition: 1, cause: SerialError::Conflict },
            SerialOutcome::Locked { rows: "r".into(), warnings: Vec::new() },
            SerialOutcome::Busy,
            SerialOutcome::Fate(Fate::Committed("r".into())),
        ];
        check(&outcomes, &[&[3, 1, 4], &[4, 1, 13], b"\x05\x01r\0", &[6], b"\x07\x01\x01r"]);
    }
}
