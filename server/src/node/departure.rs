//! Decommissions the node when it is asked to stop, if `node.leave_on_stop` is set.
//!
//! A container that is scaled down loses its volume, but it gets the same signal as one that is
//! only stopped. With this option a node leaves the cluster whenever it stops, and joins again as a
//! new node. A node that cannot leave stops normally and remains a member.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use schema::{MetadataChange, Snapshot};
use tokio::time::{Instant, sleep};

use super::Ended;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::register::Proposals;
use crate::upkeep::moves::{DepartureState, to_leave};

/// How often the node checks whether the decommission has finished.
const PAUSE: Duration = Duration::from_millis(200);

/// The timeout for proposing that this node leaves.
const PROPOSE_WAIT: Duration = Duration::from_secs(10);

/// How long a join that is under way may take to finish.
const JOIN_WAIT: Duration = Duration::from_secs(15);

/// The timeout for cancelling the decommission. It is short because the node is about to stop.
const STAY_WAIT: Duration = Duration::from_secs(2);

/// How long another node may be down before the decommission is abandoned. A restart takes less.
const DOWN_MAX: Duration = Duration::from_secs(30);

/// Decommissions this node.
pub(super) struct Departure {
    pub(super) cluster: Arc<Cluster>,
    pub(super) proposals: Arc<Proposals>,
    pub(super) clock: Arc<dyn Clock>,
    /// The time limit for the decommission.
    pub(super) limit: Duration,
    /// The state of the decommission, including whether it is blocked.
    pub(super) gone: Arc<DepartureState>,
}

impl Departure {
    /// Waits for `signal`, then tries to leave the cluster.
    pub(super) async fn begin_when(&self, signal: impl Future<Output = ()>) -> Ended {
        signal.await;
        if self.execute().await { Ended::Left } else { Ended::Stopped }
    }

    /// Streams all rows to other nodes and leaves. Logs the reason and returns `false` on a
    /// failure.
    async fn execute(&self) -> bool {
        let me = self.cluster.me();
        if !self.finish_joining().await {
            return false;
        }
        tracing::info!(
            limit = ?self.limit,
            "streaming all rows to other nodes to leave the cluster (node.leave_on_stop); a \
             second signal stops this node without leaving"
        );
        let Err(why) = self.leave().await else { return true };
        tracing::warn!(
            "stopping without leaving the cluster: {why}. If this node does not come back, run \
             `starling remove {me}` on another node"
        );
        let stays = MetadataChange::SetLeaving { host: me, leaving: None };
        if let Err(error) = self.proposals.propose(stays, self.clock.now() + STAY_WAIT).await {
            tracing::info!(%error, "could not cancel the decommission: this node is still leaving");
        }
        false
    }

    /// Waits briefly until this node is a member. A join that it has proposed could otherwise
    /// be chosen after its exit, and leave a member that is down for good.
    async fn finish_joining(&self) -> bool {
        let deadline = self.clock.now() + JOIN_WAIT.min(self.limit);
        loop {
            // A node without metadata has not proposed to join.
            let Some(snapshot) = self.cluster.snapshot() else { return false };
            if snapshot.member(self.cluster.me()).is_some() {
                return true;
            }
            if self.clock.now() >= deadline {
                tracing::warn!(
                    "stopping before the join has finished: if `starling status` lists this node, \
                     run `starling remove {}`",
                    self.cluster.me()
                );
                return false;
            }
            sleep(PAUSE).await;
        }
    }

    async fn leave(&self) -> Result<(), String> {
        let (me, begun) = (self.cluster.me(), self.clock.now());
        let snapshot = self.cluster.snapshot_with_liveness(self.clock.as_ref()).await;
        let Some(snapshot) = snapshot else { return Ok(()) };
        let leaves = to_leave(&snapshot, &self.cluster.alive(), me);
        let proposed = self.proposals.propose(leaves, begun + PROPOSE_WAIT).await;
        proposed.map_err(|error| error.to_string())?;
        loop {
            let Some(snapshot) = self.cluster.snapshot() else { return Ok(()) };
            if snapshot.member(me).is_none() {
                return Ok(());
            }
            // A node whose successor is down leaves as a lost member. That is not a failure.
            if snapshot.value.is_lost(me) && !self.gone.has_announced.load(Ordering::Relaxed) {
                return Err("this node was removed from the cluster as lost".to_owned());
            }
            if self.gone.is_held_up.load(Ordering::Relaxed)
                && let Some(down) = self.down(&snapshot, self.clock.now())
            {
                return Err(format!("{down} is down"));
            }
            if self.clock.now().saturating_duration_since(begun) >= self.limit {
                return Err(format!("streaming did not finish within {:?}", self.limit));
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns the address of a member that has been down for too long and is not declared lost.
    fn down(&self, snapshot: &Snapshot, now: Instant) -> Option<String> {
        let is_down = |host| self.cluster.down_for(host, now) >= DOWN_MAX;
        let mut members = snapshot.value.members.iter();
        let down =
            members.find(|member| !snapshot.value.is_lost(member.host) && is_down(member.host));
        down.map(|member| member.internode.to_string())
    }
}
