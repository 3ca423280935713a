//! Starts terms, and keeps the current term of each group for later statements.
//!
//! ```text
//! Prepare here, fsync ─> Prepare at a quorum ─> finish its proposals ─> Establish at a quorum
//! ```
//!
//! Invariant: a term ends at its first failure. So a term never evaluates a statement while one of
//! its earlier proposals for the same key is unfinished.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use ring::serial::transaction::Holds;
use ring::serial::{Ballot, Progress, Voters, recover};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use super::Serial;
use super::group::Group;
use super::message::{Failure, Reply, Request};
use super::propose::{IN_FLIGHT_MAX, Purpose};
use super::transaction::Held;
use crate::coord::Hosts;
use crate::faults::plant;
use crate::replica::{GroupId, GroupState, Vote};

/// A preempted proposer waits at least this long, so that the other one can make progress.
const BACKOFF_MIN: Duration = Duration::from_millis(20);

/// The random part of that wait.
const BACKOFF_JITTER: Duration = Duration::from_millis(180);

/// This node's use of one ballot in one group.
pub(super) struct Term {
    pub(super) group: Group,
    pub(super) voters: Voters,
    pub(super) ballot: Ballot,
    /// Limits the proposals in flight.
    pub(super) window: Semaphore,
    /// Whether acceptors may still store a proposal that a quorum has committed.
    pub(super) needs_release: AtomicBool,
    pub(super) progress: Mutex<Progress>,
    /// The locks and decisions of transactions. Lock this before `progress`.
    pub(super) holds: Mutex<Holds<Bytes, Held>>,
    /// The other replicas of the quorum that responded first to the last request.
    pub(super) responders: Mutex<Hosts>,
    is_ended: AtomicBool,
}

/// Why a step of a term failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TermError {
    /// This node's acceptor refused, and nothing was proposed.
    Local(Failure),
    /// Too few other acceptors confirmed, and nothing was proposed.
    NoQuorum(Failure),
    /// A proposal may be stored, and a later term may finish it.
    InDoubt(Failure),
}

/// The terms of this node, by group.
#[derive(Default)]
pub(super) struct Terms(Mutex<BTreeMap<GroupId, Arc<Slot>>>);

#[derive(Default)]
struct Slot {
    /// Locked while a term starts, so that the keys of a group share one attempt.
    term: tokio::sync::Mutex<Option<Arc<Term>>>,
    /// The ballot that has ended or prevented the last term.
    rival: Mutex<Option<Ballot>>,
}

impl Term {
    pub(super) fn is_ended(&self) -> bool {
        self.is_ended.load(Ordering::Acquire)
    }

    /// Returns whether the term had not ended before.
    pub(super) fn end(&self) -> bool {
        !self.is_ended.swap(true, Ordering::AcqRel)
    }
}

impl TermError {
    pub(super) fn cause(self) -> Failure {
        let (Self::Local(cause) | Self::NoQuorum(cause) | Self::InDoubt(cause)) = self;
        cause
    }
}

impl Terms {
    /// Drops the slots of the groups that `keep` rejects.
    pub(super) fn retain(&self, keep: impl Fn(GroupId) -> bool) {
        self.0.lock().retain(|id, _| keep(*id));
    }

    /// Returns the last term of each group in which none is starting.
    pub(super) fn all(&self) -> Vec<Arc<Term>> {
        self.0.lock().values().filter_map(|slot| slot.term.try_lock().ok()?.clone()).collect()
    }

    fn slot(&self, id: GroupId) -> Arc<Slot> {
        Arc::clone(self.0.lock().entry(id).or_default())
    }
}

impl Serial {
    /// Returns this node's established term in a group, and starts one if necessary.
    /// It waits for the attempts of other keys only until `deadline`.
    pub(super) async fn term(
        self: &Arc<Self>,
        group: &Group,
        deadline: Instant,
    ) -> Result<Arc<Term>, TermError> {
        let slot = self.terms.slot(group.id);
        let current = timeout_at(deadline, slot.term.lock()).await;
        let mut current = current.map_err(|_| TermError::NoQuorum(Failure::Uncertain))?;
        let is_usable = |it: &&Arc<Term>| !it.is_ended() && it.group.membership == group.membership;
        if let Some(term) = current.as_ref().filter(is_usable) {
            return Ok(Arc::clone(term));
        }
        if self.leaves_proposing_to_others(group) {
            return Err(TermError::Local(Failure::NoSpace));
        }
        let term = Arc::new(Box::pin(self.start_term(&slot, group, group.voters())).await?);
        Ok(Arc::clone(current.insert(term)))
    }

    /// Establishes a term without a statement. Afterwards a quorum of `voters` has the rows of
    /// every chosen proposal or holds it, and no other earlier proposal can be chosen.
    pub(super) async fn recover_group(
        self: &Arc<Self>,
        group: &Group,
        voters: Voters,
    ) -> Result<(), TermError> {
        let slot = self.terms.slot(group.id);
        let mut current = slot.term.lock().await;
        *current = None;
        let term = Arc::new(self.start_term(&slot, group, voters).await?);
        // Only the terms in the slots have their locks and decisions recovered.
        if term.holds.lock().values().len() > 0 && term.voters == group.voters() {
            *current = Some(Arc::clone(&term));
        }
        drop(current);
        self.release(&term).await;
        Ok(())
    }

    /// Ends a term after a failure. A term that is only full goes on, so that its locks can end.
    pub(super) fn end_term(&self, term: &Term, error: TermError) {
        if error.cause() != Failure::TooManyHolds
            && term.end()
            && let Failure::Rejected(ballot) = error.cause()
        {
            self.counters.preempted.increment();
            let slot = self.terms.slot(term.group.id);
            let mut rival = slot.rival.lock();
            *rival = (*rival).max(Some(ballot));
        }
    }

    /// Whether this node's disk is nearly full, and a later replica can propose instead. A term of
    /// this node would preempt that replica, and end at its first write.
    fn leaves_proposing_to_others(&self, group: &Group) -> bool {
        let me = self.cluster.me();
        let mut later = group.proposers().iter().skip_while(|host| **host != me).skip(1);
        self.replica.engine().room().is_err() && later.any(|it| self.is_reachable(*it))
    }

    async fn start_term(
        self: &Arc<Self>,
        slot: &Slot,
        group: &Group,
        voters: Voters,
    ) -> Result<Term, TermError> {
        let replica = &self.replica;
        let host = self.cluster.me();
        let rival = slot.rival.lock().take();
        // Two live proposers would otherwise preempt each other forever.
        if rival.is_some_and(|rival| rival.host != host && self.is_reachable(rival.host)) {
            sleep(BACKOFF_MIN + self.random.up_to(BACKOFF_JITTER)).await;
        }
        let promised = replica.group_state(group.id).and_then(|state| state.promised());
        let seen = promised.max(rival);
        let counter = seen.map_or(0, |seen| seen.counter).saturating_add(1);
        // A forced reform of the cluster can lower the metadata epoch.
        let since = group.membership.since.max(seen.map_or(0, |seen| seen.since));
        let store = replica.store_identity().store;
        let term = Term {
            group: group.clone(),
            voters,
            ballot: Ballot { since, counter, host, store },
            window: Semaphore::new(IN_FLIGHT_MAX as usize),
            needs_release: AtomicBool::new(false),
            progress: Mutex::default(),
            holds: Mutex::default(),
            responders: Mutex::default(),
            is_ended: AtomicBool::new(false),
        };
        if let Err(error) = self.establish(&term).await {
            tracing::debug!(group = ?group.id, counter, ?error, "could not establish a Paxos term");
            self.end_term(&term, error);
            // The proposals in doubt belong to earlier statements.
            return Err(match error {
                TermError::InDoubt(cause) => TermError::NoQuorum(cause),
                error => error,
            });
        }
        tracing::debug!(group = ?group.id, counter, "established a Paxos term");
        self.counters.terms.increment();
        Ok(term)
    }

    async fn establish(self: &Arc<Self>, term: &Term) -> Result<(), TermError> {
        let mut found = recover(self.prepare(term).await?);
        plant!(self.faults, ForgetProposals, found.clear());
        // Any of these proposals may have been chosen, so they precede all new statements.
        try_join_all(found.into_iter().map(async |proposal| {
            self.propose(term, proposal.key, proposal.value, Purpose::Recovery).await?;
            self.counters.recovered.increment();
            Ok::<(), TermError>(())
        }))
        .await?;
        let establish = Request::Vote(Vote::Establish(term.ballot));
        self.ask_here(&term.group, establish.clone()).await.map_err(TermError::Local)?;
        self.ask_quorum(term, &establish).await.map(drop)
    }

    /// Returns the promises of a quorum. This node's own promise is on disk first, so that it never
    /// uses the ballot again.
    async fn prepare(self: &Arc<Self>, term: &Term) -> Result<Vec<GroupState>, TermError> {
        let prepare = Request::Vote(Vote::Prepare(term.ballot));
        let own = self.ask_here(&term.group, prepare.clone()).await.map_err(TermError::Local)?;
        let mut replies = self.ask_quorum(term, &prepare).await?;
        replies.push((term.ballot.host, own));
        // A store that does not vote may have proposals from before its rows were purged.
        let counted = replies.into_iter().filter(|(host, _)| term.voters.contains(*host));
        counted
            .map(|(_, reply)| match reply {
                Reply::Promise(state) => Ok(state),
                _ => Err(TermError::NoQuorum(Failure::Damaged)),
            })
            .collect()
    }
}
