//! Keeps a seed that has lost its metadata from forming a second cluster.
//!
//! A seed asks only the other seeds whether a cluster exists. If none of them has metadata, the
//! other members may still have it. They keep dialing the seeds, which then fetch it from them.
//!
//! Invariant: a node with a [`PeerMark`] neither proposes a first value nor votes for one. It does
//! not reform alone either, if damage has uncovered metadata from before the cluster grew.

use std::sync::Arc;

use ring::StoreId;
use schema::Snapshot;

use super::{LOOK_PAUSE, Membership};
use crate::cluster::{Cluster, Phase, SEEDS_PAGE};
use crate::faults::plant;
use crate::store::commit::CommitHandle;
use crate::store::peer_mark::PeerMark;

/// The beginning of the obstacle of a seed that waits for its peers.
const LOST: &str = "this node has lost the cluster metadata";

/// Keeps the mark set while the cluster has another member. Runs until it is dropped.
pub async fn keep_peer_mark(cluster: Arc<Cluster>, commits: CommitHandle, mark: Arc<PeerMark>) {
    let mut epochs = cluster.watch_epoch();
    loop {
        epochs.mark_unchanged();
        if let Some(snapshot) = cluster.snapshot() {
            let has_peers = snapshot.value.members.iter().any(|member| member.host != cluster.me());
            // Metadata that lacks the current store id may be from before the cluster grew.
            let store = commits.store_identity().store;
            let is_current = snapshot.member(cluster.me()).is_some_and(|own| own.store == store);
            if (has_peers || is_current)
                && let Err(error) = mark.set(has_peers)
            {
                tracing::info!(%error, "could not update {}, will retry", mark.path().display());
                tokio::time::sleep(LOOK_PAUSE).await;
                continue;
            }
        }
        // The sender lives as long as `cluster`.
        _ = epochs.changed().await;
    }
}

/// Whether `store` has voted in the formation of a cluster that has no table yet. If that store is
/// fenced, it has lost an earlier cluster.
pub(crate) fn has_just_formed(snapshot: &Snapshot, store: StoreId) -> bool {
    let acceptors = &snapshot.value.acceptors;
    acceptors.since().epoch == 1
        && acceptors.now().contains(store)
        && snapshot.keyspaces.values().all(|entry| entry.tables.is_empty())
}

impl Membership {
    /// Returns why this node, whose metadata lists no peer, must not go on alone.
    pub(super) fn lost_metadata(&self) -> Option<String> {
        plant!(self.witness.faults, FormAgain, return None);
        self.peer_mark.is_set().then(|| {
            format!(
                "{LOST}, and waits for another member to connect: start one. If they are all gone \
                 for good, delete the file {} to go on without them, and restore a backup (see \
                 {SEEDS_PAGE})",
                self.peer_mark.path().display()
            )
        })
    }

    /// Withdraws that advice once the metadata has arrived. The next phase can take many seconds.
    pub(super) fn end_wait_for_metadata(&self) {
        let is_waiting = self.phase.load().obstacle().is_some_and(|text| text.starts_with(LOST));
        if is_waiting && !self.is_only_member() {
            self.enter(Phase::Registering { obstacle: None });
        }
    }
}
