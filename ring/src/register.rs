//! A leaderless, linearizable register (CASPaxos) that holds the cluster metadata.
//!
//! Any node can propose a change. A [`Proposer`] replaces the current value with `f(value)` at the
//! next metadata epoch. [`Acceptor`]s store promised ballots and accepted values.
//!
//! Invariant: **one value is chosen per version**, and each chosen value derives from all earlier
//! ones.
//!
//! The implementation extends the paper's protocol in three ways:
//!
//! * *The value lists its acceptors* ([`Acceptors`]) by store id, never by address. A node that
//!   lost its disk has a new store id, so it has no vote until a replacement adds it.
//! * *Membership changes.* *Formation* creates the first value, and only after every configured
//!   seed has reported that it has none. *Replacement* of acceptors needs majorities of both the
//!   old and the new set. *Reform* recovers from the loss of a majority by starting a new
//!   [`Generation`], which supersedes the older one.
//! * *Changes have ids* ([`ChangeId`]), which the value records. A change that another proposer
//!   completed is therefore not applied twice.
//!
//! ```text
//! Proposer                                 every acceptor that the value lists
//!   Prepare(ballot)      ------------->    promises, and returns its last accepted value
//!   f(newest accepted)   Step::Change
//!   Accept(ballot, next) ------------->    accepts, unless it promised a higher ballot
//!   chosen when a majority accepted        Step::Chosen
//! ```
//!
//! The runtime must:
//!
//! * fsync [`Acceptor::state`] before it sends any response other than a refusal;
//! * route a request to the store that it names, and a response to the proposer with its
//!   [ballot](Proposer::ballot);
//! * give every proposal its own random seed;
//! * cache, fsync and gossip only values from [`Step::Chosen`] and [`Step::Learned`];
//! * pass every cached value to [`Acceptor::learn`] and [`Proposer::learn`].
//!
//! Messages may be reordered or lost, and timers may be inexact. The module is pure: no I/O, no
//! clock, no randomness.
//!
//! Source: Rystsov, *CASPaxos: Replicated State Machines without logs*, arXiv:1802.07000, §2.2 for
//! the protocol, §2.3 for joint majorities, appendices A and B for the proof.

use std::fmt;

use serde::{Deserialize, Serialize};

mod acceptor;
mod acceptors;
mod ballot;
mod changes;
mod electorate;
mod flaw;
mod goal;
mod message;
mod phase;
mod proposer;
mod step;
#[cfg(test)]
mod tests;

pub use acceptor::{Acceptor, AcceptorState, RegisterReply};
pub use acceptors::{Acceptors, AcceptorsError, ReplaceError, Stores, StoresError};
pub use ballot::{Ballot, Generation, Version};
pub use changes::{CHANGES_MAX, Changes, Lineage};
pub use message::{
    Accept, Call, Prepare, Refusal, RegisterAnswer, RegisterRequest, SEED_BYTES_MAX, SeedList,
    SeedListError, Verdict, Vote,
};
pub use proposer::Proposer;
pub use step::{BadChange, ProposalParams, ProposeError, RetrySchedule, Step};

/// The id of a change: 128 random bits, generated once and reused for every retry of that change.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct ChangeId(pub u128);

impl fmt::Display for ChangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// A value that the register can hold. Cloning must be cheap, so share large parts.
pub trait RegisterValue: Clone {
    /// The error that the proposing caller gets when the current value rejects its change.
    type Reject: Clone;

    /// The acceptors that vote on the next value.
    fn acceptors(&self) -> &Acceptors;

    /// The metadata epoch, which is 1 for the first value and increases with each change.
    fn epoch(&self) -> u64;

    /// Whether this value already includes the change with that id.
    fn remembers(&self, change: ChangeId) -> bool;

    /// The version, which orders chosen values.
    fn version(&self) -> Version {
        Version { generation: self.acceptors().since().generation, epoch: self.epoch() }
    }
}
