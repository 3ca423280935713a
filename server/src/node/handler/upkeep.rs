//! Requests from other nodes' background work: storing hints, loading rows and purging
//! tombstones.

use std::ops::RangeInclusive;

use bytes::Bytes;
use repair::compare::Span;
use repair::merkle::Digest;
use repair::tombstone::{STRETCH_BYTES_MAX, STRETCH_ROWS_MAX, Stretch};
use ring::{HostId, Token};
use schema::{RowKey, TableEpoch, TableId};

use super::rows::still_current;
use super::{Outcome, PeerHandler, refusal, with_body};
use crate::peer::{Body, PeerAnswer, Refusal, RowList, decode, encode};
use crate::replica::{GroupId, expiry_rules};
use crate::upkeep::reclaim::purge::{digests_body, read_parts};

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

    /// Merges sorted rows of a restore.
    pub(super) async fn load_rows(&self, body: Bytes, created_us: i64) -> Outcome {
        self.refuse_old(created_us, RowList::keys(&body))?;
        let span = RowList::span(&body).ok_or(Refusal::Damaged)?;
        let table_epoch = self.check_replica(&span)?;
        self.replica.load(&span, vec![body]).await.map_err(|failure| refusal(&failure))?;
        still_current(&self.cluster, &[table_epoch])?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Reports whether this node holds hints in a ring partition, or holds rows there without being
    /// a replica. Such rows were streamed ahead of a move, or have not been cleaned up yet. An
    /// old proposal of a conditional statement counts as a hint. The response confirms a purge, so
    /// this node must be able to recognize the copies of data directories that predate it.
    pub(super) async fn has_hints(&self, table_epoch: TableEpoch, partition: u16) -> Outcome {
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        // The sender may not know yet that the wait was raised.
        let wait = snapshot.value.waits.of(TableId(table_epoch.table)).shortest(self.age_max * 2);
        self.witness.refresh(&self.peers, &snapshot, wait).await.map_err(|_| Refusal::NotReady)?;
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

    /// Reports which of the requested rows have the same digest here, and are dead by this clock.
    pub(super) async fn holding_rows(&self, body: Bytes) -> Outcome {
        if self.replica.is_fenced() {
            return Err(Refusal::Fenced);
        }
        let held =
            self.replica.holding_rows(&self.digested_rows(body)?, self.clock.wall_us()).await;
        let held = held.map_err(|_| Refusal::StoreFailed)?;
        Ok(with_body(PeerAnswer::Holding, digests_body(&held)))
    }

    /// Like [`Self::holding_rows`], for stretches.
    pub(super) async fn holding_stretches(&self, body: &[u8]) -> Outcome {
        if self.replica.is_fenced() {
            return Err(Refusal::Fenced);
        }
        let held =
            self.replica.holding_stretches(&self.stretches(body)?, self.clock.wall_us()).await;
        let held = held.map_err(|_| Refusal::StoreFailed)?;
        Ok(with_body(PeerAnswer::Holding, digests_body(&held)))
    }

    /// Reports the first rows with data that the requested deletions cover.
    pub(super) fn covered_rows(&self, body: &[u8]) -> Outcome {
        if self.replica.is_fenced() {
            return Err(Refusal::Fenced);
        }
        let spans: Vec<(Span, i64)> = decode(body)?;
        spans.iter().try_for_each(|(span, _)| self.check_replica(span).map(drop))?;
        let found = self.replica.covered_rows(&spans).ok().flatten().ok_or(Refusal::StoreFailed)?;
        Ok(with_body(PeerAnswer::Holding, encode(&found)))
    }

    /// Purges rows that all replicas have confirmed, if the local digests still match.
    pub(super) async fn purge(&self, body: Bytes, created_us: i64) -> Outcome {
        self.refuse_old(created_us, RowList::keys(&body))?;
        self.replica.purge(self.digested_rows(body)?).await.map_err(|_| Refusal::StoreFailed)?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Like [`Self::purge`], for stretches.
    pub(super) async fn purge_stretches(&self, body: &[u8], created_us: i64) -> Outcome {
        let stretches = self.stretches(body)?;
        self.refuse_old(created_us, stretches.iter().map(|it| &it.span.start[..]))?;
        self.replica.purge_stretches(stretches).await.map_err(|_| Refusal::StoreFailed)?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Drops the values that have expired at a time which this node's clock has reached too.
    pub(super) async fn drop_expired(&self, body: Bytes, expired_us: i64) -> Outcome {
        if expired_us > self.clock.wall_us() {
            return Err(Refusal::NotReady);
        }
        let keys: Vec<_> =
            RowList::read(body).ok_or(Refusal::Damaged)?.into_iter().map(|it| it.0).collect();
        for keys in keys.chunk_by(|one, next| TableEpoch::of_key(one) == TableEpoch::of_key(next)) {
            keys.iter().try_for_each(|key| self.row(key.clone(), false).map(drop))?;
            let rules = expiry_rules(&self.row(keys[0].clone(), false)?.1);
            let dropped = self.replica.drop_expired(keys.to_vec(), expired_us, &rules.dropped);
            dropped.await.map_err(|_| Refusal::StoreFailed)?;
        }
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Purges null cells and range tombstones that all replicas have confirmed.
    pub(super) async fn purge_cells(&self, body: Bytes, created_us: i64) -> Outcome {
        self.refuse_old(created_us, RowList::keys(&body))?;
        let rows = read_parts(body).ok_or(Refusal::Damaged)?;
        rows.iter().try_for_each(|(key, _)| self.row(key.clone(), false).map(drop))?;
        self.replica.purge_cells(rows).await.map_err(|_| Refusal::StoreFailed)?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Decodes stretches of this replica's rows.
    fn stretches(&self, body: &[u8]) -> Result<Vec<Stretch>, Refusal> {
        let stretches: Vec<Stretch> = decode(body)?;
        for Stretch { span, rows, bytes, .. } in &stretches {
            self.check_replica(span)?;
            if !(1..=STRETCH_ROWS_MAX).contains(rows) || *bytes > STRETCH_BYTES_MAX {
                return Err(Refusal::Damaged);
            }
        }
        Ok(stretches)
    }

    /// Decodes keys of this replica's rows, each with a digest.
    fn digested_rows(&self, body: Bytes) -> Result<Vec<(Bytes, Digest)>, Refusal> {
        let read = |(key, digest): (Bytes, Bytes)| {
            self.row(key.clone(), false)?;
            let digest = digest.as_ref().try_into().map_err(|_| Refusal::Damaged)?;
            Ok((key, Digest::from_bytes(digest)))
        };
        RowList::read(body).ok_or(Refusal::Damaged)?.into_iter().map(read).collect()
    }

    /// Returns the table epoch of a span whose bounds are in rows of this replica, like all between.
    fn check_replica(&self, span: &Span) -> Result<TableEpoch, Refusal> {
        let place = |key: &[u8]| TableEpoch::of_key(key).zip(RowKey::token_of(key));
        match place(&span.start).zip(place(&span.end)) {
            Some(((table_epoch, first), (same, last))) if table_epoch == same && first <= last => {
                self.table(table_epoch, &(first..=last), false).map(|_| table_epoch)
            }
            _ => Err(Refusal::Damaged),
        }
    }

    fn tokens_of(&self, partition: u16) -> Result<RangeInclusive<Token>, Refusal> {
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        let partitions = snapshot.ring.partitions();
        let partition = partitions.numbered(partition).ok_or(Refusal::Damaged)?;
        Ok(partitions.tokens_of(partition))
    }
}
