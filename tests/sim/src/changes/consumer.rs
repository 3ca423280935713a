//! A client that follows the changes of a table, and keeps a mirror of its rows.
//!
//! It takes a position, scans the table, and then reads the row of each event at QUORUM. After an
//! error that ends its position, it starts over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::cql::blob_literal;
use harness::cql::code::{INVALID, READ_TIMEOUT, UNAVAILABLE};
use harness::{Consistency, Refusal, Reply, Rows};
use server::clock::Random;
use tokio::time::sleep;

use super::history::{Event, Target};
use super::{ChangeFocus, Workload, losses, token};
use crate::figures::StreamStats;
use crate::ledger::Stage;
use crate::scenarios::Testbed;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};
use crate::writer::{TRIES_MAX, TRY_AGAIN};

const SELECTORS: &str = "k, c, v, change_kind() AS kind, change_id() AS id, \
                         change_is_repair() AS is_repair, change_position() AS position";

const LIMITS: [usize; 6] = [1, 2, 5, 5, 20, 100];

/// The number of logs that have a write at QUORUM, with two or three replicas.
const QUORUM: usize = 2;

/// The pause after a page without events, and the longest one of a consumer that lags.
const IDLE_PAUSE: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A consumer that lags pauses before one page in this many, and goes back as often.
const LAG_EVERY: usize = 16;

/// After healing, the time that a consumer has to catch up.
const CATCH_UP_MAX: Duration = Duration::from_mins(1);

/// The sorted values of each row, by partition key and clustering key. Siblings are several values.
type Mirror = BTreeMap<(i32, i32), Vec<Option<i64>>>;

/// One client.
pub(super) struct Consumer<'a> {
    table: Table,
    /// The exclusive start and the inclusive end of its tokens.
    bounds: Option<(i64, i64)>,
    pace: Pace,
    chain: Option<Chain>,
    mirror: Mirror,
    /// The rows and CQL partitions that have had an event since they were read.
    stale: BTreeSet<Target>,
    stats: StreamStats,
    session: Session,
    random: Random,
    workload: &'a Workload,
    testbed: &'a Testbed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pace {
    Steady,
    /// It pauses, and returns to old positions.
    Lagging,
    /// It takes a position, and reads nothing until all faults are healed.
    Asleep,
}

/// The positions that lead from the first one to the current one, and the events between them.
struct Chain {
    /// The id of the first write that began after the first position was returned.
    first_write: usize,
    /// Whether some member did not respond for the first position.
    is_guessed: bool,
    /// Each position, with the number of events before it.
    positions: Vec<(Vec<u8>, usize)>,
    events: Vec<Event>,
}

impl<'a> Consumer<'a> {
    pub(super) fn new(
        number: u8,
        table: Table,
        bounds: Option<(i64, i64)>,
        workload: &'a Workload,
        testbed: &'a Testbed,
    ) -> Self {
        let paces = match workload.focus {
            ChangeFocus::Scenario(_) => [Pace::Lagging, Pace::Asleep, Pace::Asleep, Pace::Asleep],
            _ => [Pace::Steady, Pace::Lagging, Pace::Lagging, Pace::Asleep],
        };
        Self {
            table,
            bounds,
            pace: paces[testbed.random.below(paces.len())],
            chain: None,
            mirror: Mirror::new(),
            stale: BTreeSet::new(),
            stats: StreamStats::default(),
            session: Session::new(number, testbed),
            random: Random::seeded(testbed.random.next_u64()),
            workload,
            testbed,
        }
    }

    /// Takes the first position before the faults begin. Some consumers leave that for later.
    pub(super) async fn prepare(&mut self) {
        if self.pace == Pace::Asleep || self.random.below(2) == 0 {
            for _ in 0..TRIES_MAX {
                if self.chain.is_none() {
                    self.step().await;
                }
            }
        }
    }

    /// Follows the changes until all faults are healed.
    pub(super) async fn work(&mut self) {
        let ledger = &self.testbed.ledger;
        while ledger.stage.get() < Stage::Checking {
            match (&mut self.chain, self.pace, self.random.below(LAG_EVERY)) {
                (Some(_), Pace::Asleep, _) => return ledger.reach(Stage::Checking).await,
                (_, Pace::Lagging, 0) => tokio::select! {
                    biased;
                    () = sleep(self.random.up_to(PAUSE_MAX)) => {}
                    () = ledger.reach(Stage::Checking) => {}
                },
                (Some(chain), Pace::Lagging, 1) => {
                    let kept = 1 + self.random.below(chain.positions.len());
                    chain.positions.truncate(kept);
                    chain.events.truncate(chain.positions[kept - 1].1);
                }
                _ => _ = self.step().await,
            }
        }
    }

    /// Reads the remaining changes after healing, and checks the events and the mirror.
    pub(super) async fn check(&mut self) -> Result<()> {
        let (until, mut before) = (turmoil::elapsed() + CATCH_UP_MAX, None);
        // A conditional write with an unknown outcome can still change the table.
        let table = loop {
            ensure!(
                turmoil::elapsed() < until,
                "the consumer of {:?} never catches up",
                self.table
            );
            if self.step().await {
                let table = self.read(&self.tokens()).await;
                if table.is_some() && before == table {
                    break table.unwrap_or_default();
                }
                before = table;
            }
        };
        if self.mirror != table {
            self.wrong(&format!("the mirror has {:?}, and the table {table:?}", self.mirror));
        }
        let Chain { first_write, events, .. } = self.chain.as_ref().context("no position")?;
        let (history, ledger) = (self.workload.history.borrow(), &self.testbed.ledger);
        let is_strict = |k| usize::try_from(k).is_ok_and(|k| ledger.is_held_to((self.table, k)));
        match history.check(*first_write, events, |it| self.follows(it), is_strict) {
            Ok(checked) => self.stats.checked = checked,
            Err(error) => self.wrong(&error.to_string()),
        }
        ledger.stream.update(|sum| sum + self.stats);
        Ok(())
    }

    /// Reads one page, or takes a position. Returns whether the consumer has caught up.
    async fn step(&mut self) -> bool {
        match self.try_step().await {
            Ok(Some(is_at_end)) => return is_at_end,
            Ok(None) => {}
            Err(error) => self.wrong(&format!("{error:#}")),
        }
        sleep(TRY_AGAIN).await;
        false
    }

    /// Returns `None` if the step must be repeated.
    async fn try_step(&mut self) -> Result<Option<bool>> {
        let last = self.chain.as_ref().and_then(|chain| chain.positions.last());
        let after = last.map_or_else(|| "null".to_owned(), |(it, _)| blob_literal(it));
        let (table, limit) = (self.table.name(), LIMITS[self.random.below(LIMITS.len())]);
        let select = format!(
            "SELECT {SELECTORS} FROM {KEYSPACE}.{table} USING CHANGES AFTER {after} {} \
             LIMIT {limit}",
            self.tokens()
        );
        let Some(node) = self.session.connect().await else { return Ok(None) };
        let Some(response) = self.session.query(node, &select, Consistency::One).await else {
            return Ok(None);
        };
        let rows = match response.reply {
            Reply::Rows(rows) => rows,
            Reply::Refused(error) => return self.judge(&error).map(|()| None),
            reply => bail!("unexpected reply {reply:?}"),
        };
        let (events, position) = self.decode(&rows)?;
        let (count, is_empty) = (events.len(), events.is_empty());
        ensure!(count <= limit, "LIMIT {limit} gave {count} events");
        let Some(chain) = &mut self.chain else {
            ensure!(is_empty, "AFTER null gave events");
            return Ok(self.start(position, !response.warnings.is_empty()).await.map(|()| false));
        };
        self.stats.events += u32::try_from(count)?;
        self.stale.extend(events.iter().map(|event| event.target));
        chain.events.extend(events);
        chain.positions.push((position, chain.events.len()));
        self.refresh().await;
        if is_empty {
            sleep(IDLE_PAUSE).await;
        }
        Ok(Some(is_empty && response.warnings.is_empty() && self.stale.is_empty()))
    }

    /// Scans the table, and begins a chain at a position that was just returned.
    async fn start(&mut self, position: Vec<u8>, is_guessed: bool) -> Option<()> {
        let first_write = self.workload.history.borrow().now();
        self.mirror = self.read(&self.tokens()).await?;
        self.stale.clear();
        self.chain = Some(Chain {
            first_write,
            is_guessed,
            positions: vec![(position, 0)],
            events: Vec::new(),
        });
        Some(())
    }

    /// Reads the stale rows. Those whose read fails stay stale.
    async fn refresh(&mut self) {
        while let Some(&target) = self.stale.first() {
            let Some(rows) = self.read(&format!("WHERE {}", target.condition())).await else {
                return;
            };
            self.mirror.retain(|(k, c), _| *k != target.k || target.c.is_some_and(|it| it != *c));
            self.mirror.extend(rows);
            self.stale.remove(&target);
        }
    }

    /// Reads rows at QUORUM. Returns `None` if the read fails or needs stand-ins.
    async fn read(&mut self, clause: &str) -> Option<Mirror> {
        let select = format!("SELECT k, c, v FROM {KEYSPACE}.{} {clause}", self.table.name());
        let node = self.session.connect().await?;
        let response = self.session.query(node, &select, Consistency::Quorum).await?;
        let Reply::Rows(rows) = response.reply else { return None };
        let mut mirror = Mirror::new();
        for row in 0..rows.count() {
            let key = (rows.int(row, "k").ok()?, rows.int(row, "c").ok()?);
            mirror.entry(key).or_default().push(rows.integer_at(row, 2).ok());
        }
        for values in mirror.values_mut() {
            values.sort_unstable();
        }
        (!response.warnings.iter().any(|it| it.contains("stand-in"))).then_some(mirror)
    }

    /// Returns the events and the position of a page.
    fn decode(&self, rows: &Rows) -> Result<(Vec<Event>, Vec<u8>)> {
        let last = rows.count().checked_sub(1).context("a page has no rows")?;
        ensure!(rows.text(last, "kind")? == "position", "a page does not end with a position");
        let mut history = self.workload.history.borrow_mut();
        let mut events: Vec<Event> = Vec::new();
        for row in 0..last {
            let (kind, id) = (rows.text(row, "kind")?, rows.bytes(row, "id")?.to_vec());
            let c = if kind == "range_delete" { None } else { Some(rows.int(row, "c")?) };
            let target = Target { table: self.table, k: rows.int(row, "k")?, c };
            ensure!(self.follows(target), "an event of {target:?} is outside the token bounds");
            let shown = match (kind, rows.integer_at(row, 2)) {
                ("upsert", Ok(value)) => history.show(target, value)?,
                ("delete" | "range_delete", Err(_)) => Vec::new(),
                (_, value) => bail!("an event of kind {kind} has the value {:?}", value.ok()),
            };
            if let Some(event) = events.last_mut().filter(|event| event.id == id) {
                event.shown.extend(shown);
            } else {
                let is_repair = rows.bytes(row, "is_repair")? != [0];
                events.push(Event { id, target, is_repair, shown, received: history.now() });
            }
        }
        Ok((events, rows.bytes(last, "position")?.to_vec()))
    }

    /// Ends the chain if the error says so.
    ///
    /// # Errors
    /// If nothing in this run justifies the error.
    fn judge(&mut self, error: &Refusal) -> Result<()> {
        let Workload { focus, tables, is_truncated, .. } = self.workload;
        let says = |start| error.code == INVALID && error.message.starts_with(start);
        // A node may learn of a new table slightly later than others.
        if (UNAVAILABLE..=READ_TIMEOUT).contains(&error.code) || says("unconfigured table") {
            return Ok(());
        }
        let guessed = usize::from(self.chain.as_ref().is_some_and(|chain| chain.is_guessed));
        let has_position = self.chain.take().is_some();
        self.stats.errors += u32::from(has_position);
        let is_justified = if !has_position {
            // The table has no log yet.
            error.code == INVALID && *focus == ChangeFocus::Altered
        } else if says("change position is too old") {
            focus.trims() || is_truncated.get() && self.table == tables[0]
        } else {
            says("change position has lost its logs")
                && losses::count(self.workload, self.testbed) + guessed >= QUORUM
        };
        ensure!(is_justified, "nothing justifies the error {error:?}");
        Ok(())
    }

    /// Returns the WHERE clause of the consumer's part of the table.
    fn tokens(&self) -> String {
        let clause = |(start, end)| format!("WHERE token(k) > {start} AND token(k) <= {end}");
        self.bounds.map(clause).unwrap_or_default()
    }

    fn follows(&self, target: Target) -> bool {
        let token = token(target.k);
        target.table == self.table && self.bounds.is_none_or(|it| it.0 < token && token <= it.1)
    }

    fn wrong(&self, wrong: &str) {
        let (table, pace) = (self.table.name(), self.pace);
        self.testbed.ledger.record_violation(format!("changes of {table} ({pace:?}): {wrong}"));
    }
}
