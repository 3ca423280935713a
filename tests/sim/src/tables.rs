//! The tables of the workload, and the guarantees of each.
//!
//! ```text
//! flock, latest    strict QUORUM writes and reads: acknowledged writes are visible at once,
//!                  and reads are monotonic
//! crowd, drift     sloppy quorum, every level: acknowledged writes are present after healing
//! echo             sloppy quorum, every level, identical values written without contexts
//! ```

use server::clock::Random;
use types::Consistency;

/// The keyspace of all tables.
pub(crate) const KEYSPACE: &str = "app";

/// A table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Table {
    /// Siblings, at QUORUM.
    Flock,
    /// Last write wins, at QUORUM.
    Latest,
    /// Siblings, at every level.
    Crowd,
    /// Last write wins, at every level.
    Drift,
    /// Siblings with identical values that are never replaced, at every level.
    Echo,
}

impl Table {
    /// All tables.
    pub(crate) const ALL: [Self; 5] =
        [Self::Flock, Self::Latest, Self::Crowd, Self::Drift, Self::Echo];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Flock => "flock",
            Self::Latest => "latest",
            Self::Crowd => "crowd",
            Self::Drift => "drift",
            Self::Echo => "echo",
        }
    }

    /// The table of this name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|table| table.name() == name)
    }

    /// Returns the CREATE TABLE statement with these columns.
    pub(crate) fn definition(self, columns: &str) -> String {
        let conflict = if self.keeps_siblings() { "siblings" } else { "lww" };
        let name = self.name();
        format!(
            "CREATE TABLE IF NOT EXISTS {KEYSPACE}.{name} ({columns}) \
             WITH conflict = '{conflict}' AND sloppy_quorum = {}",
            !self.is_strict()
        )
    }

    pub(crate) fn keeps_siblings(self) -> bool {
        !matches!(self, Self::Latest | Self::Drift)
    }

    /// Whether reads must return earlier acknowledged writes even during faults.
    pub(crate) fn is_strict(self) -> bool {
        matches!(self, Self::Flock | Self::Latest)
    }

    /// Returns the number of shared rows. It is small so that writes conflict.
    pub(crate) fn rows(self) -> usize {
        match self {
            Self::Flock | Self::Crowd => 5,
            Self::Latest | Self::Drift => 4,
            Self::Echo => 3,
        }
    }

    /// Picks the consistency level of a write.
    pub(crate) fn write_level(self, random: &Random) -> Consistency {
        self.level(&WRITE_LEVELS, random)
    }

    /// Picks the consistency level of a read.
    pub(crate) fn read_level(self, random: &Random) -> Consistency {
        self.level(&READ_LEVELS, random)
    }

    fn level(self, levels: &[Consistency], random: &Random) -> Consistency {
        if self.is_strict() { Consistency::Quorum } else { levels[random.below(levels.len())] }
    }
}

const WRITE_LEVELS: [Consistency; 9] = [
    Consistency::Any,
    Consistency::One,
    Consistency::Two,
    Consistency::Three,
    Consistency::Quorum,
    Consistency::All,
    Consistency::LocalOne,
    Consistency::LocalQuorum,
    Consistency::EachQuorum,
];

const READ_LEVELS: [Consistency; 4] =
    [Consistency::One, Consistency::Two, Consistency::Quorum, Consistency::LocalOne];
