//! Checks that selected values can be written to columns.

use driver::Session;
use sql::{Comparison, Select, Statement};
use types::CqlType;

use super::query::token_relation;
use super::{BulkError, RETRIES, refuse};
use crate::common::table::{Column, Table};

/// Checks the types of the selections, because the values are copied as bytes.
pub(super) async fn check_types(
    session: &Session,
    source: &Table,
    select: &Select,
    columns: &[Column],
) -> Result<(), BulkError> {
    if columns.is_empty() {
        return Ok(());
    }
    let mut probe = Select::new(select.selections.clone(), select.table.clone());
    probe.relations.push(token_relation(source, Comparison::Greater, i64::MAX));
    let text = Statement::Select(probe).to_string();
    let answer = RETRIES.of(|| session.execute(text.as_str())).await?;
    for (given, Column { name, kind, .. }) in answer.columns.iter().zip(columns) {
        if !given.kind.as_ref().is_some_and(|given| is_assignable(given, kind)) {
            let found = given.kind.as_ref().map_or_else(|| "unknown".into(), ToString::to_string);
            return refuse(format!(
                "column {name} has type {kind}, but {} has type {found}: convert it, for example \
                 with CAST",
                given.name
            ));
        }
    }
    Ok(())
}

/// Whether the bytes of a value of type `given` mean the same as `wanted`. Two keyspaces can have
/// equal user-defined types.
fn is_assignable(given: &CqlType, wanted: &CqlType) -> bool {
    use CqlType::{Ascii, List, Map, Set, Text, Timeuuid, Tuple, User, Uuid, Vector};
    let all = |given: &[CqlType], wanted: &[CqlType]| {
        given.len() == wanted.len() && given.iter().zip(wanted).all(|(a, b)| is_assignable(a, b))
    };
    match (given.thawed(), wanted.thawed()) {
        (Ascii, Text) | (Timeuuid, Uuid) => true,
        (List(a), List(b)) | (Set(a), Set(b)) => is_assignable(a, b),
        (Vector(a, a_len), Vector(b, b_len)) => a_len == b_len && is_assignable(a, b),
        (Map(a_key, a), Map(b_key, b)) => is_assignable(a_key, b_key) && is_assignable(a, b),
        (Tuple(a), Tuple(b)) => all(a, b),
        (User(a), User(b)) => a.names == b.names && all(&a.kinds, &b.kinds),
        (given, wanted) => given == wanted,
    }
}
