//! Membership: contacts the seeds, forms or joins the cluster, and keeps this node registered.
//!
//! ```text
//! discover   ping every seed, and fetch the metadata if one has any
//! form       if this node is a seed and all seeds report no metadata, propose the first value
//! confirm    before minting a dot, contact all peers, so that they can report a rollback
//! register   propose this node's store id and addresses if the metadata differs
//! listen     after a start, or after the last required member joins, wait briefly until every
//!            member is live and none reports newer metadata
//! ```
//!
//! Invariant: a cluster is formed only after every configured seed has reported that it belongs to
//! none. A late seed delays formation but never causes a split.

mod alone;
pub mod clock_probes;
pub mod gossip;
pub mod liveness;
mod lost_metadata;
pub mod notary;
mod old_copy;
mod registration;
mod remarks;
mod replacement;
pub(crate) mod reports;
mod seeds;
mod twins;
mod upgrade;
pub mod witness;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures::future::join_all;
use ring::StoreId;
use schema::access::Stage;
use schema::{InitialMetadata, Member, MetadataChange, PeerMetadata, Secret, Secrets};
use tokio::time::Instant;

pub(crate) use self::lost_metadata::has_just_formed;
pub use self::lost_metadata::keep_peer_mark;
pub use self::remarks::MembershipWarnings;
use self::replacement::Predecessor;
pub use self::replacement::ReplacementSettings;
pub(crate) use self::seeds::resolve;
pub use self::twins::{DirectoryRefused, may_be_twin};
use self::witness::Witness;
use crate::clock::{Clock, Random};
use crate::cluster::{Cluster, Phase};
use crate::faults::plant;
use crate::peer::{Call, Class, PeerAnswer, PeerReply, PeerRequest, Peers, Target};
use crate::register::{MetadataCache, Proposals, ProposeFailure};
use crate::replica::Fence;
use crate::reports::Reports;
use crate::store::commit::CommitHandle;
use crate::store::engine::Engine;
use crate::store::peer_mark::PeerMark;
use crate::store::records::joined::{NoteJoined, has_joined};

/// The timeout of a request to a seed.
const SEED_WAIT: Duration = Duration::from_secs(1);

/// The timeout of one attempt to form the cluster or to register.
const PROPOSE_WAIT: Duration = Duration::from_secs(10);

/// The interval between rounds before this node is a member.
const EAGER_PAUSE: Duration = Duration::from_millis(100);

/// The interval between rounds once this node is a member, or while an obstacle blocks it.
const CALM_PAUSE: Duration = Duration::from_secs(1);

/// How often a member pings the seeds while another member is unreachable.
const LOOK_PAUSE: Duration = Duration::from_secs(10);

/// The delay between successive seeds' attempts to propose the first value.
const TURN: Duration = Duration::from_secs(1);

/// How long a node waits for the other members before it reports ready anyway. The wait begins at
/// startup, or when the cluster reaches its minimum size.
pub(super) const LISTEN_MAX: Duration = Duration::from_secs(3);

/// The task that makes this node a member and keeps it registered.
pub struct Membership {
    /// This node's view of the cluster.
    pub cluster: Arc<Cluster>,
    /// Fetches newer metadata.
    pub metadata_cache: Arc<MetadataCache>,
    /// Proposes metadata changes.
    pub proposals: Arc<Proposals>,
    /// The commit loop, which holds the store's identity.
    pub commits: CommitHandle,
    /// The storage engine, which records whether this node has ever joined.
    pub engine: Arc<dyn Engine>,
    /// Records whether this node's cluster has other members.
    pub peer_mark: Arc<PeerMark>,
    /// Keeps the store from serving until its peers have been asked whether it was rolled back.
    pub fence: Arc<Fence>,
    /// Checks the places that peers present.
    pub witness: Arc<Witness>,
    /// The highest write time bound that peers may have been sent before this start.
    pub announced_bound_us: i64,
    /// Connections to other nodes.
    pub peers: Peers,
    /// The clock for deadlines.
    pub clock: Arc<dyn Clock>,
    /// The source of ids, keys and jitter.
    pub random: Random,
    /// The settings that this node proposes if it forms the cluster.
    pub terms: FormationSettings,
    /// This node's share of the ring, relative to other nodes.
    pub weight: u16,
    /// The addresses and location that this node registers.
    pub address: MemberAddress,
    /// What this node does if it has the name or address of a member that is down.
    pub replacement: ReplacementSettings,
    /// Asks the members about such a member.
    pub reports: Arc<Reports>,
    /// The current phase.
    pub phase: Arc<ArcSwap<Phase>>,
}

/// The settings that are fixed when a cluster is formed.
#[derive(Debug, Clone)]
pub struct FormationSettings {
    /// The cluster name from the configuration.
    pub name: String,
    /// The number of equal ring partitions.
    pub partitions: u32,
    /// The number of consecutive ring partitions that have distinct owners.
    pub claim_spread: u32,
    /// The number of members that must own ring partitions before the first keyspace is created.
    pub nodes_min: u32,
    /// Whether the first ring is ordered by the members' addresses.
    pub is_ring_ordered: bool,
    /// Whether the cluster requires TLS and a login. Such a node joins no open cluster either.
    pub is_secured: bool,
    /// Fault injection: unless this is zero, a new cluster begins with the previous release's
    /// formats, and a node finishes the upgrade only after it has run for so long.
    pub upgrade_delay: Duration,
}

/// A node's addresses and its location in the topology.
#[derive(Debug, Clone)]
pub struct MemberAddress {
    /// The address for other nodes.
    pub internode: SocketAddr,
    /// The address for clients.
    pub cql: SocketAddr,
    /// The node's data center.
    pub datacenter: String,
    /// The node's rack.
    pub rack: String,
}

/// Each configured seed with its response, if any, in configuration order.
type Found = Vec<(String, Option<PeerReply>)>;

impl Membership {
    /// Runs until the task is dropped, or until the cluster refuses this node's directory.
    pub async fn run(&self) -> DirectoryRefused {
        let may_upgrade_at = self.clock.now() + self.terms.upgrade_delay;
        let mut listens_since = self.clock.now();
        let mut all_answered_at = None;
        let mut looked_at = None;
        let mut member_since = None;
        let mut is_accepted = false;
        let mut predecessor = Predecessor::at_start(&self.cluster);
        let mut reported = Vec::new();
        let mut was_ready = false;
        let mut has_joined = false;
        let mut is_weighed = false;
        let mut asked_at = None;
        if self.cluster.snapshot().is_some_and(|it| it.member(self.cluster.me()).is_some()) {
            // Damage may have cost the record, and newer metadata may no longer list this node.
            self.note_joined().await;
        }
        if self.is_only_member() {
            // Learn whether the seeds belong to another cluster before serving clients.
            self.ping_seeds().await;
        }
        loop {
            let mut phase = match self.advance(&mut all_answered_at).await {
                Ok(phase) => phase,
                Err(refusal) => return refusal,
            };
            if !has_joined && let Some(reason) = self.was_member() {
                self.enter(phase);
                // If the departure is news, `moves` tells a leave from a removal and stops the node.
                tokio::time::sleep(CALM_PAUSE).await;
                return DirectoryRefused(reason);
            }
            if phase == Phase::Member {
                // Record this before listening: a node removed meanwhile must not rejoin.
                has_joined = has_joined || self.note_joined().await;
                // This too, because a cluster with too few owners listens until it has more.
                self.ask_for_share(&mut asked_at).await;
            }
            let now = self.clock.now();
            let lacking = self.lacking_members();
            if lacking > 0 {
                // Restart the wait, because the missing members have not joined yet.
                listens_since = now;
            }
            let is_new = now.saturating_duration_since(listens_since) < LISTEN_MAX;
            let silent = self.silent_members().max(lacking);
            // Stay ready if a peer goes down, or readiness probes would divert this node's clients.
            let has_listened = lacking == 0 && **self.phase.load() == Phase::Member;
            if phase == Phase::Member && is_new && !has_listened && silent > 0 {
                phase = Phase::Listening { silent };
            }
            let mut needs_name = false;
            if phase == Phase::Member {
                let membership = now.saturating_duration_since(*member_since.get_or_insert(now));
                let starting_for = (!was_ready).then_some(membership);
                needs_name =
                    Box::pin(self.follow_replacement(&mut predecessor, starting_for)).await;
                is_weighed = is_weighed || self.ask_for_weight().await;
                if now >= may_upgrade_at {
                    Box::pin(self.finish_upgrade(!was_ready)).await;
                }
                is_accepted = is_accepted || self.forget_lone_writes().await;
            }
            let is_calm =
                matches!(phase, Phase::Member | Phase::Former) || phase.obstacle().is_some();
            self.enter(phase);
            if self.should_look(looked_at) {
                self.ping_seeds().await;
                looked_at = Some(self.clock.now());
            }
            self.log_remarks(&mut reported);
            let is_open = !self.cluster.is_initializing();
            let is_ready = is_open
                && **self.phase.load() == Phase::Member
                && !self.fence.is_up()
                && self.cluster.replacement_wait().is_none();
            if is_ready && !was_ready {
                if needs_name {
                    tracing::warn!(
                        "this node's name is not recorded yet (node.on_empty_disk): until it is, \
                         a successor with an empty disk waits for `starling remove`"
                    );
                }
                tracing::info!("ready: clients connect to {}", self.address.cql);
            }
            was_ready = is_ready;
            let pause = if is_calm && is_open { CALM_PAUSE } else { EAGER_PAUSE };
            tokio::time::sleep(pause / 2 + self.random.up_to(pause)).await;
        }
    }

    /// Returns whether to ping the seeds again. A node that started with metadata pings them at
    /// least once, to learn whether it is a seed. It also pings them while a member is unreachable:
    /// addresses may have changed, and the seeds' names resolve to the current ones. The only
    /// member of a cluster keeps pinging other seeds, which may turn out to be another cluster's.
    fn should_look(&self, looked_at: Option<Instant>) -> bool {
        let pause = match &**self.phase.load() {
            // Without metadata, every round already starts by pinging the seeds.
            _ if self.cluster.snapshot().is_none() => return false,
            Phase::Listening { .. } => return false,
            Phase::Member if self.is_only_member() && self.has_other_seeds() => LOOK_PAUSE,
            Phase::Member if looked_at.is_some() && self.silent_members() == 0 => return false,
            Phase::Member => LOOK_PAUSE,
            _ => CALM_PAUSE,
        };
        let Some(looked_at) = looked_at else { return true };
        self.clock.now().saturating_duration_since(looked_at) >= pause
    }

    fn enter(&self, phase: Phase) {
        if **self.phase.load() == phase {
            return;
        }
        if let Some(obstacle) = phase.obstacle() {
            tracing::warn!("not a member of the cluster yet: {obstacle}");
        } else if let Some(waits_for) = phase.waits_for() {
            tracing::info!("{waits_for}");
        }
        self.phase.store(Arc::new(phase));
    }

    async fn advance(
        &self,
        all_answered_at: &mut Option<Instant>,
    ) -> Result<Phase, DirectoryRefused> {
        if self.cluster.snapshot().is_none() {
            let found = self.ping_seeds().await;
            if self.cluster.snapshot().is_none() {
                // There is no cluster yet, so no peer can have seen this store.
                self.fence.note_asked();
                return Ok(self.form(&found, all_answered_at).await);
            }
        }
        self.end_wait_for_metadata();
        let current = || self.cluster.snapshot().expect("installed metadata is never removed");
        let own = current();
        self.check_reform(&own).await?;
        self.check_twin(&own).await?;
        notary::redeem(&self.peers, &self.commits).await;
        let is_confirmed = self.confirm().await;
        // The peers may have shown that this node is registered at another address by now.
        let snapshot = current();
        if snapshot.epoch() != own.epoch() {
            self.check_twin(&snapshot).await?;
        }
        if !self.witness.check_old_copy(&snapshot).await {
            return Ok(self.unconfirmed_phase());
        }
        if self.was_member().is_some() {
            // Purging ignores a former member, so its rows may be stale and must not be served.
            return Ok(Phase::Former);
        }
        self.fence.note_asked();
        let refusal = if self.is_only_member() { self.foreign_seed() } else { self.wrong_name() };
        if let Some(obstacle) = self.outdated().or(refusal).or_else(|| self.open_cluster()) {
            return Ok(Phase::Registering { obstacle: Some(obstacle) });
        }
        if !is_confirmed {
            self.stamp_alone();
            return Ok(self.unconfirmed_phase());
        }
        Ok(match self.register(&snapshot).await {
            Phase::Member => Box::pin(self.witness.drop_old_rows(&self.peers)).await,
            phase => phase,
        })
    }

    /// A node at another address may be a copy, so it serves no client before it is registered.
    fn unconfirmed_phase(&self) -> Phase {
        match self.cluster.registered_elsewhere(self.cluster.me(), self.address.internode) {
            Some(_) => Phase::Registering { obstacle: None },
            None => Phase::Confirming,
        }
    }

    /// Returns an error message if this node has started among nodes of an unsupported release.
    fn outdated(&self) -> Option<String> {
        if **self.phase.load() == Phase::Member {
            return None;
        }
        self.cluster.outdated_obstacle(self.clock.now())
    }

    /// Returns an error message if this node requires a login, but the cluster has no roles yet.
    fn open_cluster(&self) -> Option<String> {
        let is_open = self.cluster.snapshot()?.value.access.stage == Stage::Open;
        let advice = "the cluster is not secured yet: pass --insecure with the secret until you \
                      have run `starling secure nodes`";
        (self.terms.is_secured && is_open).then(|| advice.to_owned())
    }

    fn is_only_member(&self) -> bool {
        let snapshot = self.cluster.snapshot();
        snapshot.is_some_and(|it| it.value.members.iter().map(|it| it.host).eq([self.cluster.me()]))
    }

    fn has_other_seeds(&self) -> bool {
        let seeds = self.cluster.seeds();
        seeds.len() < self.proposals.seeds().as_slice().len()
            || seeds.values().any(|seed| seed.host != Some(self.cluster.me()))
    }

    /// Describes the first seed that has refused this node's handshake, if any.
    fn refusing_seed(&self) -> Option<String> {
        self.cluster.seeds().iter().find_map(|(name, seed)| {
            let reason = self.cluster.refusals().by_peer(seed.address, self.clock.now())?;
            Some(format!("the seed {name} refuses this node: {reason}"))
        })
    }

    /// Returns an error message if a seed belongs to another cluster than this node's directory.
    /// Clients that meant to reach the seed's cluster would otherwise write into this one.
    fn foreign_seed(&self) -> Option<String> {
        self.refusing_seed().map(|refusal| {
            format!(
                "{refusal}. This data directory holds a cluster of its own. To join the seeds' \
                 cluster, start with an empty directory; to use this data, start without those seeds"
            )
        })
    }

    /// Returns an error message if the other members refuse this node because its `cluster.name`
    /// has changed. Renaming the cluster on all nodes is allowed.
    fn wrong_name(&self) -> Option<String> {
        let snapshot = self.cluster.snapshot()?;
        let now = self.clock.now();
        let was = &snapshot.value.name;
        let is = &self.terms.name;
        let refuses = |it: &Member| self.cluster.refusals().by_peer(it.internode, now).is_some();
        let is_cut_off = self.cluster.alive().len() == 1;
        (was != is && is_cut_off && snapshot.value.members.iter().any(refuses)).then(|| {
            format!("the other members refuse this node: cluster.name is {is:?}, and was {was:?}")
        })
    }

    /// Logs the warnings about members that are new since the previous round.
    fn log_remarks(&self, reported: &mut Vec<String>) {
        let Some(snapshot) = self.cluster.snapshot() else { return };
        // After a reform, the vote of a store that has not registered yet would look lost.
        let store = self.commits.store_identity().store;
        if snapshot.member(self.cluster.me()).is_some_and(|entry| entry.store != store) {
            return;
        }
        let warnings = MembershipWarnings::of(&self.cluster, &snapshot.value);
        let mut remarks = warnings.on_members();
        remarks.extend(warnings.too_few_votes());
        for remark in remarks.iter().filter(|remark| !reported.contains(remark)) {
            tracing::info!("{remark}");
        }
        *reported = remarks;
    }

    /// Returns how many more members the cluster needs before it serves clients.
    fn lacking_members(&self) -> usize {
        let Some(snapshot) = self.cluster.snapshot() else { return 0 };
        (snapshot.value.nodes_min as usize).saturating_sub(snapshot.value.owner_count())
    }

    /// Returns the number of other members that are not live or that report newer metadata.
    fn silent_members(&self) -> usize {
        let Some(snapshot) = self.cluster.snapshot() else { return 0 };
        let alive = self.cluster.alive();
        let known_of = self.cluster.peer_metadata();
        let known = self.cluster.version();
        let me = self.cluster.me();
        let is_silent = |member: &&Member| {
            let is_ahead = |peer: &PeerMetadata| Some(peer.version) > known;
            member.host != me
                && (!alive.contains(&member.host)
                    || known_of.get(&member.host).is_some_and(is_ahead))
        };
        snapshot.value.members.iter().filter(is_silent).count()
    }

    async fn ask(&self, target: Target, request: PeerRequest) -> Option<PeerReply> {
        let call = Call::applied(request, Bytes::new()).on(Class::Control);
        self.peers.send(target, &call, self.clock.now() + SEED_WAIT).await.ok()
    }

    /// Proposes the first value once all seeds have responded and it is this seed's turn.
    async fn form(&self, found: &Found, all_answered_at: &mut Option<Instant>) -> Phase {
        let silent = found.iter().filter(|(_, reply)| reply.is_none());
        let silent: Vec<String> = silent.map(|(seed, _)| self.describe_seed(seed)).collect();
        if !silent.is_empty() {
            *all_answered_at = None;
            return match self.outdated().or_else(|| self.refusing_seed()) {
                Some(obstacle) => Phase::Registering { obstacle: Some(obstacle) },
                None => Phase::Seeds { silent },
            };
        }
        let seeds = found.iter().filter_map(|(_, reply)| Some(&reply.as_ref()?.from));
        let stores: BTreeMap<StoreId, SocketAddr> =
            seeds.map(|seed| (seed.store, seed.internode)).collect();
        if stores.len() != found.len() {
            let obstacle = "two addresses in cluster.seeds belong to the same node".to_owned();
            return Phase::Forming { obstacle: Some(obstacle) };
        }
        let mine = self.commits.store_identity().store;
        let Some(turn) = stores.keys().position(|store| *store == mine) else {
            return Phase::Forming { obstacle: None };
        };
        if let Some(obstacle) = self.lost_metadata() {
            return Phase::Registering { obstacle: Some(obstacle) };
        }
        let turn = TURN * u32::try_from(turn).expect("there are at most five seeds");
        let since = *all_answered_at.get_or_insert_with(|| self.clock.now());
        if self.clock.now().saturating_duration_since(since) < turn {
            return Phase::Forming { obstacle: None };
        }
        let is_current = |reply: &PeerReply| !reply.from.is_previous_release;
        let is_upgraded = found.iter().all(|(_, reply)| reply.as_ref().is_some_and(is_current));
        let founding = self.founding(is_upgraded);
        let deadline = self.clock.now() + PROPOSE_WAIT;
        match self.proposals.form(&stores, &founding, deadline).await {
            Ok(()) => Phase::Registering { obstacle: None },
            Err(error) => Phase::Forming { obstacle: Some(error.to_string()) },
        }
    }

    fn founding(&self, is_upgraded: bool) -> InitialMetadata {
        let FormationSettings { name, partitions, claim_spread, nodes_min, is_secured, .. } =
            self.terms.clone();
        let key = self.random.next_key();
        InitialMetadata {
            cluster_id: uuid::Builder::from_random_bytes(self.random.next_u128().to_be_bytes())
                .into_uuid(),
            name,
            partitions,
            claim_spread,
            nodes_min,
            is_secured,
            is_upgraded: is_upgraded && self.terms.upgrade_delay.is_zero(),
            member: self.member(),
            secrets: Secrets { current: Secret { id: 0, key }, previous: None },
        }
    }

    fn member(&self) -> Member {
        let MemberAddress { internode, cql, datacenter, rack } = self.address.clone();
        let store = self.commits.store_identity().store;
        Member { host: self.cluster.me(), store, internode, cql, datacenter, rack }
    }

    /// Lets the peers report a rollback, and returns whether the store is now confirmed.
    ///
    /// The handshake of each request presents the peer's place. One response is enough, but all
    /// peers are asked, because another one may have seen more.
    async fn confirm(&self) -> bool {
        let store_identity = self.commits.store_identity();
        if store_identity.is_confirmed {
            return self.check_retired().await;
        }
        let Some(snapshot) = self.cluster.snapshot() else { return false };
        let me = self.cluster.me();
        let others = snapshot.value.members.iter().filter(|member| member.host != me);
        let asked = others.map(|peer| self.lost_time(peer, store_identity.store));
        let answers = join_all(asked).await;
        let lost = answers.iter().copied().flatten().max();
        let mut bound = lost.filter(|it| !it.is_zero());
        // The bound would hide these bugs.
        plant!(self.witness.faults, NumberWithoutRun, bound = None);
        plant!(self.witness.faults, RunWithoutNumber, bound = None);
        let confirmed = if let Some(lost) = bound {
            self.witness.recover_by_bound(lost).await
        } else if lost.is_some() || answers.is_empty() {
            self.commits.confirm().await.map(drop).map_err(Into::into)
        } else {
            return false;
        };
        if let Err(error) = &confirmed {
            tracing::error!(%error, "could not confirm this store's identity");
        }
        confirmed.is_ok()
    }

    /// Checks the age of the rows before a new store id is registered for them. The id of a refused
    /// copy would otherwise count as a second lost change log, which ends the consumers' positions.
    ///
    /// No peer has a place of release 0.1.4, so only the bound of the old id tells the age of its
    /// rows. For those, this returns `false` until a peer has responded.
    async fn check_retired(&self) -> bool {
        let identity = self.commits.store_identity();
        let Some(retired) = identity.retired() else { return true };
        let runs = self.commits.runs();
        if !runs.has_history() {
            return true;
        }
        let Some(snapshot) = self.cluster.snapshot() else { return true };
        if snapshot.member(identity.host).is_some_and(|entry| entry.store == identity.store) {
            return true;
        }
        let others = snapshot.value.members.iter().filter(|member| member.host != identity.host);
        let answers = join_all(others.map(|peer| self.lost_time(peer, retired))).await;
        if !runs.follows_unlisted() {
            // The handshakes have presented the peers' places.
            return true;
        }
        let Some(lost) = answers.iter().copied().flatten().max() else {
            // A reform that names this store has given up on the peers.
            return answers.is_empty() || snapshot.value.acceptors.now().contains(identity.store);
        };
        let recorded = self.witness.recover_by_bound(lost).await;
        if let Err(error) = &recorded {
            tracing::error!(%error, "could not record a rollback of the data directory");
        }
        recorded.is_ok()
    }

    /// Asks a peer how far its write time bound of `store` is ahead of this disk.
    ///
    /// Every start needs this request: its handshake presents the peer's place, and its response
    /// confirms the store. The bound reveals a rollback even if the peer knows no place.
    async fn lost_time(&self, peer: &Member, store: StoreId) -> Option<Duration> {
        for address in self.cluster.addresses_of(peer) {
            let target = Target { address, host: Some(peer.host) };
            let reply = self.ask(target, PeerRequest::HighestEpoch { store }).await;
            if let Some(reply) = &reply {
                // Newer metadata may show that this node is no longer a member.
                let deadline = self.clock.now() + SEED_WAIT;
                self.metadata_cache.catch_up(reply.from.internode, reply.epoch, deadline).await;
            }
            let answer = reply.map(|reply| reply.answer);
            if let Some(PeerAnswer::HighestEpoch { bound_us, .. }) = answer {
                let lost_us = bound_us.map_or(0, |it| it.saturating_sub(self.announced_bound_us));
                return Some(Duration::from_micros(lost_us.try_into().unwrap_or(0)));
            }
        }
        None
    }

    /// Returns an error message if this node is a former member. Returns `None` if it is a member
    /// or has never been one.
    fn was_member(&self) -> Option<String> {
        let snapshot = self.cluster.snapshot()?;
        let is_member = snapshot.member(self.cluster.me()).is_some();
        // A first value lists only its proposer. This store has joined an earlier cluster.
        let store = self.commits.store_identity().store;
        if !self.fence.is_exchanged() && has_just_formed(&snapshot, store) {
            return None;
        }
        let was_member = !is_member && has_joined(self.engine.as_ref()).unwrap_or(true);
        was_member.then(|| {
            "this directory belongs to a node that has left the cluster: start with an empty one, \
             or mount this node's volume if it is missing. If the node was removed or replaced, \
             keep this directory: it may hold the only copy of writes at ONE"
                .to_owned()
        })
    }

    /// Requests a share of the ring if this member should have one but does not. That can happen at
    /// any time: a standby gets none from the removal of a predecessor in another data center.
    async fn ask_for_share(&self, asked_at: &mut Option<Instant>) {
        let me = self.cluster.me();
        let now = self.clock.now();
        let Some(snapshot) = self.cluster.snapshot() else { return };
        let value = &snapshot.value;
        let Some(member) = value.member(me) else { return };
        if !value.lacks_share(me) {
            return;
        }
        if asked_at.is_none_or(|at| now.saturating_duration_since(at) >= LOOK_PAUSE) {
            *asked_at = Some(now);
            let change = MetadataChange::Join(member.clone());
            let proposal =
                self.proposals.propose_replacing(member.clone(), change, now + PROPOSE_WAIT);
            if let Err(error) = proposal.await {
                tracing::info!(%error, "this node owns no partitions yet");
            }
        }
    }

    /// Proposes this node's weight if the metadata has a different one. Returns `false` if the
    /// caller should retry.
    async fn ask_for_weight(&self) -> bool {
        let Some(snapshot) = self.cluster.snapshot() else { return false };
        let host = self.cluster.me();
        let weight = self.weight;
        if snapshot.value.weight_of(host) == weight {
            return true;
        }
        let deadline = self.clock.now() + PROPOSE_WAIT;
        let proposed =
            self.proposals.propose(MetadataChange::SetWeight { host, weight }, deadline).await;
        if let Err(error) = &proposed {
            tracing::warn!(%error, "could not apply node.weight: this node's share is unchanged");
        }
        // A rejected weight stays rejected until an operator changes it and restarts the node.
        !matches!(proposed, Err(ProposeFailure::NoAgreement { .. }))
    }

    /// Records on disk that this node has joined the cluster.
    async fn note_joined(&self) -> bool {
        if has_joined(self.engine.as_ref()) == Ok(true) {
            return true;
        }
        self.commits.commit(NoteJoined).await.is_ok()
    }
}
