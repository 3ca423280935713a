//! `COPY`: streams a table into a file, or a file into a table.
//!
//! ```text
//! TO    token ranges, read concurrently -> records -> file       checkpoint: token, file length
//! FROM  input -> records -> units (one key) -> concurrent writes   checkpoint: file position
//! ```
//!
//! Invariants:
//!
//! - Only a bounded number of pages or rows is in memory.
//! - After any interruption, the same COPY `WITH RESUME = true` gives the same result as an
//!   uninterrupted one: no row is lost or duplicated. If a delayed write does create a duplicate,
//!   COPY reports it. An import into a table with counters cannot be resumed, and says so.
//! - An export of a siblings table has every version. Importing it into an empty table recreates
//!   the conflicts.
//!
//! [`bulk`] uses the same reader and writer for statements such as `INSERT … SELECT`.

mod binding;
mod bulk;
mod columns;
mod counters;
mod csv;
mod detect;
mod dialect;
mod dump;
mod encoding;
mod error;
mod escapes;
mod evidence;
mod expiry;
mod export;
mod failures;
mod feed;
mod files;
mod form;
#[cfg(test)]
mod forms;
mod frontier;
mod gather;
mod header;
mod import;
mod input;
mod jsonl;
mod late;
mod ledger;
mod locks;
mod lookup;
mod options;
mod prompt;
mod record;
mod records;
mod repeats;
mod scan;
mod spelling;
mod state;
mod statics;
mod target;
mod value;
mod writer;

use std::fmt::Write as _;

use driver::{ConflictMode, Session};
use sql::Qualified;

pub(crate) use bulk::{BulkError, BulkRunner, UndoFile, UndoLog, remove_old_undo_files};
pub(crate) use error::CopyError;
pub(crate) use form::{CopyCommand, FormError, is_copy};
pub(crate) use jsonl::json_value;

use form::Direction;
use lookup::Lookup;
use options::{Options, Versions};
use record::Layout;
use spelling::Spelling;

use crate::common::retry::Retries;
use crate::common::table::Table;

/// Executes COPY commands.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Copier<'a> {
    pub(crate) session: &'a Session,
    /// Whether the shell is reading its statements from standard input.
    pub(crate) input_is_taken: bool,
    /// Whether the command was typed at a prompt.
    pub(crate) asks: bool,
}

impl CopyCommand {
    /// Describes everything that must be unchanged for an interrupted COPY to resume.
    fn identity(&self, table: &Table, layout: &Layout) -> String {
        let Options { format, dialect, has_header, siblings, .. } = &self.options;
        let (from, to) = (self.options.begin_token, self.options.end_token);
        let (skip, max) = (self.options.skip_rows, self.options.rows_max);
        let (way, skipped) = (self.way.word(), &self.options.skip_columns);
        let dialect = dialect.identity();
        let mut more = String::new();
        if self.options.spelling != Spelling::default() {
            write!(more, ", {:?}", self.options.spelling).expect("writing to a String cannot fail");
        }
        if let Some(encoding) = self.options.encoding {
            write!(more, ", {}", encoding.name()).expect("writing to a String cannot fail");
        }
        match self.options.versions {
            Versions::All => {}
            Versions::Newest => more.push_str(", newest versions"),
            Versions::Last => more.push_str(", last versions"),
        }
        if self.options.replaces {
            more.push_str(", replacing");
        }
        let (table, id, columns) = (table.shown(), table.id, layout.names().collect::<Vec<_>>());
        format!(
            "{way} {table} ({id}) {columns:?} as {format:?} of {dialect}, header {has_header}, \
             siblings {siblings}, tokens {from} to {to}, rows {skip} to {max} without \
             {skipped:?}{more}"
        )
    }
}

impl Copier<'_> {
    /// Executes a COPY and returns its summary.
    pub(crate) async fn run(self, copy: &CopyCommand) -> Result<String, CopyError> {
        if copy.way == Direction::From && copy.file.is_none() && self.input_is_taken {
            return Err(CopyError::InputTaken);
        }
        let options = Options { asks: self.asks, ..copy.options.clone() };
        let copy = &CopyCommand { options, ..copy.clone() };
        let retries = Retries::new(copy.options.attempts_max);
        let table = describe(self.session, &copy.table, retries).await?;
        // The versions of a row can have different keys in a view.
        let compares_versions = copy.options.siblings || copy.options.versions == Versions::Newest;
        if table.is_view && (copy.way == Direction::From || compares_versions) {
            return Err(CopyError::View { view: table.shown() });
        }
        if copy.options.siblings && !table.keeps_siblings() {
            let mode = if table.mode == ConflictMode::Merge { "merge" } else { "last-write-wins" };
            return Err(CopyError::NoSiblings { table: table.shown(), mode });
        }
        if copy.way == Direction::From {
            table.allow_plain_writes(self.session, retries).await?;
        }
        match copy.way {
            Direction::To => Ok(export::export(self.session, copy, &table).await?.to_string()),
            Direction::From if table.counters.is_empty() && copy.options.adds => {
                Err(CopyError::NoCounters { table: table.shown() })
            }
            Direction::From if table.counters.is_empty() => {
                files::import_all(self.session, copy, &table).await
            }
            Direction::From => self.import_counters(copy, &table).await,
        }
    }

    /// Imports into a table with counters. A checkpoint does not say which of the rows after it
    /// have counted, so such an import is never resumed.
    async fn import_counters(self, copy: &CopyCommand, table: &Table) -> Result<String, CopyError> {
        let refusal = || CopyError::CountersResumed { table: table.shown() };
        if copy.options.resume == Some(true) {
            return Err(refusal());
        }
        if copy.options.ttl.is_some() {
            return Err(CopyError::CountersExpire { table: table.shown() });
        }
        if copy.options.replaces {
            return Err(CopyError::CountersReplaced { table: table.shown() });
        }
        let may_count =
            copy.columns.is_empty() || copy.columns.iter().any(|it| table.counters.contains(it));
        let retries = Retries::new(copy.options.attempts_max);
        let mut copy = copy.clone();
        if !copy.options.adds {
            if may_count && !Lookup::new(self.session).is_empty(table, retries).await? {
                return Err(CopyError::CountersExist { table: table.shown() });
            }
            // The import of the error file needs the option, as the table has rows by then.
            copy.options.given.retain(|(name, _)| name != "ADD");
            copy.options.given.push(("ADD".to_owned(), "true".to_owned()));
        }
        match files::import_all(self.session, &copy, table).await {
            Err(CopyError::Begun { .. } | CopyError::BegunReadOnly { .. }) => Err(refusal()),
            outcome => outcome,
        }
    }
}

/// Describes a table that a statement names, with or without its keyspace.
async fn describe(
    session: &Session,
    table: &Qualified,
    retries: Retries,
) -> Result<Table, CopyError> {
    let named = table.keyspace.as_ref().map(|name| name.text.clone());
    let keyspace = named.or_else(|| session.keyspace()).ok_or(CopyError::NoKeyspace)?;
    Ok(Table::describe(session, (keyspace, table.name.text.clone()), retries).await?)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::common::table::example;

    #[test]
    fn the_identity_in_state_files_is_stable() {
        let copy = CopyCommand::parse("COPY k.t FROM 'f'").unwrap().unwrap();
        let table = example::table();
        assert_eq!(
            copy.identity(&table, &Layout::new(&copy.options, table.columns.clone())),
            "FROM k.t (00000000-0000-0000-0000-000000000000) [\"a\", \"b\", \"V w\"] as Csv of \
             Dialect { delimiter: 44, quote: 34, escape: 92, null: \"\", booleans: [\"True\", \
             \"False\"] }, header false, siblings false, tokens -9223372036854775808 to \
             9223372036854775807, rows 0 to 18446744073709551615 without []"
        );
    }

    #[test]
    fn a_copy_resumes_only_with_the_same_table_and_columns() {
        let copy = CopyCommand::parse("COPY k.t FROM 'f'").unwrap().unwrap();
        let identity = |table: &Table| {
            copy.identity(table, &Layout::new(&copy.options, table.columns.clone()))
        };
        let table = example::table();
        let (mut made_again, mut altered) = (table.clone(), table.clone());
        assert_eq!(identity(&table), identity(&altered));
        made_again.id = Uuid::from_u128(1);
        altered.columns.pop();
        assert_ne!(identity(&table), identity(&made_again));
        assert_ne!(identity(&table), identity(&altered));
    }
}
