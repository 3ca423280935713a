//! Moves: partitions go to the nodes that the metadata give them to, while clients read and write.
//!
//! ```text
//! copy      what this node is to hold, from one live replica, pass after pass until little was written
//!           meanwhile                                                                     ──> Ready
//! complete  both lists count now: everything that the old list has acknowledged, from every leaver and from
//!           half of the old list in each data center                                      ──> Complete
//! clean up  what this node holds no more goes to the replicas that lack it, and then from its disk:
//!           see `moves/clean_up`
//! leave     a node that has nothing left which others lack: see `moves/leave`             ──> Left
//! ```
//!
//! Law: what was copied before both lists counted proves nothing; a question counts that was asked under the
//! metadata which say so, for the source knows them before it answers. Rows are merged by exchanges like any
//! others. Every node looks after its own part, so nobody's crash stops a move. The rules are those of
//! [`schema`].

mod clean_up;
mod duties;
mod faults;
mod leave;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use ring::{HostId, PartitionId};
use schema::{Layout, Leaving, MetadataChange, PartitionState, Snapshot};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use self::duties::{Source, Sources, View};
pub use self::faults::PastReports;
pub use self::leave::{Clients, to_leave};
use crate::clock::{Clock, Random};
use crate::cluster::Cluster;
use crate::faults::{Fault, Faults};
use crate::register::Proposals;
use crate::replica::Replica;
use crate::upkeep::anti_entropy::{AntiEntropy, Copied};

/// How long after a round the next one comes where nothing is to be done.
const PAUSE: Duration = Duration::from_secs(1);

/// The same where something could not be done.
const RETRY: Duration = Duration::from_millis(200);

/// How many partitions are copied before the next ones.
const TOGETHER: usize = 64;

/// From how many nodes a node fetches at the same time while both lists count, which is to be short.
const SOURCES_MAX: usize = 4;

/// The same while it copies ahead: one reads while the rows of the other are written here.
const SOURCES_AHEAD_MAX: usize = 2;

/// A pass that took no longer than this has left so little to copy that both lists may count.
const LAST_PASS_MAX: Duration = Duration::from_secs(2);

/// How many passes there are at most.
const PASSES_MAX: usize = 5;

/// How often a node tells at most that it has copied partitions: each time is a change of the metadata, after
/// which its sources compare and drop these while it copies the next.
const TELL_EVERY: Duration = Duration::from_secs(20);

/// When a node looks again for rows that are not its own, for what was under way when a partition left it may have
/// come later: first, and at the latest, for the pause doubles while nothing moves.
const CLEAN_EVERY: Duration = Duration::from_secs(30);
const CLEAN_EVERY_MAX: Duration = Duration::from_hours(1);

/// Whom to ask last, where nobody is known to lack anything.
static NOBODY: BTreeSet<HostId> = BTreeSet::new();

/// How long a change of the metadata may take.
const PROPOSE_WAIT: Duration = Duration::from_secs(10);

/// How long a node waits after a change that was not agreed on, at least.
const REFUSED_PAUSE: Duration = Duration::from_secs(2);

/// For how long somebody who has a part in a move has to be dead until it is taken back.
const DEAD_MAX: Duration = Duration::from_secs(3);

/// Moves partitions continuously.
pub struct Moves {
    /// Who is alive, and who is to hold what.
    pub cluster: Arc<Cluster>,
    /// Changes of the metadata.
    pub proposals: Arc<Proposals>,
    /// How rows come and go.
    pub anti_entropy: Arc<AntiEntropy>,
    /// This node's copies.
    pub replica: Arc<Replica>,
    /// Deadlines.
    pub clock: Arc<dyn Clock>,
    /// Jitter.
    pub random: Random,
    /// How long the members have to stay the same before anything is copied: several that come at once are
    /// one plan then.
    pub settle: Duration,
    /// What was done.
    pub progress: Arc<MoveProgress>,
    /// Who is sent away before this node leaves.
    pub clients: Arc<dyn Clients>,
    /// Told when this node is no member any more.
    pub gone: Arc<Gone>,
    /// Held while rows are removed of partitions that this node holds no more.
    pub removing: tokio::sync::Mutex<()>,
    /// Injected faults.
    pub faults: Faults,
    /// State of one injected fault.
    pub past_reports: PastReports,
}

/// That a node is no member any more, and why.
#[derive(Debug, Default)]
pub struct Gone {
    /// Whether this node is to go, and nothing more moves until somebody is back who is dead.
    pub is_held_up: AtomicBool,
    /// Whether the others were told that they have all that this node has.
    pub has_told: AtomicBool,
    /// It has left: all its rows are with the others.
    pub left: Notify,
    /// The others have given it up: it may still have rows that nobody else has.
    pub given_up: Notify,
}

/// How far this node has come with what it is to hold, for operators.
#[derive(Debug, Default)]
pub struct MoveProgress {
    /// Partitions that it still has to copy.
    pub waiting: AtomicU64,
    /// Bytes that it has copied since its start.
    pub bytes: AtomicU64,
}

impl Moves {
    /// Works until the task is dropped.
    pub async fn run(&self) {
        tokio::join!(self.keep_completing(), self.keep_copying(), self.keep_cleaning());
    }

    /// The newest metadata, if they name this node with the store that it has.
    fn snapshot(&self) -> Option<Arc<Snapshot>> {
        let (me, store) = (self.cluster.me(), self.replica.store_identity().store);
        let snapshot = self.cluster.snapshot()?;
        snapshot.member(me).is_some_and(|member| member.store == store).then_some(snapshot)
    }

    /// Looks for what this node has to do, as long as `alive` answer.
    fn view<'a>(&self, snapshot: &'a Snapshot, alive: &'a BTreeSet<HostId>) -> View<'a> {
        let store = self.replica.store_identity().store;
        View {
            snapshot,
            alive,
            me: self.cluster.me(),
            store,
            lacking: &NOBODY,
            faults: self.faults,
        }
    }

    async fn propose(&self, change: MetadataChange) -> bool {
        let deadline = self.clock.now() + PROPOSE_WAIT;
        let proposed = self.proposals.propose(change, deadline).await;
        if let Err(error) = &proposed {
            tracing::debug!(%error, "a step of moving partitions was not agreed on, will retry");
            // Where too few agree it is no use to ask them all the time, and in the way of others.
            sleep(REFUSED_PAUSE + self.random.up_to(REFUSED_PAUSE)).await;
        }
        proposed.is_ok()
    }

    /// In a lane of its own, for while both lists count more nodes are needed.
    async fn keep_completing(&self) {
        let mut epochs = self.cluster.watch_epoch();
        let mut lacking = BTreeSet::new();
        loop {
            epochs.mark_unchanged();
            let is_done = match self.snapshot() {
                Some(snapshot) => {
                    self.withdraw(&snapshot).await;
                    self.keep_seats(&snapshot).await;
                    self.complete(&snapshot, &mut lacking).await
                }
                None => true,
            };
            let pause = if is_done { PAUSE } else { RETRY };
            // What is new, or that nothing is, makes no difference.
            let _ = timeout(pause, epochs.changed()).await;
        }
    }

    /// Fetches what the old lists have acknowledged of partitions of which two lists count; whether nothing
    /// is left to do.
    async fn complete(&self, snapshot: &Snapshot, lacking: &mut BTreeSet<HostId>) -> bool {
        let alive = self.cluster.alive();
        let view = View { lacking, ..self.view(snapshot, &alive) };
        let wanted = view.to_complete();
        if wanted.is_empty() {
            return true;
        }
        // What is being removed of former times has to be gone before it is looked for.
        drop(self.removing.lock().await);
        let (mut asked, mut open) = (Sources::default(), BTreeMap::new());
        for (partition, since) in wanted {
            if let Some(sources) = view.sources(partition, !self.replica.is_fenced()) {
                open.insert(partition.number(), since);
                asked.add(partition.number(), self.inject_into_sources(view, partition, sources));
            }
        }
        let store = view.store;
        let mut found_lacking = BTreeSet::new();
        self.copy_from(asked, SOURCES_MAX, |peer, partitions, copied| {
            if !copied.is_whole {
                open.retain(|number, _| !partitions.contains(number));
            }
            if copied.is_complete && !copied.is_whole {
                tracing::info!(%peer, "a node may lack rows that partitions need which move here");
                found_lacking.insert(peer);
            }
        })
        .await;
        *lacking = found_lacking;
        if open.is_empty() {
            return false;
        }
        if self.faults.on(Fault::KeepReports) {
            self.past_reports.lock().extend(open.keys());
        }
        // What was noted of exchanges is of partitions that this node held before.
        if let Err(error) = self.anti_entropy.forget_exchanges().await {
            tracing::warn!(%error, "could not forget the times of earlier repairs, will retry");
            return false;
        }
        let partitions = open.into_iter().collect();
        self.propose(MetadataChange::Complete { store, partitions }).await
    }

    /// Takes moves back of which somebody is dead.
    async fn withdraw(&self, snapshot: &Snapshot) {
        let now = self.clock.now();
        let alive = self.cluster.alive();
        let is_dead = |host: HostId| self.cluster.silent_for(host, now) >= DEAD_MAX;
        let partitions = self.view(snapshot, &alive).to_withdraw(is_dead);
        if !partitions.is_empty() {
            tracing::info!(
                count = partitions.len(),
                "partitions stay: a node that takes part is down"
            );
            self.propose(MetadataChange::Withdraw { partitions }).await;
        }
    }

    /// Gives the vote of a member that is to go to one that stays.
    async fn keep_seats(&self, snapshot: &Snapshot) {
        if let Some((old, new)) = self.view(snapshot, &self.cluster.alive()).seats() {
            tracing::info!(%old, %new, "a node that stays votes in the place of one that goes");
            self.propose(MetadataChange::ReplaceAcceptor { old, new }).await;
        }
    }

    async fn keep_copying(&self) {
        let mut epochs = self.cluster.watch_epoch();
        let mut goal: Option<(Layout, Instant)> = None;
        loop {
            epochs.mark_unchanged();
            let is_done = match self.snapshot() {
                Some(snapshot) => {
                    let now = self.clock.now();
                    let newest = snapshot.value.layouts.last();
                    if goal.as_ref().map(|(known, _)| known) != newest {
                        goal = newest.map(|layout| (layout.clone(), now));
                    }
                    let is_new = goal.as_ref().is_some_and(|(_, since)| {
                        now.saturating_duration_since(*since) < self.settle
                    });
                    let work = self.view(&snapshot, &self.cluster.alive()).to_copy();
                    self.progress.waiting.store(work.len() as u64, Ordering::Relaxed);
                    work.is_empty() || (!is_new && self.copy(&snapshot, work).await)
                }
                None => true,
            };
            let pause = if is_done { PAUSE } else { RETRY };
            let _ = timeout(pause, epochs.changed()).await;
        }
    }

    /// Copies partitions that this node is to hold, and says so.
    async fn copy(&self, snapshot: &Snapshot, work: Vec<PartitionId>) -> bool {
        let mut ready = Vec::new();
        let mut told_at = self.clock.now();
        for partitions in work.chunks(TOGETHER) {
            let mut took_before = Duration::MAX;
            for pass in 1..=PASSES_MAX {
                let begun = self.clock.now();
                let copied = self.copy_once(snapshot, partitions).await;
                let took = self.clock.now().saturating_duration_since(begun);
                // Where clients write all over the partitions each pass has as much to read as the last.
                let has_gained = took + took / 2 < std::mem::replace(&mut took_before, took);
                if took <= LAST_PASS_MAX || !has_gained || pass == PASSES_MAX {
                    ready.extend(copied);
                    break;
                }
            }
            if self.clock.now().saturating_duration_since(told_at) >= TELL_EVERY {
                self.tell_ready(std::mem::take(&mut ready)).await;
                told_at = self.clock.now();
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

    /// One pass; answers which partitions came whole.
    async fn copy_once(&self, snapshot: &Snapshot, partitions: &[PartitionId]) -> Vec<u16> {
        let alive = self.cluster.alive();
        let view = self.view(snapshot, &alive);
        let mut asked = Sources::default();
        let mut copied: Vec<u16> = Vec::new();
        for partition in partitions {
            if let Some(source) = view.copy_sources(*partition) {
                copied.push(partition.number());
                let source = if self.faults.on(Fault::MoveAtOnce) { Vec::new() } else { source };
                asked.add(partition.number(), source);
            }
        }
        self.copy_from(asked, SOURCES_AHEAD_MAX, |_, partitions, outcome| {
            if !outcome.is_complete {
                copied.retain(|number| !partitions.contains(number));
            }
        })
        .await;
        copied
    }

    /// Copies partitions from their sources, this many at once.
    async fn copy_from(
        &self,
        asked: Sources,
        at_once: usize,
        mut note: impl FnMut(HostId, &[u16], Copied),
    ) {
        let copies = asked.all().map(async |(Source { keyspace, peer }, partitions)| {
            (self.anti_entropy.copy(&keyspace, peer, &partitions).await, peer, partitions)
        });
        let mut copies = stream::iter(copies).buffer_unordered(at_once);
        while let Some((copied, peer, partitions)) = copies.next().await {
            self.progress.bytes.fetch_add(copied.bytes, Ordering::Relaxed);
            note(peer, &partitions, copied);
        }
    }

    async fn tell_ready(&self, partitions: Vec<u16>) -> bool {
        if partitions.is_empty() {
            return false;
        }
        let store = self.replica.store_identity().store;
        self.propose(MetadataChange::Ready { store, partitions }).await
    }

    async fn keep_cleaning(&self) {
        let mut epochs = self.cluster.watch_epoch();
        // For which places all was clean, since when, and when to look again.
        let mut clean: Option<(Vec<PartitionState>, Instant, Duration)> = None;
        // Whether this node was to go when it was a member last; none before it is one.
        let mut stood: Option<Option<Leaving>> = None;
        loop {
            epochs.mark_unchanged();
            let me = self.cluster.me();
            if let Some(now) = self.cluster.snapshot() {
                let has_told = self.gone.has_told.load(Ordering::Relaxed);
                let is_gone = now.member(me).is_none();
                let goes_ahead = has_told && now.value.is_lost(me);
                match stood.take_if(|_| is_gone) {
                    // It may have been cut off, and hear of nothing but the end.
                    Some(leaving) if !has_told && leaving != Some(Leaving::Decommissioning) => {
                        tracing::warn!(
                            "this node was removed from the cluster as lost: its data directory may have rows \
                             that nobody else has"
                        );
                        self.gone.given_up.notify_one();
                        return;
                    }
                    // The others may have agreed late, when this node took rows again.
                    gone if gone.is_some() || (goes_ahead && self.has_given_all(&now).await) => {
                        tracing::info!(
                            "this node has left the cluster: all its rows are with the others"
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
            if let Some(snapshot) = self.snapshot().filter(|_| !self.replica.is_fenced()) {
                let is_leaving = snapshot.value.leaving.contains_key(&me);
                if !is_leaving {
                    // It stays after all.
                    self.gone.has_told.store(false, Ordering::Relaxed);
                }
                let (places, now) = (&snapshot.value.places, self.clock.now());
                let known = clean.take().filter(|(known, _, _)| known == places);
                let is_due = |(_, at, pause): &(_, Instant, Duration)| {
                    now.saturating_duration_since(*at) >= *pause
                };
                let has_to = is_leaving || known.as_ref().is_none_or(is_due);
                clean = known;
                if has_to {
                    let pause = clean.map_or(CLEAN_EVERY, |(_, _, pause)| pause * 2);
                    let is_clean = self.clean_up(&snapshot).await;
                    let pause = pause.min(CLEAN_EVERY_MAX);
                    clean = is_clean.then(|| (places.clone(), self.clock.now(), pause));
                    if is_clean && is_leaving {
                        self.leave(&snapshot).await;
                    }
                }
            }
            let _ = timeout(PAUSE, epochs.changed()).await;
        }
    }
}
