//! Speculative retry: a read whose replicas are slow sends a request to one more replica. This
//! module also measures the latency of each read request.
//!
//! ```text
//! request ── the table's retry delay ──> speculative request ── deadline ──> ReadTimeout
//!                 └ the retry budget is used up: wait for a tenth of the read timeout instead
//! ```

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use ring::HostId;
use schema::{SpeculativeRetry, Table};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use crate::clock::Clock;
use crate::coord::Coordinator;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::placement::latency::{Kind, Latencies};
use crate::peer::{CallError, PeerAnswer, PeerReply, PeerRequest};

/// After a tenth of the read timeout, a speculative retry is sent even if the budget is used up.
pub(in crate::coord) const SLOW_DIVISOR: u32 = 10;

/// The speculative retry of one read: when it is due, and whether it responded in time.
#[derive(Clone)]
pub(in crate::coord) struct Speculation {
    latencies: Arc<Latencies>,
    is_free: bool,
    /// How long to wait for read repairs before one more replica is repaired. `None` if the table
    /// disables speculative retry.
    repair_delay: Option<Duration>,
    at: Instant,
    at_last: Instant,
    deadline: Instant,
    asked: Option<HostId>,
}

impl Coordinator {
    /// Returns the speculative retry of a read of `table`. A read that this node can answer alone
    /// waits for its disk, because another replica may lack a write that this one has acknowledged.
    pub(in crate::coord) fn retry_of(&self, plan: &ReplicaPlan, table: &Table) -> SpeculativeRetry {
        let is_alone = plan.tally().required() == 1 && plan.alive.contains(&self.cluster.me());
        let waits = is_alone && self.replica.has_slow_disk() && !self.replica.is_fenced();
        if waits { SpeculativeRetry::Never } else { table.speculative_retry }
    }

    /// Schedules the speculative retry of a read that sends its first requests to `nearest` now.
    pub(in crate::coord) fn speculation(
        &self,
        retry: SpeculativeRetry,
        nearest: &[HostId],
        kind: Kind,
        deadline: Instant,
    ) -> Speculation {
        let now = self.clock.now();
        let usual = self.timeouts.read / SLOW_DIVISOR;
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
        let usual = self.timeouts.read / SLOW_DIVISOR;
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

    /// Wraps a read request to another node so that its latency is recorded.
    pub(in crate::coord) fn timed(
        &self,
        host: HostId,
        kind: Kind,
        call: BoxFuture<'static, Result<PeerReply, CallError>>,
        deadline: Instant,
    ) -> TimedCall {
        let begun = self.clock.now();
        if kind.affects_ranking() {
            self.latencies.note_asked(host, begun.into_std());
        }
        TimedCall { call: Some(call), timing: self.timing(host, kind, begun, deadline) }
    }

    /// Prepares to record the latency of a request that is sent at `begun`.
    pub(super) fn timing(
        &self,
        host: HostId,
        kind: Kind,
        begun: Instant,
        deadline: Instant,
    ) -> Timing {
        let latencies = Arc::clone(&self.latencies);
        let clock = Arc::clone(&self.clock);
        Timing { latencies, clock, host, kind, begun, deadline, given_up: self.timeouts.read }
    }
}

/// When requests sent at `started` count as slow. Without a `delay`, that is the deadline.
pub(in crate::coord) fn slow_at(
    started: Instant,
    delay: Option<Duration>,
    deadline: Instant,
) -> Instant {
    delay.map_or(deadline, |delay| (started + delay).min(deadline))
}

impl Speculation {
    /// Returns when to stop waiting for the outstanding requests and call [`Self::on_slow`].
    pub(in crate::coord) fn until(&self) -> Instant {
        self.at
    }

    /// Returns the latest time until which the read waits for optional responses.
    pub(in crate::coord) fn at_last(&self) -> Instant {
        self.at_last
    }

    /// Handles the expiry of [`Self::until`]. Returns whether to send a speculative request now, or
    /// `None` at the deadline.
    pub(in crate::coord) fn on_slow(&mut self) -> Option<bool> {
        if self.at >= self.deadline {
            return None;
        }
        // The budget keeps retries from adding load to replicas that are all slow.
        let may_ask = self.is_free || self.at >= self.at_last || self.latencies.try_acquire();
        self.at = if may_ask { self.deadline } else { self.at_last };
        Some(may_ask)
    }

    /// Restarts the timer for the read repairs. It uses a fixed delay, because read latencies do
    /// not predict the fsync that a repair needs.
    pub(in crate::coord) fn on_repairs(&mut self, now: Instant) {
        self.at = slow_at(now, self.repair_delay, self.deadline);
        self.at_last = self.at;
        self.asked = None;
    }

    /// Records that a speculative request was sent to `host`.
    pub(in crate::coord) fn note_asked(&mut self, host: Option<HostId>) {
        if host.is_some() {
            self.latencies.spares.increment();
            self.asked = host;
        }
    }

    /// Records a response that arrived before the read finished.
    pub(in crate::coord) fn note_answered(&mut self, by: HostId) {
        if self.asked.take_if(|asked| *asked == by).is_some() {
            self.latencies.spares_won.increment();
        }
    }
}

/// Returns the latency class of a request, or `None` if its latency does not predict reads.
pub(in crate::coord) fn kind_of(request: &PeerRequest) -> Option<Kind> {
    match request {
        PeerRequest::ReadRow { .. } | PeerRequest::ReadNewer { rows: 1, .. } => Some(Kind::Row),
        PeerRequest::ReadNewer { .. }
        | PeerRequest::ReadRange(_)
        | PeerRequest::SeekRange { .. }
        | PeerRequest::ReadSlices(_)
        | PeerRequest::EvaluateRange { .. } => Some(Kind::Range),
        PeerRequest::Search => Some(Kind::Search),
        _ => None,
    }
}

/// A request whose latency is recorded even if the future is dropped. Otherwise a replica that
/// loses to a speculative request would appear as fast as the winner.
pub(in crate::coord) struct TimedCall {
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
    /// The minimum latency that is recorded for a failed request.
    given_up: Duration,
}

impl Timing {
    pub(in crate::coord) fn note(&self, outcome: &Result<PeerReply, CallError>) {
        let now = self.clock.now();
        let took = now.saturating_duration_since(self.begun);
        let took = match outcome {
            // The latency of a refusal does not predict that of a read.
            Ok(reply) if matches!(reply.answer, PeerAnswer::Refused(_)) => {
                if self.kind.affects_ranking() {
                    self.latencies.note_refused(self.host, now.into_std());
                }
                return;
            }
            Ok(_) => took,
            Err(_) => took.max(self.given_up),
        };
        self.latencies.note(self.host, self.kind, took, now.into_std());
    }
}

impl Future for TimedCall {
    type Output = Result<PeerReply, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let call = self.call.as_mut().expect("a future is not polled after it completes");
        let outcome = ready!(call.poll_unpin(cx));
        self.call = None;
        self.timing.note(&outcome);
        Poll::Ready(outcome)
    }
}

impl Drop for TimedCall {
    fn drop(&mut self) {
        let Some(call) = self.call.take() else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        let timing = self.timing.clone();
        runtime.spawn(async move {
            let outcome = timeout_at(timing.deadline, call).await;
            timing.note(&outcome.unwrap_or(Err(CallError::Lost)));
        });
    }
}
