//! How one request was carried out, step by step, where its client asks for that.
//!
//! ```text
//! front ── parse ── coord ── place ── ask ──────────────── heard ── merge ── answer
//!                                       \ another node's part /
//! ```
//!
//! A [`Trace`] goes with a request to every node that works on it. That of nearly all requests is
//! none: then no text is made, no clock is read and nothing is allocated. Each node takes the time
//! from the begin of its own part. What another node did comes with its answer, and is laid halfway
//! between question and answer on the time of the node that asked: clocks of two nodes are never
//! compared.
//!
//! Law: there is a bound on the events of a trace and on their bytes; what is beyond it is counted and
//! not kept. Callers: `front` begins traces and keeps them in [`Traces`], `coord` and `node` note what
//! they do, `peer` carries the parts.

mod kept;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

pub use kept::{TraceLimits, TracedSession, Traces, decode_kept, encode_kept};
pub use schema::traced::{Asked, Component, Event, Kept};

use crate::clock::Clock;

/// How many events one trace has at most.
pub const EVENTS_MAX: usize = 1_000;

/// How many bytes the texts of one trace have at most.
pub const EVENT_BYTES_MAX: usize = 128 << 10;

/// How long the text of one event is at most.
const ACTIVITY_BYTES_MAX: usize = 1 << 10;

/// The trace of one request, or none.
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
    /// How many events were not kept.
    beyond: u64,
}

/// What one node did of a request that another one traces, as it is sent.
#[derive(Debug, Serialize, Deserialize)]
struct Part {
    /// How long it took, in microseconds.
    took_us: u64,
    events: Vec<Event>,
}

impl Trace {
    /// A trace, or this node's part of one, that begins now.
    pub fn begin(clock: Arc<dyn Clock>, source: SocketAddr) -> Self {
        let begun = clock.now();
        Self(Some(Arc::new(Recording { clock, begun, source, log: Mutex::default() })))
    }

    /// Whether the request is traced.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Notes a step; its text is made only where the request is traced.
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
        recording.log().push(event);
    }

    /// How long the request has taken so far, in microseconds; nothing where it is not traced.
    pub fn elapsed_us(&self) -> u64 {
        self.0.as_ref().map_or(0, |recording| recording.elapsed_us())
    }

    /// What was noted so far, as it is sent to the node that asked for it; none where nobody did.
    pub fn part(&self) -> Option<Bytes> {
        let recording = self.0.as_ref()?;
        let events = recording.log().events.clone();
        let part = Part { took_us: recording.elapsed_us(), events };
        Some(postcard::to_stdvec(&part).expect("events in memory can be written").into())
    }

    /// Takes in what another node did for this request, which was asked at `asked_us`; what cannot be
    /// read is left out.
    pub fn absorb(&self, part: &[u8], asked_us: u64) {
        let Some(recording) = &self.0 else { return };
        let Ok(Part { took_us, events }) = postcard::from_bytes(part) else { return };
        let waited_us = recording.elapsed_us().saturating_sub(asked_us);
        let begun_us = asked_us.saturating_add(waited_us.saturating_sub(took_us) / 2);
        let mut log = recording.log();
        for event in events {
            log.push(Event {
                at_us: begun_us.saturating_add(event.at_us),
                activity: shortened(event.activity),
                ..event
            });
        }
    }

    /// The events so far, in the order of their times.
    pub fn events(&self) -> Vec<Event> {
        let Some(recording) = &self.0 else { return Vec::new() };
        let log = recording.log();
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

    /// About how many bytes it takes.
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |recording| recording.log().bytes)
    }
}

impl Recording {
    fn elapsed_us(&self) -> u64 {
        let elapsed = self.clock.now().saturating_duration_since(self.begun);
        u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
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

/// A text, or its begin where it is longer than an event may be.
fn shortened(mut text: String) -> String {
    if text.len() > ACTIVITY_BYTES_MAX {
        let end = text.floor_char_boundary(ACTIVITY_BYTES_MAX);
        text.truncate(end);
        text.push('…');
    }
    text
}
