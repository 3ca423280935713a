//! An outgoing connection to one peer for one class of messages, and its send queue.
//!
//! ```text
//! disconnected   requests are queued ── dial ──> they are encoded in order
//! connected      the calling thread encodes each request; one write sends all that are ready
//! ```
//!
//! Responses are matched to callers by request id. If nothing comes back after a write, the link
//! sends a ping. If that gets no response either, it closes the connection, which may be half-open.
//!
//! Invariant: every call ends, either with its response, at the caller's deadline, when the
//! connection breaks, or immediately if the peer is unreachable.
//!
//! The queue holds at most [`PoolOptions::queue_max`] unsent requests and [`QUEUE_BYTES_MAX`]
//! bytes. A queue for large rows is also limited by the node's memory budget.

mod dialler;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use ring::HostId;
use tokio::io::{AsyncRead, AsyncWriteExt};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::codec::FramedRead;

use self::dialler::Dialler;
use super::codec::{self, FrameDecoder};
use super::counters::PeerCounters;
use super::message::{Body, Class, Head, Hello, PeerAnswer, PeerRequest};
use super::pool::{Handshake, PoolOptions};
use crate::memory::{Account, LARGE_BYTES, Reservation};
use crate::network::Writer;

/// The maximum number of bytes queued for one connection: twice the default frame size limit.
const QUEUE_BYTES_MAX: usize = 128 << 20;

/// The request id of keepalive pings. No caller waits for their responses.
const PING_ID: u64 = 0;

/// How often a flush checks whether the queue has room.
const FLUSH_PAUSE: Duration = Duration::from_millis(10);

/// Why a call got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum CallError {
    /// The peer never received the request.
    #[error("not sent: {why}")]
    NotSent {
        why: Arc<str>,
        /// Whether the peer's host refused or reset the connection, so no process is listening.
        nobody_listens: bool,
    },
    /// The connection broke or the deadline passed. The peer may have executed the request.
    #[error("no answer")]
    Lost,
}

/// A response with its body and metadata.
#[derive(Debug, Clone)]
pub struct PeerReply {
    /// The response.
    pub answer: PeerAnswer,
    /// Keys and rows.
    pub body: Bytes,
    /// The peer's trace events for a traced request. See
    /// [`Trace::part`](crate::trace::Trace::part).
    pub part: Option<Bytes>,
    /// The peer's metadata epoch.
    pub epoch: u64,
    /// The peer's handshake.
    pub from: Arc<Hello>,
}

/// Why a request cannot be sent.
#[derive(Debug, Clone)]
struct SendFailure {
    why: Arc<str>,
    nobody_listens: bool,
}

impl SendFailure {
    /// Converts an I/O error that occurred while connecting.
    fn broken(error: &std::io::Error) -> Self {
        use std::io::ErrorKind::{ConnectionRefused, ConnectionReset};
        let nobody_listens = matches!(error.kind(), ConnectionRefused | ConnectionReset);
        Self { why: error.to_string().into(), nobody_listens }
    }
}

impl<T: Into<Arc<str>>> From<T> for SendFailure {
    fn from(why: T) -> Self {
        Self { why: why.into(), nobody_listens: false }
    }
}

impl From<SendFailure> for CallError {
    fn from(SendFailure { why, nobody_listens }: SendFailure) -> Self {
        Self::NotSent { why, nobody_listens }
    }
}

/// A callback that receives a response, as an alternative to a future.
pub trait OnReply: Send + Sync + 'static {
    /// Receives the outcome of the request to host `of`. Called once, on the connection's task or,
    /// if the request cannot be queued, on the sender's thread. It must be fast and must not block.
    fn on_reply(self: Arc<Self>, of: HostId, outcome: Result<PeerReply, CallError>);
}

/// The recipient of a response.
pub(super) enum Caller {
    /// No caller is waiting.
    Nobody,
    /// A future.
    Waits(oneshot::Sender<Result<PeerReply, CallError>>),
    /// A callback, which waits until the deadline.
    Hears { operation: Arc<dyn OnReply>, of: HostId, deadline: Instant },
}

impl Caller {
    fn is_waiting(&self, now: Instant) -> bool {
        match self {
            Self::Nobody => false,
            Self::Waits(answer) => !answer.is_closed(),
            Self::Hears { deadline, .. } => *deadline > now,
        }
    }

    fn tell(self, outcome: Result<PeerReply, CallError>) {
        match self {
            Self::Nobody => {}
            Self::Waits(answer) => {
                // The caller may have dropped its future.
                let _ = answer.send(outcome);
            }
            Self::Hears { operation, of, .. } => operation.on_reply(of, outcome),
        }
    }
}

/// A request that has not been encoded yet.
pub(super) struct Outgoing {
    /// The host id that the peer must have.
    pub(super) expected: Option<HostId>,
    pub(super) epoch: u64,
    pub(super) deadline: Instant,
    pub(super) request: PeerRequest,
    pub(super) body: Body,
    pub(super) is_traced: bool,
    pub(super) caller: Caller,
}

/// The callers of in-flight requests. Request ids are consecutive, so an id gives an index into the
/// queue. Finished entries are removed from the front.
struct Callers {
    /// The request id of the first entry.
    first: u64,
    callers: VecDeque<Caller>,
}

impl Callers {
    /// Registers a caller and returns its request id.
    fn enter(&mut self, caller: Caller, now: Instant) -> u64 {
        // Drop callers that have stopped waiting, even if the peer never responds.
        while self.callers.front().is_some_and(|caller| !caller.is_waiting(now)) {
            self.callers.pop_front();
            self.first += 1;
        }
        self.callers.push_back(caller);
        self.next() - 1
    }

    fn take(&mut self, id: u64) -> Caller {
        let place = id.checked_sub(self.first).and_then(|place| usize::try_from(place).ok());
        let caller = place.and_then(|place| self.callers.get_mut(place));
        caller.map_or(Caller::Nobody, |caller| std::mem::replace(caller, Caller::Nobody))
    }

    /// Removes the callers of the requests with these ids.
    fn take_all(&mut self, ids: Range<u64>) -> Vec<Caller> {
        (ids.start.max(self.first)..ids.end).map(|id| self.take(id)).collect()
    }

    /// The id of the next request.
    fn next(&self) -> u64 {
        self.first + self.callers.len() as u64
    }
}

/// The send queue and connection state of a link.
struct SendQueue {
    /// Requests that wait for a connection.
    waiting: Vec<Outgoing>,
    waiting_bytes: usize,
    /// The peer's host id, or `None` while disconnected.
    connected: Option<HostId>,
    /// The error of the last dial, kept until the next dial is allowed.
    refusal: Option<SendFailure>,
    /// The encoded requests for the next write.
    out: BytesMut,
    out_count: usize,
    /// The size of the write in progress.
    writing_bytes: usize,
    callers: Callers,
    /// Whether the [`Link`] was dropped, so that no more requests will come.
    is_closed: bool,
    /// The memory of a queue for large rows, and its limit. That is half of the account, so that one
    /// slow peer leaves room for the others.
    memory: Option<(Reservation, usize)>,
}

impl SendQueue {
    fn queued_bytes(&self) -> usize {
        self.waiting_bytes + self.out.len() + self.writing_bytes
    }

    fn make_room(&mut self, bytes: usize, options: &PoolOptions) -> bool {
        let queued = self.queued_bytes();
        let reserve = |(reservation, max): &mut (Reservation, usize)| {
            queued < *max && reservation.resize(queued + bytes)
        };
        self.waiting.len() + self.out_count < options.queue_max
            && queued.saturating_add(bytes) <= QUEUE_BYTES_MAX
            && (bytes <= LARGE_BYTES || self.memory.as_mut().is_none_or(reserve))
    }

    /// Releases the memory of the requests that have left the queue.
    fn release(&mut self) {
        let queued = self.queued_bytes();
        if let Some((reservation, _)) = &mut self.memory {
            reservation.resize(queued.min(reservation.bytes()));
        }
    }

    /// Queues a request, or returns why it cannot be sent.
    fn take(
        &mut self,
        outgoing: Outgoing,
        options: &PoolOptions,
    ) -> Result<(), (Caller, SendFailure)> {
        let bytes = codec::body_len(&outgoing.body);
        if !self.make_room(bytes, options) {
            return Err((outgoing.caller, "the queue to the peer is full".into()));
        }
        match (self.connected, &self.refusal) {
            (Some(peer), _) => self.append(outgoing, peer, options),
            (None, Some(refusal)) => Err((outgoing.caller, refusal.clone())),
            (None, None) => {
                self.waiting_bytes += bytes;
                self.waiting.push(outgoing);
                Ok(())
            }
        }
        .inspect_err(|_| self.release())
    }

    /// Encodes a request into the buffer for the next write.
    fn append(
        &mut self,
        outgoing: Outgoing,
        peer: HostId,
        options: &PoolOptions,
    ) -> Result<(), (Caller, SendFailure)> {
        let Outgoing { expected, epoch, deadline, request, body, is_traced, caller } = outgoing;
        let now = options.clock.now();
        let wait = deadline.saturating_duration_since(now);
        let obstacle = if expected.is_some_and(|host| host != peer) {
            "a different node is listening at the peer's address"
        } else if wait.is_zero() {
            "timed out in the queue to the peer"
        } else if !codec::fits(&body, options.frame_bytes_max) {
            "the request is longer than internode.frame_bytes_max"
        } else {
            let id = self.callers.enter(caller, now);
            let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX).max(1);
            let head = if is_traced {
                Head::Traced { id, epoch, wait_ms, request }
            } else {
                Head::Request { id, epoch, wait_ms, request }
            };
            codec::write(&head, &body, &mut self.out);
            self.out_count += 1;
            return Ok(());
        };
        Err((caller, obstacle.into()))
    }

    /// Encodes the queued requests once the link is connected. Returns those that cannot be sent.
    fn connect(&mut self, peer: HostId, options: &PoolOptions) -> Vec<(Caller, SendFailure)> {
        self.connected = Some(peer);
        self.waiting_bytes = 0;
        let waiting = std::mem::take(&mut self.waiting);
        let refused =
            waiting.into_iter().filter_map(|it| self.append(it, peer, options).err()).collect();
        self.release();
        refused
    }

    /// The id of the first request that has not been written.
    fn first_unsent(&self) -> u64 {
        self.callers.next() - self.out_count as u64
    }

    /// Resets the state after a disconnect. Returns the callers of sent and of unsent requests.
    fn disconnect(&mut self) -> (Vec<Caller>, Vec<Caller>) {
        let unsent = self.callers.callers.len().saturating_sub(self.out_count);
        self.callers.first = self.callers.next();
        let mut lost: Vec<_> = self.callers.callers.drain(..).collect();
        let unsent = lost.split_off(unsent);
        (self.connected, self.out_count, self.writing_bytes) = (None, 0, 0);
        self.out = BytesMut::new();
        self.release();
        (lost, unsent)
    }
}

/// The state that a [`Link`] shares with its task.
struct Shared {
    line: Mutex<SendQueue>,
    /// Wakes the connection's task.
    news: Notify,
    options: PoolOptions,
    counters: Arc<PeerCounters>,
}

impl Shared {
    fn refuse(&self, refused: impl IntoIterator<Item = (Caller, SendFailure)>) {
        for (caller, why) in refused {
            self.counters.not_sent.increment();
            caller.tell(Err(why.into()));
        }
    }
}

/// The handle for sending requests over a connection.
pub(super) struct Link(Arc<Shared>);

impl Drop for Link {
    fn drop(&mut self) {
        self.0.line.lock().is_closed = true;
        self.0.news.notify_one();
    }
}

impl Link {
    /// Returns a link to `address` and the task that serves it. The caller must spawn the task.
    pub(super) fn new(
        address: SocketAddr,
        class: Class,
        local: Arc<dyn Handshake>,
        options: PoolOptions,
        counters: Arc<PeerCounters>,
        faults: Arc<PeerCounters>,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let line = SendQueue {
            waiting: Vec::new(),
            waiting_bytes: 0,
            connected: None,
            refusal: None,
            out: BytesMut::new(),
            out_count: 0,
            writing_bytes: 0,
            // Id 0 is reserved for keepalive pings.
            callers: Callers { first: PING_ID + 1, callers: VecDeque::new() },
            is_closed: false,
            memory: None,
        };
        let (line, news) = (Mutex::new(line), Notify::new());
        let shared = Arc::new(Shared { line, news, options, counters });
        let dialler = Dialler { address, class, local, shared: Arc::clone(&shared), faults };
        (Self(shared), dialler.run())
    }

    /// Counts the queue against `account`.
    pub(super) fn count_against(&self, account: &Arc<Account>) {
        self.0.line.lock().memory = Some((account.empty(), account.max() / 2));
    }

    /// Queues a request. If it cannot be queued, its caller gets the error immediately.
    pub(super) fn send(&self, outgoing: Outgoing) {
        let taken = self.0.line.lock().take(outgoing, &self.0.options);
        match taken {
            Ok(()) => self.0.news.notify_one(),
            Err(refused) => self.0.refuse([refused]),
        }
    }

    /// Waits until the peer has read all queued requests or is found unreachable. The peer reads
    /// requests in order, so the response to a final ping proves that it has read the others.
    pub(super) async fn flush(&self, deadline: Instant) {
        loop {
            let (answer, answered) = oneshot::channel();
            self.send(Outgoing {
                expected: None,
                epoch: 0,
                deadline,
                request: PeerRequest::Ping,
                body: Body::new(),
                is_traced: false,
                caller: Caller::Waits(answer),
            });
            match timeout_at(deadline, answered).await {
                Ok(Ok(Err(CallError::NotSent { .. }))) if self.has_waiting() => {
                    sleep(FLUSH_PAUSE).await;
                }
                Ok(_) | Err(_) => return,
            }
        }
    }

    fn has_waiting(&self) -> bool {
        let line = self.0.line.lock();
        !line.waiting.is_empty() || line.out_count > 0
    }
}

/// Decodes frames from the read half of a connection.
pub(super) fn frames<R: AsyncRead>(reader: R, bytes_max: usize) -> FramedRead<R, FrameDecoder> {
    FramedRead::new(reader, FrameDecoder { bytes_max })
}

/// Writes one frame without a body.
pub(super) async fn write_head(writer: &mut Writer, head: &Head) -> std::io::Result<()> {
    let mut out = BytesMut::new();
    codec::write(head, &Body::new(), &mut out);
    writer.write_all(&out).await
}
