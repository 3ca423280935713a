//! A read of one row that this node's own copy answers: alone, or where one other replica has the same.
//!
//! ```text
//! own row ── the level needs no more ─────────────────> answer
//!        └── a digest of one other ── the same ───────> answer
//!                                  └─ all else ───────> a read like any other (read.rs)
//! ```
//!
//! Most reads are of this kind, and they need no future. Law: what is answered here is what
//! [`ReadOp`](crate::coord::ReadOp) would answer. Caller: `front`.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use ring::{HostId, Tally};
use schema::{ReadDigest, RowCopy, RowKey, SpeculativeRetry, Table};
use tokio::time::Instant;
use types::Consistency;

use super::Coordinator;
use super::replica_plan::ReplicaPlan;
use super::speculation::SLOW_PART;
use crate::clock::Clock;
use crate::coord::gather::Hosts;
use crate::coord::latency::{Kind, Latencies};
use crate::peer::{Body, CallError, OnReply, PeerAnswer, PeerReply, PeerRequest};

/// For so long it is known who answers fast.
const KNOWN_FOR: Duration = Duration::from_millis(10);

/// Who meets the level of a read together with this node.
#[derive(Debug, Default)]
pub(super) struct DigestCandidates {
    /// Whether this node meets it alone.
    is_enough: bool,
    hosts: Hosts,
    known: Mutex<Option<Known>>,
}

/// Who of them answers fast, and how long that usually takes.
#[derive(Debug)]
struct Known {
    until: Instant,
    retry: SpeculativeRetry,
    fast: Hosts,
    retry_delay: Option<Duration>,
}

impl DigestCandidates {
    /// `me` has a copy; `others` are alive, and `is_near` says who is in the data center of this node.
    pub(super) fn of(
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
        Self { is_enough: with_me.is_met(), hosts, known: Mutex::default() }
    }
}

/// A row as this node has it.
#[derive(Debug)]
pub struct LocalRead {
    /// Its copy.
    pub row: RowCopy,
    /// Who must have the same before the client is answered; none where nobody must.
    pub second: Option<Arc<DigestRequest>>,
}

/// A read that waits for the word of another replica.
pub trait OnSecond: Send + Sync {
    /// The other replica has the same row, or something else has happened. Called once at most, and must be
    /// quick.
    fn on_second(self: Arc<Self>, has_the_same: bool);
}

/// Another replica that is asked whether it has the same row.
pub struct DigestRequest {
    plan: Arc<ReplicaPlan>,
    host: HostId,
    digest: ReadDigest,
    asked_at: Instant,
    /// When it takes long.
    pub slow_at: Instant,
    /// When it takes so long that one more is asked whatever that costs.
    pub slow_at_last: Instant,
    is_free: bool,
    given_up: Duration,
    clock: Arc<dyn Clock>,
    latencies: Arc<Latencies>,
    /// Who waits; its connection owns it.
    read: OnceLock<Weak<dyn OnSecond>>,
    has_answered: AtomicBool,
}

impl fmt::Debug for DigestRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DigestRequest").field("host", &self.host).finish_non_exhaustive()
    }
}

impl DigestRequest {
    /// Whether the replica has the same row; and notes how long it took.
    fn is_the_same(&self, outcome: &Result<PeerReply, CallError>) -> bool {
        let now = self.clock.now();
        let took = now.saturating_duration_since(self.asked_at);
        match outcome {
            Ok(PeerReply { answer: PeerAnswer::Refused(_), .. }) => {
                self.latencies.note_refused(self.host, now.into_std());
                false
            }
            Ok(PeerReply { answer, epoch, .. }) => {
                self.latencies.note(self.host, Kind::Row, took, now.into_std());
                // What newer metadata mean for the answer finds the read out that begins again.
                *answer == PeerAnswer::Digest(self.digest.0) && *epoch <= self.plan.snapshot.epoch()
            }
            Err(_) => {
                let took = took.max(self.given_up);
                self.latencies.note(self.host, Kind::Row, took, now.into_std());
                false
            }
        }
    }
}

impl OnReply for DigestRequest {
    fn on_reply(self: Arc<Self>, _: HostId, outcome: Result<PeerReply, CallError>) {
        self.has_answered.store(outcome.is_ok(), Ordering::Relaxed);
        let has_the_same = self.is_the_same(&outcome);
        if let Some(read) = self.read.get().and_then(Weak::upgrade) {
            read.on_second(has_the_same);
        }
    }
}

impl Coordinator {
    /// Reads this node's own copy of a row; none where more than one other replica is needed, or anything is
    /// unusual.
    pub fn read_locally(
        &self,
        table: &Table,
        key: &RowKey,
        level: Consistency,
    ) -> Option<LocalRead> {
        let plan = self.replica_plan([table], key.token(), level).ok()?;
        let seconds = plan.digest_candidates.as_deref()?;
        if seconds.is_enough {
            let row = self.replica.fetch(table.conflict, key).ok()?;
            let row = row.unwrap_or_else(|| RowCopy::new(table.conflict));
            self.check_local_epoch(plan.plan_epoch()).ok()?;
            return Some(LocalRead { row, second: None });
        }
        if seconds.hosts.is_empty() {
            return None;
        }
        let (row, digest) = self.replica.fetch_with_digest(table.conflict, key).ok()?;
        self.check_local_epoch(plan.plan_epoch()).ok()?;
        let asked_at = self.clock.now();
        let (host, retry_delay) = self.second_of(seconds, table.speculative_retry, asked_at);
        let deadline = asked_at + self.timeouts.read;
        let second = DigestRequest {
            host,
            digest,
            asked_at,
            slow_at: retry_delay
                .map_or(deadline, |retry_delay| (asked_at + retry_delay).min(deadline)),
            slow_at_last: asked_at + self.timeouts.read / SLOW_PART,
            is_free: !matches!(table.speculative_retry, SpeculativeRetry::Percentile(_)),
            given_up: self.timeouts.read,
            clock: Arc::clone(&self.clock),
            latencies: Arc::clone(&self.latencies),
            read: OnceLock::new(),
            has_answered: AtomicBool::new(false),
            plan,
        };
        Some(LocalRead { row, second: Some(Arc::new(second)) })
    }

    /// Whom to ask, and how long that may take.
    fn second_of(
        &self,
        seconds: &DigestCandidates,
        retry: SpeculativeRetry,
        now: Instant,
    ) -> (HostId, Option<Duration>) {
        self.latencies.refill();
        let turn = self.random.below(seconds.hosts.len());
        let mut known = seconds.known.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Known { fast, retry_delay, .. }) =
            known.as_ref().filter(|known| known.until > now && known.retry == retry)
        {
            return (fast[turn % fast.len()], *retry_delay);
        }
        let mut hosts = seconds.hosts.clone();
        hosts.rotate_left(turn);
        let usual = self.timeouts.read / SLOW_PART;
        let retry_delay =
            self.latencies.retry_delay(retry, &hosts, Kind::Row, usual, now.into_std());
        let fast = self.latencies.fast(&hosts, now.into_std());
        // A slow one that is to be tried again is tried once.
        self.latencies.fast_first(&mut hosts, now.into_std());
        *known = Some(Known { until: now + KNOWN_FOR, retry, fast, retry_delay });
        (hosts[0], retry_delay)
    }

    /// Asks the second replica on behalf of `read`, which the caller keeps alive.
    pub fn confirm(&self, second: &Arc<DigestRequest>, key: &RowKey, read: Weak<dyn OnSecond>) {
        // There is one read of each.
        let _ = second.read.set(read);
        let DigestRequest { plan, host, asked_at, .. } = second.as_ref();
        self.latencies.note_asked(*host, asked_at.into_std());
        let snapshot = &plan.snapshot;
        let member = snapshot.member(*host).expect("replicas are members of their epoch");
        let request = PeerRequest::ReadRow { as_stand_in: false, digest: true };
        let (to, body) = ((*host, member.internode), Body::from_iter([key.as_bytes().clone()]));
        let deadline = *asked_at + self.timeouts.read;
        let operation: Arc<dyn OnReply> = second.clone();
        self.pool.ask_for(operation, to, snapshot.epoch(), request, body, deadline);
    }

    /// The read has begun again because the second one took long, and is finished now.
    pub fn note_over(&self, second: &DigestRequest) {
        if !second.has_answered.load(Ordering::Relaxed) {
            self.latencies.spares_won.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Whether one replica more may be asked now that the second one takes long: there is a bound on how
    /// many are.
    pub fn may_ask_more(&self, second: &DigestRequest) -> bool {
        let may = second.is_free
            || self.clock.now() >= second.slow_at_last
            || self.latencies.try_acquire();
        if may {
            self.latencies.spares.fetch_add(1, Ordering::Relaxed);
        }
        may
    }
}
