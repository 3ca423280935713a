//! Why the response of a replica does not count.

use std::net::SocketAddr;

use crate::peer::{PeerAnswer, PeerReply, Refusal};
use crate::replica::OverLimit;

/// The failure of one request to a replica. A later variant matters more to the operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::coord) enum ReplicaError {
    /// The request was lost or refused, or its response is unreadable.
    Failed,
    /// The response was too large to send. The client must hear this cause.
    TooLarge { bytes: u32 },
    /// The read needs a larger allowance.
    OverLimit { bytes: usize },
    /// The replica set may have changed, so the operation needs a new plan.
    NewerEpoch(NewerEpoch),
}

/// A metadata epoch that is newer than that of an operation's plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::coord) struct NewerEpoch {
    pub(in crate::coord) epoch: u64,
    /// The node from which to fetch it.
    pub(in crate::coord) from: SocketAddr,
}

impl ReplicaError {
    /// Classifies an unexpected reply to a request that was made in `epoch`.
    pub(in crate::coord) fn of(reply: &PeerReply, epoch: u64) -> Self {
        match &reply.answer {
            PeerAnswer::Refused(Refusal::TooLarge { bytes }) => {
                Self::TooLarge { bytes: u32::try_from(*bytes).unwrap_or(u32::MAX) }
            }
            PeerAnswer::Refused(Refusal::OverLimit { bytes }) => {
                Self::OverLimit { bytes: usize::try_from(*bytes).unwrap_or(usize::MAX) }
            }
            PeerAnswer::Refused(refusal) => match refusal.epoch() {
                Some(newer) if newer > epoch => {
                    NewerEpoch { epoch: newer, from: reply.from.internode }.into()
                }
                _ => Self::Failed,
            },
            _ => Self::Failed,
        }
    }

    /// Returns the newer metadata epoch, if that is the failure.
    pub(in crate::coord) fn newer_epoch(self) -> Option<NewerEpoch> {
        if let Self::NewerEpoch(newer) = self { Some(newer) } else { None }
    }
}

impl From<OverLimit> for ReplicaError {
    fn from(OverLimit { bytes }: OverLimit) -> Self {
        Self::OverLimit { bytes }
    }
}

impl From<NewerEpoch> for ReplicaError {
    fn from(newer: NewerEpoch) -> Self {
        Self::NewerEpoch(newer)
    }
}
