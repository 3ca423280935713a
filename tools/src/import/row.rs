//! A row as the import reads it: serialized values with their write times and expiry.
//!
//! Cassandra and Starling serialize values alike, so they are not decoded.

use std::cmp::Reverse;

use bytes::Bytes;
use types::{CqlType, Value};

use super::layout::{Field, Layout};

/// By how much two write times or two expiry times may differ and count as equal. A TTL is read and
/// written at different moments, and an application that writes to both clusters may let each
/// driver choose its own timestamp.
const TOLERANCE_US: u64 = 10_000_000;

/// The approximate memory of a cell without its value.
const CELL_BYTES: usize = 100;

/// A row, or the static columns of a CQL partition.
#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) token: i64,
    pub(super) key: Vec<Bytes>,
    /// The newest comes first. Only a siblings table has more than one.
    pub(super) versions: Vec<Version>,
    /// The causal context, if the row is from a siblings table of the target.
    pub(super) context: Option<Bytes>,
    /// The wall clock before the read.
    pub(super) read_us: i64,
    pub(super) losses: Losses,
}

/// One cell for each field of the layout. `None` is null.
pub(super) type Version = Vec<Option<Cell>>;

/// What the target's conflict mode cannot keep of a row.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Losses {
    pub(super) siblings: bool,
    pub(super) ttls: bool,
}

/// The value of a column.
#[derive(Debug, Clone)]
pub(super) struct Cell {
    pub(super) value: Bytes,
    /// If the elements differ, this has the oldest write time and the latest expiry.
    pub(super) stamp: Stamp,
    /// The stamp of each element or non-null field. It is empty if they are all equal.
    pub(super) elements: Vec<Stamp>,
    /// Whether the source has reported no stamp, so that it was taken from the other cells.
    pub(super) is_guessed: bool,
}

/// When a cell was written and when it expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    /// It is 0 unless the target is an LWW table.
    pub(super) time_us: i64,
    pub(super) expiry: Expiry,
}

/// When a cell expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Expiry {
    /// At this time of this machine's wall clock.
    AtUs(i64),
    /// After the table's `default_time_to_live`.
    TableDefault,
    Never,
}

impl Stamp {
    /// The stamp of a row in which no cell has a known one. It loses to every later delete.
    pub(super) const UNKNOWN: Self = Self { time_us: 0, expiry: Expiry::TableDefault };

    /// Combines the oldest write time with the latest expiry.
    pub(super) fn spanning(stamps: impl Iterator<Item = Self>) -> Self {
        let wider = |one: Self, other: Self| Self {
            time_us: one.time_us.min(other.time_us),
            expiry: one.expiry.max(other.expiry),
        };
        stamps.reduce(wider).unwrap_or(Self::UNKNOWN)
    }

    /// Returns the stamp with the oldest write time, and of several that which expires last.
    pub(super) fn oldest(stamps: impl Iterator<Item = Self>) -> Self {
        stamps.min_by_key(|it| (it.time_us, Reverse(it.expiry))).unwrap_or(Self::UNKNOWN)
    }
}

impl Cell {
    /// Returns the stamps of the elements. If they are equal, it repeats that stamp without end.
    pub(super) fn stamps(&self) -> impl Iterator<Item = Stamp> {
        let repeated = self.elements.is_empty().then_some(self.stamp);
        self.elements.iter().copied().chain(repeated.into_iter().cycle())
    }

    /// Returns what differs from the target's cell, if anything.
    fn difference(&self, target: &Self, field: &Field) -> Option<&'static str> {
        if !is_same_value(&field.kind, &self.value, &target.value) {
            return Some("value");
        }
        let count = self.elements.len().max(target.elements.len()).max(1);
        let mut pairs = self.stamps().zip(target.stamps()).take(count);
        let is_near = |one: i64, other| one.abs_diff(other) <= TOLERANCE_US;
        pairs.find_map(|(one, other)| match (one.expiry, other.expiry) {
            _ if self.is_guessed => None,
            // A list that the application has changed during the import may get a later time.
            _ if !field.is_list() && !is_near(one.time_us, other.time_us) => Some("write time"),
            (Expiry::AtUs(one), Expiry::AtUs(other)) if is_near(one, other) => None,
            (one, other) => (one != other).then_some("TTL"),
        })
    }
}

impl Row {
    /// Drops what the target's conflict mode cannot keep, and records that in `losses`.
    pub(super) fn fit(&mut self, layout: &Layout) {
        let has_siblings = self.versions.len() > 1;
        if !layout.target.keeps_siblings() {
            self.losses.siblings = has_siblings;
            self.versions.truncate(1);
            return;
        }
        for version in &mut self.versions {
            let whole = Stamp::spanning(version.iter().flatten().map(|cell| cell.stamp));
            for cell in version.iter_mut().flatten() {
                // A second TTL takes an UPDATE, whose context would replace the other siblings.
                let stamp = if has_siblings { whole } else { cell.stamp };
                self.losses.ttls |= !cell.elements.is_empty() || cell.stamp != stamp;
                (cell.stamp, cell.elements) = (stamp, Vec::new());
            }
        }
    }

    /// Says how the target's row differs from this one, if it does.
    pub(super) fn difference(&self, target: &Self, layout: &Layout) -> Option<String> {
        let (wanted, found) = (self.versions.len(), target.versions.len());
        if wanted != found {
            return Some(format!("versions: {wanted} in the source, {found} in the target"));
        }
        let mut unmatched: Vec<_> = target.versions.iter().collect();
        for version in &self.versions {
            let differs = |other: &Version| first_difference(version, other, layout);
            let Some(equal) = unmatched.iter().position(|it| differs(it).is_none()) else {
                let (what, field) = differs(unmatched[0])?;
                return Some(format!("the {what} of {} differs", field.name));
            };
            unmatched.swap_remove(equal);
        }
        None
    }

    /// Whether all columns outside of the key are null.
    pub(super) fn has_only_key(&self) -> bool {
        self.cells().next().is_none()
    }

    /// Estimates the memory of the row. Its statements are smaller.
    pub(super) fn bytes(&self) -> usize {
        // Each cell may need a statement of its own, which repeats the key.
        let overhead = CELL_BYTES + self.key.iter().map(Bytes::len).sum::<usize>();
        let cell = |it: &Cell| it.value.len() + it.elements.len() * overhead;
        let columns = self.versions.iter().map(Vec::len).sum::<usize>();
        (1 + columns) * overhead + self.cells().map(cell).sum::<usize>()
    }

    fn cells(&self) -> impl Iterator<Item = &Cell> {
        self.versions.iter().flatten().flatten()
    }
}

fn first_difference<'l>(
    source: &Version,
    target: &Version,
    layout: &'l Layout,
) -> Option<(&'static str, &'l Field)> {
    layout.fields.iter().zip(source.iter().zip(target)).find_map(|(field, cells)| match cells {
        (Some(source), Some(target)) => Some((source.difference(target, field)?, field)),
        (None, None) => None,
        _ => Some(("value", field)),
    })
}

/// Whether two values are equal. Their bytes differ if one omits trailing null fields, as it does
/// after `ALTER TYPE … ADD`.
pub(super) fn is_same_value(kind: &CqlType, one: &[u8], other: &[u8]) -> bool {
    let normal = |bytes| Value::decode(kind, bytes).and_then(|value| value.encode(kind)).ok();
    one == other || normal(one).is_some_and(|one| Some(one) == normal(other))
}
