//! Decodes typed results. Each row starts with the context and the sibling count, followed by the
//! type's columns.

use scylla::deserialize::row::{ColumnIterator, DeserializeRow};
use scylla::deserialize::value::DeserializeValue;
use scylla::deserialize::{DeserializationError, TypeCheckError};
use scylla::frame::response::result::ColumnSpec;
use scylla::response::query_result::QueryResult;

use crate::{Context, Versions};

/// How many columns precede the type's columns.
const BEFORE: usize = 2;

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
    Unfit(String),
}

/// Decodes the versions in a result.
pub(super) fn versions<T>(answer: QueryResult) -> Result<Versions<T>, Unreadable>
where
    T: for<'frame, 'metadata> DeserializeRow<'frame, 'metadata>,
{
    let warnings = answer.warnings().map(str::to_owned).collect();
    let rows = answer.into_rows_result().map_err(|error| unfit(&error))?;
    let mut siblings = Vec::with_capacity(rows.rows_num());
    let mut context = None;
    for row in rows.rows::<Stored<T>>().map_err(|error| unfit(&error))? {
        let row = row.map_err(|error| unfit(&error))?;
        context = Some(row.whole.context.ok_or(Unreadable::NoContext)?);
        siblings.extend(row.version);
    }
    let context = context.ok_or_else(|| Unreadable::Unfit("the result has no rows".to_owned()))?;
    Ok(Versions::new(siblings, Context::from_bytes(context)).with_warnings(warnings))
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
    Unreadable::Unfit(error.to_string())
}
