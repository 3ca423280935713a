//! Adds static columns to single-row results: point reads, and writes with `RETURNING`.
//!
//! Static columns are stored in a separate static row of the CQL partition. It is read at the same
//! instant as the requested row, unless the same write has just produced it.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join;
use plan::ResultFormat;
use schema::{KeyRange, Order, PartitionWrite, RangeRead, RowCopy, RowKey, RowRead, Table};
use types::Consistency;
use wire::ErrorReply;

use super::errors;
use crate::coord::{
    AckCount, Coordinator, FoundRow, ReadError, RowState, SlicesRead, StandInNames, WriteResult,
    WrittenRow,
};

/// Reads a row, and its static row if the result includes static columns.
pub(super) async fn read_with_static_row(
    read: RowRead,
    answer: &mut ResultFormat,
    coordinator: &Coordinator,
) -> Result<FoundRow, ReadError> {
    let Some(key) = answer.static_row_of(&read.key) else {
        return coordinator.read_row(read).await;
    };
    let at_least = answer.static_seen().cloned();
    let beside = RowRead { at_least, ..RowRead::new(Arc::clone(&read.table), key, read.level) };
    if let Some([static_row, row]) = Box::pin(read_together(&beside, &read, coordinator)).await? {
        coordinator.note_merged(&row);
        answer.set_static_row(Some(static_row));
        return Ok(FoundRow {
            row,
            ack_count: AckCount::default(),
            stand_ins: StandInNames::default(),
        });
    }
    let both = join(coordinator.read_row(read), coordinator.read_row(beside));
    let (found, beside) = Box::pin(both).await;
    let (beside, found) = (beside?, found?);
    answer.set_static_row(Some(beside.row));
    // The client is warned if either read has needed stand-ins.
    Ok(if found.ack_count.stand_ins > 0 { found } else { FoundRow { row: found.row, ..beside } })
}

/// Reads a static row and a regular row in one round. Returns `None` if that is impossible, or if
/// a causal context names writes that the replicas lack. Only point reads look for those elsewhere.
async fn read_together(
    beside: &RowRead,
    read: &RowRead,
    coordinator: &Coordinator,
) -> Result<Option<[RowCopy; 2]>, ReadError> {
    let ranges = [beside, read].map(|it| KeyRange::single(it.key.as_ref()));
    let both = RangeRead {
        table: Arc::clone(&read.table),
        tokens: read.key.token()..=read.key.token(),
        range: KeyRange::new(ranges[0].start().clone(), ranges[1].end().cloned()),
        rows_max: 1,
        order: Order::Forward,
        level: read.level,
    };
    let partitions = &[ranges.into()];
    let slices = SlicesRead { read: &both, partitions, total_rows_max: 1, pushdown: None };
    let mut pages = coordinator.read_slices(&slices, coordinator.read_deadline()).await?;
    let Some(page) = pages.pop() else { return Ok(None) };
    let mut page = page.decoded()?;
    let [row, static_row] = [read, beside].map(|read| {
        let found = page.rows.pop_if(|(key, _)| key == read.key.as_bytes());
        let row = found.map_or_else(|| RowCopy::new(read.table.conflict), |(_, row)| row);
        let covers = |context| row.as_siblings().is_some_and(|it| it.vector().includes(context));
        read.at_least.as_ref().is_none_or(covers).then_some(row)
    });
    Ok(static_row.zip(row).map(Into::into))
}

/// The data needed to complete a `RETURNING` result after the write.
pub(super) struct Returning {
    table: Arc<Table>,
    level: Consistency,
    /// The keys of the written rows, in order.
    keys: Vec<Bytes>,
}

impl Returning {
    /// Prepares to complete the result of `writes`. Returns `None` if they write only the `shown`
    /// row and the result has no static columns.
    pub(super) fn of(writes: &[PartitionWrite], shown: &(RowKey, ResultFormat)) -> Option<Self> {
        let (key, answer) = shown;
        let [write] = writes else { return None };
        let keys: Vec<_> = write.changes.iter().map(|it| it.change.key().clone()).collect();
        let is_alone = keys.len() == 1 && keys[0] == *key.as_bytes();
        let is_plain = is_alone && answer.static_row_of(key).is_none();
        let table = Arc::clone(&write.changes.first()?.table);
        (!is_plain).then_some(Self { table, level: write.level, keys })
    }

    /// Moves the returned row to the front of the written rows, and adds the static row to the
    /// result. A row that was not written is read.
    pub(super) async fn settle(
        self,
        carried: &mut WriteResult,
        shown: &mut (RowKey, ResultFormat),
        coordinator: &Coordinator,
    ) -> Result<(), ErrorReply> {
        let (key, answer) = shown;
        if let Some(static_row) = answer.static_row_of(key) {
            let row = self.row(&static_row, carried, coordinator).await?;
            answer.set_static_row(Some(row));
        }
        match self.place(key) {
            Some(at) if at < carried.written.len() => carried.written.swap(0, at),
            _ => {
                let row = self.row(key, carried, coordinator).await?;
                let row = RowState::Decoded(row.into_siblings().unwrap_or_default());
                let (replaced, has_equal_sibling, is_crowded) = (0, false, false);
                let shown = WrittenRow { row, replaced, has_equal_sibling, is_crowded };
                carried.written.insert(0, shown);
            }
        }
        Ok(())
    }

    fn place(&self, key: &RowKey) -> Option<usize> {
        self.keys.iter().position(|it| it == key.as_bytes())
    }

    async fn row(
        &self,
        key: &RowKey,
        carried: &WriteResult,
        coordinator: &Coordinator,
    ) -> Result<RowCopy, ErrorReply> {
        if let Some(written) = self.place(key).and_then(|at| carried.written.get(at)) {
            let row = written.row.clone().into_siblings();
            return row.map(RowCopy::Siblings).ok_or_else(errors::of_unreadable_row);
        }
        let (table, key, level) = (Arc::clone(&self.table), key.clone(), self.level);
        let read = RowRead::new(table, key, level);
        let found = coordinator.read_row(read).await;
        found.map(|found| found.row).map_err(|error| errors::of_read(&error))
    }
}
