//! Sends a draft as one conditional batch, and keeps the row that makes a transaction apply once.
//!
//! Invariant: this module never sends the batch of a draft twice.

use bytes::Bytes;
use scylla::response::query_result::QueryResult;
use types::{Consistency, Value};

use super::write::{Test, Using, Write};
use super::{Draft, Repetition, RowEditor};
use crate::{Answer, DeserializeRow, ExecuteError, RowRef, SerializeRow, TableError};

const DONE: &str = "done";

/// The result of a conditional batch.
pub(in crate::table) enum Verdict {
    Applied,
    /// A condition was false, and nothing was written.
    Failed {
        /// A [`TableError::Contended`].
        cause: TableError,
        /// Whether it may be that of the first statement, which has the transaction's id.
        may_be_first: bool,
    },
}

/// The row of a transaction's id. Once it exists, it is never changed.
pub(in crate::table) struct IdRow<'s>(RowEditor<'s>);

/// What a table of ids must have.
#[derive(DeserializeRow, SerializeRow)]
struct TransactionId {
    done: Option<bool>,
}

impl<'s> Draft<'s> {
    /// Tests what was read, and that the id is unused. With `is_writing`, the same batch writes the
    /// edits and the id.
    pub(in crate::table) async fn commit(
        mut self,
        id: Option<&IdRow<'s>>,
        is_writing: bool,
    ) -> Result<Verdict, TableError> {
        let mut statements = Vec::new();
        if let Some(id) = id {
            self.keep(&id.0, DONE, boolean(true));
            let check = || id.0.check(false, Test::NotExists);
            statements.push(if is_writing { id.insert(true) } else { check() });
        }
        statements.extend(self.checks());
        let writes = if is_writing { self.writes() } else { Vec::new() };
        let has_effect = is_writing && (id.is_some() || !writes.is_empty());
        statements.extend(writes);
        let Some(editor) = id.map(|id| &id.0).or(self.first_row()) else {
            return Ok(Verdict::Applied);
        };
        let Write { text, values } = Write::batch(statements);
        let statement = editor.prepare(text).await?;
        let row = &editor.row;
        let answer = row.ask(row.level, &statement, values, false).await;
        let failed =
            |error| if has_effect { row.write_failed(error) } else { row.read_failed(error) };
        editor.verdict(answer.map_err(failed))
    }
}

impl<'s> IdRow<'s> {
    pub(in crate::table) async fn open<K: SerializeRow>(
        row: &RowRef<'s, K>,
    ) -> Result<Self, TableError> {
        let mut editor = RowEditor::open::<TransactionId, K>(row).await?;
        editor.row.level = Some(editor.majority_level());
        Ok(Self(editor))
    }

    /// Returns whether the transaction was applied, or `None` if its id is unused.
    pub(in crate::table) async fn outcome(&mut self) -> Result<Option<bool>, TableError> {
        let stored = self.0.fetch(None, Some(Consistency::Serial), &[]).await?;
        let versions = self.0.versions::<TransactionId>(stored, false)?;
        Ok(versions.newest().map(|id| id.done == Some(true)))
    }

    /// Stops all attempts that may still arrive. Returns whether one was applied before that.
    pub(in crate::table) async fn settle(&mut self) -> Result<bool, TableError> {
        // The stored row tells the outcome whoever wrote it, so this write can be repeated.
        let sent = self.0.send(self.insert(false), Repetition::Unchanged).await;
        let cause = match self.0.verdict(sent) {
            Ok(Verdict::Applied) => return Ok(false),
            Ok(Verdict::Failed { cause, .. }) | Err(cause) => cause,
        };
        self.outcome().await?.ok_or(cause)
    }

    pub(in crate::table) fn refused(&self) -> TableError {
        TableError::IdRefused { table: self.0.row.statements.table.clone() }
    }

    fn insert(&self, is_done: bool) -> Write {
        let using = Using::default().with_ttl(self.0.row.options.ttl_s);
        self.0.insert_new(vec![(DONE, Some(boolean(is_done)))], using)
    }
}

impl RowEditor<'_> {
    /// Interprets the response to a conditional statement or batch.
    pub(super) fn verdict(
        &self,
        response: Result<QueryResult, TableError>,
    ) -> Result<Verdict, TableError> {
        let answer = match response {
            Ok(answer) => answer,
            Err(TableError::Write { source, .. }) if source.is_committed() => {
                return Ok(Verdict::Applied);
            }
            Err(error) => return Err(error),
        };
        let answer = Answer::read(answer).map_err(|error| self.row.write_failed(error))?;
        let is_applied = answer.applied().map_err(ExecuteError::malformed);
        if is_applied.map_err(|error| self.row.write_failed(error))? {
            return Ok(Verdict::Applied);
        }
        // The result of a batch in one CQL partition has no `[failed]`.
        let may_be_first = match answer.rows[0].find("[failed]") {
            Ok(Some(Value::List(positions))) => positions.contains(&Value::Int(0)),
            _ => true,
        };
        let cause = TableError::Contended { table: self.row.statements.table.clone() };
        Ok(Verdict::Failed { cause, may_be_first })
    }
}

fn boolean(value: bool) -> Bytes {
    Bytes::copy_from_slice(&[u8::from(value)])
}
