//! The client workload: writes, reads, resolves siblings and deletes, and checks every read.

mod batches;
mod beside;
mod counters;
mod elements;
mod merged;
mod ranges;
mod unset;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::try_join_all;
use harness::checkers::refusals::{self, RequestKind};
use harness::checkers::{WriteOutcome, echoes, siblings};
use harness::cql::blob_literal;
use harness::{Consistency, Refusal, Reply, Rows};
use server::clock::Random;
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::client::Client;
use crate::fabric::{Fabric, HostNetwork};
use crate::form::{Form, insert};
use crate::host::{self, NODES};
use crate::ledger::{Ledger, RowId, Stage};
use crate::plan::Plan;
use crate::record::Tracer;
use crate::scenarios::Testbed;
use crate::tables::{KEYSPACE, Table, keyspace_definition};

pub(crate) use self::merged::Content;

/// Number of concurrent clients.
pub(crate) const WRITERS: u8 = 8;

/// All clients continue until this many writes are acknowledged. With fewer, a run proves nothing.
const ACKNOWLEDGED_MIN: u32 = 10;

/// How far ahead of the current time a client's write timestamp may be.
const AHEAD_MAX: Duration = Duration::from_millis(400);

/// Number of distinct values in the `echo` table.
const ECHOES: usize = 2;

/// In runs with schema changes, one action in this many creates a table.
const DEFINING_EVERY: usize = 16;

/// Retry limit and delay for setup and final checks.
pub(crate) const TRIES_MAX: usize = 100;
pub(crate) const TRY_AGAIN: Duration = Duration::from_millis(200);

/// The address that all clients share. Each extra simulated host would slow the run down.
pub(crate) const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 1, 1));

/// One client.
pub(crate) struct Writer {
    me: u8,
    ledger: Rc<Ledger>,
    network: HostNetwork,
    record: Tracer,
    random: Random,
    connected: Option<Client>,
    /// The only coordinator that this client uses, if it is pinned.
    only: Option<u8>,
    written: u32,
    acknowledged: u32,
    /// The map elements that this client has added and not removed.
    elements: Vec<elements::Element>,
    /// The last increment with an idempotency key.
    keyed: Option<counters::KeyedIncrement>,
    seed: u64,
    plan: Plan,
    form: Form,
    range_rows: ranges::RangeRows,
}

/// The result of reading a row of a siblings table.
struct Seen {
    context: Vec<u8>,
    names: Vec<String>,
}

impl Writer {
    pub(crate) fn new(
        me: u8,
        seed: u64,
        ledger: Rc<Ledger>,
        fabric: &Fabric,
        record: Tracer,
    ) -> Self {
        Self {
            me,
            ledger,
            network: fabric.of(ADDRESS),
            record,
            random: Random::seeded(seed ^ (u64::from(me) + 1) << 56),
            connected: None,
            only: None,
            written: 0,
            acknowledged: 0,
            elements: Vec::new(),
            keyed: None,
            seed,
            plan: Plan::of(seed),
            form: Form::of(seed),
            range_rows: ranges::RangeRows::new(),
        }
    }

    /// Runs the first client, which creates the tables and starts all clients. At the end, one
    /// client checks each table.
    pub(crate) async fn lead(mut self, others: Vec<Self>, testbed: Testbed) -> turmoil::Result {
        let keyspace = keyspace_definition(self.plan.replicas());
        let wide = Plan::deletes_ranges(self.seed).then(ranges::definition);
        let kept = Plan::leaves_values_unset(self.seed).then(unset::definition);
        let tables = Plan::tables(self.seed);
        let definitions: Vec<_> = tables.iter().map(|table| self.form.definition(*table)).collect();
        for statement in [keyspace].iter().chain(&wide).chain(&kept).chain(&definitions) {
            self.retry_until_ok(statement, Consistency::Quorum).await?;
        }
        if self.plan.writes_batches(self.seed) {
            for statement in batches::definitions() {
                self.retry_until_ok(&statement, Consistency::Quorum).await?;
            }
        }
        if self.plan.writes_elements(self.seed) {
            self.retry_until_ok(&elements::definition(), Consistency::Quorum).await?;
        }
        self.await_tables().await?;
        let ledger = Rc::clone(&self.ledger);
        ledger.stage.set(Stage::Working);
        let plan = self.plan;
        let mut clients: Vec<Self> = [self].into_iter().chain(others).collect();
        if let Plan::Scenario(scenario) = plan {
            testbed.run(scenario, &mut clients).await;
            ledger.done.set(WRITERS);
        } else {
            clients = try_join_all(clients.into_iter().map(|it| spawn_local(it.work()))).await?;
        }
        ledger.reach(Stage::Checking).await;
        if plan.purge_age().is_some() && Plan::deletes_ranges(clients[0].seed) {
            // Deleted rows must stay deleted without their range tombstones.
            testbed.until_ranges_are_purged().await;
        }
        let with_ranges = clients.iter_mut().filter(|it| !it.range_rows.is_empty());
        try_join_all(with_ranges.map(Self::check_ranges)).await?;
        const { assert!(Table::PLAIN.len() < WRITERS as usize) };
        const { assert!(Table::MERGING.len() < WRITERS as usize) };
        let mut clients = clients.into_iter();
        let mut last = clients.next_back().context("there are no clients")?;
        let checks = clients.zip(tables.iter().copied());
        try_join_all(checks.map(|(client, table)| client.check_settled(table))).await?;
        if plan.writes_batches(last.seed) {
            last.check_batches().await?;
        }
        if plan.writes_elements(last.seed) {
            last.check_elements().await?;
        }
        Ok(())
    }

    /// Waits until every node knows the tables, as drivers do after a schema change.
    async fn await_tables(&mut self) -> Result<()> {
        let last = *Plan::tables(self.seed).last().context("there are no tables")?;
        let select = self.form.select((last, 0), if last.merges() { "a" } else { "v" });
        for node in 0..NODES {
            for attempt in 1..=TRIES_MAX {
                self.connected = Client::connect(&self.network, host::address(node)).await.ok();
                let answer = self.ask(&select, Consistency::One).await;
                if matches!(answer, Ok(Reply::Rows(_))) {
                    break;
                }
                ensure!(attempt < TRIES_MAX, "node {node} does not serve the tables: {answer:?}");
                sleep(TRY_AGAIN).await;
            }
        }
        Ok(())
    }

    async fn work(mut self) -> Self {
        let (acts_max, lasts) = self.plan.work();
        let (mut acts, until) = (0, elapsed() + lasts);
        while acts < acts_max && elapsed() < until
            || self.ledger.acknowledged.get() < ACKNOWLEDGED_MIN
        {
            acts += 1;
            sleep(self.random.up_to(self.plan.think_max())).await;
            // An error leaves the outcome unknown, so there is nothing to check.
            let _ = self.act().await;
        }
        self.ledger.done.set(self.ledger.done.get() + 1);
        self
    }

    /// Performs `count` random actions.
    pub(crate) async fn act_some(&mut self, count: usize) {
        for _ in 0..count {
            sleep(self.random.up_to(self.plan.think_max())).await;
            // As above.
            let _ = self.act().await;
        }
    }

    /// Returns the number of this client's acknowledged writes.
    pub(crate) fn acknowledged(&self) -> u32 {
        self.acknowledged
    }

    /// Pins the client to one coordinator.
    pub(crate) fn speak_to(&mut self, node: u8) {
        (self.connected, self.only) = (None, Some(node));
    }

    /// Pins all clients to one coordinator.
    pub(crate) fn pin_all(clients: &mut [Self], node: u8) {
        for client in clients {
            client.speak_to(node);
        }
    }

    /// Unpins the client.
    pub(crate) fn speak_to_all(&mut self) {
        (self.connected, self.only) = (None, None);
    }

    /// Writes a row.
    pub(crate) async fn write_to(&mut self, row: RowId) {
        if row.0.has_counter() {
            return self.increment(row).await;
        }
        if row.0.merges() {
            return self.set_column(row, "a", Content::Value).await;
        }
        // The ledger records the outcome, if it is known.
        let _ = if row.0.keeps_siblings() {
            self.insert(row).await
        } else {
            self.change_latest(row, Some(false)).await
        };
    }

    /// Deletes a row.
    pub(crate) async fn erase(&mut self, row: RowId) {
        if row.0.merges() {
            return self.delete_cells(row, "").await;
        }
        let _ = if row.0.keeps_siblings() {
            self.remove(row).await
        } else {
            self.change_latest(row, Some(true)).await
        };
    }

    /// Reads a row and records any violation. Returns whether the read succeeded.
    pub(crate) async fn read_of(&mut self, row: RowId) -> bool {
        if row.0.merges() {
            self.read_cells(row).await.is_ok()
        } else if row.0.keeps_siblings() {
            self.read_siblings(row).await.is_ok()
        } else {
            self.read_latest(row).await.is_ok()
        }
    }

    async fn act(&mut self) -> Result<()> {
        if Plan::merges(self.seed) {
            return self.act_on_cells().await;
        }
        if self.plan == Plan::Definitions && self.random.below(DEFINING_EVERY) == 0 {
            return self.define().await;
        }
        let is_random = !self.plan.is_scenario();
        if is_random
            && self.plan.writes_batches(self.seed)
            && self.random.below(batches::BATCH_EVERY) == 0
        {
            return self.batch().await;
        }
        if self.plan.writes_elements(self.seed) && self.random.below(elements::ELEMENT_EVERY) == 0 {
            self.change_element().await;
            return Ok(());
        }
        if Plan::deletes_ranges(self.seed) && self.random.below(ranges::RANGES_EVERY) == 0 {
            return self.change_ranges().await;
        }
        if Plan::leaves_values_unset(self.seed) && self.random.below(unset::UNSET_EVERY) == 0 {
            return self.insert_with_unset().await;
        }
        let draw = self.plan.act(&self.random);
        let table = match draw {
            0..16 => Table::Flock,
            16..28 => Table::Crowd,
            28..33 => Table::Latest,
            33..37 => Table::Drift,
            _ => Table::Echo,
        };
        let row = (table, self.random.below(self.plan.rows(table)));
        self.clear_beside(row).await;
        match draw {
            0..6 | 16..20 => self.insert(row).await,
            6..11 | 20..24 => self.resolve(row).await,
            11..14 | 24..26 => self.remove(row).await,
            14..16 | 26..28 => self.read_siblings(row).await.map(|_| ()),
            28..31 | 33..36 => self.write_latest(row).await,
            31..33 | 36 => self.read_latest(row).await,
            39 => self.read_echoes(row).await,
            _ => self.echo(row).await,
        }
    }

    async fn insert(&mut self, row: RowId) -> Result<()> {
        let name = self.name();
        let statement = self.form.insert(row, &name, "", &self.random);
        self.write_version(row, &name, BTreeSet::new(), false, &statement).await;
        Ok(())
    }

    /// Reads a row and replaces all its siblings with one version.
    async fn resolve(&mut self, row: RowId) -> Result<()> {
        if self.resolve_beside(row).await? {
            return Ok(());
        }
        let seen = self.read_siblings(row).await?;
        let (name, context) = (self.name(), blob_literal(&seen.context));
        let statement = if self.random.below(2) == 0 {
            let using = format!(" USING CONTEXT {context}");
            self.form.insert(row, &name, &using, &self.random)
        } else {
            let (table, key) = (row.0.name(), row.1);
            format!(
                "UPDATE {KEYSPACE}.{table} USING CONTEXT {context} SET v = '{name}' WHERE k = {key}"
            )
        };
        let covers = seen.names.into_iter().collect();
        self.write_version(row, &name, covers, false, &statement).await;
        Ok(())
    }

    /// Reads a row and deletes all its siblings.
    async fn remove(&mut self, row: RowId) -> Result<()> {
        let seen = self.read_siblings(row).await?;
        let (name, context) = (self.name(), blob_literal(&seen.context));
        let statement = self.form.delete(row, &format!("CONTEXT {context}"));
        let covers = seen.names.into_iter().collect();
        self.write_version(row, &name, covers, true, &statement).await;
        Ok(())
    }

    async fn write_version(
        &mut self,
        row: RowId,
        name: &str,
        covers: BTreeSet<String>,
        is_removal: bool,
        statement: &str,
    ) {
        self.ledger.sibling(row, |row| row.begin(name, covers, is_removal));
        let fate = self.write(row, statement).await;
        self.ledger.sibling(row, |row| row.end(name, fate));
    }

    async fn read_siblings(&mut self, row: RowId) -> Result<Seen> {
        let owed = self.ledger.sibling(row, |row| row.owed());
        let seen = seen(&self.read(row, "context(), v").await?)?;
        let is_held_to = self.ledger.is_held_to(row);
        let owed = if is_held_to { owed } else { siblings::Owed::default() };
        let wrong = self.ledger.sibling(row, |row| row.check(&owed, &seen.names));
        if is_held_to {
            self.ledger.sibling(row, |row| row.remember(&owed, &seen.names));
        }
        for wrong in &wrong {
            self.ledger.wrong(row, wrong);
        }
        Ok(seen)
    }

    async fn write_latest(&mut self, row: RowId) -> Result<()> {
        self.change_latest(row, None).await
    }

    /// Writes or deletes a row. If `is_removal` is `None`, picks at random.
    async fn change_latest(&mut self, row: RowId, is_removal: Option<bool>) -> Result<()> {
        let time = i64::try_from((elapsed() + self.random.up_to(AHEAD_MAX)).as_micros())?;
        let is_removal = is_removal.unwrap_or_else(|| self.random.below(6) == 0);
        let name = self.name();
        let value = (!is_removal).then(|| name.clone());
        if !self.ledger.latest(row, |row| row.begin(time, value)) {
            return Ok(());
        }
        let using = format!("TIMESTAMP {time}");
        let statement = if is_removal {
            self.form.delete(row, &using)
        } else {
            self.form.insert(row, &name, &format!(" USING {using}"), &self.random)
        };
        let fate = self.write(row, &statement).await;
        self.ledger.latest(row, |row| row.end(time, fate));
        Ok(())
    }

    async fn read_latest(&mut self, row: RowId) -> Result<()> {
        let owed = self.ledger.latest(row, |row| row.owed());
        let found = self.read(row, "v").await?.texts("v")?;
        let is_held_to = self.ledger.is_held_to(row);
        let owed = owed.filter(|_| is_held_to);
        let found = found.first().map(String::as_str);
        let wrong = self.ledger.latest(row, |row| row.check(owed, found));
        if is_held_to {
            self.ledger.latest(row, |row| row.remember(owed, found));
        }
        if let Some(wrong) = &wrong {
            self.ledger.wrong(row, wrong);
        }
        Ok(())
    }

    /// Writes a value without a context. The row most likely has that value already.
    async fn echo(&mut self, row: RowId) -> Result<()> {
        let content = format!("echo {}", self.random.below(ECHOES));
        let number = self.ledger.echo(row, |row| row.begin(&content));
        let statement = self.form.insert(row, &content, "", &self.random);
        let fate = self.write(row, &statement).await;
        self.ledger.echo(row, |row| row.end(&content, number, fate));
        Ok(())
    }

    async fn read_echoes(&mut self, row: RowId) -> Result<()> {
        let found = self.read(row, "v").await?.texts("v")?;
        let wrong = self.ledger.echo(row, |row| row.check(&echoes::Owed::new(), &found));
        for wrong in &wrong {
            self.ledger.wrong(row, wrong);
        }
        Ok(())
    }

    /// Creates a table.
    pub(crate) async fn define(&mut self) -> Result<()> {
        let name = format!("made_{}", self.name().replace('-', "_"));
        self.ledger.definitions.borrow_mut().insert(name.clone(), WriteOutcome::Open);
        let statement = format!("CREATE TABLE {KEYSPACE}.{name} (k int PRIMARY KEY)");
        let fate = match self.ask(&statement, Consistency::Quorum).await? {
            Reply::SchemaChange => WriteOutcome::Acknowledged,
            reply => refusals::fate(&reply),
        };
        self.ledger.definitions.borrow_mut().insert(name, fate);
        Ok(())
    }

    /// Reads every row of a table at ALL and checks it against the history.
    async fn check_settled(mut self, table: Table) -> Result<()> {
        let keys: BTreeSet<usize> = (0..self.plan.rows(table)).collect();
        for key in &keys | &self.ledger.keys_of(table) {
            if table.merges() {
                self.check_cells((table, key)).await?;
            } else {
                self.check_row((table, key)).await?;
            }
        }
        Ok(())
    }

    async fn check_row(&mut self, row: RowId) -> Result<()> {
        let Reply::Rows(rows) =
            self.retry_until_ok(&self.form.select(row, "v"), Consistency::All).await?
        else {
            bail!("a SELECT did not return a row set");
        };
        let found = rows.texts("v")?;
        let latest = found.first().map(String::as_str);
        let ledger = &self.ledger;
        let wrong = match row.0 {
            Table::Flock | Table::Crowd => ledger.sibling(row, |row| row.check_settled(&found)),
            Table::Echo => ledger.echo(row, |row| row.check_settled(&found)),
            _ => ledger.latest(row, |row| row.check_settled(latest)).into_iter().collect(),
        };
        for wrong in &wrong {
            ledger.wrong(row, wrong);
        }
        Ok(())
    }

    /// Executes a write and returns its outcome as the client sees it.
    async fn write(&mut self, row: RowId, statement: &str) -> WriteOutcome {
        let reply = self.send_write(row, statement).await;
        reply.as_ref().map_or(WriteOutcome::Open, refusals::fate)
    }

    /// Executes a write at a level of the row's table. Returns `None` if no reply arrives.
    async fn send_write(&mut self, row: RowId, statement: &str) -> Option<Reply> {
        let level = row.0.write_level(&self.random);
        let reply = self.ask(statement, level).await.ok()?;
        self.note_write(row, level, &reply);
        Some(reply)
    }

    /// Counts an acknowledgement, or checks an error.
    fn note_write(&mut self, row: RowId, level: Consistency, reply: &Reply) {
        self.look_at_refusal(row, RequestKind::Write, level, reply);
        let acknowledged = u32::from(refusals::fate(reply) == WriteOutcome::Acknowledged);
        self.acknowledged += acknowledged;
        self.ledger.acknowledged.set(self.ledger.acknowledged.get() + acknowledged);
    }

    async fn read(&mut self, row: RowId, columns: &str) -> Result<Rows> {
        let mut select = self.form.select(row, columns);
        // One client also asks for two keys that nobody writes, which have other replicas.
        if self.me == 1 && columns == "v" && !self.plan.is_scenario() {
            select = select.replace("k = ", "k IN (-2, -1, ") + ")";
        }
        self.read_by(row, &select).await
    }

    async fn read_by(&mut self, row: RowId, statement: &str) -> Result<Rows> {
        let level = row.0.read_level(&self.random);
        let reply = self.ask(statement, level).await?;
        self.look_at_refusal(row, RequestKind::Read, level, &reply);
        match reply {
            Reply::Rows(rows) => Ok(rows),
            reply => bail!("{statement}: {reply:?}"),
        }
    }

    fn look_at_refusal(&self, row: RowId, asked: RequestKind, level: Consistency, reply: &Reply) {
        if let Reply::Refused(refusal) = reply
            && let Some(objection) = self.objection(asked, level, refusal)
        {
            self.ledger.wrong(row, objection);
        }
    }

    /// Returns a reason if the error is invalid for every replication factor of this run.
    fn objection(
        &self,
        asked: RequestKind,
        level: Consistency,
        refusal: &Refusal,
    ) -> Option<String> {
        // A node may learn of a new table slightly later than others.
        if refusal.message.starts_with("unconfigured table") {
            return None;
        }
        let factors = self.plan.factors(self.seed).iter();
        let objections = factors.map(|it| refusals::objection(asked, level, (*it).into(), refusal));
        objections.collect::<Option<Vec<_>>>()?.pop()
    }

    /// Retries a statement on any node until it succeeds.
    async fn retry_until_ok(&mut self, statement: &str, level: Consistency) -> Result<Reply> {
        let mut last = None;
        for _ in 0..TRIES_MAX {
            match self.ask(statement, level).await {
                Ok(Reply::Refused(refusal)) => last = Some(anyhow!("{refusal:?}")),
                Ok(reply) => return Ok(reply),
                Err(error) => last = Some(error),
            }
            self.connected = None;
            sleep(TRY_AGAIN).await;
        }
        let last = last.context("no attempt was made")?;
        Err(last.context(format!("all retries failed: {statement}")))
    }

    /// Executes a statement on the connected node. After an error or a timeout, the next statement
    /// picks a new coordinator.
    async fn ask(&mut self, statement: &str, level: Consistency) -> Result<Reply> {
        // The checkers count the replicas of the whole cluster.
        let level = match level {
            _ if !Plan::has_two_datacenters(self.seed) => level,
            Consistency::LocalOne => Consistency::One,
            Consistency::LocalQuorum | Consistency::EachQuorum => Consistency::Quorum,
            _ => level,
        };
        let me = self.me;
        self.record.note(format_args!("client {me} asks {statement} at {level}"));
        self.ledger.statements.set(self.ledger.statements.get() + 1);
        let answer = self.try_ask(statement, level).await;
        match &answer {
            Ok(reply) => self.record.note(format_args!("client {me} hears {reply:?}")),
            Err(error) => self.record.note(format_args!("client {me} fails {error:#}")),
        }
        if !matches!(answer, Ok(Reply::Rows(_) | Reply::Void)) || self.random.below(10) == 0 {
            self.connected = None;
        }
        answer
    }

    async fn try_ask(&mut self, statement: &str, level: Consistency) -> Result<Reply> {
        if self.connected.is_none() {
            let node = self.only.unwrap_or_else(|| self.plan.coordinator(&self.random));
            self.connected = Some(Client::connect(&self.network, host::address(node)).await?);
        }
        self.connected.as_mut().expect("it was just connected").query(statement, level).await
    }

    fn name(&mut self) -> String {
        self.written += 1;
        format!("{}-{}", self.me, self.written)
    }
}

/// Returns the simulated time.
fn elapsed() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// Extracts the context and the siblings. Both are empty for a row that was never written.
fn seen(rows: &Rows) -> Result<Seen> {
    let context = rows.cells.first().and_then(|row| row[0].clone()).unwrap_or_default();
    Ok(Seen { context, names: rows.texts("v")? })
}
