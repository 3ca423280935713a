//! The rules for when a node is late, and for how long it is avoided. This module does no I/O.
//!
//! The Python package has the same rules in `_health.py`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use scylla::cluster::{ClusterState, Node};
use uuid::Uuid;

/// Schedulers cause shorter delays on healthy machines.
pub(super) const LATE_MIN: Duration = Duration::from_millis(20);
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const AVOID_MAX: Duration = Duration::from_secs(30);
/// A response is late after this many average round trips.
const LATE_FACTOR: u32 = 4;
/// The limit of a node that has not responded yet.
const LATE_UNMEASURED: Duration = Duration::from_millis(250);
/// A scan delays the probes on its connection, so it leaves a node only after this silence.
const LATE_SCAN: Duration = Duration::from_secs(1);
/// A node is avoided for this many times the length of its stall.
const AVOID_FACTOR: u32 = 10;
/// This many responses pay for one probe.
const PROBE_COST: u32 = 250;
/// Each unpaid probe beyond these doubles the wait for the next, up to [`PROBE_INTERVAL`].
const FREE_PROBES: u32 = 3;
const DEBT_MAX: u32 = 10 * PROBE_COST;

/// The health of each node that the session has used.
#[derive(Debug, Default)]
pub(super) struct ClusterHealth(Mutex<BTreeMap<Uuid, NodeHealth>>);

impl ClusterHealth {
    pub(super) fn of<T>(&self, node: &Node, access: impl FnOnce(&mut NodeHealth) -> T) -> T {
        access(self.nodes().entry(node.host_id).or_default())
    }

    pub(super) fn forget_former_members(&self, cluster: &ClusterState) {
        self.nodes().retain(|host, _| cluster.get_node_by_host_id(*host).is_some());
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeMap<Uuid, NodeHealth>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How suitable a node is as a coordinator, from best to worst.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    #[default]
    Sound,
    /// The node responds, but has stalled recently.
    Avoided,
    Stalled,
}

/// What a request does while it has no response.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    Wait(Duration),
    Probe,
    Leave,
}

#[derive(Debug, Default)]
pub(super) struct NodeHealth {
    pub(super) standing: Standing,
    pub(super) last_response: Option<Instant>,
    /// An exponentially weighted moving average.
    round_trip: Option<Duration>,
    /// The number of responses that would pay for the recent probes.
    debt: u32,
    pub(super) has_prober: bool,
}

impl NodeHealth {
    /// Returns the time after which a response is late.
    pub(super) fn limit(&self) -> Duration {
        self.round_trip.map_or(LATE_UNMEASURED, |time| (time * LATE_FACTOR).max(LATE_MIN))
    }

    /// Records the response to a request of the application.
    pub(super) fn record_response(&mut self, took: Duration, now: Instant) {
        // Neither a stall nor one slow statement may hide the next stall.
        let sample = took.min(self.limit());
        if self.standing == Standing::Sound || self.round_trip.is_none() {
            self.round_trip = Some(self.round_trip.map_or(sample, |mean| (mean * 7 + sample) / 8));
        }
        self.debt = self.debt.saturating_sub(1);
        self.record_activity(now);
    }

    pub(super) fn record_activity(&mut self, now: Instant) {
        self.last_response = Some(now);
        self.standing = self.standing.min(Standing::Avoided);
    }

    /// Decides for a request that was sent at `sent`. A node that responds to other requests needs
    /// no probe.
    pub(super) fn next_step(&mut self, sent: Instant, now: Instant, may_scan: bool) -> NextStep {
        let silence = now.saturating_duration_since(self.last_response.unwrap_or(sent).max(sent));
        if self.standing == Standing::Stalled {
            if may_scan && silence < LATE_SCAN {
                return NextStep::Wait(LATE_SCAN.saturating_sub(silence));
            }
            return NextStep::Leave;
        }
        let doublings = (self.debt / PROBE_COST).saturating_sub(FREE_PROBES);
        let patience = (self.limit() * (1 << doublings)).min(PROBE_INTERVAL).max(self.limit());
        if silence < patience || self.has_prober {
            return NextStep::Wait(patience.saturating_sub(silence));
        }
        self.has_prober = true;
        NextStep::Probe
    }

    pub(super) fn charge_probe(&mut self) {
        if self.standing == Standing::Sound {
            self.debt = (self.debt + PROBE_COST).min(DEBT_MAX);
        }
    }

    /// Returns for how long to avoid the node after a stall of this length.
    pub(super) fn end_stall(&mut self, length: Duration) -> Duration {
        if length > self.limit() * AVOID_FACTOR {
            // The probes have found a fault, and not the noise of a busy machine.
            self.debt = 0;
        }
        (length * AVOID_FACTOR).min(AVOID_MAX)
    }

    pub(super) fn end_probing(&mut self) {
        self.has_prober = false;
        self.standing = Standing::Sound;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pace::now;

    const MS: Duration = Duration::from_millis(1);

    /// Counts the probes of a healthy node for 10 000 requests in sequence.
    fn count_probes(took_ms: impl Fn(u32) -> u32) -> u32 {
        let mut health = NodeHealth::default();
        let mut time = now();
        let mut probes = 0;
        for request in 0..10_000 {
            let sent = time;
            for _ in 0..took_ms(request) {
                time += MS;
                if health.next_step(sent, time, false) == NextStep::Probe {
                    probes += 1;
                    health.charge_probe();
                    health.record_activity(time);
                    health.end_probing();
                }
            }
            health.record_response(time - sent, time);
        }
        probes
    }

    #[test]
    fn distant_nodes_and_slow_statements_cause_few_probes() {
        assert_eq!(count_probes(|request| 100 + request % 50), 0);
        let probes = count_probes(|request| if request.is_multiple_of(10) { 300 } else { 1 });
        assert!((1..=50).contains(&probes), "{probes}");
    }

    #[test]
    fn a_node_is_probed_once_and_only_if_it_responds_to_nothing() {
        let sent = now();
        let mut health = NodeHealth::default();
        health.record_response(MS, sent + 15 * MS);
        assert_eq!(health.next_step(sent, sent + 30 * MS, false), NextStep::Wait(5 * MS));
        assert_eq!(health.next_step(sent, sent + 35 * MS, false), NextStep::Probe);
        assert_eq!(health.next_step(sent, sent + 36 * MS, false), NextStep::Wait(Duration::ZERO));
    }

    #[test]
    fn a_scan_stays_through_a_short_stall() {
        let sent = now();
        let mut health = NodeHealth { standing: Standing::Stalled, ..NodeHealth::default() };
        assert_eq!(health.next_step(sent, sent + 300 * MS, false), NextStep::Leave);
        assert_eq!(health.next_step(sent, sent + 300 * MS, true), NextStep::Wait(700 * MS));
        assert_eq!(health.next_step(sent, sent + LATE_SCAN, true), NextStep::Leave);
    }

    #[test]
    fn a_stall_has_a_bounded_penalty_and_does_not_raise_the_limit() {
        let mut health = NodeHealth::default();
        health.record_response(10 * MS, now());
        health.standing = Standing::Stalled;
        health.record_response(500 * MS, now());
        assert_eq!((health.standing, health.limit()), (Standing::Avoided, 40 * MS));
        assert_eq!(health.end_stall(500 * MS), 5_000 * MS);
        assert_eq!(health.end_stall(5_000 * MS), AVOID_MAX);
    }
}
