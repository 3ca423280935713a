//! Rows that are known without asking anybody.

use bytes::Bytes;

/// Rows that are known without asking anybody.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalRows {
    /// The columns of the result.
    pub columns: wire::Columns,
    /// The cells of each row, as many as there are columns.
    pub rows: Vec<Vec<Option<Bytes>>>,
    /// Where the next page begins; none after the last one, and where there are no pages.
    pub paging_state: Option<Bytes>,
}

impl LocalRows {
    /// Appends all rows to a result of [`Self::columns`].
    pub fn write(&self, out: &mut wire::RowsWriter<'_>) {
        for cell in self.rows.iter().flatten() {
            out.cell(cell.as_deref());
        }
    }
}
