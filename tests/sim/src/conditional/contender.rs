//! A client that sends conditional statements and reads, and records them in the keys' histories.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use harness::checkers::linearizable::{Event, Observed, Operation, Outcome, ReadKind, Write};
use harness::{Consistency, Reply, Rows};
use server::clock::Random;
use tokio::time::sleep;

use super::key::Key;
use super::layout::Layout;
use super::{Workload, outcome};
use crate::client::Response;
use crate::ledger::Ledger;
use crate::record::Tracer;
use crate::scenarios::Testbed;
use crate::session::Session;
use crate::writer::{TRIES_MAX, TRY_AGAIN};

/// How long the clients work during random faults.
const WORK_DURATION: Duration = Duration::from_secs(10);

/// Maximum think time between two actions.
const THINK_MAX: Duration = Duration::from_millis(300);

/// The consistency levels of writes. A quorum commits at each of them.
pub(super) const WRITE_LEVELS: [Consistency; 8] = {
    use Consistency::{All, Any, LocalQuorum, One, Quorum};
    [Any, One, One, Quorum, Quorum, Quorum, LocalQuorum, All]
};

/// One client. Its operations apply to its current key.
pub(crate) struct Contender {
    workload: Rc<Workload>,
    /// The index of the client's own key, which it uses in scenarios and in the final check.
    own_key: usize,
    key: usize,
    session: Session,
    random: Random,
    ledger: Rc<Ledger>,
    record: Tracer,
}

impl Contender {
    pub(super) fn new(number: u8, workload: Rc<Workload>, testbed: &Testbed) -> Self {
        let own_key = usize::from(number) % workload.keys.len();
        Self {
            workload,
            own_key,
            key: own_key,
            session: Session::new(number, testbed),
            random: Random::seeded(testbed.random.next_u64()),
            ledger: Rc::clone(&testbed.ledger),
            record: testbed.record.clone(),
        }
    }

    /// Pins the client to one coordinator, or unpins it.
    pub(crate) fn pin(&mut self, node: Option<u8>) {
        self.session.pinned = node;
    }

    /// Sends a random conditional write at QUORUM. Returns whether it was applied.
    pub(crate) async fn write(&mut self) -> bool {
        self.write_at(Consistency::Quorum).await == Outcome::Applied
    }

    /// Sends writes until one is applied.
    pub(crate) async fn write_until_applied(&mut self) -> Result<()> {
        self.retry(Self::write).await.context("no conditional write was applied")
    }

    /// Reads at SERIAL. Returns whether the read succeeded.
    pub(crate) async fn read_serial(&mut self) -> bool {
        let level = [Consistency::Serial, Consistency::LocalSerial][self.random.below(2)];
        self.read(&Layout::select_all(self.key().row), level, ReadKind::Serial).await
    }

    /// Reads at SERIAL until a read succeeds.
    pub(crate) async fn read_until_answered(&mut self) -> Result<()> {
        self.retry(Self::read_serial).await.context("no SERIAL read succeeded")
    }

    /// Reads at QUORUM. Returns whether the read succeeded.
    pub(crate) async fn read_quorum(&mut self) -> bool {
        let select = self.key().layout.select_last(self.key().row);
        self.read(&select, Consistency::Quorum, ReadKind::Quorum).await
    }

    /// Performs random operations on random keys.
    pub(super) async fn work(&mut self) {
        let until = self.workload.ticks.now() + WORK_DURATION;
        while self.workload.ticks.now() < until {
            sleep(self.random.up_to(THINK_MAX)).await;
            // Keys with a low index are more contended.
            let keys = self.workload.keys.len();
            self.key = self.random.below(keys).min(self.random.below(keys));
            if !self.awaits_purge() {
                self.act().await;
            }
        }
        self.key = self.own_key;
    }

    /// Checks that the client's own key can be read and written after the faults have ended.
    pub(super) async fn check_liveness(&mut self) {
        let checked = async {
            self.read_until_answered().await?;
            self.write_until_applied().await?;
            self.read_until_answered().await
        };
        if let Err(error) = checked.await {
            self.ledger.wrong(self.key().row, format_args!("{error} after the faults ended"));
        }
    }

    async fn act(&mut self) {
        match self.random.below(8) {
            0 => _ = self.read_serial().await,
            1 => _ = self.read_quorum().await,
            draw => {
                match self.write_at(WRITE_LEVELS[self.random.below(WRITE_LEVELS.len())]).await {
                    Outcome::Applied if draw < 4 => _ = self.read_quorum().await,
                    Outcome::Unknown { .. } if draw < 6 => _ = self.read_serial().await,
                    _ => {}
                }
            }
        }
    }

    /// Whether the key was deleted recently in a run that purges. It is then left alone until about
    /// the time of the purge.
    fn awaits_purge(&self) -> bool {
        let deleted = self.key().deleted_at.get().zip(self.workload.plan.purge_age());
        deleted.is_some_and(|(at, age)| self.workload.ticks.now() < at + age + age / 4)
    }

    async fn retry(&mut self, attempt: impl AsyncFn(&mut Self) -> bool) -> Option<()> {
        for _ in 0..TRIES_MAX {
            if attempt(self).await {
                return Some(());
            }
            sleep(TRY_AGAIN).await;
        }
        None
    }

    async fn write_at(&mut self, level: Consistency) -> Outcome {
        let Some(node) = self.session.connect().await else { return Outcome::Refused };
        let write = self.key().pick_write(self.workload.ticks.next_id(), &self.random);
        let statement = self.key().layout.statement(self.key().row, write);
        let start = self.workload.ticks.now();
        let response = self.session.query(node, &statement, level).await;
        let end = self.workload.ticks.now();
        let outcome =
            response.and_then(|it| self.accept(&statement, self.outcome(write, &it, end)));
        let outcome = outcome.unwrap_or_else(|| outcome::in_transit(end));
        let acknowledged = &self.ledger.acknowledged;
        acknowledged.set(acknowledged.get() + u32::from(outcome == Outcome::Applied));
        self.record(Operation { start, end, event: Event::Write(write, outcome.clone()) });
        outcome
    }

    /// Interprets the response to a write.
    fn outcome(&self, write: Write, response: &Response, end: Duration) -> Result<Outcome> {
        match &response.reply {
            Reply::Refused(error) => outcome::of_error(error, response.write_type.as_deref(), end),
            Reply::Rows(rows) if rows.bytes(0, "[applied]")? == [1] => Ok(Outcome::Applied),
            Reply::Rows(rows) => {
                let observed = self.observe(rows, self.key().layout.tests_both_copies(write))?;
                // A failed condition has written nothing, whatever its result shows.
                Ok(observed.map_or(Outcome::Refused, Outcome::Failed))
            }
            reply => bail!("unexpected response {reply:?}"),
        }
    }

    async fn read(&mut self, select: &str, level: Consistency, kind: ReadKind) -> bool {
        let Some(node) = self.session.connect().await else { return false };
        let start = self.workload.ticks.now();
        let Some(response) = self.session.query(node, select, level).await else { return false };
        let end = self.workload.ticks.now();
        let observed = match &response.reply {
            Reply::Rows(rows) => self.observe(rows, kind == ReadKind::Serial),
            Reply::Refused(error) => outcome::check_read_error(error).map(|()| None),
            reply => Err(anyhow::anyhow!("unexpected response {reply:?}")),
        };
        let kind = if kind == ReadKind::Quorum { outcome::kind_of_quorum(&response) } else { kind };
        if let Some(Some(observed)) = self.accept(select, observed) {
            self.record(Operation { start, end, event: Event::Read(kind, observed) });
        }
        matches!(response.reply, Reply::Rows(_))
    }

    /// Returns the value that a result shows. If a replica has silently lost one of the key's rows,
    /// a result may mix two writes, and then shows no value.
    fn observe(&self, rows: &Rows, has_both_copies: bool) -> Result<Option<Observed>> {
        match self.key().layout.observe(rows, has_both_copies) {
            Ok(observed) => Ok(Some(observed)),
            Err(_) if self.ledger.is_weakened(self.key().row) => Ok(None),
            Err(error) => Err(error.context(format!("{:?}", rows.shown()?))),
        }
    }

    /// Records an invalid response as a violation.
    fn accept<T>(&self, statement: &str, checked: Result<T>) -> Option<T> {
        let report = |error| self.ledger.wrong(self.key().row, format!("{statement}: {error:#}"));
        checked.map_err(report).ok()
    }

    fn record(&self, operation: Operation) {
        let (table, key) = self.key().row;
        self.record.note(format_args!("history of {} {key}: {operation}", table.name()));
        self.key().record(operation);
    }

    fn key(&self) -> &Key {
        &self.workload.keys[self.key]
    }
}
