//! Formats `change_details()`: a JSON object with what the columns of an event cannot show.
//!
//! `docs/reference/cql.md` lists the members. One that is false, empty or unknown is left out.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use bytes::Bytes;
use repair::cells::{Expiry, Row};
use schema::{Column, Table};
use types::CqlType;

use super::bounds::{RangeBound, bounds};
use crate::answer::evaluate::{View, seconds_left};
use crate::budget::Budget;
use crate::error::PlanError;
use crate::functions::JsonWriter;

/// The source of an event's details.
#[derive(Clone, Copy)]
pub(super) enum Details<'a> {
    /// A whole row of a siblings table or a merge table, as it is at `now_us`.
    Row { is_static: bool, timestamp: Option<i64>, view: View<'a>, now_us: i64 },
    /// A row tombstone of an LWW table.
    Deletion { is_static: bool, timestamp: i64 },
    /// The cells of an LWW table, as they are at `now_us`.
    Cells { is_static: bool, row: &'a Row, now_us: i64 },
    /// A range tombstone between two encoded clustering keys.
    Range { start: &'a [u8], end: Option<&'a [u8]>, timestamp: i64 },
    /// Range tombstones that have no bounds in CQL.
    UnknownRange,
}

/// A JSON object that is being written.
struct Object<'a> {
    json: JsonWriter<'a>,
    is_empty: bool,
}

impl Details<'_> {
    /// Returns the JSON text, or `None` if it would have no member.
    pub(super) fn json(self, table: &Table, budget: &Budget) -> Result<Option<Vec<u8>>, PlanError> {
        let mut object = Object { json: JsonWriter::lossless(budget), is_empty: true };
        match self {
            Self::Row { is_static, timestamp, view, now_us } => {
                object.flag("static", is_static)?;
                object.number("timestamp", timestamp)?;
                match view {
                    View::Version(version) => {
                        let known: LazyCell<BTreeSet<_>, _> =
                            LazyCell::new(|| non_key(table).map(|column| column.id.0).collect());
                        let columns = version.columns.iter().filter(|column| {
                            column.expiry != Expiry::Never && known.contains(&column.id)
                        });
                        object.ttl(columns.map(|it| it.expiry).chain(version.marker), now_us)?;
                    }
                    View::Cells(row) => object.ttl(expiries(table, row), now_us)?,
                    View::Nothing => {}
                }
            }
            Self::Deletion { is_static, timestamp } => {
                object.flag("static", is_static)?;
                object.number("timestamp", Some(timestamp))?;
            }
            Self::Cells { is_static, row, now_us } => {
                object.flag("static", is_static)?;
                object.cells(table, row, now_us)?;
            }
            Self::Range { start, end, timestamp } => {
                let Some([start, end]) = bounds(table, start, end) else {
                    return Self::UnknownRange.json(table, budget);
                };
                object.number("timestamp", Some(timestamp))?;
                object.bound("start", table, start)?;
                object.bound("end", table, end)?;
            }
            Self::UnknownRange => object.flag("unknown_bounds", true)?,
        }
        if object.is_empty {
            return Ok(None);
        }
        object.json.put(b"}")?;
        Ok(Some(object.json.finish()))
    }
}

/// Returns the newest timestamp of the row marker and of the columns that the table still has.
pub(super) fn timestamp(table: &Table, row: &Row) -> Option<i64> {
    let columns = non_key(table).filter_map(|column| row.written_at(column.id.0));
    columns.chain(row.marked().map(|(timestamp, _)| timestamp)).max()
}

/// Returns the expiries of the row marker and of the cells of those columns.
pub(super) fn expiries(table: &Table, row: &Row) -> impl Iterator<Item = Expiry> {
    let cells = non_key(table).flat_map(|column| row.written(column.id.0));
    cells.map(|(_, cell)| cell.expiry).chain(row.marked().map(|(_, expiry)| expiry))
}

impl<'a> Object<'a> {
    fn cells(&mut self, table: &Table, row: &Row, now_us: i64) -> Result<(), PlanError> {
        self.number("timestamp", timestamp(table, row))?;
        self.ttl(expiries(table, row), now_us)?;
        self.flag("insert", row.marked().is_some_and(|(_, expiry)| !expiry.is_over(now_us)))?;
        let (mut written, mut nulls, mut replaced) = (Vec::new(), Vec::new(), Vec::new());
        let (mut removed, mut list_keys) = (Vec::new(), Vec::new());
        for column in non_key(table) {
            let (mut has_value, mut is_whole) = (false, row.is_reset(column.id.0));
            let (mut added, mut gone) = (Vec::new(), Vec::new());
            for (path, cell) in row.written(column.id.0) {
                has_value |= cell.is_living(now_us);
                match path {
                    Some(path) if cell.is_living(now_us) => added.push(path),
                    Some(path) => gone.push(path),
                    None => is_whole = true,
                }
            }
            written.extend(has_value.then_some(column));
            nulls.extend((is_whole && !has_value).then_some(column));
            replaced.extend((is_whole && !added.is_empty()).then_some(column));
            removed.extend((!gone.is_empty()).then_some((column, gone)));
            if matches!(column.ty, CqlType::List(_)) && !added.is_empty() {
                list_keys.push((column, added));
            }
        }
        self.names("written", &written)?;
        self.names("nulls", &nulls)?;
        self.names("replaced", &replaced)?;
        self.paths("removed", &removed)?;
        self.paths("list_keys", &list_keys)
    }

    /// Writes the seconds until the next expiry.
    fn ttl(
        &mut self,
        expiries: impl Iterator<Item = Expiry>,
        now_us: i64,
    ) -> Result<(), PlanError> {
        let next = expiries.filter(|expiry| !expiry.is_over(now_us)).min();
        self.number("ttl", next.and_then(|it| seconds_left(it, now_us)).map(i64::from))
    }

    /// Writes the name of a member, and returns the writer for its value.
    fn member(&mut self, name: &str) -> Result<&mut JsonWriter<'a>, PlanError> {
        self.json.put(if std::mem::take(&mut self.is_empty) { b"{" } else { b", " })?;
        self.json.quoted(name.as_bytes())?;
        self.json.put(b": ")?;
        Ok(&mut self.json)
    }

    fn flag(&mut self, name: &str, is_set: bool) -> Result<(), PlanError> {
        if is_set { self.member(name)?.put(b"true") } else { Ok(()) }
    }

    fn number(&mut self, name: &str, number: Option<i64>) -> Result<(), PlanError> {
        number.map_or(Ok(()), |number| self.member(name)?.put(number.to_string().as_bytes()))
    }

    fn names(&mut self, name: &str, columns: &[&Column]) -> Result<(), PlanError> {
        if columns.is_empty() {
            return Ok(());
        }
        let json = self.member(name)?;
        json.separated(*b"[]", columns.iter(), |json, column| json.quoted(column.name.as_bytes()))
    }

    /// Writes the keys of some elements of each column.
    fn paths(&mut self, name: &str, columns: &[(&Column, Vec<&Bytes>)]) -> Result<(), PlanError> {
        if columns.is_empty() {
            return Ok(());
        }
        self.member(name)?.separated(*b"{}", columns.iter(), |json, (column, paths)| {
            json.quoted(column.name.as_bytes())?;
            json.put(b": ")?;
            json.separated(*b"[]", paths.iter(), |json, path| element_key(json, &column.ty, path))
        })
    }

    fn bound(
        &mut self,
        name: &str,
        table: &Table,
        bound: Option<RangeBound>,
    ) -> Result<(), PlanError> {
        let Some(RangeBound { values, is_inclusive }) = bound else { return Ok(()) };
        let json = self.member(name)?;
        json.put(b"{\"clustering\": ")?;
        json.separated(*b"[]", table.clustering_key().zip(&values), |json, (column, value)| {
            json.value(&column.ty, Some(value))
        })?;
        json.put(format!(", \"inclusive\": {is_inclusive}}}").as_bytes())
    }
}

fn non_key(table: &Table) -> impl Iterator<Item = &Column> {
    table.columns.iter().filter(|column| !column.kind.is_key())
}

/// Writes a set's element, a map's key, the name of a field, or the sort key of a list's element.
fn element_key(json: &mut JsonWriter<'_>, kind: &CqlType, path: &[u8]) -> Result<(), PlanError> {
    match kind {
        CqlType::Set(key) | CqlType::Map(key, _) => json.value(key, Some(path)),
        CqlType::User(user) => {
            let place = path.try_into().ok().map(u16::from_be_bytes);
            let field = place.and_then(|place| user.fields().nth(place.into()));
            json.value(&CqlType::Text, field.map(|(name, _)| name.as_bytes()))
        }
        _ => json.value(&CqlType::Blob, Some(path)),
    }
}
