//! A scenario that coordinates backups while both rows are deleted.
//!
//! Copies of the disks serve as checkpoints. Both rows are live before each backup, so a restored
//! row is dead exactly if the backup has its write.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{join, try_join_all};
use harness::checkers::serializable::Effect::{Check, Delete};
use harness::checkers::serializable::Outcome;
use parking_lot::Mutex;
use schema::RowCopy;
use server::node::{AdminCall, AdminServices};
use tokio::time::sleep;

use super::{Cast, LOCKED_AFTER};
use crate::conditional::transactions::Transactor;
use crate::copies;
use crate::ledger::RowId;
use crate::scenarios::{ALL, Testbed};
use crate::tables::KEYSPACE;

/// The id of each backup. They do not overlap.
const ID: u128 = 1;

/// The time limit of a step. The first one may wait 30 seconds for decisions.
const CALL_MAX: Duration = Duration::from_secs(35);

/// The time between the first and the last cut. It is below the pause of 500 ms.
const CUTS_APART: Duration = Duration::from_millis(400);

/// A backup that has begun on all nodes.
struct Backup<'a> {
    testbed: &'a Testbed,
    /// The keys and rows that a restore merges.
    rows: Vec<(Bytes, Bytes)>,
}

/// Takes three backups. Each needs another rule to keep the writes whole and in order.
pub(super) async fn take(cast: &Cast<'_>, client: &mut Transactor) -> Result<()> {
    write_between_copies(cast, client).await?;
    write_between_cuts(cast, client).await?;
    begin_between_unlocks(cast, client).await
}

/// The copies of the first row predate its statement, which L must therefore retain.
async fn write_between_copies(cast: &Cast<'_>, client: &mut Transactor) -> Result<()> {
    let mut backup = Backup::begin(cast.testbed).await?;
    backup.copy(&cast.replicas[0]);
    write_in_order(cast, client).await?;
    backup.copy(&all_but(&cast.replicas[0]));
    backup.cut(&ALL).await?;
    backup.finish_and_check(cast.rows, true, "after a statement and a transaction").await
}

/// The statement follows L's cut. It must pause, or the transaction would be in P's later cut.
async fn write_between_cuts(cast: &Cast<'_>, client: &mut Transactor) -> Result<()> {
    client.pin(Some(cast.proposer));
    client.write_until_applied(&[cast.rows[1], cast.rows[0]]).await?;
    let mut backup = Backup::begin(cast.testbed).await?;
    backup.copy(&ALL);
    backup.cut(&[cast.leader]).await?;
    let finish = async {
        sleep(CUTS_APART).await;
        backup.cut(&all_but(&[cast.leader])).await?;
        backup.finish_and_check(cast.rows, false, "with writes between its cuts").await
    };
    let (written, finished) = join(write_in_order(cast, client), finish).await;
    finished.and(written)
}

/// The decision predates the backup, so no node retains it. The copies must wait for its rows.
async fn begin_between_unlocks(cast: &Cast<'_>, client: &mut Transactor) -> Result<()> {
    cast.warm_up(client).await?;
    let faults = async {
        cast.stop_at_second_unlock().await?;
        let back_up = async {
            let mut backup = Backup::begin(cast.testbed).await?;
            backup.copy(&ALL);
            backup.cut(&ALL).await?;
            backup.finish_and_check(cast.rows, true, "that began between two unlocks").await
        };
        let release = async {
            sleep(LOCKED_AFTER).await;
            cast.release(cast.leader, &[cast.proposer]);
            cast.release(cast.proposer, &[cast.leader]);
        };
        join(back_up, release).await.0
    };
    cast.write_half_locked(client, [Delete; 2], faults).await.map(drop)
}

/// A single statement deletes the first row. A transaction checks that, and deletes the second.
/// L retains the statement, and P leads and retains the transaction.
async fn write_in_order(cast: &Cast<'_>, client: &mut Transactor) -> Result<()> {
    let [first, second] = cast.rows;
    let statement = (cast.leader, vec![(first, Delete)]);
    let transaction = (cast.proposer, vec![(second, Delete), (first, Check)]);
    for (node, effects) in [statement, transaction] {
        client.pin(Some(node));
        let outcome = client.write(&effects).await;
        ensure!(outcome == Outcome::Applied, "a write during a backup ends as {outcome:?}");
    }
    Ok(())
}

fn all_but(nodes: &[u8]) -> Vec<u8> {
    ALL.into_iter().filter(|node| !nodes.contains(node)).collect()
}

impl<'a> Backup<'a> {
    async fn begin(testbed: &'a Testbed) -> Result<Self> {
        let backup = Self { testbed, rows: Vec::new() };
        let begin = |node: AdminServices| async move {
            anyhow::Ok(node.backups.simulate_begin(ID, &[KEYSPACE]).await?)
        };
        backup.call(&ALL, begin).await?;
        Ok(backup)
    }

    fn copy(&mut self, nodes: &[u8]) {
        self.testbed.record.note(format_args!("a backup copies {nodes:?}"));
        for node in nodes {
            self.rows.extend(copies::rows(self.testbed.host(*node)));
        }
    }

    async fn cut(&self, nodes: &[u8]) -> Result<()> {
        self.testbed.record.note(format_args!("a backup cuts {nodes:?}"));
        let cut =
            |node: AdminServices| async move { anyhow::Ok(node.backups.simulate_cut(ID).await?) };
        self.call(nodes, cut).await.map(drop)
    }

    /// Adds the retained rows, and checks that a restore has both deletes or neither.
    async fn finish_and_check(
        mut self,
        rows: [RowId; 2],
        has_both: bool,
        when: &str,
    ) -> Result<()> {
        let finish =
            |node: AdminServices| async move { anyhow::Ok(node.backups.simulate_finish(ID)?) };
        let retained = self.call(&ALL, finish).await?;
        self.rows.extend(retained.into_iter().flatten());
        let deleted = [!self.is_live(rows[0])?, !self.is_live(rows[1])?];
        if deleted != [has_both; 2] {
            self.testbed.ledger.record_violation(format!(
                "a backup {when} has the deletes of {rows:?}: {deleted:?}, not {has_both} for both"
            ));
        }
        Ok(())
    }

    /// Merges the copies of a row as a restore does.
    fn is_live(&self, row: RowId) -> Result<bool> {
        let metadata = self.testbed.metadata()?;
        let conflict = metadata.table(KEYSPACE, row.0.name()).context("no table")?.conflict;
        let mut merged = RowCopy::new(conflict);
        for (key, copy) in &self.rows {
            if copies::row_of(&metadata, key) == Some(row) {
                merged.merge(&RowCopy::decode(conflict, copy)?);
            }
        }
        merged.fold(conflict);
        let now_us = self.testbed.host(0).wall_us();
        Ok(match merged.as_cells() {
            Some(cells) => cells.is_living(now_us),
            None => merged.as_siblings().is_some_and(|row| row.living(now_us).len() > 0),
        })
    }

    /// Executes a step on some nodes at once, and returns their results.
    async fn call<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        nodes: &[u8],
        step: impl Fn(AdminServices) -> F + Copy + Send + Sync + 'static,
    ) -> Result<Vec<T>> {
        let testbed = self.testbed;
        let calls = nodes.iter().copied().map(|node| async move {
            let outcome = Arc::new(Mutex::new(None::<Result<T>>));
            let slot = Arc::clone(&outcome);
            testbed.host(node).call(AdminCall::new(move |services| {
                let slot = Arc::clone(&slot);
                step(services).map(move |ended| *slot.lock() = Some(ended)).boxed()
            }));
            testbed.until_at_most(CALL_MAX, || outcome.lock().is_some()).await;
            let outcome = outcome.lock().take();
            outcome.with_context(|| format!("node {node} has not responded"))?
        });
        try_join_all(calls).await
    }
}
