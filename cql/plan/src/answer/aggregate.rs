//! Adds stored rows to the aggregates of a statement. `total` computes each aggregate.
//!
//! Invariant: an aggregate takes a row once, if any of its versions passes the filter. If those
//! versions differ in its argument, no result would be right, so the statement fails.
//!
//! A statement that selects `context()` merges siblings instead. Its aggregates take each of the
//! differing values once, and `count` takes the row once.

use std::collections::BTreeSet;

use bytes::Bytes;
use schema::{RowCopy, RowKey};
use types::CqlType;

use super::evaluate::{Execution, ResultRow, RowCells, View};
use super::{ResultFormat, row_key, write_cell};
use crate::budget::Budget;
use crate::column::key_relations;
use crate::error::{DamagedKey, PlanError};
use crate::project::{Item, Projection, ResolvedSelector, ValueSource};
use crate::total::{Aggregate, AggregateState};

/// The running state of an aggregate result row.
#[derive(Debug, Clone)]
pub(crate) struct AggregateRow {
    pub(super) items: Vec<RunningItem>,
    /// Whether a row was added.
    pub(super) has_row: bool,
}

#[derive(Debug, Clone)]
pub(super) enum RunningItem {
    Aggregate(AggregateState),
    /// A non-aggregate selection, which takes its value from the first row.
    First(Option<Vec<u8>>),
    /// The operands of an expression over aggregates.
    Made(Vec<RunningItem>),
}

/// The versions of one row that pass the filter.
struct PassingVersions<'a> {
    key: &'a RowKey,
    newest: ResultRow<'a>,
    others: Vec<ResultRow<'a>>,
    /// The same versions, each with the older siblings of the static row.
    with_older_statics: Vec<ResultRow<'a>>,
}

impl ResultFormat {
    /// Returns the initial aggregate state.
    pub(crate) fn totals(&self) -> AggregateRow {
        let items = self.execution.projection.items.iter().map(RunningItem::new).collect();
        AggregateRow { items, has_row: false }
    }

    /// Sets the rows of a view that are aggregated as siblings of the next row.
    pub(crate) fn set_other_view_rows(&mut self, rows: Vec<(RowKey, RowCopy)>) {
        self.other_view_rows = rows;
    }

    /// Adds a stored row to the aggregates. They see at most `most` of its result rows.
    pub(crate) fn add(
        &self,
        totals: &mut AggregateRow,
        key: &Bytes,
        row: &RowCopy,
        most: usize,
    ) -> Result<(), PlanError> {
        let projection = &self.execution.projection;
        if projection.is_count() {
            totals.add_count(usize::from(most > 0 && self.count(key, row)? > 0));
            return Ok(());
        }
        let key = row_key(key)?;
        let cells = self.returned_cells(&key, row, most)?;
        let other_cells = self.other_view_rows.iter().map(|(key, row)| self.row_cells(key, row));
        let other_cells = other_cells.collect::<Result<Vec<_>, _>>()?;
        let mut lines = self.lines(&cells, row).take(most);
        let Some(newest) = lines.next().transpose()? else { return Ok(()) };
        let other_rows = other_cells.iter().zip(&self.other_view_rows);
        let other_lines = other_rows.flat_map(|(cells, (_, row))| self.lines(cells, row));
        let versions = PassingVersions {
            key: &key,
            newest,
            others: lines.chain(other_lines).collect::<Result<_, _>>()?,
            with_older_statics: self.lines_with_older_statics(&cells, row)?,
        };
        let is_first = !std::mem::replace(&mut totals.has_row, true);
        let mut items = projection.items.iter().zip(&mut totals.items);
        let size = self.row_budget();
        items.try_for_each(|(item, running)| running.add(item, &versions, is_first, &size))
    }

    /// Appends the aggregate result row.
    ///
    /// # Errors
    /// Returns [`PlanError::Overflow`] if an aggregate does not fit its type.
    pub(crate) fn write_totals(
        &self,
        out: &mut impl wire::CellWriter,
        totals: &AggregateRow,
    ) -> Result<(), PlanError> {
        let size = self.row_budget();
        let Projection { items, user_types, .. } = &*self.execution.projection;
        for ((item, running), kind) in items.iter().zip(&totals.items).zip(user_types) {
            let value = running.finish(item, &self.execution)?;
            write_cell(out, value.as_deref(), kind.as_ref(), &size)?;
        }
        Ok(())
    }

    /// Pairs the versions of a regular row with each older sibling of its static row, and returns
    /// the pairs that pass the filter. The row's `context()` spares these siblings, so a statement
    /// that selects it does not see them.
    fn lines_with_older_statics<'a>(
        &'a self,
        cells: &'a RowCells,
        row: &'a RowCopy,
    ) -> Result<Vec<ResultRow<'a>>, PlanError> {
        let projection = &self.execution.projection;
        let mut lines = Vec::new();
        let Some(static_row) = &self.static_row else { return Ok(lines) };
        if !self.has_siblings(static_row)
            || cells.is_static
            || projection.shows_context()
            || !projection.shows_static()
        {
            return Ok(lines);
        }
        for passing in self.lines(cells, row) {
            let version = passing?.version;
            for statics in self.versions(true, static_row).skip(1) {
                let line = ResultRow::new(&self.execution, cells, version, statics);
                let Some(filter) = &self.filter else {
                    lines.push(line);
                    continue;
                };
                if filter.passes(|of| line.counted(of))? {
                    lines.push(line);
                }
            }
        }
        Ok(lines)
    }
}

impl AggregateRow {
    /// Adds rows to aggregates that are all `count(*)`.
    pub(crate) fn add_count(&mut self, count: usize) {
        self.has_row |= count > 0;
        for item in &mut self.items {
            if let RunningItem::Aggregate(running) = item {
                running.add_rows(count);
            }
        }
    }
}

impl RunningItem {
    fn new(item: &Item) -> Self {
        match item {
            Item::Each(_) => Self::First(None),
            Item::Aggregate(total, shown) => {
                let kind = shown.as_ref().map_or(CqlType::Bigint, |shown| shown.kind.clone());
                Self::Aggregate(total.begin(kind))
            }
            Item::Made(_, parts) => Self::Made(parts.iter().map(Self::new).collect()),
        }
    }

    /// Adds a row, and counts the resulting state against `size`.
    fn add(
        &mut self,
        item: &Item,
        versions: &PassingVersions<'_>,
        is_first: bool,
        size: &Budget,
    ) -> Result<(), PlanError> {
        match (item, self) {
            (Item::Each(shown), Self::First(value)) => {
                if is_first {
                    *value = versions.newest.value(shown)?;
                }
                size.spend(value.as_ref().map_or(0, Vec::len))?;
            }
            (Item::Aggregate(total, Some(argument)), Self::Aggregate(running)) => {
                versions.add_argument(*total, argument, running)?;
                size.spend(running.bytes())?;
            }
            (Item::Aggregate(_, None), Self::Aggregate(running)) => running.add_rows(1),
            (Item::Made(_, parts), Self::Made(running)) => {
                let mut parts = parts.iter().zip(running);
                parts
                    .try_for_each(|(part, running)| running.add(part, versions, is_first, size))?;
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&self, item: &Item, execution: &Execution) -> Result<Option<Vec<u8>>, PlanError> {
        match (self, item) {
            (Self::Aggregate(running), _) => running.clone().finish(),
            (Self::First(value), _) => Ok(value.clone()),
            (Self::Made(running), Item::Made(shown, parts)) => {
                let parts = running.iter().zip(parts);
                let parts = parts.map(|(running, part)| running.finish(part, execution));
                let cells =
                    RowCells { parts: parts.collect::<Result<_, _>>()?, ..RowCells::default() };
                ResultRow::new(execution, &cells, View::Nothing, View::Nothing).value(shown)
            }
            (Self::Made(_), _) => unreachable!("the state was created from this item"),
        }
    }
}

impl PassingVersions<'_> {
    /// Adds the row's value of an aggregate's argument.
    fn add_argument(
        &self,
        total: Aggregate,
        argument: &ResolvedSelector,
        running: &mut AggregateState,
    ) -> Result<(), PlanError> {
        let is_count = total == Aggregate::Count;
        let of = &argument.of;
        let value = if is_count { self.newest.cell(of)? } else { self.newest.counted(of)? };
        // An argument such as `now()` differs in each evaluation, whatever the versions hold.
        if (self.others.is_empty() && self.with_older_statics.is_empty())
            || !argument.has(&reads_row)
        {
            return running.add(value.as_deref());
        }
        if self.newest.execution.projection.shows_context() {
            let mut values = BTreeSet::from_iter(value);
            for line in &self.others {
                values.extend(line.counted(of)?);
            }
            let most = if is_count { 1 } else { usize::MAX };
            return values.iter().take(most).try_for_each(|value| running.add(Some(value)));
        }
        for line in &self.others {
            if line.counted(of)? != value {
                return Err(self.ambiguous(total, self.key));
            }
        }
        for line in &self.with_older_statics {
            if line.counted(of)? != value {
                return Err(self.ambiguous(total, &self.key.partition().static_row()));
            }
        }
        running.add(value.as_deref())
    }

    fn ambiguous(&self, total: Aggregate, key: &RowKey) -> PlanError {
        let table = &self.newest.execution.projection.table;
        let Some(relations) = key_relations(table, key) else {
            return DamagedKey { len: key.as_bytes().len() }.into();
        };
        PlanError::SiblingsDiffer {
            function: total.name(),
            what: if key.is_static() { "static columns" } else { "row" },
            table: table.full_name(),
            relations,
        }
    }
}

/// Whether `of` reads a row, unlike a constant or an operation on other values.
fn reads_row(of: &ValueSource) -> bool {
    !matches!(
        of,
        ValueSource::Term(_)
            | ValueSource::Call(..)
            | ValueSource::Cast(..)
            | ValueSource::Element(..)
            | ValueSource::Field(..)
    )
}
