//! The layouts of the tables: the CQL of each operation, and the value that a result shows.
//!
//! Two layouts store each id twice, with a conditional batch. A result that includes both copies
//! must show the same id in both, because batches are atomic.

use anyhow::{Context as _, Result, bail, ensure};
use harness::Rows;
use harness::checkers::linearizable::{Change, Condition, Observed, Write, WriteId};
use server::clock::Random;

use crate::ledger::RowId;
use crate::tables::{KEYSPACE, Table};

/// How a table stores the value of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// One row, with the last id in `last` and all ids in the list `log`.
    List,
    /// Two rows, each with the id in `last`.
    TwoRows,
    /// A row with the id in `last`, and the static column `head` with the same id.
    RowAndStatic,
}

impl Layout {
    pub(super) fn pick(random: &Random) -> Self {
        [Self::List, Self::List, Self::TwoRows, Self::RowAndStatic][random.below(4)]
    }

    /// Whether the layout supports appends.
    pub(super) fn has_list(self) -> bool {
        self == Self::List
    }

    pub(super) fn definition(self, table: Table) -> String {
        table.definition_with(match self {
            Self::List => "k int PRIMARY KEY, last int, log list<int>",
            Self::TwoRows => "k int, c int, last int, PRIMARY KEY (k, c)",
            Self::RowAndStatic => "k int, c int, head int STATIC, last int, PRIMARY KEY (k, c)",
        })
    }

    /// Returns the statement or the batch of a write.
    pub(super) fn statement(self, (table, key): RowId, write: Write) -> String {
        let (table, id) = (format!("{KEYSPACE}.{}", table.name()), write.id);
        let condition = |column| match write.condition {
            Condition::Absent => "IF NOT EXISTS".to_owned(),
            Condition::Present => "IF EXISTS".to_owned(),
            Condition::Last(last) => format!("IF {column} = {last}"),
        };
        let (if_last, is_insert) = (condition("last"), write.condition == Condition::Absent);
        let row = |c: u8| match write.change {
            Change::Delete => format!("DELETE FROM {table} WHERE k = {key} AND c = {c}"),
            _ if is_insert => format!("INSERT INTO {table} (k, c, last) VALUES ({key}, {c}, {id})"),
            _ => format!("UPDATE {table} SET last = {id} WHERE k = {key} AND c = {c}"),
        };
        let update =
            |log| format!("UPDATE {table} SET last = {id}, log = {log} WHERE k = {key} {if_last}");
        let second = match (self, write.change) {
            (Self::List, Change::Delete) => {
                return format!("DELETE FROM {table} WHERE k = {key} {if_last}");
            }
            (Self::List, Change::Replace) if is_insert => {
                let values = format!("({key}, {id}, [{id}])");
                return format!("INSERT INTO {table} (k, last, log) VALUES {values} {if_last}");
            }
            (Self::List, Change::Replace) => return update(format!("[{id}]")),
            (Self::List, Change::Append) => return update(format!("log + [{id}]")),
            (Self::TwoRows, _) => row(2),
            (Self::RowAndStatic, Change::Delete) => {
                format!("DELETE head FROM {table} WHERE k = {key}")
            }
            (Self::RowAndStatic, _) => format!("UPDATE {table} SET head = {id} WHERE k = {key}"),
        };
        let if_second = match self {
            _ if !self.tests_both_copies(write) => String::new(),
            Self::RowAndStatic => condition("head"),
            _ => condition("last"),
        };
        format!("BEGIN BATCH {} {if_last}; {second} {if_second}; APPLY BATCH", row(1))
    }

    /// Whether both statements of a write's batch have a condition. If not, only the first has one.
    pub(super) fn tests_both_copies(self, write: Write) -> bool {
        match self {
            Self::List => false,
            Self::TwoRows => write.change != Change::Delete,
            Self::RowAndStatic => matches!(write.condition, Condition::Last(_)),
        }
    }

    /// Returns a SELECT of the whole CQL partition.
    pub(super) fn select_all((table, key): RowId) -> String {
        format!("SELECT * FROM {KEYSPACE}.{} WHERE k = {key}", table.name())
    }

    /// Returns a SELECT of one cell. Plain reads are not atomic across cells.
    pub(super) fn select_last(self, (table, key): RowId) -> String {
        let row = if self == Self::List { "" } else { " AND c = 1" };
        format!("SELECT last FROM {KEYSPACE}.{} WHERE k = {key}{row}", table.name())
    }

    /// Returns the value that a result shows. `has_both_copies` says whether the statement has
    /// asked for both copies of the id.
    ///
    /// # Errors
    /// If the result has siblings, or mixes two writes.
    pub(super) fn observe(self, rows: &Rows, has_both_copies: bool) -> Result<Observed> {
        let mut ids = [cells(rows, "last"), cells(rows, "head")].concat().into_iter();
        let (copies, log) = (ids.len(), cells(rows, "log"));
        let Some(first) = ids.next() else {
            ensure!(log.is_empty(), "a row has a list but no last id");
            return Ok(Observed::Absent);
        };
        ensure!(ids.all(|id| id == first), "the copies of the id differ");
        let last = WriteId::from_be_bytes(first.try_into()?);
        if self != Self::List {
            ensure!(copies == 2 || copies == 1 && !has_both_copies, "the id has {copies} copies");
            return Ok(Observed::Last(last));
        }
        ensure!(copies == 1, "the row has siblings");
        if !rows.columns.iter().any(|column| column == "log") {
            return Ok(Observed::Last(last));
        }
        let all = decode_list(log.first().context("a row has a last id but no list")?)?;
        ensure!(all.last() == Some(&last), "the list does not end with the last id");
        Ok(Observed::All(all))
    }
}

/// Returns the values of a column that are not null. There are none if the result lacks the column.
fn cells<'a>(rows: &'a Rows, column: &str) -> Vec<&'a [u8]> {
    (0..rows.count()).filter_map(|row| rows.cell(row, column).ok().flatten()).collect()
}

/// Decodes a `list<int>`: a count, and then the length and the value of each element.
pub(super) fn decode_list(bytes: &[u8]) -> Result<Vec<WriteId>> {
    let ([_count, elements @ ..], []) = bytes.as_chunks() else { bail!("invalid list {bytes:?}") };
    Ok(elements.iter().skip(1).step_by(2).map(|id| WriteId::from_be_bytes(*id)).collect())
}
