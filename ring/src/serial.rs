//! The Multi-Paxos rules behind conditional statements: ballots, the acceptor and recovery.
//!
//! One instance serves one ring partition of one table. A *proposal* holds the new rows of one key.
//! A *term* is a proposer's use of one ballot. The term is *established* once the proposer has
//! finished the proposals of earlier terms.
//!
//! Invariant: an acceptor discards a proposal only if a quorum has committed its rows, or if a
//! later term is established. In the second case the proposal was either recovered, or can no
//! longer be chosen. No state per key therefore outlives its statement.
//!
//! Source: Lamport, "Paxos Made Simple" (2001).

pub mod transaction;
mod voters;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::voters::Voters;
use crate::{HostId, StoreId};

/// Identifies a term. Ballots are ordered by their fields, in the order of declaration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ballot {
    /// The metadata epoch in which the replica lists last changed, or a later one from a ballot that
    /// the proposer has seen.
    pub since: u64,
    /// Greater than the counter of every ballot that the proposer has seen.
    pub counter: u64,
    /// The proposer.
    pub host: HostId,
    /// The proposer's store. A node that has lost its disk may repeat a counter.
    pub store: StoreId,
}

/// A value that a term proposes for a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal<K, V> {
    /// The term.
    pub ballot: Ballot,
    /// The position among the proposals of the term.
    pub sequence: u64,
    /// The key.
    pub key: K,
    /// The value.
    pub value: V,
}

/// Tells which proposals of a term a quorum has committed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The sequence number of the next proposal.
    next: u64,
    /// The earlier proposals that are not known to be committed.
    open: Vec<u64>,
}

/// The durable state of one acceptor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acceptor<K, V> {
    promised: Option<Ballot>,
    established: Option<Ballot>,
    /// At most one proposal per key.
    proposals: Vec<Proposal<K, V>>,
}

/// The acceptor has promised this ballot, and is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rejected(pub Ballot);

impl Progress {
    /// Opens a new proposal and returns its sequence number.
    pub fn begin(&mut self) -> u64 {
        self.open.push(self.next);
        self.next += 1;
        self.next - 1
    }

    /// Records that a quorum has committed a proposal.
    pub fn finish(&mut self, sequence: u64) {
        self.open.retain(|open| *open != sequence);
    }

    fn is_finished(&self, sequence: u64) -> bool {
        sequence < self.next && !self.open.contains(&sequence)
    }
}

impl<K, V> Default for Acceptor<K, V> {
    fn default() -> Self {
        Self { promised: None, established: None, proposals: Vec::new() }
    }
}

impl<K: Ord, V> Acceptor<K, V> {
    /// The highest ballot that the acceptor has seen.
    pub fn promised(&self) -> Option<Ballot> {
        self.promised
    }

    /// The highest ballot that the acceptor knows to be established.
    pub fn established(&self) -> Option<Ballot> {
        self.established
    }

    /// The proposals that may not be committed by a quorum yet.
    pub fn proposals(&self) -> &[Proposal<K, V>] {
        &self.proposals
    }

    /// Promises to reject lower ballots.
    ///
    /// # Errors
    /// The acceptor has already promised this ballot or a higher one.
    pub fn prepare(&mut self, ballot: Ballot) -> Result<(), Rejected> {
        // `admit` accepts the promised ballot, but each ballot may be promised only once.
        if self.promised == Some(ballot) {
            return Err(Rejected(ballot));
        }
        self.admit(ballot, false)
    }

    /// Admits a request of a term. An established term cancels the proposals of earlier terms.
    ///
    /// # Errors
    /// The acceptor has promised a higher ballot.
    pub fn admit(&mut self, ballot: Ballot, is_established: bool) -> Result<(), Rejected> {
        if let Some(higher) = self.promised.filter(|promised| *promised > ballot) {
            return Err(Rejected(higher));
        }
        self.promised = Some(ballot);
        if is_established {
            self.established = Some(ballot);
            self.proposals.retain(|proposal| proposal.ballot == ballot);
        }
        Ok(())
    }

    /// Stores a proposal, unless its key has a later one.
    ///
    /// # Errors
    /// The acceptor has promised a higher ballot.
    pub fn accept(
        &mut self,
        proposal: Proposal<K, V>,
        is_established: bool,
    ) -> Result<(), Rejected> {
        self.admit(proposal.ballot, is_established)?;
        match self.proposals.iter_mut().find(|known| known.key == proposal.key) {
            Some(known) if known.rank() < proposal.rank() => *known = proposal,
            Some(_) => {}
            None => self.proposals.push(proposal),
        }
        Ok(())
    }

    /// Discards the proposals of a term that a quorum has committed.
    pub fn release(&mut self, ballot: Ballot, progress: &Progress) {
        self.proposals.retain(|proposal| {
            proposal.ballot != ballot || !progress.is_finished(proposal.sequence)
        });
    }
}

impl<K, V> Proposal<K, V> {
    fn rank(&self) -> (Ballot, u64) {
        (self.ballot, self.sequence)
    }
}

/// Returns the proposals that a new term must finish, given the states of a quorum of acceptors
/// that have promised it. These are the latest proposal of each key, unless it was cancelled.
pub fn recover<K: Ord + Clone, V>(promises: Vec<Acceptor<K, V>>) -> Vec<Proposal<K, V>> {
    let established = promises.iter().filter_map(|promise| promise.established).max();
    let mut proposals: Vec<_> =
        promises.into_iter().flat_map(|promise| promise.proposals).collect();
    // An established term has recovered every earlier proposal that could have been chosen.
    proposals.retain(|proposal| Some(proposal.ballot) >= established);
    proposals.sort_by_key(Proposal::rank);
    // The proposals are sorted by rank, so the latest one of each key is inserted last.
    let mut latest = BTreeMap::new();
    for proposal in proposals {
        latest.insert(proposal.key.clone(), proposal);
    }
    latest.into_values().collect()
}

#[cfg(test)]
mod tests;
