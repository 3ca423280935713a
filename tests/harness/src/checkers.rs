//! Per-row consistency checkers, used by the simulation and by tests of real processes.
//!
//! ```text
//! siblings   a row has exactly the unreplaced writes, out of all acknowledged writes and any
//!            subset of those with an unknown outcome
//! latest     a row has the acknowledged write with the greatest timestamp, or a later one
//! echoes     a value that was written n times is present n times
//! merged     each cell of a merge table has the values that nothing has replaced, and each
//!            increment counts once
//! table      every row of a table or a backup has its last acknowledged write, or a concurrent one
//! refusals   errors are of an allowed kind, have consistent counts, and say truthfully whether
//!            the write was applied
//! replicas   after healing, all replicas are equal, byte for byte
//! ```
//!
//! [`linearizable`] checks conditional statements, and [`serializable`] checks transactions.
//!
//! Every other check reports violations as [`Violation`]. A read must reflect the writes that were
//! acknowledged before it began, so a client captures what is [owed](siblings::SiblingRow::owed)
//! before it reads. The checkers are pure: no I/O, no clock.

use std::fmt;

pub mod echoes;
pub mod latest;
pub mod linearizable;
pub mod merged;
pub mod refusals;
pub mod replicas;
pub mod serializable;
pub mod siblings;
pub mod table;

/// The outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The write is in flight, or its outcome is unknown.
    Open,
    /// The write was acknowledged.
    Acknowledged,
    /// The write was rejected and not applied.
    Refused,
}

/// A consistency violation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    /// After healing, an acknowledged write is neither present nor replaced.
    Lost(String),
    /// A read missed an acknowledged write that was not replaced.
    Stale(String),
    /// A replaced write has reappeared.
    Risen {
        /// The replaced write.
        old: String,
        /// The write that has replaced it.
        by: String,
    },
    /// A write has reappeared after an earlier read showed it as replaced or superseded.
    Flickering(String),
    /// A value is present that no write explains.
    Phantom(String),
    /// A value is present more often than it was written.
    Twin(String),
    /// A value is shown after an earlier read found it hidden by a concurrent write.
    Uncovered(String),
    /// A row shows a mix of two statements that wrote the same cells.
    Torn(String),
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(name) => write!(f, "lost {name}"),
            Self::Stale(name) => write!(f, "stale: a read does not show {name}"),
            Self::Risen { old, by } => write!(f, "risen again {old}, which {by} covers"),
            Self::Flickering(name) => write!(f, "flickering {name}: it was seen to be gone"),
            Self::Phantom(name) => write!(f, "phantom {name}"),
            Self::Twin(name) => write!(f, "twin {name}"),
            Self::Uncovered(name) => write!(f, "uncovered {name}: it was seen to be hidden"),
            Self::Torn(names) => write!(f, "torn: a row shows {names}"),
        }
    }
}
