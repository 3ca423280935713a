//! The runs that start copies of data directories beside a live cluster.
//!
//! The cluster runs on the first machines, and the others are free for copies. Only the script
//! starts and stops nodes, so a node that exits stays down.
//!
//! Invariant: while the live cluster has its majority and reaches the original, it loses no member,
//! table or row, and gains none from a copy.

mod live;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use harness::Consistency;
use ring::StoreId;
use ring::register::{Generation, RegisterValue as _};
use schema::{Leaving, MetadataChange};
use server::config::Config;
use server::store::engine::Family;
use server::store::identity::{OldRows, declare_rollback};
use server::store::simulated::MemoryDisk;
use tokio::time::{sleep, timeout};

use self::live::LiveCluster;
use super::{ALL, DOWN_AFTER, RESTARTED_AFTER, SENT_AFTER, Testbed, copies_of_all, member_at};
use crate::copies;
use crate::host::address;
use crate::session::Session;
use crate::tables::KEYSPACE;
use crate::writer::{self, TRY_AGAIN};

/// The focus of a run with copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TwinFocus {
    /// One copy starts at a new address.
    OneCopy,
    /// Two copies do, which may be a majority of the seed nodes.
    TwoCopies,
    /// A node moves to a new address, and its old machine boots again.
    Moved,
    /// A copy of a removed node starts after a purge.
    Removed,
    /// A copy from when the first node was alone starts beside that node, or in its place.
    Alone,
    /// Most seed nodes lose their votes, and the operator reforms the live cluster.
    Reformed,
    /// The only seed node loses its metadata, and restarts while it reaches no other member.
    Salvaged,
}

impl TwinFocus {
    /// Returns the focus of a seed, or `None` if the seed runs another workload.
    pub(crate) fn of(seed: u64) -> Option<Self> {
        (7_000_001..=8_000_000).contains(&seed).then_some(match seed % 8 {
            _ if seed % 16 == 15 => Self::Salvaged,
            1 | 7 => Self::OneCopy,
            0 | 2 => Self::TwoCopies,
            3 => Self::Moved,
            4 => Self::Removed,
            5 => Self::Alone,
            _ => Self::Reformed,
        })
    }

    /// Adapts a node's settings to the size of the first cluster.
    pub(crate) fn configure(self, config: &mut Config) {
        config.cluster.nodes_min = self.founders().into();
        config.cluster.seeds.truncate(self.founders().into());
    }

    /// Runs the script. Each of its errors is a violation.
    pub(crate) async fn lead(self, testbed: Testbed) -> turmoil::Result {
        if let Err(error) = self.run(&testbed).await {
            testbed.ledger.record_violation(format!("{self:?}: {error:#}"));
        }
        Ok(())
    }

    async fn run(self, testbed: &Testbed) -> Result<()> {
        let mut run = Run { testbed, live: LiveCluster::new(testbed) };
        run.grow(0..self.founders()).await?;
        let factor = match self {
            Self::Alone | Self::Salvaged => 1,
            Self::Removed | Self::Reformed => 3,
            _ => testbed.pick(&[1, 3])?,
        };
        run.live.create_keyspace(factor).await?;
        match self {
            Self::OneCopy => run.beside(&[3]).await,
            Self::TwoCopies => run.beside(&[3, 4]).await,
            Self::Moved => run.moved().await,
            Self::Removed => run.removed().await,
            Self::Alone => run.alone().await,
            Self::Reformed => run.reformed().await,
            Self::Salvaged => run.salvaged().await,
        }?;
        run.live.create_table().await?;
        run.live.check().await
    }

    fn founders(self) -> u8 {
        match self {
            Self::Alone | Self::Salvaged => 1,
            Self::Removed => 4,
            Self::Reformed => 5,
            _ => 3,
        }
    }
}

struct Run<'a> {
    testbed: &'a Testbed,
    live: LiveCluster<'a>,
}

impl Run<'_> {
    async fn beside(&mut self, machines: &[u8]) -> Result<()> {
        let mut originals = Vec::new();
        for machine in machines {
            let original = self.live.any_node()?;
            originals.push(original);
            self.install(*machine, self.copy_disk(original))?;
            for _ in 0..self.testbed.random.below(3) {
                self.live.work().await?;
            }
        }
        self.run_copies(machines, machines.len() > 1).await?;
        self.restart_original(originals[0], machines).await
    }

    async fn moved(&mut self) -> Result<()> {
        let old = self.live.any_node()?;
        let new = 3;
        self.stop(old).await?;
        self.testbed.host(new).start_from(self.copy_disk(old));
        self.live.nodes.retain(|node| *node != old);
        self.grow([new]).await?;
        self.live.work().await?;
        self.install(old, self.copy_disk(old))?;
        self.run_copies(&[old], false).await?;
        self.restart_original(new, &[old]).await
    }

    async fn removed(&mut self) -> Result<()> {
        let testbed = self.testbed;
        let lost = self.live.any_node()?;
        let host = member_at(&testbed.metadata()?, lost)?.host;
        self.stop(lost).await?;
        self.live.nodes.retain(|node| *node != lost);
        let leaving = Some(Leaving::Lost { accepts_loss: false });
        self.live.change(MetadataChange::SetLeaving { host, leaving }).await?;
        self.live.expect_members().await?;
        self.live.purge().await?;
        self.live.work().await?;
        let machine = testbed.pick(&[lost, 4])?;
        self.install(machine, self.copy_disk(lost))?;
        self.run_copies(&[machine], false).await
    }

    async fn alone(&mut self) -> Result<()> {
        let testbed = self.testbed;
        let disk = self.copy_disk(0);
        self.grow([1, 2]).await?;
        self.live.change(copies_of_all(3)).await?;
        self.live.expect_members().await?;
        self.live.create_table().await?;
        if self.toss() {
            self.install(3, disk)?;
            return self.run_copies(&[3], true).await;
        }
        // The only vote is lost with the original, so the survivors need a reform.
        self.live.check().await?;
        self.live.nodes.retain(|node| *node != 0);
        self.install(0, disk)?;
        self.rewire(&[0]);
        self.switch(0, true).await;
        sleep(testbed.random.up_to(DOWN_AFTER * 2)).await;
        testbed.join(&ALL, &ALL);
        sleep(DOWN_AFTER).await;
        self.stop(0).await?;
        self.reform(&[self.live.any_node()?], &[]).await
    }

    async fn reformed(&mut self) -> Result<()> {
        for node in [1, 2] {
            self.stop(node).await?;
        }
        for node in [1, 2] {
            let disk = self.copy_disk(node);
            declare_rollback(&disk, OldRows::Refuse)?;
            self.testbed.host(node).start_from(disk);
            self.switch(node, true).await;
        }
        let acceptors = if self.toss() { vec![0, 3, 4] } else { vec![self.live.any_node()?] };
        self.reform(&acceptors, &[self.live.any_node()?]).await
    }

    async fn salvaged(&mut self) -> Result<()> {
        let testbed = self.testbed;
        self.grow([1, 2]).await?;
        self.live.change(copies_of_all(3)).await?;
        self.live.expect_members().await?;
        self.live.work().await?;
        self.live.check().await?;
        self.stop(0).await?;
        let disk = self.copy_disk(0);
        for key in disk.content(Family::Register).keys() {
            disk.lose(Family::Register, key);
        }
        declare_rollback(&disk, OldRows::Refuse)?;
        let seed = testbed.host(0);
        seed.start_from(disk);
        testbed.part(&[0], &ALL);
        self.switch(0, true).await;
        sleep(DOWN_AFTER).await;
        ensure!(copies::chosen(seed).is_none(), "the seed node has formed a second cluster");
        testbed.join(&ALL, &ALL);
        self.live.until("the seed node has metadata", || copies::chosen(seed).is_some()).await?;
        self.reform(&[0], &[]).await
    }

    /// Reforms the live cluster, while the nodes `apart` are cut off for some time.
    async fn reform(&self, acceptors: &[u8], apart: &[u8]) -> Result<()> {
        let testbed = self.testbed;
        let host = testbed.host(testbed.pick(acceptors)?);
        let stores = self.stores(acceptors)?;
        host.reform(stores.clone());
        sleep(testbed.random.up_to(SENT_AFTER / 2)).await;
        testbed.part(apart, &ALL);
        sleep(testbed.random.up_to(DOWN_AFTER)).await;
        testbed.join(&ALL, &ALL);
        sleep(RESTARTED_AFTER * 2).await;
        let generation = copies::chosen(host).context("no metadata")?.version().generation;
        if generation == Generation::FIRST {
            host.reform(stores);
        }
        Ok(())
    }

    /// Starts the copies, uses them under changing cuts, and then lets them reach the cluster. A copy
    /// must then exit, unless it may have chosen metadata of its own.
    async fn run_copies(&mut self, machines: &[u8], has_majority: bool) -> Result<()> {
        let testbed = self.testbed;
        let is_reformed = self.toss();
        self.rewire(machines);
        for machine in machines {
            self.switch(*machine, true).await;
        }
        for step in 0..2 + testbed.random.below(4) {
            let machine = testbed.pick(machines)?;
            if is_reformed && (step == 0 || testbed.random.below(4) == 0) {
                let acceptors =
                    testbed.pick(&[vec![machine], vec![machine], self.live.nodes.clone()])?;
                testbed.record.note(format_args!("{machine} reforms with {acceptors:?}"));
                testbed.host(machine).reform(self.stores(&acceptors)?);
                sleep(testbed.random.up_to(SENT_AFTER / 2)).await;
            }
            match testbed.random.below(6) {
                0 => self.rewire(machines),
                1 => self.switch(machine, true).await,
                2 => self.live.work().await?,
                _ if testbed.host(machine).has_ended() => {}
                _ => testbed.pause(DOWN_AFTER / 2).await,
            }
            self.use_copies(machines).await;
            self.live.check_members()?;
        }
        testbed.join(&ALL, &ALL);
        self.use_copies(machines).await;
        let have_exited = || machines.iter().all(|it| testbed.host(*it).has_ended());
        if is_reformed || has_majority {
            testbed.until_at_most(DOWN_AFTER, have_exited).await;
        } else {
            self.live.until("the copy exits", have_exited).await?;
        }
        self.use_copies(machines).await;
        for error in machines.iter().filter_map(|it| testbed.host(*it).exit_error()) {
            ensure!(error.contains("directory"), "a copy has failed: {error}");
        }
        self.live.check_members()
    }

    /// A copy that the cluster has met must stay out while its original is down.
    async fn restart_original(&self, original: u8, machines: &[u8]) -> Result<()> {
        if self.toss() {
            return Ok(());
        }
        self.stop(original).await?;
        for machine in machines {
            self.switch(*machine, true).await;
        }
        sleep(self.testbed.random.up_to(DOWN_AFTER * 2)).await;
        self.use_copies(machines).await;
        self.switch(original, true).await;
        Ok(())
    }

    /// Sends each copy a statement that must not affect the live cluster, whatever its outcome.
    async fn use_copies(&self, machines: &[u8]) {
        let testbed = self.testbed;
        let sent = machines.iter().map(|machine| async move {
            let statement = match testbed.random.below(6) {
                0 => format!("TRUNCATE {KEYSPACE}.t0"),
                1 => format!("DROP TABLE {KEYSPACE}.t0"),
                2 => format!("CREATE TABLE {KEYSPACE}.staging (k int PRIMARY KEY)"),
                3 => format!("DELETE FROM {KEYSPACE}.t0 WHERE k IN (3, 4, 5)"),
                _ => format!("INSERT INTO {KEYSPACE}.t0 (k) VALUES (-1)"),
            };
            let mut session = Session::new(1, testbed);
            session.pinned = Some(*machine);
            let node = session.connect().await?;
            session.query(node, &statement, Consistency::One).await
        });
        _ = timeout(TRY_AGAIN, join_all(sent)).await;
    }

    /// Lets the copies reach each other, and none, some or all of the live nodes.
    fn rewire(&self, machines: &[u8]) {
        let mut unreachable = self.live.nodes.clone();
        if self.toss() {
            unreachable.retain(|_| self.testbed.random.below(3) == 0);
        }
        self.testbed.join(&ALL, &ALL);
        self.testbed.part(machines, &unreachable);
    }

    /// Gives a machine a disk for its next start: as it is, or marked as rolled back.
    fn install(&self, machine: u8, disk: MemoryDisk) -> Result<()> {
        let is_marked = self.testbed.random.below(3) == 0;
        self.testbed.record.note(format_args!("{machine} gets a copy, marked: {is_marked}"));
        if is_marked {
            declare_rollback(&disk, self.testbed.pick(&[OldRows::Refuse, OldRows::Keep])?)?;
        }
        self.testbed.host(machine).start_from(disk);
        Ok(())
    }

    /// Starts nodes that must become members.
    async fn grow(&mut self, machines: impl IntoIterator<Item = u8>) -> Result<()> {
        for machine in machines {
            self.live.nodes.push(machine);
            self.switch(machine, true).await;
        }
        self.live.expect_members().await
    }

    /// Stops a node cleanly, or kills it.
    async fn stop(&self, machine: u8) -> Result<()> {
        let host = self.testbed.host(machine);
        if self.toss() {
            host.stop();
            let stopped = self.testbed.until_at_most(DOWN_AFTER * 4, || host.has_ended()).await;
            stopped.with_context(|| format!("node {machine} has not stopped"))?;
        }
        self.switch(machine, false).await;
        Ok(())
    }

    /// Kills a machine's node, and starts it again if `is_on`. Cut links stay cut.
    async fn switch(&self, machine: u8, is_on: bool) {
        self.testbed.record.note(format_args!("{machine} is on: {is_on}"));
        self.testbed.host(machine).switch(is_on);
        for other in ALL.map(address).into_iter().chain([writer::ADDRESS]) {
            self.testbed.fabric.break_between(address(machine), other);
        }
        sleep(SENT_AFTER / 4).await;
    }

    fn stores(&self, machines: &[u8]) -> Result<Vec<StoreId>> {
        let store = |machine: &u8| copies::store(self.testbed.host(*machine).disk());
        machines.iter().map(|it| store(it).context("a disk has no identity")).collect()
    }

    fn copy_disk(&self, machine: u8) -> MemoryDisk {
        self.testbed.record.note(format_args!("the disk of {machine} is copied"));
        self.testbed.host(machine).disk().copy()
    }

    fn toss(&self) -> bool {
        self.testbed.random.below(2) == 0
    }
}
