//! Plans an INSERT, which writes a new version or cells from the columns that it names.
//!
//! In a siblings table, omitted and null columns are null in the new version. A column with an
//! unset value is copied from the base version, as in an UPDATE. In other tables, null is written
//! as a cell, and a row marker keeps the row live even if it has no columns.
//!
//! A table with COMPACT STORAGE has no row markers, so its INSERT is executed as an UPDATE. The
//! exception is a table with only key columns, where the marker is all that a row consists of.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use repair::version::{Change, ColumnChange, Columns, Expiry, RowEdit, VersionColumn};
use schema::{Column, ColumnKind, Conflict, Table};
use sql::{Insert, Missing};

use super::assign::{ColumnAssignment, Edit};
use super::bind::{BoundValues, Expression, Markers};
use super::catalog::PrepareContext;
use super::cells::CellWrites;
use super::changes::ChangesOp;
use super::column;
use super::condition::ConditionPlan;
use super::context::BindContext;
use super::error::{CompactError, CounterError, PlanError};
use super::key::KeyPlan;
use super::static_write::SplitColumns;
use super::update::change_columns;
use super::using::{UsingPlan, Verb};
use super::write::WriteTarget;

/// An INSERT.
#[derive(Debug, Clone)]
pub(super) struct InsertPlan {
    pub(super) target: WriteTarget,
    /// The non-key columns.
    pub(super) columns: SplitColumns,
    has_marker: bool,
}

impl InsertPlan {
    pub(super) fn new(
        insert: &Insert,
        session: PrepareContext<'_>,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let table = session.stored(&insert.table)?;
        markers.set_table(&table);
        let condition = ConditionPlan::of_insert(insert, &table)?;
        let is_ordinary = |column: &Column| !column.kind.is_key() && !column.ty.is_counter();
        let is_counter = |name| column::named(&table, name).is_ok_and(|it| it.ty.is_counter());
        if table.conflict.has_counters()
            && (insert.columns.iter().any(is_counter) || !table.columns.iter().any(is_ordinary))
        {
            return Err(CounterError::Insert.into());
        }
        let mut named = match insert.json {
            Some(missing) => of_json(insert, &table, missing, markers)?,
            None => of_values(insert, &table, markers)?,
        };
        let has_marker = !table.is_compact() || table.regular().next().is_none();
        if !has_marker {
            complete_as_update(&table, &mut named)?;
        }
        let value_of = |key: &Column| {
            named.iter().find(|(column, _)| column.id == key.id).map(|(_, value)| value.clone())
        };
        let columns = named.iter().filter(|(column, _)| !column.kind.is_key());
        let columns = columns.map(|(column, value)| ColumnAssignment::set(column, value.clone()));
        let columns = SplitColumns::new(columns.collect());
        let names_row = table.clustering_key().any(|column| value_of(column).is_some());
        let key = if columns.is_static() && !names_row {
            KeyPlan::of_static_row(&table, value_of)?
        } else {
            KeyPlan::of_columns(&table, value_of)?
        };
        let using = UsingPlan::new(&insert.using, &table, Verb::Insert, markers)?;
        let target = WriteTarget::new(Verb::Insert, table, key, using, &insert.returning, markers)?;
        Ok(Self { target: target.with_condition(condition)?, columns, has_marker })
    }

    pub(super) fn change(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        if !self.target.key.is_static() {
            self.change_row(values, request, changes)?;
        }
        self.columns.change_shared(&self.target, values, request, changes)
    }

    fn change_row(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
        changes: &mut ChangesOp,
    ) -> Result<(), PlanError> {
        if !self.has_marker {
            return change_columns(&self.target, &self.columns.regular, values, request, changes);
        }
        if self.target.is_merge() {
            let edited = self.columns.regular.iter().filter_map(|it| it.bind(values).transpose());
            let edits = (RowEdit::Insert, edited.collect::<Result<_, _>>()?);
            return self.target.merge_rows(edits, values, request, changes);
        }
        if self.target.is_lww() {
            let cell_stamp = self.target.cell_stamp(values, request)?;
            let mut written = CellWrites::default();
            written.row.mark(cell_stamp.stamp, cell_stamp.expiry);
            for column in &self.columns.regular {
                if let Some(edited) = column.bind(values)? {
                    self.target.check_edited(&edited, request, changes)?;
                    written.edit(edited, cell_stamp, changes.budget())?;
                }
            }
            return self.target.cells(written, values, request, changes);
        }
        let expiry = self.target.using.expiry(values, request.now_us)?;
        let mut bound = Vec::with_capacity(self.columns.regular.len());
        let mut unset = BTreeSet::new();
        for column in &self.columns.regular {
            let Some(edited) = column.bind(values)? else {
                unset.insert(column.column_id());
                continue;
            };
            self.target.check_edited(&edited, request, changes)?;
            let id = edited.column.id.0;
            bound.extend(edited.edits.into_iter().filter_map(|edit| match edit {
                Edit::Set(value) => Some((id, value)),
                _ => None,
            }));
        }
        let change = if unset.is_empty() {
            let columns = bound.iter().map(|(id, value)| VersionColumn { id: *id, value, expiry });
            Change::Insert { columns: columns.collect::<Columns>(), marker: expiry }
        } else {
            upsert(&self.target.table, bound, &unset, expiry)
        };
        self.target.change(&change, values, request, changes)
    }
}

/// Returns the change that sets the `bound` columns, keeps the `unset` ones and clears the others.
fn upsert(
    table: &Table,
    bound: Vec<(u32, Bytes)>,
    unset: &BTreeSet<u32>,
    expiry: Expiry,
) -> Change {
    let regular = table.columns.iter().filter(|column| column.kind == ColumnKind::Regular);
    let ids = regular.map(|column| column.id.0).chain(table.dropped().map(|id| id.0));
    let cleared = ids.filter(|id| !unset.contains(id)).map(|id| (id, ColumnChange::Clear));
    let mut changes: BTreeMap<_, _> = cleared.collect();
    changes.extend(bound.into_iter().map(|(id, value)| (id, ColumnChange::Set { value, expiry })));
    Change::Upsert { changes, marker: expiry }
}

/// Checks that an INSERT without a row marker names a value. In a siblings table, it adds null for
/// the omitted columns, which an UPDATE would keep.
fn complete_as_update<'t>(
    table: &'t Table,
    named: &mut Vec<(&'t Column, Expression)>,
) -> Result<(), CompactError> {
    let ids: BTreeSet<_> = named.iter().map(|(column, _)| column.id).collect();
    let omitted = table.regular().filter(|column| !ids.contains(&column.id));
    if named.iter().all(|(column, _)| column.kind.is_key()) {
        let names: Vec<_> = omitted.map(|column| column.name.as_str()).collect();
        return Err(CompactError::ValueMissing { columns: names.join(" or ") });
    }
    if table.conflict == Conflict::Siblings {
        named.extend(omitted.map(|column| (column, Expression::null(&column.name, &column.ty))));
    }
    Ok(())
}

/// Pairs each column that the statement lists with its value.
fn of_values<'t>(
    insert: &Insert,
    table: &'t Table,
    markers: &mut Markers,
) -> Result<Vec<(&'t Column, Expression)>, PlanError> {
    if insert.columns.len() != insert.values.len() {
        return Err(PlanError::ColumnCount);
    }
    let mut named: Vec<(&Column, Expression)> = Vec::new();
    for (name, term) in insert.columns.iter().zip(&insert.values) {
        let column = column::named(table, name)?;
        if named.iter().any(|(other, _)| other.id == column.id) {
            return Err(PlanError::ColumnTwice { column: column.name.clone() });
        }
        named.push((column, markers.expression(term, &column.name, &column.ty)?));
    }
    Ok(named)
}

/// Plans every column but the counters, because the JSON document is known only at execution time.
fn of_json<'t>(
    insert: &Insert,
    table: &'t Table,
    missing: Missing,
    markers: &mut Markers,
) -> Result<Vec<(&'t Column, Expression)>, PlanError> {
    let [text] = insert.values.as_slice() else { return Err(PlanError::ColumnCount) };
    table.columns.iter().try_for_each(|column| markers.count(&column.name, &column.ty))?;
    let columns = table.columns.iter().filter(|column| !column.ty.is_counter());
    let names = columns.clone().map(|column| column.name.clone()).collect();
    let row = markers.json_row(text, names, missing)?;
    let value = |column: &'t Column| (column, Markers::json_column(&row, &column.name, &column.ty));
    Ok(columns.map(value).collect())
}
