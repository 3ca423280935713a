//! Refuses a new name or type for a regular column, and shows the statements that replace it.

use schema::{Column, Table};
use sql::{Alteration, Name, Qualified};
use types::CqlType;

use super::kind::TypeResolver;
use crate::error::{DefinitionError, PlanError};
use crate::functions::is_castable;

/// Fails if the alteration renames or retypes a column that the shell's filtered UPDATE can copy.
/// Other columns are refused later, without these statements.
pub(super) fn refuse(
    table: &Table,
    alteration: &Alteration,
    kinds: &TypeResolver<'_>,
) -> Result<(), PlanError> {
    if table.conflict.has_counters() || table.is_compact() {
        return Ok(());
    }
    let regular = |name: &Name| table.regular().find(|column| column.name == name.text);
    match alteration {
        Alteration::Rename { columns, .. } => {
            let mut free = columns.iter().filter(|(_, to)| table.column(&to.text).is_none());
            if let Some((old, to)) = free.find_map(|(from, to)| Some((regular(from)?, to))) {
                let advice = advice(table, old, (to, &old.ty), &Name::new(&old.name).to_string());
                let column = old.name.clone();
                return Err(DefinitionError::RegularColumnRenamed { column, advice }.into());
            }
        }
        Alteration::Retype { column, kind } => {
            if let Some((old, kind)) = regular(column).zip(kinds.column_type(kind).ok()) {
                return Err(DefinitionError::Retyped { advice: retyping(table, old, &kind) }.into());
            }
        }
        _ => {}
    }
    Ok(())
}

fn retyping(table: &Table, old: &Column, kind: &CqlType) -> String {
    let mut new = Name::new(&old.name);
    while table.column(&new.text).is_some() {
        new.text.push_str("_new");
    }
    let name = Name::new(&old.name);
    if old.ty.thawed() == kind.thawed() {
        advice(table, old, (&new, kind), &name.to_string())
    } else if is_castable(&old.ty, kind) {
        let advice = advice(table, old, (&new, kind), &format!("CAST({name} AS {kind})"));
        format!("{advice}; compare both columns first, because CAST can round a value")
    } else {
        let advice = advice(table, old, (&new, kind), "EXPRESSION");
        format!("{advice}; EXPRESSION must convert {name}, because CAST cannot")
    }
}

/// Returns the statements that replace a column by a new one, which gets `value`.
fn advice(table: &Table, old: &Column, (new, kind): (&Name, &CqlType), value: &str) -> String {
    let keyspace = Some(Name::new(&table.keyspace));
    let table = Qualified { keyspace, name: Name::new(&table.name) };
    format!(
        "in `starling shell`, run `ALTER TABLE {table} ADD {new} {kind}`, then `UPDATE {table} SET \
         {new} = {value} ALLOW FILTERING`, and after it has succeeded `ALTER TABLE {table} \
         DROP {}`; if clients write the table meanwhile, follow docs/how-to/change-schema.md",
        Name::new(&old.name)
    )
}
