//! The simulated network: turmoil's connections, with tracing and fault injection.
//!
//! turmoil adds latency. Link cuts are implemented here, because turmoil drops messages and, unlike
//! TCP, never retransmits them. A cut blocks one direction. Data in flight arrives when the cut
//! heals, as after a retransmission. If the cut lasts [`PEER_SILENCE_MAX`], both ends lose the
//! connection.
//!
//! Messages between nodes can also be duplicated and reordered; see [`harness::reorder`].
//!
//! Invariant: the network's behaviour depends only on the seed and on earlier sends and cuts.

mod meddling;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use async_trait::async_trait;
use harness::reorder::FrameAction;
use parking_lot::Mutex;
use server::clock::Random;
use server::network::{Connection, ListenSocket, Network, PEER_SILENCE_MAX, Purpose, SocketInput};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use turmoil::net::{TcpListener, TcpStream};

use self::meddling::MeddlingReader;
use crate::record::{Tracer, digest};

/// On an affected link, one message in this many is duplicated and another one is delayed.
const MEDDLED_EVERY: usize = 4;

/// The network between all hosts. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Fabric {
    state: Arc<Mutex<State>>,
    random: Random,
    record: Tracer,
}

#[derive(Default)]
struct State {
    /// The blocked directions.
    cuts: BTreeMap<(IpAddr, IpAddr), Cut>,
    /// Number of connection resets for each pair of hosts.
    breaks: BTreeMap<(IpAddr, IpAddr), u64>,
    /// The directions in which messages are duplicated and reordered.
    meddled: BTreeSet<(IpAddr, IpAddr)>,
    /// The directions in which only the responses to reads and writes of rows are blocked.
    held: BTreeSet<(IpAddr, IpAddr)>,
    /// The directions in which only the requests to read and write rows are blocked.
    held_requests: BTreeSet<(IpAddr, IpAddr)>,
    /// The hosts whose connections for metadata fail.
    without_metadata: BTreeSet<IpAddr>,
    /// Wakers of the blocked connection halves.
    waiting: BTreeMap<u64, Waker>,
    last_half: u64,
}

struct Cut {
    since: Duration,
    has_broken: bool,
}

impl State {
    fn is_cut(&self, from: IpAddr, to: IpAddr) -> bool {
        self.cuts.contains_key(&(from, to))
    }

    fn breaks(&self, one: IpAddr, other: IpAddr) -> u64 {
        self.breaks.get(&pair(one, other)).copied().unwrap_or(0)
    }

    fn next_half(&mut self) -> u64 {
        self.last_half += 1;
        self.last_half
    }
}

/// Returns an order-independent key for two hosts.
fn pair(one: IpAddr, other: IpAddr) -> (IpAddr, IpAddr) {
    (one.min(other), one.max(other))
}

impl fmt::Debug for Fabric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Fabric")
    }
}

impl Fabric {
    pub(crate) fn new(seed: u64, record: Tracer) -> Self {
        Self { state: Arc::default(), random: Random::seeded(seed.rotate_left(32)), record }
    }

    /// Returns the network interface of the host `me`.
    pub(crate) fn of(&self, me: IpAddr) -> HostNetwork {
        HostNetwork { fabric: self.clone(), me }
    }

    /// Blocks traffic from one host to another.
    pub(crate) fn cut(&self, from: IpAddr, to: IpAddr, now: Duration) {
        self.record.note_at(now, format_args!("cut {from}>{to}"));
        let cut = Cut { since: now, has_broken: false };
        self.state.lock().cuts.entry((from, to)).or_insert(cut);
    }

    /// Unblocks traffic from one host to another.
    pub(crate) fn heal(&self, from: IpAddr, to: IpAddr, now: Duration) {
        if self.state.lock().cuts.remove(&(from, to)).is_some() {
            self.record.note_at(now, format_args!("mend {from}>{to}"));
            self.wake_all();
        }
    }

    /// Resets the connections that have been cut for too long.
    pub(crate) fn pass_time(&self, now: Duration) {
        let mut state = self.state.lock();
        let is_old =
            |cut: &Cut| !cut.has_broken && now.saturating_sub(cut.since) > PEER_SILENCE_MAX;
        let old = state.cuts.iter_mut().filter(|(_, cut)| is_old(cut));
        let old: Vec<_> = old
            .map(|(&(from, to), cut)| {
                cut.has_broken = true;
                pair(from, to)
            })
            .collect();
        for broken in &old {
            *state.breaks.entry(*broken).or_default() += 1;
        }
        drop(state);
        if !old.is_empty() {
            self.wake_all();
        }
    }

    /// Resets all connections between two hosts, as when one of them has restarted.
    pub(crate) fn break_between(&self, one: IpAddr, other: IpAddr) {
        *self.state.lock().breaks.entry(pair(one, other)).or_default() += 1;
        self.wake_all();
    }

    /// Turns duplication and reordering between two nodes on or off, in both directions.
    pub(crate) fn meddle(&self, one: IpAddr, other: IpAddr, is_on: bool) {
        let mut state = self.state.lock();
        for way in [(one, other), (other, one)] {
            if is_on {
                state.meddled.insert(way);
            } else {
                state.meddled.remove(&way);
            }
        }
    }

    /// Blocks or unblocks the responses to reads and writes of rows from one node to another.
    pub(crate) fn hold_responses(&self, from: IpAddr, to: IpAddr, is_on: bool) {
        self.record.note(format_args!("hold responses {from}>{to}: {is_on}"));
        if is_on {
            self.state.lock().held.insert((from, to));
        } else if self.state.lock().held.remove(&(from, to)) {
            self.wake_all();
        }
    }

    /// Like [`Self::hold_responses`], for the requests.
    pub(crate) fn hold_requests(&self, from: IpAddr, to: IpAddr, is_on: bool) {
        self.record.note(format_args!("hold requests {from}>{to}: {is_on}"));
        if is_on {
            self.state.lock().held_requests.insert((from, to));
        } else if self.state.lock().held_requests.remove(&(from, to)) {
            self.wake_all();
        }
    }

    /// Fails or restores the connections on which a node sends and receives metadata.
    pub(crate) fn refuse_metadata(&self, node: IpAddr, is_on: bool) {
        self.record.note(format_args!("refuse metadata of {node}: {is_on}"));
        if is_on {
            self.state.lock().without_metadata.insert(node);
        } else {
            self.state.lock().without_metadata.remove(&node);
        }
    }

    /// Decides what happens to the next message from one host to another.
    fn meddling(&self, from: IpAddr, to: IpAddr) -> FrameAction {
        if !self.state.lock().meddled.contains(&(from, to)) {
            return FrameAction::Pass;
        }
        match self.random.below(MEDDLED_EVERY) {
            0 => FrameAction::Repeat,
            1 => FrameAction::Hold,
            _ => FrameAction::Pass,
        }
    }

    fn wake_all(&self) {
        // Wake outside of the lock: a waker may hold the last reference to a cancelled task.
        let waiting = std::mem::take(&mut self.state.lock().waiting);
        waiting.into_values().for_each(Waker::wake);
    }

    /// Registers `half` to be woken on the next cut, heal or reset.
    fn wait(&self, half: u64, context: &Context<'_>) {
        let before = self.state.lock().waiting.insert(half, context.waker().clone());
        drop(before);
    }

    fn forget(&self, half: u64) {
        let before = self.state.lock().waiting.remove(&half);
        drop(before);
    }

    /// Waits until both directions between two hosts are open.
    async fn passable(&self, me: IpAddr, peer: IpAddr) {
        let half = self.state.lock().next_half();
        poll_fn(|context| {
            let state = self.state.lock();
            if state.is_cut(me, peer) || state.is_cut(peer, me) {
                drop(state);
                self.wait(half, context);
                return Poll::Pending;
            }
            Poll::Ready(())
        })
        .await;
    }

    fn connection(&self, stream: TcpStream, carries: &'static str) -> io::Result<Connection> {
        let (local, remote) = (stream.local_addr()?, stream.peer_addr()?);
        let (reader, writer) = stream.into_split();
        let name: Arc<str> = format!("{local} {remote} {carries}").into();
        let mut state = self.state.lock();
        let born = state.breaks(local.ip(), remote.ip());
        let end = |half| End {
            fabric: self.clone(),
            half,
            local: local.ip(),
            remote: remote.ip(),
            name: Arc::clone(&name),
            requests_rows: carries.ends_with("rows"),
            requests_metadata: carries == "control",
            born,
        };
        let (reading, writing) = (end(state.next_half()), end(state.next_half()));
        drop(state);
        Ok(Connection {
            reader: match carries {
                "requests" | "replies" => Box::new(TracedReader { end: reading, inner: reader }),
                _ => Box::new(MeddlingReader::new(TracedReader { end: reading, inner: reader })),
            },
            writer: Box::new(TracedWriter { end: writing, inner: writer }),
            peer: remote,
            input: SocketInput::default(),
        })
    }
}

/// The network of one host.
#[derive(Debug, Clone)]
pub(crate) struct HostNetwork {
    fabric: Fabric,
    me: IpAddr,
}

#[async_trait]
impl Network for HostNetwork {
    async fn connect(&self, to: SocketAddr, carries: &'static str) -> io::Result<Connection> {
        self.fabric.passable(self.me, to.ip()).await;
        self.fabric.connection(TcpStream::connect(to).await?, carries)
    }

    async fn listen(&self, at: SocketAddr, purpose: Purpose) -> io::Result<Box<dyn ListenSocket>> {
        // A simulated host has one address, but listeners must bind the wildcard address.
        let socket = TcpListener::bind((Ipv4Addr::UNSPECIFIED, at.port())).await?;
        Ok(Box::new(Port { fabric: self.fabric.clone(), socket, at, purpose }))
    }
}

struct Port {
    fabric: Fabric,
    socket: TcpListener,
    at: SocketAddr,
    purpose: Purpose,
}

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Port({})", self.at)
    }
}

#[async_trait]
impl ListenSocket for Port {
    async fn accept(&self) -> io::Result<Connection> {
        let (stream, _) = self.socket.accept().await?;
        let carries = match self.purpose {
            Purpose::Peers => "answers",
            Purpose::Clients => "replies",
        };
        self.fabric.connection(stream, carries)
    }

    fn address(&self) -> io::Result<SocketAddr> {
        Ok(self.at)
    }
}

/// The state that each half of a connection carries.
struct End {
    fabric: Fabric,
    half: u64,
    local: IpAddr,
    remote: IpAddr,
    /// The connection's addresses and purpose, for the trace.
    name: Arc<str>,
    /// Whether the local node opened the connection to read and write rows.
    requests_rows: bool,
    /// Whether it opened the connection for metadata and other control messages.
    requests_metadata: bool,
    /// The reset count of the two hosts when this connection was opened.
    born: u64,
}

impl End {
    /// Fails if the connection has been reset, or is refused.
    fn check(&self, state: &State) -> io::Result<()> {
        let is_refused =
            |host: &IpAddr| self.requests_metadata && state.without_metadata.contains(host);
        if is_refused(&self.local) || is_refused(&self.remote) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let is_whole = state.breaks(self.local, self.remote) == self.born;
        if is_whole { Ok(()) } else { Err(io::ErrorKind::ConnectionReset.into()) }
    }

    fn note(&self, what: &str, bytes: &[u8]) {
        if !self.fabric.record.is_kept() {
            return;
        }
        let (name, len, digest) = (&self.name, bytes.len(), digest(bytes));
        self.fabric.record.note(format_args!("{what} {name} {len} {digest:016x}"));
    }
}

impl Drop for End {
    fn drop(&mut self) {
        self.fabric.forget(self.half);
    }
}

struct TracedReader {
    end: End,
    inner: OwnedReadHalf,
}

impl AsyncRead for TracedReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { end, inner } = &mut *self;
        let state = end.fabric.state.lock();
        end.check(&state)?;
        let is_held = end.requests_rows && state.held.contains(&(end.remote, end.local));
        let is_cut = is_held || state.is_cut(end.remote, end.local);
        drop(state);
        let before = buffer.filled().len();
        let polled =
            if is_cut { Poll::Pending } else { Pin::new(inner).poll_read(context, buffer) };
        match &polled {
            Poll::Pending => end.fabric.wait(end.half, context),
            Poll::Ready(_) => end.note("recv", &buffer.filled()[before..]),
        }
        polled
    }
}

struct TracedWriter {
    end: End,
    inner: OwnedWriteHalf,
}

impl AsyncWrite for TracedWriter {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Self { end, inner } = &mut *self;
        let state = end.fabric.state.lock();
        end.check(&state)?;
        let is_held = end.requests_rows && state.held_requests.contains(&(end.local, end.remote));
        drop(state);
        let polled =
            if is_held { Poll::Pending } else { Pin::new(inner).poll_write(context, bytes) };
        match &polled {
            Poll::Pending => end.fabric.wait(end.half, context),
            Poll::Ready(Ok(count)) => end.note("send", &bytes[..*count]),
            Poll::Ready(Err(_)) => end.note("fail", &[]),
        }
        polled
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
