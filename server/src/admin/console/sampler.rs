//! Keeps the last hour of this node's activity in memory, as one sample per interval.
//!
//! All nodes sample when their wall clock reaches a multiple of the interval, so their samples cover
//! the same time. A sample has counts and histograms, because those can be added across nodes.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use ring::HostId;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::admin::status::AdminState;
use crate::clock::{Clock, cpu_time};
use crate::durations::{DurationsSnapshot, SparseDurations, micros};
use crate::front::{Operation, RequestOutcome};

/// The time that one sample covers.
pub(super) const INTERVAL_MS: u32 = 5_000;
/// The number of samples in an hour.
pub(super) const SAMPLES_MAX: u32 = 720;

/// What a node did in one interval, and its state at the end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sample {
    pub(super) counts: Counts,
    pub(super) read_latency: SparseDurations,
    pub(super) write_latency: SparseDurations,
    /// The hints that the node stores, or `None` if they could not be counted.
    pub(super) hints: Option<u64>,
    /// The size of the store, or `None` if it could not be read.
    pub(super) disk_bytes: Option<u64>,
    /// The number of members that the cluster had.
    pub(super) members: usize,
}

/// Counters of a node. Requests are counted by their coordinator only.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counts {
    /// Successful reads.
    pub(super) reads: u64,
    /// Successful writes.
    pub(super) writes: u64,
    pub(super) timeouts: u64,
    pub(super) unavailable: u64,
    pub(super) other_errors: u64,
    pub(super) cpu_us: u64,
}

/// The hints that a node stores for one other node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PendingHints {
    pub(super) target: HostId,
    pub(super) pending: u64,
    pub(super) is_stuck: bool,
}

/// This node's history.
pub(super) struct Sampler {
    state: AdminState,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    /// The samples with their end times, oldest first.
    samples: VecDeque<(Instant, Sample)>,
}

/// The counters and histograms since the node started.
#[derive(Default)]
struct Totals {
    counts: Counts,
    read_latency: DurationsSnapshot,
    write_latency: DurationsSnapshot,
}

impl Sampler {
    pub(super) fn new(state: AdminState) -> Self {
        Self { state, history: Mutex::default() }
    }

    /// Returns the samples up to this age, oldest first, each with its age in milliseconds.
    pub(super) fn samples(&self, age_max_ms: u32) -> Vec<(u32, Sample)> {
        let (now, history) = (self.state.clock.now(), self.history.lock());
        let recent = history.samples.iter().filter_map(|(end, sample)| {
            let age_ms = u32::try_from(now.saturating_duration_since(*end).as_millis()).ok()?;
            (age_ms <= age_max_ms).then(|| (age_ms, sample.clone()))
        });
        recent.collect()
    }

    /// Returns the hints that the node stores now.
    pub(super) fn hints(&self) -> Vec<PendingHints> {
        let pending = |it: &plan::HintStats| PendingHints {
            target: it.host,
            pending: it.pending,
            is_stuck: it.is_stuck,
        };
        self.state.front.views().hints().iter().map(pending).collect()
    }

    /// Takes the samples. Never returns.
    pub(super) async fn run(&self) {
        let mut before = Totals::default();
        before.counts.cpu_us = cpu_us();
        loop {
            sleep(until_next_sample(self.state.clock.as_ref())).await;
            let (end, totals) = (self.state.clock.now(), self.totals());
            let sample = Sample {
                counts: totals.counts.combine(before.counts, u64::saturating_sub),
                read_latency: totals.read_latency.since(&before.read_latency).sparse(),
                write_latency: totals.write_latency.since(&before.write_latency).sparse(),
                hints: Some(self.hints().iter().map(|it| it.pending).sum()),
                disk_bytes: self
                    .state
                    .engine
                    .maintenance()
                    .space()
                    .ok()
                    .map(|space| space.used_bytes),
                members: self.state.cluster.snapshot().map_or(1, |it| it.value.members.len()),
            };
            before = totals;
            self.history.lock().push(end, sample);
        }
    }

    fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        let counts = &mut totals.counts;
        counts.cpu_us = cpu_us();
        for (series, durations) in self.state.front.counters().requests_for_rows.series() {
            let is_write = series.operation == Operation::Write;
            *match series.ending {
                RequestOutcome::Ok if is_write => &mut counts.writes,
                RequestOutcome::Ok => &mut counts.reads,
                RequestOutcome::Timeout => &mut counts.timeouts,
                RequestOutcome::Unavailable => &mut counts.unavailable,
                _ => &mut counts.other_errors,
            } += durations.count();
            // Refused requests return at once, and would make an outage look fast.
            if matches!(series.ending, RequestOutcome::Ok | RequestOutcome::Timeout) {
                let latency =
                    if is_write { &mut totals.write_latency } else { &mut totals.read_latency };
                *latency = latency.and(&durations);
            }
        }
        totals
    }
}

impl History {
    fn push(&mut self, end: Instant, sample: Sample) {
        if self.samples.len() >= SAMPLES_MAX as usize {
            self.samples.pop_front();
        }
        self.samples.push_back((end, sample));
    }
}

impl Counts {
    /// Applies `operation` to each pair of counters.
    pub(super) fn combine(self, other: Self, operation: fn(u64, u64) -> u64) -> Self {
        Self {
            reads: operation(self.reads, other.reads),
            writes: operation(self.writes, other.writes),
            timeouts: operation(self.timeouts, other.timeouts),
            unavailable: operation(self.unavailable, other.unavailable),
            other_errors: operation(self.other_errors, other.other_errors),
            cpu_us: operation(self.cpu_us, other.cpu_us),
        }
    }
}

/// Returns the time until the next multiple of the interval. A multiple that is nearer than a fifth
/// of the interval is skipped, because a timer may fire just before the wall clock reaches it.
pub(super) fn until_next_sample(clock: &dyn Clock) -> Duration {
    let interval_us = i64::from(INTERVAL_MS) * 1_000;
    let left_us = interval_us - clock.wall_us().rem_euclid(interval_us);
    let left_us = if left_us < interval_us / 5 { left_us + interval_us } else { left_us };
    Duration::from_micros(left_us.unsigned_abs())
}

fn cpu_us() -> u64 {
    micros(cpu_time())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;

    #[test]
    fn the_history_keeps_the_latest_hour() {
        let mut history = History::default();
        for members in 0..1_000 {
            history.push(SystemClock.now(), Sample { members, ..Sample::default() });
        }
        assert!(history.samples.iter().map(|(_, sample)| sample.members).eq(280..1_000));
        assert_eq!(SAMPLES_MAX * INTERVAL_MS, 3_600_000);
    }
}
