//! Ends the locks and the decisions that their leader has left behind.
//!
//! A lock never expires. Its proposer asks the proposer of the decision for the fate of the
//! transaction, and then unlocks with or without rows. The proposer of a decision writes its rows.
//!
//! An acceptor that has missed a release can bring back a lock or a decision that has ended. Its
//! recovery then merges rows again, or finds nothing to do.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use ring::serial::transaction::Fate;
use schema::RowKey;
use tokio::time::sleep;

use super::{HOLDS_MAX, Held, RECOVER_AFTER};
use crate::faults::plant;
use crate::replica::{Hold, LockOwner};
use crate::serial::execute::pause_or_refuse;
use crate::serial::message::Failure;
use crate::serial::queue::{Action, Statement};
use crate::serial::term::{Term, TermError};
use crate::serial::{Serial, SerialError, SerialOutcome};

impl Serial {
    /// Runs until the task is dropped.
    pub(in crate::serial) async fn keep_recovering_holds(self: &Arc<Self>) {
        loop {
            sleep(RECOVER_AFTER).await;
            let now = self.clock.now();
            let mut recoveries = Vec::new();
            for term in self.terms.all().into_iter().filter(|term| !term.is_ended()) {
                let holds = term.holds.lock();
                for (key, held) in holds.unattended().filter(|(_, held)| held.due <= now) {
                    recoveries.push(self.recover_hold(
                        Arc::clone(&term),
                        key.clone(),
                        held.clone(),
                    ));
                }
            }
            stream::iter(recoveries).buffer_unordered(HOLDS_MAX).count().await;
        }
    }

    /// Answers a question about the transaction with the statement's key, as its group's proposer.
    pub(in crate::serial) async fn tell_fate(
        self: &Arc<Self>,
        statement: &Statement,
        partition: &Bytes,
    ) -> Result<SerialOutcome, SerialError> {
        while self.clock.now() < statement.deadline {
            let group = self.group_as_proposer(&statement.key)?;
            let fate = match self.term(&group, statement.deadline).await {
                Ok(term) => {
                    let fate = self.fate_in(&term, statement.key.as_bytes(), partition).await;
                    fate.inspect_err(|error| self.end_term(&term, *error))
                }
                Err(error) => Err(error),
            };
            match fate {
                Ok(fate) => return Ok(SerialOutcome::Fate(fate)),
                Err(error) => pause_or_refuse(error).await?,
            }
        }
        Err(SerialError::Timeout)
    }

    async fn fate_in(
        self: &Arc<Self>,
        term: &Term,
        transaction: &Bytes,
        partition: &Bytes,
    ) -> Result<Fate<Bytes>, TermError> {
        // A later term may lead the transaction, or hold its decision.
        let mut needs_quorum = true;
        plant!(self.faults, AskUnconfirmed, needs_quorum = false);
        if needs_quorum {
            self.confirm(term).await?;
        }
        let mut fate = match term.holds.lock().fate(transaction) {
            Fate::Running => Fate::Running,
            Fate::Committed(held) => Fate::Committed(rows_in(held, partition)),
            Fate::Ended => Fate::Ended,
        };
        plant!(self.faults, CommitUnchecked, {
            if fate == Fate::Running {
                fate = Fate::Ended;
            }
        });
        // A leader whose decision is in doubt ends the term before it unlists the transaction.
        if term.is_ended() {
            return Err(TermError::NoQuorum(Failure::Outdated));
        }
        Ok(fate)
    }

    /// After a failure, the next round tries again.
    async fn recover_hold(self: &Arc<Self>, term: Arc<Term>, key: Bytes, held: Held) {
        let recovered = match &*held.hold {
            Hold::Decision { known_in, partitions } => {
                let owner = LockOwner { transaction: key, known_in: *known_in };
                self.finish(&term, &owner, partitions, None).await
            }
            Hold::Lock(owner) => self.recover_lock(&term, &key, owner).await,
        };
        match recovered {
            Ok(()) => self.counters.transactions_recovered.increment(),
            Err(error) => {
                tracing::debug!(group = ?term.group.id, %error, "a transaction stays open");
            }
        }
    }

    async fn recover_lock(
        self: &Arc<Self>,
        term: &Term,
        partition: &Bytes,
        owner: &LockOwner,
    ) -> Result<(), SerialError> {
        // If another term has ended the lock, this one would keep it forever.
        if let Err(error) = self.confirm(term).await {
            self.end_term(term, error);
            return Err(SerialError::Declined(error.cause()));
        }
        let rows = match self.ask_fate(owner, partition).await? {
            Fate::Running => return Err(SerialError::Conflict),
            Fate::Committed(rows) => rows,
            Fate::Ended => Bytes::new(),
        };
        self.send_unlock(partition, owner, rows, None).await
    }

    async fn ask_fate(
        self: &Arc<Self>,
        owner: &LockOwner,
        partition: &Bytes,
    ) -> Result<Fate<Bytes>, SerialError> {
        plant!(self.faults, LockExpires, return Ok(Fate::Ended));
        let damaged = || SerialError::Declined(Failure::Damaged);
        let key = RowKey::read(owner.transaction.clone()).map_err(|_| damaged())?;
        // A forced reform of the cluster can lose the decision groups, but keep the table.
        if self.has_ended(&key, owner.known_in) {
            return Ok(Fate::Ended);
        }
        let action = Action::Ask(partition.clone());
        let origin = self.cluster.me();
        let statement = Statement { key, action, origin, deadline: self.step_deadline() };
        match self.route(statement, &Bytes::new()).await? {
            SerialOutcome::Fate(fate) => Ok(fate),
            _ => Err(damaged()),
        }
    }
}

/// Returns the rows that a decision has for a partition.
fn rows_in(held: &Held, partition: &Bytes) -> Bytes {
    let Hold::Decision { partitions, .. } = &*held.hold else { return Bytes::new() };
    let decided = partitions.iter().find(|decided| decided.partition == partition);
    decided.map(|decided| decided.rows.clone()).unwrap_or_default()
}
