//! Witnesses: each member remembers how far the others' stores have got, and so detects a rollback.
//!
//! ```text
//! gossip, anti-entropy ─> the peer's latest place ─> disk
//! every handshake      ─> present that place ─> the peer has it ─────────> requests may pass
//!                                               it lacks it ─> new store id, behind the fence
//!                                               by half of a wait ───────> see `old_copy`
//! ```
//!
//! Invariant: a node exchanges no request with a peer's run before that run has checked the place
//! which the node knows. So a copy that may predate a purge gives no row to a node that can tell.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use ring::{HostId, PlaceReport, StoreId};
use schema::{Member, Snapshot, Wait};
use tokio::sync::Notify;

use crate::clock::{Clock, Random};
use crate::cluster::Cluster;
use crate::durations::signed_micros;
use crate::faults::{Faults, plant};
use crate::peer::{Call, Class, Hello, PeerAnswer, PeerRequest, Peers, PlaceExchange};
use crate::replica::Fence;
use crate::store::commit::{CommitError, CommitHandle, Mutation, WriteTxn};
use crate::store::engine::Engine;
use crate::store::identity::IdentityError;
use crate::store::records::old_copy::{LostTime, is_in_doubt};
use crate::store::records::peer_places::PeerPlaces;
use crate::store::runs::Runs;

/// The shortest and the longest pause between two saves of the places and of the store's time.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

/// The timeout of a request for a place.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// Presents places to peers, and checks those that peers present.
pub struct Witness {
    /// The members.
    pub cluster: Arc<Cluster>,
    /// The commit loop, which holds the store's identity, its runs and the peers' places.
    pub commits: CommitHandle,
    /// The storage engine.
    pub engine: Arc<dyn Engine>,
    /// Tells whether the store has recovered since it got its id.
    pub fence: Arc<Fence>,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// The source of store ids.
    pub random: Random,
    /// The setting `gc.age`.
    pub gc_age: Duration,
    /// Injected faults.
    pub faults: Faults,
    /// Starts with its default.
    pub state: WitnessState,
}

/// What a [`Witness`] keeps in memory.
#[derive(Debug, Default)]
pub struct WitnessState {
    /// The hosts with which this process has exchanged places.
    met: Mutex<BTreeSet<HostId>>,
    /// The hosts whose gossip names a run that has not checked their known place.
    unchecked: Mutex<BTreeSet<HostId>>,
    /// When each host was asked for a place that is now on disk, by this node's wall clock.
    refreshed_us: tokio::sync::Mutex<BTreeMap<HostId, i64>>,
    /// Held while a rollback is recorded or judged, so that several witnesses cause one renewal.
    pub(super) recovering: tokio::sync::Mutex<()>,
    /// The names of the tables that may predate a purge.
    refused_tables: Mutex<String>,
    refusal: Notify,
}

impl std::fmt::Debug for Witness {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Witness").field("state", &self.state).finish_non_exhaustive()
    }
}

#[async_trait::async_trait]
impl PlaceExchange for Witness {
    fn known(&self, host: HostId) -> Option<PlaceReport> {
        self.commits.peer_places().get(host)
    }

    fn wait(&self) -> Wait {
        plant!(self.faults, CopyIgnoresWait, return Wait::FULL);
        self.cluster.snapshot().map_or(Wait::FULL, |snapshot| snapshot.value.waits.of_all())
    }

    async fn check(
        &self,
        mut presented: Option<PlaceReport>,
        wait: Wait,
        epoch: u64,
    ) -> Option<PlaceReport> {
        let runs = self.commits.runs();
        plant!(self.faults, CheckOnlyAtStart, {
            if self.commits.store_identity().is_confirmed {
                presented = None;
            }
        });
        if let Some(report) = presented
            && runs.lacks(self.engine.as_ref(), &report, self.faults)
            && let Err(error) = self.recover(&report, wait, epoch).await
        {
            // A refused copy stops its store while its handshakes still run.
            if !matches!(error.downcast_ref(), Some(CommitError::Stopped | CommitError::Lost)) {
                tracing::error!(%error, "could not record a rollback of the data directory");
            }
            return None;
        }
        self.advance();
        let is_kept = presented.is_some() && is_in_doubt(self.engine.as_ref());
        let kept = if is_kept { presented } else { None };
        (!runs.is_refused()).then(|| kept.unwrap_or_else(|| self.report()))
    }

    fn doubts(&self, peer: &Hello, presented: &PlaceReport) -> bool {
        let cluster = &self.cluster;
        cluster.registered_elsewhere(peer.host, peer.internode).is_some()
            && (cluster.alive().contains(&peer.host)
                || cluster.is_barred(peer.host, peer.internode))
            && self.commits.runs().lacks(self.engine.as_ref(), presented, self.faults)
    }

    fn checked(&self, peer: &Hello, presented: Option<PlaceReport>, report: PlaceReport) {
        self.accept(peer.host, peer.internode, presented, report);
    }
}

impl Witness {
    /// Saves the places regularly, and presents them to runs that only gossip has reported.
    pub async fn run(&self, peers: &Peers) {
        loop {
            let Some(snapshot) = self.cluster.snapshot() else {
                tokio::time::sleep(PAUSES.0).await;
                continue;
            };
            self.commits.peer_places().retain(|host| snapshot.member(host).is_some());
            self.state.met.lock().retain(|host| snapshot.member(*host).is_some());
            if let Err(error) = self.save().await {
                tracing::debug!(%error, "could not save the places of the peers");
            }
            let unchecked = std::mem::take(&mut *self.state.unchecked.lock());
            let members = unchecked.into_iter().filter_map(|host| snapshot.member(host));
            let asked = join_all(members.map(|member| self.ask(peers, member)));
            let wait = snapshot.shortest_wait(self.gc_age);
            let pause = tokio::time::sleep((wait / 16).clamp(PAUSES.0, PAUSES.1));
            futures::future::join(asked, pause).await;
        }
    }

    /// This store's current place.
    pub fn report(&self) -> PlaceReport {
        self.commits.runs().report(self.engine.as_ref())
    }

    /// Records a place from gossip.
    pub fn hear(&self, host: HostId, report: PlaceReport) {
        if host != self.cluster.me() && !self.commits.peer_places().note(host, report) {
            self.state.unchecked.lock().insert(host);
        }
    }

    /// Whether this process has exchanged places with `host`.
    pub fn has_met(&self, host: HostId) -> bool {
        self.state.met.lock().contains(&host)
    }

    /// Stores the places of the peers and this store's time.
    pub async fn save(&self) -> Result<(), CommitError> {
        self.advance();
        let runs = self.commits.runs();
        let places = self.commits.peer_places();
        runs.note_stored(self.commits.commit(Save(Arc::clone(runs), Arc::clone(places))).await?);
        Ok(())
    }

    /// Makes sure that the next report has the store's current time, on which a purge relies.
    pub async fn update_time(&self) -> Result<(), CommitError> {
        self.advance();
        if self.commits.runs().is_report_behind() { self.save().await } else { Ok(()) }
    }

    /// Makes sure that all places on disk are younger than a quarter of `wait`. A member does this
    /// before it confirms a purge, so that it can recognize every copy that lacks the tombstone.
    ///
    /// # Errors
    /// The member that has not responded, or this node if it cannot write.
    pub async fn refresh(
        &self,
        peers: &Peers,
        snapshot: &Snapshot,
        wait: Duration,
    ) -> Result<(), HostId> {
        // A stalled member must not make each of the waiting callers wait for another timeout.
        let me = self.cluster.me();
        let turn = self.state.refreshed_us.lock();
        let mut refreshed_us = tokio::time::timeout(ANSWER_MAX * 2, turn).await.map_err(|_| me)?;
        let now_us = self.clock.wall_us();
        let alive = self.cluster.alive();
        refreshed_us.retain(|_, at| Duration::from_micros(now_us.abs_diff(*at)) < wait / 4);
        let is_stale =
            |member: &&Member| member.host != me && !refreshed_us.contains_key(&member.host);
        let stale: Vec<_> = snapshot.value.members.iter().filter(is_stale).collect();
        plant!(self.faults, PurgeByOwners, return Ok(()));
        if stale.is_empty() {
            return Ok(());
        }
        if let Some(down) = stale.iter().find(|member| !alive.contains(&member.host)) {
            return Err(down.host);
        }
        let answers = join_all(stale.iter().map(|member| self.ask(peers, member))).await;
        self.save().await.map_err(|_| me)?;
        let mut outcome = Ok(());
        for (member, has_answered) in stale.into_iter().zip(answers) {
            if has_answered {
                refreshed_us.insert(member.host, now_us);
            } else {
                outcome = Err(member.host);
            }
        }
        outcome
    }

    /// Acts on a rollback by `lost` that a write time bound has revealed. No table has a shorter
    /// wait until all members have places, whose handshake comes first.
    pub(super) async fn recover_by_bound(&self, gap: Duration) -> anyhow::Result<()> {
        let _turn = self.state.recovering.lock().await;
        self.renew().await?;
        let lost = LostTime { copied_us: 0, gap, epoch: self.cluster.epoch() };
        self.note_loss(lost, Wait::FULL).await
    }

    /// Makes the node exit, because its rows of these tables may predate a purge.
    pub(super) fn refuse_tables(&self, tables: String) {
        *self.state.refused_tables.lock() = tables;
        self.commits.runs().refuse();
        self.state.refusal.notify_one();
    }

    /// Takes a new store id after a rollback, unless this process has generated the current one.
    async fn renew(&self) -> Result<(), CommitError> {
        let old = self.commits.store_identity();
        if old.is_kept() {
            let new = StoreId(self.random.next_u128());
            // Log first, because the caller may stop waiting for the commit.
            tracing::warn!(
                old = %old.store, %new,
                "the data directory was rolled back (peers have seen a newer state of it): \
                 it took a new store id"
            );
            self.commits.renew(new).await?;
        }
        Ok(())
    }

    /// Waits until the rows are found to be too old, and records that for later starts.
    pub async fn refused(&self) -> IdentityError {
        self.state.refusal.notified().await;
        if let Err(error) = self.save().await {
            tracing::error!(%error, "could not mark the data directory as too old");
        }
        IdentityError::PredatesPurge { tables: self.state.refused_tables.lock().clone() }
            .with_lone_writes(self.engine.as_ref())
    }

    /// Acts on a place that this store lacks.
    async fn recover(&self, lost: &PlaceReport, wait: Wait, epoch: u64) -> anyhow::Result<()> {
        let _turn = self.state.recovering.lock().await;
        let runs = self.commits.runs();
        let is_superseded = lost.generation < self.report().generation;
        let is_renewed = is_superseded || !self.commits.store_identity().is_kept();
        // After a recovery, the other replicas have the same rows, so a refusal would protect none.
        let mut is_exempt = is_renewed && self.fence.is_exchanged();
        plant!(self.faults, RenewalSkipsAge, is_exempt = is_renewed);
        let gap = runs.gap_before(lost);
        let gap_us = signed_micros(gap);
        let copied_us = runs.wall_us_at(lost.time_us.saturating_sub(gap_us));
        if !is_superseded {
            self.renew().await?;
            runs.supersede(lost.generation);
            self.save().await?;
        }
        if !is_exempt {
            self.note_loss(LostTime { copied_us, gap, epoch }, wait).await?;
        }
        Ok(())
    }

    /// Presents a member's place to it, and returns whether its current place has replaced that.
    async fn ask(&self, peers: &Peers, member: &Member) -> bool {
        let known = self.known(member.host);
        let call =
            Call::postcard(PeerRequest::CheckPlace, &(known, self.wait()), PeerAnswer::Applied);
        let report = peers.call(member, &call.on(Class::Control), ANSWER_MAX).await;
        report.is_ok_and(|report| self.accept(member.host, member.internode, known, report))
    }

    fn accept(
        &self,
        host: HostId,
        address: SocketAddr,
        checked: Option<PlaceReport>,
        report: PlaceReport,
    ) -> bool {
        self.state.met.lock().insert(host);
        // A copy may run at another address. Its places would make the original look rolled back.
        if self.cluster.registered_elsewhere(host, address).is_some() {
            return false;
        }
        host != self.cluster.me() && self.commits.peer_places().replace(host, checked, report)
    }

    /// A run gets a time only once it takes part in its cluster. A trial start of a copy in
    /// isolation must not make its rows look younger.
    fn advance(&self) {
        let Some(snapshot) = self.cluster.snapshot() else { return };
        let me = self.cluster.me();
        let alive = self.cluster.alive();
        let is_reached = |host| host != me && (alive.contains(&host) || self.has_met(host));
        let members = &snapshot.value.members;
        if members.len() == 1 || members.iter().any(|member| is_reached(member.host)) {
            self.commits.runs().advance(self.clock.wall_us());
        }
    }
}

/// Stores the current run and the places of the peers, and returns the stored time.
struct Save(Arc<Runs>, Arc<PeerPlaces>);

impl Mutation for Save {
    type Answer = i64;

    fn size(&self) -> usize {
        size_of::<PlaceReport>()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> i64 {
        self.1.stage(txn);
        self.0.stage(txn)
    }
}
