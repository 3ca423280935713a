//! Requests from other nodes' background work: storing hints, repairing rows and purging
//! tombstones.

use std::ops::RangeInclusive;

use bytes::Bytes;
use repair::merkle::Digest;
use ring::{HostId, Token};
use schema::TableEpoch;

use super::rows::{still_current, table_epochs};
use super::{Outcome, PeerHandler, refusal};
use crate::peer::{Body, PeerAnswer, Refusal, RowList};
use crate::replica::GroupId;
use crate::upkeep::reclaim::purge::{digests_body, read_cells, read_digests};

impl PeerHandler {
    /// Stores hints for rows that this node already has.
    pub(super) async fn keep_hints(&self, body: Bytes, missed: &[HostId]) -> Outcome {
        let rows = RowList::read(body).ok_or(Refusal::Damaged)?;
        let keys: Vec<Bytes> = rows.into_iter().map(|(key, _)| key).collect();
        let missed = self.coordinator.hinted(missed);
        let kept = self.replica.keep_hints(keys, &missed).await;
        kept.map_err(|_| Refusal::StoreFailed)?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Reports which groups of tables have the same digests on this node as on the sender.
    pub(super) async fn compare_tables(
        &self,
        from: HostId,
        is_fenced: bool,
        created_us: i64,
        body: &[u8],
    ) -> Outcome {
        let equal = self.anti_entropy.compare_tables(from, is_fenced, created_us, body).await?;
        Ok((PeerAnswer::Exchanged { is_fenced: false }, Body::from_iter([Bytes::from(equal)])))
    }

    /// Merges rows that anti-entropy has found to differ.
    pub(super) async fn repair_rows(&self, body: Bytes, created_us: i64) -> Outcome {
        self.refuse_old(created_us)?;
        let rows = RowList::read(body).ok_or(Refusal::Damaged)?;
        let keys = rows.iter().map(|(key, _)| self.row(key.clone(), false).map(|(key, _)| key));
        let table_epochs = table_epochs(&keys.collect::<Result<Vec<_>, _>>()?);
        self.replica.repair_rows(rows).await.map_err(|failure| refusal(&failure))?;
        still_current(&self.cluster, &table_epochs)?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Reports whether this node holds hints in a ring partition, or holds rows there without being
    /// a replica. Such rows were streamed ahead of a move, or have not been cleaned up yet. An
    /// old proposal of a conditional statement counts as a hint.
    pub(super) fn has_hints(&self, table_epoch: TableEpoch, partition: u16) -> Outcome {
        let tokens = self.tokens_of(partition)?;
        let is_replica = self.table(table_epoch, &tokens, false).is_ok();
        let group = GroupId::new(table_epoch, partition);
        if self.replica.has_old_proposal(group, self.clock.wall_us()) {
            return Ok((PeerAnswer::Hints(true), Body::new()));
        }
        let keeps = self.replica.has_hints(table_epoch, &tokens).and_then(|has_hints| {
            Ok(has_hints || (!is_replica && self.replica.has_rows(table_epoch, &tokens)?))
        });
        Ok((PeerAnswer::Hints(keeps.map_err(|_| Refusal::StoreFailed)?), Body::new()))
    }

    /// Reports which of the requested row digests this replica holds in a ring partition.
    pub(super) async fn holding(
        &self,
        table_epoch: TableEpoch,
        partition: u16,
        body: Bytes,
    ) -> Outcome {
        if self.replica.is_fenced() {
            return Err(Refusal::Fenced);
        }
        let tokens = self.tokens_of(partition)?;
        self.table(table_epoch, &tokens, false)?;
        let wanted = read_digests(body).ok_or(Refusal::Damaged)?;
        let held = self.replica.holding(table_epoch, &tokens, &wanted).await;
        let held = held.map_err(|_| Refusal::StoreFailed)?;
        Ok((PeerAnswer::Holding, Body::from_iter([digests_body(&held)])))
    }

    /// Purges rows that all replicas have confirmed, if the local digests still match.
    pub(super) async fn purge(&self, body: Bytes, created_us: i64) -> Outcome {
        self.refuse_old(created_us)?;
        let rows = RowList::read(body).ok_or(Refusal::Damaged)?;
        let read = |(key, digest): (Bytes, Bytes)| {
            self.row(key.clone(), false)?;
            let digest = digest.as_ref().try_into().map_err(|_| Refusal::Damaged)?;
            Ok((key, Digest::from_bytes(digest)))
        };
        let rows = rows.into_iter().map(read).collect::<Result<Vec<_>, _>>()?;
        self.replica.purge(rows).await.map_err(|_| Refusal::StoreFailed)?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Drops the values that have expired at a time which this node's clock has reached too.
    pub(super) async fn drop_expired(&self, body: Bytes, expired_us: i64) -> Outcome {
        if expired_us > self.clock.wall_us() {
            return Err(Refusal::NotReady);
        }
        let rows = RowList::read(body).ok_or(Refusal::Damaged)?.into_iter();
        let keys = rows.map(|(key, _)| self.row(key.clone(), false).map(|_| key));
        let dropped = self.replica.drop_expired(keys.collect::<Result<_, _>>()?, expired_us);
        dropped.await.map_err(|_| Refusal::StoreFailed)?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Purges null cells that all replicas have confirmed.
    pub(super) async fn purge_cells(&self, body: Bytes, created_us: i64) -> Outcome {
        self.refuse_old(created_us)?;
        let rows = read_cells(body).ok_or(Refusal::Damaged)?;
        rows.iter().try_for_each(|(key, _)| self.row(key.clone(), false).map(drop))?;
        self.replica.purge_cells(rows).await.map_err(|_| Refusal::StoreFailed)?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    fn tokens_of(&self, partition: u16) -> Result<RangeInclusive<Token>, Refusal> {
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        let partitions = snapshot.ring.partitions();
        let partition = partitions.numbered(partition).ok_or(Refusal::Damaged)?;
        Ok(partitions.tokens_of(partition))
    }
}
