//! The end of a node that is to leave: it goes when others have all that it has.
//!
//! ```text
//! owns nothing, keeps nothing                                              ──> no member any more
//! holds partitions only because who is to have them is dead
//!   ──> gives those who hold them with it all that they lack               ──> gone, as lost nodes are
//! ```
//!
//! Law: a node takes no rows from before it looks whether others have all until it ends, or stays after all; so
//! nothing that it has acknowledged goes with it. Where somebody is dead from the beginning no other node hands
//! anything over before this one is gone, for the dead could not. A node goes ahead of a dead one only where the
//! others are a majority without it, so that a quorum of them has what any quorum had. Its clients have their answers
//! before it asks to go: from then on the others refuse what it coordinates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use ring::HostId;
use schema::{KeyRange, Leaving, MetadataChange, Order, Snapshot};
use tokio::time::sleep;

use super::{DEAD_MAX, Moves};
use crate::store::engine::Family;

/// How long a node takes no rows before it does again, while hand-over delivers its last hints.
const CLOSED_MAX: Duration = Duration::from_secs(4);

/// How often it is looked whether they are delivered.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The connections of a node's clients.
pub trait Clients: Send + Sync {
    /// Answers what they have asked, closes them, and takes no new ones.
    fn dismiss(&self) -> BoxFuture<'_, ()>;

    /// Takes new ones again.
    fn admit(&self);
}

/// The change by which a member is to hand over and go, as long as `alive` answer.
pub fn to_leave(snapshot: &Snapshot, alive: &BTreeSet<HostId>, host: HostId) -> MetadataChange {
    let value = &snapshot.value;
    let mut members = value.members.iter().map(|member| member.host);
    if members.any(|member| !alive.contains(&member) && !value.is_lost(member)) {
        MetadataChange::LeaveWithoutRebalance { host }
    } else {
        MetadataChange::SetLeaving { host, leaving: Some(Leaving::Decommissioning) }
    }
}

impl Moves {
    /// Says that nothing is left here which others lack, if that is so.
    pub(super) async fn leave(&self, snapshot: &Snapshot) {
        let (me, now) = (self.cluster.me(), self.clock.now());
        if snapshot.value.leaving.get(&me) != Some(&Leaving::Decommissioning) {
            return;
        }
        let alive = self.cluster.alive();
        let (view, is_free) = (self.view(snapshot, &alive), snapshot.value.is_free(me));
        let is_dead = |host: HostId| self.cluster.silent_for(host, now) >= DEAD_MAX;
        let is_held_up = is_free || view.waits_for_dead(is_dead);
        self.gone.is_held_up.store(is_held_up, Ordering::Relaxed);
        if !is_held_up || !(is_free || view.is_spare()) {
            return;
        }
        // While others still write here: so there is little left to give when they may not.
        if !self.give_held(snapshot).await {
            return;
        }
        if self.has_given_all(snapshot).await {
            self.clients.dismiss().await;
            // It may be agreed on later than this node waits.
            self.gone.has_told.store(true, Ordering::Relaxed);
            if self.propose(MetadataChange::Left { host: me }).await && self.is_out().await {
                return;
            }
            self.clients.admit();
        }
        if let Err(error) = self.replica.set_accepting_writes(true).await {
            tracing::warn!(%error, "this node is to leave, cannot yet, and takes no rows");
        }
    }

    /// Whether this node hears that it has left: somebody may have told it to stay.
    async fn is_out(&self) -> bool {
        let (me, until) = (self.cluster.me(), self.clock.now() + CLOSED_MAX);
        while self.clock.now() < until {
            let now = self.cluster.snapshot();
            match now.as_ref().map(|now| (now.member(me), now.value.leaving.get(&me))) {
                Some((Some(_), Some(Leaving::Decommissioning))) => sleep(LOOK_EVERY).await,
                Some((Some(_), None)) => return false,
                _ => return true,
            }
        }
        false
    }

    /// Takes no more rows, and sees to it that others have all that there are.
    pub(super) async fn has_given_all(&self, snapshot: &Snapshot) -> bool {
        if self.replica.set_accepting_writes(false).await.is_err() {
            return false;
        }
        let until = self.clock.now() + CLOSED_MAX;
        while !self.keeps_nothing() {
            if self.clock.now() >= until {
                tracing::debug!("this node cannot leave yet: it keeps rows for others");
                return false;
            }
            sleep(LOOK_EVERY).await;
        }
        self.give_held(snapshot).await
    }

    /// Whether there are no hints and no batches here.
    fn keeps_nothing(&self) -> bool {
        let hints = self.replica.engine().rows(Family::Hints, &KeyRange::all(), Order::Forward, 1);
        hints.is_ok_and(|hints| hints.is_empty()) && self.replica.batch_log().is_empty()
    }

    /// Gives those who hold partitions with this node, and are alive, what they lack of them.
    async fn give_held(&self, snapshot: &Snapshot) -> bool {
        let alive = self.cluster.alive();
        let mut given: BTreeMap<(&str, HostId), Vec<u16>> = BTreeMap::new();
        for (keyspace, partition, others) in self.view(snapshot, &alive).held() {
            for peer in others.filter(|host| alive.contains(host)) {
                given.entry((keyspace, peer)).or_default().push(partition.number());
            }
        }
        for ((keyspace, peer), partitions) in given {
            for table in snapshot.keyspaces[keyspace].tables.values() {
                if !self.anti_entropy.give(table, peer, &partitions).await {
                    tracing::debug!(%peer, "this node cannot leave yet: another one takes no rows");
                    return false;
                }
            }
        }
        true
    }
}
