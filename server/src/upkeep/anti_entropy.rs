//! Anti-entropy: replicas find the rows in which they differ, and merge them.
//!
//! ```text
//! every interval    verify the recent changes with each live peer, by hashes   peers, recent, trust
//! after an outage   the same, for the backlog in the journal on disk           recent, turns
//! without trust     compare stored rows with Merkle trees, in paced pieces     peers, pieces
//! daily pass        the same for all rows                                      pieces
//! starling repair   the same, at once and without pauses                       round
//! move              stream sorted files, then verify the changes since         moved, stream
//! fenced            pull everything, send nothing                              fenced
//! ```
//!
//! The rules are in [`repair::journal`] and [`repair::compare`].
//!
//! Invariant: only the nodes that keep a ring partition receive its rows, and only for the current
//! table epoch. Rows are always merged, as `Replica::apply` does for any write.
//!
//! Client requests never wait for anti-entropy. It runs on its own threads, and row transfers are
//! rate-limited.

mod answer;
mod empty;
mod erase;
mod fenced;
mod history;
mod kept_trees;
mod lag;
mod losses;
mod moved;
mod peers;
mod pieces;
mod read_ahead;
mod recent;
mod roots;
mod round;
mod session;
mod shared_ranges;
mod spans;
mod stored_trust;
mod stream;
mod suspect_ranges;
mod trust;
mod turns;
mod verified;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ring::HostId;
use schema::{EpochState, TableId};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::fenced::Recovery;
use self::history::RepairHistory;
use self::kept_trees::KeptTrees;
use self::lag::Lags;
use self::losses::Losses;
use self::recent::PeerLocks;
use self::round::Rounds;
use self::session::SessionOutcome;
use self::shared_ranges::{SharedRanges, held, shares};
use self::trust::Trust;
use self::turns::Turns;
use self::verified::VerifiedRounds;
use crate::counter::Counter;
use crate::pacer::Pacer;
use crate::register::MetadataCache;
use crate::replica::{Digests, Fence};
use crate::serial::Serial;
use crate::upkeep::JobContext;
use crate::upkeep::scrub::Scrub;

pub use history::PeerRepairStatus;
pub use lag::RepairLag;
pub use moved::{CopyOutcome, Streaming};
pub use roots::{PeerHistory, TableRoots};
pub use round::RoundRefusal;
pub use spans::span_of;

/// The delay between a fenced node's recovery attempts.
const FETCH_PAUSE: Duration = Duration::from_millis(250);

/// After an idle period, this much transfer time may be used in one burst.
const BURST: Duration = Duration::from_secs(1);

/// Anti-entropy settings.
#[derive(Debug, Clone)]
pub struct AntiEntropyOptions {
    /// The time between two rounds.
    pub interval: Duration,
    /// How long a round lets writes in flight arrive before it asks for them.
    pub settle: Duration,
    /// The maximum number of peers with which this node compares stored rows at a time.
    pub concurrency: usize,
    /// The disk space of the journal. `None` follows the size of the store.
    pub journal_bytes: Option<u64>,
    /// The memory for the hashes of recent changes, and for the rows of a streamed file.
    pub memory_bytes: usize,
    /// The rate limit for repaired rows, both directions combined.
    pub bytes_per_second: u64,
    /// The rate limit for streaming ring partitions to or from this node.
    pub moves_bytes_per_second: u64,
    /// Requests older than this are rejected.
    pub age_max: Duration,
    /// The timeout of one request.
    pub answer_wait: Duration,
}

/// The anti-entropy service of one node.
pub struct AntiEntropy {
    node: JobContext,
    metadata_cache: Arc<MetadataCache>,
    /// The Merkle trees of whole ring partitions.
    digests: Arc<Digests>,
    /// Raised while the local replica may lack acknowledged writes.
    fence: Arc<Fence>,
    losses: Losses,
    scrub: Arc<Scrub>,
    /// Recovers the Paxos state of a fenced store. Only tests of repair itself leave it out.
    serial: Option<Arc<Serial>>,
    begun: Instant,
    options: AntiEntropyOptions,
    pacer: Pacer,
    /// The rate limiter for streaming and for the recovery of a fenced store.
    moves_pacer: Pacer,
    /// The pacing of the background comparisons of stored rows, and their permits.
    comparing: Pacer,
    comparisons: Semaphore,
    trust: Trust,
    peer_locks: PeerLocks,
    turns: Turns,
    trees: KeptTrees,
    lags: Lags,
    history: RepairHistory,
    verified: VerifiedRounds,
    rounds: Rounds,
    counters: AntiEntropyCounters,
}

/// Anti-entropy counters, for metrics.
#[derive(Debug, Default)]
pub struct AntiEntropyCounters {
    /// Background rounds completed.
    pub rounds: Counter,
    /// Sessions started by this node.
    pub exchanges: Counter,
    /// Sessions that failed.
    pub failures: Counter,
    /// Rows that were found to differ.
    pub differences: Counter,
    /// Rows received.
    pub rows_received: Counter,
    /// Rows sent.
    pub rows_sent: Counter,
    /// Response bytes received, including rows.
    pub bytes_received: Counter,
    /// Request bytes sent, including rows.
    pub bytes_sent: Counter,
}

impl std::fmt::Debug for AntiEntropy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AntiEntropy").field("options", &self.options).finish_non_exhaustive()
    }
}

impl AntiEntropy {
    /// Creates the service and loads the repair history. [`Self::run`] starts the work.
    pub fn new(
        node: JobContext,
        metadata_cache: Arc<MetadataCache>,
        digests: Arc<Digests>,
        fence: Arc<Fence>,
        scrub: Arc<Scrub>,
        serial: Option<Arc<Serial>>,
        options: AntiEntropyOptions,
    ) -> Self {
        let JobContext { replica, clock, random, .. } = &node;
        let history =
            RepairHistory::load(replica.engine().as_ref(), replica.store_identity().store);
        Self {
            history,
            comparing: Pacer::one_in(peers::COMPARING_DIVISOR),
            comparisons: Semaphore::new(options.concurrency.max(1)),
            trust: Trust::new(&options, replica.commits().journal(), random.next_u64()),
            metadata_cache,
            digests,
            fence,
            losses: Losses::load(node.clone()),
            scrub,
            serial,
            begun: clock.now(),
            node,
            pacer: Pacer::new(options.bytes_per_second, BURST),
            moves_pacer: Pacer::new(options.moves_bytes_per_second, BURST),
            options,
            peer_locks: PeerLocks::default(),
            turns: Turns::default(),
            trees: KeptTrees::default(),
            lags: Lags::default(),
            verified: VerifiedRounds::default(),
            rounds: Rounds::default(),
            counters: AntiEntropyCounters::default(),
        }
    }

    /// Returns this node's fence.
    pub fn fence(&self) -> &Arc<Fence> {
        &self.fence
    }

    /// Withdraws this node's reports of lost writes that the operator has deleted. Returns whether
    /// any is left.
    pub fn check_loss_reports(&self) -> bool {
        self.losses.check()
    }

    /// Returns the counters.
    pub fn counters(&self) -> &AntiEntropyCounters {
        &self.counters
    }

    /// Returns the number of local rows that are known to be unreadable.
    pub fn unreadable(&self) -> u64 {
        self.node.replica.count_unreadable() as u64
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
        let Some(snapshot) = self.node.cluster.snapshot() else { return Vec::new() };
        let store = self.node.replica.store_identity().store;
        let shares = shares(&snapshot, self.node.cluster.me());
        self.show(store, &shares, by_partition)
    }

    fn show(
        &self,
        store: ring::StoreId,
        shares: &[SharedRanges],
        by_partition: bool,
    ) -> Vec<PeerRepairStatus> {
        let mut shown = self.history.show(store, shares, self.node.clock.wall_us(), by_partition);
        for (status, share) in shown.iter_mut().zip(shares) {
            status.failure = status.failure.take().or_else(|| self.lags.failure_of(share.peer));
        }
        shown
    }

    /// Returns the Merkle root of each local ring partition, by table and partition number.
    pub async fn roots(&self) -> BTreeMap<String, BTreeMap<u16, String>> {
        let Some(snapshot) = self.node.cluster.snapshot() else { return BTreeMap::new() };
        let partitions = snapshot.ring.partitions();
        let mut roots = BTreeMap::new();
        for (table_epoch, table, held) in held(&snapshot, self.node.cluster.me()) {
            let of_table: &mut BTreeMap<_, _> = roots.entry(table).or_default();
            for partition in held {
                let number = partition.number();
                let tokens = partitions.tokens_of(partition);
                let root = self.digests.of(table_epoch, number, &tokens).await;
                of_table.insert(number, root.to_string());
            }
        }
        roots
    }

    /// Runs until the task is dropped.
    pub async fn run(&self) {
        let background = self.run_background();
        let rounds = self.run_rounds();
        tokio::join!(
            self.keep_collecting(),
            self.keep_saving(),
            self.keep_verifying(),
            self.losses.keep_checking(),
            background,
            rounds
        );
    }

    /// Recovers a fenced store, and keeps the history.
    async fn run_background(&self) {
        let mut recovery = Recovery::new(self);
        let mut store_identity = self.node.replica.watch_store_identity();
        let mut next_round = self.node.clock.now() + self.pause();
        loop {
            if !self.fence.is_exchanged() {
                if !recovery.attempt().await {
                    self.wait_to_fetch().await;
                }
                continue;
            }
            tokio::select! {
                biased;
                // The store id may have changed, so check the fence again.
                Ok(()) = store_identity.changed() => continue,
                () = tokio::time::sleep_until(next_round) => {}
            }
            self.forget_ended();
            // A write, a read repair or a deletion may have replaced some.
            self.node.replica.unreadable_rows();
            if !self.fence.is_up() {
                self.keep_times().await;
                self.count_round(None);
            }
            next_round = self.node.clock.now() + self.pause();
        }
    }

    fn uptime(&self) -> Duration {
        self.node.clock.now().saturating_duration_since(self.begun)
    }

    /// Returns 0.5 to 1.5 times the interval, so that nodes do not run in lockstep.
    fn pause(&self) -> Duration {
        self.options.interval / 2 + self.node.random.up_to(self.options.interval)
    }

    async fn wait_to_fetch(&self) {
        let mut epochs = self.node.cluster.watch_epoch();
        // A metadata change and a timeout both lead to another attempt.
        let _ = tokio::time::timeout(FETCH_PAUSE, epochs.changed()).await;
    }

    /// Persists the last repair times if they have advanced far enough.
    async fn keep_times(&self) {
        let Some(snapshot) = self.node.cluster.snapshot() else { return };
        let store = self.node.replica.store_identity().store;
        let shares = &shares(&snapshot, self.node.cluster.me());
        let news = self.history.news(store, shares, self.age_max_us() / 16);
        if news.is_empty() {
            return;
        }
        match self.node.replica.note_exchange_times(news.clone()).await {
            Ok(()) => self.history.keep(store, news),
            Err(error) => tracing::debug!(%error, "could not save repair times, will retry"),
        }
    }

    /// Logs the outcome of a session that has compared `share`, and records it in the history.
    fn note(&self, share: &SharedRanges, outcome: &SessionOutcome) {
        self.log(share.peer, outcome);
        self.verified.note_session(share.peer, outcome);
        let failure = outcome.failure.as_ref().map(ToString::to_string);
        // With a time in the future, `recall` would report rows that are written later as purged.
        let wall_us = self.node.clock.wall_us();
        self.history.note(
            share,
            self.node.cluster.witnessed_us(wall_us).unwrap_or(wall_us),
            failure,
        );
    }

    fn log(&self, peer: HostId, outcome: &SessionOutcome) {
        let name = || {
            self.node.cluster.snapshot().map_or_else(|| peer.to_string(), |it| it.node_name(peer))
        };
        match &outcome.failure {
            Some(failure) if !failure.is_expected() => {
                tracing::warn!(peer = name(), %failure, "repair with a peer is incomplete, will retry");
            }
            Some(failure) => {
                tracing::debug!(peer = name(), %failure, "repair with a peer is incomplete, will retry");
            }
            None if outcome.found.differences > 0 => {
                let found = outcome.found;
                tracing::info!(
                    peer = name(),
                    ?found,
                    "repaired rows that differed between two replicas"
                );
            }
            None => {}
        }
    }

    /// Drops the digests and history of table epochs that have ended.
    fn forget_ended(&self) {
        let Some(snapshot) = self.node.cluster.snapshot() else { return };
        let is_kept = |table_epoch: schema::TableEpoch| {
            snapshot.epoch_state(TableId(table_epoch.table), table_epoch.epoch) != EpochState::Ended
        };
        self.digests.retain(is_kept);
        self.history.retain(is_kept);
    }
}

#[cfg(test)]
mod tests;
