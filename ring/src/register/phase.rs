//! The state of a [`Proposer`](super::Proposer) within one ballot.

use std::collections::BTreeSet;

use super::Vote;
use crate::StoreId;

/// The current phase of a ballot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Phase<V> {
    /// Waiting for promises. `found` is the reported vote with the highest ballot.
    Preparing { round: Round, found: Option<Vote<V>> },
    /// Waiting for the runtime to apply the change to `base`.
    Changing { base: Option<V> },
    /// Waiting for acceptors to accept `value`.
    Accepting { round: Round, value: V, end: End },
    /// Backing off after a failed ballot. `silent` lists the stores that had not responded.
    Resting { silent: Vec<StoreId> },
    /// The last step was returned.
    Over,
}

/// The stores that were contacted in one round, and their responses.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Round {
    pub(super) asked: BTreeSet<StoreId>,
    pub(super) yes: BTreeSet<StoreId>,
    pub(super) no: BTreeSet<StoreId>,
}

/// Why a value is being proposed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum End {
    /// The value contains the change.
    Done,
    /// The value rejected the change.
    Rejected,
    /// The value's acceptor set must be known to be chosen before an acceptor is replaced.
    Settled,
}

impl<V> Phase<V> {
    /// The round in progress, if any.
    pub(super) fn round(&self) -> Option<&Round> {
        match self {
            Self::Preparing { round, .. } | Self::Accepting { round, .. } => Some(round),
            Self::Changing { .. } | Self::Resting { .. } | Self::Over => None,
        }
    }

    /// Identifies the current timer. An attempt has at most three.
    pub(super) fn ticket(&self, attempt: u32) -> u32 {
        let wait = match self {
            Self::Preparing { .. } | Self::Changing { .. } => 0,
            Self::Accepting { .. } => 1,
            Self::Resting { .. } | Self::Over => 2,
        };
        attempt.wrapping_mul(3).wrapping_add(wait)
    }

    /// The stores that have not responded in the current round, or in the last one.
    pub(super) fn silent(&self) -> Vec<StoreId> {
        match self {
            Self::Preparing { round, .. } | Self::Accepting { round, .. } => round.silent(),
            Self::Resting { silent } => silent.clone(),
            Self::Changing { .. } | Self::Over => Vec::new(),
        }
    }
}

impl Round {
    fn silent(&self) -> Vec<StoreId> {
        let heard = |store: &StoreId| self.yes.contains(store) || self.no.contains(store);
        self.asked.iter().filter(|store| !heard(store)).copied().collect()
    }
}
