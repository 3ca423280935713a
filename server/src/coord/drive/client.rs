//! One interface to any replica: direct calls for the local one, internode requests for the others.
//!
//! Reads, read repairs and hints use it. The encoding and the decoding of pages are both here, so
//! that they stay in step; `node` calls the encoder.

use std::sync::Arc;

use bytes::Bytes;
use repair::cells::Ranges;
use ring::HostId;
use schema::{Conflict, Order, ReadDigest, RowCopy, RowKey, TableEpoch};
use tokio::time::Instant;

use super::in_flight::row_list;
use super::range::{PieceRead, RangeRequestKind, table_epoch};
use super::replica_plan::{NewerEpoch, PlanEpoch, ReplicaPlan, Span};
use super::{Coordinator, len};
use crate::coord::page::PageResponse;
use crate::peer::{Body, CallError, PeerAnswer, PeerReply, PeerRequest, RowList};
use crate::replica::{Replica, ReplicaPage};
use crate::trace::Component;

/// Keys and rows in their stored encoding.
type Rows = Vec<(Bytes, Bytes)>;

/// A client for one replica or stand-in, with a deadline.
#[derive(Clone, Copy)]
pub(super) struct ReplicaClient<'a> {
    coordinator: &'a Coordinator,
    plan: &'a ReplicaPlan,
    host: HostId,
    deadline: Instant,
}

impl Coordinator {
    /// Returns a client for `host`.
    pub(super) fn client<'a>(
        &'a self,
        plan: &'a ReplicaPlan,
        host: HostId,
        deadline: Instant,
    ) -> ReplicaClient<'a> {
        ReplicaClient { coordinator: self, plan, host, deadline }
    }
}

impl ReplicaClient<'_> {
    /// Returns the local replica if the target is this node.
    fn here(&self) -> Option<&Arc<Replica>> {
        (self.host == self.coordinator.cluster.me()).then_some(&self.coordinator.replica)
    }

    fn ask(
        &self,
        request: PeerRequest,
        body: Body,
    ) -> impl Future<Output = Result<PeerReply, CallError>> + Send + use<> {
        self.coordinator.ask(self.plan, self.host, request, body, self.deadline)
    }

    /// Checks that a reply counts. It does not if the sender's metadata names another replica set.
    async fn check_epoch(
        &self,
        plan_epoch: PlanEpoch<'_>,
        reply: &PeerReply,
    ) -> Result<(), NewerEpoch> {
        self.coordinator.check_epoch_after_fetch(plan_epoch, reply, self.deadline).await
    }

    /// Returns the newer metadata epoch that a failed request reports, if any.
    fn newer(&self, outcome: Result<PeerReply, CallError>) -> NewerEpoch {
        outcome.map_or_else(
            |_| NewerEpoch::default(),
            |it| NewerEpoch::of(&it, self.plan.snapshot.epoch()),
        )
    }

    /// Reads the node's copy of a row. Returns `None` if it has none.
    ///
    /// # Errors
    /// The request failed or does not count. The error holds the newer metadata epoch, if the node
    /// reported one.
    pub(super) async fn row(
        &self,
        conflict: Conflict,
        key: &RowKey,
        as_stand_in: bool,
    ) -> Result<Option<RowCopy>, NewerEpoch> {
        if let Some(replica) = self.here() {
            let row = replica.fetch(conflict, key);
            self.coordinator.note_read(conflict, row.as_ref().map(Option::as_ref));
            self.coordinator.check_local_epoch(self.plan.plan_epoch())?;
            return row.map_err(|_| NewerEpoch::default());
        }
        let body = Body::from_iter([key.as_bytes().clone()]);
        match self.ask(PeerRequest::ReadRow { as_stand_in, digest: false }, body).await {
            Ok(reply) if reply.answer == PeerAnswer::Row => {
                self.check_epoch(self.plan.plan_epoch(), &reply).await?;
                if reply.body.is_empty() {
                    return Ok(None);
                }
                RowCopy::decode(conflict, &reply.body).map(Some).map_err(|_| NewerEpoch::default())
            }
            other => Err(self.newer(other)),
        }
    }

    /// Reads the digest of the node's copy of a row.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(super) async fn digest(
        &self,
        conflict: Conflict,
        key: &RowKey,
    ) -> Result<ReadDigest, NewerEpoch> {
        if let Some(replica) = self.here() {
            let digest = replica.digest(conflict, key);
            let trace = &self.coordinator.trace;
            trace.note(Component::Replica, || "Read a digest of the row here".to_owned());
            self.coordinator.check_local_epoch(self.plan.plan_epoch())?;
            return digest.map_err(|_| NewerEpoch::default());
        }
        let body = Body::from_iter([key.as_bytes().clone()]);
        let request = PeerRequest::ReadRow { as_stand_in: false, digest: true };
        self.digest_of(self.ask(request, body).await).await
    }

    /// Interprets the response to a digest request.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(super) async fn digest_of(
        &self,
        response: Result<PeerReply, CallError>,
    ) -> Result<ReadDigest, NewerEpoch> {
        match response {
            Ok(reply @ PeerReply { answer: PeerAnswer::Digest(digest), .. }) => {
                self.check_epoch(self.plan.plan_epoch(), &reply).await?;
                Ok(ReadDigest(digest))
            }
            other => Err(self.newer(other)),
        }
    }

    /// Reads the node's page of a key range, or the digest of that page.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(super) async fn page(
        &self,
        piece_read: &PieceRead<'_>,
        wanted: RangeRequestKind,
    ) -> Result<PageResponse, NewerEpoch> {
        let (conflict, order) = (piece_read.read.table.conflict, piece_read.read.order);
        let snapshot = &self.plan.snapshot;
        let partitions = Span::of(snapshot.ring.partitions(), &piece_read.piece.tokens);
        let plan_epoch = PlanEpoch { snapshot, partitions };
        if let Some(replica) = self.here() {
            let range = &piece_read.piece.range;
            let page = replica.fetch_range(conflict, range, order, piece_read.rows_max);
            self.coordinator.trace.note(Component::Replica, || match &page {
                Ok(page) => format!("Read {} rows of a range here", page.rows.len()),
                Err(failure) => failure.to_string(),
            });
            let found = page.map(|page| match wanted {
                RangeRequestKind::Digest => PageResponse::Digest(page.digest()),
                RangeRequestKind::Page | RangeRequestKind::HeldPage => PageResponse::Page(page),
            });
            self.coordinator.check_local_epoch(plan_epoch)?;
            return found.map_err(|_| NewerEpoch::default());
        }
        let (request, body) = page_request(piece_read, wanted);
        match self.ask(request, body).await {
            Ok(reply @ PeerReply { answer: PeerAnswer::Rows { heads, more }, .. }) => {
                self.check_epoch(plan_epoch, &reply).await?;
                let page = decode_page(conflict, order, reply.body, heads, more);
                page.map(PageResponse::Page).ok_or_else(NewerEpoch::default)
            }
            Ok(reply @ PeerReply { answer: PeerAnswer::Digest(digest), .. })
                if wanted == RangeRequestKind::Digest =>
            {
                self.check_epoch(plan_epoch, &reply).await?;
                Ok(PageResponse::Digest(ReadDigest(digest)))
            }
            other => Err(self.newer(other)),
        }
    }

    /// Merges rows that were read at `made_us` into the node's copy (read repair). Succeeds once
    /// the rows are on disk and the metadata epoch check has passed.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(super) async fn apply(&self, rows: Rows, made_us: i64) -> Result<(), NewerEpoch> {
        if let Some(replica) = self.here() {
            let applied = replica.apply(rows, &[]).await;
            let trace = &self.coordinator.trace;
            trace.note(Component::Replica, || "Repaired this node's own copy".to_owned());
            self.coordinator.check_local_epoch(self.plan.plan_epoch())?;
            return applied.map(drop).map_err(|_| NewerEpoch::default());
        }
        let reply = self.ask(apply_request(made_us), Body::from_iter([row_list(&rows)]));
        match tokio::time::timeout_at(self.deadline, reply).await {
            Ok(Ok(reply)) if reply.answer == PeerAnswer::Applied => {
                self.check_epoch(self.plan.plan_epoch(), &reply).await
            }
            Ok(other) => Err(self.newer(other)),
            Err(_) => Err(NewerEpoch::default()),
        }
    }

    /// Like [`Self::apply`], but returns as soon as the request is queued. If the merge fails, a
    /// later read or anti-entropy finds the difference again.
    pub(super) fn apply_later(&self, rows: Rows, made_us: i64) {
        match self.here() {
            Some(replica) => replica.apply_with_callback(rows, &[], |_| {}),
            None => drop(self.ask(apply_request(made_us), Body::from_iter([row_list(&rows)]))),
        }
    }

    /// Asks the node, which has the rows at `keys`, to store hints for the `missed` replicas.
    /// Returns `false` if the local write fails or the remote node does not respond.
    pub(super) async fn keep_hints(&self, keys: &[Bytes], missed: Vec<HostId>) -> bool {
        if let Some(replica) = self.here() {
            let missed = self.coordinator.hinted(&missed);
            return replica.keep_hints(keys.to_vec(), &missed).await.is_ok();
        }
        let mut list = RowList::default();
        for key in keys {
            list.push(key, &[]);
        }
        let reply = self.ask(PeerRequest::Hint { missed }, Body::from_iter([list.into_body()]));
        tokio::time::timeout_at(self.deadline, reply)
            .await
            .is_ok_and(|reply| reply.is_ok_and(|it| it.answer == PeerAnswer::Applied))
    }
}

fn apply_request(made_us: i64) -> PeerRequest {
    PeerRequest::Apply { made_us, missed: Vec::new(), as_stand_in: false }
}

fn page_request(piece_read: &PieceRead<'_>, wanted: RangeRequestKind) -> (PeerRequest, Body) {
    let PieceRead { read, piece, rows_max } = piece_read;
    let tokens = &piece.tokens;
    let TableEpoch { table, epoch } = table_epoch(read);
    let start = piece.range.start().clone();
    let request = PeerRequest::ReadRange {
        table,
        table_epoch: epoch,
        first: tokens.start().value(),
        last: tokens.end().value(),
        start_len: len(&start),
        rows_max: *rows_max,
        is_reverse: read.order == Order::Reverse,
        as_stand_in: wanted == RangeRequestKind::HeldPage,
        digest: wanted == RangeRequestKind::Digest,
    };
    let end = piece.range.end().cloned().unwrap_or_default();
    (request, Body::from_iter([start, end]))
}

/// Encodes a page, or its digest, as a response.
pub fn page_answer(page: &ReplicaPage, digest: bool) -> (PeerAnswer, Body) {
    if digest {
        return (PeerAnswer::Digest(page.digest().0), Body::new());
    }
    let mut rows = RowList::default();
    for (prefix, ranges) in &page.heads {
        rows.push(prefix, &ranges.encode());
    }
    for (key, row) in &page.rows {
        rows.push(key, &row.encode());
    }
    let heads = u32::try_from(page.heads.len()).expect("a page is at most a few megabytes");
    (PeerAnswer::Rows { heads, more: page.has_more }, Body::from_iter([rows.into_body()]))
}

fn decode_page(
    conflict: Conflict,
    order: Order,
    body: Bytes,
    heads: u32,
    has_more: bool,
) -> Option<ReplicaPage> {
    let mut list = RowList::read(body)?.into_iter();
    let decode_head = |(prefix, ranges)| Some((prefix, Ranges::decode(&ranges).ok()?));
    let heads = list.by_ref().take(heads as usize).map(decode_head).collect::<Option<Vec<_>>>()?;
    let decode_row = |(key, row)| Some((key, RowCopy::decode(conflict, &row).ok()?));
    let rows = list.map(decode_row).collect::<Option<Vec<_>>>()?;
    // A page that made no progress must be the last one, or the next round would repeat it. Range
    // tombstones count as progress only in forward order, where they precede their CQL partition's
    // rows.
    let has_moved = !rows.is_empty() || (order == Order::Forward && !heads.is_empty());
    (has_moved || !has_more).then_some(ReplicaPage { heads, rows, has_more })
}
