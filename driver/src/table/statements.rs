//! The lazily prepared statements that read and write rows of one Rust type.
//!
//! A type that maps all columns is written with INSERT. Any other type is written with UPDATE,
//! which leaves the remaining columns unchanged. Each write has two variants: with and without
//! `USING CONTEXT`.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use scylla::cluster::{ClusterState, metadata};
use scylla::deserialize::TypeCheckError;
use scylla::frame::response::result::ColumnSpec;
use tokio::sync::OnceCell;

use super::TableError;
use super::edits::{Attempts, Layout};
use super::shape::Shape;
use crate::{ConflictMode, ExecuteError, Prepared, PreparedIncrement, Session};

/// The clause that passes a causal context.
const USING: &str = " USING CONTEXT ?";

/// How many row types a session caches, and how many statements for each. A full cache is cleared.
const REMEMBERED_MAX: usize = 1_000;

/// The text of each statement.
struct Texts {
    read: String,
    read_after: String,
    write: String,
    write_over: String,
    delete: String,
    delete_over: String,
}

impl Texts {
    fn new(shape: &Shape, table: &str) -> Self {
        let is_key = relations(&shape.key);
        let read = format!("SELECT {} FROM {table} WHERE {is_key}", selectors(shape));
        let write = |using: &str| write_text(shape, table, using);
        let delete = |using: &str| {
            format!(
                "DELETE FROM {table}{using} WHERE {is_key} RETURNING context(), sibling_count()"
            )
        };
        Self {
            read_after: format!("{read}{USING}"),
            read,
            write: write(""),
            write_over: write(USING),
            delete: delete(""),
            delete_over: delete(USING),
        }
    }
}

/// The order of a write's bind values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteForm {
    /// INSERT: key, columns, context.
    Insert,
    /// UPDATE: context, columns, key.
    Update,
}

/// A table's conflict mode, and whether it has a sloppy quorum.
type ConflictOptions = (ConflictMode, bool);

/// The statements of one type on one table, each prepared when it is first needed.
#[derive(Debug)]
pub(super) struct Statements {
    pub(super) shape: Shape,
    /// The table name, as shown in errors.
    pub(super) table: String,
    pub(super) form: WriteForm,
    pub(super) read: Statement,
    pub(super) read_after: Statement,
    pub(super) write: Statement,
    pub(super) write_over: Statement,
    pub(super) delete: Statement,
    pub(super) delete_over: Statement,
    /// The table name as CQL.
    pub(super) quoted_table: String,
    /// What `edits_only` needs to know, once it has been used.
    pub(super) layout: Mutex<Option<Arc<Layout>>>,
    /// The conflict options, with the session's metadata at the time. They are read again when
    /// that is replaced.
    options: Mutex<Option<(Weak<ClusterState>, ConflictOptions)>>,
    /// All other statements, by their text.
    others: Mutex<BTreeMap<String, Arc<Statement>>>,
    /// The increments, by their text. Each counter has at most three.
    increments: Mutex<BTreeMap<String, Arc<OnceCell<PreparedIncrement>>>>,
}

impl Statements {
    pub(super) fn new(keyspace: &str, name: &str, shape: Shape) -> Self {
        let quoted_table = format!("{}.{}", quote(keyspace), quote(name));
        let texts = Texts::new(&shape, &quoted_table);
        let form = if shape.is_whole() { WriteForm::Insert } else { WriteForm::Update };
        Self {
            form,
            table: format!("{keyspace}.{name}"),
            read: Statement::new(texts.read),
            read_after: Statement::new(texts.read_after),
            write: Statement::new(texts.write),
            write_over: Statement::new(texts.write_over),
            delete: Statement::new(texts.delete),
            delete_over: Statement::new(texts.delete_over),
            quoted_table,
            layout: Mutex::default(),
            options: Mutex::default(),
            others: Mutex::default(),
            increments: Mutex::default(),
            shape,
        }
    }

    /// Returns the table's conflict options, which the metadata of `scylla` lacks.
    pub(super) async fn conflict_options(
        &self,
        session: &Session,
    ) -> Result<ConflictOptions, TableError> {
        let cache = || self.options.lock().unwrap_or_else(PoisonError::into_inner);
        let metadata = Arc::downgrade(&session.scylla().get_cluster_state());
        let cached = cache().clone();
        if let Some((_, options)) = cached.filter(|(read_at, _)| read_at.ptr_eq(&metadata)) {
            return Ok(options);
        }
        let table = || self.table.clone();
        let name = self.shape.key[0].table_spec();
        let mut attempts = Attempts::new();
        let options = loop {
            let retried = match session.conflict_options(name.ks_name(), name.table_name()).await {
                Ok(options) => {
                    break options.ok_or_else(|| TableError::NoTable { table: table() })?;
                }
                Err(error) => attempts.read_failed(error).await,
            };
            retried.map_err(|source| TableError::Read { table: table(), source })?;
        };
        *cache() = Some((metadata, options));
        Ok(options)
    }

    /// Returns the statement with this text.
    pub(super) fn cached(&self, text: String) -> Arc<Statement> {
        let mut others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        if others.len() >= REMEMBERED_MAX {
            others.clear();
        }
        Arc::clone(others.entry(text).or_insert_with_key(|it| Arc::new(Statement::new(it.clone()))))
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
        let (table, counter) = (&self.quoted_table, quote(counter));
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

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) async fn prepared(&self, session: &Session) -> Result<&Prepared, ExecuteError> {
        self.prepared.get_or_try_init(|| session.prepare(&self.text)).await
    }
}

/// A session's statement cache, keyed by table and Rust type.
#[derive(Debug, Default)]
pub(crate) struct StatementCache(Mutex<BTreeMap<(String, TypeId), Arc<Statements>>>);

impl StatementCache {
    /// Returns the statements of `T` for a table, rebuilding them if the table's columns have
    /// changed.
    pub(super) fn of<T: 'static>(
        &self,
        name: &str,
        table: &metadata::Table,
        make: impl FnOnce() -> Result<Statements, TypeCheckError>,
    ) -> Result<Arc<Statements>, TypeCheckError> {
        let mut remembered = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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
}

/// Returns the statement that writes all columns of a type, with this USING clause.
pub(super) fn write_text(shape: &Shape, table: &str, using: &str) -> String {
    let quoted = |column: &ColumnSpec<'_>| quote(column.name());
    let shown = selectors(shape);
    if shape.is_whole() {
        let names: Vec<_> = shape.key.iter().chain(shape.regular()).map(quoted).collect();
        let marks = vec!["?"; names.len()].join(", ");
        let names = names.join(", ");
        format!("INSERT INTO {table} ({names}) VALUES ({marks}){using} RETURNING {shown}")
    } else {
        let set = shape.regular().map(|column| quoted(column) + " = ?");
        let set = set.collect::<Vec<_>>().join(", ");
        format!("UPDATE {table}{using} SET {set} WHERE {} RETURNING {shown}", relations(&shape.key))
    }
}

/// Returns the selectors of a row's versions.
pub(super) fn selectors(shape: &Shape) -> String {
    let shown: Vec<_> = shape.named.iter().map(|it| format!(", {}", quote(it.name()))).collect();
    format!("context(), sibling_count(){}", shown.concat())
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
