//! Timestamps for the writes to a last-write-wins table.
//!
//! A write takes a timestamp above those of the values that it has read. No read shows the
//! timestamps of tombstones and row markers, so those win if their writer's clock was ahead.
//!
//! Invariant: an acknowledged write is not repeated, because that could undo a later one.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use super::{Repetition, RowEditor};
use crate::table::statements::{Statements, quote, relations};
use crate::{Answer, TableError};

/// Returns the current time as a bind value, or a later one if the row has such a write.
#[expect(clippy::disallowed_methods, reason = "last-write-wins orders writes by wall-clock time")]
pub(super) fn timestamp_after(write_time_us: i64) -> Bytes {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_us = i64::try_from(since.as_micros()).unwrap_or(i64::MAX);
    Bytes::copy_from_slice(&now_us.max(write_time_us.saturating_add(1)).to_be_bytes())
}

impl RowEditor<'_> {
    pub(super) async fn delete_lww(&self) -> Result<(), TableError> {
        let table = &self.row.statements.quoted_table;
        let key = relations(&self.row.statements.shape.key);
        let seen_us = self.write_time_us().await?;
        let text = format!("DELETE FROM {table} USING TIMESTAMP ? WHERE {key}");
        let values = [Some(timestamp_after(seen_us))].into_iter().chain(self.row.key_values());
        self.send(text, values.collect(), Repetition::Unchanged).await.map(drop)
    }

    /// Reads the latest timestamp in any column. Returns 0 if the row has no values.
    async fn write_time_us(&self) -> Result<i64, TableError> {
        let Statements { shape, quoted_table, .. } = self.row.statements.as_ref();
        let mut selectors = vec![quote(shape.key[0].name())];
        selectors
            .extend(shape.other_columns().map(|it| format!("max_writetime({})", quote(&it.0))));
        let key = relations(&shape.key);
        let text = format!("SELECT {} FROM {quoted_table} WHERE {key}", selectors.join(", "));
        let values = self.row.key_values().collect();
        let answer = self.row.ask(&self.row.statements.cached(text), values, true).await;
        let answer = answer.and_then(Answer::read).map_err(|error| self.row.read_failed(error))?;
        let Some(row) = answer.rows.first() else { return Ok(0) };
        let times = row.cells().iter().skip(1).flatten().filter_map(|time| time.first_chunk::<8>());
        Ok(times.copied().map(i64::from_be_bytes).fold(0, i64::max))
    }
}
