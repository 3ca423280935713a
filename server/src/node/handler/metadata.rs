//! Serves metadata fetches and votes, whole or compressed against a base value.

use bytes::Bytes;
use ring::HostId;
use ring::register::{Call, Prepare, RegisterRequest};
use schema::EncodedMetadata;

use super::{Outcome, PeerHandler};
use crate::peer::{Body, PeerAnswer, Refusal};
use crate::register::DeltaBase;

impl PeerHandler {
    /// Returns this node's metadata, or an empty body if it has none.
    pub(super) fn metadata(&self, base: Option<[u8; 16]>) -> Outcome {
        let value = self.metadata_cache.deltas().installed().map(DeltaBase::into_value);
        let base = self.delta_base(base)?;
        Ok(respond(PeerAnswer::Metadata, value.unwrap_or_default(), base.as_ref()))
    }

    /// Passes a request to this store's acceptor.
    pub(super) async fn vote(
        &self,
        from: HostId,
        request: Bytes,
        base: Option<[u8; 16]>,
    ) -> Outcome {
        let base = self.delta_base(base)?;
        let request = match &base {
            Some(base) => base.expand(&request).ok_or(Refusal::Damaged)?,
            None => request,
        };
        // This node has lost its metadata, and must not help other seeds to form a second cluster.
        if self.cluster.snapshot().is_none() && self.peer_mark.is_set() {
            return Err(Refusal::NotReady);
        }
        // A promise to the reform of a removed node would block the working acceptors for good.
        let is_member = self.cluster.snapshot().is_some_and(|it| it.member(from).is_some());
        if !is_member && begins_reform(&request) && self.cluster.has_live_majority() {
            return Err(Refusal::NotReady);
        }
        let answer = self.proposals.vote(request).await.ok_or(Refusal::StoreFailed)?;
        Ok(respond(PeerAnswer::Register, answer, base.as_ref()))
    }

    fn delta_base(&self, digest: Option<[u8; 16]>) -> Result<Option<DeltaBase>, Refusal> {
        let find = |digest| self.metadata_cache.deltas().find(digest).ok_or(Refusal::NotReady);
        digest.map(find).transpose()
    }
}

fn begins_reform(request: &[u8]) -> bool {
    let request = postcard::from_bytes::<RegisterRequest<EncodedMetadata>>(request);
    matches!(request, Ok(RegisterRequest::Prepare(Prepare { call: Call::Reform { .. }, .. })))
}

fn respond(answer: PeerAnswer, body: Bytes, base: Option<&DeltaBase>) -> (PeerAnswer, Body) {
    match base.and_then(|base| base.compress(&body)) {
        Some(delta) => (PeerAnswer::Delta, Body::from_iter([delta])),
        None => (answer, Body::from_iter([body])),
    }
}
