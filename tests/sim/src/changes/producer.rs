//! A client that writes and deletes the shared rows, with every kind of statement.

use std::rc::Rc;
use std::time::Duration;

use harness::checkers::{WriteOutcome, refusals};
use harness::cql::blob_literal;
use harness::{Consistency, Reply};
use server::clock::Random;
use tokio::time::sleep;

use super::history::Target;
use super::{WORK_DURATION, Workload};
use crate::host::EPOCH_US;
use crate::ledger::Ledger;
use crate::scenarios::Testbed;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};

/// Maximum think time between two actions.
const THINK_MAX: Duration = Duration::from_millis(160);

/// The number of rows in a CQL partition.
const ROWS: usize = 2;

/// The levels that include a quorum. The change stream has every write that they acknowledge.
const QUORUMS: [Consistency; 4] =
    [Consistency::Quorum, Consistency::LocalQuorum, Consistency::EachQuorum, Consistency::All];

/// One client.
pub(crate) struct Producer {
    workload: Rc<Workload>,
    session: Session,
    random: Random,
    ledger: Rc<Ledger>,
}

impl Producer {
    pub(super) fn new(number: u8, workload: Rc<Workload>, testbed: &Testbed) -> Self {
        Self {
            workload,
            session: Session::new(number, testbed),
            random: Random::seeded(testbed.random.next_u64()),
            ledger: Rc::clone(&testbed.ledger),
        }
    }

    pub(super) async fn work(&mut self) {
        let until = turmoil::elapsed() + WORK_DURATION;
        while turmoil::elapsed() < until {
            sleep(self.random.up_to(THINK_MAX)).await;
            self.act().await;
        }
    }

    /// Sends one random statement.
    pub(crate) async fn act(&mut self) {
        let Some(node) = self.session.connect().await else { return };
        let target = self.pick_row();
        let is_counter = target.table.has_counter();
        match self.random.below(16) {
            0 | 1 => self.write(node, target, true, "").await,
            2 => self.write(node, Target { c: None, ..target }, true, "").await,
            3..6 => self.write_batch(node, target).await,
            6..9 if !is_counter => self.write_if(node, target).await,
            9..13 if target.table.keeps_siblings() => self.overwrite(node, target).await,
            _ => self.write(node, target, false, "").await,
        }
    }

    /// Writes a row of each table in the contended ring partition, through `node`.
    pub(crate) async fn write_contended(&mut self, node: u8) {
        self.session.pinned = Some(node);
        for table in self.workload.tables {
            if self.session.connect().await.is_some() {
                let target = Target { table, k: self.workload.keys[0], c: Some(0) };
                self.write(node, target, false, "").await;
            }
        }
        self.session.pinned = None;
    }

    async fn write(&mut self, node: u8, target: Target, is_delete: bool, using: &str) {
        let using = if using.is_empty() { &self.timestamp(target.table) } else { using };
        let (id, statement) = self.begin(target, is_delete, using);
        let level = self.level(target.table);
        let response = self.session.query(node, &statement, level).await;
        self.end(id, response.map_or(WriteOutcome::Open, |it| refusals::fate(&it.reply)), level);
    }

    /// Reads a row and replaces its siblings.
    async fn overwrite(&mut self, node: u8, target: Target) {
        let (table, row) = (target.table.name(), target.condition());
        let select = format!("SELECT context() FROM {KEYSPACE}.{table} WHERE {row}");
        let response = self.session.query(node, &select, Consistency::One).await;
        let Some(Reply::Rows(rows)) = response.map(|it| it.reply) else { return };
        let context = rows.bytes(0, "context()").map(blob_literal);
        let using = context.map(|it| format!("USING CONTEXT {it}")).unwrap_or_default();
        self.write(node, target, false, &using).await;
    }

    /// Writes two rows. They may be in one CQL partition, and in two tables.
    async fn write_batch(&mut self, node: u8, first: Target) {
        let (second, is_counter) = (self.pick_row(), first.table.has_counter());
        if second == first || second.table.has_counter() != is_counter {
            return;
        }
        let [(one, first_text), (other, second_text)] = [first, second]
            .map(|it| self.begin(it, self.random.below(4) == 0, &self.timestamp(it.table)));
        let kind = if is_counter { "COUNTER" } else { ["", "UNLOGGED"][self.random.below(2)] };
        let batch = format!("BEGIN {kind} BATCH {first_text}; {second_text}; APPLY BATCH");
        let level = self.level(first.table);
        // A batch that fails may have written one of its CQL partitions.
        let outcome = match self.session.query(node, &batch, level).await.map(|it| it.reply) {
            Some(Reply::Void) => WriteOutcome::Acknowledged,
            _ => WriteOutcome::Open,
        };
        self.end(one, outcome, level);
        self.end(other, outcome, level);
    }

    /// Writes or deletes a row with a conditional statement.
    async fn write_if(&mut self, node: u8, target: Target) {
        let (id, statement) = self.begin(target, self.random.below(4) == 0, "");
        let is_insert = statement.starts_with("INSERT");
        let condition = if is_insert { "IF NOT EXISTS" } else { "IF EXISTS" };
        let (statement, level) = (format!("{statement} {condition}"), Consistency::Quorum);
        let outcome = match self.session.query(node, &statement, level).await.map(|it| it.reply) {
            Some(Reply::Rows(rows)) if rows.bytes(0, "[applied]").is_ok_and(|it| it == [0]) => {
                WriteOutcome::Refused
            }
            reply => reply.as_ref().map_or(WriteOutcome::Open, refusals::fate),
        };
        self.end(id, outcome, level);
    }

    /// Records the start of a write, and returns its id and its statement.
    fn begin(&self, target: Target, is_delete: bool, using: &str) -> (usize, String) {
        let mut history = self.workload.history.borrow_mut();
        let value = history.next_value(target).filter(|_| !is_delete);
        let (table, row) = (format!("{KEYSPACE}.{}", target.table.name()), target.condition());
        // An UPDATE of a siblings table needs a context.
        let is_insert = target.table.keeps_siblings() || self.random.below(3) == 0;
        let statement = match (value, target.c) {
            (Some(value), _) if target.table.has_counter() => {
                format!("UPDATE {table} SET v = v + {value} WHERE {row}")
            }
            (Some(value), Some(c)) if is_insert => {
                format!("INSERT INTO {table} (k, c, v) VALUES ({}, {c}, {value}) {using}", target.k)
            }
            (Some(value), _) => format!("UPDATE {table} {using} SET v = {value} WHERE {row}"),
            (None, Some(_)) => format!("DELETE FROM {table} {using} WHERE {row}"),
            (None, None) => {
                format!("DELETE FROM {table} {using} WHERE {row} AND c >= {}", self.pick_c())
            }
        };
        (history.begin(target, value), statement)
    }

    fn end(&self, id: usize, outcome: WriteOutcome, level: Consistency) {
        let acknowledged = &self.ledger.acknowledged;
        acknowledged.set(acknowledged.get() + u32::from(outcome == WriteOutcome::Acknowledged));
        self.workload.history.borrow_mut().end(id, outcome, QUORUMS.contains(&level));
    }

    /// Returns the USING clause of the next write. Two deletes in an LWW table would be one event
    /// if they had the same timestamp.
    fn timestamp(&self, table: Table) -> String {
        if !table.is_lww() {
            return String::new();
        }
        let elapsed_us =
            turmoil::elapsed().as_micros() + self.workload.history.borrow().now() as u128;
        format!("USING TIMESTAMP {}", u128::from(EPOCH_US.unsigned_abs()) + elapsed_us)
    }

    fn level(&self, table: Table) -> Consistency {
        if self.random.below(3) == 0 { table.write_level(&self.random) } else { QUORUMS[0] }
    }

    fn pick_row(&self) -> Target {
        let Workload { tables, keys, .. } = &*self.workload;
        let table = tables[self.random.below(tables.len())];
        Target { table, k: keys[self.random.below(keys.len())], c: Some(self.pick_c()) }
    }

    fn pick_c(&self) -> i32 {
        i32::try_from(self.random.below(ROWS)).expect("there are few rows")
    }
}
