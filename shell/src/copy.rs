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
//!   COPY reports it.
//! - An export of a siblings table has every version. Importing it into an empty table recreates
//!   the conflicts.

mod csv;
mod dump;
mod encoding;
mod error;
mod export;
mod failures;
mod feed;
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
mod options;
mod progress;
mod ranges;
mod record;
mod retry;
mod spelling;
mod state;
mod table;
mod target;
mod value;

use std::fmt::Write as _;

use driver::Session;

pub(crate) use error::CopyError;
pub(crate) use form::{CopyCommand, FormError, is_copy};

use crate::screen::note;
use form::Direction;
use import::Imported;
use options::Options;
use record::Layout;
use retry::Retries;
use spelling::Spelling;
use table::Table;

/// Executes COPY commands.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Copier<'a> {
    pub(crate) session: &'a Session,
    /// Whether the shell is reading its statements from standard input.
    pub(crate) input_is_taken: bool,
}

impl CopyCommand {
    /// Describes everything that must be unchanged for an interrupted COPY to resume.
    fn identity(&self, table: &Table, layout: &Layout) -> String {
        let Options { format, dialect, has_header, siblings, .. } = &self.options;
        let (from, to) = (self.options.begin_token, self.options.end_token);
        let (skip, max) = (self.options.skip_rows, self.options.rows_max);
        let (way, skipped) = (self.way.word(), &self.options.skip_columns);
        let mut more = String::new();
        if self.options.spelling != Spelling::default() {
            write!(more, ", {:?}", self.options.spelling).expect("writing to a String cannot fail");
        }
        if let Some(encoding) = self.options.encoding {
            write!(more, ", {}", encoding.name()).expect("writing to a String cannot fail");
        }
        let (table, id, columns) = (table.shown(), table.id, layout.names().collect::<Vec<_>>());
        format!(
            "{way} {table} ({id}) {columns:?} as {format:?} of {dialect:?}, header {has_header}, \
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
        let named = copy.table.keyspace.as_ref().map(|name| name.text.clone());
        let keyspace = named.or_else(|| self.session.keyspace()).ok_or(CopyError::NoKeyspace)?;
        let name = (keyspace, copy.table.name.text.clone());
        let retries = Retries::new(copy.options.attempts_max);
        let table = Table::describe(self.session, name, retries).await?;
        if copy.options.siblings && !table.keeps_siblings {
            return Err(CopyError::NoSiblings { table: table.shown() });
        }
        match copy.way {
            Direction::To => Ok(export::export(self.session, copy, &table).await?.to_string()),
            Direction::From => {
                said(&import::import(self.session, copy, &table).await?, copy, &table)
            }
        }
    }
}

fn said(imported: &Imported, copy: &CopyCommand, table: &Table) -> Result<String, CopyError> {
    let Imported { rate, outcome, error_file, first_failure } = imported;
    let failed = outcome.malformed + outcome.failed;
    let parts = [
        (outcome.there, "already present"),
        (outcome.beside, "keys now have siblings, because their contexts were rejected"),
        (outcome.doubled, "duplicated, because an unacknowledged write was applied late"),
        (outcome.again, "rewritten after an unacknowledged write: they may be duplicated"),
        (failed, "failed"),
    ];
    let mut text = rate.to_string();
    for (count, what) in parts.iter().filter(|(count, _)| *count > 0) {
        write!(text, "; {count} {what}").expect("writing to a String cannot fail");
    }
    if failed == 0 {
        return Ok(text);
    }
    note(&text);
    let (file, first) = (error_file.clone(), first_failure.clone());
    let options = copy.options.again.clone();
    Err(CopyError::SomeFailed { failed, file, options, table: table.shown(), first })
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_copy_resumes_only_with_the_same_table_and_columns() {
        let copy = CopyCommand::parse("COPY k.t FROM 'f'").unwrap().unwrap();
        let identity = |table: &Table| {
            copy.identity(table, &Layout::new(&copy.options, table.columns.clone()))
        };
        let table = table::example::table();
        let (mut made_again, mut altered) = (table.clone(), table.clone());
        assert_eq!(identity(&table), identity(&altered));
        made_again.id = Uuid::from_u128(1);
        altered.columns.pop();
        assert_ne!(identity(&table), identity(&made_again));
        assert_ne!(identity(&table), identity(&altered));
    }
}
