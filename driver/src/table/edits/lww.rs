//! Makes a write to a last-write-wins table take effect after a writer whose clock was ahead.
//!
//! A write takes a timestamp above those of the values that it has read. No read shows the
//! timestamps of tombstones and row markers, so the row is read again. A write that has lost is
//! repeated with a condition, because the nodes stamp such a write above everything in its row.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use super::{Edit, Repetition, RowEditor};
use crate::pace::Backoff;
use crate::table::statements::{Statements, quote, relations};
use crate::{Answer, TableError};

const REWRITTEN: &str = "a removal had a later timestamp, so the edit was written again";

/// Returns the current time as a bind value, or a later one if the row has such a write.
#[expect(clippy::disallowed_methods, reason = "last-write-wins orders writes by wall-clock time")]
pub(super) fn timestamp_after(write_time_us: i64) -> Bytes {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_us = i64::try_from(since.as_micros()).unwrap_or(i64::MAX);
    Bytes::copy_from_slice(&now_us.max(write_time_us.saturating_add(1)).to_be_bytes())
}

impl RowEditor<'_> {
    /// Writes those additions of an edit again that a tombstone has covered, with a warning.
    pub(super) async fn outrank_tombstones(
        &mut self,
        mut edit: Edit,
    ) -> Result<Option<String>, TableError> {
        let is_insert = edit.is_empty();
        let mut pace = Backoff::default();
        loop {
            let stored = self.fetch(None).await;
            let stored = stored.map_err(|error| self.unconfirmed(&error))?;
            let row = &stored.versions[0];
            edit.retain_absent(row);
            if edit.is_empty() && (stored.exists || !is_insert) {
                return Ok(None);
            }
            let (text, mut values) = self.statement(&edit, None);
            let text = if is_insert {
                // CQL wants this condition before USING, which has no parenthesis.
                let (insert, using) = text.rsplit_once(')').expect("an INSERT has values");
                format!("{insert}) IF NOT EXISTS{using}")
            } else {
                values.extend(edit.columns().map(|column| row[column.index].clone()));
                let equal = edit.columns().map(|column| format!("{} = ?", quote(&column.name)));
                format!("{text} IF {}", equal.collect::<Vec<_>>().join(" AND "))
            };
            let answer = self.send(text, values, Repetition::Never).await;
            let answer = Answer::read(answer.map_err(|error| self.unconfirmed(&error))?);
            if answer.is_ok_and(|answer| answer.applied() == Ok(true)) {
                return Ok(Some(REWRITTEN.to_owned()));
            }
            if !pace.wait().await {
                return Err(self.unconfirmed(&"other clients keep changing the row"));
            }
        }
    }

    pub(super) async fn delete_lww(&self) -> Result<(), TableError> {
        let table = &self.row.statements.quoted_table;
        let key = relations(&self.row.statements.shape.key);
        let seen_us = self.write_time_us().await?.unwrap_or(0);
        let text = format!("DELETE FROM {table} USING TIMESTAMP ? WHERE {key}");
        let values = [Some(timestamp_after(seen_us))].into_iter().chain(self.row.key_values());
        let values = values.collect();
        self.send(text, values, Repetition::Unchanged).await?;
        // A newer value is another client's concurrent write, and stays.
        let left_us = self.write_time_us().await.map_err(|error| self.unconfirmed(&error))?;
        if left_us.is_some_and(|left_us| left_us <= seen_us) {
            let text = format!("DELETE FROM {table} WHERE {key} IF EXISTS");
            let values = self.row.key_values().collect();
            let deleted = self.send(text, values, Repetition::Never).await;
            deleted.map_err(|error| self.unconfirmed(&error))?;
        }
        Ok(())
    }

    /// Reads the latest timestamp in any column. Returns 0 without values, `None` without a row.
    async fn write_time_us(&self) -> Result<Option<i64>, TableError> {
        let Statements { shape, quoted_table, .. } = self.row.statements.as_ref();
        let mut selectors = vec![quote(shape.key[0].name())];
        selectors
            .extend(shape.other_columns().map(|it| format!("max_writetime({})", quote(&it.0))));
        let key = relations(&shape.key);
        let text = format!("SELECT {} FROM {quoted_table} WHERE {key}", selectors.join(", "));
        let values = self.row.key_values().collect();
        let answer = self.row.ask(&self.row.statements.cached(text), values, true).await;
        let answer = answer.and_then(Answer::read).map_err(|error| self.row.read_failed(error))?;
        let Some(row) = answer.rows.first() else { return Ok(None) };
        let times = row.cells().iter().skip(1).flatten().filter_map(|time| time.first_chunk::<8>());
        Ok(Some(times.copied().map(i64::from_be_bytes).fold(0, i64::max)))
    }

    fn unconfirmed(&self, why: &impl ToString) -> TableError {
        TableError::Unconfirmed { table: self.row.statements.table.clone(), why: why.to_string() }
    }
}
