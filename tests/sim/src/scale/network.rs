//! An in-memory network with a fixed latency, which counts the traffic of each message class.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use server::clock::{Clock as _, SystemClock};
use server::network::{Connection, ListenSocket, Network, Purpose, Reader, SocketInput, Writer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep};

/// The one-way latency, which is the resolution of tokio's timers.
const LATENCY: Duration = Duration::from_millis(1);

/// The traffic of all connections of one class, without TCP/IP headers.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Traffic {
    /// The bytes in both directions.
    pub(super) bytes: u64,
    /// The number of writes by the accepting ends.
    pub(super) responses: u64,
}

/// The network between all nodes. Clones share the same state.
#[derive(Debug, Clone, Default)]
pub(super) struct CountingNetwork {
    ports: Arc<Mutex<BTreeMap<SocketAddr, mpsc::UnboundedSender<Connection>>>>,
    traffic: Arc<Mutex<BTreeMap<&'static str, Traffic>>>,
}

impl CountingNetwork {
    /// Returns the traffic of each class since the previous call.
    pub(super) fn take_traffic(&self) -> BTreeMap<&'static str, Traffic> {
        std::mem::take(&mut self.traffic.lock())
    }

    fn pipe(&self, class: &'static str, is_response: bool) -> (Reader, Writer) {
        let pipe = Arc::<Mutex<Pipe>>::default();
        let reader = PipeReader { pipe: Arc::clone(&pipe), delay: Box::pin(sleep(LATENCY)) };
        let writer = PipeWriter { pipe, network: self.clone(), class, is_response };
        (Box::new(reader), Box::new(writer))
    }
}

#[async_trait]
impl Network for CountingNetwork {
    async fn connect(&self, to: SocketAddr, class: &'static str) -> io::Result<Connection> {
        sleep(2 * LATENCY).await;
        let port = self.ports.lock().get(&to).cloned().ok_or(io::ErrorKind::ConnectionRefused)?;
        let (far_reader, writer) = self.pipe(class, false);
        let (reader, far_writer) = self.pipe(class, true);
        // A node learns the address of its peer from the handshake.
        let peer = SocketAddr::new(to.ip(), 0);
        let accepted = Connection {
            reader: far_reader,
            writer: far_writer,
            peer,
            input: SocketInput::default(),
        };
        port.send(accepted).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(Connection { reader, writer, peer: to, input: SocketInput::default() })
    }

    async fn listen(&self, at: SocketAddr, _: Purpose) -> io::Result<Box<dyn ListenSocket>> {
        let (sender, backlog) = mpsc::unbounded_channel();
        self.ports.lock().insert(at, sender);
        Ok(Box::new(Port { at, backlog: backlog.into() }))
    }
}

#[derive(Debug)]
struct Port {
    at: SocketAddr,
    backlog: tokio::sync::Mutex<mpsc::UnboundedReceiver<Connection>>,
}

#[async_trait]
impl ListenSocket for Port {
    async fn accept(&self) -> io::Result<Connection> {
        let accepted = self.backlog.lock().await.recv().await;
        accepted.ok_or_else(|| io::ErrorKind::AddrInUse.into())
    }

    fn address(&self) -> io::Result<SocketAddr> {
        Ok(self.at)
    }
}

/// One direction of a connection.
#[derive(Default)]
struct Pipe {
    /// The writes in flight, each with its time of arrival.
    chunks: VecDeque<(Instant, Bytes)>,
    reader: Option<Waker>,
    is_closed: bool,
}

impl Pipe {
    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

struct PipeReader {
    pipe: Arc<Mutex<Pipe>>,
    delay: Pin<Box<Sleep>>,
}

impl AsyncRead for PipeReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { pipe, delay } = &mut *self;
        let mut pipe = pipe.lock();
        let Some((arrival, chunk)) = pipe.chunks.front_mut() else {
            pipe.reader = Some(context.waker().clone());
            return if pipe.is_closed { Poll::Ready(Ok(())) } else { Poll::Pending };
        };
        if SystemClock.now() < *arrival {
            delay.as_mut().reset(*arrival);
            ready!(delay.as_mut().poll(context));
        }
        let count = chunk.len().min(buffer.remaining());
        buffer.put_slice(&chunk.split_to(count));
        if chunk.is_empty() {
            pipe.chunks.pop_front();
        }
        Poll::Ready(Ok(()))
    }
}

struct PipeWriter {
    pipe: Arc<Mutex<Pipe>>,
    network: CountingNetwork,
    class: &'static str,
    is_response: bool,
}

impl AsyncWrite for PipeWriter {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        // An empty chunk would look like the end of the stream.
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let mut classes = self.network.traffic.lock();
        let traffic = classes.entry(self.class).or_default();
        traffic.bytes += bytes.len() as u64;
        traffic.responses += u64::from(self.is_response);
        let mut pipe = self.pipe.lock();
        pipe.chunks.push_back((SystemClock.now() + LATENCY, Bytes::copy_from_slice(bytes)));
        pipe.wake();
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close();
        Poll::Ready(Ok(()))
    }
}

impl PipeWriter {
    fn close(&self) {
        let mut pipe = self.pipe.lock();
        pipe.is_closed = true;
        pipe.wake();
    }
}

impl Drop for PipeWriter {
    fn drop(&mut self) {
        self.close();
    }
}
