//! Order records, which make the writes of one client to a merge table take effect in the order in
//! which it sent them.
//!
//! A statement with an [`Origin`] adds a record to its row. The record lists the places that the
//! statement writes or removes, and shares the actor and the write time with the statement's cells.
//!
//! ```text
//! record  a version with the marker CELL_MARKER and the column RECORD_COLUMN, whose value is:
//!         5  client:u64  arrival - write time:signed  timestamp - arrival:signed  row:u8  entry*
//!         or 6 instead of 5, with a clock before the row
//! clock   behind:signed  delay:signed  is measured:u8
//! row     0 UPDATE | 1 INSERT | 2 DELETE
//! entry   column:number  (0 the whole column | 1 new list elements | hash of a path):number
//! ```
//!
//! Invariant: a row holds no cell that one of its records overtakes. The stamp does not create such a
//! cell, and a merge of concurrent rows drops it. Reads therefore ignore the records.
//!
//! A release does not show a kind of record that it does not know, and drops it with the next write.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;
use twox_hash::XxHash3_64;

use super::cell::CELL_MARKER;
use super::{
    Actor, CellContent, ClientClock, ClientId, Columns, Origin, RowEdit, Siblings, Version,
    WriteWarnings,
};
use crate::codec::{Reader, put_number};

/// The column id of a record. No table has that many columns.
const RECORD_COLUMN: u32 = u32::MAX;

/// The first byte of a record, which follows the kinds of cells.
const RECORD: u8 = 5;
const RECORD_WITH_CLOCK: u8 = 6;

/// A write keeps the newest records up to this size. That is about 500 small statements.
const RECORDS_BYTES_MAX: usize = 16 << 10;

/// A row keeps the records of this many statements of one batch. Each statement decodes them all.
const BATCH_RECORDS_MAX: usize = 32;

/// A record lists the elements of its statement until it has this many entries, and then one for
/// each column.
const ENTRIES_MAX: usize = 256;

/// The parts of a column in an entry. All greater numbers are hashes of paths.
const WHOLE: u64 = 0;
const PUSHED: u64 = 1;

/// A column and a part of it.
type Entry = (u32, u64);

/// Stands for the row marker where an [`Entry`] is needed.
const MARKER: Entry = (RECORD_COLUMN, PUSHED);
/// Stands for the whole row.
const ROW: Entry = (RECORD_COLUMN, WHOLE);

/// The places that a statement writes or removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Scope {
    row: RowEdit,
    /// Sorted and distinct.
    entries: SmallVec<[Entry; 8]>,
}

/// One decoded record.
#[derive(Debug, Clone)]
pub(super) struct Record<'a> {
    version: &'a Version,
    origin: Origin,
    scope: Scope,
}

/// The records of a row, sorted by their statements.
#[derive(Debug, Default)]
pub(super) struct Records<'a>(SmallVec<[Record<'a>; 1]>);

/// For each client and place, the writes among some records that none of the others overtakes.
#[derive(Debug, Default)]
pub(super) struct LastWrites(BTreeMap<(ClientId, Entry), SmallVec<[Origin; 1]>>);

/// The places that other clients have recently written.
#[derive(Debug, Default)]
pub(super) struct ContestedPlaces(BTreeSet<Entry>);

impl Scope {
    pub(super) fn new(row: RowEdit) -> Self {
        Self { row, entries: SmallVec::new() }
    }

    /// Adds what the statement does to a column. The columns must be added in ascending order.
    pub(super) fn add<'p>(
        &mut self,
        column: u32,
        is_whole: bool,
        has_pushed: bool,
        paths: impl Iterator<Item = &'p [u8]>,
    ) {
        if is_whole {
            return self.entries.push((column, WHOLE));
        }
        let first = self.entries.len();
        let room = ENTRIES_MAX.saturating_sub(first).max(1);
        self.entries.extend(has_pushed.then_some((column, PUSHED)));
        self.entries.extend(paths.take(room).map(|path| (column, part_of(path))));
        self.entries[first..].sort_unstable();
        self.entries.dedup();
    }

    /// Whether the statement leaves nothing of `earlier`, whose record is then of no use.
    fn includes(&self, earlier: &Self) -> bool {
        let has = |entry| self.entries.binary_search(&entry).is_ok();
        let replaces = |&(column, part): &Entry| {
            has((column, WHOLE)) || (part != PUSHED && has((column, part)))
        };
        let replaces_row = earlier.row == RowEdit::Update || earlier.row == self.row;
        self.row == RowEdit::Delete || (replaces_row && earlier.entries.iter().all(replaces))
    }

    /// Whether the order of the two statements matters.
    fn overlaps(&self, other: &Self) -> bool {
        let meets = |one: &Self, other: &Self| {
            let has = |entry| other.entries.binary_search(&entry).is_ok();
            one.row == RowEdit::Delete
                || one.entries.iter().any(|entry| has(*entry) || has((entry.0, WHOLE)))
        };
        meets(self, other) || meets(other, self)
    }

    fn places(&self) -> impl Iterator<Item = Entry> {
        self.entries.iter().copied().chain(match self.row {
            RowEdit::Update => None,
            RowEdit::Insert => Some(MARKER),
            RowEdit::Delete => Some(ROW),
        })
    }

    /// Encodes the record of a statement with this scope.
    pub(super) fn record(&self, origin: &Origin, write_time: i64) -> Columns {
        let mut bytes = Vec::with_capacity(32 + 4 * self.entries.len());
        bytes.push(if origin.clock.is_some() { RECORD_WITH_CLOCK } else { RECORD });
        bytes.extend_from_slice(&origin.client.0.to_be_bytes());
        put_signed(&mut bytes, origin.arrived_us.wrapping_sub(write_time));
        put_signed(&mut bytes, origin.timestamp_us.wrapping_sub(origin.arrived_us));
        if let Some(clock) = origin.clock {
            put_signed(&mut bytes, clock.behind_us);
            put_signed(&mut bytes, clock.delay_us);
            bytes.push(clock.is_measured.into());
        }
        bytes.push(self.row as u8);
        for (column, part) in &self.entries {
            put_number(&mut bytes, u64::from(*column));
            put_number(&mut bytes, *part);
        }
        Columns::single(RECORD_COLUMN, CELL_MARKER, &[&bytes])
    }
}

impl Siblings {
    /// Whether the row has a value or a marker whose origin `is_wanted`.
    pub fn has_data_from(&self, is_wanted: impl Fn(&Origin) -> bool) -> bool {
        let records = Records::of(self.versions());
        let data = self.versions().iter().filter(|version| version.is_living(i64::MIN));
        data.filter_map(|version| records.origin_of(version)).any(is_wanted)
    }
}

impl Version {
    /// Whether this version is an order record, which holds no data.
    pub fn is_order_record(&self) -> bool {
        self.record_bytes().is_some()
    }

    fn record_bytes(&self) -> Option<&[u8]> {
        if !self.is_cell() {
            return None;
        }
        let column = self.columns.iter().next()?;
        (column.id == RECORD_COLUMN).then_some(column.value)
    }

    /// Identifies the statement that wrote the version. Each has a later write time than all that
    /// its replica has seen.
    fn statement(&self) -> (i64, Actor) {
        (self.write_time, self.dot.actor)
    }
}

impl<'a> Record<'a> {
    fn of(version: &'a Version) -> Option<Self> {
        let mut reader = Reader::new(version.record_bytes()?);
        let kind = reader.byte().ok()?;
        let client = ClientId(u64::from_be_bytes(reader.array().ok()?));
        let arrived_us = version.write_time.wrapping_add(signed(&mut reader)?);
        let timestamp_us = arrived_us.wrapping_add(signed(&mut reader)?);
        let clock = match kind {
            RECORD => None,
            RECORD_WITH_CLOCK => Some(ClientClock {
                behind_us: signed(&mut reader)?,
                delay_us: signed(&mut reader)?,
                is_measured: reader.byte().ok()? != 0,
            }),
            _ => return None,
        };
        let rows = [RowEdit::Update, RowEdit::Insert, RowEdit::Delete];
        let mut scope = Scope::new(*rows.get(usize::from(reader.byte().ok()?))?);
        while !reader.is_empty() {
            let column = u32::try_from(reader.number().ok()?).ok()?;
            scope.entries.push((column, reader.number().ok()?));
        }
        Some(Self { version, origin: Origin { client, timestamp_us, arrived_us, clock }, scope })
    }

    fn touches(&self, column: u32) -> bool {
        self.scope.entries.binary_search_by_key(&column, |(column, _)| *column).is_ok()
    }
}

impl<'a> Records<'a> {
    pub(super) fn of(versions: &'a [Version]) -> Self {
        let mut records: SmallVec<_> = versions.iter().filter_map(Record::of).collect();
        records.sort_unstable_by_key(|record: &Record<'_>| record.version.statement());
        Self(records)
    }

    /// Returns the origin of the statement that wrote `version`, if its record is still there.
    pub(super) fn origin_of(&self, version: &Version) -> Option<&Origin> {
        let at =
            self.0.binary_search_by_key(&version.statement(), |record| record.version.statement());
        Some(&self.0[at.ok()?].origin)
    }

    /// Returns the places of the statements that overtake `origin`.
    pub(super) fn after(&self, origin: &Origin) -> LastWrites {
        LastWrites::of(self.0.iter().filter(|record| record.origin.overtakes(origin)))
    }

    /// Returns the places of the statements that contest `origin`.
    pub(super) fn contested(&self, origin: &Origin) -> ContestedPlaces {
        let rivals = self.0.iter().filter(|record| origin.contests(&record.origin));
        ContestedPlaces(rivals.flat_map(|rival| rival.scope.places()).collect())
    }

    /// Returns the warnings about the order of a statement and those in the same places.
    pub(super) fn warnings(&self, origin: &Origin, scope: &Scope) -> WriteWarnings {
        let warning = |record: &Record<'_>| {
            let warning = origin.warning_after(&record.origin)?;
            scope.overlaps(&record.scope).then_some(warning)
        };
        self.0.iter().filter_map(warning).collect()
    }

    /// Whether a null from `origin` would hide elements of a statement that overtakes it.
    pub(super) fn hides_later(&self, origin: &Origin, column: u32, write_time: i64) -> bool {
        self.0.iter().any(|record| {
            record.version.write_time <= write_time
                && record.origin.overtakes(origin)
                && record.touches(column)
        })
    }

    /// Returns the records that stay when a statement is executed at `now_us`.
    pub(super) fn kept(
        &self,
        statement: Option<(&Origin, &Scope)>,
        now_us: i64,
    ) -> impl Iterator<Item = &'a Version> {
        let is_replaced = move |record: &Record<'_>| {
            statement.is_some_and(|(origin, scope)| {
                (*origin == record.origin || origin.overtakes(&record.origin))
                    && scope.includes(&record.scope)
            })
        };
        let newest_first = self.0.iter().rev();
        let useful = newest_first
            .filter(move |record| record.origin.is_recent_at(now_us) && !is_replaced(record));
        let mut of_batch = 0;
        let useful = useful.filter(move |record| {
            let is_of_batch = statement.is_some_and(|(origin, _)| *origin == record.origin);
            of_batch += usize::from(is_of_batch);
            !is_of_batch || of_batch < BATCH_RECORDS_MAX
        });
        useful.scan(0, |bytes, record| {
            let has_room = *bytes < RECORDS_BYTES_MAX;
            *bytes += record.version.columns.as_bytes().len();
            has_room.then_some(record.version)
        })
    }
}

impl LastWrites {
    fn of<'r, 'a: 'r>(records: impl Iterator<Item = &'r Record<'a>>) -> Self {
        let mut last = BTreeMap::<_, SmallVec<[Origin; 1]>>::new();
        for Record { origin, scope, .. } in records {
            for entry in scope.places() {
                let known = last.entry((origin.client, entry)).or_default();
                if !known.iter().any(|other| other == origin || other.overtakes(origin)) {
                    known.retain(|other| !origin.overtakes(other));
                    known.push(*origin);
                }
            }
        }
        Self(last)
    }

    /// Whether a statement that overtakes `origin` writes or removes the place of a cell. `None`
    /// stands for the row marker.
    pub(super) fn cover(&self, origin: &Origin, cell: Option<(u32, CellContent<'_>)>) -> bool {
        let has = |entry| {
            self.0
                .get(&(origin.client, entry))
                .into_iter()
                .flatten()
                .any(|other| other.overtakes(origin))
        };
        !self.0.is_empty() && has_place(cell, has)
    }
}

impl ContestedPlaces {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the place of a cell is among them. `None` stands for the row marker.
    pub(super) fn contain(&self, cell: Option<(u32, CellContent<'_>)>) -> bool {
        has_place(cell, |entry| self.0.contains(&entry))
    }
}

/// Whether `has` accepts an entry that includes the place of a cell. Counters have no place.
fn has_place(cell: Option<(u32, CellContent<'_>)>, has: impl Fn(Entry) -> bool) -> bool {
    match cell {
        None => has(ROW) || has(MARKER),
        Some((column, CellContent::Value(_) | CellContent::Null)) => {
            has(ROW) || has((column, WHOLE))
        }
        Some((column, CellContent::Element { path, .. })) => {
            has(ROW) || has((column, WHOLE)) || has((column, part_of(path)))
        }
        Some((_, CellContent::Shard { .. } | CellContent::Reset { .. })) => false,
    }
}

/// Drops the cells that the records among `versions` overtake.
pub(super) fn drop_overtaken(versions: &mut Vec<Version>) {
    let records = Records::of(versions);
    if records.0.len() < 2 {
        return;
    }
    let last = LastWrites::of(records.0.iter());
    let is_overtaken = |version: &Version| {
        let Some(origin) = records.origin_of(version) else { return false };
        match version.cell() {
            Some(cell) => {
                last.cover(origin, Some((cell.column, cell.content)))
                    || (cell.content == CellContent::Null
                        && records.hides_later(origin, cell.column, version.write_time))
            }
            None => !version.is_cell() && last.cover(origin, None),
        }
    };
    let mut overtaken = versions.iter().map(is_overtaken).collect::<Vec<_>>().into_iter();
    drop(records);
    versions.retain(|_| overtaken.next() == Some(false));
}

fn part_of(path: &[u8]) -> u64 {
    (XxHash3_64::oneshot(path) >> 1).max(PUSHED + 1)
}

/// Appends a number in zigzag encoding, which keeps small negative numbers short.
fn put_signed(bytes: &mut Vec<u8>, number: i64) {
    put_number(bytes, ((number << 1) ^ (number >> 63)).cast_unsigned());
}

fn signed(reader: &mut Reader<'_>) -> Option<i64> {
    let number = reader.number().ok()?;
    Some((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}

#[cfg(test)]
mod tests;
