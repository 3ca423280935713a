//! The last step of a decommission: the node leaves once the other nodes have all its data.
//!
//! ```text
//! owns no ring partitions and keeps no hints                      ──> removed from the members
//! still owns ring partitions only because their new owners are down
//!   ──> sends the other replicas all rows that they lack          ──> leaves as a lost node
//! ```
//!
//! Invariant: the node rejects writes from before its final check until it exits or resumes
//! service. It therefore never leaves with the only copy of an acknowledged write.
//!
//! If a member is already down when the decommission starts, no other node rebalances until this
//! one has left, because the down member could not take part. A node leaves ahead of a down
//! replacement only if the others are a majority without it, so that a quorum of them has every
//! write that any quorum had. The node finishes its clients' requests before it proposes to leave,
//! because from then on the other nodes reject the requests that it coordinates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use ring::HostId;
use schema::{Leaving, MetadataChange, Snapshot};
use tokio::time::sleep;

use super::{DEAD_MAX, Moves};

/// How long a node rejects writes while it waits for its last hints to be delivered.
const CLOSED_MAX: Duration = Duration::from_secs(4);

/// The interval between checks of whether the hints are delivered.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// A node's client connections.
pub trait Clients: Send + Sync {
    /// Finishes pending requests, closes all connections and stops accepting new ones.
    fn dismiss(&self) -> BoxFuture<'_, ()>;

    /// Accepts new connections again.
    fn admit(&self);
}

/// Returns the metadata change that starts the decommission of `host`, given the live nodes.
pub fn to_leave(snapshot: &Snapshot, alive: &BTreeSet<HostId>, host: HostId) -> MetadataChange {
    let value = &snapshot.value;
    let mut members = value.members.iter().map(|member| member.host);
    if members.any(|member| !alive.contains(&member) && !value.is_lost(member)) {
        MetadataChange::LeaveWithoutRebalance { host }
    } else {
        MetadataChange::SetLeaving { host, leaving: Some(Leaving::Decommissioning) }
    }
}

fn is_hidden_from_clients(snapshot: &Snapshot, host: HostId) -> bool {
    snapshot.value.leaving.get(&host) == Some(&Leaving::Decommissioning)
        && !snapshot.value.owns_partitions(host)
}

impl Moves {
    /// Closes the client connections while this node is leaving and owns no ring partition.
    ///
    /// The other nodes then omit it from `system.peers`. A driver that reads that table closes its
    /// connections at once, and would send the writes that were in flight a second time.
    pub(super) async fn keep_dismissing_clients(&self) {
        let me = self.node.cluster.me();
        let mut epochs = self.node.cluster.watch_epoch();
        let mut was_hidden = false;
        loop {
            if let Some(snapshot) =
                self.node.cluster.snapshot().filter(|it| it.member(me).is_some())
            {
                let is_hidden = is_hidden_from_clients(&snapshot, me);
                if is_hidden {
                    self.clients.dismiss().await;
                } else if was_hidden && !snapshot.value.is_lost(me) {
                    self.clients.admit();
                }
                was_hidden = is_hidden;
            }
            epochs.changed().await.expect("the cluster outlives its jobs");
        }
    }

    /// Proposes that this node has left, if the other nodes have all its data.
    pub(super) async fn leave(&self, snapshot: &Snapshot) {
        let me = self.node.cluster.me();
        let now = self.node.clock.now();
        if snapshot.value.leaving.get(&me) != Some(&Leaving::Decommissioning) {
            return;
        }
        let alive = self.node.cluster.alive();
        let inputs = self.inputs(snapshot, &alive);
        let is_free = snapshot.value.is_free(me);
        let is_dead = |host: HostId| self.node.cluster.down_for(host, now) >= DEAD_MAX;
        let is_held_up = is_free || inputs.waits_for_dead(is_dead);
        self.gone.is_held_up.store(is_held_up, Ordering::Relaxed);
        if !is_held_up || !(is_free || inputs.is_spare()) {
            return;
        }
        // Stream while writes are still accepted, so that little remains once they are rejected.
        if !self.give_held(snapshot).await || self.hand_over_logs().await.is_none() {
            return;
        }
        if self.has_given_all(snapshot).await
            && let Some(left) = self.hand_over_logs().await
        {
            self.clients.dismiss().await;
            // Set this first, because the change may be chosen after the proposal times out.
            self.gone.has_announced.store(true, Ordering::Relaxed);
            if self.propose(left).await && self.is_out().await {
                return;
            }
            if !self.node.cluster.snapshot().is_some_and(|now| is_hidden_from_clients(&now, me)) {
                self.clients.admit();
            }
        }
        if let Err(error) = self.node.replica.set_accepting_writes(true).await {
            tracing::warn!(%error, "could not resume accepting writes after failing to leave");
        }
    }

    /// Waits for the metadata to show that this node has left. Returns `false` on a timeout or if
    /// the decommission was cancelled.
    async fn is_out(&self) -> bool {
        let me = self.node.cluster.me();
        let until = self.node.clock.now() + CLOSED_MAX;
        while self.node.clock.now() < until {
            let now = self.node.cluster.snapshot();
            match now.as_ref().map(|now| (now.member(me), now.value.leaving.get(&me))) {
                Some((Some(_), Some(Leaving::Decommissioning))) => sleep(LOOK_EVERY).await,
                Some((Some(_), None)) => return false,
                _ => return true,
            }
        }
        false
    }

    /// Stops accepting writes and hands off all remaining data. Returns whether that succeeded.
    pub(super) async fn has_given_all(&self, snapshot: &Snapshot) -> bool {
        if self.node.replica.set_accepting_writes(false).await.is_err() {
            return false;
        }
        let until = self.node.clock.now() + CLOSED_MAX;
        while !self.keeps_nothing() {
            if self.node.clock.now() >= until {
                tracing::debug!("this node cannot leave yet: it has pending hints or batches");
                return false;
            }
            sleep(LOOK_EVERY).await;
        }
        self.give_held(snapshot).await
    }

    /// Returns whether this node has no hints and an empty batch log.
    fn keeps_nothing(&self) -> bool {
        self.node.replica.commits().hints().hosts().is_empty()
            && self.node.replica.batch_log().is_empty()
    }

    /// Sends the other live replicas of this node's ring partitions the rows that they lack.
    async fn give_held(&self, snapshot: &Snapshot) -> bool {
        let alive = self.node.cluster.alive();
        let mut given: BTreeMap<(&str, HostId), Vec<u16>> = BTreeMap::new();
        for (keyspace, partition, others) in self.inputs(snapshot, &alive).held() {
            for peer in others.filter(|host| alive.contains(host)) {
                given.entry((keyspace, peer)).or_default().push(partition.number());
            }
        }
        for ((keyspace, peer), partitions) in given {
            if !self.streaming.give_keyspace(snapshot, keyspace, peer, &partitions).await {
                tracing::debug!(%peer, "cannot leave yet: could not send rows to a peer");
                return false;
            }
        }
        true
    }
}
