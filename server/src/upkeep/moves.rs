//! Streaming: moves ring partitions to their new owners while clients keep reading and writing.
//!
//! ```text
//! copy       stream incoming ring partitions from one live replica, then fetch the writes
//!            that it has got meanwhile, until few remain                           ──> Ready
//! complete   both replica sets are now active (joint): pull all acknowledged writes from every
//!            leaving replica and half of the old set in each data center, then
//!            establish a Paxos term under both sets: see `serial/settle`           ──> Complete
//! clean up   send rows that this node no longer owns to the replicas that lack them, then
//!            delete them: see `moves/clean_up`
//! leave      decommission once the other nodes have all rows: see `moves/leave`    ──> Left
//! ```
//!
//! Invariant: rows copied before the joint phase prove nothing about completeness. Only a request
//! made with the joint metadata counts, because the source installs that metadata before it
//! responds.
//!
//! Rows are transferred by `anti_entropy/moved`. Each node drives its own part, so
//! there is no coordinator whose crash could stop a move. The rules are in [`schema`].

mod clean_up;
mod duties;
mod faults;
mod hand_over_logs;
mod leave;
mod waits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use futures::{StreamExt, stream};
use ring::{HostId, PartitionId};
use schema::{Layout, Leaving, MetadataChange, PartitionState, Snapshot};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use self::duties::{MoveInputs, Source, Sources};
pub use self::faults::PastReports;
pub use self::hand_over_logs::HandedLogs;
pub use self::leave::{Clients, to_leave};
pub use self::waits::{Wait, Waiting, waits};
use crate::counter::Counter;
use crate::faults::plant;
use crate::register::Proposals;
use crate::serial::Serial;
use crate::upkeep::JobContext;
use crate::upkeep::anti_entropy::{CopyOutcome, Streaming};

/// The interval between rounds when there is nothing to do.
const PAUSE: Duration = Duration::from_secs(1);

/// The interval between rounds after a failure.
const RETRY: Duration = Duration::from_millis(200);

/// The number of ring partitions pre-copied as one group.
const TOGETHER: usize = 64;

/// The maximum number of concurrent sources in the joint phase, which should be short.
const SOURCES_MAX: usize = 4;

/// The maximum number of concurrent sources during pre-copy. One source reads while the other's
/// rows are written here.
const SOURCES_AHEAD_MAX: usize = 2;

/// A pass this short leaves so little to copy that the joint phase can start.
const LAST_PASS_MAX: Duration = Duration::from_secs(2);

/// The maximum number of pre-copy passes.
const PASSES_MAX: usize = 5;

/// The minimum interval between reports of pre-copied ring partitions. Each report is a metadata
/// change. After it, the sources compare and drop those partitions while this node copies the next.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);

/// The initial interval between scans for unowned rows. It doubles up to `CLEAN_EVERY_MAX` while
/// nothing moves. Rescans are needed because in-flight writes can arrive after a ring partition has
/// moved away.
const CLEAN_EVERY: Duration = Duration::from_secs(30);
const CLEAN_EVERY_MAX: Duration = Duration::from_hours(1);

/// The default for `MoveInputs::lacking`: no peer is known to lack rows.
static NOBODY: BTreeSet<HostId> = BTreeSet::new();

/// The timeout of a metadata change.
const PROPOSE_WAIT: Duration = Duration::from_secs(10);

/// The minimum delay after a failed proposal.
const REFUSED_PAUSE: Duration = Duration::from_secs(2);

/// How long a participant must be down before its move is withdrawn.
const DEAD_MAX: Duration = Duration::from_secs(3);

/// The task that streams ring partitions to and from this node.
pub struct Moves {
    /// The shared parts of this node.
    pub node: JobContext,
    /// Proposes metadata changes.
    pub proposals: Arc<Proposals>,
    /// Transfers the rows.
    pub streaming: Streaming,
    /// Transfers the proposals of conditional statements.
    pub serial: Arc<Serial>,
    /// How long the target layout must be stable before copying starts. Nodes that join together
    /// then share one plan.
    pub settle: Duration,
    /// Streaming statistics.
    pub progress: Arc<MoveProgress>,
    /// The client connections, which are closed before this node leaves.
    pub clients: Arc<dyn Clients>,
    /// Signaled when this node is no longer a member.
    pub gone: Arc<DepartureState>,
    /// Held while the rows of unowned ring partitions are deleted.
    pub removing: tokio::sync::Mutex<()>,
    /// How far they were sent.
    pub handed_logs: tokio::sync::Mutex<HandedLogs>,
    /// State of one injected fault.
    pub past_reports: PastReports,
}

/// The state of this node's departure from the cluster.
#[derive(Debug, Default)]
pub struct DepartureState {
    /// Whether this node is leaving and nothing more can move until a down node returns.
    pub is_held_up: AtomicBool,
    /// Whether this node has announced that the other nodes have all its rows.
    pub has_announced: AtomicBool,
    /// Notified when this node has left and the other nodes have all its rows.
    pub left: Notify,
    /// Notified when this node was removed as lost. It may still have the only copy of some rows.
    pub given_up: Notify,
}

/// The progress of streaming to this node, for operators.
#[derive(Debug, Default)]
pub struct MoveProgress {
    /// Ring partitions still to copy.
    pub waiting: AtomicU64,
    /// Bytes copied since the node started.
    pub bytes: Counter,
    /// Why the last pre-copy has not finished.
    copy_obstacle: ArcSwapOption<String>,
    /// Why the last attempt to catch up has not finished.
    catch_up_obstacle: ArcSwapOption<String>,
}

impl MoveProgress {
    /// Returns what keeps this node from its part of the moves, with the node as the subject left
    /// out, as in `cannot copy from 10.0.0.2`.
    pub fn obstacles(&self) -> Vec<String> {
        let all = [&self.copy_obstacle, &self.catch_up_obstacle].into_iter();
        let mut all: Vec<_> = all.filter_map(|it| it.load().as_deref().cloned()).collect();
        all.dedup();
        all
    }
}

impl Moves {
    /// Runs until the task is dropped.
    pub async fn run(&self) {
        tokio::join!(
            self.keep_dismissing_clients(),
            self.keep_completing(),
            self.keep_copying(),
            self.keep_cleaning()
        );
    }

    /// Returns the newest metadata if it lists this node with its current store id.
    fn snapshot(&self) -> Option<Arc<Snapshot>> {
        let me = self.node.cluster.me();
        let store = self.node.replica.store_identity().store;
        let snapshot = self.node.cluster.snapshot()?;
        snapshot.member(me).is_some_and(|member| member.store == store).then_some(snapshot)
    }

    /// Returns the view from which this node's duties are computed, given the live nodes.
    fn inputs<'a>(&self, snapshot: &'a Snapshot, alive: &'a BTreeSet<HostId>) -> MoveInputs<'a> {
        let store = self.node.replica.store_identity().store;
        MoveInputs {
            snapshot,
            alive,
            me: self.node.cluster.me(),
            store,
            lacking: &NOBODY,
            faults: self.node.faults,
        }
    }

    async fn propose(&self, change: MetadataChange) -> bool {
        let deadline = self.node.clock.now() + PROPOSE_WAIT;
        let proposed = self.proposals.propose(change, deadline).await;
        if let Err(error) = &proposed {
            tracing::debug!(%error, "could not commit a step of a partition move, will retry");
            // Back off: without a quorum, retries are useless and compete with other proposals.
            sleep(REFUSED_PAUSE + self.node.random.up_to(REFUSED_PAUSE)).await;
        }
        proposed.is_ok()
    }

    /// Drives the joint phase. It has its own loop because requests need more replicas while it
    /// lasts.
    async fn keep_completing(&self) {
        let mut epochs = self.node.cluster.watch_epoch();
        let mut lacking = BTreeSet::new();
        loop {
            epochs.mark_unchanged();
            let is_done = match self.snapshot() {
                Some(snapshot) => {
                    self.withdraw(&snapshot).await;
                    self.replace_leaving_acceptor(&snapshot).await;
                    self.complete(&snapshot, &mut lacking).await
                }
                None => true,
            };
            let pause = if is_done { PAUSE } else { RETRY };
            // A metadata change and a timeout both start the next round.
            let _ = timeout(pause, epochs.changed()).await;
        }
    }

    /// Pulls the writes that the old replica sets acknowledged, for each joint ring partition, and
    /// reports completion. Returns `false` if the caller should retry soon.
    async fn complete(&self, snapshot: &Arc<Snapshot>, lacking: &mut BTreeSet<HostId>) -> bool {
        let alive = self.node.cluster.alive();
        let inputs = MoveInputs { lacking, ..self.inputs(snapshot, &alive) };
        let wanted = inputs.to_complete();
        if wanted.is_empty() {
            self.progress.catch_up_obstacle.store(None);
            return true;
        }
        if !self.wait_for_deletions().await {
            return false;
        }
        let (mut asked, mut open) = (Sources::default(), BTreeMap::new());
        for (partition, since) in wanted {
            if let Some(sources) = inputs.sources(partition, !self.node.replica.is_fenced()) {
                open.insert(partition.number(), since);
                asked.add(partition.number(), self.inject_into_sources(inputs, partition, sources));
            }
        }
        let store = inputs.store;
        let (mut found_lacking, mut obstacle) = (BTreeSet::new(), None);
        self.copy_from(asked, SOURCES_MAX, |peer, partitions, copied| {
            if !copied.is_whole {
                open.retain(|number, _| !partitions.contains(number));
                obstacle = Some(source_obstacle(snapshot, peer, copied));
            }
            if copied.is_complete && !copied.is_whole {
                tracing::info!(%peer, "a streaming source may lack rows of incoming partitions");
                found_lacking.insert(peer);
            }
        })
        .await;
        *lacking = found_lacking;
        let copied = open.keys().filter_map(|number| snapshot.ring.partitions().numbered(*number));
        let copied: Vec<_> = copied.collect();
        let mut introduced = copied.as_slice();
        plant!(self.node.faults, any_of(faults::SKIPPING_SOURCES), introduced = &[]);
        self.streaming.introduce(snapshot, introduced).await;
        let unsettled = self.serial.settle_moves(snapshot, &copied).await;
        open.retain(|number, _| !unsettled.contains(number));
        let no_term = "cannot reach enough replicas to take over the conditional statements";
        let obstacle = obstacle.or_else(|| (!unsettled.is_empty()).then(|| no_term.to_owned()));
        self.progress.catch_up_obstacle.store(obstacle.map(Arc::new));
        if open.is_empty() {
            return false;
        }
        plant!(self.node.faults, KeepReports, self.past_reports.lock().extend(open.keys()));
        // The repair history applies only to the ring partitions that this node held before.
        if let Err(error) = self.streaming.forget_exchanges().await {
            tracing::warn!(%error, "could not forget the times of earlier repairs, will retry");
            return false;
        }
        let partitions = open.into_iter().collect();
        self.propose(MetadataChange::Complete { store, partitions }).await
    }

    /// Waits for the deletions of cleanup and hinted handoff that are under way, so that no row is
    /// deleted after it was compared. Returns `false` if the store has failed.
    async fn wait_for_deletions(&self) -> bool {
        drop(self.removing.lock().await);
        self.node.replica.wait_for_commits().await.is_ok()
    }

    /// Withdraws the moves that have a participant down.
    async fn withdraw(&self, snapshot: &Snapshot) {
        let now = self.node.clock.now();
        let alive = self.node.cluster.alive();
        let is_dead = |host: HostId| self.node.cluster.down_for(host, now) >= DEAD_MAX;
        let partitions = self.inputs(snapshot, &alive).to_withdraw(is_dead);
        if !partitions.is_empty() {
            tracing::info!(
                count = partitions.len(),
                "withdrawing partition moves: a participating node is down"
            );
            self.propose(MetadataChange::Withdraw { partitions }).await;
        }
    }

    /// Replaces an acceptor that is leaving with a member that stays.
    async fn replace_leaving_acceptor(&self, snapshot: &Snapshot) {
        if let Some((old, new)) = self.inputs(snapshot, &self.node.cluster.alive()).seats() {
            tracing::info!(%old, %new, "moving a leaving node's metadata vote to another node");
            self.propose(MetadataChange::ReplaceAcceptor { old, new }).await;
        }
    }

    async fn keep_copying(&self) {
        let mut epochs = self.node.cluster.watch_epoch();
        let mut goal: Option<(Layout, Instant)> = None;
        let mut is_settling = false;
        loop {
            epochs.mark_unchanged();
            let is_done = match self.snapshot() {
                Some(snapshot) => {
                    let now = self.node.clock.now();
                    let newest = snapshot.value.layouts.last();
                    if goal.as_ref().map(|(known, _)| known) != newest {
                        goal = newest.map(|layout| (layout.clone(), now));
                    }
                    let is_new = goal.as_ref().is_some_and(|(_, since)| {
                        now.saturating_duration_since(*since) < self.settle
                    });
                    let was_new = std::mem::replace(&mut is_settling, is_new);
                    let work = self.inputs(&snapshot, &self.node.cluster.alive()).to_copy();
                    self.progress.waiting.store(work.len() as u64, Ordering::Relaxed);
                    if work.is_empty() || (was_new && !is_new) {
                        self.progress.copy_obstacle.store(None);
                    } else if is_new {
                        let settle = humantime::format_duration(self.settle);
                        let pause = format!("starts to copy after moves.settle ({settle})");
                        self.progress.copy_obstacle.store(Some(Arc::new(pause)));
                    }
                    work.is_empty() || (!is_new && self.copy(&snapshot, work).await)
                }
                None => true,
            };
            let pause = if is_done { PAUSE } else { RETRY };
            let _ = timeout(pause, epochs.changed()).await;
        }
    }

    /// Pre-copies incoming ring partitions and reports them as ready.
    async fn copy(&self, snapshot: &Snapshot, work: Vec<PartitionId>) -> bool {
        if !self.wait_for_deletions().await {
            return false;
        }
        let mut ready = Vec::new();
        let mut logged_at = self.node.clock.now();
        for partitions in work.chunks(TOGETHER) {
            let mut took_before = Duration::MAX;
            for pass in 1..=PASSES_MAX {
                let begun = self.node.clock.now();
                let copied = self.copy_once(snapshot, partitions).await;
                let took = self.node.clock.now().saturating_duration_since(begun);
                // If clients write as fast as the rows are copied, passes do not get shorter.
                let has_gained = took + took / 2 < std::mem::replace(&mut took_before, took);
                if took <= LAST_PASS_MAX || !has_gained || pass == PASSES_MAX {
                    ready.extend(copied);
                    break;
                }
            }
            if self.node.clock.now().saturating_duration_since(logged_at) >= PROGRESS_INTERVAL {
                self.tell_ready(std::mem::take(&mut ready)).await;
                logged_at = self.node.clock.now();
            }
            if self
                .snapshot()
                .is_none_or(|now| now.value.layouts.last() != snapshot.value.layouts.last())
            {
                break;
            }
        }
        self.tell_ready(ready).await
    }

    /// Runs one pre-copy pass and returns the ring partitions that were copied completely.
    async fn copy_once(&self, snapshot: &Snapshot, partitions: &[PartitionId]) -> Vec<u16> {
        let alive = self.node.cluster.alive();
        let inputs = self.inputs(snapshot, &alive);
        let mut asked = Sources::default();
        let mut copied: Vec<u16> = Vec::new();
        for partition in partitions {
            if let Some(mut source) = inputs.copy_sources(*partition) {
                copied.push(partition.number());
                plant!(self.node.faults, MoveAtOnce, source.clear());
                asked.add(partition.number(), source);
            }
        }
        let mut obstacle = None;
        self.copy_from(asked, SOURCES_AHEAD_MAX, |peer, partitions, outcome| {
            if !outcome.is_complete {
                copied.retain(|number| !partitions.contains(number));
                obstacle = Some(source_obstacle(snapshot, peer, outcome));
            }
        })
        .await;
        self.progress.copy_obstacle.store(obstacle.map(Arc::new));
        copied
    }

    /// Copies ring partitions from their sources, with up to `at_once` sources in parallel.
    async fn copy_from(
        &self,
        asked: Sources,
        at_once: usize,
        mut note: impl FnMut(HostId, &[u16], CopyOutcome),
    ) {
        let copies = asked.all().map(async |(Source { keyspace, peer }, partitions)| {
            (self.streaming.copy(&keyspace, peer, &partitions).await, peer, partitions)
        });
        let mut copies = stream::iter(copies).buffer_unordered(at_once);
        while let Some((copied, peer, partitions)) = copies.next().await {
            self.progress.bytes.add(copied.bytes);
            note(peer, &partitions, copied);
        }
    }

    async fn tell_ready(&self, partitions: Vec<u16>) -> bool {
        if partitions.is_empty() {
            return false;
        }
        let store = self.node.replica.store_identity().store;
        self.propose(MetadataChange::Ready { store, partitions }).await
    }

    async fn keep_cleaning(&self) {
        let mut epochs = self.node.cluster.watch_epoch();
        // The partition states at the last full cleanup, its time, and the delay until the next.
        let mut clean: Option<(Vec<PartitionState>, Instant, Duration)> = None;
        // This node's leaving state when it was last seen as a member. `None` until it is one.
        let mut stood: Option<Option<Leaving>> = None;
        loop {
            epochs.mark_unchanged();
            let me = self.node.cluster.me();
            if let Some(now) = self.node.cluster.snapshot() {
                let has_announced = self.gone.has_announced.load(Ordering::Relaxed);
                let is_gone = now.member(me).is_none();
                let goes_ahead = has_announced && now.value.is_lost(me);
                match stood.take_if(|_| is_gone) {
                    // A node that was cut off may learn of its removal without the earlier steps.
                    Some(leaving)
                        if !has_announced && leaving != Some(Leaving::Decommissioning) =>
                    {
                        tracing::warn!(
                            "this node was removed from the cluster as lost: its data directory \
                             may have rows that no other node has, such as the only copy of writes \
                             at ONE. To join again, start with an empty one, or mount this node's \
                             volume if it is missing"
                        );
                        self.gone.given_up.notify_one();
                        return;
                    }
                    // The change may have been chosen late, after this node resumed taking writes.
                    gone if gone.is_some() || (goes_ahead && self.has_given_all(&now).await) => {
                        tracing::info!(
                            "this node has left the cluster: the other nodes have all its rows"
                        );
                        self.gone.left.notify_one();
                        return;
                    }
                    _ => {}
                }
                if !is_gone {
                    stood = Some(now.value.leaving.get(&me).copied());
                }
            }
            // The disk of a replaced node stays whole, in case its rows are needed.
            let snapshot = self.snapshot().filter(|it| !it.value.is_being_replaced(me));
            if let Some(snapshot) = snapshot
                && !self.node.replica.is_fenced()
            {
                let is_leaving = snapshot.value.leaving.contains_key(&me);
                if !is_leaving {
                    // The decommission was cancelled, if there was one.
                    self.gone.has_announced.store(false, Ordering::Relaxed);
                }
                let (partition_states, now) =
                    (&snapshot.value.partition_states, self.node.clock.now());
                let known = clean.take().filter(|(known, _, _)| known == partition_states);
                let is_due = |(_, at, pause): &(_, Instant, Duration)| {
                    now.saturating_duration_since(*at) >= *pause
                };
                let has_to = is_leaving || known.as_ref().is_none_or(is_due);
                clean = known;
                if has_to {
                    let pause = clean.map_or(CLEAN_EVERY, |(_, _, pause)| pause * 2);
                    let is_clean = self.clean_up(&snapshot).await;
                    let pause = pause.min(CLEAN_EVERY_MAX);
                    clean =
                        is_clean.then(|| (partition_states.clone(), self.node.clock.now(), pause));
                    if is_clean && is_leaving {
                        self.leave(&snapshot).await;
                    }
                }
            }
            let _ = timeout(PAUSE, epochs.changed()).await;
        }
    }
}

/// Describes a copy from `peer` that does not count.
fn source_obstacle(snapshot: &Snapshot, peer: HostId, outcome: CopyOutcome) -> String {
    let source = snapshot.node_name(peer);
    if outcome.is_complete {
        format!("needs the rows of {source}, which is still recovering lost or damaged rows")
    } else {
        format!("cannot copy from {source}, and keeps trying")
    }
}
