//! Replicas compare what they hold continuously, and join what differs.
//!
//! The rule is [`repair::exchange`], what is compared are the digests of
//! [`replica::digests`](crate::replica::Digests). Law: only true replicas of a partition in the living
//! epoch of its table take part; rows are only merged, by [`Replica::apply`] like any write. Of two
//! nodes the one with the lower host id begins, so that no pair does it twice; one that is hurried
//! begins at once.
//!
//! ```text
//! every interval   for each table and live peer: exchange the partitions that both hold;
//!                  every ten minutes while partitions move
//! hurried          these partitions with that host, before all others
//! asked for        everything, read from disk on both sides: `starling repair`
//! behind a fence   fetch everything, give nothing
//! ```
//!
//! Foreground work never waits: this runs on threads of its own, and rows that move keep to a rate.

mod answer;
mod budget;
mod fenced;
mod history;
mod moved;
mod round;
mod session;
mod shared_ranges;
mod suspect_ranges;
mod urgent;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use repair::exchange::Mode;
use schema::{EpochState, TableId};
use tokio::time::Instant;

use self::budget::Budget;
use self::fenced::Fetched;
use self::history::RepairHistory;
use self::moved::IN_A_HURRY;
use self::round::Rounds;
use self::session::SessionOutcome;
use self::shared_ranges::{SharedRanges, held, shares};
use crate::clock::{Clock, Random};
use crate::cluster::Cluster;
use crate::faults::Faults;
use crate::peer::Pool;
use crate::register::MetadataCache;
use crate::replica::{Digests, Fence, Replica};
use crate::upkeep::scrub::Scrub;

pub use answer::Asked;
pub use history::Exchanges;
pub use moved::Copied;
pub use round::{PeerRound, Round, RoundRefusal, RoundRequest};
pub use urgent::UrgentRepairs;

/// How many partitions one exchange is about.
const PARTITIONS_TOGETHER: usize = 64;

/// After a round a node rests this many times as long as it has read for it, but no longer than
/// this.
const RESTS: u32 = 50;
const REST_MAX: Duration = Duration::from_mins(10);

/// The pause between two attempts of a node to get from behind its fence, and between two looks whether
/// partitions still move.
const FETCH_PAUSE: Duration = Duration::from_millis(250);

/// How exchanges go.
#[derive(Debug, Clone)]
pub struct AntiEntropyOptions {
    /// The time between two rounds.
    pub interval: Duration,
    /// How many exchanges this node begins at the same time.
    pub concurrency: usize,
    /// How many bytes of rows it moves in a second, both ways together.
    pub bytes_per_second: u64,
    /// The same for rows of partitions that move to this node or from it.
    pub moves_bytes_per_second: u64,
    /// What was made longer ago than this is refused.
    pub age_max: Duration,
    /// How long one answer may take: the peer may have to read all of some partitions first.
    pub answer_wait: Duration,
    /// Injected faults.
    pub faults: Faults,
}

/// The parts of a node that exchanges need.
pub struct AntiEntropyParts {
    /// Who is alive and who holds what.
    pub cluster: Arc<Cluster>,
    /// Newer metadata, where a peer knows some.
    pub metadata_cache: Arc<MetadataCache>,
    /// The other nodes.
    pub pool: Arc<Pool>,
    /// This node's copies.
    pub replica: Arc<Replica>,
    /// What they hold.
    pub digests: Arc<Digests>,
    /// Whether they may lack what was acknowledged.
    pub fence: Arc<Fence>,
    /// What reads them from disk.
    pub scrub: Arc<Scrub>,
    /// Ages and deadlines.
    pub clock: Arc<dyn Clock>,
    /// Jitter.
    pub random: Random,
    /// How exchanges go.
    pub options: AntiEntropyOptions,
}

/// The exchanges of this node.
pub struct AntiEntropy {
    cluster: Arc<Cluster>,
    metadata_cache: Arc<MetadataCache>,
    pool: Arc<Pool>,
    replica: Arc<Replica>,
    digests: Arc<Digests>,
    fence: Arc<Fence>,
    scrub: Arc<Scrub>,
    clock: Arc<dyn Clock>,
    begun: Instant,
    random: Random,
    options: AntiEntropyOptions,
    budget: Budget,
    /// For rows of partitions that move, and of a store that is filled anew.
    moves_budget: Budget,
    urgent: UrgentRepairs,
    history: RepairHistory,
    rounds: Rounds,
    counters: AntiEntropyCounters,
    /// Held by a round in the background, or by one that is asked for.
    lane: tokio::sync::Mutex<()>,
}

/// What exchanges have done, for metrics.
#[derive(Debug, Default)]
pub struct AntiEntropyCounters {
    /// Rounds in the background that have ended.
    pub rounds: AtomicU64,
    /// Exchanges that this node has begun.
    pub exchanges: AtomicU64,
    /// Those of them that were not complete.
    pub failures: AtomicU64,
    /// Rows that were found to differ.
    pub differences: AtomicU64,
    /// Rows that came.
    pub rows_received: AtomicU64,
    /// Rows that went.
    pub rows_sent: AtomicU64,
    /// Bytes of answers, rows included.
    pub bytes_received: AtomicU64,
    /// Bytes of questions, and of rows.
    pub bytes_sent: AtomicU64,
}

impl std::fmt::Debug for AntiEntropy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AntiEntropy").field("options", &self.options).finish_non_exhaustive()
    }
}

impl AntiEntropy {
    /// No exchange yet.
    pub fn new(parts: AntiEntropyParts) -> Self {
        let AntiEntropyParts {
            cluster,
            metadata_cache,
            pool,
            replica,
            digests,
            fence,
            scrub,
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
            begun: clock.now(),
            clock,
            random,
            options,
            budget,
            moves_budget,
            urgent: UrgentRepairs::default(),
            rounds: Rounds::default(),
            counters: AntiEntropyCounters::default(),
            lane: tokio::sync::Mutex::default(),
        }
    }

    /// Where others ask for partitions to be exchanged first.
    pub fn urgent(&self) -> &UrgentRepairs {
        &self.urgent
    }

    /// Whether this node is behind its fence.
    pub fn fence(&self) -> &Arc<Fence> {
        &self.fence
    }

    /// What exchanges have done.
    pub fn counters(&self) -> &AntiEntropyCounters {
        &self.counters
    }

    /// How many rows of this node are known that cannot be read.
    pub fn unreadable(&self) -> u64 {
        self.digests.unreadable()
    }

    /// What the last exchanges with each peer came to, for each table.
    pub fn exchanges(&self) -> Vec<Exchanges> {
        let Some(snapshot) = self.cluster.snapshot() else { return Vec::new() };
        let (store, shares) =
            (self.replica.store_identity().store, shares(&snapshot, self.cluster.me()));
        self.history.show(store, &shares, self.clock.wall_us())
    }

    /// The root of each partition of each table that this node holds, by table and partition.
    pub async fn roots(&self) -> BTreeMap<String, BTreeMap<u16, String>> {
        let Some(snapshot) = self.cluster.snapshot() else { return BTreeMap::new() };
        let partitions = snapshot.ring.partitions();
        let mut roots = BTreeMap::new();
        for (table_epoch, table, held) in held(&snapshot, self.cluster.me()) {
            let of_table: &mut BTreeMap<_, _> = roots.entry(table).or_default();
            for partition in held {
                let (number, tokens) = (partition.number(), partitions.tokens_of(partition));
                let held = self.digests.of(table_epoch, number, &tokens, IN_A_HURRY).await;
                of_table.insert(number, held.tree.root().to_string());
            }
        }
        roots
    }

    /// Works until the task is dropped.
    pub async fn run(&self) {
        tokio::join!(self.run_background(), self.run_rounds());
    }

    async fn run_background(&self) {
        let mut fetched = Fetched::default();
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
                // It may be another store now.
                Ok(()) = store_identity.changed() => continue,
                () = self.urgent.is_wanted() => {}
                Ok(()) = liveness.changed() => {
                    if !self.replica.missed_unhinted().is_any_of(&self.cluster.alive()) {
                        continue;
                    }
                }
                () = tokio::time::sleep_until(next_round) => {
                    let now = self.clock.now();
                    if now < last_round + REST_MAX && self.are_moves_first() {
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
            // On a busy table each round finds rows that are under way, and reads all that is around them.
            let rest = (self.digests.worked().saturating_sub(before) * RESTS).min(REST_MAX);
            last_round = self.clock.now();
            next_round = last_round + self.pause().max(rest);
        }
    }

    /// Whether a round had better wait: partitions move, which takes the same disks, no dead node holds that up,
    /// and nobody is known to have missed writes.
    fn are_moves_first(&self) -> bool {
        let (Some(snapshot), alive) = (self.cluster.snapshot(), self.cluster.alive()) else {
            return false;
        };
        snapshot.value.layouts.len() > 1
            && snapshot.value.members.iter().all(|member| alive.contains(&member.host))
            && self.urgent.waiting() == 0
            && !self.replica.missed_unhinted().is_any_of(&alive)
    }

    /// Half of the interval to one and a half, so that nodes do not keep in step.
    fn pause(&self) -> Duration {
        self.options.interval / 2 + self.random.up_to(self.options.interval)
    }

    async fn wait_to_fetch(&self) {
        let mut epochs = self.cluster.watch_epoch();
        // What is new, or that nothing is, makes no difference.
        let _ = tokio::time::timeout(FETCH_PAUSE, epochs.changed()).await;
    }

    /// Exchanges what was hurried, then everything of which this node is the one to begin.
    async fn round(&self) {
        let Some(snapshot) = self.cluster.snapshot() else { return };
        let (me, alive) = (self.cluster.me(), self.cluster.alive());
        let shares = shares(&snapshot, me);
        for host in self.replica.missed_unhinted().take(&alive) {
            self.urgent.want(host, snapshot.ring.partitions().iter());
        }
        let hurried = self.urgent.take(&alive);
        for share in &shares {
            let Some(wanted) = hurried.get(&share.peer) else { continue };
            let numbers = share.partitions.iter().copied();
            let share = share.of(numbers.filter(|number| wanted.contains(number)).collect());
            for part in share.parts(PARTITIONS_TOGETHER) {
                if !self.exchange(&part).await {
                    self.urgent.put_back(part.peer, &part.partitions);
                }
            }
        }
        let begins = |share: &&SharedRanges| me < share.peer && alive.contains(&share.peer);
        let parts: Vec<_> =
            shares.iter().filter(begins).flat_map(|it| it.parts(PARTITIONS_TOGETHER)).collect();
        let exchanges = stream::iter(parts).map(async |part| self.exchange(&part).await);
        exchanges
            .buffer_unordered(self.options.concurrency.max(1))
            .for_each(|_| std::future::ready(()))
            .await;
        self.keep_times(&shares).await;
        self.counters.rounds.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    }

    /// Puts on disk when these shares were exchanged, now and then.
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

    /// Answers whether the exchange is complete.
    async fn exchange(&self, share: &SharedRanges) -> bool {
        let outcome = self.run_session(share, Mode::Repair, Duration::MAX).await;
        self.note(share, &outcome);
        outcome.failure.is_none()
    }

    /// Remembers and tells what an exchange came to.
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
        let failure = failure.map(ToString::to_string);
        self.history.note(share, self.clock.wall_us(), outcome.found.differences, failure);
    }

    /// Forgets all that is known of tables that are gone.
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
