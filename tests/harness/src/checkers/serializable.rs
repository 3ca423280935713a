//! A checker of strict serializability, for transactions, conditional statements and reads.
//!
//! The value of a key is the id of its last write, or `None` if it has no row. Each write names the
//! value that it replaces, so the order of a key's versions is known. A history is accepted if:
//!
//! - No response shows a write that was refused, or whose conditions failed.
//! - The dependencies (write-write, write-read and read-write) and real time form no cycle.
//! - A QUORUM read is no older than the writes that were answered as applied before it began.
//! - Each operation with an id has applied once or never, as its client has concluded.
//!
//! A write with an unknown outcome counts as committed, in all its keys, once any response shows
//! it. Otherwise it may explain why a value is gone, but nothing is required of it.
//!
//! Invariant: each dependency is certain, so a correct history is never rejected. For that, a
//! condition may only name a value that a recorded response has shown or has reported as written.
//!
//! Source: Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental
//! Observations" (2020).

mod order;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use self::versions::Versions;
use super::linearizable::{ReadKind, WriteId};

/// One statement with a condition. The steps of a write have different keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step<K> {
    /// The row.
    pub key: K,
    /// The value that the condition requires. `None` stands for `IF NOT EXISTS`.
    pub expected: Option<WriteId>,
    /// What the statement does if all conditions hold.
    pub effect: Effect,
}

/// The effect of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The value stays.
    Check,
    /// The write's id replaces the value.
    Put,
    /// The row, which must exist, is deleted.
    Delete,
}

/// The outcome of a write, as its client sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The result was `[applied]`.
    Applied,
    /// A timeout said that the write is committed. Plain reads may not see it yet.
    Committed,
    /// The steps at these positions had false conditions, and the others had true ones. Each may
    /// have been evaluated at another time.
    Failed(BTreeSet<usize>),
    /// An error said that nothing was written.
    Refused,
    /// The write may take effect at any time after its start.
    Unknown,
}

/// A request with its response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event<K> {
    /// A transaction, or a conditional statement if it has one step. Each attempt has its own id.
    Write(WriteId, Vec<Step<K>>, Outcome),
    /// A successful read of one key.
    Read(ReadKind, K, Option<WriteId>),
}

/// An operation of a history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation<K> {
    /// When the client sent the request.
    pub start: Duration,
    /// When the client received the response, or stopped waiting.
    pub end: Duration,
    /// The request and the response.
    pub event: Event<K>,
}

/// What a client has concluded about a transaction that it has repeated with an id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conclusion<K> {
    /// The row of the id, which each attempt inserts.
    pub key: K,
    /// The attempts, without the write that records a refusal.
    pub attempts: Vec<WriteId>,
    /// Whether the client takes the transaction for applied.
    pub is_applied: bool,
}

/// All that the clients have seen. No key has a row at first.
#[derive(Debug, Clone)]
pub struct History<K> {
    /// The operations, in any order.
    pub operations: Vec<Operation<K>>,
    /// The conclusions.
    pub conclusions: Vec<Conclusion<K>>,
    /// The time from which a key may lose its value without a write, as by a `TRUNCATE`. What it
    /// shows from then on must only come from a committed write.
    pub unreliable: BTreeMap<K, Duration>,
}

/// A kind of violation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Anomaly {
    /// A response shows a write that was never sent, was refused, or has failed.
    Phantom,
    /// Each operation must precede the next one, and the last must precede the first.
    Cycle,
    /// The first operation must precede the second, which ended before the first began.
    RealTime,
    /// A QUORUM read misses a write that was answered as applied.
    StaleRead,
    /// A client's conclusion is wrong.
    Misled,
}

/// Why a history is not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The kind.
    pub anomaly: Anomaly,
    /// The operations involved.
    pub evidence: Vec<String>,
}

impl<K> Default for History<K> {
    fn default() -> Self {
        Self { operations: Vec::new(), conclusions: Vec::new(), unreliable: BTreeMap::new() }
    }
}

impl<K: Copy + Ord + fmt::Debug> History<K> {
    /// Checks the history. It should end with a SERIAL read of each key, which reveals lost writes.
    ///
    /// # Errors
    /// The first violation that is found.
    pub fn check(&self) -> Result<(), Violation> {
        let versions = Versions::of(self)?;
        order::check(self, &versions)?;
        for (at, read) in self.operations.iter().enumerate() {
            if let Event::Read(ReadKind::Quorum, key, found) = read.event
                && self.is_reliable(key, read.end)
                && let Some(missed) = versions.missed_by(read, key, found)
            {
                return Err(self.violation(Anomaly::StaleRead, [at, missed]));
            }
        }
        for conclusion in &self.conclusions {
            let Conclusion { key, attempts, is_applied } = conclusion;
            let applied = attempts.iter().filter_map(|id| versions.writer(*key, *id)).count();
            if applied != usize::from(*is_applied) && !self.unreliable.contains_key(key) {
                let evidence = vec![format!("{conclusion:?}, but {applied} have applied")];
                return Err(Violation { anomaly: Anomaly::Misled, evidence });
            }
        }
        Ok(())
    }

    /// Whether only writes have changed the key until `time`.
    fn is_reliable(&self, key: K, time: Duration) -> bool {
        self.unreliable.get(&key).is_none_or(|since| time < *since)
    }

    fn violation(&self, anomaly: Anomaly, involved: impl IntoIterator<Item = usize>) -> Violation {
        let evidence = involved.into_iter().map(|at| self.operations[at].to_string()).collect();
        Violation { anomaly, evidence }
    }
}

impl<K: fmt::Debug> fmt::Display for Operation<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{} ms ", self.start.as_millis(), self.end.as_millis())?;
        match &self.event {
            Event::Write(id, steps, outcome) => {
                write!(f, "write {id} ")?;
                for Step { key, expected, effect } in steps {
                    write!(f, "[{effect:?} {key:?} if {expected:?}]")?;
                }
                write!(f, ": {outcome:?}")
            }
            Event::Read(kind, key, found) => write!(f, "{kind:?} read of {key:?}: {found:?}"),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.anomaly {
            Anomaly::Phantom => "a response shows a write that was not applied",
            Anomaly::Cycle => "the dependencies form a cycle",
            Anomaly::RealTime => "an operation must precede one that ended before it began",
            Anomaly::StaleRead => "a QUORUM read misses an applied write",
            Anomaly::Misled => "a client is wrong about its operation",
        };
        write!(f, "{what}: {}", self.evidence.join(" | "))
    }
}

#[cfg(test)]
mod tests;
