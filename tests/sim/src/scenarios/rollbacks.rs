//! The runs that start a node from copies of its disk. Their seeds start at [`FIRST_SEED`].
//!
//! Unlike a truncated WAL, a copy looks intact, so only a peer can notice what it lacks. Reads may
//! be stale until then. The clients therefore only add to rows, and read them after healing. There
//! is no daily pass, so the journal alone must find the rows that differ.
//!
//! ```text
//! seed mod 8 = 0, 1, 2   One node goes back to any of its copies, several times.
//! seed mod 8 = 3         One node starts twice from the copy of a clean stop.
//! seed mod 8 = 4         One node goes back a few seconds, while all its witnesses lose power.
//! seed mod 8 = 5         All nodes go back.
//! seed mod 8 = 6         One node goes back to before a purge, or all replicas go back as far.
//! seed mod 8 = 7         Replicas lose power with rows that the others lack. No disk goes back.
//! ```

mod sums;

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::{join, try_join_all};
use harness::{Consistency, Reply};
use server::store::identity::{OldRows, declare_rollback};
use server::store::simulated::Room;
use tokio::time::{sleep, timeout};

use self::sums::Sums;
use super::{ALL, RESTARTED_AFTER, SENT_AFTER, Testbed};
use crate::copies;
use crate::ledger::Stage;
use crate::session::Session;
use crate::tables::KEYSPACE;
use crate::writer::{TRY_AGAIN, WRITERS};

/// The first seed of these runs.
const FIRST_SEED: u64 = 4_000_001;

/// `gc.age` in the runs that purge.
pub(crate) const ROLLBACK_PURGE_AGE: Duration = Duration::from_secs(16);

/// The time in which connected replicas verify their changes, and store each other's places.
const WITNESSED_AFTER: Duration = Duration::from_secs(7);

/// The time in which an idle node removes all records of its journal.
const JOURNAL_EMPTY_AFTER: Duration = Duration::from_secs(30);

/// The time limit of a stop, a recovery or a purge.
const WAIT_MAX: Duration = Duration::from_mins(1);

/// The focus of a run with rolled-back disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RollbackFocus {
    AnyCopy,
    StoppedCopy,
    CrashedWitnesses,
    AllNodes,
    BeforePurge,
    PowerCuts,
}

impl RollbackFocus {
    /// Returns the focus of a seed, or `None` if the seed runs another workload.
    pub(crate) fn of(seed: u64) -> Option<Self> {
        (seed >= FIRST_SEED).then_some(match seed % 8 {
            0..3 => Self::AnyCopy,
            3 => Self::StoppedCopy,
            4 => Self::CrashedWitnesses,
            5 => Self::AllNodes,
            6 => Self::BeforePurge,
            _ => Self::PowerCuts,
        })
    }

    /// Creates the tables, writes during the faults, and checks the final state.
    pub(crate) async fn lead(self, testbed: Testbed) -> turmoil::Result {
        let (mut sums, mut replicas) = Sums::create(&testbed).await?;
        replicas.rotate_left(testbed.random.below(3));
        let run = Run { testbed: &testbed, replicas, unused_key: sums.next_key() };
        testbed.ledger.stage.set(Stage::Working);
        sums.add(replicas[0]).await;
        sleep(WITNESSED_AFTER).await;
        match self {
            Self::AnyCopy => run.any_copy(&mut sums).await,
            Self::StoppedCopy => run.stopped_copy(&mut sums).await,
            Self::CrashedWitnesses => run.crashed_witnesses(&mut sums).await,
            Self::AllNodes => run.all_nodes(&mut sums).await,
            Self::BeforePurge if run.toss() => run.last_copies().await,
            Self::BeforePurge => run.before_purge(&mut sums).await,
            Self::PowerCuts => run.power_cuts(&mut sums).await,
        }?;
        testbed.join(&ALL, &ALL);
        testbed.ledger.done.set(WRITERS);
        testbed.ledger.reach(Stage::Checking).await;
        Ok(sums.check().await?)
    }
}

struct Run<'a> {
    testbed: &'a Testbed,
    /// The replicas of all rows. The first goes back. The second may miss the lost time.
    replicas: [u8; 3],
    /// A key of these replicas. Reading it repairs nothing.
    unused_key: usize,
}

impl Run<'_> {
    /// A write at QUORUM is on two disks, so it must outlast any number of rollbacks of one.
    async fn any_copy(&self, sums: &mut Sums<'_>) -> Result<()> {
        let (testbed, [node, stale, witness]) = (self.testbed, self.replicas);
        let mut disks = Vec::new();
        for _ in 0..=testbed.random.below(3) {
            let isolated: &[u8] = if self.toss() { &[stale] } else { &[] };
            if self.toss() {
                testbed.part(isolated, &ALL);
                disks.push(testbed.host(node).disk().copy());
            } else {
                self.stop(node).await?;
                disks.push(testbed.host(node).disk().copy());
                self.start(&[node], isolated).await?;
            }
            for _ in 0..=testbed.random.below(3) {
                sums.add(node).await;
                match testbed.random.below(6) {
                    0 => self.restart(&[node], isolated).await?,
                    1 => self.restart(&[witness], isolated).await?,
                    2 => testbed.pause(RESTARTED_AFTER).await,
                    _ => {}
                }
            }
            let is_witnessed = self.toss() && sums.add(node).await;
            if is_witnessed {
                sleep(WITNESSED_AFTER).await;
            }
            let disk = &disks[testbed.random.below(disks.len())];
            testbed.host(node).start_from(disk.copy());
            testbed.join(&ALL, &ALL);
            let apart: &[u8] = if isolated.is_empty() { &[] } else { &[node, stale] };
            let is_full_restart = testbed.random.below(4) == 0;
            self.start(if is_full_restart { &ALL } else { &self.replicas[..1] }, apart).await?;
            // The sequence numbers of the copy may overtake those of the lost time.
            for _ in 0..=testbed.random.below(14) {
                sums.add(node).await;
            }
            if testbed.random.below(4) == 0 {
                self.restart(&[node], apart).await?;
            }
            testbed.join(&ALL, &ALL);
            if is_witnessed {
                let is_new = || copies::store(testbed.host(node).disk()) != copies::store(disk);
                self.expect("a witnessed rollback is not noticed", is_new).await;
            }
            sleep(testbed.random.up_to(WITNESSED_AFTER)).await;
        }
        Ok(())
    }

    /// The two starts reach different peers, so nobody notices the second before it writes.
    async fn stopped_copy(&self, sums: &mut Sums<'_>) -> Result<()> {
        let (testbed, [node, stale, witness]) = (self.testbed, self.replicas);
        self.stop(node).await?;
        let disk = testbed.host(node).disk().copy();
        self.start(&[node], &[node, witness]).await?;
        sums.add(node).await;
        testbed.host(node).start_from(disk);
        self.start(&[node], &[witness]).await?;
        for coordinator in [node, node, stale] {
            sums.add(coordinator).await;
        }
        Ok(())
    }

    /// The peers may have stored their trust in the lost rows, but not yet a place from gossip.
    async fn crashed_witnesses(&self, sums: &mut Sums<'_>) -> Result<()> {
        let (testbed, [node, ..]) = (self.testbed, self.replicas);
        sleep(testbed.random.up_to(WITNESSED_AFTER)).await;
        let disk = testbed.host(node).disk().copy();
        sums.add(node).await;
        testbed.pause(WITNESSED_AFTER / 3).await;
        testbed.host(node).start_from(disk);
        self.start(&ALL, &[]).await
    }

    /// The copies are taken one after the other. The writes from before the first must remain.
    async fn all_nodes(&self, sums: &mut Sums<'_>) -> Result<()> {
        let testbed = self.testbed;
        let kept = sums.acknowledged();
        let mut disks = Vec::new();
        for node in ALL {
            disks.push(testbed.host(node).disk().copy());
            if self.toss() {
                sums.add(node).await;
            }
        }
        sums.add(self.replicas[0]).await;
        sleep(testbed.random.up_to(WITNESSED_AFTER)).await;
        sums.require_only(kept);
        for (node, disk) in ALL.into_iter().zip(disks) {
            testbed.host(node).start_from(disk);
        }
        self.start(&ALL, &[]).await?;
        for node in self.replicas {
            sums.add(node).await;
        }
        Ok(())
    }

    /// The copy must refuse to run. It then drops its old rows.
    async fn before_purge(&self, sums: &mut Sums<'_>) -> Result<()> {
        let (testbed, [node, ..]) = (self.testbed, self.replicas);
        let disk = testbed.host(node).disk().copy();
        sums.delete_all().await?;
        let is_purged = || testbed.hosts.iter().all(|host| copies::rows(host).is_empty());
        self.expect("deleted rows are not purged", is_purged).await;
        if self.toss() {
            declare_rollback(&disk, OldRows::Refuse)?;
        }
        testbed.host(node).start_from(disk);
        // Starts without a peer must not make the copy look recent.
        for _ in 0..testbed.random.below(3) {
            self.start(&[node], &[node]).await?;
        }
        self.start(&[node], &[]).await?;
        self.expect("a copy from before a purge runs", || testbed.host(node).refusals() > 0).await;
        sums.add(node).await;
        Ok(())
    }

    /// All replicas are refused, and may drop their old rows. They must keep them.
    async fn last_copies(&self) -> Result<()> {
        let testbed = self.testbed;
        let disks = self.replicas.map(|node| testbed.host(node).disk().copy());
        sleep(ROLLBACK_PURGE_AGE).await;
        for (node, disk) in self.replicas.into_iter().zip(disks) {
            declare_rollback(&disk, OldRows::Refuse)?;
            testbed.host(node).start_from(disk);
        }
        self.start(&self.replicas, &[]).await?;
        let are_refused = || self.replicas.iter().all(|node| testbed.host(*node).refusals() > 0);
        self.expect("an old copy runs", are_refused).await;
        // Most seeds may have lost their votes.
        let intact = ALL.into_iter().find(|node| !self.replicas.contains(node));
        let intact = testbed.host(intact.context("all nodes are replicas")?);
        intact.reform(Vec::from_iter(copies::store(intact.disk())));
        Ok(())
    }

    /// Writes that other replicas refuse are known only to the journal of a node that crashes.
    async fn power_cuts(&self, sums: &mut Sums<'_>) -> Result<()> {
        let (testbed, mut replicas) = (self.testbed, self.replicas);
        for _ in 0..4 {
            replicas.rotate_left(testbed.random.below(3));
            if testbed.random.below(8) == 0 {
                sleep(JOURNAL_EMPTY_AFTER).await;
                self.restart(&replicas[..1], &[]).await?;
            }
            let full = &replicas[1 + testbed.random.below(2)..];
            for node in full {
                testbed.host(*node).set_room(Room::ReserveOnly);
            }
            if testbed.random.below(4) == 0 {
                // This commit stays open for whole rounds of anti-entropy.
                testbed.slow_down(&replicas[..1], WITNESSED_AFTER);
                sums.add(replicas[0]).await;
                testbed.slow_down(&replicas[..1], Duration::ZERO);
                testbed.pause(WITNESSED_AFTER).await;
            }
            testbed.slow_down(&replicas[..1], testbed.random.up_to(SENT_AFTER));
            for _ in 0..testbed.random.below(8) {
                sums.add(replicas[0]).await;
            }
            let crash = async {
                sleep(testbed.random.up_to(SENT_AFTER * 2)).await;
                self.start(&replicas[..=testbed.random.below(2)], &[]).await
            };
            join(sums.add(replicas[0]), crash).await.1?;
            sums.add(replicas[0]).await;
            for node in full {
                testbed.host(*node).set_room(Room::Ample);
            }
            sleep(testbed.random.up_to(WITNESSED_AFTER)).await;
        }
        Ok(())
    }

    /// Stops a node cleanly.
    async fn stop(&self, node: u8) -> Result<()> {
        let host = self.testbed.host(node);
        host.stop();
        let stopped = self.testbed.until_at_most(WAIT_MAX, || host.has_ended()).await;
        stopped.with_context(|| format!("node {node} has not stopped"))
    }

    /// Starts `nodes`, after a power cut if they run. The nodes `apart` reach only each other.
    async fn start(&self, nodes: &[u8], apart: &[u8]) -> Result<()> {
        self.testbed.cut_power(nodes).await?;
        self.isolate(apart);
        let mut session = Session::new(99, self.testbed);
        session.pinned = self.replicas.into_iter().find(|it| nodes.contains(it));
        // A replica that is alone or fenced may have no quorum.
        _ = timeout(WITNESSED_AFTER, self.until_quorum(session)).await;
        Ok(())
    }

    async fn until_quorum(&self, mut session: Session) {
        let select = format!("SELECT v FROM {KEYSPACE}.flock WHERE k = {}", self.unused_key);
        loop {
            sleep(TRY_AGAIN).await;
            if let Some(node) = session.connect().await
                && let Some(response) = session.query(node, &select, Consistency::Quorum).await
                && matches!(response.reply, Reply::Rows(_))
            {
                return;
            }
        }
    }

    /// Like [`Self::start`], after a clean stop in half of the cases.
    async fn restart(&self, nodes: &[u8], apart: &[u8]) -> Result<()> {
        if self.toss() {
            try_join_all(nodes.iter().map(|node| self.stop(*node))).await?;
        }
        self.start(nodes, apart).await
    }

    fn isolate(&self, nodes: &[u8]) {
        let others: Vec<u8> = ALL.into_iter().filter(|it| !nodes.contains(it)).collect();
        self.testbed.part(nodes, &others);
    }

    /// Waits until `is_so`, and otherwise records `violation`.
    async fn expect(&self, violation: &str, is_so: impl Fn() -> bool) {
        if self.testbed.until_at_most(WAIT_MAX, is_so).await.is_none() {
            self.testbed.ledger.record_violation(violation.to_owned());
        }
    }

    fn toss(&self) -> bool {
        self.testbed.random.below(2) == 0
    }
}
