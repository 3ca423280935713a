//! The steps that a proposer returns to its runtime, its errors and its parameters.

use std::time::Duration;

use super::{Acceptors, ChangeId, Generation, RegisterRequest, RegisterValue, SeedList, Stores};
use crate::StoreId;

/// What the runtime must do next. The last step of a proposal is [`Step::Chosen`],
/// [`Step::Rejected`] or [`Step::Failed`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step<V: RegisterValue> {
    /// Send `request` to the store `to`, which may be the proposer's own. It may be lost.
    Send {
        /// The destination store.
        to: StoreId,
        /// The request to send.
        request: RegisterRequest<V>,
    },
    /// Apply the change to `current` and pass the result to
    /// [`Proposer::on_changed`](super::Proposer::on_changed). This step may occur several times
    /// with different values. Only the last result is used.
    ///
    /// The next value must have the metadata epoch after that of `current` (1 for the first value)
    /// and must record the change id. It must keep the acceptors of `current` or
    /// [change](Acceptors::changed_to) them once.
    Change {
        /// The value to change; `None` when a cluster is formed.
        current: Option<V>,
        /// The acceptors that the next value must have, when a cluster is formed or reformed.
        acceptors: Option<Acceptors>,
    },
    /// Call [`Proposer::on_wake`](super::Proposer::on_wake) with `ticket` after a delay. The
    /// runtime may cancel all earlier timers.
    Wake {
        /// How long to wait.
        after: Duration,
        /// Identifies the timer.
        ticket: u32,
    },
    /// The proposer found a chosen value that may be newer than the cached one. Cache, fsync and
    /// gossip it. The proposal continues.
    Learned {
        /// The value.
        value: V,
    },
    /// Final step: this value is chosen and contains the change. Cache, fsync and gossip it, then
    /// respond.
    Chosen {
        /// The value.
        value: V,
    },
    /// Final step: a chosen value rejected the change.
    Rejected {
        /// The reason for the rejection.
        reject: V::Reject,
    },
    /// Final step: as far as this proposer knows, nothing was chosen.
    Failed {
        /// The cause of the failure.
        error: ProposeError,
    },
}

/// Why a proposal failed.
#[derive(Debug, Clone, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ProposeError {
    /// Too few acceptors responded, or other proposers preempted every ballot.
    ///
    /// During formation, the unresponsive stores are either seeds that did not start, or lost
    /// acceptors of a value that was already accepted. If they are permanently lost, see
    /// [`Self::SeedsLost`].
    #[error("the seeds did not agree in {attempts} attempts")]
    NoAgreement {
        attempts: u32,
        silent: Vec<StoreId>,
        /// Whether an acceptor may have accepted the change, so that it can still be chosen.
        may_have_applied: bool,
    },
    #[error("the change was abandoned after {attempts} attempts")]
    GivenUp {
        attempts: u32,
        /// Whether an acceptor may have accepted the change, so that it can still be chosen.
        may_have_applied: bool,
    },
    /// The change function broke its contract; nothing was sent.
    #[error("the change produced an invalid value: {flaw}")]
    BadChange { flaw: BadChange },
    /// A seed is configured with a different seed list. All seeds must use the same list.
    #[error("another seed has a different seed list: {}", seeds.as_slice().join(", "))]
    SeedsDiffer { store: StoreId, seeds: SeedList },
    /// A seed promised earlier to form a cluster with stores of which most have since been lost.
    /// Those stores may have formed it, so the operator must decide how to recover. If any node has
    /// a cached value, [reform](super::Proposer::reform) from that node. Otherwise the cluster
    /// never served a request, and the data directories of all seeds can be wiped.
    #[error(
        "a seed previously agreed to form a cluster of the stores {}, most of which are lost",
        listed(stores)
    )]
    SeedsLost { store: StoreId, stores: Stores },
    /// Another reform won. Adopt its value, or start a new reform from it.
    #[error("a concurrent seed reform already started generation {generation}")]
    AlreadyReformed { generation: Generation },
    /// A majority of the acceptors hold only values older than a chosen one, so their disks were
    /// rolled back undetected. Only a forced reform from the cached value recovers from this.
    #[error("most seeds have lost cluster metadata: see docs/how-to/restore-seed-vote.md")]
    StateLost,
}

impl ProposeError {
    /// Whether the change can still be chosen. If so, retry with the same change id.
    pub fn may_have_applied(&self) -> bool {
        match self {
            Self::NoAgreement { may_have_applied, .. } | Self::GivenUp { may_have_applied, .. } => {
                *may_have_applied
            }
            _ => false,
        }
    }
}

fn listed(stores: &Stores) -> String {
    stores.as_slice().iter().map(StoreId::to_string).collect::<Vec<_>>().join(", ")
}

/// How a change function broke its contract.
#[derive(Debug, Clone, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum BadChange {
    #[error("expected metadata epoch {expected}, found {found}")]
    Epoch { expected: u64, found: u64 },
    #[error("the value does not record change {change}")]
    Forgotten { change: ChangeId },
    /// The acceptors are not the previous set, the given set, or the result of one replacement.
    #[error("invalid acceptor set: {}", listed(found.now()))]
    Acceptors { found: Acceptors },
    /// The change function returned a rejection instead of creating the first value.
    #[error("the first value was refused")]
    Refused,
}

/// The identity and the retry parameters of a proposal.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ProposalParams {
    /// The proposing node's store.
    pub proposer: StoreId,
    /// A fresh random seed for each proposal. It makes ballots unique and adds jitter to backoffs.
    pub seed: u64,
    /// The highest ballot counter that this node has seen, from [`Proposer::counter`] of its last
    /// proposal. Passing 0 is safe and costs one extra round.
    ///
    /// [`Proposer::counter`]: super::Proposer::counter
    pub counter: u64,
    /// The timeouts and the retry limit.
    pub pace: RetrySchedule,
}

/// The timeouts, backoff and retry limit of a proposal.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RetrySchedule {
    /// The timeout of one round.
    pub round: Duration,
    /// The maximum backoff after the first failed ballot. It doubles with each further failure.
    pub rest_min: Duration,
    /// The upper limit of the backoff.
    pub rest_max: Duration,
    /// The maximum number of ballots.
    pub attempts_max: u32,
}

impl Default for RetrySchedule {
    fn default() -> Self {
        Self {
            round: Duration::from_millis(500),
            rest_min: Duration::from_millis(10),
            rest_max: Duration::from_secs(1),
            attempts_max: 16,
        }
    }
}
