//! The CASPaxos acceptor: this store's vote on metadata changes.
//!
//! Requests run inside the commit loop and see all of its earlier writes. Votes are therefore
//! serialized without a lock, and a response is sent only after its fsync. Values stay encoded, so
//! that a large schema does not delay the row writes in the same loop.
//!
//! ```text
//! register: "acceptor" -> version (u8), AcceptorState as postcard
//!                         version 1 embeds a MetadataV1, version 2 the value's own encoding
//!           "chosen"   -> the newest chosen value (see metadata_cache)
//! ```

use bytes::Bytes;
use ring::StoreId;
use ring::register::{
    Acceptor, AcceptorState, Call, Generation, RegisterAnswer, RegisterRequest, RegisterValue,
    SeedList,
};
use schema::{ClusterMetadata, EncodedMetadata, MetadataV1};

use super::metadata_cache::CHOSEN;
use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Engine, EngineError, Family};

pub(super) const ACCEPTOR: &[u8] = b"acceptor";
const FORMAT: u8 = 2;

/// A request to this store's acceptor.
#[derive(Debug)]
pub struct Vote {
    /// The encoded request.
    pub request: Bytes,
    /// The seeds in this node's configuration.
    pub seeds: SeedList,
    /// Fault injection: vote under this store id instead of the store's own.
    pub voter: Option<StoreId>,
}

/// Why the acceptor does not respond.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum VoteError {
    #[error("malformed request to the register")]
    Malformed,
    /// The acceptor cannot read its earlier promises, so it must not vote.
    #[error("the state of the register cannot be read")]
    Unreadable,
    /// The store may have been rolled back and lost promises. No peer has confirmed it yet.
    #[error("no peer has confirmed yet that this store was not rolled back")]
    Unconfirmed,
}

impl Mutation for Vote {
    type Answer = Result<RegisterAnswer<EncodedMetadata>, VoteError>;

    fn size(&self) -> usize {
        self.request.len()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let request: RegisterRequest<EncodedMetadata> =
            postcard::from_bytes(&self.request).map_err(|_| VoteError::Malformed)?;
        let unreadable = |_| VoteError::Unreadable;
        let state = txn.get(Family::Register, ACCEPTOR).map_err(unreadable)?;
        let state = state.map_or(Some(AcceptorState::default()), |bytes| decode(&bytes));
        let known = txn.get(Family::Register, CHOSEN).map_err(unreadable)?;
        let known = known.map(EncodedMetadata::new).transpose();
        let known = known.map_err(|_| VoteError::Unreadable)?;
        let state = state.ok_or(VoteError::Unreadable)?;
        // With several acceptors, the rest of any majority can also confirm this store.
        let has_others = known.as_ref().is_some_and(|it| it.acceptors().now().as_slice().len() > 1);
        if has_others && !txn.is_confirmed() && rests_on_promises(&request, &state) {
            return Err(VoteError::Unconfirmed);
        }
        let voter = self.voter.unwrap_or_else(|| txn.store());
        let mut acceptor = Acceptor::new(voter, self.seeds, state, known);
        let reply = acceptor.on_request(&request);
        if reply.must_persist {
            txn.put(Family::Register, ACCEPTOR, encode(acceptor.state()));
        }
        Ok(reply.answer)
    }
}

/// Reads the generation of the last value that this store has accepted.
pub(super) struct AcceptedGeneration;

impl Mutation for AcceptedGeneration {
    type Answer = Option<Generation>;

    fn size(&self) -> usize {
        ACCEPTOR.len()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let state = decode(&txn.get(Family::Register, ACCEPTOR).ok()??)?;
        Some(state.accepted?.value.version().generation)
    }
}

/// Reads the encoding of the last value that this store has accepted.
pub(super) fn accepted_value(engine: &dyn Engine) -> Result<Option<Bytes>, EngineError> {
    let state = engine.get(Family::Register, ACCEPTOR)?.and_then(|bytes| decode(&bytes));
    Ok(state.and_then(|state| state.accepted).map(|vote| vote.value.bytes().clone()))
}

/// Returns whether the response relies on the acceptor remembering its earlier promises and
/// accepted values. A reform does not, because it starts a new generation. Neither does an accept
/// request whose promise the acceptor still has.
fn rests_on_promises<V>(request: &RegisterRequest<V>, state: &AcceptorState<V>) -> bool {
    match request {
        RegisterRequest::Prepare(prepare) => matches!(prepare.call, Call::Change { .. }),
        RegisterRequest::Accept(accept) => state.promised != Some(accept.ballot),
    }
}

pub(super) fn encode(state: &AcceptorState<EncodedMetadata>) -> Bytes {
    crate::peer::encode(&(FORMAT, state))
}

fn decode(bytes: &[u8]) -> Option<AcceptorState<EncodedMetadata>> {
    let (&format, state) = bytes.split_first()?;
    match format {
        FORMAT => postcard::from_bytes(state).ok(),
        1 => {
            let state: AcceptorState<MetadataV1> = postcard::from_bytes(state).ok()?;
            Some(state.map(|value| EncodedMetadata::from(&ClusterMetadata::from(value))))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
