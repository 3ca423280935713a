//! The rules for counters in CREATE TABLE and ALTER TABLE.

use std::collections::BTreeMap;

use schema::{Alteration, ColumnKind, Conflict, Table};
use types::CqlType;

use super::options::{Options, sets_conditional_only};
use crate::error::CounterError;

/// Returns the conflict mode that a new table's statement decides, if any. A table with a counter is
/// a merge table whatever the defaults say.
pub(super) fn conflict_of(
    columns: &[(String, ColumnKind, CqlType)],
    options: &Options,
) -> Result<Option<Conflict>, CounterError> {
    let mut counters = columns.iter().filter(|(_, _, ty)| ty.is_counter()).peekable();
    if counters.peek().is_none() {
        return Ok(options.conflict);
    }
    if let Some((column, ..)) = counters.find(|(_, kind, _)| kind.is_key()) {
        return Err(CounterError::Key { column: column.clone() });
    }
    if let Some(given) = options.conflict.filter(|given| !given.is_merge()) {
        return Err(CounterError::Conflict { given: given.name() });
    }
    check_options(options.default_ttl, &options.kept)?;
    Ok(Some(Conflict::MergeWithCounters))
}

/// Checks an alteration of `table`. The register checks whether the table takes a new counter.
pub(super) fn check_altered(table: &Table, alteration: &Alteration) -> Result<(), CounterError> {
    match alteration {
        Alteration::Options(options) if table.conflict.has_counters() => {
            check_options(options.default_ttl, &options.others)
        }
        _ => Ok(()),
    }
}

fn check_options(
    default_ttl: Option<u32>,
    others: &BTreeMap<String, String>,
) -> Result<(), CounterError> {
    if sets_conditional_only(others) {
        return Err(CounterError::ConditionalOnly);
    }
    if default_ttl.is_some_and(|ttl| ttl > 0) { Err(CounterError::DefaultTtl) } else { Ok(()) }
}
