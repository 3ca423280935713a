//! Decides when a ring partition has enough garbage to be worth a scan.
//!
//! The commit loop reports each tombstone and each expiry time that it writes. A scan is due when
//! about an eighth of the rows are dead. That bounds both the wasted space and the rows that are read
//! per dead row. Each scan replaces the estimates by what it has found.
//!
//! All times are in microseconds since the Unix epoch.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::cells::{DecodeError, Row};
use crate::plain::{ABSENT, PlainRow};
use crate::version::{Expiry, Siblings};

/// A scan is due when one row in this many is dead.
const DEAD_DIVISOR: u64 = 8;

/// Less garbage is due when `gc.age` has passed once for this many rows. A short `gc.age` then also
/// applies to a few dead rows among many.
const ROWS_PER_AGE: i64 = 10_000_000;

/// A row counts once more for each multiple of this size.
const ROW_BYTES: usize = 1 << 10;

/// The number of distinct times in a forecast.
const TIMES_MAX: usize = 16;

/// Times are rounded up to a multiple of this.
const TIME_STEP_US: i64 = 250_000;

/// What a written value leaves to be removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Garbage {
    /// Tombstones or null cells, which the next round of purging should see.
    Deleted,
    /// Something that is dead from this time on.
    At(i64),
}

impl Garbage {
    /// Range tombstones. They are due at once, because they may hide many rows.
    pub const OF_RANGES: Self = Self::At(0);

    /// Classifies an LWW row or merge operand. Returns `None` if all of it lives forever.
    pub fn of_row(row: &Row) -> Option<Self> {
        let deleted = || (row.is_removal() || row.has_null_element()).then_some(Self::Deleted);
        earliest(row.expiries()).or_else(deleted)
    }

    /// Like [`Self::of_row`], for an encoded row. A plain row with data is not decoded.
    ///
    /// # Errors
    /// As [`Row::decode`].
    pub fn of_encoded(bytes: &Bytes) -> Result<Option<Self>, DecodeError> {
        let mut row = PlainRow::default();
        if row.read_lww(bytes).is_some() && row.expiry(&[]) != ABSENT {
            return Ok(earliest(row.columns.iter().map(|column| column.expiry).chain(row.marker)));
        }
        Ok(Self::of_row(&Row::decode(bytes)?))
    }

    /// Like [`Self::of_row`], for a row of a siblings table or a merge table.
    pub fn of_siblings(row: &Siblings) -> Option<Self> {
        earliest(row.expiries()).or_else(|| row.is_removal().then_some(Self::Deleted))
    }
}

/// Merge tables store their nulls as expired at the beginning of time.
fn earliest(expiries: impl Iterator<Item = Expiry>) -> Option<Garbage> {
    let times = expiries.filter_map(|expiry| match expiry {
        Expiry::At(at) if at > i64::MIN => Some(at),
        _ => None,
    });
    times.min().map(Garbage::At)
}

/// The number of rows that a stored value of this size counts as.
pub fn weight_of(len: usize) -> u64 {
    1 + (len / ROW_BYTES) as u64
}

/// The expected garbage of one table in one ring partition. Amounts are sums of [`weight_of`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Forecast {
    /// The rows at the last scan.
    pub rows: u64,
    /// When that scan ended.
    pub scanned_us: i64,
    deleted: u64,
    /// Ascending times, each with the rows that need work from then on.
    due: Vec<(i64, u64)>,
}

impl Forecast {
    /// Adds garbage.
    pub fn add(&mut self, garbage: Garbage, weight: u64) {
        let Garbage::At(at) = garbage else { return self.deleted += weight };
        let at = at.saturating_add(TIME_STEP_US - 1) / TIME_STEP_US * TIME_STEP_US;
        match self.due.binary_search_by_key(&at, |(at, _)| *at) {
            Ok(index) => self.due[index].1 += weight,
            Err(index) => self.due.insert(index, (at, weight)),
        }
        if self.due.len() > TIMES_MAX {
            // Postpone the entry for which that adds the least waiting.
            let waiting = |index: &usize| {
                let (at, weight) = self.due[*index];
                let (next, _) = self.due[index + 1];
                next.abs_diff(at).saturating_mul(weight)
            };
            let index = (0..TIMES_MAX).min_by_key(waiting).expect("the range is not empty");
            let (_, weight) = self.due.remove(index);
            self.due[index].1 += weight;
        }
    }

    /// Records that some garbage may not have been counted. That alone makes a scan due only after
    /// a time that grows with the rows.
    pub fn add_uncounted(&mut self, now: i64) {
        self.rows = self.rows.max(self.dead(i64::MAX, true));
        (self.deleted, self.scanned_us) = (self.deleted.max(1), now);
    }

    /// Removes the garbage, at the start of a scan.
    pub fn clear(&mut self) {
        (self.deleted, self.due) = Default::default();
    }

    /// Takes over the result of a scan. The garbage that was added since its start stays.
    pub fn absorb(&mut self, scanned: Self) {
        (self.rows, self.scanned_us) = (scanned.rows, scanned.scanned_us);
        self.deleted += scanned.deleted;
        scanned.due.into_iter().for_each(|(at, weight)| self.add(Garbage::At(at), weight));
    }

    /// Returns the garbage that a scan could work on at `now`. Tombstones count only `with_deleted`.
    pub fn dead(&self, now: i64, with_deleted: bool) -> u64 {
        let due = self.due.iter().take_while(|(at, _)| *at <= now).map(|(_, weight)| weight);
        due.sum::<u64>() + if with_deleted { self.deleted } else { 0 }
    }

    /// Whether a scan is due. `age` is `gc.age` in microseconds.
    pub fn is_due(&self, now: i64, age: i64, with_deleted: bool) -> bool {
        let dead = self.dead(now, with_deleted);
        let patience = (age / ROWS_PER_AGE).saturating_mul(self.rows.cast_signed());
        dead > 0 && (dead * DEAD_DIVISOR >= self.rows || now - self.scanned_us >= patience)
    }

    /// Whether half of the rows are dead, so that a scan must not pause.
    pub fn is_urgent(&self, now: i64) -> bool {
        self.rows > 0 && 2 * self.dead(now, true) >= self.rows
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cells::WriteStamp;

    const DAY: i64 = 86_400_000_000;

    #[test]
    fn a_scan_is_due_at_an_eighth_or_after_a_time_that_grows_with_the_rows() {
        let mut forecast = Forecast { rows: 8_000_000, ..Forecast::default() };
        assert!(!forecast.is_due(999 * DAY, 10 * DAY, true), "there is no garbage");
        forecast.add(Garbage::At(DAY), 999_999);
        forecast.add(Garbage::Deleted, 1);
        let due = [(DAY - 1, true), (DAY, false), (DAY, true), (8 * DAY, false)];
        let due = due.map(|(now, with_deleted)| forecast.is_due(now, 10 * DAY, with_deleted));
        assert_eq!(due, [false, false, true, true]);
    }

    #[test]
    fn only_tombstones_null_elements_and_expiring_values_are_garbage() {
        let stamp = WriteStamp { timestamp: 5, operation: 1 };
        let mut row = Row::default();
        row.delete(1);
        assert_eq!(Garbage::of_row(&row), Some(Garbage::Deleted));
        row.mark(stamp, Expiry::Never);
        row.set(1, stamp, Expiry::Never, None);
        assert_eq!(Garbage::of_row(&row), None);
        row.set_element(2, "path".into(), stamp, Expiry::Never, None);
        assert_eq!(Garbage::of_row(&row), Some(Garbage::Deleted));
        row.set(3, stamp, Expiry::At(9), Some("value".into()));
        assert_eq!(Garbage::of_row(&row), Some(Garbage::At(9)));
    }

    proptest! {
        #[test]
        fn garbage_is_never_lost_and_never_due_early(
            times in prop::collection::vec(0..DAY, 1..200), now in 0..DAY,
        ) {
            let mut forecast = Forecast::default();
            for at in &times {
                forecast.add(Garbage::At(*at), 1);
            }
            prop_assert!(forecast.due.len() <= TIMES_MAX);
            prop_assert_eq!(forecast.dead(DAY, false), times.len() as u64);
            let dead = times.iter().filter(|at| **at <= now).count() as u64;
            prop_assert!(forecast.dead(now, false) <= dead);
        }
    }
}
