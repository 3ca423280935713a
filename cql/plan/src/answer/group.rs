//! GROUP BY: aggregates each group of rows into one result row.
//!
//! Rows arrive in key order and a group is a key prefix, so only one group is open at a time. If a
//! page ends inside a group, the partial aggregates are stored in the paging state:
//!
//! ```text
//! 1                            format version
//! each GROUP BY value          i32 length (-1 for null), then the bytes
//! each item of the result
//!   non-aggregate              the first row's value, encoded the same way
//!   aggregate                  i64 value count, then the min, max or sum as a value
//! ```

use std::sync::Arc;

use bytes::Bytes;
use schema::{RowCopy, RowKey};

use super::aggregate::RunningItem;
use super::evaluate::{Execution, ResultRow, View};
use super::{AggregateRow, ResultFormat, row_key};
use crate::error::PlanError;
use crate::project::{Item, Projection};

/// An open group and its partial aggregates.
#[derive(Debug, Clone)]
pub(crate) struct Group {
    /// The values of the GROUP BY expressions.
    by: Vec<Option<Vec<u8>>>,
    totals: AggregateRow,
}

const VERSION: u8 = 1;

impl ResultFormat {
    /// Yields one result row for each distinct value of `by`.
    pub(crate) fn grouped(self, by: &Arc<Projection>, terms: Vec<Option<Vec<u8>>>) -> Self {
        let own = self.execution.clone();
        let execution = Execution { projection: Arc::clone(by), terms, ..own };
        Self { by: Some(Box::new(execution)), ..self }
    }

    /// Whether the statement has a GROUP BY.
    pub(crate) fn is_grouped(&self) -> bool {
        self.by.is_some()
    }

    /// Whether any selection is an aggregate. Otherwise a group shows only its first result row.
    pub(crate) fn has_aggregates(&self) -> bool {
        self.execution.projection.is_total()
    }

    /// Creates an empty group for the stored row with this key.
    pub(crate) fn group_of(&self, key: &Bytes) -> Result<Group, PlanError> {
        let key: RowKey = row_key(key)?;
        let cells = self.key_cells(&key)?;
        let execution = self.by.as_deref().unwrap_or(&self.execution);
        execution.refill(|| key.as_bytes().len());
        let line = ResultRow::new(execution, &cells, View::Nothing, View::Nothing);
        let shown = execution.projection.items.iter().filter_map(|item| match item {
            Item::Each(shown) => Some(shown),
            Item::Aggregate(..) | Item::Made(..) => None,
        });
        let by = shown.map(|shown| line.value(shown)).collect::<Result<_, _>>()?;
        Ok(Group { by, totals: self.totals() })
    }

    /// Adds a stored row to the group, which sees at most `most` of its result rows.
    pub(crate) fn add_to(
        &self,
        group: &mut Group,
        key: &Bytes,
        row: &RowCopy,
        most: usize,
    ) -> Result<(), PlanError> {
        self.add(&mut group.totals, key, row, most)
    }

    /// Appends a group's result row.
    ///
    /// # Errors
    /// Returns [`PlanError::Overflow`] if an aggregate does not fit its type.
    pub(crate) fn write_group(
        &self,
        out: &mut impl wire::CellWriter,
        group: &Group,
    ) -> Result<(), PlanError> {
        self.write_totals(out, &group.totals)
    }

    /// Decodes the output of [`Group::encode`].
    pub(crate) fn read_group(&self, state: &[u8]) -> Option<Group> {
        let (version, mut rest) = state.split_first()?;
        let by = self.by.as_ref()?.projection.items.len();
        let by = (0..by).map(|_| take_value(&mut rest)).collect::<Option<_>>()?;
        let mut totals = self.totals();
        totals.has_row = true;
        totals.items.iter_mut().try_for_each(|item| item.resume(&mut rest))?;
        (*version == VERSION && rest.is_empty()).then_some(Group { by, totals })
    }
}

impl Group {
    /// Whether both groups have the same GROUP BY values.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.by == other.by
    }

    /// Whether no row was added yet.
    pub(crate) fn is_empty(&self) -> bool {
        !self.totals.has_row
    }

    /// Encodes the partial aggregates for the paging state.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut state = vec![VERSION];
        self.by.iter().for_each(|value| put_value(value.as_deref(), &mut state));
        self.totals.items.iter().for_each(|item| item.encode(&mut state));
        state
    }
}

impl RunningItem {
    /// Appends the partial state. An expression over aggregates appends that of each operand.
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::First(value) => put_value(value.as_deref(), out),
            Self::Aggregate(running) => {
                let (count, value) = running.state();
                out.extend_from_slice(&count.to_be_bytes());
                put_value(value.as_deref(), out);
            }
            Self::Made(parts) => parts.iter().for_each(|part| part.encode(out)),
        }
    }

    /// Restores the state that [`encode`](Self::encode) wrote.
    fn resume(&mut self, rest: &mut &[u8]) -> Option<()> {
        match self {
            Self::First(value) => *value = take_value(rest)?,
            Self::Aggregate(running) => {
                let (count, behind) = rest.split_first_chunk()?;
                *rest = behind;
                let value = take_value(rest)?;
                running.resume(i64::from_be_bytes(*count), value.as_deref())?;
            }
            Self::Made(parts) => parts.iter_mut().try_for_each(|part| part.resume(rest))?,
        }
        Some(())
    }
}

fn put_value(value: Option<&[u8]>, out: &mut Vec<u8>) {
    let len = value.map_or(-1, |value| i32::try_from(value.len()).unwrap_or(i32::MAX));
    out.extend_from_slice(&len.to_be_bytes());
    out.extend_from_slice(value.unwrap_or_default());
}

/// Consumes one value from the front of `input`. Returns `None` if the input is truncated.
#[expect(clippy::option_option, reason = "the inner None is a null value")]
fn take_value(input: &mut &[u8]) -> Option<Option<Vec<u8>>> {
    let (len, rest) = input.split_first_chunk()?;
    let Ok(len) = usize::try_from(i32::from_be_bytes(*len)) else {
        *input = rest;
        return Some(None);
    };
    let (value, rest) = rest.split_at_checked(len)?;
    *input = rest;
    Some(Some(value.to_vec()))
}
