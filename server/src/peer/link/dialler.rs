//! The task of a link: dials the peer, writes the queued requests and reads their responses.
//!
//! When the node's secrets change, the connection is replaced without failing a request. The new
//! connection takes over between two writes, and the old one stays open for its responses.

use std::future::pending;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::{BoxFuture, maybe_done};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use ring::HostId;
use tokio::io::AsyncWriteExt;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tokio_util::codec::FramedRead;

use super::{CallError, Caller, PING_ID, PeerReply, SendFailure, Shared, frames, write_head};
use crate::auth::{DialError, Dialed};
use crate::network::{self, Reader, Writer};
use crate::peer::codec::{self, CodecError, Frame, FrameDecoder};
use crate::peer::counters::PeerCounters;
use crate::peer::message::{Class, Head, Hello, PeerRequest};
use crate::peer::pool::{Handshake, check_welcome};
use crate::peer::silence::{CountingReader, Keepalive};
use crate::peer::{places, release};

/// A write buffer that has grown beyond this size is freed instead of reused.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// After a failed dial, requests fail immediately with the same error for this long.
const REDIAL_AFTER: Duration = Duration::from_millis(100);

/// The pause after a failed attempt to replace a working connection.
const RENEW_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How long a replaced connection may take to deliver its responses.
const REPLACED_MAX: Duration = Duration::from_mins(2);

/// The task that connects a link and serves its connection.
pub(super) struct Dialler {
    pub(super) address: SocketAddr,
    pub(super) class: Class,
    pub(super) local: Arc<dyn Handshake>,
    pub(super) shared: Arc<Shared>,
    /// Counts failed connections of all classes.
    pub(super) faults: Arc<PeerCounters>,
}

impl Dialler {
    /// Serves the link until it is dropped. Response callbacks run on this task, and nothing
    /// restarts it, so a panic ends only the current connection.
    pub(super) async fn run(self) {
        while AssertUnwindSafe(self.serve_requests()).catch_unwind().await.is_err() {
            let (peer, class) = (self.address, self.class.name());
            tracing::error!(%peer, class, "the task of a peer connection panicked, reconnecting");
            // Dropped futures fail at once, and operations with callbacks end at their deadlines.
            let callers = self.shared.line.lock().disconnect();
            drop(callers);
            sleep(REDIAL_AFTER).await;
            self.shared.line.lock().refusal = None;
        }
    }

    async fn serve_requests(&self) {
        while self.is_wanted().await {
            match self.dial().await {
                Ok(connection) => self.serve(connection).await,
                Err(why) => self.refuse_for_a_while(why).await,
            }
        }
    }

    /// Waits for a request. Returns `false` if the link was dropped instead.
    async fn is_wanted(&self) -> bool {
        loop {
            let (has_request, is_closed) = {
                let line = self.shared.line.lock();
                (!line.waiting.is_empty(), line.is_closed)
            };
            if has_request || is_closed {
                return has_request;
            }
            self.shared.news.notified().await;
        }
    }

    async fn dial(&self) -> Result<Connection, SendFailure> {
        let limit = self.shared.options.connect_timeout;
        let (mut connection, body) = timeout(limit, self.shake_hands())
            .await
            .map_err(|_| "timed out connecting to the peer")??;
        release::check(self.local.as_ref(), &connection.peer, &body)?;
        let Connection { frames, writer, peer, .. } = &mut connection;
        self.local.met(peer);
        let exchange = places::exchange(self.local.as_ref(), peer, &body, frames, writer);
        let exchanged = timeout(limit, Box::pin(exchange)).await.ok().flatten();
        exchanged.ok_or("the peer has not completed the handshake")?;
        Ok(connection)
    }

    /// Also returns the body of the peer's `Hello`.
    async fn shake_hands(&self) -> Result<(Connection, Bytes), SendFailure> {
        let broken = |error| self.failure(DialError::of(error));
        let dialed = self.connect().await.map_err(|error| self.failure(error))?;
        let Dialed { connection: network::Connection { reader, mut writer, .. }, renewal } = dialed;
        let mine = self.local.hello(self.class);
        release::write_hello(&mut writer, self.local.as_ref(), mine.clone())
            .await
            .map_err(broken)?;
        let heard = Arc::new(AtomicU64::new(0));
        let reader: Reader = Box::new(CountingReader { reader, heard: Arc::clone(&heard) });
        let mut frames = frames(reader, self.shared.options.frame_bytes_max);
        match frames.next().await {
            Some(Ok(Frame { head: Head::Hello(theirs), body })) => {
                let welcome = check_welcome(&mine, &theirs);
                self.local.dialed(self.address, welcome.as_ref().err().map(String::as_str));
                welcome?;
                let peer = Arc::new(release::with_release(theirs, &body));
                let compresses = release::compresses(self.local.as_ref(), &body);
                Ok((Connection { frames, writer, heard, peer, compresses, renewal }, body))
            }
            Some(Ok(Frame { head: Head::Unwelcome(why), .. })) => {
                self.local.dialed(self.address, Some(&why));
                Err(why.into())
            }
            Some(Ok(_)) => Err("the peer does not speak Starling's internode protocol".into()),
            Some(Err(CodecError::Io(error))) => Err(broken(error)),
            Some(Err(error)) => {
                self.faults.note_corrupt(self.address, &error);
                Err(error.to_string().into())
            }
            None => Err("the peer closed the connection".into()),
        }
    }

    async fn connect(&self) -> Result<Dialed, DialError> {
        let (network, carries) = (self.shared.options.network.as_ref(), self.class.name());
        if let Some(security) = self.local.security() {
            return security.dial(network, self.address, carries).await;
        }
        let connection = network.connect(self.address, carries).await.map_err(DialError::Io)?;
        Ok(Dialed { connection, renewal: pending().boxed() })
    }

    fn failure(&self, error: DialError) -> SendFailure {
        match error {
            DialError::Io(error) => SendFailure::broken(&error),
            DialError::Tls(why) => {
                self.local.dialed(self.address, Some(&why));
                why.into()
            }
        }
    }

    /// Dials the connection that replaces a working one, once `renewal` asks for it.
    async fn renew(&self, renewal: BoxFuture<'static, ()>, peer: HostId) -> Connection {
        renewal.await;
        loop {
            match Box::pin(self.dial()).await {
                Ok(connection) if connection.peer.host == peer => return connection,
                _ => sleep(RENEW_AGAIN_AFTER).await,
            }
        }
    }

    async fn serve(&self, mut connection: Connection) {
        let pauses = self.local.watch_pauses();
        let refused = self.shared.line.lock().connect(connection.peer.host, &self.shared.options);
        self.shared.refuse(refused);
        let check_interval = self.shared.options.check_interval;
        let (mut replaced, mut first_id) = (FuturesUnordered::new(), PING_ID);
        loop {
            let Connection { frames, mut writer, heard, peer, compresses, renewal } = connection;
            let (exchange, renewed) = (Keepalive::new(heard), self.renew(renewal, peer.host));
            let mut reading = Box::pin(self.read(frames, peer));
            let next = tokio::select! {
                biased;
                // A queued write carries the time that it had left before the pause.
                () = pauses.paused(), if self.class.is_for_clients() => None,
                () = &mut reading => None,
                next = self.write(&mut writer, compresses, &exchange, renewed) => next,
                () = exchange.wait_for_timeout(check_interval, || self.is_awaited()) => {
                    self.faults.silent.increment();
                    let (peer, class) = (self.address, self.class.name());
                    tracing::info!(%peer, class, "peer connection timed out, closing it");
                    None
                }
                never = async {
                    while replaced.next().await.is_some() {}
                    pending().await
                } => never,
            };
            let Some(next) = next else { break };
            // The peer answers what it has read, and then closes its half too.
            let finish = async move { tokio::join!(biased; writer.shutdown(), reading) };
            let ids = first_id..self.shared.line.lock().first_unsent();
            first_id = ids.end;
            replaced.push(timeout(REPLACED_MAX, finish).map(|_| {
                let lost = self.shared.line.lock().callers.take_all(ids);
                self.tell_lost(lost);
            }));
            connection = next;
        }
        let (lost, unsent) = self.shared.line.lock().disconnect();
        self.tell_lost(lost);
        let why = SendFailure::from("the connection broke");
        self.shared.refuse(unsent.into_iter().map(|caller| (caller, why.clone())));
    }

    fn tell_lost(&self, callers: Vec<Caller>) {
        let now = self.shared.options.clock.now();
        for caller in callers.into_iter().filter(|caller| caller.is_waiting(now)) {
            self.shared.counters.lost.increment();
            caller.tell(Err(CallError::Lost));
        }
    }

    /// Whether any caller is waiting for a response.
    fn is_awaited(&self) -> bool {
        let now = self.shared.options.clock.now();
        self.shared.line.lock().callers.callers.iter().any(|caller| caller.is_waiting(now))
    }

    async fn read(&self, mut frames: FramedRead<Reader, FrameDecoder>, peer: Arc<Hello>) {
        while let Some(frame) = frames.next().await {
            let Frame { head, mut body } = match frame {
                Ok(frame) => frame,
                Err(error) if error.is_corruption() => {
                    return self.faults.note_corrupt(self.address, &error);
                }
                Err(_) => return,
            };
            let (id, epoch, answer, part) = match head {
                Head::Answer { id, epoch, answer } => (id, epoch, answer, None),
                Head::TracedAnswer { id, epoch, answer, part_len }
                    if part_len as usize <= body.len() =>
                {
                    let part = body.split_to(part_len as usize);
                    (id, epoch, answer, Some(part))
                }
                _ => return,
            };
            let caller = self.shared.line.lock().callers.take(id);
            caller.tell(Ok(PeerReply { answer, body, part, epoch, from: Arc::clone(&peer) }));
        }
    }

    /// Writes requests until the connection fails, or until `renewed` yields its replacement.
    async fn write(
        &self,
        writer: &mut Writer,
        compresses: bool,
        exchange: &Keepalive,
        renewed: impl Future<Output = Connection>,
    ) -> Option<Connection> {
        let (mut out, mut renewed) = (BytesMut::new(), pin!(maybe_done(renewed)));
        loop {
            let is_closed = {
                let mut line = self.shared.line.lock();
                std::mem::swap(&mut out, &mut line.out);
                (line.out_count, line.writing_bytes) = (0, out.len());
                line.is_closed
            };
            if compresses {
                // The senders must not wait for this, so it happens outside of the queue's lock.
                codec::compress(&mut out, 0);
            }
            if !out.is_empty() {
                tokio::select! {
                    biased;
                    written = writer.write_all(&out) => written.ok()?,
                    // On a saturated link, the dial must go on during a write.
                    never = renewed.as_mut().then(|()| pending()) => return never,
                }
                exchange.note_written();
                if self.class == Class::LargeRows {
                    let mut line = self.shared.line.lock();
                    line.writing_bytes = 0;
                    line.release();
                }
                out.clear();
                if out.capacity() > BUFFER_BYTES_MAX {
                    out = BytesMut::new();
                }
            } else if is_closed {
                return None;
            }
            tokio::select! {
                biased;
                () = &mut renewed => return renewed.take_output(),
                // Yield first, so that requests from other runnable tasks join the same write.
                () = self.shared.news.notified() => yield_now().await,
                () = exchange.ping_due.notified() => {
                    let (id, wait_ms) = (PING_ID, 1);
                    let word = Head::Request { id, epoch: 0, wait_ms, request: PeerRequest::Ping };
                    write_head(writer, &word).await.ok()?;
                }
            }
        }
    }

    async fn refuse_for_a_while(&self, why: SendFailure) {
        let waiting = {
            let mut line = self.shared.line.lock();
            line.refusal = Some(why.clone());
            line.waiting_bytes = 0;
            line.release();
            std::mem::take(&mut line.waiting)
        };
        self.shared.refuse(waiting.into_iter().map(|it| (it.caller, why.clone())));
        sleep(REDIAL_AFTER).await;
        self.shared.line.lock().refusal = None;
    }
}

/// A connection after the handshake.
struct Connection {
    frames: FramedRead<Reader, FrameDecoder>,
    writer: Writer,
    heard: Arc<AtomicU64>,
    peer: Arc<Hello>,
    compresses: bool,
    /// Completes when the connection should be replaced.
    renewal: BoxFuture<'static, ()>,
}
