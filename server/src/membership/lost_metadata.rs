//! Keeps a seed that has lost its metadata from forming a second cluster.
//!
//! A seed asks only the other seeds whether a cluster exists. If none of them has metadata, the
//! other members may still have it. They keep dialing the seeds, which then fetch it from them.
//!
//! Invariant: a node with a [`PeerMark`] neither proposes a first value nor votes for one.

use std::sync::Arc;

use super::{LOOK_PAUSE, Membership};
use crate::cluster::{Cluster, Phase, SEEDS_PAGE};
use crate::faults::plant;
use crate::store::peer_mark::PeerMark;

/// The beginning of the obstacle of a seed that waits for its peers.
const LOST: &str = "this node has lost the cluster metadata";

/// Keeps the mark set exactly while the metadata lists another member. Runs until it is dropped.
pub async fn keep_peer_mark(cluster: Arc<Cluster>, mark: Arc<PeerMark>) {
    let mut epochs = cluster.watch_epoch();
    loop {
        epochs.mark_unchanged();
        if let Some(snapshot) = cluster.snapshot() {
            let has_peers = snapshot.value.members.iter().any(|member| member.host != cluster.me());
            if let Err(error) = mark.set(has_peers) {
                tracing::info!(%error, "could not update {}, will retry", mark.path().display());
                tokio::time::sleep(LOOK_PAUSE).await;
                continue;
            }
        }
        // The sender lives as long as `cluster`.
        _ = epochs.changed().await;
    }
}

impl Membership {
    /// Returns why this node, which has no metadata, must not form a cluster.
    pub(super) fn lost_metadata(&self) -> Option<String> {
        plant!(self.witness.faults, FormAgain, return None);
        self.peer_mark.is_set().then(|| {
            format!(
                "{LOST}, and waits for another member to connect: start one. If they are all gone \
                 for good, delete the file {} and restore a backup into the new cluster that this \
                 node then forms (see {SEEDS_PAGE})",
                self.peer_mark.path().display()
            )
        })
    }

    /// Withdraws that advice once the metadata has arrived. The next phase can take many seconds.
    pub(super) fn end_wait_for_metadata(&self) {
        if self.phase.load().obstacle().is_some_and(|obstacle| obstacle.starts_with(LOST)) {
            self.enter(Phase::Registering { obstacle: None });
        }
    }
}
