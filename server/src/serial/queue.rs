//! The proposer's queue of statements per key.
//!
//! One task serves each key that has statements, so the clients of one lock do not compete for
//! ballots. The task ends, and its queue is removed, when no statement is left. While a transaction
//! has locked the key, the statements stay in the queue, and only unlocks run.
//!
//! Invariant: a statement that has timed out is reported as not written only if it was withdrawn
//! before its evaluation.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use plan::{ConditionalPlan, TransactionPlan};
use ring::serial::transaction::Claim;
use ring::{HostId, Tally};
use schema::RowKey;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};
use types::Consistency;

use super::group::Group;
use super::propose::Commits;
use super::select::Selection;
use super::transaction::{COMMIT_TIME_DIVISOR, Unlock};
use super::{Serial, SerialError, SerialOutcome};
use crate::replica::LockOwner;

/// The maximum number of waiting statements per key.
const QUEUE_MAX: usize = 1_024;

/// The maximum number of statements that share a read and a proposal.
const SHARED_STATEMENTS_MAX: usize = 256;

/// No further statement joins once the others read this many rows.
const SHARED_ROWS_MAX: usize = 32;

/// The queue of a locked key looks at its term this often, which may have ended meanwhile.
const LOCKED_PAUSE: Duration = Duration::from_millis(100);

/// A conditional statement, a SERIAL read, or a step of a transaction.
#[derive(Clone)]
pub(super) struct Statement {
    /// The key of the CQL partition, without clustering columns.
    pub(super) key: RowKey,
    pub(super) action: Action,
    /// The client's coordinator, whose data center is the local one.
    pub(super) origin: HostId,
    pub(super) deadline: Instant,
}

/// What a statement does.
#[derive(Clone)]
pub(super) enum Action {
    Write(Arc<ConditionalPlan>),
    Read(Selection),
    /// A whole transaction, with its encoding. It runs on its leader, outside the queues.
    Transaction(Arc<TransactionPlan>, Bytes),
    Lock {
        plan: Arc<ConditionalPlan>,
        /// Keeps the whole plan for the other locks of the transaction; see `route`.
        _whole: Arc<TransactionPlan>,
        owner: LockOwner,
        claim: Claim,
    },
    Unlock(Unlock),
    /// Asks for the fate of the transaction with the statement's key, and for its rows in this CQL
    /// partition. It needs no queue.
    Ask(Bytes),
}

/// A statement's verdict, and the commits of its proposal if it was applied.
pub(super) type Answer = Result<(SerialOutcome, Option<Commits>), SerialError>;

/// A statement in a queue.
pub(super) struct Waiting {
    pub(super) statement: Statement,
    /// When its client stops waiting, if that waits for as long as for a write.
    turn: Instant,
    /// Set by the evaluation or by the timeout, whichever comes first.
    is_taken: Arc<AtomicBool>,
    sender: oneshot::Sender<Answer>,
}

/// The queues of all keys that have a task.
#[derive(Default)]
pub(super) struct Queues(Mutex<BTreeMap<RowKey, Queue>>);

#[derive(Default)]
struct Queue {
    statements: VecDeque<Waiting>,
    /// These run first.
    unlocks: VecDeque<Waiting>,
    /// Set while the task waits for an unlock. Dropping it wakes the task.
    waiter: Option<oneshot::Sender<()>>,
}

/// Removes the queue of a task that has panicked, so that its key gets a new task.
struct QueueGuard<'a>(&'a Queues, &'a RowKey);

impl Statement {
    /// The plan of a conditional statement.
    pub(super) fn plan(&self) -> Option<&ConditionalPlan> {
        match &self.action {
            Action::Write(plan) | Action::Lock { plan, .. } => Some(plan),
            _ => None,
        }
    }

    /// The consistency level that the statement's rows must meet.
    fn level(&self) -> Option<Consistency> {
        match &self.action {
            Action::Write(plan) => Some(plan.level()),
            Action::Unlock(unlock) => unlock.level,
            _ => None,
        }
    }

    /// The keys of the single rows that the statement reads.
    pub(super) fn rows(&self) -> impl Iterator<Item = &Bytes> {
        let (written, selected): (&[RowKey], &[Bytes]) = match &self.action {
            Action::Write(plan) | Action::Lock { plan, .. } => (plan.rows(), &[]),
            Action::Read(Selection::Rows(keys)) => (&[], keys),
            _ => (&[], &[]),
        };
        written.iter().map(RowKey::as_bytes).chain(selected)
    }

    /// Whether the statement shares no step with others. A read of key ranges may fail, and the
    /// rows of a lock must not be seen.
    fn runs_alone(&self) -> bool {
        match &self.action {
            Action::Write(plan) => !plan.ranges().is_empty(),
            Action::Read(selection) => matches!(selection, Selection::Ranges { .. }),
            _ => true,
        }
    }

    /// Whether the statement is answered at once if its key is locked.
    fn never_waits(&self) -> bool {
        matches!(self.action, Action::Lock { claim: Claim::Try, .. })
    }
}

impl Waiting {
    /// Whether the client still waits.
    pub(super) fn is_wanted(&self, now: Instant) -> bool {
        now < self.statement.deadline && !self.sender.is_closed()
    }

    /// Claims the statement for evaluation. Returns `false` if it was withdrawn.
    pub(super) fn claim(&self, now: Instant) -> bool {
        self.is_wanted(now) && !self.is_taken.swap(true, Ordering::AcqRel)
    }

    /// Undoes [`Self::claim`] when it is certain that nothing was proposed.
    pub(super) fn unclaim(&self) {
        self.is_taken.store(false, Ordering::Release);
    }

    pub(super) fn answer(self, answer: Answer) {
        // The client may have stopped waiting.
        let _ = self.sender.send(answer);
    }
}

impl Queue {
    fn lane_of(&mut self, waiting: &Waiting) -> &mut VecDeque<Waiting> {
        match waiting.statement.action {
            Action::Unlock(_) => &mut self.unlocks,
            _ => &mut self.statements,
        }
    }

    fn put_back(&mut self, unanswered: Vec<Waiting>) {
        for waiting in unanswered.into_iter().rev() {
            self.lane_of(&waiting).push_front(waiting);
        }
    }
}

impl Queues {
    /// Adds a statement, and returns whether its key needs a task.
    fn push(&self, waiting: Waiting) -> Result<bool, SerialError> {
        let mut queues = self.0.lock();
        let entry = queues.entry(waiting.statement.key.clone());
        let is_new = matches!(entry, Entry::Vacant(_));
        let queue = entry.or_default();
        if queue.waiter.is_some() && waiting.statement.never_waits() {
            waiting.answer(Ok((SerialOutcome::Busy, None)));
            return Ok(false);
        }
        let lane = queue.lane_of(&waiting);
        if lane.len() >= QUEUE_MAX {
            return Err(SerialError::QueueFull);
        }
        // The transaction that began first gets the lock first. It is the most likely to have other
        // locks, for which further transactions wait.
        let overtakes = matches!(waiting.statement.action, Action::Lock { .. });
        let later = lane.iter().rev().take_while(|other| overtakes && other.turn > waiting.turn);
        lane.insert(lane.len() - later.count(), waiting);
        if !queue.unlocks.is_empty() {
            queue.waiter = None;
        }
        Ok(is_new)
    }

    /// Returns statements to the head of the queue because their key is locked, and waits until an
    /// unlock arrives, or for a short time.
    pub(super) async fn wait_for_unlock(&self, key: &RowKey, unanswered: Vec<Waiting>) {
        let (waiter, woken) = oneshot::channel();
        {
            let mut queues = self.0.lock();
            let Some(queue) = queues.get_mut(key) else { return };
            queue.put_back(unanswered);
            for waiting in std::mem::take(&mut queue.statements) {
                if waiting.statement.never_waits() {
                    waiting.answer(Ok((SerialOutcome::Busy, None)));
                } else {
                    queue.statements.push_back(waiting);
                }
            }
            queue.waiter = queue.unlocks.is_empty().then_some(waiter);
        }
        // Both outcomes mean that the queue should be looked at again.
        let _ = timeout(LOCKED_PAUSE, woken).await;
    }

    /// Returns the unanswered statements to the head of the queue, and takes the statements that
    /// run next. If there are none, the queue is removed and its task must end.
    fn next(&self, key: &RowKey, unanswered: Vec<Waiting>, now: Instant) -> Vec<Waiting> {
        let mut queues = self.0.lock();
        let Some(queue) = queues.get_mut(key) else { return Vec::new() };
        queue.put_back(unanswered);
        queue.waiter = None;
        let mut taken = Vec::new();
        let mut rows = Vec::new();
        while taken.len() < SHARED_STATEMENTS_MAX
            && rows.len() < SHARED_ROWS_MAX
            && let Some(waiting) =
                queue.unlocks.pop_front().or_else(|| queue.statements.pop_front())
        {
            if !waiting.is_wanted(now) {
                continue;
            }
            let runs_alone = waiting.statement.runs_alone();
            if runs_alone && !taken.is_empty() {
                queue.statements.push_front(waiting);
                break;
            }
            for row in waiting.statement.rows() {
                if rows.len() < SHARED_ROWS_MAX && !rows.contains(row) {
                    rows.push(row.clone());
                }
            }
            taken.push(waiting);
            if runs_alone {
                break;
            }
        }
        if taken.is_empty() {
            queues.remove(key);
        }
        taken
    }
}

impl Drop for QueueGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.0.lock().remove(self.1);
        }
    }
}

impl Serial {
    /// Executes a statement with this node as the proposer.
    pub(super) async fn execute_here(
        self: &Arc<Self>,
        group: &Group,
        statement: Statement,
    ) -> Result<SerialOutcome, SerialError> {
        match &statement.action {
            Action::Transaction(plan, request) => {
                return self.lead(&statement, plan, request).await;
            }
            Action::Ask(partition) => return Box::pin(self.tell_fate(&statement, partition)).await,
            _ => {}
        }
        let key = statement.key.clone();
        let deadline = statement.deadline;
        let tally = statement.level().map(|level| group.tally(level, statement.origin));
        let turn = match statement.action {
            Action::Lock { .. } => deadline + self.timeouts.write / COMMIT_TIME_DIVISOR,
            _ => self.step_deadline(),
        };
        let is_taken = Arc::<AtomicBool>::default();
        let (sender, receiver) = oneshot::channel();
        if self.queues.push(Waiting { statement, turn, is_taken: Arc::clone(&is_taken), sender })? {
            self.runtime.spawn(Arc::clone(self).serve_key(key));
        } else {
            self.counters.contended.increment();
        }
        let Ok(Ok(answer)) = timeout_at(deadline, receiver).await else {
            // The swap withdraws the statement, unless the proposer has claimed it first.
            let may_be_proposed = is_taken.swap(true, Ordering::AcqRel);
            let unknown = SerialError::Unknown { required: group.quorum() };
            return Err(if may_be_proposed { unknown } else { SerialError::Timeout });
        };
        let (verdict, commits) = answer?;
        if let Some((commits, tally)) = commits.zip(tally) {
            wait_for_level(commits, tally, deadline).await?;
        }
        Ok(verdict)
    }

    async fn serve_key(self: Arc<Self>, key: RowKey) {
        let _guard = QueueGuard(&self.queues, &key);
        let mut unanswered = Vec::new();
        loop {
            let taken = self.queues.next(&key, unanswered, self.clock.now());
            if taken.is_empty() {
                return;
            }
            unanswered = self.execute(&key, taken).await;
        }
    }
}

/// Waits until the commits of an applied statement meet its own consistency level.
async fn wait_for_level(
    mut commits: Commits,
    mut tally: Tally,
    deadline: Instant,
) -> Result<(), SerialError> {
    let met = commits.wait_for(|hosts| {
        for host in hosts {
            tally.acknowledge(*host);
        }
        tally.is_met()
    });
    if timeout_at(deadline, met).await.is_ok_and(|met| met.is_ok()) {
        return Ok(());
    }
    let level = tally.level();
    let received = tally.received();
    let required = tally.required();
    Err(SerialError::LevelNotMet { level, received, required })
}
