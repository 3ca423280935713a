//! The kinds of proposal, and for each kind its quorums and the values that it may propose.
//!
//! ```text
//!            prepare quorum                       accept quorum
//! change     a majority of the known acceptors    a majority of the value's acceptors
//! read       a majority of the known acceptors    a majority of the value's acceptors
//! form       every seed                           a majority of the value's acceptors
//! reform     every new acceptor                   a majority of the value's acceptors
//! ```
//!
//! **Acceptors that are not known to be chosen.** An accepted value may list an acceptor set that
//! differs from the set in the proposer's newest chosen value. Both phases then need a majority of
//! that set *and* of its predecessor (§2.3). In addition, a set is replaced only when it is known
//! to be chosen. So the predecessor of every set was chosen at some point, and every newer set was
//! installed with a quorum of its predecessor. A lagging proposer therefore cannot miss a newer
//! set: its own majority has seen either that set or the next one in the chain that leads to it.
//!
//! **Formation.** All seeds must promise the ballot. A later formation contacts at least a majority
//! of the same stores. Those stores either refuse the earlier ballot from then on, or report its
//! value, which the later proposer then completes. One store never promises two store sets that
//! share no majority. Two clusters can therefore form only if every store that took part in the
//! first formation is lost.
//!
//! **Reform.** All new acceptors must promise a ballot of the new generation, after which they
//! refuse the old generation. The base value is the newest of the cached value and their accepted
//! values.

use super::electorate::JointQuorum;
use super::flaw::{Flaw, is_planted};
use super::{
    Acceptors, BadChange, Call, ChangeId, Generation, ProposeError, RegisterValue, SeedList,
    Stores, Version,
};
use crate::StoreId;

/// The kind of a proposal.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Goal {
    /// Read the current value by proposing the identity change.
    Read,
    /// Apply one change.
    Change(ChangeId),
    /// Create the first value.
    Form { seeds: SeedList, stores: Stores },
    /// Force a new generation.
    Reform { generation: Generation, stores: Stores },
}

/// What a proposer does with the newest value that the prepare quorum reported.
pub(super) enum Plan<V> {
    /// Propose the value unchanged.
    Keep(V),
    /// Apply the change to the value.
    Change { base: Option<V>, acceptors: Option<Acceptors> },
    /// Fail the proposal.
    Fail(ProposeError),
}

impl Goal {
    /// The generation of the next ballot.
    pub(super) fn generation<V: RegisterValue>(&self, known: Option<&V>) -> Generation {
        match self {
            Self::Reform { generation, .. } => *generation,
            _ => known.map_or(Generation::FIRST, |known| known.version().generation),
        }
    }

    /// Returns the prepare quorum, given the newest value reported so far.
    pub(super) fn readers<V: RegisterValue>(
        &self,
        known: Option<&V>,
        found: Option<&V>,
    ) -> JointQuorum {
        let readers = match (self, known) {
            (Self::Form { stores, .. }, _) if is_planted(Flaw::FormsWithoutAll) => {
                JointQuorum::majority(stores)
            }
            (Self::Form { stores, .. } | Self::Reform { stores, .. }, _) => {
                JointQuorum::every(stores)
            }
            (Self::Change(_) | Self::Read, known) => {
                let known = known.expect("only formation starts without a chosen value");
                JointQuorum::majority(known.acceptors().now())
            }
        };
        match found.map(RegisterValue::acceptors) {
            Some(found) if self.is_settled(known, found) => readers,
            Some(_) if is_planted(Flaw::NewerAcceptorsIgnored) => readers,
            Some(found) => with_voters(readers, found),
            None => readers,
        }
    }

    /// Returns the accept quorum for `value`.
    pub(super) fn voters<V: RegisterValue>(&self, known: Option<&V>, value: &V) -> JointQuorum {
        let acceptors = value.acceptors();
        let now = JointQuorum::majority(acceptors.now());
        match acceptors.before() {
            Some(_) if is_planted(Flaw::NewMajorityAlone) => now,
            Some(before) if !self.is_settled(known, acceptors) => now.and_majority(before),
            _ => now,
        }
    }

    /// Returns the [`Call`] for the prepare request to `store`, a member of `readers`.
    pub(super) fn call<V: RegisterValue>(
        &self,
        store: StoreId,
        readers: &JointQuorum,
        known: Option<&V>,
    ) -> Call {
        let version = known.map(RegisterValue::version);
        match (self, version) {
            (Self::Form { seeds, stores }, _) if stores.contains(store) => {
                Call::Form { seeds: seeds.clone(), stores: stores.clone() }
            }
            (Self::Reform { stores, .. }, Some(known)) if stores.contains(store) => {
                Call::Reform { known, stores: stores.clone() }
            }
            _ => {
                let stores =
                    readers.set_of(store).expect("only quorum members are contacted").clone();
                Call::Change { known: version, stores }
            }
        }
    }

    /// Decides what to propose, given the newest value `found` by the prepare quorum.
    pub(super) fn plan<V: RegisterValue>(&self, known: Option<&V>, found: Option<V>) -> Plan<V> {
        match self {
            Self::Form { stores, .. } => match found {
                Some(found) => Plan::Keep(found),
                None => {
                    Plan::Change { base: None, acceptors: Some(Acceptors::formed(stores.clone())) }
                }
            },
            Self::Reform { generation, stores } => plan_reform(*generation, stores, known, found),
            Self::Read | Self::Change(_) => {
                let known = known.map(RegisterValue::version);
                match found.filter(|found| Some(found.version()) >= known) {
                    Some(found) => self.plan_change(found),
                    None => Plan::Fail(ProposeError::StateLost),
                }
            }
        }
    }

    fn plan_change<V: RegisterValue>(&self, found: V) -> Plan<V> {
        match self {
            Self::Change(change) if is_planted(Flaw::AppliesTwice) || !found.remembers(*change) => {
                Plan::Change { base: Some(found), acceptors: None }
            }
            _ => Plan::Keep(found),
        }
    }

    /// Checks that `next` is a valid successor of `base`.
    pub(super) fn check<V: RegisterValue>(
        &self,
        base: Option<&V>,
        next: &V,
    ) -> Result<(), BadChange> {
        let expected = match self {
            Self::Reform { .. } => epoch_of_reform(base),
            _ => epoch_after(base),
        };
        if next.epoch() != expected {
            return Err(BadChange::Epoch { expected, found: next.epoch() });
        }
        let found = next.acceptors();
        let are_sound = match self {
            Self::Form { stores, .. } => *found == Acceptors::formed(stores.clone()),
            Self::Reform { generation, stores } => {
                *found == reformed(*generation, stores, expected)
            }
            Self::Read | Self::Change(_) => base.is_some_and(|base| {
                let base = base.acceptors();
                found == base || found.follows(base, next.version())
            }),
        };
        if !are_sound {
            return Err(BadChange::Acceptors { found: found.clone() });
        }
        match self {
            Self::Change(change) if !next.remembers(*change) => {
                Err(BadChange::Forgotten { change: *change })
            }
            _ => Ok(()),
        }
    }

    /// Whether `next` may directly follow `base`. An acceptor set is replaced only when it is known
    /// to be chosen.
    pub(super) fn may_follow<V: RegisterValue>(
        &self,
        known: Option<&V>,
        base: Option<&V>,
        next: &V,
    ) -> bool {
        match (self, base.map(RegisterValue::acceptors)) {
            (Self::Change(_), Some(base)) => {
                next.acceptors() == base
                    || self.is_settled(known, base)
                    || is_planted(Flaw::ReplacesUnsettled)
            }
            _ => true,
        }
    }

    /// Whether a chosen value known to the proposer has these acceptors.
    fn is_settled<V: RegisterValue>(&self, known: Option<&V>, acceptors: &Acceptors) -> bool {
        // A reform is about to replace any acceptors that it finds from older generations.
        let is_overruled = match self {
            Self::Reform { generation, .. } => acceptors.since().generation < *generation,
            _ => false,
        };
        is_overruled || known.is_some_and(|known| known.acceptors() == acceptors)
    }
}

fn with_voters(readers: JointQuorum, found: &Acceptors) -> JointQuorum {
    let readers = readers.and_majority(found.now());
    match found.before() {
        Some(before) => readers.and_majority(before),
        None => readers,
    }
}

fn plan_reform<V: RegisterValue>(
    generation: Generation,
    stores: &Stores,
    known: Option<&V>,
    found: Option<V>,
) -> Plan<V> {
    let held = found.as_ref().map(|found| found.version().generation);
    let older = known.map(|known| known.version().generation);
    match held {
        Some(held) if Some(held) > older && held.reform != generation.reform => {
            return Plan::Fail(ProposeError::AlreadyReformed { generation: held });
        }
        _ => {}
    }
    match found {
        Some(found) if held == Some(generation) => Plan::Keep(found),
        found => {
            let base = found.into_iter().chain(known.cloned()).max_by_key(RegisterValue::version);
            let acceptors = Some(reformed(generation, stores, epoch_of_reform(base.as_ref())));
            Plan::Change { base, acceptors }
        }
    }
}

fn reformed(generation: Generation, stores: &Stores, epoch: u64) -> Acceptors {
    Acceptors::reformed(stores.clone(), Version { generation, epoch })
}

/// The number of metadata epochs that a reform skips. A value that was lost with its acceptors may
/// have used one of them, and nodes that cached it compare epochs to tell which of two replica
/// lists is newer.
pub(super) const EPOCHS_SKIPPED: u64 = 1 << 20;

fn epoch_of_reform<V: RegisterValue>(base: Option<&V>) -> u64 {
    epoch_after(base).saturating_add(EPOCHS_SKIPPED)
}

fn epoch_after<V: RegisterValue>(base: Option<&V>) -> u64 {
    base.map_or(0, RegisterValue::epoch).saturating_add(1)
}
