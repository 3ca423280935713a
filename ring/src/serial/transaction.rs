//! The rules of transactions across CQL partitions: two-phase commit on held proposals.
//!
//! A *held* proposal is chosen like any other, but writes no rows. It stays open in its term's
//! [`Progress`], and each new term proposes it again. A *lock* is the held proposal of one CQL
//! partition. A *decision* is the held proposal of one transaction, and has all its rows.
//!
//! ```text
//! begin ─> lock all partitions ─> choose the decision ─> replace each lock by its rows ─> release
//! ```
//!
//! Invariant: a transaction is committed exactly when its decision is chosen. Only the term in
//! which it began proposes that decision, and the decision is held until no lock remains.
//!
//! Source: Gray and Lamport, "Consensus on Transaction Commit" (2006).

mod locking;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::locking::{Claim, LockAnswer, Locking, Step};
use super::Progress;

/// What one term holds, and the transactions that it leads.
#[derive(Debug)]
pub struct Holds<K, V> {
    /// The sequence number and the value of each held proposal.
    held: BTreeMap<K, (u64, V)>,
    running: BTreeSet<K>,
}

/// What the owner of a lock learns about its transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate<V> {
    /// The leader still works on it, so the lock stays.
    Running,
    /// This is its decision.
    Committed(V),
    /// It will never commit, or has already written all its rows. The lock ends without rows.
    Ended,
}

impl<K, V> Default for Holds<K, V> {
    fn default() -> Self {
        Self { held: BTreeMap::new(), running: BTreeSet::new() }
    }
}

impl<K: Ord, V> Holds<K, V> {
    /// Lists a transaction as running. This must precede its first lock.
    pub fn begin(&mut self, transaction: K) {
        self.running.insert(transaction);
    }

    /// Unlists a transaction. If its decision is in doubt, the term must have ended before.
    pub fn end(&mut self, transaction: &K) {
        self.running.remove(transaction);
    }

    /// Holds a chosen proposal, in place of an earlier one of its key.
    pub fn hold(&mut self, key: K, sequence: u64, value: V, progress: &mut Progress) {
        self.release(&key, progress);
        self.held.insert(key, (sequence, value));
    }

    /// Lets the acceptors discard the held proposal of a key, if there is one.
    pub fn release(&mut self, key: &K, progress: &mut Progress) {
        if let Some((sequence, _)) = self.held.remove(key) {
            progress.finish(sequence);
        }
    }

    /// The held value of a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.held.get(key).map(|(_, value)| value)
    }

    /// All held values.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.held.values().map(|(_, value)| value)
    }

    /// The held values, without the decisions that their leader is still writing.
    pub fn unattended(&self) -> impl Iterator<Item = (&K, &V)> {
        let all = self.held.iter().map(|(key, (_, value))| (key, value));
        all.filter(|(key, _)| !self.running.contains(key))
    }

    /// Tells the fate of a transaction that has a lock. The answer holds only if a quorum has
    /// confirmed the term since that lock was made, and the term has not ended afterwards.
    pub fn fate(&self, transaction: &K) -> Fate<&V> {
        if self.running.contains(transaction) {
            return Fate::Running;
        }
        self.get(transaction).map_or(Fate::Ended, Fate::Committed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_running_then_committed_and_ends_with_its_decision() {
        let mut holds = Holds::default();
        let mut progress = Progress::default();
        holds.begin(1);
        let sequence = progress.begin();
        holds.hold(1, sequence, "rows", &mut progress);
        assert_eq!((holds.fate(&1), holds.fate(&2)), (Fate::Running, Fate::Ended));
        assert_eq!(holds.unattended().count(), 0);
        holds.end(&1);
        assert_eq!(holds.fate(&1), Fate::Committed(&"rows"));
        assert_eq!(holds.unattended().collect::<Vec<_>>(), [(&1, &"rows")]);
        assert!(!progress.is_finished(sequence));
        holds.release(&1, &mut progress);
        assert_eq!(holds.fate(&1), Fate::Ended);
        assert!(progress.is_finished(sequence));
    }
}
