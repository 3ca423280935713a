//! The node and cluster status that `/api/status`, `/api/ring` and `/ready` report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::{MemberStatus, RingPartition, Status};
use arc_swap::ArcSwap;
use futures::future::join;
use ring::HostId;
use schema::{DataShares, SchemaLimits, Snapshot};

use super::guard::AllowedHosts;
use super::moves;
use super::outage::{outage, recovering_members};
use crate::auth::{Audit, Clients, Logins, Security};
use crate::backup::{Backups, DroppedTables, Restore};
use crate::clock::{Clock, Random};
use crate::cluster::{Cluster, NodeHistory, Phase, Skews};
use crate::coord::{ClusterView, CoordCounters, Latencies};
use crate::faults::Faults;
use crate::front::Front;
use crate::membership::MembershipWarnings;
use crate::peer::Peers;
use crate::register::Proposals;
use crate::replica::Replica;
use crate::reports::Reports;
use crate::store::commit::CommitHandle;
use crate::store::engine::Engine;
use crate::store::records::old_copy::DropProgress;
use crate::upkeep::anti_entropy::AntiEntropy;
use crate::upkeep::handoff::HandOffProgress;
use crate::upkeep::moves::MoveProgress;
use crate::upkeep::reclaim::erase::Eraser;
use crate::upkeep::reclaim::schedule::Reclaimer;

/// The node components that the admin handlers use.
#[derive(Clone)]
pub struct AdminState {
    /// The latest metadata and the set of live nodes.
    pub cluster: Arc<Cluster>,
    /// The clock by which refusals expire.
    pub clock: Arc<dyn Clock>,
    /// This node's membership phase.
    pub phase: Arc<ArcSwap<Phase>>,
    /// The store's identity and the commit loop's counters.
    pub commits: CommitHandle,
    /// Proposes metadata changes.
    pub proposals: Arc<Proposals>,
    /// The local replica and its counters.
    pub replica: Arc<Replica>,
    /// Peer latencies and speculative retry counters.
    pub latencies: Arc<Latencies>,
    /// The storage engine.
    pub engine: Arc<dyn Engine>,
    /// The clock skew of each peer relative to this node.
    pub skews: Arc<Skews>,
    /// The coordinator's counters.
    pub coordination: Arc<CoordCounters>,
    /// Begins erasures, and knows their progress.
    pub eraser: Arc<Eraser>,
    /// The progress of hinted handoff.
    pub handoff: Arc<HandOffProgress>,
    /// Purges tombstones.
    pub reclaimer: Arc<Reclaimer>,
    /// The progress of streaming ring partitions to this node.
    pub moves: Arc<MoveProgress>,
    /// The anti-entropy service.
    pub anti_entropy: Arc<AntiEntropy>,
    /// The runtime for scans, which must not block a request thread.
    pub upkeep: tokio::runtime::Handle,
    /// The host names under which browsers may open the admin port.
    pub names: Arc<AllowedHosts>,
    /// Injected faults.
    pub faults: Faults,
    /// The CQL front end, with its views and client counters.
    pub front: Arc<Front>,
    /// The release and the commit that it was built from.
    pub version: &'static str,
    /// Takes backups of all nodes.
    pub backups: Arc<Backups>,
    /// Restores rows from a backup.
    pub restore: Arc<Restore>,
    /// Reads the rows of truncated and dropped tables.
    pub dropped: Arc<DroppedTables>,
    /// TLS and the rules of admission, if the node has a secret.
    pub security: Option<Arc<Security>>,
    /// Checks passwords.
    pub logins: Arc<Logins>,
    /// The admitted CQL connections.
    pub clients: Arc<Clients>,
    /// The audit log.
    pub audit: Arc<Audit>,
    /// Whether `/metrics` needs no login.
    pub has_open_metrics: bool,
    /// Connections to other nodes.
    pub peers: Peers,
    /// Collects reports from all members.
    pub reports: Arc<Reports>,
    /// The source of keys.
    pub random: Random,
}

impl AdminState {
    /// Returns the reason why the node does not serve clients, or `None` if it is ready.
    pub fn unready_reason(&self) -> Option<String> {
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
            Some(_) if self.cluster.is_initializing() => {
                Some("running the files of node.init_dir".to_owned())
            }
            Some(_) if self.front.is_dismissed() => {
                Some("this node is stopping or leaving the cluster".to_owned())
            }
            Some(_) => moves::recovery(&self.cluster, self.anti_entropy.fence())
                .or_else(|| self.cluster.replacement_wait()),
        }
    }

    /// Returns this node's view of the cluster.
    pub fn status(&self) -> Status {
        self.status_given(&BTreeSet::new())
    }

    /// `recovering` has the members that are known to be recovering.
    fn status_given(&self, recovering: &BTreeSet<HostId>) -> Status {
        let snapshot = self.cluster.snapshot();
        let store_identity = self.commits.store_identity();
        let unready = self.unready_reason();
        let space = self.engine.maintenance().space().ok();
        let skews = self.skews.all().into_iter();
        let refused = self.cluster.refusals().recent(self.clock.now());
        let problems = snapshot.as_ref().map_or(Vec::new(), |s| self.problems(s, recovering));
        let losses = snapshot.as_ref().map_or(Vec::new(), |snapshot| self.losses(snapshot));
        Status {
            cluster: snapshot.as_ref().map_or(String::new(), |s| s.value.name.clone()),
            cluster_id: snapshot.as_ref().map(|s| s.value.cluster_id.to_string()),
            epoch: self.cluster.epoch(),
            formed: snapshot.as_ref().is_some_and(|s| s.value.is_formed()),
            ready: unready.is_none(),
            reason: unready.or_else(|| self.remark(snapshot.as_deref())).unwrap_or_default(),
            problems: [losses.clone(), problems, refused.clone()].concat(),
            refused,
            logged_batches: self.replica.batch_log().waiting().all,
            moves: snapshot.as_ref().map_or(Vec::new(), |s| moves::describe(&self.cluster, s)),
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
            advice: snapshot.as_ref().map_or(Vec::new(), |snapshot| advice(snapshot)),
            losses,
        }
    }

    /// Like [`Self::status`], but also asks the nodes that moves wait for what holds them up.
    /// During an outage, it asks the live nodes whether they serve reads.
    pub async fn status_with_obstacles(&self) -> Status {
        let (obstacles, recovering) = join(moves::obstacles(self), recovering_members(self)).await;
        let mut status = self.status_given(&recovering);
        if !status.moves.is_empty() {
            status.moves.extend(obstacles);
        }
        status
    }

    /// Returns the warnings to show for a ready node, joined into one line.
    pub fn remark(&self, snapshot: Option<&Snapshot>) -> Option<String> {
        let remarks = self.remarks(snapshot?);
        (!remarks.is_empty()).then(|| remarks.join("; "))
    }

    fn remarks(&self, snapshot: &Snapshot) -> Vec<String> {
        let members = MembershipWarnings::of(&self.cluster, &snapshot.value).on_members();
        members.into_iter().chain(self.differing_conflicts(snapshot)).collect()
    }

    fn problems(&self, snapshot: &Snapshot, recovering: &BTreeSet<HostId>) -> Vec<String> {
        let (alive, me) = (self.cluster.alive(), self.cluster.me());
        let outage = outage(ClusterView { snapshot, alive: &alive, me }, recovering);
        let settings = MembershipWarnings::of(&self.cluster, &snapshot.value).on_settings();
        let remarks =
            self.remarks(snapshot).into_iter().chain(settings).chain(small_racks(snapshot));
        let metadata = self.proposals.stall().into_iter().chain(oversized_schema(snapshot));
        let store = self.commits.store_identity().store;
        let metadata = metadata.chain(self.cluster.outsider_problems(store, self.clock.now()));
        let metadata = metadata.chain(self.proposals.metadata_cache().kept_problem());
        let behind =
            self.anti_entropy.problems(snapshot).into_iter().chain(self.reclaimer.problem());
        let behind = self.late_batches().into_iter().chain(self.kept_old_rows()).chain(behind);
        let keys = self.security.iter().flat_map(|security| security.warnings());
        outage.into_iter().chain(keys).chain(remarks).chain(metadata).chain(behind).collect()
    }

    /// Returns the members' reports that acknowledged writes may be lost.
    fn losses(&self, snapshot: &Snapshot) -> Vec<String> {
        self.anti_entropy.check_loss_reports();
        let reports = snapshot.value.members.iter().filter_map(|member| {
            Some(format!("{} {}", member.internode, self.cluster.loss_of(member.host)?))
        });
        reports.collect()
    }

    fn kept_old_rows(&self) -> Option<String> {
        DropProgress::load(self.engine.as_ref()).ok()??.warning(self.clock.wall_us())
    }

    /// Reports logged batches that are overdue because replicas have not acknowledged them.
    fn late_batches(&self) -> Option<String> {
        let late = self.replica.batch_log().waiting().late;
        let batches = if late == 1 { "logged batch is" } else { "logged batches are" };
        (late > 0).then(|| format!("{late} {batches} waiting here for replicas to acknowledge"))
    }

    /// Reports members whose `tables.default_conflict` differs. The conflict mode of a new table
    /// would then depend on which node coordinates its creation.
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
        let shares = DataShares::of(snapshot);
        let mut members: Vec<_> = snapshot.value.members.iter().collect();
        members.sort_by_key(|member| member.internode);
        members
            .into_iter()
            .map(|member| {
                let partitions = snapshot.value.owned_by(member.host);
                let NodeHistory { name, version, down_since_ms } =
                    self.cluster.history_of(member.host);
                MemberStatus {
                    host_id: member.host.to_string(),
                    store_id: member.store.to_string(),
                    address: member.internode.to_string(),
                    cql: member.cql.to_string(),
                    datacenter: member.datacenter.clone(),
                    rack: member.rack.clone(),
                    state: if alive.contains(&member.host) { "up" } else { "down" }.to_owned(),
                    partitions,
                    role: snapshot.value.role_of(member.host).to_owned(),
                    version,
                    down_since_ms,
                    name,
                    data_share: shares.share_of(member.host),
                }
            })
            .collect()
    }

    /// Returns the owner of each ring partition.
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

/// An unfinished upgrade is not listed among the problems, because a script may wait until there
/// are none before it upgrades the next node.
fn advice(snapshot: &Snapshot) -> Vec<String> {
    let mut advice = plan::replication_advice(&snapshot.value);
    if !snapshot.value.is_upgraded {
        let upgrade = "the upgrade is unfinished: it finishes when all members are up and run this \
                       release, and no seed has lost its vote";
        advice.push(upgrade.to_owned());
    }
    advice
}

fn small_racks(snapshot: &Snapshot) -> BTreeSet<String> {
    let shares = DataShares::of(snapshot);
    snapshot.value.members.iter().filter_map(|member| shares.rack_warning(member)).collect()
}

/// Reports a schema that is over the limit, as after a restore.
fn oversized_schema(snapshot: &Snapshot) -> Option<String> {
    let (bytes, max) = (snapshot.value.schema.size(), SchemaLimits::STATEMENT.schema_bytes);
    (bytes > max).then(|| {
        format!(
            "the schema takes {bytes} bytes and cannot grow, because its limit is {max}: drop \
             unused tables, types or comments"
        )
    })
}

#[expect(clippy::cast_precision_loss, reason = "clock skew is far below 2^53 µs")]
fn skew_ms(skew_us: i64) -> f64 {
    skew_us as f64 / 1_000.0
}

fn acceptors(snapshot: &Snapshot) -> Vec<String> {
    snapshot.value.acceptors.now().as_slice().iter().map(ToString::to_string).collect()
}
