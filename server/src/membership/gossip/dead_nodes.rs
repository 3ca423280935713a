//! Bounds the number of dead nodes in chitchat's state.
//!
//! Every start of a node is a new node to chitchat, with a new generation. Chitchat lists dead
//! nodes in its digests for half an hour, and panics when a digest exceeds 64 KiB. A node in a
//! crash loop would therefore end gossip on all others. Two rules prevent that:
//!
//! * [`forget`] resets the state when it has too many dead nodes. Chitchat cannot remove one node.
//! * [`DigestFilter`] keeps peers from bringing them back. Once the state has a few more nodes than
//!   the cluster has members, an unknown node is admitted only when its heartbeat advances.
//!
//! Neither rule compares generations. A generation is a wall clock time, so it can decrease.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use chitchat::transport::{Socket, Transport};
use chitchat::{
    Chitchat, ChitchatHandle, ChitchatId, ChitchatMessage, Deserializable, NodeState, Serializable,
};
use tokio::sync::{Mutex, watch};

use super::transport::ANY_CONTACT;
use super::{GossipOptions, chitchat_config};
use crate::cluster::Cluster;

/// How many nodes beyond the number of members are admitted without a sign of life.
const SPARE_NODES: usize = 32;

/// How many dead nodes beyond the number of members cause a reset. This exceeds [`SPARE_NODES`],
/// because a newly admitted node counts as dead until its heartbeats arrive.
const DEAD_MAX: usize = 64;

/// The maximum number of nodes in the state. A digest takes 89 bytes per node with an IPv6 address.
const NODES_MAX: usize = 720;

/// The maximum number of nodes whose last heartbeat the filter remembers.
const HEARTBEATS_MAX: usize = 8_192;

/// The length of the two version numbers that follow the heartbeat in a digest entry.
const VERSIONS_BYTES: usize = 16;

/// The live nodes according to chitchat.
pub(super) type LiveNodes = watch::Receiver<BTreeMap<ChitchatId, NodeState>>;

type SharedState = Arc<OnceLock<Arc<Mutex<Chitchat>>>>;

/// Resets chitchat's state if it has too many dead nodes, and then returns the new watcher.
///
/// This node keeps its generation, heartbeat and keys, so peers notice nothing. It learns the live
/// peers again within a few gossip rounds. Until then they are suspect, and probes keep them live.
pub(super) async fn forget(
    handle: &ChitchatHandle,
    options: &GossipOptions,
    cluster: &Cluster,
) -> Option<LiveNodes> {
    let chitchat = handle.chitchat();
    let mut chitchat = chitchat.lock().await;
    let dead = chitchat.dead_nodes().count();
    let is_full = chitchat.node_states().len() >= NODES_MAX && dead > DEAD_MAX;
    if dead <= member_count(cluster) + DEAD_MAX && !is_full {
        return None;
    }
    tracing::info!(dead, "forgetting the gossip state of earlier starts of other nodes");
    let (_, seeds) = watch::channel([ANY_CONTACT].into());
    let mut new = Chitchat::with_chitchat_id_and_seeds(chitchat_config(options), seeds, Vec::new());
    std::mem::swap(new.self_node_state(), chitchat.self_node_state());
    *chitchat = new;
    Some(chitchat.live_nodes_watcher())
}

/// A transport that removes unknown dead nodes from incoming digests.
pub(super) struct DigestFilter<T> {
    transport: T,
    cluster: Arc<Cluster>,
    state: SharedState,
}

impl<T> DigestFilter<T> {
    pub(super) fn new(transport: T, cluster: Arc<Cluster>) -> Self {
        Self { transport, cluster, state: Arc::default() }
    }

    /// Gives the filter access to chitchat's state. Messages that arrive earlier are dropped.
    pub(super) fn attach(self, handle: &ChitchatHandle) {
        self.state.get_or_init(|| handle.chitchat());
    }
}

#[async_trait]
impl<T: Transport> Transport for DigestFilter<T> {
    async fn open(&self, address: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let socket = self.transport.open(address).await?;
        let cluster = Arc::clone(&self.cluster);
        let state = Arc::clone(&self.state);
        Ok(Box::new(FilteredSocket { socket, cluster, state, heartbeats: BTreeMap::new() }))
    }
}

struct FilteredSocket {
    socket: Box<dyn Socket>,
    cluster: Arc<Cluster>,
    state: SharedState,
    /// The highest heartbeat seen of each node that was not admitted at once.
    heartbeats: BTreeMap<ChitchatId, u64>,
}

#[async_trait]
impl Socket for FilteredSocket {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        self.socket.send(to, message).await
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            let (from, mut message) = self.socket.recv().await?;
            let Some(state) = self.state.get().cloned() else { continue };
            if let ChitchatMessage::Syn { digest, .. } | ChitchatMessage::SynAck { digest, .. } =
                &mut message
            {
                self.filter(digest, &*state.lock().await)?;
            }
            return Ok((from, message));
        }
    }
}

impl FilteredSocket {
    /// Removes the nodes that are not admitted. Chitchat exposes a digest only by its encoding: a
    /// count, and then each node's id, heartbeat and versions.
    fn filter<D: Serializable + Deserializable>(
        &mut self,
        digest: &mut D,
        state: &Chitchat,
    ) -> anyhow::Result<()> {
        let room = member_count(&self.cluster) + SPARE_NODES;
        let mut nodes = state.node_states().len();
        let encoded = digest.serialize_to_vec();
        let mut rest = &encoded[..];
        let count = u16::deserialize(&mut rest)?;
        let mut kept = Vec::new();
        for _ in 0..count {
            let entry = rest;
            let node = ChitchatId::deserialize(&mut rest)?;
            let heartbeat = u64::deserialize(&mut rest)?;
            <[u8; VERSIONS_BYTES]>::deserialize(&mut rest)?;
            if state.node_state(&node).is_none() {
                if nodes >= NODES_MAX || (nodes >= room && !self.has_advanced(node, heartbeat)) {
                    continue;
                }
                nodes += 1;
            }
            kept.push(&entry[..entry.len() - rest.len()]);
        }
        if kept.len() < usize::from(count) {
            let filtered = [u16::try_from(kept.len())?.serialize_to_vec(), kept.concat()].concat();
            *digest = D::deserialize(&mut &filtered[..])?;
        }
        Ok(())
    }

    /// Records a heartbeat, and returns whether an earlier digest had a lower one.
    fn has_advanced(&mut self, node: ChitchatId, heartbeat: u64) -> bool {
        if self.heartbeats.len() >= HEARTBEATS_MAX {
            self.heartbeats.clear();
        }
        let highest = self.heartbeats.entry(node).or_insert(heartbeat);
        let has_advanced = heartbeat > *highest;
        *highest = heartbeat.max(*highest);
        has_advanced
    }
}

fn member_count(cluster: &Cluster) -> usize {
    cluster.snapshot().map_or(0, |snapshot| snapshot.value.members.len())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use chitchat::transport::ChannelTransport;
    use tokio::time::sleep;

    use super::super::start;
    use super::super::tests::options;
    use super::*;

    /// Gossiping nodes in one process. Nodes 1 and 2 never stop.
    struct Network {
        transport: ChannelTransport,
        cluster: Arc<Cluster>,
        stable: [ChitchatHandle; 2],
    }

    impl Network {
        async fn new() -> Self {
            let transport = ChannelTransport::default();
            let cluster = Arc::new(Cluster::new(options(1).host));
            let first = start(&options(1), transport.clone(), &cluster).await.unwrap();
            let second = start(&options(2), transport.clone(), &cluster).await.unwrap();
            Self { transport, cluster, stable: [first, second] }
        }

        /// Starts node 3.
        async fn start(&self, generation: u64) -> ChitchatHandle {
            let third = GossipOptions { generation, ..options(3) };
            let node = start(&third, self.transport.clone(), &self.cluster).await.unwrap();
            node.gossip(options(1).address).unwrap();
            node
        }

        /// Lets time pass. This transport has no seed address, so node 2 contacts node 1 itself.
        async fn run(&self, time: Duration) {
            self.stable[1].gossip(options(1).address).unwrap();
            sleep(time).await;
            for (number, node) in (1..).zip(&self.stable) {
                forget(node, &options(number), &self.cluster).await;
                let nodes = node.with_chitchat(|it| it.node_states().len()).await;
                assert!(nodes <= DEAD_MAX + 10, "node {number} keeps {nodes} nodes");
            }
        }

        /// Asserts that all three nodes see each other as live, with their keys.
        async fn assert_connected(&self, third: &ChitchatHandle) {
            for _ in 0..2 {
                self.run(Duration::from_secs(5)).await;
            }
            let all = [&self.stable[0], &self.stable[1], third];
            for node in all {
                let live = node.with_chitchat(|it| it.live_nodes_watcher().borrow().clone()).await;
                assert!(live.keys().eq(all.map(ChitchatHandle::chitchat_id)), "{:?}", live.keys());
                for state in live.values() {
                    assert_eq!(state.get("divisible"), Some("1"));
                }
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn gossip_survives_a_thousand_starts_of_one_node() {
        let network = Network::new().await;
        for generation in 2..1_002 {
            let node = network.start(generation).await;
            network.run(Duration::from_millis(250)).await;
            node.shutdown().await.unwrap();
        }
        // The clock of the node was set back, so its last generation is the lowest.
        network.assert_connected(&network.start(1).await).await;
    }

    #[tokio::test(start_paused = true)]
    async fn dead_nodes_in_the_digests_of_an_earlier_release_are_not_adopted() {
        let network = Network::new().await;
        let mut old = network.transport.open(options(4).address).await.unwrap();
        let mut digest = 900_u16.serialize_to_vec();
        for generation in 2..902 {
            ChitchatId::new(options(3).host.to_string(), generation, options(3).address)
                .serialize(&mut digest);
            digest.extend([1; 8].into_iter().chain([0; VERSIONS_BYTES]));
        }
        for _ in 0..3 {
            let digest = Deserializable::deserialize(&mut &digest[..]).unwrap();
            let message = ChitchatMessage::Syn { cluster_id: options(1).cluster_name, digest };
            old.send(options(1).address, message).await.unwrap();
            network.run(Duration::from_secs(1)).await;
        }
        network.assert_connected(&network.start(1_000).await).await;
    }
}
