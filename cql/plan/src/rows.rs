//! Result rows that are computed locally.

use std::num::NonZeroU32;

use bytes::Bytes;

use super::budget::{Budget, ITEM_BYTES};
use super::error::PlanError;
use super::seal::SealError;

/// The paging state after a result that was returned whole. It has no position, so it needs no
/// seal.
const END: &[u8] = b"end";

/// Result rows that are computed locally, without reading from replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalRows {
    /// The columns of the result.
    pub columns: wire::Columns,
    /// The cells of each row, one per column.
    pub rows: Vec<Vec<Option<Bytes>>>,
    /// The paging state for the next page, or `None` if there are no more pages.
    pub paging_state: Option<Bytes>,
}

impl LocalRows {
    /// Returns the empty page that follows a [whole result](Self::into_page).
    pub(super) fn after(columns: &wire::Columns, paging_state: &[u8]) -> Result<Self, PlanError> {
        if paging_state != END {
            return Err(PlanError::BadPagingState { source: SealError::Forged });
        }
        Ok(Self { columns: columns.clone(), ..Self::default() })
    }

    /// Makes a whole result the first page. A full page needs a paging state, or a client that
    /// reads on while its pages are full would start again.
    pub(super) fn into_page(self, page_size: Option<NonZeroU32>) -> Self {
        let is_full = page_size.is_some_and(|size| self.rows.len() >= size.get() as usize);
        Self { paging_state: is_full.then_some(Bytes::from_static(END)), ..self }
    }

    /// Appends all rows to a result with [`Self::columns`].
    pub fn write(&self, out: &mut wire::RowsWriter<'_>) {
        for cell in self.rows.iter().flatten() {
            out.cell(cell.as_deref());
        }
    }
}

/// The cells of all result rows, in row-major order.
#[derive(Default)]
pub(super) struct CellBuffer {
    pub(super) cells: Vec<Option<Bytes>>,
    /// The size of the cells that no budget has counted yet.
    uncounted: usize,
}

impl CellBuffer {
    /// Counts the new cells against `budget`.
    pub(super) fn count(&mut self, budget: &Budget) -> Result<(), PlanError> {
        Ok(budget.spend(std::mem::take(&mut self.uncounted))?)
    }
}

impl wire::CellWriter for CellBuffer {
    fn cell(&mut self, value: Option<&[u8]>) {
        self.uncounted += ITEM_BYTES + value.map_or(0, <[u8]>::len);
        self.cells.push(value.map(Bytes::copy_from_slice));
    }
}
