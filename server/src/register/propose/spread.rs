//! Notifies the members of a newly chosen value, which is faster than waiting for gossip.

use std::time::Duration;

use futures::future::join_all;
use ring::HostId;
use schema::{Member, PeerMetadata};
use tokio::time::Instant;

use super::Proposals;
use crate::peer::{Body, Class, PeerRequest, Target};

/// How long a change waits for the live members to install it.
const SETTLE_MAX: Duration = Duration::from_secs(2);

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
        let greetings = others.filter(|member| alive.contains(&member.host)).map(|member| {
            let target = Target { address: member.internode, host: Some(member.host) };
            let (epoch, body) = (snapshot.epoch(), Body::new());
            self.pool.call(target, Class::Control, epoch, PeerRequest::Ping, body, deadline)
        });
        // A member that does not respond in time learns the value later.
        let replies = join_all(greetings).await.into_iter().flatten();
        let knows = replies.filter(|reply| reply.epoch == snapshot.epoch());
        self.cluster.note_peer_metadata(
            &knows.map(|reply| (reply.from.host, PeerMetadata::of(&snapshot))).collect(),
        );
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

    /// Pings a member with `epoch` and returns whether the member then has that epoch.
    async fn knows(&self, member: &Member, epoch: u64, deadline: Instant) -> bool {
        let target = Target { address: member.internode, host: Some(member.host) };
        let deadline = deadline.min(self.clock.now() + SETTLE_MAX);
        let (class, body) = (Class::Control, Body::new());
        let call = self.pool.call(target, class, epoch, PeerRequest::Ping, body, deadline);
        call.await.is_ok_and(|reply| reply.epoch >= epoch)
    }
}
