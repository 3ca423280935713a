//! A repair session: a sequence of requests to one peer, and what they have achieved.
//!
//! `pieces`, `stream` and `recent` add the operations of a session.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use repair::compare::{Header, Reply, Request};
use repair::exchange::{ExchangeStats, Mode};
use repair::journal::Position;
use ring::{HostId, StoreId};
use schema::{Snapshot, TableEpoch};
use tokio::time::Instant;

use super::AntiEntropy;
use super::budget::Budget;
use super::shared_ranges::SharedRanges;
use super::spans::spans_of;
use crate::cluster::Feature;
use crate::peer::{Body, CallError, Class, PeerAnswer, PeerRequest, Refusal, Target};
use crate::replica::WriteFailure;
use crate::store::engine::EngineError;

/// The size at which a message of rows or keys ends, unless the frames are small.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// The result of a repair session.
#[derive(Debug, Clone, Default)]
pub(super) struct SessionOutcome {
    pub(super) found: ExchangeStats,
    /// Local rows compared.
    pub(super) rows: u64,
    /// Request bytes sent, including rows.
    pub(super) sent: u64,
    /// Response bytes received.
    pub(super) received: u64,
    /// Whether the peer reported that it may have lost rows.
    pub(super) is_peer_lacking: bool,
    /// Whether rows changed on the peer before they could be pulled.
    pub(super) has_skipped_rows: bool,
    /// Why the session failed. `None` if it completed.
    pub(super) failure: Option<SessionFailure>,
}

/// Why a repair session failed. Rows merged before the failure stay merged.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(super) enum SessionFailure {
    /// The table or the ownership of the ring partitions has changed in the metadata.
    #[error("the partitions or the table have changed")]
    Outdated,
    /// The peer's features have not arrived by gossip yet.
    #[error("the peer's release is not known yet")]
    UnknownRelease,
    /// The peer did not respond.
    #[error("the peer does not answer: {0}")]
    NoResponse(#[from] CallError),
    /// The peer's rows arrived so late that they may have been purged meanwhile.
    #[error("the peer's rows arrived too late")]
    Late,
    /// The peer rejected a request.
    #[error("the peer refused: {0}")]
    Refused(Refusal),
    /// The peer sent an invalid response.
    #[error("the peer sent an unexpected answer")]
    BadResponse,
    /// The local rows could not be read.
    #[error("rows could not be read: {0}")]
    Read(#[from] EngineError),
    /// The peer's rows could not be merged locally.
    #[error("rows could not be merged: {0:?}")]
    Merge(WriteFailure),
}

/// A running repair session.
pub(super) struct Session<'a> {
    pub(super) all: &'a AntiEntropy,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) peer: HostId,
    /// The peer's store. Another store refuses the requests.
    pub(super) store: StoreId,
    pub(super) mode: Mode,
    pub(super) outcome: SessionOutcome,
}

impl SessionOutcome {
    pub(super) fn failed(failure: SessionFailure) -> Self {
        Self { failure: Some(failure), ..Self::default() }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.add_found(other.found);
        self.rows += other.rows;
        self.sent += other.sent;
        self.received += other.received;
        self.is_peer_lacking |= other.is_peer_lacking;
        self.has_skipped_rows |= other.has_skipped_rows;
        self.failure = other.failure;
    }

    fn add_found(&mut self, found: ExchangeStats) {
        self.found.differences += found.differences;
        self.found.pulled += found.pulled;
        self.found.pushed += found.pushed;
    }
}

impl SessionFailure {
    /// Returns whether the failure is routine, so that a later round can succeed without
    /// intervention.
    pub(super) fn is_expected(&self) -> bool {
        match self {
            Self::Outdated | Self::UnknownRelease | Self::NoResponse(_) | Self::Late => true,
            Self::Refused(refusal) => !matches!(refusal, Refusal::Damaged | Refusal::StoreFailed),
            Self::Merge(failure) => !matches!(failure, WriteFailure::Damaged | WriteFailure::Store),
            Self::BadResponse | Self::Read(_) => false,
        }
    }
}

impl Session<'_> {
    /// Sends a request. Returns the response, and the peer's journal position from before its reads.
    pub(super) async fn ask(
        &mut self,
        request: Request,
    ) -> Result<(Reply, Position), SessionFailure> {
        let header = Header {
            from: self.all.replica.store_identity().store,
            to: self.store,
            is_fenced: self.all.fence.is_up(),
            only_gives: self.mode == Mode::Give,
        };
        let body = postcard::to_stdvec(&(header, request)).expect("memory accepts any value");
        let (sent, created_us) = (body.len() as u64, self.all.clock.wall_us());
        let request = PeerRequest::Compare { created_us };
        let (answer, body) = self.all.call(&self.snapshot, self.peer, request, body.into()).await?;
        self.all.count_bytes(sent, body.len() as u64);
        self.outcome.sent += sent;
        self.outcome.received += body.len() as u64;
        let PeerAnswer::Exchanged { is_fenced } = answer else {
            return Err(SessionFailure::BadResponse);
        };
        self.outcome.is_peer_lacking |= is_fenced;
        let (position, reply) =
            postcard::from_bytes(&body).map_err(|_| SessionFailure::BadResponse)?;
        Ok((reply, position))
    }

    /// Sends a request whose response has no content.
    pub(super) async fn tell(&mut self, request: Request) -> Result<(), SessionFailure> {
        let (reply, _) = self.ask(request).await?;
        if reply == Reply::Done { Ok(()) } else { Err(SessionFailure::BadResponse) }
    }

    /// Waits until the transfer of `bytes` of rows is within the rate limit.
    pub(super) async fn spend(&self, bytes: usize) {
        self.all.budget_of(self.mode).spend(bytes as u64).await;
    }

    /// Fails if rows that were requested at `asked_at` are too old to be merged.
    pub(super) fn check_age(&self, asked_at: Instant) -> Result<(), SessionFailure> {
        let age = self.all.clock.now().saturating_duration_since(asked_at);
        if age > self.all.options.age_max { Err(SessionFailure::Late) } else { Ok(()) }
    }

    /// Counts rows of the table that `key` belongs to.
    pub(super) fn count(&mut self, key: &[u8], found: ExchangeStats) {
        self.outcome.add_found(found);
        if let Some(table_epoch) = TableEpoch::of_key(key) {
            self.all.count_rows_of(table_epoch, self.peer, self.mode, found);
        }
    }

    /// Ends the session.
    pub(super) fn end(self, result: Result<(), SessionFailure>) -> SessionOutcome {
        self.all.count_session(result.is_err());
        SessionOutcome { failure: result.err(), ..self.outcome }
    }
}

impl AntiEntropy {
    /// Starts a session with a peer of the current release.
    pub(super) fn session(&self, peer: HostId, mode: Mode) -> Result<Session<'_>, SessionFailure> {
        if self.cluster.supports(peer, Feature::Journal) != Some(true) {
            return Err(SessionFailure::UnknownRelease);
        }
        let snapshot = self.follow().ok_or(SessionFailure::Outdated)?;
        let store = snapshot.member(peer).ok_or(SessionFailure::Outdated)?.store;
        Ok(Session { all: self, snapshot, peer, store, mode, outcome: SessionOutcome::default() })
    }

    /// Compares all stored rows of `share`. A peer of an earlier release may use digests up to
    /// `age_max` old.
    pub(super) async fn run_session(
        &self,
        share: &SharedRanges,
        mode: Mode,
        age_max: Duration,
    ) -> SessionOutcome {
        if self.is_legacy(share.peer) {
            return self.run_legacy_session(share, mode, age_max).await;
        }
        let mut session = match self.session(share.peer, mode) {
            Ok(session) => session,
            Err(failure) => return SessionOutcome::failed(failure),
        };
        let spans = spans_of(&session.snapshot, std::slice::from_ref(share));
        let result = session.compare_spans(spans).await;
        session.end(result)
    }

    /// Asks the peer of `share` whether it is fenced. Returns `None` if the request fails.
    pub(super) async fn is_fenced(&self, share: &SharedRanges) -> Option<bool> {
        if self.is_legacy(share.peer) {
            return self.is_legacy_fenced(share).await;
        }
        let mut session = self.session(share.peer, Mode::Pull).ok()?;
        session.ask(Request::Digests(Vec::new())).await.ok()?;
        Some(session.outcome.is_peer_lacking)
    }

    /// Sends a request to `peer`. If it is refused because of newer metadata, fetches that
    /// metadata.
    pub(super) async fn call(
        &self,
        snapshot: &Snapshot,
        peer: HostId,
        request: PeerRequest,
        body: Bytes,
    ) -> Result<(PeerAnswer, Bytes), SessionFailure> {
        let member = snapshot.member(peer).ok_or(SessionFailure::Outdated)?;
        let target = Target { address: member.internode, host: Some(peer) };
        let deadline = self.clock.now() + self.options.answer_wait;
        let (epoch, body) = (snapshot.epoch(), Body::from_iter([body]));
        let reply = self.pool.call(target, Class::Upkeep, epoch, request, body, deadline).await?;
        if reply.epoch > epoch {
            // The peer may have tables that `snapshot` lacks.
            self.verified.note_unreceived(peer);
        }
        let PeerAnswer::Refused(refusal) = reply.answer else {
            return Ok((reply.answer, reply.body));
        };
        if let Some(newer) = refusal.epoch() {
            self.metadata_cache.catch_up(reply.from.internode, newer, deadline).await;
        }
        Err(SessionFailure::Refused(refusal))
    }

    /// The size at which a message of rows or keys ends.
    pub(super) fn page_bytes(&self) -> usize {
        PAGE_BYTES_MAX.min(self.pool.row_bytes_max() / 4)
    }

    pub(super) fn budget_of(&self, mode: Mode) -> &Budget {
        match mode {
            Mode::Repair | Mode::Preview => &self.budget,
            Mode::Pull | Mode::Give => &self.moves_budget,
        }
    }

    /// Waits until `bytes` that are sent for a move are within `moves.bytes_per_second`.
    pub async fn pace_move(&self, bytes: usize) {
        self.moves_budget.spend(bytes as u64).await;
    }

    pub(super) fn count_session(&self, has_failed: bool) {
        self.counters.exchanges.fetch_add(1, Relaxed);
        self.counters.failures.fetch_add(has_failed.into(), Relaxed);
    }

    pub(super) fn count_bytes(&self, sent: u64, received: u64) {
        self.counters.bytes_sent.fetch_add(sent, Relaxed);
        self.counters.bytes_received.fetch_add(received, Relaxed);
    }

    pub(super) fn count_rows_of(
        &self,
        table_epoch: TableEpoch,
        peer: HostId,
        mode: Mode,
        found: ExchangeStats,
    ) {
        self.counters.differences.fetch_add(found.differences, Relaxed);
        self.counters.rows_received.fetch_add(found.pulled, Relaxed);
        self.counters.rows_sent.fetch_add(found.pushed, Relaxed);
        if mode == Mode::Repair || self.fence.is_up() {
            self.history.count(table_epoch, peer, found);
        }
    }
}
