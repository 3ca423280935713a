//! Notifies the members of a newly chosen value, which is faster than waiting for gossip.

use std::time::Duration;

use futures::future::join_all;
use ring::HostId;
use schema::{Member, PeerMetadata};
use tokio::time::Instant;

use super::Proposals;
use crate::peer::Call;

/// How long a change waits for the live members to install it.
const SETTLE_MAX: Duration = Duration::from_secs(2);

/// How much longer a live member has to confirm a change, before the client is warned.
const CONFIRM_MAX: Duration = Duration::from_secs(1);

/// How long a node that has left tries to tell the members.
const HAND_OVER_MAX: Duration = Duration::from_secs(5);

/// The delay before a failed notification is retried.
const SPREAD_PAUSE: Duration = Duration::from_millis(50);

impl Proposals {
    /// Waits until every live member has the newest metadata epoch, so that the client can continue
    /// on any node immediately.
    ///
    /// Each member gets a ping that carries the epoch, and fetches the metadata before it responds.
    /// Gossip covers the members that the ping does not reach. The wait does not block the next
    /// proposal.
    pub(super) async fn settle(&self, deadline: Instant) {
        let Some(snapshot) = self.cluster.snapshot() else { return };
        let (alive, me) = (self.cluster.alive(), self.cluster.me());
        let deadline = deadline.min(self.clock.now() + SETTLE_MAX + self.proposal_extension());
        let others = snapshot.value.members.iter().filter(|member| member.host != me);
        let ping = Call::ping().at_epoch(snapshot.epoch());
        let live = others.filter(|member| alive.contains(&member.host));
        let greetings = live.map(|member| self.peers.send(member, &ping, deadline));
        // A member that does not respond in time learns the value later.
        let replies = join_all(greetings).await.into_iter().flatten();
        let knows = replies.filter(|reply| reply.epoch == snapshot.epoch());
        self.cluster.note_peer_metadata(
            &knows.map(|reply| (reply.from.host, PeerMetadata::of(&snapshot))).collect(),
        );
    }

    /// Returns a warning that names the members which may lack this node's metadata, if any.
    ///
    /// The live members are asked again, because another node may have proposed the change.
    pub async fn unconfirmed_warning(&self) -> Option<String> {
        let snapshot = self.cluster.snapshot_with_liveness(self.clock.as_ref()).await?;
        let (alive, known) = (self.cluster.alive(), self.cluster.peer_metadata());
        let (value, deadline) = (&snapshot.value, self.clock.now() + CONFIRM_MAX);
        let checks = value.members.iter().map(async |member| {
            let host = member.host;
            let is_settled = host == self.cluster.me()
                || value.is_lost(host)
                || known.get(&host).is_some_and(|it| it.version.epoch >= value.epoch)
                || (alive.contains(&host) && self.knows(member, value.epoch, deadline).await);
            (!is_settled).then_some(host)
        });
        let lacking: Vec<HostId> = join_all(checks).await.into_iter().flatten().collect();
        (!lacking.is_empty()).then(|| {
            let nodes = snapshot.node_names(lacking);
            format!("no confirmation from {nodes}: the change takes effect there when it arrives")
        })
    }

    /// Waits until every member has the metadata epoch `epoch`.
    ///
    /// # Errors
    /// The members that do not have it by the deadline.
    pub async fn spread(&self, epoch: u64, deadline: Instant) -> Result<(), Vec<HostId>> {
        let Some(snapshot) = self.cluster.snapshot() else { return Ok(()) };
        let me = self.cluster.me();
        let others = snapshot.value.members.iter().filter(|member| member.host != me);
        let notifications = others.map(async |member| {
            while !self.knows(member, epoch, deadline).await {
                if self.clock.now() + SPREAD_PAUSE >= deadline {
                    return Some(member.host);
                }
                tokio::time::sleep(SPREAD_PAUSE).await;
            }
            None
        });
        let lacking: Vec<HostId> = join_all(notifications).await.into_iter().flatten().collect();
        if lacking.is_empty() { Ok(()) } else { Err(lacking) }
    }

    /// Gives the metadata to the members if only this node has it, because this node is about to
    /// exit for good. An acceptor does not learn from its own vote that a value was chosen.
    pub async fn hand_over(&self) {
        let Some(snapshot) = self.cluster.snapshot() else { return };
        let epoch = snapshot.epoch();
        let me = self.cluster.me();
        let known = self.cluster.peer_metadata();
        if known.iter().any(|(host, it)| *host != me && it.version.epoch >= epoch) {
            return;
        }
        let others = snapshot.value.members.iter().filter(|member| member.host != me).count();
        let spread = self.spread(epoch, self.clock.now() + HAND_OVER_MAX).await;
        if spread.is_err_and(|lacking| lacking.len() == others) {
            tracing::warn!(
                "no member has confirmed that this node has left: if `starling status` still \
                 lists it, run `starling remove {me}`"
            );
        }
    }

    /// Pings a member with `epoch` and returns whether the member then has that epoch.
    async fn knows(&self, member: &Member, epoch: u64, deadline: Instant) -> bool {
        let deadline = deadline.min(self.clock.now() + SETTLE_MAX);
        let ping = Call::ping().at_epoch(epoch);
        self.peers.send(member, &ping, deadline).await.is_ok_and(|reply| reply.epoch >= epoch)
    }
}
