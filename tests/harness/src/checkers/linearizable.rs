//! A linearizability checker for the conditional statements and reads of one key.
//!
//! The value of a key is a list of unique write ids, which is empty if the key has no row. A
//! history is linearizable if its operations have one order with these properties:
//!
//! - An operation that ended before another one started comes first.
//! - The condition of each applied write holds, and each failed condition does not hold.
//! - Each read and each failed condition returns the value at its position.
//! - A write with an unknown outcome occurs at most once, and a refused write does not occur.
//!
//! Most writes name their predecessor, so they form one chain. But all deletes leave the same
//! value, and some appends name no predecessor. `search` therefore searches for the
//! order.

mod search;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// The id of a write. It is unique in a run.
pub type WriteId = i32;

/// A conditional write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Write {
    /// The id that the write stores.
    pub id: WriteId,
    /// What must hold for the write to apply.
    pub condition: Condition,
    /// What the write does to the value.
    pub change: Change,
}

/// The condition of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// `IF NOT EXISTS`.
    Absent,
    /// `IF EXISTS`.
    Present,
    /// The value ends with this id.
    Last(WriteId),
}

/// The effect of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The write's id replaces the value.
    Replace,
    /// The write's id is appended to the value.
    Append,
    /// The row is deleted.
    Delete,
}

/// What a response shows of the value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Observed {
    /// The key has no row.
    Absent,
    /// Only the last id.
    Last(WriteId),
    /// All ids.
    All(Vec<WriteId>),
}

/// The outcome of a write, as its client sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The write was applied and acknowledged.
    Applied,
    /// The write was chosen but missed its consistency level, so plain reads may not see it yet.
    Chosen,
    /// The condition was false.
    Failed(Observed),
    /// An error said that nothing was written.
    Refused,
    /// The write may take effect, even after its end.
    Unknown {
        /// The time after which the write cannot be proposed. If a SERIAL read or a conditional
        /// statement starts later, the write precedes it or never takes effect.
        proposed_by: Duration,
    },
}

/// The guarantee of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadKind {
    /// A SERIAL read is linearizable, and resolves earlier unknown outcomes.
    Serial,
    /// A QUORUM read is linearizable.
    Quorum,
    /// A read that used stand-ins may return any earlier value.
    Sloppy,
}

/// A request with its response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A conditional write.
    Write(Write, Outcome),
    /// A successful read.
    Read(ReadKind, Observed),
}

/// An operation of a history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// When the client sent the request.
    pub start: Duration,
    /// When the client received the response, or stopped waiting.
    pub end: Duration,
    /// The request and the response.
    pub event: Event,
}

/// Why a history is not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    /// The operation shows an id that was never written, or whose write was refused or failed.
    Phantom(WriteId, Operation),
    /// The operation shows an id twice.
    AppliedTwice(WriteId, Operation),
    /// No order is valid. The longest valid one produces this value, and cannot add the operation.
    NotLinearizable(Vec<WriteId>, Operation),
    /// The search reached its limit.
    Undecided,
}

/// Checks that a history is linearizable. The key has no row at first.
pub fn check(history: &[Operation]) -> Result<(), Violation> {
    check_origins(history)?;
    for operation in history {
        let mut seen = BTreeSet::new();
        if let Some(id) = operation.shown().iter().find(|id| !seen.insert(**id)) {
            return Err(Violation::AppliedTwice(*id, operation.clone()));
        }
    }
    search::find_order(history)
}

/// Checks only that each id in a response comes from a write that may have been applied. This
/// holds even if a replica has silently lost a row.
pub fn check_origins(history: &[Operation]) -> Result<(), Violation> {
    let written = history.iter().filter_map(|operation| match &operation.event {
        Event::Write(_, Outcome::Failed(_) | Outcome::Refused) | Event::Read(..) => None,
        Event::Write(write, _) => Some(write.id),
    });
    let written: BTreeSet<WriteId> = written.collect();
    for operation in history {
        if let Some(id) = operation.shown().iter().find(|id| !written.contains(id)) {
            return Err(Violation::Phantom(*id, operation.clone()));
        }
    }
    Ok(())
}

impl Observed {
    /// Returns the ids that the response shows.
    pub fn ids(&self) -> &[WriteId] {
        match self {
            Self::Absent => &[],
            Self::Last(id) => std::slice::from_ref(id),
            Self::All(ids) => ids,
        }
    }
}

impl Operation {
    /// Returns the ids that the operation's response shows.
    fn shown(&self) -> &[WriteId] {
        match &self.event {
            Event::Write(_, Outcome::Failed(observed)) | Event::Read(_, observed) => observed.ids(),
            Event::Write(..) => &[],
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{} ms ", self.start.as_millis(), self.end.as_millis())?;
        match &self.event {
            Event::Write(Write { id, condition, change }, outcome) => {
                write!(f, "write {id} ({change:?} if {condition:?}): {outcome:?}")
            }
            Event::Read(kind, observed) => write!(f, "{kind:?} read: {observed:?}"),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Phantom(id, operation) => {
                write!(f, "write {id} was not applied, but is shown by {operation}")
            }
            Self::AppliedTwice(id, operation) => {
                write!(f, "write {id} is shown twice by {operation}")
            }
            Self::NotLinearizable(value, operation) => {
                write!(f, "not linearizable: the value {value:?} cannot be followed by {operation}")
            }
            Self::Undecided => f.write_str("the search for a linearization reached its limit"),
        }
    }
}

#[cfg(test)]
mod tests;
