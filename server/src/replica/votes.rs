//! Stores the Paxos state of conditional statements: one record per table epoch and ring partition.
//!
//! ```text
//! local: "serial/" table u32, table epoch u32, ring partition u16 -> version 1 (u8), acceptor, crc32
//! ```
//!
//! The acceptor is a [`ring::serial::Acceptor`] in the postcard encoding. It contains the proposals
//! in flight, whose number and size the proposer limits.
//!
//! Invariant: a proposal is stored outside the rows until it is chosen. No vote is reported before
//! its fsync.

mod cache;
mod hold;

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use repair::changes::Cause;
use ring::StoreId;
use ring::serial::{Acceptor, Ballot, Progress, Proposal, Rejected};
use schema::{KeyRange, Order, TableEpoch};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

pub(super) use self::cache::GroupCache;
pub use self::hold::{DecidedRows, Hold, LockOwner, StoredHold};
use super::faults::Rule;
use super::{Apply, Replica, WriteFailure};
use crate::faults::plant;
use crate::row_list::RowList;
use crate::store::commit::{CommitError, Listener, Mutation, Route, WriteTxn};
use crate::store::engine::{EngineError, Family};

const PREFIX: &[u8] = b"serial/";
const VERSION: u8 = 1;

/// The approximate size of a record without proposals.
const RECORD_BYTES: usize = 128;

/// A proposal delays purges once it is this old. A younger one was made after every replica had
/// the tombstones that are old enough to purge, and a busy ring partition always has one.
const PURGE_DELAY_AGE_US: i64 = 1_000_000;

/// One ring partition of one table epoch. Its replicas run one instance of Multi-Paxos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupId {
    table: u32,
    table_epoch: u32,
    /// The number of the ring partition.
    pub partition: u16,
}

/// The value of a proposal. Its key is the prefix of the CQL partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposedRows {
    /// When the rows were first proposed, by the proposer's wall clock, in microseconds.
    pub created_us: i64,
    /// The keys and rows, as a [`RowList`], or else a [`Hold`].
    pub rows: Bytes,
}

/// The state of this replica in one group.
pub type GroupState = Acceptor<Bytes, ProposedRows>;

/// A change of a [`GroupState`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Vote {
    /// Promises a ballot.
    Prepare(Ballot),
    /// Records that a term is established.
    Establish(Ballot),
    /// Accepts a proposal.
    Accept {
        /// The proposal.
        proposal: Proposal<Bytes, ProposedRows>,
        /// Whether its term is established. It is false for a proposal that finishes an earlier
        /// one, and may therefore use the disk's reserve: one that is recovered, or ends a lock.
        is_established: bool,
        /// The earlier proposals of the term that can be discarded.
        progress: Progress,
        /// Whether this vote chooses the proposal, so that its rows are merged in the same batch.
        commits: bool,
    },
    /// Discards the proposals of a term that a quorum has committed.
    Release(Ballot, Progress),
}

/// Why a replica did not vote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VoteFailure {
    /// It has promised this ballot.
    Rejected(Ballot),
    /// The request was made for other replicas or stores.
    Outdated,
    /// The store is not confirmed since its start, or the node is leaving.
    NotReady,
    /// The record or the rows could not be written.
    Write(WriteFailure),
}

/// The state after a vote.
type VoteOutcome = Result<Arc<GroupState>, VoteFailure>;

impl GroupId {
    /// Names the group of a ring partition of a table epoch.
    pub fn new(table_epoch: TableEpoch, partition: u16) -> Self {
        Self { table: table_epoch.table, table_epoch: table_epoch.epoch, partition }
    }

    /// The table epoch.
    pub fn table_epoch(self) -> TableEpoch {
        TableEpoch { table: self.table, epoch: self.table_epoch }
    }

    fn key(self) -> Vec<u8> {
        let mut key = Vec::with_capacity(PREFIX.len() + 10);
        key.put_slice(PREFIX);
        key.put_u32(self.table);
        key.put_u32(self.table_epoch);
        key.put_u16(self.partition);
        key
    }

    fn of_key(key: &[u8]) -> Option<Self> {
        let mut rest = key.strip_prefix(PREFIX).filter(|rest| rest.len() == 10)?;
        Some(Self { table: rest.get_u32(), table_epoch: rest.get_u32(), partition: rest.get_u16() })
    }
}

impl Replica {
    /// Executes a vote, and returns the resulting state after the fsync.
    ///
    /// `is_current` runs in the commit loop with the store id, and tells whether the request was
    /// made for the current replicas. An earlier check could be overtaken by a move.
    ///
    /// # Errors
    /// [`VoteFailure`].
    pub async fn vote(
        &self,
        group: GroupId,
        vote: Vote,
        is_current: impl FnOnce(StoreId) -> bool + Send + 'static,
    ) -> VoteOutcome {
        let apply = match &vote {
            Vote::Accept { proposal, .. } if !proposal.value.is_held() => {
                let rows = RowList::read(proposal.value.rows.clone()).ok_or(WriteFailure::Damaged);
                rows.and_then(|rows| self.to_apply(rows, Cause::Write, &[]))
                    .map_err(VoteFailure::Write)?
            }
            _ => None,
        };
        let mut replaces_damage = self.has_lost_data();
        plant!(self.faults, ForgetDamagedVotes, replaces_damage = true);
        let (sender, receiver) = oneshot::channel();
        let cache = self.group_cache.clone();
        let voting =
            Voting { group, cache: cache.clone(), vote, apply, is_current, replaces_damage };
        let mut voted = Voted { group, cache, sender: Some(sender), is_early: false };
        plant!(self.faults, AcceptBeforeFsync, voted.is_early = true);
        self.commits.submit_with_callback(Route::ORDERED, voting, voted);
        receiver.await.unwrap_or(Err(VoteFailure::Write(WriteFailure::Store)))
    }

    /// Returns the ballot of a group's established term, if no higher one was promised. It may also
    /// return `None` for a term that is current.
    pub fn current_term(&self, group: GroupId) -> Option<Ballot> {
        self.group_cache.current_term(group)
    }

    /// Reads the committed state of a group. Returns `None` if it is unreadable.
    pub fn group_state(&self, group: GroupId) -> Option<GroupState> {
        decode(self.engine.get(Family::Local, &group.key()).ok()?.as_deref())
    }

    /// Whether the group may have an old proposal, whose recovery could bring back a deleted row.
    pub fn has_old_proposal(&self, group: GroupId, now_us: i64) -> bool {
        let is_old =
            |rows: &ProposedRows| now_us.saturating_sub(rows.created_us) >= PURGE_DELAY_AGE_US;
        self.group_state(group)
            .is_none_or(|state| state.proposals().iter().any(|proposal| is_old(&proposal.value)))
    }

    /// Calls `visit` for each group that has a record, with its state if that is readable.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn visit_groups(
        &self,
        mut visit: impl FnMut(GroupId, Option<GroupState>),
    ) -> Result<(), EngineError> {
        let range = KeyRange::prefix(PREFIX);
        self.engine.scan(Family::Local, &range, Order::Forward, &mut |key, value| {
            if let Some(group) = GroupId::of_key(key) {
                visit(group, decode(Some(value)));
            }
            ControlFlow::Continue(())
        })
    }

    /// Lists the groups that have a record, including those of the votes that are queued now.
    /// Returns `None` if the store fails.
    pub async fn groups(&self) -> Option<Vec<GroupId>> {
        self.forget_groups(Vec::new(), |_| false).await.ok()?;
        let mut groups = Vec::new();
        self.visit_groups(|group, _| groups.push(group)).ok()?;
        Some(groups)
    }

    /// Deletes the records of those `groups` that are still obsolete when the commit loop runs.
    ///
    /// # Errors
    /// [`CommitError`].
    pub async fn forget_groups(
        &self,
        groups: Vec<GroupId>,
        is_obsolete: impl Fn(GroupId) -> bool + Send + 'static,
    ) -> Result<(), CommitError> {
        self.commits.commit(Forget { groups, cache: self.group_cache.clone(), is_obsolete }).await
    }
}

struct Voting<F> {
    group: GroupId,
    cache: GroupCache,
    vote: Vote,
    /// The rows of a proposal.
    apply: Option<Apply<Rule>>,
    is_current: F,
    /// Whether an unreadable record counts as empty. That is so while the store recovers from a
    /// loss, because its votes do not count until then.
    replaces_damage: bool,
}

impl<F: FnOnce(StoreId) -> bool + Send + 'static> Mutation for Voting<F> {
    type Answer = VoteOutcome;

    fn size(&self) -> usize {
        let Vote::Accept { proposal, .. } = &self.vote else { return RECORD_BYTES };
        let applied = self.apply.as_ref().map(|apply| 2 * apply.size());
        RECORD_BYTES + applied.unwrap_or(proposal.value.rows.len())
    }

    fn may_use_reserve(&self) -> bool {
        // An unfinished recovery would block the deletes that free the disk.
        let is_new = matches!(self.vote, Vote::Accept { is_established: true, .. });
        !is_new || self.apply.as_ref().is_some_and(Mutation::may_use_reserve)
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        if !txn.is_confirmed() || !txn.is_open() {
            return Err(VoteFailure::NotReady);
        }
        if !(self.is_current)(txn.store()) {
            return Err(VoteFailure::Outdated);
        }
        let read = || decode(txn.get(Family::Local, &self.group.key()).ok()?.as_deref());
        let stored = self.cache.state(self.group).or_else(|| read().map(Arc::new));
        let mut state = match stored.as_deref() {
            Some(stored) => stored.clone(),
            None if self.replaces_damage => GroupState::default(),
            None => return Err(VoteFailure::Write(WriteFailure::Damaged)),
        };
        let mut cancels = true;
        plant!(txn.faults, KeepOldProposals, cancels = false);
        match self.vote {
            Vote::Prepare(ballot) => state.prepare(ballot)?,
            Vote::Establish(ballot) => state.admit(ballot, cancels)?,
            Vote::Release(ballot, progress) => state.release(ballot, &progress),
            Vote::Accept { proposal, is_established, progress, commits } => {
                state.release(proposal.ballot, &progress);
                state.accept(proposal, is_established && cancels)?;
                if let Some(apply) = self.apply
                    && commits
                {
                    apply.run(txn).map_err(VoteFailure::Write)?;
                }
            }
        }
        let state = Arc::new(state);
        if state.promised().is_some() {
            if stored.as_ref() != Some(&state) {
                txn.put(Family::Local, self.group.key(), encode(&state));
            }
            plant!(txn.faults, KeepStaleVotes, {
                if !state.proposals().is_empty() {
                    return Ok(state);
                }
            });
            self.cache.note_pending(self.group, &state);
        }
        Ok(state)
    }
}

/// Reports the outcome of a vote.
struct Voted {
    group: GroupId,
    cache: GroupCache,
    sender: Option<oneshot::Sender<VoteOutcome>>,
    /// Fault injection: reports before the fsync.
    is_early: bool,
}

impl Listener<VoteOutcome> for Voted {
    fn before_sync(&mut self, answer: &VoteOutcome) -> bool {
        let sender = self.sender.take_if(|_| self.is_early);
        sender.is_some_and(|sender| sender.send(answer.clone()).is_ok())
    }

    fn on_complete(self, outcome: Result<VoteOutcome, CommitError>) {
        match &outcome {
            Ok(Ok(state)) => self.cache.note_synced(self.group, state),
            Ok(Err(_)) => {}
            // The disk may lack the cached state.
            Err(_) => self.cache.forget(self.group),
        }
        if let Some(sender) = self.sender {
            // The proposer may have stopped waiting.
            let _ =
                sender.send(outcome.unwrap_or_else(|error| Err(VoteFailure::Write(error.into()))));
        }
    }
}

struct Forget<F> {
    groups: Vec<GroupId>,
    cache: GroupCache,
    is_obsolete: F,
}

impl<F: Fn(GroupId) -> bool + Send + 'static> Mutation for Forget<F> {
    type Answer = ();

    fn size(&self) -> usize {
        self.groups.len() * (PREFIX.len() + 10)
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        for group in self.groups.into_iter().filter(|group| (self.is_obsolete)(*group)) {
            self.cache.forget(group);
            txn.delete(Family::Local, group.key());
        }
    }
}

impl From<Rejected> for VoteFailure {
    fn from(Rejected(promised): Rejected) -> Self {
        Self::Rejected(promised)
    }
}

fn encode(state: &GroupState) -> Vec<u8> {
    let proposals = state
        .proposals()
        .iter()
        .map(|proposal| RECORD_BYTES + proposal.key.len() + proposal.value.rows.len());
    let mut record = Vec::with_capacity(RECORD_BYTES + proposals.sum::<usize>());
    record.push(VERSION);
    let record = postcard::to_extend(state, record);
    let mut record = record.expect("serializing to memory cannot fail");
    repair::seal(&mut record);
    record
}

/// Decodes a record. A missing record is the initial state, and a damaged one gives `None`.
fn decode(record: Option<&[u8]>) -> Option<GroupState> {
    let Some(record) = record else { return Some(GroupState::default()) };
    let state = repair::unseal(record).ok()?.strip_prefix(&[VERSION])?;
    postcard::from_bytes(state).ok()
}

#[cfg(test)]
mod tests;
