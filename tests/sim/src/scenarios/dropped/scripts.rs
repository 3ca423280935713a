//! The scenarios of dropped rows. Each shows why one rule is needed.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ring::register::{Generation, RegisterValue as _};
use server::store::simulated::Room;
use tokio::time::sleep;

use super::operator::{Listed, Operator};
use super::{DroppedFocus, Run, TABLE, truncate};
use crate::copies;
use crate::scenarios::{ALL, DOWN_AFTER, NotReached, RESTARTED_AFTER, STEP_MAX};
use crate::session::Session;
use crate::tables::KEYSPACE;

/// The node that has the fault. It is no seed, so the others can change the metadata without it.
const VICTIM: u8 = 4;
const OTHERS: [u8; 4] = [0, 1, 2, 3];

/// So many rows reach every node.
const ROWS: usize = 30;

/// The time in which connected nodes store each other's places.
const WITNESSED_AFTER: Duration = Duration::from_secs(7);

/// The time limit of a recovery, or of the adoption of a reform.
const RECOVERY_MAX: Duration = Duration::from_mins(1);

impl Run<'_> {
    pub(super) async fn play(&self, focus: DroppedFocus) -> Result<()> {
        // The nodes must have noticed their peers before the first write.
        sleep(DOWN_AFTER).await;
        let operator = Operator::at(self.testbed, self.testbed.pick(&OTHERS)?);
        match focus {
            DroppedFocus::StandIns => self.stand_ins(&operator).await,
            DroppedFocus::Rollback => self.rollback(&operator).await,
            DroppedFocus::Eviction => self.eviction(&operator).await,
            _ => self.reform().await,
        }
    }

    /// The victim is missing while it is cut off. The stand-ins never deliver their rows.
    async fn stand_ins(&self, operator: &Operator<'_>) -> Result<()> {
        let testbed = self.testbed;
        self.fill(1).await?;
        testbed.part(&[VICTIM], &ALL);
        testbed.pause(DOWN_AFTER).await;
        self.fill(0).await?;
        self.end_table(&OTHERS).await;
        testbed.until_known(&OTHERS).await?;
        let listed = self.listed(operator).await?;
        let early = operator.read(&listed).await?;
        testbed.join(&ALL, &ALL);
        sleep(DOWN_AFTER).await;
        testbed.until_known(&ALL).await?;
        if listed.missing == 0 {
            return self.check(operator, &early).await;
        }
        let listed = self.listed(operator).await?;
        ensure!(listed.missing == 0, "a node that has returned is missing");
        self.check(operator, &operator.read(&listed).await?).await
    }

    /// The victim learns of the statement again, but has lost its rows.
    async fn rollback(&self, operator: &Operator<'_>) -> Result<()> {
        let testbed = self.testbed;
        let victim = testbed.host(VICTIM);
        let disk = victim.disk().copy();
        let store = copies::store(&disk);
        self.fill(1).await?;
        sleep(WITNESSED_AFTER).await;
        self.end_table(&ALL).await;
        testbed.until_known(&ALL).await?;
        victim.start_from(disk);
        testbed.cut_power(&[VICTIM]).await?;
        let is_new = || copies::store(victim.disk()) != store;
        testbed.until_at_most(RECOVERY_MAX, is_new).await.context("the rollback is unnoticed")?;
        testbed.pause(WITNESSED_AFTER).await;
        let listed = self.listed(operator).await?;
        let copy = operator.read(&listed).await?;
        if listed.missing == 0 { self.check(operator, &copy).await } else { Ok(()) }
    }

    /// The victim evicts its rows after the operator has chosen the stores.
    async fn eviction(&self, operator: &Operator<'_>) -> Result<()> {
        let testbed = self.testbed;
        let victim = testbed.host(VICTIM);
        self.fill(1).await?;
        self.end_table(&ALL).await;
        testbed.until_known(&ALL).await?;
        sleep(RESTARTED_AFTER).await;
        let listed = self.listed(operator).await?;
        ensure!(listed.missing == 0, "a healthy node is missing");
        victim.set_room(Room::ReserveOnly);
        let freed = testbed.until_at_most(STEP_MAX, || copies::rows(victim).is_empty()).await;
        freed.context("a full disk keeps its dropped rows")?;
        victim.set_room(Room::Ample);
        if let Ok(copy) = operator.read(&listed).await {
            return self.check(operator, &copy).await;
        }
        ensure!(self.listed(operator).await?.missing == 1, "only the victim must be missing");
        Ok(())
    }

    /// The victim has missed two truncations, and all nodes adopt its metadata. The next TRUNCATE
    /// begins the table epoch that lay between those two.
    async fn reform(&self) -> Result<()> {
        let testbed = self.testbed;
        let victim = testbed.host(VICTIM);
        testbed.part(&[VICTIM], &ALL);
        testbed.pause(DOWN_AFTER).await;
        for _ in 0..2 {
            self.write_some(1).await?;
            testbed.agree(0, truncate()).await?;
            testbed.until_known(&OTHERS).await?;
        }
        victim.reform(Vec::from_iter(copies::store(victim.disk())));
        sleep(RESTARTED_AFTER).await;
        testbed.join(&ALL, &ALL);
        let until = turmoil::elapsed() + RECOVERY_MAX;
        for node in ALL {
            let host = testbed.host(node);
            // The node has deleted rows that the reform expects, so it takes a new store id.
            host.note_damage();
            let generation = || Some(copies::chosen(host)?.version().generation);
            while generation() == Some(Generation::FIRST) {
                ensure!(turmoil::elapsed() < until, NotReached("the adoption of the reform"));
                Operator::at(testbed, node).adopt().await?;
                sleep(RESTARTED_AFTER / 4).await;
            }
        }
        sleep(WITNESSED_AFTER).await;
        Session::new(0, testbed).define(&format!("TRUNCATE {KEYSPACE}.{TABLE}")).await?;
        let count = self.select(TABLE).await?.count();
        if count > 0 {
            testbed.ledger.record_violation(format!("a truncated table has {count} rows"));
        }
        Ok(())
    }

    /// Like [`Self::write_some`]. The victim must have a row afterwards.
    async fn fill(&self, deletes: usize) -> Result<()> {
        self.write_some(deletes).await?;
        let rows = copies::rows(self.testbed.host(VICTIM));
        ensure!(!rows.is_empty(), NotReached("a row on every node"));
        Ok(())
    }

    /// Writes new rows through the other nodes, and deletes so many of them.
    async fn write_some(&self, deletes: usize) -> Result<()> {
        let mut session = Session::new(1, self.testbed);
        let mut written = Vec::new();
        for _ in 0..ROWS {
            session.pinned = Some(self.testbed.pick(&OTHERS)?);
            written.extend(self.write(&mut session).await);
        }
        ensure!(written.len() > ROWS / 2, "most writes have failed");
        for key in written.into_iter().take(deletes) {
            self.delete(&mut session, key).await;
        }
        Ok(())
    }

    async fn listed(&self, operator: &Operator<'_>) -> Result<Listed> {
        operator.list(self.table_epoch).await?.context("no node keeps the rows")
    }
}
