//! Cleanup: sends rows that this node no longer owns to the replicas that lack them, then deletes
//! them.
//!
//! Invariant: rows are deleted only after all live owners have them, and only if this node still
//! does not own the ring partition. `replica::reclaim::cleanup` implements the deletion.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use ring::{HostId, PartitionId};
use schema::{EpochState, KeyRange, Snapshot, Table};
use tokio::sync::MutexGuard;

use super::Moves;
use crate::replica::occupied_partitions;
use crate::store::engine::Family;
use crate::upkeep::anti_entropy::span_of;

/// The number of ring partitions cleaned up concurrently once no client needs this node's rows.
/// Until then they are cleaned up one at a time.
const GIVEN_TOGETHER: usize = 8;

/// A table's ring partition that only other nodes own.
#[derive(Clone, Copy)]
struct UnownedPartition<'a> {
    table: &'a Table,
    partition: PartitionId,
    owners: &'a [HostId],
}

impl Moves {
    /// Cleans up the ring partitions that this node neither owns nor is about to own. Returns
    /// whether all of them were cleaned up.
    pub(super) async fn clean_up(&self, snapshot: &Snapshot) -> bool {
        let unowned = self.unowned(snapshot).await;
        let given = unowned.into_iter().map(|foreign| self.give_partition(snapshot, foreign));
        let given: Vec<_> = given.collect();
        let at_once = if self.serves_clients(snapshot) { 1 } else { GIVEN_TOGETHER };
        let given = stream::iter(given).buffer_unordered(at_once);
        given.fold(true, async |is_clean, it| is_clean && it).await
    }

    fn serves_clients(&self, snapshot: &Snapshot) -> bool {
        !snapshot.value.is_free(self.node.cluster.me())
    }

    /// Lists the unowned ring partitions that have rows, for each table.
    async fn unowned<'a>(&self, snapshot: &'a Snapshot) -> Vec<UnownedPartition<'a>> {
        let alive = self.node.cluster.alive();
        let ring = snapshot.ring.partitions();
        let mut foreign: BTreeMap<&String, Vec<PartitionId>> = BTreeMap::new();
        for (keyspace, partition) in self.inputs(snapshot, &alive).foreign() {
            foreign.entry(keyspace).or_default().push(partition);
        }
        let engine = self.node.replica.engine().as_ref();
        let mut unowned = Vec::new();
        for (keyspace, partitions) in foreign {
            let entry = &snapshot.keyspaces[keyspace];
            for table in entry.tables.values() {
                let table_epoch = table.table_epoch();
                let found =
                    occupied_partitions(engine, Family::Rows, table_epoch, ring, &partitions);
                for partition in found {
                    let owners = entry.placement.old(partition);
                    unowned.push(UnownedPartition { table, partition, owners });
                }
                tokio::task::yield_now().await;
            }
        }
        unowned
    }

    /// Like [`Self::clean_up`], but for one ring partition of one table.
    async fn give_partition(&self, snapshot: &Snapshot, foreign: UnownedPartition<'_>) -> bool {
        let given = self.give(snapshot, foreign).await;
        if let Err(why) = &given {
            tracing::debug!(%why, "could not clean up unowned rows, will retry");
        }
        tokio::task::yield_now().await;
        given.is_ok()
    }

    /// Sends the rows to their current owners and deletes them locally, with one range deletion if
    /// possible and otherwise in batches.
    async fn give(&self, snapshot: &Snapshot, foreign: UnownedPartition<'_>) -> Result<()> {
        let UnownedPartition { table, partition, owners } = foreign;
        let table_epoch = table.table_epoch();
        let tokens = snapshot.ring.partitions().tokens_of(partition);
        if !self.node.replica.has_rows(table_epoch, &tokens)? {
            return Ok(());
        }
        let span = span_of(table_epoch, &tokens);
        let mut rest = Some(table_epoch.range_of_tokens(&tokens));
        if let Some(count) = self.node.replica.count_rows(span.clone()).await?
            && let Some(removal) =
                self.node.replica.prepare_range_cleanup(table_epoch, &tokens, count, owners)?
        {
            let _removing = self.hand_over(foreign).await?;
            if self.node.replica.delete_unowned_range(removal, count).await? {
                tracing::debug!(count, "cleanup removed unowned rows");
                rest = None;
            }
        }
        while let Some(range) = rest {
            rest = self.give_some(snapshot, foreign, &range).await?;
        }
        self.streaming.note_removed(&span);
        Ok(())
    }

    /// Sends and deletes the next batch of rows in `range`. Returns the rest of the range.
    async fn give_some(
        &self,
        snapshot: &Snapshot,
        foreign: UnownedPartition<'_>,
        range: &KeyRange,
    ) -> Result<Option<KeyRange>> {
        let (rows, behind) = self.node.replica.next_unowned_rows(range, foreign.owners).await?;
        if !rows.is_empty() {
            let _removing = self.hand_over(foreign).await?;
            let count =
                self.node.replica.delete_unowned_rows(&rows, self.serves_clients(snapshot)).await?;
            tracing::debug!(count, "cleanup removed unowned rows");
        }
        Ok(behind)
    }

    /// Ensures that the live owners have all rows. The caller may delete the rows while it holds
    /// the returned guard.
    async fn hand_over(&self, foreign: UnownedPartition<'_>) -> Result<MutexGuard<'_, ()>> {
        let UnownedPartition { table, partition, owners } = foreign;
        let alive = self.node.cluster.alive();
        let living: Vec<HostId> = owners.iter().copied().filter(|it| alive.contains(it)).collect();
        ensure!(!living.is_empty(), "no owner of the rows is live");
        let given = living.iter().map(async |peer| {
            let is_given = self.streaming.give(table, *peer, partition).await;
            is_given.then_some(()).with_context(|| format!("could not send the rows to {peer}"))
        });
        try_join_all(given).await?;
        let removing = self.removing.lock().await;
        // The ring partition may have been assigned back to this node meanwhile.
        let now = self.snapshot().context("this node is no longer a member")?;
        // The owners may have given up their copies, and these rows can still undo the statement.
        let has_ended = now.epoch_state(table.id, table.epoch) == EpochState::Ended;
        ensure!(!has_ended, "the table was truncated or dropped");
        let is_foreign = self.inputs(&now, &alive).is_foreign(&table.keyspace, partition);
        ensure!(is_foreign, "the partition is moving back to this node");
        self.streaming.note_removal(&table.keyspace, partition);
        Ok(removing)
    }
}
