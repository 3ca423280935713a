//! Adds the counters of a file's rows to a table.
//!
//! Invariant: one import adds a row's counters at most once, and all of them or none. They are one
//! statement, which the driver repeats under one idempotency key. If the outcome stays unknown, the
//! error file says so, and an import of that file refuses the row.

use std::collections::BTreeMap;
use std::sync::Arc;

use driver::{ExecuteError, IncrementError, PreparedIncrement, Session};
use tokio::sync::Mutex;

use super::CopyError;
use super::feed::Line;
use super::record::{Layout, MAY_HAVE_COUNTED};
use super::writer::{UnitOutcome, unsent};
use crate::common::table::{Column, Role, Scope, Table};

/// How many statements are cached. When full, the cache is cleared.
const STATEMENTS_MAX: usize = 256;

/// Writes the counters of one file.
pub(super) struct CounterWriter<'a> {
    session: &'a Session,
    table: &'a Table,
    /// The counters, each with its index in a row of the file.
    counters: Vec<(usize, Column)>,
    /// The indexes of the key columns in a row. The partition key comes first.
    key: Vec<usize>,
    /// The statements by their text. An amount cannot be null, so each combination of null
    /// counters has its own.
    statements: Mutex<BTreeMap<String, Arc<PreparedIncrement>>>,
}

impl<'a> CounterWriter<'a> {
    /// Returns `None` if the file has no counter. `scope` says which key the file has.
    pub(super) fn new(
        session: &'a Session,
        table: &'a Table,
        layout: &Layout,
        scope: Scope,
    ) -> Result<Option<Self>, CopyError> {
        let columns = layout.columns.iter().cloned().enumerate();
        let counters: Vec<_> = columns.filter(|(_, column)| table.is_counter(column)).collect();
        if counters.is_empty() {
            return Ok(None);
        }
        let key = layout.key(table, scope)?;
        Ok(Some(Self { session, table, counters, key, statements: Mutex::default() }))
    }

    /// Whether the line increments a counter of its row, which creates that row.
    pub(super) fn creates_row(&self, line: &Line) -> bool {
        self.present(line).any(|(_, counter)| counter.role == Role::Regular)
    }

    /// Returns the failure of a line that an earlier import may have counted.
    pub(super) fn refusal(line: &Line) -> Option<UnitOutcome> {
        let why = || unknown("an earlier COPY got no confirmation");
        line.may_have_counted.then(|| UnitOutcome::failure(1, &why()))
    }

    /// Adds those counters of a line that are not null.
    pub(super) async fn add(&self, line: &Line) -> UnitOutcome {
        match self.increment(line).await {
            Ok(()) => UnitOutcome { rows: 1, ..UnitOutcome::default() },
            Err(IncrementError::Unknown(cause)) => {
                UnitOutcome::failure_of(&cause, &unknown(&cause.to_string()))
            }
            Err(IncrementError::NotApplied(cause)) => {
                UnitOutcome::failure_of(&cause, &format!("the row has not counted: {cause}"))
            }
        }
    }

    async fn increment(&self, line: &Line) -> Result<(), IncrementError> {
        let (places, counters): (Vec<usize>, Vec<&Column>) = self.present(line).unzip();
        if counters.is_empty() {
            return Ok(());
        }
        let scope = if self.creates_row(line) { Scope::Rows } else { Scope::Statics };
        let key = &self.key[..self.table.key(scope.key()).len()];
        let statement = self.prepared(self.table.increment(&counters, scope)).await;
        let statement = statement.map_err(IncrementError::NotApplied)?;
        let values = places.iter().chain(key).map(|place| line.values[*place].clone());
        let increment = statement.bind_raw(values.collect());
        let increment = increment.map_err(|error| IncrementError::NotApplied(unsent(&error)))?;
        self.session.increment(increment).await.map(drop)
    }

    /// Returns the counters for which the line has a value.
    fn present(&self, line: &Line) -> impl Iterator<Item = (usize, &Column)> {
        let counters = self.counters.iter().map(|(place, counter)| (*place, counter));
        counters.filter(|(place, _)| line.values[*place].is_some())
    }

    async fn prepared(&self, text: String) -> Result<Arc<PreparedIncrement>, ExecuteError> {
        let mut statements = self.statements.lock().await;
        if let Some(statement) = statements.get(&text) {
            return Ok(Arc::clone(statement));
        }
        if statements.len() >= STATEMENTS_MAX {
            statements.clear();
        }
        let statement = Arc::new(self.session.prepare_increment(&text).await?);
        statements.insert(text, Arc::clone(&statement));
        Ok(statement)
    }
}

/// Returns the reason of a row whose outcome is unknown.
fn unknown(cause: &str) -> String {
    format!("{MAY_HAVE_COUNTED}; to add it anyway, erase this reason: {cause}")
}
