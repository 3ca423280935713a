//! One client connection. One task runs its requests concurrently and coalesces their replies.
//!
//! ```text
//! read -> decode frames -> dispatch (callbacks, or futures that this task polls) -> `out` -> write
//! ```
//!
//! Each time the task wakes, it handles all new and all finished requests, and sends the replies in
//! one write. If a client reads slowly, the session stops reading requests and sending events
//! (backpressure). If the client stops reading altogether, the connection is closed.
//!
//! Invariant: writes in flight run to completion even if the client disconnects, because a stamped
//! write must still be sent to the other replicas. `running.rs` stops long reads.

mod admission;
mod intake;

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use futures::future::{BoxFuture, FusedFuture as _, OptionFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use plan::ClientDriver;
use repair::version::ClientClock;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use wire::{
    Compression, ErrorKind, ErrorReply, EventKind, Frame, FrameCodec, ReplyWriter, Request,
    SegmentReader, Version,
};

pub(super) use self::admission::Arrival;
use self::admission::{Entrance, Step};
use super::Front;
use super::bind::RecentStatements;
use super::client_clock::ClockEstimate;
use super::dispatch::{Attempt, Dispatch, Finish};
use super::events::Subscription;
use super::framing::{SegmentedOutput, write_some};
use super::memory::{ConnectionMemory, out_of_slots, overloaded};
use super::point_read::PendingReads;
use super::request::{
    ClientConnection, ClientReply, InFlightRequest, RequestContext, StatementRequest,
};
use super::statement::unprepared;
use crate::coord::ClientShare;
use crate::heavy::{Workload, run_by_cost};
use crate::memory::{LARGE_BYTES, SLOT_BYTES, Slots};
use crate::outbox::Outbox;

/// How long a client has to send its STARTUP and to log in.
const STARTUP_MAX: Duration = Duration::from_secs(10);

/// How long a closing connection is drained, so that a TCP reset does not discard the last reply.
const LINGER: Duration = Duration::from_millis(200);

/// How long after its last reply a client may take to notice that a stopping node has closed the
/// connection. A request that it sends later causes a reset, and drivers then fail the requests
/// whose replies they have not processed yet.
const LINGER_BUSY: Duration = Duration::from_secs(2);

/// A client that reads none of its pending replies for this long is disconnected.
const STALL_MAX: Duration = Duration::from_secs(30);

/// The initial size of a socket read. It doubles, up to `READ_MAX`, while reads fill the buffer.
const READ_MIN: usize = 4 << 10;
const READ_MAX: usize = 64 << 10;

/// No requests are read while this many bytes are unsent.
const OUT_MAX: usize = 1 << 20;

/// No events are sent while this many bytes are unsent. The changes in the meantime are coalesced.
const EVENT_BACKLOG_MAX: usize = 16 << 10;

/// The CQL version that the node advertises.
const CQL_VERSION: &str = "3.4.7";

/// The state of the client's end of the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Client {
    /// The client may send more requests.
    Speaks,
    /// The client has closed its sending side, but may still read replies.
    HasHungUp,
    /// The client receives nothing more.
    IsGone,
}

/// One client connection.
#[expect(clippy::struct_excessive_bools, reason = "they are independent states")]
pub(super) struct Session<R, W> {
    front: Arc<Front>,
    reader: R,
    writer: W,
    entrance: Entrance,
    codec: FrameCodec,
    version: Version,
    /// Unwraps received segments (protocol v5).
    segments: Option<Box<SegmentReader>>,
    /// Received frames that have not been decoded yet.
    inbound: BytesMut,
    out: BytesMut,
    /// Wraps `out` in segments (protocol v5).
    sealed: Option<Box<SegmentedOutput>>,
    running: FuturesUnordered<BoxFuture<'static, Attempt>>,
    /// The queue through which callbacks return their requests.
    outbox: Arc<Outbox<Dispatch>>,
    /// The number of requests that wait for a callback.
    under_way: usize,
    pending_reads: PendingReads,
    recent: RecentStatements,
    /// Set if the client is known only by its address.
    clock: Option<ClockEstimate>,
    keyspace: Option<Arc<str>>,
    compression: Option<Compression>,
    subscription: Option<Subscription>,
    driver: ClientDriver,
    is_reading: bool,
    client: Client,
    /// When the client last read something, or last had nothing to read.
    taken_at: Instant,
    read_size: usize,
    /// Whether received requests may be waiting to be started.
    has_waiting: bool,
    /// The last value passed to [`ClientShare::set_backed_up`].
    is_backed_up: bool,
    connection: Arc<ClientConnection>,
    /// Decides on which threads the session runs.
    load: Arc<Workload>,
    /// Whether `load` knows that the next request is long.
    is_announced: bool,
    holding: ConnectionMemory,
    slots: Slots,
    /// Set while the requests that have waited too long for a slot are refused.
    is_refusing: bool,
    /// When the connection closes, after a pause of the node.
    closes_at: Option<Instant>,
}

impl<R: AsyncRead + Unpin, W: AsyncWrite + Unpin> Session<R, W> {
    pub(super) fn new(front: Arc<Front>, reader: R, writer: W, arrival: Arrival) -> Self {
        let entrance = Entrance::new(arrival, front.dismissed.load().child_token());
        let codec = FrameCodec::new(front.parts.config.cql.frame_bytes_max.as_len());
        let taken_at = front.parts.clock.now();
        let holding = ConnectionMemory::new(&front.memory);
        let slots = front.parts.coordinator.memory().in_flight.empty();
        let connection = Arc::new(ClientConnection {
            address: entrance.address(),
            id: OnceLock::new(),
            knows_overtaken: false.into(),
            knows_clock_behind: false.into(),
            proofs: Arc::default(),
            share: Arc::new(ClientShare::new(front.parts.coordinator.memory())),
            hung_up: CancellationToken::new(),
            pauses: entrance.arrival.pauses.clone(),
        });
        Self {
            front,
            reader,
            writer,
            entrance,
            codec,
            version: Version::default(),
            segments: None,
            inbound: BytesMut::new(),
            out: BytesMut::new(),
            sealed: None,
            running: FuturesUnordered::new(),
            outbox: Arc::default(),
            under_way: 0,
            pending_reads: PendingReads::default(),
            recent: RecentStatements::default(),
            clock: None,
            keyspace: None,
            compression: None,
            subscription: None,
            driver: ClientDriver::default(),
            is_reading: true,
            client: Client::Speaks,
            taken_at,
            read_size: READ_MIN,
            has_waiting: false,
            is_backed_up: false,
            connection,
            load: Arc::default(),
            is_announced: false,
            holding,
            slots,
            is_refusing: false,
            closes_at: None,
        }
    }

    /// Serves the connection until it ends and its last request is finished.
    pub(super) async fn run(self)
    where
        R: Send + 'static,
        W: Send + 'static,
    {
        let (load, clock) = (Arc::clone(&self.load), Arc::clone(&self.front.parts.clock));
        let heavy = self.front.parts.coordinator.heavy.clone();
        let work = Box::pin(self.serve());
        match heavy {
            Some(heavy) => run_by_cost(work, load, heavy, clock).await,
            None => work.await,
        }
    }

    async fn serve(mut self) {
        let startup_by = self.front.parts.clock.now() + STARTUP_MAX;
        // Create these futures once, because each new one registers itself under a lock.
        let mut closed = pin!(self.entrance.close.clone().cancelled_owned());
        let connection = Arc::clone(&self.connection);
        let mut paused = pin!(connection.pauses.paused().fuse());
        while self.has_work() {
            self.take_finished();
            if !self.out.is_empty() && self.in_flight() > 0 {
                // One fsync or one internode message often finishes many requests. Yield once, so
                // that their replies share a write.
                yield_now().await;
                self.take_finished();
            }
            self.write_now();
            self.slots.release(self.slots_used());
            if self.has_waiting && self.has_room() {
                yield_now().await;
                self.take_requests();
            } else if self.has_work() {
                self.count_memory();
                self.turn(startup_by, closed.as_mut(), paused.as_mut()).await;
                if paused.is_terminated() && self.closes_at.is_none() {
                    // The connection was spared, so watch for the next pause.
                    paused.set(connection.pauses.paused().fuse());
                }
            }
        }
        // Signal the end of the stream. An error only means that the client is already gone.
        // With TLS this is a write, which a client that does not read would block.
        let _ = timeout(LINGER_BUSY, self.writer.shutdown()).await;
        if self.client == Client::Speaks {
            self.linger().await;
        }
    }

    /// Whether the session has anything left to wait for.
    fn has_work(&self) -> bool {
        self.is_reading
            || self.has_waiting
            || self.in_flight() > 0
            || !self.out.is_empty()
            || self.entrance.login.is_some()
    }

    /// Reports the connection's buffers to the memory budget. They are kept even if they exceed it.
    fn count_memory(&mut self) {
        if self.entrance.step != Step::Admitted {
            // Strangers have their own limits, and must not use up the budget of clients.
            return;
        }
        self.holding.resize(self.out.len() + self.undecoded_bytes());
        self.holding.note_waiting(self.out.len(), self.taken_at);
        self.note_backlog();
    }

    /// Lets large reads wait while the client has not taken the earlier replies.
    fn note_backlog(&mut self) {
        if self.is_backed_up != (self.out.len() >= OUT_MAX) {
            self.is_backed_up = !self.is_backed_up;
            self.connection.share.set_backed_up(self.is_backed_up);
        }
    }

    fn in_flight(&self) -> usize {
        self.running.len() + self.under_way
    }

    /// Collects the replies of finished requests.
    fn take_finished(&mut self) {
        if self.under_way > 0 {
            for dispatch in self.outbox.take_back() {
                self.under_way -= 1;
                self.advance(dispatch);
            }
        }
        self.poll_running();
    }

    fn poll_running(&mut self) {
        while self.out.len() < OUT_MAX
            && let Some(Some(attempt)) = self.running.next().now_or_never()
        {
            self.advance(Dispatch::Done(attempt));
        }
    }

    /// Writes as much as the socket accepts without waiting.
    fn write_now(&mut self) {
        while !self.out.is_empty()
            && let Some(written) =
                write_some(&mut self.writer, &mut self.sealed, &mut self.out).now_or_never()
        {
            self.after_write(written.is_ok_and(|count| count > 0));
        }
    }

    /// Waits for the next event and handles it.
    async fn turn(
        &mut self,
        startup_by: Instant,
        closed: Pin<&mut impl Future<Output = ()>>,
        paused: Pin<&mut impl Future<Output = ()>>,
    ) {
        let has_room = !self.has_waiting && self.has_room();
        // No request of its own will wake this connection.
        let awaits_slot = self.has_waiting
            && self.entrance.step == Step::Admitted
            && self.in_flight() + self.out.len() == 0;
        if !awaits_slot {
            self.slots.leave_queue();
        }
        // `count_memory` may have reserved the unsent replies elsewhere.
        self.slots.release(self.slots_used());
        let (read_max, timeouts) = (self.read_max(), &self.front.parts.config.timeouts);
        let may_tell = self.is_reading && self.out.len() < EVENT_BACKLOG_MAX;
        let received = intake::receive_buffer(&mut self.segments, &mut self.inbound);
        // Reading a little ahead shows whether a client with many long requests has gone.
        let looks_ahead = self.entrance.step == Step::Admitted
            && self.out.len() < OUT_MAX
            && received.len() < read_max;
        let may_read = self.is_reading && (has_room || looks_ahead);
        if may_read && received.capacity() == received.len() {
            received.reserve(self.read_size);
        }
        let awaits_startup = self.is_reading && self.entrance.step != Step::Admitted;
        let is_logging_in = self.entrance.login.is_some();
        let is_stalled = !self.out.is_empty();
        let timed_out = async {
            let until = if awaits_startup { startup_by } else { self.taken_at + STALL_MAX };
            sleep_until(until).await;
        };
        let was_paused = self.closes_at.is_some();
        let refused_enough = async { OptionFuture::from(self.closes_at.map(sleep_until)).await };
        tokio::select! {
            biased;
            // This comes first, to see the connection as the pause has left it.
            () = paused, if self.is_reading => self.after_pause(),
            // The caller collects the returned requests.
            () = poll_fn(|cx| self.outbox.poll(cx)), if self.under_way > 0 => {}
            Some(attempt) = self.running.next(), if !self.running.is_empty() => {
                self.advance(Dispatch::Done(attempt));
            }
            (stream, login) = self.entrance.checked_login(), if is_logging_in => {
                self.finish_login(stream, login);
            }
            written = write_some(&mut self.writer, &mut self.sealed, &mut self.out),
                if is_stalled =>
            {
                self.after_write(written.is_ok_and(|count| count > 0));
            }
            // This precedes the read. Otherwise a busy client could keep the node from stopping.
            () = closed, if self.is_reading => self.is_reading = false,
            _ = refused_enough, if self.is_reading && was_paused => {
                self.is_reading = false;
                // A long read would keep the connection open.
                self.connection.hung_up.cancel();
            }
            () = timed_out, if awaits_startup || is_stalled => self.abandon(),
            () = self.holding.is_given_up(), if is_stalled => self.abandon(),
            () = self.pending_reads.wait_until_due(), if !self.pending_reads.is_empty() => {
                self.pending_reads.continue_slow(self.front.parts.clock.now());
            }
            has_slot = self.slots.wait(timeouts.read.min(timeouts.write) / 2), if awaits_slot => {
                self.after_slot_wait(has_slot);
            }
            () = news(&mut self.subscription), if may_tell => self.tell(),
            read = self.reader.read_buf(received), if may_read => {
                self.after_read(read.unwrap_or(0));
            }
        }
    }

    /// Stops reading and writing. Requests in flight still finish.
    fn abandon(&mut self) {
        self.is_reading = false;
        self.has_waiting = false;
        self.client = Client::IsGone;
        self.connection.hung_up.cancel();
        self.out = BytesMut::new();
        self.sealed = None;
        self.entrance.login = None;
    }

    fn answer(&mut self, reply: &ClientReply) {
        if self.out.is_empty() {
            self.taken_at = self.front.parts.clock.now();
        }
        let bytes = self.out.len() + self.inbound.len() + reply.bytes.len();
        if self.client == Client::IsGone {
            // The reply is discarded.
        } else if reply.bytes.len() > LARGE_BYTES && !self.holding.resize(bytes) {
            // The stream id follows the version and flags bytes.
            let stream = i16::from_be_bytes([reply.bytes[2], reply.bytes[3]]);
            self.refuse(stream, &reply.if_refused.clone().unwrap_or_else(overloaded));
        } else {
            self.out.extend_from_slice(&reply.bytes);
            self.note_backlog();
        }
        if reply.keyspace.is_some() {
            self.keyspace.clone_from(&reply.keyspace);
        }
    }

    fn after_write(&mut self, is_alive: bool) {
        if is_alive {
            self.taken_at = self.front.parts.clock.now();
        } else {
            self.abandon();
        }
        // The capacity leaves out the written bytes, so it does not show the size of the buffer.
        let kept_bytes = (READ_MIN + self.in_flight() * SLOT_BYTES).min(OUT_MAX);
        if self.out.is_empty() && self.out.try_reclaim(kept_bytes + 1) {
            self.out = BytesMut::new();
        }
    }

    fn begin(&mut self, frame: Frame, bytes: usize, now: Instant) {
        self.front.counters.requests.increment();
        let (stream, is_traced) = (frame.stream, frame.is_traced);
        self.version = frame.version;
        let request = match frame.request {
            Ok(request) => request,
            Err(error) => return self.refuse(stream, &error.into()),
        };
        match request {
            Request::Options => self.reply_to(stream).supported(CQL_VERSION),
            Request::Startup(startup) => self.start(stream, &startup),
            Request::AuthResponse { token } => self.log_in(stream, &token),
            _ if self.entrance.step != Step::Admitted => self.refuse_out_of_turn(stream),
            Request::Register { events } => self.register(stream, &events),
            _ if self.is_refusing => self.refuse(stream, &out_of_slots()),
            Request::Batch(batch) => {
                let mut context = self.request_context(stream, is_traced, now);
                if let Some(overrides) = &batch.overrides {
                    context.apply_overrides(overrides);
                }
                self.execute(StatementRequest::Batch(batch), context, bytes);
            }
            Request::Query(query) => {
                let mut context = self.request_context(stream, is_traced, now);
                if let Some(overrides) = &query.params.overrides {
                    context.apply_overrides(overrides);
                }
                self.execute(StatementRequest::Query(query), context, bytes);
            }
            Request::Prepare(prepare) => {
                let mut context = self.request_context(stream, is_traced, now);
                if let Some(keyspace) = &prepare.keyspace {
                    context.keyspace = Some((&**keyspace).into());
                }
                let reply = self.front.prepare(&prepare, &context, &mut self.recent);
                self.answer(&reply);
            }
            Request::Execute(execute) if self.recent.is_outdated(&self.front, &execute.id) => {
                self.refuse(stream, &unprepared(&execute.id));
            }
            Request::Execute(execute) => {
                let mut context = self.request_context(stream, is_traced, now);
                if execute.columns_id.is_some() {
                    context.known_columns.clone_from(&execute.columns_id);
                    context.may_skip_columns = execute.params.skip_metadata;
                }
                self.execute(StatementRequest::Execute(execute), context, bytes);
            }
        }
    }

    fn execute(&mut self, statement: StatementRequest, context: RequestContext, bytes: usize) {
        let mut request = InFlightRequest::new(statement, context, bytes);
        let is_alone = self.undecoded_bytes() + self.out.len() + self.in_flight() == 0;
        if let Some((estimate, sent_us)) = self.clock.as_mut().zip(request.statement.timestamp_us())
        {
            request.is_alone = is_alone;
            let time = &self.front.time;
            let clock =
                estimate.note(sent_us, time.local_us(request.context.begun), request.is_alone);
            request.clock = Some(ClientClock {
                is_measured: clock.is_measured && time.is_set(),
                behind_us: time.shared_us(clock.behind_us),
                ..clock
            });
        }
        self.dispatch(request);
    }

    fn dispatch(&mut self, request: Box<InFlightRequest>) {
        let dispatch = self.front.dispatch(request, &mut self.recent, &self.holding, &self.outbox);
        self.advance(dispatch);
    }

    /// Takes the next step of a request.
    fn advance(&mut self, dispatch: Dispatch) {
        self.load.count();
        match dispatch {
            Dispatch::Done(attempt) => match self.front.finish(attempt) {
                Finish::Reply(reply) => self.answer(&reply),
                Finish::Retry(request) => self.dispatch(request),
            },
            Dispatch::Callback(read) => {
                self.under_way += 1;
                if let Some(read) = read {
                    self.pending_reads.push(read);
                }
            }
            Dispatch::Async(future) => self.running.push(future),
        }
    }

    fn register(&mut self, stream: i16, events: &BTreeSet<EventKind>) {
        // Flush earlier changes first, so that the new event kinds report only later ones.
        self.tell();
        if self.subscription.is_none() {
            self.subscription = Subscription::new(&self.front.parts.cluster);
        }
        match &mut self.subscription {
            Some(subscription) => {
                subscription.add(events);
                self.reply_to(stream).ready();
            }
            None => self.refuse(stream, &ErrorKind::IsBootstrapping.into()),
        }
    }

    /// Appends the pending events to the output, as whole frames between two replies.
    fn tell(&mut self) {
        for event in self.subscription.iter_mut().flat_map(Subscription::take) {
            self.front.counters.events.increment();
            ReplyWriter::event(&mut self.out, self.version, &event);
        }
    }

    fn request_context(&self, stream: i16, is_traced: bool, begun: Instant) -> RequestContext {
        let traced = is_traced.then(|| self.front.begin_trace(self.entrance.address()));
        RequestContext {
            stream,
            version: self.version,
            begun,
            client: Arc::clone(&self.connection),
            actor: self.entrance.actor.clone(),
            keyspace: self.keyspace.clone(),
            driver: self.driver,
            compression: self.compression,
            known_columns: None,
            may_skip_columns: false,
            traced,
        }
    }

    fn refuse(&mut self, stream: i16, error: &ErrorReply) {
        self.front.counters.errors.increment();
        self.reply_to(stream).error(error);
    }

    fn reply_to(&mut self, stream: i16) -> ReplyWriter<'_> {
        let (version, compression) = (self.version, self.compression);
        ReplyWriter::new(&mut self.out, stream).of_version(version).compressed(compression)
    }

    /// Drains the socket briefly after the last reply. Closing with unread input would cause a TCP
    /// reset, which can discard that reply.
    async fn linger(&mut self) {
        let drain = async {
            let mut sink = [0; 1024];
            while self.reader.read(&mut sink).await.is_ok_and(|count| count > 0) {}
        };
        let mut until = self.front.parts.clock.now() + LINGER;
        if self.front.is_dismissed() {
            until = until.max(self.taken_at + LINGER_BUSY);
        }
        // This ends at the timeout, or when the client closes the connection.
        let _ = timeout_at(until, drain).await;
    }
}

/// Waits until there may be events. Never returns if the client has not registered for any.
async fn news(subscription: &mut Option<Subscription>) {
    match subscription {
        Some(subscription) => subscription.changed().await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;
