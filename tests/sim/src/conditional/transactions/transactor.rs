//! A client that sends transactions, conditional statements and reads, and records them.
//!
//! Each condition names the value that the clients have last seen in its row.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use harness::checkers::linearizable::{self, Change, Condition, ReadKind, Write, WriteId};
use harness::checkers::serializable::{Effect, Event, Operation, Outcome, Step};
use harness::{Consistency, Reply, Rows};
use server::clock::Random;
use tokio::time::sleep;

use super::Workload;
use crate::client::Response;
use crate::conditional::layout::{Layout, decode_list};
use crate::conditional::outcome;
use crate::ledger::{Ledger, RowId};
use crate::record::Tracer;
use crate::scenarios::Testbed;
use crate::session::Session;
use crate::tables::KEYSPACE;
use crate::writer::{TRIES_MAX, TRY_AGAIN};

/// One client.
pub(crate) struct Transactor {
    pub(super) workload: Rc<Workload>,
    pub(super) random: Random,
    /// The consistency level of [`Self::write`].
    pub(crate) level: Consistency,
    session: Session,
    ledger: Rc<Ledger>,
    record: Tracer,
}

impl Transactor {
    pub(super) fn new(number: u8, workload: Rc<Workload>, testbed: &Testbed) -> Self {
        Self {
            workload,
            random: Random::seeded(testbed.random.next_u64()),
            level: Consistency::Quorum,
            session: Session::new(number, testbed),
            ledger: Rc::clone(&testbed.ledger),
            record: testbed.record.clone(),
        }
    }

    /// Pins the client to one coordinator, or unpins it.
    pub(crate) fn pin(&mut self, node: Option<u8>) {
        self.session.pinned = node;
    }

    /// Sends a transaction, or a conditional statement if there is only one row.
    pub(crate) async fn write(&mut self, effects: &[(RowId, Effect)]) -> Outcome {
        let steps = self.steps(effects);
        self.send(self.workload.ticks.next_id(), steps, self.level).await
    }

    /// Reads the rows and writes them all, until such a transaction is applied.
    pub(crate) async fn write_until_applied(&mut self, rows: &[RowId]) -> Result<()> {
        let effects: Vec<_> = rows.iter().map(|row| (*row, Effect::Put)).collect();
        for _ in 0..TRIES_MAX {
            let is_read = self.read_all(rows).await;
            if rows.is_empty() || is_read && self.write(&effects).await == Outcome::Applied {
                return Ok(());
            }
            sleep(TRY_AGAIN).await;
        }
        bail!("no transaction was applied")
    }

    /// Reads the rows at SERIAL, one after the other. Returns whether all reads succeeded.
    pub(super) async fn read_all(&mut self, rows: &[RowId]) -> bool {
        for row in rows {
            if !self.read(*row, Consistency::Serial).await {
                return false;
            }
        }
        true
    }

    /// Reads a row at SERIAL or QUORUM. Returns whether the read succeeded.
    pub(crate) async fn read(&mut self, row: RowId, level: Consistency) -> bool {
        let Some(node) = self.session.connect().await else { return false };
        let is_serial = level == Consistency::Serial;
        let select =
            if is_serial { Layout::select_all(row) } else { Layout::List.select_last(row) };
        let start = self.workload.ticks.now();
        let Some(response) = self.session.query(node, &select, level).await else { return false };
        let end = self.workload.ticks.now();
        let kind = if is_serial { ReadKind::Serial } else { outcome::kind_of_quorum(&response) };
        let checked = match &response.reply {
            Reply::Rows(rows) => self.observe(kind, row, rows),
            Reply::Refused(error) => outcome::check_read_error(error).map(|()| None),
            reply => Err(anyhow::anyhow!("unexpected response {reply:?}")),
        };
        if let Some(Some(event)) = self.accept(&select, checked) {
            self.record(Operation { start, end, event });
        }
        matches!(response.reply, Reply::Rows(_))
    }

    /// Returns the value that the clients have last seen in a row.
    pub(super) fn known(&self, row: RowId) -> Option<WriteId> {
        self.workload.known.borrow().get(&row).copied().flatten()
    }

    /// Adds the conditions. A row that is absent is inserted instead of deleted.
    pub(super) fn steps(&self, effects: &[(RowId, Effect)]) -> Vec<Step<RowId>> {
        let step = |&(key, effect): &(RowId, Effect)| match (self.known(key), effect) {
            (None, Effect::Delete) => Step { key, expected: None, effect: Effect::Put },
            (expected, effect) => Step { key, expected, effect },
        };
        effects.iter().map(step).collect()
    }

    /// Sends one attempt of a write. A single statement that fails also counts as a SERIAL read.
    pub(super) async fn send(
        &mut self,
        id: WriteId,
        steps: Vec<Step<RowId>>,
        level: Consistency,
    ) -> Outcome {
        let Some(node) = self.session.connect().await else { return Outcome::Refused };
        let statements: Vec<String> = steps.iter().map(|step| self.statement(id, step)).collect();
        let text = match statements.as_slice() {
            [single] => single.clone(),
            all => format!("BEGIN BATCH {}; APPLY BATCH", all.join("; ")),
        };
        let start = self.workload.ticks.now();
        let response = self.session.query(node, &text, level).await;
        let end = self.workload.ticks.now();
        let checked = response.as_ref().map(|response| interpret(response, steps.len()));
        let outcome = checked.and_then(|checked| self.accept(&text, checked));
        let outcome = outcome.unwrap_or(Outcome::Unknown);
        if let ([step], Outcome::Failed(_)) = (steps.as_slice(), &outcome)
            && let Some(Response { reply: Reply::Rows(rows), .. }) = &response
            && let Some(Some(event)) =
                self.accept(&text, self.observe(ReadKind::Serial, step.key, rows))
        {
            self.record(Operation { start, end, event });
        }
        self.ledger.acknowledged.update(|count| count + u32::from(outcome == Outcome::Applied));
        self.record(Operation { start, end, event: Event::Write(id, steps, outcome.clone()) });
        outcome
    }

    fn statement(&self, id: WriteId, step: &Step<RowId>) -> String {
        let change = match step.effect {
            Effect::Check => {
                let table = step.key.0.name();
                let key = step.key.1;
                let condition = match step.expected {
                    Some(last) => format!("last = {last}"),
                    None => "NOT EXISTS".to_owned(),
                };
                return format!("CHECK {KEYSPACE}.{table} WHERE k = {key} IF {condition}");
            }
            Effect::Put if step.expected.is_some() && self.random.below(2) == 0 => Change::Append,
            Effect::Put => Change::Replace,
            Effect::Delete => Change::Delete,
        };
        let condition = step.expected.map_or(Condition::Absent, Condition::Last);
        Layout::List.statement(step.key, Write { id, condition, change })
    }

    /// Returns the read that a result stands for. If a replica has silently lost the row, a result
    /// may mix two writes, and then shows no value.
    fn observe(&self, kind: ReadKind, row: RowId, rows: &Rows) -> Result<Option<Event<RowId>>> {
        match Layout::List.observe(rows, false) {
            Ok(observed) => Ok(Some(Event::Read(kind, row, observed.ids().last().copied()))),
            Err(_) if self.ledger.is_weakened(row) => Ok(None),
            Err(error) => Err(error.context(format!("{:?}", rows.shown()?))),
        }
    }

    /// Records an invalid response as a violation.
    fn accept<T>(&self, statement: &str, checked: Result<T>) -> Option<T> {
        let report = |error| self.ledger.record_violation(format!("{statement}: {error:#}"));
        checked.map_err(report).ok()
    }

    fn record(&self, operation: Operation<RowId>) {
        self.record.note(format_args!("history: {operation}"));
        self.workload.record(operation);
    }
}

/// Interprets the response to a write with this many statements.
fn interpret(response: &Response, statements: usize) -> Result<Outcome> {
    let write_type = response.write_type.as_deref();
    let rows = match &response.reply {
        Reply::Rows(rows) => rows,
        Reply::Refused(_) if statements > 1 && write_type == Some("BATCH") => {
            return Ok(Outcome::Committed);
        }
        Reply::Refused(error) => {
            return Ok(match outcome::of_error(error, write_type, Duration::ZERO)? {
                linearizable::Outcome::Refused => Outcome::Refused,
                linearizable::Outcome::Chosen => Outcome::Committed,
                _ => Outcome::Unknown,
            });
        }
        reply => bail!("unexpected response {reply:?}"),
    };
    let is_applied = rows.bytes(0, "[applied]")? == [1];
    let mut failed = BTreeSet::from([0]);
    if statements > 1 {
        let positions = decode_list(rows.bytes(0, "[failed]")?)?;
        failed = positions.into_iter().map(usize::try_from).collect::<Result<_, _>>()?;
        let is_valid = failed.is_empty() == is_applied && failed.iter().all(|at| *at < statements);
        ensure!(rows.count() == 1 && is_valid, "invalid result {:?}", rows.shown()?);
    }
    Ok(if is_applied { Outcome::Applied } else { Outcome::Failed(failed) })
}
