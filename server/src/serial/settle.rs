//! Establishes the terms that must precede a change of acceptors.
//!
//! - Before a move completes, a term under both replica lists passes the proposals in flight to the
//!   new list. Otherwise a quorum of the new list could miss what the old list has chosen.
//! - Before a store that has lost its data votes, a term among the other replicas ends every term
//!   that it may have promised. Otherwise it could help to choose a proposal that it had cancelled.
//!
//! Only groups with a ballot need a term, so the replicas first list theirs. Half of a replica
//! list, rounded up, overlaps every quorum. The listing also installs the new metadata on those
//! replicas, so no quorum can start a term under the earlier membership afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, stream};
use ring::{HostId, PartitionId};
use schema::{KeyspaceEntry, Snapshot};

use super::Serial;
use super::group::Group;
use super::message::{Failure, GroupList};
use crate::faults::{Fault, plant};
use crate::peer::{Class, PeerRequest};
use crate::replica::GroupId;

/// The maximum number of groups that are recovered at once.
pub(super) const RECOVERIES_MAX: usize = 16;

/// How many terms are tried in a group whose proposer competes.
const ATTEMPTS_MAX: usize = 3;

/// Planted bugs in streaming and in the fence. The listing of groups would hide them, because it
/// waits for half of the replicas and gives them the new metadata.
const HIDDEN_BUGS: [Fault; 9] = [
    Fault::LeaveFenceEarly,
    Fault::CompleteFromOne,
    Fault::TrustEarlyCopy,
    Fault::KeepReports,
    Fault::SkipRecount,
    Fault::CountOldAcks,
    Fault::AskOldList,
    Fault::LookOnce,
    Fault::AskNewcomersOnly,
];

/// What the replicas have reported about their groups.
#[derive(Default)]
struct Survey {
    /// The replicas that have responded, and whether each has lost its data.
    responses: BTreeMap<HostId, bool>,
    groups: BTreeSet<GroupId>,
}

impl Survey {
    fn has_lost_data(&self, host: HostId) -> bool {
        self.responses.get(&host) == Some(&true)
    }

    /// Whether the responses include every ballot that a quorum of `list` has promised, as far as
    /// it still exists.
    fn covers(&self, snapshot: &Snapshot, list: &[HostId]) -> bool {
        let intact = list.iter().filter(|host| self.responses.get(host) == Some(&false));
        let is_heard = |it: &HostId| self.responses.contains_key(it) || snapshot.value.is_lost(*it);
        intact.count() >= list.len().div_ceil(2) || list.iter().all(is_heard)
    }
}

impl Serial {
    /// Establishes a term under both replica lists in the groups of joint ring partitions. Returns
    /// the ring partitions for which that has failed.
    pub async fn settle_moves(
        self: &Arc<Self>,
        snapshot: &Arc<Snapshot>,
        partitions: &[PartitionId],
    ) -> BTreeSet<u16> {
        plant!(self.faults, CompleteWithoutTerm, return BTreeSet::new());
        plant!(self.faults, any_of(HIDDEN_BUGS), return BTreeSet::new());
        let me = self.cluster.me();
        // A node completes the move for each keyspace in whose new list it is.
        let mut lists = Vec::new();
        for entry in snapshot.keyspaces.values().filter(|entry| has_groups(entry)) {
            let mine = partitions.iter().filter(|it| entry.placement.next(**it).contains(&me));
            lists.extend(mine.map(|it| (it.number(), entry.placement.old(*it))));
        }
        let survey = self.survey(lists.iter().map(|(_, list)| *list)).await;
        let uncovered = lists.iter().filter(|(_, list)| !survey.covers(snapshot, list));
        let mut failed: BTreeSet<u16> = uncovered.map(|(number, _)| *number).collect();
        let is_moving = |group: &Group| {
            let number = group.id.partition;
            let changes = |it: &[HostId]| group.replicas().len() > it.len();
            partitions.iter().any(|it| it.number() == number)
                && !failed.contains(&number)
                && group.lists().last().is_some_and(|next| next.contains(&me))
                && group.lists().any(changes)
        };
        let groups = survey.groups.iter().filter_map(|id| Group::of(Arc::clone(snapshot), *id));
        let groups = groups.filter(is_moving).collect();
        let outcomes = self.settle(groups, &survey).await;
        failed.extend(outcomes.into_iter().filter(|(_, ok)| !ok).map(|(id, _)| id.partition));
        failed
    }

    /// Establishes a term without this store's vote in each of its groups that is not in `settled`
    /// yet. Returns whether the store may vote from now on.
    pub async fn settle_after_loss(
        self: &Arc<Self>,
        snapshot: &Arc<Snapshot>,
        settled: &mut BTreeSet<GroupId>,
    ) -> bool {
        plant!(self.faults, AcceptWhileFenced, return true);
        plant!(self.faults, any_of(HIDDEN_BUGS), return true);
        let me = self.cluster.me();
        let mut lists = BTreeSet::new();
        for entry in snapshot.keyspaces.values().filter(|entry| has_groups(entry)) {
            for partition in snapshot.ring.partitions().iter() {
                let counted = entry.placement.counted(partition).map(|it| it.replicas(partition));
                lists.extend(counted.filter(|list| list.contains(&me)));
            }
        }
        let survey = self.survey(lists.iter().copied()).await;
        if !lists.iter().all(|list| survey.covers(snapshot, list)) {
            return false;
        }
        let open = survey.groups.difference(settled);
        let groups = open.filter_map(|id| Group::of(Arc::clone(snapshot), *id));
        let groups = groups.filter(|group| group.replicas().contains(&me)).collect();
        let outcomes = self.settle(groups, &survey).await;
        settled.extend(outcomes.iter().filter(|(_, ok)| *ok).map(|(id, _)| id));
        outcomes.iter().all(|(_, ok)| *ok)
    }

    /// Asks the live nodes of `lists` for their groups.
    async fn survey(&self, lists: impl Iterator<Item = &[HostId]>) -> Survey {
        let cluster = &self.cluster;
        let hosts: BTreeSet<HostId> = lists.flatten().copied().collect();
        let ask = async |host: HostId| {
            if host == cluster.me() {
                self.list_groups().await
            } else if self.is_reachable(host) {
                let request = PeerRequest::PaxosGroups;
                let deadline = self.step_deadline();
                let body =
                    self.call(host, Class::Rows, request, Bytes::new(), deadline).await.ok()??;
                postcard::from_bytes(&body).ok()
            } else {
                None
            }
        };
        let responses = join_all(hosts.iter().copied().map(ask)).await;
        let mut survey = Survey::default();
        for (host, response) in hosts.into_iter().zip(responses) {
            if let Some(GroupList { has_lost_data, groups }) = response {
                survey.responses.insert(host, has_lost_data);
                survey.groups.extend(groups);
            }
        }
        survey
    }

    /// Recovers groups among the replicas that still have their data, and returns which succeeded.
    async fn settle(self: &Arc<Self>, groups: Vec<Group>, survey: &Survey) -> Vec<(GroupId, bool)> {
        let me = self.cluster.me();
        let replica = &self.replica;
        let recover = async |group: Group| {
            let is_lost = |host| {
                group.snapshot.value.is_lost(host)
                    || if host == me { replica.has_lost_data() } else { survey.has_lost_data(host) }
            };
            for _ in 0..ATTEMPTS_MAX {
                match self.recover_group(&group, group.voters().without(is_lost)).await {
                    Err(error) if matches!(error.cause(), Failure::Rejected(_)) => {}
                    outcome => return (group.id, outcome.is_ok()),
                }
            }
            (group.id, false)
        };
        let recoveries: Vec<_> = groups.into_iter().map(recover).collect();
        stream::iter(recoveries).buffer_unordered(RECOVERIES_MAX).collect().await
    }
}

fn has_groups(keyspace: &KeyspaceEntry) -> bool {
    !keyspace.tables.is_empty() || keyspace.decisions.is_some()
}
