//! Result rows that are computed locally.

use bytes::Bytes;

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
    /// Appends all rows to a result with [`Self::columns`].
    pub fn write(&self, out: &mut wire::RowsWriter<'_>) {
        for cell in self.rows.iter().flatten() {
            out.cell(cell.as_deref());
        }
    }
}
