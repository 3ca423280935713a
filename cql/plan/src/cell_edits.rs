//! Splits the edits of a column into edits of single cells, for LWW tables and merge tables.
//!
//! Each element of a non-frozen collection and each field of a non-frozen UDT is a cell of its own.
//! Any other column is one cell.

use bytes::Bytes;
use repair::version::{CellEdit, ListEnd};
use types::collection::elements;
use types::tuple::fields;
use types::{CqlType, ValueError};

use super::assign::{ColumnEdits, Edit, place_of};
use super::budget::Budget;
use super::error::PlanError;

/// The estimated memory of a cell, in addition to its path and value.
pub(super) const CELL_BYTES: usize = 128;

/// Passes the cell edits of one column to `take`, and adds their estimated memory to `bytes`.
///
/// # Errors
/// Fails before it splits an edit that would take `bytes` beyond `budget`.
pub(super) fn split(
    ColumnEdits { column, edits }: ColumnEdits<'_>,
    (bytes, budget): (&mut usize, &Budget),
    mut take: impl FnMut(CellEdit),
) -> Result<(), PlanError> {
    for edit in edits {
        *bytes = bytes.saturating_add(edit_bytes(&column.ty, &edit));
        budget.check(*bytes)?;
        split_one(&column.ty, edit, &mut take)
            .map_err(|source| PlanError::Value { name: column.name.clone(), source })?;
    }
    Ok(())
}

/// Estimates the memory of the cells that an edit writes.
fn edit_bytes(kind: &CqlType, edit: &Edit) -> usize {
    let value = match edit {
        Edit::Clear | Edit::Increment(_) => return CELL_BYTES,
        Edit::Put { at, value } => {
            return CELL_BYTES + at.len() + value.as_ref().map_or(0, Bytes::len);
        }
        Edit::Set(value) | Edit::Add(value) | Edit::Remove(value) | Edit::Extend(_, value) => value,
    };
    let elements = match kind {
        CqlType::Set(_) | CqlType::Map(..) | CqlType::List(_) => {
            value.first_chunk().map_or(0, |count| u32::from_be_bytes(*count) as usize)
        }
        CqlType::User(user) => user.kinds.len(),
        _ => 0,
    };
    value.len() + (1 + elements) * CELL_BYTES
}

fn split_one(
    kind: &CqlType,
    edit: Edit,
    take: &mut impl FnMut(CellEdit),
) -> Result<(), ValueError> {
    match (kind, edit) {
        (CqlType::Set(_) | CqlType::Map(..), Edit::Clear) => take(CellEdit::Clear),
        (kind, Edit::Clear) if kind.is_counter() => take(CellEdit::Clear),
        (_, Edit::Clear) => take(CellEdit::Value(None)),
        (CqlType::Set(_) | CqlType::Map(..), Edit::Set(all)) => {
            take(CellEdit::Clear);
            put_all(kind, &all, take)?;
        }
        (CqlType::List(_), Edit::Set(all)) => {
            take(CellEdit::Value(None));
            push_all(kind, ListEnd::Back, &all, take)?;
        }
        (CqlType::User(_), Edit::Set(value)) => {
            take(CellEdit::Value(None));
            put_fields(kind, &value, take)?;
        }
        (_, Edit::Set(value)) => take(CellEdit::Value(Some(value))),
        (_, Edit::Add(some)) => put_all(kind, &some, take)?,
        (CqlType::List(_), Edit::Remove(values)) => {
            for value in elements(kind, &values)? {
                take(CellEdit::RemoveValue(values.slice_ref(value?)));
            }
        }
        (_, Edit::Remove(keys)) => {
            let keys_kind = match kind {
                CqlType::Map(key, _) => &CqlType::Set(key.clone()),
                other => other,
            };
            for key in elements(keys_kind, &keys)? {
                take(CellEdit::Element { path: keys.slice_ref(key?), value: None });
            }
        }
        (_, Edit::Extend(end, some)) => push_all(kind, end, &some, take)?,
        (CqlType::List(_), Edit::Put { at, value }) => {
            take(CellEdit::PutAt { index: place_of(&at).unwrap_or(-1), value });
        }
        (_, Edit::Put { at, value }) => take(CellEdit::Element { path: at, value }),
        (_, Edit::Increment(delta)) => take(CellEdit::Add(delta)),
    }
    Ok(())
}

/// Writes all elements of a set or all entries of a map.
fn put_all(kind: &CqlType, all: &Bytes, take: &mut impl FnMut(CellEdit)) -> Result<(), ValueError> {
    let mut each = elements(kind, all)?;
    while let Some(key) = each.next() {
        let path = all.slice_ref(key?);
        let value = match kind {
            CqlType::Map(..) => each.next().transpose()?.map(|value| all.slice_ref(value)),
            _ => Some(Bytes::new()),
        };
        take(CellEdit::Element { path, value });
    }
    Ok(())
}

/// Writes each non-null UDT field, with its index as the path.
fn put_fields(
    kind: &CqlType,
    value: &Bytes,
    take: &mut impl FnMut(CellEdit),
) -> Result<(), ValueError> {
    for (place, field) in (0_u16..).zip(fields(kind, value)) {
        if let (_, Some(field)) = field? {
            let path = Bytes::copy_from_slice(&place.to_be_bytes());
            take(CellEdit::Element { path, value: Some(value.slice_ref(field)) });
        }
    }
    Ok(())
}

/// Appends or prepends elements to a list.
fn push_all(
    kind: &CqlType,
    end: ListEnd,
    some: &Bytes,
    take: &mut impl FnMut(CellEdit),
) -> Result<(), ValueError> {
    for value in elements(kind, some)? {
        take(CellEdit::Push(end, some.slice_ref(value?)));
    }
    Ok(())
}
