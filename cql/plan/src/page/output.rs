//! Collects the result rows of a page, and sorts them for an ORDER BY across CQL partitions.
//!
//! Only an unpaged result is sorted. Rows with equal values in the ORDER BY columns stay in read
//! order. With a LIMIT, only that many rows are kept in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use schema::{Order, RowKey, Table};
use types::key::decode_component;

use crate::budget::ITEM_BYTES;
use crate::column::order_of;
use crate::error::DamagedKey;

/// The encoded result rows of a page.
#[derive(Debug, Clone, Default)]
pub(super) struct Output {
    /// All cells, or only those of the current result row if the rows are sorted.
    cells: wire::Cells,
    sorted: Option<SortedRows>,
}

/// How the rows of several CQL partitions are sorted.
#[derive(Debug, Clone)]
pub(crate) struct Sort {
    pub(crate) table: Arc<Table>,
    /// The number of leading clustering columns to sort by.
    pub(crate) key_columns: usize,
    /// The direction, relative to the table's clustering order.
    pub(crate) order: Order,
    /// The number of columns in a result row.
    pub(crate) result_columns: usize,
    /// LIMIT.
    pub(crate) limit: Option<usize>,
}

#[derive(Debug, Clone)]
struct SortedRows {
    sort: Sort,
    /// The result rows by sort key and arrival.
    rows: BTreeMap<(Vec<u8>, usize), wire::Cells>,
    /// The estimated memory of `rows`.
    bytes: usize,
    /// The sort key of the result rows that are being written.
    key: Vec<u8>,
    cells_written: usize,
}

impl Output {
    pub(super) fn new(sort: Option<Sort>) -> Self {
        let sorted = sort.map(|sort| SortedRows {
            sort,
            rows: BTreeMap::new(),
            bytes: 0,
            key: Vec::new(),
            cells_written: 0,
        });
        Self { cells: wire::Cells::default(), sorted }
    }

    pub(super) fn is_sorted(&self) -> bool {
        self.sorted.is_some()
    }

    /// Sets the stored row whose key determines the position of the following result rows.
    pub(super) fn begin_row(&mut self, key: &Bytes) -> Result<(), DamagedKey> {
        if let Some(sorted) = &mut self.sorted {
            sorted.key = sorted.sort.key_of(key).ok_or(DamagedKey { len: key.len() })?;
        }
        Ok(())
    }

    /// The memory of the rows, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.cells.bytes() + self.sorted.as_ref().map_or(0, |sorted| sorted.bytes)
    }

    /// Appends the rows to a result.
    pub(super) fn write(&self, out: &mut wire::RowsWriter<'_>) {
        match &self.sorted {
            Some(sorted) => sorted.rows.values().for_each(|row| out.append(row)),
            None => out.append(&self.cells),
        }
    }
}

impl wire::CellWriter for Output {
    fn cell(&mut self, value: Option<&[u8]>) {
        self.cells.cell(value);
        let Some(sorted) = &mut self.sorted else { return };
        sorted.cells_written += 1;
        if sorted.cells_written.is_multiple_of(sorted.sort.result_columns) {
            sorted.insert(std::mem::take(&mut self.cells));
        }
    }
}

impl SortedRows {
    fn insert(&mut self, row: wire::Cells) {
        let size = |key: &[u8], row: &wire::Cells| 2 * ITEM_BYTES + key.len() + row.bytes();
        self.bytes += size(&self.key, &row);
        self.rows.insert((self.key.clone(), self.cells_written), row);
        if self.sort.limit.is_some_and(|limit| self.rows.len() > limit)
            && let Some(((key, _), row)) = self.rows.pop_last()
        {
            self.bytes -= size(&key, &row);
        }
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
