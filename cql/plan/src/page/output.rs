//! Collects the result rows of a page, and sorts them for an ORDER BY across CQL partitions or by
//! similarity.
//!
//! Only an unpaged result is sorted. Rows with equal values in the ORDER BY columns stay in read
//! order. With a LIMIT, only that many rows are kept in memory.
//!
//! A later row may push some siblings of an earlier one out of the result, which changes the
//! `context()` of the others. Such siblings are therefore formatted after the last row is read.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use repair::version::Version;
use schema::{Order, RowCopy, RowKey, Table};
use types::key::decode_component;

use super::PageOp;
use crate::answer::ResultFormat;
use crate::budget::ITEM_BYTES;
use crate::column::order_of;
use crate::error::{DamagedKey, PlanError};

/// The encoded result rows of a page.
#[derive(Debug, Clone, Default)]
pub(super) struct Output {
    /// All cells, or only those of the current result row if the rows are sorted.
    cells: wire::Cells,
    sorted: Option<SortedRows>,
    /// The order of sorted rows, unless the caller provides their sort keys.
    sort: Option<Sort>,
}

/// How the rows of several CQL partitions are sorted.
#[derive(Debug, Clone)]
pub(crate) struct Sort {
    pub(crate) table: Arc<Table>,
    /// The number of leading clustering columns to sort by.
    pub(crate) key_columns: usize,
    /// The direction, relative to the table's clustering order.
    pub(crate) order: Order,
    /// LIMIT.
    pub(crate) limit: Option<usize>,
}

#[derive(Debug, Clone)]
struct SortedRows {
    /// The number of columns in a result row.
    result_columns: usize,
    limit: Option<usize>,
    rows: BTreeMap<Rank, SortedRow>,
    deferred: BTreeMap<RowKey, DeferredRow>,
    /// The estimated memory of `rows` and `deferred`.
    bytes: usize,
    /// The sort key of the result rows that are being written.
    key: Vec<u8>,
    cells_written: usize,
}

/// The sort key of a result row, and a number that rises with each arrival.
type Rank = (Vec<u8>, usize);

#[derive(Debug, Clone)]
enum SortedRow {
    Formatted(wire::Cells),
    /// A sibling of the [`DeferredRow`] with this key.
    Deferred(RowKey),
}

/// A stored row whose result rows are not formatted yet.
#[derive(Debug, Clone)]
struct DeferredRow {
    row: RowCopy,
    static_row: RowCopy,
    /// Its siblings that are still in the result.
    kept: BTreeMap<Rank, Version>,
}

impl PageOp {
    /// Formats the deferred siblings. All rows must have been read.
    pub(super) fn format_deferred(&mut self) -> Result<(), PlanError> {
        while let Some(sorted) = &mut self.cells.sorted
            && let Some((key, deferred)) = sorted.deferred.pop_first()
        {
            sorted.bytes -= deferred.bytes();
            let DeferredRow { row, static_row, kept } = deferred;
            let (ranks, versions): (Vec<_>, Vec<_>) = kept.into_iter().unzip();
            self.answer.set_static_row(Some(static_row));
            let formatted = self.answer.format_siblings(&key, &row, &versions)?;
            for (rank, cells) in ranks.into_iter().zip(formatted) {
                sorted.bytes += cells.bytes();
                sorted.rows.insert(rank, SortedRow::Formatted(cells));
            }
            self.check_bytes()?;
        }
        Ok(())
    }
}

impl Output {
    pub(super) fn new(sort: Option<Sort>, result_columns: usize) -> Self {
        let sorted = sort.as_ref().map(|sort| SortedRows::new(result_columns, sort.limit));
        Self { cells: wire::Cells::default(), sorted, sort }
    }

    /// Creates an output that keeps the `limit` rows with the lowest sort keys.
    pub(super) fn keeping(limit: usize, result_columns: usize) -> Self {
        Self { sorted: Some(SortedRows::new(result_columns, Some(limit))), ..Self::default() }
    }

    pub(super) fn is_sorted(&self) -> bool {
        self.sorted.is_some()
    }

    /// Whether later rows can push earlier ones out.
    pub(super) fn is_limited(&self) -> bool {
        self.sorted.as_ref().is_some_and(|sorted| sorted.limit.is_some())
    }

    /// Adds a sibling as the next sorted result row, for [`PageOp::format_deferred`].
    pub(super) fn defer(
        &mut self,
        (key, row): (&RowKey, &RowCopy),
        version: Version,
        answer: &ResultFormat,
    ) {
        let Some(sorted) = &mut self.sorted else { return };
        let deferred = sorted.deferred.entry(key.clone()).or_insert_with(|| {
            let (row, static_row) = (row.clone(), answer.static_row());
            let deferred = DeferredRow { row, static_row, kept: BTreeMap::new() };
            sorted.bytes += deferred.bytes();
            deferred
        });
        sorted.cells_written += sorted.result_columns;
        deferred.kept.insert((sorted.key.clone(), sorted.cells_written), version);
        sorted.insert(SortedRow::Deferred(key.clone()));
    }

    /// Sets the stored row whose key determines the position of the following result rows.
    pub(super) fn begin_row(&mut self, key: &Bytes) -> Result<(), DamagedKey> {
        if let Some(sort) = &self.sort {
            self.begin_row_at(sort.key_of(key).ok_or(DamagedKey { len: key.len() })?);
        }
        Ok(())
    }

    /// Sets the sort key of the following result rows. Returns whether the next one would be kept.
    pub(super) fn begin_row_at(&mut self, key: Vec<u8>) -> bool {
        let is_kept = self.last_key_if_full().is_none_or(|last| key.as_slice() < last);
        if let Some(sorted) = &mut self.sorted {
            sorted.key = key;
        }
        is_kept
    }

    /// Returns the greatest sort key, if as many rows are kept as the limit allows.
    pub(super) fn last_key_if_full(&self) -> Option<&[u8]> {
        let sorted =
            self.sorted.as_ref().filter(|sorted| Some(sorted.rows.len()) == sorted.limit)?;
        sorted.rows.last_key_value().map(|((key, _), _)| key.as_slice())
    }

    /// The memory of the rows, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.cells.bytes() + self.sorted.as_ref().map_or(0, |sorted| sorted.bytes)
    }

    /// Appends the rows to a result.
    pub(super) fn write(&self, out: &mut wire::RowsWriter<'_>) {
        match &self.sorted {
            Some(sorted) => sorted.rows.values().for_each(|row| match row {
                SortedRow::Formatted(cells) => out.append(cells),
                SortedRow::Deferred(_) => unreachable!("a sorted result is read to its end"),
            }),
            None => out.append(&self.cells),
        }
    }
}

impl wire::CellWriter for Output {
    fn cell(&mut self, value: Option<&[u8]>) {
        self.cells.cell(value);
        let Some(sorted) = &mut self.sorted else { return };
        sorted.cells_written += 1;
        if sorted.cells_written.is_multiple_of(sorted.result_columns) {
            sorted.insert(SortedRow::Formatted(std::mem::take(&mut self.cells)));
        }
    }
}

impl SortedRows {
    fn new(result_columns: usize, limit: Option<usize>) -> Self {
        Self {
            result_columns,
            limit,
            rows: BTreeMap::default(),
            deferred: BTreeMap::default(),
            bytes: 0,
            key: Vec::default(),
            cells_written: 0,
        }
    }

    fn insert(&mut self, row: SortedRow) {
        let size = |key: &[u8], row: &SortedRow| match row {
            SortedRow::Formatted(cells) => 2 * ITEM_BYTES + key.len() + cells.bytes(),
            SortedRow::Deferred(_) => 2 * ITEM_BYTES + key.len(),
        };
        self.bytes += size(&self.key, &row);
        self.rows.insert((self.key.clone(), self.cells_written), row);
        if self.limit.is_some_and(|limit| self.rows.len() > limit)
            && let Some((rank, row)) = self.rows.pop_last()
        {
            self.bytes -= size(&rank.0, &row);
            if let SortedRow::Deferred(key) = row
                && let Entry::Occupied(mut deferred) = self.deferred.entry(key)
            {
                deferred.get_mut().kept.remove(&rank);
                if deferred.get().kept.is_empty() {
                    self.bytes -= deferred.remove().bytes();
                }
            }
        }
    }
}

impl DeferredRow {
    fn bytes(&self) -> usize {
        self.row.bytes() + self.static_row.bytes()
    }
}

impl Sort {
    /// Returns bytes that sort like a stored row, or `None` if its key is damaged. A static row has
    /// no clustering values and sorts before all rows in clustering order.
    fn key_of(&self, key: &Bytes) -> Option<Vec<u8>> {
        let key = RowKey::read(key.clone()).ok()?;
        let mut sorts_as = vec![u8::from(!key.is_static())];
        if !key.is_static() {
            let (all, mut rest) = (key.clustering(), key.clustering());
            for column in self.table.clustering_key().take(self.key_columns) {
                decode_component(&column.ty, order_of(column), &mut rest).ok()?;
            }
            sorts_as.extend_from_slice(&all[..all.len() - rest.len()]);
        }
        // No sort key is a prefix of another, so inverting the bits reverses their order.
        if self.order == Order::Reverse {
            for byte in &mut sorts_as {
                *byte = !*byte;
            }
        }
        Some(sorts_as)
    }
}
