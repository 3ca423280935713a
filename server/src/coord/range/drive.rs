//! The read driver for key ranges: one round within a CQL partition, or a scan of a token range.
//!
//! In each round, one replica sends a page and the others send digests of theirs. Pages that differ
//! are merged (`page`), and stale replicas are repaired (`range_repair`). `slices` runs such a round
//! for several CQL partitions at once.

pub(in crate::coord) mod page_codec;
mod range_repair;
mod skip;
pub(in crate::coord) mod slices;
pub(in crate::coord) mod slices_codec;

use std::iter;
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::StreamExt;
use futures::future::{join, join_all};
use futures::stream::FuturesUnordered;
use ring::{HostId, Token};
use schema::{Conflict, KeyRange, Order, Pushdown, RangeRead, Snapshot, Table, TableEpoch};
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};

use self::page_codec::PageForm;
use self::range_repair::{MissingRows, RangeRepair};
use super::page::{
    MergedPage, PageResponse, PageResponses, RangePage, behind, merge_heads, merge_pages,
    missing_heads,
};
use super::scan::{ScanOp, ScanSegment, ScanStep, cut};
use crate::coord::Coordinator;
use crate::coord::ack_count::AckCount;
use crate::coord::drive::allowance::Reading;
use crate::coord::drive::attempt::{AttemptError, ReplicaEvent, ReplicaWait};
use crate::coord::drive::replica_error::ReplicaError;
use crate::coord::error::ReadError;
use crate::coord::placement::drive::replica_plan::{ReplicaPlan, keyspace_of};
use crate::coord::placement::latency::Kind;
use crate::coord::read::drive::encoded;
use crate::coord::read::gather::{Hosts, ReplicaSelector};
use crate::faults::plant;
use crate::replica::{EncodedPage, ReplicaPage};

/// A scan returns a partial page after half of the read timeout.
const LATE_DIVISOR: u32 = 2;

/// A read of one key range with one replica set.
pub(in crate::coord) struct SegmentRead<'a> {
    pub(in crate::coord) read: &'a RangeRead,
    pub(in crate::coord) segment: ScanSegment,
    pub(in crate::coord) rows_max: u32,
    /// If set, only these parts of the segment are read.
    pub(in crate::coord) selected: Option<Arc<[KeyRange]>>,
    /// A plan with another tally than the level's. It may already count stand-ins (`sloppy_reads`).
    pub(in crate::coord) plan: Option<&'a ReplicaPlan>,
    /// What may be left out of the page if all replicas agree.
    pub(in crate::coord) pushdown: Option<&'a Arc<dyn Pushdown>>,
}

impl<'a> SegmentRead<'a> {
    /// Creates a strict read of all rows of a segment.
    fn new(read: &'a RangeRead, segment: ScanSegment, rows_max: u32) -> Self {
        Self { read, segment, rows_max, selected: None, plan: None, pushdown: None }
    }

    pub(in crate::coord) fn of_partition(read: &'a RangeRead) -> Self {
        let segment = ScanSegment { tokens: read.tokens.clone(), range: read.range.clone() };
        Self::new(read, segment, read.rows_max)
    }
}

/// What a range request asks a node for. The order is part of the internode protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub(in crate::coord) enum RangeRequestKind {
    Page,
    /// The page, or the result of the pushdown on it.
    Evaluated,
    Digest,
    /// The page of rows that the node holds as a stand-in.
    HeldPage,
}

impl Coordinator {
    /// Returns the deadline of a read that starts now.
    pub fn read_deadline(&self) -> Instant {
        self.clock.now() + self.timeouts.read
    }

    /// Whether a read with this deadline has used so much time that it should return a partial
    /// page.
    pub fn is_late(&self, deadline: Instant) -> bool {
        self.clock.now() + self.timeouts.read / LATE_DIVISOR >= deadline
    }

    /// Reads a key range and merges the replicas' pages row by row.
    ///
    /// Within one CQL partition this is one round, which returns at least one row unless it reaches
    /// the end of the range. A scan continues until it has the requested number of rows or is
    /// [late](Self::is_late).
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_range(
        &self,
        read: &RangeRead,
        deadline: Instant,
    ) -> Result<MergedPage, ReadError> {
        self.read_range_with(read, None, deadline).await?.decoded()
    }

    async fn read_range_with(
        &self,
        read: &RangeRead,
        pushdown: Option<&Arc<dyn Pushdown>>,
        deadline: Instant,
    ) -> Result<RangePage, ReadError> {
        let attempt = || async {
            if read.tokens.start() != read.tokens.end() {
                return self.scan(read, pushdown, deadline).await;
            }
            let segment_read = SegmentRead { pushdown, ..SegmentRead::of_partition(read) };
            self.read_segment(&self.metadata(), &segment_read, deadline).await
        };
        self.with_restarts(deadline, attempt).await
    }

    /// Like [`Self::read_range`], but the result may lack what `pushdown` allows. If too few replicas
    /// of a CQL partition are live and the table has `sloppy_reads`, stand-ins count instead. The
    /// client's warning is then returned too.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_range_or_stand_ins(
        &self,
        read: &RangeRead,
        pushdown: Option<&Arc<dyn Pushdown>>,
        deadline: Instant,
    ) -> Result<(RangePage, Option<String>), ReadError> {
        match self.read_range_with(read, pushdown, deadline).await {
            Err(ReadError::Unavailable { .. })
                if read.tokens.start() == read.tokens.end() && read.table.has_sloppy_reads() =>
            {
                let attempt = || self.read_with_stand_ins(read, deadline);
                Box::pin(self.with_restarts(deadline, attempt)).await
            }
            page => Ok((page?, None)),
        }
    }

    async fn read_with_stand_ins(
        &self,
        read: &RangeRead,
        deadline: Instant,
    ) -> Result<(RangePage, Option<String>), AttemptError> {
        let plan = self.replica_plan([read.table.as_ref()], *read.tokens.start(), read.level)?;
        let needed = plan.tally().fewest(plan.alive.iter().copied().chain(plan.stand_ins()));
        let stands_in = |host: &HostId| !plan.alive.contains(host);
        let count = AckCount::of(plan.tally(), needed.iter().map(|host| (*host, stands_in(host))));
        let mut counted = ReplicaPlan::clone(&plan);
        for host in needed.iter().copied().filter(stands_in) {
            counted.targets.tally.acknowledge(host);
        }
        let segment_read = SegmentRead { plan: Some(&counted), ..SegmentRead::of_partition(read) };
        let page = self.read_segment(&plan.snapshot, &segment_read, deadline).await?;
        self.counters.sloppy_reads.increment();
        Ok((page, count.warning(&plan.stand_in_names(count))))
    }

    async fn scan(
        &self,
        read: &RangeRead,
        pushdown: Option<&Arc<dyn Pushdown>>,
        deadline: Instant,
    ) -> Result<RangePage, AttemptError> {
        let snapshot = self.metadata();
        let placement = &keyspace_of(&snapshot, &read.table)?.placement;
        let segments = cut(table_epoch(read), &snapshot.ring, placement, &read.tokens, &read.range);
        let (mut op, mut steps) = ScanOp::begin(segments, read.rows_max);
        let mut until = (self.clock.now() + self.timeouts.read / LATE_DIVISOR).min(deadline);
        let mut asked = FuturesUnordered::new();
        let mut cause = ReplicaError::Failed;
        let snapshot = &snapshot;
        let mut memory = self.memory().requests.empty();
        loop {
            for step in steps {
                match step {
                    ScanStep::Ask { segment: number, rows_max } => {
                        let segment = op.segment(number).clone();
                        let segment_read =
                            SegmentRead { pushdown, ..SegmentRead::new(read, segment, rows_max) };
                        let is_ahead = op.is_ahead(number);
                        asked.push(async move {
                            let page = if is_ahead {
                                self.read_segment_once(snapshot, &segment_read, deadline).await
                            } else {
                                Box::pin(self.read_segment(snapshot, &segment_read, deadline)).await
                            };
                            (number, page)
                        });
                    }
                    ScanStep::Answer(outcome) => {
                        return outcome.map_err(|error| AttemptError { error, cause });
                    }
                }
            }
            if !memory.resize(op.bytes()) && until <= deadline {
                until = self.clock.now();
            }
            // The set is not empty: an unanswered scan always has a segment in flight, and every
            // segment ends by the deadline.
            let read = timeout_at(until, asked.select_next_some()).await;
            steps = if let Ok((number, page)) = read {
                cause = page.as_ref().err().map_or(cause, |failure| cause.max(failure.cause));
                op.on_page(number, page.map_err(|failure| failure.error))
            } else {
                until = deadline + self.timeouts.read;
                op.on_late()
            };
        }
    }

    /// Runs one round on a range whose ring partitions have the same replicas.
    pub(in crate::coord) async fn read_segment(
        &self,
        snapshot: &Arc<Snapshot>,
        segment_read: &SegmentRead<'_>,
        deadline: Instant,
    ) -> Result<RangePage, AttemptError> {
        let mut allowance =
            self.allowance(segment_read.read.table.id, Reading::Page, deadline).await?;
        loop {
            match allowance.coordinator().read_segment_once(snapshot, segment_read, deadline).await
            {
                Err(AttemptError { error: ReadError::OverLimit { bytes }, .. }) => {
                    allowance.raise(bytes).await?;
                }
                outcome => return outcome,
            }
        }
    }

    /// Like [`Self::read_segment`], but fails with [`ReadError::OverLimit`] if the page is large.
    /// This is how segments are read before their turn.
    pub(in crate::coord) async fn read_segment_once(
        &self,
        snapshot: &Arc<Snapshot>,
        segment_read: &SegmentRead<'_>,
        deadline: Instant,
    ) -> Result<RangePage, AttemptError> {
        let read = segment_read.read;
        let keyspace = keyspace_of(snapshot, &read.table)?;
        let partition = snapshot.ring.partition_of(*segment_read.segment.tokens.start());
        let strict;
        let plan = if let Some(plan) = segment_read.plan {
            plan
        } else {
            strict = self.replica_plan_in(snapshot, keyspace, partition, read.level, false)?;
            &*strict
        };
        if self.clock.now() >= deadline {
            // A local read from the caches never waits, so no timeout would notice the deadline.
            return Err(ReadError::timeout(plan.tally()).into());
        }
        let begun_us = self.clock.wall_us();
        let retry = self.retry_of(plan, &read.table);
        let nearest = self.nearest(plan);
        let mut wait = ReplicaWait::new(self.speculation(retry, &nearest, Kind::Range, deadline));
        let at_last = wait.speculation.at_last();
        let stand_ins = self.range_stand_ins(plan, &read.table, &segment_read.segment.tokens);
        let form = page_form(segment_read, &stand_ins);
        // The rows of stand-ins must be merged with whole rows.
        let may_evaluate = segment_read.pushdown.is_some()
            && stand_ins.is_empty()
            && snapshot.table_by_id(read.table.id) == Some(&read.table);
        let first = if may_evaluate { RangeRequestKind::Evaluated } else { RangeRequestKind::Page };
        let ask = async |of| {
            self.client(plan, of, at_last)
                .page(segment_read, RangeRequestKind::HeldPage, form)
                .await
        };
        // A stand-in that does not respond needs a timeout of its own.
        let held = stand_ins.into_iter().map(|of| timeout_at(at_last, ask(of)));
        let asked =
            self.ask_replicas(plan, nearest, (segment_read, first, form), &mut wait, deadline);
        let (asked, held) = join(asked, join_all(held)).await;
        let (answers, gather) = asked?;
        let held = held.into_iter().filter_map(|found| match found {
            Ok(Ok(PageResponse::Page(page))) => Some(Ok(page)),
            Ok(Err(ReplicaError::OverLimit { bytes })) => Some(Err(ReadError::OverLimit { bytes })),
            _ => None,
        });
        let held: Vec<_> = held.collect::<Result<_, _>>()?;
        let counted = plan.tally().received();
        let required = plan.tally().required();
        if let Some(silent @ 1..) = (counted as usize).checked_sub(held.len()) {
            let received = required.saturating_sub(u32::try_from(silent).unwrap_or(u32::MAX));
            return Err(ReadError::Timeout { level: read.level, received, required }.into());
        }
        let range = &segment_read.segment.range;
        let (merged, lacking) = self.merge(range, read, merge_pages, answers, &held)?;
        let repair = RangeRepair { coordinator: self, plan, lacking, begun_us, deadline };
        repair.run(read, &gather, wait).await?;
        Ok(merged)
    }

    /// Requests a page from one replica, and digests from as many others as the level needs. On a
    /// digest mismatch, it fetches that replica's page too.
    async fn ask_replicas(
        &self,
        plan: &ReplicaPlan,
        nearest: Hosts,
        (segment_read, first, form): (&SegmentRead<'_>, RangeRequestKind, PageForm),
        wait: &mut ReplicaWait,
        deadline: Instant,
    ) -> Result<(PageResponses, ReplicaSelector), AttemptError> {
        let (mut gather, hosts) = ReplicaSelector::begin(&nearest, plan.tally().clone());
        let ask = |of, wanted, form| async move {
            (of, self.client(plan, of, deadline).page(segment_read, wanted, form).await)
        };
        let fetch = |of| ask(of, RangeRequestKind::Page, form.unabridged());
        let wanted = iter::once(first).chain(iter::repeat(RangeRequestKind::Digest));
        let mut asked: FuturesUnordered<_> =
            hosts.into_iter().zip(wanted).map(|(of, wanted)| ask(of, wanted, form)).collect();
        let mut answers = PageResponses::default();
        loop {
            if gather.is_met() {
                plant!(self.faults, TrustOneReplica, answers.trust_abridged());
                let different = gather.on_different(answers.take_different());
                if different.is_empty() {
                    return Ok((answers, gather));
                }
                asked.extend(different.into_iter().map(fetch));
            }
            let others = match wait.next(&mut asked).await {
                ReplicaEvent::Response(from, found) => {
                    gather.on_answer(from);
                    answers.add(from, found);
                    Hosts::new()
                }
                ReplicaEvent::Failed(from) => gather.on_failed(from),
                ReplicaEvent::Slow => {
                    let more = gather.on_slow();
                    wait.speculation.note_asked(more.first().copied());
                    more
                }
                ReplicaEvent::Restart | ReplicaEvent::Deadline => {
                    return Err(wait.fail(gather.timeout()));
                }
            };
            asked.extend(others.into_iter().map(fetch));
        }
    }

    /// Merges the replicas' pages and those `held` by stand-ins. Also returns the rows and range
    /// tombstones that each replica lacks; that list is empty if there was only one distinct page.
    fn merge(
        &self,
        range: &KeyRange,
        read: &RangeRead,
        merge: fn(Vec<ReplicaPage>, Order) -> MergedPage,
        mut answers: PageResponses,
        held: &[Arc<EncodedPage>],
    ) -> Result<(RangePage, Vec<MissingRows>), ReadError> {
        let conflict = read.table.conflict;
        let order = read.order;
        let abridged = answers.take_abridged();
        let pages = answers.into_pages();
        if abridged.is_some() || (held.is_empty() && pages.len() == 1) {
            self.note(|| "All answers are equal".to_owned());
            let whole = || RangePage::agreed(&pages[0].1, conflict, order);
            return Ok((abridged.map_or_else(whole, |page| Ok(page.into()))?, Vec::new()));
        }
        let all = pages.iter().map(|(_, page)| page).chain(held);
        let all = all.map(|page| page.decode(conflict)).collect::<Result<Vec<_>, _>>()?;
        let heads = merge_heads(all.iter().flat_map(|page| page.heads.clone()));
        let merged = merge(all.clone(), order);
        self.note(|| format!("Merged the answers: {} rows", merged.rows.len()));
        let last = merged.resume_after.as_ref();
        let spanned = last.map_or_else(|| range.clone(), |last| range.through(last, order));
        let lacking = |(hosts, page)| {
            let mut rows = missing_heads(&page, &heads, &spanned);
            rows.extend(encoded(&behind(&page, &merged)));
            MissingRows { hosts, rows }
        };
        let lacking = pages.into_iter().map(|(hosts, _)| hosts).zip(all).map(lacking).collect();
        Ok((merged.into(), lacking))
    }

    /// Returns the current stand-ins for the down replicas of a range, if the table has a sloppy
    /// quorum.
    pub(in crate::coord) fn range_stand_ins(
        &self,
        plan: &ReplicaPlan,
        table: &Table,
        tokens: &RangeInclusive<Token>,
    ) -> Hosts {
        let mut stand_ins = Hosts::new();
        if plan.targets.down.is_empty() || !table.sloppy_quorum {
            return stand_ins;
        }
        let Some(keyspace) = plan.snapshot.keyspaces.get(&table.keyspace) else { return stand_ins };
        let ring = &plan.snapshot.goal;
        let alive = self.cluster.alive();
        let first = ring.partition_of(*tokens.start());
        let last = ring.partition_of(*tokens.end());
        for partition in
            ring.partitions().iter().filter(|partition| (first..=last).contains(partition))
        {
            for stand_in in
                keyspace.placement.stand_ins(ring, partition, |host| alive.contains(&host))
            {
                if !stand_ins.contains(&stand_in.host) {
                    stand_ins.push(stand_in.host);
                }
            }
        }
        stand_ins
    }
}

/// Chooses one form for all pages of a round, so that their digests are comparable.
fn page_form(segment_read: &SegmentRead<'_>, stand_ins: &Hosts) -> PageForm {
    let table = &segment_read.read.table;
    let has_ranges = table.conflict == Conflict::Lww && table.clustering_key().next().is_some();
    if has_ranges && segment_read.selected.is_none() {
        // The rows of stand-ins are merged with the replicas' range tombstones.
        return PageForm::Unshadowed { may_abridge: stand_ins.is_empty() };
    }
    PageForm::Stored
}

pub(in crate::coord) fn table_epoch(read: &RangeRead) -> TableEpoch {
    TableEpoch { table: read.table.id.0, epoch: read.table.epoch }
}
