//! The bounded in-memory store for the traces of requests that this node coordinated.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::{Trace, TraceRecord, TraceRequest};

/// The value of [`TracedSession::duration_us`] while the request is in progress.
const UNDER_WAY: u64 = u64::MAX;

/// One traced request.
#[derive(Debug)]
pub struct TracedSession {
    /// The trace id, which is returned to the client.
    pub id: Uuid,
    /// The request's events.
    pub trace: Trace,
    coordinator: SocketAddr,
    started_us: i64,
    begun: Instant,
    duration_us: AtomicU64,
    asked: Mutex<Option<TraceRequest>>,
}

impl TracedSession {
    /// Records the client's request.
    pub fn note_asked(&self, asked: TraceRequest) {
        *self.asked.lock() = Some(asked);
    }

    /// Returns a snapshot for `system_traces`.
    pub fn show(&self) -> TraceRecord {
        let duration_us = self.duration_us.load(Ordering::Acquire);
        TraceRecord {
            id: self.id,
            coordinator: self.coordinator,
            started_us: self.started_us,
            duration_us: (duration_us != UNDER_WAY).then_some(duration_us),
            asked: self.asked.lock().clone(),
            events: self.trace.events(),
        }
    }

    fn bytes(&self) -> usize {
        let parameters = self.asked.lock().as_ref().map_or(0, |asked| {
            asked.parameters.iter().map(|(name, value)| name.len() + value.len()).sum()
        });
        size_of::<Self>() + parameters + self.trace.bytes()
    }
}

/// Serializes a trace for another node.
pub fn encode_trace(kept: &TraceRecord) -> Bytes {
    postcard::to_stdvec(kept).expect("serializing a trace does not fail").into()
}

/// Deserializes a trace from another node. Returns `None` if `body` is empty or malformed.
pub fn decode_trace(body: &[u8]) -> Option<TraceRecord> {
    postcard::from_bytes(body).ok()
}

/// The retention limits for traces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceLimits {
    /// The maximum number of traces.
    pub sessions_max: usize,
    /// The approximate maximum size of all traces.
    pub bytes_max: usize,
    /// The maximum age of a trace.
    pub age_max: Duration,
}

/// The most recent traces. Every access evicts the oldest traces until all limits are met.
#[derive(Debug)]
pub struct Traces {
    limits: TraceLimits,
    sessions: Mutex<VecDeque<Arc<TracedSession>>>,
}

impl Traces {
    /// Creates an empty store.
    pub fn new(limits: TraceLimits) -> Self {
        Self { limits, sessions: Mutex::default() }
    }

    /// Stores the trace of a request that has just started.
    pub fn begin(
        &self,
        id: Uuid,
        trace: Trace,
        coordinator: SocketAddr,
        started_us: i64,
        now: Instant,
    ) -> Arc<TracedSession> {
        let session = Arc::new(TracedSession {
            id,
            trace,
            coordinator,
            started_us,
            begun: now,
            duration_us: AtomicU64::new(UNDER_WAY),
            asked: Mutex::default(),
        });
        let mut sessions = self.sessions.lock();
        sessions.push_back(Arc::clone(&session));
        self.forget(&mut sessions, now);
        session
    }

    /// Records the request's duration when the client gets its response. Events from slower
    /// replicas can still be added afterwards.
    pub fn finish(&self, session: &TracedSession, now: Instant) {
        session.duration_us.store(session.trace.elapsed_us(), Ordering::Release);
        self.forget(&mut self.sessions.lock(), now);
    }

    /// Returns the trace with this id.
    pub fn find(&self, id: Uuid, now: Instant) -> Option<Arc<TracedSession>> {
        self.all(now).into_iter().find(|session| session.id == id)
    }

    /// Returns all traces, oldest first.
    pub fn all(&self, now: Instant) -> Vec<Arc<TracedSession>> {
        let mut sessions = self.sessions.lock();
        self.forget(&mut sessions, now);
        sessions.iter().cloned().collect()
    }

    /// Deletes all traces.
    pub fn clear(&self) {
        self.sessions.lock().clear();
    }

    fn forget(&self, sessions: &mut VecDeque<Arc<TracedSession>>, now: Instant) {
        let TraceLimits { sessions_max, bytes_max, age_max } = self.limits;
        let mut bytes: usize = sessions.iter().map(|session| session.bytes()).sum();
        while let Some(oldest) = sessions.front() {
            let is_old = now.saturating_duration_since(oldest.begun) > age_max;
            if !is_old && sessions.len() <= sessions_max && bytes <= bytes_max {
                return;
            }
            bytes -= oldest.bytes().min(bytes);
            sessions.pop_front();
        }
    }
}
