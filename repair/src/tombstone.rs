//! Tombstone garbage collection: decides when a deleted row may be purged.
//!
//! A tombstone prevents a delayed copy of the deleted data from resurrecting it. It may be purged
//! only when no such copy can still arrive.
//!
//! Invariant: a row is purged only after two confirmations that are at least its table's *wait*
//! apart. Each must find that all replicas hold exactly the same bytes, and that no member holds a
//! hint or a stand-in's row in that ring partition. In addition, no node accepts a row state that
//! was read or created more than half of the wait ago. Anything in flight at the first confirmation
//! is therefore rejected by the time of the second.
//!
//! ```text
//! all hold T ─── the wait ───> all still hold T: purged     a replica that missed the purge
//! first confirmation           (unchanged in between)       resends T, and the cycle restarts
//! ```
//!
//! Expired data counts as deleted once it has expired by the clock of every replica. Age alone is
//! not enough, because a read repair that was sent before T reached all replicas may arrive
//! afterwards.
//!
//! The null cells of a live LWW row follow the same rule, with those cells as T. The rest of the
//! row may change between the confirmations. So do range tombstones, for which a confirmation must
//! find that no replica stores anything that they cover.
//!
//! In the server, `upkeep/reclaim/visit` applies these rules.

mod stretch;

use bytes::Bytes;

use crate::cells::{self, Kind, Ranges, kind_of};
use crate::version::Siblings;

pub use stretch::{DeadRows, PurgeConfirmation, STRETCH_BYTES_MAX, STRETCH_ROWS_MAX, Stretch};

/// The first byte of a stored confirmation of cells.
const CELLS_FORMAT: u8 = 2;

/// Whether a stored value has no live data at `now`, in microseconds since the Unix epoch. Range
/// tombstones never have live data. Returns `false` for an unreadable value.
pub fn is_removed(value: &Bytes, now: i64) -> bool {
    match kind_of(value) {
        Some(Kind::Siblings) => Siblings::decode(value)
            .is_ok_and(|row| !row.is_unwritten() && row.living(now).next().is_none()),
        Some(Kind::Row) => cells::Row::decode(value).is_ok_and(|row| !row.is_living(now)),
        Some(Kind::Ranges) => Ranges::decode(value).is_ok(),
        Some(Kind::Poisoned) | None => false,
    }
}

/// The part of a stored value that two confirmations allow to be purged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConfirmedPart {
    /// The null cells of a live LWW row.
    Cells(cells::Row),
    /// Range tombstones of a CQL partition.
    Ranges(Ranges),
}

impl ConfirmedPart {
    /// Decodes a part. Returns `None` if `bytes` is neither a row nor range tombstones.
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        match kind_of(bytes)? {
            Kind::Row => cells::Row::decode(bytes).ok().map(Self::Cells),
            Kind::Ranges => Ranges::decode(bytes).ok().map(Self::Ranges),
            Kind::Siblings | Kind::Poisoned => None,
        }
    }

    /// The approximate size in memory, in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Cells(row) => row.bytes(),
            Self::Ranges(ranges) => ranges.bytes(),
        }
    }

    /// Removes the part from a stored value. Returns the number of cells or ranges that are gone,
    /// and what remains, if anything. Returns `None` if the value does not change.
    pub fn purge_from(&self, value: &Bytes) -> Option<(usize, Option<Vec<u8>>)> {
        match self {
            Self::Cells(confirmed) => {
                let mut row = cells::Row::decode(value).ok()?;
                let count = row.purge_cells(confirmed);
                (count > 0).then(|| (count, (!row.is_unwritten()).then(|| row.encode())))
            }
            Self::Ranges(confirmed) => {
                let mut ranges = Ranges::decode(value).ok()?;
                let count = ranges.purge(confirmed);
                (count > 0).then(|| (count, (!ranges.is_empty()).then(|| ranges.encode())))
            }
        }
    }
}

/// Returns the time of the latest write to a stored row, in microseconds since the Unix epoch.
/// Returns `None` if the time is unknown, as in last-write-wins tables, whose timestamps come from
/// clients.
pub fn written_us(value: &Bytes) -> Option<i64> {
    if kind_of(value)? != Kind::Siblings {
        return None;
    }
    let row = Siblings::decode(value).ok()?;
    let written = row.versions().iter().map(|version| version.write_time);
    written.chain([row.removed_at()]).max()
}

/// What a replica knows about a row that another replica salvaged from a damaged store. The
/// salvaged row may predate a purge.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Recall {
    /// The replica holds the row or its tombstone.
    Held,
    /// The replica once held the row and now has no trace of it, which only a purge can cause.
    Purged,
    /// The replica has no trace of the row, and may never have held it.
    Unsure,
}

impl Recall {
    /// Returns the wire encoding.
    pub fn byte(self) -> u8 {
        match self {
            Self::Held => b'H',
            Self::Purged => b'P',
            Self::Unsure => b'U',
        }
    }

    /// Decodes the wire encoding. An unknown byte becomes [`Self::Held`], which keeps the row.
    pub fn read(byte: u8) -> Self {
        match byte {
            b'P' => Self::Purged,
            b'U' => Self::Unsure,
            _ => Self::Held,
        }
    }
}

/// Whether a row was purged, according to its other replicas. All `others` must have responded, at
/// least one must report a purge, and none may hold the row.
pub fn was_purged(recalls: &[Recall], others: usize) -> bool {
    recalls.len() == others && recalls.contains(&Recall::Purged) && !recalls.contains(&Recall::Held)
}

/// What a node with old rows knows about another replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicaHealth {
    /// It has responded, and is not behind its fence.
    Intact,
    /// It is behind its fence, or has been declared lost.
    GoneBack,
    /// It has not responded.
    Unknown,
}

/// What happens to the rows of a ring partition that may predate a purge.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OldRowsVerdict {
    /// The other replicas have every acknowledged write.
    Drop,
    /// The replicas that have not responded decide.
    Wait,
    /// The rows may be the last copies. Deleted rows may return.
    Keep,
    /// No other replica exists, so none has purged a row.
    Unreplicated,
}

impl OldRowsVerdict {
    /// Judges a ring partition with `replicas` replicas, of which `others` are not this node.
    ///
    /// Half of the replicas would overlap every `QUORUM`. The rule asks for a majority, because
    /// one half may be a data center that has missed the other's `LOCAL_QUORUM` writes.
    pub fn of(replicas: usize, others: &[ReplicaHealth]) -> Self {
        let needed = (replicas / 2 + 1).min(others.len());
        let count = |health| others.iter().filter(|other| **other == health).count();
        if others.is_empty() {
            Self::Unreplicated
        } else if count(ReplicaHealth::Intact) >= needed {
            Self::Drop
        } else if others.len() - count(ReplicaHealth::GoneBack) >= needed {
            Self::Wait
        } else {
            Self::Keep
        }
    }
}

/// The first confirmation of some null cells of a live row, or of some range tombstones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CellConfirmation {
    /// The encoding of a [`ConfirmedPart`].
    pub cells: Bytes,
    /// The time of the first confirmation, in microseconds since the Unix epoch.
    pub since: i64,
}

impl CellConfirmation {
    /// Whether a second confirmation at `now` allows the purge. `age` is in microseconds.
    pub fn is_ripe(&self, now: i64, age: i64) -> bool {
        now.saturating_sub(self.since) >= age
    }

    /// Encodes the record as format byte, time and cells.
    pub fn encode(&self) -> Vec<u8> {
        [&[CELLS_FORMAT][..], &self.since.to_be_bytes(), &self.cells].concat()
    }

    /// Decodes a stored record. Returns `None` if it is anything else.
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let (since, cells) = bytes.strip_prefix(&[CELLS_FORMAT])?.split_first_chunk()?;
        let since = i64::from_be_bytes(*since);
        let cells = bytes.slice_ref(cells);
        crate::is_sound(&cells).then_some(Self { cells, since })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cells::{Expiry, Row, WriteStamp};
    use crate::version::{Actor, Columns, Dot, Version};

    #[test]
    fn a_row_counts_as_purged_if_one_replica_purged_it_and_none_holds_it() {
        use Recall::{Held, Purged, Unsure};
        for purged in [&[Purged][..], &[Unsure, Purged], &[Purged, Purged]] {
            assert!(was_purged(purged, purged.len()), "{purged:?}");
            assert!(!was_purged(purged, purged.len() + 1), "one replica did not respond");
        }
        for kept in [&[][..], &[Unsure, Unsure], &[Purged, Held], &[Held]] {
            assert!(!was_purged(kept, kept.len()), "{kept:?}");
        }
        for recall in [Held, Purged, Unsure] {
            assert_eq!(Recall::read(recall.byte()), recall);
        }
        assert_eq!(Recall::read(0), Held);
    }

    #[test]
    fn old_rows_are_dropped_only_for_an_intact_majority() {
        use OldRowsVerdict::{Drop, Keep, Unreplicated, Wait};
        use ReplicaHealth::{GoneBack, Intact, Unknown};
        for (replicas, others, verdict) in [
            (1, &[][..], Unreplicated),
            (1, &[Intact], Drop),
            (2, &[Intact], Drop),
            (2, &[Unknown], Wait),
            (2, &[GoneBack], Keep),
            (2, &[Intact, Unknown], Wait),
            (3, &[Intact, Intact], Drop),
            (3, &[Intact, Unknown], Wait),
            (3, &[GoneBack, Unknown], Keep),
            (5, &[Intact, Intact, Intact, GoneBack], Drop),
            (5, &[Intact, Intact, Unknown, GoneBack], Wait),
            (6, &[Intact, Intact, Intact, GoneBack, GoneBack], Keep),
        ] {
            assert_eq!(OldRowsVerdict::of(replicas, others), verdict, "{replicas} {others:?}");
        }
    }

    #[test]
    fn only_server_timestamps_give_the_write_time_of_a_row() {
        let mut row = Row::default();
        row.delete(11);
        assert_eq!(written_us(&row.encode().into()), None);
        let actor = Actor { store: ring::StoreId(1), epoch: 1 };
        let version = |counter: u64, write_time| {
            let counter = counter.try_into().unwrap();
            let dot = Dot { actor, counter };
            Version { dot, write_time, marker: None, columns: Columns::default() }
        };
        let versions = vec![version(1, 9), version(2, 5)];
        let vector = versions.iter().map(|version| version.dot).collect();
        let row = Siblings::from_parts(vector, versions, 7).unwrap();
        assert_eq!(written_us(&row.encode().into()), Some(9));
    }

    #[test]
    fn the_encoding_of_a_cell_confirmation_is_stable() {
        let cells = Bytes::from(Row::default().encode());
        let golden = Bytes::from([&[2, 0, 0, 0, 0, 0, 0, 1, 2][..], &cells].concat());
        let confirmed = CellConfirmation { cells, since: 0x0102 };
        assert_eq!(confirmed.encode(), golden);
        assert_eq!(CellConfirmation::decode(&golden), Some(confirmed));
        assert_eq!(CellConfirmation::decode(&golden.slice(..golden.len() - 1)), None);
        assert_eq!(PurgeConfirmation::decode(&Bytes::new(), &golden), None);
    }

    #[test]
    fn a_row_is_deleted_if_it_has_no_visible_data() {
        let stamp = WriteStamp { timestamp: 5, operation: 1 };
        let row = |change: &dyn Fn(&mut Row)| {
            let mut row = Row::default();
            change(&mut row);
            Bytes::from(row.encode())
        };
        let value = || Some(Bytes::from_static(b"v"));
        let living = row(&|row| row.set(1, stamp, Expiry::Never, value()));
        let expiring = row(&|row| row.set(1, stamp, Expiry::At(100), value()));
        let null = row(&|row| row.set(1, stamp, Expiry::Never, None));
        let deleted = row(&|row| row.delete(9));
        assert!(!is_removed(&living, i64::MAX));
        assert!(!is_removed(&expiring, 99) && is_removed(&expiring, 100));
        assert!(is_removed(&null, 0) && is_removed(&deleted, 0));
        let mut ranges = Ranges::default();
        ranges.cover(Bytes::new(), None, 3);
        assert!(is_removed(&ranges.encode().into(), 0));
        assert!(!is_removed(&Bytes::from_static(b"\xf1 nothing"), 0));
        assert!(!is_removed(&Bytes::new(), 0));
    }

    #[test]
    fn a_versioned_row_is_deleted_if_no_version_is_live() {
        let actor = Actor { store: ring::StoreId(1), epoch: 1 };
        let dot = Dot { actor, counter: std::num::NonZeroU64::MIN };
        let version = |marker| {
            let columns = Columns::default();
            Version { dot, write_time: 1, marker: Some(marker), columns }
        };
        let row = |versions: Vec<Version>| {
            let vector = [dot].into_iter().collect();
            Bytes::from(Siblings::from_parts(vector, versions, 0).unwrap().encode())
        };
        assert!(is_removed(&row(Vec::new()), 0));
        assert!(!is_removed(&row(vec![version(Expiry::Never)]), i64::MAX));
        let expiring = row(vec![version(Expiry::At(100))]);
        assert!(!is_removed(&expiring, 99) && is_removed(&expiring, 100));
        assert!(!is_removed(&Siblings::default().encode().into(), 0), "the row was never written");
    }
}
