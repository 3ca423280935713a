//! Finishes the upgrade from the previous release, once all members run this one.
//!
//! The metadata records that, so all nodes change to the new formats at the same epoch.
//!
//! Invariant: the upgrade finishes only after every member that is not lost has just responded with
//! this release. Gossip is not enough: it may still describe a node that has stopped to go back.

use futures::future::join_all;
use ring::StoreId;
use schema::{ClusterMetadata, Member, MetadataChange};

use super::{Membership, PROPOSE_WAIT, SEED_WAIT};
use crate::peer::Call;
use crate::register::Proposed;

/// A gossip key that 0.1.7 checks before it forwards a divisible write, and its value.
pub(super) const DIVISIBLE: (&str, &str) = ("divisible", "1");

impl Membership {
    /// Proposes the end of the upgrade if it is due.
    ///
    /// A starting node checks, so that the upgrade is finished when the last node is ready. After
    /// that only the first member does, which keeps the number of pings linear.
    pub(super) async fn finish_upgrade(&self, is_starting: bool) {
        let Some(snapshot) = self.cluster.snapshot() else { return };
        let value = &snapshot.value;
        let first = value.members.iter().find(|member| !value.is_lost(member.host));
        let has_turn = is_starting || first.is_some_and(|first| first.host == self.cluster.me());
        if value.is_upgraded || !has_turn {
            return;
        }
        // Without a majority, the proposal would only delay this node's start.
        if !value.is_formed() || !self.cluster.has_live_majority() {
            return;
        }
        let Some(upgraded) = self.upgraded_stores(value).await else { return };
        let change = MetadataChange::FinishUpgrade { upgraded };
        match self.proposals.propose(change, self.clock.now() + PROPOSE_WAIT).await {
            Ok(Proposed::Chosen { .. }) => {
                tracing::info!(
                    "the upgrade is finished: no node can go back to an earlier release"
                );
            }
            Ok(Proposed::Nothing) => {}
            Err(error) => tracing::debug!(%error, "could not finish the upgrade yet, will retry"),
        }
    }

    /// Pings the live members, and returns the stores of those that respond. Returns `None` if they
    /// are not enough, or if one runs the previous release.
    async fn upgraded_stores(&self, value: &ClusterMetadata) -> Option<Vec<StoreId>> {
        let alive = self.cluster.alive();
        let live: Vec<&Member> =
            value.members.iter().filter(|member| alive.contains(&member.host)).collect();
        let mut stores: Vec<StoreId> = live.iter().map(|member| member.store).collect();
        if !value.may_finish_upgrade(&stores) {
            return None;
        }
        let ping = Call::ping();
        let deadline = self.clock.now() + SEED_WAIT;
        let others: Vec<&Member> =
            live.into_iter().filter(|member| member.host != self.cluster.me()).collect();
        let mut pings = Vec::new();
        for member in &others {
            pings.push(self.peers.send(*member, &ping, deadline));
        }
        let replies = join_all(pings).await;
        for (member, reply) in others.iter().zip(replies) {
            match reply {
                Ok(reply) if reply.from.is_previous_release => return None,
                Ok(_) => {}
                Err(_) => stores.retain(|store| *store != member.store),
            }
        }
        value.may_finish_upgrade(&stores).then_some(stores)
    }
}
