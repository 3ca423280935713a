//! Caches which tables are siblings tables, and looks up their keys and the names of views.
//!
//! The source is `system_views.tables`. If the server lacks that table, statements are sent
//! unchanged. The cache is reloaded when a table is not in it or when this shell changes the
//! schema. A schema change by another client is detected when the server rejects a statement
//! ([`Catalog::clear`]). That is safe because a context is valid for only one table and row.

use std::collections::{BTreeMap, BTreeSet};

use driver::scylla::cluster::metadata::ColumnKind;
use driver::{ExecuteError, Request, ServerErrorKind, Session};
use sql::Qualified;
use types::Value;

use crate::causal::{SiblingsTable, TableName};

/// The cached conflict mode of each table.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    state: State,
    /// The tables that the role may write but not read.
    pub(crate) write_only: BTreeSet<TableName>,
}

#[derive(Debug, Default)]
enum State {
    /// Not loaded yet.
    #[default]
    Unread,
    /// The server has no `system_views.tables`.
    Untold,
    /// Whether each table is a siblings table.
    Read(BTreeMap<TableName, bool>),
}

const TABLES: &str = "SELECT keyspace_name, table_name, conflict FROM system_views.tables";

impl Catalog {
    /// Returns the table's name and key, if it is a siblings table. A materialized view is never
    /// one, because it has no contexts.
    pub(crate) async fn siblings_table(
        &mut self,
        session: &Session,
        table: &Qualified,
    ) -> Result<Option<SiblingsTable>, ExecuteError> {
        let named = table.keyspace.as_ref().map(|name| name.text.clone());
        let Some(keyspace) = named.or_else(|| session.keyspace()) else { return Ok(None) };
        let name = TableName { keyspace, table: table.name.text.clone() };
        if is_of_the_server(&name.keyspace)
            || is_view(session, &name)
            || !self.keeps_siblings(session, &name).await?
        {
            return Ok(None);
        }
        let mut table = session.table_key(&name.keyspace, &name.table);
        if table.is_none() {
            session.refresh().await?;
            table = session.table_key(&name.keyspace, &name.table);
        }
        Ok(table.map(|table| SiblingsTable {
            key: table.primary_key().cloned().collect(),
            partition: table.partition_key.len(),
            statics: static_columns(session, &name),
            name,
        }))
    }

    /// Invalidates the cache.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    async fn keeps_siblings(
        &mut self,
        session: &Session,
        name: &TableName,
    ) -> Result<bool, ExecuteError> {
        match &self.state {
            State::Untold => return Ok(false),
            State::Read(tables) if tables.contains_key(name) => return Ok(tables[name]),
            State::Unread | State::Read(_) => {}
        }
        self.state = read(session).await?;
        match &self.state {
            State::Read(tables) => Ok(tables.get(name).copied().unwrap_or(false)),
            State::Unread | State::Untold => Ok(false),
        }
    }
}

/// Whether this is a system keyspace. System tables have no siblings.
pub(crate) fn is_of_the_server(keyspace: &str) -> bool {
    keyspace == "system" || keyspace.starts_with("system_")
}

/// Returns the column names of the tables and materialized views of each keyspace.
pub(crate) fn column_names(session: &Session) -> BTreeMap<String, BTreeMap<String, Vec<String>>> {
    let (mut keyspaces, state) = (session.schema().keyspaces, session.scylla().get_cluster_state());
    for (keyspace, tables) in &mut keyspaces {
        for (name, view) in state.get_keyspace(keyspace).into_iter().flat_map(|it| &it.views) {
            let mut columns: Vec<_> = view.view_metadata.columns.keys().cloned().collect();
            columns.sort();
            tables.insert(name.clone(), columns);
        }
    }
    keyspaces
}

/// Returns the names of a table's static columns.
pub(crate) fn static_columns(session: &Session, name: &TableName) -> BTreeSet<String> {
    let state = session.scylla().get_cluster_state();
    let table = state.get_keyspace(&name.keyspace).and_then(|it| it.tables.get(&name.table));
    let columns = table.into_iter().flat_map(|table| &table.columns);
    columns.filter(|(_, it)| it.kind == ColumnKind::Static).map(|(name, _)| name.clone()).collect()
}

fn is_view(session: &Session, name: &TableName) -> bool {
    let state = session.scylla().get_cluster_state();
    state.get_keyspace(&name.keyspace).is_some_and(|it| it.views.contains_key(&name.table))
}

async fn read(session: &Session) -> Result<State, ExecuteError> {
    let answer = match session.execute(Request::from(TABLES).idempotent()).await {
        Ok(answer) => answer,
        Err(ExecuteError::Server(error)) if error.kind == ServerErrorKind::Invalid => {
            return Ok(State::Untold);
        }
        Err(error) => return Err(error),
    };
    let text = |value| match value {
        Ok(Some(Value::Text(text))) => Some(text),
        _ => None,
    };
    let tables = answer.rows.iter().filter_map(|row| {
        let name = TableName { keyspace: text(row.value(0))?, table: text(row.value(1))? };
        Some((name, text(row.value(2))? == "siblings"))
    });
    Ok(State::Read(tables.collect()))
}
