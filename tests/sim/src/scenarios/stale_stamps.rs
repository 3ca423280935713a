//! A replica would stamp a write too late, or on an outdated row. The seeds are [`SEEDS`].

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::{join, join_all};
use harness::Consistency::{All, One, Quorum};
use harness::{Consistency, Reply};
use server::store::simulated::Room;
use tokio::time::sleep;

use super::merge_table::MergeTable;
use super::{ALL, DOWN_AFTER, SENT_AFTER, Testbed};
use crate::host::{WRITE_TIMEOUT, address};
use crate::session::Session;
use crate::tables::KEYSPACE;
use crate::writer;

const SEEDS: RangeInclusive<u64> = 8_000_001..=9_000_000;

/// How many seconds a stop or a recovery may take.
const WAIT_MAX_S: u64 = 60;

/// What happens to the replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StaleStamp {
    /// It is paused while a client and other coordinators send it DELETE statements.
    Paused,
    /// A write times out in its commit queue.
    Queued,
    /// It misses a DELETE, and then stamps an UPDATE with an empty context.
    MissedDelete,
    /// It starts from the copy of a clean stop, and reaches no peer.
    Alone,
}

impl StaleStamp {
    /// Returns the scenario of a seed, or `None` if the seed runs another workload.
    pub(crate) fn of(seed: u64) -> Option<Self> {
        SEEDS.contains(&seed).then_some(match seed % 4 {
            1 => Self::Paused,
            2 => Self::Queued,
            3 => Self::MissedDelete,
            _ => Self::Alone,
        })
    }

    pub(super) async fn run(self, testbed: &Testbed) -> Result<()> {
        let mut table = MergeTable::create(testbed, 1).await?;
        let k = table.next_key().context("no key")?;
        table.replicas.rotate_left(testbed.random.below(3));
        let [sick, healthy, _] = table.replicas;
        let run = Run { testbed, table, k, sick, healthy };
        run.retry_until_ok(sick, All, &run.table.set(k, 1)).await?;
        match self {
            Self::Paused => run.paused().await,
            Self::Queued => run.queued().await,
            Self::MissedDelete => run.missed_delete().await,
            Self::Alone => run.alone().await,
        }
    }
}

/// One row, and two of its replicas.
struct Run<'a> {
    testbed: &'a Testbed,
    table: MergeTable,
    k: usize,
    sick: u8,
    healthy: u8,
}

impl Run<'_> {
    /// The simulator cannot stop a host. So the node's links are held, and its monotonic clock
    /// skips ahead before they are released.
    async fn paused(&self) -> Result<()> {
        let Self { testbed, ref table, k, sick, healthy } = *self;
        let mut sessions = Vec::new();
        for node in ALL.into_iter().filter(|it| *it == sick || !table.replicas.contains(it)) {
            let mut session = Session::new(node, testbed);
            session.pinned = Some(node);
            session.connect().await.context("a node is unreachable")?;
            sessions.push((node, session));
        }
        let now = || turmoil::sim_elapsed().unwrap_or_default();
        testbed.part(&[sick], &ALL);
        testbed.fabric.cut(writer::ADDRESS, address(sick), now());
        let delete = table.delete(k, 1);
        let deletes = sessions.iter_mut().map(|(node, it)| it.query(*node, &delete, Quorum));
        let pause = async {
            sleep(WRITE_TIMEOUT + SENT_AFTER).await;
            let written = self.retry_until_ok(healthy, Quorum, &table.set(k, 2)).await;
            testbed.host(sick).skip_time(WRITE_TIMEOUT + SENT_AFTER);
            sleep(SENT_AFTER).await;
            testbed.join(&ALL, &ALL);
            testbed.fabric.heal(writer::ADDRESS, address(sick), now());
            written
        };
        join(join_all(deletes), pause).await.1?;
        sleep(DOWN_AFTER).await;
        self.expect("v", &table.name, "2", "a paused node has executed an old DELETE").await
    }

    async fn queued(&self) -> Result<()> {
        let Self { testbed, ref table, k, sick, .. } = *self;
        let stall = WRITE_TIMEOUT * 2;
        testbed.slow_down(&[sick], stall);
        // The first statement occupies the disk, so the second stays in the queue.
        let writes = (0..2_u8).map(async |turn| {
            sleep(SENT_AFTER * 3 * u32::from(turn)).await;
            let update = table.set(k, i64::from(turn) + 1);
            Session::new(turn, testbed).send((sick, Quorum), turn.into(), &update).await
        });
        join_all(writes).await;
        testbed.slow_down(&[sick], Duration::ZERO);
        sleep(stall).await;
        self.expect("v", &table.name, "1", "a write was stamped after its timeout").await
    }

    async fn missed_delete(&self) -> Result<()> {
        let Self { testbed, k, sick, healthy, .. } = *self;
        let name = format!("{KEYSPACE}.revived");
        let create =
            format!("CREATE TABLE IF NOT EXISTS {name} (k int PRIMARY KEY, old int, v int)");
        Session::new(0, testbed).define(&create).await?;
        testbed.until_known(&ALL).await?;
        self.retry_until_ok(healthy, All, &format!("INSERT INTO {name} (k, old) VALUES ({k}, 7)"))
            .await?;
        testbed.host(sick).set_room(Room::None);
        self.retry_until_ok(healthy, Quorum, &format!("DELETE FROM {name} WHERE k = {k}")).await?;
        sleep(SENT_AFTER).await;
        testbed.host(sick).set_room(Room::Ample);
        testbed.pause(WRITE_TIMEOUT).await;
        let update = format!("UPDATE {name} USING CONTEXT null SET v = 1 WHERE k = {k}");
        let (_, warnings) = self.retry_until_ok(sick, testbed.any_write_level(), &update).await?;
        if warnings.contains("did not respond") {
            return Ok(());
        }
        self.expect("old", &name, "null", "an UPDATE has revived a deleted column").await
    }

    async fn alone(&self) -> Result<()> {
        let Self { testbed, ref table, k, sick, .. } = *self;
        let host = testbed.host(sick);
        host.stop();
        let stopped = testbed.until_at_most(Duration::from_secs(WAIT_MAX_S), || host.has_ended());
        stopped.await.context("the node has not stopped")?;
        let copy = host.disk().copy();
        testbed.cut_power(&[sick]).await?;
        sleep(DOWN_AFTER).await;
        // The peers then discard the next dots of the copy's writer id as replaced.
        for value in [2, 3] {
            self.retry_until_ok(sick, All, &table.set(k, value)).await?;
        }
        host.start_from(copy);
        testbed.cut_power(&[sick]).await?;
        testbed.part(&[sick], &ALL);
        sleep(DOWN_AFTER).await;
        let update = format!("UPDATE {} SET m[1] = 7 WHERE k = {k} AND c = 0", table.name);
        let (_, warnings) = self.retry_until_ok(sick, One, &update).await?;
        ensure!(warnings.contains("has reached no peer"), "the client is not warned");
        testbed.join(&ALL, &ALL);
        sleep(DOWN_AFTER).await;
        self.expect("v, m[1]", &table.name, "3 | 7", "a write of a lone node is lost").await
    }

    /// Repeats a statement until it succeeds, and returns its reply and its warnings.
    async fn retry_until_ok(
        &self,
        node: u8,
        level: Consistency,
        text: &str,
    ) -> Result<(Reply, String)> {
        let mut session = Session::new(98, self.testbed);
        session.pinned = Some(node);
        for _ in 0..WAIT_MAX_S {
            if session.connect().await.is_some()
                && let Some(response) = session.query(node, text, level).await
                && !matches!(response.reply, Reply::Refused(_))
            {
                return Ok((response.reply, response.warnings.concat()));
            }
            sleep(Duration::from_secs(1)).await;
        }
        bail!("all retries failed: {text}")
    }

    /// Records `violation`, unless the row exists and all its versions show `values`.
    async fn expect(
        &self,
        columns: &str,
        table: &str,
        values: &str,
        violation: &str,
    ) -> Result<()> {
        let select = format!("SELECT {columns} FROM {table} WHERE k = {}", self.k);
        let (Reply::Rows(rows), _) = self.retry_until_ok(self.healthy, All, &select).await? else {
            bail!("{select} returns no rows");
        };
        let shown = rows.shown()?;
        if shown.is_empty() || shown.iter().any(|version| version != values) {
            self.testbed
                .ledger
                .record_violation(format!("{violation}: {select} returns {shown:?}"));
        }
        Ok(())
    }
}
