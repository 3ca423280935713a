//! Removes the Paxos state that no statement will remove.
//!
//! | state | removed |
//! | --- | --- |
//! | a committed proposal | by the term's next proposal, or within a second |
//! | the proposal of a term that has ended | by the next term, which starts within ten seconds |
//! | a lock or a decision without a leader | by its term within a second (`transaction/recover`) |
//! | the ballots and the term of a group | when its table epoch ends, or this node leaves it |
//! | a damaged record | by the recovery of the store, which starts within five seconds |

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use ring::StoreId;
use ring::serial::Ballot;
use tokio::time::sleep;
use types::Consistency;

use super::Serial;
use super::group::Group;
use super::settle::RECOVERIES_MAX;
use crate::cluster::Cluster;
use crate::replica::GroupId;

/// The interval at which idle terms release their proposals.
const RELEASE_EVERY: Duration = Duration::from_secs(1);

/// The interval between scans of the stored groups. A proposal that two scans find is abandoned.
const SCAN_EVERY: Duration = Duration::from_secs(5);

/// The maximum number of records that one commit deletes.
const FORGET_MAX: usize = 4_096;

/// Identifies a stored proposal.
type ProposalId = (GroupId, Ballot, u64);

impl Serial {
    /// Runs until the task is dropped.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(self.keep_releasing(), self.keep_scanning(), self.keep_recovering_holds());
    }

    async fn keep_releasing(self: &Arc<Self>) {
        loop {
            sleep(RELEASE_EVERY).await;
            let terms = self.terms.all();
            join_all(terms.iter().map(|term| self.release(term))).await;
        }
    }

    async fn keep_scanning(self: &Arc<Self>) {
        let mut earlier = BTreeSet::new();
        loop {
            sleep(SCAN_EVERY).await;
            let stored = self.scan().await;
            let abandoned = stored.intersection(&earlier).map(|(group, ..)| *group).collect();
            self.recover_abandoned(abandoned).await;
            earlier = stored;
        }
    }

    /// Deletes obsolete groups, and returns the proposals of the others.
    async fn scan(&self) -> BTreeSet<ProposalId> {
        let cluster = Arc::clone(&self.cluster);
        let replica = &self.replica;
        let was_fenced = replica.is_fenced();
        self.terms.retain(|id| !is_obsolete(&cluster, id));
        let known = Arc::clone(&cluster);
        let scanned = replica.read_in_pool(move |replica| {
            let mut proposals = BTreeSet::new();
            let mut obsolete = Vec::new();
            let mut damaged = None;
            let scanned = replica.visit_groups(|id, state| match state {
                _ if is_obsolete(&known, id) => obsolete.push(id),
                Some(state) => {
                    let stored = state.proposals().iter();
                    proposals.extend(stored.map(|it| (id, it.ballot, it.sequence)));
                }
                None => damaged = Some(id),
            });
            if let Err(error) = scanned {
                tracing::warn!(%error, "could not read the Paxos records, will retry");
            }
            Ok((proposals, obsolete, damaged))
        });
        let (proposals, mut obsolete, damaged) = scanned.await.unwrap_or_default();
        if let Some(group) = damaged
            && !was_fenced
        {
            self.recover_store(group).await;
        }
        obsolete.truncate(FORGET_MAX);
        if !obsolete.is_empty()
            && let Err(error) =
                replica.forget_groups(obsolete, move |id| is_obsolete(&cluster, id)).await
        {
            tracing::debug!(%error, "could not delete obsolete Paxos records, will retry");
        }
        proposals
    }

    /// A damaged record has lost its promises. The store therefore takes a new id, and votes again
    /// only after the other replicas have established new terms. These terms replace the record.
    async fn recover_store(&self, group: GroupId) {
        tracing::warn!(?group, "a Paxos record is damaged: recovering under a new store id");
        let fresh = StoreId(self.random.next_u128());
        if let Err(error) = self.replica.renew_store(fresh).await {
            tracing::warn!(%error, "could not start the recovery, will retry");
        }
    }

    async fn recover_abandoned(self: &Arc<Self>, groups: BTreeSet<GroupId>) {
        if self.replica.is_fenced() {
            return;
        }
        let recover = async |id| {
            if let Some(group) = Group::current(&self.cluster, id)
                && self.check_available(&group, Consistency::Serial).is_ok()
            {
                // After a failure, the next scan finds the proposal again.
                let _ = self.recover_group(&group, group.voters()).await;
            }
        };
        let recoveries: Vec<_> = groups.into_iter().map(recover).collect();
        stream::iter(recoveries).buffer_unordered(RECOVERIES_MAX).count().await;
    }
}

/// Whether the group's table epoch has ended, or this node is not one of its replicas.
fn is_obsolete(cluster: &Cluster, id: GroupId) -> bool {
    cluster.snapshot().is_some_and(|snapshot| {
        Group::of(snapshot, id).is_none_or(|group| !group.replicas().contains(&cluster.me()))
    })
}
