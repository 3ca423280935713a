//! Typed internode calls. The reads and writes of clients use the [`Pool`] directly.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring::HostId;
use schema::Snapshot;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::{Body, CallError, Class, PeerAnswer, PeerReply, PeerRequest, Pool, Refusal, Target};
use crate::clock::Clock;
use crate::cluster::Cluster;

/// An encoded request whose response is an `R`. It can be sent to any number of peers.
#[derive(Debug)]
pub struct Call<R> {
    class: Class,
    epoch: Option<u64>,
    request: PeerRequest,
    body: Bytes,
    answer: PeerAnswer,
    decode: fn(Bytes) -> Option<R>,
}

/// Why a call has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum CallFailure {
    #[error("the node is down")]
    Down,
    #[error(transparent)]
    NoResponse(#[from] CallError),
    #[error(transparent)]
    Refused(Refusal),
    #[error("unexpected or malformed response")]
    BadResponse,
}

/// Sends calls to other nodes.
#[derive(Debug, Clone)]
pub struct Peers {
    /// The members, their liveness and the metadata epoch.
    pub cluster: Arc<Cluster>,
    /// The connections.
    pub pool: Arc<Pool>,
    /// The clock for deadlines.
    pub clock: Arc<dyn Clock>,
}

impl<R> Call<R> {
    /// A call of [`Class::Upkeep`] that succeeds with `answer` and a body which `decode` accepts.
    pub fn new(
        request: PeerRequest,
        body: Bytes,
        answer: PeerAnswer,
        decode: fn(Bytes) -> Option<R>,
    ) -> Self {
        Self { class: Class::Upkeep, epoch: None, request, body, answer, decode }
    }

    /// Selects another connection.
    #[must_use]
    pub fn on(self, class: Class) -> Self {
        Self { class, ..self }
    }

    /// Replaces this node's metadata epoch. With 0, the peer does not fetch metadata first.
    #[must_use]
    pub fn at_epoch(self, epoch: u64) -> Self {
        Self { epoch: Some(epoch), ..self }
    }

    /// Decodes the reply to this call.
    pub fn response(&self, reply: PeerReply) -> Result<R, CallFailure> {
        match reply.answer {
            PeerAnswer::Refused(refusal) => Err(CallFailure::Refused(refusal)),
            answer if answer != self.answer => Err(CallFailure::BadResponse),
            _ => (self.decode)(reply.body).ok_or(CallFailure::BadResponse),
        }
    }
}

impl<R: DeserializeOwned> Call<R> {
    /// A call with postcard bodies in both directions. `()` is an empty body.
    pub fn postcard(request: PeerRequest, body: &impl Serialize, answer: PeerAnswer) -> Self {
        Self::new(request, encode(body), answer, |body| decode(&body).ok())
    }
}

impl Call<()> {
    /// A change that the peer acknowledges with [`PeerAnswer::Applied`].
    pub fn applied(request: PeerRequest, body: Bytes) -> Self {
        Self::new(request, body, PeerAnswer::Applied, |_| Some(()))
    }
}

impl Call<Bytes> {
    /// A ping of [`Class::Control`]. The response is the peer's shared time, or empty.
    pub fn ping() -> Self {
        Self::new(PeerRequest::Ping, Bytes::new(), PeerAnswer::Pong, Some).on(Class::Control)
    }
}

impl Peers {
    /// Calls a node, even if it is marked down.
    pub async fn call<R>(
        &self,
        to: impl Into<Target>,
        call: &Call<R>,
        timeout: Duration,
    ) -> Result<R, CallFailure> {
        call.response(self.send(to, call, self.clock.now() + timeout).await?)
    }

    /// Calls a live member of `snapshot`.
    pub async fn call_live<R>(
        &self,
        snapshot: &Snapshot,
        host: HostId,
        call: &Call<R>,
        timeout: Duration,
    ) -> Result<R, CallFailure> {
        let member = snapshot.member(host).ok_or(CallFailure::Down)?;
        if !self.cluster.alive().contains(&host) {
            return Err(CallFailure::Down);
        }
        self.call(member, call, timeout).await
    }

    /// Like [`Self::call`], but returns the whole reply, with the peer's identity and epoch.
    pub async fn send<R>(
        &self,
        to: impl Into<Target>,
        call: &Call<R>,
        deadline: Instant,
    ) -> Result<PeerReply, CallError> {
        let epoch = call.epoch.unwrap_or_else(|| self.cluster.epoch());
        let body = Body::from_iter([call.body.clone()]);
        self.pool.call(to.into(), call.class, epoch, call.request.clone(), body, deadline).await
    }
}

/// Encodes a postcard body.
pub fn encode(value: &impl Serialize) -> Bytes {
    postcard::to_stdvec(value).expect("serializing to memory cannot fail").into()
}

/// Decodes a postcard body.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    postcard::from_bytes(body).map_err(|_| Refusal::Damaged)
}
