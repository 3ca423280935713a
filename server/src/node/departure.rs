//! Leaving the cluster because the node is told to stop: `node.leave_on_stop`.
//!
//! A container that is scaled away goes with its volume, and nobody tells it so: it gets the same signal as one
//! that is only stopped. So nodes that come and go leave whenever they stop, and join again as new ones. One that
//! cannot leave stops like any other, and stays a member.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use schema::{MetadataChange, Snapshot};
use tokio::time::{Instant, sleep};

use super::Ended;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::register::Proposals;
use crate::upkeep::moves::{Gone, to_leave};

/// How often it is looked whether all rows are handed over.
const PAUSE: Duration = Duration::from_millis(200);

/// How long the others may take to agree that this node leaves.
const PROPOSE_WAIT: Duration = Duration::from_secs(10);

/// How long they may take to agree that it stays after all: it is about to stop.
const STAY_WAIT: Duration = Duration::from_secs(2);

/// How long another node may be down until this one gives up: a restart takes less.
const DOWN_MAX: Duration = Duration::from_secs(30);

/// Has this node leave its cluster.
pub(super) struct Departure {
    pub(super) cluster: Arc<Cluster>,
    pub(super) proposals: Arc<Proposals>,
    pub(super) clock: Arc<dyn Clock>,
    /// How long it may take.
    pub(super) limit: Duration,
    /// What holds it up.
    pub(super) gone: Arc<Gone>,
}

impl Departure {
    /// Waits until the node is told, and then has it leave if it can.
    pub(super) async fn begin_when(&self, told: impl Future<Output = ()>) -> Ended {
        told.await;
        if self.execute().await { Ended::Left } else { Ended::Stopped }
    }

    /// Hands over all rows and leaves; whether that is done, and the log says why if it cannot be.
    async fn execute(&self) -> bool {
        let me = self.cluster.me();
        let snapshot = self.cluster.snapshot();
        let member = snapshot.as_ref().and_then(|snapshot| snapshot.member(me));
        let Some(address) = member.map(|member| member.internode.ip()) else { return false };
        tracing::info!(
            limit = ?self.limit,
            "handing all rows over to leave the cluster, as node.leave_on_stop says; a second signal stops this \
             node as it is"
        );
        let Err(why) = self.leave().await else { return true };
        tracing::warn!(
            "stopping without leaving the cluster: {why}. If this node does not come back, run `starling remove \
             {address}` on another one"
        );
        let stays = MetadataChange::SetLeaving { host: me, leaving: None };
        if let Err(error) = self.proposals.propose(stays, self.clock.now() + STAY_WAIT).await {
            tracing::info!(%error, "the others still take this node for one that leaves");
        }
        false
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
            // Who leaves before a dead node has taken its place goes as if it were lost.
            if snapshot.value.is_lost(me) && !self.gone.has_told.load(Ordering::Relaxed) {
                return Err("the others have given this node up".to_owned());
            }
            if self.gone.is_held_up.load(Ordering::Relaxed)
                && let Some(down) = self.down(&snapshot, self.clock.now())
            {
                return Err(format!("{down} is down"));
            }
            if self.clock.now().saturating_duration_since(begun) >= self.limit {
                return Err(format!("some rows are not handed over after {:?}", self.limit));
            }
            sleep(PAUSE).await;
        }
    }

    /// Another member that has been down for too long, unless it is given up.
    fn down(&self, snapshot: &Snapshot, now: Instant) -> Option<String> {
        let is_down = |host| self.cluster.silent_for(host, now) >= DOWN_MAX;
        let mut members = snapshot.value.members.iter();
        let down =
            members.find(|member| !snapshot.value.is_lost(member.host) && is_down(member.host));
        down.map(|member| member.internode.to_string())
    }
}
