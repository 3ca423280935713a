//! Twins: two running nodes with one host id, because a data directory was copied.
//!
//! The one at the registered address stays. Both sides check that: the members refuse the other
//! one's requests, and that node marks its directory and exits.

use std::time::Duration;

use futures::future::join_all;
use schema::{Member, Snapshot};

use super::{CALM_PAUSE, Membership, SEED_WAIT};
use crate::peer::{Call, Class, Hello, PeerAnswer, PeerRequest, Peers, Target};
use crate::store::identity::{Origin, RenewalReason};
use crate::store::records::copy_mark::{CopyMark, SetCopyMark};

/// How long a request waits for the probe of its sender's registered address.
const PROBE_WAIT: Duration = Duration::from_millis(400);

/// The cluster has refused this node's directory. The message says why, and what to do.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct DirectoryRefused(pub(super) String);

/// Returns whether a peer has the host id of a member that may be running at another address.
pub async fn may_be_twin(peers: &Peers, peer: &Hello) -> bool {
    let Peers { cluster, clock, .. } = peers;
    let Some(address) = cluster.registered_elsewhere(peer.host, peer.internode) else {
        return false;
    };
    let node = (peer.host, peer.internode);
    if let Some(is_twin) = cluster.known_twin(node, peer.store, clock.now()) {
        return is_twin;
    }
    let original = Target { address, host: Some(peer.host) };
    let ping = Call::ping().at_epoch(0);
    let is_twin = match peers.send(original, &ping, clock.now() + PROBE_WAIT).await {
        // The registered address can be another route to the same process.
        Ok(reply) => reply.from.internode != peer.internode,
        // The failure detector also probes that address, with more patience and through others.
        Err(_) if cluster.alive().contains(&peer.host) => return true,
        Err(_) => false,
    };
    cluster.note_twin(node, peer.store, is_twin, clock.now());
    is_twin
}

impl Membership {
    /// Fails if an earlier start was refused as a copy, unless the operator has overruled that.
    pub async fn check_mark(&self) -> anyhow::Result<()> {
        let Some(mark) = CopyMark::load(self.engine.as_ref())? else { return Ok(()) };
        let origin = self.commits.store_identity().origin;
        let is_overruled =
            matches!(origin, Origin::Generated { reason: RenewalReason::Declared, .. });
        let is_clone =
            self.cluster.snapshot().is_some_and(|it| it.value.cluster_id != mark.cluster_id);
        if !is_overruled && !is_clone {
            return Err(DirectoryRefused(mark.reason).into());
        }
        Ok(self.commits.commit(SetCopyMark(None)).await?)
    }

    /// Fails if another node with this host id runs at the address that `snapshot` has for it.
    pub(super) async fn check_twin(&self, snapshot: &Snapshot) -> Result<(), DirectoryRefused> {
        let Some(entry) = self.find_twin(snapshot).await else { return Ok(()) };
        let reason = format!(
            "this data directory is a copy: the node at {} was running with the same host id. To \
             use the copy as another cluster, see `starling clone --help`. To let it replace that \
             node, stop that node for good, and run `starling rolled-back DIR` on this directory",
            entry.internode
        );
        Err(self.mark(snapshot, reason).await)
    }

    /// Keeps this directory from starting again.
    pub(super) async fn mark(&self, snapshot: &Snapshot, reason: String) -> DirectoryRefused {
        let mark = CopyMark { cluster_id: snapshot.value.cluster_id, reason: reason.clone() };
        if let Err(error) = self.commits.commit(SetCopyMark(Some(mark))).await {
            tracing::error!(%error, "could not mark the data directory as a copy");
        }
        DirectoryRefused(reason)
    }

    /// Waits until [`Self::check_twin`] would fail.
    pub(super) async fn until_twin(&self, snapshot: &Snapshot) {
        loop {
            tokio::time::sleep(CALM_PAUSE).await;
            if self.find_twin(snapshot).await.is_some() {
                return;
            }
        }
    }

    /// Returns this node's entry if another node runs at its address.
    async fn find_twin<'a>(&self, snapshot: &'a Snapshot) -> Option<&'a Member> {
        let here = self.address.internode;
        let entry = snapshot.member(self.cluster.me()).filter(|entry| entry.internode != here)?;

        let ping = Call::ping().at_epoch(0);
        let has_twin = match self.peers.send(entry, &ping, self.clock.now() + SEED_WAIT).await {
            Ok(reply) => reply.from.internode != here,
            Err(_) => self.peers_reach_twin(snapshot).await,
        };
        has_twin.then_some(entry)
    }

    /// Asks the members to probe this node's registered address.
    async fn peers_reach_twin(&self, snapshot: &Snapshot) -> bool {
        let host = self.cluster.me();
        let probe = Call::<()>::postcard(PeerRequest::Probe { host }, &(), PeerAnswer::Pong);
        let probe = probe.on(Class::Control).at_epoch(0);
        let deadline = self.clock.now() + SEED_WAIT;
        let others = snapshot.value.members.iter().filter(|member| member.host != host);
        let replies = join_all(others.map(|it| self.peers.send(it, &probe, deadline))).await;
        // A member with other metadata may have probed this node itself.
        let mut replies = replies.into_iter().flatten().filter(|it| it.epoch == snapshot.epoch());
        replies.any(|reply| reply.answer == PeerAnswer::Pong)
    }
}
