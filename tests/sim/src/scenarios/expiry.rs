//! The runs with time series, in an LWW table with a short `gc_grace_seconds`. Their seeds start
//! at [`FIRST_SEED`]. `gc.age` outlasts a run, so only the table's wait lets anything be purged.
//!
//! Each client owns one CQL partition, and checks every read against its `model`. In the end, the
//! disks must hold only the live rows.

mod model;
mod scripts;
mod series;

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::{join, join_all, try_join_all};
use harness::Consistency;
use tokio::time::sleep;

use self::series::Series;
use super::{ALL, Testbed};
use crate::ledger::Stage;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table, keyspace_definition};
use crate::writer::WRITERS;

/// The first seed of these runs.
const FIRST_SEED: u64 = 5_000_001;

/// `gc.age_min`. Half of it exceeds the clock skew and a write timeout.
pub(crate) const WAIT_MIN: Duration = Duration::from_secs(3);

/// A `gc_grace_seconds` that outlasts the run.
const LONG_S: u32 = 3_600;

/// The number of clients.
const CLIENTS: u8 = 3;

/// How long the clients work under random faults.
const WORK_DURATION: Duration = Duration::from_secs(16);

/// The time limit of a purge without faults. It may have to wait for a cleanup.
const PURGE_MAX: Duration = Duration::from_mins(1);

/// The focus of a run with time series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpiryFocus {
    /// Random faults, while the wait changes.
    Stable,
    /// The same, with membership and replication changes.
    Moves,
    /// Live rows are written among dead rows that are being purged.
    Backfill,
    /// A replica misses deletes for longer than the wait.
    Outage,
    /// A write reaches a replica after its row was deleted and purged.
    LateWrite,
    /// A disk goes back to before a purge.
    OldCopy,
    /// Only one replica has the tombstone of a row among many dead rows.
    LoneDelete,
}

impl ExpiryFocus {
    /// Returns the focus of a seed, or `None` if the seed runs another workload.
    pub(crate) fn of(seed: u64) -> Option<Self> {
        (FIRST_SEED..FIRST_SEED + 1_000_000).contains(&seed).then(|| {
            match (seed - FIRST_SEED) % 9 {
                0 => Self::Backfill,
                1 => Self::Outage,
                2 => Self::LateWrite,
                3 => Self::OldCopy,
                4 => Self::LoneDelete,
                5 => Self::Moves,
                _ => Self::Stable,
            }
        })
    }

    /// Whether the run has no random faults.
    pub(crate) fn is_scripted(self) -> bool {
        !matches!(self, Self::Stable | Self::Moves)
    }

    /// Creates the table, works during the faults, and checks the final state.
    pub(crate) async fn lead(self, testbed: Testbed) -> turmoil::Result {
        let mut admin = Session::new(0, &testbed);
        admin.define(&keyspace_definition(3)).await?;
        let grace_s = if matches!(self, Self::OldCopy | Self::LoneDelete) { LONG_S } else { 0 };
        let create = format!(
            "CREATE TABLE IF NOT EXISTS {KEYSPACE}.series (k int, c int, id int, \
             PRIMARY KEY (k, c)) WITH conflict = 'lww' AND gc_grace_seconds = {grace_s}"
        );
        admin.define(&create).await?;
        let (partition, replicas) = testbed.any_partition()?;
        // The first two CQL partitions share a ring partition.
        let rows = testbed.rows_of(&[Table::Latest], partition, 2)?;
        let keys = rows.into_iter().map(|(_, key)| key).chain(0..);
        let mut all: Vec<_> =
            (1..=CLIENTS).zip(keys).map(|(it, key)| Series::new(it, key, &testbed)).collect();
        let mut run = Run { testbed: &testbed, admin, replicas };
        run.warm_up(&mut all[1], grace_s).await?;
        all[0].must_write = self.is_scripted();
        testbed.ledger.stage.set(Stage::Working);
        match self {
            Self::Stable | Self::Moves => run.work(&mut all).await,
            Self::Backfill => run.backfill(&mut all[0]).await,
            Self::Outage => run.outage(&mut all[0]).await,
            Self::LateWrite => run.late_write(&mut all[0]).await?,
            Self::OldCopy => run.old_copy(&mut all[0]).await?,
            Self::LoneDelete => run.lone_delete(&mut all[0]).await?,
        }
        testbed.join(&ALL, &ALL);
        testbed.ledger.done.set(WRITERS);
        testbed.ledger.reach(Stage::Checking).await;
        run.admin.define(&alter(0)).await?;
        try_join_all(all.iter_mut().map(|series| run.finish(series))).await?;
        Ok(())
    }
}

struct Run<'a> {
    testbed: &'a Testbed,
    admin: Session,
    /// The replicas of the first CQL partition. The first one purges.
    replicas: [u8; 3],
}

impl Run<'_> {
    /// Waits until all nodes reach the replicas, and the purge job follows a short wait.
    async fn warm_up(&self, series: &mut Series<'_>, grace_s: u32) -> Result<()> {
        for node in ALL {
            series.session.pinned = Some(node);
            series.read_all().await?;
        }
        series.session.pinned = None;
        if grace_s == 0 {
            series.delete(&[0]).await;
            self.until_purged(series, 0).await?;
        }
        Ok(())
    }

    async fn work(&mut self, all: &mut [Series<'_>]) {
        let (until, random) = (turmoil::elapsed() + WORK_DURATION, &self.testbed.random);
        let changes = async {
            for _ in 0..2 {
                for grace_s in [[5, LONG_S][random.below(2)], 0] {
                    sleep(random.up_to(if grace_s == 0 { WAIT_MIN } else { WAIT_MIN * 2 })).await;
                    if let Some(node) = self.admin.connect().await {
                        self.admin.query(node, &alter(grace_s), Consistency::Quorum).await;
                    }
                }
            }
        };
        join(join_all(all.iter_mut().map(|series| series.work(until))), changes).await;
    }

    /// Checks that the dead rows are purged, and that the live rows outlast that.
    async fn finish(&self, series: &mut Series<'_>) -> Result<()> {
        series.session.pinned = None;
        series.outlast_ttls().await;
        let live = series.read_all().await?;
        self.until_purged(series, live).await?;
        series.read_all().await.map(drop)
    }

    /// Waits until no disk has more than `live` keys of a series.
    async fn until_purged(&self, series: &Series<'_>, live: usize) -> Result<()> {
        let until = turmoil::elapsed() + PURGE_MAX;
        loop {
            let counts = ALL.map(|node| series.stored_on(node));
            if counts.iter().all(|count| *count <= live) {
                return Ok(());
            }
            ensure!(turmoil::elapsed() < until, "{counts:?} keys remain for {live} live rows");
            sleep(WAIT_MIN / 12).await;
        }
    }
}

fn alter(grace_s: u32) -> String {
    format!("ALTER TABLE {KEYSPACE}.series WITH gc_grace_seconds = {grace_s}")
}
