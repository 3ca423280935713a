//! What this node holds no more goes to the replicas that lack it, and then from its disk.
//!
//! Law: rows go when all living owners have them, and only if the partition is still none of this node's. How they
//! go is up to `replica/given`.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use ring::{HostId, PartitionId};
use schema::{KeyRange, Snapshot, Table, TableEpoch};
use tokio::sync::MutexGuard;
use tokio::time::sleep;

use super::Moves;

/// How many partitions a node gives away at the same time when no client needs its rows any more; else one.
const GIVEN_TOGETHER: usize = 8;

/// A node that serves clients rests so many times as long as it took to give a partition at once: its owners read
/// all that was written since they last compared, and all who give ask them at the same time.
const RESTS: u32 = 7;

/// And no longer than this.
const REST_MAX: Duration = Duration::from_secs(1);

/// A partition of a table that other nodes hold.
#[derive(Clone, Copy)]
struct Foreign<'a> {
    table: &'a Table,
    partition: PartitionId,
    owners: &'a [HostId],
}

impl Moves {
    /// Gives away what this node has and neither holds nor is to hold; whether nothing of it is left.
    pub(super) async fn clean_up(&self, snapshot: &Snapshot) -> bool {
        let alive = self.cluster.alive();
        let foreign = self.view(snapshot, &alive).foreign();
        let given = foreign.map(|(keyspace, partition, owners)| {
            self.give_partition(snapshot, keyspace, partition, owners)
        });
        let given: Vec<_> = given.collect();
        let at_once = if self.serves_clients(snapshot) { 1 } else { GIVEN_TOGETHER };
        let given = stream::iter(given).buffer_unordered(at_once);
        given.fold(true, async |is_clean, it| is_clean && it).await
    }

    fn serves_clients(&self, snapshot: &Snapshot) -> bool {
        !snapshot.value.is_free(self.cluster.me())
    }

    /// The same for one partition of a keyspace.
    async fn give_partition(
        &self,
        snapshot: &Snapshot,
        keyspace: &str,
        partition: PartitionId,
        owners: &[HostId],
    ) -> bool {
        let mut is_clean = true;
        for table in snapshot.keyspaces[keyspace].tables.values() {
            if let Err(why) = self.give(snapshot, Foreign { table, partition, owners }).await {
                tracing::debug!(%why, "rows that other nodes hold now stay here for now");
                is_clean = false;
            }
            tokio::task::yield_now().await;
        }
        is_clean
    }

    /// Gives the rows to those who hold them now, and takes them away here: at once, or else some at a time.
    async fn give(&self, snapshot: &Snapshot, foreign: Foreign<'_>) -> Result<()> {
        let Foreign { table, partition, owners } = foreign;
        let table_epoch = TableEpoch { table: table.id.0, epoch: table.epoch };
        let tokens = snapshot.ring.partitions().tokens_of(partition);
        if !self.replica.has_rows(table_epoch, &tokens)? {
            return Ok(());
        }
        let begun = self.clock.now();
        if let Some(count) = self.anti_entropy.count_rows(table, partition.number(), &tokens).await
            && let Some(removal) =
                self.replica.to_give_at_once(table_epoch, &tokens, count, owners)?
        {
            let removing = self.hand_over(foreign).await?;
            let are_gone = self.replica.drop_at_once(removal, count).await?;
            drop(removing);
            if are_gone {
                tracing::debug!(count, "removed rows that other nodes hold now");
                if self.serves_clients(snapshot) {
                    let took = self.clock.now().saturating_duration_since(begun);
                    sleep((took * RESTS).min(REST_MAX)).await;
                }
                return Ok(());
            }
        }
        let mut rest = Some(table_epoch.range_of_tokens(&tokens));
        while let Some(range) = rest {
            rest = self.give_some(snapshot, foreign, &range).await?;
        }
        Ok(())
    }

    /// The same for the next rows of a range; answers what is left of it.
    async fn give_some(
        &self,
        snapshot: &Snapshot,
        foreign: Foreign<'_>,
        range: &KeyRange,
    ) -> Result<Option<KeyRange>> {
        let (rows, behind) = self.replica.to_give(range, foreign.owners).await?;
        if !rows.is_empty() {
            let _removing = self.hand_over(foreign).await?;
            let count = self.replica.drop_given(&rows, self.serves_clients(snapshot)).await?;
            tracing::debug!(count, "removed rows that other nodes hold now");
        }
        Ok(behind)
    }

    /// Sees to it that the living owners have all rows. They may be removed here while the guard is held.
    async fn hand_over(&self, foreign: Foreign<'_>) -> Result<MutexGuard<'_, ()>> {
        let Foreign { table, partition, owners } = foreign;
        let alive = self.cluster.alive();
        let living: Vec<HostId> = owners.iter().copied().filter(|it| alive.contains(it)).collect();
        ensure!(!living.is_empty(), "nobody is there to take them");
        let given = living.iter().map(async |peer| {
            let is_given = self.anti_entropy.give(table, *peer, &[partition.number()]).await;
            is_given.then_some(()).with_context(|| format!("{peer} does not take them"))
        });
        try_join_all(given).await?;
        let removing = self.removing.lock().await;
        // They may have become this node's own meanwhile: then it needs them.
        let now = self.snapshot().context("this node is no member now")?;
        let is_foreign = self.view(&now, &alive).is_foreign(&table.keyspace, partition);
        ensure!(is_foreign, "the partition comes back to this node");
        Ok(removing)
    }
}
