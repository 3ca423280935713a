//! The driver of index searches: sends one request to each node, and then reads the rows found.
//!
//! `coord/search` has the rules.

pub(in crate::coord) mod search_codec;
mod view;

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, FuturesUnordered};
use futures::{StreamExt, future};
use ring::HostId;
use schema::{
    ColumnKind, IndexSearch, KeyRange, PartitionPrefix, RangeRead, RowKey, Snapshot,
    SpeculativeRetry,
};
use tokio::time::{Instant, timeout_at};
use types::Consistency;

use self::search_codec::SearchRequest;
use crate::coord::drive::attempt::{AttemptError, ReplicaEvent, ReplicaWait};
use crate::coord::drive::replica_error::ReplicaError;
use crate::coord::error::ReadError;
use crate::coord::placement::drive::replica_plan::{ReplicaPlan, keyspace_of};
use crate::coord::placement::latency::Kind;
use crate::coord::range::drive::{SegmentRead, table_epoch};
use crate::coord::range::page::MergedPage;
use crate::coord::range::scan::{ScanSegment, cut};
use crate::coord::read::drive::speculation::SLOW_DIVISOR;
use crate::coord::read::gather::Hosts;
use crate::coord::search::{
    Requests, SearchOp, Selection, key_quota, merge, view_quota, with_static_row,
};
use crate::coord::{Coordinator, Slices, SlicesRead};
use crate::faults::plant;
use crate::replica::{Candidates, LocalSearch, SearchQuery};

/// The maximum number of candidates that one round reads.
const ROUND_KEYS_MAX: u32 = 1_000;

/// No further segment is read once the rows of a round have this size.
const ROUND_BYTES_MAX: usize = 4 << 20;
const ROUND_BYTES_MAX_SIMULATED: usize = 512;

/// The number of segments whose rows are read concurrently.
const SEGMENTS_IN_FLIGHT: usize = 16;

/// The number of keys up to which the local indexes are searched to choose among predicates.
const SAMPLE_KEYS: u32 = 32;

/// The segments of a search that enough live replicas can serve.
struct PlacedSearch<'a> {
    read: &'a RangeRead,
    query: &'a Arc<SearchQuery>,
    keys_max: u32,
    segments: Vec<(ScanSegment, Arc<ReplicaPlan>)>,
}

/// The rows of a selection that were read so far.
struct JoinedPages {
    page: MergedPage,
    bytes_left: usize,
}

impl Coordinator {
    /// Like [`Self::read_range`], but may leave out the rows that have no term of `search`. A page
    /// may be empty and still have a next one. Returns `None` if the rows must be scanned instead.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_matching(
        &self,
        read: &RangeRead,
        search: &IndexSearch,
        deadline: Instant,
    ) -> Result<Option<MergedPage>, ReadError> {
        let query = SearchQuery::Terms(search.clone());
        let keys_max = read.rows_max.min(ROUND_KEYS_MAX);
        let Some(found) = self.search(read, query, keys_max, deadline).await? else {
            return Ok(None);
        };
        self.read_candidates(read, &found, deadline).await.map(Some)
    }

    /// Returns the search that finds the fewest rows on this node.
    pub async fn most_selective<'a>(
        &self,
        read: &RangeRead,
        searches: &'a [IndexSearch],
    ) -> Option<&'a IndexSearch> {
        if searches.len() < 2 {
            return searches.first();
        }
        let slow_at = self.clock.now() + self.timeouts.read / SLOW_DIVISOR;
        let sample = async |search: &'a IndexSearch| {
            let query = Arc::new(SearchQuery::Terms(search.clone()));
            let table_epoch = table_epoch(read);
            let ranges = vec![read.range.clone()];
            let sample = LocalSearch { table_epoch, ranges, query, keys_max: SAMPLE_KEYS };
            // The farther a search gets, the rarer are its matches.
            let rank = |found: Candidates| {
                (found.frontier.is_some(), std::cmp::Reverse(found.frontier), found.keys.len())
            };
            let found = timeout_at(slow_at, self.replica.indexes().search(sample)).await;
            let found = found.ok().and_then(Result::ok).flatten();
            ((found.is_none(), found.map(rank)), search)
        };
        let samples = future::join_all(searches.iter().map(sample)).await;
        samples.into_iter().min_by(|one, other| one.0.cmp(&other.0)).map(|(_, search)| search)
    }

    /// Searches an index on as many replicas as the level of `read` needs. Returns about `keys_max`
    /// keys, or `None` if the rows must be scanned instead or too few replicas have built a view.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn search(
        &self,
        read: &RangeRead,
        query: SearchQuery,
        keys_max: u32,
        deadline: Instant,
    ) -> Result<Option<Candidates>, ReadError> {
        let query = Arc::new(query);
        self.with_restarts(deadline, || self.search_once(read, &query, keys_max, deadline)).await
    }

    /// Reads the first of the rows that a search has found within the range of `read`.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_candidates(
        &self,
        read: &RangeRead,
        found: &Candidates,
        deadline: Instant,
    ) -> Result<MergedPage, ReadError> {
        let keys_max = read.rows_max.min(ROUND_KEYS_MAX) as usize;
        let selection = Selection::new(&read.table, &read.range, found, keys_max);
        self.read_selected(read, &selection, deadline).await
    }

    async fn read_selected(
        &self,
        read: &RangeRead,
        selection: &Selection,
        deadline: Instant,
    ) -> Result<MergedPage, ReadError> {
        self.note(|| format!("Reading {} ranges that the index has found", selection.ranges.len()));
        plant!(self.faults, TrustCandidates, {
            let read = &RangeRead { level: Consistency::One, ..read.clone() };
            let attempt = || self.read_selection(read, selection, deadline);
            return self.with_restarts(deadline, attempt).await;
        });
        self.with_restarts(deadline, || self.read_selection(read, selection, deadline)).await
    }

    async fn search_once(
        &self,
        read: &RangeRead,
        query: &Arc<SearchQuery>,
        keys_max: u32,
        deadline: Instant,
    ) -> Result<Option<Candidates>, AttemptError> {
        let snapshot = self.metadata();
        let (placed, frontier) = self.place_search(&snapshot, read, query, keys_max)?;
        let mut all = Candidates { frontier, ..Candidates::default() };
        if placed.segments.is_empty() {
            return Ok(Some(all));
        }
        let replicas: Vec<_> =
            placed.segments.iter().map(|(_, plan)| (&plan.alive, plan.tally())).collect();
        let (mut op, mut requests) =
            SearchOp::begin(&replicas, |hosts| self.rank(&snapshot, hosts, &[]));
        let is_view = matches!(**query, SearchQuery::View(_));
        let first: Hosts =
            requests.keys().copied().filter(|host| *host != self.cluster.me()).collect();
        let mut retries = placed.segments.iter().map(|(_, plan)| self.retry_of(plan, &read.table));
        let never = retries.find(|retry| *retry == SpeculativeRetry::Never);
        let retry = never.unwrap_or(read.table.speculative_retry);
        let mut wait = ReplicaWait::new(self.speculation(retry, &first, Kind::Search, deadline));
        let slow_at = wait.speculation.at_last();
        let ask = async |(host, segments): (HostId, Vec<usize>)| {
            let found = self.search_node(&placed, host, &segments, false, deadline).await;
            ((host, segments), found)
        };
        let of_replicas = async {
            let mut asked = FuturesUnordered::new();
            let mut results = Vec::new();
            let mut is_building = false;
            while let Some(timeout) = op.unmet() {
                asked.extend(std::mem::take(&mut requests).into_iter().map(ask));
                match wait.next(&mut asked).await {
                    ReplicaEvent::Response((from, segments), None) if is_view => {
                        (requests, is_building) = (op.on_failed(from, &segments), true);
                    }
                    ReplicaEvent::Deadline if is_building => return Ok(vec![None]),
                    ReplicaEvent::Response((from, segments), found) => {
                        op.on_answer(from, &segments);
                        results.push(found);
                    }
                    ReplicaEvent::Failed((from, segments)) => {
                        requests = op.on_failed(from, &segments);
                    }
                    ReplicaEvent::Slow => {
                        requests = op.on_slow();
                        wait.speculation.note_asked(requests.keys().next().copied());
                    }
                    ReplicaEvent::Restart | ReplicaEvent::Deadline => {
                        return Err(wait.fail(timeout));
                    }
                }
            }
            Ok(results)
        };
        let (of_replicas, of_stand_ins) =
            future::join(of_replicas, self.search_stand_ins(&placed, slow_at)).await;
        let of_stand_ins = of_stand_ins.into_iter().filter(|found| found.is_some() || !is_view);
        for found in of_replicas?.into_iter().chain(of_stand_ins) {
            let Some(found) = found else { return Ok(None) };
            plant!(self.faults, IgnoreFrontier, {
                let highest = all.frontier.clone().max(found.frontier.clone());
                merge(&mut all, found, query.order());
                all.frontier = highest;
                continue;
            });
            merge(&mut all, found, query.order());
        }
        Ok(Some(all))
    }

    /// Plans the segments of a search. Like a scan, a search for terms fails only when it reaches a
    /// segment that is unavailable. It then also returns the key before that segment. The next row
    /// of a view can be in any segment, so its search needs all of them.
    fn place_search<'a>(
        &self,
        snapshot: &Arc<Snapshot>,
        read: &'a RangeRead,
        query: &'a Arc<SearchQuery>,
        keys_max: u32,
    ) -> Result<(PlacedSearch<'a>, Option<Bytes>), ReadError> {
        let table = &read.table;
        let keyspace = keyspace_of(snapshot, table)?;
        let column = table.index(query.index()).and_then(|index| table.indexed_column(index));
        let is_static = column.is_some_and(|column| column.kind == ColumnKind::Static);
        let range = if is_static { with_static_row(&read.range) } else { read.range.clone() };
        let mut level = read.level;
        plant!(self.faults, SearchOneReplica, level = Consistency::One);
        let mut placed = PlacedSearch { read, query, keys_max, segments: Vec::new() };
        for segment in
            cut(table_epoch(read), &snapshot.ring, &keyspace.placement, &read.tokens, &range)
        {
            let partition = snapshot.ring.partition_of(*segment.tokens.start());
            match self.replica_plan_in(snapshot, keyspace, partition, level, false) {
                Ok(plan) => placed.segments.push((segment, plan)),
                Err(_)
                    if !placed.segments.is_empty() && matches!(**query, SearchQuery::Terms(_)) =>
                {
                    return Ok((placed, Some(segment.range.start().clone())));
                }
                Err(error) => {
                    plant!(self.faults, SkipUnavailableSegment, continue);
                    return Err(error.into());
                }
            }
        }
        Ok((placed, None))
    }

    /// Returns the results of the stand-ins that respond before `deadline`. They do not count
    /// towards the level.
    async fn search_stand_ins(
        &self,
        placed: &PlacedSearch<'_>,
        deadline: Instant,
    ) -> Vec<Option<Candidates>> {
        let mut requests = Requests::new();
        for (number, (segment, plan)) in placed.segments.iter().enumerate() {
            for host in self.range_stand_ins(plan, &placed.read.table, &segment.tokens) {
                requests.entry(host).or_default().push(number);
            }
        }
        let ask = async |(host, segments): (HostId, Vec<usize>)| {
            timeout_at(deadline, self.search_node(placed, host, &segments, true, deadline)).await
        };
        future::join_all(requests.into_iter().map(ask))
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect()
    }

    async fn search_node(
        &self,
        placed: &PlacedSearch<'_>,
        host: HostId,
        numbers: &[usize],
        as_stand_in: bool,
        deadline: Instant,
    ) -> Result<Option<Candidates>, ReplicaError> {
        let segments = numbers.iter().map(|number| &placed.segments[*number].0);
        let keys_max = match **placed.query {
            SearchQuery::Terms(_) => key_quota(placed.keys_max, numbers),
            SearchQuery::View(_) => {
                view_quota(placed.keys_max, numbers.len(), placed.segments.len())
            }
            // The best vectors may all be on one node.
            SearchQuery::Nearest(_) => placed.keys_max,
        };
        let request = SearchRequest::new(
            table_epoch(placed.read),
            segments,
            placed.query,
            keys_max,
            as_stand_in,
        );
        let plan = &placed.segments[numbers[0]].1;
        let found = self.client(plan, host, deadline).search(request).await?;
        self.note(|| match &found {
            Some(found) => format!(
                "The index on {} has {} rows",
                plan.snapshot.node_name(host),
                found.keys.len()
            ),
            None => {
                format!("The index on {} cannot serve this search", plan.snapshot.node_name(host))
            }
        });
        Ok(found)
    }

    async fn read_selection(
        &self,
        read: &RangeRead,
        selection: &Selection,
        deadline: Instant,
    ) -> Result<MergedPage, AttemptError> {
        let snapshot = self.metadata();
        let placement = &keyspace_of(&snapshot, &read.table)?.placement;
        let mut reads = Vec::new();
        let mut rest = selection.ranges.as_slice();
        for segment in cut(table_epoch(read), &snapshot.ring, placement, &read.tokens, &read.range)
        {
            let inside = rest.partition_point(|range| segment.range.contains(range.start()));
            let (selected, later) = rest.split_at(inside);
            rest = later;
            if !selected.is_empty() {
                // Static rows do not count, so that the rows of one round normally fit one page.
                let rows_max =
                    read.rows_max.saturating_add(u32::try_from(inside).unwrap_or(u32::MAX));
                let selected = Some(selected.into());
                reads.push(SegmentRead {
                    read,
                    segment,
                    rows_max,
                    selected,
                    plan: None,
                    pushdown: None,
                });
            }
        }
        if reads.len() > 1
            && let Some(page) = Box::pin(self.read_scattered(read, selection, deadline)).await?
        {
            return Ok(page);
        }
        let mut joined = self.joined_pages();
        let small: Vec<_> =
            reads.iter().map(|read| self.read_segment_once(&snapshot, read, deadline)).collect();
        let mut pages = stream::iter(small).buffered(SEGMENTS_IN_FLIGHT);
        for segment_read in &reads {
            let page = match pages.next().await {
                None | Some(Err(AttemptError { error: ReadError::OverLimit { .. }, .. })) => {
                    Box::pin(self.read_segment(&snapshot, segment_read, deadline)).await?
                }
                Some(page) => page?,
            };
            if !joined.push(page.decoded()?) {
                break;
            }
        }
        Ok(joined.finish(selection))
    }

    /// Reads single rows with one request per node, instead of one per segment. Returns `None` if
    /// the selection has static rows, or [`Self::read_slices`] cannot serve it.
    async fn read_scattered(
        &self,
        read: &RangeRead,
        selection: &Selection,
        deadline: Instant,
    ) -> Result<Option<MergedPage>, ReadError> {
        let is_row =
            |range: &KeyRange| range.is_single_key() && !RowKey::is_of_static_row(range.start());
        if !selection.ranges.iter().all(is_row) {
            return Ok(None);
        }
        let partitions = selection.ranges.chunk_by(|one, next| {
            PartitionPrefix::of_key(one.start()) == PartitionPrefix::of_key(next.start())
        });
        let partitions: Vec<Slices> = partitions.map(Slices::from).collect();
        let mut joined = self.joined_pages();
        let mut partitions = partitions.as_slice();
        while !partitions.is_empty() {
            let slices = SlicesRead { read, partitions, total_rows_max: u32::MAX, pushdown: None };
            let pages = self.read_slices(&slices, deadline).await?;
            if pages.is_empty() {
                return Ok(None);
            }
            partitions = &partitions[pages.len()..];
            for page in pages {
                if !joined.push(page.decoded()?) {
                    return Ok(Some(joined.finish(selection)));
                }
            }
        }
        Ok(Some(joined.finish(selection)))
    }

    fn joined_pages(&self) -> JoinedPages {
        let is_simulated = self.replica.is_simulated();
        let bytes_left = if is_simulated { ROUND_BYTES_MAX_SIMULATED } else { ROUND_BYTES_MAX };
        JoinedPages { page: MergedPage::default(), bytes_left }
    }
}

impl JoinedPages {
    /// Appends the next page. Returns whether another one may follow.
    fn push(&mut self, page: MergedPage) -> bool {
        let bytes = page.rows.iter().map(|(key, row)| key.len() + row.bytes()).sum();
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        let last = page.rows.last().filter(|_| self.bytes_left == 0).map(|(key, _)| key.clone());
        self.page.resume_after = page.resume_after.or(last);
        self.page.rows.extend(page.rows);
        self.page.resume_after.is_none()
    }

    fn finish(self, selection: &Selection) -> MergedPage {
        let resume_after = self.page.resume_after.or_else(|| selection.resume_after.clone());
        MergedPage::new(self.page.rows, resume_after)
    }
}
