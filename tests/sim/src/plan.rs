//! What a seed is about.
//!
//! ```text
//! most seeds       rows
//! seed mod 8 = 0   rows, and tables that are made while things fail; once a run two seeds are parted from
//!                  all others, and come back as one that is down and one whose log was cut
//! seed mod 8 = 2   rows with one replica, for which others stand in: time and again one node is alone, on a
//!                  slow disk, and nobody else has what it keeps for the others
//! seed mod 8 = 3   rows that two nodes alone have taken when the log of one is cut and the other goes down: the one
//!                  that lost them must wait for the other before it answers
//! seed mod 8 = 4   rows whose last traces are purged soon: no clock jumps, for the age of a purge must
//!                  exceed what clocks are wrong by, and no cut outlasts the age of a context
//! seed mod 8 = 5   few rows, stamped by two nodes whose power is cut while they commit, time and again, and that
//!                  are back before others have told them what they had sent
//! seed mod 8 = 6   rows of which owners keep no hints, so that only comparing makes replicas equal, and
//!                  digests that are trusted permanently, so that no row may vanish
//! seed mod 8 = 7   rows, while partitions move all the time: links are slow and cut, so that some have missed
//!                  what was written, and others do not know yet who is to hold it. Of four such seeds nodes give
//!                  away all that they hold and take it back in two, in one rows get other numbers of copies, and
//!                  in one all of this happens
//! seed mod 32 = 17 rows, and logged batches over some of them
//! seed mod 16 = 9  one of a few scenarios while a partition moves, each in its turn, and no random faults
//! seed mod 128 = 97, 99   the scenario of a repair that fails: in reads of a partition, and of a row
//! seed mod 128 = 98       the scenario of a partition that comes back to a node that has just dropped it
//! ```
//!
//! In most seeds of the kinds 4 to 6, and in those with batches, partitions move now and then too, nodes leave, and
//! one loses its disk. With those of kind 7 and the scenarios that makes half of all seeds.

use std::time::Duration;

use server::clock::Random;

use crate::host::NODES;
use crate::scenarios::{PURGE_AGE, Scenario};
use crate::tables::Table;

/// What a seed is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Plan {
    /// Rows.
    Rows,
    /// Rows and metadata.
    Definitions,
    /// Rows that others keep for dead replicas.
    StandIns,
    /// Rows of which one node has the last copy, and is down.
    LastCopies,
    /// Rows that are removed and purged.
    Purges,
    /// Rows on nodes that end while they commit.
    Crashes,
    /// Rows of which no hints are kept.
    Unhinted,
    /// Rows whose partitions go from node to node.
    Moves,
    /// Rows of a partition for which something certain goes wrong, mostly just when it moves.
    Scenario(Scenario),
}

/// Why partitions move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mover {
    /// A node gives away all that it holds, or takes its share again.
    Weight,
    /// Rows get another number of copies.
    Factor,
    /// A node leaves, and another one comes.
    Leave,
    /// A node loses its disk, and another one comes to its place.
    Disk,
}

impl Plan {
    /// The plan of a seed.
    pub(crate) fn of(seed: u64) -> Self {
        match seed % 8 {
            _ if matches!(seed % 128, 97 | 99) => Self::Scenario(Scenario::SpareRepair),
            _ if seed % 128 == 98 => Self::Scenario(Scenario::DroppedAndBack),
            0 => Self::Definitions,
            2 => Self::StandIns,
            3 => Self::LastCopies,
            4 => Self::Purges,
            5 => Self::Crashes,
            6 => Self::Unhinted,
            7 => Self::Moves,
            _ if seed % 16 == 9 => Self::Scenario(Scenario::numbered(seed / 16)),
            _ => Self::Rows,
        }
    }

    /// Whether clients write batches too: in half of the seeds that are about nothing but rows.
    pub(crate) fn writes_batches(self, seed: u64) -> bool {
        self == Self::Rows && seed % 32 == 17
    }

    /// Whether all that goes wrong is part of a scenario.
    pub(crate) fn is_scenario(self) -> bool {
        matches!(self, Self::Scenario(_))
    }

    /// How often something has partitions move in the run of a seed, beside all else.
    pub(crate) fn moves(self, seed: u64) -> u32 {
        match self {
            Self::Definitions
            | Self::LastCopies
            | Self::StandIns
            | Self::Scenario(Scenario::SpareRepair) => 0,
            Self::Moves => 60,
            Self::Rows => 4 * u32::from((seed / 16) % 2 == 1),
            Self::Scenario(_) => 1,
            _ => 4 * u32::from(!(seed / 8).is_multiple_of(4)),
        }
    }

    /// Why partitions move next.
    pub(crate) fn mover(self, seed: u64, random: &Random) -> Mover {
        match (self, (seed / 8) % 4) {
            (Self::Moves, 0 | 2) => Mover::Weight,
            (Self::Moves, 1) => Mover::Factor,
            _ => [Mover::Weight, Mover::Factor, Mover::Leave, Mover::Disk][random.below(4)],
        }
    }

    /// The numbers of copies that rows may have.
    pub(crate) fn factors(self, seed: u64) -> &'static [u8] {
        match self {
            Self::StandIns => &[1],
            Self::Definitions | Self::LastCopies => &[3],
            Self::Moves if (seed / 8) % 4 == 1 => &[3, 2, 1],
            Self::Scenario(_) => &[3, 2, 1],
            _ => &[3, 2],
        }
    }

    /// The age of removed rows at which they are purged, if that is to happen within a run.
    pub(crate) fn purge_age(self) -> Option<Duration> {
        match self {
            Self::Purges => Some(Duration::from_secs(10)),
            Self::Scenario(Scenario::Purged) => Some(PURGE_AGE),
            _ => None,
        }
    }

    /// The time between two rounds of anti-entropy: long where what one replica has missed is to stay missed until
    /// partitions have moved.
    pub(crate) fn repair_interval(self) -> Duration {
        Duration::from_secs(match self {
            Self::Scenario(_) => 20,
            Self::Moves => 12,
            _ => 3,
        })
    }

    /// How many copies a row has to begin with.
    pub(crate) fn replicas(self) -> u8 {
        if self == Self::StandIns { 1 } else { 3 }
    }

    /// How long a digest is trusted: where rows vanish not long, so that a run need not wait for one
    /// to be missed.
    pub(crate) fn scrub_interval(self) -> Duration {
        if self == Self::Unhinted { Duration::from_hours(1) } else { Duration::from_secs(5) }
    }

    /// The number of what a client does next: where others stand in, nothing on the first of the tables
    /// where they may not; where last copies count, only what is acknowledged with two of them.
    pub(crate) fn act(self, random: &Random) -> usize {
        match self {
            Self::StandIns => 16 + random.below(24),
            Self::LastCopies => random.below(16),
            _ => random.below(40),
        }
    }

    /// Whether all clients write the same few rows by way of the same two nodes, which are also those that
    /// fail: so that more often a row is written when its node has just lost or returned it.
    fn is_narrow(self) -> bool {
        matches!(self, Self::StandIns | Self::Crashes)
    }

    /// How many rows of a table clients write.
    pub(crate) fn rows(self, table: Table) -> usize {
        match self {
            Self::StandIns | Self::Crashes => 2,
            _ => table.rows(),
        }
    }

    /// A node that clients speak to.
    pub(crate) fn coordinator(self, random: &Random) -> u8 {
        let count = if self.is_narrow() { 2 } else { NODES };
        u8::try_from(random.below(count.into())).expect("there are few nodes")
    }

    /// How long a client thinks between two things that it does, at most.
    pub(crate) fn think_max(self) -> Duration {
        match self {
            Self::Purges => Duration::from_millis(400),
            Self::StandIns | Self::LastCopies => Duration::from_millis(250),
            _ => Duration::from_millis(80),
        }
    }

    /// How many things a client does, and for how long at most where so much fails that it takes longer.
    pub(crate) fn work(self) -> (usize, Duration) {
        // Until a node answers that has lost its log.
        match self {
            Self::LastCopies => (72, Duration::from_secs(11)),
            Self::Moves => (120, Duration::from_secs(16)),
            _ => (32, Duration::from_secs(6)),
        }
    }

    /// How long nothing passes between two nodes, at most.
    pub(crate) fn cut_ms_max(self) -> u64 {
        if self == Self::Purges { 2_000 } else { 7_000 }
    }
}
