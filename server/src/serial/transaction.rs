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
use plan::{TRANSACTION_BYTES_MAX, TransactionHold, TransactionPlan};
use repair::logged::BatchId;
use ring::register::{RegisterValue as _, Version};
use ring::serial::transaction::Claim;
use schema::RowKey;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

pub(super) use self::lock::Unlock;
use super::group::Group;
use super::message::{Failure, ForwardedAction};
use super::propose::Purpose;
use super::queue::{Action, Statement};
use super::term::{Term, TermError};
use super::{Serial, SerialError, SerialOutcome};
use crate::faults::plant;
use crate::replica::{Hold, ProposedRows, Replica, StoredHold};

/// The maximum number of held proposals per group, beside those in flight. Each vote rewrites the
/// record that has them all.
const HOLDS_MAX: usize = 64;

/// Together they may have this many times the size of the largest transaction.
const HELD_TRANSACTIONS_MAX: usize = 4;

/// One part in this many of the client's timeout is kept for the decision and the unlocks.
pub(super) const COMMIT_TIME_DIVISOR: u32 = 4;

/// A lock or a decision is left to its leader for this long.
const RECOVER_AFTER: Duration = Duration::from_millis(500);

/// The maximum number of forwarded transactions on one node, and of forwarded claims that wait.
const WAITERS_MAX: usize = 1_024;

/// A request counts towards [`WAITERS_MAX`] once for each this many bytes.
const WAITER_UNIT_BYTES: usize = 16 << 10;

/// Limits the forwarded requests that may wait for a lock. They must not fill an internode
/// connection, because the votes and the unlock that they wait for use it too.
pub(super) struct Waiters {
    transactions: Semaphore,
    claims: Semaphore,
}

impl Default for Waiters {
    fn default() -> Self {
        Self { transactions: Semaphore::new(WAITERS_MAX), claims: Semaphore::new(WAITERS_MAX) }
    }
}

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

    /// Reads the locks and the decisions in this node's records. Returns `None` if that fails.
    pub async fn stored_holds(&self) -> Option<Vec<TransactionHold>> {
        let stored = self.replica.read_in_pool(Replica::stored_holds).await.ok()?;
        let convert = |stored: StoredHold| {
            let key = RowKey::read(stored.key).ok()?;
            let transaction = match stored.hold {
                Hold::Lock(owner) => RowKey::read(owner.transaction).ok()?,
                Hold::Decision { .. } => key.clone(),
            };
            let proposer = stored.ballot.host;
            Some(TransactionHold { key, transaction, proposer, created_us: stored.created_us })
        };
        stored.into_iter().map(convert).collect()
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
            Some(Hold::Decision { partitions, .. }) => {
                partitions.iter().map(|decided| decided.rows.clone()).collect()
            }
            Some(Hold::Lock(_)) => return,
        };
        let id = BatchId::new(value.created_us, self.random.next_u64());
        Box::pin(log.retain_conditional(keyspace, id, &rows)).await;
    }

    /// Admits a forwarded request of this size that may wait for a lock, until the permit is dropped.
    pub(super) fn admit_waiter(
        &self,
        action: &ForwardedAction,
        bytes: usize,
    ) -> Result<Option<SemaphorePermit<'_>>, SerialError> {
        let room = match action {
            ForwardedAction::Transaction { .. } => &self.waiters.transactions,
            ForwardedAction::Lock { claim: Claim::Wait | Claim::Test, .. } => &self.waiters.claims,
            _ => return Ok(None),
        };
        let units = u32::try_from(bytes.div_ceil(WAITER_UNIT_BYTES).min(WAITERS_MAX));
        let permit = room.try_acquire_many(units.unwrap_or(u32::MAX));
        permit.map(Some).map_err(|_| SerialError::TooManyHolds)
    }

    /// Whether the table epoch of a key, which the metadata version `known_in` had, is gone. That
    /// includes the ones that a forced reform of the cluster has lost.
    fn has_ended(&self, key: &RowKey, known_in: Version) -> bool {
        self.cluster.snapshot().is_some_and(|snapshot| {
            snapshot.value.version() >= known_in
                && snapshot.table_of_group(key.table_epoch()).is_none()
        })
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
