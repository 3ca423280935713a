//! Gives all values of an expiring row, and its marker, a later expiry.
//!
//! A renewal must not undo another client's write. In a siblings table it is one write with the
//! context of the read. `conditional` and `lww` have the other two modes.

use bytes::Bytes;

use super::RowEditor;
use super::layout::StoredRow;
use super::snapshot::{self, Snapshot, StoredColumn};
use super::terms::ColumnEdit;
use super::write::Expiry;
use crate::TableError;

/// The renewal of a row, or of its static columns.
pub(super) struct Renewal {
    pub(super) is_static: bool,
    /// The expiry that the change has read.
    pub(super) from_ms: i64,
    pub(super) to: Expiry,
}

pub(super) type NamedValues<'a> = Vec<(&'a str, Option<Bytes>)>;

impl RowEditor<'_> {
    /// Reads the whole row. Returns `None` if it has been deleted since `stored` was read.
    pub(super) async fn row_to_renew(
        &mut self,
        renewal: &Renewal,
        stored: &StoredRow,
    ) -> Result<Option<Snapshot>, TableError> {
        let found = self.snapshot(renewal.is_static, Some(&stored.context), self.row.level).await?;
        self.check_unexpired(&found, renewal)?;
        Ok(found.expiry.is_some().then_some(found))
    }

    /// Returns the values of a merged and edited row in a siblings table.
    pub(super) fn sibling_values<'f>(
        &self,
        found: &'f Snapshot,
        stored: &StoredRow,
        edits: &[&ColumnEdit],
    ) -> Result<NamedValues<'f>, TableError> {
        let mut values = Vec::new();
        let mut differing = Vec::new();
        for StoredColumn { name, values: siblings, .. } in &found.columns {
            let name = name.as_str();
            if let Some(edit) = edits.iter().find(|edit| edit.column.name == name) {
                values.push((name, edit.value.clone()));
            } else if siblings.iter().all(|value| *value == siblings[0]) {
                values.push((name, siblings[0].clone()));
            } else if let Some(mapped) =
                self.layout.columns.iter().find(|column| column.name == name)
            {
                // The other value is from a concurrent write, which stays as a sibling.
                values.push((name, stored.versions[0][mapped.index].clone()));
            } else {
                differing.push(name.to_owned());
            }
        }
        if differing.is_empty() {
            return Ok(values);
        }
        Err(TableError::Conflict { table: self.row.statements.table.clone(), columns: differing })
    }

    /// A deleted row stays deleted. One that has expired since the first read is an error.
    pub(super) fn check_unexpired(
        &self,
        found: &Snapshot,
        renewal: &Renewal,
    ) -> Result<(), TableError> {
        if found.expiry.is_none() && snapshot::now_ms(&found.row) >= Some(renewal.from_ms) {
            return Err(self.row.refused("the row has expired before its renewal"));
        }
        Ok(())
    }
}
