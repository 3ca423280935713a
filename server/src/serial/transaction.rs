//! Transactions across CQL partitions: two-phase commit among the Paxos groups of one keyspace.
//!
//! ```text
//! coordinator ─> leader ─┬─> lock, at each partition's proposer ─┬─> decide ─┬─> unlock ─┬─> answer
//!                        └─> lock ───────────────────────────────┘           └─> unlock ─┘
//! ```
//!
//! The *leader* is the proposer of the decision group that has the first statement's token.
//!
//! | file | purpose |
//! | --- | --- |
//! | `lead` | the leader's steps |
//! | `lock` | locks and unlocks, on the proposer of a partition |
//! | `recover` | ends the locks and decisions that their leader has left behind |
//!
//! The pure rules are in [`ring::serial::transaction`].
//!
//! Invariant: the rows of a transaction reach a replica only in the proposal that replaces its lock.

mod lead;
mod lock;
mod recover;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use plan::{TRANSACTION_BYTES_MAX, TransactionPlan};
use repair::logged::BatchId;
use schema::RowKey;
use tokio::time::Instant;

pub(super) use self::lock::Unlock;
use super::group::Group;
use super::message::Failure;
use super::propose::Purpose;
use super::queue::{Action, Statement};
use super::term::{Term, TermError};
use super::{Serial, SerialError, SerialOutcome};
use crate::faults::plant;
use crate::replica::{Hold, ProposedRows};

/// The maximum number of held proposals per group, beside those in flight. Each vote rewrites the
/// record that has them all.
const HOLDS_MAX: usize = 64;

/// Together they may have this many times the size of the largest transaction.
const HELD_TRANSACTIONS_MAX: usize = 4;

/// A lock or a decision is left to its leader for this long.
const RECOVER_AFTER: Duration = Duration::from_millis(500);

/// A lock or a decision that a term holds.
#[derive(Debug, Clone)]
pub(super) struct Held {
    hold: Arc<Hold>,
    /// See [`ProposedRows::created_us`].
    created_us: i64,
    bytes: usize,
    /// When its recovery begins.
    due: Instant,
}

impl Held {
    /// Returns `None` unless `value` is a held proposal.
    pub(super) fn of(value: &ProposedRows, purpose: Purpose, now: Instant) -> Option<Self> {
        let hold = Arc::new(value.hold()?);
        // Terms that keep changing must not postpone the recovery.
        let due = if purpose == Purpose::Recovery { now } else { now + RECOVER_AFTER };
        Some(Self { hold, created_us: value.created_us, bytes: value.rows.len(), due })
    }
}

impl Serial {
    /// Executes a client's transaction. `encoded` is the form in which another node can bind it
    /// again. The keyspace must have its decision groups.
    ///
    /// # Errors
    /// [`SerialError`].
    pub async fn transact(
        self: &Arc<Self>,
        plan: Arc<TransactionPlan>,
        encoded: Bytes,
    ) -> Result<SerialOutcome, SerialError> {
        let snapshot = self.cluster.snapshot().ok_or(SerialError::Declined(Failure::NotReady))?;
        let keyspace = snapshot.keyspaces.get(&plan.first().table().keyspace);
        let decisions = keyspace.and_then(|keyspace| keyspace.decisions.as_ref());
        let decisions = decisions.ok_or(SerialError::TableEnded)?;
        let token = plan.first().partition().row(&[]).token();
        let statement = Statement {
            key: RowKey::new(decisions.table_epoch(), token, &[], &[]),
            action: Action::Transaction(plan, encoded),
            origin: self.cluster.me(),
            deadline: self.step_deadline(),
        };
        self.route_for_client(statement, &Bytes::new()).await
    }

    /// Checks that a term can hold one more proposal.
    pub(super) fn check_room(&self, term: &Term, value: &ProposedRows) -> Result<(), TermError> {
        let holds = term.holds.lock();
        let bytes = holds.values().map(|held| held.bytes).sum::<usize>() + value.rows.len();
        let bytes_max = HELD_TRANSACTIONS_MAX * self.transaction_bytes_max();
        if holds.values().len() >= HOLDS_MAX || bytes > bytes_max {
            return Err(TermError::Local(Failure::TooManyHolds));
        }
        Ok(())
    }

    /// Adds the rows of a chosen proposal to the running backups, and waits while they are cut.
    /// Single statements take part too, because transactions build on their rows.
    pub(super) async fn join_backups(
        &self,
        group: &Group,
        value: &ProposedRows,
        held: Option<&Held>,
    ) {
        let keyspace = &group.table.keyspace;
        let log = self.replica.batch_log();
        plant!(self.faults, RetainOnlyDecisions, {
            if held.is_none() {
                return;
            }
        });
        if !log.retains_conditional(keyspace) {
            return;
        }
        let rows: Vec<Bytes> = match held.map(|held| &*held.hold) {
            None => vec![value.rows.clone()],
            Some(Hold::Decision(all)) => all.iter().map(|decided| decided.rows.clone()).collect(),
            Some(Hold::Lock(_)) => return,
        };
        let id = BatchId::new(value.created_us, self.random.next_u64());
        Box::pin(log.retain_conditional(keyspace, id, &rows)).await;
    }

    /// The limit on the rows of one transaction. A promise must have room for all held proposals.
    fn transaction_bytes_max(&self) -> usize {
        TRANSACTION_BYTES_MAX.min(self.proposal_bytes_max() / HELD_TRANSACTIONS_MAX)
    }

    fn check_transaction_size(&self, bytes: usize) -> Result<(), SerialError> {
        let max = self.transaction_bytes_max();
        if bytes > max {
            return Err(SerialError::Invalid(
                plan::ConditionError::TooLarge { bytes, max }.to_string(),
            ));
        }
        Ok(())
    }
}
