//! Executes the requests on a connection that another node has opened.
//!
//! One task per connection handles all its requests. The most common ones need no future: a row is
//! read inline, and merged rows are acknowledged from the commit loop. All other requests run
//! concurrently as futures in that task. Responses that are ready together are sent in one write.
//!
//! Invariant: in-flight requests run to completion even if their connection closes, because a
//! stamped write must still be sent to the other replicas.

mod accept;
mod backlog;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;

use bytes::BytesMut;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::task::yield_now;
use tokio_util::codec::FramedRead;

pub use self::accept::Listener;
use self::backlog::{Backlog, InputState};
use super::codec::{self, CodecError, Frame, FrameDecoder};
use super::counters::PeerCounters;
use super::message::{Body, Class, Head, Hello, PeerAnswer, PeerRequest, ReceivedRequest};
use crate::clock::SystemClock;
use crate::network::PauseWatch;
use crate::outbox::Outbox;
use crate::trace::Trace;

/// The maximum number of in-flight requests per connection.
const IN_FLIGHT_MAX: usize = 4_096;

/// The maximum total size of in-flight requests per connection.
const IN_FLIGHT_BYTES_MAX: usize = 64 << 20;

/// Both limits on a connection for large rows, whose requests wait for memory.
const LARGE_IN_FLIGHT_MAX: (usize, usize) = (32, 4 << 20);

/// Reading pauses while this many bytes of responses wait to be written.
const OUT_BYTES_MAX: usize = 4 << 20;

/// The maximum number of already received requests that are started in one batch.
const READ_BATCH_MAX: usize = 256;

/// How many forwarded writes a connection remembers, with their responses, to detect duplicates.
const WRITES_REMEMBERED_MAX: usize = 4_096;

/// The maximum total size of the remembered responses.
const REMEMBERED_BYTES_MAX: usize = 4 << 20;

/// The outbox for responses to a connection's requests that run without a future.
#[derive(Debug, Default)]
pub struct Answers(Outbox<Infallible>);

impl Answers {
    /// Sends the response to a request that returned [`HandlerStart::UnderWay`]. Call it exactly
    /// once.
    pub fn put(&self, id: u64, epoch: u64, answer: PeerAnswer) {
        let head = Head::Answer { id, epoch, answer };
        self.0.answer(|out| codec::write(&head, &Body::new(), out));
    }
}

/// The result of [`Handler::begin`].
#[derive(Debug)]
pub enum HandlerStart {
    /// The request is complete.
    Done(PeerAnswer, Body),
    /// The response will arrive through [`Answers`].
    UnderWay,
    /// The request needs a future, so [`Handler::handle`] must execute it.
    Later(ReceivedRequest),
}

/// Executes requests from other nodes.
pub trait Handler: Send + Sync + 'static {
    /// Starts a request if it needs no future.
    fn begin(
        &self,
        _from: &Hello,
        received: ReceivedRequest,
        _answers: &Arc<Answers>,
    ) -> HandlerStart {
        HandlerStart::Later(received)
    }

    /// Executes one request. Returns `None` if it has no response.
    fn handle(
        &self,
        from: Arc<Hello>,
        received: ReceivedRequest,
    ) -> impl Future<Output = Option<(PeerAnswer, Body)>> + Send;

    /// The metadata epoch to send with responses.
    fn epoch(&self) -> u64;

    /// Creates the trace for a traced request.
    fn trace(&self) -> Trace {
        Trace::default()
    }
}

/// An in-flight request.
type Running = Pin<Box<dyn Future<Output = Done> + Send>>;

/// A completed request.
struct Done {
    id: u64,
    /// The size of the request's body.
    len: usize,
    answer: Option<(PeerAnswer, Body)>,
    trace: Trace,
}

/// The server-side state of one connection.
struct InboundConnection<H> {
    from: Arc<Hello>,
    handler: Arc<H>,
    counters: Arc<PeerCounters>,
    frame_bytes_max: usize,
    compresses: bool,
    running: FuturesUnordered<Running>,
    running_bytes: usize,
    answers: Arc<Answers>,
    /// The number of requests whose responses will arrive through `answers`.
    under_way: usize,
    writes: RememberedWrites,
    out: BytesMut,
    is_reading: bool,
    backlog: Backlog,
    pauses: PauseWatch,
}

impl<H: Handler> InboundConnection<H> {
    fn new(
        from: Hello,
        compresses: bool,
        handler: Arc<H>,
        frame_bytes_max: usize,
        counters: Arc<PeerCounters>,
        pauses: PauseWatch,
    ) -> Self {
        Self {
            from: Arc::new(from),
            handler,
            counters,
            frame_bytes_max,
            compresses,
            running: FuturesUnordered::new(),
            running_bytes: 0,
            answers: Arc::default(),
            under_way: 0,
            writes: RememberedWrites::default(),
            out: BytesMut::new(),
            is_reading: true,
            backlog: Backlog::default(),
            pauses,
        }
    }

    /// Runs until the connection has ended and its last request is finished.
    async fn run<R, W>(mut self, mut frames: FramedRead<R, FrameDecoder>, mut writer: W)
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        let pauses = self.pauses.clone();
        let mut paused = pin!(pauses.paused());
        while self.has_work() {
            self.take_finished();
            if !self.out.is_empty() && self.in_flight() > 0 {
                // One fsync completes many requests. Yield, so that their responses share one
                // write.
                yield_now().await;
                self.take_finished();
            }
            if !self.out.is_empty()
                && let Some(written) = writer.write_buf(&mut self.out).now_or_never()
            {
                self.after_write(written.is_ok_and(|count| count > 0));
                continue;
            }
            if !self.has_work() {
                return;
            }
            let input = match (self.has_room(), frames.read_buffer().is_empty()) {
                (false, _) => InputState::Blocked,
                (true, false) => InputState::Reading,
                (true, true) => InputState::Idle,
            };
            self.backlog.note(input, &SystemClock);
            tokio::select! {
                biased;
                () = poll_fn(|cx| self.answers.0.poll(cx)), if self.under_way > 0 => {}
                Some(done) = self.running.next(), if !self.running.is_empty() => self.finish(done),
                written = writer.write_buf(&mut self.out), if !self.out.is_empty() => {
                    self.after_write(written.is_ok_and(|count| count > 0));
                }
                () = &mut paused, if self.is_reading => self.is_reading = false,
                frame = frames.next(), if self.is_reading && self.has_room() => {
                    self.backlog.note(InputState::Reading, &SystemClock);
                    self.begin(frame);
                    self.begin_arrived(&mut frames);
                }
            }
        }
    }

    /// Whether there is anything left to read, execute or write.
    fn has_work(&self) -> bool {
        self.is_reading || self.in_flight() > 0 || !self.out.is_empty()
    }

    fn in_flight(&self) -> usize {
        self.running.len() + self.under_way
    }

    fn take_finished(&mut self) {
        if self.under_way > 0 {
            let (ended, _) = self.answers.0.take(&mut self.out);
            self.under_way -= ended;
        }
        while self.out.len() < OUT_BYTES_MAX
            && let Some(Some(done)) = self.running.next().now_or_never()
        {
            self.finish(done);
        }
    }

    fn has_room(&self) -> bool {
        let (count_max, bytes_max) = match self.from.class {
            Class::LargeRows => LARGE_IN_FLIGHT_MAX,
            _ => (IN_FLIGHT_MAX, IN_FLIGHT_BYTES_MAX),
        };
        self.in_flight() < count_max
            && self.running_bytes < bytes_max
            && self.out.len() < OUT_BYTES_MAX
    }

    /// Starts the requests that have already arrived, so that immediate responses share one write.
    fn begin_arrived<R: AsyncRead + Unpin>(&mut self, frames: &mut FramedRead<R, FrameDecoder>) {
        for _ in 1..READ_BATCH_MAX {
            if !self.is_reading || !self.has_room() {
                return;
            }
            let Some(frame) = frames.next().now_or_never() else { return };
            self.begin(frame);
        }
    }

    fn begin(&mut self, frame: Option<Result<Frame, CodecError>>) {
        if let Some(Err(error)) = &frame
            && error.is_corruption()
        {
            self.counters.note_corrupt(self.from.internode, error);
        }
        let Some(Ok(Frame { head, body })) = frame else {
            self.is_reading = false;
            return;
        };
        let (id, epoch, wait_ms, request, trace) = match head {
            Head::Request { id, epoch, wait_ms, request } => {
                (id, epoch, wait_ms, request, Trace::default())
            }
            Head::Traced { id, epoch, wait_ms, request } => {
                (id, epoch, wait_ms, request, self.handler.trace())
            }
            _ => {
                self.is_reading = false;
                return;
            }
        };
        let is_write = request.is_write();
        let met = if is_write || request == PeerRequest::Conditional {
            self.writes.meet(id)
        } else {
            WriteStatus::First
        };
        match met {
            WriteStatus::First => {}
            WriteStatus::Running => return,
            WriteStatus::Answered((answer, body)) => return self.answer(id, answer, body, &trace),
        }
        let len = body.len();
        let wait_ms = wait_ms.saturating_sub(if is_write { self.backlog.delay_ms() } else { 0 });
        let received = ReceivedRequest { id, epoch, wait_ms, request, body, trace: trace.clone() };
        let received = match self.handler.begin(&self.from, received, &self.answers) {
            HandlerStart::Done(answer, body) => return self.answer(id, answer, body, &trace),
            HandlerStart::UnderWay => {
                self.under_way += 1;
                return;
            }
            HandlerStart::Later(received) => received,
        };
        let (from, handler) = (Arc::clone(&self.from), Arc::clone(&self.handler));
        self.running_bytes += len;
        let pauses = is_write.then(|| self.pauses.clone());
        self.running.push(Box::pin(async move {
            // The deadline of a forwarded write starts only now.
            if pauses.is_some_and(|pauses| pauses.was_paused()) {
                return Done { id, len, answer: None, trace };
            }
            Done { id, len, answer: handler.handle(from, received).await, trace }
        }));
    }

    fn finish(&mut self, Done { id, len, answer, trace }: Done) {
        self.running_bytes -= len;
        if let Some((answer, body)) = answer {
            self.writes.answer(id, &answer, &body);
            self.answer(id, answer, body, &trace);
        }
    }

    fn answer(&mut self, id: u64, answer: PeerAnswer, mut body: Body, trace: &Trace) {
        let epoch = self.handler.epoch();
        let head = match trace.part() {
            None => Head::Answer { id, epoch, answer },
            Some(part) => {
                body.insert(0, part);
                // Drop the trace events if they would make the response too long to send.
                if !codec::fits(&body, self.frame_bytes_max) {
                    body[0].clear();
                }
                let part_len = body[0].len().try_into().expect("the length of a part is bounded");
                Head::TracedAnswer { id, epoch, answer, part_len }
            }
        };
        if !codec::fits(&body, self.frame_bytes_max) {
            // A refusal would claim that nothing was done, so let the caller time out instead.
            tracing::error!(
                len = codec::body_len(&body),
                "dropped a response longer than internode.frame_bytes_max"
            );
            return;
        }
        let start = self.out.len();
        codec::write(&head, &body, &mut self.out);
        if self.compresses {
            codec::compress(&mut self.out, start);
        }
    }

    fn after_write(&mut self, is_alive: bool) {
        if !is_alive {
            // The peer is gone. Finish the in-flight requests and discard their responses.
            self.is_reading = false;
            self.out.clear();
        }
        if self.out.is_empty() && self.out.capacity() > OUT_BYTES_MAX {
            self.out = BytesMut::new();
        }
    }
}

/// Deduplicates the forwarded writes of one connection. Each is executed once, and a duplicate gets
/// the response of the original. Request ids are per connection, so this state is too.
#[derive(Default)]
struct RememberedWrites {
    writes: BTreeMap<u64, Option<(PeerAnswer, Body)>>,
    bytes: usize,
    forgotten: u64,
}

/// The state of a forwarded write's request id.
enum WriteStatus {
    /// The id is new.
    First,
    /// The write is in flight, or is so old that its response was evicted.
    Running,
    /// The write has completed with this response.
    Answered((PeerAnswer, Body)),
}

impl RememberedWrites {
    fn meet(&mut self, id: u64) -> WriteStatus {
        if let Some(answer) = self.writes.get(&id) {
            return answer.clone().map_or(WriteStatus::Running, WriteStatus::Answered);
        }
        if id <= self.forgotten {
            return WriteStatus::Running;
        }
        self.writes.insert(id, None);
        if self.writes.len() > WRITES_REMEMBERED_MAX {
            self.forget_oldest();
        }
        WriteStatus::First
    }

    fn answer(&mut self, id: u64, answer: &PeerAnswer, body: &Body) {
        if let Some(slot) = self.writes.get_mut(&id) {
            *slot = Some((answer.clone(), body.clone()));
            self.bytes += codec::body_len(body);
        }
        while self.bytes > REMEMBERED_BYTES_MAX {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        if let Some((oldest, answer)) = self.writes.pop_first() {
            self.forgotten = self.forgotten.max(oldest);
            self.bytes -= answer.map_or(0, |(_, body)| codec::body_len(&body));
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_duplicate_write_runs_once_and_gets_the_same_response() {
        let mut writes = RememberedWrites::default();
        assert!(matches!(writes.meet(7), WriteStatus::First));
        assert!(matches!(writes.meet(7), WriteStatus::Running));
        writes.answer(7, &PeerAnswer::Written, &Body::new());
        assert!(matches!(writes.meet(7), WriteStatus::Answered((PeerAnswer::Written, _))));
    }

    #[test]
    fn a_write_is_not_run_again_after_its_response_is_evicted() {
        let mut writes = RememberedWrites::default();
        for id in 1..=WRITES_REMEMBERED_MAX as u64 + 1 {
            assert!(matches!(writes.meet(id), WriteStatus::First));
        }
        assert!(matches!(writes.meet(1), WriteStatus::Running));
    }

    #[test]
    fn long_responses_are_evicted_sooner() {
        let mut writes = RememberedWrites::default();
        let long = Body::from_iter([Bytes::from(vec![0; REMEMBERED_BYTES_MAX / 2])]);
        for id in 1..=3 {
            assert!(matches!(writes.meet(id), WriteStatus::First));
            writes.answer(id, &PeerAnswer::Written, &long);
        }
        assert!(matches!(writes.meet(1), WriteStatus::Running));
        assert!(matches!(writes.meet(2), WriteStatus::Answered(_)));
        assert!(matches!(writes.meet(3), WriteStatus::Answered(_)));
    }
}
