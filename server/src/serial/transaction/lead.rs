//! Leads a transaction: locks its partitions, has its decision chosen, and writes its rows.
//!
//! The leader runs as a task of its own, because a proposal must not be dropped halfway. It keeps
//! the client's answer up to date, and the client takes that answer at its deadline at the latest.
//!
//! Invariant: the decision is proposed only while the answer says that the outcome is unknown.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use plan::TransactionPlan;
use ring::HostId;
use ring::register::{RegisterValue as _, Version};
use ring::serial::transaction::{Claim, LockAnswer, Locking, Step};
use schema::RowKey;
use tokio::time::{Instant, sleep, timeout_at};
use types::Consistency;

use super::{COMMIT_TIME_DIVISOR, Unlock};
use crate::faults::plant;
use crate::replica::{DecidedRows, Hold, LockOwner, ProposedRows};
use crate::serial::execute::{RETRY_PAUSE, pause_or_refuse};
use crate::serial::message::Failure;
use crate::serial::propose::Purpose;
use crate::serial::queue::{Action, Statement};
use crate::serial::term::{Term, TermError};
use crate::serial::{Serial, SerialError, SerialOutcome};

type Outcome = Result<SerialOutcome, SerialError>;

/// One transaction on its leader, through all its attempts.
struct Leader {
    serial: Arc<Serial>,
    plan: Arc<TransactionPlan>,
    request: Bytes,
    /// A key of the decision group.
    key: RowKey,
    origin: HostId,
    lock_deadline: Instant,
    /// What the client is told if it stops waiting now. It is `None` once the client has taken it.
    answer: Mutex<Option<Outcome>>,
}

/// One attempt, with an id of its own. Its term lists it as running until it is dropped.
struct Attempt {
    term: Arc<Term>,
    owner: LockOwner,
}

/// What follows an attempt.
enum Next {
    Restart,
    /// The client's answer is final.
    Stop,
}

/// What the partitions have answered in one attempt.
struct Answers {
    /// The rows of each partition, once it is locked.
    rows: Vec<Bytes>,
    warnings: Vec<String>,
    failed: BTreeSet<u16>,
    /// The first error, and its partition.
    error: Option<(usize, SerialError)>,
    /// Whether a lock is in doubt.
    has_doubts: bool,
}

impl Serial {
    /// Executes a transaction with this node as its leader. The future is boxed, because the leader
    /// routes further statements.
    pub(in crate::serial) fn lead(
        self: &Arc<Self>,
        statement: &Statement,
        plan: &Arc<TransactionPlan>,
        request: &Bytes,
    ) -> BoxFuture<'static, Outcome> {
        let deadline = statement.deadline;
        let left = deadline.saturating_duration_since(self.clock.now());
        let leader = Arc::new(Leader {
            serial: Arc::clone(self),
            plan: Arc::clone(plan),
            request: request.clone(),
            key: statement.key.clone(),
            origin: statement.origin,
            lock_deadline: deadline - left / COMMIT_TIME_DIVISOR,
            answer: Mutex::new(Some(Err(SerialError::Timeout))),
        });
        let task = self.runtime.spawn(Arc::clone(&leader).run());
        async move {
            // The answer is right however the task ends, or if it does not.
            let _ = timeout_at(deadline, task).await;
            leader.answer.lock().take().expect("only this future takes the answer")
        }
        .boxed()
    }

    /// Writes the rows of a committed transaction, and then lets its decision go. `client` has the
    /// level and the coordinator of a client that waits.
    pub(super) async fn finish(
        self: &Arc<Self>,
        term: &Term,
        owner: &LockOwner,
        decided: &[DecidedRows],
        client: Option<(Consistency, HostId)>,
    ) -> Result<(), SerialError> {
        let release = || {
            term.holds.lock().release(&owner.transaction, &mut term.progress.lock());
            term.needs_release.store(true, Ordering::Release);
        };
        plant!(self.faults, ForgetBeforeRows, release());
        let unlocks = decided.iter().map(|DecidedRows { partition, rows }| {
            let client = client.filter(|_| !rows.is_empty());
            self.send_unlock(partition, owner, rows.clone(), client)
        });
        let mut outcome = Ok(());
        for unlocked in join_all(unlocks).await {
            match unlocked {
                Ok(()) => {}
                // A quorum has the rows.
                Err(error @ SerialError::LevelNotMet { .. }) => outcome = Err(error),
                Err(_) => return Err(SerialError::Unfinished { required: term.group.quorum() }),
            }
        }
        release();
        outcome
    }

    /// Has the proposer of a partition replace a transaction's lock by `rows`.
    pub(super) async fn send_unlock(
        self: &Arc<Self>,
        partition: &Bytes,
        owner: &LockOwner,
        rows: Bytes,
        client: Option<(Consistency, HostId)>,
    ) -> Result<(), SerialError> {
        let key = RowKey::read(partition.clone());
        let key = key.map_err(|_| SerialError::Declined(Failure::Damaged))?;
        let (level, origin) = client.unzip();
        let statement = Statement {
            key: key.clone(),
            action: Action::Unlock(Unlock { transaction: owner.transaction.clone(), rows, level }),
            origin: origin.unwrap_or_else(|| self.cluster.me()),
            deadline: self.step_deadline(),
        };
        match self.route(statement, &Bytes::new()).await {
            // That error also stands for a table epoch that this node does not know yet.
            Err(SerialError::TableEnded) => {
                let mut has_ended = self.has_ended(&key, owner.known_in);
                plant!(self.faults, FutureMeansEnded, has_ended = true);
                if has_ended { Ok(()) } else { Err(SerialError::TableEnded) }
            }
            outcome => outcome.map(drop),
        }
    }
}

impl Leader {
    async fn run(self: Arc<Self>) {
        let mut locking = Locking::new(self.plan.partitions().len());
        while self.serial.clock.now() < self.lock_deadline {
            match self.attempt(&mut locking).await {
                Ok(Next::Restart) => self.serial.counters.transactions_restarted.increment(),
                Ok(Next::Stop) => return,
                Err(error) => {
                    self.tell(Err(error));
                    return;
                }
            }
        }
    }

    /// Replaces the client's answer. Returns `false` if the client has already taken one.
    fn tell(&self, outcome: Outcome) -> bool {
        self.answer.lock().as_mut().map(|answer| *answer = outcome).is_some()
    }

    /// Runs one attempt. After an error, nothing was written.
    async fn attempt(&self, locking: &mut Locking) -> Result<Next, SerialError> {
        let serial = &self.serial;
        let group = serial.group_as_proposer(&self.key)?;
        let term = match serial.term(&group, self.lock_deadline).await {
            Ok(term) => term,
            Err(error) => return pause_or_refuse(error).await.map(|()| Next::Restart),
        };
        let id = serial.random.next_u128().to_be_bytes();
        let transaction = RowKey::new(self.key.table_epoch(), self.key.token(), &id, &[]).into();
        let owner = LockOwner { transaction, known_in: group.snapshot.value.version() };
        let attempt = Attempt::begin(term, owner.clone());
        plant!(serial.faults, LockBeforeRecord, attempt.end());
        let mut answers = Answers::new(self.plan.partitions().len());
        let mut untested = Vec::new();
        let outcome = loop {
            match locking.step() {
                Step::Ask(partitions, claim) => {
                    for (partition, outcome) in self.ask(partitions, &owner, claim).await {
                        locking.note(partition, answers.note(partition, outcome));
                    }
                }
                Step::Decide => match self.commit(&attempt, &mut answers).await {
                    Ok(Next::Stop) => return Ok(Next::Stop),
                    outcome => break outcome,
                },
                Step::Restart => {
                    self.tell(Err(SerialError::Conflict));
                    break Ok(Next::Restart);
                }
                Step::Refuse(partitions) => {
                    untested = partitions;
                    break Ok(Next::Stop);
                }
            }
        };
        drop(attempt);
        let unlocks = locking.give_up().into_iter().map(|partition| {
            let partition = self.plan.partitions()[partition].partition().as_bytes();
            // If this fails, the partition's proposer ends the lock.
            serial.send_unlock(partition, &owner, Bytes::new(), None)
        });
        let refusal = async {
            match &outcome {
                Ok(Next::Stop) => self.refuse(untested, &owner, answers).await,
                // A proposer that keeps failing must not be asked without a pause.
                Ok(Next::Restart) if answers.has_doubts => sleep(RETRY_PAUSE).await,
                Ok(Next::Restart) => {}
                Err(error) => drop(self.tell(Err(error.clone()))),
            }
        };
        // A client that repeats the transaction at once should not meet its own locks.
        tokio::join!(biased; join_all(unlocks), refusal);
        outcome
    }

    /// Sends a claim to the proposers of some partitions, and returns all their answers.
    async fn ask(
        &self,
        partitions: Vec<usize>,
        owner: &LockOwner,
        claim: Claim,
    ) -> Vec<(usize, Outcome)> {
        let each = partitions.into_iter().map(async |partition| {
            let plan = Arc::clone(&self.plan.partitions()[partition]);
            let statement = Statement {
                key: plan.partition().row(&[]),
                action: Action::Lock {
                    plan,
                    _whole: Arc::clone(&self.plan),
                    owner: owner.clone(),
                    claim,
                },
                origin: self.origin,
                deadline: self.lock_deadline,
            };
            (partition, self.serial.route(statement, &self.request).await)
        });
        join_all(each).await
    }

    /// Answers a transaction that has met a false condition or an error. A client that repeats a
    /// transaction recognizes an earlier attempt by a false condition, so none may be left out.
    async fn refuse(&self, mut untested: Vec<usize>, owner: &LockOwner, mut answers: Answers) {
        plant!(self.serial.faults, FirstFalseOnly, {
            answers.failed = answers.failed.first().copied().into_iter().collect();
            untested.retain(|_| answers.failed.is_empty());
        });
        untested.retain(|partition| self.plan.partitions()[*partition].has_conditions());
        let mut error = answers.error.take();
        let mut is_complete = true;
        for (partition, outcome) in self.ask(untested, owner, Claim::Test).await {
            match outcome {
                Ok(SerialOutcome::Tested { failed }) => answers.failed.extend(failed),
                outcome => {
                    is_complete = false;
                    error.get_or_insert((partition, cause_of(outcome)));
                }
            }
        }
        self.tell(Ok(match error.filter(|_| !is_complete || answers.failed.is_empty()) {
            Some((partition, cause)) => SerialOutcome::Aborted { partition, cause },
            None => SerialOutcome::Tested { failed: answers.failed },
        }));
    }

    /// Decides and finishes a transaction that has all its locks. Unless it returns
    /// [`Next::Stop`], no decision was proposed.
    async fn commit(&self, attempt: &Attempt, answers: &mut Answers) -> Result<Next, SerialError> {
        let serial = &self.serial;
        let mut term = Arc::clone(&attempt.term);
        let transaction = &attempt.owner.transaction;
        plant!(serial.faults, DecideInNewTerm, {
            let group = serial.group_as_proposer(&self.key)?;
            // The first round trip shows that a term was replaced.
            if let Err(error) = serial.confirm(&term).await {
                serial.end_term(&term, error);
            }
            term = serial.term(&group, serial.step_deadline()).await.unwrap_or(term);
        });
        let known_in = attempt.owner.known_in;
        let decided = self.decided_rows(std::mem::take(&mut answers.rows), known_in)?;
        let decision = Hold::Decision { known_in, partitions: decided.clone() };
        let value = ProposedRows::holding(&decision, serial.clock.wall_us());
        let required = term.group.quorum();
        if !self.tell(Err(SerialError::Unknown { required })) {
            return Err(SerialError::Timeout);
        }
        plant!(serial.faults, LockBeforeRecord, term.holds.lock().begin(transaction.clone()));
        plant!(serial.faults, AskBesideDecision, attempt.end());
        if let Err(error) = serial.propose(&term, transaction.clone(), value, Purpose::New).await {
            serial.end_term(&term, error);
            let mut is_in_doubt = matches!(error, TermError::InDoubt(_));
            plant!(serial.faults, DoubtMeansAbort, is_in_doubt = false);
            // The next term finishes the decision or cancels it. The locks stay until then.
            if is_in_doubt {
                return Ok(Next::Stop);
            }
            self.tell(Err(SerialError::Timeout));
            return pause_or_refuse(error).await.map(|()| Next::Restart);
        }
        serial.counters.transactions_committed.increment();
        let applied = SerialOutcome::Applied { warnings: std::mem::take(&mut answers.warnings) };
        self.tell(Err(SerialError::Unfinished { required }));
        plant!(serial.faults, AnswerBeforeRows, {
            self.tell(Ok(applied));
            return Ok(Next::Stop);
        });
        let client = Some((self.plan.first().level(), self.origin));
        self.tell(serial.finish(&term, &attempt.owner, &decided, client).await.map(|()| applied));
        Ok(Next::Stop)
    }

    /// Pairs the locked partitions with their rows, if the transaction may commit.
    fn decided_rows(
        &self,
        rows: Vec<Bytes>,
        known_in: Version,
    ) -> Result<Vec<DecidedRows>, SerialError> {
        self.serial.check_transaction_size(rows.iter().map(Bytes::len).sum())?;
        let mut decided = Vec::with_capacity(rows.len());
        for (plan, rows) in self.plan.partitions().iter().zip(rows) {
            let key = plan.partition().row(&[]);
            // A transaction that has read a table before its TRUNCATE may have locked another table
            // after it, and would then be both earlier and later than other transactions.
            if self.serial.has_ended(&key, known_in) {
                return Err(SerialError::TableEnded);
            }
            decided.push(DecidedRows { partition: key.into(), rows });
        }
        Ok(decided)
    }
}

impl Attempt {
    fn begin(term: Arc<Term>, owner: LockOwner) -> Self {
        term.holds.lock().begin(owner.transaction.clone());
        Self { term, owner }
    }

    fn end(&self) {
        self.term.holds.lock().end(&self.owner.transaction);
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        // The decision may be in flight.
        if std::thread::panicking() {
            self.term.end();
        }
        self.end();
    }
}

impl Answers {
    fn new(partitions: usize) -> Self {
        Self {
            rows: vec![Bytes::new(); partitions],
            warnings: Vec::new(),
            failed: BTreeSet::new(),
            error: None,
            has_doubts: false,
        }
    }

    fn note(&mut self, partition: usize, outcome: Outcome) -> LockAnswer {
        match outcome {
            Ok(SerialOutcome::Locked { rows, mut warnings }) => {
                self.rows[partition] = rows;
                warnings.retain(|warning| !self.warnings.contains(warning));
                self.warnings.extend(warnings);
                LockAnswer::Locked
            }
            Ok(SerialOutcome::Tested { failed }) if !failed.is_empty() => {
                self.failed.extend(failed);
                LockAnswer::False
            }
            Ok(SerialOutcome::Busy) => LockAnswer::Busy,
            Err(SerialError::Unknown { .. } | SerialError::NoResponse { .. }) => {
                self.has_doubts = true;
                LockAnswer::InDoubt
            }
            outcome => {
                self.error.get_or_insert((partition, cause_of(outcome)));
                LockAnswer::Refused
            }
        }
    }
}

/// Returns the client's error for a partition's answer. A lock in doubt has written nothing.
fn cause_of(outcome: Outcome) -> SerialError {
    match outcome {
        Ok(_) => SerialError::Declined(Failure::Damaged),
        Err(
            SerialError::Unknown { .. } | SerialError::NoResponse { .. } | SerialError::Timeout,
        ) => SerialError::Conflict,
        Err(error) => error,
    }
}
