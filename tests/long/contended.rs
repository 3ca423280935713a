//! Concurrent writes to a few rows of three tables, with a history for the consistency checkers.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::atomic::{AtomicI64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::checkers::latest::LatestRow;
use harness::checkers::siblings::{Owed, SiblingRow};
use harness::cql::blob_literal;
use harness::{Client, Cluster, Consistency, Rows, TestRng, Writer, Writers, wait};
use parking_lot::Mutex;

/// The keyspace and the tables.
pub(crate) const DEFINITIONS: &[&str] = &[
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE app.strict (k int PRIMARY KEY, v text) WITH sloppy_quorum = false",
    "CREATE TABLE app.sloppy (k int PRIMARY KEY, v text) WITH sloppy_quorum = true",
    "CREATE TABLE app.latest (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
];

const WRITERS: usize = 4;

/// How many rows each table has.
const ROWS: usize = 40;

/// A siblings table.
struct SiblingTable {
    name: &'static str,
    /// Whether every read at QUORUM sees what was acknowledged before it.
    is_strict: bool,
    rows: Vec<Mutex<SiblingRow>>,
}

/// The writers and their history.
pub(crate) struct Load {
    writers: Writers,
    siblings: [SiblingTable; 2],
    latest: Vec<Mutex<LatestRow>>,
    next_time: AtomicI64,
    /// One generator for each writer.
    chances: Vec<Mutex<TestRng>>,
    wrong: Mutex<Vec<String>>,
}

/// The history of each row at some time, with the writes that a read must reflect.
pub(crate) struct ExpectedRows {
    siblings: Vec<(SiblingRow, Owed)>,
    latest: Vec<(LatestRow, Option<i64>)>,
}

impl Load {
    pub(crate) fn new(nodes: Vec<IpAddr>, chance: &mut TestRng) -> Self {
        let table = |name, is_strict| SiblingTable {
            name,
            is_strict,
            rows: (0..ROWS).map(|_| Mutex::default()).collect(),
        };
        Self {
            writers: Writers::new(WRITERS, Consistency::Quorum, nodes),
            siblings: [table("strict", true), table("sloppy", false)],
            latest: (0..ROWS).map(|_| Mutex::default()).collect(),
            next_time: AtomicI64::new(wait::wall_us()),
            chances: (0..WRITERS).map(|_| Mutex::new(chance.split())).collect(),
            wrong: Mutex::default(),
        }
    }

    /// Runs the writers while `disturb` runs, and returns the violations that their reads found.
    pub(crate) fn run_while(&self, disturb: impl FnOnce() -> Result<()>) -> Result<Vec<String>> {
        // The pause leaves CPU time to the tests that run beside this one. The proofs set it to 0.
        let pause = Duration::from_millis(wait::count_of("LOAD_PAUSE_MS", 20)?.try_into()?);
        let step = |writer: &mut Writer<'_>| {
            self.step(writer, &mut self.chances[writer.number].lock());
            thread::sleep(pause);
        };
        self.writers.run_while(step, disturb)?;
        eprintln!("{}", self.writers.summary());
        Ok(self.take_violations())
    }

    pub(crate) fn take_violations(&self) -> Vec<String> {
        std::mem::take(&mut *self.wrong.lock())
    }

    /// Returns what the rows may be in a copy that `copy` makes.
    pub(crate) fn expected_after(&self, copy: impl FnOnce() -> Result<()>) -> Result<ExpectedRows> {
        let siblings = || self.siblings.iter().flat_map(|table| &table.rows);
        let owed_siblings: Vec<_> = siblings().map(|row| row.lock().owed()).collect();
        let owed_latest: Vec<_> = self.latest.iter().map(|row| row.lock().owed()).collect();
        copy()?;
        Ok(ExpectedRows {
            siblings: siblings().map(|row| row.lock().clone()).zip(owed_siblings).collect(),
            latest: self.latest.iter().map(|row| row.lock().clone()).zip(owed_latest).collect(),
        })
    }

    /// Reads all rows at QUORUM through every node, and checks them against the history.
    pub(crate) fn check_settled(&self, cluster: &Cluster) -> Result<()> {
        let expected = self.expected_after(|| Ok(()))?;
        for node in cluster.running() {
            self.read_all(&mut node.client()?, "app", Consistency::Quorum, &expected)?;
        }
        let wrong = self.take_violations();
        ensure!(wrong.is_empty(), "after healing: {wrong:#?}");
        Ok(())
    }

    /// Reads all rows and records their violations. Fails only if a request does.
    pub(crate) fn read_all(
        &self,
        client: &mut Client,
        keyspace: &str,
        level: Consistency,
        expected: &ExpectedRows,
    ) -> Result<()> {
        for key in 0..ROWS {
            let mut read = |table: &str| {
                let select = format!("SELECT v FROM {keyspace}.{table} WHERE k = {key}");
                client.rows_at(&select, level)?.texts("v")
            };
            for (table, rows) in self.siblings.iter().zip(expected.siblings.chunks(ROWS)) {
                let (row, owed) = &rows[key];
                self.note(table.name, key, row.check(owed, &read(table.name)?));
            }
            let (row, owed) = &expected.latest[key];
            self.note("latest", key, row.check(*owed, read("latest")?.pop().as_deref()));
        }
        Ok(())
    }

    /// Reads or writes one row.
    pub(crate) fn step(&self, writer: &mut Writer<'_>, chance: &mut TestRng) {
        let key = chance.below(ROWS);
        let time = self.next_time.fetch_add(1, Ordering::Relaxed);
        let name = format!("{}/{time}", writer.number);
        match chance.below(3) {
            2 if chance.below(3) == 0 => self.read_latest(writer, key),
            2 => {
                let row = &self.latest[key];
                row.lock().begin(time, Some(name.clone()));
                let outcome = writer.write(&format!(
                    "INSERT INTO app.latest (k, v) VALUES ({key}, '{name}') USING TIMESTAMP {time}"
                ));
                row.lock().end(time, outcome);
            }
            table => {
                self.write_sibling(writer, &self.siblings[table], key, &name, chance.below(10));
            }
        }
    }

    /// Adds a sibling blindly (`act` 0), or reads a row and deletes (1) or replaces its siblings.
    fn write_sibling(
        &self,
        writer: &mut Writer<'_>,
        table: &SiblingTable,
        key: usize,
        name: &str,
        act: usize,
    ) {
        let read = if act == 0 {
            Some(Default::default())
        } else {
            self.read_siblings(writer, table, key)
        };
        let Some((seen, context)) = read else { return };
        let (row, table, is_removal) = (&table.rows[key], table.name, act == 1);
        let statement = if is_removal {
            format!("DELETE FROM app.{table} {context} WHERE k = {key}")
        } else {
            format!("INSERT INTO app.{table} (k, v) VALUES ({key}, '{name}') {context}")
        };
        row.lock().begin(name, seen, is_removal);
        let outcome = writer.write(&statement);
        row.lock().end(name, outcome);
    }

    /// Returns the values of a row, and the clause that replaces them.
    fn read_siblings(
        &self,
        writer: &mut Writer<'_>,
        table: &SiblingTable,
        key: usize,
    ) -> Option<(BTreeSet<String>, String)> {
        let owed = table.rows[key].lock().owed();
        let rows =
            writer.read(&format!("SELECT context(), v FROM app.{} WHERE k = {key}", table.name))?;
        let read = siblings(&rows).map_err(|error| self.note(table.name, key, [error]));
        let (found, context) = read.ok()?;
        if table.is_strict {
            self.note(table.name, key, table.rows[key].lock().check(&owed, &found));
        }
        Some((found.into_iter().collect(), format!("USING CONTEXT {context}")))
    }

    fn read_latest(&self, writer: &mut Writer<'_>, key: usize) {
        let owed = self.latest[key].lock().owed();
        let rows = writer.read(&format!("SELECT v FROM app.latest WHERE k = {key}"));
        let Some(Ok(found)) = rows.map(|rows| rows.texts("v")) else { return };
        let wrong = self.latest[key].lock().check(owed, found.first().map(String::as_str));
        self.note("latest", key, wrong);
    }

    fn note(&self, table: &str, key: usize, wrong: impl IntoIterator<Item = impl Display>) {
        self.wrong.lock().extend(wrong.into_iter().map(|it| format!("app.{table} {key}: {it:#}")));
    }
}

/// Returns the values of a row and its context as a CQL literal.
fn siblings(rows: &Rows) -> Result<(Vec<String>, String)> {
    let context = rows.cells.first().and_then(|row| row.first()).cloned().flatten();
    let context = context.context("context() returned no row or null")?;
    if rows.cells.iter().any(|row| row[0].as_ref() != Some(&context)) {
        bail!("one row has two contexts");
    }
    Ok((rows.texts("v")?, blob_literal(&context)))
}
