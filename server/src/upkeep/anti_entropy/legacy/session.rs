//! A repair session with one peer: executes the steps of an [`ExchangeOp`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use repair::bucket::{Bucket, buckets_of};
use repair::exchange::{BucketRange, ExchangeOp, ExchangeReply, ExchangeRequest, Mode, Step};
use repair::merkle::Digest;
use repair::pieces::pieces;
use ring::{HostId, Token};
use schema::{KeyRange, RowKey, Snapshot, TableEpoch};

use super::STREAMING_AGE_MAX;
use crate::peer::{CallError, PeerAnswer, PeerRequest, Refusal, RowList};
use crate::upkeep::anti_entropy::AntiEntropy;
use crate::upkeep::anti_entropy::budget::Budget;
use crate::upkeep::anti_entropy::session::{SessionFailure, SessionOutcome};
use crate::upkeep::anti_entropy::shared_ranges::{SharedRanges, tokens_of};

/// The delay that lets in-flight writes arrive before a mismatch is examined.
const SETTLE: Duration = Duration::from_millis(200);

/// A message is sent once it holds this many bytes of rows. The last row may exceed the limit.
const PUSH_BYTES_MAX: usize = 512 << 10;

/// A running repair session.
struct RepairSession<'a> {
    all: &'a AntiEntropy,
    snapshot: Arc<Snapshot>,
    table_epoch: TableEpoch,
    peer: HostId,
    tokens: BTreeMap<u16, RangeInclusive<Token>>,
    budget: &'a Budget,
    /// Cached local digests older than this are recomputed.
    age_max: Duration,
    outcome: SessionOutcome,
}

impl AntiEntropy {
    /// Runs a session for `share`. Both sides recompute digests older than `age_max`. If the peer
    /// has too much to scan and times out, the session is retried in two halves.
    pub(super) async fn run_halving(
        &self,
        share: &SharedRanges,
        mode: Mode,
        age_max: Duration,
    ) -> SessionOutcome {
        let begun = self.clock.now();
        let mut all = self.run_session_once(share, mode, age_max).await;
        let took = self.clock.now().saturating_duration_since(begun);
        let is_late = matches!(all.failure, Some(SessionFailure::NoResponse(CallError::Lost)))
            && took >= self.options.answer_wait;
        if !is_late || share.partitions.len() < 2 {
            return all;
        }
        // Digests computed during the failed attempt are still fresh enough.
        let age_max = age_max.saturating_add(took);
        (all.rows, all.found.differences) = (0, 0);
        for half in share.parts(share.partitions.len().div_ceil(2)) {
            all.add(Box::pin(self.run_halving(&half, mode, age_max)).await);
            if all.failure.is_some() {
                break;
            }
        }
        all
    }

    async fn run_session_once(
        &self,
        share: &SharedRanges,
        mode: Mode,
        age_max: Duration,
    ) -> SessionOutcome {
        let failed =
            |failure| SessionOutcome { failure: Some(failure), ..SessionOutcome::default() };
        let Some(snapshot) = self.cluster.snapshot() else {
            return failed(SessionFailure::Outdated);
        };
        let tokens = share.partitions.iter().map(|number| {
            Some((*number, tokens_of(&snapshot, share.table_epoch, *number, share.peer)?))
        });
        let Some(tokens) = tokens.collect() else { return failed(SessionFailure::Outdated) };
        let (table_epoch, peer, outcome) =
            (share.table_epoch, share.peer, SessionOutcome::default());
        let (all, budget) = (self, self.budget_of(mode));
        let mut session =
            RepairSession { all, snapshot, table_epoch, peer, tokens, budget, age_max, outcome };
        let failure = session.run(mode, age_max).await.err();
        let outcome = SessionOutcome { failure, ..session.outcome };
        self.count_session(outcome.failure.is_some());
        self.count_bytes(outcome.sent, outcome.received);
        self.count_rows_of(share.table_epoch, peer, mode, outcome.found);
        outcome
    }

    /// Sends a peer the rows that are too large for the response to its request.
    pub(super) async fn send_long(
        &self,
        table_epoch: TableEpoch,
        peer: HostId,
        keys: Vec<Bytes>,
    ) -> Result<(), SessionFailure> {
        let mut session = self.empty_session(table_epoch, peer).ok_or(SessionFailure::Outdated)?;
        session.push(keys, &BTreeSet::new()).await.map(|_| ())
    }

    /// Creates a session without ring partitions, for single requests.
    fn empty_session(&self, table_epoch: TableEpoch, peer: HostId) -> Option<RepairSession<'_>> {
        let (tokens, outcome) = (BTreeMap::new(), SessionOutcome::default());
        Some(RepairSession {
            all: self,
            snapshot: self.cluster.snapshot()?,
            table_epoch,
            peer,
            tokens,
            budget: &self.budget,
            age_max: Duration::MAX,
            outcome,
        })
    }

    /// Asks the peer whether it is fenced. Returns `None` if the request fails.
    pub(in crate::upkeep::anti_entropy) async fn is_legacy_fenced(
        &self,
        share: &SharedRanges,
    ) -> Option<bool> {
        let mut session = self.empty_session(share.table_epoch, share.peer)?;
        let nothing = ExchangeRequest::Roots { age_max_ms: u64::MAX, roots: Vec::new() };
        session.ask(&nothing).await.ok().map(|(_, is_fenced)| is_fenced)
    }
}

impl RepairSession<'_> {
    async fn run(&mut self, mode: Mode, age_max: Duration) -> Result<(), SessionFailure> {
        let mut trees = BTreeMap::new();
        for (partition, tokens) in &self.tokens {
            let held = self.all.digests.of(self.table_epoch, *partition, tokens, age_max).await;
            self.outcome.rows += held.rows;
            trees.insert(*partition, held.tree);
        }
        let age_max_ms = u64::try_from(age_max.as_millis()).unwrap_or(u64::MAX);
        let (mut op, mut step) = ExchangeOp::compare(mode, trees, age_max_ms);
        loop {
            step = match step {
                Step::Ask(question) => {
                    let (reply, is_lacking) = self.ask(&question).await?;
                    self.outcome.is_peer_lacking |= is_lacking;
                    op.on_reply(reply).map_err(|_| SessionFailure::BadResponse)?
                }
                Step::Digest { buckets, settles } => {
                    if settles {
                        tokio::time::sleep(SETTLE).await;
                    }
                    let all = self.all;
                    // Only the first pass needs fresh digests. Streaming stays at full speed.
                    let is_hurried = self.age_max == STREAMING_AGE_MAX;
                    let later = if is_hurried { STREAMING_AGE_MAX } else { Duration::MAX };
                    let digests =
                        all.bucket_digests(self.table_epoch, &self.tokens, &buckets, later).await;
                    op.on_digests(&digests.ok_or(SessionFailure::BadResponse)?)
                }
                Step::Read(bucket_range) => {
                    let ranges = ranges(self.table_epoch, &self.tokens, &bucket_range);
                    let page =
                        self.all.digests.rows(&ranges.ok_or(SessionFailure::BadResponse)?).await;
                    op.on_rows(page.rows, page.until)
                }
                Step::Merge(rows) => {
                    self.merge(rows).await?;
                    op.on_merged()
                }
                Step::Push { keys, known } => {
                    // The store may have been found to be rolled back, and fenced, meanwhile.
                    if self.all.fence.is_up() {
                        return Err(SessionFailure::Refused(Refusal::Fenced));
                    }
                    let pushed = self.push(keys, &known).await?;
                    op.on_pushed(pushed)
                }
                Step::End => return Ok(()),
            };
            // Update after every step, so that a failed session still reports its progress.
            self.outcome.found = op.found();
            self.outcome.has_skipped_rows = op.has_skipped_rows();
        }
    }

    async fn ask(
        &mut self,
        question: &ExchangeRequest,
    ) -> Result<(ExchangeReply, bool), SessionFailure> {
        let body = postcard::to_stdvec(question).expect("serializing to memory cannot fail");
        let request = PeerRequest::Exchange {
            table: self.table_epoch.table,
            table_epoch: self.table_epoch.epoch,
            is_fenced: self.all.fence.is_up(),
            created_us: self.all.clock.wall_us(),
        };
        let (answer, body) = self.call(request, body.into()).await?;
        self.outcome.received += body.len() as u64;
        let PeerAnswer::Exchanged { is_fenced } = answer else {
            return Err(SessionFailure::BadResponse);
        };
        let reply: ExchangeReply =
            postcard::from_bytes(&body).map_err(|_| SessionFailure::BadResponse)?;
        if matches!(reply, ExchangeReply::Rows { .. }) {
            self.budget.spend(body.len() as u64).await;
        }
        Ok((reply, is_fenced))
    }

    async fn call(
        &mut self,
        request: PeerRequest,
        body: Bytes,
    ) -> Result<(PeerAnswer, Bytes), SessionFailure> {
        self.outcome.sent += body.len() as u64;
        self.all.call(&self.snapshot, self.peer, request, body).await
    }

    /// Merges the peer's rows. Skips those that are unreadable or outside this session's ranges.
    async fn merge(&self, rows: Vec<(Bytes, Bytes)>) -> Result<(), SessionFailure> {
        let ours = rows.into_iter().filter(|(key, _)| self.is_ours(key));
        self.all.replica.repair_readable_rows(ours.collect()).await.map_err(SessionFailure::Merge)
    }

    fn is_ours(&self, key: &Bytes) -> bool {
        let Ok(key) = RowKey::read(key.clone()) else { return false };
        let number = self.snapshot.ring.partition_of(key.token()).number();
        key.table_epoch() == self.table_epoch && self.tokens.contains_key(&number)
    }

    /// Sends the current state of the rows at `keys`, except those whose digest is in `known`.
    async fn push(
        &mut self,
        keys: Vec<Bytes>,
        known: &BTreeSet<Digest>,
    ) -> Result<u64, SessionFailure> {
        let (mut list, mut pushed) = (RowList::default(), 0);
        for key in keys {
            let row = self.all.digests.row(&key);
            let row = row.filter(|row| !known.contains(&Digest::of_row(&key, row)));
            let Some(row) = row else { continue };
            pushed += 1;
            for piece in pieces(&row, self.all.pool.row_bytes_max()) {
                list.push(&key, &piece);
                if list.len() >= PUSH_BYTES_MAX {
                    self.send(std::mem::take(&mut list)).await?;
                }
            }
        }
        if !list.is_empty() {
            self.send(list).await?;
        }
        Ok(pushed)
    }

    async fn send(&mut self, list: RowList) -> Result<(), SessionFailure> {
        let bytes = list.len() as u64;
        let request = PeerRequest::RepairRows { created_us: self.all.clock.wall_us() };
        let (answer, _) = self.call(request, list.into_body()).await?;
        self.budget.spend(bytes).await;
        if answer == PeerAnswer::Applied { Ok(()) } else { Err(SessionFailure::BadResponse) }
    }
}

impl AntiEntropy {
    /// Returns the current digests of `buckets`, in order, or `None` if a bucket is invalid.
    pub(super) async fn bucket_digests(
        &self,
        table_epoch: TableEpoch,
        tokens: &BTreeMap<u16, RangeInclusive<Token>>,
        buckets: &[Bucket],
        age_max: Duration,
    ) -> Option<Vec<Digest>> {
        let mut trees = BTreeMap::new();
        let mut digests = Vec::with_capacity(buckets.len());
        for Bucket { partition, index } in buckets {
            if !trees.contains_key(partition) {
                let tokens = tokens.get(partition)?;
                let held = self.digests.of(table_epoch, *partition, tokens, age_max).await;
                trees.insert(*partition, held.tree);
            }
            digests.push(trees[partition].leaf(usize::from(*index))?);
        }
        Some(digests)
    }
}

/// Converts a bucket range to non-empty key ranges. Returns `None` if a bucket is invalid.
pub(super) fn ranges(
    table_epoch: TableEpoch,
    tokens: &BTreeMap<u16, RangeInclusive<Token>>,
    bucket_range: &BucketRange,
) -> Option<Vec<KeyRange>> {
    let mut ranges = Vec::with_capacity(bucket_range.buckets.len());
    for Bucket { partition, index } in &bucket_range.buckets {
        let bucket = buckets_of(tokens.get(partition)?).nth(usize::from(*index))?;
        let mut range = table_epoch.range_of_tokens(&bucket);
        if let Some(after) = &bucket_range.after {
            range = range.after(after);
        }
        if let Some(until) = &bucket_range.until {
            range = range.before(&[until, &[0][..]].concat());
        }
        ranges.push(range);
    }
    ranges.retain(|range| !range.is_empty());
    Some(ranges)
}
