//! A repair session: a sequence of requests to one peer, and what they have achieved.
//!
//! `pieces`, `stream` and `recent` add the operations of a session.
//!
//! Every request and response ends with the place of its sender's store, so no trust goes beyond
//! the known place.

use std::sync::Arc;

use repair::compare::{ExchangeStats, Header, Mode, Reply, Request};
use repair::journal::Position;
use ring::{HostId, StoreId};
use schema::{Snapshot, TableEpoch};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::AntiEntropy;
use super::shared_ranges::SharedRanges;
use super::spans::spans_of;
use crate::faults::plant;
use crate::peer::{Call, CallError, PeerAnswer, PeerReply, PeerRequest, Refusal, decode, encode};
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
    /// Why the session failed. `None` if it completed.
    pub(super) failure: Option<SessionFailure>,
}

/// Why a repair session failed. Rows merged before the failure stay merged.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(super) enum SessionFailure {
    /// The table or the ownership of the ring partitions has changed in the metadata.
    #[error("the partitions or the table have changed")]
    Outdated,
    #[error("the peer does not answer: {0}")]
    NoResponse(#[from] CallError),
    /// The peer's rows arrived so late that they may have been purged meanwhile.
    #[error("the peer's rows arrived too late")]
    Late,
    #[error("the peer has restarted")]
    Restarted,
    #[error("the peer refused: {0}")]
    Refused(Refusal),
    #[error("the peer sent an unexpected answer")]
    BadResponse,
    #[error("rows could not be read: {0}")]
    Read(#[from] EngineError),
    /// The peer's rows could not be merged locally.
    #[error("rows could not be merged: {0}")]
    Merge(WriteFailure),
}

/// A running repair session.
pub(super) struct Session<'a> {
    pub(super) service: &'a AntiEntropy,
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
            Self::Outdated | Self::NoResponse(_) | Self::Late | Self::Restarted => true,
            Self::Refused(refusal) => !matches!(refusal, Refusal::Damaged | Refusal::StoreFailed),
            Self::Merge(failure) => !matches!(failure, WriteFailure::Damaged | WriteFailure::Store),
            Self::BadResponse | Self::Read(_) => false,
        }
    }
}

impl Session<'_> {
    /// Sends a request. Returns the response, and the peer's journal position from before its
    /// reads.
    pub(super) async fn ask(
        &mut self,
        request: Request,
    ) -> Result<(Reply, Position), SessionFailure> {
        let header = Header {
            from: self.service.node.replica.store_identity().store,
            to: self.store,
            is_fenced: self.service.fence.is_up(),
            only_gives: self.mode == Mode::Give,
        };
        let body = encode(&(header, request, self.service.node.replica.place_report()));
        let sent = body.len() as u64;
        let request = PeerRequest::Compare { created_us: self.service.node.clock.wall_us() };
        let call = Call::new(request, body, PeerAnswer::Exchanged { is_fenced: false }, Some);
        let PeerReply { answer, body, .. } = self.send(call).await?;
        self.service.counters.bytes_sent.add(sent);
        self.service.counters.bytes_received.add(body.len() as u64);
        self.outcome.sent += sent;
        self.outcome.received += body.len() as u64;
        let PeerAnswer::Exchanged { is_fenced } = answer else {
            return Err(SessionFailure::BadResponse);
        };
        self.outcome.is_peer_lacking |= is_fenced;
        let (position, reply) = self.service.decode_placed(self.peer, &body)?;
        Ok((reply, position))
    }

    /// Sends an empty request, which shows that the peer still has its store and all its known
    /// past.
    pub(super) async fn probe(&mut self) -> Result<(), SessionFailure> {
        self.ask(Request::Digests(Vec::new())).await.map(drop)
    }

    /// Sends a request whose response has no content.
    pub(super) async fn tell(&mut self, request: Request) -> Result<(), SessionFailure> {
        let (reply, _) = self.ask(request).await?;
        if reply == Reply::Done { Ok(()) } else { Err(SessionFailure::BadResponse) }
    }

    /// Waits until the transfer of `bytes` of rows is within the rate limit.
    pub(super) async fn spend(&self, bytes: usize) {
        let pacer = match self.mode {
            Mode::Repair | Mode::Preview => &self.service.pacer,
            Mode::Pull | Mode::Give => &self.service.moves_pacer,
        };
        pacer.spend(bytes, self.service.node.clock.now()).await;
    }

    /// Fails if rows that were requested at `asked_at` are too old to be merged.
    pub(super) fn check_age(
        &self,
        asked_at: Instant,
        keys: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), SessionFailure> {
        let age = self.service.node.clock.now().saturating_duration_since(asked_at);
        let wait =
            self.service.node.cluster.wait_of_keys(keys).shortest(self.service.options.age_max * 2);
        if age > wait / 2 { Err(SessionFailure::Late) } else { Ok(()) }
    }

    /// Counts rows of the table that `key` belongs to.
    pub(super) fn count(&mut self, key: &[u8], found: ExchangeStats) {
        self.outcome.add_found(found);
        let AntiEntropy { counters, fence, history, .. } = self.service;
        counters.differences.add(found.differences);
        counters.rows_received.add(found.pulled);
        counters.rows_sent.add(found.pushed);
        if (self.mode == Mode::Repair || fence.is_up())
            && let Some(table_epoch) = TableEpoch::of_key(key)
        {
            history.count(table_epoch, self.peer, found);
        }
    }

    /// Returns a session for requests that run beside others.
    pub(super) fn fork(&self) -> Self {
        Self { snapshot: self.snapshot.clone(), outcome: SessionOutcome::default(), ..*self }
    }

    /// Ends the session.
    pub(super) fn end(self, result: Result<(), SessionFailure>) -> SessionOutcome {
        self.service.counters.exchanges.increment();
        self.service.counters.failures.add(result.is_err().into());
        SessionOutcome { failure: result.err(), ..self.outcome }
    }

    /// Sends a call. If it is refused because of newer metadata, fetches that metadata.
    async fn send<R>(&self, call: Call<R>) -> Result<PeerReply, SessionFailure> {
        let service = self.service;
        let epoch = self.snapshot.epoch();
        let member = self.snapshot.member(self.peer).ok_or(SessionFailure::Outdated)?;
        let deadline = service.node.clock.now() + service.options.answer_wait;
        let reply = service.node.peers.send(member, &call.at_epoch(epoch), deadline).await?;
        if reply.epoch > epoch {
            // The peer may have tables that the snapshot lacks.
            service.verified.note_unreceived(self.peer);
        }
        let PeerAnswer::Refused(refusal) = reply.answer else { return Ok(reply) };
        if let Some(newer) = refusal.epoch() {
            service.metadata_cache.catch_up(reply.from.internode, newer, deadline).await;
        }
        Err(SessionFailure::Refused(refusal))
    }
}

impl AntiEntropy {
    /// Starts a session with a peer.
    pub(super) fn session(&self, peer: HostId, mode: Mode) -> Result<Session<'_>, SessionFailure> {
        let snapshot = self.follow().ok_or(SessionFailure::Outdated)?;
        let store = snapshot.member(peer).ok_or(SessionFailure::Outdated)?.store;
        Ok(Session {
            service: self,
            snapshot,
            peer,
            store,
            mode,
            outcome: SessionOutcome::default(),
        })
    }

    /// Decodes a peer's message, and records the place that follows it.
    pub(super) fn decode_placed<T: DeserializeOwned>(
        &self,
        peer: HostId,
        body: &[u8],
    ) -> Result<T, SessionFailure> {
        let (message, rest) =
            postcard::take_from_bytes(body).map_err(|_| SessionFailure::BadResponse)?;
        plant!(self.node.faults, TrustWithoutPlace, return Ok(message));
        if rest.is_empty() {
            return Ok(message);
        }
        let place = decode(rest).map_err(|_| SessionFailure::BadResponse)?;
        let is_known_run = self.node.replica.peer_places().note(peer, place);
        if is_known_run { Ok(message) } else { Err(SessionFailure::Restarted) }
    }

    /// Compares all stored rows of `share`.
    pub(super) async fn run_session(&self, share: &SharedRanges, mode: Mode) -> SessionOutcome {
        let mut session = match self.session(share.peer, mode) {
            Ok(session) => session,
            Err(failure) => return SessionOutcome::failed(failure),
        };
        let spans = spans_of(&session.snapshot, std::slice::from_ref(share));
        let result = session.compare_spans(spans).await;
        session.end(result)
    }

    /// The size at which a message of rows or keys ends.
    pub(super) fn page_bytes(&self) -> usize {
        PAGE_BYTES_MAX.min(self.node.peers.pool.row_bytes_max() / 4)
    }
}
