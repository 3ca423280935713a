//! Evaluates a bound SELECT on the rows of a system table: filters, groups and projects them.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;

use bytes::Bytes;
use schema::Table;
use types::CqlType;

use super::computed;
use super::table::{Cells, Record, SystemTable};
use crate::answer::ResultFormat;
use crate::budget::{Budget, ITEM_BYTES};
use crate::error::PlanError;
use crate::rows::LocalRows;

/// A SELECT from a system table, with its values bound.
#[derive(Debug, Clone)]
pub(super) struct BoundSelect {
    pub(super) table: &'static SystemTable,
    pub(super) columns: wire::Columns,
    pub(super) shown: BoundProjection,
    /// The allowed values of each restricted column.
    pub(super) filters: Vec<(usize, BTreeSet<Vec<u8>>)>,
    /// The grouping columns. Empty if rows are not grouped.
    pub(super) group_by: Vec<usize>,
    /// The value of LIMIT.
    pub(super) limit: usize,
    /// The request's page size.
    pub(super) page_size: Option<NonZeroU32>,
    /// The value of `guardrails.statement_bytes_max`.
    pub(super) bytes_max: usize,
}

impl BoundSelect {
    /// Filters and projects the records.
    ///
    /// # Errors
    /// Returns the error of a failed function call.
    pub(super) fn rows(&self, records: Vec<Record>) -> Result<LocalRows, PlanError> {
        self.rows_of(cells(self.table, records))
    }

    /// Like [`Self::rows`], for rows that are already serialized.
    pub(super) fn rows_of(
        &self,
        rows: impl Iterator<Item = Cells>,
    ) -> Result<LocalRows, PlanError> {
        let rows = rows.filter(|cells| self.passes(cells));
        // The result is not paged, so all its rows share one budget.
        let budget = Budget::of_values(self.bytes_max);
        let rows = if self.group_by.is_empty() {
            self.show(rows, self.limit, &budget)?
        } else {
            let groups = self.groups(rows).into_iter().take(self.limit);
            let each = groups.map(|group| self.show(group.into_iter(), 1, &budget));
            each.collect::<Result<Vec<_>, _>>()?.concat()
        };
        let is_ended = rows.len() >= self.limit || (self.is_total() && self.group_by.is_empty());
        let rows = LocalRows { columns: self.columns.clone(), rows, paging_state: None };
        Ok(rows.into_page(self.page_size.filter(|_| !is_ended)))
    }

    /// Groups the rows. Groups are ordered by first appearance.
    fn groups(&self, rows: impl Iterator<Item = Cells>) -> Vec<Vec<Cells>> {
        let (mut groups, mut places) = (Vec::<Vec<Cells>>::new(), BTreeMap::new());
        for cells in rows {
            let place = *places.entry(pick(&cells, &self.group_by)).or_insert(groups.len());
            if place == groups.len() {
                groups.push(Vec::new());
            }
            groups[place].push(cells);
        }
        groups
    }

    fn show(
        &self,
        rows: impl Iterator<Item = Cells>,
        limit: usize,
        budget: &Budget,
    ) -> Result<Vec<Vec<Option<Bytes>>>, PlanError> {
        Ok(match &self.shown {
            BoundProjection::Columns(shown) => {
                let row = |cells: Cells| {
                    let bytes = |at: &usize| ITEM_BYTES + cells[*at].as_ref().map_or(0, Vec::len);
                    budget.spend(shown.iter().map(bytes).sum()).map(|()| pick(&cells, shown))
                };
                rows.take(limit).map(row).collect::<Result<_, _>>()?
            }
            BoundProjection::Count => {
                let count = i64::try_from(rows.count()).unwrap_or(i64::MAX);
                vec![vec![Some(Bytes::copy_from_slice(&count.to_be_bytes()))]]
            }
            BoundProjection::Computed(table, answer) => {
                computed::rows(answer, table, rows, limit, budget)?
            }
        })
    }

    /// Whether the query needs all rows at once, because it aggregates or groups.
    pub(super) fn is_total(&self) -> bool {
        match &self.shown {
            _ if !self.group_by.is_empty() => true,
            BoundProjection::Columns(_) => false,
            BoundProjection::Count => true,
            BoundProjection::Computed(_, answer) => answer.is_total(),
        }
    }

    /// Returns the allowed values of a column, or `None` if it is unrestricted.
    pub(super) fn allowed(&self, column: &str) -> Option<&BTreeSet<Vec<u8>>> {
        let is_of = |(at, _): &&(usize, _)| self.table.columns[*at].name == column;
        self.filters.iter().find(is_of).map(|(_, allowed)| allowed)
    }

    /// Whether a record passes the filters.
    pub(super) fn matches(&self, record: &Record) -> bool {
        cells(self.table, vec![record.clone()]).all(|cells| self.passes(&cells))
    }

    fn passes(&self, cells: &Cells) -> bool {
        let is_allowed = |(column, allowed): &(usize, BTreeSet<Vec<u8>>)| {
            cells[*column].as_ref().is_some_and(|cell| allowed.contains(cell))
        };
        self.filters.iter().all(is_allowed)
    }
}

/// The bound projection.
#[derive(Debug, Clone)]
pub(super) enum BoundProjection {
    /// These columns of the table.
    Columns(Vec<usize>),
    /// The row count.
    Count,
    /// Functions, casts or aggregates.
    Computed(Arc<Table>, Box<ResultFormat>),
}

/// Serializes the records, with one cell per table column.
fn cells(table: &'static SystemTable, records: Vec<Record>) -> impl Iterator<Item = Cells> {
    let kinds: Vec<_> = table.columns.iter().map(|column| (column.name, column.kind())).collect();
    records.into_iter().map(move |record| {
        let cell = |(name, kind): &(&str, CqlType)| {
            let (_, value) = record.iter().find(|(column, _)| column == name)?;
            let bytes = value.encode(kind).expect("system table values match their types");
            // An empty non-frozen collection is null.
            let is_null = matches!(kind, CqlType::Set(_) | CqlType::Map(..)) && bytes == [0; 4];
            (!is_null).then_some(bytes)
        };
        kinds.iter().map(cell).collect()
    })
}

fn pick(cells: &Cells, shown: &[usize]) -> Vec<Option<Bytes>> {
    shown.iter().map(|column| cells[*column].clone().map(Bytes::from)).collect()
}
