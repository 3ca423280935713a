//! Executes a proposer's requests on this replica.
//!
//! Invariant: a request counts only if the replica has the proposer's [`GroupVersion`] both before
//! and after it. Streaming and the recovery of a lost store install newer metadata on their source
//! first, so they see everything that was confirmed under the earlier membership.

use std::sync::Arc;

use bytes::Bytes;
use repair::changes::Cause;
use ring::StoreId;
use ring::serial::Ballot;
use schema::{RowCopy, RowKey, TableId, Wait};

use super::Serial;
use super::group::{Group, GroupVersion};
use super::message::{Failure, GroupList, Message, Reply, Request, encode};
use crate::cluster::Cluster;
use crate::faults::plant;
use crate::peer::{Body, Refusal, RowList};
use crate::replica::{FetchFailure, GroupId, Reader, Vote};

impl Serial {
    /// Executes an encoded request of another node's proposer, and returns the encoded reply.
    ///
    /// # Errors
    /// The request cannot be decoded.
    pub async fn serve(&self, body: &[u8]) -> Result<Body, Refusal> {
        let message: Message = postcard::from_bytes(body).map_err(|_| Refusal::Damaged)?;
        let table = TableId(message.group.table_epoch().table);
        let now_us = self.clock.wall_us();
        let wait = self.cluster.snapshot().map_or(Wait::FULL, |it| it.value.waits.of(table));
        // An old message could restore rows whose tombstones have been purged.
        if wait.is_stale(message.sent_us, now_us, self.limits.age_max) {
            return Err(Refusal::Stale { age_us: now_us.saturating_sub(message.sent_us) });
        }
        // A fenced store may have lost its promises.
        let mut may_vote = !self.replica.is_fenced();
        plant!(self.faults, AcceptWhileFenced, may_vote = true);
        let reply =
            if may_vote { self.accept(message, usize::MAX).await } else { Err(Failure::NotReady) };
        let body = Body::from_iter([encode(&reply)]);
        if self.pool.can_send(&body) {
            return Ok(body);
        }
        Ok(Body::from_iter([encode(&Err::<Reply, _>(Failure::TooLarge))]))
    }

    /// Returns the encoded list of the groups in which this replica has voted.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn serve_groups(&self) -> Result<Body, Refusal> {
        let list = self.list_groups().await.ok_or(Refusal::StoreFailed)?;
        Ok(Body::from_iter([encode(&list)]))
    }

    pub(super) async fn list_groups(&self) -> Option<GroupList> {
        let replica = &self.replica;
        Some(GroupList { has_lost_data: replica.has_lost_data(), groups: replica.groups().await? })
    }

    /// Executes a request of any proposer. A fenced store serves only its own. A read stops
    /// beyond `bytes_max`.
    pub(super) async fn accept(
        &self,
        message: Message,
        bytes_max: usize,
    ) -> Result<Reply, Failure> {
        let Message { group: id, membership, request, .. } = message;
        let cluster = &self.cluster;
        let replica = &self.replica;
        let current = || as_member(cluster, id, membership, replica.store_identity().store);
        let group = current().ok_or(Failure::Outdated)?;
        let reply = match request {
            Request::Vote(vote) => self.vote(&group, vote).await?,
            Request::Read { ballot, rows } => {
                self.read_here(&group, ballot, rows, bytes_max).await?
            }
            Request::Commit(rows) => self.merge(rows, Cause::Write).await?,
            Request::Repair(rows) => self.merge(rows, Cause::Repair).await?,
        };
        // The request has had its effect, but does not count if the replicas have changed
        // meanwhile.
        current().map(|_| reply).ok_or(Failure::Uncertain)
    }

    async fn merge(&self, rows: Bytes, cause: Cause) -> Result<Reply, Failure> {
        self.replica.apply(RowList::read(rows).ok_or(Failure::Damaged)?, cause, &[]).await?;
        Ok(Reply::Committed)
    }

    async fn vote(&self, group: &Group, vote: Vote) -> Result<Reply, Failure> {
        let reply = match vote {
            Vote::Prepare(_) => None,
            Vote::Accept { commits: true, .. } => Some(Reply::Committed),
            Vote::Accept { commits: false, .. } => Some(Reply::Accepted),
            Vote::Establish(_) | Vote::Release(..) => Some(Reply::Done),
        };
        let cluster = Arc::clone(&self.cluster);
        let id = group.id;
        let membership = group.membership;
        // The commit loop checks again, because the replicas may change while the vote is queued.
        let is_current = move |store| as_member(&cluster, id, membership, store).is_some();
        let state = self.replica.vote(id, vote, is_current).await?;
        Ok(reply.unwrap_or_else(|| Reply::Promise(Arc::unwrap_or_clone(state))))
    }

    /// Reads the rows first and checks the ballot afterwards. The rows then contain nothing from a
    /// later term in which this replica takes part.
    async fn read_here(
        &self,
        group: &Group,
        ballot: Ballot,
        rows: Vec<(Bytes, Option<[u8; 16]>)>,
        bytes_max: usize,
    ) -> Result<Reply, Failure> {
        let replica = &self.replica;
        let conflict = group.table.conflict;
        let read = move |reader: &Reader<'_>| {
            let mut differing = Vec::new();
            for (key, known) in &rows {
                let row_key = RowKey::read(key.clone()).map_err(|_| FetchFailure)?;
                let row = reader.fetch(conflict, &row_key)?;
                let row = Bytes::from(row.unwrap_or_else(|| RowCopy::new(conflict)).encode());
                if known.is_none_or(|known| known != digest(&row)) {
                    differing.push((key.clone(), row));
                }
            }
            Ok(differing)
        };
        let rows = replica.read(move |reader| reader.within(bytes_max, &read)).await;
        let rows =
            rows.map_err(|_| Failure::Damaged)?.map_err(|it| Failure::OverLimit(it.bytes))?;
        // A known term needs no fsync. Otherwise the vote fails if a higher ballot was promised.
        if replica.current_term(group.id) != Some(ballot) || !replica.store_identity().is_confirmed
        {
            self.vote(group, Vote::Establish(ballot)).await?;
        }
        Ok(Reply::Rows(rows))
    }
}

/// Returns the digest of an encoded row.
pub(super) fn digest(row: &[u8]) -> [u8; 16] {
    schema::ReadDigest::from(blake3::hash(row)).0
}

/// Returns the group, if it has this membership and this node's `store` is one of its replicas.
fn as_member(
    cluster: &Cluster,
    id: GroupId,
    membership: GroupVersion,
    store: StoreId,
) -> Option<Group> {
    let group = Group::current(cluster, id)?;
    let me = cluster.me();
    let is_registered = group.snapshot.member(me).is_some_and(|member| member.store == store);
    (is_registered && group.membership == membership && group.replicas().contains(&me))
        .then_some(group)
}
