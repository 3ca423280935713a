//! Tombstone purging: removes deleted data from disk once no late copy can resurrect it.
//!
//! ```text
//! on the first replica, for the tombstones of each piece
//!   does any member keep hints or unowned rows in the ring partition? ──── yes ──> wait
//!   is this clock more than half of the wait ahead of all others? ──────── yes ──> wait
//!   do all replicas hold identical bytes, dead by their own clocks? ────── no ───> wait
//!   first confirmation ── after the wait, the same checks again ──> purge on every replica
//! ```
//!
//! Rows that are only waiting cause no requests. Every member must respond: a member
//! that is down blocks purging, because it may hold data that a tombstone still has to cover.
//!
//! A long stretch of dead rows is compared and purged as a whole. If a replica differs in its span,
//! or does not know stretches, its rows are compared and purged one by one.
//!
//! Null cells and range tombstones are *parts* of values that may change constantly, so replicas
//! rarely hold the same bytes. Their confirmation writes the part to all replicas instead. For range
//! tombstones it also gives each covered row, on any replica, a deletion of its own. The second
//! confirmation must find no such row.
//!
//! See [`repair::tombstone`] for the rule and `replica::reclaim::purge` for the storage.
//!
//! Source: ScyllaDB's purge after repair and Riak's compare-and-delete. This module adds the second
//! confirmation and accounts for hints and unresponsive members.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::future::{join, join_all, try_join_all};
use repair::cells::{Ranges, Row};
use repair::changes::Cause;
use repair::compare::Span;
use repair::forecast::Garbage;
use repair::merkle::{DIGEST_LEN, Digest};
use repair::pieces::pieces;
use repair::tombstone::{CellConfirmation, ConfirmedPart, DeadRows, PurgeConfirmation, Stretch};
use ring::{HostId, PartitionId};
use schema::{KeyRange, Snapshot, TableEpoch, TableId};

use crate::durations::signed_micros;
use crate::faults::plant;
use crate::membership::witness::Witness;
use crate::peer::{Call, PeerAnswer, PeerRequest, RowList, encode};
use crate::replica::{CoveredRow, CoveredRows, Findings, GroupId, Survey};
use crate::row_list::chunked;
use crate::store::backlog::TablePartition;
use crate::store::commit::CommitError;
use crate::store::engine::EngineError;
use crate::upkeep::JobContext;

/// The timeout of a request.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The limits of one request: its rows, and their size unless it has only one.
const REQUEST_MAX: (usize, usize) = (1_000, 1 << 20);

/// The purging of a table's ring partition whose first replica is this node.
pub(super) struct PurgeTask<'a> {
    pub(super) node: &'a JobContext,
    pub(super) witness: &'a Witness,
    /// `gc.age`.
    pub(super) age: Duration,
    pub(super) snapshot: &'a Snapshot,
    pub(super) place: TablePartition,
    /// The other replicas.
    pub(super) others: &'a [HostId],
}

/// Dead rows that all replicas hold.
struct Held<'a> {
    rows: &'a [(Bytes, Digest)],
    /// Their stretch, if no replica has another row in its span.
    stretch: Option<Stretch>,
}

/// Why garbage stays until a later visit.
#[derive(Debug)]
pub(super) enum Blocked {
    /// This host did not respond, keeps hints or unowned rows, or rejected a request.
    By(HostId),
    /// The ring partition is moving, or another node visits it now.
    Moved,
    /// No other node has confirmed this node's time.
    Unwitnessed,
    /// The local replica cannot be read or written.
    Here(String),
}

impl Blocked {
    pub(super) fn log(&self, partition: PartitionId) {
        match self {
            Self::By(host) => tracing::debug!(%partition, %host, "purging is waiting for a node"),
            Self::Moved | Self::Unwitnessed => {
                tracing::debug!(%partition, ?self, "purging is waiting");
            }
            Self::Here(error) => {
                tracing::warn!(%partition, error, "could not purge tombstones of a partition, will retry");
            }
        }
    }
}

impl From<EngineError> for Blocked {
    fn from(error: EngineError) -> Self {
        Self::Here(error.to_string())
    }
}

impl From<CommitError> for Blocked {
    fn from(error: CommitError) -> Self {
        Self::Here(error.to_string())
    }
}

impl PurgeTask<'_> {
    /// Confirms the new tombstones of a piece, and purges the ripe ones. Records in `survey` what
    /// remains.
    pub(super) async fn execute(
        &self,
        found: Findings,
        survey: &mut Survey,
    ) -> Result<(), Blocked> {
        let Findings { new, ripe, spent, new_parts, ripe_parts, mut covered, .. } = found;
        let faults = self.node.faults;
        plant!(faults, PurgeEarly, {
            let held = new.iter().map(|it| Held { rows: it.rows(), stretch: None }).collect();
            return self.purge(held).await;
        });
        plant!(faults, PurgeCellsEarly, return self.purge_parts(&new_parts).await);
        plant!(faults, PurgeCoveringRanges, covered.clear());
        self.check_members(survey.now).await?;
        self.write_to_all(in_pieces(new_parts.iter().chain(&ripe_parts))).await?;
        // The second confirmation comes before any folding, which would hide the rows that fail it.
        let notes: Vec<_> = ripe_parts.iter().map(|(key, _)| (key.clone(), None)).collect();
        self.node.replica.note_confirmed(notes).await?;
        let late = self.fold_everywhere(&ripe_parts, survey).await?;
        let confirmed = ripe_parts.into_iter().filter(|(key, _)| !late.contains(key));
        self.purge_parts(&confirmed.collect::<Vec<_>>()).await?;
        self.fold(covered, survey).await?;
        self.fold_everywhere(&new_parts, survey).await?;

        let dead: usize = new.iter().chain(&ripe).map(|it| it.rows().len()).sum();
        let (new, ripe) = self.held_by_all(&new, &ripe).await?;
        let [confirmed, purged] =
            [&new, &ripe].map(|held| held.iter().map(|it| it.rows.len()).sum::<usize>());
        survey.forecast.add(Garbage::Deleted, (dead - confirmed - purged) as u64);
        survey.forecast.rows = survey.forecast.rows.saturating_sub(purged as u64);
        self.purge(ripe).await?;

        // These confirmations are spent, whether their rows are purged now or a replica differs.
        let mut notes: Vec<_> = spent.into_iter().map(|key| (key, None)).collect();
        let since = self.node.clock.wall_us().max(survey.now);
        let waiting = confirmed + new_parts.len();
        let of_rows = new.iter().filter_map(|held| PurgeConfirmation::encode(held.rows, since));
        let of_part = |(key, cells)| (key, Some(CellConfirmation { cells, since }.encode().into()));
        notes.extend(of_rows.map(|(key, note)| (key, Some(note))));
        notes.extend(new_parts.into_iter().map(of_part));
        self.node.replica.note_confirmed(notes).await?;
        survey.wait(since, waiting);
        Ok(())
    }

    /// Checks that the members allow a confirmation at `now` by this node's clock.
    ///
    /// Another clock must have reached half of the wait before `now`. A ripe row was dead a whole
    /// wait before `now`, so it is dead by that clock too. This protects a row with no other
    /// replica.
    pub(super) async fn check_members(&self, now: i64) -> Result<(), Blocked> {
        plant!(self.node.faults, PurgeByTime, return Ok(()));
        let wait = self.snapshot.wait_of(TableId(self.place.0.table), self.age);
        let refreshed = self.witness.refresh(&self.node.peers, self.snapshot, wait);
        refreshed.await.map_err(Blocked::By)?;
        self.check_no_hints().await?;
        let time_us = now.saturating_sub(signed_micros(wait / 2));
        plant!(self.node.faults, PurgeByOneClock, return Ok(()));
        let is_witnessed = self.node.has_witness(self.snapshot, time_us).await;
        if is_witnessed { Ok(()) } else { Err(Blocked::Unwitnessed) }
    }

    /// Checks that no member has hints for the ring partition, and hence no stand-in copies. Old
    /// proposals of conditional statements count as hints.
    async fn check_no_hints(&self) -> Result<(), Blocked> {
        let JobContext { cluster, replica, clock, faults, .. } = self.node;
        let me = cluster.me();
        let (table_epoch, partition) = self.place;
        let group = GroupId::new(table_epoch, partition.number());
        if replica.has_hints(table_epoch, &self.snapshot.ring.partitions().tokens_of(partition))?
            || replica.has_old_proposal(group, clock.wall_us())
        {
            return Err(Blocked::By(me));
        }
        let TableEpoch { table, epoch: table_epoch } = table_epoch;
        let partition = partition.number();
        let members = self.snapshot.value.members.iter().map(|member| member.host);
        let others = members.filter(|host| {
            plant!(faults, PurgeByOwners, return *host != me && self.others.contains(host));
            *host != me
        });
        let request = PeerRequest::HasHints { table, table_epoch, partition };
        let call = Call::<()>::postcard(request, &(), PeerAnswer::Hints(false));
        let asked = others.map(|host| self.call(host, &call));
        try_join_all(asked).await.map(drop)
    }

    /// Returns the parts of the `new` and of the `ripe` stretches that are dead on all replicas.
    async fn held_by_all<'r>(
        &self,
        new: &'r [DeadRows],
        ripe: &'r [DeadRows],
    ) -> Result<(Vec<Held<'r>>, Vec<Held<'r>>), Blocked> {
        let mut all = Vec::new();
        for dead in new.iter().chain(ripe) {
            let is_long = dead.rows().len() >= self.node.replica.long_stretch_rows();
            all.push(Held { rows: dead.rows(), stretch: is_long.then(|| dead.stretch()) });
        }
        let mut missing = BTreeSet::new();
        for stretches in stretches_of(&all) {
            let body = encode(&stretches);
            let digests = stretches.iter().map(|it| it.digest).collect();
            missing.extend(self.missing(PeerRequest::HoldingStretches, body, digests).await?);
        }
        for held in &mut all {
            held.stretch.take_if(|stretch| missing.contains(&stretch.digest));
        }
        for rows in single_rows_of(&all) {
            let body = digested_body(&rows);
            let digests = rows.iter().map(|it| it.1).collect();
            missing.extend(self.missing(PeerRequest::HoldingRows, body, digests).await?);
        }
        let mut lists = (Vec::new(), Vec::new());
        for (index, Held { rows, mut stretch }) in all.into_iter().enumerate() {
            let list = if index < new.len() { &mut lists.0 } else { &mut lists.1 };
            let parts = rows.split(|(_, digest)| missing.contains(digest));
            list.extend(parts.map(|rows| Held { rows, stretch: stretch.take() }));
        }
        Ok(lists)
    }

    /// Sends a request to the other replicas, and returns those `digests` that one does not hold.
    async fn missing(
        &self,
        request: PeerRequest,
        body: Bytes,
        mut digests: Vec<Digest>,
    ) -> Result<Vec<Digest>, Blocked> {
        plant!(self.node.faults, PurgeByTime, return Ok(Vec::new()));
        let call = Call::new(request, body, PeerAnswer::Holding, read_digests);
        let asked = self.others.iter().map(|host| self.call(*host, &call));
        let theirs = try_join_all(asked).await?;
        digests.retain(|digest| theirs.iter().any(|it| !it.contains(digest)));
        Ok(digests)
    }

    /// Folds the range tombstones among `parts` into the rows that they cover on any replica. Returns
    /// the keys of those that have covered a row.
    async fn fold_everywhere(
        &self,
        parts: &[(Bytes, Bytes)],
        survey: &mut Survey,
    ) -> Result<BTreeSet<Bytes>, Blocked> {
        let mut covering = BTreeSet::new();
        plant!(self.node.faults, PurgeCoveringRanges, return Ok(covering));
        let len = |(span, _): &(Span, i64)| span.start.len() + span.end.len();
        let deleted = parts.iter().flat_map(|(prefix, part)| deleted_spans(prefix, part));
        for spans in chunked(deleted, REQUEST_MAX, len) {
            for host in [self.node.cluster.me()].iter().chain(self.others) {
                let mut spans = spans.clone();
                while let Some(start) = spans.first().map(|(span, _)| span.start.clone()) {
                    let CoveredRows { rows, rest } = self.covered_on(*host, &spans).await?;
                    for (key, _) in &rows {
                        let before = &parts[..parts.partition_point(|(prefix, _)| prefix < key)];
                        covering.extend(before.last().map(|(prefix, _)| prefix.clone()));
                    }
                    self.fold(rows, survey).await?;
                    let Some(rest) = rest else { break };
                    if rest <= start {
                        return Err(Blocked::By(*host));
                    }
                    spans.retain(|(span, _)| span.end > rest);
                    spans
                        .iter_mut()
                        .take(1)
                        .for_each(|(it, _)| it.start = it.start.clone().max(rest.clone()));
                }
            }
        }
        Ok(covering)
    }

    async fn covered_on(
        &self,
        host: HostId,
        spans: &[(Span, i64)],
    ) -> Result<CoveredRows, Blocked> {
        if host == self.node.cluster.me() {
            tokio::task::yield_now().await;
            return self.node.replica.covered_rows(spans)?.ok_or(Blocked::By(host));
        }
        let call = Call::postcard(PeerRequest::CoveredRows, &spans, PeerAnswer::Holding);
        self.call(host, &call).await
    }

    /// Writes the deletion of the covering range tombstone into each row, on all replicas.
    async fn fold(&self, covered: Vec<CoveredRow>, survey: &mut Survey) -> Result<(), Blocked> {
        survey.forecast.add(Garbage::Deleted, covered.len() as u64);
        self.write_to_all(covered.into_iter().map(deletion_of).collect()).await
    }

    /// Merges tombstones into the rows of all replicas.
    async fn write_to_all(&self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Blocked> {
        for body in row_lists(rows) {
            let created_us = self.node.clock.wall_us();
            let request = PeerRequest::Apply { created_us, missed: Vec::new(), as_stand_in: false };
            let call =
                Call::applied(request.with_cause(Cause::Upkeep, self.snapshot), body.clone());
            let sends = self.others.iter().map(|host| self.call(*host, &call));
            let here = self.node.replica.apply(
                RowList::read(body.clone()).unwrap_or_default(),
                Cause::Upkeep,
                &[],
            );
            let (there, here) = join(try_join_all(sends), here).await;
            here.map_err(|failure| Blocked::Here(failure.to_string()))?;
            there?;
        }
        Ok(())
    }

    /// Purges rows on all replicas. If a replica misses the request, anti-entropy restores its
    /// tombstones to the others and the process starts over.
    async fn purge(&self, held: Vec<Held<'_>>) -> Result<(), Blocked> {
        let created_us = self.node.clock.wall_us();
        for stretches in stretches_of(&held) {
            let request = PeerRequest::PurgeStretches { created_us };
            let body = encode(&stretches);
            let here = self.node.replica.purge_stretches(stretches);
            join(self.tell_others(&request, &body), here).await.1?;
        }
        let request = PeerRequest::Purge { created_us };
        for rows in single_rows_of(&held) {
            let body = digested_body(&rows);
            join(self.tell_others(&request, &body), self.node.replica.purge(rows)).await.1?;
        }
        Ok(())
    }

    /// Like [`Self::purge`], for null cells and range tombstones.
    async fn purge_parts(&self, parts: &[(Bytes, Bytes)]) -> Result<(), Blocked> {
        let request = PeerRequest::PurgeCells { created_us: self.node.clock.wall_us() };
        for body in row_lists(in_pieces(parts)) {
            let here = self.node.replica.purge_cells(read_parts(body.clone()).unwrap_or_default());
            join(self.tell_others(&request, &body), here).await.1?;
        }
        Ok(())
    }

    async fn tell_others(&self, request: &PeerRequest, body: &Bytes) {
        let call = Call::applied(request.clone(), body.clone());
        join_all(self.others.iter().map(|host| self.call(*host, &call))).await;
    }

    async fn call<R>(&self, host: HostId, call: &Call<R>) -> Result<R, Blocked> {
        let response = self.node.peers.call_live(self.snapshot, host, call, ANSWER_MAX).await;
        response.map_err(|_| Blocked::By(host))
    }
}

impl JobContext {
    /// Asks whether another member's clock has reached `time_us`. A lone node needs no witness.
    pub(super) async fn has_witness(&self, snapshot: &Snapshot, time_us: i64) -> bool {
        let cluster = &self.cluster;
        let members = &snapshot.value.members;
        // Without keys, this request only checks the time.
        let call = Call::applied(PeerRequest::DropExpired { expired_us: time_us }, Bytes::new());
        for host in members.iter().map(|member| member.host).filter(|host| *host != cluster.me()) {
            if self.peers.call_live(snapshot, host, &call, ANSWER_MAX).await.is_ok() {
                return true;
            }
        }
        members.len() == 1
    }
}

/// Returns the write that gives a covered row the deletion of its range tombstone.
pub(super) fn deletion_of((key, timestamp): CoveredRow) -> (Bytes, Bytes) {
    let mut row = Row::default();
    row.delete(timestamp);
    (key, Bytes::from(row.encode()))
}

/// Returns the stretches that are sent as a whole, with one list for each request.
fn stretches_of(held: &[Held<'_>]) -> Vec<Vec<Stretch>> {
    let stretches = held.iter().filter_map(|it| it.stretch.clone());
    chunked(stretches, REQUEST_MAX, |it| it.span.start.len() + it.span.end.len())
}

/// Returns the other rows in key order, with one list for each request.
fn single_rows_of(held: &[Held<'_>]) -> Vec<Vec<(Bytes, Digest)>> {
    let single = held.iter().filter(|it| it.stretch.is_none());
    let mut rows: Vec<_> = single.flat_map(|it| it.rows).cloned().collect();
    rows.sort();
    chunked(rows, REQUEST_MAX, |(key, _)| key.len())
}

/// Returns the spans of keys that a part deletes, each with its timestamp. Null cells have none.
fn deleted_spans(prefix: &Bytes, part: &Bytes) -> Vec<(Span, i64)> {
    let Ok(ranges) = Ranges::decode(part) else { return Vec::new() };
    let key = |clustering: &Bytes| Bytes::from([&prefix[..], clustering].concat());
    let whole = KeyRange::prefix(prefix.clone());
    let spans = ranges.ranges().filter_map(|(start, end, timestamp)| {
        Some((key(start)..end.map(key).or_else(|| whole.end().cloned())?, timestamp))
    });
    spans.collect()
}

/// Splits each part into pieces that fit in a request.
fn in_pieces<'a>(parts: impl IntoIterator<Item = &'a (Bytes, Bytes)>) -> Vec<(Bytes, Bytes)> {
    let split = |(key, part): &(Bytes, Bytes)| {
        let pieces = pieces(part, REQUEST_MAX.1).into_iter();
        pieces.map(|piece| (key.clone(), piece)).collect::<Vec<_>>()
    };
    parts.into_iter().flat_map(split).collect()
}

/// Encodes rows as the bodies of as many requests as their number and size need.
pub(super) fn row_lists(rows: impl IntoIterator<Item = (Bytes, Bytes)>) -> Vec<Bytes> {
    let chunks = chunked(rows, REQUEST_MAX, |(key, row)| key.len() + row.len());
    chunks.into_iter().map(|rows| RowList::from_iter(rows).into_body()).collect()
}

fn digested_body(rows: &[(Bytes, Digest)]) -> Bytes {
    rows.iter().map(|(key, digest)| (key, digest.as_bytes())).collect::<RowList>().into_body()
}

/// Decodes the keys and parts of a [`PeerRequest::PurgeCells`].
pub fn read_parts(body: Bytes) -> Option<Vec<(Bytes, ConfirmedPart)>> {
    let rows = RowList::read(body)?.into_iter();
    rows.map(|(key, part)| Some((key, ConfirmedPart::decode(&part)?))).collect()
}

/// Encodes digests for the wire by concatenating them.
pub fn digests_body<'a>(digests: impl IntoIterator<Item = &'a Digest>) -> Bytes {
    let mut body = BytesMut::new();
    for digest in digests {
        body.put_slice(digest.as_bytes());
    }
    body.freeze()
}

/// Decodes concatenated digests. Returns `None` if the body ends in a partial digest.
fn read_digests(mut body: Bytes) -> Option<BTreeSet<Digest>> {
    let mut digests = BTreeSet::new();
    while body.has_remaining() {
        let mut bytes = [0; DIGEST_LEN];
        body.try_copy_to_slice(&mut bytes).ok()?;
        digests.insert(Digest::from_bytes(bytes));
    }
    Some(digests)
}
