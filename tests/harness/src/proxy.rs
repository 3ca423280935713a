//! Fault-injecting TCP proxies between test nodes, with one link per ordered pair of nodes.
//!
//! ```text
//! node 0 ── connects from its own address ──> front of node 1:7000 ── proxy ──> node 1:7000
//!            requests on link 0 -> 1                  responses on link 1 -> 0
//! ```
//!
//! Each node advertises its proxy's address (its front) and listens on another one. Nodes connect
//! from their listen address, so the proxy can identify the source. A link is a direction: all data
//! from node 0 to node 1 uses link 0 -> 1, regardless of which node opened the connection.
//! Connections from other sources pass unchanged.
//!
//! Invariant: delivered bytes arrive in order. A connection that lost bytes is reset when its link
//! heals, because TCP would have timed out.

mod condition;
mod pump;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::timeout;

pub use condition::Condition;

use self::condition::Role;
use self::pump::{ConnectionEnd, Counts, Pump};
use crate::place::INTERNODE_PORT;

/// Timeout for a proxy to connect to its node.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// The current state of a link.
#[derive(Debug, Clone, Default)]
struct State {
    condition: Condition,
    /// How often its connections were reset.
    resets: u64,
}

/// The proxy address and the real address of a node.
#[derive(Debug, Clone, Copy)]
pub struct ProxyAddresses {
    /// The proxy's address, which the node advertises.
    pub front: IpAddr,
    /// The address that the node listens on and connects from.
    pub node: IpAddr,
}

/// The links between all nodes. Dropping this value stops the proxies.
#[derive(Debug)]
pub struct Links {
    net: Arc<Net>,
    /// The runtime that runs the proxies in the background.
    _runtime: Runtime,
}

#[derive(Debug)]
struct Net {
    proxies: Vec<ProxyAddresses>,
    /// Indexed by sender, then by receiver. The last index stands for all non-nodes.
    links: Vec<Vec<watch::Sender<State>>>,
    /// Indexed like `links`.
    counts: Vec<Vec<Arc<Counts>>>,
}

impl Links {
    /// Starts a proxy for every node.
    pub fn start(proxies: Vec<ProxyAddresses>) -> Result<Self> {
        let parties = proxies.len() + 1;
        let row = || (0..parties).map(|_| watch::Sender::default()).collect();
        let links = (0..parties).map(|_| row()).collect();
        let counts = (0..parties).map(|_| (0..parties).map(|_| Arc::default()).collect()).collect();
        let net = Arc::new(Net { proxies, links, counts });
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).thread_name("links").enable_all().build()?;
        for (index, proxy) in net.proxies.iter().enumerate() {
            let front = SocketAddr::new(proxy.front, INTERNODE_PORT);
            let listener = runtime.block_on(TcpListener::bind(front));
            let listener = listener.with_context(|| format!("cannot listen on {front}"))?;
            runtime.spawn(accept(listener, index, Arc::clone(&net)));
        }
        Ok(Self { net, _runtime: runtime })
    }

    /// How many nodes there are.
    fn count(&self) -> usize {
        self.net.proxies.len()
    }

    /// Sets the condition of the link from one node to another.
    pub fn set(&self, from: usize, to: usize, condition: &Condition) {
        self.net.links[from][to].send_modify(|link| link.condition = condition.clone());
    }

    /// Sets the condition of both links between two nodes.
    pub fn set_between(&self, a: usize, b: usize, condition: &Condition) {
        self.set(a, b, condition);
        self.set(b, a, condition);
    }

    /// Sets the condition of all links.
    pub fn set_all(&self, condition: &Condition) {
        for (from, to) in self.pairs() {
            self.set(from, to, condition);
        }
    }

    /// Cuts every link between nodes of different groups. A node in no group is isolated.
    pub fn part(&self, groups: &[&[usize]]) {
        let group_of = |node: usize| groups.iter().position(|group| group.contains(&node));
        for (from, to) in self.pairs() {
            let is_together = group_of(from).is_some() && group_of(from) == group_of(to);
            if !is_together {
                self.set(from, to, &Condition::cut());
            }
        }
    }

    /// Resets every connection that `from` opened to `to`.
    pub fn reset(&self, from: usize, to: usize) {
        self.net.links[from][to].send_modify(|link| link.resets += 1);
    }

    /// Heals all links.
    pub fn heal(&self) {
        self.set_all(&Condition::default());
    }

    /// How many bits were flipped.
    pub fn flips(&self) -> u64 {
        self.net.counts.iter().flatten().map(|it| it.flips.load(Ordering::Relaxed)).sum()
    }

    /// How many bytes have passed the proxies. Gossip is left out, because it grows with time.
    pub fn bytes(&self) -> u64 {
        self.net.counts.iter().flatten().map(|it| it.bytes.load(Ordering::Relaxed)).sum()
    }

    /// How many bytes have passed from one node to another, apart from gossip.
    pub fn bytes_from(&self, from: usize, to: usize) -> u64 {
        self.net.counts[from][to].bytes.load(Ordering::Relaxed)
    }

    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let count = self.count();
        (0..count).flat_map(move |a| (0..count).map(move |b| (a, b))).filter(|(a, b)| a != b)
    }
}

impl Net {
    /// Returns the index of the node with this source address, or the node count for any other.
    fn dialler(&self, address: IpAddr) -> usize {
        let known = self.proxies.iter().position(|proxy| proxy.node == address);
        known.unwrap_or(self.proxies.len())
    }

    fn watch(&self, from: usize, to: usize) -> watch::Receiver<State> {
        self.links[from][to].subscribe()
    }
}

#[expect(clippy::disallowed_methods, reason = "one background task per connection")]
async fn accept(listener: TcpListener, to: usize, net: Arc<Net>) {
    loop {
        let Ok((socket, address)) = listener.accept().await else { continue };
        let (net, from) = (Arc::clone(&net), net.dialler(address.ip()));
        tokio::spawn(async move {
            // The connecting side sees the connection close, so the error needs no report.
            let _ = connect(socket, from, to, &net).await;
        });
    }
}

/// Proxies one connection that `from` opened.
async fn connect(mut dialler: TcpStream, from: usize, to: usize, net: &Net) -> std::io::Result<()> {
    let (there, back) = (net.watch(from, to), net.watch(to, from));
    let ended = match dial(&dialler, net.proxies[to].node, there.clone()).await {
        Some(mut node) => {
            for socket in [&dialler, &node] {
                socket.set_nodelay(true)?;
            }
            let ended = {
                let (dialler_reads, dialler_writes) = dialler.split();
                let (node_reads, node_writes) = node.split();
                let requests = Pump::new(there, Role::Request, Arc::clone(&net.counts[from][to]));
                let answers = Pump::new(back, Role::Answer, Arc::clone(&net.counts[to][from]));
                tokio::select! {
                    ended = requests.run(dialler_reads, node_writes) => ended,
                    ended = answers.run(node_reads, dialler_writes) => ended,
                }
            };
            if ended == ConnectionEnd::Reset {
                node.set_zero_linger()?;
            }
            ended
        }
        None => ConnectionEnd::Reset,
    };
    if ended == ConnectionEnd::Reset {
        dialler.set_zero_linger()?;
    }
    Ok(())
}

/// Connects to the node once the link allows it. Returns `None` if the incoming connection must be
/// reset instead.
async fn dial(
    dialler: &TcpStream,
    node: IpAddr,
    mut link: watch::Receiver<State>,
) -> Option<TcpStream> {
    let at_first = link.borrow().clone();
    let loses = at_first.condition.loses(Role::Request);
    while link.borrow_and_update().condition.keeps(Role::Request) {
        tokio::select! {
            changed = link.changed() => changed.ok()?,
            () = gone(dialler) => return None,
        }
    }
    if loses || link.borrow().resets != at_first.resets {
        return None;
    }
    let dialled = TcpStream::connect((node, INTERNODE_PORT));
    timeout(CONNECT_LIMIT, dialled).await.ok()?.ok()
}

/// Waits until the other end has closed or broken the connection.
async fn gone(socket: &TcpStream) {
    let mut byte = [0];
    // `peek` leaves pending data in place, so poll with a delay instead of spinning.
    while let Ok(1) = socket.peek(&mut byte).await {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[cfg(test)]
mod tests;
