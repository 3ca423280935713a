//! Sends writes to siblings tables with their contexts. CAUSAL AUTO first reads a missing context.

use std::collections::BTreeSet;

use driver::{Answer, ExecuteError, Request, Row, ServerErrorKind};
use sql::Name;
use types::Consistency;

use super::statement::{Done, is_invalid, note_context, report_metadata};
use super::{Shell, ShellError};
use crate::causal::{
    Contexts, Recall, RewrittenSelect, RewrittenWrite, RowName, Seen, SiblingsTable,
};
use crate::command::CausalMode;
use crate::common::print::{Printer, harmless_lines};
use crate::common::screen::{note, warn};

/// What the reads before one statement have found.
pub(super) struct FirstReads {
    /// The consistency level that the statement names.
    level: Option<Consistency>,
    has_siblings: bool,
    /// Why a read failed. No further row is read, but a sloppy quorum may take the write.
    failure: Option<String>,
    /// The rows that earlier statements of the batch delete.
    removed: BTreeSet<RowName>,
}

impl FirstReads {
    pub(super) fn new(level: Option<Consistency>) -> Self {
        Self { level, has_siblings: false, failure: None, removed: BTreeSet::new() }
    }

    pub(super) fn permit_write(&self) -> Result<(), ShellError> {
        if self.has_siblings { Err(ShellError::UnseenSiblings) } else { Ok(()) }
    }

    pub(super) fn warn_after_write(&self) {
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
        let mut reads = FirstReads::new(writing.level);
        let mut used = self.context_for(writing, table, &mut reads).await?;
        reads.permit_write()?;
        let mut sent = self.send_write(writing, used.as_ref()).await;
        // The static columns must not keep the row from being written. A sibling is reported below.
        if used.as_ref().is_some_and(Seen::is_paired) && sent.as_ref().is_err_and(is_invalid) {
            used = self.recalled(&writing.row);
            sent = self.send_write(writing, used.as_ref()).await;
        }
        let answer = match sent {
            Ok(answer) => answer,
            Err(error) => {
                self.refused(&error, writing.rows());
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
        }
        if is_invalid(error) {
            self.catalog.clear();
        }
    }

    /// Returns the context to send with a write, if any. CAUSAL AUTO first reads what it updates.
    pub(super) async fn context_for(
        &mut self,
        writing: &RewrittenWrite,
        table: &SiblingsTable,
        reads: &mut FirstReads,
    ) -> Result<Option<Seen>, ShellError> {
        if !writing.takes_context {
            return Ok(None);
        }
        if self.causal() == CausalMode::Auto {
            // A DELETE with an outdated context would leave the row.
            let is_doubtful = matches!(self.contexts.recall(&writing.row), Recall::Doubtful(_));
            let reads_row = writing.is_update(table) || (writing.is_removal && is_doubtful);
            for row in writing.rows().skip(usize::from(!reads_row)) {
                self.read_first(row, table, reads).await?;
            }
        }
        reads.removed.extend(writing.is_removal.then(|| writing.row.clone()));
        let mut seen = self.recalled(&writing.row);
        let statics = writing.static_row.as_ref().and_then(|row| self.recalled(row));
        let Some(statics) = statics else { return Ok(seen) };
        // The server accepts the static context only beside one of the row. A row that does not
        // exist has a context too, which replaces no version that the user has not seen.
        if seen.is_none()
            && let Some((reading, answer)) = self.read_row(&writing.row, table, reads).await?
        {
            let mut unshown = Contexts::new(2);
            let versions = reading.observe_row(&answer, &writing.row, &mut unshown);
            if let Recall::Known(found) = unshown.recall(&writing.row)
                && (versions.is_empty() || reads.removed.contains(&writing.row))
            {
                seen = Some(found);
            }
        }
        Ok(seen.map(|seen| seen.paired(&statics)))
    }

    /// Returns the stored context of a row, if any.
    fn recalled(&mut self, row: &RowName) -> Option<Seen> {
        match self.contexts.recall(row) {
            Recall::Known(seen) | Recall::Doubtful(seen) => Some(seen),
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

    /// Reads the versions of a row. A refusal is noted in `reads`, and is not an error.
    async fn read_row(
        &mut self,
        row: &RowName,
        table: &SiblingsTable,
        reads: &mut FirstReads,
    ) -> Result<Option<(RewrittenSelect, Answer)>, ShellError> {
        let reading = RewrittenSelect::of_row(row, table).filter(|_| reads.failure.is_none());
        let Some(reading) = reading else { return Ok(None) };
        let level = reads.level.unwrap_or_else(|| self.session.consistency());
        let level = if level == Consistency::Any { Consistency::One } else { level };
        let request = Request::from(reading.text.as_str()).idempotent().at(level);
        let answer = match self.session.execute(request).await {
            Ok(answer) => answer,
            Err(ExecuteError::Server(error)) => {
                reads.failure = Some(error.message);
                return Ok(None);
            }
            Err(error) => return Err(error.into()),
        };
        report_metadata(&answer, &mut self.home);
        Ok(Some((reading, answer)))
    }

    /// Reads and shows a row, unless its context is known.
    async fn read_first(
        &mut self,
        row: &RowName,
        table: &SiblingsTable,
        reads: &mut FirstReads,
    ) -> Result<(), ShellError> {
        if matches!(self.contexts.recall(row), Recall::Known(_)) {
            return Ok(());
        }
        let Some((reading, answer)) = self.read_row(row, table, reads).await? else {
            return Ok(());
        };
        let versions = reading.observe_row(&answer, row, &mut self.contexts);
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
