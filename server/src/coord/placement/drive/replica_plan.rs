//! Replica plans: the replicas of a row, which of them are live, their stand-ins, and the responses
//! that the consistency level requires.
//!
//! Every operation gets a plan before it sends a request. This module also checks responses against
//! the plan's metadata epoch, and fetches newer metadata when a replica reports it.
//!
//! Invariant: a response counts only if the replica set did not change between the plan's metadata
//! epoch and the sender's.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ring::{HostId, PartitionId, Partitions, StandIn, Tally, Token, Unavailable};
use schema::{KeyspaceEntry, PartitionWrite, RowRead, Snapshot, Table};
use tokio::time::Instant;
use types::Consistency;

use super::plan_cache::PlanKey;
use crate::coord::Coordinator;
use crate::coord::ack_count::{AckCount, StandInNames};
use crate::coord::drive::faults::tally_of_old_list;
use crate::coord::drive::replica_error::{NewerEpoch, ReplicaError};
use crate::coord::error::PlacementError;
use crate::coord::placement::availability::{ClusterView, allows_stand_ins};
use crate::coord::read::drive::local_read::DigestCandidates;
use crate::coord::read::gather::Hosts;
use crate::coord::write::ack_tracker::WriteTargets;
use crate::faults::plant;
use crate::peer::PeerReply;
use crate::replica::Missed;

/// The maximum number of possible former stand-ins that a read asks for the versions in a context.
const OTHERS_MAX: usize = 16;

/// The replicas of a ring partition, under one metadata epoch and for one consistency level.
#[derive(Debug, Clone)]
pub(in crate::coord) struct ReplicaPlan {
    pub(in crate::coord) snapshot: Arc<Snapshot>,
    pub(in crate::coord) partition: PartitionId,
    /// The nodes that should store the row, and a tally for the operation's level.
    pub(in crate::coord) targets: WriteTargets,
    /// The replicas that may stamp. While the ring partition moves, that is only the old replica
    /// set.
    stampers: Hosts,
    /// While the ring partition moves, the replicas that are in only one of its two replica sets.
    partial: Hosts,
    /// The live replicas, in preference order. [`Coordinator::nearest`] sorts them for requests.
    pub(in crate::coord) alive: Hosts,
    /// The live replicas and the stand-ins of each other data center that has several.
    pub(in crate::coord) remote_targets: Vec<Hosts>,
    /// The replicas whose digest can confirm the local row. `None` if this node is not a replica or
    /// a replica is down.
    pub(in crate::coord) digest_candidates: Option<Arc<DigestCandidates>>,
}

/// The metadata under which an operation was planned, and the ring partitions that it touches.
#[derive(Debug, Clone, Copy)]
pub(in crate::coord) struct PlanEpoch<'a> {
    pub(in crate::coord) snapshot: &'a Arc<Snapshot>,
    pub(in crate::coord) partitions: Span,
}

/// An inclusive range of adjacent ring partitions.
#[derive(Debug, Clone, Copy)]
pub(in crate::coord) struct Span {
    all: Partitions,
    first: PartitionId,
    last: PartitionId,
}

impl Span {
    /// Returns the ring partitions that overlap a token range.
    pub(in crate::coord) fn of(all: Partitions, tokens: &RangeInclusive<Token>) -> Self {
        let [first, last] = [tokens.start(), tokens.end()].map(|token| all.partition_of(*token));
        Self { all, first, last }
    }

    fn all(self, is_so: impl Fn(PartitionId) -> bool) -> bool {
        let Self { all, first, last } = self;
        if first == last {
            return is_so(first);
        }
        all.iter().filter(|partition| (first..=last).contains(partition)).all(is_so)
    }
}

impl ReplicaPlan {
    /// Returns the metadata and the ring partition against which responses are checked.
    pub(in crate::coord) fn plan_epoch(&self) -> PlanEpoch<'_> {
        let all = self.snapshot.ring.partitions();
        let first = self.partition;
        PlanEpoch { snapshot: &self.snapshot, partitions: Span { all, first, last: first } }
    }

    /// Returns an empty tally for the operation's level.
    pub(in crate::coord) fn tally(&self) -> &Tally {
        &self.targets.tally
    }

    /// Whether a node may stamp a write to the row. That is a replica, or the first stand-in if all
    /// replicas are down.
    pub(in crate::coord) fn may_stamp(&self, host: HostId) -> bool {
        self.is_stamping_replica(host) || self.first_stand_in() == Some(host)
    }

    /// Whether a node is a replica that may stamp.
    pub(in crate::coord) fn is_stamping_replica(&self, host: HostId) -> bool {
        self.stampers.contains(&host)
    }

    /// Returns the stand-in that stamps. Returns `None` if there is none or a live replica may
    /// stamp.
    pub(in crate::coord) fn first_stand_in(&self) -> Option<HostId> {
        let first = self.targets.stand_ins.first().map(|stand_in| stand_in.host);
        first.filter(|_| !self.alive.iter().any(|host| self.stampers.contains(host)))
    }

    /// Returns the down replicas for which `host` stands in. The list is empty for a replica.
    pub(in crate::coord) fn absent_of(&self, host: HostId) -> Missed {
        let stand_ins = self.targets.stand_ins.iter();
        stand_ins.filter(|stand_in| stand_in.host == host).map(|stand_in| stand_in.absent).collect()
    }

    /// Returns the replicas that are only in the new replica set of a moving ring partition.
    pub(in crate::coord) fn newcomers(&self) -> impl Iterator<Item = HostId> {
        let replicas = self.targets.replicas.iter().copied();
        replicas.filter(|host| !self.stampers.contains(host))
    }

    /// Names the stand-ins for the client's warning, if `ack_count` includes any.
    pub(in crate::coord) fn stand_in_names(&self, ack_count: AckCount) -> StandInNames {
        StandInNames::of(ack_count, &self.targets.stand_ins, &self.snapshot)
    }

    /// Whether the read before a write may skip slow replicas, because there are stand-ins.
    /// Remote ones do not weaken that read while the live replicas meet the level.
    pub(in crate::coord) fn relies_on_stand_ins(&self) -> bool {
        let lacks_replicas =
            || self.tally().check_alive(|host| self.alive.contains(&host)).is_err();
        self.targets.stand_ins.iter().any(|stand_in| !stand_in.is_remote || lacks_replicas())
    }

    /// Returns the stand-ins for the down replicas.
    pub(in crate::coord) fn stand_ins(&self) -> Hosts {
        self.targets.stand_ins.iter().map(|stand_in| stand_in.host).collect()
    }
}

impl Coordinator {
    /// Returns the current metadata.
    pub(in crate::coord) fn metadata(&self) -> Arc<Snapshot> {
        self.cluster.snapshot().expect("no statement is planned without metadata")
    }

    /// Returns the replica plan for a token. All `tables` must belong to one keyspace.
    pub(in crate::coord) fn replica_plan<'a>(
        &self,
        tables: impl IntoIterator<Item = &'a Table>,
        token: Token,
        level: Consistency,
    ) -> Result<Arc<ReplicaPlan>, PlacementError> {
        self.plan_token(tables, token, level, false)
    }

    /// Returns the replica plan for a write.
    pub(in crate::coord) fn plan_write(
        &self,
        write: &PartitionWrite,
    ) -> Result<Arc<ReplicaPlan>, PlacementError> {
        self.plan_token(write.tables(), write.token, write.level, write.is_strict())
    }

    /// Returns the replica plan for a read of one row.
    pub(in crate::coord) fn plan_read(
        &self,
        read: &RowRead,
    ) -> Result<Arc<ReplicaPlan>, PlacementError> {
        self.plan_token([read.table.as_ref()], read.key.token(), read.level, read.is_strict)
    }

    /// With `is_strict`, the plan has no stand-ins, whatever the tables and the level allow.
    fn plan_token<'a>(
        &self,
        tables: impl IntoIterator<Item = &'a Table>,
        token: Token,
        level: Consistency,
        mut is_strict: bool,
    ) -> Result<Arc<ReplicaPlan>, PlacementError> {
        plant!(self.faults, DeleteCountsStandIns, is_strict = false);
        let snapshot = self.metadata();
        let mut keyspace = Err(PlacementError::Outdated);
        let mut is_sloppy = true;
        for table in tables {
            keyspace = Ok(keyspace_of(&snapshot, table)?);
            is_sloppy &= table.sloppy_quorum;
        }
        let partition = snapshot.ring.partition_of(token);
        let has_stand_ins = !is_strict && allows_stand_ins(level, is_sloppy);
        self.replica_plan_in(&snapshot, keyspace?, partition, level, has_stand_ins)
    }

    /// Returns the replica plan for a ring partition of a keyspace, from the cache if possible.
    pub(in crate::coord) fn replica_plan_in(
        &self,
        snapshot: &Arc<Snapshot>,
        keyspace: &KeyspaceEntry,
        partition: PartitionId,
        level: Consistency,
        is_sloppy: bool,
    ) -> Result<Arc<ReplicaPlan>, PlacementError> {
        let alive = self.cluster.alive();
        let placement = &keyspace.placement;
        let wanted = PlanKey { snapshot, alive: &alive, placement, partition, level, is_sloppy };
        let plan = if let Some(known) = self.plans.find(&wanted) {
            known
        } else {
            let plan = Arc::new(self.compute_plan(&wanted)?);
            self.plans.keep(&wanted, &plan);
            plan
        };
        self.note_plan(&keyspace.keyspace.name, partition.index(), &plan);
        Ok(plan)
    }

    fn compute_plan(&self, wanted: &PlanKey<'_>) -> Result<ReplicaPlan, PlacementError> {
        let PlanKey { snapshot, alive, placement, partition, level, is_sloppy } = *wanted;
        let me = self.cluster.me();
        let replicas: Hosts = placement.replicas(partition).into();
        let (alive_replicas, down): (Hosts, Hosts) =
            replicas.iter().copied().partition(|host| alive.contains(host));
        let (stand_ins, mut tally) = ClusterView { snapshot, alive, me }
            .stand_ins_and_tally(placement, partition, level, is_sloppy);
        plant!(self.faults, CountRemoteStandIn, {
            let near = stand_ins.iter().map(|stand_in| StandIn { is_remote: false, ..*stand_in });
            let local = snapshot.member(me).map_or("", |member| &member.datacenter);
            tally = placement.tally(partition, level, local, &near.collect::<Vec<_>>());
        });
        let may_count = |host| {
            plant!(self.faults, CountHintAtQuorum, return true);
            alive.contains(&host)
        };
        tally.check_alive(may_count).map_err(PlacementError::Unavailable)?;
        let digest_candidates = (down.is_empty() && replicas.contains(&me)).then(|| {
            let others = alive_replicas.iter().copied().filter(|host| *host != me);
            let datacenter = |host| snapshot.member(host).map(|member| &member.datacenter);
            let is_near = |host| datacenter(host) == datacenter(me);
            Arc::new(DigestCandidates::of(&tally, me, others, is_near))
        });
        let stampers: Hosts = placement.old(partition).into();
        let mut partial = Hosts::new();
        if placement.is_moving(partition) {
            let new = placement.next(partition);
            let is_in_both = |host: &HostId| stampers.contains(host) && new.contains(host);
            partial.extend(replicas.iter().copied().filter(|host| !is_in_both(host)));
        }
        let live =
            alive_replicas.iter().copied().chain(stand_ins.iter().map(|stand_in| stand_in.host));
        let remote_targets = group_remote(snapshot, me, live);
        let targets = WriteTargets { replicas, down, stand_ins: stand_ins.into(), tally };
        let snapshot = Arc::clone(snapshot);
        let alive = alive_replicas;
        Ok(ReplicaPlan {
            snapshot,
            partition,
            targets,
            stampers,
            partial,
            alive,
            remote_targets,
            digest_candidates,
        })
    }

    /// Returns the live replicas in request order: this node, its data center, then the rest.
    /// Within each group, fast replicas come first, and those with a sick disk last.
    ///
    /// While the ring partition moves, a replica in both replica sets counts towards both, so it
    /// precedes all others.
    pub(in crate::coord) fn nearest(&self, plan: &ReplicaPlan) -> Hosts {
        self.rank(&plan.snapshot, plan.alive.clone(), &plan.partial)
    }

    /// Sorts any nodes like [`Self::nearest`], with those of `last` at the end.
    pub(in crate::coord) fn rank(
        &self,
        snapshot: &Snapshot,
        mut near: Hosts,
        last: &[HostId],
    ) -> Hosts {
        let me = self.cluster.me();
        let datacenter = |host| snapshot.member(host).map(|member| &member.datacenter);
        let turn = self.random.below(near.len());
        near.rotate_left(turn);
        let distance = |host: &HostId| {
            let is_far = datacenter(*host) != datacenter(me);
            (last.contains(host), *host != me, is_far, self.cluster.has_sick_disk(*host))
        };
        near.sort_by_cached_key(distance);
        let now = self.clock.now().into_std();
        for equals in near.chunk_by_mut(|one, other| distance(one) == distance(other)) {
            self.latencies.fast_first(equals, now);
        }
        near
    }

    /// Returns the targets of a write. They differ from the plan's only under injected faults.
    pub(in crate::coord) fn write_targets<'a>(
        &self,
        plan: &'a ReplicaPlan,
    ) -> Cow<'a, WriteTargets> {
        let mut targets = Cow::Borrowed(&plan.targets);
        plant!(self.faults, CountOldAcks, targets.to_mut().tally = tally_of_old_list(plan));
        plant!(self.faults, CountHintAtQuorum, {
            for down in &plan.targets.down {
                targets.to_mut().tally.acknowledge(*down);
            }
        });
        targets
    }

    /// Returns up to [`OTHERS_MAX`] live nodes of this data center that are neither replicas nor
    /// current stand-ins. They may have been stand-ins earlier.
    pub(in crate::coord) fn former_stand_ins(&self, plan: &ReplicaPlan) -> Hosts {
        let alive = self.cluster.alive();
        let datacenter = |host| plan.snapshot.member(host).map(|member| &member.datacenter);
        let near = datacenter(self.cluster.me());
        let replicas = &plan.targets.replicas;
        let stand_ins = plan.stand_ins();
        let others = alive.iter().copied().filter(|host| {
            datacenter(*host) == near && !replicas.contains(host) && !stand_ins.contains(host)
        });
        others.take(OTHERS_MAX).collect()
    }

    /// Checks whether a reply counts. It does not if the sender has a newer metadata epoch and the
    /// replica set has changed since the plan.
    ///
    /// Returns `None` if this node must fetch the sender's epoch before it can decide.
    pub(in crate::coord) fn check_epoch(
        &self,
        plan_epoch: PlanEpoch<'_>,
        reply: &PeerReply,
    ) -> Option<Result<(), NewerEpoch>> {
        let PlanEpoch { snapshot, partitions } = plan_epoch;
        plant!(self.faults, SkipRecount, return Some(Ok(())));
        if reply.epoch <= snapshot.epoch() {
            return Some(Ok(()));
        }
        let now = self.metadata();
        let is_known = now.epoch() >= reply.epoch;
        let is_placed = |partition: PartitionId| now.is_placed_since(partition, snapshot.epoch());
        let newer = NewerEpoch { epoch: now.epoch(), from: reply.from.internode };
        is_known.then(|| if partitions.all(is_placed) { Ok(()) } else { Err(newer) })
    }

    /// Like [`Self::check_epoch`], but fetches the sender's metadata if necessary.
    pub(in crate::coord) async fn check_epoch_after_fetch(
        &self,
        plan_epoch: PlanEpoch<'_>,
        reply: &PeerReply,
        deadline: Instant,
    ) -> Result<(), NewerEpoch> {
        if let Some(checked) = self.check_epoch(plan_epoch, reply) {
            return checked;
        }
        self.metadata_cache.catch_up(reply.from.internode, reply.epoch, deadline).await;
        self.check_epoch(plan_epoch, reply)
            .unwrap_or(Err(NewerEpoch { epoch: reply.epoch, from: reply.from.internode }))
    }

    /// Like [`Self::check_epoch`], for a response of the local replica. This node may have learned
    /// of a new replica set since the plan was made.
    pub(in crate::coord) fn check_local_epoch(
        &self,
        plan_epoch: PlanEpoch<'_>,
    ) -> Result<(), ReplicaError> {
        let PlanEpoch { snapshot, partitions } = plan_epoch;
        let now = self.metadata();
        let is_placed = |partition: PartitionId| now.is_placed_since(partition, snapshot.epoch());
        plant!(self.faults, SkipRecount, return Ok(()));
        if Arc::ptr_eq(&now, snapshot) || partitions.all(is_placed) {
            return Ok(());
        }
        let me = now.member(self.cluster.me());
        let newer = me.map(|me| NewerEpoch { epoch: now.epoch(), from: me.internode });
        Err(newer.map_or(ReplicaError::Failed, ReplicaError::NewerEpoch))
    }

    /// Fetches the metadata that a response has reported. Returns `true` if this node has it now,
    /// so that the operation can be planned again.
    pub(in crate::coord) async fn catch_up(&self, newer: NewerEpoch, deadline: Instant) -> bool {
        let NewerEpoch { epoch, from } = newer;
        self.clock.now() < deadline && self.metadata_cache.catch_up(from, epoch, deadline).await
    }
}

/// Returns a table's keyspace. Fails if the table epoch for which the statement was planned has
/// ended.
pub(in crate::coord) fn keyspace_of<'a>(
    snapshot: &'a Snapshot,
    table: &Table,
) -> Result<&'a KeyspaceEntry, PlacementError> {
    let living = snapshot.table_by_id(table.id).filter(|living| living.epoch == table.epoch);
    let keyspace = living.and_then(|table| snapshot.keyspaces.get(&table.keyspace));
    keyspace.ok_or(PlacementError::Outdated)
}

/// Returns the error for an operation that reached no replica and so did nothing.
pub(in crate::coord) fn no_live_replica(level: Consistency, required: u32) -> Unavailable {
    Unavailable { level, required, alive: 0 }
}

/// Groups `hosts` by data center, and omits that of `me` and those with a single host.
fn group_remote(
    snapshot: &Snapshot,
    me: HostId,
    hosts: impl Iterator<Item = HostId>,
) -> Vec<Hosts> {
    let datacenter = |host| snapshot.member(host).map(|member| &member.datacenter);
    let Some(local) = datacenter(me) else { return Vec::new() };
    let mut groups = BTreeMap::<_, Hosts>::new();
    for host in hosts.filter(|host| datacenter(*host) != Some(local)) {
        groups.entry(datacenter(host)).or_default().push(host);
    }
    groups.into_values().filter(|group| group.len() > 1).collect()
}
