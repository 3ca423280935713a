//! Resolves a table name and a key to a row, and sends that row's requests.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use scylla::cluster::metadata;
use scylla::deserialize::TypeCheckError;
use scylla::response::query_result::QueryResult;
use scylla::serialize::row::SerializeRow;
use types::Consistency;
use uuid::Uuid;

use super::cells::key_cells;
use super::handle::{RowRef, TableRef};
use super::options::WriteOptions;
use super::rules::Rules;
use super::shape::{Shape, short_name};
use super::statements::{Statement, Statements};
use super::{KeyCells, TableError, TypedRow};
use crate::causal::RowGuard;
use crate::values::Values;
use crate::{Context, ExecuteError, Increment, IncrementError, Request, Session};

/// One row of one table, with the statements for one Rust type. In a causal session it also holds
/// the row's lock and latest context.
pub(super) struct RowAccess<'s> {
    pub(super) session: &'s Session,
    pub(super) statements: Arc<Statements>,
    pub(super) level: Option<Consistency>,
    pub(super) options: WriteOptions,
    pub(super) rules: Rules,
    pub(super) key: KeyCells,
    pub(super) seen: RowGuard,
    /// The node that has just responded, and so is the least likely to stall the next request.
    coordinator: Mutex<Option<Uuid>>,
}

impl<'s> RowAccess<'s> {
    /// Resolves the row for access as a `T`.
    pub(super) async fn typed<T: TypedRow, K: SerializeRow>(
        row: &RowRef<'s, K>,
    ) -> Result<Self, TableError> {
        Self::find::<T, K>(row, Shape::of::<T>).await
    }

    /// Resolves the row for operations that need only its key.
    pub(super) async fn untyped<K: SerializeRow>(row: &RowRef<'s, K>) -> Result<Self, TableError> {
        Self::find::<(), K>(row, |keyspace, name, table| Ok(Shape::of_key(keyspace, name, table)))
            .await
    }

    async fn find<T: 'static, K: SerializeRow>(
        row: &RowRef<'s, K>,
        shape: impl FnOnce(&str, &str, &metadata::Table) -> Result<Shape, TypeCheckError>,
    ) -> Result<Self, TableError> {
        let statements = statements_of::<T>(&row.table, shape).await?;
        let session = row.table.session;
        let table = &statements.table;
        let key = key_cells(&row.key, &statements.shape.key)
            .map_err(|why| TableError::Key { table: table.clone(), why })?;
        let seen = match row.table.memory {
            Some(memory) => memory.hold(table, &key).await,
            None => RowGuard::nothing(),
        };
        Ok(Self {
            session,
            statements,
            level: row.table.level,
            options: row.table.options,
            rules: row.table.rules.clone(),
            key,
            seen,
            coordinator: Mutex::default(),
        })
    }

    /// Returns access to the same row at another level, without options, rules or a causal session.
    pub(super) fn detached(&self, level: Consistency) -> Self {
        Self {
            session: self.session,
            statements: Arc::clone(&self.statements),
            level: Some(level),
            options: WriteOptions::default(),
            rules: Rules::default(),
            key: self.key.clone(),
            seen: RowGuard::nothing(),
            coordinator: Mutex::default(),
        }
    }

    /// Adds to a counter exactly once.
    ///
    /// A causal session sends its latest context, so the context that it gets back covers both the
    /// increment and everything that it has seen.
    pub(super) async fn increment(&mut self, counter: &str, amount: i64) -> Result<(), TableError> {
        let table = || self.statements.table.clone();
        if !self.statements.shape.has_counter(counter) {
            return Err(TableError::NoCounter { table: table(), column: counter.to_owned() });
        }
        if self.options.ttl_s.is_some() {
            return Err(self.refused("a counter cannot have a TTL"));
        }
        let failed = |source| TableError::Increment { table: table(), source };
        let unsent = |error| failed(IncrementError::NotApplied(error));
        let seen = self.seen.context();
        let statement =
            self.statements.increment(self.session, counter, seen.is_some(), self.seen.is_causal());
        let statement = statement.await.map_err(unsent)?;
        let amount = Bytes::copy_from_slice(&amount.to_be_bytes());
        let values = seen.map(|seen| seen.bytes()).into_iter().chain([amount]).map(Some);
        let increment = statement.bind_raw(values.chain(self.key_values()).collect());
        let increment =
            increment.map_err(|error| unsent(ExecuteError::Unsent { why: error.to_string() }))?;
        let increment = self.level.into_iter().fold(increment, Increment::at);
        let answer = self.session.increment(increment).await.map_err(failed)?;
        if let Some(context) = answer.rows.first().and_then(|row| row.raw(0)) {
            self.seen.saw(&Context::from_bytes(context.to_vec()));
        }
        Ok(())
    }

    /// A causal session may write only with its latest context. Otherwise the write would not cover
    /// what the session has seen since.
    pub(super) fn check_current(&self, seen: &Context) -> Result<(), TableError> {
        let is_current = self.seen.context().is_none_or(|newest| newest == *seen);
        let outdated = || TableError::Outdated { table: self.statements.table.clone() };
        is_current.then_some(()).ok_or_else(outdated)
    }

    pub(super) async fn ask(
        &self,
        level: Option<Consistency>,
        statement: &Statement,
        values: Values,
        is_idempotent: bool,
    ) -> Result<QueryResult, ExecuteError> {
        let request = statement.prepared(self.session).await?.request(values);
        let request = if is_idempotent { request.idempotent() } else { request };
        let mut request = level.into_iter().fold(request, Request::at);
        // After an error, the next attempt may use any node.
        request.coordinator = self.coordinator().take();
        let answer = self.session.ask(request).await?;
        *self.coordinator() = Some(answer.request_coordinator().node().host_id);
        Ok(answer)
    }

    fn coordinator(&self) -> MutexGuard<'_, Option<Uuid>> {
        self.coordinator.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn key_values(&self) -> impl Iterator<Item = Option<Bytes>> + use<'_, 's> {
        self.key.0.iter().cloned().map(Some)
    }

    pub(super) fn read_failed(&self, source: ExecuteError) -> TableError {
        TableError::Read { table: self.statements.table.clone(), source }
    }

    pub(super) fn write_failed(&self, source: ExecuteError) -> TableError {
        TableError::Write { table: self.statements.table.clone(), source }
    }

    pub(super) fn refused(&self, why: &'static str) -> TableError {
        TableError::Refused { table: self.statements.table.clone(), why }
    }

    pub(super) fn unfit<T>(&self, why: String) -> TableError {
        let table = self.statements.table.clone();
        TableError::Type { table, type_name: short_name::<T>(), why }
    }

    pub(super) fn unreadable<T>(&self, why: String, was_written: bool) -> TableError {
        let table = self.statements.table.clone();
        TableError::Value { table, type_name: short_name::<T>(), why, was_written }
    }
}

/// Finds a table in the session's schema, and returns the statements for its rows as a `T`.
pub(super) async fn statements_of<T: 'static>(
    table: &TableRef<'_>,
    shape: impl FnOnce(&str, &str, &metadata::Table) -> Result<Shape, TypeCheckError>,
) -> Result<Arc<Statements>, TableError> {
    let session = table.session;
    let (keyspace, name) = full_name(&table.name, session.keyspace())?;
    let table = format!("{keyspace}.{name}");
    if !session.knows_table(&keyspace, &name) {
        let refreshed = session.refresh().await;
        refreshed.map_err(|source| TableError::Read { table: table.clone(), source })?;
    }
    let statements = session.with_table(&keyspace, &name, |theirs| {
        session.remembered().of::<T>(&table, theirs, || {
            Ok(Statements::new(&keyspace, &name, shape(&keyspace, &name, theirs)?))
        })
    });
    let statements = statements.ok_or_else(|| TableError::NoTable { table: table.clone() })?;
    statements.map_err(|error| TableError::Type {
        table,
        type_name: short_name::<T>(),
        why: error.to_string(),
    })
}

/// Parses a CQL table name into keyspace and table. Unquoted identifiers are lowercased.
pub(crate) fn full_name(name: &str, used: Option<String>) -> Result<(String, String), TableError> {
    let wrong = |why| TableError::Name { name: name.to_owned(), why };
    let (first, rest) = identifier(name).map_err(wrong)?;
    match rest.strip_prefix('.') {
        None if rest.is_empty() => {
            let keyspace = used.ok_or_else(|| wrong("no keyspace is in use; write keyspace.table"));
            Ok((keyspace?, first))
        }
        None => Err(wrong("a letter, digit or underscore is expected")),
        Some(rest) => match identifier(rest).map_err(wrong)? {
            (table, "") => Ok((first, table)),
            _ => Err(wrong("unexpected text after the name")),
        },
    }
}

/// Parses the first identifier, and returns it with the remaining text.
fn identifier(text: &str) -> Result<(String, &str), &'static str> {
    if let Some(quoted) = text.strip_prefix('"') {
        let mut name = String::new();
        let mut letters = quoted.char_indices().peekable();
        while let Some((at, letter)) = letters.next() {
            if letter != '"' {
                name.push(letter);
            } else if letters.next_if(|(_, next)| *next == '"').is_some() {
                name.push('"');
            } else {
                return Ok((name, &quoted[at + 1..]));
            }
        }
        return Err("a quotation mark is not closed");
    }
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let end = text.find(|letter| !is_part(letter)).unwrap_or(text.len());
    let (name, rest) = text.split_at(end);
    if name.is_empty() { Err("a name is missing") } else { Ok((name.to_ascii_lowercase(), rest)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(name: &str, used: Option<&str>) -> Option<(String, String)> {
        full_name(name, used.map(str::to_owned)).ok()
    }

    fn pair(keyspace: &str, table: &str) -> (String, String) {
        (keyspace.to_owned(), table.to_owned())
    }

    #[test]
    fn a_name_is_read_as_cql_reads_it() {
        assert_eq!(found("shop.carts", None), Some(pair("shop", "carts")));
        assert_eq!(found("Shop.Carts", None), Some(pair("shop", "carts")));
        assert_eq!(found(r#""Shop"."a""b.c""#, None), Some(pair("Shop", r#"a"b.c"#)));
        assert_eq!(found("carts", Some("Shop")), Some(pair("Shop", "carts")));
    }

    #[test]
    fn invalid_names_are_refused() {
        for wrong in ["", "shop.", ".carts", "a.b.c", "a b", r#""a"#, "a.b; DROP TABLE c"] {
            assert_eq!(found(wrong, Some("k")), None, "{wrong}");
        }
        let error = full_name("carts", None).unwrap_err().to_string();
        assert_eq!(
            error,
            "invalid table name \"carts\": no keyspace is in use; write keyspace.table"
        );
    }
}
