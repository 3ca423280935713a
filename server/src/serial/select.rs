//! SERIAL reads. They wait in the queue of their key like conditional statements, so they see every
//! earlier statement whole, and resolve those whose outcome is unknown.

use std::sync::Arc;

use bytes::Bytes;
use schema::{Conflict, KeyRange, Order, PartitionPrefix, RangeRead, RowCopy, RowKey, Table};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use types::Consistency;

use super::message::Failure;
use super::queue::{Action, Statement};
use super::{PartitionView, Serial, SerialError, SerialOutcome};
use crate::coord::{MergedPage, ReadError};

/// The maximum number of ranges that are read at one instant.
const RANGES_MAX: usize = 256;

/// A read of ranges ends with the row that takes it to this size.
const VIEW_BYTES_MAX: usize = 4 << 20;

/// What a SERIAL read asks the proposer for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Selection {
    /// The rows with these keys.
    Rows(Vec<Bytes>),
    /// The static row, and the first rows of key ranges, each given by its start and its end.
    Ranges { ranges: Vec<(Bytes, Option<Bytes>)>, rows_max: u32, is_reverse: bool },
}

impl Serial {
    /// Reads rows of one CQL partition at one instant. Rows that were never written may be absent.
    ///
    /// # Errors
    /// [`SerialError`].
    pub async fn read_rows(
        self: &Arc<Self>,
        conflict: Conflict,
        partition: &PartitionPrefix,
        keys: Vec<Bytes>,
    ) -> Result<Vec<(Bytes, RowCopy)>, SerialError> {
        let deadline = self.coordinator.read_deadline();
        Ok(self.select(conflict, partition, Selection::Rows(keys), deadline).await?.rows)
    }

    /// Reads the static row and the first `rows_max` rows of `ranges` at one instant. The ranges
    /// belong to one CQL partition and are in read order.
    ///
    /// # Errors
    /// [`SerialError`].
    pub async fn read_ranges(
        self: &Arc<Self>,
        (table, partition): (&Table, &PartitionPrefix),
        (ranges, order): (impl Iterator<Item = KeyRange>, Order),
        rows_max: u32,
        deadline: Instant,
    ) -> Result<PartitionView, SerialError> {
        let ranges: Vec<_> = ranges.filter(|it| !it.is_empty()).take(RANGES_MAX).collect();
        let selection = Selection::Ranges {
            ranges: ranges.iter().map(|it| (it.start().clone(), it.end().cloned())).collect(),
            rows_max,
            is_reverse: order == Order::Reverse,
        };
        let page = self.select(table.conflict, partition, selection, deadline).await?;
        Ok(PartitionView::new(partition, ranges, order, rows_max, page))
    }

    /// On the proposer, reads the ranges that a statement selects, if it selects any.
    pub(super) async fn read_selected_ranges(
        &self,
        table: &Arc<Table>,
        statement: &Statement,
    ) -> Result<Option<SerialOutcome>, SerialError> {
        let Action::Read(Selection::Ranges { ranges, rows_max, is_reverse }) = &statement.action
        else {
            return Ok(None);
        };
        let order = if *is_reverse { Order::Reverse } else { Order::Forward };
        let encode = |(key, row): (Bytes, RowCopy)| (key, Bytes::from(row.encode()));
        let mut rows = Vec::new();
        if table.statics().next().is_some() {
            let range = statement.key.partition().static_range();
            let page = self.read_page(table, statement, range, Order::Forward, 1).await?;
            rows.extend(page.rows.into_iter().map(encode));
        }
        let mut left = (*rows_max).max(1);
        let mut bytes = 0;
        for (number, (start, end)) in ranges.iter().enumerate() {
            let mut range = KeyRange::new(start.clone(), end.clone());
            while !range.is_empty() {
                let page = self.read_page(table, statement, range.clone(), order, left).await?;
                let is_last = page.resume_after.is_none() && number + 1 == ranges.len();
                let mut regular = page.rows;
                // The static row was read above, and does not count towards the limit.
                regular.retain(|(key, _)| !RowKey::is_of_static_row(key));
                let mut rest = regular.into_iter().map(encode);
                while let Some((key, row)) = rest.next() {
                    left -= 1;
                    bytes += key.len() + row.len();
                    rows.push((key.clone(), row));
                    if left == 0 || bytes >= VIEW_BYTES_MAX {
                        let resume_after = (!is_last || rest.len() > 0).then_some(key);
                        return Ok(Some(SerialOutcome::Read { rows, resume_after }));
                    }
                }
                range = match (page.resume_after, order) {
                    (None, _) => break,
                    (Some(last), Order::Forward) => range.after(&last),
                    (Some(last), Order::Reverse) => range.before(&last),
                };
            }
        }
        Ok(Some(SerialOutcome::Read { rows, resume_after: None }))
    }

    /// Reads a page of a statement's CQL partition from a quorum, and repairs that quorum. It is
    /// current only if the term is confirmed afterwards.
    pub(super) async fn read_page(
        &self,
        table: &Arc<Table>,
        Statement { key, deadline, .. }: &Statement,
        range: KeyRange,
        order: Order,
        rows_max: u32,
    ) -> Result<MergedPage, SerialError> {
        let table = Arc::clone(table);
        let tokens = key.token()..=key.token();
        let read = RangeRead { table, tokens, range, rows_max, order, level: Consistency::Serial };
        Box::pin(self.coordinator.read_range(&read, *deadline)).await.map_err(|error| match error {
            ReadError::TooLarge { .. } => SerialError::Invalid(error.to_string()),
            ReadError::Overloaded => SerialError::Overloaded,
            ReadError::Outdated => SerialError::TableEnded,
            _ => SerialError::Timeout,
        })
    }

    async fn select(
        self: &Arc<Self>,
        conflict: Conflict,
        partition: &PartitionPrefix,
        selection: Selection,
        deadline: Instant,
    ) -> Result<MergedPage, SerialError> {
        let key = partition.row(&[]);
        let origin = self.cluster.me();
        let statement = Statement { key, action: Action::Read(selection), origin, deadline };
        let damaged = || SerialError::Declined(Failure::Damaged);
        let SerialOutcome::Read { rows, resume_after } =
            self.route(statement, &Bytes::new()).await?
        else {
            return Err(damaged());
        };
        let decode = |(key, row)| Some((key, RowCopy::decode(conflict, &row).ok()?));
        let rows = rows.into_iter().map(decode).collect::<Option<_>>().ok_or_else(damaged)?;
        Ok(MergedPage::new(rows, resume_after))
    }
}
