//! Executes the next statements of one key on its proposer.
//!
//! ```text
//! term ─> read a quorum ─> evaluate in order ─┬─ rows were written ─> propose ──────┬─> answer
//!                                             └─ none were ─> repair if necessary ──┘
//! ```
//!
//! The statements share the read and the proposal. Each is evaluated on the result of the earlier
//! ones, and all are answered together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use plan::{ConditionalPlan, DecideError, Decision, FoundRows};
use repair::version::Actor;
use schema::{Order, RowCopy, RowKey, TableId};
use tokio::time::sleep;
use types::Consistency;

use super::group::Group;
use super::message::Failure;
use super::propose::{Commits, Purpose};
use super::queue::{Action, Answer, Statement, Waiting};
use super::term::{Term, TermError};
use super::{Serial, SerialError, SerialOutcome};
use crate::coord::RowError;
use crate::faults::plant;
use crate::memory::Permit;
use crate::peer::RowList;
use crate::replica::ProposedRows;

/// The pause before another term is tried after too few replicas confirmed one.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// No further statement is evaluated once the earlier ones have written or returned this much.
const SHARED_BYTES_MAX: usize = 256 << 10;

/// One statement may write one part in this many of an internode message. A promise must have room
/// for the proposals of several terms.
const PROPOSAL_DIVISOR: usize = 4;

/// The number of rows per request when a range is read.
const RANGE_PAGE_ROWS: u32 = 1_000;

/// A statement and the outcome of its evaluation, which holds only if the proposal is chosen.
type Evaluated = (Waiting, Result<SerialOutcome, SerialError>);

impl Serial {
    /// Executes statements of one key. Returns those that must run again.
    pub(super) async fn execute(
        self: &Arc<Self>,
        key: &RowKey,
        statements: Vec<Waiting>,
    ) -> Vec<Waiting> {
        let mut outcome = self.execute_within(key, statements, None).await;
        loop {
            let (statements, bytes) = match outcome {
                Ok(again) => return again,
                Err(large) => large,
            };
            // The rows are large, so the next attempt runs on the threads for expensive requests.
            let serial = Arc::clone(self);
            let key = key.clone();
            let large = async move { serial.execute_within(&key, statements, Some(bytes)).await };
            let large = self.coordinator.heavy.as_ref().unwrap_or(&self.runtime).spawn(large);
            outcome = large.await.unwrap_or(Ok(Vec::new()));
        }
    }

    /// Like [`Self::execute`]. It reserves memory for rows of `large_bytes`. If they are larger,
    /// nothing happens, and the error has the statements and the size to reserve.
    async fn execute_within(
        self: &Arc<Self>,
        key: &RowKey,
        statements: Vec<Waiting>,
        large_bytes: Option<usize>,
    ) -> Result<Vec<Waiting>, (Vec<Waiting>, usize)> {
        let group = match self.group_as_proposer(key) {
            Ok(group) => group,
            Err(error) => return Ok(refuse(statements, &error)),
        };
        // The shared steps go on while any of the clients waits.
        let deadline = statements.iter().map(|it| it.statement.deadline).max();
        let deadline = deadline.unwrap_or_else(|| self.step_deadline());
        let term = match self.term(&group, deadline).await {
            Ok(term) => term,
            Err(error) => return Ok(self.retry_or_refuse(statements, error).await),
        };
        if let Action::Unlock(unlock) = &statements[0].statement.action {
            let unlocked = Box::pin(self.unlock(&term, key, unlock)).await;
            return Ok(self.answer_alone(&term, statements, unlocked).await);
        }
        if self.must_wait(&term, &statements[0].statement) {
            Box::pin(self.queues.wait_for_unlock(key, statements)).await;
            return Ok(Vec::new());
        }
        let mut found = FoundRows::default();
        // A statement with ranges runs alone.
        let page = match self.read_ranges_of(&group, &statements[0].statement, &mut found).await {
            Ok(page) => page,
            Err(error) => return Ok(refuse(statements, &error)),
        };
        // This follows the read of ranges, which takes its own permit.
        let mut permit = None;
        if let Some(bytes) = large_bytes {
            let table = TableId(key.table_epoch().table);
            self.replica.note_large_row(table);
            permit = self.coordinator.reserve_for_write(table, bytes, deadline).await;
            if permit.is_none() {
                return Ok(refuse(statements, &SerialError::Overloaded));
            }
        }
        let bytes_max = permit.as_ref().map_or(self.replica.memory().large_bytes, Permit::bytes);
        let keys: BTreeSet<Bytes> =
            statements.iter().flat_map(|it| it.statement.rows()).cloned().collect();
        let differing = match self.read_for_proposal(&term, keys, &mut found, bytes_max).await {
            Ok(differing) => differing,
            // There may be further rows, and the statements add to them.
            Err(TermError::Local(Failure::OverLimit(bytes))) => {
                return Err((statements, 2 * bytes));
            }
            Err(error) => {
                self.end_term(&term, error);
                return Ok(self.retry_or_refuse(statements, error).await);
            }
        };
        if let Action::Lock { .. } = &statements[0].statement.action {
            let locked = Box::pin(self.lock(&group, &term, &statements[0], found, &differing));
            let locked = locked.await;
            return Ok(self.answer_alone(&term, statements, locked).await);
        }
        let (evaluated, rest) = self.evaluate(&group, statements, &mut found, page);
        // Even a false condition waits for this, because it reveals the rows that were read.
        let mut again = match self.make_durable(&term, key, &found, &differing).await {
            Ok(commits) => {
                for (waiting, verdict) in evaluated {
                    let is_applied = matches!(verdict, Ok(SerialOutcome::Applied { .. }));
                    let commits = if is_applied { commits.clone() } else { None };
                    waiting.answer(verdict.map(|verdict| (verdict, commits)));
                }
                Vec::new()
            }
            Err(error) => {
                self.end_term(&term, error);
                self.retry_or_refuse(self.unproposed(&group, evaluated, error), error).await
            }
        };
        again.extend(rest);
        Ok(again)
    }

    /// Answers a statement that has run alone. Returns it if it must run again.
    async fn answer_alone(
        &self,
        term: &Term,
        mut statements: Vec<Waiting>,
        outcome: Result<Answer, TermError>,
    ) -> Vec<Waiting> {
        match outcome {
            Ok(answer) => {
                statements.remove(0).answer(answer);
                statements
            }
            Err(error) => {
                self.end_term(term, error);
                statements[0].unclaim();
                self.retry_or_refuse(statements, error).await
            }
        }
    }

    /// Returns the key's group, if this node can propose in it now.
    pub(super) fn group_as_proposer(&self, key: &RowKey) -> Result<Group, SerialError> {
        let cluster = &self.cluster;
        let group = Group::of_row(cluster, key).ok_or(SerialError::TableEnded)?;
        if !group.proposers().contains(&cluster.me()) {
            return Err(SerialError::Declined(Failure::Outdated));
        }
        if self.replica.is_fenced() {
            return Err(SerialError::Declined(Failure::NotReady));
        }
        self.check_available(&group, Consistency::Serial)?;
        Ok(group)
    }

    /// Returns the page that a statement selects, or merges the ranges that it deletes into
    /// `found`. The read of single rows then confirms the term.
    async fn read_ranges_of(
        &self,
        group: &Group,
        statement: &Statement,
        found: &mut FoundRows,
    ) -> Result<Option<SerialOutcome>, SerialError> {
        let Some(plan) = statement.plan() else {
            return self.read_selected_ranges(&group.table, statement).await;
        };
        let mut rows = 0;
        let mut bytes = 0;
        for mut range in plan.ranges().iter().cloned() {
            loop {
                let rest = range.clone();
                let page = self
                    .read_page(&group.table, statement, rest, Order::Forward, RANGE_PAGE_ROWS)
                    .await?;
                for (key, row) in page.rows {
                    rows += 1;
                    bytes += key.len() + row.bytes();
                    found.merge(key, &row);
                }
                let rows_max = self.limits.range_rows_max;
                let bytes_max = self.proposal_bytes_max();
                if rows > rows_max || bytes > bytes_max {
                    return Err(SerialError::Invalid(format!(
                        "a conditional DELETE may cover at most {rows_max} rows and {bytes_max} \
                         bytes: delete smaller ranges"
                    )));
                }
                let Some(last) = page.resume_after else { break };
                range = range.after(&last);
            }
        }
        Ok(None)
    }

    /// Reads the rows at `keys`, and returns the keys whose copies differ. If these rows are too
    /// large to be sent with a proposal, they are repaired now.
    async fn read_for_proposal(
        self: &Arc<Self>,
        term: &Term,
        keys: BTreeSet<Bytes>,
        found: &mut FoundRows,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, TermError> {
        let differing = self.read(term, keys.into_iter(), found, bytes_max).await?;
        let rows = differing.iter().filter_map(|key| found.get(key));
        if rows.map(RowCopy::bytes).sum::<usize>() <= SHARED_BYTES_MAX {
            return Ok(differing);
        }
        Box::pin(self.repair(term, &differing, found)).await.map(|()| Vec::new())
    }

    /// Evaluates statements in order, and merges what they write into `found`. Also returns the
    /// statements that must wait for the next proposal.
    fn evaluate(
        &self,
        group: &Group,
        statements: Vec<Waiting>,
        found: &mut FoundRows,
        mut page: Option<SerialOutcome>,
    ) -> (Vec<Evaluated>, Vec<Waiting>) {
        let now = self.clock.now();
        let mut bytes = 0;
        let mut evaluated = Vec::with_capacity(statements.len());
        let mut rest = Vec::new();
        let is_logged = group.snapshot.value.change_logs.of(group.table.id).is_some();
        for waiting in statements {
            // A proposal has one value for each row, and each write needs an event of its own.
            let plan = if is_logged { waiting.statement.plan() } else { None };
            let may_overwrite = plan.is_some_and(|plan| found.has_written_any(plan.rows()));
            // Once a statement waits, all later ones do, which keeps their order.
            if bytes > SHARED_BYTES_MAX || may_overwrite || !rest.is_empty() {
                rest.push(waiting);
            } else if waiting.claim(now) {
                let verdict = match waiting.statement.plan() {
                    Some(plan) => self.decide(group, plan, found, &mut bytes),
                    None => Ok(page.take().unwrap_or_else(|| {
                        let rows = encode_rows(waiting.statement.rows(), found, &mut bytes);
                        SerialOutcome::Read { rows, resume_after: None }
                    })),
                };
                evaluated.push((waiting, verdict));
            }
        }
        (evaluated, rest)
    }

    /// Evaluates one statement, and adds the size of its rows to `bytes`.
    pub(super) fn decide(
        &self,
        group: &Group,
        plan: &ConditionalPlan,
        found: &mut FoundRows,
        bytes: &mut usize,
    ) -> Result<SerialOutcome, SerialError> {
        let now_us = plan::expiry_clock_us(self.clock.wall_us());
        let clock_us = self.write_clock.tick_us();
        let cluster_id = group.snapshot.value.cluster_id;
        let mut actor = Actor::serial(cluster_id, group.table.id.0, group.table.epoch);
        plant!(self.faults, ShareSerialActor, actor = Actor::LEGACY_SERIAL);
        match plan.decide(found, now_us, clock_us, actor)? {
            Decision::NotApplied => {
                let rows = encode_rows(plan.rows().iter().map(RowKey::as_bytes), found, bytes);
                Ok(SerialOutcome::NotApplied { rows, now_us })
            }
            Decision::Applied { mut rows, warnings, .. } => {
                plant!(self.faults, StampByClock, stamp_by_clock(&mut rows, clock_us));
                let written = size(&rows);
                let max = self.proposal_bytes_max();
                if written > max {
                    return Err(SerialError::Invalid(format!(
                        "the conditional statement writes {written} bytes, and the limit is {max}: \
                         a quarter of internode.frame_bytes_max"
                    )));
                }
                *bytes += written;
                found.apply(plan.table().conflict, &rows).map_err(DecideError::Plan)?;
                Ok(SerialOutcome::Applied { warnings })
            }
        }
    }

    /// Ensures that a quorum has the rows on which the verdicts depend.
    async fn make_durable(
        self: &Arc<Self>,
        term: &Term,
        key: &RowKey,
        found: &FoundRows,
        differing: &[Bytes],
    ) -> Result<Option<Commits>, TermError> {
        let mut rows = RowList::default();
        let mut written: BTreeMap<_, _> = found.written().into_iter().collect();
        if !written.is_empty() {
            // The proposal also repairs the rows on which the conditions were evaluated.
            written.extend(encode_rows(differing.iter(), found, &mut 0));
            for (key, row) in &written {
                rows.push(key, row);
            }
            let created_us = self.clock.wall_us();
            let value = ProposedRows { created_us, rows: rows.into_body() };
            return self.propose(term, key.as_bytes().clone(), value, Purpose::New).await.map(Some);
        }
        if !differing.is_empty() {
            Box::pin(self.repair(term, differing, found)).await?;
        }
        Ok(None)
    }

    /// Answers the statements whose outcome `error` leaves unknown, and returns the others.
    fn unproposed(
        &self,
        group: &Group,
        evaluated: Vec<Evaluated>,
        error: TermError,
    ) -> Vec<Waiting> {
        let mut is_in_doubt = matches!(error, TermError::InDoubt(_));
        plant!(self.faults, EvaluateAgain, is_in_doubt = false);
        let mut others = Vec::new();
        for (waiting, verdict) in evaluated {
            // A later term may finish the proposal, so a second evaluation could apply the
            // statement twice.
            if is_in_doubt && matches!(verdict, Ok(SerialOutcome::Applied { .. })) {
                waiting.answer(Err(SerialError::Unknown { required: group.quorum() }));
            } else {
                waiting.unclaim();
                others.push(waiting);
            }
        }
        others
    }

    /// Decides what follows a failure for statements that have proposed nothing. Returns them if
    /// this node should try again.
    async fn retry_or_refuse(&self, statements: Vec<Waiting>, error: TermError) -> Vec<Waiting> {
        match pause_or_refuse(error).await {
            Ok(()) => statements,
            Err(error) => refuse(statements, &error),
        }
    }

    pub(super) fn proposal_bytes_max(&self) -> usize {
        self.pool.row_bytes_max() / PROPOSAL_DIVISOR
    }
}

/// Returns when this node may try another term after a failure, or the error for the client.
pub(super) async fn pause_or_refuse(error: TermError) -> Result<(), SerialError> {
    match (error, error.cause()) {
        // The next term begins with a backoff.
        (_, Failure::Rejected(_)) => Ok(()),
        (_, Failure::TooManyHolds) => Err(SerialError::TooManyHolds),
        (TermError::Local(_), cause) => Err(SerialError::Declined(cause)),
        (TermError::NoQuorum(_), cause @ Failure::TooLarge) => {
            Err(SerialError::Invalid(cause.to_string()))
        }
        _ => {
            sleep(RETRY_PAUSE).await;
            Ok(())
        }
    }
}

/// Encodes the found rows at `keys`, and adds their size to `bytes`.
fn encode_rows<'a>(
    keys: impl Iterator<Item = &'a Bytes>,
    found: &FoundRows,
    bytes: &mut usize,
) -> Vec<(Bytes, Bytes)> {
    let encode = |key: &Bytes| Some((key.clone(), found.get(key)?.encode().into()));
    let rows: Vec<_> = keys.filter_map(encode).collect();
    *bytes += size(&rows);
    rows
}

fn size(rows: &[(Bytes, Bytes)]) -> usize {
    rows.iter().map(|(key, row)| RowList::entry_len(key, row)).sum()
}

/// Answers all statements with `error`. None is left to run again.
fn refuse(statements: Vec<Waiting>, error: &SerialError) -> Vec<Waiting> {
    for waiting in statements {
        waiting.answer(Err(error.clone()));
    }
    Vec::new()
}

/// Fault injection: lowers the stamp of LWW cells to the clock.
fn stamp_by_clock(rows: &mut [(Bytes, Bytes)], clock_us: i64) {
    for (_, encoded) in rows {
        if let Ok(mut row) = repair::cells::Row::decode(encoded) {
            row.restamp(clock_us, |_| false);
            *encoded = row.encode().into();
        }
    }
}

impl From<DecideError> for SerialError {
    fn from(error: DecideError) -> Self {
        match error {
            DecideError::Plan(error) => Self::Invalid(error.to_string()),
            DecideError::Row(error) => {
                RowError::of(&error).map_or_else(|| Self::Invalid(error.to_string()), Self::Row)
            }
        }
    }
}
