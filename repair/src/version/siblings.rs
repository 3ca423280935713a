//! A siblings row: a version vector and the versions that no write has superseded.
//!
//! If the vector covers a dot that has no version, that write was overwritten or deleted, or was
//! itself a deletion. If the vector does not cover a dot, this replica has never seen the write.
//! [`Siblings::merge`] therefore keeps a version if both rows hold it, or if the other row has not
//! seen it. This merge is a join.
//!
//! ```text
//! (a,4):3  (b,1):1     a stamped three writes to this row in actor epoch 4, and b stamped one
//!   (a,4):3 = v3       only a's third write is current; a client read and overwrote b's write
//! ```
//!
//! A dot identifies one write. If two different versions ever have the same dot, the merge keeps
//! both (the union of that dot's versions) and reports the duplicate.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use super::order::drop_overtaken;
use super::{Columns, DecodeError, Dot, Expiry, VersionVector, Write};

/// The row contents that one write produced. Versions are ordered by dot, then by content.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Version {
    /// The dot of the write.
    pub dot: Dot,
    /// When it was written, by the writer's hybrid logical clock, in microseconds since the Unix
    /// epoch.
    pub write_time: i64,
    /// The expiry of the row marker, which keeps the version live without any columns. If `None`,
    /// only columns keep it live. INSERT sets the marker, and UPDATE inherits it from its base.
    pub marker: Option<Expiry>,
    /// The columns. Absent columns are null.
    pub columns: Columns,
}

impl Version {
    /// Whether the version is visible at `now`: its marker or one of its columns has not expired.
    pub fn is_living(&self, now: i64) -> bool {
        self.marker.is_some_and(|marker| !marker.is_over(now))
            || self.columns.living(now).next().is_some()
    }

    pub(super) fn memory(&self) -> usize {
        size_of::<Self>() + self.columns.as_bytes().len()
    }
}

/// One row of a siblings table. The default is a row that was never written.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Siblings {
    vector: VersionVector,
    /// Strictly ascending; the vector covers their dots.
    versions: Vec<Version>,
    removed_at: i64,
}

/// What a merge did.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Merged {
    /// Whether the row changed.
    pub changed: bool,
    /// The number of incoming versions whose dot has different content locally. A nonzero count
    /// means that a store minted a dot twice, and should raise an alert.
    pub duplicate_dots: usize,
}

impl Siblings {
    /// Validates the parts and builds a row from them.
    ///
    /// # Errors
    /// [`DecodeError`] if the versions are not strictly ascending, the vector does not cover them
    /// all, or `removed_at` is negative.
    pub fn from_parts(
        vector: VersionVector,
        versions: Vec<Version>,
        removed_at: i64,
    ) -> Result<Self, DecodeError> {
        if removed_at < 0 {
            return Err(DecodeError::NegativeRemoval);
        }
        if !versions.is_sorted_by(|one, next| one < next) {
            return Err(DecodeError::VersionsOutOfOrder);
        }
        if !versions.iter().all(|version| vector.covers(version.dot)) {
            return Err(DecodeError::UncoveredDot);
        }
        Ok(Self { vector, versions, removed_at })
    }

    /// The writes that this replica has seen. A reader of the row gets this as its causal context.
    pub fn vector(&self) -> &VersionVector {
        &self.vector
    }

    /// The versions that no write has superseded, including expired ones, sorted by dot.
    pub fn versions(&self) -> &[Version] {
        &self.versions
    }

    /// The time of the last write that removed versions without adding one, in microseconds since
    /// the Unix epoch. It is 0 if there was no such write.
    pub fn removed_at(&self) -> i64 {
        self.removed_at
    }

    /// The latest write time or removal time in the row, or 0 if there is none.
    pub fn latest_time(&self) -> i64 {
        self.versions.iter().map(|version| version.write_time).fold(self.removed_at, i64::max)
    }

    /// The approximate memory of the decoded row, in bytes.
    pub fn memory(&self) -> usize {
        self.versions.iter().map(Version::memory).sum::<usize>()
            + self.vector.len() * size_of::<Dot>()
    }

    /// Keeps only what a reader has seen of the row. The result must not be merged into a row.
    #[must_use]
    pub fn without_versions(self) -> Self {
        Self { versions: Vec::new(), ..self }
    }

    /// Whether the row was never written.
    pub fn is_unwritten(&self) -> bool {
        self.vector.is_empty()
    }

    /// Whether the row has a history but no versions.
    pub fn is_tombstone(&self) -> bool {
        !self.is_unwritten() && self.versions.is_empty()
    }

    /// Whether the row has cells of a merge table.
    pub fn has_cells(&self) -> bool {
        self.versions.iter().any(Version::is_cell)
    }

    /// Whether the row has a history, but nothing that is live at any time.
    pub fn is_removal(&self) -> bool {
        !self.is_unwritten() && !self.versions.iter().any(|version| version.is_living(i64::MIN))
    }

    /// Returns the versions that are live at `now`, newest first, with ties ordered by dot.
    pub fn living(&self, now: i64) -> impl ExactSizeIterator<Item = &Version> {
        let living = self.versions.iter().filter(|version| version.is_living(now));
        let mut newest_first: SmallVec<[&Version; 8]> = living.collect();
        newest_first.sort_by_key(|version| Reverse(version.write_time));
        newest_first.into_iter()
    }

    /// Merges `other` into `self`. This is a join.
    ///
    /// Cost: one lookup in the other row's vector for each version.
    pub fn merge(&mut self, other: &Self) -> Merged {
        let before = self.versions.len();
        self.versions.retain(|version| other.keeps(version));
        let kept = self.versions.len();
        let new = |version: &&Version| {
            self.keeps(version) && self.versions.binary_search(version).is_err()
        };
        let new: SmallVec<[&Version; 8]> = other.versions.iter().filter(new).collect();
        let duplicate_dots = new.iter().filter(|version| self.holds(version.dot)).count();
        self.versions.extend(new.into_iter().cloned());
        if self.versions.len() > kept {
            self.versions.sort_unstable();
        }
        let has_news = !self.vector.includes(&other.vector);
        if has_news && !other.vector.includes(&self.vector) {
            drop_overtaken(&mut self.versions);
        }
        let changed = before != kept
            || self.versions.len() > kept
            || has_news
            || self.removed_at < other.removed_at;
        self.vector.join(&other.vector);
        self.removed_at = self.removed_at.max(other.removed_at);
        Merged { changed, duplicate_dots }
    }

    /// Returns when each marker and each column expires.
    pub(crate) fn expiries(&self) -> impl Iterator<Item = Expiry> {
        self.versions.iter().flat_map(|version| {
            version.columns.iter().map(|column| column.expiry).chain(version.marker)
        })
    }

    /// Removes the versions that have expired entirely at `now`, and the cells of the `dropped`
    /// columns. Returns whether there were any.
    ///
    /// The vector still covers their dots, so they count as deleted. A version that is partly live
    /// stays whole, because the content of a dot never changes. A merge table keeps its nulls and
    /// resets, and the expired cells that hide live ones.
    pub(crate) fn drop_expired(&mut self, now: i64, dropped: &[u32]) -> bool {
        let of_cells = self.has_cells().then(|| {
            let expired = self.expiring_cells().into_iter().filter(|(at, _)| *at <= now);
            expired.map(|(_, version)| version.dot).collect::<BTreeSet<_>>()
        });
        let expired = self.versions.extract_if(.., |version| {
            let may_go = of_cells.as_ref().is_none_or(|dots| dots.contains(&version.dot));
            (may_go && !version.is_living(now))
                || version.cell().is_some_and(|cell| dropped.contains(&cell.column))
        });
        let Some(written) = expired.map(|version| version.write_time).max() else { return false };
        self.remove_at(written);
        true
    }

    /// Splits the row into parts whose join is the row. The versions come first, grouped by actor.
    /// A part has at most `bytes_max` bytes of columns, unless it has only one actor. The actors
    /// without a version come last, so that a superseded version is not dropped before its
    /// replacement arrives.
    ///
    /// The actors that hold resets of counters all go into the first part, whatever its size. A
    /// replica that had dropped a shard without getting its reset would count wrongly.
    pub(crate) fn cut(&self, bytes_max: usize) -> Vec<Self> {
        let first = Self { removed_at: self.removed_at, ..Self::default() };
        let mut parts = vec![first];
        let mut bytes = 0;
        let mut rest: BTreeMap<_, _> = self.vector.dots().map(|dot| (dot.actor, dot)).collect();
        let actors = self.versions.chunk_by(|one, next| one.dot.actor == next.dot.actor);
        let (with_resets, others): (Vec<_>, Vec<_>) =
            actors.partition(|versions| versions.iter().any(Version::is_reset));
        let together = with_resets.len();
        for (number, versions) in with_resets.into_iter().chain(others).enumerate() {
            let len: usize = versions.iter().map(|version| version.columns.as_bytes().len()).sum();
            if number >= together && bytes > 0 && bytes + len > bytes_max {
                parts.push(Self::default());
                bytes = 0;
            }
            bytes += len;
            let part = parts.last_mut().expect("`parts` is never empty");
            part.vector.join(&rest.remove(&versions[0].dot.actor).into_iter().collect());
            part.versions.extend_from_slice(versions);
        }
        parts[0].versions.sort();
        parts.push(Self { vector: rest.into_values().collect(), versions: Vec::new(), ..*self });
        parts.retain(|part| *part != Self::default());
        parts
    }

    /// Drops the versions that `write` has seen or whose dots are in `own`, and joins its context
    /// into the vector. Returns the number of versions dropped.
    pub(super) fn replace(&mut self, write: &Write, own: &[Dot]) -> usize {
        let before = self.versions.len();
        self.versions.retain(|version| !write.has_seen(version.dot) && !own.contains(&version.dot));
        self.vector.join(&write.context);
        before - self.versions.len()
    }

    /// Adds `dot` to the vector without adding a version.
    pub(super) fn record(&mut self, dot: Dot) {
        self.vector.record(dot);
    }

    /// Adds a version with a newly minted dot.
    pub(super) fn add(&mut self, version: Version) {
        assert!(!self.vector.covers(version.dot), "a dot is minted once");
        self.vector.record(version.dot);
        let at = self.versions.partition_point(|other| other < &version);
        self.versions.insert(at, version);
    }

    /// Notes that versions were removed at `time`.
    pub(super) fn remove_at(&mut self, time: i64) {
        self.removed_at = self.removed_at.max(time);
    }

    /// Whether a version from another replica survives a merge with this row.
    fn keeps(&self, version: &Version) -> bool {
        !self.vector.covers(version.dot) || self.holds(version.dot)
    }

    /// Whether this row has a version with `dot`.
    fn holds(&self, dot: Dot) -> bool {
        self.versions.binary_search_by_key(&dot, |version| version.dot).is_ok()
    }
}

#[cfg(test)]
mod tests;
