//! `node.on_empty_disk`: a new node has the name or address of a member that is down.
//!
//! The node registers as a standby of that member, its predecessor. An operator's `starling remove`
//! and the automatic replacement then make the same metadata change; see
//! [`schema::ReplacementChange`]. If the metadata has no names yet, the node joins in the usual
//! way, and only withholds its readiness.
//!
//! Invariant: with `wait` or `replace`, the node is ready only when it has its predecessor's rows,
//! or when the predecessor has returned. A rollout therefore cannot take a second replica away.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use ring::HostId;
use ring::register::ChangeId;
use schema::{ChangeDeclined, ClusterMetadata, Leaving, Member, MetadataChange, ReplacementChange};

use super::reports::{Downtime, Names};
use super::{Membership, MembershipWarnings, PROPOSE_WAIT};
use crate::cluster::Cluster;
use crate::config::{Config, OnEmptyDisk};
use crate::peer::{PeerRequest, Target};
use crate::register::Proposed;

/// How long no member must have reached a node before it is replaced. A restart takes less.
const DOWNTIME_MIN: Duration = Duration::from_secs(30);

/// How long a starting node withholds its readiness while its name is not recorded. The limit keeps
/// a member that is down, or a lost majority of the seeds, from blocking it.
const NAME_WAIT: Duration = Duration::from_secs(10);

const STREAMING: &str = "streaming the rows of the member that this node replaces";

/// The settings of a replacement.
#[derive(Debug, Clone)]
pub struct ReplacementSettings {
    mode: OnEmptyDisk,
    name: Option<String>,
    downtime_min: Duration,
}

impl ReplacementSettings {
    /// Takes the settings of the node with this name.
    pub fn new(config: &Config, name: Option<String>) -> Self {
        let downtime_min = DOWNTIME_MIN;
        #[cfg(feature = "faults")]
        let downtime_min = config.testing.replace_after_s.map_or(downtime_min, Duration::from_secs);
        Self { mode: config.node.on_empty_disk, name, downtime_min }
    }
}

/// What a node knows about a predecessor that the metadata does not record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Predecessor {
    Unknown,
    Found(HostId),
    Absent,
}

impl Predecessor {
    /// Only a node that has not finished joining can have one.
    pub(super) fn at_start(cluster: &Cluster) -> Self {
        let me = cluster.me();
        let is_new =
            cluster.snapshot().is_none_or(|it| it.member(me).is_none() || it.value.is_joining(me));
        if is_new { Self::Unknown } else { Self::Absent }
    }
}

impl Membership {
    /// Returns the change that registers this new node as a standby, if it should be one.
    pub(super) async fn standby_change(&self, value: &ClusterMetadata) -> Option<MetadataChange> {
        if self.replacement.mode == OnEmptyDisk::Join || !value.records_replacements() {
            return None;
        }
        let name = self.replacement.name.clone();
        let candidates = self.candidates(value, &BTreeMap::new()).await;
        let (mut abandoned, others): (Vec<_>, Vec<_>) =
            candidates.into_iter().partition(|host| value.is_standby(*host));
        abandoned.retain(|host| value.name_of(*host) == name.as_deref());
        let predecessor = *others.last()?;
        let change =
            ReplacementChange::StandBy { member: self.member(), name, predecessor, abandoned };
        Some(MetadataChange::Replacement(change))
    }

    /// Takes the next step of a replacement, and publishes why this member is not ready.
    /// `starting_for` is `None` once the node is ready. Returns whether its name is still missing.
    pub(super) async fn follow_replacement(
        &self,
        unrecorded: &mut Predecessor,
        starting_for: Option<Duration>,
    ) -> bool {
        let Some(snapshot) = self.cluster.snapshot() else { return false };
        let value = &snapshot.value;
        self.forget_standbys(value).await;
        let has_name = self.record_name(value).await;
        // A rollout may take the disk as soon as the node is ready. Its successor needs the name.
        let needs_name = !has_name && self.replacement.mode != OnEmptyDisk::Join;
        let awaits_name = needs_name && starting_for.is_some_and(|time| time < NAME_WAIT);
        let reason = if let Some(old) = value.predecessor_of(self.cluster.me()) {
            *unrecorded = Predecessor::Absent;
            self.follow_recorded(value, old).await
        } else if self.replacement.mode == OnEmptyDisk::Join {
            self.warn_of_predecessor(value, unrecorded);
            None
        } else {
            self.follow_unrecorded(value, unrecorded).await
        };
        let reason =
            reason.or_else(|| awaits_name.then(|| "recording this node's name".to_owned()));
        if let Some(news) = &reason
            && reason != self.cluster.replacement_wait()
        {
            tracing::info!("not ready: {news}");
        }
        self.cluster.set_replacement_wait(reason);
        needs_name
    }

    /// Removes this node's standbys that are down, such as the one that a start without the volume
    /// has registered. They would block everything that needs all members.
    async fn forget_standbys(&self, value: &ClusterMetadata) {
        let me = self.cluster.me();
        for standby in value.members.iter().filter(|it| value.predecessor_of(it.host) == Some(me)) {
            let downtime = self.cluster.down_for(standby.host, self.clock.now());
            let is_gone = standby.internode == self.address.internode
                || downtime >= self.replacement.downtime_min;
            let change = MetadataChange::Replacement(ReplacementChange::Forget(standby.host));
            if !is_gone
                || !self.cluster.has_live_majority()
                || change.apply(value, ChangeId::default()).is_err()
            {
                continue;
            }
            let deadline = self.clock.now() + PROPOSE_WAIT;
            let outcome = self.proposals.propose_replacing(standby.clone(), change, deadline).await;
            if outcome.is_ok_and(|it| it != Proposed::Nothing) {
                tracing::warn!(
                    host = %standby.host,
                    "removed this node's standby, which is down. If it had begun to replace this \
                     node, keep its directory: it may hold the only copy of writes at ONE"
                );
            }
        }
    }

    /// Returns whether the metadata is current. A node with `join` records no name.
    async fn record_name(&self, value: &ClusterMetadata) -> bool {
        let me = self.cluster.me();
        let may_replace = self.replacement.mode != OnEmptyDisk::Join;
        let name = if may_replace { self.replacement.name.clone() } else { None };
        if value.name_of(me) == name.as_deref() {
            return true;
        }
        // Without a majority, the proposal would only delay this node's start.
        if !value.is_formed() || !self.cluster.has_live_majority() {
            return false;
        }
        let is_updated = self.propose_step(ReplacementChange::SetName(me, name)).await;
        if is_updated {
            tracing::info!("updated this node's name in the metadata (node.on_empty_disk)");
        }
        is_updated
    }

    async fn propose_step(&self, step: ReplacementChange) -> bool {
        let change = MetadataChange::Replacement(step);
        let outcome = self.proposals.propose(change, self.clock.now() + PROPOSE_WAIT).await;
        if let Err(error) = &outcome {
            tracing::debug!(%error, "could not apply node.on_empty_disk yet, will retry");
        }
        outcome.is_ok()
    }

    fn warn_of_predecessor(&self, value: &ClusterMetadata, known: &mut Predecessor) {
        if *known != Predecessor::Unknown {
            return;
        }
        let warnings = MembershipWarnings::of(&self.cluster, value);
        if let Some((old, _)) = warnings.successors().find(|(_, it)| it.host == self.cluster.me()) {
            *known = Predecessor::Found(old.host);
            tracing::warn!("joined as an additional member (node.on_empty_disk): {}", advice(old));
        }
    }

    async fn follow_recorded(&self, value: &ClusterMetadata, old: HostId) -> Option<String> {
        let mode = self.replacement.mode;
        let Some(old) = value.member(old).filter(|old| !value.is_lost(old.host)) else {
            return (mode != OnEmptyDisk::Join).then(|| STREAMING.to_owned());
        };
        if mode == OnEmptyDisk::Join || self.responds(old).await {
            self.propose_step(ReplacementChange::Release(self.cluster.me())).await;
            return Some("joining as an additional member".to_owned());
        }
        if mode == OnEmptyDisk::Wait {
            return Some(advice(old));
        }
        Some(match self.replace(value, old).await {
            Ok(()) => STREAMING.to_owned(),
            Err(why) => format!("{}. The automatic replacement waits: {why}", advice(old)),
        })
    }

    async fn follow_unrecorded(
        &self,
        value: &ClusterMetadata,
        known: &mut Predecessor,
    ) -> Option<String> {
        if *known == Predecessor::Unknown {
            let Some(names) = self.reported_names(value).await else {
                return Some("waiting for the names of the members that are down".to_owned());
            };
            let best = self.candidates(value, &names).await.pop();
            *known = best.map_or(Predecessor::Absent, Predecessor::Found);
        }
        let Predecessor::Found(old) = *known else { return None };
        let old = value.member(old)?;
        if value.is_lost(old.host) {
            Some(STREAMING.to_owned())
        } else if self.responds(old).await {
            *known = Predecessor::Absent;
            None
        } else if self.replacement.mode == OnEmptyDisk::Replace {
            Some(format!("{}. That is not automatic, because it has recorded no name", advice(old)))
        } else {
            Some(advice(old))
        }
    }

    /// Asks the members for the names that the metadata lacks. Returns `None` if all are down.
    async fn reported_names(&self, value: &ClusterMetadata) -> Option<BTreeMap<HostId, String>> {
        let mut hosts: Vec<_> = value.members.iter().map(|member| member.host).collect();
        hosts.retain(|host| *host != self.cluster.me() && value.name_of(*host).is_none());
        let mut names = BTreeMap::new();
        if hosts.is_empty() {
            return Some(names);
        }
        let is_alone = self.cluster.alive().len() == 1;
        for (_, Names(reported)) in self.reports.gather::<Names>(&hosts).await.reports {
            names.extend(hosts.iter().zip(reported).filter_map(|(host, it)| Some((*host, it?))));
        }
        (!is_alone).then_some(names)
    }

    /// Returns the members with this node's name or address that are down. The best match is last.
    async fn candidates(
        &self,
        value: &ClusterMetadata,
        reported: &BTreeMap<HostId, String>,
    ) -> Vec<HostId> {
        let mut matches = Vec::new();
        for member in value.members.iter().filter(|member| member.host != self.cluster.me()) {
            let has_name = self.shares_name(value, reported, member.host);
            let has_address = member.internode == self.address.internode;
            let is_near = member.datacenter == self.address.datacenter;
            if has_name || has_address {
                // Addresses get recycled, so the name counts for more.
                matches
                    .push(([is_near, has_name, !value.is_lost(member.host), has_address], member));
            }
        }
        matches.sort_by_key(|(rank, _)| *rank);
        let pings: Vec<_> = matches.iter().map(|(_, member)| self.responds(member)).collect();
        let responses = join_all(pings).await;
        let down = matches.iter().zip(responses).filter(|(_, responds)| !responds);
        down.map(|((_, member), _)| member.host).collect()
    }

    fn shares_name(
        &self,
        value: &ClusterMetadata,
        reported: &BTreeMap<HostId, String>,
        host: HostId,
    ) -> bool {
        let name = value.name_of(host).or(reported.get(&host).map(String::as_str));
        name.is_some() && name == self.replacement.name.as_deref()
    }

    /// Pings a member. Gossip can show it as live for seconds after its end.
    async fn responds(&self, member: &Member) -> bool {
        let target = Target { address: member.internode, host: Some(member.host) };
        member.internode != self.address.internode
            && self
                .ask(target, PeerRequest::Ping)
                .await
                .is_some_and(|it| it.from.host == member.host)
    }

    /// Removes the predecessor, or says why that is not safe.
    async fn replace(&self, value: &ClusterMetadata, old: &Member) -> Result<(), String> {
        let reported = self.reported_names(value).await.unwrap_or_default();
        let is_namesake = |it: &Member| {
            it.host != self.cluster.me()
                && !value.is_lost(it.host)
                && it.datacenter == self.address.datacenter
                && self.shares_name(value, &reported, it.host)
        };
        if value.name_of(old.host).is_none() || !is_namesake(old) {
            return Err("that member has not recorded this node's name and data center".to_owned());
        }
        if value.members.iter().any(|it| it.host != old.host && is_namesake(it)) {
            return Err("several members have this node's name".to_owned());
        }
        if value.leaving.contains_key(&old.host) {
            // If it returned, it would take its removal for the end of the decommission.
            return Err("that member was being decommissioned".to_owned());
        }
        let leaving = Some(Leaving::Lost { accepts_loss: false });
        let removal = MetadataChange::SetLeaving { host: old.host, leaving };
        if let Err(ChangeDeclined::Refused(error)) = removal.apply(value, ChangeId::default()) {
            return Err(error.to_string());
        }
        self.check_downtime(value, old.host).await?;
        let deadline = self.clock.now() + PROPOSE_WAIT;
        let outcome = self.proposals.propose_replacing(old.clone(), removal, deadline).await;
        if outcome.map_err(|error| error.to_string())? == Proposed::Nothing {
            return Err("that member has just changed".to_owned());
        }
        tracing::warn!(
            host = %old.host,
            "replacing the member with this node's name, which is down: its disk may hold the only \
             copy of writes at ONE"
        );
        Ok(())
    }

    /// Checks that no other member is down or recovering, and that none has reached `old` lately.
    async fn check_downtime(&self, value: &ClusterMetadata, old: HostId) -> Result<(), String> {
        let gathered = self.reports.gather::<Downtime>(&old).await;
        let mut missing = gathered.missing.iter();
        if let Some(other) = missing.find(|it| it.host != old && !value.is_lost(it.host)) {
            return Err(format!("it needs all other members, including {other}"));
        }
        let min = self.replacement.downtime_min;
        if gathered.reports.iter().any(|(_, Downtime(downtime))| *downtime < min) {
            return Err(format!("that member must stay down for {} s", min.as_secs()));
        }
        Ok(())
    }
}

fn advice(old: &Member) -> String {
    format!(
        "this new node has the name or address of the member {}, which is down. If that member's \
         disk is lost, run `starling remove {}` to replace it",
        old.internode, old.host
    )
}
