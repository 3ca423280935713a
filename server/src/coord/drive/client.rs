//! One interface to any replica: direct calls for the local one, internode requests for the others.
//!
//! Reads, read repairs and hints use it.

use std::sync::Arc;

use bytes::Bytes;
use repair::changes::Cause;
use repair::version::Siblings;
use ring::HostId;
use schema::{Conflict, RangeRead, ReadDigest, RowCopy, RowKey, RowRead};
use tokio::time::Instant;

use super::Coordinator;
use super::replica_error::ReplicaError;
use crate::coord::placement::drive::replica_plan::{PlanEpoch, ReplicaPlan, Span};
use crate::coord::range::drive::page_codec::{
    PageForm, local_response, page_request, parse_response, range_request,
};
use crate::coord::range::drive::slices_codec::{SlicesQuery, SlicesResponse};
use crate::coord::range::drive::{RangeRequestKind, SegmentRead};
use crate::coord::range::page::PageResponse;
use crate::coord::search::drive::search_codec::SearchRequest;
use crate::coord::write::drive::in_flight::row_list;
use crate::peer::{Body, CallError, PeerAnswer, PeerReply, PeerRequest, Refusal, RowList, encode};
use crate::replica::{Candidates, DeadRun, FetchFailure, OverLimit, RangeDelete, Reader, Replica};
use crate::trace::Component;

/// Keys and rows in their stored encoding.
type Rows = Vec<(Bytes, Bytes)>;

/// A client for one replica or stand-in, with a deadline.
#[derive(Clone, Copy)]
pub(in crate::coord) struct ReplicaClient<'a> {
    coordinator: &'a Coordinator,
    plan: &'a ReplicaPlan,
    host: HostId,
    deadline: Instant,
}

impl Coordinator {
    /// Returns a client for `host`.
    pub(in crate::coord) fn client<'a>(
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

    /// Reads from the local replica, within the coordinator's limit.
    async fn read_here<T: Send + 'static>(
        &self,
        replica: &Arc<Replica>,
        read: impl Fn(&Reader<'_>) -> Result<T, FetchFailure> + Send + 'static,
    ) -> Result<Result<T, FetchFailure>, OverLimit> {
        let bytes_max = self.coordinator.bytes_max();
        match replica.read(move |reader| reader.within(bytes_max, &read)).await {
            Ok(found) => found.map(Ok),
            Err(failure) => Ok(Err(failure)),
        }
    }

    /// Checks that a reply counts. It does not if the sender's metadata names another replica set.
    async fn check_epoch(
        &self,
        plan_epoch: PlanEpoch<'_>,
        reply: &PeerReply,
    ) -> Result<(), ReplicaError> {
        Ok(self.coordinator.check_epoch_after_fetch(plan_epoch, reply, self.deadline).await?)
    }

    /// Classifies a lost request or an unexpected reply.
    fn error_of(&self, outcome: Result<PeerReply, CallError>) -> ReplicaError {
        outcome.map_or(ReplicaError::Failed, |reply| {
            ReplicaError::of(&reply, self.plan.snapshot.epoch())
        })
    }

    /// Reads the node's copy of a row. Returns `None` if it has none.
    ///
    /// # Errors
    /// The request failed or does not count.
    pub(in crate::coord) async fn row(
        &self,
        conflict: Conflict,
        key: &RowKey,
        as_stand_in: bool,
    ) -> Result<Option<RowCopy>, ReplicaError> {
        if let Some(replica) = self.here() {
            let key = key.clone();
            let row = self.read_here(replica, move |reader| reader.fetch(conflict, &key)).await?;
            self.coordinator.note_read(conflict, row.as_ref().map(Option::as_ref));
            self.coordinator.check_local_epoch(self.plan.plan_epoch())?;
            return row.map_err(|_| ReplicaError::Failed);
        }
        let body = Body::from_iter([key.as_bytes().clone()]);
        match self.ask(PeerRequest::ReadRow { as_stand_in, digest: false }, body).await {
            Ok(reply) if reply.answer == PeerAnswer::Row => {
                self.check_epoch(self.plan.plan_epoch(), &reply).await?;
                if reply.body.is_empty() {
                    return Ok(None);
                }
                RowCopy::decode(conflict, &reply.body).map(Some).map_err(|_| ReplicaError::Failed)
            }
            other => Err(self.error_of(other)),
        }
    }

    /// Reads the rows that are newer than the vectors in `known`; see [`PeerRequest::ReadNewer`].
    /// Returns each with its index in `reads`, which are sorted by key.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(in crate::coord) async fn newer_rows(
        &self,
        reads: &[RowRead],
        known: Bytes,
        as_stand_in: bool,
    ) -> Result<Vec<(usize, Siblings)>, ReplicaError> {
        let list = if let Some(replica) = self.here() {
            let list = self.read_here(replica, move |reader| reader.newer_rows(&known)).await?;
            self.coordinator.check_local_epoch(self.plan.plan_epoch())?;
            list.map_err(|_| ReplicaError::Failed)?
        } else {
            let rows = u32::try_from(reads.len()).expect("a request has few rows");
            let request = PeerRequest::ReadNewer { rows, as_stand_in };
            match self.ask(request, Body::from_iter([known])).await {
                Ok(reply) if reply.answer == PeerAnswer::NewerRows => {
                    self.check_epoch(self.plan.plan_epoch(), &reply).await?;
                    reply.body
                }
                other => return Err(self.error_of(other)),
            }
        };
        let decode = |entry: Option<(&[u8], &[u8])>| {
            let (key, row) = entry?;
            let at = reads.binary_search_by(|read| read.key.as_bytes()[..].cmp(key)).ok()?;
            Some((at, Siblings::decode(&list.slice_ref(row)).ok()?))
        };
        RowList::entries(&list).map(decode).collect::<Option<_>>().ok_or(ReplicaError::Failed)
    }

    /// Announces a range delete, and returns whether the node may have stamped earlier writes. A fenced
    /// node has not. Returns `None` if the node has not confirmed the announcement by the deadline.
    pub(in crate::coord) async fn announce(&self, delete: &RangeDelete) -> Option<bool> {
        let confirmed = async {
            if let Some(replica) = self.here() {
                replica.announce_delete(delete.clone()).await.ok()?;
                return Some(!replica.is_fenced());
            }
            let body = Body::from_iter([encode(delete)]);
            match self.ask(PeerRequest::AnnounceDelete, body).await.ok()?.answer {
                PeerAnswer::Applied => Some(true),
                PeerAnswer::Refused(Refusal::Fenced) => Some(false),
                _ => None,
            }
        };
        tokio::time::timeout_at(self.deadline, confirmed).await.ok()?
    }

    /// Reads the digest of the node's copy of a row.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(in crate::coord) async fn digest(
        &self,
        conflict: Conflict,
        key: &RowKey,
    ) -> Result<ReadDigest, ReplicaError> {
        if let Some(replica) = self.here() {
            let key = key.clone();
            let digest =
                self.read_here(replica, move |reader| reader.digest(conflict, &key)).await?;
            let trace = &self.coordinator.trace;
            trace.note(Component::Replica, || "Read a digest of the row here".to_owned());
            self.coordinator.check_local_epoch(self.plan.plan_epoch())?;
            return digest.map_err(|_| ReplicaError::Failed);
        }
        let body = Body::from_iter([key.as_bytes().clone()]);
        let request = PeerRequest::ReadRow { as_stand_in: false, digest: true };
        self.digest_of(self.ask(request, body).await).await
    }

    /// Interprets the response to a digest request.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(in crate::coord) async fn digest_of(
        &self,
        response: Result<PeerReply, CallError>,
    ) -> Result<ReadDigest, ReplicaError> {
        match response {
            Ok(reply @ PeerReply { answer: PeerAnswer::Digest(digest), .. }) => {
                self.check_epoch(self.plan.plan_epoch(), &reply).await?;
                Ok(ReadDigest(digest))
            }
            other => Err(self.error_of(other)),
        }
    }

    /// Reads the node's page of a key range, or the digest of that page.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(in crate::coord) async fn page(
        &self,
        segment_read: &SegmentRead<'_>,
        wanted: RangeRequestKind,
        form: PageForm,
    ) -> Result<PageResponse, ReplicaError> {
        let conflict = segment_read.read.table.conflict;
        let order = segment_read.read.order;
        let snapshot = &self.plan.snapshot;
        let partitions = Span::of(snapshot.ring.partitions(), &segment_read.segment.tokens);
        let plan_epoch = PlanEpoch { snapshot, partitions };
        if let Some(replica) = self.here() {
            let query = form.query(
                conflict,
                segment_read.segment.range.clone(),
                order,
                segment_read.rows_max,
            );
            let selected = segment_read.selected.clone();
            let pushdown = segment_read.pushdown.cloned();
            let read = move |reader: &Reader<'_>| {
                let page = match &selected {
                    Some(ranges) => Arc::new(reader.select(conflict, ranges, query.rows_max)?),
                    None => reader.page(&query)?,
                };
                let found = local_response(&page, wanted, pushdown.as_deref());
                Ok((page.row_count(), page.rows().len(), found))
            };
            let found = self.read_here(replica, read).await?;
            self.coordinator.trace.note(Component::Replica, || match &found {
                Ok((count, ..)) => format!("Read {count} rows of a range here"),
                Err(failure) => failure.to_string(),
            });
            self.coordinator.check_local_epoch(plan_epoch)?;
            let (_, bytes, found) = found.map_err(|_| ReplicaError::Failed)?;
            self.coordinator.expect_bytes(bytes);
            return Ok(found);
        }
        let (request, body) = page_request(segment_read, wanted, form, snapshot.epoch());
        let reply = self.ask(request, body).await.map_err(|_| ReplicaError::Failed)?;
        let asked = (wanted, form.may_abridge());
        let found = parse_response((conflict, order), asked, &reply.answer, &reply.body);
        let (found, bytes) = found.ok_or_else(|| ReplicaError::of(&reply, snapshot.epoch()))?;
        self.check_epoch(plan_epoch, &reply).await?;
        if wanted != RangeRequestKind::Digest {
            self.coordinator.expect_bytes(bytes);
        }
        Ok(found)
    }

    /// Reads the node's pages or digests of several CQL partitions, which have these `plans`.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(in crate::coord) async fn slices(
        &self,
        query: SlicesQuery,
        plans: &[&ReplicaPlan],
    ) -> Result<SlicesResponse, ReplicaError> {
        if let Some(replica) = self.here() {
            let found = self.read_here(replica, move |reader| query.run(reader)).await?;
            self.coordinator.trace.note(Component::Replica, || match &found {
                Ok(slices) => format!("Read slices of {} partitions here", slices.pages.len()),
                Err(failure) => failure.to_string(),
            });
            plans
                .iter()
                .try_for_each(|plan| self.coordinator.check_local_epoch(plan.plan_epoch()))?;
            return found.map_err(|_| ReplicaError::Failed);
        }
        let (request, body) = query.encode();
        match self.ask(request, body).await {
            Ok(reply @ PeerReply { answer: PeerAnswer::Slices { is_full }, .. }) => {
                for plan in plans {
                    self.check_epoch(plan.plan_epoch(), &reply).await?;
                }
                query.parse(&reply.body, is_full).ok_or(ReplicaError::Failed)
            }
            other => Err(self.error_of(other)),
        }
    }

    /// Asks for the rows at the start of a slice that are dead at `now_us`.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(in crate::coord) async fn dead_run(
        &self,
        read: &RangeRead,
        now_us: i64,
    ) -> Result<DeadRun, ReplicaError> {
        if let Some(replica) = self.here() {
            let range = read.range.clone();
            let order = read.order;
            let run = replica.read(move |reader| reader.dead_run(&range, order, now_us)).await;
            self.coordinator.check_local_epoch(self.plan.plan_epoch())?;
            return run.map_err(|_| ReplicaError::Failed);
        }
        let (range, keys) =
            range_request(&SegmentRead::of_partition(read), RangeRequestKind::Digest);
        match self.ask(PeerRequest::SkipDead { range, now_us }, Body::from_iter(keys)).await {
            Ok(reply) if reply.answer == PeerAnswer::DeadRun => {
                self.check_epoch(self.plan.plan_epoch(), &reply).await?;
                postcard::from_bytes(&reply.body).map_err(|_| ReplicaError::Failed)
            }
            other => Err(self.error_of(other)),
        }
    }

    /// Searches one of the node's indexes. Returns `None` if the rows must be scanned instead.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(in crate::coord) async fn search(
        &self,
        request: SearchRequest,
    ) -> Result<Option<Candidates>, ReplicaError> {
        let snapshot = &self.plan.snapshot;
        let tokens = request.tokens().reduce(|first, last| *first.start()..=*last.end());
        let partitions = Span::of(snapshot.ring.partitions(), &tokens.ok_or(ReplicaError::Failed)?);
        let plan_epoch = PlanEpoch { snapshot, partitions };
        if let Some(replica) = self.here() {
            let found = replica.indexes().search(request.into_local()).await;
            self.coordinator.check_local_epoch(plan_epoch)?;
            return found.map_err(|_| ReplicaError::Failed);
        }
        match self.ask(PeerRequest::Search, Body::from_iter([encode(&request)])).await {
            Ok(reply) if reply.answer == PeerAnswer::Candidates => {
                self.check_epoch(plan_epoch, &reply).await?;
                postcard::from_bytes(&reply.body).map_err(|_| ReplicaError::Failed)
            }
            other => Err(self.error_of(other)),
        }
    }

    /// Merges rows that were read at `created_us` into the node's copy (read repair). Succeeds once
    /// the rows are on disk and the metadata epoch check has passed.
    ///
    /// # Errors
    /// As [`ReplicaClient::row`].
    pub(in crate::coord) async fn apply(
        &self,
        rows: Rows,
        created_us: i64,
    ) -> Result<(), ReplicaError> {
        if let Some(replica) = self.here() {
            let applied = replica.apply(rows, Cause::Repair, &[]).await;
            let trace = &self.coordinator.trace;
            trace.note(Component::Replica, || "Repaired this node's own copy".to_owned());
            self.coordinator.check_local_epoch(self.plan.plan_epoch())?;
            return applied.map(drop).map_err(|_| ReplicaError::Failed);
        }
        let reply = self.ask(self.repair_request(created_us), Body::from_iter([row_list(&rows)]));
        match tokio::time::timeout_at(self.deadline, reply).await {
            Ok(Ok(reply)) if reply.answer == PeerAnswer::Applied => {
                self.check_epoch(self.plan.plan_epoch(), &reply).await
            }
            Ok(other) => Err(self.error_of(other)),
            Err(_) => Err(ReplicaError::Failed),
        }
    }

    /// Like [`Self::apply`], but returns as soon as the request is queued. If the merge fails, a
    /// later read or anti-entropy finds the difference again.
    pub(in crate::coord) fn apply_later(&self, rows: Rows, created_us: i64) {
        match self.here() {
            Some(replica) => replica.apply_with_callback(rows, Cause::Repair, &[], |_| {}),
            None => {
                drop(self.ask(self.repair_request(created_us), Body::from_iter([row_list(&rows)])));
            }
        }
    }

    /// Asks the node, which has the rows at `keys`, to store hints for the `missed` replicas.
    /// Returns `false` if the local write fails or the remote node does not respond.
    pub(in crate::coord) async fn keep_hints(&self, keys: &[Bytes], missed: Vec<HostId>) -> bool {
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
            .is_ok_and(|reply| reply.is_ok_and(|reply| reply.answer == PeerAnswer::Applied))
    }

    fn repair_request(&self, created_us: i64) -> PeerRequest {
        let request = PeerRequest::Apply { created_us, missed: Vec::new(), as_stand_in: false };
        request.with_cause(Cause::Repair, &self.plan.snapshot)
    }
}
