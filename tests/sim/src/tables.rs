//! The tables of the workload, and the guarantees of each.
//!
//! ```text
//! flock, latest    strict QUORUM writes and reads: acknowledged writes are visible at once,
//!                  and reads are monotonic
//! crowd, drift     sloppy quorum, every level: acknowledged writes are present after healing
//! echo             sloppy quorum, every level, identical values written without contexts
//! ```
//!
//! The seeds that test merge tables have these tables instead:
//!
//! ```text
//! merged, hits     a merge table and a counter table, at strict QUORUM
//! blend, tally     the same with a sloppy quorum, at every level
//! ```

use server::clock::Random;
use types::Consistency;

/// The keyspace of all tables.
pub(crate) const KEYSPACE: &str = "app";

/// The columns of merge tables and of counter tables.
const MERGE_COLUMNS: &str =
    "k int PRIMARY KEY, a text, b text, s set<text>, m map<text, text>, l list<text>";
const COUNTER_COLUMNS: &str = "k int PRIMARY KEY, a text, n counter";

/// Returns the CREATE KEYSPACE statement.
pub(crate) fn keyspace_definition(replication_factor: u8) -> String {
    format!(
        "CREATE KEYSPACE IF NOT EXISTS {KEYSPACE} WITH replication = \
         {{'class': 'SimpleStrategy', 'replication_factor': {replication_factor}}}"
    )
}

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
    /// A merge table, at QUORUM.
    Merged,
    /// A merge table, at every level.
    Blend,
    /// A counter table, at QUORUM.
    Hits,
    /// A counter table, at every level but ANY.
    Tally,
}

impl Table {
    /// The siblings tables and the last-write-wins tables.
    pub(crate) const PLAIN: [Self; 5] =
        [Self::Flock, Self::Latest, Self::Crowd, Self::Drift, Self::Echo];

    /// The merge tables, including those with counters.
    pub(crate) const MERGING: [Self; 4] = [Self::Merged, Self::Blend, Self::Hits, Self::Tally];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Flock => "flock",
            Self::Latest => "latest",
            Self::Crowd => "crowd",
            Self::Drift => "drift",
            Self::Echo => "echo",
            Self::Merged => "merged",
            Self::Blend => "blend",
            Self::Hits => "hits",
            Self::Tally => "tally",
        }
    }

    /// The table of this name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::PLAIN.into_iter().chain(Self::MERGING).find(|table| table.name() == name)
    }

    /// Returns the CREATE TABLE statement with these columns. Merge tables have their own.
    pub(crate) fn definition(self, columns: &str) -> String {
        self.definition_with(match self {
            Self::Merged | Self::Blend => MERGE_COLUMNS,
            Self::Hits | Self::Tally => COUNTER_COLUMNS,
            _ => columns,
        })
    }

    /// Returns the CREATE TABLE statement with these columns, also for a merge table.
    pub(crate) fn definition_with(self, columns: &str) -> String {
        let conflict = match self {
            Self::Flock | Self::Crowd | Self::Echo => "siblings",
            Self::Latest | Self::Drift => "lww",
            Self::Merged | Self::Blend | Self::Hits | Self::Tally => "merge",
        };
        // The expiry job scans a table with a default TTL from the start. No run lasts that long.
        let ttl = if self == Self::Merged { " AND default_time_to_live = 86400" } else { "" };
        let name = self.name();
        format!(
            "CREATE TABLE IF NOT EXISTS {KEYSPACE}.{name} ({columns}) \
             WITH conflict = '{conflict}' AND sloppy_quorum = {}{ttl}",
            !self.is_strict()
        )
    }

    pub(crate) fn keeps_siblings(self) -> bool {
        matches!(self, Self::Flock | Self::Crowd | Self::Echo)
    }

    pub(crate) fn is_lww(self) -> bool {
        matches!(self, Self::Latest | Self::Drift)
    }

    pub(crate) fn merges(self) -> bool {
        Self::MERGING.contains(&self)
    }

    pub(crate) fn has_counter(self) -> bool {
        matches!(self, Self::Hits | Self::Tally)
    }

    /// Whether reads must return earlier acknowledged writes even during faults.
    pub(crate) fn is_strict(self) -> bool {
        matches!(self, Self::Flock | Self::Latest | Self::Merged | Self::Hits)
    }

    /// Returns the number of shared rows. It is small so that writes conflict.
    pub(crate) fn rows(self) -> usize {
        match self {
            Self::Flock | Self::Crowd => 5,
            Self::Latest | Self::Drift | Self::Merged => 4,
            Self::Echo | Self::Hits => 3,
            Self::Blend | Self::Tally => 2,
        }
    }

    /// Picks the consistency level of a write.
    pub(crate) fn write_level(self, random: &Random) -> Consistency {
        // Counters refuse ANY, which is the first level.
        self.level(&WRITE_LEVELS[usize::from(self.has_counter())..], random)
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
