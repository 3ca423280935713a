//! Request tracing: records the steps of a request when its client asks for a trace.
//!
//! ```text
//! front ── parse ── coord ── plan replicas ── send ──────────── receive ── merge ── respond
//!                                                  \ peer's part /
//! ```
//!
//! A [`Trace`] accompanies a request to every node that works on it. For an untraced request it is
//! empty, and formats no text, reads no clock and allocates nothing.
//!
//! Each node measures time from the start of its own part. A peer returns its events with its
//! response. The requesting node centers them between sending the request and receiving the
//! response, so the clocks of two nodes are never compared.
//!
//! Invariant: the number and total size of a trace's events are bounded. Further events are counted
//! and dropped.
//!
//! `front` starts traces and stores them in [`Traces`]. `coord` and `node` add events, and `peer`
//! transports the parts.

mod kept;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

pub use kept::{TraceLimits, TracedSession, Traces, decode_trace, encode_trace};
pub use schema::traced::{Component, Event, TraceRecord, TraceRequest};

use crate::clock::Clock;
use crate::durations::micros;

/// The maximum number of events in one trace.
pub const EVENTS_MAX: usize = 1_000;

/// The maximum total size of the events in one trace.
pub const EVENT_BYTES_MAX: usize = 128 << 10;

/// The maximum length of one event's text.
const ACTIVITY_BYTES_MAX: usize = 1 << 10;

/// The trace of one request. Empty if the request is not traced.
#[derive(Debug, Clone, Default)]
pub struct Trace(Option<Arc<Recording>>);

#[derive(Debug)]
struct Recording {
    clock: Arc<dyn Clock>,
    begun: Instant,
    source: SocketAddr,
    log: Mutex<Log>,
}

#[derive(Debug, Default)]
struct Log {
    events: Vec<Event>,
    bytes: usize,
    /// The number of dropped events.
    beyond: u64,
}

/// The wire form of the events that a peer recorded for a traced request.
#[derive(Debug, Serialize, Deserialize)]
struct Part {
    /// The duration of the peer's part, in microseconds.
    took_us: u64,
    events: Vec<Event>,
}

impl Trace {
    /// Starts a trace, or this node's part of one.
    pub fn begin(clock: Arc<dyn Clock>, source: SocketAddr) -> Self {
        let begun = clock.now();
        Self(Some(Arc::new(Recording { clock, begun, source, log: Mutex::default() })))
    }

    /// Whether the request is traced.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Records an event. `activity` is called only if the request is traced.
    pub fn note(&self, component: Component, activity: impl FnOnce() -> String) {
        let Some(recording) = &self.0 else { return };
        let at_us = recording.elapsed_us();
        let event = Event {
            at_us,
            source: recording.source,
            source_elapsed_us: at_us,
            component,
            activity: shortened(activity()),
        };
        recording.log.lock().push(event);
    }

    /// Returns the microseconds since the trace started, or 0 if the request is not traced.
    pub fn elapsed_us(&self) -> u64 {
        self.0.as_ref().map_or(0, |recording| recording.elapsed_us())
    }

    /// Serializes the events so far for the requesting node. Returns `None` if the request is not
    /// traced.
    pub fn part(&self) -> Option<Bytes> {
        let recording = self.0.as_ref()?;
        let events = recording.log.lock().events.clone();
        let part = Part { took_us: recording.elapsed_us(), events };
        Some(postcard::to_stdvec(&part).expect("serializing events does not fail").into())
    }

    /// Merges the events of a peer that was sent a request at `asked_us`. A malformed part is
    /// ignored.
    pub fn absorb(&self, part: &[u8], asked_us: u64) {
        let Some(recording) = &self.0 else { return };
        let Ok(Part { took_us, events }) = postcard::from_bytes(part) else { return };
        let waited_us = recording.elapsed_us().saturating_sub(asked_us);
        let begun_us = asked_us.saturating_add(waited_us.saturating_sub(took_us) / 2);
        let mut log = recording.log.lock();
        for event in events {
            log.push(Event {
                at_us: begun_us.saturating_add(event.at_us),
                activity: shortened(event.activity),
                ..event
            });
        }
    }

    /// Returns the events so far, sorted by time.
    pub fn events(&self) -> Vec<Event> {
        let Some(recording) = &self.0 else { return Vec::new() };
        let log = recording.log.lock();
        let mut events = log.events.clone();
        if log.beyond > 0 {
            let at_us = events.iter().map(|event| event.at_us).max().unwrap_or_default();
            let activity = format!("{} further events were not kept", log.beyond);
            let (source, component) = (recording.source, Component::Coord);
            events.push(Event { at_us, source, source_elapsed_us: at_us, component, activity });
        }
        drop(log);
        events.sort_by_key(|event| event.at_us);
        events
    }

    /// Returns the approximate memory use in bytes.
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |recording| recording.log.lock().bytes)
    }
}

impl Recording {
    fn elapsed_us(&self) -> u64 {
        let elapsed = self.clock.now().saturating_duration_since(self.begun);
        micros(elapsed)
    }
}

impl Log {
    fn push(&mut self, event: Event) {
        let bytes = size_of::<Event>() + event.activity.len();
        if self.events.len() >= EVENTS_MAX || self.bytes + bytes > EVENT_BYTES_MAX {
            self.beyond += 1;
            return;
        }
        self.bytes += bytes;
        self.events.push(event);
    }
}

/// Truncates a text that is too long for an event.
fn shortened(mut text: String) -> String {
    if text.len() > ACTIVITY_BYTES_MAX {
        let end = text.floor_char_boundary(ACTIVITY_BYTES_MAX);
        text.truncate(end);
        text.push('…');
    }
    text
}
