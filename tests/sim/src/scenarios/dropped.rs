//! The runs that undo a TRUNCATE or DROP, as `starling restore --dropped` does. Their seeds start
//! at [`FIRST_SEED`], and rotate through the kinds of table.
//!
//! Clients write each row once, and delete some. If no member is missing, the restored table must
//! have each write and each delete that was acknowledged before the statement.

mod operator;
mod scripts;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures::future::{join, join_all};
use harness::{Consistency, Reply, Rows};
use schema::{MetadataChange, TableEpoch};
use tokio::time::sleep;

use self::operator::{DroppedCopy, Operator};
use super::{ALL, NotReached, PURGE_AGE, Testbed};
use crate::ledger::Stage;
use crate::session::Session;
use crate::tables::{KEYSPACE, keyspace_definition};
use crate::writer::{TRIES_MAX, TRY_AGAIN, WRITERS};

/// The first seed of these runs.
const FIRST_SEED: u64 = 12_000_001;

/// The name of the table, and that of the restored one.
const TABLE: &str = "mistaken";
const RESTORED: &str = "restored";

/// The number of clients under random faults, and their maximum think time.
const CLIENTS: u8 = 4;
const THINK_MAX: Duration = Duration::from_millis(160);

/// They work for between this time and twice as long before the statement.
const WORK_MIN: Duration = Duration::from_secs(5);

/// The focus of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DroppedFocus {
    /// Random faults.
    Stable,
    /// The same, with membership and replication changes.
    Moves,
    /// The same, with purges.
    Purges,
    /// A replica is cut off, and stand-ins have its newest rows.
    StandIns,
    /// A node goes back to before its writes and the statement.
    Rollback,
    /// A full disk evicts dropped rows during a restore.
    Eviction,
    /// A forced reform undoes two truncations.
    Reform,
}

/// The kinds of table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Lww,
    Siblings,
    Merge,
    Counter,
}

struct Run<'a> {
    testbed: &'a Testbed,
    kind: Kind,
    /// The table epoch that the statement ends.
    table_epoch: TableEpoch,
    /// Whether each row must be restored. A row whose last outcome is unknown is not listed.
    expected: RefCell<BTreeMap<i32, bool>>,
    /// Whether the statement has been sent.
    has_begun: Cell<bool>,
    last_key: Cell<i32>,
}

impl DroppedFocus {
    const ALL: [Self; 7] = [
        Self::Stable,
        Self::Moves,
        Self::Purges,
        Self::StandIns,
        Self::Rollback,
        Self::Eviction,
        Self::Reform,
    ];

    /// Returns the focus of a seed, or `None` if the seed runs another workload.
    pub(crate) fn of(seed: u64) -> Option<Self> {
        let number = seed.checked_sub(FIRST_SEED).filter(|number| *number < 1_000_000)?;
        Some(Self::ALL[usize::try_from(number).ok()? % Self::ALL.len()])
    }

    /// Whether the run has no random faults.
    pub(crate) fn is_scripted(self) -> bool {
        !matches!(self, Self::Stable | Self::Moves | Self::Purges)
    }

    /// `gc.age`, if the run purges.
    pub(crate) fn purge_age(self) -> Option<Duration> {
        (self == Self::Purges).then_some(PURGE_AGE)
    }

    /// Creates the table, works, ends the table, and checks the restore.
    pub(crate) async fn lead(self, seed: u64, testbed: Testbed) -> turmoil::Result {
        let kinds = [Kind::Lww, Kind::Siblings, Kind::Merge, Kind::Counter];
        let kind = kinds[usize::try_from(seed % 4)?];
        let mut admin = Session::new(0, &testbed);
        // With one copy of each row, every member that is left out shows.
        let factor = if self.is_scripted() && self != Self::Reform { 1 } else { 3 };
        admin.define(&keyspace_definition(factor)).await?;
        admin.define(&self.definition(kind)).await?;
        testbed.until_known(&ALL).await?;
        let table = testbed.metadata()?.table(KEYSPACE, TABLE).cloned().context("no table")?;
        let run = Run {
            testbed: &testbed,
            kind,
            table_epoch: table.table_epoch(),
            expected: RefCell::default(),
            has_begun: Cell::new(false),
            last_key: Cell::new(0),
        };
        testbed.ledger.stage.set(Stage::Working);
        if self.is_scripted() {
            testbed.end_scenario(run.play(self).await);
            testbed.join(&ALL, &ALL);
        } else {
            run.work().await;
        }
        testbed.ledger.done.set(WRITERS);
        testbed.ledger.reach(Stage::Checking).await;
        if !self.is_scripted() {
            testbed.end_scenario(run.undo(self).await);
        }
        Ok(())
    }

    fn definition(self, kind: Kind) -> String {
        let (conflict, value) = match kind {
            Kind::Lww => ("lww", "bigint"),
            Kind::Siblings => ("siblings", "bigint"),
            Kind::Merge => ("merge", "bigint"),
            Kind::Counter => ("merge", "counter"),
        };
        format!(
            "CREATE TABLE IF NOT EXISTS {KEYSPACE}.{TABLE} (k int PRIMARY KEY, v {value}) \
             WITH conflict = '{conflict}' AND sloppy_quorum = {}",
            self == Self::StandIns
        )
    }
}

impl Run<'_> {
    /// Ends the table while clients write.
    async fn work(&self) {
        let has_ended = Cell::new(false);
        let clients = join_all((1..=CLIENTS).map(|number| self.act_until(number, &has_ended)));
        let mistake = async {
            self.testbed.pause(WORK_MIN).await;
            self.end_table(&ALL).await;
            self.testbed.pause(THINK_MAX).await;
            has_ended.set(true);
        };
        join(clients, mistake).await;
    }

    async fn act_until(&self, number: u8, has_ended: &Cell<bool>) {
        let random = &self.testbed.random;
        let mut session = Session::new(number, self.testbed);
        let mut written = Vec::new();
        while !has_ended.get() {
            sleep(random.up_to(THINK_MAX)).await;
            if !written.is_empty() && random.below(3) == 0 {
                let key = written.swap_remove(random.below(written.len()));
                self.delete(&mut session, key).await;
            } else {
                written.extend(self.write(&mut session).await);
            }
        }
    }

    /// Writes a new row. Returns its key if that was acknowledged.
    async fn write(&self, session: &mut Session) -> Option<i32> {
        self.last_key.update(|key| key + 1);
        let key = self.last_key.get();
        let statement = match self.kind {
            Kind::Counter => format!("UPDATE {KEYSPACE}.{TABLE} SET v = v + 1 WHERE k = {key}"),
            _ => format!("INSERT INTO {KEYSPACE}.{TABLE} (k, v) VALUES ({key}, 1) {}", self.at(1)),
        };
        self.send(session, &statement, key, true).await.then_some(key)
    }

    async fn delete(&self, session: &mut Session, key: i32) {
        let statement = format!("DELETE FROM {KEYSPACE}.{TABLE} {} WHERE k = {key}", self.at(2));
        self.send(session, &statement, key, false).await;
    }

    /// The coordinators' clocks differ, so they could put a delete before its write.
    fn at(&self, step: i64) -> String {
        let now_us = crate::host::EPOCH_US + step + elapsed_us();
        if self.kind == Kind::Lww { format!("USING TIMESTAMP {now_us}") } else { String::new() }
    }

    /// Sends a statement after which the row `exists` or not. Returns whether it was acknowledged.
    async fn send(&self, session: &mut Session, statement: &str, key: i32, exists: bool) -> bool {
        self.expected.borrow_mut().remove(&key);
        let Some(node) = session.connect().await else { return false };
        let response = session.query(node, statement, Consistency::Quorum).await;
        let is_acknowledged = response.is_some_and(|found| found.reply == Reply::Void);
        self.testbed.ledger.acknowledged.update(|count| count + u32::from(is_acknowledged));
        if is_acknowledged && !self.has_begun.get() {
            self.expected.borrow_mut().insert(key, exists);
        }
        is_acknowledged
    }

    /// Truncates or drops the table through one of `nodes`. Unlike the statement, the change of the
    /// metadata does not wait for members that are down.
    async fn end_table(&self, nodes: &[u8]) {
        let testbed = self.testbed;
        let change = if testbed.random.below(2) == 0 { truncate() } else { drop_table() };
        self.has_begun.set(true);
        let has_ended = |now: &schema::Snapshot| {
            now.table(KEYSPACE, TABLE).is_none_or(|table| table.table_epoch() != self.table_epoch)
        };
        loop {
            testbed.order(nodes[testbed.random.below(nodes.len())], change.clone());
            if testbed.until(has_ended).await.is_some() {
                return;
            }
        }
    }

    /// Restores the table after random faults. With three replicas, one member may be missing.
    async fn undo(&self, focus: DroppedFocus) -> Result<()> {
        let operator = Operator::at(self.testbed, self.testbed.pick(&ALL)?);
        let listed = operator.list(self.table_epoch).await?;
        let listed = listed.context(NotReached("a node that keeps the rows"))?;
        if listed.missing > usize::from(focus != DroppedFocus::Moves) {
            bail!(NotReached("enough nodes that keep the rows"));
        }
        self.check(&operator, &operator.read(&listed).await?).await
    }

    /// Restores a copy twice, and checks the rows.
    async fn check(&self, operator: &Operator<'_>, copy: &DroppedCopy) -> Result<()> {
        operator.restore(copy).await?;
        operator.restore(copy).await?;
        let rows = self.select(RESTORED).await?;
        let violation = |wrong| self.testbed.ledger.record_violation(format!("the undo {wrong}"));
        let mut restored = BTreeSet::new();
        for at in 0..rows.count() {
            let key = rows.int(at, "k")?;
            if !restored.insert(key) || rows.integer_at(at, 1)? != 1 {
                violation(format!("has applied the write of row {key} twice"));
            }
        }
        for (key, exists) in self.expected.borrow().iter() {
            match (exists, restored.contains(key)) {
                (true, false) => violation(format!("lacks row {key}")),
                (false, true) => violation(format!("has the deleted row {key}")),
                _ => {}
            }
        }
        Ok(())
    }

    /// Reads a whole table, once enough replicas serve it.
    async fn select(&self, table: &str) -> Result<Rows> {
        let select = format!("SELECT k, v FROM {KEYSPACE}.{table}");
        let mut session = Session::new(0, self.testbed);
        for _ in 1..TRIES_MAX {
            if let Ok(rows) = session.rows(&select, Consistency::Quorum).await {
                return Ok(rows);
            }
            sleep(TRY_AGAIN).await;
        }
        session.rows(&select, Consistency::Quorum).await
    }
}

fn truncate() -> MetadataChange {
    MetadataChange::Truncate { keyspace: KEYSPACE.to_owned(), name: TABLE.to_owned() }
}

fn drop_table() -> MetadataChange {
    let keyspace = KEYSPACE.to_owned();
    MetadataChange::DropTable { keyspace, name: TABLE.to_owned(), if_exists: true }
}

fn elapsed_us() -> i64 {
    let elapsed = turmoil::sim_elapsed().unwrap_or_default();
    i64::try_from(elapsed.as_micros()).expect("a simulation is short")
}
