//! Anti-entropy: replicas continuously compare Merkle trees and merge the rows that differ.
//!
//! The protocol is in [`repair::exchange`], and the trees come from
//! [`replica::repair::digests`](crate::replica::Digests). Of each pair of nodes, the one with the lower
//! host id starts the session, so that the work is not done twice. Either node may start an urgent
//! repair.
//!
//! ```text
//! every interval   compare all tables with each live peer, and repair those that differ;
//!                  only every ten minutes while ring partitions are moving
//! urgent           repair the given ring partitions with the given host first
//! on request       `starling repair`: compare everything, read from disk on both sides
//! fenced           pull everything, send nothing
//! ```
//!
//! Invariant: only replicas of a ring partition take part in its repair, and only for the current
//! table epoch. Rows are always merged, as [`Replica::apply`] does for any write.
//!
//! Client requests never wait for anti-entropy. It runs on its own threads, and row transfers are
//! rate-limited.

mod answer;
mod budget;
mod fenced;
mod history;
mod moved;
mod roots;
mod round;
mod session;
mod shared_ranges;
mod summary;
mod suspect_ranges;
mod urgent;
mod verified;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use repair::exchange::Mode;
use ring::HostId;
use schema::{EpochState, Snapshot, TableId};
use tokio::time::Instant;

use self::budget::Budget;
use self::fenced::RecoveryProgress;
use self::history::RepairHistory;
use self::moved::STREAMING_AGE_MAX;
use self::round::Rounds;
use self::session::{SessionFailure, SessionOutcome};
use self::shared_ranges::{SharedRanges, held, shares, shares_with};
use self::summary::Scope;
use self::verified::VerifiedRounds;
use crate::clock::{Clock, Random};
use crate::cluster::Cluster;
use crate::faults::Faults;
use crate::peer::{Pool, Refusal};
use crate::register::MetadataCache;
use crate::replica::{Digests, Fence, Replica};
use crate::serial::Serial;
use crate::upkeep::scrub::Scrub;

pub use answer::RepairRequestHeader;
pub use history::PeerRepairStatus;
pub use moved::CopyOutcome;
pub use roots::{PeerHistory, TableRoots};
pub use round::{PeerRound, Round, RoundRefusal, RoundRequest};
pub use urgent::UrgentRepairs;

/// The maximum number of ring partitions in one repair session.
const PARTITIONS_TOGETHER: usize = 64;

/// After a round, the node sleeps for this multiple of the time that it spent reading, up to
/// `REST_MAX`.
const RESTS: u32 = 50;
const REST_MAX: Duration = Duration::from_mins(10);

/// The delay between a fenced node's recovery attempts, and between checks of whether ring
/// partitions are still moving.
const FETCH_PAUSE: Duration = Duration::from_millis(250);

/// Anti-entropy settings.
#[derive(Debug, Clone)]
pub struct AntiEntropyOptions {
    /// The time between two rounds.
    pub interval: Duration,
    /// The maximum number of concurrent sessions that this node starts.
    pub concurrency: usize,
    /// The rate limit for repaired rows, both directions combined.
    pub bytes_per_second: u64,
    /// The rate limit for streaming ring partitions to or from this node.
    pub moves_bytes_per_second: u64,
    /// Requests older than this are rejected.
    pub age_max: Duration,
    /// The timeout of one request. The peer may have to scan several ring partitions first.
    pub answer_wait: Duration,
    /// Injected faults.
    pub faults: Faults,
}

/// The components that anti-entropy depends on.
pub struct AntiEntropyParts {
    /// Liveness and ring ownership.
    pub cluster: Arc<Cluster>,
    /// Fetches newer metadata when a peer reports some.
    pub metadata_cache: Arc<MetadataCache>,
    /// Connections to other nodes.
    pub pool: Arc<Pool>,
    /// The local replica.
    pub replica: Arc<Replica>,
    /// The Merkle trees of the local replica.
    pub digests: Arc<Digests>,
    /// Raised while the local replica may lack acknowledged writes.
    pub fence: Arc<Fence>,
    /// Verifies the table files on disk.
    pub scrub: Arc<Scrub>,
    /// Recovers the Paxos state of a fenced store. Only tests of repair itself leave it out.
    pub serial: Option<Arc<Serial>>,
    /// The clock for ages and deadlines.
    pub clock: Arc<dyn Clock>,
    /// The source of jitter.
    pub random: Random,
    /// The settings.
    pub options: AntiEntropyOptions,
}

/// The anti-entropy service of one node.
pub struct AntiEntropy {
    cluster: Arc<Cluster>,
    metadata_cache: Arc<MetadataCache>,
    pool: Arc<Pool>,
    replica: Arc<Replica>,
    digests: Arc<Digests>,
    fence: Arc<Fence>,
    scrub: Arc<Scrub>,
    serial: Option<Arc<Serial>>,
    clock: Arc<dyn Clock>,
    begun: Instant,
    random: Random,
    options: AntiEntropyOptions,
    budget: Budget,
    /// The rate limiter for streaming and for the recovery of a fenced store.
    moves_budget: Budget,
    urgent: UrgentRepairs,
    history: RepairHistory,
    verified: VerifiedRounds,
    rounds: Rounds,
    counters: AntiEntropyCounters,
    /// Held for the duration of a round, so that background and requested rounds never overlap.
    lane: tokio::sync::Mutex<()>,
}

/// Anti-entropy counters, for metrics.
#[derive(Debug, Default)]
pub struct AntiEntropyCounters {
    /// Background rounds completed.
    pub rounds: AtomicU64,
    /// Sessions started by this node.
    pub exchanges: AtomicU64,
    /// Sessions that failed.
    pub failures: AtomicU64,
    /// Rows that were found to differ.
    pub differences: AtomicU64,
    /// Rows received.
    pub rows_received: AtomicU64,
    /// Rows sent.
    pub rows_sent: AtomicU64,
    /// Response bytes received, including rows.
    pub bytes_received: AtomicU64,
    /// Request bytes sent, including rows.
    pub bytes_sent: AtomicU64,
}

impl std::fmt::Debug for AntiEntropy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AntiEntropy").field("options", &self.options).finish_non_exhaustive()
    }
}

impl AntiEntropy {
    /// Creates the service and loads the repair history. [`Self::run`] starts the work.
    pub fn new(parts: AntiEntropyParts) -> Self {
        let AntiEntropyParts {
            cluster,
            metadata_cache,
            pool,
            replica,
            digests,
            fence,
            scrub,
            serial,
            clock,
            random,
            options,
        } = parts;
        let budget = Budget::new(Arc::clone(&clock), options.bytes_per_second);
        let moves_budget = Budget::new(Arc::clone(&clock), options.moves_bytes_per_second);
        let history =
            RepairHistory::load(replica.engine().as_ref(), replica.store_identity().store);
        Self {
            history,
            cluster,
            metadata_cache,
            pool,
            replica,
            digests,
            fence,
            scrub,
            serial,
            begun: clock.now(),
            clock,
            random,
            options,
            budget,
            moves_budget,
            urgent: UrgentRepairs::default(),
            verified: VerifiedRounds::default(),
            rounds: Rounds::default(),
            counters: AntiEntropyCounters::default(),
            lane: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the queue of ring partitions to repair first.
    pub fn urgent(&self) -> &UrgentRepairs {
        &self.urgent
    }

    /// Returns this node's fence.
    pub fn fence(&self) -> &Arc<Fence> {
        &self.fence
    }

    /// Returns the counters.
    pub fn counters(&self) -> &AntiEntropyCounters {
        &self.counters
    }

    /// Returns the number of local rows that are known to be unreadable.
    pub fn unreadable(&self) -> u64 {
        self.digests.unreadable()
    }

    /// Returns the repair status for each table and peer, without the time of each ring partition.
    pub fn exchanges(&self) -> Vec<PeerRepairStatus> {
        self.statuses(false)
    }

    /// Like [`Self::exchanges`], but with the time of each ring partition.
    pub fn exchanges_by_partition(&self) -> Vec<PeerRepairStatus> {
        self.statuses(true)
    }

    fn statuses(&self, by_partition: bool) -> Vec<PeerRepairStatus> {
        let Some(snapshot) = self.cluster.snapshot() else { return Vec::new() };
        let (store, shares) =
            (self.replica.store_identity().store, shares(&snapshot, self.cluster.me()));
        self.history.show(store, &shares, self.clock.wall_us(), by_partition)
    }

    /// Returns the Merkle root of each local ring partition, by table and partition number.
    pub async fn roots(&self) -> BTreeMap<String, BTreeMap<u16, String>> {
        let Some(snapshot) = self.cluster.snapshot() else { return BTreeMap::new() };
        let partitions = snapshot.ring.partitions();
        let mut roots = BTreeMap::new();
        for (table_epoch, table, held) in held(&snapshot, self.cluster.me()) {
            let of_table: &mut BTreeMap<_, _> = roots.entry(table).or_default();
            for partition in held {
                let (number, tokens) = (partition.number(), partitions.tokens_of(partition));
                let held = self.digests.of(table_epoch, number, &tokens, STREAMING_AGE_MAX).await;
                of_table.insert(number, held.tree.root().to_string());
            }
        }
        roots
    }

    /// Runs until the task is dropped.
    pub async fn run(&self) {
        tokio::join!(self.run_background(), self.run_rounds());
    }

    async fn run_background(&self) {
        let mut fetched = RecoveryProgress::default();
        let mut liveness = self.cluster.watch_liveness();
        let mut store_identity = self.replica.watch_store_identity();
        let mut last_round = self.clock.now();
        let mut next_round = last_round + self.pause();
        loop {
            if !self.fence.is_exchanged() {
                if !self.fetch(&mut fetched).await {
                    self.wait_to_fetch().await;
                }
                continue;
            }
            tokio::select! {
                biased;
                // The store id may have changed, so check the fence again.
                Ok(()) = store_identity.changed() => continue,
                () = self.urgent.is_wanted() => {}
                Ok(()) = liveness.changed() => {
                    if !self.replica.missed_unhinted().is_any_of(&self.cluster.alive()) {
                        continue;
                    }
                }
                () = tokio::time::sleep_until(next_round) => {
                    let now = self.clock.now();
                    if now < last_round + REST_MAX && self.should_yield_to_streaming() {
                        next_round = now + FETCH_PAUSE;
                        continue;
                    }
                }
            }
            self.forget_ended();
            let _lane = self.lane.lock().await;
            let before = self.digests.worked();
            if !self.fence.is_up() {
                self.round().await;
            }
            // On a busy table, every round sees in-flight writes and rescans their buckets.
            let rest = (self.digests.worked().saturating_sub(before) * RESTS).min(REST_MAX);
            last_round = self.clock.now();
            next_round = last_round + self.pause().max(rest);
        }
    }

    /// Returns whether to postpone a round in favor of streaming, which uses the same disks. That
    /// is the case if ring partitions are moving, all members are live, and no node is known to
    /// have missed writes.
    fn should_yield_to_streaming(&self) -> bool {
        let (Some(snapshot), alive) = (self.cluster.snapshot(), self.cluster.alive()) else {
            return false;
        };
        snapshot.value.layouts.len() > 1
            && snapshot.value.members.iter().all(|member| alive.contains(&member.host))
            && self.urgent.waiting() == 0
            && !self.replica.missed_unhinted().is_any_of(&alive)
    }

    /// Returns 0.5 to 1.5 times the interval, so that nodes do not run in lockstep.
    fn pause(&self) -> Duration {
        self.options.interval / 2 + self.random.up_to(self.options.interval)
    }

    async fn wait_to_fetch(&self) {
        let mut epochs = self.cluster.watch_epoch();
        // A metadata change and a timeout both lead to another attempt.
        let _ = tokio::time::timeout(FETCH_PAUSE, epochs.changed()).await;
    }

    /// Runs the urgent repairs, then all sessions that this node is responsible for starting.
    async fn round(&self) {
        let start = self.begin_verifying();
        let Some(snapshot) = self.cluster.snapshot() else { return };
        let (me, alive) = (self.cluster.me(), self.cluster.alive());
        for host in self.replica.missed_unhinted().take(&alive) {
            self.urgent.want(host, snapshot.ring.partitions().iter());
        }
        for (peer, wanted) in self.urgent.take(&alive) {
            let Some(shares) = self.shares_to_repair(&snapshot, peer).await else {
                self.urgent.put_back(peer, &Vec::from_iter(wanted));
                continue;
            };
            for share in shares {
                let numbers = share.partitions.iter().copied();
                let share = share.of(numbers.filter(|number| wanted.contains(number)).collect());
                for part in share.parts(PARTITIONS_TOGETHER) {
                    if !self.exchange(&part).await {
                        self.urgent.put_back(part.peer, &part.partitions);
                    }
                }
            }
        }
        let peers: Vec<_> = alive.iter().copied().filter(|peer| me < *peer).collect();
        let differing =
            stream::iter(peers.clone()).map(|peer| self.shares_to_repair(&snapshot, peer));
        let differing: Vec<_> = differing.buffered(self.options.concurrency.max(1)).collect().await;
        let mut differing: Vec<_> = differing.into_iter().flatten().flatten().collect();
        // The sessions of one table run side by side, so that they share the scans of its rows.
        differing.sort_by_key(|share| share.table_epoch);
        let parts: Vec<_> = differing.iter().flat_map(|it| it.parts(PARTITIONS_TOGETHER)).collect();
        let exchanges = stream::iter(parts).map(async |part| self.exchange(&part).await);
        exchanges
            .buffer_unordered(self.options.concurrency.max(1))
            .for_each(|_| std::future::ready(()))
            .await;
        self.finish_verifying(start, &snapshot, &peers);
        self.keep_times(&shares(&snapshot, me)).await;
        self.counters.rounds.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    }

    /// Compares all tables with `peer` at once, and records the equal ones as repaired. Returns the
    /// others, or `None` if the peer is fenced and would refuse every session.
    async fn shares_to_repair(
        &self,
        snapshot: &Snapshot,
        peer: HostId,
    ) -> Option<Vec<SharedRanges>> {
        let shares = shares_with(snapshot, self.cluster.me(), peer);
        let begun_us = self.clock.wall_us();
        let equal = match self.equal_tables(snapshot, peer, &Scope::Shared, &shares).await {
            Ok(equal) => equal,
            Err(failure @ SessionFailure::Refused(Refusal::Fenced)) => {
                for share in &shares {
                    self.history.note(share, begun_us, 0, Some(failure.to_string()));
                }
                self.verified.note_failed(peer);
                return None;
            }
            Err(_) => return Some(shares),
        };
        let (equal, differing): (Vec<_>, Vec<_>) =
            shares.into_iter().partition(|share| equal.contains(&share.table_epoch.table));
        self.history.note_equal_tables(&equal, begun_us);
        Some(differing)
    }

    /// Persists the last repair times of `shares` if they have advanced far enough.
    async fn keep_times(&self, shares: &[SharedRanges]) {
        let store = self.replica.store_identity().store;
        let news = self.history.news(store, shares, self.age_max_us() / 16);
        if news.is_empty() {
            return;
        }
        match self.replica.note_exchange_times(news.clone()).await {
            Ok(()) => self.history.keep(store, news),
            Err(error) => tracing::debug!(%error, "could not save repair times, will retry"),
        }
    }

    /// Runs one repair session and returns whether it completed.
    async fn exchange(&self, share: &SharedRanges) -> bool {
        let outcome = self.run_session(share, Mode::Repair, Duration::MAX).await;
        self.note(share, &outcome);
        outcome.failure.is_none()
    }

    /// Logs the outcome of a session and records it in the history.
    fn note(&self, share: &SharedRanges, outcome: &SessionOutcome) {
        let failure = outcome.failure.as_ref();
        let (table, peer) = (&share.table, share.peer);
        match failure {
            Some(failure) if !failure.is_expected() => {
                tracing::warn!(
                    %table, %peer, %failure,
                    "repair with a peer is incomplete, will retry"
                );
            }
            Some(failure) => {
                tracing::debug!(
                    %table, %peer, %failure,
                    "repair with a peer is incomplete, will retry"
                );
            }
            None if outcome.found.differences > 0 => {
                let found = outcome.found;
                tracing::info!(
                    %table, %peer, ?found,
                    "repaired rows that differed between two replicas"
                );
            }
            None => {}
        }
        self.verified.note_session(peer, outcome);
        let failure = failure.map(ToString::to_string);
        self.history.note(share, self.clock.wall_us(), outcome.found.differences, failure);
        self.history.note_repaired(share, outcome.found.pulled + outcome.found.pushed);
    }

    /// Drops the digests and history of table epochs that have ended.
    fn forget_ended(&self) {
        let Some(snapshot) = self.cluster.snapshot() else { return };
        let is_kept = |table_epoch: schema::TableEpoch| {
            snapshot.epoch_state(TableId(table_epoch.table), table_epoch.epoch) != EpochState::Ended
        };
        self.digests.retain(is_kept);
        self.history.retain(is_kept);
    }
}

#[cfg(test)]
mod tests;
