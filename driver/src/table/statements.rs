//! The lazily prepared statements that read and write rows of one Rust type.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use scylla::cluster::metadata;
use scylla::deserialize::TypeCheckError;
use scylla::frame::response::result::ColumnSpec;
use tokio::sync::OnceCell;

use super::edits::Layout;
use super::shape::Shape;
use crate::{ExecuteError, Prepared, PreparedIncrement, Request, Session};

/// How many row types a session caches, and how many statements for each. A full cache is cleared.
const REMEMBERED_MAX: usize = 1_000;

/// The statements of one type on one table, each prepared when it is first needed.
#[derive(Debug)]
pub(super) struct Statements {
    pub(super) shape: Shape,
    /// The table name, as shown in errors.
    pub(super) table: String,
    /// The table name as CQL.
    pub(super) quoted_table: String,
    /// What reads select, once a row has been accessed.
    pub(super) layout: Mutex<Option<Arc<Layout>>>,
    /// The statements, by their text.
    by_text: Mutex<BTreeMap<String, Arc<Statement>>>,
    /// The increments, by their text. Each counter has at most three.
    increments: Mutex<BTreeMap<String, Arc<OnceCell<PreparedIncrement>>>>,
}

impl Statements {
    pub(super) fn new(keyspace: &str, name: &str, shape: Shape) -> Self {
        Self {
            table: format!("{keyspace}.{name}"),
            quoted_table: format!("{}.{}", quote(keyspace), quote(name)),
            layout: Mutex::default(),
            by_text: Mutex::default(),
            increments: Mutex::default(),
            shape,
        }
    }

    /// Returns the statement with this text.
    pub(super) fn cached(&self, text: String) -> Arc<Statement> {
        let mut by_text = self.by_text.lock().unwrap_or_else(PoisonError::into_inner);
        if by_text.len() >= REMEMBERED_MAX {
            by_text.clear();
        }
        Arc::clone(
            by_text.entry(text).or_insert_with_key(|text| Arc::new(Statement::new(text.clone()))),
        )
    }

    /// Returns the statement that adds to a counter. Its markers are the context if
    /// `takes_context` is set, the amount and the key.
    pub(super) async fn increment(
        &self,
        session: &Session,
        counter: &str,
        takes_context: bool,
        returns_context: bool,
    ) -> Result<PreparedIncrement, ExecuteError> {
        let table = &self.quoted_table;
        let counter = quote(counter);
        let using = if takes_context { " AND CONTEXT ?" } else { "" };
        let returning = if returns_context { " RETURNING context()" } else { "" };
        let text = format!(
            "UPDATE {table} USING IDEMPOTENCY KEY ?{using} SET {counter} = {counter} + ? \
             WHERE {}{returning}",
            relations(&self.shape.key)
        );
        let cell = {
            let mut increments = self.increments.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(increments.entry(text.clone()).or_default())
        };
        cell.get_or_try_init(|| session.prepare_increment(&text)).await.cloned()
    }
}

/// A statement that is prepared once.
#[derive(Debug)]
pub(crate) struct Statement {
    text: String,
    prepared: OnceCell<Prepared>,
}

impl Statement {
    pub(crate) fn new(text: String) -> Self {
        Self { text, prepared: OnceCell::new() }
    }

    pub(crate) async fn prepared(&self, session: &Session) -> Result<&Prepared, ExecuteError> {
        self.prepared.get_or_try_init(|| session.prepare(&self.text)).await
    }
}

/// A session's statement cache, keyed by table and Rust type.
#[derive(Debug, Default)]
pub(crate) struct StatementCache {
    by_type: Mutex<BTreeMap<(String, TypeId), Arc<Statements>>>,
    /// A schema version that the session's metadata includes.
    schema_version: Mutex<Option<Bytes>>,
}

impl StatementCache {
    /// Returns the statements of `T` for a table, rebuilding them if the table's columns have
    /// changed.
    pub(super) fn of<T: 'static>(
        &self,
        name: &str,
        table: &metadata::Table,
        make: impl FnOnce() -> Result<Statements, TypeCheckError>,
    ) -> Result<Arc<Statements>, TypeCheckError> {
        let mut remembered = self.by_type.lock().unwrap_or_else(PoisonError::into_inner);
        let at = (name.to_owned(), TypeId::of::<T>());
        if let Some(known) = remembered.get(&at).filter(|known| known.shape.is_of(table)) {
            return Ok(Arc::clone(known));
        }
        if remembered.len() >= REMEMBERED_MAX {
            remembered.clear();
        }
        let made = Arc::new(make()?);
        remembered.insert(at, Arc::clone(&made));
        Ok(made)
    }

    /// Reloads the session's metadata if the schema has changed. Otherwise it costs one request.
    pub(super) async fn refresh_if_outdated(&self, session: &Session) -> Result<(), ExecuteError> {
        let known = || self.schema_version.lock().unwrap_or_else(PoisonError::into_inner);
        let select = Request::from("SELECT schema_version FROM system.local").idempotent();
        let answer = session.execute(select).await?;
        let version = answer.rows.first().and_then(|row| row.raw(0)).cloned();
        if *known() != version {
            session.refresh().await?;
            *known() = version;
        }
        Ok(())
    }
}

/// Returns the relations of a WHERE clause that gives a value for each column.
pub(super) fn relations(key: &[ColumnSpec<'_>]) -> String {
    let relations = key.iter().map(|column| format!("{} = ?", quote(column.name())));
    relations.collect::<Vec<_>>().join(" AND ")
}

/// Quotes a name as a CQL identifier.
pub(crate) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_quoted() {
        assert_eq!(quote(r#"a"b"#), r#""a""b""#);
    }
}
