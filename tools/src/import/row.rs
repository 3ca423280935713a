//! A row as the import reads it: serialized values with their write times and expiry.
//!
//! Cassandra and Starling serialize values alike, so they are not decoded.

use std::cmp::Reverse;

use bytes::Bytes;
use types::{CqlType, Value};

use super::error::ImportError;
use super::layout::{Field, Layout, Purpose, SiblingChoice};
use super::marker;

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
    /// The `expiry()` of each version. It is empty if that was not read.
    pub(super) expiries: Vec<Expiry>,
    /// The write time with which a mirror replaces the target's row marker.
    pub(super) forced_us: Option<i64>,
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
    /// Whether the source has reported no stamp.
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

impl Expiry {
    fn is_near(self, other: Self) -> bool {
        match (self, other) {
            (Self::AtUs(one), Self::AtUs(other)) => is_near(one, other),
            _ => self == other,
        }
    }
}

impl Stamp {
    /// The stamp of a row in which no cell has a known one. It loses to every later delete.
    pub(super) const UNKNOWN: Self = Self { time_us: 0, expiry: Expiry::Never };

    /// Combines the oldest write time with the latest expiry.
    pub(super) fn spanning(stamps: impl Iterator<Item = Self>) -> Self {
        let wider = |one: Self, other: Self| Self {
            time_us: one.time_us.min(other.time_us),
            expiry: one.expiry.max(other.expiry),
        };
        stamps.reduce(wider).unwrap_or(Self::UNKNOWN)
    }

    /// Returns the stamp with the oldest write time, and of several that which expires last.
    pub(super) fn oldest(stamps: impl Iterator<Item = Self>) -> Option<Self> {
        stamps.min_by_key(|it| (it.time_us, Reverse(it.expiry)))
    }
}

impl Cell {
    /// Returns the stamps of the elements. If they are equal, it repeats that stamp without end.
    pub(super) fn stamps(&self) -> impl Iterator<Item = Stamp> {
        let repeated = self.elements.is_empty().then_some(self.stamp);
        self.elements.iter().copied().chain(repeated.into_iter().cycle())
    }

    /// Returns the latest write time of the elements.
    pub(super) fn newest_us(&self) -> i64 {
        self.elements.iter().map(|stamp| stamp.time_us).max().unwrap_or(self.stamp.time_us)
    }

    /// Returns what differs from the target's cell, if anything.
    pub(super) fn difference(
        &self,
        target: &Self,
        field: &Field,
        purpose: Purpose,
    ) -> Option<&'static str> {
        if !is_same_value(&field.kind, &self.value, &target.value) {
            return Some("value");
        }
        let count = self.elements.len().max(target.elements.len()).max(1);
        let mut pairs = self.stamps().zip(target.stamps()).take(count);
        let is_on_time =
            |one, other| is_near(one, other) || (purpose == Purpose::Mirror && one < other);
        pairs.find_map(|(one, other)| match (one.expiry, other.expiry) {
            _ if self.is_guessed => None,
            // A list that the application has changed during the import may get a later time.
            _ if !field.is_list() && !is_on_time(one.time_us, other.time_us) => Some("write time"),
            (one, other) => (!one.is_near(other)).then_some("TTL"),
        })
    }
}

impl Row {
    /// Reduces the siblings to one for a target that keeps one, if they are equal or the user has
    /// chosen the newest.
    pub(super) fn resolve(&mut self, layout: &Layout) {
        if layout.target.keeps_siblings() {
            return;
        }
        let Some((newest, older)) = self.versions.split_first_mut() else { return };
        if older.iter().all(|version| has_same_values(newest, version, layout)) {
            // The source shows a value for as long as one sibling has it.
            let expiry = |cell: &Option<Cell>| cell.as_ref().map(|cell| cell.stamp.expiry);
            for (index, cell) in older.iter_mut().flat_map(|it| it.iter_mut().enumerate()) {
                if expiry(cell) > expiry(&newest[index]) {
                    newest[index] = cell.take();
                }
            }
            self.versions.truncate(1);
        } else if layout.choices.siblings == Some(SiblingChoice::Newest) {
            self.losses.siblings = true;
            self.versions.truncate(1);
            self.expiries.truncate(1);
        }
    }

    /// Fails if writing this row needs a choice that the user has not made.
    pub(super) fn check(&self, layout: &Layout) -> Result<(), ImportError> {
        if self.versions.len() > 1 && !layout.target.keeps_siblings() {
            return Err(ImportError::Siblings { count: self.versions.len() });
        }
        if layout.choices.ttl.is_none() && marker::is_in_doubt(layout, self) {
            let key = layout.shown_key(&self.key);
            return Err(ImportError::UnknownLifetime { table: layout.source.shown(), key });
        }
        Ok(())
    }

    /// Joins the TTLs that a siblings table cannot keep apart, and records that in `losses`.
    pub(super) fn fit(&mut self, layout: &Layout) {
        if !layout.target.keeps_siblings() {
            return;
        }
        let has_siblings = self.versions.len() > 1;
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
        if wanted > found && !layout.target.keeps_siblings() {
            return Some(format!("{wanted} siblings in the source, of which the target keeps one"));
        } else if wanted != found {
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
        self.ends_apart(target, layout).then(|| "the expiry of the row differs".to_owned())
    }

    /// Whether the target's row is known to disappear at another time than this one should.
    fn ends_apart(&self, target: &Self, layout: &Layout) -> bool {
        target.expiry().is_some_and(|found| !found.is_near(marker::lifetime(layout, self)))
    }

    /// Returns when the last version disappears, if that was read.
    pub(super) fn expiry(&self) -> Option<Expiry> {
        self.expiries.iter().copied().max()
    }

    /// Gives this write time to the cells that differ from the target's. Returns whether `--verify`
    /// compares the time of one of them.
    pub(super) fn raise(&mut self, target: Option<&Self>, time_us: i64, layout: &Layout) -> bool {
        let mut is_compared = false;
        if self.has_only_key() || target.is_some_and(|it| self.ends_apart(it, layout)) {
            self.forced_us = Some(time_us);
        }
        for (index, (field, cell)) in layout.fields.iter().zip(&mut self.versions[0]).enumerate() {
            let Some(cell) = cell else { continue };
            let old = target.and_then(|row| row.versions[0][index].as_ref());
            if old.is_none_or(|old| cell.difference(old, field, layout.purpose).is_some()) {
                is_compared |= !cell.is_guessed && !field.is_list();
                for stamp in cell.elements.iter_mut().chain([&mut cell.stamp]) {
                    stamp.time_us = stamp.time_us.max(time_us);
                }
            }
        }
        is_compared
    }

    /// Returns the latest write time of the cells, or 0 if there is none.
    pub(super) fn newest_us(&self) -> i64 {
        self.cells().map(Cell::newest_us).max().unwrap_or(0)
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

    pub(super) fn cells(&self) -> impl Iterator<Item = &Cell> {
        self.versions.iter().flatten().flatten()
    }
}

/// Says how the two sides differ for one key, if they do.
pub(super) fn difference(
    source: Option<&Row>,
    target: Option<&Row>,
    layout: &Layout,
) -> Option<String> {
    match (source, target) {
        (Some(source), Some(target)) => source.difference(target, layout),
        (Some(_), None) => Some("missing in the target".to_owned()),
        (None, Some(_)) => Some("only in the target".to_owned()),
        (None, None) => None,
    }
}

fn first_difference<'l>(
    source: &Version,
    target: &Version,
    layout: &'l Layout,
) -> Option<(&'static str, &'l Field)> {
    layout.fields.iter().zip(source.iter().zip(target)).find_map(|(field, cells)| match cells {
        (Some(source), Some(target)) => {
            Some((source.difference(target, field, layout.purpose)?, field))
        }
        (None, None) => None,
        _ => Some(("value", field)),
    })
}

fn has_same_values(one: &Version, other: &Version, layout: &Layout) -> bool {
    layout.fields.iter().zip(one.iter().zip(other)).all(|(field, cells)| match cells {
        (Some(one), Some(other)) => is_same_value(&field.kind, &one.value, &other.value),
        (one, other) => one.is_none() && other.is_none(),
    })
}

fn is_near(one_us: i64, other_us: i64) -> bool {
    one_us.abs_diff(other_us) <= TOLERANCE_US
}

fn is_same_value(kind: &CqlType, one: &[u8], other: &[u8]) -> bool {
    one == other || normal(kind, one) == normal(kind, other)
}

/// Returns the same bytes for equal values. Their own bytes differ if one omits trailing null
/// fields, as it does after `ALTER TYPE … ADD`.
pub(super) fn normal(kind: &CqlType, bytes: &[u8]) -> Vec<u8> {
    let encoded = Value::decode(kind, bytes).and_then(|value| value.encode(kind));
    encoded.unwrap_or_else(|_| bytes.to_vec())
}
