//! The first round of a point read on a replica: the local row, and at most one digest request.
//!
//! ```text
//! local row ── the level needs no other replica ──────> answer
//!          └── one digest request ── digests match ───> answer
//!                                 └─ mismatch, error or delay ──> `Coordinator::continue_read`
//! ```
//!
//! Most reads end in this round, which needs no future. It sends the same requests that
//! [`ReadOp`](crate::coord::ReadOp) would start with. If they do not settle the read, `ReadOp`
//! takes over their results and their deadline.

use std::fmt;
use std::future::poll_fn;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use repair::cells::RowPart;
use ring::{HostId, Tally};
use schema::{ReadDigest, RowCopy, RowKey, SpeculativeRetry, Table};
use tokio::time::Instant;
use types::Consistency;

use super::speculation::{SLOW_DIVISOR, Timing, slow_at};
use crate::coord::Coordinator;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::placement::latency::Kind;
use crate::coord::read::gather::Hosts;
use crate::peer::{Body, CallError, OnReply, PeerAnswer, PeerReply, PeerRequest};
use crate::replica::{OverLimit, Reader};

/// How long a ranking of replicas by latency is reused.
const RANKING_TTL: Duration = Duration::from_millis(10);

/// The local copy of a row.
#[derive(Debug)]
pub struct LocalRead {
    /// The requested part of the row. It is empty if it was never written.
    pub row: RowCopy,
    /// The encoding of the whole row, if `row` may lack something.
    pub whole: Option<Bytes>,
    /// The request that must confirm the row. `None` if this node meets the level alone.
    pub digest_request: Option<Arc<DigestRequest>>,
}

/// Receives the result of a [`DigestRequest`].
pub trait DigestListener: Send + Sync {
    /// Reports whether the replica has confirmed the local row. This is called at most once, on any
    /// thread, and must not block.
    fn on_digest(self: Arc<Self>, is_confirmed: bool);
}

/// A request for another replica's digest of a row.
pub struct DigestRequest {
    pub(in crate::coord) plan: Arc<ReplicaPlan>,
    /// The replica, the start of the read, and its deadline.
    pub(super) timing: Timing,
    pub(super) retry_delay: Option<Duration>,
    pub(super) local_digest: ReadDigest,
    /// The client's connection owns the listener.
    listener: OnceLock<Weak<dyn DigestListener>>,
    /// Kept for the read that continues.
    response: Mutex<Option<Result<PeerReply, CallError>>>,
    waker: AtomicWaker,
}

/// The replicas that each meet a read's level together with this node.
#[derive(Debug, Default)]
pub(in crate::coord) struct DigestCandidates {
    /// Whether this node meets the level alone.
    is_enough: bool,
    hosts: Hosts,
    ranked: Mutex<Option<RankedCandidates>>,
}

/// The fast candidates, and their usual latency.
#[derive(Debug)]
struct RankedCandidates {
    until: Instant,
    retry: SpeculativeRetry,
    fast: Hosts,
    retry_delay: Option<Duration>,
}

impl Coordinator {
    /// Reads the local copy of a row. Returns `None` if the read needs [`Self::read_row`]: this
    /// node has no readable copy or must wait for its disk, a replica is down, or the level needs
    /// more than two replicas. A large row needs it too.
    pub fn read_locally(
        &self,
        table: &Table,
        key: &RowKey,
        level: Consistency,
        part: &RowPart,
    ) -> Option<Result<LocalRead, OverLimit>> {
        let plan = self.replica_plan([table], key.token(), level).ok()?;
        let candidates = plan.digest_candidates.as_deref()?;
        if !candidates.is_enough && candidates.hosts.is_empty() {
            return None;
        }
        let read = |reader: &Reader<'_>| reader.fetch_part(table.conflict, key, part);
        let (row, encoded) =
            match self.replica.read_now(|reader| reader.within(self.bytes_max(), read))?.ok()? {
                Ok(found) => found.unzip(),
                Err(large) => return Some(Err(large)),
            };
        let row = row.unwrap_or_else(|| RowCopy::new(table.conflict));
        self.note_read(table.conflict, Ok(Some(&row)));
        // If the replica set has changed meanwhile, a cleanup may have removed the row.
        self.check_local_epoch(plan.plan_epoch()).ok()?;
        if candidates.is_enough {
            return Some(Ok(LocalRead { row, whole: None, digest_request: None }));
        }
        // The other replica hashes its whole row, and `row` may be only a part.
        let local_digest =
            encoded.as_ref().map_or_else(|| row.digest(), |bytes| blake3::hash(bytes).into());
        let whole = if part.unused.is_empty() { None } else { encoded };
        let now = self.clock.now();
        let (host, retry_delay) =
            self.choose_digest_replica(candidates, table.speculative_retry, now);
        let request = DigestRequest {
            plan,
            timing: self.timing(host, Kind::Row, now, now + self.timeouts.read),
            retry_delay,
            local_digest,
            listener: OnceLock::new(),
            response: Mutex::new(None),
            waker: AtomicWaker::new(),
        };
        Some(Ok(LocalRead { row, whole, digest_request: Some(Arc::new(request)) }))
    }

    /// Sends a digest request. The caller keeps `listener` alive, and calls [`Self::continue_read`]
    /// if the row is not confirmed by [`DigestRequest::slow_at`].
    pub fn request_digest(
        &self,
        request: &Arc<DigestRequest>,
        key: &RowKey,
        listener: Weak<dyn DigestListener>,
    ) {
        request.listener.get_or_init(|| listener);
        let Timing { host, begun, deadline, .. } = request.timing;
        self.latencies.note_asked(host, begun.into_std());
        let message = PeerRequest::ReadRow { as_stand_in: false, digest: true };
        let body = Body::from_iter([key.as_bytes().clone()]);
        self.call_with_callback(&request.plan, host, message, body, deadline, request.clone());
    }

    /// Chooses the replica for the digest request, and the delay before a speculative retry.
    fn choose_digest_replica(
        &self,
        candidates: &DigestCandidates,
        retry: SpeculativeRetry,
        now: Instant,
    ) -> (HostId, Option<Duration>) {
        self.latencies.refill();
        // A random start spreads the requests among equally fast replicas.
        let turn = self.random.below(candidates.hosts.len());
        let mut ranked = candidates.ranked.lock();
        if let Some(RankedCandidates { fast, retry_delay, .. }) =
            ranked.as_ref().filter(|ranked| ranked.until > now && ranked.retry == retry)
        {
            return (fast[turn % fast.len()], *retry_delay);
        }
        let mut hosts = candidates.hosts.clone();
        hosts.rotate_left(turn);
        // A replica with a sick disk is stale, and its read repair would fail or wait.
        if !hosts.iter().all(|host| self.cluster.has_sick_disk(*host)) {
            hosts.retain(|host| !self.cluster.has_sick_disk(*host));
        }
        let usual = self.timeouts.read / SLOW_DIVISOR;
        let retry_delay =
            self.latencies.retry_delay(retry, &hosts, Kind::Row, usual, now.into_std());
        // A slow replica that is due for a probe gets this one request, but does not enter `fast`.
        let fast = self.latencies.rank(&mut hosts, now.into_std());
        *ranked = Some(RankedCandidates { until: now + RANKING_TTL, retry, fast, retry_delay });
        (hosts[0], retry_delay)
    }
}

impl DigestRequest {
    /// When the replica counts as slow. This is never after the read's deadline.
    pub fn slow_at(&self) -> Instant {
        slow_at(self.timing.begun, self.retry_delay, self.timing.deadline)
    }

    /// Waits for the response, without a time limit.
    pub(super) async fn response(&self) -> Result<PeerReply, CallError> {
        poll_fn(|cx| {
            // Registering first means that a response after the check wakes this task.
            self.waker.register(cx.waker());
            let mut response = self.response.lock();
            response.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl OnReply for DigestRequest {
    fn on_reply(self: Arc<Self>, _: HostId, outcome: Result<PeerReply, CallError>) {
        self.timing.note(&outcome);
        // If the replica has a newer epoch, the continued read checks whether its digest counts.
        let is_confirmed = outcome.as_ref().is_ok_and(|reply| {
            reply.answer == PeerAnswer::Digest(self.local_digest.0)
                && reply.epoch <= self.plan.snapshot.epoch()
        });
        *self.response.lock() = Some(outcome);
        self.waker.wake();
        if let Some(listener) = self.listener.get().and_then(Weak::upgrade) {
            listener.on_digest(is_confirmed);
        }
    }
}

impl fmt::Debug for DigestRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DigestRequest").field("host", &self.timing.host).finish_non_exhaustive()
    }
}

impl DigestCandidates {
    /// `me` is a replica and `others` are the live ones. Those in this node's data center
    /// (`is_near`) are preferred.
    pub(in crate::coord) fn of(
        tally: &Tally,
        me: HostId,
        others: impl Iterator<Item = HostId>,
        is_near: impl Fn(HostId) -> bool,
    ) -> Self {
        let mut with_me = tally.clone();
        with_me.acknowledge(me);
        let suffices = |other: &HostId| {
            let mut both = with_me.clone();
            both.acknowledge(*other);
            both.is_met()
        };
        let mut hosts: Hosts = others.filter(suffices).collect();
        if hosts.iter().any(|host| is_near(*host)) {
            hosts.retain(|host| is_near(*host));
        }
        Self { is_enough: with_me.is_met(), hosts, ranked: Mutex::default() }
    }
}
