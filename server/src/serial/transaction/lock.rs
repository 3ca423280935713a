//! Locks and unlocks one CQL partition, on its proposer and in its queue.
//!
//! Invariant: while a term holds the lock of a key, it evaluates no statement on that key.

use std::sync::Arc;

use bytes::Bytes;
use plan::{DecideError, FoundRows};
use ring::serial::transaction::Claim;
use schema::RowKey;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use types::Consistency;

use crate::coord::Hosts;
use crate::faults::plant;
use crate::peer::RowList;
use crate::replica::{Hold, ProposedRows};
use crate::serial::group::Group;
use crate::serial::propose::{Commits, Purpose};
use crate::serial::queue::{Action, Answer, Statement, Waiting};
use crate::serial::term::{Term, TermError};
use crate::serial::{Serial, SerialError, SerialOutcome};

/// Ends the lock of a transaction. It can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::serial) struct Unlock {
    /// The key of the transaction's decision.
    pub(in crate::serial) transaction: Bytes,
    /// The rows to write, as a [`RowList`]. There are none if the transaction has not committed.
    pub(in crate::serial) rows: Bytes,
    /// The consistency level of a client that waits for these rows.
    pub(in crate::serial) level: Option<Consistency>,
}

impl Serial {
    /// Whether a statement must wait, because its key is locked.
    pub(in crate::serial) fn must_wait(&self, term: &Term, statement: &Statement) -> bool {
        let mut is_locked = term.holds.lock().get(statement.key.as_bytes()).is_some();
        let action = &statement.action;
        plant!(self.faults, WriteIgnoresLock, is_locked &= !matches!(action, Action::Write(_)));
        plant!(self.faults, ReadIgnoresLock, is_locked &= !matches!(action, Action::Read(_)));
        is_locked
    }

    /// Evaluates a transaction's statements on the rows that were read, and locks their partition
    /// if the conditions hold. After an error, nothing is locked.
    pub(in crate::serial) async fn lock(
        self: &Arc<Self>,
        group: &Group,
        term: &Term,
        waiting: &Waiting,
        mut found: FoundRows,
        differing: &[Bytes],
    ) -> Result<Answer, TermError> {
        // Whatever the outcome is, it depends on these rows.
        if !differing.is_empty() {
            self.repair(term, differing, &found).await?;
        }
        let Statement { key, action: Action::Lock { owner, .. }, .. } = &waiting.statement else {
            unreachable!("the caller has checked the action");
        };
        if !waiting.claim(self.clock.now()) {
            return Ok(Err(SerialError::Timeout));
        }
        let outcome = self.evaluate_lock(group, &waiting.statement, &mut found);
        if let Ok(SerialOutcome::Locked { rows, .. }) = &outcome {
            let mut is_needed = true;
            plant!(self.faults, NoLockForCondition, is_needed = !rows.is_empty());
            plant!(self.faults, LockShowsRows, {
                let commit = crate::serial::message::Request::Commit(rows.clone());
                let _ = self.ask_here(group, commit).await;
            });
            let lock = ProposedRows::holding(&Hold::Lock(owner.clone()), self.clock.wall_us());
            if is_needed {
                match self.propose(term, key.as_bytes().clone(), lock, Purpose::New).await {
                    Ok(_) => {}
                    // The next term may find this lock, and a second evaluation would wait for it.
                    Err(error @ TermError::InDoubt(_)) => {
                        self.end_term(term, error);
                        return Ok(Err(SerialError::Unknown { required: group.quorum() }));
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(outcome.map(|outcome| (outcome, None)))
    }

    /// Replaces a transaction's lock by its rows. If the lock is gone, a quorum has these rows.
    pub(in crate::serial) async fn unlock(
        self: &Arc<Self>,
        term: &Term,
        key: &RowKey,
        unlock: &Unlock,
    ) -> Result<Answer, TermError> {
        let is_own = |hold: &Hold| {
            plant!(self.faults, UnlockUnchecked, return true);
            matches!(hold, Hold::Lock(owner) if owner.transaction == unlock.transaction)
        };
        let key = key.as_bytes();
        let own = term.holds.lock().get(key).filter(|held| is_own(&held.hold)).cloned();
        let done = SerialOutcome::Applied { warnings: Vec::new() };
        let commits = if let Some(lock) = own {
            // The rows are as old as the lock, and delay a purge as it did.
            let value = ProposedRows { created_us: lock.created_us, rows: unlock.rows.clone() };
            self.propose(term, key.clone(), value, Purpose::Unlock).await?
        } else {
            plant!(self.faults, UnlockUnconfirmed, return Ok(Ok((done, None))));
            // A later term may hold the lock.
            self.confirm(term).await?;
            some_quorum(term)
        };
        Ok(Ok((done, Some(commits))))
    }

    fn evaluate_lock(
        &self,
        group: &Group,
        statement: &Statement,
        found: &mut FoundRows,
    ) -> Result<SerialOutcome, SerialError> {
        let Action::Lock { plan, claim, .. } = &statement.action else {
            unreachable!("the caller has checked the action");
        };
        let mut now_us = plan::expiry_clock_us(self.clock.wall_us());
        if *claim != Claim::Test {
            match self.decide(group, plan, found, &mut 0)? {
                SerialOutcome::Applied { warnings } => {
                    let rows = RowList::from_iter(found.written()).into_body();
                    self.check_transaction_size(rows.len())?;
                    return Ok(SerialOutcome::Locked { rows, warnings });
                }
                SerialOutcome::NotApplied { now_us: evaluated_us, .. } => now_us = evaluated_us,
                _ => unreachable!("a statement is applied or not"),
            }
        }
        let failed = plan.failed_statements(found, now_us).map_err(DecideError::Plan)?;
        Ok(SerialOutcome::Tested { failed })
    }
}

/// Stands for the commits of rows that an unknown quorum has. In one data center, all quorums meet
/// the same levels. In several, no level is certain.
fn some_quorum(term: &Term) -> Commits {
    let snapshot = &term.group.snapshot;
    let datacenter = |host| snapshot.member(host).map(|member| &member.datacenter);
    let me = term.ballot.host;
    let mut hosts = Hosts::new();
    if term.group.replicas().iter().all(|host| datacenter(*host) == datacenter(me)) {
        hosts.extend(term.responders.lock().iter().copied().filter(|host| *host != me));
        hosts.push(me);
    }
    watch::channel(hosts).1
}
