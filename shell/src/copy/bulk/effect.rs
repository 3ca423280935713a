//! Predicts what a filtered `DELETE` or `UPDATE` makes of a row.
//!
//! A conditional write cannot return its result. The undo needs it to tell the statement's changes
//! from later ones. A wrong prediction looks like a later edit, so the undo then skips the row.

use std::collections::BTreeMap;

use bytes::Bytes;
use driver::{ExecuteError, Session};
use sql::{Change, Literal, Target, Term};
use types::{CqlType, ValueError, collection, tuple};

use super::expiries::{MS_PER_SECOND, evaluate, node_time_ms};
use super::query::{Match, Version};
use super::row_write::Action;
use super::saved_row::{NewValue, RowChange, SavedRow};
use crate::common::table::Column;
use crate::copy::expiry::{Expiries, Expiry};

/// The changes of one statement.
pub(super) struct Effect {
    removes_rows: bool,
    /// The type of each regular column, and its edits.
    columns: Vec<(CqlType, Vec<Edit>)>,
    /// The earliest expiry that `USING TTL` or `USING EXPIRY` gives, if the statement has one.
    given_expiry: Option<Expiry>,
}

/// One change of a column, with its operand.
enum Edit {
    Set(Option<Bytes>),
    /// Assigns the selection with this index.
    Copy(usize),
    Add(Option<Bytes>),
    Remove(Option<Bytes>),
    SetField(u16, Option<Bytes>),
    /// The operand is not a constant.
    Unknown,
}

impl Effect {
    /// The scan selects the `regular` columns first, and the copied values from `first_source` on.
    pub(super) async fn new(
        session: &Session,
        action: &Action,
        regular: &[Column],
        first_source: usize,
    ) -> Result<Self, ExecuteError> {
        let null = Change::Set(Literal::Null.into());
        let mut changes: Vec<(&Target, &Change)> = Vec::new();
        match action {
            Action::Delete(delete) => changes.extend(delete.targets.iter().map(|of| (of, &null))),
            Action::Update(update, _) => {
                changes.extend(update.assignments.iter().map(|one| (&one.target, &one.change)));
            }
        }
        let edits = |column: &Column| {
            let own = changes.iter().filter(|(target, _)| target.column().text == column.name);
            let own = own.map(|(target, change)| Edit::of(&column.kind, target, change));
            let copy = action.copies().iter().position(|(target, _)| target == column);
            let copy = copy.map(|at| Edit::Copy(first_source + at));
            let edits: Vec<Edit> =
                own.map(|edit| edit.unwrap_or(Edit::Unknown)).chain(copy).collect();
            (column.kind.clone(), edits)
        };
        let columns = regular.iter().map(edits).collect();
        let given_expiry = given_expiry(session, action).await?;
        Ok(Self { removes_rows: action.removes_rows(), columns, given_expiry })
    }

    /// Returns what the undo of a row needs.
    pub(super) fn on(&self, row: &Match) -> SavedRow {
        let newest = &row.versions[0];
        let change = if self.removes_rows {
            RowChange::Deleted
        } else if self.given_expiry.is_some() && newest.expiries.row != Expiry::Never {
            RowChange::Rewritten
        } else {
            RowChange::Updated
        };
        let mut places = Vec::new();
        let mut new = Vec::new();
        // The row may have no marker, and then lasts only as long as one of its values.
        let mut values_end = Expiry::At(0);
        let mut new_end = self.given_expiry.unwrap_or(Expiry::Never);
        for (place, (_, edits)) in self.columns.iter().enumerate() {
            let value = self.new_value(place, newest);
            let end = match (&value, self.given_expiry, &edits[..]) {
                (NewValue::Known(None), ..) => Expiry::At(0),
                (NewValue::Unchanged, ..) if newest.values[place].is_none() => Expiry::At(0),
                (NewValue::Unchanged, ..) => early_end(newest, place),
                (_, Some(given), _) => given,
                (_, None, [Edit::Copy(source)]) => {
                    new_end = new_end.min(early_end(newest, *source));
                    early_end(newest, *source)
                }
                _ => Expiry::Never,
            };
            values_end = values_end.max(end);
            if change != RowChange::Updated || value != NewValue::Unchanged {
                places.push(place);
                new.push(value);
            }
        }
        let row_end = match change {
            RowChange::Deleted => Expiry::At(0),
            RowChange::Updated => values_end,
            RowChange::Rewritten => new_end,
        };
        let old = row.versions.iter().map(|version| reduced(version, &places)).collect();
        SavedRow { key: row.key.clone(), change, places, old, new, row_end, new_end }
    }

    fn new_value(&self, place: usize, version: &Version) -> NewValue {
        let (kind, edits) = &self.columns[place];
        if edits.is_empty() {
            return NewValue::Unchanged;
        }
        let old = version.values[place].clone();
        let new = edits.iter().try_fold(old, |value, edit| edit.apply(kind, value, version));
        new.map_or(NewValue::Unknown, NewValue::Known)
    }
}

/// A value is known only to the node.
struct Unpredictable;

impl From<ValueError> for Unpredictable {
    fn from(_: ValueError) -> Self {
        Self
    }
}

impl Edit {
    fn of(kind: &CqlType, target: &Target, change: &Change) -> Result<Self, Unpredictable> {
        let set_of = |of: &CqlType| CqlType::Set(Box::new(of.clone()));
        Ok(match (target, change, kind) {
            (Target::Column(_), Change::Set(term), _) => Self::Set(constant(term, kind)?),
            (Target::Column(_), Change::Add(term), _) => Self::Add(constant(term, kind)?),
            (Target::Column(_), Change::Subtract(term), CqlType::Map(of, _)) => {
                Self::Remove(constant(term, &set_of(of))?)
            }
            (Target::Column(_), Change::Subtract(term), _) => Self::Remove(constant(term, kind)?),
            (Target::Element { key, .. }, Change::Set(term), _) => {
                let (CqlType::Map(of, _) | CqlType::Set(of)) = kind else {
                    return Err(Unpredictable);
                };
                let key = constant(key, of)?.ok_or(Unpredictable)?;
                let value = match kind {
                    CqlType::Map(_, of) => constant(term, of)?,
                    _ => None,
                };
                match value {
                    Some(value) => {
                        Self::Add(Some(collection::of_one(kind, &[&key[..], &value[..]])?.into()))
                    }
                    None => {
                        Self::Remove(Some(collection::of_one(&set_of(of), &[&key[..]])?.into()))
                    }
                }
            }
            (Target::Field { field, .. }, Change::Set(term), CqlType::User(user)) => {
                let place = user.place_of(&field.text).ok_or(Unpredictable)?;
                let value = constant(term, &user.kinds[place])?;
                Self::SetField(u16::try_from(place).or(Err(Unpredictable))?, value)
            }
            _ => Self::Unknown,
        })
    }

    fn apply(
        &self,
        kind: &CqlType,
        old: Option<Bytes>,
        version: &Version,
    ) -> Result<Option<Bytes>, Unpredictable> {
        use CqlType::{List, Map, Set};
        let new = match (self, kind, old.as_deref()) {
            (Self::Set(value), ..) => return stored(kind, value.clone()),
            (Self::Copy(source), ..) => return stored(kind, version.values[*source].clone()),
            (Self::Add(None) | Self::Remove(None), ..) => return Ok(old),
            (Self::Add(more), Set(of), old) => collection::union(of, old, more.as_deref()),
            (Self::Add(more), Map(key, of), old) => {
                collection::merged((key, of), old, more.as_deref())
            }
            (Self::Remove(gone), Set(of), old) => collection::difference(of, old, gone.as_deref()),
            (Self::Remove(gone), List(of), old) => collection::without(of, old, gone.as_deref()),
            (Self::Remove(gone), Map(key, of), old) => {
                collection::without_keys((key, of), old, gone.as_deref())
            }
            (Self::SetField(place, value), _, old) => {
                tuple::with_fields(kind, old, &BTreeMap::from([(*place, value.clone())]))
            }
            _ => return Err(Unpredictable),
        };
        Ok(new?.map(Bytes::from))
    }
}

async fn given_expiry(session: &Session, action: &Action) -> Result<Option<Expiry>, ExecuteError> {
    let Action::Update(update, _) = action else { return Ok(None) };
    if let Some(instant) = update.using.expiry() {
        return evaluate(session, instant).await.map(Some);
    }
    let Some(seconds) = update.using.ttl() else { return Ok(None) };
    Ok(Some(match seconds.to_string().parse::<i32>() {
        Ok(seconds @ 1..) => {
            let ttl_ms = i64::from(seconds) * MS_PER_SECOND;
            Expiry::At(node_time_ms(session).await?.saturating_add(ttl_ms))
        }
        _ => Expiry::Never,
    }))
}

fn constant(term: &Term, kind: &CqlType) -> Result<Option<Bytes>, Unpredictable> {
    let Some(value) = term.constant(kind).or(Err(Unpredictable))? else { return Ok(None) };
    let bytes = value.encode(kind)?;
    Ok(Some(collection::normalise(kind, &bytes)?.into_owned().into()))
}

/// Returns a value as a column stores it. Unless it is frozen, one without parts is null.
fn stored(kind: &CqlType, value: Option<Bytes>) -> Result<Option<Bytes>, Unpredictable> {
    let is_empty = match (kind, &value) {
        (CqlType::User(_), Some(bytes)) => {
            tuple::fields(kind, bytes).flatten().all(|(_, field)| field.is_none())
        }
        (_, Some(bytes)) if kind.is_unfrozen_collection() => {
            collection::elements(kind, bytes)?.next().is_none()
        }
        _ => false,
    };
    Ok(value.filter(|_| !is_empty))
}

/// Returns the expiry of a selected value, or `Never` if it lasts as long as its row.
fn early_end(version: &Version, place: usize) -> Expiry {
    let last = version.expiries.values[place].last;
    if last < version.expiries.row { last } else { Expiry::Never }
}

/// Keeps only some selections of a version.
fn reduced(version: &Version, places: &[usize]) -> Version {
    let values = places.iter().map(|place| version.values[*place].clone()).collect();
    let ends = places.iter().map(|place| version.expiries.values[*place].clone()).collect();
    Version { values, expiries: Expiries { row: version.expiries.row, values: ends } }
}
