//! Finds the address at which this client reaches each node.
//!
//! The `scylla` crate dials each node's advertised IP address at the port of the contact point.
//! Both can be wrong if the contact point is a forwarded port or a tunnel. So the node behind such
//! a contact point is asked for its host id and its own port. It also lists the ports of its peers,
//! because several nodes can be published on one IP address.
//!
//! Invariant: if that port differs, another address is used only after the node there has reported
//! the expected host id. On the client's network, it may belong to another cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use async_trait::async_trait;
use futures::future::join_all;
use scylla::client::session_builder::SessionBuilder;
use scylla::cluster::metadata::Peer;
use scylla::cluster::{ClusterState, Node};
use scylla::errors::TranslationError;
use scylla::policies::address_translator::{AddressTranslator, UntranslatedPeer};
use scylla::policies::host_filter::HostFilter;
use scylla::response::query_result::QueryResult;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::OnceCell;
use tokio::time::timeout;
use types::Value;
use uuid::Uuid;

use crate::Answer;

/// The port of a contact point that has none.
const CQL_PORT: u16 = 9042;
/// The connect timeout for nodes beside a forwarded one. A new session waits for all nodes, and
/// packets to these are often dropped. The session tries again in the background.
const DIAL_LIMIT: Duration = Duration::from_secs(1);
/// How long a node may take to say who it is, including the login.
const IDENTIFY_LIMIT: Duration = Duration::from_secs(15);
/// The number of present and former members at which all are forgotten.
const MEMBERS_MAX: usize = 10_000;

/// The address translator of every session.
pub(crate) struct Routes {
    contacts: Vec<String>,
    /// The session's TLS and login.
    connections: SessionBuilder,
    /// The application's translator. An address that it changes is final.
    translator: Option<Arc<dyn AddressTranslator>>,
    /// Whether a contact point is used even if its node can be reached directly.
    prefers_contacts: bool,
    known: Mutex<KnownRoutes>,
}

#[derive(Default)]
struct KnownRoutes {
    advertised: BTreeMap<Uuid, SocketAddr>,
    dialed: BTreeMap<Uuid, SocketAddr>,
    /// The node behind each forwarded contact point.
    forwards: BTreeMap<SocketAddr, NodeIdentity>,
    /// The advertised ports of those nodes and their peers.
    ports: BTreeMap<Uuid, u16>,
    /// Set once `forwards` is up to date. A change of the members replaces it.
    survey: Arc<OnceCell<()>>,
}

#[derive(Clone)]
struct NodeIdentity {
    host: Uuid,
    /// The port that the node advertises.
    port: u16,
    peer_ports: Arc<BTreeMap<Uuid, u16>>,
}

impl Routes {
    pub(crate) fn new(
        contacts: Vec<String>,
        connections: SessionBuilder,
        translator: Option<Arc<dyn AddressTranslator>>,
        prefers_contacts: bool,
    ) -> Self {
        Self { contacts, connections, translator, prefers_contacts, known: Mutex::default() }
    }

    /// Returns the nodes behind the contact points, in their order.
    pub(crate) async fn contacted(&self, cluster: &ClusterState) -> Vec<Arc<Node>> {
        let addresses = self.contact_addresses().await;
        let node_at = |address: &SocketAddr| {
            let forward = self.known().forwards.get(address).map(|node| node.host);
            cluster.get_nodes_info().iter().find(|node| match forward {
                Some(host) => node.host_id == host,
                None => [advertised(node), self.dialed(node)].contains(address),
            })
        };
        addresses.iter().filter_map(node_at).cloned().collect()
    }

    /// Returns the address at which the session connects to a node.
    pub(crate) fn dialed(&self, node: &Node) -> SocketAddr {
        self.known().dialed.get(&node.host_id).copied().unwrap_or_else(|| advertised(node))
    }

    async fn route(&self, peer: &UntranslatedPeer<'_>) -> Result<SocketAddr, TranslationError> {
        let advertised = peer.untranslated_address();
        let translated = match &self.translator {
            Some(translator) => translator.translate_address(peer).await,
            None => Ok(advertised),
        };
        if translated.as_ref().is_ok_and(|address| *address != advertised) {
            return translated;
        }
        let survey = Arc::clone(&self.known().survey);
        survey.get_or_init(|| self.find_forwards()).await;
        let forwards = self.known().forwards.clone();
        let Some(port) = forwards.values().next().map(|node| node.port) else { return translated };
        let forward = forwards.iter().find(|(_, node)| node.host == peer.host_id());
        let contact = forward.map(|(contact, _)| *contact);
        if let Some(contact) = contact.filter(|_| self.prefers_contacts || translated.is_err()) {
            return Ok(contact);
        }
        let port = self.known().ports.get(&peer.host_id()).copied().unwrap_or(port);
        // The direct way comes first, because the contact point may be a load balancer.
        self.direct(peer.host_id(), translated?, port).await.or(contact).ok_or_else(|| {
            let why = format!("node {} cannot be reached from here", advertised.ip());
            TranslationError::IoError(Arc::new(io::Error::other(why)))
        })
    }

    /// Looks for a node at its advertised IP address: at `port`, and at the contact point's port.
    async fn direct(&self, host: Uuid, advertised: SocketAddr, port: u16) -> Option<SocketAddr> {
        if port == advertised.port() {
            return is_open(advertised).await.then_some(advertised);
        }
        let check = |address| async move {
            let is_node = is_open(address).await && self.identify(address).await?.host == host;
            is_node.then_some(address)
        };
        let candidates = [advertised, SocketAddr::new(advertised.ip(), port)];
        join_all(candidates.map(check)).await.into_iter().flatten().next()
    }

    /// Finds out which contact points are forwarded. One that is down keeps its earlier node.
    async fn find_forwards(&self) {
        let mut addresses = self.contact_addresses().await;
        let members = self.known().advertised.clone();
        // The usual contact point costs no further connection.
        let members_at = |address| members.values().filter(|own| **own == address).count();
        addresses.retain(|address| address.port() != CQL_PORT || members_at(*address) != 1);
        let nodes = join_all(addresses.iter().map(|address| self.identify(*address))).await;
        let mut known = self.known();
        known.forwards.retain(|address, _| addresses.contains(address));
        for (address, node) in addresses.into_iter().zip(nodes) {
            let Some(node) = node else { continue };
            let own = members.get(&node.host);
            let is_other = |port: &u16| *port != address.port();
            let has_other_port = is_other(&node.port) || node.peer_ports.values().any(is_other);
            if own.is_some_and(|own| *own != address || has_other_port) {
                known.ports.extend(node.peer_ports.iter().chain([(&node.host, &node.port)]));
                known.forwards.insert(address, node);
            } else {
                known.forwards.remove(&address);
            }
        }
    }

    /// Asks the node at an address who it is, in a session of its own.
    async fn identify(&self, address: SocketAddr) -> Option<NodeIdentity> {
        let builder = self.connections.clone().known_node_addr(address);
        let only = OneAddress { address, host: OnceLock::new() };
        let builder = builder.fetch_schema_metadata(false).address_translator(Arc::new(only));
        let ask = Box::pin(async {
            let session = builder.build().await.ok()?;
            let local = session.query_unpaged("SELECT * FROM system.local", ()).await.ok()?;
            // Cassandra 3 has no such table.
            let peers = "SELECT host_id, native_port FROM system.peers_v2";
            Some((local, session.query_unpaged(peers, ()).await.ok()))
        });
        let (local, peers) = timeout(IDENTIFY_LIMIT, ask).await.ok()??;
        let answer = Answer::read(local).ok()?;
        let row = answer.rows.first()?;
        let Ok(Some(Value::Uuid(host))) = row.find("host_id") else { return None };
        let port = match row.find("rpc_port") {
            Ok(Some(Value::Int(port))) => u16::try_from(port).ok()?,
            _ => address.port(), // Cassandra 3 has no such column.
        };
        let peer_ports = Arc::new(peers.and_then(read_ports).unwrap_or_default());
        Some(NodeIdentity { host, port, peer_ports })
    }

    async fn contact_addresses(&self) -> Vec<SocketAddr> {
        join_all(self.contacts.iter().map(|contact| resolve(contact))).await.concat()
    }

    fn known(&self) -> MutexGuard<'_, KnownRoutes> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl AddressTranslator for Routes {
    async fn translate_address(
        &self,
        peer: &UntranslatedPeer,
    ) -> Result<SocketAddr, TranslationError> {
        let address = self.route(peer).await?;
        self.known().dialed.insert(peer.host_id(), address);
        Ok(address)
    }
}

/// Accepts every node. This is the only hook that sees all members before one of them is dialed.
impl HostFilter for Routes {
    fn accept(&self, peer: &Peer) -> bool {
        let mut known = self.known();
        if known.advertised.len() >= MEMBERS_MAX {
            *known = KnownRoutes::default();
        }
        let address = SocketAddr::new(peer.address.ip(), peer.address.port());
        if known.advertised.insert(peer.host_id, address) != Some(address) {
            known.survey = Arc::default();
        }
        true
    }
}

impl fmt::Debug for Routes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Routes").field("contacts", &self.contacts).finish_non_exhaustive()
    }
}

/// Returns a node's advertised IP address, with the port of the contact point.
pub(crate) fn advertised(node: &Node) -> SocketAddr {
    SocketAddr::new(node.address.ip(), node.address.port())
}

/// Returns the addresses of `host` or `host:port`.
pub(crate) async fn resolve(contact: &str) -> Vec<SocketAddr> {
    match lookup_host(contact).await {
        Ok(found) => found.collect(),
        Err(_) => lookup_host((contact, CQL_PORT)).await.into_iter().flatten().collect(),
    }
}

fn read_ports(peers: QueryResult) -> Option<BTreeMap<Uuid, u16>> {
    let peers = peers.into_rows_result().ok()?;
    let rows = peers.rows::<(Uuid, i32)>().ok()?.flatten();
    Some(rows.filter_map(|(host, port)| Some((host, u16::try_from(port).ok()?))).collect())
}

async fn is_open(address: SocketAddr) -> bool {
    matches!(timeout(DIAL_LIMIT, TcpStream::connect(address)).await, Ok(Ok(_)))
}

/// Gives a session a single connection pool, to this address, under the name of any member.
struct OneAddress {
    address: SocketAddr,
    host: OnceLock<Uuid>,
}

#[async_trait]
impl AddressTranslator for OneAddress {
    async fn translate_address(
        &self,
        peer: &UntranslatedPeer,
    ) -> Result<SocketAddr, TranslationError> {
        if *self.host.get_or_init(|| peer.host_id()) == peer.host_id() {
            return Ok(self.address);
        }
        Err(TranslationError::NoRuleForAddress(peer.untranslated_address()))
    }
}
