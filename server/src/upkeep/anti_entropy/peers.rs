//! The background rounds. Each peer has a loop of its own, so a slow peer delays no other.
//!
//! ```text
//! note the journal's position ─> let writes in flight arrive ─> verify the changes before it
//!   every shared span is trusted ──> the peer is complete as of the start of the round
//!   a backlog remains ──> the next round follows at once
//!   otherwise ──> compare stored rows until the next round, with a fifth of a core
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use repair::compare::{Mode, Request, Span};
use ring::{HostId, PartitionId, Placement};
use schema::Snapshot;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::AntiEntropy;
use super::session::{Session, SessionFailure};
use super::shared_ranges::shares_with;
use super::spans::{parts_where, spans_of};

/// All comparisons of stored rows together take one part in this many of a core.
pub(super) const COMPARING_DIVISOR: u32 = 5;

/// They also read no more than this per second.
const BYTES_PER_SECOND: u32 = 256 << 20;

/// A node leaves a comparison to its peer if the peer has advanced it within this time.
const YIELD_TIME: Duration = Duration::from_secs(2);

/// A round that starts early waits for writes in flight only this part of the usual time.
const HURRIED_DIVISOR: u32 = 8;

/// When the next round should start.
enum NextRound {
    /// After the usual pause.
    Later,
    /// The next round can be complete, or must verify many new changes.
    Now,
    /// The next round continues with the backlog.
    Backlog,
}

impl AntiEntropy {
    /// Runs a loop for each other member, until the task is dropped.
    pub(super) async fn keep_verifying(&self) {
        let me = self.node.cluster.me();
        let mut epochs = self.node.cluster.watch_epoch();
        let mut running = BTreeSet::from([me]);
        let mut loops = FuturesUnordered::new();
        loop {
            for member in self.node.cluster.snapshot().iter().flat_map(|it| &it.value.members) {
                if running.insert(member.host) {
                    loops.push(self.keep_verifying_with(member.host));
                }
            }
            tokio::select! {
                biased;
                Some(peer) = loops.next() => drop(running.remove(&peer)),
                changed = epochs.changed() => changed.expect("the cluster outlives its jobs"),
            }
        }
    }

    /// Runs one round with a peer. The backlog and stored rows are compared only until `until`.
    /// Returns whether the next round should follow at once.
    pub(super) async fn round_with(&self, peer: HostId, settle: Duration, until: Instant) -> bool {
        let begun = self.node.clock.now();
        let start = self.round_start();
        let position = self.collect_all_changes().await;
        let Ok(mut session) = self.session(peer, Mode::Repair) else { return false };
        let snapshot = session.snapshot.clone();
        let spans = spans_of(&snapshot, &shares_with(&snapshot, self.node.cluster.me(), peer));
        if spans.is_empty() && !self.journal(|journal| journal.has_trust(peer)) {
            self.lags.forget(peer);
            self.count_round(Some(peer));
            return false;
        }
        let round = async {
            let compared = session.compare_untrusted(&spans, begun + settle).await;
            sleep_until(begun + settle).await;
            let untrusted = session.verify_in_turns(position, &spans, until).await?;
            compared?;
            let Some(untrusted) = untrusted else { return Ok(NextRound::Backlog) };
            if !untrusted.is_empty() {
                return session.compare_untrusted(&spans, until).await;
            }
            if !spans.is_empty() && !self.fence.is_up() {
                let epoch = snapshot.epoch();
                session.tell(Request::Complete { at_us: start.wall_us, epoch }).await?;
                self.verified.note_sent(start, &snapshot, peer);
            }
            Ok(NextRound::Later)
        };
        let result = tokio::select! {
            biased;
            result = round => result,
            never = self.note_long_round(&snapshot, peer, begun, &spans) => match never {},
        };
        let has_backlog = matches!(result, Ok(NextRound::Backlog));
        let goes_on = has_backlog || matches!(result, Ok(NextRound::Now));
        let outcome = session.end(result.map(drop));
        self.log(peer, &outcome);
        let open = self.to_compare(&snapshot, peer, &spans);
        let is_behind = has_backlog || outcome.failure.is_some() || !open.is_empty();
        let behind = is_behind.then_some((begun, &*open));
        self.note_lag(&snapshot, peer, behind, outcome.failure.as_ref().map(ToString::to_string));
        if !goes_on {
            self.count_round(Some(peer));
        }
        goes_on
    }

    /// Whether the rounds with a peer can run now.
    pub(super) fn has_rounds_with(&self, peer: HostId) -> bool {
        peer != self.node.cluster.me() && self.node.cluster.alive().contains(&peer)
    }

    /// Returns the untrusted parts of `spans`, except those of a new replica. Streaming brings its
    /// rows, and the trust in it.
    pub(super) fn to_compare(
        &self,
        snapshot: &Snapshot,
        peer: HostId,
        spans: &[Span],
    ) -> Vec<Span> {
        let pair = [self.node.cluster.me(), peer];
        let is_settled = |placement: &Placement, partition: PartitionId| {
            pair.iter().all(|host| placement.old(partition).contains(host))
        };
        let open = self.journal(|journal| journal.untrusted(peer, spans));
        open.iter().flat_map(|span| parts_where(snapshot, span, is_settled)).collect()
    }

    /// Returns the peer when it is no longer a member.
    async fn keep_verifying_with(&self, peer: HostId) -> HostId {
        let mut next = self.node.clock.now() + self.pause();
        while self.node.cluster.snapshot().is_some_and(|it| it.member(peer).is_some()) {
            let is_hurried = self.wait_for_round(peer, next).await || self.is_pressing(peer);
            next = self.node.clock.now() + self.pause();
            if self.fence.is_up() || !self.has_rounds_with(peer) {
                self.lags.forget(peer);
                continue;
            }
            let settle = self.options.settle / if is_hurried { HURRIED_DIVISOR } else { 1 };
            if self.round_with(peer, settle, next).await {
                next = self.node.clock.now();
            }
        }
        self.lags.forget(peer);
        peer
    }

    /// Waits until `next`. Returns `true` earlier after many new changes, or if the peer returns
    /// and has missed writes that have no hints.
    async fn wait_for_round(&self, peer: HostId, next: Instant) -> bool {
        let mut liveness = self.node.cluster.watch_liveness();
        let mut grown = self.trust.grown.subscribe();
        loop {
            let is_hurried = tokio::select! {
                biased;
                () = sleep_until(next) => return false,
                Ok(()) = liveness.changed() => {
                    let missed = self.node.replica.missed_unhinted();
                    self.has_rounds_with(peer) && missed.take(peer)
                }
                Ok(()) = grown.changed() => {
                    self.has_rounds_with(peer) && self.is_pressing(peer)
                }
            };
            if is_hurried {
                return true;
            }
        }
    }
}

impl Session<'_> {
    /// Compares the stored rows in the untrusted parts of `spans`, until about `until`.
    async fn compare_untrusted(
        &mut self,
        spans: &[Span],
        until: Instant,
    ) -> Result<NextRound, SessionFailure> {
        let service = self.service;
        let peer = self.peer;
        let mut next = NextRound::Later;
        for mut span in service.to_compare(&self.snapshot, peer, spans) {
            while !span.is_empty() {
                let turn = async {
                    service.comparing.wait(service.node.clock.now()).await;
                    service.comparisons.acquire().await
                };
                let Ok(_turn) = timeout_at(until, turn).await else { return Ok(NextRound::Later) };
                let now = service.node.clock.now();
                let is_taken = service.node.cluster.me() > peer
                    && service.acknowledged_at(peer).is_some_and(|at| now < at + YIELD_TIME);
                if is_taken || now >= until {
                    return Ok(NextRound::Later);
                }
                if service.is_pressing(peer) {
                    return Ok(NextRound::Now);
                }
                let open = service.journal(|it| it.untrusted(peer, std::slice::from_ref(&span)));
                let Some(first) = open.first() else { break };
                let position = service.collect_changes();
                let cpu = service.node.clock.thread_cpu_time();
                let piece =
                    service.node.replica.read_piece(first, service.node.replica.piece_size())?;
                let bytes = u32::try_from(piece.bytes()).unwrap_or(u32::MAX);
                let reading = Duration::from_secs(1) * bytes / BYTES_PER_SECOND / COMPARING_DIVISOR;
                service.comparing.charge_time(
                    service.node.clock.thread_cpu_time().saturating_sub(cpu).max(reading),
                    now,
                );
                span.start = self.compare_and_record(&piece, position).await?;
                next = NextRound::Now;
            }
        }
        Ok(next)
    }
}
