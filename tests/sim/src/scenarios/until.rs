//! The runs that restore a table to a time, like `starling restore --until`. Their seeds start at
//! [`FIRST_SEED`], and rotate through the kinds of table.
//!
//! Clients write each row once, and delete some. Copies of the disks serve as backups. The real
//! replay reads them, and `history` checks the rows that it gives.

mod backup;
mod history;
mod scripts;

use std::cell::RefCell;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::{join, join_all};
use harness::{Consistency, Reply};
use server::config::{ByteSize, CdcConfig};
use server::faults::Faults;
use tokio::time::sleep;

use self::backup::Backup;
use self::history::{Attempt, History, now_us};
use super::{ALL, PURGE_AGE, Testbed};
use crate::host::SKEW_MAX;
use crate::ledger::Stage;
use crate::session::Session;
use crate::tables::{KEYSPACE, keyspace_definition};
use crate::writer::WRITERS;

/// The first seed of these runs.
const FIRST_SEED: u64 = 13_000_001;

/// The name of the table.
const TABLE: &str = "history";

/// The number of clients under random faults, and their maximum think time.
const CLIENTS: u8 = 4;
const THINK_MAX: Duration = Duration::from_millis(160);

/// The number of backups under random faults, and the pause before each.
const BACKUPS: u32 = 8;
const BACKUP_EVERY: Duration = Duration::from_secs(1);

/// `cdc.bytes_max` in the scenarios that trim.
const BYTES_MAX: ByteSize = ByteSize::kib(10);

/// The focus of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UntilFocus {
    /// Random faults.
    Stable,
    /// The same, with membership and replication changes.
    Moves,
    /// A stand-in delivers a row between the checkpoints of one backup.
    StandIn,
    /// One log has a write whose tombstone was purged and trimmed before the older backup.
    OldEntries,
    /// The logs of a write are trimmed between the backups.
    Trimmed,
    /// The only replica of a write leaves between the backups.
    Ended,
    /// A node has missed `cdc = true`, and acknowledges a write after the older backup.
    Unaware,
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
    /// The planted bug of the restore.
    faults: Faults,
    history: RefCell<History>,
}

impl UntilFocus {
    const ALL: [Self; 7] = [
        Self::Stable,
        Self::Moves,
        Self::StandIn,
        Self::OldEntries,
        Self::Trimmed,
        Self::Ended,
        Self::Unaware,
    ];

    /// Returns the focus of a seed, or `None` if the seed runs another workload.
    pub(crate) fn of(seed: u64) -> Option<Self> {
        let number = seed.checked_sub(FIRST_SEED).filter(|number| *number < 1_000_000)?;
        Some(Self::ALL[usize::try_from(number).ok()? % Self::ALL.len()])
    }

    /// Whether the run has no random faults.
    pub(crate) fn is_scripted(self) -> bool {
        !matches!(self, Self::Stable | Self::Moves)
    }

    /// `gc.age`. Runs that have one keep their clocks from jumping, as the guarantee requires.
    pub(crate) fn purge_age(self) -> Duration {
        if self == Self::OldEntries { PURGE_AGE } else { Duration::from_hours(2) }
    }

    /// Returns the nodes' settings.
    pub(crate) fn config(self) -> CdcConfig {
        match self {
            Self::OldEntries | Self::Trimmed => {
                CdcConfig { bytes_max: BYTES_MAX, ..CdcConfig::default() }
            }
            _ => CdcConfig::default(),
        }
    }

    /// Creates the table, works, and checks the restores.
    pub(crate) async fn lead(self, seed: u64, faults: Faults, testbed: Testbed) -> turmoil::Result {
        let kinds = [Kind::Lww, Kind::Siblings, Kind::Merge, Kind::Counter];
        let kind = kinds[usize::try_from(seed % 4)?];
        let run = Run { testbed: &testbed, kind, faults, history: RefCell::default() };
        let mut admin = Session::new(0, &testbed);
        let factor = if matches!(self, Self::StandIn | Self::Ended) { 1 } else { 3 };
        admin.define(&keyspace_definition(factor)).await?;
        admin.define(&self.definition(kind)).await?;
        // A first backup would otherwise find nodes that do not know the log.
        testbed.until_known(&ALL).await?;
        testbed.ledger.stage.set(Stage::Working);
        if self.is_scripted() {
            testbed.end_scenario(run.play(self, &mut admin).await);
            testbed.join(&ALL, &ALL);
        } else {
            run.work().await?;
        }
        testbed.ledger.done.set(WRITERS);
        testbed.ledger.reach(Stage::Checking).await;
        Ok(())
    }

    fn definition(self, kind: Kind) -> String {
        let (conflict, counter) = match kind {
            Kind::Lww => ("lww", ""),
            Kind::Siblings => ("siblings", ""),
            Kind::Merge => ("merge", ""),
            Kind::Counter => ("merge", ", n counter"),
        };
        format!(
            "CREATE TABLE IF NOT EXISTS {KEYSPACE}.{TABLE} (k int PRIMARY KEY, v text{counter}) \
             WITH conflict = '{conflict}' AND sloppy_quorum = {} AND cdc = {}",
            self == Self::StandIn,
            self != Self::Unaware
        )
    }
}

impl Run<'_> {
    /// Takes backups while clients write, and restores to a time between each two of them.
    async fn work(&self) -> Result<()> {
        let end = turmoil::elapsed() + BACKUP_EVERY * BACKUPS;
        let clients = join_all((1..=CLIENTS).map(|number| self.act_until(number, end)));
        let take_backups = async {
            let mut backups = vec![Backup::take(self.testbed, &ALL)];
            for _ in 0..BACKUPS {
                sleep(BACKUP_EVERY).await;
                backups.push(Backup::take(self.testbed, &ALL));
            }
            backups
        };
        let (_, backups) = join(clients, take_backups).await;
        let mut restored = 0;
        for (at, older) in backups.iter().enumerate() {
            for later in &backups[at + 1..] {
                let apart = Duration::from_micros(later.taken_us.abs_diff(older.taken_us));
                let offset =
                    SKEW_MAX + self.testbed.random.up_to(apart.saturating_sub(SKEW_MAX * 2));
                let until_us = older.taken_us + i64::try_from(offset.as_micros())?;
                restored += u32::from(self.restore(older, later, until_us).is_ok());
            }
        }
        ensure!(restored > 0, "every restore was refused");
        Ok(())
    }

    async fn act_until(&self, number: u8, end: Duration) {
        let random = &self.testbed.random;
        let mut session = Session::new(number, self.testbed);
        let mut written = Vec::new();
        let mut key = usize::from(number);
        while turmoil::elapsed() < end {
            sleep(random.up_to(THINK_MAX)).await;
            if !written.is_empty() && random.below(3) == 0 {
                let key = written.swap_remove(random.below(written.len()));
                self.delete(&mut session, key).await;
            } else {
                key += usize::from(CLIENTS);
                let is_written = self.write(&mut session, key, "", Consistency::Quorum).await;
                written.extend(is_written.then_some(key));
            }
        }
    }

    /// Writes a new row. Returns whether that was acknowledged.
    async fn write(
        &self,
        session: &mut Session,
        key: usize,
        text: &str,
        level: Consistency,
    ) -> bool {
        let table = format!("{KEYSPACE}.{TABLE}");
        let statement = match self.kind {
            Kind::Counter => format!("UPDATE {table} SET n = n + 1, v = '{text}' WHERE k = {key}"),
            _ => format!("INSERT INTO {table} (k, v) VALUES ({key}, '{text}') {}", self.using()),
        };
        let attempt = self.send(session, &statement, level).await;
        self.history.borrow_mut().note_write(key, attempt);
        attempt.acknowledged_us.is_some()
    }

    /// Deletes a row. Returns whether that was acknowledged.
    async fn delete(&self, session: &mut Session, key: usize) -> bool {
        let statement = format!("DELETE FROM {KEYSPACE}.{TABLE} {} WHERE k = {key}", self.using());
        let attempt = self.send(session, &statement, Consistency::Quorum).await;
        self.history.borrow_mut().note_delete(key, attempt);
        attempt.acknowledged_us.is_some()
    }

    async fn send(&self, session: &mut Session, statement: &str, level: Consistency) -> Attempt {
        let sent_us = now_us();
        let response = match session.connect().await {
            Some(node) => session.query(node, statement, level).await,
            None => None,
        };
        let is_acknowledged = response.is_some_and(|found| matches!(found.reply, Reply::Void));
        self.testbed.ledger.acknowledged.update(|count| count + u32::from(is_acknowledged));
        let acknowledged_us = is_acknowledged.then(now_us);
        Attempt { sent_us, acknowledged_us, is_at_quorum: level == Consistency::Quorum }
    }

    /// The coordinators' clocks differ, so they could put a delete before its write.
    fn using(&self) -> String {
        if self.kind == Kind::Lww { format!("USING TIMESTAMP {}", now_us()) } else { String::new() }
    }

    /// Restores with `--accept-missing`, and checks the rows. Fails if the restore is refused.
    fn restore(&self, older: &Backup, later: &Backup, until_us: i64) -> Result<()> {
        let restored = older.restore(later, until_us, self.faults).inspect_err(|error| {
            self.testbed.record.note(format_args!("no restore to {until_us}: {error:#}"));
        })?;
        self.testbed.record.note(format_args!("restored to {until_us}: {restored:?}"));
        for wrong in self.history.borrow().check(&restored, until_us) {
            self.testbed.ledger.record_violation(format!("the restore to {until_us} {wrong}"));
        }
        Ok(())
    }
}
