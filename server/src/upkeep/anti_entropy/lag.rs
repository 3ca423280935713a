//! Tracks the live peers with which no round has been complete for a while, and reports them.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use parking_lot::Mutex;
use repair::compare::Span;
use ring::HostId;
use schema::{KeyRange, Snapshot};
use tokio::time::{Instant, sleep, sleep_until};

use super::AntiEntropy;
use super::spans::partitions_of;
use crate::store::engine::Family;

/// Anti-entropy is behind if its rounds have been incomplete for this time.
const BEHIND: Duration = Duration::from_secs(30);

/// How often a round that has become this long records its progress.
const PROGRESS_PAUSE: Duration = Duration::from_secs(5);

/// The time between two log lines about the same peer.
const LOG_PAUSE: Duration = Duration::from_mins(5);

/// The peers whose last round was incomplete, or whose current round takes long.
#[derive(Debug, Default)]
pub(super) struct Lags(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    peers: BTreeMap<HostId, Lag>,
    /// The peers that have had a round since the rounds were last counted.
    counted: BTreeSet<HostId>,
}

#[derive(Debug)]
struct Lag {
    since: Instant,
    /// The size on disk of the rows that await a comparison, and their ring partitions.
    bytes: u64,
    partitions: usize,
    /// The recent writes that the peer has not been asked about.
    writes: u64,
    failure: Option<String>,
    logged_at: Option<Instant>,
}

/// How far anti-entropy is behind, over all live peers.
#[derive(Debug, Default)]
pub struct RepairLag {
    /// The longest time for which the rounds with a peer have been incomplete.
    pub behind: Duration,
    /// The size on disk of the rows that await a comparison, counted once per peer.
    pub bytes: u64,
    /// Their ring partitions, counted once per peer.
    pub partitions: usize,
}

impl Lags {
    pub(super) fn forget(&self, peer: HostId) {
        self.0.lock().peers.remove(&peer);
    }

    /// Why the last round with a peer failed.
    pub(super) fn failure_of(&self, peer: HostId) -> Option<String> {
        self.0.lock().peers.get(&peer)?.failure.clone()
    }
}

impl Lag {
    fn describe(&self, name: &str, now: Instant) -> String {
        let seconds = Duration::from_secs(now.saturating_duration_since(self.since).as_secs());
        let time = humantime::format_duration(seconds);
        let mib = self.bytes.div_ceil(1 << 20);
        let left = match self.partitions {
            0 => format!("{} recent writes remain to be verified", self.writes),
            count => format!("{mib} MiB in {count} ring partitions remain to be compared"),
        };
        let failure = self.failure.as_ref().map(|it| format!("; the last round failed: {it}"));
        let failure = failure.unwrap_or_default();
        format!("anti-entropy with {name} has been incomplete for {time}: {left}{failure}")
    }
}

impl AntiEntropy {
    /// Returns how far anti-entropy is behind.
    pub fn lag(&self) -> RepairLag {
        let now = self.node.clock.now();
        let mut all = RepairLag::default();
        for lag in self.lags.0.lock().peers.values() {
            all.behind = all.behind.max(now.saturating_duration_since(lag.since));
            all.bytes += lag.bytes;
            all.partitions += lag.partitions;
        }
        all
    }

    /// Describes each live peer with which anti-entropy is behind, for an operator.
    pub fn problems(&self, snapshot: &Snapshot) -> Vec<String> {
        let now = self.node.clock.now();
        let alive = self.node.cluster.alive();
        let state = self.lags.0.lock();
        let behind = state
            .peers
            .iter()
            .filter(|(peer, lag)| alive.contains(peer) && now >= lag.since + BEHIND);
        behind.map(|(peer, lag)| lag.describe(&snapshot.node_name(*peer), now)).collect()
    }

    /// Records the progress of a round that takes long, for example after an outage of the peer.
    pub(super) async fn note_long_round(
        &self,
        snapshot: &Snapshot,
        peer: HostId,
        begun: Instant,
        spans: &[Span],
    ) -> Infallible {
        sleep_until(begun + BEHIND).await;
        loop {
            let open = self.to_compare(snapshot, peer, spans);
            self.note_lag(snapshot, peer, Some((begun, &open)), self.lags.failure_of(peer));
            sleep(PROGRESS_PAUSE).await;
        }
    }

    /// Records the state of a round. `behind` has its start and the untrusted spans, unless it has
    /// ended complete.
    pub(super) fn note_lag(
        &self,
        snapshot: &Snapshot,
        peer: HostId,
        behind: Option<(Instant, &[Span])>,
        failure: Option<String>,
    ) {
        let before = self.lags.0.lock().peers.get(&peer).map(|lag| (lag.since, lag.logged_at));
        let now = self.node.clock.now();
        let name = snapshot.node_name(peer);
        let Some((begun, spans)) = behind else {
            if before.is_some_and(|(_, logged_at)| logged_at.is_some()) {
                tracing::info!(peer = name, "anti-entropy has caught up");
            }
            return self.lags.forget(peer);
        };
        let (since, logged_at) = before.unwrap_or((begun, None));
        let partitions = spans.iter().flat_map(|span| partitions_of(snapshot, span));
        let mut lag = Lag {
            since,
            bytes: self.bytes_of(spans),
            partitions: partitions.collect::<BTreeSet<_>>().len(),
            writes: self.journal(|journal| journal.count_unverified(peer)),
            failure,
            logged_at,
        };
        if now >= logged_at.map_or(since + BEHIND, |at| at + LOG_PAUSE) {
            tracing::warn!(problem = lag.describe(&name, now), "anti-entropy is behind");
            lag.logged_at = Some(now);
        }
        self.lags.0.lock().peers.insert(peer, lag);
    }

    /// The approximate size on disk of the local rows in `spans`.
    pub(super) fn bytes_of<'a>(&self, spans: impl IntoIterator<Item = &'a Span>) -> u64 {
        let ranges =
            spans.into_iter().map(|it| KeyRange::between(it.start.clone(), it.end.clone()));
        ranges
            .map(|range| self.node.replica.engine().maintenance().bytes_of(Family::Rows, &range))
            .sum()
    }

    /// Counts a round once every live peer has had one. `None` stands for a node without peers.
    pub(super) fn count_round(&self, peer: Option<HostId>) {
        let alive = self.node.cluster.alive();
        let mut awaited = alive.iter().filter(|it| self.has_rounds_with(**it));
        let counted = &mut self.lags.0.lock().counted;
        counted.extend(peer);
        if awaited.all(|it| counted.contains(it)) {
            counted.clear();
            self.counters.rounds.increment();
        }
    }
}
