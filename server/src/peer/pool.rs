//! The connection pool: one link per peer and class, dialled on first use.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::future::join_all;
use parking_lot::Mutex;
use ring::HostId;
use schema::Member;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::compression::CompressionPolicy;
use super::counters::PeerCounters;
use super::link::{CallError, Caller, Link, OnReply, Outgoing, PeerReply};
use super::message::{Body, Class, Hello, PROTOCOL, PeerRequest};
use super::places::PlaceExchange;
use crate::auth::Security;
use crate::clock::Clock;
use crate::memory::{Account, Memory};
use crate::network::{Network, PauseWatch};

/// The local node's side of the handshake.
pub trait Handshake: Send + Sync + 'static {
    /// Returns this node's current [`Hello`].
    fn hello(&self, class: Class) -> Hello;

    /// Called with the peer's [`Hello`] after an incoming or outgoing handshake.
    fn met(&self, peer: &Hello);

    /// The places that handshakes exchange, if the node has a store.
    fn places(&self) -> Option<&dyn PlaceExchange> {
        None
    }

    /// The peers that get compressed frames. Without a policy, the node receives none either.
    fn compression(&self) -> Option<&CompressionPolicy> {
        None
    }

    /// The node's TLS, if it has a secret.
    fn security(&self) -> Option<&Arc<Security>> {
        None
    }

    /// Starts to watch for a pause of this node, which ends its connections.
    fn watch_pauses(&self) -> PauseWatch {
        PauseWatch::default()
    }

    /// Whether the cluster's upgrade is finished, so that only this release is admitted.
    fn is_upgraded(&self) -> bool {
        false
    }

    /// Called once a peer's release is known, with the reason if it is refused.
    fn checked_release(&self, _peer: SocketAddr, _refusal: Option<&str>) {}

    /// Called after this node has refused the handshake of the node at an address.
    fn refused(&self, _peer: SocketAddr, _why: &str) {}

    /// Called after an outgoing handshake, with the reason if the peer has refused it.
    fn dialed(&self, _peer: SocketAddr, _refusal: Option<&str>) {}
}

/// Limits and dependencies of outgoing connections.
#[derive(Debug, Clone)]
pub struct PoolOptions {
    /// How long a dial and its handshake may take.
    pub connect_timeout: Duration,
    /// The maximum frame size.
    pub frame_bytes_max: usize,
    /// The maximum number of messages queued for one connection.
    pub queue_max: usize,
    /// The interval of a connection's liveness check. Ten checks in a row without input close it.
    pub check_interval: Duration,
    /// The clock for deadlines.
    pub clock: Arc<dyn Clock>,
    /// Opens connections.
    pub network: Arc<dyn Network>,
}

/// The room that a frame needs in addition to its longest row, for its head and the earlier rows.
const ROW_MARGIN: usize = 2 << 20;

/// The destination of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target {
    /// The peer's internode address.
    pub address: SocketAddr,
    /// The host id that the peer must have, or `None` if the caller does not know it yet.
    pub host: Option<HostId>,
}

impl From<&Member> for Target {
    fn from(member: &Member) -> Self {
        Self { address: member.internode, host: Some(member.host) }
    }
}

/// Connections to all peers.
pub struct Pool {
    local: Arc<dyn Handshake>,
    options: PoolOptions,
    counters: Arc<PeerCounters>,
    links: ArcSwap<BTreeMap<(SocketAddr, Class), Arc<Link>>>,
    /// Held while a new link is created.
    linking: Mutex<()>,
    /// The runtime on which the pool was created, which is the one that serves client requests.
    runtime: Option<Handle>,
    /// The runtime and the memory for the links of [`Class::LargeRows`].
    heavy: Option<Handle>,
    large_queues: Option<Arc<Account>>,
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Pool {
    /// Creates a pool without connections.
    pub fn new(local: Arc<dyn Handshake>, options: PoolOptions) -> Self {
        Self {
            local,
            options,
            counters: Arc::default(),
            links: ArcSwap::default(),
            linking: Mutex::default(),
            runtime: Handle::try_current().ok(),
            heavy: None,
            large_queues: None,
        }
    }

    /// Counts the queues for large rows against `memory`, and serves them on `heavy`.
    #[must_use]
    pub fn with_large_rows(self, memory: &Memory, heavy: Option<Handle>) -> Self {
        Self { heavy, large_queues: Some(Arc::clone(&memory.peer_queues)), ..self }
    }

    /// The internode address that this node advertises.
    pub fn local_address(&self) -> SocketAddr {
        self.local.hello(Class::Control).internode
    }

    /// The longest row that can be sent whole.
    pub fn row_bytes_max(&self) -> usize {
        self.options.frame_bytes_max.saturating_sub(ROW_MARGIN)
    }

    /// Whether a message with this body fits in a frame.
    pub fn can_send(&self, body: &Body) -> bool {
        super::codec::fits(body, self.options.frame_bytes_max)
    }

    /// The counters of failed requests and connections.
    pub fn counters(&self) -> &Arc<PeerCounters> {
        &self.counters
    }

    /// Waits until every peer has read its queued row requests, or until `deadline`. A stopping
    /// node calls this, because it may have acknowledged those writes to clients already.
    pub async fn flush(&self, deadline: Instant) {
        let links: Vec<_> = {
            let links = self.links.load();
            let of_rows = links.iter().filter(|((_, class), _)| class.is_for_clients());
            of_rows.map(|(_, link)| Arc::clone(link)).collect()
        };
        let flushed = join_all(links.iter().map(|link| link.flush(deadline)));
        // At the deadline, give up on the peers that have not read them.
        let _ = timeout_at(deadline, flushed).await;
    }

    /// Queues a request immediately, and returns a future that waits for the response until
    /// `deadline`. Dropping the future does not cancel the request.
    ///
    /// # Errors
    /// [`CallError::NotSent`] if the peer cannot have received the request, or [`CallError::Lost`]
    /// if it may have.
    pub fn call(
        &self,
        to: Target,
        class: Class,
        epoch: u64,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
    ) -> impl Future<Output = Result<PeerReply, CallError>> + Send + use<> {
        let asked = self.hand_in(to, class, epoch, request, body, deadline, false);
        async move { timeout_at(deadline, asked).await.unwrap_or(Err(CallError::Lost)) }
    }

    /// Like [`Pool::call`] for a row request, but `deadline` limits only the sending. The future
    /// has no timeout of its own.
    ///
    /// # Errors
    /// As [`Pool::call`].
    pub fn ask(
        &self,
        (to, class): (Target, Class),
        epoch: u64,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
    ) -> impl Future<Output = Result<PeerReply, CallError>> + Send + use<> {
        self.hand_in(to, class, epoch, request, body, deadline, false)
    }

    /// Like [`Pool::call`] for a row request, but the peer also returns its trace events.
    pub fn call_traced(
        &self,
        (to, class): (Target, Class),
        epoch: u64,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
    ) -> impl Future<Output = Result<PeerReply, CallError>> + Send + use<> {
        let asked = self.hand_in(to, class, epoch, request, body, deadline, true);
        async move { timeout_at(deadline, asked).await.unwrap_or(Err(CallError::Lost)) }
    }

    /// Queues a row request and passes the response to `operation` instead of a future.
    pub fn ask_for(
        &self,
        operation: Arc<dyn OnReply>,
        (of, address, class): (HostId, SocketAddr, Class),
        epoch: u64,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
    ) {
        let caller = Caller::Hears { operation, of, deadline };
        let (expected, is_traced) = (Some(of), false);
        let link = self.link(address, class);
        link.send(Outgoing { expected, epoch, deadline, request, body, is_traced, caller });
    }

    /// Sends a message that has no response. The message is dropped if the queue is full.
    pub fn cast(
        &self,
        to: SocketAddr,
        class: Class,
        request: PeerRequest,
        body: Body,
        wait: Duration,
    ) {
        let deadline = self.options.clock.now() + wait;
        // Gossip is periodic, and the receiver of relayed rows reports their loss.
        let (expected, epoch, is_traced, caller) = (None, 0, false, Caller::Nobody);
        let outgoing = Outgoing { expected, epoch, deadline, request, body, is_traced, caller };
        self.link(to, class).send(outgoing);
    }

    #[expect(clippy::too_many_arguments, reason = "the parts of one request")]
    fn hand_in(
        &self,
        to: Target,
        class: Class,
        epoch: u64,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
        is_traced: bool,
    ) -> impl Future<Output = Result<PeerReply, CallError>> + Send + use<> {
        let (answer, answered) = oneshot::channel();
        let (expected, caller) = (to.host, Caller::Waits(answer));
        let outgoing = Outgoing { expected, epoch, deadline, request, body, is_traced, caller };
        self.link(to.address, class).send(outgoing);
        async move { answered.await.unwrap_or(Err(CallError::Lost)) }
    }

    fn link(&self, address: SocketAddr, class: Class) -> Arc<Link> {
        match self.links.load().get(&(address, class)) {
            Some(link) => Arc::clone(link),
            None => self.new_link(address, class),
        }
    }

    #[expect(clippy::disallowed_methods, reason = "a link lives as long as the pool")]
    fn new_link(&self, address: SocketAddr, class: Class) -> Arc<Link> {
        let _one_at_a_time = self.linking.lock();
        let mut links = BTreeMap::clone(&self.links.load());
        if let Some(link) = links.get(&(address, class)) {
            return Arc::clone(link);
        }
        let local = Arc::clone(&self.local);
        // Only failed row requests are counted. Probes and heartbeats to down nodes fail routinely.
        let counters =
            if class.is_for_clients() { Arc::clone(&self.counters) } else { Arc::default() };
        let (options, faults) = (self.options.clone(), Arc::clone(&self.counters));
        let (link, serving) = Link::new(address, class, local, options, counters, faults);
        if let (Class::LargeRows, Some(account)) = (class, &self.large_queues) {
            link.count_against(account);
        }
        match (class, &self.runtime) {
            (Class::LargeRows, Some(runtime)) => {
                self.heavy.as_ref().unwrap_or(runtime).spawn(serving)
            }
            // Clients wait for these links, so they run on the request runtime, whichever task
            // creates them.
            (Class::Rows | Class::Control, Some(runtime)) => runtime.spawn(serving),
            _ => tokio::spawn(serving),
        };
        let link = Arc::new(link);
        links.insert((address, class), Arc::clone(&link));
        self.links.store(Arc::new(links));
        link
    }
}

/// Checks that two nodes have the same protocol version and belong to the same cluster. Both nodes
/// show the error, so it names them by address.
pub(super) fn check_welcome(mine: &Hello, theirs: &Hello) -> Result<(), String> {
    let (me, peer) = (mine.internode, theirs.internode);
    if mine.protocol != theirs.protocol {
        let (theirs, ours) = (theirs.protocol, PROTOCOL);
        return Err(format!("{peer} uses internode protocol {theirs}, and {me} uses {ours}"));
    }
    if mine.cluster_name != theirs.cluster_name {
        let (theirs, ours) = (&theirs.cluster_name, &mine.cluster_name);
        return Err(format!("{peer} belongs to cluster {theirs:?}, and {me} belongs to {ours:?}"));
    }
    match (mine.cluster_id, theirs.cluster_id) {
        (Some(mine), Some(theirs)) if mine != theirs => Err(format!(
            "{peer} and {me} are in different clusters of the same name, {theirs} and {mine}"
        )),
        _ => Ok(()),
    }
}
