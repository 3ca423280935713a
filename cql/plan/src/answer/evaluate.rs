//! One result row: what each selection is worth in it.

use std::borrow::Cow;
use std::sync::Arc;

use repair::cells;
use repair::version::{Expiry, Version};
use schema::RowCopy;
use types::CqlType;
use types::collection::{elements, normalise};
use types::key::encode_comparable;
use types::tuple::{fields, with_fields};

use crate::error::PlanError;
use crate::functions::{Calls, cast};
use crate::key::token_of;
use crate::project::{Ends, Inner, Of, Projection, Shown, is_collection};
use crate::writers::Writers;

const US_PER_SECOND: i64 = 1_000_000;

/// What all result rows of one execution of a statement share.
#[derive(Debug, Clone)]
pub(super) struct Execution {
    pub(super) projection: Arc<Projection>,
    /// What has expired by then is not shown.
    pub(super) now_us: i64,
    /// The values of the constants and markers among the selections.
    pub(super) terms: Vec<Option<Vec<u8>>>,
    pub(super) calls: Calls,
    /// Who writes versions, where that is shown.
    pub(super) writers: Writers,
}

/// What all result rows of one stored row share.
#[derive(Default)]
pub(super) struct RowCells {
    pub(super) partition: Vec<Vec<u8>>,
    pub(super) clustering: Vec<Vec<u8>>,
    pub(super) token: i64,
    pub(super) context: Option<Vec<u8>>,
    pub(super) siblings: i32,
    /// Whether it is the static row of its partition.
    pub(super) is_static: bool,
    /// What all rows together have, for what is made of that.
    pub(super) parts: Vec<Option<Vec<u8>>>,
}

/// What a result row is made of.
#[derive(Debug, Clone, Copy)]
pub(super) enum View<'a> {
    /// A version of a row of a siblings table.
    Version(&'a Version),
    /// A row of a table of last-write-wins.
    Cells(&'a cells::Row),
    /// Nothing lives.
    Nothing,
}

/// A result row and what it shares with the others of its row.
pub(super) struct Line<'a> {
    pub(super) execution: &'a Execution,
    pub(super) cells: &'a RowCells,
    pub(super) version: View<'a>,
    /// The static columns.
    pub(super) statics: View<'a>,
}

impl<'a> View<'a> {
    /// The result rows of a stored row, newest first; what it still holds of `dropped` columns
    /// does not keep it alive.
    pub(super) fn living(
        row: &'a RowCopy,
        dropped: &[u32],
        now: i64,
    ) -> Box<dyn Iterator<Item = Self> + 'a> {
        match row {
            RowCopy::Siblings(row) => Box::new(row.living(now).map(Self::Version)),
            RowCopy::Cells(row) => {
                let living = row.is_living_without(dropped, now).then_some(Self::Cells(row));
                Box::new(living.into_iter())
            }
        }
    }

    /// How many they are.
    pub(super) fn count(row: &RowCopy, dropped: &[u32], now: i64) -> usize {
        match row {
            RowCopy::Siblings(row) => row.living(now).len(),
            RowCopy::Cells(row) => usize::from(row.is_living_without(dropped, now)),
        }
    }
}

impl Line<'_> {
    /// Appends the cell of a selection.
    pub(super) fn write(
        &self,
        shown: &Shown,
        out: &mut impl wire::CellWriter,
    ) -> Result<(), PlanError> {
        out.cell(self.cell(&shown.of)?.as_deref());
        Ok(())
    }

    /// The value of a selection; none is null.
    pub(super) fn value(&self, shown: &Shown) -> Result<Option<Vec<u8>>, PlanError> {
        Ok(self.cell(&shown.of)?.map(Cow::into_owned))
    }

    /// The value of what something is shown of.
    pub(super) fn cell(&self, of: &Of) -> Result<Option<Cow<'_, [u8]>>, PlanError> {
        let known = |bytes: &'_ Vec<u8>| Cow::Owned(bytes.clone());
        Ok(match of {
            Of::Partition(at) => self.cells.partition.get(*at).map(known),
            Of::Clustering(at) => self.cells.clustering.get(*at).map(known),
            Of::Regular(id) => self.column(*id),
            Of::Context => self.cells.context.as_ref().map(known),
            Of::SiblingCount => Some(Cow::Owned(self.cells.siblings.to_be_bytes().to_vec())),
            Of::Token => Some(Cow::Owned(self.cells.token.to_be_bytes().to_vec())),
            Of::WriteTime(id) => {
                self.write_time(*id).map(|time| Cow::Owned(time.to_be_bytes().to_vec()))
            }
            Of::VersionTime => {
                self.of_version(|version| Cow::Owned(version.write_time.to_be_bytes().to_vec()))
            }
            Of::WriteNode => self.of_version(|version| {
                let name = self.execution.writers.name(version.dot.actor.store);
                Cow::Owned(name.into_owned().into_bytes())
            }),
            Of::Ttl(id) => {
                let left = self.expiry(*id).and_then(|expiry| self.seconds_left(expiry));
                left.map(|left| Cow::Owned(left.to_be_bytes().to_vec()))
            }
            Of::ElementTime(id, key) => {
                let time = self.element_of(*id, *key)?.map(|(time, _)| time);
                time.map(|time| Cow::Owned(time.to_be_bytes().to_vec()))
            }
            Of::ElementTtl(id, key) => {
                let expiry = self.element_of(*id, *key)?.map(|(_, expiry)| expiry);
                let left = expiry.and_then(|expiry| self.seconds_left(expiry));
                left.map(|left| Cow::Owned(left.to_be_bytes().to_vec()))
            }
            Of::ElementTimes(id, ends) => self.of_elements(*id, *ends, |cell| {
                Some(cell.stamp.timestamp.to_be_bytes().to_vec())
            })?,
            Of::ElementTtls(id, ends) => self.of_elements(*id, *ends, |cell| {
                self.seconds_left(cell.expiry).map(|left| left.to_be_bytes().to_vec())
            })?,
            Of::OtherToken(key) => {
                let values = key.iter().map(|shown| self.value(shown));
                let Some(values) = values.collect::<Result<Option<Vec<_>>, _>>()? else {
                    return Ok(None);
                };
                Some(Cow::Owned(token_of(&values)?.value().to_be_bytes().to_vec()))
            }
            Of::Term(at) => self.term(*at).map(Cow::Borrowed),
            Of::Call(function, arguments) => {
                let values = arguments.iter().map(|shown| self.value(shown));
                let values = values.collect::<Result<Vec<_>, _>>()?;
                function.call(&values, &self.execution.calls)?.map(Cow::Owned)
            }
            Of::Cast(shown, to) => match self.cell(&shown.of)? {
                Some(value) if !shown.kind.is_empty_value(&value) => {
                    Some(Cow::Owned(cast(&shown.kind, to, &value)?))
                }
                _ => None,
            },
            Of::Field(shown, place) => {
                let Some(value) = self.cell(&shown.of)? else { return Ok(None) };
                field(&shown.kind, &value, *place)?.map(|of| Cow::Owned(of.to_vec()))
            }
            Of::Element(shown, key) => {
                let Some(key) = self.term(*key) else { return Ok(None) };
                if let Some(found) = self.own_element(shown, key) {
                    return Ok(found.map(Cow::Borrowed));
                }
                let Some(collection) = self.cell(&shown.of)? else { return Ok(None) };
                element(&shown.kind, &collection, key)?.map(Cow::Owned)
            }
            Of::Part(at) => self.cells.parts.get(*at).and_then(Option::as_ref).map(known),
        })
    }

    fn term(&self, at: usize) -> Option<&[u8]> {
        self.execution.terms.get(at)?.as_deref()
    }

    /// What has the column.
    fn view_of(&self, id: u32) -> View<'_> {
        let is_static = self.execution.projection.statics.contains(&id);
        if is_static { self.statics } else { self.version }
    }

    /// The living value of a column.
    fn column(&self, id: u32) -> Option<Cow<'_, [u8]>> {
        let now = self.execution.now_us;
        match self.view_of(id) {
            View::Version(version) => {
                version.columns.get(id, now).map(|column| Cow::Borrowed(column.value))
            }
            View::Cells(row) => match self.kind(id).filter(|kind| is_collection(kind)) {
                Some(kind) => assembled(kind, row, id, now).map(Cow::Owned),
                None => row.cell(id, now)?.value.as_deref().map(Cow::Borrowed),
            },
            View::Nothing => None,
        }
    }

    fn kind(&self, id: u32) -> Option<&CqlType> {
        let columns = &self.execution.projection.table.columns;
        let is_it = |column: &&schema::Column| !column.kind.is_key() && column.id.0 == id;
        columns.iter().find(is_it).map(|column| &column.ty)
    }

    /// When the column was written: in a version all of them at once; of a collection that is made
    /// of elements, the last of them.
    fn write_time(&self, id: u32) -> Option<i64> {
        let now = self.execution.now_us;
        match self.view_of(id) {
            View::Version(version) => version.columns.get(id, now).map(|_| version.write_time),
            View::Cells(row) => {
                let cells = row.elements(id, now).map(|(_, cell)| cell).chain(row.cell(id, now));
                cells.map(|cell| cell.stamp.timestamp).max()
            }
            View::Nothing => None,
        }
    }

    /// A list with something of each living element between two keys, in the order in which they are shown;
    /// none is null, and so is all where a key is.
    fn of_elements(
        &self,
        id: u32,
        ends: Ends,
        what: impl Fn(&cells::Cell) -> Option<Vec<u8>>,
    ) -> Result<Option<Cow<'_, [u8]>>, PlanError> {
        let (View::Cells(row), Some(kind)) = (self.view_of(id), self.kind(id)) else {
            return Ok(None);
        };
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
        let [from, to] = [ends.from, ends.to].map(|end| end.map(|end| self.term(end)));
        if [from, to].contains(&Some(None)) {
            return Ok(None);
        }
        let [from, to] = [from, to].map(|end| end.flatten().map(place_of).transpose());
        let (from, to) = (from?, to?);
        let mut found = Vec::new();
        for (path, cell) in row.elements(id, self.execution.now_us) {
            let place = place_of(path)?;
            if from.as_ref().is_none_or(|from| place >= *from)
                && to.as_ref().is_none_or(|to| place <= *to)
            {
                found.push((place, what(cell)));
            }
        }
        if found.is_empty() {
            return Ok(None);
        }
        found.sort_unstable();
        // A collection has at most as many elements as its number says.
        let mut list = i32::try_from(found.len()).unwrap_or(i32::MAX).to_be_bytes().to_vec();
        for (_, value) in found {
            let len = value.as_ref().map_or(-1, |value| i32::try_from(value.len()).unwrap_or(-1));
            list.extend_from_slice(&len.to_be_bytes());
            list.extend_from_slice(&value.unwrap_or_default());
        }
        Ok(Some(Cow::Owned(list)))
    }

    /// The element of a map or a set whose elements are stored one by one, without putting the whole together;
    /// none for other values.
    #[expect(clippy::option_option, reason = "there may be no such element")]
    fn own_element(&self, shown: &Shown, key: &[u8]) -> Option<Option<&[u8]>> {
        let Of::Regular(id) = shown.of else { return None };
        let View::Cells(row) = self.view_of(id) else { return None };
        let found = row.element(id, key, self.execution.now_us);
        match shown.kind {
            CqlType::Map(..) => Some(found.and_then(|(_, cell)| cell.value.as_deref())),
            CqlType::Set(_) => Some(found.map(|(path, _)| path.as_ref())),
            _ => None,
        }
    }

    /// When a living element was written, and when it ends. One of a column that is a single value is as old as
    /// that.
    fn element_of(&self, id: u32, part: Inner) -> Result<Option<(i64, Expiry)>, PlanError> {
        let now = self.execution.now_us;
        let Some(kind) = self.kind(id) else { return Ok(None) };
        let place;
        let path = match part {
            Inner::Element(key) => self.term(key),
            Inner::Field(at) => {
                place = u16::try_from(at).unwrap_or(u16::MAX).to_be_bytes();
                Some(&place[..])
            }
        };
        let Some(path) = path else { return Ok(None) };
        if let View::Cells(row) = self.view_of(id)
            && is_collection(kind)
        {
            let found = row.element(id, path, now);
            return Ok(found.map(|(_, cell)| (cell.stamp.timestamp, cell.expiry)));
        }
        let Some(whole) = self.column(id) else { return Ok(None) };
        let is_there = match part {
            Inner::Element(_) => element(kind, &whole, path)?.is_some(),
            Inner::Field(at) => field(kind, &whole, at)?.is_some(),
        };
        let written = self.write_time(id).zip(self.expiry(id));
        Ok(written.filter(|_| is_there))
    }

    /// What the version as a whole has.
    fn of_version<T>(&self, what: impl FnOnce(&Version) -> T) -> Option<T> {
        match self.version {
            View::Version(version) => Some(what(version)),
            View::Cells(_) | View::Nothing => None,
        }
    }

    fn expiry(&self, id: u32) -> Option<Expiry> {
        let now = self.execution.now_us;
        match self.view_of(id) {
            View::Version(version) => version.columns.get(id, now).map(|column| column.expiry),
            View::Cells(row) => row.cell(id, now).map(|cell| cell.expiry),
            View::Nothing => None,
        }
    }

    /// The seconds until something ends, rounded up: what still lives has at least one.
    fn seconds_left(&self, expiry: Expiry) -> Option<i32> {
        let Expiry::At(instant) = expiry else { return None };
        let left_us = instant.saturating_sub(self.execution.now_us);
        let seconds = left_us.saturating_add(US_PER_SECOND - 1) / US_PER_SECOND;
        Some(i32::try_from(seconds).unwrap_or(i32::MAX))
    }
}

/// A value of a user-defined type put together from its living fields; none is null.
fn with_living_fields(kind: &CqlType, row: &cells::Row, id: u32, now: i64) -> Option<Vec<u8>> {
    let field = |(path, cell): (&bytes::Bytes, &cells::Cell)| {
        Some((u16::from_be_bytes(path[..].try_into().ok()?), cell.value.clone()))
    };
    let living = row.elements(id, now).filter_map(field).collect();
    // A field that is none of its type hides all: such a value cannot be written.
    with_fields(kind, None, &living).ok().flatten()
}

/// A collection put together from its living elements, in the order of its type; none is null.
fn assembled(kind: &CqlType, row: &cells::Row, id: u32, now: i64) -> Option<Vec<u8>> {
    if matches!(kind, CqlType::User(_)) {
        return with_living_fields(kind, row, id, now);
    }
    let mut bytes = vec![0; 4];
    let mut count = 0_i32;
    let mut put = |part: &[u8]| {
        // Values that came through the protocol are no longer than this.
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
    // Elements that are none of the type, as after a change of it, are shown as they are.
    Some(normalise(kind, &bytes).map(Cow::into_owned).unwrap_or(bytes))
}

/// The field at this place of a value of a user-defined type; none is null.
fn field<'v>(
    kind: &'v CqlType,
    value: &'v [u8],
    place: usize,
) -> Result<Option<&'v [u8]>, PlanError> {
    let refused = |source| PlanError::Value { name: "a field".to_owned(), source };
    let field = fields(kind, value).nth(place).transpose().map_err(refused)?;
    Ok(field.and_then(|(_, of)| of))
}

/// The element of a collection under a key: of a map its value, of a set itself, of a list the one
/// at this place.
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
