//! Counters of failed internode requests and connections.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use super::codec::CodecError;

/// Counts row requests that got no response, and connections that failed.
///
/// Many of these requests affect no client, because other replicas have already met the consistency
/// level.
#[derive(Debug, Default)]
pub struct PeerCounters {
    /// Requests that were never sent: the peer was unreachable, the deadline had passed, or the
    /// queue was full.
    pub not_sent: AtomicU64,
    /// Requests whose connection broke while a caller was waiting for the response.
    pub lost: AtomicU64,
    /// Connections of any class that were closed because of corrupted bytes.
    pub corrupt: AtomicU64,
    /// Connections of any class that were closed because the peer stopped responding.
    pub silent: AtomicU64,
    /// The bytes of this node's votes and metadata fetches, in requests and their responses.
    pub metadata_bytes: AtomicU64,
}

impl PeerCounters {
    /// Counts and logs a connection that is being closed because of corrupted bytes.
    pub(super) fn note_corrupt(&self, peer: SocketAddr, error: &CodecError) {
        Self::count(&self.corrupt);
        tracing::warn!(%peer, %error, "corrupted message from a peer: closing the connection");
    }

    pub(super) fn count(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }
}
