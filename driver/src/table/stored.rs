//! Decodes typed results. Each row starts with the context and the sibling count, followed by the
//! type's columns.

use std::iter;

use scylla::deserialize::row::{ColumnIterator, DeserializeRow};
use scylla::deserialize::value::DeserializeValue;
use scylla::deserialize::{DeserializationError, TypeCheckError};
use scylla::frame::response::result::ColumnSpec;
use scylla::response::query_result::QueryResult;

use super::{TableError, short_name};
use crate::stream::decode_page;
use crate::{Context, Versions};

/// How many columns precede the type's columns.
pub(super) const BEFORE: usize = 2;

/// The leading columns, which are the same for every sibling of a row.
struct Whole {
    context: Option<Vec<u8>>,
    siblings: i32,
}

/// One result row: a version, or a marker that the row has none.
struct Stored<T> {
    whole: Whole,
    version: Option<T>,
}

impl<'frame, 'metadata, T> DeserializeRow<'frame, 'metadata> for Stored<T>
where
    T: DeserializeRow<'frame, 'metadata>,
{
    fn type_check(columns: &[ColumnSpec<'_>]) -> Result<(), TypeCheckError> {
        let (before, own) = columns.split_at(BEFORE.min(columns.len()));
        <(Option<Vec<u8>>, i32) as DeserializeRow<'frame, 'metadata>>::type_check(before)?;
        T::type_check(own)
    }

    fn deserialize(
        mut row: ColumnIterator<'frame, 'metadata>,
    ) -> Result<Self, DeserializationError> {
        let whole = Whole { context: next(&mut row)?, siblings: next(&mut row)? };
        // If the row has no live version, the other columns are null, which `T` may not accept.
        let version = (whole.siblings > 0).then(|| T::deserialize(row)).transpose()?;
        Ok(Self { whole, version })
    }
}

/// Deserializes the next column of a row.
fn next<'frame, 'metadata, V: DeserializeValue<'frame, 'metadata>>(
    row: &mut ColumnIterator<'frame, 'metadata>,
) -> Result<V, DeserializationError> {
    let column = row.next().ok_or_else(|| DeserializationError::new(CutOff))??;
    V::deserialize(column.spec.typ(), column.slice)
}

#[derive(Debug, thiserror::Error)]
#[error("truncated row")]
struct CutOff;

/// Why a result cannot be decoded.
#[derive(Debug, PartialEq)]
pub(super) enum Unreadable {
    /// The row has no context: its table has no siblings.
    NoContext,
    /// The row does not match the Rust type.
    BadResponse(String),
}

impl Unreadable {
    /// Converts this to the error of an operation on a table's rows as a `T`.
    pub(super) fn of_table<T>(self, table: &str, was_written: bool) -> TableError {
        let table = table.to_owned();
        match self {
            Self::NoContext => TableError::NoSiblings { table },
            Self::BadResponse(why) => {
                TableError::Value { table, type_name: short_name::<T>(), why, was_written }
            }
        }
    }
}

/// Decodes the versions of the one row in a result.
pub(super) fn versions<T>(answer: QueryResult) -> Result<Versions<T>, Unreadable>
where
    T: for<'frame, 'metadata> DeserializeRow<'frame, 'metadata>,
{
    rows(answer)?.pop().ok_or_else(|| Unreadable::BadResponse("the result has no rows".to_owned()))
}

/// Decodes the versions of each row in a page. The server never splits a row between pages.
pub(super) fn rows<T>(page: QueryResult) -> Result<Vec<Versions<T>>, Unreadable>
where
    T: for<'frame, 'metadata> DeserializeRow<'frame, 'metadata>,
{
    let warnings: Vec<_> = page.warnings().map(str::to_owned).collect();
    let stored = decode_page::<Stored<T>>(page).map_err(Unreadable::BadResponse)?;
    let mut stored = stored.into_iter().peekable();
    let mut rows = Vec::new();
    while let Some(Stored { whole, version }) = stored.next() {
        // A context names its row, so only the versions of one row have equal contexts.
        let others = iter::from_fn(|| stored.next_if(|it| it.whole.context == whole.context));
        let siblings = version.into_iter().chain(others.filter_map(|it| it.version)).collect();
        let context = Context::from_bytes(whole.context.ok_or(Unreadable::NoContext)?);
        rows.push(Versions::new(siblings, context).with_warnings(warnings.clone()));
    }
    Ok(rows)
}

/// Returns the context after a statement, and how many versions remain.
pub(super) fn remains(answer: QueryResult) -> Result<(Context, usize), Unreadable> {
    let rows = answer.into_rows_result().map_err(|error| unfit(&error))?;
    let row = rows.first_row::<(Option<Vec<u8>>, i32)>();
    let (context, left) = row.map_err(|error| unfit(&error))?;
    let context = context.ok_or(Unreadable::NoContext)?;
    Ok((Context::from_bytes(context), usize::try_from(left).unwrap_or(0)))
}

fn unfit(error: &impl ToString) -> Unreadable {
    Unreadable::BadResponse(error.to_string())
}
