//! What a SELECT from a materialized view adds to one from a table.
//!
//! Each query tests the view's WHERE clause, because a replica may offer rows that fail it.

use schema::{Table, ViewRelation, ViewSource};
use sql::{Name, Relation, Select, Statement, Test};

use super::error::ViewError;
use super::project::{Projection, ValueSource};

/// Returns the WHERE clause of a view as CQL text, with the current names of its columns.
pub(super) fn where_clause(ViewSource { base, view }: &ViewSource) -> String {
    let text = |ViewRelation { columns, is_tuple, test }: &ViewRelation| {
        let columns = columns.iter().filter_map(|id| base.column_by_id(*id));
        let names: Vec<_> = columns.map(|it| Name::new(it.name.as_str()).to_string()).collect();
        let names = names.join(", ");
        if *is_tuple { format!("({names}) {test}") } else { format!("{names} {test}") }
    };
    view.relations.iter().map(text).collect::<Vec<_>>().join(" AND ")
}

/// Returns the relations that a row must pass to be in the view. A key column is never null, and
/// `IS NOT NULL` on another column is ignored, as in Cassandra.
pub(super) fn relations(source: &ViewSource) -> Result<Vec<Relation>, ViewError> {
    let text = format!("SELECT * FROM t WHERE {}", where_clause(source));
    let Ok(Statement::Select(Select { mut relations, .. })) = sql::parse(&text) else {
        return Err(ViewError::Unreadable { view: source.view.name.clone() });
    };
    relations.retain(|relation| relation.test != Test::IsNotNull);
    Ok(relations)
}

/// Rejects the kinds of SELECT that only a table serves.
pub(super) fn check_select(select: &Select, table: &Table) -> Result<(), ViewError> {
    refuse(table, "USING CHANGES", || select.using.changes_after().is_some())?;
    refuse(table, "USING CONTEXT", || select.using.context().is_some())
}

/// Rejects the functions that are about all versions of a row. In a view, those versions may be
/// under different keys. A row can also leave the view before its `expiry()`.
pub(super) fn check_projection(shown: &Projection, table: &Table) -> Result<(), ViewError> {
    refuse(table, "context()", || shown.shows_context())?;
    refuse(table, "expiry()", || shown.shows(&|of| *of == ValueSource::RowExpiry))?;
    refuse(table, "sibling_count()", || shown.shows(&|of| *of == ValueSource::SiblingCount))
}

/// Fails if `table` is a view, and the statement uses `what`.
pub(super) fn refuse(
    table: &Table,
    what: &'static str,
    is_used: impl FnOnce() -> bool,
) -> Result<(), ViewError> {
    if table.view_of.is_some() && is_used() {
        return Err(ViewError::NeedsBase { what, table: table.base().full_name() });
    }
    Ok(())
}
