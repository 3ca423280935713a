//! Validates GROUP BY: a prefix of the primary key, whose last column may be wrapped in a function.
//!
//! The rows of a group must be adjacent in key order. So each key column before the last grouped
//! one must be either grouped or restricted to a single value. The error messages are Cassandra's.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use schema::{Column, ColumnKind, Table};
use sql::{Comparison, InList, Select, Selection, Selector, Subject, Test};

use super::bind::Markers;
use super::column;
use super::error::{GroupError, PlanError};
use super::project::Projection;
use super::total::Aggregate;

/// Plans the GROUP BY expressions. Returns `None` if the statement has no GROUP BY.
pub(super) fn groups(
    select: &Select,
    table: &Arc<Table>,
    markers: &mut Markers,
) -> Result<Option<Arc<Projection>>, PlanError> {
    if select.group_by.is_empty() {
        return Ok(None);
    }
    let mut key = table.partition_key().chain(table.clustering_key());
    let (mut has_function, mut has_clustering) = (false, false);
    for selector in &select.group_by {
        let column = match selector {
            Selector::Column(name) => column::named(table, name)?,
            Selector::Call { .. } => column_of_call(table, selector)?,
            other => return Err(GroupError::Neither { given: other.to_string() }.into()),
        };
        if !matches!(column.kind, ColumnKind::Partition(_) | ColumnKind::Clustering(..)) {
            return Err(GroupError::Other { column: column.name.clone() }.into());
        }
        if has_function {
            return Err(GroupError::BehindFunction.into());
        }
        has_function = matches!(selector, Selector::Call { .. });
        loop {
            let next = key.next().ok_or(GroupError::Order)?;
            has_clustering |= matches!(next.kind, ColumnKind::Clustering(..));
            if next.id == column.id {
                break;
            }
            if !has_one_value(select, next) {
                return Err(GroupError::Order.into());
            }
        }
    }
    if key.next().is_some_and(|next| matches!(next.kind, ColumnKind::Partition(_))) {
        return Err(GroupError::PartOfPartition.into());
    }
    if has_clustering && select.is_distinct {
        return Err(GroupError::Distinct.into());
    }
    let by: Vec<Selection> = select.group_by.iter().cloned().map(Selection::from).collect();
    Ok(Some(Arc::new(Projection::of_group(table, &by, markers)?)))
}

/// Returns the single clustering column that a function call refers to.
fn column_of_call<'t>(table: &'t Table, call: &Selector) -> Result<&'t Column, PlanError> {
    let named = RefCell::new(Vec::new());
    let aggregate = Cell::new(None);
    call.has(&|selector| {
        match selector {
            Selector::Column(name) => named.borrow_mut().push(name.clone()),
            Selector::Call { function, .. } if Aggregate::find(&function.name.text).is_some() => {
                aggregate.set(Some(function.to_string()));
            }
            Selector::CountRows => aggregate.set(Some("count".to_owned())),
            _ => {}
        }
        false
    });
    if let Some(function) = aggregate.take() {
        return Err(GroupError::Aggregate { function }.into());
    }
    let mut columns: Vec<&Column> = Vec::new();
    for name in named.take() {
        let column = column::named(table, &name)?;
        if !columns.iter().any(|other| other.id == column.id) {
            columns.push(column);
        }
    }
    let [column] = columns[..] else {
        let names: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
        return Err(GroupError::FunctionColumns { columns: names.join(", ") }.into());
    };
    match column.kind {
        ColumnKind::Clustering(..) => Ok(column),
        _ => Err(GroupError::FunctionOfOther { column: column.name.clone() }.into()),
    }
}

/// Whether the WHERE clause restricts the column to a single value.
fn has_one_value(select: &Select, column: &Column) -> bool {
    select.relations.iter().any(|relation| {
        let is_of_it = match &relation.subject {
            Subject::Column(name) => name.text == column.name,
            Subject::Tuple(names) => names.iter().any(|name| name.text == column.name),
            _ => false,
        };
        let is_one = match &relation.test {
            Test::Compare(comparison, _) => *comparison == Comparison::Equal,
            Test::In(InList::Terms(terms)) => terms.len() == 1,
            _ => false,
        };
        is_of_it && is_one
    })
}
