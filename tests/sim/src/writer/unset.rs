//! Checks that an INSERT keeps the columns whose values are unset.
//!
//! A client writes column `w` of its row once. It then replaces the row again and again, with a
//! causal context and with `w` unset. No version may ever lack `w`.

use anyhow::Result;
use harness::cql::blob_literal;

use super::Writer;
use crate::tables::{KEYSPACE, Table};

/// One action in this many replaces the client's row.
pub(super) const UNSET_EVERY: usize = 3;

/// Returns the statement that creates the table.
pub(super) fn definition() -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS {KEYSPACE}.kept (k int PRIMARY KEY, v text, w text) \
         WITH conflict = 'siblings' AND sloppy_quorum = false"
    )
}

impl Writer {
    /// Reads and checks the client's row, and replaces it.
    pub(super) async fn insert_with_unset(&mut self) -> Result<()> {
        // The row takes the consistency levels of the strict siblings table.
        let (key, like) = (self.me, (Table::Flock, 0));
        let select = format!("SELECT context(), v, w FROM {KEYSPACE}.kept WHERE k = {key}");
        let rows = self.read_by(like, &select).await?;
        let mut exists = false;
        for row in 0..rows.count() {
            if rows.cell(row, "v")?.is_some() {
                exists = true;
                if rows.cell(row, "w")?.is_none() {
                    self.ledger
                        .record_violation(format!("an unset value erased a column of row {key}"));
                }
            }
        }
        let name = self.name();
        let insert = if exists {
            let context = blob_literal(rows.bytes(0, "context()")?);
            format!(
                "INSERT INTO {KEYSPACE}.kept JSON '{{\"k\": {key}, \"v\": \"{name}\"}}' \
                 DEFAULT UNSET USING CONTEXT {context}"
            )
        } else {
            format!("INSERT INTO {KEYSPACE}.kept (k, v, w) VALUES ({key}, '{name}', 'kept')")
        };
        self.write(like, &insert).await;
        Ok(())
    }
}
