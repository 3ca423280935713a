//! COPY errors.

use std::io;
use std::path::{Path, PathBuf};

use driver::{BindError, ExecuteError};

use super::header::HeaderError;
use super::record::RecordError;
use super::repeats::CHOICES;
use crate::common::print::count_of_rows;
use crate::common::table::TableError;
use crate::common::text::InvalidText;

/// Why a COPY failed. Work done before the failure is not rolled back.
#[derive(Debug, thiserror::Error)]
#[expect(private_interfaces, reason = "only its text leaves this module")]
pub(crate) enum CopyError {
    #[error("no keyspace selected: run USE, or write keyspace.table")]
    NoKeyspace,
    #[error(transparent)]
    Table(#[from] TableError),
    #[error("{table} has no column {column}")]
    NoColumn { column: String, table: String },
    #[error("column {column} is named twice")]
    Twice { column: String },
    #[error("the file must have column {column}, which belongs to the primary key")]
    NoKey { column: String },
    #[error("{view} is a materialized view: COPY FROM, SIBLINGS and VERSIONS need its base table")]
    View { view: String },
    /// SIBLINGS was requested for a table of another conflict mode.
    #[error("{table} is a {mode} table: it has no siblings")]
    NoSiblings { table: String, mode: &'static str },
    #[error(
        "an interrupted import into {table} cannot be resumed, because some rows may count twice: \
         TRUNCATE the table and start over WITH RESUME = false, or delete the file's rows and \
         also set ADD = true"
    )]
    CountersResumed { table: String },
    #[error(
        "{table} has counters and is not empty, so rows could count twice: TRUNCATE it first, or \
         add the file's values to its counters WITH ADD = true"
    )]
    CountersExist { table: String },
    #[error("ADD does not apply to {table}, which has no counters")]
    NoCounters { table: String },
    /// A line differs from an earlier one of its key, which was not held back for it.
    #[error("line {line} has the key of the row before it, but other values: {CHOICES}")]
    Repeated { line: u64 },
    #[error("{table} has counters, so its rows cannot have a TTL")]
    CountersExpire { table: String },
    #[error("REPLACE does not apply to {table}: COPY adds to its counters, so truncate it first")]
    CountersReplaced { table: String },
    #[error("SIBLINGS = true needs a file with a column context()")]
    NoContexts,
    #[error("{file}, line {line}: {why}")]
    Header { file: String, line: u64, why: HeaderError },
    #[error("the file was not imported: list its columns after the table's name, in its order")]
    OrderDeclined,
    #[error(
        "{file}: {error}{}",
        if *has_mark { "" } else { ", or name its encoding, as in WITH ENCODING = 'cp1252'" }
    )]
    Encoding { file: String, error: InvalidText, has_mark: bool },
    #[error("{file} does not end with the ] of its JSON array: it may be truncated")]
    OpenArray { file: String },
    #[error("{file} is {format}")]
    Binary { file: String, format: &'static str },
    /// Several dialects fit the file, and they read it differently.
    #[error("{file}: the backslashes in line {line} are ambiguous: use WITH {advice}")]
    Dialect { file: String, line: u64, advice: String },
    #[error(
        "{file}: the \\N in line {line} is ambiguous: use WITH DIALECT = 'postgresql' or 'mysql' \
         for their text formats, NULL = '\\N' if it is null in CSV, or DIALECT = 'rfc4180' if it \
         is text"
    )]
    NullMarker { file: String, line: u64 },
    /// A later record of a pipe showed that earlier ones were read in the wrong dialect.
    #[error(
        "{file}: the backslashes from line {line} on were read in the wrong dialect: delete the \
         imported rows, and import them again WITH {advice}"
    )]
    Misread { file: String, line: u64, advice: String },
    /// A value has two readings, and the other values of its column do not decide.
    #[error("{file}: {why}")]
    Spelling { file: String, why: String },
    #[error("SPELLING: the file has no column {column} of a type that '{word}' applies to")]
    NoSpelling { column: String, word: &'static str },
    #[error(
        "ENCODING would change the blobs of {column}: export them as HEX({column}), and add \
         SPELLING = '{column}: hex'"
    )]
    DecodedBlob { column: String },
    #[error("{pattern}: no file matches{why}")]
    NoMatch { pattern: String, why: String },
    #[error("more than {max} files match: import them in parts")]
    TooManyFiles { max: usize },
    #[error("{} failed: see {file}.N for the rows of the Nth file", count_of_rows(*failed))]
    SomeOfListFailed { failed: u64, file: String },
    #[error(
        "cannot COPY FROM STDIN while the shell reads its statements from it: pass them with -e \
         or -f"
    )]
    InputTaken,
    /// A record exceeds the size limit.
    #[error(
        "{file}: the record that begins in line {line} is longer than {max} bytes; check for an \
         unclosed quote"
    )]
    TooLong { file: String, line: u64, max: usize },
    #[error("a row of the table cannot be read: {0}")]
    Row(#[from] RecordError),
    /// The number of failed rows exceeded its limit.
    #[error(
        "stopped after {} that {what}: see {file}\nfirst failure: {first}",
        count_of_rows(*failed)
    )]
    TooManyErrors { failed: u64, what: &'static str, file: String, first: String },
    #[error(
        "{} failed: see {file} for the reason of each; COPY {table} FROM '{file}' WITH HEADER = \
         true{options} retries them{}",
        count_of_rows(*failed),
        first.as_ref().map_or_else(String::new, |reason| format!("\nfirst failure: {reason}"))
    )]
    SomeFailed {
        failed: u64,
        file: String,
        options: String,
        table: String,
        /// The reason for the first failure in this run, if any.
        first: Option<String>,
    },
    #[error(
        "an earlier COPY of this file was interrupted: use WITH RESUME = true to continue it, or \
         RESUME = false to start over (state in {state})"
    )]
    Begun { state: String },
    #[error(
        "an earlier COPY of this file was interrupted, and cannot continue in a read-only \
         directory: use WITH RESUME = false to start over (state in {state})"
    )]
    BegunReadOnly { state: String },
    #[error(
        "stopped at a row that failed: {reason}\ncannot create the error file {file}: {error}; \
         name another one WITH ERRFILE"
    )]
    NoErrorFile { reason: String, file: String, error: io::Error },
    #[error("{state} does not match this COPY: {why}")]
    State { state: String, why: String },
    #[error("{}: {error}", path.display())]
    File { path: PathBuf, error: io::Error },
    #[error("cannot use a temporary file in {}: {error}; set TMPDIR", directory.display())]
    Temporary { directory: PathBuf, error: io::Error },
    #[error(transparent)]
    Output(io::Error),
    #[error(transparent)]
    Execute(#[from] ExecuteError),
    /// Values could not be bound to a statement.
    #[error(transparent)]
    Bind(#[from] BindError),
}

/// Returns a function that adds the file name to an I/O error.
pub(super) fn of_file(path: &Path) -> impl Fn(io::Error) -> CopyError {
    move |error| CopyError::File { path: path.to_owned(), error }
}
