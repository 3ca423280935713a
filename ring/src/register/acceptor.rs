//! The CASPaxos acceptor, which records one store's promised ballot and accepted value.
//!
//! Invariants, per store id:
//!
//! * The acceptor never accepts a ballot lower than the one it promised.
//! * It refuses requests that do not name its store.
//! * It refuses requests for an older acceptor set once it knows a newer set.
//! * A response other than a refusal is sent only after its [`AcceptorState`] is on disk.
//!
//! Wiping or restoring a data directory violates none of these, because the store gets a new id.
//!
//! Source: arXiv:1802.07000 §2.2, the acceptor's steps. The module is pure (no I/O, no clock), and
//! the server passes it one request at a time.

use serde::{Deserialize, Serialize};

use super::flaw::{Flaw, is_planted};
use super::{
    Accept, Ballot, Call, Prepare, Refusal, RegisterAnswer, RegisterRequest, RegisterValue,
    SeedList, Stores, Verdict, Version, Vote,
};
use crate::StoreId;

/// The maximum number of store sets with which an acceptor may promise to form a cluster.
const FORMING_MAX: usize = 16;

/// The durable state of an acceptor, which must survive a restart.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct AcceptorState<V> {
    /// The highest ballot promised.
    pub promised: Option<Ballot>,
    /// The last value accepted. It need not be chosen.
    pub accepted: Option<Vote<V>>,
    /// The store sets with which this store promised to form a cluster. Cleared on the first
    /// accept.
    pub forming: Vec<Stores>,
}

impl<V> AcceptorState<V> {
    /// Converts the accepted value with `form` and keeps the rest of the state.
    pub fn map<W>(self, form: impl FnOnce(V) -> W) -> AcceptorState<W> {
        let Self { promised, accepted, forming } = self;
        let accepted = accepted.map(|Vote { ballot, value }| Vote { ballot, value: form(value) });
        AcceptorState { promised, accepted, forming }
    }
}

impl<V> Default for AcceptorState<V> {
    fn default() -> Self {
        Self { promised: None, accepted: None, forming: Vec::new() }
    }
}

/// A response, and whether the state must be persisted before it is sent.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct RegisterReply<V> {
    /// The response to send.
    pub answer: RegisterAnswer<V>,
    /// Whether [`Acceptor::state`] must be on disk before the response is sent.
    pub must_persist: bool,
}

/// The acceptor role of one store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Acceptor<V> {
    store: StoreId,
    seeds: SeedList,
    state: AcceptorState<V>,
    known: Option<V>,
}

impl<V: RegisterValue> Acceptor<V> {
    /// Restores the acceptor of `store` from its durable `state` and the cached value `known`.
    pub fn new(store: StoreId, seeds: SeedList, state: AcceptorState<V>, known: Option<V>) -> Self {
        Self { store, seeds, state, known }
    }

    /// The state that must be on disk before a response is sent.
    pub fn state(&self) -> &AcceptorState<V> {
        &self.state
    }

    /// Records a chosen value, unless the known value is at least as new.
    pub fn learn(&mut self, value: &V) {
        if self.known.as_ref().is_none_or(|known| known.version() < value.version()) {
            self.known = Some(value.clone());
        }
    }

    /// Promises, accepts or refuses.
    pub fn on_request(&mut self, request: &RegisterRequest<V>) -> RegisterReply<V> {
        let refusal = match request {
            RegisterRequest::Prepare(prepare) => self.objection_to_call(prepare),
            RegisterRequest::Accept(accept) => self.objection_to_value(accept),
        };
        let refusal = refusal.or_else(|| self.objection_to_ballot(request));
        let verdict = match (refusal, request) {
            (Some(refusal), _) => Verdict::Refused(refusal),
            (None, RegisterRequest::Prepare(prepare)) => self.promise(prepare),
            (None, RegisterRequest::Accept(accept)) => self.accept(accept),
        };
        RegisterReply {
            must_persist: !matches!(verdict, Verdict::Refused(_)),
            answer: RegisterAnswer { from: self.store, ballot: request.ballot(), verdict },
        }
    }

    fn promise(&mut self, prepare: &Prepare) -> Verdict<V> {
        self.state.promised = Some(prepare.ballot);
        if let Call::Form { stores, .. } = &prepare.call
            && self.state.accepted.is_none()
            && !self.state.forming.contains(stores)
        {
            self.state.forming.push(stores.clone());
        }
        Verdict::Promise { accepted: self.state.accepted.clone() }
    }

    fn accept(&mut self, accept: &Accept<V>) -> Verdict<V> {
        let Accept { ballot, value } = accept.clone();
        self.state.promised = Some(ballot);
        self.state.accepted = Some(Vote { ballot, value });
        self.state.forming.clear();
        Verdict::Accepted
    }

    fn objection_to_ballot(&self, request: &RegisterRequest<V>) -> Option<Refusal<V>> {
        let promised = self.state.promised.filter(|promised| *promised > request.ballot())?;
        let is_accept = matches!(request, RegisterRequest::Accept(_));
        if is_accept && is_planted(Flaw::BreaksPromise) {
            return None;
        }
        Some(Refusal::Promised { ballot: promised })
    }

    fn objection_to_call(&self, prepare: &Prepare) -> Option<Refusal<V>> {
        if !prepare.call.stores().contains(self.store) {
            return Some(Refusal::NotNamed);
        }
        match &prepare.call {
            Call::Form { seeds, stores } => self.objection_to_forming(seeds, stores),
            Call::Change { known, .. } => self.objection_to_stale(*known),
            Call::Reform { known, .. } => self.objection_to_reform(*known, prepare.ballot),
        }
    }

    fn objection_to_value(&self, accept: &Accept<V>) -> Option<Refusal<V>> {
        if !accept.value.acceptors().name(self.store) {
            return Some(Refusal::NotNamed);
        }
        self.objection_to_stale(Some(accept.value.version()))
    }

    /// Refuses a proposer that knows only an older acceptor set, and sends it the newer value.
    fn objection_to_stale(&self, theirs: Option<Version>) -> Option<Refusal<V>> {
        let has_newer_acceptors = |known: &&V| Some(known.acceptors().since()) > theirs;
        let known = self.known.as_ref().filter(has_newer_acceptors)?;
        Some(Refusal::Behind { value: known.clone() })
    }

    /// Allows formation only if no chosen value is known, the seed lists match, and the stores
    /// share a majority with every earlier attempt. Without the last check, stores that have since
    /// been lost might already have formed a cluster.
    fn objection_to_forming(&self, seeds: &SeedList, stores: &Stores) -> Option<Refusal<V>> {
        if let Some(value) = self.known.clone() {
            return Some(Refusal::Behind { value });
        }
        if *seeds != self.seeds || seeds.as_slice().len() != stores.as_slice().len() {
            return Some(Refusal::OtherSeeds { seeds: self.seeds.clone() });
        }
        if is_planted(Flaw::ForgetsFormation) {
            return None;
        }
        let forming = &self.state.forming;
        let is_full = forming.len() >= FORMING_MAX && !forming.contains(stores);
        let other = forming.iter().find(|others| is_full || !others.share_majority_with(stores))?;
        Some(Refusal::OtherStores { stores: other.clone() })
    }

    /// Allows a reform only if it starts from the newest value and no other reform was accepted.
    fn objection_to_reform(&self, theirs: Version, ballot: Ballot) -> Option<Refusal<V>> {
        if let Some(known) = self.known.as_ref().filter(|known| known.version() > theirs) {
            return Some(Refusal::Behind { value: known.clone() });
        }
        let generation = self.state.accepted.as_ref()?.value.version().generation;
        let is_other =
            generation > theirs.generation && generation.reform != ballot.generation.reform;
        is_other.then_some(Refusal::Reformed { generation })
    }
}
