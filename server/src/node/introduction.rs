//! This node's side of the internode handshake: what it sends, and what it records about peers.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::auth::Security;
use crate::clock::Clock;
use crate::cluster::{Cluster, RefusalKind, Skews};
use crate::membership::witness::Witness;
use crate::network::{PauseDetector, PauseWatch};
use crate::peer::{Class, CompressionPolicy, Handshake, Hello, PROTOCOL, PlaceExchange};

/// This node's identity, for handshakes.
#[derive(Debug)]
pub(crate) struct NodeHandshake {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) witness: Arc<Witness>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) pauses: Arc<PauseDetector>,
    pub(crate) cluster_name: String,
    pub(crate) internode: SocketAddr,
    pub(crate) compression: CompressionPolicy,
    pub(crate) skews: Arc<Skews>,
    pub(crate) security: Option<Arc<Security>>,
}

impl Handshake for NodeHandshake {
    fn watch_pauses(&self) -> PauseWatch {
        self.pauses.watch()
    }

    fn hello(&self, class: Class) -> Hello {
        let snapshot = self.cluster.snapshot();
        Hello {
            protocol: PROTOCOL,
            cluster_name: self.cluster_name.clone(),
            cluster_id: snapshot.as_ref().map(|snapshot| snapshot.value.cluster_id),
            host: self.cluster.me(),
            store: self.witness.commits.store_identity().store,
            internode: self.internode,
            epoch: self.cluster.epoch(),
            wall_us: self.clock.wall_us(),
            class,
            is_previous_release: false,
        }
    }

    fn is_upgraded(&self) -> bool {
        self.cluster.is_upgraded()
    }

    fn met(&self, peer: &Hello) {
        if peer.host == self.cluster.me() {
            if peer.internode != self.internode {
                tracing::error!(
                    address = %peer.internode,
                    "another node runs with this node's host id: one data directory is a copy"
                );
            }
            return;
        }
        self.cluster.refusals().clear(peer.internode, RefusalKind::ByThisNode);
        self.cluster.refusals().clear(peer.internode, RefusalKind::ByPeer);
        self.cluster.note_store_address(peer.store, peer.internode);
        self.skews.note(peer.host, peer.wall_us, self.clock.now());
    }

    fn places(&self) -> Option<&dyn PlaceExchange> {
        Some(self.witness.as_ref())
    }

    fn compression(&self) -> Option<&CompressionPolicy> {
        Some(&self.compression)
    }

    fn security(&self) -> Option<&Arc<Security>> {
        self.security.as_ref()
    }

    fn checked_release(&self, peer: SocketAddr, refusal: Option<&str>) {
        match refusal {
            Some(why) => self.note_refusal(peer, RefusalKind::Outdated, why),
            None => self.cluster.refusals().clear(peer, RefusalKind::Outdated),
        }
    }

    fn refused(&self, peer: SocketAddr, why: &str) {
        self.note_refusal(peer, RefusalKind::ByThisNode, why);
    }

    fn dialed(&self, peer: SocketAddr, refusal: Option<&str>) {
        match refusal {
            Some(why) => self.note_refusal(peer, RefusalKind::ByPeer, why),
            None => self.cluster.refusals().clear(peer, RefusalKind::ByPeer),
        }
    }
}

impl NodeHandshake {
    fn note_refusal(&self, peer: SocketAddr, kind: RefusalKind, why: &str) {
        if let Some(news) = self.cluster.refusals().note(peer, kind, why, self.clock.now()) {
            if let (Some(security), RefusalKind::ByThisNode) = (&self.security, kind) {
                // Any stranger can cause this, so the rate of lines must be limited.
                security.audit_refusal(peer.ip(), &news);
            } else {
                tracing::warn!("{news}");
            }
        }
    }
}
