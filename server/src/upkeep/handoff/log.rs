//! Logs the start and the end of each hinted handoff, and records its outcome as an event.
//!
//! A handoff to a target lasts from the first delivery attempt until no hints for it are left.
//!
//! Invariant: a handoff logs at most three lines, and at most [`LOGGED_MAX`] handoffs per target are
//! logged in one [`WINDOW`]. An overloaded replica can cause a short handoff every second.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use ring::HostId;
use schema::Snapshot;
use tokio::time::Instant;

use crate::cluster::EventKind;
use crate::upkeep::JobContext;

const LOGGED_MAX: u32 = 10;
const WINDOW: Duration = Duration::from_mins(10);

/// The state of the log, by target.
pub(super) struct HandOffLog {
    node: JobContext,
    targets: Mutex<BTreeMap<HostId, TargetLog>>,
}

#[derive(Debug)]
struct TargetLog {
    window_start: Instant,
    /// The number of handoffs that have started in the window.
    started: u32,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    /// The target's address, or its host id if it is no longer a member.
    name: String,
    is_logged: bool,
    was_interrupted: bool,
    start: Instant,
    last_batch: Instant,
    hints: usize,
    bytes: usize,
}

impl HandOffLog {
    pub(super) fn new(node: JobContext) -> Self {
        Self { node, targets: Mutex::default() }
    }

    /// Records a delivery attempt, which starts a handoff unless one is running.
    pub(super) fn begin(&self, snapshot: &Snapshot, host: HostId, now: Instant) {
        let mut targets = self.targets.lock();
        let new = TargetLog { window_start: now, started: 0, running: None };
        let target = targets.entry(host).or_insert(new);
        if target.running.is_some() {
            return;
        }
        let member = snapshot.member(host);
        let name = member.map_or_else(|| host.to_string(), |it| it.internode.to_string());
        let is_logged = target.admit(now);
        if is_logged {
            tracing::info!(to = %name, "hinted handoff started");
        } else if target.started == LOGGED_MAX + 1 {
            tracing::info!(to = %name, "hinted handoffs are frequent: the next ones are not logged");
        }
        target.running = Some(Running {
            name,
            is_logged,
            was_interrupted: false,
            start: now,
            last_batch: now,
            hints: 0,
            bytes: 0,
        });
    }

    /// Records a batch that has delivered `hints`, with `bytes` of rows.
    pub(super) fn note(&self, host: HostId, hints: usize, bytes: usize, now: Instant) {
        if let Some(running) = self.targets.lock().get_mut(&host).and_then(|it| it.running.as_mut())
        {
            running.hints += hints;
            running.bytes += bytes;
            running.last_batch = now;
        }
    }

    /// Records a batch that the target did not accept.
    pub(super) fn interrupt(&self, host: HostId) {
        if let Some(running) = self.targets.lock().get_mut(&host).and_then(|it| it.running.as_mut())
            && !std::mem::replace(&mut running.was_interrupted, true)
            && running.is_logged
        {
            let Running { name, hints, .. } = &*running;
            tracing::info!(to = %name, hints, "hinted handoff was interrupted, will retry");
            self.note_event(name, "stopped receiving hints");
        }
    }

    /// Ends the handoffs to all hosts except those that have `pending` hints.
    pub(super) fn finish_except(&self, pending: &[HostId], now: Instant) {
        self.targets.lock().retain(|host, target| {
            let finished = target.running.take_if(|_| !pending.contains(host));
            if let Some(running) = finished.filter(|running| running.is_logged) {
                let Running { name, hints, bytes, start, last_batch, .. } = running;
                let took_ms = last_batch.saturating_duration_since(start).as_millis();
                tracing::info!(to = %name, hints, bytes, took_ms, "hinted handoff finished");
                let plural = if hints == 1 { "" } else { "s" };
                self.note_event(&name, &format!("received {hints} hint{plural}"));
            }
            target.running.is_some() || now < target.window_start + WINDOW
        });
    }

    /// Records an event about a target. The description ends with this node as the sender.
    fn note_event(&self, target: &str, description: &str) {
        let snapshot = self.node.cluster.snapshot();
        let Some(me) = snapshot.as_ref().and_then(|it| it.member(self.node.cluster.me())) else {
            return;
        };
        let text = (target.to_owned(), format!("{description} from {}", me.internode));
        self.node.cluster.note_event(self.node.clock.wall_us(), EventKind::Handoff, text, None);
    }
}

impl TargetLog {
    /// Counts a new handoff, and returns whether to log it.
    fn admit(&mut self, now: Instant) -> bool {
        if now >= self.window_start + WINDOW {
            (self.window_start, self.started) = (now, 0);
        }
        self.started += 1;
        self.started <= LOGGED_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test needs a start time")]
    fn a_handoff_every_second_is_logged_only_a_few_times_per_window() {
        let start = Instant::now();
        let mut target = TargetLog { window_start: start, started: 0, running: None };
        let logged = (0..1_200).filter(|at| target.admit(start + Duration::from_secs(*at)));
        assert!(logged.eq((0..10).chain(600..610)));
    }
}
