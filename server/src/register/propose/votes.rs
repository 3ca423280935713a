//! Delivers a proposer's requests to the acceptors, including this store's own.

use std::net::SocketAddr;

use bytes::Bytes;
use ring::StoreId;
use ring::register::{Refusal, RegisterAnswer, RegisterRequest, Verdict};
use schema::{ClusterMetadata, EncodedMetadata};
use tokio::time::Instant;

use super::Proposals;
use crate::peer::{Body, CallError, Target, encode};
use crate::register::acceptor::{Vote, VoteError};
use crate::register::delta::MetadataRequest;
use crate::store::commit::CommitError;

impl Proposals {
    /// Passes an encoded request to this store's own acceptor, and returns its encoded response.
    pub async fn vote(&self, request: Bytes) -> Option<Bytes> {
        if let Ok(RegisterRequest::<EncodedMetadata>::Accept(accept)) =
            postcard::from_bytes(&request)
        {
            // The next proposal may use this value as its base before this node has learned it.
            self.metadata_cache.deltas().note_proposed(&accept.value);
        }
        let vote = Vote { request, seeds: self.seeds.clone(), voter: self.voter };
        match self.commits.commit(vote).await {
            Ok(Ok(answer)) => Some(encode(&answer)),
            Ok(Err(error @ VoteError::Unconfirmed)) => {
                tracing::debug!(%error, "cannot vote on cluster metadata yet");
                None
            }
            Ok(Err(error)) => {
                tracing::error!(%error, "this node cannot vote on cluster metadata");
                None
            }
            Err(error @ CommitError::Stopped) => {
                tracing::debug!(%error, "no vote on cluster metadata: this node is stopping");
                None
            }
            Err(error) => {
                tracing::warn!(%error, "a vote on cluster metadata failed");
                None
            }
        }
    }

    /// Sends a request to one acceptor. Returns `None` if there is no valid response, which the
    /// proposer handles by its timeout.
    pub(super) async fn ask(
        &self,
        to: StoreId,
        address: Option<SocketAddr>,
        request: RegisterRequest<ClusterMetadata>,
        deadline: Instant,
    ) -> Option<RegisterAnswer<ClusterMetadata>> {
        let request = encode(&request);
        if to == self.commits.store_identity().store {
            let answer = self.vote(request).await.filter(|answer| self.is_usable(answer))?;
            return postcard::from_bytes(&answer).ok();
        }
        let deltas = self.metadata_cache.deltas();
        for target in self.targets_of(to, address) {
            match deltas.call(target, MetadataRequest::Vote, request.clone(), deadline).await {
                Ok(answer) => return self.admitted(&answer?, target.address).await,
                // The node may have changed its address, so try the next one.
                Err(CallError::NotSent { .. }) => {}
                Err(CallError::Lost) => return None,
            }
        }
        None
    }

    /// Decodes a peer's response. It is ignored if it brings a value that this node must not adopt.
    async fn admitted(
        &self,
        answer: &[u8],
        from: SocketAddr,
    ) -> Option<RegisterAnswer<ClusterMetadata>> {
        let answer: RegisterAnswer<ClusterMetadata> = postcard::from_bytes(answer).ok()?;
        if let Verdict::Refused(Refusal::Behind { value }) = &answer.verdict
            && !Box::pin(self.metadata_cache.admits(value, from)).await
        {
            return None;
        }
        Some(answer)
    }

    /// Returns whether the proposer can build on a response of its own acceptor.
    ///
    /// That acceptor may have stored a value that is too large to send, so that no ballot could
    /// get it chosen. Ignoring a response is always safe. The other acceptors then form the
    /// majority, and their value replaces the large one.
    fn is_usable(&self, answer: &Bytes) -> bool {
        let snapshot = self.cluster.snapshot();
        snapshot.is_some_and(|it| it.value.acceptors.now().as_slice().len() == 1)
            || self.peers.pool.can_send(&Body::from_iter([answer.clone()]))
    }

    /// Returns the addresses at which a store may be reached, most likely first.
    fn targets_of(&self, store: StoreId, address: Option<SocketAddr>) -> Vec<Target> {
        if let Some(address) = address {
            return vec![Target { address, host: None }];
        }
        let snapshot = self.cluster.snapshot();
        let members = snapshot.iter().flat_map(|snapshot| &snapshot.value.members);
        if let Some(member) = members.into_iter().find(|member| member.store == store) {
            let (host, addresses) = (Some(member.host), self.cluster.addresses_of(member));
            return addresses.map(|address| Target { address, host }).collect();
        }
        let met = self.cluster.store_address(store).into_iter();
        met.map(|address| Target { address, host: None }).collect()
    }
}
