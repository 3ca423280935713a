//! Decides how a SELECT reads static columns, and rejects invalid selections of them.

use schema::Table;

use super::column::has_static;
use super::error::{PlanError, StaticError};
use super::key::{FilterPlan, KeyPlan};
use super::page::StaticRead;
use super::project::{Projection, ValueSource};

/// Decides how the statement handles static rows.
///
/// # Errors
/// Returns [`StaticError::Selected`] if clustering columns are restricted but only static columns
/// are selected.
pub(super) fn of(
    table: &Table,
    key: &KeyPlan,
    (shown, filter): (&Projection, &FilterPlan),
    is_distinct: bool,
) -> Result<StaticRead, PlanError> {
    if !has_static(table) {
        return Ok(StaticRead::Ignore);
    }
    let is_of_row = |of: &ValueSource| !is_of_partition(shown, of) || is_of_stored_row(of);
    match (is_distinct, key.has_clustering(), shown.shows_static()) {
        (true, ..) => Ok(StaticRead::Distinct),
        (false, false, _) => Ok(StaticRead::OrAlone),
        (false, true, true) if !shown.shows(&is_of_row) => Err(StaticError::Selected.into()),
        (false, true, true) => Ok(StaticRead::Beside),
        (false, true, false) if filter.tests_static(shown) => Ok(StaticRead::Beside),
        (false, true, false) => Ok(StaticRead::Ignore),
    }
}

/// Turns a SELECT DISTINCT of a single CQL partition into a read of its static row.
pub(super) fn row_of(key: KeyPlan, statics: StaticRead) -> Result<KeyPlan, PlanError> {
    if statics != StaticRead::Distinct {
        return Ok(key);
    }
    let row = key.clone().into_static("SELECT")?;
    Ok(if row.is_row() { row } else { key })
}

/// Whether `of` has the same value in all rows of a CQL partition, ignoring siblings of the static
/// row.
pub(super) fn is_of_partition(shown: &Projection, of: &ValueSource) -> bool {
    match of {
        ValueSource::Partition(_)
        | ValueSource::Token
        | ValueSource::Term(_)
        | ValueSource::Call(..)
        | ValueSource::Cast(..)
        | ValueSource::Element(..)
        | ValueSource::Field(..) => true,
        of if is_of_stored_row(of) => !shown.statics.is_empty(),
        of => shown.is_of_static(of),
    }
}

/// Whether `of` describes a stored row as a whole. In SELECT DISTINCT, that is the static row.
fn is_of_stored_row(of: &ValueSource) -> bool {
    matches!(
        of,
        ValueSource::Context
            | ValueSource::RowExpiry
            | ValueSource::SiblingCount
            | ValueSource::VersionTime
            | ValueSource::VersionVector
            | ValueSource::WriteDot
            | ValueSource::WriteNode
    )
}
