//! One replica more for a read whose replicas are slow, and how long each of them takes.
//!
//! ```text
//! asked ── retry_delay of the table ──> one more is asked (paid for) ── deadline ──> ReadTimeout
//!              └ nothing to pay with: after a tenth of the read's time
//! ```
//!
//! Callers: reads of a row and of ranges.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use ring::HostId;
use schema::SpeculativeRetry;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use super::Coordinator;
use crate::clock::Clock;
use crate::coord::latency::{Kind, Latencies};
use crate::peer::{CallError, PeerAnswer, PeerReply, PeerRequest};

/// A read that is not answered after this part of its time asks one replica more, whatever that
/// costs.
pub(super) const SLOW_PART: u32 = 10;

/// When one read asks one replica more, and whether that was worth it.
pub(super) struct Speculation {
    latencies: Arc<Latencies>,
    is_free: bool,
    /// For how long repairs are waited for before one replica more is; none where the table wants no spares.
    repair_delay: Option<Duration>,
    at: Instant,
    at_last: Instant,
    deadline: Instant,
    asked: Option<HostId>,
}

impl Coordinator {
    /// When a read that asks the first of these replicas now asks one more.
    pub(super) fn speculation(
        &self,
        retry: SpeculativeRetry,
        nearest: &[HostId],
        kind: Kind,
        deadline: Instant,
    ) -> Speculation {
        let (now, usual) = (self.clock.now(), self.timeouts.read / SLOW_PART);
        let me = self.cluster.me();
        let others = nearest.iter().position(|host| *host != me).unwrap_or(nearest.len());
        let others = &nearest[others..];
        let retry_delay = self.latencies.retry_delay(retry, others, kind, usual, now.into_std());
        self.latencies.refill();
        self.speculation_since(now, retry, retry_delay, deadline)
    }

    /// The speculative retry of a read that sent its first requests at `started`.
    pub(super) fn speculation_since(
        &self,
        started: Instant,
        retry: SpeculativeRetry,
        retry_delay: Option<Duration>,
        deadline: Instant,
    ) -> Speculation {
        let usual = self.timeouts.read / SLOW_PART;
        Speculation {
            latencies: Arc::clone(&self.latencies),
            is_free: !matches!(retry, SpeculativeRetry::Percentile(_)),
            repair_delay: retry_delay.map(|_| usual),
            at: slow_at(started, retry_delay, deadline),
            at_last: (started + usual).min(deadline),
            deadline,
            asked: None,
        }
    }

    /// Takes the time of what others are asked to read.
    pub(super) fn timed(
        &self,
        host: HostId,
        kind: Kind,
        call: BoxFuture<'static, Result<PeerReply, CallError>>,
        deadline: Instant,
    ) -> Timed {
        let begun = self.clock.now();
        self.latencies.note_asked(host, begun.into_std());
        Timed { call: Some(call), timing: self.timing(host, kind, begun, deadline) }
    }

    /// Prepares to record the latency of a request that is sent at `begun`.
    pub(super) fn timing(
        &self,
        host: HostId,
        kind: Kind,
        begun: Instant,
        deadline: Instant,
    ) -> Timing {
        let (latencies, clock) = (Arc::clone(&self.latencies), Arc::clone(&self.clock));
        Timing { latencies, clock, host, kind, begun, deadline, given_up: self.timeouts.read }
    }
}

/// When requests sent at `started` count as slow. Without a `delay`, that is the deadline.
pub(super) fn slow_at(started: Instant, delay: Option<Duration>, deadline: Instant) -> Instant {
    delay.map_or(deadline, |delay| (started + delay).min(deadline))
}

impl Speculation {
    /// Until when those that were asked are waited for.
    pub(super) fn until(&self) -> Instant {
        self.at
    }

    /// Until when what is not needed is waited for at most.
    pub(super) fn at_last(&self) -> Instant {
        self.at_last
    }

    /// That time has come: whether one replica more is to be asked; none at the deadline.
    pub(super) fn on_slow(&mut self) -> Option<bool> {
        if self.at >= self.deadline {
            return None;
        }
        let may_ask = self.is_free || self.at >= self.at_last || self.latencies.try_acquire();
        self.at = if may_ask { self.deadline } else { self.at_last };
        Some(may_ask)
    }

    /// The read begins to wait for repairs. They take an fsync, of which the times of reads say nothing.
    pub(super) fn on_repairs(&mut self, now: Instant) {
        self.at = slow_at(now, self.repair_delay, self.deadline);
        self.at_last = self.at;
    }

    /// This one was asked then.
    pub(super) fn note_asked(&mut self, host: Option<HostId>) {
        if host.is_some() {
            self.latencies.spares.fetch_add(1, Ordering::Relaxed);
            self.asked = host;
        }
    }

    /// This one has answered, and the read was not finished.
    pub(super) fn note_answered(&self, by: HostId) {
        if self.asked == Some(by) {
            self.latencies.spares_won.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// What a peer is asked for; none where its time says nothing of the next read.
pub(super) fn kind_of(request: &PeerRequest) -> Option<Kind> {
    match request {
        PeerRequest::ReadRow { .. } => Some(Kind::Row),
        PeerRequest::ReadRange { .. } => Some(Kind::Range),
        _ => None,
    }
}

/// A call whose time is taken, also where nobody waits for its answer any more: else who loses
/// against a spare request would be taken for as fast as the winner.
pub(super) struct Timed {
    call: Option<BoxFuture<'static, Result<PeerReply, CallError>>>,
    timing: Timing,
}

/// Records the latency of one read request.
#[derive(Clone)]
pub(super) struct Timing {
    latencies: Arc<Latencies>,
    clock: Arc<dyn Clock>,
    pub(super) host: HostId,
    kind: Kind,
    pub(super) begun: Instant,
    pub(super) deadline: Instant,
    /// What one that fails is taken to need.
    given_up: Duration,
}

impl Timing {
    pub(super) fn note(&self, outcome: &Result<PeerReply, CallError>) {
        let now = self.clock.now();
        let took = now.saturating_duration_since(self.begun);
        let took = match outcome {
            // A refusal says nothing of an answer.
            Ok(reply) if matches!(reply.answer, PeerAnswer::Refused(_)) => {
                return self.latencies.note_refused(self.host, now.into_std());
            }
            Ok(_) => took,
            Err(_) => took.max(self.given_up),
        };
        self.latencies.note(self.host, self.kind, took, now.into_std());
    }
}

impl Future for Timed {
    type Output = Result<PeerReply, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let call = self.call.as_mut().expect("a future is not polled after its end");
        let outcome = ready!(call.poll_unpin(cx));
        self.call = None;
        self.timing.note(&outcome);
        Poll::Ready(outcome)
    }
}

impl Drop for Timed {
    fn drop(&mut self) {
        let (Some(call), Ok(runtime)) = (self.call.take(), Handle::try_current()) else { return };
        let timing = self.timing.clone();
        runtime.spawn(async move {
            let outcome = timeout_at(timing.deadline, call).await;
            timing.note(&outcome.unwrap_or(Err(CallError::Lost)));
        });
    }
}
