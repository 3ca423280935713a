//! What this node knows, in the form in which operators read it.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use schema::{Copies, Leaving, Snapshot};
use serde::Serialize;

use super::guard::OwnNames;
use super::outage::outage;
use crate::backup::{Backups, Restore};
use crate::cluster::Cluster;
use crate::coord::{ClusterView, CoordCounters, Latencies};
use crate::faults::Faults;
use crate::front::Front;
use crate::node::Skews;
use crate::peer::PeerCounters;
use crate::register::Proposals;
use crate::replica::Replica;
use crate::store::commit::CommitHandle;
use crate::store::engine::Engine;
use crate::upkeep::anti_entropy::AntiEntropy;
use crate::upkeep::handoff::HandOffProgress;
use crate::upkeep::membership::{Phase, Remarks};
use crate::upkeep::moves::MoveProgress;
use crate::upkeep::purge::PurgeCounters;

/// The parts of a node that operators look at.
#[derive(Clone)]
pub struct AdminState {
    /// The newest metadata, and who is alive.
    pub cluster: Arc<Cluster>,
    /// How far this node has come.
    pub phase: Arc<ArcSwap<Phase>>,
    /// Whose store it is, and what the commit loop has done.
    pub commits: CommitHandle,
    /// Changes of the metadata.
    pub proposals: Arc<Proposals>,
    /// What should not happen, counted.
    pub replica: Arc<Replica>,
    /// What did not reach other nodes.
    pub peers: Arc<PeerCounters>,
    /// How fast they answer, and what that has led to.
    pub latencies: Arc<Latencies>,
    /// What is on disk.
    pub engine: Arc<dyn Engine>,
    /// How far the clocks of others are from this one's.
    pub skews: Skews,
    /// What operations have needed.
    pub coordination: Arc<CoordCounters>,
    /// How hand-over gets on.
    pub handoff: Arc<HandOffProgress>,
    /// What purging has done.
    pub purged: Arc<PurgeCounters>,
    /// How far this node is with partitions that move to it.
    pub moves: Arc<MoveProgress>,
    /// How replicas are compared.
    pub anti_entropy: Arc<AntiEntropy>,
    /// By which names browsers may open the port.
    pub names: Arc<OwnNames>,
    /// Injected faults.
    pub faults: Faults,
    /// What clients see and have asked for.
    pub front: Arc<Front>,
    /// The release and the commit that it was built from.
    pub version: &'static str,
    /// Copies of the stores of all nodes.
    pub backups: Arc<Backups>,
    /// The way in for rows of such copies.
    pub restore: Arc<Restore>,
}

/// The cluster as this node knows it.
#[derive(Debug, Serialize)]
pub struct Status {
    /// Its name.
    pub cluster: String,
    /// Its id; none before it is formed.
    pub cluster_id: Option<String>,
    /// The epoch of the metadata.
    pub epoch: u64,
    /// Whether enough nodes own partitions.
    pub formed: bool,
    /// Whether this node serves clients.
    pub ready: bool,
    /// Why it does not, or what else an operator should know of it.
    pub reason: String,
    /// What an operator should look after, a sentence each: dead nodes with what fails without them,
    /// settings that differ, a seed that lost its vote. Empty where all is well.
    pub problems: Vec<String>,
    /// Logged batches that this node keeps until all of their partitions are written.
    pub logged_batches: usize,
    /// Nodes that come or go, and how far they are, a sentence each. Empty where nothing moves.
    pub moves: Vec<String>,
    /// Bytes that the store holds, about; none where that cannot be read.
    pub disk_used_bytes: Option<u64>,
    /// Bytes that its disk has left.
    pub disk_free_bytes: Option<u64>,
    /// The release and the commit it was built from.
    pub version: String,
    /// This node.
    pub host_id: String,
    /// Its store.
    pub store_id: String,
    /// Whether the store may lack what was acknowledged: it is being filled from its peers, answers
    /// no reads and stamps no writes.
    pub fenced: bool,
    /// All registered nodes.
    pub members: Vec<MemberStatus>,
    /// The stores that agree on the metadata.
    pub acceptors: Vec<String>,
    /// How far the clocks of other nodes are from this one's, in milliseconds, by host id.
    pub clock_skew_ms: BTreeMap<String, f64>,
}

/// A registered node.
#[derive(Debug, Serialize)]
pub struct MemberStatus {
    /// Its permanent name.
    pub host_id: String,
    /// Its store.
    pub store_id: String,
    /// Where other nodes reach it.
    pub address: String,
    /// Where clients reach it.
    pub cql: String,
    /// Its data center.
    pub datacenter: String,
    /// Its rack.
    pub rack: String,
    /// `up` or `down`, as this node sees it.
    pub state: &'static str,
    /// How many partitions it owns.
    pub partitions: usize,
    /// `replica`, or `coordinator` where it owns nothing; `joining`, `leaving` or `lost` while it comes or goes.
    pub role: &'static str,
}

/// A partition of the ring in one data center.
#[derive(Debug, Serialize)]
pub struct RingPartition {
    /// Its number.
    pub number: usize,
    /// Its last token.
    pub end: i64,
    /// The host id of its owner.
    pub owner: String,
}

impl AdminState {
    /// Why clients are not served; none where they are.
    pub fn unready_because(&self) -> Option<String> {
        let phase = self.phase.load();
        let waits_for = phase.waits_for();
        let is_in = matches!(**phase, Phase::Confirming | Phase::Listening { .. } | Phase::Member);
        match self.cluster.snapshot() {
            _ if !is_in => waits_for,
            None => Some("no cluster metadata yet".to_owned()),
            Some(snapshot) if !snapshot.value.is_formed() => {
                let (have, need) = (snapshot.value.owner_count(), snapshot.value.nodes_min);
                Some(format!("{have} of {need} nodes have registered"))
            }
            Some(_) if waits_for.is_some() => waits_for,
            Some(_) if self.anti_entropy.fence().is_up() => {
                Some("recovering rows from the other replicas".to_owned())
            }
            Some(_) => None,
        }
    }

    /// The cluster as this node knows it.
    pub fn status(&self) -> Status {
        let snapshot = self.cluster.snapshot();
        let store_identity = self.commits.store_identity();
        let unready = self.unready_because();
        let space = self.engine.space().ok();
        let skews = self.skews.all().into_iter();
        Status {
            cluster: snapshot.as_ref().map_or(String::new(), |s| s.value.name.clone()),
            cluster_id: snapshot.as_ref().map(|s| s.value.cluster_id.to_string()),
            epoch: self.cluster.epoch(),
            formed: snapshot.as_ref().is_some_and(|s| s.value.is_formed()),
            ready: unready.is_none(),
            reason: unready.or_else(|| self.remark(snapshot.as_deref())).unwrap_or_default(),
            problems: snapshot.as_ref().map_or(Vec::new(), |s| self.problems(s)),
            logged_batches: self.replica.batch_log().waiting().all,
            moves: snapshot.as_ref().map_or(Vec::new(), |s| moves(s)),
            disk_used_bytes: space.map(|space| space.used_bytes),
            disk_free_bytes: space.map(|space| space.free_bytes),
            version: self.version.to_owned(),
            host_id: store_identity.host.to_string(),
            store_id: store_identity.store.to_string(),
            fenced: self.anti_entropy.fence().is_up(),
            members: snapshot.as_ref().map_or(Vec::new(), |s| self.members(s)),
            acceptors: snapshot.as_ref().map_or(Vec::new(), |s| acceptors(s)),
            clock_skew_ms: skews
                .map(|(host, skew_us)| (host.to_string(), skew_ms(skew_us)))
                .collect(),
        }
    }

    /// What an operator should know of a node that serves.
    pub fn remark(&self, snapshot: Option<&Snapshot>) -> Option<String> {
        let remarks = self.remarks(snapshot?);
        (!remarks.is_empty()).then(|| remarks.join("; "))
    }

    fn remarks(&self, snapshot: &Snapshot) -> Vec<String> {
        let members = Remarks::of(&self.cluster, &snapshot.value).on_members();
        members.into_iter().chain(self.differing_conflicts(snapshot)).collect()
    }

    fn problems(&self, snapshot: &Snapshot) -> Vec<String> {
        let (alive, me) = (self.cluster.alive(), self.cluster.me());
        let outage = outage(ClusterView { snapshot, alive: &alive, me });
        let settings = Remarks::of(&self.cluster, &snapshot.value).on_settings();
        let remarks = self.remarks(snapshot).into_iter().chain(settings);
        outage.into_iter().chain(remarks).chain(self.late_batches()).collect()
    }

    /// Says that batches wait for nodes that do not take their part.
    fn late_batches(&self) -> Option<String> {
        let late = self.replica.batch_log().waiting().late;
        let batches = if late == 1 { "logged batch waits" } else { "logged batches wait" };
        (late > 0).then(|| format!("{late} {batches} here for replicas to take their part"))
    }

    /// Says which members give another conflict mode to tables that name none, for then it depends on
    /// the node that is asked what a new table does with concurrent writes.
    fn differing_conflicts(&self, snapshot: &Snapshot) -> Option<String> {
        let mut nodes: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for member in &snapshot.value.members {
            if let Some(conflict) = self.cluster.default_conflict_of(member.host) {
                nodes.entry(conflict).or_default().push(member.internode.to_string());
            }
        }
        let all =
            nodes.iter().map(|(conflict, nodes)| format!("{conflict} on {}", nodes.join(", ")));
        (nodes.len() > 1).then(|| {
            let all = all.collect::<Vec<_>>().join(" and ");
            format!("tables.default_conflict differs: {all}")
        })
    }

    fn members(&self, snapshot: &Snapshot) -> Vec<MemberStatus> {
        let alive = self.cluster.alive();
        let mut members: Vec<_> = snapshot.value.members.iter().collect();
        members.sort_by_key(|member| member.internode);
        members
            .into_iter()
            .map(|member| {
                let partitions = snapshot.value.owned_by(member.host);
                MemberStatus {
                    host_id: member.host.to_string(),
                    store_id: member.store.to_string(),
                    address: member.internode.to_string(),
                    cql: member.cql.to_string(),
                    datacenter: member.datacenter.clone(),
                    rack: member.rack.clone(),
                    state: if alive.contains(&member.host) { "up" } else { "down" },
                    partitions,
                    role: snapshot.value.role_of(member.host),
                }
            })
            .collect()
    }

    /// The owner of each partition.
    pub fn ring(&self) -> Vec<RingPartition> {
        let Some(snapshot) = self.cluster.snapshot() else { return Vec::new() };
        let tokens = snapshot.ring.tokens();
        tokens
            .map(|(partition, token, owner)| RingPartition {
                number: partition.index(),
                end: token.value(),
                owner: owner.to_string(),
            })
            .collect()
    }
}

/// What moves, for operators: who gets copies of partitions, and who is to go.
fn moves(snapshot: &Snapshot) -> Vec<String> {
    let copies = snapshot.copies();
    let members = snapshot.value.members.iter().filter_map(|member| {
        let Copies { held, planned, to_copy } =
            copies.get(&member.host).copied().unwrap_or_default();
        let address = member.internode;
        let (has, gives) = (planned - to_copy, held.saturating_sub(planned - to_copy));
        match snapshot.value.leaving.get(&member.host) {
            Some(Leaving::Decommissioning) if gives == 0 => {
                Some(format!("{address} is leaving: it hands over what it keeps for others"))
            }
            Some(Leaving::Decommissioning) => {
                Some(format!("{address} is leaving: it has {gives} copies to hand over"))
            }
            Some(Leaving::Lost { .. }) => {
                Some(format!("{address} is gone: {gives} of its copies are still to be made again"))
            }
            None if to_copy > 0 => Some(format!("{address} has {has} of {planned} copies")),
            None => None,
        }
    });
    members.collect()
}

#[expect(clippy::cast_precision_loss, reason = "clocks are not so far apart")]
fn skew_ms(skew_us: i64) -> f64 {
    skew_us as f64 / 1_000.0
}

fn acceptors(snapshot: &Snapshot) -> Vec<String> {
    snapshot.value.acceptors.now().as_slice().iter().map(ToString::to_string).collect()
}
