//! A chitchat transport over the internode connections.
//!
//! Chitchat takes its seed addresses at startup and never updates them. Node addresses can change,
//! for example when a container restarts. Chitchat is therefore given one placeholder address.
//! Messages sent to it go to the last known address of a seed or member, in round-robin order.
//!
//! An exchange has three messages. Heartbeats travel in the first two. The third has only the keys
//! that the peer lacks, and is not sent if there are none.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use chitchat::transport::{Socket, Transport};
use chitchat::{ChitchatMessage, Deserializable, Serializable};
use tokio::sync::mpsc;

use super::{Heartbeat, PROBE_WAIT};
use crate::cluster::Cluster;
use crate::peer::{Body, Class, PeerRequest, Pool};

/// The placeholder address that stands for any seed or member.
pub(super) const ANY_CONTACT: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 1);

/// Sends and receives chitchat's messages.
pub(super) struct Internode {
    pool: Arc<Pool>,
    cluster: Arc<Cluster>,
    /// This node's internode address.
    address: SocketAddr,
    inbox: parking_lot::Mutex<Option<mpsc::Receiver<Heartbeat>>>,
}

impl Internode {
    pub(super) fn new(
        pool: Arc<Pool>,
        cluster: Arc<Cluster>,
        address: SocketAddr,
        inbox: mpsc::Receiver<Heartbeat>,
    ) -> Self {
        Self { pool, cluster, address, inbox: parking_lot::Mutex::new(Some(inbox)) }
    }
}

#[async_trait]
impl Transport for Internode {
    async fn open(&self, _: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let inbox = self.inbox.lock().take();
        let inbox =
            inbox.ok_or_else(|| anyhow::anyhow!("the gossip transport can be opened only once"))?;
        let pool = Arc::clone(&self.pool);
        let cluster = Arc::clone(&self.cluster);
        Ok(Box::new(InternodeSocket { pool, cluster, address: self.address, inbox, turn: 0 }))
    }
}

struct InternodeSocket {
    pool: Arc<Pool>,
    cluster: Arc<Cluster>,
    address: SocketAddr,
    inbox: mpsc::Receiver<Heartbeat>,
    /// The round-robin position among the known contacts.
    turn: usize,
}

impl InternodeSocket {
    fn somebody(&mut self) -> Option<SocketAddr> {
        let mut known = self.cluster.contacts();
        known.remove(&self.address);
        self.turn = self.turn.wrapping_add(1);
        let turn = self.turn.checked_rem(known.len())?;
        known.into_iter().nth(turn)
    }
}

#[async_trait]
impl Socket for InternodeSocket {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let to = if to == ANY_CONTACT { self.somebody() } else { Some(to) };
        if let Some(to) = to.filter(|_| !is_empty_ack(&message)) {
            let body = Body::from_iter([Bytes::from(message.serialize_to_vec())]);
            self.pool.cast(to, Class::Gossip, PeerRequest::Gossip, body, PROBE_WAIT);
        }
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            match self.inbox.recv().await {
                Some((from, bytes)) => {
                    if let Ok(message) = ChitchatMessage::deserialize(&mut &bytes[..]) {
                        return Ok((from, message));
                    }
                    tracing::warn!(%from, "ignored a malformed heartbeat");
                }
                None => std::future::pending().await,
            }
        }
    }
}

/// Chitchat exposes a delta only by its encoding. An empty one is just the byte that ends it.
fn is_empty_ack(message: &ChitchatMessage) -> bool {
    matches!(message, ChitchatMessage::Ack { delta } if delta.serialized_len() == 1)
}

#[cfg(test)]
mod tests {
    use chitchat::transport::ChannelTransport;

    use super::super::start;
    use super::super::tests::options;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_ack_is_empty_only_if_the_peer_has_all_keys() {
        let transport = ChannelTransport::default();
        let cluster = Arc::new(Cluster::new(options(1).host));
        let node = start(&options(1), transport.clone(), &cluster).await.unwrap();
        let mut peer = transport.open(options(2).address).await.unwrap();
        for has_new_key in [false, true, false] {
            node.gossip(options(2).address).unwrap();
            let (from, syn) = peer.recv().await.unwrap();
            assert!(!is_empty_ack(&syn));
            let ChitchatMessage::Syn { digest, .. } = syn else { panic!("{syn:?}") };
            if has_new_key {
                node.with_chitchat(|chitchat| chitchat.self_node_state().set("k", "")).await;
            }
            // The peer claims to know all that the node knew when it began the exchange.
            let delta = Deserializable::deserialize(&mut &[0][..]).unwrap();
            let syn_ack = ChitchatMessage::SynAck { digest, delta };
            assert!(!is_empty_ack(&syn_ack));
            peer.send(from, syn_ack).await.unwrap();
            let (_, ack) = peer.recv().await.unwrap();
            assert_eq!(is_empty_ack(&ack), !has_new_key, "{ack:?}");
        }
    }
}
