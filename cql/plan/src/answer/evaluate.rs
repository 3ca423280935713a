//! Evaluates the selections of a statement for one result row.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use repair::cells;
use repair::version::{Expiry, Version, VersionColumn};
use schema::RowCopy;
use smallvec::SmallVec;
use types::CqlType;
use types::collection::{elements, normalise};
use types::key::encode_comparable;
use types::tuple::{fields, with_fields};

use super::column_index::ColumnIndex;
use crate::budget::{ITEM_BYTES, number_cost};
use crate::error::{CounterError, PlanError};
use crate::expiry::timestamp_ms;
use crate::functions::{Calls, cast};
use crate::project::{ChangeField, Ends, Inner, Projection, ResolvedSelector, ValueSource};
use crate::writers::Writers;

const US_PER_SECOND: i64 = 1_000_000;

/// Each stored row makes this many bytes of the budget available again.
const ROW_REFUND_BYTES: usize = 32 << 10;
/// So does each of its bytes.
const BYTE_REFUND_BYTES: usize = 64;

/// State shared by all result rows of one statement execution.
#[derive(Debug, Clone)]
pub(super) struct Execution {
    pub(super) projection: Arc<Projection>,
    /// The read time. Values that have expired by then are omitted.
    pub(super) now_us: i64,
    /// The values of the constants and markers among the selections.
    pub(super) terms: Vec<Option<Vec<u8>>>,
    pub(super) calls: Calls,
    /// The node names. Empty unless a selected function shows them.
    pub(super) writers: Writers,
    /// Whether `version_vector()` is selected.
    pub(super) shows_vector: bool,
    /// Whether a key column or the token is selected.
    pub(super) shows_key: bool,
}

/// The values of the partition key columns or of the clustering columns.
pub(super) type KeyValues = SmallVec<[Vec<u8>; 1]>;

/// Values shared by all result rows of one stored row.
#[derive(Default)]
pub(super) struct RowCells {
    /// The key columns. Both lists are empty if the statement does not use the key.
    pub(super) partition: KeyValues,
    pub(super) clustering: KeyValues,
    pub(super) token: i64,
    pub(super) context: Option<Vec<u8>>,
    /// The version vector as text, if it is selected.
    pub(super) vector: Option<Vec<u8>>,
    pub(super) siblings: i32,
    /// Whether this is the static row of its CQL partition.
    pub(super) is_static: bool,
    /// The hidden values of the columns whose `conflicts()` are selected, with one row per write.
    pub(super) hidden: BTreeMap<u32, Vec<cells::Row>>,
    /// Finished aggregates, used as the operands of an expression over aggregates.
    pub(super) parts: Vec<Option<Vec<u8>>>,
    /// The values of the `change_*()` functions, in a result of USING CHANGES AFTER.
    pub(super) change: Option<Box<ChangeCells>>,
}

/// What the `change_*()` functions return for one result row.
pub(super) struct ChangeCells {
    pub(super) kind: &'static str,
    /// The id of the log entry and whether it is a repair. The position row has neither.
    pub(super) entry: Option<([u8; 16], bool)>,
    pub(super) position: Option<Vec<u8>>,
    pub(super) details: Option<Vec<u8>>,
}

impl ChangeCells {
    fn get(&self, field: ChangeField) -> Option<&[u8]> {
        match field {
            ChangeField::Kind => Some(self.kind.as_bytes()),
            ChangeField::Id => self.entry.as_ref().map(|(id, _)| &id[..]),
            ChangeField::Position => self.position.as_deref(),
            ChangeField::IsRepair => Some(if self.entry?.1 { &[1] } else { &[0] }),
            ChangeField::Details => self.details.as_deref(),
        }
    }
}

/// The source of a result row's column values.
#[derive(Debug, Clone, Copy)]
pub(super) enum View<'a> {
    /// A version of a row of a siblings table.
    Version(&'a Version),
    /// A row of an LWW table, or the folded row of a merge table.
    Cells(&'a cells::Row),
    /// No live data.
    Nothing,
}

/// A result row, with the values that it shares with its siblings.
pub(super) struct ResultRow<'a> {
    pub(super) execution: &'a Execution,
    pub(super) cells: &'a RowCells,
    pub(super) version: View<'a>,
    /// The static columns.
    pub(super) statics: View<'a>,
    version_index: ColumnIndex<'a>,
    static_index: ColumnIndex<'a>,
}

impl Execution {
    /// Refills the budget for the next stored row, whose size `row_bytes` returns.
    ///
    /// The budget is a token bucket. Its capacity bounds the memory for one row. Its refill bounds
    /// the work for all rows in proportion to the data that is read.
    pub(super) fn refill(&self, row_bytes: impl FnOnce() -> usize) {
        let budget = self.calls.budget();
        budget.refund(ROW_REFUND_BYTES);
        if budget.spent() > 0 {
            budget.refund(row_bytes().saturating_mul(BYTE_REFUND_BYTES));
        }
    }
}

impl<'a> View<'a> {
    /// Returns the result rows of a stored row, newest first. Leftover cells of `dropped` columns
    /// do not keep a row live.
    pub(super) fn living(
        row: &'a RowCopy,
        dropped: &[u32],
        now: i64,
    ) -> Box<dyn Iterator<Item = Self> + 'a> {
        match row {
            RowCopy::Siblings(row) => Box::new(row.living(now).map(Self::Version)),
            RowCopy::Cells(_) | RowCopy::Folded(_) => {
                let living = row.as_cells().filter(|row| row.is_living_without(dropped, now));
                Box::new(living.map(Self::Cells).into_iter())
            }
        }
    }

    /// Returns the version, in a siblings table.
    pub(super) fn sibling(self) -> Option<&'a Version> {
        match self {
            Self::Version(version) => Some(version),
            Self::Cells(_) | Self::Nothing => None,
        }
    }

    /// Returns the number of items that [`Self::living`] yields.
    pub(super) fn count(row: &RowCopy, dropped: &[u32], now: i64) -> usize {
        match row {
            RowCopy::Siblings(row) => row.living(now).len(),
            RowCopy::Cells(row) => usize::from(row.is_living_without(dropped, now)),
            RowCopy::Folded(row) => usize::from(row.shown.is_living_without(dropped, now)),
        }
    }
}

impl<'a> ResultRow<'a> {
    pub(super) fn new(
        execution: &'a Execution,
        cells: &'a RowCells,
        version: View<'a>,
        statics: View<'a>,
    ) -> Self {
        let version_index = ColumnIndex::default();
        let static_index = ColumnIndex::default();
        Self { execution, cells, version, statics, version_index, static_index }
    }

    /// Returns a copy of the value of a selection, or `None` for null.
    pub(super) fn value(&self, shown: &ResolvedSelector) -> Result<Option<Vec<u8>>, PlanError> {
        Ok(self.counted(&shown.of)?.map(Cow::into_owned))
    }

    /// Evaluates `of` for this row. Returns `None` for null. A computed value counts against the
    /// budget, and a stored one does not.
    pub(super) fn cell(&self, of: &ValueSource) -> Result<Option<Cow<'_, [u8]>>, PlanError> {
        let cell = self.evaluate(of)?;
        if let Some(Cow::Owned(value)) = &cell {
            self.spend(value.len())?;
        }
        Ok(cell)
    }

    /// Like [`Self::cell`], but also counts a stored value, for a caller that copies or scans it.
    pub(super) fn counted(&self, of: &ValueSource) -> Result<Option<Cow<'_, [u8]>>, PlanError> {
        let cell = self.evaluate(of)?;
        self.spend(cell.as_ref().map_or(0, |value| value.len()))?;
        Ok(cell)
    }

    fn spend(&self, bytes: usize) -> Result<(), PlanError> {
        Ok(self.execution.calls.budget().spend(bytes)?)
    }

    /// Counts one pass over the elements of a column.
    fn spend_on_elements(&self, id: u32) -> Result<(), PlanError> {
        let View::Cells(row) = self.view_of(id) else { return Ok(()) };
        let paths = row.elements(id, self.execution.now_us).map(|(path, _)| 4 + path.len());
        self.spend(paths.sum())
    }

    fn evaluate(&self, of: &ValueSource) -> Result<Option<Cow<'_, [u8]>>, PlanError> {
        let known = |bytes: &'_ Vec<u8>| Cow::Owned(bytes.clone());
        Ok(match of {
            ValueSource::Partition(at) => self.cells.partition.get(*at).map(Cow::from),
            ValueSource::Clustering(at) => self.clustering(*at),
            ValueSource::Regular(id) if self.execution.projection.counters.contains(id) => {
                self.counter(*id)?
            }
            ValueSource::Regular(id) => self.column(self.view_of(*id), *id),
            ValueSource::Change(field) => {
                self.cells.change.as_ref().and_then(|change| change.get(*field)).map(Cow::Borrowed)
            }
            // The position row of a change stream belongs to no stored row.
            ValueSource::Conflicts(_) | ValueSource::SiblingCount | ValueSource::Token
                if self.cells.change.as_ref().is_some_and(|change| change.entry.is_none()) =>
            {
                None
            }
            ValueSource::Conflicts(id) => {
                let hidden = self.cells.hidden.get(id).into_iter().flatten();
                let values = hidden.filter_map(|row| self.column(View::Cells(row), *id));
                Some(Cow::Owned(list_of(values.map(Some))))
            }
            ValueSource::Context => self.cells.context.as_ref().map(known),
            ValueSource::SiblingCount => {
                Some(Cow::Owned(self.cells.siblings.to_be_bytes().to_vec()))
            }
            ValueSource::Token => Some(Cow::Owned(self.cells.token.to_be_bytes().to_vec())),
            ValueSource::WriteTime(id) => {
                self.spend_on_elements(*id)?;
                self.write_time(*id).map(|time| Cow::Owned(time.to_be_bytes().to_vec()))
            }
            ValueSource::VersionTime => {
                self.of_version(|version| Cow::Owned(version.write_time.to_be_bytes().to_vec()))
            }
            ValueSource::VersionVector => self.cells.vector.as_ref().map(known),
            ValueSource::WriteDot => self.of_version(|version| {
                Cow::Owned(self.execution.writers.dot(version.dot).into_bytes())
            }),
            ValueSource::WriteNode => self.of_version(|version| {
                let name = self.execution.writers.name(version.dot.actor.store);
                Cow::Owned(name.into_bytes())
            }),
            ValueSource::Ttl(id) => {
                let left = self.expiry(*id).and_then(|expiry| self.seconds_left(expiry));
                left.map(|left| Cow::Owned(left.to_be_bytes().to_vec()))
            }
            ValueSource::ElementTime(id, key) => {
                let time = self.element_of(*id, *key).map(|cell| cell.stamp.timestamp);
                time.map(|time| Cow::Owned(time.to_be_bytes().to_vec()))
            }
            ValueSource::ElementTtl(id, key) => {
                let expiry = self.element_of(*id, *key).map(|cell| cell.expiry);
                let left = expiry.and_then(|expiry| self.seconds_left(expiry));
                left.map(|left| Cow::Owned(left.to_be_bytes().to_vec()))
            }
            ValueSource::ElementTimes(id, slices) => self.of_elements(*id, slices, |cell| {
                Some(cell.stamp.timestamp.to_be_bytes().to_vec())
            })?,
            ValueSource::ElementTtls(id, slices) => self.of_elements(*id, slices, |cell| {
                self.seconds_left(cell.expiry).map(|left| left.to_be_bytes().to_vec())
            })?,
            ValueSource::RowExpiry => self.row_expiry()?.and_then(timestamp_of),
            ValueSource::Expiry(id, None) => {
                self.spend_on_elements(*id)?;
                self.expiry(*id).and_then(timestamp_of)
            }
            ValueSource::Expiry(id, Some(part)) => {
                self.element_of(*id, *part).and_then(|cell| timestamp_of(cell.expiry))
            }
            ValueSource::Term(at) => self.term(*at).map(Cow::Borrowed),
            ValueSource::Call(function, arguments) => {
                let values = arguments.iter().map(|shown| self.value(shown));
                let values = values.collect::<Result<Vec<_>, _>>()?;
                function.call(&values, &self.execution.calls)?.map(Cow::Owned)
            }
            ValueSource::Cast(shown, to) => match self.cell(&shown.of)? {
                Some(value) if !shown.kind.is_empty_value(&value) => {
                    self.spend(ITEM_BYTES + number_cost(&shown.kind, &value))?;
                    Some(Cow::Owned(cast(&shown.kind, to, &value)?))
                }
                _ => None,
            },
            ValueSource::Field(shown, place) => {
                let Some(value) = self.cell(&shown.of)? else { return Ok(None) };
                field(&shown.kind, &value, *place)?.map(|of| Cow::Owned(of.to_vec()))
            }
            ValueSource::Element(shown, key) => {
                let Some(key) = self.term(*key) else { return Ok(None) };
                if let Some(found) = self.own_element(shown, key) {
                    return Ok(found.map(Cow::Borrowed));
                }
                let Some(collection) = self.counted(&shown.of)? else { return Ok(None) };
                element(&shown.kind, &collection, key)?.map(Cow::Owned)
            }
            ValueSource::Part(at) => self.cells.parts.get(*at).and_then(Option::as_ref).map(known),
        })
    }

    /// Returns a clustering value. A key has only the canonical form, such as 19.9 for 19.90, so a
    /// materialized view takes a regular column of its base table from the row.
    fn clustering(&self, at: usize) -> Option<Cow<'_, [u8]>> {
        let table = &self.execution.projection.table;
        let written = table.view_of.as_ref().and_then(|_| {
            let id = table.clustering_key().nth(at)?.id;
            self.column(self.version, id.0)
        });
        written.or_else(|| self.cells.clustering.get(at).map(Cow::from))
    }

    fn term(&self, at: usize) -> Option<&[u8]> {
        self.execution.terms.get(at)?.as_deref()
    }

    /// Returns the view that holds the column: the static row or the regular row.
    fn view_of(&self, id: u32) -> View<'_> {
        let is_static = self.execution.projection.statics.contains(&id);
        if is_static { self.statics } else { self.version }
    }

    /// Returns the value of a counter, which must be in the range of `bigint`.
    fn counter(&self, id: u32) -> Result<Option<Cow<'_, [u8]>>, CounterError> {
        let value = self.column(self.view_of(id), id);
        if value.as_ref().is_none_or(|value| value.len() == size_of::<i64>()) {
            return Ok(value);
        }
        let mut columns = self.execution.projection.table.columns.iter();
        let column = columns.find(|column| column.id.0 == id).map(|column| column.name.clone());
        Err(CounterError::Range { column: column.unwrap_or_default() })
    }

    /// Returns a live column of `version`, which is this row's own or that of its static columns.
    fn stored(&self, version: &Version, id: u32) -> Option<VersionColumn<'a>> {
        let (version, index) = match self.version {
            View::Version(own) if std::ptr::eq(own, version) => (own, &self.version_index),
            _ => (self.statics.sibling()?, &self.static_index),
        };
        index.get(&version.columns, id, self.execution.now_us)
    }

    /// Returns the live value of a column in `view`.
    fn column<'v>(&'v self, view: View<'v>, id: u32) -> Option<Cow<'v, [u8]>> {
        let now = self.execution.now_us;
        match view {
            View::Version(version) => {
                self.stored(version, id).map(|column| Cow::Borrowed(column.value))
            }
            View::Cells(row) => match self.collection_kind(id) {
                Some(kind) => assembled(kind, row, id, now).map(Cow::Owned),
                None => row.cell(id, now)?.value.as_deref().map(Cow::Borrowed),
            },
            View::Nothing => None,
        }
    }

    /// Returns the type of a column, if it is a non-frozen collection or UDT.
    fn collection_kind(&self, id: u32) -> Option<&CqlType> {
        let Projection { table, collections, .. } = &*self.execution.projection;
        collections.get(&id).map(|at| &table.columns[*at].ty)
    }

    /// Returns the write time of a column. All columns of a version share one write time. For a
    /// non-frozen collection in an LWW table, it is that of the newest element.
    fn write_time(&self, id: u32) -> Option<i64> {
        let now = self.execution.now_us;
        match self.view_of(id) {
            View::Version(version) => self.stored(version, id).map(|_| version.write_time),
            View::Cells(row) => {
                let cells = row.elements(id, now).map(|(_, cell)| cell).chain(row.cell(id, now));
                cells.map(|cell| cell.stamp.timestamp).max()
            }
            View::Nothing => None,
        }
    }

    /// Applies `what` to each live element within all `slices` and returns the results as a list,
    /// in element order. The list has an entry for every field of a UDT. It is null if there is no
    /// such element or if a bound is null.
    fn of_elements(
        &self,
        id: u32,
        slices: &[Ends],
        what: impl Fn(&cells::Cell) -> Option<Vec<u8>>,
    ) -> Result<Option<Cow<'_, [u8]>>, PlanError> {
        let (View::Cells(row), Some(kind)) = (self.view_of(id), self.collection_kind(id)) else {
            return Ok(None);
        };
        self.spend_on_elements(id)?;
        let refused = |source| PlanError::Value { name: "an element".to_owned(), source };
        let place_of = |path: &[u8]| -> Result<Vec<u8>, PlanError> {
            let mut place = Vec::new();
            match kind.thawed() {
                CqlType::Set(of) | CqlType::Map(of, _) => {
                    encode_comparable(of, path, &mut place).map_err(refused)?;
                }
                _ => place.extend_from_slice(path),
            }
            Ok(place)
        };
        let (mut from, mut to) = (None, None::<Vec<u8>>);
        for ends in slices {
            let ends = [ends.from, ends.to].map(|end| end.map(|end| self.term(end)));
            if ends.contains(&Some(None)) {
                return Ok(None);
            }
            let [lower, upper] = ends.map(|end| end.flatten().map(place_of).transpose());
            (from, to) = (from.max(lower?), to.into_iter().chain(upper?).min());
        }
        let mut found = BTreeMap::new();
        for (path, cell) in row.elements(id, self.execution.now_us) {
            let place = place_of(path)?;
            if from.as_ref().is_none_or(|from| place >= *from)
                && to.as_ref().is_none_or(|to| place <= *to)
            {
                found.insert(place, what(cell));
            }
        }
        if found.is_empty() {
            return Ok(None);
        }
        if let CqlType::User(user) = kind {
            for (place, _) in (0_u16..).zip(&user.kinds) {
                found.entry(place.to_be_bytes().to_vec()).or_default();
            }
        }
        Ok(Some(Cow::Owned(list_of(found.into_values()))))
    }

    /// Looks up an element of a map or set that is stored as one cell per element, without
    /// assembling the collection. Returns `None` for any other kind of value.
    #[expect(clippy::option_option, reason = "the inner None is a missing element")]
    fn own_element(&self, shown: &ResolvedSelector, key: &[u8]) -> Option<Option<&[u8]>> {
        let ValueSource::Regular(id) = shown.of else { return None };
        let View::Cells(row) = self.view_of(id) else { return None };
        let found = row.element(id, key, self.execution.now_us);
        match shown.kind {
            CqlType::Map(..) => Some(found.and_then(|(_, cell)| cell.value.as_deref())),
            CqlType::Set(_) => Some(found.map(|(path, _)| path.as_ref())),
            _ => None,
        }
    }

    /// Returns the cell of a live element or field of a multi-cell column.
    fn element_of(&self, id: u32, part: Inner) -> Option<&cells::Cell> {
        let View::Cells(row) = self.view_of(id) else { return None };
        let place;
        let path = match part {
            Inner::Element(key) => self.term(key)?,
            Inner::Field(at) => {
                place = u16::try_from(at).ok()?.to_be_bytes();
                &place
            }
        };
        row.element(id, path, self.execution.now_us).map(|(_, cell)| cell)
    }

    /// Applies `what` to the version, if this is a row of a siblings table.
    fn of_version<T>(&self, what: impl FnOnce(&Version) -> T) -> Option<T> {
        match self.version {
            View::Version(version) => Some(what(version)),
            View::Cells(_) | View::Nothing => None,
        }
    }

    /// Returns when this result row disappears. It mirrors [`View::living`] and
    /// [`View::living_static`].
    fn row_expiry(&self) -> Result<Option<Expiry>, PlanError> {
        let Projection { table, dropped, .. } = &*self.execution.projection;
        let latest = match self.version {
            View::Version(version) => {
                let is_static = self.cells.is_static;
                let columns = version.columns.iter();
                let values = columns.filter(|column| !is_static || !dropped.contains(&column.id));
                values
                    .map(|column| column.expiry)
                    .chain(version.marker.filter(|_| !is_static))
                    .max()
            }
            View::Cells(row) => {
                let mut latest = row.marked().map(|(_, expiry)| expiry);
                for column in table.columns.iter().filter(|column| !column.kind.is_key()) {
                    self.spend_on_elements(column.id.0)?;
                    latest = latest.max(latest_expiry(row, column.id.0, self.execution.now_us));
                }
                latest
            }
            View::Nothing => None,
        };
        Ok(latest.filter(|expiry| !expiry.is_over(self.execution.now_us)))
    }

    /// Returns when a column becomes null, or `None` if it is null.
    fn expiry(&self, id: u32) -> Option<Expiry> {
        let now = self.execution.now_us;
        match self.view_of(id) {
            View::Version(version) => self.stored(version, id).map(|column| column.expiry),
            View::Cells(row) => latest_expiry(row, id, now),
            View::Nothing => None,
        }
    }

    fn seconds_left(&self, expiry: Expiry) -> Option<i32> {
        seconds_left(expiry, self.execution.now_us)
    }
}

/// Returns the latest expiry of a column's live value or elements.
fn latest_expiry(row: &cells::Row, id: u32, now: i64) -> Option<Expiry> {
    let cells = row.elements(id, now).map(|(_, cell)| cell).chain(row.cell(id, now));
    cells.map(|cell| cell.expiry).max()
}

/// Returns an expiry as a `timestamp`, or null for never.
fn timestamp_of<'a>(expiry: Expiry) -> Option<Cow<'a, [u8]>> {
    timestamp_ms(expiry).map(|instant| Cow::Owned(instant.to_be_bytes().to_vec()))
}

/// Returns the seconds until `expiry`, rounded up so that a live value has at least 1.
pub(super) fn seconds_left(expiry: Expiry, now_us: i64) -> Option<i32> {
    let Expiry::At(instant) = expiry else { return None };
    let seconds = instant.saturating_sub(now_us).saturating_add(US_PER_SECOND - 1) / US_PER_SECOND;
    Some(i32::try_from(seconds).unwrap_or(i32::MAX))
}

/// Serializes a list whose items may be null.
fn list_of(items: impl Iterator<Item = Option<impl AsRef<[u8]>>>) -> Vec<u8> {
    let (mut list, mut count) = (vec![0; 4], 0_i32);
    for item in items {
        let item = item.as_ref().map(AsRef::as_ref);
        let len = item.map_or(-1, |item| i32::try_from(item.len()).unwrap_or(-1));
        list.extend_from_slice(&len.to_be_bytes());
        list.extend_from_slice(item.unwrap_or_default());
        count = count.saturating_add(1);
    }
    list[..4].copy_from_slice(&count.to_be_bytes());
    list
}

/// Assembles a UDT value from its live fields. Returns `None` for null.
fn with_living_fields(kind: &CqlType, row: &cells::Row, id: u32, now: i64) -> Option<Vec<u8>> {
    let field = |(path, cell): (&bytes::Bytes, &cells::Cell)| {
        Some((u16::from_be_bytes(path[..].try_into().ok()?), cell.value.clone()))
    };
    let living = row.elements(id, now).filter_map(field).collect();
    // An invalid field makes the whole value null. Writes never store such a field.
    with_fields(kind, None, &living).ok().flatten()
}

/// Assembles a collection from its live elements, in canonical order. Returns `None` for null.
pub(crate) fn assembled(kind: &CqlType, row: &cells::Row, id: u32, now: i64) -> Option<Vec<u8>> {
    if matches!(kind, CqlType::User(_)) {
        return with_living_fields(kind, row, id, now);
    }
    let mut bytes = vec![0; 4];
    let mut count = 0_i32;
    let mut put = |part: &[u8]| {
        // The protocol limits value lengths to `i32::MAX`.
        let len = i32::try_from(part.len()).unwrap_or(i32::MAX);
        bytes.extend_from_slice(&len.to_be_bytes());
        bytes.extend_from_slice(part);
    };
    for (path, cell) in row.elements(id, now) {
        count = count.saturating_add(1);
        let value = cell.value.as_deref().unwrap_or_default();
        match kind {
            CqlType::Set(_) => put(path),
            CqlType::Map(..) => {
                put(path);
                put(value);
            }
            _ => put(value),
        }
    }
    if count == 0 {
        return None;
    }
    bytes[..4].copy_from_slice(&count.to_be_bytes());
    // Elements that are invalid for the type (e.g. after a type change) are returned unchanged.
    Some(normalise(kind, &bytes).map(Cow::into_owned).unwrap_or(bytes))
}

/// Returns the field of a UDT value at index `place`, or `None` if it is null.
fn field<'v>(
    kind: &'v CqlType,
    value: &'v [u8],
    place: usize,
) -> Result<Option<&'v [u8]>, PlanError> {
    let refused = |source| PlanError::Value { name: "a field".to_owned(), source };
    let field = fields(kind, value).nth(place).transpose().map_err(refused)?;
    Ok(field.and_then(|(_, of)| of))
}

/// Looks up `key` in a collection. Returns the value for a map, the element itself for a set, and
/// the element at that index for a list.
fn element(kind: &CqlType, collection: &[u8], key: &[u8]) -> Result<Option<Vec<u8>>, PlanError> {
    let refused = |source| PlanError::Value { name: "an element".to_owned(), source };
    let mut each = elements(kind, collection).map_err(refused)?;
    match kind.thawed() {
        CqlType::List(_) => {
            let at = key.try_into().map_or(-1, i32::from_be_bytes);
            let at = usize::try_from(at).ok();
            let found = at.and_then(|at| each.nth(at)).transpose().map_err(refused)?;
            Ok(found.map(<[u8]>::to_vec))
        }
        CqlType::Map(..) => {
            while let Some(found) = each.next().transpose().map_err(refused)? {
                let value = each.next().transpose().map_err(refused)?;
                if found == key {
                    return Ok(value.map(<[u8]>::to_vec));
                }
            }
            Ok(None)
        }
        _ => {
            let found = each.find(|element| element.as_ref().is_ok_and(|it| *it == key));
            Ok(found.transpose().map_err(refused)?.map(<[u8]>::to_vec))
        }
    }
}
