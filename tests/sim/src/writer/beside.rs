//! Client actions on the regular rows of a CQL partition that has static columns.

use std::collections::BTreeSet;

use anyhow::Result;
use harness::cql::blob_literal;

use super::{KEYSPACE, Writer, seen};
use crate::form::{Form, insert_beside};
use crate::ledger::RowId;

/// First byte of a row context that also covers the static columns.
const COVERS_STATIC: u8 = 2;

/// One action in this many deletes the regular rows of a CQL partition.
const CLEARING_EVERY: usize = 4;

impl Writer {
    /// Occasionally deletes the regular rows of a CQL partition. The static columns must survive.
    pub(super) async fn clear_beside(&mut self, row: RowId) {
        let Some(statement) = self.form.clear_beside(row) else { return };
        if self.random.below(CLEARING_EVERY) == 0 {
            let level = row.0.write_level(&self.random);
            // These rows are not checked, so the outcome does not matter.
            let _ = self.ask(&statement, level).await;
        }
    }

    /// Writes a regular row and a static value under the row's context. This replaces the static
    /// value that was read, if it had no siblings. Returns whether a write was issued.
    pub(super) async fn resolve_beside(&mut self, row: RowId) -> Result<bool> {
        if self.form == Form::Rows || self.random.below(2) == 0 {
            return Ok(false);
        }
        let ((table, key), beside) = (row, self.random.below(9));
        let statement = format!(
            "SELECT context(), v FROM {KEYSPACE}.{} WHERE k = {key} AND c = {beside}",
            table.name()
        );
        let seen = seen(&self.read_by(row, &statement).await?)?;
        let is_covered = seen.context.first() == Some(&COVERS_STATIC);
        let covers: BTreeSet<_> = seen.names.into_iter().filter(|_| is_covered).collect();
        let (name, context) = (self.name(), blob_literal(&seen.context));
        let using = format!(" USING CONTEXT {context}");
        let statement = insert_beside(row, beside, &name, &using);
        self.write_version(row, &name, covers, false, &statement).await;
        Ok(true)
    }
}
