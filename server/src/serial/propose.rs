//! Gets rows chosen and committed under a term.
//!
//! ```text
//! Accept here, fsync ─> Accept at the others ─> chosen ─> Commit ─> a quorum has the rows
//! ```
//!
//! An acceptor that is a quorum together with the proposer commits in the same batch as it accepts.
//! With three replicas, a proposal therefore takes one round trip and two fsyncs in sequence.
//!
//! Invariant: a proposal is on the proposer's disk before it is sent. It is released only when a
//! quorum has committed it. A held proposal has nothing to commit, and stays open.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use ring::HostId;
use ring::serial::Proposal;
use tokio::sync::watch;

use super::Serial;
use super::message::{Failure, Reply, Request};
use super::send::Call;
use super::term::{Term, TermError};
use super::transaction::Held;
use crate::coord::Hosts;
use crate::faults::plant;
use crate::peer::RowList;
use crate::replica::{ProposedRows, Vote};

/// The maximum number of proposals in flight per term. An acceptor stores them in one record.
pub(super) const IN_FLIGHT_MAX: u32 = 16;

/// A proposal counts towards [`IN_FLIGHT_MAX`] once for each this many bytes.
const WINDOW_UNIT_BYTES: usize = 16 << 10;

/// The replicas that have committed a proposal so far. The channel closes when no more will.
pub(super) type Commits = watch::Receiver<Hosts>;

/// Why a value is proposed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It is the result of statements, a lock or a decision.
    New,
    /// An earlier term may have chosen it.
    Recovery,
    /// It replaces a lock.
    Unlock,
}

/// The requests of one proposal, and their outcomes so far.
struct Round {
    calls: FuturesUnordered<Call>,
    accepted: Hosts,
    committed: Hosts,
    /// The most informative failure.
    cause: Failure,
}

impl Serial {
    /// Proposes the value of a key, and returns when a quorum has committed its rows or holds it.
    /// The caller must end the term after an error.
    pub(super) async fn propose(
        self: &Arc<Self>,
        term: &Term,
        key: Bytes,
        value: ProposedRows,
        purpose: Purpose,
    ) -> Result<Commits, TermError> {
        let units = u32::try_from(value.rows.len().div_ceil(WINDOW_UNIT_BYTES));
        let units = units.unwrap_or(u32::MAX).clamp(1, IN_FLIGHT_MAX);
        let _permit = term.window.acquire_many(units).await.expect("the window is never closed");
        // Another proposal may have failed while this one waited for the window.
        if term.is_ended() {
            return Err(TermError::NoQuorum(Failure::Outdated));
        }
        let is_held = value.is_held();
        let is_established = purpose == Purpose::New;
        if is_held && is_established {
            self.check_room(term, &value)?;
        }
        let (sequence, progress) = {
            let mut progress = term.progress.lock();
            (progress.begin(), progress.clone())
        };
        let me = term.ballot.host;
        let rows = if is_held { Bytes::new() } else { value.rows.clone() };
        let proposal = Proposal { ballot: term.ballot, sequence, key, value };
        let accept = |commits| {
            let proposal = proposal.clone();
            let progress = progress.clone();
            Request::Vote(Vote::Accept { proposal, is_established, progress, commits })
        };
        // If `host` and this node are a quorum, its acceptance chooses the value, so it can commit
        // at once.
        let chooses = |host| term.voters.is_quorum(&[me, host]);
        let mut commits_here = chooses(me);
        plant!(self.faults, ProposalInRow, commits_here = true);
        let own = accept(commits_here);
        let own = self.ask_here(&term.group, own).await.map_err(|failure| match failure {
            Failure::Uncertain => TermError::InDoubt(failure),
            failure => TermError::Local(failure),
        })?;
        let peers = self.peers(&term.group);
        let calls = peers.iter().map(|host| self.ask(&term.group, *host, accept(chooses(*host))));
        let mut round = Round::new(calls.collect());
        round.note(me, Ok(own));
        round.until(|it| term.voters.is_quorum(&it.accepted)).await?;
        if !rows.is_empty() {
            // The value is chosen. The acceptors that could not know that need a commit.
            for host in peers.into_iter().chain([me]).filter(|host| !chooses(*host)) {
                // Only a vote may use the disk's reserve, without which the group could be blocked.
                let commit =
                    if is_established { Request::Commit(rows.clone()) } else { accept(true) };
                round.calls.push(self.ask(&term.group, host, commit));
            }
            let is_committed = |round: &Round| {
                plant!(self.faults, RowsAtOne, {
                    if purpose == Purpose::Unlock {
                        return !round.committed.is_empty();
                    }
                });
                plant!(self.faults, AnswerBeforeCommit, return true);
                // A recovering store does not count yet, but must have the rows before it does.
                let has_own = term.voters.contains(me) || round.committed.contains(&me);
                term.voters.is_quorum(&round.committed) && has_own
            };
            round.until(is_committed).await?;
            // These replicas have the rows, so the next read will not find them behind.
            term.responders.lock().clone_from(&round.committed);
        }
        self.note_chosen(term, proposal, purpose).await;
        let (sender, commits) = watch::channel(round.committed.clone());
        if rows.is_empty() {
            return Ok(commits);
        }
        let replicas = term.group.replicas().into();
        self.runtime.spawn(Arc::clone(self).finish_round(round, sender, replicas, rows));
        Ok(commits)
    }

    /// Records a proposal that needs no further votes or commits.
    async fn note_chosen(
        &self,
        term: &Term,
        Proposal { key, sequence, value, .. }: Proposal<Bytes, ProposedRows>,
        purpose: Purpose,
    ) {
        let mut held = Held::of(&value, purpose, self.clock.now());
        // The decision has brought the rows of an unlock into the backups.
        if purpose != Purpose::Unlock {
            self.join_backups(&term.group, &value, held.as_ref()).await;
        }
        plant!(self.faults, TermDropsHeld, held = held.filter(|_| purpose != Purpose::Recovery));
        let mut holds = term.holds.lock();
        let mut progress = term.progress.lock();
        if let Some(held) = held {
            holds.hold(key, sequence, held, &mut progress);
        } else {
            holds.release(&key, &mut progress);
            progress.finish(sequence);
            term.needs_release.store(true, Ordering::Release);
        }
    }

    /// Tells the acceptors to discard the term's committed proposals, if they may have any.
    pub(super) async fn release(self: &Arc<Self>, term: &Term) {
        if term.needs_release.swap(false, Ordering::AcqRel) {
            let release = Request::Vote(Vote::Release(term.ballot, term.progress.lock().clone()));
            let hosts = self.peers(&term.group).into_iter().chain([term.ballot.host]);
            // An acceptor that misses this recovers the proposals later, which changes nothing.
            join_all(hosts.map(|host| self.ask(&term.group, host, release.clone()))).await;
        }
    }

    /// Waits for the remaining commits, and stores hints for the replicas that have missed theirs.
    async fn finish_round(
        self: Arc<Self>,
        mut round: Round,
        sender: watch::Sender<Hosts>,
        mut missed: Hosts,
        rows: Bytes,
    ) {
        while let Some((host, reply)) = round.calls.next().await {
            round.note(host, reply);
            sender.send_replace(round.committed.clone());
        }
        drop(sender);
        missed.retain(|host| !round.committed.contains(host));
        if missed.is_empty() {
            return;
        }
        let keys = RowList::read(rows).into_iter().flatten().map(|(key, _)| key).collect();
        // A hint only names a row, so this node must have that row.
        let is_kept = !missed.contains(&self.cluster.me())
            && self.replica.keep_hints(keys, &self.coordinator.hinted(&missed)).await.is_ok();
        if !is_kept {
            self.coordinator.counters.hints_forgone.increment();
        }
    }
}

impl Round {
    fn new(calls: FuturesUnordered<Call>) -> Self {
        Self { calls, accepted: Hosts::new(), committed: Hosts::new(), cause: Failure::Uncertain }
    }

    /// Collects replies until `is_done` holds.
    async fn until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<(), TermError> {
        while !is_done(self) {
            let (host, reply) = self.calls.next().await.ok_or(TermError::InDoubt(self.cause))?;
            self.note(host, reply);
        }
        Ok(())
    }

    fn note(&mut self, host: HostId, reply: Result<Reply, Failure>) {
        match reply {
            Ok(reply) => {
                self.accepted.push(host);
                self.committed.extend((reply == Reply::Committed).then_some(host));
            }
            Err(_) if matches!(self.cause, Failure::Rejected(_)) => {}
            Err(failure) => self.cause = failure,
        }
    }
}
