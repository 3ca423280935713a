//! Bulk statements: the shell pages through the rows that a query finds, and writes them by key.
//!
//! ```text
//! DELETE, UPDATE … ALLOW FILTERING   query -> filtered: one conditional write per row
//! INSERT … SELECT                    query -> insert: the writer of COPY FROM
//! UNDO                               undo file of `filtered` -> undo: a read and a write per row
//! ```
//!
//! Invariants: only a bounded number of pages is in memory, and each statement is safe to repeat.
//! A statement that stops early or skips a row fails, and prints how many rows it has changed.

mod assignable;
mod effect;
mod expiries;
mod filtered;
mod insert;
mod key_set;
mod query;
mod query_feed;
mod row_write;
mod saved_row;
mod statements;
mod tally;
mod undo;
mod undo_file;
mod undo_write;

use std::fmt::Display;
use std::io;

use bytes::Bytes;
use driver::{ExecuteError, Session};
use sql::{Bulk, Function, Qualified, Tone};

use super::options::ATTEMPTS;
use super::{CopyError, prompt};
use crate::common::print::count_of_rows;
use crate::common::retry::Retries;
use crate::common::table::Table;
use query::{Match, Query};

pub(crate) use undo_file::{UndoFile, UndoLog, remove_old_undo_files};

const RETRIES: Retries = Retries::new(ATTEMPTS);

/// Executes bulk statements.
#[derive(Clone, Copy)]
pub(crate) struct BulkRunner<'a> {
    pub(crate) session: &'a Session,
    /// Whether to count the rows and ask before the first write.
    pub(crate) asks: bool,
    /// Gets the primary key of each row that a DELETE or UPDATE has changed.
    pub(crate) on_change: &'a dyn Fn(Vec<Bytes>),
}

/// Why a bulk statement failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BulkError {
    /// The statement is invalid, and has changed nothing.
    #[error("{0}")]
    Refused(String),
    #[error("nothing was changed")]
    Declined,
    /// The count at a prompt was 0. `run` reports this as a success.
    #[error("0 rows match, so nothing was changed")]
    NoRows,
    #[error("{summary}, but other rows matched too; the statement is safe to repeat")]
    Incomplete { summary: String },
    #[error(
        "{summary}, but the static columns keep their values: delete them by their partition key"
    )]
    StaticsKept { summary: String },
    #[error(
        "could not copy {}: see {file} for the reason of each\nfirst failure: {first}",
        count_of_rows(*failed)
    )]
    NotCopied { failed: u64, file: String, first: String },
    #[error(
        "stopped, because the old rows cannot be saved in {file}: {error}; free some space, or \
         run the statement without an undo, with `starling shell --execute`"
    )]
    NotSaved { file: String, error: io::Error },
    #[error(
        "{summary}; the old values of the others are in the lines with \"pending\":1 of {file}"
    )]
    NotRestored { summary: String, file: String },
    /// An undo file is damaged, or cannot be read or written.
    #[error("{0}")]
    UndoFile(String),
    #[error("cannot write the row {key}: {error}")]
    Write { key: String, error: ExecuteError },
    #[error(transparent)]
    Execute(#[from] ExecuteError),
    #[error(transparent)]
    Copy(#[from] CopyError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl BulkRunner<'_> {
    /// Executes a statement and returns its summary. A DELETE or UPDATE saves its rows in `log`.
    pub(crate) async fn run(
        self,
        bulk: Bulk,
        log: Option<&UndoLog<'_>>,
    ) -> Result<String, BulkError> {
        let table = self.table(bulk.table()).await?;
        let outcome = match bulk {
            Bulk::Delete(delete) => filtered::delete(self, &table, delete, log).await,
            Bulk::Update { update, copies } => {
                filtered::update(self, &table, update, copies, log).await
            }
            Bulk::Insert { replaces, table: name, columns, select } => {
                insert::insert(self, &table, name, &columns, *select, replaces).await
            }
        };
        match outcome {
            Err(empty @ BulkError::NoRows) => Ok(empty.to_string()),
            outcome => outcome,
        }
    }

    /// Undoes the statement of a file, and returns the summary.
    pub(crate) async fn undo(self, file: &UndoFile) -> Result<String, BulkError> {
        undo::undo(self, file).await
    }

    /// Describes a table, and refuses one that bulk statements cannot use.
    async fn table(self, name: &Qualified) -> Result<Table, BulkError> {
        let table = super::describe(self.session, name, RETRIES).await?;
        let shown = table.shown();
        if table.is_view {
            return refuse(format!("{shown} is a materialized view: name its base table"));
        }
        if !table.counters.is_empty() {
            return refuse(format!("{shown} has counters, which bulk statements do not support"));
        }
        Ok(table)
    }

    /// At a prompt, counts the rows that pass a test, and asks a question such as `Delete 3 rows
    /// of t?`. Returns the count.
    async fn confirm(
        self,
        query: &Query<'_>,
        passes: fn(&Match) -> bool,
        question: impl Fn(&str) -> String,
    ) -> Result<Option<u64>, BulkError> {
        if !self.asks {
            return Ok(None);
        }
        let rows = query.count(passes).await?;
        if rows == 0 {
            return Err(BulkError::NoRows);
        }
        let is_confirmed = prompt::ask(&question(&count_of_rows(rows))).await?;
        if is_confirmed { Ok(Some(rows)) } else { Err(BulkError::Declined) }
    }
}

/// Whether an expression calls a function that has another result in the next run.
fn is_changing(expression: &impl Display) -> bool {
    let text = expression.to_string();
    let calls = sql::tones(&text).into_iter().filter(|(tone, _)| *tone == Tone::Function);
    calls.filter_map(|(_, name)| Function::find(name)).any(Function::is_changing)
}

fn refuse<T>(why: impl Into<String>) -> Result<T, BulkError> {
    Err(BulkError::Refused(why.into()))
}
