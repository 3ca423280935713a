//! The request intake of a connection: turns received bytes into frames, and decides when each may
//! start.
//!
//! ```text
//! socket ─> segments (protocol v5) ─> `inbound` ─> frames ─> `Session::begin`
//! ```

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt as _;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::time::Instant;
use tokio_util::codec::Decoder;
use wire::{Frame, FramingError, SegmentReader};

use super::admission::Step;
use super::{Client, OUT_MAX, READ_MAX, READ_MIN, Session};
use crate::front::memory::overloaded;
use crate::heavy::TimeSlice;
use crate::memory::{LARGE_BYTES, SLOT_BYTES};

/// A longer request is parsed on the threads for expensive requests.
const HEAVY_BYTES: usize = 256 << 10;

/// How long a connection stays open after a pause of the node, to refuse the writes that have
/// waited. If it closed at once, drivers would send them to another node.
const REFUSE_AFTER_PAUSE: Duration = Duration::from_millis(500);

/// Replaces [`OUT_MAX`] before the client is admitted.
const STRANGER_OUT_MAX: usize = 4 << 10;

impl<R: AsyncRead + Unpin, W: AsyncWrite + Unpin> Session<R, W> {
    /// Whether another request may start. If one has arrived, this takes its slot.
    pub(super) fn has_room(&mut self) -> bool {
        if self.entrance.step != Step::Admitted {
            return self.entrance.login.is_none() && self.out.len() < STRANGER_OUT_MAX;
        }
        let in_flight_max = self.front.parts.config.cql.in_flight_max as usize;
        let in_flight = self.in_flight();
        self.holding.has_room(in_flight)
            && in_flight < in_flight_max
            && self.out.len() < OUT_MAX
            && (self.is_refusing
                || !needs_slot(&self.inbound)
                || self.slots.take(self.slots_used() + 1))
    }

    /// The slots of the requests in flight, and of the unsent replies that have no reservation.
    pub(super) fn slots_used(&self) -> usize {
        let unreserved = self.out.len().saturating_sub(self.holding.buffer_bytes());
        self.in_flight() + unreserved.div_ceil(SLOT_BYTES)
    }

    /// The most that is read at once, or ahead. With many busy connections, requests stay in the
    /// sockets.
    pub(super) fn read_max(&self) -> usize {
        if self.slots.are_scarce() { READ_MIN } else { READ_MAX }
    }

    /// Starts the next request, or refuses the received ones if the wait has timed out.
    pub(super) fn after_slot_wait(&mut self, has_slot: bool) {
        if !has_slot {
            // Unsent replies may have the slots.
            self.front.memory.drop_slowest(0);
        }
        self.is_refusing = !has_slot;
        self.take_requests();
        self.is_refusing = false;
    }

    pub(super) fn after_read(&mut self, count: usize) {
        if count == 0 {
            // The client may have closed only its sending side, and still read the replies.
            self.is_reading = false;
            self.client = Client::HasHungUp;
            self.connection.hung_up.cancel();
            return;
        }
        let received = receive_buffer(&mut self.segments, &mut self.inbound);
        let is_full = received.len() == received.capacity();
        self.read_size = if is_full { (self.read_size * 2).min(self.read_max()) } else { READ_MIN };
        self.take_requests();
    }

    /// Closes the connection soon, unless it is idle and this node is the cluster's sole member.
    ///
    /// An old write may still wait in the client's TCP queue. It would undo the later writes that
    /// other members have accepted during the pause.
    pub(super) fn after_pause(&mut self) {
        let is_sole_member = self.front.serving().is_some_and(|it| it.value.members.len() == 1);
        let connection = Arc::clone(&self.connection);
        if !is_sole_member || !connection.pauses.renew_if(|| self.is_idle()) {
            self.closes_at = Some(self.front.parts.clock.now() + REFUSE_AFTER_PAUSE);
        }
    }

    /// Whether no request is running or has begun to arrive.
    fn is_idle(&mut self) -> bool {
        if self.in_flight() + self.undecoded_bytes() > 0
            || self.codec.is_within_frame(&self.inbound)
            || self.entrance.login.is_some()
        {
            return false;
        }
        // Only a read shows what the TLS library has decrypted.
        let received = receive_buffer(&mut self.segments, &mut self.inbound);
        let Some(read) = self.reader.read_buf(received).now_or_never() else {
            return !self.entrance.arrival.input.has_unread();
        };
        self.after_read(read.unwrap_or(0));
        false
    }

    pub(super) fn undecoded_bytes(&self) -> usize {
        self.inbound.len() + self.segments.as_ref().map_or(0, |it| it.waiting_bytes())
    }

    /// Starts the received requests, up to the connection's limits.
    pub(super) fn take_requests(&mut self) {
        self.has_waiting = false;
        let mut slice = None;
        while !self.inbound.is_empty() || self.segments.is_some() {
            let now = self.front.parts.clock.now();
            if !self.has_room() || slice.get_or_insert_with(|| TimeSlice::new(now)).is_over(now) {
                self.has_waiting = true;
                break;
            }
            let before = self.inbound.len();
            match self.codec.decode(&mut self.inbound) {
                Ok(Some(frame)) => self.take_request(frame, before - self.inbound.len(), now),
                Ok(None) => match self.open_segment() {
                    Ok(true) => {}
                    Ok(false) => {
                        self.make_room_for_request();
                        break;
                    }
                    Err(error) => {
                        self.end_reading(&error);
                        break;
                    }
                },
                Err(error) => {
                    self.end_reading(&error);
                    break;
                }
            }
        }
        if !self.has_waiting {
            self.acknowledge_partial_request();
        }
        if self.inbound.is_empty() {
            // Release the buffer: requests may hold slices of it, and an idle connection needs
            // none.
            self.inbound = BytesMut::new();
        }
    }

    /// Moves the frames of the next segment to `inbound`. Returns `false` if no complete segment is
    /// available, or the connection does not use segments.
    fn open_segment(&mut self) -> Result<bool, FramingError> {
        match &mut self.segments {
            None => Ok(false),
            Some(segments) => segments.open(&self.codec, &mut self.inbound),
        }
    }

    /// Handles a framing error. The start of the next request is unknown, so the session reports
    /// the error and stops reading.
    fn end_reading(&mut self, error: &FramingError) {
        let is_damaged = matches!(error, FramingError::Checksum { .. } | FramingError::Segment(_));
        if is_damaged && self.entrance.step == Step::Admitted {
            let client = self.entrance.address();
            tracing::warn!(%client, %error, "damaged request: closing the client's connection");
        }
        if let Some((stream, reply)) = error.reply() {
            self.reply_to(stream).error(&reply);
        }
        self.is_reading = false;
    }

    /// If the input ends inside a frame or a segment, the client may send the rest only after an
    /// acknowledgement.
    fn acknowledge_partial_request(&self) {
        let is_within_segment = self.segments.as_ref().is_some_and(|it| it.waiting_bytes() > 0);
        if is_within_segment || self.codec.is_within_frame(&self.inbound) {
            self.entrance.arrival.input.request_ack();
        }
    }

    /// Reserves memory for a large, partly received request. If that fails, the request is refused
    /// and its remaining bytes are discarded.
    fn make_room_for_request(&mut self) {
        if self.inbound.len() > HEAVY_BYTES && !std::mem::replace(&mut self.is_announced, true) {
            self.load.announce_heavy();
            // This causes a yield.
            self.has_waiting = true;
        }
        let bytes = self.out.len() + self.inbound.len();
        if self.inbound.len() > LARGE_BYTES
            && !self.holding.resize(bytes)
            && let Some(stream) = self.codec.give_up(&mut self.inbound)
        {
            self.refuse(stream, &overloaded());
        }
    }

    /// Starts a request of `bytes`.
    fn take_request(&mut self, frame: Frame, bytes: usize, now: Instant) {
        if bytes > LARGE_BYTES {
            self.is_announced = false;
            // Its bytes no longer count as a buffer.
            self.count_memory();
        }
        let running = self.running.len();
        self.begin(frame, bytes, now);
        if self.running.len() > running {
            // The first step of its future belongs to this time slice.
            self.poll_running();
        }
    }
}

/// Returns the buffer into which the socket is read.
pub(super) fn receive_buffer<'a>(
    segments: &'a mut Option<Box<SegmentReader>>,
    inbound: &'a mut BytesMut,
) -> &'a mut BytesMut {
    segments.as_mut().map_or(inbound, |segments| segments.received())
}

/// Whether `frames` starts with a whole frame that has a body. A driver's heartbeat has none.
fn needs_slot(frames: &[u8]) -> bool {
    let Some((&[_, _, _, _, _, length @ ..], body)) = frames.split_first_chunk::<9>() else {
        return false;
    };
    (1..=body.len()).contains(&(u32::from_be_bytes(length) as usize))
}
