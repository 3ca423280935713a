//! The clients. They record each write in the model, and check each read against it.
//!
//! The load changes every few seconds, whatever the operator does. A burst uses all tables. A trickle
//! uses only one, so the memtables and the background jobs see very different mixes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::bank::Bank;
use harness::changes::Consumer;
use harness::checkers::WriteOutcome;
use harness::checkers::refusals::fate;
use harness::checkers::table::{RowChange, RowKey};
use harness::cluster::{settle, settle_true};
use harness::cql::blob_literal;
use harness::cql::code::SERVER_ERROR;
use harness::{Client, Cluster, Consistency, TestRng, Writer, Writers, wait};
use parking_lot::Mutex;

use super::deck::Deck;
use super::operations::define;
use super::tables::{GROUPS, PARTITIONS, Query, ROWS, Table, Usage, keys_of, tick};
use crate::contended;

const CLIENTS: usize = 8;

/// The first clients only use the bank, so that the faults interrupt some transactions.
const BANK_CLIENTS: usize = 2;

/// The pause of each client in a trickle.
const PAUSE: Duration = Duration::from_millis(60);

/// The most writes that the consumer may be behind. Their log must stay the smaller one, because
/// `cdc.bytes_max` cuts the larger.
const UNREAD_MAX: usize = 1_500;

/// The writes that a table gets right before a mistake.
const AWAITED_WRITES: usize = 40;

pub(super) struct Load {
    pub(super) tables: Vec<Table>,
    /// The tables whose checkers also know which concurrent writes must survive as siblings.
    pub(super) contended: contended::Load,
    pub(super) bank: Bank,
    consumer: Mutex<Consumer>,
    /// The values of the followed table that were acknowledged, and those that had an event.
    published: Mutex<BTreeSet<i64>>,
    delivered: Mutex<BTreeSet<i64>>,
    writers: Writers,
    randoms: Vec<Mutex<TestRng>>,
    phase: Mutex<Phase>,
    next_series_row: AtomicUsize,
    never_succeeded: Mutex<BTreeSet<(String, Request)>>,
    violation: Mutex<Option<anyhow::Error>>,
}

#[derive(Debug, Clone, Copy)]
enum Pace {
    Burst,
    Trickle,
    Silence,
}

/// The current pace, and what decides the next one.
struct Phase {
    number: usize,
    pace: Pace,
    /// The table of a trickle.
    table: usize,
    ends: Instant,
    paces: Deck<Pace>,
    random: TestRng,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Request {
    Update,
    UpdateMany,
    UpdateExpiring,
    LoggedBatch,
    /// Writes or deletes a row that is soon left alone. Its tombstone can then be purged, and no
    /// later write hides its loss or its return.
    ChangeRecent,
    Append,
    Delete,
    DeleteRange,
    Increment,
    KeyedIncrement,
    Read,
    ReadIndex,
    ReadView,
}

impl Load {
    /// Creates the tables, and fills those that are never written again.
    pub(super) fn create(cluster: &Cluster, random: &mut TestRng) -> Result<Self> {
        let node = &cluster.nodes()[0];
        let tables = Table::all(random);
        cluster.define(contended::DEFINITIONS)?;
        tables.iter().try_for_each(|table| define(node.address(), &table.definitions()))?;
        let bank = Bank::open(cluster, BANK_CLIENTS, random)?;
        let mut client = node.client()?;
        let mut consumer = Consumer::new("", "v");
        let mut never_succeeded = BTreeSet::new();
        for table in &tables {
            never_succeeded.extend(requests(table).into_iter().map(|it| (table.name.clone(), it)));
            match table.usage {
                Usage::Archive => fill(&mut client, table)?,
                Usage::Followed => consumer.table.clone_from(&table.name),
                _ => {}
            }
        }
        settle("a change position", || consumer.page(&mut client))?;
        let phase = Phase {
            number: 0,
            pace: Pace::Silence,
            table: 0,
            ends: wait::now(),
            paces: Deck::of(&[Pace::Burst, Pace::Trickle, Pace::Trickle, Pace::Silence]),
            random: random.split(),
        };
        Ok(Self {
            tables,
            contended: contended::Load::new(cluster.addresses(), random),
            bank,
            consumer: Mutex::new(consumer),
            published: Mutex::default(),
            delivered: Mutex::default(),
            writers: Writers::new(CLIENTS, Consistency::Quorum, cluster.addresses()),
            randoms: (0..CLIENTS).map(|_| Mutex::new(random.split())).collect(),
            phase: Mutex::new(phase),
            next_series_row: AtomicUsize::new(0),
            never_succeeded: Mutex::new(never_succeeded),
            violation: Mutex::default(),
        })
    }

    pub(super) fn run_while(&self, operate: impl FnOnce() -> Result<()>) -> Result<()> {
        let outcome = self.writers.run_while(|writer| self.step(writer), operate);
        eprintln!("{}", self.writers.summary());
        self.check().and(outcome)
    }

    /// Fails if a client has got a wrong result.
    pub(super) fn check(&self) -> Result<()> {
        let violations = self.contended.take_violations();
        ensure!(violations.is_empty(), "{violations:#?}");
        ensure!(!self.writers.error_codes().contains(&SERVER_ERROR), self.writers.summary());
        self.violation.lock().take().map_or(Ok(()), Err)
    }

    /// Reads the change stream until each write that is acknowledged by now has had its event.
    pub(super) fn follow_changes(&self, client: &mut Client) -> Result<()> {
        let mut missing = std::mem::take(&mut *self.published.lock());
        let mut delivered = self.delivered.lock();
        settle("the change stream", || {
            loop {
                let events = self.consumer.lock().page(client)?;
                for event in events.iter().filter(|event| !event.is_repair) {
                    if let Some(value) = event.text.strip_prefix("upsert | ") {
                        delivered.insert(value.parse()?);
                    }
                }
                missing.retain(|value| !delivered.remove(value));
                if events.is_empty() {
                    ensure!(missing.is_empty(), "writes without an event: {missing:?}");
                    return Ok(());
                }
            }
        })
    }

    /// Keeps up a burst until the clients have changed some rows of a table.
    pub(super) fn wait_for_writes(&self, table: &Table) -> Result<()> {
        let goal = table.acknowledged() + AWAITED_WRITES;
        settle_true("the clients' writes", || {
            self.phase.lock().pace = Pace::Burst;
            Ok(table.acknowledged() >= goal)
        })
    }

    pub(super) fn never_succeeded(&self) -> Vec<String> {
        let requests = self.never_succeeded.lock();
        let requests = requests.iter().map(|(table, it)| format!("{it:?} of {table}"));
        let bank = [("a transfer", self.bank.answered()), ("an audit", self.bank.audits())];
        let bank = bank.into_iter().filter(|(_, count)| *count == 0);
        requests.chain(bank.map(|(name, _)| name.to_owned())).collect()
    }

    fn written_tables(&self) -> impl Iterator<Item = &Table> {
        self.tables.iter().filter(|table| table.usage != Usage::Archive)
    }

    fn step(&self, writer: &mut Writer<'_>) {
        let random = &mut *self.randoms[writer.number].lock();
        let Some(table) = self.wait_for_turn(random) else { return };
        if writer.number < BANK_CLIENTS {
            if let Err(error) = self.bank.step(writer) {
                self.violation.lock().get_or_insert(error.context("a client of the bank"));
                thread::sleep(PAUSE);
            }
        } else if writer.number == BANK_CLIENTS {
            // One client sends only logged batches, so that the faults interrupt some.
            let table = random.of_these(&self.tables);
            if requests(table).contains(&Request::LoggedBatch) {
                self.send(writer, table, Request::LoggedBatch, random);
            }
        } else if let Some(table) = self.written_tables().nth(table) {
            let request = *random.of_these(&requests(table));
            if self.send(writer, table, request, random) {
                self.never_succeeded.lock().remove(&(table.name.clone(), request));
            }
        } else {
            self.contended.step(writer, random);
        }
        // Otherwise a node that has joined or restarted would get no clients.
        if random.below(100) == 0 {
            writer.disconnect();
        }
    }

    /// Keeps the pace, and returns the index of the next table. The indexes after the last table
    /// stand for the contended ones.
    fn wait_for_turn(&self, random: &mut TestRng) -> Option<usize> {
        let choices = self.written_tables().count() + 2;
        let mut guard = self.phase.lock();
        let phase = &mut *guard;
        if wait::now() >= phase.ends {
            phase.number += 1;
            phase.pace = phase.paces.draw(&mut phase.random);
            phase.table = phase.random.below(choices);
            phase.ends = wait::now() + Duration::from_secs(1 + phase.random.below(8) as u64);
        }
        let table = match phase.pace {
            Pace::Burst => return Some(random.below(choices)),
            Pace::Trickle => Some(phase.table),
            Pace::Silence => None,
        };
        drop(guard);
        thread::sleep(PAUSE);
        table
    }

    /// Returns whether the request has succeeded.
    fn send(
        &self,
        writer: &mut Writer<'_>,
        table: &Table,
        request: Request,
        random: &mut TestRng,
    ) -> bool {
        let Some(_turn) = table.take_turn() else {
            thread::sleep(PAUSE);
            return false;
        };
        if table.usage == Usage::Followed && self.published.lock().len() >= UNREAD_MAX {
            return false;
        }
        let partition = random.below(PARTITIONS);
        let row = random.below(ROWS);
        let key = (partition, row);
        let range = keys_of(partition, row..row + 1 + random.below(ROWS - row));
        match request {
            Request::Update => self.update(writer, table, &[key], None),
            Request::UpdateExpiring => self.update(writer, table, &[key], Some(8)),
            Request::UpdateMany => self.update(writer, table, &range, None),
            Request::LoggedBatch => batch(table, key, |statement| writer.write(statement)),
            Request::ChangeRecent => {
                let row = ROWS + 4 * self.phase.lock().number + random.below(16);
                let keys = [(row % PARTITIONS, row)];
                match random.below(2) {
                    0 => self.update(writer, table, &keys, None),
                    _ => delete(writer, table, &keys),
                }
            }
            Request::Append => self.append(writer, table, partition, random),
            Request::Delete => delete(writer, table, &[key]),
            Request::DeleteRange => delete(writer, table, &range),
            Request::Increment => increment(writer, table, (partition, 0), ""),
            Request::KeyedIncrement => {
                let select = format!(
                    "SELECT idempotency_key() FROM app.{} WHERE p = {partition}",
                    table.name
                );
                let Some(key) = read_blob(writer, &select) else { return false };
                increment(writer, table, (partition, 1), &format!("USING IDEMPOTENCY KEY {key}"))
            }
            Request::Read => self.read(writer, table, Query::Partition(partition)),
            Request::ReadIndex => self.read(writer, table, Query::Index(tick() % GROUPS)),
            Request::ReadView => self.read(writer, table, Query::View(tick() % GROUPS)),
        }
    }

    fn update(
        &self,
        writer: &mut Writer<'_>,
        table: &Table,
        keys: &[RowKey],
        ttl_s: Option<i64>,
    ) -> bool {
        // The write begins before its context is read, so it replaces all that came before it.
        let value = tick();
        let using = if table.mode == "siblings" {
            let (p, c) = keys[0];
            let select =
                format!("SELECT context() FROM app.{} WHERE p = {p} AND c = {c}", table.name);
            let Some(context) = read_blob(writer, &select) else {
                return false;
            };
            format!("USING CONTEXT {context}")
        } else {
            timestamp(table, value)
        };
        let using = match ttl_s {
            Some(ttl_s) if using.is_empty() => format!("USING TTL {ttl_s}"),
            Some(ttl_s) => format!("{using} AND TTL {ttl_s}"),
            None => using,
        };
        let change =
            ttl_s.map_or(RowChange::Set(value), |it| RowChange::Expiring(value, it * 1_000_000));
        let send = || writer.write(&table.update(keys, value, &using));
        let is_acknowledged = table.record(keys, change, value, send);
        if is_acknowledged && table.usage == Usage::Followed {
            self.published.lock().insert(value);
        }
        is_acknowledged
    }

    /// Adds up to 256 rows to the time series. A few single rows outlive the test.
    fn append(
        &self,
        writer: &mut Writer<'_>,
        table: &Table,
        partition: usize,
        random: &mut TestRng,
    ) -> bool {
        let count = 1 << random.below(9);
        let first = self.next_series_row.fetch_add(count, Ordering::Relaxed);
        let keys = keys_of(partition, first..first + count);
        let ttl_s = if count == 1 { 86_400 } else { *random.of_these(&[5, 6, 15]) };
        self.update(writer, table, &keys, Some(ttl_s))
    }

    fn read(&self, writer: &mut Writer<'_>, table: &Table, query: Query) -> bool {
        let began_us = tick();
        let Some(rows) = writer.read(&table.select("app", query)) else { return false };
        if let Err(error) = table.check(query, began_us, None, &rows) {
            self.violation.lock().get_or_insert(error.context("a client's read at QUORUM"));
        }
        true
    }
}

/// Returns the requests that a table gets. A repeated one is more frequent.
fn requests(table: &Table) -> Vec<Request> {
    let mut requests = match table.usage {
        // Even a read would repair the replicas, and so hide a loss.
        Usage::Archive => return Vec::new(),
        Usage::Series => return [vec![Request::Append; 7], vec![Request::Read]].concat(),
        Usage::Counters => return vec![Request::Increment, Request::KeyedIncrement, Request::Read],
        Usage::Followed | Usage::Scratch => vec![Request::Read],
        Usage::Busy => [vec![Request::Read], vec![Request::ChangeRecent; 8]].concat(),
    };
    if table.is_indexed() {
        requests.extend([Request::ReadIndex, Request::ReadView]);
    }
    requests.extend([Request::Update; 20]);
    requests.push(Request::Delete);
    if table.usage != Usage::Followed {
        requests.push(Request::DeleteRange);
        requests.extend([Request::UpdateExpiring; 4]);
        if table.mode != "siblings" {
            requests.push(Request::UpdateMany);
            requests.extend([Request::LoggedBatch; 3]);
        }
    }
    requests
}

fn fill(client: &mut Client, table: &Table) -> Result<()> {
    for partition in 0..PARTITIONS {
        let keys = keys_of(partition, 0..ROWS);
        settle("a write to all replicas", || {
            let value = tick();
            let reply = client.query_at(&table.update(&keys, value, ""), Consistency::All);
            let outcome = || reply.as_ref().map_or(WriteOutcome::Open, fate);
            ensure!(table.record(&keys, RowChange::Set(value), value, outcome), "{reply:?}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Has `send` execute a logged batch of two rows: `key`, and one in the next CQL partition.
pub(super) fn batch(table: &Table, key: RowKey, send: impl FnOnce(&str) -> WriteOutcome) -> bool {
    let keys = [key, ((key.0 + 1) % PARTITIONS, key.1)];
    let value = tick();
    let updates = keys.map(|key| table.update(&[key], value, &timestamp(table, value)));
    let statement = format!("BEGIN BATCH {}; APPLY BATCH", updates.join("; "));
    table.record(&keys, RowChange::Set(value), value, || send(&statement))
}

/// Deletes consecutive rows of one CQL partition.
fn delete(writer: &mut Writer<'_>, table: &Table, keys: &[RowKey]) -> bool {
    let began_us = tick();
    let (partition, first) = keys[0];
    let rows = match keys.len() {
        1 => format!("c = {first}"),
        count => format!("c >= {first} AND c < {}", first + count),
    };
    let using = timestamp(table, began_us);
    let statement =
        format!("DELETE FROM app.{} {using} WHERE p = {partition} AND {rows}", table.name);
    table.record(keys, RowChange::Delete, began_us, || writer.write(&statement))
}

fn increment(writer: &mut Writer<'_>, table: &Table, (p, c): RowKey, using: &str) -> bool {
    let statement =
        format!("UPDATE app.{} {using} SET v = v + 1 WHERE p = {p} AND c = {c}", table.name);
    table.record(&[(p, c)], RowChange::Add(1), tick(), || writer.write(&statement))
}

/// Returns the first value of a result, as a CQL literal.
fn read_blob(writer: &mut Writer<'_>, select: &str) -> Option<String> {
    writer.read(select)?.cells.first()?[0].as_deref().map(blob_literal)
}

/// Gives an LWW write the client's time, as drivers do.
pub(super) fn timestamp(table: &Table, now_us: i64) -> String {
    if table.mode == "lww" { format!("USING TIMESTAMP {now_us}") } else { String::new() }
}
