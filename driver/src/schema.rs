//! Schema metadata: keyspaces, tables, primary keys and conflict modes.

use std::collections::BTreeMap;

use scylla::cluster::{ClusterState, metadata};
use types::{CqlType, Value};

use crate::{ExecuteError, Request, Session, kind};

/// How a table handles concurrent writes; see [`Session::conflict_mode`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConflictMode {
    /// Concurrent versions of a row are kept until a write with their context replaces them.
    Siblings,
    /// Last write wins: timestamps order the writes of each cell.
    Lww,
    /// Causality orders the writes of each cell, and a read returns one row.
    Merge,
}

/// The options of a table that the metadata of `scylla` lacks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConflictOptions {
    pub(crate) mode: ConflictMode,
    pub(crate) has_sloppy_quorum: bool,
    pub(crate) is_conditional_only: bool,
}

impl Session {
    /// Asks a node for a table's conflict mode. Returns `None` if there is no such table.
    ///
    /// ```no_run
    /// use starling_driver::{ConflictMode, ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     if session.conflict_mode("shop", "carts").await? == Some(ConflictMode::Siblings) {
    ///         println!("writes to shop.carts need contexts");
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn conflict_mode(
        &self,
        keyspace: &str,
        table: &str,
    ) -> Result<Option<ConflictMode>, ExecuteError> {
        Ok(self.conflict_options(keyspace, table).await?.map(|options| options.mode))
    }

    /// Asks a node for a table's options. Returns `None` if there is no such table.
    pub(crate) async fn conflict_options(
        &self,
        keyspace: &str,
        table: &str,
    ) -> Result<Option<ConflictOptions>, ExecuteError> {
        let [keyspace, table] = [keyspace, table].map(|name| Value::Text(name.to_owned()));
        // An older node would refuse the name of a column that it lacks.
        let select = format!(
            "SELECT * FROM system_views.tables \
             WHERE keyspace_name = {keyspace} AND table_name = {table}"
        );
        let answer = self.execute(Request::from(select).idempotent()).await?;
        let Some(row) = answer.rows.first() else { return Ok(None) };
        let Ok(Some(Value::Text(name))) = row.find("conflict") else {
            return Err(ExecuteError::malformed("the table has no conflict mode"));
        };
        let mode = match &*name {
            "siblings" => ConflictMode::Siblings,
            "lww" => ConflictMode::Lww,
            "merge" => ConflictMode::Merge,
            _ => return Err(ExecuteError::malformed(format!("unknown conflict mode {name:?}"))),
        };
        let is_set = |option| row.find(option) == Ok(Some(Value::Boolean(true)));
        Ok(Some(ConflictOptions {
            mode,
            has_sloppy_quorum: is_set("sloppy_quorum"),
            is_conditional_only: is_set("conditional_only"),
        }))
    }

    /// Returns the names of a table's counters in alphabetical order, from the cached schema.
    /// Returns `None` if the session does not know the table (yet).
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// fn example(session: &Session) {
    ///     for name in session.counter_columns("site", "hits").unwrap_or_default() {
    ///         println!("{name} is a counter");
    ///     }
    /// }
    /// ```
    pub fn counter_columns(&self, keyspace: &str, table: &str) -> Option<Vec<String>> {
        self.with_table(keyspace, table, |table| {
            let mut names = columns(table);
            names.retain(|name| kind::is_counter(&table.columns[name].typ));
            names
        })
    }
}

/// The primary key of a table.
///
/// ```no_run
/// use starling_driver::Session;
///
/// async fn example(session: &Session) {
///     if let Some(table) = session.table_key("shop", "carts") {
///         let names: Vec<_> = table.partition_key.iter().map(|column| &column.name).collect();
///         println!("the rows of shop.carts are placed by {names:?}");
///     }
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    /// The columns of the partition key, in order.
    pub partition_key: Vec<KeyColumn>,
    /// The clustering columns, in order.
    pub clustering_key: Vec<KeyColumn>,
}

/// The names of a cluster's keyspaces, tables and columns.
///
/// ```no_run
/// use starling_driver::Session;
///
/// async fn example(session: &Session) {
///     for (keyspace, tables) in &session.schema().keyspaces {
///         for (table, columns) in tables {
///             println!("{keyspace}.{table}: {}", columns.join(", "));
///         }
///     }
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Schema {
    /// Maps keyspace to table to column names. Key columns come first, in key order, followed by
    /// the others in alphabetical order.
    pub keyspaces: BTreeMap<String, BTreeMap<String, Vec<String>>>,
}

impl Schema {
    pub(crate) fn new(theirs: &ClusterState) -> Self {
        let tables = |keyspace: &metadata::Keyspace| {
            let tables = keyspace.tables.iter();
            tables.map(|(name, table)| (name.clone(), columns(table))).collect()
        };
        let keyspaces = theirs.keyspaces_iter();
        Self {
            keyspaces: keyspaces
                .map(|(name, keyspace)| (name.to_owned(), tables(keyspace)))
                .collect(),
        }
    }
}

/// A primary key column.
///
/// ```no_run
/// use starling_driver::{KeyColumn, Session};
///
/// async fn example(session: &Session) {
///     if let Some(table) = session.table_key("shop", "carts") {
///         for KeyColumn { name, kind } in &table.clustering_key {
///             println!("{name} {kind}");
///         }
///     }
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyColumn {
    /// The name.
    pub name: String,
    /// The type.
    pub kind: CqlType,
}

impl Table {
    /// Returns the partition key columns, followed by the clustering columns.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) {
    ///     if let Some(table) = session.table_key("shop", "carts") {
    ///         let key: Vec<_> = table.primary_key().map(|column| column.name.as_str()).collect();
    ///         println!("PRIMARY KEY ({})", key.join(", "));
    ///     }
    /// }
    /// ```
    pub fn primary_key(&self) -> impl Iterator<Item = &KeyColumn> {
        self.partition_key.iter().chain(&self.clustering_key)
    }

    /// Returns `None` if a key column has an unsupported type.
    pub(crate) fn new(theirs: &metadata::Table) -> Option<Self> {
        let columns = |names: &[String]| -> Option<Vec<_>> {
            names.iter().map(|name| column(theirs, name)).collect()
        };
        Some(Self {
            partition_key: columns(&theirs.partition_key)?,
            clustering_key: columns(&theirs.clustering_key)?,
        })
    }
}

/// Returns the column names of a table, key columns first.
fn columns(table: &metadata::Table) -> Vec<String> {
    let key = table.partition_key.iter().chain(&table.clustering_key).cloned();
    let is_of_key = |kind: &metadata::ColumnKind| {
        matches!(kind, metadata::ColumnKind::PartitionKey | metadata::ColumnKind::Clustering)
    };
    let others = table.columns.iter().filter(|(_, column)| !is_of_key(&column.kind));
    let mut others: Vec<String> = others.map(|(name, _)| name.clone()).collect();
    others.sort_unstable();
    key.chain(others).collect()
}

fn column(table: &metadata::Table, name: &str) -> Option<KeyColumn> {
    let kind = kind::known(&table.columns.get(name)?.typ)?;
    Some(KeyColumn { name: name.to_owned(), kind })
}
