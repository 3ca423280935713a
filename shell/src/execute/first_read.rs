//! Finds the contexts for a write. If it updates a row that the user has not seen, that row is read
//! first.
//!
//! Invariant: a write replaces siblings that differ only after the user has seen them, or if it
//! deletes their values. A script prints nothing that is read here, and keeps no context of it.

use std::collections::{BTreeMap, BTreeSet};

use driver::{Answer, ExecuteError, Request, Row, ServerErrorKind};
use sql::Name;
use types::Consistency;

use super::statement::report_metadata;
use super::write::is_of_existing_row;
use super::{Shell, ShellError};
use crate::causal::{Found, Recall, RewrittenSelect, RewrittenWrite, RowName, Seen, SiblingsTable};
use crate::common::print::{Printer, harmless_lines};
use crate::common::screen::note;

/// What the reads before one statement have found.
pub(super) struct FirstReads {
    /// The consistency level, if it is not that of the session.
    level: Option<Consistency>,
    /// The state of each row that was read. A batch may write a row many times.
    found: BTreeMap<RowName, Option<Seen>>,
    /// The error about siblings that keep the statement from being sent.
    refusal: Option<ShellError>,
    /// Why a read failed. No further row is read, and the server decides about their writes.
    failure: Option<String>,
    /// The rows that earlier statements of the batch delete.
    removed: BTreeSet<RowName>,
}

impl FirstReads {
    pub(super) fn new(level: Option<Consistency>) -> Self {
        Self {
            level,
            found: BTreeMap::new(),
            refusal: None,
            failure: None,
            removed: BTreeSet::new(),
        }
    }

    pub(super) fn permit_write(&mut self) -> Result<(), ShellError> {
        self.refusal.take().map_or(Ok(()), Err)
    }

    /// Returns the error of the write, with the reason why it had no context.
    pub(super) fn explain(&self, error: ExecuteError) -> ShellError {
        match self.failure.clone().filter(|_| is_of_existing_row(&error)) {
            Some(why) => ShellError::Unread { refusal: error.to_string(), why },
            None => error.into(),
        }
    }
}

impl Shell {
    /// Returns the context to send with a write, if any.
    pub(super) async fn context_for(
        &mut self,
        writing: &RewrittenWrite,
        table: &SiblingsTable,
        reads: &mut FirstReads,
    ) -> Result<Option<Seen>, ShellError> {
        if !writing.takes_context {
            return Ok(None);
        }
        // A DELETE with an outdated context would leave the row.
        let is_doubtful = matches!(self.contexts.recall(&writing.row), Recall::Doubtful(_));
        let mut seen = if writing.is_update(table) || (writing.is_removal && is_doubtful) {
            self.current(&writing.row, writing, table, reads).await?
        } else {
            self.recalled(&writing.row)
        };
        reads.removed.extend(writing.is_removal.then(|| writing.row.clone()));
        let Some(static_row) = &writing.static_row else { return Ok(seen) };
        let Some(statics) = self.current(static_row, writing, table, reads).await? else {
            return Ok(seen);
        };
        // The server accepts the static context only beside one of the row. A row that does not
        // exist has a context too, which replaces no version that the user has not seen.
        if seen.is_none()
            && let Some((reading, answer)) = self.read_row(&writing.row, table, reads).await?
        {
            let is_removed = reads.removed.contains(&writing.row);
            seen = reading.found(&answer).seen.filter(|found| found.versions == 0 || is_removed);
        }
        Ok(seen.map(|seen| seen.paired(&statics)))
    }

    /// Reads the versions of a row. A refusal is noted in `reads`, and is not an error.
    pub(super) async fn read_row(
        &mut self,
        row: &RowName,
        table: &SiblingsTable,
        reads: &mut FirstReads,
    ) -> Result<Option<(RewrittenSelect, Answer)>, ShellError> {
        let Some(reading) = RewrittenSelect::of_row(row, table) else { return Ok(None) };
        while reads.failure.is_none() {
            let level = reads.level.unwrap_or_else(|| self.session.consistency());
            let level = if level == Consistency::Any { Consistency::One } else { level };
            let request = Request::from(reading.text.as_str()).idempotent().at(level);
            match self.session.execute(request).await {
                Ok(answer) => {
                    report_metadata(&answer, &mut self.home);
                    return Ok(Some((reading, answer)));
                }
                // A sloppy quorum may take the write. What one replica lacks stays as a sibling.
                Err(ExecuteError::Server(error))
                    if level != Consistency::One && error.kind != ServerErrorKind::Unauthorized =>
                {
                    reads.level = Some(Consistency::One);
                }
                Err(ExecuteError::Server(error)) => reads.failure = Some(error.message),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(None)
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

    /// Returns the context of a row that `writing` builds on. Unless it is known, reads the row.
    async fn current(
        &mut self,
        row: &RowName,
        writing: &RewrittenWrite,
        table: &SiblingsTable,
        reads: &mut FirstReads,
    ) -> Result<Option<Seen>, ShellError> {
        if let Some(seen) = reads.found.get(row) {
            return Ok(seen.clone());
        }
        let newest = match self.contexts.recall(row) {
            Recall::Known(seen) if !seen.is_of_newest => return Ok(Some(seen)),
            Recall::Known(seen) => Some(seen),
            _ => None,
        };
        let Some((reading, answer)) = self.read_row(row, table, reads).await? else {
            return Ok(None);
        };
        let found = reading.found(&answer);
        // The user has seen the only version, or else another client's write must stay.
        if newest.is_some() && found.versions.len() == 1 {
            reads.found.insert(row.clone(), newest.clone());
            return Ok(newest);
        }
        // Deleted static columns go from all their versions, as a deleted row does.
        let is_refused = found.differs && !(row.is_static(table) && writing.clears_statics(table));
        let seen = found.seen.clone();
        if self.is_typed {
            self.show_found(row, found, &answer, reading.appended).await?;
            if is_refused {
                reads.refusal = Some(ShellError::UnseenSiblings);
            }
        } else if is_refused {
            let select = row.select(table).unwrap_or_default();
            return Err(ShellError::UnreadSiblings { select });
        }
        reads.found.insert(row.clone(), seen.clone());
        Ok(seen)
    }

    /// Prints a row that was read first, which then counts as seen.
    async fn show_found(
        &mut self,
        row: &RowName,
        found: Found,
        answer: &Answer,
        appended: usize,
    ) -> Result<(), ShellError> {
        if found.differs {
            let page = self.cut(answer, found.versions, appended).await;
            self.output.data(&Printer::new(self.format, self.look()).page(&page))?;
        } else if let Some(newest) = found.versions.first() {
            self.output.screen.say(&old_row(&answer.rows[newest.place], appended))?;
        }
        match found.seen {
            Some(seen) => self.contexts.remember(row.clone(), seen),
            None => self.contexts.forget(row),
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
