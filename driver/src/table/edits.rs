//! Reads and writes one row as a Rust type.
//!
//! This module has the one read and the one retried write. `change` computes an edit, `expiry` and
//! `renewal` decide when its values expire, and `whole` writes and deletes whole rows.
//! `draft` and `commit` write with conditions, for transactions and for `conditional_only`.

mod attempts;
mod change;
mod commit;
mod conditional;
mod conditional_only;
mod draft;
mod expiry;
mod layout;
mod lww;
mod renewal;
mod snapshot;
mod terms;
mod whole;
mod write;

use std::sync::Arc;

use scylla::response::query_result::QueryResult;
use scylla::serialize::row::SerializeRow;
use types::Consistency;

use self::attempts::{Attempts, Repetition};
pub(super) use self::commit::{IdRow, Verdict};
pub(super) use self::draft::Draft;
pub(super) use self::layout::Layout;
use self::layout::StoredRow;
use self::write::Write;
use super::cells::Cells;
use super::place::RowAccess;
use super::statements::{Statement, relations};
use super::{RowRef, TableError, TypedRow};
use crate::values::Cell;
use crate::{ConflictMode, Context, ExecuteError, ServerErrorKind, Versions};

const READ_AT_ONE: &str = "too few replicas are reachable: the row was read at ONE, and may be old";
const NOT_READ: &str = "the row was unreachable and counts as empty, so nothing is removed";
const SLOPPY_HINT: &str = "; with sloppy(), the driver accepts an old or empty row instead";

/// One row, with the layout of one Rust type.
pub(super) struct RowEditor<'s> {
    row: RowAccess<'s>,
    layout: Arc<Layout>,
    /// Whether reads select the hidden values of a merge table, which only rules need.
    reads_hidden: bool,
}

impl<'s> RowEditor<'s> {
    pub(super) async fn open<T: TypedRow, K: SerializeRow>(
        row: &RowRef<'s, K>,
    ) -> Result<Self, TableError> {
        Self::new::<T>(RowAccess::typed::<T, K>(row).await?).await
    }

    pub(super) async fn new<T: TypedRow>(row: RowAccess<'s>) -> Result<Self, TableError> {
        let layout = Box::pin(Layout::of::<T>(row.session, &row.statements)).await?;
        if row.options.is_sloppy && layout.mode == ConflictMode::Lww {
            return Err(row.refused("sloppy() needs a merge table: an empty row would undo edits"));
        }
        let reads_hidden = row.rules.are_for::<T>();
        Ok(Self { row, layout, reads_hidden })
    }

    pub(super) async fn read<T: TypedRow>(mut self) -> Result<Versions<T>, TableError> {
        let stored = self.fetch(None, self.row.level, &[]).await?;
        self.versions(stored, false)
    }

    fn is_lww(&self) -> bool {
        self.layout.mode == ConflictMode::Lww
    }

    /// Adds the clause with which a write returns the row.
    fn returning(&self, write: Write) -> Write {
        let text = format!("{} RETURNING {}", write.text, self.layout.selectors(self.reads_hidden));
        Write { text, ..write }
    }

    /// Unlike a write, its preparation never has an unknown outcome.
    async fn prepare(&self, text: String) -> Result<Arc<Statement>, TableError> {
        let statement = self.row.statements.cached(text);
        let mut attempts = Attempts::new();
        while let Err(error) = statement.prepared(self.row.session).await {
            attempts.read_failed(error).await.map_err(|error| self.row.read_failed(error))?;
        }
        Ok(statement)
    }

    async fn send(&self, write: Write, repetition: Repetition) -> Result<QueryResult, TableError> {
        let Write { text, mut values } = write;
        let statement = self.prepare(text).await?;
        let mut attempts = Attempts::new();
        loop {
            if attempts.drops_context(repetition) {
                values.0[0] = Cell::Null;
            }
            let error = match self.row.ask(self.row.level, &statement, values.clone(), false).await
            {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let retried = attempts.write_failed(error, repetition).await;
            retried.map_err(|error| self.row.write_failed(error))?;
        }
    }

    /// Reads a state that includes what the session has seen, or else `since`. A sloppy read that
    /// finds none returns an empty row without a context. `extras` are further selectors.
    async fn fetch(
        &mut self,
        since: Option<&Context>,
        wanted_level: Option<Consistency>,
        extras: &[String],
    ) -> Result<StoredRow, TableError> {
        let is_sloppy = self.row.options.is_sloppy;
        let since = since.filter(|since| !since.is_nothing()).cloned();
        let after = self.row.seen.context().or(since);
        let mut selectors = vec![self.layout.selectors(self.reads_hidden)];
        selectors.extend(extras.iter().map(String::as_str));
        let statement = self.row.statements.cached(format!(
            "SELECT {} FROM {} WHERE {}{}",
            selectors.join(", "),
            self.row.statements.quoted_table,
            relations(&self.row.statements.shape.key),
            if after.is_some() { " USING CONTEXT ?" } else { "" }
        ));
        let context = after.as_ref().map(|after| Some(after.bytes()));
        let values: Cells = self.row.key_values().chain(context).collect();
        let is_outage = |kind: &ServerErrorKind| match kind {
            ServerErrorKind::Unavailable { .. } => true,
            // No reachable replica may have what the context covers.
            ServerErrorKind::ReadFailure { .. } | ServerErrorKind::ReadTimeout { .. } => {
                is_sloppy && after.is_some()
            }
            _ => false,
        };
        let mut level = wanted_level;
        let mut attempts = Attempts::new();
        loop {
            let mut error = match self.row.ask(level, &statement, values.clone().into(), true).await
            {
                Ok(answer) => {
                    let mut stored = self.parse(answer, false)?;
                    if level != wanted_level {
                        stored.is_incomplete = true;
                        stored.warnings.push(READ_AT_ONE.to_owned());
                    }
                    return Ok(stored);
                }
                Err(error) => error,
            };
            if error.is_passing()
                && let ExecuteError::Server(refusal) = &mut error
                && is_outage(&refusal.kind)
            {
                if is_sloppy && level != Some(Consistency::One) {
                    level = Some(Consistency::One);
                    continue;
                }
                if is_sloppy && self.row.seen.context().is_none() {
                    return Ok(StoredRow {
                        versions: vec![self.layout.empty_row(&self.row.key)],
                        warnings: vec![NOT_READ.to_owned()],
                        is_incomplete: true,
                        ..StoredRow::default()
                    });
                }
                if !is_sloppy && !self.is_lww() && level != Some(Consistency::Serial) {
                    refusal.message.push_str(SLOPPY_HINT);
                }
            }
            attempts.read_failed(error).await.map_err(|error| self.row.read_failed(error))?;
        }
    }

    fn parse(&mut self, answer: QueryResult, was_written: bool) -> Result<StoredRow, TableError> {
        let rows = self.layout.rows(answer, self.reads_hidden);
        let stored = rows.and_then(|mut rows| rows.pop().ok_or("the result has no rows".into()));
        let stored = stored.map_err(|why| self.row.unreadable::<()>(why, was_written))?;
        self.row.seen.saw(&stored.context);
        Ok(stored)
    }

    fn versions<T: TypedRow>(
        &self,
        stored: StoredRow,
        was_written: bool,
    ) -> Result<Versions<T>, TableError> {
        self.layout.versions(stored).map_err(|why| self.row.unreadable::<T>(why, was_written))
    }
}
