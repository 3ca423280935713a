//! Counters of failed internode requests and connections.

use std::net::SocketAddr;

use super::codec::CodecError;
use crate::counter::Counter;

/// Counts row requests that got no response, and connections that failed.
///
/// Many of these requests affect no client, because other replicas have already met the consistency
/// level.
#[derive(Debug, Default)]
pub struct PeerCounters {
    /// Requests that were never sent: the peer was unreachable, the deadline had passed, or the
    /// queue was full.
    pub not_sent: Counter,
    /// Requests whose connection broke while a caller was waiting for the response.
    pub lost: Counter,
    /// Connections of any class that were closed because of corrupted bytes.
    pub corrupt: Counter,
    /// Connections of any class that were closed because the peer stopped responding.
    pub silent: Counter,
    /// The bytes of this node's votes and metadata fetches, in requests and their responses.
    pub metadata_bytes: Counter,
}

impl PeerCounters {
    /// Counts and logs a connection that is being closed because of corrupted bytes.
    pub(super) fn note_corrupt(&self, peer: SocketAddr, error: &CodecError) {
        self.corrupt.increment();
        tracing::warn!(%peer, %error, "corrupted message from a peer: closing the connection");
    }
}
