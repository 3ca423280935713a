//! The network abstraction, which is injected into a node like the clock.
//!
//! `peer` and `front` get their connections from a [`Network`]. [`TcpNetwork`] uses the operating
//! system. The simulation has an implementation whose delays and network partitions are determined
//! by a seed. A connection is two boxed halves, so a poll costs one indirect call.
//!
//! Invariant: a connection eventually fails if the remote host is permanently gone. See
//! [`Purpose`].

mod cuts;
mod pauses;

use std::fmt;
use std::io;
use std::mem::MaybeUninit;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt as _;
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::tcp::OwnedReadHalf;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

pub use self::cuts::Cuts;
pub use self::pauses::{PauseDetector, PauseWatch};

/// An upper bound of the connections that wait to be accepted on one port.
const BACKLOG_MAX: usize = 4_096;

/// An internode connection fails when the peer's host acknowledges nothing for this long. Otherwise
/// a partitioned connection would last until TCP gives up after about 15 minutes, and the node
/// would be slow to notice that the network has healed.
pub const PEER_SILENCE_MAX: Duration = Duration::from_secs(5);

/// The idle time before TCP keepalive probes start on a client connection.
const CLIENT_SILENCE: Duration = Duration::from_mins(1);

/// What a connection is used for. This determines the timeout for an unresponsive host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// An internode connection. It times out after [`PEER_SILENCE_MAX`].
    Peers,
    /// A client connection. It times out several minutes after the client's host disappears.
    Clients,
}

/// The read half of a connection.
pub type Reader = Box<dyn AsyncRead + Send + Unpin>;

/// The write half of a connection.
pub type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// A connection.
pub struct Connection {
    /// The read half.
    pub reader: Reader,
    /// The write half.
    pub writer: Writer,
    /// The remote address.
    pub peer: SocketAddr,
    /// The state of the socket below the read half.
    pub input: SocketInput,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connection")
    }
}

/// The receiving side of a socket, as the layers above it see it. Clones share it.
///
/// A sender with Nagle's algorithm holds back the end of a message until its start is acknowledged.
/// Linux delays that acknowledgement by 40 ms, to send it with the reply. The code that knows the
/// framing therefore requests an acknowledgement when its input ends inside a message. The socket
/// sets `TCP_QUICKACK` only if it then has to wait, so a whole message costs no system call.
#[derive(Debug, Clone, Default)]
pub struct SocketInput(Arc<InputState>);

#[derive(Debug, Default)]
struct InputState {
    wants_ack: AtomicBool,
    is_within_record: AtomicBool,
    socket: Weak<Mutex<OwnedReadHalf>>,
}

impl SocketInput {
    /// Requests an immediate acknowledgement. This lasts until the next read of the socket.
    pub fn request_ack(&self) {
        self.0.wants_ack.store(true, Ordering::Relaxed);
    }

    /// Clears the request, and returns whether there was one.
    pub(crate) fn take_ack(&self) -> bool {
        self.0.wants_ack.load(Ordering::Relaxed) && self.0.wants_ack.swap(false, Ordering::Relaxed)
    }

    /// Records whether the last read has ended inside a TLS record.
    pub(crate) fn set_within_record(&self, is_within: bool) {
        self.0.is_within_record.store(is_within, Ordering::Relaxed);
        if is_within {
            self.request_ack();
        }
    }

    /// Whether bytes have arrived that a read may not return yet.
    pub(crate) fn has_unread(&self) -> bool {
        // This asks the kernel, because the runtime may not know of the bytes yet.
        let is_readable = |half: Arc<Mutex<OwnedReadHalf>>| {
            SockRef::from(half.lock().as_ref()).peek(&mut [MaybeUninit::uninit()]).is_ok()
        };
        self.0.is_within_record.load(Ordering::Relaxed)
            || self.0.socket.upgrade().is_some_and(is_readable)
    }
}

/// Opens outgoing connections and listening sockets.
#[async_trait]
pub trait Network: Send + Sync + fmt::Debug + 'static {
    /// Connects to another node. `carries` labels the kind of traffic, for the simulation.
    async fn connect(&self, to: SocketAddr, carries: &'static str) -> io::Result<Connection>;

    /// Binds a listening socket.
    async fn listen(&self, at: SocketAddr, purpose: Purpose) -> io::Result<Box<dyn ListenSocket>>;
}

/// A listening socket. Dropping it releases the port.
#[async_trait]
pub trait ListenSocket: Send + Sync + fmt::Debug {
    /// Accepts the next connection. The future is cancel-safe.
    async fn accept(&self) -> io::Result<Connection>;

    /// Closes the connections that wait to be accepted.
    fn close_waiting(&self) {
        while let Some(Ok(_)) = self.accept().now_or_never() {}
    }

    /// Returns the local address.
    fn address(&self) -> io::Result<SocketAddr>;
}

/// The operating system's TCP.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpNetwork {
    from: Option<IpAddr>,
    /// An advertised address of this node, and the local address that is dialed in its place.
    own: Option<(SocketAddr, SocketAddr)>,
}

impl TcpNetwork {
    /// Creates a network whose outgoing connections use the listen address as their source, so that
    /// peers and firewalls can identify the node. With a wildcard address, the operating system
    /// chooses the source.
    pub fn from_address(address: IpAddr) -> Self {
        Self { from: (!address.is_unspecified()).then_some(address), own: None }
    }

    /// Sends connections for `advertised` straight to this node's listener at `bound`. Behind NAT,
    /// a node often cannot reach its own public address.
    #[must_use]
    pub fn reaching_itself(self, advertised: SocketAddr, bound: SocketAddr) -> Self {
        let local = match bound.ip() {
            ip if !ip.is_unspecified() => ip,
            // A listener on `::` also accepts IPv4, and IPv6 loopback can be turned off.
            ip if ip.is_ipv4() || advertised.is_ipv4() => Ipv4Addr::LOCALHOST.into(),
            _ => Ipv6Addr::LOCALHOST.into(),
        };
        Self { own: Some((advertised, SocketAddr::new(local, bound.port()))), ..self }
    }

    /// Returns the source address for a connection to `to`, or `None` if the listen address is a
    /// wildcard or cannot reach `to`.
    fn origin(self, to: IpAddr) -> Option<SocketAddr> {
        let can_reach = |from: &IpAddr| {
            from.is_ipv4() == to.is_ipv4() && (to.is_loopback() || !from.is_loopback())
        };
        self.from.filter(can_reach).map(|from| SocketAddr::new(from, 0))
    }
}

#[async_trait]
impl Network for TcpNetwork {
    async fn connect(&self, to: SocketAddr, _: &'static str) -> io::Result<Connection> {
        let to = match self.own {
            Some((advertised, local)) if advertised == to => local,
            _ => to,
        };
        let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        if let Some(origin) = self.origin(to.ip()) {
            socket.bind(origin)?;
        }
        let stream = socket.connect(to).await?;
        set_options(&stream, Purpose::Peers)?;
        connection(stream)
    }

    async fn listen(&self, at: SocketAddr, purpose: Purpose) -> io::Result<Box<dyn ListenSocket>> {
        Ok(Box::new(TcpPort { socket: TcpListener::bind(at).await?, purpose }))
    }
}

#[derive(Debug)]
struct TcpPort {
    socket: TcpListener,
    purpose: Purpose,
}

#[async_trait]
impl ListenSocket for TcpPort {
    async fn accept(&self) -> io::Result<Connection> {
        loop {
            let (stream, _) = self.socket.accept().await?;
            // If the options cannot be set, the connection is already closed.
            if set_options(&stream, self.purpose).is_ok()
                && let Ok(connection) = connection(stream)
            {
                return Ok(connection);
            }
        }
    }

    fn close_waiting(&self) {
        // This asks the kernel, because the runtime may not know of the connections yet.
        let socket = SockRef::from(&self.socket);
        (0..BACKLOG_MAX).map_while(|_| socket.accept().ok()).for_each(drop);
    }

    fn address(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// The read half of a socket, which sends the requested acknowledgements.
struct TcpReader {
    half: Arc<Mutex<OwnedReadHalf>>,
    input: SocketInput,
}

impl AsyncRead for TcpReader {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut half = self.half.lock();
        let read = Pin::new(&mut *half).poll_read(cx, buffer);
        if self.input.take_ack() && read.is_pending() {
            // A failure only delays the acknowledgement.
            #[cfg(target_os = "linux")]
            let _ = half.as_ref().set_quickack(true);
        }
        read
    }
}

fn connection(stream: TcpStream) -> io::Result<Connection> {
    let peer = stream.peer_addr()?;
    let (half, writer) = stream.into_split();
    let half = Arc::new(Mutex::new(half));
    let state = InputState { socket: Arc::downgrade(&half), ..InputState::default() };
    let input = SocketInput(Arc::new(state));
    let reader = Box::new(TcpReader { half, input: input.clone() });
    Ok(Connection { reader, writer: Box::new(writer), peer, input })
}

/// Disables Nagle's algorithm, and sets the timeouts that detect a vanished host.
fn set_options(stream: &TcpStream, purpose: Purpose) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    match purpose {
        Purpose::Peers => {
            let probing = TcpKeepalive::new();
            let probing = probing.with_time(PEER_SILENCE_MAX).with_interval(PEER_SILENCE_MAX);
            socket.set_tcp_keepalive(&probing)?;
            socket.set_tcp_user_timeout(Some(PEER_SILENCE_MAX))
        }
        Purpose::Clients => {
            socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(CLIENT_SILENCE))
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    fn origin(from: &str, to: &str) -> Option<String> {
        let network = TcpNetwork::from_address(from.parse().unwrap());
        network.origin(to.parse().unwrap()).map(|origin| origin.ip().to_string())
    }

    #[test]
    fn the_source_is_the_listen_address_unless_it_cannot_reach_the_peer() {
        assert_eq!(origin("10.0.0.1", "10.0.0.2").as_deref(), Some("10.0.0.1"));
        assert_eq!(origin("127.0.0.1", "127.0.0.2").as_deref(), Some("127.0.0.1"));
        assert_eq!(origin("10.0.0.1", "127.0.0.1").as_deref(), Some("10.0.0.1"));
        for (from, to) in [("0.0.0.0", "10.0.0.2"), ("::", "10.0.0.2"), ("::1", "10.0.0.2")] {
            assert_eq!(origin(from, to), None, "{from} -> {to}");
        }
        assert_eq!(origin("127.0.0.1", "10.0.0.2"), None, "loopback cannot reach other hosts");
    }

    #[tokio::test]
    async fn the_peer_sees_the_listen_address_as_the_source() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let network = TcpNetwork::from_address([127, 0, 0, 9].into());
        let dialled = network.connect(listener.local_addr().unwrap(), "test");
        let (dialled, accepted) = tokio::join!(dialled, listener.accept());
        dialled.unwrap();
        assert_eq!(accepted.unwrap().1.ip(), IpAddr::from([127, 0, 0, 9]));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_socket_stops_delaying_acknowledgements_only_if_it_waits_after_a_request() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let stream = listener.accept().await.unwrap().0;
        let socket = SockRef::from(&stream).try_clone().unwrap();
        let Connection { mut reader, input, writer: _writer, .. } = connection(stream).unwrap();
        // Linux also leaves this mode when a delay ends, so the client sends nothing yet.
        socket.set_tcp_quickack(false).unwrap();
        for is_requested in [false, true] {
            if is_requested {
                input.request_ack();
            }
            assert!(reader.read_u8().now_or_never().is_none());
            assert_eq!(socket.tcp_quickack().unwrap(), is_requested);
        }

        client.write_all(b"ab").await.unwrap();
        reader.read_u8().await.unwrap();
        assert!(input.has_unread());
        input.request_ack();
        assert_eq!(reader.read_u8().await.unwrap(), b'b');
        assert!(!input.take_ack(), "the new byte may have completed the message");
        assert!(!input.has_unread());
    }
}
