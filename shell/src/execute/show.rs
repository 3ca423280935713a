//! The SHOW commands.

use driver::{ConflictMode, KeyColumn, Request};
use sql::{Name, Qualified};
use types::{CqlType, Value};

use super::statement::{Showing, report_metadata};
use super::{Shell, ShellError};
use crate::command::{Show, terms, unquoted};

impl Shell {
    /// Executes a SHOW command.
    pub(super) async fn show(&mut self, what: Show) -> Result<(), ShellError> {
        match what {
            Show::Staleness => self.show_staleness().await,
            Show::Statements((word, column)) => self.show_statements(word, column).await,
            Show::TableStats => self.show_table_stats().await,
            Show::HotKeys(table) => self.show_hot_keys(table.as_deref()).await,
            Show::Version => self.show_version().await,
            Show::Host => self.show_host().await,
            Show::Session(id) => {
                let width = self.output.screen.report_width().filter(|_| self.output.is_watched());
                let text = self.trace(&id, width).await?;
                Ok(self.output.data(&text)?)
            }
            Show::Replicas { token, keyspace } => self.show_replicas(token, keyspace),
            Show::RowReplicas { table, key } => self.show_row_replicas(&table, &key).await,
            Show::Siblings { table, key } => self.show_siblings(&table, &key).await,
            Show::Conflicts(table) => self.show_conflicts(table.as_deref()).await,
            Show::Ring => self.show_ring().await,
            Show::WholeRing => self.show_whole_ring().await,
            Show::Events(kind) => self.show_events(kind).await,
            Show::Hints => self.show_hints().await,
            Show::Indexes => self.show_indexes().await,
            Show::Repair(table) => self.show_repair(table.as_deref()).await,
        }
    }

    async fn show_version(&mut self) -> Result<(), ShellError> {
        let request = Request::from("SELECT * FROM system.local").idempotent();
        let answer = self.session.execute(request).await?;
        report_metadata(&answer, &mut self.home);
        self.output.data(&format!("starling shell {}\n", self.version))?;
        for column in
            ["starling_version", "release_version", "cql_version", "native_protocol_version"]
        {
            let value = answer.rows.first().and_then(|row| row.find(column).ok()?);
            if let Some(Value::Text(version)) = value {
                self.output.data(&format!("{column} {version}\n"))?;
            }
        }
        Ok(())
    }

    async fn show_host(&mut self) -> Result<(), ShellError> {
        let request = Request::from("SELECT cluster_name FROM system.local").idempotent();
        let answer = self.session.execute(request).await?;
        report_metadata(&answer, &mut self.home);
        let cluster = self.session.cluster_name();
        let address = self.node_names().await.label(&answer.coordinator.address.to_string());
        let host = answer.coordinator.host;
        Ok(self.output.data(&format!("connected to {cluster} at {address} (host id {host})\n"))?)
    }

    fn show_replicas(&mut self, token: i64, keyspace: Option<String>) -> Result<(), ShellError> {
        let keyspace = keyspace.or_else(|| self.session.keyspace());
        let keyspace = keyspace.ok_or(ShellError::NoKeyspace)?;
        let replicas = self.session.replicas(&keyspace, token);
        if replicas.is_empty() {
            return Err(ShellError::UnknownKeyspace { keyspace });
        }
        let replicas: Vec<String> =
            replicas.iter().map(|replica| format!("'{}'", replica.ip())).collect();
        Ok(self.output.data(&format!("[{}]\n", replicas.join(", ")))?)
    }

    /// Prints all versions of one row vertically, each with the node that wrote it and the time.
    /// A terminal also shows the dots and the version vector. For a merge table, prints each column
    /// with its hidden values.
    async fn show_siblings(&mut self, named: &str, key: &str) -> Result<(), ShellError> {
        let refuse = |why: String| ShellError::Row { table: named.to_owned(), why };
        let table = sql::parse_table_name(named).map_err(|error| refuse(error.to_string()))?;
        let Some(found) = self.catalog.siblings_table(&self.session, &table).await? else {
            let missing = || refuse("no such table, or not a siblings or merge table".to_owned());
            let (selectors, columns) = self.merge_selectors(&table).await?.ok_or_else(missing)?;
            let row = row_clauses(&table, &columns, key).map_err(refuse)?;
            return self.statement(&format!("SELECT {selectors} {row}")).await;
        };
        let row = row_clauses(&table, &found.key, key).map_err(refuse)?;
        let selectors = if self.is_for_people() { "*, writedot(), version_vector()" } else { "*" };
        self.statement_as(&format!("SELECT {selectors} {row}"), Showing::Versions).await
    }

    /// Returns the selectors for all columns and their conflicts, and the primary key. Returns
    /// `None` unless the table is a merge table.
    async fn merge_selectors(
        &self,
        table: &Qualified,
    ) -> Result<Option<(String, Vec<KeyColumn>)>, ShellError> {
        let session = &self.session;
        let keyspace = table.keyspace.as_ref().map(|name| name.text.clone());
        let Some(keyspace) = keyspace.or_else(|| session.keyspace()) else { return Ok(None) };
        let table = &table.name.text;
        if session.conflict_mode(&keyspace, table).await? != Some(ConflictMode::Merge) {
            return Ok(None);
        }
        session.refresh().await?; // Another client may have added a column.
        let Some(key) = session.table_key(&keyspace, table) else { return Ok(None) };
        let key: Vec<_> = key.primary_key().cloned().collect();
        let counters = session.counter_columns(&keyspace, table).unwrap_or_default();
        let columns =
            session.schema().keyspaces.get(&keyspace).and_then(|it| it.get(table)).cloned();
        let selector = |(place, column): (usize, &String)| {
            let name = Name::from(column.as_str());
            let has_conflicts = place >= key.len() && !counters.contains(column);
            if has_conflicts { format!("{name}, conflicts({name})") } else { name.to_string() }
        };
        let selectors: Vec<_> = columns.iter().flatten().enumerate().map(selector).collect();
        Ok(Some((selectors.join(", "), key)))
    }
}

/// Checks that the values of a key are CQL constants. An error of the server would be about a
/// statement that the user has not typed.
pub(super) fn check_key<'a>(
    columns: impl IntoIterator<Item = &'a KeyColumn>,
    key: &str,
) -> Result<(), String> {
    for (KeyColumn { name, kind }, value) in columns.into_iter().zip(terms(key)) {
        let is_term = sql::parse(&format!("SELECT * FROM t WHERE k = {value}")).is_ok();
        let is_text = matches!(kind, CqlType::Text | CqlType::Ascii);
        if is_term && (!is_text || value.ends_with(['\'', '$', ')'])) {
            continue;
        }
        let is_quoted = is_text
            || matches!(kind, CqlType::Inet | CqlType::Date | CqlType::Time | CqlType::Timestamp);
        return Err(if is_quoted && !value.starts_with('\'') {
            let quoted = Value::Text(unquoted(value));
            format!("{name} has type {kind}, so its value needs single quotes: {quoted}")
        } else {
            format!("invalid value {value} for {name}, which has type {kind}")
        });
    }
    Ok(())
}

/// Builds the FROM and WHERE clauses for a row. The key's values are CQL constants.
fn row_clauses(table: &Qualified, columns: &[KeyColumn], key: &str) -> Result<String, String> {
    let values = terms(key);
    if values.len() == columns.len() {
        check_key(columns, key)?;
    }
    let columns: Vec<String> =
        columns.iter().map(|column| Name::from(column.name.as_str()).to_string()).collect();
    if values.len() != columns.len() {
        let (given, wanted) = (values.len(), columns.join(", "));
        return Err(format!("{given} values for the key ({wanted})"));
    }
    let equals = columns.iter().zip(values).map(|(column, value)| format!("{column} = {value}"));
    let relations = equals.collect::<Vec<_>>().join(" AND ");
    Ok(format!("FROM {table} WHERE {relations}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_selected_by_all_columns_of_its_key() {
        let column = |name: &str, kind| KeyColumn { name: name.to_owned(), kind };
        let found = [column("Who", CqlType::Text), column("c", CqlType::Int)];
        let table = Qualified { keyspace: Some("k".into()), name: "t".into() };
        for key in ["'a b', 1", "'a b' 1", "'a b',1"] {
            let text = row_clauses(&table, &found, key).unwrap();
            assert_eq!(text, "FROM k.t WHERE \"Who\" = 'a b' AND c = 1");
        }
        let error = row_clauses(&table, &found, "1").unwrap_err();
        assert_eq!(error, "1 values for the key (\"Who\", c)");
        let error = |key| row_clauses(&table, &found, key).unwrap_err();
        for (key, quoted) in [("bob 1", "'bob'"), ("\"bob\" 1", "'bob'"), ("7 1", "'7'")] {
            let wanted = format!("Who has type text, so its value needs single quotes: {quoted}");
            assert_eq!(error(key), wanted);
        }
        assert_eq!(error("'bob' one"), "invalid value one for c, which has type int");
    }
}
