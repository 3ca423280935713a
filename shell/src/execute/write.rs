//! Sends writes to siblings tables with their contexts. CAUSAL AUTO first reads a missing context.

use std::slice;

use driver::{Answer, ExecuteError, Request, Row, ServerErrorKind};
use sql::{Batch, Name, Statement};
use types::Consistency;

use super::statement::{Done, is_invalid, note_context, report_metadata};
use super::{Shell, ShellError};
use crate::catalog::static_columns;
use crate::causal::{
    Recall, RewrittenWrite, RowName, Seen, SiblingsTable, add_context, by_row, level_of,
    table_in_batch,
};
use crate::command::CausalMode;
use crate::common::print::{Printer, harmless_lines};
use crate::common::screen::{note, warn};

/// What the reads before one statement have found.
#[derive(Default)]
struct FirstReads {
    /// The consistency level that the statement names.
    level: Option<Consistency>,
    has_siblings: bool,
    /// Why a read failed. No further row is read, but a sloppy quorum may take the write.
    failure: Option<String>,
}

impl FirstReads {
    fn permit_write(&self) -> Result<(), ShellError> {
        if self.has_siblings { Err(ShellError::UnseenSiblings) } else { Ok(()) }
    }

    fn warn_after_write(&self) {
        if let Some(why) = &self.failure {
            warn(&format!(
                "the write may have left a sibling, because the row could not be read first: {why}"
            ));
        }
    }
}

impl Shell {
    /// Sends a single-row write with its stored context, and reports the row's resulting siblings.
    pub(super) async fn write(
        &mut self,
        writing: &RewrittenWrite,
        table: &SiblingsTable,
    ) -> Result<Done, ShellError> {
        let mut reads = FirstReads { level: writing.level, ..FirstReads::default() };
        self.read_first(writing, table, &mut reads).await?;
        reads.permit_write()?;
        let used = self.recalled(writing);
        let answer = match self.send_write(writing, used.as_ref()).await {
            Ok(answer) => answer,
            Err(error) => {
                self.refused(&error, slice::from_ref(&writing.row));
                return Err(error.into());
            }
        };
        reads.warn_after_write();
        let mut done = Done::default();
        done.take(&answer, &mut self.home);
        if writing.is_shown {
            let mut printer = Printer::new(self.format, self.look());
            let shown = RewrittenWrite::shown(&answer);
            let page = self.cut(&answer, shown, RewrittenWrite::APPENDED).await;
            note_context(&page, &mut self.shown_context);
            self.output.data(&printer.page(&page))?;
            done = done.with(&printer);
        }
        let written = writing.observe(&answer, used.as_ref(), &mut self.contexts).to_string();
        if !written.is_empty() {
            self.output.screen.say(&written)?;
        }
        Ok(done)
    }

    /// Sends a rewritten write. If the role lacks SELECT, sends it without the shell's RETURNING.
    async fn send_write(
        &mut self,
        writing: &RewrittenWrite,
        used: Option<&Seen>,
    ) -> Result<Answer, ExecuteError> {
        let table = &writing.row.table;
        let context = used.map(|seen| &seen.context);
        // A context shows that the role could read the table, so SELECT may have been granted.
        if writing.is_shown || used.is_some() || !self.catalog.write_only.contains(table) {
            match self.session.execute(self.with_settings(writing.text(context).into())).await {
                Err(ExecuteError::Server(error))
                    if error.kind == ServerErrorKind::Unauthorized && !writing.is_shown => {}
                Ok(answer) => {
                    self.catalog.write_only.remove(table);
                    return Ok(answer);
                }
                Err(error) => return Err(error),
            }
        }
        let plain = writing.without_returning().text(context);
        let answer = self.session.execute(self.with_settings(plain.into())).await?;
        self.catalog.write_only.insert(table.clone());
        self.contexts.forget(&writing.row);
        Ok(answer)
    }

    /// Sends a batch, adding the stored context of each row. Without any, it sends `typed`.
    ///
    /// A batch does not return the rows' new state, so their contexts are discarded unless the
    /// batch was rejected.
    pub(super) async fn batch(
        &mut self,
        mut batch: Batch,
        typed: &str,
    ) -> Result<Done, ShellError> {
        let mut reads = FirstReads { level: level_of(&batch.using), ..FirstReads::default() };
        let mut rows = Vec::new();
        let mut has_contexts = false;
        for statement in std::mem::take(&mut batch.statements) {
            let table = table_in_batch(&statement);
            let Some(table) = self.catalog.siblings_table(&self.session, table).await? else {
                batch.statements.push(statement);
                continue;
            };
            let split = by_row(&statement, &table, &static_columns(&self.session, &table.name));
            for mut statement in split.unwrap_or_else(|| vec![statement]) {
                if let Some(writing) = RewrittenWrite::in_batch(&statement, &table) {
                    self.read_first(&writing, &table, &mut reads).await?;
                    if let Some(seen) = self.recalled(&writing) {
                        add_context(&mut statement, &seen.context);
                        has_contexts = true;
                    }
                    rows.push(writing.row);
                }
                batch.statements.push(statement);
            }
        }
        reads.permit_write()?;
        let text = if has_contexts { Statement::Batch(batch).to_string() } else { typed.into() };
        let sent = self.send(text.into()).await.inspect(|_| reads.warn_after_write());
        match &sent {
            Err(ShellError::Execute(error)) if !error.may_have_applied() => {
                self.refused(error, &rows);
            }
            _ => self.contexts.forget_all(&rows),
        }
        sent
    }

    /// Handles a rejected write of these rows. Their contexts are kept, so that a corrected write
    /// still replaces the versions that were seen. They are discarded only if a context caused the
    /// error.
    fn refused(&mut self, error: &ExecuteError, rows: &[RowName]) {
        if is_of_context(error) {
            self.contexts.forget_all(rows);
        }
        if is_invalid(error) {
            self.catalog.clear();
        }
    }

    /// Returns the stored context to send with a write, if any.
    fn recalled(&mut self, writing: &RewrittenWrite) -> Option<Seen> {
        if !writing.takes_context {
            return None;
        }
        match self.contexts.recall(&writing.row) {
            Recall::Known(seen) => Some(seen),
            Recall::Unknown => None,
            Recall::Forgotten => {
                note(&format!(
                    "the context of this row was evicted, because the shell keeps only {} \
                     contexts: the write is sent without it",
                    self.contexts.max()
                ));
                None
            }
        }
    }

    /// With CAUSAL AUTO, reads and shows the row of an update, unless its context is known.
    async fn read_first(
        &mut self,
        writing: &RewrittenWrite,
        table: &SiblingsTable,
        reads: &mut FirstReads,
    ) -> Result<(), ShellError> {
        if self.causal() != CausalMode::Auto
            || reads.failure.is_some()
            || matches!(self.contexts.recall(&writing.row), Recall::Known(_))
        {
            return Ok(());
        }
        let statics = static_columns(&self.session, &table.name);
        let Some(reading) = writing.select(table, &statics) else { return Ok(()) };
        let level = reads.level.unwrap_or_else(|| self.session.consistency());
        let level = if level == Consistency::Any { Consistency::One } else { level };
        let request = Request::from(reading.text.as_str()).idempotent().at(level);
        let answer = match self.session.execute(request).await {
            Ok(answer) => answer,
            Err(ExecuteError::Server(error)) => {
                reads.failure = Some(error.message);
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        report_metadata(&answer, &mut self.home);
        let versions = reading.observe_row(&answer, &writing.row, &mut self.contexts);
        if let [only] = &versions[..] {
            self.output.screen.say(&old_row(&answer.rows[only.place], reading.appended))?;
        } else if !versions.is_empty() {
            reads.has_siblings = true;
            let page = self.cut(&answer, versions, reading.appended).await;
            self.output.data(&Printer::new(self.format, self.look()).page(&page))?;
        }
        Ok(())
    }
}

/// Describes a version, without the columns that the shell has appended.
fn old_row(row: &Row, appended: usize) -> String {
    let columns = row.columns().iter().take(row.columns().len().saturating_sub(appended));
    let values = columns.enumerate().map(|(place, column)| {
        let value = row.value(place).ok().flatten();
        let value = value.map_or_else(|| "null".to_owned(), |value| value.to_string());
        format!("{} = {value}", Name::from(column.name.as_str()))
    });
    format!("old row: {}", harmless_lines(&values.collect::<Vec<_>>().join(", ")))
}

/// Whether the server rejected a context because it has expired or its table no longer exists.
fn is_of_context(error: &ExecuteError) -> bool {
    let ExecuteError::Server(error) = error else { return false };
    ["expired context", "context not accepted"].iter().any(|it| error.message.starts_with(it))
}

#[cfg(test)]
mod tests {
    use super::*;
    use driver::ServerError;

    #[test]
    fn only_a_refused_context_is_forgotten() {
        let is_forgotten = |message: &str| {
            let kind = ServerErrorKind::Invalid;
            let message = message.to_owned();
            is_of_context(&Box::new(ServerError { node: None, kind, message }).into())
        };
        assert!(is_forgotten("expired context: read the row again"));
        assert!(is_forgotten("context not accepted: malformed, forged or foreign"));
        assert!(!is_forgotten(
            "the versions that the context covers differ in v: set these columns"
        ));
        assert!(!is_forgotten("row has 100 siblings: read context(), then write USING CONTEXT"));
    }
}
