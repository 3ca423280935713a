//! Sends a write of one row of a siblings table with its context, and keeps the new context.

use driver::{Answer, ExecuteError, ServerErrorKind};
use types::ROW_EXISTS;

use super::first_read::FirstReads;
use super::statement::{Done, is_invalid, note_context};
use super::{Shell, ShellError};
use crate::causal::{RewrittenWrite, RowName, Seen, SiblingsTable};
use crate::common::print::Printer;

impl Shell {
    /// Sends a single-row write with its stored context, and reports the row's resulting siblings.
    pub(super) async fn write(
        &mut self,
        writing: &RewrittenWrite,
        table: &SiblingsTable,
    ) -> Result<Done, ShellError> {
        let mut reads = FirstReads::new(writing.level);
        let mut used = self.context_for(writing, table, &mut reads).await?;
        reads.permit_write()?;
        let mut sent = self.send_write(writing, used.as_ref()).await;
        // Another client's TRUNCATE voids the static context, which even a new row carries.
        if let Some(static_row) = &writing.static_row
            && sent.as_ref().is_err_and(is_of_context)
        {
            self.contexts.forget(static_row);
            reads = FirstReads::new(writing.level);
            used = self.context_for(writing, table, &mut reads).await?;
            reads.permit_write()?;
            sent = self.send_write(writing, used.as_ref()).await;
        }
        let answer = match sent {
            Ok(answer) => answer,
            Err(error) => {
                self.refused(&error, writing.rows());
                return Err(reads.explain(error));
            }
        };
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
        // RETURNING shows only the newest version of the static columns.
        if let Some(name) = &writing.static_row
            && answer.is_rows
            && let Ok(Some((_, read))) = self.read_row(name, table, &mut reads).await
            && let count @ 2.. = writing.observe_static(&answer, &read, &mut self.contexts)
        {
            self.output.screen.say(&format!(
                "the static columns now have {count} siblings: SELECT DISTINCT them, then write \
                 them to resolve them"
            ))?;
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
        writing.rows().for_each(|row| self.contexts.forget(row));
        Ok(answer)
    }

    /// Handles a rejected write of these rows. Their contexts are kept, so that a corrected write
    /// still replaces the versions that were seen. They are discarded only if a context caused the
    /// error.
    pub(super) fn refused<'a>(
        &mut self,
        error: &ExecuteError,
        rows: impl Iterator<Item = &'a RowName>,
    ) {
        if is_of_context(error) {
            rows.for_each(|row| self.contexts.forget(row));
        } else if is_of_existing_row(error) {
            // Another client has created a row, so the next attempt must read it.
            rows.for_each(|row| self.contexts.doubt(row.table.clone()));
        }
        if is_invalid(error) {
            self.catalog.clear();
        }
    }
}

/// Whether the server refused to update a live row without a context.
pub(super) fn is_of_existing_row(error: &ExecuteError) -> bool {
    matches!(error, ExecuteError::Server(error) if error.message.starts_with(ROW_EXISTS))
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
