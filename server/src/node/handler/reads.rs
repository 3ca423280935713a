//! The replica's side of client reads: a row, a page of a range, or the rows that an index has found.
//!
//! An ordinary request is refused if its rows are large. The coordinator then reserves memory and
//! sends it again as [`PeerRequest::ReadLarge`].

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use plan::SelectPushdown;
use ring::Token;
use schema::{Conflict, KeyRange, Order, Pushdown, ReadDigest, RowKey, TableEpoch, TableId};
use tokio::time::{Instant, timeout_at};

use super::{Outcome, PeerHandler};
use crate::coord::{PageForm, SlicesQuery, evaluated_answer, page_answer, selected_ranges};
use crate::node::table_epoch::current_table;
use crate::peer::{
    Body, PeerAnswer, PeerRequest, RangeRequest, ReceivedRequest, Refusal, SlicesRequest, encode,
};
use crate::replica::{FetchFailure, OverLimit, PageQuery, Reader};
use crate::row_list::RowList;

type Answer = (PeerAnswer, Body);

/// A validated read.
enum Read {
    Row {
        conflict: Conflict,
        key: RowKey,
        digest: bool,
    },
    /// The body of the request.
    Newer(Bytes),
    Page {
        query: PageQuery,
        form: PageForm,
        digest: bool,
        pushdown: Option<SelectPushdown>,
    },
    Selected {
        conflict: Conflict,
        ranges: Vec<KeyRange>,
        rows_max: u32,
        digest: bool,
    },
    Slices(SlicesQuery),
    DeadRun {
        query: PageQuery,
        now_us: i64,
    },
}

impl PeerHandler {
    /// Runs a read at once. Returns `None` if the request is none, or needs a future.
    pub(super) fn read_now(&self, received: &ReceivedRequest) -> Option<Outcome> {
        let read =
            match received.request.is_read().then(|| self.validate(received, &received.request))? {
                Ok(read) => read,
                Err(refusal) => return Some(Err(refusal)),
            };
        let bytes_max = self.replica.memory().large_bytes;
        let found = self.replica.read_now(|reader| reader.within(bytes_max, |it| read.run(it)))?;
        Some(self.outcome(found))
    }

    pub(super) async fn read_small(&self, received: &ReceivedRequest) -> Outcome {
        let read = self.validate(received, &received.request)?;
        let bytes_max = self.replica.memory().large_bytes;
        self.read_within(read, bytes_max, self.deadline_of(received)).await
    }

    pub(super) async fn read_large(
        &self,
        received: &ReceivedRequest,
        bytes_max: u64,
        request: &[u8],
    ) -> Outcome {
        let request = postcard::from_bytes(request).map_err(|_| Refusal::Damaged)?;
        let (bytes_max, deadline) =
            (usize::try_from(bytes_max).unwrap_or(usize::MAX), self.deadline_of(received));
        let memory = self.replica.memory().replica.reserve(ready(None), bytes_max, deadline).await;
        let _memory = memory.ok_or(Refusal::Overloaded)?;
        let read = self.validate(received, &request)?;
        self.read_within(read, bytes_max, deadline).await
    }

    fn deadline_of(&self, received: &ReceivedRequest) -> Instant {
        self.clock.now() + Duration::from_millis(received.wait_ms.into())
    }

    /// If the disk pool has no thread for the read before the deadline, it is dropped.
    async fn read_within(&self, read: Read, bytes_max: usize, deadline: Instant) -> Outcome {
        let found = self.replica.read(move |reader| reader.within(bytes_max, |it| read.run(it)));
        self.outcome(timeout_at(deadline, found).await.map_err(|_| Refusal::Overloaded)?)
    }

    /// Refuses a read whose response is too large to send.
    fn outcome(&self, found: Result<Result<Answer, OverLimit>, FetchFailure>) -> Outcome {
        let found = found.map_err(|_| Refusal::StoreFailed)?;
        let (answer, body) = found.map_err(|it| Refusal::OverLimit { bytes: it.bytes as u64 })?;
        if !self.peers.pool.can_send(&body) {
            return Err(Refusal::TooLarge { bytes: body.iter().map(|it| it.len() as u64).sum() });
        }
        Ok((answer, body))
    }

    fn validate(&self, received: &ReceivedRequest, request: &PeerRequest) -> Result<Read, Refusal> {
        if self.anti_entropy.fence().is_up() {
            return Err(Refusal::Fenced);
        }
        match *request {
            PeerRequest::ReadRow { as_stand_in, digest } => {
                let (key, table) = self.row(received.body.clone(), as_stand_in)?;
                Ok(Read::Row { conflict: table.conflict, key, digest })
            }
            PeerRequest::ReadNewer { as_stand_in, .. } => self.newer(&received.body, as_stand_in),
            PeerRequest::ReadRange(range) => {
                self.page(&received.body, range, PageForm::Stored, None)
            }
            PeerRequest::SkipDead { range, now_us } => {
                let query = self.page_query(&received.body, range, PageForm::Stored)?;
                Ok(Read::DeadRun { query, now_us })
            }
            PeerRequest::SeekRange { range, may_abridge } => {
                self.page(&received.body, range, PageForm::Unshadowed { may_abridge }, None)
            }
            PeerRequest::EvaluateRange { range, seeks, pushdown_len, metadata_epoch } => {
                let (pushdown, keys) = received.split_body(pushdown_len).ok_or(Refusal::Damaged)?;
                let snapshot = self.cluster.snapshot().filter(|it| it.epoch() == metadata_epoch);
                let pushdown = snapshot.and_then(|it| {
                    SelectPushdown::decode(it.table_by_id(TableId(range.table))?, pushdown)
                });
                let form = if seeks {
                    PageForm::Unshadowed { may_abridge: true }
                } else {
                    PageForm::Stored
                };
                self.page(&keys, range, form, pushdown)
            }
            PeerRequest::ReadSelected(request @ RangeRequest { rows_max, digest, .. }) => {
                let (conflict, ranges) = self.owned_ranges(&received.body, request)?;
                Ok(Read::Selected { conflict, ranges, rows_max, digest })
            }
            PeerRequest::ReadSlices(request) => self.slices(&received.body, request),
            _ => Err(Refusal::Damaged),
        }
    }

    fn newer(&self, known: &Bytes, as_stand_in: bool) -> Result<Read, Refusal> {
        let mut places = RowList::entries(known)
            .map(|entry| TableEpoch::of_key(entry?.0).zip(RowKey::token_of(entry?.0)));
        let (table_epoch, token) = places.next().flatten().ok_or(Refusal::Damaged)?;
        let table = self.table(table_epoch, &(token..=token), as_stand_in)?;
        if table.conflict == Conflict::Lww || places.any(|it| it != Some((table_epoch, token))) {
            return Err(Refusal::Damaged);
        }
        Ok(Read::Newer(known.clone()))
    }

    fn page(
        &self,
        keys: &Bytes,
        request: RangeRequest,
        form: PageForm,
        pushdown: Option<SelectPushdown>,
    ) -> Result<Read, Refusal> {
        let query = self.page_query(keys, request, form)?;
        Ok(Read::Page { query, form, digest: request.digest, pushdown })
    }

    fn page_query(
        &self,
        keys: &Bytes,
        request: RangeRequest,
        form: PageForm,
    ) -> Result<PageQuery, Refusal> {
        let start = keys.get(..request.start_len as usize).ok_or(Refusal::Damaged)?;
        let (start, end) = (keys.slice_ref(start), keys.slice(start.len()..));
        let asked =
            if end.is_empty() { KeyRange::from(start) } else { KeyRange::between(start, end) };
        let (conflict, owned) = self.owned_keys(request)?;
        let range = asked.within(&owned);
        if range.is_empty() {
            return Err(Refusal::Damaged);
        }
        let order = if request.is_reverse { Order::Reverse } else { Order::Forward };
        Ok(form.query(conflict, range, order, request.rows_max))
    }

    fn slices(&self, body: &Bytes, request: SlicesRequest) -> Result<Read, Refusal> {
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        let table_epoch = TableEpoch { table: request.table, epoch: request.table_epoch };
        let table = current_table(&snapshot, table_epoch)?;
        let query = SlicesQuery::decode(Arc::clone(table), request, body, |message| {
            let table = (snapshot.epoch() == request.metadata_epoch).then_some(table)?;
            Some(Arc::new(SelectPushdown::decode(table, message)?) as Arc<dyn Pushdown>)
        });
        let query = query.ok_or(Refusal::Damaged)?;
        for (ranges, as_stand_in) in query.ranges() {
            let token = RowKey::token_of(ranges[0].start()).ok_or(Refusal::Damaged)?;
            self.table(table_epoch, &(token..=token), as_stand_in)?;
            let owned = table_epoch.range_of_tokens(&(token..=token));
            if !ranges.iter().all(|it| it.start() >= owned.start() && it.end() <= owned.end()) {
                return Err(Refusal::Damaged);
            }
        }
        Ok(Read::Slices(query))
    }

    /// Returns the table's conflict mode, and the keys of the request's tokens. Other rows may belong
    /// to ring partitions that this node does not own.
    fn owned_keys(&self, request: RangeRequest) -> Result<(Conflict, KeyRange), Refusal> {
        let table_epoch = TableEpoch { table: request.table, epoch: request.table_epoch };
        let tokens = Token::new(request.first)..=Token::new(request.last);
        let table = self.table(table_epoch, &tokens, request.as_stand_in)?;
        Ok((table.conflict, table_epoch.range_of_tokens(&tokens)))
    }

    /// Returns the table's conflict mode, and the key ranges that `body` lists.
    fn owned_ranges(
        &self,
        body: &Bytes,
        request: RangeRequest,
    ) -> Result<(Conflict, Vec<KeyRange>), Refusal> {
        let (conflict, owned) = self.owned_keys(request)?;
        let ranges = selected_ranges(body.clone()).ok_or(Refusal::Damaged)?;
        if ranges.iter().any(|range| range.within(&owned) != *range) {
            return Err(Refusal::Damaged);
        }
        Ok((conflict, ranges))
    }
}

impl Read {
    fn run(&self, reader: &Reader<'_>) -> Result<Answer, FetchFailure> {
        Ok(match self {
            Self::Row { conflict, key, digest: true } => {
                let ReadDigest(digest) = reader.digest(*conflict, key)?;
                (PeerAnswer::Digest(digest), Body::new())
            }
            Self::Newer(known) => {
                (PeerAnswer::NewerRows, Body::from_iter([reader.newer_rows(known)?]))
            }
            Self::Row { conflict, key, .. } => {
                let row = reader.fetch(*conflict, key)?;
                (PeerAnswer::Row, row.iter().map(|row| Bytes::from(row.encode())).collect())
            }
            Self::DeadRun { query, now_us } => {
                let run = reader.dead_run(&query.range, query.order, *now_us)?;
                (PeerAnswer::DeadRun, Body::from_iter([encode(&run)]))
            }
            Self::Page { query, form, digest, pushdown } => {
                let page = reader.page(query)?;
                let evaluated = pushdown.as_ref().and_then(|it| evaluated_answer(&page, it));
                evaluated.unwrap_or_else(|| page_answer(&page, *digest, *form))
            }
            Self::Selected { conflict, ranges, rows_max, digest } => page_answer(
                &reader.select(*conflict, ranges, *rows_max)?,
                *digest,
                PageForm::Stored,
            ),
            Self::Slices(query) => query.answer(reader)?,
        })
    }
}
