//! The scenarios of restores to a time. Each shows why one rule of the replay is needed.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::Consistency;
use schema::{MetadataChange, RowKey};
use tokio::time::sleep;

use super::backup::Backup;
use super::history::now_us;
use super::{Run, TABLE, UntilFocus};
use crate::copies;
use crate::host::{NODES, Removal, SKEW_MAX};
use crate::scenarios::roles::lists;
use crate::scenarios::{ALL, DOWN_AFTER, NO_ROLES, NotReached, STEP_MAX, member_at};
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};

/// So many rows of this size push all earlier entries out of a log that is trimmed.
const FILLERS: usize = 8;
const FILLER_BYTES: usize = 2_000;

/// The time in which a node trims a log that is too large.
const TRIMMED_AFTER: Duration = Duration::from_secs(2);

/// The time limit of a purge or a decommission. Each may have to wait for a cleanup.
const SLOW_STEP_MAX: Duration = Duration::from_mins(1);

/// The rows of a scenario, which share a ring partition.
struct Rows {
    /// A replica of that ring partition.
    replica: u8,
    key: usize,
    fillers: Vec<usize>,
}

impl Run<'_> {
    pub(super) async fn play(&self, focus: UntilFocus, session: &mut Session) -> Result<()> {
        // The last node is no seed, so the others can change the metadata without it.
        let rows = &self.pick_rows(NODES - 1)?;
        session.pinned = Some(rows.replica);
        // The node must have noticed its peers before its first write.
        sleep(DOWN_AFTER).await;
        match focus {
            UntilFocus::StandIn => self.stand_in(rows, session).await,
            UntilFocus::OldEntries => self.old_entries(rows, session).await,
            UntilFocus::Trimmed => self.trimmed(rows, session).await,
            UntilFocus::Ended => self.ended(rows, session).await,
            UntilFocus::Unaware => self.unaware(rows, session).await,
            UntilFocus::Stable | UntilFocus::Moves => self.work().await,
        }
    }

    /// The row is in no checkpoint of the older backup, and the replica has logged it as a repair.
    async fn stand_in(&self, rows: &Rows, session: &mut Session) -> Result<()> {
        let testbed = self.testbed;
        let [stand_in, others @ ..] = ALL;
        testbed.part(&[stand_in], &ALL);
        testbed.pause(DOWN_AFTER).await;
        session.pinned = Some(stand_in);
        ensure!(self.write(session, rows.key, "", Consistency::One).await, "the write has failed");
        let mut older = Backup::take(testbed, &others);
        testbed.join(&ALL, &ALL);
        let is_delivered = || !self.has_row(stand_in, rows.key);
        let delivered = testbed.until_at_most(STEP_MAX * 4, is_delivered).await;
        delivered.context(NotReached("the handoff"))?;
        older.add(testbed, &[stand_in]);
        let until_us = mark_time().await;
        self.restore(&older, &Backup::take(testbed, &ALL), until_us)
    }

    /// A former replica has logged the write but not the delete. It then hands that entry over.
    async fn old_entries(&self, rows: &Rows, session: &mut Session) -> Result<()> {
        let testbed = self.testbed;
        ensure!(self.write(session, rows.key, "", Consistency::All).await, "the write has failed");
        let host = member_at(&testbed.metadata()?, rows.replica)?.host;
        testbed.host(rows.replica).set_weight(0);
        testbed.agree(rows.replica, MetadataChange::SetWeight { host, weight: 0 }).await?;
        let is_moved = || !self.has_row(rows.replica, rows.key);
        testbed.until_at_most(SLOW_STEP_MAX, is_moved).await.context(NotReached("the move"))?;
        session.pinned = Some(0);
        ensure!(self.delete(session, rows.key).await, "the delete has failed");
        let is_purged = || ALL.iter().all(|node| !self.has_row(*node, rows.key));
        testbed.until_at_most(SLOW_STEP_MAX, is_purged).await.context(NotReached("the purge"))?;
        self.trim_logs(rows, session).await?;
        let older = Backup::take(testbed, &ALL);
        let until_us = mark_time().await;
        self.restore(&older, &Backup::take(testbed, &ALL), until_us)?;
        testbed.replace_node(rows.replica, Removal::Decommission, SLOW_STEP_MAX).await?;
        let until_us = mark_time().await;
        self.restore(&older, &Backup::take(testbed, &ALL), until_us)
    }

    async fn trimmed(&self, rows: &Rows, session: &mut Session) -> Result<()> {
        let (older, until_us) = self.write_after_backup(rows, session, Consistency::All).await?;
        self.trim_logs(rows, session).await?;
        self.expect_refusal(&older, until_us, "removed entries")
    }

    async fn ended(&self, rows: &Rows, session: &mut Session) -> Result<()> {
        let (older, until_us) = self.write_after_backup(rows, session, Consistency::One).await?;
        self.testbed.replace_node(rows.replica, Removal::Decommission, SLOW_STEP_MAX).await?;
        self.expect_refusal(&older, until_us, "has left the cluster")
    }

    /// The other replicas get the write only after the time, so the restore must report a loss.
    async fn unaware(&self, rows: &Rows, session: &mut Session) -> Result<()> {
        let testbed = self.testbed;
        testbed.part(&[rows.replica], &ALL);
        session.pinned = Some(0);
        session.define(&format!("ALTER TABLE {KEYSPACE}.{TABLE} WITH cdc = true")).await?;
        testbed.pause(DOWN_AFTER).await;
        session.pinned = Some(rows.replica);
        let (older, until_us) = self.write_after_backup(rows, session, Consistency::One).await?;
        testbed.join(&ALL, &ALL);
        self.restore(&older, &Backup::take(testbed, &ALL), until_us)
    }

    /// Takes a backup and writes the row. Returns the backup, and a time after the write.
    async fn write_after_backup(
        &self,
        rows: &Rows,
        session: &mut Session,
        level: Consistency,
    ) -> Result<(Backup, i64)> {
        let older = Backup::take(self.testbed, &ALL);
        ensure!(self.write(session, rows.key, "", level).await, "the write has failed");
        Ok((older, mark_time().await))
    }

    /// A restore that is not refused lacks the row, which [`Self::restore`] records.
    fn expect_refusal(&self, older: &Backup, until_us: i64, reason: &str) -> Result<()> {
        let outcome = self.restore(older, &Backup::take(self.testbed, &ALL), until_us);
        let error = outcome.err().context("the restore was not refused")?;
        if error.to_string().contains(reason) { Ok(()) } else { Err(error) }
    }

    /// Pushes the earlier entries out of the replicas' logs.
    async fn trim_logs(&self, rows: &Rows, session: &mut Session) -> Result<()> {
        let text = "x".repeat(FILLER_BYTES);
        for key in &rows.fillers {
            ensure!(self.write(session, *key, &text, Consistency::All).await, "a write has failed");
        }
        sleep(TRIMMED_AFTER).await;
        Ok(())
    }

    fn pick_rows(&self, replica: u8) -> Result<Rows> {
        let metadata = self.testbed.metadata()?;
        let is_held = |partition: &_| {
            lists(&metadata, *partition).is_some_and(|(replicas, _)| replicas.contains(&replica))
        };
        let partitions: Vec<_> = metadata.ring.partitions().iter().filter(is_held).collect();
        let partition = self.testbed.pick(&partitions)?;
        let rows = self.testbed.rows_of(&[Table::Latest], partition, FILLERS + 1)?;
        let mut fillers: Vec<_> = rows.into_iter().map(|(_, key)| key).collect();
        let key = fillers.pop().context(NO_ROLES)?;
        Ok(Rows { replica, key, fillers })
    }

    /// Whether a node's disk has the row or its tombstone.
    fn has_row(&self, node: u8, key: usize) -> bool {
        let wanted = i32::try_from(key).expect("keys are small").to_be_bytes();
        let mut stored = copies::rows(self.testbed.host(node)).into_keys();
        stored.any(|key| RowKey::read(key).is_ok_and(|key| key.partition_key() == wanted))
    }
}

/// Returns a time that every clock puts after all earlier statements, and before all later ones.
async fn mark_time() -> i64 {
    sleep(SKEW_MAX * 2).await;
    let time_us = now_us();
    sleep(SKEW_MAX * 2).await;
    time_us
}
