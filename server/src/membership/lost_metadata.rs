//! Keeps a seed that has lost its metadata from forming a second cluster.
//!
//! A seed asks only the other seeds whether a cluster exists. If none of them has metadata, the
//! other members may still have it. They keep dialing the seeds, which then fetch it from them.
//!
//! Invariant: a node with a [`PeerMark`] neither proposes a first value nor votes for one.

use std::sync::Arc;

use super::{LOOK_PAUSE, Membership};
use crate::cluster::{Cluster, SEEDS_PAGE};
use crate::faults::plant;
use crate::store::peer_mark::PeerMark;

/// Keeps the mark set exactly while the metadata lists another member. Runs until it is dropped.
pub async fn keep_peer_mark(cluster: Arc<Cluster>, mark: Arc<PeerMark>) {
    let mut epochs = cluster.watch_epoch();
    let mut stored = None;
    loop {
        epochs.mark_unchanged();
        let has_peers = cluster.snapshot().map(|snapshot| {
            snapshot.value.members.iter().any(|member| member.host != cluster.me())
        });
        if let Some(has_peers) = has_peers
            && stored != Some(has_peers)
        {
            if let Err(error) = mark.set(has_peers) {
                tracing::info!(%error, "could not update {}, will retry", mark.path().display());
                stored = None;
                tokio::time::sleep(LOOK_PAUSE).await;
                continue;
            }
            stored = Some(has_peers);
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
                "this node has lost the cluster metadata, and waits for another member to connect: \
                 start one. If they are all gone for good, delete the file {} and restore a backup \
                 into the new cluster that this node then forms (see {SEEDS_PAGE})",
                self.peer_mark.path().display()
            )
        })
    }
}
