//! Aggregates a row of a materialized view whose siblings lie under several keys.
//!
//! The coordinator sends all siblings with each of these keys. The row is aggregated at the first
//! key that the statement selects, together with its siblings at the later ones. With GROUP BY,
//! that happens once in each group. The page keeps no state, so its memory stays bounded.

use bytes::Bytes;
use schema::{Conflict, KeyRange, Order, RowCopy, Table, ViewKey};

use super::{PageOp, RowOutcome, row_key};
use crate::error::{DamagedKey, PlanError};
use crate::key::RowRange;

/// Finds the other keys of a row, and tells whether the statement reads them.
#[derive(Debug, Clone)]
pub(super) struct ViewSiblings {
    key: ViewKey,
    /// All ranges of the statement, including those of earlier pages.
    ranges: Vec<KeyRange>,
}

impl ViewSiblings {
    /// Returns `None` unless `table` is a view of a siblings table.
    pub(super) fn new(table: &Table, row_ranges: &[RowRange]) -> Option<Self> {
        let source = table.view_of.as_ref().filter(|_| table.conflict == Conflict::Siblings)?;
        Some(Self {
            key: ViewKey::new(&source.base, &source.view.key)?,
            ranges: row_ranges.iter().map(RowRange::range).collect(),
        })
    }
}

impl PageOp {
    /// Whether each row of a view must come with the siblings that have other keys.
    pub fn needs_all_siblings(&self) -> bool {
        self.view_siblings.is_some()
    }

    /// Like [`Self::take`], for a row that may have siblings with other keys.
    pub(super) fn take_with_siblings(
        &mut self,
        key: &Bytes,
        row: &RowCopy,
    ) -> Result<RowOutcome, PlanError> {
        let Some(view) = self.view_siblings.as_ref().filter(|_| self.answer.has_siblings(row))
        else {
            return self.take(key, row);
        };
        let rows = view.key.rows_beside(&row_key(key.clone())?, row.clone(), self.now_us());
        let group = self.groups.as_ref().map(|_| self.answer.group_of(key)).transpose()?;
        let mut own = None;
        let mut others = Vec::new();
        for (view_key, versions) in rows {
            let other = view_key.as_bytes();
            if other == key {
                own = Some(versions);
                continue;
            }
            if !view.ranges.iter().any(|range| range.contains(other))
                || self.answer.count(other, &versions)? == 0
            {
                continue;
            }
            if let Some(group) = &group
                && !group.is_same(&self.answer.group_of(other)?)
            {
                continue;
            }
            if (other < key) == (self.order == Order::Forward) {
                self.pause_behind(key);
                return Ok(RowOutcome::Passed);
            }
            others.push((view_key, versions));
        }
        let own = own.ok_or(DamagedKey { len: key.len() })?;
        self.answer.set_other_view_rows(others);
        let outcome = self.take(key, &own);
        self.answer.set_other_view_rows(Vec::new());
        outcome
    }
}
