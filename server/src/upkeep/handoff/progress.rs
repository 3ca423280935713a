//! Hinted handoff progress, for operators.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use ring::HostId;
use tokio::time::Instant;

/// Hinted handoff progress by target host.
#[derive(Debug, Default)]
pub struct HandOffProgress(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    targets: BTreeMap<HostId, TargetProgress>,
    delivered: u64,
    delivered_bytes: u64,
}

/// The progress of hinted handoff to one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TargetProgress {
    /// When the current or most recent delivery started.
    pub since: Instant,
    /// Hints delivered since then.
    pub delivered: u64,
    /// Bytes of rows delivered since then.
    pub bytes: u64,
    /// Whether the last batch failed.
    pub is_stuck: bool,
}

impl HandOffProgress {
    /// Returns the progress for each target host.
    pub fn targets(&self) -> BTreeMap<HostId, TargetProgress> {
        self.0.lock().targets.clone()
    }

    /// Returns the number of hints and of row bytes delivered since the node started.
    pub fn delivered(&self) -> (u64, u64) {
        let state = self.0.lock();
        (state.delivered, state.delivered_bytes)
    }

    /// Records the start of a delivery. Resets the host's progress if its last batch failed.
    pub(super) fn begin(&self, host: HostId, now: Instant) {
        let fresh = TargetProgress { since: now, delivered: 0, bytes: 0, is_stuck: false };
        let mut state = self.0.lock();
        let target = state.targets.entry(host).or_insert(fresh);
        if target.is_stuck {
            *target = fresh;
        }
    }

    pub(super) fn note(&self, host: HostId, hints: usize, bytes: usize, is_stuck: bool) {
        let mut state = self.0.lock();
        let Some(target) = state.targets.get_mut(&host) else { return };
        target.is_stuck = is_stuck;
        if !is_stuck {
            target.delivered += hints as u64;
            target.bytes += bytes as u64;
            state.delivered += hints as u64;
            state.delivered_bytes += bytes as u64;
        }
    }

    /// Drops the hosts that have no pending hints.
    pub(super) fn retain(&self, targets: &[HostId]) {
        self.0.lock().targets.retain(|host, _| targets.contains(host));
    }
}

impl TargetProgress {
    /// Estimates how long `pending` hints will take at the rate so far. Returns `None` until a hint
    /// has been delivered.
    pub fn time_left(&self, pending: u64, now: Instant) -> Option<Duration> {
        let elapsed = now.saturating_duration_since(self.since);
        let delivered = u32::try_from(self.delivered).ok().filter(|count| *count > 0)?;
        let pending = u32::try_from(pending).ok()?;
        (elapsed / delivered).checked_mul(pending)
    }
}
